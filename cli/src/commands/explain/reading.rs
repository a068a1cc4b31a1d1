//! How much of a cluster an explanation needs.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::model::BlockKind;
use ipam::store::Kind as _;
use ipam::{HandleId, handle_ids};
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass};
use ipam_accounting::inventory::{AllocRef, Slot};
use ipam_accounting::{Evidence as _, Inventory};
use ipam_inspect::by_unit::ByUnit;
use ipam_inspect::narrow::{Subject, is_in_use};
use ipam_objects::text::ObjectKind;

use super::ExplainTarget;
use crate::snapshot::{Loaded, Need};
use crate::target::TargetName;

/// Returns what a target most likely names. [`TargetName::find`] decides on the objects that are
/// read for it.
pub(super) fn subject(target: &TargetName<'_>) -> Option<Subject> {
    if let Some(ip) = target.address {
        return Some(Subject::Address(ip));
    }
    let (kind, name) = match target.vm_name {
        Some(name) => (Some(ObjectKind::Vm), name),
        None => (target.kind, target.name),
    };
    Some(match (kind, target.with_namespace(name)) {
        (Some(ObjectKind::Node), _) => Subject::Node(name.into()),
        (Some(ObjectKind::Handle), _) => Subject::Handle(HandleId::new(name)),
        (Some(ObjectKind::Vm | ObjectKind::VmInstance), Some((namespace, name))) => {
            Subject::Handle(HandleId::new(&handle_ids::vm("", namespace, name).ok()?))
        }
        (Some(ObjectKind::Pod) | None, Some((namespace, name))) => {
            Subject::Pod(Some(namespace.into()), name.into())
        }
        (Some(ObjectKind::Pod), None) => Subject::Pod(None, name.into()),
        (None, None) => Subject::Name(name.into()),
        // What looks like a kind may be a namespace.
        _ => {
            let (namespace, name) = target.text.split_once('/')?;
            Subject::Pod(Some(namespace.into()), name.into())
        }
    })
}

/// Returns whether these addresses and all that are released with them are in use, and the pods and
/// nodes that the evidence names were found.
fn are_explained(cache: &Inventory, ips: &BTreeSet<IpAddr>) -> bool {
    let mut units = ByUnit::default();
    let is_all_in_use = |unit: &[AllocRef]| {
        let mut slots = unit.iter().filter_map(|at| cache.slot(*at));
        slots.all(|(block, slot)| is_in_use(cache, block, slot))
    };
    for ip in ips {
        let Some((at, _, slot)) = cache.allocations_at(*ip).next() else {
            return false;
        };
        if !has_owner_and_node(cache, slot) || !units.get_or_find(cache, at, is_all_in_use) {
            return false;
        }
    }
    true
}

fn has_owner_and_node(cache: &Inventory, slot: &Slot) -> bool {
    let has_pod = match slot.class() {
        OwnerClass::Pod(pod) => matches!(cache.pod(pod), Lookup::Seen(_)),
        _ => true,
    };
    has_pod
        && slot
            .node()
            .is_none_or(|node| cache.node(node) == Lookup::Seen(()))
}

/// Returns what the explanation of a target needs beyond the objects of a narrow read.
pub(super) fn need(loaded: &Loaded, target: &ExplainTarget) -> Need {
    let cache = &loaded.cache;
    let addresses = target.addresses(loaded);
    if !are_explained(cache, &addresses) || addresses.iter().any(|ip| loaded.is_used_twice(*ip)) {
        return Need::Everything;
    }
    let waiting = loaded.dump.requests.waiting();
    let mut waiting = waiting.filter_map(|(namespace, name)| cache.pod_id(namespace, name));
    // Only all blocks show why a pod waits, and that an object has no address.
    let room_if = |is_needed: bool, node: Option<NodeId>| match node {
        _ if !is_needed || loaded.dump.is_complete(BlockKind::NAME) => Need::Nothing,
        Some(node) => Need::Room(cache.node_text(node).into()),
        None => Need::Everything,
    };
    match target {
        ExplainTarget::Pod(pod) => match cache.pod(*pod) {
            Lookup::Seen(facts) => {
                let waits = waiting.any(|other| other == *pod);
                room_if(waits || addresses.is_empty(), facts.node)
            }
            _ => Need::Everything,
        },
        ExplainTarget::Node(node) if loaded.may_lack_allocation(*node) => Need::Everything,
        ExplainTarget::Node(node) if cache.node(*node) == Lookup::Seen(()) => {
            let is_there = |pod| matches!(cache.pod(pod), Lookup::Seen(f) if f.node == Some(*node));
            room_if(waiting.any(is_there) || addresses.is_empty(), Some(*node))
        }
        ExplainTarget::Node(_) => Need::Everything,
        _ if addresses.is_empty() => Need::Everything,
        _ => Need::Nothing,
    }
}
