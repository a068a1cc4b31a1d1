//! Timers, backoff, and what the ledger forgets.

use std::cell::Cell;

use super::*;
use crate::testing::cluster;

thread_local! {
    /// Number of times that this thread has looked at a leak of a ledger.
    pub(crate) static VISITS: Cell<u64> = const { Cell::new(0) };
}

#[test]
fn retry_delay_doubles_up_to_five_minutes() {
    let waits = [1, 2, 3, 7, 8, 9, 1000].map(|n| retry_after(n).num_seconds());
    assert_eq!(waits, [2, 4, 8, 128, 256, 300, 300]);
}

#[test]
fn nodes_and_affinities_back_off_and_are_forgotten_later() {
    let mut ledger = Ledger::default();
    let at = |s| Time::UNIX_EPOCH + TimeDelta::seconds(s);
    let host = Target::Host("a".into());
    let wakes = TimerKey::Node(NodeId(1));
    for (now, until) in [(0, 2), (2, 6), (6, 14)] {
        ledger.act(host.clone(), "", at(now), false, Some(wakes));
        assert_eq!(ledger.acted_on(&host, "", at(until - 1)), Some(at(until)));
        assert_eq!(ledger.acted_on(&host, "", at(until)), None);
        assert_eq!(ledger.timers.take_due(at(until)), [wakes]);
    }
    let row = Target::Row("a".into(), "10.0.0.0/30".parse().expect("a CIDR"));
    ledger.act(row.clone(), "r1", at(14), true, None);
    assert_eq!(
        ledger.acted_on(&row, "r1", at(43)),
        Some(at(44)),
        "until the watch shows it"
    );
    assert_eq!(
        ledger.acted_on(&row, "r2", at(15)),
        None,
        "the object has changed since"
    );
    ledger.forget_acts(at(314));
    assert_eq!(ledger.acted.len(), 2, "kept for five more minutes");
    ledger.forget_acts(at(315));
    assert_eq!(ledger.acted.len(), 1);
    ledger.act(host.clone(), "", at(315), false, Some(wakes));
    assert_eq!(
        ledger.acted_on(&host, "", at(316)),
        Some(at(317)),
        "the backoff is reset"
    );
}

#[test]
fn timer_fires_once_at_its_earliest_time() {
    let mut timers = Timers::default();
    let at = |s| Time::UNIX_EPOCH + TimeDelta::seconds(s);
    let a = TimerKey::Node(NodeId(1));
    let b = TimerKey::Node(NodeId(2));
    timers.lower(a, at(5));
    timers.lower(a, at(9));
    timers.lower(b, at(9));
    timers.lower(b, at(7));
    assert_eq!(timers.next(), Some(at(5)));
    assert_eq!(timers.take_due(at(4)), []);
    assert_eq!(timers.take_due(at(5)), [a]);
    assert_eq!(timers.take_due(at(60)), [b]);
    assert_eq!((timers.take_due(at(60)), timers.next()), (vec![], None));
}

#[test]
fn previews_are_kept_while_the_node_has_the_block_or_its_affinity() {
    let (_, _, view) = cluster(
        "node a\nblock 10.0.0.0/30 left norow\nrow left 10.0.0.4/30\nblock 10.0.0.8/30 a\nrow \
         other 10.0.0.12/30",
    );
    let blocks = ["10.0.0.0/30", "10.0.0.4/30", "10.0.0.8/30", "10.0.0.12/30"]
        .map(|cidr| cidr.parse().expect("a CIDR"));
    let mut ledger = Ledger::default();
    let shown = PreviewedAction::Block("left".into());
    blocks
        .iter()
        .for_each(|block| assert!(ledger.show(*block, shown.clone(), 1)));
    ledger.prune_shown(&view);
    assert_eq!(
        blocks.map(|block| ledger.was_shown(block, &shown, 1)),
        [true, true, false, false]
    );
    assert!(
        !ledger.was_shown(blocks[0], &shown, 2),
        "the object has changed since"
    );
}

#[test]
fn leaks_are_counted_by_block() {
    let (_, _, view) = cluster(
        "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/30 a .0=h:ns/p@a .1=h:ns/p@a \
         .2=h:ns/p@a\nblock 10.0.0.4/30 a",
    );
    let mut ledger = Ledger::default();
    let now = Time::UNIX_EPOCH;
    for (_, block) in view.cache.blocks() {
        let seen = SeenLeak {
            is_suspended: false,
            leak: Leak::PodGone,
            pod_created: None,
            wait: Wait::Grace,
        };
        block
            .slots
            .iter()
            .for_each(|slot| assert_eq!(ledger.see_leak(block, slot, seen, now), now));
    }
    let leaks = |cidr: &str| ledger.leaks_in(cidr.parse().expect("a CIDR"));
    assert_eq!((leaks("10.0.0.0/30"), leaks("10.0.0.4/30")), (3, 0));
    // The tests of the cost of a pass rely on this counter.
    let before = VISITS.get();
    assert_eq!((ledger.leaks().count(), VISITS.get() - before), (3, 3));
}
