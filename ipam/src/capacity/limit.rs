//! What ends the growth of a node, and what can be done about it.

/// Reason and remedy of [`Limit::BlockLimit`] on Windows, where no setting of IPAM raises the limit.
pub(super) const SINGLE_BLOCK_REASON: &str = "a Windows node gets only one block, because its CNI \
    configuration sets windows_use_single_network";
pub(super) const SINGLE_BLOCK_REMEDY: &str = "run `ipamctl check --only leaked` to find addresses \
    that can be released, or run fewer pods on the node, or give it a larger block: drain the node, \
    add a pool with larger blocks, and exclude the node from its present pools with their \
    nodeSelector";

/// What keeps a node from getting more addresses than its room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Limit {
    /// The node can use all free addresses of its pools.
    PoolFull,
    /// No block is left to claim: the node borrows, or runs Windows and cannot.
    NoFreeBlock,
    /// The node reaches its number of blocks, at which it does not borrow either.
    BlockLimit,
    /// Blocks of others have free addresses that the node must not borrow.
    StrictAffinity,
    /// `autoAllocateBlocks` is false.
    NoNewBlocks,
    /// Other pools would have addresses if their selectors matched.
    Selector,
    /// Most of the addresses that are left are reserved.
    Reservation,
    /// No enabled pool serves the request.
    NoPool,
    /// The IPAM configuration refuses the request.
    Configuration,
    /// An object that assignments need cannot be decoded.
    Undecodable,
}

/// What outputs say about a limit.
struct LimitTexts {
    name: &'static str,
    reason: &'static str,
    remedy: &'static str,
}

impl Limit {
    fn texts(self) -> LimitTexts {
        match self {
            Self::PoolFull => LimitTexts {
                name: "pool-full",
                reason: "its pools have no more free addresses",
                remedy: "run `ipamctl check --only leaked` to find addresses that can be \
                         released, or add a pool",
            },
            Self::NoFreeBlock => LimitTexts {
                name: "no-free-block",
                reason: "its pools have no more blocks to claim",
                remedy: "add a pool, or run `ipamctl top nodes` to see which nodes hold the free \
                         addresses",
            },
            Self::BlockLimit => LimitTexts {
                name: "block-limit",
                reason: "at its limit of blocks, a node neither claims nor borrows",
                remedy: "run `ipamctl check --only leaked` to find addresses that can be \
                         released, move to a pool with larger blocks, or raise the limit with \
                         `ipamctl configure --max-blocks-per-host NUMBER`, which requires strict \
                         affinity",
            },
            Self::StrictAffinity => LimitTexts {
                name: "strict-affinity",
                reason: "its pools have no more blocks to claim, and strict affinity forbids \
                         borrowing the free addresses of others",
                remedy: "add a pool, or run `ipamctl top nodes` to see which nodes have free \
                         addresses that only they can use",
            },
            Self::NoNewBlocks => LimitTexts {
                name: "no-new-blocks",
                reason: "autoAllocateBlocks is false, so it claims no block",
                remedy: "set autoAllocateBlocks to true in the IPAM configuration",
            },
            Self::Selector => LimitTexts {
                name: "selector",
                reason: "no other pool with free addresses selects the node and the namespace",
                remedy: "add a pool that selects them, or compare their labels with the selectors \
                         of the pools",
            },
            Self::Reservation => LimitTexts {
                name: "reservation",
                reason: "most of the addresses that its pools have left are reserved",
                remedy: "add a pool, or shrink the IPReservations if nothing outside the cluster \
                         uses their addresses",
            },
            Self::NoPool => LimitTexts {
                name: "no-pool",
                reason: "no enabled pool serves it",
                remedy: "run `ipamctl show` to see which pools are enabled, and enable or add one",
            },
            Self::Configuration => LimitTexts {
                name: "configuration",
                reason: "the IPAM configuration refuses its requests",
                remedy: "correct the IPAM configuration: see `ipamctl configure --help`",
            },
            Self::Undecodable => LimitTexts {
                name: "undecodable",
                reason: "an object that cannot be decoded keeps it from claiming blocks",
                remedy: "run `ipamctl check --only findings` to see which object is damaged",
            },
        }
    }

    /// Returns the name of the limit in outputs, such as `pool-full`.
    pub fn as_str(self) -> &'static str {
        self.texts().name
    }

    /// Returns a clause about a node that explains the limit.
    pub fn reason(self) -> &'static str {
        self.texts().reason
    }

    /// Returns what gives the node more room, as a clause.
    pub fn remedy(self) -> &'static str {
        self.texts().remedy
    }
}
