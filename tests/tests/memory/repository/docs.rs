//! Tables of the documentation that are generated from the code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use ipam::ErrorClass;
use ipam::audit::FindingKind;
use ipam_accounting::Verdict;
use ipam_accounting::schedule::LeakState;
use ipam_datastore::opt_outs::OptOutKind;
use ipam_metrics::further::{FURTHER, SeriesKind, Visibility};
use ipam_operator::config::keys::KEYS;
use ipam_operator::execute::event::ActionKind;
use ipam_operator::execute::guard::Refusal;
use ipam_operator::observe::conditions::ConditionType;
use ipam_operator::observe::counters::PassResult;
use ipam_operator::observe::events::EventReason;
use ipam_operator::observe::states::DepartedState;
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
        "docs/metrics.md",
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
    let (metrics, rules) = (read("docs/metrics.md"), read("docs/rules.md"));
    let states = LeakState::ALL.iter().map(|state| state.as_str());
    let nodes = DepartedState::ALL.iter().map(|state| state.as_str());
    let refusals = Refusal::ALL.iter().map(|refusal| refusal.as_str());
    let actions = ActionKind::ALL.iter().map(|action| action.as_str());
    let classes = ErrorClass::ALL.iter().map(|class| class.as_str());
    let results = PassResult::ALL.iter().map(|result| result.as_str());
    let opt_outs = OptOutKind::ALL.iter().map(|kind| kind.as_str());
    let first = states.chain(nodes).chain(refusals);
    for name in first
        .chain(actions)
        .chain(classes)
        .chain(results)
        .chain(opt_outs)
    {
        assert!(metrics.contains(&format!("\n| `{name}` |")), "{name}");
    }
    for rule in Verdict::all().map(Verdict::rule) {
        assert!(rules.contains(&format!("`{rule}`")), "{rule}");
    }
}

/// A query for a label value that does not exist returns nothing, which looks like good news.
#[test]
fn every_label_value_in_a_documented_query_exists() {
    let metrics = std::fs::read_to_string(repo("docs/metrics.md")).expect("found");
    let kinds: BTreeSet<&str> = FindingKind::ALL.iter().map(|kind| kind.name()).collect();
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
                    let known = metrics.contains(&format!("\n| `{value}` |"))
                        || kinds.contains(value.as_str());
                    assert!(known, "{}: {label}={value}", file.display());
                    queried += 1;
                }
            }
        }
    }
    assert!(queried > 0);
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
        "docs/configuration.md",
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
        "docs/events.md",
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

/// A document names a test as `function` in `file`.
#[test]
fn every_test_that_a_document_names_exists() {
    let mut named = 0;
    for (document, text) in files("docs", &["md"]) {
        for line in text.lines().filter(|line| line.starts_with('|')) {
            let words: Vec<&str> = line.split('`').skip(1).step_by(2).collect();
            let is_file = |word: &&str| word.ends_with(".rs") && word.contains('/');
            for (at, name) in words.iter().enumerate() {
                let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
                let file = words[at..].iter().find(|word| is_file(word));
                if name.matches('_').count() < 3 || !name.chars().all(is_name) {
                    continue;
                }
                let Some(file) = file else { continue };
                let code = std::fs::read_to_string(repo(file)).unwrap_or_default();
                let known = code.contains(&format!("fn {name}("));
                assert!(known, "{}: {name} in {file}", document.display());
                named += 1;
            }
        }
    }
    assert!(named > 20, "{named}");
}

#[test]
fn every_covered_case_is_listed() {
    let root = repo(".");
    let mut cases: BTreeMap<(String, u32), BTreeSet<String>> = BTreeMap::new();
    for folder in [
        "accounting",
        "ipam",
        "datastore",
        "controller",
        "cli",
        "tests",
    ] {
        for (file, text) in files(folder, &["rs", "txt"]) {
            let name = file
                .strip_prefix(&root)
                .expect("inside")
                .display()
                .to_string();
            let lines: Vec<&str> = text.lines().collect();
            for (at, line) in lines.iter().enumerate() {
                let comment = line.trim_start().trim_start_matches(['/', '#']);
                let Some(ids) = comment.strip_prefix(" covers: ") else {
                    continue;
                };
                // The name of a text case is that of its file.
                let test = lines[at..].iter().find_map(|line| line.split("fn ").nth(1));
                let test = test.filter(|_| name.ends_with(".rs")).map_or_else(
                    || format!("`{name}`"),
                    |test| format!("`{}` in `{name}`", test.split('(').next().unwrap_or(test)),
                );
                for id in ids.split(", ") {
                    let (area, number) = id.trim().split_once('-').expect("an area and a number");
                    let number = number.parse().expect("a number");
                    let tests = cases.entry((area.into(), number)).or_default();
                    tests.insert(test.clone());
                }
            }
        }
    }
    let mut out = String::from("| case | shown in |\n|---|---|\n");
    for ((area, number), tests) in cases {
        let tests: Vec<String> = tests.into_iter().collect();
        let _ = writeln!(out, "| {area}-{number:02} | {} |", tests.join(", "));
    }
    tables("docs/conformance.md", &[("comments in the tests", out)]);
}
