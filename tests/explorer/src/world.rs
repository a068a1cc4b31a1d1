//! One schedule: a store, its clients and their progress.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use chrono::TimeDelta;
use ipam::{Clock as _, Ipam, MemStore};
use ipam_operator::clocks::SimClock;

use super::answers::Interference;
use super::fixtures::now;
use super::gate::{Choice, Ending, Gate, Gated, Parked};
use super::ledger::hash;
use super::ops::{Op, OperationResult};
use super::seeds::SeedRows;
use super::state::{ClientState, Phase, ScheduleState};
use super::stored::Stored;

/// Faults that an exploration includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultLimit {
    /// No faults.
    None,
    /// At most one write is lost, takes effect late, or has its client crash; cached lists may be
    /// stale.
    OneWrite,
    /// As `OneWrite`, or at most one read fails.
    One,
}

/// Progress of a client.
pub(super) enum Client {
    Runs(Pin<Box<dyn Future<Output = OperationResult>>>),
    Done(OperationResult),
    Crashed,
}

/// What preceded the first call of a client.
struct Beginning {
    /// Contents of the store; `None` if nothing had been written yet.
    stored: Option<Stored>,
    /// Number of decisions and of writes.
    decisions: usize,
    writes: usize,
    /// Whether the client has received an outdated list since.
    outdated: bool,
}

pub(super) struct World<'a> {
    pub(super) rows: &'a SeedRows,
    pub(super) store: MemStore,
    pub(super) ops: Vec<Op>,
    pub(super) clients: Vec<Client>,
    /// Client whose call was affected by a fault, and whether that was a failed read.
    pub(super) faulted: Option<(usize, bool)>,
    pub(super) gate: Gate,
    /// Faults that the schedule may contain.
    faults: FaultLimit,
    /// All decisions so far.
    decisions: Vec<Choice>,
    /// For each client, what preceded its first call.
    began: Vec<Option<Beginning>>,
    clock: Arc<SimClock>,
}

impl<'a> World<'a> {
    pub(super) fn new(rows: &'a SeedRows, ops: &[Op], faults: FaultLimit) -> Self {
        let store = rows.store();
        let clock = Arc::new(SimClock::new(now()));
        let gate = Gate::new(&store, ops.len(), faults != FaultLimit::None);
        let client = |(actor, op): (usize, &Op)| {
            let store = Gated::new(gate.clone(), store.clone(), actor, op.touches());
            Client::Runs(op.run(Ipam::new(store, clock.clone())))
        };
        let clients = ops.iter().enumerate().map(client).collect();
        let mut world = Self {
            rows,
            decisions: Vec::new(),
            began: ops.iter().map(|_| None).collect(),
            clients,
            store,
            ops: ops.to_vec(),
            faulted: None,
            gate,
            faults,
            clock,
        };
        (0..ops.len()).for_each(|actor| world.poll(actor));
        world
    }

    fn poll(&mut self, actor: usize) {
        if let Client::Runs(run) = &mut self.clients[actor]
            && let Poll::Ready(result) = run.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            self.clients[actor] = Client::Done(result);
        }
    }

    /// Returns the possible next decisions. A call about rows that no other client will touch is
    /// the only one, because it commutes with all other calls.
    pub(super) fn choices(&self) -> Vec<Choice> {
        let late = self.gate.late();
        let running = |actor: &usize| matches!(self.clients[*actor], Client::Runs(_));
        let calls: Vec<(usize, usize, Parked)> = (0..self.clients.len())
            .filter(running)
            .flat_map(|actor| {
                self.gate
                    .parked(actor)
                    .into_iter()
                    .enumerate()
                    .map(move |(at, call)| (actor, at, call))
            })
            .collect();
        let others = |actor: usize| {
            let rest = (0..self.clients.len())
                .filter(|a| *a != actor)
                .filter(running)
                .fold(0, |rows, a| rows | self.ops[a].touches());
            late.iter().fold(rest, |rows, r| rows | r)
        };
        let alone = calls.iter().position(|(actor, _, call)| {
            let own = calls.iter().filter(|c| c.0 == *actor);
            call.rows & others(*actor) == 0
                && self.gate.began(*actor)
                && own.clone().all(|c| !c.2.writes || own.clone().count() == 1)
        });
        let calls = match alone {
            Some(at) => &calls[at..=at],
            None => &calls[..],
        };
        let mut choices: Vec<Choice> = calls.iter().flat_map(|call| self.endings(call)).collect();
        // A delayed write that takes effect at once equals one whose reply is lost.
        let delayed = |last: &Choice| matches!(last, Choice::Call(_, _, Ending::LandsLate));
        if alone.is_none() && !self.decisions.last().is_some_and(delayed) {
            choices.extend((0..late.len()).map(Choice::Land));
        }
        choices
    }

    /// Returns the ways in which a parked call, given with its client and position, can end.
    fn endings(&self, (actor, at, call): &(usize, usize, Parked)) -> Vec<Choice> {
        let mut endings = vec![Ending::Done];
        endings.extend(self.gate.outdated(call).into_iter().map(Ending::Old));
        if self.faults != FaultLimit::None && self.faulted.is_none() {
            if call.writes {
                endings.extend([Ending::LostBefore, Ending::LostAfter, Ending::LandsLate]);
                // A crash before the first call equals an absent client, and a crash after a read
                // equals one before it.
                endings.extend(self.gate.began(*actor).then_some(Ending::Crash));
            } else if self.faults == FaultLimit::One {
                endings.push(Ending::ReadFails);
            }
        }
        let endings = endings.into_iter();
        endings
            .map(|ending| Choice::Call(*actor, *at, ending))
            .collect()
    }

    pub(super) fn lost_races(&self) -> usize {
        self.gate.lost_races()
    }

    /// Executes one decision and everything that follows from it until the next one.
    ///
    /// # Errors
    /// The rule that the decision has broken.
    pub(super) fn step(&mut self, choice: Choice) -> Result<(), String> {
        self.execute(choice);
        self.check()
    }

    /// Does the same as [`Self::step`] without the checks.
    pub(super) fn execute(&mut self, choice: Choice) {
        if let Choice::Call(actor, _, ending) = choice {
            let began = self.began[actor].get_or_insert_with(|| Beginning {
                stored: (self.gate.writes() > 0).then(|| Stored::of(&self.store)),
                decisions: self.decisions.len(),
                writes: self.gate.writes(),
                outdated: false,
            });
            began.outdated |= matches!(ending, Ending::Old(_));
            if choice.is_fault() {
                self.faulted = Some((actor, ending == Ending::ReadFails));
            }
        }
        self.decisions.push(choice);
        self.clock
            .set(self.clock.now() + TimeDelta::milliseconds(1));
        match choice {
            Choice::Land(place) => self.gate.land(place, &self.store),
            Choice::Call(actor, _, Ending::Crash) => self.clients[actor] = Client::Crashed,
            Choice::Call(actor, at, ending) => {
                self.gate.grant(actor, at, ending);
                self.poll(actor);
            }
        }
    }

    /// Checks the last decision, and the answer of the client that the decision has ended.
    ///
    /// # Errors
    /// The broken rule.
    pub(super) fn check(&self) -> Result<(), String> {
        if let Some(Choice::Call(actor, ..)) = self.decisions.last() {
            self.judge_answer(*actor)?;
        }
        if self.may_claim_during_adoption() {
            return Ok(());
        }
        self.gate.wrong().map_or(Ok(()), Err)
    }

    /// Returns whether a host may claim its lost block while an adoption restores it. The host then
    /// makes its affinity pending for a moment, as Calico's plugin does. The adoption could prevent
    /// that only by doing the same.
    fn may_claim_during_adoption(&self) -> bool {
        let initial = self.rows.initial();
        self.ops.iter().any(|op| op.adopts())
            && self.ops.contains(&Op::AssignA)
            && initial.blocks.is_empty()
            && !initial.affinities.is_empty()
    }

    /// Returns whether another client may have influenced the answer of a client.
    fn disturbed(&self, actor: usize) -> bool {
        self.began[actor].as_ref().is_some_and(|began| {
            let rows = self.ops[actor].touches();
            began.outdated || self.gate.disturbed(actor, rows, began.writes)
        })
    }

    /// Checks the answer of a client if it has ended.
    fn judge_answer(&self, actor: usize) -> Result<(), String> {
        let (Client::Done(result), Some(began)) = (&self.clients[actor], &self.began[actor]) else {
            return Ok(());
        };
        let op = self.ops[actor];
        // An outdated list may show any earlier state.
        let since = if began.outdated { 0 } else { began.decisions };
        let interference = Interference {
            before: began.stored.as_ref().unwrap_or(self.rows.initial()),
            during: &|| self.states(since),
            disturbed: self.disturbed(actor),
            read_failed: self.faulted == Some((actor, true)),
            write_lost: self.faulted == Some((actor, false)),
        };
        let judged = interference.judge(self.rows, op, result, &self.store);
        judged.map_err(|why| format!("{op:?}: {why}"))
    }

    /// Returns the stored state after each decision since the given one, and for 0 also the initial
    /// state. The schedule is run once more, because few answers depend on these states.
    fn states(&self, since: usize) -> Vec<Stored> {
        let mut again = World::new(self.rows, &self.ops, self.faults);
        let state = |(at, choice): (usize, &Choice)| {
            again.execute(*choice);
            (at >= since).then(|| Stored::of(&again.store))
        };
        let initial = (since == 0).then(|| self.rows.initial().clone());
        let states = self.decisions.iter().enumerate().filter_map(state);
        initial.into_iter().chain(states).collect()
    }

    /// Returns the state. Two schedules that lead to the same state have the same future.
    pub(super) fn state(&self) -> ScheduleState {
        let client = |actor: usize| {
            let replies = self.gate.replies(actor);
            let (phase, private) = match &self.clients[actor] {
                Client::Runs(_) if self.began[actor].is_none() => (Phase::NotBegun, replies),
                Client::Runs(_) if self.disturbed(actor) => (Phase::Disturbed, replies),
                Client::Runs(_) => (Phase::Undisturbed, replies),
                Client::Done(result) => (Phase::Done, hash(result)),
                Client::Crashed => (Phase::Crashed, 0),
            };
            ClientState {
                program: self.ops.iter().position(|op| *op == self.ops[actor]),
                phase,
                faulted: self.faulted.is_some_and(|(by, _)| by == actor),
                private,
            }
        };
        ScheduleState {
            shared: hash((self.gate.state(), self.lost_races())),
            clients: (0..self.clients.len()).map(client).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeds::{Seed, rows};

    /// Returns the state after these decisions about a client that releases two blocks of a host at
    /// once. The first block cannot be decoded, and the second was claimed just before.
    fn state_after(decisions: &str) -> u64 {
        let rows = rows(Seed::BadBlock);
        let mut world = World::new(&rows, &[Op::AssignA, Op::ReleaseHost], FaultLimit::One);
        while matches!(world.clients[0], Client::Runs(_)) {
            world.execute(Choice::Call(0, 0, Ending::Done));
        }
        for decision in decisions.split(',') {
            world.execute(decision.parse().expect("a decision"));
        }
        world.state().id()
    }

    /// Two releases have received the same replies, but to different calls: either the first block
    /// was not read, or the write of the second was lost.
    #[test]
    fn equal_replies_to_different_concurrent_calls_lead_to_different_states() {
        assert_ne!(
            state_after("1,1,1,1,1.1f,1"),
            state_after("1,1,1,1.1,1.1b,1")
        );
    }

    #[test]
    fn a_failed_read_ends_the_reads_that_its_client_has_joined_with_it() {
        let rows = rows(Seed::Free);
        let mut world = World::new(&rows, &[Op::ReleaseHost], FaultLimit::One);
        assert_eq!(world.gate.parked(0).len(), 2);
        world.execute(Choice::Call(0, 0, Ending::ReadFails));
        assert_eq!(world.gate.parked(0).len(), 0);
    }

    /// The first read of a client does not show whether another one writes before or after it, but
    /// the answer is compared with the model only if nobody writes after it.
    #[test]
    fn disturbed_and_undisturbed_clients_are_in_different_states() {
        let rows = rows(Seed::Used);
        let after = |order: [usize; 2]| {
            let ops = [Op::SetOwner, Op::AssignA];
            let mut world = World::new(&rows, &ops, FaultLimit::None);
            for actor in order {
                world.execute(Choice::Call(actor, 0, Ending::Done));
                while actor == 0 && matches!(world.clients[0], Client::Runs(_)) {
                    world.execute(Choice::Call(0, 0, Ending::Done));
                }
            }
            (
                world.gate.state(),
                world.gate.replies(1),
                world.state().id(),
            )
        };
        let (undisturbed, disturbed) = (after([0, 1]), after([1, 0]));
        assert_eq!(
            (undisturbed.0, undisturbed.1),
            (disturbed.0, disturbed.1),
            "the store and the replies are the same"
        );
        assert_ne!(undisturbed.2, disturbed.2);
    }

    #[test]
    fn a_cached_list_can_show_what_another_client_has_changed() {
        let rows = rows(Seed::Free);
        let ops = [Op::ReleaseAffinity, Op::AssignA];
        let mut world = World::new(&rows, &ops, FaultLimit::OneWrite);
        while matches!(world.clients[0], Client::Runs(_)) {
            world.execute(Choice::Call(0, 0, Ending::Done));
        }
        let choices = world.choices().into_iter();
        let outdated = choices.filter(|c| matches!(c, Choice::Call(1, 0, Ending::Old(_))));
        assert_eq!(
            outdated.count(),
            2,
            "the affinity was confirmed, then pending deletion"
        );
    }
}
