//! Tests that independent tasks do not block each other: probes, queries, leader election, watches,
//! passes and audits.

use std::collections::VecDeque;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use futures::FutureExt as _;
use ipam::model::{BlockKind, HandleKind};
use ipam::store::Kind as _;
use ipam::{Ipam, MemStore, MonotonicClock};
use ipam_accounting::facts::{Lookup, PodFacts};
use ipam_client::{Access, Connection, Invalidated};
use ipam_metrics::Samples;
use ipam_objects::Update;
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_operator::clocks::RealClocks;
use ipam_operator::config::file::FollowedConfig;
use ipam_operator::config::{LeaseSettings, OperatorConfig, Overrides};
use ipam_operator::execute::recheck::{NoRecheck, Recheck};
use ipam_operator::http::serve::while_served;
use ipam_operator::leadership::Leadership;
use ipam_operator::observe::status::Status;
use ipam_operator::operator::Operator;
use ipam_operator::operator::cluster::elect;
use ipam_operator::operator::context::RunContext;
use ipam_operator::state::sources::{MemFeed, UpdateSource};
use ipam_operator::state::view::View;
use ipam_operator::threads::spawn_with_runtime;
use ipam_tests::control_plane::free_ports;
use ipam_tests::faulty::Faulty;
use ipam_tests::script::World;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// Timeout that is longer than anything in these tests takes, but short enough to end a test that
/// hangs.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// A leak of a departed node, which is due at once, and two addresses that must be kept.
const CLUSTER: &str = "node a\npool p 10.0.0.0/24\n\
    block 10.0.0.0/30 a .0=h0:ns/p0@a .1=h1:ns/p1@a\n\
    pod ns/p0 on a ips 10.0.0.0\npod ns/p1 on a ips 10.0.0.1\n\
    block 10.0.0.8/30 gone .0=h8:ns/p8@gone";

/// A recheck whose first query calls a function, which may block the thread of the pass or change
/// the cluster.
pub(super) struct OnFirstQuery<F>(Mutex<Option<F>>);

impl<F: FnOnce() + Send> Recheck for OnFirstQuery<F> {
    async fn pod(&self, _: &str, _: &str) -> Option<Lookup<PodFacts<String>>> {
        if let Some(first) = self.0.lock().expect("not poisoned").take() {
            first();
        }
        None
    }
}

pub(super) fn on_first_query<F: FnOnce() + Send>(first: F) -> OnFirstQuery<F> {
    OnFirstQuery(Mutex::new(Some(first)))
}

/// Creates an in-memory cluster and an operator with the given configuration.
pub(super) fn cluster(script: &str, config: &OperatorConfig) -> (MemStore, MemFeed, Operator) {
    let mut world = World::default();
    world.say(script).expect("valid");
    let mut operator = Operator::new(std::mem::take(&mut world.operator.view), config);
    operator.ledger.observed = world.operator.ledger.observed;
    (world.store.clone(), MemFeed::new(&world.store), operator)
}

/// Returns the allocated addresses.
pub(super) fn allocated(store: &MemStore) -> Vec<IpAddr> {
    store
        .rows::<BlockKind>()
        .iter()
        .flat_map(|row| row.value.in_use())
        .collect()
}

/// Returns an address with a port that is currently free.
fn free_port() -> String {
    format!("127.0.0.1:{}", free_ports()[0])
}

/// Sends a GET request that must be answered in time; returns the head and the body of the
/// response.
fn get(address: &str, path: &str) -> (String, String) {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(20)))?;
        write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    let answer = ask().unwrap_or_else(|e| panic!("{path} was not answered: {e}"));
    let (head, body) = answer.split_once("\r\n\r\n").expect("an answer");
    (head.to_owned(), body.to_owned())
}

/// Repeats a request until a line of the response matches.
pub(super) fn until(address: &str, path: &str, like: impl Fn(&str) -> bool) {
    let start = MonotonicClock::start();
    loop {
        let (_, body) = get(address, path);
        if body.lines().any(&like) {
            return;
        }
        assert!(
            start.elapsed() < TIMEOUT,
            "timeout, last response of {path}: {body}"
        );
    }
}

pub(super) fn context(
    config: OperatorConfig,
    leadership: Leadership,
    clocks: RealClocks,
) -> RunContext {
    let (configured, _) = FollowedConfig::first(Overrides::default(), None, clocks.both().wall)
        .expect("the defaults are valid");
    RunContext::new(
        clocks,
        (configured, config),
        leadership,
        mpsc::channel(1).0,
        false,
        Box::new(|_| {}),
    )
}

pub(super) fn test_config() -> OperatorConfig {
    OperatorConfig {
        listen: free_port(),
        admin_listen: free_port(),
        ..OperatorConfig::default()
    }
}

/// An API server with a single Lease, which reports each write.
#[derive(Clone)]
struct LeaseApi {
    object: Arc<Mutex<Option<Value>>>,
    written: Sender<()>,
}

fn merge(into: &mut Value, patch: Value) {
    match (into, patch) {
        (Value::Object(into), Value::Object(patch)) => patch
            .into_iter()
            .for_each(|(k, v)| merge(into.entry(k).or_insert(Value::Null), v)),
        (into, patch) => *into = patch,
    }
}

async fn answer(State(api): State<LeaseApi>, method: Method, uri: Uri, body: Bytes) -> Response {
    let mut object = api.object.lock().expect("not poisoned");
    let json =
        |value: Value| ([("content-type", "application/json")], value.to_string()).into_response();
    if method == Method::GET && uri.query().is_some_and(|q| q.contains("watch=")) {
        return Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>())
            .into_response();
    }
    if method == Method::GET && uri.path().ends_with("/leases") {
        let items: Vec<Value> = object.iter().cloned().collect();
        return json(
            json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "LeaseList", "metadata": {
                "resourceVersion": "1" }, "items": items }),
        );
    }
    if method == Method::GET {
        let missing = json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure",
            "reason": "NotFound", "message": "", "code": 404 });
        return object.clone().map_or_else(
            || (StatusCode::NOT_FOUND, json(missing)).into_response(),
            json,
        );
    }
    let sent: Value = serde_json::from_slice(&body).expect("JSON");
    let mut new = if method == Method::PATCH {
        object.clone().unwrap_or_else(|| json!({}))
    } else {
        json!({})
    };
    merge(&mut new, sent);
    let version = object
        .as_ref()
        .and_then(|o| {
            o["metadata"]["resourceVersion"]
                .as_str()?
                .parse::<u64>()
                .ok()
        })
        .unwrap_or(0)
        + 1;
    merge(
        &mut new,
        json!({ "metadata": { "resourceVersion": version.to_string(), "name": "lease",
            "namespace": "ops", "uid": "u" } }),
    );
    *object = Some(new.clone());
    api.written.send(()).unwrap_or_default();
    json(new)
}

/// Writes a kubeconfig for a server without authentication.
fn kubeconfig(folder: &tempfile::TempDir, address: &str) -> Access {
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{ "name": "test", "cluster": { "server": format!("http://{address}") } }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "none" } }],
        "users": [{ "name": "none", "user": {} }],
    });
    let path = folder.path().join("kubeconfig");
    std::fs::write(&path, config.to_string()).expect("written");
    Access {
        kubeconfig: Some(path),
        context: None,
    }
}

/// Checks the process while the pass is blocked: requests every probe, and waits for two renewals
/// of the Lease.
fn check_while_blocked(config: &OperatorConfig, renewed: &Receiver<()>) {
    let (_, health) = get(&config.listen, "/healthz");
    assert!(
        health.starts_with("ok\nstep=executing running_for="),
        "{health}"
    );
    assert!(!get(&config.listen, "/readyz").1.is_empty());
    assert!(get(&config.listen, "/metrics").1.contains("process_"));
    renewed.try_iter().for_each(drop);
    for _ in 0..2 {
        renewed.recv_timeout(TIMEOUT).expect("the Lease is renewed");
    }
}

/// A pass blocks its thread, and a task blocks the only worker of the runtime, like a watch that
/// decodes for a long time.
#[test]
fn blocked_threads_do_not_delay_probes_and_lease_renewals() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let (folder, config, clocks) = (
        tempfile::tempdir().expect("a folder"),
        test_config(),
        RealClocks::starting_at(None),
    );
    let (written, renewed) = channel();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("set");
    let access = kubeconfig(&folder, &listener.local_addr().expect("bound").to_string());
    let app = Router::new().fallback(answer).with_state(LeaseApi {
        object: Arc::default(),
        written,
    });
    let _api = spawn_with_runtime("api", move || async move {
        axum::serve(tokio::net::TcpListener::from_std(listener)?, app).await
    })
    .expect("starts");

    let lease = LeaseSettings {
        name: "lease".into(),
        namespace: "ops".into(),
        duration: Duration::from_secs(2),
        grace: Duration::from_secs(1),
    };
    let leadership = Leadership::of(&lease, clocks);
    let (entered, is_entered) = channel();
    let (release, released) = channel::<()>();
    let recheck = on_first_query(move || {
        entered.send(()).expect("receiver exists");
        released.recv_timeout(TIMEOUT).unwrap_or_default();
    });
    let (store, feed, operator) = cluster(CLUSTER, &config);
    let want = store.clone();
    let (stop, stopped) = oneshot::channel::<()>();
    let test =
        move |config: OperatorConfig, mut tasks: JoinSet<()>, workers: tokio::runtime::Handle| {
            is_entered
                .recv_timeout(TIMEOUT)
                .expect("a pass rechecks an address");
            let (busy, is_busy) = channel();
            let (free, freed) = channel::<()>();
            tasks.spawn_on(
                async move {
                    busy.send(()).expect("receiver exists");
                    freed.recv_timeout(TIMEOUT).unwrap_or_default();
                },
                &workers,
            );
            is_busy.recv_timeout(TIMEOUT).expect("the worker is busy");
            check_while_blocked(&config, &renewed);
            drop((free, release));
            until(&config.listen, "/metrics", |line| {
                line.starts_with("ipam_gc_reclamations_total{") && line.ends_with(" 1")
            });
            drop(stop);
        };
    runtime.block_on(async {
        let connection = Connection::new(access).await.expect("a connection");
        let (_over, ended) = oneshot::channel();
        let _election =
            elect(connection, lease, "me".into(), leadership.clone(), ended).expect("starts");
        let ipam = Ipam::new(store, clocks);
        let work = while_served(
            context(config.clone(), leadership, clocks),
            (operator, feed),
            async { drop(stopped.await) },
            async move |(operator, feed), context| {
                drop(operator.passes(&ipam, &recheck, feed, context).await)
            },
        );
        let workers = tokio::runtime::Handle::current();
        let test = tokio::task::spawn_blocking(move || test(config, JoinSet::new(), workers));
        let (ended, tested) = tokio::join!(work, test);
        tested.expect("the test succeeds");
        assert!(
            ended.expect("served").is_some(),
            "the main loop ended in time"
        );
    });
    assert_eq!(
        allocated(&want),
        ["10.0.0.0", "10.0.0.1"].map(|ip| ip.parse::<IpAddr>().expect("an address")),
        "only 10.0.0.8 was released"
    );
}

/// An audit blocks its thread in the middle of a list, as if decoding took a long time.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn running_audit_does_not_delay_probes_queries_and_passes() {
    let (config, clocks) = (test_config(), RealClocks::starting_at(None));
    let (store, feed, operator) = cluster(CLUSTER, &config);
    let faulty = Faulty::new(store.clone());
    let (entered, is_entered) = channel();
    let (release, released) = channel();
    faulty.block_reading(HandleKind::NAME.into(), entered, released);
    let (stop, stopped) = oneshot::channel::<()>();
    let test = {
        let config = config.clone();
        move || {
            is_entered
                .recv_timeout(TIMEOUT)
                .expect("an audit lists handles");
            until(&config.listen, "/healthz", |line| {
                line.starts_with("step=waiting")
            });
            let (head, text) = get(&config.admin_listen, "/explain?ip=10.0.0.1");
            assert!(
                head.contains("200") && text.contains("in-use"),
                "{head} {text}"
            );
            assert!(
                !get(&config.listen, "/metrics").1.contains("last_audit"),
                "the audit is still running"
            );
            drop(release);
            until(&config.listen, "/metrics", |line| {
                line.starts_with("ipam_findings_last_audit_timestamp_seconds ")
            });
            drop(stop);
        }
    };
    let ipam = Ipam::new(faulty, clocks);
    let work = while_served(
        context(config, Leadership::alone(clocks), clocks),
        (operator, feed),
        async { drop(stopped.await) },
        async move |(operator, feed), context| {
            drop(operator.passes(&ipam, &NoRecheck, feed, context).await)
        },
    );
    let (ended, tested) = tokio::join!(work, tokio::task::spawn_blocking(test));
    tested.expect("the test succeeds");
    assert!(ended.expect("served").is_some());
}

/// A feed that delivers many pods, a thousand per call.
struct ManyPods {
    left: u32,
    kinds: VecDeque<ResourceKind>,
    published: Arc<AtomicUsize>,
}

impl UpdateSource for ManyPods {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        let some = self.left.min(1000);
        for n in self.left - some..self.left {
            sink(Update::Pod(
                "ns".into(),
                format!("pod-{n}"),
                Lookup::Seen(PodFacts::default()),
            ));
        }
        self.left -= some;
        if self.left == 0 {
            self.kinds
                .drain(..)
                .for_each(|kind| sink(Update::Sync(kind, SyncState::Full)));
        }
        Ok(some > 0)
    }

    async fn ready(&mut self) {
        if self.left == 0 {
            std::future::pending::<()>().await;
        }
    }

    /// Called once per publication.
    fn samples(&self) -> Samples {
        self.published.fetch_add(1, Ordering::Relaxed);
        Samples::default()
    }
}

#[tokio::test]
async fn initial_sync_is_applied_before_planning_and_publishing() {
    let (config, clocks) = (test_config(), RealClocks::starting_at(None));
    let published = Arc::<AtomicUsize>::default();
    let mut source = ManyPods {
        left: 100_000,
        kinds: ResourceKind::ALL.into(),
        published: published.clone(),
    };
    let mut context = context(config.clone(), Leadership::alone(clocks), clocks);
    let mut operator = Operator::new(View::live(), &config);
    let ipam = Ipam::new(MemStore::new(), clocks);
    let (status, stop) = (context.observer.status.clone(), context.stop.clone());
    let synced = async {
        let synced = || {
            status.report().is_some_and(|r| {
                !r.kinds.is_empty() && r.kinds.iter().all(|(_, why)| why.is_none())
            })
        };
        super::chart::until("the caches are synced", async || synced()).await;
        status.stop();
        stop.notify_one();
    };
    let start = clocks.both().steady;
    tokio::join!(
        operator.passes(&ipam, &NoRecheck, &mut source, &mut context),
        synced
    );
    let took = clocks.both().steady - start;
    ipam_tests::say(format_args!("100 000 pods were applied in {took}"));
    assert_eq!(
        operator
            .view
            .cache
            .pod_id("ns", "pod-0")
            .map(|id| operator.view.cache.pod_text(id)),
        Some("ns/pod-0")
    );
    let published = published.load(Ordering::Relaxed);
    assert!(
        published < 10,
        "published {published} times during the initial sync"
    );
}

/// A feed of an empty cluster that always has another update.
struct EndlessFeed {
    kinds: VecDeque<ResourceKind>,
    published: Arc<AtomicUsize>,
}

impl UpdateSource for EndlessFeed {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        self.kinds
            .drain(..)
            .for_each(|kind| sink(Update::Sync(kind, SyncState::Full)));
        Ok(true)
    }

    async fn ready(&mut self) {}

    /// Called once per publication.
    fn samples(&self) -> Samples {
        self.published.fetch_add(1, Ordering::Relaxed);
        Samples::default()
    }
}

/// Sends queries so that the next one is always waiting when one is answered. Returns whether the
/// main loop publishes five times in the meantime.
fn ask_continuously(status: &Status, published: &AtomicUsize) -> bool {
    let (answering, is_answering) = channel();
    let (asked, is_asked) = channel();
    let is_asked = Arc::new(Mutex::new(is_asked));
    let (start, mut open) = (MonotonicClock::start(), Vec::new());
    while published.load(Ordering::Relaxed) < 5 {
        let (answering, is_asked) = (answering.clone(), is_asked.clone());
        let mut question = Box::pin(status.ask(move |_| {
            answering.send(()).unwrap_or_default();
            is_asked
                .lock()
                .expect("not poisoned")
                .recv_timeout(TIMEOUT)
                .unwrap_or_default();
        }));
        assert!(
            (&mut question).now_or_never().is_none(),
            "the query is pending"
        );
        if !open.is_empty() {
            asked
                .send(())
                .expect("the previous query waits for this signal");
        }
        open.push(question);
        if start.elapsed() > TIMEOUT || is_answering.recv_timeout(TIMEOUT).is_err() {
            return false;
        }
    }
    true
}

#[tokio::test(flavor = "multi_thread")]
async fn continuous_queries_do_not_block_the_main_loop() {
    let (config, clocks) = (test_config(), RealClocks::starting_at(None));
    let published = Arc::<AtomicUsize>::default();
    let mut source = EndlessFeed {
        kinds: ResourceKind::ALL.into(),
        published: published.clone(),
    };
    let mut context = context(config.clone(), Leadership::alone(clocks), clocks);
    let mut operator = Operator::new(View::live(), &config);
    let ipam = Ipam::new(MemStore::new(), clocks);
    let (status, stop) = (context.observer.status.clone(), context.stop.clone());
    let asker = tokio::task::spawn_blocking(move || {
        let not_blocked = ask_continuously(&status, &published);
        status.stop();
        stop.notify_one();
        not_blocked
    });
    operator
        .passes(&ipam, &NoRecheck, &mut source, &mut context)
        .await;
    assert!(
        asker.await.expect("asked"),
        "the main loop only answered queries"
    );
}
