//! Scenarios as texts: one step per line, explained in
//! `controller/tests/cluster/scenarios/README.md`.
//!
//! Each scenario has its own namespace and nodes, so that all of them can run at the same time.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use futures::future::{join, join_all};
use http::Method;
use ipam::MonotonicClock;
use ipam_metrics::further::{RECLAIMED, REFUSALS};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::TestCluster;
use super::agents::STOPPED;
use super::faults::PluginFault;
use super::machines::Machine;
use super::operators::{NAME, NAMESPACE};
use super::view::{FIXED, POOLS_V4, POOLS_V6, Pod};
use crate::control_plane::Process;
use crate::large::probe::{ask, sum};
use crate::proxy::Spoil;
use crate::say;

/// A scenario that runs, with its own namespace.
pub struct Scenario<'a> {
    pub(super) cluster: &'a TestCluster,
    pub(super) namespace: &'a str,
    /// CIDRs of the pools that the pods may use; if there is none of a family, they use the common
    /// pool.
    pools: Vec<String>,
    /// API paths of the workloads by name.
    workloads: BTreeMap<String, String>,
    /// Virtual machines by name.
    pub(super) machines: BTreeMap<String, Machine>,
    rollouts: usize,
    /// Second collector of leaks, and its port for metrics and probes.
    collector: Option<(Process, u16)>,
}

/// Runs scenarios at the same time. Each has a name and a text.
///
/// Two kinds of scenarios would hide how long the operator takes for the leaks of the others. Those
/// that disturb the operator begin when two thirds of the others have ended, and those with a second
/// collector when all have.
///
/// # Panics
/// A step is not known, or its condition does not hold in time.
pub async fn run(cluster: &TestCluster, scenarios: &[(String, String)]) {
    let ended = Semaphore::new(0);
    let run = async |(name, text): &(String, String)| {
        let started = MonotonicClock::start();
        Scenario::new(cluster, name).await.run(text).await;
        say(format!("{name}: {:.1} s", started.elapsed().as_secs_f64()));
        ended.add_permits(1);
    };
    let (assisted, alone): (Vec<_>, Vec<_>) = scenarios
        .iter()
        .partition(|(_, text)| text.contains("collector start"));
    let (disturbing, others): (Vec<_>, Vec<_>) = alone
        .into_iter()
        .partition(|(_, text)| text.contains("\noperator "));
    let enough = others.len() * 2 / 3;
    let later = async {
        drop(ended.acquire_many(enough as u32).await);
        join_all(disturbing.into_iter().map(&run)).await;
    };
    join(join_all(others.into_iter().map(&run)), later).await;
    join_all(assisted.into_iter().map(&run)).await;
}

fn number(word: &str) -> u64 {
    word.trim_end_matches(['%', 'm', 's'])
        .parse()
        .unwrap_or_else(|_| panic!("{word} is no number"))
}

impl<'a> Scenario<'a> {
    /// Creates the namespace of a scenario.
    pub async fn new(cluster: &'a TestCluster, name: &'a str) -> Self {
        let namespace = json!({ "metadata": { "name": name } });
        cluster
            .send(Method::POST, "/api/v1/namespaces", namespace)
            .await;
        Self {
            cluster,
            namespace: name,
            pools: Vec::new(),
            workloads: BTreeMap::new(),
            machines: BTreeMap::new(),
            rollouts: 0,
            collector: None,
        }
    }

    /// Runs steps, one per line; lines that begin with `#` are comments.
    ///
    /// # Panics
    /// A step is not known, or its condition does not hold in time.
    pub async fn run(&mut self, text: &str) {
        for line in text
            .lines()
            .filter(|l| !l.is_empty() && !l.starts_with('#'))
        {
            let words: Vec<&str> = line.split_whitespace().collect();
            self.step(&words).await;
        }
    }

    async fn step(&mut self, words: &[&str]) {
        match words {
            ["deployment" | "statefulset" | "job", ..] => self.create(words).await,
            ["jobs", name, n] => self.jobs(name, number(n)).await,
            ["vm", step, vm] => self.machine(step, vm).await,
            [
                "rollout" | "scale" | "move" | "delete" | "running" | "finished",
                ..,
            ] => {
                self.workload(words).await;
            }
            ["nodes" | "node" | "zone" | "drain", ..] => self.node(words).await,
            ["pool", ..] => self.pool(words).await,
            ["operator" | "api-server", ..] => self.disturb(words).await,
            ["collector", step] => self.collect(step).await,
            ["fault", kind, share, target @ ..] => self.inject(kind, number(share), target),
            ["backdate", minutes] => {
                let by = TimeDelta::minutes(number(minutes) as i64);
                let agents = self.cluster.agents();
                for network in agents.networks(&self.own("")) {
                    let dated = agents.plugin().date_back(&network, by).await;
                    dated.unwrap_or_else(|e| panic!("{}: {e}", self.namespace));
                }
            }
            ["evict", pods, n] => self.evict(pods, number(n) as usize).await,
            [state @ ("waiting" | "stuck"), pods, n] => {
                let has_state = |pod: &Pod| pod.waits() && (pod.stuck || *state == "waiting");
                self.until(
                    &format!("{n} pods of {pods} are {state}"),
                    async |cluster, _| {
                        cluster.checker().pods(&self.own(pods), has_state) >= number(n) as usize
                    },
                )
                .await;
            }
            ["sandboxes", n] => {
                let (own, n) = (self.own(""), number(n) as usize);
                self.until(&format!("{n} sandboxes exist"), async |cluster, _| {
                    cluster.agents().networks(&own).len() == n
                })
                .await;
            }
            ["reclaimed", n] => {
                let (own, n) = (self.own(""), number(n) as usize);
                self.until(&format!("{n} leaks are reclaimed"), async |cluster, _| {
                    let (open, reclaimed) = cluster.checker().leaks(&own);
                    open == 0 && reclaimed >= n
                })
                .await;
            }
            _ => panic!("{}: no such step: {words:?}", self.namespace),
        }
    }

    fn inject(&self, kind: &str, percent: u64, target: &[&str]) {
        let known = PluginFault::ALL.into_iter().find(|(name, _)| *name == kind);
        let (_, fault) = known.unwrap_or_else(|| panic!("no fault {kind}"));
        let target = match target {
            ["node", node] => format!("{}-{node}", self.namespace),
            pods => self.own(&pods.concat()),
        };
        if fault == PluginFault::DelLate {
            self.cluster.checker().assist(&self.own(""));
        }
        self.cluster.agents().inject(fault, percent, &target);
    }

    pub(super) async fn until(&self, what: &str, holds: impl AsyncFn(&TestCluster, &str) -> bool) {
        let what = format!("{}: {what}", self.namespace);
        self.cluster
            .until(&what, async || holds(self.cluster, self.namespace).await)
            .await;
    }

    pub(super) fn own(&self, name: &str) -> String {
        format!("{}/{name}", self.namespace)
    }

    pub(super) async fn patch(&self, path: &str, change: Value) {
        self.cluster.send(Method::PATCH, path, change).await;
    }

    pub(super) async fn remove(&self, path: &str) {
        self.cluster.send(Method::DELETE, path, json!({})).await;
    }

    async fn create(&mut self, words: &[&str]) {
        let (kind, name) = (words[0], words[1]);
        let (group, plural, kind) = match kind {
            "deployment" => ("apps/v1", "deployments", "Deployment"),
            "statefulset" => ("apps/v1", "statefulsets", "StatefulSet"),
            _ => ("batch/v1", "jobs", "Job"),
        };
        let mut annotations = self.pool_annotations();
        if let Some(at) = words.iter().position(|word| *word == "at") {
            annotations[FIXED] = json!(words[at + 1..]).to_string().into();
        }
        let labels = json!({ "app": name });
        let pod = json!({ "nodeSelector": { "ipam-tests/scenario": self.namespace },
            "containers": [{ "name": "x", "image": "x" }], "automountServiceAccountToken": false,
            "terminationGracePeriodSeconds": 1,
            "restartPolicy": if kind == "Job" { "Never" } else { "Always" } });
        let template = json!({ "metadata": { "labels": labels, "annotations": annotations },
            "spec": pod });
        let n = number(words[2]);
        let spec = if kind == "Job" {
            json!({ "completions": n, "parallelism": number(words[3]), "template": template })
        } else {
            json!({ "replicas": n, "selector": { "matchLabels": labels }, "template": template,
                "serviceName": name, "podManagementPolicy": "Parallel" })
        };
        let spec = if kind == "Deployment" {
            without(spec)
        } else {
            spec
        };
        let object = json!({ "apiVersion": group, "kind": kind, "metadata": { "name": name },
            "spec": spec });
        let path = format!("/apis/{group}/namespaces/{}/{plural}", self.namespace);
        self.cluster.send(Method::POST, &path, object).await;
        self.workloads.insert(name.into(), format!("{path}/{name}"));
    }

    /// Creates Jobs that run one pod each.
    async fn jobs(&mut self, name: &str, n: u64) {
        for job in 1..=n {
            self.create(&["job", &format!("{name}-{job}"), "1", "1"])
                .await;
        }
        let unfinished = format!(
            "/apis/batch/v1/namespaces/{}/jobs?fieldSelector=status.successful=0",
            self.namespace
        );
        self.workloads.insert(name.into(), unfinished);
    }

    /// Returns the annotations that restrict pods to the current pools of the scenario.
    fn pool_annotations(&self) -> Value {
        let (v6, v4): (Vec<_>, Vec<_>) = self.pools.iter().partition(|cidr| cidr.contains(':'));
        json!({ POOLS_V4: json!(v4).to_string(), POOLS_V6: json!(v6).to_string() })
    }

    async fn workload(&mut self, words: &[&str]) {
        if words == ["delete", "namespace"] {
            self.remove(&format!("/api/v1/namespaces/{}", self.namespace))
                .await;
            return;
        }
        let path = self.workloads[words[1]].clone();
        match words {
            ["rollout", _] => {
                self.rollouts += 1;
                let annotations = json!({ "rollout": self.rollouts.to_string() });
                let template = json!({ "metadata": { "annotations": annotations } });
                self.patch(&path, json!({ "spec": { "template": template } }))
                    .await;
            }
            ["move", _] => {
                let template = json!({ "metadata": { "annotations": self.pool_annotations() } });
                self.patch(&path, json!({ "spec": { "template": template } }))
                    .await;
            }
            ["scale", _, n] => {
                self.patch(&path, json!({ "spec": { "replicas": number(n) } }))
                    .await;
            }
            ["delete", _] => self.remove(&path).await,
            ["finished", name] => {
                self.until(
                    &format!("all Jobs {name} are finished"),
                    async |cluster, _| {
                        let unfinished = cluster.get(&path).await.unwrap_or_default();
                        unfinished["items"].as_array().is_some_and(Vec::is_empty)
                    },
                )
                .await;
            }
            ["running" | "finished", name, n] => {
                let what = format!("{n} pods of {name} are {}", words[0]);
                self.until(&what, async |cluster, _| {
                    let object = cluster.get(&path).await.unwrap_or_default();
                    is_done(&object, number(n))
                })
                .await;
            }
            _ => panic!("{}: no such step: {words:?}", self.namespace),
        }
    }

    async fn node(&mut self, words: &[&str]) {
        let namespace = self.namespace;
        let name = |zone: &str| format!("{namespace}-{zone}");
        match words {
            ["nodes", n] => {
                for n in 1..=number(n) {
                    self.cluster
                        .add_node(&name(&n.to_string()), "a", namespace)
                        .await;
                }
            }
            ["node", "add", node, "zone", zone] => {
                self.cluster.add_node(&name(node), zone, namespace).await;
            }
            ["node", "add", node] => self.cluster.add_node(&name(node), "a", namespace).await,
            ["node", "remove", nodes @ ..] => {
                for node in nodes {
                    self.remove(&format!("/api/v1/nodes/{}", name(node))).await;
                }
            }
            ["zone", "remove", zone] => {
                let selector =
                    format!("topology.kubernetes.io/zone={zone},ipam-tests/scenario={namespace}");
                self.remove(&format!("/api/v1/nodes?labelSelector={selector}"))
                    .await;
            }
            ["node", state @ ("stop" | "resume"), node] => {
                let value = (*state == "stop").then_some("true");
                let change = json!({ "metadata": { "annotations": { STOPPED: value } } });
                self.patch(&format!("/api/v1/nodes/{}", name(node)), change)
                    .await;
            }
            ["node", "unreachable", node] => self.silence(&name(node)).await,
            ["node", "overdue", node, by] => self.overdue(&name(node), number(by)).await,
            ["node", "taint", node, taint] => self.taint(&name(node), taint).await,
            ["drain", node] => self.drain(&name(node)).await,
            _ => panic!("{namespace}: no such step: {words:?}"),
        }
    }

    pub(super) async fn pods(&self, selector: &str) -> Vec<Value> {
        let path = format!("/api/v1/namespaces/{}/pods?{selector}", self.namespace);
        let list = self.cluster.read(&path).await;
        list["items"].as_array().cloned().unwrap_or_default()
    }

    async fn drain(&self, node: &str) {
        let path = format!("/api/v1/nodes/{node}");
        self.patch(&path, json!({ "spec": { "unschedulable": true } }))
            .await;
        let on_node = format!("fieldSelector=spec.nodeName={node}");
        let mut pods = self.pods(&on_node).await;
        pods.retain(|pod| pod["metadata"]["deletionTimestamp"].is_null());
        for pod in pods {
            let name = pod["metadata"]["name"].as_str().expect("a name");
            let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction",
                "metadata": { "name": name } });
            let path = format!("{}/eviction", super::agents::path(&self.own(name)));
            self.cluster.send(Method::POST, &path, eviction).await;
        }
        let is_empty = async |_: &TestCluster, _: &str| self.pods(&on_node).await.is_empty();
        self.until(&format!("{node} has no pods"), is_empty).await;
    }

    /// Lets the kubelet end some pods because of node pressure.
    async fn evict(&self, app: &str, n: usize) {
        let pods = self.pods(&format!("labelSelector=app={app}")).await;
        assert!(pods.len() >= n, "{}: too few pods", self.namespace);
        for pod in &pods[..n] {
            let name = pod["metadata"]["name"].as_str().expect("a name");
            let path = format!("{}/status", super::agents::path(&self.own(name)));
            let status = json!({ "phase": "Failed", "reason": "Evicted" });
            self.patch(&path, json!({ "status": status })).await;
        }
    }

    async fn pool(&mut self, words: &[&str]) {
        let name =
            |cidr: &str| format!("{}-{}", self.namespace, cidr.replace(['.', ':', '/'], "-"));
        let version = self.cluster.group.api_version();
        match words {
            ["pool", "disable", cidr] => {
                let path = format!("/apis/{version}/ippools/{}", name(cidr));
                self.patch(&path, json!({ "spec": { "disabled": true } }))
                    .await;
                self.pools.retain(|pool| pool != cidr);
            }
            ["pool", "drained", cidr] => {
                let pool = cidr.parse().expect("a CIDR");
                let what = format!("{cidr} has no allocated address");
                self.until(&what, async |cluster, _| cluster.checker().taken(pool) == 0)
                    .await;
            }
            ["pool", pool] => {
                let cidr = pool.split('@').next().expect("a CIDR");
                self.cluster
                    .add_pool(&name(cidr), pool, self.namespace)
                    .await;
                self.pools.push(cidr.into());
            }
            _ => panic!("{}: no such step: {words:?}", self.namespace),
        }
    }

    async fn disturb(&mut self, words: &[&str]) {
        let cluster = self.cluster;
        match words {
            ["operator", "crash", "while", "releasing"] => {
                let reclaimed = || cluster.checker().reclaimed().count();
                let before = reclaimed();
                self.until("the operator releases an address", async |cluster, _| {
                    reclaimed() > before && cluster.operators().kill_leader()
                })
                .await;
            }
            ["operator", "crash", "at", verb, kind] => {
                let method = Method::from_bytes(verb.as_bytes()).expect("a method");
                let proxy = cluster.proxy();
                proxy.spoil(method, &format!("/{kind}/"), Spoil::LandLate);
                self.until(
                    &format!("the operator sends {verb} {kind}"),
                    async |cluster, _| cluster.proxy().done() && cluster.operators().kill_leader(),
                )
                .await;
                proxy.land().await;
                // The other replica takes over at once, as if the leader had been stopped.
                let lease =
                    format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{NAME}");
                let free = json!({ "spec": { "holderIdentity": null } });
                self.patch(&lease, free).await;
            }
            ["operator", "upgrade", values @ ..] => {
                let set = values.iter().flat_map(|value| ["--set", value]);
                let values = [&["--reuse-values"], &set.collect::<Vec<_>>()[..]].concat();
                let old = cluster.operators().pods();
                cluster.helm("upgrade", &values).await;
                self.until("two new pods of the operator run", async |cluster, _| {
                    let pods = cluster.operators().pods();
                    pods.len() == 2 && pods.iter().all(|pod| !old.contains(pod))
                })
                .await;
            }
            ["api-server", "restart"] => {
                let mut plane = cluster.plane.write().await;
                plane.stop_server();
                plane.start_server();
                plane.ready().await;
                cluster.checker().disturb();
            }
            _ => panic!("{}: no such step: {words:?}", self.namespace),
        }
    }

    /// Starts or stops the second collector.
    async fn collect(&mut self, step: &str) {
        match (step, self.collector.take()) {
            ("start", None) => {
                self.cluster.checker().assist(&self.own(""));
                let (process, port) = self.cluster.collector().await;
                self.until("the second collector is ready", async |_, _| {
                    ask(port, "/readyz").is_ok_and(|(status, _)| status == 200)
                })
                .await;
                self.collector = Some((process, port));
            }
            ("stop", Some((_process, port))) => {
                let (_, page) = ask(port, "/metrics").expect("the second collector still runs");
                let tried = sum(&page, RECLAIMED.name) + sum(&page, REFUSALS.name);
                assert!(tried > 0.0, "the second collector has tried no release");
            }
            _ => panic!("{}: collector {step} is not possible", self.namespace),
        }
    }
}

/// Removes the fields of a StatefulSet.
fn without(mut spec: Value) -> Value {
    let fields = spec.as_object_mut().expect("an object");
    fields.retain(|name, _| !["serviceName", "podManagementPolicy"].contains(&name.as_str()));
    spec
}

/// Returns whether a workload has `n` pods, all of the newest revision and ready, or a Job has as
/// many finished pods.
fn is_done(object: &Value, n: u64) -> bool {
    let status = &object["status"];
    if object["kind"] == "Job" {
        return status["succeeded"] == n;
    }
    let current = status["observedGeneration"] == object["metadata"]["generation"];
    let all = ["replicas", "updatedReplicas", "readyReplicas"];
    current
        && all
            .iter()
            .all(|field| status[field].as_u64().unwrap_or_default() == n)
}
