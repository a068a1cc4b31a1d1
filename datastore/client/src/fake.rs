//! An in-memory API server for tests, which answer each request explicitly. Time is tokio's and can
//! be paused.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_body_util::channel::{Channel, Sender};
use ipam_objects::group::ApiGroup;
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, interval, timeout};

use crate::connection::{Access, Connection};
use crate::store::KubeStore;

/// Sender for the body of a response. Dropping it ends the body.
pub type BodySender = Sender<Bytes, io::Error>;

type Answered = Response<Channel<Bytes, io::Error>>;

/// A received request. It stays unanswered while it is kept; dropping it fails the connection.
pub struct ReceivedRequest {
    /// Method, path and query.
    pub what: String,
    /// The `Accept` header.
    pub accept: String,
    /// Body of the request.
    pub body: String,
    /// Time of arrival.
    pub at: Instant,
    answer: oneshot::Sender<Answered>,
}

/// The in-memory server.
pub struct Server {
    requests: mpsc::UnboundedReceiver<ReceivedRequest>,
    /// A connection to the server.
    pub connection: Connection,
}

/// Returns the current time.
pub async fn now() -> Instant {
    interval(Duration::from_secs(1)).tick().await
}

/// Lets `duration` pass.
#[expect(
    clippy::disallowed_methods,
    reason = "tests advance their paused clock with it"
)]
pub async fn pass(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Sends text as part of a response body.
pub async fn send(pieces: &mut BodySender, text: &str) {
    pieces
        .send_data(Bytes::from(text.to_owned()))
        .await
        .expect("the client reads");
}

impl Server {
    /// Creates a server, with a connection to it.
    #[expect(clippy::new_without_default, reason = "only tests create it")]
    pub fn new() -> Self {
        let (sender, requests) = mpsc::unbounded_channel();
        let service = tower::service_fn(move |request: Request<Body>| {
            let sender = sender.clone();
            async move {
                let (answer, answered) = oneshot::channel();
                let what = format!("{} {}", request.method(), request.uri());
                let accept = format!("{:?}", request.headers().get(http::header::ACCEPT));
                let body = request
                    .into_body()
                    .collect()
                    .await
                    .expect("a whole body")
                    .to_bytes();
                let body = String::from_utf8(body.into()).expect("text");
                drop(sender.send(ReceivedRequest {
                    what,
                    accept,
                    body,
                    at: now().await,
                    answer,
                }));
                answered
                    .await
                    .map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))
            }
        });
        // Credentials must not be renewed from the configuration of the user who runs the tests.
        let nowhere = Access {
            kubeconfig: Some("/nowhere".into()),
            context: None,
        };
        Self {
            requests,
            connection: Connection::over(Client::new(service, "default"), nowhere),
        }
    }

    /// Returns a store of the group `projectcalico.org/v3` on this server.
    pub fn store(&self) -> KubeStore {
        KubeStore::new(self.connection.clone(), ApiGroup::V3)
    }

    /// Returns the next request. Fails after an hour without one, which is immediate if time is
    /// paused.
    pub async fn request(&mut self) -> ReceivedRequest {
        let request = timeout(Duration::from_secs(3600), self.requests.recv())
            .await
            .expect("no request was received within an hour");
        request.expect("the connection is still open")
    }

    /// Runs `work` while every request is answered with the result of `answer`. Accepted watches
    /// never end.
    pub async fn during<T>(
        &mut self,
        work: impl Future<Output = T>,
        mut answer: impl FnMut(&ReceivedRequest) -> (u16, String),
    ) -> T {
        let serve = async {
            let mut watches = Vec::new();
            loop {
                let request = self.request().await;
                let ((code, body), watch) = (answer(&request), request.what.contains("watch=1"));
                let mut pieces = request.begin(code, &[]);
                send(&mut pieces, &body).await;
                if watch && code == 200 {
                    watches.push(pieces);
                }
            }
        };
        tokio::select! {
            biased;
            done = work => done,
            () = serve => unreachable!("never ends"),
        }
    }

    /// Runs `work` while the requests are answered with `answers`, in order. Also returns the
    /// requests, each as method, path and query, and body.
    pub async fn answering<T>(
        &mut self,
        answers: Vec<(u16, String)>,
        work: impl Future<Output = T>,
    ) -> (T, Vec<(String, String)>) {
        let mut answers = answers.into_iter();
        let mut all = Vec::new();
        let answer = |request: &ReceivedRequest| {
            all.push((request.what.clone(), request.body.clone()));
            answers
                .next()
                .unwrap_or((500, "no answer is prepared for this request".into()))
        };
        let done = self.during(work, answer).await;
        (done, all)
    }
}

/// Returns a stored row as the server sends it.
pub fn row(name: &str, spec: &Value) -> Value {
    json!({"metadata": {"name": name, "uid": "u", "resourceVersion": "5"}, "spec": spec})
}

/// Returns the `spec` of a block without allocations.
pub fn empty_block() -> Value {
    json!({"cidr": "10.0.0.0/30", "allocations": [null, null, null, null], "unallocated": [0, 1, 2,
        3], "attributes": []})
}

/// Returns a page of a list.
pub fn page(revision: &str, next: &str, items: &[Value]) -> String {
    json!({"metadata": {"resourceVersion": revision, "continue": next}, "items": items}).to_string()
}

/// Returns the response for an object that does not exist.
pub fn absent() -> (u16, String) {
    (
        404,
        json!({"kind": "Status", "reason": "NotFound", "message": "not found",
        "details": {"name": "x"}})
        .to_string(),
    )
}

/// Returns an error response.
pub fn refusal(code: u16) -> (u16, String) {
    (
        code,
        json!({"kind": "Status", "code": code, "message": "no"}).to_string(),
    )
}

impl ReceivedRequest {
    /// Sends the status and headers of a response. The body is sent through the returned sender.
    pub fn begin(self, code: u16, headers: &[(&str, &str)]) -> BodySender {
        let (pieces, body) = Channel::new(4096);
        let mut answer = Response::builder().status(code);
        for (name, value) in headers {
            answer = answer.header(*name, *value);
        }
        drop(self.answer.send(answer.body(body).expect("an answer")));
        pieces
    }

    /// Sends a complete response.
    pub async fn answer(self, code: u16, headers: &[(&str, &str)], body: &str) {
        send(&mut self.begin(code, headers), body).await;
    }

    /// Sends a `Status` object as response.
    pub async fn status(self, code: u16, headers: &[(&str, &str)]) {
        self.answer(code, headers, &refusal(code).1).await;
    }

    /// Sends a page of a list as response.
    pub async fn page(self, revision: &str, next: &str, items: &[Value]) {
        self.answer(200, &[], &page(revision, next, items)).await;
    }
}
