//! What a kubelet and its network plugin write to a pod.

use chrono::SecondsFormat;
use ipam::{Clock as _, SystemClock};
use kube::Client;
use serde_json::{Value, json};

use super::path;
use crate::cluster::plugin::Network;
use crate::cluster::view::{CONTAINER, CREATING, POD_IP, POD_IPS, Pod};
use crate::control_plane::{get, merge_patch};

/// Writes to the pod with one UID. If that pod is gone, a write succeeds without any effect.
pub struct PodReports<'a> {
    client: &'a Client,
    path: String,
    uid: &'a str,
}

impl<'a> PodReports<'a> {
    pub fn new(client: &'a Client, name: &str, uid: &'a str) -> Self {
        let path = path(name);
        Self { client, path, uid }
    }

    /// Reads the pod, and fails if it is gone.
    pub async fn read(&self) -> Result<Value, String> {
        match self.client.request::<Value>(get(&self.path)).await {
            Ok(pod) if pod["metadata"]["uid"] == self.uid => Ok(pod),
            Ok(_) => Err("another pod has the name".into()),
            Err(e) => Err(e.to_string()),
        }
    }

    pub async fn annotate(&self, ips: &[String], container: &str) -> Result<(), String> {
        let first = ips.first().cloned().unwrap_or_default();
        let annotations = json!({ POD_IP: first, POD_IPS: ips.join(","), CONTAINER: container });
        let change = json!({ "metadata": { "uid": self.uid, "annotations": annotations } });
        self.send(merge_patch(&self.path, &change)).await
    }

    /// Withdraws the addresses that the pod had on an earlier machine.
    pub async fn pending_again(&self) -> Result<(), String> {
        self.annotate(&[], "").await?;
        let status = json!({ "phase": "Pending", "podIP": null, "podIPs": null });
        self.status(status).await
    }

    /// Shows in an event and in the status that the network plugin has failed.
    pub async fn stuck(&self, pod: &Value, why: &str) -> Result<(), String> {
        if Pod::decode(pod).stuck {
            return Ok(());
        }
        // A kubelet drops the events that it cannot send.
        drop(self.client.request_text(sandbox_event(pod, why)).await);
        let containers = containers(pod, &json!({ "waiting": { "reason": CREATING } }));
        let status = json!({ "containerStatuses": containers, "conditions": conditions(false) });
        self.status(status).await
    }

    pub async fn running(&self, pod: &Value, network: &Network) -> Result<(), String> {
        let now = now();
        let mut status = status_with(network);
        status["phase"] = "Running".into();
        status["startTime"] = now.clone().into();
        status["containerStatuses"] = containers(pod, &json!({ "running": { "startedAt": now } }));
        for condition in status["conditions"].as_array_mut().expect("a list") {
            condition["lastTransitionTime"] = now.clone().into();
        }
        self.status(status).await
    }

    pub async fn addresses(&self, network: &Network) -> Result<(), String> {
        self.status(status_with(network)).await
    }

    pub async fn sandbox_lost(&self) -> Result<(), String> {
        let status = json!({ "podIP": null, "podIPs": null, "conditions": conditions(false) });
        self.status(status).await
    }

    /// Reports that the containers have ended, while the sandbox still exists.
    pub async fn exited(&self, pod: &Value) -> Result<(), String> {
        let now = now();
        let state = json!({ "terminated": { "exitCode": 0, "reason": "Completed",
            "startedAt": pod["status"]["startTime"], "finishedAt": now } });
        let conditions = json!([
            { "type": "PodReadyToStartContainers", "status": "True", "lastTransitionTime": now },
            { "type": "Ready", "status": "False", "lastTransitionTime": now, "reason": "PodCompleted" },
        ]);
        let containers = containers(pod, &state);
        let status = json!({ "containerStatuses": containers, "conditions": conditions });
        self.status(status).await
    }

    /// The status keeps the addresses, which another pod may have by now.
    pub async fn finished(&self, phase: &str) -> Result<(), String> {
        let status = json!({ "phase": phase, "conditions": conditions(false) });
        self.status(status).await
    }

    pub async fn remove(&self) -> Result<(), String> {
        let options = json!({ "gracePeriodSeconds": 0, "preconditions": { "uid": self.uid } });
        let request = http::Request::delete(&self.path)
            .header("content-type", "application/json")
            .body(options.to_string().into_bytes());
        self.send(request.expect("a request")).await
    }

    async fn status(&self, status: Value) -> Result<(), String> {
        let change = json!({ "metadata": { "uid": self.uid }, "status": status });
        let path = format!("{}/status", self.path);
        self.send(merge_patch(&path, &change)).await
    }

    async fn send(&self, request: http::Request<Vec<u8>>) -> Result<(), String> {
        match self.client.request_text(request).await {
            Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => Ok(()),
            // A patch with the UID of an earlier pod counts as an attempt to change the UID.
            Err(kube::Error::Api(status)) if status.message.contains("metadata.uid") => Ok(()),
            other => other.map(drop).map_err(|e| e.to_string()),
        }
    }
}

/// Returns the current time as Kubernetes writes it.
pub fn now() -> String {
    SystemClock.now().to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Returns the part of a pod's status that describes a working sandbox.
fn status_with(network: &Network) -> Value {
    let ips: Vec<Value> = network.addresses().map(|ip| json!({ "ip": ip })).collect();
    json!({ "podIP": ips[0]["ip"], "podIPs": ips, "conditions": conditions(true) })
}

/// Returns the statuses of a pod's containers, which all have one state.
fn containers(pod: &Value, state: &Value) -> Value {
    let status = |spec: &Value| {
        json!({ "name": spec["name"], "image": spec["image"], "restartCount": 0,
            "ready": state["running"].is_object(), "state": state })
    };
    let specs = pod["spec"]["containers"].as_array().expect("containers");
    specs.iter().map(status).collect()
}

/// Returns the conditions of a pod whose sandbox and containers run, or do not.
fn conditions(run: bool) -> Value {
    let status = if run { "True" } else { "False" };
    let kinds = ["PodReadyToStartContainers", "Ready"];
    json!(kinds.map(|kind| json!({ "type": kind, "status": status })))
}

/// Returns the request that creates a kubelet's event about a failed call of the network plugin.
fn sandbox_event(pod: &Value, why: &str) -> http::Request<Vec<u8>> {
    let metadata = &pod["metadata"];
    let about = json!({ "kind": "Pod", "namespace": metadata["namespace"],
        "name": metadata["name"], "uid": metadata["uid"] });
    let message =
        format!("Failed to create pod sandbox: plugin type=\"calico\" failed (add): {why}");
    let event = json!({ "metadata": { "name": metadata["uid"] }, "type": "Warning",
        "reason": "FailedCreatePodSandBox", "message": message, "involvedObject": about });
    let namespace = metadata["namespace"].as_str().unwrap_or_default();
    http::Request::post(format!("/api/v1/namespaces/{namespace}/events"))
        .header("content-type", "application/json")
        .body(event.to_string().into_bytes())
        .expect("a request")
}
