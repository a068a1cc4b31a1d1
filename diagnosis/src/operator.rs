//! What is known of the operator.

use ipam_inspect::installed::{Condition, Health, OperatorState, Overdue};

use crate::{Affected, Area, Command, Gap, Problem, Severity, Step};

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
    pub(crate) fn summary(&self) -> String {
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
    pub(crate) fn gap(&self) -> Option<Gap> {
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
    pub(crate) fn problems(&self) -> Vec<Problem> {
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
        let mut problems = Vec::from_iter(failing_releases(state));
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

/// Returns the problem of the overdue leaks. Only the log of the leader has its cause.
fn failing_releases(state: &OperatorState) -> Option<Problem> {
    let Overdue { ip, minutes } = state.overdue.iter().max_by_key(|leak| leak.minutes)?;
    let logs = Command::kubectl("logs -n").value(&state.namespace);
    let logs = logs.value(&state.idle_leader.as_ref()?.pod);
    let text = r#"find the cause in the lines "action failed" or "action refused" of its log"#;
    let cause = "the operator fails to release leaks that are due";
    Some(Problem {
        affected: Affected::of(state.overdue.iter().map(|leak| leak.ip)),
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
