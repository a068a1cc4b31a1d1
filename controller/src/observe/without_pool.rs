//! Counts the pods that are stuck because no node has a pool for an IP family that they need.
//!
//! The cache does not show why a pod waits, or which pools it requests. The count raises a critical
//! alert, so it is 0 as long as any node has a pool, even one that its pods request by name.

use std::collections::{BTreeMap, BTreeSet};

use ipam::capacity::{Limit, NodeRoom};
use ipam::pools::Family;
use ipam_accounting::facts::{NodeId, PodFacts};
use ipam_accounting::{Inventory, Time};

/// Which of the nodes that Calico's IPAM serves have a pool.
#[derive(Debug, Default)]
pub(super) struct PoolCoverage {
    /// The families for which some node has a pool.
    served: BTreeSet<Family>,
    nodes_without_pool: BTreeMap<Family, BTreeSet<NodeId>>,
}

impl PoolCoverage {
    /// Adds the room of a node for a family that its pods need.
    pub(super) fn add(&mut self, node: NodeId, family: Family, room: &NodeRoom) {
        if room.pools.is_empty() && matches!(room.limit, Limit::NoPool | Limit::Selector) {
            self.nodes_without_pool
                .entry(family)
                .or_default()
                .insert(node);
        } else {
            self.served.insert(family);
        }
    }

    /// Returns the number of stuck pods for each of the `required` families.
    pub(super) fn stuck_pods(
        &self,
        cache: &Inventory,
        required: &[Family],
        now: Time,
    ) -> BTreeMap<Family, u64> {
        let count = |family: &Family| match self.nodes_without_pool.get(family) {
            Some(nodes) if !self.served.contains(family) => cache
                .live_pods()
                .filter(|(_, pod)| pod.node.is_some_and(|node| nodes.contains(&node)))
                .filter(|(_, pod)| is_stuck(pod, now))
                .count() as u64,
            Some(_) | None => 0,
        };
        required
            .iter()
            .map(|family| (*family, count(family)))
            .collect()
    }
}

fn is_stuck(pod: &PodFacts, now: Time) -> bool {
    let bypasses_ipam = pod.sandbox.as_ref().is_some_and(|s| s.bypasses_ipam);
    pod.vouches() && pod.ips.is_empty() && !bypasses_ipam && !pod.is_young(now)
}
