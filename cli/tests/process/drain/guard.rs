//! `drain` replaces no pod that `doctor` would keep. Each harmful cluster has a harmless twin.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use super::outages::{DISABLE, plan};
use crate::drain::{advice, commands_with_probe, owned, printed_plan};
use crate::support::fixtures::{of_pod, of_tunnel};

const RESTART: &str = "rollout restart statefulset/db";
const RECREATE: &str = "delete and recreate";

fn vxlan() -> Value {
    json!({"vxlanMode": "Always", "ipipMode": "Never"})
}

fn of_db() -> Value {
    owned("apps/v1", "StatefulSet", "db")
}

/// Adds a pod of node `a` with these addresses, so far without an allocation.
fn with_pod(cluster: Cluster, name: &str, ips: [&str; 2]) -> Cluster {
    let both = ips.map(|ip| json!({ "ip": ip }));
    cluster
        .pod(name, "a", ips[0])
        .with(json!({"status": {"podIPs": both}}))
}

/// Returns a cluster with a pod in a second namespace, which shows that the dump has all pods.
fn one_node() -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .core("Namespace", "other")
        .pod("agent", "a", "192.0.2.1")
        .with(json!({"metadata": {"namespace": "other"}, "spec": {"hostNetwork": true}}))
}

#[test]
fn no_pod_is_replaced_while_it_could_get_a_used_address_of_the_other_family() {
    let cluster = |owners_of_ipv6: &[Value]| {
        let pools = one_node()
            .pool("old", "10.0.0.0/24")
            .pool("new", "10.1.0.0/24")
            .pool("six", "fd00::/120")
            .block("10.0.0.0/29", "a", &[of_pod("db-0", "a")])
            .block("10.1.0.0/29", "a", &[of_pod("web", "a")])
            .block("fd00::/125", "a", owners_of_ipv6);
        let with_db = with_pod(pools, "db-0", ["10.0.0.0", "fd00::"]).with(of_db());
        with_pod(with_db, "web", ["10.1.0.0", "fd00::1"])
    };
    let owners = [of_pod("db-0", "a"), of_pod("web", "a")];
    printed_plan(&plan(&cluster(&owners))).suggests(&[DISABLE, RESTART]);
    let harmful = plan(&cluster(&owners[..1]));
    assert_eq!(commands_with_probe(&harmful), ["ipamctl adopt"]);
    printed_plan(&harmful).mentions(&["fd00::1"]);
}

#[test]
fn no_pod_moves_to_a_vxlan_pool_without_tunnels() {
    let cluster = |uses: &[&str]| {
        one_node()
            .pool("old", "10.0.0.0/24")
            .pool("new", "10.1.0.0/24")
            .spec(vxlan())
            .spec(json!({ "allowedUses": uses }))
            .block("10.0.0.0/29", "a", &[of_pod("db-0", "a")])
            .pod("db-0", "a", "10.0.0.0")
            .with(of_db())
    };
    printed_plan(&plan(&cluster(&["Workload", "Tunnel"]))).suggests(&[DISABLE, RESTART]);
    printed_plan(&plan(&cluster(&["Workload"])))
        .mentions(&["ns/db-0", "#a-pool-for-vxlan-tunnels"])
        .never_suggests(&[DISABLE, RESTART]);
}

#[test]
fn no_bare_pod_is_deleted_that_would_free_the_address_of_a_node() {
    let steps = |address_of_node: &str| {
        let addresses = json!([{"type": "InternalIP", "address": address_of_node}]);
        let pools = one_node()
            .node("b")
            .with(json!({"status": {"addresses": addresses}}))
            .pool("four", "10.0.0.0/24")
            .pool("old", "fd00::/120")
            .pool("new", "fd01::/120")
            .block(
                "10.0.0.0/29",
                "a",
                &[of_pod("bare", "a"), of_pod("db-0", "a")],
            )
            .block("fd00::/125", "a", &[of_pod("bare", "a")])
            .block("fd01::/125", "a", &[of_pod("db-0", "a")]);
        let with_db = with_pod(pools, "db-0", ["10.0.0.1", "fd01::"]).with(of_db());
        advice(&plan(&with_pod(with_db, "bare", ["10.0.0.0", "fd00::"]))).join("\n")
    };
    let harmless = steps("192.0.2.2");
    assert!(harmless.contains(RECREATE), "{harmless}");
    let harmful = steps("10.0.0.0");
    assert!(!harmful.contains(RECREATE), "{harmful}");
    assert!(harmful.contains("ns/bare"), "{harmful}");
}

#[test]
fn a_virtual_node_needs_no_pool_for_a_tunnel() {
    let metadata = json!({"labels": {"zone": "a"},
        "annotations": {"projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.0"}});
    let cluster = one_node()
        .change("Node", json!({ "metadata": metadata }))
        .pool("old", "10.0.0.0/24")
        .spec(vxlan())
        .pool("zone-a", "10.1.0.0/24")
        .spec(vxlan())
        .spec(json!({"nodeSelector": "zone == 'a'"}))
        .block("10.0.0.0/29", "a", &[of_tunnel("a"), of_pod("db-0", "a")])
        .pod("db-0", "a", "10.0.0.1")
        .with(of_db())
        .node("without-zone");
    printed_plan(&plan(&cluster)).never_suggests(&[DISABLE]);
    let taint = json!({"key": "virtual-kubelet.io/provider", "effect": "NoSchedule"});
    let with_virtual_node = cluster
        .labelled("type", "virtual-kubelet")
        .spec(json!({"taints": [taint]}));
    printed_plan(&plan(&with_virtual_node)).suggests(&[DISABLE, RESTART]);
}
