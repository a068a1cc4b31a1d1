//! Which pods `stuck` finds in a dump, and the reasons that it gives.

mod sandboxes;

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::{Examined as _, text};

const FREE: &str = "IPAM has free addresses";
const STRICT: &str = "strict affinity";

/// Returns a cluster with strict affinity, whose two blocks have these numbers of pods.
fn two_blocks(version: &str, on_a: usize, on_b: usize) -> Cluster {
    let cluster = Cluster::new(version).strict().pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", on_a);
    cluster.node("b").used("10.0.0.8/29", "b", on_b)
}

#[test]
fn a_pod_waits_although_an_old_sandbox_has_left_its_address() {
    let full = two_blocks("v3.32.0", 8, 1);
    let stale = annotated("podIP", "10.0.0.12/32");
    full.clone().waiting("w", "a").with(stale).waits(2, STRICT);
    let removed = full.clone().pod("w", "a", "10.0.0.12");
    removed.with(annotated("podIP", "")).waits(2, STRICT);
    let unclear = annotated("allowedSourcePrefixes", "rubbish");
    full.clone()
        .waiting("w", "a")
        .with(unclear)
        .waits(2, STRICT);
    let deleted = json!({"metadata": {"deletionTimestamp": "2026-11-29T00:00:00Z"}});
    let (items, ..) = full.waiting("w", "a").with(deleted).run(&["stuck"]);
    assert!(items.is_empty(), "{items:?}");

    let owner = json!({"namespace": "ns", "pod": "w", "node": "a"});
    let held = Cluster::new("v3.32.0").pool("p", "10.0.0.0/29").node("a");
    let held = held.block("10.0.0.0/29", "a", &[owner]).waiting("w", "a");
    held.with(annotated("podIP", "10.0.0.0/32"))
        .waits(0, "IPAM has given the pod 10.0.0.0");
}

#[test]
fn every_mistake_in_an_annotation_is_named() {
    let cluster = two_blocks("v3.32.0", 1, 1)
        .pool("off", "10.1.0.0/24")
        .with(json!({"spec": {"disabled": true}}))
        .pool("lb", "10.2.0.0/24")
        .with(json!({"spec": {"allowedUses": ["LoadBalancer"]}}))
        .waiting("w", "a");
    for (key, value, reason) in [
        ("ipv4pools", "p", "ipv4pools of the pod is not a JSON list"),
        (
            "ipv6pools",
            "[1]",
            "ipv6pools of the pod is not a JSON list",
        ),
        ("ipv4pools", r#"["q"]"#, "pool q, which does not exist"),
        ("ipv6pools", r#"["q"]"#, "pool q, which does not exist"),
        (
            "ipv4pools",
            r#"["10.0.0.0/29"]"#,
            "is not the CIDR of any pool",
        ),
        ("ipv4pools", r#"["off"]"#, "pool off, which is disabled"),
        ("ipv6pools", r#"["p"]"#, "pool p, which is not an IPv6 pool"),
        ("ipv4pools", r#"["lb"]"#, "required use Workload"),
        ("ipFamilies", r#"["ipv4"]"#, "instead of IPv4 or IPv6"),
        ("ipFamilies", "[]", "names no IP family"),
        ("ipFamilies", r#"["IPv6"]"#, "no enabled IPv6 pool"),
        ("ipAddrs", "10.0.0.5", "is not a JSON list"),
        ("ipAddrs", "[]", "names no address"),
        ("ipAddrs", r#"["10.0.0.5/32"]"#, "not an IP address"),
        (
            "ipAddrs",
            r#"["10.0.0.5", "10.0.0.6"]"#,
            "more than one address",
        ),
        (
            "ipAddrs",
            r#"["10.0.0.0"]"#,
            "is allocated to ns/p-10.0.0.0",
        ),
        ("ipAddrs", r#"["192.0.2.1"]"#, "lies in no enabled pool"),
        ("ipAddrs", r#"["10.1.0.1"]"#, "lies in no enabled pool"),
        ("ipAddrs", r#"["10.0.0.12"]"#, "block 10.0.0.8/29 of node b"),
        ("ipAddrsNoIpam", r#"["x"]"#, "not an IP address"),
    ] {
        cluster.clone().with(annotated(key, value)).waits(2, reason);
    }
    let free = r#"["10.0.0.5"]"#;
    let fixed = cluster.clone().with(annotated("ipAddrs", free));
    fixed.waits(0, FREE);
    let both = fixed.clone().with(annotated("ipAddrsNoIpam", free));
    both.waits(2, "excludes cni.projectcalico.org/ipAddrsNoIpam");
    let bypass = cluster.with(annotated("ipAddrsNoIpam", free));
    bypass.waits(0, "feature_control.ip_addrs_no_ipam");
    let rival = fixed.waiting("x", "a").with(annotated("ipAddrs", free));
    let (items, ..) = rival.run(&["stuck"]);
    assert!(
        text(&items[1]["reason"]).contains("another waiting pod"),
        "{items:?}"
    );
}

#[test]
fn an_annotation_of_the_pod_replaces_that_of_its_namespace() {
    let cluster = two_blocks("v3.32.0", 1, 1).waiting("w", "a");
    for (key, wrong, right, reason) in [
        (
            "ipv4pools",
            "p",
            r#"["p"]"#,
            "of its namespace is not a JSON list",
        ),
        (
            "ipv4pools",
            r#"["q"]"#,
            "[]",
            "pool q, which does not exist",
        ),
        (
            "ipFamilies",
            r#"["IPv6"]"#,
            r#"["IPv4"]"#,
            "no enabled IPv6 pool",
        ),
    ] {
        let cluster = cluster.clone().change("Namespace", annotated(key, wrong));
        cluster.waits(2, reason);
        cluster.clone().with(annotated(key, "")).waits(2, reason);
        cluster.with(annotated(key, right)).waits(0, FREE);
    }
}

#[test]
fn a_family_that_another_pod_has_chosen_is_not_the_default() {
    let other = two_blocks("v3.32.0", 1, 1).pod("other", "a", "fd00::1");
    other.clone().waiting("w", "a").waits(2, "IPv6");
    let chosen = other.with(annotated("ipFamilies", r#"["IPv6"]"#));
    chosen.waiting("w", "a").waits(0, FREE);
}

#[test]
fn families_are_chosen_only_from_v3_30() {
    let six = || annotated("ipFamilies", r#"["IPv6"]"#);
    for (version, status, reason) in [("v3.29.7", 0, FREE), ("v3.30.0", 2, "IPv6")] {
        let cluster = two_blocks(version, 1, 1).waiting("w", "a");
        cluster.clone().with(six()).waits(status, reason);
        let cluster = cluster.change("Namespace", six());
        cluster.waits(status, reason);
        assert_eq!(cluster.run(&["room", "-n", "ns"]).2, status, "{version}");
        let simulate = ["simulate", "--add-pods", "1", "-n", "ns"];
        assert_eq!(cluster.run(&simulate).2, status, "{version}");
    }
    // An older plugin has given the other pod its family by default.
    let other = two_blocks("v3.29.7", 1, 1).pod("other", "a", "fd00::1");
    other.with(six()).waiting("w", "a").waits(2, "IPv6");
}

#[test]
fn empty_blocks_are_taken_over_only_from_v3_32() {
    two_blocks("v3.32.0", 8, 0).waiting("w", "a").waits(0, FREE);
    let reason = "an empty block (10.0.0.8/29 of node b) needs Calico v3.32 or later";
    two_blocks("v3.31.7", 8, 0)
        .waiting("w", "a")
        .waits(2, reason);
}

#[test]
fn windows_needs_strict_affinity_and_four_addresses_of_each_block() {
    let windows = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    let cluster = two_blocks("v3.32.0", 8, 0).change("Node", windows.clone());
    let cluster = cluster.waiting("w", "a");
    cluster.waits(2, "windows_use_single_network");
    let lax = cluster.change("IPAMConfig", json!({"spec": {"strictAffinity": false}}));
    lax.waits(2, "strict affinity is required on Windows");

    let mut cluster = two_blocks("v3.32.0", 1, 0).node("w").with(windows);
    for n in 0..5 {
        cluster = cluster.waiting(&format!("w{n}"), "w");
    }
    let (items, ..) = cluster.run(&["stuck"]);
    let short: Vec<bool> = items.iter().map(|pod| pod["shortage"] == true).collect();
    assert_eq!(short, [false, false, false, false, true]);
}

#[test]
fn a_dump_that_lacks_a_kind_promises_no_address() {
    for kind in ["IPAMBlock", "IPPool", "Node"] {
        let mut cluster = two_blocks("v3.32.0", 8, 8).waiting("w", "a");
        cluster.0.retain(|object| object["kind"] != kind);
        cluster.waits(0, &format!("the dump lacks objects of kind {kind}"));
    }
}

#[test]
fn an_answer_that_depends_on_the_unknown_version_or_configuration_says_so() {
    for (kind, on_b, unknown) in [
        ("ClusterInformation", 0, "depends on the version of Calico"),
        ("IPAMConfig", 1, "depends on the IPAM configuration"),
    ] {
        for (on_a, reason) in [(8, unknown), (7, FREE)] {
            let mut cluster = two_blocks("v3.32.0", on_a, on_b).waiting("w", "a");
            cluster.0.retain(|object| object["kind"] != kind);
            cluster.waits(0, reason);
        }
    }
}

#[test]
fn a_pod_that_holds_an_address_shows_the_shortage_of_its_next_sandbox() {
    let holding = |others: usize| {
        let mut owners = vec![json!({"namespace": "ns", "pod": "w", "node": "a"})];
        owners.resize(
            1 + others,
            json!({"namespace": "ns", "pod": "gone", "node": "a"}),
        );
        let cluster = Cluster::new("v3.32.0").pool("p", "10.0.0.0/29").node("a");
        let cluster = cluster.block("10.0.0.0/29", "a", &owners).waiting("w", "a");
        cluster.with(annotated("podIP", "10.0.0.0/32"))
    };
    holding(7).waits(2, "must be created again, the pod gets no address");
    // The last address is left for the pod that has none.
    let (items, _, code) = holding(6).waiting("x", "a").run(&["stuck"]);
    assert_eq!((items.len(), code), (2, 0), "{items:?}");
}
