//! Clean-up of departed nodes.

use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{AllocRef, CachedBlock};
use ipam_accounting::schedule::{NodeState, departed};
use ipam_inspect::empty_blocks::{affinities_without_block, obstacle};
use ipam_inspect::release_rules::Decision;
use rustc_hash::FxHashSet;

use super::leaks::ReleaseUnit;
use super::{Action, Observed, Planner};
use crate::state::ledger::{Target, TimerKey};

/// Blocks or affinities of a departed node: how many exist, and how many of them are planned for
/// release.
#[derive(Default)]
struct Progress {
    found: usize,
    planned: usize,
}

impl Planner<'_> {
    /// Plans the clean-up of a departed node. Once every address of the node is a confirmed leak or
    /// cooling, its tunnel addresses are released, then each empty block and each affinity without
    /// a block, and finally the node itself.
    pub(super) fn clean_up_departed(&mut self, name: &str, node: NodeId) {
        self.ledger.timers.clear(TimerKey::Node(node));
        self.ledger.touch(TimerKey::Node(node));
        let view = self.view;
        if self.rules().protection(node).is_some() {
            return;
        }
        let departures = &self.ledger.departures;
        if departures.waits(name).is_some() {
            match departures.wait_ends(name, self.policy.limits.grace) {
                None => return,
                Some(end) if self.now < end => {
                    return self.ledger.timers.lower(TimerKey::Node(node), end);
                }
                Some(_) => {}
            }
        }
        match self.node_state(node) {
            NodeState::Occupied | NodeState::Waits(None) => return,
            NodeState::Waits(Some(at)) => {
                return self.ledger.timers.lower(TimerKey::Node(node), at);
            }
            NodeState::Ready => {}
        }
        let mut tunnels: Vec<AllocRef> = view
            .cache
            .allocations_of(node)
            .filter(|(_, _, slot)| slot.class() == OwnerClass::Tunnel)
            .map(|(id, _, slot)| AllocRef {
                block: id,
                ordinal: slot.ordinal,
            })
            .collect();
        tunnels.sort_unstable();
        let mut handles = FxHashSet::default();
        for at in tunnels {
            if let Some((_, slot)) = view.cache.slot(at)
                && let Some(unit) = ReleaseUnit::unless_known(&view.cache, at, slot, &mut handles)
                && self.may_release_tunnel(node, unit)
            {
                self.release(unit);
            }
        }
        let blocks = self.release_blocks_of_departed(name, node);
        let affinities = self.release_affinities_of_departed(node);
        let is_all_planned =
            blocks.planned == blocks.found && affinities.planned == affinities.found;
        // In audit mode nothing is released, so this step never becomes possible.
        if is_all_planned
            && blocks.found + affinities.found > 0
            && !self.is_audit()
            && !self.defer_node_if_settling(&Target::Host(name.into()), "", node)
        {
            self.plan.actions.push(Action::ReleaseHost(name.into()));
        }
    }

    /// Plans to release the empty blocks of a departed node.
    fn release_blocks_of_departed(&mut self, name: &str, node: NodeId) -> Progress {
        let view = self.view;
        let mut progress = Progress::default();
        for (cidr, id) in view.cache.owned_blocks(node) {
            progress.found += 1;
            let is_free = |block: &&CachedBlock| obstacle(&view.cache, block).is_none();
            let Some(block) = view.cache.block(id).filter(is_free) else {
                continue;
            };
            // A block that was just claimed may belong to a node that is about to register.
            let old_enough = self.old_enough(block);
            if old_enough > self.now {
                self.wake_block(cidr, old_enough);
            } else if !self.defer_if_settling(id) {
                progress.planned += 1;
                self.release_block(name, cidr, Observed::EmptyBlock { seq: block.seq }, true);
            }
        }
        progress
    }

    /// Plans to release the affinities of a departed node for blocks that do not exist or have
    /// another owner.
    fn release_affinities_of_departed(&mut self, node: NodeId) -> Progress {
        let view = self.view;
        let mut progress = Progress::default();
        for (cidr, row) in affinities_without_block(&view.cache, node) {
            progress.found += 1;
            if self.release_affinity(node, cidr, row, true) {
                progress.planned += 1;
            }
        }
        progress
    }

    /// Returns whether an object of a node must not be touched yet, because the watch has not shown
    /// the last write, or because a failed action is in backoff. Schedules another check of the node
    /// in that case.
    pub(super) fn defer_node_if_settling(
        &mut self,
        target: &Target,
        revision: &str,
        node: NodeId,
    ) -> bool {
        let until = self.ledger.acted_on(target, revision, self.now);
        if let Some(until) = until {
            self.ledger.timers.lower(TimerKey::Node(node), until);
        }
        until.is_some()
    }

    fn node_state(&mut self, node: NodeId) -> NodeState {
        let view = self.view;
        let members: Vec<_> = view.cache.allocations_of(node).collect();
        let members: Vec<_> = members
            .into_iter()
            .map(|(_, block, slot)| self.member(block, slot))
            .collect();
        departed(members, &self.policy.limits, self.now)
    }

    /// Returns whether the handle of a tunnel address may be released: all of its addresses must be
    /// leaked, their wait must be over, and their nodes must be ready for clean-up. The same holds
    /// for the nodes of other tunnels that have the same address in another block. `node` must be
    /// ready.
    fn may_release_tunnel(&mut self, node: NodeId, unit: ReleaseUnit) -> bool {
        let Decision::Open {
            due: Some(due),
            nodes,
        } = self.decide(unit)
        else {
            return false;
        };
        if due > self.now {
            self.ledger.timers.lower(TimerKey::Node(node), due);
            return false;
        }
        nodes
            .into_iter()
            .all(|n| n == node || self.node_state(n) == NodeState::Ready)
    }
}
