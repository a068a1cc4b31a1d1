//! Counts the room of nodes and pools from the view, and reports the nodes that run out of it.
//!
//! Only a look at all pods shows the room of nodes, so `Observer::survey` counts it less often in
//! large clusters.

use std::collections::{BTreeMap, BTreeSet};

use ipam::capacity::{
    Contest, Demand, NamespaceRequest, NodeRoom, PoolRoom, Survey, contests, pod_request,
};
use ipam::pools::Family;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::NO_POOL;
use ipam_accounting::plural::quantity;
use ipam_metrics::Samples;
use ipam_metrics::further as series;

use crate::observe::events::{EventAggregator, EventReason, Regarding};
use crate::observe::snapshot::StateSnapshot;
use crate::observe::without_pool::PoolCoverage;

/// Maximum number of rooms that have a series and events of their own: when a pool fills up, all
/// nodes are low at once.
const NAMED: usize = 100;
/// Maximum number of events per count, which leaves most of the event budget to others.
const EVENTS_AT_ONCE: usize = 10;
/// Hysteresis: multiple of the threshold from which a node counts as recovered.
const RECOVERED: u128 = 2;

/// The room of a node for one family.
struct Tight<'a> {
    id: NodeId,
    node: &'a str,
    family: Family,
    room: NodeRoom,
    /// Whether the room is below the threshold, and ends before the places of the kubelet.
    is_low: bool,
    /// Set if the node is low only because others count on the blocks that it would claim.
    contest: Option<Contest>,
}

/// The end of each event. Only a trial shows which remedy helps and does no harm.
const REMEDY: &str = "For suggested fixes, run `ipamctl room`";

impl Tight<'_> {
    /// Returns the text of its event.
    fn message(&self) -> String {
        let room = &self.room;
        let version = self.family.number();
        if let Some(Contest { nodes, blocks, .. }) = self.contest {
            let own = quantity(room.own, "address", "addresses");
            return format!(
                "The node has {own} free in its IPv{version} blocks and cannot borrow: {nodes} such \
                 nodes are about to need a block, and their pools have {blocks} left. {REMEDY}"
            );
        }
        let state = match room.total() {
            0 => format!("The next pod gets no IPv{version} address"),
            total => {
                let pods = quantity(total, "more pod gets", "more pods get");
                format!("Only {pods} an IPv{version} address")
            }
        };
        format!("{state}: {}. {REMEDY}", room.reason())
    }
}

/// Numbers of the nodes of a pool that are short of room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShortNodes {
    /// Nodes that are low on room, including those without any.
    pub(crate) low: u64,
    pub(crate) without_room: u64,
}

/// The room of all nodes and pools at one moment.
pub struct Rooms<'a> {
    /// Rooms that are low or close to it, the smallest first.
    tight: Vec<Tight<'a>>,
    pools: Vec<PoolRoom>,
    /// Numbers of nodes that are low on room, and that have none, by pool.
    short: BTreeMap<String, ShortNodes>,
    /// Room of a further node, by each pool that nodes use.
    of_new_node: BTreeMap<String, u128>,
    /// Number of stuck pods that need a family for which no node has a pool.
    without_pool: BTreeMap<Family, u64>,
}

impl<'a> Rooms<'a> {
    /// Counts the room for pods that name no pool, in a namespace without labels. Returns `None` if
    /// the view does not tell.
    pub fn count(state: &StateSnapshot<'a>) -> Option<Self> {
        let view = state.view;
        let cache = &state.view.cache;
        let now = state
            .policy
            .server_time(state.now)
            .unwrap_or(state.now.wall);
        let mut survey = view.survey(now)?;
        let scope = view.scope();
        let demand = Demand::of(cache, &scope, &Vec::from_iter(view.pools().cloned()));
        let threshold = u128::from(state.low_room);
        let namespace = NamespaceRequest::default();
        let mut tight = Vec::new();
        let mut node_types = BTreeSet::new();
        let mut coverage = PoolCoverage::new(cache, view.pools().map(|row| &row.value));
        for id in cache.live_nodes() {
            let windows = cache.node_facts(id).is_some_and(|facts| facts.host.windows);
            for (family, room) in demand.rooms(&mut survey, id, &namespace) {
                coverage.add(id, family, &room);
                node_types.insert(NodeType {
                    pools: room.pools.clone(),
                    family,
                    windows,
                });
                let recovered = RECOVERED * threshold;
                if room.total() < recovered || demand.needs_block(id, &room, recovered) {
                    tight.push(Tight {
                        id,
                        node: cache.node_text(id),
                        family,
                        is_low: room.total() < threshold && demand.runs_out(id, &room),
                        contest: None,
                        room,
                    });
                }
            }
        }
        tight.sort_by_key(|t| (t.room.total(), t.node, t.family));
        let pools = survey.pools();
        mark_contested(&mut tight, &demand, &pools, threshold);
        Some(Self {
            short: short_by_pool(&tight),
            of_new_node: room_of_new_node(&mut survey, &pools, node_types),
            without_pool: coverage.stuck_pods(cache, demand.families(), now),
            tight,
            pools,
        })
    }

    /// Returns the numbers of the nodes of a pool that are low on room, and that have none.
    pub(crate) fn short_in(&self, pool: &str) -> ShortNodes {
        self.short.get(pool).copied().unwrap_or_default()
    }

    fn named(&self) -> impl Iterator<Item = &Tight<'a>> {
        self.tight.iter().filter(|t| t.is_low).take(NAMED)
    }

    pub(super) fn samples(&self) -> Samples {
        let mut out = Samples::default();
        for pool in &self.pools {
            out.set(&series::POOL_FOR_NODES, &[&pool.name], pool.nodes() as f64);
        }
        let enabled = self.pools.iter().map(|pool| &pool.name);
        for pool in enabled.chain(self.short.keys()) {
            let short = self.short_in(pool);
            out.count(&series::POOL_LOW, &[pool], short.low);
            out.count(&series::POOL_WITHOUT, &[pool], short.without_room);
        }
        for (pool, room) in &self.of_new_node {
            out.set(&series::POOL_NEW_NODE, &[pool], *room as f64);
        }
        for (family, pods) in &self.without_pool {
            let version = family.number().to_string();
            out.count(&series::PODS_WITHOUT_POOL, &[&version], *pods);
        }
        for t in self.named() {
            let version = t.family.number().to_string();
            let labels = [t.node, &version, t.room.limit.as_str()];
            out.set(&series::NODE_ROOM, &labels, t.room.total() as f64);
        }
        out
    }
}

/// Makes the nodes low for which too few blocks are left, and drops those that need a block of
/// pools with enough.
fn mark_contested(
    tight: &mut Vec<Tight<'_>>,
    demand: &Demand<'_>,
    pools: &[PoolRoom],
    threshold: u128,
) {
    let needs = |t: &Tight<'_>, pods| demand.needs_block(t.id, &t.room, pods);
    let contests_for = |pods| {
        let needy = tight.iter().filter(|t| needs(t, pods));
        contests(needy.map(|t| &t.room), pools)
    };
    let low = contests_for(threshold);
    let close = contests_for(RECOVERED * threshold);
    tight.retain(|t| t.room.total() < RECOVERED * threshold || close.contains_key(&t.room.pools));
    for t in tight
        .iter_mut()
        .filter(|t| !t.is_low && needs(t, threshold))
    {
        t.contest = low.get(&t.room.pools).copied();
        t.is_low = t.contest.is_some();
    }
}

fn short_by_pool(tight: &[Tight<'_>]) -> BTreeMap<String, ShortNodes> {
    let mut nodes = BTreeMap::<&str, BTreeMap<&str, bool>>::new();
    for t in tight.iter().filter(|t| t.is_low) {
        let pools = t.room.pools.iter().map(String::as_str);
        for pool in pools.chain(t.room.pools.is_empty().then_some(NO_POOL)) {
            *nodes.entry(pool).or_default().entry(t.node).or_default() |= t.room.total() == 0;
        }
    }
    let counts = nodes.into_iter().map(|(pool, nodes)| {
        let none = nodes.values().filter(|has_none| **has_none).count();
        let short = ShortNodes {
            low: nodes.len() as u64,
            without_room: none as u64,
        };
        (pool.to_owned(), short)
    });
    counts.collect()
}

/// What decides the room of a node that has no block yet.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NodeType {
    pools: Vec<String>,
    family: Family,
    windows: bool,
}

/// Returns for each pool the least room of a node without blocks, over the types of the existing
/// nodes that use the pool.
fn room_of_new_node(
    survey: &mut Survey,
    pools: &[PoolRoom],
    node_types: BTreeSet<NodeType>,
) -> BTreeMap<String, u128> {
    let mut rooms = BTreeMap::new();
    for node in node_types {
        let used = pools.iter().filter(|pool| node.pools.contains(&pool.name));
        let cidrs = Vec::from_iter(used.map(|pool| pool.cidr));
        let request = pod_request("", node.windows).pools(node.family, &cidrs);
        let room = survey.node(&request, node.family, BTreeMap::new()).total();
        for name in node.pools {
            let least = rooms.entry(name).or_insert(room);
            *least = room.min(*least);
        }
    }
    rooms
}

/// Sends an event when a node becomes low on room, and another when it has none.
#[derive(Debug, Default)]
pub(super) struct RoomReporter {
    /// The worst state that was reported of each node that has not recovered since.
    reported: BTreeMap<String, EventReason>,
}

impl RoomReporter {
    pub(super) fn report(&mut self, rooms: &Rooms<'_>, events: &mut EventAggregator) {
        let tight: BTreeSet<&str> = rooms.tight.iter().map(|t| t.node).collect();
        self.reported
            .retain(|node, _| tight.contains(node.as_str()));
        let mut left = EVENTS_AT_ONCE;
        for t in rooms.named() {
            let reason = match t.room.total() {
                0 => EventReason::NodeWithoutRoom,
                _ => EventReason::NodeLowOnRoom,
            };
            let before = self.reported.get(t.node).copied();
            if left == 0 || before == Some(reason) || before == Some(EventReason::NodeWithoutRoom) {
                continue;
            }
            left -= 1;
            events.say(Regarding::Node(t.node.into()), reason, true, t.message());
            self.reported.insert(t.node.into(), reason);
        }
    }
}
