//! The invariants of ARCHITECTURE.md that neither clippy.toml nor deny.toml can express.

use std::collections::BTreeSet;
use std::path::PathBuf;

use ipam_tests::{files, is_test, repo};

const CRATES: [&str; 9] = [
    "accounting",
    "ipam",
    "datastore",
    "diagnosis",
    "metrics",
    "controller",
    "cli",
    "monitoring",
    "tests",
];

fn sources(below: &str) -> Vec<(PathBuf, String)> {
    files(below, &["rs"])
}

/// Returns the names of the dependencies of a crate, without its dev-dependencies.
fn dependencies(of: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(repo(of).join("Cargo.toml")).expect("found");
    let section = text
        .split("[dependencies]")
        .nth(1)
        .expect("a section")
        .split("\n[")
        .next()
        .expect("text")
        .to_owned();
    section
        .lines()
        .filter_map(|l| l.split(['.', ' ', '=']).next())
        .filter(|n| !n.is_empty())
        .map(Into::into)
        .collect()
}

/// cargo-deny would need a list of all other crates that use these.
#[test]
fn the_library_needs_no_runtime_and_no_serialization() {
    for (of, never) in [
        ("accounting", &["tokio", "futures", "serde"]),
        ("ipam", &["tokio", "serde", "serde_json"]),
    ] {
        let has = dependencies(of);
        assert!(never.iter().all(|n| !has.contains(*n)), "{of}: {has:?}");
    }
}

/// What the programs need of the inner crates must not have to be promised to users.
#[test]
fn the_programs_do_not_use_the_facade() {
    for program in ["controller", "cli"] {
        assert!(
            !dependencies(program).contains("ipam-datastore"),
            "{program}"
        );
    }
}

/// Users filter the log by `ipam_datastore`, and a line would otherwise have the name of its crate.
#[test]
fn the_crates_behind_the_facade_log_under_its_name() {
    let mut targets = 0;
    for (file, text) in sources("datastore") {
        let text: String = text.split_whitespace().collect();
        let file = file.display();
        assert!(!text.contains("usetracing::"), "{file}");
        for level in ["trace", "debug", "info", "warn", "error"] {
            for call in text.split(&format!("tracing::{level}!(")).skip(1) {
                assert!(call.starts_with("target:LOG_TARGET,"), "{file}");
                assert!(
                    text.contains("LOG_TARGET:&str=\"ipam_datastore::"),
                    "{file}"
                );
                targets += 1;
            }
        }
    }
    assert!(targets > 0);
}

fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]").next().unwrap_or(text)
}

#[test]
fn only_the_datastore_crate_refers_to_kubernetes() {
    for of in ["accounting", "ipam", "metrics"] {
        for (file, text) in sources(&format!("{of}/src")) {
            for word in ["projectcalico.org", "apiVersion", "kubevirt.io"] {
                assert!(
                    !without_tests(&text).contains(word),
                    "{}: {word}",
                    file.display()
                );
            }
        }
    }
}

#[test]
fn the_planner_has_no_async_code() {
    for (file, text) in sources("accounting/src")
        .into_iter()
        .chain(sources("controller/src"))
        .filter(|(file, _)| {
            let path = file.display().to_string();
            !path.contains("controller/src") || path.contains("controller/src/plan")
        })
    {
        assert!(
            !text.contains("async fn") && !text.contains(".await"),
            "{}",
            file.display()
        );
    }
}

#[test]
fn source_files_are_short() {
    for of in CRATES {
        for (file, text) in sources(of) {
            // It has a generated line for each use of a released item.
            if file.ends_with("api.rs") && file.iter().any(|part| part == "releases") {
                continue;
            }
            // Tests consist of long tables.
            let limit = if is_test(&file) { 800 } else { 600 };
            let lines = text.lines().count();
            assert!(lines <= limit, "{}: {lines} lines", file.display());
        }
    }
}
