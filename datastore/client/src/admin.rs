//! Reads the admin port of the operator's pods.
//!
//! The admin port listens only on the loopback interface of the pod, so the request is sent through
//! a port-forward of the API server.

use std::time::Duration;

use ipam::StoreError;
use ipam::error::chain;
use ipam::store::Freshness;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connection::Connection;
use crate::object::escaped;
use crate::reader::ObjectReader;
use crate::store::KubeStore;

/// Time after which an admin port counts as not responding.
const LIMIT: Duration = Duration::from_secs(10);
/// Size of the largest response that is read. Anybody's pod can have the labels of the operator.
const MAX_BYTES: u64 = 16 << 20;

/// Why an admin port cannot be read.
#[derive(Debug, thiserror::Error)]
enum AdminError {
    #[error("the API server refused: {0}")]
    Refused(String),
    #[error("{}", chain(.0.as_ref()))]
    Forward(Box<kube::Error>),
    #[error("port {0} was not forwarded")]
    NotForwarded(u16),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("no response within {} s", LIMIT.as_secs())]
    Timeout,
    #[error("the response is larger than {} MiB", MAX_BYTES >> 20)]
    TooLarge,
    #[error("the response is not HTTP")]
    NotHttp,
    #[error("HTTP status {0}")]
    Status(String),
    #[error("the response is not JSON: {0}")]
    NotJson(serde_json::Error),
}

/// A pod of the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorPod {
    /// Namespace of the pod.
    pub namespace: String,
    /// Name of the pod.
    pub name: String,
    /// Phase of the pod, such as `Running`.
    pub phase: String,
    /// Images of the pod's containers.
    pub images: Vec<String>,
}

/// Label selector of the operator's pods, unless the chart was installed under another name.
pub const OPERATOR: &str = "app.kubernetes.io/name=ipam-operator";

/// Returns the pods that a label selector selects in a namespace, or in all namespaces if
/// `namespace` is `None`.
///
/// # Errors
/// The pods cannot be listed.
pub async fn operator_pods(
    store: &KubeStore,
    namespace: Option<&str>,
    selector: &str,
) -> Result<Vec<OperatorPod>, StoreError> {
    let path = namespace.map_or("/api/v1/pods".into(), |ns| {
        format!("/api/v1/namespaces/{}/pods", escaped(ns))
    });
    let selector = format!("&labelSelector={}", escaped(selector));
    let mut pods = Vec::new();
    let mut take = |pod: Value| {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
        pods.push(OperatorPod {
            namespace: text(&pod["metadata"]["namespace"]),
            name: text(&pod["metadata"]["name"]),
            phase: text(&pod["status"]["phase"]),
            images: containers.map(|c| text(&c["image"])).collect(),
        });
    };
    ObjectReader::new(store)
        .each("Pod", &path, &selector, Freshness::Latest, &mut take)
        .await?;
    Ok(pods)
}

/// Reads a path of a pod's admin port as JSON, through a port-forward.
///
/// # Errors
/// A message, if the port cannot be reached or the response is not JSON.
pub async fn read_admin_port(
    connection: &Connection,
    pod: &OperatorPod,
    port: u16,
    path: &str,
) -> Result<Value, String> {
    let read = read_forwarded(connection, pod, port, path).await;
    read.map_err(|e| e.to_string())
}

async fn read_forwarded(
    connection: &Connection,
    pod: &OperatorPod,
    port: u16,
    path: &str,
) -> Result<Value, AdminError> {
    let pods: Api<Pod> = Api::namespaced(connection.client(), &pod.namespace);
    let mut forwarder = match pods.portforward(&pod.name, &[port]).await {
        Ok(forwarder) => forwarder,
        Err(kube::Error::Api(status)) => return Err(AdminError::Refused(status.message)),
        Err(e) => return Err(AdminError::Forward(Box::new(e))),
    };
    let stream = forwarder
        .take_stream(port)
        .ok_or(AdminError::NotForwarded(port))?;
    within_limit(get(stream, path)).await
}

/// Reads a path of an admin port that is reachable at `address`, a host name or IP address with a
/// port, as JSON.
///
/// # Errors
/// A message, if the port cannot be reached or the response is not JSON.
pub async fn read_admin_address(address: &str, path: &str) -> Result<Value, String> {
    let read = within_limit(async {
        let stream = TcpStream::connect(address).await?;
        get(stream, path).await
    });
    read.await.map_err(|e| e.to_string())
}

/// Ends an attempt to read from an admin port that does not respond.
async fn within_limit<T>(
    attempt: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    let ended = timeout(LIMIT, attempt).await;
    ended.unwrap_or(Err(AdminError::Timeout))
}

/// Sends one GET request. The server closes the connection after the response.
async fn get(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> Result<Value, AdminError> {
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream
        .take(MAX_BYTES + 1)
        .read_to_end(&mut response)
        .await?;
    if response.len() as u64 > MAX_BYTES {
        return Err(AdminError::TooLarge);
    }
    let text = String::from_utf8_lossy(&response);
    let (head, body) = text.split_once("\r\n\r\n").ok_or(AdminError::NotHttp)?;
    let status = head.split_whitespace().nth(1).unwrap_or_default();
    if status != "200" {
        return Err(AdminError::Status(status.into()));
    }
    serde_json::from_str(body).map_err(AdminError::NotJson)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;
    use crate::fake::{Server, page, refusal};

    #[tokio::test(start_paused = true)]
    async fn operator_pods_are_selected_by_namespace_and_label() {
        let mut server = Server::new();
        let store = server.store();
        let pod = json!({"metadata": {"namespace": "ipam", "name": "operator-0"},
            "spec": {"containers": [{"image": "ipam-operator:1"}]}, "status": {"phase": "Running"}});
        let found = OperatorPod {
            namespace: "ipam".into(),
            name: "operator-0".into(),
            phase: "Running".into(),
            images: vec!["ipam-operator:1".into()],
        };
        for (namespace, path) in [
            (None, "/api/v1/pods"),
            (Some("ipam"), "/api/v1/namespaces/ipam/pods"),
        ] {
            let answers = vec![(200, page("1", "", std::slice::from_ref(&pod)))];
            let read = operator_pods(&store, namespace, "a=b");
            let (pods, requests) = server.answering(answers, read).await;
            assert_eq!(pods, Ok(vec![found.clone()]));
            let query = format!("GET {path}?limit=500&labelSelector=a%3Db");
            assert_eq!(requests[0].0, query);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn refused_port_forward_is_an_error() {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let pod = OperatorPod {
            namespace: "ipam".into(),
            name: "operator-0".into(),
            phase: "Running".into(),
            images: Vec::new(),
        };
        let read = read_admin_port(&connection, &pod, 8080, "/status");
        let (read, requests) = server.answering(vec![refusal(403)], read).await;
        assert_eq!(read, Err("the API server refused: no".into()));
        let path = "GET /api/v1/namespaces/ipam/pods/operator-0/portforward?";
        assert!(requests[0].0.starts_with(path), "{requests:?}");
    }

    #[tokio::test]
    async fn an_endless_response_is_refused() {
        let endless = tokio::io::join(tokio::io::repeat(b' '), tokio::io::sink());
        let error = get(endless, "/status").await.expect_err("refused");
        assert_eq!(error.to_string(), "the response is larger than 16 MiB");
    }

    #[tokio::test]
    async fn admin_port_must_answer_with_status_200_and_json() {
        for (response, want) in [
            (
                "HTTP/1.0 200 OK\r\n\r\n{\"mode\": \"audit\"}",
                Ok(json!({"mode": "audit"})),
            ),
            (
                "HTTP/1.0 503 Service Unavailable\r\n\r\n{}",
                Err("HTTP status 503"),
            ),
            ("{}", Err("the response is not HTTP")),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("bound").to_string();
            let serve = async {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut request = [0; 256];
                let read = stream.read(&mut request).await.expect("a request");
                assert!(request[..read].starts_with(b"GET /status HTTP/1.0\r\n"));
                let sent = stream.write_all(response.as_bytes()).await;
                sent.expect("the client reads");
            };
            let (read, ()) = tokio::join!(read_admin_address(&address, "/status"), serve);
            assert_eq!(read, want.map_err(str::to_owned));
        }
    }
}
