//! Finds nodes that exist, but on which Calico does not work: they are not ready, or another network
//! plugin serves their pods.

use std::collections::BTreeMap;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{HostFacts, NodeId, PodFacts, PodId, UnixSeconds};
use ipam_accounting::plural::quantity;

use super::any_finding::{AnyFinding, AnyFindingKind};
use super::finding::ObjectName;
use super::nodes::Installation;
use super::read::AuditSnapshot;
use super::scope::{IpamScope, OtherIpam, is_served, primary};
use super::used::has_not_started;
use crate::clock::Time;
use crate::model::NodeKind;
use crate::store::Kind as _;

/// Seconds after its creation in which a node may still be pulling and starting calico-node.
const JOINING_SECONDS: u32 = 600;

/// Returns whether a node is known to be so new that calico-node may still be starting.
pub fn is_joining(host: &HostFacts, now: Time) -> bool {
    host.created.is_some() && !has_joined(host, now)
}

/// Returns whether a node is known to have had the time to start Calico.
pub(super) fn has_joined(host: &HostFacts, now: Time) -> bool {
    match (host.created, UnixSeconds::of(now)) {
        (Some(created), Some(now)) => now.since(created) >= JOINING_SECONDS,
        _ => false,
    }
}

pub(super) fn node_finding(kind: AnyFindingKind, node: &str, message: String) -> AnyFinding {
    AnyFinding::new(kind, ObjectName::new(NodeKind::NAME, node), message)
}

/// Returns a finding for each node that is not ready, and holds addresses.
pub(super) fn unready_nodes(cluster: &Inventory, now: Time) -> Vec<AnyFinding> {
    let mut findings = Vec::new();
    for node in cluster.live_nodes() {
        let Some(facts) = cluster.node_facts(node) else {
            continue;
        };
        if !facts.host.is_not_ready || !has_joined(&facts.host, now) {
            continue;
        }
        let addresses = cluster.allocations_of(node).count();
        let blocks = cluster.owned_blocks(node).count();
        if addresses + blocks > 0 {
            let message = format!(
                "is not ready, and still has {} and {}",
                quantity(addresses, "address", "addresses"),
                quantity(blocks, "block", "blocks")
            );
            let name = cluster.node_text(node);
            findings.push(node_finding(AnyFindingKind::NodeNotReady, name, message));
        }
    }
    findings
}

/// Returns a finding for each node whose latest pods have their addresses from another plugin,
/// although Calico is meant to serve them. A restart would give them such an address again.
pub(super) fn nodes_of_other_plugins(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
    installation: &Installation,
) -> Vec<AnyFinding> {
    if snapshot.missing.blocks || !is_calico_meant(snapshot, cluster, scope, installation) {
        return Vec::new();
    }
    let mut strangers = BTreeMap::<NodeId, Vec<(PodId, &PodFacts)>>::new();
    for (pod, facts) in cluster.live_pods() {
        if let Some(node) = facts.node
            && !has_not_started(facts)
            && scope.has_only_foreign_addresses(cluster, facts)
        {
            strangers.entry(node).or_default().push((pod, facts));
        }
    }
    if strangers.is_empty() {
        return Vec::new();
    }
    let mut last_served = BTreeMap::<NodeId, Option<UnixSeconds>>::new();
    for (pod, facts) in cluster.live_pods() {
        if let Some(node) = facts.node
            && is_served(cluster, pod, facts)
        {
            let last = last_served.entry(node).or_default();
            *last = facts.created.max(*last);
        }
    }
    let mut findings = Vec::new();
    for (node, pods) in strangers {
        let last_stranger = pods.iter().filter_map(|(_, facts)| facts.created).max();
        let has_calico_taken_over = last_served
            .get(&node)
            .is_some_and(|served| *served >= last_stranger);
        let is_settled = cluster.node_facts(node).is_some_and(|f| !f.migrating);
        if is_settled && !has_calico_taken_over {
            findings.push(other_plugin(cluster, node, &pods));
        }
    }
    findings
}

fn other_plugin(cluster: &Inventory, node: NodeId, pods: &[(PodId, &PodFacts)]) -> AnyFinding {
    let addresses = pods.iter().flat_map(|(_, facts)| primary(facts));
    let example = addresses.min().map(ToString::to_string).unwrap_or_default();
    let message = format!(
        "appears to use another CNI plugin. {} an address outside all pools and blocks, such as \
         {example}, and no newer pod has an address from Calico",
        quantity(pods.len(), "pod has", "pods have")
    );
    let name = cluster.node_text(node);
    let mut finding = node_finding(AnyFindingKind::OtherPlugin, name, message);
    for (pod, _) in pods {
        let (namespace, name) = cluster.pod_name(*pod);
        finding.pods.push((namespace.into(), name.into()));
    }
    finding.pods.sort_unstable();
    finding
}

/// Returns whether Calico is set up to give pods their addresses. Where it only enforces policy, it
/// neither routes nor has tunnels for the addresses of its pools.
fn is_calico_meant(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
    installation: &Installation,
) -> bool {
    let has_pool = snapshot.pools.iter().any(|pool| !pool.value.disabled);
    if !has_pool || installation.is_canal || scope.is_stated_other() {
        return false;
    }
    match scope.of_cluster() {
        None => true,
        Some(OtherIpam::Plugin) if installation.uses_bgp => true,
        Some(_) => super::nodes::has_overlay(cluster),
    }
}
