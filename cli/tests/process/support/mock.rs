//! Stand-ins on loopback for an API server, a proxy and an OIDC issuer.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use ipam_client::{Access, Connection};
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::http::tls::Certificate;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::support::shell::{ipamctl, result};

pub const REFUSAL: &str = "refused by the mock";
pub const FUTURE: &str = "2999-01-01T00:00:00Z";

/// A request that a mock has received.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Method and target.
    pub what: String,
    pub headers: http::HeaderMap,
    pub body: String,
}

impl Seen {
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().expect("text"))
    }
}

pub fn refuse(_: &Seen) -> (StatusCode, Value) {
    let status = json!({ "apiVersion": "v1", "kind": "Status", "status": "Failure", "code": 403,
        "message": REFUSAL });
    (StatusCode::FORBIDDEN, status)
}

pub struct Mock {
    /// Host and port.
    pub address: String,
    /// Certificate of the server, in base64.
    pub authority: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    folder: TempDir,
    _task: JoinSet<()>,
}

impl Mock {
    pub async fn start(tls: bool, answer: fn(&Seen) -> (StatusCode, Value)) -> Self {
        let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a pair");
        Self::presenting(&pair.cert.pem(), &pair.signing_key, tls, answer).await
    }

    /// Starts a server with a chain of certificates.
    pub async fn presenting(
        chain: &str,
        key: &rcgen::KeyPair,
        tls: bool,
        answer: fn(&Seen) -> (StatusCode, Value),
    ) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let files = (folder.path().join("cert"), folder.path().join("key"));
        std::fs::write(&files.0, chain).expect("written");
        std::fs::write(&files.1, key.serialize_pem()).expect("written");
        let tls = tls.then(|| Certificate::new(files).followed().expect("valid").0);
        let seen = Arc::<Mutex<Vec<Seen>>>::default();
        let all = seen.clone();
        let app = Router::new().fallback(move |request: Request| async move {
            let (head, body) = request.into_parts();
            let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
            let request = Seen {
                what: format!("{} {}", head.method, head.uri),
                headers: head.headers,
                body: String::from_utf8_lossy(&body).into_owned(),
            };
            let (status, body) = answer(&request);
            all.lock().expect("not poisoned").push(request);
            (
                status,
                [(CONTENT_TYPE, "application/json")],
                body.to_string(),
            )
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let mut task = JoinSet::new();
        task.spawn(async { match serve(listener, app, tls, PortLimits::default()).await {} });
        Self {
            address,
            authority: BASE64.encode(chain.as_bytes()),
            seen,
            folder,
            _task: task,
        }
    }

    /// Starts an API server or, without TLS, a proxy. Both refuse every request.
    pub async fn refusing(tls: bool) -> Self {
        Self::start(tls, refuse).await
    }

    /// Returns the requests since the previous call.
    pub fn seen(&self) -> Vec<Seen> {
        std::mem::take(&mut self.seen.lock().expect("not poisoned"))
    }

    /// Returns a header of the requests since the previous call, without repetitions.
    pub fn headers(&self, name: &str) -> Vec<String> {
        let mut all: Vec<String> = self.seen().iter().map(|r| r.header(name).into()).collect();
        all.dedup();
        all
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).expect("readable")
    }

    /// Writes a kubeconfig with a user of this server.
    pub fn configure(&self, user: Value) {
        let cluster = json!({ "server": format!("https://{}", self.address),
            "certificate-authority-data": self.authority });
        self.configure_with(cluster, user);
    }

    /// Writes a kubeconfig with any cluster and user.
    pub fn configure_with(&self, cluster: Value, user: Value) {
        let config = json!({ "apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{ "name": "c", "cluster": cluster }],
            "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u" } }],
            "users": [{ "name": "u", "user": user }] });
        std::fs::write(self.file("kubeconfig"), format!("# mine\n{config}\n")).expect("written");
    }

    /// Runs `ipamctl check` with the kubeconfig, and returns its error.
    pub fn check(&self, variables: &[(&str, &str)]) -> String {
        let mut command = ipamctl(&["check", "--kubeconfig"]);
        for name in ["HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"] {
            command.env_remove(name);
        }
        command.arg(self.file("kubeconfig"));
        let (_, error, status) = result(&command.envs(variables.to_vec()).output().expect("runs"));
        assert_eq!(status, Some(1), "{error}");
        error
    }

    #[track_caller]
    pub fn assert_reached(&self, variables: &[(&str, &str)]) {
        let error = self.check(variables);
        assert!(error.contains(REFUSAL), "{variables:?}: {error}");
    }

    /// Returns a user whose plugin notes each run in the file `runs`, and prints the file `status`.
    pub fn plugin(&self, status: Value) -> Value {
        self.set_status(status);
        let script = r#"echo "$KUBERNETES_EXEC_INFO" >> "$1/runs"; cat "$1/$FILE""#;
        json!({ "exec": { "apiVersion": "client.authentication.k8s.io/v1", "command": "sh",
            "args": ["-c", script, "sh", self.folder.path()], "provideClusterInfo": true,
            "interactiveMode": "IfAvailable",
            "env": [{ "name": "FILE", "value": "status" }] } })
    }

    pub fn set_status(&self, status: Value) {
        let credential = json!({ "apiVersion": "client.authentication.k8s.io/v1",
            "kind": "ExecCredential", "status": status });
        std::fs::write(self.file("status"), credential.to_string()).expect("written");
    }

    pub async fn connection(&self) -> Connection {
        let access = Access {
            kubeconfig: Some(self.file("kubeconfig")),
            context: None,
        };
        Connection::new(access).await.expect("a client")
    }
}

/// Returns an ID token that expires in about this year.
pub fn id_token(year: i64) -> String {
    let claims = json!({ "exp": (year - 1970) * 365 * 86_400 }).to_string();
    format!("e30.{}.sign", BASE64URL_NOPAD.encode(claims.as_bytes()))
}

/// The secret of a client that must send it in the form, and the header that is therefore refused.
pub const FORM_ONLY: &str = "form";
const FORM_ONLY_IN_HEADER: &str = "Basic Y2xpOmZvcm0=";

/// An issuer that exchanges the refresh token `refresh-1` for `refresh-2`.
pub fn issue(request: &Seen) -> (StatusCode, Value) {
    match request.what.as_str() {
        "GET /realm/.well-known/openid-configuration" => {
            let url = format!("https://{}/token", request.header("host"));
            (StatusCode::OK, json!({ "token_endpoint": url }))
        }
        "POST /token" if request.header("authorization") == FORM_ONLY_IN_HEADER => (
            StatusCode::UNAUTHORIZED,
            json!({ "error": "invalid_client" }),
        ),
        "POST /token" if request.body.contains("refresh_token=refresh-1") => {
            let tokens = json!({ "id_token": id_token(2999), "refresh_token": "refresh-2",
                "access_token": "unused" });
            (StatusCode::OK, tokens)
        }
        _ => (StatusCode::BAD_REQUEST, json!({ "error": "invalid_grant" })),
    }
}

pub fn oidc_user(issuer: &Mock, refresh_token: &str, secret: &str) -> Value {
    json!({ "auth-provider": { "name": "oidc", "config": {
        "idp-issuer-url": format!("https://{}/realm/", issuer.address),
        "idp-certificate-authority-data": issuer.authority,
        "client-id": "cli", "client-secret": secret,
        "id-token": id_token(2001), "refresh-token": refresh_token } } })
}
