//! A simulation as text for people: the actions, what needs attention, and the summary.

use std::collections::BTreeSet;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Area, Command, Step, Target};
use ipam_objects::text::to_rfc3339;

use super::{Document, summary};
use crate::execute::event::{ActionEvent, ActionKind};
use crate::observe::log::escape_controls;
use crate::state::policy::Mode;

/// Number of hexadecimal digits of a container ID, which the names of most handles contain.
const CONTAINER_ID: usize = 64;
/// Number of digits that are shown of each end of a container ID.
const SHOWN_DIGITS: usize = 6;
/// A pasted command would otherwise change whichever cluster the reader's kubeconfig selects.
const FOR_THE_CLUSTER: &str =
    "Commands without --from are meant for the cluster that the file came from.";

impl Document {
    /// Formats the timeline and the totals as text.
    pub fn text(&self, source: &str, start: Time) -> String {
        let mode = match self.summary.mode {
            Mode::Enforce => "",
            Mode::Audit => " in audit mode",
        };
        let mut out = escape_controls(&format!("Simulation on {source}{mode}"));
        out += ": no cluster is changed.\n";
        let mut section = |heading: &str, lines: Vec<String>| {
            if !lines.is_empty() {
                out.extend(["\n", heading, ":\n"]);
            }
            for line in lines {
                out.extend([&escape_controls(&line), "\n"]);
            }
        };
        let cleanups = self
            .events
            .iter()
            .filter(|e| e.action == ActionKind::ReleaseHost);
        let departed: BTreeSet<&str> = cleanups.filter_map(|e| e.node.as_deref()).collect();
        let braked: BTreeSet<IpAddr> = self.remaining.braked.iter().map(|leak| leak.ip).collect();
        for events in self.events.chunk_by(|a, b| a.at == b.at) {
            section(
                &moment(events[0].at, start),
                actions(events, &departed, &braked),
            );
        }
        let failures = self.summary.failures.iter();
        section("Failed", failures.map(|text| format!("  {text}")).collect());
        // The summary has one line for what the circuit breaker holds back.
        let held = self.held.iter().filter(|leak| !braked.contains(&leak.ip));
        let held = held.map(|leak| format!("  {}: {}", leak.ip, leak.why));
        section("Leaked, but kept", held.collect());
        let findings = self.findings.iter().map(|finding| {
            let object = shorten_container_id(&finding["object"]);
            let severity = &finding["severity"];
            let kind = &finding["kind"];
            format!("  {severity}: {object}: {} ({kind})", finding["message"])
        });
        section("Findings", findings.collect());
        section("Problems that need manual action", self.remedies());
        section("Summary", summary::lines(self));
        out
    }

    /// Returns the problems with their steps. Why leaks are kept is a subject of the summary.
    fn remedies(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let problems = self.problems.iter().filter(|p| p.area != Area::Leaks);
        let mut commands = problems
            .clone()
            .flat_map(|problem| &problem.steps)
            .flat_map(|step| &step.command);
        if commands.any(Command::needs_cluster) {
            lines.push(format!("  {FOR_THE_CLUSTER}"));
        }
        for problem in problems {
            lines.push(format!("  {}", problem.cause));
            // Other evidence repeats the findings.
            if problem.concerns(Area::Leaks) {
                lines.extend(problem.evidence.iter().map(|text| format!("    {text}")));
            }
            lines.extend(steps(&problem.steps, &self.target, "    "));
        }
        lines
    }
}

/// Returns the lines of steps, with each command on a line of its own.
pub(super) fn steps(steps: &[Step], target: &Target, indent: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for step in steps {
        lines.push(format!("{indent}{}", step.text));
        lines.extend(
            step.remarks()
                .iter()
                .map(|remark| format!("{indent}{remark}.")),
        );
        if let Some(command) = &step.command {
            lines.push(format!("{indent}  {}", command.line(target)));
        }
        if let Some(yaml) = &step.yaml {
            lines.push(format!("{indent}  {yaml}"));
        }
    }
    lines
}

fn moment(at: Time, start: Time) -> String {
    if at == start {
        format!("At the start ({})", to_rfc3339(at))
    } else {
        format!("After {}", duration(at - start))
    }
}

fn duration(span: TimeDelta) -> String {
    let mut parts = Vec::new();
    if span.num_hours() > 0 {
        parts.push(quantity(span.num_hours(), "hour", "hours"));
    }
    if span.num_minutes() % 60 > 0 {
        parts.push(quantity(span.num_minutes() % 60, "minute", "minutes"));
    }
    let seconds = (span.num_milliseconds() % 60_000) as f64 / 1000.0;
    if seconds > 0.0 || parts.is_empty() {
        parts.push(quantity(seconds, "second", "seconds"));
    }
    parts.join(" ")
}

/// Returns the lines for the events of one moment. The ends of cooldowns only follow from earlier
/// releases, so they share a line.
fn actions(
    events: &[ActionEvent],
    departed: &BTreeSet<&str>,
    braked: &BTreeSet<IpAddr>,
) -> Vec<String> {
    let mut lines = Vec::new();
    let cooled: usize = events.iter().map(|event| event.ips.len()).sum();
    if events.iter().any(|e| e.action == ActionKind::CollectCold) {
        let verb = if events[0].preview {
            "would free"
        } else {
            "freed"
        };
        let addresses = match cooled {
            0 => "addresses".into(),
            count => quantity(count, "address", "addresses"),
        };
        lines.push(format!(
            "  {verb} {addresses} for reuse, because the cooldown has ended"
        ));
    }
    let others = events
        .iter()
        .filter(|e| e.action != ActionKind::CollectCold);
    lines.extend(others.map(|event| action(event, departed, braked)));
    lines
}

fn action(event: &ActionEvent, departed: &BTreeSet<&str>, braked: &BTreeSet<IpAddr>) -> String {
    let node = event.node.as_deref();
    let subject = match (event.ip, &event.block) {
        (Some(ip), _) => ip.to_string(),
        (None, Some(block)) if event.is_only_affinity => format!("the affinity for {block}"),
        (None, Some(block)) => format!("block {block}"),
        (None, None) => format!("node {}", node.unwrap_or_default()),
    };
    let verb = match event.action {
        ActionKind::ReleaseHost if event.preview => "would clean up",
        ActionKind::ReleaseHost => "cleaned up",
        _ if event.is_only_affinity && event.preview => "would delete",
        _ if event.is_only_affinity => "deleted",
        _ if event.preview && event.ip.is_some_and(|ip| braked.contains(&ip)) => "would hold back",
        _ if event.preview => "would release",
        _ => "released",
    };
    let width = if event.preview { 39 } else { 34 };
    let mut line = format!("  {:width$}  ", format!("{verb} {subject}"));
    if let Some(owner) = &event.owner {
        line += &format!("{owner}: ");
    }
    line += event.why;
    if let Some(node) = node
        && event.action != ActionKind::ReleaseHost
    {
        // This explains why some addresses do not wait for the grace period.
        if event.ip.is_some() && departed.contains(node) {
            line += &format!(" (deleted node {node})");
        } else {
            line += &format!(" (node {node})");
        }
    }
    line
}

/// Leaves out the middle of a container ID at the end of a name. The JSON has the whole name.
fn shorten_container_id(name: &str) -> String {
    match name.rsplit_once('.') {
        Some((network, id))
            if id.len() == CONTAINER_ID && id.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
        {
            let first = &id[..SHOWN_DIGITS];
            let last = &id[CONTAINER_ID - SHOWN_DIGITS..];
            format!("{network}.{first}…{last}")
        }
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_leaves_out_the_units_that_are_zero() {
        for (milliseconds, text) in [
            (0, "0 seconds"),
            (1500, "1.5 seconds"),
            (120_000, "2 minutes"),
            (3_600_000, "1 hour"),
            (7_263_000, "2 hours 1 minute 3 seconds"),
        ] {
            assert_eq!(duration(TimeDelta::milliseconds(milliseconds)), text);
        }
    }
}
