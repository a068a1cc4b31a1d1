//! Queries: the owners of addresses, and the utilisation of pools.

use std::net::IpAddr;

use futures::{StreamExt as _, stream, try_join};
use ipam_accounting::Tracker;
use ipam_accounting::facts::{Attrs, sanitise};
use ipam_accounting::tracker::{BlockUse, Counts};
use ipnet::IpNet;

use crate::block::{Attribute, BlockError};
use crate::block_index::BlockIndex;
use crate::clock::Clock;
pub use crate::compat::queries::*;
use crate::ids::{BlockCidr, HandleId};
use crate::model::{BlockKind, HandleKind, PoolKind, Reservation, ReservationKind};
use crate::pools::expected_block;
use crate::store::Datastore;
use crate::store::{Freshness, Listing, Row, StoreError, Table};
use crate::{Error, Ipam};

/// Owners and handle of an allocated address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Sanitised handle.
    pub handle: Option<String>,
    /// Active owner.
    pub active: Attrs,
    /// Alternate owner.
    pub alternate: Attrs,
    /// Sequence number of the allocation, which a release must name.
    pub seq: i64,
    /// Block that contains the address.
    pub block: BlockCidr,
}

/// The addresses of a handle, as far as its blocks could be read.
#[derive(Default)]
pub(crate) struct HandleAddresses {
    pub(crate) ips: Vec<IpAddr>,
    /// The error of a block that could not be read, and may have more addresses of the handle.
    pub(crate) unreadable: Option<StoreError>,
}

/// Utilisation of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolUtilization {
    /// Name of the pool; `None` for blocks that lie in no pool.
    pub name: Option<String>,
    /// CIDR of the pool; `None` if there is no pool, or if the pool or its CIDR cannot be decoded.
    pub cidr: Option<IpNet>,
    /// Address counts of the pool. Without a pool, those of the blocks, with none available.
    pub counts: Counts,
    /// Blocks of the pool with their address counts.
    pub blocks: Vec<(BlockCidr, Counts)>,
    /// Blocks of the pool that cannot be decoded. Their addresses belong to the capacity, but it is
    /// unknown whether they are in use, so none of them counts as available.
    pub undecodable: Vec<BlockCidr>,
    /// Number of blocks that cannot be decoded and whose CIDR is unknown. They may lie in this pool,
    /// so fewer addresses may be available.
    pub unplaced: usize,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Returns the block that contains an address. The block is derived from the pools, enabled or
    /// not, and otherwise searched for among all blocks.
    ///
    /// # Errors
    /// The block cannot be decoded, or none was found but an undecodable block may contain the
    /// address.
    pub(crate) async fn block_of(&self, ip: IpAddr) -> Result<Option<Row<BlockKind>>, Error> {
        let pools = self.list::<PoolKind>((), Freshness::Cached).await?;
        if let Some(cidr) = expected_block(ip, &pools)
            && let Some(row) = Table::<BlockKind>::get(&self.store, &cidr).await?
        {
            return Ok(Some(row));
        }
        let all = self.list::<BlockKind>((), Freshness::Latest).await?;
        let blocks = BlockIndex::from(all);
        match (blocks.containing(ip), blocks.unplaced()) {
            // Reading a block that cannot be decoded returns the reason.
            (Some(cidr), _) => Ok(Table::<BlockKind>::get(&self.store, &cidr).await?),
            // The address may be in this block.
            (None, Some(object)) => Err(Error::UnplacedBlock(object.into())),
            (None, None) => Ok(None),
        }
    }

    /// Returns the addresses of a handle, block by block; `None` if the handle does not exist.
    /// Blocks that cannot be read are skipped.
    ///
    /// # Errors
    /// Returns an error if the handle cannot be read.
    #[doc(alias = "IPsByHandle")]
    pub async fn ips_by_handle(&self, handle: &str) -> Result<Option<Vec<IpAddr>>, StoreError> {
        let found = self.readable_ips(handle).await?;
        Ok(found.map(|addresses| addresses.ips))
    }

    /// Reads several blocks at once, and returns the results in the same order.
    pub(crate) async fn read_blocks(
        &self,
        cidrs: impl Iterator<Item = BlockCidr>,
    ) -> Vec<Result<Option<Row<BlockKind>>, StoreError>> {
        let read = |cidr| async move { Table::<BlockKind>::get(&self.store, &cidr).await };
        stream::iter(cidrs.map(read))
            .buffered(self.in_flight)
            .collect()
            .await
    }

    /// Returns the addresses of a handle; `None` if the handle does not exist.
    pub(crate) async fn readable_ips(
        &self,
        handle: &str,
    ) -> Result<Option<HandleAddresses>, StoreError> {
        let key = HandleId::new(handle);
        let row = Table::<HandleKind>::get(&self.store, &key)
            .await?
            .filter(|r| sanitise(&r.value.id) == key.as_str());
        let Some(row) = row else { return Ok(None) };
        let mut found = HandleAddresses::default();
        for block in self.read_blocks(row.value.blocks.keys().copied()).await {
            match block {
                Ok(Some(block)) => found.ips.extend(block.value.by_handle(&key)),
                Ok(None) => {}
                Err(e) => found.unreadable = Some(e),
            }
        }
        Ok(Some(found))
    }

    /// Returns the owners and the handle of an address.
    ///
    /// # Errors
    /// Returns an error if the address is not allocated or is in its cooldown, or if the store
    /// fails.
    #[doc(alias = "GetAssignmentAttributes")]
    pub async fn assignment_attributes(&self, ip: IpAddr) -> Result<Assignment, Error> {
        let (config, row) = try_join!(self.get_config(), self.block_of(ip))?;
        let row = row.ok_or(Error::NotAssigned(ip))?;
        let mut block = row.value;
        block.collect(self.clock.now(), self.frees_after(&config));
        let entry: &Attribute = block.attributes_of(ip).map_err(|e| match e {
            BlockError::InCooldown(ip) => Error::InCooldown(ip),
            _ => Error::NotAssigned(ip),
        })?;
        let ordinal = block.cidr.ordinal(ip).ok_or(Error::NotAssigned(ip))?;
        Ok(Assignment {
            handle: entry.handle.as_deref().map(|h| sanitise(h).to_owned()),
            active: entry.active.clone(),
            alternate: entry.alternate.clone(),
            seq: block.seq_of(ordinal),
            block: block.cidr,
        })
    }

    /// Returns the utilisation of pools, sorted by name. `wanted` holds names or CIDRs of pools; if
    /// empty, all pools are returned, followed by an entry for the blocks that lie in no pool.
    /// An entry of `wanted` that matches no pool is ignored, so the result may be empty.
    ///
    /// # Errors
    /// Returns an error if pools, reservations or blocks cannot be read.
    ///
    /// # Examples
    /// An address can be both in use and reserved, so read `available` instead of deriving it.
    /// Here, 10.0.0.0/25 is reserved in the pool 10.0.0.0/24:
    ///
    /// ```
    /// use ipam::AssignIp;
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # lab.reserve("lower-half", &["10.0.0.0/25"]);
    /// ipam.assign_ip(&AssignIp::new("10.0.0.7".parse()?, "node-1")).await?;
    /// let pools = ipam.utilization(&["10.0.0.0/24"]).await?;
    /// let counts = &pools.first().ok_or("the pool does not exist")?.counts;
    /// assert_eq!((counts.capacity, counts.in_use, counts.reserved), (256, 1, 128));
    /// assert_eq!(counts.available, 128);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "GetUtilization")]
    pub async fn utilization(&self, wanted: &[&str]) -> Result<Vec<PoolUtilization>, StoreError> {
        let (pools, reservations, blocks) = try_join!(
            Table::<PoolKind>::list(&self.store, &(), Freshness::Latest),
            Table::<ReservationKind>::list(&self.store, &(), Freshness::Latest),
            Table::<BlockKind>::list(&self.store, &(), Freshness::Latest),
        )?;
        check_decodable(&reservations)?;
        let tracker = count_addresses(&pools, &reservations, &blocks);
        let undecodable: Vec<BlockCidr> =
            blocks.undecodable.iter().filter_map(|o| o.block).collect();
        let unplaced = blocks.undecodable.len() - undecodable.len();
        let undecodable_of = |pool| {
            let mine = undecodable.iter().copied();
            mine.filter(|c| tracker.pool_of(c.net()) == pool).collect()
        };
        let blocks_of = |pool| {
            let mine = blocks
                .iter()
                .map(|b| b.key)
                .filter(|c| tracker.pool_of(c.net()) == pool);
            mine.map(|c| (c, tracker.block_counts(c.net()).unwrap_or_default()))
                .collect::<Vec<_>>()
        };
        let fits = |name: &str, cidr: Option<IpNet>| {
            wanted.is_empty()
                || wanted
                    .iter()
                    .any(|w| *w == name || cidr.is_some_and(|c| w.parse() == Ok(c)))
        };
        let mut out: Vec<PoolUtilization> = tracker
            .pools()
            .filter(|(name, _, cidr)| fits(name, *cidr))
            .map(|(name, id, cidr)| PoolUtilization {
                name: Some(name.into()),
                cidr,
                counts: tracker.pool_counts(id),
                blocks: blocks_of(Some(id)),
                undecodable: undecodable_of(Some(id)),
                unplaced,
            })
            .collect();
        if wanted.is_empty() {
            let blocks = blocks_of(None);
            let mut counts = Counts::default();
            for (_, block) in &blocks {
                counts.capacity += block.capacity;
                counts.in_use += block.in_use;
                counts.cooling += block.cooling;
                counts.reserved += block.reserved;
            }
            out.push(PoolUtilization {
                name: None,
                cidr: None,
                counts,
                blocks,
                undecodable: undecodable_of(None),
                unplaced,
            });
        }
        Ok(out)
    }

    /// Returns the number of reserved addresses in a CIDR.
    ///
    /// # Errors
    /// Returns an error if the reservations cannot be read.
    pub async fn num_reserved_ips(&self, cidr: IpNet) -> Result<u128, StoreError> {
        let rows = Table::<ReservationKind>::list(&self.store, &(), Freshness::Latest).await?;
        check_decodable(&rows)?;
        Ok(reserved_in(cidr, rows.iter().map(|r| &r.value)))
    }
}

/// Counts the addresses of pools and blocks. A block that cannot be decoded has no available
/// address.
fn count_addresses(
    pools: &Listing<PoolKind>,
    reservations: &Listing<ReservationKind>,
    blocks: &Listing<BlockKind>,
) -> Tracker {
    let mut tracker = Tracker::default();
    for row in pools.iter() {
        tracker.put_pool(&row.key, row.value.cidr.clone().ok());
    }
    for object in &pools.undecodable {
        tracker.put_pool(&object.name, None);
    }
    for row in reservations.iter() {
        tracker.put_reservation(&row.key, row.value.set());
    }
    for row in blocks.iter() {
        let block = &row.value;
        let net = row.key.net();
        let cooling = block
            .allocated()
            .filter(|(_, entry)| entry.released_at.is_some())
            .count() as u32;
        let in_use = block.allocated().count() as u32 - cooling;
        tracker.put_block(net, BlockUse::new(net, in_use, cooling, &block.unallocated));
    }
    for cidr in blocks.undecodable.iter().filter_map(|object| object.block) {
        tracker.put_block(cidr.net(), BlockUse::new(cidr.net(), 0, 0, &[]));
    }
    tracker
}

/// Returns an error if a reservation cannot be decoded: nobody knows which addresses it covers.
pub(crate) fn check_decodable(rows: &Listing<ReservationKind>) -> Result<(), StoreError> {
    match rows.undecodable.first() {
        Some(object) => Err(StoreError::Undecodable(Box::new(object.clone()))),
        None => Ok(()),
    }
}

/// Returns the number of addresses in a CIDR that these reservations cover. Addresses that several
/// of them cover count once.
///
/// # Examples
/// The second reservation lies within the first, and the third outside the CIDR:
///
/// ```
/// use ipam::Reservation;
/// use ipam::queries::reserved_in;
///
/// let reservations = ["10.0.0.32/28", "10.0.0.40/29", "10.9.0.1"]
///     .map(|entry| Reservation { entries: vec![entry.into()] });
/// assert_eq!(reserved_in("10.0.0.0/24".parse()?, &reservations), 16);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "NumReservedIPsInCIDR")]
pub fn reserved_in<'a>(
    cidr: IpNet,
    reservations: impl IntoIterator<Item = &'a Reservation>,
) -> u128 {
    let entries = reservations
        .into_iter()
        .flat_map(|r| r.entries.iter().map(String::as_str));
    ipam_accounting::reserved::reserved_in_cidr(cidr, entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_that_a_caller_has_are_counted_once() {
        let reservation = |entry: &str| Reservation {
            entries: vec![entry.into()],
        };
        let all = [reservation("10.0.0.0/30"), reservation("10.0.0.2/31")];
        let count = |cidr: &str| reserved_in(cidr.parse().expect("a CIDR"), &all);
        assert_eq!((count("10.0.0.0/24"), count("10.0.1.0/24")), (4, 0));
    }
}
