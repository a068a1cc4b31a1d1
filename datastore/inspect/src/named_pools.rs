//! The room of namespaces that name their pools in an annotation. Their pods use no other pool, so
//! the room of a node says nothing about them.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, IpamScope, ObjectName};
use ipam::capacity::by_name::RequestedPools;
use ipam::capacity::{Demand, NodeRoom, Survey, pod_request};
use ipam::model::PoolKind;
use ipam::pools::Family;
use ipam::selector::Labels;
use ipam::{IpNet, Row, StoreError};
use ipam_accounting::Inventory;
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::plural::quantity;
use ipam_client::item::Item;
use ipam_client::object::{Content, Shape};
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::networks::{ATTACHMENT, CalicoConfig, networks_in_files};
use ipam_objects::requests::{
    POOLS, PodRequest, PodRequests, Requester, add_requester, restrict_requests,
};
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;

/// The namespaces whose annotations name pools.
#[derive(Clone, Debug, Default)]
pub struct NamedPools {
    namings: Vec<Naming>,
    /// The labels of all namespaces, by which pools select them. [`Self::of`] leaves them out.
    pub namespace_labels: Vec<Labels>,
}

/// The pools of one family that a namespace names.
#[derive(Clone, Debug)]
struct Naming {
    namespace: String,
    family: Family,
    /// Names or CIDRs.
    pools: Vec<String>,
    /// Whether the namespace asks for the family; `None` leaves that to the CNI configuration.
    is_wanted: Option<bool>,
}

/// The addresses of one family that the next pods of a namespace would get.
#[derive(Clone, Debug)]
pub struct NamespaceRoom {
    /// Name of the namespace.
    pub namespace: String,
    /// The family.
    pub family: Family,
    /// The pools that it names; those that exist by their names, also if it gives their CIDRs.
    pub pools: Vec<String>,
    /// The room on the tightest node that has pods of the namespace, or else on any node. The error
    /// is a named pool that does not exist.
    pub room: Result<NodeRoom, String>,
    /// The nodes on which its next pod gets no address, sorted. Nodes without its pods count only
    /// if it has none: it may be confined to some nodes.
    pub full_nodes: Vec<String>,
    /// If there are such nodes, a clause about other namespaces that use its pools.
    pub other_users: Option<String>,
}

impl NamespaceRoom {
    /// Returns how many more pods get an address.
    pub fn total(&self) -> u128 {
        self.room.as_ref().map_or(0, NodeRoom::total)
    }

    /// Returns a clause that explains the limit.
    pub fn reason(&self) -> String {
        match &self.room {
            Ok(room) => room.reason(),
            Err(pool) => format!("pool {pool} does not exist"),
        }
    }

    /// Returns the finding of a namespace whose next pod gets no address.
    pub fn into_finding(self) -> Option<AnyFinding> {
        let nodes = match self.full_nodes.as_slice() {
            [] => return None,
            [node] => format!("node {node}"),
            nodes => quantity(nodes.len(), "node", "nodes"),
        };
        let noun = if self.pools.len() == 1 {
            "pool"
        } else {
            "pools"
        };
        let mut message = format!(
            "specifies the {noun} {}, and its next pod cannot get an IPv{} address on {nodes}: {}",
            self.pools.join(", "),
            self.family.number(),
            self.reason()
        );
        if let Some(others) = &self.other_users {
            message += &format!("; {others}");
        }
        let object = ObjectName {
            kind: "Namespace".into(),
            name: self.namespace,
        };
        let mut finding = AnyFinding::new(AnyFindingKind::NamespaceWithoutRoom, object, message);
        finding.family = Some(self.family);
        finding.pools = self.pools;
        finding.nodes = self.full_nodes;
        Some(finding)
    }
}

impl NamedPools {
    /// Picks the namespaces that name pools. One whose annotations are invalid names none.
    pub fn of(requests: &PodRequests) -> Self {
        let mut all = Vec::new();
        for namespace in requests.namespaces().keys() {
            let Ok(PodRequest::Any { pools, families }) = requests.of(namespace, "") else {
                continue;
            };
            for (at, family) in [Family::V4, Family::V6].into_iter().enumerate() {
                if !pools[at].is_empty() {
                    all.push(Naming {
                        namespace: namespace.clone(),
                        family,
                        pools: pools[at].clone(),
                        is_wanted: families.map(|families| families[at]),
                    });
                }
            }
        }
        Self {
            namings: all,
            namespace_labels: Vec::new(),
        }
    }

    /// Lists the namespaces of a cluster.
    ///
    /// # Errors
    /// They cannot be listed.
    pub async fn read(store: &KubeStore, calico: &Capabilities) -> Result<Self, StoreError> {
        let mut requests = PodRequests::default();
        let namespace_labels = read_namespaces(store, calico, &mut requests).await?;
        Ok(Self {
            namespace_labels,
            ..Self::of(&requests)
        })
    }

    /// Returns the pools that the namespaces request. Pods and CNI configurations may request others.
    pub fn requested(&self) -> RequestedPools {
        let mut requested = RequestedPools::default();
        for naming in &self.namings {
            requested.add(&naming.pools);
        }
        requested
    }

    /// Returns whether no namespace names a pool.
    pub fn is_empty(&self) -> bool {
        self.namings.is_empty()
    }

    /// Counts the room of each namespace. One without pods is left out if its request is refused:
    /// it may only be waiting for its deletion.
    pub fn rooms(
        &self,
        survey: &mut Survey,
        cache: &Inventory,
        scope: &IpamScope,
        pools: &[Row<PoolKind>],
    ) -> Vec<NamespaceRoom> {
        if self.is_empty() {
            return Vec::new();
        }
        let demand = Demand::of(cache, scope, pools);
        let is_served =
            |node: &NodeId| scope.of_node(*node).is_none() && cache.node_facts(*node).is_some();
        let mut homes = BTreeMap::<&str, BTreeSet<NodeId>>::new();
        for (pod, facts) in cache.live_pods().filter(|(_, facts)| facts.vouches()) {
            let (namespace, _) = cache.pod_name(pod);
            let nodes = homes.entry(namespace).or_default();
            nodes.extend(facts.node.filter(is_served));
        }
        let mut counter = Counter {
            survey,
            cache,
            pools,
            nodes: cache.live_nodes().filter(is_served).collect(),
            known: BTreeMap::new(),
        };
        let no_nodes = BTreeSet::new();
        let mut rooms = Vec::new();
        for naming in &self.namings {
            let is_usual = demand.families().contains(&naming.family);
            if naming.is_wanted.unwrap_or(is_usual) {
                let homes = homes.get(naming.namespace.as_str()).unwrap_or(&no_nodes);
                rooms.extend(counter.namespace(naming, homes));
            }
        }
        add_other_users(&mut rooms, cache);
        rooms
    }
}

/// Returns the pools that namespaces, pods and CNI configurations request.
pub fn requested_pools(requests: &PodRequests, calico: &Capabilities) -> RequestedPools {
    let mut requested = NamedPools::of(requests).requested();
    let mut has_namespaces = true;
    for (group, _) in requests.groups() {
        has_namespaces &= requests.namespaces().contains_key(&group.namespace);
        for key in POOLS {
            requested.add(&group.annotations.list(key));
        }
    }
    let networks = networks_in_files(requests);
    let default_network = networks.calico_config(calico);
    for config in &networks.configs {
        if config.kind == ATTACHMENT || default_network == CalicoConfig::InUse(config) {
            requested.add(config.pools.as_deref().unwrap_or_default());
        }
    }
    requested.is_complete = has_namespaces && default_network != CalicoConfig::Unread;
    requested
}

/// Says for each namespace without room whether others have filled its pools.
fn add_other_users(rooms: &mut [NamespaceRoom], cache: &Inventory) {
    let users = PoolUsers::new(cache);
    let mut by_pools = BTreeMap::<Vec<String>, Vec<&mut NamespaceRoom>>::new();
    for room in rooms {
        by_pools.entry(room.pools.clone()).or_default().push(room);
    }
    for (pools, mut rooms) in by_pools {
        if rooms.iter().all(|room| room.full_nodes.is_empty()) {
            continue;
        }
        let own = rooms.iter().map(|room| room.namespace.as_str()).collect();
        let others = users.others(&pools, &own);
        for room in &mut rooms {
            room.other_users.clone_from(&others);
        }
    }
}

/// Numbers of addresses, by namespace.
type ByNamespace<'a> = BTreeMap<&'a str, usize>;

/// The namespaces whose pods have addresses in each pool. They are counted when first asked for.
pub struct PoolUsers<'a> {
    cache: &'a Inventory,
    by_pool: OnceCell<BTreeMap<&'a str, ByNamespace<'a>>>,
}

impl<'a> PoolUsers<'a> {
    /// Counts nothing until the first question.
    pub fn new(cache: &'a Inventory) -> Self {
        let by_pool = OnceCell::new();
        Self { cache, by_pool }
    }

    fn count(&self) -> BTreeMap<&'a str, ByNamespace<'a>> {
        let cache = self.cache;
        let mut by_pool = BTreeMap::<&str, ByNamespace<'_>>::new();
        for (_, block) in cache.blocks() {
            let counts = by_pool.entry(cache.pool_text(block.cidr)).or_default();
            for slot in &block.slots {
                if let OwnerClass::Pod(pod) = slot.class() {
                    let (namespace, _) = cache.pod_name(pod);
                    *counts.entry(namespace).or_default() += 1;
                }
            }
        }
        by_pool
    }

    /// Returns a clause about the addresses of pools that belong to other namespaces than `own`.
    /// Naming a pool does not keep others out of it, and they would fill a further pool as well.
    pub fn others(&self, pools: &[String], own: &BTreeSet<&str>) -> Option<String> {
        let by_pool = self.by_pool.get_or_init(|| self.count());
        let mut counts = ByNamespace::new();
        for pool in BTreeSet::from_iter(pools) {
            for (namespace, count) in by_pool.get(pool.as_str()).into_iter().flatten() {
                *counts.entry(namespace).or_default() += count;
            }
        }
        counts.retain(|namespace, _| !own.contains(namespace));
        let (largest, _) = counts.iter().max_by_key(|(_, count)| **count)?;
        let addresses = quantity(counts.values().sum::<usize>(), "address", "addresses");
        Some(format!(
            "other namespaces (mainly {largest}) use {addresses} there. If they can use another \
             pool, set this pool's nodeSelector to `!all()` to keep them out (in the Installation, \
             if the Tigera operator manages it)"
        ))
    }
}

/// Adds the annotations of the namespaces of a cluster to `requests`.
/// Returns the labels of each namespace.
///
/// # Errors
/// The namespaces cannot be listed.
pub async fn read_namespaces(
    store: &KubeStore,
    calico: &Capabilities,
    requests: &mut PodRequests,
) -> Result<Vec<Labels>, StoreError> {
    let mut labels = Vec::new();
    let mut take = |item: Item| {
        if let Ok(object) = item.into_object(Shape::Core)
            && let Content::Core(core) = &object.content
        {
            let (_, name) = &object.name;
            add_requester(requests, "", name, Requester::of_namespace(core));
            labels.push(core.node_labels());
        }
    };
    let (kind, path) = place(ResourceKind::Namespace, store.group());
    let reader = ObjectReader::new(store);
    reader.each_item(kind, &path, &mut take).await?;
    restrict_requests(requests, calico);
    Ok(labels)
}

/// Returns the CIDRs of the pools that an annotation gives by name or CIDR.
///
/// # Errors
/// The first entry that is neither.
pub fn cidrs_of_pools<'a>(
    pools: &[Row<PoolKind>],
    requested: &'a [String],
) -> Result<Vec<IpNet>, &'a str> {
    let cidr = |text: &'a String| {
        let pool = pools.iter().find(|row| row.key == *text);
        let named = pool.and_then(|row| row.value.cidr.clone().ok());
        named.or_else(|| text.parse().ok()).ok_or(text.as_str())
    };
    requested.iter().map(cidr).collect()
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Question {
    node: NodeId,
    is_ipv6: bool,
    cidrs: Vec<IpNet>,
}

/// Counts each node once for all namespaces that name the same pools.
struct Counter<'a> {
    survey: &'a mut Survey,
    cache: &'a Inventory,
    pools: &'a [Row<PoolKind>],
    /// All nodes whose pods get their addresses from Calico's IPAM.
    nodes: Vec<NodeId>,
    known: BTreeMap<Question, NodeRoom>,
}

impl Counter<'_> {
    /// Returns the room of a namespace whose pods are on the nodes `homes`.
    fn namespace(&mut self, naming: &Naming, homes: &BTreeSet<NodeId>) -> Option<NamespaceRoom> {
        let family = naming.family;
        let (room, full) = match cidrs_of_pools(self.pools, &naming.pools) {
            Err(_) if homes.is_empty() => return None,
            Err(pool) => (Err(pool.to_owned()), homes.iter().copied().collect()),
            Ok(cidrs) if homes.is_empty() => {
                let room = self.on_any_node(family, &cidrs)?;
                if room.refusal.is_some() {
                    return None;
                }
                let full = match room.total() {
                    0 => self.nodes.clone(),
                    _ => Vec::new(),
                };
                (Ok(room), full)
            }
            Ok(cidrs) => {
                let mut full = Vec::new();
                let mut rooms = Vec::new();
                for &node in homes {
                    let room = self.on_node(node, family, &cidrs)?;
                    if room.total() == 0 {
                        full.push(node);
                    }
                    rooms.push(room);
                }
                (Ok(rooms.into_iter().min_by_key(NodeRoom::total)?), full)
            }
        };
        let names = full.into_iter().map(|node| self.cache.node_text(node));
        let mut full_nodes: Vec<String> = names.map(Into::into).collect();
        full_nodes.sort_unstable();
        Some(NamespaceRoom {
            namespace: naming.namespace.clone(),
            family,
            pools: naming.pools.iter().map(|text| self.name(text)).collect(),
            room,
            full_nodes,
            other_users: None,
        })
    }

    /// Returns the name of a pool that is given by its name or CIDR.
    fn name(&self, text: &str) -> String {
        let cidr = text.parse::<IpNet>().ok();
        let mut pools = self.pools.iter();
        let pool = pools.find(|row| cidr.is_some() && row.value.cidr.clone().ok() == cidr);
        pool.map_or(text, |row| &row.key).into()
    }

    /// Returns the room of the first node that has any, or else of the last one.
    fn on_any_node(&mut self, family: Family, cidrs: &[IpNet]) -> Option<NodeRoom> {
        let mut last = None;
        for node in self.nodes.clone() {
            let room = self.on_node(node, family, cidrs)?;
            if room.total() > 0 {
                return Some(room);
            }
            last = Some(room);
        }
        last
    }

    fn on_node(&mut self, node: NodeId, family: Family, cidrs: &[IpNet]) -> Option<NodeRoom> {
        let host = &self.cache.node_facts(node)?.host;
        let question = Question {
            node,
            is_ipv6: family == Family::V6,
            cidrs: cidrs.to_vec(),
        };
        let room = self.known.entry(question).or_insert_with(|| {
            let request = pod_request(self.cache.node_text(node), host.windows);
            let request = request.pools(family, cidrs);
            self.survey.node(&request, family, host.labels())
        });
        Some(room.clone())
    }
}
