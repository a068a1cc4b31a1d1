//! Tests which actions the executor performs, refuses or defers.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::executor::block_on;
use ipam::model::{AffinityKind, AffinityState, BlockKind};
use ipam::{MemStore, UndecodableObject};
use ipam_tests::faulty::{Faulty, row_name};
use ipam_tests::script::start;

use super::*;
use crate::clocks::{Now, SimClock};
use crate::execute::guard::NoopGuard;
use crate::execute::recheck::NoRecheck;
use crate::plan::plan;
use crate::state::policy::Policy;
use crate::state::rate::Rate;
use crate::testing::cluster;

fn cidr(text: &str) -> BlockCidr {
    text.parse().expect("a block")
}

fn ip(last: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, last])
}

fn execute(
    store: &Faulty,
    view: &View,
    config: &Config,
    guard: &impl ExecutionGuard,
    actions: &[Action],
) -> Vec<ActionResult> {
    let ipam = Ipam::new(store.clone(), SimClock::new(start()));
    let execution = Executor {
        view,
        ipam: &ipam,
        recheck: &NoRecheck,
        config,
        guard,
    };
    let mut handles = Handles {
        known: &mut KnownHandles::default(),
        earlier: Default::default(),
        unfinished: Vec::new(),
    };
    block_on(execution.run(actions, &mut handles))
}

fn outcomes(results: Vec<ActionResult>) -> Vec<ActionOutcome> {
    results.into_iter().map(|result| result.done).collect()
}

/// Returns the number of allocated or cooling addresses of each block.
fn occupied(store: &MemStore) -> Vec<usize> {
    store
        .rows::<BlockKind>()
        .iter()
        .map(|row| row.value.allocations.iter().flatten().count())
        .collect()
}

/// Returns the releases that a first pass plans.
fn releases(view: &mut View, config: &Config) -> Vec<Action> {
    let dirty = view.take_dirty();
    let now = Now::both(start());
    let policy = Policy {
        rate: Rate {
            per_second: 0,
            ..Rate::default()
        },
        ..Policy::default()
    };
    let (mut plan, _) = plan(
        view,
        &crate::testing::running_ledger(),
        dirty,
        now,
        &policy,
        config,
    );
    plan.actions
        .retain(|action| matches!(action, Action::Release(_)));
    plan.actions
}

/// Halts for this reason as soon as a condition holds. Records the number of addresses and handles
/// that were to be released next.
pub(super) struct Halting<F> {
    why: Refusal,
    when: F,
    releasing: Mutex<Vec<(usize, usize)>>,
}

impl<F> Halting<F> {
    pub(super) fn new(why: Refusal, when: F) -> Self {
        Self {
            why,
            when,
            releasing: Mutex::default(),
        }
    }
}

impl<F: Fn() -> bool + Sync> ExecutionGuard for Halting<F> {
    fn halt(&self) -> Option<Refusal> {
        (self.when)().then_some(self.why)
    }

    fn releasing(&self, next: PendingRelease) {
        self.releasing
            .lock()
            .expect("not poisoned")
            .push((next.ips.len(), next.handles.len()));
    }
}

#[test]
fn halt_refuses_all_remaining_actions() {
    let blocks = ["10.0.0.0/30", "10.0.0.4/30", "10.0.0.8/30"];
    let lines: Vec<String> = blocks
        .iter()
        .map(|block| format!("block {block} a .0=h:ns/p@a .1~1h"))
        .collect();
    let mut actions: Vec<Action> = blocks
        .iter()
        .map(|block| Action::CollectCold(cidr(block)))
        .collect();
    actions.push(Action::ReleaseHost("gone".into()));
    for why in [Refusal::NotLeader, Refusal::Outdated] {
        let (store, _, view) = cluster(&format!("node a\n{}", lines.join("\n")));
        let guard = Halting::new(why, || occupied(&store) != [2, 2, 2]);
        let config = Config {
            cooldown_seconds: 60,
            ..Config::default()
        };
        let results = execute(
            &Faulty::new(store.clone()),
            &view,
            &config,
            &guard,
            &actions,
        );
        assert_eq!(
            outcomes(results),
            [
                ActionOutcome::Completed(vec![ip(1)]),
                ActionOutcome::Refused(why),
                ActionOutcome::Refused(why),
                ActionOutcome::Refused(why)
            ]
        );
        assert_eq!(
            occupied(&store),
            [1, 2, 2],
            "only the first action was executed"
        );
    }
}

/// Releases three handles of 1024 addresses each.
#[test]
fn halt_is_checked_before_each_batch_of_releases() {
    let allocated = |n: u32| {
        (0..1024)
            .map(|o| format!(" .{o}=h{n}:ns/p{n}@gone"))
            .collect::<String>()
    };
    let lines: Vec<String> = (0..3)
        .map(|n| format!("block 10.0.{}.0/22 gone{}", n * 4, allocated(n)))
        .collect();
    let (store, _, mut view) = cluster(&format!(
        "node a\npool p 10.0.0.0/16\n{}\nhandles",
        lines.join("\n")
    ));
    let config = Config {
        cooldown_seconds: 0,
        ..Config::default()
    };
    let actions = releases(&mut view, &config);
    let guard = Halting::new(Refusal::NotLeader, || {
        occupied(&store).iter().sum::<usize>() <= 1024
    });
    let results = execute(
        &Faulty::new(store.clone()),
        &view,
        &config,
        &guard,
        &actions,
    );
    let (first, second) = results.split_at(2048);
    assert!(
        first
            .iter()
            .all(|result| matches!(&result.done, ActionOutcome::Completed(ips) if ips.len() == 1)),
        "{:?}",
        first[0]
    );
    assert_eq!(
        second.len(),
        1024,
        "each address of the remaining batch has a result"
    );
    assert!(
        second
            .iter()
            .all(|result| result.done == ActionOutcome::Refused(Refusal::NotLeader)),
        "{:?}",
        second[0]
    );
    assert!(
        second.iter().all(|result| result.evidence.is_empty()),
        "they were not rechecked"
    );
    assert_eq!(occupied(&store).iter().sum::<usize>(), 1024);
    assert_eq!(
        guard.releasing.into_inner().expect("not poisoned"),
        [(3072, 3), (1024, 1), (0, 0)],
        "the guard receives the remaining releases before each batch"
    );
}

/// A guard whose clock advances by two seconds whenever it is read.
pub(super) struct SlowGuard(pub(super) AtomicU32);

impl ExecutionGuard for SlowGuard {
    fn seconds(&self) -> f64 {
        f64::from(self.0.fetch_add(2, Ordering::Relaxed))
    }
}

#[test]
fn actions_not_started_within_five_seconds_are_deferred() {
    let blocks = ["10.0.0.0/30", "10.0.0.4/30", "10.0.0.8/30"];
    let (store, _, view) = cluster(
        "node a\nblock 10.0.0.0/30 a .1~1h\nblock 10.0.0.4/30 a .1~1h\nblock 10.0.0.8/30 a .1~1h",
    );
    let config = Config {
        cooldown_seconds: 60,
        ..Config::default()
    };
    let actions = blocks.map(|block| Action::CollectCold(cidr(block)));
    let results = execute(
        &Faulty::new(store.clone()),
        &view,
        &config,
        &SlowGuard(AtomicU32::new(1000)),
        &actions,
    );
    assert_eq!(
        outcomes(results),
        [
            ActionOutcome::Completed(vec![ip(1)]),
            ActionOutcome::Completed(vec![ip(5)]),
            ActionOutcome::Deferred
        ]
    );
    assert_eq!(occupied(&store), [0, 0, 1]);
}

/// A guard to which this address was reported after the pass had been planned.
pub(super) struct Reported(pub(super) IpAddr);

impl ExecutionGuard for Reported {
    fn reported(&self, block: BlockCidr) -> Vec<IpAddr> {
        if block.net().contains(&self.0) {
            vec![self.0]
        } else {
            Vec::new()
        }
    }
}

#[test]
fn reported_unallocated_address_defers_collection_of_its_block() {
    for (reported, collected) in [(0, true), (1, false), (2, false), (4, true)] {
        let (store, _, view) = cluster("node a\nblock 10.0.0.0/30 a .0=h:ns/p@a .1~1h");
        let config = Config {
            cooldown_seconds: 60,
            ..Config::default()
        };
        let actions = [Action::CollectCold(cidr("10.0.0.0/30"))];
        let results = execute(
            &Faulty::new(store.clone()),
            &view,
            &config,
            &Reported(ip(reported)),
            &actions,
        );
        let want = if collected {
            ActionOutcome::Completed(vec![ip(1)])
        } else {
            ActionOutcome::Deferred
        };
        assert_eq!(
            (outcomes(results), occupied(&store)),
            (vec![want], vec![if collected { 1 } else { 2 }]),
            "{reported}"
        );
    }
}

/// Without a cooldown, the write that releases an address also frees the cooling addresses of its
/// block.
#[test]
fn release_that_would_free_a_reported_address_is_deferred() {
    for (reported, released) in [(0, true), (1, false)] {
        let (store, _, mut view) = cluster(
            "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/30 gone .0=h:ns/p@gone .1~1h\nhandles",
        );
        let config = Config {
            cooldown_seconds: 0,
            ..Config::default()
        };
        let actions = releases(&mut view, &config);
        assert_eq!(actions.len(), 1);
        let results = execute(
            &Faulty::new(store.clone()),
            &view,
            &config,
            &Reported(ip(reported)),
            &actions,
        );
        assert_eq!(
            outcomes(results),
            [if released {
                ActionOutcome::Completed(vec![ip(0)])
            } else {
                ActionOutcome::Deferred
            }]
        );
        assert_eq!(occupied(&store), [if released { 0 } else { 2 }]);
    }
}

fn release_block(observed: Observed) -> Action {
    Action::ReleaseBlock {
        node: "left".into(),
        block: cidr("10.0.0.0/30"),
        observed,
        departed: true,
    }
}

/// The release of a block takes three writes: the affinity is marked, then the block is deleted,
/// then the affinity. The halt takes effect after the first write.
#[test]
fn started_action_is_completed_unless_leadership_is_lost() {
    let cases = [
        (Refusal::Outdated, ActionOutcome::Completed(Vec::new()), 0),
        (
            Refusal::NotLeader,
            ActionOutcome::Refused(Refusal::NotLeader),
            1,
        ),
    ];
    for (why, want, rows) in cases {
        let (store, _, view) = cluster("node a\nblock 10.0.0.0/30 left");
        let marked = || {
            store
                .rows::<AffinityKind>()
                .iter()
                .any(|row| row.value.state == AffinityState::PendingDeletion)
        };
        let guard = Halting::new(why, marked);
        let actions = [release_block(Observed::EmptyBlock { seq: 1000 })];
        let faulty = Faulty::new(store.clone());
        let results = execute(&faulty, &view, &Config::default(), &guard, &actions);
        assert_eq!(outcomes(results), [want]);
        assert_eq!(store.rows::<AffinityKind>().len(), rows, "{why:?}");
    }
}

#[test]
fn unanswered_write_has_unknown_outcome_and_refused_write_has_failed() {
    for (error, unknown) in [
        (StoreError::Unavailable("gone".into()), true),
        (StoreError::Invalid("no".into()), false),
    ] {
        let (store, _, view) = cluster("node a\nblock 10.0.0.0/30 left");
        let faulty = Faulty::new(store.clone());
        faulty.fail(row_name::<BlockKind>(&cidr("10.0.0.0/30")), Some(error));
        let actions = [release_block(Observed::EmptyBlock { seq: 1000 })];
        let results = outcomes(execute(
            &faulty,
            &view,
            &Config::default(),
            &NoopGuard,
            &actions,
        ));
        assert!(
            matches!(&results[..],
                [ActionOutcome::Failed(e)] if (e.class() == ipam::ErrorClass::UnknownOutcome) ==
                unknown),
            "{results:?}"
        );
    }
}

#[test]
fn departed_node_is_cleaned_up_once_it_has_no_affinity() {
    for (rows, want) in [
        ("", ActionOutcome::Completed(Vec::new())),
        (
            "row gone 10.0.0.0/30",
            ActionOutcome::Refused(Refusal::Conflict),
        ),
    ] {
        let (store, _, view) = cluster(&format!(
            "node a\nblock 10.0.0.4/30 a .0=h:ns/p@gone\n{rows}"
        ));
        let results = execute(
            &Faulty::new(store),
            &view,
            &Config::default(),
            &NoopGuard,
            &[Action::ReleaseHost("gone".into())],
        );
        assert_eq!(outcomes(results), [want]);
    }
}

#[test]
fn departed_node_is_not_cleaned_up_while_an_affinity_cannot_be_decoded() {
    let (store, _, view) = cluster("node a\nblock 10.0.0.4/30 a .0=h:ns/p@gone\n");
    let object = UndecodableObject {
        kind: "BlockAffinity".into(),
        name: "x".into(),
        message: "spec is missing".into(),
        block: None,
        handle: None,
    };
    store.put_undecodable::<AffinityKind>(None, object.clone());
    let results = execute(
        &Faulty::new(store),
        &view,
        &Config::default(),
        &NoopGuard,
        &[Action::ReleaseHost("gone".into())],
    );
    let why = StoreError::Undecodable(object.into());
    assert_eq!(outcomes(results), [ActionOutcome::Failed(why.into())]);
}
