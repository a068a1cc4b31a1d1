//! Nodes whose last pool for VXLAN tunnel addresses is disabled or being deleted.

use std::collections::{BTreeMap, BTreeSet};

use ipam::model::PoolKind;
use ipam::pools::{Family, Use, deselects, enabled};
use ipam::selector::Selector;
use ipam::{Inventory, Row};
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_objects::capabilities::closes_deleting_pools;
use ipam_objects::wire::Encapsulation;
use ipnet::IpNet;

use super::{UNREACHABLE, pod_at};
use crate::facts::cidrs_of;
use crate::placement::Host;
use crate::trial::{Change, Trial};
use crate::{Affected, Area, Command, Facts, Problem, ProblemKind, Severity, Step};

/// A closed pool that was the last one for the VXLAN tunnels of some nodes.
pub(crate) struct LostTunnels<'a> {
    pub pool: &'a str,
    is_deleting: bool,
    /// The pods on these nodes whose addresses are routed through the tunnel.
    pods: BTreeSet<&'a str>,
}

impl<'a> LostTunnels<'a> {
    /// Returns all such pools of a family.
    pub(crate) fn find(facts: &Facts<'a>, family: Family) -> Vec<Self> {
        let is_vxlan = |row: &&Row<PoolKind>| {
            row.value.cidr.clone().map(Family::of) == Ok(family)
                && Encapsulation::read(row).is_some_and(|modes| modes.vxlan)
        };
        let vxlan: Vec<_> = facts.pools.iter().filter(is_vxlan).collect();
        let closed = closed_for_tunnels(facts, &vxlan);
        if closed.is_empty() || facts.cache.holds.unknown_pools {
            return Vec::new();
        }
        let mut open = enabled(facts.pools, family);
        open.retain(|pool| {
            pool.pool.allows(Use::Tunnel) && vxlan.iter().any(|row| row.key == pool.name)
        });
        let ranges = cidrs_of(vxlan);

        let mut by_pool = BTreeMap::new();
        for node in facts.cache.live_nodes() {
            let host = Host::of(facts.cache, node);
            // A Windows node takes its tunnel address from its own block.
            if host.windows || open.iter().any(|pool| !deselects(pool, &host.labels)) {
                continue;
            }
            let last = closed.iter().find(|(_, nodes)| nodes.matches(&host.labels));
            if let Some(&(row, _)) = last {
                let lost = by_pool.entry(&row.key).or_insert_with(|| Self {
                    pool: &row.key,
                    is_deleting: row.value.deleting,
                    pods: BTreeSet::new(),
                });
                lost.pods.extend(pods_in(facts.cache, node, &ranges));
            }
        }
        by_pool
            .into_values()
            .filter(|lost| !lost.pods.is_empty())
            .collect()
    }

    /// Returns what follows for the pods, as a clause.
    pub(crate) fn impact(&self) -> String {
        format!("{} {UNREACHABLE}", quantity(self.pods.len(), "pod", "pods"))
    }

    pub(crate) fn problem(&self, facts: &Facts<'_>) -> Problem {
        let pool = self.pool;
        let outage = |kind, state| {
            Problem {
                affected: Affected::of(&self.pods),
                ..Problem::new(kind, Area::Pools, Severity::Outage, self.impact())
            }
            .with_detail(format!(
                "pool {pool} is {state}, and no other pool provides VXLAN tunnel addresses"
            ))
        };
        if self.is_deleting {
            let drain = Command::ipamctl("drain").value(pool);
            return Problem {
                steps: vec![Step::run("see how to replace the pool", drain)],
                ..outage(ProblemKind::DeletingPool, "being deleted")
            };
        }
        let alternative = "if you are draining the pool, add another VXLAN pool for tunnels";
        Problem {
            evidence: vec![alternative.into()],
            steps: enable_for_tunnels(facts, pool),
            ..outage(ProblemKind::DisabledPool, "disabled")
        }
    }
}

/// Returns the pools that allow tunnels but assign nothing, each with its node selector. A pool
/// without blocks comes last, because it may only stand for another network.
fn closed_for_tunnels<'a>(
    facts: &Facts<'_>,
    pools: &[&'a Row<PoolKind>],
) -> Vec<(&'a Row<PoolKind>, Selector)> {
    let mut closed: Vec<_> = pools
        .iter()
        .filter(|row| {
            row.value.disabled || row.value.deleting && closes_deleting_pools(facts.calico)
        })
        .filter(|row| row.value.allows(Use::Tunnel))
        .filter_map(|row| Some((*row, row.value.node_selector.parse().ok()?)))
        .collect();
    let has_blocks = |cidr: &IpNet| facts.has_blocks(*cidr);
    closed.sort_by_cached_key(|(row, _)| !row.value.cidr.as_ref().is_ok_and(has_blocks));
    closed
}

/// Returns the pods of a node that have an address in one of these ranges.
fn pods_in<'a>(cache: &'a Inventory, node: NodeId, ranges: &[IpNet]) -> Vec<&'a str> {
    cache
        .allocations_of(node)
        .filter(|(_, block, _)| ranges.iter().any(|range| range.contains(&block.cidr)))
        .filter_map(|(_, block, slot)| pod_at(cache, block, slot))
        .map(|pod| cache.pod_text(pod))
        .collect()
}

/// Returns the steps that end [`LostTunnels`] for a disabled pool.
pub(crate) fn enable_for_tunnels(facts: &Facts<'_>, pool: &str) -> Vec<Step> {
    match Trial::new(facts) {
        Some(mut trial) => trial.advise(
            Change::Enable(pool.into()),
            "gives the nodes tunnel addresses again",
        ),
        None => Trial::ask_doctor(),
    }
}
