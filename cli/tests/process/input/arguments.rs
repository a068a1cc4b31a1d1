//! Arguments as users type them, and text from a cluster in the output.

use clap::Parser as _;
use ipam_objects::text::is_unprintable;
use ipam_tests::lab::cluster::Cluster;
use ipamctl::command_line::Cli;
use serde_json::{Value, json};

use crate::support::cluster::Examined as _;
use crate::support::shell::{GROUPS, NOW, dump, ipamctl, name, result, run};

/// Pairs of command lines with the same meaning. `|` separates the words.
const ON_A_DUMP: [(&str, &str); 17] = [
    ("explain|10.48.7.10", "explain| 10.48.7.10/32,"),
    ("explain|10.48.7.10", "explain|10.48.7.10:8080\r"),
    ("explain|shop/web-02", "explain|pods/web-02"),
    ("explain|shop/web-02", "explain|po/web-02|-n|ns/shop"),
    ("explain|shop/web-02", "explain|shop/web-02,"),
    ("explain|node-a", "explain|Nodes/node-a "),
    ("explain|vm:vms/vm-gone", "explain|vm/vm-gone|-n|vms"),
    ("explain|vm:vms/vm-gone", "explain|vms/vm-gone"),
    ("show|--node|node-a", "show|--node= no/node-a"),
    ("show|--ip|10.48.7.10", "show|--ip|::ffff:10.48.7.10"),
    (
        "check|--pool|default-v4|--kind|leaked|--kind|handle-count|-o|json",
        "check|--pool|ippool.crd.projectcalico.org/default-v4|--kind|Leaked, handle-count|-o|JSON\r",
    ),
    (
        "check|--node|node-a|--only|leaked|--leak-grace-period|0s",
        "check|--node|nodes/node-a|--only| Leaked|--leak-grace-period|0 min",
    ),
    (
        "top|namespaces|--limit|2|--complete|Pod|--complete|Node",
        "top|NS|--limit= 2|--complete|pods, nodes",
    ),
    ("stuck|-n|shop", "stuck|-n|namespace/shop"),
    (
        "room|--node|node-a|-n|shop|--limit|1",
        "room|--node|nodes/node-a |-n|ns/shop|--limit| 1",
    ),
    ("drain|default-v4", "drain| ippool/default-v4"),
    (
        "simulate|--add-nodes|2|--disable-pool|default-v4",
        "simulate|--add-nodes|2 |--disable-pool|ippools/default-v4",
    ),
];

#[test]
#[ignore = "needs optimisation"]
fn arguments_in_any_spelling_give_the_same_result() {
    let shown = |line: &str| {
        let mut command = ipamctl(&Vec::from_iter(line.split('|')));
        command.args(["--now", NOW, "--from", GROUPS[0]]);
        result(&command.env("CALICO_API_GROUP", "").output().expect("runs"))
    };
    for (usual, typed) in ON_A_DUMP {
        let want = shown(usual);
        assert_ne!(want.2, Some(1), "{usual}: {want:?}");
        assert_eq!(shown(typed), want, "{typed:?}");
    }
}

#[test]
fn arguments_for_a_cluster_in_any_spelling_have_the_same_value() {
    let parsed = |line: &str| {
        let words = std::iter::once("ipamctl").chain(line.split('|'));
        format!("{:?}", Cli::try_parse_from(words).expect(line))
    };
    for (command, usual, typed) in [
        ("repair|--wait", "24h", "1 day"),
        ("configure|--strict-affinity", "true", "On"),
        ("configure|--ip-cooldown-seconds", "300", "5 min"),
        ("configure|--max-blocks-per-host", "4", " 4"),
        ("split|4|--cidr", "10.0.0.0/24", "10.0.0.1/24,"),
        ("status|--address", "localhost:9095", ":9095"),
        ("status|--address", "[::1]:9095", "http://[::1]:9095/leaks"),
        ("version|--api-group", "projectcalico.org/v3", "V3"),
    ] {
        let [usual, typed] = [usual, typed].map(|value| parsed(&format!("{command}|{value}")));
        assert_eq!(typed, usual);
    }
}

#[test]
fn a_refused_argument_gets_an_example() {
    for (line, example) in [
        ("repair --wait 900", "such as 15m"),
        ("check --now 2026-03-02", "such as 2026-11-29T20:35:20Z"),
        ("check --node pods/web", "node/worker-1"),
        ("check --kind lost", "such as leaked"),
        ("top nodes --limit all", "such as 0 or 20"),
        ("status --address localhost", "such as localhost:9095"),
        ("split 4 --cidr 10/8", "such as 10.0.0.0/16"),
        (
            "release 10.0.0.1,10.0.0.0/24",
            "10.0.0.0/24. Specify a single address",
        ),
        ("release ,", "such as 10.0.0.1"),
        ("show --watch 5s", "--watch=5s"),
    ] {
        let (_, why, code) = run(&Vec::from_iter(line.split(' ')));
        assert!(code == Some(1) && why.contains(example), "{line}: {why}");
    }
}

/// A name that would forge a line in green, clear the screen and start a command.
const FORGED: &str = "x;y\nFORGED \u{1b}[32m\u{9b}2J\u{85}\u{202e}";

fn forged_cluster() -> Cluster {
    let owner = json!({"namespace": FORGED, "pod": FORGED, "node": FORGED, FORGED: FORGED});
    Cluster::new("v3.32.0")
        .node("a")
        .pool(FORGED, "10.0.0.0/24")
        .used("10.0.0.8/29", "a", 1)
        .block("10.0.0.0/29", "a", &[owner])
        .waiting(FORGED, "a")
}

#[test]
fn no_command_prints_a_line_or_a_colour_from_a_name() {
    let file = dump(&forged_cluster().0);
    for command in [
        &["check"][..],
        &["check", "--node", &format!("{FORGED}!")],
        &["check", "-n", &format!("{FORGED}!")],
        &["show", "--blocks"],
        &["show", "--borrowed"],
        &["show", "--ip", "10.0.0.0"],
        &["explain", "10.0.0.0"],
        &["explain", "node/a"],
        &["top", "namespaces"],
        &["top", "pools"],
        &["stuck"],
        &["room"],
        &["drain", "10.0.0.0/24"],
        &["simulate", "--add-nodes", "1"],
    ] {
        let mut names = 0;
        for format in ["wide", "name"] {
            let further = ["-o", format, "--now", NOW, "--from", name(&file)];
            let (out, err, _) = run(&[command, &further].concat());
            for line in out.lines().chain(err.lines()) {
                let is_forged = line.starts_with("FORGED") || line.contains(is_unprintable);
                assert!(!is_forged, "{command:?}: {line:?}");
                names += line.matches("x;y").count();
            }
        }
        assert!(names > 0, "{command:?} does not show the name");
    }
}

#[test]
fn json_and_yaml_keep_a_name_exactly() {
    let file = dump(&forged_cluster().0);
    for format in ["json", "yaml"] {
        let (out, ..) = run(&["top", "pools", "-o", format, "--from", name(&file)]);
        assert!(!out.replace('\n', "").contains(is_unprintable), "{out:?}");
        let list: Value = yaml_serde::from_str(&out).expect("YAML, which JSON is too");
        assert_eq!(list["items"][0]["name"], FORGED, "{out}");
    }
}

#[test]
fn json_and_yaml_keep_a_name_with_only_one_unusual_character() {
    for c in ['\u{7f}', '\u{85}', '\u{9b}', '\u{2028}', '\u{202e}'] {
        let pool = format!("a{c}b");
        let cluster = Cluster::new("v3.32.0").pool(&pool, "10.0.0.0/24");
        let file = dump(&cluster.node("a").used("10.0.0.0/29", "a", 1).0);
        for format in ["json", "yaml"] {
            let (out, ..) = run(&["top", "pools", "-o", format, "--from", name(&file)]);
            let list: Value = yaml_serde::from_str(&out).expect("YAML");
            assert_eq!(list["items"][0]["name"], pool, "{out}");
        }
    }
}

#[test]
fn names_in_commands_are_quoted() {
    let cluster = Cluster::new("v3.32.0").node("a").pool("p", "10.0.0.0/24");
    let cluster = cluster.used("10.0.0.0/29", "a", 1);
    let (items, ..) = cluster.waiting("w;touch x", "a").run(&["stuck"]);
    let remedy = items[0]["remedy"].as_str().expect("text");
    assert!(
        remedy.contains("describe pod -n ns 'w;touch x'`"),
        "{remedy}"
    );
}
