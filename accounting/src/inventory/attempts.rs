//! Several sandboxes of one pod: each attempt to start a pod sets up a sandbox, and a failed one may
//! leave its addresses behind.

use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::net::IpAddr;

use super::{AllocRef, Inventory, Known, Slot};
use crate::facts::{HandleKey, Lookup, NodeId, OwnerClass, PodFacts, PodId, container_of_handle};
use crate::judge::{Evidence as _, SandboxRelation, node_of_pod};

impl Inventory {
    /// Returns the number of sandboxes that hold addresses for a pod that has not started: an
    /// unfinished pod whose status shows no address. Returns 0 for any other pod.
    pub fn start_attempts(&self, pod: PodId) -> usize {
        let waits = |facts: &PodFacts| facts.vouches() && !facts.reported;
        if !matches!(self.pod(pod), Lookup::Seen(facts) if waits(facts)) {
            return 0;
        }
        let slots = self.pod_allocations(pod).iter();
        let containers = slots.filter_map(|at| Some(self.handle_parts(self.slot(*at)?.1)?.1));
        containers.collect::<BTreeSet<_>>().len()
    }

    /// Returns a pod that runs on an existing node with an address that is recorded for `node`,
    /// together with that existing node. If `node` does not exist, the plugin probably calls the
    /// existing node by that name. `counts` selects among the pod's allocations by address.
    pub fn runs_elsewhere(
        &self,
        node: NodeId,
        counts: impl Fn(IpAddr, &PodFacts) -> bool,
    ) -> Option<(PodId, NodeId)> {
        let found = self.allocations_of(node).filter_map(|(_, block, slot)| {
            let allocation = self.allocation(block, slot);
            let (OwnerClass::Pod(pod), Some(other)) =
                (allocation.class, node_of_pod(&allocation, self))
            else {
                return None;
            };
            let counted = matches!(self.pod(pod), Lookup::Seen(f) if counts(allocation.ip, f));
            (counted && self.node(other) == Lookup::Seen(())).then_some((pod, other))
        });
        found.min_by_key(|(pod, _)| self.pod_text(*pod))
    }

    /// Returns the existing node that the plugin calls by the name of the absent `node`, as a pod
    /// proves that runs there and reports an address of `node`.
    pub fn aliased_node(&self, node: NodeId) -> Option<NodeId> {
        let (_, other) = self.runs_elsewhere(node, |ip, pod| pod.ips.contains(&ip))?;
        Some(other)
    }

    /// Compares the allocation of `ip` with the current sandbox of its pod: the one whose address
    /// the status shows, or else the one that the plugin has recorded on the pod.
    pub(super) fn relation(
        &self,
        ip: IpAddr,
        pod: PodId,
        facts: &PodFacts,
    ) -> Option<SandboxRelation> {
        let owned = |ip: IpAddr| {
            let all = self.allocations_at(ip).map(|(at, _, slot)| (at, slot));
            all.filter(move |(_, slot)| slot.class() == OwnerClass::Pod(pod))
        };
        let mut own = owned(ip);
        let ((at, slot), None) = (own.next()?, own.next()) else {
            return None;
        };
        let (network, container) = self.handle_parts(slot)?;
        let primary = facts.ips.iter().take(facts.primary.into());
        let reported: Vec<(&str, &str)> = primary
            .filter(|_| facts.reported)
            .flat_map(|ip| owned(*ip))
            .filter_map(|(_, slot)| self.handle_parts(slot))
            .collect();
        if reported.iter().any(|(other, _)| *other == network) {
            return Some(SandboxRelation::ReportedNetwork);
        }
        let recorded = || facts.sandbox.as_ref()?.container.as_deref();
        let current = reported.first().map(|(_, id)| *id).or_else(recorded)?;
        let mut later = self
            .of_container(current)
            .filter(|(_, other)| (other.class(), other.node) == (slot.class(), slot.node))
            .peekable();
        later.peek()?;
        // The sequence numbers of a block reveal a clock that was set back between two attempts.
        let precedes = |(place, other): (AllocRef, &Slot)| {
            let by_clock = slot
                .allocated
                .zip(other.allocated)
                .is_some_and(|(a, b)| a < b);
            by_clock && (place.block != at.block || slot.seq <= other.seq)
        };
        (container != current && later.all(precedes)).then_some(SandboxRelation::Earlier)
    }

    /// Returns the network and the container id in the handle of an allocation.
    fn handle_parts(&self, slot: &Slot) -> Option<(&str, &str)> {
        let handle = self.handle_text(slot.handle()?);
        let container = container_of_handle(handle)?;
        Some((handle.strip_suffix(container)?, container))
    }

    /// Returns the allocations whose handles contain this container id.
    fn of_container<'a>(&'a self, id: &'a str) -> impl Iterator<Item = (AllocRef, &'a Slot)> {
        let handles = self
            .containers
            .iter_hash(self.hasher.hash_one(id.as_bytes()));
        handles
            .map(|handle| HandleKey(*handle))
            .filter(move |handle| container_of_handle(self.handle_text(*handle)) == Some(id))
            .flat_map(|handle| self.members(handle))
            .filter_map(|at| Some((*at, self.slot(*at)?.1)))
    }

    /// Marks the other allocations of a pod as changed if an allocation that comes or goes may
    /// belong to its current sandbox, with which the others are compared.
    pub(super) fn mark_other_sandboxes(&mut self, slot: &Slot) {
        let OwnerClass::Pod(pod) = slot.class() else {
            return;
        };
        let known = &self.pod_slots[pod.0 as usize];
        let Known::Yes(PodFacts {
            sandbox: Some(sandbox),
            ..
        }) = &known.facts
        else {
            return;
        };
        let container = self.handle_parts(slot).map(|(_, id)| id);
        if sandbox.networks_unreported || container == sandbox.container.as_deref() {
            self.mark_allocations(&known.allocs.clone());
        }
    }
}
