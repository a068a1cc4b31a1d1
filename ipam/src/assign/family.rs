//! Assignment for one family: from the owner's blocks, then from a new block, then from the blocks
//! of other hosts.

mod claim;
mod count;
mod ensure;
mod lists;
mod own_blocks;
mod prefetched;
mod room;
mod simulated;
mod state;
mod supply;
mod take;

use std::collections::BTreeSet;

pub(crate) use self::count::SharedCounts;
use self::lists::AssignmentLists;
use self::prefetched::Prefetched;
use self::state::Assignment;
use self::take::BlockSource;
use super::request::{AutoAssign, FamilyAssignment};
use super::turns::{HostTurn, Lists};
use crate::claim::CREATED_PER_READING;
use crate::clock::{Clock, Time};
use crate::ids::BlockCidr;
use crate::model::HandleKind;
use crate::order::BlockOrder;
use crate::pools::Family;
use crate::release::Release;
use crate::store::{Datastore, Row};
use crate::{Error, Ipam};

/// Number of attempts for a handle at its limit. The handle may count addresses that a concurrent
/// call has not taken yet and may still give up.
pub(super) const HANDLE_LIMIT_TRIES: usize = 3;

/// What an assignment for one family leaves for the other family.
#[derive(Default)]
pub(super) struct FamilyHandover {
    /// Why the count of addresses that were counted ahead could not be lowered.
    pub(super) count_error: Option<String>,
    /// How to free the addresses of both families again, if the request may require that.
    pub(super) undo: Vec<Release>,
    lists: Option<AssignmentLists>,
    handle: Option<Row<HandleKind>>,
    prefetched: Prefetched,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    pub(super) async fn assign_family(
        &self,
        args: &AutoAssign,
        family: Family,
        handover: &mut FamilyHandover,
    ) -> Result<FamilyAssignment, Error> {
        let owner = args.owner();
        let mut turn = self.turns.wait(&owner, family).await;
        if turn.waited() {
            // In the meantime, index repair may have corrected a count without addresses.
            self.undo_prefetched(args, handover).await;
        }
        let first = self.first_lists(args, &owner, &mut turn, handover).await?;
        let pools = self.qualify_pools(args, family, &first.snapshot)?;
        let reserved_by = args.reserve[family].as_ref().map(|r| r.handle.clone());
        let result = FamilyAssignment {
            requested: args.num[family],
            reserved_by,
            ..FamilyAssignment::default()
        };
        let mut assignment = Assignment {
            handle: handover.handle.take(),
            last_block: turn
                .take_block()
                .or_else(|| handover.prefetched.block.take()),
            prefetched: std::mem::take(&mut handover.prefetched),
            result,
            ..Assignment::new(args, family, first, pools, self.collects)
        };
        let done = self.fill(&mut assignment, &turn).await;
        if let Err(e @ Error::BlockLimit(_)) = &done {
            assignment.result.add_message(e.to_string());
        }
        // After these errors, what was read is still what the store contains.
        let is_intact = matches!(
            done,
            Ok(()) | Err(Error::BlockLimit(_) | Error::AutoAllocateDisabled)
        );
        assignment.add_unused_pools();
        assignment.result.stopped = done.err();
        Ok(hand_over(assignment, is_intact, turn, handover))
    }

    /// Takes the missing addresses from the owner's blocks, then from blocks that it claims, and
    /// then from those of other hosts.
    async fn fill(&self, assignment: &mut Assignment<'_>, turn: &HostTurn) -> Result<(), Error> {
        if assignment.blocks.is_none() {
            self.give_up_deselected(assignment).await;
            if self.fill_owned(assignment).await? {
                return Ok(());
            }
            self.read_consistently(assignment, turn).await?;
        }
        loop {
            self.give_up_deselected(assignment).await;
            if self.fill_owned(assignment).await? || self.fill_without_affinity(assignment).await? {
                return Ok(());
            }
            // No block is created from the lists of an earlier call: they may be as old as this
            // call's wait, and the pool may have got another block size since.
            if !assignment.inherited || !self.may_claim(assignment) {
                break;
            }
            self.read_consistently(assignment, turn).await?;
        }
        for created in 1.. {
            if assignment.missing() == 0 {
                return Ok(());
            }
            // A pool may have got another block size since the lists were read.
            if created % CREATED_PER_READING == 0 {
                self.read_consistently(assignment, turn).await?;
            }
            let limit = Some(assignment.max_blocks());
            let Some(row) = self.claim_next_block(assignment, limit).await? else {
                break;
            };
            if self
                .take_from_block(assignment, row.key, Some(row), BlockSource::Own)
                .await?
            {
                return Ok(());
            }
        }
        if assignment.snapshot.config.strict_affinity {
            assignment
                .result
                .add_message("No more free affine blocks and strict affinity enabled".into());
            return Ok(());
        }
        self.borrow(assignment).await
    }

    /// Borrows addresses from existing blocks, without changing their owners.
    async fn borrow(&self, assignment: &mut Assignment<'_>) -> Result<(), Error> {
        let mut exhausted = Vec::new();
        for pool in assignment.pools.pools.clone() {
            let now = self.clock.now();
            let nonce = now.timestamp_nanos_opt().unwrap_or(0);
            let order = BlockOrder::new(
                pool.cidr,
                pool.pool.block_size,
                &assignment.args.host,
                nonce,
            );
            let mut tried = BTreeSet::new();
            while let Some(cidr) = next_to_borrow_from(assignment, &order, &tried, now) {
                tried.insert(cidr);
                let block = assignment.index().get(cidr).cloned();
                if assignment.missing() == 0
                    || self
                        .take_from_block(assignment, cidr, block, BlockSource::Borrowed)
                        .await?
                {
                    return Ok(());
                }
            }
            exhausted.push(pool.cidr.to_string());
        }
        if assignment.missing() > 0 {
            assignment.result.add_message(format!(
                "No IPs available in pools: [{}]",
                exhausted.join(" ")
            ));
        }
        Ok(())
    }
}

/// Returns the first block in an order that has room and was not `tried`.
fn next_to_borrow_from(
    assignment: &Assignment<'_>,
    order: &BlockOrder,
    tried: &BTreeSet<BlockCidr>,
    now: Time,
) -> Option<BlockCidr> {
    let blocks = assignment.blocks_with_room(order, now);
    blocks
        .map(|(block, _)| block.key)
        .find(|cidr| !tried.contains(cidr))
}

/// Ends an assignment, and returns its result. If what it has read `is_intact`, the other family
/// and the next call in the queue get it.
fn hand_over(
    mut assignment: Assignment<'_>,
    is_intact: bool,
    turn: HostTurn,
    handover: &mut FamilyHandover,
) -> FamilyAssignment {
    handover.prefetched = assignment.prefetched;
    handover.undo.append(&mut assignment.undo);
    if !is_intact {
        return assignment.result;
    }
    if assignment.family == Family::V4 && assignment.args.num.v6 > 0 {
        handover.lists = Some(AssignmentLists {
            snapshot: assignment.snapshot.clone(),
            blocks: assignment.blocks.clone(),
            // The queue of the other family has its own periods.
            read_period: None,
            inherited: assignment.inherited,
        });
    }
    handover.handle = assignment.handle;
    let lists = assignment.read_period.map(|period| Lists {
        snapshot: assignment.snapshot,
        blocks: assignment.blocks,
        period,
    });
    turn.leave(lists, assignment.last_block);
    assignment.result
}
