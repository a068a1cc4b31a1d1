//! Compares block sizes for a pool that does not exist yet.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures::executor::block_on;
use ipam::audit::TunnelPools;
use ipam::capacity::Capacity;
use ipam::model::Config;
use ipam::pools::{Family, Use};
use ipam::{MemStore, Owner, Time};
use ipam_accounting::plural::{quantity, readable};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

use super::args::{SimulateArgs, check_block_size, check_size, share};
use super::changes::{new_pool, reserve};
use super::figures::{PoolFigures, figures};
use super::refused;
use crate::Error;
use crate::output::{CommandResult, Item, Screen, TextTable, number};
use crate::placement::{Host, Placement, PlacementResult, Shortfall};

/// The kubelet's default limit of pods.
const PODS_PER_NODE: usize = 110;
const POOL: &str = "planned";

/// What a planned cluster looks like with one block size.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BlockSizePlan {
    /// Number of addresses in a block.
    pub addresses_per_block: u32,
    /// How many such nodes fit without borrowing.
    pub max_nodes: u128,
    /// Pods that get no address.
    pub pods_without_address: usize,
    /// The pool with all nodes and pods.
    #[serde(flatten)]
    pub pool: PoolFigures,
    /// The first node that lacks an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<Shortfall>,
}

impl Item for BlockSizePlan {
    const KIND: &'static str = "BlockSizePlan";

    fn name(&self) -> String {
        String::new()
    }
}

/// The planned cluster.
struct Plan {
    cidr: IpNet,
    nodes: usize,
    pods: usize,
    tunnels: usize,
    config: Config,
}

impl Plan {
    /// Returns the block sizes to compare: by default from 8 addresses to 256, or to as many as one
    /// node needs.
    fn sizes(&self, args: &SimulateArgs) -> Result<BTreeSet<u8>, Error> {
        if args.block_size.iter().any(|(pool, _)| pool.is_some()) {
            return refused("with --cidr, --block-size takes no pool: use --block-size 24,26");
        }
        if !args.block_size.is_empty() {
            let checked = |size| check_block_size(self.cidr, size).map(|()| size);
            return args.block_size.iter().map(|(_, n)| checked(*n)).collect();
        }
        let address_bits = self.cidr.max_prefix_len();
        let pool_bits = address_bits - self.cidr.prefix_len();
        let per_node = self.pods.div_ceil(self.nodes) + self.tunnels;
        let node_bits = per_node.next_power_of_two().ilog2() as u8;
        let most_bits = node_bits.clamp(8, 12).min(pool_bits);
        let host_bits = most_bits.min(3)..=most_bits;
        Ok(host_bits.map(|bits| address_bits - bits).collect())
    }

    fn try_block_size(&self, empty: &Capacity, size: u8, now: Time) -> BlockSizePlan {
        let mut capacity = empty.clone();
        capacity.put_pool(POOL, new_pool(self.cidr, size));
        let pool_figures =
            |capacity: &Capacity| figures(capacity, &[]).remove(POOL).unwrap_or_default();
        let blocks = pool_figures(&capacity).free_blocks;
        let family = Family::of(self.cidr);
        let mut placement = Placement::new(capacity, TunnelPools::default(), now);
        let name = |index: usize| format!("node-{}", index + 1);
        for index in 0..self.nodes {
            let host = Host {
                name: name(index),
                ..Host::default()
            };
            placement.addresses(&host, Use::Tunnel, family, &[], self.tunnels);
            let pods = share(self.pods, self.nodes, index);
            placement.addresses(&host, Use::Workload, family, &[], pods);
        }
        let PlacementResult {
            capacity,
            shortfalls,
        } = placement.finish();
        // The first node has the most pods, and finds nothing to borrow.
        let first = Some(Owner::Host(name(0)));
        let blocks_of_first = capacity.block_values().filter(|b| b.owner() == first);
        let fits = shortfalls.first().is_none_or(|s| s.node != name(0));
        let max_nodes = blocks.checked_div(blocks_of_first.count() as u128);
        let pod_shortfalls = shortfalls.iter().filter(|s| s.is_of_pods());
        BlockSizePlan {
            addresses_per_block: 1 << (family.bits() - size),
            max_nodes: if fits { max_nodes.unwrap_or(0) } else { 0 },
            pods_without_address: pod_shortfalls.map(|s| s.missing).sum(),
            pool: pool_figures(&capacity),
            first_failure: shortfalls.into_iter().next(),
        }
    }

    fn text(&self, rows: &[BlockSizePlan], screen: &Screen) -> String {
        let mut table = TextTable::new([
            number("BLOCK SIZE", 0),
            number("ADDRESSES", 4),
            number("MAX NODES", 0),
            number("FILL", 5),
            number("FREE BLOCKS", 3),
            number("BORROWED", 2),
            number("ROUTES", 1),
            number("UNSERVED", 0),
        ]);
        let mut failures = String::new();
        for row in rows {
            let size = row.pool.block_size;
            table.row([
                size.to_string(),
                row.addresses_per_block.to_string(),
                readable(row.max_nodes),
                row.pool.fill_text(),
                readable(row.pool.free_blocks),
                row.pool.borrowed.to_string(),
                row.pool.routes.to_string(),
                row.pods_without_address.to_string(),
            ]);
            if let Some(first) = &row.first_failure {
                let text = format!("With block size {size}, {}.", first.describe());
                failures += &screen.fold(&text, 0);
            }
        }
        let head = format!(
            "{} for {} with {} and {} each:",
            self.cidr,
            quantity(self.nodes, "node", "nodes"),
            match (self.pods / self.nodes, self.pods % self.nodes) {
                (pods, 0) => quantity(pods, "pod", "pods"),
                (pods, _) => format!("{pods} or {} pods", pods + 1),
            },
            quantity(self.tunnels, "tunnel address", "tunnel addresses"),
        );
        let head = screen.fold(&head, 0);
        let table = table.render(screen);
        format!(
            "{head}\n{table}\n{failures}{}",
            screen.fold(&advice(rows), 0)
        )
    }
}

/// Names the block sizes that serve all pods with the fewest routes, and for the most nodes.
fn advice(rows: &[BlockSizePlan]) -> String {
    let serving = || rows.iter().filter(|row| row.first_failure.is_none());
    let fewest_routes = serving().min_by_key(|row| (row.pool.routes, Reverse(row.max_nodes)));
    let most_nodes = serving().min_by_key(|row| (Reverse(row.max_nodes), row.pool.routes));
    let (Some(fewest_routes), Some(most_nodes)) = (fewest_routes, most_nodes) else {
        return "No block size gives every pod an address.".into();
    };
    let fewest = fewest_routes.pool.block_size;
    let most = most_nodes.pool.block_size;
    if serving().count() == 1 {
        format!("Block size {fewest} gives every pod an address.")
    } else if fewest == most {
        format!(
            "Of the sizes that give every pod an address, {fewest} needs the fewest routes and \
             fits the most nodes."
        )
    } else {
        format!(
            "Of the sizes that give every pod an address, {fewest} needs the fewest routes, and \
             {most} fits the most nodes."
        )
    }
}

/// Runs the command without a cluster.
pub(super) fn run(args: &SimulateArgs, cidr: IpNet) -> Result<CommandResult, Error> {
    let nodes = args.add_nodes.unwrap_or(1);
    let usual = if args.add_pods.is_some() {
        0
    } else {
        PODS_PER_NODE
    };
    let plan = Plan {
        cidr,
        nodes,
        pods: nodes * args.pods_per_node.unwrap_or(usual) + args.add_pods.unwrap_or(0),
        tunnels: args.tunnels.unwrap_or(1),
        config: args.config(Config::default())?,
    };
    if plan.pods + plan.tunnels == 0 {
        return refused("nodes without pods and tunnels need no address");
    }
    let sizes = plan.sizes(args)?;
    for size in &sizes {
        check_size(nodes, plan.pods, cidr.max_prefix_len() - size, &plan.config)?;
    }
    let empty = block_on(Capacity::read(&MemStore::new(), Vec::new()))?;
    let mut empty = empty.with_config(plan.config.clone());
    reserve(&mut empty, &args.reserve, &[cidr])?;
    let try_size = |size| plan.try_block_size(&empty, size, args.judging.now());
    let rows: Vec<BlockSizePlan> = sizes.into_iter().map(try_size).collect();
    Ok(CommandResult {
        text: args
            .output
            .render(&rows, |screen| plan.text(&rows, screen))?,
        problems: rows.iter().all(|row| row.first_failure.is_some()),
    })
}
