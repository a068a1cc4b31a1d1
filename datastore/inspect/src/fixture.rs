//! Small caches for the tests of this crate.

use ipam::RowEvent;
use ipam::model::BlockKind;
use ipam_accounting::Inventory;
use ipam_accounting::facts::{Lookup, NodeFacts, PodFacts};
use ipam_accounting::inventory::{AllocRef, Completeness, Trust};
use ipam_client::fake::row;
use ipam_objects::facts::CoreObject;
use ipam_objects::wire::decode_item;
use ipam_objects::{ApiGroup, Update};
use serde_json::{Value, json};

/// Returns a complete cache with some nodes, and with the block 10.0.0.0/29, which no node owns.
/// Its first addresses have these owners.
pub fn cache(nodes: &[&str], owners: &[Value]) -> Inventory {
    let mut cache = Inventory::new();
    cache.set_completeness(Completeness {
        pods: Trust::Full,
        nodes: true,
        ..Completeness::default()
    });
    for node in nodes {
        cache.put_node(node, Lookup::Seen(NodeFacts::default()));
    }
    let entries = owners.iter().map(|owner| json!({ "secondary": owner }));
    let spec = json!({"cidr": "10.0.0.0/29", "attributes": Value::from_iter(entries),
        "allocations": Value::from_iter((0..8).map(|n| (n < owners.len()).then_some(n))),
        "unallocated": Value::from_iter(owners.len()..8)});
    let fields = serde_json::from_value(row("10-0-0-0-29", &spec)).expect("an object");
    let decoded = decode_item::<BlockKind>(fields, ApiGroup::V3).expect("a block");
    Update::Block(RowEvent::Put(decoded.row)).apply(&mut cache);
    cache
}

/// Returns the allocation of 10.0.0.0.
pub fn first_allocation(cache: &Inventory) -> AllocRef {
    let (block, _) = cache.blocks().next().expect("a block");
    AllocRef { block, ordinal: 0 }
}

/// Returns the owner attributes of a pod of the namespace `ns` on the node `a`.
pub fn of_pod(name: &str) -> Value {
    json!({"namespace": "ns", "pod": name, "node": "a"})
}

/// Returns a pod that runs on a node with an address.
pub fn running(node: &str, ip: &str) -> Lookup<PodFacts<String>> {
    let pod = json!({"spec": {"nodeName": node}, "status": {"phase": "Running", "podIP": ip}});
    let pod: CoreObject = serde_json::from_value(pod).expect("a pod");
    Lookup::Seen(pod.pod())
}
