//! Finds pools that are missing, that cannot assign addresses, or that would assign those of nodes
//! or Services.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam_accounting::facts::OwnerClass;
use ipam_accounting::inventory::BlockOwner;
use ipam_accounting::{Evidence as _, Inventory};
use ipnet::IpNet;

use super::any_finding::{AnyFinding, AnyFindingKind};
use super::finding::{FindingKind, ObjectName};
use super::join_first_names;
use super::overlaps::{blocks_of_other_size, overlapping_pools};
use super::read::AuditSnapshot;
use super::scope::IpamScope;
use super::users::{AddressUser, AddressUsers};
use crate::capacity::{Capacity, families_in_use};
use crate::ids::BlockCidr;
use crate::model::{Pool, PoolKind};
use crate::order::BlockOrder;
use crate::pools::{Enabled, Family, Use, block_for, enabled, why_not_for_node};
use crate::selector::Selector;
use crate::store::{Kind as _, Row};

/// Returns the findings about pools. `capacity` has the reservations and blocks.
pub(super) fn pool_findings(
    rows: &[Row<PoolKind>],
    capacity: &Capacity,
    cluster: &Inventory,
    scope: &IpamScope,
) -> Vec<AnyFinding> {
    let mut findings = Vec::new();
    for row in rows {
        let pool = &row.value;
        if !pool.disabled
            && !pool.deleting
            && let Some(why) = why_unusable(pool)
        {
            let kind = AnyFindingKind::Basic(FindingKind::PoolUnusable);
            findings.push(pool_finding(kind, &row.key, why));
        }
    }
    if scope.of_cluster().is_some() {
        return findings;
    }
    let mut external: Vec<_> = AddressUsers::new(cluster, scope).external().collect();
    external.sort_by_key(|(_, user)| *user);
    let others = OtherAddresses {
        capacity,
        cluster,
        scope,
        external,
    };
    let pools = [Family::V4, Family::V6]
        .map(|family| enabled(rows, family))
        .concat();
    findings.extend(overlapping_pools(&pools, cluster));
    for pool in &pools {
        findings.extend(blocks_of_other_size(pool, capacity));
        let mut exposed = Vec::new();
        exposed.extend(others.exposed_nodes(pool));
        exposed.extend(others.exposed_services(pool));
        if !exposed.is_empty() && others.is_used(pool) {
            findings.extend(exposed);
        }
    }
    findings.extend(others.leftover_blocks(rows, &pools));
    findings
}

/// Returns a finding for each family that most pods use, and that has no pool at all.
pub(super) fn families_without_pool(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
) -> Vec<AnyFinding> {
    let is_undecodable = snapshot.bad.iter().any(|bad| bad.kind == PoolKind::NAME);
    if snapshot.missing.pools || is_undecodable || scope.of_cluster().is_some() {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for family in scope.still_requested(families_in_use(cluster).unwrap_or_default()) {
        let may_be_of_family = |row: &Row<PoolKind>| match row.value.cidr {
            Ok(cidr) => Family::of(cidr) == family,
            Err(_) => true,
        };
        if snapshot.pools.iter().any(may_be_of_family) {
            continue;
        }
        let name = format!("IPv{}", family.number());
        let message =
            format!("pods use {name}, but no {name} pool exists, so new pods cannot start");
        let object = ObjectName::new("IPFamily", name);
        findings.push(AnyFinding {
            family: Some(family),
            ..AnyFinding::new(AnyFindingKind::NoPool, object, message)
        });
    }
    findings
}

pub(super) fn pool_finding(kind: AnyFindingKind, pool: &str, message: String) -> AnyFinding {
    AnyFinding::new(kind, ObjectName::new(PoolKind::NAME, pool), message)
}

/// The addresses of a cluster that no pool may assign.
struct OtherAddresses<'a> {
    capacity: &'a Capacity,
    cluster: &'a Inventory,
    scope: &'a IpamScope,
    /// The addresses of nodes and Services, sorted by their users.
    external: Vec<(IpAddr, AddressUser<'a>)>,
}

impl<'a> OtherAddresses<'a> {
    /// Describes each selected user with the first of its addresses that a pool can assign.
    fn describe_assignable(
        &self,
        pool: &Enabled,
        is_selected: fn(&AddressUser<'_>) -> bool,
    ) -> Vec<String> {
        let mut exposed: Vec<_> = self
            .external
            .iter()
            .filter(|(ip, user)| is_selected(user) && pool.cidr.contains(ip))
            .filter(|(ip, _)| !self.capacity.reserved().contains(*ip) && !self.stays_allocated(*ip))
            .collect();
        exposed.dedup_by_key(|(_, user)| *user);
        exposed
            .iter()
            .map(|(ip, user)| format!("{} ({ip})", user.name()))
            .collect()
    }

    /// Returns the addresses of the nodes, each with the name of its node.
    fn node_addresses(&self) -> impl Iterator<Item = (IpAddr, &'a str)> {
        self.external
            .iter()
            .filter(|(_, user)| matches!(user, AddressUser::Node(_)))
            .map(|(ip, user)| (*ip, user.name()))
    }

    /// Returns whether an allocation keeps an address from being assigned. It has its own finding if
    /// a pod or tunnel uses it. If it only names one, the release of that leak frees the address.
    fn stays_allocated(&self, ip: IpAddr) -> bool {
        let cluster = self.cluster;
        let is_used =
            cluster.reporters(ip).next().is_some() || !cluster.node_reporters(ip).is_empty();
        let mut slots = cluster.allocations_at(ip);
        slots.any(|(_, _, slot)| {
            is_used || !matches!(slot.class(), OwnerClass::Pod(_) | OwnerClass::Tunnel)
        })
    }

    fn exposed_nodes(&self, pool: &Enabled) -> Option<AnyFinding> {
        let exposed = self.describe_assignable(pool, |user| matches!(user, AddressUser::Node(_)));
        let what = match exposed.len() {
            0 => return self.block_over_node(pool),
            1 => "the address of node",
            _ => "the addresses of nodes",
        };
        let kind = AnyFindingKind::Basic(FindingKind::PoolContainsNodes);
        let message = format!("can assign {what} {}", join_first_names(&exposed));
        Some(pool_finding(kind, &pool.name, message))
    }

    /// Reports a block with the address of a node that exists or can be claimed. Its owner routes
    /// the whole block, and so no longer reaches that node.
    fn block_over_node(&self, pool: &Enabled) -> Option<AnyFinding> {
        if !serves_nodes(&pool.pool) {
            return None;
        }
        let describe = |(ip, node): (IpAddr, &str)| {
            if let Some((_, block)) = self.cluster.blocks_with(ip).next() {
                return Some(describe_block_of_pool(block.cidr, node));
            }
            let block = block_for(ip, &pool.pool)?;
            let is_claimable = !self.capacity.reserved().covers(block.net());
            is_claimable.then(|| {
                format!("can assign block {block}, which contains the address of node {node}")
            })
        };
        let message = self
            .node_addresses()
            .filter(|(ip, _)| pool.cidr.contains(ip) && !self.stays_allocated(*ip))
            .find_map(describe)?;
        let kind = AnyFindingKind::Basic(FindingKind::PoolContainsNodes);
        Some(pool_finding(kind, &pool.name, message))
    }

    /// Reports the blocks outside the enabled pools that contain the address of a node. A node keeps
    /// the route of its block when the pool is disabled or deleted.
    fn leftover_blocks(&self, rows: &[Row<PoolKind>], enabled: &[Enabled]) -> Vec<AnyFinding> {
        let mut messages = BTreeMap::new();
        for (ip, node) in self.node_addresses() {
            let Some((_, block)) = self.cluster.blocks_with(ip).next() else {
                continue;
            };
            if self.stays_allocated(ip) || enabled.iter().any(|pool| pool.cidr.contains(&ip)) {
                continue;
            }
            let contains_node =
                |row: &&Row<PoolKind>| row.value.cidr.as_ref().is_ok_and(|cidr| cidr.contains(&ip));
            if let Some(row) = rows.iter().find(contains_node) {
                if serves_nodes(&row.value) {
                    messages
                        .entry(ObjectName::new(PoolKind::NAME, &row.key))
                        .or_insert_with(|| describe_block_of_pool(block.cidr, node));
                }
            } else if let BlockOwner::Host(owner) = block.owner
                && !self.cluster.node(owner).is_absent()
                && let Ok(cidr) = BlockCidr::new(block.cidr)
            {
                let owner = self.cluster.node_text(owner);
                messages
                    .entry(ObjectName::of_block(cidr))
                    .or_insert_with(|| {
                        format!(
                            "is claimed by node {owner}, and contains the address of node {node}"
                        )
                    });
            }
        }
        let kind = AnyFindingKind::Basic(FindingKind::PoolContainsNodes);
        messages
            .into_iter()
            .map(|(object, message)| AnyFinding::new(kind, object, message))
            .collect()
    }

    fn exposed_services(&self, pool: &Enabled) -> Option<AnyFinding> {
        let of_cluster_ips =
            self.describe_assignable(pool, |user| matches!(user, AddressUser::ClusterIp(_)));
        let of_balancers = if serves_nodes(&pool.pool) {
            self.describe_assignable(pool, |user| matches!(user, AddressUser::LoadBalancer(_)))
        } else {
            Vec::new()
        };
        let (what, exposed) = match (of_cluster_ips.len(), of_balancers.len()) {
            (0, 0) => return None,
            (0, 1) => ("the address of load balancer", of_balancers),
            (0, _) => ("the addresses of load balancers", of_balancers),
            (1, _) => ("the cluster IP of Service", of_cluster_ips),
            _ => ("the cluster IPs of Services", of_cluster_ips),
        };
        let kind = AnyFindingKind::PoolContainsServices;
        let message = format!("can assign {what} {}", join_first_names(&exposed));
        Some(pool_finding(kind, &pool.name, message))
    }

    /// Returns whether addresses are assigned from a pool. A pool that selects no node may only
    /// exist to exempt a network from NAT.
    fn is_used(&self, pool: &Enabled) -> bool {
        let mut nodes = self
            .cluster
            .live_nodes()
            .filter(|node| !self.scope.is_virtual(*node))
            .filter_map(|node| self.cluster.node_facts(node));
        let mut blocks = self.capacity.block_values();
        nodes.any(|node| why_not_for_node(pool, &node.host.labels()).is_none())
            || blocks.any(|block| pool.cidr.contains(&block.cidr.net()))
    }
}

fn describe_block_of_pool(block: IpNet, node: &str) -> String {
    format!("has block {block}, which contains the address of node {node}")
}

/// Returns whether nodes claim blocks of a pool.
fn serves_nodes(pool: &Pool) -> bool {
    pool.allows(Use::Workload) || pool.allows(Use::Tunnel)
}

/// Returns why a pool cannot assign addresses.
fn why_unusable(pool: &Pool) -> Option<String> {
    let (cidr, size) = match &pool.cidr {
        Ok(cidr) => (*cidr, pool.block_size),
        Err(text) => return Some(format!("its CIDR {text:?} cannot be parsed")),
    };
    if BlockOrder::ascending(cidr, size).next().is_none() {
        return Some(if size < cidr.prefix_len() {
            format!("{cidr} is smaller than one of its blocks (blockSize {size})")
        } else {
            format!("blockSize {size} is not valid for {cidr}")
        });
    }
    let selectors = [
        ("nodeSelector", &pool.node_selector),
        ("namespaceSelector", &pool.namespace_selector),
    ];
    selectors.into_iter().find_map(|(field, text)| {
        let error = text.parse::<Selector>().err()?;
        Some(format!("its {field} cannot be parsed: {error}"))
    })
}
