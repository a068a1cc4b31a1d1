//! Sandboxes that the network plugin cannot remove.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use super::{FAILED, NO_RUNTIME, RESET, TIMEOUT, at, doctor, rebooted, repeating};
use crate::support::cluster::text;
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{SandboxEvents as _, full};
use crate::support::sandbox_errors::{ADDRESS_TAKEN, of_calico};
use crate::support::wording::wording;

const RUNBOOK: &str = "docs/runbooks.md#sandboxes-that-cannot-be-removed";
const UNAUTHORIZED: &str = "failed to destroy network for pod sandbox k8s_w_ns: Unauthorized";

fn deleted(deadline: &str) -> Value {
    json!({"metadata": {"deletionTimestamp": at(deadline)}})
}

fn fixed() -> Value {
    annotated("ipAddrs", r#"["10.0.0.8"]"#)
}

/// Returns a cluster whose pod `w` still shows the address of its dead sandbox.
fn dead(allocated: &str) -> Cluster {
    rebooted(allocated).with(json!({"status": {"podIP": "10.0.0.8"}}))
}

#[test]
fn a_dead_sandbox_is_a_problem_if_it_is_never_replaced() {
    let changing = |cluster| doctor(repeating(cluster, "SandboxChanged", ""));
    for cluster in [dead("18:00:05"), dead("18:00:05").with(fixed())] {
        let found = changing(cluster.clone());
        found
            .needs(&["sandbox-not-removed"])
            .affects(&["ns/w"])
            .mentions(&[RUNBOOK]);
        assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
        doctor(cluster).reports(&[]);
    }
    // The runtime ends each sandbox, but the plugin works.
    changing(dead("20:34:00")).reports(&[]);
}

#[test]
fn a_terminating_pod_is_a_problem_if_the_plugin_keeps_failing() {
    let wording = wording!();
    let terminating = || dead("18:00:05").with(fixed()).with(deleted("20:05:00"));
    let failing = repeating(terminating(), "FailedKillPod", UNAUTHORIZED);
    let found = doctor(failing.clone());
    found.needs(&["sandbox-not-removed"]).worded(&wording);
    assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);

    for healthy in [
        terminating(),
        failing.clone().with(json!({"count": 2})),
        failing.with(json!({"lastTimestamp": at("20:20:20")})),
        repeating(terminating(), "FailedKillPod", "failed to kill container"),
        repeating(terminating(), "SandboxChanged", ""),
    ] {
        doctor(healthy).reports(&[]);
    }
}

#[test]
fn a_pod_with_a_fixed_address_is_not_deleted_while_its_sandbox_stays() {
    for (reason, message) in [("SandboxChanged", ""), ("FailedKillPod", UNAUTHORIZED)] {
        let cluster = repeating(rebooted("18:00:05").with(fixed()), reason, message);
        let found = doctor(cluster.clone());
        found.needs(&["sandbox-fails"]);
        assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
        // The kubelet creates a sandbox only after it has removed the last one.
        doctor(cluster.failing("w", &of_calico(ADDRESS_TAKEN))).needs(&["old-sandbox"]);
    }
}

#[test]
fn an_earlier_refusal_does_not_outweigh_a_failing_removal() {
    let refused = rebooted("18:00:05")
        .with(fixed())
        .failing("w", &of_calico(ADDRESS_TAKEN))
        .with(json!({"lastTimestamp": at("20:00:00")}));
    let found = doctor(repeating(refused, "FailedKillPod", UNAUTHORIZED));
    found.needs(&["sandbox-fails"]);
    assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
}

#[test]
fn an_error_of_the_plugin_does_not_excuse_a_dead_sandbox() {
    let changing = || repeating(dead("18:00:05"), "SandboxChanged", "");
    doctor(repeating(changing(), FAILED, &of_calico("EOF"))).needs(&["sandbox-not-removed"]);
    doctor(repeating(changing(), FAILED, NO_RUNTIME)).needs(&[]);
}

#[test]
fn a_removal_that_times_out_is_a_problem_unless_a_container_hangs() {
    let killing = |error: &str| {
        let terminating = dead("18:00:05").with(deleted("20:05:00"));
        doctor(repeating(terminating, "FailedKillPod", error))
    };
    for timeout in [TIMEOUT, RESET] {
        let of_sandbox = format!("KillPodSandboxError: {timeout:?}");
        killing(&of_sandbox).needs(&["sandbox-not-removed"]);
        killing(&format!("[KillContainerError: {timeout:?}, {of_sandbox}]")).reports(&[]);
    }
}

#[test]
fn overdue_terminating_pods_come_before_another_pool() {
    let wording = wording!();
    let diagnose = |deadline| {
        let cluster = full(0).change("Pod", deleted(deadline));
        Diagnosed::of(&cluster.waiting("w", "a"), &[])
    };
    let overdue = diagnose("20:32:20");
    overdue.needs(&["pool-full"]).worded(&wording);
    assert!(text(&overdue.problems()[0]["steps"][0]["text"]).contains(RUNBOOK));

    let recent = diagnose("20:32:21");
    assert!(text(&recent.problems()[0]["steps"][0]["command"]).contains("--add-pool"));
}

#[test]
fn the_error_of_one_removal_among_several_is_attributed_to_its_pod() {
    let terminating = dead("18:00:05").with(deleted("20:05:00"));
    let cluster = repeating(terminating, "FailedKillPod", UNAUTHORIZED);
    let cluster = cluster.waiting("x", "a").with(deleted("20:05:00"));
    let cluster = repeating(cluster, "FailedKillPod", TIMEOUT);
    doctor(cluster.with(json!({"involvedObject": {"name": "x"}})))
        .needs(&["sandbox-not-removed"])
        .affects(&["ns/w", "ns/x"])
        .worded(&wording!());
}
