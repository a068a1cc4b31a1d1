//! Decides whether an empty block may be released, or an affinity that a release has left behind.
//!
//! The planner of the operator and `ipamctl release --empty-blocks` both use these rules. The
//! operator waits where a departure is suspect; `ipamctl` keeps such blocks.

use std::fmt;

use chrono::TimeDelta;
use ipam::affinity::{AffinityRelease, ReleaseConditions};
use ipam::assign::MIN_CLAIM_AGE;
use ipam::{BlockCidr, Revision};
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{AffinityRow, BlockOwner, CachedBlock, RowState, Slot, Trust};
use ipam_accounting::judge::node_of_pod;
use ipam_accounting::schedule::{GracePeriods, NodeState, departed};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipnet::IpNet;

use crate::adoption::is_lost_in_use;
use crate::departures::mass_departure;
use crate::opt_outs::ActiveOptOuts;
use crate::release_rules::{Obstacle, ReleaseRules};

/// The observed state of a block or affinity that is to be released. The release is refused if this
/// state has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observed {
    /// The block is empty.
    EmptyBlock {
        /// Sequence number of the block.
        seq: i64,
    },
    /// The node has an affinity for the block, but the block does not exist or has another owner.
    RowOnly {
        /// Revision of the affinity.
        revision: Box<str>,
    },
}

impl Observed {
    /// Returns the sequence number of the block, or 0 if there is no block.
    pub fn seq(&self) -> i64 {
        match self {
            Self::EmptyBlock { seq } => *seq,
            Self::RowOnly { .. } => 0,
        }
    }

    /// Returns the conditions under which the library releases exactly this state.
    pub fn conditions(&self) -> ReleaseConditions {
        let (seq, row) = match self {
            Self::EmptyBlock { seq } => (Some(*seq), None),
            Self::RowOnly { revision } => (None, Some(Revision(revision.as_ref().into()))),
        };
        ReleaseConditions {
            must_be_empty: true,
            seq,
            row,
        }
    }

    /// Returns whether a release with these [conditions](Self::conditions) has removed the object.
    pub fn is_removed_by(&self, done: AffinityRelease) -> bool {
        match done {
            AffinityRelease::Block | AffinityRelease::Ownership | AffinityRelease::Row => true,
            AffinityRelease::NotOurs => matches!(self, Self::RowOnly { .. }),
            AffinityRelease::Nothing => false,
        }
    }
}

/// What keeps a block with its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// The block has an allocation.
    Allocated,
    /// The block has a released address that was not freed yet.
    Cooling,
    /// A pod or node reports an address of the block.
    Reported,
    /// An undecodable object may refer to the block or its node.
    Quarantine,
    /// Something of the node is opted out.
    OptedOut,
    /// An address of the node is or may be in use, so the machine may still run.
    NodeOccupied,
    /// The plugin may know an existing node by this name.
    OtherName,
    /// Pods may be missing, and with them the addresses that they report.
    PodsUnknown,
    /// The block may belong to a node that is about to register. It is old enough at this time.
    JustClaimed(Time),
    /// The node is one of so many that are missing.
    MassDeparture(usize),
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allocated => f.write_str("an address of the block is allocated"),
            Self::Cooling => {
                f.write_str("a released address of the block is cooling, or not freed yet")
            }
            Self::Reported => f.write_str("a pod or node uses an address of the block"),
            Self::Quarantine => {
                f.write_str("an object that cannot be decoded may refer to the block or its node")
            }
            Self::OptedOut => f.write_str(
                "the node, or one of its blocks or addresses, is excluded from releases",
            ),
            Self::NodeOccupied => f.write_str("an address of the node is or may be in use"),
            Self::OtherName => {
                f.write_str("the plugin may know an existing node by the name of this node")
            }
            Self::PodsUnknown => f.write_str("not all pods are known, and one may use the block"),
            Self::JustClaimed(until) => write!(
                f,
                "the block was just claimed, and can be released from {} UTC",
                until.format("%H:%M:%S")
            ),
            Self::MassDeparture(nodes) => write!(
                f,
                "the node is one of {nodes} that are missing, which may be a mistake"
            ),
        }
    }
}

/// Returns what keeps a block, whatever the state of its node is.
pub fn obstacle(cache: &Inventory, block: &CachedBlock) -> Option<Kept> {
    if !block.is_empty() {
        Some(content(block))
    } else if cache.needs_block(block) {
        Some(Kept::Reported)
    } else {
        cache.holds.block(block.cidr).then_some(Kept::Quarantine)
    }
}

/// Returns the affinities of a node for blocks that do not exist, or that it does not own.
pub fn affinities_without_block(
    cache: &Inventory,
    node: NodeId,
) -> impl Iterator<Item = (IpNet, &AffinityRow)> {
    let is_owner = move |cidr: IpNet| {
        let block = cache.block_of(cidr);
        block.is_some_and(|(_, block)| block.owner == BlockOwner::Host(node))
    };
    cache.rows(node).filter(move |(cidr, _)| !is_owner(*cidr))
}

/// Returns what keeps the affinity of a node that does not own the block, whatever the state of
/// that node is.
pub fn obstacle_of_affinity(cache: &Inventory, cidr: IpNet) -> Option<Kept> {
    let is_needed = match cache.block_of(cidr) {
        // An empty block without an owner is deleted together with the affinity.
        Some((_, block)) => block.owner == BlockOwner::Nobody && cache.needs_block(block),
        // Adoption reads the owner and the size of a lost block from its affinity.
        None => BlockCidr::new(cidr).is_ok_and(|cidr| is_lost_in_use(cache, cidr)),
    };
    if is_needed {
        Some(Kept::Reported)
    } else {
        cache.holds.block(cidr).then_some(Kept::Quarantine)
    }
}

/// Returns whether a node keeps all its blocks and affinities, because it is being migrated, or
/// because an object that concerns it cannot be decoded.
pub fn keeps_all_blocks(cache: &Inventory, name: &str) -> bool {
    if !cache.has_node(name) {
        return cache.holds.node(name);
    }
    let facts = cache.node_id(name).and_then(|node| cache.node_facts(node));
    facts.is_none_or(|facts| facts.migrating)
}

/// Returns what a block contains that is not empty.
fn content(block: &CachedBlock) -> Kept {
    let is_reserved = |slot: &Slot| slot.class() == OwnerClass::Windows;
    if block.slots.iter().all(is_reserved) {
        Kept::Cooling
    } else {
        Kept::Allocated
    }
}

/// Returns the time from which a block is old enough for a release; `None` if it always is.
pub fn old_enough_at(block: &CachedBlock) -> Option<Time> {
    block.claim_time?.checked_add_signed(MIN_CLAIM_AGE)
}

/// A block without allocations whose Node does not exist, or what is left of such a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmptyBlock {
    /// The block.
    pub cidr: IpNet,
    /// The node that owns it.
    pub node: String,
    /// State in which the block was judged.
    pub observed: Observed,
    /// What keeps the block; `None` if it may be released.
    pub kept: Option<Kept>,
}

/// The blocks without allocations of deleted nodes, ordered by CIDR.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EmptyBlocks(pub Vec<EmptyBlock>);

impl EmptyBlocks {
    /// Returns the blocks that `ipamctl release --empty-blocks` releases.
    pub fn releasable(&self) -> impl Iterator<Item = &EmptyBlock> {
        self.0.iter().filter(|block| block.kept.is_none())
    }

    /// Returns the number of missing nodes if a mass departure forbids the release of a block.
    pub fn mass_departure(&self) -> Option<usize> {
        self.0.iter().find_map(|block| match block.kept {
            Some(Kept::MassDeparture(nodes)) => Some(nodes),
            _ => None,
        })
    }
}

/// Judges the blocks without allocations of all deleted nodes, at the time of the cache. While that
/// time is unknown, no block with a claim time counts as old enough.
///
/// The caller checks that the IPAM configuration is valid.
pub fn of_deleted_nodes(cache: &Inventory, opt_outs: ActiveOptOuts<'_>) -> EmptyBlocks {
    let mut blocks = with_marked_affinities(cache, opt_outs);
    blocks
        .0
        .retain(|block| matches!(block.observed, Observed::EmptyBlock { .. }));
    blocks
}

/// Works like [`of_deleted_nodes`], but also judges the affinities that interrupted releases have
/// left of their blocks.
pub fn with_marked_affinities(cache: &Inventory, opt_outs: ActiveOptOuts<'_>) -> EmptyBlocks {
    let rules = ReleaseRules::new(cache, opt_outs, TimeDelta::zero());
    let knows_pods = cache.completeness().pods == Trust::Full && !cache.empty_kinds().pods;
    let together = mass_departure(cache).len();
    let of_cluster = if !knows_pods {
        Some(Kept::PodsUnknown)
    } else {
        (together > 0).then_some(Kept::MassDeparture(together))
    };
    let mut blocks = Vec::new();
    for node in cache.concerned_nodes() {
        if !cache.node(node).is_absent() {
            continue;
        }
        let of_node = obstacle_of_node(cache, &rules, node);
        for (cidr, id) in cache.owned_blocks(node) {
            let Some(block) = cache.block(id) else {
                continue;
            };
            let of_block = obstacle(cache, block);
            if of_block == Some(Kept::Allocated) {
                continue;
            }
            // What ends by itself comes last, so that nobody waits for it in vain.
            let kept = of_node.or(of_block).or(of_cluster);
            blocks.push(EmptyBlock {
                cidr,
                node: cache.node_text(node).into(),
                observed: Observed::EmptyBlock { seq: block.seq },
                kept: kept.or_else(|| just_claimed(block, cache.time())),
            });
        }
        let marked = affinities_without_block(cache, node)
            .filter(|(_, row)| row.state == RowState::PendingDeletion);
        blocks.extend(marked.map(|(cidr, row)| EmptyBlock {
            cidr,
            node: cache.node_text(node).into(),
            observed: Observed::RowOnly {
                revision: row.revision.clone(),
            },
            kept: of_node.or(obstacle_of_affinity(cache, cidr)).or(of_cluster),
        }));
    }
    blocks.sort_by(|a, b| (a.cidr, &a.node).cmp(&(b.cidr, &b.node)));
    EmptyBlocks(blocks)
}

/// Returns what keeps all blocks of a deleted node.
fn obstacle_of_node(cache: &Inventory, rules: &ReleaseRules<'_>, node: NodeId) -> Option<Kept> {
    match rules.protection(node) {
        Some(Obstacle::NodeInQuarantine) => return Some(Kept::Quarantine),
        Some(_) => return Some(Kept::OptedOut),
        None => {}
    }
    let mut members = Vec::new();
    for (_, block, slot) in cache.allocations_of(node) {
        let elsewhere = node_of_pod(&cache.allocation(block, slot), cache);
        if elsewhere.is_some() {
            return Some(Kept::OtherName);
        }
        members.push(cache.member(block, slot, Time::UNIX_EPOCH));
    }
    // Grace periods do not apply, because a user has decided.
    let state = departed(members, &GracePeriods::default(), Time::UNIX_EPOCH);
    (state == NodeState::Occupied).then_some(Kept::NodeOccupied)
}

fn just_claimed(block: &CachedBlock, now: Option<Time>) -> Option<Kept> {
    let until = old_enough_at(block)?;
    now.is_none_or(|now| now < until)
        .then_some(Kept::JustClaimed(until))
}
