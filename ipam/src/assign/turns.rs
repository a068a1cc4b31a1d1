//! Serialises the calls of one process for the same owner and family, and lets each call reuse what
//! the previous one read and wrote.
//!
//! This only saves requests: the compare-and-swap of the block write is what prevents an address
//! from being assigned twice. If the future of a call is dropped, the shared data that the call
//! took is lost, as after a crash.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_lock::MutexGuardArc;

use super::reads::AssignmentSnapshot;
use crate::block_index::BlockIndex;
use crate::ids::Owner;
use crate::model::BlockKind;
use crate::pools::Family;
use crate::store::{Freshness, Row};

type Key = (Owner, Family);

/// Queues that have at least one call.
#[derive(Debug, Default)]
pub(crate) struct HostQueues(Mutex<HashMap<Key, Queue>>);

#[derive(Debug, Default)]
struct Queue {
    /// Number of calls that have joined the queue so far.
    joined: u64,
    /// Number of calls that have not ended.
    pending: usize,
    shared: Arc<async_lock::Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    lists: Option<Lists>,
    block: Option<Row<BlockKind>>,
}

/// The objects that one assignment has listed, which concurrent assignments may reuse.
#[derive(Debug)]
pub(super) struct Lists {
    pub(super) snapshot: Arc<AssignmentSnapshot>,
    /// All blocks, if they were read in the same period.
    pub(super) blocks: Option<BlockIndex>,
    pub(super) period: ReadPeriod,
}

/// Period in which data was read, measured in calls that had joined the queue at its start and at
/// its end.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadPeriod {
    began: u64,
    ended: u64,
    fresh: Freshness,
}

impl ReadPeriod {
    /// Returns how many calls had joined the queue when the read began.
    pub(super) fn began(self) -> u64 {
        self.began
    }
}

/// Membership of a call in its queue, from joining until the call ends.
struct Place {
    turns: Arc<HostQueues>,
    key: Key,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut queues = self.turns.queues();
        let left = queues.get_mut(&self.key).map(|queue| {
            queue.pending -= 1;
            queue.pending
        });
        // The last call removes the queue together with its shared data.
        if left == Some(0) {
            queues.remove(&self.key);
        }
    }
}

/// A call whose turn it is.
pub(super) struct HostTurn {
    number: u64,
    /// Whether other calls were in the queue when this call joined.
    waited: bool,
    guard: MutexGuardArc<Shared>,
    place: Place,
}

impl HostQueues {
    fn queues(&self) -> MutexGuard<'_, HashMap<Key, Queue>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins the queue and waits until all earlier calls have ended.
    pub(super) async fn wait(self: &Arc<Self>, owner: &Owner, family: Family) -> HostTurn {
        let key = (owner.clone(), family);
        let number;
        let waited;
        let shared;
        // The lock of all queues is not held while this call waits.
        {
            let mut queues = self.queues();
            let queue = queues.entry(key.clone()).or_default();
            queue.joined += 1;
            queue.pending += 1;
            number = queue.joined;
            waited = queue.pending > 1;
            shared = queue.shared.clone();
        }
        let place = Place {
            turns: self.clone(),
            key,
        };
        HostTurn {
            number,
            waited,
            guard: shared.lock_arc().await,
            place,
        }
    }
}

impl HostTurn {
    /// Returns how many calls have joined the queue so far.
    pub(super) fn calls_joined(&self) -> u64 {
        let queues = self.place.turns.queues();
        queues.get(&self.place.key).map_or(0, |queue| queue.joined)
    }

    /// Returns the period from `began`, an earlier result of [`Self::calls_joined`], until now, in
    /// which data was read with this freshness.
    pub(super) fn period_since(&self, began: u64, fresh: Freshness) -> ReadPeriod {
        ReadPeriod {
            began,
            ended: self.calls_joined(),
            fresh,
        }
    }

    /// Takes the lists that an earlier call read, if they are no older than what this call would
    /// have read itself: this call must have joined the queue before the read ended or, for
    /// [`Freshness::Latest`], before the read began, and the read must have had that freshness.
    pub(super) fn take_lists(&mut self, fresh: Freshness) -> Option<Lists> {
        let lists = self.guard.lists.take()?;
        let is_new = match fresh {
            Freshness::Latest => {
                self.covers(lists.period) && lists.period.fresh == Freshness::Latest
            }
            Freshness::Cached => self.number <= lists.period.ended,
        };
        is_new.then_some(lists)
    }

    /// Returns whether this call had to wait for others, so that what it read before is old.
    pub(super) fn waited(&self) -> bool {
        self.waited
    }

    /// Returns whether the read began after this call had joined the queue.
    pub(super) fn covers(&self, period: ReadPeriod) -> bool {
        self.number <= period.began
    }

    /// Takes the block that was written last.
    pub(super) fn take_block(&mut self) -> Option<Row<BlockKind>> {
        self.guard.block.take()
    }

    /// Discards the shared data, which this call may invalidate.
    pub(super) fn forget(&mut self) {
        *self.guard = Shared::default();
    }

    /// Ends the turn and shares data with the next call.
    pub(super) fn leave(mut self, lists: Option<Lists>, block: Option<Row<BlockKind>>) {
        *self.guard = Shared { lists, block };
    }
}
