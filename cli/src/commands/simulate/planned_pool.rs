//! Gives the nodes of a planned cluster their addresses from a pool with one block size.

use std::ops::Range;

use ipam::audit::TunnelPools;
use ipam::capacity::Capacity;
use ipam::pools::{Family, Use};
use ipam::{Owner, Time};
use ipnet::IpNet;

use super::args::share;
use super::calculator::BlockSizePlan;
use super::figures::{PoolFigures, figures};
use super::plan::Plan;
use crate::commands::show::percent;
use crate::placement::{Host, Placement, PlacementResult};

/// Name of the pool.
pub(super) const POOL: &str = "planned";

/// An empty pool, and the cluster that is planned in it.
pub(super) struct PlannedPool<'a> {
    pub plan: &'a Plan,
    pub cidr: IpNet,
    pub capacity: Capacity,
    pub now: Time,
}

fn node_name(index: usize) -> String {
    format!("node-{}", index + 1)
}

fn pool_figures(capacity: &Capacity) -> PoolFigures {
    figures(capacity, &[]).remove(POOL).unwrap_or_default()
}

impl PlannedPool<'_> {
    /// Assigns the addresses of the nodes with these indexes, one after the other.
    pub fn place(&self, nodes: Range<usize>) -> BlockSizePlan {
        let empty = pool_figures(&self.capacity);
        let family = Family::of(self.cidr);
        let first = node_name(nodes.start);
        let mut placement = Placement::new(self.capacity.clone(), TunnelPools::default(), self.now);
        for index in nodes {
            let host = Host {
                name: node_name(index),
                ..Host::default()
            };
            placement.addresses(&host, Use::Tunnel, family, &[], self.plan.tunnels);
            let pods = share(self.plan.pods, self.plan.nodes, index);
            placement.addresses(&host, Use::Workload, family, &[], pods);
        }
        let PlacementResult {
            capacity,
            shortfalls,
        } = placement.finish();
        // The first node has the most pods, and finds nothing to borrow.
        let fits = shortfalls.first().is_none_or(|s| s.node != first);
        let first = Some(Owner::Host(first));
        let blocks_of_first = capacity.block_values().filter(|b| b.owner() == first);
        let max_nodes = (empty.free_blocks).checked_div(blocks_of_first.count() as u128);
        let pod_shortfalls = shortfalls.iter().filter(|s| s.is_of_pods());
        BlockSizePlan {
            addresses_per_block: 1 << (family.bits() - empty.block_size),
            max_nodes: if fits { max_nodes.unwrap_or(0) } else { 0 },
            pods_without_address: pod_shortfalls.map(|s| s.missing).sum(),
            recommended: false,
            pool: pool_figures(&capacity),
            first_failure: shortfalls.into_iter().next(),
        }
    }

    /// Returns the result of placing all nodes, from one node of each size. As long as blocks are
    /// left to claim, no node borrows, and so nodes with as many pods fare alike. Returns `None` if
    /// the blocks run out. The pool must have no reservations.
    pub fn multiply_alike_nodes(&self) -> Option<BlockSizePlan> {
        let empty = pool_figures(&self.capacity);
        let Plan { nodes, pods, .. } = *self.plan;
        // These nodes have one pod more than the others.
        let larger = pods.checked_rem(nodes)?;
        let mut all = BlockSizePlan {
            pods_without_address: 0,
            pool: empty.clone(),
            first_failure: None,
            ..self.place(0..1)
        };
        for alike in [0..larger, larger..nodes] {
            if alike.is_empty() {
                continue;
            }
            let one = self.place(alike.start..alike.start + 1);
            let times = alike.len();
            let blocks = (empty.free_blocks - one.pool.free_blocks) * times as u128;
            let blocks_left = all.pool.free_blocks.checked_sub(blocks);
            all.pool.free_blocks = blocks_left.filter(|left| *left > 0)?;
            all.pool.free -= (empty.free - one.pool.free) * times as u128;
            all.pool.routes += one.pool.routes * times;
            all.pods_without_address += one.pods_without_address * times;
            all.first_failure = all.first_failure.or(one.first_failure);
        }
        all.pool.fill = Some(percent(1.0 - all.pool.free as f64 / empty.free as f64));
        Some(all)
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use ipam::MemStore;
    use ipam::model::Config;
    use serde_json::json;

    use super::super::changes::new_pool;
    use super::*;

    /// Compares both ways, and returns the result if nodes could be multiplied.
    fn compare(plan: &Plan, cidr: &str, block_size: u8) -> Option<BlockSizePlan> {
        let cidr = cidr.parse().expect("a CIDR");
        let empty = block_on(Capacity::read(&MemStore::new(), Vec::new())).expect("read");
        let mut capacity = empty.with_config(plan.config.clone());
        capacity.put_pool(POOL, new_pool(cidr, block_size));
        let pool = PlannedPool {
            plan,
            cidr,
            capacity,
            now: Time::UNIX_EPOCH,
        };
        let multiplied = pool.multiply_alike_nodes()?;
        let placed = pool.place(0..plan.nodes);
        assert_eq!(format!("{multiplied:?}"), format!("{placed:?}"));
        Some(multiplied)
    }

    fn plan(nodes: usize, pods: usize, tunnels: usize, config: &Config) -> Plan {
        Plan {
            nodes,
            pods,
            tunnels,
            config: config.clone(),
        }
    }

    #[test]
    fn multiplied_nodes_give_the_result_of_placing_each() {
        let limited = Config {
            strict_affinity: true,
            max_blocks_per_host: 2,
            ..Config::default()
        };
        let pools = [("10.0.0.0/25", 29), ("10.0.0.0/24", 32), ("fd00::/48", 125)];
        for config in [&Config::default(), &limited] {
            for (nodes, tunnels) in [(1, 1), (3, 0), (4, 1), (8, 1)] {
                for pods in [0, 2, 29, 61, 64, 100] {
                    for (cidr, block_size) in pools {
                        compare(&plan(nodes, pods, tunnels, config), cidr, block_size);
                    }
                }
            }
        }
    }

    #[test]
    fn nodes_are_multiplied_only_while_blocks_are_left() {
        // One node has 8 pods and needs two blocks; three have 7 pods and need one.
        let small = plan(4, 29, 1, &Config::default());
        let result = compare(&small, "10.0.0.0/26", 29).expect("5 of 8 blocks");
        let expected = json!({"state": "enabled", "blockSize": 29, "fill": 52, "free": 31,
            "freeBlocks": 3, "borrowed": 0, "routes": 5});
        assert_eq!(json!(result.pool), expected);
        assert!(compare(&small, "10.0.0.0/27", 29).is_none());
    }
}
