//! Tests that no client can block a port: incomplete requests are closed, and probes are always
//! answered.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::routing::get;
use futures::stream;
use ipam_operator::clocks::RealClocks;
use ipam_operator::http::admin::admin;
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::http::tls::Certificate;
use ipam_operator::leadership::Leadership;
use ipam_operator::observe::status::Status;
use ipam_operator::threads::{OwnThread, spawn_with_runtime};

/// Timeout for expected events, longer than anything in these tests takes.
const LONG: Duration = Duration::from_secs(60);
/// A limit that a test is meant to reach.
const SHORT: Duration = Duration::from_millis(200);

/// Returns limits whose timeouts no test reaches.
fn limits() -> PortLimits {
    PortLimits {
        handshake: LONG,
        head: LONG,
        age: LONG,
        last_request: LONG,
        ..PortLimits::default()
    }
}

/// Starts a server and returns its address. The server ends when it is dropped.
fn server(
    app: Router,
    certificate: Option<Certificate>,
    limits: PortLimits,
) -> (OwnThread<()>, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("set");
    let address = listener.local_addr().expect("bound");
    let work = move || async move {
        let tls = certificate.map(|c| c.followed().expect("valid").0);
        serve(
            tokio::net::TcpListener::from_std(listener).expect("a listener"),
            app,
            tls,
            limits,
        )
        .await;
    };
    (spawn_with_runtime("server", work).expect("starts"), address)
}

fn healthy() -> Router {
    Router::new().route("/healthz", get(async || "ok\n"))
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(LONG)).expect("set");
    stream
}

/// Reads until the server closes the connection, which it must do; returns what was read.
fn until_closed(stream: &mut TcpStream) -> String {
    let mut output = Vec::new();
    match stream.read_to_end(&mut output) {
        Err(e) if e.kind() != ErrorKind::ConnectionReset => panic!("still open: {e}"),
        _ => String::from_utf8_lossy(&output).into_owned(),
    }
}

/// Repeats an attempt that a busy machine can delay beyond [`SHORT`].
fn eventually(what: &str, succeeds: impl Fn() -> bool) {
    let clock = ipam::MonotonicClock::start();
    while !succeeds() {
        assert!(clock.elapsed() < LONG, "{what}");
    }
}

/// Sends a probe like a kubelet: a new connection with an immediate request.
fn probe(address: SocketAddr) -> String {
    let mut stream = connect(address);
    stream
        .write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .expect("sent");
    until_closed(&mut stream)
}

#[test]
fn incomplete_requests_and_idle_connections_are_closed() {
    let (_server, address) = server(
        healthy(),
        None,
        PortLimits {
            head: SHORT,
            ..limits()
        },
    );
    for part in ["", "GET", "GET /healthz HTTP/1.1\r\nHost: localhost\r\n"] {
        let mut stream = connect(address);
        stream.write_all(part.as_bytes()).expect("sent");
        assert!(!until_closed(&mut stream).contains("200"), "{part:?}");
    }
    eventually(
        "the server responds, and closes the idle connection",
        || {
            let mut stream = connect(address);
            let sent = stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
            sent.is_ok() && until_closed(&mut stream).ends_with("ok\n")
        },
    );
}

#[test]
fn incomplete_tls_handshakes_are_closed() {
    let folder = tempfile::tempdir().expect("a folder");
    let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let files = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    std::fs::write(&files[0], pair.cert.pem()).expect("written");
    std::fs::write(&files[1], pair.signing_key.serialize_pem()).expect("written");
    let [cert, key] = files;
    let (_server, address) = server(
        healthy(),
        Some(Certificate::new((cert, key))),
        PortLimits {
            handshake: SHORT,
            ..limits()
        },
    );
    // The beginning of a TLS record that announces a handshake of 512 bytes.
    for part in [&b""[..], &[22, 3, 1, 2, 0, 1]] {
        let mut stream = connect(address);
        stream.write_all(part).expect("sent");
        until_closed(&mut stream);
    }
    let url = format!("https://{address}/healthz");
    eventually("a complete handshake succeeds", || {
        let mut check = super::operator(&["healthcheck", "--url", &url, "--insecure"]);
        check.status().expect("runs").success()
    });
}

/// Number of connections, below the usual default limit of open file descriptors per process.
const CONNECTIONS: usize = 900;

#[test]
fn probes_are_answered_while_hundreds_of_connections_are_open() {
    let (_server, address) = server(healthy(), None, limits());
    let mut idle: Vec<TcpStream> = Vec::new();
    for n in 0..CONNECTIONS {
        let mut stream = connect(address);
        if n % 2 == 0 {
            stream
                .write_all(b"GET /healthz HTTP/1.1\r\nX: ")
                .expect("sent");
        }
        idle.push(stream);
        if n % 100 == 99 {
            assert!(probe(address).ends_with("ok\n"), "after {n}");
        }
    }
    until_closed(&mut idle[0]);
    until_closed(&mut idle[CONNECTIONS - 100]);
    let newest = &mut idle[CONNECTIONS - 1];
    newest.set_read_timeout(Some(SHORT)).expect("set");
    let mut byte = [0];
    assert_eq!(
        newest.read(&mut byte).expect_err("still open").kind(),
        ErrorKind::WouldBlock
    );
}

/// A connection that has sent a request is kept while idle ones are closed.
#[test]
fn connections_without_a_request_are_closed_first() {
    let (_server, address) = server(
        healthy(),
        None,
        PortLimits {
            connections: 4,
            ..limits()
        },
    );
    let mut asks = connect(address);
    let ask = |stream: &mut TcpStream| {
        stream
            .write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .expect("sent");
        let mut answer = [0; 1024];
        let n = stream.read(&mut answer).expect("answered");
        String::from_utf8_lossy(&answer[..n]).into_owned()
    };
    assert!(ask(&mut asks).ends_with("ok\n"));
    let mut idle = Vec::new();
    for _ in 0..20 {
        idle.push(connect(address));
        assert!(ask(&mut asks).ends_with("ok\n"));
    }
    until_closed(&mut idle[0]);
}

#[test]
fn request_headers_have_a_size_limit() {
    let (_server, address) = server(healthy(), None, limits());
    let head = |size: usize| {
        format!(
            "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nX: {}\r\n\r\n",
            "x".repeat(size)
        )
    };
    let ask = |size| {
        let mut stream = connect(address);
        stream.write_all(head(size).as_bytes()).expect("sent");
        until_closed(&mut stream)
    };
    assert!(ask(30 << 10).starts_with("HTTP/1.1 200"));
    assert!(ask(33 << 10).starts_with("HTTP/1.1 431"));
}

/// No endpoint needs a request body, so a client cannot fill the memory with one.
#[test]
fn request_bodies_are_not_read() {
    let (_server, address) = server(healthy(), None, limits());
    let mut stream = connect(address);
    stream
        .write_all(
            b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999999999\r\n\r\n",
        )
        .expect("sent");
    let part = [b'x'; 1 << 16];
    let parts = (0..2000).take_while(|_| stream.write_all(&part).is_ok());
    // The kernel buffers a few megabytes.
    assert!(parts.count() < 1000, "the server reads the body");
}

#[test]
fn tls_1_1_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    // The client accepts only this algorithm.
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let names = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    let signed = names.self_signed(&pair).expect("a certificate");
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    std::fs::write(&cert, signed.pem()).expect("written");
    std::fs::write(&key, pair.serialize_pem()).expect("written");
    let certificate = Certificate::new((cert, key));
    let (_server, address) = server(healthy(), Some(certificate), limits());
    // The first byte of the response is the type of its record.
    for (version, record) in [(2, ALERT), (3, HANDSHAKE)] {
        let mut stream = connect(address);
        stream.write_all(&client_hello(version)).expect("sent");
        let mut answer = [0; 7];
        stream.read_exact(&mut answer).expect("answered");
        assert_eq!(answer[0], record, "TLS 1.{}: {answer:?}", version - 1);
        // The reason of the alert is the protocol version.
        assert!(record == HANDSHAKE || answer[6] == 70, "{answer:?}");
    }
}

/// Types of TLS records.
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;

/// Returns the first message of a client that supports no later TLS version than 1.1 (`minor` 2) or
/// 1.2 (`minor` 3).
fn client_hello(minor: u8) -> Vec<u8> {
    // Extensions: the group secp256r1, and signatures with ECDSA and SHA-256.
    let extensions = [&[0, 10, 0, 4, 0, 2, 0, 23][..], &[0, 13, 0, 4, 0, 2, 4, 3]].concat();
    // The version, 32 random bytes, no session, one cipher suite and no compression.
    let suite = [0, 0, 2, 0xc0, 0x2b, 1, 0, 0, extensions.len() as u8];
    let hello = [&[3, minor][..], &[7; 32], &suite, &extensions].concat();
    let size = hello.len() as u8;
    [&[HANDSHAKE, 3, 1, 0, size + 4, 1, 0, 0, size][..], &hello].concat()
}

/// The main loop does not answer, and questions fill its queue.
#[tokio::test(flavor = "multi_thread")]
async fn questions_are_rejected_while_sixteen_wait() {
    let clocks = RealClocks::starting_at(None);
    let (status, questions) = Status::new(clocks, Leadership::alone(clocks));
    let (_server, address) = server(admin(status, false), None, limits());
    let ask = || {
        let mut stream = connect(address);
        let head =
            "GET /explain?ip=10.0.0.1 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(head.as_bytes()).expect("sent");
        stream
    };
    let _waiting: Vec<TcpStream> = (0..16).map(|_| ask()).collect();
    super::chart::until("16 questions wait", async || questions.len() == 16).await;
    let answer = until_closed(&mut ask());
    assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
    assert_eq!(questions.len(), 16);
}

/// Reports when it is dropped.
struct DropSignal(Sender<()>);

impl Drop for DropSignal {
    fn drop(&mut self) {
        self.0.send(()).unwrap_or_default();
    }
}

/// Returns a router that answers with a gigabyte and reports when a response is dropped.
fn endless() -> (Router, Receiver<()>) {
    let (alive, dropped) = channel();
    let route = get(async move || {
        let held = DropSignal(alive.clone());
        let pieces = (0..16_384).map(move |_| {
            let _held = &held;
            Ok::<_, std::convert::Infallible>(Bytes::from_static(&[b'x'; 65_536]))
        });
        Body::from_stream(stream::iter(pieces))
    });
    (Router::new().route("/metrics", route), dropped)
}

#[test]
fn unread_responses_are_dropped() {
    let (app, dropped) = endless();
    let (_server, address) = server(
        app,
        None,
        PortLimits {
            age: SHORT,
            last_request: SHORT,
            ..limits()
        },
    );
    let mut stream = connect(address);
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .expect("sent");
    stream.read_exact(&mut [0]).expect("the response starts");
    dropped
        .recv_timeout(LONG)
        .expect("the response is dropped while the client is connected");
}
