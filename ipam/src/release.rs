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

mod known;
mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;

use futures::{StreamExt, stream, try_join};
use ipam_accounting::facts::sanitise;

use self::known::Handles;
pub use self::known::KnownHandles;
pub use self::request::Release;
use crate::block::{BlockError, BlockRelease, ReleaseOption, Released, Stale};
use crate::block_index::BlockIndex;
use crate::clock::{Clock, round_up};
use crate::cold::put_back;
pub use crate::compat::release::*;
#[doc(hidden)]
pub use crate::error::chain;
use crate::handles::HandleRelease;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{BlockKind, Config, HandleKind, PoolKind};
use crate::modify::{Change, ModifyError, RETRIES, modify, modify_from};
use crate::pools::expected_block;
use crate::store::Datastore;
use crate::store::{Freshness, Row, StoreError, Table, Uid};
use crate::{Error, ErrorClass, Ipam};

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

    /// Works like [`Ipam::release_ips`], but reuses the rows of handles in `known`. For callers
    /// that release many addresses in several calls.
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
        let (by_block, nowhere) = self.group_by_block(releases, &pools).await?;
        report.outcomes.extend(nowhere);
        let known = self.known_handles(releases, known).await;
        let works = by_block
            .into_iter()
            .map(|(cidr, there)| self.release_in_block(cidr, there, &config, &known));
        let done: Vec<BlockResult> = stream::iter(works).buffered(self.in_flight).collect().await;
        let mut decrements: BTreeMap<(HandleId, Uid), HandleDecrement> = BTreeMap::new();
        let mut changed = Vec::new();
        for BlockResult {
            cidr,
            outcomes,
            released,
        } in done
        {
            report.outcomes.extend(outcomes);
            let Some(BlockWrite {
                counted,
                owner,
                mut rows,
            }) = released
            else {
                continue;
            };
            changed.push((cidr, owner));
            for (handle, n) in counted {
                match rows.remove(&handle) {
                    Some(Ok(Some(row))) => {
                        let key = (handle, row.uid.clone());
                        decrements
                            .entry(key)
                            .or_insert_with(|| HandleDecrement {
                                row,
                                counts: Vec::new(),
                            })
                            .counts
                            .push((cidr, n));
                    }
                    // A handle without a row has no count to lower.
                    Some(Ok(None)) => {}
                    Some(Err(e)) => report.handles_behind.push((handle, chain(&e))),
                    None => report
                        .handles_behind
                        .push((handle, "its IPAMHandle object was not read".into())),
                }
            }
        }
        let works = decrements
            .into_values()
            .map(|HandleDecrement { row, counts }| async move {
                self.decrement_handle(&row, &counts).await
            });
        let count_errors: Vec<_> = stream::iter(works).buffered(self.in_flight).collect().await;
        report
            .handles_behind
            .extend(count_errors.into_iter().flatten());
        report.blocks_kept = self.keep_consistent(changed, &pools).await;
        Ok(report)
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
            (
                handle.clone(),
                Table::<HandleKind>::get(&self.store, &handle).await,
            )
        };
        stream::iter(handles)
            .map(read)
            .buffered(self.in_flight)
            .collect()
            .await
    }

    async fn group_by_block(
        &self,
        releases: &[Release],
        pools: &[Row<PoolKind>],
    ) -> Result<(BTreeMap<BlockCidr, BlockRequest>, Vec<(IpAddr, Outcome)>), Error> {
        let mut by_block = BTreeMap::<_, BlockRequest>::new();
        let mut nowhere = Vec::new();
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
        for r in releases {
            match r.block.or_else(|| blocks.get(&r.option.ip).copied()) {
                Some(block) => {
                    let there = by_block.entry(block).or_default();
                    there.options.push(r.option.clone());
                    there.row = there.row.take().or_else(|| rows.remove(&block));
                }
                None => nowhere.push((r.option.ip, missing.clone())),
            }
        }
        Ok((by_block, nowhere))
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

    async fn release_in_block(
        &self,
        cidr: BlockCidr,
        BlockRequest {
            options,
            row: mut block,
        }: BlockRequest,
        config: &Config,
        known: &Handles,
    ) -> BlockResult {
        let mut rows: Handles = BTreeMap::new();
        for _ in 0..RETRIES {
            let first = block.take();
            let done =
                modify_from::<BlockKind, _, _, AttemptError, _>(&self.store, &cidr, first, |row| {
                    let Some(row) = row else {
                        return Ok(Change::Keep(Attempt::NoBlock));
                    };
                    let mut block = row.value.clone();
                    let now = self.clock.now();
                    let out = block.release(&options, round_up(now), self.frees_after(config))?;
                    if out.results.iter().all(|(_, r)| *r != Released::Yes) {
                        return Ok(Change::Keep(Attempt::Nothing(out)));
                    }
                    let unread: Vec<HandleId> = out
                        .counts
                        .keys()
                        .filter(|h| !known.contains_key(*h) && !rows.contains_key(*h))
                        .cloned()
                        .collect();
                    if !unread.is_empty() {
                        return Err(AttemptError::Unread(unread));
                    }
                    let owner = block.owner();
                    Ok(put_back(block, |_| Attempt::Wrote(out, owner)))
                });
            match done.await {
                Err(ModifyError::Own(AttemptError::Unread(handles))) => {
                    rows.extend(self.read_handles(handles).await)
                }
                done => {
                    return block_result(cidr, &options, done, |h| {
                        rows.remove(h).or_else(|| known.get(h).cloned())
                    });
                }
            }
        }
        block_result(cidr, &options, Err(ModifyError::TooManyRetries), |_| None)
    }

    /// Releases all addresses of a handle.
    ///
    /// The handle is deleted with its last address, or if none of its blocks exists any more. Other
    /// entries of the handle that refer to missing blocks are left to index repair.
    ///
    /// # Errors
    /// The handle does not exist, the datastore could not be read, or a block could not be changed
    /// ([`Error::InBlock`]). In the last case, the addresses in the other blocks are still
    /// released, and [`Error::Release`] lists them.
    pub async fn release_by_handle(&self, handle: &HandleId) -> Result<HandleRelease, Error> {
        let (config, pools, row) = try_join!(
            self.get_config(),
            self.list::<PoolKind>((), Freshness::Cached),
            async { Ok(Table::<HandleKind>::get(&self.store, handle).await?) }
        )?;
        let row = row
            .filter(|r| sanitise(&r.value.id) == handle.as_str())
            .ok_or_else(|| Error::HandleNotFound(handle.clone()))?;
        let mut ips = Vec::new();
        let mut counts = Vec::new();
        let mut gone = false;
        let mut failed = None;
        let mut changed = Vec::new();
        for &cidr in row.value.blocks.keys() {
            let released = modify::<BlockKind, _, _, Infallible, _>(&self.store, &cidr, |row| {
                let Some(row) = row else {
                    return Ok(Change::Keep(None));
                };
                let mut block = row.value.clone();
                let now = round_up(self.clock.now());
                let released =
                    block.release_by_handle(handle, None, now, self.frees_after(&config));
                let owner = block.owner();
                Ok(if released.is_empty() {
                    Change::Keep(Some((released, None)))
                } else {
                    put_back(block, |_| Some((released, owner)))
                })
            });
            match released.await {
                Ok(Some((released, owner))) => {
                    // A block without addresses of the handle keeps its entry, which index repair
                    // corrects.
                    let n = released.len() as i64;
                    counts.extend((n > 0).then_some((cidr, n)));
                    ips.extend(released);
                    changed.push((cidr, owner));
                }
                Ok(None) => gone = true,
                Err(e) => {
                    let e = Error::InBlock(cidr, Box::new(e.into()));
                    // The first error, or one after which the state is unknown.
                    if failed.is_none() || e.class() == ErrorClass::UnknownOutcome {
                        failed = Some(e);
                    }
                }
            }
        }
        let count_error = if counts.is_empty() {
            None
        } else {
            self.decrement_handle(&row, &counts).await
        };
        if gone {
            self.drop_if_gone(handle).await;
        }
        let done = HandleRelease {
            ips,
            behind: count_error.map(|(_, why)| why),
            blocks_kept: self.keep_consistent(changed, &pools).await,
        };
        match failed {
            None => Ok(done),
            Some(e) if done.ips.is_empty() => Err(e),
            Some(e) => Err(Error::Release(done, Box::new(e))),
        }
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
/// and the rows of the handles as read before the release.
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

fn block_result(
    cidr: BlockCidr,
    options: &[ReleaseOption],
    done: Result<Attempt, ModifyError<AttemptError>>,
    mut row: impl FnMut(&HandleId) -> Option<Result<Option<Row<HandleKind>>, StoreError>>,
) -> BlockResult {
    let all = |outcome: Outcome| options.iter().map(|o| (o.ip, outcome.clone())).collect();
    let outcomes_of = |results: Vec<(IpAddr, Released)>| {
        results.into_iter().map(|(ip, r)| (ip, r.into())).collect()
    };
    let (outcomes, released) = match done {
        Ok(Attempt::NoBlock) => (all(Outcome::AlreadyFree), None),
        Ok(Attempt::Nothing(out)) => (outcomes_of(out.results), None),
        Ok(Attempt::Wrote(BlockRelease { results, counts }, owner)) => {
            let rows = counts
                .keys()
                .filter_map(|h| Some((h.clone(), row(h)?)))
                .collect();
            (
                outcomes_of(results),
                Some(BlockWrite {
                    counted: counts,
                    owner,
                    rows,
                }),
            )
        }
        Err(ModifyError::Unknown(e)) => (all(Outcome::Unknown(e)), None),
        Err(e) => (all(Outcome::Failed(e.into())), None),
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
