//! `drain` replaces no pod that `doctor` would keep. Each harmful cluster has a harmless twin.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use super::outages::{DISABLE, plan};
use crate::drain::{Workloads as _, advice, commands_with_probe, owned, printed_plan};
use crate::support::fixtures::{of_pod, of_tunnel};

pub(super) const RESTART: &str = "rollout restart statefulset/db";
const RECREATE: &str = "delete and recreate";

fn vxlan() -> Value {
    json!({"vxlanMode": "Always", "ipipMode": "Never"})
}

pub(super) fn of_db() -> Value {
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
pub(super) fn one_node() -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .core("Namespace", "other")
        .pod("agent", "a", "192.0.2.1")
        .with(json!({"metadata": {"namespace": "other"}, "spec": {"hostNetwork": true}}))
}

/// Returns two dual-stack pods, of which `db-0` is in the pool `old`. Only the IPv6 addresses of so
/// many are allocated, in the pool `six` with these fields.
pub(super) fn dual_stack(allocated: usize, six: Value) -> Cluster {
    let owners = [of_pod("db-0", "a"), of_pod("web", "a")];
    let mut pools = one_node()
        .pool("old", "10.0.0.0/24")
        .pool("new", "10.1.0.0/24")
        .pool("six", "fd00::/120")
        .spec(six)
        .block("10.0.0.0/29", "a", &owners[..1])
        .block("10.1.0.0/29", "a", &owners[1..]);
    if allocated > 0 {
        pools = pools.block("fd00::/125", "a", &owners[..allocated]);
    }
    let with_db = with_pod(pools, "db-0", ["10.0.0.0", "fd00::"]).with(of_db());
    with_pod(with_db, "web", ["10.1.0.0", "fd00::1"])
}

#[test]
fn no_pod_is_replaced_while_it_could_get_a_used_address_of_the_other_family() {
    printed_plan(&plan(&dual_stack(2, json!({})))).suggests(&[DISABLE, RESTART]);
    let harmful = plan(&dual_stack(1, json!({})));
    assert_eq!(commands_with_probe(&harmful), ["ipamctl adopt"]);
    printed_plan(&harmful).mentions(&["fd00::1"]);
}

#[test]
fn a_manual_pool_of_the_other_family_counts_even_without_blocks() {
    let manual = |allocated| {
        dual_stack(allocated, json!({"assignmentMode": "Manual"}))
            .change("Namespace", annotated("ipv6pools", r#"["six"]"#))
    };
    printed_plan(&plan(&manual(2))).suggests(&[DISABLE, RESTART]);
    assert_eq!(commands_with_probe(&plan(&manual(0))), ["ipamctl adopt"]);
}

#[test]
fn mismatched_blocks_of_the_other_family_come_first() {
    printed_plan(&plan(&dual_stack(2, json!({"blockSize": 122}))))
        .mentions(&["block-size-mismatch"])
        .never_suggests(&[RESTART]);
}

#[test]
fn a_pool_that_no_replacement_uses_does_not_stop_the_drain() {
    let cluster = dual_stack(2, json!({}))
        .pool("spare", "10.2.0.0/24")
        .spec(json!({"nodeSelector": "zone == 'none'"}))
        .service("dns", "10.2.0.10");
    printed_plan(&plan(&cluster)).suggests(&[DISABLE, RESTART]);
}

#[test]
fn a_template_is_not_changed_while_its_pods_could_return_to_a_used_address() {
    let names_pool = || annotated("ipv4pools", r#"["old"]"#);
    let cluster = one_node()
        .pool("old", "10.0.0.0/24")
        .pool("new", "10.1.0.0/24")
        .block("10.0.0.0/29", "a", &[of_pod("db-0", "a")])
        .pod("db-0", "a", "10.0.0.0")
        .with(of_db())
        .with(names_pool())
        .workload("apps/v1", "StatefulSet", "db", names_pool());
    let patch = "patch statefulset/db";
    printed_plan(&plan(&cluster)).suggests(&[patch, DISABLE]);
    let unallocated = cluster.clone().pod("web", "a", "10.0.0.1");
    assert_eq!(commands_with_probe(&plan(&unallocated)), ["ipamctl adopt"]);
    let of_service = cluster.service("dns", "10.0.0.0");
    assert_eq!(commands_with_probe(&plan(&of_service)), ["ipamctl doctor"]);
}

#[test]
fn no_rollout_begins_whose_replicas_of_another_old_pool_would_not_fit() {
    let cluster = |other: Value| {
        let replicas = ["db-1", "db-2", "db-3", "db-4"];
        let pools = one_node()
            .pool("old", "10.0.0.0/24")
            .pool("new", "10.1.0.0/30")
            .spec(json!({"blockSize": 30}))
            .pool("other", "10.2.0.0/30")
            .spec(json!({"blockSize": 30}))
            .spec(other)
            .block("10.0.0.0/29", "a", &[of_pod("db-0", "a")])
            .block("10.2.0.0/30", "a", &replicas.map(|name| of_pod(name, "a")))
            .pod("db-0", "a", "10.0.0.0")
            .with(of_db());
        replicas.iter().zip(0..).fold(pools, |pools, (name, i)| {
            pools.pod(name, "a", &format!("10.2.0.{i}")).with(of_db())
        })
    };
    printed_plan(&plan(&cluster(json!({})))).suggests(&[DISABLE, RESTART]);
    for closed in [json!({"disabled": true}), json!({"nodeSelector": "!all()"})] {
        printed_plan(&plan(&cluster(closed)))
            .mentions(&["would get no address", "#adding-a-pool"])
            .never_suggests(&[DISABLE, RESTART]);
    }
}

#[test]
fn a_namespace_that_still_names_the_disabled_pool_is_no_lack_of_room() {
    let cluster = one_node()
        .pool("old", "10.0.0.0/24")
        .spec(json!({"disabled": true}))
        .pool("new", "10.1.0.0/24")
        .block("10.0.0.0/29", "a", &[of_pod("db-0", "a")])
        .pod("db-0", "a", "10.0.0.0")
        .with(of_db())
        .change("Namespace", annotated("ipv4pools", r#"["old"]"#));
    printed_plan(&plan(&cluster)).suggests(&[RESTART]);
}

#[test]
fn no_pod_moves_to_a_vxlan_pool_without_tunnels() {
    let cluster = |uses: &[&str], owner: Value| {
        one_node()
            .pool("old", "10.0.0.0/24")
            .pool("new", "10.1.0.0/24")
            .spec(vxlan())
            .spec(json!({ "allowedUses": uses }))
            .block("10.0.0.0/29", "a", &[of_pod("db-0", "a")])
            .pod("db-0", "a", "10.0.0.0")
            .with(owner)
    };
    printed_plan(&plan(&cluster(&["Workload", "Tunnel"], of_db()))).suggests(&[DISABLE, RESTART]);
    // No step replaces the pod of a Job, but the next one would use the new pool.
    for owner in [of_db(), owned("batch/v1", "Job", "import")] {
        printed_plan(&plan(&cluster(&["Workload"], owner)))
            .mentions(&["ns/db-0", "#a-pool-for-vxlan-tunnels"])
            .never_suggests(&[DISABLE, RESTART]);
    }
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
