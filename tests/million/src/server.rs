//! An API server on loopback, with generated objects and the limits of the real one.
//!
//! It speaks plain HTTP, asks for no credentials, and compresses nothing.

mod list;
mod request;
mod response;
mod routes;
mod selector;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use clap::Args;
use futures::FutureExt as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use ipam::MonotonicClock;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::interval;

use crate::cluster::Cluster;
pub use crate::cluster::given::GivenObjects;
pub use crate::cluster::writes::Outcome;
pub use crate::cluster::{BLOCKS, HANDLES, PODS};

/// Pause between two rounds of changes, and between two deliveries of a watch.
const TICK: Duration = Duration::from_millis(10);

/// The limits and the load of the server. Times are in seconds.
#[derive(Clone, Copy, Debug, Args)]
pub struct Limits {
    /// Seconds after which a response is cut, unless it is a watch.
    #[arg(long, default_value_t = Limits::REAL.cut)]
    pub cut: f64,
    /// Seconds after the start of a list at which its continue tokens expire.
    #[arg(long, default_value_t = Limits::REAL.token_life)]
    pub token_life: f64,
    /// Seconds for which changes are kept for watches.
    #[arg(long, default_value_t = Limits::REAL.history)]
    pub history: f64,
    /// Number of pods that change each second.
    #[arg(long, default_value_t = Limits::REAL.churn)]
    pub churn: f64,
    /// Share of these pods that are replaced; the others get a new status.
    #[arg(long, default_value_t = Limits::REAL.replaced)]
    pub replaced: f64,
    /// Objects per second of a list in one response.
    #[arg(long, default_value_t = Limits::REAL.list_rate)]
    pub list_rate: f64,
    /// Objects per second of a list in pages.
    #[arg(long, default_value_t = Limits::REAL.page_rate)]
    pub page_rate: f64,
}

impl Limits {
    /// The limits of the real server in a busy cluster, with lists at full speed.
    pub const REAL: Self = Self {
        cut: 60.0,
        token_life: 300.0,
        history: 75.0,
        churn: 500.0,
        replaced: 0.1,
        list_rate: f64::INFINITY,
        page_rate: f64::INFINITY,
    };

    /// The same in a cluster in which no pod changes.
    pub const QUIET: Self = Self {
        churn: 0.0,
        ..Self::REAL
    };
}

/// What has happened to the lists and watches of all objects of a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Requests for a first page or for a whole list. A long list takes one of each.
    pub begun: u32,
    /// Lists that were sent to their end.
    pub completed: u32,
    /// Responses that were cut.
    pub cut: u32,
    /// Watches that ended because their revision had expired.
    pub expired: u32,
}

/// What all requests share.
struct State {
    limits: Limits,
    clock: MonotonicClock,
    cluster: Mutex<Cluster>,
    snapshots: Mutex<list::Snapshots>,
    counts: Mutex<BTreeMap<String, Counts>>,
    /// Gets a byte for each request.
    tally: Option<File>,
}

impl State {
    fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().expect("no request has panicked")
    }

    fn count<T>(&self, resource: &str, change: impl FnOnce(&mut Counts) -> T) -> T {
        let mut counts = self.counts.lock().expect("no request has panicked");
        change(counts.entry(resource.into()).or_default())
    }

    /// Returns the seconds since the start.
    fn now(&self) -> f64 {
        self.clock.elapsed().as_secs_f64()
    }

    #[expect(clippy::disallowed_methods, reason = "the server is slow on purpose")]
    async fn wait_until(&self, time: f64) {
        let left = time - self.now();
        if left > 0.0 {
            tokio::time::sleep(Duration::from_secs_f64(left)).await;
        }
    }
}

/// A running server. It stops when it is dropped.
pub struct Server {
    state: Arc<State>,
    address: SocketAddr,
    _runtime: Runtime,
}

impl Server {
    /// Starts a server with as many allocated addresses, of which `leaks` have no pod.
    ///
    /// # Errors
    /// No port or thread is available.
    pub fn start(addresses: u32, leaks: u32, limits: Limits) -> io::Result<Self> {
        Self::serving(Cluster::new(addresses, leaks), limits, None)
    }

    /// Starts a server with the objects of a test, which only its clients change. It judges no write,
    /// and adds a byte to `tally` for each request, so that another process can count them.
    ///
    /// # Errors
    /// No port or thread is available.
    pub fn with_objects(objects: GivenObjects, tally: File) -> io::Result<Self> {
        Self::serving(objects.into(), Limits::QUIET, Some(tally))
    }

    fn serving(cluster: Cluster, limits: Limits, tally: Option<File>) -> io::Result<Self> {
        let state = Arc::new(State {
            limits,
            tally,
            cluster: cluster.into(),
            clock: MonotonicClock::start(),
            snapshots: Mutex::default(),
            counts: Mutex::default(),
        });
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let address = listener.local_addr()?;
        runtime.spawn(serve(listener, state.clone()));
        runtime.spawn(churn(state.clone()));
        Ok(Self {
            state,
            address,
            _runtime: runtime,
        })
    }

    /// Returns the address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a kubeconfig for the server.
    pub fn kubeconfig(&self) -> String {
        let url = format!("http://{}", self.address);
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "million",
            "clusters": [{ "name": "million", "cluster": { "server": url } }],
            "users": [{ "name": "million", "user": {} }],
            "contexts": [{
                "name": "million", "context": { "cluster": "million", "user": "million" },
            }],
        });
        config.to_string()
    }

    /// Returns the addresses that were allocated without a pod at the start.
    pub fn leaks(&self) -> BTreeSet<Ipv4Addr> {
        self.state.cluster().leaks.clone()
    }

    /// Returns what clients have written so far.
    pub fn outcome(&self) -> Outcome {
        self.state.cluster().outcome.clone()
    }

    /// Returns the counts of a resource, such as [`PODS`].
    pub fn counts(&self, resource: &str) -> Counts {
        self.state.count(resource, |counts| *counts)
    }

    /// Returns the sum of [`Counts::begun`] for all resources.
    pub fn lists_begun(&self) -> u32 {
        let counts = self.state.counts.lock().expect("no request has panicked");
        counts.values().map(|counts| counts.begun).sum()
    }

    /// Ends the watches of a resource with status 410.
    pub fn force_relist(&self, resource: &str) {
        self.state.cluster().expire(resource);
    }
}

async fn serve(listener: TcpListener, state: Arc<State>) {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await.expect("a connection");
        drop(stream.set_nodelay(true));
        let state = state.clone();
        let service = service_fn(move |request| {
            routes::answer(state.clone(), request).map(Ok::<_, Infallible>)
        });
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        while connections.try_join_next().is_some() {}
    }
}

/// Changes pods at the rate of the limits, and forgets old changes.
async fn churn(state: Arc<State>) {
    let mut random = fastrand::Rng::with_seed(1);
    let mut ticks = interval(TICK);
    let mut changed = 0;
    loop {
        ticks.tick().await;
        let due = (state.now() * state.limits.churn) as u64;
        let mut cluster = state.cluster();
        for _ in changed..due {
            cluster.change_a_pod(&mut random, state.limits.replaced);
        }
        changed = due;
        cluster.shorten_histories(Duration::from_secs_f64(state.limits.history));
    }
}

#[cfg(test)]
mod tests;
