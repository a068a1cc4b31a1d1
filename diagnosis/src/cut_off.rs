//! Running pods that the state of their pools may cut off from other nodes.
//!
//! Calico needs a pool to route a block, and a node gives up its VXLAN tunnel address if no enabled
//! pool offers one. Settings of Felix and BGP are not read, so no text claims that traffic is lost.

mod affinities;
mod tunnels;

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::AddressUsers;
use ipam::model::PoolKind;
use ipam::pools::Family;
use ipam::{Inventory, Row};
use ipam_accounting::facts::{OwnerClass, PodId};
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_accounting::set::overlap;
use ipnet::IpNet;

use crate::facts::cidrs_of;
use crate::{Facts, Step, runbooks};

pub(crate) use self::affinities::{announced_affinity, condition_of_replacement};
pub use self::tunnels::needed_vxlan_tunnels;
pub(crate) use self::tunnels::{
    LastTunnelPool, LostTunnels, OverlayPools, nodes_without_tunnel, vxlan_tunnel,
};

pub(crate) const UNREACHABLE: &str = "may be unreachable from other nodes";

/// Returns the pod that owns and reports an allocation. Another pod with the same address may be one
/// of another plugin.
pub(crate) fn pod_at(cache: &Inventory, block: &CachedBlock, slot: &Slot) -> Option<PodId> {
    cache
        .reporters(block.ip(slot))
        .find(|pod| match slot.class() {
            OwnerClass::Pod(owner) => owner == *pod,
            OwnerClass::Vm(vm) => vm.is_none_or(|vm| cache.runs_vm(*pod, vm)),
            OwnerClass::Tunnel | OwnerClass::Windows | OwnerClass::Unowned | OwnerClass::Other => {
                false
            }
        })
}

/// Returns the addresses that pods use in blocks that belong to no pool, each after its block.
pub fn used_without_pool<'a>(
    cache: &'a Inventory,
    pools: impl IntoIterator<Item = &'a Row<PoolKind>>,
    family: Family,
) -> impl Iterator<Item = (IpNet, IpAddr)> {
    // The tracker omits a pool that is being deleted, but Calico still routes its blocks.
    let deleting = cidrs_of(pools.into_iter().filter(|row| row.value.deleting));
    cache
        .tracker
        .blocks()
        .filter(move |(cidr, pool)| pool.is_none() && Family::of(*cidr) == family)
        .filter(move |(cidr, _)| !deleting.iter().any(|pool| pool.contains(cidr)))
        .filter_map(|(cidr, _)| cache.block_of(cidr))
        .flat_map(move |(_, block)| {
            block
                .slots
                .iter()
                .filter(move |slot| pod_at(cache, block, slot).is_some())
                .map(|slot| (block.cidr, block.ip(slot)))
        })
}

/// Returns the step that restores a deleted pool, unless its range is known to have other users.
pub(crate) fn restoration(facts: &Facts<'_>, family: Family) -> Option<Step> {
    let blocks: BTreeSet<_> = used_without_pool(facts.cache, facts.pools, family)
        .map(|(block, _)| block)
        .collect();
    let first = *blocks.first()?;
    let last = *blocks.last()?;
    // The pool was at least this large.
    let range =
        std::iter::successors(Some(first), IpNet::supernet).find(|net| net.contains(&last))?;
    let users = AddressUsers::new(facts.cache, facts.scope);
    if cidrs_of(facts.pools)
        .into_iter()
        .any(|pool| overlap(pool, range))
        || users.external().any(|(ip, _)| range.contains(&ip))
    {
        return None;
    }
    let text = format!("restore the pool that contained block {first}, with its original settings");
    let step = Step::see(text, runbooks::LOST_POOL)
        .after_checking("its range overlaps no other pool, node network or Service range")
        .with_effect("brings the routes back at once, and then no pod needs a restart");
    Some(step)
}

/// Returns what the lack of any enabled pool means for running pods.
pub(crate) fn without_enabled_pool(facts: &Facts<'_>, family: Family) -> Option<String> {
    let cache = facts.cache;
    let is_all_lost = facts.pools.is_empty()
        && facts.scope.of_cluster().is_none()
        && cache.reported().any(|(ip, _)| Family::of_ip(ip) == family);
    if is_all_lost
        || used_without_pool(cache, facts.pools, family)
            .next()
            .is_some()
    {
        return Some(format!("the running pods of a deleted pool {UNREACHABLE}"));
    }
    let has_lost_tunnels = !LostTunnels::find(facts, family).is_empty();
    has_lost_tunnels
        .then(|| format!("running pods {UNREACHABLE}, because VXLAN tunnels need an enabled pool"))
}
