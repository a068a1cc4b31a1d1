//! Two real replicas go through leaks, a full pool, a failover, a pause, a lock and a stop. What the
//! alerts and tiles must show follows from what the test has done to the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::model::BlockKind;
use ipam::{Clock as _, Freshness, SystemClock, Table};
use ipam_client::KubeStore;
use ipam_inspect::brake::proposed_permit;
use ipam_monitoring::dashboards;
use ipam_tests::control_plane::replace;

use super::screens::{Screens, TopRow};
use super::{
    GRACE, QUICK_SCRAPES, assign, eventually, install, prompt_alerts, run_pods, shortened_waits,
};
use crate::monitoring::queries;

const POOL_SIZE: u32 = 256;
const BLOCK_SIZE: u8 = 26;
/// The running pods, of which the first three are replicas of the operator.
const PODS: u32 = 20;
const NO_DATA: &str = "No data";

/// What the test has done.
struct State {
    leaks: u32,
    mode: &'static str,
    breaker: &'static str,
    leader: &'static str,
    /// Whether the operator can evaluate the cluster.
    is_current: bool,
}

impl State {
    fn top_row(&self) -> TopRow {
        let allocated = PODS + self.leaks;
        let free = POOL_SIZE - allocated;
        let percent = 100.0 * f64::from(allocated) / f64::from(POOL_SIZE);
        let color = if free == 0 { "red" } else { "green" };
        let of_cluster = [
            ("Address conflicts", "0 (green)".into()),
            ("In use, but not allocated", "0 (green)".into()),
            (
                "Free addresses for pods",
                format!("IPv4 | {free} ({color})"),
            ),
            (
                "Nodes without free addresses",
                format!("{} ({color})", u8::from(free == 0)),
            ),
            (
                "Fullest enabled pool",
                format!("pods | {percent:.1}% ({color})"),
            ),
            ("Leaked addresses", self.leaks.to_string()),
            ("Circuit breaker", self.breaker.into()),
        ];
        let of_operator = [("Mode", self.mode), ("Leader", self.leader)];
        let mut tiles = TopRow(
            of_operator
                .map(|(title, text)| (title.into(), text.into()))
                .into(),
        );
        for (title, text) in of_cluster {
            let text = if self.is_current {
                text
            } else {
                NO_DATA.into()
            };
            tiles.0.insert(title.into(), text);
        }
        tiles
    }
}

/// Waits until the tiles show a state, exactly these alerts fire, and no other is about to. Then
/// evaluates the other dashboards, none of whose queries may fail.
async fn expect(screens: &Screens, what: &str, state: &State, alerts: &[&str]) {
    let prometheus = &screens.prometheus;
    let names = prompt_alerts().join("|");
    let pending = format!("ALERTS{{alertstate='pending', alertname=~'{names}'}}");
    let alerts: BTreeSet<String> = alerts.iter().map(|name| format!("IPAM{name}")).collect();
    eventually(what, (state.top_row(), alerts, 0), || {
        let firing = prometheus.firing().into_keys().collect();
        (
            screens.top_row(""),
            firing,
            prometheus.values(&pending).len(),
        )
    })
    .await;
    let critical = screens.critical_alerts("");
    assert!(
        critical.is_empty() || screens.top_row("").has_red(),
        "{what}: no tile is red during {critical:?}"
    );
    for dashboard in ["pool", "node", "operator"] {
        screens.dashboard(dashboard, "");
    }
}

/// Returns the query that marks a new leader in the graphs.
fn leader_annotation() -> String {
    let [overview, ..] = dashboards::all();
    let found = queries(&overview.json())
        .into_iter()
        .find(|(title, _)| title == "annotation \"Leader\"");
    found.expect("an annotation").1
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/monitoring"]
async fn alerts_and_tiles_follow_the_cluster() {
    let (installed, store) = install(BLOCK_SIZE).await;
    let in_use = run_pods(&installed, &store, 0..PODS).await;
    let screens = Screens::start(QUICK_SCRAPES, &shortened_waits()).await;
    let prometheus = &screens.prometheus;
    let mut first = installed.start("pod-0", None).await;
    let first_target = ("pod-0", &*first.address());
    prometheus.scrape(&[first_target]);
    let leaders = || prometheus.values("ipam_operator_leader");
    eventually("a leader", vec![1.0], leaders).await;
    let mut second = installed.start("pod-1", None).await;
    let second_target = ("pod-1", &*second.address());
    prometheus.scrape(&[first_target, second_target]);
    eventually("a standby", vec![1.0; 2], || prometheus.values("up")).await;

    let mut state = State {
        leaks: 0,
        mode: "audit (blue)",
        breaker: "inactive (blue)",
        leader: "one (green)",
        is_current: true,
    };
    expect(&screens, "health", &state, &[]).await;
    assert!(screens.top_row("").looks_healthy());

    state.leaks = 150;
    assign(&store, PODS..PODS + state.leaks).await;
    let mut alerts = vec!["LeaksHigh"];
    expect(&screens, "leaks", &state, &alerts).await;

    assign(&store, PODS + state.leaks..POOL_SIZE).await;
    state.leaks = POOL_SIZE - PODS;
    alerts.extend(["NoAddressesLeft", "PoolFull", "NodesLowOnRoom"]);
    expect(&screens, "a full pool", &state, &alerts).await;
    let low_nodes = || screens.lines("overview", "", "Nodes that are running out of addresses");
    let full = [
        "Node | IP version | Limited by | Free addresses",
        "node-a | 4 | pool-full | 0 (red)",
    ];
    assert_eq!(low_nodes(), full);

    installed.upgrade(&["--set", GRACE]);
    installed.mount().await;
    state.mode = "enforce (green)";
    state.breaker = "engaged (red)";
    alerts.push("ReleasesBraked");
    expect(&screens, "the circuit breaker", &state, &alerts).await;

    let before = prometheus.firing();
    for alert in before.values() {
        assert_eq!(alert["labels"]["team"], "network", "{alert}");
    }
    first.kill();
    eventually("a gap", vec![], || prometheus.values("ipam_ippool_size")).await;
    prometheus.scrape(&[second_target]);
    expect(&screens, "a failover", &state, &alerts).await;
    assert_eq!(prometheus.values(&leader_annotation()), [1.0]);
    let mut third = installed.start("pod-2", None).await;
    prometheus.scrape(&[second_target, ("pod-2", &third.address())]);
    let bridged = || prometheus.values("last_over_time(ipam_ippool_size{pod='pod-0'}[130s])");
    eventually("the first leader is forgotten", vec![], bridged).await;
    assert_eq!(prometheus.firing(), before, "no alert has begun anew");

    let permit = proposed_permit(state.leaks.into(), SystemClock.now());
    let values = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&values, format!("config:\n  brake:\n    {permit}\n")).expect("written");
    installed.upgrade(&["--set", GRACE, "-f", values.path().to_str().expect("text")]);
    installed.mount().await;
    state.leaks = 0;
    state.breaker = "clear (green)";
    expect(&screens, "a permit", &state, &[]).await;
    assert_eq!(allocated(&store).await, BTreeSet::from_iter(in_use));
    assert!(screens.top_row("").looks_healthy());
    assert_eq!(low_nodes(), ["Node | Free addresses", "none | -"]);

    installed.upgrade(&["--set", GRACE, "--set", "config.paused=true"]);
    installed.mount().await;
    state.mode = "paused (yellow)";
    state.breaker = "inactive (blue)";
    expect(&screens, "a pause", &state, &[]).await;

    let path = "/apis/crd.projectcalico.org/v1/clusterinformations/default";
    let mut information = installed.object(path).await;
    information["spec"]["datastoreReady"] = false.into();
    replace(&installed.plane.client().await, path, &information).await;
    state.mode = "blocked (red)";
    state.is_current = false;
    expect(&screens, "a lock", &state, &[]).await;
    assert_eq!(low_nodes(), [NO_DATA]);
    let findings = screens.lines("overview", "", "Findings of the consistency check");
    assert!(!findings.contains(&"none | -".into()), "{findings:?}");

    third.stop("-TERM");
    second.stop("-TERM");
    prometheus.scrape(&[]);
    state.mode = NO_DATA;
    state.leader = "none (red)";
    expect(&screens, "a stop", &state, &["OperatorAbsent"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/monitoring"]
async fn a_contradicted_audit_decision_is_shown_and_raises_an_alert() {
    let (installed, store) = install(BLOCK_SIZE).await;
    run_pods(&installed, &store, 0..PODS).await;
    let screens = Screens::start(QUICK_SCRAPES, &shortened_waits()).await;
    let prometheus = &screens.prometheus;
    let mut operator = installed.start("pod-0", None).await;
    prometheus.scrape(&[("pod-0", &operator.address())]);
    let shown = || screens.lines("overview", "", "Audit mode results");
    let record = |decisions: u32, contradicted: &str| {
        vec![
            format!("Would have released | {decisions}"),
            "Since released by others | 0".into(),
            format!("Found in use while still allocated | {contradicted}"),
        ]
    };
    eventually("no decisions", record(0, "0"), shown).await;

    let leaked = assign(&store, PODS..PODS + 3).await;
    eventually("decisions", record(3, "0"), shown).await;
    assert_eq!(prometheus.firing().len(), 0);

    let returned = format!("pod-{PODS}");
    installed.pod_at(&returned, &leaked[0].to_string()).await;
    eventually("a contradiction", record(3, "1 (red)"), shown).await;
    let alerts = vec!["IPAMAuditDecisionContradicted".to_owned()];
    eventually("an alert", alerts, || {
        prometheus.firing().into_keys().collect()
    })
    .await;
}
