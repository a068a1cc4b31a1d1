//! Clusters and files that the tests of several commands use.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::support::diagnosed::Diagnosed;
use crate::support::shell::{NOW, name};

/// Returns a cluster with a node and a pool of eight blocks.
pub fn roomy() -> Cluster {
    let cluster = Cluster::new("v3.31.0")
        .node("a")
        .pool("default", "10.0.0.0/26");
    cluster.used("10.0.0.0/29", "a", 2)
}

/// Returns a cluster with a pool of two full blocks.
pub fn full(leaks: usize) -> Cluster {
    let cluster = Cluster::new("v3.31.0").pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").leaking("10.0.0.0/29", "a", leaks);
    cluster.node("b").used("10.0.0.8/29", "b", 8)
}

/// Diagnoses a cluster whose operator has this configuration.
pub fn with_operator(cluster: &Cluster, config: &str) -> Diagnosed {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let head = "apiVersion: ipam-operator/v1\nkind: OperatorConfig";
    std::fs::write(file.path(), format!("{head}\n{config}")).expect("written");
    Diagnosed::of(cluster, &["--config", name(&file)])
}

pub fn young() -> Value {
    json!({"metadata": {"creationTimestamp": "2026-11-29T20:35:00Z"}})
}

/// Returns a cluster whose pod `w` waits on a node with the plugin host-local.
pub fn waiting_for_host_local() -> Cluster {
    let cluster = Cluster::new("v3.31.0")
        .pool("p", "10.9.0.0/16")
        .node("a")
        .with(json!({"spec": {"podCIDR": "10.0.0.0/29", "podCIDRs": ["10.0.0.0/29"]}}));
    let running = |all: Cluster, n: u8| {
        let pod = all.pod(&format!("p{n}"), "a", &format!("10.0.0.{n}"));
        pod.with(annotated("podIP", &format!("10.0.0.{n}/32")))
    };
    (2..7).fold(cluster, running).waiting("w", "a")
}

pub fn of_pod(pod: &str, node: &str) -> Value {
    json!({"namespace": "ns", "pod": pod, "node": node})
}

pub fn of_tunnel(node: &str) -> Value {
    json!({"node": node, "type": "vxlanTunnelAddress"})
}

/// Returns a cluster with the pools `legacy` and `new`, and a running pod in the latter.
pub fn two_pools() -> Cluster {
    Cluster::new("v3.32.0")
        .pool("legacy", "10.1.0.0/24")
        .pool("new", "10.2.0.0/24")
        .node("a")
        .used("10.2.0.0/29", "a", 1)
}

pub fn not_ready() -> Value {
    json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
}

pub fn config(body: &str) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a file");
    let text = format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}");
    std::fs::write(file.path(), text).expect("written");
    file
}

/// What the kubelets of a cluster report.
pub trait SandboxEvents {
    /// Adds an Event about the sandbox of a pod.
    fn failing(self, pod: &str, message: &str) -> Self;
}

impl SandboxEvents for Cluster {
    fn failing(self, pod: &str, message: &str) -> Self {
        self.core("Event", pod).with(json!({
            "metadata": {"namespace": "ns"}, "reason": "FailedCreatePodSandBox",
            "involvedObject": {"kind": "Pod", "namespace": "ns", "name": pod},
            "lastTimestamp": NOW, "message": message}))
    }
}
