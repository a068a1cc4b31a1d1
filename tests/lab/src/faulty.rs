//! An in-memory store with faults that a test stages, and with concurrent writes of other clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use ipam::UndecodableObject;
use ipam::mem::StoredKind;
use ipam::model::BlockKind;
use ipam::store::{Freshness, Kind as _, Listing, Revision, Row, Scanned, StoreError, Table};
use ipam::{BlockCidr, MemStore};

#[derive(Default)]
struct Faults {
    /// Writes that fail until the fault is removed, by `Kind key`.
    writes: BTreeMap<String, StoreError>,
    /// Faults of `writes` and `reads` that have occurred at least once.
    failed: BTreeSet<String>,
    /// Faults that were removed before they occurred.
    idle: Vec<String>,
    /// Writes that fail once.
    once: BTreeMap<String, StoreError>,
    /// Reads that fail, by `Kind key`; lists by `Kind`.
    reads: BTreeMap<String, StoreError>,
    /// Reads that block their thread, by `Kind key`; lists by `Kind`. Each announces itself on the
    /// sender, then waits for a message or for the other end to be dropped.
    blocked: BTreeMap<String, (Sender<()>, Receiver<()>)>,
    /// Blocks that another client writes immediately before the next read of them.
    races: BTreeMap<BlockCidr, Row<BlockKind>>,
    /// Blocks that another client writes immediately before the next update through this store.
    lost: BTreeMap<String, BlockCidr>,
    /// Actions of another client immediately after the next update or deletion of a row.
    after_write: BTreeMap<String, Write>,
    /// Rows whose next update or deletion takes effect without an answer.
    unanswered: BTreeSet<String>,
    /// Writes of another client immediately before the next scan of a kind.
    before_scan: BTreeMap<&'static str, Write>,
    /// Objects of a kind that cached lists return: a `Vec<Row<K>>`.
    cached: BTreeMap<&'static str, Box<dyn std::any::Any + Send>>,
    /// Kinds of `cached` whose cached list nobody has read.
    unread: BTreeSet<&'static str>,
    /// Number of times that the next scan of a kind restarts.
    restarts: BTreeMap<&'static str, usize>,
}

impl Faults {
    /// Returns the staged faults that have not occurred.
    fn never(&self) -> Vec<String> {
        let faults = self;
        let lasting = faults
            .writes
            .keys()
            .chain(faults.reads.keys())
            .filter(|row| !faults.failed.contains(*row));
        let once = faults
            .once
            .keys()
            .chain(faults.blocked.keys())
            .chain(faults.lost.keys())
            .chain(faults.after_write.keys())
            .chain(&faults.unanswered);
        let races = faults.races.keys().map(|block| format!("race for {block}"));
        let scans = faults
            .before_scan
            .keys()
            .chain(faults.restarts.keys())
            .chain(&faults.unread)
            .map(|kind| format!("scan of {kind}"));
        lasting
            .chain(once)
            .chain(&faults.idle)
            .cloned()
            .chain(races)
            .chain(scans)
            .collect()
    }

    /// Returns the error of a write that fails until the fault is removed.
    fn lasting(&mut self, row: &str) -> Option<StoreError> {
        let error = self.writes.get(row).cloned()?;
        self.failed.insert(row.into());
        Some(error)
    }
}

/// A staged fault that never occurred shows that a test does not test what it says.
impl Drop for Faulty {
    fn drop(&mut self) {
        // Clones share the faults; the last one checks them.
        if Arc::strong_count(&self.faults) == 1 && !std::thread::panicking() {
            assert_eq!(
                self.never(),
                Vec::<String>::new(),
                "faults that did not occur"
            );
        }
    }
}

/// A write of another client.
type Write = Box<dyn FnOnce(&MemStore) + Send>;

/// An in-memory store with staged faults.
#[derive(Clone, Default)]
pub struct Faulty {
    store: MemStore,
    faults: Arc<Mutex<Faults>>,
}

impl Faulty {
    /// Wraps a store.
    pub fn new(store: MemStore) -> Self {
        Self {
            store,
            faults: Arc::default(),
        }
    }

    fn faults(&self) -> std::sync::MutexGuard<'_, Faults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes every write of a row fail; `None` removes the fault.
    pub fn fail(&self, row: String, error: Option<StoreError>) {
        let mut faults = self.faults();
        match error {
            Some(e) => drop(faults.writes.insert(row, e)),
            None => {
                faults.writes.remove(&row);
                if !faults.failed.remove(&row) {
                    faults.idle.push(row);
                }
            }
        }
    }

    /// Removes all staged faults, and returns those that have not occurred.
    pub fn never(&self) -> Vec<String> {
        std::mem::take(&mut *self.faults()).never()
    }

    /// Makes the next write of a row fail.
    pub fn fail_once(&self, row: String, error: StoreError) {
        self.faults().once.insert(row, error);
    }

    /// Makes every read of a row, or every list of a kind, fail.
    pub fn fail_reading(&self, row: String, error: StoreError) {
        self.faults().reads.insert(row, error);
    }

    /// Makes the next read of a row, or the next list of a kind, block its thread. The read sends a
    /// message to `entered`, then waits for a message on `until` or for its sender to be dropped.
    pub fn block_reading(&self, row: String, entered: Sender<()>, until: Receiver<()>) {
        self.faults().blocked.insert(row, (entered, until));
    }

    /// Makes another client replace a block immediately before the next read of the block.
    pub fn race(&self, row: Row<BlockKind>) {
        self.faults().races.insert(row.key, row);
    }

    /// Makes another client increase the sequence number of a block, and change nothing else,
    /// immediately before the next update of the block.
    pub fn race_write(&self, block: BlockCidr) {
        self.faults()
            .lost
            .insert(row_name::<BlockKind>(&block), block);
    }

    /// Loses the answer to the next update or deletion of a row, which takes effect.
    pub fn lose_answer(&self, row: String) {
        self.faults().unanswered.insert(row);
    }

    /// Runs an action immediately after the next update or deletion of a row.
    pub fn after_write(&self, row: String, then: impl FnOnce(&MemStore) + Send + 'static) {
        self.faults().after_write.insert(row, Box::new(then));
    }

    /// Makes another client write immediately before the next scan of a kind.
    pub fn before_scan<K: StoredKind>(&self, write: impl FnOnce(&MemStore) + Send + 'static) {
        self.faults().before_scan.insert(K::NAME, Box::new(write));
    }

    /// Makes the next scan of a kind restart `times` times, each time after all rows were
    /// delivered.
    pub fn restart_scan<K: StoredKind>(&self, times: usize) {
        self.faults().restarts.insert(K::NAME, times);
    }

    /// Makes all cached lists of a kind return what is stored now, whatever is written later. The
    /// selection of the list is ignored.
    pub fn lag<K: StoredKind>(&self) {
        let rows = self.store.rows::<K>();
        self.faults().cached.insert(K::NAME, Box::new(rows));
        self.faults().unread.insert(K::NAME);
    }

    /// Adds an object that cannot be decoded and whose key is unknown.
    pub fn bad<K: StoredKind>(&self, object: UndecodableObject) {
        self.store.put_undecodable::<K>(None, object);
    }

    fn lose_race<K: StoredKind>(&self, key: &K::Key) {
        let due = self.faults().lost.remove(&row_name::<K>(key));
        if let Some((row, _)) = due.and_then(|cidr| self.store.peek::<BlockKind>(&cidr)) {
            let value = ipam::Block {
                seq: row.value.seq + 1,
                ..row.value
            };
            self.store.put::<BlockKind>(
                Row {
                    value,
                    revision: Revision("raced".into()),
                    ..row
                },
                false,
            );
        }
    }

    fn check<K: StoredKind>(&self, key: &K::Key) -> Result<(), StoreError> {
        let mut faults = self.faults();
        let once = faults.once.remove(&row_name::<K>(key));
        once.or_else(|| faults.lasting(&row_name::<K>(key)))
            .map_or(Ok(()), Err)
    }

    /// Returns the answer to a write that was made, after the actions that follow it.
    fn answer<T>(&self, row: &str, written: Result<T, StoreError>) -> Result<T, StoreError> {
        let then = self.faults().after_write.remove(row);
        then.into_iter().for_each(|then| then(&self.store));
        if self.faults().unanswered.remove(row) {
            return Err(StoreError::Unavailable("no answer".into()));
        }
        written
    }

    fn check_reading(&self, row: &str) -> Result<(), StoreError> {
        let blocked = self.faults().blocked.remove(row);
        if let Some((entered, until)) = blocked {
            entered.send(()).unwrap_or_default();
            until.recv().unwrap_or_default();
        }
        let mut faults = self.faults();
        let Some(error) = faults.reads.get(row).cloned() else {
            return Ok(());
        };
        faults.failed.insert(row.into());
        Err(error)
    }
}

/// Returns the name under which the faults of a row are stored.
pub fn row_name<K: StoredKind>(key: &K::Key) -> String {
    format!("{} {key:?}", K::NAME)
}

impl<K: StoredKind> Table<K> for Faulty {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let_others_go().await;
        self.check_reading(&row_name::<K>(key))?;
        if K::NAME == BlockKind::NAME {
            let due = self
                .faults()
                .races
                .iter()
                .map(|(c, r)| (*c, r.clone()))
                .find(|(c, _)| format!("{c:?}") == format!("{key:?}"));
            if let Some((cidr, row)) = due {
                self.faults().races.remove(&cidr);
                self.store.put::<BlockKind>(row, false);
            }
        }
        Table::<K>::get(&self.store, key).await
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        let_others_go().await;
        self.check_reading(K::NAME)?;
        let list = self.faults().lasting(&format!("list {}", K::NAME));
        list.map_or(Ok(()), Err)?;
        let listing = Table::<K>::list(&self.store, select, fresh).await?;
        let mut faults = self.faults();
        if fresh == Freshness::Cached {
            faults.unread.remove(K::NAME);
        }
        let cached = faults.cached.get(K::NAME);
        let cached = cached.and_then(|rows| rows.downcast_ref::<Vec<Row<K>>>());
        Ok(match cached.filter(|_| fresh == Freshness::Cached) {
            Some(rows) => Listing {
                rows: rows.clone(),
                ..listing
            },
            None => listing,
        })
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        let_others_go().await;
        self.check::<K>(key)?;
        Table::<K>::create(&self.store, key, value).await
    }

    async fn update(&self, row: Row<K>) -> Result<Row<K>, StoreError> {
        let_others_go().await;
        self.check::<K>(&row.key)?;
        self.lose_race::<K>(&row.key);
        let name = row_name::<K>(&row.key);
        let written = Table::<K>::update(&self.store, row).await;
        self.answer(&name, written)
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        let_others_go().await;
        self.check::<K>(&row.key)?;
        let deleted = Table::<K>::delete(&self.store, row).await;
        self.answer(&row_name::<K>(&row.key), deleted)
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        let_others_go().await;
        self.check_reading(K::NAME)?;
        let (before, restarts) = {
            let mut faults = self.faults();
            (
                faults.before_scan.remove(K::NAME),
                faults.restarts.remove(K::NAME).unwrap_or_default(),
            )
        };
        before.into_iter().for_each(|write| write(&self.store));
        for _ in 0..restarts {
            Table::<K>::scan(&self.store, each).await?;
            each(Scanned::Restart);
        }
        Table::<K>::scan(&self.store, each).await
    }

    async fn half_deleted_row(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        let_others_go().await;
        Table::<K>::half_deleted_row(&self.store, key).await
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        Table::<K>::purge(&self.store, row).await
    }
}

/// Yields once, so that concurrent calls interleave.
async fn let_others_go() {
    let mut first = true;
    std::future::poll_fn(|context| {
        if std::mem::take(&mut first) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    })
    .await;
}
