//! What each cause is called, and how much it matters.

use ipam_accounting::plural::quantity;
use ipam_objects::capabilities::skips_invalid_reservations;

use super::Remedies;
use super::cause::Cause;
use crate::cut_off::UNREACHABLE;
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
            "pool overlaps a pool with a different block size, so an address can be assigned twice",
            "pools overlap and have different block sizes, so an address can be assigned twice"
        ),
        Cause::PoolsShareBlocks => wording!(
            PoolsShareBlocks,
            Pools,
            Bookkeeping,
            "pool overlaps another pool and shares blocks with it",
            "pools overlap and share blocks"
        ),
        Cause::BlockSize => wording!(
            BlockSizeMismatch,
            Conflicts,
            Conflict,
            "pool contains blocks that do not match its block size, so their addresses can be \
             assigned twice",
            "pools contain blocks that do not match their block size, so the addresses in those \
             blocks can be assigned twice"
        ),
        Cause::SharedAddress => wording!(
            SharedAddress,
            Conflicts,
            Conflict,
            "address is used by a pod or tunnel that does not own it",
            "addresses are used by pods or tunnels that do not own them"
        ),
        Cause::Unreserved => wording!(
            UsedUnreserved,
            Conflicts,
            Conflict,
            "address is used by a pod that bypasses IPAM, but is not reserved",
            "addresses are used by pods that bypass IPAM, but are not reserved"
        ),
        Cause::UnreservedOnForeignNode => wording!(
            UsedUnreserved,
            Conflicts,
            Conflict,
            "address is used on a node that still runs another CNI plugin, but is not reserved",
            "addresses are used on nodes that still run another CNI plugin, but are not reserved"
        ),
        Cause::NodeBlock => wording!(
            BlockContainsNodes,
            Pools,
            Risk,
            "pool has a block whose route covers a node's IP address",
            "pools have blocks whose routes cover node IP addresses"
        ),
        Cause::NodeBlockWithoutPool => wording!(
            BlockContainsNodes,
            Pools,
            Risk,
            "block from a deleted pool still has a route that covers a node's IP address",
            "blocks from deleted pools still have routes that cover node IP addresses"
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
            "node IP address is also used by a pod or tunnel",
            "node IP addresses are also used by pods or tunnels"
        ),
        Cause::NodeNetwork { is_hit: false } => wording!(
            PoolContainsNodes,
            Pools,
            Risk,
            "pool overlaps the node network",
            "pools overlap the node network"
        ),
        Cause::ServiceNetwork { is_hit: true } => wording!(
            ServiceAddressUsed,
            Conflicts,
            Conflict,
            "Service IP address is also used by a pod or tunnel",
            "Service IP addresses are also used by pods or tunnels"
        ),
        Cause::ServiceNetwork { is_hit: false } => wording!(
            PoolContainsServices,
            Pools,
            Risk,
            "pool can assign addresses that Services already use",
            "pools can assign addresses that Services already use"
        ),
        Cause::BlocksOverlap => wording!(
            BlocksOverlap,
            Conflicts,
            Conflict,
            "block is contained in another block, so an address can be assigned twice",
            "blocks are contained in other blocks, so an address can be assigned twice"
        ),
        Cause::StrictAffinityRequired => wording!(
            StrictAffinityRequired,
            Nodes,
            Outage,
            "Windows node cannot get addresses because strict affinity is off",
            "Windows nodes cannot get addresses because strict affinity is off"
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
            "node cannot get a tunnel address",
            "nodes cannot get a tunnel address"
        ),
        Cause::TunnelMissing => wording!(
            TunnelMissing,
            Nodes,
            Risk,
            "node has no tunnel address, so its pods may be unreachable",
            "nodes have no tunnel address, so their pods may be unreachable"
        ),
        Cause::OtherPlugin => wording!(
            OtherPlugin,
            Nodes,
            Risk,
            "node appears to use a CNI plugin other than Calico",
            "nodes appear to use a CNI plugin other than Calico"
        ),
        Cause::DisabledPool(_) => wording!(
            DisabledPool,
            Pools,
            Bookkeeping,
            "address in use belongs to a disabled pool",
            "addresses in use belong to a disabled pool"
        ),
        Cause::StaleAffinity => wording!(
            StaleAffinity,
            Nodes,
            Outage,
            "pod may be unreachable if Calico routes with BGP",
            "pods may be unreachable if Calico routes with BGP"
        ),
        Cause::DeletedPool(_) => wording!(
            OutsidePools,
            Pools,
            Outage,
            "address in use is from a deleted pool",
            "addresses in use are from a deleted pool"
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
        Cause::InvalidReservation => wording!(
            BadObject,
            Pools,
            Risk,
            "reservation has an invalid entry",
            "reservations have invalid entries"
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
            "pod consumes another address each time its sandbox fails",
            "pods consume another address each time their sandboxes fail"
        ),
        Cause::NodeNameUnknown => wording!(
            NodeNameUnknown,
            Nodes,
            Risk,
            "node name appears in the allocations of pods, but no such Node exists",
            "node names appear in the allocations of pods, but no such Nodes exist"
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
            "IPAM object is inconsistent",
            "IPAM objects are inconsistent"
        ),
        Cause::IndexKept => wording!(
            IndexKept,
            Conflicts,
            Bookkeeping,
            "IPAM object is inconsistent, but must not be repaired yet",
            "IPAM objects are inconsistent, but must not be repaired yet"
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
            "node is not ready and still has addresses allocated",
            "nodes are not ready and still have addresses allocated"
        ),
        Cause::Borrowing(_) => wording!(
            NodeBorrows,
            Nodes,
            Risk,
            "node borrows addresses from other nodes because it cannot get a new block",
            "nodes borrow addresses from other nodes because they cannot get new blocks"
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
                problem.with_detail("another Node, which is not ready, has the same IP address")
            }
            (Cause::NodeAddressTaken, _) => {
                problem.with_detail("other Nodes, which are not ready, have the same IP addresses")
            }
            (Cause::InvalidReservation, _) if !skips_invalid_reservations(self.facts.calico) => {
                Problem {
                    severity: Severity::Outage,
                    ..problem
                }
            }
            (Cause::StaleAffinity, _) => problem.with_detail(
                "a node still has the affinity for a block that now belongs to another node",
            ),
            (Cause::DeletedPool(_), 1) => problem.with_detail(format!("its pod {UNREACHABLE}")),
            (Cause::DeletedPool(_), _) => problem.with_detail(format!("their pods {UNREACHABLE}")),
            _ => problem,
        })
    }
}
