//! Runs the operator on control planes of several versions and settings, and observes it from
//! outside: it must be ready all the time, list no kind again without need, and release exactly the leaks.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use ipam::model::BlockKind;
use ipam::{Freshness, MonotonicClock, Table};
use ipam_client::{Access, KubeStore};
use ipam_tests::control_plane::{ControlPlane, Process, Versions, create, free_ports, remove};
use ipam_tests::large::probe::ask;
use ipam_tests::proxy::{LastingFault, Proxy, Spoil};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::{MissedTickBehavior, interval};

/// What lies between the operator and the API server.
#[derive(Clone, Copy, Debug)]
enum Way {
    Direct,
    /// A load balancer that cuts connections after this many idle seconds.
    Balancer(u64),
    /// A proxy that answers every third request for virtual machines with status 429.
    Busy,
}

/// A control plane of the matrix.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    /// Name on the command line and in the results.
    pub name: &'static str,
    versions: Versions,
    flags: &'static [&'static str],
    way: Way,
}

const fn case(
    name: &'static str,
    (kubernetes, old_etcd): (Option<&'static str>, bool),
    flags: &'static [&'static str],
    way: Way,
) -> Case {
    let versions = Versions {
        kubernetes,
        old_etcd,
    };
    Case {
        name,
        versions,
        flags,
        way,
    }
}

/// All control planes. conda-forge has no version from 1.26 to 1.28.
#[rustfmt::skip]
pub const CASES: [Case; 10] = [
    case("1.25-etcd-3.4",         (Some("1.25.3"), true),  &[], Way::Direct),
    case("1.29-etcd-3.4",         (Some("1.29.4"), true),  &[], Way::Direct),
    case("1.32-etcd-3.4",         (Some("1.32.3"), true),  &[], Way::Direct),
    case("1.33",                  (Some("1.33.4"), false), &[], Way::Direct),
    case("newest",                (None, false),           &[], Way::Direct),
    case("newest-etcd-3.4",       (None, true),            &[], Way::Direct),
    case("newest-no-watch-cache", (None, false),           &[NO_CACHE], Way::Direct),
    case("newest-busy",           (None, false),           &[], Way::Busy),
    case("1.33-idle-50s",         (Some("1.33.4"), false), &[], Way::Balancer(50)),
    case("1.29-idle-20s",         (Some("1.29.4"), false), &[], Way::Balancer(20)),
];

/// Time after which the operator counts as never ready, or a leak as never released.
const GIVE_UP: Duration = Duration::from_secs(180);
/// Kinds that only the watches list; an audit lists most others, too, also the namespaces.
const WATCHED: [&str; 3] = ["pods", "nodes", "clusterinformations"];
const NO_CACHE: &str = "--watch-cache=false";
/// Interval at which the API server compacts the history of etcd.
const COMPACTION: Duration = Duration::from_secs(300);

/// Few control planes start at once, because only their start needs much CPU.
static STARTING: Semaphore = Semaphore::const_new(3);

impl Case {
    /// Observes an operator for `duration` after it has become ready. Returns a summary.
    ///
    /// # Errors
    /// What was wrong, with the last warnings of the operator.
    pub async fn run(self, operator: &Path, duration: Duration) -> Result<String, String> {
        let turn = STARTING.acquire().await;
        let plane = self.versions.start(self.flags).await;
        plane.fill("tests/data/small-cluster.yaml").await;
        let mut access = account(&plane).await;
        drop(turn);
        let (mut proxy, mut balancer) = (None, None);
        match self.way {
            Way::Direct => {}
            Way::Balancer(idle) => {
                let started = plane.balancer(&access, Duration::from_secs(idle)).await;
                access = balancer.insert(started).access.clone();
            }
            Way::Busy => {
                let connection = ipam_client::Connection::new(access).await;
                let started = Proxy::start(connection.expect("a client").client()).await;
                access = proxy.insert(started).access();
            }
        }
        let ([port, ..], log) = (free_ports(), plane.file("operator.log"));
        let kubeconfig = access.kubeconfig.expect("a file");
        let arguments = [
            "run".into(),
            "--mode=enforce".into(),
            "--leak-grace-period=5s".into(),
            "--admin-listen=127.0.0.1:0".into(),
            format!("--listen=127.0.0.1:{port}"),
            format!("--kubeconfig={}", kubeconfig.display()),
        ];
        let namespace = [("POD_NAMESPACE".into(), "default".into())];
        let _operator = Process::start_with(operator, &arguments, &namespace, &log);
        // Without a watch cache, each compaction ends the revision of a quiet kind.
        let expiries = if self.flags.contains(&NO_CACHE) {
            duration.as_secs() / COMPACTION.as_secs() + 1
        } else {
            0
        };
        let observed = observe(&plane, port, proxy.as_ref(), duration, expiries).await;
        observed.map_err(|problem| {
            let log = std::fs::read_to_string(&log).unwrap_or_default();
            let warnings: Vec<&str> = log.lines().filter(|l| l.contains("WARN ipam")).collect();
            let last = &warnings[warnings.len().saturating_sub(8)..];
            format!("{problem}\n    {}", last.join("\n    "))
        })
    }
}

/// Returns the access of a service account, whose requests the audit log records.
async fn account(plane: &ControlPlane) -> Access {
    let (client, metadata) = (plane.client().await, json!({ "name": "operator" }));
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    create(&client, accounts, &json!({ "metadata": metadata })).await;
    let binding = json!({ "metadata": metadata,
        "roleRef": { "kind": "ClusterRole", "name": "cluster-admin" },
        "subjects": [{ "kind": "ServiceAccount", "name": "operator", "namespace": "default" }] });
    let bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    create(&client, bindings, &binding).await;
    plane.access_as(&plane.token_of("default", "operator").await)
}

/// Checks a condition once a second until it holds. Returns whether it did within `limit`.
async fn within(limit: Duration, mut holds: impl AsyncFnMut() -> bool) -> bool {
    let (clock, mut ticks) = (MonotonicClock::start(), interval(Duration::from_secs(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while clock.elapsed() < limit {
        ticks.tick().await;
        if holds().await {
            return true;
        }
    }
    false
}

/// Observes the operator, which may list each kind again for `expiries` expired revisions.
async fn observe(
    plane: &ControlPlane,
    port: u16,
    proxy: Option<&Proxy>,
    duration: Duration,
    expiries: u64,
) -> Result<String, String> {
    let ready = || ask(port, "/readyz").is_ok_and(|(code, _)| code == 200);
    if !within(GIVE_UP, async || ready()).await {
        return Err("never ready".into());
    }
    released_all_but(plane, &["10.9.0.0", "10.9.0.1", "10.9.0.2"]).await?;
    if let Some(proxy) = proxy {
        proxy.disturb(Some(LastingFault {
            concerns: |_, path| path.contains("/kubevirt.io/"),
            one_of: 3,
            spoil: Spoil::Answer(429),
        }));
    }
    let (before, mut probes, mut unready) = (lists(plane), 0, 0);
    within(duration, async || {
        probes += 1;
        unready += u32::from(!ready());
        false
    })
    .await;
    // The watches still deliver after the quiet time.
    remove(&plane.client().await, "/api/v1/namespaces/default/pods/b").await;
    released_all_but(plane, &["10.9.0.0", "10.9.0.2"]).await?;

    let lists = lists(plane) - before;
    let (expired, other) = relists(port);
    let summary = format!(
        "not ready in {unready} of {probes} probes; relists: {expired} after an expired revision, \
         {other} for other reasons; lists of {} kinds in the audit log: {lists}",
        WATCHED.len()
    );
    let disturbed = proxy.is_none_or(|proxy| proxy.disturb(None) > 0);
    let few = lists <= expiries * WATCHED.len() as u64 && (expired == 0 || expiries > 0);
    if unready == 0 && other == 0 && few && disturbed {
        Ok(summary)
    } else {
        Err(summary)
    }
}

/// Returns the number of full reads of watched kinds in the audit log of the API server.
fn lists(plane: &ControlPlane) -> u64 {
    let log = std::fs::read_to_string(plane.file("audit.log")).expect("an audit log");
    let is_full = |event: &Value| {
        let uri = event["requestURI"].as_str().unwrap_or_default();
        let has = |parameter: &str| uri.split(['?', '&']).any(|part| part == parameter);
        // A list of one object only asks for the current revision.
        let all = event["verb"] == "list" && !has("limit=1") || has("sendInitialEvents=true");
        all && WATCHED.iter().any(|k| event["objectRef"]["resource"] == *k)
    };
    let events = log.lines().filter_map(|l| serde_json::from_str(l).ok());
    events.filter(is_full).count() as u64
}

/// Returns the operator's own counts of relists after an expired revision, and of all others.
fn relists(port: u16) -> (u64, u64) {
    let (_, page) = ask(port, "/metrics").expect("metrics");
    let sum = |reason: &str| -> u64 {
        let series = page.lines().filter(|line| {
            line.starts_with("ipam_operator_watch_relists_total{") && line.contains(reason)
        });
        let value = |line: &str| line.rsplit(' ').next()?.parse::<u64>().ok();
        series.map(|line| value(line).expect("a count")).sum()
    };
    let (all, start, expired) = (sum(""), sum("\"start\""), sum("\"expired\""));
    assert!(start > 0, "the metric is missing");
    (expired, all - start - expired)
}

/// Waits until exactly these addresses are allocated.
async fn released_all_but(plane: &ControlPlane, want: &[&str]) -> Result<(), String> {
    let store = KubeStore::new(plane.connection().await, plane.group);
    let mut got = BTreeSet::new();
    let reached = within(GIVE_UP, async || {
        let blocks = Table::<BlockKind>::list(&store, &(), Freshness::Latest).await;
        got.clear();
        for row in blocks.expect("listed").rows {
            let used = row
                .value
                .allocated()
                .filter(|(_, a)| a.released_at.is_none());
            got.extend(used.filter_map(|(at, _)| Some(row.key.ip(at)?.to_string())));
        }
        got.iter().eq(want)
    });
    if reached.await {
        Ok(())
    } else {
        Err(format!("allocated are {got:?} instead of {want:?}"))
    }
}
