//! Sandboxes that are not created or not removed, and healthy pods that look alike.
//! It is 20:35:20 in all tests.

mod removal;

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{
    SandboxEvents as _, full, not_ready, of_pod, roomy, waiting_for_host_local,
};
use crate::support::sandbox_errors::{POOL_FULL, of_calico};

const FAILED: &str = "FailedCreatePodSandBox";
const TIMEOUT: &str = "rpc error: code = DeadlineExceeded desc = context deadline exceeded";
const RESET: &str = "rpc error: code = DeadlineExceeded desc = stream terminated by RST_STREAM \
                     with error code: CANCEL";
const NO_RUNTIME: &str = "failed to get sandbox runtime: no runtime for gpu is configured";

fn at(time: &str) -> String {
    format!("2026-11-29T{time}Z")
}

fn created(time: &str) -> Value {
    json!({"metadata": {"creationTimestamp": at(time)}})
}

fn sandbox_down() -> Value {
    let condition = json!({"type": "PodReadyToStartContainers", "status": "False"});
    json!({"status": {"phase": "Running", "conditions": [condition]}})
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
fn rebooted(allocated: &str) -> Cluster {
    with_address(allocated).with(sandbox_down())
}

/// Adds an Event about the pod `w`.
fn event(cluster: Cluster, reason: &str, count: u32, first: &str, last: &str) -> Cluster {
    cluster.core("Event", reason).with(json!({
        "metadata": {"namespace": "ns"}, "reason": reason, "count": count,
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "w"},
        "firstTimestamp": at(first), "lastTimestamp": at(last)}))
}

/// Adds an Event about the pod `w` that has repeated for half an hour.
fn repeating(cluster: Cluster, reason: &str, message: &str) -> Cluster {
    event(cluster, reason, 40, "20:05:00", "20:35:00").with(json!({"message": message}))
}

/// Diagnoses a cluster whose Events were read.
fn doctor(cluster: Cluster) -> Diagnosed {
    let cluster = event(cluster, "Scheduled", 1, "18:00:00", "18:00:00");
    Diagnosed::of(&cluster, &[])
}

#[test]
fn a_sandbox_that_keeps_changing_is_a_problem() {
    for cluster in [waiting(), rebooted("18:00:05")] {
        let found = doctor(event(cluster, "SandboxChanged", 20, "20:30:00", "20:33:00"));
        found.needs(&["sandbox-fails"]);
        found.affects(&["ns/w"]);
        assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
    }
}

#[test]
fn a_sandbox_may_change_after_a_reboot() {
    let changed = |count, first, last| {
        let cluster = rebooted("18:00:05");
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
fn retries_count_only_since_the_newest_address_and_the_creation_of_the_pod() {
    let changed = |cluster| doctor(repeating(cluster, "SandboxChanged", ""));
    changed(rebooted("20:32:00")).needs(&["sandbox-fails"]);
    changed(rebooted("20:32:01")).needs(&[]);
    changed(waiting().with(created("20:32:00"))).needs(&["sandbox-fails"]);
    changed(waiting().with(created("20:32:01"))).needs(&[]);
}

#[test]
fn a_long_wait_without_a_network_failure_is_a_note() {
    for cluster in [
        waiting(),
        repeating(waiting(), "NotInventedYet", ""),
        rebooted("18:00:05"),
        waiting().with(annotated("ipAddrsNoIpam", r#"["10.9.0.1"]"#)),
    ] {
        let found = doctor(cluster);
        found.needs(&[]).affects(&["ns/w"]);
        assert_eq!(found.commands(), ["kubectl describe pod -n ns w"]);
    }
    doctor(waiting().change("Node", not_ready())).needs(&[]);
    let of_host_local = doctor(waiting_for_host_local().with(created("18:00:00")));
    assert_eq!(of_host_local.area("pods"), "attention");
    Diagnosed::of(&waiting(), &[]).needs(&["waits-unexplained"]);
}

#[test]
fn a_sandbox_error_is_a_problem_only_if_it_refers_to_the_network() {
    let of_runtime = repeating(waiting(), FAILED, NO_RUNTIME);
    doctor(of_runtime.clone())
        .needs(&[])
        .reports(&["waits-elsewhere"])
        .mentions(&[NO_RUNTIME]);
    doctor(repeating(of_runtime, "SandboxChanged", "")).needs(&[]);
    for error in [
        "failed to setup network for sandbox \"c1\": EOF",
        "failed to create pod network sandbox k8s_w_ns: EOF",
        "networkPlugin cni failed to set up pod \"w_ns\" network: EOF",
    ] {
        doctor(waiting().failing("w", error)).needs(&["sandbox-fails"]);
    }
}

#[test]
fn a_timeout_is_a_problem_only_if_it_repeats_without_a_new_address() {
    let hanging = repeating(waiting(), FAILED, TIMEOUT);
    doctor(hanging.clone()).needs(&["sandbox-fails"]);
    // The runtime refuses the next attempt while the last one still hangs.
    doctor(hanging.failing("w", "failed to reserve sandbox name")).needs(&["sandbox-fails"]);
    let once = waiting().failing("w", TIMEOUT);
    doctor(once.clone()).needs(&[]);
    doctor(repeating(once, "SandboxChanged", "")).needs(&["sandbox-fails"]);
    doctor(repeating(with_address("20:35:10"), FAILED, TIMEOUT)).needs(&[]);
}

#[test]
fn a_stream_reset_at_the_deadline_is_a_timeout() {
    doctor(repeating(waiting(), FAILED, RESET)).needs(&["sandbox-fails"]);
    doctor(waiting().failing("w", RESET)).needs(&[]);
    let before_deadline = RESET.replace("DeadlineExceeded", "Internal");
    doctor(repeating(waiting(), FAILED, &before_deadline)).needs(&[]);
}

#[test]
fn an_unrelated_error_does_not_excuse_retries_that_began_after_it() {
    let failed_until = |last| {
        let changing = event(waiting(), "SandboxChanged", 5, "20:26:00", "20:34:00");
        let cluster = event(changing, FAILED, 4, "20:25:00", last);
        doctor(cluster.with(json!({"message": "failed to reserve sandbox name"})))
    };
    failed_until("20:25:59").needs(&["sandbox-fails"]);
    failed_until("20:26:00").needs(&[]);
}

#[test]
fn a_timeout_with_a_stated_cause_is_a_note() {
    let error = format!("rpc error: desc = failed to get sandbox image: {TIMEOUT}");
    doctor(repeating(waiting(), FAILED, &error)).needs(&[]);
}

#[test]
fn a_later_error_does_not_hide_a_recent_one_of_the_plugin() {
    let recent = repeating(waiting(), FAILED, &of_calico("EOF"));
    let outdated = recent
        .clone()
        .with(json!({"lastTimestamp": at("20:20:20")}));
    for later in [NO_RUNTIME, TIMEOUT] {
        doctor(recent.clone().failing("w", later)).needs(&["sandbox-fails"]);
        doctor(outdated.clone().failing("w", later)).needs(&[]);
    }
}

#[test]
fn the_note_about_an_unready_node_suggests_no_deletion() {
    let reporting = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let cluster = roomy().change("Node", created("18:00:00"));
    let found = doctor(cluster.change("Node", reporting));
    found.needs(&[]).reports(&["node-not-ready"]);
    assert_eq!(found.commands(), ["kubectl describe node a"]);
}

#[test]
fn without_events_a_pod_with_an_old_address_stays_a_note() {
    let found = Diagnosed::of(&rebooted("18:00:05"), &[]);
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
