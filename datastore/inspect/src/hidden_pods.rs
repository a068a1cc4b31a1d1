//! Keeps the addresses of pods that a list of a cluster has hidden from the user.

use std::collections::BTreeSet;

use ipam::Inventory;
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{Lookup, OwnerClass};
use ipam_client::connection::Connection;
use ipam_client::lookup::{PodAccess, PodSample};

/// Asks by name for pods that allocations name and the cache lacks. Those that the user may not
/// read become uncertain, so that their addresses are no leaks.
pub async fn mark_hidden_pods(connection: &Connection, cache: &mut Inventory) -> PodAccess {
    let mut absent = BTreeSet::new();
    let mut missing = PodSample::default();
    for slot in cache.blocks().flat_map(|(_, block)| &block.slots) {
        if let OwnerClass::Pod(pod) = slot.class()
            && cache.pod(pod).is_absent()
        {
            absent.insert(pod);
            missing.add(cache.pod_name(pod));
        }
    }
    if absent.is_empty() {
        return PodAccess::default();
    }
    let mut listed = PodSample::default();
    for (pod, _) in cache.live_pods() {
        listed.add(cache.pod_name(pod));
    }
    let access = PodAccess::probe(connection, missing, listed).await;
    for pod in absent {
        let (namespace, name) = cache.pod_name(pod);
        if let Some(namespace) = access.hidden.get(namespace) {
            let name = name.to_owned();
            cache.put_pod(namespace, &name, Lookup::Unsure);
        }
    }
    access
}

/// Says what follows from the reads by name; nothing if they have confirmed the list.
pub fn caveat(access: &PodAccess) -> Option<String> {
    if access.hidden.is_empty() {
        return access.is_unconfirmed.then(|| UNCONFIRMED.into());
    }
    let namespaces = Vec::from_iter(access.hidden.iter().map(String::as_str)).join(", ");
    Some(format!(
        "you are not allowed to read pods in some namespaces ({namespaces}), so a pod that you \
         cannot see could be using any address. Do not release addresses as this user. In these \
         namespaces, addresses whose pod is not listed have the status unknown"
    ))
}

/// The caveat if no read by name has confirmed the list.
pub const UNCONFIRMED: &str = "missing pods could not be looked up by name. If a proxy filters pod \
                               lists, these pods may still exist";
