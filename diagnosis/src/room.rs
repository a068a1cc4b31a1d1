//! Pods, nodes and namespaces that get no address from their pools, or soon will not. All that lack
//! room in the same pools for the same reason are one problem.

mod bench;
mod remedy;
mod shortage;
mod steps;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ipam::assign::AutoAssign;
use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::capacity::{Demand, NamespaceRequest, NodeRoom, Survey, pod_request};
use ipam::pools::Family;
use ipam::selector::Labels;
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipnet::IpNet;

use self::shortage::Usage;
pub(crate) use self::shortage::{Key, Lack, Shortage};
pub(crate) use self::steps::steps_for;
pub use self::steps::{WaitingByNode, room_steps};
use crate::naming::{NamedBy, Naming, Unusable};
use crate::symptoms::add_tunnels;
use crate::{Affected, Area, Command, Facts, Forecast, Problem, Severity, Step};
use ipam_inspect::named_pools::{NamedPools, PoolUsers};

/// Room below which a node is low on it, as by default for the operator.
const LOW_ROOM: u128 = 10;
/// Maximum number of shortages whose remedies are tried. Each trial copies the blocks of its pools.
const TRIED: usize = 10;

/// What a pod asks of the pools of one family.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Need {
    pub node: NodeId,
    pub family: Family,
    /// Labels of its namespace.
    pub namespace: Labels,
    /// The pools that it names.
    pub named: Vec<IpNet>,
}

impl Need {
    fn is_windows(&self, facts: &Facts<'_>) -> bool {
        let node = facts.cache.node_facts(self.node);
        node.is_some_and(|node| node.host.windows)
    }

    /// Returns the request of the CNI plugin, without the numbers of addresses.
    pub fn request(&self, facts: &Facts<'_>) -> AutoAssign {
        pod_request(facts.cache.node_text(self.node), self.is_windows(facts))
            .namespace(self.namespace.clone())
            .pools(self.family, &self.named)
    }

    /// Returns the labels of the node.
    pub fn labels(&self, facts: &Facts<'_>) -> Labels {
        let node = facts.cache.node_facts(self.node);
        node.map(|node| node.host.labels()).unwrap_or_default()
    }
}

/// A need, and the list from which its named pools come.
#[derive(Clone, Debug)]
pub(crate) struct Wish {
    pub need: Need,
    pub naming: Option<Naming>,
    /// The named pool for which the plugin refuses the pod.
    pub unusable: Option<Unusable>,
}

impl Wish {
    pub fn new(
        facts: &Facts<'_>,
        node: NodeId,
        family: Family,
        namespace: Labels,
        naming: Option<Naming>,
    ) -> Self {
        let named = naming.as_ref().map(|naming| naming.usable(facts, family));
        let (named, unusable) = match named.unwrap_or(Ok(Vec::new())) {
            Ok(named) => (named, None),
            Err(unusable) => (Vec::new(), Some(unusable)),
        };
        let need = Need {
            node,
            family,
            namespace,
            named,
        };
        Self {
            need,
            naming,
            unusable,
        }
    }
}

/// The shortages of a cluster, while they are collected.
pub(crate) struct Shortages<'a> {
    facts: Facts<'a>,
    survey: Survey,
    pub all: BTreeMap<Key, Shortage>,
    /// By the names of the pools.
    usages: BTreeMap<Vec<String>, Usage>,
    /// Nodes that have room, but for fewer than [`LOW_ROOM`] pods.
    low: Vec<(NodeId, NodeRoom)>,
}

impl<'a> Shortages<'a> {
    /// Asks for the next pod of each node, and of each namespace that has pools of its own.
    pub fn survey(facts: &Facts<'a>, survey: Survey) -> Self {
        let mut shortages = Self {
            facts: *facts,
            survey,
            all: BTreeMap::new(),
            usages: BTreeMap::new(),
            low: Vec::new(),
        };
        let missing = facts.requests.map(|requests| requests.dump.missing);
        if !missing.is_some_and(|missing| missing.pools || missing.blocks) {
            let naming = shortages.naming_namespaces();
            shortages.survey_nodes(&naming);
            shortages.survey_namespaces(naming);
            shortages.survey_families();
        }
        shortages
    }

    fn survey_nodes(&mut self, namespaces: &[NamingNamespace]) {
        let facts = self.facts;
        let demand = Demand::of(facts.cache, facts.scope, facts.pools);
        let mut of_namespaces = self.survey_selected(&demand, namespaces);
        if facts.requests.is_some() {
            let named = namespaces.iter().flat_map(|asked| &asked.pools);
            of_namespaces.extend(named.cloned());
        }
        let of_config = [Family::V4, Family::V6].map(|f| Naming::of_cni_config(&facts, f));
        for node in facts.cache.live_nodes() {
            for (family, room) in demand.rooms(&mut self.survey, node, &NamespaceRequest::default())
            {
                let naming = of_config[usize::from(family == Family::V6)].clone();
                let wish = Wish::new(&facts, node, family, Labels::new(), naming);
                let room = match wish.naming {
                    Some(_) => self.room(&wish.need),
                    None => room,
                };
                // An unknown configuration may have the strict affinity that Windows needs.
                if facts.config.is_none() && wish.need.is_windows(&facts) {
                    continue;
                }
                // If no pool serves a plain pod, the room is a guess from the pools that are in use.
                // The namespaces know better: they may have a further pool by now.
                if room.refusal.is_none()
                    && room.pools.iter().all(|pool| of_namespaces.contains(pool))
                    && self.room(&wish.need).refusal.is_some()
                {
                    continue;
                }
                let runs_out = demand.runs_out(node, &room);
                if runs_out && (1..LOW_ROOM).contains(&room.total()) {
                    self.low.push((node, room.clone()));
                }
                let is_full = wish.unusable.is_some() || room.total() == 0 && runs_out;
                self.add_next_pod(&wish, &room, is_full);
            }
        }
    }

    /// Asks for the next pods of the namespaces that a pool selects, and returns their pools.
    fn survey_selected(
        &mut self,
        demand: &Demand<'_>,
        naming: &[NamingNamespace],
    ) -> BTreeSet<String> {
        let facts = self.facts;
        let rows = facts.pools.iter();
        let selecting = rows.filter(|row| !row.value.namespace_selector.is_empty());
        let selecting = BTreeSet::from_iter(selecting.map(|row| row.key.as_str()));
        let mut pools = BTreeSet::new();
        if selecting.is_empty() {
            return pools;
        }
        for wish in sample_wishes(&facts, naming) {
            let room = self.room(&wish.need);
            let is_selected = room.pools.iter().any(|p| selecting.contains(p.as_str()));
            if is_selected && room.refusal.is_none() {
                pools.extend(room.pools.iter().cloned());
                let is_full = room.total() == 0 && demand.runs_out(wish.need.node, &room);
                self.add_next_pod(&wish, &room, is_full);
            }
        }
        pools
    }

    fn survey_namespaces(&mut self, namespaces: Vec<NamingNamespace>) {
        let facts = self.facts;
        for asked in namespaces {
            let naming = Naming {
                by: NamedBy::Namespace(asked.namespace),
                entries: asked.pools,
            };
            let mut nodes = Vec::from_iter(
                asked
                    .full_nodes
                    .iter()
                    .filter_map(|name| facts.cache.node_id(name)),
            );
            let was_full = !nodes.is_empty();
            if !was_full {
                // Any node shows whether the pools are nearly full.
                nodes.extend(facts.cache.live_nodes().next());
            }
            let Some(&first) = nodes.first() else {
                continue;
            };
            let mut wish = Wish::new(&facts, first, asked.family, Labels::new(), Some(naming));
            for node in nodes {
                wish.need.node = node;
                let room = self.room(&wish.need);
                let is_full = was_full && (wish.unusable.is_some() || room.total() == 0);
                self.add_next_pod(&wish, &room, is_full);
            }
        }
    }

    /// Asks for the families that pods use and that had no pool in the audit. The survey of the
    /// nodes misses one whose blocks are gone as well.
    fn survey_families(&mut self) {
        let facts = self.facts;
        let findings = facts.findings.unwrap_or_default().iter();
        for finding in findings.filter(|finding| finding.kind == AnyFindingKind::NoPool) {
            let family = finding.family.unwrap_or(Family::V4);
            let nodes = facts.cache.live_nodes();
            for node in nodes.filter(|node| facts.scope.of_node(*node).is_none()) {
                let wish = Wish::new(&facts, node, family, Labels::new(), None);
                let room = self.room(&wish.need);
                let is_full = room.refusal.is_some();
                self.add_next_pod(&wish, &room, is_full);
            }
        }
    }

    /// Returns the namespaces that name pools. Without their annotations, only those are known that
    /// had no room in the last audit.
    fn naming_namespaces(&mut self) -> Vec<NamingNamespace> {
        let facts = self.facts;
        if let Some(requests) = facts.requests {
            let named = NamedPools::of(&requests.dump.requests);
            let rooms = named.rooms(&mut self.survey, facts.cache, facts.scope, facts.pools);
            let asked = rooms.into_iter().map(|room| NamingNamespace {
                namespace: room.namespace,
                family: room.family,
                pools: room.pools,
                full_nodes: room.full_nodes,
            });
            return asked.collect();
        }
        let findings = facts.findings.unwrap_or_default().iter();
        let findings = findings.filter(|f| f.kind == AnyFindingKind::NamespaceWithoutRoom);
        let asked = findings.map(|finding| NamingNamespace {
            namespace: finding.object.name.clone(),
            family: finding.family.unwrap_or(Family::V4),
            pools: finding.pools.clone(),
            full_nodes: finding.nodes.clone(),
        });
        asked.collect()
    }

    /// Returns the room for a need, before any waiting pod has got an address.
    pub fn room(&mut self, need: &Need) -> NodeRoom {
        let request = need.request(&self.facts);
        let labels = need.labels(&self.facts);
        self.survey.node(&request, need.family, labels)
    }

    fn usage(&mut self, key: &Key) -> Usage {
        let known = self.usages.entry(key.pools.clone());
        *known.or_insert_with(|| key.usage(&self.facts))
    }

    fn entry(&mut self, key: Key, room: &NodeRoom) -> &mut Shortage {
        let usage = self.usage(&key);
        let entry = self.all.entry(key);
        entry.or_insert_with(|| Shortage::new(room.clone(), usage))
    }

    /// Records that the next pod gets no address, or that its pools are nearly full.
    fn add_next_pod(&mut self, wish: &Wish, room: &NodeRoom, is_full: bool) {
        let mut key = Key::of(&self.facts, wish, room);
        if !is_full {
            key.lack = Lack::Full;
            if wish.unusable.is_some() || !self.usage(&key).is_nearly_full() {
                return;
            }
        }
        let shortage = self.entry(key, room);
        shortage.add(wish, 0, None);
        if is_full {
            shortage.full_nodes.insert(wish.need.node);
            shortage.note_room(room);
        }
    }

    /// Returns the shortage that a wish meets once the room is used up.
    pub fn key(&mut self, wish: &Wish) -> Key {
        let room = self.room(&wish.need);
        Key::of(&self.facts, wish, &room)
    }

    /// Records a waiting pod, as `namespace/name`, and returns its shortage.
    pub fn add_pod(&mut self, wish: &Wish, pod: &str, is_stuck: bool) -> Key {
        let room = self.room(&wish.need);
        let key = Key::of(&self.facts, wish, &room);
        let shortage = self.entry(key.clone(), &room);
        shortage.note_room(&room);
        shortage.add(wish, 1, pod.split_once('/').map(|(_, name)| name));
        shortage.pods.push(pod.into());
        shortage.has_stuck_pod |= is_stuck;
        key
    }

    /// Records a pod whose request is unknown, if the next pod of its node gets no address, and
    /// returns that shortage.
    pub fn add_pod_on(&mut self, node: NodeId, pod: &str) -> Option<Key> {
        let mut all = self.all.iter_mut();
        let (key, shortage) = all.find(|(_, shortage)| shortage.full_nodes.contains(&node))?;
        let least = Need {
            node,
            family: Family::V4,
            namespace: Labels::new(),
            named: Vec::new(),
        };
        let (_, count) = shortage.needs.range_mut(least..).next()?;
        *count += 1;
        shortage.pods.push(pod.into());
        shortage.has_stuck_pod = true;
        Some(key.clone())
    }

    /// Returns whether a finding about a tunnel without room has the cause of a shortage.
    pub fn has_tunnel_of(&self, finding: &AnyFinding) -> bool {
        let mut all = self.all.iter();
        all.any(|(key, shortage)| self.is_tunnel_of(key, shortage, finding))
    }

    fn is_tunnel_of(&self, key: &Key, shortage: &Shortage, finding: &AnyFinding) -> bool {
        let node = || self.facts.cache.node_id(&finding.object.name);
        finding.kind.basic() == Some(FindingKind::TunnelWithoutRoom)
            && finding.family == Some(key.family)
            && !key.pools.is_empty()
            && shortage
                .needs
                .keys()
                .next()
                .is_some_and(|need| need.named.is_empty())
            && node().is_some_and(|node| shortage.full_nodes.contains(&node))
    }

    /// Returns the problem of each shortage. Pools that are only nearly full have none if they have
    /// another one, whose remedy covers that.
    pub fn problems(&self, forecast: &Forecast<'_>) -> BTreeMap<&Key, Problem> {
        let is_acute =
            |shortage: &Shortage| !(shortage.pods.is_empty() && shortage.full_nodes.is_empty());
        let acute = self.all.iter().filter(|(_, shortage)| is_acute(shortage));
        let acute = BTreeSet::from_iter(acute.map(|(key, _)| &key.pools));
        let all = self.all.iter();
        let mut all =
            Vec::from_iter(all.filter(|(key, s)| is_acute(s) || !acute.contains(&key.pools)));
        all.sort_by_key(|(_, shortage)| Reverse(shortage.pods.len()));
        let untried = Facts {
            requests: None,
            ..self.facts
        };
        let users = PoolUsers::new(self.facts.cache);
        let findings = self.facts.findings.unwrap_or_default().iter();
        let is_of_tunnel = |f: &&AnyFinding| f.kind.basic() == Some(FindingKind::TunnelWithoutRoom);
        let of_tunnels = Vec::from_iter(findings.filter(is_of_tunnel));
        let problems = all.into_iter().enumerate().map(|(rank, (key, shortage))| {
            let facts = if rank < TRIED { &self.facts } else { &untried };
            let mut problem = shortage.problem(facts, forecast, key, &users);
            let tunnels = of_tunnels
                .iter()
                .filter(|finding| self.is_tunnel_of(key, shortage, finding));
            let nodes = BTreeSet::from_iter(tunnels.map(|finding| finding.object.name.as_str()));
            add_tunnels(&mut problem, &Vec::from_iter(nodes));
            (key, problem)
        });
        problems.collect()
    }

    /// Returns the number of nodes on which some next pod gets no address.
    pub fn full_nodes(&self) -> usize {
        let all = self.all.iter();
        let full = all.filter(|(key, shortage)| shortage.leaves_nodes_without_room(key));
        let nodes = full.flat_map(|(_, shortage)| &shortage.full_nodes);
        BTreeSet::from_iter(nodes).len()
    }

    /// Returns the problem of the nodes that are low on room in pools without a shortage.
    pub fn low_nodes(&self) -> Option<Problem> {
        let short = BTreeSet::from_iter(self.all.keys().map(|key| &key.pools));
        let low = self
            .low
            .iter()
            .filter(|(_, room)| !short.contains(&room.pools));
        let mut low = Vec::from_iter(
            low.map(|(node, room)| (room.total(), self.facts.cache.node_text(*node))),
        );
        low.sort_unstable();
        let (room, node) = low.first()?;
        let pods = quantity(room, "more pod gets", "more pods get");
        let nodes = BTreeSet::from_iter(low.iter().map(|(_, node)| node));
        let are_low = quantity(nodes.len(), "node is", "nodes are");
        let cause = format!("{are_low} low on room: only {pods} an address on {node}");
        Some(Problem {
            needs_person: false,
            affected: Affected::of(nodes),
            steps: vec![Step::run(
                "see what limits each node",
                Command::ipamctl("room"),
            )],
            ..Problem::new("low-on-room", Area::Nodes, Severity::Risk, cause)
        })
    }
}

/// A namespace that names pools of a family.
struct NamingNamespace {
    namespace: String,
    family: Family,
    pools: Vec<String>,
    full_nodes: Vec<String>,
}

/// Returns the wishes of one pod of each namespace and of each node, where no pools are named.
fn sample_wishes(facts: &Facts<'_>, naming: &[NamingNamespace]) -> Vec<Wish> {
    let Some(requests) = facts.requests else {
        return Vec::new();
    };
    let cache = facts.cache;
    let named = BTreeSet::from_iter(naming.iter().map(|n| (n.namespace.as_str(), n.family)));
    let of_config = [Family::V4, Family::V6].map(|f| Naming::of_cni_config(facts, f));
    let mut namespaces = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    let mut wishes = Vec::new();
    for (id, pod) in cache.live_pods().filter(|(_, pod)| pod.vouches()) {
        let (namespace, _) = cache.pod_name(id);
        let (Some(node), Some(labels)) = (pod.node, requests.dump.namespaces.get(namespace)) else {
            continue;
        };
        if facts.scope.of_node(node).is_some() || cache.node_facts(node).is_none() {
            continue;
        }
        for family in pod.ips.iter().copied().map(Family::of_ip) {
            if named.contains(&(namespace, family))
                || of_config[usize::from(family == Family::V6)].is_some()
            {
                continue;
            }
            let is_new_namespace = namespaces.insert((namespace, family));
            let is_new_node = nodes.insert((node, family));
            if is_new_namespace || is_new_node {
                wishes.push(Wish::new(facts, node, family, labels.clone(), None));
            }
        }
    }
    wishes
}

/// Returns the name of the pool with a CIDR, or else the CIDR.
fn pool_name(facts: &Facts<'_>, cidr: IpNet) -> String {
    let pool = facts.pools.iter().find(|row| row.value.cidr == Ok(cidr));
    pool.map_or_else(|| cidr.to_string(), |row| row.key.clone())
}
