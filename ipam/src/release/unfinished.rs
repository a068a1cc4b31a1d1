//! Lowers the counts that a release has left too high.
//!
//! Every client counts an address in its handle before it writes the block, so a handle cannot be
//! recounted from the blocks without a wait. Instead, exactly the released addresses are subtracted,
//! and only from the revision that was read before the release. Any assignment since then has
//! changed that revision.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::BlockWrite;
use crate::Ipam;
use crate::block::Block;
use crate::clock::Clock;
use crate::handles::lower_counts;
use crate::ids::{BlockCidr, HandleId};
use crate::model::{BlockKind, HandleKind};
use crate::modify::Change;
use crate::store::{Datastore, Revision, Row, StoreError, Table, Uid};

/// A handle that may still count addresses which a release has taken from their blocks.
#[derive(Clone, Debug)]
pub struct UnfinishedHandle {
    /// The row as read before the release, or as written since by [`Ipam::finish_handle`].
    row: Row<HandleKind>,
    parts: Vec<Part>,
}

/// The handles that earlier releases have left unfinished.
pub type EarlierReleases<'a> = BTreeMap<HandleVersion, &'a UnfinishedHandle>;

/// One state of the row of a handle.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HandleVersion {
    id: HandleId,
    uid: Uid,
    revision: Revision,
}

/// The addresses of a handle that one write of a block releases, together or not at all.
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

    /// Returns the state of the row from which the addresses are subtracted.
    pub fn version(&self) -> HandleVersion {
        HandleVersion {
            id: self.row.key.clone(),
            uid: self.row.uid.clone(),
            revision: self.row.revision.clone(),
        }
    }

    /// Adds the writes of a later release that has read the same [version](Self::version).
    pub fn merge(&mut self, later: Self) {
        for part in later.parts {
            let is_same = |own: &&mut Part| own.block == part.block && own.ips == part.ips;
            match self.parts.iter_mut().find(is_same) {
                Some(own) => {
                    own.is_answered |= part.is_answered;
                    own.is_emptied |= part.is_emptied;
                }
                None => self.parts.push(part),
            }
        }
    }

    /// Returns the addresses that were to be released, each after its block.
    pub fn addresses(&self) -> BTreeSet<(BlockCidr, IpAddr)> {
        self.parts
            .iter()
            .flat_map(|part| part.ips.iter().map(|ip| (part.block, *ip)))
            .collect()
    }

    /// Returns whether the store has confirmed one of the writes.
    pub fn has_confirmed_write(&self) -> bool {
        self.parts.iter().any(|part| part.is_answered)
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
    /// Returns whether the addresses are known to be released, given their block as it is now.
    fn is_released(&self, handle: &HandleId, block: Option<&Block>) -> bool {
        block.map_or(self.is_emptied, |block| {
            let held = block.by_handle(handle);
            self.ips.iter().all(|ip| !held.contains(ip))
        })
    }
}

/// What the blocks show of the writes of a release.
#[derive(Default)]
struct Evidence {
    /// How much to subtract for each block in which addresses were released.
    counts: Vec<(BlockCidr, i64)>,
    /// The other writes, without the addresses that `counts` includes.
    waiting: Vec<Part>,
}

impl Evidence {
    /// Adds the `parts` of one block. Each address counts once, and the allocations of the block stay
    /// counted.
    fn add(
        &mut self,
        row: &Row<HandleKind>,
        cidr: BlockCidr,
        parts: Vec<Part>,
        block: Option<&Block>,
    ) {
        let (released, waiting): (Vec<_>, Vec<_>) = parts
            .into_iter()
            .partition(|part| part.is_released(&row.key, block));
        let released: BTreeSet<IpAddr> = released.into_iter().flat_map(|part| part.ips).collect();
        if !released.is_empty() {
            let held = block.map_or(0, |block| block.by_handle(&row.key).len());
            let count = row.value.blocks.get(&cidr).copied().unwrap_or(0);
            let unbacked = count.saturating_sub(held as i64);
            self.counts
                .push((cidr, unbacked.clamp(0, released.len() as i64)));
        }
        for mut part in waiting {
            part.ips.retain(|ip| !released.contains(ip));
            if !part.ips.is_empty() {
                self.waiting.push(part);
            }
        }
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
        let mut by_block = BTreeMap::<BlockCidr, Vec<Part>>::new();
        for part in &handle.parts {
            by_block.entry(part.block).or_default().push(part.clone());
        }
        let mut evidence = Evidence::default();
        for (cidr, parts) in by_block {
            let block = Table::<BlockKind>::get(&self.store, &cidr).await?;
            evidence.add(before, cidr, parts, block.as_ref().map(|row| &row.value));
        }
        let Evidence { counts, waiting } = evidence;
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
