//! The state of a leak, as metrics, the status page and `ipamctl` show it.

use std::fmt;

use ipam_accounting::schedule::{LeakState, Wait};

use super::Obstacle;

impl Obstacle {
    /// Returns the state of a leak with this obstacle that is not itself opted out. `wait` is what
    /// the leak would otherwise wait for.
    pub fn state(self, wait: Wait) -> AnyLeakState {
        match self {
            Self::Unit(_) => LeakState::HandleHeld.into(),
            Self::NodeNotReady(_) => AnyLeakState::NodeNotReady,
            Self::NodeInQuarantine
            | Self::NodeOptedOut
            | Self::NodeOccupied(_)
            | Self::TunnelInOtherBlock
            | Self::FreesUsed(_) => {
                if wait == Wait::WithNode {
                    LeakState::WithNode.into()
                } else {
                    AnyLeakState::Kept
                }
            }
        }
    }

    /// Returns whether the operator's circuit breaker counts a leak with this obstacle as due once
    /// its wait is over. Counting a leak that is not released only makes the breaker engage earlier.
    pub fn counts_as_due(self) -> bool {
        match self {
            Self::Unit(_) | Self::NodeNotReady(_) => false,
            Self::NodeInQuarantine
            | Self::NodeOptedOut
            | Self::NodeOccupied(_)
            | Self::TunnelInOtherBlock
            | Self::FreesUsed(_) => true,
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
    /// Another [`Obstacle`] keeps the address.
    Kept,
}

impl AnyLeakState {
    /// Returns all states.
    pub fn all() -> impl Iterator<Item = Self> {
        let basic = LeakState::ALL.into_iter().map(Self::Basic);
        basic.chain([Self::NodeNotReady, Self::Kept])
    }

    /// Returns the same state as a [`LeakState`], if that has it.
    pub fn basic(self) -> Option<LeakState> {
        match self {
            Self::Basic(state) => Some(state),
            Self::NodeNotReady | Self::Kept => None,
        }
    }

    /// Returns the name of the state in all outputs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Basic(state) => state.as_str(),
            Self::NodeNotReady => "node-not-ready",
            Self::Kept => "kept",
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
