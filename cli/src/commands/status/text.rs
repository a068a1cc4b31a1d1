//! The state of the replicas as text. Every command in it is built here, and none comes from a port.

use ipam::{Clock as _, SystemClock};
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Area, ClusterVerdict, Command, Problem, Step, Target};
use ipam_inspect::brake::{Counted, PROPOSAL, proposed_permit};

use super::Replica;
use crate::operator_state::{AuditRecord, Reported};
use crate::output::{Screen, TextTable, text as column};
use crate::steps::{problem_text, steps_text};

const NO_POD_RUNS: &str = "No operator pod is running, so the operator is not releasing addresses.";

/// Text if all replicas are standbys.
const NO_LEADER: &str = "No replica is the leader, so the operator is not releasing addresses.";

const SEVERAL: &str = "Several namespaces contain pods with the operator's labels. Anyone can add \
                       these labels to a pod, and the sections below show what each pod reports \
                       without verifying it.";

/// Formats the replicas of each namespace on their own, so that none can speak for another.
pub(super) fn all(namespaces: &[&[Replica]], target: &Target, screen: &Screen) -> String {
    let part = |replicas: &[Replica]| {
        let verdict = verdict(replicas, target, screen);
        format!("{verdict}\n{}", states(replicas, screen))
    };
    if let [only] = namespaces {
        return part(only);
    }
    let mut text = screen.fold(SEVERAL, 0);
    for replicas in namespaces {
        let namespace = replicas[0].namespace().unwrap_or_default();
        text += "\n";
        text += &screen.fold(&format!("Namespace {namespace}:"), 0);
        text += &part(replicas);
    }
    text
}

/// Formats the verdict of the leader on the cluster, with the worst problem.
fn verdict(replicas: &[Replica], target: &Target, screen: &Screen) -> String {
    let doctor = Command::ipamctl("doctor").line(target);
    if let Some(first) = replicas.first()
        && let Some((namespace, name)) = first.replica.split_once('/')
        && replicas.iter().all(Replica::is_not_running)
    {
        let describe = Command::kubectl("describe pod -n").value(namespace);
        let steps = [
            Step::run(
                "check whether the operator's pods are waiting for an IP address",
                Command::ipamctl("doctor"),
            ),
            Step::run(
                "if they are not, look for the cause in the pod's Events",
                describe.value(name),
            ),
        ];
        return screen.fold(NO_POD_RUNS, 0) + &steps_text(&steps, target, 0, screen);
    }
    let mut leaders = replicas.iter().filter(|replica| replica.is_leader());
    let Some(diagnosis) = leaders.find_map(|leader| leader.reported.as_ref()?.diagnosis.as_ref())
    else {
        return format!("To check pools and pods, run `{doctor}`.\n");
    };
    let mut text = screen.fold(&diagnosis.headline(), 0);
    // The problems of the operator follow below the table.
    let mut problems = diagnosis.problems.iter();
    let worst = problems.find(|p| p.needs_person && p.area != Area::Operator);
    if let Some(worst) = worst {
        text += &problem_text("", &without_helm(worst.clone()), target, screen);
    }
    // For the problems of the operator, `doctor` refers to this command.
    if worst.is_some() || diagnosis.verdict == ClusterVerdict::Incomplete {
        text += &format!("For a full, up-to-date check with suggested steps, run `{doctor}`.\n");
    }
    text
}

/// Drops the permit that an earlier operator suggests, whose command can restore older settings.
fn without_helm(mut problem: Problem) -> Problem {
    problem.steps.retain(|step| {
        let program = step
            .command
            .as_ref()
            .and_then(|command| command.argv.first());
        program.is_none_or(|program| program != "helm")
    });
    problem
}

/// Formats the table of the replicas, and what there is to say about each.
fn states(replicas: &[Replica], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("REPLICA", 0),
        column("ROLE", 0),
        column("MODE", 1),
        column("PHASE", 3),
    ]);
    let mut below = String::new();
    for replica in replicas {
        let name = &replica.replica;
        let mut row =
            |role: &str, mode| table.row([name.clone(), role.into(), mode, replica.phase.clone()]);
        let Some(status) = &replica.reported else {
            if replica.is_finished() {
                row("finished", String::new());
            } else {
                row("unknown", String::new());
                let error = replica.error.as_deref().unwrap_or_default();
                below += &screen.fold(&format!("{name}: {error}"), 0);
            }
            continue;
        };
        let role = if status.leader { "leader" } else { "standby" };
        let pause = if status.paused { " (paused)" } else { "" };
        row(role, format!("{}{pause}", status.mode));
        below.extend(
            details(name, status)
                .iter()
                .map(|line| screen.fold(line, 0)),
        );
        if let Some(counted) = status.engaged() {
            below += &permit(counted, screen);
        }
    }
    let mut unfinished = replicas.iter().filter(|replica| !replica.is_finished());
    if unfinished.all(|replica| replica.error.is_none() && !replica.is_leader()) {
        below += &screen.fold(NO_LEADER, 0);
    }
    format!("{}\n{below}", table.render(screen))
}

/// Describes the passes of the leader, and everything that is not normal.
fn details(name: &str, status: &Reported) -> Vec<String> {
    let mut lines = Vec::new();
    if status.leader {
        lines.push(passes(status));
        if status.bad_conditions().next().is_none() {
            lines.push(match status.diagnosis.as_ref().map(|found| found.verdict) {
                Some(ClusterVerdict::Unhealthy) => "The operator itself has no problem.".into(),
                _ => "All conditions are normal.".into(),
            });
        }
        if status.is_audit_mode() {
            lines.extend(status.audit_record.as_ref().map(audit_record));
        }
        lines.extend(status.note.iter().map(|note| format!("Note: {note}.")));
    }
    lines.extend(
        status
            .unready
            .iter()
            .map(|why| format!("{name} is not ready: {why}")),
    );
    for bad in status.bad_conditions() {
        lines.push(format!(
            "Condition {} on {name} has been {} since {}. {}",
            bad.name,
            bad.status,
            bad.since,
            crate::steps::sentence(&bad.message, '.')
        ));
    }
    if status.leader
        && let Some(caveat) = status.caveat()
    {
        lines.push(format!("Note from {name}: {caveat}"));
    }
    lines
}

/// Describes the last pass of the leader, and when it is going to act.
fn passes(status: &Reported) -> String {
    let last = match &status.last_pass {
        None => "The leader has not finished a reconciliation yet.".into(),
        Some(last) => format!("The leader finished its last reconciliation at {last}."),
    };
    let next = match &status.next_due {
        _ if status.is_audit_mode() => {
            "The operator is in audit mode and does not release addresses.".into()
        }
        _ if status.paused => "The operator is paused and does not release addresses.".into(),
        None => "No action is due.".into(),
        Some(next) => format!("The next action is due at {next}."),
    };
    format!("{last} {next}")
}

/// Describes what became of the addresses that the leader would have released in audit mode.
fn audit_record(record: &AuditRecord) -> String {
    let AuditRecord {
        since,
        decisions,
        released_elsewhere,
        contradicted,
    } = record;
    let addresses = quantity(*decisions, "address", "addresses");
    let conclusion = if *contradicted > 0 {
        " Enforce mode is not safe until you know why an address in use was classified as leaked. \
         Search the operator's log for \"audit decision contradicted\"."
    } else if *decisions == 0 {
        " There are no decisions yet that show whether enforce mode is safe."
    } else {
        ""
    };
    format!(
        "Since {since}, the leader would have released {addresses} while in audit mode. Of these, \
         {released_elsewhere} ended up being released by something else, and {contradicted} turned \
         out to be in use while still allocated.{conclusion}"
    )
}

/// Describes the engaged circuit breaker, and how to permit the releases.
fn permit(counted: Counted, screen: &Screen) -> String {
    let due = counted.due;
    let addresses = quantity(due, "address", "addresses");
    let question = format!(
        "The circuit breaker is blocking the release of {addresses}. If these are real leaks, \
         permit their release. {PROPOSAL}:"
    );
    let line = proposed_permit(due, SystemClock.now());
    format!("{}  {line}\n", screen.fold(&question, 0))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_helm_command_of_an_earlier_operator_is_not_suggested() {
        let step = |program| json!({"text": "", "command": {"argv": [program]}});
        let problem = json!({"kind": "leaks", "area": "leaks", "severity": "leak",
            "needs_person": true, "cause": "", "affected": {"count": 0, "names": []},
            "evidence": [], "steps": [step("helm"), step("ipamctl")]});
        let problem = without_helm(serde_json::from_value(problem).expect("a problem"));
        assert_eq!(json!(problem.steps), json!([step("ipamctl")]));
    }

    #[test]
    fn the_details_describe_only_the_current_mode() {
        let shown = |mode: &str, paused: bool| {
            let record = json!({"since": "2026-01-01T00:00:00Z", "decisions": 9,
                "releasedElsewhere": 0, "contradicted": 0});
            let status =
                json!({"leader": true, "mode": mode, "paused": paused, "auditRecord": record});
            let replica = Replica::new("a".into(), String::new(), Ok(status));
            details("a", &replica.reported.expect("a status")).join(" ")
        };
        for (mode, paused) in [("audit", false), ("enforce", false), ("enforce", true)] {
            let text = shown(mode, paused);
            assert_eq!(text.contains("audit mode"), mode == "audit", "{text}");
            assert_eq!(text.contains("9 addresses"), mode == "audit", "{text}");
            let acts = mode == "enforce" && !paused;
            assert_eq!(text.contains("No action is due"), acts, "{text}");
        }
    }

    #[test]
    fn a_missing_leader_is_reported_only_if_all_replicas_are_known() {
        let standby = || Replica::new("a".into(), String::new(), Ok(json!({"leader": false})));
        let unknown = || Replica::new("b".into(), String::new(), Err("refused".into()));
        let shown = |replicas: &[Replica]| states(replicas, &Screen::default());
        assert!(shown(&[standby(), standby()]).contains(NO_LEADER));
        let text = shown(&[standby(), unknown()]);
        assert!(
            !text.contains(NO_LEADER) && text.contains("b: refused"),
            "{text}"
        );
    }
}
