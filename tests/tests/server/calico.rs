//! The store and the operator on the schemas of released Calico versions, and during Calico's
//! migration to v3.

use std::time::Duration;

use ipam::model::{BlockKind, Config, ConfigKind, PoolKind};
use ipam::{AssignIp, Freshness, HandleId, Ipam, SystemClock, Table};
use ipam_client::discovery::{served_group, with_served_schemas};
use ipam_client::{ClusterWatcher, KubeStore};
use ipam_objects::capabilities::{Capabilities, Feature};
use ipam_objects::{ApiGroup, Update};
use ipam_tests::control_plane::{ControlPlane, create, get, replace};
use ipam_tests::lab::ip;
use ipam_tests::{calico, script};
use serde_json::{Value, json};
use tokio::time::{interval, timeout};

fn object(group: ApiGroup, kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": group.api_version(), "kind": kind, "metadata": {"name": name},
        "spec": spec})
}

/// The API server publishes new schemas with a delay.
async fn features(store: &KubeStore) -> Vec<Feature> {
    let mut ticks = interval(Duration::from_millis(100));
    for _ in 0..600 {
        ticks.tick().await;
        let calico = with_served_schemas(store, Capabilities::default()).await;
        let all = Feature::ALL.iter().copied();
        if all.clone().all(|feature| calico.known(feature).is_some()) {
            return all.filter(|feature| calico.has(*feature)).collect();
        }
    }
    panic!("no schemas after one minute");
}

/// Neither a setting nor the time of a release is dropped silently.
async fn refuses_writes_that_would_lose_a_field(plane: &ControlPlane, store: &KubeStore) {
    let pool = object(plane.group, "IPPool", "p", &json!({"cidr": "10.0.0.0/24"}));
    let path = format!("/apis/{}/ippools", plane.group.api_version());
    create(&plane.client().await, &path, &pool).await;
    let pools = Table::<PoolKind>::list(store, &(), Freshness::Latest).await;
    assert_eq!(pools.expect("listed").rows.len(), 1);
    let node = json!({"metadata": {"name": "n"}});
    create(&plane.client().await, "/api/v1/nodes", &node).await;
    let ipam = Ipam::new(store.clone(), SystemClock);
    let config = Config {
        cooldown_seconds: 300,
        strict_affinity: true,
        ..Config::default()
    };
    let error = ipam.set_config(&config).await.expect_err("refused");
    let error = ipam::error::chain(&error);
    assert!(
        error.contains("ipCooldownSeconds") && error.contains("v3.33"),
        "{error}"
    );
    assert_eq!(Table::<ConfigKind>::get(store, &()).await, Ok(None));

    let request = AssignIp::new(ip("10.0.0.1"), "n").handle("h");
    ipam.assign_ip(&request).await.expect("assigned");
    let blocks = async || Table::<BlockKind>::list(store, &(), Freshness::Latest).await;
    let before = blocks().await.expect("listed").rows;
    let mut cooling = before[0].clone();
    let (now, cooldown) = (ipam::Clock::now(&SystemClock), chrono::TimeDelta::hours(1));
    let handle = HandleId::new("h");
    cooling
        .value
        .release_by_handle(&handle, None, now, cooldown);
    let error = store.update(cooling).await.expect_err("refused");
    assert!(error.to_string().contains("releasedAt"), "{error}");
    assert_eq!(blocks().await.expect("listed").rows, before);
}

async fn on_schemas(group: ApiGroup, release: &str, known: usize) {
    let plane = calico::start(group, release).await;
    plane.define("tests/data/crds/kubevirt.yaml", |_| {}).await;
    let store = KubeStore::new(plane.connection().await, group);
    assert_eq!(features(&store).await, Feature::ALL[..known]);
    refuses_writes_that_would_lose_a_field(&plane, &store).await;
    // Every kind of leak, an empty block and a departed node, each with survivors.
    let wanted = [
        "every_reason_to_keep_or_release.txt case 1",
        "timelines_of_releases.txt case 1",
        "timelines_of_releases.txt case 4",
        "timelines_of_releases.txt case 7",
    ];
    let mut cases = script::cases("tests/scenarios");
    cases.retain(|(name, _)| wanted.contains(&name.as_str()));
    assert_eq!(cases.len(), wanted.len());
    for (name, text) in cases {
        let done = script::on_server::run(&plane, &text).await;
        done.unwrap_or_else(|e| panic!("{name}: {e}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn releases_on_the_schemas_of_v3_26() {
    on_schemas(ApiGroup::V1, "v3.26", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn releases_on_the_schemas_of_v3_30() {
    on_schemas(ApiGroup::V1, "v3.30", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn releases_on_the_schemas_of_v3_32() {
    on_schemas(ApiGroup::V1, "v3.32", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn releases_on_the_native_v3_schemas_of_v3_32() {
    on_schemas(ApiGroup::V3, "v3.32", 3).await;
}

/// Watches a group until the watcher gives it up. Returns the groups that it has announced before.
async fn announced(watcher: &mut ClusterWatcher) -> Vec<Option<ApiGroup>> {
    let mut groups = Vec::new();
    let mut take = |update| {
        if let Update::OtherGroup(group) = update {
            groups.push(group);
        }
    };
    let watch = async {
        while watcher.drain(&mut take).is_ok() {
            watcher.ready().await;
        }
    };
    timeout(Duration::from_secs(60), watch)
        .await
        .expect("the group is given up");
    groups
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn the_watches_follow_a_migration_to_v3_and_its_abort() {
    let (v1, v3) = (ApiGroup::V1, ApiGroup::V3);
    let plane = ControlPlane::start(v1).await;
    plane.define("tests/data/crds/v3.yaml", |_| {}).await;
    let (client, connection) = (plane.client().await, plane.connection().await);
    let set = async |group: ApiGroup, ready: bool| {
        let path = format!("/apis/{}/clusterinformations", group.api_version());
        let (one, spec) = (format!("{path}/default"), json!({"datastoreReady": ready}));
        match client.request::<Value>(get(&one)).await {
            Ok(mut stored) => {
                stored["spec"] = spec;
                replace(&client, &one, &stored).await
            }
            Err(_) => {
                let new = object(group, "ClusterInformation", "default", &spec);
                create(&client, &path, &new).await
            }
        };
        served_group(&connection).await.expect("discovered")
    };
    let watch = |group| {
        let store = KubeStore::new(connection.clone(), group);
        ClusterWatcher::new(&store, Some(Duration::from_millis(300)), false)
    };
    assert_eq!(set(v1, true).await, Some(v1));
    let mut watcher = watch(v1);
    assert_eq!(set(v3, false).await, Some(v1));
    assert_eq!(set(v1, false).await, Some(v3));
    assert_eq!(set(v3, true).await, Some(v3));
    assert_eq!(announced(&mut watcher).await, [Some(v3)]);
    let mut watcher = watch(v3);
    assert_eq!(set(v1, true).await, Some(v1));
    assert_eq!(announced(&mut watcher).await, [Some(v1)]);
}
