//! When the record of tenancies begins, and how it ends.

use std::sync::mpsc::{Receiver, channel};

use ipam::model::BlockKind;
use ipam::store::Table;
use ipam_accounting::Time;
use ipam_client::Invalidated;
use ipam_inspect::tenancy::{Event, Line};
use ipam_objects::update::SyncState;

use super::*;
use crate::operator::tests::{Loop, QUIET};

/// Returns an operator that records tenancies, and the lines that it writes.
fn recording() -> (Loop, Receiver<Line>) {
    let (sender, lines) = channel();
    let sink = Box::new(move |line| sender.send(line).is_ok());
    let now = Time::UNIX_EPOCH;
    let watch = continuity::Continuity::default();
    let mut test = Loop::new(QUIET, |_| {});
    test.operator.tenancies = Some(Tenancies {
        recorder: Recorder::new(1, now, sink),
        state: Box::new(move || WatchState { now, watch }),
    });
    (test, lines)
}

/// Returns the address of each tenancy that has ended, and the kind of each marker.
fn written(lines: &Receiver<Line>) -> Vec<String> {
    let describe = |line: Line| match line.event {
        Event::Ended(ended) => ended.tenancy.ip.to_string(),
        Event::Marker(marker) => format!("{:?}", marker.kind),
    };
    lines.try_iter().map(describe).collect()
}

#[test]
fn the_record_begins_once_the_blocks_are_listed_and_no_update_waits() {
    let (mut test, lines) = recording();
    for (blocks, waiting, expected) in [
        (SyncState::NotSynced("listing".into()), 0, vec![]),
        (SyncState::Full, 1, vec![]),
        (SyncState::Full, 0, vec!["Began"]),
    ] {
        let sync = Update::Sync(ResourceKind::Block, blocks);
        test.operator.apply(&sync);
        test.feed.waiting = waiting;
        test.operator.drain(&mut test.feed).expect("valid");
        assert_eq!(written(&lines), expected, "{sync:?}, {waiting} waiting");
    }
}

#[tokio::test]
async fn the_last_updates_are_recorded_unless_the_cache_is_invalid() {
    let invalid = Ended::Invalidated(Invalidated("another group".into()));
    for (why, expected) in [
        (Ended::Stopped, vec!["Began", "10.0.0.0", "Stopped"]),
        (invalid, vec!["Began", "Stopped"]),
    ] {
        let (mut test, lines) = recording();
        test.operator.drain(&mut test.feed).expect("valid");
        let block = test.memory.rows::<BlockKind>().remove(0);
        let deleted = Table::<BlockKind>::delete(&test.memory, &block).await;
        deleted.expect("deleted");
        test.operator.stop_recording(&mut test.feed, &why);
        assert_eq!(written(&lines), expected, "{why:?}");
    }
}
