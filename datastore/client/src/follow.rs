//! Watches of all kinds of a cluster, combined.
//!
//! One task per kind reads and decodes. All tasks send to one bounded channel, so that a slow
//! reader slows down the watches instead of filling the memory. The reader of the channel derives
//! what no single kind can know: which absences are proven, and what must not be released because
//! of objects that cannot be decoded.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chrono::TimeDelta;
use futures::StreamExt as _;
use ipam::UndecodableObject;
use ipam::store::Freshness;
use ipam_accounting::inventory::{Completeness, Trust};
use ipam_objects::resources::place;
use ipam_objects::update::{ResourceKind, SyncState, Update};
use serde_json::value::RawValue;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};

use crate::connection::Connection;
use crate::discovery::served_group;
use crate::feed::{FeedEvent, KindWatcher, Timings};
use crate::kinds::{DecodedEvent, Decoder, shape};
use crate::object::Name;
use crate::object::read_object;
use crate::quarantine::{Answer, QuarantineTracker, answers};
use crate::reader::ObjectReader;
use crate::response::Purpose;
use crate::store::KubeStore;
use crate::traffic::TrafficCounts;

const LOG_TARGET: &str = "ipam_datastore::live::follow";

/// Capacity of the channel in messages.
const CAPACITY: usize = 1024;
/// Maximum number of events of one kind that are sent in one batch, so that the reader is woken
/// once for them.
const WAKE_BATCH: usize = 64;
/// Maximum number of messages that one call of [`ClusterWatcher::drain`] delivers.
const DRAIN_BATCH: usize = 10_000;
/// Interval at which the server is asked which API group it serves.
pub const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// Number of further checks that must confirm another API group before the cached state is
/// invalidated.
const DISCOVERY_CONFIRMATIONS: u32 = 2;
/// First pause before undecodable or incomplete objects are read again.
const FIRST_REREAD_PAUSE: Duration = Duration::from_secs(10);
/// Longest such pause.
const LONGEST_REREAD_PAUSE: Duration = Duration::from_secs(600);
/// Deadline for reading them. Meanwhile, no event of their kind is processed.
const REREAD_TIMEOUT: Duration = Duration::from_secs(60);
/// Error that invalidates all cached state: the caller must discard it and start a new
/// [`ClusterWatcher`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalidated(pub String);

enum Message {
    Kind(DecodedEvent),
    Handles(Answer),
}

/// Watches all kinds of a cluster. The watches end when the value is dropped.
pub struct ClusterWatcher {
    store: KubeStore,
    messages: mpsc::Receiver<Message>,
    /// Message that [`ClusterWatcher::ready`] received and [`ClusterWatcher::drain`] has not
    /// delivered.
    next: Option<Message>,
    tasks: JoinSet<()>,
    /// Why the cached state is invalid. Once set, every call of [`ClusterWatcher::drain`] returns
    /// it.
    invalidated: Option<Invalidated>,
    completeness: Completeness,
    quarantine: QuarantineTracker,
}

impl ClusterWatcher {
    /// Starts to watch the cluster of a store. Without `kubevirt`, VMs and VM instances are treated
    /// as not served. The API group of the server is checked every `discovery`; `None` disables the
    /// check.
    pub fn new(store: &KubeStore, discovery: Option<Duration>, kubevirt: bool) -> Self {
        Self::with_timings(store, discovery, kubevirt, Timings::default())
    }

    /// Does the same as [`Self::new`], with custom intervals and deadlines.
    pub fn with_timings(
        store: &KubeStore,
        discovery: Option<Duration>,
        kubevirt: bool,
        timings: Timings,
    ) -> Self {
        let (out, messages) = mpsc::channel(CAPACITY);
        let (quarantine, questions) = QuarantineTracker::new();
        let notify = Arc::new(Notify::new());
        let mut tasks = JoinSet::new();
        for watched in ResourceKind::ALL {
            if kubevirt || !matches!(watched, ResourceKind::Vm | ResourceKind::Vmi) {
                tasks.spawn(watch_kind(
                    store.clone(),
                    watched,
                    timings,
                    out.clone(),
                    notify.clone(),
                ));
            } else {
                // The channel has room for all kinds.
                drop(out.try_send(Message::Kind(DecodedEvent::Sync(
                    watched,
                    SyncState::NotServed,
                ))));
            }
        }
        match discovery {
            Some(every) => {
                drop(tasks.spawn(check_group(store.clone(), every, out.clone(), notify)))
            }
            None => drop(tasks.spawn(sample_clock(store.connection().clone()))),
        }
        tasks.spawn(answers(store.clone(), questions, async move |answer| {
            out.send(Message::Handles(answer)).await.is_ok()
        }));
        let completeness = Completeness {
            not_if_empty: true,
            ..Completeness::default()
        };
        Self {
            store: store.clone(),
            messages,
            next: None,
            tasks,
            invalidated: None,
            completeness,
            quarantine,
        }
    }

    /// Returns the store of the watched cluster.
    pub fn store(&self) -> &KubeStore {
        &self.store
    }

    /// Returns the clock skew: server time minus local time. `None` if there are too few samples.
    pub fn skew(&self) -> Option<TimeDelta> {
        self.store.connection().traffic().skew()
    }

    /// Returns the request counters.
    pub fn numbers(&self) -> TrafficCounts {
        self.store.connection().traffic().numbers()
    }

    /// Returns the objects that cannot be decoded.
    pub fn bad(&self) -> Vec<UndecodableObject> {
        self.quarantine.objects()
    }

    /// Returns the number of queued messages and the capacity of the queue.
    pub fn queue(&self) -> (usize, usize) {
        (self.messages.len(), CAPACITY)
    }

    /// Delivers queued changes to `sink`. Returns whether there were any.
    ///
    /// # Errors
    /// The cached state is invalid and must be rebuilt with a new watcher.
    pub fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        let mut any = false;
        for _ in 0..DRAIN_BATCH {
            if let Some(invalidated) = &self.invalidated {
                return Err(invalidated.clone());
            }
            let Some(message) = self.next.take().or_else(|| self.messages.try_recv().ok()) else {
                break;
            };
            any = true;
            match message {
                Message::Kind(event) => self.apply(event, sink),
                Message::Handles(answer) => self.quarantine.answered(answer),
            }
        }
        // The quarantine must be updated before the caller acts on the delivered changes.
        if let Some(holds) = self.quarantine.settle() {
            sink(Update::Quarantine(holds));
        }
        if self.tasks.try_join_next().is_some() {
            self.ended();
        }
        self.invalidated.clone().map_or(Ok(any), Err)
    }

    fn ended(&mut self) {
        self.invalidated
            .get_or_insert_with(|| Invalidated("a watch task has ended unexpectedly".into()));
    }

    /// Waits until there are changes to deliver.
    pub async fn ready(&mut self) {
        if self.next.is_none() && self.invalidated.is_none() {
            tokio::select! {
                // Deliver the last messages before the end of a task is reported.
                biased;
                message = self.messages.recv() => self.next = message,
                _ = self.tasks.join_next() => self.ended(),
            }
        }
    }

    fn apply(&mut self, event: DecodedEvent, sink: &mut (dyn FnMut(Update) + Send)) {
        match event {
            DecodedEvent::Update(update) => sink(update),
            DecodedEvent::Sync(watched, sync) => {
                let before = self.completeness.clone();
                let full = sync == SyncState::Full;
                match watched {
                    ResourceKind::Pod => {
                        self.completeness.pods = if full { Trust::Full } else { Trust::Nothing }
                    }
                    ResourceKind::Node => self.completeness.nodes = full,
                    ResourceKind::Vm => self.completeness.vms = full,
                    ResourceKind::Vmi => self.completeness.vmis = full,
                    ResourceKind::Affinity => self.completeness.affinities = full,
                    _ => {}
                }
                sink(Update::Sync(watched, sync));
                if self.completeness != before {
                    sink(Update::Completeness(self.completeness.clone()));
                }
            }
            DecodedEvent::Bad(watched, name, item) => {
                self.quarantine.put(watched, name, item.map(|item| *item))
            }
            DecodedEvent::Invalidated(why) => self.invalidated = Some(Invalidated(why)),
        }
    }
}

/// Watches and decodes one kind.
async fn watch_kind(
    store: KubeStore,
    watched: ResourceKind,
    timings: Timings,
    out: mpsc::Sender<Message>,
    notify: Arc<Notify>,
) {
    let (kind, path) = place(watched, store.group());
    let mut decoder = Decoder::new(watched, store.group());
    let mut batches = std::pin::pin!(
        KindWatcher::with_timings(store.clone(), kind, &path, shape(watched), timings)
            .events()
            .ready_chunks(WAKE_BATCH)
    );
    let mut pause = FIRST_REREAD_PAUSE;
    let mut rereads = interval(FIRST_REREAD_PAUSE);
    loop {
        // Webhooks do not convert the kinds of Kubernetes itself.
        let in_doubt = decoder.doubtful().next().is_some() && !path.starts_with("/api/");
        if !in_doubt {
            pause = FIRST_REREAD_PAUSE;
            rereads.reset_after(pause);
        }
        let (events, is_reread) = tokio::select! {
            events = batches.next() => match events {
                Some(events) => (events, false),
                None => return,
            },
            _ = rereads.tick(), if in_doubt => {
                let names = decoder.doubtful().cloned().collect();
                let events = reread(&store, watched, &names).await;
                pause = LONGEST_REREAD_PAUSE.min(2 * pause);
                rereads.reset_after(pause);
                (events, true)
            }
        };
        if events
            .iter()
            .any(|event| matches!(event, FeedEvent::NotServed))
        {
            notify.notify_one();
        }
        let mut decoded: Vec<DecodedEvent> = events
            .into_iter()
            .flat_map(|event| decoder.decode(event))
            // An object that still cannot be decoded is already in quarantine.
            .filter(|event| !is_reread || !matches!(event, DecodedEvent::Bad(.., Some(_))))
            .collect();
        while !decoded.is_empty() {
            // Reserve room for the whole batch, so that the reader is woken only once.
            let batch: Vec<DecodedEvent> = decoded.drain(..decoded.len().min(CAPACITY)).collect();
            let Ok(permits) = out.reserve_many(batch.len()).await else {
                return;
            };
            permits
                .zip(batch)
                .for_each(|(permit, event)| permit.send(Message::Kind(event)));
        }
    }
}

/// Reads objects again that were undecodable or incomplete. A conversion webhook may have returned
/// them wrongly, and its repair causes no event.
async fn reread(
    store: &KubeStore,
    watched: ResourceKind,
    names: &BTreeSet<Name>,
) -> Vec<FeedEvent> {
    let (kind, path) = place(watched, store.group());
    let shape = shape(watched);
    let mut events = Vec::new();
    let mut take = |text: &RawValue| {
        let object = read_object(text, shape).ok();
        let object = object.filter(|object| names.contains(&object.name));
        events.extend(object.map(|object| FeedEvent::Put(object.name, object.content)));
    };
    // A single object is selected by its name, so that it does not cost a complete list for ever.
    let selector = match names.first() {
        Some((_, name)) if names.len() == 1 => format!("&fieldSelector=metadata.name%3D{name}"),
        _ => String::new(),
    };
    let list =
        ObjectReader::new(store).each_text(kind, &path, &selector, Freshness::Latest, &mut take);
    let why = match timeout(REREAD_TIMEOUT, list).await {
        Ok(Ok(_)) => return events,
        Ok(Err(e)) => e.to_string(),
        Err(_) => "no complete answer".into(),
    };
    tracing::debug!(target: LOG_TARGET, kind, error = %why, "undecodable or incomplete objects not read again");
    events
}

/// Sends a cheap request at regular intervals. Every response provides a sample of the server's
/// clock and shows that the server responds at all.
async fn sample_clock(connection: Connection) {
    let mut ticks = interval(DISCOVERY_INTERVAL);
    loop {
        ticks.tick().await;
        connection.read(Purpose::Get, "Version", "/version").await;
    }
}

/// Number of failed checks of the API group in a row that cause a warning, and that repeat it.
const FAILURES_BEFORE_WARNING: u64 = 3;
const FAILURES_PER_WARNING: u64 = 60;

/// Checks whether the server still serves the API group that is watched.
async fn check_group(
    store: KubeStore,
    every: Duration,
    out: mpsc::Sender<Message>,
    notify: Arc<Notify>,
) {
    let mut ticks = interval(every);
    let mut other = None;
    let mut failures = 0;
    loop {
        let by_time = tokio::select! {
            _ = ticks.tick() => true,
            () = notify.notified() => false,
        };
        let found = served_group(store.connection()).await;
        failures = if found.is_ok() { 0 } else { failures + 1 };
        if let Err(e) = &found
            && failures % FAILURES_PER_WARNING == FAILURES_BEFORE_WARNING
        {
            tracing::warn!(
                target: LOG_TARGET,
                error = %e,
                "cannot check which API group Calico uses, so a migration would go unnoticed"
            );
        }
        // A failed request says nothing about the group, nor does a server that is still starting.
        let Ok(Some(found)) = found else {
            continue;
        };
        let found = (found != store.group()).then_some(found);
        if found != other.map(|(group, _)| group) {
            other = found.map(|group| (group, 0));
            if out
                .send(Message::Kind(DecodedEvent::Update(Update::OtherGroup(
                    found,
                ))))
                .await
                .is_err()
            {
                return;
            }
        } else if let Some((group, confirmations)) = &mut other {
            *confirmations += u32::from(by_time);
            if *confirmations >= DISCOVERY_CONFIRMATIONS {
                let why = format!("the API server now serves {group}");
                drop(
                    out.send(Message::Kind(DecodedEvent::Invalidated(why)))
                        .await,
                );
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
