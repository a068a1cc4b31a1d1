//! Whether allocations that are released together may be released.

use chrono::TimeDelta;
use ipnet::IpNet;

use super::{AllocRef, BlockOwner, CachedBlock, Handles, Inventory, Slot};
use crate::schedule::{GracePeriods, HeldBy, Member, ReleaseState, release_state_with_rivals};

impl Inventory {
    /// Returns the allocations that are released together with the one at `at`, including it: all
    /// allocations of its pod sandbox. An allocation without a handle is released alone.
    pub fn release_unit(&self, at: AllocRef) -> Vec<AllocRef> {
        let handle = self.slot(at).and_then(|(_, slot)| slot.handle());
        handle.map_or_else(|| vec![at], |handle| self.released_with(handle))
    }

    /// Returns the release state of allocations that are released together.
    ///
    /// `member` judges one allocation, and `opted_out` returns whether a user has excluded the
    /// allocation from releases.
    pub fn unit_state(
        &self,
        members: &[AllocRef],
        member: impl FnMut(&CachedBlock, &Slot) -> Member,
        opted_out: impl Fn(&CachedBlock, &Slot) -> bool,
        limits: &GracePeriods,
    ) -> ReleaseState {
        // An address that is allocated in two blocks is kept while anything keeps the other
        // allocation.
        self.unit_state_among(members, &self.rivals(members), member, opted_out, limits)
    }

    /// Does the same as [`Self::unit_state`], given the allocations that stand for all rivals.
    #[doc(hidden)]
    pub fn unit_state_among(
        &self,
        members: &[AllocRef],
        rivals: &[AllocRef],
        mut member: impl FnMut(&CachedBlock, &Slot) -> Member,
        opted_out: impl Fn(&CachedBlock, &Slot) -> bool,
        limits: &GracePeriods,
    ) -> ReleaseState {
        let mut judged = |allocations: &[AllocRef]| -> Vec<Member> {
            let slots = allocations.iter().filter_map(|at| self.slot(*at));
            slots.map(|(block, slot)| member(block, slot)).collect()
        };
        let judged_members = judged(members);
        let judged_rivals = judged(rivals);
        let state = release_state_with_rivals(&judged_members, &judged_rivals, limits);
        if !matches!(state, ReleaseState::Open { .. }) {
            return state;
        }
        // The address may also be allocated in a block that cannot be decoded.
        let is_in_undecodable_block = |block: &CachedBlock, slot: &Slot| {
            self.undecodable_block_with(block.ip(slot)).is_some()
        };
        if self.any_quarantined(members)
            || self.any_quarantined(rivals)
            || self.any_slot(members, is_in_undecodable_block)
        {
            return ReleaseState::Held(HeldBy::BadObject);
        }
        if self.any_slot(members, &opted_out) || self.any_slot(rivals, &opted_out) {
            return ReleaseState::Held(HeldBy::OptedOut);
        }
        state
    }

    /// Returns whether quarantine forbids the release of one of the allocations.
    fn any_quarantined(&self, allocations: &[AllocRef]) -> bool {
        // The answer is the same for all handles of a sandbox.
        let mut checked = Handles::new();
        for (_, slot) in allocations.iter().filter_map(|at| self.slot(*at)) {
            let handle = slot.handle();
            if handle.is_some_and(|handle| checked.binary_search(&handle).is_ok()) {
                continue;
            }
            if self.is_held(handle) {
                return true;
            }
            checked = handle
                .map(|handle| self.sandbox(handle))
                .unwrap_or_default();
        }
        false
    }

    /// Returns whether one of the allocations that still exist passes a test.
    fn any_slot(
        &self,
        allocations: &[AllocRef],
        test: impl Fn(&CachedBlock, &Slot) -> bool,
    ) -> bool {
        allocations
            .iter()
            .filter_map(|at| self.slot(*at))
            .any(|(block, slot)| test(block, slot))
    }

    /// Returns whether a release in a block frees more than the released address. Without a
    /// cooldown, the same write frees all cooling addresses of the block, and a block without an
    /// owner is deleted with its last address.
    pub fn frees_more(&self, block: IpNet, cooldown: TimeDelta) -> bool {
        if cooldown > TimeDelta::zero() {
            return false;
        }
        self.block_of(block)
            .is_some_and(|(_, cached)| cached.cooling > 0 || cached.owner == BlockOwner::Nobody)
    }

    /// Returns whether a release in a block would also free an address that a pod or node reports.
    pub fn frees_what_is_used(&self, block: IpNet, cooldown: TimeDelta) -> bool {
        self.frees_more(block, cooldown)
            && self
                .block_of(block)
                .is_some_and(|(_, b)| self.reports_unallocated(b))
    }
}
