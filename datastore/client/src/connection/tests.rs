//! Request counters, silence of dependencies and renewal of credentials.

use std::io::IsTerminal as _;

use ipam_objects::update::ResourceKind;
use tokio::sync::oneshot;

use super::client::client;
use super::credentials::Reuse;
use super::renewal::await_first_client;
use super::*;
use crate::fake::{BodySender, ReceivedRequest, Server, now, pass, refusal, send};
use crate::lookup;

/// A kubeconfig with two contexts, each with its name as namespace. No server listens at its
/// address.
const CONFIG: &str = "{apiVersion: v1, kind: Config, current-context: one, contexts: [
    {name: one, context: {cluster: c, user: u, namespace: one}},
    {name: other, context: {cluster: c, user: u, namespace: other}}],
    clusters: [{name: c, cluster: {server: 'http://127.0.0.1:1'}}], users: [{name: u, user: {}}]}";

/// Stalls a response before its headers or, with `half`, in the middle of the body.
async fn stall(
    request: ReceivedRequest,
    half: bool,
) -> (Option<ReceivedRequest>, Option<BodySender>) {
    if !half {
        return (Some(request), None);
    }
    let mut pieces = request.begin(200, &[]);
    send(&mut pieces, "{\"metadata\":").await;
    (None, Some(pieces))
}

fn silence(connection: &Connection, of: Dependency) -> Option<Duration> {
    connection
        .liveness()
        .silences()
        .into_iter()
        .find(|(dependency, _)| *dependency == of)
        .map(|(_, silence)| silence)
}

/// Sends requests to a server that never completes a response. Each attempt must end within
/// `limit`, and the silence must continue until there is a response.
async fn stalls(purpose: Purpose, tries: u32, limit: Duration) {
    for half in [false, true] {
        let mut server = Server::new();
        let connection = server.connection.clone();
        let of = dependency(purpose, "IPAMBlock");
        let ask = async {
            match purpose {
                Purpose::Get | Purpose::List => connection.read(purpose, "IPAMBlock", "/b").await,
                _ => {
                    connection
                        .write(purpose, "IPAMBlock", "/b", Vec::new())
                        .await
                }
            }
        };
        let hang = async {
            let mut held = Vec::new();
            loop {
                held.push(stall(server.request().await, half).await);
                assert!(held.len() <= tries as usize, "{purpose:?} was repeated");
            }
        };
        let start = now().await;
        let answer = tokio::select! {
            answer = ask => answer,
            () = hang => unreachable!("never ends"),
        };
        let took = now().await - start;
        let pauses = Duration::from_secs(3);
        assert!(
            matches!(answer, ApiResponse::Nothing(_)),
            "{purpose:?}: {answer:?}"
        );
        assert!(
            took >= limit * tries && took <= limit * tries + pauses,
            "{purpose:?} took {took:?}"
        );
        assert!(
            silence(&connection, of) > Some(Duration::ZERO),
            "{purpose:?}: the silence continues"
        );
        let ask = async {
            connection
                .timed(
                    of,
                    purpose,
                    "IPAMBlock",
                    connection.send(Method::GET, "/b".into(), Vec::new(), OBJECT_TIMEOUT),
                )
                .await
        };
        tokio::join!(ask, async { server.request().await.status(500, &[]).await });
        assert_eq!(
            silence(&connection, of),
            Some(Duration::ZERO),
            "{purpose:?}: an error response ends the silence"
        );
    }
}

/// A server may respond for some kinds and be silent for others: the silence of each kind, and of
/// rechecks, is measured separately.
#[tokio::test(start_paused = true)]
async fn silence_is_measured_separately_for_each_dependency() {
    let mut server = Server::new();
    let connection = server.connection.clone();
    let hang = async {
        let mut held = Vec::new();
        loop {
            let request = server.request().await;
            if request.what.contains("/apis") || request.what.contains("/version") {
                request.status(200, &[]).await;
            } else {
                held.push(request);
            }
        }
    };
    let ask = async {
        let quick = async {
            for _ in 0..4 {
                pass(Duration::from_secs(9)).await;
                connection.read(Purpose::Get, "APIGroup", "/apis").await;
                connection.read(Purpose::Get, "Version", "/version").await;
            }
        };
        let (_, _, _, ()) = tokio::join!(
            lookup(&connection, ResourceKind::Pod, "ns", "p"),
            connection.read(Purpose::Get, "IPAMBlock", "/b"),
            connection.write(Purpose::Update, "IPAMHandle", "/h", Vec::new()),
            quick
        );
    };
    tokio::select! {
        () = ask => {}
        () = hang => unreachable!("never ends"),
    }
    for silent in [
        Dependency::Recheck("Pod"),
        Dependency::Read("IPAMBlock"),
        Dependency::Write("IPAMHandle"),
    ] {
        assert!(
            silence(&connection, silent) > Some(Duration::ZERO),
            "{silent}: {:?}",
            connection.liveness()
        );
    }
    for answered in [Dependency::Read("APIGroup"), Dependency::Read("Version")] {
        assert_eq!(
            silence(&connection, answered),
            Some(Duration::ZERO),
            "{answered}"
        );
    }
}

/// Returns a kubeconfig that is a pipe without a writer, which behaves like a credential plugin
/// that never prints its credentials.
fn pipe() -> (tempfile::TempDir, PathBuf, Access) {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&path).status();
    assert!(made.expect("runs").success());
    let access = Access {
        kubeconfig: Some(path.clone()),
        context: None,
    };
    (dir, path, access)
}

#[tokio::test(start_paused = true)]
async fn renewal_times_out_if_no_credentials_arrive() {
    let (_dir, path, access) = pipe();
    let connection = Connection {
        access,
        ..Server::new().connection
    };
    let start = now().await;
    let (one, other) = tokio::join!(connection.renew(), connection.renew());
    assert!(!one && !other);
    assert_eq!(
        (now().await - start).as_secs(),
        OBJECT_TIMEOUT.as_secs(),
        "both calls wait for the same attempt"
    );
    // The credentials arrive late: the pending attempt uses them, and no other attempt has started.
    tokio::time::resume();
    std::fs::write(&path, CONFIG).expect("written");
    assert!(connection.renew().await);
}

#[tokio::test(start_paused = true)]
async fn only_a_person_at_a_terminal_may_take_longer_than_a_minute_to_log_in() {
    for is_attended in [false, true] {
        let (_dir, path, access) = pipe();
        let mut login = std::pin::pin!(await_first_client(&access, is_attended));
        let early = timeout(Duration::from_secs(3600), &mut login).await;
        std::fs::write(&path, CONFIG).expect("written");
        match early {
            Ok(ended) => {
                let error = ended.err().expect("no client").to_string();
                assert!(!is_attended && error.ends_with("within 60 s"), "{error}");
            }
            Err(_) => assert!(is_attended && login.await.is_ok()),
        }
    }
}

/// Runs itself again, with a terminal as standard input and a pipe as standard error.
#[tokio::test(start_paused = true)]
async fn a_person_may_take_long_although_errors_are_redirected() {
    if std::io::stdin().is_terminal() && !std::io::stderr().is_terminal() {
        let (_dir, path, access) = pipe();
        let early = timeout(Duration::from_secs(3600), Connection::new(access)).await;
        std::fs::write(&path, CONFIG).expect("written");
        assert!(early.is_err(), "the login has no deadline");
        return;
    }
    let terminal = std::fs::File::open("/dev/ptmx").expect("a new terminal");
    assert!(terminal.is_terminal());
    let mut again = std::process::Command::new(std::env::current_exe().expect("a path"));
    again.arg("a_person_may_take_long_although_errors_are_redirected");
    let output = again.stdin(terminal).output().expect("runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(" 1 passed"), "{report}");
}

#[test]
fn renewal_timeout_doubles_with_every_hanging_attempt() {
    let mut renewal = Renewal::default();
    for (began, minutes) in [(0_u64, 5), (400, 10), (4_000, 20)] {
        let at = |seconds| Duration::from_secs(began + seconds);
        renewal.pending = Some((at(0), oneshot::channel().1));
        renewal.give_up(at(minutes * 60 - 1));
        assert!(
            renewal.pending.is_some(),
            "abandoned before {minutes} minutes"
        );
        renewal.give_up(at(minutes * 60));
        assert!(
            renewal.pending.is_none(),
            "not abandoned after {minutes} minutes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn reads_from_a_stalled_server_time_out() {
    stalls(Purpose::Get, 4, OBJECT_TIMEOUT).await;
}

#[tokio::test(start_paused = true)]
async fn list_pages_from_a_stalled_server_time_out() {
    stalls(Purpose::List, 4, LIST_TIMEOUT).await;
}

#[tokio::test(start_paused = true)]
async fn writes_to_a_stalled_server_time_out_and_are_not_retried() {
    for purpose in [Purpose::Create, Purpose::Update, Purpose::Delete] {
        stalls(purpose, 1, OBJECT_TIMEOUT).await;
    }
}

/// Returns a file with [`CONFIG`], and a connection to an in-memory server that renews its client
/// from this file.
fn renewable(server: &Server) -> (tempfile::NamedTempFile, Connection) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), CONFIG).expect("written");
    let access = Access {
        kubeconfig: Some(file.path().into()),
        context: None,
    };
    (
        file,
        Connection {
            access,
            ..server.connection.clone()
        },
    )
}

#[tokio::test]
async fn requested_context_overrides_the_current_context() {
    let url = "http://127.0.0.1:1/".to_owned();
    let (_file, connection) = renewable(&Server::new());
    for (context, namespace) in [(None, "one"), (Some("other"), "other")] {
        let access = Access {
            context: context.map(Into::into),
            ..connection.access.clone()
        };
        let connection = Connection::new(access).await.expect("a client");
        assert_eq!(connection.client().default_namespace(), namespace);
        let endpoint = Endpoint {
            context: namespace.into(),
            url: url.clone(),
        };
        assert_eq!(*connection.endpoint(), endpoint);
    }
}

#[tokio::test]
async fn all_contexts_are_named() {
    let (_file, connection) = renewable(&Server::new());
    let names = context_names(&connection.access).expect("readable");
    assert_eq!(names, ["one", "other"]);
}

#[tokio::test]
async fn the_kubeconfig_is_read_again_if_the_server_is_not_trusted() {
    let untrusted = rustls::Error::from(rustls::CertificateError::UnknownIssuer).to_string();
    for (error, namespace) in [("connection refused", "default"), (&untrusted, "one")] {
        let (_file, connection) = renewable(&Server::new());
        connection.renew_if_untrusted(error).await;
        assert_eq!(connection.client().default_namespace(), namespace);
    }
}

#[tokio::test]
async fn renewal_keeps_the_context_of_the_start() {
    let (file, other) = renewable(&Server::new());
    let connection = Connection::new(other.access).await.expect("a client");
    let switched = CONFIG.replace("current-context: one", "current-context: other");
    std::fs::write(file.path(), switched).expect("written");
    assert!(connection.renew().await);
    assert_eq!(connection.client().default_namespace(), "one");
}

#[tokio::test]
async fn nothing_replaces_a_kubeconfig_that_was_named() {
    let access = Access {
        kubeconfig: Some("/no/such/file".into()),
        context: None,
    };
    let failed = client(access, Reuse::Never)
        .await
        .err()
        .expect("no file")
        .to_string();
    assert!(failed.contains("/no/such/file"), "{failed}");
    assert!(!failed.contains("service account"), "{failed}");
}

#[tokio::test]
async fn rejected_credentials_are_renewed_and_the_read_is_retried_once() {
    let mut server = Server::new();
    let (file, connection) = renewable(&server);
    // Keeps the in-memory server alive after the client of the connection is replaced.
    let _first = connection.client();
    let (_, requests) = server
        .answering(
            vec![refusal(401)],
            connection.read(Purpose::Get, "IPAMBlock", "/b"),
        )
        .await;
    assert_eq!(
        (requests.len(), connection.requests()),
        (1, [((Verb::Get, "IPAMBlock"), 2)].into())
    );
    assert_eq!(
        connection.client().default_namespace(),
        "one",
        "the second request went through the new client"
    );
    // Many requests fail at the same time: the file is read once for all of them.
    file.close().expect("removed");
    assert!(connection.renew().await);
}

#[tokio::test]
async fn separate_connection_shares_only_the_request_counters() {
    let mut server = Server::new();
    let (_file, connection) = renewable(&server);
    let (pulses, received) = std::sync::mpsc::channel();
    let connection =
        connection.with_heartbeat(Arc::new(move || pulses.send(()).expect("received")));
    let separate = connection.separate().await.expect("a client");
    let (_, requests) = server
        .answering(
            Vec::new(),
            separate.write(Purpose::Update, "IPAMBlock", "/b", Vec::new()),
        )
        .await;
    assert_eq!(
        (requests.len(), received.try_iter().count()),
        (0, 0),
        "the separate connection has its own client and no heartbeat callback"
    );
    server
        .answering(
            vec![refusal(409)],
            connection.write(Purpose::Update, "IPAMBlock", "/b", Vec::new()),
        )
        .await;
    assert_eq!(received.try_iter().count(), 1);
    assert_eq!(
        connection.requests(),
        [((Verb::Update, "IPAMBlock"), 2)].into()
    );
    assert_eq!(separate.requests(), connection.requests());
    // A connection whose renewal hangs does not block another connection.
    let _held = connection.renewing.lock().await;
    assert!(separate.renew().await);
}

#[tokio::test(start_paused = true)]
async fn requests_are_counted_by_verb_kind_and_response() {
    let mut server = Server::new();
    let connection = server.connection.clone();
    let work = async {
        connection.read(Purpose::Get, "Pod", "/p").await;
        connection.read(Purpose::List, "Pod", "/p").await;
        for purpose in [
            Purpose::Create,
            Purpose::Update,
            Purpose::Delete,
            Purpose::Delete,
        ] {
            connection.write(purpose, "Pod", "/p", Vec::new()).await;
        }
    };
    let ok = || (200, String::new());
    let (_, requests) = server
        .answering(
            vec![refusal(500), ok(), ok(), ok(), refusal(409), ok(), ok()],
            work,
        )
        .await;
    let methods: Vec<&str> = requests.iter().map(|(what, _)| what.as_str()).collect();
    assert_eq!(
        methods,
        [
            "GET /p",
            "GET /p",
            "GET /p",
            "POST /p",
            "PUT /p",
            "DELETE /p",
            "DELETE /p"
        ]
    );
    let counts = [
        (Verb::Get, 2),
        (Verb::List, 1),
        (Verb::Create, 1),
        (Verb::Update, 1),
        (Verb::Delete, 2),
    ];
    assert_eq!(
        connection.requests(),
        counts.map(|(verb, n)| ((verb, "Pod"), n)).into()
    );
    let answers = [
        ("get", "5xx", 1),
        ("get", "2xx", 1),
        ("list", "2xx", 1),
        ("create", "2xx", 1),
        ("update", "409", 1),
        ("delete", "2xx", 2),
    ];
    assert_eq!(
        connection.traffic().numbers().requests,
        answers
            .map(|(verb, class, n)| ((verb, "Pod", class), n))
            .into()
    );
}

#[tokio::test]
async fn request_durations_add_up_to_at_most_the_elapsed_time() {
    let clock = MonotonicClock::start();
    let mut server = Server::new();
    let connection = server.connection.clone();
    for _ in 0..20 {
        server
            .answering(
                vec![(200, String::new())],
                connection.read(Purpose::Get, "Pod", "/p"),
            )
            .await;
    }
    let all = clock.elapsed().as_secs_f64();
    let durations = &connection.traffic().numbers().durations["get"];
    assert!(
        durations.count == 20 && durations.sum > 0.0 && durations.sum <= all,
        "{durations:?} within {all} s"
    );
}

#[tokio::test]
async fn the_time_of_a_transfer_leaves_out_the_wait_for_the_headers() {
    let clock = MonotonicClock::start();
    let mut server = Server::new();
    let connection = server.connection.clone();
    let transfer = Transfer::default();
    let target = Target {
        transfer: Some(&transfer),
        ..Target::from("/p")
    };
    let serve = async {
        let request = server.request().await;
        let answered = clock.elapsed();
        request.page("1", "", &[]).await;
        answered
    };
    let (_, answered) = tokio::join!(connection.read_page("Pod", target), serve);
    let time = transfer.time();
    let at_most = clock.elapsed() - answered;
    assert!(
        !time.is_zero() && time <= at_most,
        "{time:?} within {at_most:?}"
    );
}

#[test]
fn invalid_kubeconfig_is_reported_without_its_content() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let access = Access {
        kubeconfig: Some(file.path().into()),
        context: None,
    };
    for text in [
        "users:\n- name: u\n  user: {token: s3cret]\n",
        "users:\n- name: u\n  user: s3cret\n",
    ] {
        std::fs::write(file.path(), text).expect("written");
        let error = kubeconfig::load_context(&access)
            .err()
            .expect("an error")
            .to_string();
        assert!(!error.contains("s3cret"), "{error}");
        let place = format!("{} is invalid at line 3, column ", file.path().display());
        assert!(error.contains(&place), "{error}");
    }
}
