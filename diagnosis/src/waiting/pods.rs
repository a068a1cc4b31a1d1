//! Which pods wait for an address.

use std::net::IpAddr;

use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodFacts, PodId, UnixSeconds};
use ipam_accounting::inventory::Slot;
use ipam_accounting::{Evidence as _, Inventory};
use ipam_dump::Dump;
use ipam_inspect::sandboxes::SandboxFailure;
use ipam_objects::requests::{InvalidAnnotation, PodRequest, RequestAnnotations};

use super::message::{is_ipam_error, of_plugin};
use crate::{Facts, Requests};

/// A pod for which the kubelet tries to set up a sandbox.
pub(super) struct Pod<'a> {
    pub id: PodId,
    pub namespace: &'a str,
    pub name: &'a str,
    pub node: NodeId,
    pub facts: &'a PodFacts,
    pub request: Result<PodRequest, InvalidAnnotation>,
    pub is_young: bool,
    pub event: Option<&'a SandboxFailure>,
}

impl Pod<'_> {
    pub fn is_selected(
        &self,
        cache: &Inventory,
        select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
    ) -> bool {
        let request = self.request.as_ref().ok();
        select(cache.pod_text(self.id), cache.node_text(self.node), request)
    }

    pub fn is_stuck(&self) -> bool {
        !self.is_young || self.event.is_some()
    }

    /// Returns whether none of its containers has ever run.
    pub fn is_first_start(&self) -> bool {
        self.facts.sandbox.as_ref().is_some_and(|s| s.starting)
    }

    /// Returns the error of the plugin in the last failure of its sandbox.
    pub fn failure(&self) -> Option<&str> {
        self.event.map(|event| of_plugin(&event.message))
    }

    /// Returns whether its sandbox fails, and nothing shows that the next attempt will succeed. A
    /// trial shows that only for an error of IPAM, and only until the pod has had time to retry.
    pub fn is_failing(&self) -> bool {
        let may_pass = |error| self.is_young && is_ipam_error(error);
        self.failure().is_some_and(|error| !may_pass(error))
    }

    /// Returns the allocation of an address to this pod.
    pub fn allocation<'c>(&self, cache: &'c Inventory, ip: IpAddr) -> Option<&'c Slot> {
        let mut slots = cache.allocations_at(ip).map(|(_, _, slot)| slot);
        slots.find(|slot| slot.class() == OwnerClass::Pod(self.id))
    }

    /// Returns when the plugin last set up a sandbox for the pod, or else when it was created. An
    /// earlier failure is over, or is that of another pod: a StatefulSet reuses names.
    fn last_beginning(&self, cache: &Inventory) -> Option<UnixSeconds> {
        let ips = self.facts.ips.iter();
        let recorded = ips.filter_map(|ip| self.allocation(cache, *ip)?.recorded());
        let times = recorded.filter_map(UnixSeconds::of);
        times.chain(self.facts.created).max()
    }
}

/// Returns the pods that need a sandbox, so far without their age and their events.
pub(super) fn pods_of<'a>(cache: &'a Inventory, dump: &'a Dump) -> impl Iterator<Item = Pod<'a>> {
    dump.requests.waiting().filter_map(|(namespace, name)| {
        let id = cache.pod_id(namespace, name)?;
        let Lookup::Seen(facts) = cache.pod(id) else {
            return None;
        };
        Some(Pod {
            id,
            namespace,
            name,
            node: facts.node?,
            facts,
            request: dump.requests.of(namespace, name),
            is_young: false,
            event: None,
        })
    })
}

/// Returns the pods that need a sandbox, sorted by name.
pub(super) fn waiting_pods<'a>(facts: &Facts<'a>, requests: Requests<'a>) -> Vec<Pod<'a>> {
    let events = requests.events.unwrap_or_default();
    let mut pods = Vec::from_iter(pods_of(facts.cache, requests.dump));
    for pod in &mut pods {
        let name = (pod.namespace, pod.name);
        let found = events.binary_search_by(|event| (&*event.namespace, &*event.pod).cmp(&name));
        let beginning = pod.last_beginning(facts.cache);
        let is_current = |event: &&SandboxFailure| {
            let times = event.last.and_then(UnixSeconds::of).zip(beginning);
            times.is_none_or(|(last, beginning)| last >= beginning)
        };
        pod.event = found.ok().map(|at| &events[at]).filter(is_current);
        pod.is_young = pod.facts.is_young(facts.now);
    }
    pods
}

/// Returns the pods that have had no address for longer than a start takes, sorted by name, for a
/// caller that does not know what pods request.
pub(super) fn stuck_by_cache<'a>(facts: &Facts<'a>) -> Vec<Pod<'a>> {
    let cache = facts.cache;
    let stuck = cache.live_pods().filter_map(|(id, pod)| {
        let node = pod.node?;
        let is_stuck = pod.vouches()
            && pod.ips.is_empty()
            && pod.finished_from.is_none()
            && !pod.is_young(facts.now)
            && facts.scope.of_node(node).is_none();
        is_stuck.then(|| {
            let (namespace, name) = cache.pod_name(id);
            Pod {
                id,
                namespace,
                name,
                node,
                facts: pod,
                request: RequestAnnotations::default().request(None),
                is_young: false,
                event: None,
            }
        })
    });
    let mut stuck = Vec::from_iter(stuck);
    stuck.sort_by_key(|pod| (pod.namespace, pod.name));
    stuck
}
