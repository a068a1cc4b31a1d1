//! Violated invariants of a block, and its representation for the cache.

use std::collections::BTreeSet;

use ipam_accounting::inventory::{BlockFacts, BlockOwner as FactOwner, EntryFacts};
use ipam_accounting::plural::quantity;

use super::{Block, BlockDefect, released_ahead};
use crate::clock::Time;

impl Block {
    /// Returns all violated invariants. A release time in the future is reported if it is more than
    /// 5 seconds after `now`.
    pub fn defects(&self, now: Time) -> Vec<BlockDefect> {
        let mut defects = Vec::new();
        let mut defect = |bad, message| defects.push(BlockDefect { bad, message });
        let size = self.cidr.size();
        if self.allocations.len() != size as usize {
            defect(
                true,
                format!(
                    "allocations has {}, not {size}",
                    quantity(self.allocations.len(), "entry", "entries")
                ),
            );
        }
        if let Err(e) = self.may_assign() {
            defect(false, e.to_string());
        }
        let mut used = BTreeSet::new();
        for (o, index) in (0u32..)
            .zip(&self.allocations)
            .filter_map(|(o, i)| Some((o, (*i)?)))
        {
            if index as usize >= self.attributes.len() {
                defect(
                    true,
                    format!("allocations[{o}] refers to attributes[{index}], which does not exist"),
                );
            }
            used.insert(index);
        }
        let mut queued = BTreeSet::new();
        for o in &self.unallocated {
            if !queued.insert(*o) {
                defect(true, format!("unallocated contains ordinal {o} twice"));
            }
            match self.allocations.get(*o as usize) {
                None => defect(
                    true,
                    format!("unallocated contains ordinal {o}, which is outside the block"),
                ),
                Some(Some(_)) => defect(
                    true,
                    format!("ordinal {o} is both allocated and in unallocated"),
                ),
                Some(None) => {}
            }
        }
        for (i, a) in (0u32..).zip(&self.attributes) {
            if !used.contains(&i) {
                defect(false, format!("attributes[{i}] is used by no address"));
            }
            if let Some(message) = a.released_at.and_then(|at| released_ahead(i, at, now)) {
                defect(false, message);
            }
        }
        let lost = (0u32..)
            .zip(&self.allocations)
            .filter(|(o, a)| a.is_none() && !queued.contains(o))
            .count();
        if lost > 0 {
            defect(
                false,
                format!(
                    "{} neither allocated nor in unallocated",
                    quantity(lost, "address is", "addresses are")
                ),
            );
        }
        defects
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
