//! Utilization of pools and blocks.

use std::collections::BTreeMap;

use ipam::Owner;
use ipam::assign::LOAD_BALANCER;
use ipam::model::{Affinity, AffinityKind};
use ipam::pools::PoolState;
use ipam_accounting::inventory::{BlockOwner, CachedBlock};
use ipam_accounting::tracker::PoolId;
use ipam_accounting::{Counts, Inventory, Time, judge};
use ipam_objects::names::cidr_name;
use ipam_objects::text::percent;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::{Item, Screen, TextTable, is_zero, number, text as column};
use crate::snapshot::Loaded;

/// Address counts of a block.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BlockRow {
    /// CIDR of the block.
    pub cidr: String,
    /// Owner of the block: `host:` or `virtual:` with a name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// State of the owner's affinity: `confirmed`, `pending`, `pendingDeletion` or `missing`.
    pub affinity: &'static str,
    /// Time at which the block was claimed, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claimed_at: Option<String>,
    /// Address counts.
    #[serde(flatten)]
    pub counts: AddressCounts,
    #[serde(skip)]
    claimed: Option<Time>,
    #[serde(skip)]
    net: IpNet,
}

/// Number of addresses in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AddressCounts {
    /// All addresses.
    pub capacity: u128,
    /// Allocated addresses, without leaked and cooling ones.
    pub in_use: u128,
    /// Allocated addresses whose owner no longer uses them.
    pub leaked: u128,
    /// Released addresses that cannot be assigned yet.
    pub cooling: u128,
    /// Addresses that a reservation covers, allocated or not.
    pub reserved: u128,
    /// Addresses that can be assigned.
    pub available: u128,
    /// Percentage of the usable addresses, which are all but the reserved ones, that are not
    /// available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fill: Option<u8>,
}

impl AddressCounts {
    /// Combines the counts of a pool or block with the number of its leaked addresses.
    pub fn new(counts: Counts, leaked: u128) -> Self {
        let fill = counts.fill().map(percent);
        let Counts {
            capacity,
            in_use,
            cooling,
            reserved,
            available,
        } = counts;
        Self {
            capacity,
            in_use: in_use.saturating_sub(leaked),
            leaked,
            cooling,
            reserved,
            available,
            fill,
        }
    }
}

impl BlockRow {
    /// Returns the time at which the block was claimed, if known.
    pub fn claimed(&self) -> Option<Time> {
        self.claimed
    }
}

/// Address counts of a pool and its blocks.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PoolRow {
    /// Name of the pool. The last entry contains the blocks that belong to no pool.
    pub name: String,
    /// CIDR of the pool.
    pub cidr: String,
    /// `enabled`, `disabled`, `deleting`, or `masked` if an overlapping pool takes precedence.
    pub state: &'static str,
    /// Address counts.
    #[serde(flatten)]
    pub counts: AddressCounts,
    /// Addresses that count as available or cooling, although a pod or node uses them.
    #[serde(rename = "usedUnallocated", skip_serializing_if = "is_zero")]
    pub used_unallocated: usize,
    /// Blocks of the pool, sorted by name; missing if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocks: Option<Vec<BlockRow>>,
}

impl Item for PoolRow {
    const KIND: &'static str = "Pool";

    fn name(&self) -> String {
        pool_name(&self.name)
    }
}

/// Returns the name of a pool for the output format `name`.
pub(super) fn pool_name(name: &str) -> String {
    match name {
        ORPHANS => String::new(),
        name => format!("ippool/{name}"),
    }
}

/// Name of the entry that contains the blocks of both address families that belong to no pool.
pub const ORPHANS: &str = "orphaned allocation blocks";

/// Returns the number of leaked addresses in a block.
pub(super) fn leaked_in(cache: &Inventory, block: &CachedBlock) -> u128 {
    let slots = block.slots.iter();
    let leaked = slots.filter(|slot| {
        judge(&cache.allocation(block, slot), cache)
            .leak()
            .is_some()
    });
    leaked.count() as u128
}

/// Returns the utilization of every pool, sorted by name. The blocks of a pool are sorted by object
/// name. Blocks without a pool are in a last entry, if there are any.
pub fn utilization(loaded: &Loaded) -> Vec<PoolRow> {
    let tracker = &loaded.cache.tracker;
    let affinities: BTreeMap<(Owner, IpNet), Affinity> = loaded
        .dump
        .store
        .rows::<AffinityKind>()
        .into_iter()
        .map(|row| ((row.key.0, row.key.1.net()), row.value))
        .collect();
    let mut blocks: Vec<(IpNet, Option<PoolId>)> = tracker.blocks().collect();
    blocks.sort_by_cached_key(|(cidr, _)| cidr_name(*cidr));
    let rows_in = |pool: Option<PoolId>| -> Vec<BlockRow> {
        blocks
            .iter()
            .filter(|(_, block_pool)| *block_pool == pool)
            .map(|(cidr, _)| block_row(loaded, &affinities, *cidr))
            .collect()
    };
    let pools = loaded.pools();
    let mut rows = Vec::new();
    for (name, id, cidr) in tracker.pools() {
        let blocks = rows_in(Some(id));
        let leaked = blocks.iter().map(|block| block.counts.leaked).sum();
        rows.push(PoolRow {
            name: name.into(),
            cidr: cidr.map_or_else(|| "?".into(), |c| c.to_string()),
            state: PoolState::of(&pools, name).as_str(),
            counts: AddressCounts::new(tracker.pool_counts(id), leaked),
            used_unallocated: 0,
            blocks: (!blocks.is_empty()).then_some(blocks),
        });
    }
    let mut orphans = rows_in(None);
    // The cache leaves these pools out, as Calico's metrics do.
    for pool in pools.iter().filter(|pool| pool.value.deleting) {
        if let Ok(cidr) = pool.value.cidr {
            let blocks = orphans
                .extract_if(.., |block| cidr.contains(&block.net))
                .collect();
            rows.push(deleting_pool(&pool.key, cidr, blocks));
        }
    }
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    if !orphans.is_empty() {
        rows.push(PoolRow {
            name: ORPHANS.into(),
            cidr: String::new(),
            state: "",
            counts: AddressCounts::default(),
            used_unallocated: 0,
            blocks: Some(orphans),
        });
    }
    rows
}

/// Returns the row of a pool that is being deleted, and so has no address available.
fn deleting_pool(name: &str, cidr: IpNet, blocks: Vec<BlockRow>) -> PoolRow {
    let sum =
        |count: fn(&AddressCounts) -> u128| blocks.iter().map(|block| count(&block.counts)).sum();
    PoolRow {
        name: name.into(),
        cidr: cidr.to_string(),
        state: PoolState::Deleting.as_str(),
        counts: AddressCounts {
            capacity: ipam_accounting::set::size(cidr),
            in_use: sum(|counts| counts.in_use),
            leaked: sum(|counts| counts.leaked),
            cooling: sum(|counts| counts.cooling),
            reserved: sum(|counts| counts.reserved),
            available: 0,
            fill: None,
        },
        used_unallocated: 0,
        blocks: (!blocks.is_empty()).then_some(blocks),
    }
}

fn block_row(
    loaded: &Loaded,
    affinities: &BTreeMap<(Owner, IpNet), Affinity>,
    cidr: IpNet,
) -> BlockRow {
    let cache = &loaded.cache;
    let block = cache.block_of(cidr).map(|(_, block)| block);
    let owner = block.and_then(|block| match block.owner {
        BlockOwner::Host(node) => Some(Owner::Host(cache.node_text(node).into())),
        BlockOwner::Virtual => Some(Owner::Virtual(LOAD_BALANCER.into())),
        BlockOwner::Nobody => None,
    });
    let affinity = match &owner {
        None => "none",
        Some(owner) => affinities
            .get(&(owner.clone(), cidr))
            .map_or("missing", |affinity| match affinity.state.as_str() {
                "" => "confirmed",
                state => state,
            }),
    };
    let claimed = block.and_then(|block| block.claim_time);
    BlockRow {
        cidr: cidr.to_string(),
        owner: owner.map(|owner| owner.to_string()),
        affinity,
        claimed_at: claimed.map(ipam_objects::text::to_rfc3339),
        counts: AddressCounts::new(
            cache.tracker.block_counts(cidr).unwrap_or_default(),
            block.map_or(0, |block| leaked_in(cache, block)),
        ),
        claimed,
        net: cidr,
    }
}

/// Formats a number with its percentage of the total, rounded half to even.
pub(super) fn share(n: u128, total: u128) -> String {
    let percent = if total == 0 {
        0.0
    } else {
        100.0 * n as f64 / total as f64
    };
    format!("{n} ({percent:.0}%)")
}

/// Formats the time since `then` in its largest unit, as kubectl does.
pub(super) fn age(then: Option<Time>, now: Time) -> String {
    let Some(then) = then else {
        return String::new();
    };
    let seconds = (now - then).num_seconds().max(0);
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// A line of the table: a pool or a block.
struct Line<'a> {
    grouping: &'static str,
    name: &'a str,
    cidr: &'a str,
    counts: &'a AddressCounts,
    state: &'a str,
    age: String,
}

impl Line<'_> {
    fn cells(self) -> [String; 12] {
        let counts = self.counts;
        [
            self.grouping.into(),
            self.name.into(),
            self.cidr.into(),
            counts.capacity.to_string(),
            share(counts.in_use, counts.capacity),
            share(counts.leaked, counts.capacity),
            share(counts.cooling, counts.capacity),
            share(counts.reserved, counts.capacity),
            share(counts.available, counts.capacity),
            counts
                .fill
                .map_or_else(String::new, |fill| format!("{fill}%")),
            self.state.into(),
            self.age,
        ]
    }
}

/// Formats the pools, with or without their blocks.
pub(super) fn text(rows: &[PoolRow], with_blocks: bool, now: Time, screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("GROUPING", if with_blocks { 0 } else { 7 }),
        column(if with_blocks { "NAME OR OWNER" } else { "NAME" }, 1),
        column("CIDR", 0),
        number("IPS TOTAL", 3),
        number("IPS IN USE", 0),
        number("IPS LEAKED", 0),
        number("IPS COOLING", 6),
        number("IPS RESERVED", 5),
        number("IPS FREE", 0),
        number("FILL", 4),
        column("STATE", 2),
        column("AGE", if with_blocks { 8 } else { crate::output::WIDE }),
    ]);
    for pool in rows {
        if pool.name != ORPHANS {
            let line = Line {
                grouping: "IP Pool",
                name: &pool.name,
                cidr: &pool.cidr,
                counts: &pool.counts,
                state: pool.state,
                age: String::new(),
            };
            table.row(line.cells());
        }
        if !with_blocks {
            continue;
        }
        let mut blocks = Vec::from_iter(pool.blocks.iter().flatten());
        blocks.sort_by_key(|block| block.net);
        for block in blocks {
            let owner = block.owner.as_deref().unwrap_or_default();
            let line = Line {
                grouping: "Block",
                name: owner.strip_prefix("host:").unwrap_or(owner),
                cidr: &block.cidr,
                counts: &block.counts,
                state: block.affinity,
                age: age(block.claimed, now),
            };
            table.row(line.cells());
        }
    }
    table.render(screen)
}
