//! Finds pools that cannot assign addresses, or that would assign those of nodes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::facts::NodeFacts;

use super::finding::{Finding, FindingKind, ObjectName};
use super::read::AuditSnapshot;
use super::scope::IpamScope;
use super::some_names;
use crate::model::{Pool, PoolKind};
use crate::order::BlockOrder;
use crate::pools::{Enabled, Family, deselects, enabled};
use crate::selector::Selector;
use crate::store::Kind as _;

/// Adds the findings about pools.
pub(super) fn pools(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
    findings: &mut BTreeSet<Finding>,
) {
    let finding = |kind, pool: &str, message: String| {
        Finding::new(kind, ObjectName::new(PoolKind::NAME, pool), message)
    };
    for row in &snapshot.pools {
        let why = defect(&row.value).filter(|_| !row.value.disabled && !row.value.deleting);
        findings.extend(why.map(|why| finding(FindingKind::PoolUnusable, &row.key, why)));
    }
    if scope.of_cluster().is_some() {
        return;
    }
    let nodes = cluster.live_nodes().filter(|node| !scope.is_virtual(*node));
    let mut nodes: Vec<(&str, &NodeFacts)> = nodes
        .filter_map(|node| Some((cluster.node_text(node), cluster.node_facts(node)?)))
        .collect();
    nodes.sort_by_key(|(name, _)| *name);
    let pools = [Family::V4, Family::V6].map(|family| enabled(&snapshot.pools, family));
    for pool in pools.iter().flatten() {
        // An allocation keeps an address from being assigned, and has its own finding if a pod or
        // tunnel uses it.
        let is_exposed = |ip: &&IpAddr| {
            pool.cidr.contains(*ip)
                && !snapshot.capacity.reserved().contains(**ip)
                && cluster.allocations_at(**ip).next().is_none()
        };
        let exposed = nodes.iter().filter_map(|(name, facts)| {
            let ip = facts.host.addresses.iter().find(is_exposed)?;
            Some(format!("{name} ({ip})"))
        });
        let exposed: Vec<String> = exposed.collect();
        if !exposed.is_empty() && is_used(pool, cluster, &nodes) {
            let what = match exposed.len() {
                1 => "the address of node",
                _ => "the addresses of the nodes",
            };
            let message = format!("can assign {what} {}", some_names(&exposed));
            findings.insert(finding(FindingKind::PoolContainsNodes, &pool.name, message));
        }
    }
}

/// Returns whether addresses are assigned from a pool. A pool that selects no node may only exist
/// to exempt a network from NAT.
fn is_used(pool: &Enabled, cluster: &Inventory, nodes: &[(&str, &NodeFacts)]) -> bool {
    let selects = |(_, node): &(&str, &NodeFacts)| !deselects(pool, &node.host.labels());
    !pool.pool.manual && nodes.iter().any(selects)
        || cluster.blocks().any(|(_, b)| pool.cidr.contains(&b.cidr))
}

/// Returns why a pool cannot assign addresses.
fn defect(pool: &Pool) -> Option<String> {
    let (cidr, size) = match &pool.cidr {
        Ok(cidr) => (*cidr, pool.block_size),
        Err(text) => return Some(format!("its CIDR {text:?} cannot be parsed")),
    };
    if BlockOrder::ascending(cidr, size).next().is_none() {
        return Some(match size < cidr.prefix_len() {
            true => format!("{cidr} is smaller than one of its blocks (blockSize {size})"),
            false => format!("blockSize {size} is not possible for {cidr}"),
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
