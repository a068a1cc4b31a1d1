//! Nodes that are not ready, and that the plugin knows by another name.
//!
//! The cache links neither the changes of such a node to its allocations, nor the two names once the
//! last pod of the node is gone.

use ipam_accounting::Evidence as _;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::Dirty;
use ipam_inspect::release_rules::keeps_leaks;
use rustc_hash::FxHashSet;

use super::Planner;
use crate::state::departures::RealNode;

impl Planner<'_> {
    /// Records for which existing nodes those of `nodes` stand that are only other names.
    pub(super) fn record_aliases(&mut self, nodes: &FxHashSet<NodeId>) {
        let cache = &self.view.cache;
        let mut new = FxHashSet::default();
        #[expect(
            clippy::disallowed_methods,
            reason = "the order cannot show in a map or set"
        )]
        for alias in nodes.iter().filter(|node| cache.node(**node).is_absent()) {
            if let Some(node) = cache.aliased_node(*alias) {
                let real = RealNode {
                    name: cache.node_text(node).into(),
                    keeps_leaks: keeps_leaks(cache, node),
                };
                let name = cache.node_text(*alias);
                let departures = &mut self.ledger.departures;
                departures.real_nodes.insert(name.into(), real);
                if !departures.aliases.contains(name) {
                    new.insert(*alias);
                }
            }
        }
        // Only the scan finds a name that owns no block, and its leaks must wait as well.
        if !new.is_empty() {
            self.record_departures(&new);
        }
    }

    /// Marks the allocations of each alias as changed whose node has begun or ceased to keep its
    /// leaks.
    pub(super) fn mark_changed_aliases(&mut self, dirty: &mut Dirty) {
        let cache = &self.view.cache;
        let real_nodes = &mut self.ledger.departures.real_nodes;
        for (alias, real) in &real_nodes.clone() {
            let node = cache.node_id(&real.name);
            let keeps = node.is_some_and(|node| keeps_leaks(cache, node));
            if keeps == real.keeps_leaks {
                continue;
            }
            real_nodes[alias].keeps_leaks = keeps;
            if let Some(alias) = cache.node_id(alias) {
                dirty.nodes.insert(alias);
                let blocks = cache.allocations_of(alias).map(|(block, ..)| block);
                dirty.blocks.extend(blocks);
            }
        }
    }

    /// Returns the node that `alias` is known to stand for, if it keeps its leaks.
    pub(super) fn unready_node_behind(&self, alias: NodeId) -> Option<NodeId> {
        let cache = &self.view.cache;
        let real_nodes = &self.ledger.departures.real_nodes;
        let real = real_nodes.get(cache.node_text(alias))?;
        cache.node_id(&real.name).filter(|_| real.keeps_leaks)
    }
}
