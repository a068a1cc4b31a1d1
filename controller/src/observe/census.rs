//! The numbers of leaks that the gauges show. They are kept between passes, and only the blocks and
//! nodes that a pass has touched are counted again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use imbl::HashSet;
use ipam_accounting::Time;
use ipam_accounting::facts::{HandleKey, NodeId};
use ipam_accounting::inventory::{CachedBlock, Slot, UNKNOWN_NODE};
use ipam_accounting::schedule::{GracePeriods, LeakState, Wait};
use ipam_inspect::release_rules::{AnyLeakState, Obstacle};
use ipnet::IpNet;

use crate::observe::departed::DepartedState;
use crate::observe::gauges::{Gauges, held_label};
use crate::state::brake::BrakeState;
use crate::state::ledger::{LeakEntry, TimerKey, Timers};
use crate::state::policy::Mode;

/// How often each value occurs; never 0.
type Occurrences<T> = BTreeMap<T, u64>;

/// The numbers of all known leaks.
#[derive(Default)]
pub struct Census {
    by_block: BTreeMap<IpNet, BlockLeaks>,
    /// The leaks by the name of their pool.
    pub(super) pools: BTreeMap<String, PoolLeaks>,
    /// The handles of held leaks, by the label of the reason.
    pub(super) held: BTreeMap<&'static str, Occurrences<HandleKey>>,
    /// The blocks of these leaks.
    held_in: Occurrences<IpNet>,
    /// What the addresses and blocks of departed nodes say about them.
    departed: BTreeMap<NodeId, DepartedState>,
    /// Times at which a state changes although its block or node does not.
    expiry: Timers,
    basis: Option<Basis>,
}

/// The numbers of the leaks of one pool.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PoolLeaks {
    pub states: Occurrences<AnyLeakState>,
    /// The nodes of the leaks that Calico's gauge counts as candidates.
    pub candidates: Occurrences<String>,
    /// When the leaks that wait for their own release were first seen.
    pub waiting_since: Occurrences<Time>,
}

/// The leaks of a block, as they were counted.
struct BlockLeaks {
    pool: String,
    leaks: Vec<CountedLeak>,
}

/// What one leak adds to the numbers.
struct CountedLeak {
    state: AnyLeakState,
    candidate_on: Option<String>,
    waiting_since: Option<Time>,
    held: Option<(&'static str, HandleKey)>,
}

/// What the states of all leaks depend on. After any other change, the planner checks the blocks.
#[derive(PartialEq)]
struct Basis {
    limits: GracePeriods,
    mode: Mode,
    paused: bool,
    is_braked: bool,
    aliases: HashSet<Box<str>>,
}

#[derive(Clone, Copy)]
enum Direction {
    Add,
    Remove,
}

impl Direction {
    fn apply<T: Ord>(self, occurrences: &mut Occurrences<T>, value: T) {
        match (self, occurrences.entry(value)) {
            (Self::Add, entry) => *entry.or_default() += 1,
            (Self::Remove, Entry::Occupied(mut entry)) if *entry.get() > 1 => *entry.get_mut() -= 1,
            (Self::Remove, Entry::Occupied(entry)) => drop(entry.remove()),
            (Self::Remove, Entry::Vacant(_)) => {}
        }
    }
}

impl Basis {
    fn of(gauges: &Gauges<'_>) -> Self {
        Self {
            limits: gauges.policy.limits,
            mode: gauges.policy.mode,
            paused: gauges.policy.paused,
            is_braked: gauges.ledger.brake.state() == BrakeState::Engaged,
            aliases: gauges.ledger.departures.aliases.clone(),
        }
    }
}

impl CountedLeak {
    fn new(gauges: &Gauges<'_>, block: &CachedBlock, slot: &Slot, entry: &LeakEntry) -> Self {
        let state = gauges.state(block, slot, entry);
        let cache = &gauges.view.cache;
        let node = slot.node().map_or(UNKNOWN_NODE, |n| cache.node_text(n));
        let is_waiting = !state.is_held() && state != LeakState::WithNode;
        let held = if let Some(Obstacle::Unit(by)) = entry.held {
            Some(held_label(by))
        } else {
            None
        };
        Self {
            state,
            // Calico's own gauge does not count a tunnel address that waits for its node.
            candidate_on: (entry.wait != Wait::WithNode).then(|| node.into()),
            waiting_since: is_waiting.then_some(entry.since),
            held: held.zip(slot.handle()),
        }
    }
}

impl Census {
    /// Counts all leaks.
    pub fn of(gauges: &Gauges<'_>) -> Self {
        let mut census = Self {
            basis: Some(Basis::of(gauges)),
            ..Self::default()
        };
        for cidr in gauges.ledger.blocks_with_leaks() {
            census.recount(gauges, cidr);
        }
        census
    }

    /// Counts what has changed. This must follow every pass, or the census must be discarded.
    pub(super) fn update(&mut self, gauges: &Gauges<'_>) {
        let has_same_basis = self.basis == Some(Basis::of(gauges));
        match gauges.ledger.touched() {
            Some(touched) if has_same_basis => self.update_only(gauges, touched),
            _ => *self = Self::of(gauges),
        }
    }

    fn update_only(&mut self, gauges: &Gauges<'_>, touched: impl Iterator<Item = TimerKey>) {
        let expired = self.expiry.take_due(gauges.now.steady);
        for subject in touched.chain(expired) {
            self.expiry.clear(subject);
            match subject {
                TimerKey::Block(cidr) => self.recount(gauges, cidr),
                TimerKey::Node(node) => drop(self.departed.remove(&node)),
            }
        }
    }

    fn recount(&mut self, gauges: &Gauges<'_>, cidr: IpNet) {
        if let Some(before) = self.by_block.remove(&cidr) {
            self.sum(cidr, &before, Direction::Remove);
        }
        let cache = &gauges.view.cache;
        let Some((_, block)) = cache.block_of(cidr) else {
            return;
        };
        let mut leaks = Vec::new();
        for (ordinal, entry) in gauges.ledger.leaks_of(cidr) {
            let Some(slot) = block.slot(ordinal) else {
                continue;
            };
            leaks.push(CountedLeak::new(gauges, block, slot, entry));
            if let Some(due) = gauges.policy.limits.due(entry.wait, entry.since)
                && due > gauges.now.steady
            {
                self.expiry.lower(TimerKey::Block(cidr), due);
            }
        }
        if !leaks.is_empty() {
            leaks.shrink_to_fit();
            let pool = cache.pool_text(cidr).into();
            let counted = BlockLeaks { pool, leaks };
            self.sum(cidr, &counted, Direction::Add);
            self.by_block.insert(cidr, counted);
        }
    }

    /// Adds the leaks of a block to the numbers, or removes them.
    fn sum(&mut self, cidr: IpNet, block: &BlockLeaks, direction: Direction) {
        let pool = self.pools.entry(block.pool.clone()).or_default();
        for leak in &block.leaks {
            direction.apply(&mut pool.states, leak.state);
            if let Some(node) = &leak.candidate_on {
                direction.apply(&mut pool.candidates, node.clone());
            }
            if let Some(since) = leak.waiting_since {
                direction.apply(&mut pool.waiting_since, since);
            }
            if let Some((reason, handle)) = leak.held {
                direction.apply(self.held.entry(reason).or_default(), handle);
                direction.apply(&mut self.held_in, cidr);
            }
        }
        if pool.states.is_empty() {
            self.pools.remove(&block.pool);
        }
        self.held.retain(|_, handles| !handles.is_empty());
    }

    /// Returns the blocks in which the handle of a leak is held.
    pub(super) fn blocks_with_held_handles(&self) -> impl Iterator<Item = IpNet> {
        self.held_in.keys().copied()
    }

    /// Returns the same as [`Gauges::departed`], but judges only the nodes that have changed.
    pub(super) fn departed(&mut self, gauges: &Gauges<'_>) -> Vec<(NodeId, DepartedState)> {
        let mut before = std::mem::take(&mut self.departed);
        let mut states = Vec::new();
        for node in gauges.departed_nodes() {
            let state = before.remove(&node).unwrap_or_else(|| {
                let (state, ends) = gauges.state_by_addresses(node);
                if let Some(end) = ends {
                    self.expiry.lower(TimerKey::Node(node), end);
                }
                state
            });
            self.departed.insert(node, state);
            states.push((node, gauges.after_departure(node, state)));
        }
        states
    }
}

#[cfg(test)]
mod tests;
