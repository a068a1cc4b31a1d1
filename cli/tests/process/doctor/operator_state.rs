//! Tests what `doctor` finds out about an operator that the chart has installed.

mod lifecycle;

use std::collections::BTreeMap;
use std::process::Command;

use ipam::{Clock as _, SystemClock};
use ipam_objects::ApiGroup;
use ipam_tests::calico;
use ipam_tests::control_plane::{create, create_namespace, get, remove, tool};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster;
use crate::support::diagnosed::{Diagnosed, printed_problem};
use crate::support::fixtures::full;
use crate::support::kubelet;
use crate::support::lab::{Lab, lab};
use crate::support::printed::Printed;
use crate::support::shell::{dump, ipamctl, name, result};
use crate::support::wording::wording;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/ops/leases";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/ops/deployments/ipam-operator";
const LEADER: &str = "/api/v1/namespaces/ops/pods/leader";

/// Asserts the status of the operator's line, and the kinds of the operator's problems. Returns the
/// message of that line, these problems, and the causes of the leaks.
#[track_caller]
fn operator_is(lab: &Lab, status: &str, kinds: &[&str]) -> Printed {
    let args = ["doctor", "-o", "json", "--kubeconfig", &lab.kubeconfig];
    let (text, errors, code) = result(&ipamctl(&args).output().expect("runs"));
    let list: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{errors}"));
    let found = Diagnosed {
        item: list["items"][0].clone(),
        status: code.expect("not killed"),
    };
    assert_eq!(found.area("operator"), status, "{text}");
    let mut lines = vec![format!("operator: {}", found.figures("operator"))];
    let mut own_kinds = Vec::new();
    for problem in found.problems() {
        if problem["area"] == "operator" {
            own_kinds.push(cluster::text(&problem["kind"]));
            lines.push(printed_problem(problem).0);
        } else if problem["kind"] == "leaks" {
            lines.push(format!("leaks: {}", cluster::text(&problem["cause"])));
        }
    }
    assert_eq!(own_kinds, kinds, "{text}");
    Printed(lines.join("\n"))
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

/// Creates the pod `leader` of the Deployment on a node.
async fn create_pod(lab: &Lab, node: &str) {
    let mut pod = read(lab, DEPLOYMENT).await["spec"]["template"].take();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["name"] = "leader".into();
    pod["spec"]["nodeName"] = node.into();
    let client = lab.plane.client().await;
    create(&client, "/api/v1/namespaces/ops/pods", &pod).await;
}

/// Runs the pod `leader` of the Deployment, on a node that has no address.
async fn start_pod(lab: &Lab) {
    let client = lab.plane.client().await;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-op"}});
    create(&client, "/api/v1/nodes", &node).await;
    create_pod(lab, "node-op").await;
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
    let wording = wording!();
    let lab = Lab::new(ApiGroup::V1).await;
    let client = lab.plane.client().await;
    create_namespace(&client, "ops").await;
    operator_is(&lab, "ok", &[]).worded(&wording);

    elect(&lab).await;
    operator_is(&lab, "not-checked", &[]).mentions(&["ops/ipam-operator"]);
    remove(&client, &format!("{LEASES}/ipam-operator")).await;

    install(&lab, "config.mode=audit");
    operator_is(&lab, "problem", &["operator-stopped"]).worded(&wording);
    start_pod(&lab).await;
    operator_is(&lab, "problem", &["operator-stopped"]).worded(&wording);
    elect(&lab).await;
    operator_is(&lab, "not-checked", &[]).worded(&wording);

    let enforce = "config.mode=enforce,config.gc.leakGracePeriod=15m";
    install(&lab, enforce);
    operator_is(&lab, "not-checked", &[]).worded(&wording);
    let tight = "config.brake.minAddresses=1,config.brake.maxShare=1%";
    install(&lab, &format!("{enforce},{tight}"));
    operator_is(&lab, "not-checked", &[]).worded(&wording);

    serve_status(&lab).await;
    operator_is(&lab, "problem", &["operator-stopped"]).mentions(&["May not update ipamblocks"]);

    install(&lab, enforce);
    serve_leaks(&lab, Some("2026-01-01T11:59:00Z")).await;
    operator_is(&lab, "ok", &[]).worded(&wording);
    serve_leaks(&lab, Some("2026-01-01T11:20:00Z")).await;
    operator_is(&lab, "problem", &["operator-releases-fail"])
        .suggests(&["logs -n ops leader"])
        .worded(&wording);
    serve_leaks(&lab, None).await;
    operator_is(&lab, "not-checked", &[]).worded(&wording);

    install(&lab, "replicaCount=0");
    operator_is(&lab, "problem", &["operator-adrift"]).worded(&wording);
}

/// Returns the problems of a diagnosis by their kinds.
fn problems(lab: &Lab) -> BTreeMap<String, Value> {
    let args = ["doctor", "-o", "json", "--kubeconfig", &lab.kubeconfig];
    let (text, errors, _) = result(&ipamctl(&args).output().expect("runs"));
    let list: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{errors}"));
    let all = list["items"][0]["problems"].as_array().expect("a list");
    let by_kind = |problem: &Value| (cluster::text(&problem["kind"]).into(), problem.clone());
    all.iter().map(by_kind).collect()
}

/// Runs the command of the first step of a problem.
fn follow(lab: &Lab, problem: &Value) {
    let line = cluster::text(&problem["steps"][0]["command"]);
    let args = line.strip_prefix("kubectl ").expect("kubectl");
    let mut kubectl = Command::new(tool("kubectl"));
    kubectl.args(args.split(' '));
    kubectl.arg("--cache-dir").arg(lab.plane.file("kubectl"));
    let done = kubectl.output().expect("runs");
    assert!(done.status.success(), "{line}: {done:?}");
}

async fn read(lab: &Lab, path: &str) -> Value {
    let client = lab.plane.client().await;
    client.request(get(path)).await.expect("exists")
}

/// Installs an operator in enforce mode whose pod `leader` runs and holds the Lease.
async fn with_leader() -> Lab {
    add_leader(Lab::new(ApiGroup::V1).await).await
}

async fn add_leader(lab: Lab) -> Lab {
    create_namespace(&lab.plane.client().await, "ops").await;
    install(&lab, "config.mode=enforce,config.gc.leakGracePeriod=15m");
    start_pod(&lab).await;
    elect(&lab).await;
    lab
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_leader_that_renews_its_lease_does_not_count_as_stopped() {
    let wording = wording!();
    let lab = with_leader().await;
    let explain_a_leak = || lab.session(&["explain 10.48.7.10"]);
    // This is all that Kubernetes changes in the pods of a node that has fallen silent.
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    lab.patch(&format!("{LEADER}/status"), unready).await;
    operator_is(&lab, "problem", &["operator-adrift"]).worded(&wording);
    wording.add(&explain_a_leak());

    lab.patch(DEPLOYMENT, json!({"spec": {"replicas": 0}}))
        .await;
    operator_is(&lab, "problem", &["operator-adrift"]).worded(&wording);
    wording.add(&explain_a_leak());

    // The tests of the operator show that it then gives up the Lease.
    follow(&lab, &problems(&lab)["operator-adrift"]);
    assert!(read(&lab, LEADER).await["metadata"]["deletionTimestamp"].is_string());
    let vacant = json!({"spec": {"holderIdentity": null}});
    lab.patch(&format!("{LEASES}/ipam-operator"), vacant).await;
    operator_is(&lab, "problem", &["operator-stopped"]).worded(&wording);
    wording.add(&explain_a_leak());
}

/// Lets the admin port answer as that of a leader with a setting that needs a restart.
async fn serve_waiting_setting(lab: &Lab) {
    let waits = json!({"type": "ConfigNeedsRestart", "status": "True", "reason": "NotGood",
        "message": "the change to log.tenancies takes effect only after a restart"});
    let status = json!({"mode": "enforce", "leader": true, "conditions": [waits]});
    let port = kubelet::start("ops/leader", "/status", status.to_string()).await;
    use_kubelet(lab, port).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_setting_that_waits_is_named_with_the_restart() {
    let lab = with_leader().await;
    serve_waiting_setting(&lab).await;
    operator_is(&lab, "problem", &["operator-needs-restart"]).mentions(&["log.tenancies"]);

    let template = async || read(&lab, DEPLOYMENT).await["spec"]["template"].take();
    let before = template().await;
    follow(&lab, &problems(&lab)["operator-needs-restart"]);
    assert_ne!(template().await, before, "the pods are replaced");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_restart_waits_until_a_reservation_that_crashes_calico_is_corrected() {
    let mistyped = json!({"reservedCIDRs": ["10.0.0.32-10.0.0.33"]});
    let cluster = Cluster::new("v3.32.1").pool("p", "10.0.0.0/24").calico(
        "IPReservation",
        "appliances",
        mistyped,
    );
    let plane = calico::start(ApiGroup::V1, "v3.32").await;
    plane.fill(name(&dump(&cluster.0))).await;
    let lab = add_leader(Lab::over(plane).await).await;
    serve_waiting_setting(&lab).await;
    let advice = || operator_is(&lab, "problem", &["operator-needs-restart"]);
    advice()
        .never_suggests(&["rollout restart"])
        .suggests(&["edit ipreservations.crd.projectcalico.org appliances"]);

    let reservation = "/apis/crd.projectcalico.org/v1/ipreservations/appliances";
    let corrected = json!({"spec": {"reservedCIDRs": ["10.0.0.32/31"]}});
    lab.patch(reservation, corrected).await;
    advice().suggests(&["rollout restart"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_waiting_pods_of_the_operator_are_a_part_of_the_shortage() {
    let wording = wording!();
    let lab = lab(full(5)).await;
    let client = lab.plane.client().await;
    create_namespace(&client, "ops").await;
    install(&lab, "config.mode=audit");
    create_pod(&lab, "a").await;

    let found = problems(&lab);
    assert_eq!(Vec::from_iter(found.keys()), ["pool-full"]);
    assert_eq!(found["pool-full"]["examples"], json!(["ops/leader"]));
    operator_is(&lab, "problem", &[]);
    Printed(lab.session(&["doctor"]))
        .mentions(&["hostNetwork: true"])
        .suggests(&["--all-leaked"]);
    Printed(lab.session(&["status"]))
        .suggests(&["ipamctl doctor"])
        .worded(&wording);

    // With the way out, the pod needs no address, and there is another reason if it does not run.
    remove(&client, &format!("{LEADER}?gracePeriodSeconds=0")).await;
    install(&lab, "hostNetwork=true");
    create_pod(&lab, "a").await;
    let found = problems(&lab);
    assert_eq!(
        Vec::from_iter(found.keys()),
        ["operator-stopped", "pool-full"]
    );
    assert!(!found["pool-full"].to_string().contains("ops/leader"));
}
