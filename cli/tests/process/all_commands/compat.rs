//! Tests what `ipamctl` offers to scripts for version 251a9ad. The expected values are those that
//! this release printed.

use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::support::shell::{GROUPS, NOW, dump, example, ipamctl, name, result, run};

const VARIABLE: &str = "IPAM_OPERATOR_COMPATIBILITY";

/// Returns the JSON of a command on a file, with this value of the variable.
fn json_of(command: &str, file: &str, setting: &str) -> Value {
    let mut args: Vec<&str> = command.split_whitespace().collect();
    args.extend(["--from", file, "--now", NOW, "-o", "json"]);
    let output = ipamctl(&args).env(VARIABLE, setting).output();
    let (text, err, _) = result(&output.expect("runs"));
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{command}: {e}: {err}"))
}

fn of_example(command: &str) -> Value {
    json_of(command, GROUPS[0], "")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

#[test]
fn check_lists_all_allocations_and_findings_beside_the_items() {
    let report = of_example("check");
    let all = list(&report["allocations"]);
    assert_eq!(all.len(), 114);
    let of = |ip: &str| all.iter().find(|a| a["ip"] == ip).expect("listed");
    assert_eq!(
        of("10.48.7.10"),
        &json!({ "ip": "10.48.7.10", "block": "10.48.7.0/26", "pool": "default-v4",
            "node": "node-c", "handle": format!("k8s-pod-network.{:0>64}", "abc028"),
            "owner": "batch/leaked-2", "attributes": { "namespace": "batch", "node": "node-c",
                "pod": "leaked-2", "timestamp": "2026-11-01 08:00:00.000000000 +0000 UTC" },
            "verdict": "leaked", "why": "its pod does not exist", "when": "grace" })
    );
    for (ip, verdict, when) in [
        ("10.48.7.0", "in-use", None),
        ("10.48.7.14", "leaked", Some("vm-grace")),
        ("10.48.7.16", "cooling", None),
        ("10.48.25.128", "leaked", Some("now")),
        ("10.51.0.48", "leaked", Some("with-node")),
        ("fd00:10:48::e89", "leaked", Some("held")),
    ] {
        let found = (of(ip)["verdict"].as_str(), of(ip)["when"].as_str());
        assert_eq!(found, (Some(verdict), when), "{ip}");
    }
    let findings = list(&report["items"]).iter();
    let findings = findings
        .filter(|item| item["allocation"].is_null())
        .map(|item| {
            json!({ "kind": item["kind"], "severity": item["severity"], "object": item["object"],
            "message": item["message"] })
        });
    assert_eq!(report["findings"], findings.collect::<Value>());
    assert_eq!(report["findings"][0]["kind"], "handle-count");

    let filtered = of_example("check --only leaked --pool tunnels");
    let ips = list(&filtered["allocations"]).iter().map(|a| &a["ip"]);
    assert_eq!(Vec::from_iter(ips), ["10.51.0.48", "10.51.0.49"]);
    assert_eq!(filtered["findings"], json!([]));
    let filtered = of_example("check -n vms");
    let ips = list(&filtered["allocations"]).iter().map(|a| &a["ip"]);
    assert_eq!(Vec::from_iter(ips), ["10.48.7.13", "10.48.7.14"]);
    assert_eq!(
        of_example("check --only findings")["allocations"],
        json!([])
    );
}

/// Number of allocations that makes more batches than all threads take at once.
const MANY: u32 = 200 * 1024;

fn ip(n: u32) -> IpAddr {
    Ipv4Addr::from((10 << 24) + n).into()
}

/// Returns a dump with [`MANY`] addresses in use, whose blocks are in reverse order.
fn many_allocations() -> tempfile::NamedTempFile {
    let size = 1024;
    let block = |n: u32| {
        let cidr = format!("{}/22", ip(n * size));
        json!({ "apiVersion": "crd.projectcalico.org/v1", "kind": "IPAMBlock",
            "metadata": { "name": cidr.replace(['.', '/'], "-") },
            "spec": { "cidr": cidr, "deleted": false, "strictAffinity": false,
                "allocations": vec![0; size as usize], "unallocated": [],
                "attributes": [{ "handle_id": "windows-reserved-ipam-handle" }] } })
    };
    dump(&Vec::from_iter((0..MANY / size).rev().map(block)))
}

#[test]
#[ignore = "needs optimisation"]
fn check_lists_many_allocations_in_address_order() {
    let file = many_allocations();
    let report = json_of("check", name(&file), "");
    let ips = list(&report["allocations"]).iter().map(|a| a["ip"].clone());
    assert!(ips.eq((0..MANY).map(|n| json!(ip(n)))));
}

#[test]
fn a_pipe_that_closes_amid_the_allocations_ends_check_quietly() {
    let file = many_allocations();
    let mut command = ipamctl(&["check", "-o", "json", "--from", name(&file)]);
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("runs");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    assert!(lines.any(|line| line.expect("text").contains(r#"{"ip":"10.0.0.9","#)));
    drop(lines);
    let (_, notes, status) = result(&child.wait_with_output().expect("ends"));
    assert!(matches!(status, Some(0 | 2)), "{status:?}: {notes}");
    assert!(!notes.contains("panicked"), "{notes}");
}

#[test]
fn explain_and_show_have_the_old_keys_of_an_address() {
    let keys = ["verdict", "rule", "when", "reportedBy", "blockOwner"];
    let node = |name: &str| format!("node node-{name}");
    for (ip, want, state) in [
        (
            "10.48.7.10",
            json!(["leaked", "GCC-19", "grace", null, node("c")]),
            "in use",
        ),
        (
            "10.48.7.0",
            json!(["in-use", "GCC-14", null, "shop/web-02", node("c")]),
            "in use",
        ),
        (
            "10.48.7.7",
            json!(["in-use", "GCC-03", null, null, node("c")]),
            "in use",
        ),
        (
            "fd00:10:48::e89",
            json!(["leaked", "GCC-16", "held", null, node("a")]),
            "in use",
        ),
        (
            "10.50.0.8",
            json!(["unknown", "GCC-02", null, null, "something that is no node"]),
            "in use",
        ),
        (
            "10.48.7.16",
            json!(["not allocated, or cooling", null, null, null, node("c")]),
            "cooling down",
        ),
        (
            "192.0.2.1",
            json!(["in no block", null, null, null, null]),
            "not assigned",
        ),
    ] {
        let explained = of_example(&format!("explain {ip}"));
        assert_eq!(json!(keys.map(|key| &explained[key])), want, "{ip}");
        assert_eq!(explained["held"].is_string(), want[2] == "held", "{ip}");
        let shown = of_example(&format!("show --ip {ip}"));
        assert_eq!(shown["state"], state, "{ip}");
        for key in ["ip", "block", "handle", "active", "alternate"] {
            assert_eq!(shown.get(key), shown["items"][0].get(key), "{ip} {key}");
        }
    }
    let newer = of_example("explain 10.48.7.12");
    assert_eq!(newer["rule"], "pod-recreated", "the rule has no old id");
}

/// Release 251a9ad called such an address free, although it may be in use.
#[test]
fn old_keys_do_not_call_an_address_of_an_undecodable_block_free() {
    let mut items = example();
    let named = |o: &&mut Value| o["metadata"]["name"] == "10-48-7-0-26";
    items.iter_mut().find(named).expect("exists")["spec"]["allocations"] = json!([0]);
    let file = dump(&items);
    let of = |command| json_of(command, name(&file), "251a9ad");
    assert_eq!(of("explain 10.48.7.13")["verdict"], "unknown");
    assert_eq!(of("show --ip 10.48.7.13")["state"], "unknown");
}

#[test]
fn variable_selects_the_old_array_of_pools() {
    assert_eq!(of_example("show")["kind"], "PoolList");
    let pools = json_of("show", GROUPS[0], "251a9ad");
    assert_eq!(pools, json_of("show --show-blocks", GROUPS[0], "251a9ad"));
    assert_eq!(pools[0]["inUse"], 63, "including leaked addresses");
    assert_eq!(
        list(&pools)[5..],
        [
            json!({ "name": "tunnels", "cidr": "10.51.0.0/26", "capacity": 64, "inUse": 2,
                "cooling": 0, "reserved": 0, "available": 62, "blocks": [{ "cidr": "10.51.0.48/29",
                "capacity": 8, "inUse": 2, "cooling": 0, "reserved": 0, "available": 6 }] }),
            json!({ "name": "orphaned allocation blocks", "cidr": "0.0.0.0/0", "capacity": 0,
                "inUse": 0, "cooling": 0, "reserved": 0, "available": 0, "blocks": null }),
        ]
    );
    let mut items = example();
    items.retain(|o| o["metadata"]["name"] != "tunnels");
    let without_pool = json_of("show", name(&dump(&items)), "251a9ad");
    assert_eq!(list(&without_pool).len(), 6);
    assert_eq!(without_pool[5]["blocks"], pools[5]["blocks"]);

    let unknown = ipamctl(&["show", "--from", GROUPS[0]])
        .env(VARIABLE, "v1")
        .output();
    let why = format!("ipamctl: the variable {VARIABLE} is \"v1\", but must be 251a9ad or empty\n");
    assert_eq!(
        result(&unknown.expect("runs")),
        (String::new(), why, Some(1))
    );
}

#[test]
fn from_takes_several_files() {
    let (pods, others): (Vec<_>, Vec<_>) = example().into_iter().partition(|o| o["kind"] == "Pod");
    let files = [dump(&pods), dump(&others)];
    let said = |line: &str| {
        let words = line.split_whitespace().map(|word| match word {
            "A" => name(&files[0]),
            "B" => name(&files[1]),
            word => word,
        });
        run(&Vec::from_iter(words.chain(["--now", NOW])))
    };
    for (command, other_forms) in [
        ("check", &["check --from A B"][..]),
        ("show", &["show --from A B"]),
        ("top nodes", &["top --from A --from B nodes"]),
        (
            "explain 10.48.7.10",
            &[
                "explain 10.48.7.10 --from A B",
                "explain --from A B 10.48.7.10",
                "explain --from A --from B 10.48.7.10",
                "explain --from A 10.48.7.10 --from B",
            ],
        ),
    ] {
        let want = said(&format!("{command} --from A --from B"));
        assert_ne!(want.2, Some(1), "{}", want.1);
        for form in other_forms {
            assert_eq!(said(form), want, "{form}");
        }
    }
    let (_, err, code) = said("explain --from A --from B");
    assert!(
        code == Some(1) && err.contains("required arguments"),
        "{err}"
    );
}
