//! The problem of addresses that are in use although IPAM calls them free.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, FindingKind};
use ipam_accounting::plural::quantity;
use ipam_inspect::adoption::{Case, UserKind, case_of_finding};

use crate::restarts::{CalicoNodes, restart_steps};
use crate::trial::Trial;
use crate::{Affected, Area, Command, Facts, Problem, Severity, Step};

/// Kind of the problem, which comes before all others: every restart that these advise may hand out
/// one of its addresses.
pub(crate) const KIND: &str = "used-unallocated";

/// Number of steps for restarts, beyond which the command is named that lists them all.
const MOST_RESTARTS: usize = 4;

/// Returns the problem, if the findings show it.
pub(crate) fn problems(facts: &Facts<'_>) -> Option<Problem> {
    let cases = cases(facts, addresses(facts));
    let first = cases.first()?;
    let count = quantity(cases.len(), "address is", "addresses are");
    let cause = format!("{count} in use without an allocation, so a new pod may get the same one");
    let user = first.users.first()?;
    let mut evidence = vec![format!(
        "{user} reports {}, which IPAM calls free",
        first.ip
    )];
    let is_lost = |case: &&Case| facts.cache.blocks_with(case.ip).next().is_none();
    let lost = cases.iter().filter(is_lost).count();
    if lost > 0 {
        let lost = quantity(lost, "address lies", "addresses lie");
        evidence.push(format!(
            "{lost} in no block, as after a restore of etcd or the deletion of a block"
        ));
    }
    let operator = facts.operator.state();
    if operator.is_some_and(|operator| operator.adopts && operator.enforces && !operator.paused) {
        evidence.push("the operator adopts by itself, but has not adopted these so far".into());
    }
    let mut users = Vec::from_iter(cases.iter().flat_map(|case| &case.users).map(|user| {
        let pod = user.pod();
        pod.map_or(user.node.clone(), |p| format!("{}/{}", p.namespace, p.name))
    }));
    users.sort_unstable();
    users.dedup();
    let mut steps = steps_for(CalicoNodes::of(facts), &cases);
    // A restored block belongs to one node, so the others can no longer claim its free addresses.
    let restores_block = |case: &Case| case.obstacle.is_none() && is_lost(&case);
    if cases.iter().any(restores_block)
        && let Some(adoption) = steps.first_mut()
        && let Some(harm) = Trial::new(facts).and_then(|trial| trial.cost_of_adoption())
    {
        adoption.text += &format!(", although that {harm}");
    }
    Some(Problem {
        affected: Affected::of(users),
        evidence,
        steps,
        ..Problem::new(KIND, Area::Conflicts, Severity::Conflict, cause)
    })
}

/// Returns what to do about findings of such addresses, or of what is left of their lost blocks.
pub(crate) fn steps(facts: &Facts<'_>, findings: &[&AnyFinding]) -> Vec<Step> {
    let ips = findings.iter().filter_map(|finding| address(finding));
    let mut own = cases(facts, ips);
    if own.is_empty() {
        own = cases(facts, addresses(facts));
    }
    steps_for(CalicoNodes::of(facts), &own)
}

/// Returns whether the findings show an address that can be adopted.
pub(crate) fn can_adopt(facts: &Facts<'_>) -> bool {
    let mut cases = addresses(facts).filter_map(|ip| facts.case(ip, case_of_finding));
    cases.any(|case| case.obstacle.is_none())
}

/// Returns the addresses that the findings call unallocated.
fn addresses<'a>(facts: &Facts<'a>) -> impl Iterator<Item = IpAddr> + use<'a> {
    let findings = facts.findings.unwrap_or_default().iter();
    findings
        .filter(|f| f.kind.basic() == Some(FindingKind::UsedUnallocated))
        .filter_map(address)
}

fn address(finding: &AnyFinding) -> Option<IpAddr> {
    finding.object.name.parse().ok()
}

/// Returns the cases of the addresses that the cache still shows, with the workloads if known.
fn cases(facts: &Facts<'_>, ips: impl Iterator<Item = IpAddr>) -> Vec<Case> {
    let mut cases = Vec::from_iter(ips.filter_map(|ip| facts.case(ip, case_of_finding)));
    cases.retain(|case| case.holder.is_none());
    cases.sort_by_key(|case| case.ip);
    cases.dedup_by_key(|case| case.ip);
    add_workloads(facts, &mut cases);
    cases
}

/// Adds the workloads of the pods whose addresses cannot be adopted.
fn add_workloads(facts: &Facts<'_>, cases: &mut [Case]) {
    let refused = cases.iter_mut().filter(|case| case.obstacle.is_some());
    let mut pods = BTreeMap::<String, BTreeMap<String, Vec<_>>>::new();
    for user in refused.flat_map(|case| &mut case.users) {
        if let UserKind::Pod(pod) = &mut user.kind {
            let of_namespace = pods.entry(pod.namespace.clone()).or_default();
            of_namespace.entry(pod.name.clone()).or_default().push(pod);
        }
    }
    if pods.is_empty() {
        return;
    }
    for (group, names) in facts.requests.iter().flat_map(|r| r.dump.requests.groups()) {
        let Some(of_namespace) = pods.get_mut(&group.namespace) else {
            continue;
        };
        for name in names {
            for pod in of_namespace.get_mut(name).into_iter().flatten() {
                pod.workload.clone_from(&group.workload);
            }
        }
    }
}

/// Returns the steps that protect these addresses.
pub fn steps_for(calico: CalicoNodes<'_>, cases: &[Case]) -> Vec<Step> {
    let mut steps = Vec::new();
    if cases.is_empty() || cases.iter().any(|case| case.obstacle.is_none()) {
        let text = "allocate the addresses to their users again, before any pod is restarted";
        steps.push(Step::run(text, Command::ipamctl("adopt")));
    }
    let restarts = restart_steps(calico, cases);
    if restarts.len() <= MOST_RESTARTS {
        steps.extend(restarts);
    } else {
        let text = "restart the pods whose addresses cannot be adopted, as this list says";
        steps.push(Step::run(text, Command::ipamctl("adopt --dry-run")));
    }
    steps
}
