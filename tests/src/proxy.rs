//! A proxy in front of an API server that injects network faults.

mod altered;
mod overdue;

use std::collections::{BTreeMap, VecDeque};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::BodyExt as _;
use ipam::MonotonicClock;
use ipam_client::{Access, Connection, KubeStore};
use ipam_objects::ApiGroup;
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::http::tls::Certificate;
use kube::Client;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::{AbortHandle, JoinSet};

use self::altered::{earlier, with_invalid_objects};
pub use self::overdue::Overdue;
use crate::control_plane::ControlPlane;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Limits of the connections. The client of `kube` keeps idle connections open until the server closes
/// them, which an API server does after 90 s, and the proxy sooner. No test reaches the other limits.
const LIMITS: PortLimits = PortLimits {
    connections: 10_000,
    handshake: DAY,
    head: Duration::from_secs(5),
    age: DAY,
    last_request: DAY,
    head_size: 1 << 20,
};

/// Fault of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spoil {
    /// The request is executed, and the connection is cut in the middle of the response.
    CutAnswer,
    /// The request never arrives, and the connection is cut.
    CutRequest,
    /// The request is not executed, and is answered with this status.
    Answer(u16),
    /// The request is not answered, and is executed on [`Proxy::land`], after the client has given
    /// up.
    LandLate,
    /// A watch that sends an error event with this status, and ends.
    Event(u16),
    /// A watch that sends invalid data, and ends.
    Rubbish,
    /// A watch that is accepted, stays open and sends nothing.
    Silent,
    /// A watch that resumes a hundred revisions too early, and so repeats old events.
    OldEvents,
    /// A watch that resumes from this later revision, and so loses the events up to it.
    SkipTo(u64),
    /// The objects in the response have an invalid `spec`. Watches cannot resume, so that all
    /// objects are sent.
    InvalidObjects,
}

/// A fault of many requests, until it is removed.
#[derive(Clone, Copy, Debug)]
pub struct LastingFault {
    /// Returns whether the fault concerns requests with this method, path and query.
    pub concerns: fn(&Method, &str) -> bool,
    /// Number of these requests of which one fails. The first one fails.
    pub one_of: usize,
    /// The fault.
    pub spoil: Spoil,
}

/// Pending faults: method, part of the path, and fault.
type Plan = VecDeque<(Method, String, Spoil)>;

#[derive(Clone)]
struct Shared {
    client: Client,
    plan: Arc<Mutex<Plan>>,
    /// The lasting fault, and the number of requests that it has concerned.
    lasting: Arc<Mutex<(Option<LastingFault>, usize)>>,
    seen: Arc<Mutex<Vec<String>>>,
    late: Arc<Mutex<Vec<Request>>>,
    /// Token that clients must send; empty if they need none.
    token: Arc<Mutex<String>>,
    clock: MonotonicClock,
    /// Numbers of requests by second.
    rates: Arc<Mutex<BTreeMap<u64, u32>>>,
    /// Delay of each request, and the length of the longest chain of answered requests in which
    /// each has arrived after the answer to the one before.
    trips: Arc<Mutex<(Duration, u32)>>,
    overdue: Arc<OnceLock<overdue::Listener>>,
}

impl Shared {
    /// Records a request, and returns its fault.
    fn fault(&self, request: &Request, text: &str) -> Option<Spoil> {
        let method = request.method();
        lock(&self.seen).push(format!("{method} {text}"));
        let second = self.clock.elapsed().as_secs();
        *lock(&self.rates).entry(second).or_default() += 1;
        let token = lock(&self.token);
        let sent = request.headers().get(header::AUTHORIZATION);
        if !token.is_empty() && sent.is_none_or(|sent| *sent != format!("Bearer {token}")) {
            return Some(Spoil::Answer(401));
        }
        let mut plan = lock(&self.plan);
        let at = plan
            .iter()
            .position(|(of, path, _)| of == method && text.contains(path.as_str()));
        if let Some((_, _, how)) = at.and_then(|at| plan.remove(at)) {
            return Some(how);
        }
        let (lasting, concerned) = &mut *lock(&self.lasting);
        let fault = lasting.filter(|fault| (fault.concerns)(method, text))?;
        *concerned += 1;
        (*concerned % fault.one_of == 1 % fault.one_of).then_some(fault.spoil)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A running proxy, which stops when dropped.
pub struct Proxy {
    shared: Shared,
    dir: TempDir,
    listener: TcpListener,
    server: Mutex<Option<AbortHandle>>,
    limits: Mutex<PortLimits>,
}

/// A staged fault that never occurred shows that a test does not test what it says.
impl Drop for Proxy {
    fn drop(&mut self) {
        lock(&self.server).take().inspect(AbortHandle::abort);
        let left = std::mem::take(&mut *lock(&self.shared.plan));
        let checked = left.is_empty() || std::thread::panicking();
        assert!(checked, "faults that did not occur: {left:?}");
    }
}

impl Proxy {
    /// Starts a proxy in front of the server that `client` uses.
    pub async fn start(client: Client) -> Self {
        let proxy = Self::new(client, "http", json!({}), json!({}));
        proxy.serve();
        proxy
    }

    /// Starts a proxy that uses TLS and requires a token, as an API server does.
    pub async fn start_secure(client: Client) -> Self {
        let cluster = json!({ "certificate-authority": "ca.pem" });
        let proxy = Self::new(client, "https", cluster, json!({ "tokenFile": "token" }));
        proxy.replace_token();
        proxy.renew_token();
        proxy.replace_certificate();
        proxy.trust_certificate();
        proxy
    }

    /// Creates a proxy that does not serve yet. The paths in `cluster` and `user`, which are parts
    /// of its kubeconfig, are relative to the folder of this file.
    fn new(client: Client, scheme: &str, mut cluster: Value, user: Value) -> Self {
        let shared = Shared {
            client,
            plan: Arc::default(),
            lasting: Arc::default(),
            seen: Arc::default(),
            late: Arc::default(),
            token: Arc::default(),
            clock: MonotonicClock::start(),
            rates: Arc::default(),
            trips: Arc::default(),
            overdue: Arc::default(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("set");
        let address = listener.local_addr().expect("bound");
        cluster["server"] = format!("{scheme}://{address}").into();
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "user"}}],
            "users": [{"name": "user", "user": user}],
            "current-context": "test",
        });
        let dir = tempfile::tempdir().expect("a folder");
        std::fs::write(dir.path().join("kubeconfig"), config.to_string()).expect("written");
        Self {
            shared,
            dir,
            listener,
            server: Mutex::default(),
            limits: Mutex::new(LIMITS),
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Serves requests, and cuts all existing connections.
    fn serve(&self) {
        let files = (self.file("cert.pem"), self.file("key.pem"));
        let tls = files.0.exists().then(|| Certificate::new(files));
        let tls = tls.map(|certificate| certificate.followed().expect("valid").0);
        let app = Router::new()
            .fallback(delayed)
            .with_state(self.shared.clone());
        let listener = self.listener.try_clone().expect("a listener");
        let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
        let (mut tasks, limits) = (JoinSet::new(), *lock(&self.limits));
        let server = tasks.spawn(async move { match serve(listener, app, tls, limits).await {} });
        tasks.detach_all();
        let before = lock(&self.server).replace(server);
        before.inspect(AbortHandle::abort);
    }

    /// Sets the time after which idle connections are closed, and cuts all connections.
    pub fn close_idle_after(&self, idle: Duration) {
        lock(&self.limits).head = idle;
        self.serve();
    }

    /// Uses a new certificate, which clients do not trust yet, and cuts all connections.
    pub fn replace_certificate(&self) {
        let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]);
        let pair = pair.expect("a certificate");
        std::fs::write(self.file("cert.pem"), pair.cert.pem()).expect("written");
        std::fs::write(self.file("key.pem"), pair.signing_key.serialize_pem()).expect("written");
        self.serve();
    }

    /// Writes the current certificate to the file with the authorities that clients trust.
    pub fn trust_certificate(&self) {
        std::fs::copy(self.file("cert.pem"), self.file("ca.pem")).expect("copied");
    }

    /// Rejects the current token from now on, and cuts all connections.
    pub fn replace_token(&self) {
        lock(&self.shared.token).push('x');
        self.serve();
    }

    /// Writes a valid token to the token file of the clients.
    pub fn renew_token(&self) {
        std::fs::write(self.file("token"), &*lock(&self.shared.token)).expect("written");
    }

    /// Sets or removes a lasting fault, and cuts all connections. Returns the number of requests
    /// that the previous fault has concerned.
    pub fn disturb(&self, fault: Option<LastingFault>) -> usize {
        let (_, concerned) = std::mem::replace(&mut *lock(&self.shared.lasting), (fault, 0));
        self.serve();
        concerned
    }

    /// Returns the highest number of requests within a second since the previous call.
    pub fn peak_rate(&self) -> u32 {
        let rates = std::mem::take(&mut *lock(&self.shared.rates));
        rates.into_values().max().unwrap_or_default()
    }

    /// Delays every request, as a distant server does.
    pub fn delay(&self, latency: Duration) {
        lock(&self.shared.trips).0 = latency;
    }

    /// Returns the number of round trips so far. Requests that are sent together count as one only
    /// with a [delay](Self::delay).
    pub fn round_trips(&self) -> u32 {
        lock(&self.shared.trips).1
    }

    /// Reports the responses of the API server that are overdue, from now on.
    pub fn report_overdue(&self, listener: impl Fn(Overdue) + Send + Sync + 'static) {
        let is_first = self.shared.overdue.set(Arc::new(listener)).is_ok();
        assert!(is_first, "there is a listener already");
    }

    /// Returns the access to the proxy.
    pub fn access(&self) -> Access {
        Access {
            kubeconfig: Some(self.file("kubeconfig")),
            context: None,
        }
    }

    /// Injects a fault into the next request with this method whose path and query contain `path`.
    pub fn spoil(&self, method: Method, path: &str, how: Spoil) {
        self.shared
            .plan
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push_back((method, path.to_owned(), how));
    }

    /// Executes the delayed requests, and returns the server's responses, for which no client
    /// waits.
    pub async fn land(&self) -> Vec<StatusCode> {
        let late = std::mem::take(
            &mut *self
                .shared
                .late
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        );
        futures::future::join_all(
            late.into_iter()
                .map(async |request| forward(&self.shared.client, request).await.status()),
        )
        .await
    }

    /// Removes the faults that have not occurred, and returns their number.
    pub fn withdraw(&self) -> usize {
        std::mem::take(&mut *lock(&self.shared.plan)).len()
    }

    /// Returns whether every fault has occurred.
    pub fn done(&self) -> bool {
        self.shared
            .plan
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .is_empty()
    }

    /// Returns the requests since the previous call: method, path and query.
    pub fn seen(&self) -> Vec<String> {
        std::mem::take(
            &mut *self
                .shared
                .seen
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }
}

/// A control plane of the v3 group with a proxy in front of it.
pub struct Proxied {
    /// The control plane.
    pub plane: ControlPlane,
    /// Proxy that injects the faults.
    pub proxy: Proxy,
    /// Store that is accessed through the proxy.
    pub store: KubeStore,
    /// Store that is accessed directly, for the writes of other clients.
    pub direct: KubeStore,
}

impl Proxied {
    /// Starts the control plane and the proxy.
    pub async fn start() -> Self {
        let plane = ControlPlane::start(ApiGroup::V3).await;
        let proxy = Proxy::start(plane.client().await).await;
        let store = KubeStore::new(
            Connection::new(proxy.access()).await.expect("a client"),
            ApiGroup::V3,
        );
        let direct = KubeStore::new(plane.connection().await, ApiGroup::V3);
        Self {
            plane,
            proxy,
            store,
            direct,
        }
    }
}

/// Returns a body that breaks off after these bytes.
fn broken(start: &[u8]) -> Body {
    let start = Ok(start.to_vec());
    Body::from_stream(futures::stream::iter([
        start,
        Err(std::io::Error::other("cut")),
    ]))
}

#[expect(clippy::disallowed_methods, reason = "the proxy is slow on purpose")]
async fn delayed(State(shared): State<Shared>, request: Request) -> Response {
    let (trips, (latency, before)) = (shared.trips.clone(), *lock(&shared.trips));
    if !latency.is_zero() {
        tokio::time::sleep(latency).await;
    }
    let answer = pass(shared, request).await;
    let longest = &mut lock(&trips).1;
    *longest = (*longest).max(before + 1);
    answer
}

async fn pass(shared: Shared, mut request: Request) -> Response {
    let text = request.uri().to_string();
    let how = match shared.fault(&request, &text) {
        Some(Spoil::InvalidObjects) if text.contains("watch=1") => Some(Spoil::Event(410)),
        other => other,
    };
    match how {
        Some(Spoil::CutRequest) => Response::new(broken(b"")),
        Some(Spoil::Answer(code)) => {
            let status =
                json!({"kind": "Status", "status": "Failure", "code": code, "message": "spoiled"})
                    .to_string();
            let mut answer =
                (StatusCode::from_u16(code).expect("a status"), status).into_response();
            answer
                .headers_mut()
                .insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            answer
        }
        Some(Spoil::Event(code)) => {
            let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure",
                "reason": "Expired", "code": code, "message": "spoiled"});
            Response::new(Body::from(format!(
                "{}\n",
                json!({"type": "ERROR", "object": status})
            )))
        }
        Some(Spoil::LandLate) => {
            let (parts, body) = request.into_parts();
            let body = Body::from(to_bytes(body, usize::MAX).await.expect("a body"));
            shared
                .late
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(Request::from_parts(parts, body));
            std::future::pending().await
        }
        Some(Spoil::Rubbish) => Response::new(Body::from("{\"type\": \"ADDED\", \"object\": 7}\n")),
        Some(Spoil::Silent) => {
            let nothing = futures::stream::pending::<Result<Vec<u8>, std::io::Error>>();
            Response::new(Body::from_stream(nothing))
        }
        Some(Spoil::OldEvents) => {
            *request.uri_mut() = earlier(&text).parse().expect("a path");
            forward(&shared.client, request).await
        }
        Some(Spoil::SkipTo(revision)) => {
            let (start, _) = text.rsplit_once("&resourceVersion=").expect("a watch");
            let later = format!("{start}&resourceVersion={revision}");
            *request.uri_mut() = later.parse().expect("a path");
            forward(&shared.client, request).await
        }
        Some(Spoil::InvalidObjects) => forward(&shared.client, request)
            .await
            .map(with_invalid_objects),
        other => {
            let answer = forward(&shared.client, request);
            let answer = overdue::reported(shared.overdue.get(), &text, answer).await;
            if other.is_some() {
                Response::new(broken(b"{\"kind\""))
            } else {
                answer
            }
        }
    }
}

async fn forward(client: &Client, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await.expect("a body");
    let mut onward = http::Request::builder().method(parts.method).uri(parts.uri);
    for name in [header::CONTENT_TYPE, header::ACCEPT] {
        if let Some(value) = parts.headers.get(&name) {
            onward = onward.header(name, value);
        }
    }
    let onward = onward
        .body(kube::client::Body::from(body.to_vec()))
        .expect("a request");
    match client.send(onward).await {
        Ok(answer) => {
            // The response is streamed, because a watch has no end.
            let code = answer.status();
            (
                code,
                Body::from_stream(answer.into_body().into_data_stream()),
            )
                .into_response()
        }
        Err(e) => (StatusCode::BAD_GATEWAY, e.to_string()).into_response(),
    }
}
