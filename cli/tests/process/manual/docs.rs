//! The documentation of the commands, and the schema of their output.

use clap::CommandFactory as _;
use clap::error::ErrorKind;
use ipam_tests::golden::golden;
use ipamctl::command_line::Cli;
use serde_json::Value;

use crate::support::schema::check;
use crate::support::shell::{GROUPS, NOW, repo, run};

mod reference;

/// Splits a command into words. Text in double quotes is one word.
fn shell_words(command: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (index, part) in command.split('"').enumerate() {
        if index % 2 == 0 {
            words.extend(part.split_whitespace());
        } else {
            words.push(part);
        }
    }
    words
}

/// Covers the commands in prose and in blocks without output. The examples with output run in
/// `runbooks.rs` and `drain.rs`.
#[test]
fn inline_commands_of_the_pages_are_valid() {
    for page in [
        "docs/capacity.md",
        "docs/dumps.md",
        "docs/ipamctl.md",
        "docs/reference/commands.md",
    ] {
        let text = std::fs::read_to_string(repo(page)).expect("found");
        let prose: String = text.split("\n```").step_by(2).collect();
        let spans = prose.split('`').skip(1).step_by(2);
        let blocks = text.split("\n```").skip(1).step_by(2);
        let blocks = blocks.filter(|block| block.starts_with("text\n") && !block.contains("\n$ "));
        let spans = spans.chain(blocks.flat_map(str::lines));
        for span in spans.filter(|span| span.starts_with("ipamctl ")) {
            let words = shell_words(span);
            if let Err(e) = Cli::command().try_get_matches_from(&words) {
                let only_named = words.len() == 2 && e.kind() == ErrorKind::MissingRequiredArgument;
                assert!(only_named, "{page}: {span}: {e}");
            }
        }
    }
}

#[test]
fn the_readme_shows_doctor_and_its_screen() {
    let text = std::fs::read_to_string(repo("README.md")).expect("found");
    let start = text.find("cargo run --bin ipamctl -- ");
    let (head, text) = text.split_at(start.expect("a call of ipamctl"));
    let command = text.lines().next().expect("a command");
    let (_, arguments) = command.split_once(" -- ").expect("arguments");
    let arguments = Vec::from_iter(arguments.split(' '));
    assert_eq!(arguments[0], "doctor");
    let (screen, notes, status) = run(&arguments);
    assert_eq!((notes.as_str(), status), ("", Some(2)));
    let (before, rest) = text.split_once("```text\n").expect("a screen");
    let (_, after) = rest.split_once("```").expect("an end");
    let readme = format!("{head}{before}```text\n{screen}```{after}");
    golden([("README.md", readme)]);
}

#[test]
fn schema_is_up_to_date() {
    let schema = format!("{:#}\n", ipamctl::schema::schema());
    golden([("docs/ipamctl.schema.json", schema)]);
}

#[test]
fn output_matches_the_schema() {
    let schema = ipamctl::schema::schema();
    for command in [
        "check --show-all-ips",
        "show --blocks",
        "show --no-pods",
        "show --node node-a",
        "show --ip 10.48.7.13",
        "show --borrowed",
        "show --configuration",
        "explain 10.48.7.12",
        "explain 192.0.2.1",
        "explain node-gone",
        "stuck",
        "doctor",
        "room",
        "top pools",
        "top nodes",
    ] {
        let mut args: Vec<&str> = command.split_whitespace().collect();
        args.extend(["--from", GROUPS[0], "--now", NOW, "-o", "json"]);
        let (text, err, _) = run(&args);
        let value: Value =
            serde_json::from_str(&text).unwrap_or_else(|e| panic!("{command}: {e} {err}"));
        check(&value, &schema, &schema).unwrap_or_else(|e| panic!("{command}: {e}"));
        let mut unknown = value.clone();
        unknown["items"] = serde_json::json!([{"unknown": 1}]);
        assert!(check(&unknown, &schema, &schema).is_err(), "{command}");
    }
}

/// The page leaves out the lines that it does not explain.
#[test]
fn the_examples_of_the_concepts_show_lines_that_their_commands_print() {
    let text = std::fs::read_to_string(repo("docs/concepts.md")).expect("found");
    let examples = Vec::from_iter(text.split("```console\n$ ipamctl ").skip(1));
    assert!(!examples.is_empty());
    for example in examples {
        let (example, _) = example.split_once("\n```").expect("an end");
        let (arguments, shown) = example.split_once('\n').expect("an output");
        let (screen, _, _) = run(&Vec::from_iter(arguments.split(' ')));
        let mut printed = screen.lines();
        for line in shown.lines() {
            assert!(printed.any(|other| other == line), "{line}\n\n{screen}");
        }
    }
}
