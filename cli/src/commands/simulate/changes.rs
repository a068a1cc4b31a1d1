//! Changes of pools, reservations and allocations, which precede all new assignments.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::TunnelPools;
use ipam::capacity::Capacity;
use ipam::model::{Allocatable, Pool, PoolKind};
use ipam::pools::{Family, Use, enabled};
use ipam::{Block, Owner, Row};
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{AllocRef, BlockOwner, CachedBlock, Slot};
use ipam_accounting::set::overlap;
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipam_diagnosis::placement::{Host, Placement, find_pool};
use ipam_diagnosis::{default_pool, model_of};
use ipam_inspect::tunnel_pools;
use ipnet::IpNet;

use super::args::{SimulateArgs, check_block_size, family_of};
use super::refused;
use crate::Error;
use crate::releasable::UnitStates;
use crate::snapshot::Loaded;

/// A range from which pods cannot have addresses.
struct SpecialRange {
    name: &'static str,
    v4: &'static str,
    v6: &'static str,
}

const SPECIAL_RANGES: [SpecialRange; 3] = [
    SpecialRange {
        name: "loopback",
        v4: "127.0.0.0/8",
        v6: "::1/128",
    },
    SpecialRange {
        name: "link-local",
        v4: "169.254.0.0/16",
        v6: "fe80::/10",
    },
    SpecialRange {
        name: "multicast",
        v4: "224.0.0.0/4",
        v6: "ff00::/8",
    },
];

/// Requires that a new pool can have this name and CIDR.
fn check_new_pool(name: &str, cidr: IpNet) -> Result<(), Error> {
    if name.contains('/') {
        return refused(format!(
            "{name} is not a valid pool name. Use --add-pool NAME={cidr}"
        ));
    }
    for SpecialRange { name: what, v4, v6 } in SPECIAL_RANGES {
        let overlaps = |net: &&str| net.parse().is_ok_and(|net| overlap(net, cidr));
        if let Some(net) = [v4, v6].into_iter().find(overlaps) {
            return refused(format!(
                "{cidr} overlaps the {what} range {net}, which pods cannot use"
            ));
        }
    }
    Ok(())
}

/// Adds reservations, each of which must concern one of the pools.
pub(super) fn reserve(
    capacity: &mut Capacity,
    nets: &[IpNet],
    pools: &[IpNet],
) -> Result<(), Error> {
    let is_outside = |net: &&IpNet| !pools.iter().any(|pool| overlap(*pool, **net));
    if let Some(net) = nets.iter().find(is_outside) {
        return refused(format!(
            "{net} is not in any pool, so reserving it has no effect"
        ));
    }
    capacity.reserve(nets);
    Ok(())
}

/// The cluster after the changes.
pub(super) struct Changed {
    pub capacity: Capacity,
    pub tunnels: TunnelPools,
    /// Pools that were added, disabled, and created again with another block size.
    added: Vec<IpNet>,
    disabled: Vec<IpNet>,
    recreated: Vec<IpNet>,
}

/// What became of the allocations of the cluster.
#[derive(Default)]
pub(super) struct Allocations {
    /// The block of each address that is borrowed before the changes.
    pub borrowed_before: Vec<IpNet>,
    /// The block of each of these addresses that stays.
    pub borrowed_after: Vec<IpNet>,
    /// Number of leaked addresses that were released.
    pub reclaimed: usize,
    /// Tunnels of disabled pools, by node and type, with their pool.
    tunnels: BTreeMap<(NodeId, usize), IpNet>,
    /// Disabled pools in which pods stay.
    pools_with_pods: BTreeSet<IpNet>,
    /// Numbers of addresses that recreated pools must assign again; tunnels come first.
    to_reassign: BTreeMap<Reassignment, usize>,
}

/// A request for addresses of a recreated pool. The order of the fields is that of the requests.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Reassignment {
    is_after_tunnels: bool,
    node: Option<NodeId>,
    pool: IpNet,
    purpose: Use,
}

impl Changed {
    /// Applies the changes of pools, reservations and settings.
    pub(super) fn new(
        args: &SimulateArgs,
        loaded: &Loaded,
        before: &Capacity,
    ) -> Result<Self, Error> {
        let mut changed = Self {
            capacity: before.clone().with_config(args.config(loaded.config())?),
            tunnels: tunnel_pools(before.pool_rows()).unwrap_or_default(),
            added: Vec::new(),
            disabled: Vec::new(),
            recreated: Vec::new(),
        };
        for (name, cidr) in &args.add_pool {
            changed.add(name.as_deref(), *cidr)?;
        }
        for name in &args.disable_pool {
            changed.disable(name)?;
        }
        for (name, selector) in &args.pool_selector {
            let (mut row, _) = find_pool(changed.capacity.pool_rows(), name)?;
            row.value.node_selector.clone_from(selector);
            changed.capacity.put_pool(&row.key, row.value);
        }
        let mut sized = BTreeSet::new();
        for (name, size) in &args.block_size {
            let name = changed.set_block_size(name.as_deref(), *size)?;
            if !sized.insert(name.clone()) {
                return refused(format!(
                    "two block sizes were specified for pool {name}. You can compare block sizes \
                     only with --cidr"
                ));
            }
        }
        let mut pools = Vec::new();
        for pool in changed.capacity.pool_rows().iter().map(|row| &row.value) {
            let Ok(cidr) = pool.cidr else { continue };
            if changed.added.contains(&cidr) {
                check_block_size(cidr, pool.block_size)?;
            }
            pools.push(cidr);
        }
        reserve(&mut changed.capacity, &args.reserve, &pools)?;
        Ok(changed)
    }

    fn is_added(&self, row: &Row<PoolKind>) -> bool {
        let cidr = row.value.cidr.as_ref();
        cidr.is_ok_and(|cidr| self.added.contains(cidr))
    }

    /// Returns the new pools, with all changes.
    pub(super) fn added_pools(&self) -> Vec<Row<PoolKind>> {
        let rows = self.capacity.pool_rows().iter();
        rows.filter(|row| self.is_added(row)).cloned().collect()
    }

    fn add(&mut self, name: Option<&str>, cidr: IpNet) -> Result<(), Error> {
        let rows = self.capacity.pool_rows();
        let name = match (name, self.added.len()) {
            (Some(name), _) => name.to_owned(),
            (None, 0) => "new-pool".into(),
            (None, n) => format!("new-pool-{}", n + 1),
        };
        check_new_pool(&name, cidr)?;
        if rows.iter().any(|row| row.key == name) {
            return refused(format!(
                "pool {name} already exists. Use --add-pool NAME={cidr} with another name"
            ));
        }
        let overlaps = |pool: &Pool| pool.cidr.as_ref().is_ok_and(|net| overlap(*net, cidr));
        if let Some(row) = rows.iter().find(|row| overlaps(&row.value)) {
            return refused(format!(
                "{cidr} overlaps pool {}, and Calico does not allow overlapping pools",
                row.key
            ));
        }
        let family = Family::of(cidr);
        let model = model_of(rows, &name, family).filter(|row| !self.is_added(row));
        let others = match model {
            Some(row) => vec![row.key.clone()],
            None => Vec::from_iter(enabled(rows, family).into_iter().map(|pool| pool.name)),
        };
        let pool = match model {
            Some(row) => Pool {
                cidr: Ok(cidr),
                disabled: false,
                deleting: false,
                allocatable: Allocatable::Unstated,
                ..row.value.clone()
            },
            // Calico's default for both families is a block of 64 addresses.
            None => default_pool(cidr, family.bits() - 6),
        };
        for mode in [&mut self.tunnels.ipip, &mut self.tunnels.vxlan] {
            if others.iter().any(|other| mode.contains(other)) {
                mode.insert(name.clone());
            }
        }
        self.capacity.put_pool(&name, pool);
        self.added.push(cidr);
        Ok(())
    }

    fn disable(&mut self, name: &str) -> Result<(), Error> {
        let (mut row, cidr) = find_pool(self.capacity.pool_rows(), name)?;
        if self.added.contains(&cidr) {
            return refused(format!(
                "pool {} cannot be both added and disabled",
                row.key
            ));
        }
        row.value.disabled = true;
        self.capacity.put_pool(&row.key, row.value);
        self.disabled.push(cidr);
        Ok(())
    }

    /// Returns the pool that a block size without a name is for: the only new pool of its family, or
    /// else the only enabled one for pods.
    fn only_pool(&self, size: u8) -> Result<String, Error> {
        let mut pools = enabled(self.capacity.pool_rows(), family_of(size));
        if pools.iter().any(|pool| self.added.contains(&pool.cidr)) {
            pools.retain(|pool| self.added.contains(&pool.cidr));
        }
        pools.retain(|enabled| enabled.pool.allows(Use::Workload));
        let names: Vec<String> = pools.into_iter().map(|pool| pool.name).collect();
        match &names[..] {
            [only] => Ok(only.clone()),
            [] => refused(format!(
                "no enabled pool for pods can have block size {size}"
            )),
            [first, ..] => refused(format!(
                "block size {size} could apply to several pools ({}). Specify one, as in \
                 --block-size {first}={size}",
                names.join(", ")
            )),
        }
    }

    /// Sets the block size of a pool, and returns its name.
    fn set_block_size(&mut self, name: Option<&str>, size: u8) -> Result<String, Error> {
        let name = name.map_or_else(|| self.only_pool(size), |name| Ok(name.into()))?;
        let (mut row, cidr) = find_pool(self.capacity.pool_rows(), &name)?;
        check_block_size(cidr, size)?;
        let usable = enabled(self.capacity.pool_rows(), Family::of(cidr));
        if !usable.iter().any(|pool| pool.name == row.key) {
            return refused(format!(
                "pool {} is not enabled, so its block size has no effect",
                row.key
            ));
        }
        if !self.added.contains(&cidr) && row.value.block_size != size {
            self.capacity
                .remove_blocks(|block| cidr.contains(&block.cidr.net()));
            self.recreated.push(cidr);
        }
        row.value.block_size = size;
        self.capacity.put_pool(&row.key, row.value);
        Ok(row.key)
    }

    /// Frees the addresses that are reclaimed or move.
    pub(super) fn free(&mut self, args: &SimulateArgs, loaded: &Loaded, now: Time) -> Allocations {
        let cache = &loaded.cache;
        let mut units = UnitStates::default();
        let mut allocations = Allocations::default();
        let mut freed = Vec::<IpAddr>::new();
        for (id, block) in cache.blocks() {
            let within = |pools: &[IpNet]| pools.iter().copied().find(|p| p.contains(&block.cidr));
            let recreated = within(&self.recreated);
            let disabled = within(&self.disabled);
            for slot in &block.slots {
                let member = cache.member(block, slot, now);
                let is_leaked = member.verdict.leak().is_some();
                let at = AllocRef {
                    block: id,
                    ordinal: slot.ordinal,
                };
                let mut is_open = || loaded.obstacle(&mut units, at).is_none();
                let moving_tunnel = if is_leaked {
                    None
                } else {
                    slot.node().zip(slot.tunnel()).zip(disabled)
                };
                let is_of_pod = matches!(slot.class(), OwnerClass::Pod(_)) && !is_leaked;
                if is_of_pod && let Some(pool) = disabled {
                    allocations.pools_with_pods.insert(pool);
                }
                let is_reclaimed = args.reclaim_leaks && is_leaked && is_open();
                let borrowed = is_borrowed(block, slot);
                if borrowed {
                    allocations.borrowed_before.push(block.cidr);
                }
                if is_reclaimed {
                    allocations.reclaimed += 1;
                }
                match recreated {
                    Some(pool) if !is_leaked => allocations.assign_again(pool, block, slot),
                    None if is_reclaimed || moving_tunnel.is_some() => {
                        allocations.tunnels.extend(moving_tunnel);
                        freed.push(block.ip(slot));
                    }
                    None if borrowed => allocations.borrowed_after.push(block.cidr),
                    _ => {}
                }
            }
        }
        self.capacity.free(freed, now);
        if args.reclaim_leaks {
            self.remove_empty_blocks_of_departed_nodes(cache);
        }
        allocations
    }

    fn remove_empty_blocks_of_departed_nodes(&mut self, cache: &Inventory) {
        let has_departed = |block: &Block| match block.owner() {
            Some(Owner::Host(name)) => cache
                .node_id(&name)
                .is_some_and(|node| cache.node(node).is_absent()),
            _ => false,
        };
        self.capacity
            .remove_blocks(|block| block.is_empty() && has_departed(block));
    }
}

fn is_borrowed(block: &CachedBlock, slot: &Slot) -> bool {
    let is_foreign = |node| ![BlockOwner::Host(node), BlockOwner::Virtual].contains(&block.owner);
    slot.node().is_some_and(is_foreign)
}

impl Allocations {
    fn assign_again(&mut self, pool: IpNet, block: &CachedBlock, slot: &Slot) {
        let owner = match block.owner {
            BlockOwner::Host(node) => Some(node),
            BlockOwner::Virtual | BlockOwner::Nobody => None,
        };
        let (purpose, node) = match (slot.class(), block.owner) {
            // A Windows node keeps these addresses in its new blocks, too.
            (OwnerClass::Windows, _) => return,
            (_, BlockOwner::Virtual) => (Use::LoadBalancer, None),
            (OwnerClass::Tunnel, _) => (Use::Tunnel, slot.node().or(owner)),
            _ => (Use::Workload, slot.node().or(owner)),
        };
        let key = Reassignment {
            is_after_tunnels: purpose != Use::Tunnel,
            node,
            pool,
            purpose,
        };
        *self.to_reassign.entry(key).or_default() += 1;
    }

    /// Assigns the addresses that have to move. Pods need the `needed_tunnels`, whichever pool they use.
    pub(super) fn place(
        &self,
        loaded: &Loaded,
        needed_tunnels: &[usize],
        placement: &mut Placement,
    ) {
        let cache = &loaded.cache;
        for (request, count) in &self.to_reassign {
            let Reassignment {
                node,
                pool,
                purpose,
                ..
            } = request;
            // An address in use needs a place, even if its node is unknown.
            let host = match node {
                Some(node) => Host::of(cache, *node),
                None if *purpose == Use::LoadBalancer => Host::of_load_balancers(),
                None => Host {
                    name: "unknown".into(),
                    ..Host::default()
                },
            };
            placement.addresses(&host, *purpose, Family::of(*pool), &[*pool], *count);
        }
        for ((node, tunnel), pool) in &self.tunnels {
            if let Some(host) = Host::from_node(cache, *node)
                && !placement.tunnel(&host, *tunnel)
                && (needed_tunnels.contains(tunnel) || self.pools_with_pods.contains(pool))
            {
                placement.lose_tunnel(&host, *tunnel, Family::of(*pool));
            }
        }
    }
}
