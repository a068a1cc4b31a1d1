//! The findings of the last audit that the cache does not contradict.
//!
//! The others are hidden and not deleted. A replacement pod may use the same address a moment later,
//! and the next audit may be an hour away.

use std::net::IpAddr;

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam_accounting::facts::{Lookup, PodId};
use ipam_accounting::{Evidence as _, Inventory};

use crate::observe::snapshot::StateSnapshot;
use crate::state::conflicts;
use crate::state::strangers::is_allocated;

/// Returns the findings of the last audit, without those about the use of an address that has ended.
pub(crate) fn current_findings<'a>(
    state: &StateSnapshot<'a>,
) -> impl Iterator<Item = &'a AnyFinding> + use<'a> {
    let cache = &state.view.cache;
    let is_trusted = state.view.is_trusted();
    state
        .index_repair
        .findings()
        .filter(move |finding| !(is_trusted && has_ended(finding, cache)))
}

/// Returns whether the cache shows the end of the use of an address that a finding is about.
fn has_ended(finding: &AnyFinding, cache: &Inventory) -> bool {
    let Some(ip) = used_address(finding) else {
        return false;
    };
    let named: Vec<PodId> = finding
        .pods
        .iter()
        .filter_map(|(namespace, name)| cache.pod_id(namespace, name))
        .collect();
    let has_node = !cache.node_reporters(ip).is_empty();
    let has_unsure_pod = named.iter().any(|pod| cache.pod(*pod) == Lookup::Unsure);
    let mut pods = cache.reporters(ip);
    if finding.kind.basic() == Some(FindingKind::UsedUnallocated) {
        // An outdated finding would hide a conflict at its address, or blame a later pod that is
        // just ending.
        let has_named_pod = pods.any(|pod| named.contains(&pod));
        return is_allocated(cache, ip) || !(has_node || has_unsure_pod || has_named_pod);
    }
    !(has_node || has_unsure_pod || pods.next().is_some())
}

/// Returns the address of a finding which says that a pod or node uses the address.
///
/// `used-unreserved` is left out, because its cause outlives the pod. The replacement pod takes
/// another address from the same unreserved range.
fn used_address(finding: &AnyFinding) -> Option<IpAddr> {
    use FindingKind::{OutsidePools, UsedUnallocated};
    match finding.kind {
        AnyFindingKind::Basic(UsedUnallocated | OutsidePools)
        | AnyFindingKind::ServiceAddressUsed => finding.object.name.parse().ok(),
        _ => conflicts::address_of(finding),
    }
}

#[cfg(test)]
mod tests;
