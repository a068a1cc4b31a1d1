//! Queries about nodes, and about the blocks, affinities and allocations that name them.

use ipnet::IpNet;

use super::{AffinityRow, BlockId, CachedBlock, Inventory, NodeSlot, RowState, Slot};
use crate::facts::{NodeFacts, NodeId};

impl Inventory {
    fn node_slot(&self, node: NodeId) -> Option<&NodeSlot> {
        self.node_slots.get(node.0 as usize)
    }

    /// Returns the facts of a node, if its `Node` object exists and could be decoded.
    pub fn node_facts(&self, node: NodeId) -> Option<&NodeFacts> {
        self.node_slot(node)?.facts.decoded()
    }

    /// Returns whether a `Node` object exists, decodable or not. Unlike
    /// [`Evidence::node`](crate::Evidence::node), the result does not depend on whether the list of
    /// nodes is complete.
    pub fn has_node(&self, name: &str) -> bool {
        let slot = self.node_id(name).and_then(|node| self.node_slot(node));
        slot.is_some_and(|slot| slot.facts.exists())
    }

    /// Returns the nodes whose `Node` object exists and could be decoded.
    pub fn live_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        (0u32..)
            .zip(&self.node_slots)
            .filter(|(_, slot)| slot.facts.decoded().is_some())
            .map(|(id, _)| NodeId(id))
    }

    /// Returns whether blocks, affinities or allocations name this node.
    pub fn concerns(&self, node: NodeId) -> bool {
        self.node_slot(node)
            .is_some_and(|n| !n.owned.is_empty() || !n.touched.is_empty() || !n.rows.is_empty())
    }

    /// Returns the nodes that blocks, affinities or allocations name.
    pub fn concerned_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        (0..self.node_slots.len() as u32)
            .map(NodeId)
            .filter(|n| self.concerns(*n))
    }

    /// Returns the blocks that a node owns, ordered by CIDR.
    pub fn owned_blocks(&self, node: NodeId) -> impl Iterator<Item = (IpNet, BlockId)> + '_ {
        self.node_slot(node)
            .into_iter()
            .flat_map(|n| n.owned.iter().map(|(c, b)| (*c, *b)))
    }

    /// Returns the state of a node's affinity for a block.
    pub fn row_state(&self, node: NodeId, cidr: IpNet) -> Option<RowState> {
        self.row(node, cidr).map(|row| row.state)
    }

    /// Returns a node's affinity for a block.
    pub fn row(&self, node: NodeId, cidr: IpNet) -> Option<&AffinityRow> {
        self.node_slot(node)?.rows.get(&cidr)
    }

    /// Returns the block affinities of a node.
    pub fn rows(&self, node: NodeId) -> impl Iterator<Item = (IpNet, &AffinityRow)> + '_ {
        self.node_slot(node)
            .into_iter()
            .flat_map(|n| n.rows.iter().map(|(c, row)| (*c, row)))
    }

    /// Returns every allocation whose owner attributes name this node, in no particular order.
    pub fn allocations_of(
        &self,
        node: NodeId,
    ) -> impl Iterator<Item = (BlockId, &CachedBlock, &Slot)> + '_ {
        let touched = self
            .node_slot(node)
            .into_iter()
            .flat_map(|n| n.touched.keys().copied());
        touched
            .filter_map(|id| Some((id, self.block(id)?)))
            .flat_map(move |(id, block)| {
                block
                    .slots
                    .iter()
                    .filter(move |s| s.node == node.0)
                    .map(move |s| (id, block, s))
            })
    }
}
