//! Runs the texts in the folder `scenarios` on a cluster with real controllers.

mod restore;
mod room;

use std::time::Duration;

use ipam::audit::FindingKind;
use ipam_objects::ApiGroup;
use ipam_tests::cluster::checker::Limits;
use ipam_tests::cluster::load::{self, LoadOptions};
use ipam_tests::cluster::{TestCluster, scenario, soak};
use ipam_tests::{files, program, speed};
use tokio::sync::Mutex;

/// A leak may wait for the grace period of 3 s, for a scan after 1.5 s, and for the 10 s that the
/// 500 leaks of all scenarios need at 50 releases per second. The time in which the operator waits
/// for an overloaded control plane does not count. The other limits leave room for a machine that is
/// busy with other tests.
const LIMITS: Limits = Limits {
    reclaim: Duration::from_millis(3_000 + 1_500 + 10_000),
    recovery: Duration::from_secs(60),
    assign: Duration::from_secs(150),
};

const VALUES: [&str; 16] = [
    "--set",
    "config.mode=enforce",
    "--set",
    "config.gc.leakGracePeriod=3s",
    "--set",
    "config.gc.vmGracePeriod=3s",
    "--set",
    "config.gc.indexRepair=repair",
    "--set",
    "config.brake.maxShare=1",
    "--set",
    "config.release.perSecond=50",
    "--set",
    "config.release.burst=50",
    "--set-string",
    "nodeSelector.ipam-tests/scenario=system",
];

/// The clusters run one after the other: each of them keeps two cores busy. This lock is for
/// `cargo test`; cargo-nextest has a test group instead.
static ALONE: Mutex<()> = Mutex::const_new(());

/// Returns the limits of the scenarios.
fn limits() -> Limits {
    Limits {
        reclaim: speed::limit(LIMITS.reclaim),
        ..LIMITS
    }
}

/// Starts a cluster on which the operator is installed.
async fn start(group: ApiGroup, limits: Limits) -> TestCluster {
    let operator = program(env!("CARGO_BIN_EXE_ipam-operator"));
    let cluster = TestCluster::start(group, &operator, limits).await;
    cluster.add_pool("v4", "10.0.0.0/16@26", "").await;
    cluster.add_pool("v6", "fd00:10::/112@122", "").await;
    for name in ["system-1", "system-2"] {
        cluster.add_node(name, "a", "system").await;
    }
    cluster.install(&VALUES, true).await;
    cluster.until_a_replica_leads().await;
    cluster
}

fn number(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect("a number"))
}

/// Returns the names under which a scenario runs: its own, or as many as `COPIES` says.
fn copies(name: &str) -> Vec<String> {
    match number("COPIES") {
        Some(count) => (1..=count).map(|n| format!("{name}-{n}")).collect(),
        None => vec![name.into()],
    }
}

async fn run(group: ApiGroup) {
    let _alone = ALONE.lock().await;
    let cluster = start(group, limits()).await;
    let only = std::env::var("SCENARIO").unwrap_or_default();
    let scenarios: Vec<_> = files("controller/tests/cluster/scenarios", &["txt"])
        .into_iter()
        .map(|(path, text)| {
            let name = path.file_stem().expect("a name").display().to_string();
            (name, text)
        })
        .filter(|(name, _)| name.contains(&only))
        .flat_map(|(name, text)| {
            copies(&name)
                .into_iter()
                .map(move |copy| (copy, text.clone()))
        })
        .collect();
    assert!(!scenarios.is_empty(), "no scenario is named {only}");
    scenario::run(&cluster, &scenarios).await;
    cluster.settle().await;
    let conflicts = [
        FindingKind::UsedTwice,
        FindingKind::UsedByOther,
        FindingKind::TunnelDuplicate,
        FindingKind::NodeAddressUsed,
    ];
    for alarm in conflicts
        .map(FindingKind::name)
        .into_iter()
        .chain(["in use without an allocation"])
    {
        let lines = cluster.operators().lines_with(alarm);
        assert!(lines.is_empty(), "false alarms:\n{}", lines.join("\n"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn leaks_are_reclaimed_in_time_and_no_address_in_use_is_released_v1() {
    run(ApiGroup::V1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn leaks_are_reclaimed_in_time_and_no_address_in_use_is_released_v3() {
    run(ApiGroup::V3).await;
}

/// `tests/long/load` does the same with 500 nodes and 10 000 pods.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn operator_reclaims_leaks_in_time_while_200_pods_are_replaced() {
    let _alone = ALONE.lock().await;
    let options = LoadOptions {
        operator: program(env!("CARGO_BIN_EXE_ipam-operator")),
        group: ApiGroup::V1,
        nodes: 20,
        pods: 200,
        duration: Duration::from_secs(20),
        grace_period: Duration::from_secs(5),
        lost: 2,
    };
    let (passed, failed) = load::run(&options).await;
    assert!(passed > 0 && failed == 0, "{failed} checks failed");
}

/// Lasts an hour, or as many minutes as `SOAK_MINUTES` says. `SOAK_SEED` chooses other faults.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/soak"]
async fn operator_needs_no_more_resources_after_churn_and_random_faults() {
    let _alone = ALONE.lock().await;
    let minutes = number("SOAK_MINUTES").unwrap_or(60);
    let seed = number("SOAK_SEED").unwrap_or(1);
    // The checker does not know these faults, and the operator needs up to 150 s to recover.
    let limits = Limits {
        reclaim: Duration::from_secs(240),
        ..LIMITS
    };
    let cluster = start(ApiGroup::V3, limits).await;
    soak::run(&cluster, Duration::from_secs(60 * minutes), seed).await;
}
