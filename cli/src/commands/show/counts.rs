//! Utilization in the columns of calicoctl, which need no verdicts.

use schemars::JsonSchema;
use serde::Serialize;

use super::pools::{AddressCounts, ORPHANS, PoolRow, pool_name, share};
use crate::output::{Item, Screen, TextTable, number, text as column};

/// Address counts of a pool or block, without verdicts.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RangeCounts {
    /// CIDR of the pool or block.
    pub cidr: String,
    /// All addresses.
    pub capacity: u128,
    /// Allocated addresses, including leaked and cooling ones.
    pub allocated: u128,
    /// Addresses that a reservation covers, allocated or not.
    pub reserved: u128,
    /// Addresses that can be assigned.
    pub available: u128,
}

/// Address counts of a pool and its blocks, without verdicts.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct PoolCounts {
    /// Name of the pool. The last entry contains the blocks that belong to no pool.
    pub name: String,
    /// Address counts.
    #[serde(flatten)]
    pub counts: RangeCounts,
    /// Blocks of the pool, sorted by name.
    pub blocks: Vec<RangeCounts>,
}

impl Item for PoolCounts {
    const KIND: &'static str = "PoolCounts";

    fn name(&self) -> String {
        pool_name(&self.name)
    }
}

impl RangeCounts {
    fn new(cidr: &str, counts: &AddressCounts) -> Self {
        Self {
            cidr: cidr.into(),
            capacity: counts.capacity,
            allocated: counts.in_use + counts.leaked + counts.cooling,
            reserved: counts.reserved,
            available: counts.available,
        }
    }

    fn cells(&self, grouping: &str) -> [String; 6] {
        [
            grouping.into(),
            self.cidr.clone(),
            self.capacity.to_string(),
            share(self.allocated, self.capacity),
            share(self.reserved, self.capacity),
            share(self.available, self.capacity),
        ]
    }
}

impl PoolCounts {
    pub(super) fn new(pool: &PoolRow) -> Self {
        let blocks = pool.blocks.iter().flatten();
        Self {
            name: pool.name.clone(),
            counts: RangeCounts::new(&pool.cidr, &pool.counts),
            blocks: blocks
                .map(|b| RangeCounts::new(&b.cidr, &b.counts))
                .collect(),
        }
    }
}

/// Formats the pools, with or without their blocks.
pub(super) fn text(pools: &[PoolCounts], with_blocks: bool, screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("GROUPING", if with_blocks { 0 } else { 3 }),
        column("CIDR", 0),
        number("IPS TOTAL", 1),
        number("IPS IN USE", 0),
        number("IPS RESERVED", 2),
        number("IPS FREE", 0),
    ]);
    for pool in pools {
        if pool.name != ORPHANS {
            table.row(pool.counts.cells("IP Pool"));
        }
        if !with_blocks {
            continue;
        }
        for block in &pool.blocks {
            table.row(block.cells("Block"));
        }
    }
    table.render(screen)
}
