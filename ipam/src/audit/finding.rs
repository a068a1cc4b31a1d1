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
    /// A handle's address count for a block does not match the block's allocations.
    HandleCount = "handle-count", Warning;
    /// A handle exists, but no addresses are allocated to it.
    HandleOrphan = "handle-orphan", Warning;
    /// Addresses are allocated to a handle that does not exist.
    HandleMissing = "handle-missing", Error;
    /// An object is marked as deleted, but was never removed.
    HalfDeleted = "half-deleted", Warning;
    /// A pending affinity refers to a block that does not exist.
    AffinityPendingWithoutBlock = "affinity-pending-without-block", Warning;
    /// An affinity refers to a block that does not exist.
    AffinityWithoutBlock = "affinity-without-block", Warning;
    /// An affinity refers to a block that has a different owner or no owner.
    AffinityStale = "affinity-stale", Warning;
    /// A block contains allocated addresses, but its affinity is not confirmed, so the addresses
    /// may be unreachable.
    AffinityState = "affinity-state", Warning;
    /// A block has an owner, but the matching affinity is missing.
    BlockWithoutAffinity = "block-without-affinity", Warning;
    /// An empty block has no owner.
    BlockUnownedEmpty = "block-unowned-empty", Info;
    /// The address ranges of two blocks overlap.
    BlocksOverlap = "blocks-overlap", Error;
    /// A block contains invalid data, but is still usable.
    BlockInvalid = "block-invalid", Warning;
    /// An object cannot be decoded, or a reservation has an entry that Calico cannot parse.
    BadObject = "bad-object", Error;
    /// A reserved address is allocated. This is normal if the address was allocated before the
    /// reservation was created.
    ReservedAllocated = "reserved-allocated", Info;
    /// A pod or node uses an address in an enabled pool, but the address is not allocated.
    UsedUnallocated = "used-unallocated", Error;
    /// A pod or node reports an address that is allocated to another owner.
    UsedByOther = "used-by-other", Error;
    /// Two pods, or a pod and a node, report the same address.
    UsedTwice = "used-twice", Error;
    /// A tunnel address is allocated to a node, but the node reports a different address for that
    /// tunnel.
    TunnelUnreported = "tunnel-unreported", Warning;
    /// Two nodes report the same tunnel address.
    TunnelDuplicate = "tunnel-duplicate", Warning;
    /// A pod reports an address that is outside all enabled pools.
    OutsidePools = "outside-pools", Warning;
    /// Two or more owners have an affinity for the same block.
    DuplicateAffinity = "duplicate-affinity", Warning;
    /// A pod has not started, but addresses are allocated to three or more of its sandboxes.
    SandboxesLeft = "sandboxes-left", Warning;
    /// Allocations refer to a node name that does not exist, although their pods run on an existing
    /// node.
    NodeNameUnknown = "node-name-unknown", Warning;
    /// Calico IPAM does not assign pod addresses in this cluster, or on some of its nodes.
    OtherIpam = "other-ipam", Info;
    /// A pod that bypasses Calico IPAM uses an address in an enabled pool, and the address is not
    /// reserved.
    UsedUnreserved = "used-unreserved", Error;
    /// A pod or tunnel uses a node's IP address.
    NodeAddressUsed = "node-address-used", Error;
    /// An enabled pool contains unreserved node addresses, or a block contains a node's address.
    PoolContainsNodes = "pool-contains-nodes", Warning;
    /// A pool cannot assign addresses, for example because it is smaller than a block.
    PoolUnusable = "pool-unusable", Warning;
    /// A node has no address left for a new pod.
    NodeWithoutRoom = "node-without-room", Warning;
    /// A Windows node cannot get addresses because strict affinity is disabled.
    StrictAffinityRequired = "strict-affinity-required", Warning;
    /// A node needs a tunnel address, but cannot get one.
    TunnelWithoutRoom = "tunnel-without-room", Warning;
    /// A node still has an address for a tunnel type that it does not use.
    TunnelUnused = "tunnel-unused", Warning;
    /// An address is allocated to a Service that does not exist or does not use the address.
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
