//! Lists of allocations, from which one is removed in constant time even if there are thousands.

use rustc_hash::FxHashMap;
use smallvec::{Array, SmallVec};

use super::AllocRef;

/// Number of entries at the start of a list among which one is simply searched for.
pub(super) const SHORT: usize = 32;

/// The positions of the allocations beyond the start of their list, for lists that have no
/// allocation in common. Most clusters have none.
#[derive(Debug, Default)]
pub(super) struct Positions(FxHashMap<AllocRef, usize>);

impl Positions {
    /// Appends an allocation to a list.
    pub fn push(&mut self, list: &mut SmallVec<impl Array<Item = AllocRef>>, at: AllocRef) {
        if list.len() >= SHORT {
            self.0.insert(at, list.len());
        }
        list.push(at);
    }

    /// Removes an allocation from a list. Only a short list keeps its order.
    pub fn remove(&mut self, list: &mut SmallVec<impl Array<Item = AllocRef>>, at: AllocRef) {
        if list.len() <= SHORT {
            return list.retain(|other| *other != at);
        }
        let at_start = || list[..SHORT].iter().position(|other| *other == at);
        let Some(position) = self.0.remove(&at).or_else(at_start) else {
            return;
        };
        list.swap_remove(position);
        match list.get(position) {
            Some(moved) if position < SHORT => drop(self.0.remove(moved)),
            Some(moved) => drop(self.0.insert(*moved, position)),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::inventory::BlockId;

    #[test]
    fn a_list_has_exactly_what_was_added_and_not_removed() {
        let mut positions = Positions::default();
        let mut list = SmallVec::<[AllocRef; 1]>::new();
        let mut expected = BTreeSet::new();
        // Each round adds or removes all of 101 allocations, or the first 70, in another order.
        for (step, count) in [(1, 101), (37, 70), (100, 101), (5, 70), (37, 101), (9, 70)] {
            for n in 0..count {
                let at = AllocRef {
                    block: BlockId(0),
                    ordinal: n * step % 101,
                };
                if expected.remove(&at) {
                    positions.remove(&mut list, at);
                } else {
                    expected.insert(at);
                    positions.push(&mut list, at);
                }
                let mut sorted = list.to_vec();
                sorted.sort_unstable();
                assert_eq!(sorted, Vec::from_iter(expected.iter().copied()));
                assert_eq!(positions.0.len(), list.len().saturating_sub(SHORT));
            }
        }
    }
}
