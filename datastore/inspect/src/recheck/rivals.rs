//! The recheck in overlapping blocks, where an address may be in use through its allocation in
//! another block.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use ipam_accounting::Time;
use ipam_accounting::inventory::AllocRef;

use super::{LiveEvidence, Objection, Terms};
use crate::by_unit::ByUnit;

/// The first two allocations of a release unit that must be kept: one of them may be the allocation
/// whose rivals are asked for.
type Kept = Vec<(AllocRef, Objection)>;

/// The terms on which it depends whether a single allocation must be kept.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Waivers {
    scheduled: bool,
    unowned: bool,
}

/// The release units that were judged as rivals. One may be the rival of thousands of addresses.
#[derive(Default)]
pub(super) struct JudgedRivals(Mutex<BTreeMap<Waivers, ByUnit<Kept>>>);

impl LiveEvidence<'_> {
    /// Returns why the first of the [rivals](ipam_accounting::Inventory::rivals) of an allocation
    /// must be kept, if any must.
    pub(super) fn objection_of_rivals(&self, at: AllocRef, terms: Terms) -> Option<Objection> {
        let (block, slot) = self.cache.slot(at)?;
        if !self.cache.tracker.overlaps(block.cidr) {
            return None;
        }
        let waivers = Waivers {
            scheduled: terms.scheduled,
            unowned: terms.unowned,
        };
        let mut judged = self.rivals.0.lock().unwrap_or_else(PoisonError::into_inner);
        let units = judged.entry(waivers).or_default();
        let mut kept = Kept::new();
        for (other, ..) in self.cache.allocations_at(block.ip(slot)) {
            kept.extend(units.get_or_find(self.cache, other, |unit| self.kept_of(unit, terms)));
        }
        let rivals = kept.into_iter().filter(|(rival, _)| *rival != at);
        let (_, objection) = rivals.min_by_key(|(rival, _)| *rival)?;
        Some(objection)
    }

    fn kept_of(&self, unit: &[AllocRef], terms: Terms) -> Kept {
        let with_objection = |at: &AllocRef| {
            let (block, slot) = self.cache.slot(*at)?;
            let wait = self.cache.member(block, slot, Time::UNIX_EPOCH).wait;
            Some((*at, self.keeps(block, slot, wait, terms)?))
        };
        let mut kept: Kept = unit.iter().filter_map(with_objection).collect();
        kept.sort_unstable_by_key(|(at, _)| *at);
        kept.truncate(2);
        kept
    }
}
