//! Decides whether an empty block may be released.
//!
//! The planner of the operator and `ipamctl release --empty-blocks` both use these rules. The
//! operator waits where a departure is suspect; `ipamctl` keeps such blocks.

use std::fmt;

use chrono::TimeDelta;
use ipam::assign::MIN_CLAIM_AGE;
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{CachedBlock, Slot, Trust};
use ipam_accounting::judge::node_of_pod;
use ipam_accounting::schedule::{GracePeriods, NodeState, departed};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipnet::IpNet;

use crate::departures::mass_departure;
use crate::opt_outs::ActiveOptOuts;
use crate::release_rules::{Obstacle, ReleaseRules};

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

/// A block without allocations whose Node does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EmptyBlock {
    /// The block.
    pub cidr: IpNet,
    /// The node that owns it.
    pub node: String,
    /// Sequence number at which the block was judged.
    pub seq: i64,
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
                seq: block.seq,
                kept: kept.or_else(|| just_claimed(block, cache.time())),
            });
        }
    }
    blocks.sort_by_key(|block| block.cidr);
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
