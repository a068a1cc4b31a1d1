//! Audits of a cluster that take its version of Calico and the modes of its pools into account.

use ipam::audit::{
    AnyFinding, AssignerHints, AuditSnapshot, Finding, IpamScope, TunnelPools, audit_all,
};
use ipam::model::{Config, PoolKind};
use ipam::{Inventory, Row, Time};
use ipam_objects::capabilities::{Capabilities, Feature};
use ipam_objects::wire::Encapsulation;

use crate::assigner::installation;
use crate::client::{has_cooldown, like_plugin};
use crate::named_pools::{NamedPools, NamespaceRoom};

/// Returns those of [`all_findings`] that have a [`FindingKind`](ipam::audit::FindingKind).
pub fn audit_cluster(
    snapshot: &AuditSnapshot,
    cache: &Inventory,
    calico: &Capabilities,
    config: Option<Config>,
    now: Time,
) -> Vec<Finding> {
    let named = NamedPools::default();
    let hints = AssignerHints::default().with_handles_of(snapshot);
    let all = all_findings(snapshot, cache, &named, calico, &hints, config, now);
    all.iter().filter_map(AnyFinding::to_basic).collect()
}

/// Returns all findings about a cluster. `config` is `None` if the IPAM configuration is unknown.
pub fn all_findings(
    snapshot: &AuditSnapshot,
    cache: &Inventory,
    named: &NamedPools,
    calico: &Capabilities,
    hints: &AssignerHints,
    config: Option<Config>,
    now: Time,
) -> Vec<AnyFinding> {
    let mut installation = installation(cache, calico, hints, &snapshot.pools);
    installation.config = config;
    installation.takes_over = calico.has(Feature::EmptyBlockTakeOver);
    installation.lacks_cooldown = !has_cooldown(calico);
    installation.tunnel_pools = tunnel_pools(&snapshot.pools);
    let mut findings = audit_all(snapshot, cache, &installation, now);
    if !named.is_empty()
        && let Some(capacity) = snapshot.capacity()
    {
        let scope = IpamScope::of_installation(cache, snapshot.missing, &installation)
            .with_pools(cache, &snapshot.pools);
        let config = installation.config.unwrap_or_default();
        let mut survey = like_plugin(capacity, config, calico).survey(now);
        let rooms = named.rooms(&mut survey, cache, &scope, &snapshot.pools);
        findings.extend(rooms.into_iter().filter_map(NamespaceRoom::into_finding));
        findings.sort();
    }
    findings
}

/// Returns the pools by their encapsulation; `None` if a row lacks its stored object.
pub fn tunnel_pools(pools: &[Row<PoolKind>]) -> Option<TunnelPools> {
    let mut found = TunnelPools::default();
    for pool in pools {
        let encapsulation = Encapsulation::read(pool)?;
        if encapsulation.ipip {
            found.ipip.insert(pool.key.clone());
        }
        if encapsulation.vxlan {
            found.vxlan.insert(pool.key.clone());
        }
    }
    Some(found)
}
