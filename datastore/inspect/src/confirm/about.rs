//! What a finding of each kind is about, which decides what the second read tests.

use ipam::audit::{AnyFindingKind, FindingKind};

/// The object that a finding names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum About {
    /// The row that is its subject, which the library compares itself.
    Subject,
    /// Nothing that comes from a comparison of two lists.
    OneList,
    Address,
    Pod,
    Node,
    Namespace,
    Block,
    /// A pool, or the pools of a family.
    Pools,
}

impl About {
    /// Returns `None` for a kind that the library has added since, which a test prevents.
    pub fn of(kind: AnyFindingKind) -> Option<Self> {
        use AnyFindingKind::*;
        Some(match kind {
            Basic(kind) => Self::of_basic(kind),
            ServiceAddressUsed => Self::Address,
            TunnelMissing | OtherPlugin | NodeNotReady | NodeBorrows => Self::Node,
            NamespaceWithoutRoom => Self::Namespace,
            PoolContainsServices | NoPool | BlockSizeMismatch => Self::Pools,
            PoolsOverlap | PoolsShareBlocks => Self::Pools,
            AssignerUnknown => Self::OneList,
            _ => return None,
        })
    }

    fn of_basic(kind: FindingKind) -> Self {
        use FindingKind::*;
        match kind {
            HandleCount | HandleOrphan | HandleMissing | HalfDeleted => Self::Subject,
            AffinityPendingWithoutBlock | AffinityWithoutBlock | AffinityStale => Self::Subject,
            AffinityState | DuplicateAffinity => Self::Subject,
            BlockWithoutAffinity | BlockUnownedEmpty => Self::Subject,
            BadObject | OtherIpam => Self::OneList,
            UsedUnallocated | UsedUnreserved | UsedByOther | UsedTwice => Self::Address,
            TunnelUnreported | TunnelDuplicate | TunnelUnused => Self::Address,
            OutsidePools | NodeAddressUsed | ServiceGone => Self::Address,
            SandboxesLeft => Self::Pod,
            NodeNameUnknown | NodeWithoutRoom | TunnelWithoutRoom => Self::Node,
            StrictAffinityRequired => Self::Node,
            BlocksOverlap | BlockInvalid | ReservedAllocated => Self::Block,
            PoolContainsNodes | PoolUnusable => Self::Pools,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The compiler cannot check this, because the kinds may grow.
    #[test]
    fn the_second_read_knows_every_kind_of_finding() {
        let unknown = AnyFindingKind::all().filter(|kind| About::of(*kind).is_none());
        assert_eq!(Vec::from_iter(unknown), []);
    }
}
