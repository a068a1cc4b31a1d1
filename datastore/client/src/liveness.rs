//! How long each remote dependency has been silent.
//!
//! A dependency that accepts a connection and then stalls raises no error, so its silence has to be
//! measured. Every dependency has one deadline. Silence is measured from the last response and
//! continues across retries, reconnects and restarts of a watch: the start of an attempt is not a
//! sign of life.
//!
//! A [deadline](Dependency::deadline) spans several attempts, each with a timeout of its own:
//!
//! | dependency | timeout of one attempt | attempts |
//! |---|---|---|
//! | watch | 30 s for the start, 34 s between events | no limit |
//! | list | 60 s for a page, or for 256 KiB of a long response | four |
//! | read, recheck | 10 s | four |
//! | write | 10 s | one |
//! | Lease | a third of the validity of a renewal: 2 s by default, at most 10 s | no limit |
//! | event | 4 s for the UID of its object, 6 s for the event | one |
//!
//! No attempt is repeated earlier than the server asks for. If the server asks for more than 10 s,
//! a single read fails at once, and the list of a watch waits for up to a minute.
//!
//! For the Lease, a write that loses a race (status 409) counts as a response. After a failed
//! write, reads do not count until a write succeeds or the Lease changes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ipam::MonotonicClock;

/// Time after the last attempt for which an unanswered request counts, unless the dependency
/// delivers continuously. Retries are more frequent than this; a request that is not repeated says
/// nothing about the dependency after a while.
const ABANDONED: Duration = Duration::from_secs(600);

/// A remote dependency of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dependency {
    /// The watch of a kind, such as `Pod`. It must show signs of life continuously.
    Watch(&'static str),
    /// The pages of a list of a kind.
    List(&'static str),
    /// Reads of single objects of a kind, including discovery (`APIGroup`) and the version of the
    /// server (`Version`).
    Read(&'static str),
    /// Rechecks of single objects of a kind: nothing is released until the server has responded.
    Recheck(&'static str),
    /// Writes of objects of a kind.
    Write(&'static str),
    /// Steps of leader election. Only a successful step counts as a response, because a replica
    /// whose requests are always refused never becomes leader.
    Lease,
    /// Kubernetes Events sent by the process.
    Event,
}

impl Dependency {
    /// Returns the maximum silence. A dependency that is silent for longer is reported as stalled.
    pub fn deadline(self) -> Duration {
        Duration::from_secs(match self {
            Dependency::Watch(_) => 180,
            Dependency::List(_) => 180,
            Dependency::Read(_)
            | Dependency::Recheck(_)
            | Dependency::Write(_)
            | Dependency::Event => 60,
            Dependency::Lease => 15,
        })
    }

    /// Returns whether only a successful response counts as a sign of life.
    pub fn needs_success(self) -> bool {
        self == Dependency::Lease
    }

    /// Returns whether the dependency must deliver continuously. Other dependencies must respond
    /// only to requests.
    pub fn is_continuous(self) -> bool {
        matches!(self, Dependency::Watch(_))
    }
}

impl fmt::Display for Dependency {
    /// Formats the dependency as metrics label it: `watch/Pod`, `list/IPAMBlock`, `lease`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Dependency::Watch(kind) => write!(f, "watch/{kind}"),
            Dependency::List(kind) => write!(f, "list/{kind}"),
            Dependency::Read(kind) => write!(f, "read/{kind}"),
            Dependency::Recheck(kind) => write!(f, "recheck/{kind}"),
            Dependency::Write(kind) => write!(f, "write/{kind}"),
            Dependency::Lease => f.write_str("lease"),
            Dependency::Event => f.write_str("event"),
        }
    }
}

/// Silence of every dependency that has been used.
#[derive(Debug)]
pub struct Liveness {
    clock: MonotonicClock,
    /// Outstanding responses; `None` if the dependency has no outstanding response.
    waiting: Mutex<BTreeMap<Dependency, Option<Wait>>>,
}

/// An outstanding response.
#[derive(Clone, Copy, Debug)]
struct Wait {
    /// Time of the first unanswered request.
    since: Duration,
    /// Time of the last request.
    last: Duration,
}

impl Wait {
    /// Returns the silence at `now`, or `None` if the last request is so old that its response is
    /// not expected any more.
    fn silence(&self, dependency: Dependency, now: Duration) -> Option<Duration> {
        let awaited = dependency.is_continuous() || now.saturating_sub(self.last) < ABANDONED;
        awaited.then(|| now.saturating_sub(self.since))
    }
}

impl Default for Liveness {
    fn default() -> Self {
        Self {
            clock: MonotonicClock::start(),
            waiting: Mutex::default(),
        }
    }
}

impl Liveness {
    /// Records that a response is expected from now on. A retry does not reset the silence.
    pub fn expect(&self, dependency: Dependency) {
        self.expect_at(dependency, self.clock.elapsed());
    }

    /// Records a sign of life: a response, an event, a bookmark or the timely end of a watch. An
    /// error response of the server counts as well, except for [`Dependency::Lease`], which needs a
    /// successful step of leader election.
    pub fn answered(&self, dependency: Dependency) {
        self.answered_at(dependency, self.clock.elapsed());
    }

    /// Removes a dependency that is not used any more, such as the watch of a kind that is not
    /// served.
    pub fn forget(&self, dependency: Dependency) {
        self.with(|waiting| {
            waiting.remove(&dependency);
        });
    }

    /// Returns the silence of each dependency; zero if no response is outstanding.
    pub fn silences(&self) -> Vec<(Dependency, Duration)> {
        self.silences_at(self.clock.elapsed())
    }

    fn expect_at(&self, dependency: Dependency, now: Duration) {
        self.with(|waiting| {
            let wait = waiting.entry(dependency).or_default();
            let since = wait
                .filter(|w| w.silence(dependency, now).is_some())
                .map_or(now, |w| w.since);
            *wait = Some(Wait { since, last: now });
        });
    }

    fn answered_at(&self, dependency: Dependency, now: Duration) {
        self.with(|waiting| {
            waiting.insert(
                dependency,
                dependency.is_continuous().then_some(Wait {
                    since: now,
                    last: now,
                }),
            );
        });
    }

    fn silences_at(&self, now: Duration) -> Vec<(Dependency, Duration)> {
        self.with(|waiting| {
            waiting
                .iter()
                .map(|(d, wait)| {
                    (
                        *d,
                        wait.and_then(|w| w.silence(*d, now)).unwrap_or_default(),
                    )
                })
                .collect()
        })
    }

    fn with<T>(&self, change: impl FnOnce(&mut BTreeMap<Dependency, Option<Wait>>) -> T) -> T {
        change(&mut self.waiting.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn retries_do_not_shorten_a_silence() {
        let liveness = Liveness::default();
        let lease = Dependency::Lease;
        liveness.expect_at(lease, at(10));
        liveness.expect_at(lease, at(14));
        assert_eq!(liveness.silences_at(at(20)), [(lease, at(10))]);
        liveness.answered_at(lease, at(21));
        assert_eq!(
            liveness.silences_at(at(99)),
            [(lease, at(0))],
            "nothing is outstanding"
        );
        liveness.expect_at(lease, at(100));
        assert_eq!(liveness.silences_at(at(101)), [(lease, at(1))]);
    }

    #[test]
    fn abandoned_request_stops_counting_as_silence() {
        let liveness = Liveness::default();
        let event = Dependency::Event;
        liveness.expect_at(event, at(0));
        liveness.expect_at(event, at(500));
        assert_eq!(liveness.silences_at(at(1099)), [(event, at(1099))]);
        assert_eq!(liveness.silences_at(at(1100)), [(event, at(0))]);
        liveness.expect_at(event, at(2000));
        assert_eq!(
            liveness.silences_at(at(2003)),
            [(event, at(3))],
            "another wait"
        );
        // A watch must deliver without further requests.
        let watch = Dependency::Watch("Pod");
        liveness.expect_at(watch, at(0));
        assert_eq!(liveness.silences_at(at(9000))[0], (watch, at(9000)));
    }

    #[test]
    fn a_watch_is_silent_from_its_last_event_across_restarts() {
        let liveness = Liveness::default();
        let watch = Dependency::Watch("Pod");
        liveness.expect_at(watch, at(0));
        liveness.answered_at(watch, at(5));
        liveness.expect_at(watch, at(60));
        assert_eq!(liveness.silences_at(at(200)), [(watch, at(195))]);
        liveness.forget(watch);
        assert_eq!(liveness.silences_at(at(300)), []);
    }
}
