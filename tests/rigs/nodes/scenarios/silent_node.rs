//! A kubelet falls silent, and the containers of its node go on running.

use ipam_rigs::{until, within};
use ipam_tests::terminal::command_lines;
use serde_json::json;

use super::operator_on;
use crate::cluster::Cluster;
use crate::user::{GRACE, OPERATOR, block, with_tested_chart};
use crate::workloads::{NAMESPACE, anywhere, on};

const OUT_OF_SERVICE: &str = "out-of-service";

async fn cordon(cluster: &Cluster, node: &str, cordoned: bool) {
    let change = json!({"spec": { "unschedulable": cordoned }});
    let path = format!("/api/v1/nodes/{node}");
    cluster.patch(&path, change).await;
}

async fn silence_the_second_node(cluster: &Cluster) {
    cluster.nodes[1].stop_kubelet().await;
    cluster.until_ready(&cluster.nodes[1], false).await;
}

async fn delete_by_force(cluster: &Cluster, workload: &str) {
    let command = format!("kubectl -n {NAMESPACE} delete pod -l app={workload} --force");
    cluster.terminal.run(&command).await;
}

/// A pod that is deleted by force keeps its address until its kubelet returns, or until somebody
/// states that the machine is off.
pub async fn keeps_leaks(cluster: &mut Cluster) {
    cluster.add_pool(16).await;
    cluster.install(&operator_on("n1")).await;
    let web = cluster.deploy("web", 1, on("n1")).await;
    cordon(cluster, "n1", true).await;
    cluster.lose_dels("db");
    cluster
        .create_workload("statefulsets", "db", 1, anywhere())
        .await;
    let db = cluster.until_running("db", 1).await;
    let ip = db.first().expect("a sandbox").ip;
    cordon(cluster, "n1", false).await;

    silence_the_second_node(cluster).await;
    delete_by_force(cluster, "db").await;
    let runs_twice = async || cluster.sandboxes("db").len() == 2;
    until("db-0 runs on both nodes", runs_twice).await;
    // This leak is younger, so the grace period of the other would have ended.
    let younger = cluster.leak("batch", 1, on("n1")).await;
    cluster.until_released(&younger).await;
    let is_kept = cluster.are_allocated(&db).await;
    cluster.expect(is_kept, "the operator has released on a silent node");

    for command in [&format!("ipamctl explain {ip}"), "ipamctl doctor -o wide"] {
        let screen = cluster.terminal.run(command).await;
        let fault = format!("`{command}` does not name the ways out");
        cluster.expect(screen.says(OUT_OF_SERVICE), &fault);
    }
    for what in [&ip.to_string(), "--all-leaked"] {
        let command = format!("ipamctl release {what}");
        cluster.terminal.run(&command).await;
    }
    if is_kept {
        let is_still_kept = cluster.are_allocated(&db).await;
        cluster.expect(is_still_kept, "ipamctl has released on a silent node");
    }

    cluster.nodes[1].start_kubelet();
    cluster.until_released(&db).await;
    cluster.until_no_leak_is_left(&web).await;

    let cache = cluster.deploy("cache", 1, on("n2")).await;
    cluster.nodes[1].switch_off().await;
    cluster.until_ready(&cluster.nodes[1], false).await;
    delete_by_force(cluster, "cache").await;
    let doctor = cluster.terminal.run("ipamctl doctor -o wide").await;
    let commands = command_lines(&doctor.output);
    let taint = commands.iter().find(|one| one.contains(OUT_OF_SERVICE));
    let taint = taint.expect("doctor prints the taint");
    cluster.terminal.run(taint).await;
    cluster.until_released(&cache).await;
    cluster.until_no_leak_is_left(&web).await;
}

async fn is_stopped(cluster: &Cluster) -> bool {
    let pods = cluster
        .get(&format!("/api/v1/namespaces/{OPERATOR}/pods"))
        .await;
    let mut pods = pods["items"].as_array().into_iter().flatten();
    pods.all(|pod| pod["metadata"]["deletionTimestamp"].is_string())
}

/// The leader runs on the silent node. It works until the manual's commands stop it.
pub async fn leader_stops(cluster: &Cluster) {
    cluster.add_pool(16).await;
    cordon(cluster, "n1", true).await;
    // With the chart's tolerations, an eviction would stop the operator before the user does.
    let tolerations = r#"--set-json 'tolerations=[{"operator":"Exists","effect":"NoExecute"}]'"#;
    cluster
        .install(&format!("--set replicaCount=1 {tolerations}"))
        .await;
    cordon(cluster, "n1", false).await;
    let web = cluster.deploy("web", 1, on("n1")).await;
    cluster.lose_dels("second");
    let second = cluster.deploy("second", 1, on("n1")).await;

    silence_the_second_node(cluster).await;
    let first = cluster.leak("first", 1, on("n1")).await;
    let explain = format!("ipamctl explain {}", first.first().expect("a sandbox").ip);
    for command in [&explain, "ipamctl doctor -o wide"] {
        let screen = cluster.terminal.run(command).await;
        let fault = format!("`{command}` says that the leader does not work");
        let is_blamed = screen.says("not working") || screen.says("stopped or failing");
        cluster.expect(!is_blamed, &fault);
    }
    cluster.until_released(&first).await;

    // A minute after the deletion of a pod, its token ends. So the leak cannot wait for the manual.
    let stop = block("docs/operations.md", "--replicas=0");
    let stop = format!("set -e\n{stop}");
    let leak_meanwhile = async {
        until("the operator's pod is deleted", async || {
            is_stopped(cluster).await
        })
        .await;
        cluster.delete("second").await;
        within(3 * GRACE, async || !cluster.are_allocated(&second).await).await
    };
    let (stopped, has_released) = tokio::join!(cluster.terminal.attempt(&stop), leak_meanwhile);
    cluster.expect(stopped.status == 0, "the commands that stop it fail");
    cluster.expect(!has_released, "the stopped operator has released a leak");
    let leader = cluster.leader().await;
    cluster.expect(leader.is_empty(), "the stopped operator has the Lease");

    cluster.nodes[1].start_kubelet();
    cluster
        .edit_values("s/^replicaCount:.*/replicaCount: 2/")
        .await;
    let start = with_tested_chart(&block("docs/operations.md", "--replicas=2"));
    cluster.terminal.run(&start).await;
    cluster.until_released(&second).await;
    cluster.until_no_leak_is_left(&web).await;
}
