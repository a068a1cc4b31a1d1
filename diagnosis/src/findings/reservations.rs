//! The steps that keep pools from assigning addresses which others use.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::AnyFinding;
use ipam::pools::{enabled, pool_for};
use ipam_inspect::adoption::case_of;

use super::Remedies;
use super::cause::address;
use crate::Step;
use crate::placement::FAMILIES;
use crate::trial::{Change, MOST_RESERVED, Trial, check_reservation};

/// A network whose addresses no pool may assign.
struct Network {
    /// Who has its addresses, which is also how the name of a reservation begins.
    users: &'static str,
    name: &'static str,
    /// Its known addresses that a pool can assign, at once or after a release.
    unreserved: BTreeSet<IpAddr>,
}

impl Remedies<'_> {
    /// Returns the steps for the addresses of pods that bypass IPAM.
    pub(super) fn reserve_addresses(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let ips = Vec::from_iter(findings.iter().copied().filter_map(address));
        let mut cases = ips.iter().filter_map(|ip| self.facts.case(*ip, case_of));
        let has_secondary = cases.any(|case| case.is_only_secondary());
        let achieves = "keeps other pods from getting the same address; a restart does not help";
        let mut steps = self.reserve(Change::reserve("fixed", ips), achieves);
        if has_secondary {
            let range = "the range of a secondary network that Calico's IPAM does not serve";
            steps.push(check_reservation(range, &[]));
        }
        steps
    }

    pub(super) fn reserve_network_of_nodes(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        self.reserve_network(self.nodes(), self.services(), findings)
    }

    pub(super) fn reserve_network_of_services(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        self.reserve_network(self.services(), self.nodes(), findings)
    }

    fn nodes(&self) -> Network {
        let cache = self.facts.cache;
        let nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
        let real = nodes.filter(|node| !node.host.is_virtual);
        let ips = real.flat_map(|node| node.host.addresses.iter().copied());
        Network {
            users: "nodes",
            name: "the network of the nodes",
            unreserved: self.unreserved(ips),
        }
    }

    fn services(&self) -> Network {
        let services = self.facts.cache.services().iter();
        let ips = services.flat_map(|(_, service)| service.cluster_ips.iter().copied());
        Network {
            users: "services",
            name: "the Service CIDR of the cluster",
            unreserved: self.unreserved(ips),
        }
    }

    /// Returns those of the addresses that lie in an enabled pool, and in no reservation.
    fn unreserved(&self, ips: impl Iterator<Item = IpAddr>) -> BTreeSet<IpAddr> {
        let pools = FAMILIES
            .map(|family| enabled(self.facts.pools, family))
            .concat();
        let is_reserved = |ip| self.trial.as_ref().is_some_and(|t| t.is_reserved(ip));
        ips.filter(|ip| pool_for(*ip, &pools).is_some() && !is_reserved(*ip))
            .collect()
    }

    /// Reserves the known addresses of a network at once. Only a person knows its range, which may
    /// be so large that it leaves the pools nothing.
    fn reserve_network(&self, own: Network, other: Network, findings: &[&AnyFinding]) -> Vec<Step> {
        if self.trial.is_none() {
            return Trial::ask_doctor();
        }
        let is_exposed = !own.unreserved.is_empty();
        let restarts = self.vacate(findings, is_exposed);
        let mut steps = self.reserve_known(&own);
        // Whoever is restarted must not get an address of the other network instead.
        if !restarts.is_empty() {
            steps.extend(self.reserve_known(&other));
        }
        if is_exposed {
            steps.push(check_reservation(own.name, &[]));
        }
        steps.extend(restarts);
        steps
    }

    fn reserve_known(&self, network: &Network) -> Vec<Step> {
        if !(1..=MOST_RESERVED).contains(&network.unreserved.len()) {
            return Vec::new();
        }
        let reservation = Change::reserve(network.users, network.unreserved.clone());
        let achieves = format!("protects the present {}", network.users);
        self.reserve(reservation, &achieves)
    }

    fn reserve(&self, reservation: Change, achieves: &str) -> Vec<Step> {
        match self.trial.clone() {
            Some(mut trial) => trial.advise(reservation, achieves),
            None => Trial::ask_doctor(),
        }
    }
}
