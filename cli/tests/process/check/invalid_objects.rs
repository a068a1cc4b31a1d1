//! Dumps with a certain problem, and what `check` output about it.

use ipam_tests::lab::cluster::Cluster;
use ipam_tests::lab::objects::{calico, node, pod};
use serde_json::{Value, json};

use crate::support::cluster::Examined as _;
use crate::support::fixtures::{of_pod, roomy};
use crate::support::printed::Printed;
use crate::support::shell::{NOW, dump, name, run};
use crate::support::wording::wording;

fn block(allocations: Value, unallocated: Value, attributes: Value) -> Value {
    let spec = json!({
        "cidr": "10.0.0.0/30", "affinity": "host:n", "strictAffinity": false, "deleted": false,
        "allocations": allocations, "unallocated": unallocated, "attributes": attributes,
    });
    calico("IPAMBlock", "10-0-0-0-30", spec)
}

/// Returns the output of `check` with all addresses, and the kind of each problem by object.
fn checked(items: &[Value]) -> (String, Vec<(String, String)>) {
    let file = dump(items);
    let args = [
        "check",
        "--show-all-ips",
        "-o",
        "json",
        "--from",
        name(&file),
        "--now",
        NOW,
    ];
    let (text, err, code) = run(&args);
    assert!(matches!(code, Some(0 | 2)), "{err}");
    let list: Value = serde_json::from_str(&text).expect("JSON");
    let text_of = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let items = list["items"].as_array().expect("a list").iter();
    let kinds = items.map(|item| (text_of(&item["object"]), text_of(&item["kind"])));
    (text, kinds.collect())
}

#[test]
fn invalid_blocks_are_reported() {
    let none = json!([null, null, null, null]);
    let one = json!([0, null, null, null]);
    for (block, problem) in [
        (block(none.clone(), json!([0, 1, 2, 3]), json!([])), ""),
        (
            block(json!([99, null, null, null]), json!([1, 2, 3]), json!([])),
            "bad-object",
        ),
        (
            block(json!([-1, null, null, null]), json!([1, 2, 3]), json!([])),
            "bad-object",
        ),
        (
            block(none.clone(), json!([0, 1, 2]), json!([{}])),
            "block-invalid",
        ),
        (
            block(
                one.clone(),
                json!([1, 2, 3]),
                json!([{"releasedAt": "2026-11-29T20:36:20Z"}]),
            ),
            "block-invalid",
        ),
        (
            block(none.clone(), json!([0, 1, 1, 2, 3]), json!([])),
            "any",
        ),
        (
            block(
                json!([null, 0, null, null]),
                json!([0, 1, 2, 3]),
                json!([{}]),
            ),
            "any",
        ),
        (
            block(
                json!([null, 0, null, null]),
                json!([0, 2, 3, 99]),
                json!([{}]),
            ),
            "any",
        ),
        (
            block(json!([0, 0, null, null]), json!([2]), json!([{}])),
            "any",
        ),
        (
            block(json!([0]), json!([1, 2, 3]), json!([{}])),
            "bad-object",
        ),
    ] {
        let (text, kinds) = checked(std::slice::from_ref(&block));
        let invalid = ["bad-object", "block-invalid"];
        let found = kinds
            .iter()
            .find(|(_, kind)| invalid.contains(&kind.as_str()));
        let found = found.map_or("", |(_, kind)| kind.as_str());
        assert!(
            if problem == "any" {
                !found.is_empty()
            } else {
                found == problem
            },
            "{block}: {found:?} instead of {problem:?}: {text}"
        );
    }
}

#[test]
fn an_attribute_that_no_address_uses_is_no_finding() {
    let freed_by_hand = json!({"handle_id": "gone", "secondary": of_pod("gone", "a")});
    let released_ahead = json!({"releasedAt": "2026-11-29T21:00:00Z"});
    for attribute in [freed_by_hand, released_ahead] {
        let cluster = roomy()
            .complete()
            .block("10.0.0.8/29", "a", &[])
            .spec(json!({"attributes": [attribute]}));
        cluster.finds(0, &[]);
        let loses_address = cluster.spec(json!({"unallocated": [1, 2, 3, 4, 5, 6, 7]}));
        loses_address.finds(2, &["block-invalid"]);
    }
}

#[test]
fn users_of_addresses_are_compared_with_the_allocations() {
    let entry = |handle: &str, owner: Value| json!({ "handle_id": handle, "secondary": owner });
    let (text, kinds) = checked(&[
        calico(
            "IPPool",
            "pool",
            json!({"cidr": "10.0.0.0/24", "blockSize": 30}),
        ),
        block(
            json!([0, 1, 2, 3]),
            json!([]),
            json!([
                entry("windows-reserved-ipam-handle", json!({})),
                entry(
                    "tunnel",
                    json!({"node": "n", "type": "vxlanV6TunnelAddress"})
                ),
                entry(
                    "net.vmi.ns.stopped",
                    json!({"vmi-name": "stopped", "namespace": "ns"})
                ),
                entry("lb", json!({"type": "loadBalancer", "service": "web"})),
            ]),
        ),
        node("n", json!({})),
        pod("ns", "unallocated", "n", &["10.0.0.9"]),
        pod("ns", "outside", "n", &["192.0.2.9"]),
        pod("ns", "first", "n", &["10.0.0.10"]),
        pod("ns", "second", "n", &["10.0.0.10"]),
        json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
            "metadata": {"namespace": "ns", "name": "stopped"}}),
    ]);
    for (object, kind) in [
        ("IP/10.0.0.0", "in-use"),
        ("IP/10.0.0.1", "in-use"),
        ("IP/10.0.0.2", "in-use"),
        // Without the Services, nobody knows whether the address is in use, so it is kept.
        ("IP/10.0.0.3", "unknown"),
        ("IP/10.0.0.9", "used-unallocated"),
        ("IP/192.0.2.9", "outside-pools"),
        ("IP/10.0.0.10", "used-twice"),
    ] {
        assert!(
            kinds.contains(&(object.into(), kind.into())),
            "{object} {kind}: {text}"
        );
    }
}

#[test]
fn only_the_twenty_largest_nodes_are_shown() {
    let wording = wording!();
    let items: Vec<Value> = (0..25)
        .map(|i| {
            let cidr = format!("10.0.{i}.0/30");
            let mut block = block(json!([0, null, null, null]), json!([1, 2, 3]), json!([{
                "handle_id": "h", "secondary": {"node": format!("node-{i:02}"), "pod": "p", "namespace": "ns"},
            }]));
            block["metadata"]["name"] = cidr.replace(['.', '/'], "-").into();
            block["spec"]["cidr"] = cidr.into();
            block
        })
        .collect();
    let file = dump(&items);
    let (text, _, _) = run(&["top", "nodes", "--from", name(&file)]);
    let nodes = text
        .lines()
        .filter(|line| line.starts_with("node-"))
        .count();
    assert_eq!(nodes, 20, "{text}");
    wording.add(text.lines().last().expect("a line"));
}

#[test]
fn wide_output_shows_all_attributes() {
    let entries = json!([
        {"handle_id": "h", "secondary": {"b": "2", "a": "1"}, "alternateOwnerAttrs": {"x": "y"}},
        {"secondary": {"c": "3"}},
    ]);
    let file = dump(&[block(json!([0, 1, null, null]), json!([2, 3]), entries)]);
    let args = [
        "check",
        "--show-all-ips",
        "-o",
        "wide",
        "--from",
        name(&file),
    ];
    let (text, _, _) = run(&args);
    for attributes in [
        "Main:h Extra:a=1,b=2 Alternate:x=y",
        "Main:<none> Extra:c=3 Alternate:",
    ] {
        let is_shown = text.lines().any(|line| line.ends_with(attributes));
        assert!(is_shown, "{attributes}: {text}");
    }
}

#[test]
fn a_pod_whose_sandbox_keeps_failing_is_named() {
    let wording = wording!();
    let id = |attempt: u8| format!("{attempt:064}");
    let entry = |attempt: u8| {
        let timestamp = format!("2026-11-29 10:0{attempt}:00 +0000 UTC");
        json!({"handle_id": format!("net.{}", id(attempt)),
            "secondary": {"namespace": "ns", "pod": "web", "node": "n", "timestamp": timestamp}})
    };
    let annotations = json!({"cni.projectcalico.org/containerID": id(3),
        "cni.projectcalico.org/podIP": "10.0.0.2/32"});
    let file = dump(&[
        calico(
            "IPPool",
            "p",
            json!({"cidr": "10.0.0.0/24", "blockSize": 30}),
        ),
        block(
            json!([0, 1, 2, null]),
            json!([3]),
            json!([entry(1), entry(2), entry(3)]),
        ),
        node("n", json!({})),
        json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": "ns", "name": "web", "annotations": annotations},
            "spec": {"nodeName": "n"}, "status": {"phase": "Pending"}}),
    ]);
    let output = |command: &[&str]| {
        let (text, _, code) = run(&[command, &["--from", name(&file), "--now", NOW]].concat());
        (text, code)
    };
    assert_eq!(
        output(&["check", "--node", "n", "-o", "name"]),
        ("ip/10.0.0.0\nip/10.0.0.1\npod/ns/web\n".into(), Some(2))
    );
    let (stuck, code) = output(&["stuck"]);
    assert_eq!(code, Some(2));
    Printed(stuck).mentions(&["ns/web"]).worded(&wording);
    let (explained, _) = output(&["explain", "pod/ns/web"]);
    Printed(explained)
        .mentions(&["pod-sandbox-replaced"])
        .worded(&wording);
}

#[test]
#[ignore = "needs optimisation"]
fn addresses_that_share_a_handle_are_checked_in_time() {
    const ADDRESSES: usize = 20 * 1024;
    let check = |per_block: usize, handle: fn(usize) -> String| {
        let mut cluster = Cluster::new("v3.31.0").node("n").pool("p", "10.0.0.0/16");
        let owner = json!({"namespace": "ns", "pod": "gone", "node": "n"});
        for first in (0..ADDRESSES).step_by(1024) {
            let attribute = |index| json!({"handle_id": handle(first + index), "secondary": owner});
            let allocations = Value::from_iter((0..1024).map(|ordinal| ordinal % per_block));
            let spec = json!({"allocations": allocations, "unallocated": [],
                "attributes": Value::from_iter((0..per_block).map(attribute))});
            let block = cluster.block(&format!("10.0.{}.0/22", first / 256), "n", &[]);
            cluster = block.with(json!({ "spec": spec }));
        }
        let cluster = cluster.pod("last", "n", "10.0.79.255");
        let clock = ipam::MonotonicClock::start();
        let (items, _, _) = cluster.run(&["check", "--only", "leaked"]);
        (items, clock.elapsed())
    };
    let (items, took) = check(1, |_| "shared".into());
    let (_, with_own_handles) = check(1024, |number| format!("own-{number}"));
    ipam_tests::speed::assert_within("check", took, 2 * with_own_handles);
    let is_held = |item: &&Value| item["allocation"]["state"] == "handle-held";
    assert_eq!(items.iter().filter(is_held).count(), ADDRESSES - 1);
}
