//! How many addresses each node would get, and how many nodes each pool can still serve.

use std::collections::BTreeMap;

use ipnet::IpNet;

use super::limit::{SINGLE_BLOCK_REASON, SINGLE_BLOCK_REMEDY};
use super::{Capacity, Limit, TrialClock, pod_request};
use crate::assign::{AutoAssign, RoomQuestion, SharedCounts};
use crate::clock::{Clock as _, Time};
use crate::error::chain;
use crate::mem::MemStore;
use crate::pools::{Family, PoolError};
use crate::selector::Labels;
use crate::{Error, Ipam};

/// Number of blocks up to which the room of a node is counted again for each question, not kept.
const FEW_BLOCKS: usize = 8;

/// The addresses of one family that a node would get if it alone grew. Nodes share what they can
/// claim and borrow, so their rooms do not add up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeRoom {
    /// Free addresses in its own blocks.
    pub own: u128,
    /// Addresses in the blocks that it would claim.
    pub claimable: u128,
    /// Addresses that it would then borrow from the blocks of others.
    pub borrowable: u128,
    /// Whether strict affinity permits borrowing.
    pub may_borrow: bool,
    /// Number of its blocks that count towards its limit.
    pub blocks: usize,
    /// Number of the blocks that it would claim.
    pub new_blocks: u128,
    /// Number of blocks that it may have; 0 if the request is refused.
    pub block_limit: u32,
    /// Names of the pools that it may use, in the order in which it tries them.
    pub pools: Vec<String>,
    /// Why it gets no more.
    pub limit: Limit,
    /// The error that ends each request before it looks at a block.
    pub refusal: Option<Error>,
    /// Whether the limit is the one block of a Windows node.
    pub(crate) ends_with_single_block: bool,
}

impl NodeRoom {
    fn refused(e: Error) -> Self {
        let limit = match &e {
            Error::Pool(PoolError::NoneForNode(_) | PoolError::BadSelector(..)) => Limit::Selector,
            Error::Pool(_) => Limit::NoPool,
            Error::Store(_) => Limit::Undecodable,
            _ => Limit::Configuration,
        };
        Self {
            own: 0,
            claimable: 0,
            borrowable: 0,
            may_borrow: false,
            blocks: 0,
            new_blocks: 0,
            block_limit: 0,
            pools: Vec::new(),
            limit,
            refusal: Some(e),
            ends_with_single_block: false,
        }
    }

    /// Returns how many requests for one address succeed before the first one fails.
    pub fn total(&self) -> u128 {
        self.own + self.claimable + self.borrowable
    }

    /// Returns a clause that explains the limit, and is the same for all nodes with this cause.
    pub fn reason(&self) -> String {
        match &self.refusal {
            Some(Error::Pool(PoolError::NoneForNode(_))) => {
                "no pool selects the node and the namespace".into()
            }
            Some(e) => chain(e),
            None if self.ends_with_single_block => SINGLE_BLOCK_REASON.into(),
            None => self.limit.reason().into(),
        }
    }

    /// Returns what gives this node more room, as a clause.
    pub fn remedy(&self) -> &'static str {
        if self.ends_with_single_block {
            SINGLE_BLOCK_REMEDY
        } else {
            self.limit.remedy()
        }
    }
}

/// What an enabled pool has for nodes that have no block yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolRoom {
    /// Name of the pool.
    pub name: String,
    /// CIDR of the pool.
    pub cidr: IpNet,
    /// Prefix length of its blocks.
    pub block_size: u8,
    /// Number of blocks that do not exist yet, and are not wholly reserved.
    pub unclaimed: u128,
    /// Number of empty blocks that this version of Calico would take over.
    pub empty: u128,
    /// Number of addresses that some node can get.
    pub free: u128,
    /// Whether nodes may claim blocks at all.
    pub may_claim: bool,
}

impl PoolRoom {
    /// Returns how many more nodes can get a block.
    pub fn nodes(&self) -> u128 {
        if self.may_claim {
            self.unclaimed.saturating_add(self.empty)
        } else {
            0
        }
    }
}

/// Counts rooms at one moment. Each pool is counted once, whatever the number of nodes, and in a
/// time that depends on the blocks that exist, not on the size of the pool.
#[derive(Debug)]
pub struct Survey {
    capacity: Capacity,
    ipam: Ipam<MemStore, TrialClock>,
    pub(super) shared: SharedCounts,
    /// Rooms of nodes with many blocks, which the pods of such a node share.
    rooms: BTreeMap<RoomQuestion, NodeRoom>,
}

impl Survey {
    pub(super) fn new(capacity: Capacity, now: Time) -> Self {
        Self {
            ipam: capacity.client(MemStore::new(), now),
            shared: SharedCounts::new(capacity.pools.clone()),
            rooms: BTreeMap::new(),
            capacity,
        }
    }

    /// Returns the objects that it counts.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn into_capacity(self) -> Capacity {
        self.capacity
    }

    pub(super) fn now(&self) -> Time {
        self.ipam.clock.now()
    }

    /// Returns the room for one family of a request, on a node with these labels.
    pub fn node(&mut self, request: &AutoAssign, family: Family, labels: Labels) -> NodeRoom {
        let affinities = self.capacity.affinities.get(&request.owner());
        if affinities.is_none_or(|rows| rows.len() <= FEW_BLOCKS) {
            return self.count(request, family, labels);
        }
        let question = self.capacity.pools.question(request, family, &labels);
        if let Some(room) = self.rooms.get(&question) {
            return room.clone();
        }
        let room = self.count(request, family, labels);
        self.rooms.insert(question, room.clone());
        room
    }

    fn count(&mut self, request: &AutoAssign, family: Family, labels: Labels) -> NodeRoom {
        if let Err(e) = self.capacity.select_node(request, labels) {
            return NodeRoom::refused(e);
        }
        let snapshot = &self.capacity.snapshot;
        let blocks = &mut self.capacity.blocks;
        self.ipam
            .count_node(request, family, snapshot, blocks, &mut self.shared)
            .unwrap_or_else(NodeRoom::refused)
    }

    /// Returns the room of the enabled pools: those of IPv4 first, and then by name.
    pub fn pools(&mut self) -> Vec<PoolRoom> {
        let request = pod_request("", false);
        let is_valid = self.capacity.select_node(&request, Labels::new()).is_ok();
        let snapshot = &self.capacity.snapshot;
        let blocks = &mut self.capacity.blocks;
        let mut pools = self
            .ipam
            .count_pools(&request, snapshot, blocks, &mut self.shared);
        for pool in &mut pools {
            pool.may_claim &= is_valid;
        }
        pools
    }
}
