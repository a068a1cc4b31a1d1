//! Tests that the audit of a running operator knows the pools that namespaces name.

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use serde_json::json;

use super::chart::until;
use super::{Running, get, operator};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_namespace_whose_pool_is_full_reaches_the_metrics_and_the_page() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    plane.fill("tests/data/small-cluster.yaml").await;
    let namespace = json!({"metadata": {"name": "team",
        "annotations": {"cni.projectcalico.org/ipv4pools": "[\"small\"]"}}});
    create(&plane.client().await, "/api/v1/namespaces", &namespace).await;
    let mut command = operator(&[
        "run",
        "--listen=127.0.0.1:0",
        "--mode=audit",
        "--kubeconfig",
    ]);
    let mut running = Running::start(command.arg(plane.file("kubeconfig")));
    let metrics = running.address();
    let admin = running.address();
    let sample = r#"ipam_findings{kind="namespace-without-room",severity="warning"} 1"#;
    until("the finding is counted", async || {
        get(&metrics, "/metrics").is_some_and(|(_, page)| page.contains(sample))
    })
    .await;
    let (_, page) = get(&admin, "/findings").expect("served");
    assert!(page.contains("Namespace/team"), "{page}");
    running.stop("-TERM");
}
