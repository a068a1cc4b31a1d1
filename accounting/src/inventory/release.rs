//! Whether allocations that are released together may be released.

use chrono::TimeDelta;
use ipnet::IpNet;

use super::{AllocRef, BlockOwner, CachedBlock, Inventory, Slot};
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
        mut member: impl FnMut(&CachedBlock, &Slot) -> Member,
        opted_out: impl Fn(&CachedBlock, &Slot) -> bool,
        limits: &GracePeriods,
    ) -> ReleaseState {
        // An address that is allocated in two blocks is kept while anything keeps the other
        // allocation.
        let rivals = self.rivals(members);
        let mut judged = |allocations: &[AllocRef]| -> Vec<Member> {
            let slots = allocations.iter().filter_map(|at| self.slot(*at));
            slots.map(|(block, slot)| member(block, slot)).collect()
        };
        let own = judged(members);
        let beside = judged(&rivals);
        let any = |test: &dyn Fn(&CachedBlock, &Slot) -> bool, allocations: &[AllocRef]| {
            let mut slots = allocations.iter().filter_map(|at| self.slot(*at));
            slots.any(|(block, slot)| test(block, slot))
        };
        let held = |_: &CachedBlock, slot: &Slot| self.is_held(slot.handle());
        // The address may also be allocated in a block that cannot be decoded.
        let hidden = |block: &CachedBlock, slot: &Slot| {
            self.undecodable_block_with(block.ip(slot)).is_some()
        };
        let bad = || any(&held, members) || any(&held, &rivals) || any(&hidden, members);
        match release_state_with_rivals(&own, &beside, limits) {
            ReleaseState::Open { .. } if bad() => ReleaseState::Held(HeldBy::BadObject),
            ReleaseState::Open { .. } if any(&opted_out, members) || any(&opted_out, &rivals) => {
                ReleaseState::Held(HeldBy::OptedOut)
            }
            state => state,
        }
    }

    /// Returns whether a release in a block frees more than the released address. Without a
    /// cooldown, the same write frees all cooling addresses of the block, and a block without an
    /// owner is deleted with its last address.
    pub fn frees_more(&self, block: IpNet, cooldown: TimeDelta) -> bool {
        let more = |b: &CachedBlock| b.cooling > 0 || b.owner == BlockOwner::Nobody;
        cooldown <= TimeDelta::zero() && self.block_of(block).is_some_and(|(_, b)| more(b))
    }

    /// Returns whether a release in a block would also free an address that a pod or node reports.
    pub fn frees_what_is_used(&self, block: IpNet, cooldown: TimeDelta) -> bool {
        self.frees_more(block, cooldown)
            && self
                .block_of(block)
                .is_some_and(|(_, b)| self.reports_unallocated(b))
    }
}
