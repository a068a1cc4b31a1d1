//! What-if: changes of a [`Capacity`], and assignments for all nodes of a large cluster.

mod bookmarks;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use ipam_accounting::tracker::Tracker;
use ipnet::IpNet;

use self::bookmarks::Bookmarks;
use super::{Capacity, Shortage, TrialClock};
use crate::Ipam;
use crate::assign::{AutoAssign, MAX_ADDRESSES};
use crate::block::{Block, HandleCheck, ReleaseOption, is_over};
use crate::claim::CREATED_PER_READING;
use crate::clock::{Clock as _, Time};
use crate::ids::BlockCidr;
use crate::mem::{MemStore, StoredKind};
use crate::model::{AffinityKind, BlockKind, Node, NodeKind, Pool, PoolKind, Reservation};
use crate::per_family::PerFamily;
use crate::pools::Family;
use crate::selector::Labels;
use crate::store::{Extra, Kind, Revision, Row, RowEvent, Uid, Watch};

pub(super) fn row<K: Kind>(key: K::Key, value: K::Value) -> Row<K> {
    Row {
        key,
        value,
        revision: Revision("simulated".into()),
        uid: Uid("simulated".into()),
        extra: Extra::NONE,
    }
}

impl Capacity {
    /// Returns all pools, enabled or not.
    pub fn pool_rows(&self) -> &[Row<PoolKind>] {
        self.pools.rows()
    }

    /// Returns the blocks that can be decoded. Their allocations name no owner, except those of a
    /// [`Simulation`], which name their node.
    pub fn block_values(&self) -> impl Iterator<Item = &Block> {
        self.blocks.rows().map(|row| &row.value)
    }

    /// Returns the address counts of all pools and blocks.
    pub fn tracker(&self) -> Tracker {
        let mut cache = ipam_accounting::Inventory::new();
        for pool in self.pool_rows() {
            cache.put_pool(&pool.key, pool.value.cidr.clone().ok());
        }
        let reserved = self.reservations.iter().map(|row| row.value.set());
        let reserved = reserved
            .flat_map(|set| Vec::from_iter(set.nets()))
            .collect();
        cache.tracker.put_reservation("all", reserved);
        for block in self.block_values() {
            cache.put_block(&block.facts(""));
        }
        cache.tracker
    }

    /// Returns whether an IPReservation has an address.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn is_reserved(&self, ip: IpAddr) -> bool {
        self.reserved().contains(ip)
    }

    /// Returns whether reservations cover a whole range.
    pub fn is_all_reserved(&self, net: IpNet) -> bool {
        self.reserved().covers(net)
    }

    /// Returns whether some request can get an address, now or after its cooldown, unless the IPAM
    /// configuration is in the way.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn can_assign(&self, ip: IpAddr) -> bool {
        if self.is_reserved(ip) || !self.pools.enabled().any(|pool| pool.cidr.contains(&ip)) {
            return false;
        }
        let Some(cidr) = self.blocks.containing(ip) else {
            return true;
        };
        let (Some(row), Some(ordinal)) = (self.blocks.get(cidr), cidr.ordinal(ip)) else {
            return false;
        };
        let is_cooling = |entry: &crate::block::Attribute| entry.released_at.is_some();
        row.value.unallocated.contains(&ordinal) || row.value.entry(ordinal).is_some_and(is_cooling)
    }

    /// Returns how many cooling addresses of a block the plugin would free at `now`, without the
    /// reserved ones.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn cooled_in(&self, block: IpNet, now: Time) -> usize {
        let Some(row) = BlockCidr::new(block)
            .ok()
            .and_then(|cidr| self.blocks.get(cidr))
        else {
            return 0;
        };
        let cooldown = crate::frees_after(self.collects, &self.snapshot.config);
        row.value
            .allocated()
            .filter(|(_, entry)| {
                entry
                    .released_at
                    .is_some_and(|since| is_over(since, now, cooldown))
            })
            .filter_map(|(ordinal, _)| row.key.ip(ordinal))
            .filter(|ip| !self.is_reserved(*ip))
            .count()
    }

    /// Adds a pool, or replaces the one of this name.
    pub fn put_pool(&mut self, name: &str, pool: Pool) {
        let mut rows = self.pool_rows().to_vec();
        match rows.iter_mut().find(|row| row.key == name) {
            Some(row) => row.value = pool,
            None => rows.push(row(name.to_owned(), pool)),
        }
        self.set_pools(rows);
    }

    /// Reserves further addresses.
    pub fn reserve(&mut self, nets: &[IpNet]) {
        let entries = nets.iter().map(ToString::to_string).collect();
        // No object can have this name.
        let name = format!("simulated {}", self.reservations.len());
        self.reservations.push(row(name, Reservation { entries }));
        let snapshot = Arc::make_mut(&mut self.snapshot);
        for net in nets {
            snapshot.reserved.insert(*net);
        }
        self.blocks.forget_room();
        self.forget_rooms();
    }

    /// Frees addresses, as a release and the end of their cooldown would.
    pub fn free(&mut self, ips: impl IntoIterator<Item = IpAddr>, now: Time) {
        self.free_in_blocks(ips, now);
    }

    /// Does the same as [`Self::free`], and returns the blocks that have changed.
    fn free_in_blocks(
        &mut self,
        ips: impl IntoIterator<Item = IpAddr>,
        now: Time,
    ) -> Vec<BlockCidr> {
        let mut by_block = BTreeMap::<BlockCidr, Vec<ReleaseOption>>::new();
        for ip in ips {
            let option = ReleaseOption {
                ip,
                handle: HandleCheck::Any,
                seq: None,
                entry: None,
                unused: true,
            };
            for block in self.blocks.overlapping(ip.into()) {
                by_block.entry(block).or_default().push(option.clone());
            }
        }
        let mut changed = Vec::new();
        for (cidr, options) in by_block {
            if let Some(mut row) = self.blocks.get(cidr).cloned()
                && row.value.release(&options, now, None).is_ok()
            {
                self.blocks.put(row);
                changed.push(cidr);
                self.rooms[Family::of(cidr.net())].clear();
            }
        }
        changed
    }

    /// Removes the blocks that `goes` selects, with their allocations and affinities.
    pub fn remove_blocks(&mut self, goes: impl Fn(&Block) -> bool) {
        let gone = self.block_values().filter(|block| goes(block));
        let gone: Vec<BlockCidr> = gone.map(|block| block.cidr).collect();
        for cidr in &gone {
            self.blocks.remove(*cidr);
        }
        for rows in self.affinities.values_mut() {
            rows.retain(|row| gone.binary_search(&row.cidr()).is_err());
        }
        self.forget_rooms();
    }

    /// Begins a simulation, in which the time stands still.
    pub fn simulation(self, now: Time) -> Simulation {
        let ipam = self.trial(Vec::new(), now);
        Simulation {
            block_changes: watch_changes(ipam.store()),
            affinity_changes: watch_changes(ipam.store()),
            largest_request: PerFamily {
                v4: self.largest_request(Family::V4),
                v6: self.largest_request(Family::V6),
            },
            bookmarks: Bookmarks::default(),
            capacity: self,
            ipam,
        }
    }

    /// Returns a number of addresses that needs so few new blocks that the assignment does not list
    /// the blocks again.
    fn largest_request(&self, family: Family) -> usize {
        let smallest_host_bits = self
            .pool_rows()
            .iter()
            .map(|row| &row.value)
            .filter(|pool| pool.cidr.as_ref().is_ok_and(|c| Family::of(*c) == family))
            .map(|pool| family.bits().saturating_sub(pool.block_size).min(16))
            .min()
            .unwrap_or(0);
        let blocks = CREATED_PER_READING / 2;
        (blocks << smallest_host_bits).min(MAX_ADDRESSES)
    }
}

/// Returns the future changes of a kind.
fn watch_changes<K: StoredKind>(store: &MemStore) -> BoxStream<'static, RowEvent<K>> {
    let mut events = Watch::<K>::watch(store).boxed();
    while next_change(&mut events).is_some() {}
    events
}

/// Returns the next change that has already happened.
fn next_change<K: Kind>(events: &mut BoxStream<'static, RowEvent<K>>) -> Option<RowEvent<K>> {
    events.next().now_or_never().flatten()
}

/// Real assignments in memory, like those of [`Capacity::trial`]. There, each claim lists all
/// blocks, which takes minutes for thousands of nodes; here, the list is kept current.
pub struct Simulation {
    capacity: Capacity,
    ipam: Ipam<MemStore, TrialClock>,
    block_changes: BoxStream<'static, RowEvent<BlockKind>>,
    affinity_changes: BoxStream<'static, RowEvent<AffinityKind>>,
    largest_request: PerFamily<usize>,
    bookmarks: Bookmarks,
}

/// The addresses that a node has got in a [`Simulation`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placed {
    /// The addresses, in the order of their assignment.
    pub ips: Vec<IpAddr>,
    /// Why there are fewer than wanted, if that is so.
    pub shortage: Option<Shortage>,
}

impl Simulation {
    /// Assigns `count` addresses of a family to a node with these labels. The numbers of addresses
    /// and the handle of `request` are ignored.
    pub async fn assign(
        &mut self,
        request: &AutoAssign,
        family: Family,
        labels: &Labels,
        count: usize,
    ) -> Placed {
        let mut request = request.clone();
        let mut placed = Placed::default();
        request.handle = None;
        request.attrs = [("node".to_owned(), request.host.clone())].into();
        let node = Node {
            labels: labels.clone(),
        };
        let store = self.ipam.store();
        store.put::<NodeKind>(row(request.host.clone(), node), false);
        while placed.ips.len() < count && placed.shortage.is_none() {
            let wanted = (count - placed.ips.len()).min(self.largest_request[family]);
            request.num = Default::default();
            request.num[family] = wanted;
            match self.assign_some(&request, family, labels).await {
                Ok(ips) => placed.ips.extend(ips.iter().map(IpNet::addr)),
                Err(shortage) => placed.shortage = Some(shortage),
            }
        }
        placed
    }

    /// Frees addresses again, which nothing has used.
    pub fn free(&mut self, ips: &[IpAddr]) {
        let now = self.ipam.clock.now();
        let changed = self.capacity.free_in_blocks(ips.iter().copied(), now);
        let blocks = &self.capacity.blocks;
        for row in changed.into_iter().filter_map(|cidr| blocks.get(cidr)) {
            self.ipam.store().put(row.clone(), false);
            self.bookmarks.note_freed(&self.capacity, &row.value);
        }
        self.apply_writes();
    }

    /// Returns the objects after all assignments.
    pub fn finish(self) -> Capacity {
        self.capacity
    }

    /// Assigns at least one address of a request.
    async fn assign_some(
        &mut self,
        request: &AutoAssign,
        family: Family,
        labels: &Labels,
    ) -> Result<Vec<IpNet>, Shortage> {
        let foreseen = self.prepare(request, family, labels);
        if let Err(shortage) = &foreseen
            && !self.prepare_giving_up(request, family, labels)
        {
            return Err(shortage.clone());
        }
        let Capacity {
            snapshot,
            pools,
            blocks,
            rooms,
            ..
        } = &mut self.capacity;
        rooms[family].clear();
        let assign = self
            .ipam
            .assign_with_known_blocks(request, family, snapshot, pools, blocks);
        let assigned = assign.await.map_err(Shortage::Refused)?;
        self.apply_writes();
        self.bookmarks
            .begin(&self.capacity, request, family, labels);
        if assigned.ips.is_empty() {
            foreseen?;
            Err(assigned
                .stopped
                .map_or(Shortage::Exhausted, Shortage::Refused))
        } else {
            Ok(assigned.ips)
        }
    }

    /// Puts the labels of a node into the snapshot, and the affinities that its request needs.
    ///
    /// # Errors
    /// The request would get no address.
    fn prepare(
        &mut self,
        request: &AutoAssign,
        family: Family,
        labels: &Labels,
    ) -> Result<(), Shortage> {
        let capacity = &mut self.capacity;
        let now = self.ipam.clock.now();
        let cooldown = self.ipam.frees_after(&capacity.snapshot.config);
        let reserved = capacity.reserved();
        let has_room = |block: &Block| block.availability(now, cooldown, reserved).has_room;
        if request.num[family] == 1
            && let Some(row) = self
                .bookmarks
                .next(capacity, request, family, labels, has_room)
        {
            let snapshot = Arc::make_mut(&mut capacity.snapshot);
            snapshot.node.clone_from(labels);
            snapshot.rows = vec![row];
            return Ok(());
        }
        let room = capacity.room(request, family, labels.clone(), 1, now);
        if let Some(shortage) = room.shortage {
            return Err(shortage);
        }
        capacity
            .select_node(request, labels.clone())
            .map_err(Shortage::Refused)
    }

    /// Prepares a request that gets no address, and returns whether it must run all the same: it
    /// gives up the empty blocks of pools that no longer select the node, which others can claim.
    fn prepare_giving_up(&mut self, request: &AutoAssign, family: Family, labels: &Labels) -> bool {
        let capacity = &mut self.capacity;
        let Ok(pools) = capacity.pools.qualify(request, family, labels) else {
            return false;
        };
        let now = self.ipam.clock.now();
        let cooldown = self.ipam.frees_after(&capacity.snapshot.config);
        let reserved = capacity.reserved();
        let is_empty =
            |row: &Row<BlockKind>| row.value.availability(now, cooldown, reserved).is_empty;
        let owned = capacity
            .affinities
            .get(&request.owner())
            .into_iter()
            .flatten();
        let gives_up = owned.map(|row| row.cidr()).any(|cidr| {
            pools.gives_up(cidr, labels) && capacity.blocks.get(cidr).is_none_or(is_empty)
        });
        gives_up && capacity.select_node(request, labels.clone()).is_ok()
    }

    /// Applies what an assignment has written. It records only what it needs itself.
    fn apply_writes(&mut self) {
        let Capacity {
            blocks, affinities, ..
        } = &mut self.capacity;
        while let Some(event) = next_change(&mut self.block_changes) {
            match event {
                RowEvent::Put(row) => blocks.put(row),
                RowEvent::Gone(cidr) => blocks.remove(cidr),
                RowEvent::Synced => {}
            }
        }
        while let Some(event) = next_change(&mut self.affinity_changes) {
            let ((owner, cidr), row) = match event {
                RowEvent::Put(row) => (row.key.clone(), Some(row)),
                RowEvent::Gone(key) => (key, None),
                RowEvent::Synced => continue,
            };
            self.bookmarks.forget(&owner);
            // The order is that of a list.
            let rows = affinities.entry(owner).or_default();
            rows.retain(|known| known.cidr() != cidr);
            let at = rows.partition_point(|known| known.cidr() < cidr);
            rows.splice(at..at, row);
        }
    }
}

#[cfg(test)]
mod tests;
