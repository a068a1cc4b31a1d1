//! Rate limit for the release of leaked addresses: a token bucket with one token per address, and a
//! limit per pass. A handle is never released partially. What has to wait is kept in the
//! [backlog](crate::state::backlog).

use std::collections::BTreeSet;

use ipam_accounting::Evidence as _;
use ipam_accounting::Time;
use ipam_accounting::inventory::AllocRef;
use ipnet::IpNet;

use super::{Action, Leaked, Planner};
use crate::state::backlog::Turn;
use crate::state::rate::TOKEN;

fn members(action: &Action) -> &[Leaked] {
    if let Action::Release(members) = action {
        members
    } else {
        &[]
    }
}

impl Planner<'_> {
    /// Returns the blocks of the backlog with addresses whose turn has come, beside the releases
    /// that are planned so far. Without writes there is no limit, and that is all of them.
    pub(super) fn next_in_backlog(&mut self) -> BTreeSet<IpNet> {
        if self.ledger.backlog.len() == 0 {
            return BTreeSet::new();
        }
        let mut room = if self.policy.writes() {
            self.room()
        } else {
            usize::MAX
        };
        let mut planned = self.turns().into_iter().peekable();
        let mut blocks = BTreeSet::new();
        for (turn, block, _) in self.ledger.backlog.iter() {
            while let Some((_, i)) = planned.next_if(|(other, _)| *other < turn) {
                room = room.saturating_sub(members(&self.plan.actions[i]).len());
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
    fn room(&mut self) -> usize {
        let rate = self.policy.rate;
        if rate.per_second == 0 {
            return rate.per_pass;
        }
        let planned = self.plan.actions.iter().map(|action| members(action).len());
        let all = planned.sum::<usize>() + self.ledger.backlog.len();
        let tokens = self.ledger.bucket.fill(&rate, self.now);
        if tokens >= rate.batch(all) {
            rate.per_pass.min((tokens / TOKEN) as usize)
        } else {
            0
        }
    }

    /// Returns the turn and the index of each planned release, sorted.
    fn turns(&self) -> Vec<(Turn, usize)> {
        let turn = |(i, action): (usize, &Action)| {
            let members = members(action);
            let turn = Turn {
                first: members.first()?.ip,
                on_existing_node: !self.of_a_departed_node(members),
                due: self.since(members),
            };
            Some((turn, i))
        };
        let actions = self.plan.actions.iter().enumerate();
        let mut turns: Vec<(Turn, usize)> = actions.filter_map(turn).collect();
        turns.sort_unstable();
        turns
    }

    /// Moves the releases that exceed the rate limit or the limit per pass from the plan to the
    /// backlog.
    pub(super) fn limit(&mut self) {
        let rate = self.policy.rate;
        let room = self.room();
        let mut taken = 0;
        let mut out = Vec::new();
        for (turn, i) in self.turns() {
            let members = members(&self.plan.actions[i]);
            if taken < room {
                taken += members.len();
                continue;
            }
            let mut handles = BTreeSet::new();
            for m in members {
                let starts_handle = m.handle.as_ref().is_some_and(|h| handles.insert(h));
                let backlog = &mut self.ledger.backlog;
                backlog.insert(m.block.net(), m.at.ordinal, turn, starts_handle);
            }
            out.push(i);
        }
        out.sort_unstable();
        self.remove_actions(&out);
        let waiting = self.ledger.backlog.len();
        self.plan.waiting += waiting as u64;
        let mut opens = self.now;
        if rate.per_second > 0 {
            let bucket = &mut self.ledger.bucket;
            let tokens = bucket.fill(&rate, self.now) - taken as i64 * TOKEN;
            bucket.set(tokens, self.now);
            opens = bucket.next(&rate, rate.batch(waiting));
        }
        if waiting > 0 {
            self.ledger.backlog.opens = opens;
            self.announce();
        }
    }

    /// Names the addresses that are released next, if handles are about to be read: one list of all
    /// handles then serves the following passes, too.
    fn announce(&mut self) {
        let planned = self.plan.actions.iter().flat_map(members);
        let releases: Vec<_> = planned.map(Leaked::release).collect();
        let waiting = self.ledger.backlog.handles();
        if !self.ledger.handles.may_list(&releases, waiting) {
            return;
        }
        let next = self.ledger.backlog.iter().take(self.policy.rate.per_pass);
        let leaked = |(_, cidr, ordinal): (Turn, IpNet, u16)| {
            let (block, _) = self.view.cache.block_of(cidr)?;
            self.leaked(AllocRef { block, ordinal })
        };
        self.plan.soon = next.filter_map(leaked).collect();
        self.ledger.examined += self.plan.soon.len() as u64;
    }

    /// Removes the actions with these sorted indices from the plan, and returns them.
    fn remove_actions(&mut self, out: &[usize]) -> Vec<Action> {
        let mut indices = 0..;
        let is_out =
            |_: &mut Action| (indices.next()).is_some_and(|i| out.binary_search(&i).is_ok());
        self.plan.actions.extract_if(.., is_out).collect()
    }

    /// Removes actions from the plan, and schedules another check of their blocks at `again`.
    pub(super) fn drop_actions(&mut self, out: &[usize], again: Time) {
        for m in self.remove_actions(out).iter().flat_map(members) {
            self.plan.waiting += 1;
            self.wake_block(m.block.net(), again);
        }
    }

    fn of_a_departed_node(&self, members: &[Leaked]) -> bool {
        members.iter().any(|m| {
            self.view
                .cache
                .slot(m.at)
                .and_then(|(_, s)| s.node())
                .is_some_and(|n| self.view.cache.node(n).is_absent())
        })
    }

    /// Returns the time since which all of these leaks are due.
    pub(super) fn since(&self, members: &[Leaked]) -> Time {
        let due = |m: &Leaked| {
            let entry = self.ledger.leak(m.block.net(), m.at.ordinal)?;
            self.policy.limits.due(entry.wait, entry.since)
        };
        members
            .iter()
            .filter_map(due)
            .max()
            .unwrap_or(Time::MIN_UTC)
    }
}
