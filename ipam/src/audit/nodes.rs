//! Finds nodes that can get no address for a pod or a tunnel, that live on borrowed addresses or
//! lack that of a tunnel, and tunnel addresses that their nodes no longer need.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeFacts, NodeId, TUNNEL_TYPES};
use ipam_accounting::inventory::BlockOwner;
use ipam_accounting::plural::quantity;
use ipnet::IpNet;

use super::any_finding::AnyFindingKind::Basic;
use super::any_finding::{AnyFinding, AnyFindingKind};
use super::assigner::AssignerHints;
use super::finding::{Finding, FindingKind};
use super::hosts::{has_joined, node_finding};
use super::join_first_names;
use super::read::AuditSnapshot;
use super::scope::{IpamScope, is_workload};
use crate::Error;
use crate::assign::AutoAssign;
use crate::capacity::{Capacity, Room, Shortage, pod_request, usual_families};
use crate::clock::Time;
use crate::model::Config;
use crate::per_family::PerFamily;
use crate::pools::{Enabled, Family, PoolError, Use, deselects, enabled};
use crate::selector::Labels;

/// What an audit needs to know about an installation of Calico.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Installation {
    /// The IPAM configuration; `None` if it is unknown.
    pub config: Option<Config>,
    /// Whether Calico was installed as Canal.
    pub is_canal: bool,
    /// Whether Calico routes the addresses of pods with BGP.
    pub uses_bgp: bool,
    /// Whether nothing says how Calico was installed, as after the loss of its ClusterInformation.
    pub is_type_unknown: bool,
    /// Whether a node that finds no unclaimed block takes over an empty one.
    pub takes_over: bool,
    /// The pools that need tunnels; `None` if they are unknown.
    pub tunnel_pools: Option<TunnelPools>,
    /// What else shows who assigns the addresses of pods.
    pub hints: AssignerHints,
    /// Whether new pods need both IP families, whatever the running pods have.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub requires_dual_stack: bool,
    /// The one IP family that new pods request, even if the running pods have both.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub only_family: Option<Family>,
    /// Whether Calico is too old for the cooldown, so that its plugin frees no cooling address.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub lacks_cooldown: bool,
}

/// Names of the pools by their encapsulation.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TunnelPools {
    /// Pools with IP in IP.
    pub ipip: BTreeSet<String>,
    /// Pools with VXLAN.
    pub vxlan: BTreeSet<String>,
}

impl TunnelPools {
    /// Returns those of the enabled `pools` from which calico-node takes the address of a tunnel;
    /// none if the node does not need the tunnel. `tunnel` is an index into [`TUNNEL_TYPES`], and
    /// `wireguard` says whether the node runs WireGuard for IPv4, and for IPv6.
    pub fn of_node<'a>(
        &self,
        tunnel: usize,
        pools: impl IntoIterator<Item = &'a Enabled>,
        labels: &Labels,
        wireguard: [bool; 2],
    ) -> Vec<IpNet> {
        let Some(&Tunnel { mode, family }) = TUNNELS.get(tunnel) else {
            return Vec::new();
        };
        let [v4, v6] = wireguard;
        let wireguard = PerFamily { v4, v6 };
        let needs = |pool: &&Enabled| match mode {
            Mode::Ipip => self.ipip.contains(&pool.name),
            Mode::Vxlan => self.vxlan.contains(&pool.name),
            Mode::Wireguard => wireguard[family],
        };
        let pools = pools.into_iter().filter(|p| Family::of(p.cidr) == family);
        let pools = pools.filter(needs).filter(|pool| !deselects(pool, labels));
        pools.map(|pool| pool.cidr).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Ipip,
    Vxlan,
    Wireguard,
}

#[derive(Clone, Copy)]
struct Tunnel {
    mode: Mode,
    family: Family,
}

/// Mode and family of each of the [`TUNNEL_TYPES`].
const TUNNELS: [Tunnel; 5] = [
    Tunnel {
        mode: Mode::Ipip,
        family: Family::V4,
    },
    Tunnel {
        mode: Mode::Vxlan,
        family: Family::V4,
    },
    Tunnel {
        mode: Mode::Vxlan,
        family: Family::V6,
    },
    Tunnel {
        mode: Mode::Wireguard,
        family: Family::V4,
    },
    Tunnel {
        mode: Mode::Wireguard,
        family: Family::V6,
    },
];

/// Returns the tunnels for which any node reports an address, as indices into [`TUNNEL_TYPES`].
fn reported_tunnels(cluster: &Inventory) -> BTreeSet<usize> {
    let nodes = cluster.live_nodes().filter_map(|id| cluster.node_facts(id));
    let tunnels = nodes.flat_map(|facts| &facts.tunnels);
    tunnels.map(|address| address.tunnel.into()).collect()
}

/// Returns whether any node has a tunnel that carries the traffic of Calico's pools. Its address must
/// be allocated: with host-local, Calico annotates each node with one from its pod CIDR.
pub(super) fn has_overlay(cluster: &Inventory) -> bool {
    let nodes = cluster.live_nodes().filter_map(|id| cluster.node_facts(id));
    nodes.flat_map(|facts| &facts.tunnels).any(|address| {
        let tunnel = TUNNELS.get(usize::from(address.tunnel));
        tunnel.is_some_and(|t| t.mode != Mode::Wireguard)
            && cluster.allocations_at(address.ip).next().is_some()
    })
}

/// Returns the nodes that are not ready, by each of their own addresses.
fn unready_by_address(cluster: &Inventory) -> BTreeMap<IpAddr, Vec<NodeId>> {
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for id in cluster.live_nodes() {
        if let Some(facts) = cluster.node_facts(id)
            && facts.host.is_not_ready
        {
            for ip in &facts.host.addresses {
                nodes.entry(*ip).or_default().push(id);
            }
        }
    }
    nodes
}

/// Returns the findings about the addresses that nodes need.
pub(super) fn node_findings(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
    installation: &Installation,
    now: Time,
) -> Vec<AnyFinding> {
    let Some(capacity) = snapshot.capacity() else {
        return Vec::new();
    };
    let capacity = capacity.for_any_namespace();
    let mut check = NodeCheck {
        cluster,
        installation,
        capacity: capacity
            .with_config(installation.config.clone().unwrap_or_default())
            .accepting_limit_without_strict_affinity()
            .with_take_over(installation.takes_over)
            .freeing_cooled(!installation.lacks_cooldown),
        pools: PerFamily {
            v4: enabled(&snapshot.pools, Family::V4),
            v6: enabled(&snapshot.pools, Family::V6),
        },
        reported_tunnels: reported_tunnels(cluster),
        unready: unready_by_address(cluster),
        now,
        findings: Vec::new(),
    };
    let families = usual_families(cluster, scope, &check.pools);
    for id in cluster.live_nodes().filter(|id| !scope.is_left_out(*id)) {
        let Some(facts) = cluster.node_facts(id) else {
            continue;
        };
        let name = cluster.node_text(id);
        let labels = facts.host.labels();
        let node = Node {
            id,
            name,
            facts,
            labels,
        };
        if scope.of_cluster().is_none() && !snapshot.pools.is_empty() {
            for family in &families {
                check.check_next_pod(&node, *family);
            }
        }
        // A Windows node takes its tunnel address from the addresses that it keeps in its block.
        if let Some(modes) = &installation.tunnel_pools
            && !facts.host.windows
            && !facts.unclear
        {
            for tunnel in 0..TUNNELS.len() {
                check.check_tunnel(&node, tunnel, modes);
            }
        }
    }
    check.findings
}

struct Node<'a> {
    id: NodeId,
    name: &'a str,
    facts: &'a NodeFacts,
    labels: Labels,
}

struct NodeCheck<'a> {
    cluster: &'a Inventory,
    installation: &'a Installation,
    capacity: Capacity,
    /// Enabled pools.
    pools: PerFamily<Vec<Enabled>>,
    reported_tunnels: BTreeSet<usize>,
    unready: BTreeMap<IpAddr, Vec<NodeId>>,
    now: Time,
    findings: Vec<AnyFinding>,
}

impl NodeCheck<'_> {
    fn add(&mut self, kind: AnyFindingKind, node: &Node<'_>, family: Family, message: String) {
        self.findings.push(AnyFinding {
            family: Some(family),
            ..node_finding(kind, node.name, message)
        });
    }

    fn room(&mut self, node: &Node<'_>, request: &AutoAssign, family: Family) -> Room {
        let labels = node.labels.clone();
        self.capacity.room(request, family, labels, 1, self.now)
    }

    /// Returns a shortage as text, with an empty block that this Calico does not take over.
    fn describe_shortage(
        &mut self,
        node: &Node<'_>,
        request: &AutoAssign,
        family: Family,
        why: &Shortage,
    ) -> String {
        let labels = node.labels.clone();
        match self
            .capacity
            .withheld(request, family, labels, 1, self.now)
            .first()
        {
            Some(block) => {
                format!("{why}, and this Calico version cannot reclaim the empty block {block}")
            }
            None => why.to_string(),
        }
    }

    /// Checks that the next pod on a node gets an address of a family.
    fn check_next_pod(&mut self, node: &Node<'_>, family: Family) {
        // An unknown configuration may have strict affinity.
        let windows = node.facts.host.windows && self.installation.config.is_some();
        let request = pod_request(node.name, windows);
        let room = self.room(node, &request, family);
        match room.shortage {
            None if !room.has_free && room.claimable.is_empty() => {
                self.check_borrowed(node, family)
            }
            None => {}
            Some(Shortage::Refused(Error::StrictAffinityRequired)) => {
                let message =
                    "runs Windows, and cannot get addresses because strictAffinity is false";
                self.add(
                    Basic(FindingKind::StrictAffinityRequired),
                    node,
                    family,
                    message.into(),
                );
            }
            // These are not the fault of the node, and are reported once.
            Some(Shortage::Refused(
                Error::InvalidConfig(_) | Error::Pool(PoolError::BadSelector(..)),
            )) => {}
            Some(Shortage::Refused(Error::Pool(_))) if self.has_pods_in_pools(node, family) => {}
            Some(why) => {
                let why = self.describe_shortage(node, &request, family, &why);
                let message = format!(
                    "cannot assign an IPv{} address to a new pod ({why})",
                    family.number()
                );
                self.add(Basic(FindingKind::NodeWithoutRoom), node, family, message);
            }
        }
    }

    /// Reports the borrowed addresses of a node whose next pod would borrow one, too.
    fn check_borrowed(&mut self, node: &Node<'_>, family: Family) {
        let slots = self.cluster.allocations_of(node.id);
        let borrowed = slots.filter(|(_, block, slot)| {
            is_workload(slot.class())
                && Family::of(block.cidr) == family
                && block.owner != BlockOwner::Host(node.id)
        });
        if let count @ 1.. = borrowed.count() {
            let message = format!(
                "cannot claim a new IPv{} block, so its pods use {}",
                family.number(),
                quantity(count, "borrowed address", "borrowed addresses")
            );
            self.add(AnyFindingKind::NodeBorrows, node, family, message);
        }
    }

    /// Returns whether pods on a node that no pool selects have addresses of an enabled pool. They
    /// probably name the pool in an annotation, and need no other.
    fn has_pods_in_pools(&self, node: &Node<'_>, family: Family) -> bool {
        let slots = self.cluster.allocations_of(node.id);
        let mut blocks = slots.filter(|(_, _, slot)| is_workload(slot.class()));
        blocks.any(|(_, block, _)| {
            let mut pools = self.pools[family].iter();
            pools.any(|pool| pool.cidr.contains(&block.cidr))
        })
    }

    /// Returns the pools from which calico-node takes the address of a tunnel; none if the node
    /// does not need the tunnel.
    fn tunnel_pools(&self, node: &Node<'_>, tunnel: usize, modes: &TunnelPools) -> Vec<IpNet> {
        let pools = self.pools.v4.iter().chain(&self.pools.v6);
        modes.of_node(tunnel, pools, &node.labels, node.facts.host.wireguard)
    }

    /// Checks that a node has or can get the address of a tunnel that it needs, and has none of a
    /// tunnel that it does not need.
    fn check_tunnel(&mut self, node: &Node<'_>, tunnel: usize, modes: &TunnelPools) {
        let cluster = self.cluster;
        let Tunnel { mode, family } = TUNNELS[tunnel];
        let mut reported = node.facts.tunnels.iter();
        let is_reported = reported.any(|t| usize::from(t.tunnel) == tunnel);
        let pools = self.tunnel_pools(node, tunnel, modes);
        // A node may go on reporting an address after all pools have changed to the other mode.
        let is_replaced = match mode {
            Mode::Ipip => modes.ipip.is_empty() && !modes.vxlan.is_empty(),
            Mode::Vxlan => modes.vxlan.is_empty() && !modes.ipip.is_empty(),
            Mode::Wireguard => false,
        };
        if is_reported && !is_replaced {
            return;
        }
        let slots = cluster.allocations_of(node.id);
        let slots = slots.filter(|(_, _, slot)| slot.tunnel() == Some(tunnel));
        let allocated: Vec<IpAddr> = slots.map(|(_, block, slot)| block.ip(slot)).collect();
        let name = node.name;
        let kind = TUNNEL_TYPES[tunnel];
        if pools.is_empty() {
            let message = format!("allocated to node {name} as {kind}, which it no longer needs");
            let unused = |ip| Finding::of_address(FindingKind::TunnelUnused, ip, message.clone());
            self.findings
                .extend(allocated.into_iter().map(unused).map(AnyFinding::from));
        } else {
            let request = AutoAssign::new(name, Use::Tunnel).pools(family, &pools);
            match self.room(node, &request, family).shortage {
                // A node takes no tunnel address if no pool allows that use.
                Some(Shortage::Refused(Error::InvalidConfig(_) | Error::Pool(_))) => {}
                None => self.check_missing_tunnel(node, tunnel),
                // The node gets room by releasing its earlier address.
                Some(_) if !allocated.is_empty() => self.check_missing_tunnel(node, tunnel),
                Some(why) => {
                    let why = self.describe_shortage(node, &request, family, &why);
                    let message = format!("cannot get its {kind} ({why})");
                    let asked = self.pools[family]
                        .iter()
                        .filter(|pool| pools.contains(&pool.cidr) && pool.pool.allows(Use::Tunnel));
                    self.findings.push(AnyFinding {
                        family: Some(family),
                        pools: asked.map(|pool| pool.name.clone()).collect(),
                        ..node_finding(Basic(FindingKind::TunnelWithoutRoom), name, message)
                    });
                }
            }
        }
    }

    /// Reports a node that has not taken the address of a tunnel. Settings of Felix, which are not
    /// read, can make that address needless, so another node must have one.
    fn check_missing_tunnel(&mut self, node: &Node<'_>, tunnel: usize) {
        let host = &node.facts.host;
        let is_expected = self.reported_tunnels.contains(&tunnel) && !node.facts.migrating;
        if !is_expected || host.is_not_ready || !has_joined(host, self.now) {
            return;
        }
        let twins = host.addresses.iter().filter_map(|ip| self.unready.get(ip));
        let twins = twins.flatten().map(|id| self.cluster.node_text(*id).into());
        let twins = Vec::from_iter(BTreeSet::<String>::from_iter(twins));
        let kind = TUNNEL_TYPES[tunnel];
        let mut message = format!("is missing its {kind}, although a free address is available");
        if !twins.is_empty() {
            message += &format!(
                ". The calico-node pod cannot start because the node has the same IP address as \
                 node {}, which is not ready",
                join_first_names(&twins)
            );
        }
        let mut finding = node_finding(AnyFindingKind::TunnelMissing, node.name, message);
        finding.nodes = twins;
        self.findings.push(finding);
    }
}
