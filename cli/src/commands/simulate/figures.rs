//! The figures by which states of a pool are compared.

use std::collections::BTreeMap;

use ipam::Owner;
use ipam::capacity::Capacity;
use ipam::pools::PoolState;
use ipam_objects::text::percent;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

/// The state of a pool.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PoolFigures {
    /// `enabled`, `disabled`, `deleting`, or `masked` if an overlapping pool takes precedence.
    pub state: &'static str,
    /// Prefix length of the blocks.
    pub block_size: u8,
    /// Percentage of the usable addresses that are not free. Reserved addresses do not count as
    /// usable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fill: Option<u8>,
    /// Addresses that are neither allocated, cooling nor reserved.
    pub free: u128,
    /// Blocks that do not exist yet and are not wholly reserved.
    pub free_blocks: u128,
    /// Borrowed addresses, which are used on a node that does not own their block.
    pub borrowed: usize,
    /// Routes that lead to nodes: one for each block of a node, and one for each borrowed address.
    pub routes: usize,
}

impl PoolFigures {
    /// Counts borrowed addresses, each of which needs a route of its own.
    pub(super) fn add_borrowed(&mut self, addresses: usize) {
        self.borrowed += addresses;
        self.routes += addresses;
    }

    /// Returns the fill as text.
    pub(super) fn fill_text(&self) -> String {
        self.fill.map_or_else(|| "-".into(), |n| format!("{n}%"))
    }
}

/// Returns the figures of all pools, by name. `borrowed` has the block of each address that was
/// borrowed before the simulation, because a [`Capacity`] does not keep the owners of addresses.
pub(super) fn figures(capacity: &Capacity, borrowed: &[IpNet]) -> BTreeMap<String, PoolFigures> {
    let tracker = capacity.tracker();
    let rows = capacity.pool_rows();
    let mut by_id = BTreeMap::new();
    for (name, id, _) in tracker.pools() {
        let row = rows.iter().find(|row| row.key == name);
        let block_size = row.map_or(0, |row| row.value.block_size);
        let counts = tracker.pool_counts(id);
        let figures = PoolFigures {
            state: PoolState::of(rows, name).as_str(),
            block_size,
            fill: counts.fill().map(percent),
            free: counts.available,
            free_blocks: tracker.blocks_unclaimed(id, block_size),
            ..PoolFigures::default()
        };
        by_id.insert(id, figures);
    }
    for block in capacity.block_values() {
        let id = tracker.pool_of(block.cidr.net());
        let Some(pool) = id.and_then(|id| by_id.get_mut(&id)) else {
            continue;
        };
        let owner = block.owner();
        if matches!(owner, Some(Owner::Host(_))) {
            pool.routes += 1;
        }
        if !matches!(owner, Some(Owner::Virtual(_))) {
            pool.add_borrowed(block.held_by_others().len());
        }
    }
    for block in borrowed {
        if let Some(pool) = tracker.pool_of(*block).and_then(|id| by_id.get_mut(&id)) {
            pool.add_borrowed(1);
        }
    }
    let named = by_id.into_iter();
    named
        .map(|(id, figures)| (tracker.pool_name(id).into(), figures))
        .collect()
}
