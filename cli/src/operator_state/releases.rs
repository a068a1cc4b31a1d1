//! Finds out whether the releases of the operator succeed.
//!
//! Its status does not count failures, but the leader says of each leak since when its release is
//! due. A leak that outlasts that time is one whose release fails, unless it waits for its turn.

use std::net::IpAddr;

use chrono::{DateTime, TimeDelta};
use futures::future::try_join_all;
use ipam::{Clock as _, Time};
use ipam_diagnosis::{Fate, Forecast, Health, IdleLeader, OperatorPresence, Overdue};
use serde_json::Value;

use super::{Reported, ask};
use crate::snapshot::Loaded;

/// Maximum number of leaks about which the leader is asked. Each takes a port-forward.
const ASKED: usize = 8;
/// Time after which a due release has failed repeatedly: twice the longest wait between attempts.
const OVERDUE_AFTER: TimeDelta = TimeDelta::minutes(10);
/// A leader whose rate limit delays releases has its next pass within this time.
const BUSY_WITHIN: TimeDelta = TimeDelta::seconds(5);

fn time(text: Option<&str>) -> Option<Time> {
    Some(DateTime::parse_from_rfc3339(text?).ok()?.to_utc())
}

/// Returns the leader with this status, unless releases may be waiting for their turn. Those are
/// long due as well if the mode has just become `enforce`.
pub(super) fn idle_leader(pod: &str, port: u16, status: &Reported) -> Option<IdleLeader> {
    let last_pass = time(status.last_pass.as_deref())?;
    let is_idle =
        time(status.next_due.as_deref()).is_none_or(|next| next - last_pass > BUSY_WITHIN);
    is_idle.then(|| IdleLeader {
        pod: pod.into(),
        port,
        last_pass,
    })
}

/// Returns the operator with the leaks that it fails to release, among a sample of those that the
/// forecast leaves to it.
pub(crate) fn with_overdue(
    loaded: &Loaded,
    operator: &OperatorPresence,
    forecast: &Forecast<'_>,
) -> OperatorPresence {
    if let OperatorPresence::Several(all) = operator {
        let now = loaded.clock().now();
        let mut all = all.clone();
        for one in all.values_mut() {
            let own = Forecast::new(&loaded.cache, loaded.release_rules(), one, now);
            *one = with_overdue(loaded, one, &own);
        }
        return OperatorPresence::Several(all);
    }
    let (Some(cluster), Some(state)) = (&loaded.cluster, operator.state()) else {
        return operator.clone();
    };
    let Some(leader) = &state.idle_leader else {
        return operator.clone();
    };
    let questions = sample(forecast).into_iter().map(|ip| async move {
        let path = format!("/explain?ip={ip}");
        let answer = ask(cluster, &state.namespace, &leader.pod, leader.port, &path).await;
        answer.map(|answer| overdue(ip, &answer, leader.last_pass))
    });
    let mut state = state.clone();
    match cluster.wait(try_join_all(questions)) {
        Ok(answers) => state.overdue = answers.into_iter().flatten().collect(),
        Err(why) => {
            state.health = Health::Unverified(format!("its releases cannot be checked ({why})"));
        }
    }
    OperatorPresence::Present(state)
}

/// Returns leaks that the operator should release, from blocks all over the cluster: the releases of
/// a block fail together.
fn sample(forecast: &Forecast<'_>) -> Vec<IpAddr> {
    let leaks = forecast.leaks().iter();
    let mut leaks = Vec::from_iter(leaks.filter(|leak| leak.fate == Fate::Released));
    leaks.dedup_by_key(|leak| leak.at.block);
    let step = leaks.len().div_ceil(ASKED).max(1);
    leaks.iter().step_by(step).map(|leak| leak.ip).collect()
}

/// Judges what the leader says about a leak at `/explain`.
fn overdue(ip: IpAddr, answer: &Value, last_pass: Time) -> Option<Overdue> {
    let is_due = answer["state"] == "due" && answer["notDeciding"].is_null();
    let delay = last_pass - time(answer["due"].as_str())?;
    (is_due && delay >= OVERDUE_AFTER).then_some(Overdue {
        ip,
        minutes: delay.num_minutes(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const LAST_PASS: &str = "2026-01-01T12:00:00Z";

    #[test]
    fn a_leader_that_is_about_to_act_is_not_idle() {
        for (next_due, is_idle) in [
            (Value::Null, true),
            (json!("2026-01-01T12:00:06Z"), true),
            (json!("2026-01-01T12:00:05Z"), false),
        ] {
            let status = json!({"lastPass": LAST_PASS, "nextDue": next_due});
            let status = Reported::decode(&status).expect("a status");
            assert_eq!(
                idle_leader("p", 1, &status).is_some(),
                is_idle,
                "{status:?}"
            );
        }
        assert_eq!(idle_leader("p", 1, &Reported::default()), None);
    }

    #[test]
    fn only_a_leak_that_nothing_has_held_back_for_ten_minutes_is_overdue() {
        let last_pass = time(Some(LAST_PASS)).expect("a time");
        let early = "2026-01-01T11:50:00Z";
        for (answer, want) in [
            (json!({"state": "due", "due": early}), Some(10)),
            (json!({"state": "due", "due": "2026-01-01T11:50:01Z"}), None),
            (json!({"state": "brake", "due": early}), None),
            (
                json!({"state": "due", "due": early, "notDeciding": "locked"}),
                None,
            ),
            (json!({}), None),
        ] {
            let found = overdue([10, 0, 0, 1].into(), &answer, last_pass);
            assert_eq!(found.map(|leak| leak.minutes), want, "{answer}");
        }
    }
}
