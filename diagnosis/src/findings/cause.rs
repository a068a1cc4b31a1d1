//! The causes of findings. Findings have the same cause if the same steps end them.

use std::net::IpAddr;

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::model::BlockKind;
use ipam::pools::Family;
use ipam::store::Kind as _;

use super::{Remedies, is_problem};
use crate::Facts;
use crate::cut_off::pod_at;

/// A cause, the worst first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// Any address of a pod may be one that is `Unallocated`.
    AssignerUnknown,
    /// Comes before every restart, which may hand out one of these addresses.
    Unallocated,
    /// Two enabled pools would create blocks over each other's.
    PoolsOverlap,
    /// New blocks of a pool would overlap existing blocks. A restart can create such a block.
    BlockSize,
    /// Somebody uses an address that belongs to another.
    SharedAddress,
    Unreserved,
    /// The same for pods on nodes that another plugin still serves.
    UnreservedOnForeignNode,
    /// A pool overlaps the network of the nodes; whether an address of it is in use.
    NodeNetwork {
        is_hit: bool,
    },
    ServiceNetwork {
        is_hit: bool,
    },
    BlocksOverlap,
    /// Pods get no address; the index of their shortage, if that is known.
    Room(Option<usize>),
    /// A node has an affinity for a block in which another node has pods.
    StaleAffinity,
    /// Pods use blocks whose pool was deleted.
    DeletedPool(Family),
    StrictAffinityRequired,
    /// calico-node does not start, because a dead Node has the address of its own.
    NodeAddressTaken,
    /// Tunnels get no address; the index of their shortage, if that is known.
    TunnelWithoutRoom(Option<usize>),
    TunnelMissing,
    /// A block has the address of a node, and no reservation can change that.
    NodeBlock,
    /// The same for a block whose pool was deleted.
    NodeBlockWithoutPool,
    OtherPlugin,
    DeletingPool(String),
    /// Pods use a pool that is disabled.
    DisabledPool(String),
    OutsidePools,
    PoolUnusable,
    /// A reservation can be decoded, but Calico cannot parse one of its entries.
    InvalidReservation,
    BadObject,
    SandboxesLeft,
    NodeNameUnknown,
    BlockInvalid,
    /// Handles and affinities do not match the blocks.
    Index,
    /// The same, in objects that no repair may change.
    IndexKept,
    /// A node holds a tunnel address that it does not use.
    TunnelLeft,
    ServiceGone,
    NodeNotReady,
    Borrowing(Family),
    PoolsShareBlocks,
    EmptyBlock,
    ReservedAllocated,
    OtherIpam,
    /// A kind that was added to the audit, but not here. A test finds it.
    Unknown,
}

/// Returns the address that a finding is about.
pub(super) fn address(finding: &AnyFinding) -> Option<IpAddr> {
    finding.object.name.parse().ok()
}

fn family(finding: &AnyFinding) -> Family {
    finding.family.unwrap_or(Family::V4)
}

impl Remedies<'_> {
    pub(super) fn cause(&self, finding: &AnyFinding) -> Cause {
        use AnyFindingKind::*;
        match finding.kind {
            Basic(kind) => self.basic_cause(kind, finding),
            ServiceAddressUsed => Cause::ServiceNetwork { is_hit: true },
            PoolContainsServices => Cause::ServiceNetwork {
                is_hit: self.is_service_hit,
            },
            NoPool | NamespaceWithoutRoom => Cause::Room(self.room().of_finding(finding)),
            TunnelMissing if finding.nodes.is_empty() => Cause::TunnelMissing,
            TunnelMissing => Cause::NodeAddressTaken,
            OtherPlugin => Cause::OtherPlugin,
            AssignerUnknown => Cause::AssignerUnknown,
            NodeNotReady if self.twins.contains(finding.object.name.as_str()) => {
                Cause::NodeAddressTaken
            }
            NodeNotReady => Cause::NodeNotReady,
            NodeBorrows => Cause::Borrowing(family(finding)),
            PoolsOverlap => Cause::PoolsOverlap,
            PoolsShareBlocks => Cause::PoolsShareBlocks,
            BlockSizeMismatch
                if self
                    .overlapping_pools
                    .contains(finding.object.name.as_str()) =>
            {
                Cause::PoolsOverlap
            }
            BlockSizeMismatch => Cause::BlockSize,
            _ => Cause::Unknown,
        }
    }

    fn basic_cause(&self, kind: FindingKind, finding: &AnyFinding) -> Cause {
        use FindingKind::*;
        match kind {
            HandleCount
            | HandleOrphan
            | HandleMissing
            | HalfDeleted
            | AffinityPendingWithoutBlock
            | AffinityWithoutBlock
            | AffinityStale
            | AffinityState
            | BlockWithoutAffinity
            | DuplicateAffinity
            | BlockUnownedEmpty => self.cause_in_index(finding),
            BlocksOverlap => Cause::BlocksOverlap,
            BlockInvalid => Cause::BlockInvalid,
            BadObject if self.facts.is_invalid_entry(finding) => Cause::InvalidReservation,
            BadObject => Cause::BadObject,
            ReservedAllocated => Cause::ReservedAllocated,
            UsedUnallocated => Cause::Unallocated,
            UsedTwice | TunnelDuplicate
                if self.unallocated.contains(finding.object.name.as_str()) =>
            {
                Cause::Unallocated
            }
            UsedByOther | UsedTwice | TunnelDuplicate => Cause::SharedAddress,
            TunnelUnreported | TunnelUnused => Cause::TunnelLeft,
            OutsidePools => self.cause_outside_pools(finding),
            SandboxesLeft => Cause::SandboxesLeft,
            NodeNameUnknown => Cause::NodeNameUnknown,
            OtherIpam if self.facts.scope.assigner().is_none() => Cause::AssignerUnknown,
            OtherIpam if self.is_all_foreign() => Cause::OtherPlugin,
            OtherIpam => Cause::OtherIpam,
            UsedUnreserved if !self.foreign_nodes_of(finding).is_empty() => {
                Cause::UnreservedOnForeignNode
            }
            UsedUnreserved => Cause::Unreserved,
            NodeAddressUsed => Cause::NodeNetwork { is_hit: true },
            PoolContainsNodes if finding.object.kind == BlockKind::NAME => {
                Cause::NodeBlockWithoutPool
            }
            PoolContainsNodes if self.open_node_blocks().is_empty() => Cause::NodeBlock,
            PoolContainsNodes => Cause::NodeNetwork {
                is_hit: self.is_node_hit,
            },
            PoolUnusable => Cause::PoolUnusable,
            NodeWithoutRoom => Cause::Room(self.room().of_finding(finding)),
            StrictAffinityRequired => Cause::StrictAffinityRequired,
            TunnelWithoutRoom => Cause::TunnelWithoutRoom(self.room().of_finding(finding)),
            ServiceGone => Cause::ServiceGone,
        }
    }

    /// Returns whether another plugin serves all pods, although Calico is meant to.
    pub(super) fn is_all_foreign(&self) -> bool {
        self.facts.scope.of_cluster().is_some() && !self.foreign_nodes.is_empty()
    }

    /// Returns the nodes of the pods of a finding that another plugin serves.
    pub(super) fn foreign_nodes_of(&self, finding: &AnyFinding) -> Vec<&str> {
        let Facts { cache, scope, .. } = self.facts;
        let nodes = self
            .pods_of(&[finding])
            .into_iter()
            .filter_map(|pod| self.facts.node_of(pod));
        let foreign =
            nodes.filter(|node| scope.is_foreign_node(*node) && scope.of_node(*node).is_none());
        foreign.map(|node| cache.node_text(node)).collect()
    }

    fn cause_in_index(&self, finding: &AnyFinding) -> Cause {
        let basic = finding.to_basic();
        let is_needed = |subject| ipam_inspect::adoption::needs_rows(self.facts.cache, subject);
        if self.facts.scope.of_cluster().is_none()
            && finding.subject.as_ref().is_some_and(is_needed)
        {
            Cause::Unallocated
        } else if self.is_about_stale_affinity(finding) {
            Cause::StaleAffinity
        } else if basic.is_some_and(|finding| self.facts.opt_outs.keeps(&finding)) {
            Cause::IndexKept
        } else if is_problem(finding) {
            Cause::Index
        } else {
            Cause::EmptyBlock
        }
    }

    fn cause_outside_pools(&self, finding: &AnyFinding) -> Cause {
        let Some(ip) = address(finding) else {
            return Cause::OutsidePools;
        };
        let family = Family::of(ip.into());
        if self.families_without_pool.contains(&family) {
            return Cause::Room(self.room().of_family(family));
        }
        let pools = self.facts.pools.iter();
        let around = pools.filter(|p| p.value.cidr.as_ref().is_ok_and(|c| c.contains(&ip)));
        match around.min_by_key(|pool| !pool.value.deleting) {
            Some(pool) if pool.value.deleting => return Cause::DeletingPool(pool.key.clone()),
            Some(pool) => return Cause::DisabledPool(pool.key.clone()),
            None => {}
        }
        let cache = self.facts.cache;
        if cache
            .allocations_at(ip)
            .any(|(_, block, slot)| pod_at(cache, block, slot).is_some())
        {
            return Cause::DeletedPool(family);
        }
        let mut nodes = cache
            .reporters(ip)
            .filter_map(|pod| self.facts.node_of(pod));
        if nodes.any(|node| self.foreign_nodes.contains(cache.node_text(node))) {
            Cause::OtherPlugin
        } else {
            Cause::OutsidePools
        }
    }
}
