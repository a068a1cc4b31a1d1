//! Which pods and tunnels need other addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::AnyFinding;
use ipam_accounting::facts::{NodeId, OwnerClass, PodId};
use ipam_inspect::adoption::Case;
use ipam_objects::facts::TUNNELS;

use super::Remedies;
use super::cause::address;
use crate::calico_node::restart_calico;
use crate::restarts::{Restart, Restarts};
use crate::step::MAX_COMMANDS;
use crate::trial::Harm;
use crate::{Step, changes};

impl Remedies<'_> {
    /// Returns the pods that findings name.
    pub(super) fn pods_of(&self, findings: &[&AnyFinding]) -> Vec<PodId> {
        let names = findings.iter().flat_map(|finding| &finding.pods);
        let cache = self.facts.cache;
        names
            .filter_map(|(namespace, name)| cache.pod_id(namespace, name))
            .collect()
    }

    pub(super) fn restart(&self, restart: Restart<'_>) -> Vec<Step> {
        if restart.pods.is_empty() && restart.tunnels.is_empty() {
            return Vec::new();
        }
        match self.restarts.get_or_init(|| Restarts::new(&self.facts)) {
            Some(restarts) => restarts.steps(restart),
            None => vec![Step::ask_doctor(
                "find out which pods to restart, and whether their replacements can get an address",
            )],
        }
    }

    fn restart_tunnels(&self, tunnels: &[(NodeId, IpAddr)]) -> Vec<Step> {
        let nodes = tunnels
            .iter()
            .map(|(node, _)| self.facts.cache.node_text(*node));
        restart_calico(&self.facts, nodes, "gives the node its own tunnel address")
    }

    /// Returns the steps for addresses that are in use without an allocation.
    pub fn protect(&self, cases: &[Case]) -> Vec<Step> {
        self.protect_despite(cases, None)
    }

    /// Returns the same steps, and mentions the cost of the adoption.
    pub(super) fn protect_despite(&self, cases: &[Case], cost: Option<&Harm>) -> Vec<Step> {
        let cache = self.facts.cache;
        let mut restart = Restart {
            effect: "gives the replacement pod a properly allocated address",
            ..Restart::default()
        };
        for case in cases {
            for user in case.to_restart() {
                match user.pod() {
                    Some(pod) => restart.pods.extend(cache.pod_id(&pod.namespace, &pod.name)),
                    None => restart
                        .tunnels
                        .extend(cache.node_id(&user.node).map(|node| (node, case.ip))),
                }
            }
        }
        restart.tunnel_steps = self.restart_tunnels(&restart.tunnels);
        let mut steps = Vec::from_iter(crate::unprotected::adoption(cases, cost));
        steps.extend(crate::unprotected::steps_without_restart(cases));
        let mut restarts = self.restart(restart);
        restarts.retain(|new| {
            new.command.is_none() || steps.iter().all(|step| step.command != new.command)
        });
        [steps, restarts].concat()
    }

    /// Returns the steps that move everybody but the owner off shared addresses.
    pub(super) fn restart_strangers(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let cache = self.facts.cache;
        let mut pods = Vec::new();
        let mut tunnels = Vec::new();
        for &finding in findings {
            let Some(ip) = address(finding) else {
                continue;
            };
            // A second read has left out the pods that only seem to use the address.
            pods.extend(
                self.pods_of(&[finding])
                    .into_iter()
                    .filter(|pod| !self.owns(*pod, ip)),
            );
            let tunnel_of = |node| {
                let mut slots = cache.allocations_at(ip);
                slots.any(|(_, _, slot)| slot.tunnel().is_some() && slot.node() == Some(node))
            };
            let others = cache.node_reporters(ip).iter().filter(|n| !tunnel_of(**n));
            tunnels.extend(others.map(|node| (*node, ip)));
        }
        self.restart(Restart {
            pods,
            effect: "gives the replacement pod its own address",
            condition: None,
            tunnel_steps: self.restart_tunnels(&tunnels),
            tunnels,
            manual_step: None,
        })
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

    /// Returns the steps that move all users off addresses, which must be reserved already.
    pub(super) fn vacate(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let cache = self.facts.cache;
        let mut tunnels = Vec::new();
        let mut removals = BTreeMap::<_, Vec<Step>>::new();
        for ip in findings.iter().copied().filter_map(address) {
            for &node in cache.node_reporters(ip) {
                let name = cache.node_text(node);
                let reported = cache.node_facts(node).into_iter().flat_map(|f| &f.tunnels);
                let own = reported.filter(|tunnel| tunnel.ip == ip);
                for key in own.filter_map(|tunnel| TUNNELS.get(usize::from(tunnel.tunnel))) {
                    let text = format!("remove the tunnel address from node {name}");
                    let that = "you can restart calico-node on that node immediately afterwards";
                    removals.entry(name).or_default().push(
                        Step::run(text, changes::forget_tunnel(name, key)).after_checking(that),
                    );
                    tunnels.push((node, ip));
                }
            }
        }
        let has_more = removals.len() > MAX_COMMANDS;
        let mut tunnel_steps = Vec::new();
        for (node, steps) in removals.into_iter().take(MAX_COMMANDS) {
            tunnel_steps.extend(steps);
            tunnel_steps.extend(restart_calico(
                &self.facts,
                [node],
                "gives the node its own tunnel address",
            ));
        }
        tunnel_steps
            .extend(has_more.then(|| {
                Step::ask_doctor("then check again to get the steps for the other nodes")
            }));
        self.restart(Restart {
            pods: self.pods_of(findings),
            effect: "gives the replacement pod a different address",
            condition: None,
            tunnel_steps,
            tunnels,
            manual_step: None,
        })
    }

    /// Returns the nodes to which the addresses of findings are allocated.
    pub(super) fn holders(&self, findings: &[&AnyFinding]) -> Vec<&str> {
        let cache = self.facts.cache;
        let ips = findings.iter().copied().filter_map(address);
        let slots = ips.flat_map(|ip| cache.allocations_at(ip));
        let nodes = slots.filter_map(|(_, _, slot)| slot.node());
        nodes.map(|node| cache.node_text(node)).collect()
    }
}
