//! What pools have to offer to any host, counted without visiting the blocks that do not exist.
//!
//! Unclaimed blocks that lie between two existing blocks or reservations are all alike. One block
//! of such a run is examined and multiplied, so a large pool costs no more than a small pool. Each
//! pool is counted once, and a node then only subtracts its own blocks.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::set::{Ranges, number};
use ipnet::IpNet;

use super::claim::{free_when_new, may_take_over};
use super::state::Assignment;
use super::take::with_cooled_freed;
use crate::block_index::BlockIndex;
use crate::clock::Time;
use crate::ids::BlockCidr;
use crate::model::BlockKind;
use crate::order::BlockOrder;
use crate::pools::Enabled;
use crate::store::Row;

/// A number of blocks, and their addresses that can be assigned.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub(super) blocks: u128,
    pub(super) addresses: u128,
}

impl Amount {
    pub(super) fn add(&mut self, blocks: u128, each: u32) {
        self.blocks = self.blocks.saturating_add(blocks);
        let addresses = blocks.saturating_mul(each.into());
        self.addresses = self.addresses.saturating_add(addresses);
    }
}

/// Neighbouring blocks of a pool, by index, with the same number of addresses to assign.
#[derive(Clone, Copy, Debug)]
struct Run {
    first: u128,
    /// Index after the last block.
    end: u128,
    each: u32,
}

/// Blocks of one pool that can be claimed.
#[derive(Debug)]
pub(super) struct Stock {
    pub(super) pool: Enabled,
    ascending: BlockOrder,
    /// In ascending order.
    runs: Vec<Run>,
    pub(super) all: Amount,
}

impl Stock {
    fn new(pool: &Enabled) -> Self {
        Self {
            pool: pool.clone(),
            ascending: BlockOrder::ascending(pool.cidr, pool.pool.block_size),
            runs: Vec::new(),
            all: Amount::default(),
        }
    }

    /// Returns the blocks that do not exist yet, and overlap none of `claimed` or of `earlier`.
    fn unclaimed(
        assignment: &Assignment<'_>,
        pool: &Enabled,
        claimed: &Ranges,
        earlier: &[Self],
    ) -> Self {
        let mut stock = Self::new(pool);
        let order = stock.ascending.clone();
        let occupied = assignment.index().occupied();
        let reserved = &assignment.snapshot.reserved;
        let sets = [occupied, reserved, claimed].into_iter();
        let spans = sets
            .flat_map(|set| set.within(pool.cidr))
            .chain(earlier.iter().flat_map(Self::spans));
        let edge_blocks =
            spans.flat_map(|(first, last)| [order.index_of(first), order.index_of(last)]);
        // Between two cuts, no set begins or ends, so the first block stands for all.
        let cuts = edge_blocks.flat_map(|index| [index, index.saturating_add(1)]);
        let mut cuts: Vec<u128> = cuts.filter(|index| *index < order.blocks()).collect();
        cuts.extend([0, order.blocks()]);
        cuts.sort_unstable();
        cuts.dedup();
        for (&first, &end) in cuts.iter().zip(&cuts[1..]) {
            let is_taken = |net| {
                occupied.overlaps(net)
                    || claimed.overlaps(net)
                    || earlier.iter().any(|other| other.overlaps(net))
            };
            let block = order.block(first).filter(|cidr| !is_taken(cidr.net()));
            let each = block.map_or(0, |cidr| free_when_new(assignment, cidr));
            if each > 0 {
                stock.push(Run { first, end, each });
            }
        }
        stock
    }

    fn push(&mut self, run: Run) {
        self.all.add(run.end - run.first, run.each);
        match self.runs.last_mut() {
            Some(last) if last.end == run.first && last.each == run.each => last.end = run.end,
            _ => self.runs.push(run),
        }
    }

    /// Returns the first and the last address of each run.
    fn spans(&self) -> impl Iterator<Item = (u128, u128)> {
        self.runs.iter().filter_map(|run| {
            let first = self.ascending.block(run.first)?.net().network();
            let last = self.ascending.block(run.end - 1)?.net().broadcast();
            Some((number(first), number(last)))
        })
    }

    /// Returns the runs that end after the block with this index.
    fn runs_from(&self, index: u128) -> &[Run] {
        &self.runs[self.runs.partition_point(|run| run.end <= index)..]
    }

    fn overlaps(&self, net: IpNet) -> bool {
        let index = |ip| self.ascending.index_of(number(ip));
        let next = self.runs_from(index(net.network())).first();
        ipam_accounting::set::overlap(self.pool.cidr, net)
            && next.is_some_and(|run| run.first <= index(net.broadcast()))
    }

    /// Returns the index of a block of this stock, and its addresses.
    fn find(&self, cidr: BlockCidr) -> Option<(u128, u32)> {
        if !self.pool.cidr.contains(&cidr.net()) {
            return None;
        }
        let index = self.ascending.index_of(number(cidr.net().network()));
        let run = self.runs_from(index).first()?;
        let is_here = run.first <= index && self.ascending.block(index) == Some(cidr);
        is_here.then_some((index, run.each))
    }

    /// Adds at most `most` blocks to `taken`, in the order of a host that begins at the index
    /// `start`, and passes over `except`. Returns whether any are left.
    pub(super) fn take(
        &self,
        start: impl FnOnce() -> u128,
        most: u128,
        except: &[BlockCidr],
        taken: &mut Amount,
    ) -> bool {
        let except: BTreeMap<u128, u32> = except.iter().filter_map(|c| self.find(*c)).collect();
        let blocks = self.all.blocks - except.len() as u128;
        if blocks <= most {
            let passed: u128 = except.values().map(|each| u128::from(*each)).sum();
            taken.blocks += blocks;
            taken.addresses += self.all.addresses - passed;
            return false;
        }
        let start = start();
        let from_start = self.runs_from(start).iter().map(|run| Run {
            first: run.first.max(start),
            ..*run
        });
        let before_start = self
            .runs
            .iter()
            .take_while(|run| run.first < start)
            .map(|run| Run {
                end: run.end.min(start),
                ..*run
            });
        let mut left = most;
        for Run { first, end, each } in from_start.chain(before_start) {
            let blocks = left.min(end - first - except.range(first..end).count() as u128);
            taken.add(blocks, each);
            left -= blocks;
            if left == 0 {
                break;
            }
        }
        true
    }
}

/// What a list of pools offers to a host that has no block in them.
#[derive(Debug)]
pub(super) struct Supply {
    /// For each pool, the blocks that do not exist yet.
    pub(super) unclaimed: Vec<Stock>,
    /// For each pool, the empty blocks that may be taken over.
    pub(super) empty: Vec<Stock>,
    /// Free addresses in all other blocks.
    pub(super) lendable: u128,
    /// Addresses that would be free without the reservations.
    pub(super) reserved: u128,
}

impl Supply {
    /// Counts pools that are tried in this order. The host claims `claimed` before all others.
    pub(super) fn count(
        assignment: &Assignment<'_>,
        pools: &[Enabled],
        claimed: &[BlockCidr],
        takes_over: bool,
        now: Time,
    ) -> Self {
        let mut supply = Self {
            unclaimed: Vec::new(),
            empty: pools.iter().map(Stock::new).collect(),
            lendable: 0,
            reserved: 0,
        };
        let index = assignment.index();
        let reserved = &assignment.snapshot.reserved;
        let claimed = claimed.iter().map(|cidr| cidr.net()).collect();
        for pool in pools {
            let stock = Stock::unclaimed(assignment, pool, &claimed, &supply.unclaimed);
            supply.unclaimed.push(stock);
        }
        let nets: Vec<IpNet> = pools.iter().map(|pool| pool.cidr).collect();
        let nets = IpNet::aggregate(&nets);
        let counts = nets.iter().map(|net| reserved.count_in(*net));
        supply.reserved = counts.fold(0, u128::saturating_add);
        let blocks: BTreeSet<_> = nets.iter().flat_map(|n| index.overlapping(*n)).collect();
        for row in blocks.into_iter().filter_map(|cidr| index.get(cidr)) {
            let block = &row.value;
            if reserved.overlaps(row.key.net()) {
                let free = block.unallocated.len() as u32 - block.free(reserved);
                let allocated = block.reserved(reserved).saturating_sub(free);
                supply.reserved = supply.reserved.saturating_sub(allocated.into());
            }
            let state = assignment.availability(block, now);
            let is_spare = takes_over && state.has_room && state.is_empty;
            let taken_over_for = if is_spare {
                supply
                    .empty
                    .iter()
                    .position(|stock| may_take_over(assignment, &stock.pool, row, now))
            } else {
                None
            };
            match taken_over_for {
                Some(at) => {
                    let stock = &mut supply.empty[at];
                    let first = stock.ascending.index_of(number(row.key.net().network()));
                    let end = first + 1;
                    let each = free_when_new(assignment, row.key);
                    stock.push(Run { first, end, each });
                }
                None if supply.lends(index, row.key) => {
                    supply.lendable += free_addresses(assignment, row, now)
                }
                None => {}
            }
        }
        supply
    }

    /// Returns whether the free addresses of a block are part of [`Self::lendable`].
    pub(super) fn lends(&self, index: &BlockIndex, cidr: BlockCidr) -> bool {
        let stocks = || self.empty.iter();
        stocks().any(|stock| stock.pool.cidr.contains(&cidr.net()))
            && stocks().all(|stock| stock.find(cidr).is_none())
            && index.is_separate(cidr)
    }

    /// Returns the number of all addresses that some host can get.
    pub(super) fn free(&self) -> u128 {
        let stocks = self.unclaimed.iter().chain(&self.empty);
        stocks.fold(self.lendable, |sum, s| sum.saturating_add(s.all.addresses))
    }
}

/// Returns how many addresses an existing block has to assign.
pub(super) fn free_addresses(assignment: &Assignment<'_>, row: &Row<BlockKind>, now: Time) -> u128 {
    let block = &row.value;
    let reserved = &assignment.snapshot.reserved;
    let free = if block.may_assign().is_err() {
        0
    } else if block.attributes.iter().any(|a| a.released_at.is_some()) {
        with_cooled_freed(block, now, assignment).free(reserved)
    } else if reserved.overlaps(row.key.net()) {
        block.free(reserved)
    } else {
        block.unallocated.len() as u32
    };
    free.into()
}
