//! Tests of the changes between two moments.

use ipam_accounting::facts::Lookup;
use serde_json::{Value, json};

use super::*;
use crate::fake::{Server, empty_block, page, refusal, row};

const LIMIT: Duration = Duration::from_secs(10);

fn event(what: &str, revision: u64, mut object: Value) -> String {
    object["metadata"]["resourceVersion"] = revision.to_string().into();
    format!("{}\n", json!({"type": what, "object": object}))
}

fn bookmark(revision: u64) -> String {
    event("BOOKMARK", revision, json!({}))
}

fn pod() -> Value {
    json!({"metadata": {"namespace": "ns", "name": "p"}})
}

/// Advances from revision 10 to `now`. Each watch of `plural` has these events, and then ends. The
/// other kinds have no changes, and KubeVirt is not served.
async fn advanced(now: &str, plural: &str, events: &str) -> Result<Vec<Update>, String> {
    let mut server = Server::new();
    let store = server.store();
    let start = server.during(Position::now(&store), |request| {
        if request.what.contains("kubevirt") {
            return refusal(404);
        }
        (200, page("10", "", &[]))
    });
    let mut position = start.await.expect("revisions");
    let serve = async {
        loop {
            let request = server.request().await;
            if request.what.contains("kubevirt") {
                request.status(404, &[]).await;
            } else if !request.what.contains("watch=1") {
                request.page(now, "", &[]).await;
            } else if request.what.contains(&format!("/{plural}?")) {
                request.answer(200, &[], events).await;
            } else {
                request.answer(200, &[], &bookmark(20)).await;
            }
        }
    };
    tokio::select! {
        done = position.advance(&store, LIMIT) => done.map_err(|gap| gap.to_string()),
        () = serve => panic!("the server has ended"),
    }
}

#[tokio::test(start_paused = true)]
async fn changes_count_only_if_the_watch_reaches_the_revision_of_a_list() {
    let deleted = |revision| event("DELETED", revision, pod());
    let gone = || Ok(vec![Update::Pod("ns".into(), "p".into(), Lookup::Absent)]);
    let unproven = || Err("the watch of pods does not show that it has all changes".into());
    let expired = json!({"type": "ERROR", "object": {"code": 410, "message": "old"}});
    for (events, want) in [
        (deleted(20), gone()),
        (deleted(11) + &bookmark(20), gone()),
        (deleted(11) + &bookmark(19), unproven()),
        (deleted(19), unproven()),
        (String::new(), unproven()),
        (
            format!("{expired}\n"),
            Err("the watch of pods has failed: old".into()),
        ),
    ] {
        assert_eq!(advanced("20", "pods", &events).await, want, "{events}");
    }
}

#[tokio::test(start_paused = true)]
async fn revisions_that_decrease_or_are_no_numbers_prove_nothing() {
    assert_eq!(advanced("10", "pods", "").await, Ok(Vec::new()));
    for now in ["9", "x"] {
        let why = advanced(now, "pods", &bookmark(20)).await.expect_err(now);
        assert!(why.ends_with("not show that it has all changes"), "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_is_deleted_although_no_earlier_event_has_shown_it() {
    let block = json!({"metadata": {"name": "10-0-0-0-30", "uid": "u"}, "spec": empty_block()});
    let gone = RowEvent::Gone("10.0.0.0/30".parse().expect("a block"));
    let updates = advanced("20", "ipamblocks", &event("DELETED", 20, block)).await;
    assert_eq!(updates, Ok(vec![Update::Block(gone)]));
}

#[tokio::test(start_paused = true)]
async fn an_affinity_exists_until_it_is_marked_as_deleted() {
    let changed = |revision, deleted: bool| {
        let spec = json!({"state": "confirmed", "node": "n", "cidr": "10.0.0.0/30",
            "deleted": deleted});
        event("MODIFIED", revision, row("n-10-0-0-0-30", &spec))
    };
    let events = changed(11, false) + &changed(20, true);
    let updates = advanced("20", "blockaffinities", &events).await;
    let Ok(
        [
            Update::Affinity(RowEvent::Put(put)),
            Update::Affinity(RowEvent::Gone(gone)),
        ],
    ) = updates.as_deref()
    else {
        panic!("{updates:?}")
    };
    assert_eq!((put.key.0.name(), &put.key), ("n", gone));
}

#[tokio::test(start_paused = true)]
async fn settings_and_undecodable_objects_need_a_read() {
    let bad = json!({"metadata": {"name": "default"}, "spec": 7});
    for (plural, why) in [
        ("pods", "one of the pods cannot be decoded"),
        ("ipamblocks", "one of the blocks cannot be decoded"),
        ("ippools", "the pools changed"),
        ("ipamconfigurations", "the configuration changed"),
        ("clusterinformations", "the cluster information changed"),
    ] {
        let events = event("MODIFIED", 20, bad.clone());
        assert_eq!(advanced("20", plural, &events).await, Err(why.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_watch_ends_at_the_time_limit() {
    let mut server = Server::new();
    let store = server.store();
    let mut position = Position(vec![KindPosition {
        kind: ResourceKind::Pod,
        revision: Some(10),
    }]);
    let done = server.during(position.advance(&store, LIMIT), |request| {
        if request.what.contains("watch=1") {
            return (200, bookmark(19));
        }
        (200, page("20", "", &[]))
    });
    assert!(matches!(done.await, Err(Gap::Slow)));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_watched_or_awaited_once_the_revision_is_reached() {
    let mut server = Server::new();
    let store = server.store();
    let mut position = Position(vec![KindPosition {
        kind: ResourceKind::Pod,
        revision: Some(10),
    }]);
    let list = (200, page("20", "", &[]));
    for answers in [vec![list.clone(), (200, bookmark(20))], vec![list]] {
        let count = answers.len();
        let advance = position.advance(&store, LIMIT);
        let (updates, requests) = server.answering(answers, advance).await;
        assert_eq!((updates.ok(), requests.len()), (Some(Vec::new()), count));
    }
}
