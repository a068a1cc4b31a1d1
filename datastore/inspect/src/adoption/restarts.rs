//! The steps that end the cases which cannot be adopted.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::plural::quantity;
use ipam_objects::workloads::Workload;

use super::case::{Case, Obstacle, PodUser, User};
use crate::diagnosis::{Affected, Command, Step};

/// Number of names in the text of a step.
const NAMED: usize = 3;

/// Users that are restarted in the same way.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    Workload(&'a str, &'a Workload),
    /// Pods of a namespace whose controller is unknown, or that have none.
    Pods(&'a str),
    StaticPods,
    VirtualMachines,
    Tunnel(&'a str),
}

impl<'a> Group<'a> {
    fn of(user: &'a User) -> Self {
        match user.pod() {
            None => Self::Tunnel(&user.node),
            Some(pod) if pod.is_static => Self::StaticPods,
            Some(pod) if pod.is_of_vm() => Self::VirtualMachines,
            Some(PodUser {
                namespace,
                workload: Some(workload),
                ..
            }) => Self::Workload(namespace, workload),
            Some(pod) => Self::Pods(&pod.namespace),
        }
    }

    /// Returns the step for these pods, which are given by namespace and name.
    fn step(&self, pods: &BTreeSet<(&str, &str)>) -> Step {
        let count = quantity(pods.len(), "pod", "pods");
        let names = Affected::of(pods.iter().map(|(ns, name)| format!("{ns}/{name}")));
        let names = names.phrase(NAMED);
        let delete = |namespace: &str| {
            let command = Command::kubectl("delete pod -n").value(namespace);
            pods.iter().fold(command, |all, (_, name)| all.value(name))
        };
        match *self {
            Self::Workload(namespace, Workload { kind, name, .. }) => {
                let text = format!("restart {count} of {kind} {namespace}/{name}");
                let step = Step::run(text, delete(namespace));
                if pods.len() == 1 {
                    step
                } else {
                    step.after_checking("the workload can lose these pods at once")
                }
            }
            Self::Pods(namespace) => {
                Step::run(format!("replace {count} in {namespace}"), delete(namespace))
                    .after_checking("a controller or you will create each pod again")
            }
            Self::StaticPods => Step::say(format!(
                "on their nodes, move the manifests of these static pods away and back: {names}"
            )),
            Self::VirtualMachines => Step::say(format!(
                "restart the virtual machines of these pods: {names}"
            )),
            Self::Tunnel(node) => Step::run(
                format!("restart calico-node on {node}, which gets another tunnel address"),
                Command::kubectl("delete pod -A -l k8s-app=calico-node --field-selector")
                    .value(format!("spec.nodeName={node}")),
            ),
        }
    }
}

/// Returns what ends the cases that cannot be adopted, with one step for each workload. The others
/// must be adopted first, or a new pod may get one of their addresses.
pub fn restart_steps<'a>(cases: impl IntoIterator<Item = &'a Case>) -> Vec<Step> {
    let mut groups = BTreeMap::<Group<'_>, BTreeSet<(&str, &str)>>::new();
    let mut bypassing = Vec::new();
    let mut foreign = Vec::new();
    let mut has_remaining_tunnel = false;
    for case in cases.into_iter().filter(|case| case.obstacle.is_some()) {
        for user in case.to_restart() {
            let pod = user.pod().map(|pod| (&*pod.namespace, &*pod.name));
            groups.entry(Group::of(user)).or_default().extend(pod);
        }
        if case.obstacle == Some(Obstacle::NoIpam) {
            bypassing.push(case.ip);
        } else if case.obstacle.is_some_and(Obstacle::is_of_other_ipam) {
            foreign.push(case.ip);
        } else if case.holder.is_none() {
            let restarted = case.to_restart().count();
            has_remaining_tunnel |= restarted > 0 && restarted < case.users.len();
        }
    }
    let mut steps = Vec::new();
    if !bypassing.is_empty() {
        let addresses = Affected::of(bypassing).phrase(NAMED);
        steps.push(Step::say(format!(
            "add {addresses} to an IPReservation, because a restart does not change the annotation \
             ipAddrsNoIpam"
        )));
    }
    if !foreign.is_empty() {
        let addresses = Affected::of(foreign).phrase(NAMED);
        steps.push(Step::say(format!(
            "add {addresses} to an IPReservation, or better the whole range of the other plugin, \
             for as long as that serves pods"
        )));
    }
    steps.extend(groups.iter().map(|(group, pods)| group.step(pods)));
    if has_remaining_tunnel {
        let text = "record the tunnel addresses that these pods have left";
        steps.push(Step::run(text, Command::ipamctl("adopt")));
    }
    steps
}
