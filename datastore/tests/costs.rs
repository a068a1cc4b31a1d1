//! Memory for reading objects grows linearly with their size.
//!
//! The program contains a single test, because the allocations of all threads are counted.

use std::alloc::System;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::Ipv4Addr;

use ipam::Selector;
use ipam::model::{BlockKind, HandleKind};
use ipam_datastore::ApiGroup;
use ipam_datastore::dump::{load, load_facts};
use ipam_datastore::facts::CoreObject;
use ipam_datastore::wire::{Wire, decode, encode};
use serde_json::{Map, Value, json};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tempfile::NamedTempFile;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The name of an input, a function that creates it with a number of entries, and one that reads it.
type Input = (&'static str, fn(u32) -> String, fn(&str));

const INPUTS: [Input; 9] = [
    ("block", block, row::<BlockKind>),
    ("handle", handle, row::<HandleKind>),
    ("addresses in an annotation", annotation, pod),
    ("secondary networks", networks, pod),
    ("addresses in the status", status, pod),
    ("selector with values", values, selector),
    ("selector with conditions", conditions, selector),
    ("JSON dump", json_dump, dump),
    ("YAML dump", yaml_dump, dump),
];

fn ip(n: u32) -> Ipv4Addr {
    Ipv4Addr::from(10 << 24 | n)
}

fn joined(n: u32, separator: &str, text: impl Fn(u32) -> String) -> String {
    (0..n).map(text).collect::<Vec<_>>().join(separator)
}

fn block(n: u32) -> String {
    let entry = |i| {
        json!({ "handle_id": format!("k8s-pod-network.{i:064x}"),
            "secondary": { "namespace": "shop", "pod": format!("web-{i}") } })
    };
    let seqs: Map<String, Value> = (0..n).map(|i| (i.to_string(), i.into())).collect();
    let prefix = 32 - n.ilog2();
    json!({ "metadata": { "name": format!("10-0-0-0-{prefix}") },
        "spec": { "cidr": format!("10.0.0.0/{prefix}"), "unallocated": [],
            "allocations": (0..n).collect::<Vec<_>>(),
            "attributes": (0..n).map(entry).collect::<Vec<_>>(),
            "sequenceNumberForAllocation": seqs } })
    .to_string()
}

fn handle(n: u32) -> String {
    let blocks: Map<String, Value> = (0..n)
        .map(|i| (format!("{}/32", ip(i)), 1.into()))
        .collect();
    json!({ "metadata": { "name": "h" }, "spec": { "handleID": "h", "block": blocks } }).to_string()
}

fn annotation(n: u32) -> String {
    let ips = joined(n, ",", |i| ip(i).to_string());
    let annotations = json!({ "cni.projectcalico.org/podIPs": ips });
    json!({ "metadata": { "annotations": annotations } }).to_string()
}

fn networks(n: u32) -> String {
    let networks = joined(n, ",", |i| json!({ "ips": [ip(i)] }).to_string());
    let annotations = json!({ "k8s.v1.cni.cncf.io/network-status": format!("[{networks}]") });
    json!({ "metadata": { "annotations": annotations } }).to_string()
}

fn status(n: u32) -> String {
    let ips: Vec<Value> = (0..n).map(|i| json!({ "ip": ip(i) })).collect();
    json!({ "status": { "podIPs": ips } }).to_string()
}

fn values(n: u32) -> String {
    format!("a in {{ {} }}", joined(n, ", ", |i| format!("'{i}'")))
}

fn conditions(n: u32) -> String {
    joined(n, " && ", |i| format!("a != '{i}'"))
}

fn json_dump(n: u32) -> String {
    let pod = |i| {
        json!({ "apiVersion": "v1", "kind": "Pod",
            "metadata": { "name": format!("web-{i}"), "namespace": "shop" },
            "status": { "podIP": ip(i) } })
        .to_string()
    };
    format!("{{\"items\": [{}]}}", joined(n, ",\n", pod))
}

fn yaml_dump(n: u32) -> String {
    let mut text = String::from("apiVersion: v1\nitems:\n");
    for i in 0..n {
        let _ = write!(
            text,
            "- apiVersion: projectcalico.org/v3\n  kind: IPAMHandle\n  metadata:\n    name: h{i}\n  \
             spec:\n    block:\n      10.0.0.0/26: 1\n    handleID: h{i}\n"
        );
    }
    text + "kind: List\n"
}

/// Reads and writes a row.
fn row<K: Wire>(text: &str) {
    let object = serde_json::from_str(text).expect("JSON");
    let decoded = decode::<K>(object, ApiGroup::V3).expect("valid");
    drop(encode(&decoded.row, ApiGroup::V3));
}

fn pod(text: &str) {
    let object: CoreObject = serde_json::from_str(text).expect("valid");
    drop(object.pod());
}

fn selector(text: &str) {
    let selector: Selector = text.parse().expect("valid");
    assert!(!selector.to_string().is_empty());
}

fn dump(text: &str) {
    let mut file = NamedTempFile::new().expect("a file");
    file.write_all(text.as_bytes()).expect("written");
    let files = [file.path().to_owned()];
    for load in [load, load_facts] {
        let dump = load(&files, &[], &mut |_| {}, &mut |_| {}).expect("valid");
        assert!(dump.bad.is_empty());
    }
}

#[test]
#[ignore = "needs optimisation"]
fn memory_grows_linearly_with_the_size_of_the_input() {
    for (name, input, read) in INPUTS {
        let used = |size| {
            let text = input(size);
            let region = Region::new(ALLOCATOR);
            read(&text);
            let used = region.change();
            [used.allocations + used.reallocations, used.bytes_allocated]
        };
        // Some values are created at their first use.
        used(1);
        let one = used(4 << 10);
        let two = used(8 << 10);
        // Quadratic memory would be four times as much.
        for (one, two) in one.into_iter().zip(two) {
            assert!(
                two * 10 < one * 22,
                "{name}: {one}, and {two} for twice the size"
            );
        }
    }
}
