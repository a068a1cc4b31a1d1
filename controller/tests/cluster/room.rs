//! What `ipamctl room` and the operator say of a node, and what then happens to its pods.

use std::path::Path;
use std::process::Command;

use axum::http::Method;
use ipam_metrics::further::{NODE_ROOM, POOL_LOW, POOL_WITHOUT};
use ipam_objects::ApiGroup;
use ipam_tests::cluster::TestCluster;
use ipam_tests::cluster::scenario::Scenario;
use ipam_tests::crash::assert_no_crash;
use serde_json::{Value, json};

use super::{ALONE, VALUES, limits};

const OPERATOR: &str = env!("CARGO_BIN_EXE_ipam-operator");
const NODE: &str = "grow-1";

/// Returns the least room of the node, and the exit status of `ipamctl room`.
async fn room(cluster: &TestCluster) -> (u64, Option<i32>) {
    let kubeconfig = cluster.plane.read().await.file("kubeconfig");
    let mut command = Command::new(Path::new(OPERATOR).with_file_name("ipamctl"));
    command.args([
        "room",
        "--node",
        NODE,
        "-n",
        "grow",
        "-o",
        "json",
        "--kubeconfig",
    ]);
    let done = tokio::task::spawn_blocking(move || command.arg(kubeconfig).output());
    let done = (done.await.expect("ends")).expect("cargo test --workspace builds ipamctl, too");
    assert_no_crash(&done);
    let list: Value = serde_json::from_slice(&done.stdout).unwrap_or_else(|_| panic!("{done:?}"));
    let room = list["items"][0]["room"].as_u64().expect("a number");
    (room, done.status.code())
}

/// Waits until the leader exports these numbers of nodes that are low on room and that have none,
/// and this sum of their rooms. Other nodes have no series for their room.
async fn exported(cluster: &TestCluster, low: f64, without: f64, room: Option<f64>) {
    let want = [Some(low), Some(without), room];
    let names = [POOL_LOW.name, POOL_WITHOUT.name, NODE_ROOM.name];
    let holds = async || cluster.operators().metrics(names) == Some(want);
    cluster
        .until(&format!("the metrics are {want:?}"), holds)
        .await;
}

async fn until_reported(cluster: &TestCluster, reason: &str) {
    let path = format!("/api/v1/events?fieldSelector=reason={reason},involvedObject.name={NODE}");
    let is_sent = async || cluster.read(&path).await["items"][0].is_object();
    cluster.until(&format!("{reason} is sent"), is_sent).await;
}

/// Three nodes have a block each, of four. Strict affinity leaves the growing node its own and the
/// last one, of which a part is reserved.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn room_predicts_the_replicas_that_start_and_is_low_before_one_hangs() {
    let _alone = ALONE.lock().await;
    let cluster = TestCluster::start(ApiGroup::V3, Path::new(OPERATOR), limits()).await;
    let calico = "/apis/projectcalico.org/v3";
    let strict = json!({ "spec": { "strictAffinity": true } });
    let config = format!("{calico}/ipamconfigurations/default");
    cluster.send(Method::PATCH, &config, strict).await;
    let reserved = [
        "10.0.0.7/32",
        "10.0.0.15/32",
        "10.0.0.23/32",
        "10.0.0.31/32",
    ];
    let reservation = json!({ "apiVersion": "projectcalico.org/v3", "kind": "IPReservation",
        "metadata": { "name": "gateways" }, "spec": { "reservedCIDRs": reserved } });
    let reservations = format!("{calico}/ipreservations");
    cluster.send(Method::POST, &reservations, reservation).await;
    cluster.add_pool("v4", "10.0.0.0/27@29", "").await;
    cluster.add_pool("v6", "fd00:10::/112@122", "").await;
    for name in ["system-1", "system-2"] {
        cluster.add_node(name, "a", "system").await;
    }
    let values = [&VALUES[..], &["--set", "config.metrics.lowRoom=4"]].concat();
    cluster.install(&values, false).await;
    cluster.until_a_replica_leads().await;
    let mut scenario = Scenario::new(&cluster, "grow").await;
    scenario
        .run("nodes 1\ndeployment web 1\nrunning web 1")
        .await;
    let have_tunnels = async || {
        let nodes = cluster.read("/api/v1/nodes").await.to_string();
        nodes.matches("TunnelAddr\":\"").count() == 3
    };
    cluster.until("all nodes have tunnels", have_tunnels).await;

    let (predicted, status) = room(&cluster).await;
    assert_eq!((predicted, status), (2 * 7 - 2, Some(0)));
    let most = 1 + predicted;
    exported(&cluster, 0.0, 0.0, None).await;

    let steps = format!("scale web {0}\nrunning web {0}", most - 3);
    scenario.run(&steps).await;
    exported(&cluster, 1.0, 0.0, Some(3.0)).await;
    until_reported(&cluster, "NodeLowOnRoom").await;
    assert_eq!(cluster.checker().pods("grow/", |pod| pod.waits()), 0);

    scenario
        .run(&format!("scale web {}\nstuck web 2", most + 2))
        .await;
    let path = "/apis/apps/v1/namespaces/grow/deployments/web";
    let have_started = async || cluster.read(path).await["status"]["readyReplicas"] == most;
    cluster
        .until("the predicted replicas run", have_started)
        .await;
    assert_eq!(room(&cluster).await, (0, Some(2)));
    exported(&cluster, 1.0, 1.0, Some(0.0)).await;
    until_reported(&cluster, "NodeWithoutRoom").await;
    assert_eq!(cluster.checker().pods("grow/", |pod| pod.waits()), 2);
}
