//! The live recheck before a release: reads the owner and the node from the API server, and judges
//! the allocation again with the same rules as the planner. The operator and `ipamctl release` both
//! use it.
//!
//! # Guarantees
//!
//! An address is released only if this evidence, which is read after the decision, still proves that
//! it is leaked. A read that fails keeps the address.
//!
//! # Assumptions
//!
//! A pod that starts after the recheck gets a new allocation. The release names the old one
//! exactly, so it cannot affect the new one.
//!
//! The API server returns current objects. From Kubernetes 1.38, it answers these reads from its
//! watch cache, which can lack a pod if the server kept running through a restore of etcd without a
//! revision bump.

mod nodes;
mod rivals;
mod young;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use chrono::TimeDelta;
use futures::StreamExt as _;
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodFacts, PodId, VmId, VmiFacts};
use ipam_accounting::inventory::{AllocRef, CachedBlock, Slot};
use ipam_accounting::judge::{SandboxRelation, Unknown, node_has_departed};
use ipam_accounting::schedule::Wait;
use ipam_accounting::{Evidence, Inventory, Verdict, judge};
use ipam_client::{Connection, lookup};
use ipam_objects::update::ResourceKind;

pub use self::nodes::{LiveNode, WholeNode};
use self::rivals::JudgedRivals;
use self::young::young_until;
pub use self::young::{REPORTED_AFTER, YoungUnits};
use crate::release_rules::node_of_containers;

/// Source of live evidence for the recheck. By default every method returns `None`, which means
/// that there is nothing fresher than the cache.
pub trait Recheck: Send + Sync {
    /// Reads a pod.
    fn pod(
        &self,
        _namespace: &str,
        _name: &str,
    ) -> impl Future<Output = Option<Lookup<PodFacts<String>>>> + Send {
        std::future::ready(None)
    }
    /// Reads a node.
    fn node(&self, _name: &str) -> impl Future<Output = Option<Lookup<LiveNode>>> + Send {
        std::future::ready(None)
    }
    /// Reads a node, and whether it is ready.
    #[doc(hidden)]
    fn whole_node(&self, name: &str) -> impl Future<Output = Option<Lookup<WholeNode>>> + Send {
        async move { Some(self.node(name).await?.map(WholeNode::from)) }
    }
    /// Reads a virtual machine.
    fn vm(&self, _namespace: &str, _name: &str) -> impl Future<Output = Option<Lookup<()>>> + Send {
        std::future::ready(None)
    }
    /// Reads a virtual machine instance.
    fn vmi(
        &self,
        _namespace: &str,
        _name: &str,
    ) -> impl Future<Output = Option<Lookup<VmiFacts>>> + Send {
        std::future::ready(None)
    }
    /// Returns the maximum number of concurrent requests.
    fn at_once(&self) -> usize {
        16
    }
    /// Completes at the deadline for all requests of one kind. Objects that have not been read by
    /// then are `Unsure`.
    fn time_limit(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// The recheck for a dump, which cannot have changed.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoRecheck;

impl Recheck for NoRecheck {}

/// The recheck against a live cluster.
#[derive(Clone, Debug)]
pub struct ClusterRecheck {
    /// Connection to the API server.
    pub connection: Connection,
    /// Maximum number of concurrent requests per kind.
    pub at_once: usize,
}

impl Recheck for ClusterRecheck {
    async fn pod(&self, namespace: &str, name: &str) -> Option<Lookup<PodFacts<String>>> {
        Some(
            lookup(&self.connection, ResourceKind::Pod, namespace, name)
                .await
                .map(|o| o.pod()),
        )
    }
    async fn node(&self, name: &str) -> Option<Lookup<LiveNode>> {
        Some(self.whole_node(name).await?.map(|node| node.live))
    }
    async fn whole_node(&self, name: &str) -> Option<Lookup<WholeNode>> {
        Some(
            lookup(&self.connection, ResourceKind::Node, "", name)
                .await
                .map(|node| WholeNode::from_object(&node)),
        )
    }
    async fn vm(&self, namespace: &str, name: &str) -> Option<Lookup<()>> {
        Some(
            lookup(&self.connection, ResourceKind::Vm, namespace, name)
                .await
                .map(|_| ()),
        )
    }
    async fn vmi(&self, namespace: &str, name: &str) -> Option<Lookup<VmiFacts>> {
        Some(
            lookup(&self.connection, ResourceKind::Vmi, namespace, name)
                .await
                .map(|o| o.vmi()),
        )
    }
    fn at_once(&self) -> usize {
        self.at_once
    }
    #[expect(
        clippy::disallowed_methods,
        reason = "the caller races its requests against this deadline"
    )]
    async fn time_limit(&self) {
        tokio::time::sleep(RECHECK_TIMEOUT).await;
    }
}

/// Deadline for all requests of one kind, so that a slow server does not stall the caller.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// The terms on which a release was decided.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// Whether leaks have waited as the schedule demands. A user may release them at once.
    pub scheduled: bool,
    /// Whether a user vouches that allocations without a known owner are unused.
    pub unowned: bool,
    /// Cooldown of released addresses.
    pub cooldown: TimeDelta,
}

/// Why an allocation must be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The allocation is not leaked, but has this verdict.
    NotLeaked(Verdict),
    /// The allocation has not waited for a grace period, and its pod may be about to report it.
    Young,
    /// The node of the allocation is opted out.
    OptedOut,
    /// Containers may still run on the node: it is not ready, or the release relies on its
    /// departure, which is no longer certain.
    NodePresent,
    /// The write would also free an address of the block that is in use.
    FreesUsed,
}

/// The evidence of the cache, overlaid with live objects.
pub struct LiveEvidence<'a> {
    cache: &'a Inventory,
    pods: BTreeMap<PodId, Lookup<PodFacts>>,
    nodes: BTreeMap<NodeId, Lookup<()>>,
    /// Addresses that live pods use, each with the first of these pods.
    reporters: BTreeMap<IpAddr, PodId>,
    /// Tunnel addresses, with the nodes that report them.
    tunnels: BTreeMap<IpAddr, NodeId>,
    /// Nodes that are opted out.
    opted_out: BTreeSet<NodeId>,
    /// Nodes that keep their leaks, because they are not ready.
    unready: BTreeSet<NodeId>,
    vms: BTreeMap<VmId, Lookup<()>>,
    vmis: BTreeMap<VmId, Lookup<VmiFacts>>,
    rivals: JudgedRivals,
}

/// The objects that a recheck reads.
#[derive(Default)]
struct Involved {
    pods: BTreeSet<PodId>,
    nodes: BTreeSet<NodeId>,
    vms: BTreeSet<VmId>,
}

impl Involved {
    /// Returns the owners and nodes of allocations, and of those of the same addresses in other
    /// blocks.
    fn in_allocations(cache: &Inventory, allocations: impl Iterator<Item = AllocRef>) -> Self {
        let mut involved = Self::default();
        let own = Vec::from_iter(allocations);
        for at in cache.rivals(&own).into_iter().chain(own) {
            let Some((_, slot)) = cache.slot(at) else {
                continue;
            };
            involved.nodes.extend(slot.node());
            involved.nodes.extend(node_of_containers(cache, slot));
            match slot.class() {
                OwnerClass::Pod(pod) => drop(involved.pods.insert(pod)),
                OwnerClass::Vm(Some(vm)) => drop(involved.vms.insert(vm)),
                _ => {}
            }
        }
        involved
    }
}

/// Stands for a node that is not in the cache, and therefore is not the node of any allocation.
const UNKNOWN_NODE_ID: NodeId = NodeId(u32::MAX);

impl<'a> LiveEvidence<'a> {
    /// Returns the evidence of the cache alone.
    pub fn cached(cache: &'a Inventory) -> Self {
        Self {
            cache,
            pods: BTreeMap::new(),
            nodes: BTreeMap::new(),
            reporters: BTreeMap::new(),
            tunnels: BTreeMap::new(),
            opted_out: BTreeSet::new(),
            unready: BTreeSet::new(),
            vms: BTreeMap::new(),
            vmis: BTreeMap::new(),
            rivals: JudgedRivals::default(),
        }
    }

    /// Reads the owners and nodes of allocations, each object once, with a limited number of
    /// concurrent requests.
    pub async fn gather(
        cache: &'a Inventory,
        recheck: &impl Recheck,
        allocations: impl Iterator<Item = AllocRef>,
    ) -> Self {
        let Involved { pods, nodes, vms } = Involved::in_allocations(cache, allocations);
        let pods = read_concurrently(pods, recheck, |pod| async move {
            let (namespace, name) = cache.pod_name(pod);
            let answer = recheck.pod(namespace, name).await?;
            Some(answer.map(|f| {
                let mut facts = f.map_node(|n| cache.node_id(&n).unwrap_or(UNKNOWN_NODE_ID));
                facts.finish(cache.time());
                facts
            }))
        });
        let nodes = read_concurrently(nodes, recheck, |node| {
            recheck.whole_node(cache.node_text(node))
        });
        let vmis = read_concurrently(vms.clone(), recheck, |vm| async move {
            let (namespace, name) = cache.vm_name(vm);
            recheck.vmi(namespace, name).await
        });
        let vms = read_concurrently(vms, recheck, |vm| async move {
            let (namespace, name) = cache.vm_name(vm);
            recheck.vm(namespace, name).await
        });
        // All kinds are read concurrently, so that the answers are from about the same time.
        let (nodes, pods, vms, vmis) = futures::join!(nodes, pods, vms, vmis);
        let mut evidence = Self {
            vms,
            vmis,
            ..Self::cached(cache)
        };
        for (node, live) in nodes {
            evidence.add_node(node, live);
        }
        for (pod, live) in pods {
            evidence.add_pod(pod, live);
        }
        evidence
    }

    fn add_pod(&mut self, pod: PodId, live: Lookup<PodFacts>) {
        if let Lookup::Seen(facts) = &live
            && facts.vouches()
        {
            for ip in &facts.ips {
                self.reporters.entry(*ip).or_insert(pod);
            }
        }
        self.pods.insert(pod, live);
    }

    /// Returns why the allocation at `at` must be kept, or `None` if its release is confirmed.
    /// `wait` is what the leak had to wait for when its release was decided.
    pub fn objection(&self, at: AllocRef, wait: Wait, terms: Terms) -> Option<Objection> {
        let Some((block, slot)) = self.cache.slot(at) else {
            return Some(Objection::NotLeaked(Verdict::Unknown(Unknown::NoOwner)));
        };
        self.keeps(block, slot, wait, terms)
            .or_else(|| self.objection_of_rivals(at, terms))
            .or_else(|| {
                self.frees_used(block, terms)
                    .then_some(Objection::FreesUsed)
            })
    }

    /// Returns why an allocation must be kept, or `None` if it is still a leak.
    fn keeps(
        &self,
        block: &CachedBlock,
        slot: &Slot,
        wait: Wait,
        terms: Terms,
    ) -> Option<Objection> {
        if slot.node().is_some_and(|n| self.opted_out.contains(&n)) {
            return Some(Objection::OptedOut);
        }
        let allocation = self.cache.allocation(block, slot);
        let leak = match judge(&allocation, self) {
            Verdict::Leaked(leak) => leak,
            Verdict::Unknown(Unknown::NoOwner) if terms.unowned => return None,
            verdict => return Some(Objection::NotLeaked(verdict)),
        };
        if wait == Wait::Now && !node_has_departed(&allocation, self) {
            return Some(Objection::NodePresent);
        }
        if let Some(objection) = self.objection_of_node(slot) {
            return Some(objection);
        }
        let has_waited = terms.scheduled && wait != Wait::Now;
        let is_young = young_until(leak, allocation.allocated)
            .is_some_and(|until| self.cache.time().is_none_or(|now| now < until));
        (!has_waited && is_young).then_some(Objection::Young)
    }

    /// Returns whether a release in a block would also free an address that a pod or node which
    /// was just read reports.
    fn frees_used(&self, block: &CachedBlock, terms: Terms) -> bool {
        let range = block.cidr.network()..=block.cidr.broadcast();
        let pods = self.reporters.range(range.clone()).map(|(ip, _)| ip);
        let mut reported = pods.chain(self.tunnels.range(range).map(|(ip, _)| ip));
        self.cache.frees_more(block.cidr, terms.cooldown)
            && reported.any(|ip| !block.has_owner_at(*ip))
    }

    /// Returns a description of the observed state of an allocation's owner and node.
    pub fn describe(&self, at: AllocRef) -> String {
        let Some((_, slot)) = self.cache.slot(at) else {
            return String::new();
        };
        let mut seen = Vec::new();
        let mut say = |what: &str, name: &str, state: Option<&'static str>| {
            seen.push(format!(
                "{what} {name}: {}",
                state.unwrap_or("not rechecked")
            ));
        };
        fn result_name<T>(lookup: Option<&Lookup<T>>) -> Option<&'static str> {
            lookup.map(|l| match l {
                Lookup::Seen(_) => "exists",
                Lookup::Absent => "does not exist",
                Lookup::Unsure => "unknown",
            })
        }
        match slot.class() {
            OwnerClass::Pod(pod) => say(
                "pod",
                self.cache.pod_text(pod),
                result_name(self.pods.get(&pod)),
            ),
            OwnerClass::Vm(Some(vm)) => {
                say("VM", self.cache.vm_text(vm), result_name(self.vms.get(&vm)));
                say(
                    "VM instance",
                    self.cache.vm_text(vm),
                    result_name(self.vmis.get(&vm)),
                );
            }
            _ => {}
        }
        if let Some(node) = slot.node() {
            say(
                "node",
                self.cache.node_text(node),
                result_name(self.nodes.get(&node)),
            );
        }
        seen.join("; ")
    }
}

impl Evidence for LiveEvidence<'_> {
    fn node(&self, node: NodeId) -> Lookup<()> {
        self.nodes
            .get(&node)
            .copied()
            .unwrap_or_else(|| self.cache.node(node))
    }

    fn pod(&self, pod: PodId) -> Lookup<&PodFacts> {
        match self.pods.get(&pod) {
            Some(Lookup::Seen(facts)) => Lookup::Seen(facts),
            Some(Lookup::Absent) => Lookup::Absent,
            Some(Lookup::Unsure) => Lookup::Unsure,
            None => self.cache.pod(pod),
        }
    }

    fn vm(&self, vm: VmId) -> Lookup<()> {
        self.vms
            .get(&vm)
            .copied()
            .unwrap_or_else(|| self.cache.vm(vm))
    }

    fn vmi(&self, vm: VmId) -> Lookup<VmiFacts> {
        self.vmis
            .get(&vm)
            .copied()
            .unwrap_or_else(|| self.cache.vmi(vm))
    }

    fn reporter(&self, ip: IpAddr, owner: Option<PodId>) -> Option<PodId> {
        let live = self.reporters.get(&ip).copied();
        live.or_else(|| self.cache.reporter(ip, owner))
    }

    fn vm_reports(&self, ip: IpAddr, vm: VmId) -> bool {
        let live = self.reporters.get(&ip);
        live.is_some_and(|pod| self.cache.runs_vm(*pod, vm)) || self.cache.vm_reports(ip, vm)
    }

    fn node_reporter(&self, ip: IpAddr, of: Option<NodeId>) -> Option<NodeId> {
        let live = self.tunnels.get(&ip).copied();
        let known = self.cache.node_reporter(ip, of);
        known.filter(|node| of == Some(*node)).or(live).or(known)
    }

    fn sandbox_relation(&self, ip: IpAddr, pod: PodId, facts: &PodFacts) -> SandboxRelation {
        self.cache.sandbox_relation(ip, pod, facts)
    }

    fn is_outside_default_network(&self, ip: IpAddr, pod: PodId) -> bool {
        self.cache.is_outside_default_network(ip, pod)
    }
}

/// Returns whether a node is absent at this moment. Without live evidence, the cache decides.
pub async fn node_is_absent(cache: &Inventory, recheck: &impl Recheck, name: &str) -> bool {
    match read_concurrently([name].into(), recheck, |name| recheck.node(name))
        .await
        .remove(name)
    {
        Some(answer) => answer.is_absent(),
        None => cache
            .node_id(name)
            .is_some_and(|node| cache.node(node).is_absent()),
    }
}

/// Reads objects concurrently. Objects without live evidence are omitted, and objects that were not
/// read before the deadline are `Unsure`.
async fn read_concurrently<K: Copy + Ord, T, F: Future<Output = Option<Lookup<T>>>>(
    about: BTreeSet<K>,
    recheck: &impl Recheck,
    ask: impl Fn(K) -> F,
) -> BTreeMap<K, Lookup<T>> {
    let questions = futures::stream::iter(about.iter().copied()).map(|key| {
        let answer = ask(key);
        async move { (key, answer.await) }
    });
    let in_time = questions
        .buffer_unordered(recheck.at_once())
        .take_until(Box::pin(recheck.time_limit()));
    let mut answers: BTreeMap<K, Option<Lookup<T>>> = in_time.collect().await;
    about
        .into_iter()
        .filter_map(|key| Some((key, answers.remove(&key).unwrap_or(Some(Lookup::Unsure))?)))
        .collect()
}

#[cfg(test)]
mod tests;
