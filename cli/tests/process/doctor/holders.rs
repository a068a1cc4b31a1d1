//! The steps for a fixed address depend on who holds it.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::drain::owned;
use crate::support::cluster::{Examined as _, printed};
use crate::support::diagnosed::{Diagnosed, printed_problem};
use crate::support::fixtures::{not_ready, of_pod, of_tunnel};
use crate::support::printed::Printed;
use crate::support::shell::NOW;
use crate::support::wording::wording;

const FIXED: &str = "10.0.0.8";
const RUNBOOK: &str = "#fixed-addresses";
const EDIT: &str = "kubectl edit pod -n ns w";

fn request() -> Value {
    annotated("ipAddrs", r#"["10.0.0.8"]"#)
}

fn terminating() -> Value {
    json!({"metadata": {"deletionTimestamp": NOW}})
}

/// Returns a cluster in which the pod `w` of the StatefulSet `gate` requests the fixed address.
/// The last object is the node `b`.
fn requested() -> Cluster {
    Cluster::new("v3.32.1")
        .pool("p", "10.0.0.0/28")
        .node("a")
        .used("10.0.0.0/29", "a", 1)
        .waiting("w", "a")
        .with(request())
        .with(owned("apps/v1", "StatefulSet", "gate"))
        .node("b")
}

/// Adds the pod `holder` of a StatefulSet, which has the fixed address.
fn held_by(cluster: Cluster, workload: &str) -> Cluster {
    cluster
        .block("10.0.0.8/29", "b", &[of_pod("holder", "b")])
        .pod("holder", "b", FIXED)
        .with(owned("apps/v1", "StatefulSet", workload))
}

/// Returns the problem of the waiting pod.
#[track_caller]
fn advice(cluster: &Cluster) -> Printed {
    let found = Diagnosed::of(cluster, &[]);
    let mut problems = found.problems().iter();
    let problem = problems.find(|problem| problem["kind"] == "fixed-address");
    printed_problem(problem.unwrap_or_else(|| panic!("{:#}", found.item)))
}

fn without(mut cluster: Cluster, name: &str) -> Cluster {
    cluster
        .0
        .retain(|object| object["metadata"]["name"] != name);
    cluster
}

#[test]
fn a_holder_that_cannot_terminate_gets_the_steps_for_its_node() {
    let unready = || requested().with(not_ready());
    for holder in [
        held_by(unready(), "gate").with(request()),
        held_by(unready(), "cache"),
    ] {
        let cluster = holder.with(terminating());
        advice(&cluster)
            .suggests(&["describe node b", "taint node b", "ipamctl doctor"])
            .never_suggests(&["delete pod", "--force", "ipamctl release", EDIT]);
        printed(&cluster, "stuck").suggests(&["taint node b"]);
    }
    let stuck = held_by(unready(), "gate")
        .with(request())
        .with(terminating());
    advice(&stuck).worded(&wording!());

    // After the taint, Kubernetes deletes the pod without a call of the CNI plugin.
    let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
    let tainted = held_by(unready().spec(json!({"taints": [taint]})), "gate");
    advice(&without(tainted, "holder")).suggests(&["ipamctl release 10.0.0.8"]);
}

#[test]
fn a_holder_of_another_workload_is_replaced_after_a_reservation() {
    let wording = wording!();
    let cluster = held_by(requested(), "cache");
    let bare = cluster
        .clone()
        .with(json!({"metadata": {"ownerReferences": []}}));
    let with_data = cluster.clone().spec(json!({"volumes": [{"hostPath": {}}]}));
    for cluster in [&cluster, &bare, &with_data] {
        let steps = advice(cluster);
        steps
            .mentions(&["IPReservation", "ns/holder", RUNBOOK])
            .worded(&wording);
        assert_eq!(steps.commands(), [""; 0]);
    }
    advice(&bare).mentions(&["manifest"]);
    advice(&with_data).mentions(&["healthy", "#pods-that-keep-data"]);

    advice(&cluster.reserve("10.0.0.8/32"))
        .mentions(&[RUNBOOK])
        .omits(&["IPReservation"]);

    // The replacement has got the next address, and the waiting pod can get the reserved one.
    let replaced = requested()
        .reserve("10.0.0.8/32")
        .block("10.0.0.8/29", "b", &[of_pod("holder", "b")])
        .spec(
            json!({"allocations": [null, 0, null, null, null, null, null, null],
            "unallocated": [2, 3, 4, 5, 6, 7, 0]}),
        )
        .pod("holder", "b", "10.0.0.9");
    replaced.complete().waits(0, "waits-unexplained");
}

#[test]
fn the_guards_for_replacing_a_pod_apply_to_the_holder() {
    let wording = wording!();
    let holder = || held_by(requested(), "cache");
    let full = requested().used("10.0.0.8/29", "b", 8).calico(
        "IPReservation",
        "rest",
        json!({"reservedCIDRs": ["10.0.0.0/29"]}),
    );
    for (cluster, instead) in [
        (
            holder().reserve("10.0.0.300/32"),
            "kubectl edit ipreservations",
        ),
        (
            holder().with(owned("kubevirt.io/v1", "VirtualMachineInstance", "vm")),
            "#virtual-machines",
        ),
        (
            holder().annotated("kubernetes.io/config.mirror", "x"),
            "static pod",
        ),
        (held_by(requested().with(not_ready()), "cache"), "not ready"),
        (full, "would not get an address"),
    ] {
        advice(&cluster)
            .mentions(&[instead])
            .omits(&[RUNBOOK])
            .worded(&wording);
    }
    advice(&holder().pod("stray", "a", "10.0.0.5")).suggests(&["ipamctl adopt"]);
}

#[test]
fn every_other_holder_keeps_the_step_that_edits_the_waiting_pod() {
    let tunnel = requested()
        .annotated("projectcalico.org/IPv4VXLANTunnelAddr", FIXED)
        .block("10.0.0.8/29", "b", &[of_tunnel("b")]);
    let network = json!([{"name": "side", "ips": [FIXED]}]).to_string();
    for cluster in [
        held_by(requested(), "cache").with(request()),
        held_by(requested(), "cache").annotated("k8s.v1.cni.cncf.io/networks", &network),
        held_by(requested(), "gate"),
        held_by(requested(), "cache").with(terminating()),
        held_by(requested(), "gate")
            .with(request())
            .with(terminating()),
        held_by(requested().with(not_ready()), "gate").with(request()),
        tunnel,
    ] {
        assert_eq!(advice(&cluster).commands(), [EDIT], "{:?}", cluster.0);
    }
}
