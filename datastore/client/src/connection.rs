//! Access to the API server, and a client for it.
//!
//! The client never retries a write. If the first attempt had succeeded, the retry would fail with
//! a conflict, and the caller would assign a second address. Reads are retried a few times.
//!
//! | module | decides |
//! |---|---|
//! | `sources`, `kubeconfig` | which kubeconfig is used, and when the service account |
//! | `user` | which credentials may go to a server |
//! | `kuberc` | whether a credential plugin may run |
//! | `trust`, `identity` | which servers are trusted, and the client certificate |
//! | `transport` | how a connection is built |

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use http::{Method, Request, Response, header};
use http_body_util::BodyExt as _;
use ipam::MonotonicClock;
use ipam::error::chain;
use ipam::mem::Verb;
use kube::Client;
use kube::client::Body;
use tokio::time::timeout;

use self::failure::in_one_clause;
use self::renewal::{Renewal, first_client};
pub use self::sources::context_names;
pub(crate) use self::streams::{Target, Transfer};
use crate::liveness::{Dependency, Liveness};
use crate::response::{ApiResponse, Purpose};
use crate::traffic::Traffic;

mod client;
mod credentials;
mod failure;
mod file_lock;
mod identity;
mod kubeconfig;
mod kuberc;
mod oidc;
mod plugin;
mod proxy;
mod renewal;
mod sources;
mod streams;
mod transport;
mod trust;
mod user;

/// Timeout of a write and of a read of one object.
const OBJECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of one page of a list.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of retries of a read.
const READ_ATTEMPTS: usize = 3;

/// Configuration of the access to the API server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Path of a kubeconfig file; `None` for `KUBECONFIG`, or else `~/.kube/config`. The pod's
    /// service account is used only if none of them is configured.
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig; `None` for the current context.
    pub context: Option<String>,
}

/// Names of the API server in the configuration from which a connection was created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// Context of the kubeconfig; empty in a pod.
    pub context: String,
    /// URL of the API server.
    pub url: String,
}

/// Error while creating a client.
#[derive(Debug, thiserror::Error)]
#[error("failed to connect to the API server: {0}")]
pub struct ConnectError(String);

impl ConnectError {
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self(why.into())
    }
}

/// Returns the text of an error without its preamble, for a message that names the server itself.
pub fn reason(error: &ConnectError) -> &str {
    &error.0
}

/// Why a request has no complete response.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    InvalidRequest(#[from] http::Error),
    #[error("{}", in_one_clause(.0.as_ref()))]
    Transport(Box<kube::Error>),
}

impl From<kube::Error> for SendError {
    fn from(e: kube::Error) -> Self {
        Self::Transport(Box::new(e))
    }
}

impl From<SendError> for ApiResponse {
    fn from(e: SendError) -> Self {
        Self::Nothing(e.to_string())
    }
}

type Requests = BTreeMap<(Verb, &'static str), u64>;

/// A connection to the API server that renews its client when the credentials are rejected, and
/// counts its requests. Clones share the client and the counters.
#[derive(Clone)]
pub struct Connection {
    access: Access,
    endpoint: Arc<Endpoint>,
    client: Arc<Mutex<Client>>,
    /// Ensures that only one renewal runs at a time.
    renewing: Arc<async_lock::Mutex<Renewal>>,
    clock: MonotonicClock,
    requests: Arc<Mutex<Requests>>,
    traffic: Arc<Traffic>,
    liveness: Arc<Liveness>,
    /// Time on the monotonic clock until which the server asks clients not to send list requests.
    busy_until: Arc<Mutex<Duration>>,
    /// Time on the monotonic clock until which the lists of a kind are read in pages.
    paged_until: Arc<Mutex<BTreeMap<&'static str, Duration>>>,
    /// Callback that is invoked for each request.
    pulse: Option<Arc<dyn Fn() + Send + Sync>>,
}

/// Returns the dependency of a request. Each kind is a dependency of its own, because a server may
/// respond for one kind and be silent for another.
fn dependency(purpose: Purpose, kind: &'static str) -> Dependency {
    match purpose {
        Purpose::Get => Dependency::Read(kind),
        Purpose::List => Dependency::List(kind),
        Purpose::Create | Purpose::Update | Purpose::Delete => Dependency::Write(kind),
    }
}

fn verb(purpose: Purpose) -> Verb {
    match purpose {
        Purpose::Get => Verb::Get,
        Purpose::List => Verb::List,
        Purpose::Create => Verb::Create,
        Purpose::Update => Verb::Update,
        Purpose::Delete => Verb::Delete,
    }
}

impl Connection {
    /// Creates a connection without sending a request to the server.
    ///
    /// # Errors
    /// There is no usable configuration, or a credential plugin takes longer than a minute while
    /// nobody is at a terminal.
    pub async fn new(mut access: Access) -> Result<Self, ConnectError> {
        let (client, endpoint) = first_client(&access).await?;
        // A renewal must not follow a change of the current context to another cluster.
        access.context = Some(endpoint.context.clone()).filter(|name| !name.is_empty());
        Ok(Self {
            endpoint: Arc::new(endpoint),
            ..Self::over(client, access)
        })
    }

    /// Creates a connection from an existing client; `access` is used to renew the credentials.
    pub fn over(client: Client, access: Access) -> Self {
        Self {
            access,
            endpoint: Arc::default(),
            client: Arc::new(Mutex::new(client)),
            renewing: Arc::default(),
            clock: MonotonicClock::start(),
            requests: Arc::default(),
            traffic: Arc::default(),
            liveness: Arc::default(),
            busy_until: Arc::default(),
            paged_until: Arc::default(),
            pulse: None,
        }
    }

    /// Creates another connection to the same server that shares only the request counters.
    /// Its requests are driven by the runtime in which the connection is created.
    ///
    /// # Errors
    /// There is no usable configuration any more, or a credential plugin takes longer than a
    /// minute while nobody is at a terminal.
    pub async fn separate(&self) -> Result<Self, ConnectError> {
        let (client, _) = first_client(&self.access).await?;
        Ok(Self {
            client: Arc::new(Mutex::new(client)),
            renewing: Arc::default(),
            pulse: None,
            ..self.clone()
        })
    }

    /// Returns this connection with a callback that is invoked for each of its requests.
    pub fn with_heartbeat(self, pulse: Arc<dyn Fn() + Send + Sync>) -> Self {
        Self {
            pulse: Some(pulse),
            ..self
        }
    }

    /// Returns the names of the API server; empty if the connection was created from a client.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns the request counters, shared by all clones of this connection.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Returns how long each remote dependency has been silent, shared by all clones of this
    /// connection.
    pub fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    /// Returns the remaining time for which the server asks clients not to send list requests,
    /// according to its last response to one.
    pub(crate) fn busy(&self) -> Duration {
        self.busy_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .saturating_sub(self.clock.elapsed())
    }

    /// Returns the current client.
    pub fn client(&self) -> Client {
        self.client
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the number of requests by verb and kind, including retries.
    pub fn requests(&self) -> Requests {
        self.requests
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn count(&self, purpose: Purpose, kind: &'static str) {
        *self
            .requests
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry((verb(purpose), kind))
            .or_default() += 1;
        if let Some(pulse) = &self.pulse {
            pulse();
        }
    }

    /// Sends a read request. Retries if the server is busy or unreachable, and once more with
    /// renewed credentials if they are rejected.
    pub(crate) async fn read(
        &self,
        purpose: Purpose,
        kind: &'static str,
        path: &str,
    ) -> ApiResponse {
        self.read_for(dependency(purpose, kind), purpose, kind, path.into())
            .await
    }

    /// Reads an object immediately before a release. The recheck is a dependency of its own.
    pub(crate) async fn recheck(&self, kind: &'static str, path: &str) -> ApiResponse {
        self.read_for(Dependency::Recheck(kind), Purpose::Get, kind, path.into())
            .await
    }

    async fn read_for(
        &self,
        dependency: Dependency,
        purpose: Purpose,
        kind: &'static str,
        path: Target<'_>,
    ) -> ApiResponse {
        let once = || async {
            self.count(purpose, kind);
            let limit = if purpose == Purpose::List {
                LIST_TIMEOUT
            } else {
                OBJECT_TIMEOUT
            };
            let answer = self
                .timed(
                    dependency,
                    purpose,
                    kind,
                    self.send(Method::GET, path, Vec::new(), limit),
                )
                .await;
            if answer.is_retryable() {
                Err(answer)
            } else {
                Ok(answer)
            }
        };
        let pauses = ExponentialBuilder::default()
            .with_min_delay(Duration::from_millis(100))
            .with_max_times(READ_ATTEMPTS)
            .with_jitter();
        // A retry is never sent earlier than the server asks for. If the server asks for a pause
        // longer than the timeout of a read, the read fails and the caller has to retry.
        let wanted = |failed: &ApiResponse| failed.pause().unwrap_or_default();
        let adjust =
            |failed: &ApiResponse, pause: Option<Duration>| Some(pause?.max(wanted(failed)));
        let answer = once
            .retry(pauses)
            .when(|failed| wanted(failed) <= OBJECT_TIMEOUT)
            .adjust(adjust)
            .await
            .unwrap_or_else(|e| e);
        if answer.unauthorized() && self.renew().await {
            return once().await.unwrap_or_else(|e| e);
        }
        answer
    }

    /// Sends a write request, without retries.
    pub(crate) async fn write(
        &self,
        purpose: Purpose,
        kind: &'static str,
        path: &str,
        body: Vec<u8>,
    ) -> ApiResponse {
        self.count(purpose, kind);
        let method = match purpose {
            Purpose::Create => Method::POST,
            Purpose::Update => Method::PUT,
            _ => Method::DELETE,
        };
        let answer = self
            .timed(
                dependency(purpose, kind),
                purpose,
                kind,
                self.send(method, path.into(), body, OBJECT_TIMEOUT),
            )
            .await;
        if answer.unauthorized() {
            self.renew().await;
        }
        answer
    }

    /// Awaits a request and records its response and duration. Any response ends the silence of the
    /// dependency; a missing response prolongs it.
    async fn timed(
        &self,
        dependency: Dependency,
        purpose: Purpose,
        kind: &'static str,
        send: impl Future<Output = ApiResponse>,
    ) -> ApiResponse {
        let start = self.clock.elapsed();
        self.liveness.expect(dependency);
        let answer = send.await;
        if answer.code().is_some() {
            self.liveness.answered(dependency);
        }
        if purpose == Purpose::List {
            let until = answer.pause().map_or(Duration::ZERO, |pause| {
                self.clock.elapsed().saturating_add(pause)
            });
            *self
                .busy_until
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = until;
        }
        let seconds = (self.clock.elapsed() - start).as_secs_f64();
        self.traffic
            .request(verb(purpose).as_str(), kind, answer.code(), Some(seconds));
        answer
    }

    /// Sends a request once. The timeout covers the whole response, so a server that stalls in the
    /// middle of the body is detected as well.
    async fn send(
        &self,
        method: Method,
        path: Target<'_>,
        body: Vec<u8>,
        limit: Duration,
    ) -> ApiResponse {
        let whole = async {
            let answer = self.begin(method, path, body).await?;
            let code = answer.status();
            let after = answer.headers().get(header::RETRY_AFTER).cloned();
            let began = self.clock.elapsed();
            let body = answer.into_body().collect().await?;
            if let Some(transfer) = path.transfer {
                transfer.set(self.clock.elapsed().saturating_sub(began));
            }
            Ok::<_, SendError>(ApiResponse::from_http(
                code,
                after.as_ref(),
                body.to_bytes().into(),
            ))
        };
        // On the heap, the state of a request does not enlarge the future of every caller.
        match timeout(limit, Box::pin(whole)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(e)) => e.into(),
            Err(_) => ApiResponse::Nothing(format!("no response within {} s", limit.as_secs())),
        }
    }

    /// Sends a request and returns as soon as the response headers are received. The `Date` header
    /// of every response is recorded to measure the clock skew.
    async fn begin(
        &self,
        method: Method,
        Target { path, accept, .. }: Target<'_>,
        body: Vec<u8>,
    ) -> Result<Response<Body>, SendError> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::ACCEPT, accept.unwrap_or("application/json"))
            .header(header::CONTENT_TYPE, "application/json");
        let request = request.body(Body::from(body))?;
        let answer = match self.client().send(request).await {
            Ok(answer) => answer,
            Err(e) => {
                self.renew_if_untrusted(&chain(&e)).await;
                return Err(e.into());
            }
        };
        if let Some(date) = answer
            .headers()
            .get(header::DATE)
            .and_then(|v| v.to_str().ok())
        {
            self.traffic.date(date);
        }
        Ok(answer)
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("access", &self.access)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
