//! `drain` withholds only the rollouts whose replacements do not fit, and says what is missing.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use super::guard::{RESTART, dual_stack, of_db, one_node};
use super::outages::{PoolUsers as _, plan};
use super::{DRAIN, items, printed_plan};
use crate::support::cluster::{printed, text};
use crate::support::fixtures::of_pod;
use crate::support::simulated::listed;
use crate::support::wording::wording;

/// Adds replicas of `db` in the block `NETWORK.0/29`.
fn with_replicas(mut cluster: Cluster, network: &str, node: &str, count: usize) -> Cluster {
    let mut owners = Vec::new();
    for n in 0..count {
        let name = format!("db-{network}-{n}");
        cluster = cluster
            .pod(&name, node, &format!("{network}.{n}"))
            .with(of_db());
        owners.push(of_pod(&name, node));
    }
    cluster.block(&format!("{network}.0/29"), node, &owners)
}

/// Returns so many replicas in the disabled pool `old`, beside the pool `new` of four addresses.
fn draining(replicas: usize) -> Cluster {
    let pools = one_node().pool("old", "10.0.0.0/24").disabled();
    with_replicas(pools, "10.0.0", "a", replicas)
        .pool("new", "10.1.0.0/30")
        .spec(json!({"blockSize": 30}))
}

/// Asserts each shortfall as `NODE FAMILY NUMBER`, and that only a plan without any has the rollout.
#[track_caller]
fn assert_missing(cluster: &Cluster, expected: &[&str]) {
    let (plan, _) = listed(Some(cluster), &format!("{DRAIN} --complete Node"));
    let describe = |s: &Value| {
        format!(
            "{} {} {}",
            text(&s["node"]),
            text(&s["family"]),
            s["missing"]
        )
    };
    let missing: Vec<String> = items(&plan["summary"]["room"]["shortfalls"])
        .map(describe)
        .collect();
    assert_eq!(missing, expected, "{plan:#}");
    if expected.is_empty() {
        printed_plan(&plan).suggests(&[RESTART]);
    } else {
        printed_plan(&plan).never_suggests(&[RESTART]);
    }
}

#[test]
fn the_list_in_calico_config_counts_without_the_drained_pool() {
    let wording = wording!();
    let cluster = draining(6).pool("large", "10.2.0.0/24");
    let cluster = with_replicas(cluster, "10.2.0", "a", 1);
    let listing = |pools| cluster.clone().calico_config(pools);
    assert_missing(&listing(r#"["old"]"#), &[]);
    let confined = listing(r#"["old", "new"]"#);
    assert_missing(&confined, &["a IPv4 3"]);
    printed_plan(&plan(&confined)).worded(&wording);
    assert_missing(&listing(r#"["old", "new", "large"]"#), &[]);
    let mistyped = draining(1).strict().calico_config(r#"["nwe"]"#);
    assert_missing(&mistyped, &["a IPv4 1"]);
    printed(&mistyped, DRAIN).worded(&wording);
    let with_second = listing(r#"["old", "older", "large"]"#).pool("older", "10.3.0.0/24");
    assert_missing(&with_second.disabled(), &["a IPv4 7"]);
}

#[test]
fn a_terminating_replica_needs_no_address() {
    let mut cluster = draining(5);
    assert_missing(&cluster, &["a IPv4 1"]);
    let last = cluster.0.iter_mut().rfind(|object| object["kind"] == "Pod");
    last.expect("a pod")["metadata"]["deletionTimestamp"] = "2026-11-29T20:35:40Z".into();
    assert_missing(&cluster, &[]);
}

#[test]
fn only_a_windows_pod_keeps_its_single_family() {
    let with_node = |system| {
        let cluster = dual_stack(2, json!({"nodeSelector": "!has(kubernetes.io/os)"}))
            .strict()
            .node("b")
            .labelled("kubernetes.io/os", system)
            .change(
                "IPPool",
                json!({"spec": {"cidr": "10.0.0.0/23", "disabled": true}}),
            );
        with_replicas(cluster, "10.0.1", "b", 1)
    };
    assert_missing(&with_node("windows"), &[]);
    assert_missing(&with_node("linux"), &["b IPv6 1"]);
}

#[test]
fn a_rollout_waits_until_another_zone_has_the_addresses_that_the_plan_names() {
    let wording = wording!();
    let in_zone = json!({"nodeSelector": "has(zone)", "blockSize": 31});
    let pools = draining(1)
        .spec(json!({"nodeSelector": "!has(zone)"}))
        .node("b")
        .labelled("zone", "b")
        .pool("old-b", "10.2.0.0/24")
        .disabled();
    let without_pool = with_replicas(pools, "10.2.0", "b", 6);
    assert_missing(&without_pool, &["b IPv4 6"]);

    let tight = without_pool
        .pool("new-b", "10.3.0.0/30")
        .spec(in_zone.clone());
    assert_missing(&tight, &["b IPv4 2"]);
    printed(&tight, DRAIN).worded(&wording);
    assert_missing(&tight.pool("new-b-2", "10.4.0.0/31").spec(in_zone), &[]);
}

#[test]
fn replicas_in_a_full_pool_lack_one_address_unless_their_node_is_deleted() {
    let pools = draining(1)
        .spec(json!({"nodeSelector": "has(zone)"}))
        .change("Node", json!({"metadata": {"labels": {"zone": "a"}}}))
        .pool("full", "10.2.0.0/29");
    let without_node = with_replicas(pools, "10.2.0", "b", 8);
    assert_missing(&without_node, &[]);
    assert_missing(&without_node.node("b"), &["b IPv4 1"]);
}

/// Returns eight namespaces, each with a replica in the pool `old` and one in the pool `older`.
fn in_many_namespaces(successor: &str) -> Cluster {
    let mut cluster = one_node();
    let namespaces: Vec<_> = (0..8).map(|n| format!("team-{n}")).collect();
    for name in &namespaces {
        cluster = cluster.core("Namespace", name).labelled("team", name);
    }
    for (pool, network) in [("old", "10.0.0"), ("older", "10.3.0")] {
        let mut owners = Vec::new();
        for (n, namespace) in namespaces.iter().enumerate() {
            cluster = cluster
                .pod(pool, "a", &format!("{network}.{n}"))
                .with(of_db())
                .with(json!({"metadata": {"namespace": namespace}}));
            owners.push(json!({"namespace": namespace, "pod": pool, "node": "a"}));
        }
        let cidr = format!("{network}.0/29");
        cluster = cluster
            .block(&cidr, "a", &owners)
            .pool(pool, &cidr)
            .disabled();
    }
    cluster.pool("new", successor)
}

#[test]
fn a_refusal_lists_a_node_once_for_all_namespaces() {
    for selector in ["", "has(team)"] {
        let with = |cidr| in_many_namespaces(cidr).spec(json!({"namespaceSelector": selector}));
        assert_missing(&with("10.1.0.0/29"), &["a IPv4 8"]);
        printed_plan(&plan(&with("10.1.0.0/27"))).suggests(&["rollout restart"]);
    }
}
