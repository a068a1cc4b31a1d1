//! The last lines of a simulation: what has become of the leaks, and why.

use ipam_accounting::VerdictKind;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::LeakState;
use ipam_inspect::brake::with_past_releases;
use ipam_inspect::release_rules::AnyLeakState;

use super::text::steps;
use super::{BreakerHold, Document};
use crate::execute::event::ActionKind;
use crate::state::policy::Mode;

/// Returns the lines of the summary, without its heading.
pub(super) fn lines(document: &Document) -> Vec<String> {
    let mut lines = totals(document);
    for (state, count) in &document.remaining.by_state {
        let addresses = quantity(count, "leaked address", "leaked addresses");
        lines.push(row("Kept", &format!("{addresses}: {}", cause(*state))));
    }
    let summary = &document.summary;
    if let Some(why) = &summary.not_ready {
        lines.push(row("Not ready", &format!("the operator cannot act: {why}")));
    }
    if !summary.failures.is_empty() {
        let actions = quantity(summary.failures.len(), "action", "actions");
        lines.push(row("Failed", &format!("{actions}, listed above")));
    }
    lines.push(row("Untouched", &untouched(document)));
    if !document.findings.is_empty() {
        let problems = quantity(document.findings.len(), "other problem", "other problems");
        lines.push(row("Findings", &format!("{problems}, listed above")));
    }
    if let Some(hold) = &summary.breaker {
        lines.push(String::new());
        lines.extend(breaker(hold, document));
    } else if summary.stopped {
        lines.push(String::new());
        lines.push(
            "The simulation stopped after one simulated day. More actions are due later.".into(),
        );
    }
    lines
}

fn row(label: &str, text: &str) -> String {
    format!("  {:<14} {text}", format!("{label}:"))
}

fn with_verdict(document: &Document, verdict: VerdictKind) -> u64 {
    let count = document.summary.verdicts.get(verdict.as_str());
    count.copied().unwrap_or_default()
}

fn totals(document: &Document) -> Vec<String> {
    let actions = |kind: ActionKind| {
        let count = document.summary.actions.get(kind.as_str());
        count.copied().unwrap_or_default()
    };
    let mut releases = actions(ActionKind::ReleaseAddress);
    let mut leaked = with_verdict(document, VerdictKind::Leaked);
    let mut label = "Would release";
    if document.summary.mode == Mode::Enforce {
        leaked += releases;
        label = "Released";
    } else {
        releases = releases.saturating_sub(document.remaining.braked.len() as u64);
    }
    let in_use = with_verdict(document, VerdictKind::InUse);
    let allocated = leaked + in_use + with_verdict(document, VerdictKind::Unknown);
    let allocated = quantity(allocated, "allocated address", "allocated addresses");

    let mut released = quantity(releases, "leaked address", "leaked addresses");
    let affinities = document
        .events
        .iter()
        .filter(|event| event.is_only_affinity)
        .count() as u64;
    let blocks = actions(ActionKind::ReleaseBlock).saturating_sub(affinities);
    if blocks > 0 {
        let blocks = quantity(blocks, "empty address block", "empty address blocks");
        released += &format!(" and {blocks}");
    }
    let mut rows = vec![
        row("Leaked", &format!("{leaked} of {allocated}")),
        row(label, &released),
    ];
    if affinities > 0 {
        let label = match document.summary.mode {
            Mode::Enforce => "Deleted",
            Mode::Audit => "Would delete",
        };
        let leftovers = quantity(
            affinities,
            "leftover block affinity",
            "leftover block affinities",
        );
        rows.push(row(label, &leftovers));
    }
    rows
}

fn untouched(document: &Document) -> String {
    let in_use = with_verdict(document, VerdictKind::InUse);
    let mut text = quantity(in_use, "address in use", "addresses in use");
    let uncertain = with_verdict(document, VerdictKind::Unknown);
    if uncertain > 0 {
        text += &format!(", and {uncertain} that may be in use");
    }
    text
}

fn cause(state: AnyLeakState) -> &'static str {
    let state = match state {
        AnyLeakState::Basic(state) => state,
        AnyLeakState::NodeNotReady => {
            return "the node is not ready, so containers may still be \
            running";
        }
        AnyLeakState::Kept => LeakState::HandleHeld,
    };
    match state {
        LeakState::OptedOut => "excluded by an opt-out",
        LeakState::HandleHeld => "not safe to release, as explained above",
        LeakState::WithNode => {
            "a deleted node's tunnel addresses are released after its other addresses"
        }
        LeakState::Grace => "the grace period has not ended",
        LeakState::GcOff => "a grace period of 0 disables releases (try --leak-grace-period 15m)",
        LeakState::Audit => "audit mode does not release addresses (try --mode enforce)",
        LeakState::Paused => "the operator is paused (try --paused=false)",
        LeakState::Brake => "the circuit breaker is engaged",
        LeakState::Due => "due, but not released before the simulation ended",
    }
}

fn breaker(hold: &BreakerHold, document: &Document) -> Vec<String> {
    let subject = match document.summary.mode {
        Mode::Enforce => "The circuit breaker holds",
        Mode::Audit => "In enforce mode, the circuit breaker would hold",
    };
    let total = format!(
        "{} of {} pod and VM addresses would be released, which exceeds brake.maxShare ({})",
        hold.held + hold.released,
        hold.total + hold.released,
        hold.limit
    );
    let mut lines = vec![
        format!(
            "{subject} back {}.",
            quantity(hold.held, "release", "releases")
        ),
        with_past_releases(total, hold.released) + ".",
        "To simulate without the circuit breaker, use --brake-max-share 1".into(),
        "In the cluster that the file came from, these releases need manual action:".into(),
    ];
    lines.extend(steps(&hold.steps, &document.target, "  "));
    lines
}
