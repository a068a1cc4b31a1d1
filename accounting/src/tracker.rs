//! Assignment of blocks to pools, and address counts of both.

mod pools_by_cidr;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;

use ipnet::IpNet;

use self::pools_by_cidr::PoolsByCidr;
use crate::prefix_lengths::PrefixLengths;
use crate::set::{AddrSet, Ranges, addr_at, ordinal_of, size};

/// Index of a pool; reused after the pool is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PoolId(pub u32);

/// Address counts of a pool or block. All counts saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// All addresses.
    pub capacity: u128,
    /// Allocated addresses that are not cooling, including host reservations.
    pub in_use: u128,
    /// Released addresses that cannot be assigned yet.
    pub cooling: u128,
    /// Addresses that reservations cover, whether allocated or not.
    pub reserved: u128,
    /// Addresses that can be assigned.
    pub available: u128,
}

impl Counts {
    /// Returns the number of addresses that are not reserved.
    pub fn usable(&self) -> u128 {
        self.capacity.saturating_sub(self.reserved)
    }

    /// Returns the fraction of usable addresses that is not available, or `None` if no address is
    /// usable.
    pub fn fill(&self) -> Option<f64> {
        (self.usable() > 0).then(|| 1.0 - self.available as f64 / self.usable() as f64)
    }
}

/// Number of addresses of the largest supported block.
const MAX_BLOCK_SIZE: u128 = 1 << 16;

/// Usage of a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockUse {
    in_use: u32,
    cooling: u32,
    /// Bit set of the ordinals in the free queue.
    free: Box<[u64]>,
}

impl BlockUse {
    /// Creates the usage of a block from its counts and its free queue. Ordinals outside the block
    /// are ignored.
    pub fn new(cidr: IpNet, in_use: u32, cooling: u32, queue: &[u32]) -> Self {
        let bits = size(cidr).min(MAX_BLOCK_SIZE) as u32;
        let mut free = vec![0u64; bits.div_ceil(64) as usize];
        for &ordinal in queue.iter().filter(|o| **o < bits) {
            free[ordinal as usize / 64] |= 1 << (ordinal % 64);
        }
        Self {
            in_use,
            cooling,
            free: free.into(),
        }
    }

    fn free(&self) -> u128 {
        self.free.iter().map(|w| u128::from(w.count_ones())).sum()
    }

    fn is_free(&self, ordinal: u128) -> bool {
        self.free
            .get((ordinal / 64) as usize)
            .is_some_and(|word| word & (1 << (ordinal % 64)) != 0)
    }

    fn free_between(&self, first: u128, last: u128) -> u128 {
        (first..=last).filter(|o| self.is_free(*o)).count() as u128
    }
}

#[derive(Debug)]
struct Pool {
    name: String,
    cidr: Option<IpNet>,
    class: Option<String>,
}

#[derive(Debug)]
struct Tracked {
    usage: BlockUse,
    pool: Option<PoolId>,
}

/// A block that moved to another pool: its CIDR, the old pool and the new pool.
pub type Moved = (IpNet, Option<PoolId>, Option<PoolId>);

/// Tracks blocks, pools and reservations, and counts their addresses.
///
/// A block belongs to the most specific pool that contains the whole block; among equally specific
/// pools, to the first by name. Its free addresses are available in every pool that contains it.
///
/// *Reserved classes* are additional reserved addresses for some of the pools. They affect only the
/// counts: the allocator must skip such addresses by other means.
///
/// Where blocks overlap, an address counts as available once, in the smallest block that contains
/// the address, and only if the address is free in all of these blocks.
#[derive(Debug, Default)]
pub struct Tracker {
    pools: Vec<Option<Pool>>,
    pool_ids: BTreeMap<String, PoolId>,
    pools_by_cidr: PoolsByCidr,
    blocks: BTreeMap<IpNet, Tracked>,
    lengths: PrefixLengths,
    /// Blocks that overlap another block, which is a misconfiguration of the cluster.
    overlapping: BTreeSet<IpNet>,
    reservations: BTreeMap<String, AddrSet>,
    extra: BTreeMap<String, AddrSet>,
    /// Addresses reserved in all pools. `by_class` adds the addresses of each reserved class to
    /// these.
    reserved: Ranges,
    by_class: BTreeMap<String, Ranges>,
}

impl Tracker {
    /// Adds or changes a pool. A pool without a CIDR contains no blocks. Returns the blocks that
    /// moved to another pool.
    pub fn put_pool(&mut self, name: &str, cidr: Option<IpNet>) -> Vec<Moved> {
        let id = match self.pool_ids.get(name) {
            Some(id) => *id,
            None => self.new_pool(name),
        };
        self.set_pool_cidr(id, cidr)
    }

    /// Removes a pool. Returns the blocks that moved to another pool.
    pub fn remove_pool(&mut self, name: &str) -> Vec<Moved> {
        let Some(id) = self.pool_ids.remove(name) else {
            return Vec::new();
        };
        let moved = self.set_pool_cidr(id, None);
        self.pools[id.0 as usize] = None;
        moved
    }

    /// Sets the reserved class of a pool; `None` removes the pool from its class.
    pub fn set_class(&mut self, pool: &str, class: Option<&str>) {
        if let Some(id) = self.pool_ids.get(pool)
            && let Some(pool) = &mut self.pools[id.0 as usize]
        {
            pool.class = class.map(Into::into);
        }
    }

    /// Sets the additional reserved addresses of a class; an empty set removes the class.
    pub fn set_extra_reserved(&mut self, class: &str, set: AddrSet) {
        if set.is_empty() {
            self.extra.remove(class);
        } else {
            self.extra.insert(class.into(), set);
        }
        self.join_reserved();
    }

    /// Adds or changes a reservation.
    pub fn put_reservation(&mut self, name: &str, set: AddrSet) {
        self.reservations.insert(name.into(), set);
        self.join_reserved();
    }

    /// Removes a reservation.
    pub fn remove_reservation(&mut self, name: &str) {
        if self.reservations.remove(name).is_some() {
            self.join_reserved();
        }
    }

    /// Adds or changes a block.
    pub fn put_block(&mut self, cidr: IpNet, usage: BlockUse) {
        let known = self.blocks.get(&cidr).map(|b| b.pool);
        let pool = known.unwrap_or_else(|| self.pools_by_cidr.best_for(cidr));
        self.blocks.insert(cidr, Tracked { usage, pool });
        if known.is_none() {
            self.lengths.add(cidr);
            let others: Vec<IpNet> = self.overlapped_by(cidr).collect();
            if !others.is_empty() {
                self.overlapping.extend(others);
                self.overlapping.insert(cidr);
            }
        }
    }

    /// Removes a block.
    pub fn remove_block(&mut self, cidr: IpNet) {
        if self.blocks.remove(&cidr).is_none() {
            return;
        }
        self.lengths.remove(cidr);
        if self.overlapping.remove(&cidr) {
            let others: Vec<IpNet> = self.overlapped_by(cidr).collect();
            for other in others {
                if self.overlapped_by(other).next().is_none() {
                    self.overlapping.remove(&other);
                }
            }
        }
    }

    /// Returns whether a block overlaps another one.
    #[doc(hidden)]
    pub fn overlaps(&self, cidr: IpNet) -> bool {
        self.overlapping.contains(&cidr)
    }

    /// Returns the other blocks that overlap `cidr`, which need not be a tracked block.
    pub(crate) fn overlapped_by(&self, cidr: IpNet) -> impl Iterator<Item = IpNet> + '_ {
        self.blocks_around(cidr).chain(self.blocks_inside(cidr))
    }

    /// Returns the other blocks that contain `cidr`.
    fn blocks_around(&self, cidr: IpNet) -> impl Iterator<Item = IpNet> + '_ {
        self.lengths
            .in_family_of(cidr.network())
            .take_while(move |length| *length < cidr.prefix_len())
            .filter_map(move |length| IpNet::new(cidr.network(), length).ok())
            .map(|net| net.trunc())
            .filter(|net| self.blocks.contains_key(net))
    }

    /// Returns the other blocks that `cidr` contains.
    fn blocks_inside(&self, cidr: IpNet) -> impl Iterator<Item = IpNet> + '_ {
        // CIDRs are ordered so that the blocks inside a block directly follow it.
        self.blocks
            .range((Bound::Excluded(cidr), Bound::Unbounded))
            .map(|(other, _)| *other)
            .take_while(move |other| cidr.contains(other))
    }

    /// Returns the blocks that `cidr` contains, also one that equals it.
    fn blocks_within(&self, cidr: IpNet) -> impl Iterator<Item = IpNet> + '_ {
        let cidr = cidr.trunc();
        let equal = self.blocks.contains_key(&cidr).then_some(cidr);
        equal.into_iter().chain(self.blocks_inside(cidr))
    }

    /// Returns the blocks that have an address in common with `cidr`.
    fn blocks_touching(&self, cidr: IpNet) -> impl Iterator<Item = IpNet> + '_ {
        self.blocks_around(cidr).chain(self.blocks_within(cidr))
    }

    /// Returns the number of available addresses that count for a block which overlaps other
    /// blocks.
    fn available_of_overlapping(&self, cidr: IpNet, usage: &BlockUse, reserved: &Ranges) -> u128 {
        let inside: Ranges = self.blocks_inside(cidr).collect();
        let outside: Vec<(IpNet, &BlockUse)> = self
            .blocks_around(cidr)
            .filter_map(|net| Some((net, &self.blocks.get(&net)?.usage)))
            .collect();
        let free = (0..size(cidr).min(MAX_BLOCK_SIZE))
            .filter(|ordinal| usage.is_free(*ordinal))
            .filter_map(|ordinal| addr_at(cidr, ordinal));
        let everywhere = |ip: &IpAddr| {
            outside.iter().all(|(net, usage)| {
                ordinal_of(*net, *ip).is_some_and(|ordinal| usage.is_free(ordinal))
            })
        };
        free.filter(|ip| !inside.contains(*ip) && !reserved.contains(*ip))
            .filter(everywhere)
            .count() as u128
    }

    /// Returns the pool of a block.
    pub fn pool_of(&self, block: IpNet) -> Option<PoolId> {
        self.blocks.get(&block)?.pool
    }

    /// Returns the name of a pool.
    pub fn pool_name(&self, pool: PoolId) -> &str {
        self.pools[pool.0 as usize]
            .as_ref()
            .map_or("", |p| p.name.as_str())
    }

    /// Returns the pools by name, each with its CIDR if valid.
    pub fn pools(&self) -> impl Iterator<Item = (&str, PoolId, Option<IpNet>)> {
        self.pool_ids
            .iter()
            .map(|(name, id)| (name.as_str(), *id, self.pool_cidr(*id)))
    }

    fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.pools.get(id.0 as usize)?.as_ref()
    }

    fn pool_cidr(&self, id: PoolId) -> Option<IpNet> {
        self.pool(id)?.cidr
    }

    /// Returns the blocks by CIDR, each with its pool.
    pub fn blocks(&self) -> impl Iterator<Item = (IpNet, Option<PoolId>)> + '_ {
        self.blocks.iter().map(|(cidr, b)| (*cidr, b.pool))
    }

    /// Returns the blocks of a pool.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn blocks_of(&self, pool: PoolId) -> impl Iterator<Item = IpNet> + '_ {
        self.blocks_in_range_of(pool)
            .filter(move |block| self.pool_of(*block) == Some(pool))
    }

    /// Returns the blocks that a pool contains, including those that belong to another pool.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn blocks_in_range_of(&self, pool: PoolId) -> impl Iterator<Item = IpNet> + '_ {
        self.pool_cidr(pool)
            .into_iter()
            .flat_map(|cidr| self.blocks_within(cidr))
    }

    /// Returns the number of available addresses of a pool that are in existing blocks.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn claimed_available(&self, pool: PoolId) -> u128 {
        let reserved = self.reserved_for(Some(pool));
        self.blocks_in_range_of(pool)
            .map(|cidr| {
                self.count_block(cidr, &self.blocks[&cidr], reserved)
                    .available
            })
            .sum()
    }

    /// Returns the address counts of a block.
    pub fn block_counts(&self, cidr: IpNet) -> Option<Counts> {
        let block = self.blocks.get(&cidr)?;
        Some(self.count_block(cidr, block, self.reserved_for(block.pool)))
    }

    fn count_block(&self, cidr: IpNet, block: &Tracked, reserved: &Ranges) -> Counts {
        let mut counts = Counts {
            capacity: size(cidr),
            in_use: block.usage.in_use.into(),
            cooling: block.usage.cooling.into(),
            reserved: 0,
            available: block.usage.free(),
        };
        let base = crate::set::number(cidr.network());
        for (first, last) in reserved.within(cidr) {
            counts.reserved = counts
                .reserved
                .saturating_add((last - first).saturating_add(1));
            counts.available -= block.usage.free_between(first - base, last - base);
        }
        if self.overlapping.contains(&cidr) {
            counts.available = self.available_of_overlapping(cidr, &block.usage, reserved);
        }
        counts
    }

    /// Returns the number of reserved addresses of a pool.
    pub fn pool_reserved(&self, pool: PoolId) -> u128 {
        self.pool_cidr(pool)
            .map_or(0, |cidr| self.reserved_for(Some(pool)).count_in(cidr))
    }

    /// Returns the address counts of a pool. They cover its whole CIDR, including ranges without
    /// blocks.
    pub fn pool_counts(&self, pool: PoolId) -> Counts {
        let Some(cidr) = self.pool_cidr(pool) else {
            return Counts::default();
        };
        let reserved = self.reserved_for(Some(pool));
        let mut counts = Counts {
            capacity: size(cidr),
            reserved: self.pool_reserved(pool),
            ..Counts::default()
        };
        for net in self.blocks_within(cidr) {
            let block = &self.blocks[&net];
            let of_block = self.count_block(net, block, reserved);
            counts.available += of_block.available;
            if block.pool == Some(pool) {
                counts.in_use += of_block.in_use;
                counts.cooling += of_block.cooling;
            }
        }
        counts.available = counts
            .available
            .saturating_add(self.count_outside_blocks(cidr, reserved));
        counts
    }

    /// Returns the number of addresses of a pool that are neither reserved nor part of any block.
    fn count_outside_blocks(&self, cidr: IpNet, reserved: &Ranges) -> u128 {
        let reserved = reserved
            .within(cidr)
            .flat_map(|(first, last)| to_nets(cidr, first, last));
        let taken: Ranges = reserved.chain(self.blocks_touching(cidr)).collect();
        size(cidr).saturating_sub(taken.count_in(cidr))
    }

    /// Returns how many blocks of this prefix length can still be claimed in a pool: ranges that
    /// overlap no existing block and are not completely reserved.
    pub fn blocks_unclaimed(&self, pool: PoolId, prefix: u8) -> u128 {
        let Some(cidr) = self.pool_cidr(pool) else {
            return 0;
        };
        if prefix < cidr.prefix_len() || prefix > cidr.max_prefix_len() {
            return 0;
        }
        let block_size = 1_u128
            .checked_shl(u32::from(cidr.max_prefix_len() - prefix))
            .unwrap_or(u128::MAX);
        // A smaller block makes the whole range around it unusable.
        let widen = |net: IpNet| {
            IpNet::new(net.network(), prefix.min(net.prefix_len())).map_or(net, |n| n.trunc())
        };
        let existing = self.blocks_touching(cidr).map(widen);
        // Only blocks that lie completely in a reserved range are excluded.
        let fully_reserved =
            self.reserved_for(Some(pool))
                .within(cidr)
                .filter_map(|(first, last)| {
                    let start = first.checked_next_multiple_of(block_size)?;
                    let end = (last.checked_add(1)? / block_size).checked_mul(block_size)?;
                    (start < end).then(|| to_nets(cidr, start, end - 1))
                });
        let taken: Ranges = fully_reserved.flatten().chain(existing).collect();
        (size(cidr) / block_size).saturating_sub(taken.count_in(cidr) / block_size)
    }

    fn new_pool(&mut self, name: &str) -> PoolId {
        let free = self.pools.iter().position(Option::is_none);
        let at = free.unwrap_or_else(|| {
            self.pools.push(None);
            self.pools.len() - 1
        });
        self.pools[at] = Some(Pool {
            name: name.into(),
            cidr: None,
            class: None,
        });
        let id = PoolId(at as u32);
        self.pool_ids.insert(name.into(), id);
        id
    }

    /// Changes the CIDR of a pool. Only blocks within the old or the new one can move.
    fn set_pool_cidr(&mut self, id: PoolId, new: Option<IpNet>) -> Vec<Moved> {
        let pool = self.pools[id.0 as usize].as_mut();
        let Some(pool) = pool.filter(|pool| pool.cidr != new) else {
            return Vec::new();
        };
        let old = std::mem::replace(&mut pool.cidr, new);
        if let Some(old) = old {
            self.pools_by_cidr.remove(old, &pool.name);
        }
        if let Some(new) = new {
            self.pools_by_cidr.insert(new, &pool.name, id);
        }
        let cidrs = old.into_iter().chain(new);
        let blocks = cidrs.flat_map(|cidr| self.blocks_within(cidr)).collect();
        self.reassign(blocks)
    }

    fn reassign(&mut self, blocks: BTreeSet<IpNet>) -> Vec<Moved> {
        let mut moved = Vec::new();
        for cidr in blocks {
            let from = self.pool_of(cidr);
            let to = self.pools_by_cidr.best_for(cidr);
            if to != from {
                moved.push((cidr, from, to));
                if let Some(block) = self.blocks.get_mut(&cidr) {
                    block.pool = to;
                }
            }
        }
        moved
    }

    fn reserved_for(&self, pool: Option<PoolId>) -> &Ranges {
        pool.and_then(|id| self.pool(id))
            .and_then(|pool| pool.class.as_ref())
            .and_then(|c| self.by_class.get(c))
            .unwrap_or(&self.reserved)
    }

    fn join_reserved(&mut self) {
        let everybody = || self.reservations.values().flat_map(AddrSet::nets);
        self.reserved = everybody().collect();
        self.by_class = self
            .extra
            .iter()
            .map(|(class, set)| (class.clone(), everybody().chain(set.nets()).collect()))
            .collect();
    }
}

/// Converts a range to CIDRs of the same address family as `family`.
fn to_nets(family: IpNet, first: u128, last: u128) -> Vec<IpNet> {
    match family {
        IpNet::V4(_) => {
            let a = (first as u32).into();
            let b = (last as u32).into();
            ipnet::Ipv4Subnets::new(a, b, 0).map(IpNet::V4).collect()
        }
        IpNet::V6(_) => ipnet::Ipv6Subnets::new(first.into(), last.into(), 0)
            .map(IpNet::V6)
            .collect(),
    }
}

#[cfg(test)]
mod tests;
