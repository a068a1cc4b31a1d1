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

/// The files of `ipamctl` that stand above the commands, because they list or wrap them.
const ABOVE_COMMANDS: [&str; 5] = ["lib", "command_line", "help", "schema", "compat"];

/// Returns the commands of which a file of `ipamctl` names an item. `depth` is the number of modules
/// between the root of the crate and the items of the file.
fn commands_named<'a>(text: &str, depth: usize, commands: &'a [String]) -> Vec<&'a str> {
    let text: String = text.split_whitespace().collect();
    // The root of the crate exports the commands, too.
    let mut parents = vec!["crate::".to_owned(), "commands::".to_owned()];
    parents.push(format!("use{}", "super::".repeat(depth.max(2) - 1)));
    let mut named = Vec::new();
    for parent in &parents {
        for rest in text.split(parent.as_str()).skip(1) {
            let end = if rest.starts_with('{') { '}' } else { ':' };
            let paths = rest.split([end, ';']).next().unwrap_or_default();
            for path in paths.trim_start_matches('{').split(',') {
                let first = path.split(':').next();
                named.extend(commands.iter().find(|name| Some(name.as_str()) == first));
            }
        }
    }
    named.into_iter().map(String::as_str).collect()
}

/// What two commands need is in a shared module.
#[test]
fn no_command_is_a_library_for_another_or_for_a_shared_module() {
    let root = repo("cli/src");
    let list = std::fs::read_to_string(root.join("commands.rs")).expect("found");
    let commands = list
        .lines()
        .filter_map(|line| Some(line.split_once(" mod ")?.1));
    let commands = Vec::from_iter(commands.map(|name| name.replace(';', "")));
    for import in [
        "use crate::commands::lock::information;",
        "use crate::{Error, lock};",
        "use super::lock::information;",
    ] {
        assert_eq!(commands_named(import, 2, &commands), ["lock"], "{import}");
    }
    let mut wrong = Vec::new();
    for (file, text) in sources("cli/src") {
        let module = file.strip_prefix(&root).expect("below").with_extension("");
        let module = Vec::from_iter(module.iter().filter_map(|part| part.to_str()));
        if is_test(&file) || ABOVE_COMMANDS.contains(&module[0]) {
            continue;
        }
        let own = module.get(1).filter(|_| module[0] == "commands");
        let named = commands_named(&text, module.len(), &commands);
        for command in named.iter().filter(|command| Some(*command) != own) {
            wrong.push(format!("{} uses {command}", file.display()));
        }
    }
    assert_eq!(wrong, [""; 0]);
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
