//! Collection of cooled addresses, and release of the spare empty blocks of existing nodes.

use chrono::TimeDelta;
use ipam::ids::BlockCidr;
use ipam_accounting::Time;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::{BlockId, CachedBlock, RowState};
use ipam_inspect::empty_blocks::{keeps_all_blocks, obstacle, old_enough_at};
use ipnet::IpNet;

use super::{Action, Observed, Planner};
use crate::state::ledger::{EmptyBlock, PreviewedAction};
use crate::state::view::View;

/// A block of a node, with what decides whether the node needs it.
struct OwnedBlock {
    cidr: IpNet,
    id: BlockId,
    /// Whether its affinity is confirmed, or the affinities are not known completely.
    is_confirmed: bool,
    /// Whether its release was started and interrupted.
    is_interrupted: bool,
    /// Whether the node cannot use it: its release was started, or it is outside every pool.
    is_useless: bool,
}

impl OwnedBlock {
    fn new(view: &View, node: NodeId, cidr: IpNet, id: BlockId) -> Self {
        let affinity = if view.cache.completeness().affinities {
            view.cache.row_state(node, cidr)
        } else {
            Some(RowState::Confirmed)
        };
        let is_interrupted = affinity == Some(RowState::PendingDeletion);
        Self {
            cidr,
            id,
            is_confirmed: affinity == Some(RowState::Confirmed),
            is_interrupted,
            is_useless: is_interrupted || view.is_outside_pools(cidr),
        }
    }
}

impl Planner<'_> {
    /// Plans to collect the addresses of blocks in which at least one cooldown is over.
    pub(super) fn collect_cooled(&mut self, blocks: &[BlockId]) {
        let cache = &self.view.cache;
        for id in blocks {
            let Some(block) = cache.block(*id) else {
                continue;
            };
            let Some(since) = block.cold_since else {
                continue;
            };
            let cidr = block.cidr;
            let is_kept = self.opt_outs().block(block) || cache.reports_unallocated(block);
            if is_kept || !self.policy.collects(self.config) || cache.holds.block(cidr) {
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
                    .was_shown(cidr, &PreviewedAction::Collection, block.seq);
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
        let owned: Vec<OwnedBlock> = view
            .cache
            .owned_blocks(node)
            .map(|(cidr, id)| OwnedBlock::new(view, node, cidr, id))
            .collect();
        let has_spare = owned.len() > 1 || owned.iter().any(|block| block.is_useless);
        if !has_spare || keeps_all_blocks(&view.cache, name) {
            for block in &owned {
                self.ledger.empties.remove(&block.cidr);
            }
            return;
        }
        let mut usable = self.count_usable_blocks(&owned);
        for block in &owned {
            let Some(cached) = view.cache.block(block.id) else {
                continue;
            };
            if self.must_keep_block(block, cached) {
                self.ledger.empties.remove(&block.cidr);
                continue;
            }
            let empty = self.record_empty_block(block.cidr, cached.seq);
            let Some(due) = self.empty_block_due(empty, cached) else {
                continue;
            };
            let is_spare = usable > 1 || block.is_useless;
            if due > self.now {
                self.wake_block(block.cidr, due);
            } else if is_spare && !self.defer_if_settling(block.id) {
                if !block.is_useless {
                    usable -= 1;
                }
                let observed = Observed::EmptyBlock { seq: cached.seq };
                self.release_block(name, block.cidr, observed, false);
            }
        }
    }

    /// Returns the number of blocks from which their node can still get addresses.
    fn count_usable_blocks(&mut self, owned: &[OwnedBlock]) -> usize {
        let mut usable = 0;
        for block in owned {
            // A block that was released may still be in the cache for a while, but no longer
            // counts.
            let is_empty = self
                .view
                .cache
                .block(block.id)
                .is_some_and(|b| b.is_empty());
            let is_going = is_empty && self.defer_if_settling(block.id);
            if block.is_confirmed && !block.is_useless && !is_going {
                usable += 1;
            }
        }
        usable
    }

    /// Returns whether a block stays with its node, however many others the node has.
    fn must_keep_block(&self, block: &OwnedBlock, cached: &CachedBlock) -> bool {
        obstacle(&self.view.cache, cached).is_some()
            || !(block.is_confirmed || block.is_interrupted)
            || self.opt_outs().block(cached)
    }

    /// Records that a block is empty. Its wait starts again if the sequence number has changed.
    fn record_empty_block(&mut self, cidr: IpNet, seq: i64) -> EmptyBlock {
        let empty = match self.ledger.empties.get(&cidr) {
            Some(known) if known.seq == seq => *known,
            _ => EmptyBlock {
                since: self.now,
                seq,
            },
        };
        self.ledger.empties.insert(cidr, empty);
        empty
    }

    /// Returns when an empty block may be released; never without a grace period.
    fn empty_block_due(&self, empty: EmptyBlock, block: &CachedBlock) -> Option<Time> {
        if self.policy.limits.grace <= TimeDelta::zero() {
            return None;
        }
        let grace_ends = empty.since.checked_add_signed(self.policy.limits.grace)?;
        Some(grace_ends.max(self.old_enough(block)))
    }

    /// Returns the monotonic time at which a block is old enough for a release.
    pub(super) fn old_enough(&self, block: &CachedBlock) -> Time {
        old_enough_at(block).map_or(Time::MIN_UTC, |t| self.steady(t))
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
