//! Pods, nodes and namespaces that get no address from their pools, or soon will not. All that lack
//! room in the same pools for the same reason are one problem.

mod outcome;
mod remedy;
mod shortage;
mod tunnels;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::capacity::{Demand, NamespaceRequest, NodeRoom, Survey};
use ipam::pools::{Family, enabled};
use ipam::selector::Labels;
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_inspect::named_pools::{NamedPools, PoolUsers, cidrs_of_pools};
use ipnet::IpNet;

use self::remedy::{Claimants, DesertedBlocks, Plan};
use crate::calico_node::restart_calico;
use crate::naming::{NamedBy, Naming};
use crate::need::{Need, PodNeeds, index_of, is_configured};
use crate::placement::{FAMILIES, Host};
use crate::trial::Trial;
use crate::{
    Affected, Area, Command, Facts, Forecast, Lock, Problem, ProblemKind, Severity, Step, runbooks,
};

#[cfg(test)]
pub(crate) use self::remedy::Achievement;
pub(crate) use self::remedy::{Growth, Side, require_strict_affinity};
pub(crate) use self::shortage::{Key, Lack, Shortage, Usage};
pub(crate) use self::tunnels::WaitingTunnels;

/// Room below which a node is low on it, as by default for the operator.
const LOW_ROOM: u128 = 10;

/// The shortages of a cluster, while they are collected.
pub(crate) struct Shortages<'a> {
    facts: Facts<'a>,
    survey: Survey,
    /// The cluster as it is, from which each remedy starts.
    pub trial: Trial<'a>,
    deserted: OnceCell<DesertedBlocks>,
    pub all: BTreeMap<Key, Shortage>,
    /// By the names of the pools.
    usages: BTreeMap<Vec<String>, Usage>,
    /// Nodes that have room, but for fewer than [`LOW_ROOM`] pods.
    low: Vec<(NodeId, NodeRoom)>,
}

impl<'a> Shortages<'a> {
    /// Asks for the next pod of each node, and of each namespace that has pools of its own.
    /// Returns `None` if the facts lack the objects for that.
    pub(crate) fn survey(facts: &Facts<'a>) -> Option<Self> {
        let mut shortages = Self {
            facts: *facts,
            survey: facts.capacity?.survey(facts.observed_at()),
            trial: Trial::new(facts)?,
            deserted: OnceCell::new(),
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
        Some(shortages)
    }

    fn survey_nodes(&mut self, namespaces: &[NamingNamespace]) {
        let facts = self.facts;
        let demand = Demand::of(facts.cache, facts.scope, facts.pools);
        let mut of_namespaces = self.survey_selected(&demand, namespaces);
        if facts.requests.is_some() {
            let named = namespaces.iter().flat_map(|asked| &asked.pools);
            of_namespaces.extend(named.cloned());
        }
        let of_config = FAMILIES.map(|f| Naming::of_cni_config(&facts, f));
        for node in facts.cache.live_nodes() {
            for (family, room) in demand.rooms(&mut self.survey, node, &NamespaceRequest::default())
            {
                let naming = of_config[index_of(family)].clone();
                let mut need = Need::named_in(facts.pools, family, Labels::new(), naming);
                let room = match need.naming {
                    Some(_) => self.room(node, &need),
                    None => room,
                };
                // An unknown configuration may have the strict affinity that Windows needs.
                let is_windows = facts.cache.node_facts(node).is_some_and(|n| n.host.windows);
                if facts.config.is_none() && is_windows {
                    continue;
                }
                // If no pool serves a plain pod, the room is a guess from the pools that are in use.
                let are_pools_known = room.pools.iter().all(|pool| of_namespaces.contains(pool));
                if room.refusal.is_none()
                    && (are_pools_known || facts.requests.is_none())
                    && self.room(node, &need).refusal.is_some()
                {
                    // The namespaces know better: they may have a further pool by now.
                    if are_pools_known {
                        continue;
                    }
                    need.named = cidrs_of_pools(facts.pools, &room.pools).unwrap_or_default();
                }
                let runs_out = demand.runs_out(node, &room);
                if runs_out && (1..LOW_ROOM).contains(&room.total()) {
                    self.low.push((node, room.clone()));
                }
                let is_full = need.unusable.is_some() || room.total() == 0 && runs_out;
                self.add_next_pod(node, &need, &room, is_full);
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
        let selecting = facts
            .pools
            .iter()
            .filter(|row| !row.value.namespace_selector.is_empty());
        let selecting: BTreeSet<_> = selecting.map(|row| row.key.as_str()).collect();
        let mut pools = BTreeSet::new();
        if selecting.is_empty() {
            return pools;
        }
        for (node, need) in sample_needs(&facts, naming) {
            let room = self.room(node, &need);
            let is_selected = room.pools.iter().any(|p| selecting.contains(p.as_str()));
            if is_selected && room.refusal.is_none() {
                pools.extend(room.pools.iter().cloned());
                let is_full = room.total() == 0 && demand.runs_out(node, &room);
                self.add_next_pod(node, &need, &room, is_full);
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
            let mut nodes: Vec<_> = asked
                .full_nodes
                .iter()
                .filter_map(|name| facts.cache.node_id(name))
                .collect();
            let was_full = !nodes.is_empty();
            if !was_full {
                // Any node shows whether the pools are nearly full.
                nodes.extend(facts.cache.live_nodes().next());
            }
            let need = Need::named_in(facts.pools, asked.family, Labels::new(), Some(naming));
            for node in nodes {
                let room = self.room(node, &need);
                let is_full = was_full && (need.unusable.is_some() || room.total() == 0);
                self.add_next_pod(node, &need, &room, is_full);
            }
        }
    }

    /// Asks for the families without a pool that pods use according to the audit, or that
    /// `calico-config` assigns. The survey of the nodes knows only the families of blocks and pods.
    fn survey_families(&mut self) {
        let facts = self.facts;
        let findings = facts
            .findings
            .unwrap_or_default()
            .iter()
            .filter(|finding| finding.kind == AnyFindingKind::NoPool);
        let mut families: BTreeSet<_> = findings.map(|f| f.family.unwrap_or(Family::V4)).collect();
        for family in FAMILIES {
            if is_configured(&facts, family) && enabled(facts.pools, family).is_empty() {
                families.insert(family);
            }
        }
        for family in families {
            for node in facts
                .cache
                .live_nodes()
                .filter(|node| facts.scope.of_node(*node).is_none())
            {
                let need = Need::new(facts.pools, family, Labels::new(), &[]);
                let room = self.room(node, &need);
                let is_full = room.refusal.is_some();
                self.add_next_pod(node, &need, &room, is_full);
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
        let findings = facts
            .findings
            .unwrap_or_default()
            .iter()
            .filter(|f| f.kind == AnyFindingKind::NamespaceWithoutRoom);
        let asked = findings.map(|finding| NamingNamespace {
            namespace: finding.object.name.clone(),
            family: finding.family.unwrap_or(Family::V4),
            pools: finding.pools.clone(),
            full_nodes: finding.nodes.clone(),
        });
        asked.collect()
    }

    /// Returns the room for a need, before any waiting pod has got an address.
    pub(crate) fn room(&mut self, node: NodeId, need: &Need) -> NodeRoom {
        need.room(&mut self.survey, &Host::of(self.facts.cache, node))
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
    fn add_next_pod(&mut self, node: NodeId, need: &Need, room: &NodeRoom, is_full: bool) {
        let mut key = Key::of(&self.facts, node, need, room);
        if !is_full {
            key.lack = Lack::Full;
            if need.unusable.is_some() || !self.usage(&key).is_nearly_full() {
                return;
            }
        }
        let shortage = self.entry(key, room);
        shortage.add(need.family, node, std::slice::from_ref(need), 0, None);
        if is_full {
            shortage.full_nodes.insert(node);
            shortage.note_room(room);
        }
    }

    /// Returns the shortage that a need meets once the room is used up.
    pub(crate) fn key(&mut self, node: NodeId, need: &Need) -> Key {
        let room = self.room(node, need);
        Key::of(&self.facts, node, need, &room)
    }

    /// Records a waiting pod, as `namespace/name`, that cannot meet the need with the index `at`.
    /// Returns its shortage.
    pub(crate) fn add_pod(
        &mut self,
        node: NodeId,
        needs: &[Need],
        at: usize,
        pod: &str,
        is_stuck: bool,
    ) -> Key {
        let join = |shortage: &mut Shortage, family: Family, room: &NodeRoom| {
            shortage.note_room(room);
            shortage.add(
                family,
                node,
                needs,
                1,
                pod.split_once('/').map(|(_, name)| name),
            );
            shortage.pods.push(pod.into());
            shortage.has_stuck_pod |= is_stuck;
        };
        let room = self.room(node, &needs[at]);
        let key = Key::of(&self.facts, node, &needs[at], &room);
        join(self.entry(key.clone(), &room), key.family, &room);
        for need in needs.iter().filter(|need| need.family != key.family) {
            let room = self.room(node, need);
            let other_key = Key::of(&self.facts, node, need, &room);
            if !self.all[&key].others.contains_key(&other_key) {
                let other = self.without_pods(&other_key, &room);
                self.entry(key.clone(), &room)
                    .others
                    .insert(other_key.clone(), other);
            }
            if let Some(other) = self.entry(key.clone(), &room).others.get_mut(&other_key) {
                join(other, need.family, &room);
            }
        }
        key
    }

    /// Returns a shortage with the next pods that meet it, unless pods wait for it.
    fn without_pods(&mut self, key: &Key, room: &NodeRoom) -> Shortage {
        let known = self.all.get(key).filter(|known| known.pods.is_empty());
        known
            .cloned()
            .unwrap_or_else(|| Shortage::new(room.clone(), self.usage(key)))
    }

    /// Records a pod whose request is unknown, if the next pod of its node gets no address, and
    /// returns that shortage.
    pub(crate) fn add_pod_on(&mut self, node: NodeId, pod: &str) -> Option<Key> {
        let mut all = self.all.iter_mut();
        let (key, shortage) = all.find(|(_, shortage)| shortage.full_nodes.contains(&node))?;
        let needs = Vec::new();
        let (_, count) = shortage
            .needs
            .range_mut(PodNeeds { node, needs }..)
            .next()?;
        *count += 1;
        shortage.pods.push(pod.into());
        shortage.has_stuck_pod = true;
        Some(key.clone())
    }

    /// Returns whether a finding about a tunnel without room has the cause of a shortage.
    pub(crate) fn has_tunnel_of(&self, finding: &AnyFinding) -> bool {
        self.all
            .iter()
            .any(|(key, shortage)| self.is_tunnel_of(key, shortage, finding))
    }

    fn is_tunnel_of(&self, key: &Key, shortage: &Shortage, finding: &AnyFinding) -> bool {
        let node = self.facts.cache.node_id(&finding.object.name);
        node.is_some_and(|node| shortage.full_nodes.contains(&node))
            && shortage
                .needs
                .keys()
                .next()
                .is_some_and(|pods| pods.needs.iter().all(|need| need.named.is_empty()))
            && self.trial.waiting_tunnels().can_use(finding, &key.pools)
    }

    pub(crate) fn plan(&self, forecast: &Forecast<'_>, side: Side<'_>) -> Plan {
        let deserted = self
            .deserted
            .get_or_init(|| DesertedBlocks::new(&self.facts, forecast));
        let claimants = Claimants {
            shortages: &self.all,
            tunnels: self.trial.waiting_tunnels(),
        };
        remedy::plan(
            &self.facts,
            forecast,
            &self.trial,
            deserted,
            claimants,
            side,
        )
    }

    /// Returns the steps that [`Self::problems`] has for a shortage.
    pub(crate) fn steps(&self, forecast: &Forecast<'_>, wanted: &Key) -> Vec<Step> {
        let Some((key, shortage)) = self.all.get_key_value(wanted) else {
            return Vec::new();
        };
        if shortage.pods.is_empty() {
            for (key, shortage) in self
                .all
                .iter()
                .filter(|(_, s)| s.others.contains_key(wanted))
            {
                let plan = self.plan(forecast, Side { key, shortage });
                if plan.covers.contains(wanted) {
                    return plan.steps;
                }
            }
        }
        self.plan(forecast, Side { key, shortage }).steps
    }

    /// Returns the problem of each shortage. One for which no pod waits has none if the remedy of
    /// another covers it.
    pub(crate) fn problems(&self, forecast: &Forecast<'_>) -> BTreeMap<&Key, Problem> {
        let is_acute =
            |shortage: &Shortage| !(shortage.pods.is_empty() && shortage.full_nodes.is_empty());
        let acute = self.all.iter().filter(|(_, shortage)| is_acute(shortage));
        let acute: BTreeSet<_> = acute.map(|(key, _)| &key.pools).collect();
        let mut plans = BTreeMap::new();
        for (key, shortage) in &self.all {
            if is_acute(shortage) || !acute.contains(&key.pools) {
                plans.insert(key, self.plan(forecast, Side { key, shortage }));
            }
        }
        let covered: BTreeSet<_> = plans
            .values()
            .flat_map(|plan| plan.covers.clone())
            .collect();
        plans.retain(|key, _| !(covered.contains(*key) && self.all[*key].pods.is_empty()));
        let users = PoolUsers::new(self.facts.cache);
        let findings = self.facts.findings.unwrap_or_default().iter();
        let is_of_tunnel = |f: &&AnyFinding| f.kind.basic() == Some(FindingKind::TunnelWithoutRoom);
        let of_tunnels: Vec<_> = findings.filter(is_of_tunnel).collect();
        let problems = plans.into_iter().map(|(key, plan)| {
            let shortage = &self.all[key];
            let ended = plan.covers.iter().chain([key]);
            let ended: Vec<_> = ended
                .filter_map(|key| self.all.get_key_value(key))
                .collect();
            let mut problem = shortage.problem(&self.facts, key, plan, &users);
            let tunnels = of_tunnels.iter().filter(|finding| {
                ended
                    .iter()
                    .any(|(key, shortage)| self.is_tunnel_of(key, shortage, finding))
            });
            let nodes: BTreeSet<_> = tunnels
                .map(|finding| finding.object.name.as_str())
                .collect();
            add_tunnels(
                &self.facts,
                &mut problem,
                &nodes.into_iter().collect::<Vec<_>>(),
            );
            (key, problem)
        });
        problems.collect()
    }

    /// Returns the number of nodes on which some next pod gets no address.
    pub(crate) fn full_nodes(&self) -> usize {
        let full = self
            .all
            .iter()
            .filter(|(key, shortage)| shortage.leaves_nodes_without_room(key));
        let nodes = full.flat_map(|(_, shortage)| &shortage.full_nodes);
        nodes.collect::<BTreeSet<_>>().len()
    }

    /// Returns the problem of the nodes that are low on room in pools without a shortage.
    pub(crate) fn low_nodes(&self) -> Option<Problem> {
        let short: BTreeSet<_> = self.all.keys().map(|key| &key.pools).collect();
        let low = self
            .low
            .iter()
            .filter(|(_, room)| !short.contains(&room.pools));
        let mut low: Vec<_> = low
            .map(|(node, room)| (room.total(), self.facts.cache.node_text(*node)))
            .collect();
        low.sort_unstable();
        let (room, node) = low.first()?;
        let pods = quantity(room, "more pod", "more pods");
        let nodes: BTreeSet<_> = low.iter().map(|(_, node)| node).collect();
        let are_low = quantity(nodes.len(), "node is", "nodes are");
        let cause = format!("{are_low} running out of addresses");
        let detail = format!("only {pods} can get an address on node {node}");
        // While the datastore is locked, `room` refers to `doctor`.
        let step = if matches!(self.facts.lock, Lock::Locked { .. }) {
            Step::see(
                "find out what limits the IP capacity of each node",
                runbooks::LOW_ROOM,
            )
        } else {
            Step::run(
                "see what limits the IP capacity of each node",
                Command::ipamctl("room"),
            )
        };
        Some(Problem {
            needs_person: false,
            affected: Affected::of(nodes),
            steps: vec![step],
            ..Problem::new(ProblemKind::LowOnRoom, Area::Nodes, Severity::Risk, cause)
                .with_detail(detail)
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

/// Returns the needs of one pod of each namespace and of each node, where no pools are named.
fn sample_needs(facts: &Facts<'_>, naming: &[NamingNamespace]) -> Vec<(NodeId, Need)> {
    let Some(requests) = facts.requests else {
        return Vec::new();
    };
    let cache = facts.cache;
    let named: BTreeSet<_> = naming
        .iter()
        .map(|n| (n.namespace.as_str(), n.family))
        .collect();
    let of_config = FAMILIES.map(|f| Naming::of_cni_config(facts, f));
    let mut namespaces = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    let mut needs = Vec::new();
    for (id, pod) in cache.live_pods().filter(|(_, pod)| pod.vouches()) {
        let (namespace, _) = cache.pod_name(id);
        let (Some(node), Some(labels)) = (pod.node, requests.dump.namespaces.get(namespace)) else {
            continue;
        };
        if facts.scope.of_node(node).is_some() || cache.node_facts(node).is_none() {
            continue;
        }
        for family in pod.ips.iter().copied().map(Family::of_ip) {
            if named.contains(&(namespace, family)) || of_config[index_of(family)].is_some() {
                continue;
            }
            let is_new_namespace = namespaces.insert((namespace, family));
            let is_new_node = nodes.insert((node, family));
            if is_new_namespace || is_new_node {
                needs.push((node, Need::new(facts.pools, family, labels.clone(), &[])));
            }
        }
    }
    needs
}

/// Returns the name of the pool with a CIDR, or else the CIDR.
pub(crate) fn pool_name(facts: &Facts<'_>, cidr: IpNet) -> String {
    let pool = facts.pools.iter().find(|row| row.value.cidr == Ok(cidr));
    pool.map_or_else(|| cidr.to_string(), |row| row.key.clone())
}

/// Adds to the problem of a shortage that these nodes get no address for a tunnel either.
fn add_tunnels(facts: &Facts<'_>, problem: &mut Problem, nodes: &[&str]) {
    if nodes.is_empty() {
        return;
    }
    let count = quantity(nodes.len(), "node", "nodes");
    problem.severity = Severity::Outage;
    problem.needs_person = true;
    problem
        .evidence
        .insert(0, format!("{count} cannot get a tunnel address either"));
    let restarts = restart_calico(
        facts,
        nodes.iter().copied(),
        "gives the node its tunnel address",
    );
    problem.steps.extend(restarts);
}
