//! How the line of an area mentions a problem of that area.

use crate::ProblemKind;

/// What a line says about a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mention {
    /// The figures of the line already show the problem.
    InFigures,
    /// The line has this text. The cause of a shortage begins with the affected pods, and so does
    /// not say what is wrong.
    Text(&'static str),
    /// The line has the short cause of the problem.
    ShortCause,
}

impl ProblemKind {
    /// Returns what a line says about a problem of this kind.
    pub(super) fn mention(self) -> Mention {
        match self {
            Self::PoolFull
            | Self::PoolNearlyFull
            | Self::SharedAddress
            | Self::UsedUnallocated
            | Self::Leaks
            | Self::LowOnRoom
            | Self::OperatorStopped
            | Self::OperatorPaused
            | Self::OperatorReleasesFail => Mention::InFigures,
            Self::StrictAffinity => Mention::Text("a node cannot get a new block"),
            Self::BlockLimit => Mention::Text("a node has reached its block limit"),
            Self::NoNewBlocks => Mention::Text("automatic block allocation is off"),
            Self::WindowsBlockFull => Mention::Text("a Windows node's only block is full"),
            Self::NoPool => Mention::Text("an IP family that pods need has no pool"),
            Self::NoPoolSelects => Mention::Text("a node or namespace has no matching pool"),
            Self::PoolNamedWrongly => Mention::Text("pods request a pool that they cannot use"),
            Self::StrictAffinityRequired => Mention::Text("Windows nodes need strict affinity"),
            Self::RequestsRefused => Mention::Text("IPAM rejects address requests"),
            Self::AssignerUnknown
            | Self::PoolsOverlap
            | Self::PoolsShareBlocks
            | Self::BlockSizeMismatch
            | Self::PoolContainsNodes
            | Self::PoolContainsServices
            | Self::NodeAddressUsed
            | Self::ServiceAddressUsed
            | Self::UsedUnreserved
            | Self::BlocksOverlap
            | Self::BlockContainsNodes
            | Self::PoolInServiceCidr
            | Self::LoadBalancerPoolFull
            | Self::ServiceWaits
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
            | Self::NodeAddressTaken
            | Self::TunnelWithoutRoom
            | Self::NoTunnelPool
            | Self::StaleAffinity
            | Self::TunnelMissing
            | Self::TunnelLeft
            | Self::OtherPlugin
            | Self::NodeNameUnknown
            | Self::NodeNotReady
            | Self::ServiceGone
            | Self::BadObject
            | Self::BlockInvalid
            | Self::Index
            | Self::IndexKept
            | Self::EmptyBlock
            | Self::Locked
            | Self::OperatorAdrift
            | Self::OperatorNeedsRestart
            | Self::OperatorCondition
            | Self::Unknown => Mention::ShortCause,
        }
    }
}
