//! Which pods get their addresses from Calico's IPAM.
//!
//! The module `assigner` decides that for the cluster as a whole. Single nodes and pods may differ.
//!
//! # Nodes of other plugins
//!
//! A pod that lacks Calico's annotations proves nothing, because a restore of etcd rolls them back.
//! The annotations of flannel or Cilium on a node prove nothing either, because they outlast a
//! migration. So a node counts as foreign only by [`IpamScope::is_foreign_node`].
//!
//! A restore can make a node of Calico look foreign: it rolls back the label of the migration, and
//! a Node that registers again has no annotations. Adoption therefore still takes a pod there for
//! Calico's if its annotation `podIP` or `podIPs` has the address in its status. That does not hold
//! if the node is virtual, if the address is reserved, or if host-local may have assigned the
//! address, because Calico's plugin annotates the addresses of host-local too.
//! [`IpamScope::trusts_plugin`] rules host-local out in two cases:
//!
//! * The address lies outside of the node's pod CIDRs.
//! * The cluster was never one of Canal, and either the node has the label of the migration or
//!   calico-node has recorded the address of another node.
//!
//! The second case mistakes two kinds of nodes with host-local for Calico's:
//!
//! * A node that still has host-local while calico-node, which has only enforced policy so far,
//!   takes over the network of other nodes.
//! * A node of Canal if the `ClusterInformation` is missing, because only that object shows Canal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeFacts, NodeId, OwnerClass, PodFacts, PodId};
use ipam_accounting::set::Ranges;

use super::assigner::{Assigner, Decision, Doubt, Inquiry};
use super::join_first_names;
use super::nodes::Installation;
use super::unclear::MissingKinds;
use crate::capacity::by_name::RequestedPools;
use crate::model::PoolKind;
use crate::pools::{Family, Use, enabled, why_not_for_node};
use crate::store::Row;

/// What assigns the addresses of pods instead of Calico's IPAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OtherIpam {
    /// The plugin host-local, from the pod CIDR of each node, as in Canal.
    HostLocal,
    /// Another network plugin, from ranges outside of all pools.
    Plugin,
    /// The provider of a virtual node.
    VirtualNode,
}

impl OtherIpam {
    /// Returns the source of the addresses as a noun phrase.
    pub fn name(self) -> &'static str {
        match self {
            Self::HostLocal => "host-local (the podCIDR of each node)",
            Self::Plugin => "another network plugin",
            Self::VirtualNode => "the provider of a virtual node",
        }
    }
}

/// The pods that get their addresses from Calico's IPAM. By default, all do.
#[derive(Clone, Debug, Default)]
pub struct IpamScope {
    /// Who assigns the addresses on all other nodes.
    decision: Decision,
    virtual_nodes: BTreeSet<NodeId>,
    /// Nodes that another plugin serves, also where Calico's IPAM serves the rest of the cluster.
    foreign_nodes: BTreeSet<NodeId>,
    /// Those of them for which Calico is not meant.
    unselected_nodes: BTreeSet<NodeId>,
    is_canal: bool,
    requires_dual_stack: bool,
    only_family: Option<Family>,
    /// Whether calico-node has recorded the address of any node. It need not if it only enforces policy.
    records_addresses: bool,
    /// Addresses of all pools; `None` if some may be unknown.
    pools: Option<Ranges>,
    /// Whether addresses of Calico's IPAM are in use, although there is neither a pool nor a block.
    pub(super) is_lost: bool,
    pub(crate) requested_pools: RequestedPools,
}

/// Returns the addresses of a pod's primary interface.
pub(crate) fn primary(pod: &PodFacts) -> &[IpAddr] {
    &pod.ips[..pod.ips.len().min(pod.primary.into())]
}

/// Returns whether an annotation gives a pod its addresses without an allocation.
pub(crate) fn bypasses_ipam(pod: &PodFacts) -> bool {
    pod.sandbox.as_ref().is_some_and(|s| s.bypasses_ipam)
}

/// Returns whether an allocation is that of a pod or VM.
pub(crate) fn is_workload(class: OwnerClass) -> bool {
    matches!(class, OwnerClass::Pod(_) | OwnerClass::Vm(_))
}

/// Returns whether Calico's IPAM has given a pod one of its primary addresses.
pub(super) fn is_served(cluster: &Inventory, pod: PodId, facts: &PodFacts) -> bool {
    let ips = primary(facts).iter();
    let mut slots = ips.flat_map(|ip| cluster.allocations_at(*ip));
    slots.any(|(_, _, slot)| match slot.class() {
        OwnerClass::Pod(owner) => owner == pod,
        class => matches!(class, OwnerClass::Vm(_) | OwnerClass::Unowned),
    })
}

/// Returns the nodes that show no sign of Calico.
fn untouched_nodes(cluster: &Inventory) -> impl Iterator<Item = (NodeId, &NodeFacts)> {
    let nodes = cluster.live_nodes().filter(|node| !cluster.concerns(*node));
    let nodes = nodes.filter_map(|node| Some((node, cluster.node_facts(node)?)));
    nodes.filter(|(_, facts)| {
        !facts.host.has_calico_node && facts.tunnels.is_empty() && !facts.unclear
    })
}

/// Returns the nodes on which nothing is Calico's, and whose pods all have addresses of their pod
/// CIDRs. The annotations of pods are not asked, because a restore of etcd rolls them back.
fn nodes_without_calico(cluster: &Inventory) -> BTreeSet<NodeId> {
    let mut ranges = BTreeMap::new();
    for (node, facts) in untouched_nodes(cluster) {
        if !facts.host.pod_cidrs.is_empty() {
            ranges.insert(node, &facts.host.pod_cidrs);
        }
    }
    if ranges.is_empty() {
        return BTreeSet::new();
    }
    for (_, pod) in cluster.live_pods().filter(|(_, pod)| pod.vouches()) {
        if let Some(node) = pod.node
            && let Some(cidrs) = ranges.get(&node)
        {
            let is_inside = |ip: &IpAddr| cidrs.iter().any(|cidr| cidr.contains(ip));
            if !primary(pod).iter().all(is_inside) {
                ranges.remove(&node);
            }
        }
    }
    ranges.into_keys().collect()
}

/// Returns the nodes whose pods get their addresses from another plugin.
fn foreign_nodes(cluster: &Inventory, missing: MissingKinds) -> BTreeSet<NodeId> {
    let has_flannel = |node: &NodeId| cluster.node_facts(*node).is_some_and(|f| f.migrating);
    let mut nodes: BTreeSet<NodeId> = cluster.live_nodes().filter(has_flannel).collect();
    if !missing.blocks {
        nodes.extend(nodes_without_calico(cluster));
    }
    nodes
}

impl IpamScope {
    /// Infers the scope. `missing` are the kinds that the cache may lack, and `is_canal` says
    /// whether Calico was installed as Canal.
    pub fn of(cluster: &Inventory, missing: MissingKinds, is_canal: bool) -> Self {
        let installation = Installation {
            is_canal,
            ..Installation::default()
        };
        Self::of_installation(cluster, missing, &installation)
    }

    /// Does the same as [`Self::of`] with all that is known about the installation.
    pub fn of_installation(
        cluster: &Inventory,
        missing: MissingKinds,
        installation: &Installation,
    ) -> Self {
        let is_virtual = |node: &NodeId| {
            let mut slots = cluster.allocations_of(*node);
            cluster.node_facts(*node).is_some_and(|f| f.host.is_virtual)
                && !slots.any(|(_, _, slot)| is_workload(slot.class()))
        };
        let pools = cluster.tracker.pools().map(|(_, _, cidr)| cidr);
        let pools: Option<Ranges> = pools.collect();
        // Tunnel addresses come from pools, so the pools of such a cluster were lost.
        let has_tunnel = |node| {
            cluster
                .node_facts(node)
                .is_some_and(|f| !f.tunnels.is_empty())
        };
        let are_pools_known = !missing.pools && !cluster.holds.unknown_pools;
        let pools = if are_pools_known { pools } else { None };
        let is_empty = pools.is_some()
            && cluster.tracker.pools().next().is_none()
            && cluster.blocks().next().is_none();
        let is_lost = is_empty && cluster.live_nodes().any(has_tunnel);
        let mut nodes = cluster.live_nodes().filter_map(|n| cluster.node_facts(n));
        let mut scope = Self {
            decision: Decision::default(),
            virtual_nodes: cluster.live_nodes().filter(is_virtual).collect(),
            foreign_nodes: foreign_nodes(cluster, missing),
            unselected_nodes: BTreeSet::new(),
            is_canal: installation.is_canal,
            requires_dual_stack: installation.requires_dual_stack,
            only_family: installation.only_family,
            records_addresses: nodes.any(|facts| facts.host.has_calico_node),
            pools: if is_lost { None } else { pools },
            is_lost,
            requested_pools: RequestedPools::default(),
        };
        let inquiry = Inquiry {
            cluster,
            missing,
            installation,
            scope: &scope,
        };
        scope.decision = inquiry.decide();
        if is_empty && scope.of_cluster().is_none() && cluster.reported().next().is_some() {
            scope.is_lost = true;
            scope.pools = None;
        }
        scope
    }

    /// Leaves out the nodes for which Calico is not meant: no pool selects them, they show no sign of
    /// calico-node, unlike others, and their pods have addresses outside of all pools and blocks.
    #[must_use]
    pub fn with_pools(mut self, cluster: &Inventory, rows: &[Row<PoolKind>]) -> Self {
        let mut nodes = BTreeMap::from_iter(untouched_nodes(cluster));
        if nodes.is_empty() || !self.records_addresses {
            return self;
        }
        let mut pools = [Family::V4, Family::V6]
            .map(|family| enabled(rows, family))
            .concat();
        pools.retain(|pool| pool.pool.allows(Use::Workload));
        nodes.retain(|node, facts| {
            let labels = facts.host.labels();
            let is_for_others = |pool| why_not_for_node(pool, &labels).is_some();
            !self.is_virtual(*node) && pools.iter().all(is_for_others)
        });
        if nodes.is_empty() || pools.iter().all(|pool| pool.pool.manual) {
            return self;
        }
        let mut with_pods = BTreeSet::new();
        for (_, pod) in cluster.live_pods() {
            let Some(node) = pod.node.filter(|node| nodes.contains_key(node)) else {
                continue;
            };
            if self.has_only_foreign_addresses(cluster, pod) {
                with_pods.insert(node);
            } else if pod.vouches() && !primary(pod).is_empty() {
                nodes.remove(&node);
            }
        }
        // A node without such pods counts like the others.
        if nodes.keys().any(|node| with_pods.contains(node)) {
            self.unselected_nodes.extend(nodes.keys());
            self.foreign_nodes.extend(nodes.keys());
        }
        self
    }

    /// Sets the pools that pods are known to request by name.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    #[must_use]
    pub fn with_requested_pools(mut self, pools: RequestedPools) -> Self {
        self.requested_pools = pools;
        self
    }

    /// Returns whether new pods need both IP families, whatever the running pods have.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn requires_dual_stack(&self) -> bool {
        self.requires_dual_stack
    }

    /// Returns the one IP family that the installation requests for new pods, if that is known.
    pub(crate) fn only_family(&self) -> Option<Family> {
        self.only_family
    }

    /// Returns those of the families that pods have `used` which new pods still request. If that
    /// would be none, the pods have lost their pool, and still need it.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn still_requested(&self, used: Vec<Family>) -> Vec<Family> {
        match self.only_family {
            Some(only) if used.contains(&only) => vec![only],
            Some(_) | None => used,
        }
    }

    /// Returns whether Calico seems to keep its data in etcd, so that nothing of it can be judged.
    pub fn may_use_etcd(&self) -> bool {
        matches!(self.decision, Decision::Uncertain(_, Doubt::OtherDatastore))
    }

    /// Returns the other source to which an address on a node points.
    pub(super) fn other_source(
        &self,
        cluster: &Inventory,
        node: Option<NodeId>,
        ip: IpAddr,
    ) -> Option<OtherIpam> {
        let facts = node.and_then(|node| cluster.node_facts(node));
        let cidrs = facts.map_or(&[][..], |facts| &facts.host.pod_cidrs);
        if cidrs.iter().any(|cidr| cidr.contains(&ip)) || (cidrs.is_empty() && self.is_canal) {
            return Some(OtherIpam::HostLocal);
        }
        let is_outside = self.pools.as_ref().is_some_and(|pools| !pools.contains(ip));
        is_outside.then_some(OtherIpam::Plugin)
    }

    /// Returns whether an address on a node has come from the other source of the cluster.
    pub fn is_foreign(&self, cluster: &Inventory, node: Option<NodeId>, ip: IpAddr) -> bool {
        // A pod keeps its address when its Node is deleted, or registers again with another pod
        // CIDR. If that address were adopted, all other pods would pass for Calico's.
        let Some(other) = self.of_cluster() else {
            return false;
        };
        let serves_all_pods = other == OtherIpam::HostLocal || self.is_stated_other();
        (serves_all_pods && cluster.node_reporters(ip).is_empty())
            || self.other_source(cluster, node, ip).is_some()
    }

    /// Returns whether the user has stated that another IPAM assigns the addresses.
    pub(super) fn is_stated_other(&self) -> bool {
        matches!(self.decision, Decision::StatedOther(_)) || self.is_statement_contradicted()
    }

    /// Returns whether another IPAM is stated, although Calico's has served a running pod.
    pub fn is_statement_contradicted(&self) -> bool {
        matches!(self.decision, Decision::Uncertain(_, Doubt::Contradicted))
    }

    /// Returns whether a node itself shows that Calico's IPAM does not serve its pods: it is virtual,
    /// awaits its migration from flannel, or has only addresses of its pod CIDRs and no sign of Calico.
    pub fn is_foreign_node(&self, node: NodeId) -> bool {
        self.is_virtual(node) || self.foreign_nodes.contains(&node)
    }

    /// Returns whether an address on a [foreign node](Self::is_foreign_node) is from Calico's IPAM if
    /// Calico's plugin has set it up. The plugin also does that with the addresses of host-local.
    pub fn trusts_plugin(&self, cluster: &Inventory, node: NodeId, ip: IpAddr) -> bool {
        let fits_host_local =
            self.other_source(cluster, Some(node), ip) == Some(OtherIpam::HostLocal);
        let is_migrating = cluster.node_facts(node).is_some_and(|f| f.migrating);
        // Neither flannel nor a calico-node that records addresses leaves a node like this.
        let was_rolled_back = !self.is_canal && (is_migrating || self.records_addresses);
        !self.is_virtual(node) && (!fits_host_local || was_rolled_back)
    }

    /// Returns whether a pod has addresses that cannot be from Calico's IPAM: all lie outside of
    /// every pool, and of the blocks that a deleted pool would have left.
    pub(super) fn has_only_foreign_addresses(&self, cluster: &Inventory, pod: &PodFacts) -> bool {
        let Some(pools) = &self.pools else {
            return false;
        };
        let is_foreign = |ip: &IpAddr| {
            !pools.contains(*ip)
                && cluster.blocks_with(*ip).next().is_none()
                && cluster.undecodable_block_with(*ip).is_none()
        };
        let ips = primary(pod);
        pod.vouches()
            && !self.is_exempt(pod)
            && !cluster.holds.all_blocks
            && !ips.is_empty()
            && ips.iter().all(is_foreign)
    }

    /// Returns whether a pod has its addresses without an allocation in any cluster: by an
    /// annotation, or on a node for which Calico is not meant.
    pub(super) fn is_exempt(&self, pod: &PodFacts) -> bool {
        bypasses_ipam(pod) || pod.node.is_some_and(|node| self.is_left_out(node))
    }

    /// Returns whether Calico is not meant for a node.
    pub(super) fn is_left_out(&self, node: NodeId) -> bool {
        self.is_virtual(node) || self.unselected_nodes.contains(&node)
    }

    /// Returns whether a provider runs the pods of a node somewhere else.
    pub(super) fn is_virtual(&self, node: NodeId) -> bool {
        self.virtual_nodes.contains(&node)
    }

    /// Returns who assigns the addresses of the cluster's pods; `None` if that is uncertain.
    pub fn assigner(&self) -> Option<Assigner> {
        match self.decision {
            Decision::Calico => Some(Assigner::Calico),
            Decision::Other(_) | Decision::StatedOther(_) => Some(Assigner::Other),
            Decision::Uncertain(..) => None,
        }
    }

    /// Returns what assigns the addresses of the cluster's pods, if Calico's IPAM does not. If the
    /// [assigner](Self::assigner) is uncertain, this is what seems to.
    pub fn of_cluster(&self) -> Option<OtherIpam> {
        match self.decision {
            Decision::Calico => None,
            Decision::Other(other)
            | Decision::StatedOther(other)
            | Decision::Uncertain(other, _) => Some(other),
        }
    }

    /// Returns what assigns the addresses of the pods on a node, if Calico's IPAM does not.
    pub fn of_node(&self, node: NodeId) -> Option<OtherIpam> {
        if self.is_virtual(node) {
            Some(OtherIpam::VirtualNode)
        } else if self.unselected_nodes.contains(&node) {
            Some(OtherIpam::Plugin)
        } else {
            self.of_cluster()
        }
    }

    /// Returns a text that says which pods are outside the scope and what follows from that;
    /// `None` if there are none.
    pub fn describe(&self, cluster: &Inventory) -> Option<String> {
        if let Decision::Uncertain(other, doubt) = self.decision {
            let claim = match doubt {
                Doubt::Contradicted => "your settings specify another IPAM plugin".into(),
                _ => format!("pods appear to get their addresses from {}", other.name()),
            };
            return Some(format!("{claim}, but {}", doubt.reason()));
        }
        if let Some(other) = self.of_cluster() {
            let cluster = match other {
                OtherIpam::HostLocal if self.is_canal => "this is a Canal cluster, so ",
                _ => "",
            };
            return Some(format!(
                "{cluster}pods get their addresses from {}, not from Calico IPAM. Pods are \
                 checked only for address conflicts. Calico's own allocations, such as tunnel \
                 addresses, can still be checked and released",
                other.name()
            ));
        }
        let mut parts = Vec::new();
        for (nodes, kind, source) in [
            (&self.virtual_nodes, "virtual ", "the node provider"),
            (&self.unselected_nodes, "", OtherIpam::Plugin.name()),
        ] {
            let mut names =
                Vec::from_iter(nodes.iter().map(|node| cluster.node_text(*node).to_owned()));
            names.sort_unstable();
            let noun = match names.len() {
                0 => continue,
                1 => "node",
                _ => "nodes",
            };
            parts.push(format!(
                "pods on {kind}{noun} {} get their addresses from {source}, not from \
                 Calico IPAM, so they are checked only for address conflicts",
                join_first_names(&names)
            ));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}
