//! The steps that make room for requests, apart from the problems of a diagnosis.

use std::collections::BTreeMap;

use ipam::capacity::{NamespaceRequest, NodeRoom};
use ipam::pools::Family;
use ipam::selector::Labels;
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass};
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_objects::requests::PodRequest;

use super::{Key, Shortage, Wish, pool_name, remedy};
use crate::naming::{NamedBy, Naming};
use crate::{Facts, Forecast, Step};

/// The pods that wait on each node, by namespace and name.
#[derive(Debug, Default)]
pub struct WaitingByNode<'a>(BTreeMap<NodeId, Vec<(&'a str, &'a str)>>);

impl<'a> WaitingByNode<'a> {
    /// Finds the waiting pods; none if the facts have no requests.
    pub fn of(facts: &Facts<'a>) -> Self {
        let mut by_node = Self::default();
        let Some(requests) = facts.requests else {
            return by_node;
        };
        for (namespace, name) in requests.dump.requests.waiting() {
            if let Some(id) = facts.cache.pod_id(namespace, name)
                && let Lookup::Seen(pod) = facts.cache.pod(id)
                && let Some(node) = pod.node
            {
                by_node.0.entry(node).or_default().push((namespace, name));
            }
        }
        by_node
    }
}

/// Returns what gives nodes more than their room for the pods of a namespace. They must meet the
/// same limit in the same pools, the tightest first. The remedies are tried if `facts` has requests.
pub fn room_steps(
    facts: &Facts<'_>,
    forecast: &Forecast<'_>,
    waiting: &WaitingByNode<'_>,
    nodes: &[(NodeId, &NodeRoom)],
    family: Family,
    namespace: &NamespaceRequest,
) -> Vec<Step> {
    let named = &namespace.pools[usize::from(family == Family::V6)];
    let naming = match &namespace.name {
        Some(name) if !named.is_empty() => Some(Naming {
            by: NamedBy::Namespace(name.clone()),
            entries: named.iter().map(|cidr| pool_name(facts, *cidr)).collect(),
        }),
        _ => None,
    };
    let wishes = nodes.iter().map(|(node, room)| {
        let labels = match namespace.name {
            Some(_) => None,
            None => labels_of_selected(facts, *node, room),
        };
        let labels = labels.unwrap_or(&namespace.labels).clone();
        let wish = Wish::new(facts, *node, family, labels, naming.clone());
        (wish, (*room).clone())
    });
    steps_for(facts, forecast, waiting, &Vec::from_iter(wishes))
}

/// Returns the labels of a namespace that uses the pools of a room on a node, if all these pools
/// select namespaces. No remedy would help a pod without such labels.
fn labels_of_selected<'a>(facts: &Facts<'a>, node: NodeId, room: &NodeRoom) -> Option<&'a Labels> {
    let mut pools = facts
        .pools
        .iter()
        .filter(|row| room.pools.contains(&row.key));
    if pools.any(|row| row.value.namespace_selector.is_empty()) {
        return None;
    }
    let cache = facts.cache;
    let namespaces = &facts.requests?.dump.namespaces;
    cache.allocations_of(node).find_map(|(_, block, slot)| {
        let OwnerClass::Pod(pod) = slot.class() else {
            return None;
        };
        let (namespace, _) = cache.pod_name(pod);
        let is_of_room = room.pools.iter().any(|p| p == cache.pool_text(block.cidr));
        is_of_room.then(|| namespaces.get(namespace)).flatten()
    })
}

/// Returns what leaves room for all of these wishes, once the first has used up its own.
pub(crate) fn steps_for(
    facts: &Facts<'_>,
    forecast: &Forecast<'_>,
    waiting: &WaitingByNode<'_>,
    wishes: &[(Wish, NodeRoom)],
) -> Vec<Step> {
    let Some((first, room)) = wishes.first() else {
        return Vec::new();
    };
    let key = Key::of(facts, first, room);
    let mut shortage = Shortage::new(room.clone(), key.usage(facts));
    for (wish, room) in wishes {
        shortage.note_room(room);
        shortage.add(wish, 0, None);
        shortage.full_nodes.insert(wish.need.node);
    }
    add_waiting_pods(facts, waiting, key.family, &mut shortage);
    // A kubelet accepts far fewer pods than a large pool has addresses.
    let to_fill = room.total().min(1000) as usize;
    shortage.add(first, to_fill.saturating_sub(shortage.pods.len()), None);
    remedy::plan(facts, forecast, &key, &shortage).steps
}

/// Adds the waiting pods that are on the node of a need, and name the same pools.
fn add_waiting_pods(
    facts: &Facts<'_>,
    waiting: &WaitingByNode<'_>,
    family: Family,
    shortage: &mut Shortage,
) {
    let Some(requests) = facts.requests.map(|requests| &requests.dump.requests) else {
        return;
    };
    let by_node = BTreeMap::from_iter(shortage.needs.iter_mut().map(|need| (need.0.node, need)));
    for (node, (need, count)) in by_node {
        for (namespace, name) in waiting.0.get(&node).into_iter().flatten() {
            if let Ok(PodRequest::Any { pools, .. }) = requests.of(namespace, name)
                && let Ok(named) =
                    cidrs_of_pools(facts.pools, &pools[usize::from(family == Family::V6)])
                && named == need.named
            {
                *count += 1;
                shortage.pods.push(format!("{namespace}/{name}"));
            }
        }
    }
}
