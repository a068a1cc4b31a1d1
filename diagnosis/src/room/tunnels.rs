//! The tunnels that wait for an address, and the pools in which they lack room.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, FindingKind};
use ipam::capacity::Capacity;
use ipam::pools::Family;
use ipam_accounting::facts::NodeId;
use ipam_inspect::named_pools::cidrs_of_pools;

use crate::Facts;
use crate::need::{Need, Tight};
use crate::placement::Host;

/// The tunnel of each finding `tunnel-without-room`.
#[derive(Default)]
pub(crate) struct WaitingTunnels<'a> {
    by_finding: BTreeMap<&'a AnyFinding, Tight>,
    /// Their nodes, each with the family of its tunnel.
    pub nodes: BTreeSet<(NodeId, Family)>,
}

impl<'a> WaitingTunnels<'a> {
    pub(crate) fn new(facts: &Facts<'a>, capacity: &Capacity) -> Self {
        let mut survey = LazyCell::new(|| capacity.survey(facts.observed_at()));
        let mut all = Self::default();
        for finding in facts.findings.unwrap_or_default() {
            if finding.kind.basic() == Some(FindingKind::TunnelWithoutRoom)
                && let Some(node) = facts.cache.node_id(&finding.object.name)
                && let Some(family) = finding.family
                && let Ok(named) = cidrs_of_pools(facts.pools, &finding.pools)
            {
                let need = Need::of_tunnel(family, named);
                let room = need.room(&mut survey, &Host::of(facts.cache, node));
                all.nodes.insert((node, family));
                if room.total() == 0 {
                    all.by_finding.insert(finding, Tight { node, need, room });
                }
            }
        }
        all
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Tight> {
        self.by_finding.values()
    }

    /// Returns the tunnel that a finding is about.
    pub(crate) fn get(&self, finding: &AnyFinding) -> Option<&Tight> {
        self.by_finding.get(finding)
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
