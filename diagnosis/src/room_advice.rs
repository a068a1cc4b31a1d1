//! The steps that make room, for commands that list nodes or findings instead of problems. They are
//! those of the diagnosis wherever it has the same shortage.

use ipam::capacity::{NamespaceRequest, NodeRoom};
use ipam::pools::Family;
use ipam::selector::Labels;
use ipam_accounting::facts::{NodeId, OwnerClass};

use crate::naming::{NamedBy, Naming};
use crate::need::{Need, Tight, index_of};
use crate::room::{Key, Shortage, Shortages, Side, WaitingTunnels, pool_name};
use crate::trial::{Change, NewPool};
use crate::{Facts, Forecast, Step, Waiting};

/// Most pods with which the room of a node is filled in a trial. A kubelet accepts far fewer than a
/// large pool has addresses.
const MAX_PODS: u128 = 1000;

/// The shortages of a cluster, with the pods that wait.
pub struct RoomAdvice<'a> {
    facts: Facts<'a>,
    forecast: Forecast<'a>,
    shortages: Shortages<'a>,
}

impl<'a> RoomAdvice<'a> {
    /// Finds the shortages; `None` if the facts lack the objects for a trial.
    pub fn new(facts: &Facts<'a>) -> Option<Self> {
        let forecast = facts.forecast();
        let mut shortages = Shortages::survey(facts)?;
        Waiting::add_to(facts, &forecast, &mut shortages);
        Some(Self {
            facts: *facts,
            forecast,
            shortages,
        })
    }

    /// Returns what gives nodes more than their room for the pods of a namespace. They must meet the
    /// same limit in the same pools, the tightest first.
    pub fn for_nodes(
        &self,
        nodes: &[(NodeId, &NodeRoom)],
        family: Family,
        namespace: &NamespaceRequest,
    ) -> Vec<Step> {
        let facts = &self.facts;
        let named = &namespace.pools[index_of(family)];
        let naming = match &namespace.name {
            Some(name) if !named.is_empty() => Some(Naming {
                by: NamedBy::Namespace(name.clone()),
                entries: named.iter().map(|cidr| pool_name(facts, *cidr)).collect(),
            }),
            _ => None,
        };
        let tight = nodes.iter().map(|&(node, room)| {
            let labels = match namespace.name {
                Some(_) => None,
                None => labels_of_selected(facts, node, room),
            };
            let labels = labels.unwrap_or(&namespace.labels).clone();
            let need = Need::named_in(facts.pools, family, labels, naming.clone());
            let room = room.clone();
            Tight { node, need, room }
        });
        self.steps(&tight.collect::<Vec<_>>())
    }

    pub(crate) fn tunnels(&self) -> &WaitingTunnels<'a> {
        self.shortages.trial.waiting_tunnels()
    }

    /// Returns the steps that end the borrowing of so many nodes. They add a pool `like` those of the
    /// nodes with a block for each, unless the diagnosis adds one that is sized for the pods as well.
    pub fn end_borrowing(&self, family: Family, like: &[String], nodes: usize) -> Vec<Step> {
        let achieves = "gives each of these nodes a block for new pods, and avoids the extra \
            route that each borrowed address needs";
        let mut trial = self.shortages.trial.clone();
        let pool = NewPool::like(&trial, family, like);
        let known = self
            .shortages
            .all
            .keys()
            .filter(|key| key.family == family && key.pools == like);
        for key in known {
            let steps = self.steps_of(key);
            if steps
                .iter()
                .any(|step| step.command == Some(pool.check_command()))
            {
                return steps;
            }
        }
        let pool = pool.for_nodes(std::iter::repeat_n(0, nodes), 0);
        trial.advise(Change::AddPool(pool), achieves)
    }

    /// Returns what leaves room for all of these needs, once the first has used up its own.
    pub(crate) fn steps(&self, all: &[Tight]) -> Vec<Step> {
        let facts = &self.facts;
        let Some(first) = all.first() else {
            return Vec::new();
        };
        let key = Key::of(facts, first.node, &first.need, &first.room);
        let known = self.shortages.all.get(&key);
        let is_named_alike = |known: &Shortage| {
            let mut namings = all.iter().filter_map(|tight| tight.need.naming.as_ref());
            namings.all(|naming| known.namings.has(naming))
        };
        let has_pods = all.iter().any(|tight| !tight.need.is_of_tunnel());
        if has_pods && known.is_some_and(is_named_alike) {
            return self.steps_of(&key);
        }
        let mut shortage = Shortage::new(first.room.clone(), key.usage(facts));
        for Tight { node, need, room } in all {
            shortage.note_room(room);
            let waiting = usize::from(need.is_of_tunnel());
            shortage.add(key.family, *node, std::slice::from_ref(need), waiting, None);
            shortage.full_nodes.insert(*node);
        }
        let to_fill = first.room.total().min(MAX_PODS) as usize;
        shortage.add(
            key.family,
            first.node,
            std::slice::from_ref(&first.need),
            to_fill,
            None,
        );
        let side = Side {
            key: &key,
            shortage: &shortage,
        };
        self.shortages.plan(&self.forecast, side).steps
    }

    /// Returns the steps that the diagnosis has for one of its shortages.
    fn steps_of(&self, key: &Key) -> Vec<Step> {
        self.shortages.steps(&self.forecast, key)
    }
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
