//! Pods, nodes, VMs and VM instances, reduced to the fields from which facts are extracted.

use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::host::{INTERNAL, OWN_ADDRESSES, READY, SHUT_DOWN, WIREGUARD};
use super::network::SANDBOX_READY;
use super::volumes::DataVolumes;
use super::{
    AWS_IPS, CONTAINER_ID, FLOATING, MIGRATION, MIRROR, NETWORK_STATUS, NETWORKS, NETWORKS_STATUS,
    NODE_LABELS, POD_IP, POD_IPS, SOURCES, TUNNELS,
};
use crate::opt_out::{DO_NOT_RELEASE, resembling};
use crate::requests::{ADDRESSES, FAMILIES, NO_IPAM, POOLS};
use crate::workloads::TEMPLATE_HASH;

/// Annotations that are read, in addition to [`TUNNELS`].
const ANNOTATIONS: [&str; 21] = [
    CONTAINER_ID,
    MIRROR,
    NETWORKS,
    POD_IP,
    POD_IPS,
    AWS_IPS,
    NETWORK_STATUS,
    NETWORKS_STATUS,
    FLOATING,
    SOURCES,
    NODE_LABELS,
    DO_NOT_RELEASE,
    POOLS[0],
    POOLS[1],
    FAMILIES,
    ADDRESSES,
    NO_IPAM,
    OWN_ADDRESSES[0],
    OWN_ADDRESSES[1],
    WIREGUARD[0],
    WIREGUARD[1],
];

const METADATA: [&str; 6] = [
    "name",
    "namespace",
    "uid",
    "resourceVersion",
    "creationTimestamp",
    "deletionTimestamp",
];

/// Returns these fields of an object, as far as they exist.
fn selected_fields(object: &Value, fields: &[&str]) -> Map<String, Value> {
    let there = fields
        .iter()
        .filter_map(|field| Some((field, object.get(field)?)));
    there
        .map(|(field, value)| ((*field).to_owned(), value.clone()))
        .collect()
}

/// Returns an object with only the fields that this crate reads. In particular, the result contains
/// no environment variables or commands, and no names or paths of volumes.
pub fn pruned(object: &Value) -> Value {
    let mut out = selected_fields(object, &["apiVersion", "kind"]);
    out.insert("metadata".into(), pruned_metadata(object).into());
    if object["kind"] == "Pod" {
        add_pod_fields(object, &mut out);
    }
    if object["kind"] == "Node" {
        add_node_fields(object, &mut out);
    }
    out.into()
}

fn pruned_metadata(object: &Value) -> Map<String, Value> {
    let mut metadata = selected_fields(&object["metadata"], &METADATA);
    let read: Vec<&str> = ANNOTATIONS.iter().chain(&TUNNELS).copied().collect();
    let mut annotations = resembling(&object["metadata"]["annotations"]);
    annotations.extend(selected_fields(&object["metadata"]["annotations"], &read));
    // A public key would identify the node, and only its presence is read.
    for key in WIREGUARD {
        if let Some(value) = annotations.get_mut(key).filter(|value| **value != "") {
            *value = "set".into();
        }
    }
    if !annotations.is_empty() {
        metadata.insert("annotations".into(), annotations.into());
    }
    // Selectors of pools refer to the labels of nodes and namespaces.
    let labels = &object["metadata"]["labels"];
    let labels = if ["Node", "Namespace"]
        .iter()
        .any(|kind| object["kind"] == *kind)
    {
        labels.as_object().cloned().unwrap_or_default()
    } else {
        let kept = selected_fields(labels, &[MIGRATION, TEMPLATE_HASH]).into_iter();
        kept.chain(resembling(labels)).collect()
    };
    if !labels.is_empty() {
        metadata.insert("labels".into(), labels.into());
    }
    if let Some(owners) = object["metadata"]["ownerReferences"].as_array() {
        let owners: Value = owners
            .iter()
            .map(|o| {
                Value::from(selected_fields(
                    o,
                    &["apiVersion", "kind", "name", "controller"],
                ))
            })
            .collect();
        metadata.insert("ownerReferences".into(), owners);
    }
    metadata
}

fn add_pod_fields(object: &Value, out: &mut Map<String, Value>) {
    let mut spec = selected_fields(&object["spec"], &["nodeName", "hostNetwork"]);
    if let Ok(volumes) = DataVolumes::deserialize(&object["spec"]["volumes"])
        && !volumes.is_empty()
    {
        spec.insert("volumes".into(), json!(volumes));
    }
    let mut status = selected_fields(&object["status"], &["phase", "podIP", "podIPs"]);
    for field in [
        "containerStatuses",
        "initContainerStatuses",
        "ephemeralContainerStatuses",
    ] {
        if let Some(containers) = object["status"][field].as_array() {
            status.insert(
                field.into(),
                containers.iter().map(container_state).collect(),
            );
        }
    }
    let is_read =
        |condition: &&Value| condition["type"] == SANDBOX_READY && condition["status"] != "True";
    let conditions = object["status"]["conditions"].as_array().into_iter();
    let conditions: Vec<Value> = conditions
        .flatten()
        .filter(is_read)
        .map(|c| selected_fields(c, &["type", "status"]).into())
        .collect();
    if !conditions.is_empty() {
        status.insert("conditions".into(), conditions.into());
    }
    out.insert("spec".into(), spec.into());
    out.insert("status".into(), status.into());
}

fn add_node_fields(object: &Value, out: &mut Map<String, Value>) {
    let mut spec = selected_fields(&object["spec"], &["podCIDR", "podCIDRs"]);
    let taints = object["spec"]["taints"].as_array().into_iter().flatten();
    let taints: Vec<Value> = taints
        .filter(|taint| SHUT_DOWN.iter().any(|key| taint["key"] == *key))
        .map(|taint| selected_fields(taint, &["key", "effect"]).into())
        .collect();
    if !taints.is_empty() {
        spec.insert("taints".into(), taints.into());
    }
    let addresses = object["status"]["addresses"].as_array().into_iter();
    let internal = addresses.flatten().filter(|a| a["type"] == INTERNAL);
    let internal: Value = internal.cloned().collect();
    out.insert("spec".into(), spec.into());
    let mut status = json!({ "addresses": internal });
    if let Some(pods) = object["status"]["allocatable"].get("pods") {
        status["allocatable"] = json!({ "pods": pods });
    }
    let conditions = object["status"]["conditions"].as_array().into_iter();
    if let Some(ready) = conditions.flatten().find(|c| c["type"] == READY) {
        status["conditions"] = json!([selected_fields(ready, &["type", "status"])]);
    }
    out.insert("status".into(), status);
}

/// Returns whether a container runs, and otherwise when it has ended, in the form of its status.
fn container_state(container: &Value) -> Value {
    if !container["state"]["running"].is_null() {
        return json!({ "state": { "running": {} } });
    }
    let mut kept = json!({ "state": {} });
    for state in ["state", "lastState"] {
        let end = &container[state]["terminated"]["finishedAt"];
        if !end.is_null() {
            kept[state] = json!({ "terminated": { "finishedAt": end } });
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{CoreObject, PodNetwork};

    #[test]
    fn pruned_objects_give_the_same_facts_without_private_data() {
        let metadata = json!({"name": "x", "namespace": "ns", "creationTimestamp": "2026-11-01T00:00:00Z",
            "deletionTimestamp": "2026-11-02T00:00:00Z",
            "labels": {"zone": "a", MIGRATION: "other"},
            "annotations": {POD_IP: "10.0.0.1/32", NODE_LABELS: "{\"b\":\"c\"}", TUNNELS[1]: "10.0.0.2",
                NETWORK_STATUS: "[{\"ips\": [\"10.1.0.1\"]}]", DO_NOT_RELEASE: "true",
                CONTAINER_ID: "c", MIRROR: "m", NETWORKS: "side", NO_IPAM: "[]",
                WIREGUARD[0]: "secret", OWN_ADDRESSES[1]: "fd00::1/64", "private": "secret"},
            "ownerReferences": [{"kind": "VirtualMachine", "name": "private"}]});
        let spec = json!({"nodeName": "n", "hostNetwork": false, "podCIDRs": ["10.0.0.0/24"],
            "taints": [{"key": "secret", "effect": "NoSchedule"},
                {"key": "node.kubernetes.io/out-of-service", "value": "secret", "effect": "NoExecute"}],
            "containers": [{"env": [{"name": "PASSWORD", "value": "secret"}]}]});
        let status = json!({"phase": "Running", "podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}],
            "allocatable": {"pods": "110", "example.com/secret": "1"},
            "conditions": [{"type": "secret", "status": "True"},
                {"type": SANDBOX_READY, "status": "False", "message": "secret"},
                {"type": READY, "status": "Unknown", "message": "secret"}],
            "addresses": [{"type": "Hostname", "address": "secret"},
                {"type": INTERNAL, "address": "192.0.2.1"}],
            "containerStatuses": [{"state": {"running": {"startedAt": "secret"}}}]});
        for kind in ["Pod", "Node", "Namespace", "VirtualMachineInstance"] {
            let whole = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec,
                "status": status});
            let less = pruned(&whole);
            assert!(!less.to_string().contains("secret"), "{less}");
            let read = |object: &Value| CoreObject::deserialize(object).expect("decodes");
            let a = read(&whole);
            let b = read(&less);
            assert_eq!((a.vmi(), a.opt_out()), (b.vmi(), b.opt_out()), "{kind}");
            if kind == "Node" {
                assert_eq!(a.node(), b.node());
                let host = b.node().host;
                assert_eq!((host.addresses.len(), host.pod_cidrs.len()), (2, 1));
                assert!(host.is_not_ready && host.is_shut_down);
                assert_eq!((host.wireguard, host.max_pods), ([true, false], Some(110)));
            }
            if kind == "Pod" {
                assert_eq!(a.pod(), b.pod());
                assert!(PodNetwork::new(&b, b.pod()).was_sandbox_down);
            } else if kind != "VirtualMachineInstance" {
                assert_eq!(a.node_labels(), b.node_labels());
            }
        }
    }
}
