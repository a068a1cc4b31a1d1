//! What each cause is called, and how much it matters.

use ipam_accounting::plural::quantity;

use super::Remedies;
use super::cause::Cause;
use crate::{Area, Problem, ProblemKind, Severity};

/// The parts of a problem that depend only on its cause.
struct Wording {
    kind: ProblemKind,
    area: Area,
    severity: Severity,
    /// What follows the number of affected objects if that is one, and if it is more.
    one: &'static str,
    many: &'static str,
}

macro_rules! wording {
    ($kind:ident, $area:ident, $severity:ident, $one:literal, $many:literal) => {
        Wording {
            kind: ProblemKind::$kind,
            area: Area::$area,
            severity: Severity::$severity,
            one: $one,
            many: $many,
        }
    };
}

/// Returns `None` for a cause that is no problem, or that another part of the diagnosis reports.
fn wording(cause: &Cause) -> Option<Wording> {
    Some(match cause {
        Cause::AssignerUnknown
        | Cause::Unallocated
        | Cause::Room(_)
        | Cause::ReservedAllocated
        | Cause::OtherIpam
        | Cause::Unknown => return None,
        Cause::PoolsOverlap => wording!(
            PoolsOverlap,
            Conflicts,
            Conflict,
            "pool overlaps a pool with another block size, so an address can be assigned twice",
            "pools overlap and have different block sizes, so an address can be assigned twice"
        ),
        Cause::PoolsShareBlocks => wording!(
            PoolsShareBlocks,
            Pools,
            Bookkeeping,
            "pool overlaps another pool, and shares its blocks",
            "pools overlap, and share their blocks"
        ),
        Cause::BlockSize => wording!(
            BlockSizeMismatch,
            Conflicts,
            Conflict,
            "pool has blocks of another size, and can assign their addresses twice",
            "pools have blocks of another size, and can assign their addresses twice"
        ),
        Cause::SharedAddress => wording!(
            SharedAddress,
            Conflicts,
            Conflict,
            "address is used by somebody who does not own it",
            "addresses are used by somebody who does not own them"
        ),
        Cause::Unreserved => wording!(
            UsedUnreserved,
            Conflicts,
            Conflict,
            "address of a pod that bypasses IPAM is not reserved",
            "addresses of pods that bypass IPAM are not reserved"
        ),
        Cause::UnreservedOnForeignNode => wording!(
            UsedUnreserved,
            Conflicts,
            Conflict,
            "address on a node that another plugin still serves is not reserved",
            "addresses on nodes that another plugin still serves are not reserved"
        ),
        Cause::NodeBlock => wording!(
            BlockContainsNodes,
            Pools,
            Risk,
            "pool has a block whose route covers the address of a node",
            "pools have blocks whose routes cover addresses of nodes"
        ),
        Cause::NodeBlockWithoutPool => wording!(
            BlockContainsNodes,
            Pools,
            Risk,
            "block of a deleted pool still has a route that covers the address of a node",
            "blocks of deleted pools still have routes that cover addresses of nodes"
        ),
        Cause::DeletingPool(_) => wording!(
            DeletingPool,
            Pools,
            Risk,
            "address in use belongs to a pool that is being deleted",
            "addresses in use belong to a pool that is being deleted"
        ),
        Cause::NodeNetwork { is_hit: true } => wording!(
            NodeAddressUsed,
            Conflicts,
            Conflict,
            "address of a node is also that of a pod or tunnel",
            "addresses of nodes are also those of pods or tunnels"
        ),
        Cause::NodeNetwork { is_hit: false } => wording!(
            PoolContainsNodes,
            Pools,
            Risk,
            "pool overlaps the network of the nodes",
            "pools overlap the network of the nodes"
        ),
        Cause::ServiceNetwork { is_hit: true } => wording!(
            ServiceAddressUsed,
            Conflicts,
            Conflict,
            "address of a Service is also that of a pod or tunnel",
            "addresses of Services are also those of pods or tunnels"
        ),
        Cause::ServiceNetwork { is_hit: false } => wording!(
            PoolContainsServices,
            Pools,
            Risk,
            "pool can assign the addresses of Services",
            "pools can assign the addresses of Services"
        ),
        Cause::BlocksOverlap => wording!(
            BlocksOverlap,
            Conflicts,
            Conflict,
            "block lies in another, so both can assign the same address",
            "blocks lie in others, so both can assign the same address"
        ),
        Cause::StrictAffinityRequired => wording!(
            StrictAffinityRequired,
            Nodes,
            Outage,
            "Windows node gets no address without strict affinity",
            "Windows nodes get no address without strict affinity"
        ),
        Cause::NodeAddressTaken => wording!(
            NodeAddressTaken,
            Nodes,
            Outage,
            "node cannot start calico-node",
            "nodes cannot start calico-node"
        ),
        Cause::TunnelWithoutRoom(..) => wording!(
            TunnelWithoutRoom,
            Nodes,
            Outage,
            "node gets no address for its tunnel",
            "nodes get no address for their tunnels"
        ),
        Cause::TunnelMissing => wording!(
            TunnelMissing,
            Nodes,
            Risk,
            "node lacks its tunnel address, so its pods may be cut off",
            "nodes lack their tunnel addresses, so their pods may be cut off"
        ),
        Cause::OtherPlugin => wording!(
            OtherPlugin,
            Nodes,
            Risk,
            "node seems to be served by another CNI plugin than Calico",
            "nodes seem to be served by another CNI plugin than Calico"
        ),
        Cause::DisabledPool(_) => wording!(
            DisabledPool,
            Pools,
            Bookkeeping,
            "address in use belongs to a disabled pool",
            "addresses in use belong to a disabled pool"
        ),
        Cause::OutsidePools => wording!(
            OutsidePools,
            Pools,
            Risk,
            "address in use is from a deleted pool or another CNI plugin",
            "addresses in use are from a deleted pool or another CNI plugin"
        ),
        Cause::PoolUnusable => wording!(
            PoolUnusable,
            Pools,
            Risk,
            "pool cannot assign addresses",
            "pools cannot assign addresses"
        ),
        Cause::BadObject => wording!(
            BadObject,
            Conflicts,
            Risk,
            "object cannot be decoded",
            "objects cannot be decoded"
        ),
        Cause::SandboxesLeft => wording!(
            SandboxesLeft,
            Pods,
            Risk,
            "pod takes a further address with each failed sandbox",
            "pods take a further address with each failed sandbox"
        ),
        Cause::NodeNameUnknown => wording!(
            NodeNameUnknown,
            Nodes,
            Risk,
            "node is named by allocations of running pods, but does not exist",
            "nodes are named by allocations of running pods, but do not exist"
        ),
        Cause::BlockInvalid => wording!(
            BlockInvalid,
            Conflicts,
            Bookkeeping,
            "block has invalid content",
            "blocks have invalid content"
        ),
        Cause::Index => wording!(
            Index,
            Conflicts,
            Bookkeeping,
            "IPAM object contradicts the others",
            "IPAM objects contradict the others"
        ),
        Cause::IndexKept => wording!(
            IndexKept,
            Conflicts,
            Bookkeeping,
            "IPAM object needs a repair, but must not be changed",
            "IPAM objects need a repair, but must not be changed"
        ),
        Cause::TunnelLeft => wording!(
            TunnelLeft,
            Nodes,
            Leak,
            "tunnel address is no longer used by its node",
            "tunnel addresses are no longer used by their nodes"
        ),
        Cause::ServiceGone => wording!(
            ServiceGone,
            Leaks,
            Leak,
            "address is no longer used by its Service",
            "addresses are no longer used by their Services"
        ),
        Cause::NodeNotReady => wording!(
            NodeNotReady,
            Nodes,
            Bookkeeping,
            "node is not ready, and keeps its addresses",
            "nodes are not ready, and keep their addresses"
        ),
        Cause::Borrowing(_) => wording!(
            NodeBorrows,
            Nodes,
            Risk,
            "node borrows addresses, because no block is left for it",
            "nodes borrow addresses, because no block is left for them"
        ),
        Cause::EmptyBlock => wording!(
            EmptyBlock,
            Conflicts,
            Bookkeeping,
            "empty block has no owner",
            "empty blocks have no owner"
        ),
    })
}

impl Remedies<'_> {
    /// Returns the problem of a cause that affects `count` objects, without its details.
    pub(super) fn summary(&self, cause: &Cause, count: usize) -> Option<Problem> {
        let wording = wording(cause)?;
        let needs_person = match cause {
            Cause::Index => !self.is_repaired_by_operator(),
            Cause::IndexKept
            | Cause::PoolsShareBlocks
            | Cause::NodeNotReady
            | Cause::Borrowing(_)
            | Cause::EmptyBlock => false,
            _ => true,
        };
        let text = quantity(count, wording.one, wording.many);
        let problem = Problem {
            needs_person,
            ..Problem::new(wording.kind, wording.area, wording.severity, text)
        };
        Some(match (cause, count) {
            (Cause::NodeAddressTaken, 1) => {
                problem.with_detail("a Node that is not ready has its address")
            }
            (Cause::NodeAddressTaken, _) => {
                problem.with_detail("Nodes that are not ready have their addresses")
            }
            _ => problem,
        })
    }
}
