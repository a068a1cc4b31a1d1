//! The tenancies of the logs and of the cluster together, and what they prove.
//!
//! One line is enough to name an owner. But a tenancy has no line until it ends, so "nobody" needs
//! all lines from the time in question up to a *horizon*: a time by which every tenancy of that time
//! has either ended or is known. The present state is one, and so is any later tenancy of the address.
//!
//! The answers assume that node clocks agree to within a second, and that a watch has caught up two
//! seconds after it last responded. The CNI plugin takes its timestamp before it writes, so a slow
//! allocation appears to start early. An allocation that an etcd restore brought back is recognized
//! only if the logs contain its first release.

use chrono::TimeDelta;
use ipam_accounting::{Inventory, Time};

use super::{Coverage, Gap, LogReader, SLACK, Tenancy, pool_of};

/// Longest time from the timestamp of a pod's allocation to its write. Calico's plugin takes the
/// timestamp first, and the container runtime ends a plugin that takes this long.
const LONGEST_ASSIGNMENT: TimeDelta = TimeDelta::minutes(5);

/// The allocations of a cluster or dump, which are those of some time between two.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    /// The allocations.
    pub cache: &'a Inventory,
    /// They are not older than this.
    pub earliest: Time,
    /// They are not newer than this.
    pub latest: Time,
    /// Whether no block of the subject is missing or undecodable.
    pub is_complete: bool,
}

/// A tenancy with all that is known of its start and its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The tenancy.
    pub tenancy: Tenancy,
    /// Pool of the address; empty if there is none.
    pub pool: String,
    /// It had not begun before this time; `None` if nothing limits that.
    earliest: Option<Time>,
    /// It had begun at this time; `None` if nothing shows that.
    begun: Option<Time>,
    /// It had not ended at this time.
    pub last_seen: Time,
    /// It had ended at this time; `None` if no end is known.
    pub until: Option<Time>,
    /// Whether it had ended before, and a restore has brought it back with its old timestamp.
    has_returned: bool,
}

impl Span {
    fn new(tenancy: Tenancy, pool: String, last_seen: Time, until: Option<Time>) -> Self {
        Self {
            earliest: tenancy.from.map(|from| from - SLACK),
            begun: tenancy.from.map(|from| from + SLACK),
            tenancy,
            pool,
            last_seen,
            until,
            has_returned: false,
        }
    }

    /// Returns whether the tenancy certainly existed at a time.
    pub fn holds(&self, time: Time) -> bool {
        self.begun.is_some_and(|begun| begun <= time) && time <= self.last_seen
    }

    /// Returns whether the tenancy may have existed at a time.
    pub fn may_hold(&self, time: Time) -> bool {
        !self.is_before(time) && !self.is_after(time)
    }

    /// Returns whether the tenancy had certainly ended at a time.
    pub fn is_before(&self, time: Time) -> bool {
        self.until.is_some_and(|until| until + SLACK < time)
    }

    /// Returns whether the tenancy had certainly not begun at a time.
    pub fn is_after(&self, time: Time) -> bool {
        self.earliest.is_some_and(|earliest| time < earliest)
    }

    /// Corrects the start with an earlier tenancy of the address, if the timestamp may be from before
    /// a change of owner or handle. Unrelated tenancies that overlap both remain candidates.
    fn follow(&mut self, earlier: &Span) {
        let (own, other) = (&self.tenancy, &earlier.tenancy);
        if own.from.is_some() && own.from != other.from && own.owner != other.owner {
            return;
        }
        self.earliest = self.earliest.max(Some(earlier.last_seen));
        self.begun = match (self.begun, earlier.until) {
            (Some(begun), Some(until)) => Some(begun.max(until + SLACK)),
            _ => None,
        };
    }

    /// Records that the same tenancy has ended before. It may have returned at any time since.
    fn return_after(&mut self, earlier: &Span) {
        self.has_returned = true;
        self.earliest = Some(earlier.last_seen);
        self.begun = None;
    }

    /// Returns the time by which any other tenancy of `time` had ended, if this one shows that.
    fn horizon(&self, time: Time) -> Option<Time> {
        if self.last_seen <= time && !self.is_after(time) {
            return None;
        }
        // The timestamp of a VM is that of its pod, which may become the owner much later.
        let Tenancy { owner, handle, .. } = &self.tenancy;
        let is_of_vm = owner.starts_with("vm:") || handle.contains(".vmi.");
        let from = if is_of_vm || self.has_returned {
            None
        } else {
            self.tenancy.from
        };
        let written = from.map(|from| from.max(time) + LONGEST_ASSIGNMENT);
        written.into_iter().chain(self.until).min()
    }
}

/// Who had an address at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The only tenancy that [may hold](Span::may_hold) it.
    Owner,
    /// It was not allocated.
    Nobody,
    /// One of the tenancies that may hold it.
    Candidates {
        /// Whether it may also have been free.
        or_nobody: bool,
    },
    /// It may have had a tenancy that has left no trace.
    Unknown(Doubt),
}

/// Why a tenancy may have left no trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// It may have ended in this gap.
    Gap(Gap),
    /// It may still exist, and the present state is missing or incomplete.
    NoPresent,
    /// It may have begun after the present state, which may be as old as this.
    PresentTooOld(Time),
}

/// All that is known about a subject.
#[derive(Clone, Debug)]
pub struct History {
    /// Its tenancies, in the order of their ends.
    pub spans: Vec<Span>,
    /// The periods of which no line is missing.
    pub coverage: Coverage,
    /// The earliest and the latest time of a complete present state.
    present: Option<(Time, Time)>,
}

impl History {
    /// Joins the lines that were read with the present state.
    pub fn join(logs: &LogReader, present: Option<Present<'_>>) -> Self {
        let coverage = logs.coverage();
        let mut spans = ended_spans(logs);
        if let Some(present) = present {
            let running = running_spans(logs, &spans, &coverage, present);
            spans.extend(running);
        }
        let end = |span: &Span| span.until.unwrap_or(Time::MAX_UTC);
        spans.sort_by(|a, b| a.tenancy.cmp(&b.tenancy).then(end(a).cmp(&end(b))));
        for at in 1..spans.len() {
            let (earlier, later) = spans.split_at_mut(at);
            if earlier[at - 1].tenancy == later[0].tenancy {
                later[0].return_after(&earlier[at - 1]);
            }
        }
        spans.sort_by_key(|span| (span.tenancy.ip, end(span)));
        for of_address in spans.chunk_by_mut(|a, b| a.tenancy.ip == b.tenancy.ip) {
            for at in 1..of_address.len() {
                let (earlier, later) = of_address.split_at_mut(at);
                let certain = earlier.partition_point(|span| end(span) < later[0].last_seen);
                if let Some(before) = earlier[..certain].last() {
                    later[0].follow(before);
                }
            }
        }
        spans.sort_by_key(end);
        let complete = present.filter(|present| present.is_complete);
        Self {
            spans,
            coverage,
            present: complete.map(|present| (present.earliest, present.latest)),
        }
    }

    /// Says who had the address at a time. The subject must be an address.
    pub fn answer(&self, time: Time) -> Answer {
        let possible = self.spans.iter().filter(|span| span.may_hold(time)).count();
        let is_held = self.spans.iter().any(|span| span.holds(time));
        if is_held && possible == 1 {
            return Answer::Owner;
        }
        if is_held {
            return Answer::Candidates { or_nobody: false };
        }
        match self.doubt(time) {
            Some(doubt) => Answer::Unknown(doubt),
            None if possible == 0 => Answer::Nobody,
            None => Answer::Candidates { or_nobody: true },
        }
    }

    /// Returns why a tenancy of a time may be missing; `None` if none is.
    fn doubt(&self, time: Time) -> Option<Doubt> {
        let Some(reach) = self.coverage.reach(time) else {
            return Some(Doubt::Gap(self.coverage.gap_after(time)));
        };
        let of_present = match self.present {
            None => Err(Doubt::NoPresent),
            Some((earliest, _)) if earliest < time => Err(Doubt::PresentTooOld(earliest)),
            Some((_, latest)) => Ok(latest),
        };
        let of_later = self.spans.iter().filter_map(|span| span.horizon(time));
        match of_later.chain(of_present.ok()).min() {
            Some(horizon) if horizon + SLACK <= reach => None,
            Some(_) => Some(Doubt::Gap(self.coverage.gap_after(reach))),
            None => of_present.err(),
        }
    }
}

/// Returns the tenancies of the lines. Those that several observers saw end are one, which ended in
/// the time that all their lines have in common.
fn ended_spans(logs: &LogReader) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    let mut lines: Vec<_> = logs.ended.iter().collect();
    lines.sort_by_key(|line| (&line.tenancy, line.until));
    for line in lines {
        if let Some(span) = spans.last_mut()
            && let Some(until) = span.until
            && span.tenancy == line.tenancy
            && !span.is_before(line.last_seen)
        {
            span.last_seen = span.last_seen.max(line.last_seen).min(until);
        } else {
            let (tenancy, pool) = (line.tenancy.clone(), line.pool.clone());
            spans.push(Span::new(tenancy, pool, line.last_seen, Some(line.until)));
        }
    }
    spans
}

/// Returns the tenancies of the present state, except those that have `ended` since.
fn running_spans(
    logs: &LogReader,
    ended: &[Span],
    coverage: &Coverage,
    present: Present<'_>,
) -> Vec<Span> {
    let Present {
        cache, earliest, ..
    } = present;
    // Without a line, a tenancy has lasted as long as one would have been read.
    let last_seen = coverage.reach(earliest).unwrap_or(earliest);
    let mut spans = Vec::new();
    for (_, block) in cache.blocks() {
        let tenancies = block.slots.iter().map(|s| Tenancy::of(cache, block, s));
        for tenancy in tenancies.filter(|tenancy| logs.subject.has(tenancy)) {
            let is_same = |span: &Span| span.tenancy == tenancy && !span.is_before(earliest);
            if !ended.iter().any(is_same) {
                spans.push(Span::new(tenancy, pool_of(cache, block), last_seen, None));
            }
        }
    }
    spans
}
