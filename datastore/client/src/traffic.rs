//! Counters and durations of API requests, and the clock skew of the server.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use chrono::{DateTime, TimeDelta};
use http::StatusCode;
use ipam::clock::Time;
use ipam::{Clock as _, MonotonicClock, SystemClock};

use crate::continuity::Continuity;
use crate::direct_reads::Watches;

/// Upper bounds of the histogram buckets for request durations, in seconds.
pub const BUCKETS: [f64; 10] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 60.0];
/// Number of responses from which the clock skew is computed.
const CLOCK_SAMPLES: usize = 5;
/// Maximum age of a response that is used for the clock skew.
const CLOCK_SAMPLE_LIFETIME: Duration = Duration::from_secs(300);

/// Histogram of durations with the buckets [`BUCKETS`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Durations {
    /// Number of durations per bucket, not cumulative.
    pub counts: [u64; BUCKETS.len()],
    /// Total number of durations, including those above the last bound.
    pub count: u64,
    /// Sum of all durations in seconds.
    pub sum: f64,
}

impl Durations {
    /// Adds a duration.
    pub fn add(&mut self, seconds: f64) {
        if let Some(i) = BUCKETS.iter().position(|b| seconds <= *b) {
            self.counts[i] += 1;
        }
        self.count += 1;
        self.sum += seconds;
    }
}

/// Reason for reading the full set of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relist {
    /// First list after the start.
    Start,
    /// The revision had expired.
    Expired,
    /// Repeated errors, or data that is not a valid event.
    Errors,
    /// No event or bookmark arrived for too long.
    Silent,
    /// The full set has an older revision than one seen before.
    RevisionBack,
}

impl Relist {
    /// All reasons.
    pub const ALL: [Self; 5] = [
        Self::Start,
        Self::Expired,
        Self::Errors,
        Self::Silent,
        Self::RevisionBack,
    ];

    /// Returns the reason as a metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Relist::Start => "start",
            Relist::Expired => "expired",
            Relist::Errors => "errors",
            Relist::Silent => "silent",
            Relist::RevisionBack => "revision-back",
        }
    }
}

/// Request counters since the start of the process.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TrafficCounts {
    /// Number of requests by verb, kind and class of the response.
    pub requests: BTreeMap<(&'static str, &'static str, &'static str), u64>,
    /// Request durations by verb.
    pub durations: BTreeMap<&'static str, Durations>,
    /// Number of full sets read, by kind and reason.
    pub relists: BTreeMap<(&'static str, Relist), u64>,
    /// Time of the last event, bookmark or list page of each kind.
    pub last_events: BTreeMap<&'static str, Time>,
}

/// Clock sample from one response. The server's clock is compared with the local monotonic clock,
/// so that a jump of the local wall clock shows immediately and not only in later responses.
#[derive(Clone, Copy, Debug)]
struct Sample {
    /// Arrival of the response on the monotonic clock.
    taken: Duration,
    /// Server time at the start of the monotonic clock.
    origin: Time,
}

/// Request statistics, shared by all users of a connection.
#[derive(Debug)]
pub struct Traffic {
    numbers: Mutex<TrafficCounts>,
    clock: MonotonicClock,
    samples: Mutex<VecDeque<Sample>>,
    pub(crate) watches: Mutex<Watches>,
    pub(crate) continuity: Mutex<BTreeMap<&'static str, Continuity>>,
}

impl Default for Traffic {
    fn default() -> Self {
        Self {
            numbers: Mutex::default(),
            clock: MonotonicClock::start(),
            samples: Mutex::default(),
            watches: Mutex::default(),
            continuity: Mutex::default(),
        }
    }
}

fn delta(duration: Duration) -> TimeDelta {
    TimeDelta::from_std(duration).unwrap_or(TimeDelta::MAX)
}

/// Returns the class of a response status as a metric label; `none` if there was no response.
pub fn class(code: Option<StatusCode>) -> &'static str {
    match code.map(|c| c.as_u16()) {
        None => "none",
        Some(403) => "403",
        Some(404) => "404",
        Some(409) => "409",
        Some(429) => "429",
        Some(200..400) => "2xx",
        Some(400..500) => "4xx",
        Some(_) => "5xx",
    }
}

impl Traffic {
    fn with<T>(&self, change: impl FnOnce(&mut TrafficCounts) -> T) -> T {
        change(&mut self.numbers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns a copy of the counters.
    pub fn numbers(&self) -> TrafficCounts {
        self.with(|n| n.clone())
    }

    /// Records a completed request; `seconds` is `None` if its duration is not meaningful.
    pub fn request(
        &self,
        verb: &'static str,
        kind: &'static str,
        code: Option<StatusCode>,
        seconds: Option<f64>,
    ) {
        self.with(|n| {
            *n.requests.entry((verb, kind, class(code))).or_default() += 1;
            if let Some(seconds) = seconds {
                n.durations.entry(verb).or_default().add(seconds);
            }
        });
    }

    /// Records that the full set of a kind was read.
    pub fn relist(&self, kind: &'static str, why: Relist) {
        self.with(|n| *n.relists.entry((kind, why)).or_default() += 1);
    }

    /// Records an event, bookmark or list page of a kind.
    pub fn event(&self, kind: &'static str, now: Time) {
        self.with(|n| n.last_events.insert(kind, now));
    }

    /// Records the `Date` header of a response, which has a resolution of one second.
    pub fn date(&self, header: &str) {
        self.date_at(header, self.clock.elapsed());
    }

    /// Returns the clock skew, server time minus local time, as the median of the last five
    /// responses. `None` if there were fewer than five within the last five minutes.
    pub fn skew(&self) -> Option<TimeDelta> {
        self.skew_at(SystemClock.now(), self.clock.elapsed())
    }

    fn date_at(&self, header: &str, steady: Duration) {
        let Ok(theirs) = DateTime::parse_from_rfc2822(header) else {
            return;
        };
        let origin = theirs.to_utc() + TimeDelta::milliseconds(500) - delta(steady);
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        samples.push_back(Sample {
            taken: steady,
            origin,
        });
        while samples.len() > CLOCK_SAMPLES {
            samples.pop_front();
        }
    }

    fn skew_at(&self, now: Time, steady: Duration) -> Option<TimeDelta> {
        let samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = samples
            .iter()
            .filter(|s| steady.saturating_sub(s.taken) <= CLOCK_SAMPLE_LIFETIME);
        let mut origins: Vec<Time> = fresh.map(|s| s.origin).collect();
        origins.sort();
        (origins.len() == CLOCK_SAMPLES).then(|| origins[CLOCK_SAMPLES / 2] + delta(steady) - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::UNIX_EPOCH;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Records a response of a server whose clock is `ahead` of the local clock.
    fn record(traffic: &Traffic, ahead: i64, steady: Duration) {
        traffic.date_at(
            &(NOW + TimeDelta::seconds(ahead) + delta(steady)).to_rfc2822(),
            steady,
        );
    }

    #[test]
    fn skew_is_the_median_of_five_responses() {
        let traffic = Traffic::default();
        let skew = |t: &Traffic| t.skew_at(NOW + TimeDelta::seconds(9), at(9));
        [90, 0, 90, -3]
            .into_iter()
            .zip(0..)
            .for_each(|(ahead, n)| record(&traffic, ahead, at(n)));
        assert_eq!(skew(&traffic), None, "four responses are too few");
        record(&traffic, 60, at(4));
        assert_eq!(skew(&traffic), Some(TimeDelta::milliseconds(60_500)));
        [1, 1, 1]
            .into_iter()
            .for_each(|ahead| record(&traffic, ahead, at(5)));
        assert_eq!(
            skew(&traffic),
            Some(TimeDelta::milliseconds(1_500)),
            "only the last five responses count"
        );
        traffic.date_at("rubbish", at(6));
        assert_eq!(skew(&traffic), Some(TimeDelta::milliseconds(1_500)));
    }

    #[test]
    fn skew_reflects_local_clock_jumps_immediately_and_ignores_old_responses() {
        let traffic = Traffic::default();
        (0..5).for_each(|n| record(&traffic, 0, at(n)));
        let skew = |wall, steady| {
            traffic
                .skew_at(NOW + TimeDelta::seconds(wall), at(steady))
                .map(|s| s.num_seconds())
        };
        assert_eq!(skew(10, 10), Some(0));
        assert_eq!(
            skew(3_610, 10),
            Some(-3_599),
            "the local clock was set forward by an hour"
        );
        assert_eq!(skew(300, 300), Some(0));
        assert_eq!(
            skew(301, 301),
            None,
            "the first response is too old, and four are too few"
        );
    }

    #[test]
    fn durations_fall_into_their_bucket() {
        let mut durations = Durations::default();
        [0.001, 0.002, 0.003, 61.0]
            .into_iter()
            .for_each(|s| durations.add(s));
        assert_eq!(
            (durations.counts[0], durations.counts[1], durations.count),
            (1, 2, 4)
        );
        assert!((durations.sum - 61.006).abs() < 1e-9, "{}", durations.sum);
    }

    /// Dashboards and alerts use these labels.
    #[test]
    fn relist_reasons_have_fixed_labels() {
        assert_eq!(
            Relist::ALL.map(Relist::as_str),
            ["start", "expired", "errors", "silent", "revision-back"]
        );
    }

    #[test]
    fn responses_are_classified_by_status() {
        let of = |code: u16| class(StatusCode::from_u16(code).ok());
        let want = [
            (200, "2xx"),
            (201, "2xx"),
            (403, "403"),
            (404, "404"),
            (409, "409"),
            (410, "4xx"),
            (429, "429"),
            (503, "5xx"),
        ];
        want.into_iter()
            .for_each(|(code, label)| assert_eq!(of(code), label));
        assert_eq!(class(None), "none");
    }
}
