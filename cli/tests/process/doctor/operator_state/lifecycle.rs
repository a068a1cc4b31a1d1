//! What `doctor` says on the first days of an operator, after an emergency stop, and after its removal.

use std::sync::Arc;
use std::time::Duration;

use ipam_tests::lab::cluster::Cluster;
use tokio::task::spawn_blocking;
use tokio::time::interval;

use super::*;
use crate::doctor::calico_controller::Controller as _;
use crate::support::fixtures::two_pools;
use crate::support::shell::words;

/// Installs an operator in audit mode beside the leak 10.1.0.7.
async fn beside_a_leak(cluster: fn(Cluster) -> Cluster) -> Lab {
    let lab = lab(cluster(two_pools().leaking("10.1.0.0/29", "a", 1)).complete()).await;
    create_namespace(&lab.plane.client().await, "ops").await;
    install(&lab, "config.mode=audit");
    lab
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_leader_tells_whether_calico_is_late_with_a_leak() {
    let lab = beside_a_leak(|cluster| cluster.with_controller("15m")).await;
    start_pod(&lab).await;
    elect(&lab).await;
    for (ages, is_problem) in [
        (json!({"10.1.0.7": 1799}), false),
        (json!({"10.1.0.7": 1800}), true),
        (json!({"10.1.0.6": 8}), true),
        (Value::Null, true),
    ] {
        let status = json!({"mode": "audit", "leader": true, "leakAgeSeconds": ages});
        let port = kubelet::start("ops/leader", "/status", status.to_string()).await;
        use_kubelet(&lab, port).await;
        assert_eq!(problems(&lab)["leaks"]["needsPerson"], is_problem, "{ages}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn after_an_emergency_stop_a_release_has_a_warning() {
    let lab = beside_a_leak(|cluster| cluster).await;
    let condition = |found: &BTreeMap<String, Value>| {
        let step = &found["leaks"]["steps"][0];
        assert!(cluster::text(&step["command"]).starts_with("ipamctl release"));
        step["makeSure"].clone()
    };
    assert_eq!(
        condition(&problems(&lab)),
        Value::Null,
        "no pod has started"
    );

    lab.patch(DEPLOYMENT, json!({"spec": {"replicas": 0}}))
        .await;
    let found = problems(&lab);
    assert!(condition(&found).is_string(), "{found:#?}");
    let steps = found["operator-stopped"]["steps"]
        .as_array()
        .expect("a list");
    assert!(
        steps.iter().all(|step| step["command"].is_null()),
        "{steps:#?}"
    );
    let link = "docs/operations.md#starting-it-again";
    assert!(steps[0].to_string().contains(link), "{steps:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_lease_without_a_pod_counts_only_while_it_is_renewed() {
    let lab = Arc::new(lab(two_pools().complete()).await);
    create_namespace(&lab.plane.client().await, "ops").await;
    elect(&lab).await;
    let renew = async || {
        let now = SystemClock.now().format("%FT%T%.6fZ").to_string();
        let spec = json!({"spec": {"leaseDurationSeconds": 5, "renewTime": now}});
        lab.patch(&format!("{LEASES}/ipam-operator"), spec).await;
    };
    let keep_renewing = async {
        let mut renewals = interval(Duration::from_secs(1));
        loop {
            renewals.tick().await;
            renew().await;
        }
    };
    renew().await;
    let shared = lab.clone();
    let diagnose = move || {
        operator_is(&shared, "not-checked", &[]).mentions(&["ops/ipam-operator"]);
    };
    tokio::select! {
        done = spawn_blocking(diagnose) => done.expect("passes"),
        () = keep_renewing => {}
    }
    renew().await;
    operator_is(&lab, "ok", &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn doctor_and_status_do_not_refer_to_each_other() {
    let lab = lab(two_pools().complete()).await;
    create_namespace(&lab.plane.client().await, "ops").await;
    let refers_to = |from: &str, to: &str| words(&lab.session(&[from])).contains(to);
    install(&lab, "config.mode=enforce");
    assert!(problems(&lab).contains_key("operator-stopped"));
    assert!(refers_to("status", "ipamctl doctor"));
    assert!(!refers_to("doctor -o wide", "ipamctl status"));

    start_pod(&lab).await;
    elect(&lab).await;
    let forbidden = json!({"type": "WritesPermitted", "status": "False", "reason": "NotGood"});
    let problem = json!({"kind": "operator-stopped", "area": "operator", "severity": "risk",
        "needs_person": true, "needsPerson": true, "cause": "it does not work",
        "affected": {"count": 0, "names": []}, "evidence": [], "steps": []});
    let status = json!({"mode": "enforce", "leader": true, "conditions": [forbidden],
        "diagnosis": {"verdict": "unhealthy", "lines": [], "problems": [problem]}});
    let port = kubelet::start("ops/leader", "/status", status.to_string()).await;
    use_kubelet(&lab, port).await;
    assert!(refers_to("doctor -o wide", "ipamctl status"));
    assert!(!refers_to("status", "ipamctl doctor"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_full_pool_gets_the_permit_first_while_the_circuit_breaker_is_engaged() {
    let lab = lab(full(5).waiting("web", "a").complete()).await;
    create_namespace(&lab.plane.client().await, "ops").await;
    install(&lab, "config.mode=enforce,config.gc.leakGracePeriod=15m");
    start_pod(&lab).await;
    elect(&lab).await;
    let status = json!({"mode": "enforce", "leader": true,
        "brake": {"state": "Engaged", "due": 5, "total": 16, "window": 129}});
    let port = kubelet::start("ops/leader", "/status", status.to_string()).await;
    use_kubelet(&lab, port).await;
    let steps = &problems(&lab)["pool-full"]["steps"];
    let permit = "allow: {upTo: 10,";
    assert!(steps[0].to_string().contains(permit), "{steps:#}");
    let condition = cluster::text(&steps[0]["makeSure"]);
    assert!(condition.contains("already released 129 "), "{condition}");
    let release = cluster::text(&steps[1]["command"]);
    assert!(release.starts_with("ipamctl release"), "{steps:#}");

    // A paused operator would not use the permit.
    let mut paused = status;
    paused["paused"] = true.into();
    let port = kubelet::start("ops/leader", "/status", paused.to_string()).await;
    use_kubelet(&lab, port).await;
    let steps = &problems(&lab)["pool-full"]["steps"];
    let first = cluster::text(&steps[0]["command"]);
    assert!(first.starts_with("ipamctl release"), "{steps:#}");
}
