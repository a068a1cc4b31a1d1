//! Tests that kubectl shows the events of the operator.

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::ControlPlane;

use super::chart::until;
use super::{Running, operator};

const CLUSTER: &str = "tests/data/small-cluster.yaml";

fn start(plane: &ControlPlane) -> Running {
    let mut command = operator(&["run", "--listen=127.0.0.1:0", "--mode=enforce"]);
    command.args(["--leak-grace-period=2s", "--kubeconfig"]);
    Running::start(command.arg(plane.file("kubeconfig")))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn kubectl_describes_the_events_of_a_node_and_of_a_pool_with_the_longest_name() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    // The name of the event is cut after a dot.
    let pool = format!("{}.{}", "p".repeat(235), "q".repeat(17));
    plane
        .fill_with(CLUSTER, |object| {
            if object["kind"] == "IPPool" {
                object["metadata"]["name"] = pool.as_str().into();
            }
        })
        .await;
    let mut running = start(&plane);
    running.wait_for("release-address");
    for (kind, name, reason) in [
        ("node", "node-a", "AddressesReclaimed"),
        ("ippool", &pool, "PoolFull"),
    ] {
        until(&format!("the {kind} shows {reason}"), async || {
            let done = plane.kubectl().args(["describe", kind, name]).output();
            String::from_utf8_lossy(&done.expect("runs").stdout).contains(reason)
        })
        .await;
    }
    running.stop("-TERM");
}
