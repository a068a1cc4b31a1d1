//! Long lists of a kind that changes every second, on a server with the limits of the real one.

use std::collections::BTreeMap;
use std::pin::pin;

use futures::stream::FuturesUnordered;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::*;
use crate::fake::{BodySender, ReceivedRequest, Server, now, page, pass};
use crate::feed::{FeedEvent, KindWatcher};
use crate::object::{Content, Shape};

/// Seconds for which the server keeps changes.
const HISTORY: u64 = 75;
/// Seconds for which a continue token is valid.
const TOKEN_LIFE: u64 = 300;
/// Revision at the start. It grows by one each second.
const FIRST: u64 = 1000;
/// Number of names. A page covers ten of them.
const NAMES: u64 = 200;

/// The revision of each object, by its name, which is a number.
type State = BTreeMap<u64, u64>;

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Returns the name that a revision changes, and whether that object exists afterwards.
fn change_at(revision: u64) -> (u64, bool) {
    (revision * 37 % NAMES, !revision.is_multiple_of(3))
}

fn state_at(revision: u64) -> State {
    let mut state = State::new();
    for revision in revision - NAMES..=revision {
        match change_at(revision) {
            (name, true) => state.insert(name, revision),
            (name, false) => state.remove(&name),
        };
    }
    state
}

fn object(name: u64, revision: u64) -> Value {
    json!({"metadata": {"name": name.to_string(), "resourceVersion": revision.to_string()}})
}

fn parameter<'a>(request: &'a ReceivedRequest, name: &str) -> Option<&'a str> {
    let mut pairs = request.what.split(['?', '&']);
    pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Sends text to a client that may have left.
async fn offer(body: &mut BodySender, text: String) {
    drop(body.send_data(text.into()).await);
}

#[derive(Clone, Copy)]
struct Cluster {
    began: Instant,
    /// Seconds that each of the 20 pages takes.
    page_time: u64,
    /// Seconds by which watches lag.
    lag: u64,
    /// Whether the refusal of an expired token has another one.
    renews_tokens: bool,
    /// Status with which all watches are refused.
    refusal: Option<u16>,
}

impl Cluster {
    async fn with_pages_of(page_time: u64) -> Self {
        Self {
            began: now().await,
            page_time,
            lag: 0,
            renews_tokens: true,
            refusal: None,
        }
    }

    fn revision(self) -> u64 {
        FIRST + self.began.elapsed().as_secs()
    }

    async fn answer(self, request: ReceivedRequest) {
        match (parameter(&request, "watch"), self.refusal) {
            (None, _) => self.list(request).await,
            (Some(_), None) => self.watch(request).await,
            (Some(_), Some(code)) => drop(request.begin(code, &[])),
        }
    }

    /// A token is `REVISIONxNAME`, with 0 for the current revision.
    async fn list(self, request: ReceivedRequest) {
        let token = parameter(&request, "continue").unwrap_or("0x0");
        let (revision, from) = token.split_once('x').expect("a token");
        let from: u64 = from.parse().expect("a name");
        let revision = match revision.parse().expect("a revision") {
            0 => self.revision(),
            revision => revision,
        };
        if revision + TOKEN_LIFE < self.revision() {
            let token = self.renews_tokens.then(|| format!("0x{from}"));
            let status = json!({"kind": "Status", "code": 410, "metadata": {"continue": token}});
            return offer(&mut request.begin(410, &[]), status.to_string()).await;
        }
        pass(seconds(self.page_time)).await;
        let to = from + 10;
        let state = state_at(revision);
        let items = state.range(from..to).map(|(name, at)| object(*name, *at));
        let next = (to < NAMES).then(|| format!("{revision}x{to}"));
        let items = Vec::from_iter(items);
        let body = page(&revision.to_string(), &next.unwrap_or_default(), &items);
        offer(&mut request.begin(200, &[]), body).await;
    }

    async fn watch(self, request: ReceivedRequest) {
        let number = |name| parameter(&request, name).and_then(|n| n.parse::<u64>().ok());
        let mut sent = number("resourceVersion").expect("a revision");
        let duration = number("timeoutSeconds").expect("a duration");
        if sent + HISTORY < self.revision() {
            return drop(request.begin(410, &[]));
        }
        let mut body = request.begin(200, &[]);
        for _ in 0..duration {
            while sent + self.lag < self.revision() {
                sent += 1;
                let (name, exists) = change_at(sent);
                let what = if exists { "MODIFIED" } else { "DELETED" };
                let event = json!({"type": what, "object": object(name, sent)});
                offer(&mut body, format!("{event}\n")).await;
            }
            pass(seconds(1)).await;
        }
    }

    /// Follows the cluster for some seconds.
    async fn follow(self, duration: u64) -> Followed {
        let mut server = Server::new();
        let watcher = KindWatcher::new(server.store(), "Pod", "/pods", Shape::Row);
        let mut events = pin!(watcher.events());
        let mut answers = FuturesUnordered::new();
        let mut end = pin!(pass(seconds(duration)));
        let mut followed = Followed::default();
        loop {
            tokio::select! {
                () = &mut end => return followed,
                Some(event) = events.next() => followed.note(event, self.revision()),
                Some(()) = answers.next() => {}
                request = server.request() => {
                    followed.lists += u32::from(request.what == "GET /pods?limit=500");
                    answers.push(self.answer(request));
                }
            }
        }
    }
}

/// What a watcher has done.
#[derive(Debug, Default)]
struct Followed {
    state: State,
    lists: u32,
    /// For each time that the kind became synced, the revision whose state was delivered, if any.
    synced: Vec<Option<u64>>,
    /// Why the kind was not synced.
    reasons: Vec<String>,
}

impl Followed {
    fn note(&mut self, event: FeedEvent, current: u64) {
        let number = |text: &str| text.parse::<u64>().expect("a number");
        match event {
            FeedEvent::Put((_, name), Content::Row(fields, _)) => {
                let revision = fields["metadata"]["resourceVersion"].as_str();
                let revision = number(revision.expect("a revision"));
                self.state.insert(number(&name), revision);
            }
            FeedEvent::Gone((_, name)) => drop(self.state.remove(&number(&name))),
            FeedEvent::Synced => self.synced.push(self.revision(current)),
            FeedEvent::NotSynced(why) => self.reasons.push(why),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the latest revision at which the cluster had exactly the delivered state.
    fn revision(&self, current: u64) -> Option<u64> {
        let newest = *self.state.values().max()?;
        let mut candidates = (newest..=current.min(newest + 3)).rev();
        candidates.find(|revision| state_at(*revision) == self.state)
    }

    /// Checks that one list has made the kind synced for good, and returns the revision of that.
    fn synced_once(&self) -> u64 {
        assert_eq!((self.lists, &self.reasons[..]), (1, &[][..]));
        let [Some(revision)] = self.synced[..] else {
            panic!("synced at {:?}", self.synced);
        };
        revision
    }
}

#[tokio::test(start_paused = true)]
async fn list_that_outlasts_the_history_is_read_once_and_ends_in_the_current_state() {
    let followed = Cluster::with_pages_of(10).await.follow(500).await;
    let age = FIRST + 200 - followed.synced_once();
    assert!(age <= 4, "{age} s: more than a pause between two watches");
    assert!(followed.revision(FIRST + 500) >= Some(FIRST + 498));
}

#[tokio::test(start_paused = true)]
async fn list_that_outlasts_its_token_ends_when_the_watch_has_reached_its_last_page() {
    // The token of the 20th page expires, which is requested after 19 × 16 s.
    let last_page = FIRST + 304;
    for lag in [0, 60] {
        let cluster = Cluster {
            lag,
            ..Cluster::with_pages_of(16).await
        };
        let revision = cluster.follow(500).await.synced_once();
        assert!(revision >= last_page, "{revision} with a lag of {lag} s");
    }
}

#[tokio::test(start_paused = true)]
async fn list_fails_if_its_token_expires_without_another_one() {
    let cluster = Cluster {
        renews_tokens: false,
        ..Cluster::with_pages_of(16).await
    };
    let followed = cluster.follow(500).await;
    assert_eq!((followed.lists, followed.synced), (2, vec![]));
    assert_eq!(followed.reasons, ["the list must start again"]);
}

#[tokio::test(start_paused = true)]
async fn pages_of_two_revisions_are_never_synced_without_a_watch() {
    let cluster = Cluster {
        refusal: Some(503),
        ..Cluster::with_pages_of(16).await
    };
    let followed = cluster.follow(600).await;
    assert_eq!((followed.lists, followed.synced), (2, vec![]));
    assert_eq!(
        followed.reasons,
        ["no event or bookmark received for 180 s"]
    );
}

#[tokio::test(start_paused = true)]
async fn list_is_abandoned_when_the_revision_of_its_watch_has_expired() {
    let cluster = Cluster {
        refusal: Some(410),
        ..Cluster::with_pages_of(10).await
    };
    let followed = cluster.follow(30).await;
    assert_eq!((followed.lists, followed.synced), (2, vec![]));
    assert_eq!(followed.reasons, ["the resource version has expired"]);
}

#[tokio::test(start_paused = true)]
async fn single_response_is_watched_from_its_own_revision() {
    let mut server = Server::new();
    let watcher = KindWatcher::new(server.store(), "Pod", "/pods", Shape::Row);
    let serve = async {
        let metadata = json!({"resourceVersion": "8", "continue": "t", "remainingItemCount": 1000});
        let first = json!({"metadata": metadata, "items": [object(1, 5)]});
        for body in [first, json!({"major": "1", "minor": "33"})] {
            let request = server.request().await;
            request.answer(200, &[], &body.to_string()).await;
        }
        let mut body = server.request().await.begin(200, &[]);
        let start = r#"{"metadata":{"resourceVersion":"9"},"items":["#;
        offer(&mut body, start.to_owned() + &" ".repeat(1 << 20)).await;
        server.request().await.what
    };
    let watch = tokio::select! {
        watch = serve => watch,
        _ = watcher.events().count() => panic!("the events never end"),
    };
    assert!(watch.contains("watch=1") && watch.ends_with("resourceVersion=9"));
}
