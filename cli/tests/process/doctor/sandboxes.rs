//! A pod whose failed sandboxes keep their addresses.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::on_dump;
use crate::support::fixtures::{roomy, young};
use crate::support::printed::Printed;
use crate::support::wording::wording;

const NETWORKS: &str = "k8s.v1.cni.cncf.io/networks";
const DESCRIBE: &str = "kubectl describe pod -n ns gw";
const DELETE: &str = "kubectl delete pod -n ns gw";

fn container(number: usize) -> String {
    format!("{number:064x}")
}

/// Returns a pool of eight addresses, of which so many belong to sandboxes of the missing pod `gw`.
fn left_by(sandboxes: usize) -> Cluster {
    let cluster = roomy()
        .complete()
        .pool("side", "10.7.0.0/29")
        .spec(json!({"nodeSelector": "!all()"}));
    with_sandboxes(cluster, sandboxes)
}

/// Adds a block of node `a` with the addresses of so many sandboxes of the pod `gw`.
fn with_sandboxes(mut cluster: Cluster, sandboxes: usize) -> Cluster {
    let mut entries = Vec::new();
    for number in 0..sandboxes {
        let id = format!("side.{}", container(number));
        let owner = json!({"namespace": "ns", "pod": "gw", "node": "a",
            "timestamp": format!("2026-11-29 20:00:0{number} +0000 UTC")});
        entries.push(json!({"handle_id": id, "secondary": owner}));
        let spec = json!({"handleID": id, "block": {"10.7.0.0/29": 1}});
        cluster = cluster.calico("IPAMHandle", &id, spec);
    }
    cluster
        .block("10.7.0.0/29", "a", &vec![Value::Null; sandboxes])
        .spec(json!({"attributes": entries}))
}

fn retrying(sandboxes: usize, current: usize) -> Cluster {
    left_by(sandboxes)
        .waiting("gw", "a")
        .with(annotated("containerID", &container(current)))
        .annotated(NETWORKS, "side")
}

fn advice(cluster: &Cluster) -> [Printed; 2] {
    [&["doctor"][..], &["explain", "pod/ns/gw"]].map(|command| Printed(on_dump(cluster, command).0))
}

#[test]
fn a_pod_whose_sandboxes_have_filled_a_pool_is_to_be_deleted() {
    let wording = wording!();
    let deadlocked = retrying(8, 8);
    for printed in advice(&deadlocked) {
        printed
            .suggests(&[DESCRIBE, DELETE, "release --all-leaked -n ns --node a"])
            .never_suggests(&["explain pod/ns/gw"]);
    }
    advice(&deadlocked)[0].worded(&wording);

    let leaks = |cluster| on_dump(&cluster, &["check", "--only", "leaked", "-o", "name"]).0;
    let all: String = (0..8).map(|n| format!("ip/10.7.0.{n}\n")).collect();
    assert_eq!(leaks(deadlocked), "");
    assert_eq!(leaks(left_by(8)), all);
    assert_eq!(leaks(left_by(8).waiting("gw", "a").with(young())), all);
}

#[test]
fn a_pod_with_room_or_with_leaks_is_not_to_be_deleted() {
    let needs_only_another_pool = left_by(8).waiting("gw", "a");
    for cluster in [retrying(7, 8), retrying(8, 7), needs_only_another_pool] {
        for printed in advice(&cluster) {
            printed.suggests(&[DESCRIBE]).never_suggests(&[DELETE]);
        }
    }
}

/// Returns a pool with free addresses, of which the sandboxes of `gw` fill the only block of node `a`.
fn with_full_block(pool: &str) -> Cluster {
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .node("b")
        .pool("pods", pool)
        .used("10.7.0.8/29", "b", 1);
    with_sandboxes(cluster.complete(), 8).waiting("gw", "a")
}

#[test]
fn a_pod_whose_sandboxes_exhaust_only_its_node_is_to_be_deleted() {
    let limited = |limit| {
        with_full_block("10.7.0.0/24")
            .strict()
            .change("IPAMConfig", json!({"spec": limit}))
    };
    for cluster in [
        with_full_block("10.7.0.0/28").strict(),
        limited(json!({"maxBlocksPerHost": 1})),
        limited(json!({"autoAllocateBlocks": false})),
    ] {
        for printed in advice(&cluster) {
            printed
                .suggests(&[DELETE, "release --all-leaked -n ns --node a"])
                .never_suggests(&["explain pod/ns/gw"]);
        }
        let recreated = cluster.with(young());
        let (leaks, _) = on_dump(&recreated, &["check", "--only", "leaked", "-o", "name"]);
        let of_sandboxes: String = (0..8).map(|n| format!("ip/10.7.0.{n}\n")).collect();
        assert_eq!(leaks, of_sandboxes);
    }
}

#[test]
fn a_pod_that_can_borrow_or_has_no_usable_pool_is_not_to_be_deleted() {
    let cluster = || with_full_block("10.7.0.0/28");
    let with_pool = |spec| cluster().strict().change("IPPool", json!({"spec": spec}));
    for cluster in [
        cluster(),
        cluster()
            .strict()
            .with(annotated("ipv4pools", r#"["missing"]"#)),
        with_pool(json!({"disabled": true})),
        with_pool(json!({"nodeSelector": "zone == 'none'"})),
    ] {
        for printed in advice(&cluster) {
            printed.mentions(&["ns/gw"]).never_suggests(&[DELETE]);
        }
    }
}
