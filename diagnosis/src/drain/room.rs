//! Whether the other pools have room for what moves, on each node.

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, audit_pools};
use ipam::capacity::Capacity;
use ipam::pools::{Enabled, Family, Use, enabled};
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_objects::requests::PodRequest;
use ipnet::IpNet;

use super::pool::Drained;
use super::residents::Moves;
use crate::cut_off::vxlan_tunnel;
use crate::drain::DrainInput;
use crate::need::{Need, PodNeeds, index_of, is_unwanted, relevant_labels, usual_families};
use crate::placement::{FAMILIES, Host, Placement, Shortfall};
use crate::trial::{Harm, Refusal, Trial};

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
    /// The ranges of these pools.
    pub(super) successors: Vec<IpNet>,
}

impl Elsewhere {
    /// Adds up the shortfalls that differ only in their numbers, and sorts all by node. Where pools
    /// select namespaces, each namespace has its own.
    pub(super) fn sum_up_shortfalls(&mut self) {
        let mut by_node = BTreeMap::<String, Vec<Shortfall>>::new();
        for new in self.shortfalls.drain(..) {
            let of_node = by_node.entry(new.node.clone()).or_default();
            let is_alike = |known: &&mut Shortfall| {
                known.family == new.family
                    && known.purpose == new.purpose
                    && known.reason == new.reason
            };
            if let Some(known) = of_node.iter_mut().find(is_alike) {
                known.wanted += new.wanted;
                known.missing += new.missing;
            } else {
                of_node.push(new);
            }
        }
        self.shortfalls = by_node.into_values().flatten().collect();
    }

    /// Returns the numbers of the addresses of a family that are missing, by node.
    pub(super) fn missing(&self, family: Family) -> BTreeMap<&str, usize> {
        let name = format!("IPv{}", family.number());
        let mut missing = BTreeMap::new();
        for shortfall in self.shortfalls.iter().filter(|s| s.family == name) {
            *missing.entry(shortfall.node.as_str()).or_default() += shortfall.missing;
        }
        missing
    }
}

/// Returns the numbers of pods by node and by what they request once their annotations are changed.
/// Pods that would not start anyway are left out: no command replaces them.
fn requests(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
) -> BTreeMap<PodNeeds, usize> {
    let dump = input.dump;
    let family = pool.family();
    let is_wanted = !is_unwanted(&input.facts, family);
    let mut counts = BTreeMap::new();
    for ((node, group), count) in &moves.pods {
        let namespace = dump.requests.namespaces().get(&group.namespace);
        let Some(request) = pool.next_request(&group.annotations, namespace) else {
            continue;
        };
        let labels = relevant_labels(input.facts.pools, dump.namespaces.get(&group.namespace));
        let mut usual = input.facts.scope.still_requested(FAMILIES.into());
        usual.retain(|_| moves.dual_stack.contains(node) || !is_wanted);
        let pools = &pool.pools;
        let entries = match &request {
            PodRequest::Any { pools, .. } => &pools[index_of(family)][..],
            // A pod with a fixed address needs one of any other pool.
            PodRequest::Fixed(_) | PodRequest::Unallocated(_) => &[],
        };
        let mut needs = Need::of_request(pools, &request, &labels, &usual);
        if is_wanted {
            needs.retain(|need| need.family != family);
            needs.push(Need::new(pools, family, labels, entries));
        }
        *counts.entry(PodNeeds { node: *node, needs }).or_default() += count;
    }
    counts
}

/// Returns the pools that take over, in the state `after` the drain. Those are the pools to which
/// pods move, or all that a new pod can use if no pod does, and those to which a tunnel or a load
/// balancer can move. `asked` has the pools for the tunnels, and for the other family of the pods.
fn successors(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
    asked: &BTreeSet<IpNet>,
    room: &Elsewhere,
    after: &Capacity,
) -> Vec<Enabled> {
    let usual = usual_families(&input.facts);
    let takes_over = |other: &Enabled| {
        let family = Family::of(other.cidr);
        if family != pool.family() {
            let takes_probe = room.pods.is_empty() && usual.contains(&family);
            return asked.contains(&other.cidr) || takes_probe && other.pool.allows(Use::Workload);
        }
        let is_target = pool.target.as_ref().is_some_and(|to| to.name == other.name);
        let takes_pods = room.pods.is_empty() || room.pods.contains_key(&other.name);
        let takes_tunnels = asked.contains(&other.cidr) && other.pool.allows(Use::Tunnel);
        let takes_balancers = moves.load_balancers > 0 && other.pool.allows(Use::LoadBalancer);
        is_target || takes_pods || takes_tunnels || takes_balancers
    };
    let mut successors = FAMILIES
        .map(|family| enabled(after.pool_rows(), family))
        .concat();
    successors.retain(takes_over);
    successors
}

/// Audits the pools that take over.
fn harmful_pools(
    input: &DrainInput<'_>,
    successors: &[Enabled],
    after: &Capacity,
) -> Vec<AnyFinding> {
    let mut findings = audit_pools(after, input.facts.cache, input.facts.scope);
    // A pool that cannot assign addresses does no harm, and shows as a lack of room.
    findings.retain(|f| f.kind != AnyFindingKind::Basic(FindingKind::PoolUnusable));
    findings.retain(|f| f.kind != AnyFindingKind::PoolsShareBlocks);
    findings.retain(|f| {
        let is_involved =
            |pool: &Enabled| pool.name == f.object.name || f.pools.contains(&pool.name);
        successors.iter().any(is_involved)
    });
    findings
}

/// Moves everything in a copy of the IPAM objects. Returns `None` if the pool is disabled, and
/// nothing has to move. `refusal` is why the pool must not be disabled.
pub(super) fn elsewhere(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
    trial: &Trial<'_>,
    refusal: Option<&Refusal>,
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
    let now = input.facts.now;
    let before = input.facts.capacity?;
    let mut dependent = Vec::new();
    if let Some(Harm::LastRoom(losers)) = refusal.map(|refusal| &refusal.harm) {
        dependent.extend(losers.iter().map(|loser| loser.shortfall.clone()));
    }
    let tunnels = trial.tunnel_modes();
    let needs_ipip = tunnels.ipip.contains(&pool.name) && !moves.pods.is_empty();
    let mut placement = Placement::new(trial.after(pool.disabling()).copy(), tunnels, now);

    let mut asked = move_tunnels(input, pool, moves, needs_ipip, &mut placement);
    let mut room = Elsewhere::default();
    let rows = before.pool_rows().iter().filter(|row| !row.value.disabled);
    let others: Vec<_> = rows
        .filter_map(|row| Some((&row.key, row.value.cidr.clone().ok()?)))
        .collect();
    let mut survey = before.survey(now);
    for (PodNeeds { node, needs }, count) in requests(input, pool, moves) {
        // A pod of a departed node is replaced somewhere else, or not at all.
        let Some(host) = Host::from_node(cache, node) else {
            continue;
        };
        let (moving, staying): (Vec<_>, Vec<_>) =
            needs.into_iter().partition(|need| need.family == family);
        // One address of the other family is enough here. The guard counts those that do not return.
        for need in &staying {
            let left = need.room(&mut survey, &host);
            asked.extend(cidrs_of_pools(input.facts.pools, &left.pools).unwrap_or_default());
            if left.total() == 0 {
                dependent.push(Shortfall::of_pod(&host, need.family, left.reason()));
            }
        }
        for ip in placement.pods(&host, &moving, count).ips {
            if let Some((name, _)) = others.iter().find(|(_, cidr)| cidr.contains(&ip)) {
                *room.pods.entry((*name).clone()).or_default() += 1;
            }
        }
    }
    let balancers = Host::of_load_balancers();
    let is_for_balancers = |name: &str| {
        pool.pools
            .iter()
            .any(|row| row.key == name && row.value.allows(Use::LoadBalancer))
    };
    let target = pool.target.iter().filter(|to| is_for_balancers(&to.name));
    let named: Vec<_> = target.map(|to| to.cidr).collect();
    placement.addresses(
        &balancers,
        Use::LoadBalancer,
        family,
        &named,
        moves.load_balancers,
    );

    let placed = placement.finish();
    let successors = successors(input, pool, moves, &asked, &room, &placed.capacity);
    room.findings = harmful_pools(input, &successors, &placed.capacity);
    room.successors = successors.iter().map(|pool| pool.cidr).collect();
    let (of_tunnels, others) = placed
        .shortfalls
        .into_iter()
        .partition(|shortfall| shortfall.purpose == Use::Tunnel.as_str());
    let losers = match refusal.map(|refusal| &refusal.harm) {
        None => Vec::new(),
        Some(Harm::LastTunnel(losers)) => losers.clone(),
        // A worse harm hides that of the tunnels.
        Some(_) => trial.tunnel_losers(&pool.disabling()),
    };
    let lost = losers.into_iter().map(|loser| loser.shortfall).collect();
    let shortfalls = [merge_shortfalls(of_tunnels, lost), others].concat();
    room.shortfalls = merge_shortfalls(shortfalls, dependent);
    Some(room)
}

/// Gives each tunnel of the pool another address. Returns the pools from which they may come.
/// `needs_ipip` says whether pods of the pool need IP-in-IP. The trial decides about VXLAN.
fn move_tunnels(
    input: &DrainInput<'_>,
    pool: &Drained,
    moves: &Moves<'_>,
    needs_ipip: bool,
    placement: &mut Placement,
) -> BTreeSet<IpNet> {
    let mut for_tunnels = BTreeSet::new();
    for (node, tunnel) in &moves.tunnels {
        let Some(host) = Host::from_node(input.facts.cache, *node) else {
            continue;
        };
        let asked = placement.tunnel_pools(&host, *tunnel);
        // calico-node removes a tunnel for which no enabled pool has an address, even if pods need it.
        let is_vxlan = FAMILIES.map(vxlan_tunnel).contains(tunnel);
        let is_needed = !is_vxlan && (needs_ipip || !asked.is_empty());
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
