//! The steps that give pods and tunnels other addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::AnyFinding;
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{Lookup, OwnerClass, PodId};
use ipam_objects::facts::TUNNELS;

use super::Remedies;
use super::cause::address;
pub(super) use crate::restarts::MOST_NAMES;
use crate::restarts::{CalicoNodes, PodKind, PodRestarts};
use crate::trial::Trial;
use crate::{Command, Facts, Step};

/// Maximum number of commands of one sort.
pub(super) const MOST_COMMANDS: usize = 5;

/// The condition of a restart for which there may be no room.
const HAS_ROOM: &str = "new pods get addresses again";

/// Adds a condition to the first of some steps.
fn with_condition(mut steps: Vec<Step>, condition: Option<&str>) -> Vec<Step> {
    if let Some(step) = steps.first_mut() {
        step.first = condition.map(Into::into);
    }
    steps
}

/// Returns the first steps, and one that stands for the others.
pub(super) fn first_steps(steps: impl IntoIterator<Item = Step>) -> Vec<Step> {
    let mut steps: Vec<Step> = steps.into_iter().take(MOST_COMMANDS + 1).collect();
    if steps.len() > MOST_COMMANDS {
        let again = Command::ipamctl("check --only findings");
        steps[MOST_COMMANDS] = Step::run("get the commands for the others", again);
    }
    steps
}

/// Returns the steps that restart calico-node on nodes. `purpose` follows the name of the node.
pub(crate) fn restart_calico<'n>(
    facts: &Facts<'_>,
    nodes: impl IntoIterator<Item = &'n str>,
    purpose: &str,
) -> Vec<Step> {
    let nodes = BTreeSet::from_iter(nodes).into_iter();
    first_steps(nodes.map(|node| CalicoNodes::of(facts).restart(node, purpose)))
}

impl Remedies<'_> {
    /// Returns the pods that findings name.
    pub(super) fn pods_of(&self, findings: &[&AnyFinding]) -> Vec<PodId> {
        let names = findings.iter().flat_map(|finding| &finding.pods);
        let cache = self.facts.cache;
        names
            .filter_map(|(namespace, name)| cache.pod_id(namespace, name))
            .collect()
    }

    /// Returns what to make sure of before so many pods and tunnels give up their addresses, unless
    /// there is room for all of them. What they give up is of no use to their successors.
    fn room_condition(&self, count: usize) -> Option<&'static str> {
        let least_room = || self.trial.as_ref().map_or(u128::MAX, Trial::least_room);
        let is_short = count > 1 && *self.least_room.get_or_init(least_room) < count as u128;
        (self.lacks_room || is_short).then_some(HAS_ROOM)
    }

    /// Returns the steps that give pods new sandboxes. `which` follows their names.
    pub(super) fn restart_pods(&self, pods: Vec<PodId>, which: &str) -> Vec<Step> {
        let also_check = self.room_condition(pods.len());
        self.restart_pods_if(pods, which, also_check)
    }

    fn restart_pods_if(
        &self,
        pods: Vec<PodId>,
        which: &str,
        also_check: Option<&str>,
    ) -> Vec<Step> {
        let cache = self.facts.cache;
        let mut restarts = PodRestarts::default();
        for pod in pods {
            let Lookup::Seen(facts) = cache.pod(pod) else {
                continue;
            };
            let (namespace, name) = cache.pod_name(pod);
            restarts.add((namespace, name), PodKind::of(name, facts));
        }
        let mut steps = first_steps(restarts.of_plain_pods(which, also_check));
        steps.extend(restarts.without_commands());
        steps
    }

    /// Returns the steps that move everybody but the owner off shared addresses.
    pub(super) fn restart_strangers(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let cache = self.facts.cache;
        let mut pods = Vec::new();
        let mut nodes = Vec::new();
        for &finding in findings {
            let Some(ip) = address(finding) else {
                continue;
            };
            // A second read has left out the pods that only seem to use the address.
            let users = self.pods_of(&[finding]).into_iter();
            pods.extend(users.filter(|pod| !self.owns(*pod, ip)));
            let tunnel_of = |node| {
                let mut slots = cache.allocations_at(ip);
                slots.any(|(_, _, slot)| slot.tunnel().is_some() && slot.node() == Some(node))
            };
            let others = cache.node_reporters(ip).iter().filter(|n| !tunnel_of(**n));
            nodes.extend(others.map(|node| cache.node_text(*node)));
        }
        let which = "to which the address is not allocated; a restart of the owner would free an \
                     address that is still in use";
        let condition = self.room_condition(pods.len() + nodes.len());
        let mut steps = self.restart_pods_if(pods, which, condition);
        let purpose = "which then takes a tunnel address of its own";
        let restarts = restart_calico(&self.facts, nodes, purpose);
        steps.extend(with_condition(restarts, condition));
        steps
    }

    /// Returns whether an address is allocated to a pod, or to the VM that the pod runs.
    fn owns(&self, pod: PodId, ip: IpAddr) -> bool {
        let cache = self.facts.cache;
        let mut slots = cache.allocations_at(ip);
        slots.any(|(_, _, slot)| match slot.class() {
            OwnerClass::Pod(owner) => owner == pod,
            OwnerClass::Vm(Some(vm)) => cache.runs_vm(pod, vm),
            _ => false,
        })
    }

    /// Returns the steps that move all users off addresses, which must be reserved by then.
    /// `follows_reservation` says that a person has first reserved a range of unknown size.
    pub(super) fn vacate(&self, findings: &[&AnyFinding], follows_reservation: bool) -> Vec<Step> {
        let cache = self.facts.cache;
        let pods = self.pods_of(findings);
        let mut tunnels = Vec::new();
        for ip in findings.iter().copied().filter_map(address) {
            for &node in cache.node_reporters(ip) {
                let reported = cache.node_facts(node).into_iter().flat_map(|f| &f.tunnels);
                let keys = reported.filter(|tunnel| tunnel.ip == ip);
                let keys = keys.filter_map(|tunnel| TUNNELS.get(usize::from(tunnel.tunnel)));
                tunnels.extend(keys.map(|key| (cache.node_text(node), key)));
            }
        }
        let condition = if follows_reservation {
            Some(HAS_ROOM)
        } else {
            self.room_condition(pods.len() + tunnels.len())
        };
        let mut steps = self.restart_pods_if(pods, "for another address", condition);
        let removals = first_steps(tunnels.iter().map(|(node, key)| {
            let command = Command::kubectl("annotate node").value(node);
            let text = format!("take the tunnel address from node {node}");
            Step::run(text, command.value(format!("{key}-")))
        }));
        steps.extend(with_condition(removals, condition));
        let nodes = tunnels.iter().map(|(node, _)| *node);
        steps.extend(restart_calico(
            &self.facts,
            nodes,
            "which then takes another one",
        ));
        steps
    }

    /// Returns the nodes to which the addresses of findings are allocated.
    pub(super) fn holders(&self, findings: &[&AnyFinding]) -> Vec<&str> {
        let cache = self.facts.cache;
        let ips = findings.iter().copied().filter_map(address);
        let slots = ips.flat_map(|ip| cache.allocations_at(ip));
        let nodes = slots.filter_map(|(_, _, slot)| slot.node());
        nodes.map(|node| cache.node_text(node)).collect()
    }

    /// Returns the pods whose addresses lie in the blocks that findings are about.
    pub(super) fn pods_in_blocks(&self, findings: &[&AnyFinding]) -> Vec<PodId> {
        let cache = self.facts.cache;
        let cidrs = findings.iter().filter_map(|f| f.object.name.parse().ok());
        let blocks = cidrs.filter_map(|cidr| cache.block_of(cidr));
        let slots = blocks.flat_map(|(_, block)| block.slots.iter());
        let owners = slots.filter_map(|slot| match slot.class() {
            OwnerClass::Pod(pod) => Some(pod),
            _ => None,
        });
        owners.collect()
    }
}
