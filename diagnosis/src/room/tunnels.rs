//! The tunnels that wait for an address, and the pools in which they lack room.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, FindingKind};
use ipam::capacity::Survey;
use ipam_accounting::facts::TUNNEL_TYPES;

use crate::Facts;
use crate::need::{Tight, TunnelNeeds};
use crate::placement::Host;

/// The tunnel of each finding `tunnel-without-room`.
pub(crate) struct WaitingTunnels<'a>(BTreeMap<&'a AnyFinding, Tight>);

impl<'a> WaitingTunnels<'a> {
    pub(super) fn new(facts: &Facts<'a>, survey: &mut Survey) -> Self {
        let cache = facts.cache;
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for finding in facts.findings.unwrap_or_default() {
            if finding.kind.basic() == Some(FindingKind::TunnelWithoutRoom)
                && let Some(key) = cache.node_id(&finding.object.name).zip(finding.family)
            {
                by_node.entry(key).or_default().push(finding);
            }
        }
        let needs = LazyCell::new(|| TunnelNeeds::new(facts.pools));
        let mut all = BTreeMap::new();
        for ((node, family), findings) in by_node {
            let Some(reported) = cache.node_facts(node).map(|facts| &facts.tunnels) else {
                continue;
            };
            let host = Host::of(cache, node);
            // A node gets room by releasing the earlier address of its tunnel.
            let allocated: Vec<_> = cache
                .allocations_of(node)
                .filter_map(|(_, _, slot)| slot.tunnel())
                .collect();
            let waiting = (0..TUNNEL_TYPES.len())
                .filter(|tunnel| reported.iter().all(|t| usize::from(t.tunnel) != *tunnel))
                .filter(|tunnel| !allocated.contains(tunnel))
                .filter_map(|tunnel| needs.get(&host, tunnel))
                .filter(|need| need.family == family)
                .map(|need| Tight {
                    node,
                    room: need.room(survey, &host),
                    need,
                })
                .filter(|tight| tight.room.total() == 0);
            // The audit reports the tunnels of a node in the same order.
            all.extend(findings.into_iter().zip(waiting));
        }
        Self(all)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Tight> {
        self.0.values()
    }

    /// Returns the tunnel that a finding is about.
    pub(crate) fn get(&self, finding: &AnyFinding) -> Option<&Tight> {
        self.0.get(finding)
    }

    /// Returns whether the tunnel of a finding can use each of these pools, so that whatever makes
    /// room in them also helps the tunnel.
    pub(crate) fn can_use(&self, finding: &AnyFinding, pools: &[String]) -> bool {
        self.get(finding).is_some_and(|tunnel| {
            let own: BTreeSet<_> = tunnel.room.pools.iter().collect();
            !pools.is_empty() && pools.iter().all(|pool| own.contains(pool))
        })
    }
}
