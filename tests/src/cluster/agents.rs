//! The kubelets of the simulated nodes, as far as pods and their addresses are concerned, with a
//! network plugin that behaves like Calico's.
//!
//! The order of the steps is that of the real kubelets in `tests/rigs/nodes`. Three rules keep a slow
//! step from undoing a later one:
//!
//! * The steps of a pod run one after the other, and nothing else reports its addresses.
//! * Each write names the UID of its object, so it cannot change a successor of the same name.
//! * A new machine discards the result of a step that the old one has begun.

mod nodes;
mod reports;
mod sandboxes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::Client;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use self::reports::PodReports;
use super::faults::{Faults, PluginFault};
use super::plugin::{Network, Plugin};
use super::view::{OLDER, Pod, annotation};
use super::writes::{Write, WrittenKind};

/// Pause before a failed call of the plugin is repeated with a new sandbox.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum number of sandboxes that start or end at the same time. Without a limit, the requests
/// for a thousand new pods would exceed their deadlines.
const WORKERS: usize = 64;
/// Annotation of a node whose kubelet and network plugin do not run.
pub const STOPPED: &str = "ipam-tests/stopped";

/// Held during each step for a pod or node.
type Turn = Arc<tokio::sync::Mutex<()>>;

/// How much of a sandbox has been reported.
#[derive(Clone, Copy, Debug)]
enum Progress {
    Assigned,
    Annotated,
    Running,
    Exited,
}

/// State of the network of a pod.
#[derive(Clone, Debug)]
enum Sandbox {
    /// There is none, and none was there.
    Absent,
    /// The plugin has assigned addresses.
    Up(Network, Progress),
    /// The sandbox has ended.
    Down,
    /// The kubelet has reported that the pod has ended.
    Finished,
    /// The kubelet has removed the pod from the API server.
    Removed,
}

/// What a kubelet does next for a pod.
enum Step {
    SetUp,
    Annotate(Network),
    Start(Network),
    AnnotateOldAddress(Network),
    /// Ends the containers of a Job.
    Exit(Network),
    TearDown(Network),
    /// Ends the sandboxes of earlier pods of the same name.
    TearDownLate,
    /// Reports the last phase of the pod.
    Finish(&'static str),
    Remove,
}

#[derive(Debug)]
struct Entry {
    /// `namespace/name`.
    name: String,
    /// The current object; `None` if it was deleted.
    object: Option<Arc<Value>>,
    sandbox: Sandbox,
    /// Whether a task works on the pod.
    busy: bool,
    turn: Turn,
    /// How often a new machine has taken the name of the pod's node.
    machine: usize,
}

/// A step, with the state from which it was chosen.
struct Work {
    step: Step,
    name: String,
    /// Null if the pod was deleted.
    object: Arc<Value>,
    machine: usize,
}

impl Entry {
    fn is_on(&self, node: &str) -> bool {
        match (&self.object, &self.sandbox) {
            (Some(object), _) => object["spec"]["nodeName"] == node,
            (None, Sandbox::Up(network, _)) => network.node == node,
            (None, _) => false,
        }
    }
}

#[derive(Debug, Default)]
struct State {
    /// Pods by UID.
    pods: BTreeMap<String, Entry>,
    /// UIDs of the existing pods by `namespace/name`.
    names: BTreeMap<String, String>,
    /// UIDs of the nodes, and whether they are stopped.
    nodes: BTreeMap<String, (String, bool)>,
    /// By the name of the node, because its machines share the handle of the tunnel address.
    tunnel_turns: BTreeMap<String, Turn>,
    faults: Faults,
    /// Sandboxes whose teardown has begun. A repeated attempt gets no fault, because it would leak
    /// fewer addresses than the scenario expects.
    ending: BTreeSet<String>,
    /// Sandboxes that are torn down when another pod runs under the name of their pod.
    late: BTreeMap<String, Vec<Network>>,
}

/// All simulated nodes.
pub struct Agents {
    client: Client,
    plugin: Plugin,
    state: Mutex<State>,
    workers: Semaphore,
}

impl Agents {
    /// Creates the agents of a cluster without nodes.
    pub fn new(client: Client, plugin: Plugin) -> Self {
        Self {
            client,
            plugin,
            state: Mutex::default(),
            workers: Semaphore::new(WORKERS),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Injects a fault; see [`Faults::inject`].
    pub fn inject(&self, fault: PluginFault, percent: u64, target: &str) {
        self.state().faults.inject(fault, percent, target);
    }

    /// Returns the injected faults that have not occurred yet.
    pub fn unused_faults(&self) -> Vec<String> {
        self.state().faults.unused()
    }

    /// Returns the sandboxes of the pods whose `namespace/name` begins with `pods`, including those
    /// of deleted pods that their kubelet has not ended yet.
    pub fn networks(&self, pods: &str) -> Vec<Network> {
        let state = self.state();
        let own = state.pods.values().filter(|pod| pod.name.starts_with(pods));
        let up = own.filter_map(|pod| match &pod.sandbox {
            Sandbox::Up(network, _) => Some(network),
            _ => None,
        });
        let late = state.late.iter().filter(|(name, _)| name.starts_with(pods));
        up.chain(late.flat_map(|(_, late)| late)).cloned().collect()
    }

    /// Returns the network plugin.
    pub fn plugin(&self) -> &Plugin {
        &self.plugin
    }

    /// Reacts to a write.
    pub fn apply(self: &Arc<Self>, write: &Write, tasks: &mut JoinSet<()>) {
        match write.kind {
            WrittenKind::Pod => self.pod(&write.name, write.object.as_ref(), tasks),
            WrittenKind::Node => self.node(&write.name, write.object.as_ref(), tasks),
            _ => self.plugin.apply(write),
        }
    }

    fn pod(self: &Arc<Self>, name: &str, object: Option<&Value>, tasks: &mut JoinSet<()>) {
        let mut state = self.state();
        let uid = match object {
            Some(object) => {
                let uid = object["metadata"]["uid"]
                    .as_str()
                    .expect("a UID")
                    .to_owned();
                state.names.insert(name.into(), uid.clone());
                let entry = state.pods.entry(uid.clone()).or_insert_with(|| Entry {
                    name: name.into(),
                    object: None,
                    sandbox: Sandbox::Absent,
                    busy: false,
                    turn: Turn::default(),
                    machine: 0,
                });
                entry.object = Some(Arc::new(object.clone()));
                uid
            }
            None => {
                let Some(uid) = state.names.remove(name) else {
                    return;
                };
                if let Some(entry) = state.pods.get_mut(&uid) {
                    entry.object = None;
                }
                uid
            }
        };
        self.wake(&mut state, &uid, tasks);
    }

    fn node(self: &Arc<Self>, name: &str, object: Option<&Value>, tasks: &mut JoinSet<()>) {
        let mut state = self.state();
        let old = state.nodes.remove(name);
        let Some(object) = object else { return };
        let uid = object["metadata"]["uid"]
            .as_str()
            .expect("a UID")
            .to_owned();
        let stopped = !annotation(object, STOPPED).is_empty();
        state.nodes.insert(name.into(), (uid.clone(), stopped));
        if nodes::must_become_ready(object) {
            tasks.spawn(self.clone().report_ready(name.into(), uid.clone()));
        }
        let known = old.as_ref().is_some_and(|(old, _)| *old == uid);
        if known && old.is_some_and(|(_, was)| was == stopped) {
            return;
        }
        let here: Vec<String> = state
            .pods
            .iter()
            .filter(|(_, pod)| pod.is_on(name))
            .map(|(uid, _)| uid.clone())
            .collect();
        for pod in here {
            if !known && let Some(entry) = state.pods.get_mut(&pod) {
                // A new machine knows nothing of the sandboxes of the old one.
                entry.sandbox = Sandbox::Absent;
                entry.machine += 1;
            }
            self.wake(&mut state, &pod, tasks);
        }
        if !known {
            tasks.spawn(self.clone().set_up_tunnel(name.into(), uid));
        }
    }

    fn wake(self: &Arc<Self>, state: &mut State, uid: &str, tasks: &mut JoinSet<()>) {
        if let Some(entry) = state.pods.get_mut(uid)
            && !entry.busy
        {
            entry.busy = true;
            tasks.spawn(self.clone().work(uid.into(), entry.turn.clone()));
        }
    }

    /// Works on a pod until nothing is left to do.
    async fn work(self: Arc<Self>, uid: String, turn: Turn) {
        let mut attempts = interval(RETRY);
        attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            attempts.tick().await;
            let _turn = turn.lock().await;
            let Some(work) = self.next(&uid) else {
                return;
            };
            if self.perform(&uid, work).await.is_ok() {
                attempts.reset_immediately();
            }
        }
    }

    /// Returns the next step for a pod; `None` if there is no step.
    fn next(&self, uid: &str) -> Option<Work> {
        let mut state = self.state();
        let State {
            pods, nodes, late, ..
        } = &mut *state;
        let entry = pods.get_mut(uid)?;
        let step = next_step(entry, nodes, late.contains_key(&entry.name));
        if let Some((object, step)) = step {
            return Some(Work {
                step,
                name: entry.name.clone(),
                object,
                machine: entry.machine,
            });
        }
        entry.busy = false;
        // A node that returns still has the sandboxes of pods that were deleted in the meantime.
        if entry.object.is_none() && !matches!(entry.sandbox, Sandbox::Up(..)) {
            pods.remove(uid);
        }
        None
    }

    fn reports<'a>(&'a self, name: &str, uid: &'a str) -> PodReports<'a> {
        PodReports::new(&self.client, name, uid)
    }

    async fn perform(&self, uid: &str, work: Work) -> Result<(), String> {
        let name = &work.name;
        let reports = self.reports(name, uid);
        let sandbox = match work.step {
            Step::SetUp => {
                let _working = self.workers.acquire().await;
                // The observed object may lack the last writes of an earlier machine.
                let pod = reports.read().await?;
                if pod["status"]["podIPs"].is_array() {
                    reports.pending_again().await?;
                }
                match self.set_up(name, &pod).await {
                    Ok(network) => Sandbox::Up(network, Progress::Assigned),
                    Err(why) => return reports.stuck(&pod, &why).await.and(Err(why)),
                }
            }
            Step::Annotate(network) => {
                reports.annotate(&network.ips, &network.container).await?;
                Sandbox::Up(network, Progress::Annotated)
            }
            Step::Start(network) => {
                reports.running(&work.object, &network).await?;
                Sandbox::Up(network, Progress::Running)
            }
            Step::AnnotateOldAddress(mut network) => {
                let old = std::mem::take(&mut network.old);
                reports.annotate(&old, OLDER).await?;
                Sandbox::Up(network, Progress::Running)
            }
            Step::Exit(network) => {
                reports.exited(&work.object).await?;
                Sandbox::Up(network, Progress::Exited)
            }
            Step::TearDown(network) => {
                let _working = self.workers.acquire().await;
                self.tear_down(name, uid, network).await?;
                Sandbox::Down
            }
            Step::TearDownLate => return self.tear_down_late(name).await,
            Step::Finish(phase) => {
                reports.finished(phase).await?;
                Sandbox::Finished
            }
            Step::Remove => {
                reports.remove().await?;
                Sandbox::Removed
            }
        };
        if let Some(entry) = self.state().pods.get_mut(uid)
            && entry.machine == work.machine
        {
            entry.sandbox = sandbox;
        }
        Ok(())
    }

    /// Calls the network plugin for a new sandbox.
    async fn set_up(&self, name: &str, pod: &Value) -> Result<Network, String> {
        let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
        let fault = self.state().faults.next(name, node, false);
        let mut old = Vec::new();
        if matches!(
            fault,
            Some(PluginFault::AddTwice | PluginFault::OldAnnotation)
        ) {
            old = self.plugin.add(name, pod, None).await?.ips;
        }
        let mut network = self.plugin.add(name, pod, fault).await?;
        if fault == Some(PluginFault::OldAnnotation) {
            network.old = old;
        }
        Ok(network)
    }

    /// Calls the network plugin at the end of a sandbox.
    async fn tear_down(&self, name: &str, uid: &str, network: Network) -> Result<(), String> {
        let container = network.container.clone();
        let is_first = self.state().ending.insert(container.clone());
        let fault = is_first.then(|| self.state().faults.next(name, &network.node, true));
        match fault.flatten() {
            Some(PluginFault::DelLate) => {
                let mut state = self.state();
                state.late.entry(name.into()).or_default().push(network);
            }
            Some(_) => {}
            None => {
                self.reports(name, uid).annotate(&[], "").await?;
                self.plugin.del(name, &network).await?;
            }
        }
        self.state().ending.remove(&container);
        Ok(())
    }

    /// Calls the network plugin for the sandboxes of earlier pods of this name.
    async fn tear_down_late(&self, name: &str) -> Result<(), String> {
        let late = self.state().late.get(name).cloned().unwrap_or_default();
        for network in late {
            self.plugin.del(name, &network).await?;
        }
        self.state().late.remove(name);
        Ok(())
    }
}

/// Returns the next step for a pod, with the last object of the pod. `late` is whether an earlier
/// pod of the same name still has a sandbox.
fn next_step(
    entry: &Entry,
    nodes: &BTreeMap<String, (String, bool)>,
    late: bool,
) -> Option<(Arc<Value>, Step)> {
    let works = |node: &str| nodes.get(node).is_some_and(|(_, stopped)| !stopped);
    let Some(object) = &entry.object else {
        // The pod was removed by force: its kubelet still ends the sandbox.
        return match &entry.sandbox {
            Sandbox::Up(network, _) if works(&network.node) => {
                Some((Arc::default(), Step::TearDown(network.clone())))
            }
            _ => None,
        };
    };
    let pod = Pod::decode(object);
    if !works(&pod.node) || pod.host_network {
        return None;
    }
    let ends = pod.deleting || pod.finished || pod.exited;
    let is_of_job = object["metadata"]["ownerReferences"][0]["kind"] == "Job";
    let step = match &entry.sandbox {
        Sandbox::Absent if !ends => Step::SetUp,
        Sandbox::Up(network, _) if ends => Step::TearDown(network.clone()),
        Sandbox::Up(network, Progress::Assigned) => Step::Annotate(network.clone()),
        Sandbox::Up(network, Progress::Annotated) => Step::Start(network.clone()),
        Sandbox::Up(network, Progress::Running) if !network.old.is_empty() => {
            Step::AnnotateOldAddress(network.clone())
        }
        Sandbox::Up(network, Progress::Running) if is_of_job && pod.running => {
            Step::Exit(network.clone())
        }
        Sandbox::Up(..) if late && pod.running => Step::TearDownLate,
        Sandbox::Absent | Sandbox::Down if pod.exited && !pod.finished => Step::Finish("Succeeded"),
        Sandbox::Absent | Sandbox::Down if pod.deleting && !pod.finished => Step::Finish("Failed"),
        Sandbox::Absent | Sandbox::Down | Sandbox::Finished if pod.deleting => Step::Remove,
        _ => return None,
    };
    Some((object.clone(), step))
}

/// Returns the API path of a pod.
pub fn path(name: &str) -> String {
    let (namespace, name) = name.split_once('/').expect("namespace/name");
    format!("/api/v1/namespaces/{namespace}/pods/{name}")
}
