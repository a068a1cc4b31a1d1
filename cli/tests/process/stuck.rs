//! Which pods `stuck` finds in a dump, and the reasons that it gives.

mod sandboxes;
mod stalls;

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::Examined as _;
use crate::support::wording::wording;

/// The kind of the problem of a pod for which IPAM has addresses, in a dump without Events.
const FREE: &str = "waits-unexplained";
const STRICT: &str = "strict-affinity";

/// Returns a cluster with strict affinity, whose two blocks have these numbers of pods.
fn two_blocks(version: &str, on_a: usize, on_b: usize) -> Cluster {
    let cluster = Cluster::new(version).strict().pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", on_a);
    cluster.node("b").used("10.0.0.8/29", "b", on_b)
}

#[test]
fn a_pod_waits_although_an_old_sandbox_has_left_its_address() {
    let wording = wording!();
    let full = two_blocks("v3.32.0", 8, 1);
    let stale = annotated("podIP", "10.0.0.12/32");
    full.clone()
        .waiting("w", "a")
        .with(stale)
        .waits(2, STRICT)
        .worded(&wording);
    let removed = full.clone().pod("w", "a", "10.0.0.12");
    removed
        .with(annotated("podIP", ""))
        .waits(2, STRICT)
        .worded(&wording);
    let unclear = annotated("allowedSourcePrefixes", "rubbish");
    full.clone()
        .waiting("w", "a")
        .with(unclear)
        .waits(2, STRICT)
        .worded(&wording);
    let deleted = json!({"metadata": {"deletionTimestamp": "2026-11-29T00:00:00Z"}});
    let (items, ..) = full.waiting("w", "a").with(deleted).run(&["stuck"]);
    assert!(items.is_empty(), "{items:?}");

    let owner = json!({"namespace": "ns", "pod": "w", "node": "a"});
    let held = Cluster::new("v3.32.0").pool("p", "10.0.0.0/29").node("a");
    let held = held.block("10.0.0.0/29", "a", &[owner]).waiting("w", "a");
    held.with(annotated("podIP", "10.0.0.0/32"))
        .waits(0, "waits-with-address")
        .worded(&wording);
}

#[test]
fn every_mistake_in_an_annotation_is_named() {
    let wording = wording!();
    let cluster = two_blocks("v3.32.0", 1, 1)
        .pool("off", "10.1.0.0/24")
        .with(json!({"spec": {"disabled": true}}))
        .pool("lb", "10.2.0.0/24")
        .with(json!({"spec": {"allowedUses": ["LoadBalancer"]}}))
        .waiting("w", "a");
    for (key, value, kind) in [
        ("ipv4pools", "p", "invalid-annotation"),
        ("ipv6pools", "[1]", "invalid-annotation"),
        ("ipv4pools", r#"["q"]"#, "pool-named-wrongly"),
        ("ipv6pools", r#"["q"]"#, "pool-named-wrongly"),
        ("ipv4pools", r#"["10.0.0.0/29"]"#, "pool-named-wrongly"),
        ("ipv4pools", r#"["off"]"#, "pool-named-wrongly"),
        ("ipv6pools", r#"["p"]"#, "pool-named-wrongly"),
        ("ipv4pools", r#"["lb"]"#, "pool-named-wrongly"),
        ("ipFamilies", r#"["ipv4"]"#, "invalid-annotation"),
        ("ipFamilies", "[]", "invalid-annotation"),
        ("ipFamilies", r#"["IPv6"]"#, "no-pool"),
        ("ipAddrs", "10.0.0.5", "invalid-annotation"),
        ("ipAddrs", "[]", "invalid-annotation"),
        ("ipAddrs", r#"["10.0.0.5/32"]"#, "invalid-annotation"),
        (
            "ipAddrs",
            r#"["10.0.0.5", "10.0.0.6"]"#,
            "invalid-annotation",
        ),
        ("ipAddrs", r#"["10.0.0.0"]"#, "fixed-address"),
        ("ipAddrs", r#"["192.0.2.1"]"#, "fixed-address"),
        ("ipAddrs", r#"["10.1.0.1"]"#, "fixed-address"),
        ("ipAddrs", r#"["10.0.0.12"]"#, "fixed-address"),
        ("ipAddrsNoIpam", r#"["x"]"#, "invalid-annotation"),
    ] {
        cluster
            .clone()
            .with(annotated(key, value))
            .waits(2, kind)
            .worded(&wording);
    }
    let free = r#"["10.0.0.5"]"#;
    let fixed = cluster.clone().with(annotated("ipAddrs", free));
    fixed.waits(0, FREE).worded(&wording);
    let both = fixed.clone().with(annotated("ipAddrsNoIpam", free));
    both.waits(2, "invalid-annotation").worded(&wording);
    let bypass = cluster.with(annotated("ipAddrsNoIpam", free));
    bypass.waits(0, "waits-unexplained").worded(&wording);
    let rival = fixed.waiting("x", "a").with(annotated("ipAddrs", free));
    let (items, ..) = rival.run(&["stuck"]);
    assert_eq!(items[1]["shortage"], true, "{items:?}");
    wording.add_field(&items, "reason");
}

#[test]
fn an_annotation_of_the_pod_replaces_that_of_its_namespace() {
    let wording = wording!();
    let cluster = two_blocks("v3.32.0", 1, 1).waiting("w", "a");
    for (key, wrong, right, kind) in [
        ("ipv4pools", "p", r#"["p"]"#, "invalid-annotation"),
        ("ipv4pools", r#"["q"]"#, "[]", "pool-named-wrongly"),
        ("ipFamilies", r#"["IPv6"]"#, r#"["IPv4"]"#, "no-pool"),
    ] {
        let cluster = cluster.clone().change("Namespace", annotated(key, wrong));
        cluster.waits(2, kind).worded(&wording);
        cluster
            .clone()
            .with(annotated(key, ""))
            .waits(2, kind)
            .worded(&wording);
        cluster
            .with(annotated(key, right))
            .waits(0, FREE)
            .worded(&wording);
    }
}

#[test]
fn a_family_that_another_pod_has_chosen_is_not_the_default() {
    let wording = wording!();
    let other = two_blocks("v3.32.0", 1, 1).pod("other", "a", "fd00::1");
    other
        .clone()
        .waiting("w", "a")
        .waits(2, "no-pool")
        .worded(&wording);
    let chosen = other.with(annotated("ipFamilies", r#"["IPv6"]"#));
    chosen.waiting("w", "a").waits(0, FREE).worded(&wording);
}

#[test]
fn families_are_chosen_only_from_v3_30() {
    let wording = wording!();
    let six = || annotated("ipFamilies", r#"["IPv6"]"#);
    for (version, status, kind) in [("v3.29.7", 0, FREE), ("v3.30.0", 2, "no-pool")] {
        let cluster = two_blocks(version, 1, 1).waiting("w", "a");
        cluster
            .clone()
            .with(six())
            .waits(status, kind)
            .worded(&wording);
        let cluster = cluster.change("Namespace", six());
        cluster.waits(status, kind).worded(&wording);
        assert_eq!(cluster.run(&["room", "-n", "ns"]).2, status, "{version}");
        let simulate = ["simulate", "--add-pods", "1", "-n", "ns"];
        assert_eq!(cluster.run(&simulate).2, status, "{version}");
    }
    // An older plugin has given the other pod its family by default.
    let other = two_blocks("v3.29.7", 1, 1).pod("other", "a", "fd00::1");
    other
        .with(six())
        .waiting("w", "a")
        .waits(2, "no-pool")
        .worded(&wording);
}

#[test]
fn empty_blocks_are_taken_over_only_from_v3_32() {
    let wording = wording!();
    two_blocks("v3.32.0", 8, 0)
        .waiting("w", "a")
        .waits(0, FREE)
        .worded(&wording);
    two_blocks("v3.31.7", 8, 0)
        .waiting("w", "a")
        .waits(2, STRICT)
        .mentions(&["10.0.0.8/29", "v3.32"])
        .worded(&wording);
}

#[test]
fn windows_needs_strict_affinity_and_four_addresses_of_each_block() {
    let wording = wording!();
    let windows = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    let cluster = two_blocks("v3.32.0", 8, 0).change("Node", windows.clone());
    let cluster = cluster.waiting("w", "a");
    cluster.waits(2, "windows-block-full").worded(&wording);
    let lax = cluster.change("IPAMConfig", json!({"spec": {"strictAffinity": false}}));
    lax.waits(2, "strict-affinity-required").worded(&wording);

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
    let wording = wording!();
    for kind in ["IPAMBlock", "IPPool", "Node"] {
        let mut cluster = two_blocks("v3.32.0", 8, 8).waiting("w", "a");
        cluster.0.retain(|object| object["kind"] != kind);
        cluster
            .waits(0, "waits-unexplained")
            .mentions(&[kind])
            .worded(&wording);
    }
}

#[test]
fn an_answer_that_depends_on_the_unknown_version_or_configuration_says_so() {
    let wording = wording!();
    for (kind, on_b) in [("ClusterInformation", 0), ("IPAMConfig", 1)] {
        // With a free address in the block of its node, the pod starts in any case.
        for on_a in [8, 7] {
            let mut cluster = two_blocks("v3.32.0", on_a, on_b).waiting("w", "a");
            cluster.0.retain(|object| object["kind"] != kind);
            cluster.waits(0, "waits-unexplained").worded(&wording);
        }
    }
}

#[test]
fn a_pod_that_holds_an_address_shows_the_shortage_of_its_next_sandbox() {
    let wording = wording!();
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
    holding(7).waits(2, "waits-with-address").worded(&wording);
    // The last address is left for the pod that has none.
    let (items, _, code) = holding(6).waiting("x", "a").run(&["stuck"]);
    assert_eq!((items.len(), code), (2, 0), "{items:?}");
}
