//! The generated objects without the server: one by one, or as a dump.

use std::io::{self, Write};

use serde_json::{Value, json};

use crate::cluster::{BLOCKS, Cluster, HANDLES, NODES, PODS};
use crate::objects::generated::{Node, Pod, Stage};
use crate::objects::names::{self, BLOCK_SIZE, BLOCKS_PER_NODE, Sandbox};
use crate::objects::{FIRST_REVISION, Object};

pub use crate::objects::names::{PODS_PER_NAMESPACE, scattered};

/// The resources of a dump, in its order.
const DUMPED: [&str; 9] = [
    BLOCKS,
    "blockaffinities",
    HANDLES,
    "ippools",
    "ipamconfigs",
    "clusterinformations",
    "namespaces",
    PODS,
    NODES,
];
/// In a dump, one address in this many has no pod. The first is 10.0.0.0.
const LEAKED: u32 = 100;
/// Number of pods in a dump that wait for an address.
const WAITING: u32 = 5;

/// Returns the name of a namespace.
pub fn namespace(number: u32) -> String {
    names::namespace(number).to_string()
}

/// Returns the name of a node.
pub fn node_name(number: u32) -> String {
    names::node(number).to_string()
}

/// Returns a node.
pub fn node(number: u32) -> Value {
    Object::Node(Node(number)).value()
}

/// Returns an address of a node. Each node has 256, from 10.0.0.0 on.
pub fn address(node: u32, ordinal: u32) -> std::net::Ipv4Addr {
    names::address(offset(node, ordinal))
}

fn offset(node: u32, ordinal: u32) -> u32 {
    node * BLOCKS_PER_NODE * BLOCK_SIZE + ordinal
}

/// Returns a UID that depends on `seed` only.
pub fn uid(seed: u64) -> String {
    names::uid("", seed).to_string()
}

/// A running pod, whose names follow from its number.
#[derive(Clone, Copy, Debug)]
pub struct Workload(Sandbox);

impl Workload {
    /// Places a pod at an [`address`].
    pub fn new(number: u32, node: u32, ordinal: u32) -> Self {
        Self(Sandbox {
            number,
            generation: 0,
            offset: offset(node, ordinal),
        })
    }

    /// Returns the namespace of the pod.
    pub fn namespace(self) -> String {
        self.0.namespace().to_string()
    }

    /// Returns the name of the pod.
    pub fn name(self) -> String {
        self.0.pod_name().to_string()
    }

    /// Returns the address of the pod.
    pub fn address(self) -> std::net::Ipv4Addr {
        names::address(self.0.offset)
    }

    /// Returns the handle of its address.
    pub fn handle(self) -> String {
        self.0.handle()
    }

    /// Returns the pod.
    pub fn pod(self) -> Value {
        pod(self.0, Stage::Running).value()
    }
}

fn pod(sandbox: Sandbox, stage: Stage) -> Object {
    Object::Pod(Pod {
        sandbox,
        revision: FIRST_REVISION,
        stage,
    })
}

fn waiting_pod(number: u32) -> Object {
    let sandbox = Sandbox {
        number,
        generation: 1,
        offset: 0,
    };
    pod(sandbox, Stage::Pending)
}

/// Returns about as much of an object as `ipamctl collect` saves.
fn reduced(object: &Object) -> Value {
    let mut value = object.value();
    let metadata = value["metadata"].as_object_mut().expect("metadata");
    metadata.remove("managedFields");
    if let Object::Pod(_) = object {
        metadata.retain(|key, _| !["generateName", "labels", "ownerReferences"].contains(&&**key));
        value["spec"] = json!({ "nodeName": value["spec"]["nodeName"] });
        let status = value["status"].as_object_mut().expect("a status");
        status.retain(|key, _| ["phase", "podIP", "podIPs"].contains(&&**key));
        if status.contains_key("podIP") {
            value["status"]["containerStatuses"] = json!([{ "state": { "running": {} } }]);
        }
    }
    value
}

/// Writes the dump of a cluster with this many allocated addresses, as a list in JSON or YAML.
///
/// # Errors
/// The dump cannot be written.
pub fn write_dump(addresses: u32, as_yaml: bool, out: &mut impl Write) -> io::Result<()> {
    let cluster = Cluster::new(addresses, addresses.div_ceil(LEAKED));
    let stored = DUMPED.iter().flat_map(|resource| cluster.list(resource));
    let all = stored.chain((1..=WAITING).map(waiting_pod));
    let objects = all.map(|object| reduced(&object));
    if as_yaml {
        writeln!(out, "apiVersion: v1\nitems:")?;
        for object in objects {
            yaml_serde::to_writer(&mut *out, &[object]).map_err(io::Error::other)?;
        }
        writeln!(out, "kind: List")?;
    } else {
        write!(out, r#"{{"apiVersion":"v1","kind":"List","items":["#)?;
        for (index, object) in objects.enumerate() {
            let separator = if index == 0 { "" } else { "," };
            write!(out, "{separator}\n{object}")?;
        }
        writeln!(out, "\n]}}")?;
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_dump_have_a_pod_for_each_address_but_the_leaks() {
        let [json, yaml] = [false, true].map(|as_yaml| {
            let mut text = Vec::new();
            write_dump(200, as_yaml, &mut text).expect("written");
            text
        });
        let list: Value = serde_json::from_slice(&json).expect("JSON");
        assert_eq!(yaml_serde::from_slice::<Value>(&yaml).expect("YAML"), list);
        let items = list["items"].as_array().expect("items");
        let count = |pointer: &str, text: &str| {
            let has_text = |item: &&Value| item.pointer(pointer).is_some_and(|found| found == text);
            items.iter().filter(has_text).count()
        };
        assert_eq!(count("/kind", "IPAMHandle"), 200);
        assert_eq!(count("/status/phase", "Running"), 198);
        assert_eq!(count("/status/phase", "Pending"), 5);
        assert_eq!(count("/status/podIP", "10.0.0.0"), 0);
        assert_eq!(count("/status/podIP", "10.0.0.1"), 1);
    }
}
