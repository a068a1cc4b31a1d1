//! Reservations with entries that the CRDs store, and Calico cannot parse.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use super::doctor;
use crate::support::cluster::{items, printed};
use crate::support::fixtures::{SandboxEvents as _, roomy};
use crate::support::wording::wording;

const RANGE: &str = "10.0.0.32-10.0.0.40";
const PADDED: &str = "010.0.0.48/30";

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
    let edit = "kubectl edit ipreservations.crd.projectcalico.org appliances";
    let mistyped = reserving(&[RANGE, PADDED, "10.0.0.60"]);
    let found = doctor(&mistyped);
    found
        .needs(&["bad-object"])
        .affects(&["appliances"])
        .mentions(&[RANGE, PADDED, "v3.33"])
        .worded(&wording);
    assert_eq!(found.commands().len(), 1);
    found.suggests(&[edit]);
    printed(&mistyped, "check")
        .mentions(&[RANGE])
        .suggests(&[edit]);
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
fn no_pod_is_replaced_while_the_entry_crashes_the_plugin() {
    let delete = "delete pod -n ns twin";
    let with_twin = |version: &str| {
        reserving(&[RANGE])
            .change(
                "ClusterInformation",
                json!({"spec": {"calicoVersion": version}}),
            )
            .pod("twin", "a", "10.0.0.0")
    };
    printed(&with_twin("v3.32.1"), "doctor").never_suggests(&[delete]);
    printed(&with_twin("v3.33.0"), "doctor").suggests(&[delete]);
}
