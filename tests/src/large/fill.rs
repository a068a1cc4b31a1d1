//! Writes the objects of the large cluster. Pods and handles are written straight into etcd, which
//! takes a fraction of the time.

use data_encoding::BASE64;
use futures::{StreamExt as _, stream};
use ipam::MonotonicClock;
use ipam::model::{
    AffinityKind, BlockKind, ClusterInfo, ClusterKind, Config, ConfigKind, HandleKind,
};
use ipam::store::{Row, Table};
use ipam_client::KubeStore;
use ipam_objects::wire::encode;
use kube::Client;
use serde_json::{Value, json};

use super::{Detail, details, objects};
use crate::control_plane::{ControlPlane, create, create_namespace, get, replace};
use crate::say;

/// Requests that are in flight at once.
const WRITERS: usize = 6;
/// Number of objects in one transaction of etcd.
const BATCH: usize = 100;

async fn each<T, F: Future<Output = ()>>(
    what: &str,
    items: impl Iterator<Item = T>,
    write: impl Fn(T) -> F,
) {
    let clock = MonotonicClock::start();
    let mut done = 0;
    let mut writes = stream::iter(items.map(write)).buffer_unordered(WRITERS);
    while writes.next().await.is_some() {
        done += 1;
    }
    say(format!(
        "  {done} {what} written in {} s",
        clock.elapsed().as_secs()
    ));
}

/// Creates an object and then its status, which the API server does not accept together. Then
/// removes the managed fields, which the pods lack, too.
async fn with_status(client: &Client, path: &str, mut object: Value) {
    let status = object
        .as_object_mut()
        .and_then(|o| o.remove("status"))
        .expect("a status");
    let mut stored = create(client, path, &object).await;
    let own = format!(
        "{path}/{}",
        stored["metadata"]["name"].as_str().expect("a name")
    );
    stored["status"] = status;
    stored = replace(client, &format!("{own}/status"), &stored).await;
    stored["metadata"]["managedFields"] = json!([{}]);
    replace(client, &own, &stored).await;
}

/// Writes the objects of a cluster with this number of nodes, and stops the API server.
pub async fn fill(plane: &mut ControlPlane, nodes: u32, detail: Detail) {
    let (client, store) = (
        &plane.client().await,
        &KubeStore::new(plane.connection().await, plane.group),
    );
    let (version, root) = (
        plane.group.api_version(),
        format!("/apis/{}", plane.group.api_version()),
    );
    for number in 0..objects::POOLS {
        create(
            client,
            &format!("{root}/ippools"),
            &objects::pool(number, version),
        )
        .await;
    }
    create(
        client,
        &format!("{root}/kubecontrollersconfigurations"),
        &objects::controllers(version),
    )
    .await;
    let cluster = ClusterInfo {
        guid: "d1f0c7a4f1e84bd4a5e1a3b2c9d80a6f".into(),
        ready: Some(true),
    };
    Table::<ClusterKind>::create(store, &(), cluster)
        .await
        .expect("the cluster information is created");
    Table::<ConfigKind>::create(store, &(), Config::default())
        .await
        .expect("the configuration is created");
    each("namespaces", 0..objects::NAMESPACES, async |number| {
        create_namespace(client, &objects::namespace(number)).await;
    })
    .await;
    each("nodes", 0..nodes, |node| {
        with_status(client, "/api/v1/nodes", objects::node(node))
    })
    .await;
    each("blocks", 0..nodes, async |node| {
        let (key, mut block) = objects::block(node, nodes);
        if detail == Detail::Full {
            details::add_to_block(&mut block);
        }
        Table::<BlockKind>::create(store, &key, block)
            .await
            .expect("a block is created");
        let (key, affinity) = objects::affinity(node);
        Table::<AffinityKind>::create(store, &key, affinity)
            .await
            .expect("an affinity is created");
    })
    .await;
    pods_and_handles(plane, store, nodes, detail).await;
}

async fn pods_and_handles(plane: &mut ControlPlane, store: &KubeStore, nodes: u32, detail: Detail) {
    // The first handle shows what the API server adds to an object.
    let (group, mut handles) = (plane.group, objects::handles(nodes));
    let (key, value) = handles.next().expect("a handle");
    let first = Table::<HandleKind>::create(store, &key, value).await;
    let first = first.expect("a handle is created");
    let path = format!("/apis/{}/ipamhandles", group.api_version());
    let list: Value = (plane.client().await.request(get(&path)).await).expect("listed");
    let added = &list["items"][0]["metadata"];
    plane.stop_server();
    let name = group.api_version().split('/').next().expect("a group");
    let handles = handles.map(|(key, value)| {
        let row = Row::<HandleKind> {
            key,
            value,
            extra: ipam::store::Extra::NONE,
            ..first.clone()
        };
        let mut handle = Value::Object(encode(&row, group));
        for field in ["creationTimestamp", "generation", "managedFields"] {
            handle["metadata"][field] = added[field].clone();
        }
        if detail == Detail::Full {
            details::add_to_handle(&mut handle);
        }
        (format!("{name}/ipamhandles"), handle)
    });
    let workloads = (0..nodes).flat_map(|node| objects::workloads(node, nodes));
    let pods = workloads.map(objects::pod).map(|mut pod| {
        pod["metadata"]["creationTimestamp"] = added["creationTimestamp"].clone();
        if detail == Detail::Full {
            details::add_to_pod(&mut pod);
        }
        let namespace = pod["metadata"]["namespace"].as_str().expect("a namespace");
        (format!("pods/{namespace}"), pod)
    });
    let mut puts = (handles.chain(pods).zip(0..)).map(|((folder, mut object), number)| {
        let metadata = &mut object["metadata"];
        metadata["uid"] = objects::uid(number).into();
        let name = metadata["name"].as_str().expect("a name");
        let key = BASE64.encode(format!("/registry/{folder}/{name}").as_bytes());
        let value = BASE64.encode(object.to_string().as_bytes());
        json!({ "requestPut": { "key": key, "value": value } })
    });
    let batch = || Some(Vec::from_iter(puts.by_ref().take(BATCH))).filter(|b| !b.is_empty());
    let (etcd, batches) = (&plane.etcd_client(), std::iter::from_fn(batch));
    each("batches of pods and handles", batches, async |batch| {
        create(etcd, "/v3/kv/txn", &json!({ "success": batch })).await;
    })
    .await;
}
