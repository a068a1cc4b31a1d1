//! Pools that overlap each other, the nodes or load balancers. Each finding lasts as long as its cause.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{items, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::simulated::{created, listed};
use crate::support::wording::wording;

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

fn kinds(found: &Diagnosed) -> Vec<&str> {
    let problems = found.problems().iter();
    problems.map(|problem| text(&problem["kind"])).collect()
}

/// Returns a cluster whose pool `default` has so many pods, and contains the pool `team`. The
/// settings are those of `team`.
fn nested(pods: usize, settings: Value) -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .pool("default", "10.0.0.0/24")
        .used("10.0.0.0/29", "a", pods)
        .pool("team", "10.0.0.128/27")
        .with(settings)
}

fn small_blocks() -> Value {
    json!({"spec": {"blockSize": 30}})
}

/// Returns the names of the pools that the steps of the first problem patch.
fn patched_pools(found: &Diagnosed) -> Vec<&str> {
    let commands = found.commands().into_iter();
    commands
        .filter_map(|line| line.strip_prefix("kubectl patch ippools.crd.projectcalico.org/"))
        .filter_map(|rest| rest.split(' ').next())
        .collect()
}

#[test]
fn pools_with_different_block_sizes_are_one_problem_before_any_block_overlaps() {
    let found = doctor(&nested(3, small_blocks()));
    found.needs(&["pools-overlap"]);
    assert_eq!(found.problems()[0]["examples"], json!(["team", "default"]));
    assert_eq!(patched_pools(&found), ["team"]);
    let disabled = doctor(&nested(3, small_blocks()).disabled());
    assert_eq!(kinds(&disabled), [""; 0]);
}

#[test]
fn the_pool_with_fewer_users_is_disabled() {
    for (pods_of_default, expected) in [(3, "team"), (1, "default")] {
        let cluster = nested(pods_of_default, small_blocks()).used("10.0.0.132/30", "a", 2);
        let found = doctor(&cluster);
        assert_eq!(patched_pools(found.needs(&["pools-overlap"])), [expected]);
    }
}

#[test]
fn the_blocks_of_the_disabled_pool_are_reserved_and_the_other_pool_stays() {
    let cluster = nested(3, small_blocks()).disabled();
    let cluster = cluster.used("10.0.0.132/30", "a", 2);
    let found = doctor(&cluster);
    let [reserve] = found.needs(&["block-size-mismatch"]).commands()[..] else {
        panic!("{:#}", found.item);
    };
    let ranges = &created(reserve)["spec"]["reservedCIDRs"];
    assert_eq!(*ranges, json!(["10.0.0.128/29"]));
    doctor(&cluster.clone().reserve("10.0.0.128/29")).needs(&[]);
    // The pool would still create its block 10.0.0.128/29.
    doctor(&cluster.reserve("10.0.0.132/30")).needs(&["block-size-mismatch"]);
}

#[test]
fn a_pool_that_is_still_needed_stays_enabled_and_its_blocks_are_reserved() {
    let with_blocks = |cluster: Cluster| cluster.used("10.0.0.132/30", "a", 2);
    let requested = nested(3, small_blocks())
        .core("Namespace", "ns")
        .annotated("cni.projectcalico.org/ipv4pools", r#"["team"]"#);
    let of_balancers = nested(3, small_blocks()).spec(json!({"allowedUses": ["LoadBalancer"]}));
    for cluster in [requested, of_balancers] {
        let found = doctor(&with_blocks(cluster));
        let [reserve] = found.needs(&["pools-overlap"]).commands()[..] else {
            panic!("{:#}", found.item);
        };
        let ranges = &created(reserve)["spec"]["reservedCIDRs"];
        assert_eq!(*ranges, json!(["10.0.0.128/29"]));
    }
}

#[test]
fn drain_moves_no_pod_into_a_pool_that_overlaps_another() {
    let cluster = nested(3, small_blocks())
        .spec(json!({"nodeSelector": "!all()"}))
        .pool("old", "10.1.0.0/24")
        .used("10.1.0.0/29", "a", 1);
    let (plan, _) = listed(Some(&cluster.complete()), "drain old --complete Pod,Node");
    let findings = &plan["summary"]["room"]["findings"];
    assert_eq!(findings[0]["kind"], "pools-overlap", "{plan:#}");
}

#[test]
fn pools_with_the_same_block_size_are_a_note() {
    let wording = wording!();
    let found = doctor(&nested(3, json!({})));
    assert_eq!(kinds(found.needs(&[])), ["pools-share-blocks"]);
    found.worded(&wording);
}

#[test]
fn masked_and_adjacent_pools_are_no_conflict() {
    let condition = json!({"type": "Allocatable", "status": "False"});
    let masked = nested(3, small_blocks()).with(json!({"status": {"conditions": [condition]}}));
    let adjacent = nested(3, small_blocks()).spec(json!({"cidr": "10.0.1.0/27"}));
    for cluster in [masked, adjacent] {
        assert_eq!(kinds(&doctor(&cluster)), [""; 0]);
    }
}

#[test]
fn a_claimed_block_over_a_node_is_reported_without_its_pool() {
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .node("b")
        .annotated("projectcalico.org/IPv4Address", "172.16.0.2/24")
        .pool("new", "10.0.0.0/24")
        .used("10.0.0.0/29", "a", 1);
    let found = doctor(&cluster.clone().used("172.16.0.0/29", "a", 0));
    found.needs(&["block-contains-nodes"]);
    assert_eq!(found.problems()[0]["examples"], json!(["172.16.0.0/29"]));
    doctor(&cluster.used("172.16.0.8/29", "a", 0)).needs(&[]);
}

#[test]
fn the_range_of_load_balancers_keeps_its_note_until_their_block_is_reserved() {
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("p", "10.0.0.0/24")
        .used("10.0.0.0/29", "a", 1)
        .service("front", "10.96.0.1")
        .spec(json!({"type": "LoadBalancer"}))
        .with(json!({"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.65"}]}}}));
    doctor(&cluster).needs(&["pool-contains-services"]);
    let found = doctor(&cluster.clone().reserve("10.0.0.65/32"));
    assert_eq!(kinds(found.needs(&[])), ["pool-in-service-cidr"]);
    assert_eq!(kinds(&doctor(&cluster.reserve("10.0.0.64/29"))), [""; 0]);
}

#[test]
fn a_disabled_pool_takes_no_free_address_from_the_pool_around_it() {
    let alone = Cluster::new("v3.32.1")
        .node("a")
        .pool("pods", "10.0.0.0/28")
        .used("10.0.0.0/29", "a", 6);
    let beside = |cidr| alone.clone().pool("old", cidr).disabled();
    for (cluster, allocated) in [
        (alone.clone(), 6),
        (beside("10.0.0.0/28"), 0),
        (beside("10.0.0.0/29"), 0),
    ] {
        let row = |command: &[&str]| {
            items(&cluster, command)
                .into_iter()
                .find(|row| row["name"] == "pods")
                .expect("listed")
        };
        assert_eq!(row(&["show"])["available"], 10);
        let top = row(&["top", "pools"]);
        assert_eq!(top["free"], 2);
        assert_eq!(top["fragmentation"], 20);
        assert_eq!(top["allocated"], allocated);
        assert_eq!(items(&cluster, &["top", "pools"])[0]["stranded"], 0);
    }
}
