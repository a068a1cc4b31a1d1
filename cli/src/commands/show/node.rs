//! Blocks of a node.

use ipam::capacity::{Room, pod_request};
use ipam::pools::enabled;
use ipam::{Family, Owner};
use ipam_accounting::Time;
use ipam_accounting::plural::quantity;
use ipam_inspect::block_limit::distinct_namespaces;
use schemars::JsonSchema;
use serde::Serialize;

use super::pools::{BlockRow, age, share, utilization};
use crate::Error;
use crate::output::{Item, Screen, TextTable, is_zero, number, text as column};
use crate::snapshot::Loaded;

/// Number of claimable blocks at which counting ends. The limit may be as high as the number of
/// blocks in an IPv6 pool.
const MAX_COUNTED_BLOCKS: usize = 4096;

/// Blocks of a node, and how many more the node can claim.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeBlocks {
    /// Name of the node.
    pub node: String,
    /// Whether the `Node` object exists.
    pub exists: bool,
    /// Maximum number of blocks per address family.
    pub limit: u32,
    /// Number of IPv4 blocks that the node can still claim from its pools, counted up to 4096.
    pub claimable_v4: u32,
    /// Number of IPv6 blocks that the node can still claim from its pools, counted up to 4096.
    pub claimable_v6: u32,
    /// Which addresses the next pod on the node would not get, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<String>,
    /// Addresses without an allocation that the node or its pods use, or that lie in its blocks.
    #[serde(skip_serializing_if = "is_zero")]
    pub used_unallocated: usize,
    /// Blocks of the node.
    pub blocks: Vec<BlockRow>,
}

impl Item for NodeBlocks {
    const KIND: &'static str = "Node";

    fn name(&self) -> String {
        format!("node/{}", self.node)
    }
}

/// Returns the blocks of a node.
///
/// # Errors
/// Neither a node nor a block has this name.
pub(super) fn blocks_of(loaded: &Loaded, name: &str, now: Time) -> Result<NodeBlocks, Error> {
    let owner = Owner::Host(name.into());
    let text = owner.to_string();
    let blocks: Vec<BlockRow> = utilization(loaded)
        .into_iter()
        .flat_map(|pool| pool.blocks.unwrap_or_default())
        .filter(|block| block.owner.as_ref() == Some(&text))
        .collect();
    let exists = loaded.cache.has_node(name);
    if !exists && blocks.is_empty() {
        return Err(Error::NotFound(format!("node {name}")));
    }
    let Rooms { v4, v6 } = rooms(loaded, name, now)?;
    let facts = loaded
        .cache
        .node_id(name)
        .and_then(|id| loaded.cache.node_facts(id));
    let is_windows = facts.is_some_and(|facts| facts.host.windows);
    let limit = if is_windows && v4.blocks.max(v6.blocks) <= 1 {
        1
    } else {
        loaded.config().block_limit()
    };
    let usual = loaded.dump.requests.default_families();
    let [needs_v4, needs_v6] = if loaded.scope().requires_dual_stack() {
        [true, true]
    } else {
        usual.unwrap_or([true, false])
    };
    let mut shortages = Vec::new();
    if needs_v4 && let Some(shortage) = &v4.shortage {
        shortages.push(format!("no IPv4 address: {shortage}"));
    }
    if needs_v6 && let Some(shortage) = &v6.shortage {
        shortages.push(format!("no IPv6 address: {shortage}"));
    }
    Ok(NodeBlocks {
        node: name.into(),
        exists,
        limit,
        claimable_v4: v4.claimable.len() as u32,
        claimable_v6: v6.claimable.len() as u32,
        shortages,
        used_unallocated: 0,
        blocks,
    })
}

#[derive(Default)]
struct Rooms {
    v4: Room,
    v6: Room,
}

/// Returns the room of a node for IPv4 and for IPv6; none if Calico's IPAM does not serve the node.
/// If pools select namespaces, it is that of the namespace with most room.
fn rooms(loaded: &Loaded, name: &str, now: Time) -> Result<Rooms, Error> {
    let node = loaded.cache.node_id(name);
    let node = node.filter(|node| loaded.scope().of_node(*node).is_none());
    let Some(facts) = node.and_then(|node| loaded.cache.node_facts(node)) else {
        return Ok(Rooms::default());
    };
    let namespaces = &loaded.dump.namespaces;
    let mut capacity = loaded.capacity()?;
    if namespaces.is_empty() {
        // Any of the unknown namespaces may be selected.
        capacity = capacity.for_any_namespace();
    }
    let pools = loaded.dump.store.rows();
    let mut room = |family| {
        let distinct = distinct_namespaces(&enabled(&pools, family), namespaces.values());
        let rooms = distinct.into_iter().map(|namespace| {
            let request = pod_request(name, facts.host.windows).namespace(namespace);
            capacity.room(
                &request,
                family,
                facts.host.labels(),
                MAX_COUNTED_BLOCKS,
                now,
            )
        });
        let best =
            rooms.max_by_key(|room| (room.shortage.is_none(), room.claimable.len(), room.blocks));
        best.unwrap_or_default()
    };
    Ok(Rooms {
        v4: room(Family::V4),
        v6: room(Family::V6),
    })
}

/// Formats the blocks of a node.
pub(super) fn text(node: &NodeBlocks, now: Time, screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("BLOCK", 0),
        number("IPS TOTAL", 2),
        number("IPS IN USE", 0),
        number("IPS LEAKED", 1),
        number("IPS FREE", 0),
        column("AFFINITY", 3),
        column("AGE", 4),
    ]);
    for block in &node.blocks {
        let counts = &block.counts;
        table.row([
            block.cidr.clone(),
            counts.capacity.to_string(),
            share(counts.in_use, counts.capacity),
            share(counts.leaked, counts.capacity),
            share(counts.available, counts.capacity),
            block.affinity.into(),
            age(block.claimed(), now),
        ]);
    }
    let state = if node.exists {
        ""
    } else {
        " (the Node object does not exist)"
    };
    let mut claims = format!(
        "Node {}{state} can claim {} and {} (limit: {} each).",
        node.node,
        quantity(node.claimable_v4, "more IPv4 block", "more IPv4 blocks"),
        quantity(node.claimable_v6, "more IPv6 block", "more IPv6 blocks"),
        node.limit
    );
    for shortage in &node.shortages {
        claims += &format!(" The next pod gets {shortage}.");
    }
    format!("{}\n{}", screen.fold(&claims, 0), table.render(screen))
}
