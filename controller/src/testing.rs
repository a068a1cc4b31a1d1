//! Test support for this crate: an in-memory cluster, a small API server, and log capture.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use axum::Router;
use ipam::MemStore;
use ipam_client::{Access, Connection};
use ipam_objects::Update;
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_tests::script::World;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tracing_subscriber::fmt::MakeWriter;

use crate::http::ports::{PortLimits, serve};
use crate::http::tls::Certificate;
use crate::state::ledger::Ledger;
use crate::state::sources::{MemFeed, UpdateSource as _};
use crate::state::view::View;

/// Creates a cluster from a script (`ipam_tests::script`). Returns its store, the feed that follows
/// the store, and a fully synced view.
pub(crate) fn cluster(script: &str) -> (MemStore, MemFeed, View) {
    let mut world = World::default();
    world.say(script).unwrap_or_else(|e| panic!("{e}"));
    // The script runs against the library build of this crate, whose types differ from those of the
    // unit tests. The type of the cache is the same in both.
    let mut view = View::live();
    view.cache = std::mem::take(&mut world.operator.view.cache);
    ResourceKind::ALL
        .into_iter()
        .for_each(|kind| view.apply(&Update::Sync(kind, SyncState::Full)));
    let mut feed = MemFeed::new(&world.store);
    feed.drain(&mut |update| view.apply(&update))
        .expect("an in-memory feed stays valid");
    (world.store, feed, view)
}

/// Returns the ledger of a process that has been running, and has seen every node depart.
pub(crate) fn running_ledger() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.observed = Some(ipam_accounting::Time::UNIX_EPOCH);
    ledger
}

/// An HTTP server with the given router. The server ends when it is dropped.
pub(crate) struct Server {
    folder: TempDir,
    /// The cluster of the kubeconfig.
    cluster: Value,
    /// The task of the server, and other tasks that end with it.
    pub tasks: JoinSet<()>,
}

impl Server {
    pub(crate) async fn start(app: Router) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { drop(axum::serve(listener, app).await) });
        let folder = tempfile::tempdir().expect("a folder");
        Self::new(
            folder,
            json!({ "server": format!("http://{address}") }),
            tasks,
        )
    }

    /// Starts a server with TLS, without which a client sends no token.
    pub(crate) async fn start_secure(app: Router) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a pair");
        let cert = folder.path().join("cert");
        let key = folder.path().join("key");
        std::fs::write(&cert, pair.cert.pem()).expect("written");
        std::fs::write(&key, pair.signing_key.serialize_pem()).expect("written");
        let (tls, _) = Certificate::new((cert, key)).followed().expect("valid");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("https://{}", listener.local_addr().expect("bound"));
        let mut tasks = JoinSet::new();
        tasks
            .spawn(async { match serve(listener, app, Some(tls), PortLimits::default()).await {} });
        Self::new(
            folder,
            json!({ "server": url, "certificate-authority": "cert" }),
            tasks,
        )
    }

    fn new(folder: TempDir, cluster: Value, tasks: JoinSet<()>) -> Self {
        let server = Self {
            folder,
            cluster,
            tasks,
        };
        server.write(json!({}));
        server
    }

    /// Replaces the token in the kubeconfig.
    pub(crate) fn set_token(&self, token: &str) {
        self.write(json!({ "token": token }));
    }

    fn write(&self, user: Value) {
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{ "name": "test", "cluster": self.cluster }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "none" } }],
            "users": [{ "name": "none", "user": user }],
        });
        std::fs::write(self.folder.path().join("kubeconfig"), config.to_string()).expect("written");
    }

    /// Creates a connection to the server.
    pub(crate) async fn connection(&self) -> Connection {
        let access = Access {
            kubeconfig: Some(self.folder.path().join("kubeconfig")),
            context: None,
        };
        Connection::new(access).await.expect("a client")
    }
}

/// Captured log output.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }

    /// Returns the lines that contain `part`.
    pub(crate) fn lines(&self, part: &str) -> Vec<String> {
        self.text()
            .lines()
            .filter(|l| l.contains(part))
            .map(str::to_owned)
            .collect()
    }

    pub(crate) fn install(&self) -> tracing::subscriber::DefaultGuard {
        // With only one subscriber, tracing disables a log line for all threads if a thread without
        // a subscriber reaches the line first. A second subscriber prevents this.
        static ANOTHER: OnceLock<tracing::Dispatch> = OnceLock::new();
        ANOTHER.get_or_init(|| {
            tracing::Dispatch::new(
                tracing_subscriber::fmt()
                    .with_writer(std::io::sink)
                    .finish(),
            )
        });
        tracing::subscriber::set_default(
            tracing_subscriber::fmt()
                .with_ansi(false)
                .with_writer(self.clone())
                .finish(),
        )
    }
}

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Log {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}
