//! Watches that stall, fail and recover, against an in-memory API server with paused time.

use futures::StreamExt as _;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::*;
use crate::fake::{BodySender, ReceivedRequest, Server, now, pass, refusal, send};

const SILENT: &str = "unsynced no event or bookmark received for 180 s";
const EXPIRED: &str = "unsynced the resource version has expired";
const WENT_BACK: &str = "unsynced the resource version of the API server has decreased";
const LIST: &str = "GET /pods?limit=500";
const REVISION: &str = "GET /pods?limit=1";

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
        Self::of("Pod")
    }

    fn of(kind: &'static str) -> Self {
        let server = Server::new();
        let (out, events) = mpsc::unbounded_channel();
        let mut task = JoinSet::new();
        let watcher = KindWatcher::new(server.store(), kind, "/pods", Shape::Row);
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
        lab.asked(LIST)
            .await
            .page("10", "", &[object("a", 5)])
            .await;
        assert_eq!(lab.take(2).await, ["put a", "synced"]);
        let watch = lab.resumed(10).await.begin(200, &[]);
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

    /// Returns a watcher that has delivered `a` in the first page of a list at revision 20, its
    /// request for the second page, and the watch beside the list.
    async fn within_a_list() -> (Self, ReceivedRequest, BodySender) {
        let mut lab = Self::new();
        let first = lab.asked(LIST).await;
        first.page("20", "t1", &[object("a", 5)]).await;
        assert_eq!(lab.take(1).await, ["put a"]);
        let second = lab.asked("GET /pods?limit=500&continue=t1").await;
        let watch = lab.resumed(20).await.begin(200, &[]);
        (lab, second, watch)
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

    fn has_deadline(&self) -> bool {
        let silences = self.server.connection.liveness().silences();
        silences.iter().any(|(of, _)| of.is_continuous())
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

    /// Returns the next request, which must be this one.
    async fn asked(&mut self, what: &str) -> ReceivedRequest {
        let request = self.server.request().await;
        assert_eq!(request.what, what);
        request
    }

    /// Returns the next request for a page. The watches beside the list fail.
    async fn listing(&mut self) -> ReceivedRequest {
        loop {
            let request = self.server.request().await;
            if !request.what.contains("watch=1") {
                return request;
            }
        }
    }

    /// Returns the next request, which must be a watch that resumes from `revision`, after a
    /// possible request for the current revision.
    async fn resumed(&mut self, revision: u64) -> ReceivedRequest {
        let mut request = self.server.request().await;
        if request.what == REVISION {
            request.page("999", "", &[]).await;
            request = self.server.request().await;
        }
        let end = format!("&watch=1&allowWatchBookmarks=true&resourceVersion={revision}");
        assert!(request.what.ends_with(&end), "{}", request.what);
        request
    }

    /// Serves a watch from revision 10 without events, which is cut after `idle` seconds at most.
    /// Returns the duration that the watcher has asked for.
    async fn quiet_watch(&mut self, idle: u64) -> u64 {
        let request = self.resumed(10).await;
        let asked = request.what.split(['=', '&']).nth(1).expect("a parameter");
        let asked: u64 = asked.parse().expect("timeoutSeconds");
        let _open = request.begin(200, &[]);
        pass(seconds(asked.min(idle))).await;
        asked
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

/// A server may refuse a streaming list inside the stream, so none is requested.
#[tokio::test(start_paused = true)]
async fn kind_is_synced_by_a_consistent_list_on_a_server_that_refuses_streaming_lists() {
    let mut lab = Lab::new();
    let answer = |request: &ReceivedRequest| match request.what.as_str() {
        LIST => (200, crate::fake::page("10", "", &[object("a", 5)])),
        what if what.ends_with("resourceVersion=10") => (200, String::new()),
        _ => (200, error(500)),
    };
    let events = async { [lab.events.recv().await, lab.events.recv().await] };
    let events = lab.server.during(events, answer).await;
    assert_eq!(events.map(|e| e.expect("an event").1), ["put a", "synced"]);
}

#[tokio::test(start_paused = true)]
async fn quiet_kind_stays_synced_without_bookmarks_and_behind_a_load_balancer() {
    for (idle, cuts) in [(3600, 0), (50, 0), (20, 2)] {
        let (mut lab, watch) = Lab::synced().await;
        pass(seconds(idle.min(30))).await;
        drop(watch);
        let mut cut = 0;
        for _ in 0..250 {
            cut += u32::from(lab.quiet_watch(idle).await > idle);
        }
        assert_eq!((lab.pending(), cut), (None, cuts), "idle timeout {idle}");
        assert!(lab.has_deadline());
        lab.task.shutdown().await;
        assert!(!lab.has_deadline());
    }
}

#[tokio::test(start_paused = true)]
async fn watches_last_three_quarters_of_the_idle_time_after_which_one_was_cut() {
    let (mut lab, watch) = Lab::synced().await;
    pass(seconds(20)).await;
    drop(watch);
    assert_eq!(lab.quiet_watch(20).await, 1, "the trial");
    assert_eq!(lab.quiet_watch(20).await, 15);
}

#[tokio::test(start_paused = true)]
async fn unserved_kind_stays_so_after_failures_and_its_backoff_is_reset() {
    let mut lab = Lab::new();
    let mut request = lab.asked(LIST).await;
    for _ in 0..10 {
        let at = now().await;
        request.status(404, &[]).await;
        request = lab.asked(LIST).await;
        between("the interval", at, request.at, 30, 30);
        // A read is sent four times.
        for _ in 0..3 {
            request.status(429, &[]).await;
            request = lab.asked(LIST).await;
        }
        let at = now().await;
        request.status(429, &[]).await;
        request = lab.asked(LIST).await;
        between("the pause", at, request.at, 1, 2);
    }
    assert_eq!(lab.take(1).await, ["not served"]);
    assert_eq!(lab.pending(), None);
    request.page("10", "", &[]).await;
    assert_eq!(lab.take(1).await, ["synced"]);
    assert_eq!(lab.relists(Relist::Start), 1, "it is the first list");
    assert!(!continuity::of(&lab.server.connection, "Pod").is_broken);
    lab.resumed(10).await.status(404, &[]).await;
    assert_eq!(lab.take(1).await, ["not served"]);
    assert!(!lab.has_deadline());
}

/// Otherwise the operator would act on defaults while it cannot read its configuration.
#[tokio::test(start_paused = true)]
async fn only_virtual_machines_stay_unserved_through_lasting_failures() {
    for (kind, stays) in [
        ("VirtualMachine", true),
        ("VirtualMachineInstance", true),
        ("IPAMConfig", false),
    ] {
        for code in [403, 429, 500] {
            let mut lab = Lab::of(kind);
            // A brief failure long ago does not count.
            for (code, time) in [(404, 29), (403, 2), (404, 600)] {
                let time = pass(seconds(time));
                lab.server.during(time, |_| refusal(code)).await;
            }
            assert_eq!(lab.take(1).await, ["not served"]);
            let request = lab.asked(LIST).await;
            let since = now().await;
            request.status(code, &[]).await;
            let time = pass(seconds(60));
            lab.server.during(time, |_| refusal(code)).await;
            if !stays {
                let (at, event) = lab.events.try_recv().expect("an event");
                assert_eq!(event, format!("unsynced {code}: no"));
                between("the patience", since, at, 15, 17);
                assert_eq!(lab.pending(), None);
                lab.asked(LIST).await.status(404, &[]).await;
                assert_eq!(lab.take(1).await, ["not served"]);
            }
            assert_eq!(lab.pending(), None, "{kind} after {code}");
        }
    }
}

/// Otherwise the time of an outage would count towards grace periods.
#[tokio::test]
async fn failing_watch_is_not_synced_after_15_s_and_resumes_without_a_relist() {
    let (mut lab, watch) = Lab::renewed().await;
    drop(watch);
    let since = now().await;
    // No connection, a failing server, a busy one, a load balancer without a backend, rejected
    // credentials.
    for code in [None, Some(500), Some(429), Some(503), Some(401)] {
        let request = lab.resumed(10).await;
        if let Some(code) = code {
            request.status(code, &[]).await;
        }
    }
    let (at, event) = lab.next().await;
    assert!(event.starts_with("unsynced "), "{event}");
    between("the patience", since, at, 15, 16);
    let watch = lab.resumed(10).await.begin(200, &[]);
    pass(seconds(1)).await;
    assert!(std::iter::from_fn(|| lab.pending()).all(|event| event != "synced"));
    drop(watch);
    assert_eq!(lab.take(1).await, ["synced"]);
    assert_eq!(lab.quiet_watch(30).await, 30);
}

#[tokio::test(start_paused = true)]
async fn short_outage_is_not_reported_and_success_resets_the_backoff() {
    let (mut lab, mut watch) = Lab::synced().await;
    for _ in 0..10 {
        drop(watch);
        let since = now().await;
        lab.resumed(10).await.status(500, &[]).await;
        assert_eq!(lab.quiet_watch(30).await, 1);
        let request = lab.resumed(10).await;
        between("two pauses and a watch", since, request.at, 4, 7);
        watch = request.begin(200, &[]);
        pass(seconds(30)).await;
        drop(watch);
        watch = lab.resumed(10).await.begin(200, &[]);
    }
    assert_eq!(lab.pending(), None);
}

#[tokio::test(start_paused = true)]
async fn short_outage_breaks_the_continuity_until_a_watch_has_caught_up() {
    let (mut lab, watch) = Lab::synced().await;
    let state = |lab: &Lab| {
        let watch = continuity::of(&lab.server.connection, "Pod");
        (watch.breaks, watch.is_broken)
    };
    let heard = |lab: &Lab| continuity::of(&lab.server.connection, "Pod").heard;
    assert_eq!(state(&lab), (0, false));
    assert_eq!(heard(&lab), None, "a list is no sign of life of the watch");
    drop(watch);
    let mut trial = lab.resumed(10).await.begin(200, &[]);
    send(&mut trial, &put("b", 11)).await;
    assert_eq!(lab.take(1).await, ["put b"]);
    assert_eq!(state(&lab), (1, true), "more late events may follow");
    assert!(heard(&lab).is_some());
    pass(seconds(1)).await;
    drop(trial);
    let _watch = lab.resumed(11).await;
    assert_eq!(state(&lab), (1, false));
}

#[tokio::test(start_paused = true)]
async fn pauses_grow_until_an_event_if_only_trial_watches_succeed() {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    for least in [1, 2, 4, 8, 16] {
        let since = now().await;
        assert_eq!(lab.quiet_watch(1).await, 1);
        let most = 2 * least + 1;
        between("a pause and a trial", since, now().await, least + 1, most);
        assert_eq!(lab.quiet_watch(1).await, 30);
    }
    assert_eq!(lab.pending(), Some("unsynced the watch ended early".into()));
    send(&mut lab.resumed(10).await.begin(200, &[]), &put("b", 11)).await;
    let since = now().await;
    between("a pause", since, lab.resumed(11).await.at, 1, 2);
}

/// Answers watches in the same way until the kind is listed again, and returns their number.
async fn falls_silent(answer: fn(ReceivedRequest) -> Box<dyn Send>) -> usize {
    let (mut lab, watch) = Lab::synced().await;
    let since = now().await;
    let mut kept = Vec::new();
    drop(watch);
    let list = loop {
        let request = lab.server.request().await;
        match request.what.as_str() {
            LIST => break request,
            REVISION => request.page("10", "", &[]).await,
            _ => kept.push(answer(request)),
        }
    };
    between("the silence", since, list.at, 180, 240);
    between("the patience", since, lab.next().await.0, 15, 15);
    let events = Vec::from_iter(std::iter::from_fn(|| lab.pending()));
    assert_eq!(events.last().map(String::as_str), Some(SILENT));
    list.page("22", "", &[object("b", 21)]).await;
    let mut watch = lab.resumed(22).await.begin(200, &[]);
    assert_eq!(lab.take(2).await, ["put b", "gone a"]);
    assert_eq!(lab.pending(), None, "no watch has worked yet");
    send(&mut watch, &bookmark(23)).await;
    assert_eq!(lab.take(1).await, ["synced"]);
    assert_eq!(lab.relists(Relist::Silent), 1);
    kept.len()
}

#[tokio::test(start_paused = true)]
async fn watches_without_a_response_or_an_end_count_as_silence() {
    falls_silent(|request| Box::new(request)).await;
    falls_silent(|request| Box::new(request.begin(200, &[]))).await;
}

#[tokio::test(start_paused = true)]
async fn slow_revision_check_does_not_shorten_the_deadline_of_a_watch() {
    let (mut lab, watch) = Lab::synced().await;
    pass(seconds(30)).await;
    drop(watch);
    for _ in 0..5 {
        lab.quiet_watch(30).await;
    }
    let check = lab.asked(REVISION).await;
    pass(seconds(20)).await;
    check.page("999", "", &[]).await;
    let unanswered = lab.resumed(10).await;
    let next = lab.server.request().await;
    between("a deadline and a pause", unanswered.at, next.at, 30, 32);
}

#[tokio::test(start_paused = true)]
async fn watches_that_end_early_count_as_silence_and_are_paced() {
    let times = falls_silent(|request| {
        drop(request.begin(200, &[]));
        Box::new(())
    })
    .await;
    assert!((5..=12).contains(&times), "{times} requests");
}

#[tokio::test(start_paused = true)]
async fn partial_events_are_no_sign_of_life() {
    let (mut lab, mut watch) = Lab::synced().await;
    let since = now().await;
    for part in ["{", "\"type\"", ":"] {
        pass(seconds(10)).await;
        send(&mut watch, part).await;
    }
    let (at, event) = lab.next().await;
    assert_eq!(event, "unsynced no event or bookmark received for 34 s");
    between("the deadline and the patience", since, at, 49, 49);
}

#[tokio::test(start_paused = true)]
async fn watch_resumes_after_the_last_complete_event_or_bookmark() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &(put("b", 11) + &put("c", 12)[..30])).await;
    drop(watch);
    let mut watch = lab.resumed(11).await.begin(200, &[]);
    let events = put("c", 12) + &event("DELETED", "b", 13) + &bookmark(14);
    send(&mut watch, &events).await;
    assert_eq!(lab.take(3).await, ["put b", "put c", "gone b"]);
    watch.abort(std::io::Error::other("unexpected EOF during chunk"));
    let since = now().await;
    between("a pause", since, lab.asked(REVISION).await.at, 1, 2);
    lab.resumed(14).await;
}

/// Returns a watcher whose pauses have grown during an outage. The server has returned with this
/// revision.
async fn after_an_outage(revision: &str) -> Lab {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    // Four lists with three retries each.
    for _ in 0..16 {
        drop(lab.server.request().await);
    }
    lab.asked(REVISION).await.page(revision, "", &[]).await;
    lab
}

#[tokio::test(start_paused = true)]
async fn data_store_replaced_during_an_outage_is_detected_without_delay() {
    let mut lab = after_an_outage("3").await;
    let since = now().await;
    let list = lab.asked(LIST).await;
    between("the pause", since, list.at, 1, 2);
    assert_eq!(
        std::iter::from_fn(|| lab.pending()).last(),
        Some(WENT_BACK.into())
    );
    list.page("4", "", &[]).await;
    assert_eq!(lab.take(2).await, ["gone a", "went back"]);
    assert_eq!(lab.relists(Relist::RevisionBack), 1);
}

/// A restarted server does not know the revision from which the watch resumes.
#[tokio::test(start_paused = true)]
async fn relist_after_an_outage_is_not_delayed_by_the_outage() {
    let mut lab = after_an_outage("10").await;
    lab.resumed(10).await.status(410, &[]).await;
    let since = now().await;
    between("the pause", since, lab.asked(LIST).await.at, 1, 2);
}

#[tokio::test(start_paused = true)]
async fn data_store_replaced_between_two_watches_is_detected() {
    let (mut lab, watch) = Lab::synced().await;
    pass(seconds(30)).await;
    drop(watch);
    for _ in 0..5 {
        lab.quiet_watch(30).await;
    }
    lab.asked(REVISION).await.page("3", "", &[]).await;
    assert_eq!(lab.take(1).await, [WENT_BACK]);
}

#[tokio::test(start_paused = true)]
async fn kind_whose_revision_advances_costs_no_request_but_its_watches() {
    let (mut lab, mut watch) = Lab::synced().await;
    for revision in 11..30 {
        send(&mut watch, &bookmark(revision)).await;
        pass(seconds(30)).await;
        drop(watch);
        let request = lab.server.request().await;
        assert!(request.what.contains("watch=1"), "{}", request.what);
        watch = request.begin(200, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn bookmark_with_an_older_revision_triggers_a_relist() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &(bookmark(10) + &put("b", 12))).await;
    assert_eq!(lab.take(1).await, ["put b"]);
    send(&mut watch, &bookmark(11)).await;
    assert_eq!(lab.take(1).await, [WENT_BACK]);
    lab.asked(LIST).await;
}

#[tokio::test(start_paused = true)]
async fn backoff_grows_with_jitter_and_respects_retry_after() {
    let mut lab = Lab::new();
    let mut last = lab.asked(LIST).await;
    let at = now().await;
    last.status(429, &[("retry-after", "25")]).await;
    let events = lab.take(1).await;
    assert_eq!(events, ["unsynced status 429, retry after 25 s"]);
    last = lab.asked(LIST).await;
    between("a pause", at, last.at, 25, 27);
    for least in [2, 4, 8, 16, 30, 30] {
        let at = now().await;
        last.status(403, &[]).await;
        last = lab.asked(LIST).await;
        between("a pause", at, last.at, least, 2 * least);
    }
    for (after, least, most) in [("25", 26, 27), ("18446744073709551615", 60, 60)] {
        let (mut lab, watch) = Lab::synced().await;
        pass(seconds(30)).await;
        drop(watch);
        let request = lab.resumed(10).await;
        let at = request.at;
        request.status(503, &[("retry-after", after)]).await;
        between("a pause", at, lab.server.request().await.at, least, most);
    }
}

#[tokio::test(start_paused = true)]
async fn jitter_spreads_the_retries_of_two_watchers() {
    let (mut pauses, mut others) = (pauses(Timings::default()), pauses(Timings::default()));
    assert!((0..8).any(|_| pauses.next() != others.next()));
}

#[tokio::test(start_paused = true)]
async fn five_errors_possibly_caused_by_the_revision_trigger_a_relist() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &error(500)).await;
    for code in [400, 403, 422] {
        lab.resumed(10).await.status(code, &[]).await;
    }
    send(&mut lab.resumed(10).await.begin(200, &[]), &error(504)).await;
    lab.asked(LIST).await.page("10", "", &[]).await;
    lab.resumed(10).await;
    assert_eq!(lab.relists(Relist::Errors), 1);
}

#[tokio::test(start_paused = true)]
async fn invalid_event_triggers_a_relist() {
    for invalid in [
        r#"{"type":"ADDED","object":7}"#,
        r#"{"type":"ADDED","object":{}}"#,
        r#"{"type":"DELETED","object":{"metadata":{"name":"a"}}}"#,
        r#"{"type":"ADDED","obj"#,
    ] {
        let (mut lab, mut watch) = Lab::synced().await;
        send(&mut watch, &format!("{invalid}\n{}", put("b", 11))).await;
        lab.asked(LIST).await;
        assert!(lab.next().await.1.starts_with("unsynced "), "{invalid}");
        assert_eq!(lab.pending(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn expired_revision_interrupts_only_if_a_change_was_missed() {
    let a = object("a", 5);
    let b = object("b", 11);
    for (objects, events) in [
        (vec![a.clone()], &["put a"][..]),
        (vec![object("a", 11)], &[EXPIRED, "put a", "synced"]),
        (vec![a, b], &["put a", EXPIRED, "put b", "synced"]),
        (vec![], &[EXPIRED, "gone a", "synced"]),
    ] {
        let (mut lab, mut watch) = Lab::synced().await;
        send(&mut watch, &error(410)).await;
        lab.asked(LIST).await.page("20", "", &objects).await;
        lab.resumed(20).await;
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| lab.pending())), events);
        assert_eq!(lab.relists(Relist::Expired), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn revisions_that_always_expire_cause_relists_with_backoff() {
    let (mut lab, mut watch) = Lab::synced().await;
    send(&mut watch, &error(410)).await;
    let since = now().await;
    let mut list = lab.asked(LIST).await;
    between("the pace", since, list.at, 1, 1);
    for least in [1, 2, 4] {
        list.page("10", "", &[object("a", 5)]).await;
        lab.resumed(10).await.status(410, &[]).await;
        let at = now().await;
        list = lab.asked(LIST).await;
        between("a pause", at, list.at, least, 2 * least);
        assert_eq!(
            std::iter::from_fn(|| lab.pending()).last(),
            Some(EXPIRED.into())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn list_delivers_objects_page_by_page_and_deletions_at_the_end() {
    let mut lab = Lab::new();
    let a = object("a", 5);
    let b = object("b", 11);
    let c = object("c", 25);
    lab.asked(LIST).await.page("20", "t1", &[b]).await;
    let second = lab.asked("GET /pods?limit=500&continue=t1").await;
    assert_eq!(lab.take(1).await, ["put b"]);
    // The continue token has expired: the list restarts, and no object was reported as gone.
    second.status(410, &[]).await;
    assert_eq!(lab.take(1).await, ["unsynced the list must start again"]);
    lab.asked(LIST).await.page("30", "t2", &[a]).await;
    lab.server.request().await.page("30", "", &[c]).await;
    assert_eq!(lab.take(4).await, ["put a", "put c", "gone b", "synced"]);
    lab.resumed(30).await;
}

#[tokio::test(start_paused = true)]
async fn changes_during_a_list_replace_only_the_items_of_their_objects() {
    let (mut lab, second, mut watch) = Lab::within_a_list().await;
    let events = event("DELETED", "a", 21) + &event("DELETED", "b", 22) + &put("c", 23);
    send(&mut watch, &events).await;
    assert_eq!(lab.take(2).await, ["gone a", "put c"]);
    let items = [object("b", 6), object("c", 7), object("d", 8)];
    second.page("20", "", &items).await;
    assert_eq!(lab.take(2).await, ["put d", "synced"]);
    lab.resumed(23).await;
}

#[tokio::test(start_paused = true)]
async fn bookmark_during_a_list_may_be_late_but_not_older() {
    let (mut lab, _second, mut watch) = Lab::within_a_list().await;
    pass(seconds(33)).await;
    send(&mut watch, &(bookmark(20) + &bookmark(22) + &put("b", 23))).await;
    assert_eq!(lab.take(1).await, ["put b"]);
    send(&mut watch, &bookmark(22)).await;
    assert_eq!(lab.take(1).await, [WENT_BACK]);
    lab.asked(LIST).await;
}

#[tokio::test(start_paused = true)]
async fn stalled_list_page_counts_as_silence() {
    let mut lab = Lab::new();
    let since = now().await;
    let first = lab.asked(LIST).await;
    first.page("20", "t1", &[object("b", 11)]).await;
    assert_eq!(lab.take(1).await, ["put b"]);
    // First no headers, then half a body; each attempt times out after a minute.
    let first = lab.listing().await;
    let second = lab.listing().await;
    between("a page", first.at, second.at, 60, 62);
    let mut half = second.begin(200, &[]);
    send(&mut half, r#"{"metadata":{},"items":["#).await;
    let _third = lab.listing().await;
    let (at, event) = lab.next().await;
    assert_eq!(event, SILENT);
    between("silence", since, at, 180, 182);
    assert_eq!(lab.listing().await.what, LIST);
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
    let skew = lab.server.connection.traffic().skew();
    assert!(skew.is_some_and(|skew| skew < chrono::TimeDelta::days(-365)));
}

#[tokio::test(start_paused = true)]
async fn undecodable_object_keeps_its_fields() {
    let mut server = Server::new();
    let mut events =
        std::pin::pin!(KindWatcher::new(server.store(), "Pod", "/pods", Shape::Core).events());
    let bad = json!({"metadata": {"name": "p"}, "spec": {"nodeName": 7}});
    let objects = [bad, object("q", 9)];
    let serve = async { server.request().await.page("9", "", &objects).await };
    let (first, ()) = tokio::join!(events.next(), serve);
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
    assert_eq!((name.1.as_str(), core.pod().reported), ("q", false));
}

#[tokio::test]
async fn rejected_credentials_do_not_cause_a_relist() {
    let (mut lab, watch) = Lab::renewed().await;
    drop(watch);
    for _ in 0..5 {
        lab.resumed(10).await.status(401, &[]).await;
    }
    lab.resumed(10).await;
}

#[tokio::test(start_paused = true)]
async fn busy_server_does_not_cause_a_relist() {
    let (mut lab, watch) = Lab::synced().await;
    drop(watch);
    for _ in 0..5 {
        lab.resumed(10).await.status(429, &[]).await;
    }
    lab.resumed(10).await;
}
