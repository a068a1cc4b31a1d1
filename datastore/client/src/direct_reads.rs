//! Tells the watch of a kind what reads of single objects have found, so that it can notice events
//! that it has lost. Reads and watches meet at the [`Connection`] that they share.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ipam::StoreError;
use serde::Deserialize;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::connection::Connection;
use crate::object::Name;

/// Reason of a list after a lost event, as a metric label.
pub const CONTRADICTED: &str = "contradicted";

/// The state in which a direct read has found an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The object exists at this revision.
    Revision(String),
    /// The object does not exist.
    Absent,
}

impl Found {
    /// Interprets the response to a request for one object; `None` if it proves nothing.
    pub(crate) fn in_response(response: &Result<Vec<u8>, StoreError>) -> Option<Self> {
        #[derive(Deserialize)]
        struct Object {
            metadata: Metadata,
        }

        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Metadata {
            resource_version: String,
        }

        match response {
            Ok(body) => {
                let object: Object = serde_json::from_slice(body).ok()?;
                Some(Self::Revision(object.metadata.resource_version))
            }
            Err(StoreError::Absent) => Some(Self::Absent),
            Err(_) => None,
        }
    }
}

/// The result of a direct read.
#[derive(Debug)]
pub struct DirectRead {
    /// Namespace and name of the object.
    pub name: Name,
    /// What the API server has answered.
    pub found: Found,
}

/// The watches of a connection.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// The current watch of each kind, by API path.
    by_path: BTreeMap<String, UnboundedSender<DirectRead>>,
    /// Number of lists after a lost event, by kind.
    relists: BTreeMap<&'static str, u64>,
}

fn watches(connection: &Connection) -> MutexGuard<'_, Watches> {
    let watches: &Mutex<Watches> = &connection.traffic().watches;
    watches.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the future direct reads of the kind at `path`.
pub fn subscribe(
    connection: &Connection,
    kind: &'static str,
    path: &str,
) -> UnboundedReceiver<DirectRead> {
    let (sender, reads) = unbounded_channel();
    let mut watches = watches(connection);
    watches.by_path.insert(path.into(), sender);
    // The counter starts at 0, so that its first increment is visible as an increase.
    watches.relists.entry(kind).or_default();
    reads
}

/// Reports a direct read of an object of the kind at `path`, such as `/api/v1/pods`. Does nothing
/// if that kind is not watched.
pub fn report(connection: &Connection, path: &str, name: &Name, found: Found) {
    if let Some(watch) = watches(connection).by_path.get(path) {
        let name = name.clone();
        // The watch may have ended.
        drop(watch.send(DirectRead { name, found }));
    }
}

/// Reports the response to a request for one object of the kind at `path`.
pub(crate) fn report_response(
    connection: &Connection,
    path: &str,
    name: &Name,
    response: &Result<Vec<u8>, StoreError>,
) {
    let is_watched = watches(connection).by_path.contains_key(path);
    if is_watched && let Some(found) = Found::in_response(response) {
        report(connection, path, name, found);
    }
}

/// Records that a kind was listed after a lost event.
pub(crate) fn count_relist(connection: &Connection, kind: &'static str) {
    *watches(connection).relists.entry(kind).or_default() += 1;
}

/// Returns the number of lists after a lost event, by kind.
pub fn relists(connection: &Connection) -> BTreeMap<&'static str, u64> {
    watches(connection).relists.clone()
}
