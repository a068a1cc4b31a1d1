//! What a kubelet and calico-node write to their node.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::time::interval;

use super::reports::now;
use super::{Agents, RETRY, STOPPED};
use crate::cluster::view::{TUNNEL, annotation};
use crate::control_plane::{get, merge_patch};

/// Returns whether the kubelet of a node runs, but the node is not ready.
pub fn must_become_ready(node: &Value) -> bool {
    let mut conditions = node["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let is_ready = conditions.any(|c| c["type"] == "Ready" && c["status"] == "True");
    !is_ready && annotation(node, STOPPED).is_empty()
}

impl Agents {
    /// Reports that a node is ready, unless its kubelet has been stopped in the meantime.
    pub(super) async fn report_ready(self: Arc<Self>, name: String, uid: String) {
        let path = format!("/api/v1/nodes/{name}");
        let mut attempts = interval(RETRY);
        while self.has_node(&name, &uid) {
            attempts.tick().await;
            let _working = self.workers.acquire().await;
            let Ok(node) = self.client.request::<Value>(get(&path)).await else {
                continue;
            };
            if !must_become_ready(&node) {
                return;
            }
            let request = merge_patch(&format!("{path}/status"), &readiness(&node));
            if self.client.request_text(request).await.is_ok() {
                return;
            }
        }
    }

    /// Assigns the tunnel address of a node.
    pub(super) async fn set_up_tunnel(self: Arc<Self>, name: String, uid: String) {
        let turn = self
            .state()
            .tunnel_turns
            .entry(name.clone())
            .or_default()
            .clone();
        let mut attempts = interval(RETRY);
        loop {
            attempts.tick().await;
            let _turn = turn.lock().await;
            let _working = self.workers.acquire().await;
            if !self.has_node(&name, &uid) {
                return;
            }
            let Ok(ip) = self.plugin.tunnel(&name).await else {
                continue;
            };
            let change = json!({ "metadata": { "uid": uid, "annotations": { TUNNEL: ip } } });
            let request = merge_patch(&format!("/api/v1/nodes/{name}"), &change);
            if self.client.request_text(request).await.is_ok() {
                return;
            }
        }
    }

    fn has_node(&self, name: &str, uid: &str) -> bool {
        self.state()
            .nodes
            .get(name)
            .is_some_and(|(current, _)| current == uid)
    }
}

/// Returns the change that makes this revision of a node ready.
fn readiness(node: &Value) -> Value {
    let now = now();
    let resources = json!({ "cpu": "32", "memory": "64Gi", "pods": "110" });
    let ready = json!({ "type": "Ready", "status": "True", "reason": "KubeletReady",
        "lastHeartbeatTime": now, "lastTransitionTime": now });
    json!({ "metadata": { "resourceVersion": node["metadata"]["resourceVersion"] },
        "status": { "allocatable": resources, "capacity": resources, "conditions": [ready] } })
}
