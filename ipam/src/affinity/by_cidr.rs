//! Claims and releases affinities by CIDR or by pool, and releases them after addresses were
//! released.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::try_join;
use ipnet::IpNet;

use super::{BlockResults, ReleaseConditions};
use crate::block_index::BlockIndex;
use crate::claim::{CREATED_PER_READING, ClaimError};
use crate::clock::Clock;
use crate::ids::{BlockCidr, Owner, check_host};
use crate::model::{Affinity, AffinityKind, AffinitySelection, BlockKind, NodeKind, PoolKind};
use crate::modify::RETRIES;
use crate::order::BlockOrder;
use crate::pools::{Enabled, Family, QualifiedPools, enabled, pool_for, without_uncertain};
use crate::selector::Labels;
use crate::store::Datastore;
use crate::store::{Freshness, Listing, Row, StoreError, Table, UndecodableObject};
use crate::{Error, ErrorClass, Ipam};

/// Maximum number of blocks that one claim of a CIDR creates.
const MAX_CLAIMS: u128 = 1024;

/// Result of claiming the blocks of a CIDR.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimedBlocks {
    /// Blocks that belong to the host.
    pub claimed: Vec<BlockCidr>,
    /// Blocks that belong to another owner or to nobody, and were left alone.
    pub of_others: Vec<BlockCidr>,
}

/// A CIDR without host bits that lies in one pool, and the block size of that pool.
#[derive(Clone, Copy)]
struct PoolRange {
    cidr: IpNet,
    /// Prefix length of the blocks.
    block_size: u8,
}

impl PoolRange {
    fn count_blocks(self) -> u128 {
        let addresses_per_block: u128 = 1 << (self.cidr.max_prefix_len() - self.block_size);
        ipam_accounting::set::size(self.cidr) / addresses_per_block
    }
}

/// The pools in which a CIDR is looked for.
#[derive(Clone, Copy)]
enum PoolChoice {
    Enabled,
    All,
}

/// Returns the first error of a release, with its block. One after which the state is unknown takes
/// precedence.
fn first_error(results: BlockResults) -> Result<(), Error> {
    let failed = results.into_iter().filter_map(|(cidr, done)| {
        Some(match done.err()? {
            Error::Conflict => Error::TooManyRetries,
            e @ Error::NotEmpty(_) => e,
            e => Error::InBlock(cidr, Box::new(e)),
        })
    });
    let first = failed.min_by_key(|e| e.class() != ErrorClass::UnknownOutcome);
    first.map_or(Ok(()), Err)
}

/// Returns an error if an affinity that cannot be decoded, and is therefore still there, may be for
/// a block inside.
fn check_none_undecodable(
    undecodable: Vec<UndecodableObject>,
    inside: impl Fn(BlockCidr) -> bool,
) -> Result<(), Error> {
    let mut left = undecodable.into_iter();
    match left.find(|object| object.block.is_none_or(&inside)) {
        Some(object) => Err(StoreError::Undecodable(object.into()).into()),
        None => Ok(()),
    }
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Claims every block of a CIDR for a host, regardless of the block limit.
    ///
    /// The host is a node. A virtual owner claims blocks only by assigning addresses.
    ///
    /// # Errors
    /// See [`Error`]. Nothing is claimed if more than 1 024 blocks would have to be created, or if
    /// a block of another size or an undecodable block is in the way.
    #[doc(alias = "ClaimAffinity")]
    pub async fn claim_affinity(&self, cidr: IpNet, host: &str) -> Result<ClaimedBlocks, Error> {
        check_host(host)?;
        let (range, blocks) = self.read_claimable(cidr).await?;
        let cidr = range.cidr;
        let existing = blocks.overlapping(cidr).count() as u128;
        let absent = range.count_blocks() - existing;
        if absent > MAX_CLAIMS {
            return Err(Error::InvalidArgument(format!(
                "{absent} blocks of {cidr} do not exist, and at most {MAX_CLAIMS} are created at \
                 once"
            )));
        }
        let owner = Owner::Host(host.into());
        let is_of_other = |block: &BlockCidr| {
            let row = blocks.get(*block);
            row.is_some_and(|b| !b.value.belongs_to(&owner))
        };
        let (of_others, wanted): (Vec<_>, Vec<_>) =
            BlockOrder::ascending(cidr, range.block_size).partition(is_of_other);
        let mut done = ClaimedBlocks {
            claimed: Vec::new(),
            of_others,
        };
        let claims = self.claim_all(&owner, range, &wanted, &mut done);
        if let Err(e) = claims.await {
            return Err(Error::Claim(done.claimed, Box::new(e)));
        }
        done.of_others.sort_unstable();
        Ok(done)
    }

    /// Claims these blocks of a CIDR, one after another, and adds each to `done`.
    async fn claim_all(
        &self,
        owner: &Owner,
        range: PoolRange,
        wanted: &[BlockCidr],
        done: &mut ClaimedBlocks,
    ) -> Result<(), Error> {
        for (n, block) in wanted.iter().enumerate() {
            if n > 0 && n % CREATED_PER_READING == 0 {
                let (current, _) = self.read_claimable(range.cidr).await?;
                if current.block_size != range.block_size {
                    return Err(Error::Conflict);
                }
            }
            let mut claimed = Err(ClaimError::Stale);
            for _ in 0..RETRIES {
                claimed = self.claim_block(owner, *block, None, None).await;
                if !matches!(claimed, Err(ClaimError::Stale)) {
                    break;
                }
            }
            match claimed {
                Ok(_) => done.claimed.push(*block),
                Err(ClaimError::Lost) => done.of_others.push(*block),
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Returns the range of a CIDR and all blocks, after checking that the missing blocks of the
    /// CIDR can be created.
    async fn read_claimable(&self, cidr: IpNet) -> Result<(PoolRange, BlockIndex), Error> {
        let (range, blocks) = try_join!(
            self.find_pool_range(cidr, PoolChoice::Enabled),
            self.list::<BlockKind>((), Freshness::Latest),
        )?;
        let blocks = BlockIndex::from(blocks);
        let fits = |block: &BlockCidr| {
            block.net().prefix_len() == range.block_size && blocks.get(*block).is_some()
        };
        if let Some(block) = blocks.overlapping(range.cidr).find(|block| !fits(block)) {
            return Err(Error::Overlap(block));
        }
        match blocks.unplaced() {
            Some(object) => Err(Error::UnplacedBlock(object.into())),
            None => Ok((range, blocks)),
        }
    }

    /// Releases the affinity of every block of a CIDR that belongs to the host. Blocks of other
    /// hosts are left alone. Works in disabled pools, too.
    ///
    /// To release the blocks of a host in all pools, use [`Self::release_host`], which also explains
    /// `must_be_empty`. The module [`affinity`](crate::affinity) compares the methods.
    ///
    /// # Errors
    /// [`Error::NotInPool`] if the CIDR is not within one pool, and [`Error::SmallerThanBlock`] if it
    /// is smaller than a block. See [`Error`] for the failures of the store.
    ///
    /// After a block that cannot be released, such as one that is not empty although
    /// `must_be_empty` is set, the others are still released, and the first error is returned.
    #[doc(alias = "ReleaseAffinity")]
    pub async fn release_affinity(
        &self,
        cidr: IpNet,
        host: &str,
        must_be_empty: bool,
    ) -> Result<(), Error> {
        check_host(host)?;
        let (range, affinities) = try_join!(
            self.find_pool_range(cidr, PoolChoice::All),
            self.affinities_of_host(host)
        )?;
        let owner = Owner::Host(host.into());
        let Listing {
            mut rows,
            undecodable,
        } = affinities;
        let inside = |block: BlockCidr| range.cidr.contains(&block.net());
        rows.retain(|row| inside(row.cidr()));
        let wanted = |holder: &Owner, block| *holder == owner && inside(block);
        let holdings = self.read_holdings(rows, wanted).await?;
        first_error(self.release_all(holdings, must_be_empty).await?)?;
        check_none_undecodable(undecodable, inside)
    }

    /// Finds the pool that contains all of a CIDR.
    async fn find_pool_range(&self, cidr: IpNet, among: PoolChoice) -> Result<PoolRange, Error> {
        let cidr = cidr.trunc();
        let pools = self.list::<PoolKind>((), Freshness::Latest).await?;
        let block_size = match among {
            PoolChoice::Enabled => enabled(&without_uncertain(&pools), Family::of(cidr))
                .into_iter()
                .find(|p| p.cidr.contains(&cidr))
                .map(|p| p.pool.block_size),
            PoolChoice::All => pools
                .iter()
                .find(|p| p.value.cidr.as_ref().is_ok_and(|c| c.contains(&cidr)))
                .map(|p| p.value.block_size),
        };
        let block_size = block_size.ok_or(Error::NotInPool(cidr))?;
        let first_block = IpNet::new(cidr.network(), block_size);
        let is_valid = first_block.is_ok_and(|net| BlockCidr::new(net.trunc()).is_ok());
        if !is_valid {
            let why = format!("the pool of {cidr} has the invalid block size {block_size}");
            return Err(Error::InvalidArgument(why));
        }
        if cidr.prefix_len() > block_size {
            return Err(Error::SmallerThanBlock(cidr, block_size));
        }
        Ok(PoolRange { cidr, block_size })
    }

    /// Releases every block and affinity inside a CIDR, of all owners, whether empty or not.
    ///
    /// To release the blocks of one node, use [`Self::release_host`]. The module
    /// [`affinity`](crate::affinity) compares the methods.
    ///
    /// # Errors
    /// See [`Error`]. After a block that cannot be released, the others are still released, and the
    /// first error is returned. An object that cannot be decoded and may belong to the pool is an
    /// error, too.
    #[doc(alias = "ReleasePoolAffinities")]
    pub async fn release_pool_affinities(&self, pool: IpNet) -> Result<(), Error> {
        let inside = |block: BlockCidr| pool.contains(&block.net().network());
        for _ in 0..RETRIES {
            let listing = self.list::<AffinityKind>(AffinitySelection::All, Freshness::Latest);
            let Listing {
                mut rows,
                undecodable,
            } = listing.await?;
            rows.retain(|row| inside(row.cidr()));
            let holdings = self.read_holdings(rows, |_, block| inside(block)).await?;
            if holdings.affinities.is_empty() {
                check_none_undecodable(undecodable, inside)?;
                let blocks = &holdings.blocks;
                let is_undecodable = |block: &BlockCidr| blocks.get(*block).is_none();
                if let Some(block) = blocks.overlapping(pool).find(is_undecodable) {
                    return Err(Error::Overlap(block));
                }
                if let Some(object) = blocks.unplaced() {
                    return Err(Error::UnplacedBlock(object.into()));
                }
                return Ok(());
            }
            first_error(self.release_all(holdings, false).await?)?;
        }
        Err(Error::TooManyRetries)
    }

    /// Adds the missing index labels to the affinities of a host, so that lists by host include
    /// them. Returns the number of updated affinities.
    ///
    /// # Errors
    /// Returns an error if the host name is invalid, the affinities cannot be listed, or an
    /// affinity cannot be written. After a failed write the other affinities are still updated, and
    /// the first error is returned.
    #[doc(alias = "UpgradeHost")]
    pub async fn upgrade_host(&self, host: &str) -> Result<usize, Error> {
        check_host(host)?;
        let rows = self.list_affinities(AffinitySelection::NotIndexed).await?;
        let mut done = 0;
        let mut failed = None;
        for row in rows.into_iter().filter(|r| r.owner().name() == host) {
            let value = Affinity {
                indexed: true,
                ..row.value.clone()
            };
            match Table::<AffinityKind>::update(&self.store, Row { value, ..row }).await {
                Ok(_) => done += 1,
                Err(StoreError::Absent) => {}
                Err(e) => failed = failed.or(Some(e)),
            }
        }
        failed.map_or(Ok(done), |e| Err(Error::from_write_error(e)))
    }

    /// Releases the affinities of empty blocks whose pools no longer select their nodes. Called
    /// with the blocks in which addresses were released, and their owners. Returns the blocks that
    /// could not be released: the next release or assignment tries again.
    pub(crate) async fn release_deselected_blocks(
        &self,
        changed: Vec<(BlockCidr, Option<Owner>)>,
        pools: &[Row<PoolKind>],
    ) -> Vec<(BlockCidr, Error)> {
        let mut nodes = BTreeMap::new();
        let mut failed = Vec::new();
        if !self.gives_up_blocks {
            return failed;
        }
        let enabled: Arc<[Enabled]> = [Family::V4, Family::V6]
            .into_iter()
            .flat_map(|family| enabled(pools, family))
            .collect();
        for (block, owner) in changed {
            let Some(Owner::Host(host)) = owner else {
                continue;
            };
            // Most pools select all nodes; this avoids reading the node.
            let pool = pool_for(block.net().network(), &enabled);
            if pool.is_none_or(|pool| pool.pool.node_selector == "all()") {
                continue;
            }
            let gives_up =
                |node: &Labels| QualifiedPools::for_node(&enabled, node).gives_up(block, node);
            if !nodes.contains_key(&host) {
                let node = Table::<NodeKind>::get(&self.store, &host).await;
                nodes.insert(host.clone(), node);
            }
            let done = match &nodes[&host] {
                Ok(Some(node)) if gives_up(&node.value.labels) => {
                    let conditions = ReleaseConditions {
                        must_be_empty: true,
                        ..ReleaseConditions::default()
                    };
                    self.release_block_affinity(&Owner::Host(host), block, conditions)
                        .await
                        .map(drop)
                }
                Ok(_) => Ok(()),
                Err(e) => Err(e.clone().into()),
            };
            match done {
                Ok(()) | Err(Error::NotEmpty(_) | Error::Conflict) => {}
                Err(e) => failed.push((block, e)),
            }
        }
        failed
    }
}
