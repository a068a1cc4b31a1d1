//! Runs the measurement and checks the results.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use ipam_metrics::further::{FINDINGS, LEADER, LEAKS, RECLAIMED};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, free_ports};
use ipam_tests::large::probe::reading;
use ipam_tests::large::report::Checks;
use ipam_tests::large::{Detail, fixture, objects};
use ipam_tests::say;
use tokio::runtime::Runtime;
use tokio::time::interval;

use super::calico::Calico;
use super::controllers::Controllers;
use super::install::LargeRelease;
use super::observe::{Measured, Spent, Start, collect_garbage, observe};
use super::reader::ReaderReport;
use super::table::{Comparison, cell, median};
use super::{commands, reader};

/// Maximum time of the operator as a multiple of the plain reader's, plus [`MORE_SECONDS`].
const TIMES_SECONDS: f64 = 1.3;
const MORE_SECONDS: f64 = 1.0;
/// Maximum number of attempts of the first reader while the API server fills its caches.
const READERS: usize = 180;
const PEAK_MIB: f64 = 120.0;
const SETTLED_MIB: f64 = 110.0;
/// Maximum time by which a probe of the operator takes longer than one of an idle server.
const HEALTH_MS: f64 = 200.0;
/// Every five minutes, the API server would compare its caches with etcd, which takes both cores.
const NO_CACHE_CHECK: &str = "--feature-gates=DetectCacheInconsistency=false";

/// Measures the operator and `ipamctl` on a real API server with 100 000 pods.
#[derive(Clone, Debug, Parser)]
pub struct LargeOptions {
    /// Path of the operator's binary. That of `ipamctl` is in the same folder.
    operator: PathBuf,
    /// API group of the cluster.
    #[arg(default_value = "v1", value_parser = ["v1", "v3"])]
    group: String,
    /// The program to measure. Default: both.
    #[arg(long, value_parser = ["operator", "ipamctl"])]
    only: Option<String>,
    /// Number of nodes, each with 62 or 63 pods.
    #[arg(long, default_value_t = objects::NODES, value_parser = clap::value_parser!(u32)
        .range(i64::from(objects::ORPHANS)..=i64::from(objects::NODES)))]
    nodes: u32,
    /// Number of measurements of each program, of which the median counts.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Resident memory in MiB above which an operator is killed.
    #[arg(long, default_value_t = 400.0)]
    limit_mib: f64,
}

/// One measurement of each program.
struct Round {
    /// Until the plain reader had the watched kinds, and until it had those of an audit, too.
    reader: (f64, Spent),
    operator: Measured,
}

/// Runs the measurement and prints its tables; returns the numbers of passed and failed checks.
pub fn run(options: &LargeOptions) -> (usize, usize) {
    let runtime = Runtime::new().expect("a runtime");
    let group = if options.group == "v1" {
        ApiGroup::V1
    } else {
        ApiGroup::V3
    };
    let calico = std::env::var_os("CALICO_PROGRAMS").filter(|folder| !folder.is_empty());
    assert!(
        calico.is_none() || group == ApiGroup::V1,
        "Calico is only measured with the API group v1: unset CALICO_PROGRAMS"
    );
    let data = runtime.block_on(fixture(group, options.nodes, Detail::Brief));
    let plane = runtime.block_on(ControlPlane::over(group, &data, &[NO_CACHE_CHECK]));
    let calico = calico.map(|folder| runtime.block_on(Calico::install(&plane, folder.as_ref())));
    let installed = runtime.block_on(LargeRelease::new(&plane));
    // The API server is slower the first time, so the first reader is not used for comparison.
    let mut failures = Vec::new();
    let first = runtime.block_on(first_reader(&installed, group, &mut failures));
    assert!(first.is_some(), "the plain reader failed: {failures:#?}");
    let pods = objects::first_pod(options.nodes);
    let mut checks = Checks::new(format!("{pods} pods, {group}"));
    let mut table = Comparison::default();
    if options.only.as_deref() != Some("operator") {
        let ipamctl = options.operator.with_file_name("ipamctl");
        commands::measure(
            (&runtime, &plane),
            &ipamctl,
            calico.as_ref(),
            options.rounds,
            &mut table,
            &mut checks,
        );
    }
    if options.only.as_deref() != Some("ipamctl") {
        measure_operator((&runtime, &plane), &installed, options, &mut checks);
        if let Some(calico) = &calico {
            let controllers = Controllers {
                plane: &plane,
                calico,
                installed: &installed,
                operator: &options.operator,
                nodes: options.nodes,
                rounds: options.rounds,
            };
            runtime.block_on(controllers.compare(&mut table, &mut checks));
        }
    }
    checks.print();
    table.print();
    checks.count()
}

fn measure_operator(
    (runtime, plane): (&Runtime, &ControlPlane),
    installed: &LargeRelease,
    options: &LargeOptions,
    checks: &mut Checks,
) {
    let group = plane.group;
    let measure = |settle: bool| {
        let log = options.operator.with_file_name("large-operator.log");
        let port = free_ports()[0];
        runtime.block_on(collect_garbage(plane));
        let start = Start::now(plane);
        let child = installed.start(&options.operator, 0, &[], port, &log);
        let measured = observe(runtime, child, port, &start, options.limit_mib, settle);
        say(format!("operator: {}; {}", measured.brief(), log.display()));
        measured
    };
    let round = |number| {
        runtime.block_on(collect_garbage(plane));
        let start = Start::now(plane);
        let plain = reader::start(&installed.access, group).expect("the plain reader succeeds");
        let reader = (plain.sets.seconds, start.spent(plain.with_lists.cpu));
        print_reader(&plain);
        Round {
            reader,
            operator: measure(number == options.rounds),
        }
    };
    let rounds: Vec<Round> = (1..=options.rounds).map(round).collect();
    print_medians(&rounds);
    costs(checks, &rounds);
    let last = &rounds.last().expect("a round").operator;
    resources(checks, last);
    outcome(checks, last, options);
    let refused = plane.audited().into_iter().filter(|entry| entry.3 == 403);
    let refused = refused.count().to_string();
    checks.is("requests refused with status 403", refused, "0");
}

/// Runs readers until one succeeds, which requires that the API server has filled its caches.
async fn first_reader(
    installed: &LargeRelease,
    group: ApiGroup,
    failures: &mut Vec<String>,
) -> Option<ReaderReport> {
    let mut ticks = interval(Duration::from_secs(1));
    while failures.len() < READERS {
        ticks.tick().await;
        match reader::start(&installed.access, group) {
            Ok(report) => return Some(report),
            Err(e) => failures.push(e),
        }
    }
    None
}

fn print_reader(ReaderReport { sets, with_lists }: &ReaderReport) {
    say(format!(
        "plain reader: {:.0} MB in {:.2} s; then the lists of an audit, {:.0} MB in {:.2} s",
        sets.bytes as f64 / 1e6,
        sets.seconds,
        (with_lists.bytes - sets.bytes) as f64 / 1e6,
        with_lists.seconds - sets.seconds,
    ));
}

/// Returns the figures of a program in the order of the columns of [`print_medians`].
fn figures(ready: f64, all: Spent, peak: Option<f64>) -> [Option<f64>; 6] {
    let [a, b, c, d, e] = [ready, all.seconds, all.cpu, all.server, all.etcd].map(Some);
    [a, b, c, d, e, peak]
}

fn print_medians(rounds: &[Round]) {
    say(
        "\n| | ready, s | audited, s | own CPU, s | CPU of the API server, s | CPU of etcd, s | \
         peak memory, MiB |\n|---|---|---|---|---|---|---|",
    );
    let of = |m: &Measured| Some(figures(m.ready?.seconds, m.audited?, Some(m.memory.peak)));
    for name in ["plain reader", "operator"] {
        let row = |round: &Round| match name {
            "operator" => of(&round.operator),
            _ => Some(figures(round.reader.0, round.reader.1, None)),
        };
        let cells = (0..6).map(|column| median(rounds, |round| row(round)?[column]));
        let cells = cells.map(|number| cell(number, 1));
        let cells = Vec::from_iter(cells).join(" | ");
        say(format!("| {name} | {cells} |"));
    }
}

/// Checks the time of the operator against that of the plain reader, and its peak memory.
fn costs(checks: &mut Checks, rounds: &[Round]) {
    let reader = median(rounds, |round| Some(round.reader.0)).expect("a round");
    let ready = median(rounds, |round| Some(round.operator.ready?.seconds));
    let most = TIMES_SECONDS * reader + MORE_SECONDS;
    checks.at_most("time until ready", ready, most, "s");
    let peaks = rounds.iter().map(|round| round.operator.memory.peak);
    // The peak of a round stays 0 if it was never read.
    let are_all_read = peaks.clone().all(|peak| peak > 0.0);
    let peak = if are_all_read {
        peaks.reduce(f64::max)
    } else {
        None
    };
    checks.at_most("peak resident memory", peak, PEAK_MIB, "MiB");
}

/// Checks the memory and the probes of an operator that has settled.
fn resources(checks: &mut Checks, operator: &Measured) {
    checks.at_most(
        "resident memory a minute after the first audit",
        operator.settled.map(|m| m.resident),
        SETTLED_MIB,
        "MiB",
    );
    let longest = operator.health.longest.0.as_secs_f64() * 1e3;
    checks.at_most(
        "longest response time of /healthz",
        (operator.health.asked > 0).then_some(longest),
        operator.idle_probe.as_secs_f64() * 1e3 + HEALTH_MS,
        "ms",
    );
}

/// Checks the results of the operator's work.
fn outcome(checks: &mut Checks, operator: &Measured, options: &LargeOptions) {
    let failed = operator.health.failed.first().map_or_else(
        || "none".into(),
        |(at, why)| format!("{why} at {:.1} s", at.as_secs_f64()),
    );
    checks.is("first response of /healthz other than 200", failed, "none");
    let killed = operator.killed.map_or_else(
        || "no".into(),
        |at| {
            format!(
                "above {} MiB after {:.1} s",
                options.limit_mib,
                at.as_secs_f64()
            )
        },
    );
    checks.is("killed because of the memory limit", killed, "no");
    let number = |series: &str| reading(&operator.metrics, series);
    let allocations = objects::allocations(options.nodes);
    checks.is("leader", number(LEADER.name), "1");
    checks.is(
        "allocations in the metrics",
        number("ipam_allocations_in_use"),
        allocations.to_string(),
    );
    checks.is(
        "leaks in the metrics",
        number(LEAKS.name),
        objects::LEAKS.to_string(),
    );
    checks.is("addresses released", number(RECLAIMED.name), "0");
    checks.is(
        "orphaned handles found by the audit",
        number(&format!("{}{{kind=\"handle-orphan\"", FINDINGS.name)),
        objects::ORPHANS.to_string(),
    );
    checks.is(
        "all findings of the audit",
        number(FINDINGS.name),
        objects::ORPHANS.to_string(),
    );
    checks.is(
        "exit after SIGTERM",
        operator.ended.as_str(),
        "exit status: 0",
    );
}
