//! The library on an API server does what Calico's does.

use futures::future::join_all;
use ipam::model::{AffinityKind, BlockKind, PoolKind, ReservationKind};
use ipam::store::{Freshness, Kind};
use ipam::{Pool, Row, Table};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, get, remove, replace};
use ipam_tests::lab::cluster::Cluster;
use kube::Client;
use serde_json::{Value, json};

use crate::recorded::{in_memory, replay};

const GROUP: &str = "/apis/crd.projectcalico.org/v1";

async fn put(client: &Client, object: &Value) {
    let all = match object["kind"].as_str().expect("a kind") {
        "Node" => "/api/v1/nodes".into(),
        "BlockAffinity" => format!("{GROUP}/blockaffinities"),
        kind => format!("{GROUP}/{}s", kind.to_lowercase()),
    };
    let one = format!(
        "{all}/{}",
        object["metadata"]["name"].as_str().expect("a name")
    );
    let mut stored = create(client, &all, object).await;
    if object["status"].is_object() && stored["status"].is_null() {
        stored["status"] = object["status"].clone();
        replace(client, &format!("{one}/status"), &stored).await;
    }
    if object["metadata"]["deletionTimestamp"].is_string() {
        remove(client, &one).await;
    }
}

/// Removes the nodes, and the pools that a finalizer has kept.
async fn remove_the_rest(client: &Client) {
    remove(client, "/api/v1/nodes").await;
    let mut left: Value = client
        .request(get(&format!("{GROUP}/ippools")))
        .await
        .expect("listed");
    for pool in left["items"].as_array_mut().expect("a list") {
        pool["metadata"]["finalizers"] = json!([]);
        let name = pool["metadata"]["name"].as_str().expect("a name");
        replace(client, &format!("{GROUP}/ippools/{name}"), pool).await;
    }
}

/// Waits until the server's cache has the latest objects of a kind.
async fn cached<K: Kind>(store: &impl Table<K>) {
    let revisions = async |fresh| {
        let rows = store
            .list(&K::Select::default(), fresh)
            .await
            .expect("listed")
            .rows;
        std::collections::BTreeSet::from_iter(rows.into_iter().map(|row| row.revision.0))
    };
    let latest = revisions(Freshness::Latest).await;
    while revisions(Freshness::Cached).await != latest {}
}

#[tokio::test]
#[ignore = "run by tests/long/variants"]
async fn recorded_calls_have_the_same_effects_on_a_server() {
    replay_on_a_server(1).await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn every_fifth_recorded_call_has_the_same_effects_on_a_server() {
    replay_on_a_server(5).await;
}

async fn replay_on_a_server(step: usize) {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let client = plane.client().await;
    let store = KubeStore::new(plane.connection().await, plane.group);
    replay(step, async |objects| {
        plane.clear().await;
        remove_the_rest(&client).await;
        join_all(objects.iter().map(|object| put(&client, object))).await;
        futures::join!(
            cached::<PoolKind>(&store),
            cached::<ReservationKind>(&store),
            cached::<AffinityKind>(&store),
            cached::<BlockKind>(&store)
        );
        store.clone()
    })
    .await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_pool_is_written_with_all_its_fields() {
    let plain = in_memory(&Cluster::default().pool("p", "192.0.2.0/24").0)
        .rows::<PoolKind>()
        .remove(0)
        .value;
    let restricted = Pool {
        node_selector: "zone == 'dmz'".into(),
        namespace_selector: "team == 'edge'".into(),
        allowed_uses: vec!["Workload".into()],
        manual: true,
        ..plain.clone()
    };
    for group in [ApiGroup::V1, ApiGroup::V3] {
        let plane = ControlPlane::start(group).await;
        let store = KubeStore::new(plane.connection().await, group);
        let mut row = Table::<PoolKind>::create(&store, &"p".into(), restricted.clone())
            .await
            .expect("created");
        assert_eq!(row.value, restricted);
        for pool in [&plain, &restricted] {
            row = store
                .update(Row {
                    value: pool.clone(),
                    ..row
                })
                .await
                .expect("updated");
            assert_eq!(row.value, *pool);
        }
    }
}
