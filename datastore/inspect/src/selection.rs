//! The kinds of objects that a read of a whole cluster lists.

/// A set of kinds. The IPAM configuration, the cluster information and the configuration of
/// Calico's controllers are single objects, and are always read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kinds(u16);

/// Services, also if no block has an address of one.
pub const EVERY_SERVICE: Kinds = Kinds(1 << 10).with(Kinds::SERVICES);

impl Kinds {
    /// Only what is always read.
    pub const NONE: Self = Self(0);
    /// Blocks.
    pub const BLOCKS: Self = Self(1);
    /// Block affinities.
    pub const AFFINITIES: Self = Self(1 << 1);
    /// Handles.
    pub const HANDLES: Self = Self(1 << 2);
    /// Pools.
    pub const POOLS: Self = Self(1 << 3);
    /// Reservations.
    pub const RESERVATIONS: Self = Self(1 << 4);
    /// Pods. Without them no verdict is certain, because a pod may report any address.
    pub const PODS: Self = Self(1 << 5);
    /// Nodes.
    pub const NODES: Self = Self(1 << 6);
    /// Namespaces.
    pub const NAMESPACES: Self = Self(1 << 7);
    /// Virtual machines and their instances.
    pub const VMS: Self = Self(1 << 8);
    /// Services, which are listed only if a block has an address of one.
    pub const SERVICES: Self = Self(1 << 9);
    /// All kinds.
    pub const ALL: Self = Self((1 << 10) - 1);
    /// All that verdicts, the states of leaks and opt-outs depend on.
    pub const VERDICTS: Self = Self::ALL.without(Self::HANDLES);

    /// Adds kinds.
    #[must_use]
    pub const fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// Removes kinds.
    #[must_use]
    pub const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// Returns whether the set contains all of these kinds.
    pub const fn has(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// Returns whether the set contains the kind of this name.
    pub(crate) fn selects(self, kind: &str) -> bool {
        self.has(match kind {
            "IPAMBlock" => Self::BLOCKS,
            "BlockAffinity" => Self::AFFINITIES,
            "IPAMHandle" => Self::HANDLES,
            "IPPool" => Self::POOLS,
            "IPReservation" => Self::RESERVATIONS,
            "Pod" => Self::PODS,
            "Node" => Self::NODES,
            "Namespace" => Self::NAMESPACES,
            "VirtualMachine" | "VirtualMachineInstance" => Self::VMS,
            "Service" => Self::SERVICES,
            _ => Self::NONE,
        })
    }
}
