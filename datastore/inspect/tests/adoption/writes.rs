//! Writes that fail, and other clients that write during an adoption.

use std::pin::pin;

use ipam::HandleId;
use ipam::model::HandleKind;
use ipam::store::Kind as _;
use ipam_lab::faulty::row_name;
use ipam_lab::go_until;

use super::*;

const IP: &str = "10.0.0.1";
const HANDLE: &str = "adopted.uid-web";

fn with_web() -> Cluster {
    Cluster::new([pod("web", &[IP])])
}

fn handle_row() -> String {
    row_name::<HandleKind>(&HandleId::new(HANDLE))
}

fn forbidden() -> StoreError {
    StoreError::Forbidden("no".into())
}

/// Adopts everything. Something happens between the writes of the handle and of the block.
fn adopt_with(cluster: &Cluster, meanwhile: impl FnOnce()) -> Report {
    let users = decoded(&cluster.objects);
    let mut adoption = pin!(adopt(&cluster.lab.ipam, &users, cluster.survey(), &|_| {
        true
    }));
    go_until(&mut adoption, || cluster.lab.count(HANDLE).is_some());
    meanwhile();
    block_on(adoption).expect("readable")
}

/// Adopts the cases of an earlier read.
fn adopt_after(cluster: &Cluster, survey: Survey) -> Report {
    let users = decoded(&cluster.objects);
    block_on(adopt(&cluster.lab.ipam, &users, survey, &|_| true)).expect("readable")
}

#[test]
fn an_address_stays_with_whoever_is_faster() {
    for (pod, handle, want) in [
        ("web", HANDLE, "10.0.0.1 Changed"),
        ("other", "h", "10.0.0.1 held-by-other: pod ns/web"),
    ] {
        let cluster = with_web();
        let report = adopt_with(&cluster, || cluster.allocate(IP, pod, handle));
        assert_eq!(lines(&report), [want]);
        assert_eq!(cluster.held(), [format!("{IP} {handle}")]);
    }
}

#[test]
fn an_address_that_only_the_second_read_shows_as_free_is_not_adopted() {
    let cluster = with_web();
    cluster.allocate(IP, "other", "h");
    let survey = cluster.survey();
    cluster.lab.release(ip(IP));
    assert_eq!(lines(&adopt_after(&cluster, survey)), ["10.0.0.1 Changed"]);
    assert_eq!(cluster.held(), [""; 0]);
}

#[test]
fn a_tunnel_whose_handle_gets_another_address_is_refused() {
    let cluster = Cluster::new([with_tunnel(node("b"), IP)]);
    let survey = cluster.survey();
    cluster.allocate("10.0.0.2", "tunnel", "vxlan-tunnel-addr-b");
    assert_eq!(
        lines(&adopt_after(&cluster, survey)),
        ["10.0.0.1 tunnel-handle-taken: node b"]
    );
    assert!(!cluster.survey().has_work());
}

#[test]
fn a_failure_is_reported_with_its_cause() {
    let cluster = with_web();
    cluster.lab.faulty.fail_once(handle_row(), forbidden());
    let outcome = cluster.adopt().addresses.remove(0).outcome;
    assert_eq!(outcome, Outcome::Failed(forbidden().into()));

    let mut without_uid = pod("web", &[IP]);
    without_uid["metadata"]["uid"].take();
    let outcome = Cluster::new([without_uid])
        .adopt()
        .addresses
        .remove(0)
        .outcome;
    let no_uid = ipam::Error::InvalidArgument("the pod has no UID".into());
    assert_eq!(outcome, Outcome::Failed(no_uid));
}

#[test]
fn a_count_that_cannot_be_checked_is_left_to_a_repair() {
    let cluster = with_web();
    let faulty = &cluster.lab.faulty;
    let report = adopt_with(&cluster, || faulty.fail_reading(handle_row(), forbidden()));
    assert_eq!(lines(&report), ["10.0.0.1 Adopted"]);
    let note = report.notes.concat();
    assert!(
        note.contains("`ipamctl repair`") && note.contains(HANDLE),
        "{note}"
    );
}

#[test]
fn no_leak_is_reported_if_nothing_has_to_be_undone() {
    let cluster = with_web();
    let faulty = &cluster.lab.faulty;
    let report = adopt_with(&cluster, || {
        faulty.fail_reading(PoolKind::NAME.into(), forbidden())
    });
    assert_eq!(report.notes, [""; 0]);
    assert_eq!(faulty.never(), [PoolKind::NAME]);
}
