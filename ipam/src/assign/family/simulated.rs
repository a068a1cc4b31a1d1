//! An assignment by a caller that alone writes to the store, and therefore knows all blocks.

use std::sync::Arc;

use super::lists::{AssignmentLists, qualify_known};
use super::state::Assignment;
use crate::assign::{AssignmentSnapshot, AutoAssign, FamilyAssignment, KnownPools};
use crate::block_index::BlockIndex;
use crate::clock::Clock;
use crate::pools::Family;
use crate::store::Datastore;
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Assigns the addresses of one family, with `snapshot`, `known` and `blocks` in place of a
    /// consistent read. The request must have no handle.
    ///
    /// # Errors
    /// The request is invalid, or no pool qualifies.
    pub(crate) async fn assign_with_known_blocks(
        &self,
        args: &AutoAssign,
        family: Family,
        snapshot: &Arc<AssignmentSnapshot>,
        known: &KnownPools,
        blocks: &mut BlockIndex,
    ) -> Result<FamilyAssignment, Error> {
        args.check()?;
        let pools = qualify_known(args, family, snapshot, known)?;
        let turn = self.turns.wait(&args.owner(), family).await;
        let lists = AssignmentLists {
            blocks: Some(std::mem::take(blocks)),
            ..snapshot.clone().into()
        };
        let mut assignment = Assignment::new(args, family, lists, pools, self.collects);
        assignment.result.requested = args.num[family];
        assignment.result.stopped = self.fill(&mut assignment, &turn).await.err();
        *blocks = assignment.blocks.unwrap_or_default();
        Ok(assignment.result)
    }
}
