//! What keeps the objects from proving that a pool is unused.

use ipam::model::AffinityKind;
use ipam::pools::Use;
use ipam_accounting::inventory::Trust;
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_objects::networks::{Networks, PODS_BY_NAME};

use super::pool::Drained;
use crate::Lock;
use crate::drain::DrainInput;

/// Returns the doubts, each as a clause with its remedy.
pub(super) fn doubts(input: &DrainInput<'_>, pool: &Drained) -> Vec<String> {
    let mut doubts = Vec::new();
    doubts.extend(missing(input, pool));
    doubts.extend(undecodable(input, pool));
    // The objects may be those that Calico's migration has left behind.
    if let Lock::Locked { origin, .. } = input.facts.lock {
        doubts.push(format!(
            "the datastore is locked ({origin}), so no pod can move: see `ipamctl doctor`"
        ));
    }
    for other in input.facts.pools.iter().filter(|row| row.key != pool.name) {
        if !other.value.disabled
            && other
                .value
                .cidr
                .as_ref()
                .is_ok_and(|c| overlap(*c, pool.cidr))
        {
            doubts.push(format!(
                "pool {} overlaps it and is not disabled, so the same addresses can be assigned \
                 again, and a deletion can release the blocks of both pools",
                other.key
            ));
        }
    }
    doubts.extend(other_ipam(input, pool));
    doubts
}

/// Returns the doubts about what Services and CNI configurations request. They allow the steps that
/// empty the pool, but not its deletion.
pub(super) fn unseen_requests(
    input: &DrainInput<'_>,
    pool: &Drained,
    networks: &Networks,
) -> Vec<String> {
    let mut doubts = Vec::new();
    let mut unread = Vec::from_iter(networks.unread.iter().map(String::as_str));
    unread.retain(|kind| *kind != PODS_BY_NAME);
    if input.is_live && !input.dump.is_complete("Service") {
        unread.push("Service");
    }
    if !unread.is_empty() {
        doubts.push(format!(
            "objects of kind {} may use or name the pool, and reading them was forbidden: read the \
             cluster with the role ipamctl-read of docs/security.md",
            unread.join(", ")
        ));
    }
    if pool.allows(Use::LoadBalancer) && !unread.contains(&"Service") && lacks_services(input) {
        doubts.push(
            "the pool is for load balancers, and the dump may lack Services or their annotations: \
             use the cluster, or a new dump of `ipamctl collect FILE`"
                .into(),
        );
    }
    for config in networks.configs.iter().filter(|c| c.pools.is_none()) {
        doubts.push(format!(
            "ipv4_pools or ipv6_pools in {} {}/{} is not a list of names and CIDRs, and may stand \
             for the pool: correct it",
            config.kind, config.namespace, config.name
        ));
    }
    doubts
}

/// Returns whether a dump may lack Services, or what they request. Every load balancer has a cluster
/// IP, except in the dumps of earlier releases, which have no annotations either.
fn lacks_services(input: &DrainInput<'_>) -> bool {
    let services = input.facts.cache.services();
    let mut all = services.iter();
    services.trust != Trust::Full
        || all.any(|(_, facts)| facts.is_load_balancer && facts.cluster_ips.is_empty())
}

/// Returns which objects seem to be missing.
fn missing(input: &DrainInput<'_>, pool: &Drained) -> Option<String> {
    let dump = input.dump;
    let cache = input.facts.cache;
    let groups = || dump.requests.groups().map(|(group, _)| group);
    let mut kinds = dump.gaps();
    // In a kind that is known to be complete, a missing object was created or deleted meanwhile.
    let lacks = |kind: &str| !dump.is_complete(kind);
    let lacks_block = || {
        let mut named = dump.store.rows::<AffinityKind>().into_iter();
        named.any(|row| {
            row.value.state.is_confirmed()
                && overlap(row.key.1.net(), pool.cidr)
                && cache.block_of(row.key.1.net()).is_none()
        })
    };
    let lacks_namespace = || groups().any(|g| !dump.namespaces.contains_key(&g.namespace));
    let empty = cache.empty_kinds();
    let further = [
        ("Pod", dump.completeness.pods != Trust::Full || empty.pods),
        ("Node", !dump.completeness.nodes || empty.nodes),
        ("Namespace", lacks("Namespace") && lacks_namespace()),
        (
            "IPAMBlock",
            dump.missing.blocks || lacks("IPAMBlock") && lacks_block(),
        ),
        ("IPPool", dump.missing.pools),
    ];
    kinds.extend(
        further
            .into_iter()
            .filter_map(|(kind, is)| is.then_some(kind)),
    );
    kinds.sort_unstable();
    kinds.dedup();
    let remedy = if input.is_live {
        "check what the API server lists"
    } else {
        "use the cluster, or a whole dump of `ipamctl collect FILE`"
    };
    if !kinds.is_empty() {
        return Some(format!(
            "objects of kind {} seem to be missing: {remedy}",
            kinds.join(", ")
        ));
    }
    let is_old = groups().any(|g| g.workload.as_ref().is_some_and(|w| w.name.is_empty()));
    is_old.then(|| {
        format!(
            "the dump is from an earlier release, which left out the names of controllers: {remedy}"
        )
    })
}

/// Returns the objects that cannot be decoded, and may use or request the pool.
fn undecodable(input: &DrainInput<'_>, pool: &Drained) -> Option<String> {
    let cache = input.facts.cache;
    let matters = |object: &&ipam::UndecodableObject| match object.kind.as_str() {
        "IPAMHandle" | "BlockAffinity" => false,
        "IPAMBlock" => object
            .block
            .is_none_or(|block| overlap(block.net(), pool.cidr)),
        _ => true,
    };
    let bad = input.dump.bad.iter().filter(matters);
    let pods = cache
        .live_pods()
        .filter(|(_, pod)| pod.unclear && pod.vouches());
    let nodes = cache.live_nodes();
    let nodes = nodes.filter(|node| cache.node_facts(*node).is_some_and(|facts| facts.unclear));
    let mut names: Vec<String> = (bad.map(ToString::to_string))
        .chain(pods.map(|(pod, _)| format!("Pod/{}", cache.pod_text(pod))))
        .chain(nodes.map(|node| format!("Node/{}", cache.node_text(node))))
        .collect();
    if input.dump.requests.has_undecodable_namespace() {
        names.push("a namespace".into());
    }
    names.sort_unstable();
    let which = match names.len().checked_sub(1)? {
        0 => names[0].clone(),
        more => format!(
            "{} and {}",
            names[0],
            quantity(more, "other object", "other objects")
        ),
    };
    Some(format!(
        "{which} cannot be decoded completely, and may use the pool: see `ipamctl check`"
    ))
}

/// Returns why a pool matters although Calico's IPAM does not assign its addresses.
fn other_ipam(input: &DrainInput<'_>, pool: &Drained) -> Option<String> {
    let cache = input.facts.cache;
    let other = input.facts.scope.of_cluster()?;
    let nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
    let mut ranges = nodes.flat_map(|facts| &facts.host.pod_cidrs);
    let is_used = ranges.any(|range| overlap(*range, pool.cidr))
        || cache.reported().any(|(ip, _)| pool.contains(ip));
    let get = match input.facts.scope.assigner() {
        Some(_) => "get",
        None => "seem to get",
    };
    is_used.then(|| {
        format!(
            "pods {get} addresses of the pool from {}, not from Calico's IPAM, so a restart does not \
             move them, and the pool decides about their routes and NAT",
            other.name()
        )
    })
}
