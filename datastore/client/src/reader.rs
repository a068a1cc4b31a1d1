//! Reads of objects of any kind.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use ipam::model::BlockKind;
use ipam::store::{Freshness, Kind as _, StoreError};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::connection::Connection;
use crate::item::Item;
use crate::list::{ListReader, ListRequest};
use crate::managed_fields::decode_read_only;
use crate::object::Shape;
use crate::response::{Purpose, unreadable};
use crate::store::KubeStore;

/// Number of objects per page of a list.
pub(crate) const PAGE: usize = 500;
/// Number of blocks per page where memory matters: a block with 64 allocations takes 20 kB.
const SMALL_PAGE_OF_BLOCKS: usize = 100;
/// Maximum number of attempts of a list that has to start again.
const LISTS: usize = 3;

/// Returns the page size of a list. A cached list has no limit, because a limit would turn it
/// into a consistent read.
pub(crate) fn limit(fresh: Freshness) -> Option<usize> {
    (fresh == Freshness::Latest).then_some(PAGE)
}

/// Returns the page size for lists that are processed page by page, whose memory use depends on the
/// page size.
pub fn small_page(kind: &str) -> usize {
    if kind == BlockKind::NAME {
        SMALL_PAGE_OF_BLOCKS
    } else {
        PAGE
    }
}

/// Returns the error of a list that has used up its attempts.
fn never_ended(kind: &str) -> StoreError {
    StoreError::Unavailable(format!(
        "the list of {kind} did not reach its end in {LISTS} attempts: the API server or the \
         network is too slow to finish it before its continue token expires"
    ))
}

/// Gets and lists objects by their API path.
#[derive(Clone, Copy, Debug)]
pub struct ObjectReader<'a> {
    connection: &'a Connection,
}

impl<'a> ObjectReader<'a> {
    /// Creates a reader that uses the connection of a store.
    pub fn new(store: &'a KubeStore) -> Self {
        Self {
            connection: store.connection(),
        }
    }

    /// Returns the text of one object.
    pub async fn get(self, kind: &'static str, path: &str) -> Result<Vec<u8>, StoreError> {
        let response = self.connection.read(Purpose::Get, kind, path).await;
        response.into_result(Purpose::Get, kind)
    }

    /// Does the same as [`Self::attempts`], and passes the items as JSON text.
    pub(crate) async fn items(
        self,
        request: ListRequest<'_>,
        f: &mut (dyn FnMut(Option<&RawValue>) + Send),
    ) -> Result<String, StoreError> {
        let take = &mut |item: Option<Item>| {
            match item {
                Some(item) => f(Some(&item.json()?)),
                None => f(None),
            }
            Ok(())
        };
        self.attempts(request, take).await
    }

    /// Passes every item of a list to `f`, as it arrives. `None` means that the list restarts, for
    /// example because its continue token has expired: the caller must discard all previous items.
    /// Returns the revision of the list. An error of `f` ends it.
    async fn attempts(
        self,
        request: ListRequest<'_>,
        f: &mut (dyn FnMut(Option<Item>) -> serde_json::Result<()> + Send),
    ) -> Result<String, StoreError> {
        let mut reader = ListReader::new(self.connection, request);
        let failed = |e: serde_json::Error| unreadable(request.kind, &e);
        let mut attempts = 1;
        loop {
            match reader.next().await {
                Ok(part) => {
                    for item in part.items {
                        f(Some(item)).map_err(failed)?;
                    }
                    if let Some(revision) = part.revision {
                        return Ok(revision);
                    }
                }
                Err(StoreError::Conflict) if attempts < LISTS => {
                    attempts += 1;
                    f(None).map_err(failed)?;
                }
                // A conflict would tell the caller to try again at once.
                Err(StoreError::Conflict) => return Err(never_ended(request.kind)),
                Err(e) => return Err(e),
            }
        }
    }

    /// Passes every item of a list to `f` once, even if the list restarts. An item from before a
    /// restart was current at some time during the call, which is all that one list shows, too.
    async fn each_once(
        self,
        request: ListRequest<'_>,
        f: &mut (dyn FnMut(Item) -> serde_json::Result<()> + Send),
    ) -> Result<String, StoreError> {
        // The names of a million objects would take 150 MB. The hashes have a random key.
        let hasher = RandomState::new();
        let mut delivered = HashSet::new();
        let mut restarted = false;
        let take = &mut |item: Option<Item>| {
            let Some(item) = item else {
                restarted = true;
                return Ok(());
            };
            let name = item.name().map(|name| hasher.hash_one(name));
            let is_new = name.is_none_or(|name| delivered.insert(name));
            if is_new || !restarted {
                f(item)
            } else {
                Ok(())
            }
        };
        self.attempts(request, take).await
    }

    /// Does the same as [`Self::each`] for any request.
    pub async fn each_decoded<T: DeserializeOwned>(
        self,
        request: ListRequest<'_>,
        f: &mut (dyn FnMut(T) + Send),
    ) -> Result<String, StoreError> {
        let mut failed = None;
        let mut take = |item: Item| {
            match decode_read_only(item.json()?.get()) {
                Ok(item) => f(item),
                Err(e) => drop(failed.get_or_insert(e)),
            }
            Ok(())
        };
        let revision = self.each_once(request, &mut take).await?;
        failed.map_or(Ok(revision), |e| Err(unreadable(request.kind, &e)))
    }

    /// Decodes every item of a list, as it arrives, and passes it to `f`. Returns the revision of
    /// the list. The items must not be written back: see [`decode_read_only`].
    pub async fn each<T: DeserializeOwned>(
        self,
        kind: &'static str,
        path: &str,
        selector: &str,
        fresh: Freshness,
        f: &mut (dyn FnMut(T) + Send),
    ) -> Result<String, StoreError> {
        self.each_decoded(
            ListRequest::whole_objects(kind, path, selector, limit(fresh)),
            f,
        )
        .await
    }

    /// Does the same as [`Self::each`] for a consistent list of all objects. Pods and nodes may
    /// have only the fields of a [`CoreObject`](ipam_objects::facts::CoreObject), which is much
    /// cheaper for both sides.
    pub async fn each_trimmed<T: DeserializeOwned>(
        self,
        kind: &'static str,
        path: &str,
        f: &mut (dyn FnMut(T) + Send),
    ) -> Result<String, StoreError> {
        let request = ListRequest {
            shape: Shape::Core,
            ..ListRequest::whole_objects(kind, path, "", Some(PAGE))
        };
        self.each_decoded(request, f).await
    }

    /// Does the same as [`Self::each_trimmed`], and passes the items in the encoding in which they
    /// have arrived.
    pub async fn each_item(
        self,
        kind: &'static str,
        path: &str,
        f: &mut (dyn FnMut(Item) + Send),
    ) -> Result<String, StoreError> {
        let request = ListRequest {
            shape: Shape::Core,
            ..ListRequest::whole_objects(kind, path, "", Some(small_page(kind)))
        };
        let take = &mut |item: Item| {
            f(item);
            Ok(())
        };
        self.each_once(request, take).await
    }

    /// Passes every item of a list to `f` as JSON text. Returns the revision of the list.
    pub async fn each_text(
        self,
        kind: &'static str,
        path: &str,
        selector: &str,
        fresh: Freshness,
        f: &mut (dyn FnMut(&RawValue) + Send),
    ) -> Result<String, StoreError> {
        let request = ListRequest::whole_objects(kind, path, selector, limit(fresh));
        let take = &mut |item: Item| item.json().map(|text| f(&text));
        self.each_once(request, take).await
    }
}
