//! The rules of leader election, without clocks and without input or output.
//!
//! An [`Elector`] receives what was read of the Lease and the outcome of its own writes, each with
//! the local monotonic time, and returns the next step. The rules are those of client-go, with
//! stricter checks:
//!
//! * Times in the Lease are never compared with a clock. A Lease is expired when it has not
//!   *changed* for its duration, measured from when this process observed the change.
//! * Every write carries the resource version that it is based on, so a write over an unseen change
//!   fails.
//! * The holder counts its validity from before the renewing request was sent, and for less than
//!   the duration of the Lease. Only a write that the server confirmed is a renewal; reads never
//!   extend the validity.
//! * The holder recognises its Lease not by its identity but by its *term*: the UID of the Lease
//!   and its count of transitions, which every take-over increments. Two processes with the same
//!   identity therefore never mistake each other's Lease for their own.
//! * A Lease that is absent may have been deleted while its holder still acts. The process that
//!   creates the Lease waits for a whole duration before it acts.

use std::time::Duration;

use chrono::TimeDelta;
use ipam_accounting::Time;

/// Upper limit for the duration of a Lease held by another replica. No configuration permits more,
/// so a longer duration in a record is a mistake.
const MAX_LEASE_DURATION: Duration = Duration::from_secs(60);

/// Timing of leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time for which an unchanged record prevents other replicas from taking over.
    pub duration: Duration,
    /// Time for which the holder may act after a confirmed renewal, counted from before the request
    /// was sent.
    pub renew_deadline: Duration,
    /// Interval between renewals.
    pub retry: Duration,
    /// Interval at which a standby reads the Lease, and delay after a failed step.
    pub poll: Duration,
    /// Timeout of a request.
    pub step: Duration,
}

impl Timing {
    /// Derives all times from the duration of the Lease and from the margin before its end at which
    /// the holder stops acting.
    pub fn new(duration: Duration, grace: Duration) -> Self {
        let renew_deadline = duration.saturating_sub(grace);
        let retry = Duration::from_secs(2).min(renew_deadline / 3);
        Self {
            duration,
            renew_deadline,
            retry,
            poll: retry / 2,
            // Grows with the Lease, so that a longer one helps against a slow server.
            step: Duration::from_secs(10).min(renew_deadline / 3),
        }
    }
}

/// The fields of a Lease that the elector uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// UID of the object; empty before it is created.
    pub uid: String,
    /// Resource version of the object; empty before it is created.
    pub version: String,
    /// Identity of the holder; empty if the Lease is free.
    pub holder: String,
    /// Time for which the unchanged record prevents other replicas from taking over.
    pub duration: Duration,
    /// Number of times that the Lease has changed hands.
    pub transitions: i32,
    /// Time at which the holder acquired the Lease, by the holder's wall clock.
    pub acquired: Option<Time>,
    /// Time of the last renewal, by the holder's wall clock.
    pub renewed: Option<Time>,
}

/// Kind of a write to the Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// Creates the Lease.
    Create,
    /// Takes over a free or expired Lease.
    Take,
    /// Renews the Lease that this process holds.
    Renew,
    /// Releases the Lease.
    Vacate,
}

/// Next step of the election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait until this time.
    Wait(Duration),
    /// Read the Lease.
    Read,
    /// Write the record returned by [`Elector::draft`] over the record that was seen last.
    Write(LeaseChange),
    /// Stop: the Lease is released, or held by another process.
    Done,
}

/// Reason for which leadership was lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Lost {
    /// No renewal was confirmed in time.
    #[error("no renewal was confirmed within the renew deadline")]
    RenewDeadline,
    /// Another replica holds the Lease.
    #[error("the Lease is held by {0}")]
    Other(String),
    /// The Lease names the identity of this process, but was written by another one.
    #[error("another process with the same identity has taken the Lease")]
    SameIdentity,
    /// The holder was removed from the Lease.
    #[error("the holder was removed from the Lease")]
    Removed,
    /// The Lease was deleted.
    #[error("the Lease was deleted")]
    Deleted,
    /// This process is stopping.
    #[error("this process is shutting down")]
    Stopping,
}

/// The state of the Lease as last read or written.
#[derive(Debug)]
struct Seen {
    /// `None` if the Lease does not exist.
    record: Option<Record>,
    /// Time at which this process first observed the state.
    since: Duration,
}

/// An uninterrupted period as the holder. Every take-over and every new Lease begins another term.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    uid: String,
    transitions: i32,
    /// Only renewals sent from this time on permit the holder to act.
    from: Duration,
    /// Whether the holder may have acted.
    acted: bool,
}

/// Decides when to acquire, renew and release a Lease. All times are from one monotonic clock of
/// the process.
#[derive(Debug)]
pub struct Elector {
    identity: String,
    timing: Timing,
    /// Random numbers for jitter.
    jitter: fastrand::Rng,
    seen: Option<Seen>,
    /// Whether `seen` is the result of the last step.
    current: bool,
    term: Option<Term>,
    /// Time until which the holder may act.
    until: Duration,
    /// Earliest time of the next step.
    next: Duration,
    stopping: bool,
    lost: Option<Lost>,
}

impl Elector {
    /// Creates an elector that has not seen a Lease yet. `seed` determines the jitter, which
    /// spreads the steps of several replicas.
    pub fn new(identity: String, timing: Timing, seed: u64) -> Self {
        Self {
            identity,
            timing,
            jitter: fastrand::Rng::with_seed(seed),
            seen: None,
            current: false,
            term: None,
            until: Duration::ZERO,
            next: Duration::ZERO,
            stopping: false,
            lost: None,
        }
    }

    /// Returns the identity of this process.
    pub fn identity(&self) -> &str {
        &self.identity
    }

    /// Returns the time until which this process may act; zero if it may not act.
    pub fn until(&self) -> Duration {
        self.until
    }

    /// Returns whether this process may act.
    pub fn active(&self, now: Duration) -> bool {
        now < self.until
    }

    /// Returns the record that was seen last.
    pub fn seen(&self) -> Option<&Record> {
        self.seen.as_ref()?.record.as_ref()
    }

    /// Returns why leadership was lost, and resets the reason. Call this once after every loss.
    pub fn take_lost(&mut self) -> Lost {
        self.lost.take().unwrap_or(Lost::RenewDeadline)
    }

    /// Returns the timeout for the request of a step. The timeout is shortened when the end of the
    /// validity is near, so that the end is noticed.
    pub fn limit(&self, now: Duration) -> Duration {
        if self.active(now) {
            self.timing.step.min(self.until - now)
        } else {
            self.timing.step
        }
    }

    /// Stops acting at once; the remaining steps only release the Lease. A Lease that this process
    /// created and whose initial wait is not over is left to expire: its release would let another
    /// process act before the wait is over.
    pub fn stop(&mut self) {
        self.lose(Lost::Stopping);
        self.term.take_if(|term| !term.acted);
        self.stopping = true;
        self.next = Duration::ZERO;
    }

    /// Makes the next renewal due at once, unless the last step has failed.
    pub(crate) fn renew_early(&mut self, now: Duration) {
        if self.current && self.active(now) {
            self.next = now;
        }
    }

    /// Returns the next step. Report the outcome of a request with [`read`](Self::read),
    /// [`written`](Self::written) or [`failed`](Self::failed); an abandoned request needs no
    /// report.
    pub fn step(&mut self, now: Duration) -> Step {
        if self.stopping && self.term.is_none() {
            return Step::Done;
        }
        if now < self.next {
            return Step::Wait(self.next);
        }
        // Each observation of the Lease is used for one step only.
        let is_current = std::mem::take(&mut self.current);
        let seen = match &self.seen {
            Some(seen) if is_current => seen,
            _ => return Step::Read,
        };
        if self.stopping {
            return Step::Write(LeaseChange::Vacate);
        }
        match &seen.record {
            None => Step::Write(LeaseChange::Create),
            Some(record) if self.is_ours(record) => Step::Write(LeaseChange::Renew),
            Some(record) if record.holder.is_empty() => Step::Write(LeaseChange::Take),
            Some(record) => {
                let expires = seen.since + self.takeover_delay(record);
                if now >= expires {
                    return Step::Write(LeaseChange::Take);
                }
                self.next = expires.min(now + self.jittered(self.timing.poll));
                Step::Wait(self.next)
            }
        }
    }

    /// Returns the record to write for a change. `wall` is the wall-clock time; it is informational
    /// and never compared with a clock.
    pub fn draft(&self, change: LeaseChange, wall: Time) -> Record {
        let base = self.seen();
        let holder = if change == LeaseChange::Vacate {
            String::new()
        } else {
            self.identity.clone()
        };
        let seen_transitions = base.map_or(0, |r| r.transitions);
        let transitions = match change {
            LeaseChange::Create => 0,
            LeaseChange::Take => seen_transitions.checked_add(1).unwrap_or(0),
            LeaseChange::Renew | LeaseChange::Vacate => seen_transitions,
        };
        let acquired = if change == LeaseChange::Renew {
            base.and_then(|r| r.acquired)
        } else {
            Some(wall)
        };
        let duration = if change == LeaseChange::Vacate {
            Duration::from_secs(1)
        } else {
            self.timing.duration
        };
        let uid = base.map(|r| r.uid.clone()).unwrap_or_default();
        let version = base.map(|r| r.version.clone()).unwrap_or_default();
        // Other replicas detect a renewal by a changed record, so the renewal time must change even
        // while the wall clock stands still. The Lease stores microseconds.
        let stands = |before: &Time| {
            (TimeDelta::microseconds(-1)..TimeDelta::seconds(1)).contains(&(*before - wall))
        };
        let before = base.and_then(|r| r.renewed).filter(stands);
        let renewed = before.map_or(wall, |before| before + TimeDelta::microseconds(1));
        Record {
            uid,
            version,
            holder,
            duration,
            transitions,
            acquired,
            renewed: Some(renewed),
        }
    }

    /// Records the result of a read; `None` if the Lease does not exist.
    pub fn read(&mut self, now: Duration, record: Option<Record>) {
        if let Some(term) = &self.term
            && !record.as_ref().is_some_and(|r| self.is_ours(r))
        {
            let lost = match &record {
                None => Lost::Deleted,
                Some(r) if r.holder.is_empty() => Lost::Removed,
                Some(r) if r.holder == self.identity => Lost::SameIdentity,
                Some(r) => Lost::Other(r.holder.clone()),
            };
            tracing::debug!(
                ?term,
                ?record,
                "lease taken over or changed by another replica"
            );
            self.term = None;
            self.lose(lost);
        }
        self.observe(now, record);
    }

    /// Records that the server confirmed a write that was sent at `sent`, with the record that is
    /// now stored.
    pub fn written(&mut self, sent: Duration, now: Duration, change: LeaseChange, record: Record) {
        // A write that produced no new version is invisible to other replicas, and a response with
        // another holder is not the result of this write.
        let unchanged = self
            .seen()
            .is_some_and(|before| before.uid == record.uid && before.version == record.version);
        if unchanged || (change != LeaseChange::Vacate && record.holder != self.identity) {
            return self.failed(sent);
        }
        let from = if change == LeaseChange::Create {
            now + self.takeover_delay(&record)
        } else {
            Duration::ZERO
        };
        match change {
            LeaseChange::Vacate => self.term = None,
            LeaseChange::Renew => {}
            LeaseChange::Create | LeaseChange::Take => {
                self.term = Some(Term {
                    uid: record.uid.clone(),
                    transitions: record.transitions,
                    from,
                    acted: false,
                });
            }
        }
        if !self.stopping
            && let Some(term) = &mut self.term
            && sent >= term.from
        {
            term.acted = true;
            self.until = sent + self.timing.renew_deadline;
            self.lost = None;
        }
        self.next = sent + self.jittered(self.timing.retry);
        self.observe(now, Some(record));
    }

    /// Records that a request sent at `sent` failed, was refused, or has an unknown outcome. The
    /// Lease is read before any other step.
    pub fn failed(&mut self, sent: Duration) {
        self.next = sent + self.jittered(self.timing.poll);
    }

    /// Records the observed state, and since when it is unchanged. The resource version is ignored:
    /// an annotation on the Lease of a dead holder must not delay the take-over.
    fn observe(&mut self, now: Duration, record: Option<Record>) {
        let without_version = |record: &Option<Record>| {
            record.clone().map(|record| Record {
                version: String::new(),
                ..record
            })
        };
        let since = self
            .seen
            .as_ref()
            .filter(|seen| without_version(&seen.record) == without_version(&record))
            .map_or(now, |seen| seen.since);
        self.seen = Some(Seen { record, since });
        self.current = true;
    }

    fn is_ours(&self, record: &Record) -> bool {
        let ours = self
            .term
            .as_ref()
            .is_some_and(|term| term.uid == record.uid && term.transitions == record.transitions);
        ours && record.holder == self.identity
    }

    /// Returns how long an unchanged record prevents a take-over: the duration in the record, but
    /// at least the duration that this process is configured with.
    fn takeover_delay(&self, record: &Record) -> Duration {
        record.duration.clamp(
            self.timing.duration,
            self.timing.duration.max(MAX_LEASE_DURATION),
        )
    }

    fn lose(&mut self, lost: Lost) {
        self.until = Duration::ZERO;
        self.lost = Some(lost);
    }

    /// Shortens a pause by up to a fifth, so that replicas do not synchronise their requests.
    fn jittered(&mut self, pause: Duration) -> Duration {
        pause - pause.mul_f64(self.jitter.f64() / 5.0)
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
