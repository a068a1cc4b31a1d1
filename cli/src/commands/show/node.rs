//! Blocks of a node.

use ipam::Owner;
use ipam::assign::DEFAULT_MAX_BLOCKS;
use ipam::model::AffinityKind;
use ipam_accounting::Time;
use schemars::JsonSchema;
use serde::Serialize;

use super::pools::{BlockRow, age, share, utilization};
use crate::Error;
use crate::output::{Item, Screen, TextTable, number, text as column};
use crate::snapshot::Loaded;

/// Blocks of a node, and how many more the node may claim.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeBlocks {
    /// Name of the node.
    pub node: String,
    /// Whether the `Node` object exists.
    pub exists: bool,
    /// Maximum number of blocks per address family.
    pub limit: u32,
    /// Number of IPv4 blocks that the node may still claim.
    pub claimable_v4: u32,
    /// Number of IPv6 blocks that the node may still claim.
    pub claimable_v6: u32,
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
pub(super) fn blocks_of(loaded: &Loaded, name: &str) -> Result<NodeBlocks, Error> {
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
    // Every affinity counts towards the limit, whatever its state.
    let affinities = loaded.dump.store.rows::<AffinityKind>();
    let claimed = |v6: bool| {
        let mine = affinities.iter().filter(|row| row.key.0 == owner);
        mine.filter(|row| row.key.1.net().network().is_ipv6() == v6)
            .count() as u32
    };
    let config = loaded.config();
    let limit = match config.max_blocks_per_host {
        0 => DEFAULT_MAX_BLOCKS,
        limit => limit,
    };
    let claimable = |v6: bool| match exists && config.auto_allocate_blocks {
        true => limit.saturating_sub(claimed(v6)),
        false => 0,
    };
    Ok(NodeBlocks {
        node: name.into(),
        exists,
        limit,
        claimable_v4: claimable(false),
        claimable_v6: claimable(true),
        blocks,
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
    for b in &node.blocks {
        let c = &b.counts;
        table.row([
            b.cidr.clone(),
            c.capacity.to_string(),
            share(c.in_use, c.capacity),
            share(c.leaked, c.capacity),
            share(c.available, c.capacity),
            b.affinity.into(),
            age(b.claimed(), now),
        ]);
    }
    let state = if node.exists {
        ""
    } else {
        " (the Node object does not exist)"
    };
    let claims = format!(
        "Node {}{state} may claim {} more IPv4 blocks and {} more IPv6 blocks (limit: {} each).",
        node.node, node.claimable_v4, node.claimable_v6, node.limit
    );
    format!("{}\n{}", screen.fold(&claims, 0), table.render(screen))
}
