//! What keeps the objects from proving that a pool is unused.

mod wording;

use ipam::audit::OtherIpam;
use ipam::model::AffinityKind;
use ipam::pools::Use;
use ipam_accounting::inventory::Trust;

use ipam_accounting::set::overlap;
use ipam_objects::networks::{NetworkConfig, Networks};

use super::pool::Drained;
use crate::Lock;
use crate::drain::DrainInput;
use crate::fatal_reservation::FatalReservation;

/// Something that may hide a user of the pool, or keeps its users from moving. It is displayed as a
/// clause with its remedy.
pub(super) enum Doubt {
    MissingKinds {
        kinds: Vec<&'static str>,
        is_live: bool,
    },
    /// An earlier version has left the names of controllers out of the dump.
    UnnamedControllers {
        is_live: bool,
    },
    /// The object `first` and so many `others` cannot be decoded.
    Undecodable {
        first: String,
        others: usize,
    },
    Locked {
        origin: String,
    },
    FatalReservation(FatalReservation),
    /// The enabled pool with this name overlaps the pool.
    OverlappingPool(String),
    /// Another IPAM assigns the addresses of the pool.
    OtherIpam {
        other: OtherIpam,
        is_certain: bool,
    },
    /// Reading these kinds was forbidden.
    ForbiddenKinds(Vec<String>),
    /// The pool is for load balancers, and the dump may lack Services.
    MissingServices,
    /// A list of pools in this configuration cannot be decoded.
    InvalidPoolList(NetworkConfig),
}

/// Returns the doubts that forbid every step.
pub(super) fn doubts(input: &DrainInput<'_>, pool: &Drained) -> Vec<Doubt> {
    let mut doubts = Vec::new();
    doubts.extend(missing(input, pool));
    doubts.extend(undecodable(input, pool));
    // The objects may be those that Calico's migration has left behind.
    if let Lock::Locked { origin, .. } = input.facts.lock {
        doubts.push(Doubt::Locked {
            origin: origin.clone(),
        });
    }
    doubts.extend(FatalReservation::find(&input.facts).map(Doubt::FatalReservation));
    for other in input.facts.pools.iter().filter(|row| row.key != pool.name) {
        if !other.value.disabled
            && other
                .value
                .cidr
                .as_ref()
                .is_ok_and(|c| overlap(*c, pool.cidr))
        {
            doubts.push(Doubt::OverlappingPool(other.key.clone()));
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
) -> Vec<Doubt> {
    let mut doubts = Vec::new();
    let mut unread: Vec<String> = networks.unread.iter().cloned().collect();
    if input.is_live && !input.dump.is_complete("Service") {
        unread.push("Service".into());
    }
    let are_services_forbidden = unread.iter().any(|kind| kind == "Service");
    if !unread.is_empty() {
        doubts.push(Doubt::ForbiddenKinds(unread));
    }
    if pool.allows(Use::LoadBalancer) && !are_services_forbidden && lacks_services(input) {
        doubts.push(Doubt::MissingServices);
    }
    for config in networks.configs.iter().filter(|c| c.pools.is_none()) {
        doubts.push(Doubt::InvalidPoolList(config.clone()));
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
fn missing(input: &DrainInput<'_>, pool: &Drained) -> Option<Doubt> {
    let dump = input.dump;
    let cache = input.facts.cache;
    let groups = || dump.requests.groups().map(|(group, _)| group);
    let mut kinds = dump.gaps();
    // In a kind that is known to be complete, a missing object was created or deleted meanwhile.
    let lacks = |kind: &str| !dump.is_complete(kind);
    let lacks_block = || {
        dump.store.rows::<AffinityKind>().into_iter().any(|row| {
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
    let is_live = input.is_live;
    if !kinds.is_empty() {
        return Some(Doubt::MissingKinds { kinds, is_live });
    }
    let is_old = groups().any(|g| g.workload.as_ref().is_some_and(|w| w.name.is_empty()));
    is_old.then_some(Doubt::UnnamedControllers { is_live })
}

/// Returns the objects that cannot be decoded, and may use or request the pool.
fn undecodable(input: &DrainInput<'_>, pool: &Drained) -> Option<Doubt> {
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
    let nodes = cache
        .live_nodes()
        .filter(|node| cache.node_facts(*node).is_some_and(|facts| facts.unclear));
    let mut names: Vec<String> = (bad.map(ToString::to_string))
        .chain(pods.map(|(pod, _)| format!("Pod/{}", cache.pod_text(pod))))
        .chain(nodes.map(|node| format!("Node/{}", cache.node_text(node))))
        .collect();
    if input.dump.requests.has_undecodable_namespace() {
        names.push("a namespace".into());
    }
    let others = names.len().checked_sub(1)?;
    let first = names.into_iter().min()?;
    Some(Doubt::Undecodable { first, others })
}

/// Returns why a pool matters although Calico's IPAM does not assign its addresses.
fn other_ipam(input: &DrainInput<'_>, pool: &Drained) -> Option<Doubt> {
    let cache = input.facts.cache;
    let other = input.facts.scope.of_cluster()?;
    let nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
    let mut ranges = nodes.flat_map(|facts| &facts.host.pod_cidrs);
    let is_used = ranges.any(|range| overlap(*range, pool.cidr))
        || cache.reported().any(|(ip, _)| pool.contains(ip));
    let is_certain = input.facts.scope.assigner().is_some();
    is_used.then_some(Doubt::OtherIpam { other, is_certain })
}
