//! The result of a check as text for people.

use std::collections::BTreeMap;

use ipam::audit::{AnyFinding, Severity};
use ipam_accounting::facts::{Attrs, Finished};
use ipam_accounting::judge::Leak;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::LeakState;
use ipam_accounting::{Verdict, VerdictKind};
use ipam_diagnosis::{Affected, Command, Step, Target};
use ipam_inspect::release_rules::AnyLeakState;

use super::remedies::{AddressRemedy, FindingRemedy};
use super::{CheckItem, Checked, CheckedAllocation, is_shown};
use crate::output::{Screen, TextTable, WIDE, folded, number, text as column};
use crate::steps::{StepPrinter, sentence};

/// Number of rows of each list on a terminal.
const ROWS_ON_A_TERMINAL: usize = 10;

/// Maximum number of addresses that are named beside their remedy.
const MAX_NAMED: usize = 3;

/// Returns the number of problems, without mere information.
pub(super) fn count(problems: &[CheckItem]) -> usize {
    problems
        .iter()
        .filter(|p| p.severity > Severity::Info)
        .count()
}

/// How a result is laid out.
pub(super) struct Layout<'a> {
    screen: &'a Screen,
    target: &'a Target,
    /// Maximum number of rows of each list.
    rows: usize,
    printer: StepPrinter,
}

impl<'a> Layout<'a> {
    /// A terminal gets a short result, and a pipe one that is complete line by line.
    pub(super) fn new(screen: &'a Screen, target: &'a Target, limit: Option<usize>) -> Self {
        let rows = match limit {
            None if screen.width.is_some() => ROWS_ON_A_TERMINAL,
            None | Some(0) => usize::MAX,
            Some(rows) => rows,
        };
        Self {
            screen,
            target,
            rows,
            printer: StepPrinter::default(),
        }
    }

    fn is_terminal(&self) -> bool {
        self.screen.width.is_some()
    }

    /// Formats the verdict, the totals, the findings and the addresses, each with its remedy.
    pub(super) fn text(&self, checked: &Checked) -> String {
        let problems = &checked.problems;
        let allocations: Vec<_> = problems
            .iter()
            .filter_map(|p| p.allocation.as_ref())
            .collect();
        let mut parts = Vec::new();
        if self.is_terminal() {
            parts.push(self.screen.fold(&verdict(checked), 0));
        }
        if !checked.totals.is_empty() {
            parts.push(self.totals(&checked.totals));
        }
        parts.extend(
            checked
                .finding_remedies
                .iter()
                .map(|group| self.findings(group)),
        );
        parts.push(self.reasons(&allocations));
        parts.extend(self.addresses(&allocations));
        parts.extend(
            checked
                .address_remedies
                .iter()
                .map(|remedy| self.remedy(remedy)),
        );
        parts.push(self.screen.fold(&self.last_line(checked), 0));
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }

    fn last_line(&self, checked: &Checked) -> String {
        let found = quantity(count(&checked.problems), "problem", "problems");
        let mut line = match checked.not_judged.sentence() {
            None => format!("Check complete; found {found}."),
            Some(rest) => format!("Check incomplete; found {found}. {rest}"),
        };
        let waiting = quantity(checked.waiting_pods, "pod is waiting", "pods are waiting");
        let outage = match (checked.is_locked, checked.waiting_pods) {
            (false, 0) => return line,
            (false, _) => format!("{waiting} for an IP address"),
            (true, 0) => "the datastore is locked".into(),
            (true, _) => format!("the datastore is locked, and {waiting} for an IP address"),
        };
        let doctor = Command::ipamctl("doctor").line(self.target);
        line += &format!(" Also, {outage}. Run `{doctor}`.");
        line
    }

    fn totals(&self, totals: &BTreeMap<&'static str, u64>) -> String {
        let total = |verdict: VerdictKind| {
            let total = totals.get(verdict.as_str());
            total.copied().unwrap_or(0).to_string()
        };
        let mut table = TextTable::new([
            number("ALLOCATED", 0),
            number("IN USE", 0),
            number("LEAKED", 0),
            number("COOLING", 0),
            number("UNKNOWN", 0),
        ]);
        table.row([
            totals.values().sum::<u64>().to_string(),
            total(VerdictKind::InUse),
            total(VerdictKind::Leaked),
            total(VerdictKind::Cooling),
            total(VerdictKind::Unknown),
        ]);
        table.render(self.screen)
    }

    /// Formats the number of leaked and unknown addresses by rule, the largest first.
    fn reasons(&self, allocations: &[&CheckedAllocation]) -> String {
        let mut counts = BTreeMap::<&str, RuleCount>::new();
        for a in allocations.iter().filter(|a| is_shown(a)) {
            let first = RuleCount {
                verdict: a.judged,
                count: 0,
            };
            counts.entry(a.rule).or_insert(first).count += 1;
        }
        if counts.is_empty() {
            return String::new();
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, row)| std::cmp::Reverse(row.count));
        let mut table =
            TextTable::new([number("COUNT", 0), column("RULE", 0), folded("MEANING", 1)]);
        for (rule, row) in &counts {
            table.row([
                row.count.to_string(),
                (*rule).into(),
                meaning_of_rule(row.verdict).into(),
            ]);
        }
        let mut text = table.render(self.screen);
        if counts
            .iter()
            .any(|(_, row)| is_about_deleted_node(row.verdict))
        {
            text += &self.screen.fold(
                "A node counts as deleted if its Node object no longer exists.",
                0,
            );
        }
        text
    }

    /// Formats the addresses. A terminal gets a table for each verdict, in place of a column that
    /// would take the room of the node.
    fn addresses(&self, allocations: &[&CheckedAllocation]) -> Vec<String> {
        if !self.is_terminal() {
            let shown = &allocations[..allocations.len().min(self.rows)];
            return vec![self.table(allocations) + &state_legend(shown, self.screen)];
        }
        let titles = [
            (VerdictKind::Leaked, "Leaked"),
            (VerdictKind::Unknown, "Unknown"),
            (VerdictKind::InUse, "In use"),
            (VerdictKind::Cooling, "Cooling"),
        ];
        let mut tables = Vec::new();
        for (verdict, title) in titles {
            let mut rows = allocations.to_vec();
            rows.retain(|a| a.verdict == verdict);
            if !rows.is_empty() {
                tables.push(format!("{title}:\n{}", self.table(&rows)));
            }
        }
        tables
    }

    fn table(&self, allocations: &[&CheckedAllocation]) -> String {
        let not_on_a_terminal = if self.is_terminal() { WIDE } else { 0 };
        let mut table = TextTable::new([
            column("ADDRESS", 0),
            column("VERDICT", not_on_a_terminal),
            column("RULE", 3),
            column("OWNER", 1),
            column("STATE", not_on_a_terminal),
            column("NODE", 2),
            column("REASON", not_on_a_terminal),
            column("ATTRIBUTES", WIDE),
        ]);
        for a in allocations.iter().take(self.rows) {
            table.row([
                a.ip.to_string(),
                a.verdict.to_string(),
                a.rule.into(),
                a.owner.clone().unwrap_or_default(),
                a.state.map_or("", AnyLeakState::as_str).into(),
                a.node.clone().unwrap_or_default(),
                a.why.clone(),
                if self.screen.is_wide() {
                    attributes(a)
                } else {
                    String::new()
                },
            ]);
        }
        if table.is_empty() {
            return String::new();
        }
        table.render(self.screen) + &self.rest(allocations.len())
    }

    /// Says how many rows of a list were left out.
    fn rest(&self, all: usize) -> String {
        match all.saturating_sub(self.rows) {
            0 => String::new(),
            more => format!("... and {more} more (use --limit 0 to list all).\n"),
        }
    }

    fn steps(&self, steps: &[Step]) -> String {
        self.printer.text(steps, self.target, self.screen)
    }

    fn remedy(&self, remedy: &AddressRemedy) -> String {
        let which = match remedy.addresses.len() {
            ..=MAX_NAMED => Affected::of(&remedy.addresses).phrase(MAX_NAMED),
            count => format!("{count} addresses"),
        };
        let outlook = format!("{} This applies to {which}.", sentence(remedy.outlook, '.'));
        self.screen.fold(&outlook, 0) + &self.steps(&remedy.steps)
    }

    fn findings(&self, group: &FindingRemedy) -> String {
        let shown = group.findings.iter().take(self.rows);
        let lines: String = shown.map(|finding| self.finding(finding)).collect();
        lines + &self.rest(group.findings.len()) + &self.steps(&group.steps)
    }

    fn finding(&self, finding: &AnyFinding) -> String {
        let severity = finding.kind.severity();
        let kind = finding.kind.name();
        let line = format!(
            "{severity}: {kind}: {}: {}",
            finding.object, finding.message
        );
        self.screen.fold(&line, 0)
    }
}

struct RuleCount {
    /// The verdict of the first address with the rule.
    verdict: Verdict,
    count: usize,
}

/// Returns what the rule of a verdict means, in words that fit all addresses with that rule.
fn meaning_of_rule(verdict: Verdict) -> &'static str {
    if let Verdict::Leaked(Leak::PodFinished(Finished::Succeeded | Finished::Failed)) = verdict {
        return "its pod has finished";
    }
    verdict.reason()
}

fn is_about_deleted_node(verdict: Verdict) -> bool {
    matches!(
        verdict,
        Verdict::Leaked(Leak::NodeGone | Leak::PodUnscheduled)
    )
}

/// Says what the problems are, the worst first.
fn verdict(checked: &Checked) -> String {
    let problems = &checked.problems;
    if count(problems) == 0 {
        let reservation = match checked.not_judged.sentence() {
            _ if checked.is_locked => ", but the datastore is locked",
            _ if checked.waiting_pods > 0 => ", but pods are waiting for an IP address",
            Some(_) => ", but not everything could be evaluated",
            None => "",
        };
        return format!("Found no problems{reservation}.");
    }
    let findings = problems.iter().filter(|p| p.allocation.is_none());
    let of_severity = |severity| findings.clone().filter(|p| p.severity == severity).count();
    let errors = of_severity(Severity::Error);
    let warnings = of_severity(Severity::Warning);
    let leaks = count(problems) - errors - warnings;
    let parts = [
        (errors, "error", "errors"),
        (warnings, "warning", "warnings"),
        (leaks, "leaked address", "leaked addresses"),
    ];
    let parts = parts.into_iter().filter(|(count, ..)| *count > 0);
    let parts: Vec<_> = parts
        .map(|(count, one, many)| quantity(count, one, many))
        .collect();
    let found = quantity(count(problems), "problem", "problems");
    format!("Found {found}: {}.", parts.join(", "))
}

/// Explains the values of the column `STATE` in the format `wide`. A pipe may be searched for them.
fn state_legend(allocations: &[&CheckedAllocation], screen: &Screen) -> String {
    let meanings = [
        (
            LeakState::Grace,
            "is released after a grace period, which may already have ended",
        ),
        (LeakState::Due, "is ready to be released"),
        (
            LeakState::WithNode,
            "is released with the last address on its node",
        ),
        (
            LeakState::HandleHeld,
            "is kept with the other addresses of its handle or sandbox",
        ),
        (LeakState::OptedOut, "is excluded from releases"),
        (LeakState::GcOff, "is kept because the grace period is 0"),
    ];
    let meanings = meanings.map(|(state, text)| (state.into(), text));
    let unready = (
        AnyLeakState::NodeNotReady,
        "is kept while its node is not ready",
    );
    let kept = (
        AnyLeakState::Kept,
        "is kept for a reason that `ipamctl explain ADDRESS` shows",
    );
    let meanings = meanings.into_iter().chain([unready, kept]);
    let occurs = |state: AnyLeakState| allocations.iter().any(|a| a.state == Some(state));
    let used = meanings.filter(|(state, _)| occurs(*state));
    let used: Vec<_> = used
        .map(|(state, text)| format!("\"{}\" means that the leak {text}", state.as_str()))
        .collect();
    if used.is_empty() || !screen.is_wide() || !screen.has_headers() {
        return String::new();
    }
    format!(
        "STATE shows how an operator in enforce mode treats each leak. {}.\n",
        used.join(". ")
    )
}

/// Formats the handle and all attributes of an allocation, as calicoctl does.
fn attributes(a: &CheckedAllocation) -> String {
    let list = |attributes: &Attrs| {
        let pairs = attributes
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        pairs.collect::<Vec<_>>().join(",")
    };
    let handle = a.handle.as_deref().unwrap_or("<none>");
    let active = list(&a.attributes);
    let alternate = list(&a.alternate);
    format!("Main:{handle} Extra:{active} Alternate:{alternate}")
}

impl CheckItem {
    /// Formats a finding, with its remedy below it.
    pub(crate) fn finding_text(&self, screen: &Screen) -> String {
        let Self {
            kind,
            severity,
            object,
            message,
            advice,
            ..
        } = self;
        let finding = screen.fold(&format!("{severity}: {kind}: {object}: {message}"), 0);
        finding + &screen.fold(&format!("Fix: {advice}"), 4)
    }
}
