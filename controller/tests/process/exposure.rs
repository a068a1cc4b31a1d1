//! Tests what others can see of the operator, and what text of others can do to its output.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use axum::Router;
use http::{HeaderMap, StatusCode, header};
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::http::tls::Certificate;
use ipam_operator::threads::{OwnThread, spawn_with_runtime};
use ipam_tests::crash::assert_no_crash;
use serde_json::{Value, json};

use super::page::start_on_example;
use super::{Running, get, get_as, operator, repo, request};

#[test]
fn ports_accept_only_reading_requests() {
    let (mut running, metrics, admin) = start_on_example();
    let mut asked = 0;
    for (address, paths) in [
        (&metrics, &["/metrics", "/healthz", "/livez", "/readyz"][..]),
        (
            &admin,
            &[
                "/",
                "/leaks",
                "/explain?ip=10.48.7.10",
                "/status",
                "/config",
            ],
        ),
    ] {
        for path in paths {
            let (head, _) = request(address, "GET", path, "*/*", "localhost").expect("answers");
            assert!(head.contains(" 200 OK"), "{path}: {head}");
            let answer = request(address, "HEAD", path, "*/*", "localhost");
            let (head, body) = answer.expect("answers");
            assert!(
                head.contains(" 200 OK") && body.is_empty(),
                "HEAD {path}: {head}"
            );
            for method in ["POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"] {
                let answer = request(address, method, path, "*/*", "localhost");
                let (head, _) = answer.expect("answers");
                assert!(head.contains("405"), "{method} {path}: {head}");
                asked += 1;
            }
        }
    }
    assert_eq!(asked, 9 * 6);
    running.stop("-TERM");
}

/// Text that forges a log line, a metric and a heading, and controls a terminal.
const FORGED: &str = "x\"} 1\nforged 1\r\u{1b}[2J\u{1b}]0;forged\u{7}<h1>forged</h1>";

/// Unlike owners, the handle in a warning is not a string field, which `tracing` would escape.
#[test]
fn handles_are_escaped_in_warnings_and_in_the_timeline() {
    let example = std::fs::read_to_string(repo("examples/leaky-cluster.yaml")).expect("found");
    let mut cluster: Value = yaml_serde::from_str(&example).expect("YAML");
    let forge =
        |id: &mut Value| *id = format!("{}\u{1b}[2j\nforged", id.as_str().expect("text")).into();
    for object in cluster["items"].as_array_mut().expect("a list") {
        if object["kind"] == "IPAMHandle" {
            forge(&mut object["metadata"]["name"]);
            forge(&mut object["spec"]["handleID"]);
            // A release cannot lower these counts.
            object["spec"]["block"] = json!({});
        } else if let Some(Value::Array(entries)) = object.pointer_mut("/spec/attributes") {
            let ids = entries
                .iter_mut()
                .filter_map(|entry| entry.get_mut("handle_id"));
            ids.for_each(forge);
        }
    }
    let dump = tempfile::Builder::new().suffix(".json").tempfile();
    let dump = dump.expect("a file");
    std::fs::write(dump.path(), cluster.to_string()).expect("written");
    let mut command = operator(&["run", "--fast-forward", "--log-format=text"]);
    command.args(["--log-level=warn", "--load"]);
    let output = command.arg(dump.path()).output().expect("runs");
    assert_no_crash(&output);
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(log.contains("count of the handle not lowered"), "{log:?}");
    for text in [log, String::from_utf8_lossy(&output.stdout)] {
        assert!(text.contains(r"\u{1b}[2j\nforged"), "{text:?}");
        assert!(
            !text.contains("\nforged") && !text.contains('\u{1b}'),
            "{text:?}"
        );
    }
}

/// Whoever may write blocks can name any text as the owner of an allocation.
#[test]
fn names_forge_neither_log_lines_nor_metrics_nor_pages() {
    let example = std::fs::read_to_string(repo("examples/leaky-cluster.yaml")).expect("found");
    // JSON strings are valid YAML.
    let name = json!(FORGED).to_string();
    let before = "        namespace: batch\n        node: node-c\n        pod: leaked-2\n";
    let after = format!("        namespace: {name}\n        node: {name}\n        pod: {name}\n");
    assert!(
        example.contains(before),
        "the example contains this allocation"
    );
    let dump = tempfile::Builder::new().suffix(".yaml").tempfile();
    let dump = dump.expect("a file");
    std::fs::write(dump.path(), example.replace(before, &after)).expect("written");
    for format in ["text", "json"] {
        let mut command = operator(&["run", "--listen", "127.0.0.1:0", "--mode", "audit"]);
        let grace = [
            "--leak-grace-period",
            "1s",
            "--log-format",
            format,
            "--complete",
            "Pod",
            "--load",
        ];
        let mut running = Running::start(command.args(grace).arg(dump.path()));
        let mut lines = Vec::new();
        let mut address = || loop {
            let line = running.lines.recv_timeout(super::TIMEOUT).expect("a line");
            let rest = line.split("127.0.0.1:").nth(1).map(|rest| {
                let port = rest.split(|c: char| !c.is_ascii_digit()).next();
                format!("127.0.0.1:{}", port.expect("a port"))
            });
            lines.push(line);
            if let Some(address) = rest {
                return address;
            }
        };
        let (metrics, admin) = (address(), address());
        while !lines.last().is_some_and(|line: &String| {
            line.contains("10.48.7.10") && line.contains("release-address")
        }) {
            lines.push(running.lines.recv_timeout(super::TIMEOUT).expect("a line"));
        }
        assert!(
            lines.iter().any(|line| line.contains("forged")),
            "{lines:#?}"
        );
        for line in &lines {
            assert!(
                !line.starts_with("forged") && !line.contains('\u{1b}'),
                "{line:?}"
            );
            let json = serde_json::from_str::<Value>(line).is_ok();
            assert!(
                format == "text" || json || line.starts_with("Simulation"),
                "{line:?}"
            );
        }
        let (_, page) = get(&metrics, "/metrics").expect("answers");
        assert!(
            !page.lines().any(|line| line.starts_with("forged")),
            "{page}"
        );
        for path in [
            "/",
            "/leaks",
            "/explain?ip=10.48.7.10",
            "/findings",
            "/status",
        ] {
            let (_, page) = get_as(&admin, path, "text/html").expect("answers");
            assert!(!page.contains("<h1>forged"), "{path}: {page}");
        }
        running.stop("-TERM");
    }
}

/// Starts an API server with TLS that rejects every request: with 403 if it has the token
/// `private-token`, and otherwise with 401. Its certificate is the file `cert` in the folder.
fn start_rejecting_server(folder: &Path) -> (SocketAddr, OwnThread<()>) {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a pair");
    let cert = folder.join("cert");
    let key = folder.join("key");
    std::fs::write(&cert, pair.cert.pem()).expect("written");
    std::fs::write(&key, pair.signing_key.serialize_pem()).expect("written");
    let (tls, _) = Certificate::new((cert, key)).followed().expect("valid");
    let app = Router::new().fallback(async |headers: HeaderMap| {
        match headers.get(header::AUTHORIZATION) {
            Some(sent) if sent == "Bearer private-token" => StatusCode::FORBIDDEN,
            _ => StatusCode::UNAUTHORIZED,
        }
    });
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("set");
    let address = listener.local_addr().expect("bound");
    let answers = move || async move {
        let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
        serve(listener, app, Some(tls), PortLimits::default()).await;
    };
    let thread = spawn_with_runtime("server", answers).expect("starts");
    (address, thread)
}

/// The API server rejects every request, so that all errors are logged.
#[test]
fn credentials_appear_in_no_output() {
    let folder = tempfile::tempdir().expect("a folder");
    let (server, _thread) = start_rejecting_server(folder.path());
    let cluster = json!({ "server": format!("https://{server}"), "certificate-authority": "cert" });
    let path = folder.path().join("kubeconfig");
    let config = json!({ "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{ "name": "test", "cluster": cluster }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "user" } }],
        "users": [{ "name": "user", "user": { "token": "private-token" } }] });
    // The kubeconfig is a pipe, which can be read only once.
    let made = Command::new("mkfifo").arg(&path).status();
    assert!(made.expect("runs").success());
    let pipe = path.clone();
    let _written = spawn_with_runtime("pipe", move || async move {
        std::fs::write(pipe, config.to_string()).expect("written");
    })
    .expect("starts");
    let mut command = operator(&["run", "--listen", "127.0.0.1:0", "--log-level", "trace"]);
    command.args(["--cluster-name", "production", "--kubeconfig"]);
    let mut running = Running::start(command.arg(&path));
    let (mut output, mut addresses) = (String::new(), Vec::new());
    while !output.contains("discovery failed") {
        let line = running.lines.recv_timeout(super::TIMEOUT).expect("a line");
        if let Some((_, address)) = line.split_once("address=127.0.0.1:") {
            let port = address.split_whitespace().next().expect("a port");
            addresses.push(format!("127.0.0.1:{port}"));
        }
        output += &line;
    }
    assert!(
        output.contains("403"),
        "the server accepts the token: {output}"
    );
    for (address, path) in [
        (0, "/metrics"),
        (0, "/readyz"),
        (1, "/status"),
        (1, "/config"),
    ] {
        output += &get(&addresses[address], path).expect("answers").1;
    }
    let (_, page) = get_as(&addresses[1], "/status", "text/html").expect("answers");
    for name in [">production (test)<", &format!("API server {server} ")] {
        assert!(page.contains(name), "{name}: {page}");
    }
    output += &page;
    running.stop("-TERM");
    running.lines.iter().for_each(|line| output += &line);
    assert!(!output.contains("private"), "{output}");
}
