//! Compares block sizes for a pool that does not exist yet.

use std::collections::BTreeSet;

use futures::executor::block_on;
use ipam::MemStore;
use ipam::capacity::Capacity;
use ipam::pools::Family;
use ipam_accounting::plural::readable;
use ipam_diagnosis::default_pool;
use ipam_diagnosis::placement::Shortfall;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

use super::args::{SimulateArgs, check_block_size, check_size};
use super::changes::reserve;
use super::figures::PoolFigures;
use super::plan::{Plan, preference, remark};
use super::planned_pool::{POOL, PlannedPool};
use crate::Error;
use crate::output::{CommandResult, Item, Screen, TextTable, number, text as column};

/// What a planned cluster looks like with one block size.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BlockSizePlan {
    /// Number of addresses in a block.
    pub addresses_per_block: u32,
    /// How many such nodes fit without borrowing.
    pub max_nodes: u128,
    /// Pods that get no address.
    pub pods_without_address: usize,
    /// Whether this is the block size to choose.
    pub recommended: bool,
    /// The pool with all nodes and pods.
    #[serde(flatten)]
    pub pool: PoolFigures,
    /// The first node that cannot get an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<Shortfall>,
}

impl Item for BlockSizePlan {
    const KIND: &'static str = "BlockSizePlan";

    fn name(&self) -> String {
        String::new()
    }
}

impl BlockSizePlan {
    fn serves(&self) -> bool {
        self.first_failure.is_none()
    }
}

/// A planned cluster in a pool with a given CIDR.
struct Comparison<'a> {
    args: &'a SimulateArgs,
    plan: Plan,
    cidr: IpNet,
}

impl Comparison<'_> {
    /// Returns the block sizes to compare: those of the options, or else from 8 addresses on.
    fn sizes(&self) -> Result<BTreeSet<u8>, Error> {
        let given = &self.args.block_size;
        if !given.is_empty() {
            let checked = |size| check_block_size(self.cidr, size).map(|()| size);
            return given.iter().map(|(_, n)| checked(*n)).collect();
        }
        let address_bits = self.cidr.max_prefix_len();
        let pool_bits = address_bits - self.cidr.prefix_len();
        let most_bits = self.plan.most_bits().min(pool_bits);
        let host_bits = most_bits.min(3)..=most_bits;
        Ok(host_bits.map(|bits| address_bits - bits).collect())
    }

    fn try_block_size(&self, empty: &Capacity, size: u8) -> BlockSizePlan {
        let mut capacity = empty.clone();
        capacity.put_pool(POOL, default_pool(self.cidr, size));
        let pool = PlannedPool {
            plan: &self.plan,
            cidr: self.cidr,
            reserved: &self.args.reserve,
            capacity,
        };
        pool.count()
    }

    fn text(&self, rows: &[BlockSizePlan], screen: &Screen) -> String {
        let mut table = TextTable::new([
            number("BLOCK SIZE", 0),
            number("ADDRESSES", 4),
            number("MAX NODES", 0),
            number("FILL", 5),
            number("FREE BLOCKS", 3),
            number("BORROWED", 2),
            number("ROUTES", 1),
            number("UNSERVED", 0),
            column("NOTE", 1),
        ]);
        for row in rows {
            table.row([
                row.pool.block_size.to_string(),
                row.addresses_per_block.to_string(),
                readable(row.max_nodes),
                row.pool.fill_text(),
                readable(row.pool.free_blocks),
                row.pool.borrowed.to_string(),
                row.pool.routes.to_string(),
                row.pods_without_address.to_string(),
                remark(row.addresses_per_block, row.recommended),
            ]);
        }
        let head = format!("{} for {}:", self.cidr, self.plan.describe());
        let mut out = format!("{}\n{}\n", screen.fold(&head, 0), table.render(screen));
        // One failure stands for all: the table shows which other sizes fail.
        let failing = rows.iter().filter(|row| !row.serves());
        if let Some(row) = failing.min_by_key(|row| preference(row.addresses_per_block))
            && let Some(first) = &row.first_failure
        {
            let size = row.pool.block_size;
            out += &screen.fold(&format!("With block size {size}, {}.", first.describe()), 0);
        }
        out + &screen.fold(&self.advice(rows), 0)
    }

    /// Names the block size to choose, and a larger pool if this one is too small.
    fn advice(&self, rows: &[BlockSizePlan]) -> String {
        let verdict = match rows.iter().find(|row| row.recommended) {
            Some(best) if best.pool.borrowed == 0 => {
                return format!(
                    "Use block size {}. Every pod then gets an address without borrowing.",
                    best.pool.block_size
                );
            }
            Some(best) => format!(
                "Use block size {}. Every pod then gets an address, but nodes must borrow \
                 addresses from each other.",
                best.pool.block_size
            ),
            None => "No block size gives every pod an address.".into(),
        };
        let needed = self.plan.recommended(&self.args.block_size);
        match needed.map(|pool| pool.of(Family::of(self.cidr))) {
            Some(pool) if pool.prefix_length < self.cidr.prefix_len() => format!(
                "{verdict} These nodes need a /{} pool with block size {}.",
                pool.prefix_length, pool.block_size
            ),
            _ => verdict,
        }
    }
}

/// Marks the block size that serves every pod with the least borrowing.
fn recommend(rows: &mut [BlockSizePlan]) {
    let serving = rows.iter_mut().filter(|row| row.serves());
    let best = serving.min_by_key(|row| (row.pool.borrowed, preference(row.addresses_per_block)));
    if let Some(best) = best {
        best.recommended = true;
    }
}

/// Runs the command without a cluster.
pub(super) fn run(args: &SimulateArgs, cidr: IpNet) -> Result<CommandResult, Error> {
    let plan = Plan::from_args(args)?;
    let comparison = Comparison { args, plan, cidr };
    let plan = &comparison.plan;
    let sizes = comparison.sizes()?;
    for size in &sizes {
        check_size(
            plan.nodes,
            plan.pods,
            cidr.max_prefix_len() - size,
            &plan.config,
        )?;
    }
    let empty = block_on(Capacity::read(&MemStore::new(), Vec::new()))?;
    let mut empty = empty.with_config(plan.config.clone());
    reserve(&mut empty, &args.reserve, &[cidr])?;
    let try_size = |size| comparison.try_block_size(&empty, size);
    let mut rows: Vec<BlockSizePlan> = sizes.into_iter().map(try_size).collect();
    recommend(&mut rows);
    let text = |screen: &Screen| comparison.text(&rows, screen);
    Ok(CommandResult {
        text: args.output.render(&rows, text)?,
        problems: !rows.iter().any(BlockSizePlan::serves),
    })
}
