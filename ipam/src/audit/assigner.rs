//! Decides who assigns the addresses of a cluster's pods.
//!
//! The CNI configuration decides that, and is a file on each node. Pods without allocations look
//! the same whether another IPAM serves them or Calico's has lost its blocks, so the evidence is
//! weighed in this order:
//!
//! 1. What the user states. Allocations that contradict "another IPAM" make it uncertain.
//! 2. A handle or confirmed affinity of a missing block whose addresses pods use: Calico.
//! 3. `calico-config` names host-local, and the pods agree: host-local. Allocations that
//!    `upgrade-ipam` has copied from host-local do not contradict it.
//! 4. A pod has an allocation, or most addresses point to no other source: Calico.
//! 5. No lost block can have held the addresses: the other source, unless `calico-config` names
//!    Calico's IPAM, or Calico seems to keep its data in etcd.
//! 6. `calico-config` names Calico's IPAM, or a tunnel has lost its block in a pod CIDR: Calico.
//! 7. Canal, or an Installation of the Tigera operator that names another IPAM: the other source.
//!
//! Otherwise, it is uncertain. So is Calico where an unread `calico-config` could have decided by
//! rule 3. No answer changes which addresses are leaked.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeFacts, NodeId, OwnerClass, PodFacts, PodId};
use ipam_accounting::inventory::RowState;
use ipam_accounting::set::{Ranges, addr_at};
use ipnet::IpNet;

use super::finding::SubjectRow;
use super::nodes::Installation;
use super::read::AuditSnapshot;
use super::scope::{IpamScope, OtherIpam, is_served, primary};
use super::unclear::MissingKinds;
use crate::StoreError;
use crate::ids::BlockCidr;
use crate::model::HandleKind;
use crate::store::{Scanned, Table};

/// Who assigns the addresses of pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Assigner {
    /// Calico's IPAM.
    Calico,
    /// Another IPAM, such as host-local.
    Other,
}

impl Assigner {
    /// Returns the word by which users state it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Calico => "calico",
            Self::Other => "other",
        }
    }

    /// Returns the one that has this [name](Self::name), in any case.
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Calico, Self::Other].into_iter();
        all.find(|one| one.name().eq_ignore_ascii_case(name))
    }
}

/// What shows who assigns the addresses, beside the objects of a cache.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AssignerHints {
    /// What the user has stated.
    pub stated: Option<Assigner>,
    /// What the ConfigMap `calico-config` names, if the installation uses it.
    pub configured: Option<Assigner>,
    /// Whether the installation may use that ConfigMap, and it has not been read.
    pub is_config_unread: bool,
    /// Blocks to which handles refer. Only those that do not exist matter.
    pub blocks_of_handles: BTreeSet<BlockCidr>,
    /// Pods whose annotations choose their IP families, and which show nothing about other pods.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub pods_choosing_families: BTreeSet<PodId>,
    is_other_ipam_installed: bool,
}

impl AssignerHints {
    /// Sets whether the Installation of the Tigera operator names another IPAM than Calico's.
    pub fn set_other_ipam_installed(&mut self, is_installed: bool) {
        self.is_other_ipam_installed = is_installed;
    }

    /// Returns whether hints are worth reading: pods run, and none has an allocation, or one
    /// without has an address of its pod CIDR.
    pub fn are_needed(cluster: &Inventory) -> bool {
        let mut has_pods = false;
        let mut has_served = false;
        for (pod, facts, ip) in running(cluster) {
            has_pods = true;
            let fits_host_local = is_in_pod_cidr(cluster, facts.node, ip);
            if fits_host_local && !is_served(cluster, pod, facts) {
                return true;
            }
            has_served = has_served || is_served(cluster, pod, facts);
        }
        has_pods && !has_served
    }

    /// Adds the blocks to which the handles of a store refer.
    ///
    /// # Errors
    /// The handles cannot be listed.
    pub async fn read_handles(&mut self, store: &impl Table<HandleKind>) -> Result<(), StoreError> {
        let mut take = |scanned: Scanned<HandleKind>| {
            if let Scanned::Row(handle) = scanned {
                let blocks = handle.value.blocks.into_keys();
                self.blocks_of_handles.extend(blocks);
            }
        };
        store.scan(&mut take).await
    }

    /// Returns the same hints with the handles that an audit has read.
    #[must_use]
    pub fn with_handles_of(&self, snapshot: &AuditSnapshot) -> Self {
        let mut blocks_of_handles = BTreeSet::new();
        for subject in snapshot.findings.iter().flat_map(|f| &f.subject) {
            if let SubjectRow::Handle(_, blocks) = &subject.row {
                blocks_of_handles.extend(blocks);
            }
        }
        Self {
            blocks_of_handles,
            pods_choosing_families: self.pods_choosing_families.clone(),
            ..*self
        }
    }
}

/// What follows from the evidence.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Decision {
    #[default]
    Calico,
    Other(OtherIpam),
    /// The user has said so, which holds for all addresses of pods.
    StatedOther(OtherIpam),
    /// This source seems to assign the addresses, but Calico's IPAM may.
    Uncertain(OtherIpam, Doubt),
}

/// Why it is uncertain who assigns the addresses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Doubt {
    /// The addresses also fit Calico's IPAM after the loss of its blocks.
    LostBlocks,
    /// `calico-config` names Calico's IPAM.
    Configured,
    /// Only `calico-config` could rule the other source out.
    UnreadConfig,
    /// The user has stated another IPAM, but Calico's has served a running pod.
    Contradicted,
    /// calico-node runs, and has written nothing to Kubernetes.
    OtherDatastore,
}

impl Doubt {
    /// Returns the reason as a clause.
    pub fn reason(self) -> &'static str {
        match self {
            Self::LostBlocks => "it is also possible that Calico IPAM has lost its blocks",
            Self::Configured => "the calico-config ConfigMap specifies Calico IPAM",
            Self::UnreadConfig => "the calico-config ConfigMap could not be read to confirm this",
            Self::OtherDatastore => {
                "calico-node is running and Kubernetes contains no Calico objects. Calico probably \
                 stores its data directly in etcd, where only calicoctl can read it"
            }
            Self::Contradicted => "some running pods have addresses from Calico IPAM",
        }
    }
}

/// Returns the pods that have a network, each with its first address.
fn running(cluster: &Inventory) -> impl Iterator<Item = (PodId, &PodFacts, IpAddr)> {
    let pods = cluster.live_pods().filter(|(_, facts)| facts.vouches());
    pods.filter_map(|(pod, facts)| Some((pod, facts, *primary(facts).first()?)))
}

fn is_in_pod_cidr(cluster: &Inventory, node: Option<NodeId>, ip: IpAddr) -> bool {
    let facts = node.and_then(|node| cluster.node_facts(node));
    facts.is_some_and(|facts| facts.host.pod_cidrs.iter().any(|cidr| cidr.contains(&ip)))
}

/// Numbers of pods by the source to which their addresses point.
#[derive(Default)]
struct Census {
    all: usize,
    host_local: usize,
    plugin: usize,
}

impl Census {
    fn commonest(&self) -> OtherIpam {
        if self.host_local > 0 && self.host_local >= self.plugin {
            OtherIpam::HostLocal
        } else {
            OtherIpam::Plugin
        }
    }
}

/// All that is known about who assigns the addresses. `scope` lacks only the decision.
pub(super) struct Inquiry<'a> {
    pub cluster: &'a Inventory,
    pub missing: MissingKinds,
    pub installation: &'a Installation,
    pub scope: &'a IpamScope,
}

impl Inquiry<'_> {
    pub fn decide(&self) -> Decision {
        let hints = &self.installation.hints;
        match hints.stated {
            Some(Assigner::Calico) => return Decision::Calico,
            Some(Assigner::Other) => return self.weigh_stated_other(),
            None => {}
        }
        let holds = &self.cluster.holds;
        if holds.all_blocks || !holds.blocks.is_empty() || self.do_pods_use_lost_blocks() {
            return Decision::Calico;
        }
        if hints.configured == Some(Assigner::Other) && self.do_pods_fit_host_local() {
            return Decision::Other(OtherIpam::HostLocal);
        }
        match self.infer() {
            Decision::Calico if hints.is_config_unread && self.do_pods_fit_host_local() => {
                Decision::Uncertain(OtherIpam::HostLocal, Doubt::UnreadConfig)
            }
            inferred => inferred,
        }
    }

    /// Accepts the statement unless Calico's plugin has allocated the address of a running pod.
    fn weigh_stated_other(&self) -> Decision {
        let other = self.census().commonest();
        let has_own_allocation = |(pod, _, ip)| {
            let mut slots = self.cluster.allocations_at(ip);
            slots.any(|(_, _, slot)| {
                slot.class() == OwnerClass::Pod(pod) && slot.recorded().is_some()
            })
        };
        if self.pods().any(has_own_allocation) {
            Decision::Uncertain(other, Doubt::Contradicted)
        } else {
            Decision::StatedOther(other)
        }
    }

    /// Applies the rules from 4 on.
    fn infer(&self) -> Decision {
        let Some(other) = self.apparent_source() else {
            return Decision::Calico;
        };
        let is_configured = self.installation.hints.configured == Some(Assigner::Calico);
        if !self.may_blocks_be_lost() {
            if is_configured {
                Decision::Uncertain(other, Doubt::Configured)
            } else if self.is_calico_without_objects() {
                Decision::Uncertain(other, Doubt::OtherDatastore)
            } else {
                Decision::Other(other)
            }
        } else if is_configured || self.has_tunnel_lost_its_block() {
            Decision::Calico
        } else if self.installation.is_canal || self.installation.hints.is_other_ipam_installed {
            Decision::Other(other)
        } else {
            Decision::Uncertain(other, Doubt::LostBlocks)
        }
    }

    fn is_calico_without_objects(&self) -> bool {
        let cluster = self.cluster;
        let is_calico_node = |(pod, facts): (PodId, &PodFacts)| {
            let (_, name) = cluster.pod_name(pod);
            facts.host_network && name.starts_with("calico-node-")
        };
        self.installation.is_type_unknown
            && cluster.tracker.pools().next().is_none()
            && cluster.live_pods().any(is_calico_node)
    }

    /// Returns the running pods that need an allocation if Calico's IPAM serves the cluster.
    fn pods(&self) -> impl Iterator<Item = (PodId, &PodFacts, IpAddr)> {
        running(self.cluster).filter(|(_, facts, _)| !self.scope.is_exempt(facts))
    }

    fn census(&self) -> Census {
        let mut census = Census::default();
        for (_, facts, ip) in self.pods() {
            census.all += 1;
            match self.scope.other_source(self.cluster, facts.node, ip) {
                Some(OtherIpam::HostLocal) => census.host_local += 1,
                Some(_) => census.plugin += 1,
                None => {}
            }
        }
        census
    }

    /// Returns whether a pod has an address of a missing block that a handle or affinity names.
    fn do_pods_use_lost_blocks(&self) -> bool {
        let cluster = self.cluster;
        let of_handles = self.installation.hints.blocks_of_handles.iter();
        let rows = cluster.concerned_nodes().flat_map(|n| cluster.rows(n));
        let confirmed = rows.filter(|(_, row)| row.state == RowState::Confirmed);
        let mut lost = Vec::from_iter(of_handles.map(|cidr| cidr.net()));
        lost.extend(confirmed.map(|(cidr, _)| cidr));
        lost.retain(|cidr| cluster.block_of(*cidr).is_none());
        if lost.is_empty() {
            return false;
        }
        let lost = Ranges::from_iter(lost);
        self.pods().any(|(_, _, ip)| lost.contains(ip))
    }

    /// Returns whether most pods have addresses of their pod CIDRs, some of them without an
    /// allocation, and Calico's plugin has allocated none. The plugin records the time, which
    /// `upgrade-ipam` does not.
    fn do_pods_fit_host_local(&self) -> bool {
        let cluster = self.cluster;
        let mut has_unserved = false;
        for (pod, facts, ip) in self.pods() {
            let mut slots = cluster.allocations_at(ip);
            if !is_served(cluster, pod, facts) {
                has_unserved = true;
            } else if !is_in_pod_cidr(cluster, facts.node, ip)
                || slots.any(|(_, _, slot)| slot.recorded().is_some())
            {
                return false;
            }
        }
        let census = self.census();
        has_unserved && 2 * census.host_local > census.all
    }

    /// Returns what seems to have given most pods their addresses, if no pod has an allocation.
    fn apparent_source(&self) -> Option<OtherIpam> {
        let cluster = self.cluster;
        if running(cluster).any(|(pod, facts, _)| is_served(cluster, pod, facts)) {
            return None;
        }
        let census = self.census();
        if census.all == 0 {
            return self.installation.is_canal.then_some(OtherIpam::HostLocal);
        }
        let is_majority = 2 * (census.host_local + census.plugin) > census.all;
        is_majority.then(|| census.commonest())
    }

    /// Returns whether the address of a pod that points to another source may be Calico's all the
    /// same: it lies in a pool, or Calico has BGP or a tunnel although the family has no pool.
    fn may_blocks_be_lost(&self) -> bool {
        let cluster = self.cluster;
        let pools: Vec<IpNet> = cluster.tracker.pools().filter_map(|p| p.2).collect();
        let mut nodes = cluster.live_nodes().filter_map(|n| cluster.node_facts(n));
        let may_route = |node: &NodeFacts| {
            let may_use_bgp = self.installation.is_type_unknown && node.host.has_calico_node;
            may_use_bgp || !node.tunnels.is_empty()
        };
        let routes = self.installation.uses_bgp || nodes.any(may_route);
        self.pods().any(|(_, facts, ip)| {
            let is_in_pool = pools.iter().any(|pool| pool.contains(&ip));
            let has_pool = pools.iter().any(|p| p.addr().is_ipv4() == ip.is_ipv4());
            let looks_foreign = self.scope.other_source(cluster, facts.node, ip).is_some();
            looks_foreign && (is_in_pool || (routes && !has_pool))
        })
    }

    /// Returns whether a tunnel has an address of its node's pod CIDR that lies in no block. With
    /// host-local, Calico gives a tunnel only the address after the first of that range.
    fn has_tunnel_lost_its_block(&self) -> bool {
        let cluster = self.cluster;
        let is_from_block = |cidr: &IpNet, ip| cidr.contains(&ip) && addr_at(*cidr, 1) != Some(ip);
        let mut nodes = cluster.live_nodes().filter_map(|n| cluster.node_facts(n));
        !self.missing.blocks
            && nodes.any(|node| {
                let cidrs = &node.host.pod_cidrs;
                node.tunnels.iter().any(|tunnel| {
                    cidrs.iter().any(|cidr| is_from_block(cidr, tunnel.ip))
                        && cluster.blocks_with(tunnel.ip).next().is_none()
                })
            })
    }
}
