//! Retries and failures of the reads that confirm what the cache shows: unallocated addresses,
//! conflicts, and contradicted decisions of audit mode. No release depends on them.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use ipam_accounting::Time;

/// Pause after the first failure. It doubles, because the reads may be what overloads the server.
const MIN_PAUSE: TimeDelta = TimeDelta::seconds(15);
/// Longest pause, which is well within the range of the alert about failing reads.
const MAX_PAUSE: TimeDelta = TimeDelta::minutes(2);

/// The state of one kind of read. A subject `S`, such as an address, counts as failed until it has
/// been read or needs no read any more.
#[derive(Clone, Debug)]
pub(crate) struct BackgroundRead<S> {
    failed: BTreeSet<S>,
    /// `None` unless the last read has failed.
    retry: Option<Retry>,
}

#[derive(Clone, Copy, Debug)]
struct Retry {
    /// By the steady clock.
    at: Time,
    pause: TimeDelta,
}

impl<S> Default for BackgroundRead<S> {
    fn default() -> Self {
        Self {
            failed: BTreeSet::new(),
            retry: None,
        }
    }
}

impl<S: Ord> BackgroundRead<S> {
    /// Returns whether a read may start.
    pub(crate) fn may_start(&self, now: Time) -> bool {
        self.retry.is_none_or(|retry| retry.at <= now)
    }

    /// Records that a subject was read.
    pub(crate) fn succeed(&mut self, subject: &S) {
        self.failed.remove(subject);
        self.retry = None;
    }

    /// Records that these subjects could not be read.
    pub(crate) fn fail(&mut self, subjects: impl IntoIterator<Item = S>, now: Time) {
        let pause = match self.retry {
            Some(retry) if self.is_failing() => (retry.pause * 2).min(MAX_PAUSE),
            Some(_) | None => MIN_PAUSE,
        };
        self.failed.extend(subjects);
        self.retry = Some(Retry {
            at: now + pause,
            pause,
        });
    }

    /// Forgets the failures of the subjects that need no read any more.
    pub(crate) fn retain(&mut self, needs_read: impl FnMut(&S) -> bool) {
        self.failed.retain(needs_read);
    }

    /// Returns whether the last read of a subject has failed.
    pub(crate) fn has_failed(&self, subject: &S) -> bool {
        self.failed.contains(subject)
    }

    /// Returns whether the last read of any subject has failed.
    pub(crate) fn is_failing(&self) -> bool {
        !self.failed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_two_minutes() {
        let mut read = BackgroundRead::default();
        let mut attempts = Vec::new();
        for seconds in 0..400 {
            let now = Time::UNIX_EPOCH + TimeDelta::seconds(seconds);
            if read.may_start(now) {
                attempts.push(seconds);
                read.fail(['a'], now);
            }
        }
        assert_eq!(attempts, [0, 15, 45, 105, 225, 345]);
    }

    #[test]
    fn a_failure_lasts_until_each_subject_is_read_or_gone() {
        let mut read = BackgroundRead::default();
        read.fail(['a', 'b'], Time::UNIX_EPOCH);
        read.succeed(&'a');
        assert!(read.is_failing() && read.may_start(Time::UNIX_EPOCH));
        read.retain(|subject| *subject != 'b');
        assert!(!read.is_failing());
    }
}
