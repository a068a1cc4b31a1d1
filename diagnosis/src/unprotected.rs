//! The problem of addresses that are in use although IPAM calls them free.

use std::net::IpAddr;

use ipam::audit::{AnyFinding, FindingKind};
use ipam_accounting::plural::quantity;
use ipam_inspect::adoption::{Case, Unadoptable, case_of_finding};
use ipnet::IpNet;

use crate::cut_off::UNREACHABLE;
use crate::trial::{Harm, Trial, check_reservation, despite};
use crate::{Affected, Area, Command, Facts, Problem, ProblemKind, Severity, Step, changes};

const PROTECT_FIRST: &str = "first get and follow the steps that protect the addresses in use";

/// Returns the problem, if the findings show it. `protect` returns the steps for its cases,
/// and is given the cost of their adoption.
pub(crate) fn problems(
    facts: &Facts<'_>,
    protect: impl FnOnce(&[Case], Option<&Harm>) -> Vec<Step>,
) -> Option<Problem> {
    let cases = cases(facts, addresses(facts));
    let first = cases.first()?;
    let count = quantity(cases.len(), "address is", "addresses are");
    let cause = format!("{count} in use but not allocated, so a new pod may get the same address");
    let user = first.users.first()?;
    let mut evidence = vec![format!(
        "{user} reports address {}, which Calico IPAM considers unallocated",
        first.ip
    )];
    let is_lost = |case: &&Case| facts.cache.blocks_with(case.ip).next().is_none();
    let lost = cases.iter().filter(is_lost).count();
    if lost > 0 {
        let lost = quantity(lost, "address is", "addresses are");
        let mut text =
            format!("{lost} not in any block, as after an etcd restore or the deletion of a block");
        if cases.iter().filter(is_lost).any(Case::is_unprotected) {
            text += &format!(". Pods {UNREACHABLE}");
        }
        evidence.push(text);
    }
    let operator = facts.operator.state();
    if operator.is_some_and(|operator| operator.adopts && operator.enforces && !operator.paused) {
        evidence.push(
            "the operator is configured to adopt such addresses, but has not done so yet".into(),
        );
    }
    let mut users: Vec<_> = cases
        .iter()
        .flat_map(|case| &case.users)
        .map(|user| {
            let pod = user.pod();
            pod.map_or(user.node.clone(), |p| format!("{}/{}", p.namespace, p.name))
        })
        .collect();
    users.sort_unstable();
    users.dedup();

    // A restored block belongs to one node, so the others can no longer claim its free addresses.
    let restores_block = |case: &Case| case.obstacle.is_none() && is_lost(&case);
    let cost = if cases.iter().any(restores_block) {
        Trial::new(facts).and_then(|trial| trial.cost_of_adoption())
    } else {
        None
    };
    Some(Problem {
        affected: Affected::of(users),
        evidence,
        steps: protect(&cases, cost.as_ref()),
        ..Problem::new(
            ProblemKind::UsedUnallocated,
            Area::Conflicts,
            Severity::Conflict,
            cause,
        )
    })
}

/// Returns the cases behind findings of such addresses, or of what is left of their lost blocks.
pub(crate) fn cases_of(facts: &Facts<'_>, findings: &[&AnyFinding]) -> Vec<Case> {
    let ips = findings.iter().filter_map(|finding| address(finding));
    let mut own = cases(facts, ips);
    if own.is_empty() {
        own = cases(facts, addresses(facts));
    }
    own
}

/// Returns the addresses that the findings call unallocated.
fn addresses<'a>(facts: &Facts<'a>) -> impl Iterator<Item = IpAddr> + use<'a> {
    facts
        .findings
        .unwrap_or_default()
        .iter()
        .filter(|f| f.kind.basic() == Some(FindingKind::UsedUnallocated))
        .filter_map(address)
}

fn address(finding: &AnyFinding) -> Option<IpAddr> {
    finding.object.name.parse().ok()
}

/// Returns the cases of the addresses that the cache still shows.
fn cases(facts: &Facts<'_>, ips: impl Iterator<Item = IpAddr>) -> Vec<Case> {
    let mut cases: Vec<_> = ips
        .filter_map(|ip| facts.case(ip, case_of_finding))
        .collect();
    cases.retain(|case| case.holder.is_none());
    cases.sort_by_key(|case| case.ip);
    cases.dedup_by_key(|case| case.ip);
    cases
}

/// Returns the adoption, unless it would refuse all of these addresses.
pub(crate) fn adoption(cases: &[Case], cost: Option<&Harm>) -> Option<Step> {
    let text =
        "before you restart any pod, allocate the addresses to the pods and tunnels that use them";
    let helps = cases.is_empty() || cases.iter().any(|case| case.obstacle.is_none());
    let mut adoptable = cases.iter().filter(|case| case.obstacle.is_none());
    helps.then(|| adoption_step(despite(text, cost), adoptable.all(Case::are_pods_read)))
}

/// Returns the step that runs `adopt`, if the pods were read. Otherwise `adopt` may refuse an address
/// that a later step exposes, so the step refers to `doctor`.
pub(crate) fn adoption_step(text: String, are_pods_read: bool) -> Step {
    if are_pods_read {
        Step::run(text, changes::adopt())
    } else {
        Step::ask_doctor(PROTECT_FIRST)
    }
}

/// Returns the steps after which no new pod gets an address that is in use.
pub(crate) fn protection(facts: &Facts<'_>) -> Vec<Step> {
    Trial::new(facts)
        .and_then(|mut trial| trial.protect_all())
        .unwrap_or_else(|| vec![Step::ask_doctor(PROTECT_FIRST)])
}

/// Returns `adopt` if it is known to protect all of these addresses, and otherwise `doctor`.
pub fn adopt_or_doctor(cases: &[Case]) -> Command {
    let is_adoptable = |case: &Case| case.obstacle.is_none() && case.are_pods_read();
    if cases.iter().all(is_adoptable) {
        changes::adopt()
    } else {
        Command::ipamctl("doctor")
    }
}

/// Returns the steps for the cases that neither an adoption nor a restart ends.
pub fn steps_without_restart(cases: &[Case]) -> Vec<Step> {
    let with = |is_wanted: fn(Unadoptable) -> bool| {
        let wanted = cases
            .iter()
            .filter(|case| case.obstacle.is_some_and(is_wanted));
        wanted.map(|case| case.ip).collect::<Vec<_>>()
    };
    let mut steps = Vec::new();
    let foreign = with(|why| why == Unadoptable::NoIpam || why.is_of_other_ipam());
    if !foreign.is_empty() {
        let nets = IpNet::aggregate(&foreign.iter().copied().map(IpNet::from).collect());
        let step = check_reservation(&Affected::of(foreign).phrase(3), &nets);
        steps.push(step.with_effect(
            "protects the addresses of pods that bypass IPAM. Restarting those pods would not help",
        ));
    }
    let left = with(|why| why == Unadoptable::StaleStatus);
    if !left.is_empty() {
        steps.push(Step::say(format!(
            "wait for the kubelet to update the pod status, which it does after pulling the pod's \
             images. No sandbox uses {} any more",
            Affected::of(left).phrase(3)
        )));
    }
    steps
}
