//! Joins findings and waiting pods that have one cause.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ipam::audit::{AnyFinding, FindingKind};
use ipam::pools::Family;
use ipam_accounting::plural::quantity;

use crate::problem::Role;
use crate::room::{Lack, Shortages};
use crate::waiting::Waiting;
use crate::{Area, Facts, OperatorPresence, Problem, ProblemKind, Severity, WaitingPod};

/// Returns the findings that are no symptom of a shortage or of a waiting pod.
pub(crate) fn unexplained<'a>(
    facts: &Facts<'a>,
    shortages: &Shortages<'_>,
    waiting: &Waiting,
) -> Cow<'a, [AnyFinding]> {
    let failing: BTreeSet<String> = waiting
        .pods
        .iter()
        .filter(|pod| pod.is_stuck && pod.has_left_addresses)
        .map(|pod| format!("{}/{}", pod.namespace, pod.name))
        .collect();
    let is_symptom = |finding: &AnyFinding| match finding.kind.basic() {
        Some(FindingKind::SandboxesLeft) => failing.contains(&finding.object.name),
        Some(FindingKind::TunnelWithoutRoom) => shortages.has_tunnel_of(finding),
        Some(FindingKind::StrictAffinityRequired) => shortages
            .all
            .keys()
            .any(|key| key.lack == Lack::NeedsStrictAffinity),
        Some(FindingKind::OutsidePools) => {
            let family = finding.object.name.parse().map(Family::of_ip);
            shortages
                .all
                .keys()
                .any(|key| key.lack == Lack::NoPool && family == Ok(key.family))
        }
        _ => false,
    };
    let all = facts.findings.unwrap_or_default();
    if !all.iter().any(is_symptom) {
        return all.into();
    }
    all.iter().filter(|f| !is_symptom(f)).cloned().collect()
}

/// Counts the leaks that an engaged circuit breaker holds back on the line of the operator, too.
pub(crate) fn join_breaker(facts: &Facts<'_>, problems: &mut [Problem]) {
    let state = facts.operator.state();
    if state.is_some_and(|state| state.breaker.engaged.is_some())
        && let Some(leaks) = problems
            .iter_mut()
            .find(|p| p.needs_person && p.concerns(Area::Leaks))
    {
        leaks.also.push(Area::Operator);
    }
}

/// Makes the lack of any pool a part of the problem of the pods that wait for calico-node, whose
/// first start creates the pools.
pub(crate) fn join_missing_pools(facts: &Facts<'_>, problems: &mut Vec<Problem>) {
    let is_cause = |problem: &Problem| problem.kind == ProblemKind::WaitsForCalicoNode;
    if !facts.is_before_first_pool() {
        return;
    }
    let Some(at) = problems.iter().position(is_cause) else {
        return;
    };
    let mut cause = problems.remove(at);
    for symptom in problems
        .iter()
        .filter(|problem| problem.kind == ProblemKind::NoPool)
    {
        cause.needs_person |= symptom.needs_person;
        cause.also.push(symptom.area);
        cause.also.extend(&symptom.also);
        cause.evidence.push(symptom.cause.clone());
    }
    problems.insert(at, cause);
    problems.retain(|problem| problem.kind != ProblemKind::NoPool);
}

/// Makes the pods that wait for calico-node a part of its problem.
pub(crate) fn join_pods_of_broken_nodes(problems: &mut Vec<Problem>) {
    let of_nodes = problems
        .iter()
        .enumerate()
        .filter_map(|(at, problem)| match problem.kind.role() {
            Role::BlocksCalicoNode { rank } => Some((rank, at)),
            Role::Protection { .. } | Role::Ordinary => None,
        })
        .min();
    let of_pods = problems
        .iter()
        .position(|problem| problem.kind == ProblemKind::WaitsForCalicoNode);
    let (Some((_, of_nodes)), Some(of_pods)) = (of_nodes, of_pods) else {
        return;
    };
    let pods = problems[of_pods].affected.clone();
    let wait = quantity(pods.count, "pod is waiting", "pods are waiting");
    let problem = &mut problems[of_nodes];
    problem.severity = Severity::Outage;
    problem.also.push(Area::Pods);
    let evidence = format!("{wait} for calico-node: {}", pods.phrase(2));
    problem.evidence.insert(0, evidence);
    problems.remove(of_pods);
}

/// Makes an operator that does not run a part of the problem for which its pods get no address.
pub(crate) fn join_pods_of_operator(
    operator: &OperatorPresence,
    waiting: &Waiting,
    problems: &mut Vec<Problem>,
) {
    let stopped = problems
        .iter()
        .position(|problem| problem.kind == ProblemKind::OperatorStopped);
    let (Some(state), Some(stopped)) = (operator.state(), stopped) else {
        return;
    };
    let is_own = |pod: &&WaitingPod| {
        pod.namespace == state.namespace && state.unstarted_pods.contains(&pod.name)
    };
    let found = waiting
        .pods
        .iter()
        .filter(is_own)
        .find_map(|pod| problems.iter().position(|p| denies(p, pod)));
    let Some(at) = found else {
        return;
    };
    let problem = &mut problems[at];
    problem.also.push(Area::Operator);
    let evidence = "the operator's own pods are also affected. With \
        `hostNetwork: true` in your values file, they do not need a pod address";
    // Only two pieces are shown by default, and the first explains the remedy.
    let second = problem.evidence.len().min(1);
    problem.evidence.insert(second, evidence.into());
    problems.remove(stopped);
}

/// Returns whether a problem is the reason why IPAM gives a pod no address.
fn denies(problem: &Problem, pod: &WaitingPod) -> bool {
    problem.group == Some(pod.group) && (pod.is_shortage || problem.area != Area::Pods)
}
