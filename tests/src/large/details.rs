//! What controllers, the kubelet and Calico's plugin add to the objects of a real cluster. It decides
//! how well lists compress, and doubles the size of a pod.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use fastrand::Rng;
use ipam::block::Block;
use serde_json::{Map, Value, json};

/// The first pods start on 2026-11-01, and the others within four weeks.
const FIRST_START: i64 = 1_793_491_200;
const PERIOD: i64 = 28 * 86_400;
const TOKEN_FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Returns random numbers that depend on the text only.
fn random(text: &str) -> Rng {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    Rng::with_seed(hasher.finish())
}

/// Returns the time at which the address of a handle was assigned.
fn assigned(handle: &str) -> DateTime<Utc> {
    let mut random = random(handle);
    let seconds = FIRST_START + random.i64(0..PERIOD);
    DateTime::from_timestamp(seconds, random.u32(0..1_000_000_000)).expect("a time")
}

fn time_after(time: DateTime<Utc>, seconds: i64) -> Value {
    let later = time + TimeDelta::seconds(seconds);
    later.to_rfc3339_opts(SecondsFormat::Secs, true).into()
}

/// Returns the key of an item in a list that is merged by keys.
fn merge_key(item: &Value) -> Option<Value> {
    let keys = ["mountPath", "containerPort", "uid", "type", "ip", "name"];
    let key = keys.into_iter().find(|key| item.get(key).is_some())?;
    Some(json!({ key: item[key] }))
}

/// Returns the fields of a value in the format of `managedFields`.
fn field_set(value: &Value) -> Value {
    let mut set = Map::new();
    for (name, field) in value.as_object().into_iter().flatten() {
        let is_atomic = ["containerStatuses", "volumes"].contains(&name.as_str());
        let inner = if is_atomic {
            json!({})
        } else {
            field_set(field)
        };
        set.insert(format!("f:{name}"), inner);
    }
    for item in value.as_array().into_iter().flatten() {
        if let Some(key) = merge_key(item) {
            set.insert(format!("k:{key}"), field_set(item));
        }
    }
    if !set.is_empty() {
        set.insert(".".into(), json!({}));
    }
    set.into()
}

/// Returns the entry of `managedFields` for a program that has written the `fields` of an object.
fn managed(object: &Value, manager: &str, time: &Value, fields: &Value) -> Value {
    json!({ "manager": manager, "operation": "Update", "apiVersion": object["apiVersion"],
        "time": time, "fieldsType": "FieldsV1", "fieldsV1": field_set(fields) })
}

/// Adds times, the ID of the container, the token of the service account, and managed fields.
pub fn add_to_pod(pod: &mut Value) {
    let sandbox = &pod["metadata"]["annotations"]["cni.projectcalico.org/containerID"];
    let sandbox = sandbox.as_str().expect("an ID").to_owned();
    let assigned = assigned(&format!("k8s-pod-network.{sandbox}"));
    let mut random = random(&sandbox);
    let created = time_after(assigned, -1);
    let ready = time_after(assigned, random.i64(2..30));

    let metadata = &mut pod["metadata"];
    let owner = metadata["ownerReferences"][0]["name"]
        .as_str()
        .expect("a name");
    metadata["generateName"] = format!("{owner}-").into();
    metadata["creationTimestamp"] = created.clone();
    let written = json!({ "spec": pod["spec"], "metadata": {
        "generateName": "", "labels": pod["metadata"]["labels"],
        "ownerReferences": pod["metadata"]["ownerReferences"] } });
    admit(pod, &mut random);
    start(&mut pod["status"], assigned, &ready, &mut random);
    let annotated = json!({ "metadata": { "annotations": pod["metadata"]["annotations"] } });
    pod["metadata"]["managedFields"] = json!([
        managed(pod, "kube-controller-manager", &created, &written),
        managed(pod, "calico", &time_after(assigned, 0), &annotated),
        managed(pod, "kubelet", &ready, &json!({ "status": pod["status"] })),
    ]);
}

/// Adds what the default admission plugins add to a pod.
fn admit(pod: &mut Value, random: &mut Rng) {
    let suffix: String = (0..5).map(|_| random.lowercase()).collect();
    let name = format!("kube-api-access-{suffix}");
    let mounts = json!([{ "name": name, "mountPath": TOKEN_FOLDER, "readOnly": true }]);
    pod["status"]["containerStatuses"][0]["volumeMounts"] = mounts.clone();
    let spec = &mut pod["spec"];
    spec["containers"][0]["volumeMounts"] = mounts;
    spec["automountServiceAccountToken"] = Value::Null;
    spec["volumes"] = json!([{ "name": name, "projected": { "sources": [
        { "serviceAccountToken": { "expirationSeconds": 3607, "path": "token" } },
        { "configMap": { "name": "kube-root-ca.crt",
            "items": [{ "key": "ca.crt", "path": "ca.crt" }] } },
        { "downwardAPI": { "items": [{ "path": "namespace",
            "fieldRef": { "fieldPath": "metadata.namespace" } }] } },
    ] } }]);
    let toleration = |taint| {
        json!({ "key": format!("node.kubernetes.io/{taint}"), "operator": "Exists",
            "effect": "NoExecute", "tolerationSeconds": 300 })
    };
    spec["tolerations"] = json!([toleration("not-ready"), toleration("unreachable")]);
    spec["priority"] = 0.into();
    spec["preemptionPolicy"] = "PreemptLowerPriority".into();
}

/// Gives the status of a pod its own times, and its container another ID than that of the sandbox.
fn start(status: &mut Value, assigned: DateTime<Utc>, ready: &Value, random: &mut Rng) {
    let created = time_after(assigned, -1);
    let running = time_after(assigned, 1);
    let condition = |kind: &str, time: &Value| json!({ "type": kind, "status": "True", "lastProbeTime": null, "lastTransitionTime": time });
    status["conditions"] = json!([
        condition("PodReadyToStartContainers", &running),
        condition("Initialized", &created),
        condition("Ready", ready),
        condition("ContainersReady", ready),
        condition("PodScheduled", &created),
    ]);
    status["startTime"] = created;
    status["hostIPs"] = json!([{ "ip": status["hostIP"] }]);
    let id: String = (0..64).map(|_| random.digit(16)).collect();
    let container = &mut status["containerStatuses"][0];
    container["containerID"] = format!("containerd://{id}").into();
    container["state"]["running"]["startedAt"] = running;
}

/// Gives a handle its own time and managed fields.
pub fn add_to_handle(handle: &mut Value) {
    let id = handle["spec"]["handleID"].as_str().expect("an ID");
    let created = time_after(assigned(id), 0);
    let written = json!({ "spec": handle["spec"],
        "metadata": { "annotations": handle["metadata"]["annotations"] } });
    let entry = managed(handle, "Go-http-client", &created, &written);
    handle["metadata"]["managedFields"] = json!([entry]);
    handle["metadata"]["creationTimestamp"] = created;
}

/// Gives each allocation of a block its own sequence number, and those of pods their time.
pub fn add_to_block(block: &mut Block) {
    let mut random = random(&block.cidr.to_string());
    for seq in block.seqs.values_mut() {
        *seq -= random.i64(0..1000);
    }
    for entry in &mut block.attributes {
        if let Some(handle) = &entry.handle
            && entry.active.contains_key("pod")
        {
            let time = assigned(handle).format("%Y-%m-%d %H:%M:%S%.9f +0000 UTC");
            entry.active.insert("timestamp".into(), time.to_string());
        }
    }
}
