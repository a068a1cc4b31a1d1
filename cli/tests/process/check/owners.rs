//! Who counts as a user of an address, and who as its owner.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, items, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::roomy;
use crate::support::shell::NOW;
use crate::support::simulated::{Simulated, created};
use crate::support::wording::wording;

/// An address that a pod of [`roomy`] owns and uses.
const OWNED: &str = "10.0.0.0";
/// The address of the VM in [`with_vm`].
const OF_VM: &str = "10.0.0.8";
/// An address of the pool that lies in no block.
const FREE: &str = "10.0.0.40";

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

/// Returns the addresses that `adopt` lists, each with its obstacle or result.
fn adoptions(cluster: &Cluster) -> Vec<String> {
    let line = |row: &Value| {
        let word = row["obstacle"].as_str().unwrap_or(text(&row["result"]));
        format!("{} {word}", text(&row["address"]))
    };
    let rows = items(cluster, &["adopt", "--dry-run"]);
    rows.iter().map(line).collect()
}

#[track_caller]
fn is_in_order(cluster: &Cluster) {
    doctor(cluster).needs(&[]);
    cluster.complete().finds(0, &[]);
    assert_eq!(adoptions(cluster), [""; 0]);
}

/// Returns the cluster after a command has created an object.
fn after_creating(cluster: &Cluster, command: &str) -> Cluster {
    let mut object = created(command);
    if object["metadata"]["name"].is_null() {
        object["metadata"]["name"] = format!("generated-{}", cluster.0.len()).into();
    }
    Cluster([cluster.0.clone(), vec![object]].concat())
}

/// Returns a cluster with an address of the VM `db`.
fn with_vm() -> Cluster {
    let owner = json!({"namespace": "ns", "pod": "virt-launcher-db-x7k2p", "node": "a",
        "vmi-name": "db"});
    let cluster = roomy().block("10.0.0.8/29", "a", &[owner]);
    let in_namespace = json!({"apiVersion": "kubevirt.io/v1", "metadata": {"namespace": "ns"}});
    cluster.core("VirtualMachine", "db").with(in_namespace)
}

fn launcher(cluster: Cluster, name: &str, vm: &str) -> Cluster {
    let owner = json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance",
        "name": vm, "controller": true});
    let cluster = cluster.pod(name, "a", OF_VM);
    cluster.with(json!({"metadata": {"ownerReferences": [owner]}}))
}

#[test]
fn two_pods_share_the_address_of_a_vm_only_if_both_run_it() {
    let wording = wording!();
    let running = launcher(with_vm(), "virt-launcher-db-x7k2p", "db");
    is_in_order(&launcher(running.clone(), "virt-launcher-db-m4n5b", "db"));

    let doubled = launcher(running, "virt-launcher-db-2-m4n5b", "db-2");
    doctor(&doubled)
        .needs(&["shared-address"])
        .mentions(&["#virtual-machines"])
        .worded(&wording);
    assert_eq!(adoptions(&doubled), ["10.0.0.8 reported-twice"]);
}

#[test]
fn a_pod_with_the_address_of_a_stopped_vm_is_restarted() {
    let cluster = with_vm().pod("web", "a", OF_VM);
    let found = doctor(&cluster);
    let commands = found.needs(&["shared-address"]).commands();
    assert_eq!(commands, ["kubectl delete pod -n ns web"]);
    assert_eq!(adoptions(&cluster), ["10.0.0.8 held-by-other"]);
    let explained = &items(&cluster, &["explain", OF_VM])[0];
    assert_eq!(explained["rule"], "reported-by-another-pod");
    is_in_order(&with_vm());
}

/// Earlier versions have replaced the whole name of such a pod by a pseudonym.
#[test]
fn the_controller_of_a_pod_outweighs_its_name() {
    doctor(&launcher(with_vm(), "pod-0123", "db")).needs(&[]);
}

/// Still earlier versions have also kept only the kind of a controller.
#[test]
fn a_pod_of_an_unnamed_vm_may_run_any_vm_of_its_namespace() {
    let unnamed = |cluster: Cluster, pod: &str| {
        let owners = json!([{"kind": "VirtualMachineInstance"}]);
        let cluster = cluster.pod(pod, "a", OF_VM);
        cluster.with(json!({"metadata": {"ownerReferences": owners}}))
    };
    let running = unnamed(with_vm(), "pod-0123");
    is_in_order(&running);
    is_in_order(&unnamed(running.clone(), "pod-4567"));

    let elsewhere = running.with(json!({"metadata": {"namespace": "other"}}));
    doctor(&elsewhere).needs(&["shared-address"]);
    doctor(&unnamed(with_vm(), "virt-launcher-web-m4n5b")).needs(&["shared-address"]);
}

/// Adds a pod that has only an annotation of an address, and this state of its sandbox.
fn copy(cluster: Cluster, ip: &str, is_sandbox_ready: &str) -> Cluster {
    let condition = json!({"type": "PodReadyToStartContainers", "status": is_sandbox_ready});
    let cluster = cluster.waiting("copy", "a").with(annotated("podIP", ip));
    cluster.with(
        json!({"metadata": {"creationTimestamp": NOW}, "status": {"conditions": [condition]}}),
    )
}

#[test]
fn copied_annotations_prove_no_use() {
    for ip in [FREE, OWNED, "192.168.7.7"] {
        let cluster = copy(roomy(), ip, "False");
        is_in_order(&cluster);
        assert_eq!(items(&cluster, &["explain", ip])[0]["remedy"], Value::Null);
    }
}

#[test]
fn the_annotations_of_a_pod_with_a_sandbox_count() {
    doctor(&copy(roomy(), FREE, "True")).needs(&["used-unallocated"]);
    doctor(&copy(roomy(), OWNED, "True")).needs(&["shared-address"]);
}

#[test]
fn copied_annotations_hide_no_other_user() {
    let wording = wording!();
    let doubled = copy(roomy().pod("stranger", "a", OWNED), OWNED, "False");
    assert_eq!(
        doctor(&doubled).needs(&["shared-address"]).commands(),
        ["kubectl delete pod -n ns stranger"]
    );
    let of_vm = copy(with_vm().pod("web", "a", OF_VM), OF_VM, "False");
    of_vm
        .complete()
        .finds(2, &["used-by-other IP/10.0.0.8"])
        .worded(&wording);

    let lost = copy(roomy().pod("lost", "a", FREE), FREE, "False");
    assert_eq!(adoptions(&lost), ["10.0.0.40 would-adopt"]);
}

#[test]
fn copied_annotations_still_keep_a_leaked_address() {
    let leaking = roomy().leaking("10.0.0.8/29", "a", 2);
    let cluster = copy(leaking, "10.0.0.15", "False");
    for (ip, want) in [("10.0.0.14", "leaked"), ("10.0.0.15", "in-use")] {
        let explained = items(&cluster, &["explain", ip, "--complete", "Pod"]);
        assert_eq!(explained[0]["verdict"], want);
    }
}

#[test]
fn a_pod_whose_sandbox_has_ended_shares_no_address() {
    let stopped = json!({"status": {"containerStatuses": [{"state": {"terminated": {}}}]}});
    let crashed = roomy().pod("old", "a", OWNED).with(stopped);
    crashed.complete().finds(2, &["used-twice IP/10.0.0.0"]);
    crashed
        .with(annotated("podIP", ""))
        .complete()
        .finds(0, &[]);
}

/// Adds a pod with an allocated address, and a secondary interface with a free one.
fn with_secondary(cluster: Cluster, name: &str, block: &str) -> Cluster {
    let owner = json!({"namespace": "ns", "pod": name, "node": "a"});
    let (ip, _) = block.split_once('/').expect("a CIDR");
    let status = json!([{"ips": [ip]}, {"name": "ns/macvlan", "ips": [FREE]}]).to_string();
    let annotations = json!({"k8s.v1.cni.cncf.io/network-status": status});
    let cluster = cluster.block(block, "a", &[owner]).pod(name, "a", ip);
    let cluster = cluster.with(annotated("podIP", ip));
    cluster.with(json!({"metadata": {"annotations": annotations}}))
}

#[test]
fn a_secondary_network_in_a_pool_needs_only_a_reservation() {
    let cluster = with_secondary(roomy(), "web", "10.0.0.8/29");
    assert_eq!(adoptions(&cluster), ["10.0.0.40 not-in-status"]);
    let found = doctor(&cluster);
    let [address, network] = found.needs(&["used-unreserved"]).commands()[..] else {
        panic!("{:#}", found.item);
    };
    is_in_order(&after_creating(&cluster, address));

    let network = Simulated::of(&cluster, network, "10.0.0.32/27").commands;
    let reserved = after_creating(&cluster, &network[0]);
    is_in_order(&reserved);
    // A network that is local to each node may have the same addresses on all of them.
    is_in_order(&with_secondary(reserved.clone(), "db", "10.0.0.16/29"));
    doctor(&reserved.pod("primary", "a", FREE)).needs(&["used-unallocated"]);
}

#[test]
fn a_pool_with_blocks_of_another_size_is_disabled_once_there_is_other_room() {
    let cluster = roomy().change("IPPool", json!({"spec": {"blockSize": 26}}));
    let cluster = cluster.node("b");
    let found = doctor(&cluster);
    found.mentions(&["10.0.0.0/29"]);
    let [add, disable, drain] = found.needs(&["block-size-mismatch"]).commands()[..] else {
        panic!("{:#}", found.item);
    };
    assert!(drain.starts_with("ipamctl drain default"), "{drain}");

    let add = Simulated::of(&cluster, add, "10.1.0.0/24").commands;
    let cluster = after_creating(&cluster, &add[0]);
    let patch = "kubectl patch ippools.crd.projectcalico.org/default --type merge -p ";
    let patch = disable
        .strip_prefix(patch)
        .expect(disable)
        .trim_matches('\'');
    let cluster = cluster.change("IPPool", serde_json::from_str(patch).expect("JSON"));
    doctor(&cluster).needs(&["disabled-pool"]);
}
