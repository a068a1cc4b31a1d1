//! Findings of all kinds. Programs may match [`FindingKind`] exhaustively and write a [`Finding`] as
//! a literal, so new kinds and fields belong here.

use std::collections::BTreeMap;

use super::finding::{Finding, FindingKind, FindingSubject, ObjectName, Severity};
use crate::pools::Family;

/// Any kind of inconsistency.
// The comment of each kind is also its meaning in `docs/reference/findings.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum AnyFindingKind {
    /// A kind that a [`Finding`] can have, too.
    Basic(FindingKind),
    /// A pod or tunnel uses a Service's cluster IP or load-balancer address.
    ServiceAddressUsed,
    /// An enabled pool contains unreserved cluster IPs or load-balancer addresses.
    PoolContainsServices,
    /// Pods use an IP family for which no pool exists.
    NoPool,
    /// New pods in a namespace cannot get an address from the pools that the namespace specifies.
    NamespaceWithoutRoom,
    /// A ready node is missing a tunnel address, although a free address is available.
    TunnelMissing,
    /// The pods on a node get their addresses from another network plugin, although the cluster is
    /// set up to use Calico.
    OtherPlugin,
    /// A node that is not ready still has addresses or blocks.
    NodeNotReady,
    /// A node borrows addresses because it cannot claim another block.
    NodeBorrows,
    /// An enabled pool overlaps a block whose size differs from the pool's block size.
    BlockSizeMismatch,
    /// It is unclear whether Calico IPAM or another IPAM plugin assigns pod addresses.
    AssignerUnknown,
    /// Two enabled pools overlap and have different block sizes, so both can assign the same address.
    PoolsOverlap,
    /// Two enabled pools overlap and have the same block size, so they share their blocks.
    PoolsShareBlocks,
}

impl AnyFindingKind {
    /// Returns all kinds.
    pub fn all() -> impl Iterator<Item = Self> {
        let basic = FindingKind::ALL.iter().copied().map(Self::Basic);
        basic.chain([
            Self::ServiceAddressUsed,
            Self::PoolContainsServices,
            Self::NoPool,
            Self::NamespaceWithoutRoom,
            Self::TunnelMissing,
            Self::OtherPlugin,
            Self::NodeNotReady,
            Self::NodeBorrows,
            Self::BlockSizeMismatch,
            Self::AssignerUnknown,
            Self::PoolsOverlap,
            Self::PoolsShareBlocks,
        ])
    }

    /// Returns the kind that a [`Finding`] would have, if there is one.
    pub fn basic(self) -> Option<FindingKind> {
        match self {
            Self::Basic(kind) => Some(kind),
            _ => None,
        }
    }

    /// Returns the name of the kind in outputs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Basic(kind) => kind.name(),
            Self::ServiceAddressUsed => "service-address-used",
            Self::PoolContainsServices => "pool-contains-services",
            Self::NoPool => "no-pool",
            Self::NamespaceWithoutRoom => "namespace-without-room",
            Self::TunnelMissing => "tunnel-missing",
            Self::OtherPlugin => "other-plugin",
            Self::NodeNotReady => "node-not-ready",
            Self::NodeBorrows => "node-borrows",
            Self::BlockSizeMismatch => "block-size-mismatch",
            Self::AssignerUnknown => "assigner-unknown",
            Self::PoolsOverlap => "pools-overlap",
            Self::PoolsShareBlocks => "pools-share-blocks",
        }
    }

    /// Returns the severity of findings of this kind.
    pub fn severity(self) -> Severity {
        match self {
            Self::Basic(kind) => kind.severity(),
            Self::ServiceAddressUsed | Self::BlockSizeMismatch | Self::PoolsOverlap => {
                Severity::Error
            }
            Self::PoolContainsServices
            | Self::NoPool
            | Self::NamespaceWithoutRoom
            | Self::TunnelMissing
            | Self::OtherPlugin
            | Self::AssignerUnknown => Severity::Warning,
            Self::NodeNotReady | Self::NodeBorrows | Self::PoolsShareBlocks => Severity::Info,
        }
    }
}

/// An inconsistency of any kind that an audit found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct AnyFinding {
    /// Kind of the inconsistency.
    pub kind: AnyFindingKind,
    /// Object or address that the finding is about.
    pub object: ObjectName,
    /// Human-readable description.
    pub message: String,
    /// Row that a repair would change, as the audit saw it; `None` if nothing can be repaired.
    pub subject: Option<FindingSubject>,
    /// Namespaces and names of the pods that report the affected address.
    pub pods: Vec<(String, String)>,
    /// The family of which addresses, blocks or pools are lacking.
    pub family: Option<Family>,
    /// Names of other pools: those that a namespace specifies, those in which a tunnel has no room,
    /// or the pool that a pool overlaps.
    pub pools: Vec<String>,
    /// Names of further nodes: those on which a namespace has no room, or those with the same
    /// address as a node that lacks its tunnel.
    pub nodes: Vec<String>,
}

impl AnyFinding {
    /// Creates a finding that names no other objects.
    pub fn new(kind: AnyFindingKind, object: ObjectName, message: String) -> Self {
        Self {
            kind,
            object,
            message,
            subject: None,
            pods: Vec::new(),
            family: None,
            pools: Vec::new(),
            nodes: Vec::new(),
        }
    }

    /// Returns the same as a [`Finding`], if its kind is a [basic](AnyFindingKind::Basic) one.
    pub fn to_basic(&self) -> Option<Finding> {
        Some(Finding {
            kind: self.kind.basic()?,
            object: self.object.clone(),
            message: self.message.clone(),
            subject: self.subject.clone(),
            pods: self.pods.clone(),
        })
    }

    /// Returns the fields for outputs: `kind`, `severity`, `object` and `message`.
    pub fn fields(&self) -> BTreeMap<&'static str, String> {
        BTreeMap::from([
            ("kind", self.kind.name().into()),
            ("severity", self.kind.severity().to_string()),
            ("object", self.object.to_string()),
            ("message", self.message.clone()),
        ])
    }
}

impl From<Finding> for AnyFinding {
    fn from(finding: Finding) -> Self {
        Self {
            kind: AnyFindingKind::Basic(finding.kind),
            object: finding.object,
            message: finding.message,
            subject: finding.subject,
            pods: finding.pods,
            family: None,
            pools: Vec::new(),
            nodes: Vec::new(),
        }
    }
}
