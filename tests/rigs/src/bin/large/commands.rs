//! Commands of `ipamctl`, compared with plain readers of the objects that they need, and with
//! `calicoctl`.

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

use super::calico::Calico;
use super::observe::{Spent, Start, collect_garbage};
use super::table::{Comparison, cell, median};

/// Maximum time of a command as a multiple of that of its plain reader.
const TIMES_SECONDS: f64 = 1.5;
/// Maximum time of [`JSON`] as a multiple of that of `check`.
const JSON_TIMES_SECONDS: f64 = 1.3;
const CHECK_MIB: f64 = 190.0;
/// Limits for a question about one address.
const REQUESTS: f64 = 12.0;
const ROUND_TRIPS: f64 = 4.0;
/// Memory at which a program is killed.
const LIMIT_MIB: f64 = 4000.0;
/// Delay of each request while round trips are counted. Requests that are sent together arrive
/// within this time.
const LATENCY: Duration = Duration::from_millis(250);

const BLOCKS: &str = "plain reader of blocks";
const THREE: &str = "plain reader of pods, handles and blocks";
/// This form also prints every allocation, which the plain reader has no equivalent of.
const JSON: &str = "check -o json";
const CALICO_CHECK: &str = "calicoctl ipam check";
/// By default, `calicoctl` sends five requests per second.
const CALICO_UNLIMITED: &str = "calicoctl ipam check without its rate limit";
const CALICO_SHOW: &str = "calicoctl ipam show";

/// One run of a program.
struct Run {
    spent: Spent,
    /// Peak resident memory in MiB; `None` if the program ended before it was measured.
    peak: Option<f64>,
    status: Option<i32>,
}

/// A program with its measurements.
struct Program<'a> {
    name: &'static str,
    /// Returns the call for a cluster.
    call: Box<dyn Fn(&Access) -> Command + 'a>,
    runs: Vec<Run>,
    /// What the latest run printed.
    output: String,
    requests: usize,
    round_trips: u32,
}

impl<'a> Program<'a> {
    /// Returns a program whose last argument is the kubeconfig.
    fn new(name: &'static str, path: &Path, args: &[&str]) -> Self {
        let path = path.to_owned();
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        Self::calling(name, move |access| {
            let mut command = Command::new(&path);
            command.args(&args).args(&access.kubeconfig);
            command
        })
    }

    fn calling(name: &'static str, call: impl Fn(&Access) -> Command + 'a) -> Self {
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
        let mut command = (self.call)(access);
        command.stdout(file.try_clone().expect("a file"));
        let start = Start::now(plane);
        let mut child = command.spawn().expect("the program starts");
        let (pid, clock, (stop, stopped)) = (child.id(), start.clock, channel());
        let watch = std::thread::spawn(move || limit_memory(pid, LIMIT_MIB, clock, &stopped));
        let status = child.wait().expect("the program ends").code();
        let spent = start.spent(0.0);
        drop(stop);
        let peak = watch.join().expect("the thread ends").0.peak;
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
        let server = median(&self.runs, |run| Some(run.spent.server));
        let etcd = median(&self.runs, |run| Some(run.spent.etcd));
        let cells = [self.seconds(), self.peak(), server, etcd].map(|n| cell(n, 2));
        let (name, cells) = (self.name, cells.join(" | "));
        let (requests, trips) = (self.requests, self.round_trips);
        say(format!("| {name} | {cells} | {requests} | {trips} |"));
    }
}

fn programs<'a>(ipamctl: &Path, version: &str, ip: &str) -> Vec<Program<'a>> {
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

fn calico_programs(calico: &Calico) -> [Program<'_>; 3] {
    let calls = [
        (CALICO_CHECK, "check", None),
        (CALICO_UNLIMITED, "check", Some(("K8S_CLIENT_QPS", "1000"))),
        (CALICO_SHOW, "show", None),
    ];
    calls.map(|(name, verb, variable)| {
        Program::calling(name, move |access| {
            let mut command = calico.command("calicoctl", access);
            command
                .args(["ipam", verb, "--allow-version-mismatch"])
                .envs(variable);
            command
        })
    })
}

/// Measures the commands, prints their table, and adds their checks and comparisons.
pub fn measure(
    (runtime, plane): (&Runtime, &ControlPlane),
    ipamctl: &Path,
    calico: Option<&Calico>,
    rounds: u8,
    table: &mut Comparison,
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
    let ours = all.len();
    if let Some(calico) = calico {
        all.extend(calico_programs(calico));
    }
    for _ in 0..rounds {
        for program in &mut all {
            runtime.block_on(collect_garbage(plane));
            let run = program.run(plane, &plane.access());
            program.runs.push(run);
        }
    }
    say(
        "\n| | median time, s | peak memory, MiB | CPU of the API server, s | CPU of etcd, s | \
         requests | round trips |\n|---|---|---|---|---|---|---|",
    );
    all[..ours].iter().for_each(Program::print);
    limits(&all, checks);
    if calico.is_some() {
        compare(&all, table, checks);
    }
}

fn named<'a>(all: &'a [Program<'_>], name: &str) -> &'a Program<'a> {
    all.iter().find(|p| p.name == name).expect("measured")
}

fn compare(all: &[Program<'_>], table: &mut Comparison, checks: &mut Checks) {
    for (title, calico, ours) in [
        ("`check`", CALICO_CHECK, "check"),
        ("`check` without Calico's limit", CALICO_UNLIMITED, "check"),
        ("`show`", CALICO_SHOW, "show"),
        ("`show` with our `--no-pods`", CALICO_SHOW, "show --no-pods"),
    ] {
        let runs = [calico, ours].map(|name| named(all, name).runs.as_slice());
        let mut row = |what: &str, figure: fn(&Run) -> Option<f64>| {
            table.row(&format!("{title}: {what}"), runs, figure);
        };
        row("time, s", |run| Some(run.spent.seconds));
        row("API server CPU, s", |run| Some(run.spent.server));
        row("peak memory, MiB", |run| run.peak);
    }
    check_total(named(all, CALICO_CHECK), checks);
    check_total(named(all, CALICO_UNLIMITED), checks);
}

/// Checks the number of problems in the last line of a check.
fn check_total(check: &Program<'_>, checks: &mut Checks) {
    let summary = check.output.lines().last().unwrap_or_default();
    let found = summary.split_once("found ").map_or("", |(_, rest)| rest);
    let found = found.split(' ').next().unwrap_or_default();
    let planted = objects::LEAKS + objects::ORPHANS;
    checks.is(
        format!("{}: all problems", check.name),
        found,
        planted.to_string(),
    );
}

fn limits(all: &[Program<'_>], checks: &mut Checks) {
    let of = |name: &str| named(all, name);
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
        checks.at_most(format!("{name}: peak memory"), peak, CHECK_MIB, "MiB");
    }
    let is_wrong = |p: &&Program<'_>| {
        let want = if p.name.starts_with("check") { 2 } else { 0 };
        p.runs.iter().any(|run| run.status != Some(want))
    };
    let wrong: Vec<&str> = all.iter().filter(is_wrong).map(|p| p.name).collect();
    checks.is("programs with a wrong exit status", wrong.join(", "), "");
    check_total(of("check"), checks);
    results(&of(JSON).output, checks);
}

/// Checks that [`JSON`] reports the planted problems and no others.
fn results(json: &str, checks: &mut Checks) {
    let leaks = objects::LEAKS;
    let orphans = objects::ORPHANS;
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
