//! List and watch of one kind.
//!
//! A [`KindWatcher`] runs the watcher of kube-runtime, which reads a consistent list and then
//! follows every change. It adds what depends on time and on earlier lists: when the kind counts as
//! synced, pauses after failures, and deletions that only a list shows. Everything that concerns
//! single requests is in the `layers` beneath that watcher.
//!
//! Only a full set proves that an object is absent: between [`FeedEvent::NotSynced`] and
//! [`FeedEvent::Synced`] nothing may be concluded from a missing object.
//!
//! Failed requests are retried with exponential backoff and jitter, and never earlier than the
//! server asks for. A kind whose watch keeps failing is not synced after 15 s, but the watch still
//! resumes from its last revision, so that an outage does not make every replica relist every kind.
//! A relist happens when the revision has expired, after five consecutive errors that the revision
//! may have caused, after three minutes without a sign of life, and when direct reads show that an
//! event was lost (`doubts`).

mod adapter;
mod deadlines;
mod doubts;
mod known;
mod layers;
mod overlap;
mod revisions;
mod source;
mod timings;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, stream};
use ipam::{Clock as _, SystemClock};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Interval, interval};

use self::adapter::Step;
use self::doubts::Doubts;
use self::known::{KnownObjects, Version};
use self::layers::{Cause, Failure, Link, Signal, Stack};
pub use self::timings::Timings;
use crate::continuity::{self, Continuity};
use crate::direct_reads::{self, CONTRADICTED, DirectRead};
use crate::liveness::Dependency;
#[doc(hidden)]
pub use crate::object::Name;
use crate::object::{Content, ListedObject, Shape};
use crate::store::KubeStore;
use crate::traffic::Relist;

const LOG_TARGET: &str = "ipam_datastore::live::feed";

/// Number of consecutive errors, possibly caused by the revision, after which the kind is relisted.
const ERRORS: u32 = 5;
/// Maximum pause before a request, even if the server asks for a longer one.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Kinds that stay not served however long their requests fail, because their addresses are then
/// kept. For other kinds, the operator would act on defaults.
const KEPT_IF_UNSERVED: [&str; 2] = ["VirtualMachine", "VirtualMachineInstance"];

/// An event of a watched kind.
#[derive(Debug)]
pub enum FeedEvent {
    /// An object exists, with this content. During a list that outlasts its continue token, an
    /// earlier state of an object may follow a later one; the kind is not synced meanwhile.
    Put(Name, Content),
    /// An object does not exist any more.
    Gone(Name),
    /// The full set was delivered, including a [`FeedEvent::Gone`] for every object that
    /// disappeared.
    Synced,
    /// The full set is not known, for the given reason: until the next [`FeedEvent::Synced`], a
    /// missing object proves nothing. Repeated when the reason changes.
    NotSynced(String),
    /// The server does not serve the kind. The watcher keeps asking for it.
    NotServed,
    /// The full set has an older revision than one seen before: the server's data store was
    /// replaced, and all cached state is invalid.
    WentBack,
}

/// What a watcher has last reported about its kind.
#[derive(PartialEq, Eq)]
enum Reported {
    Nothing,
    Synced,
    NotSynced(String),
    NotServed,
}

/// Lists and watches one kind.
pub struct KindWatcher {
    link: Arc<Link>,
    stack: Stack,
    steps: BoxStream<'static, Result<Step, Failure>>,
    signals: UnboundedReceiver<Signal>,
    known: KnownObjects,
    direct_reads: UnboundedReceiver<DirectRead>,
    doubts: Arc<Doubts>,
    /// Names of objects whose events were lost.
    losses: BoxStream<'static, Name>,
    out: VecDeque<FeedEvent>,
    reported: Reported,
    /// Reason for the list that is being read or comes next; `None` while the kind is watched.
    relist: Option<Relist>,
    /// Whether that list has an older revision than one seen before.
    went_back: bool,
    /// Whether the kind is listed again because its watch has lost an event. [`Relist`] is
    /// published, and cannot gain a variant for this reason.
    is_contradicted: bool,
    /// Last failure since the last sign of life of a watch, or since the kind was not served.
    failure: Option<String>,
    /// Number of consecutive errors that the revision may have caused.
    errors: u32,
    /// Whether the pauses have grown because the server was unavailable.
    outage: bool,
    /// Whether the pauses have grown since the last event or watch of full length.
    has_paused: bool,
    pauses: ExponentialBackoff,
    /// Ticks at the end of a pause; `None` if the watcher does not pause.
    pause: Option<Interval>,
    /// Ticks when the last list is long enough ago for another one.
    after_list: Option<Interval>,
    /// Ticks when a kind whose requests fail no longer counts as synced or as not served.
    patience: Interval,
    /// Ticks when there was no sign of life for too long.
    silence: Interval,
}

fn pauses(timings: Timings) -> ExponentialBackoff {
    let pauses = ExponentialBuilder::default()
        .with_min_delay(timings.pace)
        .with_max_delay(timings.pause.max(timings.pace));
    pauses.without_max_times().with_jitter().build()
}

#[expect(
    clippy::disallowed_methods,
    reason = "a watch backs off before it is started again"
)]
async fn pause(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Returns a timer that ticks after `time`.
fn timer(time: Duration) -> Interval {
    let mut timer = interval(time.max(Duration::from_millis(1)));
    timer.reset();
    timer
}

impl KindWatcher {
    /// Creates a watcher for the kind at `path`, such as `/api/v1/pods`.
    pub fn new(store: KubeStore, kind: &'static str, path: &str, shape: Shape) -> Self {
        Self::with_timings(store, kind, path, shape, Timings::default())
    }

    /// Creates a watcher with custom intervals and deadlines.
    pub fn with_timings(
        store: KubeStore,
        kind: &'static str,
        path: &str,
        shape: Shape,
        timings: Timings,
    ) -> Self {
        let (sender, signals) = unbounded_channel();
        let link = Arc::new(Link {
            connection: store.connection().clone(),
            kind,
            path: path.into(),
            shape,
            timings,
            signals: sender,
            highest: 0.into(),
            doubted: false.into(),
        });
        let stack = layers::stack(&link);
        let doubts = Arc::<Doubts>::default();
        Self {
            steps: adapter::steps(stack.clone(), shape, timings.watch_seconds()),
            direct_reads: direct_reads::subscribe(store.connection(), kind, path),
            losses: doubts.clone().losses(link.clone()),
            doubts,
            link,
            stack,
            signals,
            known: KnownObjects::default(),
            out: VecDeque::new(),
            reported: Reported::Nothing,
            relist: Some(Relist::Start),
            went_back: false,
            is_contradicted: false,
            failure: None,
            errors: 0,
            outage: false,
            has_paused: false,
            pauses: pauses(timings),
            pause: None,
            after_list: None,
            patience: timer(timings.patience()),
            silence: timer(timings.silence),
        }
    }

    /// Returns the events of the kind as a stream that never ends.
    pub fn events(self) -> impl Stream<Item = FeedEvent> + Send {
        stream::unfold(Box::new(self), |mut watcher| async move {
            loop {
                if let Some(event) = watcher.out.pop_front() {
                    return Some((event, watcher));
                }
                watcher.advance().await;
            }
        })
    }

    /// Waits for the next thing that happens. What has arrived takes precedence over the timers.
    async fn advance(&mut self) {
        let pause = &mut self.pause;
        let steps = &mut self.steps;
        let step = async {
            if let Some(timer) = pause {
                timer.tick().await;
                *pause = None;
            }
            steps.next().await
        };
        let is_failing = self.failure.is_some()
            && match self.reported {
                Reported::Synced => true,
                Reported::NotServed => !KEPT_IF_UNSERVED.contains(&self.link.kind),
                Reported::Nothing | Reported::NotSynced(_) => false,
            };
        tokio::select! {
            biased;
            Some(step) = step => {
                while let Ok(signal) = self.signals.try_recv() {
                    self.signalled(&signal);
                }
                match step {
                    Ok(step) => self.step(step),
                    Err(failure) => self.failed(failure),
                }
            }
            Some(signal) = self.signals.recv() => self.signalled(&signal),
            Some(read) = self.direct_reads.recv() => self.compare(read),
            Some(name) = self.losses.next() => self.lost_event(&name),
            _ = self.patience.tick(), if is_failing => self.interrupted(),
            _ = self.silence.tick(), if self.reported != Reported::NotServed => self.silent(),
        }
    }

    fn signalled(&mut self, signal: &Signal) {
        match signal {
            Signal::Alive => self.alive(),
            Signal::TrialPassed => self.recovered(),
            Signal::WentBack => {
                self.went_back = true;
                return;
            }
        }
        // An event would not show that the watch has caught up.
        if self.relist.is_none() {
            self.note(Continuity::mend);
        }
    }

    fn note(&self, change: impl FnOnce(&mut Continuity)) {
        continuity::change(&self.link.connection, self.link.kind, change);
    }

    /// Puts an object in doubt if a direct read differs from what was delivered. A list that is
    /// under way makes this unnecessary.
    fn compare(&mut self, read: DirectRead) {
        let delivered = self.known.version(&read.name);
        if self.relist.is_none() && delivered != Version::from(&read.found) {
            self.doubts.add(read.name, delivered);
        }
    }

    /// Lists the kind again. Other events may be lost too, so it is not synced until then.
    fn lost_event(&mut self, (namespace, name): &Name) {
        let object = format!("{namespace}/{name}");
        let object = object.trim_start_matches('/');
        let why = format!("the watch has lost an event of {object}");
        let kind = self.link.kind;
        tracing::warn!(target: LOG_TARGET, kind, error = why, reason = CONTRADICTED, "relisting");
        self.note(Continuity::lose_event);
        self.restart(Relist::Errors);
        self.is_contradicted = true;
        self.report(Reported::NotSynced(why));
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Listing => {
                self.known.begin_list();
                self.link.connection.liveness().expect(self.dependency());
            }
            Step::Listed(object) if self.known.is_overtaken(&object.name) => self.heard(),
            Step::Listed(object) => self.listed(object),
            Step::ChangedDuringList(object) => {
                self.known.overtake(&object.name);
                self.listed(object);
            }
            Step::DeletedDuringList(object) => {
                self.heard();
                self.known.overtake(&object.name);
                if self.known.remove(&object.name) {
                    self.missed_a_change();
                    self.out.push_back(FeedEvent::Gone(object.name));
                }
            }
            Step::Complete => self.complete(),
            Step::Changed(object) => {
                self.known.put(&object);
                self.doubts.remove(&object.name);
                self.link.reached(&object.revision);
                self.put(object);
                self.alive();
            }
            Step::Deleted(object) => {
                self.known.remove(&object.name);
                self.doubts.remove(&object.name);
                self.link.reached(&object.revision);
                self.out.push_back(FeedEvent::Gone(object.name));
                self.alive();
            }
        }
    }

    /// Delivers an object during a list. That does not show that the kind is synced.
    fn listed(&mut self, object: ListedObject) {
        self.heard();
        if self.known.put(&object) {
            self.missed_a_change();
        }
        self.put(object);
    }

    fn put(&mut self, object: ListedObject) {
        let event = FeedEvent::Put(object.name, object.content);
        self.out.push_back(event);
    }

    fn dependency(&self) -> Dependency {
        Dependency::Watch(self.link.kind)
    }

    /// Records that the server has delivered something.
    fn heard(&mut self) {
        self.silence.reset();
        let connection = &self.link.connection;
        let now = SystemClock.now();
        (connection.traffic()).event(self.link.kind, now);
        connection.liveness().answered(self.dependency());
    }

    /// Records an event or a watch of full length. Neither a list nor a trial resets the pauses: a
    /// server that rejects or cuts every watch would be asked every second.
    fn alive(&mut self) {
        self.recovered();
        if std::mem::take(&mut self.has_paused) {
            self.outage = false;
            self.pauses = pauses(self.link.timings);
        }
    }

    /// Records that a watch works.
    fn recovered(&mut self) {
        self.heard();
        self.note(|watch| watch.heard = Some(SystemClock.now()));
        self.failure = None;
        self.errors = 0;
        self.report(Reported::Synced);
    }

    /// Completes a list: known objects that are not in it are reported as gone.
    fn complete(&mut self) {
        self.heard();
        for name in self.known.end_list() {
            self.missed_a_change();
            self.out.push_back(FeedEvent::Gone(name));
        }
        let mut reason = self.relist.take().unwrap_or(Relist::Errors);
        if reason == Relist::Start {
            self.note(Continuity::mend);
        }
        if std::mem::take(&mut self.went_back) {
            reason = Relist::RevisionBack;
            self.reported = Reported::Synced;
            self.out.push_back(FeedEvent::WentBack);
        } else if reason != Relist::Silent {
            // After a silence, a watch must first show that it works.
            self.report(Reported::Synced);
        }
        let connection = &self.link.connection;
        if std::mem::take(&mut self.is_contradicted) {
            direct_reads::count_relist(connection, self.link.kind);
        } else {
            connection.traffic().relist(self.link.kind, reason);
        }
        self.returned();
        self.patience.reset();
        self.after_list = Some(timer(self.link.timings.pace));
    }

    fn report(&mut self, state: Reported) {
        if state != self.reported {
            self.out.extend(match &state {
                Reported::Nothing => None,
                Reported::Synced => Some(FeedEvent::Synced),
                Reported::NotSynced(why) => Some(FeedEvent::NotSynced(why.clone())),
                Reported::NotServed => Some(FeedEvent::NotServed),
            });
            self.reported = state;
        }
    }

    /// Reports the last failure.
    fn interrupted(&mut self) {
        if let Some(why) = self.failure.clone() {
            self.report(Reported::NotSynced(why));
        }
    }

    fn missed_a_change(&mut self) {
        if self.reported == Reported::Synced {
            self.interrupted();
        }
    }

    /// Records a failure. Returns whether it is the first since a watch has worked.
    fn doubt(&mut self, why: &str) -> bool {
        self.link.doubted.store(true, Relaxed);
        self.note(Continuity::interrupt);
        let is_first = self.failure.replace(why.into()).is_none();
        if is_first {
            self.patience.reset();
        }
        is_first
    }

    fn failed(&mut self, Failure { cause, why, after }: Failure) {
        if cause == Cause::NotServed {
            return self.not_served();
        }
        let is_first = self.doubt(&why);
        let was_watching = self.relist.is_none();
        self.errors += u32::from(cause == Cause::Refused);
        self.outage |= cause == Cause::Unavailable;
        let relist = match cause {
            Cause::Expired => Some(Relist::Expired),
            Cause::WentBack => Some(Relist::RevisionBack),
            Cause::Invalid => Some(Relist::Errors),
            _ => (self.errors >= ERRORS).then_some(Relist::Errors),
        };
        match relist {
            Some(reason) => self.schedule_relist(&why, self.relist.unwrap_or(reason)),
            None => {
                tracing::warn!(target: LOG_TARGET, kind = self.link.kind, error = why, "watch failed")
            }
        }
        // Without a watch cache, the revision of a quiet kind expires whenever etcd is compacted.
        // The kind is listed at once, and remains synced unless the list shows a change.
        if cause == Cause::Expired && is_first && was_watching {
            self.pause = self.after_list.take();
            return;
        }
        match self.reported {
            // A brief failure does not show that the kind is served.
            Reported::NotServed => self.forget(),
            Reported::Synced if self.relist.is_none() => {}
            _ => self.interrupted(),
        }
        self.has_paused = true;
        let pause = self.pauses.next().unwrap_or(LONGEST_PAUSE);
        self.pause = Some(timer(pause.saturating_add(after).min(LONGEST_PAUSE)));
    }

    /// Handles the absence of any sign of life for too long.
    fn silent(&mut self) {
        self.silence.reset();
        let seconds = self.link.timings.silence.as_secs();
        let why = format!("no event or bookmark received for {seconds} s");
        self.doubt(&why);
        self.schedule_relist(&why, Relist::Silent);
        self.interrupted();
    }

    fn schedule_relist(&mut self, why: &str, reason: Relist) {
        let kind = self.link.kind;
        tracing::warn!(target: LOG_TARGET, kind, error = why, reason = reason.as_str(), "relisting");
        if reason != Relist::Silent {
            self.returned();
        }
        self.restart(reason);
    }

    /// Resets the pauses if the server responds again after an outage. A restarted server knows no
    /// old revisions, and the relist should not wait as if the outage continued.
    fn returned(&mut self) {
        if std::mem::take(&mut self.outage) {
            self.pauses = pauses(self.link.timings);
        }
    }

    /// Replaces the watcher of kube-runtime by one that begins with a list.
    fn restart(&mut self, reason: Relist) {
        let seconds = self.link.timings.watch_seconds();
        self.steps = adapter::steps(self.stack.clone(), self.link.shape, seconds);
        self.relist = Some(reason);
        self.errors = 0;
        self.doubts.clear();
    }

    fn not_served(&mut self) {
        self.note(Continuity::interrupt);
        let start = self.relist.filter(|reason| *reason == Relist::Start);
        self.restart(start.unwrap_or(Relist::Errors));
        self.pauses = pauses(self.link.timings);
        self.pause = Some(timer(self.link.timings.unserved));
        self.failure = None;
        self.silence.reset();
        self.forget();
        self.report(Reported::NotServed);
    }

    /// Removes the deadline of the watch.
    fn forget(&self) {
        self.link.connection.liveness().forget(self.dependency());
    }
}

impl Drop for KindWatcher {
    fn drop(&mut self) {
        self.forget();
    }
}

#[cfg(test)]
mod tests;
