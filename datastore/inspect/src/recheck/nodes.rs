//! What the recheck reads of a node, and when the node keeps a leak.

use std::net::IpAddr;

use ipam_accounting::Verdict;
use ipam_accounting::facts::{Lookup, NodeId};
use ipam_accounting::inventory::Slot;
use ipam_accounting::judge::Unknown;
use ipam_objects::facts::CoreObject;

use super::{LiveEvidence, Objection};
use crate::release_rules::{keeps_leaks, node_of_containers};

/// What an existing node says about its addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LiveNode {
    /// Whether the node is opted out.
    pub opted_out: bool,
    /// Tunnel addresses that the node reports.
    pub tunnels: Vec<IpAddr>,
}

/// All that the recheck reads of a node. It succeeds [`LiveNode`], which cannot grow.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WholeNode {
    /// What the node says about its addresses.
    pub live: LiveNode,
    /// Whether it keeps its leaks because it is not ready; `None` leaves that to the cache.
    pub keeps_leaks: Option<bool>,
}

impl WholeNode {
    pub(super) fn from_object(object: &CoreObject) -> Self {
        let facts = object.node();
        Self {
            live: LiveNode {
                opted_out: object.opt_out().is_some_and(|says| says.holds()),
                tunnels: facts.tunnels.iter().map(|tunnel| tunnel.ip).collect(),
            },
            keeps_leaks: Some(facts.host.keeps_leaks()),
        }
    }
}

impl From<LiveNode> for WholeNode {
    fn from(live: LiveNode) -> Self {
        Self {
            live,
            keeps_leaks: None,
        }
    }
}

impl LiveEvidence<'_> {
    pub(super) fn add_node(&mut self, node: NodeId, read: Lookup<WholeNode>) {
        if let Lookup::Seen(WholeNode { live, keeps_leaks }) = &read {
            if live.opted_out {
                self.opted_out.insert(node);
            }
            if *keeps_leaks == Some(true) {
                self.unready.insert(node);
            }
            self.tunnels
                .extend(live.tunnels.iter().map(|ip| (*ip, node)));
        }
        self.nodes.insert(node, read.map(|_| ()));
    }

    /// Returns the node that keeps an allocation of an address because it is not ready.
    /// [`Objection`] cannot grow, so this tells the two meanings of `NodePresent` apart.
    #[doc(hidden)]
    pub fn unready_node_at(&self, ip: IpAddr) -> Option<NodeId> {
        let slots = self.cache.allocations_at(ip);
        let mut nodes = slots.filter_map(|(_, _, slot)| node_of_containers(self.cache, slot));
        nodes.find(|node| self.is_unready(*node))
    }

    /// Returns the objection to a release if the node of the allocation is or may be not ready.
    pub(super) fn objection_of_node(&self, slot: &Slot) -> Option<Objection> {
        let node = node_of_containers(self.cache, slot)?;
        if self.is_unready(node) {
            return Some(Objection::NodePresent);
        }
        let has_read_failed =
            self.nodes.get(&node) == Some(&Lookup::Unsure) && self.cache.node_facts(node).is_some();
        has_read_failed.then_some(Objection::NotLeaked(Verdict::Unknown(Unknown::NodeUnsure)))
    }

    /// A node that has just become ready again still counts: its kubelet has had no time yet.
    fn is_unready(&self, node: NodeId) -> bool {
        self.unready.contains(&node) || keeps_leaks(self.cache, node)
    }
}
