//! Decides the actions of a pass from the view and the ledger. Deterministic, without input or
//! output, and without a clock: `now` is an argument.
//!
//! A pass checks only the blocks and nodes that changed, whose timer has expired, or whose
//! turn has come under the rate limit. A full scan takes the same path with everything marked as
//! changed. Actions are ordered: leaked addresses, cooled addresses, empty blocks, departed nodes.
//!
//! # Cost of a pass
//!
//! A mass release takes many passes, about one a second, so a pass must not visit all leaks.
//! Releases that wait for the rate limit are queued in `state::backlog`. The circuit breaker keeps
//! its numbers by block in `state::tally`, and so do the gauges of leaks in `observe::census`.
//!
//! The tunnel addresses of a departed node are an exception. Any address of the node that is in
//! use again keeps them all, so each pass that releases some of them judges all addresses of the
//! node.

mod action;
mod affinities;
mod aliases;
mod blocks;
pub(crate) mod brake;
mod departures;
mod leaks;
mod nodes;
mod rate;

use std::collections::BTreeSet;

use ipam::model::Config;
use ipam_accounting::Evidence;
use ipam_accounting::Time;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::{BlockId, BlockOwner, Dirty};
pub use ipam_inspect::empty_blocks::Observed;
use ipam_inspect::release_rules::{Judged, ReleaseRules};
use ipnet::IpNet;
use rustc_hash::FxHashSet;

pub use self::action::{Action, Leaked, Plan};
use self::leaks::ReleaseUnit;
use crate::clocks::Now;
use crate::state::ledger::{Ledger, Target, TimerKey};
use crate::state::opt_outs::ActiveOptOuts;
use crate::state::policy::{Mode, Policy};
use crate::state::view::View;

/// Decides what to do at `now`, given the blocks and nodes that changed. Returns the plan and the
/// ledger for the next pass; without the new ledger, the plan is only a preview.
pub fn plan(
    view: &View,
    ledger: &Ledger,
    dirty: Dirty,
    now: Now,
    policy: &Policy,
    config: &Config,
) -> (Plan, Ledger) {
    advance(view, ledger.clone(), dirty, now, policy, config)
}

/// Does the same as [`plan`] with a ledger that is no longer needed, which saves its copy.
pub(crate) fn advance(
    view: &View,
    ledger: Ledger,
    dirty: Dirty,
    now: Now,
    policy: &Policy,
    config: &Config,
) -> (Plan, Ledger) {
    let mut planner = Planner {
        view,
        ledger,
        now: now.steady,
        wall: now.wall,
        policy,
        config,
        plan: Plan::default(),
        considered: FxHashSet::default(),
        judged: Judged::default(),
    };
    planner.run(dirty);
    let Planner {
        mut plan, ledger, ..
    } = planner;
    plan.next_due = next_due(view, &ledger, now, policy);
    (plan, ledger)
}

/// Returns the monotonic time at which something is due next: the end of a wait, the end of a pod
/// that is being deleted, the next releases that the rate limit allows, or the correction of a
/// handle.
pub(crate) fn next_due(view: &View, ledger: &Ledger, now: Now, policy: &Policy) -> Option<Time> {
    let finishes = policy
        .server_time(now)
        .zip(view.cache.next_finish())
        .and_then(|(server, at)| now.steady.checked_add_signed(at - server));
    let corrections = ledger.unfinished.next_due().filter(|_| policy.writes());
    let times = [
        ledger.timers.next(),
        finishes,
        ledger.backlog.next_due(),
        corrections,
    ];
    times.into_iter().flatten().min()
}

struct Planner<'a> {
    view: &'a View,
    ledger: Ledger,
    now: Time,
    wall: Time,
    policy: &'a Policy,
    config: &'a Config,
    plan: Plan,
    /// Units whose release this pass has already decided on.
    considered: FxHashSet<ReleaseUnit>,
    judged: Judged,
}

impl<'a> Planner<'a> {
    /// Returns the opt-outs in force.
    fn opt_outs(&self) -> ActiveOptOuts<'a> {
        ActiveOptOuts::new(
            &self.view.cache,
            &self.view.annotated,
            &self.policy.opt_outs,
        )
    }

    fn rules(&self) -> ReleaseRules<'a> {
        ReleaseRules::new(&self.view.cache, self.opt_outs(), self.config.cooldown())
    }

    fn run(&mut self, mut dirty: Dirty) {
        self.mark_changed_aliases(&mut dirty);
        for cidr in &dirty.removed {
            self.ledger.forget(*cidr);
            // A block that cannot be decoded may return with its leaks.
            if !self.view.cache.holds.block(*cidr) {
                self.ledger.outstanding.remove_block(*cidr);
            }
        }
        self.ledger.skip_unobserved(self.now);
        let (blocks, nodes) = self.take_due(dirty.blocks, dirty.nodes);
        self.record_departures(&nodes);
        self.ledger.observed = Some(self.now);
        self.ledger.interrupted = false;
        self.check(&blocks, nodes);
        loop {
            // Sorted, so that the same state always gives the same plan.
            self.plan.actions.sort_by_cached_key(Action::order);
            self.plan.actions.dedup();
            self.apply_brake();
            // Addresses of the backlog may turn out to be kept, which leaves room for further ones.
            let next = self.next_in_backlog();
            if next.is_empty() {
                break;
            }
            let mut blocks = Vec::new();
            for cidr in next {
                self.ledger.backlog.remove_block(cidr);
                blocks.extend(self.view.cache.block_of(cidr).map(|(id, _)| id));
            }
            // The departure of an owner may have become suspect without a change of its blocks.
            let owners = self.owners(&blocks).collect();
            self.record_departures(&owners);
            self.check(&blocks, owners);
        }
        if self.policy.writes() {
            self.apply_rate_limit();
        }
        self.resume();
    }

    /// Adds the actions for these blocks and nodes to the plan.
    fn check(&mut self, blocks: &[BlockId], mut nodes: FxHashSet<NodeId>) {
        // The departures that were recorded since the last check change the waits of rivals.
        self.judged = Judged::default();
        let leaked = self.scan(blocks, &mut nodes);
        self.record_aliases(&nodes);
        self.release_due_units(leaked);
        self.collect_cooled(blocks);
        // Sorted by name, so that the order does not depend on internal ids.
        let nodes: BTreeSet<(&str, NodeId)> = nodes
            .into_iter()
            .filter(|n| self.view.cache.concerns(*n))
            .map(|n| (self.view.cache.node_text(n), n))
            .collect();
        let mut departed = Vec::new();
        for (name, node) in nodes {
            if self.view.cache.node(node).is_absent() {
                departed.push((name, node));
            } else {
                self.release_empty_blocks(name, node);
                self.finish_interrupted_releases(name, node);
            }
        }
        for (name, node) in departed {
            if self.unready_node_behind(node).is_none() {
                self.clean_up_departed(name, node);
            }
        }
    }

    /// Returns the blocks and nodes to check: those that changed, and those whose timer has
    /// expired. Clears their timers.
    fn take_due(
        &mut self,
        dirty: FxHashSet<BlockId>,
        mut nodes: FxHashSet<NodeId>,
    ) -> (Vec<BlockId>, FxHashSet<NodeId>) {
        let mut blocks: BTreeSet<(IpNet, BlockId)> = dirty
            .into_iter()
            .filter_map(|id| Some((self.view.cache.block(id)?.cidr, id)))
            .collect();
        for subject in self.ledger.timers.take_due(self.now) {
            match subject {
                TimerKey::Block(cidr) => {
                    blocks.extend(self.view.cache.block_of(cidr).map(|(id, _)| (cidr, id)))
                }
                TimerKey::Node(node) => drop(nodes.insert(node)),
            }
        }
        for (cidr, _) in &blocks {
            self.ledger.timers.clear(TimerKey::Block(*cidr));
        }
        let blocks: Vec<BlockId> = blocks.into_iter().map(|(_, id)| id).collect();
        nodes.extend(self.owners(&blocks));
        (blocks, nodes)
    }

    /// Returns the nodes that own these blocks.
    fn owners(&self, blocks: &[BlockId]) -> impl Iterator<Item = NodeId> {
        let owner = |id: &BlockId| match self.view.cache.block(*id)?.owner {
            BlockOwner::Host(node) => Some(node),
            BlockOwner::Virtual | BlockOwner::Nobody => None,
        };
        blocks.iter().filter_map(owner)
    }

    /// Reorders the sorted actions: after the releases, the plan resumes with the actions for which
    /// the last pass had no time.
    fn resume(&mut self) {
        if let Some(resume) = self.ledger.resume.take() {
            let releases = self
                .plan
                .actions
                .partition_point(|action| matches!(action, Action::Release(_)));
            let rest = &mut self.plan.actions[releases..];
            let done = rest.partition_point(|action| action.order() < resume);
            rest.rotate_left(done);
        }
    }

    /// Converts a wall-clock time to monotonic time.
    fn steady(&self, wall: Time) -> Time {
        Now {
            steady: self.now,
            wall: self.wall,
        }
        .steady(wall)
    }

    fn is_audit(&self) -> bool {
        self.policy.mode == Mode::Audit
    }

    /// Schedules another check of a block at `at`.
    fn wake_block(&mut self, cidr: IpNet, at: Time) {
        self.ledger.timers.lower(TimerKey::Block(cidr), at);
    }

    /// Returns whether a block must not be touched yet, because the watch has not shown the last
    /// write to the block, or because a failed action is in backoff.
    fn defer_if_settling(&mut self, block: BlockId) -> bool {
        let Some(block) = self.view.cache.block(block) else {
            return true;
        };
        let until = self
            .ledger
            .acted_on(&Target::Block(block.cidr), &block.revision, self.now);
        if let Some(until) = until {
            self.wake_block(block.cidr, until);
        }
        until.is_some()
    }
}

#[cfg(test)]
mod tests;
