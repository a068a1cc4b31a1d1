//! Every command that the programs, the status page or an alert suggest is a valid command line.
//!
//! A suggestion stands between backticks, or indented on a line of its own. So a text that only
//! names a command leaves out the name of the program.

mod outputs;
mod sources;

use std::collections::BTreeMap;
use std::process::Command;

use clap::Parser as _;
use ipam_tests::control_plane::tool;
use ipam_tests::terminal::{PROGRAMS, command_lines, starts_a_command};
use ipamctl::command_line::Cli;

/// Stands for a part of a command that a program fills in.
const COMPUTED: &str = "COMPUTED";
/// One of these must fit in its place.
const SAMPLES: [&str; 5] = ["1", "10.0.0.1", "10.0.0.0/24", "10.0.0.0/24@26", ""];
/// Words that a reader replaces, each with an example.
const PLACEHOLDERS: [(&str, &str); 4] = [
    ("ADDRESS", "10.0.0.1"),
    ("CIDR", "10.0.0.0/24"),
    ("NAME", "a"),
    ("NUMBER", "2"),
];

/// Suggested commands, each with a place at which it was seen.
type Suggestions = BTreeMap<String, String>;

/// Returns the commands between backticks, which may be folded.
fn inline_commands(text: &str) -> Vec<String> {
    let spans = text.split('`').skip(1).step_by(2);
    let unfolded = spans.map(|span| Vec::from_iter(span.split_whitespace()).join(" "));
    unfolded.filter(|span| starts_a_command(span)).collect()
}

/// Returns the words of each program that a line for a shell calls.
fn calls(line: &str) -> Vec<Vec<String>> {
    if let Some((before, rest)) = line.split_once("$(")
        && let Some((inner, after)) = rest.split_once(')')
    {
        return [calls(inner), calls(&format!("{before}{COMPUTED}{after}"))].concat();
    }
    let words = shlex::split(&line.replace("\\\n", ""));
    let words = words.unwrap_or_else(|| panic!("a quote does not end: {line}"));
    let parts = words.split(|word| ["|", "&&", "||", ";", ">", "<"].contains(&word.as_str()));
    let mut calls = Vec::from_iter(parts.map(<[String]>::to_vec));
    calls.retain(|words| words.first().is_some_and(|w| PROGRAMS.contains(&&**w)));
    calls
}

/// Parses a call of `ipamctl`, with examples in the place of its placeholders.
fn parse(words: &[String]) -> Result<(), clap::Error> {
    if let Some(at) = words.iter().position(|word| word.contains(COMPUTED)) {
        let results = SAMPLES.map(|sample| {
            let mut words = words.to_vec();
            words[at] = words[at].replacen(COMPUTED, sample, 1);
            words.retain(|word| !word.is_empty());
            parse(&words)
        });
        return results.into_iter().reduce(Result::or).expect("samples");
    }
    let filled = words.iter().map(|word| {
        // The placeholder may follow the name of a pool.
        let bare = word
            .trim_end_matches("...")
            .replace("=CIDR", "=10.0.0.0/24");
        let known = PLACEHOLDERS.iter().find(|(name, _)| *name == bare);
        known.map_or(bare, |(_, example)| example.to_string())
    });
    match Cli::try_parse_from(filled) {
        Err(e) if e.use_stderr() => Err(e),
        _ => Ok(()),
    }
}

/// Returns the calls of some programs in all suggestions, each with a place.
fn calls_of(programs: &[&str]) -> BTreeMap<Vec<String>, String> {
    let mut all = BTreeMap::new();
    for (line, place) in outputs::gather().into_iter().chain(sources::gather()) {
        for words in calls(&line) {
            // Only an output shows a command whose name is computed.
            let is_named = words.get(1).is_none_or(|name| name != COMPUTED);
            if is_named && programs.contains(&words[0].as_str()) {
                all.insert(words, place.clone());
            }
        }
    }
    all
}

#[test]
fn commands_are_found_and_only_valid_ones_pass() {
    let text = "Run `ipamctl top\n  pools`, not `top`:\n  echo '{\n    }' |\n    kubectl create -f -\n\
                \x20 then:\n  ipamctl unlock\nipamctl is a program\n";
    assert_eq!(inline_commands(text), ["ipamctl top pools"]);
    let lines = command_lines(text);
    let calls_of_lines = Vec::from_iter(lines.iter().flat_map(|line| calls(line)));
    let want = [
        &["kubectl", "create", "-f", "-"][..],
        &["ipamctl", "unlock"],
    ];
    assert_eq!(calls_of_lines, want);

    for (line, is_valid) in [
        ("ipamctl release", false),
        ("ipamctl release ADDRESS...", true),
        ("ipamctl release $(ipamctl check -o name)", true),
        ("ipamctl release $(ipamctl check --leaked)", false),
        ("ipamctl configure --max-blocks-per-host", false),
        ("ipamctl configure --max-blocks-per-host COMPUTED", true),
        ("ipamctl top NAME", false),
    ] {
        let passes = calls(line).iter().all(|words| parse(words).is_ok());
        assert_eq!(passes, is_valid, "{line}");
    }
}

#[test]
#[ignore = "needs optimisation"]
fn ipamctl_accepts_every_suggested_command() {
    let calls = calls_of(&["ipamctl"]);
    // One from an output, one from the help, and one from an alert.
    for start in ["release --all-leaked", "simulate --", "top namespaces"] {
        let is_found = calls.keys().any(|w| w[1..].join(" ").starts_with(start));
        assert!(is_found, "`ipamctl {start}` is suggested nowhere");
    }
    let mut refused = Vec::new();
    for (words, place) in calls {
        if let Err(e) = parse(&words) {
            refused.push(format!("{place}: `{}`: {}", words.join(" "), e.kind()));
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
}

/// With `--help`, these programs check the names of the command and its options, and do nothing.
#[test]
#[ignore = "needs tests/tools"]
fn kubectl_and_helm_know_every_suggested_command() {
    let home = tempfile::tempdir().expect("a folder");
    let calls = calls_of(&["kubectl", "helm"]);
    assert!(
        calls
            .keys()
            .any(|words| words.join(" ").contains(" create ")),
        "{calls:?}"
    );
    let mut refused = Vec::new();
    for (words, place) in calls {
        let arguments = words[1..].iter().take_while(|word| *word != "--");
        let mut program = Command::new(tool(&words[0]));
        program.args(arguments.map(|word| word.replace(COMPUTED, "0")));
        // An option whose value is computed would take the first for its value.
        program.args(["--help", "--help"]);
        let done = program.env_clear().env("HOME", home.path()).output();
        let done = done.expect("runs");
        if !done.status.success() {
            let error = String::from_utf8_lossy(&done.stderr);
            refused.push(format!("{place}: `{}`: {error}", words.join(" ")));
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
}
