//! Records a release with its own programs. `tests/compat/record` prepares the folder and runs this.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::facts::Facts;
use super::probe::Programs;
use super::{ON_CLUSTER, ON_FILES, folder};

/// Returns a probe for the flags of a command and of each subcommand that its help lists.
fn commands(programs: &Programs, command: &str) -> Vec<String> {
    let help = programs.run(&format!("{command} --help")).text;
    let below = help
        .split("\n\n")
        .filter(|section| section.starts_with("Commands"))
        .flat_map(str::lines)
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !["", "help"].contains(name))
        .flat_map(|name| commands(programs, &format!("{command} {name}")));
    std::iter::once(format!("flags {command} --help"))
        .chain(below)
        .collect()
}

/// Returns a configuration file with every key at the default that the operator prints.
fn configuration(programs: &Programs) -> String {
    let keys = programs.run("ipam-operator config -o json").text;
    let mut file = json!({ "apiVersion": "ipam-operator/v1", "kind": "OperatorConfig" });
    for key in serde_json::from_str::<Vec<Value>>(&keys).expect("a list") {
        let path = key["key"].as_str().expect("a key").split('.');
        *path.fold(&mut file, |section, name| &mut section[name]) = key["value"].clone();
    }
    yaml_serde::to_string(&file).expect("YAML")
}

/// Returns whether a fact is the status of a failed program or request. Exit status 2 is a result.
fn is_failure(fact: &str) -> bool {
    match fact.split_once(": ") {
        Some(("exit status", code)) => !matches!(code, "0" | "2"),
        Some(("response", response)) => !response.starts_with("200"),
        Some(("signal", _)) => true,
        _ => false,
    }
}

/// Returns whether a probe would freeze a failure instead of a result.
fn has_failed(probe: &str, facts: &Facts, error: &str) -> bool {
    if probe.starts_with("status ") {
        return false;
    }
    let has_only_status = facts.promised.len() < 2 && !probe.starts_with("holder ");
    let has_no_document = facts.promised.contains("$ exists");
    has_only_status
        || has_no_document
        || !error.is_empty()
        || facts.promised.iter().any(|fact| is_failure(fact))
}

/// Runs the probes of a file of the release, and returns them with their facts.
async fn surface(programs: &Programs, release: &Path, file: &str, first: Vec<String>) -> String {
    let text = std::fs::read_to_string(release.join(file)).expect("probes");
    let listed = text
        .lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'));
    let mut surface = String::from("# Written by tests/compat/record. Never change this file.\n");
    let mut failed = Vec::new();
    for probe in first.iter().map(String::as_str).chain(listed) {
        if let Some((file, line)) = probe.strip_prefix("write ").and_then(|p| p.split_once(' ')) {
            let output = programs.output(line).await;
            let has_worked = !output.text.is_empty() && !is_failure(&output.status);
            assert!(has_worked, "{line}: {}", output.log);
            std::fs::write(release.join(file), output.text).expect("written");
            continue;
        }
        let (facts, error) = programs.observe(probe).await;
        if has_failed(probe, &facts, &error) {
            failed.push(format!("{probe}: {error}"));
        }
        let _ = writeln!(surface, "\n{probe}");
        for fact in facts.promised {
            let _ = writeln!(surface, "  {fact}");
        }
    }
    assert!(failed.is_empty(), "these probes have failed: {failed:#?}");
    surface
}

#[tokio::test]
async fn only_a_probe_of_the_status_may_fail() {
    let programs = super::current("c7daa43");
    for (probe, is_refused) in [
        (
            "values ipamctl check --from plain.yaml NOW --report OUT",
            true,
        ),
        (
            "status ipamctl check --from plain.yaml NOW --report OUT",
            false,
        ),
        ("values ipamctl check --from plain.yaml NOW -o json", false),
    ] {
        let (facts, error) = programs.observe(probe).await;
        assert_eq!(has_failed(probe, &facts, &error), is_refused, "{probe}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/compat/record"]
async fn record() {
    let variable = |name| std::env::var(name).expect("set by tests/compat/record");
    let (release, source) = (
        folder(&variable("RELEASE")),
        PathBuf::from(variable("SOURCE")),
    );
    assert!(
        !release.join(ON_FILES).exists(),
        "a recorded release never changes"
    );
    let write = |file, text: String| std::fs::write(release.join(file), text).expect("written");
    let programs = || Programs::new(&source.join("target/debug"), &source, &release);

    let on_cluster = programs().on_cluster("recorded-0").await;
    write(
        ON_CLUSTER,
        surface(&on_cluster, &release, "probes-cluster.txt", Vec::new()).await,
    );
    drop(on_cluster);

    let on_dump = programs().on_dump().await;
    write("config.yaml", configuration(&on_dump));
    let flags = ["ipamctl", "ipam-operator"].map(|program| commands(&on_dump, program));
    write(
        ON_FILES,
        surface(&on_dump, &release, "probes.txt", flags.concat()).await,
    );
    for probes in ["probes.txt", "probes-cluster.txt"] {
        std::fs::remove_file(release.join(probes)).expect("removed");
    }
}
