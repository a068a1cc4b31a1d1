//! `drain` on a cluster in which a pod gets an address of the pool while it is read. The server is a
//! mock on loopback.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use axum::Router;
use http::Uri;
use ipam::MonotonicClock;
use ipam_tests::lab::cluster::Cluster;
use serde_json::Value;

use crate::drain::{Workloads as _, drained};
use crate::support::cluster::text;
use crate::support::served::{quiet, response, run_against};

/// Waits so that the lists that were requested at the same time are answered first.
#[expect(
    clippy::disallowed_methods,
    reason = "the server cannot know which other requests are on their way"
)]
async fn let_concurrent_lists_finish() {
    tokio::time::sleep(Duration::from_millis(300)).await;
}

/// Runs `drain` on a cluster in which a pod starts in the pool, just before a list of blocks for
/// whose number `starts` holds. Returns the remedies and the exit status.
async fn raced(
    before: Cluster,
    starts: impl Fn(usize) -> bool + Clone + Send + Sync + 'static,
) -> (Vec<String>, Option<i32>) {
    let state = Arc::new((before, AtomicUsize::new(0), AtomicBool::new(false)));
    let app = Router::new().fallback(move |uri: Uri| async move {
        let (before, lists, has_started) = &*state;
        if uri.path().ends_with("/ipamblocks") && starts(lists.fetch_add(1, SeqCst) + 1) {
            let_concurrent_lists_finish().await;
            has_started.store(true, SeqCst);
        }
        if has_started.load(SeqCst) {
            response(&drained().resident(), uri.path())
        } else {
            response(before, uri.path())
        }
    });
    let (out, err, code) = run_against(app, &["drain", "old", "-o", "json"]).await;
    let list: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{err}"));
    let items = list["items"].as_array().expect("a list").iter();
    (items.map(|r| text(&r["remedy"]).into()).collect(), code)
}

#[tokio::test]
async fn the_second_read_finds_a_new_pod_and_does_not_call_its_address_leaked() {
    assert_eq!(raced(quiet(), |_| false).await, (vec![], Some(0)));
    let found = raced(quiet(), |list| list == 2).await;
    assert_eq!(found, (vec!["no-controller".into()], Some(2)));
}

#[tokio::test]
async fn the_second_read_waits_for_an_assignment_that_may_be_under_way() {
    let clock = Arc::new(std::sync::OnceLock::new());
    let starts = move |_| clock.get_or_init(MonotonicClock::start).elapsed().as_secs() >= 3;
    let found = raced(drained().waiting("x", "a"), starts).await;
    assert_eq!(found, (vec!["no-controller".into()], Some(2)));
}
