//! Pods whose deletion can cost more than the pod: those of unknown controllers and of VMs.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use super::outages::plan;
use crate::drain::{DRAIN, Workloads as _, drained, is_kept_by, owned, printed_plan};
use crate::support::cluster::printed;
use crate::support::fixtures::{of_pod, roomy};
use crate::support::printed::Printed;
use crate::support::simulated::ran;
use crate::support::wording::wording;

const LAUNCHER: &str = "virt-launcher-db-x7k2p";
const WARNING: [&str; 2] = ["disruption budgets", "#restarting-pods"];

/// Returns a cluster whose pool `old` has the pod `x` with this controller.
fn controlled_by(version: &str, kind: &str, name: &str) -> Cluster {
    drained().resident().with(owned(version, kind, name))
}

fn shown(cluster: &Cluster) -> Printed {
    Printed(ran(Some(cluster), DRAIN).0)
}

#[test]
fn steps_that_replace_pods_warn_of_disruption_budgets() {
    let wording = wording!();
    let storage = controlled_by("longhorn.io/v1beta2", "InstanceManager", "engines");
    is_kept_by(&storage, "delete-pods InstanceManager/engines", &[]);
    for cluster in [storage, controlled_by("apps/v1", "ReplicaSet", "disk-7d9c")] {
        printed_plan(&plan(&cluster))
            .mentions(&WARNING)
            .worded(&wording);
    }
    let job = controlled_by("batch/v1", "Job", "report");
    is_kept_by(&job, "job Job/report", &[]);
    printed_plan(&plan(&job)).omits(&WARNING);
}

#[test]
fn the_step_for_pods_without_a_controller_links_the_runbook() {
    let bare = drained().resident();
    is_kept_by(&bare, "no-controller Pod/x", &[]);
    printed_plan(&plan(&bare)).mentions(&["#restarting-pods"]);
}

#[test]
fn the_table_names_the_pods_that_another_pod_controls() {
    let of_driver = controlled_by("v1", "Pod", "driver");
    shown(&of_driver)
        .mentions(&["pod/x"])
        .omits(&["pod/driver"]);
    is_kept_by(&of_driver, "delete-pods Pod/driver", &[]);
    assert_eq!(plan(&of_driver)["items"][0]["members"], json!(["x"]));

    shown(&drained().resident()).mentions(&["pod/x"]);
    shown(&controlled_by("tekton.dev/v1", "TaskRun", "build"))
        .mentions(&["taskrun/build"])
        .omits(&["pod/x"]);
}

#[test]
fn a_pod_of_a_launcher_moves_with_its_virtual_machine() {
    let cluster = controlled_by("v1", "Pod", LAUNCHER);
    is_kept_by(&cluster, &format!("virtual-machine Pod/{LAUNCHER}"), &[]);

    let with_launcher = cluster
        .block("10.0.0.8/29", "a", &[of_pod(LAUNCHER, "a")])
        .pod(LAUNCHER, "a", "10.0.0.8")
        .with(owned("kubevirt.io/v1", "VirtualMachineInstance", "db"));
    is_kept_by(&with_launcher, "virtual-machine VirtualMachine/db", &[]);
    let machine = &plan(&with_launcher)["items"][0];
    assert_eq!(machine["addresses"], json!(["10.0.0.0", "10.0.0.8"]));
}

#[test]
fn a_workload_that_is_only_named_like_a_launcher_is_restarted() {
    let pod = "virt-launcher-image-q4w8z";
    let cluster = drained()
        .block("10.0.0.0/29", "a", &[of_pod(pod, "a")])
        .pod(pod, "a", "10.0.0.0")
        .with(owned("apps/v1", "DaemonSet", "virt-launcher-image"));
    assert_eq!(plan(&cluster)["items"][0]["remedy"], "restart");
}

#[test]
fn no_command_deletes_a_pod_of_a_launcher() {
    let in_conflict = roomy().pod("x", "a", "10.0.0.0");
    let without_node = roomy().waiting("x", "gone");
    for (cluster, command) in [
        (&in_conflict, "doctor"),
        (&in_conflict, "check"),
        (&in_conflict, "explain 10.0.0.0"),
        (&without_node, "doctor"),
        (&without_node, "stuck"),
    ] {
        let advice = |owner| printed(&cluster.clone().with(owned("v1", "Pod", owner)), command);
        advice("driver").suggests(&["delete pod -n ns x"]);
        advice(LAUNCHER)
            .never_suggests(&["delete pod"])
            .mentions(&["#virtual-machines"]);
    }
}
