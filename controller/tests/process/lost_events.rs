//! Tests that the operator repairs its cache after a watch has lost events.

use std::time::Duration;

use axum::http::Method;
use ipam::model::BlockKind;
use ipam::store::{Freshness, Table};
use ipam::{AutoAssign, Ipam, SystemClock, Use};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, remove};
use ipam_tests::proxy::{Proxy, Spoil};
use kube::Client;
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::{Running, get, operator};

const PODS: &str = "/api/v1/namespaces/default/pods";
const POD_WATCH: &str = "/api/v1/pods?timeoutSeconds";

async fn install(client: &Client) {
    let version = ApiGroup::V1.api_version();
    for (kind, spec) in [
        ("ClusterInformation", json!({"datastoreReady": true})),
        ("IPPool", json!({"cidr": "10.1.0.0/26"})),
    ] {
        let path = format!("/apis/{version}/{}s", kind.to_lowercase());
        let metadata = json!({"name": "default"});
        let object =
            json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec});
        create(client, &path, &object).await;
    }
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}});
    create(client, "/api/v1/nodes", &node).await;
}

/// Creates a pod that has not reported its address yet, and therefore keeps it.
async fn create_pod(client: &Client, name: &str) -> Value {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"nodeName": "n", "containers": [{"name": "x", "image": "x"}]}});
    create(client, PODS, &pod).await
}

async fn assign(store: &KubeStore, pod: &str) -> String {
    let owner = [("namespace", "default"), ("pod", pod), ("node", "n")];
    let owner = owner.map(|(key, value)| (key.into(), value.into()));
    let request = AutoAssign::new("n", Use::Workload).v4(1);
    let request = request.handle(pod).attrs(owner.into());
    let ipam = Ipam::new(store.clone(), SystemClock);
    let got = ipam.auto_assign(&request).await.expect("assigned");
    got.v4.expect("requested").ips[0].addr().to_string()
}

async fn allocated(store: &KubeStore) -> Vec<String> {
    let blocks = Table::<BlockKind>::list(store, &(), Freshness::Latest).await;
    let mut addresses = Vec::new();
    for row in blocks.expect("listed") {
        let owned = row.value.allocated();
        let owned = owned.filter(|(_, entry)| entry.released_at.is_none());
        addresses.extend(owned.filter_map(|(ordinal, _)| row.key.ip(ordinal)));
    }
    addresses.iter().map(ToString::to_string).collect()
}

async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let mut ticks = tokio::time::interval(Duration::from_millis(200));
    for _ in 0..600 {
        ticks.tick().await;
        if holds().await {
            return;
        }
    }
    panic!("not within two minutes: {what}");
}

/// The watch loses the end of one pod and the start of another. The address of the second reads
/// leaked, and its recheck contradicts the cache. Only a list shows the leak of the first.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn leak_behind_a_lost_event_is_released_after_one_list() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let client = plane.client().await;
    let store = KubeStore::new(plane.connection().await, plane.group);
    install(&client).await;
    create_pod(&client, "stable").await;
    create_pod(&client, "ended").await;
    let stable = assign(&store, "stable").await;
    assign(&store, "ended").await;

    let proxy = Proxy::start(plane.client().await).await;
    proxy.spoil(Method::GET, POD_WATCH, Spoil::Silent);
    let kubeconfig = proxy.access().kubeconfig.expect("a file");
    let mut command = operator(&["run", "--listen", "127.0.0.1:0"]);
    command.args(["--leak-grace-period", "2s", "--kubeconfig"]);
    let mut running = Running::start(command.arg(kubeconfig));
    let address = block_in_place(|| running.address());
    block_in_place(|| running.wait_for("became ready"));
    eventually("the pods are watched", async || proxy.done()).await;

    remove(&client, &format!("{PODS}/ended?gracePeriodSeconds=0")).await;
    let pod = create_pod(&client, "started").await;
    let revision = pod["metadata"]["resourceVersion"].as_str().expect("text");
    let skip = Spoil::SkipTo(revision.parse().expect("a number"));
    proxy.spoil(Method::GET, POD_WATCH, skip);
    // Cutting the connections makes the watch resume.
    proxy.disturb(None);
    eventually("the watch has resumed", async || proxy.done()).await;
    // The event of this pod moves the watch past the lost ones.
    create_pod(&client, "later").await;
    let started = assign(&store, "started").await;
    proxy.seen();

    let survivors = [stable, started];
    let is_released = async || allocated(&store).await == survivors;
    eventually("only the leak is released", is_released).await;
    let warning = block_in_place(|| running.wait_for("contradicted"));
    assert!(warning.contains("WARN"), "{warning}");
    assert!(warning.contains("default/started"), "{warning}");
    let mut lists = proxy.seen();
    lists.retain(|request| request == "GET /api/v1/pods?limit=500");
    assert_eq!(lists.len(), 1);
    let (_, page) = block_in_place(|| get(&address, "/metrics")).expect("answers");
    let counted: Vec<&str> = page
        .lines()
        .filter(|line| line.contains(r#"reason="contradicted""#) && !line.ends_with(" 0"))
        .collect();
    let series = r#"ipam_operator_watch_relists_total{kind="pod",reason="contradicted"} 1"#;
    assert_eq!(counted, [series]);
}
