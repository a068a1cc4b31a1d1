//! What the Events of Kubernetes say about the pods that wait for a sandbox or for its removal.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use ipam::StoreError;
use ipam::store::Freshness;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_dump::{Collection, Dump};
use ipam_objects::pod_events::{SandboxEvent, start_event, without_configuration};
use ipam_objects::requests::{PodRequests, start_events, teardowns};
use ipam_objects::text::to_rfc3339;
use serde_json::{Value, json};

use crate::sandboxes::{SandboxFailure, failure, time_of};

/// Selects the Events of pods, without the most frequent reasons that say nothing about a sandbox.
/// A field selector has no "or", and a request for each reason would make the server read all
/// Events each time.
const SELECTOR: &str = "&fieldSelector=involvedObject.kind%3DPod,reason!%3DScheduled,\
                        reason!%3DCreated,reason!%3DStarted,reason!%3DKilling,reason!%3DUnhealthy,\
                        reason!%3DPulling,reason!%3DPulled";

/// The Events of the waiting pods, by namespace and name.
#[derive(Clone, Debug, Default)]
pub struct PodEvents(BTreeMap<(String, String), StartHistory>);

/// The Events about the sandbox of one pod.
#[derive(Clone, Debug, Default)]
pub struct StartHistory {
    /// The failures to create the sandbox, in no particular order.
    pub failures: Vec<SandboxFailure>,
    /// All Events, in no particular order.
    pub series: Vec<Series>,
}

/// The occurrences that Kubernetes has merged into one Event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    /// What has occurred.
    pub kind: SandboxEvent,
    /// The message of the Event.
    pub message: String,
    /// The number of occurrences.
    pub count: u64,
    /// The time of the first occurrence, if known.
    pub first: Option<DateTime<Utc>>,
    /// The time of the last occurrence, if known.
    pub last: Option<DateTime<Utc>>,
}

impl PodEvents {
    /// Returns whether a diagnosis depends on Events, because a pod is waiting or stopping.
    pub fn are_needed(requests: &PodRequests) -> bool {
        requests.waiting().next().is_some() || teardowns(requests).next().is_some()
    }

    /// Lists the Events of the waiting pods of a cluster.
    ///
    /// # Errors
    /// The Events cannot be listed.
    pub async fn read(store: &KubeStore, requests: &PodRequests) -> Result<Self, StoreError> {
        let waiting = waiting_pods(requests);
        let mut events = Self::default();
        let mut add = |event: Value| events.add(&event, &waiting);
        let path = "/api/v1/events";
        ObjectReader::new(store)
            .each("Event", path, SELECTOR, Freshness::Latest, &mut add)
            .await?;
        Ok(events)
    }

    /// Returns the Events of the waiting pods of a dump, or `None` if Events were not saved or
    /// some have been removed since. A pod without Events would otherwise count as healthy.
    pub fn in_files(dump: &Dump) -> Option<Self> {
        let stored = start_events(&dump.requests);
        let are_known = match Collection::from_dump(dump).events {
            Some(saved) => stored.len() >= saved,
            None => !stored.is_empty() || dump.counts.contains_key("Event"),
        };
        if !are_known {
            return None;
        }
        let waiting = waiting_pods(&dump.requests);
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

    /// Returns the Events as the objects of a dump, with only the fields that are read.
    pub(crate) fn to_objects(&self) -> Vec<Value> {
        let mut objects = Vec::new();
        for ((namespace, pod), history) in &self.0 {
            for (index, series) in history.series.iter().enumerate() {
                objects.push(json!({
                    "apiVersion": "v1",
                    "kind": "Event",
                    "metadata": {"namespace": namespace, "name": format!("{pod}.{index}")},
                    "involvedObject": {"kind": "Pod", "namespace": namespace, "name": pod},
                    "reason": series.kind.reason(),
                    "message": without_configuration(&series.message),
                    "count": series.count,
                    "firstTimestamp": series.first.map(to_rfc3339),
                    "lastTimestamp": series.last.map(to_rfc3339),
                }));
            }
        }
        objects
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
            kind,
            message: report.message.clone(),
            count: count.or(event["count"].as_u64()).unwrap_or(1),
            first: time_of(&event["firstTimestamp"]).or_else(|| time_of(&event["eventTime"])),
            last: report.last,
        };
        let key = (report.namespace.clone(), report.pod.clone());
        let history = self.0.entry(key).or_default();
        history.series.push(series);
        if kind == SandboxEvent::SandboxFailed {
            history.failures.push(report);
        }
    }
}

/// Returns the namespaces and names of the pods that wait for a sandbox or for its removal.
fn waiting_pods(requests: &PodRequests) -> BTreeSet<(&str, &str)> {
    let stopping = teardowns(requests).map(|(pod, _)| pod);
    requests.waiting().chain(stopping).collect()
}
