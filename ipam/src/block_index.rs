//! The blocks of a consistent list, indexed by CIDR.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use ipam_accounting::set::Ranges;
use ipnet::IpNet;

use crate::block::Prospect;
use crate::ids::{BlockCidr, Owner};
use crate::model::{AffinityKind, BlockKind};
use crate::store::{Listing, Row};

/// All blocks that existed at one moment, including those that cannot be decoded.
#[derive(Clone, Debug, Default)]
pub(crate) struct BlockIndex {
    /// `None` stands for a block that cannot be decoded.
    blocks: BTreeMap<BlockCidr, Option<Arc<Row<BlockKind>>>>,
    /// Name of an undecodable block whose CIDR is unknown: it may be anywhere.
    unplaced: Option<String>,
    /// Results that calls in a queue share; computed when they are first needed, and then kept
    /// current, because a simulation changes thousands of blocks.
    occupied: OnceLock<Ranges>,
    by_owner: OnceLock<BTreeMap<Owner, Vec<BlockCidr>>>,
    with_room: OnceLock<RoomIndex>,
}

/// The blocks that have addresses to assign, or will have some after a cooldown.
#[derive(Clone, Debug)]
struct RoomIndex {
    /// The reserved addresses for which `blocks` was computed.
    reserved: Ranges,
    /// In the order of their CIDRs.
    blocks: Vec<BlockWithRoom>,
}

/// A block that has addresses to assign, or will have some after a cooldown.
#[derive(Clone, Debug)]
pub(crate) struct BlockWithRoom {
    pub(crate) row: Arc<Row<BlockKind>>,
    pub(crate) prospect: Prospect,
}

impl BlockWithRoom {
    /// Returns `None` if no end of a cooldown gives the block room.
    fn new(row: &Arc<Row<BlockKind>>, reserved: &Ranges) -> Option<Self> {
        let prospect = row.value.prospect(reserved);
        prospect.may_have_room().then(|| Self {
            row: row.clone(),
            prospect,
        })
    }
}

impl From<Listing<BlockKind>> for BlockIndex {
    fn from(listing: Listing<BlockKind>) -> Self {
        let mut index = Self::default();
        for object in listing.undecodable {
            match object.block {
                Some(cidr) => drop(index.blocks.insert(cidr, None)),
                None => index.unplaced = Some(object.to_string()),
            }
        }
        for row in listing.rows {
            index.put(row);
        }
        index
    }
}

impl BlockIndex {
    /// Returns the name of an undecodable block whose CIDR is unknown. While there is one, no block
    /// can be created safely.
    pub(crate) fn unplaced(&self) -> Option<&str> {
        self.unplaced.as_deref()
    }

    /// Returns a block that can be decoded.
    pub(crate) fn get(&self, cidr: BlockCidr) -> Option<&Row<BlockKind>> {
        self.blocks.get(&cidr)?.as_deref()
    }

    /// Returns whether there is a block with this CIDR.
    pub(crate) fn has(&self, cidr: BlockCidr) -> bool {
        self.blocks.contains_key(&cidr)
    }

    /// Records the current state of a block.
    pub(crate) fn put(&mut self, row: Row<BlockKind>) {
        let cidr = row.key;
        let row = Arc::new(row);
        let old = self.blocks.insert(cidr, Some(row.clone())).flatten();
        if let Some(occupied) = self.occupied.get_mut() {
            occupied.insert(cidr.net());
        }
        let keeps_owner = old
            .as_ref()
            .is_some_and(|old| old.value.affinity == row.value.affinity);
        if let Some(by_owner) = self.by_owner.get_mut().filter(|_| !keeps_owner) {
            let owner = old.and_then(|old| old.value.owner());
            if let Some(blocks) = owner.and_then(|owner| by_owner.get_mut(&owner)) {
                blocks.retain(|other| *other != cidr);
            }
            if let Some(owner) = row.value.owner() {
                let blocks = by_owner.entry(owner).or_default();
                blocks.insert(blocks.partition_point(|other| *other < cidr), cidr);
            }
        }
        if let Some(RoomIndex { reserved, blocks }) = self.with_room.get_mut() {
            let place = match blocks.binary_search_by_key(&cidr, |block| block.row.key) {
                Ok(at) => at..at + 1,
                Err(at) => at..at,
            };
            blocks.splice(place, BlockWithRoom::new(&row, reserved));
        }
    }

    /// Records that the reserved addresses have changed.
    pub(crate) fn forget_room(&mut self) {
        self.with_room.take();
    }

    /// Records a block that cannot be decoded.
    pub(crate) fn put_undecodable(&mut self, cidr: BlockCidr) {
        self.remove(cidr);
        self.blocks.insert(cidr, None);
    }

    /// Records that a block does not exist any more.
    pub(crate) fn remove(&mut self, cidr: BlockCidr) {
        self.with_room.take();
        self.by_owner.take();
        self.occupied.take();
        self.blocks.remove(&cidr);
    }

    /// Returns the blocks that can be decoded, in the order of their CIDRs.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row<BlockKind>> {
        self.blocks.values().filter_map(Option::as_deref)
    }

    /// Returns an index of only these blocks.
    pub(crate) fn excerpt(&self, cidrs: impl Iterator<Item = BlockCidr>) -> Self {
        let blocks = cidrs.filter_map(|cidr| Some((cidr, self.blocks.get(&cidr)?.clone())));
        Self {
            blocks: blocks.collect(),
            unplaced: self.unplaced.clone(),
            ..Self::default()
        }
    }

    /// Returns the block that contains an address.
    pub(crate) fn containing(&self, ip: IpAddr) -> Option<BlockCidr> {
        self.overlapping(ip.into()).next()
    }

    /// Returns the blocks that have an address in common with `net`.
    pub(crate) fn overlapping(&self, net: IpNet) -> impl Iterator<Item = BlockCidr> + '_ {
        let widest = net.max_prefix_len() - BlockCidr::MAX_HOST_BITS;
        let block_at = move |prefix| {
            let net = IpNet::new(net.network(), prefix).ok()?;
            BlockCidr::new(net).ok()
        };
        let around = (widest..net.prefix_len())
            .filter_map(block_at)
            .filter(|cidr| self.has(*cidr));
        let inside = block_at(net.prefix_len().max(widest))
            .into_iter()
            .flat_map(|first| self.blocks.range(first..))
            .map(|(cidr, _)| *cidr)
            .take_while(move |cidr| net.contains(&cidr.net()));
        around.chain(inside)
    }

    /// Returns whether there is a block with this CIDR that overlaps no other block.
    pub(crate) fn is_separate(&self, cidr: BlockCidr) -> bool {
        self.has(cidr) && self.overlapping(cidr.net()).all(|other| other == cidr)
    }

    /// Returns the number of blocks that count towards the limit of an owner: those that name the
    /// owner, and those of its affinities `rows` that no other owner has. `counts` selects the
    /// blocks that the limit covers.
    pub(crate) fn count_owned(
        &self,
        owner: &Owner,
        rows: &[Row<AffinityKind>],
        counts: impl Fn(BlockCidr) -> bool,
    ) -> usize {
        let is_foreign = |cidr| self.get(cidr).is_some_and(|b| !b.value.belongs_to(owner));
        let rows = rows.iter().map(|row| row.cidr());
        let own: BTreeSet<BlockCidr> = rows
            .filter(|cidr| !is_foreign(*cidr))
            .chain(self.blocks_of(owner).iter().copied())
            .filter(|cidr| counts(*cidr))
            .collect();
        own.len()
    }

    /// Returns the blocks that name an owner.
    pub(crate) fn blocks_of(&self, owner: &Owner) -> &[BlockCidr] {
        let by_owner = self.by_owner.get_or_init(|| {
            let mut by_owner = BTreeMap::<_, Vec<_>>::new();
            for row in self.rows() {
                if let Some(owner) = row.value.owner() {
                    by_owner.entry(owner).or_default().push(row.key);
                }
            }
            by_owner
        });
        by_owner.get(owner).map_or(&[], Vec::as_slice)
    }

    /// Returns the addresses of all blocks.
    pub(crate) fn occupied(&self) -> &Ranges {
        let collect = || self.blocks.keys().map(|cidr| cidr.net()).collect();
        self.occupied.get_or_init(collect)
    }

    /// Returns the blocks that have addresses to assign, or will have some after a cooldown.
    /// `reserved` must always be what was read together with the blocks.
    pub(crate) fn with_room(&self, reserved: &Ranges) -> &[BlockWithRoom] {
        let index = self.with_room.get_or_init(|| {
            let rows = self.blocks.values().flatten();
            RoomIndex {
                reserved: reserved.clone(),
                blocks: rows
                    .filter_map(|row| BlockWithRoom::new(row, reserved))
                    .collect(),
            }
        });
        &index.blocks
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn results_that_are_kept_current_equal_new_ones(
            changes in prop::collection::vec((0u32..16, 30u8..=32, 0usize..3, any::<bool>()), 0..24),
        ) {
            let owners = ["a", "b"].map(|name| Owner::Host(name.into()));
            let reserved = Ranges::from_iter("10.0.0.4/30".parse::<IpNet>());
            let results = |index: &BlockIndex| {
                let room = index.with_room(&reserved).iter().map(|block| block.row.clone());
                let owned = owners.each_ref().map(|owner| index.blocks_of(owner).to_vec());
                (index.occupied().clone(), owned, room.collect::<Vec<_>>())
            };
            let mut index = BlockIndex::default();
            for (at, prefix, owner, is_full) in changes {
                let net: IpNet = format!("10.0.0.{at}/{prefix}").parse().expect("a CIDR");
                let key = BlockCidr::new(net.trunc()).expect("small");
                let mut value = crate::Block::new(key, None, 0).expect("fits");
                value.affinity = owners.get(owner).map(ToString::to_string);
                value.unallocated.retain(|_| !is_full);
                let revision = crate::Revision("1".into());
                let uid = crate::Uid("1".into());
                index.put(Row { key, value, revision, uid, extra: crate::Extra::NONE });
                let new = BlockIndex { blocks: index.blocks.clone(), ..BlockIndex::default() };
                prop_assert_eq!(results(&index), results(&new));
            }
        }

        /// Compared with a search through all blocks.
        #[test]
        fn finds_overlapping_blocks(
            blocks in prop::collection::btree_set((0u32..64, 26u8..=32), 0..8),
            (at, prefix) in (0u32..64, 24u8..=32),
        ) {
            let net = |at: u32, prefix| {
                IpNet::new(std::net::Ipv4Addr::from(0x0a00_0000 + at).into(), prefix)
                    .expect("a prefix")
                    .trunc()
            };
            let cidrs: Vec<BlockCidr> = blocks
                .into_iter()
                .map(|(at, prefix)| BlockCidr::new(net(at, prefix)).expect("small"))
                .collect();
            let index = BlockIndex {
                blocks: cidrs.iter().map(|cidr| (*cidr, None)).collect(),
                ..BlockIndex::default()
            };
            let wanted = net(at, prefix);
            let mut found: Vec<_> = index.overlapping(wanted).collect();
            found.sort_unstable();
            let slow: Vec<_> = index
                .blocks
                .keys()
                .copied()
                .filter(|cidr| ipam_accounting::set::overlap(cidr.net(), wanted))
                .collect();
            prop_assert_eq!(found, slow);
        }
    }
}
