//! What interrupts an execution, and why an action is refused.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::ids::BlockCidr;

use crate::plan::Leaked;

/// Receives the progress of an execution, and can stop the execution.
pub trait ExecutionGuard: Sync {
    /// Records a heartbeat.
    fn beat(&self) {}
    /// Returns the seconds of a monotonic clock, for measuring durations.
    fn seconds(&self) -> f64 {
        0.0
    }
    /// Records the beginning of a step, which also counts as a heartbeat.
    fn step(&self, _name: &'static str) {}
    /// Announces the addresses that are released next.
    fn releasing(&self, _next: PendingRelease) {}
    /// Returns the addresses of a block that pods and nodes have reported since the pass was
    /// planned.
    fn reported(&self, _block: BlockCidr) -> Vec<IpAddr> {
        Vec::new()
    }
    /// Returns why nothing further may be written, or `None` to continue. Called before each
    /// action, and during a release before each write.
    fn halt(&self) -> Option<Refusal> {
        None
    }
    /// Returns whether no other replica can be the leader. While that holds, even a halted execution
    /// finishes the handles and affinities of the blocks that it has written.
    fn leads(&self) -> bool {
        self.halt() != Some(Refusal::NotLeader)
    }
}

/// The releases that follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingRelease {
    /// Addresses to release.
    pub ips: BTreeSet<IpAddr>,
    /// Handles of the addresses.
    pub handles: BTreeSet<String>,
}

impl PendingRelease {
    pub(crate) fn from_groups(groups: &[&Vec<Leaked>]) -> Self {
        let members = || groups.iter().flat_map(|members| members.iter());
        Self {
            ips: members().map(|m| m.ip).collect(),
            handles: members().filter_map(|m| m.handle.clone()).collect(),
        }
    }
}

/// A guard that never stops an execution.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoopGuard;

impl ExecutionGuard for NoopGuard {}

/// Why an action was refused by the recheck or by the datastore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    /// The address, or another one of its handle or pod sandbox, is in use.
    InUse,
    /// The state of the address, or of another one of its handle or pod sandbox, is unknown.
    Unknown,
    /// The address has been allocated again since the pass was planned.
    Stale,
    /// The object was changed by another writer.
    Conflict,
    /// The node of the address has been opted out.
    OptedOut,
    /// The node is not known to be absent any more.
    NodePresent,
    /// The node is not ready any more.
    NodeNotReady,
    /// This replica is not the leader any more, or is shutting down.
    NotLeader,
    /// Something that the whole plan depends on has changed.
    Outdated,
}

impl Refusal {
    /// All reasons.
    pub const ALL: [Self; 9] = [
        Self::InUse,
        Self::Unknown,
        Self::Stale,
        Self::Conflict,
        Self::OptedOut,
        Self::NodePresent,
        Self::NodeNotReady,
        Self::NotLeader,
        Self::Outdated,
    ];

    /// Returns the value of the metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Refusal::InUse => "in-use",
            Refusal::Unknown => "unknown",
            Refusal::Stale => "stale",
            Refusal::Conflict => "conflict",
            Refusal::OptedOut => "opted-out",
            Refusal::NodePresent => "node-present",
            Refusal::NodeNotReady => "node-not-ready",
            Refusal::NotLeader => "not-leader",
            Refusal::Outdated => "outdated",
        }
    }

    /// Returns whether the recheck itself is the reason and the refusal is worth reporting. The
    /// other reasons only mean that something has changed, which the watch reports too.
    pub fn is_by_recheck(self) -> bool {
        matches!(
            self,
            Refusal::InUse
                | Refusal::Unknown
                | Refusal::OptedOut
                | Refusal::NodePresent
                | Refusal::NodeNotReady
        )
    }

    /// Returns a description for logs.
    pub fn reason(self) -> &'static str {
        match self {
            Refusal::InUse => {
                "the recheck found that the address, \
                 or another address of its handle or pod sandbox, is in use"
            }
            Refusal::Unknown => {
                "the recheck could not determine whether the address, \
                 or another address of its handle or pod sandbox, is in use"
            }
            Refusal::Stale => "the address has been allocated again since the decision",
            Refusal::Conflict => "the object has changed since the decision",
            Refusal::OptedOut => "the recheck found that the node is excluded from releases",
            Refusal::NodePresent => "the recheck could not confirm that the node has departed",
            Refusal::NodeNotReady => "the recheck found that the node is not ready",
            Refusal::NotLeader => "this replica has lost leadership or is shutting down",
            Refusal::Outdated => {
                "the configuration or the state of the cluster changed during the pass"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_that_only_mean_a_change_are_not_worth_reporting() {
        let reported = Refusal::ALL.into_iter().filter(|why| why.is_by_recheck());
        let names: Vec<&str> = reported.map(Refusal::as_str).collect();
        assert_eq!(
            names,
            [
                "in-use",
                "unknown",
                "opted-out",
                "node-present",
                "node-not-ready"
            ]
        );
    }
}
