//! Pods come and go in all ways, in a pool so small that released addresses are soon used again.

use ipam_rigs::until;
use ipam_tests::control_plane::create;
use serde_json::json;

use super::operator_on;
use crate::cluster::Cluster;
use crate::workloads::{NAMESPACE, anywhere, on};

const COMPLETIONS: usize = 6;

/// The operator releases what `web` and the Job leak, and neither it nor `doctor` raises a false
/// alarm.
pub async fn with_a_reboot(cluster: &mut Cluster) {
    cluster.add_pool(32).await;
    cluster.install(&operator_on("n1")).await;
    let db = cluster.deploy("db", 2, on("n1")).await;
    start_troubled_pods(cluster).await;
    cluster.lose_dels("web");
    cluster.deploy("web", 3, on("n2")).await;
    cluster.deploy("cart", 2, on("n2")).await;

    let job = start_the_job(cluster).await;
    for _ in 0..2 {
        tokio::join!(cluster.roll_out("web"), cluster.roll_out("cart"));
        cluster.expect_healthy("during rollouts").await;
    }
    let is_complete = async || cluster.get(&job).await["status"]["succeeded"] == COMPLETIONS;
    until("the Job is complete", is_complete).await;

    // The pods keep their objects, and get new sandboxes with other addresses.
    let before = cluster.sandboxes("web");
    cluster.nodes[1].switch_off().await;
    cluster.nodes[1].switch_on();
    let after = cluster.until_running("web", 3).await;
    assert!(before.is_disjoint(&after), "{before:?} have survived");
    cluster.until_running("cart", 2).await;

    cluster.until_released(&before).await;
    cluster.until_no_leak_is_left(&(&db | &after)).await;
    cluster.expect_healthy("after the reboot").await;
    let conflicts = cluster.logged_conflicts().await;
    cluster.expect(
        conflicts.is_empty(),
        &format!("false alarms: {conflicts:?}"),
    );
}

/// Starts pods that have an address although no container of theirs runs.
async fn start_troubled_pods(cluster: &Cluster) {
    let mut crashing = on("n1");
    crashing["spec"]["containers"][0]["args"] = json!(["false"]);
    let mut without_image = on("n1");
    let container = &mut without_image["spec"]["containers"][0];
    container["image"] = "images.invalid/missing:1".into();
    container["imagePullPolicy"] = "Never".into();
    for (name, pod) in [("crashing", crashing), ("imageless", without_image)] {
        cluster.create_workload("deployments", name, 1, pod).await;
        let has_sandbox = async || cluster.sandboxes(name).len() == 1;
        until(&format!("{name} has a sandbox"), has_sandbox).await;
    }

    // Its containers run for longer than the grace period after its deletion.
    let mut slow = on("n1");
    slow["spec"]["terminationGracePeriodSeconds"] = 40.into();
    cluster.deploy("slow", 1, slow).await;
    let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/slow");
    cluster.patch(&path, json!({"spec": {"replicas": 0}})).await;
}

/// Starts a Job whose finished pods remain, and leak their addresses. Returns its API path.
async fn start_the_job(cluster: &Cluster) -> String {
    cluster.lose_dels("job");
    let mut pod = anywhere();
    pod["spec"]["restartPolicy"] = "Never".into();
    pod["spec"]["containers"][0]["args"] = json!(["sleep", "2"]);
    let job = json!({"metadata": {"name": "job"},
        "spec": {"completions": COMPLETIONS, "parallelism": 2, "template": pod}});
    let jobs = format!("/apis/batch/v1/namespaces/{NAMESPACE}/jobs");
    create(&cluster.client, &jobs, &job).await;
    format!("{jobs}/job")
}
