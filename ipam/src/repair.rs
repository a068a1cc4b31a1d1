//! Index repair: corrects handles and affinities to match the blocks, which are the source of
//! truth.
//!
//! A repair acts on one finding, and only while the row is unchanged since the finding. The caller
//! decides when a repair may run, and should wait until two audits a grace period apart report
//! equal findings: an allocation counts its handle before it writes its block, so a single audit
//! may see a count that is too high although nothing is wrong.

use crate::audit::confirm::{
    RecountedHandle, as_seen, contradicting_affinity, recounted, stale_affinity,
};
use crate::audit::{Finding, FindingKind, FindingSubject, SubjectRow};
use crate::claim::{ClaimError, Owned};
use crate::clock::Clock;
pub use crate::compat::repair::*;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{
    Affinity, AffinityKind, AffinitySelection, AffinityState, BlockKind, HandleKind,
};
use crate::store::Datastore;
use crate::store::{Freshness, Kind, Revision, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Result of a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repaired {
    /// The row was corrected.
    Done,
    /// The row has changed since the finding or is already correct; nothing was written.
    Stale,
    /// Findings of this kind cannot be repaired; nothing was written.
    NoRule,
}

/// Maps the result of a write. A lost race means that the finding is stale and is not an error.
fn repair_result<T>(done: Result<T, StoreError>) -> Result<Repaired, Error> {
    match done {
        Ok(_) => Ok(Repaired::Done),
        Err(StoreError::Conflict | StoreError::Absent | StoreError::Exists) => Ok(Repaired::Stale),
        Err(e) => Err(Error::from_write_error(e)),
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Repairs the row that a finding of [`audit`](crate::audit::audit()) names. Never deletes a
    /// handle that has addresses in a block, never deletes a block that holds addresses, and never
    /// changes an allocation.
    ///
    /// # Errors
    /// Returns an error if the store fails.
    pub async fn repair(&self, finding: &Finding) -> Result<Repaired, Error> {
        let Some(FindingSubject { row, seen }) = &finding.subject else {
            return Ok(Repaired::NoRule);
        };
        let seen = seen.as_ref();
        match (finding.kind, row) {
            (FindingKind::HalfDeleted, SubjectRow::Block(cidr)) => {
                self.purge::<BlockKind>(cidr, seen).await
            }
            (FindingKind::HalfDeleted, SubjectRow::Affinity(owner, cidr)) => {
                self.purge::<AffinityKind>(&(owner.clone(), *cidr), seen)
                    .await
            }
            (FindingKind::HalfDeleted, SubjectRow::Handle(handle, _)) => {
                self.purge::<HandleKind>(handle, seen).await
            }
            (_, SubjectRow::Handle(handle, blocks)) => self.recount(handle, blocks, seen).await,
            (FindingKind::AffinityState, SubjectRow::Affinity(owner, cidr)) => {
                self.confirm_affinity(owner, *cidr, seen).await
            }
            (_, SubjectRow::Affinity(owner, cidr)) => {
                self.drop_stale_affinity(owner, *cidr, seen).await
            }
            (FindingKind::BlockUnownedEmpty, SubjectRow::Block(cidr)) => {
                self.drop_unowned(cidr, seen).await
            }
            (FindingKind::BlockWithoutAffinity, SubjectRow::Block(cidr)) => {
                self.add_affinity(cidr, seen).await
            }
            (FindingKind::DuplicateAffinity, SubjectRow::Block(cidr)) => {
                self.drop_duplicates(*cidr).await
            }
            _ => Ok(Repaired::NoRule),
        }
    }

    async fn purge<K: Kind>(&self, key: &K::Key, seen: Option<&Revision>) -> Result<Repaired, Error>
    where
        S: Table<K>,
    {
        let row = Table::<K>::half_deleted_row(&self.store, key).await?;
        let Some(row) = as_seen(row, seen) else {
            return Ok(Repaired::Stale);
        };
        repair_result(Table::<K>::purge(&self.store, &row).await)
    }

    /// Corrects the row of a handle to match the blocks that the finding lists.
    async fn recount(
        &self,
        handle: &HandleId,
        blocks: &[BlockCidr],
        seen: Option<&Revision>,
    ) -> Result<Repaired, Error> {
        let Some(RecountedHandle { row, correct: new }) =
            recounted(&self.store, handle, blocks, seen).await?
        else {
            return Ok(Repaired::Stale);
        };
        match row {
            Some(row) if new.blocks.is_empty() => {
                repair_result(Table::<HandleKind>::delete(&self.store, &row).await)
            }
            Some(row) => repair_result(
                Table::<HandleKind>::update(&self.store, Row { value: new, ..row }).await,
            ),
            None => repair_result(Table::<HandleKind>::create(&self.store, handle, new).await),
        }
    }

    /// Deletes an affinity whose block does not exist or has another owner.
    async fn drop_stale_affinity(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        seen: Option<&Revision>,
    ) -> Result<Repaired, Error> {
        let Some(row) = stale_affinity(&self.store, owner, cidr, seen).await? else {
            return Ok(Repaired::Stale);
        };
        repair_result(Table::<AffinityKind>::delete(&self.store, &row).await)
    }

    /// Confirms an affinity whose block has addresses.
    async fn confirm_affinity(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        seen: Option<&Revision>,
    ) -> Result<Repaired, Error> {
        let Some(row) = contradicting_affinity(&self.store, owner, cidr, seen).await? else {
            return Ok(Repaired::Stale);
        };
        let value = Affinity {
            state: AffinityState::Confirmed,
            ..row.value.clone()
        };
        repair_result(Table::<AffinityKind>::update(&self.store, Row { value, ..row }).await)
    }

    async fn drop_unowned(
        &self,
        cidr: &BlockCidr,
        seen: Option<&Revision>,
    ) -> Result<Repaired, Error> {
        let row = Table::<BlockKind>::get(&self.store, cidr).await?;
        let unowned =
            as_seen(row, seen).filter(|r| r.value.affinity.is_none() && r.value.is_empty());
        let Some(row) = unowned else {
            return Ok(Repaired::Stale);
        };
        repair_result(Table::<BlockKind>::delete(&self.store, &row).await)
    }

    /// Restores the missing affinity of the owner that a block names.
    async fn add_affinity(
        &self,
        cidr: &BlockCidr,
        seen: Option<&Revision>,
    ) -> Result<Repaired, Error> {
        let row = Table::<BlockKind>::get(&self.store, cidr).await?;
        let owner = as_seen(row, seen).and_then(|r| r.value.owner());
        let Some(owner) = owner else {
            return Ok(Repaired::Stale);
        };
        match self.restore_affinity(&owner, *cidr).await {
            Ok(Owned::Usable(_)) => Ok(Repaired::Done),
            Ok(Owned::NoBlock | Owned::Stale) => Ok(Repaired::Stale),
            Err(ClaimError::Lost | ClaimError::Stale | ClaimError::Reserve(_)) => {
                Ok(Repaired::Stale)
            }
            Err(e) => Err(e.into()),
        }
    }

    /// Deletes the affinities of a block that do not belong to the block's owner.
    async fn drop_duplicates(&self, cidr: BlockCidr) -> Result<Repaired, Error> {
        let rows =
            Table::<AffinityKind>::list(&self.store, &AffinitySelection::All, Freshness::Latest)
                .await?;
        let mut done = Repaired::Stale;
        for row in rows.into_iter().filter(|r| r.cidr() == cidr) {
            let repaired = self
                .drop_stale_affinity(row.owner(), cidr, Some(&row.revision))
                .await?;
            if repaired == Repaired::Done {
                done = Repaired::Done;
            }
        }
        Ok(done)
    }
}
