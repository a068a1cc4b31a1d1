//! A real API server with objects, and the commands that a user runs on it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::model::{BlockKind, HandleKind, PoolKind};
use ipam::{Freshness, HandleId, Row, Table};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, replace};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::shell::{GROUPS, dump, name, session};

/// A server with the objects of the example.
pub struct Lab {
    pub plane: ControlPlane,
    pub store: KubeStore,
    pub kubeconfig: String,
}

impl Lab {
    pub async fn new(group: ApiGroup) -> Self {
        let plane = ControlPlane::start(group).await;
        plane.fill(GROUPS[usize::from(group == ApiGroup::V3)]).await;
        Self::over(plane).await
    }

    /// Uses a server that is filled already.
    pub async fn over(plane: ControlPlane) -> Self {
        let store = KubeStore::new(plane.connection().await, plane.group);
        let kubeconfig = plane
            .access()
            .kubeconfig
            .expect("a file")
            .display()
            .to_string();
        Self {
            plane,
            store,
            kubeconfig,
        }
    }

    /// Runs commands as a user would, and returns what the user sees.
    pub fn session(&self, commands: &[&str]) -> String {
        let text = session(commands, &["--kubeconfig", &self.kubeconfig], None);
        // Suggested commands repeat the option, whose value differs in each run.
        text.replace(&format!(" --kubeconfig={}", self.kubeconfig), "")
    }

    /// Applies a merge patch to an object.
    pub async fn patch(&self, path: &str, patch: Value) {
        let request = http::Request::patch(path)
            .header("content-type", "application/merge-patch+json")
            .body(patch.to_string().into_bytes());
        let client = self.plane.client().await;
        let done = client.request_text(request.expect("a request")).await;
        done.unwrap_or_else(|e| panic!("patching {path}: {e}"));
    }

    /// Returns all allocated addresses that are not cooling.
    pub async fn allocated(&self) -> BTreeSet<IpAddr> {
        let list = Table::<BlockKind>::list(&self.store, &(), Freshness::Latest).await;
        let rows = list.expect("listed").rows;
        let in_block = |row: &Row<BlockKind>| {
            let entries = row
                .value
                .allocated()
                .filter(|(_, e)| e.released_at.is_none());
            entries
                .filter_map(|(o, _)| row.key.ip(o))
                .collect::<Vec<_>>()
        };
        rows.iter().flat_map(in_block).collect()
    }

    /// Runs commands, and returns what they printed and the addresses that they released.
    pub async fn released(&self, commands: &[&str]) -> (String, Vec<String>) {
        let before = self.allocated().await;
        let text = self.session(commands);
        let after = self.allocated().await;
        assert!(after.is_subset(&before));
        let gone = before.difference(&after).map(ToString::to_string);
        (text, gone.collect())
    }

    pub async fn handle(&self, id: &str) -> Option<Row<HandleKind>> {
        Table::<HandleKind>::get(&self.store, &HandleId::new(id))
            .await
            .expect("readable")
    }

    pub async fn pools(&self) -> Vec<Row<PoolKind>> {
        Table::<PoolKind>::list(&self.store, &(), Freshness::Latest)
            .await
            .expect("listed")
            .rows
    }
}

pub async fn lab(cluster: Cluster) -> Lab {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let file = dump(&cluster.0);
    let with_container = |object: &mut Value| {
        if object["kind"] == "Pod" {
            object["spec"]["containers"] = json!([{"name": "c", "image": "i"}]);
        }
    };
    plane.fill_with(name(&file), with_container).await;
    Lab::over(plane).await
}

pub const PODS: &str = "/api/v1/namespaces/default/pods";

/// Adds pods to the example whose addresses are free: one in a block, and one in none.
pub async fn add_unallocated_pods(plane: &ControlPlane) {
    for (pod, ip) in [("p1", "10.48.7.60"), ("p2", "10.48.62.1")] {
        add_pod(plane, pod, "node-a", &[ip.parse().expect("an address")]).await;
    }
}

/// Creates a running pod, with the annotations of Calico's plugin.
pub async fn add_pod(plane: &ControlPlane, pod: &str, node: &str, ips: &[IpAddr]) {
    let cidrs = Vec::from_iter(ips.iter().map(|ip| ipnet::IpNet::from(*ip).to_string()));
    let annotations = json!({"cni.projectcalico.org/containerID": container(pod),
        "cni.projectcalico.org/podIP": cidrs[0], "cni.projectcalico.org/podIPs": cidrs.join(",")});
    let object = json!({"metadata": {"name": pod, "annotations": annotations},
        "spec": {"nodeName": node, "containers": [{"name": "c", "image": "i"}]}});
    let client = plane.client().await;
    let mut object = create(&client, PODS, &object).await;
    object["status"] = json!({"phase": "Running", "podIP": ips[0],
        "podIPs": Value::from_iter(ips.iter().map(|ip| json!({ "ip": ip }))),
        "containerStatuses": [{"name": "c", "image": "i", "imageID": "", "ready": true,
            "restartCount": 0, "state": {"running": {}}}]});
    replace(&client, &format!("{PODS}/{pod}/status"), &object).await;
}

pub fn container(pod: &str) -> String {
    format!("{:0>64}", pod.trim_start_matches('p'))
}
