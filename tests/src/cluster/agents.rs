//! The kubelets of the simulated nodes, as far as pods and their addresses are concerned, with a
//! network plugin that behaves like Calico's.
//!
//! Nodes become ready, and containers start and exit, by the stages of KWOK in
//! `tests/data/kwok.yaml`. The order of the steps is that of the real kubelets in `tests/rigs/nodes`.

mod sandboxes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::Client;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::faults::{Faults, PluginFault};
use super::plugin::{Network, Plugin};
use super::view::{CONTAINER, CREATING, OLDER, POD_IP, POD_IPS, Pod, TUNNEL, annotation};
use super::writes::{Write, WrittenKind};

/// Pause before a failed call of the plugin is repeated with a new sandbox.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum number of pods that the kubelets work on at the same time. Without a limit, the requests
/// for a thousand new pods would exceed their deadlines.
const WORKERS: usize = 64;
/// Annotation of a node whose kubelet and network plugin do not run.
pub const STOPPED: &str = "ipam-tests/stopped";

/// State of the network of a pod.
#[derive(Clone, Debug)]
enum Sandbox {
    /// There is none, and none was there.
    Absent,
    /// The plugin has assigned addresses.
    Up { network: Network, reported: bool },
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
    Report(Network),
    ReportOldAddress(Network),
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
}

impl Entry {
    fn is_on(&self, node: &str) -> bool {
        match (&self.object, &self.sandbox) {
            (Some(object), _) => object["spec"]["nodeName"] == node,
            (None, Sandbox::Up { network, .. }) => network.node == node,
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
            Sandbox::Up { network, .. } => Some(network),
            _ => None,
        });
        let late = state.late.iter().filter(|(name, _)| name.starts_with(pods));
        up.chain(late.flat_map(|(_, late)| late)).cloned().collect()
    }

    /// Returns the network plugin.
    pub fn plugin(&self) -> &Plugin {
        &self.plugin
    }

    /// Lets a kubelet forget the sandbox of a running pod without a call of the network plugin, as
    /// after a power cut. The pod keeps its phase and its annotations, and needs a new sandbox.
    /// `prefix` is the beginning of its `namespace/name`.
    ///
    /// # Errors
    /// There is no such pod, or the request failed.
    pub async fn lose_sandbox(&self, prefix: &str) -> Result<(), String> {
        let path = {
            let mut state = self.state();
            let pod = state.pods.values_mut().find(|p| p.name.starts_with(prefix));
            let pod = pod.ok_or("no such pod")?;
            pod.sandbox = Sandbox::Absent;
            path(&pod.name)
        };
        let none = json!({ "podIP": null, "podIPs": null, "conditions": conditions(false) });
        let change = json!({ "status": none });
        self.patch(&format!("{path}/status"), change).await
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
            }
            self.wake(&mut state, &pod, tasks);
        }
        if !known {
            tasks.spawn(self.clone().set_up_node(name.into(), uid));
        }
    }

    fn wake(self: &Arc<Self>, state: &mut State, uid: &str, tasks: &mut JoinSet<()>) {
        if let Some(entry) = state.pods.get_mut(uid)
            && !entry.busy
        {
            entry.busy = true;
            tasks.spawn(self.clone().work(uid.into()));
        }
    }

    /// Works on a pod until nothing is left to do.
    async fn work(self: Arc<Self>, uid: String) {
        let mut attempts = interval(RETRY);
        attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            attempts.tick().await;
            let Some((pod, object, step)) = self.next(&uid) else {
                return;
            };
            if self.perform(&uid, &pod, &object, step).await.is_ok() {
                attempts.reset_immediately();
            }
        }
    }

    /// Returns the name of a pod, its last object and the next step; `None` if there is no step.
    fn next(&self, uid: &str) -> Option<(String, Arc<Value>, Step)> {
        let mut state = self.state();
        let State {
            pods, nodes, late, ..
        } = &mut *state;
        let entry = pods.get_mut(uid)?;
        let step = next_step(entry, nodes, late.contains_key(&entry.name));
        if let Some((object, step)) = step {
            return Some((entry.name.clone(), object, step));
        }
        entry.busy = false;
        // A node that returns still has the sandboxes of pods that were deleted in the meantime.
        if entry.object.is_none() && !matches!(entry.sandbox, Sandbox::Up { .. }) {
            pods.remove(uid);
        }
        None
    }

    async fn perform(&self, uid: &str, name: &str, pod: &Value, step: Step) -> Result<(), String> {
        let _working = self.workers.acquire().await;
        let path = path(name);
        let sandbox = match step {
            Step::SetUp => match self.set_up(name, pod).await {
                Ok(sandbox) => sandbox,
                Err(why) => return self.report_stuck(&path, pod, &why).await.and(Err(why)),
            },
            Step::Report(network) => {
                self.report(&path, &network.ips, &network.container).await?;
                let status = &pod["status"];
                if status["phase"] == "Running" && status["podIPs"].is_null() {
                    // The pod has lost a sandbox. KWOK starts only those that are pending.
                    self.report_status(name, &network).await?;
                }
                Sandbox::Up {
                    network,
                    reported: true,
                }
            }
            Step::ReportOldAddress(mut network) => {
                let old = std::mem::take(&mut network.old);
                self.report(&path, &old, OLDER).await?;
                Sandbox::Up {
                    network,
                    reported: true,
                }
            }
            Step::TearDown(network) => {
                self.tear_down(name, network, !pod.is_null()).await?;
                Sandbox::Down
            }
            Step::TearDownLate => return self.tear_down_late(name).await,
            Step::Finish(phase) => {
                // The status keeps the addresses, which another pod may have by now.
                let change = json!({ "metadata": { "uid": uid },
                    "status": { "phase": phase, "conditions": conditions(false) } });
                self.patch(&format!("{path}/status"), change).await?;
                Sandbox::Finished
            }
            Step::Remove => {
                self.remove(&path, uid).await?;
                Sandbox::Removed
            }
        };
        if let Some(entry) = self.state().pods.get_mut(uid) {
            entry.sandbox = sandbox;
        }
        Ok(())
    }

    /// Calls the network plugin for a new sandbox.
    async fn set_up(&self, name: &str, pod: &Value) -> Result<Sandbox, String> {
        let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
        let fault = self.state().faults.next(name, node, false);
        if pod["status"]["podIPs"].is_array() {
            // The pod ran on an earlier machine of the same name.
            let path = path(name);
            self.report(&path, &[], "").await?;
            let none = json!({ "phase": "Pending", "podIP": null, "podIPs": null });
            self.patch(&format!("{path}/status"), json!({ "status": none }))
                .await?;
        }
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
        Ok(Sandbox::Up {
            network,
            reported: false,
        })
    }

    /// Calls the network plugin at the end of a sandbox.
    async fn tear_down(&self, name: &str, network: Network, exists: bool) -> Result<(), String> {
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
                // After a removal by force, another pod may have the name.
                if exists {
                    self.report(&path(name), &[], "").await?;
                }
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

    /// Changes the pods that have reported their addresses but do not run yet. If KWOK fails to start
    /// a pod, for example because etcd accepts no writes, it waits for the next change.
    pub async fn remind(&self) {
        let waits = |pod: &&Entry| {
            let pending = |object: &Arc<Value>| object["status"]["phase"] == "Pending";
            matches!(pod.sandbox, Sandbox::Up { reported: true, .. })
                && pod.object.as_ref().is_some_and(pending)
        };
        let waiting: Vec<String> = {
            let state = self.state();
            let waiting = state.pods.values().filter(waits);
            waiting.map(|pod| path(&pod.name)).collect()
        };
        let number = fastrand::u32(..).to_string();
        let change = json!({ "metadata": { "annotations": { "ipam-tests/reminder": number } } });
        for pod in waiting {
            // A failed change is repeated with the next call.
            drop(self.patch(&pod, change.clone()).await);
        }
    }

    /// Writes the annotations of a pod.
    async fn report(&self, path: &str, ips: &[String], container: &str) -> Result<(), String> {
        let first = ips.first().cloned().unwrap_or_default();
        let annotations = json!({ POD_IP: first, POD_IPS: ips.join(","), CONTAINER: container });
        let change = json!({ "metadata": { "annotations": annotations } });
        self.patch(path, change).await
    }

    /// Shows in an event and in the status of a pod that the network plugin has failed.
    async fn report_stuck(&self, path: &str, pod: &Value, why: &str) -> Result<(), String> {
        if Pod::decode(pod).stuck {
            return Ok(());
        }
        // A kubelet drops the events that it cannot send.
        drop(self.client.request_text(sandbox_event(pod, why)).await);
        let spec = &pod["spec"]["containers"][0];
        let container = json!({ "name": spec["name"], "image": spec["image"], "ready": false,
            "restartCount": 0, "state": { "waiting": { "reason": CREATING } } });
        let change = json!({ "metadata": { "uid": pod["metadata"]["uid"] },
            "status": { "containerStatuses": [container], "conditions": conditions(false) } });
        self.patch(&format!("{path}/status"), change).await
    }

    /// Changes an object; succeeds if the object does not exist any more.
    async fn patch(&self, path: &str, change: Value) -> Result<(), String> {
        let request = http::Request::patch(path)
            .header("content-type", "application/merge-patch+json")
            .body(change.to_string().into_bytes());
        done(self.client.request_text(request.expect("a request")).await)
    }

    async fn remove(&self, path: &str, uid: &str) -> Result<(), String> {
        let options = json!({ "gracePeriodSeconds": 0, "preconditions": { "uid": uid } });
        let request = http::Request::delete(path)
            .header("content-type", "application/json")
            .body(options.to_string().into_bytes());
        done(self.client.request_text(request.expect("a request")).await)
    }

    /// Assigns the tunnel address of a node.
    async fn set_up_node(self: Arc<Self>, name: String, uid: String) {
        let mut attempts = interval(RETRY);
        loop {
            attempts.tick().await;
            if self
                .state()
                .nodes
                .get(&name)
                .is_none_or(|(now, _)| *now != uid)
            {
                return;
            }
            let _working = self.workers.acquire().await;
            let Ok(ip) = self.plugin.tunnel(&name).await else {
                continue;
            };
            let change = json!({ "metadata": { "uid": uid, "annotations": { TUNNEL: ip } } });
            if self
                .patch(&format!("/api/v1/nodes/{name}"), change)
                .await
                .is_ok()
            {
                return;
            }
        }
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
            Sandbox::Up { network, .. } if works(&network.node) => {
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
    let step = match &entry.sandbox {
        Sandbox::Absent if !ends => Step::SetUp,
        Sandbox::Up { network, .. } if ends => Step::TearDown(network.clone()),
        Sandbox::Up { network, reported } if !reported => Step::Report(network.clone()),
        Sandbox::Up { network, .. } if !network.old.is_empty() && pod.running => {
            Step::ReportOldAddress(network.clone())
        }
        Sandbox::Up { .. } if late && pod.running => Step::TearDownLate,
        Sandbox::Absent | Sandbox::Down if pod.exited && !pod.finished => Step::Finish("Succeeded"),
        Sandbox::Absent | Sandbox::Down if pod.deleting && !pod.finished => Step::Finish("Failed"),
        Sandbox::Absent | Sandbox::Down | Sandbox::Finished if pod.deleting => Step::Remove,
        _ => return None,
    };
    Some((object.clone(), step))
}

/// Returns the conditions of a pod whose sandbox and containers run, or do not.
fn conditions(run: bool) -> Value {
    let status = if run { "True" } else { "False" };
    let kinds = ["PodReadyToStartContainers", "Ready"];
    json!(kinds.map(|kind| json!({ "type": kind, "status": status })))
}

/// Returns the request that creates a kubelet's event about a failed call of the network plugin.
fn sandbox_event(pod: &Value, why: &str) -> http::Request<Vec<u8>> {
    let metadata = &pod["metadata"];
    let about = json!({ "kind": "Pod", "namespace": metadata["namespace"],
        "name": metadata["name"], "uid": metadata["uid"] });
    let message =
        format!("Failed to create pod sandbox: plugin type=\"calico\" failed (add): {why}");
    let event = json!({ "metadata": { "name": metadata["uid"] }, "type": "Warning",
        "reason": "FailedCreatePodSandBox", "message": message, "involvedObject": about });
    let namespace = metadata["namespace"].as_str().unwrap_or_default();
    http::Request::post(format!("/api/v1/namespaces/{namespace}/events"))
        .header("content-type", "application/json")
        .body(event.to_string().into_bytes())
        .expect("a request")
}

fn done(result: Result<String, kube::Error>) -> Result<(), String> {
    match result {
        Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => Ok(()),
        other => other.map(drop).map_err(|e| e.to_string()),
    }
}

/// Returns the API path of a pod.
pub fn path(name: &str) -> String {
    let (namespace, name) = name.split_once('/').expect("namespace/name");
    format!("/api/v1/namespaces/{namespace}/pods/{name}")
}
