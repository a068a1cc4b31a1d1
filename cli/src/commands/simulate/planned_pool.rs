//! Gives the nodes of a planned cluster their addresses from a pool with one block size.
//!
//! Real assignments take seconds for thousands of nodes, so the addresses are only counted. The tests
//! compare both ways.

use std::net::IpAddr;

use ipam::Ranges;
use ipam::capacity::{Capacity, Shortage};
use ipam::order::BlockOrder;
use ipam::pools::{Family, Use};
use ipam_accounting::set::{addr_at, number, size};
use ipam_diagnosis::placement::{Host, Shortfall};
use ipam_objects::text::percent;
use ipnet::IpNet;

use super::args::share;
use super::calculator::BlockSizePlan;
use super::figures::{PoolFigures, figures};
use super::plan::Plan;

/// Name of the pool.
pub(super) const POOL: &str = "planned";

/// An empty pool, and the cluster that is planned in it.
pub(super) struct PlannedPool<'a> {
    pub plan: &'a Plan,
    pub cidr: IpNet,
    pub reserved: &'a [IpNet],
    /// Has the pool and the reservations.
    pub capacity: Capacity,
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
    /// Counts the blocks and addresses that the nodes get, one after the other.
    pub(super) fn count(&self) -> BlockSizePlan {
        let empty = pool_figures(&self.capacity);
        let family = Family::of(self.cidr);
        let addresses_per_block: u32 = 1 << (family.bits() - empty.block_size);
        let mut pool = Counts {
            plan: self.plan,
            cidr: self.cidr.trunc(),
            taken: self.reserved.iter().copied().collect(),
            figures: empty.clone(),
            spare: 0,
        };
        let mut max_nodes = 0;
        let mut pods_without_address = 0;
        let mut first_failure = None;
        for index in 0..self.plan.nodes {
            let host = host(index);
            let mut node = Node {
                name: &host.name,
                blocks: 0,
                free: 0,
            };
            for (purpose, wanted) in self.demand(index) {
                let Some((missing, why)) = pool.assign(&mut node, wanted) else {
                    continue;
                };
                if purpose == Use::Workload {
                    pods_without_address += missing;
                }
                first_failure.get_or_insert_with(|| Shortfall {
                    missing,
                    ..Shortfall::new(&host, purpose, family, wanted, why.to_string())
                });
            }
            pool.spare += node.free;
            if index == 0 && first_failure.is_none() {
                max_nodes = (empty.free_blocks.checked_div(node.blocks as u128)).unwrap_or(0);
            }
        }
        let mut figures = pool.figures;
        if empty.free > 0 {
            figures.fill = Some(percent(1.0 - figures.free as f64 / empty.free as f64));
        }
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

/// A pool whose addresses are only counted.
struct Counts<'a> {
    plan: &'a Plan,
    cidr: IpNet,
    /// The reserved addresses, and those of claimed blocks.
    taken: Ranges,
    figures: PoolFigures,
    /// Free addresses in the blocks of earlier nodes.
    spare: usize,
}

/// The blocks of a node, and their free addresses.
struct Node<'a> {
    name: &'a str,
    blocks: usize,
    free: usize,
}

impl Counts<'_> {
    /// Assigns addresses from the node's blocks, then from new ones, and then from those of others.
    /// Returns how many are missing, and why.
    fn assign(&mut self, node: &mut Node<'_>, wanted: usize) -> Option<(usize, Shortage)> {
        let limit = self.plan.block_limit();
        while node.free < wanted
            && node.blocks < limit
            && let Some(free) = self.claim(node.name)
        {
            node.blocks += 1;
            node.free += free;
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

    /// Claims the first block, in the order of a node, that is neither claimed nor wholly reserved.
    /// Returns the number of its addresses that are not reserved.
    fn claim(&mut self, node: &str) -> Option<usize> {
        let block_size = self.figures.block_size;
        // The nonce orders only blocks of one address, which are all alike.
        let start = BlockOrder::new(self.cidr, block_size, node, 0).next()?;
        let after_start = self.first_not_taken(start.net().network());
        let ip = after_start.or_else(|| self.first_not_taken(self.cidr.network()))?;
        let block = IpNet::new(ip, block_size).ok()?.trunc();
        let free = size(block) - self.taken.count_in(block);
        self.taken.insert(block);
        Some(free as usize)
    }

    /// Returns the first address from `from` to the end of the pool that is not taken.
    fn first_not_taken(&self, from: IpAddr) -> Option<IpAddr> {
        match self.taken.end_of(from.into()) {
            None => Some(from),
            Some(last) => addr_at(
                self.cidr,
                last.checked_add(1)? - number(self.cidr.network()),
            ),
        }
    }
}

#[cfg(test)]
mod tests;
