use chrono::TimeDelta;
use ipam_inspect::brake::Allowance;
use serde_json::json;

use super::*;

const NOW: Time = Time::from_timestamp_nanos(3_600_000_000_000_000);

/// Returns a Lease of 10 seconds that was renewed some seconds ago.
fn lease(holder: &str, age: i64, history: &Value) -> Lease {
    let renewed = (NOW - TimeDelta::seconds(age)).to_rfc3339();
    Lease::of(&json!({
        "metadata": {"annotations": {"ipam-operator/history": history.to_string()}},
        "spec": {"holderIdentity": holder, "leaseDurationSeconds": 10, "renewTime": renewed},
    }))
}

/// Returns an operator whose pods `p0`, `p1` and so on are `ready`, `unready`, `crashed`, or on a
/// `silent` node.
fn installation(pods: &str) -> Installation {
    let pod = |(n, state)| InstalledPod {
        name: format!("p{n}"),
        is_running: state != "crashed",
        is_unready: state != "ready",
        has_ready_containers: matches!(state, "ready" | "silent"),
    };
    let values = ConfiguredValues::default();
    Installation {
        namespace: "ipam".into(),
        lease: values.lease("ipam"),
        values,
        unread_file: None,
        deployment: None,
        is_scaled_down: false,
        pods: pods.split_whitespace().enumerate().map(pod).collect(),
    }
}

#[test]
fn pods_and_lease_show_whether_the_operator_works() {
    let held = |holder, age| Election::Read(Some(lease(holder, age, &Value::Null)));
    let stopped = |why: &str| Health::Stopped(why.into());
    let no_leader = stopped("no replica is the leader");
    let unverified = Health::Unverified("its Lease cannot be read (403)".into());
    for (pods, election, want) in [
        ("ready unready", held("p0_1f", 40), Health::Working),
        ("ready ready", held("p0_1f", 41), no_leader.clone()),
        ("ready", Election::Read(None), no_leader),
        ("ready", held("", 1), Health::Working),
        ("", held("", 1), stopped("none of its pods is running")),
        ("", held("laptop_1f", 1), Health::Working),
        (
            "ready unready",
            held("p1_1f", 1),
            stopped("its leader p1 is not ready"),
        ),
        ("ready", Election::Off, Health::Working),
        (
            "crashed",
            Election::Off,
            stopped("none of its pods is running"),
        ),
        (
            "unready",
            Election::Off,
            stopped("none of its pods is ready"),
        ),
        ("ready", Election::Unread("403".into()), unverified),
    ] {
        assert_eq!(health(&installation(pods), &election, NOW), want, "{pods}");
    }
}

#[test]
fn a_replica_counts_as_stopped_only_when_its_lease_shows_that() {
    let held = |holder, age| Election::Read(Some(lease(holder, age, &Value::Null)));
    let adrift = |although| Health::Adrift {
        pod: "p0".into(),
        although,
    };
    let may_run = |why| Health::Unverified(format!("p0 may still be running, although {why}"));
    let unread = || Election::Unread("403".into());

    let silent = installation("silent ready");
    let why = "its node is not ready";
    assert_eq!(health(&silent, &held("p0_1f", 1), NOW), adrift(why));
    assert_eq!(health(&silent, &held("p1_1f", 1), NOW), Health::Working);
    assert_eq!(health(&silent, &unread(), NOW), may_run(why));
    assert_eq!(health(&silent, &Election::Off, NOW), may_run(why));

    let scaled_down = |pods| Installation {
        is_scaled_down: true,
        ..installation(pods)
    };
    let why = "its Deployment is scaled to 0";
    let stopped = Health::Stopped(why.into());
    for (pods, election, want) in [
        ("silent", held("p0_1f", 1), adrift(why)),
        ("", held("p0_1f", 1), adrift(why)),
        ("silent", held("p0_1f", 41), stopped.clone()),
        ("silent", held("", 1), stopped.clone()),
        ("silent", unread(), may_run(why)),
        ("", Election::Off, stopped),
    ] {
        assert_eq!(health(&scaled_down(pods), &election, NOW), want, "{pods}");
    }
}

#[test]
fn the_lease_has_the_releases_of_the_window_and_the_use_of_an_allowance() {
    let until = NOW + TimeDelta::hours(1);
    let start = NOW.timestamp() - 3600;
    let history = json!({
        "released": {start.to_string(): 1000, (start + 1).to_string(): 30, NOW.timestamp().to_string(): 5},
        "allowance": {"upTo": 50, "until": until.to_rfc3339(), "used": 35},
    });
    for (up_to, left) in [(50, 15), (51, 51)] {
        let mut state = OperatorState::default();
        state.breaker.allow = Some(Allowance { up_to, until });
        add_history(&mut state, &lease("p0_1f", 0, &history), NOW);
        assert_eq!(state.breaker.released, 35);
        assert_eq!(state.breaker.allow.map(|allow| allow.up_to), Some(left));
    }
}

#[test]
fn the_leader_knows_better_than_the_configuration() {
    let condition = |name, reason| json!({"type": name, "reason": reason, "message": "why"});
    let mut state = OperatorState::default();
    let status = json!({"mode": "enforce", "paused": true, "unready": null,
        "conditions": [condition("Synced", "AsExpected"), condition("BrakeEngaged", "NotGood")],
        "brake": {"state": "Engaged", "due": 155, "total": 160, "window": 2}});
    add_status(&mut state, &Reported::decode(&status).expect("a status"));
    assert!(state.enforces && state.paused);
    assert_eq!(state.health, Health::Working);
    let names = Vec::from_iter(state.conditions.iter().map(|c| c.name.as_str()));
    assert_eq!(names, ["BrakeEngaged"]);
    let engaged = state.breaker.engaged.expect("engaged");
    assert_eq!(
        [engaged.due, engaged.total, engaged.released],
        [155, 160, 2]
    );

    let forbidden = [condition("WritesPermitted", "NotGood")];
    let status = json!({"mode": "", "conditions": forbidden});
    add_status(&mut state, &Reported::decode(&status).expect("a status"));
    assert!(state.enforces, "the leader has not made a pass");
    assert!(matches!(state.health, Health::Stopped(_)), "{state:?}");
}

#[test]
fn a_dump_shows_no_operator_unless_its_configuration_is_given() {
    assert!(matches!(of_dump(None, None), OperatorPresence::Unknown(_)));
    let given = |text| {
        let values = ConfiguredValues::of_file(config_file::parse(text).expect("YAML"));
        of_dump(Some(&values), None)
    };
    let operator = given("mode: audit");
    let state = operator.state().expect("present");
    assert!(!state.enforces && matches!(state.health, Health::Unverified(_)));
    let why = r#"its configuration is invalid (mode is "dry")"#;
    assert_eq!(given("mode: dry"), OperatorPresence::Unknown(why.into()));
}

#[test]
fn a_status_is_limited_and_must_have_its_form() {
    let answer = json!({"note": "ü".repeat(9000), "conditions": vec![json!({}); 900]});
    let status = Reported::decode(&answer).expect("a status");
    assert_eq!(status.bad_conditions().count(), 40);
    assert_eq!(status.note, Some("ü".repeat(2000) + "…"));
    assert!(Reported::decode(&json!({"leader": "yes"})).is_err());
}
