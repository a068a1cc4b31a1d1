//! States of affinities: nodes route only to blocks with a confirmed one, so it stays confirmed
//! while the block has addresses.

use futures::executor::block_on;
use ipam::affinity::ReleaseConditions;
use ipam::audit::{self, AuditSnapshot, FindingKind};
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind};
use ipam::repair::Repaired;
use ipam::{
    AssignIp, Block, Clock as _, EnsureBlock, Error, ErrorClass, Family, Owner, StoreError,
};
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, cidr, ip, net, want, windows};

const BLOCK: &str = "10.0.0.0/26";

fn host(name: &str) -> Owner {
    Owner::Host(name.into())
}

fn lab_with_block() -> Lab {
    let lab = Lab::new(&[BLOCK], &["a", "b"]);
    lab.ips(&want("a", 1));
    lab
}

fn set_state(lab: &Lab, state: AffinityState) {
    let value = Affinity {
        state,
        indexed: true,
    };
    lab.put::<AffinityKind>((host("a"), cidr(BLOCK)), value);
}

/// An address is assigned between the check and the deletion of the block.
#[test]
fn a_release_that_loses_a_race_leaves_the_affinity_confirmed() {
    let lab = lab_with_block();
    lab.release(lab.block(BLOCK).expect("there").in_use()[0]);
    lab.wait(1);
    let mark = row_name::<AffinityKind>(&(host("a"), cidr(BLOCK)));
    lab.faulty.after_write(mark, |store| {
        let (row, _) = store.peek::<BlockKind>(&cidr(BLOCK)).expect("there");
        let mut block = row.value.clone();
        let none = Default::default();
        block
            .auto_assign(1, Some("new"), &Default::default(), None, &none)
            .expect("free");
        block.seq += 1;
        let revision = ipam::Revision("raced".into());
        store.put::<BlockKind>(
            ipam::Row {
                value: block,
                revision,
                ..row
            },
            false,
        );
    });
    let conditions = ReleaseConditions {
        must_be_empty: true,
        ..ReleaseConditions::default()
    };
    let done = block_on(
        lab.ipam
            .release_block_affinity(&host("a"), cidr(BLOCK), conditions),
    );
    assert_eq!(done, Err(Error::Conflict));
    assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
}

/// The mark took effect, but nothing was released.
#[test]
fn a_release_whose_mark_is_not_answered_leaves_the_affinity_confirmed() {
    let lab = lab_with_block();
    lab.faulty
        .lose_answer(row_name::<AffinityKind>(&(host("a"), cidr(BLOCK))));
    let done = block_on(lab.ipam.release_block_affinity(
        &host("a"),
        cidr(BLOCK),
        ReleaseConditions::default(),
    ));
    let class = done.expect_err("not answered").class();
    assert_eq!(class, ErrorClass::UnknownOutcome);
    assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
    assert!(lab.block(BLOCK).is_some());
}

#[test]
fn an_audit_finds_and_repairs_a_state_that_contradicts_the_block() {
    for state in [AffinityState::Pending, AffinityState::PendingDeletion] {
        let lab = lab_with_block();
        set_state(&lab, state);
        let read = || {
            let snapshot = AuditSnapshot::read(&lab.faulty, Vec::new(), Default::default());
            audit::audit(&block_on(snapshot).expect("read"), None, lab.clock.now())
        };
        let findings = read();
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert_eq!(findings[0].kind, FindingKind::AffinityState);
        assert_eq!(block_on(lab.ipam.repair(&findings[0])), Ok(Repaired::Done));
        assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
        assert_eq!(block_on(lab.ipam.repair(&findings[0])), Ok(Repaired::Stale));
        assert_eq!(read(), []);
    }
}

/// A failed read is not a missing block.
#[test]
fn a_block_that_cannot_be_read_keeps_its_confirmed_affinity() {
    let lab = lab_with_block();
    let away = StoreError::Unavailable("503".into());
    lab.faulty
        .fail_reading(row_name::<BlockKind>(&cidr(BLOCK)), away);
    let ensured = EnsureBlock::new("a").family(Family::V4, windows());
    let failed = block_on(lab.ipam.ensure_block(&ensured)).expect_err("not read");
    assert_eq!(failed.class(), ErrorClass::Unavailable, "{failed}");
    let claimed = block_on(lab.ipam.claim_affinity(net(BLOCK), "a")).expect_err("not read");
    assert_eq!(claimed.class(), ErrorClass::Unavailable, "{claimed}");
    assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
}

#[test]
fn a_reservation_that_does_not_fit_is_refused_before_anything_is_written() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    let refused = lab.assign(&want("a", 1).reserve(Family::V4, windows()));
    assert!(refused.is_err(), "{refused:?}");
    assert_eq!(lab.rows(), Vec::<String>::new());
}

/// The snapshot of a caller may contain affinities of other hosts.
#[test]
fn affinities_of_other_owners_in_a_snapshot_are_ignored() {
    let lab = lab_with_block();
    let mut snapshot = lab.snapshot("b");
    snapshot.rows = lab.snapshot("a").rows;
    drop(lab.assign(&want("b", 1).snapshot(snapshot)));
    assert_eq!(lab.rows()[0], format!("host:a {BLOCK} confirmed"));
}

/// A block that names the host but has no affinity is used before the limits are checked.
#[test]
fn an_own_block_without_affinity_needs_no_new_claim() {
    for limited in [true, false] {
        let lab = lab_with_block();
        lab.store.take::<AffinityKind>(&(host("a"), cidr(BLOCK)));
        lab.config(|c| {
            c.strict_affinity = true;
            if limited {
                c.max_blocks_per_host = 1;
            } else {
                c.auto_allocate_blocks = false;
            }
        });
        assert_eq!(lab.ips(&want("a", 1)).len(), 1);
        assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
    }
}

/// Another host takes the block of an interrupted claim. The host may not claim a different one
/// instead.
#[test]
fn a_lost_interrupted_claim_does_not_bypass_the_limits() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a", "b"]);
    lab.config(|c| (c.strict_affinity, c.auto_allocate_blocks) = (true, false));
    let value = Affinity {
        state: AffinityState::Pending,
        indexed: true,
    };
    lab.put::<AffinityKind>((host("a"), cidr("10.0.0.0/30")), value);
    lab.lose_claim("a", "10.0.0.0/30", "b");
    let refused = lab.assign(&want("a", 1));
    assert_eq!(refused, Err(Error::AutoAllocateDisabled));
    assert_eq!(lab.blocks(), [("10.0.0.0/30".into(), "host:b".into())]);
}

/// Both an affinity without a block and a block without an affinity belong to the host.
#[test]
fn removing_a_host_finds_blocks_by_both_sides() {
    let lab = Lab::new(&["10.0.0.0/28@30"], &["a"]);
    lab.ips(&want("a", 5));
    let blocks = lab.blocks();
    lab.store
        .take::<AffinityKind>(&(host("a"), cidr(&blocks[0].0)));
    let released = block_on(lab.ipam.remove_host("a")).expect("listed");
    assert!(released.complete() && released.blocks.len() == 2);
    assert!(lab.blocks().iter().all(|(_, owner)| owner.is_empty()));
    assert_eq!(lab.rows(), Vec::<String>::new());
}

#[test]
fn releases_by_cidr_and_by_pool_include_blocks_without_affinity() {
    for by_pool in [false, true] {
        let lab = Lab::new(&["10.0.0.0/30@30"], &["a"]);
        lab.ips(&want("a", 1));
        lab.store
            .take::<AffinityKind>(&(host("a"), cidr("10.0.0.0/30")));
        let pool = net("10.0.0.0/30");
        let done = if by_pool {
            block_on(lab.ipam.release_pool_affinities(pool))
        } else {
            block_on(lab.ipam.release_affinity(pool, "a", false))
        };
        assert_eq!(done, Ok(()));
        assert_eq!(lab.blocks(), [("10.0.0.0/30".into(), String::new())]);
    }
}

/// The cost depends on what exists, not on the size of the CIDR.
#[test]
fn huge_cidrs_without_blocks_cost_a_few_lists() {
    let lab = Lab::new(&["fd00::/64"], &["a"]);
    let before = lab.store.requests();
    block_on(lab.ipam.release_affinity(net("fd00::/64"), "a", false)).expect("released");
    block_on(lab.ipam.release_pool_affinities(net("fd00::/64"))).expect("released");
    assert!(lab.requests_since(&before) <= 6);
    let refused = block_on(lab.ipam.claim_affinity(net("fd00::/64"), "a"));
    assert!(
        matches!(refused, Err(Error::InvalidArgument(_))),
        "{refused:?}"
    );
    assert_eq!(lab.blocks(), Vec::new());
}

/// The block names its owner, so it is the owner's, with or without an affinity.
#[test]
fn a_block_without_affinity_counts_towards_the_limit_of_explicit_assignments() {
    let lab = Lab::new(&["10.0.0.0/24@30"], &["a"]);
    lab.ips(&want("a", 1));
    let block = cidr(&lab.blocks()[0].0);
    lab.store.take::<AffinityKind>(&(host("a"), block));
    let elsewhere = ipam::AssignIp::new(ipam_lab::ip("10.0.0.200"), "a").max_blocks(1);
    assert_eq!(
        block_on(lab.ipam.assign_ip(&elsewhere)),
        Err(Error::BlockLimit(1))
    );
    assert_eq!(lab.blocks().len(), 1);
}

/// Host `b` could take over the empty block of `a`, if the affinity of `a` could be read.
#[test]
fn a_failed_read_is_not_reported_as_a_lack_of_addresses() {
    let lab = lab_with_block();
    lab.strict(true);
    lab.release(lab.block(BLOCK).expect("there").in_use()[0]);
    lab.wait(120);
    let row = row_name::<AffinityKind>(&(host("a"), cidr(BLOCK)));
    lab.faulty
        .fail_reading(row, StoreError::Unavailable("503".into()));
    let refused = lab.assign(&want("b", 1)).expect_err("not read");
    assert_eq!(refused.class(), ErrorClass::Unavailable, "{refused}");
    let ensured = EnsureBlock::new("b").family(Family::V4, windows());
    let refused = block_on(lab.ipam.ensure_block(&ensured)).expect_err("not read");
    assert_eq!(refused.class(), ErrorClass::Unavailable, "{refused}");
}

/// Another host's release has left the block without an owner, and a claim of `a` stopped half-way.
#[test]
fn a_stale_affinity_does_not_prevent_the_claim_of_an_unowned_block() {
    let lab = lab_with_block();
    lab.release(lab.block(BLOCK).expect("there").in_use()[0]);
    let mut block = lab.block(BLOCK).expect("there");
    block.affinity = None;
    lab.put::<BlockKind>(cidr(BLOCK), block);
    set_state(&lab, AffinityState::Pending);
    let ensured = EnsureBlock::new("a").family(Family::V4, windows());
    let block = block_on(lab.ipam.ensure_block(&ensured));
    assert_eq!(block.map(|blocks| blocks.v4), Ok(Some(cidr(BLOCK))));
    assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
}

#[test]
fn an_address_given_by_name_gets_a_confirmed_affinity() {
    for state in [AffinityState::Pending, AffinityState::PendingDeletion] {
        let lab = lab_with_block();
        set_state(&lab, state);
        block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.60"), "a"))).expect("assigned");
        assert_eq!(lab.rows(), [format!("host:a {BLOCK} confirmed")]);
    }
}

/// The affinity is left from a release, not from a claim that may be finished.
#[test]
fn a_stale_affinity_does_not_allow_a_new_block() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    let block = Block::new(cidr(BLOCK), None, 1).expect("fits");
    lab.put::<BlockKind>(cidr(BLOCK), block);
    set_state(&lab, AffinityState::Confirmed);
    lab.config(|c| (c.strict_affinity, c.auto_allocate_blocks) = (true, false));
    let refused = block_on(lab.ipam.assign_ip(&AssignIp::new(ip("10.0.0.1"), "a")));
    assert_eq!(refused, Err(Error::AutoAllocateDisabled));
}

#[test]
fn ensuring_a_block_checks_its_request() {
    let lab = Lab::new(&[BLOCK], &["a"]);
    let ensure = |request| block_on(lab.ipam.ensure_block(&request));
    let none = ensure(EnsureBlock::new("a"));
    assert!(matches!(none, Err(Error::InvalidArgument(_))), "{none:?}");
    let request = || {
        EnsureBlock::new("a")
            .family(Family::V4, windows())
            .windows()
    };
    assert_eq!(ensure(request()), Err(Error::StrictAffinityRequired));
    lab.strict(true);
    assert!(ensure(request()).is_ok());
}
