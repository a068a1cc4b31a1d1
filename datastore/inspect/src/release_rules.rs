//! Decides whether leaked addresses may be released.
//!
//! The planner of the operator and every command of `ipamctl` that releases an address, or tells a
//! user or another program to release it, use this decision. They differ only in what they do with
//! an open one: the operator waits, and a user need not.
//!
//! The decision builds on `Inventory::unit_state_among`. A node that is not ready keeps its leaks,
//! by `keeps_leaks` and `unready_node`. In the operator, `Ledger::see_leak` suspends their wait,
//! and `plan::aliases` follows other names of the node.

mod rivals;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{AllocRef, CachedBlock, Slot};
use ipam_accounting::schedule::{GracePeriods, HeldBy, Member, ReleaseState, Wait};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipnet::IpNet;

use self::rivals::DecisiveRivals;
pub use self::state::AnyLeakState;
use crate::opt_outs::ActiveOptOuts;

/// What keeps a leaked address, however long one waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Something keeps the handle or pod sandbox.
    Unit(HeldBy),
    /// This node is not ready, so containers on it may still use the address.
    NodeNotReady(NodeId),
    /// The address is released with a departed node that an undecodable object may refer to.
    NodeInQuarantine,
    /// The address is released with a departed node of which something is opted out.
    NodeOptedOut,
    /// The address is released after this address of the same node, which is not leaked.
    NodeOccupied(IpAddr),
    /// Another block has the address as a tunnel address, which is released first.
    TunnelInOtherBlock,
    /// The write would also free an address of this block that is in use.
    FreesUsed(IpNet),
}

impl Obstacle {
    /// Returns the reason as text for people.
    pub fn reason(self) -> String {
        self.to_string()
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unit(by) => f.write_str(by.reason()),
            Self::NodeNotReady(_) => f.write_str(
                "its node is not ready, so its containers may still run; repair the node or, if \
                 the machine is off, taint it as out of service or delete the Node",
            ),
            Self::NodeInQuarantine => {
                f.write_str("an object that cannot be decoded may refer to its node")
            }
            Self::NodeOptedOut => f.write_str(
                "its node, or another address or a block of its node, is excluded from releases",
            ),
            Self::NodeOccupied(ip) => write!(
                f,
                "{ip} of the same node is or may be in use, and tunnel addresses are released last"
            ),
            Self::TunnelInOtherBlock => f.write_str(
                "the address, or another address of the same handle, is also allocated in another \
                 block, with a tunnel address that must be released first",
            ),
            Self::FreesUsed(block) => write!(
                f,
                "the release would also free another address of block {block} that is in use"
            ),
        }
    }
}

/// Returns the node on which the containers of an allocation run: the one that it records, or the
/// one that the plugin calls by that name. `None` unless the owner is a pod or VM.
pub fn node_of_containers(cache: &Inventory, slot: &Slot) -> Option<NodeId> {
    if !matches!(slot.class(), OwnerClass::Pod(_) | OwnerClass::Vm(_)) {
        return None;
    }
    let recorded = slot.node()?;
    if cache.node(recorded).is_absent() {
        return cache.aliased_node(recorded).or(Some(recorded));
    }
    Some(recorded)
}

/// Returns whether a node exists, and keeps its leaks because it is not ready.
pub fn keeps_leaks(cache: &Inventory, node: NodeId) -> bool {
    let facts = cache.node_facts(node);
    facts.is_some_and(|facts| facts.host.keeps_leaks())
}

/// Returns the node that keeps an allocation, should it be leaked, because it is not ready.
pub fn unready_node(cache: &Inventory, slot: &Slot) -> Option<NodeId> {
    node_of_containers(cache, slot).filter(|node| keeps_leaks(cache, *node))
}

/// Decision about allocations that are released together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// No allocation is leaked.
    NotLeaked,
    /// Some are leaked, and all must be kept.
    Kept(Obstacle),
    /// All are leaked, and only waits remain.
    Open {
        /// End of the last grace period; `None` if the grace period of 0 disables the release.
        due: Option<Time>,
        /// Nodes whose other leaks must be due as well; empty unless there is a tunnel address.
        nodes: BTreeSet<NodeId>,
    },
}

/// What decisions have found out about nodes and rivals, each of which may concern thousands of
/// release units. It is valid while the cluster, the grace periods and the judgement of each
/// allocation stay the same.
#[derive(Clone, Debug, Default)]
pub struct Judged {
    protections: BTreeMap<NodeId, Option<Obstacle>>,
    occupants: BTreeMap<NodeId, Option<IpAddr>>,
    rivals: DecisiveRivals,
}

/// The state of a cluster, as far as it decides about releases.
#[derive(Clone, Copy)]
pub struct ReleaseRules<'a> {
    cache: &'a Inventory,
    opt_outs: ActiveOptOuts<'a>,
    cooldown: TimeDelta,
}

impl<'a> ReleaseRules<'a> {
    /// Creates the rules for a cluster in which released addresses have this cooldown.
    pub fn new(cache: &'a Inventory, opt_outs: ActiveOptOuts<'a>, cooldown: TimeDelta) -> Self {
        Self {
            cache,
            opt_outs,
            cooldown,
        }
    }

    /// Decides about the allocations of a [release unit](Inventory::release_unit). `member` judges
    /// one allocation of the unit, or of the same address in another block.
    pub fn decide(
        &self,
        unit: &[AllocRef],
        mut member: impl FnMut(&CachedBlock, &Slot) -> Member,
        limits: &GracePeriods,
        judged: &mut Judged,
    ) -> Decision {
        let is_opted_out =
            |block: &CachedBlock, slot: &Slot| self.opt_outs.allocation(block, slot).is_some();
        let cache = self.cache;
        let rivals = judged
            .rivals
            .of(cache, unit, &mut member, is_opted_out, limits);
        match cache.unit_state_among(unit, &rivals, member, is_opted_out, limits) {
            ReleaseState::Quiet => Decision::NotLeaked,
            ReleaseState::Held(by) => Decision::Kept(Obstacle::Unit(by)),
            ReleaseState::Open { due, with_node } => {
                let mut slots = self.slots(unit).chain(self.slots(&rivals));
                if let Some(node) = slots.find_map(|(_, slot)| unready_node(cache, slot)) {
                    return Decision::Kept(Obstacle::NodeNotReady(node));
                }
                match self.awaited_nodes(unit, &rivals, with_node, judged) {
                    Ok(nodes) => self
                        .frees_used(unit)
                        .map_or(Decision::Open { due, nodes }, Decision::Kept),
                    Err(obstacle) => Decision::Kept(obstacle),
                }
            }
        }
    }

    /// Returns why nothing of a departed node may be cleaned up, whatever its addresses are.
    pub fn protection(&self, node: NodeId) -> Option<Obstacle> {
        if self.cache.holds.node(self.cache.node_text(node)) {
            return Some(Obstacle::NodeInQuarantine);
        }
        self.opt_outs
            .touches(node)
            .then_some(Obstacle::NodeOptedOut)
    }

    /// Returns the nodes with whose clean-up a unit is released, or what prevents that clean-up.
    fn awaited_nodes(
        &self,
        unit: &[AllocRef],
        rivals: &[AllocRef],
        with_node: bool,
        judged: &mut Judged,
    ) -> Result<BTreeSet<NodeId>, Obstacle> {
        if !with_node {
            return Ok(BTreeSet::new());
        }
        let mut departed = self.nodes_of_tunnels(unit);
        if departed.is_empty() {
            return Err(Obstacle::TunnelInOtherBlock);
        }
        departed.extend(self.nodes_of_tunnels(rivals));
        let protection = |node: &NodeId| {
            let known = judged.protections.entry(*node);
            *known.or_insert_with(|| self.protection(*node))
        };
        if let Some(obstacle) = departed.iter().find_map(protection) {
            return Err(obstacle);
        }
        let mut nodes = departed;
        nodes.extend(self.slots(unit).filter_map(|(_, slot)| slot.node()));
        let occupant = |node: &NodeId| {
            let known = judged.occupants.entry(*node);
            *known.or_insert_with(|| self.occupant(*node))
        };
        match nodes.iter().filter_map(occupant).min() {
            Some(ip) => Err(Obstacle::NodeOccupied(ip)),
            None => Ok(nodes),
        }
    }

    /// Returns the departed nodes whose tunnel addresses are among the allocations.
    fn nodes_of_tunnels(&self, allocations: &[AllocRef]) -> BTreeSet<NodeId> {
        self.slots(allocations)
            .filter(|(block, slot)| self.judged(block, slot).wait == Wait::WithNode)
            .filter_map(|(_, slot)| slot.node())
            .collect()
    }

    /// Returns the lowest address of a node that shows that the machine may still run.
    fn occupant(&self, node: NodeId) -> Option<IpAddr> {
        self.cache
            .allocations_of(node)
            .filter(|(_, block, slot)| {
                let member = self.judged(block, slot);
                !member.host_reserved && member.verdict.leak().is_none()
            })
            .map(|(_, block, slot)| block.ip(slot))
            .min()
    }

    fn frees_used(&self, unit: &[AllocRef]) -> Option<Obstacle> {
        self.slots(unit)
            .map(|(block, _)| block.cidr)
            .find(|block| self.cache.frees_what_is_used(*block, self.cooldown))
            .map(Obstacle::FreesUsed)
    }

    /// Judges an allocation for a question in which the age of a leak plays no part.
    fn judged(&self, block: &CachedBlock, slot: &Slot) -> Member {
        self.cache.member(block, slot, Time::UNIX_EPOCH)
    }

    fn slots(&self, allocations: &[AllocRef]) -> impl Iterator<Item = (&CachedBlock, &Slot)> {
        allocations.iter().filter_map(|at| self.cache.slot(*at))
    }
}
