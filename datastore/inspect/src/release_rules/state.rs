//! The state of a leak, as metrics, the status page and `ipamctl` show it.

use std::fmt;

use ipam_accounting::schedule::{HeldBy, LeakState};

use super::Obstacle;

/// An [`Obstacle`] that decides the state of a leak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// Something keeps the handle or pod sandbox.
    Unit(HeldBy),
    /// A node that is not ready keeps its leaks.
    NodeNotReady,
}

impl Hold {
    /// Returns the hold that an obstacle is, if it is one.
    pub fn of(obstacle: Obstacle) -> Option<Self> {
        match obstacle {
            Obstacle::Unit(by) => Some(Self::Unit(by)),
            Obstacle::NodeNotReady(_) => Some(Self::NodeNotReady),
            _ => None,
        }
    }

    /// Returns the reason as text for people.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Unit(by) => by.reason(),
            Self::NodeNotReady => {
                "its node is not ready, so its containers may still run; repair the node or, if \
                 the machine is off, taint it as out of service or delete the Node"
            }
        }
    }

    /// Returns the state of a leak with this hold that is not itself opted out.
    pub fn state(self) -> AnyLeakState {
        match self {
            Self::Unit(_) => LeakState::HandleHeld.into(),
            Self::NodeNotReady => AnyLeakState::NodeNotReady,
        }
    }
}

/// State of a leaked address. It succeeds [`LeakState`], which cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AnyLeakState {
    /// A state that [`LeakState`] has.
    Basic(LeakState),
    /// The node of the address is not ready.
    NodeNotReady,
}

impl AnyLeakState {
    /// Returns all states.
    pub fn all() -> impl Iterator<Item = Self> {
        let basic = LeakState::ALL.into_iter().map(Self::Basic);
        basic.chain([Self::NodeNotReady])
    }

    /// Returns the same state as a [`LeakState`], if that has it.
    pub fn basic(self) -> Option<LeakState> {
        match self {
            Self::Basic(state) => Some(state),
            Self::NodeNotReady => None,
        }
    }

    /// Returns the name of the state in all outputs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Basic(state) => state.as_str(),
            Self::NodeNotReady => "node-not-ready",
        }
    }

    /// Returns whether the address must be kept, for a reason that no time ends.
    pub fn is_held(self) -> bool {
        self.basic().is_none_or(LeakState::is_held)
    }
}

impl From<LeakState> for AnyLeakState {
    fn from(state: LeakState) -> Self {
        Self::Basic(state)
    }
}

impl PartialEq<LeakState> for AnyLeakState {
    fn eq(&self, other: &LeakState) -> bool {
        self.basic() == Some(*other)
    }
}

impl fmt::Display for AnyLeakState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
