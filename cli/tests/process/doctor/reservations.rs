//! Reservations with entries that the CRDs store, and Calico cannot parse.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use super::doctor;
use super::rows::with_balancers;
use crate::drain::outages::{DISABLE, PoolUsers as _};
use crate::drain::{DRAIN, Workloads as _, drained, enabled, owned};
use crate::support::cluster::{items, printed};
use crate::support::fixtures::{SandboxEvents as _, full, of_tunnel, roomy};
use crate::support::printed::Printed;
use crate::support::wording::wording;

const RANGE: &str = "10.0.0.32-10.0.0.40";
const PADDED: &str = "010.0.0.48/30";
const EDIT: &str = "kubectl edit ipreservations.crd.projectcalico.org appliances";

fn reserving(entries: &[&str]) -> Cluster {
    roomy().calico(
        "IPReservation",
        "appliances",
        json!({"reservedCIDRs": entries}),
    )
}

#[test]
fn an_invalid_entry_is_named_until_it_is_corrected() {
    let wording = wording!();
    let mistyped = reserving(&[RANGE, PADDED, "10.0.0.60"]);
    let found = doctor(&mistyped);
    found
        .needs(&["bad-object"])
        .affects(&["appliances"])
        .mentions(&[RANGE, PADDED, "v3.33"])
        .worded(&wording);
    assert_eq!(found.commands().len(), 1);
    found.suggests(&[EDIT]);
    printed(&mistyped, "check")
        .mentions(&[RANGE])
        .suggests(&[EDIT]);
    printed(&mistyped, "check --node a").mentions(&[RANGE]);

    let corrected = reserving(&["10.0.0.33/29", " 10.0.0.40 ", "10.0.0.48/30", "", " "]);
    doctor(&corrected).needs(&[]).reports(&[]);
}

#[test]
fn an_invalid_entry_changes_no_count_and_keeps_no_leak() {
    let cluster = reserving(&[RANGE, PADDED, "10.0.0.60"]).leaking("10.0.0.8/29", "a", 1);
    assert_eq!(items(&cluster, &["show"])[0]["reserved"], 5);
    printed(&cluster, "explain 10.0.0.15").suggests(&["release 10.0.0.15"]);
}

#[test]
fn padding_makes_a_pool_unusable() {
    doctor(&roomy().pool("second", "10.1.0.0/24")).reports(&[]);
    doctor(&roomy().pool("second", "010.1.0.0/24")).reports(&["pool-unusable"]);
}

#[test]
fn the_entry_comes_before_the_pods_that_it_stops() {
    let panic = r#"plugin type="calico" failed (add): panic: nil pointer dereference"#;
    let stuck = reserving(&[RANGE])
        .with_waiting(2, "a")
        .failing("w0", panic)
        .failing("w1", panic);
    doctor(&stuck).needs(&["bad-object", "sandbox-fails"]);
}

#[test]
fn a_padded_prefix_length_is_valid_and_counts() {
    let cluster = reserving(&["10.0.0.32/028"]);
    assert_eq!(items(&cluster, &["show"])[0]["reserved"], 16);
    doctor(&cluster).reports(&[]);
}

/// Asserts that a command suggests a `change` beside a corrected reservation and with Calico v3.33,
/// but not while the reservation crashes Calico. Returns the output in that state.
#[track_caller]
fn withholds(cluster: &Cluster, command: &str, change: &str) -> Printed {
    let advice = |version: &str, entry: &str| {
        let cluster = cluster
            .clone()
            .change(
                "ClusterInformation",
                json!({"spec": {"calicoVersion": version}}),
            )
            .calico(
                "IPReservation",
                "appliances",
                json!({"reservedCIDRs": [entry]}),
            );
        printed(&cluster, command)
    };
    advice("v3.32.1", "10.0.0.32/29").suggests(&[change]);
    advice("v3.33.0", RANGE).suggests(&[change]);
    let withheld = advice("v3.32.1", RANGE);
    withheld.never_suggests(&[change]).mentions(&["appliances"]);
    withheld
}

#[test]
fn no_pod_is_replaced_while_the_entry_crashes_the_plugin() {
    let cluster = roomy().pod("twin", "a", "10.0.0.0");
    for command in ["doctor", "check", "explain 10.0.0.0"] {
        withholds(&cluster, command, "delete pod -n ns twin").suggests(&[EDIT]);
    }
}

#[test]
fn calico_node_is_not_restarted_while_the_entry_crashes_it() {
    let tunnel = "projectcalico.org/IPv4VXLANTunnelAddr";
    let without_tunnel = Cluster::new("v3.32.1")
        .pool("p", "10.0.0.0/24")
        .spec(json!({"vxlanMode": "Always", "ipipMode": "Never"}))
        .node("a")
        .annotated(tunnel, "10.0.0.0")
        .block("10.0.0.0/29", "a", &[of_tunnel("a")])
        .used("10.0.0.8/29", "a", 1)
        .node("b")
        .with(json!({"metadata": {"creationTimestamp": "2026-11-01T00:00:00Z"}}));
    let in_conflict = without_tunnel.clone().annotated(tunnel, "10.0.0.0");
    for cluster in [without_tunnel.waiting("w", "b"), in_conflict] {
        withholds(&cluster, "doctor", "delete pod -A").suggests(&[EDIT]);
    }
}

#[test]
fn calicos_controller_is_not_restarted_while_the_entry_crashes_the_plugin() {
    let wording = wording!();
    let mut cluster = with_balancers(2, json!({}));
    cluster
        .0
        .retain(|object| object["metadata"]["name"] != "s0");
    for command in ["doctor", "check"] {
        withholds(&cluster, command, "release --unowned 192.0.2.0")
            .omits(&["#services-without-an-address"])
            .suggests(&[EDIT])
            .worded(&wording);
    }
}

#[test]
fn drain_has_no_steps_while_the_entry_crashes_calico() {
    let wording = wording!();
    let cluster = enabled(drained())
        .resident()
        .with(owned("apps/v1", "StatefulSet", "db"));
    withholds(&cluster, DRAIN, "rollout restart");
    let withheld = withholds(&cluster, DRAIN, DISABLE);
    assert_eq!(withheld.worded(&wording).commands(), ["ipamctl doctor"]);
}

#[test]
fn no_overlapping_pool_is_disabled_while_the_entry_crashes_calico() {
    let wording = wording!();
    let small_blocks = json!({"blockSize": 30});
    let over_pool = roomy()
        .pool("team", "10.0.0.48/28")
        .spec(small_blocks.clone());
    let over_blocks = roomy()
        .change("IPPool", json!({"spec": small_blocks}))
        .pool("new", "10.1.0.0/24");
    for cluster in [over_pool, over_blocks] {
        withholds(&cluster, "doctor", DISABLE)
            .suggests(&[EDIT])
            .worded(&wording);
    }
}

#[test]
fn no_runbook_that_disables_a_pool_is_linked_while_the_entry_crashes_calico() {
    let advice = |entry| printed(&reserving(&[entry]).pool("team", "10.0.0.48/28"), "doctor");
    advice("10.0.0.32/29").mentions(&["#overlapping-pools"]);
    advice(RANGE)
        .omits(&["#overlapping-pools"])
        .suggests(&[EDIT]);
}

#[test]
fn no_cni_configuration_is_rolled_out_while_the_entry_crashes_calico() {
    let mistyped = roomy().calico_config(r#"["defualt"]"#);
    let exhausted = full(0)
        .calico_config(r#"["p"]"#)
        .pool("spare", "10.1.0.0/24");
    for cluster in [mistyped, exhausted] {
        withholds(&cluster.waiting("w", "a"), "doctor", "rollout restart").suggests(&[EDIT]);
    }
}
