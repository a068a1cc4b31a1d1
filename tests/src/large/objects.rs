//! The layout of the large cluster, whose pods and nodes are those of [`generator`]. Each object is a
//! function of its number, so that nothing has to be remembered between writing them and checking
//! what the operator says about them.

use std::collections::BTreeMap;

use ipam::block::{Attribute, Block};
use ipam::ids::{BlockCidr, HandleId, Owner};
use ipam::model::{Affinity, AffinityState, Handle};
use ipam_accounting::facts::Attrs;
use ipam_million::generator::{self, PODS_PER_NAMESPACE, Workload, address, scattered};
pub use ipam_million::generator::{namespace, node_name, uid};
use ipnet::Ipv4Net;
use serde_json::{Value, json};

/// Number of pods. Each has an address and a handle of its own.
pub const PODS: u32 = 100_000;
/// Number of nodes. Each owns one block of 64 addresses and runs 62 or 63 pods, so that its block
/// is nearly full.
pub const NODES: u32 = 1_600;
/// Number of IP pools. Each has the addresses of 512 nodes.
pub const POOLS: u32 = 4;
/// Number of namespaces, including those of the leaks.
pub const NAMESPACES: u32 = (PODS + LEAKS).div_ceil(PODS_PER_NAMESPACE);
/// Number of allocations whose pod does not exist. They wait for the grace period, which is longer
/// than a run.
pub const LEAKS: u32 = 10;
/// Number of handles of which no block has an address. The first audit finds exactly these.
pub const ORPHANS: u32 = 20;

/// Returns the number of the first pod of a node, or the number of all pods for the node after the
/// last.
pub fn first_pod(node: u32) -> u32 {
    node * (PODS / NODES) + node / 2
}

/// Returns the number of allocated addresses: of pods, of tunnels, and leaked.
pub fn allocations(nodes: u32) -> u32 {
    first_pod(nodes) + nodes + LEAKS
}

/// Returns the pods of a node in a cluster of `nodes` nodes. They have the addresses of its block
/// from the second on; the first is that of its tunnel.
pub fn workloads(node: u32, nodes: u32) -> impl Iterator<Item = Workload> {
    let places = first_pod(node)..first_pod(node + 1);
    let numbers = places.map(move |place| scattered(place, first_pod(nodes)));
    (numbers.zip(1..)).map(move |(number, ordinal)| Workload::new(number, node, ordinal))
}

/// Returns the owner of the leak in the block of a node. Nodes of even number have a free address
/// left for it.
pub fn leak(node: u32) -> Option<Workload> {
    let has_one = node.is_multiple_of(2) && node / 2 < LEAKS;
    has_one.then(|| Workload::new(PODS + node / 2, node, 63))
}

fn tunnel_handle(node: u32) -> String {
    format!("vxlan-tunnel-addr-{}", node_name(node))
}

/// Returns the pool of a number.
pub fn pool(number: u32, version: &str) -> Value {
    json!({
        "apiVersion": version, "kind": "IPPool", "metadata": { "name": format!("pool-{number}") },
        "spec": {
            "cidr": format!("10.{}.0.0/15", 2 * number), "blockSize": 26, "nodeSelector": "all()",
                "vxlanMode": "Always", "ipipMode": "Never",
            "natOutgoing": true, "allowedUses": ["Workload", "Tunnel"],
                "assignmentMode": "Automatic",
        },
    })
}

/// Returns the configuration of Calico's own controllers.
pub fn controllers(version: &str) -> Value {
    json!({
        "apiVersion": version, "kind": "KubeControllersConfiguration", "metadata": {
            "name": "default" },
        "spec": { "controllers": { "node": { "leakGracePeriod": "15m0s",
            "reconcilerPeriod": "5m0s", "syncLabels": "Enabled" } } },
    })
}

/// Removes fields from an object.
fn remove(object: &mut Value, fields: &[&str]) {
    let object = object.as_object_mut().expect("an object");
    object.retain(|field, _| !fields.contains(&field.as_str()));
}

/// Returns the object of a node, with a tunnel address.
pub fn node(number: u32) -> Value {
    let mut node = generator::node(number);
    remove(&mut node["metadata"], &["resourceVersion", "uid"]);
    let tunnel = address(number, 0).to_string();
    node["metadata"]["annotations"]["projectcalico.org/IPv4VXLANTunnelAddr"] = tunnel.into();
    node
}

/// Returns the object of a pod, without the fields for which the API server has no memory.
pub fn pod(workload: Workload) -> Value {
    let mut pod = workload.pod();
    remove(&mut pod["metadata"], &["resourceVersion", "managedFields"]);
    remove(&mut pod["spec"], &["tolerations"]);
    remove(&mut pod["spec"]["containers"][0], &["env"]);
    pod
}

fn cidr(node: u32) -> BlockCidr {
    BlockCidr::new(Ipv4Net::new(address(node, 0), 26).expect("a prefix").into()).expect("a block")
}

/// Returns the affinity of the block of a node.
pub fn affinity(node: u32) -> ((Owner, BlockCidr), Affinity) {
    (
        (Owner::Host(node_name(node)), cidr(node)),
        Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        },
    )
}

fn owned_by<const N: usize>(pairs: [(&str, String); N]) -> Attrs {
    pairs
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

fn of_a_pod(pod: Workload, node: u32) -> Attribute {
    let active = owned_by([
        ("namespace", pod.namespace()),
        ("pod", pod.name()),
        ("node", node_name(node)),
    ]);
    Attribute {
        handle: Some(pod.handle()),
        active,
        ..Attribute::default()
    }
}

/// Returns the block of a node: the tunnel of the node, its pods, and perhaps a leak.
pub fn block(node: u32, nodes: u32) -> (BlockCidr, Block) {
    let cidr = cidr(node);
    let mut block = Block::new(cidr, None, 1_764_000_000_000_000_000).expect("a block");
    block.affinity = Some(format!("host:{}", node_name(node)));
    let active = owned_by([
        ("node", node_name(node)),
        ("type", "vxlanTunnelAddress".into()),
    ]);
    let mut attributes = vec![Attribute {
        handle: Some(tunnel_handle(node)),
        active,
        ..Attribute::default()
    }];
    let pods = workloads(node, nodes).chain(leak(node));
    attributes.extend(pods.map(|pod| of_a_pod(pod, node)));
    for (ordinal, attribute) in (0..).zip(attributes) {
        block.allocations[ordinal as usize] = Some(ordinal);
        block.seqs.insert(ordinal, block.seq);
        block.unallocated.retain(|free| *free != ordinal);
        block.attributes.push(attribute);
    }
    (cidr, block)
}

/// Returns every handle of the first `nodes` nodes: of pods, of tunnels, of leaks, and of nothing.
pub fn handles(nodes: u32) -> impl Iterator<Item = (HandleId, Handle)> {
    (0..nodes).flat_map(move |node| {
        let orphan = (node < ORPHANS).then(|| Workload::new(PODS + LEAKS + node, node, 0));
        let owners = workloads(node, nodes).chain(leak(node)).chain(orphan);
        let ids = owners.map(Workload::handle).chain([tunnel_handle(node)]);
        ids.map(move |id| {
            let blocks = BTreeMap::from([(cidr(node), 1)]);
            (HandleId::new(&id), Handle { id, blocks })
        })
    })
}

#[cfg(test)]
mod tests;
