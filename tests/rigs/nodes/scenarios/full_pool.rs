//! The usual first day: the pool is full, and there is no operator yet.

use serde_json::json;

use crate::cluster::Cluster;
use crate::user::{OPERATOR, documented_upgrade, readme_install};
use crate::workloads::{anywhere, on};

const HOST_NETWORK: &str = "hostNetwork: true";

/// Leaks fill the pool. In the README's order, `doctor` makes room, and the chart is installed.
pub async fn of_leaks(cluster: &Cluster) {
    cluster.add_pool(8).await;
    // By their load alone, the scheduler would put both replicas of the operator on the other node.
    let mut heavy = on("n2");
    heavy["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "400m"}});
    let db = cluster.deploy("db", 2, heavy).await;
    let leaks = cluster.leak("batch", 6, anywhere()).await;
    cluster.deploy_waiting("web", 3).await;
    assert!(cluster.are_allocated(&leaks).await, "the DELs are lost");

    let doctor = cluster.terminal.run("ipamctl doctor").await;
    let names_the_cause =
        doctor.says("3 pods cannot start") && doctor.says("the 6 leaked addresses");
    cluster.expect(
        doctor.status == 2 && names_the_cause,
        "doctor does not name the waiting pods and the leaks",
    );
    cluster.follow(&doctor).await;
    cluster.until_released(&leaks).await;
    cluster.until_running("web", 3).await;
    cluster.until_no_leak_is_left(&db).await;
    cluster.expect_healthy("after its commands").await;

    cluster.install("").await;
    for node in &cluster.nodes {
        let sandboxes = node.root().sandboxes();
        let has_replica = sandboxes.iter().any(|one| one.pod.starts_with(OPERATOR));
        cluster.expect(has_replica, "both replicas run on one node");
    }
    cluster.leak("later", 1, anywhere()).await;
    cluster.until_no_leak_is_left(&db).await;
    cluster.expect_healthy("with the operator").await;
}

/// Running pods fill the pool, and the chart is installed all the same. `doctor` shows the way out.
pub async fn of_pods(cluster: &Cluster) {
    cluster.add_pool(4).await;
    let db = cluster.deploy("db", 3, on("n1")).await;
    cluster.lose_dels("batch");
    cluster.deploy("batch", 1, on("n1")).await;

    let install = readme_install("--timeout 10s");
    let helm = cluster.terminal.attempt(&install).await;
    assert_ne!(helm.status, 0, "the operator has found addresses");
    cluster.until_refused(OPERATOR, 2).await;

    let doctor = cluster.terminal.run("ipamctl doctor").await;
    cluster.expect(
        doctor.says("1 problem requires manual action") && doctor.says("2 pods cannot start"),
        "doctor does not show the operator's pods as a part of the shortage",
    );
    let names_the_way_out = doctor.says(HOST_NETWORK);
    cluster.expect(names_the_way_out, "doctor does not offer hostNetwork");

    // As the page on installation says for a Helm that has run into its timeout.
    cluster.edit_values(&format!("$a {HOST_NETWORK}")).await;
    let again = documented_upgrade("docs/install.md");
    cluster.terminal.run(&again).await;
    cluster.enforce().await;

    cluster.delete("batch").await;
    cluster.until_no_leak_is_left(&db).await;
    cluster.expect_healthy("with the operator").await;
}
