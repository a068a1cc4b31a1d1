//! A tunnel needs room in the pools of its own encapsulation, whatever room the pods have.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{printed, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::of_tunnel;
use crate::support::simulated::{pool_of, prefix_lengths, with_pool_at};
use crate::support::wording::wording;

const TUNNEL: &str = "projectcalico.org/IPv4VXLANTunnelAddr";
const RESTART: &str = "spec.nodeName=a";

/// Returns a VXLAN pool of one block, behind such a pool without encapsulation.
fn mixed() -> Cluster {
    Cluster::new("v3.32.1")
        .pool("plain", "10.0.0.0/29")
        .pool("vxlan", "10.1.0.0/29")
        .spec(json!({"vxlanMode": "Always", "ipipMode": "Never"}))
        .node("a")
}

#[test]
fn the_pool_for_a_waiting_tunnel_has_its_encapsulation() {
    let wording = wording!();
    for pods in [1, 8] {
        let cluster = mixed()
            .used("10.0.0.0/29", "a", pods)
            .used("10.1.0.0/29", "a", 8);
        let found = Diagnosed::of(&cluster, &[]);
        assert_eq!(found.needed()[0], "tunnel-without-room");
        let pool = pool_of(&cluster, &found, "10.4.0.0");
        assert_eq!(pool["spec"]["vxlanMode"], "Always");
        found.worded(&wording);
        let followed = with_pool_at(cluster, &found, "10.4.0.0");
        Diagnosed::of(&followed, &[]).needs(&[]);
    }
    Diagnosed::of(&mixed().used("10.1.0.0/29", "a", 7), &[]).needs(&[]);
}

#[test]
fn a_waiting_tunnel_gets_only_the_leaks_of_its_own_pools() {
    for (leaking, full, first) in [
        ("10.1.0.0/29", "10.0.0.0/29", "ipamctl release"),
        (
            "10.0.0.0/29",
            "10.1.0.0/29",
            "ipamctl simulate --add-pool vxlan-2=",
        ),
    ] {
        let cluster = mixed().leaking(leaking, "a", 4).used(full, "a", 8);
        Diagnosed::of(&cluster, &[]).suggests(&[first, RESTART]);
    }
}

#[test]
fn a_tunnel_gives_up_a_shared_address_only_if_its_pools_have_another() {
    let wording = wording!();
    let sharing = |pods| {
        mixed()
            .annotated(TUNNEL, "10.1.0.0")
            .used("10.1.0.0/29", "a", pods)
    };
    let full = sharing(8);
    printed(&full, "doctor")
        .never_suggests(&[RESTART])
        .worded(&wording);
    let found = Diagnosed::of(&full, &[]);
    for cluster in [with_pool_at(full, &found, "10.4.0.0"), sharing(7)] {
        Diagnosed::of(&cluster, &[]).suggests(&[RESTART]);
    }
}

#[test]
fn each_waiting_tunnel_of_a_node_gets_its_pool() {
    let cluster = mixed()
        .pool("ipip", "10.2.0.0/29")
        .spec(json!({"vxlanMode": "Never", "ipipMode": "Always"}))
        .used("10.1.0.0/29", "a", 8)
        .used("10.2.0.0/29", "a", 8);
    let found = Diagnosed::of(&cluster, &[]);
    found.needs(&["tunnel-without-room"; 2]);
    for (problem, pool) in found.problems().iter().zip(["ipip", "vxlan"]) {
        assert!(text(&problem["evidence"][0]).contains(pool), "{problem:#}");
        let command = text(&problem["steps"][0]["command"]);
        assert!(command.contains(&format!("{pool}-2=")), "{problem:#}");
    }
}

#[test]
fn a_pool_that_pods_and_a_tunnel_need_has_one_size() {
    let mut cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("first", "10.1.0.0/29")
        .spec(json!({"vxlanMode": "Always", "ipipMode": "Never"}))
        .used("10.1.0.0/29", "a", 8)
        .pool("plain", "10.0.0.0/26");
    for block in 0..8 {
        cluster = cluster.used(&format!("10.0.0.{}/29", 8 * block), "a", 8);
    }
    for command in ["doctor", "check"] {
        assert_eq!(prefix_lengths(&printed(&cluster, command).0), [27].into());
    }
}

fn with_limit(cluster: &Cluster, blocks: u32) -> Cluster {
    let limit = json!({"spec": {"maxBlocksPerHost": blocks}});
    cluster.clone().strict().change("IPAMConfig", limit)
}

#[test]
fn the_block_limit_is_raised_for_a_waiting_tunnel() {
    let cluster = mixed()
        .used("10.1.0.0/29", "a", 8)
        .pool("tunnels", "10.2.0.0/24")
        .spec(json!({"vxlanMode": "Always", "ipipMode": "Never", "allowedUses": ["Tunnel"]}));
    printed(&with_limit(&cluster, 1), "doctor")
        .suggests(&["--max-blocks-per-host 2", RESTART])
        .never_suggests(&["--add-pool"]);
    Diagnosed::of(&with_limit(&cluster, 2), &[]).needs(&[]);
}

#[test]
fn pods_and_a_tunnel_get_one_block_limit() {
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("plain", "10.0.0.0/24")
        .pool("vxlan", "10.1.0.0/24")
        .spec(json!({"vxlanMode": "Always", "ipipMode": "Never"}))
        .used("10.1.0.0/29", "a", 8)
        .with_waiting(30, "a");
    printed(&with_limit(&cluster, 1), "doctor")
        .suggests(&["--max-blocks-per-host 5", RESTART])
        .never_suggests(&["--max-blocks-per-host 2"]);
    printed(&with_limit(&cluster, 5), "doctor").never_suggests(&[
        "ipamctl configure",
        "--add-pool",
        RESTART,
    ]);
}

#[test]
fn a_tunnel_that_still_has_its_allocation_needs_no_pool() {
    let allocated = json!({"node": "a", "type": "ipipTunnelAddress"});
    let cluster = mixed()
        .used("10.1.0.0/29", "a", 8)
        .pool("ipip", "10.2.0.0/32")
        .spec(json!({"blockSize": 32, "vxlanMode": "Never", "ipipMode": "Always"}))
        .block("10.2.0.0/32", "a", &[allocated]);
    printed(&cluster, "doctor")
        .suggests(&["--add-pool vxlan-2=", RESTART])
        .never_suggests(&["--add-pool ipip-2="]);
}

#[test]
fn one_leak_is_enough_for_one_tunnel() {
    let wording = wording!();
    Diagnosed::of(&mixed().leaking("10.1.0.0/29", "a", 1), &[])
        .suggests(&["ipamctl release", RESTART])
        .worded(&wording);
}

#[test]
fn a_restart_is_suggested_only_for_a_tunnel_address_that_it_frees() {
    let with_tunnels = |owners: &[Value], mode: &str| {
        Cluster::new("v3.32.1")
            .node("a")
            .pool("p", "10.0.0.0/24")
            .spec(json!({"vxlanMode": mode, "ipipMode": "Never"}))
            .block("10.0.0.0/29", "a", owners)
            .used("10.0.0.8/29", "a", 1)
    };
    let reports_first = json!({"metadata": {"annotations": {TUNNEL: "10.0.0.0"}}});
    let spare =
        with_tunnels(&[of_tunnel("a"), of_tunnel("a")], "Always").change("Node", reports_first);
    printed(&spare, "doctor")
        .mentions(&["10.0.0.1", "#spare-tunnel-addresses"])
        .never_suggests(&["kubectl delete pod"]);
    let unused = with_tunnels(&[of_tunnel("a")], "Never");
    printed(&unused, "doctor")
        .suggests(&["kubectl delete pod"])
        .omits(&["#spare-tunnel-addresses"]);
}
