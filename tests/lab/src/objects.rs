//! Single objects of a cluster, as JSON.

use ipnet::IpNet;
use serde_json::{Value, json};

/// Adds the fields of `more` to an object, at every depth.
pub fn merge(object: &mut Value, more: Value) {
    match more {
        Value::Object(fields) => {
            for (key, value) in fields {
                merge(&mut object[key], value);
            }
        }
        value => *object = value,
    }
}

/// Returns an object with further fields.
pub fn with(mut object: Value, more: Value) -> Value {
    merge(&mut object, more);
    object
}

/// Returns an object of Kubernetes that has only a name.
pub fn core(kind: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}})
}

/// Returns an object of Calico's API group v1.
pub fn calico(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": {"name": name},
        "spec": spec})
}

/// Returns a node with these annotations.
pub fn node(name: &str, annotations: Value) -> Value {
    let metadata = json!({ "annotations": annotations });
    with(core("Node", name), json!({ "metadata": metadata }))
}

/// Returns a pod that runs with these addresses, or is pending if there are none.
pub fn pod(namespace: &str, name: &str, node: &str, ips: &[&str]) -> Value {
    let status = match ips {
        [] => json!({"phase": "Pending"}),
        [ip] => json!({"phase": "Running", "podIP": ip}),
        [first, ..] => {
            let all = Value::from_iter(ips.iter().map(|ip| json!({ "ip": ip })));
            json!({"phase": "Running", "podIP": first, "podIPs": all})
        }
    };
    let fields = json!({"metadata": {"namespace": namespace}, "spec": {"nodeName": node},
        "status": status});
    with(core("Pod", name), fields)
}

/// Returns the `spec` of a node's block, whose first addresses have these entries.
pub fn block_spec(cidr: &str, node: &str, entries: impl IntoIterator<Item = Value>) -> Value {
    let net: IpNet = cidr.parse().expect("a CIDR");
    let size = 1 << (net.max_prefix_len() - net.prefix_len());
    let entries = Vec::from_iter(entries);
    let used = entries.len();
    json!({"cidr": cidr, "affinity": format!("host:{node}"),
        "strictAffinity": false, "deleted": false, "attributes": entries,
        "allocations": Value::from_iter((0..size).map(|n| (n < used).then_some(n))),
        "unallocated": Value::from_iter(used..size)})
}

/// Returns a node's block, whose first addresses have these entries.
pub fn block(cidr: &str, node: &str, entries: impl IntoIterator<Item = Value>) -> Value {
    let name = cidr.replace(['.', ':', '/'], "-");
    calico("IPAMBlock", &name, block_spec(cidr, node, entries))
}
