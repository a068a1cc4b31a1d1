//! Rate limit for the release of leaked addresses: a token bucket with one token per address, and a
//! limit per pass. A handle is never released partially. What has to wait is kept in the
//! [backlog](crate::state::backlog).

use std::collections::BTreeSet;

use ipam_accounting::Evidence as _;
use ipam_accounting::Time;
use ipam_accounting::inventory::AllocRef;
use ipnet::IpNet;

use super::{Action, Leaked, Planner};
use crate::state::backlog::{Queued, Turn};
use crate::state::rate::TOKEN;

/// A planned release, ordered by its turn.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PlannedRelease {
    turn: Turn,
    /// Position among the actions of the plan.
    index: usize,
}

impl Planner<'_> {
    /// Returns the blocks of the backlog with addresses whose turn has come, beside the releases
    /// that are planned so far. Without writes there is no limit, and that is all of them.
    pub(super) fn next_in_backlog(&mut self) -> BTreeSet<IpNet> {
        if self.ledger.backlog.len() == 0 {
            return BTreeSet::new();
        }
        let mut room = if self.policy.writes() {
            self.addresses_allowed()
        } else {
            usize::MAX
        };
        let mut planned = self.planned_releases().into_iter().peekable();
        let mut blocks = BTreeSet::new();
        for Queued { turn, block, .. } in self.ledger.backlog.iter() {
            while let Some(earlier) = planned.next_if(|release| release.turn < turn) {
                room = room.saturating_sub(self.plan.actions[earlier.index].leaks().len());
            }
            if room == 0 {
                break;
            }
            room -= 1;
            blocks.insert(block);
        }
        blocks
    }

    /// Returns the number of addresses that this pass may release. The last handle may exceed it.
    fn addresses_allowed(&mut self) -> usize {
        let rate = self.policy.rate;
        if rate.per_second == 0 {
            return rate.per_pass;
        }
        let planned = self.plan.actions.iter().map(|action| action.leaks().len());
        let all = planned.sum::<usize>() + self.ledger.backlog.len();
        let tokens = self.ledger.bucket.refill(&rate, self.now);
        if tokens >= rate.batch(all) {
            rate.per_pass.min((tokens / TOKEN) as usize)
        } else {
            0
        }
    }

    /// Returns the planned releases in the order of their turn.
    fn planned_releases(&self) -> Vec<PlannedRelease> {
        let mut releases = Vec::new();
        for (index, action) in self.plan.actions.iter().enumerate() {
            let members = action.leaks();
            let Some(first) = members.first() else {
                continue;
            };
            let turn = Turn {
                first: first.ip,
                on_existing_node: !self.is_on_departed_node(members),
                due: self.due_since(members),
            };
            releases.push(PlannedRelease { turn, index });
        }
        releases.sort_unstable();
        releases
    }

    /// Moves the releases that exceed the rate limit or the limit per pass from the plan to the
    /// backlog.
    pub(super) fn apply_rate_limit(&mut self) {
        let rate = self.policy.rate;
        let room = self.addresses_allowed();
        let mut taken = 0;
        let mut removed = Vec::new();
        for PlannedRelease { turn, index } in self.planned_releases() {
            let members = self.plan.actions[index].leaks();
            if taken < room {
                taken += members.len();
                continue;
            }
            let mut handles = BTreeSet::new();
            for leak in members {
                let starts_handle = leak.handle.as_ref().is_some_and(|h| handles.insert(h));
                let backlog = &mut self.ledger.backlog;
                backlog.insert(leak.block.net(), leak.at.ordinal, turn, starts_handle);
            }
            removed.push(index);
        }
        removed.sort_unstable();
        self.remove_actions(&removed);
        let waiting = self.ledger.backlog.len();
        self.plan.waiting += waiting as u64;
        let mut opens = self.now;
        if rate.per_second > 0 {
            let bucket = &mut self.ledger.bucket;
            let tokens = bucket.refill(&rate, self.now) - taken as i64 * TOKEN;
            bucket.set(tokens, self.now);
            opens = bucket.time_of_level(&rate, rate.batch(waiting));
        }
        if waiting > 0 {
            self.ledger.backlog.opens = opens;
            self.announce_next_releases();
        }
    }

    /// Names the addresses that are released next, if handles are about to be read: one list of all
    /// handles then serves the following passes, too.
    fn announce_next_releases(&mut self) {
        let planned = self.plan.actions.iter().flat_map(Action::leaks);
        let releases: Vec<_> = planned.map(Leaked::release).collect();
        let waiting = self.ledger.backlog.handles().min(self.policy.rate.per_pass);
        if !self.ledger.handles.may_list(&releases, waiting) {
            return;
        }
        let next = self.ledger.backlog.iter().take(self.policy.rate.per_pass);
        let leaked = |queued: Queued| {
            let (block, _) = self.view.cache.block_of(queued.block)?;
            self.leaked(AllocRef {
                block,
                ordinal: queued.ordinal,
            })
        };
        self.plan.soon = next.filter_map(leaked).collect();
        self.ledger.examined += self.plan.soon.len() as u64;
    }

    /// Removes the actions with these sorted indices from the plan, and returns them.
    fn remove_actions(&mut self, removed: &[usize]) -> Vec<Action> {
        let mut indices = 0..;
        let is_removed =
            |_: &mut Action| (indices.next()).is_some_and(|i| removed.binary_search(&i).is_ok());
        self.plan.actions.extract_if(.., is_removed).collect()
    }

    /// Removes actions from the plan, and schedules another check of their blocks at `again`.
    pub(super) fn drop_actions(&mut self, removed: &[usize], again: Time) {
        for leak in self.remove_actions(removed).iter().flat_map(Action::leaks) {
            self.plan.waiting += 1;
            self.wake_block(leak.block.net(), again);
        }
    }

    fn is_on_departed_node(&self, members: &[Leaked]) -> bool {
        members.iter().any(|leak| {
            self.view
                .cache
                .slot(leak.at)
                .and_then(|(_, s)| s.node())
                .is_some_and(|n| self.view.cache.node(n).is_absent())
        })
    }

    /// Returns the time since which all of these leaks are due.
    pub(super) fn due_since(&self, members: &[Leaked]) -> Time {
        let due = |leak: &Leaked| {
            let entry = self.ledger.leak(leak.block.net(), leak.at.ordinal)?;
            self.policy.limits.due(entry.wait, entry.since)
        };
        members
            .iter()
            .filter_map(due)
            .max()
            .unwrap_or(Time::MIN_UTC)
    }
}
