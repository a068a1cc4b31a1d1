//! Finds the nodes that count on the same last blocks. The room of each includes these blocks, and
//! without borrowing it falls to the node's own addresses at once when others claim them.

use std::collections::BTreeMap;

use super::{NodeRoom, PoolRoom};

/// More nodes are about to need a block than their pools have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contest {
    /// Number of the nodes.
    pub nodes: u128,
    /// Number of the blocks that are left.
    pub blocks: u128,
}

/// Returns the contests among rooms that [need a block](super::Demand::needs_block), by their
/// [`NodeRoom::pools`].
pub fn contests<'a>(
    rooms: impl IntoIterator<Item = &'a NodeRoom>,
    pools: &[PoolRoom],
) -> BTreeMap<Vec<String>, Contest> {
    let blocks_left: BTreeMap<_, _> = pools.iter().map(|p| (&p.name, p.nodes())).collect();
    let mut nodes_by_pools = BTreeMap::<&Vec<String>, u128>::new();
    for room in rooms {
        *nodes_by_pools.entry(&room.pools).or_default() += 1;
    }
    let mut contests = BTreeMap::new();
    for (names, nodes) in nodes_by_pools {
        let blocks = names
            .iter()
            .filter_map(|name| blocks_left.get(name).copied())
            .fold(0, u128::saturating_add);
        if nodes > blocks {
            contests.insert(names.clone(), Contest { nodes, blocks });
        }
    }
    contests
}
