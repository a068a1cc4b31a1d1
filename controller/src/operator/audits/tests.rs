//! When the next audit is due.

use ipam::audit::{AnyFindingKind, FindingKind, ObjectName};

use super::*;
use crate::operator::tests::{Loop, QUIET};

/// Returns the whole minutes until the next audit is due.
fn minutes_to_next(test: &Loop) -> Option<i64> {
    let now = test.context.clocks.both().steady;
    let schedule = &test.operator.index_repair;
    (0..10_000).find(|minutes| schedule.due(now + TimeDelta::minutes(*minutes)))
}

fn succeed(test: &mut Loop, kinds: &[FindingKind]) -> Option<i64> {
    let finding = |kind: &FindingKind| {
        let object = ObjectName::of_handle(&ipam::HandleId::new("h"));
        AnyFinding::new(AnyFindingKind::Basic(*kind), object, String::new())
    };
    let found = kinds.iter().map(finding).collect();
    let now = test.context.clocks.both();
    let observer = &mut test.context.observer;
    test.operator.observe_findings(found, now, observer);
    minutes_to_next(test)
}

fn fail(test: &mut Loop, class: ErrorClass) -> Option<i64> {
    let failure = Err((class, "failed".into()));
    test.operator.audited(failure, &mut test.context);
    minutes_to_next(test)
}

#[tokio::test]
async fn standby_audits_less_often_unless_it_has_found_an_error() {
    use FindingKind::{HandleOrphan, UsedTwice};
    for (is_leader, interval, found, minutes) in [
        (true, 60, vec![], 60),
        (false, 60, vec![], 360),
        (false, 60, vec![HandleOrphan], 360),
        (false, 60, vec![HandleOrphan, UsedTwice], 60),
        (false, 5, vec![], 30),
        (false, 600, vec![], 1440),
    ] {
        let interval = TimeDelta::minutes(interval);
        let mut test = Loop::new(QUIET, |config| config.audit_interval = interval);
        test.operator.set_active(is_leader);
        assert_eq!(succeed(&mut test, &found), Some(minutes), "{found:?}");
    }
}

#[tokio::test]
async fn standby_that_takes_over_keeps_its_findings_and_audits_as_a_leader() {
    let mut test = Loop::new(QUIET, |_| {});
    test.operator.set_active(false);
    succeed(&mut test, &[FindingKind::HandleOrphan]);
    test.operator.set_active(true);
    assert_eq!(test.operator.index_repair.findings().count(), 1);
    assert_eq!(minutes_to_next(&test), Some(0));
    assert_eq!(succeed(&mut test, &[]), Some(60));
}

#[tokio::test]
async fn retries_back_off_while_the_server_is_unavailable() {
    let mut test = Loop::new(QUIET, |_| {});
    for minutes in [5, 10, 20, 20] {
        assert_eq!(fail(&mut test, ErrorClass::Unavailable), Some(minutes));
    }
    assert_eq!(fail(&mut test, ErrorClass::Forbidden), Some(5));
    assert_eq!(succeed(&mut test, &[]), Some(60));
    assert_eq!(fail(&mut test, ErrorClass::Unavailable), Some(5));
}
