//! Collection of cooled addresses, and release of the spare empty blocks of existing nodes.

use chrono::TimeDelta;
use ipam::assign::MIN_CLAIM_AGE;
use ipam::ids::BlockCidr;
use ipam_accounting::Time;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::{BlockId, RowState};
use ipnet::IpNet;

use super::{Action, Observed, Planner};
use crate::state::ledger::{EmptyBlock, PreviewedAction};

impl Planner<'_> {
    /// Plans to collect the addresses of blocks in which at least one cooldown is over.
    pub(super) fn collect_cooled(&mut self, blocks: &[BlockId]) {
        for id in blocks {
            let Some((cidr, since, seq)) = self
                .view
                .cache
                .block(*id)
                .and_then(|b| Some((b.cidr, b.cold_since?, b.seq)))
            else {
                continue;
            };
            let cache = &self.view.cache;
            let kept = cache
                .block(*id)
                .is_some_and(|b| self.opt_outs().block(b) || cache.reports_unallocated(b));
            if kept || !self.policy.collects(self.config) || self.view.cache.holds.block(cidr) {
                continue;
            }
            let due = since
                .checked_add_signed(self.config.cooldown())
                .unwrap_or(Time::MAX_UTC);
            if due > self.wall && self.config.cooldown() > TimeDelta::zero() {
                self.wake_block(cidr, self.steady(due));
                continue;
            }
            let shown = self.is_audit()
                && self
                    .ledger
                    .was_shown(cidr, &PreviewedAction::Collection, seq);
            if shown || self.defer_if_settling(*id) {
                continue;
            }
            if let Ok(block) = BlockCidr::new(cidr) {
                self.plan.actions.push(Action::CollectCold(block));
            }
        }
    }

    /// Plans to release the spare empty blocks of an existing node. A block must have been empty
    /// for a grace period at an unchanged sequence number. Blocks are released in ascending order,
    /// and the last one is kept, unless its release was started and interrupted. A block outside
    /// every pool is of no use to the node, so it is always spare and never counts as the last.
    pub(super) fn release_empty_blocks(&mut self, name: &str, node: NodeId) {
        let view = self.view;
        let owned: Vec<(IpNet, BlockId)> = view.cache.owned_blocks(node).collect();
        // A node whose object could not be decoded, or that is being migrated, keeps all blocks.
        let steady = view.cache.node_facts(node).is_some_and(|f| !f.migrating);
        let state = |cidr: IpNet| {
            if view.cache.completeness().affinities {
                view.cache.row_state(node, cidr)
            } else {
                Some(RowState::Confirmed)
            }
        };
        let confirmed = |cidr: IpNet| state(cidr) == Some(RowState::Confirmed);
        let interrupted = |cidr: IpNet| state(cidr) == Some(RowState::PendingDeletion);
        let useless = |cidr: IpNet| interrupted(cidr) || view.is_outside_pools(cidr);
        let spare = owned.len() > 1 || owned.iter().any(|(cidr, _)| useless(*cidr));
        if !spare || !steady {
            for (cidr, _) in &owned {
                self.ledger.empties.remove(cidr);
            }
            return;
        }
        let mut kept = 0;
        for (cidr, id) in &owned {
            // A block that was released may still be in the cache for a while, but no longer
            // counts.
            let going =
                view.cache.block(*id).is_some_and(|b| b.is_empty()) && self.defer_if_settling(*id);
            kept += usize::from(confirmed(*cidr) && !useless(*cidr) && !going);
        }
        for (cidr, id) in owned {
            let Some(block) = view.cache.block(id) else {
                continue;
            };
            let used = !block.is_empty() || view.cache.needs_block(block);
            if used
                || view.cache.holds.block(cidr)
                || !(confirmed(cidr) || interrupted(cidr))
                || self.opt_outs().block(block)
            {
                self.ledger.empties.remove(&cidr);
                continue;
            }
            let known = self
                .ledger
                .empties
                .get(&cidr)
                .copied()
                .filter(|e| e.seq == block.seq);
            let seen = known.unwrap_or(EmptyBlock {
                since: self.now,
                seq: block.seq,
            });
            self.ledger.empties.insert(cidr, seen);
            let Some(due) = self.due(seen, block.claim_time) else {
                continue;
            };
            if due > self.now {
                self.wake_block(cidr, due);
            } else if (kept > 1 || useless(cidr)) && !self.defer_if_settling(id) {
                kept -= usize::from(!useless(cidr));
                self.release_block(name, cidr, Observed::EmptyBlock { seq: block.seq }, false);
            }
        }
    }

    fn due(&self, seen: EmptyBlock, claimed: Option<Time>) -> Option<Time> {
        if self.policy.limits.grace <= TimeDelta::zero() {
            return None;
        }
        Some(
            seen.since
                .checked_add_signed(self.policy.limits.grace)?
                .max(self.old_enough(claimed)),
        )
    }

    /// Returns the monotonic time at which a block that was claimed at `claimed` may be released.
    pub(super) fn old_enough(&self, claimed: Option<Time>) -> Time {
        claimed
            .and_then(|t| t.checked_add_signed(MIN_CLAIM_AGE))
            .map_or(Time::MIN_UTC, |t| self.steady(t))
    }

    /// Plans to release a block, or an affinity without a block.
    pub(super) fn release_block(
        &mut self,
        name: &str,
        cidr: IpNet,
        observed: Observed,
        departed: bool,
    ) {
        if self.is_audit()
            && self
                .ledger
                .was_shown(cidr, &PreviewedAction::Block(name.into()), observed.seq())
        {
            return;
        }
        if let Ok(block) = BlockCidr::new(cidr) {
            self.plan.actions.push(Action::ReleaseBlock {
                node: name.into(),
                block,
                observed,
                departed,
            });
        }
    }
}
