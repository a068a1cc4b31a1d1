//! The groups and examples of `--help`.

use clap::CommandFactory as _;
use ipamctl::command_line::Cli;
use ipamctl::help::GROUPS;

use crate::support::shell::{folder, run};

fn visible_commands() -> Vec<String> {
    let root = Cli::command();
    let visible = root.get_subcommands().filter(|c| !c.is_hide_set());
    visible.map(|command| command.get_name().into()).collect()
}

#[test]
fn every_command_is_in_one_group() {
    for option in ["-h", "--help"] {
        let (help, _, _) = run(&[option]);
        let groups = help.split("\n\n").filter(|p| p.starts_with("Commands to "));
        let lines = groups.flat_map(str::lines);
        let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut listed: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
        let mut all = visible_commands();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all, "add the command to cli/src/help.rs:\n{help}");
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    }
}

#[test]
fn every_command_has_examples_that_parse() {
    let (overview, _, _) = run(&["--help"]);
    for name in visible_commands() {
        assert!(overview.contains(&format!("$ ipamctl {name}")), "{name}");
        for option in ["-h", "--help"] {
            let (help, _, _) = run(&[&name, option]);
            let (_, examples) = help.split_once("\nExamples:\n").expect(&name);
            for example in examples.lines() {
                let words = shlex::split(example).expect("words");
                assert_eq!(words[..2], ["ipamctl", &name]);
                let parsed = Cli::command().try_get_matches_from(&words);
                parsed.unwrap_or_else(|e| panic!("{example}: {e}"));
            }
        }
    }
}

#[test]
fn no_example_writes_without_a_question() {
    for example in GROUPS.iter().flat_map(|group| group.examples) {
        let mut words = example.split(' ');
        assert!(!words.any(|w| ["--yes", "-y", "--force"].contains(&w)));
    }
}

#[test]
fn manual_pages_have_the_examples() {
    let (_dir, path) = folder();
    assert_eq!(run(&["man", path.to_str().expect("text")]).2, Some(0));
    let page = std::fs::read_to_string(path.join("ipamctl-explain.1")).expect("a page");
    assert!(page.contains("ipamctl explain 10.48.0.43"), "{page}");
}
