//! Which addresses the pods of each node need. The CNI configuration decides that, and is a file on
//! each node, so it is inferred from the pods.
//!
//! If the pods of a node use a pool that selects no node, either they have requested the pool by
//! name, or its selector is wrong and new pods get no address. The selector counts as wrong unless
//! the pool is `Manual`, has the selector `!all()`, or is known to be requested. A caller that cannot
//! see all requests, such as the operator, also needs a stuck pod as evidence.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeId, OwnerClass, PodFacts, UnixSeconds};
use ipnet::IpNet;

use super::by_name::serves_only_by_name;
use super::{NodeRoom, Survey, pod_request};
use crate::Error;
use crate::audit::IpamScope;
use crate::audit::scope::{bypasses_ipam, primary};
use crate::clock::Time;
use crate::model::PoolKind;
use crate::per_family::PerFamily;
use crate::pools::{Enabled, Family, PoolError, Use, deselects, enabled, why_not_for_node};
use crate::selector::Labels;
use crate::store::Row;

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];
/// The kubelet's default limit, assumed to be free on a node that reports none.
const DEFAULT_MAX_PODS: u32 = 110;

/// What a namespace asks for its pods. The default stands for a namespace without labels and
/// annotations.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NamespaceRequest {
    /// Name of the namespace; `None` for no particular one.
    pub name: Option<String>,
    /// Labels of the namespace.
    pub labels: Labels,
    /// The pools of IPv4, and of IPv6, that its annotations name.
    pub pools: [Vec<IpNet>; 2],
    /// Whether its annotation asks for IPv4, and for IPv6; `None` without the annotation.
    pub families: Option<[bool; 2]>,
}

/// Numbers of pods that have addresses: of any family, and of each.
#[derive(Debug, Default)]
struct AddressedPods {
    all: usize,
    by_family: PerFamily<usize>,
}

impl AddressedPods {
    fn add(&mut self, pod: &PodFacts) {
        let ips = if pod.vouches() { primary(pod) } else { &[] };
        self.all += usize::from(!ips.is_empty());
        for family in FAMILIES {
            if ips.iter().any(|ip| Family::of_ip(*ip) == family) {
                self.by_family[family] += 1;
            }
        }
    }

    /// Returns the families that most of the pods have; `None` without pods.
    fn majority_families(&self) -> Option<Vec<Family>> {
        if self.all == 0 {
            return None;
        }
        let has_majority = |family: &Family| 2 * self.by_family[*family] > self.all;
        Some(FAMILIES.into_iter().filter(has_majority).collect())
    }
}

/// Returns the families that most pods have; `None` if no pod has an address.
pub(crate) fn families_in_use(cluster: &Inventory) -> Option<Vec<Family>> {
    let mut pods = AddressedPods::default();
    for (_, pod) in cluster.live_pods() {
        pods.add(pod);
    }
    pods.majority_families()
}

/// Returns the families that most pods have: a cluster may have pools of another one. Without pods,
/// returns IPv6 if only that has pools. Returns both if the installation requires both.
pub(crate) fn usual_families(
    cluster: &Inventory,
    scope: &IpamScope,
    pools: &PerFamily<Vec<Enabled>>,
) -> Vec<Family> {
    if scope.requires_dual_stack() {
        return FAMILIES.into();
    }
    let used = families_in_use(cluster).unwrap_or_else(|| {
        if pools.v4.is_empty() && !pools.v6.is_empty() {
            vec![Family::V6]
        } else {
            vec![Family::V4]
        }
    });
    scope.still_requested(used)
}

#[derive(Debug, Default)]
struct NodePods<'a> {
    /// Pods that count towards the kubelet's limit.
    unfinished: u32,
    addressed: AddressedPods,
    /// Pods that need an address and have none.
    waiting: Vec<WaitingPod<'a>>,
}

#[derive(Debug)]
struct WaitingPod<'a> {
    namespace: &'a str,
    facts: &'a PodFacts,
}

#[derive(Debug)]
struct EnabledPool {
    pool: Enabled,
    reach: OnceCell<Reach>,
}

/// Which pods get addresses from a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The pods on the nodes that the pool selects.
    SelectedNodes,
    /// Only the pods that request the pool by name.
    OnRequest,
    /// The pool selects no node, and no pod seems to request it.
    Nobody,
}

/// The families and pools that the pods of each node use.
#[derive(Debug)]
pub struct Demand<'a> {
    cluster: &'a Inventory,
    scope: &'a IpamScope,
    pools: Vec<EnabledPool>,
    families: Vec<Family>,
    /// By the id of the node.
    nodes: Vec<NodePods<'a>>,
    /// The different sets of labels that nodes have.
    node_labels: OnceCell<BTreeSet<Labels>>,
}

impl<'a> Demand<'a> {
    /// Reads the pods of a cluster.
    pub fn of(cluster: &'a Inventory, scope: &'a IpamScope, pools: &[Row<PoolKind>]) -> Self {
        let mut nodes = Vec::<NodePods<'a>>::new();
        for (id, pod) in cluster.live_pods() {
            let Some(node) = pod.node else {
                continue;
            };
            if pod.finished.is_some() {
                continue;
            }
            let at = node.0 as usize;
            nodes.resize_with(nodes.len().max(at + 1), NodePods::default);
            let pods = &mut nodes[at];
            pods.unfinished += 1;
            pods.addressed.add(pod);
            if pod.vouches() && pod.ips.is_empty() && !bypasses_ipam(pod) {
                let (namespace, _) = cluster.pod_name(id);
                pods.waiting.push(WaitingPod {
                    namespace,
                    facts: pod,
                });
            }
        }
        let pools = PerFamily {
            v4: enabled(pools, Family::V4),
            v6: enabled(pools, Family::V6),
        };
        let families = usual_families(cluster, scope, &pools);
        let pools = pools
            .v4
            .into_iter()
            .chain(pools.v6)
            .map(|pool| EnabledPool {
                pool,
                reach: OnceCell::new(),
            })
            .collect();
        Self {
            cluster,
            scope,
            pools,
            families,
            nodes,
            node_labels: OnceCell::new(),
        }
    }

    fn pods_on(&self, node: NodeId) -> Option<&NodePods<'a>> {
        self.nodes.get(node.0 as usize)
    }

    /// Returns the families that most pods of the cluster have.
    pub fn families(&self) -> &[Family] {
        &self.families
    }

    /// Returns the number of pods that count towards the limit of a node's kubelet.
    pub fn pods(&self, node: NodeId) -> u32 {
        self.pods_on(node).map_or(0, |pods| pods.unfinished)
    }

    /// Returns whether the addresses of a node end before its kubelet accepts no more pods.
    pub fn runs_out(&self, node: NodeId, room: &NodeRoom) -> bool {
        room.total() < self.addresses_needed(node)
    }

    /// Returns whether a node that cannot borrow must claim a block to serve `pods` further pods, or
    /// as many of them as its kubelet accepts.
    pub fn needs_block(&self, node: NodeId, room: &NodeRoom, pods: u128) -> bool {
        !room.may_borrow && room.new_blocks > 0 && room.own < pods.min(self.addresses_needed(node))
    }

    /// Returns how many more addresses the pods of a node can need. Pods that wait for an address
    /// have their place already.
    fn addresses_needed(&self, node: NodeId) -> u128 {
        let most = self.cluster.node_facts(node).and_then(|f| f.host.max_pods);
        let places = most.map_or(DEFAULT_MAX_PODS, |most| {
            most.saturating_sub(self.pods(node))
        });
        let waiting = self.pods_on(node).map_or(0, |pods| pods.waiting.len());
        u128::from(places) + waiting as u128
    }

    /// Returns the room of a node for each family that one of its pods has, or without pods for the
    /// usual ones. Returns none for a node whose addresses another IPAM assigns, and leaves out a
    /// family if no pool serves the node and no pod there needs one.
    pub fn rooms(
        &self,
        survey: &mut Survey,
        node: NodeId,
        namespace: &NamespaceRequest,
    ) -> Vec<(Family, NodeRoom)> {
        if self.scope.of_node(node).is_some() {
            return Vec::new();
        }
        let mut rooms = Vec::new();
        for family in FAMILIES {
            if self.needs_family(node, family, namespace)
                && let Some(room) = self.room(survey, node, family, namespace)
            {
                rooms.push((family, room));
            }
        }
        rooms
    }

    /// Returns whether pods need a family. The annotation of the namespace decides that, or else
    /// the installation, or else the pods on the node, or else those of the cluster.
    fn needs_family(&self, node: NodeId, family: Family, namespace: &NamespaceRequest) -> bool {
        if let Some([v4, v6]) = namespace.families {
            return PerFamily { v4, v6 }[family];
        }
        match self.pods_on(node) {
            _ if self.scope.requires_dual_stack() => true,
            _ if self
                .scope
                .only_family()
                .is_some_and(|only| self.families == [only]) =>
            {
                self.families == [family]
            }
            Some(pods) if pods.addressed.all > 0 => pods.addressed.by_family[family] > 0,
            _ => self.families.contains(&family),
        }
    }

    fn room(
        &self,
        survey: &mut Survey,
        node: NodeId,
        family: Family,
        namespace: &NamespaceRequest,
    ) -> Option<NodeRoom> {
        let host = &self.cluster.node_facts(node)?.host;
        let [v4, v6] = &namespace.pools;
        let named = PerFamily { v4, v6 }[family];
        let request = pod_request(self.cluster.node_text(node), host.windows)
            .namespace(namespace.labels.clone())
            .pools(family, named);
        let room = survey.node(&request, family, host.labels());
        let has_no_pool = matches!(
            room.refusal,
            Some(Error::Pool(
                PoolError::NoneForNode(_) | PoolError::NoQualifiedPool(_)
            ))
        );
        if !has_no_pool || !named.is_empty() {
            return Some(room);
        }
        let name = namespace.name.as_deref();
        let labels = host.labels();
        let used = self.blocks_used(node, family, name);
        let requested = self.requested_pools(&used, name, &labels, survey.now());
        if !requested.is_empty() {
            return Some(survey.node(&request.pools(family, &requested), family, labels));
        }
        let needs_pool = !used.is_empty()
            || self.has_stuck_pod(node, name, survey.now())
            || self.scope.requires_dual_stack() && self.serves_pods(node, &labels);
        needs_pool.then_some(room)
    }

    /// Returns whether pods with addresses run on a node, or a pool of any family is meant for them.
    fn serves_pods(&self, node: NodeId, labels: &Labels) -> bool {
        let is_for_node = |EnabledPool { pool, .. }: &EnabledPool| {
            pool.pool.allows(Use::Workload) && why_not_for_node(pool, labels).is_none()
        };
        self.pods_on(node)
            .is_some_and(|pods| pods.addressed.all > 0)
            || self.pools.iter().any(is_for_node)
    }

    /// Returns the pools that pods must have asked for, to have addresses in `blocks`. Returns none
    /// if some of the pods depend on a pool that no longer serves anybody.
    fn requested_pools<'p>(
        &'p self,
        blocks: &[IpNet],
        namespace: Option<&str>,
        labels: &Labels,
        now: Time,
    ) -> Vec<IpNet> {
        let is_used = |pool: &Enabled| blocks.iter().any(|block| pool.cidr.contains(block));
        // A pool that was added for the same namespaces serves them before it has a block.
        let kind =
            |pool: &'p Enabled| (Family::of(pool.cidr), pool.pool.namespace_selector.as_str());
        let used = self
            .pools
            .iter()
            .map(|known| &known.pool)
            .filter(|pool| is_used(pool));
        let used_kinds = BTreeSet::from_iter(used.map(kind));
        let mut requested = Vec::new();
        for EnabledPool { pool, reach } in &self.pools {
            // Without a namespace, those that a pool selects count like those that name it.
            let serves_some_namespace = namespace.is_none()
                && !pool.pool.namespace_selector.is_empty()
                && !deselects(pool, labels);
            let is_requested = if is_used(pool) {
                match reach.get_or_init(|| self.reach(pool, now)) {
                    Reach::SelectedNodes => serves_some_namespace,
                    Reach::OnRequest => true,
                    Reach::Nobody => return Vec::new(),
                }
            } else {
                serves_some_namespace && !pool.pool.manual && used_kinds.contains(&kind(pool))
            };
            if is_requested {
                requested.push(pool.cidr);
            }
        }
        requested
    }

    /// Returns the blocks in which the pods and VMs of a node have addresses.
    fn blocks_used(&self, node: NodeId, family: Family, namespace: Option<&str>) -> Vec<IpNet> {
        let cluster = self.cluster;
        let slots = cluster.allocations_of(node).filter(|(_, block, slot)| {
            let (owner_namespace, _) = match slot.class() {
                OwnerClass::Pod(pod) => cluster.pod_name(pod),
                OwnerClass::Vm(Some(vm)) => cluster.vm_name(vm),
                _ => return false,
            };
            Family::of(block.cidr) == family && namespace.is_none_or(|name| name == owner_namespace)
        });
        let mut blocks: Vec<IpNet> = slots.map(|(_, block, _)| block.cidr).collect();
        blocks.dedup();
        blocks
    }

    fn reach(&self, pool: &Enabled, now: Time) -> Reach {
        let requested = &self.scope.requested_pools;
        if serves_only_by_name(&pool.pool) {
            Reach::OnRequest
        } else if self.selects_a_node(pool) {
            Reach::SelectedNodes
        } else if requested.contains(pool) {
            Reach::OnRequest
        } else if requested.is_complete || self.has_stopped_serving(pool, now) {
            Reach::Nobody
        } else {
            Reach::OnRequest
        }
    }

    /// Returns whether a pod is stuck on a node that uses a pool, and the pool has assigned no address
    /// since that pod was created.
    fn has_stopped_serving(&self, pool: &Enabled, now: Time) -> bool {
        let mut nodes = BTreeSet::new();
        let mut last_assigned = None;
        for (_, block) in self.cluster.blocks() {
            if pool.cidr.contains(&block.cidr) {
                for slot in &block.slots {
                    nodes.extend(slot.node());
                    last_assigned = last_assigned.max(slot.recorded().and_then(UnixSeconds::of));
                }
            }
        }
        nodes
            .into_iter()
            .filter_map(|node| self.pods_on(node))
            .flat_map(|pods| &pods.waiting)
            .any(|pod| !pod.facts.is_young(now) && pod.facts.created >= last_assigned)
    }

    fn selects_a_node(&self, pool: &Enabled) -> bool {
        let all_labels = self.node_labels.get_or_init(|| {
            let nodes = self.cluster.live_nodes();
            let nodes = nodes.filter_map(|node| self.cluster.node_facts(node));
            nodes.map(|facts| facts.host.labels()).collect()
        });
        all_labels.iter().any(|labels| !deselects(pool, labels))
    }

    fn has_stuck_pod(&self, node: NodeId, namespace: Option<&str>, now: Time) -> bool {
        let Some(pods) = self.pods_on(node) else {
            return false;
        };
        pods.waiting.iter().any(|pod| {
            namespace.is_none_or(|name| name == pod.namespace) && !pod.facts.is_young(now)
        })
    }
}
