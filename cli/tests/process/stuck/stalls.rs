//! Pods that get no sandbox although no Event reports an error, and healthy pods that look alike.
//! It is 20:35:20 in all tests.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{
    SandboxEvents as _, full, not_ready, of_pod, roomy, waiting_for_host_local,
};
use crate::support::sandbox_errors::{POOL_FULL, of_calico};

fn at(time: &str) -> String {
    format!("2026-11-29T{time}Z")
}

fn created(time: &str) -> Value {
    json!({"metadata": {"creationTimestamp": at(time)}})
}

fn condition(kind: &str, status: &str, since: &str) -> Value {
    let condition = json!({"type": kind, "status": status, "lastTransitionTime": at(since)});
    json!({"status": {"conditions": [condition]}})
}

/// Returns a cluster whose pod `w` was created at 18:00, and has no address.
fn waiting() -> Cluster {
    roomy().waiting("w", "a").with(created("18:00:00"))
}

/// Returns the same with the address 10.0.0.8, which the plugin has assigned at a time.
fn with_address(since: &str) -> Cluster {
    let mut owner = of_pod("w", "a");
    owner["timestamp"] = format!("2026-11-29 {since} +0000 UTC").into();
    let cluster = roomy().block("10.0.0.8/29", "a", &[owner]);
    let cluster = cluster.waiting("w", "a").with(created("18:00:00"));
    cluster.with(annotated("podIP", "10.0.0.8/32"))
}

/// Returns the same after a reboot of the node, which has ended the sandbox of the pod.
fn rebooted(reboot: &str, allocated: &str) -> Cluster {
    with_address(allocated)
        .with(json!({"status": {"phase": "Running"}}))
        .with(condition("PodReadyToStartContainers", "False", reboot))
}

/// Adds an Event about the pod `w`.
fn event(cluster: Cluster, reason: &str, count: u32, first: &str, last: &str) -> Cluster {
    cluster.core("Event", reason).with(json!({
        "metadata": {"namespace": "ns"}, "reason": reason, "count": count,
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "w"},
        "firstTimestamp": at(first), "lastTimestamp": at(last)}))
}

/// Diagnoses a cluster whose Events were read.
fn doctor(cluster: Cluster) -> Diagnosed {
    let cluster = event(cluster, "Scheduled", 1, "18:00:00", "18:00:00");
    Diagnosed::of(&cluster, &[])
}

#[test]
fn a_sandbox_that_keeps_changing_is_a_problem() {
    for cluster in [waiting(), rebooted("20:30:00", "18:00:05")] {
        let found = doctor(event(cluster, "SandboxChanged", 20, "20:30:00", "20:33:00"));
        found.needs(&["sandbox-fails"]);
        found.affects(&["ns/w"]);
        assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
    }
}

#[test]
fn a_sandbox_may_change_after_a_reboot() {
    let changed = |count, first, last| {
        let cluster = rebooted("20:25:00", "18:00:05");
        event(cluster, "SandboxChanged", count, first, last)
    };
    doctor(changed(1, "20:25:00", "20:25:00")).needs(&[]);
    // calico-node has taken a while to start.
    doctor(changed(12, "20:32:00", "20:34:59")).needs(&[]);
    // The node was rebooted twice.
    doctor(changed(2, "20:00:00", "20:25:00")).needs(&[]);
    // The series is from an earlier outage.
    doctor(changed(50, "20:00:00", "20:20:20")).needs(&[]);
    doctor(changed(50, "20:00:00", "20:20:21")).needs(&["sandbox-fails"]);
}

#[test]
fn a_pod_has_recovered_once_it_pulls_its_image_or_keeps_a_new_address() {
    let changed = |allocated| {
        let cluster = rebooted("20:00:00", allocated);
        event(cluster, "SandboxChanged", 90, "20:00:00", "20:28:00")
    };
    doctor(changed("20:30:20")).needs(&[]);
    doctor(changed("20:30:21")).needs(&["sandbox-fails"]);
    let pulling = |time| event(changed("20:34:00"), "Pulling", 1, time, time);
    doctor(pulling("20:34:01")).needs(&[]);
    doctor(pulling("19:50:00")).needs(&["sandbox-fails"]);
}

#[test]
fn fifteen_minutes_without_a_sandbox_need_an_explanation() {
    let scheduled = |time| waiting().with(condition("PodScheduled", "True", time));
    let found = doctor(scheduled("20:20:20"));
    found.needs(&["waits-unexplained"]);
    assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
    doctor(scheduled("20:20:21")).needs(&[]);

    doctor(rebooted("20:20:20", "18:00:05")).needs(&["waits-unexplained"]);
    doctor(rebooted("20:20:21", "18:00:05")).needs(&[]);
}

#[test]
fn another_cause_explains_a_long_wait() {
    for reason in ["FailedMount", "FailedAttachVolume", "Pulling"] {
        doctor(event(waiting(), reason, 1, "20:00:00", "20:00:00")).needs(&[]);
        // This Event is about the start before the reboot.
        let cluster = rebooted("20:10:00", "18:00:05");
        doctor(event(cluster, reason, 1, "20:00:00", "20:00:00")).needs(&["waits-unexplained"]);
    }
    doctor(waiting().change("Node", not_ready())).needs(&[]);
    let of_host_local = doctor(waiting_for_host_local().with(created("18:00:00")));
    assert_eq!(of_host_local.area("pods"), "attention");
}

#[test]
fn a_pod_with_a_sandbox_may_pull_for_longer_than_events_last() {
    doctor(with_address("18:00:05")).needs(&[]);
    doctor(rebooted("19:00:00", "19:00:30")).needs(&[]);
    let is_ready = condition("PodReadyToStartContainers", "True", "18:00:05");
    doctor(waiting().with(is_ready)).needs(&[]);
}

#[test]
fn without_events_a_pod_with_an_old_address_stays_a_note() {
    let found = Diagnosed::of(&rebooted("20:00:00", "18:00:05"), &[]);
    assert_eq!(found.item["verdict"], "incomplete");
    assert_eq!(found.problems()[0]["needsPerson"], false);
}

#[test]
fn a_newer_refusal_outweighs_the_annotation_of_a_restored_pod() {
    let cluster = Cluster::new("v3.31.0").pool("p", "10.0.0.0/29").node("a");
    let mut owners = vec![of_pod("w", "a")];
    owners.extend((1..8).map(|n| of_pod(&format!("gone-{n}"), "a")));
    let restored = cluster.block("10.0.0.0/29", "a", &owners).waiting("w", "a");
    let restored = restored.with(annotated("podIP", "10.0.0.0/32"));
    let restored = restored.failing("w", &of_calico(POOL_FULL));

    let found = Diagnosed::of(&restored, &[]);
    found.needs(&["pool-full"]);
    found.affects(&["ns/w"]);
    assert!(found.commands()[0].starts_with("ipamctl release --all-leaked"));
    let (pods, _, status) = restored.complete().run(&["stuck", "--complete", "Pod"]);
    assert!(text(&pods[0]["remedy"]).contains("ipamctl release --all-leaked"));
    assert_eq!(status, 2);
}

#[test]
fn a_shortage_stays_the_cause_of_a_long_wait() {
    let cluster = full(0).waiting("w", "a").with(created("18:00:00"));
    doctor(cluster).needs(&["pool-full"]);
}
