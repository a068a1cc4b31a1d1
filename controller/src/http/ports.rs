//! Serves HTTP within limits, so that no client can block a port.
//!
//! A connection is closed when it does not send a complete request head in time, when it reaches
//! its maximum age, and when a newer connection needs its place. A probe opens a new connection and
//! sends its request at once, so there is always room for probes.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::serve::Listener;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// Limits of a port.
#[derive(Clone, Copy, Debug)]
pub struct PortLimits {
    /// Maximum number of open connections. A further connection replaces the oldest one that has
    /// never sent a request, or else the oldest one.
    pub connections: usize,
    /// Timeout of a TLS handshake.
    pub handshake: Duration,
    /// Timeout for receiving the head of a request, and maximum pause between two requests.
    pub head: Duration,
    /// Age at which a connection accepts no further requests.
    pub age: Duration,
    /// Time that a running request has left when its connection reaches the maximum age.
    pub last_request: Duration,
    /// Maximum size of the head of a request in bytes. A larger one is answered with status 431.
    pub head_size: usize,
}

impl Default for PortLimits {
    fn default() -> Self {
        Self {
            connections: 64,
            handshake: Duration::from_secs(5),
            head: Duration::from_secs(10),
            age: Duration::from_secs(30),
            last_request: Duration::from_secs(30),
            head_size: 32 << 10,
        }
    }
}

/// Maximum size of the read buffer and of the write buffer of a connection, in bytes.
const BUFFER: usize = 64 << 10;

/// The open connections of a port, oldest first.
#[derive(Default)]
struct Open {
    tasks: JoinSet<()>,
    connections: VecDeque<Connection>,
}

struct Connection {
    task: AbortHandle,
    /// Whether a request has arrived on the connection.
    has_request: Arc<AtomicBool>,
}

impl Open {
    fn add(
        &mut self,
        has_request: Arc<AtomicBool>,
        serve: impl Future<Output = ()> + Send + 'static,
    ) {
        let task = self.tasks.spawn(serve);
        self.connections.push_back(Connection { task, has_request });
    }

    /// Closes connections until there is room for another one.
    fn make_room(&mut self, limit: usize) {
        while self.connections.len() >= limit {
            let idle = self
                .connections
                .iter()
                .position(|c| !c.has_request.load(Ordering::Relaxed));
            let Some(closed) = self.connections.remove(idle.unwrap_or(0)) else {
                return;
            };
            closed.task.abort();
        }
    }

    fn ended(&mut self, task: Id) {
        self.connections.retain(|c| c.task.id() != task);
    }
}

/// Serves `app` on a port until the future is dropped; with `tls`, over TLS with the latest
/// configuration.
pub async fn serve(
    mut listener: TcpListener,
    app: Router,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    limits: PortLimits,
) -> Infallible {
    let mut open = Open::default();
    loop {
        tokio::select! {
            (stream, _) = Listener::accept(&mut listener) => {
                open.make_room(limits.connections);
                let has_request = Arc::<AtomicBool>::default();
                let tls = tls.as_ref().map(|newest| newest.borrow().clone());
                open.add(has_request.clone(), connection(stream, app.clone(), tls, limits, has_request));
            }
            Some(ended) = open.tasks.join_next_with_id() => match ended {
                Ok((task, ())) => open.ended(task),
                Err(e) => open.ended(e.id()),
            },
        }
    }
}

async fn connection(
    stream: TcpStream,
    app: Router,
    tls: Option<TlsAcceptor>,
    limits: PortLimits,
    has_request: Arc<AtomicBool>,
) {
    // Responses to probes and scrapes are short, so delaying them to fill packets gains nothing.
    drop(stream.set_nodelay(true));
    match tls {
        None => http(stream, app, limits, has_request).await,
        Some(tls) => {
            if let Ok(Ok(stream)) = timeout(limits.handshake, tls.accept(stream)).await {
                http(stream, app, limits, has_request).await;
            }
        }
    }
}

async fn http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    app: Router,
    limits: PortLimits,
    has_request: Arc<AtomicBool>,
) {
    let app = TowerToHyperService::new(app);
    let service = service_fn(move |request| {
        has_request.store(true, Ordering::Relaxed);
        app.call(request)
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head)
        .max_header_size(limits.head_size)
        .max_buf_size(BUFFER)
        .serve_connection(TokioIo::new(stream), service);
    let mut served = std::pin::pin!(served);
    if timeout(limits.age, served.as_mut()).await.is_err() {
        served.as_mut().graceful_shutdown();
        drop(timeout(limits.last_request, served).await);
    }
}
