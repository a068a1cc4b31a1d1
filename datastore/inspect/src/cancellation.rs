//! A datastore whose requests can be cancelled between two writes.
//!
//! One call of the library may write many objects, which takes long on a slow API server. A cancelled
//! write has a definite outcome: nothing was written. Once a block is written, however, its handles
//! and its affinity are out of date, so requests for these kinds go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ipam::model::{AffinityKind, BlockKind, HandleKind};
use ipam::store::{Freshness, Kind, Listing, Row, Scanned, StoreError, Table};

/// Which requests may still be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// All of them.
    Running,
    /// Those for handles and affinities, if a block was written.
    Finishing,
    /// None.
    Stopped,
}

/// Decides when a [`CancellableStore`] stops.
pub trait Canceller: Send + Sync {
    /// Is asked before each request.
    fn phase(&self) -> Phase;

    /// Is told before each write that is sent.
    fn before_write(&self) {}
}

/// A datastore that forwards requests until it is cancelled. Reads are cancelled too: on a server
/// that hangs, the remaining reads of a library call would take many minutes.
#[derive(Clone, Debug)]
pub struct CancellableStore<S, C> {
    store: S,
    canceller: C,
    /// Whether this store or a clone has written a block.
    wrote_block: Arc<AtomicBool>,
}

impl<S, C: Canceller> CancellableStore<S, C> {
    /// Wraps a store for one call of the library.
    pub fn new(store: S, canceller: C) -> Self {
        Self {
            store,
            canceller,
            wrote_block: Arc::default(),
        }
    }

    fn check<K: Kind>(&self) -> Result<(), StoreError> {
        let follows_block = [HandleKind::NAME, AffinityKind::NAME].contains(&K::NAME);
        match self.canceller.phase() {
            Phase::Running => Ok(()),
            Phase::Finishing if follows_block && self.wrote_block.load(Ordering::SeqCst) => Ok(()),
            Phase::Finishing | Phase::Stopped => Err(StoreError::Cancelled),
        }
    }

    fn check_write<K: Kind>(&self) -> Result<(), StoreError> {
        self.check::<K>()?;
        self.canceller.before_write();
        self.wrote_block
            .fetch_or(K::NAME == BlockKind::NAME, Ordering::SeqCst);
        Ok(())
    }
}

impl<K: Kind, S: Table<K>, C: Canceller> Table<K> for CancellableStore<S, C> {
    async fn get(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        self.check::<K>()?;
        self.store.get(key).await
    }

    async fn list(&self, select: &K::Select, fresh: Freshness) -> Result<Listing<K>, StoreError> {
        self.check::<K>()?;
        self.store.list(select, fresh).await
    }

    async fn create(&self, key: &K::Key, value: K::Value) -> Result<Row<K>, StoreError> {
        self.check_write::<K>()?;
        self.store.create(key, value).await
    }

    async fn update(&self, row: Row<K>) -> Result<Row<K>, StoreError> {
        self.check_write::<K>()?;
        self.store.update(row).await
    }

    async fn delete(&self, row: &Row<K>) -> Result<(), StoreError> {
        self.check_write::<K>()?;
        self.store.delete(row).await
    }

    async fn scan(&self, each: &mut (dyn FnMut(Scanned<K>) + Send)) -> Result<(), StoreError> {
        self.check::<K>()?;
        self.store.scan(each).await
    }

    async fn half_deleted_row(&self, key: &K::Key) -> Result<Option<Row<K>>, StoreError> {
        self.check::<K>()?;
        self.store.half_deleted_row(key).await
    }

    async fn purge(&self, row: &Row<K>) -> Result<(), StoreError> {
        self.check_write::<K>()?;
        self.store.purge(row).await
    }
}
