//! The circuit breaker: if more than a configured share of all allocations would be released within
//! a time window, none of them is.
//!
//! It counts all leaks that are due, not only those that this pass would release, so that leaks
//! that become due one after the other cannot evade the limit.
//!
//! Once a permit has been used, every counted release needs the permit until its backlog has
//! ended, however the numbers change in between. The backlog consists of the
//! [outstanding](crate::state::outstanding) leaks that have been due. When it ends, the releases
//! under the permit leave the window, because a person has judged them. If the permit also
//! covers the leaks that are still outstanding, the whole window is emptied.

use chrono::TimeDelta;
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_accounting::{Time, judge};
use ipam_inspect::brake;

use super::{Action, Leaked, Planner};
use crate::state::brake::{
    Allowance, Brake, BrakeState, Counted, ENGAGED_RECHECK, Inherited, Limit, PermitUse, Releases,
};
use crate::state::ledger::{LeakEntry, Ledger, Target};
use crate::state::outstanding::is_proven_in_use;
use crate::state::tally::Count;
use crate::state::view::View;

/// Least time for which a kept or uncertain leak stays in the backlog. Without an end, a lasting
/// opt-out would make every later release need a permit.
const MIN_BACKLOG_MEMORY: TimeDelta = TimeDelta::hours(1);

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

/// Returns whether the circuit breaker counts a leak as due once its wait is over.
fn can_be_due(entry: &LeakEntry) -> bool {
    entry.held.is_none_or(|by| by.counts_as_due())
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
        if let Some(inherited) = self.ledger.brake.inherited.take() {
            self.inherit_backlog(inherited);
        }
        let is_permitted = self.ledger.brake.has_permitted();
        let has_backlog = is_permitted && self.has_backlog();
        if self.policy.writes() && count.due == 0 && is_permitted && !has_backlog {
            self.end_permitted_backlog();
        }
        let window_start = self.now - limit.window;
        let mut counted = Counted {
            due: count.due,
            released: self.ledger.brake.released_since(window_start, has_backlog),
            total: 0,
        };
        let brake = &self.ledger.brake;
        let engaged = brake.state() != BrakeState::Clear || brake.has_permitted();
        if engaged || counted.due + counted.released >= limit.addresses {
            counted.total = count.total;
        }
        if !self.policy.writes() {
            self.ledger.brake.counted = counted;
            return self.ledger.brake.clear();
        }
        let left = self.ledger.brake.permit_left(self.policy.allow, self.wall);
        let allowed = match self.ledger.brake.decide(counted, &limit, left, self.now) {
            BrakeState::Clear => return,
            BrakeState::Engaged => 0,
            BrakeState::Allowed(left) => left,
        };
        let held_back = self.releases_beyond(allowed);
        self.drop_actions(&held_back, self.now + ENGAGED_RECHECK);
    }

    /// Returns whether a leak that has been due is still to be released, or was until recently.
    fn has_backlog(&self) -> bool {
        let memory = self.policy.brake.window.max(MIN_BACKLOG_MEMORY);
        let mut leaks = self.ledger.outstanding.once_due();
        leaks.any(|(block, ordinal, last_due)| {
            let entry = self.ledger.leak(block, ordinal);
            self.now - last_due < memory || entry.is_some_and(|entry| entry.held.is_none())
        })
    }

    /// Forgets the permitted releases, and all others unless a further wave of leaks is coming.
    fn end_permitted_backlog(&mut self) {
        let cache = &self.view.cache;
        let waiting = self
            .ledger
            .outstanding
            .iter()
            .filter_map(|(cidr, ordinal)| cache.block_of(cidr)?.1.slot(ordinal))
            .filter(|slot| is_counted_by_brake(self.view, &self.ledger, slot))
            .count() as u64;
        let brake = &mut self.ledger.brake;
        let left = brake.permit_left(self.policy.allow, self.wall);
        if waiting <= left && brake.is_first_backlog_of_permit() {
            brake.released.clear();
        } else {
            brake.forget_permitted();
        }
    }

    /// Marks the allocations that may have been due for the previous leader, although their wait has
    /// begun again. After a backlog, these include kept leaks and uncertain allocations.
    fn inherit_backlog(&mut self, inherited: Inherited) {
        let cache = &self.view.cache;
        for (_, block) in cache.blocks() {
            if inherited == Inherited::Clear && !self.ledger.has_leaks(block.cidr) {
                continue;
            }
            for slot in &block.slots {
                let may_have_been_due = match inherited {
                    Inherited::Clear => {
                        let leak = self.ledger.leak(block.cidr, slot.ordinal);
                        leak.is_some_and(can_be_due)
                    }
                    Inherited::Backlog => {
                        !is_proven_in_use(judge(&cache.allocation(block, slot), cache))
                    }
                };
                if may_have_been_due && is_counted_by_brake(self.view, &self.ledger, slot) {
                    self.ledger.outstanding.mark_due(block.cidr, slot, self.now);
                }
            }
        }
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
        // A permit is used for the releases that have been due for longest. A handle is never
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
    /// not shown the new state yet. In both cases, the leak joins the backlog.
    fn count(&mut self, block: &CachedBlock) -> (Count, Option<Time>) {
        let is_counted = |slot: &&Slot| is_counted_by_brake(self.view, &self.ledger, slot);
        let target = Target::Block(block.cidr);
        let settled = self.ledger.acted_on(&target, &block.revision, self.now);
        let mut due = 0;
        let mut expires = None;
        let mut backlog = Vec::new();
        for (ordinal, entry) in self.ledger.leaks_of(block.cidr) {
            let Some(wait_ends) = self.policy.limits.due(entry.wait, entry.since) else {
                continue;
            };
            let Some(slot) = block.slot(ordinal).filter(is_counted) else {
                continue;
            };
            if !can_be_due(entry) {
                continue;
            }
            if wait_ends <= self.now && entry.held.is_none() && self.policy.writes() {
                backlog.push(slot);
            }
            let due_at = wait_ends.max(settled.unwrap_or(wait_ends));
            if due_at <= self.now {
                due += 1;
            } else {
                expires = Some(due_at.min(expires.unwrap_or(due_at)));
            }
        }
        let total = block.slots.iter().filter(is_counted).count() as u64;
        for slot in backlog {
            self.ledger.outstanding.mark_due(block.cidr, slot, self.now);
        }
        (Count { total, due }, expires)
    }
}

impl Brake {
    /// Returns the number of addresses released after `start`, and forgets earlier ones. Those under
    /// a permit stay on record while it has a backlog, which may outlast the window.
    fn released_since(&mut self, start: Time, has_backlog: bool) -> u64 {
        let expired = self
            .released
            .extract_if(.., |releases| releases.at <= start);
        let permitted: u64 = expired.map(|releases| releases.permitted).sum();
        let count = self.released.iter().map(|releases| releases.count).sum();
        if has_backlog && permitted > 0 {
            // This entry must not return to the window when its time is rounded for the history.
            let earlier = Releases {
                at: start - MIN_BACKLOG_MEMORY,
                count: permitted,
                permitted,
            };
            self.released.insert(0, earlier);
        }
        count
    }

    fn has_permitted(&self) -> bool {
        self.released.iter().any(|releases| releases.permitted > 0)
    }

    /// Returns whether the last permit was used, and all its releases are still in the window.
    /// They leave it when a backlog ends, so this holds only once, also for later leaders.
    fn is_first_backlog_of_permit(&self) -> bool {
        let in_window: u64 = self
            .released
            .iter()
            .map(|releases| releases.permitted)
            .sum();
        self.permit_use
            .is_some_and(|used| (1..=in_window).contains(&used.released))
    }

    /// Removes the releases under a permit from the window.
    fn forget_permitted(&mut self) {
        for releases in &mut self.released {
            releases.count -= std::mem::take(&mut releases.permitted);
        }
        self.released.retain(|releases| releases.count > 0);
    }

    /// Returns the number of addresses that a permit still covers. A changed permit starts
    /// at its full number.
    fn permit_left(&mut self, allow: Option<Allowance>, wall: Time) -> u64 {
        let Some(allow) = allow.filter(|a| wall < a.until) else {
            return 0;
        };
        let released = match self.permit_use {
            Some(before) if before.permit == allow => before.released,
            _ => 0,
        };
        self.permit_use = Some(PermitUse {
            permit: allow,
            released,
        });
        allow.up_to.saturating_sub(released)
    }

    /// Updates and returns the state of the circuit breaker.
    fn decide(&mut self, counted: Counted, limit: &Limit, left: u64, now: Time) -> BrakeState {
        self.counted = counted;
        let is_under_permit = self.has_permitted() || matches!(self.state, BrakeState::Allowed(_));
        if counted.trips(limit) || (counted.due > 0 && is_under_permit) {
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
