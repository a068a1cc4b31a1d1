//! A proxy on loopback in front of the API server of a test, which can change what passes.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use ipam_client::Connection;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinSet, spawn_blocking};

use crate::support::lab::Lab;
use crate::support::shell::name;

/// The API server behind the proxy.
#[derive(Clone)]
pub struct Server(Arc<Connection>);

impl Server {
    pub async fn of(lab: &Lab) -> Self {
        Self(Arc::new(lab.plane.connection().await))
    }

    pub async fn forward(&self, request: Request) -> Response {
        let (mut parts, body) = request.into_parts();
        parts.headers.remove(http::header::HOST);
        parts.headers.remove(http::header::ACCEPT_ENCODING);
        let body = to_bytes(body, usize::MAX).await.expect("a body").to_vec();
        let request = http::Request::from_parts(parts, body.into());
        let answer = self.0.client().send(request).await;
        answer.expect("answered").map(Body::new)
    }
}

/// Starts the proxy, and returns a kubeconfig for it.
pub async fn serve(app: Router, tasks: &mut JoinSet<()>) -> NamedTempFile {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let server = format!("http://{}", listener.local_addr().expect("bound"));
    tasks.spawn(async move { drop(axum::serve(listener, app).await) });
    let kubeconfig = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "users": [{"name": "u", "user": {}}]});
    ipam_tests::dumps::file(&kubeconfig.to_string())
}

/// What the proxy does with a request.
pub enum Treatment {
    Forward,
    Forbid,
    /// The request is forwarded after the cluster was changed.
    Hold,
}

/// Runs a program with the kubeconfig of a proxy, and `meanwhile` while one of its requests is held.
pub async fn while_held<T: Debug + Send + 'static>(
    lab: &Lab,
    treat: impl Fn(&Request) -> Treatment + Send + Sync + 'static,
    program: impl FnOnce(&str) -> T + Send + 'static,
    meanwhile: impl Future<Output = ()>,
) -> T {
    let (output, was_resumed) = while_held_unless_ended(lab, treat, program, meanwhile).await;
    assert!(was_resumed, "the program gave up the request: {output:?}");
    output
}

/// Does the same for a program that `meanwhile` may end, which closes the connection of the held
/// request. Also returns whether the request was still open.
pub async fn while_held_unless_ended<T: Debug + Send + 'static>(
    lab: &Lab,
    treat: impl Fn(&Request) -> Treatment + Send + Sync + 'static,
    program: impl FnOnce(&str) -> T + Send + 'static,
    meanwhile: impl Future<Output = ()>,
) -> (T, bool) {
    let server = Server::of(lab).await;
    let treat = Arc::new(treat);
    let (announce, mut held) = mpsc::unbounded_channel();
    let answer = async move |request: Request| {
        let treatment = treat(&request);
        match treatment {
            Treatment::Forward => {}
            Treatment::Forbid => return StatusCode::FORBIDDEN.into_response(),
            Treatment::Hold => {
                let (resume, resumed) = oneshot::channel();
                announce.send(resume).expect("awaited");
                resumed.await.expect("resumed");
            }
        }
        server.forward(request).await
    };
    let mut tasks = JoinSet::new();
    let kubeconfig = serve(Router::new().fallback(answer), &mut tasks).await;
    let mut program = spawn_blocking(move || program(name(&kubeconfig)));
    let resume = tokio::select! {
        resume = held.recv() => resume.expect("announced"),
        output = &mut program => panic!("no request was held: {output:?}"),
    };
    meanwhile.await;
    let was_resumed = resume.send(()).is_ok();
    (program.await.expect("ends"), was_resumed)
}

/// Returns a rule that holds a request for `path` after `skipped` others for it.
pub fn hold(path: &'static str, skipped: usize) -> impl Fn(&Request) -> Treatment {
    let seen = AtomicUsize::new(0);
    move |request| {
        if request.uri().path() == path && seen.fetch_add(1, SeqCst) == skipped {
            Treatment::Hold
        } else {
            Treatment::Forward
        }
    }
}
