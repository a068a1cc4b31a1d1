//! The invariants of ARCHITECTURE.md that a test can check.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ipam_tests::{files, is_test, repo};

const CRATES: [&str; 8] = [
    "accounting",
    "ipam",
    "datastore",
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

#[test]
fn crates_depend_only_on_the_allowed_crates() {
    let allowed: [(&str, &[&str]); 6] = [
        ("accounting", &[]),
        ("ipam", &["ipam-accounting"]),
        ("datastore", &["ipam", "ipam-accounting"]),
        ("metrics", &[]),
        (
            "controller",
            &["ipam", "ipam-accounting", "ipam-datastore", "ipam-metrics"],
        ),
        ("cli", &["ipam", "ipam-accounting", "ipam-datastore"]),
    ];
    for (of, want) in allowed {
        let ours: BTreeSet<String> = dependencies(of)
            .into_iter()
            .filter(|d| d.starts_with("ipam"))
            .collect();
        assert_eq!(ours, want.iter().map(|w| (*w).to_owned()).collect(), "{of}");
    }
    for (of, never) in [
        ("accounting", &["tokio", "futures", "serde", "kube"][..]),
        ("ipam", &["tokio", "serde", "serde_json", "kube"]),
        ("cli", &["ipam-operator", "axum"]),
    ] {
        let has = dependencies(of);
        assert!(never.iter().all(|n| !has.contains(*n)), "{of}: {has:?}");
    }
}

fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]").next().unwrap_or(text)
}

#[test]
fn only_the_datastore_crate_refers_to_kubernetes() {
    for of in ["accounting", "ipam", "metrics"] {
        for (file, text) in sources(&format!("{of}/src")) {
            for word in [
                "projectcalico.org",
                "apiVersion",
                "kube::",
                "k8s_openapi",
                "kubevirt.io",
            ] {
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
fn clocks_sleeps_and_threads_are_used_in_only_five_places() {
    let mut asks = Vec::new();
    for of in CRATES {
        // Tests of the programs may start threads that read their output.
        for (file, text) in sources(of)
            .into_iter()
            .filter(|(file, _)| !file.components().any(|part| part.as_os_str() == "process"))
        {
            let allowed = text
                .split("expect(")
                .skip(1)
                .filter_map(|rest| rest.split_once(")]"));
            let of_time = allowed.map(|(lint, _)| lint.trim()).filter(|lint| {
                lint.starts_with("clippy::disallowed_methods")
                    && !lint.contains("in no particular order")
            });
            asks.extend(of_time.map(|lint| format!("{}: {lint}", file.display())));
        }
    }
    asks.retain(|a| !a.contains("tidy.rs"));
    assert_eq!(asks.len(), 5, "{asks:#?}");
}

#[test]
fn only_the_decoding_of_dumps_uses_scoped_threads() {
    let mut starts = Vec::new();
    for of in CRATES.iter().filter(|of| **of != "tests") {
        for (file, text) in sources(&format!("{of}/src")) {
            if ["scope.spawn", "spawn_scoped"]
                .iter()
                .any(|call| without_tests(&text).contains(call))
            {
                starts.push(file);
            }
        }
    }
    assert_eq!(starts, [repo("datastore/src/dump/workers.rs")]);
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
fn only_main_files_use_anyhow() {
    for of in CRATES {
        for (file, text) in sources(of) {
            let main = file
                .file_name()
                .is_some_and(|f| f == "main.rs" || f == "tidy.rs");
            assert!(main || !text.contains("anyhow"), "{}", file.display());
        }
    }
}

#[test]
fn source_files_are_short_and_the_code_map_lists_every_crate() {
    let map = std::fs::read_to_string(repo("ARCHITECTURE.md")).expect("found");
    for of in CRATES {
        assert!(
            map.contains(&format!("`{of}`")),
            "ARCHITECTURE.md does not list {of}"
        );
        for (file, text) in sources(of) {
            // Tests consist of long tables.
            let limit = if is_test(&file) { 800 } else { 600 };
            let lines = text.lines().count();
            assert!(lines <= limit, "{}: {lines} lines", file.display());
        }
    }
}

/// The test profile in Cargo.toml enables debug assertions for only one of our crates.
#[test]
fn no_debug_assertion_is_disabled_in_tests() {
    let has_one = |of: &&str| {
        let mut files = sources(of).into_iter();
        files.any(|(path, text)| !path.ends_with("tidy.rs") && text.contains("debug_assert"))
    };
    let found: Vec<_> = CRATES.into_iter().filter(has_one).collect();
    assert_eq!(found, ["metrics"]);
}

#[test]
fn the_reason_for_every_dependency_is_documented() {
    let reasons = std::fs::read_to_string(repo("docs/dependencies.md")).expect("found");
    let manifest = std::fs::read_to_string(repo("Cargo.toml")).expect("found");
    let section = manifest
        .split("[workspace.dependencies]")
        .nth(1)
        .expect("a section")
        .split("\n[")
        .next()
        .expect("text")
        .to_owned();
    let names = section
        .lines()
        .filter_map(|l| l.split_once(" = "))
        .map(|(n, _)| n)
        .filter(|n| !n.starts_with("ipam"));
    for name in names {
        assert!(
            reasons.contains(&format!("| `{name}` |")),
            "docs/dependencies.md lacks {name}"
        );
    }
}

#[test]
fn paths_in_the_readme_exist() {
    let readme = std::fs::read_to_string(repo("README.md")).expect("found");
    for path in readme.split(['`', ' ', '\n', '(', ')']).filter(|w| {
        w.starts_with("examples/") || w.starts_with("docs/") || w.starts_with("tests/run")
    }) {
        assert!(
            repo(path.trim_end_matches(['.', ',', ':'])).exists(),
            "no such file: {path}"
        );
    }
    assert!(Path::new(&repo("LICENSE")).exists());
}

#[test]
fn no_released_crate_enables_fault_injection() {
    for of in [
        "accounting",
        "ipam",
        "datastore",
        "metrics",
        "controller",
        "cli",
    ] {
        let manifest = std::fs::read_to_string(repo(of).join("Cargo.toml")).expect("found");
        let uses = manifest
            .lines()
            .filter(|l| l.contains("fault-injection") && !l.starts_with("fault-injection = ["))
            .filter(|l| !l.starts_with("planted = ["))
            .count();
        assert_eq!(uses, 0, "{of} enables fault injection");
        assert!(
            !manifest.contains("default = ["),
            "{of} has default features"
        );
    }
    let workspace = std::fs::read_to_string(repo("Cargo.toml")).expect("found");
    assert!(
        !workspace.contains("fault-injection")
            && workspace.contains("default-members = [\"controller\"]")
    );
}
