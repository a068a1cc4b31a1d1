//! Claims a block for an assignment.

use std::sync::Arc;

use ipam_accounting::set::Ranges;

use super::state::Assignment;
use crate::affinity::ReleaseConditions;
use crate::assign::MIN_CLAIM_AGE;
use crate::block::Block;
use crate::claim::{ClaimError, Claimed};
use crate::clock::{Clock, Time};
use crate::error::ErrorClass;
use crate::ids::BlockCidr;
use crate::model::{AffinityKind, BlockKind};
use crate::modify::RETRIES;
use crate::order::BlockOrder;
use crate::pools::Enabled;
use crate::store::{Datastore, Freshness, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Number of lost claims after which the blocks are listed again. They are listed once more each
/// time this number has doubled.
const LOST_CLAIMS_BEFORE_RELIST: usize = 4;
/// Maximum number of blocks of a pool that are checked one by one in the search for one to claim.
/// Existing and reserved blocks are skipped in ranges and do not count.
const MAX_BLOCKS_PROBED: usize = 1 << 16;

/// A block to claim.
enum Claimable {
    Missing(BlockCidr),
    Empty(Box<Row<BlockKind>>),
}

impl Claimable {
    fn cidr(&self) -> BlockCidr {
        match self {
            Self::Missing(cidr) => *cidr,
            Self::Empty(row) => row.key,
        }
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Claims a block: one whose claim was interrupted, one that does not exist yet, or an empty
    /// block of another host. Returns `None` if there is none.
    ///
    /// This is the only place where an assignment creates a block, so the limits are checked here:
    /// `limit`, and whether new blocks are enabled. Finishing an interrupted claim does not count
    /// as a new claim.
    pub(super) async fn claim_next_block(
        &self,
        assignment: &mut Assignment<'_>,
        limit: Option<u32>,
    ) -> Result<Option<Row<BlockKind>>, Error> {
        let reserve = assignment.args.reserve[assignment.family].as_ref();
        for _ in 0..RETRIES {
            if let Some(object) = assignment.index().unplaced() {
                let why = Error::UnplacedBlock(object.into()).to_string();
                assignment.result.add_message(why);
                return Ok(None);
            }
            let interrupted_claim = self.interrupted_claim(assignment).await?;
            if interrupted_claim.is_none() {
                check_limits(assignment, limit)?;
            }
            let Some(found) = interrupted_claim
                .map(Claimable::Missing)
                .or_else(|| self.find_block_to_claim(assignment))
            else {
                return Ok(None);
            };
            let cidr = found.cidr();
            if let Claimable::Empty(row) = &found
                && !self.take_over(row).await?
            {
                // The block stays in the list: addresses can still be borrowed from it.
                assignment.tried.insert(cidr);
                continue;
            }
            let known = assignment
                .snapshot
                .rows
                .iter()
                .find(|r| r.cidr() == cidr)
                .cloned();
            assignment.tried.insert(cidr);
            match self
                .claim_and_confirm(&assignment.owner, cidr, reserve, known)
                .await
            {
                Ok(Some(Claimed { affinity, block })) => {
                    assignment.record_block(block.clone());
                    assignment.forget_affinity(cidr);
                    Arc::make_mut(&mut assignment.snapshot).rows.push(affinity);
                    return Ok(Some(block));
                }
                // Another process claimed the block or is claiming it: do not try the block again
                // in this call.
                Ok(None) | Err(ClaimError::Stale) => {
                    self.reread_after_lost_claim(assignment, cidr).await?
                }
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => {
                    assignment.skip_undecodable(cidr, &e)
                }
                Err(e) => return Err(e.into()),
            }
        }
        Err(Error::TooManyRetries)
    }

    /// Adds the blocks that repeated calls of [`Self::claim_next_block`] would claim to `blocks`,
    /// without claiming any. The search for new ones ends when there are `most`.
    ///
    /// # Errors
    /// The limit that forbids every new claim.
    pub(super) fn find_claimable(
        &self,
        assignment: &mut Assignment<'_>,
        most: usize,
        blocks: &mut Vec<BlockCidr>,
    ) -> Result<(), Error> {
        if assignment.index().unplaced().is_some() {
            return Ok(());
        }
        for cidr in interrupted_claims(assignment).iter().map(|row| row.cidr()) {
            assignment.tried.insert(cidr);
            if can_finish(assignment, cidr) {
                blocks.push(cidr)
            } else {
                assignment.forget_affinity(cidr)
            }
        }
        let left = check_limits(assignment, Some(assignment.max_blocks()))?;
        for _ in 0..left.min(most.saturating_sub(blocks.len())) {
            let Some(found) = self.find_block_to_claim(assignment) else {
                break;
            };
            assignment.tried.insert(found.cidr());
            blocks.push(found.cidr());
        }
        Ok(())
    }

    /// Updates what is known of the blocks after a lost claim.
    async fn reread_after_lost_claim(
        &self,
        assignment: &mut Assignment<'_>,
        cidr: BlockCidr,
    ) -> Result<(), Error> {
        assignment.lost_claims += 1;
        if assignment.lost_claims >= LOST_CLAIMS_BEFORE_RELIST
            && assignment.lost_claims.is_power_of_two()
        {
            let blocks = self.list::<BlockKind>((), Freshness::Latest).await?;
            assignment.blocks = Some(blocks.into());
            return Ok(());
        }
        match Table::<BlockKind>::get(&self.store, &cidr).await {
            Ok(Some(row)) => assignment.record_block(row),
            Ok(None) => {}
            Err(e @ StoreError::Undecodable(_)) => assignment.skip_undecodable(cidr, &e),
            Err(e) => return Err(Error::Store(e)),
        }
        Ok(())
    }

    /// Returns whether there is a block to claim, as far as the blocks are known.
    pub(super) fn may_claim(&self, assignment: &Assignment<'_>) -> bool {
        !interrupted_claims(assignment).is_empty() || self.find_block_to_claim(assignment).is_some()
    }

    /// Returns a block for which the owner has an affinity but which does not exist: its claim was
    /// interrupted. Deletes affinities whose block cannot be created, because no pool has blocks of
    /// this size there or another block overlaps.
    async fn interrupted_claim(
        &self,
        assignment: &mut Assignment<'_>,
    ) -> Result<Option<BlockCidr>, Error> {
        for row in interrupted_claims(assignment) {
            let cidr = row.cidr();
            if can_finish(assignment, cidr) {
                return Ok(Some(cidr));
            }
            assignment.tried.insert(cidr);
            assignment.forget_affinity(cidr);
            if let Err(e @ StoreError::Unavailable(_)) =
                Table::<AffinityKind>::delete(&self.store, &row).await
            {
                return Err(Error::UnknownOutcome(e));
            }
        }
        Ok(None)
    }

    /// Finds the block to claim next: the first that does not exist yet, or else the first empty
    /// block that is unowned or belongs to another host.
    fn find_block_to_claim(&self, assignment: &Assignment<'_>) -> Option<Claimable> {
        let now = self.clock.now();
        let occupied = assignment.index().occupied();
        let pools = &assignment.pools.pools;
        let missing = pools
            .iter()
            .find_map(|pool| first_missing(assignment, pool, occupied, now));
        if let Some(cidr) = missing {
            return Some(Claimable::Missing(cidr));
        }
        if !self.takes_over {
            return None;
        }
        let row = pools
            .iter()
            .find_map(|pool| first_empty(assignment, pool, now))?;
        Some(Claimable::Empty(Box::new(row.clone())))
    }

    /// Releases the affinity of an empty block, or deletes the block if it has no owner, provided
    /// that the block has not changed since it was listed. Returns whether this succeeded.
    async fn take_over(&self, row: &Row<BlockKind>) -> Result<bool, Error> {
        let done = match row.value.owner() {
            Some(owner) => {
                let conditions = ReleaseConditions {
                    must_be_empty: true,
                    seq: Some(row.value.seq),
                    ..ReleaseConditions::default()
                };
                let released = self.release_block_affinity(&owner, row.key, conditions);
                released.await.map(drop)
            }
            None => Table::<BlockKind>::delete(&self.store, row)
                .await
                .map_err(Error::from_write_error),
        };
        match done {
            Ok(()) => Ok(true),
            Err(e) if ends_the_call(e.class()) => Err(e),
            Err(_) => Ok(false),
        }
    }
}

/// Returns whether an error has nothing to do with the block that was tried: without it, a missing
/// permission or a failed read would look like a full pool.
fn ends_the_call(class: ErrorClass) -> bool {
    use ErrorClass::{Cancelled, Forbidden, Unavailable, UnknownOutcome};
    [Cancelled, Forbidden, Unavailable, UnknownOutcome].contains(&class)
}

/// Returns the owner's affinities whose block does not exist.
pub(super) fn interrupted_claims(assignment: &Assignment<'_>) -> Vec<Row<AffinityKind>> {
    let mut rows = assignment.usable_affinities();
    rows.retain(|row| {
        !assignment.tried.contains(&row.cidr()) && !assignment.index().has(row.cidr())
    });
    rows
}

/// Returns whether the block of an interrupted claim can be created.
pub(super) fn can_finish(assignment: &Assignment<'_>, cidr: BlockCidr) -> bool {
    let fits =
        |p: &Enabled| p.cidr.contains(&cidr.net()) && p.pool.block_size == cidr.net().prefix_len();
    let overlaps = assignment.index().overlapping(cidr.net()).next().is_some();
    assignment.pools.pools.iter().any(fits) && !overlaps
}

/// Checks that the owner may claim another block. Returns how many it may claim.
pub(super) fn check_limits(
    assignment: &Assignment<'_>,
    limit: Option<u32>,
) -> Result<usize, Error> {
    let own = assignment.count_owned();
    // An affinity that was dropped since `limit` was determined may have counted as a second block.
    let limit = if assignment.has_single_block() {
        limit.and(Some(1))
    } else {
        limit
    };
    if let Some(limit) = limit
        && own >= limit as usize
    {
        return Err(Error::BlockLimit(limit));
    }
    if !assignment.snapshot.config.auto_allocate_blocks {
        return Err(Error::AutoAllocateDisabled);
    }
    Ok(limit.map_or(usize::MAX, |limit| limit as usize - own))
}

/// Returns the first block of a pool, in the order of the host, that does not exist and has
/// addresses to assign.
fn first_missing(
    assignment: &Assignment<'_>,
    pool: &Enabled,
    occupied: &Ranges,
    now: Time,
) -> Option<BlockCidr> {
    let reserved = &assignment.snapshot.reserved;
    let mut order = claim_order(assignment, pool, now);
    let mut probed = 0;
    while let Some(cidr) = order.next() {
        let net = cidr.net();
        let reserved_until = if reserved.covers(net) {
            reserved.end_of(net)
        } else {
            None
        };
        if let Some(end) = occupied.end_of(net).or(reserved_until) {
            order.skip_to(end.saturating_add(1));
            continue;
        }
        // Skips a block that the host's reserve and the reservations would fill completely.
        if !assignment.tried.contains(&cidr) && free_when_new(assignment, cidr) > 0 {
            return Some(cidr);
        }
        probed += 1;
        if probed == MAX_BLOCKS_PROBED {
            return None;
        }
    }
    None
}

/// Returns the first empty block of a pool, in the order of the host, that may be taken over.
fn first_empty<'a>(
    assignment: &'a Assignment<'_>,
    pool: &Enabled,
    now: Time,
) -> Option<&'a Row<BlockKind>> {
    let order = claim_order(assignment, pool, now);
    let is_candidate = |block: &&Row<BlockKind>| {
        may_take_over(assignment, pool, block, now)
            && !assignment.tried.contains(&block.key)
            && !block.value.belongs_to(&assignment.owner)
    };
    assignment
        .blocks_with_room(&order, now)
        .filter(|(_, availability)| availability.is_empty)
        .map(|(block, _)| block)
        .find(is_candidate)
}

/// Returns whether a host other than its owner may take over an empty block for a pool.
pub(super) fn may_take_over(
    assignment: &Assignment<'_>,
    pool: &Enabled,
    block: &Row<BlockKind>,
    now: Time,
) -> bool {
    let old = block
        .value
        .claim_time
        .is_none_or(|claimed| now - claimed >= MIN_CLAIM_AGE);
    block.key.net().prefix_len() == pool.pool.block_size
        && pool.cidr.contains(&block.key.net())
        && (old || block.value.owner().is_none())
        // The block is deleted and created again, and nothing is created over another block.
        && assignment.index().is_separate(block.key)
}

/// Returns the order in which the host claims the blocks of a pool.
pub(super) fn claim_order(assignment: &Assignment<'_>, pool: &Enabled, now: Time) -> BlockOrder {
    let nonce = now.timestamp_nanos_opt().unwrap_or(0);
    BlockOrder::new(
        pool.cidr,
        pool.pool.block_size,
        &assignment.order_seed(),
        nonce,
    )
}

/// Returns how many addresses a block has to assign after the host has created it.
pub(super) fn free_when_new(assignment: &Assignment<'_>, cidr: BlockCidr) -> u32 {
    let reserve = assignment.args.reserve[assignment.family].as_ref();
    let reserved = &assignment.snapshot.reserved;
    if reserve.is_none() && !reserved.overlaps(cidr.net()) {
        return cidr.size();
    }
    Block::new(cidr, reserve, 0).map_or(0, |block| block.free(reserved))
}
