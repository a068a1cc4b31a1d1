//! Reads the evidence for a release again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::NodeId;
use ipam_inspect::departures::mass_departure;
use ipam_inspect::recheck::{ClusterRecheck, LiveEvidence};
use ipam_inspect::sandboxes::service_addresses;

use super::ReleaseArgs;
use crate::Error;
use crate::snapshot::{ClusterClient, Loaded};

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 16;

/// What the options of the command make relevant to a decision, besides the loaded objects.
#[derive(Debug, Default)]
pub(super) struct Circumstances {
    /// With `--unowned`: the addresses that Services use, each with the Service as `namespace/name`.
    pub services: Option<BTreeMap<IpAddr, String>>,
    /// With `--all-leaked`: the nodes of a mass departure.
    pub departed_together: BTreeSet<NodeId>,
}

impl Circumstances {
    pub(super) fn read(args: &ReleaseArgs, loaded: &Loaded) -> Result<Self, Error> {
        let mut circumstances = Self::default();
        if args.unowned
            && let Some(cluster) = &loaded.cluster
        {
            circumstances.services = Some(cluster.wait(service_addresses(&cluster.store))?);
        }
        if args.all_leaked {
            circumstances.departed_together = mass_departure(&loaded.cache);
        }
        Ok(circumstances)
    }
}

/// Reads the owners and nodes of all allocations that are released together with these addresses.
pub(super) fn recheck<'a>(
    loaded: &'a Loaded,
    cluster: &ClusterClient,
    ips: impl Iterator<Item = IpAddr>,
) -> LiveEvidence<'a> {
    let cache = &loaded.cache;
    let mut allocations = BTreeSet::new();
    for (at, ..) in ips.flat_map(|ip| cache.allocations_at(ip)) {
        if !allocations.contains(&at) {
            allocations.extend(cache.release_unit(at));
        }
    }
    let recheck = ClusterRecheck {
        connection: cluster.store.connection().clone(),
        at_once: AT_ONCE,
    };
    cluster.wait(LiveEvidence::gather(
        cache,
        &recheck,
        allocations.into_iter(),
    ))
}
