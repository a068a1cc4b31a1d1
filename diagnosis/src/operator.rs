//! What is known of the operator.

use std::collections::BTreeMap;

use ipam_inspect::installed::{Condition, Health, OperatorState, Overdue};

use crate::fatal_reservation::FatalReservation;
use crate::problem::Figure;
use crate::{
    Affected, Area, Command, Facts, Fate, Forecast, Gap, Problem, ProblemKind, Severity, Step,
    changes, runbooks,
};

/// Conditions for which there is another problem.
const SHOWN_ELSEWHERE: [&str; 3] = ["BrakeEngaged", "DatastoreReady", "Paused"];
/// Conditions that end by themselves, or that a person has chosen.
const PASSING: [&str; 3] = ["BrakeAllowed", "MassDeparture", "OtherCollectorActive"];

/// Whether the operator is installed, and what it does.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a diagnosis has one")]
pub enum OperatorPresence {
    /// It could not be looked for, for this reason, such as "a dump does not show it".
    Unknown(String),
    /// None is installed.
    Absent,
    /// One is installed.
    Present(OperatorState),
    /// Several namespaces have one. Anybody's pod can look like the operator, so each is reported on
    /// its own, and none is relied on to release leaks.
    Several(BTreeMap<String, OperatorPresence>),
}

impl OperatorPresence {
    /// Returns the state of an installed operator.
    pub fn state(&self) -> Option<&OperatorState> {
        match self {
            Self::Present(state) => Some(state),
            Self::Unknown(_) | Self::Absent | Self::Several(_) => None,
        }
    }

    /// Returns the states of all installed operators. What holds one of them back concerns a person.
    pub(crate) fn states(&self) -> Vec<&OperatorState> {
        match self {
            Self::Several(all) => all.values().filter_map(Self::state).collect(),
            _ => self.state().into_iter().collect(),
        }
    }

    /// Returns what its line shows.
    pub(crate) fn summary(&self) -> Figure {
        let state = match self {
            Self::Unknown(why) => return Figure::fine(why),
            Self::Absent => return Figure::fine("not installed"),
            Self::Present(state) => state,
            Self::Several(all) => {
                let each = all
                    .iter()
                    .map(|(namespace, one)| format!("in {namespace}: {}", one.summary().text));
                return Figure {
                    text: each.collect::<Vec<_>>().join("; "),
                    is_fine: false,
                };
            }
        };
        let mode = if state.enforces { "enforce" } else { "audit" };
        let mut parts = Vec::new();
        if state.paused {
            parts.push("paused".into());
        }
        if state.breaker.engaged.is_some() {
            parts.push("circuit breaker engaged".into());
        }
        if !state.overdue.is_empty() {
            parts.push("releases are failing".into());
        }
        match &state.health {
            Health::Stopped(_) => parts.push(not_running(state).into()),
            Health::Unverified(why) => parts.push(why.clone()),
            Health::Working => {
                if let Some(why) = &state.conditions_unread {
                    parts.push(format!(
                        "a leader is elected, but its conditions could not be read ({why})"
                    ));
                }
            }
            // The line also has the cause of its problem.
            Health::Adrift { .. } => {}
        }
        Figure::fine(format!("{mode} mode")).with_bad(&parts)
    }

    /// Returns what could not be checked of it. IPAM needs no operator, and a dump never shows one,
    /// so that does not decide the verdict.
    pub(crate) fn gap(&self) -> Option<Gap> {
        let is_checked = match self {
            Self::Unknown(_) => false,
            Self::Absent => true,
            Self::Present(state) => state.is_read(),
            Self::Several(all) => all.values().all(|one| one.gap().is_none()),
        };
        (!is_checked).then(|| Gap {
            is_harmless: true,
            ..Gap::new(Area::Operator, self.summary().text)
        })
    }

    /// Returns what keeps a live cluster from being healthy, because a monitor relies on that: the
    /// operator may have stopped unnoticed, or leaks wait for one that may not release them.
    pub fn gap_in_cluster(&self, forecast: &Forecast<'_>) -> Option<Gap> {
        let may_have_stopped = match self {
            Self::Unknown(_) => true,
            Self::Absent => false,
            Self::Present(state) => matches!(state.health, Health::Unverified(_)),
            Self::Several(all) => all
                .values()
                .any(|one| one.gap_in_cluster(forecast).is_some()),
        };
        let is_awaited = forecast
            .leaks()
            .iter()
            .any(|leak| leak.fate == Fate::UnreadOperator);
        (may_have_stopped || is_awaited).then(|| Gap::new(Area::Operator, self.summary().text))
    }

    /// Returns what is wrong with it, apart from the leaks that it keeps.
    pub(crate) fn problems(&self, facts: &Facts<'_>) -> Vec<Problem> {
        if let Self::Several(all) = self {
            let each = all
                .iter()
                .flat_map(|(namespace, one)| one.problems_in(facts, namespace));
            return each.collect();
        }
        let Some(state) = self.state() else {
            return Vec::new();
        };
        let problem = |kind: ProblemKind, cause: String| Problem {
            steps: next_steps(state),
            ..Problem::new(kind, Area::Operator, Severity::Risk, cause)
        };
        if let Health::Stopped(why) = &state.health {
            let cause = format!("the operator is {}", not_running(state));
            return vec![problem(ProblemKind::OperatorStopped, cause).with_detail(why)];
        }
        if let Health::Adrift { pod, although } = &state.health {
            return vec![adrift(state, pod, although)];
        }
        let mut problems = Vec::from_iter(failing_releases(state));
        if state.paused {
            problems.push(Problem {
                needs_person: false,
                ..problem(ProblemKind::OperatorPaused, "the operator is paused".into())
            });
        }
        for Condition {
            name,
            is_true,
            message,
        } in &state.conditions
        {
            if name == "ConfigNeedsRestart" {
                let cause = "the operator needs a restart".into();
                problems.push(Problem {
                    steps: vec![restart(facts, state)],
                    ..problem(ProblemKind::OperatorNeedsRestart, cause).with_detail(message)
                });
            } else if !SHOWN_ELSEWHERE.contains(&name.as_str())
                && !Condition::is_expected(name, !state.enforces)
            {
                let cause = match name.as_str() {
                    "ConfigAccepted" => {
                        format!("the operator rejected its configuration: {message}")
                    }
                    _ => message.clone(),
                };
                problems.push(Problem {
                    needs_person: !PASSING.contains(&name.as_str()),
                    short_cause: format!("condition {name} is {is_true}"),
                    ..problem(ProblemKind::OperatorCondition, cause)
                });
            }
        }
        problems
    }

    /// Returns the problems of one of several operators.
    fn problems_in(&self, facts: &Facts<'_>, namespace: &str) -> Vec<Problem> {
        let mut problems = self.problems(facts);
        // The leaks do not show this, because their forecast follows none of the operators.
        if self
            .state()
            .is_some_and(|state| state.breaker.engaged.is_some())
        {
            let status = Command::ipamctl("status");
            let cause = Fate::Breaker.reason();
            problems.push(Problem {
                steps: vec![Step::run("check the operator's status", status)],
                ..Problem::new(
                    ProblemKind::OperatorCondition,
                    Area::Operator,
                    Severity::Risk,
                    cause,
                )
            });
        }
        for problem in &mut problems {
            for cause in [&mut problem.cause, &mut problem.short_cause] {
                *cause = format!("in namespace {namespace}, {cause}");
            }
        }
        problems
    }
}

fn not_running(state: &OperatorState) -> &'static str {
    if state.is_scaled_down {
        "stopped"
    } else {
        "not working"
    }
}

/// Returns the steps for a problem that has none of its own. `ipamctl status` helps only while a
/// leader answers, and otherwise refers to `doctor`.
fn next_steps(state: &OperatorState) -> Vec<Step> {
    if state.is_scaled_down {
        let text = "find out why the operator was stopped, and then start it again";
        return vec![Step::see(text, runbooks::START_AGAIN)];
    }
    if matches!(state.health, Health::Stopped(_)) && state.conditions_unread.is_some() {
        return vec![
            Step::see(
                "if no operator pod is running, find out why",
                runbooks::OPERATOR_ABSENT,
            ),
            Step::see(
                "if the operator's pods are running, check leader election",
                runbooks::LEADERLESS,
            ),
        ];
    }
    vec![Step::run(
        "check the operator's status",
        Command::ipamctl("status"),
    )]
}

fn restart(facts: &Facts<'_>, state: &OperatorState) -> Step {
    if let Some(reservation) = FatalReservation::find(facts) {
        return reservation.instead_of("restart the operator");
    }
    let command = state
        .deployment
        .as_ref()
        .map(|name| changes::restart_operator(&state.namespace, name));
    let step = Step {
        command,
        ..Step::say("restart the operator")
    };
    step.after_checking(
        "a delay in releasing leaks is acceptable, because a restart resets their grace periods",
    )
}

/// Returns the problem of a leader that is adrift: it still runs, but its kubelet does not work.
fn adrift(state: &OperatorState, pod: &str, although: &str) -> Problem {
    let cause = format!("operator pod {pod} is still the leader, although {although}");
    let delete = changes::stop_operator(&state.namespace, pod);
    let evidence = "the pod still renews its Lease, so it may release addresses. Without a working \
        kubelet, the pod receives no configuration changes, not even a pause";
    let withdraw = "if the pod is still the leader a minute later, revoke its permission to release \
        addresses. To do so, set `mode: audit` under `config` in your values file, and apply the file";
    Problem {
        evidence: vec![evidence.into()],
        steps: vec![
            Step::run("delete the operator pod", delete)
                .with_effect("stops the operator even if the kubelet is down"),
            Step::say(withdraw),
        ],
        ..Problem::new(
            ProblemKind::OperatorAdrift,
            Area::Operator,
            Severity::Risk,
            cause,
        )
    }
}

/// Returns the problem of the overdue leaks. Only the log of the leader has its cause.
fn failing_releases(state: &OperatorState) -> Option<Problem> {
    let Overdue { ip, minutes } = state.overdue.iter().max_by_key(|leak| leak.minutes)?;
    let logs = Command::kubectl("logs -n").value(&state.namespace);
    let logs = logs.value(&state.idle_leader.as_ref()?.pod);
    let text = r#"search the operator's log for "action failed" or "action refused""#;
    let cause = "the operator is failing to release leaks whose grace period has expired";
    Some(Problem {
        affected: Affected::of(state.overdue.iter().map(|leak| leak.ip)),
        evidence: vec![format!("the release of {ip} is {minutes} min overdue")],
        steps: vec![Step::run(text, logs)],
        ..Problem::new(
            ProblemKind::OperatorReleasesFail,
            Area::Operator,
            Severity::Risk,
            cause,
        )
    })
}
