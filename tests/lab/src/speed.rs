//! Limits on speed, which hold only on a machine that does nothing else.
//!
//! `tests/run long speed` checks them, in the tests whose names contain `in_time`. In all other
//! runs, they are only limits against hangs.

use std::time::Duration;

/// How much longer anything may take on a busy machine.
const ALLOWANCE: Duration = Duration::from_secs(120);

/// Returns whether limits on speed are checked: `SPEED_LIMITS` is set.
pub fn is_checked() -> bool {
    std::env::var_os("SPEED_LIMITS").is_some()
}

/// Returns how long something may take in this run, if it may take `idle` on an idle machine.
pub fn limit(idle: Duration) -> Duration {
    if is_checked() { idle } else { idle + ALLOWANCE }
}

/// Prints how long something took.
///
/// # Panics
/// It took longer than the [`limit`] for `idle`.
#[track_caller]
pub fn assert_within(what: &str, took: Duration, idle: Duration) {
    crate::say(format_args!("{what}: {took:?}"));
    let limit = limit(idle);
    assert!(took <= limit, "{what} took {took:?}, more than {limit:?}");
}
