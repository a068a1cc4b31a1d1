//! A watch stays synced on healthy control planes that offer less than the newest. The timers are
//! shortened; `tests/long/matrix` runs the operator with its own.

use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use http::Method;
use ipam_client::{Access, Connection, FeedEvent, KindWatcher, KubeStore, Shape, Timings};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, Versions, remove};
use ipam_tests::proxy::{Proxied, Spoil};
use tokio::time::timeout;

const POOLS: &str = "/apis/crd.projectcalico.org/v1/ippools";
const SILENCE: Duration = Duration::from_secs(18);
const GIVE_UP: Duration = Duration::from_secs(60);

async fn watch(access: Access, path: &'static str) -> impl Stream<Item = String> {
    let timings = Timings {
        pace: Duration::from_millis(100),
        pause: Duration::from_secs(3),
        silence: SILENCE,
        unserved: Duration::from_millis(200),
        ..Timings::default()
    };
    let connection = Connection::new(access).await.expect("a client");
    let store = KubeStore::new(connection, ApiGroup::V1);
    let events = KindWatcher::with_timings(store, "IPPool", path, Shape::Row, timings).events();
    events.map(|event| match event {
        FeedEvent::Put((_, name), _) => format!("put {name}"),
        FeedEvent::Gone((_, name)) => format!("gone {name}"),
        other => format!("{other:?}"),
    })
}

/// The watch becomes synced, reports nothing for the time `quiet`, and then the next change.
async fn follows(plane: &ControlPlane, access: Access, quiet: Duration) {
    let mut events = pin!(watch(access, POOLS).await);
    let mut next = async |limit| timeout(limit, events.next()).await.ok().flatten();
    assert_eq!(next(GIVE_UP).await.as_deref(), Some("put small"));
    assert_eq!(next(GIVE_UP).await.as_deref(), Some("Synced"));
    assert_eq!(next(quiet).await, None);
    remove(&plane.client().await, &format!("{POOLS}/small")).await;
    assert_eq!(next(GIVE_UP).await.as_deref(), Some("gone small"));
}

async fn filled(old_etcd: bool, flags: &[&str]) -> ControlPlane {
    let versions = Versions {
        kubernetes: None,
        old_etcd,
    };
    let plane = versions.start(flags).await;
    plane.fill("tests/data/small-cluster.yaml").await;
    plane
}

/// The API server accepts a streaming list, and refuses it within the stream.
#[tokio::test]
#[ignore = "run by tests/long/variants"]
async fn a_watch_becomes_synced_on_an_old_etcd() {
    let plane = filled(true, &[]).await;
    follows(&plane, plane.access(), Duration::from_secs(1)).await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_quiet_watch_stays_synced_without_bookmarks() {
    let plane = filled(false, &["--watch-cache=false"]).await;
    follows(&plane, plane.access(), SILENCE * 3 / 2).await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_quiet_watch_stays_synced_behind_a_load_balancer() {
    let plane = filled(false, &[]).await;
    // 50 s, shortened like the other timers.
    let idle = SILENCE.mul_f64(50.0 / Timings::default().silence.as_secs_f64());
    let balancer = plane.balancer(&plane.access(), idle).await;
    follows(&plane, balancer.access.clone(), SILENCE * 3 / 2).await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_kind_that_is_not_served_stays_so_while_the_server_is_busy() {
    let cluster = Proxied::start().await;
    let mut events = pin!(watch(cluster.proxy.access(), "/apis/nowhere.test/v1/things").await);
    let mut next = async |limit| timeout(limit, events.next()).await.ok().flatten();
    assert_eq!(next(GIVE_UP).await.as_deref(), Some("NotServed"));
    for code in [429, 404, 429, 404] {
        (cluster.proxy).spoil(Method::GET, "things", Spoil::Answer(code));
    }
    for _ in 0..GIVE_UP.as_secs() {
        let event = next(Duration::from_secs(1)).await;
        assert_eq!(event.filter(|event| event != "NotServed"), None);
        if cluster.proxy.done() {
            return;
        }
    }
    panic!("the kind was not requested again");
}
