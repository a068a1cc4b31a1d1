//! Tests the operator on a live cluster with both API groups: the result equals that of a
//! simulation on the same objects.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Write as _;
use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};
use chrono::TimeDelta;
use ipam::model::{AffinityKind, BlockKind, HandleKind};
use ipam::store::{Freshness, Kind, Table};
use ipam::{Block, Datastore, MemStore};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use ipam_tests::control_plane::ControlPlane;

use super::{Running, get, operator, repo};

const COOLDOWN: &str = "ipCooldownSeconds";

/// Adds every object of a kind to `all`, as text by key.
async fn rows<K: Kind>(
    store: &impl Table<K>,
    all: &mut BTreeMap<String, String>,
    text: impl Fn(&K::Value) -> String,
) where
    K::Key: Debug,
{
    // After a server has begun to serve a kind, it responds with status 503 for a while.
    let select = K::Select::default();
    let list = || Table::<K>::list(store, &select, Freshness::Latest);
    let retries = ConstantBuilder::default()
        .with_delay(Duration::from_secs(1))
        .with_max_times(30);
    for row in list.retry(retries).await.expect("listed") {
        all.insert(format!("{} {:?}", K::NAME, row.key), text(&row.value));
    }
}

/// Returns the stored objects without fields that depend on the time of writing.
async fn state(store: &impl Datastore) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    rows::<BlockKind>(store, &mut all, |block: &Block| format!("{block:#?}")).await;
    rows::<AffinityKind>(store, &mut all, |affinity| format!("{affinity:?}")).await;
    rows::<HandleKind>(store, &mut all, |handle| format!("{handle:?}")).await;
    all
}

/// Returns the final state of a simulation on the dump, with all waiting times set to 2 s.
#[expect(clippy::disallowed_methods, reason = "a thread outside the runtime")]
async fn simulated(file: &str) -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(repo(file))
        .expect("the example")
        .replace("ipCooldownSeconds: 120", "ipCooldownSeconds: 2");
    let mut dump = tempfile::NamedTempFile::new().expect("a file");
    dump.write_all(text.as_bytes()).expect("written");
    let store: MemStore = std::thread::scope(|scope| {
        let run = || {
            let two = TimeDelta::seconds(2);
            let config = OperatorConfig {
                leak_grace: Some(two),
                vm_floor: two,
                ..OperatorConfig::default()
            };
            let mut session =
                Session::load(&[dump.path().to_path_buf()], &[], &config, &mut |_| {})
                    .expect("loads");
            session.fast_forward(time("2026-11-29T20:35:20Z").expect("a time"));
            session.dump.store.clone()
        };
        scope.spawn(run).join().expect("runs")
    });
    state(&store).await
}

/// Starts a control plane with the objects of a file, with a cooldown of 2 s instead of two
/// minutes.
pub async fn start_cluster(group: ApiGroup, file: &str) -> ControlPlane {
    let plane = ControlPlane::start(group).await;
    plane
        .fill_with(file, |object| {
            if object["spec"][COOLDOWN] == 120 {
                object["spec"][COOLDOWN] = 2.into();
            }
        })
        .await;
    plane
}

/// Runs the operator on the example. With `server_down`, the API server is down when the operator
/// starts.
async fn run_on_live_cluster(group: ApiGroup, file: &str, server_down: bool) {
    let mut plane = start_cluster(group, file).await;
    let want = simulated(file).await;
    let store = KubeStore::new(plane.connection().await, group);
    assert_ne!(state(&store).await, want, "the example must need changes");

    if server_down {
        plane.stop_server();
    }
    let kubeconfig = plane
        .access()
        .kubeconfig
        .expect("a file")
        .display()
        .to_string();
    let waits = ["--leak-grace-period", "2s", "--vm-grace-period", "2s"];
    let mut running = Running::start(
        operator(&[
            "run",
            "--kubeconfig",
            &kubeconfig,
            "--listen",
            "127.0.0.1:0",
        ])
        .args(waits),
    );
    let address = running.address();
    if server_down {
        // The operator was started while the API server was down.
        running.wait_for("API group discovery failed");
        assert!(
            get(&address, "/readyz")
                .expect("answers")
                .1
                .starts_with("not ready: ")
        );
        plane.start_server();
    }
    let ends = || async {
        if state(&store).await == want {
            Ok(())
        } else {
            Err(())
        }
    };
    let ended = ends
        .retry(
            ConstantBuilder::default()
                .with_delay(Duration::from_millis(500))
                .with_max_times(120),
        )
        .await;
    if ended.is_err() {
        let got = state(&store).await;
        let differs = |(key, value): &(&String, &String)| got.get(*key) != Some(*value);
        let missing: Vec<_> = want
            .iter()
            .filter(differs)
            .map(|(k, v)| (k, v, got.get(k)))
            .collect();
        let more: Vec<_> = got.keys().filter(|k| !want.contains_key(*k)).collect();
        let log: Vec<_> = running.lines.try_iter().collect();
        panic!("{log:#?}\ndiffers from the simulation: {missing:#?}, unexpected: {more:#?}");
    }
    let ready = get(&address, "/readyz").expect("answers").1;
    assert!(
        ready.starts_with("ok\n")
            && ready.contains("namespace ok\n")
            && ready.ends_with("leader\n"),
        "{ready}"
    );
    let page = get(&address, "/metrics").expect("answers").1;
    assert!(
        page.contains("ipam_ippool_size{ippool=\"default-v4\"} 16384\n"),
        "{page}"
    );
    running.stop("-TERM");
    assert_eq!(state(&store).await, want, "no further changes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn live_v1_cluster_reaches_the_simulated_state() {
    run_on_live_cluster(ApiGroup::V1, "examples/leaky-cluster.yaml", false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn live_v3_cluster_reaches_the_simulated_state_after_an_outage() {
    run_on_live_cluster(ApiGroup::V3, "examples/leaky-cluster.v3.yaml", true).await;
}

/// Calico is installed after the operator. An API server that is starting looks the same.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn operator_waits_until_an_api_group_of_calico_is_served() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let kubeconfig = plane.access().kubeconfig.expect("a file");
    let args = ["run", "--listen", "127.0.0.1:0", "--kubeconfig"];
    let mut running = Running::start(operator(&args).arg(kubeconfig));
    let address = running.address();
    let shows = |path, text| get(&address, path).is_some_and(|(_, page)| page.contains(text));
    super::chart::until("the missing group is reported", async || {
        shows("/readyz", "serves no API group of Calico")
            && shows("/metrics", "ipam_operator_build_info{")
            && shows("/metrics", "ipam_operator_watch_synced{kind=\"block\"} 0\n")
            && shows("/metrics", "\nipam_operator_leader 1\n")
    })
    .await;

    plane.define("tests/data/crds/v3.yaml", |_| {}).await;
    let first = running.wait_for("watching the cluster");
    assert!(first.contains(&ApiGroup::V3.to_string()), "{first}");
    running.stop("-TERM");
}

/// A stop is requested while a release hangs on an unresponsive store. The release is abandoned,
/// the process ends cleanly and in time, and the next start continues the work.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn operator_stops_in_time_while_a_release_hangs() {
    let file = "examples/leaky-cluster.v3.yaml";
    let plane = start_cluster(ApiGroup::V3, file).await;
    let want = simulated(file).await;
    let kubeconfig = plane
        .access()
        .kubeconfig
        .expect("a file")
        .display()
        .to_string();
    let args = [
        "run",
        "--kubeconfig",
        &kubeconfig,
        "--listen",
        "127.0.0.1:0",
        "--leak-grace-period",
        "2s",
        "--vm-grace-period",
        "2s",
    ];
    let mut running = Running::start(&mut operator(&args));
    let address = running.address();
    // The first pass frees cooled addresses; the releases wait for two seconds.
    running.wait_for("collect-cold");
    let frozen = plane.freeze_etcd();
    super::chart::until("a request of a release hangs", async || {
        let page = get(&address, "/metrics")
            .map(|(_, page)| page)
            .unwrap_or_default();
        let silences = page.lines().filter_map(|l| {
            l.strip_prefix("ipam_operator_dependency_silence_seconds{dependency=\"")?
                .split_once("\"} ")
        });
        let of_a_release = |what: &str| what.starts_with("write/") || what.starts_with("recheck/");
        silences.into_iter().any(|(what, seconds)| {
            of_a_release(what) && seconds.parse::<f64>().is_ok_and(|seconds| seconds > 1.0)
        })
    })
    .await;
    let clock = ipam::MonotonicClock::start();
    running.stop("-TERM");
    ipam_tests::speed::assert_within("shutdown", clock.elapsed(), Duration::from_secs(15));
    drop(frozen);
    let store = KubeStore::new(plane.connection().await, ApiGroup::V3);
    let mut again = Running::start(&mut operator(&args));
    again.address();
    super::chart::until("the remaining work is done", async || {
        state(&store).await == want
    })
    .await;
    again.stop("-TERM");
}
