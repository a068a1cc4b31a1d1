//! The size of a new pool, and the value of a higher block limit. Both serve everybody who waits,
//! whichever shortage they are meant for: under strict affinity, the first node to claim a block keeps it.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use ipam_accounting::facts::NodeId;

use super::Side;
use crate::Facts;
use crate::room::{Key, Lack, Shortage, WaitingTunnels};
use crate::trial::{NewPool, block_addresses};

/// The pods and tunnels of all shortages.
#[derive(Clone, Copy)]
pub(in crate::room) struct Claimants<'a> {
    pub shortages: &'a BTreeMap<Key, Shortage>,
    pub tunnels: &'a WaitingTunnels<'a>,
}

impl Claimants<'_> {
    /// Sizes a copy of the first pool of a side. It gets room for the waiting pods, a block for each
    /// node, and a quarter more addresses if the present ones are nearly used up.
    pub(super) fn size(self, pool: NewPool, side: Side<'_>) -> NewPool {
        let mut by_node = BTreeMap::<NodeId, usize>::new();
        for (pods, count) in &side.shortage.needs {
            *by_node.entry(pods.node).or_default() += count;
        }
        for (node, all) in self.waiting_for_copy(side.key) {
            let own = by_node.entry(node).or_default();
            *own = all.max(*own);
        }
        let mut addresses = for_growth(side.shortage);
        // The remedies of these shortages add a pool of the same name, which can be created only once.
        for (key, shortage) in self.shortages {
            if !key.pools.is_empty() && key.pools.first() == side.key.pools.first() {
                addresses = addresses.max(for_growth(shortage));
                for node in &shortage.full_nodes {
                    by_node.entry(*node).or_default();
                }
            }
        }
        pool.for_nodes(by_node.into_values(), addresses)
    }

    /// Returns a block limit that is high enough for a side with its new pool, and for everybody else
    /// at the limit. A cluster has one limit, so a lower value would undo the step of another problem.
    pub(super) fn block_limit(self, facts: &Facts<'_>, pool: &NewPool, side: Side<'_>) -> u32 {
        let block_sizes = LazyCell::new(|| -> BTreeMap<_, _> {
            facts
                .pools
                .iter()
                .map(|row| (&row.key, row.value.block_size))
                .collect()
        });
        let of_pods = self
            .all_shortages()
            .filter(|(key, shortage)| shortage.blocks_at_limit > 0 && key.lack != Lack::SingleBlock)
            .filter_map(|(key, shortage)| {
                let size = block_sizes.get(key.pools.first()?)?;
                Some(higher_limit(shortage, block_addresses(key.family, *size)))
            });
        let of_tunnels = self
            .tunnels
            .iter()
            .map(|tunnel| tunnel.room.blocks as u128 + 1);
        let own = higher_limit(side.shortage, pool.block_addresses());
        u32::try_from(of_pods.chain(of_tunnels).fold(own, u128::max)).unwrap_or(u32::MAX)
    }

    /// Returns the shortages, and what their pods meet in the other family.
    fn all_shortages(&self) -> impl Iterator<Item = (&Key, &Shortage)> {
        let others = self
            .shortages
            .values()
            .flat_map(|shortage| &shortage.others);
        self.shortages.iter().chain(others)
    }

    /// Returns the number of waiting pods on each node that can use a copy of the first pool of a
    /// shortage. It is 0 where only a tunnel waits.
    fn waiting_for_copy(self, own: &Key) -> BTreeMap<NodeId, usize> {
        let can_use = |family, pools: &[String]| {
            family == own.family && own.pools.first().is_none_or(|model| pools.contains(model))
        };
        let mut by_node: BTreeMap<_, _> = self
            .tunnels
            .iter()
            .filter(|tunnel| can_use(tunnel.need.family, &tunnel.room.pools))
            .map(|tunnel| (tunnel.node, 0))
            .collect();
        let waiting = self
            .all_shortages()
            .filter(|(key, _)| can_use(key.family, &key.pools))
            .flat_map(|(_, shortage)| &shortage.needs)
            .filter(|(_, count)| **count > 0);
        for (pods, count) in waiting {
            *by_node.entry(pods.node).or_default() += count;
        }
        by_node
    }
}

fn for_growth(shortage: &Shortage) -> u128 {
    if shortage.usage.is_nearly_full() {
        shortage.usage.usable / 4 + shortage.pods.len() as u128
    } else {
        0
    }
}

/// Returns a limit of blocks that is at least twice as high, and has room for the waiting pods
/// beside the blocks that their nodes have.
fn higher_limit(shortage: &Shortage, per_block: u128) -> u128 {
    let limit = u128::from(shortage.room.block_limit);
    let blocks = (shortage.pods.len() as u128 + 1).div_ceil(per_block);
    let held = limit.max(shortage.blocks_at_limit as u128);
    (held + blocks).max(2 * limit)
}
