//! The circuit breaker: if more than a configured share of all allocations would be released within
//! a time window, none of them is.
//!
//! It counts all leaks that are due, not only those that this pass would release, so that leaks
//! that become due one after the other cannot evade the limit.

use ipam_accounting::Evidence as _;
use ipam_accounting::Time;
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::inventory::{CachedBlock, Slot};

use super::{Action, Planner};
use crate::state::brake::{Allowance, Brake, BrakeState, Counted, ENGAGED_RECHECK, Limit};
use crate::state::ledger::{Ledger, Target};
use crate::state::tally::Count;
use crate::state::view::View;

/// Returns whether the circuit breaker counts an allocation: the owner must be a pod or VM whose
/// node is not known to have departed.
pub(crate) fn counts(view: &View, ledger: &Ledger, slot: &Slot) -> bool {
    let is_alias = |node| {
        ledger
            .departures
            .aliases
            .contains(view.cache.node_text(node))
    };
    matches!(slot.class(), OwnerClass::Pod(_) | OwnerClass::Vm(_))
        && !slot
            .node()
            .is_some_and(|n| view.cache.node(n).is_absent() && !is_alias(n))
}

impl Planner<'_> {
    /// Removes the releases that the circuit breaker holds back from the plan. In audit mode and
    /// while writes are paused, the numbers are only counted for reporting and the circuit breaker
    /// never engages.
    pub(super) fn brake(&mut self) {
        let limit = self.policy.brake;
        let count = self.recount();
        let mut counted = Counted {
            due: count.due,
            released: self.ledger.brake.released_since(self.now - limit.window),
            total: 0,
        };
        let engaged = self.ledger.brake.state() != BrakeState::Clear;
        if engaged || counted.due + counted.released >= limit.addresses {
            counted.total = count.total;
        }
        if !self.policy.writes() {
            self.ledger.brake.counted = counted;
            return self.ledger.brake.clear();
        }
        let left = self.ledger.brake.left(self.policy.allow, self.wall);
        let mut left = match self.ledger.brake.decide(counted, &limit, left, self.now) {
            BrakeState::Clear => return,
            BrakeState::Engaged => 0,
            BrakeState::Allowed(left) => left,
        };
        let mut braked: Vec<(Time, usize, u64)> = Vec::new();
        for (i, action) in self.plan.actions.iter().enumerate() {
            let Action::Release(members) = action else {
                continue;
            };
            if members.iter().any(|m| {
                self.view
                    .cache
                    .slot(m.at)
                    .is_some_and(|(_, s)| counts(self.view, &self.ledger, s))
            }) {
                braked.push((self.since(members), i, members.len() as u64));
            }
        }
        // An allowance is used for the releases that have been due for longest. A handle is never
        // released partially.
        braked.sort_unstable();
        let mut out = Vec::new();
        for (_, i, n) in braked {
            match left.checked_sub(n) {
                Some(rest) => left = rest,
                None => {
                    left = 0;
                    out.push(i);
                }
            }
        }
        out.sort_unstable();
        self.drop_actions(&out, self.now + ENGAGED_RECHECK);
    }

    /// Counts the blocks again whose numbers may have changed, and returns the sum of all blocks.
    fn recount(&mut self) -> Count {
        let cache = &self.view.cache;
        let ledger = &mut self.ledger;
        let aliases = &ledger.departures.aliases;
        let outdated = (ledger.tally).take_outdated(self.policy.limits, aliases, self.now);
        let all = || cache.blocks().map(|(_, block)| block.cidr).collect();
        for cidr in outdated.unwrap_or_else(all) {
            let block = cache.block_of(cidr).map(|(_, block)| block);
            self.ledger.examined += block.map_or(0, |block| block.slots.len() as u64);
            let (count, expires) = block.map(|block| self.count(block)).unwrap_or_default();
            self.ledger.tally.set(cidr, count, expires);
        }
        self.ledger.tally.sum()
    }

    /// Returns the numbers of a block, and when they change by the passage of time. A leak is due if
    /// its wait is over and nothing holds it, unless its block was just written and the watch has
    /// not shown the new state yet.
    fn count(&self, block: &CachedBlock) -> (Count, Option<Time>) {
        let is_counted = |slot: &&Slot| counts(self.view, &self.ledger, slot);
        let target = Target::Block(block.cidr);
        let settled = self.ledger.acted_on(&target, &block.revision, self.now);
        let mut due = 0;
        let mut expires = None;
        for (ordinal, entry) in self.ledger.leaks_of(block.cidr) {
            let slot = block.slot(ordinal).filter(is_counted);
            let at = self.policy.limits.due(entry.wait, entry.since);
            let Some(at) = at.filter(|_| entry.held.is_none() && slot.is_some()) else {
                continue;
            };
            match at.max(settled.unwrap_or(at)) {
                at if at <= self.now => due += 1,
                at => expires = Some(at.min(expires.unwrap_or(at))),
            }
        }
        let total = block.slots.iter().filter(is_counted).count() as u64;
        (Count { total, due }, expires)
    }
}

impl Counted {
    /// Returns whether the limit is exceeded.
    pub(crate) fn trips(&self, limit: &Limit) -> bool {
        let would = self.due + self.released;
        self.due > 0
            && would >= limit.addresses
            && would as f64 > limit.share * (self.total + self.released) as f64
    }
}

impl Brake {
    /// Returns the number of addresses released after `start`, and forgets earlier ones.
    fn released_since(&mut self, start: Time) -> u64 {
        self.released.retain(|(at, _)| *at > start);
        self.released.iter().map(|(_, n)| n).sum()
    }

    /// Returns the number of addresses that an allowance still permits. A changed allowance starts
    /// at its full number.
    fn left(&mut self, allow: Option<Allowance>, wall: Time) -> u64 {
        let Some(allow) = allow.filter(|a| wall < a.until) else {
            return 0;
        };
        let used = match self.used {
            Some((before, used)) if before == allow => used,
            _ => 0,
        };
        self.used = Some((allow, used));
        allow.up_to.saturating_sub(used)
    }

    /// Updates and returns the state of the circuit breaker.
    fn decide(&mut self, counted: Counted, limit: &Limit, left: u64, now: Time) -> BrakeState {
        self.counted = counted;
        self.state = match (counted.trips(limit), self.state) {
            (true, _) => {
                self.calm = None;
                if left > 0 {
                    BrakeState::Allowed(left)
                } else {
                    BrakeState::Engaged
                }
            }
            (false, BrakeState::Engaged)
                if now - *self.calm.get_or_insert(now) < ENGAGED_RECHECK =>
            {
                BrakeState::Engaged
            }
            (false, _) => BrakeState::Clear,
        };
        if self.state == BrakeState::Clear {
            self.calm = None;
        }
        self.state
    }
}
