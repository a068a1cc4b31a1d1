//! Finds pools that are missing, that cannot assign addresses, or that would assign those of nodes,
//! of Services or of blocks of another size.

use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeFacts, OwnerClass};
use ipam_accounting::set::overlap;
use ipnet::IpNet;

use super::any_finding::{AnyFinding, AnyFindingKind};
use super::finding::{FindingKind, ObjectName};
use super::join_first_names;
use super::read::AuditSnapshot;
use super::scope::IpamScope;
use crate::capacity::{Capacity, families_in_use};
use crate::model::{Pool, PoolKind};
use crate::order::BlockOrder;
use crate::pools::{Enabled, Family, Use, block_for, deselects, enabled};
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
    let nodes = cluster.live_nodes().filter(|node| !scope.is_virtual(*node));
    let mut nodes: Vec<(&str, &NodeFacts)> = nodes
        .filter_map(|node| Some((cluster.node_text(node), cluster.node_facts(node)?)))
        .collect();
    nodes.sort_by_key(|(name, _)| *name);
    let others = OtherAddresses {
        capacity,
        cluster,
        nodes,
    };
    let pools = [Family::V4, Family::V6].map(|family| enabled(rows, family));
    for pool in pools.iter().flatten() {
        findings.extend(blocks_of_other_size(pool, capacity));
        let mut exposed = Vec::new();
        exposed.extend(others.exposed_nodes(pool));
        exposed.extend(others.exposed_services(pool));
        if !exposed.is_empty() && others.is_used(pool) {
            findings.extend(exposed);
        }
    }
    // A block keeps its route when its pool is closed.
    for row in rows
        .iter()
        .filter(|row| row.value.disabled || row.value.deleting)
    {
        let is_open = |cidr: &IpNet| pools.iter().flatten().any(|pool| overlap(pool.cidr, *cidr));
        if !row.value.cidr.as_ref().is_ok_and(is_open) {
            findings.extend(others.block_over_node(&row.key, &row.value));
        }
    }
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
    for family in families_in_use(cluster).unwrap_or_default() {
        let may_be_of_family = |row: &Row<PoolKind>| match row.value.cidr {
            Ok(cidr) => Family::of(cidr) == family,
            Err(_) => true,
        };
        if snapshot.pools.iter().any(may_be_of_family) {
            continue;
        }
        let name = format!("IPv{}", family.number());
        let message = format!("pods use {name}, which has no pool, so no new pod can start");
        let object = ObjectName::new("IPFamily", name);
        findings.push(AnyFinding {
            family: Some(family),
            ..AnyFinding::new(AnyFindingKind::NoPool, object, message)
        });
    }
    findings
}

fn pool_finding(kind: AnyFindingKind, pool: &str, message: String) -> AnyFinding {
    AnyFinding::new(kind, ObjectName::new(PoolKind::NAME, pool), message)
}

/// Reports the blocks that a pool does not recognise. It takes their ranges for unclaimed, and
/// creates blocks of its own size over them.
fn blocks_of_other_size(pool: &Enabled, capacity: &Capacity) -> Option<AnyFinding> {
    let size = pool.pool.block_size;
    // A pool that can have no block creates none.
    BlockOrder::ascending(pool.cidr, size).next()?;
    let blocks = capacity.block_values().map(|block| block.cidr.net());
    let others = blocks.filter(|block| block.prefix_len() != size && overlap(*block, pool.cidr));
    let others = Vec::from_iter(others.map(|block| block.to_string()));
    let what = match others.len() {
        0 => return None,
        1 => "block",
        _ => "the blocks",
    };
    let message = format!(
        "has blockSize {size}, so it can assign the addresses of {what} {} a second time",
        join_first_names(&others)
    );
    let kind = AnyFindingKind::BlockSizeMismatch;
    Some(pool_finding(kind, &pool.name, message))
}

/// The addresses of a cluster that no pool may assign.
struct OtherAddresses<'a> {
    capacity: &'a Capacity,
    cluster: &'a Inventory,
    nodes: Vec<(&'a str, &'a NodeFacts)>,
}

impl OtherAddresses<'_> {
    /// Describes an object with the first of its addresses that a pool can assign, if there is one.
    fn describe_if_assignable(
        &self,
        pool: &Enabled,
        name: &str,
        addresses: &[IpAddr],
    ) -> Option<String> {
        let ip = addresses.iter().find(|ip| {
            pool.cidr.contains(*ip)
                && !self.capacity.reserved().contains(**ip)
                && !self.stays_allocated(**ip)
        })?;
        Some(format!("{name} ({ip})"))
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
        let nodes = self.nodes.iter();
        let exposed: Vec<String> = nodes
            .filter_map(|(name, facts)| {
                self.describe_if_assignable(pool, name, &facts.host.addresses)
            })
            .collect();
        let what = match exposed.len() {
            0 => return self.block_over_node(&pool.name, &pool.pool),
            1 => "the address of node",
            _ => "the addresses of the nodes",
        };
        let kind = AnyFindingKind::Basic(FindingKind::PoolContainsNodes);
        let message = format!("can assign {what} {}", join_first_names(&exposed));
        Some(pool_finding(kind, &pool.name, message))
    }

    /// Reports a block with the address of a node that exists or can be claimed. Its owner routes
    /// the whole block, and so no longer reaches that node.
    fn block_over_node(&self, name: &str, pool: &Pool) -> Option<AnyFinding> {
        let cidr = pool.cidr.as_ref().ok().filter(|_| serves_nodes(pool))?;
        let describe = |node: &str, ip: IpAddr| {
            if let Some((_, block)) = self.cluster.blocks_with(ip).next() {
                return Some(format!(
                    "has block {}, with the address of node {node}",
                    block.cidr
                ));
            }
            let block = block_for(ip, pool).filter(|_| !pool.disabled && !pool.deleting)?;
            let is_claimable = !self.capacity.reserved().covers(block.net());
            is_claimable
                .then(|| format!("can give out block {block}, with the address of node {node}"))
        };
        let message = self.nodes.iter().find_map(|(node, facts)| {
            let ips = facts.host.addresses.iter();
            let mut inside = ips.filter(|ip| cidr.contains(*ip) && !self.stays_allocated(**ip));
            inside.find_map(|ip| describe(node, *ip))
        })?;
        let kind = AnyFindingKind::Basic(FindingKind::PoolContainsNodes);
        Some(pool_finding(kind, name, message))
    }

    fn exposed_services(&self, pool: &Enabled) -> Option<AnyFinding> {
        let mut of_cluster_ips = Vec::new();
        let mut of_balancers = Vec::new();
        for (name, facts) in self.cluster.services().iter() {
            of_cluster_ips.extend(self.describe_if_assignable(pool, name, &facts.cluster_ips));
            if serves_nodes(&pool.pool) {
                of_balancers.extend(self.describe_if_assignable(pool, name, &facts.ingress));
            }
        }
        let (what, exposed) = match (of_cluster_ips.len(), of_balancers.len()) {
            (0, 0) => return None,
            (0, 1) => ("the address of the load balancer", of_balancers),
            (0, _) => ("the addresses of the load balancers", of_balancers),
            (1, _) => ("the cluster IP of Service", of_cluster_ips),
            _ => ("the cluster IPs of the Services", of_cluster_ips),
        };
        let kind = AnyFindingKind::PoolContainsServices;
        let message = format!("can assign {what} {}", join_first_names(&exposed));
        Some(pool_finding(kind, &pool.name, message))
    }

    /// Returns whether addresses are assigned from a pool. A pool that selects no node may only
    /// exist to exempt a network from NAT.
    fn is_used(&self, pool: &Enabled) -> bool {
        let selects = |(_, node): &(&str, &NodeFacts)| !deselects(pool, &node.host.labels());
        let mut blocks = self.capacity.block_values();
        (!pool.pool.manual && self.nodes.iter().any(selects))
            || blocks.any(|block| pool.cidr.contains(&block.cidr.net()))
    }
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
            format!("blockSize {size} is not possible for {cidr}")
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
