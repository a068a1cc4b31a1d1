//! The rollouts that cannot end, because they wait for a pod on a node that is not ready.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::super::residents::{Remedy, Resident, WorkloadName, rolls};
use super::{Plan, Stage, step};
use crate::Affected;
use crate::placement::Host;

/// Number of nodes that a step names.
const NAMED: usize = 5;

/// What lets a rollout go on.
pub(super) const REPAIR: &str = "Repair each node that is not ready, or delete its Node object \
    if the machine is permanently shut down";

/// The names of at least one node, shown as a clause that says that they are not ready.
pub(super) struct UnreadyNodes<'a>(BTreeSet<&'a str>);

impl fmt::Display for UnreadyNodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Affected::of(&self.0).phrase(NAMED);
        match self.0.len() {
            1 => write!(f, "node {names} is not ready"),
            _ => write!(f, "nodes {names} are not ready"),
        }
    }
}

impl<'a> Plan<'a> {
    /// Returns the nodes that stall a rollout of calico-node. Their pods count as unavailable, so
    /// even those of healthy nodes are not replaced.
    pub(super) fn nodes_that_stall_calico(&self) -> Option<UnreadyNodes<'a>> {
        let cache = self.input.facts.cache;
        let stalling = cache
            .live_nodes()
            .filter(|node| self.input.facts.is_not_ready(*node))
            .filter(|node| Host::of(cache, *node).runs_calico_node());
        let names: BTreeSet<_> = stalling.map(|node| cache.node_text(node)).collect();
        (!names.is_empty()).then_some(UnreadyNodes(names))
    }

    /// Returns the step that ends the plan if calico-config names the pool, and a change would not
    /// reach the nodes. It has no edit, which would hide the old configuration from the next check.
    pub(super) fn postpone_calico_config(&self) -> Option<Stage> {
        let mut configs = self.residents_with(Remedy::CniConfiguration);
        if !configs.any(|config| config.is_calico_config()) {
            return None;
        }
        let nodes = self.nodes_that_stall_calico()?;
        let mut description = format!(
            "calico-config lists the pool. Changing calico-config requires a calico-node \
             rollout, which cannot finish while {nodes}. Even healthy nodes would keep the old \
             configuration. {REPAIR}. Until then, do not change calico-config or restart anything."
        );
        if self.pool.is_closed {
            description += " If new pods get no address in the meantime, re-enable the pool.";
            return Some(self.with_way_back(step(description, []), "new pods get no address"));
        }
        description += " Keep the pool enabled, because new pods cannot start without it.";
        Some(step(description, []))
    }

    /// Returns a step for each workload that needs new pods, but could not finish a rollout.
    pub(super) fn stalled_workloads(&self) -> Vec<Stage> {
        let affected = self.residents.all.iter().filter(|resident| {
            let needs_new_pods = matches!(
                resident.remedy,
                Remedy::PodAnnotation | Remedy::TemplateAnnotation | Remedy::Restart
            );
            (needs_new_pods || self.is_data_workload(resident)) && !resident.members.is_empty()
        });
        let mut workloads = BTreeMap::<WorkloadName<'_>, Vec<&Resident>>::new();
        for resident in affected {
            if let Some(name) = resident.workload_name().filter(|name| rolls(name.workload)) {
                workloads.entry(name).or_default().push(resident);
            }
        }
        let held = self.held_workloads();
        let steps = workloads.into_iter().filter_map(|(name, residents)| {
            let nodes = UnreadyNodes(self.residents.stalled.get(&name)?.clone());
            Some(self.stalled_workload(name, &residents, &nodes, held.contains(&name)))
        });
        steps.collect()
    }

    fn stalled_workload(
        &self,
        name: WorkloadName<'_>,
        residents: &[&Resident],
        nodes: &UnreadyNodes<'_>,
        is_held: bool,
    ) -> Stage {
        let mut description = format!(
            "{} {}/{} cannot finish a rollout while {nodes}, because it has a pod there. {REPAIR}.",
            name.workload.kind, name.namespace, name.workload.name
        );
        if name.workload.is("apps", "StatefulSet") {
            description += " Until then, do not delete the StatefulSet's other pods. A StatefulSet \
            might not recreate a pod while another of its pods is not ready.";
        } else if !is_held {
            description += " Alternatively, delete the workload's pods on the other nodes one at a \
            time, and wait for each replacement pod. Use `-o wide` to list the pods.";
            description.extend(self.warn_of_data(residents));
        }
        step(description, [])
    }
}
