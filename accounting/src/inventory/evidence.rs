//! The cache as evidence for verdicts: what exists, and who reports an address.

use std::net::IpAddr;

use super::{Inventory, Known};
use crate::facts::{Lookup, NodeId, PodFacts, PodId, VmId, VmiFacts};
use crate::judge::{Evidence, SandboxRelation};

/// Name of the network in the CNI configuration that Calico installs.
const DEFAULT_NETWORK: &str = "k8s-pod-network";

impl Evidence for Inventory {
    fn node(&self, node: NodeId) -> Lookup<()> {
        let Some(slot) = self.node_slots.get(node.0 as usize) else {
            return Lookup::Unsure;
        };
        let trusted = self.completeness.nodes && self.absence_is_proof(self.population.nodes);
        slot.facts.lookup(trusted).map(|_| ())
    }

    fn pod(&self, pod: PodId) -> Lookup<&PodFacts> {
        let Some(slot) = self.pod_slots.get(pod.0 as usize) else {
            return Lookup::Unsure;
        };
        match &slot.facts {
            Known::Decoded(facts) => Lookup::Seen(facts),
            other => other.lookup(self.pod_trusted(pod)),
        }
    }

    fn vm(&self, vm: VmId) -> Lookup<()> {
        let Some(slot) = self.vm_slots.get(vm.0 as usize) else {
            return Lookup::Unsure;
        };
        slot.vm.lookup(self.completeness.vms).map(|_| ())
    }

    fn vmi(&self, vm: VmId) -> Lookup<VmiFacts> {
        let Some(slot) = self.vm_slots.get(vm.0 as usize) else {
            return Lookup::Unsure;
        };
        slot.vmi.lookup(self.completeness.vmis).map(|facts| *facts)
    }

    fn reporter(&self, ip: IpAddr, owner: Option<PodId>) -> Option<PodId> {
        // If the owner itself reports the address, the lookup by address is not needed.
        if let Some(pod) = owner
            && let Some(slot) = self.pod_slots.get(pod.0 as usize)
            && let Known::Decoded(facts) = &slot.facts
            && facts.vouches()
            && facts.ips.contains(&ip)
        {
            return owner;
        }
        self.first_reporter(ip)
    }

    fn vm_reports(&self, ip: IpAddr, vm: VmId) -> bool {
        self.reporters(ip).any(|pod| self.runs_vm(pod, vm))
    }

    fn node_reporter(&self, ip: IpAddr, of: Option<NodeId>) -> Option<NodeId> {
        let nodes = self.node_reporters(ip);
        of.filter(|node| nodes.contains(node))
            .or_else(|| nodes.first().copied())
    }

    fn service_uses(&self, ip: IpAddr) -> bool {
        let slots = self.allocations_at(ip);
        let mut states = slots.filter_map(|(_, _, slot)| self.service_state(ip, slot));
        states.any(|(_, state)| state.is_in_use())
    }

    fn sandbox_relation(&self, ip: IpAddr, pod: PodId, facts: &PodFacts) -> SandboxRelation {
        self.compare_with_current_sandbox(ip, pod, facts)
            .unwrap_or(SandboxRelation::Undetermined)
    }

    fn is_outside_default_network(&self, ip: IpAddr, pod: PodId) -> bool {
        self.networks_of_allocation(ip, pod)
            .any(|network| network != DEFAULT_NETWORK)
    }
}
