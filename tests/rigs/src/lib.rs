//! What the rigs with a network of their own share.

use std::process::{Command, ExitCode};
use std::time::Duration;

use ipam::MonotonicClock;
use ipam_tests::say;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// Interval at which conditions are checked.
pub const TICK: Duration = Duration::from_millis(500);
/// Only against hangs.
const DEADLINE: Duration = Duration::from_secs(300);

/// Returns a timer that ticks at once, and then after each [`TICK`].
pub fn ticks() -> Interval {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns whether a condition comes to hold within a time.
pub async fn within(limit: Duration, mut holds: impl AsyncFnMut() -> bool) -> bool {
    let clock = MonotonicClock::start();
    let mut ticks = ticks();
    while clock.elapsed() < limit {
        ticks.tick().await;
        if holds().await {
            return true;
        }
    }
    false
}

/// Waits for a condition.
///
/// # Panics
/// The condition does not hold in time.
pub async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    let clock = MonotonicClock::start();
    let has_held = within(DEADLINE, holds).await;
    assert!(has_held, "{what}: not within {DEADLINE:?}");
    say(format!("after {} s: {what}", clock.elapsed().as_secs()));
}

/// Runs `ip`, in the network namespace of the control plane.
pub fn ip(arguments: &str) {
    let status = Command::new("ip").args(arguments.split(' ')).status();
    assert!(status.expect("ip runs").success(), "ip {arguments}");
}

/// Guards the network of the machine.
///
/// # Panics
/// This process is not the first one in new namespaces.
pub fn assert_isolated() {
    let routes = std::fs::read_to_string("/proc/net/route").expect("readable");
    let is_isolated = std::process::id() == 1 && routes.lines().count() <= 1;
    assert!(
        is_isolated,
        "only its script in tests/long may start a cluster"
    );
}

/// Prints the names of the selected scenarios, or of all if none is selected.
pub fn list(all: &[&str], selected: &[&str]) -> ExitCode {
    if let Some(unknown) = selected.iter().find(|name| !all.contains(name)) {
        eprintln!("{unknown} is none of the scenarios: {}", all.join(" "));
        return ExitCode::FAILURE;
    }
    let names = if selected.is_empty() { all } else { selected };
    say(names.join("\n"));
    ExitCode::SUCCESS
}
