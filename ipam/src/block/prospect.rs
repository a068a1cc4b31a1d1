//! When a block has room and when it is empty, as its cooldowns end.

use chrono::TimeDelta;
use ipam_accounting::set::Ranges;

use super::Block;
use crate::clock::Time;

/// When a block changes without being written. Earlier moments are less than later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    Now,
    /// When the cooldown of an address that was released at this time is over
    AfterCooldown(Time),
    Never,
}

/// When a block has room, and when it is empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prospect {
    room: Moment,
    empty: Moment,
}

impl Prospect {
    /// Returns whether the block has room now, or will have some after a cooldown.
    pub(crate) fn may_have_room(self) -> bool {
        self.room != Moment::Never
    }

    /// Returns whether the block has room, and whether it is empty.
    pub(crate) fn at(self, now: Time, cooldown: Option<TimeDelta>) -> Availability {
        let reached = |moment| match moment {
            Moment::Now => true,
            Moment::AfterCooldown(since) => is_over(since, now, cooldown),
            Moment::Never => false,
        };
        Availability {
            has_room: reached(self.room),
            is_empty: reached(self.empty),
        }
    }
}

/// State of a block after the addresses whose cooldown has ended are freed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Availability {
    /// Whether an address that is not reserved can be assigned.
    pub(crate) has_room: bool,
    pub(crate) is_empty: bool,
}

/// Returns whether a cooldown that began at `since` is over; never without a cooldown.
pub(crate) fn is_over(since: Time, now: Time, cooldown: Option<TimeDelta>) -> bool {
    cooldown.is_some_and(|cooldown| cooldown <= TimeDelta::zero() || now - since >= cooldown)
}

impl Block {
    /// Returns what [`Self::collect`] would leave: whether an address that is not reserved can be
    /// assigned, and whether the block is [empty](Self::is_empty). Unlike `collect`, this copies
    /// nothing.
    pub(crate) fn availability(
        &self,
        now: Time,
        cooldown: Option<TimeDelta>,
        reserved: &Ranges,
    ) -> Availability {
        self.prospect(reserved).at(now, cooldown)
    }

    /// Returns when the block has an address to assign that is not reserved, and when it is
    /// [empty](Self::is_empty), provided that nothing but the end of cooldowns changes it.
    pub(crate) fn prospect(&self, reserved: &Ranges) -> Prospect {
        Prospect {
            room: self.has_room_at(reserved),
            empty: self.is_empty_at(),
        }
    }

    fn has_room_at(&self, reserved: &Ranges) -> Moment {
        let is_assignable = |ordinal: u32| {
            self.cidr
                .ip(ordinal)
                .is_some_and(|ip| !reserved.contains(ip))
        };
        if self.may_assign().is_err() {
            return Moment::Never;
        }
        if self
            .unallocated
            .iter()
            .any(|ordinal| is_assignable(*ordinal))
        {
            return Moment::Now;
        }
        let mut earliest = Moment::Never;
        for (ordinal, entry) in self.allocated() {
            if let Some(since) = entry.released_at
                && is_assignable(ordinal)
            {
                earliest = earliest.min(Moment::AfterCooldown(since));
            }
        }
        earliest
    }

    fn is_empty_at(&self) -> Moment {
        let stops_counting_at = |index: &u32| match self.attributes.get(*index as usize) {
            Some(entry) if entry.is_host_reserved() => Moment::Now,
            Some(entry) => entry
                .released_at
                .map_or(Moment::Never, Moment::AfterCooldown),
            None => Moment::Never,
        };
        let allocated = self.allocations.iter().flatten();
        allocated
            .map(stops_counting_at)
            .max()
            .unwrap_or(Moment::Now)
    }
}
