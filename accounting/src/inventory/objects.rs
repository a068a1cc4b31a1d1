//! Updates of pods, nodes and virtual machines.

use std::net::IpAddr;

use smallvec::SmallVec;

use super::completeness::Existence;
use super::{AllocRef, Inventory, Known, NodeSlot, PodSlot, Slot, VmSlot, grow};
use crate::facts::{
    Lookup, NodeFacts, NodeId, OwnerClass, PodFacts, PodId, TUNNEL_TYPES, VmId, VmiFacts,
};
use crate::set::number;

/// Returns the key `namespace/name`.
fn key(namespace: &str, name: &str) -> String {
    let mut key = String::with_capacity(namespace.len() + name.len() + 1);
    key.push_str(namespace);
    key.push('/');
    key.push_str(name);
    key
}

/// Returns the namespace and the name that form a [`key`].
fn split_key(key: &str) -> (&str, &str) {
    key.split_once('/').unwrap_or(("", key))
}

fn replace_facts<T>(known: &mut Known<T>, facts: Lookup<T>) -> Existence {
    let old = std::mem::replace(known, facts.into());
    Existence {
        before: old.exists(),
        after: known.exists(),
    }
}

impl Inventory {
    /// Updates a pod that exists, was deleted ([`Lookup::Absent`]) or cannot be decoded
    /// ([`Lookup::Unsure`]).
    pub fn put_pod(&mut self, namespace: &str, name: &str, facts: Lookup<PodFacts<&str>>) {
        let pod = self.acquire_pod(namespace, name);
        let now = self.time;
        let facts = Known::from(facts.map(|f| {
            let mut facts = f.map_node(|n| self.acquire_node(n));
            facts.finish(now);
            facts
        }));
        self.schedule_finish(pod, &facts);
        let stays = facts.exists();
        let old = self.replace_pod(pod, facts);
        if stays {
            self.pods.share(pod.0);
        }
        let exists = Existence {
            before: old.exists(),
            after: stays,
        };
        self.update_population(|population| &mut population.pods, exists);
        if let Known::Decoded(old) = old
            && let Some(node) = old.node
        {
            self.release_node(node);
        }
        self.mark_allocations(&self.pod_slots[pod.0 as usize].allocs.clone());
        if exists.before {
            self.release_pod(pod.0);
        }
        self.release_pod(pod.0);
    }

    /// Replaces the scheduled time at which a pod counts as finished.
    fn schedule_finish(&mut self, pod: PodId, facts: &Known<PodFacts>) {
        let finish_time = |known: &Known<PodFacts>| known.decoded()?.finished_from;
        let before = finish_time(&self.pod_slots[pod.0 as usize].facts);
        let after = finish_time(facts);
        if before == after {
            return;
        }
        if let Some(at) = before {
            self.finishing.remove(&(at, pod));
        }
        if let Some(at) = after {
            self.finishing.insert((at, pod));
        }
    }

    /// Replaces the facts about a pod and the index of the addresses that the pod vouches for.
    /// Returns the previous facts.
    pub(super) fn replace_pod(&mut self, pod: PodId, facts: Known<PodFacts>) -> Known<PodFacts> {
        self.forget_answers();
        let before = self.vouched_addresses(pod);
        self.remember_vouched(pod, &facts, &before);
        let old = std::mem::replace(&mut self.pod_slots[pod.0 as usize].facts, facts);
        for ip in self.vouched_addresses(pod) {
            self.add_reporter(ip, pod);
        }
        for ip in before {
            self.remove_reporter(ip, pod);
        }
        old
    }

    /// Remembers the last known addresses of a pod that can no longer be decoded completely,
    /// because the pod may still use them.
    fn remember_vouched(&mut self, pod: PodId, facts: &Known<PodFacts>, before: &[IpAddr]) {
        let not_understood = match facts {
            Known::Missing => false,
            // This includes finished pods: a late update or a clock correction may make the pod
            // count as unfinished again.
            Known::Decoded(facts) => facts.unclear,
            Known::Undecodable => true,
        };
        if !not_understood {
            self.last_vouched.remove(&pod);
        } else if !before.is_empty() {
            self.last_vouched.insert(pod, before.into());
        }
    }

    /// Returns the addresses that a pod vouches for, including the last known ones of a pod that
    /// cannot be decoded completely.
    fn vouched_addresses(&self, pod: PodId) -> SmallVec<[IpAddr; 1]> {
        let mut ips = match &self.pod_slots[pod.0 as usize].facts {
            Known::Decoded(facts) if !facts.vouches() => return SmallVec::new(),
            Known::Decoded(facts) => facts.ips.clone(),
            Known::Missing | Known::Undecodable => SmallVec::new(),
        };
        if let Some(last) = self.last_vouched.get(&pod) {
            let only_earlier: Vec<IpAddr> = last
                .iter()
                .copied()
                .filter(|ip| !ips.contains(ip))
                .collect();
            ips.extend(only_earlier);
        }
        ips
    }

    fn vouches_for(&self, pod: PodId, ip: IpAddr) -> bool {
        let before = || {
            self.last_vouched
                .get(&pod)
                .is_some_and(|last| last.contains(&ip))
        };
        match &self.pod_slots[pod.0 as usize].facts {
            Known::Decoded(facts) => facts.vouches() && (facts.ips.contains(&ip) || before()),
            Known::Missing | Known::Undecodable => before(),
        }
    }

    /// Returns the namespace and the name of a pod.
    pub fn pod_name(&self, pod: PodId) -> (&str, &str) {
        split_key(self.pod_text(pod))
    }

    /// Returns the namespace and the name of a VM.
    pub fn vm_name(&self, vm: VmId) -> (&str, &str) {
        split_key(self.vm_text(vm))
    }

    /// Returns the owner of an allocation for display: `namespace/pod`, `vm:namespace/name`,
    /// `service:namespace/name` or the type of a tunnel; `None` for every other kind of owner.
    pub fn owner_text(&self, slot: &Slot) -> Option<String> {
        match slot.class() {
            OwnerClass::Pod(pod) => Some(self.pod_text(pod).into()),
            OwnerClass::Vm(vm) => vm.map(|vm| format!("vm:{}", self.vm_text(vm))),
            OwnerClass::Tunnel => TUNNEL_TYPES.get(slot.tunnel()?).map(|t| (*t).into()),
            OwnerClass::Other => Some(format!("service:{}", self.service_text(slot)?)),
            OwnerClass::Windows | OwnerClass::Unowned => None,
        }
    }

    /// Returns the interned id of a pod, if any cached object mentions the pod.
    pub fn pod_id(&self, namespace: &str, name: &str) -> Option<PodId> {
        self.pods.find(&key(namespace, name)).map(PodId)
    }

    /// Returns the allocations whose owner is this pod.
    pub fn pod_allocations(&self, pod: PodId) -> &[AllocRef] {
        self.pod_slots
            .get(pod.0 as usize)
            .map_or(&[], |slot| slot.allocs.as_slice())
    }

    /// Returns the allocations whose owner is this VM.
    pub fn vm_allocations(&self, vm: VmId) -> &[AllocRef] {
        self.vm_slots
            .get(vm.0 as usize)
            .map_or(&[], |slot| slot.allocs.as_slice())
    }

    /// Returns all pods that exist and can be decoded, in no particular order.
    pub fn live_pods(&self) -> impl Iterator<Item = (PodId, &PodFacts)> {
        let slots = (0u32..).zip(&self.pod_slots);
        slots.filter_map(|(id, slot)| Some((PodId(id), slot.facts.decoded()?)))
    }

    /// Updates a node that exists, was deleted ([`Lookup::Absent`]) or cannot be decoded
    /// ([`Lookup::Unsure`]).
    pub fn put_node(&mut self, name: &str, facts: Lookup<NodeFacts>) {
        self.forget_answers();
        let node = self.acquire_node(name);
        match &facts {
            Lookup::Seen(facts) => {
                let mut ips: SmallVec<[IpAddr; 1]> = facts.tunnels.iter().map(|t| t.ip).collect();
                if facts.unclear {
                    let before = &self.node_slots[node.0 as usize].reports;
                    let is_current = |ip: &IpAddr| facts.tunnels.iter().any(|t| t.ip == *ip);
                    ips.extend(before.iter().copied().filter(|ip| !is_current(ip)));
                }
                self.set_node_reports(node, ips);
            }
            Lookup::Absent => self.set_node_reports(node, SmallVec::new()),
            // The node exists, so the addresses that it reported earlier may still be in use.
            Lookup::Unsure => {}
        }
        let facts = Known::from(facts);
        let stays = facts.exists();
        let old = std::mem::replace(&mut self.node_slots[node.0 as usize].facts, facts);
        // Heartbeats update nodes often; only a change of the facts matters.
        if old != self.node_slots[node.0 as usize].facts {
            self.mark_node(node);
        }
        let exists = Existence {
            before: old.exists(),
            after: stays,
        };
        self.update_population(|population| &mut population.nodes, exists);
        if exists.after {
            self.nodes.share(node.0);
        }
        if exists.before {
            self.release_node(node);
        }
        self.release_node(node);
    }

    /// Returns how often the last mention of a node has left the cache. While this number stays the
    /// same, every name that had an id still has one.
    pub fn forgotten_nodes(&self) -> u64 {
        self.forgotten_nodes
    }

    /// Returns the interned id of a VM, if any cached object mentions the VM.
    pub fn vm_id(&self, namespace: &str, name: &str) -> Option<VmId> {
        self.vms.find(&key(namespace, name)).map(VmId)
    }

    /// Updates a VM that exists, was deleted ([`Lookup::Absent`]) or cannot be decoded
    /// ([`Lookup::Unsure`]).
    pub fn put_vm(&mut self, namespace: &str, name: &str, facts: Lookup<()>) {
        self.update_vm_slot(namespace, name, |slot| replace_facts(&mut slot.vm, facts));
    }

    /// Updates a VM instance that exists, was deleted ([`Lookup::Absent`]) or cannot be decoded
    /// ([`Lookup::Unsure`]).
    pub fn put_vmi(&mut self, namespace: &str, name: &str, facts: Lookup<VmiFacts>) {
        self.update_vm_slot(namespace, name, |slot| replace_facts(&mut slot.vmi, facts));
    }

    fn update_vm_slot(
        &mut self,
        namespace: &str,
        name: &str,
        change: impl FnOnce(&mut VmSlot) -> Existence,
    ) {
        let vm = self.acquire_vm(namespace, name);
        let exists = change(&mut self.vm_slots[vm.0 as usize]);
        self.mark_allocations(&self.vm_slots[vm.0 as usize].allocs.clone());
        if exists.after {
            self.vms.share(vm.0);
        }
        if exists.before {
            self.release_vm(vm.0);
        }
        self.release_vm(vm.0);
    }

    fn mark_node(&mut self, node: NodeId) {
        self.dirty.nodes.insert(node);
        let slot = &self.node_slots[node.0 as usize];
        self.dirty
            .blocks
            .extend(slot.touched.keys().chain(slot.owned.values()));
    }

    pub(super) fn add_reporter(&mut self, ip: IpAddr, pod: PodId) {
        let before = match ip {
            IpAddr::V4(v4) => *self.reporters_v4.entry(u32::from(v4)).or_insert(pod),
            IpAddr::V6(_) => *self.reporters_v6.entry(number(ip)).or_insert(pod),
        };
        if before != pod {
            let more = self.more_reporters.entry(ip).or_default();
            if !more.contains(&pod) {
                more.push(pod);
            }
        }
        self.mark_ip(ip);
    }

    pub(super) fn remove_reporter(&mut self, ip: IpAddr, pod: PodId) {
        // The new facts are already stored, and the pod may still report the address.
        if self.vouches_for(pod, ip) {
            return;
        }
        let mut others = self.more_reporters.remove(&ip).unwrap_or_default();
        others.retain(|p| *p != pod);
        if self.first_reporter(ip) == Some(pod) {
            let next = others.pop();
            match (ip, next) {
                (IpAddr::V4(v4), Some(next)) => drop(self.reporters_v4.insert(u32::from(v4), next)),
                (IpAddr::V4(v4), None) => drop(self.reporters_v4.remove(&u32::from(v4))),
                (IpAddr::V6(_), Some(next)) => drop(self.reporters_v6.insert(number(ip), next)),
                (IpAddr::V6(_), None) => drop(self.reporters_v6.remove(&number(ip))),
            }
        }
        if !others.is_empty() {
            self.more_reporters.insert(ip, others);
        }
        self.mark_ip(ip);
    }

    pub(super) fn acquire_pod(&mut self, namespace: &str, name: &str) -> PodId {
        let id = self.pods.acquire(&key(namespace, name));
        grow(&mut self.pod_slots, id);
        PodId(id)
    }

    pub(super) fn release_pod(&mut self, pod: u32) {
        if self.pods.release(pod) {
            self.pod_slots[pod as usize] = PodSlot::default();
        }
    }

    pub(super) fn acquire_node(&mut self, name: &str) -> NodeId {
        let id = self.nodes.acquire(name);
        grow(&mut self.node_slots, id);
        NodeId(id)
    }

    pub(super) fn release_node(&mut self, node: NodeId) {
        if self.nodes.release(node.0) {
            self.node_slots[node.0 as usize] = NodeSlot::default();
            self.dirty.nodes.remove(&node);
            self.forgotten_nodes += 1;
        }
    }

    pub(super) fn acquire_vm(&mut self, namespace: &str, name: &str) -> VmId {
        let id = self.vms.acquire(&key(namespace, name));
        grow(&mut self.vm_slots, id);
        VmId(id)
    }

    pub(super) fn release_vm(&mut self, vm: u32) {
        if self.vms.release(vm) {
            self.vm_slots[vm as usize] = VmSlot::default();
        }
    }
}
