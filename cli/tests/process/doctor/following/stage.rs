//! One control plane, on which each incident gets a namespace, nodes and a pool of its own.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chrono::TimeDelta;
use http::Method;
use ipam::{Ipam, SystemClock};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::cluster::TestCluster;
use ipam_tests::cluster::checker::Limits;
use ipam_tests::cluster::faults::PluginFault;
use ipam_tests::cluster::plugin::Network;
use ipam_tests::cluster::view::{Pod, tunnels};
use ipam_tests::large::probe::ask;
use ipam_tests::say;
use serde_json::{Value, json};

use super::user::{POOL, User};
use crate::support::diagnosed::Diagnosed;
use crate::support::kubelet;

const GROUP: ApiGroup = ApiGroup::V3;
const CALICO: &str = "/apis/projectcalico.org/v3";
/// The range that the user enters for a new pool, as for [`Stage::address`].
pub const USERS_RANGE: &str = "128.0/22";
pub const DEPLOYMENTS: &str = "deployments";
pub const STATEFUL_SETS: &str = "statefulsets";

/// Only against hangs: the incidents let pods and leaks wait on purpose.
const LIMITS: Limits = Limits {
    reclaim: Duration::from_secs(900),
    recovery: Duration::from_secs(900),
    assign: Duration::from_secs(900),
};

/// Returns the template of a pod that may run on any node.
pub fn template() -> Value {
    json!({"spec": {"containers": [{"name": "x", "image": "x"}],
        "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 1}})
}

/// What all incidents share.
pub struct Plane {
    cluster: Arc<TestCluster>,
    /// Port of the kubelet that forwards the admin port of the operator's pods.
    kubelet: u16,
    has_operator: Cell<bool>,
    /// Namespace of the current incident.
    namespace: Cell<&'static str>,
}

impl Plane {
    pub async fn start() -> Self {
        let operator = Path::new(env!("CARGO_BIN_EXE_ipamctl")).with_file_name("ipam-operator");
        assert!(operator.exists(), "cargo test --workspace builds it, too");
        let cluster = Arc::new(TestCluster::start(GROUP, &operator, LIMITS).await);
        cluster.agents().plugin().assign_only_ipv4();
        let calico = json!({"spec": {"calicoVersion": "v3.33.0", "clusterType": "k8s,kdd"}});
        let path = format!("{CALICO}/clusterinformations/default");
        cluster.send(Method::PATCH, &path, calico).await;
        let shared = Arc::downgrade(&cluster);
        let forward = move |pod: &str, path: &str| {
            let (_, name) = pod.split_once('/')?;
            let port = shared.upgrade()?.operators().admin_port(name)?;
            let (status, body) = ask(port, path).ok()?;
            (status == 200).then_some(body)
        };
        Self {
            cluster,
            kubelet: kubelet::start_with(forward).await,
            has_operator: Cell::new(false),
            namespace: Cell::new("default"),
        }
    }

    /// Removes what the last incident has left, and returns the stage for the next one, whose
    /// addresses begin with `10.NUMBER`.
    pub async fn clear_stage(&self, name: &'static str, number: u8) -> Stage<'_> {
        let cluster = &*self.cluster;
        if self.has_operator.replace(false) {
            cluster.uninstall().await;
        }
        let last = self.namespace.replace(name);
        for plural in [DEPLOYMENTS, STATEFUL_SETS] {
            let path = format!("/apis/apps/v1/namespaces/{last}/{plural}");
            cluster.send(Method::DELETE, &path, json!({})).await;
        }
        let is_empty = async || cluster.checker().pods("", |_| true) == 0;
        cluster.until("all pods have ended", is_empty).await;
        let kinds = ["ippools", "blockaffinities", "ipamblocks", "ipamhandles"];
        let paths = kinds.map(|plural| format!("{CALICO}/{plural}"));
        for path in ["/api/v1/nodes".to_owned()].iter().chain(&paths) {
            cluster.send(Method::DELETE, path, json!({})).await;
        }
        let namespace = json!({"metadata": { "name": name }});
        cluster
            .send(Method::POST, "/api/v1/namespaces", namespace)
            .await;
        let kubeconfig = cluster.plane.read().await.file("kubeconfig");
        let stage = Stage {
            plane: self,
            cluster,
            user: User::new(&kubeconfig, format!("10.{number}.{USERS_RANGE}")),
            namespace: name,
            number,
            restarts: Cell::new(0),
        };
        let defaults = json!({"strictAffinity": false, "maxBlocksPerHost": null});
        stage.configure(defaults).await;
        stage
    }
}

/// The cluster during one incident.
pub struct Stage<'a> {
    plane: &'a Plane,
    pub cluster: &'a TestCluster,
    pub user: User,
    pub namespace: &'static str,
    number: u8,
    restarts: Cell<u32>,
}

impl Stage<'_> {
    /// Returns an address or a range of this incident, given without its first two numbers.
    pub fn address(&self, end: &str) -> String {
        format!("10.{}.{end}", self.number)
    }

    /// Changes fields of the IPAM configuration.
    pub async fn configure(&self, spec: Value) {
        let path = format!("{CALICO}/ipamconfigurations/default");
        let change = json!({ "spec": spec });
        self.cluster.send(Method::PATCH, &path, change).await;
    }

    /// Creates a pool, two nodes, and on the first node the two pods of `db`, which no advice may
    /// disturb.
    pub async fn begin(&self, pool: &str) {
        self.cluster.add_pool(POOL, &self.address(pool), "").await;
        for name in ["a", "b"] {
            let path = self.add_node(name).await;
            let has_tunnel = async || !tunnels(&self.cluster.read(&path).await).is_empty();
            self.cluster.until("a node has started", has_tunnel).await;
        }
        self.deploy_running("db", 2, self.on_first_node()).await;
    }

    pub async fn delete_the_pool(&self) {
        let path = format!("{CALICO}/ippools/{POOL}");
        self.cluster.send(Method::DELETE, &path, json!({})).await;
    }

    fn node(&self, name: &str) -> String {
        format!("node-{}{name}", self.number)
    }

    /// Adds a node, and returns its API path.
    pub async fn add_node(&self, name: &str) -> String {
        let name = self.node(name);
        self.cluster.add_node(&name, "a", self.namespace).await;
        let path = format!("/api/v1/nodes/{name}");
        // As an `InternalIP`, it would be an address that several nodes have.
        let status = json!({"status": {"addresses": [{"type": "Hostname", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self.plane.kubelet}}}});
        let of_status = format!("{path}/status");
        self.cluster.send(Method::PATCH, &of_status, status).await;
        path
    }

    /// Returns the template of a pod that runs only on the first node.
    pub fn on_first_node(&self) -> Value {
        let mut pod = template();
        pod["spec"]["nodeSelector"] = json!({"kubernetes.io/hostname": self.node("a")});
        pod
    }

    /// Installs the chart with one replica and further values, and waits for its first pass.
    pub async fn install(&self, values: &[&str]) {
        let values = [&["replicaCount=1"], values].concat().join(",");
        self.cluster.install(&["--set", &values], false).await;
        self.plane.has_operator.set(true);
        let has_passed = async || self.operator_status()["lastPass"].is_string();
        self.cluster.until("the operator works", has_passed).await;
    }

    pub async fn until_the_breaker_engages(&self) {
        let holds = async || self.operator_status()["brake"]["state"] == "Engaged";
        self.cluster.until("the breaker engages", holds).await;
    }

    fn operator_status(&self) -> Value {
        let port = self.cluster.operators().active_page();
        let answer = port.and_then(|port| ask(port, "/status").ok());
        let status = answer.and_then(|(_, body)| serde_json::from_str(&body).ok());
        status.unwrap_or_default()
    }

    fn workloads(&self, plural: &str) -> String {
        format!("/apis/apps/v1/namespaces/{}/{plural}", self.namespace)
    }

    /// Creates a Deployment or a StatefulSet.
    pub async fn deploy(&self, plural: &str, name: &str, replicas: usize, mut pod: Value) {
        pod["metadata"]["labels"] = json!({ "app": name });
        let object = json!({"metadata": { "name": name }, "spec": {"replicas": replicas,
            "selector": {"matchLabels": { "app": name }}, "template": pod}});
        let path = self.workloads(plural);
        self.cluster.send(Method::POST, &path, object).await;
    }

    /// Creates a Deployment, and waits until its pods run.
    pub async fn deploy_running(&self, name: &str, replicas: usize, pod: Value) {
        self.deploy(DEPLOYMENTS, name, replicas, pod).await;
        self.until_running(name, replicas).await;
    }

    pub async fn until_running(&self, name: &str, pods: usize) {
        let run = async || self.count(name, |pod| pod.running) == pods;
        self.cluster.until(&format!("{name} runs"), run).await;
    }

    /// Creates a Deployment, and waits until the network plugin has refused all of its pods.
    pub async fn deploy_waiting(&self, name: &str, replicas: usize, pod: Value) {
        self.deploy(DEPLOYMENTS, name, replicas, pod).await;
        self.until_waiting(name, replicas).await;
    }

    pub async fn until_waiting(&self, name: &str, pods: usize) {
        let wait = async || self.count(name, |pod| pod.stuck) == pods;
        self.cluster.until(&format!("{name} waits"), wait).await;
    }

    /// Begins to replace the pods of a Deployment.
    pub async fn restart(&self, name: &str) {
        self.restarts.update(|count| count + 1);
        let annotations = json!({"restart": self.restarts.get().to_string()});
        let change = json!({"spec": {"template": {"metadata": { "annotations": annotations }}}});
        let path = format!("{}/{name}", self.workloads(DEPLOYMENTS));
        self.cluster.send(Method::PATCH, &path, change).await;
    }

    /// Creates the Job `job`, whose pods end as soon as they run.
    pub async fn start_endless_job(&self) {
        let mut pod = template();
        pod["spec"]["restartPolicy"] = "Never".into();
        let job = json!({"metadata": {"name": "job"},
            "spec": {"completions": 100_000, "parallelism": 6, "template": pod}});
        let path = format!("/apis/batch/v1/namespaces/{}/jobs", self.namespace);
        self.cluster.send(Method::POST, &path, job).await;
    }

    /// Lets pods run, and end without a call of the network plugin. Returns their addresses.
    pub async fn leak(&self, pods: usize) -> Vec<IpAddr> {
        self.deploy_running("batch", pods, template()).await;
        let sandboxes = self.sandboxes("batch");
        let batch = format!("{}/batch", self.namespace);
        let agents = self.cluster.agents();
        agents.inject(PluginFault::DelLost, 100, &batch);
        let path = format!("{}/batch", self.workloads(DEPLOYMENTS));
        self.cluster.send(Method::DELETE, &path, json!({})).await;
        let have_leaked = async || self.cluster.checker().leaks(&batch).0 == pods;
        self.cluster.until("batch has leaked", have_leaked).await;
        sandboxes.iter().flat_map(Network::addresses).collect()
    }

    /// Returns the number of pods of a workload that meet a condition.
    pub fn count(&self, workload: &str, condition: impl Fn(&Pod) -> bool) -> usize {
        let prefix = format!("{}/{workload}", self.namespace);
        self.cluster.checker().pods(&prefix, condition)
    }

    fn sandboxes(&self, workload: &str) -> Vec<Network> {
        let prefix = format!("{}/{workload}", self.namespace);
        self.cluster.agents().networks(&prefix)
    }

    /// Lets the kubelet forget the sandbox of a workload's only pod, after that has run for a day.
    pub async fn cut_the_power(&self, workload: &str) {
        let agents = self.cluster.agents();
        let sandbox = self.sandboxes(workload).remove(0);
        let aged = agents.plugin().date_back(&sandbox, TimeDelta::days(1));
        aged.await.expect("the block is written");
        let prefix = format!("{}/{workload}", self.namespace);
        let lost = agents.lose_sandbox(&prefix).await;
        lost.expect("the status is written");
        self.until_waiting(workload, 1).await;
    }

    /// Runs `doctor`, whose first problem must have this kind and affect so many pods, and then its
    /// commands. Afterwards, all pods must run, exactly these leaks must have been released, and the
    /// cluster must be healthy. Returns the diagnosis from before the commands.
    pub async fn follow_the_advice(
        &self,
        kind: &str,
        waiting: usize,
        leaks: &[IpAddr],
    ) -> Diagnosed {
        let pods = self.count("", |_| true);
        let survivors = self.sandboxes("db");
        let (screen, status) = self.user.doctor().await;
        say(&screen);
        assert_eq!(status, 2);
        let found = self.user.diagnosis().await;
        assert_eq!(found.problems()[0]["kind"], kind, "{screen}");
        found.affects_count(waiting);
        self.user
            .diagnosis_of_dump()
            .await
            .needs(&found.needed())
            .affects_count(waiting);

        self.user.follow(&screen).await;
        let run = async || self.count("", |pod| !pod.used().is_empty() && !pod.deleting) == pods;
        self.cluster.until("all pods run", run).await;
        assert_eq!(self.released(), leaks.iter().copied().collect());
        self.assert_allocated(&survivors).await;
        say(self.assert_healthy().await);
        self.user.diagnosis_of_dump().await.needs(&[]);
        found
    }

    /// Returns the leaked addresses of this incident that were released.
    fn released(&self) -> BTreeSet<IpAddr> {
        let own = self.address("");
        let checker = self.cluster.checker();
        let all = checker.reclaimed().map(|leak| leak.ip);
        all.filter(|ip| ip.to_string().starts_with(&own)).collect()
    }

    async fn assert_allocated(&self, sandboxes: &[Network]) {
        assert_eq!(sandboxes.len(), 2, "the pods of db");
        let connection = self.cluster.plane.read().await.connection().await;
        let ipam = Ipam::new(KubeStore::new(connection, GROUP), SystemClock);
        for sandbox in sandboxes {
            let ips = ipam.ips_by_handle(&sandbox.handle).await.expect("read");
            assert_eq!(ips, Some(sandbox.addresses().collect()), "{sandbox:?}");
        }
    }

    /// Runs `doctor` once, and returns its screen.
    pub async fn assert_healthy(&self) -> String {
        let (screen, status) = self.user.doctor().await;
        assert_eq!(status, 0, "{screen}");
        screen
    }
}
