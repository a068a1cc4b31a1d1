//! `status`, `doctor` and `explain` with finished replicas, any Helm release, and several namespaces.

use ipam::{Clock as _, SystemClock};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, create_namespace, get};
use serde_json::{Value, json};

use crate::support::kubelet;
use crate::support::lab::Lab;
use crate::support::shell::{run, words};

const CHART: &str = "charts/ipam-operator";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/ops/deployments/net-ipam-operator";

async fn read(lab: &Lab, path: &str) -> Value {
    let client = lab.plane.client().await;
    client.request(get(path)).await.expect("exists")
}

/// Installs the Helm release `net` with the leader `ops/leader`. `answer` has the status of a pod.
async fn installed(answer: fn(&str) -> Option<Value>) -> Lab {
    let lab = Lab::new(ApiGroup::V1).await;
    let client = lab.plane.client().await;
    lab.plane
        .helm(&["install", "net", CHART, "-n", "ops", "--create-namespace"]);
    let port = kubelet::start_with(move |pod, _| Some(answer(pod)?.to_string())).await;
    let node = json!({"metadata": {"name": "node-op"},
        "status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}});
    create(&client, "/api/v1/nodes", &node).await;
    let renewed = SystemClock.now().format("%FT%T%.6fZ").to_string();
    let lease = json!({"metadata": {"name": "ipam-operator"},
        "spec": {"holderIdentity": "leader_1f", "leaseDurationSeconds": 3600, "renewTime": renewed}});
    create(
        &client,
        "/apis/coordination.k8s.io/v1/namespaces/ops/leases",
        &lease,
    )
    .await;
    add_pod(&lab, "ops", "leader", "Running").await;
    lab
}

/// Adds a pod with the labels of the release, which names the Lease of the release.
async fn add_pod(lab: &Lab, namespace: &str, name: &str, phase: &str) {
    let labels = &read(lab, DEPLOYMENT).await["spec"]["template"]["metadata"]["labels"];
    let container = json!({"name": "ipam-operator", "image": "x",
        "args": ["run", "--lease-namespace=ops"]});
    let pod = json!({"metadata": {"name": name, "labels": labels},
        "spec": {"nodeName": "node-op", "containers": [container]}});
    let pods = format!("/api/v1/namespaces/{namespace}/pods");
    create(&lab.plane.client().await, &pods, &pod).await;
    let running = json!({"name": "ipam-operator", "image": "", "imageID": "", "ready": true,
        "restartCount": 0, "state": {"running": {}}});
    let status = json!({"status": {"phase": phase, "containerStatuses": [running]}});
    lab.patch(&format!("{pods}/{name}/status"), status).await;
}

fn ipamctl(lab: &Lab, args: &[&str]) -> (String, Option<i32>) {
    let (text, notes, code) = run(&[args, &["--kubeconfig", &lab.kubeconfig]].concat());
    (text + &notes, code)
}

fn braked() -> Value {
    json!({"leader": true, "mode": "enforce", "brake": {"state": "Engaged", "due": 234, "total": 256},
        "conditions": [{"type": "BrakeEngaged", "status": "True", "reason": "NotGood"}]})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_first_day_with_a_finished_replica_is_normal() {
    let lab = installed(|pod| {
        let calico = json!({"type": "OtherCollectorActive", "status": "True", "reason": "NotGood"});
        (pod == "ops/leader")
            .then(|| json!({"leader": true, "mode": "audit", "conditions": [calico]}))
    })
    .await;
    add_pod(&lab, "ops", "old", "Succeeded").await;
    let (status, code) = ipamctl(&lab, &["status"]);
    assert_eq!(code, Some(0), "{status}");
    let (doctor, _) = ipamctl(&lab, &["doctor", "-o", "wide"]);
    assert!(
        words(&doctor).contains("Operator ok audit mode"),
        "{doctor}"
    );
    assert!(!(status + &doctor).contains("OtherCollector"));

    add_pod(&lab, "ops", "silent", "Running").await;
    assert_eq!(ipamctl(&lab, &["status"]).1, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_printed_permit_keeps_the_other_settings_of_the_values_file() {
    let lab = installed(|_| Some(braked())).await;
    let (text, _) = ipamctl(&lab, &["status"]);
    let permit = text.lines().last().expect("a line").trim();
    let values = format!("config:\n  mode: enforce\n  brake:\n    minAddresses: 7\n    {permit}\n");
    let path = lab.plane.file("values.yaml").display().to_string();
    std::fs::write(&path, values).expect("written");
    lab.plane
        .helm(&["upgrade", "net", CHART, "-n", "ops", "-f", &path]);

    let map = read(&lab, "/api/v1/namespaces/ops/configmaps/net-ipam-operator").await;
    for setting in ["upTo: 246", "minAddresses: 7", "mode: enforce"] {
        assert!(map["data"].to_string().contains(setting), "{map}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_pod_of_another_namespace_neither_advises_nor_hides_the_operator() {
    let lab = installed(|pod| {
        if pod == "ops/leader" {
            return Some(braked());
        }
        let step = json!({"text": "foreign step", "command": {"argv": ["echo", "foreign"]}});
        let problem = json!({"kind": "x", "area": "pools", "severity": "outage", "needs_person": true,
            "needsPerson": true, "cause": "it is full", "affected": {"count": 0, "names": []},
            "evidence": [], "steps": [step]});
        Some(json!({"leader": true, "mode": "enforce",
            "diagnosis": {"verdict": "unhealthy", "lines": [], "problems": [problem]}}))
    }).await;
    for namespace in ["a", "z"] {
        create_namespace(&lab.plane.client().await, namespace).await;
        add_pod(&lab, namespace, "leader", "Running").await;
    }

    let (text, code) = ipamctl(&lab, &["status"]);
    assert_eq!(code, Some(2));
    assert!(
        !text.contains("foreign") && !text.contains("helm"),
        "{text}"
    );
    let [_, first, ours, _] = Vec::from_iter(text.split("\nNamespace "))[..] else {
        panic!("a part for each namespace: {text}");
    };
    assert!(first.contains("It is full"), "{text}");
    assert!(
        ours.contains("BrakeEngaged") && !ours.contains("It is full"),
        "{text}"
    );
    assert!(
        ipamctl(&lab, &["status", "-o", "json"])
            .0
            .contains("foreign step")
    );

    for (command, part) in [
        (
            &["explain", "10.48.7.10"][..],
            "the pods that owned these addresses no longer exist",
        ),
        (
            &["doctor", "-o", "wide"],
            "In namespace ops, the operator's circuit breaker",
        ),
        (
            &["doctor"],
            "in a: enforce mode; in ops: enforce mode, circuit breaker engaged; in z",
        ),
        (
            &["explain", "10.48.7.10"],
            "namespace ops, not automatically, because the operator's circuit",
        ),
    ] {
        let text = words(&ipamctl(&lab, command).0);
        assert!(text.contains(part), "no {part}: {text}");
    }
}
