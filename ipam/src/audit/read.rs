//! Reads a store for an audit. Each kind is streamed once, and only what the checks need is kept.
//!
//! Handles and affinities are read before the blocks. In either order, an allocation or release
//! between the lists makes its handle look wrong, so findings that such a race can cause are
//! confirmed by reading their rows once more.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::set::{AddrSet, Ranges};

use super::again::WantedRows;
use super::finding::{Finding, FindingKind, ObjectName, SubjectRow};
use super::handles::HandleTable;
use super::reservations::invalid_entries;
use super::rows::{AffinityTable, BlockTable, ReleasedEntry};
use super::unclear::{MissingKinds, Unclear};
use crate::capacity::{AssignmentRows, Capacity, without_owners};
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{AffinityKind, BlockKind, HandleKind, PoolKind, ReservationKind};
use crate::store::Datastore;
use crate::store::{Extra, Kind, Revision, Row, Scanned, StoreError, Table, UndecodableObject};

/// Number of rows of a kind that are read again by name. More are listed.
const MAX_READS_BY_NAME: usize = 100;

/// Data that an audit has read from a store, with the findings about the rows themselves.
#[derive(Clone, Debug)]
pub struct AuditSnapshot {
    /// Findings about rows that are invalid or contradict each other.
    pub findings: Vec<Finding>,
    /// When each attribute entry of a block was released. Compared with the current time by
    /// [`audit`].
    pub(super) released: Vec<ReleasedEntry>,
    /// All pools that can be decoded.
    pub pools: Vec<Row<PoolKind>>,
    /// Objects that cannot be decoded.
    pub bad: Vec<UndecodableObject>,
    /// Kinds of objects that the source does not contain.
    pub missing: MissingKinds,
    /// What assignments read.
    pub(super) capacity: Capacity,
}

impl AuditSnapshot {
    /// Reads a store page by page and checks its rows against each other. `bad` holds objects that
    /// the caller could not decode, `missing` the kinds that the source of the store does not
    /// contain.
    ///
    /// Uses about 100 bytes of memory per handle. Findings that a write during the read can cause
    /// are confirmed by reading their rows once more.
    ///
    /// # Errors
    /// Returns an error if a table cannot be read.
    pub async fn read<S: Datastore>(
        store: &S,
        bad: Vec<UndecodableObject>,
        missing: MissingKinds,
    ) -> Result<Self, StoreError> {
        let mut snapshot = read(store, bad, missing).await?;
        retain_confirmed(store, &mut snapshot.findings).await;
        Ok(snapshot)
    }

    /// Returns what assignments read, with the default configuration. This saves a caller that
    /// needs both another read of all blocks.
    pub fn into_capacity(self) -> Capacity {
        self.capacity
    }

    /// Does the same as [`Self::read`] without the confirmation: for a store that does not change,
    /// or a caller that confirms the findings itself.
    ///
    /// # Errors
    /// Returns an error if a table cannot be read.
    pub async fn read_once<S: Datastore>(
        store: &S,
        bad: Vec<UndecodableObject>,
        missing: MissingKinds,
    ) -> Result<Self, StoreError> {
        read(store, bad, missing).await
    }

    /// Returns what assignments read, with the default configuration; `None` if a part of it is
    /// missing, or cannot be decoded and has a finding of its own.
    pub fn capacity(&self) -> Option<Capacity> {
        let read = [BlockKind::NAME, PoolKind::NAME, ReservationKind::NAME];
        let is_unclear = self.bad.iter().any(|b| read.contains(&b.kind.as_str()));
        if is_unclear || self.missing.blocks || self.missing.pools {
            return None;
        }
        Some(self.capacity.clone())
    }
}

/// Objects of a kind that are half-deleted or cannot be decoded.
struct UnusableRows<K: Kind> {
    half_deleted: Vec<(K::Key, Revision)>,
    bad: Vec<UndecodableObject>,
}

/// Passes every live row of a kind to `row`. Calls `restart` when the scan starts over and all rows
/// so far must be discarded.
async fn scan<K: Kind, T: Send>(
    store: &impl Table<K>,
    into: &mut T,
    restart: impl Fn(&mut T) + Sync,
    row: impl Fn(&mut T, Row<K>) + Sync,
) -> Result<UnusableRows<K>, StoreError> {
    let mut unusable: UnusableRows<K> = UnusableRows {
        half_deleted: Vec::new(),
        bad: Vec::new(),
    };
    let each = &mut |scanned: Scanned<K>| match scanned {
        Scanned::Row(live) => row(into, live),
        Scanned::HalfDeleted(marked) => unusable.half_deleted.push((marked.key, marked.revision)),
        Scanned::Bad(bad) => unusable.bad.push(bad),
        Scanned::Restart => {
            unusable = UnusableRows {
                half_deleted: Vec::new(),
                bad: Vec::new(),
            };
            restart(into);
        }
    };
    store.scan_only_to_read(each).await?;
    Ok(unusable)
}

/// Undecodable objects and findings so far.
struct Reading {
    /// By kind and name: an object that both the caller and the store report is listed once.
    bad: BTreeMap<String, UndecodableObject>,
    findings: BTreeSet<Finding>,
}

impl Reading {
    fn add_undecodable(&mut self, bad: Vec<UndecodableObject>) {
        self.bad.extend(bad.into_iter().map(|b| (b.to_string(), b)));
    }

    /// Records half-deleted and undecodable objects. Returns the keys of the half-deleted ones.
    fn add_unusable<K: Kind>(
        &mut self,
        unusable: UnusableRows<K>,
        subject: impl Fn(&K::Key) -> (ObjectName, SubjectRow),
    ) -> BTreeSet<K::Key> {
        self.add_undecodable(unusable.bad);
        let mut keys = BTreeSet::new();
        for (key, revision) in unusable.half_deleted {
            let (object, row) = subject(&key);
            let message = "marked as deleted, but not removed";
            let finding = Finding::new(FindingKind::HalfDeleted, object, message);
            self.findings.insert(finding.about(row, Some(&revision)));
            keys.insert(key);
        }
        keys
    }
}

/// Reads a store and checks its rows against each other.
async fn read<S: Datastore>(
    store: &S,
    bad: Vec<UndecodableObject>,
    mut missing: MissingKinds,
) -> Result<AuditSnapshot, StoreError> {
    let mut reading = Reading {
        bad: BTreeMap::new(),
        findings: BTreeSet::new(),
    };
    reading.add_undecodable(bad);

    let mut rows = AssignmentRows::default();
    let (affinities, half_affinities) = read_affinities(store, &mut reading, &mut rows).await?;
    let handles = read_handles(store, &mut reading).await?;
    missing.handles |= handles.is_none();
    let (mut handles, half_handles) = handles.unwrap_or_default();
    rows.reservations = read_reservations(store, &mut reading).await?;
    let counted = (!missing.handles).then_some(&mut handles);
    let mut blocks = read_blocks(store, &mut reading, &mut rows, counted).await?;

    let mut pools: Vec<Row<PoolKind>> = Vec::new();
    let unusable = scan(store, &mut pools, Vec::clear, Vec::push).await?;
    reading.add_undecodable(unusable.bad);

    let Reading { bad, mut findings } = reading;
    let bad: Vec<UndecodableObject> = bad.into_values().collect();
    findings.extend(
        bad.iter()
            .map(|b| Finding::new(FindingKind::BadObject, b.into(), &b.message)),
    );
    let unclear = Unclear::new(&bad, missing);
    blocks.report(&unclear, &mut findings);
    if !missing.handles {
        handles.report(&blocks, &unclear, &half_handles, &mut findings);
    }
    if !missing.affinities {
        affinities.report(&blocks, &unclear, &half_affinities, &mut findings);
    }
    rows.pools.clone_from(&pools);
    Ok(AuditSnapshot {
        capacity: Capacity::new(rows, bad.clone()),
        findings: findings.into_iter().collect(),
        released: blocks.released,
        pools,
        bad,
        missing,
    })
}

/// Returns all affinities, and the keys of the half-deleted ones. Adds the former to `rows`.
async fn read_affinities<S: Datastore>(
    store: &S,
    reading: &mut Reading,
    rows: &mut AssignmentRows,
) -> Result<(AffinityTable, BTreeSet<(Owner, BlockCidr)>), StoreError> {
    let mut affinities = AffinityTable::default();
    let keep = |all: &mut Vec<Row<AffinityKind>>, row: Row<AffinityKind>| {
        let extra = Extra::NONE;
        all.push(Row { extra, ..row });
    };
    let unusable = scan(store, &mut rows.affinities, Vec::clear, keep).await?;
    for row in &rows.affinities {
        affinities.add_row(row.clone());
    }
    let half_deleted = reading.add_unusable::<AffinityKind>(unusable, |key| {
        let row = SubjectRow::Affinity(key.0.clone(), key.1);
        (ObjectName::of_affinity(key), row)
    });
    Ok((affinities, half_deleted))
}

/// Returns all handles, and the ids of the half-deleted ones; `None` if the store does not serve
/// handles.
async fn read_handles<S: Datastore>(
    store: &S,
    reading: &mut Reading,
) -> Result<Option<(HandleTable, BTreeSet<HandleId>)>, StoreError> {
    let mut handles = HandleTable::default();
    let restart = |all: &mut HandleTable| *all = HandleTable::default();
    let row = |all: &mut HandleTable, row: Row<HandleKind>| all.add_row(&row);
    let unusable = match scan(store, &mut handles, restart, row).await {
        Err(StoreError::NotServed(_)) => return Ok(None),
        unusable => unusable?,
    };
    let half_deleted = reading.add_unusable::<HandleKind>(unusable, |key| {
        let row = SubjectRow::Handle(key.clone(), Vec::new());
        (ObjectName::of_handle(key), row)
    });
    Ok(Some((handles, half_deleted)))
}

/// Returns the reservations; none if the store does not serve them.
async fn read_reservations<S: Datastore>(
    store: &S,
    reading: &mut Reading,
) -> Result<Vec<Row<ReservationKind>>, StoreError> {
    let mut rows: Vec<Row<ReservationKind>> = Vec::new();
    match scan(store, &mut rows, Vec::clear, Vec::push).await {
        Ok(unusable) => reading.add_undecodable(unusable.bad),
        Err(StoreError::NotServed(_)) => {}
        Err(e) => return Err(e),
    }
    reading
        .findings
        .extend(rows.iter().flat_map(invalid_entries));
    Ok(rows)
}

/// What the scan of the blocks fills.
struct BlockScan<'a> {
    table: BlockTable,
    rows: Vec<Row<BlockKind>>,
    handles: Option<&'a mut HandleTable>,
}

impl BlockScan<'_> {
    fn add_row(&mut self, row: Row<BlockKind>, reserved: &Ranges) {
        self.table.add_row(&row, reserved);
        if let Some(handles) = &mut self.handles {
            handles.add_block(&row);
        }
        self.rows.push(without_owners(row));
    }

    fn restart(&mut self) {
        self.table = BlockTable::default();
        self.rows.clear();
        if let Some(handles) = &mut self.handles {
            handles.forget_blocks();
        }
    }
}

/// Returns all blocks, adds them to `rows`, and counts their addresses in `handles`. It must not
/// need the owner attributes, which `ipamctl` leaves out when it reads a dump for an audit.
async fn read_blocks<S: Datastore>(
    store: &S,
    reading: &mut Reading,
    rows: &mut AssignmentRows,
    handles: Option<&mut HandleTable>,
) -> Result<BlockTable, StoreError> {
    let sets: Vec<AddrSet> = rows.reservations.iter().map(|r| r.value.set()).collect();
    let reserved: Ranges = sets.iter().flat_map(AddrSet::nets).collect();
    let mut blocks = BlockScan {
        table: BlockTable::default(),
        rows: Vec::new(),
        handles,
    };
    let add_row = |blocks: &mut BlockScan<'_>, row: Row<BlockKind>| blocks.add_row(row, &reserved);
    let restart = |blocks: &mut BlockScan<'_>| blocks.restart();
    let unusable = scan(store, &mut blocks, restart, add_row).await?;
    reading.add_unusable::<BlockKind>(unusable, |key| {
        (ObjectName::of_block(*key), SubjectRow::Block(*key))
    });
    rows.blocks = blocks.rows;
    Ok(blocks.table)
}

/// Removes findings that no longer hold when their rows are read once more.
async fn retain_confirmed<S: Datastore>(store: &S, findings: &mut Vec<Finding>) {
    let mut wanted = WantedRows::default();
    for finding in findings.iter() {
        wanted.finding(finding);
    }
    // If the store cannot be read now, the findings stay as they are.
    if let Ok(mut rows) = wanted.read(store, MAX_READS_BY_NAME).await {
        for finding in std::mem::take(findings) {
            if rows.confirms(&finding).await {
                findings.push(finding);
            }
        }
    }
}
