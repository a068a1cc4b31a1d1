//! A known cause is named before the general fix, by `doctor`, `stuck` and `room` alike.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::json;

use crate::support::cluster::{Examined as _, on_dump, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{full, not_ready, of_pod, roomy, young};

const ADD_POOL: &str = "--add-pool";
const LIST_DEPARTED: &str = "ipamctl check --only departed";

/// Returns the steps of `doctor` for a kind of problem, and the first remedy of `stuck` and `room`.
fn fixes(cluster: &Cluster, kind: &str) -> [String; 3] {
    let found = Diagnosed::of(cluster, &[]);
    let problem = found.problems().iter().find(|p| p["kind"] == kind);
    let problem = problem.unwrap_or_else(|| panic!("{:#}", found.item));
    let remedy = |command| {
        let (items, ..) = cluster.complete().run(&[command, "--complete", "Pod,Node"]);
        text(&items[0]["remedy"]).to_owned()
    };
    [
        problem["steps"].to_string(),
        remedy("stuck"),
        remedy("room"),
    ]
}

#[test]
fn a_reserved_pool_needs_no_other_pool() {
    let reservation = json!({"reservedCIDRs": ["10.0.0.0/28"]});
    let cluster = Cluster::new("v3.31.0").node("a").pool("p", "10.0.0.0/28");
    let reserved = cluster.calico("IPReservation", "keep-out", reservation);
    let reserved = reserved
        .reserve("10.9.0.0/24")
        .block("10.0.0.0/29", "a", &[])
        .waiting("w", "a");
    for fix in fixes(&reserved, "pool-full") {
        assert!(fix.contains("keep-out") && !fix.contains(ADD_POOL), "{fix}");
    }
    // A pod that the dump lacks may use the range.
    let (pods, ..) = reserved.complete().run(&["stuck"]);
    assert!(!text(&pods[0]["remedy"]).contains("#a-reserved-pool"));
}

#[test]
fn a_reservation_stays_if_it_protects_a_pod_or_a_node() {
    let cluster = Cluster::new("v3.31.0")
        .pool("p", "10.0.0.0/28")
        .reserve("10.0.0.0/28");
    let cluster = cluster
        .block("10.0.0.0/29", "a", &[])
        .waiting("w", "a")
        .node("a");
    let address = json!({"status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.9"}]}});
    for cluster in [
        cluster.clone().pod("web", "a", "10.0.0.9"),
        cluster.with(address),
    ] {
        for fix in fixes(&cluster, "pool-full") {
            assert!(
                fix.contains(ADD_POOL) && !fix.contains("#a-reserved-pool"),
                "{fix}"
            );
        }
    }
}

#[test]
fn a_partly_reserved_pool_is_full_all_the_same() {
    let reservation = json!({"reservedCIDRs": ["10.0.0.8/29"]});
    let cluster = Cluster::new("v3.31.0").node("a").pool("p", "10.0.0.0/28");
    let cluster = cluster.calico("IPReservation", "routers", reservation);
    let found = Diagnosed::of(&cluster.used("10.0.0.0/29", "a", 8).waiting("w", "a"), &[]);
    found
        .needs(&["pool-full"])
        .mentions(&["routers"])
        .mentions(&[ADD_POOL]);
}

#[test]
fn an_empty_block_is_named_unless_it_is_the_last_of_its_node() {
    let cluster = |owner: &str| {
        Cluster::new("v3.29.0")
            .strict()
            .pool("p", "10.0.0.0/28")
            .node("a")
            .node("b")
            .node("c")
            .used("10.0.0.0/29", "a", 1)
            .block("10.0.0.8/29", owner, &[])
            .waiting("w", "b")
    };
    for fix in fixes(&cluster("a"), "strict-affinity") {
        let (before_pool, _) = fix.split_once(ADD_POOL).expect("remains the fallback");
        assert!(before_pool.contains("10.0.0.8/29"), "{fix}");
    }
    for fix in fixes(&cluster("c"), "strict-affinity") {
        assert!(
            fix.contains(ADD_POOL) && !fix.contains("10.0.0.8/29"),
            "{fix}"
        );
    }
}

/// Returns a cluster with a full pool, in which three of four blocks belong to deleted nodes.
fn scaled_down() -> Cluster {
    let cluster = Cluster::new("v3.31.0").pool("p", "10.0.0.0/27").node("a");
    let mut cluster = cluster.used("10.0.0.0/29", "a", 8).waiting("w", "a");
    for n in 1..4 {
        cluster = cluster.leaking(&format!("10.0.0.{}/29", 8 * n), &format!("gone-{n}"), 8);
    }
    cluster
}

#[test]
fn the_leaks_of_deleted_nodes_come_before_another_pool() {
    for cluster in [scaled_down(), scaled_down().strict()] {
        for fix in fixes(&cluster, "pool-full") {
            assert!(
                fix.contains(LIST_DEPARTED) && !fix.contains(ADD_POOL),
                "{fix}"
            );
            assert!(!fix.contains("--all-leaked"), "{fix}");
        }
    }
}

#[test]
fn another_pool_follows_if_the_leaks_of_deleted_nodes_are_too_few() {
    for fix in fixes(&scaled_down().with_waiting(30, "a"), "pool-full") {
        let (before_pool, _) = fix.split_once(ADD_POOL).expect("is needed");
        assert!(before_pool.contains(LIST_DEPARTED), "{fix}");
    }
}

#[test]
fn the_leaks_of_an_unready_node_are_named_but_not_released() {
    let cluster = full(6).change("Node", not_ready()).waiting("w", "b");
    for fix in fixes(&cluster, "pool-full") {
        assert!(fix.contains("6 ") && fix.contains(ADD_POOL), "{fix}");
        assert!(!fix.contains("ipamctl release"), "{fix}");
    }
}

#[test]
fn a_fixed_address_that_is_in_use_needs_another_annotation() {
    let fixed = annotated("ipAddrs", r#"["10.0.0.0"]"#);
    let cluster = roomy()
        .change("Pod", fixed.clone())
        .waiting("w", "a")
        .with(fixed);
    let found = Diagnosed::of(&cluster, &[]);
    found.needs(&["fixed-address"]).mentions(&["ns/p-10.0.0.0"]);
    assert_eq!(found.commands(), ["kubectl edit pod -n ns w"]);
}

/// `doctor` refers to `stuck` before it deletes a pod, so `stuck` must have an answer of its own.
#[test]
fn stuck_does_not_send_the_user_back_to_doctor() {
    let with_address = Cluster::new("v3.31.0")
        .pool("p", "10.0.0.0/28")
        .node("a")
        .used("10.0.0.0/29", "a", 8)
        .reserve("10.0.0.8/29")
        .block("10.0.0.8/29", "a", &[of_pod("w", "a")])
        .waiting("w", "a")
        .with(annotated("podIP", "10.0.0.8/32"));
    let starting = full(0).waiting("w", "a").with(young());
    for (cluster, next) in [
        (with_address, "ipamctl room"),
        (starting, "ipamctl explain --full pod/ns/w"),
    ] {
        let (out, _) = on_dump(&cluster.complete(), &["stuck"]);
        let out = out.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            out.contains(next) && !out.contains("ipamctl doctor"),
            "{out}"
        );
    }
}
