//! A stand-in for a kubelet that forwards one port of a pod, as a real API server asks for it.

use std::sync::Arc;

use futures::{SinkExt as _, StreamExt as _};
use http::HeaderValue;
use http::header::SEC_WEBSOCKET_PROTOCOL;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::server::TlsStream;
use tokio_tungstenite::accept_hdr_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::server::{ErrorResponse, Request, Response};

/// Port of the pod that is forwarded.
const PORT: u16 = 9095;

/// Starts a kubelet in whose pod `pod`, given as `namespace/name`, a server answers each GET of
/// `path` with `body`. Returns the port of the kubelet on loopback.
pub async fn start(pod: &'static str, path: &'static str, body: String) -> u16 {
    let answer = move |asked_pod: &str, asked_path: &str| {
        assert_eq!(asked_pod, pod);
        (asked_path.split('?').next() == Some(path)).then(|| body.clone())
    };
    start_with(answer).await
}

/// Does the same with a function that returns the body for a pod and a path, or `None` for an error.
pub async fn start_with(
    answer: impl Fn(&str, &str) -> Option<String> + Send + Sync + 'static,
) -> u16 {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let key = PrivatePkcs8KeyDer::from(pair.signing_key.serialize_der());
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum algorithms, but is easy to cross-compile"
    )]
    let config = ServerConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .and_then(|config| {
            config
                .with_no_client_auth()
                .with_single_cert(vec![pair.cert.der().clone()], key.into())
        });
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("valid")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.expect("a connection");
            let stream = acceptor.accept(stream).await.expect("TLS");
            forward(stream, &answer).await;
        }
    });
    tasks.detach_all();
    port
}

/// Forwards one connection. Each message starts with the number of its channel: 0 for data, and 1
/// for errors. The first message of a channel contains the port.
async fn forward(stream: TlsStream<TcpStream>, answer: impl Fn(&str, &str) -> Option<String>) {
    let mut pod = String::new();
    let accept = |request: &Request, mut response: Response| -> Result<Response, ErrorResponse> {
        let name = request.uri().path().strip_prefix("/portForward/");
        pod = name.expect("a port-forward").into();
        let protocol = HeaderValue::from_static("v4.channel.k8s.io");
        response
            .headers_mut()
            .insert(SEC_WEBSOCKET_PROTOCOL, protocol);
        Ok(response)
    };
    let mut socket = accept_hdr_async(stream, accept).await.expect("a WebSocket");
    for channel in 0u8..2 {
        let [low, high] = PORT.to_le_bytes();
        let message = Message::binary(vec![channel, low, high]);
        socket.send(message).await.expect("sent");
    }
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        let message = socket.next().await.expect("a request").expect("readable");
        let data = message.into_data();
        assert_eq!(data.first(), Some(&0), "the channel for data");
        request.extend_from_slice(&data[1..]);
    }
    let request = String::from_utf8(request).expect("text");
    let path = request
        .strip_prefix("GET ")
        .and_then(|r| r.split(' ').next());
    let response = match answer(&pod, path.expect("a GET request")) {
        Some(body) => format!("\0HTTP/1.0 200 OK\r\n\r\n{body}"),
        None => "\0HTTP/1.0 404 Not Found\r\n\r\n".into(),
    };
    socket
        .send(Message::binary(response.into_bytes()))
        .await
        .expect("sent");
    socket.close(None).await.expect("closed");
    while let Some(Ok(_)) = socket.next().await {}
}
