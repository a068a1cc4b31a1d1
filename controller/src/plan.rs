//! Decides the actions of a pass from the view and the ledger. Deterministic, without input or
//! output, and without a clock: `now` is an argument.
//!
//! A pass checks only the blocks and nodes that changed or whose timer has expired. A full scan
//! takes the same path with everything marked as changed. Actions are ordered: leaked addresses,
//! cooled addresses, empty blocks, departed nodes.

mod action;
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
use ipnet::IpNet;
use rustc_hash::FxHashSet;

pub use self::action::{Action, Leaked, Observed, Plan};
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
    let mut planner = Planner {
        view,
        ledger: ledger.clone(),
        now: now.steady,
        wall: now.wall,
        policy,
        config,
        plan: Plan::default(),
    };
    planner.run(dirty);
    let Planner {
        mut plan, ledger, ..
    } = planner;
    plan.next_due = next_due(view, &ledger, now, policy);
    (plan, ledger)
}

/// Returns the monotonic time at which something is due next: the end of a wait, or the end of a
/// pod that is being deleted.
pub(crate) fn next_due(view: &View, ledger: &Ledger, now: Now, policy: &Policy) -> Option<Time> {
    let finishes = policy
        .server_time(now)
        .zip(view.cache.next_finish())
        .and_then(|(server, at)| now.steady.checked_add_signed(at - server));
    ledger.timers.next().into_iter().chain(finishes).min()
}

struct Planner<'a> {
    view: &'a View,
    ledger: Ledger,
    now: Time,
    wall: Time,
    policy: &'a Policy,
    config: &'a Config,
    plan: Plan,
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

    fn run(&mut self, dirty: Dirty) {
        dirty
            .removed
            .iter()
            .for_each(|cidr| self.ledger.forget(*cidr));
        self.ledger.skip_unobserved(self.now);
        let (blocks, mut nodes) = self.wake(dirty.blocks, dirty.nodes);
        self.departures(&nodes);
        (self.ledger.observed, self.ledger.interrupted) = (Some(self.now), false);
        let leaked = self.scan(&blocks, &mut nodes);
        self.groups(leaked);
        self.cold(&blocks);
        // Sorted by name, so that the order does not depend on internal ids.
        let nodes: BTreeSet<(&str, NodeId)> = nodes
            .into_iter()
            .filter(|n| self.view.cache.concerns(*n))
            .map(|n| (self.view.cache.node_text(n), n))
            .collect();
        let mut gone = Vec::new();
        for (name, node) in nodes {
            if self.view.cache.node(node).is_absent() {
                gone.push((name, node));
            } else {
                self.empty_blocks(name, node);
            }
        }
        gone.into_iter()
            .for_each(|(name, node)| self.departed(name, node));
        self.order();
        self.brake();
        if self.policy.writes() {
            self.limit();
        }
    }

    /// Returns the blocks and nodes to check: those that changed, and those whose timer has
    /// expired. Clears their timers.
    fn wake(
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
        for (_, id) in &blocks {
            if let Some(BlockOwner::Host(node)) = self.view.cache.block(*id).map(|b| b.owner) {
                nodes.insert(node);
            }
        }
        (blocks.into_iter().map(|(_, id)| id).collect(), nodes)
    }

    /// Sorts the actions, so that the same state always gives the same plan. After the releases,
    /// the plan resumes with the actions for which the last pass had no time.
    fn order(&mut self) {
        self.plan.actions.sort_by_cached_key(Action::order);
        self.plan.actions.dedup();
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

    fn audit(&self) -> bool {
        self.policy.mode == Mode::Audit
    }

    /// Schedules another check of a block at `at`.
    fn wake_block(&mut self, cidr: IpNet, at: Time) {
        self.ledger.timers.lower(TimerKey::Block(cidr), at);
    }

    /// Returns whether a block must not be touched yet, because the watch has not shown the last
    /// write to the block, or because a failed action is in backoff.
    fn settling(&mut self, block: BlockId) -> bool {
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
