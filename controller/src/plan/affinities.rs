//! Removal of affinities whose node does not own the block.
//!
//! Under BGP, a node blackholes the range of such an affinity, so that the pods of the next owner
//! are unreachable. The removal therefore has no wait. It needs none: it is a compare-and-swap, and
//! a node that claims the block again first rewrites its affinity.

use chrono::TimeDelta;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::{AffinityRow, RowState};
use ipam_inspect::empty_blocks::{
    Kept, affinities_without_block, keeps_all_blocks, obstacle_of_affinity,
};
use ipnet::IpNet;

use super::{Observed, Planner};
use crate::state::ledger::{Target, TimerKey};

/// Delay before an affinity is checked again that is kept because a pod or node reports an address
/// of its block.
const REPORTED_RECHECK: TimeDelta = TimeDelta::minutes(1);

impl Planner<'_> {
    /// Plans to delete the affinities that interrupted releases have left with an existing node. One
    /// that is not marked for deletion may belong to a claim in progress, and stays.
    pub(super) fn finish_interrupted_releases(&mut self, name: &str, node: NodeId) {
        let cache = &self.view.cache;
        if self.policy.limits.grace <= TimeDelta::zero() {
            return;
        }
        for (cidr, row) in affinities_without_block(cache, node) {
            if row.state == RowState::PendingDeletion
                && !keeps_all_blocks(cache, name)
                && !self.opt_outs().rows(&[cidr], Some(name))
            {
                self.release_affinity(node, cidr, row, false);
            }
        }
    }

    /// Plans to delete an affinity whose node does not own the block, unless it is still needed or
    /// was just tried. Returns whether it did.
    pub(super) fn release_affinity(
        &mut self,
        node: NodeId,
        cidr: IpNet,
        row: &AffinityRow,
        departed: bool,
    ) -> bool {
        let cache = &self.view.cache;
        if let Some(kept) = obstacle_of_affinity(cache, cidr) {
            // In a simulation, nobody restores or claims a lost block.
            if kept == Kept::Reported && (self.view.is_live() || cache.block_of(cidr).is_some()) {
                let at = self.now + REPORTED_RECHECK;
                self.ledger.timers.lower(TimerKey::Node(node), at);
            }
            return false;
        }
        let name = cache.node_text(node);
        if self.defer_node_if_settling(&Target::Row(name.into(), cidr), &row.revision, node) {
            return false;
        }
        let revision = row.revision.clone();
        self.release_block(name, cidr, Observed::RowOnly { revision }, departed);
        true
    }
}
