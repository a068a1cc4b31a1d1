//! The address, pod, node or handle that a user asks about.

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
pub(crate) enum ExplainTarget {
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

/// The target as the user has written it, taken apart.
pub(crate) struct TargetName<'a> {
    /// The whole text, without the spaces around it.
    pub text: &'a str,
    /// The address, if the text is one.
    pub address: Option<IpAddr>,
    /// The kind that a prefix such as `pods/` names.
    pub kind: Option<ObjectKind>,
    /// The text after that prefix.
    pub name: &'a str,
    /// The name after `vm:`, if it has that prefix.
    pub vm_name: Option<&'a str>,
    /// The namespace of `-n`.
    namespace: Option<&'a str>,
}

impl<'a> TargetName<'a> {
    pub(crate) fn parse(text: &'a str, namespace: Option<&'a str>) -> Self {
        let text = text.trim();
        let (kind, name) = ObjectKind::split(text);
        Self {
            text,
            address: address_of(text).ok(),
            kind,
            name,
            vm_name: name.strip_prefix("vm:"),
            namespace,
        }
    }

    /// Rejects a text that is meant as an address but is none, before anything is loaded.
    pub(crate) fn reject_malformed_address(&self) -> Result<(), Error> {
        let text = self.text;
        let is_numeric = !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || c == '.');
        let is_like_ipv6 = text.contains("::") && !text.contains('/');
        if self.address.is_none() && (is_numeric || is_like_ipv6 || text.starts_with("ip/")) {
            return Err(Error::Address(text.into()));
        }
        Ok(())
    }

    /// Splits `namespace/name`, or pairs a plain name with the namespace of `-n`.
    pub(crate) fn with_namespace(&self, name: &'a str) -> Option<(&'a str, &'a str)> {
        name.split_once('/')
            .or_else(|| Some((self.namespace?, name)))
    }

    /// Finds the object. A pod is searched in all namespaces if none is named.
    ///
    /// # Errors
    /// There is no such object, or there are pods of this name in several namespaces.
    pub(crate) fn find(&self, loaded: &Loaded) -> Result<ExplainTarget, Error> {
        let cache = &loaded.cache;
        if let Some(ip) = self.address {
            return Ok(ExplainTarget::Address(ip));
        }
        let found = if let Some(name) = self.vm_name {
            self.find_vm(cache, name)
        } else if let Some(found) = self.find_by_kind(loaded)? {
            Some(found)
        } else {
            self.find_any_kind(loaded)?
        };
        found.ok_or_else(|| self.not_found(loaded))
    }

    /// Finds an object of the kind that the prefix names.
    fn find_by_kind(&self, loaded: &Loaded) -> Result<Option<ExplainTarget>, Error> {
        let cache = &loaded.cache;
        Ok(match self.kind {
            Some(ObjectKind::Node) => find_node(cache, self.name),
            Some(ObjectKind::Handle) => find_handle(loaded, self.name),
            Some(ObjectKind::Pod) => self.find_pod(cache, self.name)?,
            Some(ObjectKind::Vm | ObjectKind::VmInstance) => self.find_vm(cache, self.name),
            _ => None,
        })
    }

    /// Finds a node, or else a handle, pod or virtual machine.
    fn find_any_kind(&self, loaded: &Loaded) -> Result<Option<ExplainTarget>, Error> {
        let cache = &loaded.cache;
        // What looks like a kind may be a namespace.
        let name = if self.kind.is_some() {
            self.text
        } else {
            self.name
        };
        if self.with_namespace(name).is_none()
            && let Some(found) = find_node(cache, name).or_else(|| find_handle(loaded, name))
        {
            return Ok(Some(found));
        }
        let pod = self.find_pod(cache, name)?;
        Ok(pod.or_else(|| self.find_vm(cache, name)))
    }

    fn find_pod(&self, cache: &Inventory, name: &'a str) -> Result<Option<ExplainTarget>, Error> {
        let pod = match self.with_namespace(name) {
            Some((namespace, name)) => cache.pod_id(namespace, name),
            None => only_pod(cache, name)?,
        };
        Ok(pod.map(ExplainTarget::Pod))
    }

    fn find_vm(&self, cache: &Inventory, name: &'a str) -> Option<ExplainTarget> {
        let (namespace, name) = self.with_namespace(name)?;
        cache.vm_id(namespace, name).map(ExplainTarget::Vm)
    }

    fn not_found(&self, loaded: &Loaded) -> Error {
        let text = self.text;
        let is_pool = loaded.pools().iter().any(|row| row.key == self.name);
        if is_pool || text.parse::<IpNet>().is_ok() {
            return Error::Refused(format!(
                "{text} is an address range. Specify a single address, or run `ipamctl show \
                 --blocks`"
            ));
        }
        Error::NotFound(format!("a pod, node or handle named {text}"))
    }
}

fn find_node(cache: &Inventory, name: &str) -> Option<ExplainTarget> {
    cache.node_id(name).map(ExplainTarget::Node)
}

fn find_handle(loaded: &Loaded, id: &str) -> Option<ExplainTarget> {
    let handle = HandleId::new(id);
    let is_known =
        loaded.cache.handle_id(handle.as_str()).is_some() || loaded.handle(&handle).is_some();
    is_known.then_some(ExplainTarget::Handle(handle))
}

impl ExplainTarget {
    /// Returns the addresses that belong to the object, in their order.
    pub(crate) fn addresses(&self, loaded: &Loaded) -> BTreeSet<IpAddr> {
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
            "pods with this name exist in several namespaces ({all}). Specify the namespace with \
             -n"
        )));
    }
    let name = found.first().and_then(|name| name.split_once('/'));
    Ok(name.and_then(|(namespace, name)| cache.pod_id(namespace, name)))
}
