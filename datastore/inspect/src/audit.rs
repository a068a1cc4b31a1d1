//! Audits of a cluster that take its version of Calico and the modes of its pools into account.

use ipam::audit::{AnyFinding, AuditSnapshot, Finding, Installation, TunnelPools, audit_all};
use ipam::model::{Config, PoolKind};
use ipam::{Inventory, Row, Time};
use ipam_objects::capabilities::{Capabilities, Feature};
use serde_json::Value;

/// Returns those of [`all_findings`] that have a [`FindingKind`](ipam::audit::FindingKind).
pub fn audit_cluster(
    snapshot: &AuditSnapshot,
    cache: &Inventory,
    calico: &Capabilities,
    config: Option<Config>,
    now: Time,
) -> Vec<Finding> {
    let all = all_findings(snapshot, cache, calico, config, now);
    all.iter().filter_map(AnyFinding::to_basic).collect()
}

/// Returns all findings about a cluster. `config` is `None` if the IPAM configuration is unknown.
pub fn all_findings(
    snapshot: &AuditSnapshot,
    cache: &Inventory,
    calico: &Capabilities,
    config: Option<Config>,
    now: Time,
) -> Vec<AnyFinding> {
    let mut installation = Installation::default();
    installation.config = config;
    installation.is_canal = calico.is_canal();
    installation.takes_over = calico.has(Feature::EmptyBlockTakeOver);
    installation.tunnel_pools = tunnel_pools(&snapshot.pools);
    audit_all(snapshot, cache, &installation, now)
}

/// Returns the pools by their encapsulation; `None` if a row lacks its stored object.
pub fn tunnel_pools(pools: &[Row<PoolKind>]) -> Option<TunnelPools> {
    let mut found = TunnelPools::default();
    for pool in pools {
        let object: Value = serde_json::from_str(pool.extra.text()?).ok()?;
        let spec = &object["spec"];
        let is_on = |field: &str| matches!(spec[field].as_str(), Some("Always" | "CrossSubnet"));
        // Pools of early versions have the field `ipip` instead of the mode.
        if is_on("ipipMode") || spec["ipipMode"].is_null() && spec["ipip"]["enabled"] == true {
            found.ipip.insert(pool.key.clone());
        }
        if is_on("vxlanMode") {
            found.vxlan.insert(pool.key.clone());
        }
    }
    Some(found)
}
