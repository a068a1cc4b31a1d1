//! The job of the operator: a trial on a dump, passes, and every route.

use std::collections::BTreeSet;
use std::path::PathBuf;

use axum::Router;
use axum::body::{Body, to_bytes};
use chrono::TimeDelta;
use clap::Parser as _;
use http::Request;
use http::header::ACCEPT;
use ipam::model::Config;
use ipam::{Clock as _, Datastore, Ipam, SystemClock, Time};
use ipam_accounting::inventory::Dirty;
use ipam_client::{Access, Connection, KubeStore};
use ipam_inspect::recheck::{LiveEvidence, Terms};
use ipam_objects::ApiGroup;
use ipam_objects::update::Update;
use ipam_operator::args::{Cli, Command};
use ipam_operator::clocks::{Now, RealClocks};
use ipam_operator::config::OperatorConfig;
use ipam_operator::config::file::FollowedConfig;
use ipam_operator::execute::event::{ActionEvent, ActionKind};
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::execute::recheck::{ClusterRecheck, NoRecheck, Recheck};
use ipam_operator::http::admin::{admin, probes};
use ipam_operator::leadership::Leadership;
use ipam_operator::operator::context::RunContext;
use ipam_operator::operator::session::Session;
use ipam_operator::plan::{Action, Plan, plan};
use ipam_operator::state::sources::{MemFeed, is_row};
use ipam_tests::say;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tower::ServiceExt as _;

use crate::cluster::{Cluster, Shape};
use crate::commands::{self, ON_THE_OPERATOR, expanded};
use crate::cost::Costs;

/// What is requested, each as JSON and as HTML.
const URLS: &[&str] = &[
    "/",
    "/block?cidr=10.0.0.0/28",
    "/blocks",
    "/blocks?as=table&node=node-0",
    "/config",
    "/explain?ip=10.0.0.0",
    "/explain?ip=10.0.0.4",
    "/findings",
    "/healthz",
    "/leaks",
    "/livez",
    "/metrics",
    "/readyz",
    "/refresh.js",
    "/releases",
    "/search?q=$POD",
    "/search?q=$HANDLE",
    "/search?q=node",
    "/status?diagnosis=true",
    "/style.css",
];

fn dump() -> [PathBuf; 1] {
    ["../dump.json".into()]
}

fn configured(flags: &[&str]) -> (FollowedConfig, OperatorConfig) {
    let cli = Cli::parse_from([&["ipam-operator", "run"], flags].concat());
    let Command::Run(run) = cli.command else {
        panic!("another command");
    };
    FollowedConfig::first(run.sources.given(), None, SystemClock.now()).expect("valid")
}

fn load(config: &OperatorConfig) -> Session {
    Session::load(&dump(), &[], config, &mut |_| {}).expect("a dump")
}

fn releases(events: &[ActionEvent]) -> usize {
    let is_release = |event: &&ActionEvent| event.action == ActionKind::ReleaseAddress;
    events.iter().filter(is_release).count()
}

/// Does what `run --load FILE --fast-forward` does. Returns the number of released addresses.
fn trial(mode: &str, start: Time) -> usize {
    let (_, config) = configured(&["--mode", mode]);
    let document = load(&config).fast_forward(start);
    say(document.text("dump.json", start));
    say(serde_json::to_string(&document).expect("JSON"));
    releases(&document.events)
}

/// An operator whose main loop is run step by step, so that nothing else allocates meanwhile.
struct Stepped {
    session: Session,
    feed: MemFeed,
    context: RunContext,
    now: Now,
}

impl Stepped {
    fn new(shape: Shape, start: Time) -> Self {
        let mut flags = vec!["--releases-per-second", "0"];
        // By default there is a series for each combination of pool and node, as in Calico.
        if shape == Shape::OwnPools {
            flags.extend(["--metrics-node-series", "nonzero"]);
        }
        let (file, config) = configured(&flags);
        let session = load(&config);
        let clocks = RealClocks::starting_at(Some(start));
        let leadership = Leadership::alone(clocks);
        let (events, _) = tokio::sync::mpsc::channel(1);
        let set_log = Box::new(|_: &str| {});
        Self {
            feed: MemFeed::of(&session.dump),
            session,
            context: RunContext::new(clocks, (file, config), leadership, events, true, set_log),
            now: Now::both(start),
        }
    }

    /// Runs a pass and publishes its results. Returns the number of released addresses.
    async fn pass(&mut self, store: impl Datastore, recheck: &impl Recheck) -> usize {
        let operator = &mut self.session.operator;
        let ipam = Ipam::new(store, SystemClock);
        let done = operator.step(&ipam, recheck, &mut self.feed, self.now);
        let done = done.await.expect("a valid cache");
        assert!(done.not_ready.is_none() && done.failures.is_empty());
        operator.report(&mut self.context, &self.feed, &done, self.now);
        releases(&done.events)
    }

    async fn pass_in_memory(&mut self) -> usize {
        self.pass(self.session.dump.store.clone(), &NoRecheck).await
    }

    /// Runs a pass that rechecks and writes on the server. The cache does not learn of the writes,
    /// so the pages show both the leaks and their releases.
    async fn pass_on_the_server(&mut self) -> usize {
        let connection = Connection::new(Access::default()).await.expect("a client");
        let store = KubeStore::new(connection.clone(), ApiGroup::V1);
        let recheck = ClusterRecheck {
            connection,
            at_once: 16,
        };
        self.pass(store, &recheck).await
    }

    /// Plans a pass without keeping anything of it. In a pass, requests would hide a square in this.
    fn plan(&self) -> Plan {
        let operator = &self.session.operator;
        let view = &operator.view;
        let policy = operator.policy();
        let dirty = Dirty::default();
        let config = Config::default();
        plan(view, &operator.ledger, dirty, self.now, &policy, &config).0
    }

    /// Judges the releases of a plan as the recheck does, without its requests.
    fn recheck(&self, plan: &Plan) {
        let evidence = LiveEvidence::cached(&self.session.operator.view.cache);
        let terms = Terms {
            scheduled: true,
            unowned: false,
            cooldown: TimeDelta::zero(),
        };
        for action in &plan.actions {
            if let Action::Release(leaks) = action {
                for leak in leaks {
                    assert_eq!(evidence.objection(leak.at, leak.wait, terms), None);
                }
            }
        }
    }

    async fn audit(&mut self) {
        let read = IndexRepair::read(self.session.dump.store.clone(), &self.feed);
        let snapshot = read.await.expect("readable");
        let operator = &mut self.session.operator;
        let audit = &mut operator.index_repair;
        audit.observe(&snapshot, &operator.view, self.now);
    }

    /// Tells the cache of every pod, node and namespace again.
    fn relist(&mut self) {
        let view = &mut self.session.operator.view;
        let mut apply = |update: Update| {
            if !is_row(&update) {
                view.apply(&update);
            }
        };
        ipam_dump::load(&dump(), &[], &mut apply, &mut |_| {}).expect("a dump");
    }

    /// Removes all blocks from the cache. In a pass, other costs would hide a square in this.
    fn lose_blocks(&mut self) {
        let cache = &mut self.session.operator.view.cache;
        let blocks = Vec::from_iter(cache.blocks().map(|(_, block)| block.cidr));
        blocks.into_iter().for_each(|cidr| cache.remove_block(cidr));
        cache.take_dirty();
    }

    /// Answers queries, as the main loop does between passes, until `work` ends.
    async fn answering<T>(&mut self, work: impl Future<Output = T>) -> T {
        let operator = &self.session.operator;
        let policy = operator.policy();
        let context = &mut self.context;
        let answers = async {
            while let Some(question) = context.questions.recv().await {
                question(&operator.snapshot(&policy, self.now, &context.recent));
            }
        };
        tokio::select! {
            done = work => done,
            () = answers => panic!("the queries have ended"),
        }
    }

    /// Returns the routes of both ports.
    fn router(&self) -> Router {
        let observer = &self.context.observer;
        let probes = probes(observer.page.clone(), observer.status.clone());
        admin(observer.status.clone(), true).merge(probes)
    }
}

/// A router has no list of its paths, except in its `Debug`.
fn assert_all_routes_are_measured(router: &Router) {
    let described = format!("{router:?}");
    let is_route = |text: &&str| text.starts_with('/') && !text.contains("fallback");
    let routes = BTreeSet::from_iter(described.split('"').filter(is_route));
    let measured = URLS.iter().filter_map(|url| url.split('?').next());
    assert_eq!(routes, BTreeSet::from_iter(measured));
}

async fn get(router: &Router, url: &str) {
    for accept in ["application/json", "text/html"] {
        let request = Request::get(url).header(ACCEPT, accept);
        let request = request.body(Body::empty()).expect("a request");
        let response = router.clone().oneshot(request).await.expect("answers");
        let status = response.status();
        let body = to_bytes(response.into_body(), usize::MAX).await;
        say(String::from_utf8_lossy(&body.expect("complete")));
        assert!(status.is_success(), "{url}: {status}");
    }
}

async fn ipamctl_status(router: Router) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let run = move || commands::run(&format!("{ON_THE_OPERATOR} {address}"));
    tokio::select! {
        done = tokio::task::spawn_blocking(run) => done.expect("succeeds"),
        _ = axum::serve(listener, router).into_future() => panic!("the server has ended"),
    }
}

pub fn run(cluster: Cluster, costs: &mut Costs) {
    let start = SystemClock.now();
    for mode in ["enforce", "audit"] {
        let released = costs.measure(&format!("trial in {mode} mode"), || trial(mode, start));
        assert_eq!(released, cluster.releasable(), "{mode}");
    }

    let runtime = Runtime::new().expect("a runtime");
    let mut operator = costs.measure("start", || Stepped::new(cluster.shape, start));
    let mut released = costs.measure("first pass", || runtime.block_on(operator.pass_in_memory()));
    costs.measure("audit", || runtime.block_on(operator.audit()));
    released += costs.measure("relist", || {
        operator.relist();
        runtime.block_on(operator.pass_in_memory())
    });
    operator.now = Now::both(start + TimeDelta::minutes(15));
    let planned = costs.measure("plan", || operator.plan());
    costs.measure("recheck", || operator.recheck(&planned));
    released += costs.measure("pass that releases", || {
        runtime.block_on(operator.pass_on_the_server())
    });
    assert_eq!(released, cluster.releasable());

    let router = operator.router();
    assert_all_routes_are_measured(&router);
    for url in URLS {
        let expanded = expanded(url, cluster);
        let answered = operator.answering(get(&router, &expanded));
        costs.measure(url, || runtime.block_on(answered));
    }
    let answered = operator.answering(ipamctl_status(router));
    costs.measure("ipamctl status", || runtime.block_on(answered));
    costs.measure("loss of all blocks", || operator.lose_blocks());
}
