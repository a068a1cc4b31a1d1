//! Gives the nodes of a planned cluster their addresses from a pool with one block size.

use ipam::audit::TunnelPools;
use ipam::capacity::{Capacity, Shortage};
use ipam::pools::{Family, Use};
use ipam::{Owner, Time};
use ipnet::IpNet;

use super::args::share;
use super::calculator::BlockSizePlan;
use super::figures::{PoolFigures, figures};
use super::plan::Plan;
use crate::commands::show::percent;
use crate::placement::{Host, Placement, PlacementResult, Shortfall};

/// Name of the pool.
pub(super) const POOL: &str = "planned";

/// An empty pool, and the cluster that is planned in it.
pub(super) struct PlannedPool<'a> {
    pub plan: &'a Plan,
    pub cidr: IpNet,
    pub capacity: Capacity,
    pub now: Time,
}

fn host(index: usize) -> Host {
    Host {
        name: format!("node-{}", index + 1),
        ..Host::default()
    }
}

fn pool_figures(capacity: &Capacity) -> PoolFigures {
    figures(capacity, &[]).remove(POOL).unwrap_or_default()
}

impl PlannedPool<'_> {
    /// Assigns the addresses of the nodes, one after the other.
    pub fn place(&self) -> BlockSizePlan {
        let empty = pool_figures(&self.capacity);
        let family = Family::of(self.cidr);
        let first = host(0).name;
        let mut placement = Placement::new(self.capacity.clone(), TunnelPools::default(), self.now);
        for index in 0..self.plan.nodes {
            for (purpose, wanted) in self.demand(index) {
                placement.addresses(&host(index), purpose, family, &[], wanted);
            }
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

    /// Returns the result of [`Self::place`] for a pool without reservations. All its blocks are
    /// alike, so it is enough to count them and their addresses.
    pub fn count(&self) -> BlockSizePlan {
        let empty = pool_figures(&self.capacity);
        let family = Family::of(self.cidr);
        let addresses_per_block: u32 = 1 << (family.bits() - empty.block_size);
        let mut pool = Counts {
            plan: self.plan,
            addresses_per_block: addresses_per_block as usize,
            figures: empty.clone(),
            spare: 0,
        };
        let mut max_nodes = 0;
        let mut pods_without_address = 0;
        let mut first_failure = None;
        for index in 0..self.plan.nodes {
            let mut node = Node::default();
            for (purpose, wanted) in self.demand(index) {
                let Some((missing, why)) = pool.assign(&mut node, wanted) else {
                    continue;
                };
                if purpose == Use::Workload {
                    pods_without_address += missing;
                }
                first_failure.get_or_insert_with(|| Shortfall {
                    missing,
                    ..Shortfall::new(&host(index), purpose, family, wanted, why.to_string())
                });
            }
            pool.spare += node.free;
            if index == 0 && first_failure.is_none() {
                max_nodes = (empty.free_blocks.checked_div(node.blocks as u128)).unwrap_or(0);
            }
        }
        let mut figures = pool.figures;
        figures.fill = Some(percent(1.0 - figures.free as f64 / empty.free as f64));
        BlockSizePlan {
            addresses_per_block,
            max_nodes,
            pods_without_address,
            recommended: false,
            pool: figures,
            first_failure,
        }
    }

    /// Returns the numbers of addresses that a node asks for, in their order.
    fn demand(&self, index: usize) -> [(Use, usize); 2] {
        let pods = share(self.plan.pods, self.plan.nodes, index);
        [(Use::Tunnel, self.plan.tunnels), (Use::Workload, pods)]
    }
}

/// A pool whose blocks are only counted.
struct Counts<'a> {
    plan: &'a Plan,
    addresses_per_block: usize,
    figures: PoolFigures,
    /// Free addresses in the blocks of earlier nodes.
    spare: usize,
}

/// The blocks of a node, and their free addresses.
#[derive(Default)]
struct Node {
    blocks: usize,
    free: usize,
}

impl Counts<'_> {
    /// Assigns addresses from the node's blocks, then from new ones, and then from those of others.
    /// Returns how many are missing, and why.
    fn assign(&mut self, node: &mut Node, wanted: usize) -> Option<(usize, Shortage)> {
        let limit = self.plan.block_limit();
        while node.free < wanted && node.blocks < limit && self.figures.free_blocks > 0 {
            node.blocks += 1;
            node.free += self.addresses_per_block;
            self.figures.free_blocks -= 1;
            self.figures.routes += 1;
        }
        let own = wanted.min(node.free);
        node.free -= own;
        let is_at_limit = node.blocks == limit;
        let may_borrow = !is_at_limit && !self.plan.config.strict_affinity;
        let borrowed = (wanted - own).min(if may_borrow { self.spare } else { 0 });
        self.spare -= borrowed;
        self.figures.add_borrowed(borrowed);
        self.figures.free -= (own + borrowed) as u128;
        let why = if is_at_limit {
            Shortage::Refused(ipam::Error::BlockLimit(limit as u32))
        } else if self.spare > 0 {
            Shortage::StrictAffinity
        } else {
            Shortage::Exhausted
        };
        let missing = wanted - own - borrowed;
        (missing > 0).then_some((missing, why))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::executor::block_on;
    use ipam::MemStore;
    use ipam::model::Config;

    use super::super::changes::new_pool;
    use super::*;

    /// Compares both ways, and returns the result.
    fn compare(plan: &Plan, cidr: &str, block_size: u8) -> BlockSizePlan {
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
        let counted = pool.count();
        assert_eq!(format!("{counted:?}"), format!("{:?}", pool.place()));
        counted
    }

    #[test]
    fn counting_gives_the_result_of_real_assignments() {
        let configs = [(false, 0), (true, 0), (true, 2)].map(|(strict, limit)| Config {
            strict_affinity: strict,
            max_blocks_per_host: limit,
            ..Config::default()
        });
        let pools = [
            ("10.0.0.0/28", 28),
            ("10.0.0.0/26", 29),
            ("10.0.0.0/26", 31),
            ("10.0.0.0/26", 32),
            ("fd00::/48", 125),
        ];
        let mut reasons = BTreeSet::new();
        let mut borrowed = 0;
        for config in configs {
            for (nodes, tunnels) in [(1, 1), (3, 0), (4, 1), (7, 2), (12, 1)] {
                for pods in [0, 2, 29, 48, 61, 64, 130] {
                    let plan = Plan {
                        nodes,
                        pods,
                        tunnels,
                        config: config.clone(),
                    };
                    for (cidr, block_size) in pools {
                        let result = compare(&plan, cidr, block_size);
                        borrowed += result.pool.borrowed;
                        reasons.extend(result.first_failure.map(|failure| failure.reason));
                    }
                }
            }
        }
        // Both limits, strict affinity, and an exhausted pool.
        assert_eq!(reasons.len(), 4, "{reasons:?}");
        assert!(borrowed > 0);
    }
}
