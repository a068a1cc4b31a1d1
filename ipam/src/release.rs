//! Releases addresses, either specific allocations or all addresses of a handle.
//!
//! # Guarantees
//!
//! * With [`Release::exact`], an allocation is released only if it is still the one that the caller
//!   has seen. An address that was released and allocated again in the meantime is left unchanged.
//! * The block is written before the count of the handle is lowered. After a crash, the count of a
//!   handle may be too high, but never too low.
//!
//! # Assumptions
//!
//! The caller has decided that the owner no longer needs the address. Whether the pod, node or
//! virtual machine still exists is not checked here.
//!
//! # Special cases
//!
//! * If some allocations of a request have changed, they are reported as stale, and the others are
//!   released. Calico rejects the whole request.
//! * If only some blocks of a handle were deleted, their entries stay in the handle until a repair
//!   removes them. Removing an entry during a release could leave an address without a handle.

mod by_address;
mod by_handle;
mod known;
mod request;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::{StreamExt, stream, try_join};

use self::known::Handles;
pub use self::known::KnownHandles;
pub use self::request::Release;
#[doc(hidden)]
pub use self::unfinished::{EarlierReleases, HandleProgress, HandleVersion, UnfinishedHandle};
use crate::block::{Block, BlockError, BlockRelease, ReleaseOption, Released, Stale};
use crate::block_index::BlockIndex;
use crate::clock::{Clock, round_up};
use crate::cold::write_or_delete;
pub use crate::compat::release::*;
#[doc(hidden)]
pub use crate::error::chain;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{BlockKind, Config, HandleKind, PoolKind};
use crate::modify::{Change, ModifyError, RETRIES, modify_from};
use crate::pools::expected_block;
use crate::store::Datastore;
use crate::store::{Freshness, Row, StoreError, Table, Uid};
use crate::{Error, ErrorClass, Ipam, Time, TimeDelta};

/// Result of a release for one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The address was released.
    Released,
    /// The address was already free or in its cooldown.
    AlreadyFree,
    /// The allocation has changed since the caller read it. Read it again before deciding again.
    #[doc(alias = "ErrorBadSequenceNumber")]
    Stale(Stale),
    /// The block could not be changed. Nothing was written.
    Failed(Error),
    /// The outcome is unknown: the write may have taken effect.
    Unknown(StoreError),
}

/// Result of a release of several addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "each address has its own outcome, and all of them may have failed"]
pub struct ReleaseReport {
    /// Result for each address.
    pub outcomes: BTreeMap<IpAddr, Outcome>,
    /// Handles whose count could not be lowered, with the reason. Index repair corrects the counts
    /// later.
    pub handles_behind: Vec<(HandleId, String)>,
    /// Empty blocks whose pool no longer selects their node, but which could not be released. The
    /// next release or assignment tries again.
    pub blocks_kept: Vec<(BlockCidr, Error)>,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    async fn release_all_of(
        &self,
        releases: &[Release],
        known: &mut KnownHandles,
        earlier: Option<&EarlierReleases<'_>>,
    ) -> Result<(ReleaseReport, Vec<UnfinishedHandle>), Error> {
        let is_resumable = earlier.is_some();
        let (config, pools) = try_join!(
            self.get_config(),
            self.list::<PoolKind>((), Freshness::Cached)
        )?;
        let mut report = ReleaseReport::default();
        let by_block = self.group_by_block(releases, &pools, &mut report).await?;
        let mut known = self.known_handles(releases, known).await;
        if is_resumable {
            // They are read again, by name.
            known.retain(|_, read| unanswered(read).is_none());
        }
        let writes = by_block.into_iter().map(|(cidr, request)| {
            self.release_in_block(cidr, request, &config, &known, is_resumable)
        });
        let results: Vec<BlockResult> = stream::iter(writes)
            .buffered(self.in_flight)
            .collect()
            .await;
        let mut decrements = Decrements::new();
        let mut changed = Vec::new();
        for result in results {
            report.outcomes.extend(result.outcomes);
            let Some(write) = result.write else {
                continue;
            };
            if write.is_answered {
                changed.push((write.block, write.owner.clone()));
            }
            if write.is_answered || is_resumable {
                let row_of = |handle: &HandleId| result.rows.get(handle).or(known.get(handle));
                add_decrements(&mut decrements, &write, row_of, &mut report);
            }
        }
        let unfinished = self
            .decrement_handles(decrements, earlier, &mut report)
            .await;
        report.blocks_kept = self.release_deselected_blocks(changed, &pools).await;
        Ok((report, unfinished))
    }

    /// Lowers the counts of handles, several at once. Reports and returns those that stay too high.
    async fn decrement_handles(
        &self,
        decrements: Decrements,
        earlier: Option<&EarlierReleases<'_>>,
        report: &mut ReleaseReport,
    ) -> Vec<UnfinishedHandle> {
        let writes = decrements.into_values().map(|handle| async move {
            // A write would end the revision from which the other addresses must be subtracted.
            let has_others = earlier
                .and_then(|earlier| earlier.get(&handle.version()))
                .is_some_and(|earlier| !earlier.addresses().is_subset(&handle.addresses()));
            let error = match handle.certain_counts() {
                Some(counts) if !has_others => self.decrement_handle(handle.row(), &counts).await,
                _ => {
                    let why = "the outcome of the release is unknown".into();
                    Some((handle.id().clone(), why))
                }
            };
            error.map(|error| (error, handle))
        });
        let failures: Vec<_> = stream::iter(writes)
            .buffered(self.in_flight)
            .collect()
            .await;
        let (errors, unfinished): (Vec<_>, _) = failures.into_iter().flatten().unzip();
        report.handles_behind.extend(errors);
        unfinished
    }

    /// Returns the rows of the affected handles as they are before the release.
    async fn known_handles(&self, releases: &[Release], known: &mut KnownHandles) -> Handles {
        if known.wants_list(releases) {
            match Table::<HandleKind>::list(&self.store, &(), Freshness::Latest).await {
                Ok(list) => known.learn(list, releases),
                Err(e) => {
                    return releases
                        .iter()
                        .filter_map(Release::handle)
                        .map(|h| (h.clone(), Err(e.clone())))
                        .collect();
                }
            }
        }
        let mut handles = known.take(releases);
        let rest: BTreeSet<HandleId> = releases
            .iter()
            .filter_map(Release::handle)
            .filter(|h| !handles.contains_key(*h))
            .cloned()
            .collect();
        handles.extend(self.read_handles(rest).await);
        handles
    }

    async fn read_handles(&self, handles: impl IntoIterator<Item = HandleId>) -> Handles {
        let read = |handle: HandleId| async move {
            let row = Table::<HandleKind>::get(&self.store, &handle).await;
            (handle, row)
        };
        stream::iter(handles)
            .map(read)
            .buffered(self.in_flight)
            .collect()
            .await
    }

    /// Groups releases by block. Addresses that are in no known block get their outcome in
    /// `report`.
    async fn group_by_block(
        &self,
        releases: &[Release],
        pools: &[Row<PoolKind>],
        report: &mut ReleaseReport,
    ) -> Result<BTreeMap<BlockCidr, BlockRequest>, Error> {
        let mut by_block = BTreeMap::<_, BlockRequest>::new();
        let unplaced: BTreeSet<IpAddr> = releases
            .iter()
            .filter(|r| r.block.is_none())
            .map(Release::ip)
            .collect();
        let Located {
            blocks,
            mut rows,
            missing,
        } = self.locate(&unplaced, pools).await?;
        for release in releases {
            let ip = release.ip();
            let Some(block) = release.block.or_else(|| blocks.get(&ip).copied()) else {
                report.outcomes.insert(ip, missing.clone());
                continue;
            };
            let request = by_block.entry(block).or_default();
            request.options.push(release.option.clone());
            if request.row.is_none() {
                request.row = rows.remove(&block);
            }
        }
        Ok(by_block)
    }

    /// Returns the block of each address, as computed from the pools, and the blocks that were
    /// read. If one of these blocks does not exist, for example because the block size of the pool
    /// was changed, the blocks are searched for among all blocks.
    async fn locate(
        &self,
        ips: &BTreeSet<IpAddr>,
        pools: &[Row<PoolKind>],
    ) -> Result<Located, Error> {
        let computed: BTreeMap<IpAddr, BlockCidr> = ips
            .iter()
            .filter_map(|ip| Some((*ip, expected_block(*ip, pools)?)))
            .collect();
        let cidrs: BTreeSet<BlockCidr> = computed.values().copied().collect();
        let mut all_exist = computed.len() == ips.len();
        let mut rows = BTreeMap::new();
        for row in self.read_blocks(cidrs.into_iter()).await {
            match row {
                Ok(Some(row)) => drop(rows.insert(row.key, row)),
                Ok(None) => all_exist = false,
                // The release from a block that cannot be decoded fails later, without the others.
                Err(StoreError::Undecodable(_)) => {}
                Err(e) => return Err(e.into()),
            }
        }
        if all_exist {
            return Ok(Located {
                blocks: computed,
                rows,
                missing: Outcome::AlreadyFree,
            });
        }
        let blocks: BlockIndex = self.list::<BlockKind>((), Freshness::Latest).await?.into();
        let found = ips
            .iter()
            .filter_map(|ip| Some((*ip, blocks.containing(*ip)?)));
        // The missing addresses may be in a block that cannot be decoded.
        let missing = blocks.unplaced().map_or(Outcome::AlreadyFree, |object| {
            Outcome::Failed(Error::UnplacedBlock(object.into()))
        });
        Ok(Located {
            blocks: found.collect(),
            rows,
            missing,
        })
    }

    /// Releases addresses of one block. The block is written only after the rows of all affected
    /// handles have been read.
    async fn release_in_block(
        &self,
        cidr: BlockCidr,
        request: BlockRequest,
        config: &Config,
        known: &Handles,
        is_resumable: bool,
    ) -> BlockResult {
        let options = request.options;
        let mut read_block = request.row;
        let mut rows: Handles = BTreeMap::new();
        for _ in 0..RETRIES {
            let is_read =
                |handle: &HandleId| known.contains_key(handle) || rows.contains_key(handle);
            let mut write = None;
            let decide = |row: Option<&Row<BlockKind>>| {
                let change = self.decide_release(row, &options, config, is_read)?;
                write = row.and_then(|row| BlockWrite::new(row, &change));
                Ok(change)
            };
            match modify_from(&self.store, &cidr, read_block.take(), decide).await {
                Err(ModifyError::Own(AttemptError::Unread(handles))) => {
                    rows.extend(self.read_handles(handles).await)
                }
                done => return block_result(&options, done, write, rows),
            }
            if is_resumable && let Some(e) = rows.values().find_map(unanswered) {
                return block_result(&options, Err(ModifyError::Read(e.clone())), None, rows);
            }
        }
        block_result(&options, Err(ModifyError::TooManyRetries), None, rows)
    }

    /// Frees the addresses whose cooldown is over, so that they precede those of a release in the
    /// queue. Returns the time and the cooldown for that release. The time is rounded up, and so
    /// must end no cooldown.
    fn prepare_release(&self, block: &mut Block, config: &Config) -> (Time, Option<TimeDelta>) {
        let now = self.clock.now();
        let cooldown = self.frees_after(config);
        block.collect(now, cooldown);
        (round_up(now), cooldown.filter(TimeDelta::is_zero))
    }

    /// Releases addresses in a copy of a block, and decides whether and how the copy is stored.
    fn decide_release(
        &self,
        row: Option<&Row<BlockKind>>,
        options: &[ReleaseOption],
        config: &Config,
        is_read: impl Fn(&HandleId) -> bool,
    ) -> Result<Change<Block, Attempt>, AttemptError> {
        let Some(row) = row else {
            return Ok(Change::Keep(Attempt::NoBlock));
        };
        let mut block = row.value.clone();
        let (since, cooldown) = self.prepare_release(&mut block, config);
        let out = block.release(options, since, cooldown)?;
        if out
            .results
            .iter()
            .all(|(_, result)| *result != Released::Yes)
        {
            return Ok(Change::Keep(Attempt::Nothing(out)));
        }
        let unread: Vec<HandleId> = out
            .counts
            .keys()
            .filter(|handle| !is_read(handle))
            .cloned()
            .collect();
        if !unread.is_empty() {
            return Err(AttemptError::Unread(unread));
        }
        Ok(write_or_delete(block, |_| Attempt::Wrote(out)))
    }
}

/// Blocks of the addresses to release.
struct Located {
    blocks: BTreeMap<IpAddr, BlockCidr>,
    /// Blocks that were read.
    rows: BTreeMap<BlockCidr, Row<BlockKind>>,
    /// Result for the addresses that are in no known block.
    missing: Outcome,
}

/// The addresses to release from one block, and the block if this call has read it already.
#[derive(Debug, Default)]
struct BlockRequest {
    options: Vec<ReleaseOption>,
    row: Option<Row<BlockKind>>,
}

/// Returns the error of a read that may succeed when it is repeated.
fn unanswered<T>(read: &Result<T, StoreError>) -> Option<&StoreError> {
    let error = read.as_ref().err()?;
    (error.class() == ErrorClass::Unavailable).then_some(error)
}

/// Result of a release in one block.
struct BlockResult {
    outcomes: Vec<(IpAddr, Outcome)>,
    /// The write, if it has or may have taken effect.
    write: Option<BlockWrite>,
    /// The rows of those handles that had to be read for this block.
    rows: Handles,
}

/// A write that releases addresses of a block.
struct BlockWrite {
    block: BlockCidr,
    owner: Option<Owner>,
    /// The addresses by the handle that counts them.
    released: BTreeMap<HandleId, Vec<IpAddr>>,
    deletes_block: bool,
    /// Whether the store has confirmed the write.
    is_answered: bool,
}

impl BlockWrite {
    /// Describes a change of the block `before`; `None` if nothing is written.
    fn new(before: &Row<BlockKind>, change: &Change<Block, Attempt>) -> Option<Self> {
        let (Change::Write(_, Attempt::Wrote(out)) | Change::Delete(Attempt::Wrote(out))) = change
        else {
            return None;
        };
        let mut released = BTreeMap::<_, Vec<_>>::new();
        for (ip, result) in &out.results {
            if *result == Released::Yes
                && let Ok(entry) = before.value.attributes_of(*ip)
                && let Some(handle) = entry.handle.as_deref().map(HandleId::new)
                && out.counts.contains_key(&handle)
            {
                released.entry(handle).or_default().push(*ip);
            }
        }
        Some(Self {
            block: before.key,
            owner: before.value.owner(),
            released,
            deletes_block: matches!(change, Change::Delete(_)),
            is_answered: false,
        })
    }
}

/// What to subtract from each row of a handle.
type Decrements = BTreeMap<(HandleId, Uid), UnfinishedHandle>;

/// Adds the addresses that were released in a block to what is subtracted from their handles.
/// `row_of` returns a row as read before the release. Reports the handles whose rows could not be
/// read.
fn add_decrements<'a>(
    decrements: &mut Decrements,
    write: &BlockWrite,
    row_of: impl Fn(&HandleId) -> Option<&'a Result<Option<Row<HandleKind>>, StoreError>>,
    report: &mut ReleaseReport,
) {
    for (handle, ips) in &write.released {
        let handle = handle.clone();
        match row_of(&handle) {
            Some(Ok(Some(row))) => decrements
                .entry((handle, row.uid.clone()))
                .or_insert_with(|| UnfinishedHandle::new(row.clone()))
                .add(write, ips.clone()),
            // A handle without a row has no count to lower.
            Some(Ok(None)) => {}
            Some(Err(e)) => report.handles_behind.push((handle, chain(e))),
            None => {
                let why = "its IPAMHandle object was not read".into();
                report.handles_behind.push((handle, why));
            }
        }
    }
}

/// Result of an attempt to release addresses in a block.
enum Attempt {
    NoBlock,
    Nothing(BlockRelease),
    Wrote(BlockRelease),
}

/// Reason why an attempt released nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum AttemptError {
    /// The rows of these handles must be read before the release.
    #[error("the IPAMHandle objects have not been read")]
    Unread(Vec<HandleId>),
    /// The block refused the release.
    #[error(transparent)]
    Block(#[from] BlockError),
}

impl From<AttemptError> for Error {
    fn from(e: AttemptError) -> Self {
        match e {
            AttemptError::Block(e) => e.into(),
            // Never reached: the release reads the missing rows and tries again.
            AttemptError::Unread(_) => Self::TooManyRetries,
        }
    }
}

/// Converts the result of an attempt. `write` is its last write, and `rows` are the handles that
/// were read for it.
fn block_result(
    options: &[ReleaseOption],
    done: Result<Attempt, ModifyError<AttemptError>>,
    write: Option<BlockWrite>,
    rows: Handles,
) -> BlockResult {
    let for_all = |outcome: Outcome| options.iter().map(|o| (o.ip, outcome.clone())).collect();
    let outcomes_of = |results: Vec<(IpAddr, Released)>| {
        results.into_iter().map(|(ip, r)| (ip, r.into())).collect()
    };
    let answered = |write| BlockWrite {
        is_answered: true,
        ..write
    };
    let (outcomes, write) = match done {
        Ok(Attempt::NoBlock) => (for_all(Outcome::AlreadyFree), None),
        Ok(Attempt::Nothing(out)) => (outcomes_of(out.results), None),
        Ok(Attempt::Wrote(out)) => (outcomes_of(out.results), write.map(answered)),
        Err(ModifyError::Unknown(e)) => (for_all(Outcome::Unknown(e)), write),
        Err(e) => (for_all(Outcome::Failed(e.into())), None),
    };
    BlockResult {
        outcomes,
        write,
        rows,
    }
}

impl From<Released> for Outcome {
    fn from(released: Released) -> Self {
        match released {
            Released::Yes => Outcome::Released,
            Released::AlreadyFree => Outcome::AlreadyFree,
            Released::Stale(stale) => Outcome::Stale(stale),
        }
    }
}
