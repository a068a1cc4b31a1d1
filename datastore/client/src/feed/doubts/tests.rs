//! Watches that lose events or lag, against an in-memory API server with paused time.

use ipam::model::BlockKind;
use ipam::store::Table;
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::*;
use crate::direct_reads::relists;
use crate::fake::{BodySender, ReceivedRequest, Server, absent, now, refusal, send};
use crate::kinds::shape;
use crate::{FeedEvent, KindWatcher, Timings, continuity, lookup};

const LIST: &str = "GET /api/v1/pods?limit=500";
const GET: &str = "GET /api/v1/namespaces/ns/pods/a";
const PROBE: &str = "GET /api/v1/pods?fieldSelector=metadata.name%3Da,metadata.namespace%3Dns\
    &timeoutSeconds=3&watch=1&allowWatchBookmarks=true&resourceVersion=10";
const LOST: &str = "unsynced the watch has lost an event of ns/a";

/// A watcher that has listed its kind at revision 10, and whose watch lasts for hours.
struct Lab {
    server: Server,
    events: mpsc::UnboundedReceiver<String>,
    watch: BodySender,
    _task: JoinSet<()>,
}

fn pod(name: &str, revision: u64) -> Value {
    json!({"metadata": {"namespace": "ns", "name": name, "resourceVersion": revision.to_string()}})
}

fn existing(revision: u64) -> (u16, String) {
    (200, pod("a", revision).to_string())
}

fn event(what: &str, object: &Value) -> String {
    format!("{}\n", json!({"type": what, "object": object}))
}

fn describe(event: FeedEvent) -> String {
    match event {
        FeedEvent::Put((_, name), _) => format!("put {name}"),
        FeedEvent::Gone((_, name)) => format!("gone {name}"),
        FeedEvent::NotSynced(why) => format!("unsynced {why}"),
        other => format!("{other:?}"),
    }
}

impl Lab {
    async fn new(kind: ResourceKind, objects: &[Value]) -> Self {
        let mut server = Server::new();
        let store = server.store();
        let (name, path) = place(kind, store.group());
        let timings = Timings {
            silence: Duration::from_secs(86_400),
            ..Timings::default()
        };
        let watcher = KindWatcher::with_timings(store, name, &path, shape(kind), timings);
        let (out, events) = mpsc::unbounded_channel();
        let mut task = JoinSet::new();
        task.spawn(watcher.events().for_each(move |event| {
            drop(out.send(describe(event)));
            async {}
        }));
        server.request().await.page("10", "", objects).await;
        let watch = server.request().await.begin(200, &[]);
        let mut lab = Self {
            server,
            events,
            watch,
            _task: task,
        };
        assert_eq!(lab.delivered().await.len(), objects.len() + 1);
        lab
    }

    /// Returns a watcher of pods that has delivered `ns/a` at revision 5.
    async fn with_pod() -> Self {
        Self::new(ResourceKind::Pod, &[pod("a", 5)]).await
    }

    /// Returns the events since the last call.
    async fn delivered(&mut self) -> Vec<String> {
        pause(Duration::from_millis(1)).await;
        std::iter::from_fn(|| self.events.try_recv().ok()).collect()
    }

    /// Reads `ns/a` as the recheck before a release does.
    async fn recheck(&mut self, answer: (u16, String)) {
        let connection = self.server.connection.clone();
        let read = lookup(&connection, ResourceKind::Pod, "ns", "a");
        self.server.answering(vec![answer], read).await;
    }

    async fn asked(&mut self, what: &str) -> ReceivedRequest {
        let request = self.server.request().await;
        assert_eq!(request.what, what);
        request
    }

    async fn answer(&mut self, what: &str, (code, body): (u16, String)) {
        self.asked(what).await.answer(code, &[], &body).await;
    }

    async fn assert_no_request(&mut self) {
        let request = timeout(Duration::from_secs(900), self.server.request()).await;
        assert_eq!(request.ok().map(|request| request.what), None);
    }
}

#[tokio::test(start_paused = true)]
async fn lost_deletion_change_or_creation_leads_to_one_list() {
    let other = pod("b", 6);
    for (before, found, after, changes) in [
        (Some(5), absent(), None, ["put b", "gone a"]),
        (Some(5), existing(8), Some(8), ["put b", "put a"]),
        (None, existing(8), Some(8), ["put b", "put a"]),
    ] {
        let objects = |revision: Option<u64>| {
            let mut objects = vec![other.clone()];
            objects.extend(revision.map(|revision| pod("a", revision)));
            objects
        };
        let mut lab = Lab::new(ResourceKind::Pod, &objects(before)).await;
        assert_eq!(relists(&lab.server.connection), [("Pod", 0)].into());
        lab.recheck(found.clone()).await;
        lab.answer(GET, found.clone()).await;
        let bookmark = event("BOOKMARK", &pod("", 12));
        lab.answer(PROBE, (200, bookmark)).await;
        let list = lab.asked(LIST).await;
        assert_eq!(
            lab.delivered().await,
            [LOST],
            "nothing is released meanwhile"
        );
        list.page("12", "", &objects(after)).await;
        lab.watch = lab.server.request().await.begin(200, &[]);
        assert_eq!(lab.delivered().await, [changes[0], changes[1], "Synced"]);
        assert_eq!(relists(&lab.server.connection), [("Pod", 1)].into());
        let watch = continuity::of(&lab.server.connection, "Pod");
        assert_eq!((watch.losses, watch.breaks, watch.is_broken), (1, 1, true));
        let others = lab.server.connection.traffic().numbers().relists;
        assert_eq!(others.values().sum::<u64>(), 1, "only the first list");
        lab.recheck(found).await;
        lab.assert_no_request().await;
    }
}

#[tokio::test(start_paused = true)]
async fn busy_object_whose_events_are_always_late_costs_no_request() {
    let mut lab = Lab::with_pod().await;
    for revision in 11..100 {
        lab.recheck(existing(revision)).await;
        pause(Duration::from_secs(4)).await;
        send(&mut lab.watch, &event("MODIFIED", &pod("a", revision))).await;
    }
    lab.recheck(absent()).await;
    pause(Duration::from_secs(4)).await;
    send(&mut lab.watch, &event("DELETED", &pod("a", 100))).await;
    lab.assert_no_request().await;
    let requests = lab.server.connection.traffic().numbers().requests;
    assert_eq!(requests[&("get", "Pod", "2xx")], 89, "only the rechecks");
}

#[tokio::test(start_paused = true)]
async fn watch_that_lags_by_minutes_is_not_replaced() {
    let mut lab = Lab::with_pod().await;
    let deletion = event("DELETED", &pod("a", 11));
    lab.recheck(absent()).await;
    let start = now().await;
    for _ in 0..60 {
        lab.answer(GET, absent()).await;
        lab.answer(PROBE, (200, deletion.clone())).await;
    }
    assert!(start.elapsed() >= 60 * SETTLING);
    send(&mut lab.watch, &deletion).await;
    lab.assert_no_request().await;
    assert_eq!(lab.delivered().await, ["gone a"]);
}

#[tokio::test(start_paused = true)]
async fn event_that_arrives_during_the_examination_ends_the_doubt() {
    let mut lab = Lab::with_pod().await;
    lab.recheck(absent()).await;
    lab.answer(GET, absent()).await;
    let probe = lab.asked(PROBE).await.begin(200, &[]);
    send(&mut lab.watch, &event("DELETED", &pod("a", 11))).await;
    assert_eq!(lab.delivered().await, ["gone a"]);
    drop(probe);
    lab.assert_no_request().await;
}

#[tokio::test(start_paused = true)]
async fn lost_event_is_found_on_a_server_that_is_slow_to_start_a_watch() {
    let mut lab = Lab::with_pod().await;
    lab.recheck(absent()).await;
    lab.answer(GET, absent()).await;
    let request = lab.asked(PROBE).await;
    pause(Duration::from_secs(29)).await;
    let probe = request.begin(200, &[]);
    pause(Duration::from_secs(3)).await;
    drop(probe);
    lab.asked(LIST).await;
}

#[tokio::test(start_paused = true)]
async fn one_contradiction_or_a_failed_request_proves_nothing() {
    let mut lab = Lab::with_pod().await;
    for first in [existing(5), refusal(403)] {
        lab.recheck(first).await;
        lab.assert_no_request().await;
    }
    for second in [existing(5), refusal(403)] {
        lab.recheck(existing(4)).await;
        lab.answer(GET, second).await;
        lab.assert_no_request().await;
    }
    let expired = event("ERROR", &json!({"code": 410}));
    for probe in [refusal(429), (200, expired)] {
        lab.recheck(absent()).await;
        lab.answer(GET, absent()).await;
        lab.answer(PROBE, probe).await;
        lab.assert_no_request().await;
    }
    assert_eq!(lab.delivered().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn contradiction_that_no_list_repairs_costs_one_list_in_five_minutes() {
    let mut lab = Lab::with_pod().await;
    let mut times = Vec::new();
    for _ in 0..2 {
        lab.recheck(absent()).await;
        lab.answer(GET, absent()).await;
        lab.answer(PROBE, (200, String::new())).await;
        let list = lab.asked(LIST).await;
        times.push(list.at);
        list.page("10", "", &[pod("a", 5)]).await;
        lab.watch = lab.server.request().await.begin(200, &[]);
    }
    assert!(times[1] - times[0] >= Duration::from_secs(300));
}

/// A release reads its block before it writes.
#[tokio::test(start_paused = true)]
async fn read_of_a_row_shows_a_lost_event_too() {
    let block = json!({"metadata": {"name": "10-0-0-0-30", "resourceVersion": "5"}});
    let mut lab = Lab::new(ResourceKind::Block, &[block]).await;
    let store = lab.server.store();
    let cidr = "10.0.0.0/30".parse().expect("a block");
    let read = Table::<BlockKind>::get(&store, &cidr);
    lab.server
        .answering(vec![absent()], read)
        .await
        .0
        .expect("read");
    let blocks = "GET /apis/projectcalico.org/v3/ipamblocks";
    let name = "10%2D0%2D0%2D0%2D30";
    lab.answer(&format!("{blocks}/{name}"), absent()).await;
    let probe = format!(
        "{blocks}?fieldSelector=metadata.name%3D{name}&timeoutSeconds=3&watch=1\
         &allowWatchBookmarks=true&resourceVersion=10"
    );
    lab.answer(&probe, (200, String::new())).await;
    lab.asked(&format!("{blocks}?limit=100")).await;
}
