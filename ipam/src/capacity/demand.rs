//! Which addresses the pods of each node need. The CNI configuration decides that, and is a file on
//! each node, so it is inferred from the pods.

use std::cell::OnceCell;

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeId, OwnerClass, PodFacts, UnixSeconds};
use ipnet::IpNet;

use super::{NodeRoom, Survey, pod_request};
use crate::Error;
use crate::audit::IpamScope;
use crate::audit::scope::{bypasses_ipam, primary};
use crate::clock::Time;
use crate::model::PoolKind;
use crate::pools::{Enabled, Family, PoolError, deselects, enabled};
use crate::selector::Labels;
use crate::store::Row;

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];
/// Age in seconds from which a pod without an address no longer counts as just starting.
const STARTING: u32 = 60;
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
#[derive(Clone, Copy, Debug, Default)]
struct Addressed {
    all: usize,
    with: [usize; 2],
}

impl Addressed {
    fn add(&mut self, pod: &PodFacts) {
        let ips = if pod.vouches() { primary(pod) } else { &[] };
        self.all += usize::from(!ips.is_empty());
        for (with, family) in self.with.iter_mut().zip(FAMILIES) {
            *with += usize::from(ips.iter().any(|ip| Family::of_ip(*ip) == family));
        }
    }

    /// Returns the families that most of the pods have; `None` without pods.
    fn usual(self) -> Option<Vec<Family>> {
        let most = FAMILIES.into_iter().zip(self.with);
        let most = most.filter(|(_, with)| 2 * with > self.all);
        (self.all > 0).then(|| most.map(|(family, _)| family).collect())
    }
}

/// Returns the families that most pods have: a cluster may have pools of another one. Without pods,
/// returns IPv6 if only that has pools.
pub(crate) fn usual_families(cluster: &Inventory, [v4, v6]: &[Vec<Enabled>; 2]) -> Vec<Family> {
    let mut pods = Addressed::default();
    cluster.live_pods().for_each(|(_, pod)| pods.add(pod));
    pods.usual().unwrap_or_else(|| {
        if v4.is_empty() && !v6.is_empty() {
            vec![Family::V6]
        } else {
            vec![Family::V4]
        }
    })
}

#[derive(Debug, Default)]
struct NodePods<'a> {
    /// Pods that count towards the kubelet's limit.
    unfinished: u32,
    addressed: Addressed,
    /// Pods that need an address and have none, with their namespaces.
    waiting: Vec<(&'a str, &'a PodFacts)>,
}

/// The families and pools that the pods of each node use.
#[derive(Debug)]
pub struct Demand<'a> {
    cluster: &'a Inventory,
    scope: &'a IpamScope,
    /// Enabled pools, each with whether no node gets its addresses unless a pod names the pool.
    pools: Vec<(Enabled, OnceCell<bool>)>,
    families: Vec<Family>,
    /// By the id of the node.
    nodes: Vec<NodePods<'a>>,
}

impl<'a> Demand<'a> {
    /// Reads the pods of a cluster.
    pub fn of(cluster: &'a Inventory, scope: &'a IpamScope, pools: &[Row<PoolKind>]) -> Self {
        let mut nodes = Vec::<NodePods<'a>>::new();
        for (id, pod) in cluster.live_pods() {
            let Some(node) = pod.node.filter(|_| pod.finished.is_none()) else {
                continue;
            };
            let at = node.0 as usize;
            nodes.resize_with(nodes.len().max(at + 1), NodePods::default);
            let pods = &mut nodes[at];
            pods.unfinished += 1;
            pods.addressed.add(pod);
            if pod.vouches() && pod.ips.is_empty() && !bypasses_ipam(pod) {
                pods.waiting.push((cluster.pod_name(id).0, pod));
            }
        }
        let pools = FAMILIES.map(|family| enabled(pools, family));
        Self {
            cluster,
            scope,
            families: usual_families(cluster, &pools),
            pools: Vec::from_iter(pools.into_iter().flatten().map(|p| (p, OnceCell::new()))),
            nodes,
        }
    }

    fn on(&self, node: NodeId) -> Option<&NodePods<'a>> {
        self.nodes.get(node.0 as usize)
    }

    /// Returns the families that most pods of the cluster have.
    pub fn families(&self) -> &[Family] {
        &self.families
    }

    /// Returns the number of pods that count towards the limit of a node's kubelet.
    pub fn pods(&self, node: NodeId) -> u32 {
        self.on(node).map_or(0, |pods| pods.unfinished)
    }

    /// Returns whether the addresses of a node end before its kubelet accepts no more pods.
    pub fn runs_out(&self, node: NodeId, room: &NodeRoom) -> bool {
        room.total() < self.places(node)
    }

    /// Returns whether a node that cannot borrow must claim a block to serve `pods` further pods, or
    /// as many of them as its kubelet accepts.
    pub fn needs_block(&self, node: NodeId, room: &NodeRoom, pods: u128) -> bool {
        !room.may_borrow && room.new_blocks > 0 && room.own < pods.min(self.places(node))
    }

    /// Returns how many more addresses the pods of a node can need. Pods that wait for an address
    /// have their place already.
    fn places(&self, node: NodeId) -> u128 {
        let most = self.cluster.node_facts(node).and_then(|f| f.host.max_pods);
        let places = most.map_or(DEFAULT_MAX_PODS, |most| {
            most.saturating_sub(self.pods(node))
        });
        let waiting = self.on(node).map_or(0, |pods| pods.waiting.len());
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
        let own = self.on(node).map(|pods| pods.addressed);
        let own = own.filter(|pods| pods.all > 0);
        let needed = (namespace.families)
            .or(own.map(|pods| pods.with.map(|with| with > 0)))
            .unwrap_or_else(|| FAMILIES.map(|family| self.families.contains(&family)));
        let families = FAMILIES.into_iter().zip(needed);
        let families = families.filter_map(|(family, is_needed)| is_needed.then_some(family));
        let room = |family| Some((family, self.room(survey, node, family, namespace)?));
        families.filter_map(room).collect()
    }

    fn room(
        &self,
        survey: &mut Survey,
        node: NodeId,
        family: Family,
        namespace: &NamespaceRequest,
    ) -> Option<NodeRoom> {
        let host = &self.cluster.node_facts(node)?.host;
        let named = &namespace.pools[usize::from(family == Family::V6)];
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
        // Without a namespace, those that a pool selects count like those that name it.
        let of_some_namespace = |pool: &Enabled| {
            name.is_none() && !pool.pool.namespace_selector.is_empty() && !deselects(pool, &labels)
        };
        let requested = self.pools.iter().filter(|(pool, on_request)| {
            used.iter().any(|block| pool.cidr.contains(block))
                && (of_some_namespace(pool) || *on_request.get_or_init(|| self.is_on_request(pool)))
        });
        let requested: Vec<IpNet> = requested.map(|(pool, _)| pool.cidr).collect();
        if !requested.is_empty() {
            return Some(survey.node(&request.pools(family, &requested), family, labels));
        }
        (!used.is_empty() || self.has_stuck_pod(node, name, survey.now())).then_some(room)
    }

    /// Returns the blocks in which the pods and VMs of a node have addresses.
    fn blocks_used(&self, node: NodeId, family: Family, namespace: Option<&str>) -> Vec<IpNet> {
        let cluster = self.cluster;
        let slots = cluster.allocations_of(node).filter(|(_, block, slot)| {
            let of = match slot.class() {
                OwnerClass::Pod(pod) => cluster.pod_name(pod).0,
                OwnerClass::Vm(Some(vm)) => cluster.vm_name(vm).0,
                _ => return false,
            };
            Family::of(block.cidr) == family && namespace.is_none_or(|name| name == of)
        });
        let mut blocks: Vec<IpNet> = slots.map(|(_, block, _)| block.cidr).collect();
        blocks.dedup();
        blocks
    }

    fn is_on_request(&self, pool: &Enabled) -> bool {
        let nodes = self.cluster.live_nodes();
        let mut nodes = nodes.filter_map(|node| self.cluster.node_facts(node));
        pool.pool.manual || nodes.all(|facts| deselects(pool, &facts.host.labels()))
    }

    fn has_stuck_pod(&self, node: NodeId, namespace: Option<&str>, now: Time) -> bool {
        let mut waiting = self.on(node).into_iter().flat_map(|n| &n.waiting);
        waiting.any(|(of, pod)| {
            let age = (pod.created.zip(UnixSeconds::of(now))).map(|(at, now)| now.since(at));
            namespace.is_none_or(|name| name == *of) && age.is_none_or(|age| age >= STARTING)
        })
    }
}
