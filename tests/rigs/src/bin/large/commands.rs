//! Commands of `ipamctl`, compared with plain readers of the objects that they need.

use std::io::{Read as _, Seek as _};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::channel;
use std::time::Duration;

use ipam_client::Access;
use ipam_tests::control_plane::{ControlPlane, get};
use ipam_tests::large::objects;
use ipam_tests::large::process::limit_memory;
use ipam_tests::large::report::Checks;
use ipam_tests::proxy::Proxy;
use ipam_tests::say;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::observe::{Spent, Start};
use super::run::{collect_garbage, median};

/// Maximum time of a command as a multiple of that of its plain reader.
const TIMES_SECONDS: f64 = 1.5;
/// Maximum time of [`JSON`] as a multiple of that of `check`.
const JSON_TIMES_SECONDS: f64 = 1.3;
const CHECK_MB: f64 = 200.0;
/// Limits for a question about one address.
const REQUESTS: f64 = 12.0;
const ROUND_TRIPS: f64 = 4.0;
/// Memory at which a program is killed.
const LIMIT_MIB: f64 = 2000.0;
/// Delay of each request while round trips are counted. Requests that are sent together arrive
/// within this time.
const LATENCY: Duration = Duration::from_millis(250);

const BLOCKS: &str = "plain reader of blocks";
const THREE: &str = "plain reader of pods, handles and blocks";
/// This form also prints every allocation, which the plain reader has no equivalent of.
const JSON: &str = "check -o json";

/// One run of a program.
struct Run {
    spent: Spent,
    /// Peak resident memory in MB; `None` if the program ended before it was measured.
    peak: Option<f64>,
    status: Option<i32>,
}

/// A program with its measurements.
struct Program {
    name: &'static str,
    /// Returns the call for a kubeconfig.
    call: Box<dyn Fn(&Path) -> Command>,
    runs: Vec<Run>,
    /// What the latest run printed.
    output: String,
    requests: usize,
    round_trips: u32,
}

impl Program {
    fn new(name: &'static str, path: &Path, args: &[&str]) -> Self {
        let (path, args) = (
            path.to_owned(),
            Vec::from_iter(args.iter().map(|a| a.to_string())),
        );
        let call = move |kubeconfig: &Path| {
            let mut command = Command::new(&path);
            command.args(&args).arg(kubeconfig);
            command
        };
        Self {
            name,
            call: Box::new(call),
            runs: Vec::new(),
            output: String::new(),
            requests: 0,
            round_trips: 0,
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a thread watches the memory")]
    fn run(&mut self, plane: &ControlPlane, access: &Access) -> Run {
        let mut file = tempfile::tempfile().expect("a file");
        let mut command = (self.call)(access.kubeconfig.as_ref().expect("a file"));
        command.stdout(file.try_clone().expect("a file"));
        let start = Start::now(plane);
        let mut child = command.spawn().expect("the program starts");
        let (pid, clock, (stop, stopped)) = (child.id(), start.clock, channel());
        let watch = std::thread::spawn(move || limit_memory(pid, LIMIT_MIB, clock, &stopped));
        let status = child.wait().expect("the program ends").code();
        let spent = start.spent(0.0);
        drop(stop);
        let peak = watch.join().expect("the thread ends").0.peak * 1.048_576;
        self.output.clear();
        let read = file
            .rewind()
            .and_then(|()| file.read_to_string(&mut self.output));
        read.expect("text");
        Run {
            spent,
            peak: Some(peak).filter(|peak| *peak > 0.0),
            status,
        }
    }

    fn seconds(&self) -> Option<f64> {
        median(&self.runs, |run| Some(run.spent.seconds))
    }

    fn peak(&self) -> Option<f64> {
        let peaks = self.runs.iter().filter_map(|run| run.peak);
        peaks.reduce(f64::max)
    }

    fn print(&self) {
        let cell = |n: Option<f64>| n.map_or("–".into(), |n| format!("{n:.2}"));
        let server = median(&self.runs, |run| Some(run.spent.server));
        let etcd = median(&self.runs, |run| Some(run.spent.etcd));
        let cells = [self.seconds(), self.peak(), server, etcd].map(cell);
        let (name, cells) = (self.name, cells.join(" | "));
        let (requests, trips) = (self.requests, self.round_trips);
        say(format!("| {name} | {cells} | {requests} | {trips} |"));
    }
}

fn programs(ipamctl: &Path, version: &str, ip: &str) -> Vec<Program> {
    let me = std::env::current_exe().expect("the path of this program");
    let [blocks, handles] = ["ipamblocks", "ipamhandles"].map(|p| format!("/apis/{version}/{p}"));
    let three = format!("/api/v1/pods,{handles},{blocks}");
    let command =
        |name, args: &[&str]| Program::new(name, ipamctl, &[args, &["--kubeconfig"]].concat());
    vec![
        command("show --ip", &["show", "--ip", ip]),
        command("explain", &["explain", ip]),
        Program::new(BLOCKS, &me, &["lists", &blocks]),
        command("show --no-pods", &["show", "--no-pods"]),
        command("show", &["show"]),
        Program::new(THREE, &me, &["lists", &three]),
        command("check", &["check"]),
        command(JSON, &["check", "-o", "json"]),
    ]
}

/// Measures the commands, prints their table, and adds their checks.
pub fn measure(
    (runtime, plane): (&Runtime, &ControlPlane),
    ipamctl: &Path,
    rounds: u8,
    checks: &mut Checks,
) {
    let client = runtime.block_on(plane.client());
    let path = format!("/api/v1/namespaces/{}/pods?limit=1", objects::namespace(0));
    let pods: Value = runtime.block_on(client.request(get(&path))).expect("pods");
    let ip = pods["items"][0]["status"]["podIP"].as_str();
    let mut all = programs(ipamctl, plane.group.api_version(), ip.expect("a pod"));
    // The proxy would distort the times, so requests are counted in a run of their own.
    for program in &mut all {
        let proxy = runtime.block_on(Proxy::start(client.clone()));
        proxy.delay(LATENCY);
        program.run(plane, &proxy.access());
        (program.requests, program.round_trips) = (proxy.seen().len(), proxy.round_trips());
    }
    for _ in 0..rounds {
        for program in &mut all {
            runtime.block_on(collect_garbage(plane));
            let run = program.run(plane, &plane.access());
            program.runs.push(run);
        }
    }
    say(
        "\n| | median time, s | peak memory, MB | CPU of the API server, s | CPU of etcd, s | \
         requests | round trips |\n|---|---|---|---|---|---|---|",
    );
    all.iter().for_each(Program::print);
    limits(&all, checks);
}

fn limits(all: &[Program], checks: &mut Checks) {
    let of = |name: &str| all.iter().find(|p| p.name == name).expect("measured");
    for name in ["show --ip", "explain"] {
        let requests = Some(of(name).requests as f64);
        let trips = Some(of(name).round_trips.into());
        checks.at_most(format!("{name}: requests"), requests, REQUESTS, "");
        checks.at_most(format!("{name}: round trips"), trips, ROUND_TRIPS, "");
    }
    for (name, times, other) in [
        ("show --no-pods", TIMES_SECONDS, BLOCKS),
        ("check", TIMES_SECONDS, THREE),
        (JSON, JSON_TIMES_SECONDS, "check"),
    ] {
        let most = times * of(other).seconds().unwrap_or_default();
        checks.at_most(format!("{name}: time"), of(name).seconds(), most, "s");
    }
    for name in ["check", JSON] {
        let peak = of(name).peak();
        checks.at_most(format!("{name}: peak memory"), peak, CHECK_MB, "MB");
    }
    let is_wrong = |p: &&Program| {
        let want = if p.name.starts_with("check") { 2 } else { 0 };
        p.runs.iter().any(|run| run.status != Some(want))
    };
    let wrong: Vec<&str> = all.iter().filter(is_wrong).map(|p| p.name).collect();
    checks.is("programs with a wrong exit status", wrong.join(", "), "");
    results(&of("check").output, &of(JSON).output, checks);
}

/// Checks that both forms of `check` report the planted problems and no others.
fn results(text: &str, json: &str, checks: &mut Checks) {
    let leaks = objects::LEAKS;
    let orphans = objects::ORPHANS;
    let summary = text.lines().last().unwrap_or_default();
    let found = summary.split_once("found ").map_or("", |(_, rest)| rest);
    let found = found.split(' ').next().unwrap_or_default();
    checks.is("check: all problems", found, (leaks + orphans).to_string());
    let result: Value = serde_json::from_str(json).unwrap_or_default();
    let problems = result["items"].as_array().map_or(&[][..], Vec::as_slice);
    let count = |kind: &str| problems.iter().filter(|p| p["kind"] == kind).count();
    checks.is(
        "check -o json: leaks, orphaned handles, all problems",
        format!(
            "{}, {}, {}",
            count("leaked"),
            count("handle-orphan"),
            problems.len()
        ),
        format!("{leaks}, {orphans}, {}", leaks + orphans),
    );
}
