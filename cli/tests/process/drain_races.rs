//! `drain` on a cluster in which a pod gets an address of the pool while it is read. The server is a
//! mock on loopback.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use axum::Router;
use http::{StatusCode, Uri};
use ipam::MonotonicClock;
use ipam_operator::http::ports::{PortLimits, serve};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::cluster::{Cluster, text};
use crate::drain::drained;
use crate::shell::{folder, run};

/// Returns the response of a server that has these objects.
pub fn response(cluster: &Cluster, path: &str) -> (StatusCode, String) {
    if path.starts_with("/apis/projectcalico.org") || path.contains("apiextensions") {
        let status = json!({"kind": "Status", "code": 404, "reason": "NotFound"});
        return (StatusCode::NOT_FOUND, status.to_string());
    }
    let is_listed = |object: &&Value| {
        let plural = format!("/{}s", text(&object["kind"]).to_lowercase());
        path.ends_with(&plural.replace("affinitys", "affinities"))
    };
    let mut items = Vec::from_iter(cluster.0.iter().filter(is_listed).cloned());
    for item in &mut items {
        item["metadata"]["resourceVersion"] = "1".into();
        item["metadata"]["uid"] = "1".into();
    }
    let list = json!({"metadata": {"resourceVersion": "1"}, "items": items});
    (StatusCode::OK, list.to_string())
}

/// Runs the program against a mock, and returns its output, its notes and its exit status.
pub async fn run_against(app: Router, args: &'static [&str]) -> (String, String, Option<i32>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let server = format!("http://{}", listener.local_addr().expect("bound"));
    let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": { "server": server }}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "users": [{"name": "u", "user": {}}]});
    let (_dir, path) = folder();
    let file = path.join("kubeconfig").display().to_string();
    std::fs::write(&file, config.to_string()).expect("written");
    let program = move || {
        let group = "--api-group=crd.projectcalico.org/v1";
        run(&[args, &[group, "--kubeconfig", &file]].concat())
    };
    tokio::select! {
        never = serve(listener, app, None, PortLimits::default()) => match never {},
        done = tokio::task::spawn_blocking(program) => done.expect("ends"),
    }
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
            // Lists that were requested at the same time are answered first.
            drop(timeout(Duration::from_millis(300), pending::<()>()).await);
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

/// A cluster in which no pod waits for an address.
pub fn quiet() -> Cluster {
    let mut cluster = drained();
    cluster.0.retain(|o| o["metadata"]["name"] != "elsewhere");
    cluster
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
