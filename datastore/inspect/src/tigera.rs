//! The IP families that the Tigera operator writes into the CNI configuration.
//!
//! From Calico v3.28, it makes every new pod ask for each family that has a pool which is not
//! disabled. It ignores the selectors, the mode and the uses of that pool. The running pods do not
//! show this, because they keep the addresses that they have.

use std::collections::{BTreeMap, BTreeSet};

use ipam::model::PoolKind;
use ipam::pools::Family;
use ipam::{Inventory, Row, Time};
use ipam_accounting::facts::{NodeId, OwnerClass, PodFacts, PodId, UnixSeconds};
use ipam_objects::capabilities::{Capabilities, derives_families_from_pools};
use ipam_objects::requests::{PodRequest, PodRequests};
use serde_json::Value;

/// Returns the pools for which the Tigera operator makes pods ask for a family.
pub fn active_pools(
    pools: &[Row<PoolKind>],
    family: Family,
) -> impl Iterator<Item = &Row<PoolKind>> {
    pools.iter().filter(move |row| {
        let cidr = row.value.cidr.as_ref();
        !row.value.disabled && cidr.is_ok_and(|cidr| Family::of(*cidr) == family)
    })
}

/// Returns the pods whose annotations, or those of their namespace, choose their addresses or
/// families. Returns none for a cluster in which that is of no use to [`requires_dual_stack`].
pub fn pods_choosing_families(
    cache: &Inventory,
    calico: &Capabilities,
    requests: &PodRequests,
) -> BTreeSet<PodId> {
    let mut pods = BTreeSet::new();
    if !derives_families_from_pools(calico) {
        return pods;
    }
    for (group, names) in requests.groups() {
        let inherited = requests.namespaces().get(&group.namespace);
        let request = group.annotations.request(inherited);
        if !matches!(request, Ok(PodRequest::Any { families: None, .. })) {
            pods.extend(names.filter_map(|name| cache.pod_id(&group.namespace, name)));
        }
    }
    pods
}

/// Returns whether every new pod needs both families, unless an annotation chooses. A pod that has
/// started with one family under these pools outweighs the prediction, unless it is one of those
/// `choosing` their families.
pub fn requires_dual_stack(
    cache: &Inventory,
    calico: &Capabilities,
    pools: &[Row<PoolKind>],
    choosing: &BTreeSet<PodId>,
) -> bool {
    let families = [Family::V4, Family::V6];
    let has_pool = |family| active_pools(pools, family).next().is_some();
    if !derives_families_from_pools(calico) || !families.into_iter().all(has_pool) {
        return false;
    }
    let first_pool = |family| active_pools(pools, family).filter_map(created).min();
    let [Some(v4), Some(v6)] = families.map(first_pool) else {
        return true;
    };
    !has_single_stack_pod_since(cache, v4.max(v6), choosing)
}

/// Returns IPv4 if new pods request only that, because all IPv6 pools are disabled. Deleted pools do
/// not count, because the Installation may still list them. Disabled IPv4 pools are never taken as
/// intended: pods would lose the IPv4 Services, such as that of the API server.
pub(crate) fn only_family(
    cache: &Inventory,
    calico: &Capabilities,
    pools: &[Row<PoolKind>],
) -> Option<Family> {
    if !derives_families_from_pools(calico) || cache.holds.unknown_pools {
        return None;
    }
    let has_pool = |family| active_pools(pools, family).next().is_some();
    let mut cidrs = pools.iter().flat_map(|row| &row.value.cidr);
    let is_ipv6_disabled =
        !has_pool(Family::V6) && cidrs.any(|cidr| Family::of(*cidr) == Family::V6);
    (has_pool(Family::V4) && is_ipv6_disabled).then_some(Family::V4)
}

fn created(pool: &Row<PoolKind>) -> Option<Time> {
    let object: Value = serde_json::from_str(pool.extra.text()?).ok()?;
    object["metadata"]["creationTimestamp"]
        .as_str()?
        .parse()
        .ok()
}

/// Returns whether a pod has started with one family since a time. calico-node installs the CNI
/// configuration when it starts, so only pods count that are newer than calico-node on their node.
/// Once its rollout has begun, the nodes that it has not reached do not count.
fn has_single_stack_pod_since(cache: &Inventory, since: Time, choosing: &BTreeSet<PodId>) -> bool {
    let mut configured = BTreeMap::<NodeId, Option<Time>>::new();
    let mut latest_start = BTreeMap::<NodeId, Option<Time>>::new();
    for (id, pod) in cache.live_pods() {
        let Some(node) = pod.node else {
            continue;
        };
        if pod.host_network {
            let (namespace, name) = cache.pod_name(id);
            if namespace == "calico-system" && name.starts_with("calico-node-") {
                configured.insert(node, pod.created.and_then(UnixSeconds::time));
            }
        } else if !choosing.contains(&id)
            && let Some(start) = single_stack_start(cache, id, pod)
        {
            let latest = latest_start.entry(node).or_default();
            *latest = Some(start).max(*latest);
        }
    }
    let has_rollout_begun = configured.values().any(|at| *at > Some(since));
    latest_start.into_iter().any(|(node, start)| {
        let configured = configured.get(&node).copied().flatten();
        let is_outdated = has_rollout_begun && configured <= Some(since);
        !is_outdated && start > Some(since) && start > configured
    })
}

/// Returns when a pod has started, if Calico's IPAM has given it addresses of only one family.
fn single_stack_start(cache: &Inventory, id: PodId, pod: &PodFacts) -> Option<Time> {
    let first = *pod.ips.first()?;
    let mut primary = pod.ips.iter().take(pod.primary.into());
    if !pod.vouches() || primary.any(|ip| ip.is_ipv4() != first.is_ipv4()) {
        return None;
    }
    let mut slots = cache.allocations_at(first).map(|(_, _, slot)| slot);
    let slot = slots.find(|slot| slot.class() == OwnerClass::Pod(id))?;
    slot.recorded().or_else(|| pod.created?.time())
}
