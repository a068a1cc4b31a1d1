//! What leaks cost while they wait for their grace period.

use std::io;

use ipam_metrics::further::{LEAKS, PASS_SECONDS};

use super::operator::Operator;
use super::{Options, Stage};
use crate::probe::sum;
use crate::report::Checks;
use crate::server::Server;

/// Maximum cost with leaks as a multiple of that without, plus an allowance for noise.
const TIMES: f64 = 1.5;
const NOISE_CPU_MS: f64 = 10.0;
const NOISE_SCRAPE_MS: f64 = 2.0;
/// Share of the growth of the leaks by which the time of a pass may grow, at their same density.
const PASS_GROWTH: f64 = 0.3;
/// Number of scrapes, one a second. They outlast the 5 s after which gauges are counted again.
const SCRAPES: usize = 7;
/// Seconds in which the operator catches up with the changes during its start.
const SETTLE: f64 = 3.0;

/// Costs in milliseconds.
struct Costs {
    cpu_per_second: f64,
    /// Mean time to plan a pass.
    pass: f64,
    /// Median time of a scrape.
    scrape: f64,
}

pub fn run(options: &Options, checks: &mut Checks) -> io::Result<()> {
    let size = options.largest();
    let leaks = size / 10;
    let without = measure(options, size, 0, checks)?;
    let with = measure(options, size, leaks, checks)?;
    let mut compare = |what: &str, cost: fn(&Costs) -> f64, noise: f64| {
        let most = TIMES * cost(&without) + noise;
        checks.at_most(
            format!("{leaks} leaks: {what}"),
            Some(cost(&with)),
            most,
            "ms",
        );
    };
    compare("CPU per second", |costs| costs.cpu_per_second, NOISE_CPU_MS);
    compare("scrape", |costs| costs.scrape, NOISE_SCRAPE_MS);
    // A pass judges the leaks of the blocks that have changed. A smaller cluster has as many of those.
    if let [small, .., _] = options.sizes[..] {
        let few = measure(options, small, small / 10, checks)?;
        checks.at_most(
            format!("{} to {leaks} leaks: growth of a pass", small / 10),
            Some(with.pass / few.pass),
            1.0f64.max(PASS_GROWTH * f64::from(size) / f64::from(small)),
            "×",
        );
    }
    Ok(())
}

fn measure(options: &Options, size: u32, leaks: u32, checks: &mut Checks) -> io::Result<Costs> {
    let server = Server::start(size, leaks, options.limits)?;
    let stage = Stage::new(options, format!("{leaks} leaks"), server)?;
    stage.judging_writes(checks, |checks| observe(&stage, leaks, checks))
}

fn observe(stage: &Stage<'_>, leaks: u32, checks: &mut Checks) -> io::Result<Costs> {
    let options = stage.options;
    let mut operator = Operator::start(stage, &["--leak-grace-period=1h", "--index-repair=off"])?;
    operator.wait_for_metrics("showing the leaks", |page| {
        sum(page, LEAKS.name) >= f64::from(leaks)
    })?;
    operator.observe(SETTLE)?;

    let before = operator.scrape()?;
    let cpu = operator.cpu();
    operator.observe(options.observe)?;
    let cpu = operator.cpu() - cpu;
    let after = operator.scrape()?;
    let of_plans = |suffix: &str| {
        let series = format!("{}_{suffix}{{phase=\"plan\"", PASS_SECONDS.name);
        sum(&after, &series) - sum(&before, &series)
    };
    let passes = of_plans("count");
    let scrapes = scrapes(&mut operator)?;
    let costs = Costs {
        cpu_per_second: 1e3 * cpu / options.observe,
        pass: 1e3 * of_plans("sum") / passes,
        scrape: scrapes[SCRAPES / 2],
    };
    let figures = format!(
        "CPU {:.0} ms/s; {passes} passes, planned in {:.2} ms; scrape {:.1} ms, at most {:.1} ms; \
         peak {:.0} MB",
        costs.cpu_per_second,
        costs.pass,
        costs.scrape,
        scrapes[SCRAPES - 1],
        operator.peak()?,
    );
    checks.note(stage.row("while pods change"), figures);
    let freed = stage.server.outcome().freed.len();
    checks.is(stage.row("addresses freed"), freed.to_string(), "0");
    Ok(costs)
}

/// Returns the milliseconds of some scrapes, in ascending order.
fn scrapes(operator: &mut Operator) -> io::Result<Vec<f64>> {
    let mut times = Vec::new();
    for _ in 0..SCRAPES {
        operator.observe(1.0)?;
        let start = operator.seconds();
        operator.scrape()?;
        times.push(1e3 * (operator.seconds() - start));
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}
