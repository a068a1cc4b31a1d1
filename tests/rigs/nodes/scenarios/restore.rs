//! etcd is restored, and the steps of "After a restore of etcd" in the runbooks are taken.

use ipam_rigs::until;

use super::operator_on;
use crate::cluster::Cluster;
use crate::oracle::Sample;
use crate::workloads::on;

async fn until_the_rebooted_run(cluster: &Cluster) {
    cluster.until_running("web", 3).await;
    cluster.until_running("cart", 2).await;
}

/// Waits until the operator has reported each address that is allocated to another pod than its user.
async fn until_conflicts_are_reported(cluster: &Cluster, sample: &Sample) {
    let conflicts = sample.unprotected();
    assert!(!conflicts.is_empty(), "the restore has caused no conflict");
    let are_reported = async || {
        let log = cluster.logged_conflicts().await.concat();
        let mut addresses = conflicts.iter().map(|sandbox| sandbox.ip);
        addresses.all(|ip| log.contains(&format!("/{ip}:")))
    };
    let what = format!("the operator reports {} conflicts", conflicts.len());
    until(&what, are_reported).await;
    // The standby may have logged them before the leader.
    let is_shown = async || cluster.shows_conflict().await == Some(true);
    until("the operator shows a conflict", is_shown).await;
}

pub async fn by_the_runbook(cluster: &mut Cluster) {
    cluster.add_pool(32).await;
    cluster.install(&operator_on("n1")).await;
    let db = cluster.deploy("db", 2, on("n1")).await;
    cluster.deploy("returning", 1, on("n2")).await;
    cluster.deploy("web", 3, on("n2")).await;
    cluster.deploy("cart", 2, on("n2")).await;
    let backup = cluster.plane.save_snapshot().await;

    // After the backup, a pod ends, a pod starts, and a reboot gives five pods new sandboxes.
    // The old ones of `web` keep their addresses, so some pods get addresses that were free.
    cluster.lose_dels("web");
    cluster.delete("returning").await;
    cluster.deploy("unknown", 1, on("n1")).await;
    cluster.nodes[1].switch_off().await;
    cluster.nodes[1].switch_on();
    until_the_rebooted_run(cluster).await;

    // Steps 1 and 2. The runbook promises nothing for a pod that is quicker than the lock.
    cluster.nodes.iter().for_each(|node| node.disconnect());
    cluster.oracle.excuse_lost_allocations(true);
    cluster.plane.restore(backup.path()).await;
    cluster.terminal.run("ipamctl lock").await;
    cluster.nodes.iter().for_each(|node| node.connect());

    // Step 3.
    for node in &cluster.nodes {
        node.stop_kubelet().await;
        node.start_kubelet();
    }
    until_the_rebooted_run(cluster).await;
    cluster.until_running("unknown", 0).await;
    let sample = cluster.oracle.sample().await;
    let unprotected = sample.unprotected();
    let is_free = |ip| !sample.allocations.contains_key(ip);
    let has_free = unprotected.iter().any(|sandbox| is_free(&sandbox.ip));
    assert!(has_free, "the restore has freed no address in use");

    // Steps 4 and 5.
    let doctor = cluster.terminal.run("ipamctl doctor -o wide").await;
    let advises = doctor.status == 2 && doctor.says("ipamctl adopt");
    cluster.expect(advises, "doctor does not advise the adoption");
    cluster.terminal.run("ipamctl adopt").await;
    let adopted = cluster.oracle.sample().await;
    for sandbox in &adopted.sandboxes {
        let is_taken = adopted.allocations.contains_key(&sandbox.ip);
        cluster.expect(is_taken, &format!("{} is still free", sandbox.ip));
    }
    until_conflicts_are_reported(cluster, &adopted).await;

    // Steps 7 to 9. After the unlock, the kubelet removes the old sandbox of `returning` once more, which
    // frees the address that another pod has got since.
    let locked = cluster.terminal.run("ipamctl doctor").await;
    cluster.follow(&locked).await;
    cluster.until_running("returning", 1).await;
    // One round adopts, and each of the five rebooted pods may have got the address of another.
    for _ in 0..=5 {
        let doctor = cluster.terminal.run("ipamctl doctor").await;
        if doctor.status == 0 {
            break;
        }
        cluster.follow(&doctor).await;
        until_the_rebooted_run(cluster).await;
    }
    cluster.expect_healthy("with the reservations").await;
    let are_protected = async || cluster.oracle.sample().await.unprotected().is_empty();
    until("all addresses in use are allocated", are_protected).await;
    cluster.oracle.excuse_lost_allocations(false);
    let have_ended = async || cluster.shows_conflict().await == Some(false);
    until("the operator shows no conflict", have_ended).await;

    // Steps 11 and 12. The earlier addresses of a rebooted pod stay allocated until it ends.
    let delete = "kubectl get ipreservations -o name | grep /unlock- | xargs -r kubectl delete";
    cluster.terminal.run(delete).await;
    cluster.deploy("new", 4, on("n2")).await;
    cluster.expect_healthy("after the runbook").await;
    tokio::join!(cluster.roll_out("web"), cluster.roll_out("cart"));
    cluster.until_no_leak_is_left(&db).await;
}
