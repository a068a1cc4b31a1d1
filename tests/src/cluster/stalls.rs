//! The times in which the operator waited for an overloaded control plane.
//!
//! The control plane shares the processor with the test, and a scenario can keep it busy for
//! seconds. That delay says nothing about the operator, so limits apply to the time that remains.

use std::ops::Range;
use std::time::Duration;

/// The periods in which at least one response to the operator was overdue.
#[derive(Clone, Debug, Default)]
pub struct Stalls {
    /// They do not overlap. One that has not ended lasts for ever.
    periods: Vec<Range<Duration>>,
    overdue: usize,
}

impl Stalls {
    /// Records that a response has become overdue.
    pub fn begin(&mut self, at: Duration) {
        if self.overdue == 0 {
            self.periods.push(at..Duration::MAX);
        }
        self.overdue += 1;
    }

    /// Records that an overdue response has arrived, or was given up.
    pub fn end(&mut self, at: Duration) {
        self.overdue -= 1;
        if self.overdue == 0 {
            self.periods.last_mut().expect("it has begun").end = at;
        }
    }

    /// Returns the length of a period without the stalls in it.
    pub fn own_delay(&self, period: Range<Duration>) -> Duration {
        let overlap = |stall: &Range<Duration>| {
            let start = stall.start.max(period.start);
            stall.end.min(period.end).saturating_sub(start)
        };
        let stalled = self.periods.iter().map(overlap).sum();
        (period.end - period.start).saturating_sub(stalled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_count_once_and_only_inside_the_period() {
        let at = Duration::from_secs;
        let mut stalls = Stalls::default();
        stalls.begin(at(2));
        stalls.begin(at(3));
        stalls.end(at(4));
        stalls.end(at(6));
        stalls.begin(at(10));
        assert_eq!(stalls.own_delay(at(0)..at(8)), at(4));
        assert_eq!(stalls.own_delay(at(5)..at(13)), at(4));
        assert_eq!(stalls.own_delay(at(7)..at(9)), at(2));
    }
}
