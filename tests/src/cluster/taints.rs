//! Taints of nodes, and nodes whose kubelet does not respond.

use ipam::{Clock as _, SystemClock, Time, TimeDelta};
use serde_json::{Value, json};

use super::agents::STOPPED;
use super::scenario::Scenario;
use crate::control_plane::merge_patch;

impl Scenario<'_> {
    /// Stops the kubelet and the network plugin of a node, and marks the node as unreachable.
    /// Kubernetes then taints the node, and evicts its pods.
    ///
    /// The node lifecycle controller would notice the silence itself if all other nodes renewed
    /// Leases. On a busy machine, they would miss a renewal from time to time, and lose their pods.
    pub(super) async fn silence(&self, node: &str) {
        let path = format!("/api/v1/nodes/{node}");
        let stopped = json!({ "metadata": { "annotations": { STOPPED: "true" } } });
        self.patch(&path, stopped).await;
        let ready = json!({ "type": "Ready", "status": "Unknown", "reason": "NodeStatusUnknown" });
        let status = json!({ "status": { "conditions": [ready] } });
        self.patch(&format!("{path}/status"), status).await;
    }

    /// Adds a taint such as `key=value:NoExecute` to a node.
    pub(super) async fn taint(&self, node: &str, taint: &str) {
        let parts = taint
            .split_once('=')
            .and_then(|(key, rest)| Some((key, rest.split_once(':')?)));
        let (key, (value, effect)) = parts.expect("key=value:effect");
        let path = format!("/api/v1/nodes/{node}");
        // The node lifecycle controller changes the same list.
        self.until(&format!("{node} has the taint"), async |cluster, _| {
            let node = cluster.read(&path).await;
            let mut taints = node["spec"]["taints"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            taints.retain(|other| other["key"] != key);
            taints.push(json!({ "key": key, "value": value, "effect": effect }));
            let metadata = json!({ "resourceVersion": node["metadata"]["resourceVersion"] });
            let change = json!({ "metadata": metadata, "spec": { "taints": taints } });
            cluster
                .client
                .request_text(merge_patch(&path, &change))
                .await
                .is_ok()
        })
        .await;
    }

    /// Waits until all pods on a node are being deleted, and should have ended some seconds ago.
    pub(super) async fn overdue(&self, node: &str, seconds: u64) {
        let (on_node, by) = (
            format!("fieldSelector=spec.nodeName={node}"),
            TimeDelta::seconds(seconds as i64),
        );
        let is_overdue = |pod: &Value| {
            let end = pod["metadata"]["deletionTimestamp"].as_str();
            let end = end.and_then(|end| end.parse::<Time>().ok());
            end.is_some_and(|end| SystemClock.now() - end >= by)
        };
        let what = format!("the pods on {node} should have ended {seconds} s ago");
        self.until(&what, async |_, _| {
            let pods = self.pods(&on_node).await;
            !pods.is_empty() && pods.iter().all(is_overdue)
        })
        .await;
    }
}
