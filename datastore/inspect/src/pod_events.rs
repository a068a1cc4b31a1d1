//! What the Events of Kubernetes say about the pods that wait for a sandbox.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use ipam::StoreError;
use ipam::store::Freshness;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_dump::Dump;
use ipam_objects::pod_events::{StartEvent, start_event};
use ipam_objects::requests::{PodRequests, start_events};
use serde_json::Value;

use crate::sandboxes::{SandboxFailure, failure, time_of};

/// Selects the Events of pods, without the most frequent reasons that say nothing about a sandbox.
/// A field selector has no "or", and a request for each reason would make the server read all
/// Events each time.
const SELECTOR: &str = "&fieldSelector=involvedObject.kind%3DPod,reason!%3DScheduled,\
                        reason!%3DCreated,reason!%3DStarted,reason!%3DKilling,reason!%3DUnhealthy";

/// The Events of the waiting pods, by namespace and name.
#[derive(Clone, Debug, Default)]
pub struct PodEvents(BTreeMap<(String, String), StartHistory>);

/// The latest Event of each type about the start of one pod.
#[derive(Clone, Debug, Default)]
pub struct StartHistory {
    /// The last failure to create the sandbox.
    pub failure: Option<SandboxFailure>,
    /// The last series of Events with the reason `SandboxChanged`.
    pub sandbox_changed: Option<Series>,
    /// The last series of Events about another step of the start, such as a volume or an image.
    pub other_step: Option<Series>,
}

/// The occurrences that Kubernetes has merged into one Event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Series {
    /// The number of occurrences.
    pub count: u64,
    /// The time of the first occurrence, if known.
    pub first: Option<DateTime<Utc>>,
    /// The time of the last occurrence, if known.
    pub last: Option<DateTime<Utc>>,
}

impl PodEvents {
    /// Lists the Events of the waiting pods of a cluster.
    ///
    /// # Errors
    /// The Events cannot be listed.
    pub async fn read(store: &KubeStore, requests: &PodRequests) -> Result<Self, StoreError> {
        let waiting = requests.waiting().collect();
        let mut events = Self::default();
        let mut add = |event: Value| events.add(&event, &waiting);
        let path = "/api/v1/events";
        ObjectReader::new(store)
            .each("Event", path, SELECTOR, Freshness::Latest, &mut add)
            .await?;
        Ok(events)
    }

    /// Returns the Events of the waiting pods of a dump, or `None` if the dump has no Events at all.
    pub fn in_files(dump: &Dump) -> Option<Self> {
        let stored = start_events(&dump.requests);
        if stored.is_empty() && !dump.counts.contains_key("Event") {
            return None;
        }
        let waiting = dump.requests.waiting().collect();
        let mut events = Self::default();
        for event in stored {
            events.add(event, &waiting);
        }
        Some(events)
    }

    /// Returns the Events of a pod, if it has any.
    pub fn get(&self, namespace: &str, pod: &str) -> Option<&StartHistory> {
        self.0.get(&(namespace.to_owned(), pod.to_owned()))
    }

    fn add(&mut self, event: &Value, waiting: &BTreeSet<(&str, &str)>) {
        let Some(kind) = event["reason"].as_str().and_then(start_event) else {
            return;
        };
        let Some(report) = failure(event) else {
            return;
        };
        if !waiting.contains(&(report.namespace.as_str(), report.pod.as_str())) {
            return;
        }
        let count = event["series"]["count"].as_u64();
        let series = Series {
            count: count.or(event["count"].as_u64()).unwrap_or(1),
            first: time_of(&event["firstTimestamp"]).or_else(|| time_of(&event["eventTime"])),
            last: report.last,
        };
        let key = (report.namespace.clone(), report.pod.clone());
        let history = self.0.entry(key).or_default();
        match kind {
            StartEvent::SandboxFailed => keep_latest(&mut history.failure, report, |f| f.last),
            StartEvent::SandboxChanged => {
                keep_latest(&mut history.sandbox_changed, series, |s| s.last);
            }
            StartEvent::OtherStep => keep_latest(&mut history.other_step, series, |s| s.last),
        }
    }
}

fn keep_latest<T>(kept: &mut Option<T>, new: T, time: impl Fn(&T) -> Option<DateTime<Utc>>) {
    if kept.as_ref().is_none_or(|old| time(old) < time(&new)) {
        *kept = Some(new);
    }
}
