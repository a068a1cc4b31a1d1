//! The one way in which a remedy gives running pods and tunnels other addresses.
//!
//! # Guarantees
//!
//! * A pod is ended only if the datastore is open, every address in use is protected, and a
//!   successor on the same node has room. Otherwise, the steps for that come first.
//! * No pod or tunnel gives up its address while a reservation may crash Calico.
//! * A step ends one pod, or rolls out one workload. Another diagnosis follows a single pod.
//! * No Deployment or StatefulSet is rolled out whose pods keep data.
//! * No command deletes a pod that keeps data if it is the only running pod of its Deployment or
//!   ReplicaSet, because the replacement would start on the same data before the pod has stopped.
//! * No pod is ended whose successor may use a VXLAN pool on a node without a pool for its tunnel.
//! * No pod is ended whose address somebody else uses, if IPAM could then assign the address.
//!
//! No pod is deleted while another pod of its workload is waiting for an address, or while an Event
//! shows that IPAM refuses a pod that should get one. Job pods, pods without a controller and pods
//! that keep data come last. A workload with one replica is rolled out only if it is a Deployment,
//! because other workloads stop the pod before they start its replacement. Update strategies are
//! not read.

mod successors;

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::{NodeId, PodId};
use ipam_accounting::plural::quantity;

pub(crate) use self::successors::{Obstacle, Successors};
use crate::fatal_reservation::FatalReservation;
use crate::need::Tight;
use crate::room::Key;
use crate::room_advice::RoomAdvice;
use crate::step::MAX_COMMANDS;
use crate::trial::Trial;
use crate::{Facts, Step, changes, cut_off, rollout, runbooks, unlocking};

/// Who needs another address.
#[derive(Default)]
pub(crate) struct Restart<'r> {
    pub pods: Vec<PodId>,
    /// What their restart achieves.
    pub effect: &'r str,
    /// What a person must make sure of before it.
    pub condition: Option<&'r str>,
    /// Nodes, each with the address of its tunnel.
    pub tunnels: Vec<(NodeId, IpAddr)>,
    /// The steps for these tunnels.
    pub tunnel_steps: Vec<Step>,
    /// The step that takes the place of the command for a single pod, behind the same guards.
    pub manual_step: Option<Step>,
}

/// Plans restarts in one cluster.
pub(crate) struct Restarts<'a> {
    facts: Facts<'a>,
    /// The steps after which no successor can get an address that is in use.
    protection: Vec<Step>,
    /// The cluster after them; `None` if no steps achieve that.
    successors: Option<Successors<'a>>,
    /// The steps that lift the lock, if there is one.
    unlocking: Vec<Step>,
    fatal_reservation: Option<FatalReservation>,
    /// What a person must make sure of before any pod of this cluster is ended.
    condition: Option<String>,
    advice: OnceCell<Option<RoomAdvice<'a>>>,
    /// The steps that make room. Thousands of findings may need the same.
    room: RefCell<BTreeMap<Key, Vec<Step>>>,
}

impl<'a> Restarts<'a> {
    /// Returns `None` if the facts do not show what pods request, and who replaces them.
    pub(crate) fn new(facts: &Facts<'a>) -> Option<Self> {
        let requests = facts.requests?;
        let mut trial = Trial::new(facts)?;
        let protection = trial.protect_all();
        Some(Self {
            facts: *facts,
            successors: protection
                .is_some()
                .then(|| Successors::new(facts, requests, trial)),
            protection: protection.unwrap_or_default(),
            unlocking: unlocking::steps(facts),
            fatal_reservation: FatalReservation::find(facts),
            condition: cut_off::condition_of_replacement(facts),
            advice: OnceCell::new(),
            room: RefCell::default(),
        })
    }

    pub(crate) fn steps(&self, restart: Restart<'_>) -> Vec<Step> {
        let Some(successors) = &self.successors else {
            let why =
                "do not restart any pod while a pool can assign addresses that are already in use";
            return vec![Step::see(why, runbooks::RESTART)];
        };
        let again = |why| {
            Step::ask_doctor(format!(
                "do not restart any pod until you have completed the steps above, because {why}. \
                 Then check again"
            ))
        };
        let mut steps = self.protection.clone();
        if !self.unlocking.is_empty() {
            // Steps that do lift the lock begin with the same protection.
            steps.retain(|step| {
                self.unlocking
                    .iter()
                    .all(|other| other.command != step.command)
            });
            steps.extend(self.unlocking.clone());
            steps.push(again("pods cannot start while the datastore is locked"));
            return steps;
        }
        if let Some(reservation) = &self.fatal_reservation {
            steps.push(reservation.instead_of("restart any pod"));
            return steps;
        }
        let mut pods = restart.pods.clone();
        // A person may refuse to end these, which must not hold up the others.
        let is_costly = |pod| {
            successors.is_bare(pod)
                || successors.keeps_data(pod)
                || successors
                    .workload(pod)
                    .is_some_and(|(_, owner)| owner.is("batch", "Job"))
        };
        pods.sort_by_cached_key(|pod| (is_costly(*pod), self.facts.cache.pod_text(*pod)));
        pods.dedup();
        let mut obstacles = Vec::new();
        pods.retain(|&pod| {
            let obstacle = successors.obstacle(pod);
            obstacles.extend(obstacle.map(|obstacle| (pod, obstacle)));
            obstacle.is_none()
        });
        let taken = restart.tunnels.len();
        let mut tight = successors.tunnels_without_room(&restart.tunnels);
        if tight.is_empty() {
            let (possible, short): (Vec<_>, Vec<_>) = pods
                .iter()
                .partition(|pod| successors.lack(**pod, taken + 1).is_none());
            if possible.is_empty() && taken == 0 {
                tight.extend(short.iter().filter_map(|pod| successors.lack(*pod, 1)));
            } else {
                steps.extend(restart.tunnel_steps.clone());
                let (ending, left) = self.end_pods(successors, &restart, possible);
                steps.extend(ending);
                if let left @ 1.. = left + short.len() {
                    let pods = quantity(left, "more pod", "more pods");
                    steps.push(Step::ask_doctor(format!(
                        "when the replacement is ready, check again to get the steps for {pods}"
                    )));
                }
            }
        }
        if let Some(first) = tight.first() {
            let lack = if first.need.is_of_tunnel() {
                "a tunnel would not get another address"
            } else {
                "a replacement pod would not get an address"
            };
            // The remedy for a lack of room is tried on the cluster as it is.
            if steps.is_empty() {
                steps = self.make_room(tight);
            }
            steps.push(again(lack));
        }
        steps.extend(Obstacle::steps(&self.facts, &obstacles));
        steps
    }

    /// Rolls out the workloads that have room for it, and then deletes one pod. Also returns the
    /// number of the pods that are left.
    fn end_pods(
        &self,
        successors: &Successors<'_>,
        restart: &Restart<'_>,
        mut pods: Vec<PodId>,
    ) -> (Vec<Step>, usize) {
        let mut steps = Vec::new();
        let mut taken = restart.tunnels.len();
        let checked = |step: Step| {
            restart
                .condition
                .into_iter()
                .chain(self.condition.as_deref())
                .fold(step, Step::after_checking)
        };
        if let Some(step) = &restart.manual_step {
            let replace = |pod| checked(with_pod_conditions(step.clone(), successors, pod));
            return (pods.into_iter().map(replace).collect(), 0);
        }
        let mut affected = BTreeMap::<_, usize>::new();
        for workload in pods.iter().filter_map(|pod| successors.workload(*pod)) {
            *affected.entry(workload).or_default() += 1;
        }
        let mut rolled = BTreeSet::new();
        for ((namespace, workload), count) in affected {
            let replicas = successors.replicas(namespace, workload);
            // Only a Deployment starts the replacement of its only pod before it stops that pod.
            let avoids_downtime = replicas.len() == 1 && workload.is("apps", "Deployment");
            let is_worth_it = count > 1 || avoids_downtime;
            let can_roll = |pod: &PodId| successors.can_roll(*pod, taken + replicas.len());
            if successors
                .data_workloads
                .permit_rollout(namespace, workload)
                && is_worth_it
                && rolled.len() < MAX_COMMANDS
                && replicas.iter().all(can_roll)
            {
                let [start, wait] = rollout::steps(namespace, workload, restart.effect);
                steps.extend([checked(start), wait]);
                taken += replicas.len();
                rolled.insert((namespace, workload));
            }
        }
        pods.retain(|pod| {
            successors
                .workload(*pod)
                .is_none_or(|workload| !rolled.contains(&workload))
        });
        omit_predecessors(successors, &mut pods);
        let mut left = pods.len();
        if let Some(&pod) = pods.first()
            && successors.lack(pod, taken + 1).is_none()
        {
            steps.push(checked(self.delete(successors, pod)).with_effect(restart.effect));
            left -= 1;
        }
        (steps, left)
    }

    fn delete(&self, successors: &Successors<'_>, pod: PodId) -> Step {
        let (namespace, name) = self.facts.cache.pod_name(pod);
        let command = changes::delete_pod(namespace, name);
        let step = if let Some(workload) = successors.workload_with_single_writer(pod) {
            let text = format!(
                "replace pod {namespace}/{name}, but do not simply delete it. It is the only \
                 running pod of {} {namespace}/{} and keeps data, so deleting it would start a \
                 second pod on the same data",
                workload.kind, workload.name
            );
            Step::see(text, runbooks::DATA)
        } else if successors.is_bare(pod) {
            let text = format!("delete pod {namespace}/{name}, and then create it again");
            Step::run(text, command)
        } else {
            Step::run(format!("restart pod {namespace}/{name}"), command)
        };
        with_pod_conditions(step, successors, pod)
    }

    /// Returns the remedy for the first lack of room.
    fn make_room(&self, mut tight: Vec<Tight>) -> Vec<Step> {
        let key_of = |tight: &Tight| Key::of(&self.facts, tight.node, &tight.need, &tight.room);
        let key = key_of(&tight[0]);
        tight.retain(|other| key_of(other) == key);
        let plan = || {
            let advice = self.advice.get_or_init(|| RoomAdvice::new(&self.facts));
            advice
                .iter()
                .flat_map(|advice| advice.steps(&tight))
                .collect()
        };
        self.room
            .borrow_mut()
            .entry(key)
            .or_insert_with(plan)
            .clone()
    }
}

/// Removes the terminating pods of each workload whose single writer is among `pods`. The runbook
/// for that pod waits for their end, too.
fn omit_predecessors(successors: &Successors<'_>, pods: &mut Vec<PodId>) {
    let with_writer: BTreeSet<_> = pods
        .iter()
        .filter(|pod| successors.workload_with_single_writer(**pod).is_some())
        .map(|pod| successors.workload(*pod))
        .collect();
    pods.retain(|pod| {
        !(successors.is_terminating(*pod) && with_writer.contains(&successors.workload(*pod)))
    });
}

/// Adds to a step what a person must make sure of before a pod is replaced.
fn with_pod_conditions(step: Step, successors: &Successors<'_>, pod: PodId) -> Step {
    let mut step = step.after_checking(match successors.workload(pod) {
        Some((_, owner)) => format!(
            "{} {} can tolerate losing the pod temporarily",
            owner.kind, owner.name
        ),
        None if successors.is_bare(pod) => {
            "you have the pod's manifest, because no controller will recreate the pod".into()
        }
        None => "a controller will replace the pod".into(),
    });
    if successors.keeps_data(pod) {
        step = step.after_checking(format!(
            "{}. The pod keeps data, and replacing it bypasses disruption budgets (see {})",
            rollout::STORAGE_HEALTH,
            runbooks::DATA
        ));
    }
    match successors.other_ipam(pod) {
        Some(other) => step.after_checking(format!("{} has a free address", other.name())),
        None => step,
    }
}
