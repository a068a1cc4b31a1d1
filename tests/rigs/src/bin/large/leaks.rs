//! Leaks that can be planted again after a controller has released them. They are planted and
//! counted in etcd, so that the API server's CPU time is spent on the controller.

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
/// Number of operations in a transaction, which must stay below 1.5 MB.
const BATCH: usize = 25;
const BLOCKS: &str = "/registry/crd.projectcalico.org/ipamblocks";
const HANDLES: &str = "/registry/crd.projectcalico.org/ipamhandles";

pub struct Leaks {
    etcd: Client,
    /// The addresses of the deleted pods, and the leaks that the cluster had before.
    pub addresses: BTreeSet<IpAddr>,
    /// The operations that bring back the blocks and the handles.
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

async fn transact(etcd: &Client, operations: &[Value]) -> Vec<Value> {
    let mut responses = Vec::new();
    for batch in operations.chunks(BATCH) {
        let mut done = create(etcd, "/v3/kv/txn", &json!({ "success": batch })).await;
        responses.append(done["responses"].as_array_mut().expect("responses"));
    }
    responses
}

impl Leaks {
    /// Deletes pods without releasing their addresses.
    pub async fn plant(plane: &ControlPlane, nodes: u32) -> Self {
        let etcd = plane.etcd_client();
        let pods = (0..nodes).flat_map(|node| objects::workloads(node, nodes));
        let missing = (0..nodes).filter_map(objects::leak);
        let pods: Vec<Workload> = pods.step_by(EVERY).chain(missing).collect();
        let deletions = pods.iter().map(|pod| {
            let path = format!("/registry/pods/{}/{}", pod.namespace(), pod.name());
            json!({ "requestDeleteRange": key(&path) })
        });
        transact(&etcd, &Vec::from_iter(deletions)).await;

        let handle = |pod: &Workload| key(&format!("{HANDLES}/{}", pod.handle()));
        let ranges = pods.iter().map(handle).chain([keys_below(BLOCKS)]);
        let reads = ranges.map(|range| json!({ "requestRange": range }));
        let found = transact(&etcd, &Vec::from_iter(reads)).await;
        let puts = found
            .iter()
            .flat_map(|found| found["response_range"]["kvs"].as_array().expect("stored"))
            .map(|pair| json!({ "requestPut": { "key": pair["key"], "value": pair["value"] } }));
        Self {
            addresses: pods.iter().map(|pod| pod.address().into()).collect(),
            puts: puts.collect(),
            etcd,
        }
    }

    /// Undoes the releases.
    pub async fn plant_again(&self) {
        transact(&self.etcd, &self.puts).await;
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
