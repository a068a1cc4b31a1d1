//! Finds enabled pools that overlap each other, or blocks of another size.
//!
//! Calico looks up a block by its exact CIDR. A pool therefore ignores blocks of another size, and
//! creates its own blocks over them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ipam_accounting::Inventory;
use ipam_accounting::set::overlap;
use ipnet::IpNet;

use super::any_finding::{AnyFinding, AnyFindingKind};
use super::join_first_names;
use super::pools::pool_finding;
use crate::capacity::Capacity;
use crate::order::BlockOrder;
use crate::pools::Enabled;

/// Returns a finding for each pair of overlapping pools. Its object is the pool with fewer
/// allocations, which is the cheaper one to replace.
pub(super) fn overlapping_pools(pools: &[Enabled], cluster: &Inventory) -> Vec<AnyFinding> {
    let mut sorted: Vec<&Enabled> = pools.iter().filter(|pool| can_have_blocks(pool)).collect();
    // In this order, the pools inside a pool follow it directly.
    sorted.sort_by_key(|pool| (pool.cidr.network(), pool.cidr.prefix_len()));
    let mut allocations = BTreeMap::<&str, usize>::new();
    let mut findings = Vec::new();
    for (at, &outer) in sorted.iter().enumerate() {
        let inside = sorted[at + 1..]
            .iter()
            .take_while(|inner| outer.cidr.contains(&inner.cidr));
        for &inner in inside {
            let mut pair = [inner, outer];
            for pool in pair {
                allocations
                    .entry(&pool.name)
                    .or_insert_with(|| count_allocations(pool, cluster));
            }
            pair.sort_by_key(|pool| {
                let count = allocations[pool.name.as_str()];
                (count, Reverse(pool.cidr.prefix_len()))
            });
            let [replaced, kept] = pair;
            findings.push(overlap_finding(replaced, kept));
        }
    }
    findings
}

fn overlap_finding(replaced: &Enabled, kept: &Enabled) -> AnyFinding {
    let size = replaced.pool.block_size;
    let kept_size = kept.pool.block_size;
    let mut message = format!(
        "its CIDR {} overlaps {} of pool {}",
        replaced.cidr, kept.cidr, kept.name
    );
    let kind = if size == kept_size {
        message += ", which has the same blockSize, so the pools share their blocks";
        AnyFindingKind::PoolsShareBlocks
    } else {
        message += &format!(
            ", and their block sizes differ ({size} and {kept_size}), so both pools can assign \
             the same address"
        );
        AnyFindingKind::PoolsOverlap
    };
    AnyFinding {
        pools: vec![kept.name.clone()],
        ..pool_finding(kind, &replaced.name, message)
    }
}

/// Counts the allocations in the blocks that a pool recognises as its own.
fn count_allocations(pool: &Enabled, cluster: &Inventory) -> usize {
    cluster
        .blocks()
        .map(|(_, block)| block)
        .filter(|block| block.cidr.prefix_len() == pool.pool.block_size)
        .filter(|block| pool.cidr.contains(&block.cidr))
        .map(|block| block.slots.len())
        .sum()
}

fn can_have_blocks(pool: &Enabled) -> bool {
    BlockOrder::ascending(pool.cidr, pool.pool.block_size)
        .next()
        .is_some()
}

/// Returns the range that must be reserved to keep a pool from creating a block over `block`;
/// `None` if the pool would create no such block.
pub fn contested_range(pool: &Enabled, block: IpNet) -> Option<IpNet> {
    let size = pool.pool.block_size;
    if block.prefix_len() == size || !overlap(block, pool.cidr) {
        return None;
    }
    if block.contains(&pool.cidr) {
        return Some(pool.cidr);
    }
    let range = IpNet::new(block.addr(), size.min(block.prefix_len())).ok()?;
    Some(range.trunc())
}

/// Reports the blocks of another size over which a pool can create its own. Calico creates no block
/// that is entirely reserved.
pub(super) fn blocks_of_other_size(pool: &Enabled, capacity: &Capacity) -> Option<AnyFinding> {
    if !can_have_blocks(pool) {
        return None;
    }
    let is_exposed = |block: &IpNet| {
        contested_range(pool, *block).is_some_and(|range| !capacity.reserved().covers(range))
    };
    let others: Vec<String> = capacity
        .block_values()
        .map(|block| block.cidr.net())
        .filter(is_exposed)
        .map(|block| block.to_string())
        .collect();
    let what = match others.len() {
        0 => return None,
        1 => "block",
        _ => "the blocks",
    };
    let message = format!(
        "has blockSize {}, so it can assign the addresses of {what} {} a second time",
        pool.pool.block_size,
        join_first_names(&others)
    );
    let kind = AnyFindingKind::BlockSizeMismatch;
    Some(pool_finding(kind, &pool.name, message))
}
