//! The generated parts of the reference of commands: an index, the shared options, and the help of
//! each command.

use clap::{Arg, Command, CommandFactory as _};
use ipam_tests::golden::golden_tables;
use ipamctl::command_line::Cli;
use ipamctl::help::{GROUPS, with_help};

/// An option that at least this number of commands have is described once, and not in each section.
const SHARED_BY: usize = 4;
const HEADER: &str = "| Option | Meaning |\n|---|---|\n";

/// Returns the row of an option or argument in a table: its form and its meaning.
fn row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("`-{short}`, "));
    let aliases = arg.get_visible_aliases().unwrap_or_default();
    let aliases = aliases.iter().map(|alias| format!(", `--{alias}`"));
    let mut form = format!("{}`{arg}`", short.unwrap_or_default());
    form.extend(aliases);

    let help = arg.get_long_help().or(arg.get_help()).expect("a help text");
    let help = help.to_string().replace('\n', " ");
    let mut meaning = format!("{}.", help.trim_end_matches('.'));
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        let values = values.iter().filter(|value| !value.is_hide_set());
        let values: Vec<&str> = values.map(|value| value.get_name()).collect();
        if !values.is_empty() {
            meaning += &format!(" Values: `{}`.", values.join("`, `"));
        }
        if let [default] = arg.get_default_values() {
            meaning += &format!(" Default: `{}`.", default.display());
        }
    }
    if let Some(variable) = arg.get_env() {
        meaning += &format!(" Variable: `{}`.", variable.display());
    }
    let [form, meaning] = [form, meaning].map(|cell| cell.replace('|', "\\|"));
    format!("| {form} | {meaning} |\n")
}

fn options(command: &Command) -> impl Iterator<Item = &Arg> {
    let all = command.get_arguments();
    all.filter(|arg| !arg.is_hide_set() && arg.get_id() != "help")
}

/// Returns the rows of the options that many commands have, the most common first.
fn shared_rows(commands: &[&Command]) -> Vec<String> {
    let mut counted: Vec<(String, usize)> = Vec::new();
    for row in commands.iter().copied().flat_map(options).map(row) {
        match counted.iter_mut().find(|(known, _)| *known == row) {
            Some((_, count)) => *count += 1,
            None => counted.push((row, 1)),
        }
    }
    counted.retain(|(_, count)| *count >= SHARED_BY);
    counted.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    counted.into_iter().map(|(row, _)| row).collect()
}

/// Returns a table of the tasks, with links to their commands.
fn index() -> String {
    let mut table = String::from("| To | Use |\n|---|---|\n");
    for group in GROUPS {
        let names = group.examples.iter().filter_map(|e| e.split(' ').next());
        let mut links = Vec::from_iter(names.map(|name| format!("[`{name}`](#{name})")));
        links.dedup();
        table += &format!("| {} | {} |\n", group.task, links.join(", "));
    }
    table
}

/// Returns a paragraph of the help in Markdown. A paragraph of several lines has commands. They are
/// marked as text, because the tests of the manual run every block that is marked `sh`.
fn paragraph(text: &str) -> String {
    if text.contains('\n') {
        format!("```text\n{text}\n```\n")
    } else {
        format!("{}\n", text.replace(". ", ".\n"))
    }
}

/// Returns the help of a command in Markdown, which only names the `shared` options. The examples
/// are omitted, because `--help` and the guides have them.
fn section(command: &Command, shared: &[String]) -> String {
    let about = command.get_about().expect("a description");
    let usage = command.clone().render_usage();
    let mut parts = vec![format!("{about}.\n"), format!("```text\n{usage}\n```\n")];

    let details = command.get_after_long_help().or(command.get_after_help());
    let details = details.map(ToString::to_string).unwrap_or_default();
    parts.extend(
        details
            .split_terminator("\n\n")
            .filter(|text| !text.starts_with("Examples:"))
            .map(paragraph),
    );

    let (common, own): (Vec<&Arg>, Vec<&Arg>) =
        options(command).partition(|arg| shared.contains(&row(arg)));
    if !own.is_empty() {
        let rows: String = own.into_iter().map(row).collect();
        parts.push(format!("{HEADER}{rows}"));
    }
    let names = Vec::from_iter(common.into_iter().filter_map(Arg::get_long));
    if !names.is_empty() {
        let names = names.join("`, `--");
        parts.push(format!("[Shared options](#shared-options): `--{names}`.\n"));
    }
    parts.join("\n")
}

#[test]
fn every_command_has_a_section_with_its_help() {
    let mut root = with_help(Cli::command(), "ipamctl").disable_help_subcommand(true);
    root.build();
    let commands = Vec::from_iter(root.get_subcommands());
    let shared = shared_rows(&commands);
    let marks = commands
        .iter()
        .map(|c| format!("help of {} ", c.get_name()));
    let marks = Vec::from_iter(marks);
    let mut parts = vec![
        ("commands by task", index()),
        ("shared options", format!("{HEADER}{}", shared.concat())),
    ];
    for (mark, command) in marks.iter().zip(commands) {
        parts.push((mark.as_str(), section(command, &shared)));
    }
    golden_tables("docs/reference/commands.md", &parts);
}
