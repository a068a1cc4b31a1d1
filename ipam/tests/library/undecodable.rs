//! Blocks that exist but cannot be decoded: nothing is created over them, and other blocks are
//! still used.

use futures::executor::block_on;
use ipam::audit::{self, AuditSnapshot, FindingKind};
use ipam::model::{
    AffinityKind, Allocatable, BlockKind, Handle, HandleKind, PoolKind, ReservationKind,
};
use ipam::{
    AssignIp, BlockCidr, Clock as _, Error, ErrorClass, Family, HandleId, Outcome, Owner, Release,
    StoreError, UndecodableObject,
};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, cidr, ip, net, want};

/// Returns a lab in which host `a` has a full block and one with room.
fn two_blocks() -> Lab {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a", "b"]);
    assert_eq!(lab.ips(&want("a", 5).handle("h")).len(), 5);
    assert_eq!(lab.blocks().len(), 2);
    lab
}

#[test]
fn assignment_passes_over_an_own_block_and_says_so() {
    let lab = two_blocks();
    let full = lab
        .blocks()
        .into_iter()
        .find(|(c, _)| lab.block(c).is_some_and(|b| b.unallocated.is_empty()))
        .expect("one is full")
        .0;
    lab.spoil(&full);
    let got = lab.assign(&want("a", 1)).expect("assigned").v4;
    let got = got.expect("requested");
    assert_eq!(got.ips.len(), 1);
    assert!(got.messages.iter().any(|m| m.contains(&full)), "{got:?}");
    assert_eq!(lab.rows().len(), 2, "both affinities are kept");
    // The rest of the pool is used as before, and nothing is created over the block.
    assert_eq!(lab.ips(&want("a", 8)).len(), 2);
    assert_eq!(lab.blocks().len(), 1);
    assert!(lab.rows().iter().all(|row| row.ends_with(" confirmed")));
}

#[test]
fn no_block_is_created_over_an_undecodable_one_of_another_size() {
    let lab = Lab::new(&["10.0.0.0/26"], &["a"]);
    lab.spoil("10.0.0.16/28");
    let got = lab.assign(&want("a", 1)).expect("no error").v4;
    assert_eq!(got.expect("requested").ips, []);
    assert_eq!(
        block_on(lab.ipam.claim_affinity(net("10.0.0.0/26"), "a")),
        Err(Error::Overlap("10.0.0.16/28".parse().expect("a block")))
    );
    for address in ["10.0.0.1", "10.0.0.17"] {
        let refused = block_on(lab.ipam.assign_ip(&AssignIp::new(ip(address), "a")));
        assert!(refused.is_err(), "{address}");
    }
    assert_eq!((lab.blocks(), lab.rows()), (Vec::new(), Vec::new()));
}

#[test]
fn no_block_is_created_while_one_of_unknown_place_exists() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    assert_eq!(lab.ips(&want("a", 2)).len(), 2);
    let object = UndecodableObject {
        kind: "IPAMBlock".into(),
        name: "x".into(),
        message: "spec.cidr is missing".into(),
        block: None,
        handle: None,
    };
    lab.store.put_undecodable::<BlockKind>(None, object);
    let got = lab.assign(&want("a", 4)).expect("partly").v4;
    let got = got.expect("requested");
    assert_eq!(got.ips.len(), 2, "the rest of the existing block");
    assert!(
        got.messages.iter().any(|m| m.contains("IPAMBlock/x")),
        "{got:?}"
    );
    let unplaced = Err(Error::UnplacedBlock("IPAMBlock/x".into()));
    assert_eq!(
        block_on(lab.ipam.claim_affinity(net("10.0.0.128/30"), "a")),
        unplaced
    );
    assert!(block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.200"), "a"))).is_err());
    assert_eq!(lab.blocks().len(), 1);
}

#[test]
fn an_address_may_be_assigned_in_a_block_of_unknown_place() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let known = lab.ips(&want("a", 1))[0];
    let free = ip("10.0.0.200");
    let owner = |ip| block_on(lab.ipam.assignment_attributes(ip)).map(drop);
    assert_eq!(owner(free), Err(Error::NotAssigned(free)));
    let object = UndecodableObject {
        kind: "IPAMBlock".into(),
        name: "x".into(),
        message: "spec.cidr is missing".into(),
        block: None,
        handle: None,
    };
    lab.store.put_undecodable::<BlockKind>(None, object);
    assert_eq!(owner(free), Err(Error::UnplacedBlock("IPAMBlock/x".into())));
    assert_eq!(owner(known), Ok(()));
}

#[test]
fn releases_of_other_blocks_go_on() {
    let lab = two_blocks();
    let blocks = lab.blocks();
    lab.spoil(&blocks[0].0);
    let released = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
    let Err(Error::Release(done, why)) = released else {
        panic!("{released:?}");
    };
    assert!(
        !done.ips.is_empty() && matches!(*why, Error::InBlock(..)),
        "{why}"
    );
    let host = block_on(lab.ipam.remove_host("a")).expect("listed");
    assert!(!host.complete());
    let failed: Vec<_> = host
        .blocks
        .iter()
        .filter(|(_, done)| done.is_err())
        .collect();
    assert_eq!(failed.len(), 1);
    assert_eq!(lab.rows().len(), 1, "the affinity of the undecodable block");
}

#[test]
fn utilization_does_not_count_their_addresses_as_available() {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a"]);
    lab.spoil("10.0.0.0/30");
    let pools = block_on(lab.ipam.utilization(&[])).expect("read");
    assert_eq!(
        (pools[0].counts.capacity, pools[0].counts.available),
        (8, 4)
    );
    assert_eq!((pools[0].undecodable.len(), pools[0].unplaced), (1, 0));
    lab.store.put_undecodable::<BlockKind>(None, unplaced());
    let pools = block_on(lab.ipam.utilization(&[])).expect("read");
    assert_eq!((pools[0].undecodable.len(), pools[0].unplaced), (1, 1));
    let owner = block_on(lab.ipam.assignment_attributes(ip("10.0.0.1")));
    assert!(
        matches!(owner, Err(Error::Store(StoreError::Undecodable(_)))),
        "{owner:?}"
    );
}

/// Returns a lab in which `a` has a block with an address of `h`, and its affinity cannot be decoded.
fn undecodable_affinity() -> Lab {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a", "b"]);
    assert_eq!(lab.ips(&want("a", 1).handle("h")).len(), 1);
    let key = (Owner::Host("a".into()), cidr("10.0.0.0/30"));
    lab.store.take::<AffinityKind>(&key);
    let object = UndecodableObject {
        kind: "BlockAffinity".into(),
        name: "a-10-0-0-0-30".into(),
        message: "spec.state is not a string".into(),
        block: Some(key.1),
        handle: None,
    };
    lab.store.put_undecodable::<AffinityKind>(Some(key), object);
    lab
}

/// The node may still route to the block, so no other host may get it.
#[test]
fn a_block_keeps_its_owner_while_the_affinity_cannot_be_decoded() {
    let lab = undecodable_affinity();
    let done = block_on(lab.ipam.remove_host("a")).expect("listed");
    assert!(!done.complete(), "{done:?}");
    assert!(block_on(lab.ipam.release_affinity(net("10.0.0.0/30"), "a", false)).is_err());
    assert_eq!(lab.blocks(), [("10.0.0.0/30".into(), "host:a".into())]);
    let other = block_on(lab.ipam.remove_host("b")).expect("listed");
    assert!(other.complete(), "the block belongs to host a: {other:?}");
}

#[test]
fn an_undecodable_block_with_an_undecodable_affinity_is_not_forgotten() {
    let lab = undecodable_affinity();
    lab.spoil("10.0.0.0/30");
    let done = block_on(lab.ipam.remove_host("a")).expect("listed");
    assert!(!done.complete(), "{done:?}");
    let released = block_on(lab.ipam.release_affinity(net("10.0.0.0/30"), "a", false));
    assert!(released.is_err());
}

#[test]
fn an_audit_checks_handles_while_an_affinity_cannot_be_decoded() {
    let lab = undecodable_affinity();
    let handle = Handle {
        id: "h".into(),
        blocks: [(cidr("10.0.0.0/30"), 3)].into(),
    };
    lab.put::<HandleKind>(HandleId::new("h"), handle);
    let snapshot = AuditSnapshot::read(&lab.store, Vec::new(), Default::default());
    let findings = audit::audit(&block_on(snapshot).expect("read"), None, lab.clock.now());
    let kinds: Vec<FindingKind> = findings.iter().map(|f| f.kind).collect();
    assert_eq!(kinds, [FindingKind::HandleCount, FindingKind::BadObject]);
    let repaired = block_on(lab.ipam.repair(&findings[0]));
    assert!(repaired.is_ok(), "{repaired:?}");
    assert_eq!(lab.count("h"), Some(1));
}

fn unplaced() -> UndecodableObject {
    UndecodableObject {
        kind: "IPAMBlock".into(),
        name: "x".into(),
        message: "spec is missing".into(),
        block: None,
        handle: None,
    }
}

/// Only the address that is in no known block may be in the undecodable one.
#[test]
fn an_undecodable_block_does_not_stop_releases_elsewhere() {
    let lab = two_blocks();
    let held = lab.block(&lab.blocks()[0].0).expect("there").in_use()[0];
    let elsewhere = ip("192.0.2.1");
    lab.store.put_undecodable::<BlockKind>(None, unplaced());
    let releases = [held, elsewhere].map(Release::anything);
    let report = block_on(lab.ipam.release_ips(&releases)).expect("read");
    assert_eq!(report.outcomes[&held], Outcome::Released);
    let failed = &report.outcomes[&elsewhere];
    assert!(
        matches!(failed, Outcome::Failed(Error::UnplacedBlock(_))),
        "{failed:?}"
    );
}

#[test]
fn releasing_a_pool_reports_what_cannot_be_decoded() {
    let lab = two_blocks();
    lab.store.put_undecodable::<BlockKind>(None, unplaced());
    let left = block_on(lab.ipam.release_pool_affinities(net("10.0.0.0/29")));
    assert_eq!(left, Err(Error::UnplacedBlock("IPAMBlock/x".into())));
    assert!(lab.rows().is_empty(), "everything else is released");
}

/// From 500 handles on, all handles are listed, and the list lacks the undecodable one.
#[test]
fn many_releases_report_the_count_of_an_undecodable_handle() {
    let lab = Lab::new(&["10.0.0.0/16"], &["a"]);
    let handles = (0..500).map(|n| format!("h{n}"));
    let releases: Vec<Release> = handles
        .map(|h| {
            let at = lab.ips(&want("a", 1).handle(&h).max_blocks(20))[0];
            Release::exact(
                at,
                Some(&h),
                lab.block_of(at)
                    .seq_of(lab.block_of(at).cidr.ordinal(at).expect("inside")),
                None,
            )
        })
        .collect();
    let key = HandleId::new("h77");
    lab.store.take::<HandleKind>(&key);
    let object = UndecodableObject {
        kind: "IPAMHandle".into(),
        handle: Some("h77".into()),
        ..unplaced()
    };
    lab.store
        .put_undecodable::<HandleKind>(Some(key.clone()), object);
    let report = block_on(lab.ipam.release_ips(&releases)).expect("released");
    let behind: Vec<_> = report.handles_behind.iter().map(|(h, _)| h).collect();
    assert_eq!(behind, [&key]);
}

#[test]
fn an_undecodable_reservation_is_not_ignored() {
    let lab = two_blocks();
    let object = UndecodableObject {
        kind: "IPReservation".into(),
        ..unplaced()
    };
    lab.store.put_undecodable::<ReservationKind>(None, object);
    let used = block_on(lab.ipam.utilization(&[]));
    assert!(matches!(used, Err(StoreError::Undecodable(_))), "{used:?}");
    let reserved = block_on(lab.ipam.num_reserved_ips(net("10.0.0.0/29")));
    assert!(
        matches!(reserved, Err(StoreError::Undecodable(_))),
        "{reserved:?}"
    );
}

/// Adds a pool that cannot be decoded.
fn spoil_pool(lab: &Lab) {
    let object = UndecodableObject {
        kind: "IPPool".into(),
        name: "x".into(),
        message: "spec.blockSize: 300 is out of range".into(),
        ..unplaced()
    };
    lab.store.put_undecodable::<PoolKind>(None, object);
}

#[test]
fn an_undecodable_pool_is_reported() {
    let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
    spoil_pool(&lab);
    let got = lab.assign(&want("a", 5)).expect("partly").v4;
    let got = got.expect("requested");
    assert_eq!(got.ips.len(), 4);
    let why = "300 is out of range";
    assert!(got.messages.iter().any(|m| m.contains(why)), "{got:?}");
    let pools = block_on(lab.ipam.utilization(&[])).expect("read");
    let names: Vec<_> = pools.iter().map(|pool| pool.name.as_deref()).collect();
    assert_eq!(names, [Some("10.0.0.0/30"), Some("x"), None]);
    // Without another pool for the request, it is the reason of the error.
    lab.change_pool("10.0.0.0/30", |pool| pool.node_selector = "has(x)".into());
    let empty = Lab::new(&[], &["a"]);
    spoil_pool(&empty);
    let any = want("a", 1);
    let named = want("a", 1).pools(Family::V4, &[net("10.0.1.0/30")]);
    for (lab, request) in [(&lab, &any), (&lab, &named), (&empty, &any)] {
        let refused = lab.assign(request).expect_err("no pool");
        assert!(refused.to_string().contains(why), "{refused}");
    }
}

/// The pool controller has checked the first pool, but not yet the second one, which may overlap the
/// undecodable pool.
#[test]
fn an_undecodable_pool_takes_precedence_over_an_unchecked_one() {
    let lab = Lab::new(&["10.0.0.0/30@30", "10.0.1.0/30@30"], &["a"]);
    lab.change_pool("10.0.0.0/30", |pool| pool.allocatable = Allocatable::True);
    let other = ip("10.0.1.1");
    assert_eq!(
        block_on(lab.ipam.assign_ip(&AssignIp::new(other, "a"))),
        Ok(None)
    );
    spoil_pool(&lab);
    assert_eq!(lab.ips(&want("a", 8)).len(), 4);
    assert!(block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.1.2"), "a"))).is_err());
    assert!(block_on(lab.ipam.claim_affinity(net("10.0.1.0/30"), "a")).is_err());
}

/// The handle is at its limit, but its address is in a block that cannot be read.
#[test]
fn a_failed_read_is_not_reported_as_a_full_handle() {
    let lab = Lab::new(&["10.0.0.0/29@30"], &["a", "b"]);
    let first = lab.ips(&want("a", 1).handle("h"));
    let block = lab.block_of(first[0]).cidr;
    let away = StoreError::Unavailable("503".into());
    lab.faulty.fail_reading(row_name::<BlockKind>(&block), away);
    let refused = lab.assign(&want("b", 1).handle("h").max_per_handle(1));
    assert_eq!(refused.map_err(|e| e.class()), Err(ErrorClass::Unavailable));
}

/// One block cannot be read, and the answer to the write of another is lost.
#[test]
fn an_unknown_outcome_is_not_hidden_by_an_earlier_error() {
    let lab = two_blocks();
    let blocks: Vec<BlockCidr> = lab.blocks().iter().map(|(block, _)| cidr(block)).collect();
    let away = StoreError::Unavailable("503".into());
    lab.faulty
        .fail_reading(row_name::<BlockKind>(&blocks[0]), away);
    lab.faulty.lose_answer(row_name::<BlockKind>(&blocks[1]));
    let done = block_on(lab.ipam.release_by_handle(&HandleId::new("h")));
    assert_eq!(done.map_err(|e| e.class()), Err(ErrorClass::UnknownOutcome));
}
