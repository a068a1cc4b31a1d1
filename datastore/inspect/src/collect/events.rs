//! Decides whether a dump gets Events, and says why it lacks them.

use ipam_client::store::KubeStore;
use ipam_objects::requests::PodRequests;

use crate::pod_events::PodEvents;

/// Whether the caller wants Events in a dump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventPolicy {
    ReadIfNeeded,
    Skip,
}

/// The Events of a dump, or the reason for their absence.
#[derive(Debug)]
pub enum CollectedEvents {
    /// No pod is waiting or stopping.
    NotNeeded,
    /// A diagnosis needs Events, but the caller does not want them.
    Skipped,
    /// A diagnosis needs Events, but their list has failed with this error.
    Unreadable(String),
    /// The Events were read. There may be none.
    Read(PodEvents),
}

impl CollectedEvents {
    pub(super) async fn read(
        store: &KubeStore,
        requests: &PodRequests,
        policy: EventPolicy,
    ) -> Self {
        if !PodEvents::are_needed(requests) {
            return Self::NotNeeded;
        }
        if policy == EventPolicy::Skip {
            return Self::Skipped;
        }
        match PodEvents::read(store, requests).await {
            Ok(events) => Self::Read(events),
            Err(error) => Self::Unreadable(error.to_string()),
        }
    }
}
