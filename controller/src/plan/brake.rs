//! The circuit breaker: if more than a configured share of all allocations would be released within
//! a time window, none of them is.
//!
//! It counts all leaks that are due, not only those that this pass would release, so that leaks
//! that become due one after the other cannot evade the limit. Releases under an allowance count
//! as well, until no leak is due any more: a person has judged them. If the allowance also covers
//! the leaks that still wait, the matter is over, and the whole window is emptied.

use ipam_accounting::Time;
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_inspect::brake;

use super::{Action, Leaked, Planner};
use crate::state::brake::{
    Allowance, AllowanceUse, Brake, BrakeState, Counted, ENGAGED_RECHECK, Limit,
};
use crate::state::ledger::{LeakEntry, Ledger, Target};
use crate::state::tally::Count;
use crate::state::view::View;

/// Returns whether the circuit breaker counts an allocation.
pub(crate) fn is_counted_by_brake(view: &View, ledger: &Ledger, slot: &Slot) -> bool {
    let is_alias = |node| {
        ledger
            .departures
            .aliases
            .contains(view.cache.node_text(node))
    };
    brake::is_counted(&view.cache, slot, is_alias)
}

/// A planned release that the circuit breaker counts.
struct CountedRelease {
    due_since: Time,
    /// Position among the actions of the plan.
    index: usize,
    addresses: u64,
}

impl Planner<'_> {
    /// Removes the releases that the circuit breaker holds back from the plan. In audit mode and
    /// while writes are paused, the numbers are only counted for reporting and the circuit breaker
    /// never engages.
    pub(super) fn apply_brake(&mut self) {
        let limit = self.policy.brake;
        let count = self.recount();
        if std::mem::take(&mut self.ledger.brake.is_recalled) {
            self.ledger.brake.inherited_at = Some(self.now);
        }
        if self.policy.writes()
            && count.due == 0
            && self.ledger.brake.has_permitted()
            && !self.may_have_backlog()
        {
            self.end_permitted_backlog();
        }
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
        let left = self
            .ledger
            .brake
            .allowance_left(self.policy.allow, self.wall);
        let allowed = match self.ledger.brake.decide(counted, &limit, left, self.now) {
            BrakeState::Clear => return,
            BrakeState::Engaged => 0,
            BrakeState::Allowed(left) => left,
        };
        let held_back = self.releases_beyond(allowed);
        self.drop_actions(&held_back, self.now + ENGAGED_RECHECK);
    }

    /// Forgets the permitted releases, and all others unless a further wave of leaks is coming.
    fn end_permitted_backlog(&mut self) {
        let waiting = self.counted_leaks().count() as u64;
        let brake = &mut self.ledger.brake;
        let left = brake.allowance_left(self.policy.allow, self.wall);
        if waiting <= left && brake.is_first_backlog_of_allowance() {
            brake.released.clear();
        } else {
            brake.forget_permitted();
        }
    }

    /// Returns the leaks that count once their wait is over, each with the end of that wait.
    fn counted_leaks(&self) -> impl Iterator<Item = (&LeakEntry, Time)> {
        self.ledger.leaks().filter_map(|(cidr, ordinal, entry)| {
            let wait_ends = self.policy.limits.due(entry.wait, entry.since)?;
            let slot = self.view.cache.block_of(cidr)?.1.slot(ordinal)?;
            let counts = entry.held.is_none() && is_counted_by_brake(self.view, &self.ledger, slot);
            counts.then_some((entry, wait_ends))
        })
    }

    /// Returns whether a leak may belong to the backlog of an allowance although it is not counted
    /// as due: its block was just written, or its wait began again with this leader.
    fn may_have_backlog(&self) -> bool {
        let inherited_at = self.ledger.brake.inherited_at;
        self.counted_leaks().any(|(entry, wait_ends)| {
            wait_ends <= self.now || inherited_at.is_some_and(|at| entry.since <= at)
        })
    }

    /// Returns the sorted indices of the counted releases that exceed `allowed` addresses.
    fn releases_beyond(&self, allowed: u64) -> Vec<usize> {
        let is_counted = |leak: &Leaked| {
            let found = self.view.cache.slot(leak.at);
            found.is_some_and(|(_, slot)| is_counted_by_brake(self.view, &self.ledger, slot))
        };
        let mut releases = Vec::new();
        for (index, action) in self.plan.actions.iter().enumerate() {
            if let Action::Release(members) = action
                && members.iter().any(is_counted)
            {
                releases.push(CountedRelease {
                    due_since: self.due_since(members),
                    index,
                    addresses: members.len() as u64,
                });
            }
        }
        // An allowance is used for the releases that have been due for longest. A handle is never
        // released partially.
        releases.sort_unstable_by_key(|release| (release.due_since, release.index));
        let mut left = allowed;
        let mut held_back = Vec::new();
        for release in releases {
            if release.addresses <= left {
                left -= release.addresses;
            } else {
                left = 0;
                held_back.push(release.index);
            }
        }
        held_back.sort_unstable();
        held_back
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
        let is_counted = |slot: &&Slot| is_counted_by_brake(self.view, &self.ledger, slot);
        let target = Target::Block(block.cidr);
        let settled = self.ledger.acted_on(&target, &block.revision, self.now);
        let mut due = 0;
        let mut expires = None;
        for (ordinal, entry) in self.ledger.leaks_of(block.cidr) {
            let slot = block.slot(ordinal).filter(is_counted);
            let Some(wait_ends) = self.policy.limits.due(entry.wait, entry.since) else {
                continue;
            };
            if entry.held.is_some() || slot.is_none() {
                continue;
            }
            let due_at = wait_ends.max(settled.unwrap_or(wait_ends));
            if due_at <= self.now {
                due += 1;
            } else {
                expires = Some(due_at.min(expires.unwrap_or(due_at)));
            }
        }
        let total = block.slots.iter().filter(is_counted).count() as u64;
        (Count { total, due }, expires)
    }
}

impl Brake {
    /// Returns the number of addresses released after `start`, and forgets earlier ones.
    fn released_since(&mut self, start: Time) -> u64 {
        self.released.retain(|releases| releases.at > start);
        self.released.iter().map(|releases| releases.count).sum()
    }

    fn has_permitted(&self) -> bool {
        self.released.iter().any(|releases| releases.permitted > 0)
    }

    /// Returns whether the last allowance was used, and all its releases are still in the window.
    /// They leave it when a backlog ends, so this holds only once, also for later leaders.
    fn is_first_backlog_of_allowance(&self) -> bool {
        let in_window: u64 = self
            .released
            .iter()
            .map(|releases| releases.permitted)
            .sum();
        self.allowance_use
            .is_some_and(|used| (1..=in_window).contains(&used.released))
    }

    /// Removes the releases under an allowance from the window.
    fn forget_permitted(&mut self) {
        for releases in &mut self.released {
            releases.count -= std::mem::take(&mut releases.permitted);
        }
        self.released.retain(|releases| releases.count > 0);
    }

    /// Returns the number of addresses that an allowance still permits. A changed allowance starts
    /// at its full number.
    fn allowance_left(&mut self, allow: Option<Allowance>, wall: Time) -> u64 {
        let Some(allow) = allow.filter(|a| wall < a.until) else {
            return 0;
        };
        let released = match self.allowance_use {
            Some(before) if before.allowance == allow => before.released,
            _ => 0,
        };
        self.allowance_use = Some(AllowanceUse {
            allowance: allow,
            released,
        });
        allow.up_to.saturating_sub(released)
    }

    /// Updates and returns the state of the circuit breaker.
    fn decide(&mut self, counted: Counted, limit: &Limit, left: u64, now: Time) -> BrakeState {
        self.counted = counted;
        if counted.trips(limit) {
            self.below_limit_since = None;
            self.state = if left > 0 {
                BrakeState::Allowed(left)
            } else {
                BrakeState::Engaged
            };
        } else if self.state == BrakeState::Engaged {
            let since = *self.below_limit_since.get_or_insert(now);
            if now - since >= ENGAGED_RECHECK {
                self.clear();
            }
        } else {
            self.clear();
        }
        self.state
    }
}
