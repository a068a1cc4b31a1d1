//! Objects that are kept as JSON: those of the small kinds, and those that a client has written.

use ipam::ids::Owner;
use ipam_objects::names::{affinity_labels, affinity_name};
use serde_json::{Value, json};

use super::names::{self, BLOCKS_PER_NODE, PODS_PER_NAMESPACE, POOL};
use super::{CALICO, CREATED, Key};

#[derive(Debug)]
pub struct Stored {
    pub key: Key,
    pub labels: Value,
    pub json: Vec<u8>,
}

impl Stored {
    /// Gives an object its revision, and a UID if it has none.
    pub fn new(mut object: Value, revision: u32) -> Self {
        let metadata = &mut object["metadata"];
        metadata["resourceVersion"] = revision.to_string().into();
        if metadata["uid"].is_null() {
            metadata["uid"] = names::uid("", revision.into()).to_string().into();
            metadata["creationTimestamp"] = CREATED.into();
        }
        let metadata = &object["metadata"];
        let text = |field: &str| metadata[field].as_str().unwrap_or_default();
        Self {
            key: Key::new(text("namespace"), text("name")),
            labels: metadata["labels"].clone(),
            json: object.to_string().into_bytes(),
        }
    }
}

fn of_calico(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": CALICO, "kind": kind, "metadata": { "name": name }, "spec": spec })
}

fn affinity(block: u32) -> Value {
    let node = names::node(block / BLOCKS_PER_NODE).to_string();
    let cidr = names::cidr(block).to_string();
    let network = cidr.parse().expect("a CIDR");
    let spec = json!({
        "cidr": cidr, "node": node, "state": "confirmed", "type": "host", "deleted": "false",
    });
    let mut object = of_calico("BlockAffinity", &affinity_name(&node, network), &spec);
    object["metadata"]["labels"] = json!(affinity_labels(&Owner::Host(node), network));
    object
}

fn namespace(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name },
        "status": { "phase": "Active" },
    })
}

fn pool() -> Value {
    let spec = json!({
        "cidr": POOL, "blockSize": 26, "nodeSelector": "all()", "natOutgoing": true,
        "vxlanMode": "Never", "ipipMode": "Never", "allowedUses": ["Workload", "Tunnel"],
    });
    of_calico("IPPool", "default", &spec)
}

fn cluster_information() -> Value {
    let spec = json!({
        "calicoVersion": "v3.32.1", "clusterGUID": "0f1e2d3c4b5a69788796a5b4c3d2e1f0",
        "clusterType": "k8s,bgp,kdd", "datastoreReady": true,
    });
    of_calico("ClusterInformation", "default", &spec)
}

/// Returns a Lease that its holder has given up, so that the operator need not wait for it.
fn lease() -> Value {
    json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": { "name": "ipam-operator", "namespace": "default" },
        "spec": { "holderIdentity": "", "leaseDurationSeconds": 1, "leaseTransitions": 1 },
    })
}

/// Returns the objects with which a cluster begins, each with its resource.
pub fn initial(pods: u32, blocks: u32) -> impl Iterator<Item = (&'static str, Value)> {
    let config = json!({ "autoAllocateBlocks": true, "strictAffinity": false });
    let single = [
        ("ippools", pool()),
        ("ipamconfigs", of_calico("IPAMConfig", "default", &config)),
        ("clusterinformations", cluster_information()),
        ("leases", lease()),
        ("namespaces", namespace("default")),
        ("namespaces", namespace("kube-system")),
    ];
    let teams = (0..pods.div_ceil(PODS_PER_NAMESPACE)).map(names::namespace);
    let teams = teams.map(|name| ("namespaces", namespace(&name.to_string())));
    let affinities = (0..blocks).map(|block| ("blockaffinities", affinity(block)));
    single.into_iter().chain(teams).chain(affinities)
}
