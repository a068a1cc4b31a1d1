//! All commands agree on who uses an address, and on whether `adopt` can protect it.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, on_dump, text};
use crate::support::fixtures::roomy;
use crate::support::shell::words;
use crate::support::simulated::Simulated;

const ADOPT: &str = "ipamctl adopt";
const RESERVE: &str = r#""reservedCIDRs": ["10.0.0.2/32"]"#;

/// Adds a pod that uses 10.0.0.2 without an allocation, and a pod that waits.
fn with_unallocated_pod(cluster: Cluster, container: &Value) -> Cluster {
    let status = json!({"status": {"containerStatuses": [{"name": "c", "state": container}]}});
    cluster
        .used("10.0.0.0/29", "a", 2)
        .pod("lost", "a", "10.0.0.2")
        .with(status)
        .waiting("new", "a")
}

/// Returns the states of a container, each with the step that protects the address of its pod and
/// the step that does not.
fn containers() -> [(Value, &'static str, &'static str); 2] {
    [
        (json!({"running": {}}), ADOPT, RESERVE),
        (
            json!({"waiting": {"reason": "CrashLoopBackOff"}}),
            RESERVE,
            ADOPT,
        ),
    ]
}

fn node() -> Cluster {
    Cluster::new("v3.32.1").node("a")
}

#[track_caller]
fn assert_protected(output: &str, right: &str, wrong: &str, exposing_step: &str) {
    let output = words(output);
    let (before, _) = output.split_once(exposing_step).expect(&output);
    assert!(before.contains(right), "{output}");
    assert!(!output.contains(wrong), "{output}");
}

#[test]
fn stuck_and_explain_protect_an_address_before_they_unlock_or_enable() {
    let open = node().pool("p", "10.0.0.0/24");
    let lock = json!({"metadata": {"annotations": {"ipam-operator/lock-reason": "anna: restore"}},
        "spec": {"datastoreReady": false}});
    let locked = open.clone().change("ClusterInformation", lock);
    for (cluster, step) in [
        (locked, "ipamctl unlock"),
        (open.disabled(), "kubectl patch"),
    ] {
        for (container, right, wrong) in containers() {
            let cluster = with_unallocated_pod(cluster.clone(), &container).complete();
            for command in [&["stuck"][..], &["explain", "ns/new"]] {
                assert_protected(&on_dump(&cluster, command).0, right, wrong, step);
            }
        }
    }
}

#[test]
fn simulate_protects_an_address_before_it_enables_a_restored_pool() {
    for (container, right, wrong) in containers() {
        let other = node().pool("team", "10.9.0.0/24");
        let cluster = with_unallocated_pod(other, &container);
        let command = "ipamctl simulate --add-pool p=CIDR --block-size p=29";
        let commands = Simulated::of(&cluster, command, "10.0.0.0/24").commands;
        assert_protected(&commands.join(" "), right, wrong, "kubectl patch");
    }
}

#[test]
fn stuck_does_not_unlock_while_a_pool_can_assign_addresses_twice() {
    let other_size = json!({"spec": {"blockSize": 28}});
    let mismatch = roomy().change("IPPool", other_size.clone());
    let overlap = roomy().pool("team", "10.0.0.32/27").with(other_size);
    for cluster in [mismatch, overlap] {
        let lock = json!({"spec": {"datastoreReady": false}});
        let cluster = cluster.change("ClusterInformation", lock);
        let (pods, _, _) = cluster.waiting("new", "a").complete().run(&["stuck"]);
        let remedy = text(&pods[0]["remedy"]);
        let (before, _) = remedy.split_once("ipamctl unlock").expect(remedy);
        assert!(before.contains("docs/runbooks.md"), "{remedy}");
    }
}

#[test]
fn an_address_is_protected_before_a_pool_of_the_other_family_starts_a_pod() {
    let both = json!({"status": {"podIPs": [{"ip": "10.0.0.0"}, {"ip": "fd00::1"}]}});
    let cluster = node()
        .pool("p", "10.0.0.0/24")
        .pool("p6", "fd00::/120")
        .disabled()
        .block("10.0.0.0/29", "a", &[])
        .pod("lost", "a", "10.0.0.0")
        .with(both)
        .waiting("new", "a");
    let command = "ipamctl simulate --add-pool more=CIDR";
    let commands = Simulated::of(&cluster, command, "fd00:1::/120").commands;
    assert!(commands[0].starts_with(ADOPT), "{commands:?}");
    let with_mismatch = cluster.clone().used("10.0.0.64/28", "a", 1);
    let commands = Simulated::of(&with_mismatch, command, "fd00:1::/120").commands;
    assert!(commands[0].starts_with(ADOPT), "{commands:?}");
    let (pods, _, _) = cluster.complete().run(&["stuck"]);
    let first_command = text(&pods[0]["remedy"]).split('`').nth(1);
    assert!(
        first_command.is_some_and(|line| line.starts_with(ADOPT)),
        "{pods:?}"
    );
}

fn users_of(cluster: &Cluster, ip: &str) -> Value {
    let (items, _, _) = cluster.complete().run(&["explain", ip]);
    items[0]["usedBy"].clone()
}

#[test]
fn explain_names_nodes_and_services_as_users() {
    let cluster = roomy()
        .node("b")
        .annotated("projectcalico.org/IPv4Address", "10.0.0.40/24")
        .service("dns", "10.0.0.41")
        .service("front", "10.96.0.1")
        .spec(json!({"type": "LoadBalancer"}))
        .with(json!({"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.42"}]}}}))
        .pod("lost", "a", "10.0.0.43");
    for (ip, users) in [
        ("10.0.0.40", json!(["node b"])),
        ("10.0.0.41", json!(["Service ns/dns"])),
        ("10.0.0.42", json!(["Service ns/front"])),
        ("10.0.0.43", json!(["pod ns/lost"])),
        ("10.0.0.44", Value::Null),
    ] {
        assert_eq!(users_of(&cluster, ip), users, "{ip}");
    }
}

#[test]
fn the_annotation_of_a_pod_without_a_sandbox_is_no_use_of_an_address() {
    let networks = json!([{"name": "k8s-pod-network", "ips": ["10.0.0.5"], "default": true}]);
    let no_sandbox = json!({"type": "PodReadyToStartContainers", "status": "False"});
    let cluster = roomy()
        .waiting("rebooted", "a")
        .with(annotated("podIP", ""))
        .annotated("k8s.v1.cni.cncf.io/network-status", &networks.to_string())
        .with(json!({"status": {"conditions": [no_sandbox]}}));
    cluster.complete().finds(0, &[]);
    assert_eq!(users_of(&cluster, "10.0.0.5"), Value::Null);
    let (shown, _, _) = cluster.complete().run(&["show", "--ip", "10.0.0.5"]);
    assert_eq!(shown[0]["usedBy"], Value::Null);
}
