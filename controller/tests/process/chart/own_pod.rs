//! Tests a replica whose pod is deleted while no kubelet sends it a signal.

use std::net::IpAddr;

use ipam::{Ipam, SystemClock};
use ipam_client::KubeStore;
use ipam_tests::proxy::LastingFault;

use super::*;

/// An address of the example whose pod does not exist.
const LEAKED: &str = "10.48.7.10";
const NOTICED: &str = "the pod of this replica is being deleted";

async fn installed(grace_period: &str) -> Installed {
    let value = format!("config.gc.leakGracePeriod={grace_period}");
    let values = ["--set", &value];
    Installed::new(ApiGroup::V3, "examples/leaky-cluster.v3.yaml", &values).await
}

/// Without a kubelet, the object stays unless the grace period is 0.
async fn delete_pod(installed: &Installed, name: &str, seconds: u32) {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{name}?gracePeriodSeconds={seconds}");
    let request = axum::http::Request::delete(path).body(Vec::new());
    let client = installed.plane.client().await;
    let done = client.request_text(request.expect("a request")).await;
    done.expect("deleted");
}

async fn leases(installed: &Installed) -> Value {
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases");
    installed.object(&path).await["items"].take()
}

async fn is_allocated(installed: &Installed, ip: &str) -> bool {
    let store = KubeStore::new(installed.plane.connection().await, ApiGroup::V3);
    let ip: IpAddr = ip.parse().expect("an address");
    let ipam = Ipam::new(store, SystemClock);
    ipam.assignment_attributes(ip).await.is_ok()
}

/// Waits until a replica has ended with success, and returns the rest of its log.
async fn until_ended(running: &mut Running) -> String {
    let mut status = || running.child.try_wait().expect("a child");
    until("the replica has ended", async || status().is_some()).await;
    assert!(status().is_some_and(|status| status.success()));
    running.lines.iter().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn leader_ends_and_gives_up_the_lease_when_its_pod_is_deleted() {
    let installed = installed("1h").await;
    for (pod, seconds) in [("graceful", 300), ("forced", 0)] {
        installed.pod(pod).await;
        let mut running = installed.start(pod, None).await;
        running.wait_for("acquired leadership");
        delete_pod(&installed, pod, seconds).await;
        let log = until_ended(&mut running).await;
        assert!(log.contains(NOTICED), "{log}");
        let spec = leases(&installed).await[0]["spec"].take();
        assert!(spec["renewTime"].is_string(), "{spec}");
        assert_eq!(spec["holderIdentity"], Value::Null, "{pod}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn replica_that_starts_in_a_deleted_pod_takes_no_lease_and_releases_nothing() {
    let installed = installed("1s").await;
    installed.pod("deleted").await;
    delete_pod(&installed, "deleted", 300).await;
    for election in ["--leader-elect=true", "--leader-elect=false"] {
        // Everything else works while the first lists of the own pod fail.
        let proxy = installed.proxy().await;
        proxy.disturb(Some(LastingFault {
            concerns: |_, path| path.contains("/namespaces/ops/pods?"),
            one_of: 1,
            spoil: Spoil::Answer(503),
        }));
        let mut running = installed
            .start_with("deleted", Some(&proxy), &[election])
            .await;
        let address = running.address();
        until("the replica is synced, and says why it waits", async || {
            get(&address, "/readyz").is_some_and(|(_, text)| {
                text.starts_with("not ready: the operator's own pod cannot be read")
                    && text.contains("\nstandby\n")
            })
        })
        .await;
        proxy.disturb(None);
        let log = until_ended(&mut running).await;
        assert!(log.contains(NOTICED), "{log}");
        assert_eq!(leases(&installed).await, json!([]));
        assert!(is_allocated(&installed, LEAKED).await);
    }

    installed.pod("living").await;
    let _running = installed.start("living", None).await;
    let is_released = async || !is_allocated(&installed, LEAKED).await;
    until("a replica in another pod releases the leak", is_released).await;
}

/// After a restore of etcd, the pod may be missing, or its name may be that of an earlier one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn replica_goes_on_if_its_pod_is_missing_or_another_of_that_name_is_deleted() {
    let installed = installed("1h").await;
    installed.pod("ipam-0").await;
    let mut command = installed.command("ipam-0", None).await;
    delete_pod(&installed, "ipam-0", 0).await;
    let mut running = Running::start(&mut command);
    let address = running.address();
    running.wait_for("acquired leadership");
    let misses_its_pod = async || {
        get(&address, "/readyz").is_some_and(|(_, text)| text.contains("ops/ipam-0 was not found"))
    };
    until("the replica misses its pod", &misses_its_pod).await;

    installed.pod("ipam-0").await;
    until("it sees the other pod", async || !misses_its_pod().await).await;
    delete_pod(&installed, "ipam-0", 0).await;
    until("the other pod is gone", &misses_its_pod).await;
    let renewed = async || leases(&installed).await[0]["spec"]["renewTime"].take();
    let before = renewed().await;
    until("the Lease is renewed", async || renewed().await != before).await;
    assert!(page_has(&address, LEADER));
    running.stop("-TERM");
}
