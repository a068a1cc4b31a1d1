//! All commands give the same advice for an address without an allocation, and it ends the problem.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{items, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::printed::Printed;
use crate::support::wording::wording;

/// The address of the pod in question, which lies in the pod CIDR of its node `b`.
const IP: &str = "10.0.1.2";

/// Returns a cluster in which Calico's IPAM serves node `a`, and node `b` has these additions.
fn with_pod_on(node: Value) -> Cluster {
    Cluster::new("v3.28.5")
        .pool("p", "10.0.0.0/16")
        .node("a")
        .used("10.0.0.0/29", "a", 2)
        .node("b")
        .with(json!({"spec": {"podCIDR": "10.0.1.0/24"}}))
        .with(node)
        .pod("web", "b", IP)
}

fn started(address: &str) -> Value {
    json!({"metadata": {"annotations": {"projectcalico.org/IPv4Address": address}}})
}

fn flannel() -> Value {
    json!({"metadata": {"labels": {"projectcalico.org/node-network-during-migration": "flannel"}}})
}

/// Returns the remedy for the address, on which `show --ip` and `explain` must agree.
#[track_caller]
fn remedy(cluster: &Cluster) -> String {
    let [shown, explained] = [&["show", "--ip", IP][..], &["explain", IP]]
        .map(|command| text(&items(cluster, command)[0]["remedy"]).to_owned());
    assert_eq!(shown, explained);
    shown
}

/// Returns the obstacle for which `adopt` refuses the address, or else its result.
fn adoption(cluster: &Cluster) -> Vec<String> {
    let rows = items(cluster, &["adopt", "--dry-run"]);
    let word = |row: &Value| {
        row["obstacle"]
            .as_str()
            .unwrap_or(text(&row["result"]))
            .to_owned()
    };
    rows.iter().map(word).collect()
}

#[track_caller]
fn is_healthy_without_advice(cluster: &Cluster) {
    Diagnosed::of(cluster, &[]).needs(&[]);
    assert_eq!(remedy(cluster), "");
    assert_eq!(adoption(cluster), [""; 0]);
}

#[track_caller]
fn needs_reservation(cluster: &Cluster, obstacle: &str) {
    assert_eq!(adoption(cluster), [obstacle]);
    let found = Diagnosed::of(cluster, &[]);
    let commands = found.needs(&["used-unreserved"]).commands();
    let [command] = commands[..] else {
        panic!("{commands:?}");
    };
    let object = &command[command.find('{').expect("JSON")..=command.rfind('}').expect("JSON")];
    assert!(remedy(cluster).contains(object), "{}", remedy(cluster));
    let mut reservation: Value = serde_json::from_str(object).expect("JSON");
    reservation["metadata"]["name"] = "generated".into();
    let mut reserved = cluster.clone();
    reserved.0.push(reservation);
    is_healthy_without_advice(&reserved);
}

#[track_caller]
fn needs_adoption(cluster: &Cluster) {
    let found = Diagnosed::of(cluster, &[]);
    assert_eq!(
        found.needs(&["used-unallocated"]).commands(),
        ["ipamctl adopt"]
    );
    assert!(remedy(cluster).contains("ipamctl adopt"));
    assert_eq!(adoption(cluster), ["would-adopt"]);
}

#[test]
fn a_pod_that_only_multus_knows_needs_a_reservation() {
    let status = json!([{"name": "pods", "default": true, "ips": [IP]}]).to_string();
    let annotations = json!({"k8s.v1.cni.cncf.io/network-status": status});
    let cluster = with_pod_on(started("192.0.2.2/24"));
    needs_adoption(&cluster);
    let cluster = cluster.with(json!({"metadata": {"annotations": annotations}}));
    needs_reservation(&cluster, "other-plugin");
}

#[test]
fn a_pod_on_a_foreign_node_needs_a_reservation() {
    needs_reservation(&with_pod_on(flannel()), "foreign-node");
    needs_reservation(&with_pod_on(json!({})), "foreign-node");
}

#[test]
fn a_pod_of_calicos_plugin_is_adopted_unless_host_local_may_serve_its_node() {
    let of_plugin = |node| with_pod_on(node).with(annotated("podIP", "10.0.1.2/32"));
    let canal = json!({"spec": {"clusterType": "k8s,canal,kdd"}});
    let as_canal = |cluster: Cluster| cluster.change("ClusterInformation", canal.clone());
    let registered_again = of_plugin(json!({})).change("Node", started("192.0.2.1/24"));
    let elsewhere = json!({"spec": {"podCIDR": "10.0.7.0/24"}, "metadata": flannel()["metadata"]});
    needs_adoption(&of_plugin(flannel()));
    needs_adoption(&registered_again);
    needs_adoption(&as_canal(of_plugin(elsewhere)));

    let is_virtual = json!({"metadata": {"labels": {"type": "virtual-kubelet"}}});
    for cluster in [
        as_canal(of_plugin(flannel())),
        as_canal(registered_again),
        of_plugin(json!({})),
        of_plugin(is_virtual).change("Node", started("192.0.2.1/24")),
    ] {
        assert_eq!(adoption(&cluster), ["foreign-node"]);
        Diagnosed::of(&cluster, &[]).needs(&["used-unreserved"]);
    }
}

#[test]
fn the_old_address_of_a_replaced_sandbox_needs_only_patience() {
    let wording = wording!();
    let owner = json!({"namespace": "ns", "pod": "web", "node": "b"});
    let with_sandbox = |is_ready: &str| {
        let condition = json!({"type": "PodReadyToStartContainers", "status": is_ready});
        let container = json!({"name": "c", "state": {"terminated": {}}});
        with_pod_on(json!({}))
            .with(annotated("podIP", "10.0.2.0/32"))
            .with(json!({"status": {"conditions": [condition], "containerStatuses": [container]}}))
    };
    let with_block =
        |cluster: Cluster| cluster.block("10.0.2.0/29", "b", std::slice::from_ref(&owner));
    Diagnosed::of(&with_block(with_sandbox("True")), &[]).needs(&["used-unallocated"]);

    let replaced = with_block(with_sandbox("False"));
    Diagnosed::of(&replaced, &[]).needs(&[]);
    assert_eq!(adoption(&replaced), ["stale-status"]);
    let advice = Printed(remedy(&replaced));
    assert_eq!(advice.mentions(&[IP]).worded(&wording).commands(), [""; 0]);

    let updated = with_sandbox("True").with(json!({"status": {"podIP": "10.0.2.0"}}));
    is_healthy_without_advice(&with_block(updated));
}

#[test]
fn doctor_restarts_a_pod_whose_address_adopt_refuses() {
    let crashed = json!({"status": {"containerStatuses": [{"state": {"waiting": {}}}]}});
    let fixed = annotated("ipAddrs", &json!([IP]).to_string());
    for (change, obstacle) in [(crashed, "not-running"), (fixed, "fixed-address")] {
        let cluster = with_pod_on(started("192.0.2.2/24")).with(change);
        assert_eq!(adoption(&cluster), [obstacle]);
        let found = Diagnosed::of(&cluster, &[]);
        let commands = found.needs(&["used-unallocated"]).commands().join("\n");
        assert!(
            commands.contains("web") && !commands.contains("ipamctl adopt"),
            "{commands}"
        );
    }
}
