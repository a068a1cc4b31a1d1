//! The actions of a plan.

use std::net::IpAddr;

use ipam::Release;
use ipam::ids::BlockCidr;
use ipam_accounting::Time;
use ipam_accounting::facts::EntryFingerprint;
use ipam_accounting::inventory::AllocRef;
use ipam_accounting::judge::Leak;
use ipam_accounting::schedule::Wait;
use ipam_inspect::empty_blocks::Observed;
use ipnet::IpNet;

use crate::state::ledger::Order;

/// A leaked address to release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaked {
    /// Position of the allocation in the view.
    pub at: AllocRef,
    /// Block of the address.
    pub block: BlockCidr,
    /// The address.
    pub ip: IpAddr,
    /// Handle of the allocation, sanitised.
    pub handle: Option<String>,
    /// Sequence number of the allocation.
    pub seq: i64,
    /// Fingerprint of the allocation's attributes.
    pub entry: EntryFingerprint,
    /// Condition that the release had to wait for.
    pub wait: Wait,
    /// Node that the owner attributes name.
    pub node: Option<String>,
    /// Owner, as it is named in logs and events.
    pub owner: Option<String>,
    /// Reason why the address is leaked.
    pub leak: Leak,
}

impl Leaked {
    /// Returns the release of exactly this allocation.
    pub fn release(&self) -> Release {
        Release::exact(self.ip, self.handle.as_deref(), self.seq, Some(self.block))
            .judged(self.entry)
    }
}

/// A single step of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Releases all addresses of one handle and its pod sandbox, or one address without a handle.
    Release(Vec<Leaked>),
    /// Frees the addresses of a block whose cooldown is over.
    CollectCold(BlockCidr),
    /// Releases an empty block, or an affinity without a block.
    ReleaseBlock {
        /// Node that owns the block or the affinity.
        node: String,
        /// The block.
        block: BlockCidr,
        /// State in which the block or the affinity was observed.
        observed: Observed,
        /// Whether the node has departed.
        departed: bool,
    },
    /// Verifies that a departed node has no affinities left.
    ReleaseHost(String),
}

impl Action {
    /// Returns the addresses that the action releases as leaks.
    pub(crate) fn leaks(&self) -> &[Leaked] {
        if let Self::Release(members) = self {
            members
        } else {
            &[]
        }
    }

    /// Returns the sort key of this action. Departed nodes are cleaned up one after the other, each
    /// with its blocks first.
    pub fn order(&self) -> Order {
        match self {
            Action::Release(members) => (
                0,
                String::new(),
                false,
                members.first().map(|m| IpNet::from(m.ip)),
            ),
            Action::CollectCold(block) => (1, String::new(), false, Some(block.net())),
            Action::ReleaseBlock {
                departed: false,
                block,
                ..
            } => (2, String::new(), false, Some(block.net())),
            Action::ReleaseBlock {
                departed: true,
                block,
                node,
                ..
            } => (3, node.clone(), false, Some(block.net())),
            Action::ReleaseHost(node) => (3, node.clone(), true, None),
        }
    }

    /// Returns the key at which the next pass resumes if there was no time for this action. For a
    /// departed node this is the first of its blocks.
    pub fn resume(&self) -> Order {
        match self.order() {
            (3, node, ..) => (3, node, false, None),
            order => order,
        }
    }
}

/// The result of planning a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Actions in the order in which they are executed.
    pub actions: Vec<Action>,
    /// Number of addresses whose release is held back by the circuit breaker or the rate limit.
    pub waiting: u64,
    /// Addresses that are released next, once the rate limit allows it; empty unless this pass may
    /// list all handles.
    pub soon: Vec<Leaked>,
    /// Monotonic time at which the next pass is due, if any.
    pub next_due: Option<Time>,
}
