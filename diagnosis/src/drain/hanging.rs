//! Pods that get no address although nothing that is known of them explains it. They are the only
//! sign of a CNI configuration on a node that names a disabled pool.

use ipam::pools::Use;
use ipam_objects::requests::PodRequest;

use super::pool::Drained;
use crate::drain::DrainInput;
use crate::pending::pods_of;

/// Returns the pods that hang, as `namespace/name`.
pub(super) fn hanging_pods<'a>(input: &'a DrainInput<'a>, pool: &Drained) -> Vec<&'a str> {
    if !pool.allows(Use::Workload) {
        return Vec::new();
    }
    let cache = input.facts.cache;
    let hanging = pods_of(cache, input.dump).filter_map(|pod| {
        let has_address = !pod.facts.ips.is_empty() && !cache.pod_allocations(pod.id).is_empty();
        let can_start = cache.node_facts(pod.node).is_some()
            && !input.facts.is_not_ready(pod.node)
            && input.facts.scope.of_node(pod.node).is_none();
        // A pod whose own request fails says nothing about others, and the plan may correct it.
        let is_servable = match pod.request.ok()? {
            PodRequest::Any { pools, .. } => {
                let names = pools.concat();
                pool.are_enabled(&names) && !names.iter().any(|name| pool.is_named_by(name))
            }
            PodRequest::Fixed(_) | PodRequest::Unallocated(_) => false,
        };
        (!pod.facts.is_young(input.facts.now) && !has_address && can_start && is_servable)
            .then(|| cache.pod_text(pod.id))
    });
    hanging.collect()
}
