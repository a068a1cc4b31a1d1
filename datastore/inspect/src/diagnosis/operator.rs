//! What is known of the operator.

use std::net::IpAddr;

use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;

use super::{Affected, Area, Command, Gap, Problem, Severity, Step};
use crate::brake::{Allowance, Counted, Limit};

/// Conditions for which there is another problem.
const SHOWN_ELSEWHERE: [&str; 3] = ["BrakeEngaged", "DatastoreReady", "Paused"];
/// Conditions that end by themselves, or that a person has chosen.
const PASSING: [&str; 3] = ["BrakeAllowed", "MassDeparture", "OtherCollectorActive"];

/// Whether the operator is installed, and what it does.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a diagnosis has one")]
pub enum Operator {
    /// It could not be looked for, for this reason, such as "a dump does not show it".
    Unknown(String),
    /// None is installed.
    Absent,
    /// One is installed.
    Present(OperatorState),
}

impl Operator {
    /// Returns the state of an installed operator.
    pub fn state(&self) -> Option<&OperatorState> {
        match self {
            Self::Present(state) => Some(state),
            Self::Unknown(_) | Self::Absent => None,
        }
    }

    /// Returns the text of its line.
    pub(super) fn summary(&self) -> String {
        let state = match self {
            Self::Unknown(why) => return why.clone(),
            Self::Absent => return "none is installed".into(),
            Self::Present(state) => state,
        };
        let mode = if state.enforces { "enforce" } else { "audit" };
        let mut parts = vec![format!("{mode} mode")];
        if state.paused {
            parts.push("paused".into());
        }
        if state.breaker.engaged.is_some() {
            parts.push("circuit breaker engaged".into());
        }
        if !state.overdue.is_empty() {
            parts.push("releases fail".into());
        }
        match &state.health {
            Health::Stopped(_) => parts.push("does not work".into()),
            Health::Unverified(why) => parts.push(why.clone()),
            Health::Working if state.conditions_unread.is_some() => {
                parts.push("leads; its conditions cannot be read".into());
            }
            Health::Working => {}
        }
        parts.join(", ")
    }

    /// Returns what could not be checked of it.
    pub(super) fn gap(&self) -> Option<Gap> {
        let is_checked = match self {
            Self::Unknown(_) => false,
            Self::Absent => true,
            Self::Present(state) => {
                !matches!(state.health, Health::Unverified(_)) && state.conditions_unread.is_none()
            }
        };
        (!is_checked).then(|| Gap::new(Area::Operator, self.summary()))
    }

    /// Returns what is wrong with it, apart from the leaks that it keeps.
    pub(super) fn problems(&self) -> Vec<Problem> {
        let Some(state) = self.state() else {
            return Vec::new();
        };
        let problem = |kind: &str, cause: String| Problem {
            steps: vec![Step::run("see its state", Command::ipamctl("status"))],
            ..Problem::new(kind, Area::Operator, Severity::Risk, cause)
        };
        if let Health::Stopped(why) = &state.health {
            let cause = format!("the operator does not work: {why}");
            return vec![problem("operator-stopped", cause)];
        }
        let mut problems = Vec::from_iter(state.failing_releases());
        if state.paused {
            problems.push(Problem {
                needs_person: false,
                ..problem("operator-paused", "the operator is paused".into())
            });
        }
        for Condition { name, message } in &state.conditions {
            if !SHOWN_ELSEWHERE.contains(&name.as_str()) {
                let cause = format!("the operator reports {name}: {message}");
                problems.push(Problem {
                    needs_person: !PASSING.contains(&name.as_str()),
                    ..problem("operator-condition", cause)
                });
            }
        }
        problems
    }
}

/// The settings and the state of an installed operator. The default is that of the chart.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperatorState {
    /// Its namespace; empty if that is unknown.
    pub namespace: String,
    /// Whether its mode is `enforce`.
    pub enforces: bool,
    /// Whether its writes are paused.
    pub paused: bool,
    /// The grace periods in effect.
    pub grace: GracePeriods,
    /// Its circuit breaker.
    pub breaker: Breaker,
    /// Whether `gc.indexRepair` is `repair`.
    pub repairs_index: bool,
    /// Whether it is set to adopt addresses that are in use without an allocation.
    pub adopts: bool,
    /// Whether it works.
    pub health: Health,
    /// Its conditions that are not normal.
    pub conditions: Vec<Condition>,
    /// Why its conditions could not be read. Its health then rests on its Lease and its pods.
    pub conditions_unread: Option<String>,
    /// Its leader, if that has answered and has no releases queued.
    pub idle_leader: Option<IdleLeader>,
    /// Leaks that the leader should have released long ago, as far as it was asked.
    pub overdue: Vec<Overdue>,
}

/// A leader that has done all that it can for now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleLeader {
    /// Name of its pod.
    pub pod: String,
    /// Its admin port.
    pub port: u16,
    /// When it finished its last pass, by its own clock.
    pub last_pass: Time,
}

/// A leak that the operator does not release, although nothing holds it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The address.
    pub ip: IpAddr,
    /// For how many minutes its release has been due.
    pub minutes: i64,
}

impl OperatorState {
    /// Returns whether it writes, as far as is known.
    pub fn writes(&self) -> bool {
        self.enforces && !self.paused && !matches!(self.health, Health::Stopped(_))
    }

    /// Returns the problem of the overdue leaks. Only the log of the leader has its cause.
    fn failing_releases(&self) -> Option<Problem> {
        let Overdue { ip, minutes } = self.overdue.iter().max_by_key(|leak| leak.minutes)?;
        let logs = Command::kubectl("logs -n").value(&self.namespace);
        let logs = logs.value(&self.idle_leader.as_ref()?.pod);
        let text = r#"find the cause in the lines "action failed" or "action refused" of its log"#;
        let cause = "the operator fails to release leaks that are due";
        Some(Problem {
            affected: Affected::of(self.overdue.iter().map(|leak| leak.ip)),
            evidence: vec![format!(
                "the release of {ip} has been due for {minutes} min"
            )],
            steps: vec![Step::run(text, logs)],
            ..Problem::new(
                "operator-releases-fail",
                Area::Operator,
                Severity::Risk,
                cause,
            )
        })
    }
}

/// The settings and the state of the circuit breaker.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Breaker {
    /// Its threshold.
    pub limit: Limit,
    /// The permission to exceed it.
    pub allow: Option<Allowance>,
    /// The numbers on which it has engaged; `None` unless it is known to be engaged.
    pub engaged: Option<Counted>,
    /// Addresses that were released within its window, as far as is known.
    pub released: u64,
}

/// Whether the operator works.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// A replica leads, and makes decisions.
    #[default]
    Working,
    /// Only its settings are known, for this reason.
    Unverified(String),
    /// It releases nothing, for this reason, such as "no replica is the leader".
    Stopped(String),
}

impl Health {
    /// Judges a leader by the reason why it is not ready, and by its conditions that are not normal.
    pub fn of_leader(unready: Option<&str>, conditions: &[Condition]) -> Self {
        let stops = |c: &&Condition| matches!(&*c.name, "IPAMConfigValid" | "WritesPermitted");
        match (unready, conditions.iter().find(stops)) {
            (Some(why), _) => Self::Stopped(format!("its leader is not ready: {why}")),
            (None, Some(condition)) => Self::Stopped(condition.message.clone()),
            (None, None) => Self::Working,
        }
    }
}

/// A condition of the operator that is not normal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its type, as `/status` names it.
    pub name: String,
    /// Its message.
    pub message: String,
}
