//! Affinities that would cut off a new pod.
//!
//! Under BGP, a node blackholes the range of each of its affinities that is not `pending`. That harms
//! nobody until a pod of another node gets an address there.

use ipam::audit::{FindingKind, SubjectRow};
use ipam::pools::enabled;
use ipam::{BlockCidr, Owner};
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
    let has_stale = cache
        .live_nodes()
        .flat_map(|node| affinities_without_block(cache, node))
        .filter(|(_, row)| row.state != RowState::Pending)
        .map(|(cidr, _)| cidr)
        .chain(half_deleted(facts))
        .any(|cidr| routed.iter().any(|pool| pool.contains(&cidr)) && !is_lost(cidr));
    has_stale.then(|| {
        format!(
            "the stale block affinities are removed (see {}). Otherwise, a replacement pod may be \
             unreachable if Calico routes with BGP",
            runbooks::STALE_AFFINITIES
        )
    })
}

/// Returns the ranges of the half-deleted affinities of existing nodes, which only an audit shows.
fn half_deleted(facts: &Facts<'_>) -> impl Iterator<Item = IpNet> {
    let findings = facts.findings.unwrap_or_default().iter();
    findings
        .filter(|finding| finding.kind.basic() == Some(FindingKind::HalfDeleted))
        .filter_map(|finding| match &finding.subject.as_ref()?.row {
            SubjectRow::Affinity(Owner::Host(node), cidr) => {
                facts.cache.has_node(node).then(|| cidr.net())
            }
            _ => None,
        })
}
