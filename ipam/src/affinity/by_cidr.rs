//! Claims and releases affinities by CIDR or by pool, and releases them after addresses were
//! released.

use std::collections::BTreeMap;

use futures::try_join;
use ipnet::IpNet;

use super::{ReleaseConditions, Released};
use crate::block_index::BlockIndex;
use crate::claim::{CREATED_PER_READING, ClaimError};
use crate::clock::Clock;
use crate::ids::{BlockCidr, Owner, check_host};
use crate::model::{Affinity, AffinityKind, AffinitySelection, BlockKind, NodeKind, PoolKind};
use crate::modify::RETRIES;
use crate::order::BlockOrder;
use crate::pools::{Family, certain, deselects, enabled, pool_for};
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

/// Returns the number of addresses in a block with this prefix length in `cidr`.
fn block_size(cidr: IpNet, prefix: u8) -> u128 {
    1 << (cidr.max_prefix_len() - prefix)
}

/// Returns the first error of a release, with its block. One after which the state is unknown takes
/// precedence.
fn first_error(done: Vec<Released>) -> Result<(), Error> {
    let failed = done.into_iter().filter_map(|((_, cidr), done)| {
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
fn left(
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
    /// # Errors
    /// See [`Error`]. Nothing is claimed if more than 1 024 blocks would have to be created, or if
    /// a block of another size or an undecodable block is in the way.
    pub async fn claim_affinity(&self, cidr: IpNet, host: &str) -> Result<ClaimedBlocks, Error> {
        check_host(host)?;
        let (cidr, size, blocks) = self.claimable(cidr).await?;
        let there = blocks.overlapping(cidr).count() as u128;
        let absent = ipam_accounting::set::size(cidr) / block_size(cidr, size) - there;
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
            BlockOrder::ascending(cidr, size).partition(is_of_other);
        let mut done = ClaimedBlocks {
            claimed: Vec::new(),
            of_others,
        };
        let claims = self.claim_all(&owner, (cidr, size), &wanted, &mut done);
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
        (cidr, size): (IpNet, u8),
        wanted: &[BlockCidr],
        done: &mut ClaimedBlocks,
    ) -> Result<(), Error> {
        for (n, block) in wanted.iter().enumerate() {
            let is_old = n > 0 && n % CREATED_PER_READING == 0;
            if is_old && self.claimable(cidr).await?.1 != size {
                return Err(Error::Conflict);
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

    /// Returns a CIDR without host bits, the block size of its pool, and all blocks, after checking
    /// that the missing blocks of the CIDR can be created.
    async fn claimable(&self, cidr: IpNet) -> Result<(IpNet, u8, BlockIndex), Error> {
        let ((cidr, size), blocks) = try_join!(
            self.in_pool(cidr, true),
            self.list::<BlockKind>((), Freshness::Latest),
        )?;
        let blocks = BlockIndex::from(blocks);
        let fits =
            |block: &BlockCidr| block.net().prefix_len() == size && blocks.get(*block).is_some();
        if let Some(block) = blocks.overlapping(cidr).find(|block| !fits(block)) {
            return Err(Error::Overlap(block));
        }
        match blocks.unplaced() {
            Some(object) => Err(Error::UnplacedBlock(object.into())),
            None => Ok((cidr, size, blocks)),
        }
    }

    /// Releases the affinity of every block of a CIDR that belongs to the host. Blocks of other
    /// hosts are left alone. Works in disabled pools, too.
    ///
    /// # Errors
    /// See [`Error`]. After a block that cannot be released, such as one that is not empty although
    /// `must_be_empty` is set, the others are still released, and the first error is returned.
    pub async fn release_affinity(
        &self,
        cidr: IpNet,
        host: &str,
        must_be_empty: bool,
    ) -> Result<(), Error> {
        check_host(host)?;
        let ((cidr, _), affinities) =
            try_join!(self.in_pool(cidr, false), self.affinities_of_host(host))?;
        let owner = Owner::Host(host.into());
        let Listing {
            mut rows,
            undecodable,
        } = affinities;
        rows.retain(|row| cidr.contains(&row.cidr().net()));
        let held = self
            .held(rows, |of, block| {
                *of == owner && cidr.contains(&block.net())
            })
            .await?;
        first_error(self.release_all(held, must_be_empty).await?)?;
        left(undecodable, |block| cidr.contains(&block.net()))
    }

    /// Returns the CIDR without host bits, and the block size of the pool that contains all of it.
    async fn in_pool(&self, cidr: IpNet, only_enabled: bool) -> Result<(IpNet, u8), Error> {
        let cidr = cidr.trunc();
        let pools = self.list::<PoolKind>((), Freshness::Latest).await?;
        let size = if only_enabled {
            enabled(&certain(&pools), Family::of(cidr))
                .into_iter()
                .find(|p| p.cidr.contains(&cidr))
                .map(|p| p.pool.block_size)
        } else {
            pools
                .iter()
                .find(|p| p.value.cidr.as_ref().is_ok_and(|c| c.contains(&cidr)))
                .map(|p| p.value.block_size)
        };
        let size = size.ok_or(Error::NotInPool(cidr))?;
        let block = IpNet::new(cidr.network(), size).map_err(|_| size);
        if block
            .and_then(|net| BlockCidr::new(net.trunc()).map_err(|_| size))
            .is_err()
        {
            let why = format!("the pool of {cidr} has the invalid block size {size}");
            return Err(Error::InvalidArgument(why));
        }
        if cidr.prefix_len() > size {
            Err(Error::SmallerThanBlock(cidr, size))
        } else {
            Ok((cidr, size))
        }
    }

    /// Releases every block and affinity inside a CIDR, of all owners, whether empty or not.
    ///
    /// # Errors
    /// See [`Error`]. After a block that cannot be released, the others are still released, and the
    /// first error is returned. An object that cannot be decoded and may belong to the pool is an
    /// error, too.
    pub async fn release_pool_affinities(&self, pool: IpNet) -> Result<(), Error> {
        let inside = |block: BlockCidr| pool.contains(&block.net().network());
        for _ in 0..RETRIES {
            let listing = self.list::<AffinityKind>(AffinitySelection::All, Freshness::Latest);
            let Listing {
                mut rows,
                undecodable,
            } = listing.await?;
            rows.retain(|row| inside(row.cidr()));
            let held = self.held(rows, |_, block| inside(block)).await?;
            if held.held.is_empty() {
                left(undecodable, inside)?;
                let mut blocks = held.blocks.overlapping(pool);
                if let Some(block) = blocks.find(|block| held.blocks.get(*block).is_none()) {
                    return Err(Error::Overlap(block));
                }
                let unplaced = held.blocks.unplaced();
                return unplaced.map_or(Ok(()), |object| Err(Error::UnplacedBlock(object.into())));
            }
            first_error(self.release_all(held, false).await?)?;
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
    pub async fn upgrade_host(&self, host: &str) -> Result<usize, Error> {
        check_host(host)?;
        let rows = self.affinities(AffinitySelection::NotIndexed).await?;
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
        failed.map_or(Ok(done), |e| Err(Error::of_write(e)))
    }

    /// Releases the affinities of empty blocks whose pools no longer select their nodes. Called
    /// with the blocks in which addresses were released, and their owners. Returns the blocks that
    /// could not be released: the next release or assignment tries again.
    pub(crate) async fn keep_consistent(
        &self,
        changed: Vec<(BlockCidr, Option<Owner>)>,
        pools: &[Row<PoolKind>],
    ) -> Vec<(BlockCidr, Error)> {
        let mut nodes = BTreeMap::new();
        let mut failed = Vec::new();
        if !self.gives_up_blocks {
            return failed;
        }
        let enabled = [Family::V4, Family::V6]
            .map(|family| enabled(pools, family))
            .concat();
        for (block, owner) in changed {
            let pool = pool_for(block.net().network(), &enabled);
            // Most pools select all nodes; this avoids reading the node.
            let pool = pool.filter(|pool| pool.pool.node_selector != "all()");
            let (Some(Owner::Host(host)), Some(pool)) = (owner, pool) else {
                continue;
            };
            if !nodes.contains_key(&host) {
                let node = Table::<NodeKind>::get(&self.store, &host).await;
                nodes.insert(host.clone(), node);
            }
            let done = match &nodes[&host] {
                Ok(Some(node)) if deselects(pool, &node.value.labels) => {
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
