//! What a leader hands to its successor, because the cluster does not show it: without it, a restart
//! or a failover would reset the safeguards that count past events.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

/// The past that safeguards depend on. Times are seconds since 1970 by the API server's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct History {
    /// Number of releases that the circuit breaker counts, by time.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) released: BTreeMap<u32, u32>,
    /// How many of them an allowance has permitted, by the same times.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) permitted: BTreeMap<u32, u32>,
    /// Whether the circuit breaker is engaged.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) engaged: bool,
    /// The last allowance, and how much of it is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allowance: Option<UsedAllowance>,
    /// Times of recent departures, by a digest of the node's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) departed: BTreeMap<u32, u32>,
    /// CIDRs of the pools that the configuration excludes, which may have been deleted since.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) pools: BTreeMap<String, IpNet>,
}

/// An allowance of the circuit breaker, with the number of addresses released under it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UsedAllowance {
    pub(crate) up_to: u64,
    pub(crate) until: String,
    pub(crate) used: u32,
}

#[derive(Default)]
struct Entry {
    history: History,
    /// Number of times that the history was replaced by that of another process.
    generation: u64,
    /// Whether the history has changed since it was last stored.
    unstored: bool,
    /// Whether this replica holds a Lease in which the history is stored.
    has_lease: bool,
}

/// The history of a process, shared by the main loop and leader election. Clones share the state.
#[derive(Clone, Default)]
pub struct Journal {
    entry: watch::Sender<Entry>,
    urgent: Arc<Notify>,
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").finish_non_exhaustive()
    }
}

impl Journal {
    /// Returns the current history.
    pub fn history(&self) -> History {
        self.entry.borrow().history.clone()
    }

    /// Replaces the history by the one that a leader has stored.
    pub fn inherit(&self, history: History) {
        self.entry.send_modify(|entry| {
            entry.generation += u64::from(entry.history != history);
            entry.history = history;
            entry.unstored = false;
        });
    }

    /// Returns the history and its generation, unless that generation is `known`.
    pub(crate) fn newer_than(&self, known: Option<u64>) -> Option<(u64, History)> {
        let entry = self.entry.borrow();
        (known != Some(entry.generation)).then(|| (entry.generation, entry.history.clone()))
    }

    /// Records the history of this process, which the next renewal of the Lease stores.
    pub(crate) fn record(&self, history: History) {
        self.entry.send_modify(|entry| {
            entry.unstored |= entry.history != history;
            entry.history = history;
        });
    }

    /// Changes the remembered pools, and leaves the rest of the history as it is.
    pub(crate) fn change_pools(&self, change: impl FnOnce(&mut BTreeMap<String, IpNet>)) {
        self.entry.send_if_modified(|entry| {
            let before = entry.history.pools.clone();
            change(&mut entry.history.pools);
            let has_changed = entry.history.pools != before;
            entry.unstored |= has_changed;
            has_changed
        });
    }

    /// Waits until the history is stored. Returns at once if there is no Lease, and as soon as the
    /// Lease is lost.
    pub(crate) async fn flush(&self) {
        let is_done = |entry: &Entry| !entry.unstored || !entry.has_lease;
        if !is_done(&self.entry.borrow()) {
            self.urgent.notify_one();
            drop(self.entry.subscribe().wait_for(is_done).await);
        }
    }

    /// Completes when a pass waits for the history to be stored.
    pub(crate) async fn awaited(&self) {
        self.urgent.notified().await;
    }

    /// Records that the Lease contains this history.
    pub(crate) fn stored(&self, history: &History) {
        self.entry
            .send_modify(|entry| entry.unstored = entry.history != *history);
    }

    /// Records whether this replica holds the Lease.
    pub(crate) fn set_has_lease(&self, has_lease: bool) {
        self.entry.send_modify(|entry| entry.has_lease = has_lease);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn released(count: u32) -> History {
        History {
            released: [(60, count)].into(),
            ..History::default()
        }
    }

    #[test]
    fn flush_waits_until_the_latest_history_is_stored_or_the_lease_is_lost() {
        let journal = Journal::default();
        journal.record(released(1));
        assert!(journal.flush().now_or_never().is_some(), "no Lease");
        journal.set_has_lease(true);
        journal.record(released(2));
        assert!(journal.awaited().now_or_never().is_none(), "no pass waits");
        let mut flush = Box::pin(journal.flush());
        assert!((&mut flush).now_or_never().is_none());
        assert!(journal.awaited().now_or_never().is_some());
        journal.stored(&released(1));
        assert!((&mut flush).now_or_never().is_none(), "an older write");
        journal.stored(&released(2));
        assert!(flush.now_or_never().is_some());

        journal.record(released(3));
        let mut flush = Box::pin(journal.flush());
        assert!((&mut flush).now_or_never().is_none());
        journal.set_has_lease(false);
        assert!(flush.now_or_never().is_some());
    }

    #[test]
    fn flush_waits_for_the_pools_only_if_they_have_changed() {
        let journal = Journal::default();
        journal.set_has_lease(true);
        let cidr = "10.0.0.0/24".parse().expect("a CIDR");
        for is_new in [true, false] {
            journal.change_pools(|pools| pools.extend([("p".into(), cidr)]));
            assert_eq!(journal.flush().now_or_never().is_none(), is_new);
            journal.stored(&journal.history());
        }
    }

    #[test]
    fn an_inherited_history_is_new_only_if_it_differs() {
        let journal = Journal::default();
        journal.record(released(1));
        let known = journal.newer_than(None).map(|(generation, _)| generation);
        for (count, new) in [(1, None), (2, Some(released(2)))] {
            journal.inherit(released(count));
            assert_eq!(journal.newer_than(known).map(|(_, history)| history), new);
        }
    }

    /// Users have stored this form, so every later version must read it.
    #[test]
    fn stored_form_is_read_and_written() {
        let text = r#"{"released":{"60":2},"engaged":true,"allowance":{"upTo":5,"until":"2026-01-01T00:00:00+00:00","used":2},"departed":{"7":61},"pools":{"p":"10.0.0.0/24"}}"#;
        let history: History = serde_json::from_str(text).expect("valid");
        assert_eq!(history.released, released(2).released);
        assert_eq!(serde_json::to_string(&history).expect("JSON"), text);
    }
}
