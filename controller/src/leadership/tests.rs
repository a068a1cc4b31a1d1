//! Tests the requests of leader election against a small API server that can stop responding.

use std::sync::{Mutex, PoisonError};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, future, stream};
use ipam_tests::speed::assert_within;
use serde_json::{Value, json};

use super::*;
use crate::testing::{self, Log};

/// Behaviour of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Serve,
    /// Accepts requests and never answers.
    Silent,
    /// Executes requests, and stops in the middle of the response.
    Truncate,
    /// Answers every request with this status.
    Refuse(u16),
    /// Answers writes with this status, and serves reads.
    RefuseWrites(u16),
    /// Answers with a plain 404, as a proxy without a backend does.
    Unrouted,
}

#[derive(Default)]
struct Inner {
    lease: Option<Value>,
    version: u64,
    mode: Option<Mode>,
    /// Methods of the received requests.
    calls: Vec<Method>,
    /// The only accepted token; `None`: no authentication.
    token: Option<&'static str>,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Inner>>);

impl Shared {
    fn with<T>(&self, look: impl FnOnce(&mut Inner) -> T) -> T {
        look(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn store(&self, mut lease: Value) -> Value {
        self.with(|inner| {
            inner.version += 1;
            lease["metadata"]["resourceVersion"] = inner.version.to_string().into();
            inner.lease = Some(lease.clone());
            lease
        })
    }

    fn spec(&self) -> Value {
        self.with(|inner| {
            inner
                .lease
                .as_ref()
                .map_or(Value::Null, |lease| lease["spec"].clone())
        })
    }

    fn set(&self, mode: Mode) {
        self.with(|inner| inner.mode = Some(mode));
    }

    fn answer(&self, method: &Method, body: &[u8]) -> Result<Value, StatusCode> {
        let stored = self.with(|inner| inner.lease.clone());
        if *method == Method::GET {
            return stored.ok_or(StatusCode::NOT_FOUND);
        }
        let mut sent: Value = serde_json::from_slice(body).expect("JSON");
        let meta = |lease: &Value, field: &str| lease["metadata"][field].clone();
        match stored {
            None if *method == Method::POST => {
                sent["metadata"]["uid"] =
                    format!("uid-{}", self.with(|inner| inner.version)).into();
                Ok(self.store(sent))
            }
            Some(stored)
                if *method == Method::PUT
                    && ["uid", "resourceVersion"]
                        .iter()
                        .all(|f| meta(&stored, f) == meta(&sent, f)) =>
            {
                Ok(self.store(sent))
            }
            _ => Err(StatusCode::CONFLICT),
        }
    }
}

async fn serve(
    State(shared): State<Shared>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    shared.with(|inner| inner.calls.push(method.clone()));
    let mut mode = shared.with(|inner| inner.mode).unwrap_or(Mode::Serve);
    let given = headers
        .get(header::AUTHORIZATION)
        .and_then(|h| h.to_str().ok()?.strip_prefix("Bearer "));
    if shared
        .with(|inner| inner.token)
        .is_some_and(|token| given != Some(token))
    {
        mode = Mode::Refuse(401);
    }
    if mode == Mode::Silent {
        return future::pending().await;
    }
    let answer = match mode {
        Mode::Unrouted => return (StatusCode::NOT_FOUND, "no route").into_response(),
        Mode::RefuseWrites(code) if method != Method::GET => {
            Err(StatusCode::from_u16(code).expect("a status"))
        }
        Mode::Refuse(code) => Err(StatusCode::from_u16(code).expect("a status")),
        _ if uri
            .query()
            .is_some_and(|query| query.contains("dryRun=All")) =>
        {
            shared.answer(&Method::GET, &body)
        }
        _ => shared.answer(&method, &body),
    };
    match answer {
        Ok(lease) if mode == Mode::Truncate => {
            let half = lease.to_string().into_bytes()[..20].to_vec();
            Response::new(Body::from_stream(
                stream::iter([Ok::<_, std::io::Error>(half)]).chain(stream::pending()),
            ))
        }
        Ok(lease) => lease.to_string().into_response(),
        Err(code) => {
            let reason = if code == StatusCode::NOT_FOUND {
                "NotFound"
            } else {
                "Conflict"
            };
            let status = json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure",
                "code": code.as_u16(), "reason": reason, "message": "no" });
            (code, status.to_string()).into_response()
        }
    }
}

/// A server with a Lease.
struct Server {
    shared: Shared,
    server: testing::Server,
}

impl Server {
    async fn start() -> Self {
        Self::start_with(testing::Server::start).await
    }

    async fn start_with(start: impl AsyncFnOnce(Router) -> testing::Server) -> Self {
        let shared = Shared::default();
        let server = start(Router::new().fallback(serve).with_state(shared.clone())).await;
        Self { shared, server }
    }

    /// Starts a replica, which takes part in the election until `stop` is notified or the server
    /// ends.
    async fn replica(&mut self, name: &str, stop: Arc<Notify>) -> (Leadership, Connection) {
        let (leadership, connection) = self.busy_replica(name, stop).await;
        leadership.work_ended();
        (leadership, connection)
    }

    /// Starts a replica whose work has not ended when the replica is stopped.
    async fn busy_replica(&mut self, name: &str, stop: Arc<Notify>) -> (Leadership, Connection) {
        let connection = self.server.connection().await;
        let lease = LeaseSettings {
            name: "l".into(),
            namespace: "ops".into(),
            duration: Duration::from_secs(3),
            grace: Duration::from_secs(1),
        };
        let leadership = Leadership::of(&lease, RealClocks::starting_at(None));
        let c = connection.clone();
        let l = leadership.clone();
        let identity = name.to_owned();
        self.server
            .tasks
            .spawn(async move { hold(c, lease, identity, l, stop.notified()).await });
        (leadership, connection)
    }

    /// Stores a Lease without a holder, as a replica leaves it on a clean shutdown.
    fn store_free_lease(&self) {
        let meta = json!({ "name": "l", "namespace": "ops", "uid": "u", "annotations": {
            "kept": "yes" } });
        let spec = json!({ "leaseTransitions": 6, "leaseDurationSeconds": 1, "strategy": "kept" });
        self.shared.store(
            json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": meta, "spec": spec }),
        );
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let mut every = tokio::time::interval(Duration::from_millis(10));
    for _ in 0..3000 {
        if holds() {
            return;
        }
        every.tick().await;
    }
    panic!("timeout after 30 s: {what}");
}

#[test]
fn identities_are_unique() {
    let names = [
        holder_identity("ipam-0"),
        holder_identity("ipam-0"),
        holder_identity(""),
        holder_identity(""),
    ];
    assert!(
        names
            .iter()
            .enumerate()
            .all(|(i, name)| !names[..i].contains(name)),
        "{names:?}"
    );
    assert!(
        names[0].starts_with("ipam-0_") && names[2].len() > 17,
        "{names:?}"
    );
}

#[test]
fn single_replica_is_always_active() {
    let lease = LeaseSettings {
        name: "l".into(),
        namespace: "n".into(),
        duration: Duration::from_secs(10),
        grace: Duration::from_secs(4),
    };
    let clocks = RealClocks::starting_at(None);
    assert!(Leadership::alone(clocks).active() && !Leadership::of(&lease, clocks).active());
}

/// Leadership expires by the clock, without any action of the main loop.
#[test]
fn leadership_expires_by_the_clock() {
    let leadership = Leadership::until(0);
    leadership.set_until(leadership.0.clock.elapsed() + Duration::from_secs(60));
    assert!(leadership.active());
    leadership.set_until(leadership.0.clock.elapsed());
    assert!(!leadership.active());
}

#[tokio::test]
async fn lease_is_acquired_renewed_and_released() {
    let log = Log::default();
    let _guard = log.install();
    let mut server = Server::start().await;
    server.store_free_lease();
    let stop = Arc::new(Notify::new());
    let (leadership, _) = server.replica("me", stop.clone()).await;
    until("the replica leads", || leadership.active()).await;
    let taken = server.shared.spec();
    assert_eq!(
        (
            &taken["holderIdentity"],
            &taken["leaseTransitions"],
            &taken["leaseDurationSeconds"]
        ),
        (&"me".into(), &7.into(), &3.into())
    );
    until("Lease renewed", || {
        server.shared.spec()["renewTime"] != taken["renewTime"]
    })
    .await;
    let renewed = server.shared.spec();
    assert_eq!(
        (&renewed["acquireTime"], &renewed["leaseTransitions"]),
        (&taken["acquireTime"], &7.into())
    );
    assert_eq!(renewed["strategy"], "kept", "unknown fields are preserved");
    stop.notify_one();
    until("the Lease is released", || {
        server.shared.spec()["holderIdentity"].is_null()
    })
    .await;
    assert!(!leadership.active());
    assert_eq!(
        server
            .shared
            .with(|i| i.lease.clone().expect("there")["metadata"]["annotations"]["kept"].clone()),
        "yes"
    );
    assert_eq!(
        (
            log.lines("acquired leadership").len(),
            log.lines("lost leadership").len()
        ),
        (1, 1)
    );
    assert!(
        log.text().contains("this process is shutting down"),
        "{}",
        log.text()
    );
    assert!(server.shared.with(|i| {
        i.calls
            .iter()
            .all(|m| [Method::GET, Method::PUT].contains(m))
    }));
}

/// The server accepts requests without answering, stops in the middle of a response, or refuses
/// requests. Leadership ends in time, the log names the reason, the silence is measured, and the
/// election continues when the server recovers.
#[tokio::test]
async fn leadership_ends_in_time_if_the_server_stops_responding() {
    for (mode, why) in [
        (Mode::Silent, "no response within"),
        (Mode::Truncate, "no response within"),
        (Mode::Refuse(403), "403"),
        (Mode::Unrouted, "404"),
    ] {
        let log = Log::default();
        let _guard = log.install();
        let mut server = Server::start().await;
        server.store_free_lease();
        let (leadership, connection) = server.replica("me", Arc::default()).await;
        until("the replica leads", || leadership.active()).await;
        server.shared.set(mode);
        let clock = MonotonicClock::start();
        until("leadership ends", || {
            // With the clock read first, a delay of this test cannot make the replica seem late.
            let took = clock.elapsed();
            let active = leadership.active();
            assert!(
                !active || took < Duration::from_secs(3),
                "{mode:?}: {took:?}, but a standby may take over after three seconds"
            );
            !active
        })
        .await;
        until("the change is logged", || {
            !log.lines("lost leadership").is_empty()
        })
        .await;
        assert!(
            log.lines("lost leadership")[0].contains("no renewal was confirmed"),
            "{}",
            log.text()
        );
        assert!(
            log.lines("step failed").iter().any(|l| l.contains(why)),
            "{mode:?}: {}",
            log.text()
        );
        let silence = || {
            connection
                .liveness()
                .silences()
                .into_iter()
                .find(|(d, _)| *d == Dependency::Lease)
                .expect("used")
                .1
        };
        if matches!(mode, Mode::Refuse(_)) {
            assert!(
                !server.shared.spec()["holderIdentity"].is_null(),
                "it still has a holder"
            );
        }
        until("the silence grows", || silence() > Duration::from_secs(2)).await;
        let calls = server.shared.with(|inner| inner.calls.len());
        until("requests continue", || {
            server.shared.with(|inner| inner.calls.len()) > calls + 3
        })
        .await;
        assert!(
            log.lines("step failed").len() <= 4,
            "only changes are logged: {}",
            log.text()
        );
        server.shared.set(Mode::Serve);
        until("the replica leads again", || leadership.active()).await;
        assert_eq!(log.lines("leader election recovered").len(), 1);
    }
}

#[tokio::test]
async fn shutdown_ends_in_time_if_the_server_does_not_respond() {
    let mut server = Server::start().await;
    server.store_free_lease();
    let stop = Arc::new(Notify::new());
    let (leadership, _) = server.replica("me", stop.clone()).await;
    until("the replica leads", || leadership.active()).await;
    server.shared.set(Mode::Silent);
    let clock = MonotonicClock::start();
    stop.notify_one();
    until("leadership ends at once", || !leadership.active()).await;
    // The server's task never ends, so the first task that ends is the replica.
    server
        .server
        .tasks
        .join_next()
        .await
        .expect("a task")
        .expect("no panic");
    let limit = RELEASE_TIMEOUT + Duration::from_secs(2);
    assert_within("shutdown", clock.elapsed(), limit);
}

/// Reads succeed and every write is refused, so the election makes no progress. The dependency
/// recovers when another replica becomes the leader, because a standby does not write.
#[tokio::test]
async fn refused_lease_writes_count_as_silence() {
    let log = Log::default();
    let _guard = log.install();
    let mut server = Server::start().await;
    server.store_free_lease();
    server.shared.set(Mode::RefuseWrites(403));
    let (leadership, connection) = server.replica("me", Arc::default()).await;
    let silence = || {
        connection
            .liveness()
            .silences()
            .into_iter()
            .find(|(d, _)| *d == Dependency::Lease)
            .map(|(_, s)| s)
    };
    until("the silence grows", || {
        silence() > Some(Duration::from_secs(2))
    })
    .await;
    assert!(!leadership.active());
    assert!(
        log.lines("leader election recovered").is_empty(),
        "{}",
        log.text()
    );
    assert_eq!(log.lines("step failed").len(), 1, "{}", log.text());
    let mut lease = server
        .shared
        .with(|inner| inner.lease.clone())
        .expect("there");
    lease["spec"]["holderIdentity"] = "other".into();
    lease["spec"]["leaseDurationSeconds"] = 60.into();
    server.shared.store(lease);
    until("a standby does not need to write", || {
        silence() == Some(Duration::ZERO)
    })
    .await;
    until("the change is logged", || {
        log.lines("leader election recovered").len() == 1
    })
    .await;
}

/// A write of the leader may still be in flight, so no other replica may start before the Lease
/// expires.
#[tokio::test]
async fn lease_is_left_to_expire_if_work_was_abandoned() {
    let log = Log::default();
    let _guard = log.install();
    let mut server = Server::start().await;
    server.store_free_lease();
    let stop = Arc::new(Notify::new());
    let (leadership, _) = server.busy_replica("me", stop.clone()).await;
    until("the replica leads", || leadership.active()).await;
    stop.notify_one();
    // The server's task never ends, so the first task that ends is the replica.
    server
        .server
        .tasks
        .join_next()
        .await
        .expect("a task")
        .expect("no panic");
    assert!(!leadership.active(), "leadership ends at once");
    assert_eq!(server.shared.spec()["holderIdentity"], "me");
    assert_eq!(
        log.lines("leaving the lease to expire").len(),
        1,
        "{}",
        log.text()
    );
}

/// One replica leads. After it stops, the standby takes over, but never while the first replica may
/// still act. A deleted Lease is created again.
#[tokio::test]
async fn standby_takes_over_in_time() {
    let mut server = Server::start().await;
    let stop = Arc::new(Notify::new());
    // The Lease does not exist. The replica that creates it waits, because the Lease may have been
    // deleted while another replica held it.
    let clock = MonotonicClock::start();
    let (one, _) = server.replica("one", stop.clone()).await;
    until("the Lease exists", || !server.shared.spec().is_null()).await;
    assert!(!one.active());
    until("the first leads", || one.active()).await;
    assert!(
        clock.elapsed() >= Duration::from_secs(3),
        "{:?}",
        clock.elapsed()
    );
    let (two, _) = server.replica("two", Arc::default()).await;
    until("the second reads", || {
        server
            .shared
            .with(|i| i.calls.iter().filter(|m| *m == Method::GET).count() > 5)
    })
    .await;
    assert!(!two.active());
    let clock = MonotonicClock::start();
    stop.notify_one();
    until("the second leads", || {
        assert!(!(one.active() && two.active()), "both replicas are active");
        two.active()
    })
    .await;
    assert_within("a clean hand-over", clock.elapsed(), Duration::from_secs(2));
    assert_eq!(server.shared.spec()["leaseTransitions"], 1);

    server.shared.with(|inner| inner.lease = None);
    until("the deletion is noticed", || !two.active()).await;
    until("the Lease is created again", || {
        two.active() && server.shared.spec()["holderIdentity"] == "two"
    })
    .await;
}

/// Two processes with the same identity do not take the writes of the other for their own.
#[tokio::test]
async fn second_process_with_the_same_identity_stays_standby() {
    let log = Log::default();
    let _guard = log.install();
    let mut server = Server::start().await;
    server.store_free_lease();
    let (one, _) = server.replica("same", Arc::default()).await;
    until("the first leads", || one.active()).await;
    let (two, _) = server.replica("same", Arc::default()).await;
    until("the second reads", || {
        server
            .shared
            .with(|i| i.calls.iter().filter(|m| *m == Method::GET).count() > 5)
    })
    .await;
    assert!(one.active() && !two.active());
    // Another process writes the Lease with the same identity, so the first replica loses it.
    let mut lease = server
        .shared
        .with(|inner| inner.lease.clone())
        .expect("there");
    lease["spec"]["leaseTransitions"] = 40.into();
    server.shared.store(lease);
    until("the change is logged", || {
        log.text()
            .contains("another process with the same identity")
    })
    .await;
}

/// Leader election has its own connection and must reload the credentials itself.
#[tokio::test]
async fn replaced_token_is_reloaded() {
    let mut server = Server::start_with(testing::Server::start_secure).await;
    server.server.set_token("old");
    server.shared.with(|inner| inner.token = Some("old"));
    let (leadership, _) = server.replica("a", Arc::default()).await;
    until("the replica leads", || leadership.active()).await;
    server.server.set_token("new");
    server.shared.with(|inner| inner.token = Some("new"));
    let before = server.shared.spec();
    until("Lease renewed", || {
        server.shared.spec()["renewTime"] != before["renewTime"]
    })
    .await;
    assert!(leadership.active());
}
