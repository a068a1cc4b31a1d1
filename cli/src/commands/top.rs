//! The command `top`: shows which nodes, namespaces or pools use the most addresses, and how much
//! capacity is unusable.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use ipam::pools::{Enabled, Family, enabled};
use ipam_accounting::inventory::{BlockOwner, CachedBlock, Slot};
use ipam_accounting::{Counts, Evidence as _, Inventory, Verdict, judge};
use ipam_inspect::opt_outs::namespace_of;
use ipam_objects::text::{integer, percent};
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::{CommonArgs, NamespaceArgs};
use crate::output::{CommandResult, Item, Screen, TextTable, WIDE, number, text as column};
use crate::snapshot::{About, LEAK_COUNTS, Leaks, Loaded, Order, Read};
use crate::watch::{WatchArgs, watched};

/// Arguments of `top`.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// How to group the addresses.
    #[arg(value_enum, value_name = "KIND")]
    pub by: Grouping,

    /// Number of entries to show; 0 shows all.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = integer::<usize>)]
    pub limit: usize,

    /// Which addresses to count.
    #[command(flatten)]
    pub scope: NamespaceArgs,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs,

    /// Repetition.
    #[command(flatten)]
    pub watch: WatchArgs,
}

/// What `top` counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Grouping {
    /// Addresses by node.
    #[value(aliases = ["node", "no"])]
    Nodes,
    /// Addresses by namespace.
    #[value(aliases = ["namespace", "ns"])]
    Namespaces,
    /// Addresses by pool.
    #[value(aliases = ["pool", "ippool", "ippools"])]
    Pools,
}

/// Address usage of a node, namespace or pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Usage {
    /// `node`, `namespace` or `ippool`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// Name of the node, namespace or pool.
    pub name: String,
    /// Allocated addresses, including leaked ones.
    pub allocated: u128,
    /// Leaked addresses.
    pub leaked: u128,
    /// Percentage of the usable addresses that are not available. The usable addresses are those of
    /// the pool, or of the node's blocks, without reserved ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fill: Option<u8>,
    /// Blocks of the node or pool.
    pub blocks: u128,
    /// Free addresses in the node's blocks, or in all blocks within the pool's range.
    pub free: u128,
    /// Percentage of the pool's free addresses that are in existing blocks. Near 100, new nodes
    /// must borrow addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fragmentation: Option<u8>,
    /// Free addresses that no other node, or no node at all, can use.
    pub stranded: u128,
    /// Why the free addresses are stranded.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub reason: &'static str,
}

impl Item for Usage {
    const KIND: &'static str = "Usage";

    fn name(&self) -> String {
        format!("{}/{}", self.kind, self.name)
    }
}

/// Reasons why free addresses are stranded, the most severe first.
const DEPARTED: &str = "the node has departed, but keeps its blocks";
const UNUSABLE: &str = "the pool is not enabled";
const STRICT: &str = "strictAffinity is true, so only the node itself can use its blocks";

/// Counts the addresses of all nodes, namespaces or pools, the largest first. If `scope` selects a
/// namespace, only its addresses are counted, and no blocks.
pub(crate) fn usage(loaded: &Loaded, by: Grouping, scope: &NamespaceArgs) -> Vec<Usage> {
    let cache = &loaded.cache;
    let pools = loaded.pools();
    let open = [Family::V4, Family::V6]
        .map(|family| enabled(&pools, family))
        .concat();
    let strict = loaded.config().strict_affinity;
    let mut rows = BTreeMap::<String, Usage>::new();
    let mut capacity = BTreeMap::<String, Counts>::new();
    for (_, block) in cache.blocks() {
        let selected = |slot: &&Slot| scope.selects(namespace_of(cache, slot));
        for slot in block.slots.iter().filter(selected) {
            let Some(name) = group_of_allocation(loaded, by, block, slot) else {
                continue;
            };
            let row = rows.entry(name).or_default();
            row.allocated += 1;
            let verdict = judge(&cache.allocation(block, slot), cache);
            row.leaked += u128::from(matches!(verdict, Verdict::Leaked(_)));
        }
        if scope.namespace.is_some() {
            continue;
        }
        let Some(BlockGroup { name, reason }) = group_of_block(cache, by, block, &open, strict)
        else {
            continue;
        };
        let counts = cache.tracker.block_counts(block.cidr).unwrap_or_default();
        let sum = capacity.entry(name.into()).or_default();
        sum.capacity += counts.capacity;
        sum.reserved += counts.reserved;
        sum.available += counts.available;
        let row = rows.entry(name.into()).or_default();
        row.blocks += 1;
        row.free += counts.available;
        if !reason.is_empty() && counts.available > 0 {
            row.stranded += counts.available;
            row.reason = reason;
        }
    }
    if by == Grouping::Pools && scope.namespace.is_none() {
        // A pool also has addresses outside of blocks, and in the blocks of overlapping pools.
        let tracker = &cache.tracker;
        for (name, id, _) in tracker.pools() {
            if tracker.blocks_in_range_of(id).next().is_some() {
                capacity.insert(name.into(), tracker.pool_counts(id));
                rows.entry(name.into()).or_default().free = tracker.claimed_available(id);
            }
        }
    }
    let mut rows: Vec<Usage> = rows
        .into_iter()
        .map(|(name, row)| row.finished(by, name, &capacity))
        .collect();
    rows.sort_by(|a, b| (b.allocated, &a.name).cmp(&(a.allocated, &b.name)));
    rows
}

impl Usage {
    /// Adds the name and the shares. `capacity` has the address counts by name.
    fn finished(self, by: Grouping, name: String, capacity: &BTreeMap<String, Counts>) -> Self {
        let counts = capacity.get(&name);
        let available = counts.map_or(0, |counts| counts.available);
        let fragmented = by == Grouping::Pools && available > 0;
        Self {
            kind: match by {
                Grouping::Nodes => "node",
                Grouping::Namespaces => "namespace",
                Grouping::Pools => "ippool",
            },
            name,
            fill: counts.and_then(Counts::fill).map(percent),
            fragmentation: fragmented.then(|| percent(self.free as f64 / available as f64)),
            ..self
        }
    }
}

/// The node or pool for which a block counts.
struct BlockGroup<'a> {
    name: &'a str,
    /// Why the free addresses of the block are stranded; empty if they are not.
    reason: &'static str,
}

/// Returns the group to which a block belongs.
fn group_of_block<'a>(
    cache: &'a Inventory,
    by: Grouping,
    block: &CachedBlock,
    open: &[Enabled],
    strict: bool,
) -> Option<BlockGroup<'a>> {
    let node = match block.owner {
        BlockOwner::Host(node) => Some(node),
        BlockOwner::Virtual | BlockOwner::Nobody => None,
    };
    let departed = node.is_some_and(|node| cache.node(node).is_absent());
    match by {
        Grouping::Nodes => {
            let reason = if departed {
                DEPARTED
            } else if strict {
                STRICT
            } else {
                ""
            };
            Some(BlockGroup {
                name: cache.node_text(node?),
                reason,
            })
        }
        Grouping::Pools => {
            let name = cache.pool_text(block.cidr);
            let reason = if !open.iter().any(|pool| pool.cidr.contains(&block.cidr)) {
                UNUSABLE
            } else if departed {
                DEPARTED
            } else {
                ""
            };
            Some(BlockGroup { name, reason })
        }
        Grouping::Namespaces => None,
    }
}

/// Returns the name of the group to which an allocation belongs.
fn group_of_allocation(
    loaded: &Loaded,
    by: Grouping,
    block: &CachedBlock,
    slot: &Slot,
) -> Option<String> {
    let cache = &loaded.cache;
    match by {
        Grouping::Nodes => slot.node().map(|node| cache.node_text(node).into()),
        Grouping::Pools => Some(cache.pool_text(block.cidr).into()),
        Grouping::Namespaces => namespace_of(cache, slot).map(Into::into),
    }
}

fn text(rows: &[Usage], all: &[Usage], screen: &Screen) -> String {
    // Namespaces have no blocks, and only pools are fragmented.
    let rank = |has: &dyn Fn(&Usage) -> bool, rank| {
        if all.iter().any(has) { rank } else { WIDE }
    };
    let of_blocks = |n| rank(&|row| row.blocks > 0, n);
    let mut table = TextTable::new([
        column("NAME", 0),
        number("ALLOCATED", 0),
        number("LEAKED", 1),
        number("FILL", of_blocks(2)),
        number("BLOCKS", of_blocks(4)),
        number("FREE IN BLOCKS", of_blocks(3)),
        number("FRAGMENTATION", rank(&|row| row.fragmentation.is_some(), 6)),
        number("STRANDED", of_blocks(3)),
        column("REASON", of_blocks(5)),
    ]);
    let share = |percent: Option<u8>| percent.map_or_else(String::new, |n| format!("{n}%"));
    for row in rows {
        table.row([
            row.name.clone(),
            row.allocated.to_string(),
            row.leaked.to_string(),
            share(row.fill),
            row.blocks.to_string(),
            row.free.to_string(),
            share(row.fragmentation),
            row.stranded.to_string(),
            row.reason.into(),
        ]);
    }
    let largest = all.first().map_or(0, |row| row.allocated);
    let median = all.get(all.len() / 2).map_or(0, |row| row.allocated);
    let shown = if rows.len() < all.len() {
        format!(" ({} shown)", rows.len())
    } else {
        String::new()
    };
    format!(
        "{}\nRows: {}{shown}. The largest ALLOCATED value is {largest}, and the median is \
         {median}.\n{}",
        table.render(screen),
        all.len(),
        stranded_text(all, screen)
    )
}

/// Formats the number of stranded addresses by reason: narrow tables have no column for the reason.
fn stranded_text(all: &[Usage], screen: &Screen) -> String {
    let mut counts = BTreeMap::<&str, u128>::new();
    for row in all.iter().filter(|row| row.stranded > 0) {
        *counts.entry(row.reason).or_default() += row.stranded;
    }
    let line =
        |(reason, n): (&str, u128)| screen.fold(&format!("Stranded addresses: {n} ({reason})."), 0);
    counts.into_iter().map(line).collect()
}

/// Runs the command.
///
/// # Errors
/// The objects cannot be loaded.
pub(crate) fn run(args: &TopArgs) -> Result<CommandResult, Error> {
    watched(&args.watch, || {
        let kinds = LEAK_COUNTS.with(args.scope.kinds());
        let read = Read {
            kinds,
            about: About::Everything,
            order: Order::Any,
            leaks: Leaks::Confirmed,
        };
        let mut loaded = Loaded::read(args.common.input(), read)?;
        loaded.cache.set_time(Some(args.common.now()));
        loaded.note_unknown(&args.scope);
        loaded.note_scope();
        loaded.note_undecodable_blocks();
        let all = usage(&loaded, args.by, &args.scope);
        let shown = match args.limit {
            0 => all.len(),
            limit => limit.min(all.len()),
        };
        let rows = &all[..shown];
        let text = args
            .common
            .output
            .render(rows, |screen| text(rows, &all, screen))?;
        Ok(CommandResult::done(text))
    })
}
