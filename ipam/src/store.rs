//! The datastore interface.
//!
//! [`MemStore`](crate::MemStore) is the reference implementation. Every other datastore must behave
//! in the same way and hide the peculiarities of its backend.
//!
//! # Guarantees
//!
//! * After [`StoreError::Conflict`], [`Exists`](StoreError::Exists), [`Absent`](StoreError::Absent)
//!   or [`Invalid`](StoreError::Invalid), the failed call has written nothing.
//! * After [`StoreError::Unavailable`], nothing is known: a write may have taken effect, or may
//!   still take effect later.
//! * A row whose deletion was begun but not finished (*half-deleted*) is invisible to normal reads.
//!   [`Table::half_deleted`] lists such rows, and only [`Table::purge`] finishes their deletion.
//! * An update that changes nothing keeps the revision.
//!
//! # Assumptions
//!
//! Callers compare revisions for equality only; revisions have no order.

#[doc(hidden)]
pub mod datastore;

use std::fmt;
use std::future::Future;

use futures::Stream;

pub use self::datastore::Datastore;
pub use crate::compat::store::*;
use crate::error::ErrorClass;
use crate::ids::BlockCidr;
pub use crate::row::{Extra, Kind, Revision, Row, Uid};

/// Reason why a call of the datastore failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The row has changed since it was read. Nothing was written.
    #[error("the object has changed since it was read")]
    #[doc(alias = "ErrorResourceUpdateConflict")]
    Conflict,
    /// A row of this key exists, perhaps a half-deleted one. Nothing was written.
    #[error("the object already exists")]
    Exists,
    /// The row does not exist. Nothing was written.
    #[error("the object does not exist")]
    Absent,
    /// The store denies permission. Nothing was written.
    #[error("forbidden by the datastore: {0}")]
    Forbidden(String),
    /// The store does not accept the call, or its response cannot be decoded. Nothing was written.
    #[error("rejected by the datastore: {0}")]
    Invalid(String),
    /// The object exists, but cannot be decoded.
    #[error("{object} cannot be decoded: {message}", object = .0, message = .0.message)]
    Undecodable(Box<UndecodableObject>),
    /// The store does not serve the kind.
    #[error("the datastore does not serve {0}")]
    NotServed(&'static str),
    /// The caller cancelled the operation before this call. Nothing was written.
    #[error("request cancelled before it was sent")]
    Cancelled,
    /// The store gave no certain answer. A write may have taken effect.
    #[error("no definite response from the datastore: {0}")]
    Unavailable(String),
}

impl StoreError {
    /// Returns what the caller of a *read* can do about the error. After a write,
    /// [`Self::Unavailable`] means that the outcome is unknown.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Conflict | Self::Exists => ErrorClass::Conflict,
            Self::Absent | Self::NotServed(_) => ErrorClass::NotFound,
            Self::Forbidden(_) => ErrorClass::Forbidden,
            Self::Invalid(_) | Self::Undecodable(_) => ErrorClass::Invalid,
            Self::Cancelled => ErrorClass::Cancelled,
            Self::Unavailable(_) => ErrorClass::Unavailable,
        }
    }
}

/// How recent the result of a list must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Freshness {
    /// Any earlier state is acceptable, such as one from a cache.
    #[default]
    Cached,
    /// The latest state is required.
    Latest,
}

/// An object that cannot be decoded. Displayed as `Kind/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UndecodableObject {
    /// Kind of the object, such as [`BlockKind::NAME`](crate::model::BlockKind).
    pub kind: String,
    /// Name of the object, as `namespace/name` if it is in a namespace; `?` if unknown.
    pub name: String,
    /// The field that cannot be decoded, and the reason.
    pub message: String,
    /// The block that the object is or refers to, if known.
    pub block: Option<BlockCidr>,
    /// The sanitised handle, if the object is a handle and its id is known.
    pub handle: Option<String>,
}

impl fmt::Display for UndecodableObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// Result of a list: the rows, and the objects that exist but cannot be decoded.
///
/// Dereferences to the rows, for callers that need only those. Whoever creates an object must
/// consider the undecodable ones as well.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing<K: Kind> {
    /// The selected rows, ordered by key.
    pub rows: Vec<Row<K>>,
    /// Objects of the kind that cannot be decoded, whatever was selected.
    pub undecodable: Vec<UndecodableObject>,
}

impl<K: Kind> Default for Listing<K> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            undecodable: Vec::new(),
        }
    }
}

impl<K: Kind> std::ops::Deref for Listing<K> {
    type Target = [Row<K>];

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<K: Kind> IntoIterator for Listing<K> {
    type Item = Row<K>;
    type IntoIter = std::vec::IntoIter<Row<K>>;

    fn into_iter(self) -> Self::IntoIter {
        self.rows.into_iter()
    }
}

/// One object of a [`Table::scan`].
#[derive(Clone, Debug, PartialEq)]
pub enum Scanned<K: Kind> {
    /// A row as [`Table::list`] returns it.
    Row(Row<K>),
    /// A row whose deletion was begun but not finished.
    HalfDeleted(Row<K>),
    /// A stored object that cannot be decoded.
    Bad(UndecodableObject),
    /// The scan starts again; everything that it has yielded before must be discarded.
    Restart,
}

/// Access to the rows of one kind.
pub trait Table<K: Kind>: Send + Sync {
    /// Returns the row with this key, or `None` if it does not exist.
    ///
    /// # Errors
    /// [`StoreError::Undecodable`] if the object exists, but cannot be decoded.
    fn get(&self, key: &K::Key) -> impl Future<Output = Result<Option<Row<K>>, StoreError>> + Send;

    /// Returns the selected rows, and all objects of the kind that cannot be decoded.
    fn list(
        &self,
        select: &K::Select,
        fresh: Freshness,
    ) -> impl Future<Output = Result<Listing<K>, StoreError>> + Send;

    /// Creates a row and returns it as stored. An undecodable object with the same name is in the
    /// way like any other: the result is [`StoreError::Exists`].
    fn create(
        &self,
        key: &K::Key,
        value: K::Value,
    ) -> impl Future<Output = Result<Row<K>, StoreError>> + Send;

    /// Replaces a row, provided that the stored revision is still that of `row`. Returns the row as
    /// stored.
    fn update(&self, row: Row<K>) -> impl Future<Output = Result<Row<K>, StoreError>> + Send;

    /// Deletes a row, provided that the stored revision and identity are still those of `row`.
    fn delete(&self, row: &Row<K>) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Passes every stored object of the kind to `each` exactly once, in no particular order: live
    /// rows, half-deleted rows and objects that cannot be decoded. All objects are from one
    /// consistent state, which is not older than the call.
    ///
    /// A datastore holds at most one page of objects in memory at a time. `each` must not call the
    /// datastore.
    ///
    /// # Errors
    /// The listing failed. Everything that `each` has received must be discarded.
    fn scan(
        &self,
        each: &mut (dyn FnMut(Scanned<K>) + Send),
    ) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Does the same as [`Self::scan`], but a block or handle may lack its [`Extra`], which is most of
    /// the work. Such a row must never be written, or its metadata and unknown fields would be lost.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    fn scan_only_to_read(
        &self,
        each: &mut (dyn FnMut(Scanned<K>) + Send),
    ) -> impl Future<Output = Result<(), StoreError>> + Send {
        self.scan(each)
    }

    /// Returns the rows whose deletion was begun but not finished, ordered by key.
    fn half_deleted(&self) -> impl Future<Output = Result<Vec<Row<K>>, StoreError>> + Send {
        async {
            let mut rows: Vec<Row<K>> = Vec::new();
            let each = &mut |scanned| match scanned {
                Scanned::HalfDeleted(row) => rows.push(row),
                Scanned::Restart => rows.clear(),
                Scanned::Row(_) | Scanned::Bad(_) => {}
            };
            self.scan(each).await?;
            rows.sort_by(|a, b| a.key.cmp(&b.key));
            Ok(rows)
        }
    }

    /// Returns the row with this key if its deletion was begun but not finished.
    fn half_deleted_row(
        &self,
        key: &K::Key,
    ) -> impl Future<Output = Result<Option<Row<K>>, StoreError>> + Send {
        async {
            Ok(self
                .half_deleted()
                .await?
                .into_iter()
                .find(|row| row.key == *key))
        }
    }

    /// Finishes the deletion of a half-deleted row.
    fn purge(&self, row: &Row<K>) -> impl Future<Output = Result<(), StoreError>> + Send;
}

/// A change of a watched kind.
#[derive(Clone, Debug, PartialEq)]
pub enum RowEvent<K: Kind> {
    /// The row exists and has this content.
    Put(Row<K>),
    /// No row with this key exists, or it was deleted.
    Gone(K::Key),
    /// All rows that existed at the start of the watch have been delivered.
    Synced,
}

/// Watches of one kind.
pub trait Watch<K: Kind>: Send + Sync {
    /// Streams all existing rows, then [`RowEvent::Synced`], then every later change. Several
    /// changes of one row in quick succession may be delivered as one event.
    fn watch(&self) -> impl Stream<Item = RowEvent<K>> + Send + Unpin + 'static;
}
