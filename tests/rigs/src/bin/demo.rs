//! Shows on a simulated cluster how leaked addresses fill a pool, and how the operator reclaims
//! them. `tests/rigs/demo` builds and starts this.

// The futures nest so deeply that a newer compiler can exceed the default limit.
#![recursion_limit = "256"]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use data_encoding::BASE64;
use ipam::MonotonicClock;
use ipam_objects::ApiGroup;
use ipam_tests::browser::screenshot;
use ipam_tests::cluster::TestCluster;
use ipam_tests::cluster::checker::{Checker, Limits};
use ipam_tests::cluster::scenario::Scenario;
use ipam_tests::say;
use tokio::task::block_in_place;
use tokio::time::interval;

const POOL: &str = "10.10.0.0/27@30";
/// Number of addresses of the pool.
const SIZE: usize = 32;
/// Time after which the demonstration gives up waiting for its next state.
const DEADLINE: Duration = Duration::from_secs(180);
const LIMITS: Limits = Limits {
    reclaim: Duration::MAX,
    recovery: Duration::MAX,
    assign: Duration::MAX,
};
const VALUES: [&str; 10] = [
    "--set",
    "config.mode=enforce",
    // The status page of the leader shows the leaks for a few seconds.
    "--set",
    "config.gc.leakGracePeriod=10s",
    "--set",
    "config.leaderElection.leaseDuration=5s",
    "--set",
    "config.leaderElection.grace=2s",
    "--set-string",
    "nodeSelector.ipam-tests/scenario=system",
];

/// Height of a line of the terminal in a recording.
const LINE: usize = 18;
/// Width of the terminal in a recording.
const TERMINAL: usize = 500;
/// Width and height of the browser window that shows the status page, and half of both, which is
/// the size of the page in a recording.
const WINDOW: [usize; 2] = [1200, 700];
const PAGE: [usize; 2] = [WINDOW[0] / 2, WINDOW[1] / 2];

/// Style of a recording: everything appears at its time.
const STYLE: &str = "text { font: 12px monospace; fill: #ddd; white-space: pre } \
    .title { fill: #8cf } text, image { opacity: 0; animation: show 1ms forwards } \
    @keyframes show { to { opacity: 1 } }";

/// Shows how leaked addresses fill a pool, and how the operator reclaims them.
#[derive(Parser)]
struct Arguments {
    /// Path of the operator's binary.
    operator: PathBuf,
    /// Write a recording of the terminal and the status page as an SVG image to this file, and exit
    /// at the end. This needs Chromium.
    #[arg(long)]
    record: Option<PathBuf>,
}

/// Numbers of the pods and addresses of the Deployment.
struct Counts {
    running: usize,
    /// Pods for which the network plugin has found no address.
    stuck: usize,
    taken: usize,
}

impl Counts {
    fn of(checker: &Checker) -> Self {
        let cidr = POOL.split('@').next().expect("a CIDR");
        Self {
            running: checker.pods("shop/", |pod| !pod.used().is_empty()),
            stuck: checker.pods("shop/", |pod| pod.waits() && pod.stuck),
            taken: checker.taken(cidr.parse().expect("a CIDR")),
        }
    }
}

/// Lines of the terminal and pictures of the status page, each with its time.
struct Recording {
    clock: MonotonicClock,
    lines: Vec<(Duration, String)>,
    /// `None` if there is no recording.
    pages: Option<Vec<(Duration, Vec<u8>)>>,
}

impl Recording {
    fn show(&mut self, line: impl Into<String>) {
        let line = line.into();
        say(&line);
        self.lines.push((self.clock.elapsed(), line));
    }

    /// Shows the state of the cluster each time that it changes, until a condition holds.
    async fn watch(&mut self, cluster: &TestCluster, holds: impl Fn(&Counts) -> bool) {
        let (mut ticks, mut last) = (interval(Duration::from_secs(1)), String::new());
        let started = MonotonicClock::start();
        loop {
            ticks.tick().await;
            assert!(started.elapsed() < DEADLINE, "no progress since:{last}");
            let now = Counts::of(&cluster.checker());
            let state = format!(
                "  {:2} pods run, {:2} hang, {:2} of {SIZE} addresses taken",
                now.running, now.stuck, now.taken
            );
            let changed = state != last;
            if changed {
                self.show(&state);
                last = state;
            }
            if self.pages.as_ref().is_some_and(|p| changed || p.is_empty()) {
                self.photograph(cluster);
            }
            if holds(&now) {
                return;
            }
        }
    }

    /// Adds a picture of the status page, once there is a leader.
    fn photograph(&mut self, cluster: &TestCluster) {
        let Some(port) = cluster.operators().active_page() else {
            return;
        };
        let at = self.clock.elapsed();
        let url = format!("http://127.0.0.1:{port}/");
        let picture = block_in_place(|| screenshot(&url, WINDOW, true));
        if let Some(pages) = &mut self.pages {
            pages.push((at, picture));
        }
    }

    /// Returns the recording as an image in which the lines and pages appear one after the other.
    fn svg(&self) -> String {
        let height = PAGE[1].max((self.lines.len() + 1) * LINE) + 20;
        let width = TERMINAL + PAGE[0] + 10;
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\">\n\
             <style>{STYLE}</style>\n\
             <rect width=\"100%\" height=\"100%\" rx=\"6\" fill=\"#1c1f26\"/>\n"
        );
        let start = self.lines.first().map_or(Duration::ZERO, |(at, _)| *at);
        let delay = |at: Duration| {
            let seconds = (at - start).as_secs_f64();
            format!("style=\"animation-delay: {seconds:.1}s\"")
        };
        for (n, (at, line)) in self.lines.iter().enumerate() {
            let (y, delay) = ((n + 1) * LINE + LINE / 2, delay(*at));
            let title = !line.starts_with(' ');
            let class = if title { " class=\"title\"" } else { "" };
            writeln!(svg, "<text x=\"14\" y=\"{y}\"{class} {delay}>{line}</text>")
                .expect("written");
        }
        for (at, picture) in self.pages.iter().flatten() {
            let ([width, height], delay) = (PAGE, delay(*at));
            writeln!(
                svg,
                "<image x=\"{TERMINAL}\" y=\"10\" width=\"{width}\" height=\"{height}\" {delay} \
                 href=\"data:image/png;base64,{}\"/>",
                BASE64.encode(picture)
            )
            .expect("written");
        }
        svg + "</svg>\n"
    }
}

async fn play(cluster: &TestCluster, recording: &mut Recording) {
    let mut shop = Scenario::new(cluster, "shop").await;
    recording.show("A Deployment with 12 pods has a pool of 32 addresses.");
    shop.run(&format!("nodes 3\npool {POOL}\ndeployment web 12"))
        .await;
    recording.watch(cluster, |now| now.running == 12).await;
    recording.show("Rolling updates, but each old pod leaks its address:");
    shop.run("fault del-lost 100%\nrollout web\nrunning web 12\nrollout web")
        .await;
    recording
        .watch(cluster, |now| now.taken == SIZE && now.stuck > 0)
        .await;
    recording.show("The pool is full, and new pods hang. Install the operator:");
    recording.show("  $ helm install ipam-operator charts/ipam-operator \\");
    recording.show("      -f values.yaml");
    recording.show("The file sets enforce mode and a grace period of 10s.");
    cluster.install(&VALUES, false).await;
    recording
        .watch(cluster, |now| now.running == 12 && now.stuck == 0)
        .await;
    shop.run("running web 12\nreclaimed 24").await;
    recording.show("All leaked addresses are reclaimed, and the pods run:");
    recording.watch(cluster, |now| now.taken == 12).await;
}

async fn run(program: &Path, record: Option<&Path>) {
    say("Starting a Kubernetes control plane, which takes about 15 seconds ...");
    let cluster = TestCluster::start(ApiGroup::V1, program, LIMITS).await;
    cluster.add_pool("v4", "10.0.0.0/24@26", "").await;
    cluster.add_pool("v6", "fd00:10::/112@122", "").await;
    cluster.add_node("system-1", "a", "system").await;
    let mut recording = Recording {
        clock: MonotonicClock::start(),
        lines: Vec::new(),
        pages: record.map(|_| Vec::new()),
    };
    play(&cluster, &mut recording).await;
    if let Some(file) = record {
        std::fs::write(file, recording.svg()).expect("written");
        return;
    }
    let (_, page) = cluster.operators().leader().expect("a leader");
    let access = cluster.plane.read().await.access();
    let kubeconfig = access.kubeconfig.expect("a file");
    say(format!(
        "\nStatus page of the operator: http://127.0.0.1:{page}\n\
         Access to the cluster:       export KUBECONFIG={}\n\
         Press Ctrl-C to stop.",
        kubeconfig.display()
    ));
    drop(tokio::signal::ctrl_c().await);
}

#[tokio::main]
async fn main() {
    let arguments = Arguments::parse();
    run(&arguments.operator, arguments.record.as_deref()).await;
}
