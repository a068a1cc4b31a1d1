//! Watches of single kinds on a real API server, with injected failures.

use std::pin::Pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use http::Method;
use ipam::model::{Handle, HandleKind};
use ipam::store::{Row, Table};
use ipam::{HandleId, StoreError};
use ipam_client::{Content, FeedEvent, KindWatcher, KubeStore, Shape, Timings};
use ipam_objects::ApiGroup;
use ipam_objects::facts::CoreObject;
use ipam_tests::control_plane::{ControlPlane, create, get, replace};
use ipam_tests::lab::cidr;
use ipam_tests::proxy::{Proxied, Spoil};
use serde::Deserialize as _;
use serde_json::{Value, json};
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
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn relists_after_an_expired_revision() {
    let cluster = Proxied::start().await;
    created(&cluster, "a").await;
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
    cluster.proxy.spoil(
        Method::GET,
        "watch=1&allowWatchBookmarks=true&resourceVersion=",
        Spoil::Rubbish,
    );
    let mut events = feed(&cluster, HANDLES);
    assert_eq!(
        words(&mut events, 5).await,
        ["put a", "synced", "not synced", "put a", "synced"]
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

/// Returns a pod and a node with all fields that are read, each with the path that creates it.
fn pod_and_node() -> [(&'static str, &'static str, Value); 2] {
    let metadata = json!({"name": "a", "labels": {"zone": "b"}, "annotations": {"c": "ä\n"},
        "finalizers": ["example.test/hold"],
        "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": "d", "uid": "e"}]});
    let ended = json!({"terminated": {"exitCode": 1, "finishedAt": "2026-01-01T00:00:00Z"}});
    let status =
        |name: &str, state: Value| json!({"name": name, "state": state, "lastState": ended});
    let (running, waiting) = (json!({"running": {}}), json!({"waiting": {}}));
    let pod = json!({"metadata": metadata,
        "spec": {"nodeName": "n", "hostNetwork": true, "containers": [{"name": "x", "image": "x"}]},
        "status": {"phase": "Running", "podIP": "10.0.0.1",
            "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}],
            "containerStatuses": [status("x", running.clone())],
            "initContainerStatuses": [status("y", waiting.clone())],
            "ephemeralContainerStatuses": [status("z", waiting), status("zz", running)]}});
    let node = json!({"metadata": metadata,
        "spec": {"podCIDR": "10.1.0.0/24", "podCIDRs": ["10.1.0.0/24", "fd01::/64"],
            "taints": [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]},
        "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}});
    [
        ("/api/v1/pods", "/api/v1/namespaces/default/pods", pod),
        ("/api/v1/nodes", "/api/v1/nodes", node),
    ]
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn protobuf_of_a_real_server_gives_the_same_fields_as_its_json() {
    let plane = ControlPlane::start(ApiGroup::V3).await;
    let client = plane.client().await;
    let store = KubeStore::new(plane.connection().await, ApiGroup::V3);
    for (all, path, object) in pod_and_node() {
        let own = format!("{path}/a");
        let mut stored = create(&client, path, &object).await;
        stored["status"] = object["status"].clone();
        replace(&client, &format!("{own}/status"), &stored).await;
        let watcher = KindWatcher::new(store.clone(), "Object", all, Shape::Core);
        let mut events: Events = Box::pin(watcher.events());
        for is_listed in [true, false] {
            let event = timeout(Duration::from_secs(30), events.next()).await;
            let Ok(Some(FeedEvent::Put(_, Content::Core(found)))) = event else {
                panic!("{event:?}")
            };
            let json: Value = client.request(get(&own)).await.expect("read");
            let mut wanted = CoreObject::deserialize(json).expect("decodes");
            // Only JSON names the kind, and the names are reported separately.
            (wanted.api_version, wanted.kind) = (None, None);
            let names = wanted.metadata.as_mut().expect("metadata");
            (names.name, names.namespace, names.resource_version) = (None, None, None);
            assert_eq!(format!("{found:#?}"), format!("{wanted:#?}"));
            if is_listed {
                assert_eq!(next(&mut events).await, "synced");
                // The finalizer keeps the object, with a deletion timestamp.
                ipam_tests::control_plane::remove(&client, &own).await;
            }
        }
    }
}
