//! A cluster that does not exist yet, and the size of the pool that it needs.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ipam::model::Config;
use ipam::pools::Family;
use ipam_accounting::plural::quantity;
use schemars::JsonSchema;
use serde::Serialize;

use super::args::{SimulateArgs, family_of};
use super::refused;
use crate::Error;
use crate::output::{CommandResult, Item, Screen, TextTable, number, text as column};

/// The kubelet's default limit of pods.
const PODS_PER_NODE: usize = 110;
/// Host bits of Calico's default blocks: /26 and /122.
const DEFAULT_BITS: u8 = 6;

/// The planned cluster.
pub(super) struct Plan {
    pub nodes: usize,
    pub pods: usize,
    /// Number of tunnel addresses of each node.
    pub tunnels: usize,
    pub config: Config,
}

/// The pool that a planned cluster needs with blocks of one size.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PoolSizePlan {
    /// Number of addresses in a block.
    pub addresses_per_block: u32,
    /// Number of blocks of the fullest node.
    pub blocks_per_node: usize,
    /// Whether a node needs more blocks than it can claim, in which case no pool is large enough.
    pub exceeds_block_limit: bool,
    /// The smallest IPv4 pool in which no node borrows.
    pub ipv4: PoolSize,
    /// The smallest IPv6 pool in which no node borrows.
    pub ipv6: PoolSize,
    /// How many such nodes fit into that pool without borrowing.
    pub max_nodes: u64,
    /// Routes that lead to nodes, for each family: one for each block.
    pub routes: usize,
    /// Whether this is the block size to choose.
    pub recommended: bool,
}

/// The size of a pool and of its blocks.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PoolSize {
    /// Prefix length of the pool.
    pub prefix_length: u8,
    /// Prefix length of the blocks.
    pub block_size: u8,
}

impl Item for PoolSizePlan {
    const KIND: &'static str = "PoolSizePlan";

    fn name(&self) -> String {
        String::new()
    }
}

impl PoolSizePlan {
    pub(super) fn of(&self, family: Family) -> PoolSize {
        match family {
            Family::V4 => self.ipv4,
            Family::V6 => self.ipv6,
        }
    }

    /// Returns the pools of both families in words.
    pub(super) fn describe(&self) -> String {
        let Self { ipv4, ipv6, .. } = self;
        format!(
            "a /{} pool with block size {} for IPv4, and a /{} pool with block size {} for IPv6",
            ipv4.prefix_length, ipv4.block_size, ipv6.prefix_length, ipv6.block_size
        )
    }
}

/// Returns a key that is lowest for the blocks to recommend among those that serve: Calico's
/// default, or else the nearest to it. Smaller blocks cost routes, and larger ones strand addresses.
pub(super) fn preference(addresses_per_block: u32) -> impl Ord {
    let bits = addresses_per_block.ilog2();
    (bits.abs_diff(DEFAULT_BITS.into()), Reverse(bits))
}

/// Returns what the last column of a table says about a block size.
pub(super) fn remark(addresses_per_block: u32, is_recommended: bool) -> String {
    let mut remarks = Vec::new();
    if is_recommended {
        remarks.push("recommended");
    }
    if addresses_per_block == 1 << DEFAULT_BITS {
        remarks.push("default");
    }
    remarks.join(", ")
}

impl Plan {
    pub(super) fn from_args(args: &SimulateArgs) -> Result<Self, Error> {
        let Some(nodes) = args.new_nodes() else {
            return refused(
                "planning a cluster requires the number of nodes. Add an option such as --nodes \
                 100",
            );
        };
        if args.block_size.iter().any(|(pool, _)| pool.is_some()) {
            return refused(
                "for a planned cluster, --block-size does not accept a pool name. Specify only \
                 sizes, as in --block-size 24,26",
            );
        }
        let usual = if args.add_pods.is_some() {
            0
        } else {
            PODS_PER_NODE
        };
        let plan = Self {
            nodes,
            pods: nodes * args.pods_per_node.unwrap_or(usual) + args.add_pods.unwrap_or(0),
            tunnels: args.tunnels.unwrap_or(1),
            config: args.config(Config::default())?,
        };
        if plan.pods + plan.tunnels == 0 {
            return refused(
                "there is nothing to plan, because nodes without pods or tunnels need no \
                 addresses",
            );
        }
        Ok(plan)
    }

    /// Returns the number of addresses of the fullest node.
    fn per_node(&self) -> usize {
        self.pods.div_ceil(self.nodes) + self.tunnels
    }

    /// Returns the host bits of the largest blocks that are compared by default: those of 256
    /// addresses, or of as many as one node needs.
    pub(super) fn most_bits(&self) -> u8 {
        let node_bits = self.per_node().next_power_of_two().ilog2() as u8;
        node_bits.clamp(8, 12)
    }

    /// Returns the pool for each block size of the options, or else for blocks of 8 addresses and
    /// more. The largest blocks come first.
    pub(super) fn pool_sizes(&self, block_sizes: &[(Option<String>, u8)]) -> Vec<PoolSizePlan> {
        let given = block_sizes.iter().map(|(_, n)| family_of(*n).bits() - n);
        let mut host_bits: BTreeSet<u8> = given.collect();
        if host_bits.is_empty() {
            host_bits.extend(3..=self.most_bits());
        }
        let rows = host_bits.into_iter().rev();
        let mut rows: Vec<PoolSizePlan> = rows.map(|bits| self.pool_size(bits)).collect();
        let serving = rows.iter_mut().filter(|row| !row.exceeds_block_limit);
        if let Some(best) = serving.min_by_key(|row| preference(row.addresses_per_block)) {
            best.recommended = true;
        }
        rows
    }

    /// Returns the pool with the recommended block size; `None` if none of the sizes serves.
    pub(super) fn recommended(&self, block_sizes: &[(Option<String>, u8)]) -> Option<PoolSizePlan> {
        let mut rows = self.pool_sizes(block_sizes).into_iter();
        rows.find(|row| row.recommended)
    }

    pub(super) fn block_limit(&self) -> usize {
        self.config.block_limit() as usize
    }

    fn pool_size(&self, block_bits: u8) -> PoolSizePlan {
        let blocks_per_node = self.per_node().div_ceil(1 << block_bits);
        let blocks = self.nodes * blocks_per_node;
        let blocks_of_pool = blocks.next_power_of_two();
        let pool_bits = block_bits + blocks_of_pool.ilog2() as u8;
        let size = |family: Family| PoolSize {
            prefix_length: family.bits().saturating_sub(pool_bits),
            block_size: family.bits() - block_bits,
        };
        PoolSizePlan {
            addresses_per_block: 1 << block_bits,
            blocks_per_node,
            exceeds_block_limit: blocks_per_node > self.block_limit(),
            ipv4: size(Family::V4),
            ipv6: size(Family::V6),
            max_nodes: (blocks_of_pool / blocks_per_node) as u64,
            routes: blocks,
            recommended: false,
        }
    }

    /// Returns the nodes and what runs on each, in words.
    pub(super) fn describe(&self) -> String {
        let pods = match (self.pods / self.nodes, self.pods % self.nodes) {
            (pods, 0) => quantity(pods, "pod", "pods"),
            (pods, _) => format!("{pods} or {} pods", pods + 1),
        };
        format!(
            "{} with {pods} and {} each",
            quantity(self.nodes, "node", "nodes"),
            quantity(self.tunnels, "tunnel address", "tunnel addresses"),
        )
    }

    fn text(&self, rows: &[PoolSizePlan], screen: &Screen) -> String {
        let mut table = TextTable::new([
            number("BLOCK SIZE", 0),
            number("ADDRESSES", 3),
            number("IPV4 POOL", 0),
            number("IPV6 POOL", 0),
            number("MAX NODES", 1),
            number("ROUTES", 2),
            column("NOTE", 0),
        ]);
        for row in rows {
            let figure = |text: String| {
                if row.exceeds_block_limit {
                    "-".into()
                } else {
                    text
                }
            };
            table.row([
                format!("{}, {}", row.ipv4.block_size, row.ipv6.block_size),
                row.addresses_per_block.to_string(),
                figure(format!("/{}", row.ipv4.prefix_length)),
                figure(format!("/{}", row.ipv6.prefix_length)),
                figure(row.max_nodes.to_string()),
                figure(row.routes.to_string()),
                if row.exceeds_block_limit {
                    "too many blocks".into()
                } else {
                    remark(row.addresses_per_block, row.recommended)
                },
            ]);
        }
        let advice = match rows.iter().find(|row| row.recommended) {
            Some(best) => format!(
                "Use at least {}. A pool of that size supports {}. Shortening the prefix by one \
                 bit doubles that number.",
                best.describe(),
                quantity(best.max_nodes, "such node", "such nodes"),
            ),
            None => format!(
                "No pool is large enough, because a node can claim only {}. Choose larger blocks.",
                quantity(self.block_limit(), "block", "blocks")
            ),
        };
        format!(
            "{}\n{}\n{}",
            screen.fold(&format!("A new cluster of {}:", self.describe()), 0),
            table.render(screen),
            screen.fold(&advice, 0)
        )
    }
}

/// Runs the command without a cluster and without a CIDR.
pub(super) fn run(args: &SimulateArgs) -> Result<CommandResult, Error> {
    if !args.reserve.is_empty() {
        return refused("--reserve requires a pool. Add --cidr");
    }
    let plan = Plan::from_args(args)?;
    let rows = plan.pool_sizes(&args.block_size);
    Ok(CommandResult {
        text: args
            .output
            .render(&rows, |screen| plan.text(&rows, screen))?,
        problems: !rows.iter().any(|row| row.recommended),
    })
}
