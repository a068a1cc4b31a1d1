//! Nodes that have no pool for the address of their tunnel.
//!
//! With VXLAN, that cuts their pods off at once. An IP-in-IP tunnel keeps working with its former
//! address, so only [`last_pool`] looks at those.

mod last_pool;

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::TunnelPools;
use ipam::capacity::by_name::NO_NODE;
use ipam::model::{Allocatable, PoolKind};
use ipam::pools::{Enabled, Family, Use, enabled};
use ipam::selector::Selector;
use ipam::{Inventory, Row};
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_inspect::tunnel_pools;
use ipam_objects::capabilities::{Capabilities, closes_deleting_pools};
use ipnet::IpNet;

pub(crate) use self::last_pool::LastTunnelPool;
use super::{UNREACHABLE, pod_at};
use crate::facts::cidrs_of;
use crate::need::is_unwanted;
use crate::placement::{FAMILIES, Host};
use crate::trial::{Change, NewPool, Trial};
use crate::{Affected, Area, Command, Facts, Problem, ProblemKind, Severity, Step, runbooks};

/// Returns the index of a family's VXLAN tunnel in
/// [`TUNNEL_TYPES`](ipam_accounting::facts::TUNNEL_TYPES).
pub(crate) fn vxlan_tunnel(family: Family) -> usize {
    match family {
        Family::V4 => 1,
        Family::V6 => 2,
    }
}

#[derive(Clone, Copy)]
enum Encapsulation {
    Ipip,
    Vxlan,
}

impl Encapsulation {
    fn pools(self, modes: &TunnelPools) -> &BTreeSet<String> {
        match self {
            Self::Ipip => &modes.ipip,
            Self::Vxlan => &modes.vxlan,
        }
    }

    /// Returns the index of the tunnel, like [`vxlan_tunnel`]; `None` if the family has none.
    fn tunnel(self, family: Family) -> Option<usize> {
        match (self, family) {
            (Self::Ipip, Family::V4) => Some(0),
            (Self::Ipip, Family::V6) => None,
            (Self::Vxlan, _) => Some(vxlan_tunnel(family)),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Ipip => "IP-in-IP",
            Self::Vxlan => "VXLAN",
        }
    }
}

/// The pools of one encapsulation and family, as they are or after some changes.
pub(crate) struct OverlayPools<'m> {
    modes: &'m TunnelPools,
    tunnel: usize,
    /// The ranges of all of them, enabled or not.
    ranges: Vec<IpNet>,
    /// The enabled ones that allow tunnels.
    for_tunnels: Vec<Enabled>,
    /// Whether an enabled one allows workloads.
    serves_pods: bool,
}

impl<'m> OverlayPools<'m> {
    /// Finds the VXLAN pools among `pools`, whose encapsulation is in `modes`. Returns `None` if
    /// there is none.
    pub(crate) fn vxlan(
        calico: &Capabilities,
        pools: &[Row<PoolKind>],
        modes: &'m TunnelPools,
        family: Family,
    ) -> Option<Self> {
        Self::new(calico, pools, modes, family, Encapsulation::Vxlan)
    }

    fn new(
        calico: &Capabilities,
        pools: &[Row<PoolKind>],
        modes: &'m TunnelPools,
        family: Family,
        encapsulation: Encapsulation,
    ) -> Option<Self> {
        let mut rows: Vec<_> = pools
            .iter()
            .filter(|row| encapsulation.pools(modes).contains(&row.key))
            .filter(|row| row.value.cidr.clone().map(Family::of) == Ok(family))
            .cloned()
            .collect();
        if rows.is_empty() {
            return None;
        }
        for row in &mut rows {
            row.value.deleting &= closes_deleting_pools(calico);
            // calico-node keeps a tunnel address in a pool that another one masks.
            row.value.allocatable = Allocatable::True;
        }
        let mut open = enabled(&rows, family);
        let serves_pods = open.iter().any(|pool| pool.pool.allows(Use::Workload));
        // It skips a pool whose selector is invalid.
        open.retain(|pool| pool.pool.allows(Use::Tunnel) && pool.node_selector.is_ok());
        Some(Self {
            modes,
            tunnel: encapsulation.tunnel(family)?,
            ranges: cidrs_of(&rows),
            for_tunnels: open,
            serves_pods,
        })
    }

    /// Returns the pools from which a node can take the address of its tunnel.
    pub(crate) fn of_node(&self, host: &Host) -> impl Iterator<Item = &Enabled> {
        self.for_tunnels.iter().filter(move |pool| {
            let offered = self
                .modes
                .of_node(self.tunnel, [*pool], &host.labels, host.wireguard);
            !offered.is_empty()
        })
    }

    /// Returns whether a node needs a pool for its tunnel, and has none.
    fn lacks_tunnel(&self, host: &Host) -> bool {
        host.runs_calico_node() && self.of_node(host).next().is_none()
    }

    /// Leaves out the pools for tunnels that `other` has, too.
    pub(crate) fn without(mut self, other: &Self) -> Self {
        let is_other = |pool: &Enabled| other.for_tunnels.iter().any(|o| o.name == pool.name);
        self.for_tunnels.retain(|pool| !is_other(pool));
        self
    }

    /// Returns whether a pod has or can get an address in one of them.
    pub(crate) fn are_needed(&self, cache: &Inventory) -> bool {
        self.serves_pods || self.have_pods(cache)
    }

    fn have_pods(&self, cache: &Inventory) -> bool {
        cache
            .live_nodes()
            .any(|node| self.pods_on(cache, node).next().is_some())
    }

    /// Returns the pods of a node that have an address in one of them.
    fn pods_on<'a>(&self, cache: &'a Inventory, node: NodeId) -> impl Iterator<Item = &'a str> {
        cache
            .allocations_of(node)
            .filter(|(_, block, _)| self.ranges.iter().any(|range| range.contains(&block.cidr)))
            .filter_map(|(_, block, slot)| pod_at(cache, block, slot))
            .map(|pod| cache.pod_text(pod))
    }
}

/// Returns the VXLAN tunnels that the pods of these pools need, as indices into
/// [`TUNNEL_TYPES`](ipam_accounting::facts::TUNNEL_TYPES).
pub fn needed_vxlan_tunnels(
    cache: &Inventory,
    calico: &Capabilities,
    pools: &[Row<PoolKind>],
    modes: &TunnelPools,
) -> Vec<usize> {
    FAMILIES
        .into_iter()
        .filter_map(|family| OverlayPools::vxlan(calico, pools, modes, family))
        .filter(|vxlan| vxlan.are_needed(cache))
        .map(|vxlan| vxlan.tunnel)
        .collect()
}

/// Returns the nodes on which a pod with an address of a VXLAN pool would be unreachable, each with
/// the family of that pool.
pub(crate) fn nodes_without_tunnel(
    facts: &Facts<'_>,
    pools: &[Row<PoolKind>],
    modes: &TunnelPools,
) -> BTreeSet<(NodeId, Family)> {
    let mut nodes = BTreeSet::new();
    for family in FAMILIES {
        let Some(vxlan) = OverlayPools::vxlan(facts.calico, pools, modes, family) else {
            continue;
        };
        let all = facts.cache.live_nodes();
        let lacking = all.filter(|node| vxlan.lacks_tunnel(&Host::of(facts.cache, *node)));
        nodes.extend(lacking.map(|node| (node, family)));
    }
    nodes
}

/// Why a pool that allows tunnels gives them no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Closure {
    Disabled,
    Deleting,
    SelectsNoNode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClosedPool<'a> {
    name: &'a str,
    closure: Closure,
}

/// Pods in VXLAN pools whose nodes have no pool for their tunnels.
pub(crate) struct LostTunnels<'a> {
    family: Family,
    /// The closed pools that may have served these nodes, the likeliest first.
    closed: Vec<ClosedPool<'a>>,
    nodes: usize,
    pods: BTreeSet<&'a str>,
}

impl<'a> LostTunnels<'a> {
    /// Returns all such pods of a family, by their likeliest closed pool.
    pub(crate) fn find(facts: &Facts<'a>, family: Family) -> Vec<Self> {
        let cache = facts.cache;
        let modes = tunnel_pools(facts.pools).unwrap_or_default();
        let vxlan = OverlayPools::vxlan(facts.calico, facts.pools, &modes, family);
        let Some(vxlan) = vxlan.filter(|_| !cache.holds.unknown_pools) else {
            return Vec::new();
        };
        let closed = closed_for_tunnels(facts, &modes.vxlan, family);
        let mut by_pool = BTreeMap::new();
        for node in cache.live_nodes() {
            let host = Host::of(cache, node);
            if !vxlan.lacks_tunnel(&host) {
                continue;
            }
            let own: Vec<_> = closed
                .iter()
                .filter(|(_, nodes)| nodes.matches(&host.labels))
                .map(|(pool, _)| *pool)
                .collect();
            let lost = by_pool.entry(own.first().copied()).or_insert(Self {
                family,
                closed: own,
                nodes: 0,
                pods: BTreeSet::new(),
            });
            lost.nodes += 1;
            lost.pods.extend(vxlan.pods_on(cache, node));
        }
        by_pool
            .into_values()
            .filter(|lost| !lost.pods.is_empty())
            .collect()
    }

    /// Returns whether a closed pool may have served these tunnels, and new pods still need them.
    pub(crate) fn may_need(&self, facts: &Facts<'_>, pool: &str) -> bool {
        self.closed.iter().any(|closed| closed.name == pool) && !is_unwanted(facts, self.family)
    }

    /// Returns the name of the closed pool that was the last one for these tunnels.
    pub(crate) fn pool(&self) -> Option<&'a str> {
        self.closed.first().map(|pool| pool.name)
    }

    /// Returns what follows for the pods, as a clause.
    pub(crate) fn impact(&self) -> String {
        format!("{} {UNREACHABLE}", quantity(self.pods.len(), "pod", "pods"))
    }

    pub(crate) fn problem(&self, facts: &Facts<'_>) -> Problem {
        let outage = |kind| Problem {
            affected: Affected::of(&self.pods),
            steps: self.steps(facts),
            ..Problem::new(kind, Area::Pools, Severity::Outage, self.impact())
        };
        let Some(&ClosedPool { name, closure }) = self.closed.first() else {
            return outage(ProblemKind::NoTunnelPool)
                .with_detail("no pool provides VXLAN tunnel addresses for their nodes");
        };
        let (kind, state) = match closure {
            Closure::Disabled => (ProblemKind::DisabledPool, "is disabled"),
            Closure::Deleting => (ProblemKind::DeletingPool, "is being deleted"),
            Closure::SelectsNoNode => (ProblemKind::NoTunnelPool, "selects no node"),
        };
        let mut problem = outage(kind).with_detail(format!(
            "pool {name} {state}, and no other pool provides VXLAN tunnel addresses"
        ));
        if closure == Closure::Disabled && !is_unwanted(facts, self.family) {
            let alternative = "if you are draining the pool, add another VXLAN pool for tunnels";
            problem.evidence.push(alternative.into());
        }
        problem
    }

    /// Returns the steps that give the nodes a pool for their tunnels.
    pub(crate) fn steps(&self, facts: &Facts<'_>) -> Vec<Step> {
        let add = Step::see(
            "add a VXLAN pool that allows tunnels",
            runbooks::TUNNEL_POOL,
        );
        let Some(&ClosedPool { name, closure }) = self.closed.first() else {
            return vec![add];
        };
        let drain = |text| vec![Step::run(text, Command::ipamctl("drain").value(name))];
        match closure {
            _ if is_unwanted(facts, self.family) => {
                drain("see how to move the pods out of the pool")
            }
            Closure::Disabled => self.enable_or_replace(facts, name).unwrap_or(vec![add]),
            Closure::Deleting => drain("see how to replace the pool"),
            Closure::SelectsNoNode => vec![add],
        }
    }

    /// Returns the steps that enable a pool, or that add a copy of it if that would do harm.
    fn enable_or_replace(&self, facts: &Facts<'_>, pool: &str) -> Option<Vec<Step>> {
        let achieves = "gives the nodes tunnel addresses again";
        let Some(mut trial) = Trial::new(facts) else {
            return Some(Trial::ask_doctor());
        };
        let harm = match trial.take_with_room(Change::Enable(pool.into())) {
            Ok(steps) => return Some(Step::achieving(steps, achieves)),
            Err(refusal) => refusal.harm,
        };
        let nodes = std::iter::repeat_n(0, self.nodes);
        let copy = NewPool::like(&trial, self.family, &[pool.into()]).for_nodes(nodes, 0);
        let steps = trial.take_with_room(Change::AddPool(copy)).ok()?;
        let achieves = format!("{achieves}. Enabling pool {pool} instead {harm}");
        Some(Step::achieving(steps, &achieves))
    }
}

/// Returns those of `pools` that allow tunnels but give them no address, each with a selector of the
/// nodes that it may have served. A pool that selects no node comes last, because pods may request it
/// by name, and before it one without blocks, which may only stand for another network.
fn closed_for_tunnels<'a>(
    facts: &Facts<'a>,
    pools: &BTreeSet<String>,
    family: Family,
) -> Vec<(ClosedPool<'a>, Selector)> {
    let mut rows: Vec<_> = facts
        .pools
        .iter()
        .filter(|row| pools.contains(&row.key) && row.value.allows(Use::Tunnel))
        .filter(|row| row.value.cidr.clone().map(Family::of) == Ok(family))
        .collect();
    let has_blocks = |cidr: &IpNet| facts.has_blocks(*cidr);
    rows.retain(|row| closure(facts, row).is_some());
    rows.sort_by_cached_key(|row| !row.value.cidr.as_ref().is_ok_and(has_blocks));
    rows.sort_by_key(|row| closure(facts, row) == Some(Closure::SelectsNoNode));
    let describe = |row: &'a Row<PoolKind>| {
        let closure = closure(facts, row)?;
        let nodes = match closure {
            Closure::SelectsNoNode => "all()",
            Closure::Disabled | Closure::Deleting => &row.value.node_selector,
        };
        let name = &row.key;
        Some((ClosedPool { name, closure }, nodes.parse().ok()?))
    };
    rows.into_iter().filter_map(describe).collect()
}

fn closure(facts: &Facts<'_>, row: &Row<PoolKind>) -> Option<Closure> {
    let pool = &row.value;
    if pool.deleting && (pool.disabled || closes_deleting_pools(facts.calico)) {
        Some(Closure::Deleting)
    } else if pool.node_selector.trim() == NO_NODE {
        Some(Closure::SelectsNoNode)
    } else {
        pool.disabled.then_some(Closure::Disabled)
    }
}
