//! Lets a request for one address continue where the last one of its node ended. Otherwise each of
//! the pods of a node would pass over all of its full blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::assign::AutoAssign;
use crate::block::Block;
use crate::capacity::Capacity;
use crate::ids::Owner;
use crate::model::AffinityKind;
use crate::per_family::PerFamily;
use crate::pools::{Family, QualifiedPools};
use crate::selector::Labels;
use crate::store::Row;

/// A place among the affinities of an owner.
struct Bookmark {
    /// The pools of its last assignment, which has given up the blocks that were due.
    pools: Arc<QualifiedPools>,
    /// The affinities before this index have no address for a request with these pools.
    at: usize,
}

/// The bookmarks of all owners.
#[derive(Default)]
pub(super) struct Bookmarks(BTreeMap<Owner, PerFamily<Option<Bookmark>>>);

impl Bookmarks {
    /// Records that a request was carried out.
    pub(super) fn begin(
        &mut self,
        capacity: &Capacity,
        request: &AutoAssign,
        family: Family,
        labels: &Labels,
    ) {
        let Ok(pools) = capacity.pools.qualify(request, family, labels) else {
            return;
        };
        let mark = &mut self.0.entry(request.owner()).or_default()[family];
        if !mark
            .as_ref()
            .is_some_and(|mark| Arc::ptr_eq(&mark.pools, &pools))
        {
            *mark = Some(Bookmark { pools, at: 0 });
        }
    }

    /// Returns the affinity of the block from which a request takes its next address; `None` if the
    /// assignment must see all affinities to find that out.
    pub(super) fn next(
        &mut self,
        capacity: &Capacity,
        request: &AutoAssign,
        family: Family,
        labels: &Labels,
        has_room: impl Fn(&Block) -> bool,
    ) -> Option<Row<AffinityKind>> {
        let owner = request.owner();
        let mark = self.0.get_mut(&owner)?[family].as_mut()?;
        let pools = capacity.pools.qualify(request, family, labels).ok()?;
        if !Arc::ptr_eq(&mark.pools, &pools) {
            return None;
        }
        for row in capacity.affinities.get(&owner)?.get(mark.at..)? {
            if pools.may_use(row.cidr()) {
                let block = &capacity.blocks.get(row.cidr())?.value;
                if !block.belongs_to(&owner) {
                    return None;
                }
                if has_room(block) {
                    return Some(row.clone());
                }
            }
            mark.at += 1;
        }
        None
    }

    /// Records that addresses of a block were freed, so that it may have room again or be empty.
    pub(super) fn note_freed(&mut self, capacity: &Capacity, block: &Block) {
        let Some(owner) = block.owner() else {
            return;
        };
        let is_at_block = |mark: &Bookmark| {
            let row = capacity
                .affinities
                .get(&owner)
                .and_then(|rows| rows.get(mark.at));
            row.is_some_and(|row| row.cidr() == block.cidr) && mark.pools.may_use(block.cidr)
        };
        if let Some(marks) = self.0.get_mut(&owner) {
            marks[Family::of(block.cidr.net())].take_if(|mark| !is_at_block(mark));
        }
    }

    /// Records that the affinities of an owner have changed.
    pub(super) fn forget(&mut self, owner: &Owner) {
        self.0.remove(owner);
    }
}
