//! The handle under which the address of a pod is adopted.
//!
//! The CNI plugin's handle `NETWORK.CONTAINER` is used if Calico's annotations match the pod's
//! status and the network name is certain. The name comes from another address of the pod, from a
//! surviving handle, or from the only network on the node or in the cluster. Otherwise the handle
//! is `adopted.POD-UID`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::handle_ids;
use ipam::ids::check_handle;
use ipam::model::HandleKind;
use ipam::store::Scanned;
use ipam::{BlockCidr, StoreError, Table};
use ipam_accounting::facts::{Lookup, OwnerClass, container_of_handle};
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipam_client::object::Name;
use ipam_objects::facts::PodNetwork;

use super::case::Case;

/// Start of the handle of an address whose sandbox is unknown. No CNI plugin releases it.
const ADOPTED_PREFIX: &str = "adopted.";

/// Returns the name of the network in a handle of the CNI plugin.
fn network_of(handle: &str) -> Option<&str> {
    handle
        .strip_suffix(container_of_handle(handle)?)?
        .strip_suffix('.')
}

/// What the allocations and handles that still exist say about the sandboxes of pods.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownHandles {
    /// The plugin's handles of the primary addresses that a pod still has.
    of_pods: BTreeMap<Name, BTreeSet<String>>,
    /// When each of these addresses was allocated, as far as that is recorded.
    times: BTreeMap<Name, BTreeMap<IpAddr, Time>>,
    /// The networks of the allocations on a node.
    of_nodes: BTreeMap<String, BTreeSet<String>>,
    /// The stored handles of a container, each with the blocks that it counts.
    of_containers: BTreeMap<String, BTreeMap<String, Vec<BlockCidr>>>,
    /// The networks of all stored handles.
    networks: BTreeSet<String>,
}

impl KnownHandles {
    /// Keeps what a cache knows about the pods of a case, and about their nodes.
    pub fn learn_from(&mut self, cache: &Inventory, case: &Case) {
        let handle = |slot: &Slot| Some(cache.handle_text(slot.handle()?));
        for user in &case.users {
            let id = user.pod().and_then(|p| cache.pod_id(&p.namespace, &p.name));
            let Some((id, Lookup::Seen(facts))) = id.map(|id| (id, cache.pod(id))) else {
                continue;
            };
            let primary = &facts.ips[..facts.ips.len().min(facts.primary.into())];
            let is_primary =
                |(block, slot): &(&CachedBlock, &Slot)| primary.contains(&block.ip(slot));
            let own = cache.pod_allocations(id).iter();
            let own = Vec::from_iter(own.filter_map(|at| cache.slot(*at)).filter(is_primary));
            let times = own
                .iter()
                .filter_map(|(block, slot)| Some((block.ip(slot), slot.recorded()?)));
            let own = own.iter().filter_map(|(_, slot)| handle(slot));
            let own = own.filter(|handle| network_of(handle).is_some());
            let (namespace, name) = cache.pod_name(id);
            let name: Name = (namespace.into(), name.into());
            self.times.insert(name.clone(), times.collect());
            self.of_pods.insert(name, own.map(Into::into).collect());
            if let Some(node) = facts.node
                && !self.of_nodes.contains_key(&user.node)
            {
                let slots = cache.allocations_of(node).map(|(_, _, slot)| slot);
                let of_pods = slots.filter(|slot| matches!(slot.class(), OwnerClass::Pod(_)));
                let networks = of_pods.filter_map(|slot| network_of(handle(slot)?));
                let networks = networks.map(Into::into).collect();
                self.of_nodes.insert(user.node.clone(), networks);
            }
        }
    }

    /// Returns when an address in Calico's annotations of a pod was allocated to that pod.
    pub fn time_of_annotated(&self, name: &Name, pod: &PodNetwork) -> Option<Time> {
        let times = self.times.get(name)?;
        pod.annotated.iter().find_map(|ip| times.get(ip).copied())
    }

    /// Reads all handles, and keeps those of these containers.
    pub async fn read(
        &mut self,
        store: &impl Table<HandleKind>,
        containers: &BTreeSet<&str>,
    ) -> Result<(), StoreError> {
        let mut each = |scanned: Scanned<HandleKind>| match scanned {
            Scanned::Row(row) => {
                let id = row.key.as_str();
                let Some((network, container)) = network_of(id).zip(container_of_handle(id)) else {
                    return;
                };
                if !self.networks.contains(network) {
                    self.networks.insert(network.into());
                }
                if containers.contains(container) {
                    let of_container = self.of_containers.entry(container.into()).or_default();
                    of_container.insert(id.into(), row.value.blocks.into_keys().collect());
                }
            }
            Scanned::Restart => self.of_containers.clear(),
            Scanned::HalfDeleted(_) | Scanned::Bad(_) => {}
        };
        store.scan(&mut each).await
    }

    /// Returns the handle with which the plugin has allocated an address to the running
    /// sandbox of a pod, if that is certain.
    pub fn of_plugin(&self, name: &Name, pod: &PodNetwork, ip: IpAddr) -> Option<String> {
        let container = pod.current_container()?;
        let siblings = self.of_pods.get(name).filter(|all| !all.is_empty());
        let handle = if let Some(siblings) = siblings {
            only(siblings)?.clone()
        } else if let Some(stored) = self.of_containers.get(container) {
            // The others may be those of secondary networks.
            let has_ip = |block: &BlockCidr| block.ordinal(ip).is_some();
            let counting = stored
                .iter()
                .filter(|(_, blocks)| blocks.iter().any(has_ip));
            only(counting)?.0.clone()
        } else {
            let of_node = pod.facts.node.as_ref().and_then(|n| self.of_nodes.get(n));
            let networks = of_node.filter(|all| !all.is_empty());
            handle_ids::pod(only(networks.unwrap_or(&self.networks))?, container)
        };
        let is_valid =
            container_of_handle(&handle) == Some(container) && check_handle(&handle).is_ok();
        is_valid.then_some(handle)
    }
}

/// Returns the handle for a pod whose sandbox is unknown; `None` if it has no UID, as in a dump that
/// was written by hand.
pub(super) fn of_unknown_sandbox(pod: &PodNetwork) -> Option<String> {
    Some(format!("{ADOPTED_PREFIX}{}", pod.uid.as_ref()?))
}

/// Returns the item if there is exactly one.
fn only<T>(all: impl IntoIterator<Item = T>) -> Option<T> {
    let mut all = all.into_iter();
    let first = all.next()?;
    all.next().is_none().then_some(first)
}
