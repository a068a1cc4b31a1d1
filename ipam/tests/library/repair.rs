//! Index repair: one test per kind of finding, each with an unrelated object that must not change.

use std::pin::pin;

use futures::executor::block_on;
use ipam::audit::{self, AuditSnapshot, Finding, FindingKind, MissingKinds};
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind, Handle, HandleKind};
use ipam::repair::Repaired;
use ipam::{AutoAssign, Clock as _, HandleId, Owner, StoreError, Use};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, cidr, go, go_until, want};

fn findings(lab: &Lab) -> Vec<Finding> {
    let snapshot = block_on(AuditSnapshot::read(
        &lab.store,
        Vec::new(),
        MissingKinds::default(),
    ))
    .expect("readable");
    audit::audit(&snapshot, None, lab.clock.now())
}

/// Returns the only finding, which must be of the given kind.
fn only(lab: &Lab, kind: FindingKind) -> Finding {
    let found = findings(lab);
    assert_eq!(found.iter().map(|f| f.kind).collect::<Vec<_>>(), [kind]);
    found.into_iter().next().expect("one")
}

/// Repairs the only finding, and asserts that the blocks and the other handle are unchanged.
fn repaired(lab: &Lab, kind: FindingKind) {
    let blocks = lab.store.rows::<BlockKind>();
    let finding = only(lab, kind);
    assert_eq!(finding.is_problem(), kind != FindingKind::BlockUnownedEmpty);
    assert_eq!(block_on(lab.ipam.repair(&finding)), Ok(Repaired::Done));
    let mut before = blocks.iter().map(|row| row.key);
    let deleted = before.find(|block| lab.store.peek::<BlockKind>(block).is_none());
    assert_eq!(finding.deleted_block(), deleted);
    assert_eq!(findings(lab), []);
    assert_eq!(lab.count("other"), Some(1));
    let addresses = |rows: &[ipam::Row<BlockKind>]| {
        rows.iter()
            .map(|r| r.value.in_use())
            .filter(|i| !i.is_empty())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        addresses(&lab.store.rows::<BlockKind>()),
        addresses(&blocks),
        "no allocation changed"
    );
    assert_eq!(
        block_on(lab.ipam.repair(&finding)),
        Ok(Repaired::Stale),
        "already repaired"
    );
}

fn block(lab: &Lab) -> ipam::BlockCidr {
    lab.store.rows::<BlockKind>()[0].key
}

#[test]
fn corrects_a_handle_count_that_is_too_high() {
    let lab = Lab::with_two_handles();
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks: [(block(&lab), 3)].into(),
        },
    );
    repaired(&lab, FindingKind::HandleCount);
    assert_eq!(lab.count("h"), Some(1));
}

#[test]
fn corrects_a_handle_count_that_is_too_low() {
    let lab = Lab::with_two_handles();
    lab.ips(&want("a", 1).handle("h"));
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks: [(block(&lab), 1)].into(),
        },
    );
    repaired(&lab, FindingKind::HandleCount);
    assert_eq!(lab.count("h"), Some(2));
}

/// The call counts its IPv6 address together with the IPv4 address, and then waits for another call.
#[test]
fn an_address_is_counted_again_after_its_count_was_corrected() {
    let lab = Lab::with_two_handles();
    lab.change_pool("fd00::/122", |_| {});
    let six = AutoAssign::new("a", Use::Workload).v6(1);
    let both = want("a", 1).v6(1).handle("both");
    lab.ips(&six);
    let mut first = pin!(lab.ipam.auto_assign(&six));
    let mut second = pin!(lab.ipam.auto_assign(&both));
    go(&mut first, 1);
    let addresses = || lab.store.rows::<BlockKind>()[0].value.in_use().len();
    go_until(&mut second, || addresses() == 3);
    assert_eq!(lab.count("both"), Some(2));
    repaired(&lab, FindingKind::HandleCount);
    assert_eq!(lab.count("both"), Some(1));
    block_on(first).expect("assigned");
    block_on(second).expect("assigned");
    assert_eq!((findings(&lab), lab.count("both")), (vec![], Some(2)));
}

#[test]
fn deletes_a_handle_without_addresses() {
    let lab = Lab::with_two_handles();
    lab.put::<HandleKind>(
        HandleId::new("gone"),
        Handle {
            id: "gone".into(),
            blocks: [(cidr("10.9.0.0/30"), 1)].into(),
        },
    );
    repaired(&lab, FindingKind::HandleOrphan);
    assert_eq!((lab.count("gone"), lab.count("h")), (None, Some(1)));
}

#[test]
fn recreates_a_missing_handle() {
    let lab = Lab::with_two_handles();
    lab.store.take::<HandleKind>(&HandleId::new("h"));
    repaired(&lab, FindingKind::HandleMissing);
    assert_eq!(lab.count("h"), Some(1));
}

#[test]
fn completes_the_deletion_of_a_half_deleted_object() {
    let lab = Lab::with_two_handles();
    let (row, _) = lab
        .store
        .peek::<HandleKind>(&HandleId::new("other"))
        .expect("found");
    let key = HandleId::new("half");
    let row = ipam::Row {
        key: key.clone(),
        revision: ipam::Revision("half".into()),
        ..row
    };
    lab.store.put::<HandleKind>(row, true);
    repaired(&lab, FindingKind::HalfDeleted);
    assert!(lab.store.peek::<HandleKind>(&key).is_none());
}

#[test]
fn deletes_affinities_without_a_block() {
    for (state, kind) in [
        (
            AffinityState::Pending,
            FindingKind::AffinityPendingWithoutBlock,
        ),
        (AffinityState::Confirmed, FindingKind::AffinityWithoutBlock),
    ] {
        let lab = Lab::with_two_handles();
        let rows = lab.rows();
        lab.put::<AffinityKind>(
            (Owner::Host("b".into()), cidr("10.9.0.0/30")),
            Affinity {
                state,
                indexed: true,
            },
        );
        repaired(&lab, kind);
        assert_eq!(lab.rows(), rows);
    }
}

#[test]
fn deletes_a_duplicate_affinity_and_keeps_that_of_the_owner() {
    let lab = Lab::with_two_handles();
    let rows = lab.rows();
    lab.put::<AffinityKind>(
        (Owner::Host("b".into()), block(&lab)),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    );
    let found = findings(&lab);
    assert_eq!(
        found.iter().map(|f| f.kind).collect::<Vec<_>>(),
        [FindingKind::AffinityStale, FindingKind::DuplicateAffinity]
    );
    assert_eq!(block_on(lab.ipam.repair(&found[1])), Ok(Repaired::Done));
    assert_eq!(block_on(lab.ipam.repair(&found[0])), Ok(Repaired::Stale));
    assert_eq!(lab.rows(), rows);
    assert_eq!(findings(&lab), []);
}

#[test]
fn recreates_a_missing_affinity() {
    let lab = Lab::with_two_handles();
    let rows = lab.rows();
    lab.store
        .take::<AffinityKind>(&(Owner::Host("a".into()), block(&lab)));
    repaired(&lab, FindingKind::BlockWithoutAffinity);
    assert_eq!(lab.rows(), rows);
}

#[test]
fn deletes_a_block_without_an_owner_only_if_it_is_empty() {
    let lab = Lab::with_two_handles();
    let empty = cidr("10.9.0.0/30");
    lab.put::<BlockKind>(empty, ipam::Block::new(empty, None, 0).expect("valid"));
    repaired(&lab, FindingKind::BlockUnownedEmpty);
    assert_eq!(lab.blocks().len(), 1);
    // The block is kept if an address was assigned since the finding.
    lab.put::<BlockKind>(empty, ipam::Block::new(empty, None, 0).expect("valid"));
    let finding = only(&lab, FindingKind::BlockUnownedEmpty);
    let mut block = ipam::Block::new(empty, None, 0).expect("valid");
    block
        .assign(
            empty.ip(0).expect("inside"),
            None,
            &Default::default(),
            None,
        )
        .expect("free");
    lab.put::<BlockKind>(empty, block);
    assert_eq!(block_on(lab.ipam.repair(&finding)), Ok(Repaired::Stale));
    assert_eq!(lab.blocks().len(), 2);
}

#[test]
fn a_finding_is_stale_once_its_object_has_changed() {
    let lab = Lab::with_two_handles();
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks: [(block(&lab), 3)].into(),
        },
    );
    let first = only(&lab, FindingKind::HandleCount);
    // An allocation is in progress: the handle is incremented, the block is not written yet.
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks: [(block(&lab), 4)].into(),
        },
    );
    assert_eq!(block_on(lab.ipam.repair(&first)), Ok(Repaired::Stale));
    assert_eq!(lab.count("h"), Some(4));
    assert_ne!(
        only(&lab, FindingKind::HandleCount),
        first,
        "two observations at one revision are equal, others are not"
    );
}

#[test]
fn returns_errors_and_skips_findings_without_a_repair_rule() {
    let lab = Lab::with_two_handles();
    lab.store.take::<HandleKind>(&HandleId::new("h"));
    let finding = only(&lab, FindingKind::HandleMissing);
    lab.faulty.fail(
        row_name::<HandleKind>(&HandleId::new("h")),
        Some(StoreError::Unavailable("gone".into())),
    );
    assert!(
        block_on(lab.ipam.repair(&finding))
            .is_err_and(|e| e.class() == ipam::ErrorClass::UnknownOutcome)
    );
    let overlap = Finding {
        kind: FindingKind::BlocksOverlap,
        subject: None,
        ..finding
    };
    assert_eq!(block_on(lab.ipam.repair(&overlap)), Ok(Repaired::NoRule));
}
