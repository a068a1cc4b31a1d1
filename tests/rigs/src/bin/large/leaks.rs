//! Leaks that can be planted again after a controller has released them. They are planted and
//! counted in etcd, so that the API server's CPU time is spent on the controller.
//!
//! Each write has its own revision, as it would through the API server.

use std::collections::BTreeSet;
use std::net::IpAddr;

use data_encoding::BASE64;
use ipam::model::BlockKind;
use ipam::store::{Freshness, Table};
use ipam_client::KubeStore;
use ipam_million::generator::Workload;
use ipam_tests::control_plane::{ControlPlane, create};
use ipam_tests::large::objects;
use kube::Client;
use serde_json::{Value, json};

/// One pod in this many is deleted, so that each block has three or four leaks.
const EVERY: usize = 20;
const BLOCKS: &str = "/registry/crd.projectcalico.org/ipamblocks";
const HANDLES: &str = "/registry/crd.projectcalico.org/ipamhandles";

pub struct Leaks {
    etcd: Client,
    /// The addresses of the deleted pods, and the leaks that the cluster had before.
    pub addresses: BTreeSet<IpAddr>,
    /// The requests that bring back the blocks and the handles.
    puts: Vec<Value>,
}

fn key(text: &str) -> Value {
    json!({ "key": BASE64.encode(text.as_bytes()) })
}

fn keys_below(folder: &str) -> Value {
    let mut range = key(&format!("{folder}/"));
    range["range_end"] = BASE64.encode(format!("{folder}0").as_bytes()).into();
    range
}

impl Leaks {
    /// Deletes pods without releasing their addresses.
    pub async fn plant(plane: &ControlPlane, nodes: u32) -> Self {
        let etcd = plane.etcd_client();
        let pods = (0..nodes).flat_map(|node| objects::workloads(node, nodes));
        let missing = (0..nodes).filter_map(objects::leak);
        let pods: Vec<Workload> = pods.step_by(EVERY).chain(missing).collect();
        let mut ranges = vec![keys_below(BLOCKS)];
        for pod in &pods {
            let path = format!("/registry/pods/{}/{}", pod.namespace(), pod.name());
            create(&etcd, "/v3/kv/deleterange", &key(&path)).await;
            ranges.push(key(&format!("{HANDLES}/{}", pod.handle())));
        }
        let mut puts = Vec::new();
        for range in &ranges {
            let found = create(&etcd, "/v3/kv/range", range).await;
            for pair in found["kvs"].as_array().expect("stored") {
                puts.push(json!({ "key": pair["key"], "value": pair["value"] }));
            }
        }
        Self {
            addresses: pods.iter().map(|pod| pod.address().into()).collect(),
            puts,
            etcd,
        }
    }

    /// Undoes the releases.
    pub async fn plant_again(&self) {
        for put in &self.puts {
            create(&self.etcd, "/v3/kv/put", put).await;
        }
    }

    /// Counts all handles. Both controllers delete a handle as the last step of a release.
    pub async fn handles(&self) -> usize {
        let mut range = keys_below(HANDLES);
        range["count_only"] = true.into();
        let found = create(&self.etcd, "/v3/kv/range", &range).await;
        let count = found["count"].as_str().and_then(|text| text.parse().ok());
        count.expect("a count")
    }
}

/// Returns the allocated addresses of all blocks, without those in their cooldown.
pub async fn allocated(plane: &ControlPlane) -> BTreeSet<IpAddr> {
    let store = KubeStore::new(plane.connection().await, plane.group);
    let blocks = Table::<BlockKind>::list(&store, &(), Freshness::Latest).await;
    let blocks = blocks.expect("the blocks are listed");
    let addresses = blocks.iter().flat_map(|row| {
        let kept = row
            .value
            .allocated()
            .filter(|(_, entry)| entry.released_at.is_none());
        kept.filter_map(|(ordinal, _)| row.key.ip(ordinal))
    });
    addresses.collect()
}
