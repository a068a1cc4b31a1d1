//! Compares a cluster before and after changes.

mod text;

use std::collections::BTreeMap;

use ipam::audit::{AnyFinding, audit_pools};
use ipam::capacity::{Capacity, Demand, NamespaceRequest};
use ipam::model::{Config, PoolKind};
use ipam::pools::{Family, enabled};
use ipam::selector::Labels;
use ipam::{Row, Time};
use ipam_accounting::facts::{Lookup, NodeId, PodId, TUNNEL_TYPES};
use ipam_accounting::{Evidence as _, Inventory, judge};
use ipam_diagnosis::placement::{FAMILIES, Host, Placement, Shortfall, find_pool};
use ipam_diagnosis::{Facts, Need, PodNeeds, needed_vxlan_tunnels, stranded_machines};
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_inspect::{EVERY_SERVICE, Kinds};
use ipam_objects::requests::{PodRequest, RequestAnnotations};
use schemars::JsonSchema;
use serde::Serialize;

use super::args::{SimulateArgs, check_size, share};
use super::changes::Changed;
use super::creation::Creation;
use super::figures::{PoolFigures, figures};
use super::plan::Plan;
use super::refused;
use crate::Error;
use crate::checked::CheckItem;
use crate::known::Known;
use crate::output::{CommandResult, Item, Screen, note};
use crate::progress::Progress;
use crate::snapshot::{About, Leaks, Loaded, NotJudged, Order, Read, Source};
use crate::steps::DiagnosedStep;

/// A pool before and after the changes.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct SimulatedPool {
    /// Name of the pool.
    pub name: String,
    /// CIDR of the pool.
    pub cidr: String,
    /// The pool as it is; missing for a new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<PoolFigures>,
    /// The pool after the changes.
    pub after: PoolFigures,
}

impl Item for SimulatedPool {
    const KIND: &'static str = "SimulatedPool";

    fn name(&self) -> String {
        format!("ippool/{}", self.name)
    }
}

/// The state of a cluster.
#[derive(Clone, Copy, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterFigures {
    /// Nodes that get their addresses from Calico's IPAM.
    pub nodes: usize,
    /// Nodes on which one more pod would get no address.
    pub nodes_without_room: usize,
    /// Pods on these nodes that have or need an address.
    pub pods: usize,
    /// Pods that have no address.
    pub pods_without_address: usize,
    /// Borrowed addresses, which are used on a node that does not own their block.
    pub borrowed: usize,
    /// Routes of all pools.
    pub routes: usize,
}

/// A cluster before and after the changes.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SimulationSummary {
    /// The cluster as it is.
    pub before: ClusterFigures,
    /// The cluster after the changes.
    pub after: ClusterFigures,
    /// Leaked addresses that were released.
    pub reclaimed: usize,
    /// The first node that cannot get an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<Shortfall>,
    /// What `check` would report about the pools after the changes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<CheckItem>,
    /// The steps that create the new pools and reservations, without the other changes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<DiagnosedStep>,
    /// Why the new pools and reservations must not be created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// The nodes and pods, existing and new.
struct Population<'a> {
    loaded: &'a Loaded,
    demand: Demand<'a>,
    /// Existing nodes, sorted by name.
    old: Vec<(NodeId, Host)>,
    new: Vec<Host>,
    /// Number of existing pods that have or need an address.
    pods: usize,
    /// Numbers of pods that wait for an address, by node and request.
    waiting: BTreeMap<PodNeeds, usize>,
    /// The request of new pods, and the labels of their namespace.
    request: PodRequest,
    namespace: Labels,
    /// Their needs after the changes.
    needs: Vec<Need>,
    /// How many start on each new node.
    pods_per_node: usize,
}

fn labels_of(loaded: &Loaded, namespace: &str) -> Labels {
    let labels = loaded.dump.namespaces.get(namespace);
    labels.cloned().unwrap_or_default()
}

/// Returns the request of a new pod.
fn request(args: &SimulateArgs, loaded: &Loaded) -> Result<PodRequest, Error> {
    let name = args.namespace.as_deref().unwrap_or_default();
    let annotations = loaded.dump.requests.namespaces().get(name);
    if args.namespace.is_some() && annotations.is_none() {
        return Err(Error::NotFound(format!("namespace {name}")));
    }
    match RequestAnnotations::default().request(annotations) {
        Ok(request) => Ok(request),
        Err(e) => refused(format!("no pod in namespace {name} can start: {e}")),
    }
}

/// Returns whether a pod has an allocation that is not leaked.
fn holds_address(cache: &Inventory, pod: PodId) -> bool {
    let mut slots = cache
        .pod_allocations(pod)
        .iter()
        .filter_map(|at| cache.slot(*at));
    slots.any(|(block, slot)| {
        judge(&cache.allocation(block, slot), cache)
            .leak()
            .is_none()
    })
}

/// Counts the pods that wait for any address. Those that request a fixed one are left to `stuck`.
fn count_waiting_pods(
    loaded: &Loaded,
    pools: &[Row<PoolKind>],
    usual: &[Family],
) -> BTreeMap<PodNeeds, usize> {
    let cache = &loaded.cache;
    let requests = &loaded.dump.requests;
    let mut counts = BTreeMap::new();
    for (namespace, name) in requests.waiting() {
        let Some(id) = cache.pod_id(namespace, name) else {
            continue;
        };
        let Lookup::Seen(facts) = cache.pod(id) else {
            continue;
        };
        if holds_address(cache, id) {
            continue;
        }
        if let Ok(request @ PodRequest::Any { .. }) = requests.of(namespace, name)
            && let Some(node) = facts.node
        {
            let needs = Need::of_request(pools, &request, &labels_of(loaded, namespace), usual);
            *counts.entry(PodNeeds { node, needs }).or_default() += 1;
        }
    }
    counts
}

fn new_nodes(args: &SimulateArgs, loaded: &Loaded, old: &[(NodeId, Host)]) -> Vec<Host> {
    let wireguard = [0, 1].map(|at| old.iter().any(|(_, host)| host.wireguard[at]));
    let names = (1..).map(|n: usize| format!("new-node-{n}"));
    let names = names.filter(|name| loaded.cache.node_id(name).is_none());
    let host = |name: String| {
        let usual = [
            ("kubernetes.io/hostname", name.as_str()),
            ("kubernetes.io/os", "linux"),
        ];
        let mut labels = Labels::from(usual.map(|(key, value)| (key.into(), value.into())));
        labels.extend(args.node_labels.iter().cloned());
        Host {
            windows: labels
                .get("kubernetes.io/os")
                .is_some_and(|os| os == "windows"),
            is_virtual: false,
            name,
            labels,
            wireguard,
        }
    };
    names
        .take(args.new_nodes().unwrap_or(0))
        .map(host)
        .collect()
}

impl<'a> Population<'a> {
    fn new(
        args: &SimulateArgs,
        loaded: &'a Loaded,
        demand: Demand<'a>,
        pools: &[Row<PoolKind>],
    ) -> Result<Self, Error> {
        let cache = &loaded.cache;
        let scope = loaded.scope();
        let nodes = cache.live_nodes().filter(|n| scope.of_node(*n).is_none());
        let nodes: BTreeMap<_, _> = nodes
            .filter_map(|n| Some((n, Host::from_node(cache, n)?)))
            .collect();
        let is_there = |node: &NodeId| nodes.contains_key(node);
        let pods = cache.live_pods().filter(|(_, pod)| pod.vouches());
        let pods = pods
            .filter_map(|(_, pod)| pod.node)
            .filter(is_there)
            .count();
        let mut waiting = count_waiting_pods(loaded, pools, demand.families());
        waiting.retain(|pods, _| is_there(&pods.node));
        let mut old = Vec::from_iter(nodes);
        old.sort_by(|(_, a), (_, b)| a.name.cmp(&b.name));
        let pods_per_node = match args.pods_per_node {
            None if args.new_nodes().is_some() && pods == 0 => {
                return refused(
                    "cannot calculate the average number of pods per node, because no node has \
                     pods. Add --pods-per-node",
                );
            }
            given => given.unwrap_or(pods.div_ceil(old.len().max(1))),
        };
        let request = request(args, loaded)?;
        let namespace = labels_of(loaded, args.namespace.as_deref().unwrap_or_default());
        Ok(Self {
            needs: Need::of_request(pools, &request, &namespace, demand.families()),
            request,
            namespace,
            new: new_nodes(args, loaded, &old),
            loaded,
            demand,
            old,
            pods,
            waiting,
            pods_per_node,
        })
    }

    /// Assigns the addresses of the waiting pods, of the new nodes, and of the further pods.
    fn place(&self, args: &SimulateArgs, placement: &mut Placement) -> Result<(), Error> {
        let all = self.old.iter().map(|(_, host)| host).chain(&self.new);
        let is_chosen = |host: &&Host| {
            args.on_nodes
                .as_ref()
                .is_none_or(|s| s.matches(&host.labels))
        };
        let chosen: Vec<&Host> = all.filter(is_chosen).collect();
        if args.add_pods.is_some() && chosen.is_empty() {
            return refused(match args.on_nodes {
                Some(_) => "no node matches the --on-nodes selector",
                None => "there are no nodes to run the new pods. Use --add-nodes",
            });
        }
        for (PodNeeds { node, needs }, count) in &self.waiting {
            if let Some(host) = Host::from_node(&self.loaded.cache, *node) {
                placement.pods(&host, needs, *count);
            }
        }
        for host in &self.new {
            // A Windows node takes its tunnel address from those that it keeps in its block.
            if !host.windows {
                for tunnel in 0..TUNNEL_TYPES.len() {
                    placement.tunnel(host, tunnel);
                }
            }
            placement.pods(host, &self.needs, self.pods_per_node);
        }
        for (index, host) in chosen.iter().enumerate() {
            let count = share(args.add_pods.unwrap_or(0), chosen.len(), index);
            placement.pods(host, &self.needs, count);
        }
        Ok(())
    }

    /// Counts the existing nodes, and those among `new`, on which one more pod would get no address.
    fn without_room(
        &self,
        args: &SimulateArgs,
        capacity: &Capacity,
        demand: &Demand<'_>,
        new: &[Host],
        now: Time,
    ) -> usize {
        let mut namespace = NamespaceRequest::default();
        let named =
            |names: &Vec<String>| cidrs_of_pools(capacity.pool_rows(), names).unwrap_or_default();
        namespace.name.clone_from(&args.namespace);
        namespace.labels.clone_from(&self.namespace);
        if let PodRequest::Any { pools, .. } = &self.request {
            namespace.pools = pools.each_ref().map(named);
        }
        let mut survey = capacity.survey(now);
        let old = self.old.iter().filter(|(node, _)| {
            let rooms = demand.rooms(&mut survey, *node, &namespace);
            rooms.iter().any(|(_, room)| room.total() == 0)
        });
        let old = old.count();
        let new = new.iter().filter(|host| {
            let mut needs = self.needs.iter();
            needs.any(|need| need.room(&mut survey, host).total() == 0)
        });
        old + new.count()
    }
}

/// Loads the cluster, and requires that it has what assignments depend on.
fn load(args: &SimulateArgs) -> Result<Loaded, Error> {
    if args.tunnels.is_some() {
        return refused(
            "--tunnels requires --cidr or --new-cluster. In an existing cluster, the pools \
             determine which tunnels a node has",
        );
    }
    if args.namespace.is_some() && args.new_nodes().or(args.add_pods).is_none() {
        return refused(
            "--namespace applies only to new pods. Use it with --add-pods or --add-nodes",
        );
    }
    let mut kinds = Kinds::VERDICTS.with(EVERY_SERVICE);
    if !args.reclaim_leaks && args.block_size.is_empty() {
        // Only leaks depend on these.
        kinds = kinds.without(Kinds::VMS);
    }
    let read = Read {
        kinds,
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Confirmed,
    };
    let mut loaded = Loaded::read(Source::input(&args.source, &args.judging.complete), read)?;
    let missing = loaded.dump.missing;
    if missing.pools || missing.blocks {
        let kind = if missing.pools { "IPPool" } else { "IPAMBlock" };
        return refused(format!(
            "cannot determine which addresses are free, because the dump has no {kind} objects. \
             Create a complete dump with `ipamctl collect FILE`, or plan a new cluster with \
             --new-cluster"
        ));
    }
    loaded.state_assigner(args.assigner.assigned_by);
    loaded.require_assigner()?;
    if let Some(other) = loaded.scope().of_cluster() {
        return refused(format!(
            "cannot simulate this cluster, because its pods get their addresses from {}, not \
             from Calico IPAM. To plan a new cluster, use --new-cluster",
            other.name()
        ));
    }
    if loaded.known_config().is_none() {
        note("note: the IPAM configuration is unknown, so the simulation assumes the defaults");
    }
    Ok(loaded)
}

/// Tells the user about added pools of a family that new pods do not request.
fn note_unused_pools(args: &SimulateArgs, needs: &[Need]) {
    for (_, cidr) in &args.add_pool {
        if !needs.iter().any(|need| need.family == Family::of(*cidr)) {
            note(format_args!(
                "note: the new pods get no addresses from {cidr}. They use only the address \
                 families that existing pods have or that their namespace requests"
            ));
        }
    }
}

/// Returns the number of host bits in the smallest block of an enabled pool.
fn smallest_block_bits(capacity: &Capacity) -> u8 {
    let pools = FAMILIES
        .map(|family| enabled(capacity.pool_rows(), family))
        .concat();
    let host_bits = pools
        .iter()
        .map(|p| p.cidr.max_prefix_len().saturating_sub(p.pool.block_size));
    host_bits.min().unwrap_or(0)
}

fn has_new_finding(after: &[AnyFinding], before: &[AnyFinding]) -> bool {
    let is_known = |new: &AnyFinding| {
        before
            .iter()
            .any(|old| old.kind == new.kind && old.object == new.object)
    };
    !after.iter().all(is_known)
}

/// Runs the command on a cluster or dump.
pub(super) fn run(args: &SimulateArgs) -> Result<CommandResult, Error> {
    let mut loaded = load(args)?;
    loaded.read_networks();
    let now = args.judging.now();
    loaded.cache.set_time(Some(now));
    let cluster = Known::of(&loaded, now).with_requests(None)?;
    let facts = cluster.facts();
    let before = loaded.capacity()?;
    let scope = loaded.scope();
    let mut changed = Changed::new(args, &loaded, &before)?;
    let demand_before = Demand::of(&loaded.cache, &scope, before.pool_rows());
    let scope_after = loaded.scope_with_pools(changed.capacity.pool_rows());
    let demand = Demand::of(&loaded.cache, &scope_after, changed.capacity.pool_rows());
    let all = Population::new(args, &loaded, demand, changed.capacity.pool_rows())?;
    let nodes = all.old.len() + all.new.len();
    let added = all.new.len() * all.pods_per_node + args.add_pods.unwrap_or(0);
    if added > 0 {
        note_unused_pools(args, &all.needs);
    }
    let host_bits = smallest_block_bits(&changed.capacity);
    check_size(nodes, added, host_bits, &args.config(loaded.config())?)?;

    for name in &args.disable_pool {
        let (_, cidr) = find_pool(changed.capacity.pool_rows(), name)?;
        if let Some(warning) = stranded_machines(&loaded.cache, cidr) {
            note(format_args!("warning: {warning}"));
        }
    }
    let creation = Creation::of(&loaded, facts, &changed.added_pools(), &args.reserve);
    let target = args.assigner.pass_on(args.source.target());
    let allocations = changed.free(args, &loaded, now);
    let progress = Progress::new("addresses assigned");
    let needed_tunnels = needed_vxlan_tunnels(
        &loaded.cache,
        loaded.capabilities(),
        changed.capacity.pool_rows(),
        &changed.tunnels,
    );
    let mut placement = Placement::new(changed.capacity, changed.tunnels, now)
        .with_progress(move |assigned| progress.set(assigned));
    allocations.place(&loaded, &needed_tunnels, &mut placement);
    all.place(args, &mut placement)?;
    let placed = placement.finish();
    let after = placed.capacity;
    let shortfalls = placed.shortfalls;

    let findings = audit_pools(&after, &loaded.cache, &scope);
    let known = audit_pools(&before, &loaded.cache, &scope);
    let adds_findings = has_new_finding(&findings, &known);
    let planned = Facts {
        pools: after.pool_rows(),
        capacity: Some(&after),
        ..facts
    };

    let old = figures(&before, &allocations.borrowed_before);
    let new = figures(&after, &allocations.borrowed_after);
    let sums = |pools: &BTreeMap<String, PoolFigures>| ClusterFigures {
        borrowed: pools.values().map(|pool| pool.borrowed).sum(),
        routes: pools.values().map(|pool| pool.routes).sum(),
        ..ClusterFigures::default()
    };
    let of_pods = shortfalls.iter().filter(|s| s.is_of_pods());
    let summary = SimulationSummary {
        before: ClusterFigures {
            nodes: all.old.len(),
            nodes_without_room: all.without_room(args, &before, &demand_before, &[], now),
            pods: all.pods,
            pods_without_address: all.waiting.values().sum(),
            ..sums(&old)
        },
        after: ClusterFigures {
            nodes,
            nodes_without_room: all.without_room(args, &after, &all.demand, &all.new, now),
            pods: all.pods + added,
            pods_without_address: of_pods.map(|s| s.missing).sum(),
            ..sums(&new)
        },
        reclaimed: allocations.reclaimed,
        first_failure: shortfalls.into_iter().next(),
        findings: CheckItem::of_planned(&planned, &findings),
        steps: Vec::from_iter(
            creation
                .steps
                .iter()
                .map(|step| DiagnosedStep::new(step, &target)),
        ),
        refusal: creation.refusal.clone(),
    };
    let pools = side_by_side(&after, old, new);
    let text = |screen: &Screen| {
        text::text(args, &pools, &summary, screen)
            + &creation.text(&target, screen)
            + &as_new_cluster(args, all.pods_per_node, screen)
    };
    let result = CommandResult {
        text: args.output.render_with(&pools, Some(&summary), text)?,
        problems: summary.first_failure.is_some() || adds_findings || summary.refusal.is_some(),
    };
    Ok(not_judged(args, &loaded).append_to(result, &args.output))
}

/// Returns the pool that the nodes of `--nodes` would need alone. The user may have meant a new
/// cluster, and happen to have a kubeconfig.
fn as_new_cluster(args: &SimulateArgs, pods_per_node: usize, screen: &Screen) -> String {
    let Some(nodes) = args.nodes else {
        return String::new();
    };
    let plan = Plan {
        nodes,
        pods: nodes * pods_per_node,
        tunnels: 1,
        config: Config::default(),
    };
    let Some(pool) = plan.recommended(&[]) else {
        return String::new();
    };
    let text = format!(
        "A new cluster of {} would need {}. To plan a new cluster, use --new-cluster.",
        plan.describe(),
        pool.describe()
    );
    screen.fold(&text, 0)
}

fn not_judged(args: &SimulateArgs, loaded: &Loaded) -> NotJudged {
    let mut not_judged = loaded.not_judged(&["Pod", "Node", "IPAMBlock", "IPPool"]);
    // Every cluster has a Service, that of its API server.
    let lacks_services = loaded.dump.services.iter().next().is_none();
    if loaded.were_services_refused() || (lacks_services && !args.add_pool.is_empty()) {
        not_judged.add_cluster_ips();
    }
    not_judged
}

fn side_by_side(
    capacity: &Capacity,
    mut before: BTreeMap<String, PoolFigures>,
    after: BTreeMap<String, PoolFigures>,
) -> Vec<SimulatedPool> {
    let pool = |(name, after): (String, PoolFigures)| {
        let row = capacity.pool_rows().iter().find(|row| row.key == name);
        let cidr = row.and_then(|row| row.value.cidr.as_ref().ok());
        SimulatedPool {
            cidr: cidr.map_or_else(|| "?".into(), ToString::to_string),
            before: before.remove(&name),
            name,
            after,
        }
    };
    after.into_iter().map(pool).collect()
}
