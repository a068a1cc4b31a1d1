//! Who takes addresses from a new pool: everybody who waits and can use it, whichever shortage the
//! pool is added for. Under strict affinity, a block that another node claims first is lost.

use std::collections::BTreeMap;

use ipam_accounting::facts::NodeId;

use super::Side;
use crate::room::{Key, Shortage, WaitingTunnels};
use crate::trial::NewPool;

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
        let of_other_family = self
            .shortages
            .values()
            .flat_map(|shortage| &shortage.others);
        let waiting = self
            .shortages
            .iter()
            .chain(of_other_family)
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
