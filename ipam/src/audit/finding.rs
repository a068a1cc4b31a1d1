//! Findings of an audit.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use super::any_finding::AnyFinding;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{AffinityKind, BlockKind, HandleKind};
use crate::store::{Kind as _, Revision, UndecodableObject};

/// Severity of a finding. `Info` is not a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// A normal condition that is worth knowing.
    Info,
    /// An index is wrong, or addresses cannot be assigned; no address is in danger.
    Warning,
    /// Addresses may be lost or assigned twice.
    Error,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Severity::Info => "info",
            Severity::Warning => "warning",
            Severity::Error => "error",
        })
    }
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $text:literal, $severity:ident;)*) => {
        /// Kind of an inconsistency.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum FindingKind {
            $($(#[$doc])* $name,)*
        }

        impl FindingKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the name of the kind in outputs.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }

            /// Returns the severity of findings of this kind.
            pub fn severity(self) -> Severity {
                match self { $(Self::$name => Severity::$severity),* }
            }
        }
    };
}
// The comment of each kind is also its meaning in `docs/reference/findings.md`.
kinds! {
    /// A handle counts more or fewer addresses in a block than the block has allocated to the
    /// handle.
    HandleCount = "handle-count", Warning;
    /// A handle has no address in any block.
    HandleOrphan = "handle-orphan", Warning;
    /// A block has addresses of a handle that does not exist.
    HandleMissing = "handle-missing", Error;
    /// The deletion of an object was started but not finished.
    HalfDeleted = "half-deleted", Warning;
    /// An affinity is pending, and its block does not exist.
    AffinityPendingWithoutBlock = "affinity-pending-without-block", Warning;
    /// The block of an affinity does not exist.
    AffinityWithoutBlock = "affinity-without-block", Warning;
    /// The block of an affinity has another owner, or none.
    AffinityStale = "affinity-stale", Warning;
    /// An affinity is not confirmed although its block has addresses, so nodes may not route to
    /// them.
    AffinityState = "affinity-state", Warning;
    /// The owner of a block has no affinity for it.
    BlockWithoutAffinity = "block-without-affinity", Warning;
    /// An empty block has no owner.
    BlockUnownedEmpty = "block-unowned-empty", Info;
    /// Two blocks share addresses.
    BlocksOverlap = "blocks-overlap", Error;
    /// A block has invalid content, but is still usable.
    BlockInvalid = "block-invalid", Warning;
    /// An object cannot be decoded. Nothing that the object may refer to is changed.
    BadObject = "bad-object", Error;
    /// A reserved address is allocated, which is normal if the reservation was created later.
    ReservedAllocated = "reserved-allocated", Info;
    /// A pod or node reports an address of an enabled pool that is not allocated.
    UsedUnallocated = "used-unallocated", Error;
    /// A pod or node reports an address that is allocated to another owner.
    UsedByOther = "used-by-other", Error;
    /// Two pods, or a pod and a node, report the same address.
    UsedTwice = "used-twice", Error;
    /// A tunnel address is allocated to a node that reports another address for this tunnel.
    TunnelUnreported = "tunnel-unreported", Warning;
    /// Two nodes report the same tunnel address.
    TunnelDuplicate = "tunnel-duplicate", Warning;
    /// A pod reports an address that lies in no enabled pool.
    OutsidePools = "outside-pools", Warning;
    /// A block has affinities of two or more owners.
    DuplicateAffinity = "duplicate-affinity", Warning;
    /// A pod that has not started holds the addresses of three or more sandboxes.
    SandboxesLeft = "sandboxes-left", Warning;
    /// Allocations name a node that does not exist, although their pods run on an existing node.
    NodeNameUnknown = "node-name-unknown", Warning;
    /// Calico's IPAM does not assign the addresses of the cluster's pods, or of those on some nodes.
    OtherIpam = "other-ipam", Info;
    /// A pod that bypasses IPAM uses an address of an enabled pool that is not reserved.
    UsedUnreserved = "used-unreserved", Error;
    /// A pod or a tunnel uses the address of a node.
    NodeAddressUsed = "node-address-used", Error;
    /// An enabled pool contains addresses of nodes that are not reserved, or a block contains the address of a node.
    PoolContainsNodes = "pool-contains-nodes", Warning;
    /// A pool cannot assign addresses, for example because it is smaller than a block.
    PoolUnusable = "pool-unusable", Warning;
    /// The next pod on a node gets no address.
    NodeWithoutRoom = "node-without-room", Warning;
    /// A Windows node gets no address, because strict affinity is disabled.
    StrictAffinityRequired = "strict-affinity-required", Warning;
    /// A node needs a tunnel address, and cannot get one.
    TunnelWithoutRoom = "tunnel-without-room", Warning;
    /// A node has the address of a kind of tunnel that it no longer uses.
    TunnelUnused = "tunnel-unused", Warning;
    /// An address is allocated to a Service that does not exist or no longer uses it.
    ServiceGone = "service-gone", Warning;
}

/// Name of the object or address that a finding is about. Displayed as `Kind/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    /// Kind of the object, such as [`BlockKind::NAME`](crate::model::BlockKind), `Pod`, `Node`, or
    /// `IP` for an address.
    pub kind: String,
    /// Name of the object: the address, the CIDR of a block, the id of a handle, or the node and the
    /// CIDR of an affinity.
    pub name: String,
}

impl ObjectName {
    pub(super) fn new(kind: &str, name: impl fmt::Display) -> Self {
        Self {
            kind: kind.into(),
            name: name.to_string(),
        }
    }

    /// Returns the name of an address.
    pub fn of_address(ip: IpAddr) -> Self {
        Self::new("IP", ip)
    }

    pub(super) fn of_block(cidr: BlockCidr) -> Self {
        Self::new(BlockKind::NAME, cidr)
    }

    /// Returns the name of a handle.
    pub fn of_handle(id: &HandleId) -> Self {
        Self::new(HandleKind::NAME, id)
    }

    pub(super) fn of_affinity((owner, cidr): &(Owner, BlockCidr)) -> Self {
        let name = match owner {
            Owner::Host(host) => format!("{host} {cidr}"),
            Owner::Virtual(name) => format!("virtual:{name} {cidr}"),
        };
        Self::new(AffinityKind::NAME, name)
    }
}

impl From<&UndecodableObject> for ObjectName {
    fn from(object: &UndecodableObject) -> Self {
        Self::new(&object.kind, &object.name)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// An inconsistency that an audit found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// Kind of the inconsistency.
    pub kind: FindingKind,
    /// Object or address that the finding is about.
    pub object: ObjectName,
    /// Human-readable description.
    pub message: String,
    /// Row that a repair would change, as the audit saw it; `None` if nothing can be repaired.
    pub subject: Option<FindingSubject>,
    /// Namespaces and names of the pods that report the affected address.
    pub pods: Vec<(String, String)>,
}

/// A row as the audit saw it. Two findings are equal only if they saw the same revision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FindingSubject {
    /// The row.
    pub row: SubjectRow,
    /// Revision of the row; `None` if the row did not exist.
    pub seen: Option<Revision>,
}

/// The row that a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubjectRow {
    /// A block.
    Block(BlockCidr),
    /// An affinity.
    Affinity(Owner, BlockCidr),
    /// A handle, with the blocks that it names or that have addresses of it. Blocks that cannot be
    /// decoded are left out.
    Handle(HandleId, Vec<BlockCidr>),
}

impl Finding {
    pub(crate) fn new(kind: FindingKind, object: ObjectName, message: impl Into<String>) -> Self {
        Self {
            kind,
            object,
            message: message.into(),
            subject: None,
            pods: Vec::new(),
        }
    }

    /// Creates a finding about an address.
    pub(super) fn of_address(kind: FindingKind, ip: IpAddr, message: String) -> Self {
        Self::new(kind, ObjectName::of_address(ip), message)
    }

    /// Adds the pods that report the address.
    pub(super) fn with_pods(self, pods: Vec<(String, String)>) -> Self {
        Self { pods, ..self }
    }

    /// Adds the row that the finding is about.
    pub(super) fn about(self, row: SubjectRow, seen: Option<&Revision>) -> Self {
        Self {
            subject: Some(FindingSubject {
                row,
                seen: seen.cloned(),
            }),
            ..self
        }
    }

    /// Returns the fields for outputs: `kind`, `severity`, `object` and `message`.
    pub fn fields(&self) -> BTreeMap<&'static str, String> {
        AnyFinding::from(self.clone()).fields()
    }

    /// Returns the block that a repair of the finding would delete, if any.
    pub fn deleted_block(&self) -> Option<BlockCidr> {
        match self.subject.as_ref()?.row {
            SubjectRow::Block(cidr) if self.kind == FindingKind::BlockUnownedEmpty => Some(cidr),
            _ => None,
        }
    }

    /// Returns whether the finding makes a check fail.
    pub fn is_problem(&self) -> bool {
        self.kind.severity() > Severity::Info
    }
}
