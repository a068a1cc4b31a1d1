//! One lack of room, with all who meet it.

use std::collections::{BTreeMap, BTreeSet};

use ipam::Error;
use ipam::capacity::{Limit, NodeRoom};
use ipam::model::PoolKind;
use ipam::pools::{Family, PoolError};
use ipam::store::Kind as _;
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_inspect::named_pools::PoolUsers;
use ipam_inspect::tigera::active_pools;
use ipam_objects::networks::{ASSIGN, CALICO_CONFIG};
use ipnet::IpNet;

use super::outcome::Queue;
use super::pool_name;
use super::remedy::Plan;
use crate::fatal_reservation::FatalReservation;
use crate::naming::{Defect, Namings, Unusable};
use crate::need::{Need, PodNeeds, index_of, is_configured};
use crate::{Affected, Area, Facts, Problem, ProblemKind, Severity, runbooks};

/// Why there is no room.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lack {
    /// The pools have no free address.
    Full,
    /// No block is left, and strict affinity forbids borrowing.
    StrictAffinity,
    /// The node has as many blocks as it may.
    BlockLimit,
    /// The node may claim no block.
    NoNewBlocks,
    /// The one block of a Windows node is full.
    SingleBlock,
    /// No enabled pool of the family serves pods.
    NoPool,
    /// No pool selects the node and the namespace.
    Unselected,
    /// A named pool cannot be used.
    Unusable(Unusable),
    /// Windows gets no address without strict affinity.
    NeedsStrictAffinity,
    /// Each request ends for this reason.
    Refused(String),
}

/// What tells shortages apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub family: Family,
    /// Names of the pools that may be used.
    pub pools: Vec<String>,
    pub lack: Lack,
}

/// The addresses of some pools.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub free: u128,
    pub usable: u128,
    pub reserved: u128,
    pub cooling: u128,
}

impl Usage {
    /// Returns whether less than a tenth is free, as the alert does.
    pub(crate) fn is_nearly_full(self) -> bool {
        self.free.saturating_mul(10) < self.usable
    }
}

impl Key {
    pub(crate) fn of(facts: &Facts<'_>, node: NodeId, need: &Need, room: &NodeRoom) -> Self {
        let is_windows = facts.cache.node_facts(node).is_some_and(|n| n.host.windows);
        let has_single_block =
            is_windows && room.block_limit == 1 && room.blocks as u128 + room.new_blocks > 0;
        let lack = match (&need.unusable, &room.refusal, room.limit) {
            (Some(unusable), ..) => Lack::Unusable(unusable.clone()),
            (_, Some(Error::Pool(PoolError::Unknown(cidr))), _) => Lack::Unusable(Unusable {
                entry: pool_name(facts, *cidr),
                why: Defect::BlocksTooSmallForWindows,
            }),
            (_, Some(Error::Pool(PoolError::NoneForNode(_))), _) => Lack::Unselected,
            (_, Some(Error::Pool(PoolError::NoQualifiedPool(_))), _) => {
                match undecodable_pool(facts) {
                    Some(pool) => Lack::Refused(format!("pool {pool} cannot be decoded")),
                    None => Lack::NoPool,
                }
            }
            (_, Some(Error::StrictAffinityRequired), _) => Lack::NeedsStrictAffinity,
            (_, Some(_), _) | (.., Limit::Undecodable) => Lack::Refused(room.reason()),
            _ if has_single_block => Lack::SingleBlock,
            (.., Limit::BlockLimit) => Lack::BlockLimit,
            (.., Limit::StrictAffinity) => Lack::StrictAffinity,
            (.., Limit::NoNewBlocks) => Lack::NoNewBlocks,
            _ => Lack::Full,
        };
        let pools = match lack {
            Lack::Unusable(_) => Vec::new(),
            _ => room.pools.clone(),
        };
        Self {
            family: need.family,
            pools,
            lack,
        }
    }

    /// Counts the addresses of the pools, which takes a pass over their blocks.
    pub(crate) fn usage(&self, facts: &Facts<'_>) -> Usage {
        let mut usage = Usage::default();
        let used: BTreeSet<_> = self.pools.iter().map(String::as_str).collect();
        for (name, pool, _) in facts.cache.tracker.pools() {
            if used.contains(name) {
                let counts = facts.pool_counts(pool);
                usage.free = usage.free.saturating_add(counts.available);
                usage.usable = usage.usable.saturating_add(counts.usable());
                usage.reserved = usage.reserved.saturating_add(counts.reserved);
                usage.cooling += counts.cooling;
            }
        }
        usage
    }

    /// Returns "pool a" or "pools a, b".
    pub(crate) fn pools_phrase(&self) -> String {
        let noun = self.by_number("pool", "pools");
        format!("{noun} {}", Affected::of(&self.pools).phrase(3))
    }

    /// Returns "pool a is full" or "pools a, b are full".
    pub(crate) fn are_full(&self) -> String {
        let is = self.by_number("is", "are");
        format!("{} {is} full", self.pools_phrase())
    }

    fn by_number(&self, one: &'static str, several: &'static str) -> &'static str {
        if self.pools.len() == 1 { one } else { several }
    }

    fn kind(&self) -> ProblemKind {
        match self.lack {
            Lack::Full => ProblemKind::PoolFull,
            Lack::StrictAffinity => ProblemKind::StrictAffinity,
            Lack::BlockLimit => ProblemKind::BlockLimit,
            Lack::NoNewBlocks => ProblemKind::NoNewBlocks,
            Lack::SingleBlock => ProblemKind::WindowsBlockFull,
            Lack::NoPool => ProblemKind::NoPool,
            Lack::Unselected => ProblemKind::NoPoolSelects,
            Lack::Unusable(_) => ProblemKind::PoolNamedWrongly,
            Lack::NeedsStrictAffinity => ProblemKind::StrictAffinityRequired,
            Lack::Refused(_) => ProblemKind::RequestsRefused,
        }
    }
}

/// Returns the name of a pool that may be the one which seems to be missing.
fn undecodable_pool<'a>(facts: &Facts<'a>) -> Option<&'a str> {
    Some(
        &facts
            .requests?
            .dump
            .bad
            .iter()
            .find(|object| object.kind == PoolKind::NAME)?
            .name,
    )
}

/// Names the pools of a family that are being deleted.
fn deleting_pools(facts: &Facts<'_>, family: Family) -> Option<String> {
    let rows = facts.pools.iter().filter(|row| {
        row.value.deleting
            && row
                .value
                .cidr
                .as_ref()
                .is_ok_and(|cidr| Family::of(*cidr) == family)
    });
    let names = Affected::of(rows.map(|row| &row.key));
    (names.count > 0).then(|| {
        format!(
            "until a pool that is being deleted ({}) has been drained, no other pool can use its \
             range",
            names.phrase(1)
        )
    })
}

/// Names the pools for which the Tigera operator makes every new pod ask for a family.
fn required_by_tigera(facts: &Facts<'_>, family: Family) -> Option<String> {
    let names = Affected::of(active_pools(facts.pools, family).map(|row| &row.key));
    if !facts.scope.requires_dual_stack() {
        return None;
    }
    let rule = format!(
        "the Tigera operator requests an IPv{} address for every new pod while pool {} is enabled",
        family.number(),
        names.phrase(2)
    );
    let is_used_by_pods = facts
        .cache
        .live_pods()
        .any(|(_, pod)| pod.vouches() && pod.ips.iter().any(|ip| Family::of_ip(*ip) == family));
    if is_used_by_pods || FatalReservation::find(facts).is_some() {
        return Some(rule);
    }
    Some(format!(
        "{rule}. If pods do not need IPv{}, disable the pool. See {}",
        family.number(),
        runbooks::TIGERA_FAMILIES
    ))
}

/// All who meet one lack of room.
#[derive(Clone, Debug)]
pub(crate) struct Shortage {
    /// The room of the first of them.
    pub room: NodeRoom,
    /// The addresses of their pools.
    pub usage: Usage,
    /// Their needs, each with the number of pods that wait with it.
    pub needs: Queue,
    /// What the waiting pods meet in the other family, which need not be a shortage.
    pub others: BTreeMap<Key, Shortage>,
    /// The lists that name pools of its family.
    pub namings: Namings,
    /// The waiting pods, as `namespace/name`.
    pub pods: Vec<String>,
    /// Whether one of them has waited for longer than a start takes.
    pub has_stuck_pod: bool,
    /// The nodes whose next pod gets no address.
    pub full_nodes: BTreeSet<NodeId>,
    /// The most blocks of a node that has reached its limit, or 0. That may be more than the limit,
    /// which can be lowered at any time.
    pub blocks_at_limit: usize,
}

impl Shortage {
    pub(crate) fn new(room: NodeRoom, usage: Usage) -> Self {
        Self {
            room,
            usage,
            needs: BTreeMap::new(),
            others: BTreeMap::new(),
            namings: Namings::default(),
            pods: Vec::new(),
            has_stuck_pod: false,
            full_nodes: BTreeSet::new(),
            blocks_at_limit: 0,
        }
    }

    /// Records the room of a node that the remedy must give more.
    pub(crate) fn note_room(&mut self, room: &NodeRoom) {
        if room.blocks >= room.block_limit as usize {
            self.blocks_at_limit = self.blocks_at_limit.max(room.blocks);
        }
    }

    /// Adds so many pods. `family` is that of the shortage, and `pod` the name of one of them within
    /// its namespace.
    pub(crate) fn add(
        &mut self,
        family: Family,
        node: NodeId,
        needs: &[Need],
        count: usize,
        pod: Option<&str>,
    ) {
        let mut needs = needs.to_vec();
        for need in &mut needs {
            // Pods are tried together wherever their pools are named.
            if let Some(naming) = need.naming.take()
                && need.family == family
            {
                self.namings.add(&naming, pod);
            }
        }
        *self.needs.entry(PodNeeds { node, needs }).or_default() += count;
    }

    /// Returns its pods with their needs of one family, or of all. Those that name pools also name
    /// the `further` ones.
    pub(crate) fn queue(&self, family: Option<Family>, further: &[IpNet]) -> Queue {
        let mut queue = Queue::new();
        for (pods, count) in &self.needs {
            let mut pods = pods.clone();
            pods.needs
                .retain(|need| family.is_none_or(|family| family == need.family));
            for need in pods.needs.iter_mut().filter(|need| !need.named.is_empty()) {
                let of_family = further
                    .iter()
                    .filter(|cidr| Family::of(**cidr) == need.family);
                need.named.extend(of_family);
            }
            *queue.entry(pods).or_default() += count;
        }
        queue
    }

    fn node_names(&self, facts: &Facts<'_>) -> Affected {
        let nodes = self
            .needs
            .keys()
            .map(|pods| facts.cache.node_text(pods.node));
        Affected::of(nodes.collect::<BTreeSet<_>>())
    }

    /// Returns the cause as a clause that does not say who is affected.
    pub(crate) fn summary(&self, facts: &Facts<'_>, key: &Key) -> String {
        let pools = key.pools_phrase();
        let has = key.by_number("has", "have");
        let version = key.family.number();
        let (nodes, have) = match self.node_names(facts) {
            Affected { count: 1, names } => (format!("node {}", names.concat()), "has"),
            Affected { count, .. } => (format!("{count} nodes"), "have"),
        };
        match &key.lack {
            Lack::Full => match self.usage {
                Usage {
                    usable: 0,
                    reserved: 1..,
                    ..
                } => format!("all addresses in {pools} are reserved"),
                Usage { free: 0, .. } => key.are_full(),
                Usage { free, usable, .. } => {
                    format!("{pools} {has} only {free} of {usable} addresses free")
                }
            },
            Lack::StrictAffinity => {
                format!(
                    "{pools} {has} no unclaimed block left, and strict affinity prevents \
                     borrowing from other nodes"
                )
            }
            Lack::BlockLimit => {
                let blocks = quantity(self.room.block_limit, "block", "blocks");
                format!("{nodes} {have} reached the limit of {blocks} per node")
            }
            Lack::NoNewBlocks => {
                "autoAllocateBlocks is false, so nodes cannot claim new blocks".into()
            }
            Lack::SingleBlock => {
                format!("Windows nodes get only one block, and that block is full on {nodes}")
            }
            Lack::NoPool => format!("there is no enabled IPv{version} pool for pods"),
            Lack::Unselected => {
                format!("no IPv{version} pool selects both {nodes} and the pod's namespace")
            }
            Lack::Unusable(Unusable { entry, why }) => {
                let subject = self.namings.subject().unwrap_or_default();
                format!("{subject} pool {entry}, which {why}")
            }
            Lack::NeedsStrictAffinity => self.room.reason(),
            Lack::Refused(reason) => reason.clone(),
        }
    }

    /// Returns the problem, with the plan that ends it.
    pub(super) fn problem(
        &self,
        facts: &Facts<'_>,
        key: &Key,
        plan: Plan,
        users: &PoolUsers<'_>,
    ) -> Problem {
        let summary = self.summary(facts, key);
        let area = match key.lack {
            Lack::BlockLimit | Lack::SingleBlock | Lack::Unselected | Lack::NeedsStrictAffinity => {
                Area::Nodes
            }
            // Only the annotations of some pods are wrong.
            Lack::Unusable(_) if self.full_nodes.is_empty() => Area::Pods,
            _ => Area::Pools,
        };
        let mut problem = Problem::new(key.kind(), area, Severity::Risk, &summary);
        if !self.pods.is_empty() {
            let pods = quantity(self.pods.len(), "pod", "pods");
            problem.set_cause(format!("{pods} cannot start"), &summary);
            problem.severity = Severity::Outage;
            problem.affected = Affected::of(&self.pods);
            problem.also.push(Area::Pods);
        } else if !self.full_nodes.is_empty() {
            problem.set_cause("new pods cannot get an address".into(), &summary);
            problem.affected = self.node_names(facts);
        } else {
            problem.kind = ProblemKind::PoolNearlyFull;
            problem.affected = Affected::of(&key.pools);
        }
        if self.leaves_nodes_without_room(key) {
            problem.also.push(Area::Nodes);
        }
        if plan.has_unprotected {
            problem.also.push(Area::Conflicts);
        }
        let is_tight = !self.full_nodes.is_empty() || self.usage.is_nearly_full();
        problem.needs_person = !plan.ends_by_itself && (self.has_stuck_pod || is_tight);
        problem.evidence = plan.evidence;
        problem.evidence.extend(self.circumstances(facts, key));
        if matches!(key.lack, Lack::NoPool | Lack::Unselected) {
            problem
                .evidence
                .splice(..0, required_by_tigera(facts, key.family));
            problem.evidence.extend(deleting_pools(facts, key.family));
        }
        if key.lack == Lack::NoPool
            && let Some(impact) = crate::cut_off::without_enabled_pool(facts, key.family)
        {
            problem.severity = Severity::Outage;
            problem.evidence.insert(0, impact);
        }
        let own: BTreeSet<_> = self.namings.namespaces().collect();
        if !own.is_empty() && !self.full_nodes.is_empty() {
            problem.evidence.extend(users.others(&key.pools, &own));
        }
        problem.steps = plan.steps;
        problem
    }

    /// Returns whether nodes have no room, and not only a list of pools is wrong.
    pub(crate) fn leaves_nodes_without_room(&self, key: &Key) -> bool {
        !self.full_nodes.is_empty() && !matches!(key.lack, Lack::Unusable(_))
    }

    /// Returns why other addresses are not used, or not enough.
    fn circumstances(&self, facts: &Facts<'_>, key: &Key) -> Option<String> {
        match (&key.lack, self.namings.subject(), self.room.limit) {
            (Lack::Unusable(_), ..) => None,
            (Lack::NoPool, ..) if is_configured(facts, key.family) => {
                let rule =
                    format!("{CALICO_CONFIG} requests an address of this family for every pod");
                if FatalReservation::find(facts).is_some() {
                    return Some(rule);
                }
                Some(format!(
                    "{rule}. If pods do not need one, set {} to \"false\" in {CALICO_CONFIG} and \
                     restart calico-node",
                    ASSIGN[index_of(key.family)]
                ))
            }
            (_, Some(subject), _) => Some(format!(
                "{subject} {}, so no other pool is used",
                key.pools_phrase()
            )),
            (Lack::Full, None, limit @ (Limit::Selector | Limit::Reservation)) => {
                Some(format!("on each affected node, {}", limit.reason()))
            }
            _ => None,
        }
    }
}
