//! `drain` does not let a node's last pool for tunnels be deleted.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use super::guard::one_node;
use super::{DRAIN, printed_plan};
use crate::support::printed::Printed;
use crate::support::simulated::listed;
use crate::support::wording::wording;

const DELETE: &str = "kubectl delete ippools.crd.projectcalico.org/old";

fn encapsulations() -> [Value; 2] {
    [
        json!({"ipipMode": "Always", "vxlanMode": "Never"}),
        json!({"ipipMode": "Never", "vxlanMode": "Always"}),
    ]
}

fn in_zone(zone: &str) -> Value {
    json!({"nodeSelector": format!("zone == '{zone}'")})
}

/// Returns the drained pool `old`, and its successor as the last object. Only node `a` has a pod.
fn replaced(modes: &Value) -> Cluster {
    one_node()
        .change("Node", json!({"metadata": {"labels": {"zone": "a"}}}))
        .node("idle")
        .labelled("zone", "b")
        .used("10.1.0.0/29", "a", 1)
        .pool("old", "10.0.0.0/24")
        .spec(modes.clone())
        .disabled()
        .pool("new", "10.1.0.0/24")
        .spec(modes.clone())
}

#[track_caller]
fn drain(cluster: &Cluster, expected_status: i32) -> Printed {
    let (plan, status) = listed(Some(cluster), &format!("{DRAIN} --complete Node"));
    assert_eq!(status, expected_status, "{plan:#}");
    printed_plan(&plan)
}

#[test]
fn the_last_pool_for_the_tunnel_of_a_node_stays_until_another_is_added() {
    let wording = wording!();
    for modes in encapsulations() {
        for successor in [in_zone("a"), json!({"allowedUses": ["Workload"]})] {
            let cluster = replaced(&modes).spec(successor);
            drain(&cluster, 2)
                .never_suggests(&[DELETE])
                .mentions(&["#a-pool-for-vxlan-tunnels"])
                .worded(&wording);
            let followed = cluster
                .pool("tunnels", "10.2.0.0/24")
                .spec(modes.clone())
                .spec(json!({"allowedUses": ["Tunnel"]}));
            drain(&followed, 0).suggests(&[DELETE]);
        }
    }
}

#[test]
fn an_ordinary_replacement_is_safe() {
    let [ipip, vxlan] = encapsulations();
    let none = json!({"ipipMode": "Never", "vxlanMode": "Never"});
    for from in [&ipip, &vxlan, &none] {
        for to in [&ipip, &vxlan, &none] {
            let whole = replaced(from).spec(to.clone());
            drain(&whole, 0).suggests(&[DELETE]);
            let zones = whole
                .spec(in_zone("a"))
                .pool("new-b", "10.2.0.0/24")
                .spec(to.clone())
                .spec(in_zone("b"));
            drain(&zones, 0).suggests(&[DELETE]);
        }
    }
}

#[test]
fn a_node_that_took_no_tunnel_from_the_pool_is_no_obstacle() {
    for modes in encapsulations() {
        for old in [in_zone("a"), json!({"allowedUses": ["Workload"]})] {
            let cluster = replaced(&modes)
                .spec(in_zone("a"))
                .change("IPPool", json!({"spec": old}));
            drain(&cluster, 0).suggests(&[DELETE]);
        }
        for (key, value) in [("kubernetes.io/os", "windows"), ("type", "virtual-kubelet")] {
            let cluster = replaced(&modes)
                .spec(json!({"nodeSelector": "has(zone)"}))
                .node("special")
                .labelled(key, value);
            drain(&cluster, 0).suggests(&[DELETE]);
        }
    }
}
