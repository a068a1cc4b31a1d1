//! Tables of the documentation that are generated from the code.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use ipam::ErrorClass;
use ipam::audit::AnyFindingKind;
use ipam_accounting::Verdict;
use ipam_inspect::opt_outs::OptOutKind;
use ipam_inspect::release_rules::AnyLeakState;
use ipam_metrics::further::{FURTHER, SeriesKind, Visibility};
use ipam_operator::config::keys::KEYS;
use ipam_operator::execute::event::ActionKind;
use ipam_operator::execute::guard::Refusal;
use ipam_operator::observe::conditions::ConditionType;
use ipam_operator::observe::counters::PassResult;
use ipam_operator::observe::departed::DepartedState;
use ipam_operator::observe::events::EventReason;
use ipam_tests::golden::golden_tables as tables;
use ipam_tests::{files, repo};

#[test]
fn every_metric_is_documented() {
    let mut out =
        String::from("| name | type | labels | exported by | meaning |\n|---|---|---|---|---|\n");
    for s in FURTHER {
        let kind = match s.kind {
            SeriesKind::Gauge => "gauge",
            SeriesKind::Counter => "counter",
            SeriesKind::Histogram => "histogram",
        };
        let shown = match s.shown {
            Visibility::Active => "the leader",
            Visibility::EverActive => "replicas that have been the leader",
            Visibility::Always => "all replicas",
        };
        let _ = writeln!(
            out,
            "| `{}` | {kind} | {} | {shown} | {} |",
            s.name,
            s.labels.join(", "),
            s.help
        );
    }
    let mut conditions = String::from(
        "| condition | in normal operation | meaning of the value 1 |\n|---|---|---|\n",
    );
    for condition in ConditionType::ALL {
        let normal = u8::from(condition.normal());
        let (name, meaning) = (condition.as_str(), condition.meaning());
        let _ = writeln!(conditions, "| `{name}` | {normal} | {meaning} |");
    }
    tables(
        "docs/reference/metrics.md",
        &[
            ("metrics/src/further.rs", out),
            ("controller/src/observe/conditions.rs", conditions),
        ],
    );
}

/// The names of states and rules are metric labels, and appear in logs and JSON.
#[test]
fn every_state_and_rule_is_documented() {
    let read = |path| std::fs::read_to_string(repo(path)).expect("found");
    let (metrics, rules) = (
        read("docs/reference/metrics.md"),
        read("docs/reference/rules.md"),
    );
    let states = AnyLeakState::all().map(AnyLeakState::as_str);
    let guide = read("docs/rules.md");
    for state in states {
        assert!(guide.contains(&format!("\n| `{state}` |")), "{state}");
    }
    let nodes = DepartedState::ALL.iter().map(|state| state.as_str());
    let refusals = Refusal::ALL.iter().map(|refusal| refusal.as_str());
    let actions = ActionKind::ALL.iter().map(|action| action.as_str());
    let classes = ErrorClass::ALL.iter().map(|class| class.as_str());
    let results = PassResult::ALL.iter().map(|result| result.as_str());
    for name in nodes
        .chain(refusals)
        .chain(actions)
        .chain(classes)
        .chain(results)
    {
        assert!(metrics.contains(&format!("\n| `{name}` |")), "{name}");
    }
    let opt_outs = metrics
        .lines()
        .find(|line| line.starts_with("In `ipam_gc_opt_outs`"))
        .expect("a sentence about the label");
    for name in OptOutKind::ALL.iter().map(|kind| kind.as_str()) {
        assert!(opt_outs.contains(&format!("`{name}`")), "{name}");
    }
    for rule in Verdict::all().map(Verdict::rule) {
        assert!(rules.contains(&format!("`{rule}`")), "{rule}");
    }
}

/// A query for a label value that does not exist returns nothing, which looks like good news.
#[test]
fn every_label_value_in_a_documented_query_exists() {
    // The reasons of reclamations are the names of rules.
    let pages = [
        "docs/reference/metrics.md",
        "docs/reference/rules.md",
        "docs/rules.md",
    ];
    let metrics = pages
        .map(|page| std::fs::read_to_string(repo(page)).expect("found"))
        .concat();
    let mut kinds: BTreeSet<&str> = AnyFindingKind::all().map(AnyFindingKind::name).collect();
    kinds.extend(OptOutKind::ALL.iter().map(|kind| kind.as_str()));
    let mut queried = 0;
    for (file, text) in [files("docs", &["md"]), files("charts", &["yaml", "md"])].concat() {
        for label in [
            "state", "reason", "action", "class", "result", "object", "kind",
        ] {
            for query in text.split(&format!("{label}=")).skip(1) {
                let Some(values) = query.trim_start_matches('~').strip_prefix('"') else {
                    continue;
                };
                for value in values.split('"').next().unwrap_or_default().split('|') {
                    let value = value.replace("[-_]", "-");
                    let row = match value.strip_suffix(".*") {
                        Some(prefix) => format!("\n| `{prefix}"),
                        None => format!("\n| `{value}` |"),
                    };
                    let known = metrics.contains(&row) || kinds.contains(value.as_str());
                    assert!(known, "{}: {label}={value}", file.display());
                    queried += 1;
                }
            }
        }
    }
    assert!(queried > 0);
}

/// The chart rejects a dotted key, and a pasted `config:` silently replaces the reader's settings.
#[test]
fn settings_are_spelled_as_a_values_file_needs_them() {
    for (page, text) in files("docs", &["md"]) {
        let page = page.display();
        assert!(!text.contains("\nconfig:"), "{page}");
        for span in text.split('`').filter(|span| span.starts_with("config.")) {
            assert!(!span.contains([':', '=']), "{page}: {span}");
        }
    }
}

#[test]
fn every_configuration_key_is_documented() {
    let mut out = String::from(
        "| key | allowed values | default | live | flag | meaning |\n|---|---|---|---|---|---|\n",
    );
    for k in KEYS {
        let flag = k.flag.map_or_else(|| "–".into(), |f| format!("`--{f}`"));
        let live = if k.live { "yes" } else { "no" };
        let _ = writeln!(
            out,
            "| `{}` | {} | `{}` | {live} | {flag} | {} |",
            k.path,
            k.kind.allowed(),
            k.default,
            k.help
        );
    }
    tables(
        "docs/reference/configuration.md",
        &[("controller/src/config/keys.rs", out)],
    );
}

#[test]
fn every_event_is_documented() {
    let mut out = String::from("| reason | about | meaning |\n|---|---|---|\n");
    for reason in EventReason::ALL {
        let (name, about, meaning) = (reason.as_str(), reason.about(), reason.meaning());
        let _ = writeln!(out, "| `{name}` | {about} | {meaning} |");
    }
    tables(
        "docs/reference/events.md",
        &[("controller/src/observe/events.rs", out)],
    );
    let cases = std::fs::read_to_string(repo("tests/cases/reporting/kubernetes_events.txt"))
        .expect("found");
    for reason in EventReason::ALL.iter().map(|reason| reason.as_str()) {
        assert!(
            cases.contains(&format!("\nexpect event {reason} ")),
            "no case sends {reason}"
        );
    }
}
