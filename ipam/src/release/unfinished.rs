//! Lowers the counts that a release has left too high.
//!
//! Every client counts an address in its handle before it writes the block, so a handle cannot be
//! recounted from the blocks without a wait. Instead, exactly the released addresses are subtracted,
//! and only from the revision that was read before the release. Any assignment since then has
//! changed that revision.

use std::net::IpAddr;

use super::BlockWrite;
use crate::Ipam;
use crate::block::Block;
use crate::clock::Clock;
use crate::handles::lower_counts;
use crate::ids::{BlockCidr, HandleId};
use crate::model::{BlockKind, HandleKind};
use crate::modify::Change;
use crate::store::{Datastore, Row, StoreError, Table};

/// A handle that may still count addresses which a release has taken from their blocks.
#[derive(Clone, Debug)]
pub struct UnfinishedHandle {
    /// The row as read before the release, or as written since by [`Ipam::finish_handle`].
    row: Row<HandleKind>,
    parts: Vec<Part>,
}

/// The released addresses of a handle in one block.
#[derive(Clone, Debug)]
struct Part {
    block: BlockCidr,
    ips: Vec<IpAddr>,
    /// Whether the store has confirmed their release.
    is_answered: bool,
    /// Whether the block is known to have no allocation. Otherwise, it is lost if it is missing.
    is_emptied: bool,
}

/// Result of [`Ipam::finish_handle`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandleProgress {
    /// The handle no longer counts the released addresses.
    Corrected,
    /// The handle has changed or was deleted since the release, and is left as it is.
    Changed,
    /// A block still has an address of the release, or is lost.
    Waiting,
}

impl UnfinishedHandle {
    pub(super) fn new(row: Row<HandleKind>) -> Self {
        Self {
            row,
            parts: Vec::new(),
        }
    }

    /// Adds the addresses of the handle that a write releases.
    pub(super) fn add(&mut self, write: &BlockWrite, ips: Vec<IpAddr>) {
        self.parts.push(Part {
            block: write.block,
            ips,
            is_answered: write.is_answered,
            is_emptied: write.deletes_block,
        });
    }

    pub(super) fn row(&self) -> &Row<HandleKind> {
        &self.row
    }

    /// Returns the number of released addresses in each block; `None` if an outcome is unknown.
    pub(super) fn certain_counts(&self) -> Option<Vec<(BlockCidr, i64)>> {
        let count = |part: &Part| (part.block, part.ips.len() as i64);
        let is_certain = self.parts.iter().all(|part| part.is_answered);
        is_certain.then(|| self.parts.iter().map(count).collect())
    }

    /// Returns the ID of the handle.
    pub fn id(&self) -> &HandleId {
        &self.row.key
    }

    /// Records the blocks that were seen without allocations, so that their deletion is not taken
    /// for a loss.
    pub fn note_emptied(&mut self, is_emptied: impl Fn(BlockCidr) -> bool) {
        for part in &mut self.parts {
            part.is_emptied |= is_emptied(part.block);
        }
    }
}

impl Part {
    /// Returns how much to subtract from the count in `row`, given the block as it is now; `None` if
    /// the addresses are not known to be released. The allocations of the block stay counted.
    fn excess(&self, row: &Row<HandleKind>, block: Option<&Block>) -> Option<i64> {
        let held = match block {
            Some(block) => block.by_handle(&row.key),
            None if self.is_emptied => Vec::new(),
            None => return None,
        };
        if self.ips.iter().any(|ip| held.contains(ip)) {
            return None;
        }
        let count = row.value.blocks.get(&self.block).copied().unwrap_or(0);
        let unbacked = count.saturating_sub(held.len() as i64);
        Some(unbacked.clamp(0, self.ips.len() as i64))
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Subtracts from a handle those addresses of its release that their blocks no longer have.
    ///
    /// # Errors
    /// The store has failed. The call can be repeated, also if the outcome of its write is unknown.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub async fn finish_handle(
        &self,
        handle: &mut UnfinishedHandle,
    ) -> Result<HandleProgress, StoreError> {
        let before = &handle.row;
        let current = Table::<HandleKind>::get(&self.store, &before.key).await?;
        if !current.is_some_and(|row| row.uid == before.uid && row.revision == before.revision) {
            return Ok(HandleProgress::Changed);
        }
        let mut counts = Vec::new();
        let mut waiting = Vec::new();
        for part in &handle.parts {
            let block = Table::<BlockKind>::get(&self.store, &part.block).await?;
            match part.excess(before, block.as_ref().map(|row| &row.value)) {
                Some(excess) => counts.push((part.block, excess)),
                None => waiting.push(part.clone()),
            }
        }
        if counts.is_empty() {
            return Ok(HandleProgress::Waiting);
        }
        let written = match lower_counts(Some(before), &before.uid, &counts) {
            Ok(Change::Write(value, ())) => {
                let row = Row {
                    value,
                    ..before.clone()
                };
                Table::<HandleKind>::update(&self.store, row)
                    .await
                    .map(Some)
            }
            Ok(Change::Delete(())) => {
                let deleted = Table::<HandleKind>::delete(&self.store, before).await;
                deleted.map(|()| None)
            }
            // The object belongs to another handle with the same name.
            Ok(Change::Keep(())) | Err(_) => return Ok(HandleProgress::Changed),
        };
        match written {
            Ok(Some(row)) if !waiting.is_empty() => {
                handle.row = row;
                handle.parts = waiting;
                Ok(HandleProgress::Waiting)
            }
            Ok(_) => Ok(HandleProgress::Corrected),
            Err(StoreError::Conflict | StoreError::Absent) => Ok(HandleProgress::Changed),
            Err(e) => Err(e),
        }
    }
}
