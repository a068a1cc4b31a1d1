//! Affinities and handles that an interrupted release has left, and that harm pods.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::drain::owned;
use crate::support::cluster::printed;
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{SandboxEvents as _, of_pod};
use crate::support::sandbox_errors::of_calico;
use crate::support::wording::wording;

const AFFINITY: &str = "a-10-0-0-8-29";
const DELETION: &str =
    "kubectl delete --ignore-not-found blockaffinities.crd.projectcalico.org/a-10-0-0-8-29";

fn two_nodes() -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .node("b")
        .pool("p", "10.0.0.0/24")
        .used("10.0.0.0/29", "a", 1)
}

/// Adds an affinity of node `a` for the second block, with these fields.
fn with_affinity(cluster: Cluster, spec: Value) -> Cluster {
    let usual =
        json!({"cidr": "10.0.0.8/29", "node": "a", "state": "confirmed", "deleted": "false"});
    cluster.calico("BlockAffinity", AFFINITY, usual).spec(spec)
}

fn robbed(spec: Value) -> Cluster {
    with_affinity(two_nodes().used("10.0.0.8/29", "b", 2), spec)
}

#[test]
fn an_affinity_for_the_pods_of_another_node_is_an_outage() {
    let wording = wording!();
    for spec in [
        json!({}),
        json!({"state": "pendingDeletion"}),
        json!({"state": "pendingDeletion", "deleted": "true"}),
    ] {
        let mut cluster = robbed(spec);
        let found = Diagnosed::of(&cluster, &[]);
        found
            .reports(&["stale-affinity"])
            .affects(&["ns/p-10.0.0.8", "ns/p-10.0.0.9"])
            .worded(&wording);
        assert_eq!(found.problems()[0]["severity"], "outage");
        assert_eq!(found.commands(), [DELETION]);
        cluster.0.retain(|o| o["metadata"]["name"] != AFFINITY);
        Diagnosed::of(&cluster, &[]).reports(&[]);
    }
}

#[test]
fn an_affinity_that_cuts_nobody_off_is_bookkeeping() {
    let vxlan = json!({"spec": {"vxlanMode": "Always", "ipipMode": "Never"}});
    for cluster in [
        robbed(json!({"state": "pending"})),
        robbed(json!({})).change("IPPool", vxlan),
        robbed(json!({"node": "gone"})).with(json!({"metadata": {"name": "gone-10-0-0-8-29"}})),
        with_affinity(two_nodes().used("10.0.0.8/29", "b", 0), json!({})),
        with_affinity(two_nodes(), json!({})),
    ] {
        Diagnosed::of(&cluster, &[]).reports(&["index"]);
    }
}

#[test]
fn addresses_of_the_earlier_owner_are_adopted_before_its_affinity_is_deleted() {
    let cluster = robbed(json!({})).pod("old", "a", "10.0.0.12");
    let found = Diagnosed::of(&cluster, &[]);
    found.needs(&["used-unallocated", "stale-affinity"]);
    let steps = &found.problems()[1]["steps"];
    assert_eq!(steps[0]["command"], "ipamctl adopt");
    assert_eq!(steps[1]["command"], DELETION);
}

#[test]
fn a_step_that_replaces_a_pod_warns_of_an_affinity_for_a_range_without_pods() {
    const WARNING: &str = "#stale-block-affinities";
    let moving = two_nodes()
        .pool("old", "10.1.0.0/24")
        .disabled()
        .block("10.1.0.0/29", "a", &[of_pod("x", "a")])
        .pod("x", "a", "10.1.0.0")
        .with(owned("apps/v1", "StatefulSet", "s"));
    let outside = two_nodes().used("10.1.0.0/29", "a", 1);
    for (cluster, command) in [
        (moving, "drain old --skip-templates"),
        (outside.clone(), "doctor"),
    ] {
        for (state, warns) in [("pendingDeletion", true), ("pending", false)] {
            let cluster = with_affinity(cluster.clone(), json!({ "state": state }));
            let text = printed(&cluster, command).0;
            assert_eq!(text.contains(WARNING), warns, "{text}");
        }
    }
    let half_deleted = with_affinity(outside, json!({"deleted": "true"}));
    printed(&half_deleted, "doctor").mentions(&[WARNING]);
}

#[test]
fn no_affinity_is_deleted_while_calicos_migration_may_hold_the_lock() {
    let locked = json!({"spec": {"datastoreReady": false}});
    let cluster = robbed(json!({})).change("ClusterInformation", locked);
    printed(&cluster, "doctor")
        .mentions(&["BGP", "#during-the-migration-to-v3"])
        .never_suggests(&["blockaffinities"]);
}

/// Returns a cluster in which the machine `db` fails to start, and a machine has an orphan handle.
fn with_orphan_of(machine: &str) -> Cluster {
    let id = format!("k8s-pod-network.vmi.ns.{machine}");
    let handle = json!({"handleID": id, "block": {"10.0.0.0/29": 1}});
    let pod = "virt-launcher-db-x7k2p";
    two_nodes()
        .calico("IPAMHandle", &id, handle)
        .waiting(pod, "a")
        .failing(
            pod,
            &of_calico("rate: Wait(n=1) would exceed context deadline"),
        )
}

#[test]
fn a_machine_that_waits_for_its_orphan_handle_needs_a_repair() {
    let wording = wording!();
    let cluster = with_orphan_of("db");
    Diagnosed::of(&cluster, &[])
        .needs(&["vm-handle-left", "index"])
        .mentions(&["k8s-pod-network.vmi.ns.db"])
        .suggests(&["ipamctl repair"])
        .worded(&wording);
    let steps = &Diagnosed::of(&cluster, &[]).problems()[0]["steps"].clone();
    assert!(
        steps[0]["text"].to_string().contains("#virtual-machines"),
        "{steps:#}"
    );
    assert!(
        steps[1]["command"].to_string().contains("repair"),
        "{steps:#}"
    );
    Diagnosed::of(&with_orphan_of("db-2"), &[]).needs(&["sandbox-fails", "index"]);
}
