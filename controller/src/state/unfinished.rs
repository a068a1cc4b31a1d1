//! The handles that still count addresses which this process has released.
//!
//! Calico allows the handle of a virtual machine one address per family, so such a count keeps a new
//! machine of the same name from starting. The handles are not stored in the Lease: those of a
//! killed process, and those that cannot be corrected, are left to the consistency check.
//!
//! A server that fails each write must not get more reads for it. So a handle has one entry for each
//! of its revisions, and an attempt sends no request while nothing suggests that a write took effect.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::release::{EarlierReleases, UnfinishedHandle};
use ipam::{BlockCidr, HandleId};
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
    /// Whether the last attempt was skipped.
    was_skipped: bool,
}

impl Correction {
    fn back_off(&mut self, now: Time) {
        self.attempts += 1;
        self.due = now + retry_after(self.attempts).min(MAX_PAUSE);
    }

    /// Returns whether no write was confirmed, and the cache still shows all addresses of the handle.
    fn seems_unreleased(&self, cache: &Inventory) -> bool {
        let id = self.handle.id();
        let is_shown = |(cidr, ip): (BlockCidr, IpAddr)| {
            cache.allocations_at(ip).any(|(_, block, slot)| {
                let handle = slot.handle().map(|h| HandleId::new(cache.handle_text(h)));
                block.cidr == cidr.net() && handle.as_ref() == Some(id)
            })
        };
        !self.handle.has_confirmed_write() && self.handle.addresses().into_iter().all(is_shown)
    }
}

/// The handles that are to be corrected, those that have waited longest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnfinishedHandles(VecDeque<Correction>);

impl UnfinishedHandles {
    /// Adds handles, which are due at once. One that is known gets all its attempts again.
    pub(crate) fn add(&mut self, handles: Vec<UnfinishedHandle>, now: Time) {
        if handles.is_empty() {
            return;
        }
        let versions = self.0.iter().map(|correction| correction.handle.version());
        let mut places: BTreeMap<_, usize> = versions.zip(0..).collect();
        for handle in handles {
            let at = *places.entry(handle.version()).or_insert(self.0.len());
            match self.0.get_mut(at) {
                Some(known) => {
                    known.handle.merge(handle);
                    known.attempts = 0;
                    known.due = now;
                }
                None => self.0.push_back(Correction {
                    handle,
                    attempts: 0,
                    due: now,
                    was_skipped: false,
                }),
            }
        }
    }

    pub(crate) fn by_version(&self) -> EarlierReleases<'_> {
        let handles = self.0.iter().map(|correction| &correction.handle);
        handles.map(|handle| (handle.version(), handle)).collect()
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

    /// Counts the due attempts that would find nothing released, and so need no request. The last
    /// attempt for a handle is made anyway, because the cache may be wrong.
    pub(crate) fn skip_unreleased(&mut self, cache: &Inventory, now: Time) {
        for correction in &mut self.0 {
            if !correction.seems_unreleased(cache) {
                if std::mem::take(&mut correction.was_skipped) {
                    correction.due = now;
                }
            } else if correction.due <= now && correction.attempts + 1 < MAX_ATTEMPTS {
                correction.was_skipped = true;
                correction.back_off(now);
            }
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
        correction.back_off(now);
        let has_attempts = correction.attempts < MAX_ATTEMPTS;
        if has_attempts {
            self.0.push_back(correction);
        }
        has_attempts
    }
}
