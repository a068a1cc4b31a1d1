//! Several sandboxes of one pod: each attempt to start a pod sets up a sandbox, and a failed one may
//! leave its addresses behind.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::lists::SHORT;
use super::{AllocRef, Inventory, Known, Slot};
use crate::facts::{HandleKey, Lookup, NodeId, OwnerClass, PodFacts, PodId, container_of_handle};
use crate::judge::{Evidence as _, SandboxRelation, node_of_pod};

/// The parts of a handle of the form `<network>.<container id>`.
struct HandleParts<'a> {
    network: &'a str,
    container: &'a str,
}

/// Returns whether two names are equal but for their case, and a domain that only one of them has.
fn is_same_host(a: &str, b: &str) -> bool {
    let mut labels = a.split('.').zip(b.split('.'));
    labels.all(|(a, b)| a.eq_ignore_ascii_case(b))
}

impl Inventory {
    /// Returns the number of sandboxes that hold addresses for a pod that has not started: an
    /// unfinished pod whose status shows no address. Returns 0 for any other pod.
    pub fn start_attempts(&self, pod: PodId) -> usize {
        let is_waiting =
            matches!(self.pod(pod), Lookup::Seen(facts) if facts.vouches() && !facts.reported);
        if !is_waiting {
            return 0;
        }
        if self.pod_allocations(pod).len() <= SHORT {
            return self.count_sandboxes(pod);
        }
        self.sandbox_counts
            .get_or_find(pod, || self.count_sandboxes(pod))
    }

    fn count_sandboxes(&self, pod: PodId) -> usize {
        let containers: BTreeSet<&str> = self
            .pod_allocations(pod)
            .iter()
            .filter_map(|at| self.slot(*at))
            .filter_map(|(_, slot)| self.handle_parts(slot))
            .map(|parts| parts.container)
            .collect();
        containers.len()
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
            let OwnerClass::Pod(pod) = allocation.class else {
                return None;
            };
            let other = node_of_pod(&allocation, self)?;
            let counted = matches!(self.pod(pod), Lookup::Seen(f) if counts(allocation.ip, f));
            (counted && self.node(other) == Lookup::Seen(())).then_some((pod, other))
        });
        found.min_by_key(|(pod, _)| self.pod_text(*pod))
    }

    /// Returns the existing node that the plugin calls by the name of the absent `node`, as a pod
    /// proves that runs there and reports an address of `node`.
    ///
    /// The pods of a node that keeps its leaks may all have been deleted by force, so for such a
    /// node it is enough that the names differ only in a domain or in case.
    pub fn aliased_node(&self, node: NodeId) -> Option<NodeId> {
        self.aliases.get_or_find(node, || {
            let proof = self.runs_elsewhere(node, |ip, pod| pod.ips.contains(&ip));
            let proven = proof.map(|(_, other)| other);
            proven.or_else(|| self.unready_namesake(node))
        })
    }

    fn unready_namesake(&self, node: NodeId) -> Option<NodeId> {
        let unready = || {
            self.live_nodes().filter(|other| {
                let facts = self.node_facts(*other);
                facts.is_some_and(|facts| facts.host.keeps_leaks())
            })
        };
        if !self
            .has_unready_node
            .get_or_find((), || unready().next().is_some())
        {
            return None;
        }
        let name = self.node_text(node);
        let namesakes =
            unready().filter(|other| *other != node && is_same_host(name, self.node_text(*other)));
        namesakes.min_by_key(|other| self.node_text(*other))
    }

    /// Compares the allocation of `ip` with the current sandbox of its pod: the one whose address
    /// the status shows, or else the one that the plugin has recorded on the pod.
    pub(super) fn compare_with_current_sandbox(
        &self,
        ip: IpAddr,
        pod: PodId,
        facts: &PodFacts,
    ) -> Option<SandboxRelation> {
        let mut allocations = self.allocations_to_pod(ip, pod);
        let (at, slot) = allocations.next()?;
        if allocations.next().is_some() {
            return None;
        }
        let own = self.handle_parts(slot)?;
        let in_status = if facts.reported { facts.primary } else { 0 };
        let reported: Vec<HandleParts<'_>> = facts
            .ips
            .iter()
            .take(in_status.into())
            .flat_map(|ip| self.allocations_to_pod(*ip, pod))
            .filter_map(|(_, slot)| self.handle_parts(slot))
            .collect();
        if reported.iter().any(|other| other.network == own.network) {
            return Some(SandboxRelation::ReportedNetwork);
        }
        let annotated = facts.sandbox.as_ref().and_then(|s| s.container.as_deref());
        // Calico can move the reported address to an abandoned sandbox, with a new timestamp.
        if annotated == Some(own.container) {
            return None;
        }
        let current = match reported.first() {
            Some(parts) => parts.container,
            None => annotated?,
        };
        let mut of_current = self
            .allocations_of_container(current)
            .filter(|(_, other)| other.class() == slot.class() && other.node == slot.node)
            .peekable();
        // Without an allocation of the current sandbox, there is nothing to compare with.
        of_current.peek()?;
        let is_later = |(other_at, other): (AllocRef, &Slot)| {
            let times = slot.allocated.zip(other.allocated);
            let by_clock = times.is_some_and(|(own, other)| own < other);
            // The sequence numbers of a block reveal a clock that was set back between two
            // attempts.
            by_clock && (other_at.block != at.block || slot.seq <= other.seq)
        };
        (own.container != current && of_current.all(is_later)).then_some(SandboxRelation::Earlier)
    }

    /// Returns the network in the handle of each allocation of `ip` to a sandbox of `pod`.
    pub(super) fn networks_of_allocation(
        &self,
        ip: IpAddr,
        pod: PodId,
    ) -> impl Iterator<Item = &str> {
        self.allocations_to_pod(ip, pod)
            .filter_map(|(_, slot)| self.handle_parts(slot))
            .map(|parts| parts.network)
    }

    /// Returns the allocations of `ip` whose owner is `pod`.
    fn allocations_to_pod(
        &self,
        ip: IpAddr,
        pod: PodId,
    ) -> impl Iterator<Item = (AllocRef, &Slot)> {
        self.allocations_at(ip)
            .map(|(at, _, slot)| (at, slot))
            .filter(move |(_, slot)| slot.class() == OwnerClass::Pod(pod))
    }

    /// Returns the network and the container id in the handle of an allocation.
    fn handle_parts(&self, slot: &Slot) -> Option<HandleParts<'_>> {
        let handle = self.handle_text(slot.handle()?);
        let container = container_of_handle(handle)?;
        let network = handle.strip_suffix(container)?.strip_suffix('.')?;
        Some(HandleParts { network, container })
    }

    /// Returns the allocations whose handles contain this container id.
    fn allocations_of_container<'a>(
        &'a self,
        id: &'a str,
    ) -> impl Iterator<Item = (AllocRef, &'a Slot)> {
        let handles = self
            .containers
            .candidates(self.containers.hash(id.as_bytes()));
        handles
            .map(HandleKey)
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
        let Known::Decoded(facts) = &self.pod_slots[pod.0 as usize].facts else {
            return;
        };
        let is_annotated = facts.sandbox.as_ref().is_some_and(|sandbox| {
            self.handle_parts(slot).map(|parts| parts.container) == sandbox.container.as_deref()
        });
        if facts.reported || is_annotated {
            self.mark_pod(pod);
        }
    }
}
