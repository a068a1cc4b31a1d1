//! What a leader records for its successor.

use chrono::TimeDelta;
use ipam::model::Config;

use super::*;
use crate::operator::tests::{Loop, QUIET};
use crate::plan::plan;
use crate::state::opt_outs::OptOuts;
use crate::state::policy::Mode;
use crate::testing::{cluster, running_ledger};

fn at(milliseconds: i64) -> Time {
    Time::UNIX_EPOCH + TimeDelta::milliseconds(milliseconds)
}

#[test]
fn times_are_rounded_up() {
    for (milliseconds, step, seconds) in [
        (119_000, 60, 120),
        (120_000, 60, 120),
        (120_001, 60, 180),
        (121_000, 1, 121),
        (121_500, 1, 122),
    ] {
        assert_eq!(unix_seconds_rounded_up(at(milliseconds), step), seconds);
    }
}

#[test]
fn planned_releases_are_recorded_by_the_minute_of_the_api_server() {
    // The circuit breaker does not count the address of the departed node.
    let (_, _, mut view) =
        cluster("node a\nblock 10.0.0.0/30 a .0=h0:ns/p0@a .1=h1:ns/p1@a .2=h2:ns/p2@left");
    let policy = Policy {
        server_ahead: Some(TimeDelta::seconds(100)),
        ..Policy::default()
    };
    let config = Config::default();
    let first = Now::both(at(0));
    let now = Now::both(at(1_000_000));
    let dirty = view.take_dirty();
    let (_, ledger) = plan(&view, &running_ledger(), dirty, first, &policy, &config);
    let dirty = view.take_dirty();
    let (due, ledger) = plan(&view, &ledger, dirty, now, &policy, &config);
    assert_eq!(due.actions.len(), 3);
    record(&view, &ledger, &due.actions, &policy, now);
    let expected = History {
        released: [(1140, 2)].into(),
        ..History::default()
    };
    assert_eq!(ledger.journal.history(), expected);
}

#[tokio::test]
async fn audit_mode_forgets_a_pool_that_is_no_longer_excluded() {
    let mut test = Loop::new(QUIET, |config| config.mode = Mode::Audit);
    for excluded in [vec!["p".to_owned()], vec![]] {
        test.operator.config.opt_outs =
            OptOuts::configured(excluded.clone(), vec![], vec![], std::iter::empty());
        test.pass().await;
        let pools = test.operator.ledger.journal.history().pools;
        assert_eq!(Vec::from_iter(pools.into_keys()), excluded);
    }
}
