//! Runs the fuzz targets for as long as wanted, and prints the input of each violation.

#[path = "../../../tests/common/report_target.rs"]
mod report_target;

use std::process::ExitCode;
use std::thread::{Builder, available_parallelism, scope};

use clap::Parser;
use ipam::MonotonicClock;
use ipam_tests::fuzz::{TARGETS, Target};
use ipam_tests::say;

/// Changes valid inputs at random, and checks what the project makes of them.
#[derive(Parser)]
struct Arguments {
    /// Name of a target. Without a name, all targets run.
    target: Option<String>,
    /// Number of executions in total.
    #[arg(long, default_value_t = 1)]
    executions: u64,
    /// Seed of the first execution. Each further execution uses the next one.
    #[arg(long, default_value_t = 0)]
    from: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let wanted = |target: &&Target| arguments.target.as_ref().is_none_or(|t| t == target.name);
    let all = TARGETS.iter().chain([&report_target::REPORT]);
    let targets: Vec<&Target> = all.filter(wanted).collect();
    let shares: u64 = targets.iter().map(|target| target.share).sum();
    let mut violations = 0;
    for target in targets {
        let count = (arguments.executions * target.share).div_ceil(shares);
        let clock = MonotonicClock::start();
        let found = run(target, arguments.from, count);
        let took = clock.elapsed().as_secs_f64();
        let (name, rate) = (target.name, count as f64 / took);
        say(format_args!(
            "{name}: {count} executions in {took:.1} s ({rate:.0}/s), {found} violations"
        ));
        violations += found;
    }
    ExitCode::from(u8::from(violations > 0))
}

/// Runs a target on all processors. The threads are named after it, because a stack overflow ends
/// the process with the name of the thread.
#[expect(clippy::disallowed_methods, reason = "one thread for each core")]
fn run(target: &'static Target, from: u64, count: u64) -> usize {
    let threads = available_parallelism().map_or(1, |n| n.get() as u64);
    scope(|scope| {
        let start = |n| {
            let seeds = from + count * n / threads..from + count * (n + 1) / threads;
            let thread = Builder::new().name(target.name.into());
            thread
                .spawn_scoped(scope, move || target.run(seeds))
                .expect("a thread")
        };
        let running: Vec<_> = (0..threads).map(start).collect();
        let done = running
            .into_iter()
            .map(|thread| thread.join().expect("catches panics"));
        done.sum()
    })
}
