//! A datastore in memory: the reference implementation of [`Table`] and [`Watch`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::{Stream, StreamExt};

pub use crate::compat::mem::*;
use crate::model::{
    AffinityKind, BlockKind, ClusterKind, ConfigKind, HandleKind, NodeKind, PoolKind,
    ReservationKind,
};
use crate::store::{
    Extra, Freshness, Kind, Listing, Revision, Row, RowEvent, Scanned, StoreError, Table, Uid,
    UndecodableObject, Watch,
};

/// Type of a datastore call, by which calls are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verb {
    /// Read of one row.
    Get,
    /// List or scan of rows.
    List,
    /// Creation of a row.
    Create,
    /// Update of a row.
    Update,
    /// Deletion of a row.
    Delete,
}

impl Verb {
    /// Returns the verb in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Verb::Get => "get",
            Verb::List => "list",
            Verb::Create => "create",
            Verb::Update => "update",
            Verb::Delete => "delete",
        }
    }
}

#[derive(Debug)]
enum Message<K: Kind> {
    Changed(K::Key),
    Synced,
}

#[derive(Debug)]
struct Stored<K: Kind> {
    row: Row<K>,
    half_deleted: bool,
}

#[derive(Debug)]
struct Rows<K: Kind> {
    rows: BTreeMap<K::Key, Stored<K>>,
    /// Objects that cannot be decoded, with their keys if these are known.
    undecodable: Vec<(Option<K::Key>, UndecodableObject)>,
    watchers: Vec<UnboundedSender<Message<K>>>,
}

impl<K: Kind> Default for Rows<K> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            undecodable: Vec::new(),
            watchers: Vec::new(),
        }
    }
}

impl<K: Kind> Rows<K> {
    fn notify_watchers(&mut self, key: &K::Key) {
        self.watchers
            .retain(|w| w.unbounded_send(Message::Changed(key.clone())).is_ok());
    }

    /// Returns the undecodable object with this key, if there is one.
    fn undecodable(&self, key: &K::Key) -> Option<&UndecodableObject> {
        self.undecodable
            .iter()
            .find(|(known, _)| known.as_ref() == Some(key))
            .map(|(_, object)| object)
    }

    fn current(&self, key: &K::Key) -> Option<&Row<K>> {
        self.rows
            .get(key)
            .filter(|s| !s.half_deleted)
            .map(|s| &s.row)
    }
}

#[derive(Debug, Default)]
struct Inner {
    revision: u64,
    uids: u64,
    counts: BTreeMap<(Verb, &'static str), u64>,
    blocks: Rows<BlockKind>,
    affinities: Rows<AffinityKind>,
    handles: Rows<HandleKind>,
    pools: Rows<PoolKind>,
    reservations: Rows<ReservationKind>,
    configs: Rows<ConfigKind>,
    clusters: Rows<ClusterKind>,
    nodes: Rows<NodeKind>,
}

impl Inner {
    fn next_revision(&mut self) -> Revision {
        self.revision += 1;
        Revision(format!("m{}", self.revision))
    }
}

/// A datastore in memory. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct MemStore {
    inner: Arc<Mutex<Inner>>,
}

/// A kind of object that a [`MemStore`] can hold.
pub trait StoredKind: Kind {
    #[doc(hidden)]
    fn selects(select: &Self::Select, row: &Row<Self>) -> bool;
    #[doc(hidden)]
    #[allow(private_interfaces)]
    fn rows(inner: &mut Inner) -> &mut Rows<Self>;
}

macro_rules! stored_kinds {
    ($($kind:ty => $field:ident),*) => {$(
        impl StoredKind for $kind {
            fn selects(_: &Self::Select, _: &Row<Self>) -> bool {
                true
            }
            #[allow(private_interfaces)]
            fn rows(inner: &mut Inner) -> &mut Rows<Self> {
                &mut inner.$field
            }
        }
    )*};
}
stored_kinds!(BlockKind => blocks, HandleKind => handles, PoolKind => pools, ReservationKind =>
    reservations, ConfigKind => configs, ClusterKind => clusters, NodeKind => nodes);

impl StoredKind for AffinityKind {
    fn selects(select: &Self::Select, row: &Row<Self>) -> bool {
        select.selects(&row.key, &row.value)
    }
    #[allow(private_interfaces)]
    fn rows(inner: &mut Inner) -> &mut Rows<Self> {
        &mut inner.affinities
    }
}

impl MemStore {
    /// Creates an empty datastore.
    pub fn new() -> Self {
        Self::default()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_for_request<K: Kind>(&self, verb: Verb) -> MutexGuard<'_, Inner> {
        let mut inner = self.lock();
        *inner.counts.entry((verb, K::NAME)).or_default() += 1;
        inner
    }

    /// Stores a row exactly as given, including its revision and identity, and replaces any row
    /// with the same key. Intended for loading data and for tests.
    pub fn put<K: StoredKind>(&self, row: Row<K>, half_deleted: bool) {
        let mut inner = self.lock();
        let rows = K::rows(&mut inner);
        let key = row.key.clone();
        rows.rows.insert(key.clone(), Stored { row, half_deleted });
        rows.notify_watchers(&key);
    }

    /// Adds an object that cannot be decoded, with its key if that is known. Intended for loading
    /// data and for tests.
    pub fn put_undecodable<K: StoredKind>(&self, key: Option<K::Key>, object: UndecodableObject) {
        K::rows(&mut self.lock()).undecodable.push((key, object));
    }

    /// Removes a row unconditionally and returns it. Intended for loading data and for tests.
    pub fn take<K: StoredKind>(&self, key: &K::Key) -> Option<Row<K>> {
        let mut inner = self.lock();
        let rows = K::rows(&mut inner);
        let stored = rows.rows.remove(key)?;
        rows.notify_watchers(key);
        Some(stored.row)
    }

    /// Returns the row with this key and whether it is half-deleted. Intended for saving data.
    pub fn peek<K: StoredKind>(&self, key: &K::Key) -> Option<(Row<K>, bool)> {
        K::rows(&mut self.lock())
            .rows
            .get(key)
            .map(|s| (s.row.clone(), s.half_deleted))
    }

    /// Returns all rows of a kind except half-deleted ones, without counting a request. Intended
    /// for loading data and for tests.
    pub fn rows<K: StoredKind>(&self) -> Vec<Row<K>> {
        K::rows(&mut self.lock())
            .rows
            .values()
            .filter(|s| !s.half_deleted)
            .map(|s| s.row.clone())
            .collect()
    }

    /// Returns the number of calls by verb and kind.
    pub fn requests(&self) -> BTreeMap<(Verb, &'static str), u64> {
        self.lock().counts.clone()
    }

    /// Returns whether all calls so far were reads.
    pub fn only_read(&self) -> bool {
        self.lock()
            .counts
            .keys()
            .all(|(verb, _)| matches!(verb, Verb::Get | Verb::List))
    }
}

impl<K: StoredKind> Table<K> for MemStore {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::Get);
        let rows = K::rows(&mut inner);
        match rows.undecodable(key) {
            Some(object) => Err(StoreError::Undecodable(Box::new(object.clone()))),
            None => Ok(rows.current(key).cloned()),
        }
    }

    async fn list(&self, select: &K::Select, _: Freshness) -> Result<Listing<K>, StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::List);
        let table = K::rows(&mut inner);
        let rows = table
            .rows
            .values()
            .filter(|s| !s.half_deleted && K::selects(select, &s.row));
        Ok(Listing {
            rows: rows.map(|s| s.row.clone()).collect(),
            undecodable: table.undecodable.iter().map(|(_, o)| o.clone()).collect(),
        })
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::Create);
        let rows = K::rows(&mut inner);
        if rows.rows.contains_key(key) || rows.undecodable(key).is_some() {
            return Err(StoreError::Exists);
        }
        let revision = inner.next_revision();
        inner.uids += 1;
        let uid = Uid(format!("mem-{}", inner.uids));
        let row = Row {
            key: key.clone(),
            value,
            revision,
            uid,
            extra: Extra::NONE,
        };
        let rows = K::rows(&mut inner);
        rows.rows.insert(
            key.clone(),
            Stored {
                row: row.clone(),
                half_deleted: false,
            },
        );
        rows.notify_watchers(key);
        Ok(row)
    }

    async fn update(&self, mut row: Row<K>) -> Result<Row<K>, StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::Update);
        let stored = K::rows(&mut inner)
            .current(&row.key)
            .ok_or(StoreError::Absent)?;
        if stored.uid != row.uid {
            return Err(StoreError::Absent);
        }
        if stored.revision != row.revision {
            return Err(StoreError::Conflict);
        }
        if *stored == row {
            return Ok(row);
        }
        row.revision = inner.next_revision();
        let rows = K::rows(&mut inner);
        rows.rows.insert(
            row.key.clone(),
            Stored {
                row: row.clone(),
                half_deleted: false,
            },
        );
        rows.notify_watchers(&row.key);
        Ok(row)
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::Delete);
        let rows = K::rows(&mut inner);
        let stored = rows.current(&row.key).ok_or(StoreError::Absent)?;
        if stored.uid != row.uid {
            return Err(StoreError::Absent);
        }
        if stored.revision != row.revision {
            return Err(StoreError::Conflict);
        }
        rows.rows.remove(&row.key);
        rows.notify_watchers(&row.key);
        Ok(())
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::List);
        for (_, object) in &K::rows(&mut inner).undecodable {
            each(Scanned::Bad(object.clone()));
        }
        for Stored { row, half_deleted } in K::rows(&mut inner).rows.values() {
            each(if *half_deleted {
                Scanned::HalfDeleted(row.clone())
            } else {
                Scanned::Row(row.clone())
            });
        }
        Ok(())
    }

    async fn half_deleted_row(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::Get);
        let stored = K::rows(&mut inner).rows.get(key);
        Ok(stored.filter(|s| s.half_deleted).map(|s| s.row.clone()))
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        let mut inner = self.lock_for_request::<K>(Verb::Delete);
        let rows = K::rows(&mut inner);
        let stored = rows
            .rows
            .get(&row.key)
            .filter(|s| s.half_deleted && s.row.uid == row.uid)
            .ok_or(StoreError::Absent)?;
        if stored.row.revision != row.revision {
            return Err(StoreError::Conflict);
        }
        rows.rows.remove(&row.key);
        rows.notify_watchers(&row.key);
        Ok(())
    }
}

impl<K: StoredKind> Watch<K> for MemStore {
    fn watch(&self) -> impl Stream<Item = RowEvent<K>> + Send + Unpin + 'static {
        let (sender, receiver) = unbounded();
        let mut inner = self.lock();
        let rows = K::rows(&mut inner);
        for key in rows.rows.keys().cloned() {
            // The receiver still exists, so sending cannot fail.
            let _ = sender.unbounded_send(Message::Changed(key));
        }
        let _ = sender.unbounded_send(Message::Synced);
        rows.watchers.push(sender);
        let store = self.clone();
        receiver.map(move |message| match message {
            Message::Synced => RowEvent::Synced,
            Message::Changed(key) => match K::rows(&mut store.lock()).current(&key) {
                Some(row) => RowEvent::Put(row.clone()),
                None => RowEvent::Gone(key),
            },
        })
    }
}
