//! `simulate`, on small clusters and without one. The expected figures are counted by hand.

mod copies;

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::text;
use crate::support::simulated::{listed, ran, refuses};

/// A pool of four blocks of eight addresses, of which two nodes use six and two.
fn small() -> Cluster {
    let cluster = Cluster::new("v3.32.0").pool("p", "10.0.0.0/27");
    let cluster = cluster.node("a").node("b");
    cluster
        .used("10.0.0.0/29", "a", 6)
        .used("10.0.0.8/29", "b", 2)
}

/// Returns the fill, free blocks, borrowed addresses and routes of a pool.
fn figures(pool: &Value) -> [u64; 4] {
    ["fill", "freeBlocks", "borrowed", "routes"].map(|f| pool[f].as_u64().expect("a number"))
}

/// Asserts the figures of each pool after the changes, the number of pods without an address, and
/// the start of `node: reason` of the first failure. Returns the result.
#[track_caller]
fn gives(
    cluster: &Cluster,
    changes: &str,
    pools: &[[u64; 4]],
    unserved: u64,
    first: &str,
) -> Value {
    let (list, code) = listed(Some(cluster), &format!("simulate {changes}"));
    let items = list["items"].as_array().expect("a list");
    let summary = &list["summary"];
    let found = Vec::from_iter(items.iter().map(|pool| figures(&pool["after"])));
    let failure = ["node", "reason"]
        .map(|f| text(&summary["firstFailure"][f]))
        .join(": ");
    assert_eq!(found, pools, "{list:#}");
    assert_eq!(summary["after"]["podsWithoutAddress"], unserved, "{list:#}");
    assert!(failure.starts_with(first), "{failure}");
    assert_eq!(code, if first.is_empty() { 0 } else { 2 }, "{list:#}");
    list
}

#[test]
fn new_nodes_claim_then_borrow_then_fail() {
    let list = gives(&small(), "--add-nodes 2", &[[50, 0, 0, 4]], 0, "");
    assert_eq!(figures(&list["items"][0]["before"]), [25, 2, 0, 2]);
    assert_eq!(list["summary"]["after"]["pods"], 16, "the average is 4");
    gives(
        &small(),
        "--add-nodes 3 --pods-per-node 8",
        &[[100, 0, 8, 12]],
        0,
        "",
    );
    let full = "new-node-4: the eligible pools have no free addresses";
    gives(
        &small(),
        "--nodes 4 --pods-per-node 8",
        &[[100, 0, 8, 12]],
        8,
        full,
    );
    let strict = "new-node-3: no unclaimed block is left, and strict affinity";
    let list = gives(
        &small(),
        "--nodes 3 --strict-affinity",
        &[[50, 0, 0, 4]],
        4,
        strict,
    );
    assert_eq!(list["summary"]["after"]["nodesWithoutRoom"], 1);
    gives(
        &small().strict(),
        "--nodes 3 --strict-affinity=false",
        &[[63, 0, 4, 8]],
        0,
        "",
    );
}

#[test]
fn a_new_node_needs_a_tunnel_address_if_its_pool_has_an_encapsulation() {
    let vxlan = small().change("IPPool", json!({"spec": {"vxlanMode": "Always"}}));
    gives(
        &small(),
        "--nodes 1 --pods-per-node 8",
        &[[50, 1, 0, 3]],
        0,
        "",
    );
    gives(
        &vxlan,
        "--nodes 1 --pods-per-node 8",
        &[[53, 0, 0, 4]],
        0,
        "",
    );
}

#[test]
fn further_pods_meet_limits_and_reservations() {
    gives(&small(), "--add-pods 8", &[[50, 1, 0, 3]], 0, "");
    let limit = "--add-pods 8 --strict-affinity --max-blocks-per-host 1";
    gives(&small(), limit, &[[44, 2, 0, 2]], 2, "a: ");
    gives(
        &small(),
        "--add-pods 8 --reserve 10.0.0.16/28",
        &[[100, 0, 2, 4]],
        0,
        "",
    );
    let labelled = small().change("Node", json!({"metadata": {"labels": {"gpu": ""}}}));
    gives(
        &labelled,
        "--add-pods 2 --on-nodes has(gpu)",
        &[[31, 2, 0, 2]],
        0,
        "",
    );
    gives(
        &labelled,
        "--add-pods 3 --on-nodes has(gpu)",
        &[[34, 1, 0, 3]],
        0,
        "",
    );
}

#[test]
fn pools_are_added_selected_and_disabled() {
    let add = "--add-pool 10.1.0.0/25 --block-size 28 --nodes 1 --pods-per-node 16";
    gives(&small(), add, &[[13, 7, 0, 1], [25, 2, 0, 2]], 0, "");
    let selected = format!("{add} --pool-selector new-pool=zone=='z'");
    gives(&small(), &selected, &[[0, 8, 0, 0], [75, 0, 0, 4]], 0, "");
    let labelled = format!("{selected} --node-labels zone=z");
    gives(&small(), &labelled, &[[13, 7, 0, 1], [25, 2, 0, 2]], 0, "");
    let none = "a: cannot find a qualified pool";
    gives(
        &small(),
        "--disable-pool 10.0.0.0/27 --pods 1",
        &[[25, 2, 0, 2]],
        1,
        none,
    );
    let list = gives(&small(), "--disable-pool p", &[[25, 2, 0, 2]], 0, "");
    let rooms = ["before", "after"].map(|at| list["summary"][at]["nodesWithoutRoom"].clone());
    assert_eq!(rooms, [0, 2]);
}

#[test]
fn a_disabled_pool_must_not_take_the_tunnel_from_its_pods() {
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let cluster = small().change("IPPool", json!({"spec": {"ipipMode": "Always"}}));
    let mut cluster = cluster.block("10.0.0.16/29", "a", &[tunnel]);
    let failure = |cluster: &Cluster, further: &str| {
        let (list, code) = listed(
            Some(cluster),
            &format!("simulate --disable-pool p {further}"),
        );
        (list["summary"]["firstFailure"]["use"].clone(), code)
    };
    assert_eq!(failure(&cluster, ""), (json!("Tunnel"), 2));
    assert_eq!(
        failure(&cluster, "--add-pool 10.1.0.0/24"),
        (Value::Null, 0)
    );
    let is_used = |o: &Value| ["10.0.0.0/29", "10.0.0.8/29"].contains(&text(&o["spec"]["cidr"]));
    cluster.0.retain(|o| o["kind"] != "Pod" && !is_used(o));
    assert_eq!(failure(&cluster, ""), (Value::Null, 0));
}

#[test]
fn a_new_pool_of_a_family_that_pods_do_not_get_has_a_note() {
    for (cidr, is_noted) in [("fd00::/48", true), ("10.1.0.0/24", false)] {
        let (_, err, _) = ran(
            Some(&small()),
            &format!("simulate --add-pool {cidr} --pods 1"),
        );
        assert_eq!(err.contains("get no addresses from"), is_noted, "{err}");
    }
}

#[test]
fn the_annotation_of_a_namespace_chooses_the_pool_of_new_pods() {
    let cluster = small().pool("q", "10.1.0.0/28");
    let cluster = cluster.change("Namespace", annotated("ipv4pools", r#"["q"]"#));
    gives(
        &cluster,
        "--pods 4 -n ns",
        &[[25, 2, 0, 2], [25, 0, 0, 2]],
        0,
        "",
    );
    gives(&cluster, "--pods 4", &[[38, 2, 0, 2], [0, 2, 0, 0]], 0, "");
}

#[test]
fn a_pod_that_lacks_its_second_address_gives_the_first_back() {
    let both = annotated("ipFamilies", r#"["IPv4", "IPv6"]"#);
    let cluster = small().pool("v6", "fd00::/125").change("Namespace", both);
    let changes = "--nodes 2 --pods-per-node 6 -n ns";
    gives(
        &cluster,
        changes,
        &[[50, 0, 0, 4], [100, 0, 2, 3]],
        4,
        "new-node-2: the eligible pools",
    );
}

#[test]
fn another_block_size_assigns_what_lives_in_the_pool_again() {
    gives(&small(), "--block-size 30", &[[25, 5, 0, 3]], 0, "");
    gives(&small(), "--block-size p=/27", &[[25, 0, 2, 3]], 0, "");
    gives(
        &small().strict(),
        "--block-size 27",
        &[[19, 0, 0, 1]],
        2,
        "b: no unclaimed block",
    );
}

#[test]
fn reclaimed_leaks_serve_the_pods_that_wait() {
    let gone = |n| json!({"namespace": "ns", "pod": format!("gone-{n}"), "node": "departed"});
    let cluster = Cluster::new("v3.31.0").strict().pool("p", "10.0.0.0/28");
    let cluster = cluster
        .node("a")
        .used("10.0.0.0/29", "a", 8)
        .waiting("w", "a");
    let cluster = cluster.block("10.0.0.8/29", "departed", &[gone(1), gone(2)]);
    gives(
        &cluster,
        "--strict-affinity",
        &[[63, 0, 0, 2]],
        1,
        "a: no unclaimed block",
    );
    let list = gives(&cluster, "--reclaim-leaks", &[[56, 0, 0, 2]], 0, "");
    assert_eq!(list["summary"]["reclaimed"], 2);
    assert_eq!(list["summary"]["before"]["podsWithoutAddress"], 1);
    let kept = json!({"metadata": {"annotations": {"ipam-operator/do-not-release": "true"}}});
    let cluster = cluster.change("Namespace", kept);
    gives(
        &cluster,
        "--reclaim-leaks",
        &[[63, 0, 0, 2]],
        1,
        "a: no unclaimed block",
    );
}

#[test]
fn the_calculator_compares_block_sizes() {
    let command = "simulate --cidr 10.0.0.0/22 --nodes 6 --pods-per-node 64 --block-size 24,26,31";
    let (list, code) = listed(None, command);
    let row = |plan: &Value| {
        let further = ["blockSize", "maxNodes", "podsWithoutAddress"];
        (
            further.map(|f| plan[f].as_u64().expect("a number")),
            figures(plan),
        )
    };
    let rows = Vec::from_iter(list["items"].as_array().expect("a list").iter().map(row));
    // With its tunnel, a node needs 65 addresses; 20 blocks of two have 40.
    let want = [
        ([24, 4, 0], [38, 0, 130, 134]),
        ([26, 8, 0], [38, 4, 0, 12]),
        ([31, 0, 150], [23, 392, 0, 120]),
    ];
    assert_eq!((rows, code), (want.into(), 0));
    let (list, code) = listed(
        None,
        "simulate --cidr 10.0.0.0/24 --nodes 2 --pods 300 --tunnels 0",
    );
    assert_eq!(
        (&list["items"][0]["podsWithoutAddress"], code),
        (&json!(44), 2)
    );
    let (out, _, code) = ran(None, "simulate --cidr fd00::/32 --nodes 2 --block-size 122");
    assert!(code == 0 && out.contains(" 1.2e27 "), "{out}");
    let all = "simulate --cidr ::/0 --nodes 2 --pods 4 --block-size 128";
    let (out, _, code) = ran(None, all);
    assert!(code == 0 && out.contains(" 3.4e38 "), "{out}");
}

/// Returns the one recommended item of a plan.
fn recommended(command: &str) -> Value {
    let (list, code) = listed(None, command);
    let items = list["items"].as_array().expect("a list").iter();
    let best: Vec<&Value> = items.filter(|item| item["recommended"] == true).collect();
    assert!(best.len() == 1 && code == 0, "{command}: {list:#}");
    best[0].clone()
}

#[test]
fn a_plan_without_a_cidr_names_the_prefix_of_both_families() {
    // 111 addresses are two blocks of 64, and 600 blocks need a pool of 1024.
    let want =
        "a /16 pool with block size 26 for IPv4, and a /112 pool with block size 122 for IPv6";
    for command in [
        "simulate --nodes 300",
        "simulate --new-cluster --add-nodes 300",
    ] {
        let (out, _, code) = ran(None, command);
        assert!(code == 0 && out.contains(want), "{out}");
        assert!(out.contains("supports 512 such nodes"), "{out}");
    }
    let (out, _, _) = ran(Some(&small()), "simulate --nodes 300 --pods-per-node 110");
    assert!(
        out.contains("At the first failure") && out.contains(want),
        "{out}"
    );
    let (out, _, code) = ran(None, "simulate --nodes 3 --block-size 31");
    assert!(code == 2 && out.contains("only 20 blocks"), "{out}");
}

#[test]
fn the_advised_pool_is_the_smallest_in_which_no_node_borrows() {
    for (cluster, addresses_per_block) in [
        ("--nodes 5", 64),
        ("--nodes 4 --pods-per-node 64 --tunnels 0", 64),
        ("--nodes 4 --pods-per-node 64", 64),
        ("--nodes 3 --pods-per-node 1280", 128),
        ("--nodes 3 --strict-affinity --max-blocks-per-host 1", 128),
    ] {
        let best = recommended(&format!("simulate {cluster}"));
        assert_eq!(best["addressesPerBlock"], addresses_per_block, "{cluster}");
        for (family, network) in [("ipv4", "10.0.0.0"), ("ipv6", "fd00::")] {
            let prefix = best[family]["prefixLength"].as_u64().expect("a number");
            let size = &best[family]["blockSize"];
            let tried = |prefix: u64| {
                let pool = format!("--cidr {network}/{prefix} --block-size {size}");
                listed(None, &format!("simulate {cluster} {pool}")).0["items"][0].clone()
            };
            let fits = |row: &Value| row["borrowed"] == 0 && row["podsWithoutAddress"] == 0;
            let advised = tried(prefix);
            assert!(fits(&advised), "{cluster}: {advised:#}");
            assert_eq!(advised["maxNodes"], best["maxNodes"], "{cluster}");
            assert!(!fits(&tried(prefix + 1)), "{cluster}: {prefix}");
        }
    }
}

#[test]
fn the_calculator_recommends_one_size_or_a_larger_pool() {
    let size = |options: &str| recommended(&format!("simulate {options}"))["blockSize"].clone();
    assert_eq!(size("--cidr fd00::/48 --nodes 3"), 122);
    // Ten nodes of 11 addresses borrow in eight blocks of 32, but not in sixteen of 16.
    assert_eq!(size("--cidr 10.0.0.0/24 --nodes 10 --pods-per-node 10"), 28);
    let (out, _, code) = ran(None, "simulate --cidr 10.0.0.0/24 --nodes 3");
    assert!(
        code == 2 && out.contains("need a /23 pool with block size 26"),
        "{out}"
    );
    assert_eq!(
        out.matches("cannot get an IPv4 address").count(),
        1,
        "{out}"
    );
    let default = out.lines().find(|line| line.ends_with("default"));
    assert!(
        default.is_some_and(|l| l.trim().starts_with("26 ")),
        "{out}"
    );
}

#[test]
fn bad_and_contradictory_arguments_are_refused() {
    refuses(
        None,
        &[
            ("simulate", "required arguments"),
            ("simulate --cidr 10.0.0.0/16", "such as --nodes 100"),
            ("simulate --add-nodes 3", "no kubeconfig found"),
            ("simulate --nodes 3 --reclaim-leaks", "no kubeconfig found"),
            ("simulate --nodes 3 --add-nodes 3", "cannot be used with"),
            ("simulate --nodes 3 --reserve 10.0.0.1", "Add --cidr"),
            ("simulate --nodes -1", "from 1 to 10000"),
            ("simulate --nodes 1000000", "from 1 to 10000"),
            ("simulate --block-size 64", "from 20 to 32"),
            ("simulate --nodes 1 --node-labels zone", "zone=a"),
            (
                "simulate --pool-selector zone=='a'",
                "a pool and its selector",
            ),
            (
                "simulate --cidr 10.0.0.0/8 --nodes 10000 --pods-per-node 500",
                "new pods, because the limit is",
            ),
            (
                "simulate --cidr 10.0.0.0/8 --nodes 10000 --block-size 32 --strict-affinity --max-blocks-per-host 200",
                "new blocks, because the limit is",
            ),
            (
                "simulate --cidr 10.0.0.0/24 --nodes 1 --block-size 122",
                "is for IPv6",
            ),
            (
                "simulate --cidr 10.0.0.0/24 --nodes 1 --block-size 22",
                "smaller than one /22 block",
            ),
            (
                "simulate --cidr 10.0.0.0/24 --nodes 1 --max-blocks-per-host 2",
                "Add --strict-affinity",
            ),
            (
                "simulate --cidr 10.0.0.0/24 --nodes 1 --reclaim-leaks",
                "cannot be used with",
            ),
        ],
    );
    refuses(
        Some(&small()),
        &[
            ("simulate --disable-pool q", "10.0.0.0/27"),
            ("simulate --add-pool 10.0.0.0/16", "overlaps pool p"),
            ("simulate --add-pool p=10.1.0.0/16", "pool p already exists"),
            ("simulate --add-pool 127.1.0.0/16", "the loopback range"),
            ("simulate --add-pool fe80::/64", "the link-local range"),
            ("simulate --add-pool 224.0.0.0/16", "the multicast range"),
            ("simulate --add-pool 10.2.0.0/16=10.1.0.0/16", "name"),
            (
                "simulate --add-pool 10.1.0.0/28",
                "smaller than one /26 block",
            ),
            (
                "simulate --add-pool q=10.1.0.0/16 --disable-pool q",
                "both added and disabled",
            ),
            ("simulate --disable-pool p --block-size p=28", "not enabled"),
            ("simulate --block-size 28,30", "two block sizes"),
            ("simulate --reserve 10.9.0.1", "is not in any pool"),
            ("simulate --pods 1 --on-nodes has(x)", "no node matches"),
            (
                "simulate --pods 1 -n other",
                "namespace other was not found",
            ),
            ("simulate --nodes 1 --tunnels 2", "requires --cidr"),
        ],
    );
    let mut without_blocks = small();
    without_blocks
        .0
        .retain(|object| object["kind"] != "IPAMBlock");
    refuses(
        Some(&without_blocks),
        &[("simulate --pods 1", "has no IPAMBlock objects")],
    );
}
