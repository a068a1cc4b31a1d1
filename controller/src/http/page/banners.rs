//! Banners above the content of a page: how to read the page, and what needs attention.

use ipam_diagnosis::Condition;
use ipam_inspect::brake::{PROPOSAL, proposed_permit};
use ipam_metrics::RUNBOOKS;
use ipam_objects::text::quoted;
use maud::{Markup, html};

use super::verdict::{sentence, with_code};
use crate::observe::conditions::ConditionType;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::PassSummary;
use crate::state::policy::Mode;

/// Renders how to read the page.
pub(super) fn notes(report: &PassSummary) -> Markup {
    html! {
        @if let Some(note) = &report.note { p.banner { "Note: " (note) "." } }
        @if report.simulated { p.banner {
            "This is a simulation. No cluster is changed." } }
        @if report.mode == Some(Mode::Audit) { p.banner {
            "The operator is in audit mode, so it only shows what it would release." } }
        @if !report.active && !report.leader.is_empty() { p.banner {
            "This replica is a standby. To see the leader's status page, run "
            code { "kubectl " @if !report.namespace.is_empty() {
                "-n " (quoted(&report.namespace)) " " }
                "port-forward " (quoted(&format!("pod/{}", report.leader))) " " (admin_port(report)) } "." } }
    }
}

/// Renders what is not normal about the operator. `state` is `None` if the main loop was not asked.
/// The circuit breaker is omitted if the page already `shows_permit`, which comes with its numbers.
pub(super) fn alerts(
    state: Option<&StateSnapshot<'_>>,
    report: &PassSummary,
    shows_permit: bool,
) -> Markup {
    let is_audit_mode = report.mode == Some(Mode::Audit);
    let bad = report
        .conditions
        .bad()
        .filter(|(kind, _)| !(shows_permit && *kind == ConditionType::BrakeEngaged))
        .filter(|(kind, _)| !Condition::is_expected(kind.as_str(), is_audit_mode));
    html! {
        @if let Some(why) = &report.unready { div.alert role="alert" {
            "The operator is not ready and is not releasing anything. " (sentence(why)) } }
        @for (kind, condition) in bad { div.alert role="status" {
            strong { (kind.as_str()) } " " (condition.message)
            @if kind == ConditionType::BrakeEngaged { (brake(state, report)) }
        } }
    }
}

/// Returns the number of the admin port, which is the same for all replicas.
fn admin_port(report: &PassSummary) -> &str {
    let mut lines = report.config.as_array().into_iter().flatten();
    let line = lines.find(|line| line["key"] == "server.adminListen");
    let address = line.and_then(|line| line["value"].as_str()?.rsplit_once(':'));
    address.map_or("9095", |(_, port)| port)
}

/// Renders what the circuit breaker holds back, and how to permit it.
fn brake(state: Option<&StateSnapshot<'_>>, report: &PassSummary) -> Markup {
    let due = report.brake["due"].as_u64();
    let now = state.map(|state| state.now.wall).or(report.finished);
    html! {
        @if let Some(state) = state { ul { @for ((pool, reason), n) in state.braked() { li {
            (n) " in pool " (pool) ": " (reason) } } } }
        "Check a few of the " a href="/leaks" { "leaks" } ". If the addresses really are leaked, "
        "permit their release. " (with_code(PROPOSAL)) " (" (runbook(RUNBOOKS, "ipamreleasesbraked")) "):"
        @if let Some((due, now)) = due.zip(now) { pre { (proposed_permit(due, now)) } }
    }
}

/// Links to a section of the runbooks, or names it if their page has no URL.
fn runbook(page: &str, anchor: &str) -> Markup {
    html! {
        @if page.contains("://") { a href={ (page) "#" (anchor) } { "runbook" } }
        @else { "see " code { (page) "#" (anchor) } }
    }
}

#[cfg(test)]
mod tests {
    use ipam_accounting::Time;
    use serde_json::json;

    use super::{ConditionType, PassSummary, alerts, notes, runbook};

    #[test]
    fn only_a_url_of_the_runbooks_becomes_a_link() {
        assert_eq!(
            runbook("https://git.example/runbooks.md", "full").into_string(),
            r#"<a href="https://git.example/runbooks.md#full">runbook</a>"#
        );
        assert_eq!(
            runbook("docs/runbooks.md", "full").into_string(),
            "see <code>docs/runbooks.md#full</code>"
        );
    }

    #[test]
    fn banners_are_complete_without_the_main_loop() {
        let mut report = PassSummary {
            simulated: true,
            leader: "ipam-0".into(),
            note: Some("this is a Canal cluster".into()),
            finished: Some(Time::UNIX_EPOCH),
            brake: json!({ "due": 7 }),
            config: json!([{ "key": "server.adminListen", "value": "[::]:8080" }]),
            ..PassSummary::default()
        };
        let engaged = ConditionType::BrakeEngaged;
        report.conditions.set(engaged, true, "", Time::UNIX_EPOCH);
        let html = notes(&report).into_string() + &alerts(None, &report, false).into_string();
        for part in [
            "This is a simulation",
            "Note: this is a Canal cluster.",
            "port-forward pod/ipam-0 8080",
            "#ipamreleasesbraked",
            "<pre>allow: {upTo: 12, until: &quot;1970-01-01T01:00:00Z",
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
        // Whoever can write the Lease chooses this name.
        report.leader = "a;b".into();
        let html = notes(&report).into_string();
        assert!(html.contains("port-forward 'pod/a;b' 8080"), "{html}");
    }
}
