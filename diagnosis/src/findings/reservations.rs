//! The steps that keep pools from assigning addresses which others use.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::{AddressUser, AddressUsers, AnyFinding};
use ipam::pools::{Enabled, Use, block_for, enabled, pool_for};
use ipam_accounting::facts::HostFacts;
use ipam_inspect::adoption::case_of;
use ipnet::IpNet;

use super::Remedies;
use super::cause::address;
use crate::fatal_reservation::see_unless_fatal;
use crate::placement::FAMILIES;
use crate::trial::{Change, MAX_RESERVED, Trial, check_reservation};
use crate::{Affected, Area, Facts, Problem, ProblemKind, Severity, Step, runbooks};

impl Remedies<'_> {
    /// Returns the steps for the addresses of pods that bypass IPAM.
    pub(super) fn reserve_addresses(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let ips: Vec<_> = findings.iter().copied().filter_map(address).collect();
        let mut cases = ips.iter().filter_map(|ip| self.facts.case(*ip, case_of));
        let has_secondary = cases.any(|case| case.is_only_secondary());
        let achieves =
            "prevents other pods from getting the same address. Restarting the pods would not help";
        let mut steps = self.reserve(Change::reserve("fixed", ips), achieves);
        if has_secondary {
            let range = "the range of any secondary network that does not use Calico IPAM";
            steps.push(check_reservation(range, &[]));
        }
        steps
    }

    /// Does the same for nodes of another plugin, whose next pod brings the finding back.
    pub(super) fn finish_migration(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let nodes: BTreeSet<_> = findings
            .iter()
            .flat_map(|finding| self.foreign_nodes_of(finding))
            .collect();
        let text = format!(
            "finish the migration of {} to Calico",
            Affected::of(nodes).phrase(3)
        );
        let mut steps = self.reserve_addresses(findings);
        steps.push(
            Step::see(text, runbooks::OTHER_PLUGIN)
                .with_effect("fixes the cause, so the reservation is no longer needed"),
        );
        steps
    }

    pub(super) fn enabled_pools(&self) -> Vec<Enabled> {
        FAMILIES
            .map(|family| enabled(self.facts.pools, family))
            .concat()
    }

    /// Returns the enabled pools of which nodes claim blocks.
    fn pools_of_nodes(&self) -> Vec<Enabled> {
        let mut pools = self.enabled_pools();
        pools.retain(|pool| pool.pool.allows(Use::Workload) || pool.pool.allows(Use::Tunnel));
        pools
    }

    fn hosts(&self) -> impl Iterator<Item = &HostFacts> {
        let cache = self.facts.cache;
        let nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
        nodes.map(|node| &node.host).filter(|host| !host.is_virtual)
    }

    /// Returns the blocks with addresses of nodes that are not wholly reserved. In a pool for load
    /// balancers, whose blocks have no routes, only the addresses count.
    pub(super) fn open_node_blocks(&self) -> Vec<IpNet> {
        let pools = self.pools_of_nodes();
        let ips: Vec<_> = self
            .hosts()
            .flat_map(|host| host.addresses.iter().copied())
            .collect();
        let blocks = ips
            .iter()
            .filter_map(|ip| block_for(*ip, &pool_for(*ip, &pools)?.pool));
        let mut open: Vec<_> = blocks
            .map(|block| block.net())
            .filter(|net| !self.facts.is_reserved(*net))
            .collect();
        open.extend(
            self.unreserved(ips.into_iter())
                .into_iter()
                .map(IpNet::from),
        );
        IpNet::aggregate(&open)
    }

    /// Returns those of the addresses that lie in an enabled pool, and in no reservation.
    fn unreserved(&self, ips: impl Iterator<Item = IpAddr>) -> BTreeSet<IpAddr> {
        let pools = self.enabled_pools();
        ips.filter(|ip| pool_for(*ip, &pools).is_some() && !self.facts.is_reserved((*ip).into()))
            .collect()
    }

    /// Reserves the network of the nodes, or their blocks if the pools cannot spare that.
    pub(super) fn reserve_network_of_nodes(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let Some(mut trial) = self.trial.clone() else {
            return Trial::ask_doctor();
        };
        let blocks = self.open_node_blocks();
        if blocks.is_empty() {
            return self.vacate(findings);
        }
        let pools = self.enabled_pools();
        let mut networks: BTreeSet<_> = self
            .hosts()
            .flat_map(HostFacts::networks)
            .copied()
            .collect();
        networks.retain(|net| {
            blocks.iter().any(|block| net.contains(block))
                && !pools.iter().any(|pool| net.contains(&pool.cidr))
        });
        networks.extend(&blocks);
        let reserve = |nets| Change::Reserve {
            prefix: "nodes",
            nets,
        };
        let is_claimed = blocks.iter().any(|block| self.facts.has_blocks(*block));
        let achieves =
            "prevents pods and new blocks from using the addresses of the existing nodes";
        let exposed = self.unreserved(self.hosts().flat_map(|host| host.addresses.iter().copied()));
        // Even a full pool must stay open, for the successors of its pods.
        let closes_a_pool = |nets: &[IpNet]| {
            pools
                .iter()
                .any(|pool| nets.iter().any(|net| net.contains(&pool.cidr)))
        };
        let choices = [
            IpNet::aggregate(&networks.into_iter().collect::<Vec<_>>()),
            blocks.clone(),
        ];
        let mut choices = choices.into_iter().filter(|nets| !closes_a_pool(nets));
        let mut steps = match choices.find_map(|nets| trial.take(reserve(nets)).ok()) {
            Some(steps) => Step::achieving(steps, achieves),
            // A further pool may start waiting pods, which must not get these addresses.
            None if (1..=MAX_RESERVED).contains(&exposed.len()) => {
                let mut steps = trial.advise(
                    Change::reserve("nodes", exposed),
                    "prevents pods from getting the address of a node",
                );
                steps.push(Step::ask_doctor(
                    "then check again to get the steps for the blocks that contain these addresses",
                ));
                return steps;
            }
            None if closes_a_pool(&blocks) => {
                return [
                    vec![see_unless_fatal(
                        &self.facts,
                        "replace the pool",
                        runbooks::OTHER_NETWORK,
                    )],
                    self.vacate(findings),
                ]
                .concat();
            }
            None => trial.advise(reserve(blocks), achieves),
        };
        steps.extend(is_claimed.then(|| {
            Step::see(
                "remove the block that has already been claimed in the node network",
                runbooks::OTHER_NETWORK,
            )
        }));
        steps.extend(ask_for_restarts(findings));
        steps
    }

    /// Returns the cluster IPs, and the addresses of load balancers that pods could get.
    fn service_addresses(&self) -> Vec<IpAddr> {
        let pools = self.pools_of_nodes();
        AddressUsers::new(self.facts.cache, self.facts.scope)
            .external()
            .filter(|(ip, user)| match user {
                AddressUser::ClusterIp(_) => true,
                AddressUser::LoadBalancer(_) => pool_for(*ip, &pools).is_some(),
                AddressUser::Pod(_) | AddressUser::Tunnel(_) | AddressUser::Node(_) => false,
            })
            .map(|(ip, _)| ip)
            .collect()
    }

    /// Reserves the present addresses of Services. No object that is read has their ranges.
    pub(super) fn reserve_network_of_services(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let exposed = self.unreserved(self.service_addresses().into_iter());
        let mut steps = match exposed.len() {
            0 => return self.vacate(findings),
            1..=MAX_RESERVED => self.reserve(
                Change::reserve("services", exposed),
                "protects the addresses of the existing Services",
            ),
            _ => vec![separate_from_services(&self.facts)],
        };
        steps.extend(ask_for_restarts(findings));
        steps
    }

    /// Returns the note on pools in which only the present addresses of Services are reserved.
    pub(super) fn pools_in_service_cidr(&self) -> Option<Problem> {
        let pools = self.pools_of_nodes();
        let ips = self.service_addresses().into_iter();
        let shared: BTreeSet<_> = ips
            .filter_map(|ip| {
                let pool = pool_for(ip, &pools)?;
                let is_alone = self.facts.is_reserved(ip.into())
                    && !self.facts.is_reserved(block_for(ip, &pool.pool)?.net());
                is_alone.then_some(&pool.name)
            })
            .collect();
        let cause = "pods and Services get addresses from the same range, so a new Service may get \
            the address of a pod";
        (!shared.is_empty()).then(|| Problem {
            needs_person: false,
            affected: Affected::of(shared),
            steps: vec![separate_from_services(&self.facts)],
            ..Problem::new(
                ProblemKind::PoolInServiceCidr,
                Area::Pools,
                Severity::Risk,
                cause,
            )
        })
    }

    fn reserve(&self, reservation: Change, achieves: &str) -> Vec<Step> {
        match self.trial.clone() {
            Some(mut trial) => trial.advise(reservation, achieves),
            None => Trial::ask_doctor(),
        }
    }
}

fn separate_from_services(facts: &Facts<'_>) -> Step {
    see_unless_fatal(
        facts,
        "replace the pool with one outside the Service and load balancer ranges",
        runbooks::OTHER_NETWORK,
    )
}

/// Returns the step that follows a reservation, if pods or tunnels have to leave its addresses.
fn ask_for_restarts(findings: &[&AnyFinding]) -> Option<Step> {
    let is_used = findings.iter().any(|finding| address(finding).is_some());
    is_used.then(|| {
        Step::ask_doctor(
            "then check again to get the steps that give the affected pods and tunnels new \
             addresses",
        )
    })
}
