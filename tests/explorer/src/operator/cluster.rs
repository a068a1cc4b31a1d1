//! The simulated cluster: pods with their addresses, the objects of the API server, and the CNI
//! plugin, which assigns and releases addresses through the library.

mod leftovers;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use ipam::model::{AffinityKind, AffinityState, BlockKind};
use ipam::{AutoAssign, Clock as _, HandleId, IpNet, Ipam, MemStore, Owner, Use};
use ipam_accounting::facts::{Lookup, NodeFacts, PodFacts, UnixSeconds};
use ipam_objects::Update;
use ipam_objects::opt_out::OptOut;
use ipam_objects::update::ResourceKind;
use ipam_operator::clocks::SimClock;

pub(super) use self::server::Server;
use super::events::{Event, Node, Pod, STEADY};
use crate::gate::{Ending, Gate, Gated, RowSet};

/// Namespace of all pods.
const NAMESPACE: &str = "ns";
/// Handles of the first sandboxes, which the gate can tell apart.
const HANDLES: [&str; 6] = ["s", "h1", "h2", "h3", "h4", "h5"];

/// Pods and nodes of the API server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Objects {
    pods: BTreeMap<Pod, PodFacts<String>>,
    /// Nodes, each with whether it is opted out.
    pub(super) nodes: BTreeMap<Node, bool>,
    /// The kubelets that do not work.
    kubelets: BTreeMap<Node, Kubelet>,
}

/// The state of a kubelet, which its node shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kubelet {
    Works,
    Silent,
    /// The machine is off.
    Fenced,
}

/// Whether the containers of a pod run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Life {
    Runs,
    /// The containers still run, although the pod was deleted by force. Since then, the kubelet has
    /// worked for this number of halves of a grace period.
    Lingers(u32),
    Ended,
}

/// The network of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Sandbox {
    pod: Pod,
    node: Node,
    handle: String,
    ips: Vec<IpAddr>,
    life: Life,
}

/// Everything in the cluster that is not in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) objects: Objects,
    sandboxes: Vec<Sandbox>,
    /// Leaked addresses that must not be released, with their handles.
    excluded: BTreeSet<(IpAddr, String)>,
    /// Handles that the operator need not finish.
    excused: BTreeSet<String>,
    /// Objects that have disappeared by mistake, and the time at which they did.
    vanished: Option<(u32, Objects)>,
}

/// The cluster.
pub(super) struct Cluster {
    state: Arc<Mutex<State>>,
    store: MemStore,
    gate: Gate,
    /// Number of the plugin as a client of the store.
    actor: usize,
    plugin: Ipam<Gated, Arc<SimClock>>,
    clock: Arc<SimClock>,
    /// Number of addresses in the pool.
    size: usize,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn pod_name(pod: Pod) -> String {
    format!("p{pod}")
}

fn opt_out() -> OptOut {
    OptOut {
        value: "true".into(),
        inside: false,
    }
}

impl Objects {
    /// Returns the state of a pod as a watch shows it.
    fn pod(&self, pod: Pod) -> Update {
        let facts = self.pods.get(&pod).cloned();
        let facts = facts.map_or(Lookup::Absent, Lookup::Seen);
        Update::Pod(NAMESPACE.into(), pod_name(pod), facts)
    }

    fn kubelet(&self, node: Node) -> Kubelet {
        self.kubelets.get(&node).copied().unwrap_or(Kubelet::Works)
    }

    /// Returns the state of a node as a watch shows it.
    fn node(&self, node: Node) -> [Update; 2] {
        let (name, excluded) = (node.to_string(), self.nodes.get(&node));
        let mut facts = NodeFacts::default();
        facts.host.is_not_ready = self.kubelet(node) != Kubelet::Works;
        facts.host.is_shut_down = self.kubelet(node) == Kubelet::Fenced;
        let facts = excluded.map_or(Lookup::Absent, |_| Lookup::Seen(facts));
        let opt_out = (excluded == Some(&true)).then(opt_out);
        [
            Update::Node(name.clone(), facts),
            Update::OptOut(ResourceKind::Node, name, opt_out),
        ]
    }

    /// Returns the state of all objects that `of` names.
    pub(super) fn updates(&self, of: &Self) -> Vec<Update> {
        let pods = of.pods.keys().map(|pod| self.pod(*pod));
        let nodes = of.nodes.keys().flat_map(|node| self.node(*node));
        pods.chain(nodes).collect()
    }
}

impl State {
    /// Returns the last sandbox of a pod.
    fn last(&self, pod: Pod) -> Option<&Sandbox> {
        self.sandboxes.iter().rfind(|s| s.pod == pod)
    }

    fn running(&self) -> impl Iterator<Item = &Sandbox> {
        self.sandboxes.iter().filter(|s| s.life != Life::Ended)
    }

    /// Returns the position of a sandbox whose pod was deleted by force.
    fn lingers(&self, pod: Pod) -> Option<usize> {
        let lingers = |s: &Sandbox| s.pod == pod && matches!(s.life, Life::Lingers(_));
        self.sandboxes.iter().position(lingers)
    }

    /// Adds a pod that runs with these addresses, without a report.
    fn run(&mut self, sandbox: Sandbox, now: ipam::Time) -> Vec<Update> {
        let facts = PodFacts {
            node: Some(sandbox.node.to_string()),
            created: UnixSeconds::of(now),
            ..PodFacts::default()
        };
        let pod = sandbox.pod;
        self.objects.pods.insert(pod, facts);
        self.sandboxes.push(sandbox);
        vec![self.objects.pod(pod)]
    }

    /// Deletes the object of a pod.
    fn end(&mut self, pod: Pod, life: Life) -> Vec<Update> {
        self.objects.pods.remove(&pod);
        if let Some(last) = self.sandboxes.iter_mut().rfind(|s| s.pod == pod) {
            last.life = life;
        }
        vec![self.objects.pod(pod)]
    }

    /// Ends the containers of a pod that was deleted by force.
    fn stop(&mut self, pod: Pod) -> Vec<Update> {
        if let Some(at) = self.lingers(pod) {
            self.sandboxes[at].life = Life::Ended;
        }
        Vec::new()
    }

    /// Returns whether the kubelet of a sandbox works.
    fn is_tended(&self, sandbox: &Sandbox) -> bool {
        self.objects.kubelet(sandbox.node) == Kubelet::Works
    }

    /// Changes the state of a kubelet. A machine that is switched off loses its pods.
    fn set_kubelet(&mut self, node: Node, kubelet: Kubelet) -> Vec<Update> {
        match kubelet {
            Kubelet::Works => self.objects.kubelets.remove(&node),
            _ => self.objects.kubelets.insert(node, kubelet),
        };
        let mut updates = Vec::from(self.objects.node(node));
        if kubelet == Kubelet::Fenced {
            for sandbox in self.sandboxes.iter_mut().filter(|s| s.node == node) {
                if std::mem::replace(&mut sandbox.life, Life::Ended) == Life::Runs {
                    self.objects.pods.remove(&sandbox.pod);
                    updates.push(self.objects.pod(sandbox.pod));
                }
            }
        }
        updates
    }

    /// Shows the last address of a pod in its status.
    fn report(&mut self, pod: Pod) -> Vec<Update> {
        let ip = self.last(pod).and_then(|s| s.ips.last().copied());
        if let Some(facts) = self.objects.pods.get_mut(&pod) {
            facts.ips = ip.into_iter().collect();
            (facts.reported, facts.primary) = (true, 1);
        }
        vec![self.objects.pod(pod)]
    }

    /// Excludes the leaked addresses of these sandboxes from releases.
    fn exclude(&mut self, held: &[(IpAddr, String)], of: impl Fn(&Sandbox) -> bool) {
        for sandbox in self
            .sandboxes
            .iter()
            .filter(|s| s.life == Life::Ended && of(s))
        {
            let leaked = held.iter().filter(|(_, handle)| *handle == sandbox.handle);
            self.excluded.extend(leaked.cloned());
        }
    }

    /// Removes most pods, or all nodes but one with their pods.
    fn vanish(&mut self, tick: u32, nodes: bool) -> Vec<Update> {
        let stays = |(pod, facts): &(Pod, PodFacts<String>)| {
            if nodes {
                facts.node.as_deref() == Some("a")
            } else {
                *pod >= STEADY
            }
        };
        let pods = std::mem::take(&mut self.objects.pods).into_iter();
        let (stay, pods) = pods.partition(stays);
        self.objects.pods = stay;
        let from = if nodes { 'b' } else { Node::MAX };
        let gone = Objects {
            pods,
            nodes: self.objects.nodes.split_off(&from),
            kubelets: BTreeMap::new(),
        };
        let updates = self.objects.updates(&gone);
        self.vanished = Some((tick, gone));
        updates
    }

    fn restore(&mut self) -> Vec<Update> {
        let (_, back) = self.vanished.take().unwrap_or_default();
        self.objects.pods.extend(back.pods.clone());
        self.objects.nodes.extend(back.nodes.clone());
        self.objects.updates(&back)
    }
}

impl Cluster {
    /// Creates a cluster over a store with `size` addresses. `actor` is the number of the plugin as
    /// a client of the store.
    pub(super) fn new(
        state: State,
        (store, gate): (&MemStore, &Gate),
        actor: usize,
        clock: &Arc<SimClock>,
        size: usize,
    ) -> Self {
        let gated = Gated::new(gate.clone(), store.clone(), actor, RowSet::MAX);
        Self {
            state: Arc::new(Mutex::new(state)),
            plugin: Ipam::new(gated, clock.clone()),
            store: store.clone(),
            gate: gate.clone(),
            actor,
            clock: clock.clone(),
            size,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns the API server for a replica of the operator.
    pub(super) fn server(&self, requests: Gated) -> Server {
        Server {
            requests,
            state: self.state.clone(),
        }
    }

    /// Runs a call of the plugin to its end.
    fn call<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let polled = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            if let Poll::Ready(done) = polled {
                self.gate.reset(self.actor);
                return done;
            }
            self.gate.grant(self.actor, 0, Ending::Done);
        }
    }

    /// Returns all allocated addresses with their handles.
    pub(super) fn held(&self) -> Vec<(IpAddr, String)> {
        let mut held = Vec::new();
        for row in self.store.rows::<BlockKind>() {
            let entries = row
                .value
                .allocated()
                .filter(|(_, e)| e.released_at.is_none());
            held.extend(entries.filter_map(|(ordinal, entry)| {
                Some((
                    row.key.ip(ordinal)?,
                    entry.handle.clone().unwrap_or_default(),
                ))
            }));
        }
        held
    }

    /// Returns the allocated addresses of nodes that do not exist, each with its node.
    pub(super) fn of_absent_nodes(&self) -> Vec<(IpAddr, Node)> {
        let (state, held) = (self.state(), self.held());
        let of_absent = |(ip, handle): (IpAddr, String)| {
            let node = state.sandboxes.iter().rfind(|s| s.handle == handle)?.node;
            (!state.objects.nodes.contains_key(&node)).then_some((ip, node))
        };
        held.into_iter().filter_map(of_absent).collect()
    }

    /// Returns whether an event can happen while the addresses `held` are allocated. `busy` is
    /// whether a replica runs a pass, and `writing` whether a write is in flight, which nothing can
    /// stop any more.
    pub(super) fn allows(
        &self,
        event: Event,
        held: &[(IpAddr, String)],
        busy: bool,
        writing: bool,
    ) -> bool {
        let state = self.state();
        let exists = |pod| state.objects.pods.contains_key(&pod);
        let registered = |node| state.objects.nodes.contains_key(&node);
        let unused = |s: &&Sandbox| state.running().all(|other| other.handle != s.handle);
        let ended = |pod| state.last(pod).filter(unused);
        let leaked =
            |pod| ended(pod).is_some_and(|s| held.iter().any(|(_, handle)| *handle == s.handle));
        let room = held.len() < self.size;
        let kubelet = |node| state.objects.kubelet(node);
        let works = |node| registered(node) && kubelet(node) == Kubelet::Works;
        let tended = |pod| state.last(pod).is_some_and(|s| state.is_tended(s));
        match event {
            Event::Start(pod, node) => works(node) && !exists(pod) && room,
            Event::StartAgain(pod, node) => {
                let free = works(node) && !exists(pod) && ended(pod).is_some();
                free && (room || leaked(pod))
            }
            Event::Report(pod) => {
                tended(pod) && state.objects.pods.get(&pod).is_some_and(|f| !f.reported)
            }
            Event::End(pod) | Event::Lose(pod) => exists(pod) && tended(pod),
            Event::Force(pod) => exists(pod),
            Event::Stop(pod) => {
                let lingering = state.lingers(pod).map(|at| &state.sandboxes[at]);
                lingering.is_some_and(|sandbox| state.is_tended(sandbox))
            }
            Event::Silence(node) => works(node),
            Event::Return(node) | Event::Fence(node) => {
                registered(node) && kubelet(node) == Kubelet::Silent
            }
            Event::Release(pod) => leaked(pod),
            Event::Join(node) => !registered(node) && state.vanished.is_none(),
            Event::Depart(node) => registered(node) && state.running().all(|s| s.node != node),
            Event::Adopt(pod, of) => !exists(pod) && leaked(of) && !writing,
            Event::ExcludeNamespace => !writing,
            Event::ExcludeNode(node) => registered(node) && !busy && !writing,
            Event::VanishPods | Event::VanishNodes => state.vanished.is_none(),
            Event::Restore => state.vanished.is_some(),
        }
    }

    /// Returns whether half a grace period may pass. A kubelet ends the containers of a pod that
    /// was deleted by force before it has worked for a whole one. Objects that have disappeared by
    /// mistake return after `patience` halves.
    pub(super) fn may_wait(&self, tick: u32, patience: u32) -> bool {
        let state = self.state();
        let overdue = |s: &Sandbox| matches!(s.life, Life::Lingers(1..)) && state.is_tended(s);
        let vanished = state.vanished.as_ref();
        !state.sandboxes.iter().any(overdue)
            && vanished.is_none_or(|(since, _)| tick - since < patience)
    }

    /// Lets half a grace period pass for the kubelets that work.
    pub(super) fn wait(&self) {
        let state = &mut *self.state();
        for sandbox in &mut state.sandboxes {
            if let Life::Lingers(halves) = &mut sandbox.life
                && state.objects.kubelet(sandbox.node) == Kubelet::Works
            {
                *halves += 1;
            }
        }
    }

    /// Executes an event. Returns the changes as the watches show them.
    pub(super) fn apply(&self, event: Event, tick: u32) -> Vec<Update> {
        match event {
            Event::Start(pod, node) => return self.start(pod, node, 1),
            Event::StartAgain(pod, node) => {
                let handle = self.release(pod);
                self.state().excused.insert(handle.clone());
                return self.assign(pod, node, 1, handle);
            }
            Event::End(pod) | Event::Release(pod) => drop(self.release(pod)),
            _ => {}
        }
        let (held, mut state) = (self.held(), self.state());
        match event {
            Event::Start(..) | Event::StartAgain(..) | Event::Release(_) => Vec::new(),
            Event::Report(pod) => state.report(pod),
            Event::End(pod) | Event::Lose(pod) => state.end(pod, Life::Ended),
            Event::Force(pod) => state.end(pod, Life::Lingers(0)),
            Event::Stop(pod) => state.stop(pod),
            Event::Silence(node) => state.set_kubelet(node, Kubelet::Silent),
            Event::Return(node) => state.set_kubelet(node, Kubelet::Works),
            Event::Fence(node) => state.set_kubelet(node, Kubelet::Fenced),
            Event::Join(node) => {
                state.objects.nodes.insert(node, false);
                state.objects.node(node).into()
            }
            Event::Depart(node) => {
                state.objects.nodes.remove(&node);
                state.objects.kubelets.remove(&node);
                state.objects.node(node).into()
            }
            Event::Adopt(pod, of) => {
                let Some(old) = state.last(of).cloned() else {
                    return Vec::new();
                };
                let adopted = Sandbox {
                    pod,
                    node: 'a',
                    life: Life::Runs,
                    ..old
                };
                state.run(adopted, self.clock.now());
                state.report(pod)
            }
            Event::ExcludeNamespace => {
                state.exclude(&held, |_| true);
                let name = NAMESPACE.into();
                vec![Update::OptOut(
                    ResourceKind::Namespace,
                    name,
                    Some(opt_out()),
                )]
            }
            Event::ExcludeNode(node) => {
                state.exclude(&held, |s| s.node == node);
                state.objects.nodes.insert(node, true);
                state.objects.node(node).into()
            }
            Event::VanishPods => state.vanish(tick, false),
            Event::VanishNodes => state.vanish(tick, true),
            Event::Restore => state.restore(),
        }
    }

    /// Starts a pod with `count` addresses.
    pub(super) fn start(&self, pod: Pod, node: Node, count: usize) -> Vec<Update> {
        let started = self.state().sandboxes.len();
        let known = HANDLES.get(started).map(|name| (*name).to_owned());
        self.assign(
            pod,
            node,
            count,
            known.unwrap_or_else(|| format!("h{started}")),
        )
    }

    fn assign(&self, pod: Pod, node: Node, count: usize, handle: String) -> Vec<Update> {
        let name = node.to_string();
        let attrs = [
            ("namespace", NAMESPACE.to_owned()),
            ("pod", pod_name(pod)),
            ("node", name.clone()),
        ];
        let attrs = attrs.map(|(key, value)| (key.to_owned(), value));
        let request = AutoAssign::new(&name, Use::Workload)
            .v4(count)
            .handle(&handle)
            .attrs(attrs.into());
        let assigned = self.call(self.plugin.auto_assign(&request));
        let assigned = assigned.ok().and_then(|done| done.v4).unwrap_or_default();
        // Without an address, the plugin fails, and the runtime does not start the pod.
        if assigned.ips.len() < count {
            return Vec::new();
        }
        let sandbox = Sandbox {
            pod,
            node,
            handle,
            ips: assigned.ips.iter().map(IpNet::addr).collect(),
            life: Life::Runs,
        };
        self.state().run(sandbox, self.clock.now())
    }

    /// Releases the addresses of the last sandbox of a pod. Returns its handle.
    fn release(&self, pod: Pod) -> String {
        let handle = self.state().last(pod).map(|s| s.handle.clone());
        let handle = handle.unwrap_or_default();
        // The handle may have been released before.
        drop(self.call(self.plugin.release_by_handle(&HandleId::new(&handle))));
        handle
    }

    /// Checks that every address that a running pod has, or that is excluded from releases, is
    /// still allocated.
    pub(super) fn check(&self) -> Result<(), String> {
        let (state, held) = (self.state(), self.held());
        let allocated =
            |ip: &IpAddr, handle: &String| held.iter().any(|(at, by)| at == ip && by == handle);
        for sandbox in state.running() {
            for ip in &sandbox.ips {
                if !allocated(ip, &sandbox.handle) {
                    let pod = pod_name(sandbox.pod);
                    return Err(format!("{ip} is not allocated to the running pod {pod}"));
                }
            }
        }
        match state.excluded.iter().find(|(ip, by)| !allocated(ip, by)) {
            Some((ip, _)) => Err(format!("{ip} was released although it is excluded")),
            None => Ok(()),
        }
    }

    /// Returns the nodes that exist and have no block whose release was interrupted. Such a release
    /// is completed even if the node returns.
    pub(super) fn settled_nodes(&self) -> BTreeSet<Node> {
        let rows = self.store.rows::<AffinityKind>();
        let interrupted = |node: &&Node| {
            let owner = Owner::Host(node.to_string());
            rows.iter()
                .any(|row| row.key.0 == owner && row.value.state == AffinityState::PendingDeletion)
        };
        let nodes = &self.state().objects.nodes;
        nodes.keys().filter(|n| !interrupted(n)).copied().collect()
    }

    /// Returns the events that end everything unusual.
    pub(super) fn endings(&self) -> Vec<Event> {
        let state = self.state();
        let restore = state.vanished.is_some().then_some(Event::Restore);
        let lingering = state
            .sandboxes
            .iter()
            .filter(|s| matches!(s.life, Life::Lingers(_)));
        let kubelets = state.objects.kubelets.iter();
        let silent = kubelets.filter(|(_, kubelet)| **kubelet == Kubelet::Silent);
        let returns = silent.map(|(node, _)| Event::Return(*node));
        let unreported = state
            .objects
            .pods
            .iter()
            .filter(|(_, facts)| !facts.reported);
        let stops = lingering.map(|s| Event::Stop(s.pod));
        let reports = unreported.map(|(pod, _)| Event::Report(*pod));
        let endings = restore.into_iter().chain(returns);
        endings.chain(stops).chain(reports).collect()
    }

    /// Returns a leak, or an affinity of a departed node, that the operator must still reclaim.
    pub(super) fn leak(&self) -> Option<String> {
        let state = self.state();
        let kept = |address: &(IpAddr, String)| {
            let mut running = state.running();
            let used = running.any(|s| s.handle == address.1 && s.ips.contains(&address.0));
            used || state.excluded.contains(address)
        };
        let leaked = self.held().into_iter().find(|address| !kept(address));
        let departed = || {
            let mut rows = self.store.rows::<AffinityKind>().into_iter();
            rows.find(|row| {
                let (owner, block) = &row.key;
                let exists = |node: &Node| *owner == Owner::Host(node.to_string());
                // Pods of other nodes may use the block.
                let used = self
                    .held()
                    .iter()
                    .any(|(ip, _)| block.ordinal(*ip).is_some());
                !state.objects.nodes.keys().any(exists) && !used
            })
        };
        leaked
            .map(|(ip, _)| format!("address {ip}"))
            .or_else(|| departed().map(|row| format!("the affinity of {}", row.key.0)))
    }
}
