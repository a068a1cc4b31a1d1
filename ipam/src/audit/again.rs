//! A second read of the rows that findings and leaks are based on. Few rows of a kind are read by
//! name, and many with one list.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use futures::future::try_join_all;
use ipam_accounting::facts::{Attrs, is_windows_handle};

use super::confirm::still_holds;
use super::finding::{Finding, FindingKind, FindingSubject, SubjectRow};
use crate::adopt::ADOPTED;
use crate::block::{Attribute, Block};
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::mem::{MemStore, StoredKind};
use crate::model::{AffinityKind, BlockKind, HandleKind};
use crate::store::{Datastore, Extra, Row, Scanned, StoreError, Table, UndecodableObject};

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 16;

/// Rows that are to be read again.
#[derive(Debug, Default)]
pub struct WantedRows {
    blocks: BTreeSet<BlockCidr>,
    handles: BTreeSet<HandleId>,
    affinities: BTreeSet<(Owner, BlockCidr)>,
    /// Addresses whose owner attributes are needed.
    addresses: BTreeSet<IpAddr>,
    /// Blocks of which the affinity of the current owner is needed.
    owned: BTreeSet<BlockCidr>,
    /// Blocks of which all affinities are needed.
    contested: BTreeSet<BlockCidr>,
    /// Whether a row is expected to be half-deleted.
    has_half_deleted: bool,
}

impl WantedRows {
    /// Adds the rows that [`CurrentRows::confirms`] needs for a finding.
    pub fn finding(&mut self, finding: &Finding) {
        self.has_half_deleted |= finding.kind == FindingKind::HalfDeleted;
        match finding.subject.as_ref().map(|subject| &subject.row) {
            None => {}
            Some(SubjectRow::Handle(handle, blocks)) => {
                self.handles.insert(handle.clone());
                self.blocks.extend(blocks);
            }
            Some(SubjectRow::Affinity(owner, cidr)) => {
                self.affinities.insert((owner.clone(), *cidr));
                self.blocks.insert(*cidr);
            }
            Some(SubjectRow::Block(cidr)) if finding.kind == FindingKind::DuplicateAffinity => {
                self.contested.insert(*cidr);
            }
            Some(SubjectRow::Block(cidr)) => {
                self.blocks.insert(*cidr);
                self.owned.insert(*cidr);
            }
        }
    }

    /// Adds a block, with the whole attribute entry of `address`.
    pub fn block(&mut self, cidr: BlockCidr, address: Option<IpAddr>) {
        self.blocks.insert(cidr);
        self.addresses.extend(address);
    }

    /// Returns the largest number of rows of one kind.
    pub fn most(&self) -> usize {
        let affinities = self.affinities.len() + self.owned.len();
        self.blocks.len().max(self.handles.len()).max(affinities)
    }

    /// Reads the rows. A kind of which more than `few` are wanted is listed.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn read<S: Datastore>(
        &self,
        store: &S,
        few: usize,
    ) -> Result<CurrentRows, StoreError> {
        let into = MemStore::new();
        let reader = Reader {
            into: &into,
            few,
            has_half_deleted: self.has_half_deleted,
        };
        let is_wanted = |key: &HandleId| self.handles.contains(key);
        let handles = Selection {
            keys: Some(&self.handles),
            is_wanted: &is_wanted,
            key_of_undecodable: &|_| None,
        };
        reader
            .copy_rows::<HandleKind>(store, handles, &|_| {})
            .await?;

        let is_wanted = |key: &BlockCidr| self.blocks.contains(key);
        let blocks = Selection {
            keys: Some(&self.blocks),
            is_wanted: &is_wanted,
            key_of_undecodable: &|bad| bad.block,
        };
        let slim = |row: &mut Row<BlockKind>| self.remove_unwanted_owners(row);
        reader.copy_rows::<BlockKind>(store, blocks, &slim).await?;

        let mut named = self.affinities.clone();
        for cidr in &self.owned {
            let block = into.peek::<BlockKind>(cidr);
            named.extend(block.and_then(|(row, _)| Some((row.value.owner()?, *cidr))));
        }
        let is_wanted =
            |key: &(Owner, BlockCidr)| named.contains(key) || self.contested.contains(&key.1);
        let all_named = self.contested.is_empty().then_some(&named);
        let affinities = Selection {
            keys: all_named,
            is_wanted: &is_wanted,
            key_of_undecodable: &|_| None,
        };
        let read = reader.copy_rows::<AffinityKind>(store, affinities, &|_| {});
        read.await?;
        Ok(CurrentRows {
            rows: into,
            last: None,
        })
    }

    /// Removes the owners that are not asked for, which take most of the memory of a block.
    fn remove_unwanted_owners(&self, row: &mut Row<BlockKind>) {
        let is_asked =
            |ordinal| (row.key.ip(ordinal)).is_some_and(|ip| self.addresses.contains(&ip));
        let mut asked = BTreeSet::<u32>::new();
        for (ordinal, index) in (0..).zip(&row.value.allocations) {
            if let Some(index) = index
                && is_asked(ordinal)
            {
                asked.insert(*index);
            }
        }
        for (index, entry) in (0..).zip(&mut row.value.attributes) {
            if !asked.contains(&index) {
                entry.active = Attrs::from_iter(entry.active.remove_entry(ADOPTED));
                entry.alternate = Attrs::new();
                entry.handle.take_if(|handle| {
                    !is_windows_handle(handle) && !self.handles.contains(&HandleId::new(handle))
                });
            }
        }
        merge_equal_entries(&mut row.value);
    }
}

/// Lets addresses with equal entries share one. Most entries are equal once their owners are
/// removed, and nearly all blocks of a large and busy cluster are read again.
fn merge_equal_entries(block: &mut Block) {
    let mut numbers = HashMap::<&Attribute, u32>::new();
    let mut merged = Vec::new();
    for index in block.allocations.iter_mut().flatten() {
        // An index without an entry has none afterwards, either.
        let Some(entry) = block.attributes.get(*index as usize) else {
            continue;
        };
        *index = *numbers.entry(entry).or_insert_with(|| {
            merged.push(entry.clone());
            merged.len() as u32 - 1
        });
    }
    merged.shrink_to_fit();
    block.attributes = merged;
}

/// The wanted rows of a kind.
struct Selection<'a, Key> {
    /// Their keys, if all are known.
    keys: Option<&'a BTreeSet<Key>>,
    is_wanted: &'a (dyn Fn(&Key) -> bool + Sync),
    key_of_undecodable: &'a (dyn Fn(&UndecodableObject) -> Option<Key> + Sync),
}

struct Reader<'a> {
    into: &'a MemStore,
    few: usize,
    has_half_deleted: bool,
}

impl Reader<'_> {
    async fn copy_rows<K: StoredKind>(
        &self,
        store: &impl Table<K>,
        wanted: Selection<'_, K::Key>,
        slim: &(dyn Fn(&mut Row<K>) + Sync),
    ) -> Result<(), StoreError> {
        let mut found: Vec<Scanned<K>> = Vec::new();
        let mut each = |mut scanned: Scanned<K>| {
            match &mut scanned {
                Scanned::Row(row) | Scanned::HalfDeleted(row) if (wanted.is_wanted)(&row.key) => {
                    row.extra = Extra::NONE;
                    slim(row);
                }
                Scanned::Row(_) | Scanned::HalfDeleted(_) => return,
                Scanned::Bad(_) => {}
                Scanned::Restart => found.clear(),
            }
            found.push(scanned);
        };
        let needs_list = match wanted.keys {
            Some(keys) if keys.len() <= self.few => {
                match self.read_by_name(store, keys, &mut each).await {
                    Ok(()) => false,
                    // A user may have the permission to list, and not to get.
                    Err(StoreError::Forbidden(_)) => true,
                    Err(e) => return Err(e),
                }
            }
            _ => true,
        };
        if needs_list {
            each(Scanned::Restart);
            store.scan_only_to_read(&mut each).await?;
        }
        for scanned in found {
            match scanned {
                Scanned::Row(row) => self.into.put(row, false),
                Scanned::HalfDeleted(row) => self.into.put(row, true),
                Scanned::Bad(bad) => {
                    let key = (wanted.key_of_undecodable)(&bad);
                    self.into.put_undecodable::<K>(key, bad);
                }
                Scanned::Restart => {}
            }
        }
        Ok(())
    }

    async fn read_by_name<K: StoredKind>(
        &self,
        store: &impl Table<K>,
        keys: &BTreeSet<K::Key>,
        each: &mut (dyn FnMut(Scanned<K>) + Send),
    ) -> Result<(), StoreError> {
        for keys in Vec::from_iter(keys).chunks(AT_ONCE) {
            let mut reads = Vec::new();
            for key in keys {
                reads.push(self.read_one(store, key));
            }
            for scanned in try_join_all(reads).await?.into_iter().flatten() {
                each(scanned);
            }
        }
        Ok(())
    }

    async fn read_one<K: StoredKind>(
        &self,
        store: &impl Table<K>,
        key: &K::Key,
    ) -> Result<Option<Scanned<K>>, StoreError> {
        match store.get(key).await {
            Ok(None) if self.has_half_deleted => {
                Ok(store.half_deleted_row(key).await?.map(Scanned::HalfDeleted))
            }
            Ok(row) => Ok(row.map(Scanned::Row)),
            Err(StoreError::Undecodable(bad)) => Ok(Some(Scanned::Bad(*bad))),
            Err(e) => Err(e),
        }
    }
}

/// The result of [`WantedRows::read`].
#[derive(Debug)]
pub struct CurrentRows {
    rows: MemStore,
    /// The last question and its answer: a handle has a finding for each of its blocks.
    last: Option<(FindingKind, FindingSubject, bool)>,
}

impl CurrentRows {
    /// Returns whether the rows of a finding still show it. A finding without a
    /// [subject](Finding::subject) depends on none of them.
    pub async fn confirms(&mut self, finding: &Finding) -> bool {
        let Some(subject) = &finding.subject else {
            return true;
        };
        if let Some((kind, last, holds)) = &self.last
            && (*kind, last) == (finding.kind, subject)
        {
            return *holds;
        }
        // A row that can no longer be decoded has changed.
        let holds = still_holds(&self.rows, finding.kind, subject).await == Ok(true);
        self.last = Some((finding.kind, subject.clone(), holds));
        holds
    }

    /// Returns a wanted block. It has only the owners that were asked for, and the marks of
    /// adoptions.
    ///
    /// # Errors
    /// The block exists, but cannot be decoded.
    pub async fn block(&self, cidr: BlockCidr) -> Result<Option<Row<BlockKind>>, StoreError> {
        Table::<BlockKind>::get(&self.rows, &cidr).await
    }
}
