//! Nodes that have no pool for the address of their VXLAN tunnel.

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::TunnelPools;
use ipam::capacity::by_name::NO_NODE;
use ipam::model::PoolKind;
use ipam::pools::{Enabled, Family, Use, enabled};
use ipam::selector::Selector;
use ipam::{Inventory, Row};
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_inspect::tunnel_pools;
use ipam_objects::capabilities::closes_deleting_pools;
use ipnet::IpNet;

use super::{UNREACHABLE, pod_at};
use crate::facts::cidrs_of;
use crate::placement::Host;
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

/// The VXLAN pools of a family, as they are or after some changes.
pub(crate) struct VxlanPools<'m> {
    modes: &'m TunnelPools,
    family: Family,
    /// The ranges of all of them, enabled or not.
    ranges: Vec<IpNet>,
    /// The enabled ones that allow tunnels.
    for_tunnels: Vec<Enabled>,
    /// Whether an enabled one allows workloads.
    serves_pods: bool,
}

impl<'m> VxlanPools<'m> {
    /// Finds them among `pools`, whose encapsulation is in `modes`. Returns `None` if there is none,
    /// or if pools may be missing.
    pub(crate) fn new(
        facts: &Facts<'_>,
        pools: &[Row<PoolKind>],
        modes: &'m TunnelPools,
        family: Family,
    ) -> Option<Self> {
        let mut ranges = cidrs_of(pools.iter().filter(|row| modes.vxlan.contains(&row.key)));
        ranges.retain(|range| Family::of(*range) == family);
        if ranges.is_empty() || facts.cache.holds.unknown_pools {
            return None;
        }
        let mut pools = pools.to_vec();
        for row in &mut pools {
            row.value.deleting &= closes_deleting_pools(facts.calico);
        }
        let mut open = enabled(&pools, family);
        open.retain(|pool| modes.vxlan.contains(&pool.name));
        let serves_pods = open.iter().any(|pool| pool.pool.allows(Use::Workload));
        open.retain(|pool| pool.pool.allows(Use::Tunnel));
        Some(Self {
            modes,
            family,
            ranges,
            for_tunnels: open,
            serves_pods,
        })
    }

    /// Returns the pools from which a node can take the address of its tunnel; `None` for a Windows
    /// node, which takes it from its own block.
    pub(crate) fn of_node(&self, host: &Host) -> Option<Vec<IpNet>> {
        let pools = &self.for_tunnels;
        (!host.windows).then(|| {
            self.modes.of_node(
                vxlan_tunnel(self.family),
                pools,
                &host.labels,
                host.wireguard,
            )
        })
    }

    /// Returns the names of the enabled pools for tunnels that have these ranges.
    pub(crate) fn names(&self, ranges: &[IpNet]) -> Vec<String> {
        self.for_tunnels
            .iter()
            .filter(|pool| ranges.contains(&pool.cidr))
            .map(|pool| pool.name.clone())
            .collect()
    }

    /// Returns whether a pod has or can get an address in one of them.
    pub(crate) fn are_needed(&self, cache: &Inventory) -> bool {
        let has_pods = |node| self.pods_on(cache, node).next().is_some();
        self.serves_pods || cache.live_nodes().any(has_pods)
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
    /// The pool that has probably been the last one for these tunnels, if it still exists.
    closed: Option<ClosedPool<'a>>,
    pods: BTreeSet<&'a str>,
}

impl<'a> LostTunnels<'a> {
    /// Returns all such pods of a family, by their closed pool.
    pub(crate) fn find(facts: &Facts<'a>, family: Family) -> Vec<Self> {
        let modes = tunnel_pools(facts.pools).unwrap_or_default();
        let Some(vxlan) = VxlanPools::new(facts, facts.pools, &modes, family) else {
            return Vec::new();
        };
        let closed = closed_for_tunnels(facts, &modes, family);
        let mut by_pool = BTreeMap::<_, BTreeSet<_>>::new();
        for node in facts.cache.live_nodes() {
            let host = Host::of(facts.cache, node);
            if vxlan.of_node(&host).is_some_and(|pools| pools.is_empty()) {
                let last = closed.iter().find(|(_, nodes)| nodes.matches(&host.labels));
                by_pool
                    .entry(last.map(|(pool, _)| *pool))
                    .or_default()
                    .extend(vxlan.pods_on(facts.cache, node));
            }
        }
        by_pool
            .into_iter()
            .filter(|(_, pods)| !pods.is_empty())
            .map(|(closed, pods)| Self {
                family,
                closed,
                pods,
            })
            .collect()
    }

    /// Returns the name of the closed pool that was the last one for these tunnels.
    pub(crate) fn pool(&self) -> Option<&'a str> {
        self.closed.map(|pool| pool.name)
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
        let Some(ClosedPool { name, closure }) = self.closed else {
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
        if closure == Closure::Disabled {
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
        let Some(ClosedPool { name, closure }) = self.closed else {
            return vec![add];
        };
        match closure {
            Closure::Disabled => self.enable_or_replace(facts, name),
            Closure::Deleting => {
                let drain = Command::ipamctl("drain").value(name);
                vec![Step::run("see how to replace the pool", drain)]
            }
            Closure::SelectsNoNode => vec![add],
        }
    }

    /// Returns the steps that enable a pool, or that add a copy of it if that would do harm.
    fn enable_or_replace(&self, facts: &Facts<'_>, pool: &str) -> Vec<Step> {
        let achieves = "gives the nodes tunnel addresses again";
        let Some(mut trial) = Trial::new(facts) else {
            return Trial::ask_doctor();
        };
        if let Ok(steps) = trial.take_with_room(Change::Enable(pool.into())) {
            return Step::achieving(steps, achieves);
        }
        let nodes = facts.cache.live_nodes().map(|_| 0);
        let copy = NewPool::like(&trial, self.family, &[pool.into()]).for_nodes(nodes, 0);
        trial.advise(Change::AddPool(copy), achieves)
    }
}

/// Returns the VXLAN pools that allow tunnels but give them no address, each with a selector of the
/// nodes that it may have served. A pool without blocks comes last, because it may only stand for
/// another network.
fn closed_for_tunnels<'a>(
    facts: &Facts<'a>,
    modes: &TunnelPools,
    family: Family,
) -> Vec<(ClosedPool<'a>, Selector)> {
    let mut rows: Vec<_> = facts
        .pools
        .iter()
        .filter(|row| modes.vxlan.contains(&row.key) && row.value.allows(Use::Tunnel))
        .filter(|row| row.value.cidr.clone().map(Family::of) == Ok(family))
        .collect();
    let has_blocks = |cidr: &IpNet| facts.has_blocks(*cidr);
    rows.retain(|row| closure(facts, row).is_some());
    rows.sort_by_cached_key(|row| !row.value.cidr.as_ref().is_ok_and(has_blocks));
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
