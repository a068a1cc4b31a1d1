//! The kinds of problems, and what each kind means for the order and the grouping of problems.

use serde::{Deserialize, Serialize};

macro_rules! problem_kinds {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// The kind of the cause of a problem. Scripts may rely on its name, which never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum ProblemKind {
            $($(#[$doc])* #[serde(rename = $name)] $variant,)*
            /// An operator of another version has reported a kind that this version lacks.
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl ProblemKind {
            /// All kinds that this version reports.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name in JSON.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                    Self::Unknown => "unknown",
                }
            }
        }
    };
}

// The comment of each kind is also its meaning in `docs/reference/commands.md`.
problem_kinds! {
    // Addresses that are used twice, or may be.
    /// It is uncertain whether Calico's IPAM assigns the addresses of pods.
    AssignerUnknown = "assigner-unknown",
    /// Addresses are in use without an allocation.
    UsedUnallocated = "used-unallocated",
    /// Two enabled pools overlap, and have different block sizes.
    PoolsOverlap = "pools-overlap",
    /// Two enabled pools overlap, and have the same block size.
    PoolsShareBlocks = "pools-share-blocks",
    /// A pool contains blocks of another size.
    BlockSizeMismatch = "block-size-mismatch",
    /// A pool overlaps the network of the nodes.
    PoolContainsNodes = "pool-contains-nodes",
    /// A pool can assign the addresses of Services.
    PoolContainsServices = "pool-contains-services",
    /// A pod or tunnel uses the address of a node.
    NodeAddressUsed = "node-address-used",
    /// A pod or tunnel uses the address of a Service.
    ServiceAddressUsed = "service-address-used",
    /// A pod or tunnel uses an address that is allocated to another owner.
    SharedAddress = "shared-address",
    /// The address of a pod that bypasses IPAM is not reserved.
    UsedUnreserved = "used-unreserved",
    /// A block lies within another block.
    BlocksOverlap = "blocks-overlap",
    /// The route of a block covers the address of a node.
    BlockContainsNodes = "block-contains-nodes",
    /// A pool overlaps the range of Services or load balancers, and only their current addresses are
    /// reserved.
    PoolInServiceCidr = "pool-in-service-cidr",

    // Pools and their capacity.
    /// Pools have no free address.
    PoolFull = "pool-full",
    /// Less than a tenth of the addresses of some pools is free.
    PoolNearlyFull = "pool-nearly-full",
    /// The pools for load balancers have no free address.
    LoadBalancerPoolFull = "load-balancer-pool-full",
    /// A Service has no load balancer address, and no full pool explains that.
    ServiceWaits = "service-waits",
    /// No block is left, and strict affinity forbids borrowing.
    StrictAffinity = "strict-affinity",
    /// A node has reached its limit of blocks.
    BlockLimit = "block-limit",
    /// `autoAllocateBlocks` is false, so nodes claim no blocks.
    NoNewBlocks = "no-new-blocks",
    /// The only block of a Windows node is full.
    WindowsBlockFull = "windows-block-full",
    /// An IP family that pods need has no enabled pool.
    NoPool = "no-pool",
    /// No pool selects a node and a namespace.
    NoPoolSelects = "no-pool-selects",
    /// Pods request a pool that they cannot use.
    PoolNamedWrongly = "pool-named-wrongly",
    /// Windows nodes get no address without strict affinity.
    StrictAffinityRequired = "strict-affinity-required",
    /// IPAM refuses every request, whatever is free.
    RequestsRefused = "requests-refused",
    /// Only a few more pods get an address on some nodes.
    LowOnRoom = "low-on-room",
    /// Nodes borrow addresses, because no block is left for them.
    NodeBorrows = "node-borrows",
    /// Addresses in use belong to a pool that is being deleted.
    DeletingPool = "deleting-pool",
    /// Addresses in use belong to a disabled pool.
    DisabledPool = "disabled-pool",
    /// Addresses in use belong to no pool.
    OutsidePools = "outside-pools",
    /// A pool has invalid settings.
    PoolUnusable = "pool-unusable",
    /// An encapsulated pool states only one of `ipipMode` and `vxlanMode`.
    PoolLacksMode = "pool-lacks-mode",
    /// `maxBlocksPerHost` is set without `strictAffinity`.
    LimitWithoutStrictAffinity = "limit-without-strict-affinity",

    // Pods that wait although the pools have capacity.
    /// Calico's plugin rejects an annotation.
    InvalidAnnotation = "invalid-annotation",
    /// The node of a pod does not exist.
    NodeMissing = "node-missing",
    /// A pod requests an address that it cannot get.
    FixedAddress = "fixed-address",
    /// An earlier sandbox of a pod still holds its fixed address.
    OldSandbox = "old-sandbox",
    /// The address of a virtual machine is in no enabled pool.
    VmWithoutPool = "vm-without-pool",
    /// The handle of a virtual machine counts an address that was released.
    VmHandleLeft = "vm-handle-left",
    /// A pod's network setup fails, or is retried without progress.
    SandboxFails = "sandbox-fails",
    /// A pod's sandbox cannot be removed.
    SandboxNotRemoved = "sandbox-not-removed",
    /// Each failed sandbox of a pod keeps an address.
    SandboxesLeft = "sandboxes-left",
    /// The last attempt failed in IPAM, which has free addresses now.
    IpamErrorDespiteRoom = "ipam-error-despite-room",
    /// The plugin of a node reads the API group that Calico's migration has locked.
    ReadsLockedGroup = "reads-locked-group",
    /// The IPAM of a secondary network did not assign an address.
    OtherNetwork = "other-network",
    /// calico-node has not set up the node of a pod.
    WaitsForCalicoNode = "waits-for-calico-node",
    /// The node of a pod is not ready.
    WaitsForNode = "waits-for-node",
    /// A waiting pod gets its address from another IPAM.
    WaitsForOtherPlugin = "waits-for-other-plugin",
    /// A waiting pod already has its address.
    WaitsWithAddress = "waits-with-address",
    /// IPAM has free addresses for a pod, and no Event reports a network failure.
    WaitsElsewhere = "waits-elsewhere",
    /// Too little is known to say why a pod waits.
    WaitsUnexplained = "waits-unexplained",

    // Nodes and their tunnels.
    /// calico-node cannot start, because a Node that is not ready has the same address.
    NodeAddressTaken = "node-address-taken",
    /// The tunnel of a node gets no address.
    TunnelWithoutRoom = "tunnel-without-room",
    /// Pods use a VXLAN pool, but no pool provides tunnel addresses for their nodes.
    NoTunnelPool = "no-tunnel-pool",
    /// A node has an affinity for a block in which another node has pods.
    StaleAffinity = "stale-affinity",
    /// A node lacks its tunnel address.
    TunnelMissing = "tunnel-missing",
    /// A node holds a tunnel address that it does not use.
    TunnelLeft = "tunnel-left",
    /// Another CNI plugin seems to serve a node.
    OtherPlugin = "other-plugin",
    /// The allocations of pods refer to a node that does not exist.
    NodeNameUnknown = "node-name-unknown",
    /// A node is not ready, and keeps its addresses.
    NodeNotReady = "node-not-ready",

    // Leaks and inconsistent objects.
    /// Addresses are leaked.
    Leaks = "leaks",
    /// A Service no longer uses its allocated address.
    ServiceGone = "service-gone",
    /// An object cannot be decoded, or a reservation has an invalid entry.
    BadObject = "bad-object",
    /// A block has invalid content.
    BlockInvalid = "block-invalid",
    /// Handles or affinities do not match the blocks.
    Index = "index",
    /// Handles or affinities do not match the blocks, but must not be repaired.
    IndexKept = "index-kept",
    /// An empty block has no owner.
    EmptyBlock = "empty-block",

    // The datastore lock and the operator.
    /// The datastore is locked.
    Locked = "locked",
    /// The operator is not running.
    OperatorStopped = "operator-stopped",
    /// The operator is still the leader, although Kubernetes shows it as stopped.
    OperatorAdrift = "operator-adrift",
    /// The operator is paused.
    OperatorPaused = "operator-paused",
    /// The operator fails to release leaks that are due.
    OperatorReleasesFail = "operator-releases-fail",
    /// A setting of the operator takes effect only after a restart.
    OperatorNeedsRestart = "operator-needs-restart",
    /// A condition of the operator is abnormal.
    OperatorCondition = "operator-condition",
}

/// How the problems of a kind relate to other problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// IPAM can assign addresses that are in use, and any step that starts or restarts a pod may hand
    /// out such an address. These problems therefore come before all others, the lowest rank first.
    Protection { rank: u8 },
    /// calico-node cannot set up its node. The pods that wait for calico-node become a part of the
    /// problem with the lowest rank.
    BlocksCalicoNode { rank: u8 },
    /// The severity decides the position of the problem.
    Ordinary,
}

impl ProblemKind {
    /// Returns how the problems of this kind relate to other problems.
    pub(crate) fn role(self) -> Role {
        match self {
            Self::AssignerUnknown => Role::Protection { rank: 0 },
            Self::UsedUnallocated => Role::Protection { rank: 1 },
            Self::PoolsOverlap | Self::BlockSizeMismatch => Role::Protection { rank: 2 },
            Self::PoolContainsNodes => Role::Protection { rank: 3 },
            Self::PoolContainsServices => Role::Protection { rank: 4 },
            Self::NodeAddressUsed => Role::Protection { rank: 5 },
            Self::ServiceAddressUsed => Role::Protection { rank: 6 },
            Self::NodeAddressTaken => Role::BlocksCalicoNode { rank: 0 },
            Self::TunnelWithoutRoom => Role::BlocksCalicoNode { rank: 1 },
            Self::TunnelMissing => Role::BlocksCalicoNode { rank: 2 },
            Self::SharedAddress
            | Self::UsedUnreserved
            | Self::PoolsShareBlocks
            | Self::BlocksOverlap
            | Self::BlockContainsNodes
            | Self::PoolInServiceCidr
            | Self::PoolFull
            | Self::PoolNearlyFull
            | Self::LoadBalancerPoolFull
            | Self::ServiceWaits
            | Self::StrictAffinity
            | Self::BlockLimit
            | Self::NoNewBlocks
            | Self::WindowsBlockFull
            | Self::NoPool
            | Self::NoPoolSelects
            | Self::PoolNamedWrongly
            | Self::StrictAffinityRequired
            | Self::RequestsRefused
            | Self::LowOnRoom
            | Self::NodeBorrows
            | Self::DeletingPool
            | Self::DisabledPool
            | Self::OutsidePools
            | Self::PoolUnusable
            | Self::PoolLacksMode
            | Self::LimitWithoutStrictAffinity
            | Self::InvalidAnnotation
            | Self::NodeMissing
            | Self::FixedAddress
            | Self::OldSandbox
            | Self::VmWithoutPool
            | Self::VmHandleLeft
            | Self::SandboxFails
            | Self::SandboxNotRemoved
            | Self::SandboxesLeft
            | Self::IpamErrorDespiteRoom
            | Self::ReadsLockedGroup
            | Self::OtherNetwork
            | Self::WaitsForCalicoNode
            | Self::WaitsForNode
            | Self::WaitsForOtherPlugin
            | Self::WaitsWithAddress
            | Self::WaitsElsewhere
            | Self::WaitsUnexplained
            | Self::NoTunnelPool
            | Self::StaleAffinity
            | Self::TunnelLeft
            | Self::OtherPlugin
            | Self::NodeNameUnknown
            | Self::NodeNotReady
            | Self::Leaks
            | Self::ServiceGone
            | Self::BadObject
            | Self::BlockInvalid
            | Self::Index
            | Self::IndexKept
            | Self::EmptyBlock
            | Self::Locked
            | Self::OperatorStopped
            | Self::OperatorAdrift
            | Self::OperatorPaused
            | Self::OperatorReleasesFail
            | Self::OperatorNeedsRestart
            | Self::OperatorCondition
            | Self::Unknown => Role::Ordinary,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const RELEASED_NAMES: &str = "assigner-unknown bad-object block-contains-nodes block-invalid block-limit \
        block-size-mismatch blocks-overlap deleting-pool disabled-pool empty-block fixed-address \
        index index-kept invalid-annotation ipam-error-despite-room leaks \
        limit-without-strict-affinity load-balancer-pool-full locked low-on-room no-new-blocks \
        no-pool no-pool-selects node-address-taken node-address-used node-borrows node-missing \
        node-name-unknown node-not-ready old-sandbox operator-adrift operator-condition \
        operator-needs-restart operator-paused operator-releases-fail operator-stopped \
        other-network other-plugin outside-pools pool-contains-nodes pool-contains-services \
        pool-full pool-in-service-cidr pool-named-wrongly pool-nearly-full pool-unusable \
        reads-locked-group requests-refused sandbox-fails sandboxes-left service-address-used \
        service-gone shared-address strict-affinity strict-affinity-required tunnel-left \
        tunnel-missing tunnel-without-room used-unallocated used-unreserved vm-without-pool \
        waits-elsewhere waits-for-calico-node waits-for-node waits-for-other-plugin \
        waits-unexplained waits-with-address windows-block-full";

    #[test]
    fn every_released_name_is_read_and_written_unchanged() {
        for name in RELEASED_NAMES.split(' ') {
            let kind: ProblemKind = serde_json::from_value(json!(name)).expect("a kind");
            assert!(ProblemKind::ALL.contains(&kind), "{name}");
            assert_eq!(kind.as_str(), name);
            assert_eq!(json!(kind), json!(name));
        }
    }

    #[test]
    fn a_kind_of_a_later_version_is_read_as_unknown() {
        let kind: ProblemKind = serde_json::from_value(json!("not-invented-yet")).expect("a kind");
        assert_eq!(kind, ProblemKind::Unknown);
    }
}
