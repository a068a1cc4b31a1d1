//! The tables of rules, findings and problems in the reference, which are generated from the code.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ipam::audit::{AnyFindingKind, Severity};
use ipam_accounting::{Verdict, VerdictKind};
use ipam_diagnosis::ProblemKind;
use ipam_tests::golden::golden_tables;
use ipam_tests::repo;

/// The files that declare the kinds of findings.
const KINDS_OF_FINDINGS: [&str; 2] = ["ipam/src/audit/finding.rs", "ipam/src/audit/any_finding.rs"];

/// Returns the table of the rules that lead to a verdict. A rule may have several reasons.
fn table_of_rules(kind: VerdictKind) -> String {
    let mut rules = BTreeMap::<&str, Vec<Verdict>>::new();
    for verdict in Verdict::all().filter(|verdict| verdict.kind() == kind) {
        rules.entry(verdict.rule()).or_default().push(verdict);
    }
    let mut table = String::from("| Rule | Reason |\n|---|---|\n");
    for (rule, verdicts) in rules {
        let reasons = Vec::from_iter(verdicts.iter().map(|verdict| verdict.reason()));
        let reasons = reasons.join(", or ");
        let _ = writeln!(table, "| `{rule}` | {reasons} |");
    }
    table
}

#[test]
fn every_rule_is_documented() {
    let sources = [
        ("Verdict::InUse", VerdictKind::InUse),
        ("Verdict::Leaked", VerdictKind::Leaked),
        ("Verdict::Unknown", VerdictKind::Unknown),
        ("Verdict::Cooling", VerdictKind::Cooling),
    ];
    let tables = sources.map(|(source, kind)| (source, table_of_rules(kind)));
    golden_tables("docs/reference/rules.md", &tables);
}

/// Returns the doc comment of a kind's variant in `source`, as one line.
fn meaning(source: &str, kind: AnyFindingKind) -> String {
    let variant = match kind.basic() {
        Some(basic) => format!("\n    {basic:?} = "),
        None => format!("\n    {kind:?},"),
    };
    doc_comment(source, &variant)
}

/// Returns the doc comment that precedes the text `variant` in `source`, as one line.
fn doc_comment(source: &str, variant: &str) -> String {
    let (before, _) = source.split_once(variant).expect("a declared variant");
    let lines = before.lines().rev();
    let mut comment = Vec::from_iter(lines.map_while(|line| line.strip_prefix("    /// ")));
    assert!(!comment.is_empty(), "{variant} has no doc comment");
    comment.reverse();
    comment.join(" ")
}

fn table_of_findings(source: &str, severity: Severity) -> String {
    let kinds = AnyFindingKind::all().filter(|kind| kind.severity() == severity);
    let kinds = BTreeMap::from_iter(kinds.map(|kind| (kind.name(), kind)));
    let mut table = String::from("| Kind | Meaning |\n|---|---|\n");
    for (name, kind) in kinds {
        let _ = writeln!(table, "| `{name}` | {} |", meaning(source, kind));
    }
    table
}

#[test]
fn every_kind_of_finding_is_documented() {
    let read = |path| std::fs::read_to_string(repo(path)).expect("found");
    let source = KINDS_OF_FINDINGS.map(read).concat();
    let sources = [
        ("kinds of Severity::Error", Severity::Error),
        ("kinds of Severity::Warning", Severity::Warning),
        ("kinds of Severity::Info", Severity::Info),
    ];
    let tables = sources.map(|(name, severity)| (name, table_of_findings(&source, severity)));
    golden_tables("docs/reference/findings.md", &tables);
}

/// Returns the name of a kind, as a link if the manual has a section about it.
fn linked_name(kind: ProblemKind) -> String {
    let name = kind.as_str();
    let section = match kind {
        ProblemKind::BlockContainsNodes => "../runbooks.md#a-pool-over-another-network",
        ProblemKind::DeletingPool => "../runbooks.md#restoring-a-pool",
        ProblemKind::LimitWithoutStrictAffinity => "rules.md#invalid-ipam-configuration",
        ProblemKind::ReadsLockedGroup => "../runbooks.md#during-the-migration-to-v3",
        ProblemKind::SandboxNotRemoved => "../runbooks.md#sandboxes-that-cannot-be-removed",
        ProblemKind::VmWithoutPool => "../runbooks.md#virtual-machines",
        _ => return format!("`{name}`"),
    };
    format!("[`{name}`]({section})")
}

#[test]
fn every_kind_of_problem_is_documented() {
    let source = std::fs::read_to_string(repo("diagnosis/src/problem/kind.rs")).expect("found");
    let mut kinds = ProblemKind::ALL.to_vec();
    kinds.sort_by_key(|kind| kind.as_str());
    let mut table = String::from("| Kind | Meaning |\n|---|---|\n");
    let mut findings = Vec::new();
    for kind in kinds {
        if AnyFindingKind::all().any(|finding| finding.name() == kind.as_str()) {
            findings.push(linked_name(kind));
            continue;
        }
        let meaning = doc_comment(&source, &format!("\n    {kind:?} = "));
        let _ = writeln!(table, "| {} | {meaning} |", linked_name(kind));
    }
    let findings = findings.join(", ");
    let _ = writeln!(table, "| {findings} | See [Findings](findings.md). |");
    golden_tables("docs/reference/commands.md", &[("ProblemKind", table)]);
}
