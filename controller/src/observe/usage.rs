//! Computes the usage report for metrics from the cached state.

use std::collections::BTreeMap;

use ipam_accounting::Inventory;
use ipam_accounting::inventory::{NO_AFFINITY, NO_POOL, Sum, UNKNOWN_NODE};
use ipam_accounting::set::size;
use ipam_metrics::{PoolNode, PoolSize, UsageReport};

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
    let sums = Sums::of(cache);
    report.in_use = sums.by_pool_and_node(UNKNOWN_NODE, |sum| sum.in_use);
    report.borrowed = sums.by_pool_and_node(UNKNOWN_NODE, |sum| sum.borrowed);
    report.blocks = sums.by_pool_and_node(NO_AFFINITY, |sum| sum.blocks);
    report.per_node = sums.by_node(None, |sum| sum.in_use);
    report.borrowed_per_node = sums.by_node(None, |sum| sum.borrowed);
    report.blocks_per_node = sums.by_node(Some(NO_AFFINITY), |sum| sum.blocks);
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

/// The sums of the cache, sorted by pool and node. Every pass builds a report, and collecting a map
/// from sorted keys is quicker than inserting them.
struct Sums<'a>(Vec<(&'a str, Option<&'a str>, Sum)>);

impl<'a> Sums<'a> {
    fn of(cache: &'a Inventory) -> Self {
        let mut sums: Vec<_> = cache
            .sums()
            .map(|(pool, node, sum)| {
                let pool = pool.map_or(NO_POOL, |pool| cache.tracker.pool_name(pool));
                (pool, node.map(|node| cache.node_text(node)), sum)
            })
            .collect();
        sums.sort_unstable_by_key(|&(pool, node, _)| (pool, node));
        Self(sums)
    }

    fn above_zero(&self, count: fn(Sum) -> u64) -> impl Iterator<Item = (&str, Option<&str>, u64)> {
        let counts = self
            .0
            .iter()
            .map(move |&(pool, node, sum)| (pool, node, count(sum)));
        counts.filter(|&(_, _, count)| count > 0)
    }

    fn by_pool_and_node(&self, no_node: &str, count: fn(Sum) -> u64) -> BTreeMap<PoolNode, u64> {
        self.above_zero(count)
            .map(|(pool, node, count)| ((pool.into(), node.unwrap_or(no_node).into()), count))
            .collect()
    }

    /// Adds up all pools. What has no node is left out, unless there is a label for it.
    fn by_node(&self, no_node: Option<&str>, count: fn(Sum) -> u64) -> BTreeMap<String, u64> {
        let mut counts: Vec<(&str, u64)> = self
            .above_zero(count)
            .filter_map(|(_, node, count)| Some((node.or(no_node)?, count)))
            .collect();
        counts.sort();
        counts
            .chunk_by(|(a, _), (b, _)| a == b)
            .map(|pools| {
                (
                    pools[0].0.into(),
                    pools.iter().map(|(_, count)| count).sum(),
                )
            })
            .collect()
    }
}
