//! `doctor` replaces pods that keep data one at a time, and starts no second pod on the same data.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::drain::data::{RUNBOOK, claim, host_path, of_workload, scratch};
use crate::drain::owned;
use crate::support::cluster::{printed, text};
use crate::support::diagnosed::{Diagnosed, printed_problem};
use crate::support::fixtures::{full, not_ready, of_pod};
use crate::support::printed::Printed;
use crate::support::shell::NOW;
use crate::support::wording::wording;

const DELETE: &str = "kubectl delete pod -n ns x";

/// Returns a cluster in which no pool contains 10.0.0.0/29.
fn without_pool() -> Cluster {
    Cluster::new("v3.31.0").node("a").pool("new", "10.1.0.0/24")
}

/// Returns a cluster in which the pod `x` of the workload `db` has to be replaced.
fn stranded(kind: &str, volume: Value) -> Cluster {
    let cluster = without_pool()
        .block("10.0.0.0/29", "a", &[of_pod("x", "a")])
        .pod("x", "a", "10.0.0.0");
    of_workload(cluster, kind, "db", &[volume])
}

/// Adds a pod of the Deployment `db` on a node of its own, with an address of the pool.
fn with_replica(cluster: Cluster, number: u8, node: Value) -> Cluster {
    let name = format!("db-{number}");
    let ip = format!("10.1.0.{}", 8 * number);
    let cluster = cluster
        .node(&name)
        .with(node)
        .block(&format!("{ip}/29"), &name, &[of_pod(&name, &name)])
        .pod(&name, &name, &ip);
    of_workload(cluster, "Deployment", "db", &[claim()])
}

/// Returns the problem of the pod that is in no pool.
#[track_caller]
fn advice(cluster: &Cluster) -> Printed {
    let found = Diagnosed::of(cluster, &[]);
    let mut problems = found.problems().iter();
    let problem = problems.find(|problem| problem["kind"] == "outside-pools");
    printed_problem(problem.unwrap_or_else(|| panic!("{:#}", found.item)))
}

#[track_caller]
fn assert_left_to_runbook(cluster: &Cluster, workload: &str) {
    let steps = advice(cluster);
    steps.mentions(&["ns/x", workload, "healthy", "disruption budgets", RUNBOOK]);
    assert_eq!(steps.commands(), [""; 0], "{}", steps.0);
    printed(cluster, "check")
        .mentions(&[workload])
        .never_suggests(&["delete pod", "rollout restart"]);
}

#[test]
fn no_command_deletes_the_only_running_pod_of_a_deployment_with_data() {
    let wording = wording!();
    for kind in ["Deployment", "ReplicaSet"] {
        for volume in [claim(), host_path()] {
            assert_left_to_runbook(&stranded(kind, volume), &format!("{kind} ns/db"));
        }
        advice(&stranded(kind, claim())).worded(&wording);
    }
    advice(&stranded("Deployment", scratch())).suggests(&["rollout restart deployment/db"]);
    advice(&stranded("ReplicaSet", scratch())).suggests(&[DELETE]);
    // These controllers wait for the end of the pod.
    for kind in ["StatefulSet", "DaemonSet"] {
        advice(&stranded(kind, claim()))
            .suggests(&[DELETE])
            .mentions(&["healthy", RUNBOOK]);
    }
}

#[test]
fn only_another_running_pod_shows_that_a_deployment_shares_its_data() {
    let alone = || stranded("Deployment", claim());
    let pair = || with_replica(alone(), 1, json!({}));
    let ten = (1..10).fold(alone(), |all, n| with_replica(all, n, json!({})));
    let mut without_nodes = pair();
    without_nodes.0.retain(|object| object["kind"] != "Node");
    let crashing = || {
        let state = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        json!({"status": {"containerStatuses": [{"state": state}]}})
    };
    let both_crashing = pair().with(crashing()).change("Pod", crashing());
    for cluster in [pair(), ten, without_nodes, both_crashing] {
        assert_eq!(advice(&cluster).commands(), [DELETE]);
    }
    let terminating = || json!({"metadata": {"deletionTimestamp": NOW}});
    let stranded_predecessor = alone()
        .block("10.0.0.8/29", "a", &[of_pod("old", "a")])
        .pod("old", "a", "10.0.0.8")
        .with(terminating());
    for cluster in [
        pair().with(terminating()),
        of_workload(stranded_predecessor, "Deployment", "db", &[claim()]),
        pair().with(json!({"status": {"phase": "Failed"}})),
        pair().with(json!({"status": {"phase": "Pending"}})),
        pair().with(crashing()),
        alone().with(crashing()),
        with_replica(alone(), 1, not_ready()),
        of_workload(pair(), "Deployment", "other", &[claim()]),
    ] {
        assert_left_to_runbook(&cluster, "Deployment ns/db");
    }
}

#[test]
fn the_guards_of_a_deletion_also_hold_back_the_runbook() {
    let alone = || stranded("Deployment", claim());
    for (cluster, instead) in [
        (alone().reserve("10.1.0.0/24"), "would not get an address"),
        (alone().change("Node", not_ready()), "not ready"),
    ] {
        advice(&cluster).mentions(&[instead]).omits(&[RUNBOOK]);
    }
}

#[test]
fn every_step_that_leads_to_the_replacement_of_a_pod_with_data_links_the_runbook() {
    let wording = wording!();
    let waiting = |pools: &str| {
        full(0)
            .waiting("w", "a")
            .with(annotated("ipv4pools", pools))
    };
    let running = || stranded("Deployment", scratch());
    let of_operator = owned("postgresql.cnpg.io/v1", "Cluster", "db");
    for cluster in [
        of_workload(waiting(r#"["p"]"#), "Deployment", "db", &[]),
        waiting(r#"["p"]"#).with(of_operator),
        waiting("invalid"),
        full(0).waiting("w", "deleted"),
        running().with(annotated("ipAddrs", r#"["10.0.0.0"]"#)),
        running().with(annotated("ipv4pools", "invalid")),
        running().annotated("kubernetes.io/config.mirror", "x"),
    ] {
        let with = |volume: Value| {
            let found = Diagnosed::of(&cluster.clone().spec(json!({"volumes": [volume]})), &[]);
            printed_problem(&found.problems()[0])
        };
        with(claim()).mentions(&[RUNBOOK]).worded(&wording);
        with(scratch()).omits(&[RUNBOOK]);
    }

    let neighbour = of_workload(waiting(r#"["p"]"#), "Deployment", "api", &[]).waiting("x", "a");
    printed(
        &of_workload(neighbour, "Deployment", "db", &[claim()]),
        "doctor",
    )
    .mentions(&["Deployment api"])
    .omits(&[RUNBOOK]);

    let machine = waiting(r#"["p"]"#)
        .with(owned("kubevirt.io/v1", "VirtualMachineInstance", "vm"))
        .spec(json!({"volumes": [claim()]}));
    printed(&machine, "doctor")
        .mentions(&["VirtualMachine vm"])
        .omits(&[RUNBOOK]);
}

#[test]
fn doctor_names_one_pod_that_keeps_data() {
    let wording = wording!();
    let replicas = |kind: &str, volume: Value| {
        let mut cluster =
            without_pool().block("10.0.0.0/29", "a", &[of_pod("x", "a"), of_pod("y", "a")]);
        cluster = of_workload(cluster.pod("x", "a", "10.0.0.0"), kind, "db", &[]);
        of_workload(cluster.pod("y", "a", "10.0.0.1"), kind, "db", &[volume])
    };
    for kind in ["Deployment", "StatefulSet"] {
        let found = Diagnosed::of(&replicas(kind, claim()), &[]);
        let [delete, check_again] = found.commands()[..] else {
            panic!("{:#}", found.item);
        };
        assert_eq!(delete, "kubectl delete pod -n ns x");
        assert!(check_again.starts_with("ipamctl doctor"), "{check_again}");
        let condition = text(&found.problems()[0]["steps"][1]["makeSure"]);
        Printed(condition.into()).mentions(&["healthy", "disruption budgets", RUNBOOK]);
        found.worded(&wording);
        printed(&replicas(kind, claim()), "check").never_suggests(&["rollout restart"]);
        printed(&replicas(kind, scratch()), "check").suggests(&["rollout restart"]);
        Diagnosed::of(&replicas(kind, scratch()), &[]).suggests(&["rollout restart"]);
    }
    Diagnosed::of(&replicas("DaemonSet", host_path()), &[]).suggests(&["rollout restart"]);
}

#[test]
fn a_pod_that_keeps_data_does_not_hold_up_the_others() {
    let owners = [of_pod("db", "a"), of_pod("web", "a")];
    let mut cluster = without_pool().block("10.0.0.0/29", "a", &owners);
    cluster = of_workload(
        cluster.pod("db", "a", "10.0.0.0"),
        "StatefulSet",
        "db",
        &[claim()],
    );
    cluster = of_workload(
        cluster.pod("web", "a", "10.0.0.1"),
        "StatefulSet",
        "web",
        &[],
    );
    let found = Diagnosed::of(&cluster, &[]);
    assert_eq!(found.commands()[0], "kubectl delete pod -n ns web");
}
