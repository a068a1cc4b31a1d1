//! The periods of which no line is missing.
//!
//! Markers say what an observer has seen, but lines can be lost on their way: by rotation, a filter,
//! or an export of a range of time. So only the time between two markers counts, and only if all
//! numbers between them were read.

use std::collections::BTreeMap;

use ipam_accounting::Time;

use super::Marker;

/// Number of words in a page of the set of line numbers.
const WORDS: usize = 16;
/// Number of lines that a page stands for.
const PAGE: u64 = 64 * WORDS as u64;
/// Number of markers of an observer from which those are dropped that add nothing.
const FEW_MARKERS: usize = 1024;

/// Why a period is not covered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No operator was observing, or the log of the one that did is missing.
    NotObserved,
    /// The watch of the operator has failed.
    Interrupted,
    /// The operator has dropped lines.
    Dropped,
    /// Lines were written, and are not in the logs.
    LinesMissing,
    /// A block could not be decoded.
    Undecodable,
    /// Nothing later is in the logs.
    EndOfLogs,
}

/// A period of which lines may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Its start; `None` if nothing earlier is covered.
    pub from: Option<Time>,
    /// Its end; `None` if nothing later is covered.
    pub until: Option<Time>,
    /// Its cause.
    pub cause: Cause,
}

/// What is kept of a marker.
#[derive(Clone, Copy)]
struct Mark {
    at: Time,
    since: Time,
    through: Time,
    has_dropped: bool,
    /// Whether the marker does not apply to the subject.
    is_blind: bool,
}

/// What was read of the lines of one observer.
#[derive(Default)]
pub(super) struct Observer {
    /// One bit for each line that was read.
    pages: BTreeMap<u64, [u64; WORDS]>,
    /// Markers by their numbers.
    marks: BTreeMap<u64, Mark>,
    /// Number of markers that were left when they were last thinned out.
    kept: usize,
}

impl Observer {
    pub fn count(&mut self, number: u64) {
        let page = self.pages.entry(number / PAGE).or_insert([0; WORDS]);
        page[(number % PAGE / 64) as usize] |= 1 << (number % 64);
    }

    /// Returns whether all lines from `first` to `last` were read.
    fn has_all(&self, first: u64, last: u64) -> bool {
        (first / 64..=last / 64).all(|word| {
            let start = word * 64;
            let from_first = u64::MAX << first.saturating_sub(start);
            let up_to_last = u64::MAX >> (start + 63).saturating_sub(last);
            let wanted = from_first & up_to_last;
            let page = self.pages.get(&(start / PAGE));
            page.is_some_and(|page| page[word as usize % WORDS] & wanted == wanted)
        })
    }

    pub fn mark(&mut self, number: u64, marker: &Marker, is_blind: bool) {
        let mark = Mark {
            at: marker.at,
            since: marker.since,
            through: marker.through,
            has_dropped: marker.dropped > 0,
            is_blind,
        };
        self.marks.insert(number, mark);
        if self.marks.len() > 2 * self.kept.max(FEW_MARKERS) {
            self.thin_out();
        }
    }

    /// Drops the markers that lie inside a period without a gap.
    fn thin_out(&mut self) {
        let marks: Vec<(u64, Mark)> = self.marks.iter().map(|(n, mark)| (*n, *mark)).collect();
        for [(first, before), (number, mark), (last, after)] in marks.array_windows() {
            let is_alike =
                |other: &Mark| other.since == mark.since && other.is_blind == mark.is_blind;
            if is_alike(before) && is_alike(after) && self.has_all(*first, *last) {
                self.marks.remove(number);
            }
        }
        self.kept = self.marks.len();
    }

    /// Returns the watched periods, in groups between which lines are missing.
    fn runs(&self) -> Vec<Vec<Watched>> {
        let mut runs: Vec<Vec<Watched>> = Vec::new();
        let mut previous: Option<(u64, &Mark)> = None;
        for (&number, mark) in &self.marks {
            let cause = match previous.replace((number, mark)) {
                _ if mark.is_blind => continue,
                Some((_, before)) if before.is_blind => Some(Cause::Undecodable),
                Some((first, before)) if self.has_all(first, number) => {
                    (before.since != mark.since).then_some(Cause::Interrupted)
                }
                None if number == 1 => Some(Cause::NotObserved),
                _ if mark.has_dropped => Some(Cause::Dropped),
                _ => Some(Cause::LinesMissing),
            };
            let watched = |cause| Watched {
                from: mark.at,
                through: mark.through,
                recorded_until: mark.through,
                cause,
            };
            match (cause, runs.last_mut()) {
                (Some(Cause::Interrupted), Some(run)) => run.push(watched(Cause::Interrupted)),
                (Some(cause), _) => runs.push(vec![watched(cause)]),
                (None, run) => {
                    if let Some(last) = run.and_then(|run| run.last_mut()) {
                        last.through = last.through.max(mark.through);
                    }
                }
            }
        }
        runs
    }
}

/// A period in which an observer saw every change, and of which all its lines were read.
#[derive(Clone, Copy, Debug)]
struct Watched {
    from: Time,
    through: Time,
    /// A tenancy of this period has a line if it ended by this time. That may be after `through`,
    /// because the cache outlasts a failure of the watch.
    recorded_until: Time,
    /// Why the observer has nothing directly before this period.
    cause: Cause,
}

/// The periods of which no line is missing, from all observers.
#[derive(Clone, Debug)]
pub struct Coverage {
    /// In the order of their starts.
    periods: Vec<Watched>,
}

impl Coverage {
    pub(super) fn of<'a>(observers: impl Iterator<Item = &'a Observer>) -> Self {
        let mut periods = Vec::new();
        for run in observers.flat_map(Observer::runs) {
            let end = run.iter().map(|period| period.through).max();
            let real = run
                .into_iter()
                .filter(|period| period.from <= period.through);
            periods.extend(real.map(|period| Watched {
                recorded_until: end.unwrap_or(period.through),
                ..period
            }));
        }
        periods.sort_by_key(|period| period.from);
        Self { periods }
    }

    /// Returns the time by which a tenancy that existed at `time` has a line if it has ended; `None`
    /// if `time` is not covered.
    pub(super) fn reach(&self, time: Time) -> Option<Time> {
        let mut reach = None;
        for period in &self.periods {
            if period.through >= time && period.from <= reach.unwrap_or(time) {
                reach = reach.max(Some(period.recorded_until));
            }
        }
        reach
    }

    /// Returns the gap that contains `time`, or else the next one.
    pub(super) fn gap_after(&self, time: Time) -> Gap {
        let mut gaps = self.gaps();
        let last = gaps.len() - 1;
        let is_later = |gap: &Gap| gap.until.is_none_or(|until| until > time);
        gaps.swap_remove(gaps.iter().position(is_later).unwrap_or(last))
    }

    /// Returns all gaps in their order. The first has no start, and the last no end.
    pub fn gaps(&self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        let mut covered = None;
        for period in &self.periods {
            if covered.is_none_or(|covered| covered < period.from) {
                gaps.push(Gap {
                    from: covered,
                    until: Some(period.from),
                    cause: period.cause,
                });
            }
            covered = covered.max(Some(period.through));
        }
        gaps.push(Gap {
            from: covered,
            until: None,
            cause: Cause::EndOfLogs,
        });
        gaps
    }
}
