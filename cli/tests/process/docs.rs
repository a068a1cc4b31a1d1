//! The documentation of the commands, and the schema of their output.

use clap::{Command, CommandFactory as _};
use ipamctl::command::Cli;
use serde_json::Value;

use crate::shell::{GROUPS, NOW, run};

/// Commands of calicoctl, the corresponding command of `ipamctl`, and how they differ.
const CALICOCTL: [(&str, &str, &str); 14] = [
    (
        "calicoctl ipam show",
        "ipamctl show",
        "Leaked and cooling addresses do not count as in use.",
    ),
    (
        "calicoctl ipam show --show-blocks",
        "ipamctl show --show-blocks",
        "Also shows owner, affinity and age.",
    ),
    (
        "calicoctl ipam show --ip=10.0.0.1",
        "ipamctl show --ip=10.0.0.1",
        "`ipamctl explain 10.0.0.1` also shows the evidence.",
    ),
    (
        "calicoctl ipam show --show-borrowed",
        "ipamctl show --show-borrowed",
        "",
    ),
    (
        "calicoctl ipam show --show-configuration",
        "ipamctl show --show-configuration",
        "",
    ),
    (
        "calicoctl ipam check",
        "ipamctl check",
        "Exits with 2 if there are problems. Also judges virtual machines, IPv6 tunnels and secondary addresses.",
    ),
    (
        "calicoctl ipam check --show-all-ips",
        "ipamctl check --show-all-ips",
        "",
    ),
    (
        "calicoctl ipam check -o report.json",
        "ipamctl check --report report.json",
        "Both programs accept the report of the other.",
    ),
    (
        "calicoctl ipam release --ip=10.0.0.1",
        "ipamctl release 10.0.0.1",
        "Refuses addresses that are in use.",
    ),
    (
        "calicoctl ipam release --from-report=report.json",
        "ipamctl release --from-report=report.json",
        "Judges every address again before its release.",
    ),
    (
        "calicoctl ipam configure --strictaffinity=true",
        "ipamctl configure --strictaffinity=true",
        "",
    ),
    (
        "calicoctl ipam split 4 --name=pool",
        "ipamctl split pool 4",
        "Checks all arguments before the first write, and finishes an interrupted split.",
    ),
    (
        "calicoctl datastore migrate lock",
        "ipamctl lock",
        "Records who has locked the datastore, and why.",
    ),
    (
        "calicoctl datastore migrate unlock",
        "ipamctl unlock",
        "Shows who had locked the datastore, and why.",
    ),
];

const INTRODUCTION: &str = "\
# ipamctl

`ipamctl` inspects and repairs the IP address management of a Calico cluster.
It reads a live cluster, or files that `ipamctl collect` or `kubectl get -o yaml` has written.
Installed under the name `kubectl-ipam`, it is also available as `kubectl ipam`.

This page is generated from the program.

## First steps

| Question | Command |
|---|---|
| Are there leaked addresses or inconsistencies? | `ipamctl check` |
| Why does a pod not get an address? | `ipamctl stuck` |
| Who has this address, and why is it not free? | `ipamctl explain 10.48.7.10` |
| What keeps the blocks of a deleted node? | `ipamctl explain node-17` |
| Which pools are full? | `ipamctl show` |
| Who uses the addresses? | `ipamctl top namespaces` |
| What does the operator do? | `ipamctl status` |
| How are all leaked addresses released without the operator? | `ipamctl release $(ipamctl check --only leaked -o name)` |

With `-o json` or `-o yaml`, all commands but `collect` and `completion` print a list with `apiVersion`, `kind` and `items`.
[ipamctl.schema.json](ipamctl.schema.json) describes the items.
[Scripts for release 251a9ad](#scripts-for-release-251a9ad) describes further, deprecated keys.

| Exit status | Meaning |
|---|---|
| 0 | The command succeeded and found no problem. |
| 1 | The command failed, or its arguments are invalid. |
| 2 | The command found problems, or refused a part of the request. |

## Scripts for release 251a9ad

With `-o json`, three commands also print the top-level keys of release 251a9ad, with the values of that release.
New scripts should read `items`.

| Command | Further keys |
|---|---|
| `check`, without `--watch` | `allocations` has every allocated address, in address order, and `findings` has the findings. Filters apply to both, so `--only findings` shortens the output for a large cluster. |
| `explain ADDRESS` | The explanation, with `when`, `held` and `reportedBy`. `rule` is the old id of the rule, or its name if the rule is newer. |
| `show --ip` | `ip`, `state`, `block`, `handle`, `active` and `alternate`. A leaked address has the state `in use`. |

In that release, `show -o json` printed an array of pools, in which `inUse` included leaked addresses.
The environment variable `IPAM_OPERATOR_COMPATIBILITY=251a9ad` selects this form.
Any other value that is not empty is an error.

`check`, `explain` and `show` also accept several files after one `--from`, as in `ipamctl check --from *.yaml`.

## For users of calicoctl

| calicoctl | ipamctl | Difference |
|---|---|---|
";

/// Formats the help of a command as Markdown.
fn section(command: &mut Command) -> String {
    let name = command.get_name().to_owned();
    let help = command.render_long_help().to_string();
    let help: Vec<&str> = help.lines().map(str::trim_end).collect();
    format!(
        "### {name}\n\n```text\n{}\n```\n",
        help.join("\n").trim_end()
    )
}

#[test]
fn documentation_is_up_to_date() {
    let mut text = INTRODUCTION.to_owned();
    for (theirs, ours, difference) in CALICOCTL {
        let args = ours.split_whitespace();
        Cli::command()
            .try_get_matches_from(args)
            .unwrap_or_else(|e| panic!("{ours}: {e}"));
        text += &format!("| `{theirs}` | `{ours}` | {difference} |\n");
    }
    text += "\n## Commands\n\n";
    let mut root = Cli::command().bin_name("ipamctl");
    root.build();
    let commands = root
        .get_subcommands_mut()
        .filter(|c| !c.is_hide_set() && c.get_name() != "help");
    text += &commands.map(section).collect::<Vec<_>>().join("\n");
    ipam_tests::golden::golden([
        ("docs/ipamctl.md", text),
        (
            "docs/ipamctl.schema.json",
            format!("{:#}\n", ipamctl::schema::schema()),
        ),
    ]);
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

#[test]
fn output_matches_the_schema() {
    let schema = ipamctl::schema::schema();
    for command in [
        "check --show-all-ips",
        "show --blocks",
        "show --node node-a",
        "show --ip 10.48.7.13",
        "show --borrowed",
        "show --configuration",
        "explain 10.48.7.12",
        "explain 192.0.2.1",
        "explain node-gone",
        "stuck",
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
