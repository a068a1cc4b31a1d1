//! The commands in what `ipamctl` prints about clusters in all kinds of trouble, and in its help.

use clap::CommandFactory as _;
use ipam_tests::lab::cluster::{Cluster, annotated};
use ipamctl::command_line::Cli;
use serde_json::{Value, json};

use super::{Suggestions, command_lines, inline_commands};
use crate::support::shell::{NOW, dump, example, ipamctl, name, result};

/// The commands that read a dump. The names are those of [`troubles`].
const COMMANDS: [&str; 12] = [
    "doctor",
    "check",
    "stuck",
    "room",
    "show",
    "show --node a",
    "top nodes",
    "explain 10.0.0.1",
    "explain pod/ns/w",
    "explain node/a",
    "drain p",
    "simulate --add-nodes 3",
];

/// Returns clusters with the node `a`, most of them with the pool `p` and the waiting pod `w`.
fn troubles() -> Vec<(&'static str, Cluster)> {
    let nodes = Cluster::new("v3.32.0").node("a").node("b");
    let pool = nodes.clone().pool("p", "10.0.0.0/28");
    let half = pool.clone().used("10.0.0.0/29", "a", 8);
    let roomy = pool.clone().used("10.0.0.0/29", "a", 2);
    let gone = |n| json!({"namespace": "ns", "pod": format!("gone-{n}"), "node": "a"});
    let leaked = pool.block("10.0.0.0/29", "a", &Vec::from_iter((0..8).map(gone)));
    let configured = |spec| half.clone().change("IPAMConfig", json!({ "spec": spec }));
    let locked = json!({"spec": {"datastoreReady": false}});
    let changed_pool = |spec| roomy.clone().change("IPPool", json!({ "spec": spec }));
    let waiting = [
        ("leaks", leaked.used("10.0.0.8/29", "b", 8)),
        ("full", half.clone().used("10.0.0.8/29", "b", 8)),
        ("strict", half.clone().strict().used("10.0.0.8/29", "b", 1)),
        (
            "limit",
            configured(json!({"strictAffinity": true, "maxBlocksPerHost": 1})),
        ),
        (
            "no claims",
            configured(json!({"strictAffinity": true, "autoAllocateBlocks": false})),
        ),
        ("invalid", configured(json!({"maxBlocksPerHost": 1}))),
        ("no pool", nodes.used("10.0.0.0/29", "a", 2)),
        ("disabled", changed_pool(json!({"disabled": true}))),
        ("selector", changed_pool(json!({"nodeSelector": "has(x)"}))),
        ("bad selector", changed_pool(json!({"nodeSelector": "(("}))),
        ("locked", roomy.clone().change("ClusterInformation", locked)),
        ("room", roomy.clone()),
    ];
    let mut all = Vec::from(waiting.map(|(name, cluster)| (name, cluster.waiting("w", "a"))));
    let waits = roomy.clone().waiting("w", "a");
    let misnamed = annotated("ipv4pools", r#"["q"]"#);
    let fixed = annotated("ipAddrs", r#"["10.0.0.1"]"#);
    all.extend([
        ("pod's pool", waits.clone().with(misnamed.clone())),
        ("namespace's", waits.clone().change("Namespace", misnamed)),
        ("fixed", waits.with(fixed)),
        ("used twice", roomy.clone().pod("w", "a", "10.0.0.1")),
        ("unallocated", roomy.clone().pod("w", "a", "10.0.0.5")),
        ("second pool", roomy.pool("q", "10.1.0.0/24")),
        ("example", Cluster(example())),
    ]);
    all
}

pub fn gather() -> Suggestions {
    let mut found = Suggestions::new();
    for (trouble, cluster) in troubles() {
        let file = dump(&cluster.0);
        for command in COMMANDS {
            let mut args = Vec::from_iter(command.split(' '));
            args.extend(["--from", name(&file), "--now", NOW]);
            let place = format!("{command} on {trouble:?}");
            let text = printed(&args);
            assert!(!text.contains("Usage:"), "{place}: {text}");
            add(&mut found, &text, &place);
            // The text of `doctor` and `check` leaves out the lesser problems.
            if ["doctor", "check"].contains(&command) {
                args.extend(["-o", "json"]);
                let (json, ..) = result(&ipamctl(&args).output().expect("runs"));
                let json = serde_json::from_str(&json).unwrap_or_default();
                add_json(&mut found, &json, &place);
            }
        }
    }
    add(&mut found, &printed(&["--help"]), "--help");
    for command in Cli::command().get_subcommands() {
        let args = [command.get_name(), "--help"];
        add(&mut found, &printed(&args), &args.join(" "));
    }
    found
}

/// Returns both streams of a call, folded for a terminal of 80 columns.
fn printed(args: &[&str]) -> String {
    let output = ipamctl(args).env("COLUMNS", "80").output();
    let (out, notes, _) = result(&output.expect("runs"));
    out + &notes
}

fn add(found: &mut Suggestions, text: &str, place: &str) {
    // A folded sentence may have a line that begins inside backticks.
    let outside: String = text.split('`').step_by(2).collect();
    let commands = [inline_commands(text), command_lines(&outside)].concat();
    for command in commands {
        if !command.contains("[OPTIONS]") {
            found.insert(command, place.into());
        }
    }
}

fn add_json(found: &mut Suggestions, value: &Value, place: &str) {
    match value {
        Value::String(text) => add(found, &format!(" {text}"), place),
        Value::Array(items) => items.iter().for_each(|v| add_json(found, v, place)),
        Value::Object(fields) => fields.values().for_each(|v| add_json(found, v, place)),
        _ => {}
    }
}
