//! Tests two replicas: only one acts, and even two active replicas release no address in use.

use ipam::MonotonicClock;
use ipam_tests::speed::assert_within;

use super::*;

/// One of two replicas leads. The standby is ready and synced, and exports no metrics of the
/// cluster. It takes over when the leader is killed or stops.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn standby_takes_over_in_time() {
    let installed = Installed::new(
        ApiGroup::V3,
        "examples/leaky-cluster.v3.yaml",
        &[
            "--set",
            "config.gc.leakGracePeriod=1h,config.gc.auditInterval=5m",
        ],
    )
    .await;
    for name in ["ipam-0", "ipam-1"] {
        installed.pod(name).await;
    }
    let mut first = installed.start("ipam-0", None).await;
    let one = first.address();
    until("the first replica leads", async || {
        page_has(&one, LEADER) && get(&one, "/readyz").is_some_and(|(_, t)| t.contains("leader\n"))
    })
    .await;
    let mut second = installed.start("ipam-1", None).await;
    let mut two = second.address();
    until("the second replica is ready", async || {
        get(&two, "/readyz")
            .is_some_and(|(head, text)| head.contains("200") && text.contains("standby\n"))
    })
    .await;
    assert!(page_has(&two, STANDBY) && page_has(&one, LEADER));
    let of_the_cluster = [
        "ipam_ippool_size",
        "ipam_allocations_in_use",
        "ipam_gc_leaks",
        "ipam_operator_brake_share",
    ];
    let (_, passive) = get(&two, "/metrics").expect("answers");
    assert!(
        of_the_cluster.iter().all(|name| !passive.contains(name)),
        "a standby exports metrics of the cluster: {passive}"
    );
    assert!(
        passive.contains("ipam_operator_watch_synced{kind=\"block\"} 1"),
        "synced standby"
    );
    let (_, active) = get(&one, "/metrics").expect("answers");
    assert!(of_the_cluster.iter().all(|name| active.contains(name)));

    // A standby runs audits, too, after a delay: nothing else lists handles.
    let audits =
        "ipam_operator_api_requests_total{verb=\"list\",resource=\"ipamhandles\",code=\"2xx\"}";
    until("the second replica has run an audit", async || {
        get(&two, "/metrics").is_some_and(|(_, page)| page.contains(audits))
    })
    .await;

    // The Lease is deleted: a replica creates a new one and becomes the leader after the time for
    // which the former leader may still act.
    let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{NAME}");
    let client = installed.plane.client().await;
    remove(&client, &lease).await;
    until("the Lease exists again", async || {
        client.request_text(get_request(&lease)).await.is_ok()
    })
    .await;
    let holder = installed.object(&lease).await["spec"]["holderIdentity"]
        .as_str()
        .expect("a holder")
        .to_owned();
    let (its, others) = if holder.starts_with("ipam-1_") {
        (&two, &one)
    } else {
        (&one, &two)
    };
    until("its creator leads", async || {
        page_has(its, LEADER) && page_has(others, STANDBY)
    })
    .await;
    let mut pods = ["ipam-0", "ipam-1"];
    if page_has(&two, LEADER) {
        (first, second, two) = (second, first, one);
        pods.reverse();
    }

    // A clean shutdown releases the Lease. The standby takes over, and keeps its findings.
    first.stop("-TERM");
    let clock = MonotonicClock::start();
    let holder = installed.object(&lease).await["spec"]["holderIdentity"].to_string();
    assert!(!holder.contains(pods[0]), "{holder} still holds the Lease");
    let mut first_page = String::new();
    until("the second replica leads", async || {
        first_page = get(&two, "/metrics")
            .map(|(_, page)| page)
            .unwrap_or_default();
        first_page.lines().any(|l| l == LEADER)
    })
    .await;
    let limit = Duration::from_secs(2);
    assert_within("failover after a clean shutdown", clock.elapsed(), limit);
    assert!(
        first_page.contains("ipam_findings{"),
        "the findings are kept: {first_page}"
    );
    assert!(
        of_the_cluster
            .iter()
            .all(|name| get(&two, "/metrics").expect("answers").1.contains(name))
    );

    // After a crash the standby takes over shortly after the Lease expires.
    let mut third = installed.start(pods[0], None).await;
    let three = third.address();
    until("the third replica is a standby", async || {
        page_has(&three, STANDBY)
            && get(&three, "/readyz").is_some_and(|(head, _)| head.contains("200"))
    })
    .await;
    second.kill();
    let clock = MonotonicClock::start();
    until("the third replica leads", async || page_has(&three, LEADER)).await;
    let limit = Duration::from_secs(15);
    assert_within("failover after a crash", clock.elapsed(), limit);
    third.stop("-TERM");
}

/// Two replicas act at the same time, because each has its own Lease. The result is that of a
/// single replica, and no address in use is released.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn two_active_replicas_release_each_leak_once() {
    let installed = Installed::new(ApiGroup::V1, "examples/leaky-cluster.yaml", &QUICK).await;
    for name in ["ipam-0", "ipam-1"] {
        installed.pod(name).await;
    }
    let kubeconfig = installed
        .plane
        .access()
        .kubeconfig
        .expect("a file")
        .display()
        .to_string();
    let run = [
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
    let mut both = [
        Running::start(&mut operator(&run)),
        Running::start(&mut operator(&run)),
    ];
    let addresses = both.each_mut().map(Running::address);
    let sum = |name: &str| -> f64 {
        let value = |address: &String| {
            get(address, "/metrics").and_then(|(_, page)| {
                page.lines()
                    .find_map(|l| l.strip_prefix(name)?.parse::<f64>().ok())
            })
        };
        addresses.iter().filter_map(value).sum()
    };
    // Neither replica counts a node as cleaned up if each of them released some of its blocks.
    let affinities = format!("/apis/{}/blockaffinities", ApiGroup::V1.api_version());
    until("the departed nodes have no blocks", async || {
        let listed = installed.object(&affinities).await;
        listed["items"]
            .as_array()
            .expect("a list")
            .iter()
            .all(|a| a["spec"]["node"] != "node-gone" && a["spec"]["node"] != "node-drained")
    })
    .await;
    until("no release is due", async || {
        addresses.iter().all(|a| {
            page_has(a, "ipam_gc_leaks{ippool=\"default-v4\",state=\"due\"} 0")
                && page_has(a, "ipam_gc_leaks{ippool=\"default-v4\",state=\"grace\"} 0")
        })
    })
    .await;
    let released: f64 = [
        "pod-gone",
        "pod-finished",
        "pod-network-gone",
        "pod-has-other-address",
        "vm-gone",
        "pod-unscheduled",
        "pod-recreated",
        "tunnel-of-departed-node",
        "pod-on-other-node",
    ]
    .iter()
    .flat_map(|reason| {
        ["default-v4", "default-v6", "tunnels", "no_ippool"].map(|pool| {
            format!("ipam_gc_reclamations_total{{ippool=\"{pool}\",reason=\"{reason}\"}} ")
        })
    })
    .map(|name| sum(&name))
    .sum();
    assert_eq!(released, 27.0, "each leak is released once");
    both.iter_mut().for_each(|running| running.stop("-TERM"));
}
