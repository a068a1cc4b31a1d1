//! States of departed nodes, as metrics and events show them.

use ipam_accounting::VerdictKind;
use ipam_accounting::schedule::LeakState;

/// State of a departed node that still has blocks or addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DepartedState {
    /// The blocks and addresses of the node will be released next.
    Due,
    /// Some addresses wait for the leak grace period.
    Grace,
    /// Some addresses are in their cooldown.
    Cooling,
    /// Some addresses are in use.
    InUse,
    /// It is uncertain whether some addresses are in use.
    Unknown,
    /// The node, or one of its addresses or blocks, is excluded from releases.
    OptedOut,
    /// The operator would clean up the node, but is in audit mode.
    Audit,
    /// The operator would clean up the node, but is paused.
    Paused,
}

impl DepartedState {
    /// All states.
    pub const ALL: [Self; 8] = [
        Self::Due,
        Self::Grace,
        Self::Cooling,
        Self::InUse,
        Self::Unknown,
        Self::OptedOut,
        Self::Audit,
        Self::Paused,
    ];

    /// Returns the name of the state. Addresses in the same state have the same name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Due => LeakState::Due.as_str(),
            Self::Grace => LeakState::Grace.as_str(),
            Self::Cooling => VerdictKind::Cooling.as_str(),
            Self::InUse => VerdictKind::InUse.as_str(),
            Self::Unknown => VerdictKind::Unknown.as_str(),
            Self::OptedOut => LeakState::OptedOut.as_str(),
            Self::Audit => LeakState::Audit.as_str(),
            Self::Paused => LeakState::Paused.as_str(),
        }
    }
}
