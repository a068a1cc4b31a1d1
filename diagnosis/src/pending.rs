//! Which pods wait for an address.

use std::net::IpAddr;

use ipam::audit::is_joining;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodFacts, PodId, UnixSeconds};
use ipam_accounting::inventory::Slot;
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipam_dump::Dump;
use ipam_inspect::sandboxes::SandboxFailure;
use ipam_objects::requests::{
    InvalidAnnotation, PodRequest, RequestAnnotations, controller_of_waiting,
};
use ipam_objects::workloads::Workload;

use crate::message::{
    is_ipam_error, lacks_calico_node, of_plugin, other_network, precedes_allocation,
    refers_to_plugin,
};
use crate::rollout::needs_data_runbook;
use crate::waiting::stall::is_recent;
use crate::{Facts, Requests};

/// Seconds after which an attempt to set up a sandbox has ended. By default, the kubelet gives up
/// after four minutes.
const ATTEMPT_SECONDS: u32 = 300;

/// A pod for which the kubelet tries to set up or remove a sandbox.
pub(crate) struct Pod<'a> {
    pub id: PodId,
    pub namespace: &'a str,
    pub name: &'a str,
    pub node: NodeId,
    pub facts: &'a PodFacts,
    /// Known only for a waiting pod whose requests were read.
    pub controller: Option<&'a Workload>,
    /// Whether the pod is known to keep data.
    pub keeps_data: bool,
    pub request: Result<PodRequest, InvalidAnnotation>,
    pub is_young: bool,
    /// Whether calico-node may still be starting on its node.
    pub is_node_joining: bool,
    pub event: Option<&'a SandboxFailure>,
}

impl Pod<'_> {
    pub(crate) fn is_selected(
        &self,
        cache: &Inventory,
        select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
    ) -> bool {
        let request = self.request.as_ref().ok();
        select(cache.pod_text(self.id), cache.node_text(self.node), request)
    }

    pub(crate) fn is_stuck(&self) -> bool {
        !self.is_young || self.event.is_some()
    }

    /// Returns whether none of its containers has ever run.
    pub(crate) fn is_first_start(&self) -> bool {
        self.facts.sandbox.as_ref().is_some_and(|s| s.starting)
    }

    /// Returns the error of the plugin in the last failure of its sandbox.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.event.map(|event| of_plugin(&event.message))
    }

    /// Returns whether its network fails, and nothing shows that the next attempt will succeed. A
    /// trial shows that only for an error of IPAM, and only until the pod has had time to retry.
    /// A missing calico-node is expected while the pod or its node is new.
    pub(crate) fn is_failing(&self) -> bool {
        match self.failure() {
            None => false,
            Some(error) if lacks_calico_node(error) => !self.is_young && !self.is_node_joining,
            Some(error) if is_ipam_error(error) => !self.is_young,
            Some(error) => refers_to_plugin(error),
        }
    }

    /// Returns the allocation of an address to this pod.
    pub(crate) fn allocation<'c>(&self, cache: &'c Inventory, ip: IpAddr) -> Option<&'c Slot> {
        let mut slots = cache.allocations_at(ip).map(|(_, _, slot)| slot);
        slots.find(|slot| slot.class() == OwnerClass::Pod(self.id))
    }

    /// Returns when Calico's plugin last gave the pod an address that it still has.
    pub(crate) fn last_allocated(&self, cache: &Inventory) -> Option<UnixSeconds> {
        let ips = self.facts.ips.iter();
        let recorded = ips.filter_map(|ip| self.allocation(cache, *ip)?.recorded());
        recorded.filter_map(UnixSeconds::of).max()
    }

    /// Returns whether its sandbox has failed, and no later attempt has got an address.
    pub(crate) fn has_failed_since_allocation(&self, cache: &Inventory) -> bool {
        let allocated = self.last_allocated(cache);
        self.event
            .is_some_and(|event| !precedes(event.last, allocated))
    }

    /// Returns whether its last attempt has ended without an address. An address in its annotations
    /// is then that of an earlier sandbox, as after a restore.
    pub(crate) fn was_refused_since_allocation(&self, cache: &Inventory) -> bool {
        self.failure().is_some_and(is_refusal) && self.has_failed_since_allocation(cache)
    }

    /// Returns the last failure unless it is over. Other errors do not hide a recent one of a plugin.
    fn current_failure<'e>(
        &self,
        all: &'e [SandboxFailure],
        facts: &Facts<'_>,
    ) -> Option<&'e SandboxFailure> {
        let last = all.iter().max_by_key(|event| event.last);
        let last_of_plugin = all
            .iter()
            .filter(|event| is_recent(facts, event.last) && refers_to_plugin(&event.message))
            .max_by_key(|event| event.last);
        let mut candidates = last_of_plugin.into_iter().chain(last);
        candidates.find(|event| !self.has_overcome(event, facts))
    }

    /// Returns whether a failure is over, or is that of another pod: a StatefulSet reuses names.
    ///
    /// A later allocation alone does not show that. If a step after Calico's fails, such as a second
    /// network, each attempt allocates anew, so the allocation is mostly newer than the Event.
    fn has_overcome(&self, event: &SandboxFailure, facts: &Facts<'_>) -> bool {
        if precedes(event.last, self.facts.created) {
            return true;
        }
        let allocated = self.last_allocated(facts.cache);
        let times = UnixSeconds::of(facts.observed_at()).zip(allocated);
        let has_lasted = times.is_some_and(|(now, at)| now.since(at) >= ATTEMPT_SECONDS);
        let is_disproved = is_refusal(of_plugin(&event.message));
        precedes(event.last, allocated) && (has_lasted || self.is_young || is_disproved)
    }
}

/// Returns whether an attempt with this error ends before the default network gets an address.
fn is_refusal(error: &str) -> bool {
    precedes_allocation(error) && other_network(error).is_none()
}

/// Returns whether the time of an Event is known to lie before another time.
fn precedes(event: Option<Time>, time: Option<UnixSeconds>) -> bool {
    let times = event.and_then(UnixSeconds::of).zip(time);
    times.is_some_and(|(last, time)| last < time)
}

/// Returns the pods that need a sandbox, so far without their age and their events.
pub(crate) fn pods_of<'a>(cache: &'a Inventory, dump: &'a Dump) -> impl Iterator<Item = Pod<'a>> {
    dump.requests
        .waiting()
        .filter_map(|name| find_pod(cache, dump, name))
}

/// Returns a pod that has a node, so far without its age and its events.
pub(crate) fn find_pod<'a>(
    cache: &'a Inventory,
    dump: &'a Dump,
    (namespace, name): (&'a str, &'a str),
) -> Option<Pod<'a>> {
    let id = cache.pod_id(namespace, name)?;
    let Lookup::Seen(facts) = cache.pod(id) else {
        return None;
    };
    let controller = controller_of_waiting(&dump.requests, namespace, name);
    Some(Pod {
        id,
        namespace,
        name,
        node: facts.node?,
        facts,
        controller,
        keeps_data: needs_data_runbook(&dump.requests, namespace, name, controller),
        request: dump.requests.of(namespace, name),
        is_young: false,
        is_node_joining: false,
        event: None,
    })
}

/// Returns the node of each pod that is known to wait.
pub(crate) fn nodes_of_waiting_pods(facts: &Facts<'_>) -> Vec<NodeId> {
    let pods = match facts.requests {
        Some(requests) => pods_of(facts.cache, requests.dump).collect::<Vec<_>>(),
        None => stuck_by_cache(facts),
    };
    pods.iter().map(|pod| pod.node).collect()
}

/// Returns the pods that need a sandbox, sorted by name.
pub(crate) fn waiting_pods<'a>(facts: &Facts<'a>, requests: Requests<'a>) -> Vec<Pod<'a>> {
    let mut pods: Vec<_> = pods_of(facts.cache, requests.dump).collect();
    for pod in &mut pods {
        let events = requests.events;
        let history = events.and_then(|events| events.get(pod.namespace, pod.name));
        let node = facts.cache.node_facts(pod.node);
        pod.is_node_joining = node.is_some_and(|node| is_joining(&node.host, facts.observed_at()));
        pod.is_young = pod.facts.is_young(facts.observed_at());
        pod.event = history.and_then(|history| pod.current_failure(&history.failures, facts));
    }
    pods
}

/// Returns the pods that have had no address for longer than a start takes, sorted by name, for a
/// caller that does not know what pods request.
pub(crate) fn stuck_by_cache<'a>(facts: &Facts<'a>) -> Vec<Pod<'a>> {
    let cache = facts.cache;
    let stuck = cache.live_pods().filter_map(|(id, pod)| {
        let node = pod.node?;
        let is_stuck = pod.vouches()
            && pod.ips.is_empty()
            && pod.finished_from.is_none()
            && !pod.is_young(facts.observed_at())
            && facts.scope.of_node(node).is_none();
        is_stuck.then(|| {
            let (namespace, name) = cache.pod_name(id);
            Pod {
                id,
                namespace,
                name,
                node,
                facts: pod,
                controller: None,
                keeps_data: false,
                request: RequestAnnotations::default().request(None),
                is_young: false,
                is_node_joining: false,
                event: None,
            }
        })
    });
    let mut stuck: Vec<_> = stuck.collect();
    stuck.sort_by_key(|pod| (pod.namespace, pod.name));
    stuck
}
