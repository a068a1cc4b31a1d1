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

mod by_handle;
mod known;
mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::{StreamExt, stream, try_join};

use self::known::Handles;
pub use self::known::KnownHandles;
pub use self::request::Release;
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
use crate::{Error, Ipam, Time, TimeDelta};

/// Result of a release for one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The address was released.
    Released,
    /// The address was already free or in its cooldown.
    AlreadyFree,
    /// The allocation has changed since the caller read it. Read it again before deciding again.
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
    /// Releases addresses.
    ///
    /// Each address has its own result: a stale allocation or a failing block does not stop the
    /// release of the others.
    ///
    /// # Errors
    /// The configuration, the pools or the blocks could not be read. Errors are returned only
    /// before the first write; later failures are part of the report.
    pub async fn release_ips(&self, releases: &[Release]) -> Result<ReleaseReport, Error> {
        self.release_ips_with_handles(releases, &mut KnownHandles::default())
            .await
    }

    /// Releases addresses like [`Ipam::release_ips`], and caches the handle objects in `known`. To
    /// release many addresses in batches with fewer reads, pass the same `known` to each call.
    ///
    /// # Errors
    /// Those of [`Ipam::release_ips`].
    pub async fn release_ips_with_handles(
        &self,
        releases: &[Release],
        known: &mut KnownHandles,
    ) -> Result<ReleaseReport, Error> {
        let (config, pools) = try_join!(
            self.get_config(),
            self.list::<PoolKind>((), Freshness::Cached)
        )?;
        let mut report = ReleaseReport::default();
        let by_block = self.group_by_block(releases, &pools, &mut report).await?;
        let known = self.known_handles(releases, known).await;
        let writes = by_block
            .into_iter()
            .map(|(cidr, request)| self.release_in_block(cidr, request, &config, &known));
        let results: Vec<BlockResult> = stream::iter(writes)
            .buffered(self.in_flight)
            .collect()
            .await;
        let mut decrements = Decrements::new();
        let mut changed = Vec::new();
        for result in results {
            report.outcomes.extend(result.outcomes);
            if let Some(BlockWrite {
                counted,
                owner,
                rows,
            }) = result.released
            {
                changed.push((result.cidr, owner));
                let row_of = |handle: &HandleId| rows.get(handle).or_else(|| known.get(handle));
                add_decrements(&mut decrements, result.cidr, counted, row_of, &mut report);
            }
        }
        self.decrement_handles(decrements, &mut report).await;
        report.blocks_kept = self.release_deselected_blocks(changed, &pools).await;
        Ok(report)
    }

    /// Lowers the counts of handles, several at once, and reports those that stay too high.
    async fn decrement_handles(&self, decrements: Decrements, report: &mut ReleaseReport) {
        let writes = decrements
            .into_values()
            .map(|HandleDecrement { row, counts }| async move {
                self.decrement_handle(&row, &counts).await
            });
        let count_errors: Vec<_> = stream::iter(writes)
            .buffered(self.in_flight)
            .collect()
            .await;
        report
            .handles_behind
            .extend(count_errors.into_iter().flatten());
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
    ) -> BlockResult {
        let options = request.options;
        let mut read_block = request.row;
        let mut rows: Handles = BTreeMap::new();
        for _ in 0..RETRIES {
            let is_read =
                |handle: &HandleId| known.contains_key(handle) || rows.contains_key(handle);
            let decide =
                |row: Option<&Row<BlockKind>>| self.decide_release(row, &options, config, is_read);
            match modify_from(&self.store, &cidr, read_block.take(), decide).await {
                Err(ModifyError::Own(AttemptError::Unread(handles))) => {
                    rows.extend(self.read_handles(handles).await)
                }
                done => return block_result(cidr, &options, done, rows),
            }
        }
        block_result(cidr, &options, Err(ModifyError::TooManyRetries), rows)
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
        let owner = block.owner();
        Ok(write_or_delete(block, |_| Attempt::Wrote(out, owner)))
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

/// Result of a release in one block.
struct BlockResult {
    cidr: BlockCidr,
    outcomes: Vec<(IpAddr, Outcome)>,
    released: Option<BlockWrite>,
}

/// A block that was written: the number of released addresses per handle, the owner of the block,
/// and the rows of those handles that had to be read for this block.
struct BlockWrite {
    counted: BTreeMap<HandleId, i64>,
    owner: Option<Owner>,
    rows: Handles,
}

/// Counts to subtract from a handle, and its row as read before the release.
struct HandleDecrement {
    row: Row<HandleKind>,
    counts: Vec<(BlockCidr, i64)>,
}

/// What to subtract from each row of a handle.
type Decrements = BTreeMap<(HandleId, Uid), HandleDecrement>;

/// Adds the addresses that were released in a block to what is subtracted from their handles.
/// `row_of` returns a row as read before the release. Reports the handles whose rows could not be
/// read.
fn add_decrements<'a>(
    decrements: &mut Decrements,
    cidr: BlockCidr,
    released: BTreeMap<HandleId, i64>,
    row_of: impl Fn(&HandleId) -> Option<&'a Result<Option<Row<HandleKind>>, StoreError>>,
    report: &mut ReleaseReport,
) {
    for (handle, count) in released {
        match row_of(&handle) {
            Some(Ok(Some(row))) => {
                let key = (handle, row.uid.clone());
                let decrement = decrements.entry(key).or_insert_with(|| HandleDecrement {
                    row: row.clone(),
                    counts: Vec::new(),
                });
                decrement.counts.push((cidr, count));
            }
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
    Wrote(BlockRelease, Option<Owner>),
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

/// Converts the result of an attempt. `rows` are the handles that were read for it.
fn block_result(
    cidr: BlockCidr,
    options: &[ReleaseOption],
    done: Result<Attempt, ModifyError<AttemptError>>,
    rows: Handles,
) -> BlockResult {
    let for_all = |outcome: Outcome| options.iter().map(|o| (o.ip, outcome.clone())).collect();
    let outcomes_of = |results: Vec<(IpAddr, Released)>| {
        results.into_iter().map(|(ip, r)| (ip, r.into())).collect()
    };
    let mut released = None;
    let outcomes = match done {
        Ok(Attempt::NoBlock) => for_all(Outcome::AlreadyFree),
        Ok(Attempt::Nothing(out)) => outcomes_of(out.results),
        Ok(Attempt::Wrote(BlockRelease { results, counts }, owner)) => {
            released = Some(BlockWrite {
                counted: counts,
                owner,
                rows,
            });
            outcomes_of(results)
        }
        Err(ModifyError::Unknown(e)) => for_all(Outcome::Unknown(e)),
        Err(e) => for_all(Outcome::Failed(e.into())),
    };
    BlockResult {
        cidr,
        outcomes,
        released,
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
