//! State and settings of the circuit breaker, which stops releases when too many addresses would be
//! released at once.

use chrono::TimeDelta;
use ipam_accounting::Time;

/// Threshold of the circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limit {
    /// Share of the allocations that may be released within the window, from 0 to 1; 1 disables the
    /// circuit breaker.
    pub share: f64,
    /// Minimum number of affected addresses before the circuit breaker can engage.
    pub addresses: u64,
    /// Sliding window over which past releases count towards the limit.
    pub window: TimeDelta,
}

impl Default for Limit {
    /// Half of the allocations, at least 100 addresses, within one hour.
    fn default() -> Self {
        Self {
            share: 0.5,
            addresses: 100,
            window: TimeDelta::hours(1),
        }
    }
}

/// Permission to release addresses although the circuit breaker would engage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// Maximum number of addresses.
    pub up_to: u64,
    /// End of the permission, by the wall clock.
    pub until: Time,
}

/// Numbers on which the circuit breaker decides. Only addresses of pods and VMs whose nodes are not
/// known to have departed are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// Leaks whose wait is over.
    pub due: u64,
    /// Allocated addresses. 0 if there are too few leaks for the circuit breaker to engage.
    pub total: u64,
    /// Addresses released within the window.
    pub released: u64,
}

impl Counted {
    /// Returns the share of the allocations that would be released, including those released within
    /// the window.
    pub fn share(&self) -> f64 {
        let allocations = self.total + self.released;
        if allocations == 0 {
            0.0
        } else {
            (self.due + self.released) as f64 / allocations as f64
        }
    }
}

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
}

/// An allowance, and the number of addresses released under it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AllowanceUse {
    pub(crate) allowance: Allowance,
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
    /// The last allowance, and the number of addresses released under it.
    pub(crate) allowance_use: Option<AllowanceUse>,
}

impl Brake {
    /// Returns the current state.
    pub fn state(&self) -> BrakeState {
        self.state
    }

    /// Disengages the circuit breaker.
    pub fn clear(&mut self) {
        self.state = BrakeState::Clear;
        self.below_limit_since = None;
    }

    /// Records the release of an address that is counted.
    pub fn released(&mut self, at: Time) {
        match self.released.last_mut() {
            Some(last) if last.at == at => last.count += 1,
            _ => self.released.push(Releases { at, count: 1 }),
        }
        if let BrakeState::Allowed(left) = &mut self.state
            && let Some(used) = &mut self.allowance_use
        {
            *left = left.saturating_sub(1);
            used.released += 1;
        }
    }
}
