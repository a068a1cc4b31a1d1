//! The owner's blocks: addresses are taken from them first, and deselected ones are given up.

use std::collections::BTreeSet;

use futures::join;

use super::state::Assignment;
use super::take::BlockSource;
use crate::claim::{ClaimError, Owned};
use crate::clock::Clock;
use crate::error::chain;
use crate::ids::BlockCidr;
use crate::model::{AffinityKind, BlockKind};
use crate::modify::RETRIES;
use crate::pools::Family;
use crate::store::{Datastore, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Maximum number of the host's own blocks that are read one by one. If they are full, all blocks
/// are listed, which shows where there is room.
const MAX_BLOCKS_READ: usize = 2;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Releases the affinities of empty blocks whose pools no longer select the node. Errors are
    /// only reported: the next assignment tries again. Before the blocks are listed, only a few are
    /// tried, because each costs several requests.
    pub(super) async fn give_up_deselected(&self, assignment: &mut Assignment<'_>) {
        let now = self.clock.now();
        let rows: Vec<BlockCidr> = assignment
            .snapshot
            .rows
            .iter()
            .map(|row| row.cidr())
            .filter(|cidr| Family::of(cidr.net()) == assignment.family)
            .filter(|cidr| assignment.pools.gives_up(*cidr, &assignment.snapshot.node))
            .filter(|cidr| {
                let block = assignment.index().get(*cidr);
                block.is_none_or(|b| assignment.availability(&b.value, now).is_empty)
            })
            .collect();
        if assignment.blocks.is_none() && rows.len() > MAX_BLOCKS_READ {
            return;
        }
        for cidr in rows {
            let released = self.release_affinity_with_retries(&assignment.owner, cidr, true);
            match released.await {
                Ok(_) | Err(Error::NotEmpty(_)) => {}
                Err(e) => assignment
                    .result
                    .add_message(format!("block {cidr} was not released: {}", chain(&e))),
            }
        }
    }

    /// Takes addresses from the blocks that the owner has an affinity for. Returns whether the
    /// request is complete.
    pub(super) async fn fill_owned(&self, assignment: &mut Assignment<'_>) -> Result<bool, Error> {
        let mut read = 0;
        for row in assignment.usable_affinities() {
            let cidr = row.cidr();
            if assignment.missing() == 0 {
                return Ok(true);
            }
            if assignment.tried.contains(&cidr) || assignment.snapshot.reserved.covers(cidr.net()) {
                continue;
            }
            let now = self.clock.now();
            // The affinity of a block that belongs to another host is deleted below.
            let own = |b: &&Row<BlockKind>| b.value.belongs_to(&assignment.owner);
            let known = assignment.index().get(cidr).filter(own);
            if known.is_some_and(|block| !assignment.availability(&block.value, now).has_room) {
                continue;
            }
            if assignment.blocks.is_none() && read == MAX_BLOCKS_READ {
                return Ok(false);
            }
            read += 1;
            self.fill_one(assignment, row).await?;
        }
        Ok(assignment.missing() == 0)
    }

    /// Takes addresses from the block of an affinity.
    async fn fill_one(
        &self,
        assignment: &mut Assignment<'_>,
        mut row: Row<AffinityKind>,
    ) -> Result<(), Error> {
        let cidr = row.cidr();
        for _ in 0..RETRIES {
            let found = match assignment.take_last_block(&row, self.clock.now()) {
                Some(block) => Ok(Owned::Usable(Box::new(block))),
                None => {
                    let (found, prefetched) = join!(
                        self.owned_block(&assignment.owner, &row),
                        self.prefetch(assignment)
                    );
                    assignment.prefetched.block = prefetched.or(assignment.prefetched.block.take());
                    found
                }
            };
            match found {
                Ok(Owned::Usable(block)) => {
                    assignment.tried.insert(cidr);
                    self.take_from_block(assignment, cidr, Some(*block), BlockSource::Own)
                        .await?;
                    return Ok(());
                }
                // An interrupted claim is finished where new blocks are claimed.
                Ok(Owned::NoBlock) => {
                    assignment.forget_block(cidr);
                    return Ok(());
                }
                // The affinity was deleted, so a claim must create a new one.
                Ok(Owned::Stale) => {
                    assignment.forget_affinity(cidr);
                    return Ok(());
                }
                Err(ClaimError::Stale) => {
                    match Table::<AffinityKind>::get(&self.store, &row.key).await? {
                        Some(again) => row = again,
                        None => {
                            assignment.forget_affinity(cidr);
                            return Ok(());
                        }
                    }
                }
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => {
                    assignment.skip_undecodable(cidr, &e);
                    return Ok(());
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Takes addresses from blocks that name the owner although it has no affinity for them, and
    /// restores the affinities. Returns whether the request is complete.
    pub(super) async fn fill_without_affinity(
        &self,
        assignment: &mut Assignment<'_>,
    ) -> Result<bool, Error> {
        let now = self.clock.now();
        let rows: BTreeSet<BlockCidr> = assignment
            .snapshot
            .rows
            .iter()
            .map(|row| row.cidr())
            .collect();
        let own: Vec<BlockCidr> = assignment
            .index()
            .blocks_of(&assignment.owner)
            .iter()
            .filter(|cidr| !rows.contains(cidr))
            .filter_map(|cidr| assignment.index().get(*cidr))
            .filter(|b| assignment.availability(&b.value, now).has_room)
            .filter(|b| assignment.pools.may_use(b.key) && !assignment.tried.contains(&b.key))
            .map(|b| b.key)
            .collect();
        for cidr in own {
            if assignment.missing() == 0 {
                return Ok(true);
            }
            assignment.tried.insert(cidr);
            match self.restore_with_retries(&assignment.owner, cidr).await {
                Ok(Owned::Usable(block)) => {
                    self.take_from_block(assignment, cidr, Some(*block), BlockSource::Own)
                        .await?;
                }
                Ok(Owned::NoBlock) => assignment.forget_block(cidr),
                Ok(Owned::Stale) | Err(ClaimError::Lost | ClaimError::Stale) => {}
                Err(ClaimError::Read(e @ StoreError::Undecodable(_))) => {
                    assignment.skip_undecodable(cidr, &e)
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(assignment.missing() == 0)
    }
}
