//! Running pods that the state of their pools may cut off from other nodes.
//!
//! Calico needs a pool to route a block, and a node gives up its VXLAN tunnel address if no enabled
//! pool offers one. Settings of Felix and BGP are not read, so no text claims that traffic is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::AddressUsers;
use ipam::model::PoolKind;
use ipam::pools::{Family, Use, deselects, enabled};
use ipam::selector::Selector;
use ipam::{Inventory, Row};
use ipam_accounting::facts::{NodeId, OwnerClass, PodId};
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_objects::wire::Encapsulation;
use ipnet::IpNet;

use crate::facts::cidrs_of;
use crate::placement::Host;
use crate::trial::{Change, Trial};
use crate::{Affected, Area, Facts, Problem, ProblemKind, Severity, Step, runbooks};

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
pub fn used_without_pool(
    cache: &Inventory,
    family: Family,
) -> impl Iterator<Item = (IpNet, IpAddr)> {
    cache
        .tracker
        .blocks()
        .filter(move |(cidr, pool)| pool.is_none() && Family::of(*cidr) == family)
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
    let blocks: BTreeSet<_> = used_without_pool(facts.cache, family)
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
        .with_effect("brings the routes back at once. The next steps are needed only if you cannot restore the pool");
    Some(step)
}

/// Returns what the lack of any enabled pool means for running pods.
pub(crate) fn without_enabled_pool(facts: &Facts<'_>, family: Family) -> Option<String> {
    let cache = facts.cache;
    let is_all_lost = facts.pools.is_empty()
        && facts.scope.of_cluster().is_none()
        && cache.reported().any(|(ip, _)| Family::of_ip(ip) == family);
    if is_all_lost || used_without_pool(cache, family).next().is_some() {
        return Some(format!("the running pods of a deleted pool {UNREACHABLE}"));
    }
    let has_lost_tunnels = !LostTunnels::find(facts, family).is_empty();
    has_lost_tunnels
        .then(|| format!("running pods {UNREACHABLE}, because VXLAN tunnels need an enabled pool"))
}

/// A disabled pool that was the last one for the VXLAN tunnels of some nodes.
pub(crate) struct LostTunnels<'a> {
    pub pool: &'a str,
    /// The pods on these nodes whose addresses are routed through the tunnel.
    pods: BTreeSet<&'a str>,
}

impl<'a> LostTunnels<'a> {
    /// Returns all such pools of a family.
    pub(crate) fn find(facts: &Facts<'a>, family: Family) -> Vec<Self> {
        let vxlan: BTreeMap<&str, &Row<PoolKind>> = facts
            .pools
            .iter()
            .filter(|row| {
                row.value
                    .cidr
                    .as_ref()
                    .is_ok_and(|cidr| Family::of(*cidr) == family)
            })
            .filter(|row| Encapsulation::read(row).is_some_and(|modes| modes.vxlan))
            .map(|row| (row.key.as_str(), row))
            .collect();
        let mut disabled: Vec<(&Row<PoolKind>, Selector)> = vxlan
            .values()
            .filter(|row| {
                row.value.disabled && !row.value.deleting && row.value.allows(Use::Tunnel)
            })
            .filter_map(|row| Some((*row, row.value.node_selector.parse().ok()?)))
            .collect();
        if disabled.is_empty() || facts.cache.holds.unknown_pools {
            return Vec::new();
        }
        // A pool without blocks may only stand for another network.
        disabled.sort_by_cached_key(|(row, _)| {
            !row.value
                .cidr
                .as_ref()
                .is_ok_and(|cidr| facts.has_blocks(*cidr))
        });
        let mut open = enabled(facts.pools, family);
        open.retain(|pool| vxlan.contains_key(pool.name.as_str()) && pool.pool.allows(Use::Tunnel));

        let mut pods_by_pool = BTreeMap::<&str, BTreeSet<&str>>::new();
        for node in facts.cache.live_nodes() {
            let host = Host::of(facts.cache, node);
            // A Windows node takes its tunnel address from its own block.
            if host.windows || open.iter().any(|pool| !deselects(pool, &host.labels)) {
                continue;
            }
            if let Some((row, _)) = disabled
                .iter()
                .find(|(_, selector)| selector.matches(&host.labels))
            {
                for pod in pods_in(facts.cache, node, &vxlan) {
                    pods_by_pool.entry(&row.key).or_default().insert(pod);
                }
            }
        }
        pods_by_pool
            .into_iter()
            .map(|(pool, pods)| Self { pool, pods })
            .collect()
    }

    pub(crate) fn problem(&self, facts: &Facts<'_>) -> Problem {
        let pool = self.pool;
        let cause = format!("{} {UNREACHABLE}", quantity(self.pods.len(), "pod", "pods"));
        Problem {
            affected: Affected::of(&self.pods),
            evidence: vec![format!(
                "if you are draining pool {pool}, add a VXLAN pool that allows tunnels instead of enabling it"
            )],
            steps: enable_for_tunnels(facts, pool),
            ..Problem::new(ProblemKind::DisabledPool, Area::Pools, Severity::Outage, cause)
        }
        .with_detail(format!("pool {pool} is disabled, and no other pool provides VXLAN tunnel addresses"))
    }
}

/// Returns the pods of a node that have an address in one of these pools.
fn pods_in<'a>(
    cache: &'a Inventory,
    node: NodeId,
    pools: &BTreeMap<&str, &Row<PoolKind>>,
) -> Vec<&'a str> {
    cache
        .allocations_of(node)
        .filter(|(_, block, _)| pools.contains_key(cache.pool_text(block.cidr)))
        .filter_map(|(_, block, slot)| pod_at(cache, block, slot))
        .map(|pod| cache.pod_text(pod))
        .collect()
}

/// Returns the steps that end [`LostTunnels`].
pub(crate) fn enable_for_tunnels(facts: &Facts<'_>, pool: &str) -> Vec<Step> {
    match Trial::new(facts) {
        Some(mut trial) => trial.advise(
            Change::Enable(pool.into()),
            "gives the nodes tunnel addresses again",
        ),
        None => Trial::ask_doctor(),
    }
}
