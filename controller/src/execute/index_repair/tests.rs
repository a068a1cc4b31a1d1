//! Tests when audits are due, and which findings are repaired.

use std::sync::atomic::{AtomicU32, Ordering};

use futures::executor::block_on;
use ipam::MemStore;
use ipam_tests::script::start;

use super::*;
use crate::clocks::SimClock;
use crate::execute::tests::{Halting, Reported, SlowGuard};
use crate::testing::cluster;

fn minute(n: i64) -> Time {
    start() + TimeDelta::minutes(n)
}

/// Audits a cluster with three empty blocks that have no owner.
fn audited() -> (MemStore, View, IndexRepair) {
    let (store, feed, view) = cluster(
        "node a\npool p 10.0.0.0/24 size 30\n\
         block 10.0.0.0/30 unowned\nblock 10.0.0.4/30 unowned\nblock 10.0.0.8/30 unowned",
    );
    let snapshot = block_on(IndexRepair::read(store.clone(), &feed)).expect("read");
    let mut audits = IndexRepair::default();
    audits.observe(&snapshot, &view, Now::both(start()));
    (store, view, audits)
}

/// The grace period is 15 minutes, and the interval an hour.
#[test]
fn next_audit_is_earlier_only_if_a_repair_waits_for_its_grace_period() {
    let (_, _, audits) = audited();
    let repairable = audits.findings().next().expect("a finding");
    let other = &AnyFinding::new(repairable.kind, repairable.object.clone(), String::new());
    let repair = IndexRepairMode::Repair;
    let report = IndexRepairMode::Report;
    for (mode, finding, now, next) in [
        (repair, repairable, 14, 15),
        (repair, repairable, 15, 75),
        (report, repairable, 14, 74),
        (repair, other, 14, 74),
    ] {
        let mut audits = IndexRepair {
            findings: [(finding.clone(), start())].into(),
            ..IndexRepair::default()
        };
        let hour = TimeDelta::hours(1);
        let policy = Policy::default();
        audits.schedule(hour, mode, &policy, minute(now));
        assert_eq!(audits.next, Some(minute(next)), "{mode:?} at {now} min");
    }
}

/// Deletes the blocks without an owner for as long as the guard permits. Returns the result and the
/// remaining blocks.
fn repair(guard: &impl ExecutionGuard) -> (Repairs, Vec<String>) {
    let (store, view, mut audits) = audited();
    let policy = Policy::default();
    let due = |now| audits.due_repairs(&view, IndexRepairMode::Repair, &policy, now);
    assert_eq!(due(minute(15) - TimeDelta::seconds(1)), []);
    let due = due(minute(15));
    assert_eq!(due.len(), 3);
    let ipam = Ipam::new(store.clone(), SimClock::new(minute(15)));
    let repairs = block_on(audits.repair(due, |_| false, &ipam, guard, minute(15)));
    assert_eq!(audits.findings().count(), 3 - repairs.done.len());
    let blocks = store.rows::<BlockKind>();
    let left = blocks.iter().map(|row| row.key.to_string()).collect();
    (repairs, left)
}

#[test]
fn repairs_stop_after_five_seconds() {
    let (repairs, left) = repair(&SlowGuard(AtomicU32::new(1000)));
    assert_eq!(left, ["10.0.0.8/30"]);
    assert!(repairs.unfinished);
}

/// The guard halts during the first repair.
#[test]
fn started_repair_is_completed_unless_leadership_is_lost() {
    for (why, left) in [(Refusal::Outdated, 2), (Refusal::NotLeader, 3)] {
        let checks = AtomicU32::new(0);
        let guard = Halting::new(why, || checks.fetch_add(1, Ordering::Relaxed) > 0);
        let (repairs, blocks) = repair(&guard);
        assert_eq!(
            (blocks.len(), repairs.done.len(), repairs.failed.len()),
            (left, 3 - left, 0),
            "{why:?}"
        );
        assert!(repairs.unfinished);
    }
}

#[test]
fn block_is_kept_if_one_of_its_addresses_was_reported_since_the_audit() {
    let (_, left) = repair(&Reported([10, 0, 0, 5].into()));
    assert_eq!(left, ["10.0.0.4/30"]);
}
