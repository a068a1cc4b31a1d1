//! Watches that stall, fail and recover, against an in-memory API server with paused time.

use futures::StreamExt as _;
use ipam_accounting::facts::Lookup;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::*;
use crate::live::fake::{BodySender, ReceivedRequest, Server, end, now, pass, send};

const SILENT: &str = "unsynced no event or bookmark received for 180 s";

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// A watcher of an in-memory server, and its events with their times.
struct Lab {
    server: Server,
    events: mpsc::UnboundedReceiver<(Instant, String)>,
    task: JoinSet<()>,
}

fn describe(event: FeedEvent) -> String {
    match event {
        FeedEvent::Put((_, name), _) => format!("put {name}"),
        FeedEvent::Gone((_, name)) => format!("gone {name}"),
        FeedEvent::Synced => "synced".into(),
        FeedEvent::NotSynced(why) => format!("unsynced {why}"),
        FeedEvent::NotServed => "not served".into(),
        FeedEvent::WentBack => "went back".into(),
    }
}

impl Lab {
    fn new() -> Self {
        let (server, (out, events), mut task) =
            (Server::new(), mpsc::unbounded_channel(), JoinSet::new());
        let watcher = KindWatcher::new(server.store(), "Pod", "/pods", Shape::Row);
        task.spawn(watcher.events().for_each(move |event| {
            let out = out.clone();
            async move { drop(out.send((now().await, describe(event)))) }
        }));
        Self {
            server,
            events,
            task,
        }
    }

    /// Returns a watcher that has delivered `a` at revision 10, and its current watch.
    async fn synced() -> (Self, BodySender) {
        let mut lab = Self::new();
        let request = lab.server.request().await;
        assert!(
            request.what.contains("sendInitialEvents=true"),
            "{}",
            request.what
        );
        let mut watch = request.begin(200, &[]);
        send(&mut watch, &(put("a", 5) + &end(10))).await;
        assert_eq!(lab.take(2).await, ["put a", "synced"]);
        (lab, watch)
    }

    /// Like [`Self::synced`], with credentials that were renewed just now and are not renewed
    /// again. The renewal runs on a thread, for which paused time does not wait.
    async fn renewed() -> (Self, BodySender) {
        let (lab, watch) = Self::synced().await;
        lab.server.connection.renew().await;
        tokio::time::pause();
        (lab, watch)
    }

    /// Returns the next event and its time.
    async fn next(&mut self) -> (Instant, String) {
        self.events.recv().await.expect("the stream never ends")
    }

    async fn take(&mut self, n: usize) -> Vec<String> {
        let mut events = Vec::new();
        for _ in 0..n {
            events.push(self.next().await.1);
        }
        events
    }

    /// Returns an event that is already available.
    fn pending(&mut self) -> Option<String> {
        self.events.try_recv().ok().map(|(_, event)| event)
    }

    fn relists(&self, why: Relist) -> u64 {
        self.server
            .connection
            .traffic()
            .numbers()
            .relists
            .get(&("Pod", why))
            .copied()
            .unwrap_or(0)
    }

    /// Returns the next request, which must be a watch that resumes from `revision`.
    async fn resumed(&mut self, revision: u64) -> ReceivedRequest {
        let request = self.server.request().await;
        assert_eq!(
            request.what,
            format!("GET /pods?watch=1&allowWatchBookmarks=true&resourceVersion={revision}")
        );
        request
    }
}

fn object(name: &str, revision: u64) -> serde_json::Value {
    json!({"metadata": {"name": name, "resourceVersion": revision.to_string()}})
}

fn event(what: &str, name: &str, revision: u64) -> String {
    json!({"type": what, "object": object(name, revision)}).to_string() + "\n"
}

fn put(name: &str, revision: u64) -> String {
    event("ADDED", name, revision)
}

fn bookmark(revision: u64) -> String {
    json!({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": revision.to_string()}}})
        .to_string()
        + "\n"
}

fn error(code: u16) -> String {
    json!({"type": "ERROR", "object": {"kind": "Status", "code": code, "message": "no"}})
        .to_string()
        + "\n"
}

fn between(what: &str, from: Instant, to: Instant, least: u64, most: u64) {
    let took = to - from;
    assert!(
        took >= seconds(least) && took <= seconds(most),
        "{what} took {took:?}, not {least} to {most} s"
    );
}

/// Checks that the kind is reported as not synced 180 s after its last event, and that its next
/// relist is counted with the reason `silent`.
async fn falls_silent(lab: &mut Lab, since: Instant) {
    let (at, event) = lab.next().await;
    assert_eq!(event, SILENT);
    between("silence", since, at, 180, 181);
    let mut request = lab.server.request().await;
    while !request.what.contains("sendInitialEvents") {
        request = lab.server.request().await;
    }
    let mut watch = request.begin(200, &[]);
    send(&mut watch, &(put("b", 21) + &end(22))).await;
    assert_eq!(lab.take(3).await, ["put b", "gone a", "synced"]);
    assert_eq!(lab.relists(Relist::Silent), 1);
}

#[tokio::test(start_paused = true)]
async fn unanswered_watch_requests_count_as_silence() {
    let (mut lab, watch) = Lab::synced().await;
    let since = now().await;
    pass(seconds(30)).await;
    drop(watch);
    // No request is answered, and each times out after 30 s.
    let first = lab.resumed(10).await;
    let second = lab.server.request().await;
    between("the timeout", first.at, second.at, 31, 32);
    assert_eq!(second.what, "GET /pods?limit=1");
    let third = lab.server.request().await;
    between("the timeout", second.at, third.at, 32, 34);
    falls_silent(&mut lab, since).await;
}

#[tokio::test(start_paused = true)]
async fn repeatedly_closed_watches_count_as_silence() {
    let (mut lab, watch) = Lab::synced().await;
    let since = now().await;
    drop(watch);
    let mut times = 0;
    let unsynced = loop {
        tokio::select! {
            event = lab.events.recv() => break event.expect("the stream never ends"),
            request = lab.server.request() => {
                assert!(request.what.ends_with("resourceVersion=10"), "{}", request.what);
                drop(request.begin(200, &[]));
                times += 1;
                assert!(times < 50, "the silence is not detected");
            }
        }
    };
    assert_eq!(unsynced.1, SILENT);
    between("silence", since, unsynced.0, 180, 181);
    assert!(
        (5..=12).contains(&times),
        "{times} requests: each pause must be longer than the previous one"
    );
}

#[tokio::test(start_paused = true)]
async fn watch_without_events_is_replaced_by_a_relist() {
    let (mut lab, mut watch) = Lab::synced().await;
    pass(seconds(100)).await;
    send(&mut watch, &put("a", 12)).await;
    assert_eq!(lab.take(1).await, ["put a"]);
    let since = now().await;
    falls_silent(&mut lab, since).await;
}

#[tokio::test(start_paused = true)]
async fn partial_events_do_not_reset_the_silence() {
    let (mut lab, mut watch) = Lab::synced().await;
    let since = now().await;
    let line = put("c", 12);
    for part in line.as_bytes().chunks(8).take(4) {
        pass(seconds(20)).await;
        send(&mut watch, std::str::from_utf8(part).expect("ASCII")).await;
    }
    falls_silent(&mut lab, since).await;
}

#[tokio::test(start_paused = true)]
async fn truncated_event_is_delivered_by_the_next_watch() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &(put("b", 11) + &put("c", 12)[..30])).await;
    drop(watch);
    let mut watch = lab.resumed(11).await.begin(200, &[]);
    send(&mut watch, &put("c", 12)).await;
    assert_eq!(lab.take(2).await, ["put b", "put c"]);
}

#[tokio::test(start_paused = true)]
async fn stalled_initial_stream_is_replaced_by_a_paged_list() {
    let mut lab = Lab::new();
    let mut watch = lab.server.request().await.begin(200, &[]);
    send(&mut watch, &put("a", 5)).await;
    assert_eq!(lab.take(1).await, ["put a"]);
    let since = now().await;
    let (at, event) = lab.next().await;
    assert_eq!(event, SILENT);
    between("silence", since, at, 180, 181);
    let request = lab.server.request().await;
    assert_eq!(request.what, "GET /pods?limit=500");
    request.page("20", "", &[object("b", 6)]).await;
    assert_eq!(lab.take(3).await, ["put b", "gone a", "synced"]);
}

#[tokio::test(start_paused = true)]
async fn bookmarks_keep_a_quiet_kind_synced() {
    let (mut lab, mut watch) = Lab::synced().await;
    for minute in 1..=120 {
        pass(seconds(60)).await;
        if minute % 30 == 0 {
            drop(watch);
            watch = lab.resumed(10 + minute - 1).await.begin(200, &[]);
        }
        send(&mut watch, &bookmark(10 + minute)).await;
    }
    assert_eq!(lab.pending(), None);
    assert_eq!(
        lab.server.connection.liveness().silences().len(),
        1,
        "only the watch has a deadline"
    );
    lab.task.shutdown().await;
    assert_eq!(lab.server.connection.liveness().silences(), []);
}

#[tokio::test]
async fn short_outage_does_not_cause_a_relist() {
    let (mut lab, watch) = Lab::renewed().await;
    drop(watch);
    let since = now().await;
    // Temporary failures: no connection, a failing server, a busy one, a load balancer without a
    // backend, rejected credentials.
    for code in [None, Some(500), Some(429), Some(503), Some(401)]
        .into_iter()
        .cycle()
    {
        let request = lab.server.request().await;
        if request.at - since > seconds(100) {
            if request.what.contains("limit=1") {
                request.page("10", "", &[]).await;
                lab.resumed(10).await.begin(200, &[]);
            } else {
                request.begin(200, &[]);
            }
            break;
        }
        match code {
            Some(code) => request.status(code, &[]).await,
            None => drop(request),
        }
    }
    assert_eq!(lab.pending(), None, "the kind remains synced");
    assert_eq!(lab.relists(Relist::Errors), 0);
}

/// Returns a watcher whose pauses have grown during an outage. The server has returned with this
/// revision.
async fn after_an_outage(revision: &str) -> Lab {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    // A failed watch, and five lists with three retries each.
    for _ in 0..21 {
        drop(lab.server.request().await);
    }
    let request = lab.server.request().await;
    assert_eq!(request.what, "GET /pods?limit=1");
    request.page(revision, "", &[]).await;
    lab
}

/// The outage counts as silence, so a quiet kind may be listed again soon afterwards.
#[tokio::test(start_paused = true)]
async fn relist_of_a_silent_watch_is_not_delayed_by_an_earlier_outage() {
    let since = now().await;
    let mut lab = after_an_outage("10").await;
    let _silent = lab.resumed(10).await.begin(200, &[]);
    let relist = lab.server.request().await;
    assert!(relist.what.contains("sendInitialEvents"), "{}", relist.what);
    between("the silence and the pause", since, relist.at, 181, 183);
}

#[tokio::test(start_paused = true)]
async fn relist_of_a_restored_store_is_not_delayed_by_the_outage() {
    let mut lab = after_an_outage("5").await;
    let since = now().await;
    let relist = lab.server.request().await;
    assert!(relist.what.contains("sendInitialEvents"), "{}", relist.what);
    between("the pause", since, relist.at, 1, 2);
}

/// A restarted server does not know the revision from which the watch resumes.
#[tokio::test(start_paused = true)]
async fn relist_after_an_outage_is_not_delayed_by_the_outage() {
    let mut lab = after_an_outage("10").await;
    lab.resumed(10).await.status(410, &[]).await;
    let since = now().await;
    let relist = lab.server.request().await;
    assert!(relist.what.contains("sendInitialEvents"), "{}", relist.what);
    between("the pause", since, relist.at, 1, 2);
}

#[tokio::test(start_paused = true)]
async fn backoff_grows_with_jitter_and_respects_retry_after() {
    let mut lab = Lab::new();
    let mut last = lab.server.request().await;
    for least in [1, 2, 4, 8, 16, 30, 30] {
        let at = now().await;
        last.status(500, &[]).await;
        last = lab.server.request().await;
        between("a pause", at, last.at, least, 2 * least);
    }
    let at = now().await;
    last.status(429, &[("retry-after", "25")]).await;
    last = lab.server.request().await;
    between("a pause", at, last.at, 25 + 30, 60);
    for after in ["100000", "18446744073709551615"] {
        let at = now().await;
        last.status(503, &[("retry-after", after)]).await;
        last = lab.server.request().await;
        between("a pause", at, last.at, 60, 60);
    }
}

#[tokio::test(start_paused = true)]
async fn jitter_spreads_the_retries_of_two_watchers() {
    let (mut pauses, mut others) = (pauses(Timings::default()), pauses(Timings::default()));
    assert!((0..8).any(|_| pauses.next() != others.next()));
}

#[tokio::test(start_paused = true)]
async fn five_errors_possibly_caused_by_the_revision_trigger_a_relist() {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    for n in 0..5 {
        assert_eq!(lab.pending(), None, "after {n} errors");
        let request = lab.resumed(10).await;
        if n % 2 == 0 {
            send(&mut request.begin(200, &[]), &error(500)).await;
        } else {
            request.status(403, &[]).await;
        }
    }
    assert_eq!(lab.take(1).await, ["unsynced 500: no"]);
    assert!(
        lab.server
            .request()
            .await
            .what
            .contains("sendInitialEvents")
    );
}

#[tokio::test(start_paused = true)]
async fn expired_revision_triggers_a_relist_with_backoff() {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    for (n, least) in [1, 2, 4].into_iter().enumerate() {
        let request = lab.resumed(10).await;
        let at = now().await;
        request.status(410, &[]).await;
        assert_eq!(
            lab.take(1).await,
            ["unsynced the resource version has expired"]
        );
        // Successful lists do not reset the backoff. Otherwise a server that rejects every watch
        // would be listed every second.
        let request = lab.server.request().await;
        between("a pause", at, request.at, least, 2 * least);
        request.status(422, &[]).await;
        lab.server
            .request()
            .await
            .page("10", "", &[object("a", 5)])
            .await;
        assert_eq!(lab.take(2).await, ["put a", "synced"]);
        assert_eq!(lab.relists(Relist::Expired), n as u64 + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn data_store_replaced_during_an_outage_is_detected() {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    drop(lab.resumed(10).await);
    let request = lab.server.request().await;
    assert_eq!(request.what, "GET /pods?limit=1");
    request.page("3", "", &[]).await;
    assert_eq!(
        lab.take(1).await,
        ["unsynced the resource version of the API server has decreased"]
    );
    let mut watch = lab.server.request().await.begin(200, &[]);
    send(&mut watch, &end(4)).await;
    assert_eq!(lab.take(2).await, ["gone a", "went back"]);
}

#[tokio::test(start_paused = true)]
async fn bookmark_with_an_older_revision_triggers_a_relist() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &bookmark(10)).await;
    send(&mut watch, &bookmark(9)).await;
    assert_eq!(
        lab.take(1).await,
        ["unsynced the resource version of the API server has decreased"]
    );
}

#[tokio::test(start_paused = true)]
async fn server_without_streaming_lists_is_listed_in_pages() {
    let mut lab = Lab::new();
    let mut watch = lab.server.request().await.begin(200, &[]);
    send(&mut watch, &(put("a", 5) + &bookmark(7))).await;
    let request = lab.server.request().await;
    assert_eq!(request.what, "GET /pods?limit=500");
    request.page("8", "", &[object("a", 5)]).await;
    assert_eq!(lab.take(3).await, ["put a", "put a", "synced"]);
}

#[tokio::test(start_paused = true)]
async fn list_delivers_objects_page_by_page_and_deletions_at_the_end() {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    lab.resumed(10).await.status(410, &[]).await;
    lab.take(1).await;
    lab.server.request().await.status(422, &[]).await;
    lab.server
        .request()
        .await
        .page("20", "t1", &[object("b", 11)])
        .await;
    let second = lab.server.request().await;
    assert_eq!(second.what, "GET /pods?limit=500&continue=t1");
    assert_eq!(
        lab.take(1).await,
        ["put b"],
        "delivered before the second page arrives"
    );
    // The continue token has expired: the list restarts, and no object was reported as gone.
    second.status(410, &[]).await;
    let again = lab.server.request().await;
    assert_eq!(lab.pending(), None);
    again.status(422, &[]).await;
    lab.server
        .request()
        .await
        .page("30", "t2", &[object("a", 5)])
        .await;
    lab.server
        .request()
        .await
        .page("30", "", &[object("c", 25)])
        .await;
    assert_eq!(lab.take(4).await, ["put a", "put c", "gone b", "synced"]);
    lab.resumed(30).await;
}

#[tokio::test(start_paused = true)]
async fn stalled_list_page_counts_as_silence() {
    let mut lab = Lab::new();
    lab.server.request().await.status(422, &[]).await;
    let since = now().await;
    lab.server
        .request()
        .await
        .page("20", "t1", &[object("b", 11)])
        .await;
    assert_eq!(lab.take(1).await, ["put b"]);
    // First no headers, then half a body; each attempt times out after a minute.
    let first = lab.server.request().await;
    let second = lab.server.request().await;
    between("a page", first.at, second.at, 60, 62);
    let mut half = second.begin(200, &[]);
    send(&mut half, r#"{"metadata":{},"items":["#).await;
    let third = lab.server.request().await;
    let (at, event) = lab.next().await;
    assert_eq!(event, SILENT);
    between("silence", since, at, 180, 182);
    drop((first, third));
    assert!(
        lab.server
            .request()
            .await
            .what
            .contains("sendInitialEvents")
    );
}

#[tokio::test(start_paused = true)]
async fn unserved_kind_is_requested_periodically_and_has_no_deadline() {
    let mut lab = Lab::new();
    let mut request = lab.server.request().await;
    for n in 0..20 {
        let at = now().await;
        request.status(404, &[]).await;
        assert_eq!(
            if n == 0 {
                lab.next().await.1
            } else {
                "not served".into()
            },
            "not served"
        );
        request = lab.server.request().await;
        between("a pause", at, request.at, 30, 30);
    }
    request.status(404, &[]).await;
    pass(seconds(1)).await;
    assert_eq!(
        (lab.pending(), lab.server.connection.liveness().silences()),
        (None, Vec::new())
    );
}

#[tokio::test(start_paused = true)]
async fn every_watch_response_provides_a_clock_sample() {
    let (mut lab, mut watch) = Lab::synced().await;
    for n in 0..5 {
        assert_eq!(lab.server.connection.traffic().skew(), None, "{n} answers");
        drop(watch);
        watch = lab
            .resumed(10)
            .await
            .begin(200, &[("date", "Thu, 01 Jan 1970 00:00:00 GMT")]);
        send(&mut watch, &bookmark(10)).await;
        pass(seconds(1)).await;
    }
    assert!(
        lab.server
            .connection
            .traffic()
            .skew()
            .is_some_and(|skew| skew < chrono::TimeDelta::days(-365))
    );
}

#[tokio::test(start_paused = true)]
async fn undecodable_object_keeps_its_fields() {
    let server = Server::new();
    let mut events =
        std::pin::pin!(KindWatcher::new(server.store(), "Pod", "/pods", Shape::Core).events());
    let (mut server, answer) = (
        server,
        json!({"metadata": {"name": "p"}, "spec": {"nodeName": 7}}),
    );
    let serve = async {
        let mut watch = server.request().await.begin(200, &[]);
        let line = json!({"type": "ADDED", "object": answer}).to_string() + "\n";
        send(&mut watch, &(line + &put("q", 9))).await;
        watch
    };
    let (first, _watch) = tokio::join!(events.next(), serve);
    let Some(FeedEvent::Put(_, Content::Unclear(fields, why))) = first else {
        panic!("{first:?}")
    };
    assert!(
        fields["spec"]["nodeName"] == 7 && why.contains("invalid type"),
        "{why}"
    );
    let Some(FeedEvent::Put(name, Content::Core(core))) = events.next().await else {
        panic!("a pod")
    };
    assert_eq!(
        (name.1.as_str(), Lookup::Seen(core.pod().reported)),
        ("q", Lookup::Seen(false))
    );
}

#[tokio::test(start_paused = true)]
async fn failure_of_the_initial_list_is_reported_with_its_reason() {
    for (code, why) in [
        (Some(403), "unsynced 403: no"),
        (Some(500), "unsynced 500: no"),
        (None, "unsynced no response to a watch within 30 s"),
    ] {
        let mut lab = Lab::new();
        let mut request = Some(lab.server.request().await);
        if let Some(code) = code {
            request.take().expect("a request").status(code, &[]).await;
        }
        assert_eq!(lab.take(1).await, [why]);
    }
}

#[tokio::test]
async fn rejected_credentials_do_not_cause_a_relist() {
    let (mut lab, watch) = Lab::renewed().await;
    drop(watch);
    for _ in 0..5 {
        lab.resumed(10).await.status(401, &[]).await;
    }
    lab.resumed(10).await;
    assert_eq!(lab.pending(), None);
}

#[tokio::test(start_paused = true)]
async fn single_rejected_watch_does_not_cause_a_relist() {
    for code in [400, 422] {
        let (mut lab, watch) = Lab::synced().await;
        drop(watch);
        lab.resumed(10).await.status(code, &[]).await;
        lab.resumed(10).await;
        assert_eq!(lab.pending(), None, "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn second_end_of_the_initial_set_is_an_ordinary_bookmark() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &(end(12) + &put("b", 13))).await;
    assert_eq!(
        lab.take(1).await,
        ["put b"],
        "the second end is an ordinary bookmark"
    );
}

#[tokio::test(start_paused = true)]
async fn busy_server_delays_the_next_list() {
    let mut lab = Lab::new();
    lab.server.request().await.status(422, &[]).await;
    let request = lab.server.request().await;
    assert_eq!(request.what, "GET /pods?limit=500");
    let at = now().await;
    request.status(429, &[("retry-after", "25")]).await;
    assert_eq!(
        lab.take(1).await,
        ["unsynced no definite response from the datastore: status 429, retry after 25 s"]
    );
    between("a pause", at, lab.server.request().await.at, 25, 27);
}

#[tokio::test(start_paused = true)]
async fn busy_server_delays_the_next_watch() {
    let mut lab = Lab::new();
    let request = lab.server.request().await;
    let at = now().await;
    request.status(429, &[("retry-after", "25")]).await;
    between("a pause", at, lab.server.request().await.at, 25, 27);
}
