//! Delays a write of a kubelet until its node or pod has been replaced.

use std::sync::atomic::{AtomicUsize, Ordering};

use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use kube::client::Body;
use serde_json::json;
use tokio::sync::Notify;

use super::*;
use crate::control_plane::{ControlPlane, create, get, merge_patch, remove};

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/default/pods";

/// Holds back the first PATCH of one path.
#[derive(Default)]
struct Gate {
    path: String,
    arrivals: AtomicUsize,
    reached: Notify,
    opened: Notify,
    /// The pod after each of its writes.
    states: Mutex<Vec<Pod>>,
}

impl Gate {
    async fn pass(
        self: Arc<Self>,
        client: Client,
        request: http::Request<Body>,
    ) -> kube::Result<http::Response<Body>> {
        let path = request.uri().path().to_owned();
        let is_patch = request.method() == http::Method::PATCH;
        if is_patch && path == self.path && self.arrivals.fetch_add(1, Ordering::SeqCst) == 0 {
            self.reached.notify_one();
            self.opened.notified().await;
        }
        let response = client.send(request).await?;
        if is_patch && path.starts_with(PODS) {
            let pod = Pod::decode(&client.request(get(&path)).await?);
            self.states.lock().expect("not poisoned").push(pod);
        }
        Ok(response)
    }
}

/// A node and a pod of one name. Their kubelet observes none of its own writes.
struct Site {
    name: &'static str,
    client: Client,
    gate: Arc<Gate>,
    agents: Arc<Agents>,
    tasks: JoinSet<()>,
}

impl Site {
    /// Starts the node and the pod, and returns when the kubelet is about to write to `path`.
    async fn held_at(plane: &ControlPlane, name: &'static str, path: String) -> Self {
        let client = plane.client().await;
        let gate = Arc::new(Gate {
            path,
            ..Gate::default()
        });
        let service = tower::service_fn({
            let client = client.clone();
            let gate = gate.clone();
            move |request| gate.clone().pass(client.clone(), request)
        });
        let plugin = Plugin::new(KubeStore::new(plane.connection().await, plane.group), 1);
        plugin.assign_only_ipv4();
        let agents = Arc::new(Agents::new(Client::new(service, "default"), plugin));
        let mut site = Self {
            name,
            client,
            gate,
            agents,
            tasks: JoinSet::new(),
        };
        site.add_node().await;
        let pod = site.create_pod().await;
        site.agents
            .pod(&format!("default/{name}"), Some(&pod), &mut site.tasks);
        site.gate.reached.notified().await;
        site
    }

    async fn add_node(&mut self) {
        let node = json!({ "metadata": { "name": self.name } });
        let node = create(&self.client, NODES, &node).await;
        self.agents.node(self.name, Some(&node), &mut self.tasks);
    }

    async fn create_pod(&self) -> Value {
        let spec = json!({ "nodeName": self.name, "terminationGracePeriodSeconds": 0,
            "containers": [{ "name": "x", "image": "x" }] });
        let pod = json!({ "metadata": { "name": self.name }, "spec": spec });
        create(&self.client, PODS, &pod).await
    }

    /// Lets the write pass, waits for all further steps, and returns the object of the write.
    async fn finish(&mut self) -> Value {
        self.gate.opened.notify_one();
        std::mem::take(&mut self.tasks).join_all().await;
        self.client
            .request(get(&self.gate.path))
            .await
            .expect("read")
    }
}

async fn a_new_machine_reports_only_its_own_sandbox(mut site: Site) {
    let old = site.agents.networks("").remove(0);
    remove(&site.client, &format!("{NODES}/{}", site.name)).await;
    site.agents.node(site.name, None, &mut site.tasks);
    site.add_node().await;

    let pod = Pod::decode(&site.finish().await);
    let new = site.agents.networks("").remove(0);
    assert_ne!(new.ips, old.ips);
    assert_eq!(pod.used(), new.addresses().collect());
    assert_eq!(pod.sandbox, new.container);
    for state in site.gate.states.lock().expect("not poisoned").iter() {
        assert!(state.used().is_subset(&state.annotated), "{state}");
    }
}

async fn a_new_pod_of_the_same_name_is_left_alone(mut site: Site) {
    remove(&site.client, &format!("{PODS}/{}", site.name)).await;
    let successor = site.create_pod().await;
    assert_eq!(site.finish().await, successor);
}

async fn a_stopped_node_does_not_become_ready(mut site: Site) {
    let stopped = json!({ "metadata": { "annotations": { STOPPED: "true" } } });
    let request = merge_patch(&format!("{NODES}/{}", site.name), &stopped);
    site.client.request_text(request).await.expect("written");
    assert_eq!(site.finish().await["status"]["conditions"], Value::Null);
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_late_write_of_a_kubelet_undoes_no_later_change() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let version = plane.group.api_version();
    let pool = json!({ "apiVersion": version, "kind": "IPPool", "metadata": { "name": "v4" },
        "spec": { "cidr": "10.0.0.0/16" } });
    create(
        &plane.client().await,
        &format!("/apis/{version}/ippools"),
        &pool,
    )
    .await;
    let held = |all, name, part| Site::held_at(&plane, name, format!("{all}/{name}{part}"));

    a_new_machine_reports_only_its_own_sandbox(held(PODS, "a", "").await).await;
    a_new_machine_reports_only_its_own_sandbox(held(PODS, "b", "/status").await).await;
    a_new_pod_of_the_same_name_is_left_alone(held(PODS, "c", "").await).await;
    a_new_pod_of_the_same_name_is_left_alone(held(PODS, "d", "/status").await).await;
    a_stopped_node_does_not_become_ready(held(NODES, "e", "/status").await).await;
}
