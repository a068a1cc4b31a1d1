//! The steps that take the place of those which would start or replace pods, if that does harm.

use std::collections::{BTreeMap, BTreeSet};

use ipam::pools::{Family, Use};
use ipam_accounting::plural::quantity;
use ipam_inspect::adoption::case_in_any_pool;

use super::super::residents::Remedy;
use super::super::room::Elsewhere;
use super::{Plan, Stage, step};
use crate::naming::Naming;
use crate::placement::FAMILIES;
use crate::restarts::{Obstacle, Successors};
use crate::{Affected, Command, Step, adopt_or_doctor, runbooks};

impl Plan<'_> {
    /// Returns a step if a pod, a tunnel or a load balancer could get an address that is in use.
    pub(super) fn protect_addresses(&self, room: &Elsewhere) -> Option<Stage> {
        let has_pods_with = |is_meant: fn(Remedy) -> bool| {
            let mut all = self.residents.all.iter();
            all.any(|resident| is_meant(resident.remedy) && !resident.members.is_empty())
        };
        // These pods are replaced before the pool is disabled, and so may return to it.
        let may_return = !self.pool.is_closed
            && has_pods_with(|r| r == Remedy::TemplateAnnotation || r.forbids_restart());
        let drained = self.trial.after(self.pool.disabling());
        let trial = if may_return { self.trial } else { &drained };
        let mut users = trial.endangered_in(&room.successors);
        let has_probe = !self.pool.is_closed && self.pool.allows(Use::Workload);
        if has_probe || has_pods_with(|r| r.replaces_pods() || r.forbids_restart()) {
            users.extend(trial.endangered());
        }
        // The findings cover the nodes and Services in the pools that take over.
        users.retain(|_, user| user.can_be_protected());
        let mut ips: BTreeSet<_> = users.into_keys().collect();
        if may_return {
            ips.extend(trial.unreserved_external_addresses(std::slice::from_ref(&self.pool.row)));
        }
        if ips.is_empty() {
            return None;
        }
        let description = format!(
            "A pod that moves could get an address that is already in use but has no allocation \
             ({}). Protect these addresses first.",
            Affected::of(&ips).phrase(3)
        );
        let cases = ips
            .iter()
            .map(|ip| self.input.facts.case(*ip, case_in_any_pool));
        let command = match cases.collect::<Option<Vec<_>>>() {
            Some(cases) => adopt_or_doctor(&cases),
            None => Command::ipamctl("doctor"),
        };
        Some(step(description, [command]))
    }

    /// Returns a step if some pods must not be replaced. A rollout also ends those outside the pool.
    /// Adds the addresses that the replacements would lack to `room`.
    pub(super) fn forbid_replacements(&self, room: &mut Elsewhere) -> Option<Stage> {
        let facts = &self.input.facts;
        let drained = self.closed.after(self.pool.disabling());
        let successors = Successors::new(facts, facts.requests?, drained);
        let held = self.held_workloads();
        let mut found = BTreeMap::new();
        let mut replaced = BTreeSet::new();
        for resident in &self.residents.all {
            let member = |name: &String| facts.cache.pod_id(&resident.namespace, name);
            // The drain has found room for the addresses that leave the pool.
            for pod in resident.members.iter().filter_map(member) {
                found.insert(pod, successors.harm(pod));
                replaced.extend(resident.remedy.replaces_pods().then_some(pod));
            }
            // The runbook leaves it to the user to roll out a workload that keeps data.
            let may_roll_out = matches!(
                resident.remedy,
                Remedy::TemplateAnnotation | Remedy::Restart
            ) || resident.remedy == Remedy::DeletePods
                && self.is_data_workload(resident);
            if may_roll_out
                && let Some(name) = resident.workload_name().filter(|name| !held.contains(name))
            {
                for &pod in successors.replicas(name.namespace, name.workload) {
                    found
                        .entry(pod)
                        .or_insert_with(|| successors.harm_or_lack(pod));
                    replaced.insert(pod);
                }
            }
        }
        let has_no_room = |pod| found.get(&pod) == Some(&Some(Obstacle::NoRoom));
        room.shortfalls
            .extend(successors.shortfalls(replaced, has_no_room));
        let obstacles: Vec<_> = found
            .into_iter()
            .filter_map(|(pod, obstacle)| Some((pod, obstacle?)))
            .collect();
        if obstacles.is_empty() && !room.shortfalls.is_empty() {
            let why = "Do not restart anything yet, because some replacement pods would get no \
                address.";
            let steps: Vec<Step> = FAMILIES
                .into_iter()
                .filter_map(|family| self.provide_addresses(room, family))
                .collect();
            return Some(Stage::from_steps(why, &steps, ""));
        }
        // `doctor` reports a missing pool for tunnels only once pods are unreachable.
        let is_diagnosed =
            obstacles.iter().map(|(_, obstacle)| *obstacle).min()? != Obstacle::NoTunnelPool;
        let mut steps = Obstacle::steps(facts, &obstacles);
        steps.extend(is_diagnosed.then(|| Step::ask_doctor("fix that problem first")));
        Some(Stage::from_steps(
            "Do not restart anything yet.",
            &steps,
            "",
        ))
    }

    /// Returns a step if nodes lack addresses of a family.
    fn provide_addresses(&self, room: &Elsewhere, family: Family) -> Option<Step> {
        let missing = room.missing(family);
        let nodes = match missing.len() {
            0 => return None,
            1 => "node",
            _ => "nodes",
        };
        let total: usize = missing.values().sum();
        let mut text = format!(
            "first provide at least {} for {nodes} {}, for example with another IPv{} pool",
            quantity(total, "more address", "more addresses"),
            Affected::of(missing.keys()).phrase(3),
            family.number()
        );
        let facts = &self.input.facts;
        if facts.config.is_some_and(|config| config.strict_affinity) {
            text += " that has a block for each node";
        }
        if Naming::of_cni_config(facts, family).is_some() {
            text += ". Correcting the list in calico-config may be enough, because new pods use \
                only the listed pools, all of which must be enabled";
        }
        Some(Step::see(text, runbooks::ADD_POOL))
    }
}
