//! Operates on a live cluster.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ipam::SystemClock;
use ipam_client::discovery::initial_group;
use ipam_client::{ClusterWatcher, ConnectError, Connection, KubeStore};
use ipam_inspect::client::like_calico;
use ipam_objects::ApiGroup;
use tokio::sync::oneshot;

use crate::clocks::pause;
use crate::config::LeaseSettings;
use crate::execute::guard::ExecutionGuard as _;
use crate::execute::recheck::ClusterRecheck;
use crate::leadership::{Leadership, hold};
use crate::observe::status::Status;
use crate::operator::context::RunContext;
use crate::operator::tenancies::Tenancies;
use crate::operator::{Ended, HEARTBEAT, Operator};
use crate::state::view::{OwnPod, View};
use crate::threads::{OwnThread, ThreadError, spawn_with_runtime};

/// The thread of leader election, and its result.
pub type Election = OwnThread<Result<(), ConnectError>>;

/// Holds the Lease, or waits for it, until `ended` completes, and then releases it. Leader election
/// has its own thread, runtime and connection, so that no other work of the process can delay a
/// renewal.
///
/// # Errors
/// Fails if the thread cannot be started.
pub fn elect(
    connection: Connection,
    lease: LeaseSettings,
    holder: String,
    leadership: Leadership,
    ended: oneshot::Receiver<()>,
) -> Result<Election, ThreadError> {
    spawn_with_runtime("lease", move || async move {
        let own = connection.separate().await?;
        hold(own, lease, holder, leadership, async { drop(ended.await) }).await;
        Ok(())
    })
}

/// Reason why the API group of the cluster is unknown.
#[derive(Debug, thiserror::Error)]
enum DiscoveryError {
    #[error(transparent)]
    Request(#[from] ConnectError),
    #[error("the API server serves no API group of Calico; check that Calico is installed")]
    NoGroup,
}

/// The cluster to operate on.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Connection to the API server.
    pub connection: Connection,
    /// Interval at which the API group of the cluster is discovered again.
    pub discovery: Duration,
    /// The operator's own pod; `None` outside of a cluster.
    pub me: Option<OwnPod>,
    /// The API group in use, shared with other tasks.
    pub group: Arc<Mutex<ApiGroup>>,
}

impl Cluster {
    /// Operates on the cluster until a stop is requested. Each session starts with an empty cache
    /// and ends when the cached state is no longer valid, for example because the API group has
    /// changed. Counters, the record of audit mode, unfinished handles and the history of the
    /// safeguards are kept across sessions.
    pub async fn operate(&self, context: &mut RunContext) {
        let (mut reclaimed, mut totals, mut decisions) = Default::default();
        let mut unfinished = Arc::default();
        while !context.observer.status.stopping() {
            context.observer.status.step("connecting");
            match self.find_group(context.config.api_group).await {
                Ok(group) => {
                    *self.group.lock().unwrap_or_else(PoisonError::into_inner) = group;
                    let store = KubeStore::new(self.connection.clone(), group);
                    let discovery = context.config.api_group.is_none().then_some(self.discovery);
                    let mut source =
                        ClusterWatcher::new(&store, discovery, context.config.kubevirt);
                    let heartbeat = heartbeat_of_this_thread(context.observer.status.clone());
                    let own = self.connection.clone().with_heartbeat(heartbeat);
                    let ipam = like_calico(KubeStore::new(own.clone(), group), SystemClock)
                        .with_in_flight(context.config.max_in_flight);
                    let mut operator = Operator::new(View::live(), &context.config);
                    operator.await_hints();
                    operator.view.group = Some(group);
                    operator.view.me.clone_from(&self.me);
                    operator.ledger.journal = context.leadership.journal().clone();
                    operator.ledger.reclaimed = reclaimed;
                    operator.ledger.done = totals;
                    operator.ledger.decisions = decisions;
                    operator.ledger.unfinished = unfinished;
                    let log = context.observer.tenancy_log.as_ref();
                    operator.tenancies =
                        log.map(|log| Tenancies::new(log, own.clone(), context.clocks));
                    tracing::info!(%group, "watching the cluster");
                    let recheck = ClusterRecheck {
                        connection: own,
                        at_once: context.config.max_in_flight,
                    };
                    let ended = operator.passes(&ipam, &recheck, &mut source, context).await;
                    operator.stop_recording(&mut source, &ended);
                    reclaimed = operator.ledger.reclaimed;
                    totals = operator.ledger.done;
                    decisions = operator.ledger.decisions;
                    unfinished = operator.ledger.unfinished;
                    let Ended::Invalidated(why) = ended else {
                        return;
                    };
                    tracing::warn!(%why, "cached state invalidated, resynchronising");
                    context.observer.lose_cluster(&why.to_string());
                }
                Err(e) => {
                    tracing::warn!(error = %e, "API group discovery failed, retrying");
                    context.observer.lose_cluster(&e.to_string());
                }
            }
            context.observer.status.beat();
            tokio::select! {
                () = pause(HEARTBEAT) => {}
                () = context.stop.notified() => {}
            }
        }
    }

    /// Returns the configured API group, or else the one that the server serves. It does not guess,
    /// because correcting a wrong group takes more than a minute.
    async fn find_group(&self, fixed: Option<ApiGroup>) -> Result<ApiGroup, DiscoveryError> {
        match fixed {
            Some(group) => Ok(group),
            None => initial_group(&self.connection)
                .await?
                .ok_or(DiscoveryError::NoGroup),
        }
    }
}

/// Returns a callback that records a heartbeat of the main loop, if it is called on the current
/// thread. Audits send requests from other threads, which do not show that the main loop works.
fn heartbeat_of_this_thread(status: Status) -> Arc<dyn Fn() + Send + Sync> {
    let thread = std::thread::current().id();
    Arc::new(move || {
        if std::thread::current().id() == thread {
            status.beat();
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clocks::RealClocks;

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "the heartbeat comes from another thread"
    )]
    fn requests_of_other_threads_are_no_heartbeat_of_the_main_loop() {
        let clocks = RealClocks::starting_at(None);
        let (status, _questions) = Status::new(clocks, Leadership::alone(clocks));
        let heartbeat = heartbeat_of_this_thread(status.clone());
        std::thread::scope(|scope| scope.spawn(&*heartbeat).join()).expect("ends");
        assert!(!status.has_beaten());
        heartbeat();
        assert!(status.has_beaten());
    }
}
