//! The steps that lift the datastore lock. Waiting pods start at once after it, so the addresses in
//! use are protected first.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam_accounting::facts::OwnerClass;

use crate::trial::{Change, MAX_RESERVED, Trial};
use crate::{Area, Facts, Lock, Problem, ProblemKind, Severity, Step, Unlock, runbooks};

/// Returns the problem of a locked datastore, so far without the pods that wait.
pub(crate) fn problem(facts: &Facts<'_>) -> Option<Problem> {
    let cause = facts.lock.cause()?;
    Some(Problem {
        steps: steps(facts),
        ..Problem::new(ProblemKind::Locked, Area::Lock, Severity::Outage, cause)
    })
}

/// Returns what to do about the lock; nothing if there is none.
pub(crate) fn steps(facts: &Facts<'_>) -> Vec<Step> {
    let Lock::Locked { unlock, .. } = facts.lock else {
        return Vec::new();
    };
    if *unlock != Unlock::Safe {
        return vec![unlock.step()];
    }
    let mut steps = protection(facts).unwrap_or_else(|| {
        let text =
            "before you unlock the datastore, adopt or reserve every address that is in use but \
             not allocated to the pod or tunnel that uses it";
        vec![Step::see(text, runbooks::RESTORE)]
    });
    steps.push(unlock.step());
    steps
}

/// Returns the steps after which no pod gets an address in use; `None` if none achieve that.
fn protection(facts: &Facts<'_>) -> Option<Vec<Step>> {
    let mut trial = Trial::new(facts)?;
    let mut steps = trial.protect_all()?;
    let shared: BTreeSet<_> = trial.unreserved(owned_by_another_pod(facts)).collect();
    if shared.len() > MAX_RESERVED {
        return None;
    }
    if !shared.is_empty() {
        let reservation = trial.take(Change::reserve("unlock", shared)).ok()?;
        let achieves = "protects addresses that are in use but may be freed after the unlock. \
            Delete the reservation when IPAM is healthy again";
        steps.extend(Step::achieving(reservation, achieves));
    }
    Some(steps)
}

/// Returns the addresses that a pod owns and somebody else uses. The lock holds back the removal of
/// the owner's sandbox, which frees them as soon as it is lifted.
fn owned_by_another_pod(facts: &Facts<'_>) -> impl Iterator<Item = IpAddr> {
    let cache = facts.cache;
    let of_pods = cache.reported().map(|(ip, _)| ip);
    let of_tunnels = cache.reported_by_nodes().map(|(ip, _)| ip);
    of_pods.chain(of_tunnels).filter(|ip| {
        cache.allocations_at(*ip).any(|(_, _, slot)| {
            let OwnerClass::Pod(owner) = slot.class() else {
                return false;
            };
            cache.reporters(*ip).any(|pod| pod != owner) || !cache.node_reporters(*ip).is_empty()
        })
    })
}
