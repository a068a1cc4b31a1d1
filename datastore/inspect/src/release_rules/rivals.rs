//! The few [rivals](Inventory::rivals) that decide about a release unit as all of them would.
//!
//! A large handle may be the rival of thousands of units, so it is judged once, and only one
//! allocation for each way in which it can affect a decision is judged again.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::{AllocRef, CachedBlock, Slot};
use ipam_accounting::schedule::{GracePeriods, Member, Wait};
use ipam_accounting::{Inventory, Verdict};

use super::unready_node;
use crate::by_unit::ByUnit;

/// What a verdict on a rival means for a release.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Nothing,
    Delays,
    Prevents,
}

/// All by which a rival affects a decision, except the end of its wait. A quarantine is the same
/// for its whole unit.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Role {
    effect: Effect,
    is_opted_out: bool,
    is_on_unready_node: bool,
    is_with_node: bool,
    /// The node, if the rival is released with it.
    node: Option<NodeId>,
}

impl Role {
    fn new(cache: &Inventory, member: &Member, slot: &Slot, is_opted_out: bool) -> Self {
        let is_with_node = member.wait == Wait::WithNode;
        Self {
            effect: match member.verdict {
                Verdict::Cooling => Effect::Nothing,
                Verdict::Leaked(_) => Effect::Delays,
                Verdict::InUse(_) | Verdict::Unknown(_) => Effect::Prevents,
            },
            is_opted_out,
            is_on_unready_node: unready_node(cache, slot).is_some(),
            is_with_node,
            node: slot.node().filter(|_| is_with_node),
        }
    }
}

/// The allocations that stand for each release unit that was judged as a rival.
#[derive(Clone, Debug, Default)]
pub(super) struct DecisiveRivals(ByUnit<Vec<AllocRef>>);

impl DecisiveRivals {
    /// Returns the rivals of a whole release unit that stand for all of them.
    pub(super) fn of(
        &mut self,
        cache: &Inventory,
        unit: &[AllocRef],
        mut member: impl FnMut(&CachedBlock, &Slot) -> Member,
        is_opted_out: impl Fn(&CachedBlock, &Slot) -> bool,
        limits: &GracePeriods,
    ) -> Vec<AllocRef> {
        let mut rivals = BTreeSet::new();
        for other in in_other_units(cache, unit) {
            rivals.extend(self.0.get_or_find(cache, other, |rival| {
                last_of_each_role(cache, rival, &mut member, &is_opted_out, limits)
            }));
        }
        rivals.into_iter().collect()
    }
}

/// Returns the allocations that other units have of the addresses of a unit.
fn in_other_units(cache: &Inventory, unit: &[AllocRef]) -> BTreeSet<AllocRef> {
    let mut others = BTreeSet::new();
    for (block, slot) in unit.iter().filter_map(|at| cache.slot(*at)) {
        if cache.tracker.overlaps(block.cidr) {
            others.extend(cache.allocations_at(block.ip(slot)).map(|(at, ..)| at));
        }
    }
    for own in unit {
        others.remove(own);
    }
    others
}

/// Returns, for each role in a unit, the allocation whose wait ends last.
fn last_of_each_role(
    cache: &Inventory,
    unit: &[AllocRef],
    mut member: impl FnMut(&CachedBlock, &Slot) -> Member,
    is_opted_out: impl Fn(&CachedBlock, &Slot) -> bool,
    limits: &GracePeriods,
) -> Vec<AllocRef> {
    let mut last = BTreeMap::new();
    for at in unit {
        let Some((block, slot)) = cache.slot(*at) else {
            continue;
        };
        let judged = member(block, slot);
        let role = Role::new(cache, &judged, slot, is_opted_out(block, slot));
        let due = limits.due(judged.wait, judged.since);
        // A wait that never ends is the longest.
        let candidate = (due.is_none(), due, *at);
        let known = last.entry(role).or_insert(candidate);
        *known = candidate.max(*known);
    }
    last.into_values().map(|(.., at)| at).collect()
}

#[cfg(test)]
mod tests;
