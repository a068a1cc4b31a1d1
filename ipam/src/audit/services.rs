//! Compares the addresses of Services with those that pods and nodes report.

use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::set::Ranges;

use super::any_finding::{AnyFinding, AnyFindingKind};
use super::finding::ObjectName;
use super::read::AuditSnapshot;
use super::used::{is_only_announced, reporting_pods};
use super::users::{AddressUser, AddressUsers};

/// Returns a finding for each address of a Service that a pod or tunnel uses as well.
pub(super) fn used_cluster_ips(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    users: &AddressUsers<'_>,
) -> Vec<AnyFinding> {
    let rows = snapshot.pools.iter();
    let pools: Ranges = rows.filter_map(|row| row.value.cidr.clone().ok()).collect();
    // A secondary network that Calico does not manage may use any range.
    let is_ours = |ip: IpAddr| pools.contains(ip) || cluster.blocks_with(ip).next().is_some();
    let mut findings = Vec::new();
    for (ip, service) in users.external() {
        let noun = match service {
            AddressUser::ClusterIp(_) => "cluster IP",
            AddressUser::LoadBalancer(_) => "load-balancer address",
            AddressUser::Pod(_) | AddressUser::Tunnel(_) | AddressUser::Node(_) => continue,
        };
        let others: Vec<String> = users
            .at(ip)
            .iter()
            .filter(|user| !user.is_external())
            .map(ToString::to_string)
            .collect();
        if others.is_empty() || !is_ours(ip) || is_only_announced(cluster, ip) {
            continue;
        }
        let others = others.join(" and ");
        let message = format!("is the {noun} of {service}, but is also used by {others}");
        let object = ObjectName::of_address(ip);
        findings.push(AnyFinding {
            pods: reporting_pods(cluster, ip),
            ..AnyFinding::new(AnyFindingKind::ServiceAddressUsed, object, message)
        });
    }
    findings
}
