//! Sources of updates: a live cluster, or a store in memory.
//!
//! A dump is loaded into a store in memory, so the same main loop runs on a cluster and on a dump.

use chrono::TimeDelta;
use futures::FutureExt;
use futures::stream::{BoxStream, StreamExt, select_all};
use ipam::MemStore;
use ipam::UndecodableObject;
use ipam::audit::MissingKinds;
use ipam::model::{AffinityKind, BlockKind, ClusterKind, ConfigKind, PoolKind, ReservationKind};
use ipam::store::Watch;
use ipam_client::direct_reads::{self, CONTRADICTED};
use ipam_client::traffic::BUCKETS;
use ipam_client::{ClusterWatcher, Invalidated, KubeStore};
use ipam_dump::Dump;
use ipam_metrics::Samples;
use ipam_metrics::further as series;
use ipam_objects::Update;
use ipam_objects::resources::of_kind;
use ipam_objects::update::ResourceKind;

/// A source of updates.
pub trait UpdateSource: Send {
    /// Passes all pending updates to `sink`. Returns whether there were any.
    ///
    /// # Errors
    /// All updates delivered so far are invalid. Every later call fails too.
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated>;

    /// Waits until an update is pending. Cancel safe.
    fn ready(&mut self) -> impl Future<Output = ()> + Send;

    /// Returns the API server's clock minus the local clock, or `None` if unknown.
    fn skew(&self) -> Option<TimeDelta> {
        None
    }

    /// Returns the objects that could not be decoded.
    fn bad(&self) -> Vec<UndecodableObject> {
        Vec::new()
    }

    /// Returns the kinds that the source does not contain at all.
    fn missing(&self) -> MissingKinds {
        MissingKinds::default()
    }

    /// Returns the cluster that the source watches, in which the findings of an audit are confirmed;
    /// `None` if the objects are in memory.
    fn cluster(&self) -> Option<KubeStore> {
        None
    }

    /// Returns the number of pending updates and the capacity of the queue.
    fn queue(&self) -> (usize, usize) {
        (0, 0)
    }

    /// Returns the metrics of the source.
    fn samples(&self) -> Samples {
        Samples::default()
    }
}

impl UpdateSource for ClusterWatcher {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        self.drain(sink)
    }

    async fn ready(&mut self) {
        self.ready().await;
    }

    fn skew(&self) -> Option<TimeDelta> {
        self.skew()
    }

    fn bad(&self) -> Vec<UndecodableObject> {
        self.bad()
    }

    fn cluster(&self) -> Option<KubeStore> {
        Some(self.store().clone())
    }

    fn queue(&self) -> (usize, usize) {
        self.queue()
    }

    fn samples(&self) -> Samples {
        let numbers = self.numbers();
        let mut out = Samples::default();
        for ((verb, kind, code), n) in &numbers.requests {
            out.count(&series::REQUESTS, &[verb, &plural(kind), code], *n);
        }
        for (verb, d) in &numbers.durations {
            out.histogram(
                &series::REQUEST_SECONDS,
                &[verb],
                &BUCKETS,
                &d.counts,
                d.count,
                d.sum,
            );
        }
        for ((kind, reason), n) in &numbers.relists {
            out.count(&series::RELISTS, &[kind_label(kind), reason.as_str()], *n);
        }
        for (kind, n) in direct_reads::relists(self.store().connection()) {
            out.count(&series::RELISTS, &[kind_label(kind), CONTRADICTED], n);
        }
        for (kind, at) in &numbers.last_events {
            out.set(
                &series::LAST_EVENT,
                &[kind_label(kind)],
                at.timestamp() as f64,
            );
        }
        let (depth, capacity) = self.queue();
        out.count(&series::QUEUE, &[], depth as u64);
        out.count(&series::QUEUE_CAPACITY, &[], capacity as u64);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let tasks = runtime.metrics().num_alive_tasks();
            out.count(&series::TASKS, &[], tasks as u64);
        }
        out
    }
}

/// Returns the metric label of a kind. Handles are the only kind that is read but not watched.
fn kind_label(kind: &str) -> &'static str {
    of_kind(kind).map_or("handle", ResourceKind::as_str)
}

/// Returns the number of undecodable objects of each kind.
pub(crate) fn bad_by_kind(
    bad: &[UndecodableObject],
) -> std::collections::BTreeMap<&'static str, u64> {
    let mut counts = std::collections::BTreeMap::new();
    for object in bad {
        *counts.entry(kind_label(&object.kind)).or_default() += 1;
    }
    counts
}

/// Returns the plural resource name of a kind.
fn plural(kind: &str) -> String {
    if kind == "BlockAffinity" {
        "blockaffinities".into()
    } else {
        format!("{}s", kind.to_lowercase())
    }
}

/// Watches a store in memory.
pub struct MemFeed {
    streams: BoxStream<'static, Update>,
    bad: Vec<UndecodableObject>,
    missing: MissingKinds,
}

impl MemFeed {
    /// Creates a feed that starts with all objects of the store.
    pub fn new(store: &MemStore) -> Self {
        let streams = [
            Watch::<PoolKind>::watch(store).map(Update::Pool).boxed(),
            Watch::<ReservationKind>::watch(store)
                .map(Update::Reservation)
                .boxed(),
            Watch::<BlockKind>::watch(store).map(Update::Block).boxed(),
            Watch::<AffinityKind>::watch(store)
                .map(Update::Affinity)
                .boxed(),
            Watch::<ConfigKind>::watch(store)
                .map(|e| Update::Config(Ok(e)))
                .boxed(),
            Watch::<ClusterKind>::watch(store)
                .map(|e| Update::Cluster(Ok(e)))
                .boxed(),
        ];
        Self {
            streams: select_all(streams).boxed(),
            bad: Vec::new(),
            missing: MissingKinds::default(),
        }
    }

    /// Creates a feed for the store of a dump.
    pub fn of(dump: &Dump) -> Self {
        Self {
            bad: dump.bad.clone(),
            missing: dump.missing,
            ..Self::new(&dump.store)
        }
    }
}

impl UpdateSource for MemFeed {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        let mut any = false;
        while let Some(Some(update)) = self.streams.next().now_or_never() {
            sink(update);
            any = true;
        }
        Ok(any)
    }

    /// Never completes: only the main loop writes to the store, and it drains the feed after each
    /// write.
    async fn ready(&mut self) {
        std::future::pending().await
    }

    fn bad(&self) -> Vec<UndecodableObject> {
        self.bad.clone()
    }

    fn missing(&self) -> MissingKinds {
        self.missing
    }
}

/// Returns whether an update is of a kind that a [`MemFeed`] delivers. A loader need not deliver
/// such updates itself.
pub fn is_row(update: &Update) -> bool {
    matches!(
        update,
        Update::Block(_)
            | Update::Affinity(_)
            | Update::Pool(_)
            | Update::Reservation(_)
            | Update::Config(Ok(_))
            | Update::Cluster(Ok(_))
    )
}
