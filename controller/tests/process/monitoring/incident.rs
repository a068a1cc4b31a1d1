//! A real Prometheus watches two real replicas through an incident. What it must show follows from
//! what the test has done to the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use ipam::model::BlockKind;
use ipam::{AutoAssign, Clock as _, Freshness, Ipam, SystemClock, Table, Use};
use ipam_client::KubeStore;
use ipam_inspect::brake::proposed_values;
use ipam_monitoring::rules::ALERTS;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::replace;
use ipam_tests::lab::cluster::Cluster;
use ipam_tests::{dumps, files, say};
use serde_json::{Value, json};

use super::prometheus::{Prometheus, items};
use super::{FILES, queries};
use crate::chart::Installed;

const POOL_SIZE: u32 = 256;
/// The running pods, of which the first three are replicas of the operator.
const PODS: u32 = 20;
const GRACE: &str = "config.gc.leakGracePeriod=5s";

/// What the test has done.
struct State {
    leaks: u32,
    mode: &'static str,
    breaker: &'static str,
    is_running: bool,
}

impl State {
    /// Returns what the tiles of the overview must show. The others must have no data.
    fn tiles(&self) -> BTreeMap<String, String> {
        if !self.is_running {
            return [("Leader".into(), "none".into())].into();
        }
        let allocated = PODS + self.leaks;
        let fill = f64::from(allocated) / f64::from(POOL_SIZE);
        let tiles = [
            ("Addresses for pods", (POOL_SIZE - allocated).to_string()),
            (
                "Nodes without room",
                u8::from(allocated == POOL_SIZE).to_string(),
            ),
            ("Fullest enabled pool", fill.to_string()),
            ("Leaked addresses", self.leaks.to_string()),
            ("Mode", self.mode.into()),
            ("Circuit breaker", self.breaker.into()),
            ("Leader", "one".into()),
        ];
        tiles.map(|(title, shown)| (title.into(), shown)).into()
    }
}

/// Returns the alerts that wait for at most a quarter of an hour. The test shortens their wait.
fn prompt_alerts() -> Vec<&'static str> {
    let minutes = |lasts: &str| lasts.strip_suffix('m')?.parse::<u32>().ok();
    let prompt = ALERTS
        .iter()
        .filter(|alert| minutes(alert.lasts).is_some_and(|n| n <= 15));
    prompt.map(|alert| alert.name).collect()
}

/// What a user sees: Prometheus, and the dashboards of the chart.
struct Screens {
    prometheus: Prometheus,
    dashboards: Vec<Value>,
}

impl Screens {
    async fn start() -> Self {
        let mut values =
            "serviceMonitor.enabled=true,serviceMonitor.interval=2s,prometheusRule.enabled=true"
                .to_owned();
        for alert in prompt_alerts() {
            values += &format!(",prometheusRule.durations.{alert}=20s");
        }
        let files = files(&format!("{FILES}/dashboards"), &["json"]).into_iter();
        Self {
            prometheus: Prometheus::start(&values).await,
            dashboards: files
                .map(|(_, text)| serde_json::from_str(&text).expect("JSON"))
                .collect(),
        }
    }

    fn overview(&self) -> &Value {
        let mut all = self.dashboards.iter();
        all.find(|dashboard| dashboard["uid"] == "ipam-overview")
            .expect("exists")
    }

    /// Returns the values of the overview's first query with this title.
    fn values(&self, title: &str) -> Vec<f64> {
        let found = queries(self.overview())
            .into_iter()
            .find(|(of, _)| of == title);
        self.prometheus.values(&found.expect("a query").1)
    }

    /// Returns the text of each tile that has data.
    fn tiles(&self) -> BTreeMap<String, String> {
        let mut tiles = BTreeMap::new();
        for panel in items(&self.overview()["panels"])
            .iter()
            .filter(|panel| panel["type"] == "stat")
        {
            let title = panel["title"].as_str().expect("a title");
            let words = &panel["fieldConfig"]["defaults"]["mappings"][0]["options"];
            for value in self.values(title).iter().map(f64::to_string) {
                let shown = words[&value]["text"].as_str().unwrap_or(&value);
                assert_eq!(tiles.insert(title.into(), shown.into()), None, "{title}");
            }
        }
        tiles
    }

    /// Waits until the tiles show a state, exactly these alerts fire, and no other is about to.
    /// Then runs all queries of all panels.
    async fn expect(&self, what: &str, state: &State, alerts: &[&str]) {
        let names = prompt_alerts().join("|");
        let pending = format!("ALERTS{{alertstate='pending', alertname=~'{names}'}}");
        let alerts = BTreeSet::from_iter(alerts.iter().map(|name| format!("IPAM{name}")));
        eventually(what, (state.tiles(), alerts, 0), || {
            let firing = self.prometheus.firing().into_keys().collect();
            (self.tiles(), firing, self.prometheus.values(&pending).len())
        })
        .await;
        for (_, query) in self.dashboards.iter().flat_map(queries) {
            self.prometheus.values(&query);
        }
    }
}

/// Waits for a result, longer than alerts keep a gauge that has vanished.
async fn eventually<T: PartialEq + std::fmt::Debug>(what: &str, want: T, look: impl Fn() -> T) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    for _ in 0..180 {
        ticks.tick().await;
        if look() == want {
            return say(format_args!("{what}: {want:?}"));
        }
    }
    assert_eq!(look(), want, "{what}");
}

/// Assigns an address to each of these pods, as the CNI plugin does.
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

async fn allocated(store: &KubeStore) -> BTreeSet<IpAddr> {
    let blocks = Table::<BlockKind>::list(store, &(), Freshness::Latest).await;
    let mut ips = BTreeSet::new();
    for row in blocks.expect("listed").rows {
        ips.extend(
            row.value
                .allocated()
                .filter_map(|(ordinal, _)| row.key.ip(ordinal)),
        );
    }
    ips
}

/// Installs the chart in audit mode, on one node with a pool and a larger one that is disabled.
async fn install() -> Installed {
    let cluster = Cluster::new("v3.32.1")
        .node("node-a")
        .pool("pods", "10.9.0.0/24")
        .spec(json!({"blockSize": 26}))
        .pool("old", "10.8.0.0/20")
        .disabled();
    let dump = dumps::file(&json!({"items": cluster.0}).to_string());
    let dump = dump.path().to_str().expect("text");
    Installed::new(
        ApiGroup::V1,
        dump,
        &["--set", GRACE, "--set", "config.mode=audit"],
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/monitoring"]
async fn alerts_and_tiles_follow_the_cluster() {
    let installed = install().await;
    let store = KubeStore::new(installed.plane.connection().await, ApiGroup::V1);
    let in_use = assign(&store, 0..PODS).await;
    for (number, ip) in in_use.iter().enumerate() {
        installed
            .pod_at(&format!("pod-{number}"), &ip.to_string())
            .await;
    }
    let screens = Screens::start().await;
    let prometheus = &screens.prometheus;
    let mut first = installed.start("pod-0", None).await;
    let first_target = ("pod-0", &*first.address());
    prometheus.scrape(&[first_target]);
    eventually("a leader", vec![1.0], || screens.values("Leader")).await;
    let mut second = installed.start("pod-1", None).await;
    let second_target = ("pod-1", &*second.address());
    prometheus.scrape(&[first_target, second_target]);
    eventually("a standby", vec![1.0; 2], || prometheus.values("up")).await;

    let mut state = State {
        leaks: 0,
        mode: "audit",
        breaker: "clear",
        is_running: true,
    };
    screens.expect("health", &state, &[]).await;

    state.leaks = 150;
    assign(&store, PODS..PODS + state.leaks).await;
    let mut alerts = vec!["LeaksHigh"];
    screens.expect("leaks", &state, &alerts).await;

    assign(&store, PODS + state.leaks..POOL_SIZE).await;
    state.leaks = POOL_SIZE - PODS;
    alerts.extend(["NoAddressesLeft", "PoolFull", "NodesLowOnRoom"]);
    screens.expect("a full pool", &state, &alerts).await;

    installed.upgrade(&["--set", GRACE]);
    installed.mount().await;
    state.mode = "enforce";
    state.breaker = "engaged";
    alerts.push("ReleasesBraked");
    screens.expect("the circuit breaker", &state, &alerts).await;

    let before = prometheus.firing();
    for alert in before.values() {
        assert_eq!(alert["labels"]["team"], "network", "{alert}");
    }
    first.kill();
    eventually("a gap", vec![], || prometheus.values("ipam_ippool_size")).await;
    prometheus.scrape(&[second_target]);
    screens.expect("a failover", &state, &alerts).await;
    assert_eq!(screens.values("annotation \"Leader\""), [1.0]);
    let mut third = installed.start("pod-2", None).await;
    prometheus.scrape(&[second_target, ("pod-2", &third.address())]);
    let bridged = || prometheus.values("last_over_time(ipam_ippool_size{pod='pod-0'}[130s])");
    eventually("the first leader is forgotten", vec![], bridged).await;
    assert_eq!(prometheus.firing(), before, "no alert has begun anew");

    let permit = proposed_values(state.leaks.into(), SystemClock.now());
    installed.upgrade(&["--set", GRACE, "--set", &permit]);
    installed.mount().await;
    state.leaks = 0;
    state.breaker = "clear";
    screens.expect("a permit", &state, &[]).await;
    assert_eq!(allocated(&store).await, BTreeSet::from_iter(in_use));

    let path = "/apis/crd.projectcalico.org/v1/clusterinformations/default";
    let mut information = installed.object(path).await;
    information["spec"]["datastoreReady"] = false.into();
    replace(&installed.plane.client().await, path, &information).await;
    state.mode = "blocked";
    screens.expect("a lock", &state, &[]).await;

    third.stop("-TERM");
    second.stop("-TERM");
    prometheus.scrape(&[]);
    state.is_running = false;
    screens.expect("a stop", &state, &["OperatorAbsent"]).await;
}
