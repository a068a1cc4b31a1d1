//! Reads the evidence for a release again.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam_inspect::recheck::{ClusterRecheck, LiveEvidence};
use ipam_inspect::sandboxes::service_addresses;

use crate::Error;
use crate::snapshot::{ClusterClient, Loaded};

/// Addresses that Services use, each with the Service as `namespace/name`.
pub(super) type Services = BTreeMap<IpAddr, String>;

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 16;

/// Reads the addresses of Services, if addresses without a known owner are to be released.
pub(super) fn services(loaded: &Loaded, unowned: bool) -> Result<Option<Services>, Error> {
    match &loaded.cluster {
        Some(cluster) if unowned => Ok(Some(cluster.wait(service_addresses(&cluster.store))?)),
        _ => Ok(None),
    }
}

/// Reads the owners and nodes of all allocations that are released together with these addresses.
pub(super) fn recheck<'a>(
    loaded: &'a Loaded,
    cluster: &ClusterClient,
    ips: impl Iterator<Item = IpAddr>,
) -> LiveEvidence<'a> {
    let cache = &loaded.cache;
    let allocations = ips.flat_map(|ip| cache.allocations_at(ip));
    let units = allocations.flat_map(|(at, ..)| cache.release_unit(at));
    let recheck = ClusterRecheck {
        connection: cluster.store.connection().clone(),
        at_once: AT_ONCE,
    };
    cluster.wait(LiveEvidence::gather(cache, &recheck, units))
}
