//! A node that is not ready keeps its leaks, and every command says so.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::{Diagnosed, printed_problem};
use crate::support::fixtures::{not_ready, of_pod, two_pools};
use crate::support::lab::lab;
use crate::support::shell::{NOW, dump, folder, name, run, words};
use crate::support::wording::wording;

const TAINT: &str =
    "kubectl taint node silent node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

fn tainted(key: &str) -> Value {
    json!({"spec": {"taints": [{"key": key, "effect": "NoExecute"}]}})
}

/// A cluster whose only leak, 10.1.0.0, is on a node that is not ready. The Node is the last object.
fn silent() -> Cluster {
    two_pools()
        .block("10.1.0.0/29", "silent", &[of_pod("db", "silent")])
        .node("silent")
        .with(not_ready())
}

/// Returns the problem of a kind.
fn problem<'a>(diagnosed: &'a Diagnosed, kind: &str) -> &'a Value {
    let mut problems = diagnosed.item["problems"].as_array().into_iter().flatten();
    let found = problems.find(|problem| problem["kind"] == kind);
    found.unwrap_or_else(|| panic!("no {kind}: {:#}", diagnosed.item))
}

fn state(cluster: &Cluster) -> String {
    let (items, ..) = cluster.run(&["explain", "10.1.0.0", "--complete", "Pod"]);
    assert_eq!(items[0]["verdict"], "leaked");
    text(&items[0]["state"]).into()
}

#[test]
fn the_hold_is_a_note_with_the_ways_out_and_no_command_advises_a_release() {
    let wording = wording!();
    let diagnosed = Diagnosed::of(&silent(), &[]);
    printed_problem(problem(diagnosed.needs(&[]), "leaks"))
        .suggests(&["kubectl describe node silent", TAINT])
        .worded(&wording);
    let file = dump(&silent().complete().0);
    let further = ["--from", name(&file), "--now", NOW, "--complete", "Pod"];
    for command in [
        &["doctor", "-o", "wide"][..],
        &["check"],
        &["explain", "10.1.0.0"],
    ] {
        let said = words(&run(&[command, &further].concat()).0.replace("\\\n", ""));
        assert!(said.contains(TAINT), "{said}");
        assert!(!said.contains("ipamctl release"), "{said}");
    }
    let names = ["check", "--only", "leaked", "-o", "name"];
    assert_eq!(run(&[&names[..], &further].concat()).0, "");
}

#[test]
fn only_the_taints_of_a_machine_that_is_off_end_the_hold() {
    for (key, want) in [
        ("node.kubernetes.io/unreachable", "node-not-ready"),
        ("node.kubernetes.io/out-of-service", "grace"),
        ("node.cloudprovider.kubernetes.io/shutdown", "grace"),
    ] {
        assert_eq!(state(&silent().with(tainted(key))), want, "{key}");
    }
}

#[test]
fn the_hold_covers_a_node_that_the_plugin_knows_by_another_name() {
    let owners = [of_pod("db", "short"), of_pod("web", "short")];
    let cluster = two_pools()
        .block("10.1.0.0/29", "short", &owners)
        .pod("web", "short.example.com", "10.1.0.1")
        .node("short.example.com");
    assert_eq!(state(&cluster.clone().with(not_ready())), "node-not-ready");
    assert_ne!(state(&cluster), "node-not-ready");
}

#[test]
fn the_hold_covers_the_other_name_of_a_node_whose_last_pod_is_gone() {
    for (recorded, node, is_held) in [
        ("short", "short.example.com", true),
        ("Short.example.com", "short", true),
        ("short.one.example", "short.two.example", false),
        ("short", "shorter", false),
    ] {
        let cluster = two_pools().block("10.1.0.0/29", recorded, &[of_pod("db", recorded)]);
        let state = state(&cluster.node(node).with(not_ready()));
        assert_eq!(state == "node-not-ready", is_held, "{recorded}: {state}");
    }
}

#[test]
fn the_hold_is_a_problem_if_pods_lack_room() {
    let cluster = Cluster::new("v3.32.0")
        .pool("p", "10.1.0.0/28")
        .node("a")
        .used("10.1.0.8/29", "a", 8)
        .block("10.1.0.0/29", "silent", &vec![of_pod("db", "silent"); 8])
        .waiting("new", "a")
        .node("silent")
        .with(not_ready());
    let diagnosed = Diagnosed::of(&cluster, &[]);
    assert_eq!(problem(&diagnosed, "leaks")["needsPerson"], true);
    assert!(!diagnosed.item.to_string().contains("ipamctl release"));
}

#[test]
fn a_pod_that_waits_for_its_kept_fixed_address_gets_the_ways_out() {
    let fixed = annotated("ipAddrs", r#"["10.1.0.0"]"#);
    let diagnosed = Diagnosed::of(&silent().waiting("db", "a").with(fixed), &[]);
    let waiting = problem(&diagnosed, "fixed-address").to_string();
    assert!(waiting.contains(TAINT), "{waiting}");
    assert!(!diagnosed.item.to_string().contains("ipamctl release"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_leak_is_released_only_after_the_taint_which_a_dump_keeps() {
    let lab = lab(silent().block("10.1.0.8/29", "a", &[of_pod("old", "a")])).await;
    lab.patch("/api/v1/nodes/silent/status", not_ready()).await;
    let (_folder, path) = folder();
    let file = path.join("dump.yaml").display().to_string();
    let state_in_dump = || {
        lab.session(&[&format!("collect {file}")]);
        let explained = run(&["explain", "10.1.0.0", "-o", "json", "--from", &file]).0;
        let explained: Value = serde_json::from_str(&explained).expect("JSON");
        std::fs::remove_file(&file).expect("written");
        text(&explained["items"][0]["state"]).to_owned()
    };
    let all = "release --all-leaked --yes --second-read-after 0s";
    let (said, gone) = lab.released(&[all, "release --yes --force 10.1.0.0"]).await;
    assert_eq!(gone, ["10.1.0.8"], "{said}");
    assert!(words(&said).contains("its node is not ready"), "{said}");
    assert_eq!(state_in_dump(), "node-not-ready");

    let off = tainted("node.kubernetes.io/out-of-service");
    lab.patch("/api/v1/nodes/silent", off).await;
    assert_eq!(state_in_dump(), "grace");
    let (said, gone) = lab.released(&[all]).await;
    assert_eq!(gone, ["10.1.0.0"], "{said}");
}
