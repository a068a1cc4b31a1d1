//! IPv6 work that an IPv4 assignment does along with its own requests, if addresses of both families
//! are requested.
//!
//! The IPv6 block is read together with the IPv4 block, and its addresses are counted by the write
//! that creates the handle. This saves one request and two round trips. The IPv6 assignment is free
//! to use another block; what was counted in vain is then subtracted again.

use super::FamilyHandover;
use super::state::Assignment;
use crate::Ipam;
use crate::assign::request::AutoAssign;
use crate::clock::Clock;
use crate::handles::Counted;
use crate::ids::BlockCidr;
use crate::model::BlockKind;
use crate::pools::Family;
use crate::store::{Datastore, Row, Table};

#[derive(Debug, Default)]
pub(super) struct Prefetched {
    /// The owner's first IPv6 block.
    pub(super) block: Option<Row<BlockKind>>,
    /// Addresses that the handle counts for a block, but that are not allocated yet.
    pub(super) counted: Option<(BlockCidr, Counted)>,
}

impl Assignment<'_> {
    /// Lets the creation of the handle count the IPv6 addresses as well. A handle with a limit counts
    /// them only when they are taken: a count that remains after a crash would exhaust the limit.
    pub(super) fn count_second(&self, counted: &mut Counted) {
        let wanted = self.args.num.v6;
        if let Some(block) = &self.prefetched.block
            && self.family == Family::V4
            && block.value.free(&self.snapshot.reserved) as usize >= wanted
            && self.args.max_per_handle.is_none()
        {
            counted.also_count(block, wanted);
        }
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Reads the first IPv6 block of the owner, if an IPv4 assignment will be followed by one for
    /// IPv6. Errors are ignored: the IPv6 assignment reads the block itself then.
    pub(super) async fn prefetch(&self, assignment: &Assignment<'_>) -> Option<Row<BlockKind>> {
        let wanted = assignment.family == Family::V4 && assignment.args.num.v6 > 0;
        if !wanted || assignment.prefetched.block.is_some() {
            return None;
        }
        let pools = self
            .qualify_pools(assignment.args, Family::V6, &assignment.snapshot)
            .ok()?;
        let row = assignment.snapshot.rows.iter().find(|row| {
            Family::of(row.cidr().net()) == Family::V6
                && row.value.state.is_confirmed()
                && pools.may_use(row.cidr())
        })?;
        let block = Table::<BlockKind>::get(&self.store, &row.cidr()).await;
        block
            .ok()?
            .filter(|b| b.value.belongs_to(&assignment.owner))
    }

    /// Subtracts the addresses that were counted ahead, but not allocated. If that fails,
    /// `handover` records the reason.
    pub(in crate::assign) async fn undo_prefetched(
        &self,
        args: &AutoAssign,
        handover: &mut FamilyHandover,
    ) {
        let counted = handover.prefetched.counted.take();
        if let (Some(handle), Some((cidr, mut counted))) = (&args.handle, counted) {
            self.undo_increment(handle, cidr, &mut counted).await;
            handover.count_error = counted.take_count_error().or(handover.count_error.take());
        }
    }
}
