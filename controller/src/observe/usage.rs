//! Computes the usage report for metrics from the cached state.

use ipam_accounting::inventory::{NO_AFFINITY, NO_POOL, UNKNOWN_NODE};
use ipam_accounting::set::size;
use ipam_metrics::{PoolSize, UsageReport};

use crate::observe::census::Census;
use crate::state::ledger::Ledger;
use crate::state::view::View;

/// Returns the usage report.
pub fn usage(view: &View, ledger: &Ledger, census: &Census) -> UsageReport {
    let cache = &view.cache;
    let tracker = &cache.tracker;
    let mut report = UsageReport::default();
    for (name, id, cidr) in tracker.pools() {
        let reserved = tracker.pool_reserved(id);
        let size = cidr.map_or(0, size);
        report.pools.insert(
            name.into(),
            PoolSize {
                size: size as f64,
                reserved: reserved as f64,
            },
        );
    }
    report.nodes = cache
        .live_nodes()
        .map(|n| cache.node_text(n).to_owned())
        .collect();
    report.nodes.sort();
    for (pool, node, sum) in cache.sums() {
        let pool = pool.map_or(NO_POOL, |p| tracker.pool_name(p));
        let allocated_on = node.map_or(UNKNOWN_NODE, |n| cache.node_text(n));
        let owner = node.map_or(NO_AFFINITY, |n| cache.node_text(n));
        let key = |node: &str| (pool.to_owned(), node.to_owned());
        if sum.in_use > 0 {
            report.in_use.insert(key(allocated_on), sum.in_use);
            if node.is_some() {
                *report.per_node.entry(allocated_on.into()).or_default() += sum.in_use;
            }
        }
        if sum.borrowed > 0 {
            report.borrowed.insert(key(allocated_on), sum.borrowed);
            *report
                .borrowed_per_node
                .entry(allocated_on.into())
                .or_default() += sum.borrowed;
        }
        if sum.blocks > 0 {
            report.blocks.insert(key(owner), sum.blocks);
            *report.blocks_per_node.entry(owner.into()).or_default() += sum.blocks;
        }
    }
    for (pool, leaks) in &census.pools {
        for (node, count) in &leaks.candidates {
            report
                .candidates
                .insert((pool.clone(), node.clone()), *count);
        }
    }
    report.reclamations.clone_from(&ledger.reclaimed);
    report
}
