//! A block is lost, and a second pod gets an address that is in use. Scrapes and alerts have the
//! chart's default times, because the test measures how long a user waits.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ipam::MonotonicClock;
use ipam_tests::control_plane::remove;
use ipam_tests::crash::assert_no_crash;
use ipam_tests::say;
use ipnet::IpNet;

use super::screens::Screens;
use super::{eventually, install, run_pods};
use crate::chart::Installed;

const CONFLICT: &str = "IPAMAddressConflict";
const NOT_ALLOCATED: &str = "IPAMAddressesNotAllocated";
/// The first block has the replicas of the operator, and the second one is lost.
const BLOCK_SIZE: u8 = 29;
const PODS_PER_BLOCK: u32 = 8;

fn adopt(installed: &Installed) {
    let ipamctl = Path::new(env!("CARGO_BIN_EXE_ipam-operator")).with_file_name("ipamctl");
    let done = Command::new(ipamctl)
        .args(["adopt", "--yes", "--kubeconfig"])
        .arg(installed.plane.file("kubeconfig"))
        .output()
        .expect("runs");
    assert_no_crash(&done);
    say(format_args!("{}", String::from_utf8_lossy(&done.stdout)));
}

/// Returns whether an alert fires. Asserts that some critical alert does, and that a tile is red.
fn fires_during_incident(screens: &Screens, alert: &str) -> bool {
    let firing = screens.critical_alerts("");
    assert!(!firing.is_empty(), "no critical alert fires");
    let top_row = screens.top_row("");
    assert!(top_row.has_red(), "{firing:?}: {top_row:?}");
    firing.contains(alert)
}

/// Returns the time since a clock was started, and reports it.
fn measured(what: &str, clock: &MonotonicClock) -> Duration {
    let time = clock.elapsed();
    say(format_args!("measured: {what} after {} s", time.as_secs()));
    time
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/monitoring"]
async fn a_critical_alert_fires_until_the_conflict_is_fixed() {
    let (installed, store) = install(BLOCK_SIZE).await;
    let client = installed.plane.client().await;
    let in_use = run_pods(&installed, &store, 0..2 * PODS_PER_BLOCK).await;
    let screens = Screens::start(30, &[]).await;
    let prometheus = &screens.prometheus;
    let mut first = installed.start("pod-0", None).await;
    let first_target = ("pod-0", &*first.address());
    prometheus.scrape(&[first_target]);
    eventually("health", true, || screens.top_row("").looks_healthy()).await;
    let mut second = installed.start("pod-1", None).await;
    prometheus.scrape(&[first_target, ("pod-1", &second.address())]);

    let shared = in_use[PODS_PER_BLOCK as usize];
    let block = IpNet::new(shared, BLOCK_SIZE).expect("a CIDR").trunc();
    let name = block.to_string().replace(['.', '/'], "-");
    let path = format!("/apis/crd.projectcalico.org/v1/ipamblocks/{name}");
    remove(&client, &path).await;
    let since_loss = MonotonicClock::start();
    let only_unallocated = [NOT_ALLOCATED.to_owned()].into();
    eventually("a lost block", only_unallocated, || {
        screens.critical_alerts("")
    })
    .await;
    measured("the alert for the lost block fired", &since_loss);

    let newcomer = 2 * PODS_PER_BLOCK;
    let assigned = run_pods(&installed, &store, newcomer..newcomer + 1).await;
    let since_conflict = MonotonicClock::start();
    assert_eq!(assigned, [shared]);
    let conflicts = || screens.top_row("").0["Address conflicts"].clone();
    eventually("a red tile", "1 (red)".into(), conflicts).await;
    measured("the tile for the conflict was red", &since_conflict);
    let fires = |alert| fires_during_incident(&screens, alert);
    eventually("a conflict", true, || fires(CONFLICT)).await;
    let delay = measured("the alert for the conflict fired", &since_conflict);
    assert!(delay <= Duration::from_secs(300));

    adopt(&installed);
    eventually("the other addresses are adopted", false, || {
        fires(NOT_ALLOCATED)
    })
    .await;

    first.kill();
    let remembered = "last_over_time(ipam_findings{pod='pod-0'}[150s])";
    eventually("the first leader is forgotten", true, || {
        assert!(fires(CONFLICT));
        prometheus.values(remembered).is_empty()
    })
    .await;

    let path = format!("/api/v1/namespaces/ops/pods/pod-{PODS_PER_BLOCK}?gracePeriodSeconds=0");
    remove(&client, &path).await;
    let since_fix = MonotonicClock::start();
    eventually("a fix", true, || screens.critical_alerts("").is_empty()).await;
    let delay = measured("the alert resolved", &since_fix);
    assert!(delay <= Duration::from_secs(120));
    let top_row = screens.top_row("");
    assert!(top_row.looks_healthy(), "{top_row:?}");
}
