//! Affinities that would cut off a new pod.
//!
//! Under BGP, a node blackholes the range of each of its affinities that is not `pending`. That harms
//! nobody until a pod of another node gets an address there.

use ipam::audit::{AnyFinding, FindingKind, SubjectRow};
use ipam::pools::enabled;
use ipam::{BlockCidr, Inventory, Owner};
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::RowState;
use ipam_inspect::adoption::is_lost_in_use;
use ipam_inspect::empty_blocks::affinities_without_block;
use ipam_inspect::tunnel_pools;
use ipnet::IpNet;

use crate::placement::FAMILIES;
use crate::{Facts, runbooks};

/// Returns what a person must make sure of before a pod is replaced, if an existing node has such
/// an affinity in an enabled pool, for a block that it does not own.
pub(crate) fn condition_of_replacement(facts: &Facts<'_>) -> Option<String> {
    let cache = facts.cache;
    let modes = tunnel_pools(facts.pools).unwrap_or_default();
    let routed: Vec<_> = FAMILIES
        .into_iter()
        .flat_map(|family| enabled(facts.pools, family))
        .filter(|pool| !modes.vxlan.contains(&pool.name))
        .map(|pool| pool.cidr)
        .collect();
    // The affinity of a lost block is right again once the block is adopted.
    let is_lost = |cidr| BlockCidr::new(cidr).is_ok_and(|cidr| is_lost_in_use(cache, cidr));
    // The cache lacks the half-deleted affinities, which only an audit shows.
    let half_deleted = facts
        .findings
        .unwrap_or_default()
        .iter()
        .filter(|finding| finding.kind.basic() == Some(FindingKind::HalfDeleted))
        .filter_map(|finding| announced_affinity(cache, finding));
    let has_stale = cache
        .live_nodes()
        .flat_map(|node| affinities_without_block(cache, node).map(move |(cidr, _)| (node, cidr)))
        .filter(|(node, cidr)| is_announced(cache, *node, *cidr))
        .chain(half_deleted)
        .any(|(_, cidr)| routed.iter().any(|pool| pool.contains(&cidr)) && !is_lost(cidr));
    has_stale.then(|| {
        format!(
            "the stale block affinities are removed (see {}). Otherwise, a replacement pod may be \
             unreachable if Calico routes with BGP",
            runbooks::STALE_AFFINITIES
        )
    })
}

fn is_announced(cache: &Inventory, node: NodeId, cidr: IpNet) -> bool {
    let state = cache.row_state(node, cidr);
    state.is_some_and(|state| state != RowState::Pending)
}

/// Returns the node and the range of the affinity that a finding is about, if that node exists and
/// announces the range.
pub(crate) fn announced_affinity(
    cache: &Inventory,
    finding: &AnyFinding,
) -> Option<(NodeId, IpNet)> {
    let SubjectRow::Affinity(Owner::Host(name), cidr) = &finding.subject.as_ref()?.row else {
        return None;
    };
    let node = cache.node_id(name).filter(|_| cache.has_node(name))?;
    let is_half_deleted = finding.kind.basic() == Some(FindingKind::HalfDeleted);
    (is_half_deleted || is_announced(cache, node, cidr.net())).then(|| (node, cidr.net()))
}
