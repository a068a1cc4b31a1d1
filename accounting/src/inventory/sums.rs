//! Sums per pool and node, updated incrementally.

use rustc_hash::FxHashMap;

use super::{BlockOwner, CachedBlock, Inventory, NONE};
use crate::facts::NodeId;
use crate::tracker::PoolId;

/// Pool label of blocks that no pool contains.
pub const NO_POOL: &str = "no_ippool";
/// Node label of blocks that do not belong to a node.
pub const NO_AFFINITY: &str = "no_affinity";
/// Node label of allocations without a node attribute.
pub const UNKNOWN_NODE: &str = "unknown_node";

/// Counts for one pool and node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    /// Allocated addresses that are not cooling, by the node that the allocation names.
    pub in_use: u64,
    /// Part of `in_use` that lies in blocks which do not belong to the node. Always 0 for
    /// allocations without a node.
    pub borrowed: u64,
    /// Blocks that the node owns.
    pub blocks: u64,
}

pub(super) type Sums = FxHashMap<(Option<PoolId>, u32), Sum>;

/// Whether a block enters or leaves the sums.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    Add,
    Subtract,
}

impl Direction {
    fn apply(self, total: &mut u64, amount: u64) {
        match self {
            Self::Add => *total += amount,
            Self::Subtract => *total -= amount,
        }
    }
}

impl Inventory {
    /// Returns the non-zero sums per pool and node, in no particular order. `None` stands for no
    /// pool and for no node.
    #[expect(
        clippy::disallowed_methods,
        reason = "documented to be in no particular order; callers insert into ordered maps"
    )]
    pub fn sums(&self) -> impl Iterator<Item = (Option<PoolId>, Option<NodeId>, Sum)> + '_ {
        self.sums
            .iter()
            .map(|((pool, node), sum)| (*pool, super::id(*node).map(NodeId), *sum))
    }

    /// Recomputes the same sums from all blocks, as a consistency check of the incremental ones.
    pub fn recount(&self) -> FxHashMap<(Option<PoolId>, Option<NodeId>), Sum> {
        let mut sums = Sums::default();
        for (_, block) in self.blocks() {
            count(
                &mut sums,
                block,
                self.tracker.pool_of(block.cidr),
                Direction::Add,
            );
        }
        sums.into_iter()
            .map(|((pool, node), sum)| ((pool, super::id(node).map(NodeId)), sum))
            .collect()
    }

    pub(super) fn count_block(
        &mut self,
        block: &CachedBlock,
        pool: Option<PoolId>,
        direction: Direction,
    ) {
        count(&mut self.sums, block, pool, direction);
    }
}

fn count(sums: &mut Sums, block: &CachedBlock, pool: Option<PoolId>, direction: Direction) {
    let owner = if let BlockOwner::Host(node) = block.owner {
        node.0
    } else {
        NONE
    };
    let one_block = Sum {
        blocks: 1,
        ..Sum::default()
    };
    update(sums, pool, owner, one_block, direction);
    for run in block.slots.chunk_by(|a, b| a.node == b.node) {
        let node = run[0].node;
        let in_use = run.len() as u64;
        let is_borrowed = node != NONE && node != owner;
        let addresses = Sum {
            in_use,
            borrowed: if is_borrowed { in_use } else { 0 },
            blocks: 0,
        };
        update(sums, pool, node, addresses, direction);
    }
}

fn update(sums: &mut Sums, pool: Option<PoolId>, node: u32, by: Sum, direction: Direction) {
    let sum = sums.entry((pool, node)).or_default();
    direction.apply(&mut sum.in_use, by.in_use);
    direction.apply(&mut sum.borrowed, by.borrowed);
    direction.apply(&mut sum.blocks, by.blocks);
    if *sum == Sum::default() {
        sums.remove(&(pool, node));
    }
}
