//! Calico's controller and the operator in turn: starting, idle, and releasing leaks.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::slice::from_ref;
use std::time::Duration;

use ipam_tests::control_plane::{ControlPlane, free_ports};
use ipam_tests::large::objects;
use ipam_tests::large::probe::{ask, sum};
use ipam_tests::large::process::{cpu_seconds, memory};
use ipam_tests::large::report::Checks;
use ipam_tests::say;

use super::calico::{Calico, configure};
use super::install::LargeRelease;
use super::leaks::{Leaks, allocated};
use super::observe::{Spent, Start, collect_garbage, end, wait};
use super::table::{Comparison, median};

const DEFAULT_GRACE: &str = "15m";
const SHORT_GRACE: &str = "5s";
/// Time between two looks at the progress of a controller.
const EVERY: Duration = Duration::from_millis(200);
/// Maximum time of a wait. The longest is that for Calico's releases.
const GIVE_UP: Duration = Duration::from_secs(900);
/// Time for which a controller keeps running after its start or its last release.
const AFTERWARDS: Duration = Duration::from_secs(15);
/// Duration of one measurement of the idle API server.
const IDLE: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Product {
    Calico,
    Operator,
    OperatorWithoutLimit,
}

/// A controller, which is killed when this is dropped.
struct Running {
    child: Child,
    port: u16,
    log: PathBuf,
    start: Start,
}

impl Running {
    fn spent(&self) -> Spent {
        let cpu = cpu_seconds(&self.child.id().to_string());
        self.start.spent(cpu.expect("the controller runs"))
    }

    /// Returns what was spent before the look that found the condition met; `None` if none did.
    async fn until(&mut self, what: &str, holds: impl AsyncFn() -> bool) -> Option<Spent> {
        let pid = self.child.id().to_string();
        let look = async || {
            let spent = self.start.spent(cpu_seconds(&pid)?);
            holds().await.then_some(spent)
        };
        wait(what, &mut self.child, EVERY, GIVE_UP, look).await
    }

    async fn until_metric(&mut self, name: &str, least: u32) -> Spent {
        let port = self.port;
        let shows = |(_, page): (u16, String)| sum(&page, name) >= f64::from(least);
        let holds = async || ask(port, "/metrics").is_ok_and(shows);
        self.until(name, holds).await.expect("the metric appears")
    }

    /// Waits for the findings of the first audit in the log. A standby has no metric for them.
    async fn until_audited(&mut self) {
        let log = self.log.clone();
        let holds = async || read_to_string(&log).is_ok_and(|log| log.contains("handle-orphan"));
        self.until("the first audit", holds).await.expect("it ends");
    }

    /// Lets the operator give up its Lease, for which the next one would otherwise wait.
    async fn stop(mut self) {
        let status = self.child.try_wait().expect("a child");
        assert_eq!(status, None, "the controller ended during a measurement");
        end(&mut self.child).await;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a measurement lasts for a fixed time"
)]
async fn let_pass(time: Duration) {
    tokio::time::sleep(time).await;
}

struct Startup {
    /// Until the metrics show every address.
    shown: Spent,
    /// Until [`AFTERWARDS`] has passed, and the operator's first audit has ended.
    settled: Spent,
    peak: f64,
}

/// A cluster in which both products are installed.
pub struct Controllers<'a> {
    pub plane: &'a ControlPlane,
    pub calico: &'a Calico,
    pub installed: &'a LargeRelease,
    pub operator: &'a Path,
    pub nodes: u32,
    pub rounds: u8,
}

impl Controllers<'_> {
    /// Adds the rows of the controllers. The cluster has fewer pods afterwards.
    pub async fn compare(&self, table: &mut Comparison, checks: &mut Checks) {
        self.compare_starts(table).await;
        self.compare_idle(table).await;
        self.compare_releases(table, checks).await;
    }

    async fn start(&self, product: Product, replica: u64, grace: &str) -> Running {
        let name = format!("large-{product:?}-{replica}-{grace}.log");
        let log = self.operator.with_file_name(name);
        say(format!("starting {product:?}; {}", log.display()));
        let port = free_ports()[0];
        configure(self.plane, port, grace);
        collect_garbage(self.plane).await;
        let start = Start::now(self.plane);
        let ours =
            |flags: &[&str]| (self.installed).start(self.operator, replica, flags, port, &log);
        let child = match product {
            Product::Calico => self.calico.start(self.plane, &log),
            Product::Operator => ours(&[]),
            Product::OperatorWithoutLimit => ours(&["--releases-per-second=0"]),
        };
        Running {
            child,
            port,
            log,
            start,
        }
    }

    async fn start_and_settle(&self, product: Product) -> (Running, Startup) {
        let mut running = self.start(product, 0, DEFAULT_GRACE).await;
        let all = objects::allocations(self.nodes);
        let shown = running.until_metric("ipam_allocations_in_use", all).await;
        let_pass(AFTERWARDS).await;
        if product != Product::Calico {
            running.until_audited().await;
        }
        let startup = Startup {
            shown,
            settled: running.spent(),
            peak: memory(running.child.id()).expect("it runs").peak,
        };
        (running, startup)
    }

    async fn compare_starts(&self, table: &mut Comparison) {
        let mut runs = [Vec::new(), Vec::new()];
        for _ in 0..self.rounds {
            for (runs, product) in runs.iter_mut().zip([Product::Calico, Product::Operator]) {
                let (running, startup) = self.start_and_settle(product).await;
                running.stop().await;
                runs.push(startup);
            }
        }
        let mut row = |what: &str, figure: fn(&Startup) -> f64| {
            table.row(what, [&runs[0], &runs[1]], |run| Some(figure(run)));
        };
        row("Start: time, s", |run| run.shown.seconds);
        row("Start: own CPU, s", |run| run.shown.cpu);
        row("Start: API server CPU, s", |run| run.shown.server);
        row("Start and first check: own CPU, s", |run| run.settled.cpu);
        row("Start and first check: API server CPU, s", |run| {
            run.settled.server
        });
        row("Start and first check: peak memory, MiB", |run| run.peak);
    }

    /// Measures the API server's CPU time, in milliseconds per second.
    async fn idle_load(&self) -> Vec<f64> {
        collect_garbage(self.plane).await;
        // The API server returns the freed memory to the system in the background.
        let_pass(AFTERWARDS).await;
        let mut loads = Vec::new();
        for _ in 0..self.rounds {
            let start = Start::now(self.plane);
            let_pass(IDLE).await;
            let spent = start.spent(0.0);
            loads.push(1e3 * spent.server / spent.seconds);
        }
        say(format!("CPU of the idle API server: {loads:.1?} ms/s"));
        loads
    }

    async fn idle_load_with(&self, product: Product, replicas: u64) -> Vec<f64> {
        let mut all = vec![self.start_and_settle(product).await.0];
        for replica in 1..replicas {
            let mut standby = self.start(product, replica, DEFAULT_GRACE).await;
            standby.until_audited().await;
            all.push(standby);
        }
        let loads = self.idle_load().await;
        for running in all.into_iter().rev() {
            running.stop().await;
        }
        loads
    }

    async fn compare_idle(&self, table: &mut Comparison) {
        let replicas = self.installed.replicas;
        let calico = self.idle_load_with(Product::Calico, 1).await;
        let ours = self.idle_load_with(Product::Operator, replicas).await;
        let alone = median(&self.idle_load().await, |load| Some(*load));
        let runs = [calico.as_slice(), &ours];
        table.row("Idle: API server CPU, ms/s", runs, |load| Some(*load));
        let added = |load: &f64| Some(load - alone?);
        table.row(
            "Idle: API server CPU added by the controller, ms/s",
            runs,
            added,
        );
    }

    /// Returns what was spent from the start to the last release. The products order their reads
    /// and writes differently, so no later moment would be a fair beginning.
    async fn release(&self, product: Product, leaks: &Leaks, checks: &mut Checks) -> Option<Spent> {
        leaks.plant_again().await;
        let before = allocated(self.plane).await;
        let handles = leaks.handles().await;
        let count = leaks.addresses.len();
        let mut running = self.start(product, 0, SHORT_GRACE).await;
        let is_done = async || leaks.handles().await <= handles - count;
        let last = running.until("the last release", is_done).await;
        let_pass(AFTERWARDS).await;
        running.stop().await;

        let released = &before - &allocated(self.plane).await;
        let planted = released.intersection(&leaks.addresses).count();
        let deleted = handles - leaks.handles().await;
        checks.is(
            format!("addresses released by {product:?}"),
            format!(
                "{planted} leaks, {} others, {deleted} handles",
                released.len() - planted
            ),
            format!("{count} leaks, 0 others, {count} handles"),
        );
        last
    }

    async fn compare_releases(&self, table: &mut Comparison, checks: &mut Checks) {
        let leaks = Leaks::plant(self.plane, self.nodes).await;
        let calico = self.release(Product::Calico, &leaks, checks).await;
        for (name, product) in [
            ("Releases", Product::Operator),
            ("Releases without our limit", Product::OperatorWithoutLimit),
        ] {
            let ours = self.release(product, &leaks, checks).await;
            let mut row = |what: &str, figure: fn(Spent) -> f64| {
                let runs = [&calico, &ours].map(from_ref);
                table.row(&format!("{name}: {what}, s"), runs, |run| run.map(figure));
            };
            row("time", |run| run.seconds);
            row("own CPU", |run| run.cpu);
            row("API server CPU", |run| run.server);
        }
    }
}
