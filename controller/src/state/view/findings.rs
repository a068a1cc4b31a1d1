//! Applies the rules of the audit to the view.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, AuditSnapshot, IpamScope};
use ipam_accounting::Time;
use ipam_inspect::{all_findings, scope_of};

use super::{Gate, View};
use crate::state::conflicts::{ConflictsByAddress, address_of};

impl View {
    /// Returns whether the cache shows the right cluster completely. The other gates stop only
    /// writes: a restore may well have hit the operator's own address, and the datastore may be
    /// locked for it.
    pub(crate) fn is_trusted(&self) -> bool {
        [Gate::ApiGroupStable, Gate::Synced, Gate::ClusterMatches]
            .into_iter()
            .all(|gate| self.at(gate).is_ok())
    }

    /// Returns which pods get their addresses from Calico's IPAM.
    pub(crate) fn scope(&self) -> IpamScope {
        let pools = Vec::from_iter(self.pools().cloned());
        scope_of(
            &self.cache,
            self.missing,
            &self.capabilities,
            &self.hints,
            &pools,
        )
        .with_requested_pools(self.named_pools.requested())
    }

    /// Returns the findings of an audit.
    pub(crate) fn findings(&self, snapshot: &AuditSnapshot, now: Time) -> Vec<AnyFinding> {
        let findings = all_findings(
            snapshot,
            &self.cache,
            &self.named_pools,
            &self.capabilities,
            &self.hints.with_handles_of(snapshot),
            self.known_config(),
            now,
        );
        self.reviewed_dump.correct(findings)
    }

    /// Returns the conflicts that an audit of the cache would find at these addresses.
    pub(crate) fn conflicts_at(&self, ips: &BTreeSet<IpAddr>) -> ConflictsByAddress {
        let mut conflicts = ConflictsByAddress::new();
        if ips.is_empty() {
            return conflicts;
        }
        let pools = self.pools().cloned().collect();
        let reservations = self.room.reservations().cloned().collect();
        let scope = self.scope();
        let findings = scope.usage_findings(&self.cache, pools, reservations, ips);
        for finding in self.reviewed_dump.correct(findings) {
            if let Some(ip) = address_of(&finding).filter(|ip| ips.contains(ip)) {
                conflicts.entry(ip).or_default().push(finding);
            }
        }
        conflicts
    }
}
