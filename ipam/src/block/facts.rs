//! Violated invariants of a block, and its representation for the cache.

use std::collections::BTreeSet;

use ipam_accounting::inventory::{BlockFacts, BlockOwner as FactOwner, EntryFacts};
use ipam_accounting::plural::quantity;

use super::{Block, BlockDefect, released_ahead};
use crate::clock::Time;

impl BlockDefect {
    /// Creates a defect that makes the block unusable.
    fn severe(message: String) -> Self {
        Self { bad: true, message }
    }

    /// Creates a defect that is only reported.
    fn minor(message: String) -> Self {
        Self {
            bad: false,
            message,
        }
    }
}

impl Block {
    /// Returns all violated invariants. A release time in the future is reported if it is more than
    /// 5 seconds after `now`.
    pub fn defects(&self, now: Time) -> Vec<BlockDefect> {
        let mut defects = self.structural_defects();
        let used = self.used_attributes();
        for (index, entry) in (0u32..).zip(&self.attributes) {
            if !used.contains(&index) {
                defects.push(BlockDefect::minor(format!(
                    "attributes[{index}] is used by no address"
                )));
            }
            if let Some(message) = entry
                .released_at
                .and_then(|at| released_ahead(index, at, now))
            {
                defects.push(BlockDefect::minor(message));
            }
        }
        defects
    }

    /// Returns the indexes of the attribute entries that addresses use.
    pub(crate) fn used_attributes(&self) -> BTreeSet<u32> {
        self.allocations.iter().flatten().copied().collect()
    }

    /// Returns the defects other than unused attribute entries and release times in the future.
    pub(crate) fn structural_defects(&self) -> Vec<BlockDefect> {
        let mut defects = Vec::new();
        let size = self.cidr.size();
        if self.allocations.len() != size as usize {
            let entries = quantity(self.allocations.len(), "entry", "entries");
            defects.push(BlockDefect::severe(format!(
                "allocations has {entries}, not {size}"
            )));
        }
        if let Err(e) = self.may_assign() {
            defects.push(BlockDefect::minor(e.to_string()));
        }
        self.check_allocations(&mut defects);
        let queued = self.check_queue(&mut defects);
        let lost = (0u32..)
            .zip(&self.allocations)
            .filter(|(ordinal, index)| index.is_none() && !queued.contains(ordinal))
            .count();
        if lost > 0 {
            let addresses_are = quantity(lost, "address is", "addresses are");
            defects.push(BlockDefect::minor(format!(
                "{addresses_are} neither allocated nor in unallocated"
            )));
        }
        defects
    }

    /// Reports allocations without an attribute entry.
    fn check_allocations(&self, defects: &mut Vec<BlockDefect>) {
        for (ordinal, index) in self.allocations.iter().enumerate() {
            let Some(index) = *index else { continue };
            if index as usize >= self.attributes.len() {
                defects.push(BlockDefect::severe(format!(
                    "allocations[{ordinal}] refers to attributes[{index}], which does not exist"
                )));
            }
        }
    }

    /// Reports ordinals that must not be in the queue of free addresses. Returns all that are in
    /// it.
    fn check_queue(&self, defects: &mut Vec<BlockDefect>) -> BTreeSet<u32> {
        let mut queued = BTreeSet::new();
        for &ordinal in &self.unallocated {
            if !queued.insert(ordinal) {
                defects.push(BlockDefect::severe(format!(
                    "unallocated contains ordinal {ordinal} twice"
                )));
            }
            let message = match self.allocations.get(ordinal as usize) {
                None => {
                    format!("unallocated contains ordinal {ordinal}, which is outside the block")
                }
                Some(Some(_)) => format!("ordinal {ordinal} is both allocated and in unallocated"),
                Some(None) => continue,
            };
            defects.push(BlockDefect::severe(message));
        }
        queued
    }

    /// Returns the content of the block in the form that the cache accepts.
    pub fn facts<'a>(&'a self, revision: &'a str) -> BlockFacts<'a> {
        let owner = self
            .affinity
            .as_deref()
            .and_then(|text| text.split_once(':'));
        let entries = self.attributes.iter();
        let allocated = (0..=u16::MAX)
            .zip(&self.allocations)
            .filter_map(|(o, index)| Some((o, (*index)?, self.seq_of(o.into()))));
        BlockFacts {
            cidr: self.cidr.net(),
            seq: self.seq,
            revision,
            owner: match owner {
                Some(("host", name)) => FactOwner::Host(name),
                Some(("virtual", _)) => FactOwner::Virtual,
                _ => FactOwner::Nobody,
            },
            claim_time: self.claim_time,
            entries: entries
                .map(|a| EntryFacts {
                    handle: a.handle.as_deref(),
                    active: &a.active,
                    alternate: &a.alternate,
                    released_at: a.released_at,
                    fingerprint: a.fingerprint(),
                })
                .collect(),
            allocated: allocated.collect(),
            free: &self.unallocated,
        }
    }
}
