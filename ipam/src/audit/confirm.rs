//! Reads the rows of a finding once more, to confirm that the finding still holds.

use std::collections::BTreeMap;

use ipam_accounting::facts::is_windows_handle;

use super::finding::{FindingKind, FindingSubject, SubjectRow};
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{AffinityKind, AffinitySelection, AffinityState, BlockKind, Handle, HandleKind};
use crate::store::Datastore;
use crate::store::{Freshness, Kind, Revision, Row, StoreError, Table};

/// Returns the row if its revision is still the one that an audit saw.
pub(crate) fn as_seen<K: Kind>(row: Option<Row<K>>, seen: Option<&Revision>) -> Option<Row<K>> {
    row.filter(|r| Some(&r.revision) == seen)
}

/// A handle whose row is wrong.
pub(crate) struct RecountedHandle {
    /// The stored row; `None` if it is missing.
    pub(crate) row: Option<Row<HandleKind>>,
    pub(crate) correct: Handle,
}

/// Returns the row of a handle and its correct value, with the addresses counted again in the
/// blocks that the finding lists. Returns `None` if the row is correct or has changed since the
/// finding. Other blocks need no count: an allocation there in the meantime has changed the row.
/// Entries of blocks that the finding does not list are kept.
pub(crate) async fn recounted<S: Datastore>(
    store: &S,
    handle: &HandleId,
    blocks: &[BlockCidr],
    seen: Option<&Revision>,
) -> Result<Option<RecountedHandle>, StoreError> {
    // Ids that differ only in case share an object, so the row may belong to another handle.
    let row = Table::<HandleKind>::get(store, handle)
        .await?
        .filter(|row| HandleId::new(&row.value.id) == *handle);
    if row.as_ref().map(|r| &r.revision) != seen {
        return Ok(None);
    }
    let mut correct = match &row {
        Some(row) => row.value.clone(),
        None => Handle {
            id: String::new(),
            blocks: BTreeMap::new(),
        },
    };
    for cidr in blocks {
        let block = Table::<BlockKind>::get(store, cidr).await?;
        let allocated = block.iter().flat_map(|b| b.value.allocated());
        let stored_ids: Vec<&str> = allocated
            .filter(|(_, a)| a.is_of(handle) && a.released_at.is_none())
            .filter_map(|(_, a)| a.handle.as_deref())
            .filter(|h| !is_windows_handle(h))
            .collect();
        let Some(&id) = stored_ids.first() else {
            correct.blocks.remove(cidr);
            continue;
        };
        if correct.id.is_empty() {
            correct.id = id.into();
        }
        let count = i64::try_from(stored_ids.len()).unwrap_or(i64::MAX);
        correct.blocks.insert(*cidr, count);
    }
    let is_correct = match &row {
        Some(row) => !correct.blocks.is_empty() && correct == row.value,
        None => correct.blocks.is_empty(),
    };
    Ok((!is_correct).then_some(RecountedHandle { row, correct }))
}

struct AffinityAndBlock {
    affinity: Row<AffinityKind>,
    /// `None` if the block does not exist or has another owner.
    block: Option<Row<BlockKind>>,
}

/// Returns an affinity, and its block if that belongs to the same owner. Returns `None` if the
/// affinity has changed since the finding.
async fn affinity_and_block<S: Datastore>(
    store: &S,
    owner: &Owner,
    cidr: BlockCidr,
    seen: Option<&Revision>,
) -> Result<Option<AffinityAndBlock>, StoreError> {
    let row = Table::<AffinityKind>::get(store, &(owner.clone(), cidr)).await?;
    let Some(row) = as_seen(row, seen) else {
        return Ok(None);
    };
    let block = Table::<BlockKind>::get(store, &cidr).await?;
    let owned = block.filter(|b| b.value.belongs_to(owner));
    Ok(Some(AffinityAndBlock {
        affinity: row,
        block: owned,
    }))
}

/// Returns an affinity whose block does not exist or has another owner; `None` if the affinity is
/// correct or has changed since the finding.
pub(crate) async fn stale_affinity<S: Datastore>(
    store: &S,
    owner: &Owner,
    cidr: BlockCidr,
    seen: Option<&Revision>,
) -> Result<Option<Row<AffinityKind>>, StoreError> {
    let Some(read) = affinity_and_block(store, owner, cidr, seen).await? else {
        return Ok(None);
    };
    Ok(read.block.is_none().then_some(read.affinity))
}

/// Returns whether the state of an affinity contradicts the addresses in its block: nodes do not
/// route to a block whose affinity is not confirmed.
pub(super) fn contradicts(state: AffinityState, occupied: bool) -> bool {
    occupied && !state.is_confirmed()
}

/// Returns an affinity that is not confirmed although its block belongs to the owner and has
/// addresses; `None` if the affinity is correct or has changed since the finding.
pub(crate) async fn contradicting_affinity<S: Datastore>(
    store: &S,
    owner: &Owner,
    cidr: BlockCidr,
    seen: Option<&Revision>,
) -> Result<Option<Row<AffinityKind>>, StoreError> {
    let Some(read) = affinity_and_block(store, owner, cidr, seen).await? else {
        return Ok(None);
    };
    let occupied = read.block.is_some_and(|b| !b.value.is_empty());
    Ok(contradicts(read.affinity.value.state, occupied).then_some(read.affinity))
}

/// Returns whether a row is still half-deleted, at the revision that an audit saw.
async fn is_half_deleted<K: Kind>(
    store: &impl Table<K>,
    key: &K::Key,
    seen: Option<&Revision>,
) -> Result<bool, StoreError> {
    Ok(as_seen(store.half_deleted_row(key).await?, seen).is_some())
}

/// Returns whether a finding still holds when its rows are read once more.
///
/// # Errors
/// Returns an error if the store cannot be read.
pub(super) async fn still_holds<S: Datastore>(
    store: &S,
    kind: FindingKind,
    FindingSubject { row, seen }: &FindingSubject,
) -> Result<bool, StoreError> {
    let seen = seen.as_ref();
    if kind == FindingKind::HalfDeleted {
        return match row {
            SubjectRow::Block(cidr) => is_half_deleted::<BlockKind>(store, cidr, seen).await,
            SubjectRow::Handle(id, _) => is_half_deleted::<HandleKind>(store, id, seen).await,
            SubjectRow::Affinity(owner, cidr) => {
                is_half_deleted::<AffinityKind>(store, &(owner.clone(), *cidr), seen).await
            }
        };
    }
    match row {
        SubjectRow::Handle(handle, blocks) => {
            Ok(recounted(store, handle, blocks, seen).await?.is_some())
        }
        SubjectRow::Affinity(owner, cidr) if kind == FindingKind::AffinityState => {
            Ok(contradicting_affinity(store, owner, *cidr, seen)
                .await?
                .is_some())
        }
        SubjectRow::Affinity(owner, cidr) => {
            Ok(stale_affinity(store, owner, *cidr, seen).await?.is_some())
        }
        // Hosts that claim a block at the same time all have a pending affinity for a moment.
        SubjectRow::Block(cidr) if kind == FindingKind::DuplicateAffinity => {
            let all =
                Table::<AffinityKind>::list(store, &AffinitySelection::All, Freshness::Latest)
                    .await?;
            let of_block = all.rows.iter().filter(|row| row.cidr() == *cidr);
            Ok(of_block.count() > 1)
        }
        SubjectRow::Block(cidr) if kind == FindingKind::BlockUnownedEmpty => {
            Ok(as_seen(Table::<BlockKind>::get(store, cidr).await?, seen).is_some())
        }
        SubjectRow::Block(cidr) => {
            // Every allocation changes the revision of a block, so the revision is not compared.
            let block = Table::<BlockKind>::get(store, cidr).await?;
            let Some(owner) = block.and_then(|b| b.value.owner()) else {
                return Ok(false);
            };
            Ok(Table::<AffinityKind>::get(store, &(owner, *cidr))
                .await?
                .is_none())
        }
    }
}
