//! State of the circuit breaker, which stops releases when too many addresses would be
//! released at once.

use chrono::TimeDelta;
use ipam_accounting::Time;
pub use ipam_inspect::brake::{Allowance, Counted, Limit};

/// State of the circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum BrakeState {
    /// Releases are not held back.
    #[default]
    Clear,
    /// All releases that are counted are held back.
    Engaged,
    /// The limit is exceeded, but this number of further addresses may be released.
    Allowed(u64),
}

/// Interval at which held-back releases are checked again while the circuit breaker is engaged, and
/// the time for which the limit must not be exceeded before the circuit breaker disengages.
pub(crate) const ENGAGED_RECHECK: TimeDelta = TimeDelta::seconds(60);

/// Number of addresses that were released at one time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Releases {
    pub(crate) at: Time,
    pub(crate) count: u64,
    /// How many of them a permit has covered.
    pub(crate) permitted: u64,
}

/// A permit, and the number of addresses released under it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PermitUse {
    pub(crate) permit: Allowance,
    pub(crate) released: u64,
}

/// State of the circuit breaker that is kept between passes.
#[derive(Clone, Debug, Default)]
pub struct Brake {
    pub(crate) state: BrakeState,
    /// Numbers of the last pass.
    pub counted: Counted,
    /// Time since which an engaged circuit breaker is below its limit.
    pub(crate) below_limit_since: Option<Time>,
    /// Releases within the window, the oldest first.
    pub(crate) released: Vec<Releases>,
    /// The last permit, and the number of addresses released under it.
    pub(crate) permit_use: Option<PermitUse>,
    /// What the history of another leader has shown, if it was taken over since the last pass.
    pub(crate) inherited: Option<Inherited>,
}

/// What the circuit breaker of another leader was doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inherited {
    /// It held nothing back.
    Clear,
    /// It was engaged, or the backlog of a permit had not ended.
    Backlog,
}

impl Brake {
    /// Returns the current state.
    pub fn state(&self) -> BrakeState {
        self.state
    }

    /// Returns what is left of a permit. A changed permit starts at its full number.
    pub(crate) fn rest_of(&self, allow: Allowance) -> Allowance {
        let used = self.permit_use.filter(|used| used.permit == allow);
        Allowance {
            up_to: allow.up_to.saturating_sub(used.map_or(0, |u| u.released)),
            ..allow
        }
    }

    /// Disengages the circuit breaker.
    pub fn clear(&mut self) {
        self.state = BrakeState::Clear;
        self.below_limit_since = None;
    }

    /// Returns how many of the next releases happen under a permit: all or none.
    pub(crate) fn permitted_of(&self, releases: u64) -> u64 {
        match self.state {
            BrakeState::Allowed(_) => releases,
            BrakeState::Clear | BrakeState::Engaged => 0,
        }
    }

    /// Records the release of an address that is counted.
    pub fn released(&mut self, at: Time) {
        let permitted = self.permitted_of(1);
        match self.released.last_mut() {
            Some(last) if last.at == at => {
                last.count += 1;
                last.permitted += permitted;
            }
            _ => self.released.push(Releases {
                at,
                count: 1,
                permitted,
            }),
        }
        if let BrakeState::Allowed(left) = &mut self.state
            && let Some(used) = &mut self.permit_use
        {
            *left = left.saturating_sub(1);
            used.released += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_count_only_against_the_permit_that_has_covered_them() {
        let permit = |up_to| Allowance {
            up_to,
            until: Time::UNIX_EPOCH,
        };
        let brake = Brake {
            permit_use: Some(PermitUse {
                permit: permit(5),
                released: 2,
            }),
            ..Brake::default()
        };
        assert_eq!(brake.rest_of(permit(5)), permit(3));
        assert_eq!(brake.rest_of(permit(6)), permit(6));
    }
}
