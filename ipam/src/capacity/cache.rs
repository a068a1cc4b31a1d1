//! What a watcher must keep beside its [`Inventory`] to count rooms.

use std::collections::BTreeMap;

use ipam_accounting::Inventory;
use ipam_accounting::facts::is_windows_handle;

use super::{AssignmentRows, Capacity, Survey};
use crate::block::{Attribute, Block};
use crate::block_index::BlockIndex;
use crate::clock::Time;
use crate::ids::{BlockCidr, Owner};
use crate::model::{Affinity, AffinityState, BlockKind, Config, PoolKind, ReservationKind};
use crate::store::{Extra, Kind, Revision, Row, RowEvent, Uid, UndecodableObject};

/// The free and cooling addresses of all blocks, and the reservations. The memory grows with the
/// number of blocks, not with their allocations.
#[derive(Debug, Default)]
pub struct RoomCache {
    blocks: BlockIndex,
    reservations: BTreeMap<String, Row<ReservationKind>>,
}

impl RoomCache {
    /// Follows a change of a block.
    pub fn apply_block(&mut self, event: &RowEvent<BlockKind>) {
        match event {
            RowEvent::Put(row) => self
                .blocks
                .put(row_without_metadata(row.key, outline(&row.value))),
            RowEvent::Gone(cidr) => self.blocks.remove(*cidr),
            RowEvent::Synced => {}
        }
    }

    /// Follows a change of a reservation.
    pub fn apply_reservation(&mut self, event: &RowEvent<ReservationKind>) {
        match event {
            RowEvent::Put(row) => {
                let kept = row_without_metadata(row.key.clone(), row.value.clone());
                self.reservations.insert(row.key.clone(), kept);
            }
            RowEvent::Gone(name) => drop(self.reservations.remove(name)),
            RowEvent::Synced => {}
        }
    }

    /// Returns the reservations.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn reservations(&self) -> impl Iterator<Item = &Row<ReservationKind>> {
        self.reservations.values()
    }

    /// Returns a survey of these blocks, with the affinities and the undecodable objects of
    /// `cluster`. `takes_over` is that of [`Capacity::with_take_over`].
    pub fn survey(
        &self,
        cluster: &Inventory,
        pools: Vec<Row<PoolKind>>,
        config: Config,
        takes_over: bool,
        now: Time,
    ) -> Survey {
        // No count depends on the state: an assignment completes the claim of a pending affinity.
        let state = AffinityState::Confirmed;
        let indexed = true;
        let affinities = cluster.concerned_nodes().flat_map(|node| {
            cluster.rows(node).filter_map(move |(cidr, _)| {
                let owner = Owner::Host(cluster.node_text(node).into());
                let key = (owner, BlockCidr::new(cidr).ok()?);
                Some(row_without_metadata(key, Affinity { state, indexed }))
            })
        });
        let rows = AssignmentRows {
            blocks: Vec::new(),
            affinities: affinities.collect(),
            pools,
            reservations: self.reservations.values().cloned().collect(),
        };
        let mut capacity = Capacity::new(rows, undecodable_reservations(cluster));
        capacity.blocks = self.blocks.clone();
        let held = cluster.holds.blocks.iter();
        let undecodable = held.filter(|cidr| cluster.block_of(**cidr).is_none());
        for cidr in undecodable.filter_map(|cidr| BlockCidr::new(*cidr).ok()) {
            capacity.blocks.put_undecodable(cidr);
        }
        Survey::new(
            capacity
                .with_config(config)
                .accepting_limit_without_strict_affinity()
                .with_take_over(takes_over),
            now,
        )
    }
}

fn undecodable_reservations(cluster: &Inventory) -> Vec<UndecodableObject> {
    cluster
        .holds
        .reservations
        .iter()
        .map(|(name, message)| UndecodableObject {
            kind: ReservationKind::NAME.into(),
            name: name.clone(),
            message: message.clone(),
            block: None,
            handle: None,
        })
        .collect()
}

fn row_without_metadata<K: Kind>(key: K::Key, value: K::Value) -> Row<K> {
    Row {
        key,
        value,
        revision: Revision(String::new()),
        uid: Uid(String::new()),
        extra: Extra::NONE,
    }
}

/// Returns a block that has room and is empty whenever this one is, but cannot assign: of the
/// allocations, only the cooling ones are left, and one that keeps the block from being empty.
fn outline(block: &Block) -> Block {
    let mut allocations = Vec::new();
    let mut attributes = Vec::<Attribute>::new();
    for (ordinal, entry) in block.allocated() {
        let released_at = entry.released_at;
        let known = attributes.iter().position(|a| a.released_at == released_at);
        let is_kept_by_host = || entry.handle.as_deref().is_some_and(is_windows_handle);
        if released_at.is_none() && (known.is_some() || is_kept_by_host()) {
            continue;
        }
        let index = known.unwrap_or_else(|| {
            attributes.push(Attribute {
                released_at,
                ..Attribute::default()
            });
            attributes.len() - 1
        });
        allocations.resize(ordinal as usize, None);
        allocations.push(Some(index as u32));
    }
    allocations.shrink_to_fit();
    attributes.shrink_to_fit();
    Block {
        cidr: block.cidr,
        affinity: block.affinity.clone(),
        claim_time: block.claim_time,
        allocations,
        unallocated: block.unallocated.clone(),
        attributes,
        seq: block.seq,
        seqs: BTreeMap::new(),
    }
}
