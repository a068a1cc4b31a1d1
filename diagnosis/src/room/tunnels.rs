//! The tunnels that wait for an address, and the pools in which they lack room.

use std::collections::BTreeMap;

use ipam::audit::{AnyFinding, FindingKind};
use ipam::capacity::Survey;
use ipam::pools::Family;
use ipam_accounting::facts::TUNNEL_TYPES;

use crate::Facts;
use crate::need::{Tight, TunnelNeeds};
use crate::placement::Host;

/// The first tunnel without room, by the name of its node and its family.
#[derive(Default)]
pub(crate) struct WaitingTunnels<'a>(BTreeMap<(&'a str, Family), Tight>);

fn key_of(finding: &AnyFinding) -> Option<(&str, Family)> {
    if finding.kind.basic() != Some(FindingKind::TunnelWithoutRoom) {
        return None;
    }
    Some((&finding.object.name, finding.family?))
}

impl<'a> WaitingTunnels<'a> {
    pub(super) fn new(facts: &Facts<'a>, survey: &mut Survey) -> Self {
        let findings = facts.findings.unwrap_or_default();
        let keys: Vec<_> = findings.iter().filter_map(key_of).collect();
        if keys.is_empty() {
            return Self::default();
        }
        let needs = TunnelNeeds::new(facts.pools);
        let with_tunnel = |(name, family)| {
            let node = facts.cache.node_id(name)?;
            let reported = &facts.cache.node_facts(node)?.tunnels;
            let host = Host::of(facts.cache, node);
            let tight = (0..TUNNEL_TYPES.len())
                .filter(|tunnel| reported.iter().all(|t| usize::from(t.tunnel) != *tunnel))
                .filter_map(|tunnel| needs.get(&host, tunnel))
                .filter(|need| need.family == family)
                .map(|need| Tight {
                    node,
                    room: need.room(survey, &host),
                    need,
                })
                .find(|tight| tight.room.total() == 0)?;
            Some(((name, family), tight))
        };
        Self(keys.into_iter().filter_map(with_tunnel).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Tight> {
        self.0.values()
    }

    /// Returns the tunnel that a finding is about.
    pub(crate) fn get<'s>(&'s self, finding: &'s AnyFinding) -> Option<&'s Tight> {
        self.0.get(&key_of(finding)?)
    }

    /// Returns whether the tunnel of a finding can use each of these pools, so that whatever makes
    /// room in them also helps the tunnel.
    pub(crate) fn can_use(&self, finding: &AnyFinding, pools: &[String]) -> bool {
        self.get(finding).is_some_and(|tunnel| {
            !pools.is_empty() && pools.iter().all(|pool| tunnel.room.pools.contains(pool))
        })
    }
}
