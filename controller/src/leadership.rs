//! Leader election: the replica that holds the Lease acts, for as long as its renewals are
//! confirmed.
//!
//! [`elector`] contains the rules. This module sends the requests, each with a deadline, and logs
//! changes.
//!
//! The Lease is polled, as client-go does. No crate is used, because `kube-lease-manager` 0.13,
//! `kube-leader-election` 0.44 and `kubert` 0.25 compare the times in the Lease with the local
//! clock, and `kube-coordinate` 2.0.0-rc.0 writes without a resource version.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use ipam::{Clock as _, MonotonicClock, SystemClock};
use ipam_accounting::Time;
use ipam_client::{Connection, Dependency};
use k8s_openapi::api::coordination::v1::Lease as LeaseObject;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use self::elector::{Elector, LeaseChange, Lost, Record, Step, Timing};
use crate::clocks::{RealClocks, pause};
use crate::compat::LeaseWriter;
use crate::config::LeaseSettings;
use crate::state::history::Journal;

pub mod elector;
mod history;

/// Timeout for releasing the Lease when the process ends.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// Expiry of leadership that never expires.
const NO_EXPIRY: u64 = u64::MAX;

#[derive(Debug)]
struct State {
    clock: MonotonicClock,
    /// Time until which this replica may act, in nanoseconds of `clock`.
    until: AtomicU64,
    /// Why this replica may neither acquire the Lease nor act yet; `None` once it is admitted.
    waits: watch::Sender<Option<String>>,
    changed: Notify,
    /// Whether the work of this process as leader has ended, so that another replica may take over
    /// at once.
    work_ended: AtomicBool,
    /// Identity of the replica that holds the Lease; empty if unknown.
    holder: Mutex<String>,
    /// Message with which the API server has forbidden a request for the Lease, until a write is
    /// permitted.
    denied: Mutex<Option<String>>,
    journal: Journal,
}

/// Whether this replica may act. Clones share the state.
#[derive(Clone, Debug)]
pub struct Leadership(Arc<State>);

impl Leadership {
    /// Returns permanent leadership, for a process without other replicas.
    pub fn alone(_: RealClocks) -> Self {
        Self::until(NO_EXPIRY)
    }

    /// Returns the leadership of a process that has yet to acquire a Lease.
    pub fn of(_: &LeaseSettings, _: RealClocks) -> Self {
        Self::until(0)
    }

    pub(crate) fn until(until: u64) -> Self {
        Self(Arc::new(State {
            clock: MonotonicClock::start(),
            until: AtomicU64::new(until),
            waits: watch::Sender::new(None),
            changed: Notify::new(),
            work_ended: AtomicBool::new(false),
            holder: Mutex::default(),
            denied: Mutex::default(),
            journal: Journal::default(),
        }))
    }

    /// Keeps this replica from leading until it is known that its pod is not being deleted.
    pub fn require_admission(&self) {
        self.0.waits.send_replace(Some("no response yet".into()));
    }

    /// Records why the pod cannot be read, unless the replica has been admitted.
    pub(crate) fn explain_wait(&self, why: &str) {
        self.0.waits.send_modify(|waits| {
            if let Some(known) = waits {
                why.clone_into(known);
            }
        });
    }

    /// Lets this replica lead.
    pub(crate) fn admit(&self) {
        if self.0.waits.send_replace(None).is_some() {
            self.0.changed.notify_one();
        }
    }

    async fn admitted(&self) {
        // The sender is a part of `self`, so the wait cannot fail.
        drop(self.0.waits.subscribe().wait_for(Option::is_none).await);
    }

    /// Returns whether this replica may act at this moment. The call is cheap.
    pub fn active(&self) -> bool {
        let is_valid = nanoseconds(self.0.clock.elapsed()) < self.0.until.load(Ordering::Acquire);
        is_valid && self.0.waits.borrow().is_none()
    }

    /// Completes when leadership may have been acquired or lost.
    pub async fn changed(&self) {
        self.0.changed.notified().await;
    }

    /// Records that the work of this process has ended regularly, with no write in flight.
    /// Otherwise the Lease is not released at shutdown but left to expire.
    pub fn work_ended(&self) {
        self.0.work_ended.store(true, Ordering::Release);
    }

    /// Returns whether the work of this process has ended regularly.
    pub fn has_work_ended(&self) -> bool {
        self.0.work_ended.load(Ordering::Acquire)
    }

    /// Returns the history that leaders hand to each other through the Lease.
    pub(crate) fn journal(&self) -> &Journal {
        &self.0.journal
    }

    /// Returns the name of the leader's pod; empty if it is unknown.
    pub fn pod(&self) -> String {
        let holder = self.0.holder.lock().unwrap_or_else(PoisonError::into_inner);
        let pod = holder.rsplit_once('_').map_or("", |(pod, _)| pod);
        pod.into()
    }

    /// Returns why this replica cannot become the leader, if it lacks a permission or its admission.
    pub(crate) fn denied(&self) -> Option<String> {
        if let Some(why) = &*self.0.waits.borrow() {
            return Some(format!("the operator's own pod cannot be read: {why}"));
        }
        let denied = self.0.denied.lock().unwrap_or_else(PoisonError::into_inner);
        if self.active() {
            return None;
        }
        let why = denied.as_ref()?;
        Some(format!("no permission to acquire the Lease: {why}"))
    }

    /// Sets the holder of the Lease; returns whether it has changed.
    fn set_holder(&self, holder: &str) -> bool {
        let mut known = self.0.holder.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = *known != holder;
        holder.clone_into(&mut known);
        changed
    }

    pub(crate) fn set_until(&self, until: Duration) {
        self.0.until.store(nanoseconds(until), Ordering::Release);
    }
}

fn nanoseconds(d: Duration) -> u64 {
    u64::try_from(d.as_nanos()).unwrap_or(NO_EXPIRY)
}

/// Returns a unique identity of this process: the name of the pod or host, with a random suffix.
pub fn holder_identity(pod: &str) -> String {
    let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = if pod.is_empty() {
        host().trim().to_owned()
    } else {
        pod.to_owned()
    };
    let name = if name.is_empty() {
        "ipam-operator"
    } else {
        &name
    };
    format!("{name}_{:016x}", RandomState::new().hash_one(name))
}

/// Acquires a Lease, waiting for it if necessary, and renews it until `stop` completes; then
/// releases it. If the work of the leader was abandoned, a write may still be in flight, so the
/// Lease is left to expire.
pub async fn hold(
    connection: Connection,
    lease: LeaseSettings,
    identity: String,
    leadership: Leadership,
    stop: impl Future<Output = ()>,
) {
    let mut candidate = Candidate::new(connection, &lease, identity, leadership.clone());
    let compete = async {
        leadership.admitted().await;
        while candidate.advance().await {}
    };
    tokio::select! {
        () = compete => {}
        () = stop => {}
    }
    let held = candidate.elector.active(candidate.now());
    candidate.elector.stop();
    candidate.publish();
    if !candidate.leadership.has_work_ended() {
        if held {
            tracing::warn!(
                "abandoned work may still have a write in flight, leaving the lease to expire"
            );
        }
        return;
    }
    let release = async { while candidate.advance().await {} };
    if timeout(RELEASE_TIMEOUT, release).await.is_err() {
        tracing::warn!("lease not released, a standby can take over only when the lease expires");
    }
}

/// A replica that takes part in leader election.
struct Candidate {
    connection: Connection,
    namespace: String,
    name: String,
    elector: Elector,
    leadership: Leadership,
    /// The Lease as last read or written. Fields that this process does not manage are preserved by
    /// writes.
    object: Option<LeaseObject>,
    was_active: bool,
    /// Failure of the last step; `None` if it succeeded.
    failing: Option<String>,
    /// Whether the last write failed. Until a write succeeds or another replica changes the Lease,
    /// successful reads do not count as progress.
    unwritten: bool,
    /// Whether the last failed step was a conflict: another process wrote the Lease first.
    raced: bool,
    writer: LeaseWriter,
    /// Whether a write was permitted, and no request has been forbidden since.
    permitted: bool,
}

impl Candidate {
    fn new(
        connection: Connection,
        lease: &LeaseSettings,
        identity: String,
        leadership: Leadership,
    ) -> Self {
        let seed = RandomState::new().hash_one(&identity);
        tracing::info!(
            identity,
            namespace = lease.namespace,
            lease = lease.name,
            "starting leader election"
        );
        Self {
            connection,
            namespace: lease.namespace.clone(),
            name: lease.name.clone(),
            elector: Elector::new(identity, Timing::new(lease.duration, lease.grace), seed),
            leadership,
            object: None,
            was_active: false,
            failing: None,
            unwritten: false,
            raced: false,
            writer: LeaseWriter::default(),
            permitted: false,
        }
    }

    fn now(&self) -> Duration {
        self.leadership.0.clock.elapsed()
    }

    /// Executes one step; returns whether there are more.
    ///
    /// # Cancel safety
    /// A cancelled request has an unknown outcome, for which the elector allows.
    async fn advance(&mut self) -> bool {
        let now = self.now();
        match self.elector.step(now) {
            Step::Done => return false,
            Step::Wait(until) => {
                // Wake at the end of the validity, so that the loss of leadership is noticed.
                let end = if self.elector.active(now) {
                    self.elector.until()
                } else {
                    until
                };
                tokio::select! {
                    () = pause(until.min(end).saturating_sub(now)) => {}
                    () = self.leadership.journal().awaited() => self.elector.renew_early(self.now()),
                }
            }
            Step::Read => self.read(now).await,
            Step::Write(change) => self.write(change, now).await,
        }
        self.publish();
        true
    }

    async fn read(&mut self, sent: Duration) {
        let api = self.api();
        let name = self.name.clone();
        // `get_opt` would also take the 404 of a proxy for a deleted Lease.
        let request = async {
            match api.get(&name).await {
                Err(kube::Error::Api(status)) if status.reason == "NotFound" => Ok(None),
                result => result.map(Some),
            }
        };
        let Some(object) = self.send_request("read", sent, request).await else {
            return;
        };
        let read = object.as_ref().map(record);
        if self.elector.seen() != read.as_ref() {
            // The version has changed: a write by this replica or by another leader has succeeded.
            self.unwritten = false;
        }
        self.succeeded();
        self.elector.read(self.now(), read);
        if let Some(lease) = &object
            && !self.elector.active(self.now())
        {
            history::inherit(self.leadership.journal(), lease, self.object.as_ref());
        }
        self.object = object;
        self.check_permission().await;
    }

    async fn write(&mut self, change: LeaseChange, sent: Duration) {
        let draft = self.elector.draft(change, SystemClock.now());
        let base = match &self.object {
            Some(object) if change != LeaseChange::Create => object.clone(),
            _ => LeaseObject::default(),
        };
        let mut object = written(base, &self.name, &draft);
        let history = self.leadership.journal().history();
        history::annotate(&mut object, &history);
        let api = self.api();
        let name = self.name.clone();
        let how = PostParams::default();
        let what = match change {
            LeaseChange::Create => "create",
            LeaseChange::Take => "take over",
            LeaseChange::Renew => "renew",
            LeaseChange::Vacate => "release",
        };
        let mut writer = self.writer;
        let request = async {
            if change == LeaseChange::Create {
                api.create(&how, &object).await
            } else {
                writer.write(&api, &name, &object, false).await
            }
        };
        let stored = self.send_request(what, sent, request).await;
        self.writer = writer;
        if let Some(stored) = stored {
            self.set_denied(None);
            self.unwritten = false;
            self.succeeded();
            self.elector
                .written(sent, self.now(), change, record(&stored));
            self.object = Some(stored);
            self.leadership.journal().stored(&history);
        } else {
            self.unwritten = !self.raced;
        }
    }

    /// Tests with a dry run whether this replica may write a Lease that another replica holds.
    /// Otherwise, a standby would notice a missing permission only when it has to take over.
    async fn check_permission(&mut self) {
        let held = self.elector.seen().is_some_and(|r| !r.holder.is_empty());
        let api = self.api();
        let now = self.now();
        if !held || self.permitted || self.elector.active(now) {
            return;
        }
        let Some(object) = &self.object else {
            return;
        };
        let request = self.writer.write(&api, &self.name, object, true);
        match timeout(self.elector.limit(now), request).await {
            Ok(Ok(_)) => self.set_denied(None),
            Ok(Err(kube::Error::Api(status))) => match StatusCode::from_u16(status.code) {
                Ok(StatusCode::FORBIDDEN) => self.set_denied(Some(status.message)),
                // A conflict, or a webhook without support for dry runs: both follow authorization.
                Ok(StatusCode::CONFLICT | StatusCode::BAD_REQUEST) => self.set_denied(None),
                _ => {}
            },
            _ => {}
        }
    }

    /// Publishes why a request was forbidden, or that a write was permitted.
    fn set_denied(&mut self, why: Option<String>) {
        self.permitted = why.is_none();
        let denied = &self.leadership.0.denied;
        let before = std::mem::replace(
            &mut *denied.lock().unwrap_or_else(PoisonError::into_inner),
            why.clone(),
        );
        if let (None, Some(error)) = (before, why) {
            tracing::warn!(error, "no permission to acquire the lease");
        }
    }

    /// Records that a step of the election succeeded, unless an earlier write is still failing.
    fn succeeded(&mut self) {
        if self.unwritten {
            return;
        }
        self.connection.liveness().answered(Dependency::Lease);
        if self.failing.take().is_some() {
            tracing::info!("leader election recovered");
        }
    }

    /// Sends a request with a deadline. `None`: the request failed, and the elector has been
    /// informed.
    async fn send_request<T>(
        &mut self,
        what: &'static str,
        sent: Duration,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Option<T> {
        self.connection.liveness().expect(Dependency::Lease);
        let limit = self.elector.limit(sent);
        self.raced = false;
        let (key, error) = match timeout(limit, request).await {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(kube::Error::Api(status))) => {
                self.raced = status.code == StatusCode::CONFLICT.as_u16();
                if status.code == StatusCode::FORBIDDEN.as_u16() {
                    self.set_denied(Some(status.message.clone()));
                }
                if status.code == StatusCode::UNAUTHORIZED.as_u16() {
                    // The token file may have been rotated. Leader election has its own connection,
                    // which nothing else re-authenticates.
                    drop(timeout(limit, self.connection.renew()).await);
                }
                (
                    format!("{what} {}", status.code),
                    format!("{}: {}", status.code, status.message),
                )
            }
            Ok(Err(e)) => {
                let error = ipam::error::chain(&e);
                drop(timeout(limit, self.connection.renew_if_untrusted(&error)).await);
                (format!("{what} error"), error)
            }
            Err(_) => (
                format!("{what} timeout"),
                format!("no response within {} ms", limit.as_millis()),
            ),
        };
        self.elector.failed(sent);
        // Log a repeated failure of the same kind only once. A conflict is expected and is logged
        // at debug level.
        if self.raced {
            tracing::debug!(
                step = what,
                error,
                "lease changed by another replica, retrying"
            );
        } else if self.failing.as_ref() != Some(&key) {
            tracing::warn!(step = what, error, "leader election step failed, retrying");
            self.failing = Some(key);
        }
        None
    }

    /// Publishes the time until which this replica may act, and logs changes.
    fn publish(&mut self) {
        let active = self.elector.active(self.now());
        // A pass that may act must wait for its history, and one that stops waiting must not act.
        if active {
            self.leadership.journal().set_has_lease(true);
        }
        self.leadership.set_until(self.elector.until());
        self.leadership.journal().set_has_lease(active);
        let seen = self.elector.seen();
        let holder = seen.map(|record| record.holder.clone()).unwrap_or_default();
        let transitions = seen.map_or(0, |record| record.transitions);
        let changed = self.leadership.set_holder(&holder);
        if active != self.was_active {
            if active {
                tracing::info!(transitions, "acquired leadership");
            } else {
                match self.elector.take_lost() {
                    reason @ Lost::Stopping => tracing::info!(%reason, "lost leadership"),
                    reason => tracing::warn!(%reason, "lost leadership"),
                }
            }
            self.leadership.0.changed.notify_one();
        } else if changed && !holder.is_empty() && holder != self.elector.identity() {
            tracing::info!(holder, transitions, "another replica is the leader");
        }
        self.was_active = active;
    }

    fn api(&self) -> Api<LeaseObject> {
        Api::namespaced(self.connection.client(), &self.namespace)
    }
}

/// Extracts the fields of a Lease that the elector uses.
pub fn record(object: &LeaseObject) -> Record {
    let spec = object.spec.clone().unwrap_or_default();
    let wall = |at: Option<MicroTime>| Time::from_timestamp_micros(at?.0.as_microsecond());
    Record {
        uid: object.uid().unwrap_or_default(),
        version: object.resource_version().unwrap_or_default(),
        holder: spec.holder_identity.unwrap_or_default(),
        duration: Duration::from_secs(
            spec.lease_duration_seconds
                .unwrap_or_default()
                .try_into()
                .unwrap_or_default(),
        ),
        transitions: spec.lease_transitions.unwrap_or_default(),
        acquired: wall(spec.acquire_time),
        renewed: wall(spec.renew_time),
    }
}

/// Returns the Lease with the fields of a record. UID and resource version are those of `base`, so
/// that the write fails if the Lease has changed since.
pub fn written(base: LeaseObject, name: &str, record: &Record) -> LeaseObject {
    let mut object = base;
    let micro = |at: Option<Time>| {
        Timestamp::from_microsecond(at?.timestamp_micros())
            .ok()
            .map(MicroTime)
    };
    object.metadata.name = Some(name.into());
    let spec = object.spec.get_or_insert_default();
    spec.holder_identity = Some(record.holder.clone()).filter(|holder| !holder.is_empty());
    spec.lease_duration_seconds = i32::try_from(record.duration.as_millis().div_ceil(1000)).ok();
    spec.lease_transitions = Some(record.transitions);
    spec.acquire_time = micro(record.acquired);
    spec.renew_time = micro(record.renewed);
    object
}

#[cfg(test)]
mod tests;
