//! The handles that still count addresses which this process has released.
//!
//! Calico allows the handle of a virtual machine one address per family, so such a count keeps a new
//! machine of the same name from starting. The handles are not stored in the Lease: those of a
//! killed process, and those that cannot be corrected, are left to the consistency check.

use std::collections::VecDeque;

use chrono::TimeDelta;
use ipam::HandleId;
use ipam::release::UnfinishedHandle;
use ipam_accounting::{Inventory, Time};
use ipam_inspect::empty_blocks::{Kept, obstacle};

use crate::state::ledger::retry_after;

/// Longest time between two attempts.
const MAX_PAUSE: TimeDelta = TimeDelta::seconds(30);
/// Number of attempts for a handle, which take about ten minutes.
const MAX_ATTEMPTS: u32 = 24;

/// A handle that is to be corrected.
#[derive(Clone, Debug)]
pub(crate) struct Correction {
    pub(crate) handle: UnfinishedHandle,
    attempts: u32,
    /// Monotonic time of the next attempt.
    due: Time,
}

/// The handles that are to be corrected, those that have waited longest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnfinishedHandles(VecDeque<Correction>);

impl UnfinishedHandles {
    /// Adds handles, which are due at once.
    pub(crate) fn add(&mut self, handles: Vec<UnfinishedHandle>, now: Time) {
        self.0.extend(handles.into_iter().map(|handle| Correction {
            handle,
            attempts: 0,
            due: now,
        }));
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &HandleId> {
        self.0.iter().map(|correction| correction.handle.id())
    }

    /// Returns the monotonic time of the next attempt, if there is a handle.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.0.iter().map(|correction| correction.due).min()
    }

    /// Records which blocks have no allocation left. This must precede their deletion.
    pub(crate) fn note_emptied(&mut self, cache: &Inventory) {
        for correction in &mut self.0 {
            correction.handle.note_emptied(|cidr| {
                let block = cache.block_of(cidr.net());
                block.is_some_and(|(_, block)| obstacle(cache, block) != Some(Kept::Allocated))
            });
        }
    }

    /// Ends the backoff of all handles.
    pub(crate) fn make_due(&mut self, now: Time) {
        for correction in &mut self.0 {
            correction.due = now;
        }
    }

    /// Removes and returns up to `limit` corrections that are due at `now`.
    pub(crate) fn take_due(&mut self, now: Time, limit: usize) -> Vec<Correction> {
        let mut taken = Vec::new();
        while taken.len() < limit
            && let Some(at) = self.0.iter().position(|correction| correction.due <= now)
        {
            taken.extend(self.0.remove(at));
        }
        taken
    }

    /// Schedules another attempt. Returns `false` if that was the last one.
    pub(crate) fn retry(&mut self, mut correction: Correction, now: Time) -> bool {
        correction.attempts += 1;
        correction.due = now + retry_after(correction.attempts).min(MAX_PAUSE);
        let has_attempts = correction.attempts < MAX_ATTEMPTS;
        if has_attempts {
            self.0.push_back(correction);
        }
        has_attempts
    }
}
