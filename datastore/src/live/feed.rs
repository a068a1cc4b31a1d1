//! List and watch of one kind.
//!
//! A [`KindWatcher`] reads the initial set as a stream of events (or as a paged list if the server
//! does not support streaming lists), then follows every change, with bookmarks. Only a full set
//! proves that an object is absent: between [`FeedEvent::NotSynced`] and [`FeedEvent::Synced`]
//! nothing may be concluded from a missing object.
//!
//! Failed requests are retried with exponential backoff and jitter, and never earlier than the
//! server asks for. A watch resumes from its last revision after any number of failures that say
//! nothing about the revision (no connection, a busy or failing server, rejected credentials), so
//! that a short outage does not make every replica relist every kind. A relist happens when the
//! revision has expired, after five consecutive errors that the revision may have caused, and after
//! three minutes without an event or bookmark, even if connections were accepted in the meantime.
//!
//! The watcher of kube-runtime is not sufficient: it hides bookmarks and so cannot distinguish a
//! stalled watch from a quiet one, measures idle time per connection, has no deadline for the start
//! of a watch, and skips objects that cannot be decoded.

mod timings;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use futures::{Stream, stream};
use http::StatusCode;
use ipam::{Clock as _, StoreError, SystemClock};
use serde_json::value::RawValue;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

pub use self::timings::Timings;
use super::liveness::Dependency;
#[doc(hidden)]
pub use super::object::Name;
use super::object::{Content, ListedObject, Shape};
use super::store::KubeStore;
use super::traffic::{Relist, Traffic};
use super::watch::{Broken, Event, Events, Rejected, open};
pub use crate::compat::feed::*;

/// Number of consecutive errors, possibly caused by the revision, after which the kind is relisted.
const ERRORS: u32 = 5;
/// Maximum pause before a request, even if the server asks for a longer one.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

const EXPIRED: &str = "the resource version has expired";
const WENT_BACK: &str = "the resource version of the API server has decreased";

/// An event of a watched kind.
#[derive(Debug)]
pub enum FeedEvent {
    /// An object exists, with this content.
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

/// Current activity of a watcher.
enum State {
    /// No request is active; the next one waits for its time.
    Idle,
    /// A watch. Without a revision to resume from, it delivers the initial set.
    Watch(Events),
    /// A paged list, with the continue token of the next page.
    List(Option<String>),
}

/// Lists and watches one kind.
pub struct KindWatcher {
    store: KubeStore,
    kind: &'static str,
    path: String,
    shape: Shape,
    timings: Timings,
    /// Ticks when the next request may be sent.
    pace: Interval,
    /// Ticks when nothing was received for too long.
    silence: Interval,
    pauses: ExponentialBackoff,
    state: State,
    /// Revision from which a watch resumes; `None` if a relist is needed.
    revision: Option<String>,
    /// Known objects as `namespace/name`, each with the number of the full set in which, or after
    /// which, it was last delivered.
    known: BTreeMap<Box<str>, u32>,
    /// Number of the full set that is being read or was read last.
    set: u32,
    /// Number of consecutive errors that the revision may have caused.
    errors: u32,
    /// Whether the server was unreachable since the last full set. Its data store may have been
    /// replaced in the meantime.
    was_unreachable: bool,
    /// Whether the server has returned from an outage, and no relist was scheduled since.
    returned: bool,
    /// Whether the current watch has delivered an event.
    delivered: bool,
    /// Whether the next full set is read as a paged list.
    paged: bool,
    /// Highest revision seen.
    highest: u64,
    out: VecDeque<FeedEvent>,
    /// Reason that was last reported as [`FeedEvent::NotSynced`]; `None` if the state has changed
    /// since.
    unsynced: Option<String>,
    unserved: bool,
    /// Reason for the next relist.
    relist: Relist,
}

fn key((namespace, name): &Name) -> String {
    format!("{namespace}/{name}")
}

/// Splits a key. Names contain no slash.
fn name(key: &str) -> Name {
    key.split_once('/')
        .map(|(namespace, name)| (namespace.into(), name.into()))
        .unwrap_or_default()
}

fn unanswered(what: &str, timings: Timings) -> String {
    format!("no response to {what} within {} s", timings.start.as_secs())
}

fn pauses(timings: Timings) -> ExponentialBackoff {
    let pauses = ExponentialBuilder::default()
        .with_min_delay(timings.pace)
        .with_max_delay(timings.pause.max(timings.pace));
    pauses.without_max_times().with_jitter().build()
}

/// Awaits `work`, or returns `None` if nothing was received for too long. A result that is ready
/// takes precedence.
async fn unless_silent<T>(silence: &mut Interval, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        _ = silence.tick() => None,
    }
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
        let (mut pace, mut silence) = (interval(timings.pace), interval(timings.silence));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        silence.reset();
        Self {
            store,
            kind,
            path: path.into(),
            shape,
            timings,
            pace,
            silence,
            pauses: pauses(timings),
            state: State::Idle,
            revision: None,
            known: BTreeMap::new(),
            set: 0,
            errors: 0,
            was_unreachable: false,
            returned: false,
            delivered: false,
            paged: false,
            highest: 0,
            out: VecDeque::new(),
            unsynced: None,
            unserved: false,
            relist: Relist::Start,
        }
    }

    /// Returns the events of the kind as a stream that never ends.
    pub fn events(self) -> impl Stream<Item = FeedEvent> + Send {
        stream::unfold(self, |mut watcher| async move {
            loop {
                if let Some(event) = watcher.out.pop_front() {
                    return Some((event, watcher));
                }
                watcher.step().await;
            }
        })
    }

    fn traffic(&self) -> &Traffic {
        self.store.connection().traffic()
    }

    async fn step(&mut self) {
        match &mut self.state {
            State::Idle => self.start().await,
            State::List(_) => self.page().await,
            State::Watch(events) => match unless_silent(&mut self.silence, events.next()).await {
                Some(Some(Ok(event))) => self.event(event),
                Some(Some(Err(Broken::NotAnEvent(why)))) => {
                    self.schedule_relist(&why, Relist::Errors)
                }
                Some(Some(Err(Broken::Connection(why)))) => self.unreachable(&why, None),
                Some(None) => self.ended(),
                None => self.silent(),
            },
        }
    }

    /// Starts a watch or a list as soon as the next request may be sent.
    async fn start(&mut self) {
        if unless_silent(&mut self.silence, self.pace.tick())
            .await
            .is_none()
        {
            return self.silent();
        }
        self.store
            .connection()
            .liveness()
            .expect(Dependency::Watch(self.kind));
        let query = match &self.revision {
            Some(revision) => {
                let query = format!("resourceVersion={revision}");
                if self.was_unreachable && !self.same_store().await {
                    return;
                }
                query
            }
            None => {
                self.set += 1;
                if self.paged {
                    self.state = State::List(None);
                    return;
                }
                "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&resourceVersion=".into()
            }
        };
        let path = format!("{}?watch=1&allowWatchBookmarks=true&{query}", self.path);
        let opened = timeout(
            self.timings.start,
            open(self.store.connection(), &path, self.shape),
        );
        let Some(answer) = unless_silent(&mut self.silence, opened).await else {
            return self.silent();
        };
        let late = || Rejected {
            code: None,
            after: None,
            why: unanswered("a watch", self.timings),
        };
        let answer = answer.unwrap_or_else(|_| Err(late()));
        let code = match &answer {
            Ok(_) => Some(StatusCode::OK),
            Err(rejected) => rejected.code,
        };
        self.traffic().request("watch", self.kind, code, None);
        match answer {
            Ok(events) => (self.state, self.delivered) = (State::Watch(events), false),
            Err(rejected) => self.rejected(rejected).await,
        }
    }

    async fn rejected(&mut self, Rejected { code, after, why }: Rejected) {
        match code.map(|code| code.as_u16()) {
            Some(404) => self.not_served(),
            Some(410) => self.expired(),
            // The server does not support streaming lists.
            Some(400 | 422) if self.revision.is_none() => self.state = State::List(None),
            Some(401) => {
                if unless_silent(&mut self.silence, self.store.connection().renew())
                    .await
                    .is_none()
                {
                    return self.silent();
                }
                self.failed(&why);
                self.pause(None);
            }
            Some(429) => self.unreachable(&why, after),
            Some(400..500) => self.suspect(&why),
            _ => self.unreachable(&why, after),
        }
    }

    /// Queries the current revision of the server before a watch resumes after an outage. A data
    /// store that was replaced may never reach the revision from which the watch would resume.
    /// Returns whether the watch may resume.
    async fn same_store(&mut self) -> bool {
        let (store, path) = (self.store.clone(), format!("{}?limit=1", self.path));
        let ignore: &mut (dyn FnMut(&RawValue) + Send) = &mut |_| {};
        let list = timeout(self.timings.start, store.page(self.kind, &path, ignore));
        match unless_silent(&mut self.silence, list).await {
            None => self.silent(),
            Some(Err(_)) => self.unreachable(&unanswered("a list", self.timings), None),
            Some(Ok(Err(StoreError::NotServed(_)))) => self.not_served(),
            Some(Ok(Err(e))) => self.busy(&e),
            Some(Ok(Ok(list))) if self.went_back(&list.resource_version) => {
                self.returned = true;
                self.schedule_relist(WENT_BACK, Relist::RevisionBack);
            }
            Some(Ok(Ok(_))) => {
                (self.was_unreachable, self.returned) = (false, true);
                return true;
            }
        }
        false
    }

    /// Reads the next page of the full set. Objects are reported as they arrive, deletions at the
    /// end.
    async fn page(&mut self) {
        let State::List(next) = &self.state else {
            return;
        };
        let (mut objects, shape) = (Vec::new(), self.shape);
        let take = &mut |text: &_| objects.push(ListedObject::read(text, shape));
        let page = self
            .store
            .page_after(self.kind, &self.path, next.as_deref(), take);
        let page = unless_silent(&mut self.silence, page).await;
        let objects = objects.into_iter().collect::<Result<Vec<_>, _>>();
        match (page, objects) {
            (None, _) => self.silent(),
            (Some(Err(StoreError::NotServed(_))), _) => self.not_served(),
            // The continue token has expired: the list restarts, and its objects are reported
            // again.
            (Some(Err(StoreError::Conflict)), _) => self.schedule_relist(EXPIRED, Relist::Expired),
            (Some(Err(e)), _) => self.busy(&e),
            (_, Err(why)) => self.schedule_relist(&why, Relist::Errors),
            (Some(Ok(page)), Ok(objects)) => {
                self.alive();
                objects.into_iter().for_each(|object| self.put(object));
                match page.next {
                    Some(next) => self.state = State::List(Some(next)),
                    None => {
                        self.state = State::Idle;
                        self.complete(page.resource_version);
                    }
                }
            }
        }
    }

    /// Records a sign of life of the watch.
    fn alive(&mut self) {
        self.silence.reset();
        self.traffic().event(self.kind, SystemClock.now());
        self.store
            .connection()
            .liveness()
            .answered(Dependency::Watch(self.kind));
    }

    fn event(&mut self, event: Event) {
        if let Event::Error(code, message) = event {
            return if code == 410 {
                self.expired()
            } else {
                self.suspect(&format!("{code}: {message}"))
            };
        }
        self.alive();
        (self.errors, self.delivered) = (0, true);
        if self.revision.is_some() {
            self.pauses = pauses(self.timings);
        }
        match event {
            Event::Put(object) => self.put(object),
            Event::Gone(object) => {
                self.seen(&object.revision);
                self.known.remove(key(&object.name).as_str());
                self.out.push_back(FeedEvent::Gone(object.name));
            }
            Event::Bookmark {
                revision,
                initial_end: true,
            } if self.revision.is_none() => self.complete(revision),
            // The server ignored the request for a streaming list.
            Event::Bookmark { .. } if self.revision.is_none() => self.state = State::List(None),
            // The watch would never deliver events up to the revision from which it resumed.
            Event::Bookmark { revision, .. } if self.went_back(&revision) => {
                self.schedule_relist(WENT_BACK, Relist::RevisionBack);
            }
            Event::Bookmark { revision, .. } => self.seen(&revision),
            Event::Error(..) => {}
        }
    }

    fn put(&mut self, object: ListedObject) {
        self.seen(&object.revision);
        match self.known.get_mut(key(&object.name).as_str()) {
            Some(set) => *set = self.set,
            None => drop(self.known.insert(key(&object.name).into(), self.set)),
        }
        self.out
            .push_back(FeedEvent::Put(object.name, object.content));
    }

    /// Advances the revision from which a watch resumes. Has no effect before the full set is
    /// known.
    fn seen(&mut self, revision: &str) {
        if let Some(current) = &mut self.revision
            && !revision.is_empty()
        {
            revision.clone_into(current);
            self.reached(revision);
        }
    }

    fn reached(&mut self, revision: &str) {
        self.highest = self.highest.max(revision.parse().unwrap_or(0));
    }

    /// Returns whether a revision is older than the highest one seen.
    fn went_back(&self, revision: &str) -> bool {
        revision
            .parse()
            .is_ok_and(|revision: u64| revision < self.highest)
    }

    /// Completes a full set: known objects that are not in it are reported as gone.
    fn complete(&mut self, revision: String) {
        let (set, out) = (self.set, &mut self.out);
        self.known.retain(|key, last| {
            let stays = *last == set;
            if !stays {
                out.push_back(FeedEvent::Gone(name(key)));
            }
            stays
        });
        let back = self.went_back(&revision);
        self.reached(&revision);
        let relist = std::mem::replace(&mut self.relist, Relist::Errors);
        self.traffic()
            .relist(self.kind, if back { Relist::RevisionBack } else { relist });
        (self.revision, self.errors, self.unsynced) = (Some(revision), 0, None);
        (self.unserved, self.was_unreachable, self.paged) = (false, false, false);
        self.out.push_back(if back {
            FeedEvent::WentBack
        } else {
            FeedEvent::Synced
        });
    }

    /// Handles the end of a watch. Servers end every watch from time to time. After a watch that
    /// delivered nothing, the next one is delayed.
    fn ended(&mut self) {
        self.state = State::Idle;
        if self.revision.is_none() {
            self.unreachable("the watch ended before the initial list was complete", None);
        } else if !self.delivered {
            self.pause(None);
        }
    }

    /// Handles the absence of events and bookmarks for too long.
    fn silent(&mut self) {
        // A server without streaming lists may accept the request for one and never deliver it.
        self.paged = self.revision.is_none() && matches!(self.state, State::Watch(_));
        self.silence.reset();
        let why = format!(
            "no event or bookmark received for {} s",
            self.timings.silence.as_secs()
        );
        if matches!(self.state, State::Idle) {
            // The pause that has already begun is long enough.
            self.unsynced(&why, Relist::Silent);
        } else {
            self.schedule_relist(&why, Relist::Silent);
        }
    }

    /// Handles a failure that says nothing about the revision.
    fn unreachable(&mut self, why: &str, after: Option<Duration>) {
        self.was_unreachable = true;
        self.failed(why);
        self.pause(after);
    }

    /// Handles the failure of a list that says nothing about the revision.
    fn busy(&mut self, why: &StoreError) {
        let after = self.store.connection().busy();
        self.unreachable(&why.to_string(), Some(after));
    }

    /// Handles an error that the revision may have caused.
    fn suspect(&mut self, why: &str) {
        self.errors += 1;
        self.failed(why);
        if self.errors >= ERRORS {
            self.unsynced(why, Relist::Errors);
        }
        self.pause(None);
    }

    fn failed(&mut self, why: &str) {
        self.state = State::Idle;
        tracing::warn!(
            kind = self.kind,
            error = why,
            errors = self.errors,
            "watch failed"
        );
        if self.revision.is_none() {
            self.unsynced(why, self.relist);
        }
    }

    /// Schedules a relist because the revision has expired.
    fn expired(&mut self) {
        self.schedule_relist(EXPIRED, Relist::Expired);
    }

    /// Schedules a relist after a pause. An outage often causes one: a restarted server knows no old
    /// revisions, and the outage counts as silence. The relist then does not wait as long as if the
    /// outage continued.
    fn schedule_relist(&mut self, why: &str, relist: Relist) {
        if std::mem::take(&mut self.returned) {
            self.pauses = pauses(self.timings);
        }
        tracing::warn!(
            kind = self.kind,
            error = why,
            reason = relist.as_str(),
            "relisting"
        );
        self.unsynced(why, relist);
        self.pause(None);
    }

    fn unsynced(&mut self, why: &str, relist: Relist) {
        self.relist = relist;
        (self.state, self.revision, self.unserved, self.errors) = (State::Idle, None, false, 0);
        if self.unsynced.as_deref() != Some(why) {
            self.unsynced = Some(why.into());
            self.out.push_back(FeedEvent::NotSynced(why.into()));
        }
    }

    /// Delays the next request with exponential backoff and jitter, and at least by the time that
    /// the server asks for.
    fn pause(&mut self, after: Option<Duration>) {
        let pause = self
            .pauses
            .next()
            .unwrap_or(LONGEST_PAUSE)
            .saturating_add(after.unwrap_or_default());
        self.pace.reset_after(pause.min(LONGEST_PAUSE));
    }

    fn not_served(&mut self) {
        (self.state, self.revision, self.unsynced) = (State::Idle, None, None);
        self.pace.reset_after(self.timings.unserved);
        self.silence.reset();
        self.store
            .connection()
            .liveness()
            .forget(Dependency::Watch(self.kind));
        if !std::mem::replace(&mut self.unserved, true) {
            self.out.push_back(FeedEvent::NotServed);
        }
    }
}

impl Drop for KindWatcher {
    fn drop(&mut self) {
        self.store
            .connection()
            .liveness()
            .forget(Dependency::Watch(self.kind));
    }
}

#[cfg(test)]
mod tests;
