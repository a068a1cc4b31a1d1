//! The steps of an assignment without its writes: what each of them would find.

use std::sync::Arc;

use super::claim::claim_order;
use super::lists::qualify_known;
use super::state::Assignment;
use crate::Ipam;
use crate::assign::{AssignmentSnapshot, AutoAssign, KnownPools};
use crate::block_index::BlockIndex;
use crate::capacity::{Room, Shortage};
use crate::clock::Clock;
use crate::pools::{Enabled, Family};
use crate::store::Datastore;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Returns the room for a request, with about `most` claimable blocks at most. Reads nothing
    /// from the store, and leaves `blocks` as they are.
    pub(crate) fn room(
        &self,
        args: &AutoAssign,
        family: Family,
        snapshot: &Arc<AssignmentSnapshot>,
        known: &KnownPools,
        blocks: &mut BlockIndex,
        most: usize,
    ) -> Room {
        let pools = match qualify_known(args, family, snapshot, known) {
            Ok(pools) => pools,
            Err(e) => return Room::refused(e),
        };
        let mut assignment = self.begin_dry_run(args, family, snapshot, blocks, pools);
        let room = self.room_of(&mut assignment, most);
        *blocks = assignment.blocks.unwrap_or_default();
        room
    }

    fn room_of(&self, assignment: &mut Assignment<'_>, most: usize) -> Room {
        let now = self.clock.now();
        let mut claimable = Vec::new();
        let limit = self.find_claimable(assignment, most, &mut claimable).err();
        let index = assignment.index();
        let pools = &assignment.pools;
        let own = index.blocks_of(&assignment.owner).iter();
        let has_free = own
            .filter(|cidr| pools.may_use(**cidr))
            .filter_map(|cidr| index.get(*cidr))
            .any(|block| assignment.availability(&block.value, now).has_room);
        let can_borrow_from = |pool: &Enabled| {
            let order = claim_order(assignment, pool, now);
            assignment.blocks_with_room(&order, now).next().is_some()
        };
        let shortage = if has_free || !claimable.is_empty() {
            None
        } else if let Some(e) = limit {
            Some(Shortage::Refused(e))
        } else if !pools.pools.iter().any(can_borrow_from) {
            Some(Shortage::Exhausted)
        } else if assignment.required_owner().is_some() {
            Some(Shortage::StrictAffinity)
        } else {
            None
        };
        Room {
            blocks: assignment.count_owned(),
            has_free,
            claimable,
            shortage,
        }
    }
}
