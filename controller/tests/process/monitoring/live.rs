//! A real Prometheus watches real operators. The tests check which alerts fire, and what the
//! dashboards display. `tests/long/monitoring` runs them.

mod conflict;
mod figures;
mod incident;
mod prometheus;
mod screens;

use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use ipam::{AutoAssign, Ipam, SystemClock, Use};
use ipam_client::KubeStore;
use ipam_monitoring::rules::ALERTS;
use ipam_objects::ApiGroup;
use ipam_tests::lab::cluster::Cluster;
use ipam_tests::{dumps, say};
use serde_json::json;

use crate::chart::Installed;

const GRACE: &str = "config.gc.leakGracePeriod=5s";
/// Seconds between two scrapes in the tests that do not measure times.
const QUICK_SCRAPES: u32 = 2;

/// Returns the alerts that wait for at most a quarter of an hour.
fn prompt_alerts() -> Vec<&'static str> {
    let minutes = |lasts: &str| lasts.strip_suffix('m')?.parse::<u32>().ok();
    ALERTS
        .iter()
        .filter(|alert| minutes(alert.lasts).is_some_and(|n| n <= 15))
        .map(|alert| alert.name)
        .collect()
}

/// Returns the values of the chart with which the prompt alerts fire after 20 s.
fn shortened_waits() -> Vec<String> {
    prompt_alerts()
        .iter()
        .map(|alert| format!("prometheusRule.durations.{alert}=20s"))
        .collect()
}

/// Waits for a result, for longer than a critical alert may take to fire.
async fn eventually<T: PartialEq + std::fmt::Debug>(what: &str, want: T, look: impl Fn() -> T) {
    let mut ticks = tokio::time::interval(Duration::from_secs(2));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for _ in 0..160 {
        ticks.tick().await;
        if look() == want {
            return say(format_args!("{what}: {want:?}"));
        }
    }
    assert_eq!(look(), want, "{what}");
}

/// Installs the chart in audit mode, on one node with a /24 pool and a larger one that is disabled.
async fn install(block_size: u8) -> (Installed, KubeStore) {
    let cluster = Cluster::new("v3.32.1")
        .node("node-a")
        .pool("pods", "10.9.0.0/24")
        .spec(json!({ "blockSize": block_size }))
        .pool("old", "10.8.0.0/20")
        .disabled();
    let dump = dumps::file(&json!({"items": cluster.0}).to_string());
    let dump = dump.path().to_str().expect("text");
    let values = ["--set", GRACE, "--set", "config.mode=audit"];
    let installed = Installed::new(ApiGroup::V1, dump, &values).await;
    let store = KubeStore::new(installed.plane.connection().await, ApiGroup::V1);
    (installed, store)
}

/// Assigns an address to each of the pods `pod-NUMBER`, as the CNI plugin does.
async fn assign(store: &KubeStore, pods: Range<u32>) -> Vec<IpAddr> {
    let ipam = Ipam::new(store.clone(), SystemClock);
    let mut ips = Vec::new();
    for number in pods {
        let pod = format!("pod-{number}");
        let owner = [("namespace", "ops"), ("pod", &pod), ("node", "node-a")];
        let request = AutoAssign::new("node-a", Use::Workload)
            .v4(1)
            .handle(pod.as_str())
            .attrs(owner.map(|(key, value)| (key.into(), value.into())).into());
        let assigned = ipam.auto_assign(&request).await.expect("assigned");
        ips.push(assigned.v4.expect("requested").ips[0].addr());
    }
    ips
}

/// Assigns an address to each of these pods, and creates the pods.
async fn run_pods(installed: &Installed, store: &KubeStore, pods: Range<u32>) -> Vec<IpAddr> {
    let ips = assign(store, pods.clone()).await;
    for (number, ip) in pods.zip(&ips) {
        let name = format!("pod-{number}");
        installed.pod_at(&name, &ip.to_string()).await;
    }
    ips
}
