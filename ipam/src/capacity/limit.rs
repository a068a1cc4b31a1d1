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

impl Limit {
    /// Returns the name, the reason and the remedy.
    fn texts(self) -> [&'static str; 3] {
        match self {
            Self::PoolFull => [
                "pool-full",
                "its pools have no more free addresses",
                "run `ipamctl check --only leaked` to find addresses that can be released, or add \
                 a pool",
            ],
            Self::NoFreeBlock => [
                "no-free-block",
                "its pools have no more blocks to claim",
                "add a pool, or run `ipamctl top nodes` to see which nodes hold the free addresses",
            ],
            Self::BlockLimit => [
                "block-limit",
                "at its limit of blocks, a node neither claims nor borrows",
                "run `ipamctl check --only leaked` to find addresses that can be released, move to \
                 a pool with larger blocks, or raise the limit with `ipamctl configure \
                 --max-blocks-per-host`, which requires strict affinity",
            ],
            Self::StrictAffinity => [
                "strict-affinity",
                "its pools have no more blocks to claim, and strict affinity forbids borrowing the \
                 free addresses of others",
                "add a pool, or run `ipamctl top nodes` to see which nodes have free addresses that \
                 only they can use",
            ],
            Self::NoNewBlocks => [
                "no-new-blocks",
                "autoAllocateBlocks is false, so it claims no block",
                "set autoAllocateBlocks to true in the IPAM configuration",
            ],
            Self::Selector => [
                "selector",
                "no other pool with free addresses selects the node and the namespace",
                "add a pool that selects them, or compare their labels with the selectors of the \
                 pools",
            ],
            Self::Reservation => [
                "reservation",
                "most of the addresses that its pools have left are reserved",
                "add a pool, or shrink the IPReservations if nothing outside the cluster uses their \
                 addresses",
            ],
            Self::NoPool => [
                "no-pool",
                "no enabled pool serves it",
                "run `ipamctl show` to see which pools are enabled, and enable or add one",
            ],
            Self::Configuration => [
                "configuration",
                "the IPAM configuration refuses its requests",
                "correct the IPAM configuration with `ipamctl configure`",
            ],
            Self::Undecodable => [
                "undecodable",
                "an object that cannot be decoded keeps it from claiming blocks",
                "run `ipamctl check --only findings` to see which object is damaged",
            ],
        }
    }

    /// Returns the name of the limit in outputs, such as `pool-full`.
    pub fn as_str(self) -> &'static str {
        self.texts()[0]
    }

    /// Returns a clause about a node that explains the limit.
    pub fn reason(self) -> &'static str {
        self.texts()[1]
    }

    /// Returns what gives the node more room, as a clause.
    pub fn remedy(self) -> &'static str {
        self.texts()[2]
    }
}
