//! Whether a node can get an address, and why not, without a write to the datastore.
//!
//! [`Capacity`] is a copy of what assignments read. It answers with the code of the assignments
//! themselves: [`Capacity::room`] runs their steps without the writes, which is cheap enough for
//! every node of a cluster, and [`Capacity::trial`] makes real assignments in memory, where several
//! requests compete for the same addresses. [`Capacity::survey`] counts how many addresses each node
//! would get.

// Public only for the other crates of this repository.
#[doc(hidden)]
pub mod by_name;
mod cache;
mod contest;
mod demand;
mod excerpt;
mod limit;
mod survey;

mod simulation;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ipam_accounting::facts::{WINDOWS_HANDLE, is_windows_handle};

pub use self::cache::RoomCache;
pub use self::contest::{Contest, contests};
pub use self::demand::{Demand, NamespaceRequest};
pub(crate) use self::demand::{families_in_use, usual_families};
pub use self::limit::Limit;
pub use self::survey::{NodeRoom, PoolRoom, Survey};
use crate::assign::{AssignmentSnapshot, AutoAssign, KnownPools, RoomQuestion};
use crate::audit::reservations::invalid_entries;
use crate::block::{Attribute, Block, HostReserve};
use crate::block_index::BlockIndex;
use crate::clock::{Clock, Time};
use crate::error::chain;
use crate::ids::{BlockCidr, Owner};
use crate::mem::{MemStore, StoredKind};
use crate::model::{
    AffinityKind, BlockKind, Config, ConfigKind, NodeKind, PoolKind, ReservationKind,
};
use crate::per_family::PerFamily;
use crate::pools::{Family, Use};
use crate::selector::Labels;
use crate::store::{
    Datastore, Extra, Kind, Listing, Revision, Row, Scanned, StoreError, Table, Uid,
    UndecodableObject,
};
use crate::{Collection, Error, Ipam, Ranges};

pub use self::simulation::{Placed, Simulation};

/// Why a node gets no address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortage {
    /// The assignment ends with this error: no pool qualifies, or the node may claim no block.
    Refused(Error),
    /// Only blocks of others have free addresses, and strict affinity forbids borrowing them.
    StrictAffinity,
    /// The pools that the node may use have no free address.
    Exhausted,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(e) => f.write_str(&chain(e)),
            Self::StrictAffinity => f.write_str(
                "no unclaimed block is left, and strict affinity prevents borrowing from other \
                 nodes",
            ),
            Self::Exhausted => f.write_str("the eligible pools have no free addresses"),
        }
    }
}

/// Where a node can get addresses of one family.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Room {
    /// Number of the node's blocks that count towards its limit.
    pub blocks: usize,
    /// Whether one of these blocks has a free address.
    pub has_free: bool,
    /// Blocks that the node would claim if it alone grew.
    pub claimable: Vec<BlockCidr>,
    /// Why the next request gets no address; `None` if it gets one.
    pub shortage: Option<Shortage>,
}

impl Room {
    pub(crate) fn refused(e: Error) -> Self {
        Self {
            shortage: Some(Shortage::Refused(e)),
            ..Self::default()
        }
    }
}

/// Returns the request that Calico's CNI plugin makes for a pod, without the numbers of addresses.
///
/// A Windows node keeps the first three and the last address of each IPv4 block. It gets only one
/// block, as with every CNI configuration that Calico ships for Windows, unless it already has
/// several in the pools of the request.
pub fn pod_request(node: &str, windows: bool) -> AutoAssign {
    let mut request = AutoAssign::new(node, Use::Workload);
    if !windows {
        return request;
    }
    request.single_block = true;
    let reserve = HostReserve {
        first: 3,
        last: 1,
        handle: WINDOWS_HANDLE.into(),
        note: String::new(),
    };
    request.windows().reserve(Family::V4, reserve)
}

/// A clock that stands still.
#[derive(Clone, Copy, Debug)]
pub struct TrialClock(Time);

impl Clock for TrialClock {
    fn now(&self) -> Time {
        self.0
    }
}

/// The rows that assignments read.
#[derive(Clone, Debug, Default)]
pub(crate) struct AssignmentRows {
    /// Blocks after [`without_owners`].
    pub blocks: Vec<Row<BlockKind>>,
    pub affinities: Vec<Row<AffinityKind>>,
    pub pools: Vec<Row<PoolKind>>,
    pub reservations: Vec<Row<ReservationKind>>,
}

/// A copy of the objects that decide whether a node can get an address.
#[derive(Clone, Debug)]
pub struct Capacity {
    /// Has the labels and affinities of the node that was asked about last. Has no pools, because
    /// an assignment copies it for each claim.
    snapshot: Arc<AssignmentSnapshot>,
    pools: Arc<KnownPools>,
    blocks: BlockIndex,
    affinities: BTreeMap<Owner, Vec<Row<AffinityKind>>>,
    reservations: Vec<Row<ReservationKind>>,
    bad: Vec<UndecodableObject>,
    takes_over: bool,
    collects: Collection,
    accepts_any_limit: bool,
    /// The results of [`Self::room`] since the last change of the objects, so that the pods of a
    /// node share them.
    rooms: PerFamily<BTreeMap<RoomCall, Room>>,
}

/// All that a result of [`Capacity::room`] depends on, apart from the objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RoomCall {
    question: RoomQuestion,
    most: usize,
    now: Time,
    takes_over: bool,
}

impl Capacity {
    /// Reads a store, with the default configuration. `bad` holds objects that the caller could not
    /// decode. Uses about 1 kB of memory per block of 64 addresses.
    ///
    /// # Errors
    /// Returns an error if a table cannot be read.
    pub async fn read<S: Datastore>(
        store: &S,
        mut bad: Vec<UndecodableObject>,
    ) -> Result<Self, StoreError> {
        let rows = AssignmentRows {
            blocks: scan(store, &mut bad, without_owners).await?,
            affinities: scan(store, &mut bad, |row| row).await?,
            pools: scan(store, &mut bad, |row| row).await?,
            reservations: match scan(store, &mut bad, |row| row).await {
                Err(StoreError::NotServed(_)) => Vec::new(),
                rows => rows?,
            },
        };
        Ok(Self::new(rows, bad))
    }

    pub(crate) fn new(rows: AssignmentRows, bad: Vec<UndecodableObject>) -> Self {
        let mut affinities = BTreeMap::<_, Vec<_>>::new();
        for mut row in rows.affinities {
            // Calico before v3.31 finds affinities without labels.
            row.value.indexed = true;
            row.extra = Extra::NONE;
            affinities.entry(row.key.0.clone()).or_default().push(row);
        }
        let sets: Vec<_> = rows.reservations.iter().map(|r| r.value.set()).collect();
        let snapshot = AssignmentSnapshot {
            config: Config::default(),
            node: Labels::new(),
            pools: listing(Vec::new(), &[]),
            reserved: sets.iter().flat_map(|set| set.nets()).collect(),
            rows: Vec::new(),
        };
        Self {
            snapshot: Arc::new(snapshot),
            pools: Arc::new(KnownPools::new(listing(rows.pools, &bad))),
            blocks: listing(rows.blocks, &bad).into(),
            affinities,
            reservations: rows.reservations,
            bad,
            takes_over: true,
            collects: Collection::Cooled,
            accepts_any_limit: false,
            rooms: PerFamily::default(),
        }
    }

    /// Sets the IPAM configuration.
    #[must_use]
    pub fn with_config(mut self, config: Config) -> Self {
        Arc::make_mut(&mut self.snapshot).config = config;
        self.forget_rooms();
        self
    }

    /// Sets whether a node that finds no unclaimed block takes over an empty one, which is the
    /// default.
    #[must_use]
    pub fn with_take_over(mut self, takes_over: bool) -> Self {
        self.takes_over = takes_over;
        self
    }

    /// Sets whether the plugin frees an address whose cooldown is over, which is the default. A plugin
    /// that does not know the cooldown never does.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    #[must_use]
    pub fn freeing_cooled(mut self, frees: bool) -> Self {
        self.collects = if frees {
            Collection::Cooled
        } else {
            Collection::Nothing
        };
        self.forget_rooms();
        self
    }

    /// Predicts what a client with [`Ipam::accepting_limit_without_strict_affinity`] does, and so
    /// what Calico does.
    #[must_use]
    pub fn accepting_limit_without_strict_affinity(mut self) -> Self {
        self.accepts_any_limit = true;
        self
    }

    /// Ignores the namespace selectors of pools, to ask whether a pod of any namespace gets an
    /// address.
    #[must_use]
    pub fn for_any_namespace(mut self) -> Self {
        let mut rows = self.pools.rows().to_vec();
        for row in &mut rows {
            row.value.namespace_selector.clear();
        }
        self.set_pools(rows);
        self
    }

    fn set_pools(&mut self, rows: Vec<Row<PoolKind>>) {
        self.pools = Arc::new(KnownPools::new(listing(rows, &self.bad)));
        self.forget_rooms();
    }

    /// Must be called after each change that may concern both families.
    fn forget_rooms(&mut self) {
        self.rooms = PerFamily::default();
    }

    /// Returns the addresses of all reservations.
    pub(crate) fn reserved(&self) -> &Ranges {
        &self.snapshot.reserved
    }

    /// Returns the name of the first reservation with an entry that Calico cannot parse.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn invalid_reservation(&self) -> Option<&str> {
        self.reservations
            .iter()
            .find(|row| invalid_entries(row).next().is_some())
            .map(|row| row.key.as_str())
    }

    /// Returns the room for one family of a request, on a node with these labels. The search for
    /// claimable blocks ends after `most`, but not before the first.
    pub fn room(
        &mut self,
        request: &AutoAssign,
        family: Family,
        labels: Labels,
        most: usize,
        now: Time,
    ) -> Room {
        let call = RoomCall {
            question: self.pools.question(request, family, &labels),
            most,
            now,
            takes_over: self.takes_over,
        };
        if let Some(room) = self.rooms[family].get(&call) {
            return room.clone();
        }
        if let Err(e) = self.select_node(request, labels) {
            return Room::refused(e);
        }
        let ipam = self.client(MemStore::new(), now);
        let room = ipam.room(
            request,
            family,
            &self.snapshot,
            &self.pools,
            &mut self.blocks,
            most.max(1),
        );
        self.rooms[family].insert(call, room.clone());
        room
    }

    /// Makes the snapshot that of the node of a request.
    ///
    /// # Errors
    /// The error that ends every assignment before it looks at a pool.
    fn select_node(&mut self, request: &AutoAssign, labels: Labels) -> Result<(), Error> {
        self.snapshot.config.require_valid(self.accepts_any_limit)?;
        if let Some(object) = undecodable_of_kind::<ReservationKind>(&self.bad).next() {
            return Err(StoreError::Undecodable(object.into()).into());
        }
        let rows = self.affinities.get(&request.owner()).cloned();
        let snapshot = Arc::make_mut(&mut self.snapshot);
        snapshot.node = labels;
        snapshot.rows = rows.unwrap_or_default();
        Ok(())
    }

    /// Returns a survey, which counts the room of nodes and pools at a moment.
    pub fn survey(&self, now: Time) -> Survey {
        Survey::new(self.clone(), now)
    }

    /// Returns empty blocks, at most `most`, that a node without room could use if it took them
    /// over.
    pub fn withheld(
        &mut self,
        request: &AutoAssign,
        family: Family,
        labels: Labels,
        most: usize,
        now: Time,
    ) -> Vec<BlockCidr> {
        let takes_over = std::mem::replace(&mut self.takes_over, true);
        let mut blocks = self.room(request, family, labels, most, now).claimable;
        self.takes_over = takes_over;
        blocks.retain(|block| !takes_over && self.blocks.has(*block));
        blocks
    }

    /// Returns a client on a copy of the objects in memory, with these nodes.
    pub fn trial(&self, nodes: Vec<Row<NodeKind>>, now: Time) -> Ipam<MemStore, TrialClock> {
        fn put<K: StoredKind>(store: &MemStore, rows: impl IntoIterator<Item = Row<K>>) {
            for row in rows {
                store.put(row, false);
            }
        }
        let store = MemStore::new();
        let config: Row<ConfigKind> = Row {
            key: (),
            value: self.snapshot.config.clone(),
            revision: Revision("trial".into()),
            uid: Uid("trial".into()),
            extra: Extra::NONE,
        };
        put(&store, [config]);
        put(&store, nodes);
        put(&store, self.blocks.rows().cloned());
        put(&store, self.affinities.values().flatten().cloned());
        put(&store, self.pools.rows().to_vec());
        put(&store, self.reservations.clone());
        for object in undecodable_of_kind::<BlockKind>(&self.bad) {
            store.put_undecodable::<BlockKind>(object.block, object);
        }
        for object in undecodable_of_kind::<PoolKind>(&self.bad) {
            store.put_undecodable::<PoolKind>(None, object);
        }
        for object in undecodable_of_kind::<ReservationKind>(&self.bad) {
            store.put_undecodable::<ReservationKind>(None, object);
        }
        self.client(store, now)
    }

    fn client(&self, store: MemStore, now: Time) -> Ipam<MemStore, TrialClock> {
        Ipam {
            takes_over: self.takes_over,
            collects: self.collects,
            accepts_any_limit: self.accepts_any_limit,
            ..Ipam::new(store, TrialClock(now))
        }
    }
}

fn undecodable_of_kind<K: Kind>(
    bad: &[UndecodableObject],
) -> impl Iterator<Item = UndecodableObject> {
    bad.iter().filter(|object| object.kind == K::NAME).cloned()
}

fn listing<K: Kind>(rows: Vec<Row<K>>, bad: &[UndecodableObject]) -> Listing<K> {
    let undecodable = undecodable_of_kind::<K>(bad).collect();
    Listing { rows, undecodable }
}

/// Returns what `keep` leaves of each row of a kind, and adds the undecodable objects to `bad`.
async fn scan<K: Kind>(
    store: &impl Table<K>,
    bad: &mut Vec<UndecodableObject>,
    keep: fn(Row<K>) -> Row<K>,
) -> Result<Vec<Row<K>>, StoreError> {
    let mut rows = Vec::new();
    let each = &mut |scanned: Scanned<K>| match scanned {
        Scanned::Row(row) => rows.push(keep(row)),
        Scanned::Bad(object) => bad.push(object),
        Scanned::Restart => rows.clear(),
        Scanned::HalfDeleted(_) => {}
    };
    store.scan(each).await?;
    Ok(rows)
}

/// Returns a block in which allocations name neither handle nor owner: an assignment needs neither,
/// and the blocks of a large cluster have a million of them. Reservations of Windows hosts and
/// cooldowns are kept.
pub(crate) fn without_owners(row: Row<BlockKind>) -> Row<BlockKind> {
    let mut block = row.value;
    let mut entries = Vec::<Attribute>::new();
    for index in block.allocations.iter_mut().flatten() {
        let Some(old) = block.attributes.get(*index as usize) else {
            continue;
        };
        let handle = old.handle.as_ref();
        let entry = Attribute {
            handle: handle.filter(|handle| is_windows_handle(handle)).cloned(),
            released_at: old.released_at,
            ..Attribute::default()
        };
        let known = entries.iter().position(|known| *known == entry);
        *index = known.unwrap_or_else(|| {
            entries.push(entry);
            entries.len() - 1
        }) as u32;
    }
    entries.shrink_to_fit();
    let value = Block {
        attributes: entries,
        seqs: BTreeMap::new(),
        ..block
    };
    Row {
        value,
        extra: Extra::NONE,
        ..row
    }
}

#[cfg(test)]
mod tests;
