//! The operator and `ipamctl check` report the same findings on the same cluster.

use std::time::Duration;

use ipam_accounting::Inventory;
use ipam_client::{ClusterWatcher, KubeStore};
use ipam_inspect::snapshot;
use ipam_objects::ApiGroup;
use ipam_operator::clocks::Now;
use ipam_operator::execute::index_repair::IndexRepair;
use ipam_operator::state::view::View;
use ipam_tests::control_plane::{ControlPlane, create, remove};
use ipamctl::snapshot::Loaded;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::findings::{Found, checked, count, example, found, now, on_a_dump};

/// Returns the findings of the operator on a cluster, and those of `ipamctl check`.
async fn on_a_cluster(store: &KubeStore) -> (Found, Found) {
    let (mut follower, mut view) = (ClusterWatcher::new(store, None, true), View::live());
    loop {
        follower
            .drain(&mut |update| view.apply(&update))
            .expect("in sync");
        if view.gate().is_ok() {
            break;
        }
        timeout(Duration::from_secs(60), follower.ready())
            .await
            .unwrap_or_else(|_| panic!("{:?}", view.gate().err()));
    }
    let read = IndexRepair::read(store.clone(), &follower)
        .await
        .expect("readable");
    let mut index_repair = IndexRepair::default();
    index_repair.observe(&read, &view, Now::both(now()));
    let mut cache = Inventory::new();
    let dump = snapshot(store, &mut |update| update.apply(&mut cache))
        .await
        .expect("readable");
    let by_check = tokio::task::block_in_place(|| checked(Loaded::new(dump, cache)));
    (found(index_repair.findings()), by_check)
}

async fn on_a_server(group: ApiGroup, file: &str) {
    let plane = ControlPlane::start(group).await;
    plane.fill(file).await;
    let store = KubeStore::new(plane.connection().await, group);
    let (by_operator, by_check) = on_a_cluster(&store).await;
    assert_eq!(by_operator, by_check);
    let on_the_dump = on_a_dump(&example(file), file);
    assert_eq!(
        by_operator, on_the_dump,
        "a cluster and its dump have the same findings"
    );

    // A handle and a block that the CRD schemas accept, but that cannot be decoded.
    let client = plane.client().await;
    let path = |plural: &str| format!("/apis/{}/{plural}", group.api_version());
    let object = |kind: &str, name: &str, spec: Value| {
        json!({"apiVersion": group.api_version(),
        "kind": kind, "metadata": {"name": name}, "spec": spec})
    };
    create(
        &client,
        &path("ipamhandles"),
        &object(
            "IPAMHandle",
            "bad",
            json!({"handleID": "bad", "block": {"rubbish": 1}, "deleted": false}),
        ),
    )
    .await;
    let block = json!({"cidr": "10.99.0.0/30", "allocations": [null, null, null, null],
        "unallocated": [0, 0], "attributes": [], "strictAffinity": false, "deleted": false});
    create(
        &client,
        &path("ipamblocks"),
        &object("IPAMBlock", "10-99-0-0-30", block),
    )
    .await;
    let (by_operator, by_check) = on_a_cluster(&store).await;
    assert_eq!(by_operator, by_check);
    let bad: Vec<&str> = by_operator
        .iter()
        .filter(|f| f.0 == "bad-object")
        .map(|f| f.1.as_str())
        .collect();
    assert!(
        bad.contains(&"IPAMHandle/bad") && bad.contains(&"IPAMBlock/10-99-0-0-30"),
        "{bad:?}"
    );

    // A list without any handle is still complete: every handle is missing.
    let handles = snapshot(&store, &mut |_| {})
        .await
        .expect("readable")
        .store
        .rows::<ipam::model::HandleKind>();
    for row in handles {
        remove(
            &client,
            &format!(
                "{}/{}",
                path("ipamhandles"),
                row.key.as_str().to_lowercase()
            ),
        )
        .await;
    }
    remove(&client, &format!("{}/bad", path("ipamhandles"))).await;
    let (by_operator, by_check) = on_a_cluster(&store).await;
    assert_eq!(by_operator, by_check);
    assert!(
        count(&by_operator, "handle-missing") > 20,
        "{by_operator:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_findings_agree_on_a_v1_cluster() {
    on_a_server(ApiGroup::V1, "examples/leaky-cluster.yaml").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn the_findings_agree_on_a_v3_cluster() {
    on_a_server(ApiGroup::V3, "examples/leaky-cluster.v3.yaml").await;
}
