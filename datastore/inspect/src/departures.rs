//! When so many nodes are gone that it is more likely a mistake than a fact.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use ipam_accounting::facts::{Lookup, NodeId};
use ipam_accounting::{Evidence as _, Inventory};

/// Threshold above which departures count as a mass departure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DepartureLimit {
    /// Share of the nodes that must be exceeded.
    pub share: f64,
    /// Minimum number of departed nodes. In a cluster with few nodes that own blocks, half of those
    /// nodes suffice, but never fewer than two.
    pub nodes: usize,
    /// Sliding window over which departures are counted.
    pub window: TimeDelta,
}

impl Default for DepartureLimit {
    /// Half of the nodes, at least 10, within 10 minutes.
    fn default() -> Self {
        Self {
            share: 0.5,
            nodes: 10,
            window: TimeDelta::minutes(10),
        }
    }
}

impl DepartureLimit {
    /// Returns whether it is a mass departure if, of the nodes that own blocks, so many have
    /// departed and so many are alive.
    pub fn is_exceeded(&self, departed: usize, alive: usize) -> bool {
        let seen = departed + alive;
        let enough = self.nodes.min(seen.div_ceil(2).max(2));
        departed >= enough && departed as f64 > self.share * seen as f64
    }
}

/// Returns the absent nodes if they are a mass departure by the default limit, and otherwise none.
///
/// One read does not show when a node left, so all count as having left at once, as for an operator
/// that has just started.
pub fn mass_departure(cache: &Inventory) -> BTreeSet<NodeId> {
    let mut absent = BTreeSet::new();
    let mut departed = 0;
    let mut alive = 0;
    for node in cache.concerned_nodes() {
        let owns_blocks = cache.owned_blocks(node).next().is_some();
        match cache.node(node) {
            Lookup::Seen(()) => alive += usize::from(owns_blocks),
            Lookup::Absent => {
                absent.insert(node);
                departed += usize::from(owns_blocks && cache.aliased_node(node).is_none());
            }
            Lookup::Unsure => {}
        }
    }
    if DepartureLimit::default().is_exceeded(departed, alive) {
        absent
    } else {
        BTreeSet::new()
    }
}
