//! The clocks of the system, and a simulated one.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use chrono::{TimeDelta, Timelike, Utc};
pub use ipam_accounting::Time;

/// Source of the current time for all operations.
pub trait Clock: Send + Sync {
    /// Returns the current time.
    fn now(&self) -> Time;
}

/// The wall clock of the system. All other code reads the wall clock through this type.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(
        clippy::disallowed_methods,
        reason = "the only place that reads the system clock"
    )]
    fn now(&self) -> Time {
        Utc::now()
    }
}

/// Measures durations. Unlike the wall clock, this clock never jumps, so all waits and deadlines
/// are measured with it. Copies share the same start.
#[derive(Clone, Copy, Debug)]
pub struct MonotonicClock(Instant);

impl MonotonicClock {
    /// Starts measuring now.
    #[expect(
        clippy::disallowed_methods,
        reason = "the only place that reads the monotonic clock"
    )]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}

/// A simulated clock, which changes only when it is set.
#[derive(Debug)]
pub struct SimClock(Mutex<Time>);

impl SimClock {
    /// Creates a clock that shows `now`.
    pub fn new(now: Time) -> Self {
        Self(Mutex::new(now))
    }

    /// Sets the time.
    pub fn set(&self, now: Time) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = now;
    }
}

impl Clock for SimClock {
    fn now(&self) -> Time {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<C: Clock> Clock for &C {
    fn now(&self) -> Time {
        (*self).now()
    }
}

impl<C: Clock + ?Sized> Clock for std::sync::Arc<C> {
    fn now(&self) -> Time {
        (**self).now()
    }
}

/// Rounds a time up to the next whole second. Stored times have no fractions, and rounding down
/// would end a cooldown too early.
pub fn round_up(t: Time) -> Time {
    match t.with_nanosecond(0) {
        Some(whole) if whole < t => whole + TimeDelta::seconds(1),
        _ => t,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_times_are_rounded_up() {
        let whole = Time::UNIX_EPOCH + TimeDelta::seconds(5);
        assert_eq!(round_up(whole), whole);
        assert_eq!(
            round_up(whole + TimeDelta::nanoseconds(1)),
            whole + TimeDelta::seconds(1)
        );
    }
}
