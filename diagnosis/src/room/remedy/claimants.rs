//! Who takes addresses from a new pool: everybody who waits and can use it, whichever shortage the
//! pool is added for. Under strict affinity, a block that another node claims first is lost.

use std::collections::BTreeMap;

use ipam::pools::Family;
use ipam_accounting::facts::NodeId;

use crate::room::Shortages;

/// The number of waiting pods on each node. It is 0 where only a tunnel waits.
type PodsByNode = BTreeMap<NodeId, usize>;

/// The waiting pods and tunnels of all shortages.
#[derive(Default)]
pub(in crate::room) struct Claimants {
    by_pool: BTreeMap<String, PodsByNode>,
    by_family: BTreeMap<Family, PodsByNode>,
}

impl Claimants {
    pub(crate) fn new(shortages: &Shortages<'_>) -> Self {
        let mut all = Self::default();
        let of_other_family = shortages.all.values().flat_map(|shortage| &shortage.others);
        for (key, shortage) in shortages.all.iter().chain(of_other_family) {
            for (pods, count) in shortage.needs.iter().filter(|(_, count)| **count > 0) {
                all.add(key.family, &key.pools, pods.node, *count);
            }
        }
        for tunnel in shortages.tunnels.iter() {
            all.add(tunnel.need.family, &tunnel.room.pools, tunnel.node, 0);
        }
        all
    }

    fn add(&mut self, family: Family, pools: &[String], node: NodeId, pods: usize) {
        let count = |nodes: &mut PodsByNode| *nodes.entry(node).or_default() += pods;
        count(self.by_family.entry(family).or_default());
        for pool in pools {
            count(self.by_pool.entry(pool.clone()).or_default());
        }
    }

    /// Returns those who can use a copy of the pool `model`. Without a model, all of the family can.
    pub(super) fn of_copy(&self, family: Family, model: Option<&String>) -> Option<&PodsByNode> {
        match model {
            Some(pool) => self.by_pool.get(pool),
            None => self.by_family.get(&family),
        }
    }
}
