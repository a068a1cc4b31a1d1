//! Whether the other pools have room for what moves, on each node.

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, audit_pools};
use ipam::capacity::{Capacity, Demand, Survey};
use ipam::model::{Pool, PoolKind};
use ipam::pools::{Enabled, Family, Use, enabled};
use ipam::selector::Labels;
use ipam::{Row, Time};
use ipam_accounting::facts::NodeId;
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_inspect::tunnel_pools;
use ipnet::IpNet;

use super::pool::{Drained, allows};
use super::residents::Moves;
use crate::placement::{FAMILIES, Host, Placement, Pods, Shortfall};
use crate::drain::DrainInput;

/// Whether the other pools have room, if every pod stays on its node.
#[derive(Clone, Debug, Default)]
pub struct Elsewhere {
    /// Number of pods that would move to each pool.
    pub pods: BTreeMap<String, usize>,
    /// The addresses that are missing. A node on which nothing moves is listed with one, if it has
    /// no other pool for its next pod.
    pub shortfalls: Vec<Shortfall>,
    /// What an audit would find about the pools that take over.
    pub findings: Vec<AnyFinding>,
}

/// Returns the numbers of pods by node and by what they request once their annotations are changed.
/// Pods that would not start anyway are left out: no command replaces them.
fn requests(input: &DrainInput<'_>, pool: &Drained, moves: &Moves<'_>) -> BTreeMap<(NodeId, Pods), usize> {
    let dump = input.dump;
    let mut counts = BTreeMap::new();
    // Without such a selector, the pods of all namespaces can be assigned together.
    let selects = input.facts.pools
        .iter()
        .any(|row| !row.value.namespace_selector.is_empty());
    for ((node, group), count) in &moves.pods {
        let namespace = dump.requests.namespaces().get(&group.namespace);
        let Some(request) = pool.next_request(&group.annotations, namespace) else {
            continue;
        };
        let labels = match dump.namespaces.get(&group.namespace) {
            Some(labels) if selects => labels.clone(),
            _ => Labels::default(),
        };
        let usual: &[Family] = if moves.dual_stack.contains(node) {
            &FAMILIES
        } else {
            &[]
        };
        // A pod with a fixed address needs one of any other pool.
        let pods = Pods::from_request(request, labels.clone(), usual).unwrap_or(Pods {
            namespace: labels,
            ..Pods::default()
        });
        *counts.entry((*node, pods)).or_default() += count;
    }
    counts
}

/// Returns why a new pod would get no address of a family other than that of the drained pool. One
/// is enough, because the old pod gives its own back.
fn other_family(
    survey: &mut Survey,
    pools: &[Row<PoolKind>],
    host: &Host,
    pods: &Pods,
    drained: Family,
) -> Option<Shortfall> {
    let family = *pods.families.iter().find(|family| **family != drained)?;
    let named = cidrs_of_pools(pools, &pods.pools[usize::from(family == Family::V6)]).ok()?;
    let request = host.request(Use::Workload).pools(family, &named);
    let request = request.namespace(pods.namespace.clone());
    let room = survey.node(&request, family, host.labels.clone());
    (room.total() == 0).then(|| Shortfall::new(host, Use::Workload, family, 1, room.reason()))
}

/// Returns the nodes that have room for a pod only as long as the pool is enabled.
fn dependent_nodes(
    input: &DrainInput<'_>,
    family: Family,
    before: &Capacity,
    after: &Capacity,
    now: Time,
) -> Vec<Shortfall> {
    let cache = input.facts.cache;
    let scope = input.facts.scope;
    let demand = Demand::of(cache, scope, before.pool_rows());
    if !demand.families().contains(&family) {
        return Vec::new();
    }
    let mut before = before.clone().for_any_namespace().survey(now);
    let mut after = after.clone().for_any_namespace().survey(now);
    let nodes = cache.live_nodes().filter(|n| scope.of_node(*n).is_none());
    let lost = nodes.filter_map(|node| {
        let host = Host::from_node(cache, node)?;
        let request = host.request(Use::Workload);
        let room = after.node(&request, family, host.labels.clone());
        let is_lost =
            room.total() == 0 && before.node(&request, family, host.labels.clone()).total() > 0;
        is_lost.then(|| Shortfall::new(&host, Use::Workload, family, 1, room.reason()))
    });
    lost.collect()
}

/// Audits the pools that take over, in the state `after` the drain. Those are the pools to which
/// pods move, or all of the family if no pod does, and those to which a tunnel or a load balancer
/// can move. `for_tunnels` has the pools that calico-node would ask for the tunnels.
fn harmful_pools(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
    for_tunnels: &BTreeSet<IpNet>,
    room: &Elsewhere,
    after: &Capacity,
) -> Vec<AnyFinding> {
    let takes_over = |other: &Enabled| {
        let is_target = pool.target.as_ref().is_some_and(|to| to.name == other.name);
        let takes_pods = room.pods.is_empty() || room.pods.contains_key(&other.name);
        let takes_tunnels = for_tunnels.contains(&other.cidr) && allows(&other.pool, Use::Tunnel);
        let takes_balancers = moves.load_balancers > 0 && allows(&other.pool, Use::LoadBalancer);
        is_target || takes_pods || takes_tunnels || takes_balancers
    };
    let mut successors = enabled(after.pool_rows(), pool.family());
    successors.retain(takes_over);
    let mut findings = audit_pools(after, input.facts.cache, input.facts.scope);
    // A pool that cannot assign addresses does no harm, and shows as a lack of room.
    findings.retain(|f| f.kind != AnyFindingKind::Basic(FindingKind::PoolUnusable));
    findings.retain(|f| successors.iter().any(|p| p.name == f.object.name));
    findings
}

/// Moves everything in a copy of the IPAM objects. Returns `None` if the pool is disabled, and
/// nothing has to move.
pub(super) fn elsewhere(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
    now: Time,
) -> Option<Elsewhere> {
    if pool.is_closed
        && moves.pods.is_empty()
        && moves.tunnels.is_empty()
        && moves.load_balancers == 0
    {
        return None;
    }
    let cache = input.facts.cache;
    let family = pool.family();
    let before = input.facts.requests?.capacity.clone();
    let mut after = before.clone();
    let disabled = Pool {
        disabled: true,
        ..pool.row.value.clone()
    };
    after.put_pool(&pool.name, disabled);
    let mut dependent = dependent_nodes(input, family, &before, &after, now);
    let tunnels = tunnel_pools(before.pool_rows()).unwrap_or_default();
    let is_encapsulated = tunnels.ipip.contains(&pool.name) || tunnels.vxlan.contains(&pool.name);
    let mut placement = Placement::new(after, tunnels, now);

    let for_tunnels = move_tunnels(input, pool, moves, is_encapsulated, &mut placement);
    let mut room = Elsewhere::default();
    let rows = before.pool_rows().iter().filter(|row| !row.value.disabled);
    let others: Vec<_> = rows
        .filter_map(|row| Some((&row.key, row.value.cidr.clone().ok()?)))
        .collect();
    let mut survey = before.survey(now);
    for ((node, mut pods), count) in requests(input, pool, moves) {
        // A pod of a departed node is replaced somewhere else, or not at all.
        let Some(host) = Host::from_node(cache, node) else {
            continue;
        };
        dependent.extend(other_family(
            &mut survey,
            before.pool_rows(),
            &host,
            &pods,
            family,
        ));
        pods.families = vec![family];
        for ip in placement.pods(&host, &pods, count) {
            if let Some((name, _)) = others.iter().find(|(_, cidr)| cidr.contains(&ip)) {
                *room.pods.entry((*name).clone()).or_default() += 1;
            }
        }
    }
    let balancers = Host::of_load_balancers();
    placement.addresses(
        &balancers,
        Use::LoadBalancer,
        family,
        &[],
        moves.load_balancers,
    );

    let placed = placement.finish();
    room.findings = harmful_pools(input, pool, moves, &for_tunnels, &room, &placed.capacity);
    room.shortfalls = merge_shortfalls(placed.shortfalls, dependent);
    Some(room)
}

/// Gives each tunnel of the pool another address. Returns the pools from which they may come.
/// `is_encapsulated` says whether the traffic of the pool's pods needs a tunnel.
fn move_tunnels(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
    is_encapsulated: bool,
    placement: &mut Placement,
) -> BTreeSet<IpNet> {
    let mut for_tunnels = BTreeSet::new();
    for (node, tunnel) in &moves.tunnels {
        let Some(host) = Host::from_node(input.facts.cache, *node) else {
            continue;
        };
        let asked = placement.tunnel_pools(&host, *tunnel);
        // calico-node removes a tunnel for which no enabled pool has an address, even if pods need it.
        let is_needed = is_encapsulated && !moves.pods.is_empty() || !asked.is_empty();
        for_tunnels.extend(asked);
        if !placement.tunnel(&host, *tunnel) && is_needed && !pool.is_closed {
            placement.lose_tunnel(&host, *tunnel, pool.family());
        }
    }
    for_tunnels
}

/// Adds the shortfalls of nodes that have none yet, and sorts all by node.
fn merge_shortfalls(mut shortfalls: Vec<Shortfall>, further: Vec<Shortfall>) -> Vec<Shortfall> {
    let mut named: BTreeSet<String> = shortfalls.iter().map(|s| s.node.clone()).collect();
    for shortfall in further {
        if named.insert(shortfall.node.clone()) {
            shortfalls.push(shortfall);
        }
    }
    shortfalls.sort_by(|a, b| a.node.cmp(&b.node));
    shortfalls
}
