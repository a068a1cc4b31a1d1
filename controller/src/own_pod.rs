//! Watches the operator's own pod, because a kubelet that has fallen silent sends no signal.
//!
//! The cache cannot tell this: it keeps neither the UID nor the deletion time of a pod, and shows no
//! difference between a pod that was deleted and one that a list lacks, as after a restore of etcd.

use std::pin::pin;
use std::time::Duration;

use futures::TryStreamExt as _;
use ipam_client::Connection;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, ListParams, WatchEvent, WatchParams};
use kube::{Api, ResourceExt as _};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::leadership::Leadership;
use crate::observe::sender::Identity;

/// Seconds after which the API server ends a watch. The pod is then listed again, because a restore
/// of etcd can leave a watch silent for ever.
const WATCH_SECONDS: u32 = 30;
const WATCH_LIMIT: Duration = Duration::from_secs(WATCH_SECONDS as u64 + 4);
const LIST_LIMIT: Duration = Duration::from_secs(10);
/// Shortest time between two lists.
const LIST_INTERVAL: Duration = Duration::from_secs(2);

/// Completes when the pod of this process is being deleted, or has been. Admits `leadership` once a
/// list has shown that this is not so.
pub(crate) async fn deletion(
    connection: &Connection,
    identity: &Identity,
    leadership: &Leadership,
) {
    let mut pod = Watched {
        connection,
        identity,
        uid: Some(identity.uid.clone()).filter(|uid| !uid.is_empty()),
        last_seen: None,
        is_missing: false,
    };
    let mut rounds = interval(LIST_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let revision = match pod.list().await {
            Ok(Listed::BeingDeleted) => break,
            Ok(Listed::WatchFrom(revision)) => revision,
            Err(error) => {
                leadership.explain_wait(&error.to_string());
                continue;
            }
        };
        leadership.admit();
        match timeout(WATCH_LIMIT, pod.sees_deletion(&revision)).await {
            Ok(Ok(true)) => break,
            Ok(Err(error)) => tracing::debug!(%error, "watch of the own pod failed"),
            Ok(Ok(false)) => pod.conclude_watch(),
            Err(_) => {}
        }
    }
    tracing::info!("the pod of this replica is being deleted");
}

#[derive(Debug, thiserror::Error)]
enum ListError {
    #[error("{0}")]
    Refused(String),
    #[error("{}", ipam::error::chain(.0.as_ref()))]
    Request(Box<kube::Error>),
    #[error("no response within {} s", LIST_LIMIT.as_secs())]
    Timeout,
}

/// What a list has shown.
enum Listed {
    BeingDeleted,
    /// No deletion; a watch from this revision shows the next.
    WatchFrom(String),
}

struct Watched<'a> {
    connection: &'a Connection,
    identity: &'a Identity,
    /// The UID from the environment, or else that of the first pod with the name.
    uid: Option<String>,
    /// Revision of the last list that had the pod, until a watch has shown what happened since.
    last_seen: Option<String>,
    /// Whether the last list lacked the pod.
    is_missing: bool,
}

impl Watched<'_> {
    fn api(&self) -> Api<DynamicObject> {
        let pods = ApiResource::erase::<Pod>(&());
        Api::namespaced_with(self.connection.client(), &self.identity.namespace, &pods)
    }

    fn selector(&self) -> String {
        format!("metadata.name={}", self.identity.name)
    }

    fn is_own(&mut self, pod: &DynamicObject) -> bool {
        if pod.name_any() != self.identity.name {
            return false;
        }
        let uid = pod.uid().unwrap_or_default();
        *self.uid.get_or_insert_with(|| uid.clone()) == uid
    }

    async fn list(&mut self) -> Result<Listed, ListError> {
        let which = ListParams::default().fields(&self.selector());
        let list = match timeout(LIST_LIMIT, self.api().list(&which)).await {
            Ok(Ok(list)) => list,
            Ok(Err(kube::Error::Api(status))) => return Err(ListError::Refused(status.message)),
            Ok(Err(e)) => return Err(ListError::Request(Box::new(e))),
            Err(_) => return Err(ListError::Timeout),
        };
        let revision = list.metadata.resource_version.unwrap_or_default();
        let own = list.items.iter().find(|pod| self.is_own(pod));
        self.is_missing = own.is_none();
        Ok(match own {
            Some(pod) if pod.metadata.deletion_timestamp.is_some() => Listed::BeingDeleted,
            Some(_) => {
                self.last_seen = Some(revision.clone());
                Listed::WatchFrom(revision)
            }
            // Only the changes since the previous list show whether it was deleted in between.
            None => Listed::WatchFrom(self.last_seen.clone().unwrap_or(revision)),
        })
    }

    /// Notes that the server has ended a watch that showed no deletion.
    fn conclude_watch(&mut self) {
        if self.is_missing && self.last_seen.take().is_some() {
            tracing::warn!(
                "the pod of this replica is missing, but its deletion was not seen, as after a \
                 restore of etcd; the replica goes on"
            );
        }
    }

    /// Returns whether the pod's deletion begins or ends before the watch does.
    async fn sees_deletion(&mut self, revision: &str) -> kube::Result<bool> {
        let which = WatchParams::default()
            .fields(&self.selector())
            .timeout(WATCH_SECONDS);
        let api = self.api();
        let mut events = pin!(api.watch(&which, revision).await?);
        while let Some(event) = events.try_next().await? {
            let deleted = match event {
                WatchEvent::Deleted(pod) => pod,
                WatchEvent::Added(pod) | WatchEvent::Modified(pod)
                    if pod.metadata.deletion_timestamp.is_some() =>
                {
                    pod
                }
                WatchEvent::Error(_) => break,
                _ => continue,
            };
            if self.is_own(&deleted) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
