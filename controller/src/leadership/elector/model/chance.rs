//! Disturbances of requests, at random or exhaustively.

use std::time::Duration;

/// Disturbance of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Prompt,
    /// The request is lost.
    LostRequest,
    /// The request is executed, but the response is lost.
    LostReply,
    /// The request arrives eight seconds late.
    LateRequest,
    /// The process stalls for nine seconds before it handles the response.
    SlowReply,
    /// The process stalls for nine seconds between reading its clock and sending the request.
    SlowSend,
    /// A read returns the state before the last write.
    OldRead,
    /// The process crashes after sending the request, and restarts with the same identity.
    Restart,
    /// The process stops cleanly and restarts.
    Stop,
    /// Another client deletes the Lease.
    Deleted,
    /// Another client annotates the Lease.
    Touched,
}

pub(super) const FATES: [Fate; 11] = [
    Fate::Prompt,
    Fate::LostRequest,
    Fate::LostReply,
    Fate::LateRequest,
    Fate::SlowReply,
    Fate::SlowSend,
    Fate::OldRead,
    Fate::Restart,
    Fate::Stop,
    Fate::Deleted,
    Fate::Touched,
];

/// Source of the disturbances.
pub(super) trait Chance {
    fn fate(&mut self) -> Fate;
    /// Returns a number below `n`.
    fn below(&mut self, n: u64) -> u64;
    /// Returns the length of the disturbed period.
    fn length(&self) -> Duration;
}

pub(super) struct Random {
    pub(super) numbers: fastrand::Rng,
    /// Number of disturbed requests per thousand.
    pub(super) disturbed: u64,
}

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        let mut new = Self {
            numbers: fastrand::Rng::with_seed(seed),
            disturbed: 0,
        };
        new.disturbed = [50, 150, 300, 500][new.below(4) as usize];
        new
    }
}

impl Chance for Random {
    fn fate(&mut self) -> Fate {
        if self.below(1000) < self.disturbed {
            FATES[self.below(FATES.len() as u64) as usize]
        } else {
            Fate::Prompt
        }
    }

    fn below(&mut self, n: u64) -> u64 {
        self.numbers.u64(..n)
    }

    fn length(&self) -> Duration {
        Duration::from_secs(120)
    }
}

/// Enumerates every way to disturb at most `budget` requests.
pub(super) struct Exhaustive {
    pub(super) path: Vec<usize>,
    pub(super) at: usize,
    pub(super) budget: usize,
    pub(super) used: usize,
}

impl Exhaustive {
    /// Advances to the next combination; returns whether there is one.
    pub(super) fn advance(&mut self) -> bool {
        self.at = 0;
        self.used = 0;
        while let Some(last) = self.path.pop() {
            if last + 1 < FATES.len() {
                self.path.push(last + 1);
                return true;
            }
        }
        false
    }
}

impl Chance for Exhaustive {
    fn fate(&mut self) -> Fate {
        if self.used >= self.budget {
            return Fate::Prompt;
        }
        if self.at == self.path.len() {
            self.path.push(0);
        }
        let fate = FATES[self.path[self.at]];
        self.at += 1;
        self.used += usize::from(fate != Fate::Prompt);
        fate
    }

    fn below(&mut self, n: u64) -> u64 {
        n / 2
    }

    fn length(&self) -> Duration {
        Duration::from_secs(16)
    }
}
