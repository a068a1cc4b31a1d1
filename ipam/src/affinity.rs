//! Claims and releases block affinities.
//!
//! Releasing an affinity releases no address of a workload or tunnel. An empty block is deleted,
//! even if it holds the reserved addresses of a Windows host. A block that has addresses loses its
//! owner, unless the caller requires the block to be empty.
//!
//! # Which method to use
//!
//! Start with [`Ipam::release_host`], with `must_be_empty` set to `true`. The node then keeps
//! every block that has addresses.
//!
//! | Method | Releases | Blocks that have addresses |
//! |---|---|---|
//! | [`Ipam::release_host`] | all blocks of a node | depends on `must_be_empty` |
//! | [`Ipam::remove_host`] | all blocks of a deleted node | lose their owner |
//! | [`Ipam::release_affinity`] | the blocks of a node within a CIDR | depends on `must_be_empty` |
//! | [`Ipam::release_pool_affinities`] | the blocks of all owners within a CIDR | lose their owner |
//! | [`Ipam::release_block_affinity`] | one block of any owner, without retries | depends on [`ReleaseConditions`] |

mod by_cidr;

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};

pub use self::by_cidr::ClaimedBlocks;
use crate::block::Block;
use crate::block_index::BlockIndex;
use crate::clock::Clock;
pub use crate::compat::affinity::*;
use crate::ids::{BlockCidr, Owner, check_host};
use crate::model::{Affinity, AffinityKind, AffinitySelection, AffinityState, BlockKind, Config};
use crate::modify::RETRIES;
use crate::store::Datastore;
use crate::store::{Freshness, Listing, Revision, Row, StoreError, Table, UndecodableObject};
use crate::{Error, ErrorClass, Ipam};

/// Conditions for releasing the affinity of a block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReleaseConditions {
    /// The block must hold no addresses except host reservations. Cooling addresses count as held.
    pub must_be_empty: bool,
    /// Expected sequence number of the block; `None` accepts any.
    pub seq: Option<i64>,
    /// Expected revision of the affinity; `None` accepts any. If set, the release also fails if the
    /// owner has the block, even a half-deleted one, so only an affinity without a block is released.
    /// A concurrent claim cannot be missed: it either rewrites the affinity or has created the block.
    pub row: Option<Revision>,
}

/// Result of releasing the affinity of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AffinityRelease {
    /// The block and its affinity were deleted.
    Block,
    /// The block holds addresses and was kept without an owner; the affinity was deleted.
    Ownership,
    /// There was an affinity without a block; it was deleted.
    Row,
    /// The owner had neither an affinity nor the block.
    Nothing,
    /// The block does not belong to this owner; any affinity of this owner for the block was
    /// deleted.
    NotOurs,
}

/// Result of releasing the blocks of a host.
#[derive(Clone, Debug, Default)]
#[must_use = "each block has its own result: ask `complete` whether all were released"]
pub struct HostRelease {
    /// Result for each block.
    pub blocks: Vec<(BlockCidr, Result<AffinityRelease, Error>)>,
    /// Affinities that cannot be decoded and may belong to the host. They were left alone.
    pub undecodable: Vec<UndecodableObject>,
}

impl HostRelease {
    /// Returns whether every block that is known to be the host's was released, and no affinity is
    /// left that may be the host's. The owner of a block that cannot be decoded is known only if
    /// there is an affinity for the block.
    pub fn complete(&self) -> bool {
        self.undecodable.is_empty() && self.blocks.iter().all(|(_, done)| done.is_ok())
    }
}

/// Affinities and blocks to release.
struct Holdings {
    /// By owner and block. `None` stands for a block without an affinity.
    affinities: BTreeMap<(Owner, BlockCidr), Option<Row<AffinityKind>>>,
    /// All blocks, as read after the affinities.
    blocks: BlockIndex,
}

/// Result of the release for each block.
type BlockResults = Vec<(BlockCidr, Result<AffinityRelease, Error>)>;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Releases the affinity of one block: marks the affinity as `pendingDeletion`, deletes the
    /// block or removes its owner, then deletes the affinity. Makes one attempt only; a lost race
    /// is [`Error::Conflict`]. If the process stops in between, the affinity remains and the next
    /// attempt finishes the release.
    ///
    /// After [`Error::NotEmpty`], the owner has the block as before. After [`Error::Conflict`], either
    /// that holds, or the block is released and only the affinity, which another client has changed,
    /// is left. If the outcome of the block's deletion is unknown, the affinity stays marked.
    ///
    /// To release several blocks, start with [`Self::release_host`]. The module
    /// [`affinity`](crate::affinity) compares the methods.
    ///
    /// # Errors
    /// * [`Error::NotEmpty`] if `conditions` require an empty block, and the block has addresses.
    /// * [`Error::Conflict`] if another condition does not hold, or if another client changed the
    ///   block or the affinity during the call. Read the block again before you decide again.
    /// * [`Error::Name`] if the name of the owner is invalid.
    /// * [`Error::InvalidConfig`] if the stored configuration is invalid.
    /// * [`Error::Store`] if a read failed or a write was refused.
    /// * [`Error::UnknownOutcome`] if a write may have taken effect.
    ///
    /// # Examples
    /// The node has the block 10.0.0.0/26, in which the handle `web` has an address. With
    /// `must_be_empty`, the node keeps the block until that address is released:
    ///
    /// ```
    /// use ipam::affinity::{AffinityRelease, ReleaseConditions};
    /// use ipam::{Error, HandleId, Owner};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # let ip = "10.0.0.7".parse()?;
    /// # ipam.assign_ip(&ipam::AssignIp::new(ip, "node-1").handle("web")).await?;
    /// let owner = Owner::Host("node-1".into());
    /// let block = "10.0.0.0/26".parse()?;
    /// let if_empty = ReleaseConditions { must_be_empty: true, ..Default::default() };
    /// let refused = ipam.release_block_affinity(&owner, block, if_empty.clone()).await;
    /// assert_eq!(refused, Err(Error::NotEmpty(block)));
    ///
    /// ipam.release_by_handle(&HandleId::new("web")).await?;
    /// let released = ipam.release_block_affinity(&owner, block, if_empty).await?;
    /// assert_eq!(released, AffinityRelease::Block);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "ReleaseBlockAffinity")]
    pub async fn release_block_affinity(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        conditions: ReleaseConditions,
    ) -> Result<AffinityRelease, Error> {
        check_host(owner.name())?;
        let key = (owner.clone(), cidr);
        let (config, row) = futures::try_join!(self.get_config(), async {
            Ok(Table::<AffinityKind>::get(&self.store, &key).await?)
        })?;
        // The block is read after the affinity: a claim in progress has either rewritten the
        // affinity or created the block.
        let block = Table::<BlockKind>::get(&self.store, &cidr).await?;
        self.release_read_affinity(&config, owner, &conditions, row, block)
            .await
    }

    /// Returns whether the block of an affinity is half deleted, and belongs to its owner. Calico's
    /// plugin finds such a block, and removes it, only through that affinity.
    async fn has_half_deleted_block(&self, row: &Row<AffinityKind>) -> Result<bool, Error> {
        let block = Table::<BlockKind>::half_deleted_row(&self.store, &row.cidr()).await?;
        Ok(block.is_some_and(|block| block.value.belongs_to(row.owner())))
    }

    /// Releases the affinity of a block that was read together with its affinity.
    async fn release_read_affinity(
        &self,
        config: &Config,
        owner: &Owner,
        conditions: &ReleaseConditions,
        row: Option<Row<AffinityKind>>,
        block: Option<Row<BlockKind>>,
    ) -> Result<AffinityRelease, Error> {
        if let (Some(expected), Some(row)) = (&conditions.row, &row)
            && *expected != row.revision
        {
            return Err(Error::Conflict);
        }
        let Some(block) = block else {
            if conditions.row.is_some()
                && let Some(row) = &row
                && self.has_half_deleted_block(row).await?
            {
                return Err(Error::Conflict);
            }
            return self.delete_affinity(row, AffinityRelease::Row).await;
        };
        let mut collected = block.value.clone();
        collected.collect(self.clock.now(), self.frees_after(config));
        // An empty block without an owner is deleted together with the affinity that still refers
        // to it.
        let leftover = block.value.affinity.is_none() && row.is_some() && collected.is_empty();
        if !leftover && block.value.affinity.as_deref() != Some(owner.to_string().as_str()) {
            return self.delete_affinity(row, AffinityRelease::NotOurs).await;
        }
        if conditions.seq.is_some_and(|seq| seq != block.value.seq)
            || (conditions.row.is_some() && !leftover)
        {
            return Err(Error::Conflict);
        }
        if conditions.must_be_empty && !collected.is_empty() {
            return Err(Error::NotEmpty(block.key));
        }
        let marked = match &row {
            Some(row) => match self.mark_pending_deletion(row.clone()).await {
                Err(e) if e.class() == ErrorClass::UnknownOutcome => {
                    self.unmark_if_marked(owner, row).await;
                    return Err(e);
                }
                marked => Some(marked?),
            },
            None => None,
        };
        let deleted_revision = collected.is_empty().then(|| block.revision.clone());
        match self.delete_or_disown_block(block, collected).await {
            Ok(done) => {
                self.delete_affinity(marked, done).await?;
                Ok(done)
            }
            Err(e) => {
                let in_doubt = deleted_revision.filter(|_| e.class() == ErrorClass::UnknownOutcome);
                if let (Some(before), Some(marked)) = (row, marked) {
                    self.unmark(owner, before, marked, in_doubt).await;
                }
                Err(e)
            }
        }
    }

    /// Gives a marked affinity its former state back, if the owner still has the block. Errors are
    /// ignored: an audit finds the affinity, and the next assignment from the block confirms it.
    ///
    /// While the block has the revision `in_doubt`, a deletion may still take effect. The mark then
    /// stays, because nobody removes a confirmed affinity, and its node would blackhole the range.
    async fn unmark(
        &self,
        owner: &Owner,
        before: Row<AffinityKind>,
        marked: Row<AffinityKind>,
        in_doubt: Option<Revision>,
    ) {
        if before.value == marked.value {
            return;
        }
        let block = Table::<BlockKind>::get(&self.store, &marked.cidr()).await;
        if let Ok(Some(block)) = block
            && block.value.belongs_to(owner)
            && Some(block.revision) != in_doubt
        {
            let row = Row {
                value: before.value,
                ..marked
            };
            drop(Table::<AffinityKind>::update(&self.store, row).await);
        }
    }

    /// Gives an affinity its former state back if a write of unknown outcome has marked it.
    async fn unmark_if_marked(&self, owner: &Owner, before: &Row<AffinityKind>) {
        let row = Table::<AffinityKind>::get(&self.store, &before.key).await;
        if let Ok(Some(row)) = row
            && row.uid == before.uid
            && row.value.state == AffinityState::PendingDeletion
        {
            self.unmark(owner, before.clone(), row, None).await;
        }
    }

    async fn mark_pending_deletion(
        &self,
        row: Row<AffinityKind>,
    ) -> Result<Row<AffinityKind>, Error> {
        if row.value.state == AffinityState::PendingDeletion {
            return Ok(row);
        }
        let value = Affinity {
            state: AffinityState::PendingDeletion,
            ..row.value.clone()
        };
        Table::<AffinityKind>::update(&self.store, Row { value, ..row })
            .await
            .map_err(Error::from_conditional_write_error)
    }

    async fn delete_or_disown_block(
        &self,
        row: Row<BlockKind>,
        collected: Block,
    ) -> Result<AffinityRelease, Error> {
        if collected.is_empty() {
            return match Table::<BlockKind>::delete(&self.store, &row).await {
                Ok(()) | Err(StoreError::Absent) => Ok(AffinityRelease::Block),
                Err(e) => Err(Error::from_conditional_write_error(e)),
            };
        }
        let value = Block {
            affinity: None,
            claim_time: None,
            seq: collected.next_seq(),
            ..collected
        };
        Table::<BlockKind>::update(&self.store, Row { value, ..row })
            .await
            .map_err(Error::from_conditional_write_error)?;
        Ok(AffinityRelease::Ownership)
    }

    async fn delete_affinity(
        &self,
        row: Option<Row<AffinityKind>>,
        done: AffinityRelease,
    ) -> Result<AffinityRelease, Error> {
        let Some(row) = row else {
            return Ok(if done == AffinityRelease::Row {
                AffinityRelease::Nothing
            } else {
                done
            });
        };
        match Table::<AffinityKind>::delete(&self.store, &row).await {
            Ok(()) | Err(StoreError::Absent) => Ok(done),
            Err(e) => Err(Error::from_conditional_write_error(e)),
        }
    }

    /// Releases all blocks of a host that no longer exists, whether they are empty or not. This is
    /// [`Self::release_host`] with `must_be_empty` set to `false`. The call does not check that the
    /// node was deleted.
    ///
    /// The host is a node. For the blocks of a virtual owner, such as that of load balancers, use
    /// [`Self::release_block_affinity`].
    ///
    /// # Errors
    /// See [`release_host`](Self::release_host).
    #[doc(alias = "RemoveIPAMHost")]
    pub async fn remove_host(&self, host: &str) -> Result<HostRelease, Error> {
        self.release_host(host, false).await
    }

    /// Releases every block and affinity of a host: those that its affinities name, in any state
    /// and with or without index labels, and those that name the host themselves. Continues after a
    /// failure and retries lost races. Start with this method; the module
    /// [`affinity`](crate::affinity) compares it with the others.
    ///
    /// An empty block is deleted. `must_be_empty` decides what happens to a block that has
    /// addresses. Addresses in their cooldown count, and host reservations do not.
    ///
    /// * With `true`, the host keeps the block. The result for that block is [`Error::NotEmpty`], so
    ///   [`HostRelease::complete`] returns `false`.
    /// * With `false`, **the block loses its owner**, even if pods still use its addresses. The
    ///   addresses stay allocated.
    ///
    /// The host is a node. For the blocks of a virtual owner, such as that of load balancers, use
    /// [`Self::release_block_affinity`].
    ///
    /// # Errors
    /// Returns an error if the host name is invalid, or if the configuration, affinities or blocks
    /// cannot be read; nothing was written then. Failures of single blocks are in the result.
    ///
    /// # Examples
    /// The node has an address in the block 10.0.0.0/26, and none in the block 10.0.0.64/26:
    ///
    /// ```
    /// use ipam::Error;
    /// use ipam::affinity::AffinityRelease;
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # let ip = "10.0.0.7".parse()?;
    /// # ipam.assign_ip(&ipam::AssignIp::new(ip, "node-1").handle("web")).await?;
    /// # ipam.claim_affinity("10.0.0.64/26".parse()?, "node-1").await?;
    /// let used = "10.0.0.0/26".parse()?;
    /// let empty = "10.0.0.64/26".parse()?;
    /// let release = ipam.release_host("node-1", true).await?;
    /// assert!(!release.complete());
    /// assert_eq!(
    ///     release.blocks,
    ///     [(used, Err(Error::NotEmpty(used))), (empty, Ok(AffinityRelease::Block))]
    /// );
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "ReleaseHostAffinities")]
    pub async fn release_host(
        &self,
        host: &str,
        must_be_empty: bool,
    ) -> Result<HostRelease, Error> {
        check_host(host)?;
        let owner = Owner::Host(host.into());
        let Listing { rows, undecodable } = self.affinities_of_host(host).await?;
        let own = |holder: &Owner, _| *holder == owner;
        let holdings = self.read_holdings(rows, own).await?;
        let blocks = self.release_all(holdings, must_be_empty).await?;
        Ok(HostRelease {
            blocks,
            undecodable,
        })
    }

    /// Adds the blocks whose owner is `wanted` to the affinities in `rows`.
    async fn read_holdings(
        &self,
        rows: Vec<Row<AffinityKind>>,
        wanted: impl Fn(&Owner, BlockCidr) -> bool,
    ) -> Result<Holdings, Error> {
        let blocks: BlockIndex = self.list::<BlockKind>((), Freshness::Latest).await?.into();
        let mut affinities: BTreeMap<_, _> = rows
            .into_iter()
            .map(|row| (row.key.clone(), Some(row)))
            .collect();
        for block in blocks.rows() {
            if let Some(owner) = block.value.owner()
                && wanted(&owner, block.key)
            {
                affinities.entry((owner, block.key)).or_default();
            }
        }
        Ok(Holdings { affinities, blocks })
    }

    /// Releases these affinities and blocks, several at once, and returns the result of each.
    async fn release_all(
        &self,
        Holdings { affinities, blocks }: Holdings,
        must_be_empty: bool,
    ) -> Result<BlockResults, Error> {
        if affinities.is_empty() {
            return Ok(Vec::new());
        }
        let config = &self.get_config().await?;
        let blocks = &blocks;
        let conditions = &ReleaseConditions {
            must_be_empty,
            ..ReleaseConditions::default()
        };
        let releases = affinities
            .into_iter()
            .map(|((owner, cidr), row)| async move {
                let block = blocks.get(cidr).cloned();
                // Blocks and affinities that cannot be decoded are not in the lists as rows:
                // reading them gives the error.
                let known = block.is_some() || (!blocks.has(cidr) && blocks.unplaced().is_none());
                let first = if known && row.is_some() {
                    self.release_read_affinity(config, &owner, conditions, row, block)
                        .await
                } else {
                    Err(Error::Conflict)
                };
                let done = match first {
                    Err(Error::Conflict) => {
                        self.release_affinity_with_retries(&owner, cidr, must_be_empty)
                            .await
                    }
                    done => done,
                };
                (cidr, done)
            });
        Ok(stream::iter(releases)
            .buffered(self.in_flight)
            .collect()
            .await)
    }

    /// Lists all affinities of a host in any state, with or without index labels, and those that
    /// cannot be decoded and may belong to the host.
    ///
    /// # Errors
    /// Returns an error if the host name is invalid or the affinities cannot be listed.
    pub async fn affinities_of_host(&self, host: &str) -> Result<Listing<AffinityKind>, Error> {
        check_host(host)?;
        let owner = Owner::Host(host.into());
        let (indexed, unindexed) = futures::try_join!(
            self.list_affinities(AffinitySelection::Of(owner.clone())),
            // This list contains all undecodable affinities: their labels prove nothing.
            self.list_affinities(AffinitySelection::NotIndexed),
        )?;
        let mut rows = indexed.rows;
        rows.extend(
            unindexed
                .rows
                .into_iter()
                .filter(|row| *row.owner() == owner),
        );
        let mut undecodable = Vec::new();
        for object in unindexed.undecodable {
            if self.may_belong_to(&object, &owner).await {
                undecodable.push(object);
            }
        }
        Ok(Listing { rows, undecodable })
    }

    /// Returns whether an undecodable affinity may belong to an owner: unless its block is known to
    /// belong to another one.
    async fn may_belong_to(&self, affinity: &UndecodableObject, owner: &Owner) -> bool {
        let Some(cidr) = affinity.block else {
            return true;
        };
        let block = Table::<BlockKind>::get(&self.store, &cidr).await;
        let other = block.ok().flatten().and_then(|block| block.value.owner());
        other.is_none_or(|other| other == *owner)
    }

    async fn list_affinities(
        &self,
        select: AffinitySelection,
    ) -> Result<Listing<AffinityKind>, Error> {
        self.list(select, Freshness::Latest).await
    }

    /// Calls [`release_block_affinity`](Self::release_block_affinity) and retries lost races.
    /// Returns [`Error::Conflict`] if too many were lost.
    pub(crate) async fn release_affinity_with_retries(
        &self,
        owner: &Owner,
        cidr: BlockCidr,
        must_be_empty: bool,
    ) -> Result<AffinityRelease, Error> {
        let conditions = ReleaseConditions {
            must_be_empty,
            ..ReleaseConditions::default()
        };
        for _ in 0..RETRIES {
            match self
                .release_block_affinity(owner, cidr, conditions.clone())
                .await
            {
                Err(Error::Conflict) => {}
                done => return done,
            }
        }
        Err(Error::Conflict)
    }
}
