//! Clocks: a simulated clock, and system clocks with a fixed offset.

use std::time::Duration;

use chrono::TimeDelta;
pub use ipam::clock::SimClock;
use ipam::{Clock, MonotonicClock, SystemClock};
use ipam_accounting::Time;

/// The current time by both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, by which all waits are measured.
    pub steady: Time,
    /// Wall-clock time, with which other components stamp what they write.
    pub wall: Time,
}

impl Now {
    /// Creates a `Now` in which both clocks show the same time.
    pub fn both(now: Time) -> Self {
        Self {
            steady: now,
            wall: now,
        }
    }

    /// Converts a wall-clock time to monotonic time.
    pub fn steady(&self, wall: Time) -> Time {
        self.steady
            .checked_add_signed(wall - self.wall)
            .unwrap_or(Time::MAX_UTC)
    }

    /// Converts a monotonic time to wall-clock time.
    pub fn wall(&self, steady: Time) -> Time {
        self.wall
            .checked_add_signed(steady - self.steady)
            .unwrap_or(Time::MAX_UTC)
    }
}

/// Largest difference between the local clock and the API server's at which the clocks count as
/// synchronised.
const MAX_CLOCK_SKEW: TimeDelta = TimeDelta::seconds(30);

/// Returns whether a clock skew is small enough for the clocks to count as synchronised. An unknown
/// skew is not.
pub fn agrees(skew: Option<TimeDelta>) -> bool {
    skew.is_some_and(|skew| skew.abs() <= MAX_CLOCK_SKEW)
}

/// The system's clocks with a fixed offset. The steady clock starts at the wall-clock time and then
/// advances monotonically, so that steps of the wall clock do not affect timers.
#[derive(Clone, Copy, Debug)]
pub struct RealClocks {
    started: Time,
    since: MonotonicClock,
    moved: TimeDelta,
}

impl RealClocks {
    /// Creates clocks that start at `start`, or at the system time if `start` is `None`.
    pub fn starting_at(start: Option<Time>) -> Self {
        let now = SystemClock.now();
        let moved = start.map_or(TimeDelta::zero(), |s| s - now);
        Self {
            started: now + moved,
            since: MonotonicClock::start(),
            moved,
        }
    }

    /// Returns the current steady and wall-clock time.
    pub fn both(&self) -> Now {
        let steady =
            self.started + TimeDelta::from_std(self.since.elapsed()).unwrap_or(TimeDelta::MAX);
        Now {
            steady,
            wall: SystemClock.now() + self.moved,
        }
    }
}

impl Clock for RealClocks {
    fn now(&self) -> Time {
        self.both().wall
    }
}

/// Sleeps. The only function of this crate that does.
#[expect(
    clippy::disallowed_methods,
    reason = "the only place that sleeps; callers also react to other events"
)]
pub(crate) async fn pause(wait: Duration) {
    tokio::time::sleep(wait).await;
}
