//! The pods of the scenarios, and their leaks.

use std::collections::BTreeSet;
use std::io::Write as _;

use ipam::{Clock as _, SystemClock};
use ipam_rigs::until;
use ipam_tests::control_plane::{create, remove};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::node::Sandbox;

pub const NAMESPACE: &str = "shop";

/// Returns the template of a pod that does nothing, on any node.
pub fn anywhere() -> Value {
    json!({"spec": {"containers": [{"name": "main", "image": "images.invalid/busybox:1"}],
        "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 1}})
}

/// Returns the template of a pod that does nothing, on one node.
pub fn on(node: &str) -> Value {
    let mut pod = anywhere();
    pod["spec"]["nodeSelector"] = json!({ "kubernetes.io/hostname": node });
    pod
}

fn deployment(name: &str) -> String {
    format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{name}")
}

impl Cluster {
    /// Creates an object of `deployments` or `statefulsets`.
    pub async fn create_workload(&self, plural: &str, name: &str, replicas: usize, mut pod: Value) {
        pod["metadata"]["labels"] = json!({ "app": name });
        let object = json!({"metadata": { "name": name }, "spec": {"replicas": replicas,
            "selector": {"matchLabels": { "app": name }}, "template": pod}});
        let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/{plural}");
        create(&self.client, &path, &object).await;
    }

    /// Creates a Deployment, and returns its sandboxes when they run.
    pub async fn deploy(&self, name: &str, replicas: usize, pod: Value) -> BTreeSet<Sandbox> {
        self.create_workload("deployments", name, replicas, pod)
            .await;
        self.until_running(name, replicas).await
    }

    /// Creates a Deployment, and waits until the plugin has refused all of its pods.
    pub async fn deploy_waiting(&self, name: &str, replicas: usize) {
        self.create_workload("deployments", name, replicas, anywhere())
            .await;
        self.until_refused(NAMESPACE, replicas).await;
    }

    /// Waits until the plugin has refused a number of pods of a namespace.
    pub async fn until_refused(&self, namespace: &str, pods: usize) {
        let selector = "fieldSelector=reason=FailedCreatePodSandBox";
        let path = format!("/api/v1/namespaces/{namespace}/events?{selector}");
        let are_refused = async || {
            let events = self.get(&path).await;
            let events = events["items"].as_array().into_iter().flatten();
            let names = events.map(|event| event["involvedObject"]["name"].as_str());
            names.collect::<BTreeSet<_>>().len() >= pods
        };
        until(&format!("{pods} pods get no address"), are_refused).await;
    }

    /// Returns the running sandboxes of a workload.
    pub fn sandboxes(&self, name: &str) -> BTreeSet<Sandbox> {
        let prefix = format!("{NAMESPACE}/{name}-");
        let mut sandboxes = self.oracle.sandboxes();
        sandboxes.retain(|sandbox| sandbox.pod.starts_with(&prefix));
        sandboxes
    }

    async fn pods(&self, name: &str) -> Vec<Value> {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app={name}");
        let list = self.get(&path).await;
        list["items"].as_array().cloned().unwrap_or_default()
    }

    /// Waits until a workload has this many sandboxes and pods, and the kubelets have reported the
    /// address of each. Returns the sandboxes.
    pub async fn until_running(&self, name: &str, replicas: usize) -> BTreeSet<Sandbox> {
        let is_reported = |sandbox: &Sandbox, pod: &Value| {
            pod["status"]["phase"] == "Running"
                && pod["status"]["podIP"] == sandbox.ip.to_string()
                && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let mut sandboxes = BTreeSet::new();
        let run = async || {
            sandboxes = self.sandboxes(name);
            let pods = self.pods(name).await;
            let has_pod = |sandbox| pods.iter().any(|pod| is_reported(sandbox, pod));
            sandboxes.len() == replicas && pods.len() == replicas && sandboxes.iter().all(has_pod)
        };
        until(&format!("{name} has {replicas} pods"), run).await;
        sandboxes
    }

    /// Deletes a Deployment, and waits until its pods have ended.
    pub async fn delete(&self, name: &str) {
        remove(&self.client, &deployment(name)).await;
        self.until_running(name, 0).await;
    }

    /// Replaces all pods of a Deployment, and returns the new sandboxes.
    pub async fn roll_out(&self, name: &str) -> BTreeSet<Sandbox> {
        let old = self.sandboxes(name);
        let annotations = json!({"restarted": SystemClock.now().to_rfc3339()});
        let change = json!({"spec": {"template": {"metadata": { "annotations": annotations }}}});
        self.patch(&deployment(name), change).await;
        let have_ended = async || self.sandboxes(name).is_disjoint(&old);
        until(&format!("the old pods of {name} have ended"), have_ended).await;
        self.until_running(name, old.len()).await
    }

    /// From now on, the IPAM plugin does nothing when a sandbox of this workload ends. That must
    /// last, because containerd repeats the call when it removes the sandbox.
    pub fn lose_dels(&self, name: &str) {
        let file = std::fs::File::options().append(true).open(&self.lost_dels);
        writeln!(file.expect("exists"), "K8S_POD_NAME={name}-").expect("written");
    }

    /// Lets pods run and end, and loses their DELs. Returns their former sandboxes.
    pub async fn leak(&self, name: &str, pods: usize, pod: Value) -> BTreeSet<Sandbox> {
        self.lose_dels(name);
        let sandboxes = self.deploy(name, pods, pod).await;
        self.delete(name).await;
        sandboxes
    }

    /// Returns whether all of these sandboxes still have their allocations.
    pub async fn are_allocated(&self, sandboxes: &BTreeSet<Sandbox>) -> bool {
        let sample = self.oracle.sample().await;
        sandboxes.iter().all(|one| sample.has_allocation_of(one))
    }

    /// Waits until none of these sandboxes has its allocation.
    pub async fn until_released(&self, sandboxes: &BTreeSet<Sandbox>) {
        let are_released = async || {
            let sample = self.oracle.sample().await;
            !sandboxes.iter().any(|one| sample.has_allocation_of(one))
        };
        let addresses = Vec::from_iter(sandboxes.iter().map(|one| one.ip));
        until(&format!("{addresses:?} are released"), are_released).await;
    }

    /// Waits until exactly the addresses in use are allocated. These sandboxes must have survived.
    pub async fn until_no_leak_is_left(&self, survivors: &BTreeSet<Sandbox>) {
        let agree = async || {
            let sample = self.oracle.sample().await;
            sample.unused().is_empty() && sample.unprotected().is_empty()
        };
        until("exactly the addresses in use are allocated", agree).await;
        let still_run = survivors.is_subset(&self.oracle.sandboxes());
        let survived = still_run && self.are_allocated(survivors).await;
        self.expect(survived, &format!("not all have survived: {survivors:?}"));
    }
}
