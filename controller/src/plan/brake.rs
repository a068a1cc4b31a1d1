//! The circuit breaker: if more than a configured share of all allocations would be released within
//! a time window, none of them is.
//!
//! It counts all leaks that are due, not only those that this pass would release, so that leaks
//! that become due one after the other cannot evade the limit.

use ipam_accounting::Evidence as _;
use ipam_accounting::Time;
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::inventory::Slot;

use super::{Action, Planner};
use crate::state::brake::{Allowance, Brake, BrakeState, Counted, ENGAGED_RECHECK, Limit};
use crate::state::ledger::{Ledger, Target};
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
        let mut counted = Counted {
            due: self.all_due(),
            released: self.ledger.brake.released_since(self.now - limit.window),
            total: 0,
        };
        // Counting all allocations is expensive, and only needed if the circuit breaker can engage or
        // reports why it did.
        let engaged = self.ledger.brake.state() != BrakeState::Clear;
        if engaged || counted.due + counted.released >= limit.addresses {
            let slots = self.view.cache.blocks().flat_map(|(_, b)| &b.slots);
            counted.total = slots.filter(|s| counts(self.view, &self.ledger, s)).count() as u64;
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

    /// Returns the number of counted leaks whose wait is over and that nothing holds. Leaks in
    /// blocks that were just written, and whose new state the watch has not shown yet, are
    /// excluded.
    fn all_due(&self) -> u64 {
        let over = self.ledger.leaks().filter(|(cidr, ordinal, entry)| {
            entry.held.is_none()
                && self
                    .policy
                    .limits
                    .due(entry.wait, entry.since)
                    .is_some_and(|due| due <= self.now)
                && self.view.cache.block_of(*cidr).is_some_and(|(_, block)| {
                    self.ledger
                        .acted_on(&Target::Block(*cidr), &block.revision, self.now)
                        .is_none()
                        && block
                            .slot(*ordinal)
                            .is_some_and(|slot| counts(self.view, &self.ledger, slot))
                })
        });
        over.count() as u64
    }
}

impl Counted {
    /// Returns whether the limit is exceeded.
    fn trips(&self, limit: &Limit) -> bool {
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
