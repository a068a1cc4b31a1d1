//! Counts the addresses of each handle.
//!
//! The count is raised before the block is written and lowered afterwards. After a crash, a count
//! may therefore be too high, but never too low.
//!
//! Several clients may change the counts of a handle concurrently and in any order, provided that
//! no client removes a count that another client is still going to remove. Only one operation does
//! so: deleting the row of a handle whose blocks no longer exist. Every client therefore remembers
//! the UID of the row in which it counted, or which it read before a release, and never lowers the
//! counts of a row with another UID.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::clock::Clock;
use crate::error::chain;
use crate::ids::{BlockCidr, HandleId};
use crate::model::{BlockKind, Handle, HandleKind};
use crate::modify::{Change, CreateError, ModifyError, RETRIES, create_over, modify, modify_from};
use crate::pools::Family;
use crate::store::Datastore;
use crate::store::{Row, StoreError, Table, Uid};
use crate::{Error, Ipam};
use ipam_accounting::facts::sanitise;

/// Reason why addresses were not counted for a handle. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CountError {
    /// The handle would exceed its maximum number of addresses of one family.
    #[error("the handle has reached its limit of addresses of this IP family")]
    Full,
    /// The object with this name belongs to another handle.
    #[error("its IPAMHandle object belongs to handle {0}")]
    Foreign(String),
}

/// Result of the release of a handle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandleRelease {
    /// The released addresses.
    pub ips: Vec<IpAddr>,
    /// Why the counts of the handle could not be lowered; `None` if they were. Index repair corrects
    /// the counts later.
    pub behind: Option<String>,
    /// Empty blocks whose pool no longer selects their node, but which could not be released. The
    /// next release or assignment tries again.
    pub blocks_kept: Vec<(BlockCidr, Error)>,
}

/// Addresses of a block that a call has counted for a handle but not yet allocated, and the row in
/// which they were counted.
#[derive(Debug, Default)]
pub(crate) struct Counted {
    /// UID of the block whose addresses are counted. If the block is replaced by another one, its
    /// count is obsolete.
    pub(crate) block: Option<Uid>,
    unallocated: i64,
    /// UID of the handle's row that has the count.
    row: Option<Uid>,
    /// The row as it was written last, if known.
    last: Option<Row<HandleKind>>,
    second: Option<SecondBlock>,
    /// Why counts that were not needed could not be lowered again.
    count_error: Option<String>,
}

/// A block of the other family, whose addresses are counted too if the handle is created.
#[derive(Debug)]
struct SecondBlock {
    cidr: BlockCidr,
    uid: Uid,
    n: i64,
    /// The row in which the addresses were counted.
    row: Option<Uid>,
}

impl Counted {
    /// Supplies the row of the handle, if it was just written.
    pub(crate) fn set_last_row(&mut self, last: Option<Row<HandleKind>>) {
        self.last = last;
    }

    /// Takes the row as it was written last.
    pub(crate) fn take_last_row(&mut self) -> Option<Row<HandleKind>> {
        self.last.take()
    }

    /// Also counts `n` addresses of a second block if the handle is created.
    pub(crate) fn also_count(&mut self, block: &Row<BlockKind>, n: usize) {
        self.second = Some(SecondBlock {
            cidr: block.key,
            uid: block.uid.clone(),
            n: n as i64,
            row: None,
        });
    }

    /// Takes the addresses of the second block, if they were counted.
    pub(crate) fn take_second(&mut self) -> Option<(BlockCidr, Self)> {
        let second = self.second.take()?;
        let mut counted = Self {
            block: Some(second.uid),
            ..Self::default()
        };
        counted.add(second.n, second.row?);
        Some((second.cidr, counted))
    }

    /// Returns the number of addresses that are counted but not yet allocated.
    pub(crate) fn unallocated(&self) -> i64 {
        self.unallocated
    }

    /// Takes the reason why a count stays too high, if there is one.
    pub(crate) fn take_count_error(&mut self) -> Option<String> {
        self.count_error.take()
    }

    /// Records that `n` of the counted addresses were allocated.
    pub(crate) fn record_allocated(&mut self, n: usize) {
        self.unallocated -= n as i64;
    }

    fn add(&mut self, n: i64, row: Uid) {
        // Counts in a deleted row were deleted with the row.
        let before = if self.row.as_ref() == Some(&row) {
            self.unallocated
        } else {
            0
        };
        self.unallocated = before + n;
        self.row = Some(row);
    }
}

/// Reason why the count of a handle was not lowered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CountNotLowered {
    #[error("its IPAMHandle object belongs to handle {0}")]
    Foreign(String),
    #[error("its count for {block} is lower than {released}")]
    TooLow { block: BlockCidr, released: i64 },
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Adds `n` addresses of a block to the count of a handle.
    ///
    /// Unless `counted` knows the row, it is first created without reading, because most handles
    /// are new. An existing handle costs two more requests.
    pub(crate) async fn increment_handle(
        &self,
        handle: &str,
        cidr: BlockCidr,
        n: i64,
        max: Option<u32>,
        counted: &mut Counted,
    ) -> Result<(), ModifyError<CountError>> {
        let key = HandleId::new(handle);
        if max.is_some_and(|max| n > i64::from(max)) {
            return Err(ModifyError::Own(CountError::Full));
        }
        let mut blocks: BTreeMap<_, _> = [(cidr, n)].into();
        if let Some(second) = &counted.second {
            blocks.insert(second.cidr, second.n);
        }
        let new = || Handle {
            id: handle.into(),
            blocks: blocks.clone(),
        };
        let mut known = counted.take_last_row();
        let mut created = match &known {
            Some(_) => Err(StoreError::Exists),
            None => Table::<HandleKind>::create(&self.store, &key, new()).await,
        };
        for _ in 0..RETRIES {
            match created {
                Ok(row) => {
                    counted.add(n, row.uid.clone());
                    if let Some(second) = &mut counted.second {
                        second.row = Some(row.uid.clone());
                    }
                    counted.last = Some(row);
                    return Ok(());
                }
                Err(StoreError::Exists) => {}
                Err(e @ StoreError::Unavailable(_)) => return Err(ModifyError::Unknown(e)),
                Err(e) => return Err(ModifyError::Refused(e)),
            }
            let raised =
                modify_from::<HandleKind, _, _, _, _>(&self.store, &key, known.take(), |row| {
                    let Some(row) = row else {
                        return Ok(Change::Keep(None));
                    };
                    let more = with_raised_count(row, handle, cidr, n, max)?;
                    Ok(Change::Write(more, Some(row.uid.clone())))
                });
            if let Some(row) = raised.await? {
                counted.add(n, row);
                return Ok(());
            }
            created = match create_over(&self.store, &key, new()).await {
                Ok(row) => Ok(row),
                Err(CreateError::Read(e)) => return Err(ModifyError::Read(e)),
                Err(CreateError::Write(e)) => Err(e),
            };
        }
        Err(ModifyError::TooManyRetries)
    }

    /// Removes counted addresses that were not allocated from the count of the handle. If that
    /// fails, `counted` records the reason, which the caller must report: a count that stays too
    /// high until index repair corrects it may exhaust the limit of the handle.
    pub(crate) async fn undo_increment(
        &self,
        handle: &str,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) {
        let n = std::mem::take(&mut counted.unallocated);
        counted.last = None;
        if let Some(uid) = counted.row.take()
            && n > 0
        {
            let lower = |row: Option<&Row<HandleKind>>| lower_counts(row, &uid, &[(cidr, n)]);
            let key = HandleId::new(handle);
            if let Err(e) = modify::<HandleKind, _, _, _, _>(&self.store, &key, lower).await {
                counted.count_error = Some(chain(&e));
            }
        }
    }

    /// Subtracts released addresses from the counts of a handle, and deletes the row with its last
    /// count. `handle` is the row as read before the release. Returns the handle and the reason if
    /// the counts could not be lowered.
    pub(crate) async fn decrement_handle(
        &self,
        handle: &Row<HandleKind>,
        counts: &[(BlockCidr, i64)],
    ) -> Option<(HandleId, String)> {
        let lower = |row: Option<&Row<HandleKind>>| lower_counts(row, &handle.uid, counts);
        let key = &handle.key;
        let known = Some(handle.clone());
        let mut done = modify_from::<HandleKind, _, _, _, _>(&self.store, key, known, lower).await;
        // Addresses that were assigned and released since the row was read are counted in a newer
        // version of the row.
        if matches!(done, Err(ModifyError::Own(_))) {
            done = modify::<HandleKind, _, _, _, _>(&self.store, key, lower).await;
        }
        done.err().map(|e| (handle.key.clone(), chain(&e)))
    }

    /// Deletes the row of a handle if none of its blocks exists any more. Errors are ignored.
    ///
    /// The blocks are read after the row, and the row is deleted only if unchanged. This is safe
    /// because every client that allocates an address counts it in the row first.
    pub(crate) async fn delete_handle_without_blocks(&self, handle: &HandleId) {
        for _ in 0..RETRIES {
            let Ok(Some(row)) = Table::<HandleKind>::get(&self.store, handle).await else {
                return;
            };
            if sanitise(&row.value.id) != handle.as_str() {
                return;
            }
            for cidr in row.value.blocks.keys() {
                if !matches!(Table::<BlockKind>::get(&self.store, cidr).await, Ok(None)) {
                    return;
                }
            }
            if Table::<HandleKind>::delete(&self.store, &row).await != Err(StoreError::Conflict) {
                return;
            }
        }
    }
}

/// Returns the handle with `n` more addresses of a block.
fn with_raised_count(
    row: &Row<HandleKind>,
    handle: &str,
    cidr: BlockCidr,
    n: i64,
    max: Option<u32>,
) -> Result<Handle, CountError> {
    if sanitise(&row.value.id) != HandleId::new(handle).as_str() {
        return Err(CountError::Foreign(row.value.id.clone()));
    }
    let family = Family::of(cidr.net());
    let has: i64 = row
        .value
        .blocks
        .iter()
        .filter(|(c, _)| Family::of(c.net()) == family)
        .fold(0, |sum, (_, n)| i64::saturating_add(sum, *n));
    if max.is_some_and(|max| has.saturating_add(n) > i64::from(max)) {
        return Err(CountError::Full);
    }
    let mut more = row.value.clone();
    let count = more.blocks.entry(cidr).or_default();
    *count = count.saturating_add(n);
    Ok(more)
}

/// Decides how to subtract `counts` from the row of a handle. A row with another UID than `uid`
/// never had these counts, and is kept.
pub(crate) fn lower_counts(
    row: Option<&Row<HandleKind>>,
    uid: &Uid,
    counts: &[(BlockCidr, i64)],
) -> Result<Change<Handle, ()>, CountNotLowered> {
    let Some(row) = row.filter(|row| row.uid == *uid) else {
        return Ok(Change::Keep(()));
    };
    let mut handle = row.value.clone();
    if sanitise(&handle.id) != row.key.as_str() {
        return Err(CountNotLowered::Foreign(handle.id));
    }
    for &(block, released) in counts {
        let count = handle.blocks.get(&block).copied().unwrap_or(0);
        match count.saturating_sub(released) {
            ..0 => return Err(CountNotLowered::TooLow { block, released }),
            0 => handle.blocks.remove(&block),
            left => handle.blocks.insert(block, left),
        };
    }
    Ok(if handle.blocks.is_empty() {
        Change::Delete(())
    } else {
        Change::Write(handle, ())
    })
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;
    use crate::{Block, MemStore, SystemClock};

    /// If the second block is created again before its addresses are taken, their count is obsolete.
    #[test]
    fn counted_addresses_of_a_second_block_name_the_block() {
        let ipam = Ipam::new(MemStore::new(), SystemClock);
        let [first, second]: [BlockCidr; 2] =
            ["10.0.0.0/26", "fd00::/122"].map(|cidr| cidr.parse().expect("a block"));
        let block = Block::new(second, None, 0).expect("no reservation");
        let row =
            block_on(Table::<BlockKind>::create(&ipam.store, &second, block)).expect("created");
        let mut counted = Counted::default();
        counted.also_count(&row, 2);
        let done = ipam.increment_handle("h", first, 1, None, &mut counted);
        block_on(done).expect("counted");
        let (cidr, of_second) = counted.take_second().expect("counted");
        let found = (cidr, of_second.unallocated(), of_second.block);
        assert_eq!(found, (second, 2, Some(row.uid)));
    }
}
