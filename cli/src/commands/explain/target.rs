//! What the user wants to have explained.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::HandleId;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodId, VmId};
use ipam_accounting::{Evidence as _, Inventory};
use ipam_objects::text::ObjectKind;
use ipnet::IpNet;

use crate::Error;
use crate::args::address_of;
use crate::snapshot::Loaded;

/// An object to explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExplainTarget {
    /// An address.
    Address(IpAddr),
    /// A pod.
    Pod(PodId),
    /// A virtual machine.
    Vm(VmId),
    /// A node.
    Node(NodeId),
    /// A handle, by its sanitised id.
    Handle(HandleId),
}

/// Rejects a text that is meant as an address but is none, before anything is loaded.
///
/// # Errors
/// The text is not an address.
pub(super) fn check(text: &str) -> Result<(), Error> {
    let text = text.trim();
    let numeric = !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || c == '.');
    if numeric || text.starts_with("ip/") || (text.contains("::") && !text.contains('/')) {
        address_of(text)?;
    }
    Ok(())
}

impl ExplainTarget {
    /// Finds the object that a text names. A pod is searched in all namespaces if neither the text
    /// nor `namespace` names one.
    ///
    /// # Errors
    /// There is no such object, or there are pods of this name in several namespaces.
    pub fn find(loaded: &Loaded, text: &str, namespace: Option<&str>) -> Result<Self, Error> {
        let text = text.trim();
        let (kind, name) = ObjectKind::split(text);
        let missing = || {
            let is_pool = loaded.pools().iter().any(|row| row.key == name);
            if is_pool || text.parse::<IpNet>().is_ok() {
                return Error::Refused(format!(
                    "{text} is a range of addresses: run `ipamctl show --blocks`, or name one \
                     address"
                ));
            }
            Error::NotFound(format!("a pod, node or handle named {text}"))
        };
        let cache = &loaded.cache;
        let pod = |text: &str| {
            let full = text.split_once('/');
            match full.or_else(|| Some((namespace?, text))) {
                Some((namespace, name)) => Ok(cache.pod_id(namespace, name)),
                None => only_pod(cache, text),
            }
        };
        let vm = |text: &str| {
            let full = text.split_once('/');
            let (namespace, name) = full.or_else(|| Some((namespace?, text)))?;
            cache.vm_id(namespace, name).map(Self::Vm)
        };
        let node = |name: &str| cache.node_id(name).map(Self::Node);
        let handle = |id: &str| {
            let handle = HandleId::new(id);
            let known =
                cache.handle_id(handle.as_str()).is_some() || loaded.handle(&handle).is_some();
            known.then_some(Self::Handle(handle))
        };
        if let Ok(ip) = address_of(text) {
            return Ok(Self::Address(ip));
        }
        if let Some(name) = name.strip_prefix("vm:") {
            return vm(name).ok_or_else(missing);
        }
        let prefixed = match kind {
            Some(ObjectKind::Node) => node(name),
            Some(ObjectKind::Handle) => handle(name),
            Some(ObjectKind::Pod) => pod(name)?.map(Self::Pod),
            Some(ObjectKind::Vm | ObjectKind::VmInstance) => vm(name),
            _ => None,
        };
        // What looks like a kind may be a namespace.
        let whole = if kind.is_some() { text } else { name };
        let other = || {
            let wants_pod = namespace.is_some() || whole.contains('/');
            (!wants_pod).then(|| node(whole).or_else(|| handle(whole)))?
        };
        match prefixed.or_else(other) {
            Some(found) => Ok(found),
            None => {
                let pod = pod(whole)?.map(Self::Pod);
                pod.or_else(|| vm(whole)).ok_or_else(missing)
            }
        }
    }

    /// Returns the addresses that belong to the object, in their order.
    pub fn addresses(&self, loaded: &Loaded) -> BTreeSet<IpAddr> {
        let cache: &Inventory = &loaded.cache;
        let at = |allocations: &[ipam_accounting::inventory::AllocRef]| -> BTreeSet<IpAddr> {
            let slots = allocations.iter().filter_map(|at| cache.slot(*at));
            slots.map(|(block, slot)| block.ip(slot)).collect()
        };
        match self {
            Self::Address(ip) => [*ip].into(),
            Self::Pod(pod) => {
                let mut ips = at(cache.pod_allocations(*pod));
                if let Lookup::Seen(facts) = cache.pod(*pod)
                    && !facts.host_network
                {
                    ips.extend(facts.ips.iter());
                }
                ips
            }
            Self::Vm(vm) => at(cache.vm_allocations(*vm)),
            Self::Node(node) => {
                let named = cache
                    .allocations_of(*node)
                    .map(|(_, block, slot)| block.ip(slot));
                let owned = cache.owned_blocks(*node);
                let owned = owned.filter_map(|(_, id)| cache.block(id));
                let inside = owned.flat_map(|block| block.slots.iter().map(|s| block.ip(s)));
                named.chain(inside).collect()
            }
            Self::Handle(handle) => cache
                .handle_id(handle.as_str())
                .map(|id| at(cache.members(id)))
                .unwrap_or_default(),
        }
    }
}

/// Returns the pod of this name, if there is one in any namespace. Pods that do not exist, but have
/// addresses, are found, too.
///
/// # Errors
/// There are several.
fn only_pod(cache: &Inventory, name: &str) -> Result<Option<PodId>, Error> {
    let slots = cache.blocks().flat_map(|(_, block)| block.slots.iter());
    let owners = slots.filter_map(|slot| match slot.class() {
        OwnerClass::Pod(pod) => Some(pod),
        _ => None,
    });
    let found: BTreeSet<&str> = cache
        .live_pods()
        .map(|(pod, _)| pod)
        .chain(owners)
        .filter(|pod| cache.pod_name(*pod).1 == name)
        .map(|pod| cache.pod_text(pod))
        .collect();
    if found.len() > 1 {
        let all = found.into_iter().collect::<Vec<_>>().join(", ");
        return Err(Error::Refused(format!(
            "there are pods of this name in several namespaces: {all}; add the namespace with -n"
        )));
    }
    let name = found.first().and_then(|name| name.split_once('/'));
    Ok(name.and_then(|(namespace, name)| cache.pod_id(namespace, name)))
}
