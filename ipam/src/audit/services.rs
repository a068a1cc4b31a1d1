//! Compares the addresses of Services with those that pods and nodes report.

use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::inventory::Reporter;
use ipam_accounting::set::Ranges;

use super::any_finding::{AnyFinding, AnyFindingKind};
use super::finding::ObjectName;
use super::read::AuditSnapshot;
use super::used::{is_only_announced, reporting_pods};

/// Returns a finding for each address of a Service that a pod or tunnel uses as well.
pub(super) fn used_cluster_ips(snapshot: &AuditSnapshot, cluster: &Inventory) -> Vec<AnyFinding> {
    let rows = snapshot.pools.iter();
    let pools: Ranges = rows.filter_map(|row| row.value.cidr.clone().ok()).collect();
    // A secondary network that Calico does not manage may use any range.
    let is_ours = |ip: IpAddr| pools.contains(ip) || cluster.blocks_with(ip).next().is_some();
    // A second user of such an address has another finding.
    let is_allocated_to_service = |ip| {
        cluster
            .allocations_at(ip)
            .any(|(_, _, slot)| cluster.service_text(slot).is_some())
    };
    let mut findings = Vec::new();
    for (service, facts) in cluster.services().iter() {
        let cluster_ips = facts.cluster_ips.iter().map(|ip| (*ip, "cluster IP"));
        let balancers = facts
            .ingress
            .iter()
            .filter(|ip| !is_allocated_to_service(**ip));
        for (ip, noun) in cluster_ips.chain(balancers.map(|ip| (*ip, "load-balancer address"))) {
            let users = cluster.reporter_names(ip);
            if users.is_empty() || !is_ours(ip) || is_only_announced(cluster, ip) {
                continue;
            }
            let users = Reporter::join(&users, " and ");
            let message = format!("is the {noun} of Service {service}, and reported by {users}");
            let object = ObjectName::of_address(ip);
            findings.push(AnyFinding {
                pods: reporting_pods(cluster, ip),
                ..AnyFinding::new(AnyFindingKind::ServiceAddressUsed, object, message)
            });
        }
    }
    findings
}
