//! The steps that keep pools from assigning addresses which others use.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::AnyFinding;
use ipam::pools::{enabled, pool_for};

use super::Remedies;
use super::cause::address;
use crate::Step;
use crate::placement::FAMILIES;
use crate::trial::{Change, Trial, check_reservation};

/// Maximum number of known addresses of a network that are reserved one by one.
const MOST_ADDRESSES: usize = 256;

impl Remedies<'_> {
    /// Returns the steps for the addresses of pods that bypass IPAM.
    pub(super) fn reserve_addresses(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let ips = findings.iter().copied().filter_map(address);
        let achieves = "keeps other pods from getting the same address; a restart does not help";
        self.reserve(Change::reserve("fixed", ips), achieves)
    }

    pub(super) fn reserve_network_of_nodes(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let cache = self.facts.cache;
        let nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
        let real = nodes.filter(|node| !node.host.is_virtual);
        let ips = real.flat_map(|node| node.host.addresses.iter().copied());
        self.reserve_network("nodes", "the network of the nodes", ips.collect(), findings)
    }

    pub(super) fn reserve_network_of_services(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let services = self.facts.cache.services().iter();
        let ips = services.flat_map(|(_, service)| service.cluster_ips.iter().copied());
        self.reserve_network(
            "services",
            "the Service CIDR of the cluster",
            ips.collect(),
            findings,
        )
    }

    /// Reserves the `known` addresses of a network at once. Only a person knows its range, which
    /// may be so large that it leaves the pools nothing.
    fn reserve_network(
        &self,
        users: &'static str,
        network: &str,
        mut known: BTreeSet<IpAddr>,
        findings: &[&AnyFinding],
    ) -> Vec<Step> {
        let Some(trial) = &self.trial else {
            return Trial::ask_doctor();
        };
        let pools = FAMILIES
            .map(|family| enabled(self.facts.pools, family))
            .concat();
        known.retain(|ip| pool_for(*ip, &pools).is_some() && !trial.is_reserved(*ip));
        let mut steps = Vec::new();
        if (1..=MOST_ADDRESSES).contains(&known.len()) {
            let achieves = format!("protects the present {users}");
            steps.extend(self.reserve(Change::reserve(users, known.clone()), &achieves));
        }
        if !known.is_empty() {
            steps.push(check_reservation(network, &[]));
        }
        steps.extend(self.vacate(findings));
        steps
    }

    fn reserve(&self, reservation: Change, achieves: &str) -> Vec<Step> {
        match self.trial.clone() {
            Some(mut trial) => trial.advise(reservation, achieves),
            None => Trial::ask_doctor(),
        }
    }
}
