//! Tests individual rules of the election. The model tests that the rules together are sufficient.

use super::*;

const DURATION: Duration = Duration::from_secs(10);

fn at(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

fn timing() -> Timing {
    Timing::new(DURATION, Duration::from_secs(4))
}

fn elector(name: &str) -> Elector {
    Elector::new(name.into(), timing(), 7)
}

fn record(version: u32, holder: &str, transitions: i32) -> Record {
    Record {
        uid: "u".into(),
        version: version.to_string(),
        holder: holder.into(),
        duration: DURATION,
        transitions,
        acquired: Some(Time::UNIX_EPOCH),
        renewed: Some(Time::UNIX_EPOCH + TimeDelta::seconds(version.into())),
    }
}

/// Returns an elector that took over a free Lease at 100 s; the response arrived half a second
/// later.
fn leader() -> Elector {
    let mut e = elector("me");
    assert_eq!(e.step(at(100.0)), Step::Read);
    e.read(at(100.0), Some(record(1, "", 4)));
    assert_eq!(e.step(at(100.0)), Step::Write(LeaseChange::Take));
    e.written(at(100.0), at(100.5), LeaseChange::Take, record(2, "me", 5));
    e
}

#[test]
fn timing_is_derived_from_duration_and_grace() {
    let t = timing();
    assert_eq!(
        (t.renew_deadline, t.retry, t.poll, t.step),
        (at(6.0), at(2.0), at(1.0), at(2.0))
    );
    // Even at the limits of the configuration, two requests fit in before the deadline.
    for (duration, grace) in [(5, 4), (60, 1), (60, 30), (5, 1)] {
        let t = Timing::new(Duration::from_secs(duration), Duration::from_secs(grace));
        assert!(
            t.renew_deadline < t.duration
                && t.retry + t.step < t.renew_deadline
                && t.step <= at(10.0),
            "{t:?}"
        );
    }
}

#[test]
fn a_longer_lease_gives_a_slow_server_more_time() {
    let step = |duration| Timing::new(at(duration), at(4.0)).step;
    assert_eq!([10.0, 19.0, 60.0].map(step), [2.0, 5.0, 10.0].map(at));
}

#[test]
fn validity_starts_before_the_request_and_ends_before_the_lease() {
    let e = leader();
    assert_eq!(e.until(), at(106.0));
    assert!(e.active(at(105.9)) && !e.active(at(106.0)));
    assert_eq!(
        (e.limit(at(101.0)), e.limit(at(105.5)), e.limit(at(107.0))),
        (at(2.0), at(0.5), at(2.0))
    );
}

#[test]
fn annotating_a_lease_does_not_renew_it() {
    let mut e = elector("me");
    let mut now = at(50.0);
    let first = record(1, "gone", 0);
    for version in 1..100 {
        e.read(
            now,
            Some(Record {
                version: version.to_string(),
                ..first.clone()
            }),
        );
        match e.step(now) {
            Step::Wait(next) => now = next,
            Step::Write(change) => {
                assert_eq!((change, now), (LeaseChange::Take, at(60.0)));
                assert_eq!(
                    e.draft(change, Time::UNIX_EPOCH).version,
                    version.to_string(),
                    "replaces the latest version"
                );
                return;
            }
            Step::Read => {}
            Step::Done => panic!("stopped"),
        }
    }
    panic!("the Lease does not expire");
}

#[test]
fn renewals_are_visible_while_the_wall_clock_is_stopped() {
    let mut e = leader();
    let wall = Time::UNIX_EPOCH;
    let mut seen = std::collections::BTreeSet::new();
    for version in 3..10 {
        let now = at(100.0 + f64::from(version));
        let renewed = e.draft(LeaseChange::Renew, wall).renewed;
        assert!(
            seen.insert(renewed.map(|at| at.timestamp_micros())),
            "{renewed:?}"
        );
        e.written(
            now,
            now,
            LeaseChange::Renew,
            Record {
                renewed,
                ..record(version, "me", 5)
            },
        );
    }
}

#[test]
fn lease_expires_if_unchanged_for_its_duration() {
    let mut e = elector("me");
    let mut now = at(50.0);
    // The holder's wall clock is decades behind; each change still counts as a sign of life.
    for version in 1..20 {
        assert_eq!(e.step(now), Step::Read);
        e.read(now, Some(record(version, "other", 0)));
        let Step::Wait(next) = e.step(now) else {
            panic!("the holder is alive")
        };
        now = next;
    }
    let since = now;
    e.read(now, Some(record(20, "other", 0)));
    let taken = loop {
        match e.step(now) {
            Step::Wait(until) => now = until,
            Step::Read => e.read(now, Some(record(20, "other", 0))),
            Step::Write(change) => break change,
            Step::Done => panic!("stopped"),
        }
    };
    assert_eq!((taken, now), (LeaseChange::Take, since + DURATION));
    let draft = e.draft(taken, Time::UNIX_EPOCH);
    assert_eq!(
        (
            draft.version.as_str(),
            draft.holder.as_str(),
            draft.transitions
        ),
        ("20", "me", 1)
    );
}

#[test]
fn stored_lease_duration_is_respected_within_limits() {
    let expires = |seconds| {
        let mut e = elector("me");
        let other = Record {
            duration: at(seconds),
            ..record(1, "other", 0)
        };
        e.read(at(0.0), Some(other));
        (1..200).find(|s| {
            e.next = Duration::ZERO;
            e.current = true;
            e.step(at(f64::from(*s))) == Step::Write(LeaseChange::Take)
        })
    };
    assert_eq!(
        [1.0, 10.0, 30.0, 3600.0].map(expires),
        [Some(10), Some(10), Some(30), Some(60)]
    );
}

#[test]
fn renewals_keep_acquire_time_and_transitions() {
    let mut e = leader();
    let Step::Wait(next) = e.step(at(100.6)) else {
        panic!("not yet")
    };
    assert!(next >= at(101.6) && next <= at(102.0), "{next:?}");
    assert_eq!(e.step(next), Step::Write(LeaseChange::Renew));
    let wall = Time::UNIX_EPOCH + chrono::TimeDelta::seconds(9);
    let draft = e.draft(LeaseChange::Renew, wall);
    assert_eq!(
        (draft.acquired, draft.renewed, draft.transitions),
        (Some(Time::UNIX_EPOCH), Some(wall), 5)
    );
    e.written(next, next + at(0.1), LeaseChange::Renew, record(3, "me", 5));
    assert_eq!(e.until(), next + at(6.0));
}

#[test]
fn reads_do_not_extend_the_validity() {
    let mut e = leader();
    assert_eq!(e.step(at(102.0)), Step::Write(LeaseChange::Renew));
    e.failed(at(102.0));
    // The write succeeded, but its response was lost.
    assert_eq!(e.step(at(104.0)), Step::Read);
    e.read(at(104.1), Some(record(3, "me", 5)));
    assert_eq!(e.until(), at(106.0));
    assert_eq!(
        e.step(at(104.1)),
        Step::Write(LeaseChange::Renew),
        "replaces the read version"
    );
    assert_eq!(e.draft(LeaseChange::Renew, Time::UNIX_EPOCH).version, "3");
    // No other replica can have seen a write that changed nothing.
    e.written(at(104.1), at(104.2), LeaseChange::Renew, record(3, "me", 5));
    assert_eq!((e.until(), e.step(at(105.2))), (at(106.0), Step::Read));
}

#[test]
fn leader_resumes_after_the_deadline_if_no_other_replica_took_over() {
    let mut e = leader();
    assert_eq!(e.step(at(102.0)), Step::Write(LeaseChange::Renew));
    e.failed(at(102.0));
    assert!(!e.active(at(130.0)));
    assert_eq!(e.take_lost(), Lost::RenewDeadline);
    assert_eq!(e.step(at(130.0)), Step::Read);
    e.read(at(130.0), Some(record(2, "me", 5)));
    assert_eq!(e.step(at(130.0)), Step::Write(LeaseChange::Renew));
    e.written(at(130.0), at(130.1), LeaseChange::Renew, record(3, "me", 5));
    assert!(e.active(at(130.1)));
}

#[test]
fn lost_leadership_has_a_reason() {
    let ends = |record: Option<Record>| {
        let mut e = leader();
        e.failed(at(102.0));
        e.read(at(103.0), record);
        assert!(!e.active(at(103.0)));
        e.take_lost()
    };
    assert_eq!(
        ends(Some(record(9, "other", 6))),
        Lost::Other("other".into())
    );
    assert_eq!(ends(Some(record(9, "me", 6))), Lost::SameIdentity);
    assert_eq!(
        ends(Some(Record {
            uid: "another".into(),
            ..record(9, "me", 5)
        })),
        Lost::SameIdentity
    );
    assert_eq!(ends(Some(record(9, "", 5))), Lost::Removed);
    assert_eq!(ends(None), Lost::Deleted);
    let mut e = leader();
    e.stop();
    assert_eq!((e.until(), e.take_lost()), (Duration::ZERO, Lost::Stopping));
}

#[test]
fn unconfirmed_acquisition_does_not_count() {
    let mut e = elector("me");
    e.read(at(0.0), Some(record(1, "", 0)));
    assert_eq!(e.step(at(0.0)), Step::Write(LeaseChange::Take));
    e.failed(at(0.0));
    assert_eq!(e.step(at(2.0)), Step::Read);
    e.read(at(2.0), Some(record(2, "me", 1)));
    assert!(matches!(e.step(at(2.0)), Step::Wait(_)) && !e.active(at(2.0)));
}

#[test]
fn creator_of_the_lease_waits_for_its_duration() {
    let mut e = elector("me");
    e.read(at(0.0), None);
    assert_eq!(e.step(at(0.0)), Step::Write(LeaseChange::Create));
    e.written(at(0.0), at(0.5), LeaseChange::Create, record(1, "me", 0));
    let mut now = at(0.5);
    let mut version = 1;
    while !e.active(now) {
        assert!(now < at(13.0), "renewals count after one lease duration");
        match e.step(now) {
            Step::Wait(until) => now = until,
            step => {
                assert_eq!(
                    (step, now < at(10.5)),
                    (
                        Step::Write(LeaseChange::Renew),
                        e.until() == Duration::ZERO && now < at(10.5)
                    )
                );
                version += 1;
                e.written(now, now, LeaseChange::Renew, record(version, "me", 0));
            }
        }
    }
    assert!(now >= at(10.5));
}

#[test]
fn stopping_releases_the_lease_only_if_held() {
    let mut e = leader();
    e.stop();
    assert_eq!(e.step(at(101.0)), Step::Write(LeaseChange::Vacate));
    let draft = e.draft(LeaseChange::Vacate, Time::UNIX_EPOCH);
    assert_eq!(
        (
            draft.holder.as_str(),
            draft.transitions,
            draft.version.as_str()
        ),
        ("", 5, "2")
    );
    // A renewal that was in flight succeeded first.
    e.failed(at(101.0));
    let Step::Wait(next) = e.step(at(101.1)) else {
        panic!("retries are delayed")
    };
    assert_eq!(e.step(next), Step::Read);
    e.read(next, Some(record(3, "me", 5)));
    assert_eq!(e.step(next), Step::Write(LeaseChange::Vacate));
    e.written(next, next, LeaseChange::Vacate, record(4, "", 5));
    assert_eq!(e.step(next), Step::Done);

    // A process that created the Lease and still waits has not led. If it released the Lease, the
    // Lease would be free before the wait is over.
    let mut creator = elector("me");
    creator.read(at(0.0), None);
    assert_eq!(creator.step(at(0.0)), Step::Write(LeaseChange::Create));
    creator.written(at(0.0), at(0.1), LeaseChange::Create, record(1, "me", 0));
    creator.stop();
    assert_eq!(creator.step(at(0.2)), Step::Done);

    let mut standby = elector("me");
    standby.read(at(0.0), Some(record(1, "other", 0)));
    standby.stop();
    assert_eq!(standby.step(at(0.0)), Step::Done);
}
