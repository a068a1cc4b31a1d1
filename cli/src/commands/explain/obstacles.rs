//! Why an address cannot be assigned.

use std::net::IpAddr;

use ipam::Row;
use ipam::model::{NodeKind, PoolKind, ReservationKind};
use ipam::pools::{Enabled, Family, NotForNode, PoolState, enabled, why_not_for_node};
use ipam::selector::Labels;
use ipam_accounting::inventory::BlockOwner;

use crate::snapshot::Loaded;

/// Returns every reason for which a free address cannot be assigned automatically; empty if it can.
pub(super) fn obstacles(loaded: &Loaded, ip: IpAddr) -> Vec<String> {
    let mut found = Vec::new();
    for row in loaded.dump.store.rows::<ReservationKind>() {
        if row.value.set().ranges().contains(ip) {
            found.push(format!("IPReservation {} reserves the address", row.key));
        }
    }
    found.extend(pool_obstacles(loaded, ip));
    found.extend(block_obstacle(loaded, ip));
    found
}

/// Returns why no pool assigns an address automatically; empty if one does.
fn pool_obstacles(loaded: &Loaded, ip: IpAddr) -> Vec<String> {
    let pools = loaded.pools();
    let containing: Vec<&Row<PoolKind>> = pools
        .iter()
        .filter(|row| row.value.cidr.as_ref().is_ok_and(|cidr| cidr.contains(&ip)))
        .collect();
    if containing.is_empty() {
        return vec!["no pool contains the address".into()];
    }
    let usable = enabled(&pools, Family::of_ip(ip));
    let nodes = loaded.dump.store.rows::<NodeKind>();
    let nodes: Vec<&Labels> = nodes.iter().map(|node| &node.value.labels).collect();
    let mut reasons = Vec::new();
    for row in containing {
        let name = &row.key;
        let Some(pool) = usable.iter().find(|pool| pool.name == *name) else {
            let state = PoolState::of(&pools, name).as_str();
            reasons.push(format!("pool {name} is {state}"));
            continue;
        };
        match why_for_no_node(pool, &nodes) {
            Some(NotForNode::Manual) => reasons.push(format!(
                "pool {name} assigns addresses only on request (assignmentMode: Manual)"
            )),
            Some(NotForNode::NotSelected) => reasons.push(format!(
                "the node selector of pool {name} does not match any node"
            )),
            // One pool that can be used is enough.
            None => return invalid_selectors(pool, &usable, &nodes),
        }
    }
    reasons
}

/// Returns why a pool is meant for none of the nodes. If no node is known, any may be selected.
fn why_for_no_node(pool: &Enabled, nodes: &[&Labels]) -> Option<NotForNode> {
    if nodes.is_empty() {
        return why_not_for_node(pool, &Labels::new()).filter(|why| *why == NotForNode::Manual);
    }
    let reasons = nodes.iter().map(|node| why_not_for_node(pool, node));
    reasons.collect::<Option<Vec<_>>>()?.pop()
}

/// Names the invalid selectors that keep every node from getting an address of the pool `own`. A
/// request fails on each node for which any pool with such a selector is meant.
fn invalid_selectors(own: &Enabled, pools: &[Enabled], nodes: &[&Labels]) -> Vec<String> {
    let is_for = |pool, node: &Labels| why_not_for_node(pool, node).is_none();
    let mut reasons = Vec::new();
    for pool in pools {
        let selectors = [
            ("node", &pool.node_selector),
            ("namespace", &pool.namespace_selector),
        ];
        for (kind, selector) in selectors {
            if let Err(e) = selector
                && why_for_no_node(pool, nodes).is_none()
                && nodes.iter().all(|n| !is_for(own, n) || is_for(pool, n))
            {
                let name = &pool.name;
                reasons.push(format!(
                    "the {kind} selector of pool {name} is invalid: {e}"
                ));
            }
        }
    }
    reasons
}

/// Returns why the block of an address, or the lack of one, prevents an assignment.
fn block_obstacle(loaded: &Loaded, ip: IpAddr) -> Option<String> {
    let cache = &loaded.cache;
    let config = loaded.config();
    let Some((_, block)) = cache.blocks_with(ip).next() else {
        let none = "no block contains the address, and nodes are not allowed to claim new blocks \
                    (autoAllocateBlocks is false)";
        return (!config.auto_allocate_blocks).then(|| none.into());
    };
    match block.owner {
        BlockOwner::Host(node)
            if config.strict_affinity && !cache.has_node(cache.node_text(node)) =>
        {
            let node = cache.node_text(node);
            Some(format!(
                "block {} belongs to node {node}, which does not exist, and other nodes cannot use \
                 the block (strictAffinity is true)",
                block.cidr
            ))
        }
        _ => None,
    }
}
