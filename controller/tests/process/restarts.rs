//! Restarts and failovers on a real API server, in the middle of a mass departure.

use std::collections::BTreeSet;
use std::io::Write as _;

use ipam::model::BlockKind;
use ipam::store::{Freshness, Table};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, get as request, remove};
use serde_json::{Value, json};

use super::chart::until;
use super::{Running, get, operator};

fn node(number: u8) -> Value {
    json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": format!("n{number}") } })
}

/// Returns five nodes, each with a block that holds its tunnel address and the address of a pod.
fn cluster() -> Value {
    let calico = |kind: &str, name: &str, spec: Value| {
        json!({ "apiVersion": "crd.projectcalico.org/v1", "kind": kind,
            "metadata": { "name": name }, "spec": spec })
    };
    let mut items = vec![
        calico(
            "ClusterInformation",
            "default",
            json!({ "clusterGUID": "g", "datastoreReady": true }),
        ),
        calico(
            "IPPool",
            "p",
            json!({ "cidr": "10.0.0.0/16", "blockSize": 30 }),
        ),
    ];
    for n in 1..=5 {
        let (name, cidr, ip) = (
            format!("n{n}"),
            format!("10.0.{n}.0/30"),
            format!("10.0.{n}.1"),
        );
        let attributes = json!([
            { "handle_id": format!("t{n}"), "secondary": { "node": name, "type": "ipipTunnelAddress" } },
            { "handle_id": format!("h{n}"),
                "secondary": { "node": name, "namespace": "default", "pod": format!("p{n}") } },
        ]);
        let block = json!({ "cidr": cidr, "affinity": format!("host:{name}"), "strictAffinity": false,
            "allocations": [0, 1, null, null], "unallocated": [2, 3], "attributes": attributes });
        let affinity =
            json!({ "cidr": cidr, "node": name, "state": "confirmed", "deleted": "false" });
        let spec = json!({ "nodeName": name, "automountServiceAccountToken": false,
            "containers": [{ "name": "x", "image": "x" }] });
        items.extend([
            node(n),
            calico("IPAMBlock", &format!("10-0-{n}-0-30"), block),
            calico("BlockAffinity", &format!("{name}-10-0-{n}-0-30"), affinity),
            json!({ "apiVersion": "v1", "kind": "Pod", "spec": spec,
                "metadata": { "name": format!("p{n}"), "namespace": "default" },
                "status": { "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }] } }),
        ]);
    }
    json!({ "items": items })
}

async fn allocated(store: &KubeStore) -> BTreeSet<String> {
    let blocks = Table::<BlockKind>::list(store, &Default::default(), Freshness::Latest).await;
    let mut all = BTreeSet::new();
    for row in blocks.expect("listed") {
        let held = row
            .value
            .allocated()
            .filter(|(_, e)| e.released_at.is_none());
        all.extend(held.filter_map(|(ordinal, _)| Some(row.key.ip(ordinal)?.to_string())));
    }
    all
}

/// Starts a replica, and returns it with the address of its metrics.
fn start(plane: &ControlPlane, grace: &str) -> (Running, String) {
    let mut command = operator(&[
        "run",
        "--listen",
        "127.0.0.1:0",
        "--leak-grace-period",
        grace,
    ]);
    command
        .arg("--kubeconfig")
        .arg(plane.access().kubeconfig.expect("a file"));
    command.env_remove("IPAM_OPERATOR_LEADER_ELECT");
    let mut running = Running::start(command.args(["--lease-namespace", "default"]));
    let address = running.address();
    (running, address)
}

/// Waits until a replica leads, and its passes hold back four departed nodes.
async fn holds_back(address: &str) {
    let lines = [
        "ipam_operator_leader 1",
        "ipam_operator_condition{condition=\"MassDeparture\"} 1",
        "ipam_departed_nodes{state=\"grace\"} 4",
        "ipam_gc_leaks{ippool=\"p\",state=\"grace\"} 4",
    ];
    until("the leader holds back the departed nodes", async || {
        let page = get(address, "/metrics").unwrap_or_default().1;
        lines.iter().all(|line| page.lines().any(|l| l == *line))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn restart_and_failover_keep_the_addresses_of_a_mass_departure() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    write!(file, "{}", cluster()).expect("written");
    plane.fill(file.path().to_str().expect("text")).await;
    let (client, store) = (
        plane.client().await,
        KubeStore::new(plane.connection().await, ApiGroup::V1),
    );
    let all = allocated(&store).await;
    assert_eq!(all.len(), 10);

    let (mut first, address) = start(&plane, "15m");
    until("the first replica has seen the cluster", async || {
        let page = get(&address, "/metrics").unwrap_or_default().1;
        page.contains("ipam_blocks{ippool=\"p\",node=\"n5\"} 1")
    })
    .await;
    for n in 2..=5 {
        remove(&client, &format!("/api/v1/nodes/n{n}")).await;
    }
    for n in 2..=5 {
        let pod = format!("/api/v1/namespaces/default/pods/p{n}?gracePeriodSeconds=0");
        remove(&client, &pod).await;
    }
    holds_back(&address).await;

    first.kill();
    let (mut restarted, address) = start(&plane, "15m");
    holds_back(&address).await;
    assert_eq!(allocated(&store).await, all, "after a restart");

    let (mut standby, address) = start(&plane, "15m");
    standby.wait_for("another replica is the leader");
    restarted.stop("-TERM");
    holds_back(&address).await;
    standby.stop("-TERM");
    assert_eq!(allocated(&store).await, all, "after a failover");

    until("the Lease has the departures", async || {
        let leases = request("/apis/coordination.k8s.io/v1/namespaces/default/leases");
        let leases: Value = client.request(leases).await.expect("listed");
        let text = leases["items"][0]["metadata"]["annotations"]["ipam-operator/history"].as_str();
        let history: Value = serde_json::from_str(text.unwrap_or("{}")).expect("JSON");
        history["departed"]
            .as_object()
            .is_some_and(|nodes| nodes.len() == 4)
    })
    .await;

    // One node returns. The others are cleaned up once a grace period has passed.
    create(&client, "/api/v1/nodes", &node(2)).await;
    let (_last, _) = start(&plane, "2s");
    let left = ["10.0.1.0", "10.0.1.1", "10.0.2.0"]
        .map(String::from)
        .into();
    until("the leaks are released", async || {
        allocated(&store).await == left
    })
    .await;
}
