//! The state of a schedule, and the known effects of decisions on states.

use std::collections::HashMap;

use super::gate::{Choice, Ending};
use super::ledger::hash;

/// How far a client has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Phase {
    NotBegun,
    /// An answer is judged more strictly if nobody disturbed the client.
    Undisturbed,
    Disturbed,
    Done,
    Crashed,
}

/// State of one client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ClientState {
    /// Position of the first client with the same operation.
    pub(super) program: Option<usize>,
    pub(super) phase: Phase,
    pub(super) faulted: bool,
    /// Hash of what only this client knows: its replies, or its result.
    pub(super) private: u64,
}

/// Everything that determines the future of a schedule.
#[derive(Clone, Hash)]
pub(super) struct ScheduleState {
    /// Hash of the store, its delayed writes and the number of lost races.
    pub(super) shared: u64,
    pub(super) clients: Vec<ClientState>,
}

impl ScheduleState {
    /// Returns a hash of the state. Clients with the same program are interchangeable.
    pub(super) fn id(mut self) -> u64 {
        self.clients.sort_unstable();
        hash(self)
    }

    /// Returns a copy in which the clients that a decision does not concern know something else.
    fn with_others(&self, choice: Choice, private: impl Fn(usize) -> u64) -> Self {
        let mut state = self.clone();
        for (at, client) in state.clients.iter_mut().enumerate() {
            if choice.actor() != Some(at) {
                client.private = private(at);
            }
        }
        state
    }
}

/// The states to which decisions have led. A decision about one client neither depends on what the
/// others know nor changes it, so it has the same effect in all states that differ only in this.
#[derive(Default)]
pub(super) struct Transitions(HashMap<u64, ScheduleState>);

impl Transitions {
    fn key(state: &ScheduleState, choice: Choice) -> u64 {
        hash((state.with_others(choice, |_| 0), choice))
    }

    /// Records the effect of a decision, unless it ends a client: every answer must be judged.
    pub(super) fn record(&mut self, before: &ScheduleState, choice: Choice, after: ScheduleState) {
        let is_done = |actor: usize| after.clients[actor].phase == Phase::Done;
        // The number of an outdated list depends on the order of earlier writes.
        let is_outdated = matches!(choice, Choice::Call(_, _, Ending::Old(_)));
        if !choice.actor().is_some_and(is_done) && !is_outdated {
            self.0.insert(Self::key(before, choice), after);
        }
    }

    /// Returns the hash of the state to which a decision leads, if its effect is known.
    pub(super) fn predict(&self, state: &ScheduleState, choice: Choice) -> Option<u64> {
        let after = self.0.get(&Self::key(state, choice))?;
        Some(
            after
                .with_others(choice, |at| state.clients[at].private)
                .id(),
        )
    }
}
