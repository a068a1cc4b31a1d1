//! Tests of a single pass.

use std::sync::atomic::{AtomicU32, Ordering};

use futures::executor::block_on;
use ipam::ids::Owner;
use ipam::model::{Affinity, AffinityKind, AffinityState, BlockKind};
use ipam::store::{Extra, Revision, Row, RowEvent, Uid};
use ipam::{MemStore, SystemClock};
use ipam_objects::Update;
use ipam_tests::script::start;

use super::*;
use crate::execute::recheck::NoRecheck;
use crate::plan::plan;
use crate::state::rate::Rate;
use crate::testing::cluster;

#[test]
fn cleaned_up_node_is_counted_once_per_departure() {
    let now = SystemClock.now();
    let mut view = View::default();
    let mut ledger = Ledger::default();
    let key = || {
        (
            Owner::Host("gone".into()),
            "10.0.0.0/30".parse().expect("a block"),
        )
    };
    let row = Row::<AffinityKind> {
        key: key(),
        value: Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
        revision: Revision("1".into()),
        uid: Uid("u".into()),
        extra: Extra::NONE,
    };
    view.apply(&Update::Affinity(RowEvent::Put(row)));
    let clean = |view: &View, ledger: &mut Ledger| {
        let mut report = PassReport::default();
        let done = ActionResult {
            action: Action::ReleaseHost("gone".into()),
            done: ActionOutcome::Completed(Vec::new()),
            evidence: String::new(),
        };
        record_results(
            vec![done],
            view,
            ledger,
            Now {
                steady: now,
                wall: now,
            },
            &mut report,
        );
        (report.events.len(), ledger.done.nodes_cleaned)
    };
    assert_eq!(clean(&view, &mut ledger), (1, 1));
    assert_eq!(
        clean(&view, &mut ledger),
        (0, 1),
        "the watch still shows the affinity"
    );
    view.apply(&Update::Affinity(RowEvent::Gone(key())));
    ledger.cleaned.retain(|node| view.cache.concerns(*node));
    assert_eq!(
        clean(&view, &mut ledger),
        (1, 2),
        "a new departure counts again"
    );
}

/// Two leaks of a departed node.
const LEAKS: &str =
    "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/30 left .0=h0:ns/p0@left .1=h1:ns/p1@left\nhandles";

/// A guard whose clock advances by one second whenever it is read.
struct SlowGuard(AtomicU32);

impl ExecutionGuard for SlowGuard {
    fn seconds(&self) -> f64 {
        f64::from(self.0.fetch_add(1, Ordering::Relaxed))
    }
}

/// Runs a first pass on a cluster. Returns its report and the store.
fn first_pass_on(script: &str, policy: &Policy) -> (PassReport, MemStore) {
    let (store, _, mut view) = cluster(script);
    let ipam = Ipam::new(store.clone(), SystemClock);
    let guard = SlowGuard(AtomicU32::new(1000));
    let pass = Pass {
        view: &mut view,
        ledger: &mut crate::testing::running_ledger(),
        ipam: &ipam,
        recheck: &NoRecheck,
        guard: &guard,
    };
    (block_on(pass.run(policy, Now::both(start()))), store)
}

/// Runs a first pass on the leaks. Returns its report and the number of addresses that are still
/// allocated.
fn first_pass(policy: &Policy) -> (PassReport, usize) {
    let (done, store) = first_pass_on(LEAKS, policy);
    let blocks = store.rows::<BlockKind>();
    let allocated = blocks.iter().flat_map(|row| row.value.in_use());
    (done, allocated.count())
}

#[test]
fn pass_without_actions_sends_no_request() {
    let quiet = "cooldown 600\nnode a\npool p 10.0.0.0/24\npod ns/p on a ips 10.0.0.0\n\
                 block 10.0.0.0/30 a .0=h:ns/p@a";
    for (cooling, sent) in [("", false), (" .1~599s", false), (" .1~600s", true)] {
        let (_, store) = first_pass_on(&format!("{quiet}{cooling}"), &Policy::default());
        assert_eq!(!store.requests().is_empty(), sent, "{cooling}");
    }
}

#[test]
fn only_an_active_replica_that_is_not_paused_reports_actions() {
    for (mode, active, paused, events, left) in [
        (Mode::Enforce, true, false, 2, 0),
        (Mode::Enforce, true, true, 0, 2),
        (Mode::Enforce, false, false, 0, 2),
        (Mode::Audit, true, false, 2, 2),
        (Mode::Audit, true, true, 0, 2),
        (Mode::Audit, false, false, 0, 2),
    ] {
        let (done, allocated) = first_pass(&Policy {
            mode,
            active,
            paused,
            ..Policy::default()
        });
        assert_eq!(
            (done.events.len(), allocated),
            (events, left),
            "{mode:?} active: {active} paused: {paused}"
        );
    }
}

#[test]
fn report_contains_durations_and_rate_limited_actions() {
    let (done, _) = first_pass(&Policy {
        rate: Rate {
            per_second: 50,
            burst: 500,
            per_pass: 1,
        },
        ..Policy::default()
    });
    assert_eq!((done.events.len(), done.waiting), (1, 1));
    // During execution, the clock is read when the cleanup begins, and at the end.
    assert_eq!(done.took, (1.0, Some(2.0)));
    let (audit, _) = first_pass(&Policy {
        mode: Mode::Audit,
        ..Policy::default()
    });
    assert_eq!(audit.took, (1.0, None));
}

#[test]
fn pass_is_outdated_only_if_an_action_was_refused_as_outdated() {
    let refused = |reasons: &[Refusal]| {
        PassReport {
            refusals: reasons.iter().map(|why| (*why, String::new())).collect(),
            ..PassReport::default()
        }
        .is_outdated()
    };
    assert_eq!(
        [
            refused(&[]),
            refused(&[Refusal::InUse]),
            refused(&[Refusal::InUse, Refusal::Outdated])
        ],
        [false, false, true]
    );
}

#[test]
fn deferred_actions_are_resumed_at_once() {
    let (_, _, view) = cluster(
        "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/30 a .0=h:ns/p@a .1~1h\nblock 10.0.0.4/30 left",
    );
    let collected = Action::CollectCold("10.0.0.0/30".parse().expect("a block"));
    let late = Action::ReleaseHost("left".into());
    let block = "10.0.0.4/30".parse().expect("a block");
    let next = Action::ReleaseBlock {
        node: "left".into(),
        block,
        observed: Observed::EmptyBlock { seq: 1000 },
        departed: true,
    };
    let (_, _, mut leaks) = cluster(LEAKS);
    let dirty = leaks.take_dirty();
    let now = Now::both(start());
    let released = plan(
        &leaks,
        &crate::testing::running_ledger(),
        dirty,
        now,
        &Policy::default(),
        &Default::default(),
    )
    .0
    .actions
    .remove(0);
    let result = |action: &Action, done| ActionResult {
        action: action.clone(),
        done,
        evidence: String::new(),
    };
    let absorbed = |results| {
        let mut ledger = Ledger::default();
        let mut report = PassReport::default();
        record_results(results, &view, &mut ledger, now, &mut report);
        (ledger, report)
    };

    let freed = ActionOutcome::Completed(vec!["10.0.0.1".parse().expect("an address")]);
    let (ledger, report) = absorbed(vec![
        result(&released, ActionOutcome::Refused(Refusal::Outdated)),
        result(&collected, freed),
        result(&next, ActionOutcome::Deferred),
        result(&late, ActionOutcome::Deferred),
    ]);
    assert_eq!(ledger.resume, Some(next.resume()));
    assert_eq!(
        report
            .events
            .iter()
            .map(|event| event.ips.len())
            .collect::<Vec<_>>(),
        [1],
        "the event lists the freed address"
    );
    assert_eq!(
        ledger.acted_on(&Target::Block(block.net()), "", now.steady),
        None
    );
    assert_eq!(
        ledger.timers.next(),
        Some(now.steady),
        "without failures there is no delay"
    );

    let (ledger, _) = absorbed(vec![
        result(&released, ActionOutcome::Deferred),
        result(&late, ActionOutcome::Deferred),
    ]);
    assert_eq!(
        ledger.resume,
        Some(late.resume()),
        "releases are executed first"
    );
    let (ledger, _) = absorbed(vec![
        result(&released, ActionOutcome::Deferred),
        result(&collected, ActionOutcome::AlreadyDone),
    ]);
    assert_eq!(ledger.resume, None);
}
