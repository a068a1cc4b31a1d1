//! Which addresses of a pod belong to a secondary network.
//!
//! The name of the network in a handle does not tell, because a primary network can have any name.

use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{PodFacts, container_of_handle};

/// Returns whether an address that a pod reports or holds belongs to a secondary network.
///
/// An address that the pod does not report may be left over from another sandbox. It counts as
/// secondary only in the current sandbox, or if the primary network does not use Calico IPAM.
pub(super) fn is_secondary(cache: &Inventory, pod: &PodFacts, ip: IpAddr) -> bool {
    if let Some(position) = pod.ips.iter().position(|listed| *listed == ip) {
        return position >= pod.primary.into();
    }
    if !pod.reported {
        return false;
    }
    let primary = || pod.ips.iter().take(pod.primary.into()).copied();
    if primary().all(|ip| cache.blocks_with(ip).next().is_none()) {
        return true;
    }
    let annotated = pod.sandbox.as_ref().and_then(|s| s.container.as_deref());
    primary()
        .flat_map(|ip| containers(cache, ip))
        .chain(annotated)
        .any(|current| containers(cache, ip).any(|own| own == current))
}

/// Returns the container id in the handle of each allocation of an address.
fn containers(cache: &Inventory, ip: IpAddr) -> impl Iterator<Item = &str> {
    cache
        .allocations_at(ip)
        .filter_map(|(_, _, slot)| container_of_handle(cache.handle_text(slot.handle()?)))
}
