//! The command `room`: shows how many more pods get an address on each node, and how many more nodes
//! get a block of each pool.
//!
//! A node has a row for each IP family that its pods use. A node without pods has rows for the
//! families that most pods in the cluster use. Virtual nodes are omitted.
//!
//! If no pool selects a node, its room is counted in the pools that its pods explicitly request.
//! Without such pools, the node has a row only if one of its pods has an address or has been waiting
//! for a minute. Otherwise the last line of the output mentions the node.

mod namespaces;
mod remedies;
mod text;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use ipam::capacity::{Demand, NamespaceRequest, NodeRoom, PoolRoom, Survey, contests};
use ipam::pools::{Family, deselects, enabled};
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::Trust;
use ipam_diagnosis::{Facts, Lock};
use ipam_inspect::Kinds;
use ipam_inspect::named_pools::{NamedPools, NamespaceRoom, cidrs_of_pools};
use ipam_inspect::narrow::Subject;
use ipam_objects::capabilities::Feature;
use ipam_objects::requests::{POOLS, PodRequest};
use ipam_objects::text::{integer, namespace_name, node_name};
use schemars::JsonSchema;
use serde::Serialize;

pub(crate) use self::namespaces::RoomOfNamespace;
use self::remedies::{Counted, Remedy};
use crate::Error;
use crate::args::CommonArgs;
use crate::known::Known;
use crate::output::{CommandResult, Item, OutputFormat, note};
use crate::snapshot::{About, Leaks, Loaded, Need, OF_ASSIGNMENTS, Order, Question, Read};
use crate::watch::{WatchArgs, watched};

/// Number of its own addresses below which a node is about to need a block: the default of the
/// operator's `metrics.lowRoom`.
const FEW: u128 = 10;

/// Arguments of `room`.
#[derive(Debug, Args)]
pub struct RoomArgs {
    /// Show only this node. Default: all nodes.
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    pub node: Option<String>,

    /// Calculate for pods in this namespace, whose labels and annotations select pools. Default: a
    /// namespace without labels or annotations.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Maximum rows in the node and namespace tables; 0 shows all. Other output formats are not
    /// limited.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = integer::<usize>)]
    pub limit: usize,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs,

    /// Repetition.
    #[command(flatten)]
    pub watch: WatchArgs,
}

impl RoomArgs {
    fn is_about_all(&self) -> bool {
        self.node.is_none() && self.namespace.is_none()
    }
}

/// How many more addresses of one family a node can get, assuming that no other node grows.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomOfNode {
    /// Name of the node.
    pub node: String,
    /// `IPv4` or `IPv6`.
    pub family: String,
    /// Number of additional pods that can get an address: the sum of `own`, `claimable` and
    /// `borrowable`.
    pub room: u128,
    /// Free addresses in the node's blocks.
    pub own: u128,
    /// Addresses in the blocks that the node can still claim.
    pub claimable: u128,
    /// Addresses that the node can then borrow from other nodes' blocks.
    pub borrowable: u128,
    /// Number of the node's blocks in these pools.
    pub blocks: usize,
    /// Maximum number of blocks for the node; missing if the node cannot get any address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_limit: Option<u32>,
    /// Number of unfinished pods on the node; missing if the dump may be incomplete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods: Option<u32>,
    /// Number of pods on the node that are waiting for an address from these pools.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub waiting: usize,
    /// The kubelet's pod limit, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pods: Option<u32>,
    /// Whether the node runs out of addresses before it reaches the kubelet's pod limit.
    pub runs_out: bool,
    /// Whether the node cannot borrow and will soon need a block, while there are more such nodes
    /// than blocks left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub contested: bool,
    /// Pools that the node can use, in the order in which it tries them.
    pub pools: Vec<String>,
    /// What limits the room: `pool-full`, `no-free-block`, `block-limit`, `strict-affinity`,
    /// `no-new-blocks`, `selector`, `reservation`, `no-pool`, `configuration` or `undecodable`.
    pub limit: &'static str,
    /// Explanation of the limit.
    pub reason: String,
    /// Suggested steps that increase the IP capacity of the node.
    pub remedy: String,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Item for RoomOfNode {
    const KIND: &'static str = "Room";

    fn name(&self) -> String {
        format!("node/{}", self.node)
    }
}

/// The capacity of an enabled pool for additional nodes.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomOfPool {
    /// Name of the pool.
    pub name: String,
    /// CIDR of the pool.
    pub cidr: String,
    /// Prefix length of its blocks.
    pub block_size: u8,
    /// Addresses that some node can get: the free ones, and those whose cooldown has ended.
    pub free: u128,
    /// Blocks that do not exist yet, and are not wholly reserved.
    pub unclaimed_blocks: u128,
    /// Empty blocks that this version of Calico would take over.
    pub empty_blocks: u128,
    /// Number of additional nodes that can get a block.
    pub more_nodes: u128,
}

impl From<PoolRoom> for RoomOfPool {
    fn from(pool: PoolRoom) -> Self {
        Self {
            cidr: pool.cidr.to_string(),
            block_size: pool.block_size,
            free: pool.free,
            unclaimed_blocks: pool.unclaimed,
            empty_blocks: pool.empty,
            more_nodes: pool.nodes(),
            name: pool.name,
        }
    }
}

/// Totals of `room`.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomSummary {
    /// Number of the nodes in `items`.
    pub nodes: usize,
    /// Number of these nodes that have no address left for a new pod.
    pub without_room: usize,
    /// Nodes that are omitted because no pool is intended for them and none of their pods needs an
    /// address.
    pub without_pool: Vec<String>,
    /// The enabled pools; with `--node` or `--namespace`, those in `items`.
    pub pools: Vec<RoomOfPool>,
    /// Namespaces that request specific pools, lowest room first; empty with `--node` or
    /// `--namespace`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<RoomOfNamespace>,
    /// Whether the datastore is locked, in which case no pod can get an address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub locked: bool,
    /// What could not be evaluated because objects are missing or cannot be decoded. Missing if the
    /// result is complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_judged: Vec<String>,
}

/// Returns the selected nodes.
fn selected_nodes(loaded: &Loaded, only: Option<&str>) -> Result<Vec<NodeId>, Error> {
    let cache = &loaded.cache;
    let Some(name) = only else {
        return Ok(cache.live_nodes().collect());
    };
    match cache
        .node_id(name)
        .filter(|id| cache.node_facts(*id).is_some())
    {
        Some(id) => Ok(vec![id]),
        None if cache.has_node(name) => Err(Error::Refused(format!(
            "node {name} cannot be decoded. Run `ipamctl check --only findings` to see why"
        ))),
        None => Err(Error::NotFound(format!("node {name}"))),
    }
}

/// Returns what a namespace asks for its pods.
fn namespace_request(loaded: &Loaded, name: &str) -> Result<NamespaceRequest, Error> {
    let mut request = NamespaceRequest::default();
    let Some(labels) = loaded.dump.namespaces.get(name) else {
        return Err(Error::NotFound(match loaded.cluster {
            Some(_) => format!("namespace {name}"),
            None => {
                format!("the Namespace object {name}, which is needed to select pools,")
            }
        }));
    };
    request.name = Some(name.into());
    request.labels = labels.clone();
    let refused =
        |why: String| Error::Refused(format!("pods in namespace {name} cannot start: {why}"));
    let asked = loaded.dump.requests.of(name, "");
    if let PodRequest::Any { pools, families } = asked.map_err(|e| refused(e.to_string()))? {
        request.families = families;
        for (at, names) in pools.iter().enumerate() {
            request.pools[at] = cidrs_of_pools(&loaded.pools(), names).map_err(|pool| {
                let key = POOLS[at];
                refused(format!(
                    "the namespace annotation {key} requests pool {pool:?}, which does not exist"
                ))
            })?;
        }
    }
    Ok(request)
}

/// Requires the kinds without which a count would be too high, and notes what is assumed.
fn check_input(loaded: &Loaded) -> Result<(), Error> {
    let missing = loaded.dump.missing;
    let has_nodes = loaded.cache.live_nodes().next().is_some();
    let lacking = [
        ("IPPool", missing.pools),
        ("IPAMBlock", missing.blocks),
        ("Node", !has_nodes && loaded.cluster.is_none()),
    ];
    if let Some((kind, _)) = lacking.into_iter().find(|(_, lacks)| *lacks) {
        return Err(Error::Refused(format!(
            "cannot calculate IP capacity because {kind} objects are missing. Create a complete \
             dump with `ipamctl collect FILE`"
        )));
    }
    if loaded.known_config().is_none() {
        note(
            "note: the IPAM configuration is unknown. If strict affinity is on, nodes may have \
             fewer free addresses than shown",
        );
    }
    Ok(())
}

fn row(
    loaded: &Loaded,
    demand: &Demand<'_>,
    id: NodeId,
    family: Family,
    room: &NodeRoom,
) -> RoomOfNode {
    let facts = loaded.cache.node_facts(id);
    let has_all_pods = loaded.is_narrow() || loaded.dump.completeness.pods == Trust::Full;
    RoomOfNode {
        node: loaded.cache.node_text(id).into(),
        family: format!("IPv{}", family.number()),
        room: room.total(),
        own: room.own,
        claimable: room.claimable,
        borrowable: room.borrowable,
        blocks: room.blocks,
        block_limit: room.refusal.is_none().then_some(room.block_limit),
        pods: has_all_pods.then(|| demand.pods(id)),
        max_pods: facts.and_then(|facts| facts.host.max_pods),
        runs_out: demand.runs_out(id, room),
        waiting: 0,
        contested: demand.needs_block(id, room, FEW),
        limit: room.limit.as_str(),
        reason: room.reason(),
        remedy: String::new(),
        pools: room.pools.clone(),
    }
}

/// The result of the command.
#[derive(Default)]
struct Rooms {
    rows: Vec<RoomOfNode>,
    summary: RoomSummary,
    remedies: Vec<Remedy>,
}

/// Counts the room of the selected nodes and of namespaces, and finds the remedies.
fn count(loaded: &Loaded, args: &RoomArgs, has_namespaces: bool) -> Result<Rooms, Error> {
    let now = args.common.now();
    let known = Known::of(loaded, now);
    let has_other_ipam = known.facts().scope.of_cluster().is_some();
    if !has_other_ipam {
        check_input(loaded)?;
    }
    let nodes = selected_nodes(loaded, args.node.as_deref())?;
    if has_other_ipam {
        let mut rooms = Rooms::default();
        if known.facts().scope.assigner().is_none() {
            let phrase = "whether any node gets its addresses from Calico IPAM";
            rooms.summary.not_judged.push(phrase.into());
        }
        return Ok(rooms);
    }
    let namespace = args
        .namespace
        .as_deref()
        .map(|name| namespace_request(loaded, name));
    let namespace = namespace.transpose()?.unwrap_or_default();
    let known = known.with_requests(None)?;
    let facts = known.facts();
    let mut survey = loaded.capacity()?.survey(now);
    let (mut counted, mut summary) = count_nodes(loaded, &facts, &mut survey, nodes, &namespace);
    summary.locked = matches!(facts.lock, Lock::Locked { .. });
    // Pods show which families a node needs. A selected node is known to be there.
    let kinds: &[&str] = match args.node {
        Some(_) => &["Pod", "IPAMBlock", "IPPool"],
        None => &["Pod", "Node", "IPAMBlock", "IPPool"],
    };
    summary.not_judged = loaded.not_judged_with_config(kinds).0;
    let mut of_namespaces = Vec::new();
    if !args.is_about_all() {
        let is_used = |pool: &RoomOfPool| counted.iter().any(|c| c.row.pools.contains(&pool.name));
        summary.pools.retain(is_used);
    } else if has_namespaces {
        let named = NamedPools::of(&loaded.dump.requests);
        of_namespaces = named.rooms(&mut survey, facts.cache, facts.scope, facts.pools);
    } else {
        let phrase = "the pools that namespace annotations request, because you are not allowed \
                      to list namespaces";
        summary.not_judged.push(phrase.into());
    }
    of_namespaces.sort_by_key(NamespaceRoom::total);
    summary.namespaces = of_namespaces.iter().map(Into::into).collect();

    let mut remedies = remedies::for_nodes(
        &facts,
        &mut counted,
        &namespace,
        &args.common.source.target(),
    );
    let full = Vec::from_iter(
        of_namespaces
            .into_iter()
            .filter_map(NamespaceRoom::into_finding),
    );
    if !full.is_empty() {
        remedies.extend(remedies::for_namespaces(&facts, &full));
    }
    Ok(Rooms {
        rows: counted.into_iter().map(|counted| counted.row).collect(),
        summary,
        remedies,
    })
}

/// Counts the room of nodes, the tightest first, and that of all pools.
fn count_nodes(
    loaded: &Loaded,
    facts: &Facts<'_>,
    survey: &mut Survey,
    nodes: Vec<NodeId>,
    namespace: &NamespaceRequest,
) -> (Vec<Counted>, RoomSummary) {
    let mut counted = Vec::new();
    let mut summary = RoomSummary::default();
    let demand = Demand::of(facts.cache, facts.scope, facts.pools);
    let waiting = waiting_pods(loaded, namespace);
    for node in nodes
        .into_iter()
        .filter(|id| facts.scope.of_node(*id).is_none())
    {
        let rooms = demand.rooms(survey, node, namespace);
        if rooms.is_empty() {
            summary
                .without_pool
                .push(facts.cache.node_text(node).into())
        } else {
            summary.nodes += 1
        }
        summary.without_room += usize::from(rooms.iter().any(|(_, room)| room.total() == 0));
        for (family, room) in rooms {
            let row = RoomOfNode {
                waiting: waiting.get(&node).copied().unwrap_or(0),
                ..row(loaded, &demand, node, family, &room)
            };
            counted.push(Counted {
                row,
                node,
                family,
                room,
            });
        }
    }
    counted.sort_by(|a, b| {
        (a.row.room, &a.row.node, a.family).cmp(&(b.row.room, &b.row.node, b.family))
    });
    summary.without_pool.sort_unstable();
    let pools = survey.pools();
    let needy = counted.iter().filter(|c| c.row.contested);
    let contests = contests(&Vec::from_iter(needy.map(|c| c.room.clone())), &pools);
    for Counted { row, .. } in &mut counted {
        row.contested &= contests.contains_key(&row.pools);
    }
    note_unknown_take_over(loaded, &pools);
    summary.pools = pools.into_iter().map(Into::into).collect();
    (counted, summary)
}

/// Counts the pods of each node that wait for an address of the pools that a namespace uses.
fn waiting_pods(loaded: &Loaded, namespace: &NamespaceRequest) -> BTreeMap<NodeId, usize> {
    let requests = &loaded.dump.requests;
    let usual = requests.of(namespace.name.as_deref().unwrap_or_default(), "");
    let mut counts = BTreeMap::new();
    for pod in loaded.waiting_pods() {
        let is_selected = namespace
            .name
            .as_deref()
            .is_none_or(|name| name == pod.namespace);
        if is_selected && requests.of(pod.namespace, pod.name) == usual {
            *counts.entry(pod.node).or_default() += 1;
        }
    }
    counts
}

/// Notes if the count relies on taking over empty blocks, which Calico may be too old for.
fn note_unknown_take_over(loaded: &Loaded, pools: &[PoolRoom]) {
    let takes_over = loaded.capabilities().known(Feature::EmptyBlockTakeOver);
    let is_crowded = |pool: &PoolRoom| pool.empty > 0 && pool.unclaimed == 0;
    if takes_over.is_none() && pools.iter().any(is_crowded) {
        let since = Feature::EmptyBlockTakeOver.since();
        note(format_args!(
            "note: the Calico version is unknown. The figures assume that a node can take over \
             the empty blocks of other nodes, which requires Calico {since} or later"
        ));
    }
}

/// Returns whether other nodes decide what the pods of a node need: the families if it has no pod
/// with an address, and whether its pods have named a pool that does not select it.
fn depends_on_others(loaded: &Loaded, name: &str) -> bool {
    let cache = &loaded.cache;
    let pools = loaded.pools();
    let Some(id) = cache.node_id(name) else {
        return false;
    };
    let Some(facts) = cache.node_facts(id) else {
        return false;
    };
    let mut pods = cache.live_pods().map(|(_, pod)| pod);
    if !pods.any(|pod| pod.node == Some(id) && pod.vouches() && pod.primary > 0) {
        return true;
    }
    let labels = facts.host.labels();
    let pools = [Family::V4, Family::V6].map(|family| enabled(&pools, family));
    let mut foreign = pools
        .iter()
        .flatten()
        .filter(|pool| deselects(pool, &labels));
    foreign.any(|pool| {
        let mut allocations = cache.allocations_of(id);
        allocations.any(|(_, block, _)| pool.cidr.contains(&block.cidr))
    })
}

/// Runs the command.
///
/// # Errors
/// The objects cannot be loaded or are incomplete, or the node or namespace does not exist.
pub(crate) fn run(args: &RoomArgs) -> Result<CommandResult, Error> {
    let mut kinds = OF_ASSIGNMENTS.with(Kinds::NODES).with(Kinds::PODS);
    if args.namespace.is_some() {
        kinds = kinds.with(Kinds::NAMESPACES);
    }
    watched(&args.watch, || {
        let node = args.node.as_deref();
        let need = |loaded: &Loaded| match node {
            Some(node) if depends_on_others(loaded, node) => Need::Everything,
            _ => Need::Nothing,
        };
        let question = node.map(|node| Question {
            subject: Subject::Room(node.into()),
            need: &need,
            full: None,
            judging: &args.common.judging,
        });
        let read = Read {
            kinds,
            about: question.as_ref().map_or(About::Everything, About::One),
            order: Order::Any,
            leaks: Leaks::Unconfirmed,
        };
        let mut loaded = Loaded::read(args.common.input(), read)?;
        loaded.cache.set_time(Some(args.common.now()));
        loaded.note_scope();
        // A namespace may request the pool of a node that seems to have none.
        let lists_namespaces = args.namespace.is_none() && !loaded.is_narrow();
        let were_listed = lists_namespaces && namespaces::read(&mut loaded)?;
        let has_namespaces = args.is_about_all() && were_listed;
        let mut rooms = count(&loaded, args, has_namespaces)?;
        if loaded.is_narrow() && !rooms.remedies.is_empty() {
            note(
                "note: --node skips the search for leaks. Run without --node to include leaked \
                 addresses in the suggested steps",
            );
        } else if loaded.cluster.is_some() && !rooms.remedies.is_empty() {
            if rooms.remedies.iter().any(Remedy::releases) {
                // Namespaces may opt out, and a pod that has just started may have looked leaked.
                let kinds = if were_listed {
                    kinds.with(Kinds::NAMESPACES)
                } else {
                    kinds
                };
                drop(loaded);
                loaded = Loaded::read(
                    args.common.input(),
                    Read {
                        kinds,
                        leaks: Leaks::Confirmed,
                        ..read
                    },
                )?;
                loaded.cache.set_time(Some(args.common.now()));
            }
            loaded.prepare_advice()?;
            rooms = count(&loaded, args, has_namespaces)?;
        }
        if args.common.output.output == OutputFormat::Name {
            let mut named = BTreeSet::new();
            rooms.rows.retain(|row| named.insert(row.node.clone()));
        }
        let text =
            |screen: &_| text::text(&rooms, args.limit, &args.common.source.target(), screen);
        let Rooms { rows, summary, .. } = &rooms;
        let result = CommandResult {
            text: args.common.output.render_with(rows, Some(summary), text)?,
            // If no selected node has a pool, no pod can start anywhere among them.
            problems: summary.without_room > 0
                || summary.namespaces.iter().any(|row| row.room == 0)
                || rows.is_empty() && !summary.without_pool.is_empty(),
        };
        let warning =
            Loaded::unprotected_sentence(&loaded.unprotected()?, &args.common.source.target());
        Ok(result.with_warning(warning, &args.common.output))
    })
}
