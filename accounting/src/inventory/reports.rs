//! Addresses that pods and nodes report, and pods that count as finished once a deadline has
//! passed.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Bound;

use smallvec::SmallVec;

use super::{BlockOwner, CachedBlock, Inventory, Known, Tag};
use crate::Time;
use crate::facts::{NodeId, PodId, VmId};
use crate::launchers::is_launcher_of;
use crate::set::{addr_at, number, ordinal_of};

/// Sorts after every other pod with the same finish time.
const LAST_POD: PodId = PodId(u32::MAX);

/// A pod or node that reports an address. Displayed as `pod namespace/name` or `node name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reporter {
    /// A pod, as `namespace/name`.
    Pod(String),
    /// A node.
    Node(String),
}

impl Reporter {
    /// Joins the names of reporters.
    pub fn join(reporters: &[Self], separator: &str) -> String {
        let names: Vec<String> = reporters.iter().map(ToString::to_string).collect();
        names.join(separator)
    }
}

impl fmt::Display for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pod(name) => write!(f, "pod {name}"),
            Self::Node(name) => write!(f, "node {name}"),
        }
    }
}

impl CachedBlock {
    /// Returns whether the block allocates `ip` to an owner. A host reservation is no owner, because
    /// it ends with the block.
    pub fn has_owner_at(&self, ip: IpAddr) -> bool {
        let ordinal = ordinal_of(self.cidr, ip).and_then(|n| u16::try_from(n).ok());
        let slot = ordinal.and_then(|ordinal| self.slot(ordinal));
        slot.is_some_and(|slot| slot.tag != Tag::Windows)
    }
}

impl Inventory {
    /// Returns every address that a pod vouches for, with the pod, in no particular order. An
    /// address that several pods vouch for appears once.
    #[expect(
        clippy::disallowed_methods,
        reason = "documented to be in no particular order; callers sort the result"
    )]
    pub fn reported(&self) -> impl Iterator<Item = (IpAddr, PodId)> + '_ {
        let v4 = self
            .reporters_v4
            .iter()
            .map(|(ip, pod)| (IpAddr::from(Ipv4Addr::from(*ip)), *pod));
        let v6 = self
            .reporters_v6
            .iter()
            .map(|(ip, pod)| (IpAddr::from(Ipv6Addr::from(*ip)), *pod));
        v4.chain(v6)
    }

    /// Returns every pod that vouches for `ip`, in no particular order.
    pub fn reporters(&self, ip: IpAddr) -> impl Iterator<Item = PodId> + '_ {
        self.first_reporter(ip)
            .into_iter()
            .chain(self.more_reporters.get(&ip).into_iter().flatten().copied())
    }

    /// Returns whether a pod is one of those that run a VM.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn runs_vm(&self, pod: PodId, vm: VmId) -> bool {
        is_launcher_of(self.pod_name(pod), self.vm_name(vm))
    }

    /// Returns every address that a node reports, with the nodes that report the address, in no
    /// particular order.
    #[expect(
        clippy::disallowed_methods,
        reason = "documented to be in no particular order; callers sort the result"
    )]
    pub fn reported_by_nodes(&self) -> impl Iterator<Item = (IpAddr, &[NodeId])> {
        self.node_reporters
            .iter()
            .map(|(ip, nodes)| (*ip, nodes.as_slice()))
    }

    /// Returns the nodes that report `ip`, in no particular order.
    pub fn node_reporters(&self, ip: IpAddr) -> &[NodeId] {
        self.node_reporters.get(&ip).map_or(&[], SmallVec::as_slice)
    }

    /// Returns whether a pod or node reports an address that is free or cooling in a block. Such an
    /// address is in use: freeing it would allow a second owner to receive the same address. A
    /// block without an owner is deleted with its last address, so its host reservations count as
    /// free.
    pub fn reports_unallocated(&self, block: &CachedBlock) -> bool {
        let is_free = |(ordinal, _): (u16, IpAddr)| block.slot(ordinal).is_none();
        self.reported_in(block).any(is_free)
            || (block.owner == BlockOwner::Nobody && self.needs_block(block))
    }

    /// Returns whether a pod or node reports an address of this block that neither this block nor
    /// an overlapping one allocates to an owner. If the block were released, another node could
    /// claim the range and assign the address a second time.
    pub fn needs_block(&self, block: &CachedBlock) -> bool {
        let has_owner = |ip| {
            self.blocks_with(ip)
                .any(|(_, block)| block.has_owner_at(ip))
        };
        self.reported_in(block).any(|(_, ip)| !has_owner(ip))
    }

    /// Returns the addresses of a block that a pod or node reports, each with its ordinal.
    fn reported_in(&self, block: &CachedBlock) -> impl Iterator<Item = (u16, IpAddr)> {
        let addresses = (0..=u16::MAX)
            .map_while(|ordinal| Some((ordinal, addr_at(block.cidr, u128::from(ordinal))?)));
        addresses.filter(move |(_, ip)| {
            self.first_reporter(*ip).is_some() || !self.node_reporters(*ip).is_empty()
        })
    }

    /// Returns the pods and nodes that report `ip`: first pods, then nodes, each sorted by name.
    pub fn reporter_names(&self, ip: IpAddr) -> Vec<Reporter> {
        let pods = self.reporters(ip);
        let pods = pods.map(|pod| Reporter::Pod(self.pod_text(pod).into()));
        let nodes = self.node_reporters(ip).iter();
        let nodes = nodes.map(|node| Reporter::Node(self.node_text(*node).into()));
        let mut reporters: Vec<Reporter> = pods.chain(nodes).collect();
        reporters.sort_unstable();
        reporters
    }

    pub(super) fn first_reporter(&self, ip: IpAddr) -> Option<PodId> {
        match ip {
            IpAddr::V4(ip) => self.reporters_v4.get(&u32::from(ip)).copied(),
            IpAddr::V6(_) => self.reporters_v6.get(&number(ip)).copied(),
        }
    }

    /// Replaces the addresses that a node reports.
    pub(super) fn set_node_reports(&mut self, node: NodeId, new: SmallVec<[IpAddr; 1]>) {
        let old = std::mem::replace(&mut self.node_slots[node.0 as usize].reports, new.clone());
        for ip in old.iter().filter(|ip| !new.contains(ip)) {
            if let Some(nodes) = self.node_reporters.get_mut(ip) {
                nodes.retain(|n| *n != node);
                if nodes.is_empty() {
                    self.node_reporters.remove(ip);
                }
            }
            self.mark_ip(*ip);
        }
        for ip in new.iter().filter(|ip| !old.contains(ip)) {
            let nodes = self.node_reporters.entry(*ip).or_default();
            if !nodes.contains(&node) {
                nodes.push(node);
            }
            self.mark_ip(*ip);
        }
    }

    /// Sets the current time by the API server's clock; `None` if unknown. Updates which of the
    /// pods that are being deleted count as finished, and marks the affected blocks as changed.
    pub fn set_time(&mut self, now: Option<Time>) {
        let from = self.time.min(now);
        let to = self.time.max(now);
        self.time = now;
        if from == to {
            return;
        }
        let Some(to) = to else { return };
        let start = match from {
            Some(from) => Bound::Excluded((from, LAST_POD)),
            None => Bound::Unbounded,
        };
        let passed = self
            .finishing
            .range((start, Bound::Included((to, LAST_POD))));
        let pods: Vec<PodId> = passed.map(|(_, pod)| *pod).collect();
        for pod in pods {
            self.finish_pod(pod);
        }
    }

    /// Returns the current time by the API server's clock, if known.
    pub fn time(&self) -> Option<Time> {
        self.time
    }

    /// Returns the next time, by the API server's clock, at which a pod that may affect a verdict
    /// counts as finished.
    pub fn next_finish(&self) -> Option<Time> {
        let after_now = Bound::Excluded((self.time?, LAST_POD));
        let mut later = self.finishing.range((after_now, Bound::Unbounded));
        later
            .find(|(_, pod)| self.may_affect_verdict(*pod))
            .map(|(at, _)| *at)
    }

    /// Updates a pod after the clock has passed its finish time in either direction.
    fn finish_pod(&mut self, pod: PodId) {
        let slot = &self.pod_slots[pod.0 as usize];
        let Known::Decoded(facts) = &slot.facts else {
            return;
        };
        let mut facts = facts.clone();
        let allocs = slot.allocs.clone();
        facts.finish(self.time);
        self.mark_allocations(&allocs);
        self.replace_pod(pod, Known::Decoded(facts));
    }

    /// Returns whether a verdict may depend on a pod: an allocation names the pod, or the pod
    /// reports an address in the range of a block.
    fn may_affect_verdict(&self, pod: PodId) -> bool {
        let slot = &self.pod_slots[pod.0 as usize];
        let is_in_block = |ip: &IpAddr| self.blocks_with(*ip).next().is_some();
        !slot.allocs.is_empty()
            || slot
                .facts
                .decoded()
                .is_some_and(|facts| facts.ips.iter().any(is_in_block))
    }
}
