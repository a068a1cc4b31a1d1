//! A large cluster whose pods are replaced all the time, while some calls of the network plugin are
//! lost.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use ipam::{Clock as _, MonotonicClock, SystemClock, Time, TimeDelta};
use ipam_metrics::further;
use ipam_objects::ApiGroup;

use super::checker::Limits;
use super::scenario::Scenario;
use super::{TestCluster, distribution};
use crate::large::probe::{ask, sum_if_present};
use crate::large::process::cpu_seconds;
use crate::large::report::Checks;
use crate::{say, speed};

/// Number of pods of each Deployment.
const PODS: usize = 200;
const VALUES: [&str; 6] = [
    "--set",
    "config.mode=enforce",
    "--set",
    "config.gc.indexRepair=repair",
    "--set-string",
    "nodeSelector.ipam-tests/scenario=system",
];
/// Time beyond the grace period in which a leak must be noticed, pass the rate limit and be released.
const RECLAIM: Duration = Duration::from_secs(30);
/// Maximum time until the operator notices a leak.
const NOTICE: Duration = Duration::from_secs(10);
/// Maximum CPU time of both replicas, as a share of that of the API server.
const CPU_SHARE: f64 = 1.0 / 3.0;
/// Maximum number of API requests of both replicas per second.
const REQUESTS: f64 = 100.0;
/// Maximum memory of a replica in MiB.
const MEMORY: f64 = 200.0;

/// Options of a run.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// Path of the operator's binary.
    pub operator: PathBuf,
    /// The API group of the cluster.
    pub group: ApiGroup,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of pods.
    pub pods: usize,
    /// Time for which pods are replaced.
    pub duration: Duration,
    /// The operator's leak grace period.
    pub grace_period: Duration,
    /// Share of the lost calls in percent.
    pub lost: usize,
}

impl LoadOptions {
    fn limits(&self) -> Limits {
        Limits {
            reclaim: speed::limit(self.grace_period + RECLAIM),
            recovery: self.grace_period + RECLAIM,
            assign: Duration::from_secs(120),
        }
    }
}

/// What was used since the start.
#[derive(Clone, Copy, Default)]
struct Usage {
    /// CPU seconds of all replicas of the operator.
    cpu: f64,
    /// Their API requests.
    requests: f64,
    /// CPU seconds of the API server.
    server_cpu: f64,
}

/// Returns `None` if a replica does not answer, or does not export its requests.
async fn usage(cluster: &TestCluster) -> Option<Usage> {
    let server = std::fs::read_to_string(cluster.plane.read().await.file("server.pid")).ok()?;
    let mut usage = Usage {
        server_cpu: cpu_seconds(server.trim())?,
        ..Usage::default()
    };
    for (process, port) in cluster.operators().replicas() {
        let (_, page) = ask(port, "/metrics").ok()?;
        usage.cpu += cpu_seconds(&process.to_string())?;
        usage.requests += sum_if_present(&page, further::REQUESTS.name)?;
    }
    Some(usage)
}

/// Returns, sorted, how long it took until the operator noticed each leak: the time from the write
/// to etcd that made the address a leak until the time that the log of its release names, without
/// its waits for the control plane.
fn delays(cluster: &TestCluster) -> Vec<Duration> {
    let running = TimeDelta::from_std(cluster.observers.clock.elapsed()).expect("in range");
    let start = SystemClock.now() - running;
    let mut leaked = BTreeMap::<IpAddr, Vec<Duration>>::new();
    for leak in cluster.checker().reclaimed() {
        leaked.entry(leak.ip).or_default().push(leak.since);
    }
    let stalls = cluster.checker().stalls.clone();
    let delay = |(ip, noticed): (IpAddr, Time)| {
        let noticed = (noticed - start).to_std().ok()?;
        // The operator may notice a leak before this process does.
        let latest = noticed + Duration::from_secs(1);
        let since = *leaked.get(&ip)?.iter().filter(|at| **at <= latest).max()?;
        Some(stalls.own_delay(since..noticed.max(since)))
    };
    let released = cluster.operators().released();
    let mut delays: Vec<Duration> = released.into_iter().filter_map(delay).collect();
    delays.sort();
    delays
}

/// Starts the cluster and its pods.
async fn start<'a>(
    cluster: &'a TestCluster,
    options: &LoadOptions,
    names: &[String],
) -> Scenario<'a> {
    cluster.add_pool("v4", "10.0.0.0/14@26", "").await;
    cluster.add_pool("v6", "fd00:10::/108@122", "").await;
    cluster.add_node("system-1", "a", "system").await;
    let grace = format!(
        "config.gc.leakGracePeriod={}s",
        options.grace_period.as_secs()
    );
    cluster
        .install(&[&VALUES[..], &["--set", &grace]].concat(), true)
        .await;
    let (clock, mut load) = (
        MonotonicClock::start(),
        Scenario::new(cluster, "load").await,
    );
    load.run(&format!("nodes {}", options.nodes)).await;
    for (n, name) in names.iter().enumerate() {
        // One after the other, because a burst of thousands of pods would exceed the deadlines of
        // requests.
        load.run(&format!("deployment {name} {PODS}\nrunning {name} {PODS}"))
            .await;
        let seconds = clock.elapsed().as_secs_f64();
        say(format!("{} pods run after {seconds:.0} s", (n + 1) * PODS));
    }
    load
}

/// Runs the load, and prints a table of checks; returns the numbers of passed and failed checks.
pub async fn run(options: &LoadOptions) -> (usize, usize) {
    let names: Vec<String> = (0..options.pods / PODS)
        .map(|n| format!("web-{n}"))
        .collect();
    let cluster = TestCluster::start(options.group, &options.operator, options.limits()).await;
    let mut load = start(&cluster, options, &names).await;
    load.run(&format!("fault del-lost {}%", options.lost)).await;
    cluster.until_a_replica_leads().await;

    let before = usage(&cluster).await;
    let clock = MonotonicClock::start();
    let mut replaced = 0;
    for name in names
        .iter()
        .cycle()
        .take_while(|_| clock.elapsed() < options.duration)
    {
        load.run(&format!("rollout {name}\nrunning {name} {PODS}"))
            .await;
        replaced += PODS;
    }
    let seconds = clock.elapsed().as_secs_f64();
    let after = usage(&cluster).await;
    let starts = cluster.operators().usage().starts;
    say(format!("{replaced} pods replaced in {seconds:.0} s"));
    let wrong = cluster.rest().await;
    wrong.iter().for_each(say);

    let mut checks = Checks::new(format!(
        "{} pods on {} nodes, {:.0} pods replaced per second, {} % of the DEL calls lost, {}",
        options.pods,
        options.nodes,
        replaced as f64 / seconds,
        options.lost,
        options.group
    ));
    checks.is("violations", wrong.len().to_string(), "0");
    times(&mut checks, &cluster, options.limits());
    checks.is("starts of the two replicas", starts.to_string(), "2");
    let memory = cluster.operators().usage().peak_mib;
    resources(&mut checks, before.zip(after), seconds, memory);
    checks.print();
    let (passed, failed) = checks.count();
    if failed > 0 {
        say(cluster.describe_failure(&wrong.join("\n")));
    }
    (passed, failed)
}

/// Adds what both replicas needed: CPU time and API requests before and after `seconds`, and the peak
/// memory of one of them in MiB.
fn resources(
    checks: &mut Checks,
    usage: Option<(Usage, Usage)>,
    seconds: f64,
    memory: Option<f64>,
) {
    let cpu = usage.map(|(before, after)| (after.cpu - before.cpu) / seconds);
    if speed::is_checked() {
        let server = usage.map(|(before, after)| (after.server_cpu - before.server_cpu) / seconds);
        let most = CPU_SHARE * server.unwrap_or_default();
        checks.at_most("CPU of both replicas", cpu, most, "cores");
    }
    let what = "peak resident memory of a replica";
    checks.at_most(what, memory, MEMORY, "MiB");
    let requests = usage.map(|(before, after)| (after.requests - before.requests) / seconds);
    let what = "API requests of both replicas per second";
    checks.at_most(what, requests, REQUESTS, "");
}

/// Adds the times until leaks were noticed and reclaimed. The limits apply to the operator's own delay.
fn times(checks: &mut Checks, cluster: &TestCluster, limits: Limits) {
    let reclaimed = cluster.checker().times_to_reclaim();
    checks.note("leaked addresses reclaimed", distribution(reclaimed));
    let longest = cluster
        .checker()
        .reclaimed()
        .map(|leak| leak.own_delay)
        .max();
    checks.at_most(
        "longest own delay until a leak is reclaimed",
        longest.map(|time| time.as_secs_f64()),
        limits.reclaim.as_secs_f64(),
        "s",
    );
    let delays = delays(cluster);
    checks.at_most(
        "longest own delay until a leak is noticed",
        delays.last().map(Duration::as_secs_f64),
        speed::limit(NOTICE).as_secs_f64(),
        "s",
    );
    checks.note("own delays until leaks are noticed", distribution(delays));
}
