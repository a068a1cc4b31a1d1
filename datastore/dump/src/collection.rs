//! What `collect` records about its own run, in the annotations of the list.
//!
//! The number of Events is not part of the [`Mark`](crate::Mark), because a dump has only a
//! selection of them, and their absence says nothing about the owner of an address.

use ipam_accounting::Time;
use ipam_objects::text::{time, to_rfc3339};
use serde_json::Value;

use crate::Dump;

const TIME: &str = "ipam-operator/collected-at";
const EVENTS: &str = "ipam-operator/events";

/// The record of a run of `collect`. It is empty for a cluster, and for the dumps of other tools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Collection {
    /// When the objects were listed, by the clock of the API server.
    pub time: Option<Time>,
    /// The number of Events that were saved; `None` if Events were not read.
    pub events: Option<usize>,
}

/// An annotation whose value cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidCollection {
    #[error("the annotation {TIME} is not a time such as \"2026-11-29T20:35:20Z\"")]
    Time,
    #[error("the annotation {EVENTS} is not a quoted number such as \"3\"")]
    Events,
}

impl Collection {
    /// Returns what the files of a dump record.
    pub fn from_dump(dump: &Dump) -> Self {
        dump.collection
    }

    /// Adds the annotations to the metadata of a list.
    pub fn annotate(self, metadata: &mut Value) {
        if let Some(time) = self.time {
            metadata["annotations"][TIME] = to_rfc3339(time).into();
        }
        if let Some(events) = self.events {
            metadata["annotations"][EVENTS] = events.to_string().into();
        }
    }

    /// Adds the record in the metadata of a list. Of several times, the latest counts.
    pub(crate) fn merge(&mut self, metadata: &Value) -> Result<(), InvalidCollection> {
        let annotation = |key| {
            Some(
                metadata["annotations"]
                    .get(key)?
                    .as_str()
                    .unwrap_or_default(),
            )
        };
        if let Some(text) = annotation(TIME) {
            let time = time(text).map_err(|_| InvalidCollection::Time)?;
            self.time = self.time.max(Some(time));
        }
        if let Some(text) = annotation(EVENTS) {
            let events: usize = text.trim().parse().map_err(|_| InvalidCollection::Events)?;
            self.events = Some(events.saturating_add(self.events.unwrap_or(0)));
        }
        Ok(())
    }
}
