//! A setting that needs a restart takes effect, or somebody is told.

use ipam_rigs::within;
use serde_json::json;

use crate::cluster::Cluster;
use crate::user::{GRACE, OPERATOR};
use crate::workloads::anywhere;

pub async fn take_effect(cluster: &Cluster) {
    cluster.add_pool(16).await;
    cluster.install("").await;
    history_is_switched_on(cluster).await;
    a_change_behind_helm_is_named(cluster).await;
}

async fn history_is_switched_on(cluster: &Cluster) {
    let before = cluster.oracle.sandboxes();
    cluster
        .edit_values(r"s/^config:/&\n  log: {tenancies: true}/")
        .await;
    cluster.apply_values().await;
    cluster.until_rolled_out().await;
    let are_new = cluster.oracle.sandboxes().is_disjoint(&before);
    cluster.expect(are_new, "log.tenancies has not restarted the operator");

    let web = cluster.deploy("web", 1, anywhere()).await;
    let web = web.first().expect("a sandbox");
    cluster.delete("web").await;
    let history = format!("ipamctl history {}", web.ip);
    let knows = async || cluster.terminal.shell(&history).await.says(&web.pod);
    let has_known = within(3 * GRACE, knows).await;
    cluster.terminal.run(&history).await;
    cluster.expect(has_known, "history does not know a pod that has ended");
}

/// An edit of the ConfigMap restarts no pod.
async fn a_change_behind_helm_is_named(cluster: &Cluster) {
    const KEY: &str = "datastore.maxInFlight";
    let path = format!("/api/v1/namespaces/{OPERATOR}/configmaps/{OPERATOR}");
    let map = cluster.get(&path).await;
    let old = map["data"]["config.yaml"].as_str().expect("a file");
    // The mode needs no restart, so it shows when the operator has read the file.
    let new = format!("{old}\n{KEY}: 7\n").replace("mode: enforce", "mode: audit");
    let change = json!({"data": { "config.yaml": new }});
    cluster.patch(&path, change).await;
    cluster.until_in_mode("audit").await;
    let status = cluster.terminal.run("ipamctl status").await;
    cluster.expect(status.says(KEY), "status does not name the waiting setting");
    let doctor = cluster.terminal.run("ipamctl doctor").await;
    cluster.expect(doctor.says(KEY), "doctor does not name the waiting setting");

    cluster.follow(&doctor).await;
    cluster.until_rolled_out().await;
    let status = cluster.terminal.run("ipamctl status").await;
    cluster.expect(!status.says(KEY), "the setting still waits");
}
