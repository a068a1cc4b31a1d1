//! The result of a check as text for people.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::Severity;
use ipam_accounting::VerdictKind;
use ipam_accounting::facts::Attrs;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::LeakState;

use super::{CheckSummary, CheckedAllocation, Problem, is_shown};
use crate::output::{Screen, TextTable, WIDE, folded, number, text as column};
use crate::snapshot::NotJudged;

/// Returns the number of problems, without mere information.
pub(super) fn count(problems: &[Problem]) -> usize {
    problems
        .iter()
        .filter(|p| p.severity > Severity::Info)
        .count()
}

/// Formats the totals by reason, then the addresses, then the findings.
pub(super) fn text(
    problems: &[Problem],
    summary: &CheckSummary,
    not_judged: &NotJudged,
    screen: &Screen,
) -> String {
    let mut parts = Vec::new();
    if !summary.verdicts.is_empty() {
        parts.push(totals(summary, screen));
    }
    parts.push(reasons(problems, screen));
    parts.push(addresses(problems, screen));
    parts.push(remedies(problems, screen));
    parts.push(findings(problems, screen));
    parts.retain(|part| !part.is_empty());
    let found = quantity(count(problems), "problem", "problems");
    parts.push(match not_judged.sentence() {
        None => format!("Check complete; found {found}.\n"),
        Some(rest) => screen.fold(&format!("Check incomplete; found {found}. {rest}"), 0),
    });
    parts.join("\n")
}

fn totals(summary: &CheckSummary, screen: &Screen) -> String {
    let total = |verdict: VerdictKind| {
        summary
            .verdicts
            .get(verdict.as_str())
            .copied()
            .unwrap_or(0)
            .to_string()
    };
    let mut table = TextTable::new([
        number("ALLOCATED", 0),
        number("IN USE", 0),
        number("LEAKED", 0),
        number("COOLING", 0),
        number("UNKNOWN", 0),
    ]);
    let all: u64 = summary.verdicts.values().sum();
    table.row([
        all.to_string(),
        total(VerdictKind::InUse),
        total(VerdictKind::Leaked),
        total(VerdictKind::Cooling),
        total(VerdictKind::Unknown),
    ]);
    table.render(screen)
}

struct ReasonCount<'a> {
    reason: &'a str,
    meaning: &'a str,
    count: usize,
}

/// Formats the number of problems by reason, the largest first.
fn reasons(problems: &[Problem], screen: &Screen) -> String {
    let mut counts: Vec<ReasonCount<'_>> = Vec::new();
    for problem in problems {
        let (reason, meaning) = match &problem.allocation {
            // After the meaning of the rule, the reason may describe the single address.
            Some(a) if is_shown(a) => {
                let meaning = a.why.split([';', '(']).next().unwrap_or_default();
                (a.rule, meaning.trim_end())
            }
            Some(_) => continue,
            None => (problem.kind, problem.advice),
        };
        match counts.iter_mut().find(|known| known.reason == reason) {
            Some(known) => known.count += 1,
            None => counts.push(ReasonCount {
                reason,
                meaning,
                count: 1,
            }),
        }
    }
    if counts.is_empty() {
        return String::new();
    }
    counts.sort_by_key(|row| (std::cmp::Reverse(row.count), row.reason));
    let mut table = TextTable::new([
        number("COUNT", 0),
        column("REASON", 0),
        folded("MEANING OR REMEDY", 1),
    ]);
    for row in counts {
        table.row([row.count.to_string(), row.reason.into(), row.meaning.into()]);
    }
    table.render(screen)
}

fn addresses(problems: &[Problem], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("ADDRESS", 0),
        column("VERDICT", 0),
        column("RULE", 2),
        column("OWNER", 1),
        column("STATE", 3),
        column("NODE", 4),
        column("REASON", 5),
        column("ATTRIBUTES", WIDE),
    ]);
    for a in problems.iter().filter_map(|p| p.allocation.as_ref()) {
        table.row([
            a.ip.to_string(),
            a.verdict.to_string(),
            a.rule.into(),
            a.owner.clone().unwrap_or_default(),
            a.state.map_or("", LeakState::as_str).into(),
            a.node.clone().unwrap_or_default(),
            a.why.clone(),
            if screen.is_wide() {
                attributes(a)
            } else {
                String::new()
            },
        ]);
    }
    if table.is_empty() {
        return String::new();
    }
    table.render(screen)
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

/// Maximum number of addresses that are named beside their remedy.
const MAX_NAMED: usize = 3;

/// Formats what can be done about the shown addresses, the most frequent remedy first.
fn remedies(problems: &[Problem], screen: &Screen) -> String {
    let mut remedies = BTreeMap::<&str, Vec<IpAddr>>::new();
    for problem in problems {
        if let Some(a) = &problem.allocation
            && !problem.advice.is_empty()
        {
            remedies.entry(problem.advice).or_default().push(a.ip);
        }
    }
    let mut remedies: Vec<(&str, Vec<IpAddr>)> = remedies.into_iter().collect();
    remedies.sort_by_key(|(_, ips)| std::cmp::Reverse(ips.len()));
    let line = |(advice, ips): (&str, Vec<IpAddr>)| {
        let which = if ips.len() <= MAX_NAMED {
            let ips: Vec<String> = ips.iter().map(ToString::to_string).collect();
            ips.join(", ")
        } else {
            format!("{} of these addresses", ips.len())
        };
        screen.fold(&format!("Remedy for {which}: {advice}"), 0)
    };
    remedies.into_iter().map(line).collect()
}

fn findings(problems: &[Problem], screen: &Screen) -> String {
    let findings = problems.iter().filter(|p| p.allocation.is_none());
    findings
        .map(|finding| finding.finding_text(screen))
        .collect()
}

impl Problem {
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
        finding + &screen.fold(&format!("Remedy: {advice}"), 4)
    }
}
