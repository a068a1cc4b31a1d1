//! Watches of single kinds on a real API server, with injected failures.

use std::pin::Pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use http::Method;
use ipam::model::{Handle, HandleKind};
use ipam::store::{Row, Table};
use ipam::{HandleId, StoreError};
use ipam_datastore::live::{Content, FeedEvent, KindWatcher, Shape, Timings};
use ipam_tests::lab::cidr;
use ipam_tests::proxy::{Proxied, Spoil};
use tokio::time::timeout;

const HANDLES: &str = "/apis/projectcalico.org/v3/ipamhandles";

type Events = Pin<Box<dyn Stream<Item = FeedEvent> + Send>>;

fn feed(cluster: &Proxied, path: &str) -> Events {
    // A constant backoff keeps the test short.
    let timings = Timings {
        pace: Duration::from_millis(500),
        pause: Duration::from_millis(500),
        ..Timings::default()
    };
    Box::pin(
        KindWatcher::with_timings(
            cluster.store.clone(),
            "IPAMHandle",
            path,
            Shape::Row,
            timings,
        )
        .events(),
    )
}

async fn created(cluster: &Proxied, name: &str) -> Row<HandleKind> {
    let value = Handle {
        id: name.into(),
        blocks: [(cidr("10.0.0.0/26"), 1)].into(),
    };
    Table::<HandleKind>::create(&cluster.direct, &HandleId::new(name), value)
        .await
        .expect("created")
}

/// Returns the next event as `put NAME`, `gone NAME`, `synced`, `not synced`, `not served` or
/// `went back`.
async fn next(feed: &mut Events) -> String {
    let event = timeout(Duration::from_secs(120), feed.next())
        .await
        .expect("in time")
        .expect("without end");
    match event {
        FeedEvent::Put((_, name), content) => {
            let Content::Row(object, _) = content else {
                panic!("not an object: {content:?}")
            };
            assert_eq!(object["metadata"]["name"], name.as_str());
            format!("put {name}")
        }
        FeedEvent::Gone((_, name)) => format!("gone {name}"),
        FeedEvent::Synced => "synced".into(),
        FeedEvent::NotSynced(_) => "not synced".into(),
        FeedEvent::NotServed => "not served".into(),
        FeedEvent::WentBack => "went back".into(),
    }
}

async fn words(feed: &mut Events, n: usize) -> Vec<String> {
    let mut words = Vec::new();
    for _ in 0..n {
        words.push(next(feed).await);
    }
    words
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn reports_all_objects_and_then_every_change() {
    let cluster = Proxied::start().await;
    created(&cluster, "a").await;
    let mut events = feed(&cluster, HANDLES);
    assert_eq!(words(&mut events, 2).await, ["put a", "synced"]);
    let b = created(&cluster, "b").await;
    let changed = Handle {
        blocks: [(cidr("10.0.0.0/26"), 2)].into(),
        ..b.value.clone()
    };
    let b = Table::<HandleKind>::update(
        &cluster.direct,
        Row {
            value: changed,
            ..b
        },
    )
    .await
    .expect("updated");
    assert_eq!(
        Table::<HandleKind>::delete(&cluster.direct, &b).await,
        Ok(())
    );
    assert_eq!(words(&mut events, 3).await, ["put b", "put b", "gone b"]);
    assert!(
        cluster
            .proxy
            .seen()
            .iter()
            .any(|r| r.contains("sendInitialEvents=true"))
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn relists_after_an_expired_revision_without_streaming_lists() {
    let cluster = Proxied::start().await;
    // No streaming lists: a paged list, then a watch from the revision of the list, which has
    // expired.
    created(&cluster, "a").await;
    cluster
        .proxy
        .spoil(Method::GET, "sendInitialEvents", Spoil::Answer(422));
    cluster.proxy.spoil(
        Method::GET,
        "watch=1&allowWatchBookmarks=true&resourceVersion=",
        Spoil::Event(410),
    );
    let mut events = feed(&cluster, HANDLES);
    assert_eq!(words(&mut events, 2).await, ["put a", "synced"]);
    let a = Table::<HandleKind>::get(&cluster.direct, &HandleId::new("a"))
        .await
        .expect("read")
        .expect("found");
    assert_eq!(
        Table::<HandleKind>::delete(&cluster.direct, &a).await,
        Ok(())
    );
    created(&cluster, "b").await;
    // The relist reports objects that no longer exist as deleted.
    assert_eq!(
        words(&mut events, 4).await,
        ["not synced", "put b", "gone a", "synced"]
    );
    assert!(cluster.proxy.done());
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn misses_no_change_when_the_server_restarts() {
    let mut cluster = Proxied::start().await;
    created(&cluster, "a").await;
    let a = Table::<HandleKind>::get(&cluster.direct, &HandleId::new("a"))
        .await
        .expect("read")
        .expect("found");
    let mut events = feed(&cluster, HANDLES);
    assert_eq!(words(&mut events, 2).await, ["put a", "synced"]);
    cluster.plane.stop_server();
    cluster.plane.start_server();
    cluster.plane.ready().await;
    assert_eq!(
        Table::<HandleKind>::delete(&cluster.direct, &a).await,
        Ok(())
    );
    created(&cluster, "b").await;
    // Either the watch resumes or a relist follows; no change is missed.
    let mut seen = Vec::new();
    while !(seen.contains(&"gone a".to_owned()) && seen.contains(&"put b".to_owned())) {
        seen.push(next(&mut events).await);
    }
    let not_synced = seen.iter().filter(|w| *w == "not synced").count();
    let synced = seen.iter().filter(|w| *w == "synced").count();
    assert!(synced <= not_synced.min(1), "{seen:?}");
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn relists_after_five_consecutive_errors() {
    let cluster = Proxied::start().await;
    created(&cluster, "a").await;
    // The watch after the initial list fails each time it is started.
    cluster
        .proxy
        .spoil(Method::GET, "sendInitialEvents", Spoil::Answer(422));
    for _ in 0..5 {
        cluster.proxy.spoil(
            Method::GET,
            "watch=1&allowWatchBookmarks=true&resourceVersion=",
            Spoil::Event(500),
        );
    }
    let mut events = feed(&cluster, HANDLES);
    assert_eq!(
        words(&mut events, 5).await,
        ["put a", "synced", "not synced", "put a", "synced"]
    );
    assert!(cluster.proxy.done());
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn relists_after_an_invalid_event() {
    let cluster = Proxied::start().await;
    created(&cluster, "a").await;
    cluster
        .proxy
        .spoil(Method::GET, "sendInitialEvents", Spoil::Rubbish);
    cluster
        .proxy
        .spoil(Method::GET, "sendInitialEvents", Spoil::Answer(422));
    cluster.proxy.spoil(
        Method::GET,
        "watch=1&allowWatchBookmarks=true&resourceVersion=",
        Spoil::Rubbish,
    );
    let mut events = feed(&cluster, HANDLES);
    // During the initial list and later.
    assert_eq!(
        words(&mut events, 6).await,
        [
            "not synced",
            "put a",
            "synced",
            "not synced",
            "put a",
            "synced"
        ]
    );
    assert!(cluster.proxy.done());
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn distinguishes_kinds_that_are_not_served_from_forbidden_ones() {
    let cluster = Proxied::start().await;
    let mut events = feed(&cluster, "/apis/nowhere.test/v1/things");
    assert_eq!(next(&mut events).await, "not served");
    for _ in 0..6 {
        cluster
            .proxy
            .spoil(Method::GET, "ipamhandles", Spoil::Answer(403));
    }
    let mut events = feed(&cluster, HANDLES);
    assert_eq!(
        next(&mut events).await,
        "not synced",
        "403 does not mean that the kind is not served"
    );
    assert_eq!(
        next(&mut events).await,
        "synced",
        "retried until the list is allowed"
    );
    let nothing: Result<_, StoreError> =
        Table::<HandleKind>::get(&cluster.direct, &HandleId::new("a")).await;
    assert_eq!(nothing, Ok(None));
}
