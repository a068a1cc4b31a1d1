//! One Prometheus watches several dual-stack clusters, each with one problem. The operators run on
//! dumps, and the IPv6 pool is a /48.

use ipam_tests::dumps;
use ipam_tests::lab::cluster::Cluster;
use ipam_tests::lab::objects::{block, pod};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::screens::Screens;
use super::{QUICK_SCRAPES, eventually, shortened_waits};
use crate::{Running, operator};

const NODES: u32 = 10;
const PODS_PER_NODE: u32 = 20;
/// Makes 60 leaks of each IP version.
const LEAKS_PER_NODE: u32 = 6;

fn addresses(node: u32, pod: u32) -> [String; 2] {
    [
        format!("10.48.{node}.{pod}"),
        format!("fd00:1::{node}:{pod:x}"),
    ]
}

/// Returns a cluster in which so many pods of each node have ended without a release.
fn dual_stack(leaks_per_node: u32) -> Cluster {
    let mut cluster = Cluster::new("v3.32.1")
        .pool("default-ipv4", "10.48.0.0/16")
        .spec(json!({ "blockSize": 26 }))
        .pool("default-ipv6", "fd00:1::/48")
        .spec(json!({ "blockSize": 122 }));
    for number in 1..=NODES {
        let node = format!("worker-{number}");
        cluster = cluster.node(&node);
        let mut entries = Vec::new();
        for index in 0..PODS_PER_NODE {
            let name = format!("web-{number}-{index}");
            let owner = json!({ "namespace": "ns", "pod": name, "node": node });
            entries.push(json!({ "secondary": owner }));
            if index >= leaks_per_node {
                let [v4, v6] = addresses(number, index);
                cluster = cluster.object(pod("ns", &name, &node, &[&v4, &v6]));
            }
        }
        let [v4, v6] = addresses(number, 0);
        for cidr in [format!("{v4}/26"), format!("{v6}/122")] {
            let name = cidr.replace(['.', ':', '/'], "-");
            let affinity =
                json!({ "cidr": cidr, "node": node, "state": "confirmed", "deleted": "false" });
            cluster = cluster
                .calico("BlockAffinity", &format!("{node}-{name}"), affinity)
                .object(block(&cidr, &node, entries.clone()))
                .with(json!({ "metadata": { "name": name } }));
        }
    }
    cluster.complete()
}

/// An operator that runs on the dump of a cluster.
struct Watched {
    cluster: &'static str,
    address: String,
    _operator: Running,
    _dump: NamedTempFile,
}

fn watch(name: &'static str, cluster: Cluster, flags: &[&str]) -> Watched {
    let dump = dumps::file(&json!({ "items": Value::from(cluster.0) }).to_string());
    let mut command = operator(&["run", "--complete", "Pod", "--listen", "127.0.0.1:0"]);
    let mut running = Running::start(command.args(flags).arg("--load").arg(dump.path()));
    Watched {
        cluster: name,
        address: running.address(),
        _operator: running,
        _dump: dump,
    }
}

fn watch_all() -> Vec<Watched> {
    let healthy = || dual_stack(0);
    let leaking = || dual_stack(LEAKS_PER_NODE);
    let with_pod_at = |ip| healthy().pod("extra", "worker-1", ip);
    let settings = json!({ "controllers": { "node": { "leakGracePeriod": "0s" } } });
    let inheriting = leaking().calico("KubeControllersConfiguration", "default", settings);
    let ipv4_only = Cluster::new("v3.32.1")
        .node("worker-1")
        .pool("default-ipv4", "10.48.0.0/16")
        .used("10.48.1.0/29", "worker-1", 2)
        .pool("default-ipv6", "fd00:1::/48")
        .disabled()
        .complete();
    let without_pool = healthy()
        .change("IPPool", json!({ "spec": { "disabled": true } }))
        .waiting("stuck", "worker-1");
    let grace = |time| ["--leak-grace-period", time];
    vec![
        watch("healthy", healthy(), &grace("15m")),
        watch("ipv6-disabled", ipv4_only, &grace("15m")),
        watch("used-twice", with_pod_at("10.48.1.5"), &grace("15m")),
        watch("unallocated", with_pod_at("10.48.1.40"), &grace("15m")),
        watch("no-pool", without_pool, &grace("15m")),
        watch("off-by-accident", inheriting, &[]),
        watch("off-on-purpose", leaking(), &grace("0s")),
        watch("waiting", leaking(), &grace("15m")),
        // Prometheus must scrape the counter before the releases.
        watch("burst", leaking(), &grace("45s")),
    ]
}

/// Collects the statements that do not hold, so that one run reports all of them.
struct Statements<'a> {
    screens: &'a Screens,
    wrong: Vec<String>,
}

impl Statements<'_> {
    fn check(&mut self, statement: &str, holds: bool, seen: &impl std::fmt::Debug) {
        if !holds {
            self.wrong.push(format!("{statement}: {seen:?}"));
        }
    }

    /// Checks the first lines of a panel.
    fn starts_with(&mut self, dashboard: &str, cluster: &str, title: &str, expected: &[&str]) {
        let lines = self.screens.lines(dashboard, cluster, title);
        let holds = lines.iter().take(expected.len()).eq(expected);
        self.check(&format!("{cluster}: {title}"), holds, &lines);
    }

    fn top_row_is_red_exactly_if_a_critical_alert_fires(&mut self, cluster: &str) {
        let is_critical = !self.screens.critical_alerts(cluster).is_empty();
        let top_row = self.screens.top_row(cluster);
        let statement = format!("{cluster}: a tile is red exactly if a critical alert fires");
        self.check(&statement, top_row.has_red() == is_critical, &top_row);
    }

    fn healthy_cluster_looks_healthy(&mut self) {
        for name in ["overview", "pool", "node", "operator"] {
            for panel in self.screens.dashboard(name, "healthy") {
                // On a dump, the operator sends no requests.
                if panel.section == "API server" {
                    continue;
                }
                let title = format!("{name}: {}", panel.title);
                let lines = panel.lines();
                let has_data = lines != ["No data"];
                self.check(&format!("{title} has data"), has_data, &lines);
                // The colour of a series' name is no warning.
                let is_calm = panel
                    .rows
                    .iter()
                    .filter_map(|row| row.last())
                    .all(|value| !value.ends_with("(red)") && !value.ends_with("(yellow)"));
                self.check(&format!("{title} shows no warning"), is_calm, &lines);
            }
        }
        let findings = "Findings of the consistency check";
        let none = ["Finding | Count", "none | -"];
        self.starts_with("overview", "healthy", findings, &none);
        let nodes = "Nodes that are running out of addresses";
        let none = ["Node | Free addresses", "none | -"];
        self.starts_with("overview", "healthy", nodes, &none);
        for title in [findings, nodes, "Address conflicts"] {
            self.starts_with("overview", "not-scraped", title, &["No data"]);
        }
    }

    fn errors_are_red(&mut self) {
        let findings = "Findings of the consistency check";
        let lines = self.screens.lines("overview", "used-twice", findings);
        let is_red = lines.contains(&"used-twice | error (red) | 1".into());
        self.check("an error is red", is_red, &lines);
    }

    fn large_pools_are_readable(&mut self) {
        let free = ["IPv4 | 65,336 (green)", "IPv6 | > 1 billion (green)"];
        let mut lines = self
            .screens
            .lines("overview", "healthy", "Free addresses for pods");
        lines.sort();
        self.check("free addresses are short", lines == free, &lines);
        // Without history, there is no column for the time until a pool is full.
        let pools = [
            "Pool | Enabled | Size | Allocated | Free | Utilization | New nodes that fit",
            "default-ipv4 | yes | 65,536 | 200 | 65,336 | 0.3% | 1,014",
            "default-ipv6 | yes | > 1 billion | 200 | > 1 billion | 0.0% | > 1 billion",
        ];
        self.starts_with("overview", "healthy", "Pools", &pools);
        let fullest = ["default-ipv4 | 0.3% (green)"];
        self.starts_with("overview", "healthy", "Fullest enabled pool", &fullest);
        let settings = self.screens.lines("pool", "healthy", "Settings");
        let one_pool = [
            "Pool | CIDR | IP version | Block size | Allowed uses | Assignment mode | Enabled",
            "default-ipv4 | 10.48.0.0/16 | 4 | 26 | Tunnel,Workload | Automatic | yes",
        ];
        self.check("one pool is selected", settings == one_pool, &settings);
    }

    fn switched_off_releases_are_visible(&mut self) {
        let accident = "off-by-accident";
        let yellow = ["deleted nodes only (yellow)"];
        self.starts_with("overview", accident, "Mode", &yellow);
        let blue = ["deleted nodes only (blue)"];
        self.starts_with("overview", "off-on-purpose", "Mode", &blue);
        let conditions = "Conditions that should be false";
        let lines = self.screens.lines("operator", accident, conditions);
        let is_marked = lines
            .iter()
            .any(|line| line.starts_with("ReclaimingDisabled") && line.ends_with("true (yellow)"));
        self.check("a bad condition is coloured", is_marked, &lines);
    }

    fn leaks_and_releases_are_believable(&mut self) {
        let waiting = ["grace (blue) | 60 | 60"];
        self.starts_with("pool", "waiting", "Leaked addresses by state", &waiting);
        let releases = "Leaked addresses released in the past hour";
        for (dashboard, legend) in [("overview", "pod-gone IPv"), ("pool", "pod-gone")] {
            let lines = self.screens.lines(dashboard, "burst", releases);
            let first = lines.first().filter(|line| line.starts_with(legend));
            let highest = first.and_then(|line| line.rsplit(' ').next()?.parse::<u32>().ok());
            let holds = highest.is_some_and(|count| (60..70).contains(&count));
            self.check("60 releases read as about 60", holds, &lines);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/monitoring"]
async fn panels_show_readable_and_true_figures() {
    let screens = Screens::start(QUICK_SCRAPES, &shortened_waits()).await;
    let prometheus = &screens.prometheus;
    let watched = watch_all();
    let targets: Vec<_> = watched.iter().map(|w| (w.cluster, &*w.address)).collect();
    prometheus.scrape_clusters(&targets);
    for (cluster, alert) in [
        ("used-twice", "IPAMAddressConflict"),
        ("unallocated", "IPAMAddressesNotAllocated"),
        ("no-pool", "IPAMNoAddressesLeft"),
    ] {
        let expected = [alert.to_owned()].into();
        eventually(cluster, expected, || screens.critical_alerts(cluster)).await;
    }
    // The last point of a graph lies up to one step in the past.
    let released = "sum(ipam_gc_reclamations_total offset 10s)";
    eventually("a burst", vec![120.0], || prometheus.values(released)).await;

    let mut statements = Statements {
        screens: &screens,
        wrong: Vec::new(),
    };
    for (cluster, _) in targets {
        statements.top_row_is_red_exactly_if_a_critical_alert_fires(cluster);
    }
    statements.healthy_cluster_looks_healthy();
    statements.errors_are_red();
    statements.large_pools_are_readable();
    statements.switched_off_releases_are_visible();
    statements.leaks_and_releases_are_believable();
    assert!(statements.wrong.is_empty(), "{:#?}", statements.wrong);
}
