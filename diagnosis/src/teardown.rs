//! Pods whose sandboxes are not removed, and therefore keep their addresses.
//!
//! Such a sandbox may still have its interface, so no step releases its address or deletes its pod.
//! These pods request no address, and take no part in the simulation of the waiting pods.

use ipam_accounting::plural::quantity;
use ipam_inspect::pod_events::Series;
use ipam_objects::facts::Teardown;
use ipam_objects::pod_events::SandboxEvent;
use ipam_objects::requests::teardowns;

use crate::message::{as_evidence, of_plugin};
use crate::pending::{Pod, find_pod};
use crate::waiting::stall::{MIN_DURATION, stalls};
use crate::{Affected, Area, Command, Facts, Problem, ProblemKind, Severity, Step, runbooks};

/// Maximum number of pods that a step lists.
const MAX_NAMED: usize = 3;

fn pods<'a>(facts: &Facts<'a>) -> Vec<(Pod<'a>, Teardown)> {
    let Some(requests) = facts.requests else {
        return Vec::new();
    };
    teardowns(&requests.dump.requests)
        .filter_map(|(name, why)| Some((find_pod(facts.cache, requests.dump, name)?, why)))
        .collect()
}

/// Returns the pools in which the addresses of a pod are still allocated to it.
fn pools_of<'a>(facts: &Facts<'a>, pod: &Pod<'_>) -> Vec<&'a str> {
    let cache = facts.cache;
    pod.facts
        .ips
        .iter()
        .filter(|ip| pod.allocation(cache, **ip).is_some())
        .flat_map(|ip| cache.blocks_with(*ip))
        .map(|(_, block)| cache.pool_text(block.cidr))
        .collect()
}

/// Returns the Event which shows that the removal of a pod's sandbox keeps failing.
fn failure<'a>(facts: &Facts<'a>, pod: &Pod<'_>, why: Teardown) -> Option<&'a Series> {
    let shows_failure = |series: &&Series| match series.kind {
        SandboxEvent::KillFailed => true,
        // A removal that succeeds releases the address.
        SandboxEvent::SandboxChanged => {
            why == Teardown::DeadSandbox && !pools_of(facts, pod).is_empty()
        }
        SandboxEvent::SandboxFailed => false,
    };
    stalls(facts, pod).into_iter().find(shows_failure)
}

/// Returns the problem of the pods whose sandboxes cannot be removed.
pub(crate) fn problem(facts: &Facts<'_>) -> Option<Problem> {
    // Calico's plugin removes no sandbox under a lock, which is a problem of its own.
    if facts.lock.cause().is_some() {
        return None;
    }
    let failing: Vec<_> = pods(facts)
        .into_iter()
        .filter_map(|(pod, why)| Some((failure(facts, &pod, why)?, pod)))
        .collect();
    let (event, first) = failing.first()?;
    let node = facts.cache.node_text(first.node);
    let sandboxes = quantity(failing.len(), "pod sandbox", "pod sandboxes");
    let describe = Command::kubectl("describe pod -n")
        .value(first.namespace)
        .value(first.name);
    let read_log = format!(
        "look for CNI plugin errors in the kubelet log on node {node}. Do not force the deletion \
         of these pods, because their sandboxes may still use their addresses"
    );
    // The kubelet quotes the error of the runtime.
    let error = of_plugin(&event.message).replace(['\\', '"'], "");
    Some(Problem {
        affected: Affected::of(failing.iter().map(|(_, pod)| facts.cache.pod_text(pod.id))),
        evidence: vec![as_evidence(
            &error,
            first.namespace,
            first.name,
            failing.len(),
        )],
        steps: vec![
            Step::run("check the pod's Events", describe),
            Step::see(read_log, runbooks::TEARDOWN),
        ],
        ..Problem::new(
            ProblemKind::SandboxNotRemoved,
            Area::Pods,
            Severity::Outage,
            format!("{sandboxes} cannot be removed"),
        )
    })
}

/// Returns the step for the pods that should be gone, but still have addresses in these pools.
pub(crate) fn before_adding_capacity(facts: &Facts<'_>, pools: &[String]) -> Option<Step> {
    let is_overdue = |why: Teardown| match why {
        Teardown::Terminating(deadline) => facts.observed_at() - deadline >= MIN_DURATION,
        Teardown::DeadSandbox => false,
    };
    let is_short = |pool: &str| pools.iter().any(|name| name == pool);
    let mut holders = pods(facts);
    // The addresses of a finished pod are leaks, which have their own steps.
    holders.retain(|(pod, why)| {
        is_overdue(*why)
            && pod.facts.finished_from.is_none()
            && pools_of(facts, pod).into_iter().any(is_short)
    });
    let names = Affected::of(holders.iter().map(|(pod, _)| facts.cache.pod_text(pod.id)));
    let have = quantity(
        names.count,
        "Terminating pod still has an address",
        "Terminating pods still have addresses",
    );
    let text = format!(
        "before you add IP capacity, find out why {have} ({})",
        names.phrase(MAX_NAMED)
    );
    (names.count > 0).then(|| Step::see(text, runbooks::TEARDOWN))
}
