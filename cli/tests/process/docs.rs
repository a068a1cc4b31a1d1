//! The documentation of the commands, and the schema of their output.

use clap::error::ErrorKind;
use clap::{Arg, CommandFactory as _};
use ipam_tests::golden::{golden, golden_tables};
use ipamctl::command::Cli;
use serde_json::Value;

use crate::shell::{GROUPS, NOW, repo, run};

const PAGE: &str = "docs/ipamctl.md";

/// Returns the cells of an option or argument in a table: its form and its meaning.
fn cells(arg: &Arg) -> String {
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
    [form, meaning].map(|c| c.replace('|', "\\|")).join(" | ")
}

#[test]
fn every_option_is_documented_once() {
    let mut root = Cli::command();
    root.build();
    let commands = root.get_subcommands();
    let commands: Vec<_> = commands
        .filter(|command| !command.is_hide_set() && command.get_name() != "help")
        .collect();
    let mut options: Vec<(String, Vec<&str>)> = Vec::new();
    for command in &commands {
        let args = command.get_arguments();
        for arg in args.filter(|arg| !arg.is_hide_set() && arg.get_id() != "help") {
            let cells = cells(arg);
            match options.iter_mut().find(|(known, _)| *known == cells) {
                Some((_, users)) => users.push(command.get_name()),
                None => options.push((cells, vec![command.get_name()])),
            }
        }
    }
    let mut shared = String::from("| Option | Meaning | Commands |\n|---|---|---|\n");
    let mut own = String::from("| Command | Option | Meaning |\n|---|---|---|\n");
    for (cells, users) in options {
        let names = commands.iter().map(|command| command.get_name());
        let others: Vec<&str> = names.filter(|name| !users.contains(name)).collect();
        match users[..] {
            [command] => own += &format!("| {command} | {cells} |\n"),
            _ if others.is_empty() => shared += &format!("| {cells} | all |\n"),
            _ if others.len() * 2 < users.len() => {
                shared += &format!("| {cells} | all but {} |\n", others.join(", "));
            }
            _ => shared += &format!("| {cells} | {} |\n", users.join(", ")),
        }
    }
    golden_tables(PAGE, &[("shared options", shared), ("other options", own)]);
}

/// The examples with output run in `runbooks.rs`.
#[test]
fn inline_commands_of_the_page_are_valid() {
    let text = std::fs::read_to_string(repo(PAGE)).expect("found");
    // The generated tables name options without their values.
    let parts = text.split("<!-- ");
    let text: String = parts.filter(|part| !part.starts_with("table")).collect();
    let prose: String = text.split("\n```").step_by(2).collect();
    let spans = prose.split('`').skip(1).step_by(2);
    for span in spans.filter(|span| span.starts_with("ipamctl ")) {
        let words: Vec<&str> = span.split_whitespace().collect();
        if let Err(e) = Cli::command().try_get_matches_from(&words) {
            let only_named = words.len() == 2 && e.kind() == ErrorKind::MissingRequiredArgument;
            assert!(only_named, "{span}: {e}");
        }
    }
}

#[test]
fn the_readme_begins_with_doctor_and_its_screen() {
    let text = std::fs::read_to_string(repo("README.md")).expect("found");
    let (_, commands) = text.split_once("```sh\n").expect("commands");
    let first = commands.lines().next().expect("a command");
    let arguments = first.strip_prefix("cargo run -p ipamctl -- ");
    let arguments = Vec::from_iter(arguments.expect("a call of ipamctl").split(' '));
    assert_eq!(arguments[0], "doctor");
    let (screen, notes, status) = run(&arguments);
    assert_eq!((notes.as_str(), status), ("", Some(2)));
    let (before, rest) = text.split_once("```text\n").expect("a screen");
    let (_, after) = rest.split_once("```").expect("an end");
    golden([("README.md", format!("{before}```text\n{screen}```{after}"))]);
}

#[test]
fn schema_is_up_to_date() {
    let schema = format!("{:#}\n", ipamctl::schema::schema());
    golden([("docs/ipamctl.schema.json", schema)]);
}

/// Checks a value against the parts of JSON schema that the schema of the program uses.
fn check(value: &Value, schema: &Value, root: &Value) -> Result<(), String> {
    if let Some(name) = schema["$ref"].as_str() {
        let target = root
            .pointer(&name[1..])
            .ok_or(format!("{name} is not defined"))?;
        return check(value, target, root);
    }
    for list in ["oneOf", "anyOf"] {
        if let Some(options) = schema[list].as_array() {
            let errors: Vec<String> = options
                .iter()
                .filter_map(|option| check(value, option, root).err())
                .collect();
            if errors.len() == options.len() {
                return Err(errors.join("; "));
            }
        }
    }
    if let Some(constant) = schema.get("const")
        && constant != value
    {
        return Err(format!("{value} is not {constant}"));
    }
    let kinds: Vec<&str> = match &schema["type"] {
        Value::Array(kinds) => kinds.iter().filter_map(Value::as_str).collect(),
        kind => kind.as_str().into_iter().collect(),
    };
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    if !kinds.is_empty() && !kinds.contains(&kind) {
        return Err(format!("{value} is not of type {kinds:?}"));
    }
    for item in value.as_array().into_iter().flatten() {
        check(item, schema.get("items").unwrap_or(&Value::Null), root)?;
    }
    if let (Some(object), Some(known)) = (value.as_object(), schema["properties"].as_object()) {
        for name in schema["required"].as_array().into_iter().flatten() {
            let name = name.as_str().unwrap_or_default();
            object.get(name).ok_or(format!("{name} is missing"))?;
        }
        for (name, value) in object {
            let schema = known.get(name).ok_or(format!("{name} is not described"))?;
            check(value, schema, root).map_err(|e| format!("{name}: {e}"))?;
        }
    }
    Ok(())
}

/// Asserts that the schema describes the result of a command.
pub fn assert_described(value: &Value) {
    let schema = ipamctl::schema::schema();
    check(value, &schema, &schema).unwrap_or_else(|e| panic!("{e}: {value:#}"));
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
