//! Owners of addresses: setting and reading them.

mod moving;
mod utilization;

use std::pin::pin;

use futures::executor::block_on;
use ipam::Error;
use ipam::model::{BlockKind, HandleKind, PoolKind};
use ipam::owners::{OwnerRef, OwnerUpdate, Side};
use ipam::queries::Assignment;
use ipam::store::StoreError;
use ipam::{AssignIp, AutoAssign, HandleId, Use};
use ipam_accounting::facts::Attrs;
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, all_in, cidr, go_until, ip, want, windows};

const H: &str = "h";

/// Returns the attributes of a pod.
fn a(pod: &str) -> Attrs {
    [
        ("pod".into(), format!("pod-{pod}")),
        ("namespace".into(), format!("ns-{pod}")),
    ]
    .into()
}

fn r(pod: &str) -> OwnerRef {
    OwnerRef {
        namespace: format!("ns-{pod}"),
        name: format!("pod-{pod}"),
    }
}

fn set(pod: &str) -> Side {
    Side {
        set: Some(a(pod)),
        ..Side::default()
    }
}

fn clear() -> Side {
    Side {
        clear: true,
        ..Side::default()
    }
}

fn both(active: Side, alternate: Side) -> OwnerUpdate {
    OwnerUpdate { active, alternate }
}

fn keep() -> Side {
    Side::default()
}

/// Creates a cluster with 10.0.0.1 assigned to `h`, without owners.
fn fresh() -> Lab {
    let lab = Lab::new(&["10.0.0.0/24"], &["n"]);
    block_on(
        lab.ipam
            .assign_ip(&AssignIp::new(ip("10.0.0.1"), "n").handle(H)),
    )
    .expect("assigned");
    lab
}

/// Creates a cluster with 10.0.0.1 assigned to `h`, with the given owners.
fn with(active: Option<&str>, alternate: Option<&str>) -> Lab {
    let lab = fresh();
    let side = |pod: Option<&str>| pod.map_or_else(keep, set);
    update(&lab, &both(side(active), side(alternate))).expect("set");
    lab
}

fn update(lab: &Lab, update: &OwnerUpdate) -> Result<(), Error> {
    block_on(lab.ipam.set_owner_attributes(ip("10.0.0.1"), H, update))
}

fn read(lab: &Lab, at: &str) -> Result<Assignment, Error> {
    block_on(lab.ipam.assignment_attributes(ip(at)))
}

fn assert_owners(lab: &Lab, active: Option<&str>, alternate: Option<&str>) {
    let got = read(lab, "10.0.0.1").expect("assigned");
    let attrs = |pod: Option<&str>| pod.map(a).unwrap_or_default();
    assert_eq!(
        (got.active, got.alternate),
        (attrs(active), attrs(alternate))
    );
}

fn refused(lab: &Lab, change: &OwnerUpdate, side: &'static str) {
    let before = lab.block("10.0.0.0/26");
    assert_eq!(
        update(lab, change),
        Err(Error::OtherOwner(ip("10.0.0.1"), side))
    );
    assert_eq!(lab.block("10.0.0.0/26"), before, "nothing changed");
}

#[test]
fn sets_and_clears_owners() {
    type Owners = (Option<&'static str>, Option<&'static str>);
    let rows: [(Owners, OwnerUpdate, Owners); 9] = [
        ((None, None), both(set("a"), keep()), (Some("a"), None)),
        ((None, None), both(keep(), set("b")), (None, Some("b"))),
        (
            (None, None),
            both(set("a"), set("b")),
            (Some("a"), Some("b")),
        ),
        ((Some("a"), None), both(clear(), keep()), (None, None)),
        ((None, Some("b")), both(keep(), clear()), (None, None)),
        ((Some("a"), Some("b")), both(clear(), clear()), (None, None)),
        (
            (Some("old"), None),
            both(set("new"), keep()),
            (Some("new"), None),
        ),
        (
            (Some("a"), Some("b")),
            both(set("c"), keep()),
            (Some("c"), Some("b")),
        ),
        (
            (Some("a"), Some("b")),
            both(keep(), set("c")),
            (Some("a"), Some("c")),
        ),
    ];
    for ((active, alternate), change, (then_active, then_alternate)) in rows {
        let lab = with(active, alternate);
        update(&lab, &change).expect("set");
        assert_owners(&lab, then_active, then_alternate);
        assert_eq!(lab.count(H), Some(1));
        lab.assert_clean();
    }
}

#[test]
fn checks_all_conditions_before_it_changes_owners() {
    let expecting = |pod: &str, side: Side| Side {
        expect: Some(r(pod)),
        ..side
    };
    let empty = |side: Side| Side {
        expect_empty: true,
        ..side
    };
    let lab = with(Some("source"), None);
    refused(&lab, &both(expecting("wrong", clear()), keep()), "active");
    update(&lab, &both(expecting("source", clear()), keep())).expect("the expected owner");
    assert_owners(&lab, None, None);
    let lab = with(None, Some("b"));
    refused(
        &lab,
        &both(keep(), expecting("wrong", clear())),
        "alternate",
    );
    update(&lab, &both(keep(), expecting("b", clear()))).expect("the expected owner");
    assert_owners(&lab, None, None);
    update(&lab, &both(empty(set("a")), empty(set("b")))).expect("no owners yet");
    assert_owners(&lab, Some("a"), Some("b"));
    refused(&lab, &both(empty(set("c")), keep()), "active");
    refused(&lab, &both(keep(), empty(set("c"))), "alternate");
    refused(
        &lab,
        &both(expecting("a", clear()), expecting("wrong", clear())),
        "alternate",
    );
    refused(&lab, &both(expecting("wrong", keep()), set("c")), "active");
    update(
        &lab,
        &both(expecting("a", clear()), expecting("b", clear())),
    )
    .expect("both owners");
    assert_owners(&lab, None, None);
}

#[test]
fn refuses_contradictory_arguments_without_a_request() {
    let lab = with(Some("a"), Some("b"));
    let before = lab.store.requests();
    let twice = |side: Side| Side {
        clear: true,
        ..side
    };
    let expect_both = Side {
        expect: Some(r("a")),
        expect_empty: true,
        ..Side::default()
    };
    for change in [
        both(twice(set("c")), keep()),
        both(keep(), twice(set("c"))),
        both(expect_both.clone(), keep()),
        both(keep(), expect_both),
    ] {
        let refused = update(&lab, &change).expect_err("contradictory");
        assert!(
            matches!(&refused, Error::InvalidArgument(m) if m.contains("mutually exclusive")),
            "{refused}"
        );
    }
    assert_eq!(lab.requests_since(&before), 0);
}

#[test]
fn sets_owners_only_for_addresses_allocated_to_the_handle() {
    let lab = with(Some("a"), None);
    let change = both(set("b"), keep());
    let at =
        |at: &str, handle: &str| block_on(lab.ipam.set_owner_attributes(ip(at), handle, &change));
    assert_eq!(
        at("10.0.0.1", "wrong-handle"),
        Err(Error::OtherHandle(ip("10.0.0.1"), "wrong-handle".into()))
    );
    assert_eq!(
        at("10.0.0.200", H),
        Err(Error::NotAssigned(ip("10.0.0.200")))
    );
    assert_eq!(
        at("192.168.1.1", H),
        Err(Error::NotAssigned(ip("192.168.1.1")))
    );
    lab.change_pool("10.0.0.0/24", |p| p.disabled = true);
    assert_eq!(at("10.0.0.1", H), Ok(()));
    assert_owners(&lab, Some("b"), None);
    lab.config(|c| c.cooldown_seconds = 60);
    lab.release(ip("10.0.0.1"));
    assert_eq!(at("10.0.0.1", H), Err(Error::InCooldown(ip("10.0.0.1"))));
}

#[test]
fn moves_the_ownership_from_source_to_target() {
    let lab = with(Some("src"), None);
    let steps: [(OwnerUpdate, Option<&str>, Option<&str>); 3] = [
        (
            both(
                keep(),
                Side {
                    expect_empty: true,
                    ..set("tgt")
                },
            ),
            Some("src"),
            Some("tgt"),
        ),
        (
            both(
                Side {
                    expect: Some(r("src")),
                    ..clear()
                },
                keep(),
            ),
            None,
            Some("tgt"),
        ),
        (
            both(
                Side {
                    expect_empty: true,
                    ..set("tgt")
                },
                Side {
                    expect: Some(r("tgt")),
                    ..clear()
                },
            ),
            Some("tgt"),
            None,
        ),
    ];
    for (change, active, alternate) in steps {
        update(&lab, &change).expect("set");
        assert_owners(&lab, active, alternate);
    }
}

#[test]
fn owner_updates_keep_the_sequence_number_and_empty_ones_write_nothing() {
    let lab = with(Some("a"), None);
    let before = lab.block("10.0.0.0/26").expect("found");
    update(&lab, &OwnerUpdate::default()).expect("nothing to do");
    assert_eq!(lab.block("10.0.0.0/26").as_ref(), Some(&before));
    update(&lab, &both(set("b"), keep())).expect("set");
    let after = lab.block("10.0.0.0/26").expect("found");
    assert_eq!(
        (after.seq, after.seq_of(1)),
        (before.seq + 1, before.seq_of(1))
    );
}

#[test]
fn checks_the_conditions_again_after_a_conflict() {
    let lab = with(Some("a"), None);
    lab.faulty.race_write(cidr("10.0.0.0/26"));
    let change = both(
        Side {
            expect: Some(r("a")),
            ..set("b")
        },
        keep(),
    );
    let before = lab.block("10.0.0.0/26").expect("found").seq;
    update(&lab, &change).expect("set at the second attempt");
    assert_owners(&lab, Some("b"), None);
    assert_eq!(lab.block("10.0.0.0/26").expect("found").seq, before + 2);
    refused(&lab, &change, "active");
}

#[test]
fn owners_match_by_namespace_and_name() {
    let nobody = OwnerRef {
        namespace: String::new(),
        name: String::new(),
    };
    let only_pod: Attrs = [("pod".into(), "x".into())].into();
    assert_eq!(
        [nobody.matches(&Attrs::new()), nobody.matches(&only_pod)],
        [true, false]
    );
    let pod_alone: Attrs = [("pod".into(), "pod-p".into())].into();
    let other: Attrs = [
        ("pod".into(), "pod-p".into()),
        ("namespace".into(), "other".into()),
    ]
    .into();
    assert_eq!(
        [&a("p"), &other, &pod_alone, &Attrs::new()].map(|attrs| r("p").matches(attrs)),
        [true, false, false, false]
    );
}

#[test]
fn reads_the_handle_and_attributes_of_an_address() {
    let none = Lab::new(&[], &["host"]);
    assert_eq!(
        read(&none, "10.0.0.1"),
        Err(Error::NotAssigned(ip("10.0.0.1")))
    );
    let lab = Lab::new(&["10.0.0.0/24"], &["host"]);
    assert_eq!(
        read(&lab, "10.0.0.1"),
        Err(Error::NotAssigned(ip("10.0.0.1")))
    );
    block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.2"), "host"))).expect("assigned");
    assert_eq!(
        read(&lab, "10.0.0.1"),
        Err(Error::NotAssigned(ip("10.0.0.1")))
    );
    let attrs: Attrs = [
        ("node".into(), "host".into()),
        ("type".into(), "vxlanTunnelAddress".into()),
    ]
    .into();
    block_on(
        lab.ipam.assign_ip(
            &AssignIp::new(ip("10.0.0.1"), "host")
                .handle("my-test-handle")
                .attrs(attrs.clone()),
        ),
    )
    .expect("assigned");
    let got = read(&lab, "10.0.0.1").expect("assigned");
    assert_eq!(
        (got.handle.as_deref(), got.active, got.alternate),
        (Some("my-test-handle"), attrs, Attrs::new())
    );
}

#[test]
fn a_release_by_handle_retries_after_a_conflict() {
    let lab = Lab::new(&["10.0.0.0/24"], &["n"]);
    let got = lab.ips(&want("n", 3).handle(H));
    all_in(&got, "10.0.0.0/24");
    let block = lab.block_of(got[0]).cidr;
    lab.faulty.race_write(block);
    let released = block_on(lab.ipam.release_by_handle(&HandleId::new(H))).expect("released");
    assert_eq!(released.ips.len(), 3);
    assert_eq!(lab.count(H), None);
    assert!(
        block_on(lab.ipam.release_by_handle(&HandleId::new(H))).is_err(),
        "the handle no longer exists"
    );
    lab.assert_clean();
}

#[test]
fn limits_handles_per_family_and_skips_unreadable_blocks() {
    let lab = Lab::new(&["10.0.0.0/26", "10.0.1.0/26", "fd00::/122"], &["n"]);
    let ask = |n4, n6, cap| {
        lab.assign(
            &AutoAssign::new("n", Use::Workload)
                .v4(n4)
                .v6(n6)
                .handle(H)
                .max_per_handle(cap),
        )
        .is_ok()
    };
    assert!(ask(2, 1, 2));
    assert_eq!(lab.count(H), Some(3));
    // The handle has two IPv4 addresses and one IPv6 address.
    assert!(
        lab.assign(
            &AutoAssign::new("n", Use::Workload)
                .v6(2)
                .handle("other")
                .attrs(a("1"))
        )
        .is_ok()
    );
    let moved = |ip, cap| block_on(lab.ipam.move_ip_to_handle(ip, H, &r("1"), Some(cap)));
    let six = block_on(lab.ipam.ips_by_handle("other"))
        .expect("readable")
        .expect("found");
    assert_eq!(
        moved(six[0], 1),
        Err(Error::HandleFull(H.into())),
        "a second IPv6 address"
    );
    assert_eq!(
        (moved(six[0], 2), moved(six[1], 2)),
        (Ok(None), Err(Error::HandleFull(H.into()))),
        "a third IPv6 address"
    );
    // Another process created the handle, and the handle is deleted again.
    lab.faulty.fail_once(
        row_name::<HandleKind>(&HandleId::new("new")),
        StoreError::Exists,
    );
    assert_eq!(
        (lab.ips(&want("n", 1).handle("new")).len(), lab.count("new")),
        (1, Some(1))
    );
    // A block that cannot be read is skipped.
    let lab = Lab::new(&["10.0.0.0/26", "10.0.1.0/26"], &["n"]);
    for pool in ["10.0.0.0/26", "10.0.1.0/26"] {
        lab.ips(
            &want("n", 1)
                .handle(H)
                .pools(ipam::Family::V4, &[ipam_lab::net(pool)]),
        );
    }
    lab.faulty.fail_reading(
        row_name::<BlockKind>(&cidr("10.0.0.0/26")),
        StoreError::Invalid("no".into()),
    );
    assert_eq!(
        block_on(lab.ipam.ips_by_handle(H)),
        Ok(Some(vec![ip("10.0.1.0")]))
    );
}
