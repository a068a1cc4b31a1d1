//! Stored objects other than blocks, as plain types.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use ipam_accounting::set::AddrSet;
use ipnet::IpNet;

use crate::block::Block;
pub use crate::compat::model::*;
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::row::Kind;

/// State of an affinity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AffinityState {
    /// Empty, as old Calico versions wrote it. Equivalent to confirmed.
    Old,
    /// The claim has begun. Until it is confirmed, the affinity counts neither for ownership nor
    /// for routing.
    Pending,
    /// The owner has the block.
    Confirmed,
    /// The affinity is being released.
    PendingDeletion,
}

impl AffinityState {
    /// Returns whether the owner has the block, so that nodes route to it.
    pub fn is_confirmed(self) -> bool {
        matches!(self, Self::Confirmed | Self::Old)
    }

    /// Returns the name of the state in stored objects.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Old => "",
            Self::Pending => "pending",
            Self::Confirmed => "confirmed",
            Self::PendingDeletion => "pendingDeletion",
        }
    }
}

/// An affinity. The owner and the CIDR of the block are the key of its row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Affinity {
    /// State of the claim.
    pub state: AffinityState,
    /// Whether the row carries all three labels with correct values, so that lists by owner include
    /// it.
    pub indexed: bool,
}

/// A handle with the number of its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Handle {
    /// Id exactly as the creator of the handle wrote it.
    pub id: String,
    /// Number of addresses per block. An index only: the blocks are the source of truth.
    pub blocks: BTreeMap<BlockCidr, i64>,
}

/// The condition `Allocatable` of a pool, which the pool controller maintains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allocatable {
    /// `Allocatable=True`.
    True,
    /// `Allocatable=False`.
    False,
    /// The condition is missing or `Unknown`.
    Unstated,
}

/// An address pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool {
    /// CIDR of the pool, or the stored text if it cannot be parsed.
    pub cidr: Result<IpNet, String>,
    /// Prefix length of the blocks, with the default applied.
    pub block_size: u8,
    /// Selector of the nodes that may use the pool.
    pub node_selector: String,
    /// Selector of the namespaces that may use the pool; empty selects all.
    pub namespace_selector: String,
    /// Allowed uses, with the defaults applied.
    pub allowed_uses: Vec<String>,
    /// Whether only requests that name the pool may use it.
    pub manual: bool,
    /// Whether an administrator has disabled the pool.
    pub disabled: bool,
    /// Whether the pool has a deletion timestamp.
    pub deleting: bool,
    /// Whether the pool controller permits allocations.
    pub allocatable: Allocatable,
}

impl Pool {
    /// Returns whether the pool has addresses for a [`Use`](crate::Use), or for a use of this name.
    pub fn allows(&self, intended_use: impl AsRef<str>) -> bool {
        self.allowed_uses
            .iter()
            .any(|name| name == intended_use.as_ref())
    }
}

/// The part of a node that the library reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// Labels that node selectors match: those of the node object, and those that Calico stores in
    /// an annotation. The labels of the object take precedence.
    pub labels: crate::selector::Labels,
}

/// Addresses that are never assigned automatically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reservation {
    /// Addresses and CIDRs as stored.
    pub entries: Vec<String>,
}

impl Reservation {
    /// Returns the reserved addresses. Entries that cannot be parsed are ignored.
    pub fn set(&self) -> AddrSet {
        ipam_accounting::reserved::reserved_set(self.entries.iter().map(String::as_str))
    }
}

/// The IPAM configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Whether nodes may assign addresses only from their own blocks, without borrowing.
    pub strict_affinity: bool,
    /// Whether nodes may claim new blocks automatically.
    pub auto_allocate_blocks: bool,
    /// Maximum number of blocks per node; 0 means the default of 20.
    pub max_blocks_per_host: u32,
    /// Whether virtual machines keep their addresses.
    pub vm_address_persistence: bool,
    /// Cooldown of released addresses in seconds, from 0 to 1200.
    pub cooldown_seconds: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            strict_affinity: false,
            auto_allocate_blocks: true,
            max_blocks_per_host: 0,
            vm_address_persistence: true,
            cooldown_seconds: 0,
        }
    }
}

impl Config {
    /// Returns the cooldown of released addresses.
    pub fn cooldown(&self) -> TimeDelta {
        TimeDelta::seconds(self.cooldown_seconds.into())
    }

    /// Returns the number of blocks from which a node claims no further one.
    pub fn block_limit(&self) -> u32 {
        match self.max_blocks_per_host {
            0 => crate::assign::DEFAULT_MAX_BLOCKS,
            limit => limit,
        }
    }

    /// Checks the value ranges and the combinations of fields.
    ///
    /// # Errors
    /// A message that names the invalid fields.
    pub fn validate(&self) -> Result<(), String> {
        if !self.strict_affinity && !self.auto_allocate_blocks {
            return Err(
                "strictAffinity and autoAllocateBlocks must not both be false: nothing \
                        could ever be allocated"
                    .into(),
            );
        }
        if self.max_blocks_per_host > 0 && !self.strict_affinity {
            return Err(format!(
                "maxBlocksPerHost {} requires strictAffinity true",
                self.max_blocks_per_host
            ));
        }
        if self.cooldown_seconds > 1200 {
            return Err(format!(
                "ipCooldownSeconds {} is more than 1200",
                self.cooldown_seconds
            ));
        }
        Ok(())
    }

    /// Does the same as [`Self::validate`], but accepts a limit of blocks without strict affinity.
    /// Calico's client refuses to store that, but assigns under it once it is stored.
    ///
    /// # Errors
    /// A message that names the invalid fields.
    pub fn validate_stored(&self) -> Result<(), String> {
        let without_limit = Self {
            max_blocks_per_host: 0,
            ..*self
        };
        without_limit.validate()
    }

    pub(crate) fn require_valid(&self, accepts_any_limit: bool) -> Result<(), crate::Error> {
        let checked = if accepts_any_limit {
            self.validate_stored()
        } else {
            self.validate()
        };
        checked.map_err(crate::Error::InvalidConfig)
    }
}

/// The part of the cluster information that the library reads.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ClusterInfo {
    /// Unique id of the cluster.
    pub guid: String,
    /// Value of `datastoreReady`; `None` means ready.
    pub ready: Option<bool>,
}

macro_rules! kind {
    ($(#[$doc:meta])* $name:ident, $text:literal, $key:ty, $value:ty, $select:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {}

        impl Kind for $name {
            type Key = $key;
            type Value = $value;
            type Select = $select;
            const NAME: &'static str = $text;
        }
    };
}
kind!(/// Blocks by CIDR.
    BlockKind, "IPAMBlock", BlockCidr, Block, ());
kind!(/// Affinities by owner and CIDR.
    AffinityKind, "BlockAffinity", (Owner, BlockCidr), Affinity, AffinitySelection);
kind!(/// Handles by sanitised id.
    HandleKind, "IPAMHandle", HandleId, Handle, ());
kind!(/// Pools by name.
    PoolKind, "IPPool", String, Pool, ());
kind!(/// Reservations by name.
    ReservationKind, "IPReservation", String, Reservation, ());
kind!(/// Nodes by name; never written by us.
    NodeKind, "Node", String, Node, ());
kind!(/// The one configuration.
    ConfigKind, "IPAMConfig", (), Config, ());
kind!(/// The one cluster information.
    ClusterKind, "ClusterInformation", (), ClusterInfo, ());

/// Filter for lists of affinities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AffinitySelection {
    /// All affinities.
    #[default]
    All,
    /// The [indexed](Affinity::indexed) affinities of an owner.
    Of(Owner),
    /// The affinities of all owners that are not [indexed](Affinity::indexed).
    NotIndexed,
}

impl AffinitySelection {
    /// Returns whether the filter selects an affinity.
    pub fn selects(&self, key: &(Owner, BlockCidr), value: &Affinity) -> bool {
        match self {
            AffinitySelection::All => true,
            AffinitySelection::Of(owner) => value.indexed && key.0 == *owner,
            AffinitySelection::NotIndexed => !value.indexed,
        }
    }
}

impl crate::store::Row<AffinityKind> {
    /// Returns the owner that the affinity names.
    pub(crate) fn owner(&self) -> &Owner {
        &self.key.0
    }

    /// Returns the block that the affinity names.
    pub(crate) fn cidr(&self) -> BlockCidr {
        self.key.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_and_rules() {
        let ok = Config::default();
        assert_eq!(
            (
                ok.strict_affinity,
                ok.auto_allocate_blocks,
                ok.max_blocks_per_host,
                ok.vm_address_persistence,
                ok.cooldown_seconds
            ),
            (false, true, 0, true, 0)
        );
        assert_eq!(ok.validate(), Ok(()));
        let off = Config {
            auto_allocate_blocks: false,
            ..ok.clone()
        };
        assert!(
            off.validate()
                .is_err_and(|e| e.contains("strictAffinity") && e.contains("autoAllocateBlocks"))
        );
        assert_eq!(
            Config {
                strict_affinity: true,
                ..off
            }
            .validate(),
            Ok(())
        );
        let limited = Config {
            max_blocks_per_host: 2,
            ..ok.clone()
        };
        assert!(
            limited
                .validate()
                .is_err_and(|e| e.contains("maxBlocksPerHost"))
        );
        assert_eq!(
            Config {
                strict_affinity: true,
                ..limited
            }
            .validate(),
            Ok(())
        );
        assert_eq!(
            Config {
                cooldown_seconds: 1200,
                ..ok.clone()
            }
            .validate(),
            Ok(())
        );
        assert!(
            Config {
                cooldown_seconds: 1201,
                ..ok
            }
            .validate()
            .is_err()
        );
    }
}
