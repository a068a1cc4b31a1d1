//! Intervals and deadlines of the watches.

use std::time::Duration;

/// Intervals and deadlines of a watcher.
#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// First pause after a failure.
    pub pace: Duration,
    /// Maximum backoff before jitter is added. Jitter at most doubles a pause.
    pub pause: Duration,
    /// Deadline for the response headers of a watch request.
    pub start: Duration,
    /// Maximum time without a sign of life before a relist, measured across restarts of the watch.
    /// Each watch asks the server to end it after a sixth of this time, and at least a second.
    pub silence: Duration,
    /// Interval at which a kind that is not served is requested again.
    pub unserved: Duration,
}

impl Timings {
    /// Returns the duration of a watch. It is shorter than the idle timeout of most load balancers.
    pub(super) fn watch_seconds(self) -> u32 {
        u32::try_from(self.silence.as_secs() / 6).map_or(u32::MAX, |seconds| seconds.max(1))
    }

    /// Returns the time for which a kind remains synced while its watch fails. It allows for at
    /// least one pause and a short watch.
    pub(super) fn patience(self) -> Duration {
        (self.silence / 12).max(2 * self.pace + Duration::from_secs(3))
    }
}

impl Default for Timings {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Self {
            pace: seconds(1),
            pause: seconds(30),
            start: seconds(30),
            silence: seconds(180),
            unserved: seconds(30),
        }
    }
}
