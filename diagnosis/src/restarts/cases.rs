//! The steps that end the cases which cannot be adopted.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam_inspect::adoption::{Case, PodUser, Unadoptable};
use ipnet::IpNet;

use crate::restarts::{CalicoNodes, PodKind, PodRestarts};
use crate::trial::check_reservation;
use crate::{Affected, Command, Step};

/// Number of addresses in the text of a step.
const NAMED: usize = 3;

fn kind_of(pod: &PodUser) -> PodKind<'_> {
    if pod.is_static {
        PodKind::Static
    } else if pod.is_of_vm() {
        PodKind::OfVm
    } else {
        pod.workload
            .as_ref()
            .map_or(PodKind::Plain, PodKind::OfWorkload)
    }
}

fn reserve(ips: Vec<IpAddr>, why: &str) -> Step {
    let nets = IpNet::aggregate(&ips.iter().copied().map(IpNet::from).collect());
    let mut step = check_reservation(&Affected::of(ips).phrase(NAMED), &nets);
    step.text += &format!("; {why}");
    step
}

/// Returns what ends the cases that cannot be adopted, with one step for each workload. The others
/// must be adopted first, or a new pod may get one of their addresses.
pub fn restart_steps<'a>(
    calico: CalicoNodes<'_>,
    cases: impl IntoIterator<Item = &'a Case>,
) -> Vec<Step> {
    let mut pods = PodRestarts::default();
    let mut nodes = BTreeSet::new();
    let mut bypassing = Vec::new();
    let mut foreign = Vec::new();
    let mut left = Vec::new();
    let mut has_remaining_tunnel = false;
    for case in cases.into_iter().filter(|case| case.obstacle.is_some()) {
        for user in case.to_restart() {
            if let Some(pod) = user.pod() {
                pods.add((pod.namespace.as_str(), pod.name.as_str()), kind_of(pod));
            } else {
                nodes.insert(user.node.as_str());
            }
        }
        if case.obstacle == Some(Unadoptable::NoIpam) {
            bypassing.push(case.ip);
        } else if case.obstacle.is_some_and(Unadoptable::is_of_other_ipam) {
            foreign.push(case.ip);
        } else if case.obstacle == Some(Unadoptable::StaleStatus) {
            left.push(case.ip);
        } else if case.holder.is_none() {
            let restarted = case.to_restart().count();
            has_remaining_tunnel |= restarted > 0 && restarted < case.users.len();
        }
    }
    let mut steps = Vec::new();
    if !bypassing.is_empty() {
        steps.push(reserve(
            bypassing,
            "a restart does not change the annotation ipAddrsNoIpam",
        ));
    }
    if !foreign.is_empty() {
        steps.push(reserve(
            foreign,
            "it is needed for as long as the other plugin serves pods",
        ));
    }
    if !left.is_empty() {
        let addresses = Affected::of(left).phrase(NAMED);
        steps.push(Step::say(format!(
            "wait: no sandbox uses {addresses} any more, and the kubelet corrects the status of a \
             pod once it has pulled its images"
        )));
    }
    steps.extend(pods.of_workloads());
    steps.extend(pods.of_plain_pods("for another address", None));
    steps.extend(pods.without_commands());
    for node in nodes {
        steps.push(calico.restart(node, "which gets another tunnel address"));
    }
    if has_remaining_tunnel {
        let text = "record the tunnel addresses that these pods have left";
        steps.push(Step::run(text, Command::ipamctl("adopt")));
    }
    steps
}
