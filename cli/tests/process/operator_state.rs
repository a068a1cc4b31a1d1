//! Tests what `doctor` finds out about an operator that the chart has installed.

use ipam::{Clock as _, SystemClock};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, create_namespace, get, remove};
use serde_json::{Value, json};

use crate::kubelet;
use crate::live::Lab;
use crate::shell::{ipamctl, result};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/ops/leases";

/// Asserts the status of the operator's line, and texts of the whole diagnosis.
#[track_caller]
fn assert_diagnosis(lab: &Lab, status: &str, parts: &[&str]) {
    let args = ["doctor", "-o", "json", "--kubeconfig", &lab.kubeconfig];
    let (text, errors, _) = result(&ipamctl(&args).output().expect("runs"));
    let list: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{errors}"));
    let mut areas = list["items"][0]["areas"].as_array().into_iter().flatten();
    let line = areas.find(|line| line["area"] == "operator");
    assert_eq!(line.expect("a line")["status"], status, "{text}");
    for part in parts {
        assert!(text.contains(part), "no {part}: {text}");
    }
}

fn install(lab: &Lab, values: &str) {
    let command = "upgrade --install ipam-operator charts/ipam-operator -n ops --set";
    let args: Vec<&str> = command.split(' ').chain([values]).collect();
    lab.plane.helm(&args);
}

/// Creates a Lease that the pod `leader` holds for longer than the test takes.
async fn elect(lab: &Lab) {
    let renewed = SystemClock.now().format("%FT%T%.6fZ").to_string();
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": "ipam-operator"},
        "spec": {"holderIdentity": "leader_1f", "leaseDurationSeconds": 3600, "renewTime": renewed}});
    create(&lab.plane.client().await, LEASES, &lease).await;
}

/// Runs the pod `leader` of the Deployment, on a node that has no address.
async fn start_pod(lab: &Lab) {
    let client = lab.plane.client().await;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-op"}});
    create(&client, "/api/v1/nodes", &node).await;
    let path = "/apis/apps/v1/namespaces/ops/deployments/ipam-operator";
    let deployment: Value = client.request(get(path)).await.expect("exists");
    let mut pod = deployment["spec"]["template"].clone();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["name"] = "leader".into();
    pod["spec"]["nodeName"] = "node-op".into();
    create(&client, "/api/v1/namespaces/ops/pods", &pod).await;
    let container = json!({"name": "ipam-operator", "image": "", "imageID": "", "ready": true,
        "restartCount": 0, "state": {"running": {}}});
    let status = json!({"status": {"phase": "Running", "containerStatuses": [container]}});
    lab.patch("/api/v1/namespaces/ops/pods/leader/status", status)
        .await;
}

/// Lets the admin port of the pod answer as that of an earlier version does.
async fn serve_status(lab: &Lab) {
    let forbidden = json!({"type": "WritesPermitted", "status": "False", "reason": "NotGood",
        "message": "may not update ipamblocks"});
    let status = json!({"mode": "enforce", "paused": false, "leader": true,
        "conditions": [forbidden]});
    let port = kubelet::start("ops/leader", "/status", status.to_string()).await;
    use_kubelet(lab, port).await;
}

/// Lets the admin port answer as that of a leader to which the release of each leak is due since
/// this time. Without one, it explains no address.
async fn serve_leaks(lab: &Lab, due: Option<&'static str>) {
    let answer = move |_: &str, path: &str| {
        let body = if path == "/status" {
            json!({"mode": "enforce", "leader": true, "lastPass": "2026-01-01T12:00:00Z"})
        } else {
            assert!(path.starts_with("/explain?ip="), "{path}");
            json!({"state": "due", "due": due?})
        };
        Some(body.to_string())
    };
    use_kubelet(lab, kubelet::start_with(answer).await).await;
}

async fn use_kubelet(lab: &Lab, port: u16) {
    let status = json!({"status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}});
    lab.patch("/api/v1/nodes/node-op/status", status).await;
}

// While the test waits for the program, a worker runs the kubelet.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn each_stage_of_an_installation_is_recognised() {
    let lab = Lab::new(ApiGroup::V1).await;
    let client = lab.plane.client().await;
    create_namespace(&client, "ops").await;
    assert_diagnosis(&lab, "ok", &["no operator is installed"]);

    elect(&lab).await;
    assert_diagnosis(&lab, "not-checked", &["Lease ops/ipam-operator"]);
    remove(&client, &format!("{LEASES}/ipam-operator")).await;

    install(&lab, "config.mode=audit");
    assert_diagnosis(&lab, "problem", &["none of its pods runs"]);
    start_pod(&lab).await;
    assert_diagnosis(&lab, "problem", &["no replica is the leader"]);
    elect(&lab).await;
    let unread = "its conditions cannot be read";
    assert_diagnosis(&lab, "not-checked", &["is in audit mode", unread]);

    let enforce = "config.mode=enforce,config.gc.leakGracePeriod=15m";
    install(&lab, enforce);
    assert_diagnosis(&lab, "not-checked", &["the operator releases leaks"]);
    let tight = "config.brake.minAddresses=1,config.brake.maxShare=1%";
    install(&lab, &format!("{enforce},{tight}"));
    assert_diagnosis(&lab, "not-checked", &["circuit breaker holds back"]);

    serve_status(&lab).await;
    assert_diagnosis(&lab, "problem", &["may not update ipamblocks"]);

    install(&lab, enforce);
    serve_leaks(&lab, Some("2026-01-01T11:59:00Z")).await;
    assert_diagnosis(&lab, "ok", &[]);
    serve_leaks(&lab, Some("2026-01-01T11:20:00Z")).await;
    let failing = [
        "operator-releases-fail",
        "due for 40 min",
        "logs -n ops leader",
    ];
    assert_diagnosis(&lab, "problem", &failing);
    serve_leaks(&lab, None).await;
    assert_diagnosis(&lab, "not-checked", &["its releases cannot be checked"]);

    install(&lab, "replicaCount=0");
    assert_diagnosis(&lab, "problem", &["scaled to 0"]);
}
