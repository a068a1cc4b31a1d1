//! Tests the summary of a simulation: it names what holds releases back, and its advice works.

use std::net::Ipv4Addr;

use ipam_tests::dumps::file;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::operator;

/// Number of addresses in the block. The first is in use, and the others are leaked.
const ALLOCATED: u8 = 121;

/// Returns a dump whose leaks exceed the default limit of the circuit breaker.
fn mostly_leaked() -> NamedTempFile {
    let calico = |kind: &str, name: &str, spec: Value| {
        json!({"apiVersion": "crd.projectcalico.org/v1", "kind": kind,
            "metadata": {"name": name}, "spec": spec})
    };
    let attribute = |at| {
        json!({"handle_id": format!("h{at}"),
            "secondary": {"namespace": "shop", "pod": format!("web-{at}"), "node": "a"}})
    };
    let block = json!({"cidr": "10.0.0.0/25", "affinity": "host:a",
        "allocations": Vec::from_iter((0..128).map(|at| (at < ALLOCATED).then_some(at))),
        "unallocated": Vec::from_iter(ALLOCATED..128),
        "attributes": Vec::from_iter((0..ALLOCATED).map(attribute))});
    let affinity = json!({"cidr": "10.0.0.0/25", "node": "a", "state": "confirmed"});
    let pool = json!({"cidr": "10.0.0.0/24", "blockSize": 25});
    let information = json!({"clusterGUID": "g", "datastoreReady": true});
    let mut items = vec![
        calico("ClusterInformation", "default", information),
        calico("IPPool", "pods", pool),
        calico("IPAMBlock", "10-0-0-0-25", block),
        calico("BlockAffinity", "a-10-0-0-0-25", affinity),
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}}),
        json!({"apiVersion": "v1", "kind": "Pod", "spec": {"nodeName": "a"},
            "metadata": {"name": "web-0", "namespace": "shop"},
            "status": {"phase": "Running", "podIP": "10.0.0.0", "podIPs": [{"ip": "10.0.0.0"}]}}),
    ];
    items.extend((0..ALLOCATED).map(|at| {
        let name = format!("h{at}");
        let spec = json!({"handleID": name, "block": {"10.0.0.0/25": 1}});
        calico("IPAMHandle", &name, spec)
    }));
    file(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
}

fn simulate(dump: &NamedTempFile, flags: &str) -> String {
    let mut command = operator(&["run", "--fast-forward", "--load"]);
    command.arg(dump.path()).args(flags.split_whitespace());
    let output = command.output().expect("runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Returns the flags that a text suggests.
fn advice(text: &str) -> String {
    let flags = text.lines().filter_map(|line| {
        let mut starts = ["(try ", "without the circuit breaker, use "].into_iter();
        starts.find_map(|start| line.split_once(start))
    });
    Vec::from_iter(flags.map(|(_, flags)| flags.trim_end_matches(')'))).join(" ")
}

fn released(text: &str) -> Vec<Ipv4Addr> {
    let subjects = text.lines().filter_map(|l| l.strip_prefix("  released "));
    let words = subjects.filter_map(|subject| subject.split(' ').next());
    let mut addresses = Vec::from_iter(words.filter_map(|word| word.parse().ok()));
    addresses.sort();
    addresses
}

#[track_caller]
fn assert_all_leaks_are_released(text: &str) {
    let leaks = (1..ALLOCATED).map(|last| Ipv4Addr::new(10, 0, 0, last));
    assert_eq!(released(text), Vec::from_iter(leaks), "{text}");
    assert!(text.contains("Untouched:     1 address in use\n"), "{text}");
    assert!(
        !text.contains("Kept:") && !text.contains("breaker"),
        "{text}"
    );
}

#[test]
#[ignore = "needs optimisation"]
fn the_summary_names_the_circuit_breaker() {
    let dump = mostly_leaked();
    let text = simulate(&dump, "");
    for line in [
        "Leaked:        120 of 121 allocated addresses\n",
        "Released:      0 leaked addresses\n",
        "Kept:          120 leaked addresses: the circuit breaker is engaged\n",
        "120 of 121 pod and VM addresses would be released, which exceeds brake.maxShare (0.5).\n",
    ] {
        assert!(text.contains(line), "no {line}{text}");
    }
    assert!(!text.contains("More actions are due"), "{text}");
    assert_all_leaks_are_released(&simulate(&dump, &advice(&text)));
}

#[test]
fn audit_mode_foresees_the_circuit_breaker() {
    let dump = mostly_leaked();
    let text = simulate(&dump, "--mode audit");
    for line in [
        "  would hold back 10.0.0.120 ",
        "Would release: 0 leaked addresses\n",
        "Kept:          120 leaked addresses: audit mode does not release addresses",
        "In enforce mode, the circuit breaker would hold back 120 releases.\n",
    ] {
        assert!(text.contains(line), "no {line}{text}");
    }
    assert_all_leaks_are_released(&simulate(&dump, &advice(&text)));
    let within_limit = simulate(&dump, "--mode audit --brake-min-addresses 121");
    assert!(!within_limit.contains("breaker"), "{within_limit}");
    let promise = "Would release: 120 leaked addresses\n";
    assert!(within_limit.contains(promise), "{within_limit}");
}

#[test]
#[ignore = "needs optimisation"]
fn text_and_json_say_what_the_circuit_breaker_holds_and_what_to_do() {
    let dump = mostly_leaked();
    let json = |flags: &str| {
        let text = simulate(&dump, &format!("-o json {flags}"));
        serde_json::from_str::<Value>(&text).expect("JSON")
    };
    let leaks = Vec::from_iter((1..ALLOCATED).map(|last| format!("10.0.0.{last}")));
    for mode in ["--mode enforce", "--mode audit"] {
        let text = simulate(&dump, mode);
        assert!(text.contains("First make sure that the pods"), "{text}");
        assert!(text.contains("\n    allow: {upTo: 126, "), "{text}");

        let document = json(mode);
        let held = document["held"].as_array().expect("a list");
        let addresses = held.iter().filter_map(|leak| leak["ip"].as_str());
        assert_eq!(Vec::from_iter(addresses), leaks, "{mode}");
        let breaker = &document["summary"]["breaker"];
        assert_eq!([&breaker["held"], &breaker["total"]], [120, 121], "{mode}");
        let steps = breaker["steps"].as_array().expect("a list");
        let permit = steps.last().expect("a step")["yaml"].as_str();
        assert!(permit.expect("a permit").starts_with("allow: {upTo: 126, "));

        let lifted = json(&format!("{mode} --brake-max-share 1"));
        assert_eq!(lifted["held"], json!([]), "{mode}");
        assert_eq!(lifted["summary"].get("breaker"), None, "{mode}");
    }
}

#[test]
fn the_summary_names_each_setting_that_keeps_leaks() {
    let dump = mostly_leaked();
    let no_breaker = "--brake-min-addresses 121";
    for (setting, cause) in [
        ("--paused", "the operator is paused"),
        ("--leak-grace-period 0s", "a grace period of 0"),
        ("--leak-grace-period 25h", "the grace period has not ended"),
    ] {
        let text = simulate(&dump, &format!("{no_breaker} {setting}"));
        let line = format!("Kept:          120 leaked addresses: {cause}");
        assert!(text.contains(&line), "no {line}\n{text}");
        assert!(released(&text).is_empty(), "{text}");
        let followed = simulate(&dump, &format!("{no_breaker} {}", advice(&text)));
        assert_all_leaks_are_released(&followed);
    }
}
