//! Claims blocks for their owners.
//!
//! A claim has three steps: create the affinity as pending, create the block, confirm the affinity.
//!
//! # Guarantees
//!
//! * A process may stop after any step. The next claim of the same owner completes the work.
//! * If several owners claim a block concurrently, only one of them gets it, because the block can
//!   be created only once.
//!
//! # Assumptions
//!
//! Nodes route to a block only while its affinity is confirmed. The affinity of a block with
//! addresses is therefore never set back to pending.

use crate::block::{Block, HostReserve};
use crate::clock::{Clock, round_up};
use crate::ids::{BlockCidr, Owner};
use crate::model::{Affinity, AffinityKind, AffinityState, BlockKind};
use crate::modify::{CreateError, RETRIES, create_over};
use crate::store::Datastore;
use crate::store::{Row, StoreError, Table};
use crate::{Error, Ipam};

/// Number of blocks that a call creates at most before it reads pools and blocks again: a block must
/// not overlap one that another client has created since.
pub(crate) const CREATED_PER_READING: usize = 32;

/// Reason why a block was not claimed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    /// Another owner has the block. The affinity of this claim was deleted again.
    #[error("the block belongs to another owner")]
    Lost,
    /// The affinity or the block changed during the claim. The caller should read both and try
    /// again.
    #[error("the block changed while it was claimed")]
    Stale,
    /// The block is too small for the addresses that the host reserves.
    #[error("{0}")]
    Reserve(String),
    /// The store could not be read. Nothing of this step was written.
    #[error("the store cannot be read")]
    Read(#[from] StoreError),
    /// The store failed to write.
    #[error("the datastore request failed")]
    Write(#[source] StoreError),
}

impl From<ClaimError> for Error {
    fn from(e: ClaimError) -> Self {
        match e {
            ClaimError::Lost | ClaimError::Stale => Self::TooManyRetries,
            ClaimError::Reserve(why) => Self::InvalidArgument(why),
            ClaimError::Read(e) => Self::Store(e),
            ClaimError::Write(e) => Self::from_write_error(e),
        }
    }
}

impl From<CreateError> for ClaimError {
    fn from(e: CreateError) -> Self {
        match e {
            CreateError::Read(e) => Self::Read(e),
            CreateError::Write(e) => Self::Write(e),
        }
    }
}

impl ClaimError {
    /// Converts the error of a write. A lost race is [`Self::Stale`].
    fn from_write_error(e: StoreError) -> Self {
        match e {
            StoreError::Conflict | StoreError::Absent | StoreError::Exists => Self::Stale,
            other => Self::Write(other),
        }
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Claims a block for an owner, or completes an interrupted claim. `row` is the existing
    /// affinity of the owner, if known.
    pub(crate) async fn claim_block(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        reserve: Option<&HostReserve>,
        row: Option<Row<AffinityKind>>,
    ) -> Result<Claimed, ClaimError> {
        let now = self.clock.now();
        let born = now.timestamp_nanos_opt().unwrap_or(i64::MAX);
        let mut block =
            Block::new(cidr, reserve, born).map_err(|e| ClaimError::Reserve(e.to_string()))?;
        block.affinity = Some(owner.to_string());
        block.claim_time = Some(round_up(now));
        let row = self.pending_row(owner, cidr, row).await?;
        let block = match create_over::<BlockKind, _>(&self.store, &cidr, block).await {
            Ok(row) => row,
            Err(CreateError::Write(StoreError::Exists)) => {
                let there = Table::<BlockKind>::get(&self.store, &cidr)
                    .await?
                    .ok_or(ClaimError::Stale)?;
                if !there.value.belongs_to(owner) {
                    // Errors are ignored: the next use of the affinity finds that it is stale.
                    drop(Table::<AffinityKind>::delete(&self.store, &row).await);
                    return Err(ClaimError::Lost);
                }
                // The write changes the revision, so a concurrent release of the affinity that has
                // read the old block fails with a conflict.
                self.touch(there).await?
            }
            Err(e) => return Err(e.into()),
        };
        let affinity = self.confirm(row).await?;
        Ok(Claimed { affinity, block })
    }

    /// Returns the affinity of the owner in state pending, creating it if necessary. A confirmed
    /// affinity is returned unchanged while its block exists: nodes route only to blocks with a
    /// confirmed affinity.
    async fn pending_row(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        known: Option<Row<AffinityKind>>,
    ) -> Result<Row<AffinityKind>, ClaimError> {
        let key = (owner.clone(), cidr);
        let pending = Affinity {
            state: AffinityState::Pending,
            indexed: true,
        };
        let confirmed = |row: &Row<AffinityKind>| row.value.state.is_confirmed();
        let row = match known {
            Some(row) => row,
            None => {
                match create_over::<AffinityKind, _>(&self.store, &key, pending.clone()).await {
                    Ok(row) => return Ok(row),
                    Err(CreateError::Write(StoreError::Exists)) => {
                        Table::<AffinityKind>::get(&self.store, &key)
                            .await?
                            .ok_or(ClaimError::Stale)?
                    }
                    Err(e) => return Err(e.into()),
                }
            }
        };
        if confirmed(&row) && Table::<BlockKind>::get(&self.store, &cidr).await?.is_some() {
            return Ok(row);
        }
        let row = Row {
            value: pending,
            ..row
        };
        Table::<AffinityKind>::update(&self.store, row)
            .await
            .map_err(ClaimError::from_write_error)
    }

    async fn confirm(&self, row: Row<AffinityKind>) -> Result<Row<AffinityKind>, ClaimError> {
        let key = row.key.clone();
        let value = Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        };
        let confirmed = Row {
            value: value.clone(),
            ..row
        };
        match Table::<AffinityKind>::update(&self.store, confirmed).await {
            // A concurrent release that found no block may delete the affinity after this claim has
            // created the block. Rewriting an affinity that is already pending does not prevent
            // this, because the revision stays the same.
            Err(StoreError::Absent) => {
                let (owner, cidr) = &key;
                let block = Table::<BlockKind>::get(&self.store, cidr).await?;
                let block = block.filter(|b| b.value.belongs_to(owner));
                let block = block.ok_or(ClaimError::Stale)?;
                let pending = Affinity {
                    state: AffinityState::Pending,
                    indexed: true,
                };
                match Table::<AffinityKind>::create(&self.store, &key, pending).await {
                    Ok(row) => {
                        // A release that has read the block without an affinity must not delete it.
                        self.touch(block).await?;
                        let confirmed = Row { value, ..row };
                        Table::<AffinityKind>::update(&self.store, confirmed)
                            .await
                            .map_err(ClaimError::from_write_error)
                    }
                    Err(e) => self.confirmed_by_another(&key, e).await,
                }
            }
            Err(e @ StoreError::Conflict) => self.confirmed_by_another(&key, e).await,
            done => done.map_err(ClaimError::Write),
        }
    }

    /// Returns the affinity if another process of the same host has confirmed it, and otherwise the
    /// error.
    async fn confirmed_by_another(
        &self,
        key: &(Owner, BlockCidr),
        error: StoreError,
    ) -> Result<Row<AffinityKind>, ClaimError> {
        let there = Table::<AffinityKind>::get(&self.store, key).await?;
        there
            .filter(|r| r.value.state == AffinityState::Confirmed)
            .ok_or_else(|| ClaimError::from_write_error(error))
    }

    /// Increments the sequence number of a block and changes nothing else, so that concurrent
    /// writes based on the old revision fail with a conflict.
    pub(crate) async fn touch(&self, row: Row<BlockKind>) -> Result<Row<BlockKind>, ClaimError> {
        let value = Block {
            seq: row.value.next_seq(),
            ..row.value.clone()
        };
        Table::<BlockKind>::update(&self.store, Row { value, ..row })
            .await
            .map_err(ClaimError::from_write_error)
    }

    /// Returns the block that an affinity of `owner` refers to. If the affinity is not confirmed,
    /// the claim is completed first. If the block has another owner, the affinity is deleted.
    pub(crate) async fn owned_block(
        &self,
        owner: &Owner,
        row: &Row<AffinityKind>,
    ) -> Result<Owned, ClaimError> {
        let cidr = row.cidr();
        let Some(block) = Table::<BlockKind>::get(&self.store, &cidr).await? else {
            return Ok(Owned::NoBlock);
        };
        if !block.value.belongs_to(owner) {
            drop(Table::<AffinityKind>::delete(&self.store, row).await);
            return Ok(Owned::Stale);
        }
        if row.value.state.is_confirmed() {
            return Ok(Owned::Usable(Box::new(block)));
        }
        let row = self.pending_row(owner, cidr, Some(row.clone())).await?;
        let block = self.touch(block).await?;
        self.confirm(row).await?;
        Ok(Owned::Usable(Box::new(block)))
    }

    /// Recreates the missing affinity of a block that belongs to `owner`. The block itself is never
    /// created: if it no longer exists, the affinity is deleted again. The steps are those of a
    /// claim, so a client that releases the block on the basis of the earlier state fails.
    pub(crate) async fn restore_affinity(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
    ) -> Result<Owned, ClaimError> {
        let row = self.pending_row(owner, cidr, None).await?;
        let owned = self.owned_block(owner, &row).await?;
        if matches!(owned, Owned::NoBlock) {
            // Errors are ignored: the next use of the affinity finds that it is stale.
            drop(Table::<AffinityKind>::delete(&self.store, &row).await);
        }
        Ok(owned)
    }

    /// Works like [`Self::claim_block`], and lets a claim that was disturbed end with a confirmed
    /// affinity if the owner has got the block. Returns `None` if it has not.
    pub(crate) async fn claim_and_confirm(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        reserve: Option<&HostReserve>,
        row: Option<Row<AffinityKind>>,
    ) -> Result<Option<Claimed>, ClaimError> {
        match self.claim_block(owner, cidr, reserve, row).await {
            Ok(claimed) => return Ok(Some(claimed)),
            Err(ClaimError::Lost) => return Ok(None),
            Err(ClaimError::Stale) => {}
            Err(e) => return Err(e),
        }
        let block = Table::<BlockKind>::get(&self.store, &cidr).await?;
        if block.is_none_or(|b| !b.value.belongs_to(owner)) {
            return Ok(None);
        }
        match self.restore_with_retries(owner, cidr).await? {
            Owned::Usable(block) => {
                let key = (owner.clone(), cidr);
                let row = Table::<AffinityKind>::get(&self.store, &key).await?;
                Ok(row.map(|affinity| Claimed {
                    affinity,
                    block: *block,
                }))
            }
            Owned::NoBlock | Owned::Stale => Ok(None),
        }
    }

    /// Works like [`Self::restore_affinity`], and starts again while other clients change the block
    /// or the affinity.
    pub(crate) async fn restore_with_retries(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
    ) -> Result<Owned, ClaimError> {
        for _ in 0..RETRIES {
            match self.restore_affinity(owner, cidr).await {
                Err(ClaimError::Stale) => {}
                done => return done,
            }
        }
        Err(ClaimError::Stale)
    }
}

/// A claimed block with its confirmed affinity.
pub(crate) struct Claimed {
    pub(crate) affinity: Row<AffinityKind>,
    pub(crate) block: Row<BlockKind>,
}

/// Result of looking up the block of an affinity.
#[derive(Clone, Debug)]
pub(crate) enum Owned {
    /// The block belongs to the owner and can be used.
    Usable(Box<Row<BlockKind>>),
    /// The block does not exist: the claim was interrupted before the block was created.
    NoBlock,
    /// The block belongs to another owner. The affinity was deleted.
    Stale,
}
