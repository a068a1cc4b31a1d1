//! What a leak or finding says about single objects. It holds as long as all of that is true.

use std::net::IpAddr;

use ipam::audit::{AnyFinding, AnyFindingKind, CurrentRows, FindingKind, WantedRows};
use ipam::model::PoolKind;
use ipam::{BlockCidr, EntryFingerprint, IpNet, Row};
use ipam_accounting::Inventory;
use ipam_accounting::facts::{Lookup, OwnerClass, TunnelAddr, classify};
use ipam_accounting::inventory::Slot;
use ipam_client::object::Name;
use ipam_objects::update::ResourceKind;

use super::Place;
use super::about::About;
use super::objects::{CurrentObjects, WantedObjects};

/// A statement about one object.
#[derive(Debug)]
pub(super) enum Claim {
    /// An address has the allocation with this sequence number and entry, or none.
    Allocation(Place, Option<(i64, EntryFingerprint)>),
    /// A block exists, and has at least this many allocations.
    Block(BlockCidr, usize),
    /// The pools are the same.
    Pools,
    /// A pod uses an address.
    Reports(Name, IpAddr),
    /// A pod has not started.
    Starts(Name),
    /// A pod has not finished.
    Exists(Name),
    /// A node reports these tunnel addresses, or does not exist.
    Node(String, Option<Vec<TunnelAddr>>),
    /// A node is ready, or is not.
    Ready(String, bool),
    /// No Service uses an address that is allocated to this one.
    ServiceGone(String, IpAddr),
}

/// Returns what a finding says about objects other than its subject.
pub(super) fn claims(
    finding: &AnyFinding,
    cache: &Inventory,
    pools: &[Row<PoolKind>],
) -> Vec<Claim> {
    let name = &finding.object.name;
    let pods = finding.pods.iter().cloned();
    match About::of(finding.kind) {
        None | Some(About::Subject | About::OneList) => Vec::new(),
        Some(About::Address) => {
            let Ok(ip) = name.parse() else {
                return Vec::new();
            };
            let mut claims = address_claims(ip, finding.kind.basic(), cache, pools);
            claims.extend(pods.map(|pod| Claim::Reports(pod, ip)));
            claims
        }
        Some(About::Pod) => pods.map(Claim::Starts).collect(),
        Some(About::Node) => node_claims(finding, cache),
        Some(About::Namespace) => namespace_claims(finding, cache),
        Some(About::Block) => Vec::from_iter(name.parse().map(|cidr| Claim::Block(cidr, 0))),
        Some(About::Pools) => vec![Claim::Pools],
    }
}

/// Returns the claims of a finding about a namespace.
fn namespace_claims(finding: &AnyFinding, cache: &Inventory) -> Vec<Claim> {
    let is_named = |block: &IpNet| {
        let mut pools = finding.pools.iter();
        pools.any(|pool| pool == cache.pool_text(*block))
    };
    let mut claims = Vec::new();
    for node in &finding.nodes {
        claims.extend(full_blocks(cache, node, is_named));
    }
    claims.push(Claim::Pools);
    claims
}

/// Returns the claims of a finding about a node.
fn node_claims(finding: &AnyFinding, cache: &Inventory) -> Vec<Claim> {
    use AnyFindingKind::*;
    let name = &finding.object.name;
    let mut claims = vec![Claim::node(cache, name)];
    match finding.kind {
        Basic(FindingKind::NodeWithoutRoom | FindingKind::TunnelWithoutRoom) | NodeBorrows => {
            claims.extend(full_blocks(cache, name, |_| true));
            claims.push(Claim::Pools);
        }
        TunnelMissing => claims.extend([Claim::Ready(name.clone(), true), Claim::Pools]),
        NodeNotReady => claims.push(Claim::Ready(name.clone(), false)),
        // The plugin stays when one of its pods ends.
        OtherPlugin => claims.push(Claim::Pools),
        _ => claims.extend(finding.pods.iter().cloned().map(Claim::Exists)),
    }
    claims
}

/// Returns the claims that some blocks of a node are as full as they were.
fn full_blocks(cache: &Inventory, node: &str, is_wanted: impl Fn(&IpNet) -> bool) -> Vec<Claim> {
    let node = cache.node_id(node).into_iter();
    let owned = node.flat_map(|node| cache.owned_blocks(node));
    let claims = owned
        .filter(|(cidr, _)| is_wanted(cidr))
        .filter_map(|(cidr, id)| {
            let allocations = cache.block(id)?.slots.len();
            Some(Claim::Block(BlockCidr::new(cidr).ok()?, allocations))
        });
    claims.collect()
}

/// Returns the claims about the allocations of an address, and about its nodes and Services.
fn address_claims(
    ip: IpAddr,
    kind: Option<FindingKind>,
    cache: &Inventory,
    pools: &[Row<PoolKind>],
) -> Vec<Claim> {
    let mut claims = Vec::new();
    let mut nodes = cache.node_reporters(ip).to_vec();
    // The block of a new address may be new, too.
    let possible_blocks = pools.iter().filter_map(|pool| {
        let is_inside = pool
            .value
            .cidr
            .as_ref()
            .is_ok_and(|cidr| cidr.contains(&ip));
        let block = IpNet::new(ip, pool.value.block_size).ok()?;
        is_inside.then(|| block.trunc())
    });
    let mut blocks: Vec<IpNet> = cache.blocks_with(ip).map(|(_, b)| b.cidr).collect();
    if blocks.is_empty() {
        blocks.extend(possible_blocks);
    }
    for cidr in blocks
        .into_iter()
        .filter_map(|net| BlockCidr::new(net).ok())
    {
        let mut slots = cache.allocations_at(ip);
        let slot = slots.find(|(_, block, _)| block.cidr == cidr.net());
        let slot = slot.map(|(_, _, slot)| slot);
        claims.push(Claim::allocation((cidr, ip), slot));
        nodes.extend(slot.filter(|s| s.tunnel().is_some()).and_then(Slot::node));
        let service = slot.and_then(|slot| cache.service_text(slot));
        if kind == Some(FindingKind::ServiceGone)
            && let Some(service) = service
        {
            claims.push(Claim::ServiceGone(service.into(), ip));
        }
    }
    let nodes = nodes.into_iter().map(|node| cache.node_text(node));
    claims.extend(nodes.map(|node| Claim::node(cache, node)));
    if kind == Some(FindingKind::OutsidePools) {
        claims.push(Claim::Pools);
    }
    claims
}

/// Returns whether a pod of a conflict still uses the address without having its allocation. Such an
/// address is handed to one pod after the other, so its allocation may never be the same twice.
pub(super) async fn is_still_conflict(
    (kind, claims): (AnyFindingKind, &[Claim]),
    rows: &CurrentRows,
    objects: &CurrentObjects,
) -> bool {
    use FindingKind::{UsedByOther, UsedTwice, UsedUnallocated};
    if !matches!(
        kind.basic(),
        Some(UsedUnallocated | UsedByOther | UsedTwice)
    ) {
        return false;
    }
    let mut users = Vec::new();
    for claim in claims {
        if let Claim::Reports((namespace, name), _) = claim
            && claim.holds(rows, objects).await
        {
            users.push((namespace.as_str(), name.as_str()));
        }
    }
    for claim in claims {
        if let Claim::Allocation((cidr, ip), _) = claim
            && let Ok(Some(row)) = rows.block(*cidr).await
            && let Some(entry) = cidr.ordinal(*ip).and_then(|at| row.value.entry(at))
            && entry.released_at.is_none()
        {
            match classify(entry.handle.as_deref(), &entry.active, &entry.alternate).0 {
                OwnerClass::Pod(owner) => users.retain(|user| *user != owner),
                // The pod may be the one that runs a VM.
                _ => return false,
            }
        }
    }
    !users.is_empty()
}

impl Claim {
    pub fn allocation(place: Place, slot: Option<&Slot>) -> Self {
        Self::Allocation(place, slot.map(|slot| (slot.seq, slot.entry)))
    }

    fn node(cache: &Inventory, name: &str) -> Self {
        let facts = cache.node_id(name).and_then(|node| cache.node_facts(node));
        Self::Node(name.into(), facts.map(|facts| facts.tunnels.to_vec()))
    }

    /// Returns the block that the claim is about, if any.
    pub fn block(&self) -> Option<BlockCidr> {
        match self {
            Self::Allocation((cidr, _), _) | Self::Block(cidr, _) => Some(*cidr),
            _ => None,
        }
    }

    /// Adds the object of the claim to those that are read again.
    pub fn want(&self, rows: &mut WantedRows, objects: &mut WantedObjects) {
        match self {
            Self::Allocation((cidr, ip), _) => rows.block(*cidr, Some(*ip)),
            Self::Block(cidr, _) => rows.block(*cidr, None),
            Self::Pools => objects.has_pools = true,
            Self::Reports(pod, _) | Self::Starts(pod) | Self::Exists(pod) => {
                objects.add(ResourceKind::Pod, (&pod.0, &pod.1))
            }
            Self::Node(name, _) | Self::Ready(name, _) => {
                objects.add(ResourceKind::Node, ("", name))
            }
            Self::ServiceGone(..) => objects.has_services = true,
        }
    }

    /// Returns whether the claim is still true. An object that cannot be decoded refutes nothing.
    pub async fn holds(&self, rows: &CurrentRows, objects: &CurrentObjects) -> bool {
        match self {
            Self::Allocation((cidr, ip), was) => rows.block(*cidr).await.map_or(true, |row| {
                let is = row.and_then(|row| {
                    let ordinal = cidr.ordinal(*ip)?;
                    let entry = row.value.entry(ordinal)?;
                    let identity = (row.value.seq_of(ordinal), entry.fingerprint());
                    entry.released_at.is_none().then_some(identity)
                });
                is == *was
            }),
            Self::Block(cidr, least) => match rows.block(*cidr).await {
                Ok(row) => row.is_some_and(|row| {
                    let entries = row.value.allocated();
                    entries.filter(|(_, e)| e.released_at.is_none()).count() >= *least
                }),
                Err(_) => true,
            },
            Self::Pools => objects.has_same_pools,
            Self::Reports(name, ip) => objects.pod_is(name, |pod| {
                pod.facts.vouches() && pod.facts.ips.contains(ip) && !pod.is_leaving
            }),
            Self::Starts(name) => objects.pod_is(name, |pod| {
                pod.facts.sandbox.as_ref().is_some_and(|s| s.starting)
            }),
            Self::Exists(name) => objects.pod_is(name, |pod| pod.facts.finished.is_none()),
            Self::Node(name, was) => match objects.node_facts(name) {
                Lookup::Seen(facts) => was.as_deref() == Some(facts.tunnels.as_slice()),
                Lookup::Absent => was.is_none(),
                Lookup::Unsure => true,
            },
            Self::Ready(name, was) => match objects.node_facts(name) {
                Lookup::Seen(facts) => facts.host.is_not_ready != *was,
                Lookup::Absent => false,
                Lookup::Unsure => true,
            },
            Self::ServiceGone(owner, ip) => !objects.services.state(owner, *ip).is_in_use(),
        }
    }
}
