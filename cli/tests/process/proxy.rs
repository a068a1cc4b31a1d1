//! A proxy on loopback in front of the API server of a test, which can change what passes.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::Response;
use ipam_client::Connection;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::live::Lab;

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
