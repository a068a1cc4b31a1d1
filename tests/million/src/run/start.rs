//! At each size, the operator starts, reclaims leaks, audits, and lists again.

use std::io;

use ipam::MonotonicClock;
use ipam_metrics::further::{FINDINGS, LAST_AUDIT, RELISTS};

use super::operator::Operator;
use super::{Options, PEAK_MB, Scenario, Stage};
use crate::probe::{reading, sum};
use crate::process::cpu_seconds;
use crate::reader::Read;
use crate::report::Checks;
use crate::server::{BLOCKS, HANDLES, Limits, PODS, Server};

/// Objects per second that a real API server sends, in one response or in pages.
const REAL_LIST_RATE: f64 = 33_000.0;
/// Maximum time until ready at that pace, as a multiple of the plain reader's.
const TIMES_PLAIN: f64 = 1.3;
/// Goal for the CPU time until ready, as a multiple of the decoding reader's.
const TIMES_DECODING: f64 = 2.5;
/// Maximum growth of time and memory, as a multiple of the growth of the cluster.
const GROWTH: f64 = 1.5;
/// Goal for the growth of the CPU time until ready, as such a multiple.
const CPU_GROWTH: f64 = 1.1;
/// Number of planted leaks.
const LEAKS: u32 = 100;

/// Seconds and CPU seconds of a process.
#[derive(Clone, Copy)]
struct Spent {
    seconds: f64,
    cpu: f64,
}

/// The figures of an operator that are compared between sizes.
struct Measured {
    size: u32,
    ready: Spent,
    /// Seconds from the start until the first audit is done.
    audited_after: f64,
    peak: f64,
}

/// Returns the seconds from the operator's start until its first audit was done at the last size,
/// if it has run.
pub fn run(options: &Options, checks: &mut Checks) -> io::Result<Option<f64>> {
    let mut all = Vec::new();
    for &size in &options.sizes {
        let server = Server::start(size, LEAKS.min(size / 20), options.limits)?;
        let stage = Stage::new(options, size, server)?;
        let mut decoding = None;
        if options.wants(Scenario::Readers) {
            reader(&stage, "plain reader", &[], checks)?;
            decoding = Some(reader(&stage, "decoding reader", &["--decode"], checks)?);
        }
        if options.wants(Scenario::Operator) {
            let scenario = |checks: &mut Checks| measure(&stage, size, decoding, checks);
            all.push(stage.judging_writes(checks, scenario)?);
        }
    }
    if let [small, .., large] = &all[..] {
        let most = GROWTH * f64::from(large.size) / f64::from(small.size);
        let row = |what| format!("{} to {}: growth of {what}", small.size, large.size);
        let time = large.ready.seconds / small.ready.seconds;
        checks.at_most(row("the time until ready"), Some(time), most, "×");
        checks.at_most(
            row("the peak memory"),
            Some(large.peak / small.peak),
            most,
            "×",
        );
    }
    Ok(all.last().map(|largest| largest.audited_after))
}

/// Compares the CPU time of the start between two sizes, without the cost of the pods that change
/// meanwhile.
pub fn quiet(options: &Options, checks: &mut Checks) -> io::Result<()> {
    let [small, .., large] = options.sizes[..] else {
        return Ok(());
    };
    let limits = Limits {
        churn: 0.0,
        ..options.limits
    };
    let mut cpu = |size: u32| {
        let server = Server::start(size, 0, limits)?;
        let stage = Stage::new(options, format!("{size} quiet"), server)?;
        stage.judging_writes(checks, |checks| {
            let operator = Operator::start(&stage, &[])?;
            checks.note(stage.row("ready"), progress(&operator)?);
            Ok(operator.cpu())
        })
    };
    // A short start varies more, so the median of three counts.
    let mut short = [cpu(small)?, cpu(small)?, cpu(small)?];
    short.sort_by(f64::total_cmp);
    let growth = cpu(large)? / short[1];
    checks.goal(
        format!("{small} to {large} quiet: growth of the CPU time until ready"),
        growth,
        CPU_GROWTH * f64::from(large) / f64::from(small),
        "×",
    );
    Ok(())
}

/// Compares the start with the plain reader, and waits for the first audit. At full speed, the test
/// server is so much faster than a real one that the ratio would say nothing about a cluster, and
/// that far fewer pods would change during the audit.
pub fn paced(options: &Options, checks: &mut Checks) -> io::Result<()> {
    let size = options.largest();
    let limits = Limits {
        list_rate: options.limits.list_rate.min(REAL_LIST_RATE),
        page_rate: options.limits.page_rate.min(REAL_LIST_RATE),
        ..options.limits
    };
    let server = Server::start(size, 0, limits)?;
    let stage = Stage::new(options, format!("{size} paced"), server)?;
    let plain = reader(&stage, "plain reader", &[], checks)?;
    let handle_lists = || stage.server.counts(HANDLES).completed;
    let earlier_lists = handle_lists();
    stage.judging_writes(checks, |checks| {
        let mut operator = Operator::start(&stage, &[])?;
        let time = operator.seconds() / plain.seconds;
        checks.note(stage.row("ready"), progress(&operator)?);
        checks.at_most(
            stage.row("time until ready, to the plain reader's"),
            Some(time),
            TIMES_PLAIN,
            "×",
        );
        first_audit(&stage, &mut operator, checks)?;
        // An audit needs one list, so a count of 0 is a missing figure.
        let lists = handle_lists() - earlier_lists;
        checks.at_most(
            stage.row("lists of handles"),
            (lists > 0).then(|| f64::from(lists)),
            1.0,
            "lists",
        );
        Ok(())
    })
}

fn reader(stage: &Stage<'_>, name: &str, flags: &[&str], checks: &mut Checks) -> io::Result<Spent> {
    let mut command = stage.command(&std::env::current_exe()?, "reader")?;
    command
        .args(["read", &stage.server.address().port().to_string()])
        .args(flags);
    let before = server_cpu();
    let clock = MonotonicClock::start();
    let status = command.status()?;
    let seconds = clock.elapsed().as_secs_f64();
    let output = std::fs::read_to_string(stage.log("reader"))?;
    if !status.success() {
        return Err(io::Error::other(format!("{name}: {}", output.trim())));
    }
    let Read { bytes, cpu, .. } = serde_json::from_str(&output)?;
    let server = server_cpu() - before;
    let megabytes = bytes / 1_000_000;
    let figures = format!("{seconds:.2} s, CPU {cpu:.2} s, server {server:.2} s, {megabytes} MB");
    checks.note(stage.row(name), figures);
    Ok(Spent { seconds, cpu })
}

/// Returns the CPU seconds of this process, which contains the server.
fn server_cpu() -> f64 {
    cpu_seconds("self").unwrap_or_default()
}

fn measure(
    stage: &Stage<'_>,
    size: u32,
    decoding: Option<Spent>,
    checks: &mut Checks,
) -> io::Result<Measured> {
    let grace = format!("--leak-grace-period={}s", stage.options.grace);
    let before = server_cpu();
    // Full scans keep the interval that the default grace period gives them.
    let mut operator = Operator::start(stage, &[&grace, "--full-scan-interval=450s"])?;
    let ready = Spent {
        seconds: operator.seconds(),
        cpu: operator.cpu(),
    };
    let server = server_cpu() - before;
    checks.note(
        stage.row("ready"),
        format!("{}, server {server:.2} s", progress(&operator)?),
    );
    if let Some(decoding) = decoding {
        checks.goal(
            stage.row("CPU until ready, to the decoding reader's"),
            ready.cpu / decoding.cpu,
            TIMES_DECODING,
            "×",
        );
    }
    let audited_after = reclaim_and_audit(stage, &mut operator, checks)?;
    let mut unready = operator.take_unready();
    relist(stage, &mut operator, checks)?;

    let lists = stage.server.lists_begun();
    operator.observe(stage.options.observe)?;
    unready += operator.take_unready();
    let further = stage.server.lists_begun() - lists;
    checks.is(stage.row("further lists"), further.to_string(), "0");
    checks.at_most(
        stage.row("not ready, apart from the relist"),
        Some(unready),
        0.0,
        "s",
    );
    check_releases(stage, checks);
    let peak = operator.peak()?;
    checks.at_most(stage.row("peak memory"), Some(peak), PEAK_MB, "MB");
    Ok(Measured {
        size,
        ready,
        audited_after,
        peak,
    })
}

/// Describes what the operator has used since its start.
fn progress(operator: &Operator) -> io::Result<String> {
    let peak = operator.peak()?;
    Ok(format!(
        "{:.2} s, CPU {:.2} s, peak {peak:.0} MB",
        operator.seconds(),
        operator.cpu()
    ))
}

/// Returns the seconds from the start until the first audit is done.
fn reclaim_and_audit(
    stage: &Stage<'_>,
    operator: &mut Operator,
    checks: &mut Checks,
) -> io::Result<f64> {
    let leaks = stage.server.leaks();
    operator.wait("done with the leaks", |_| {
        let outcome = stage.server.outcome();
        outcome.freed.is_superset(&leaks) && outcome.deleted_handles >= leaks.len()
    })?;
    checks.note(stage.row("leaks reclaimed"), progress(operator)?);
    first_audit(stage, operator, checks)
}

/// Waits for the first audit, and returns the seconds since the start.
fn first_audit(stage: &Stage<'_>, operator: &mut Operator, checks: &mut Checks) -> io::Result<f64> {
    operator.wait_for_metrics("done with an audit", |page| {
        sum(page, LAST_AUDIT.name) > 0.0
    })?;
    let audited_after = operator.seconds();
    checks.note(stage.row("first audit done"), progress(operator)?);
    let cpu = operator.audit_cpu();
    checks.note(stage.row("CPU of the first audit"), format!("{cpu:.2} s"));
    let findings = reading(&operator.scrape()?, FINDINGS.name);
    checks.is(stage.row("findings of the audit"), findings, "0");
    Ok(audited_after)
}

fn relist(stage: &Stage<'_>, operator: &mut Operator, checks: &mut Checks) -> io::Result<()> {
    let completed = || [PODS, BLOCKS].map(|resource| stage.server.counts(resource).completed);
    let [pods, blocks] = completed();
    let relists = sum(&operator.scrape()?, RELISTS.name);
    stage.server.force_relist(PODS);
    stage.server.force_relist(BLOCKS);
    operator.wait_for_metrics("done with the relist", |page| {
        sum(page, RELISTS.name) >= relists + 2.0
    })?;
    operator.wait("ready after the relist", Operator::is_ready)?;
    let unready = operator.take_unready();
    let figures = format!("{}, not ready for {unready:.2} s", progress(operator)?);
    checks.note(stage.row("forced relist done"), figures);
    let [pods_now, blocks_now] = completed();
    let found = format!("{}, {}", pods_now - pods, blocks_now - blocks);
    checks.is(
        stage.row("lists of pods and of blocks for it"),
        found,
        "1, 1",
    );
    Ok(())
}

fn check_releases(stage: &Stage<'_>, checks: &mut Checks) {
    let leaks = stage.server.leaks();
    let freed = stage.server.outcome().freed;
    let planted = freed.intersection(&leaks).count();
    checks.is(
        stage.row("addresses freed"),
        format!("{planted} leaks, {} others", freed.len() - planted),
        format!("{} leaks, 0 others", leaks.len()),
    );
}
