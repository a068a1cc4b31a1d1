//! Objects whose `managedFields` are nested beyond the limit of the JSON parser, which the API server
//! accepts from any editor of a namespace.

use ipam_tests::lab::cluster::{Cluster, annotated};
use ipam_tests::lab::objects::merge;
use serde_json::{Value, json};

use crate::support::fixtures::of_pod;
use crate::support::lab::{Lab, lab};
use crate::support::printed::Printed;
use crate::support::shell::{folder, run};

const LEVELS: usize = 150;
const CORE: &str = "/api/v1/namespaces/ns";
const APPS: &str = "/apis/apps/v1/namespaces/ns";
const BLOCKS: &str = "/apis/crd.projectcalico.org/v1/ipamblocks";

/// Returns metadata with a placeholder that [`send`] replaces by the nested fields.
fn nested(version: &str) -> Value {
    let entry = json!({"manager": "tenant", "operation": "Update", "apiVersion": version,
        "fieldsType": "FieldsV1", "fieldsV1": "NESTED"});
    json!({"metadata": {"managedFields": [entry]}})
}

/// Sends an object, and checks that the server has kept all of its nested fields.
async fn send(lab: &Lab, request: http::request::Builder, object: &Value) {
    let fields = r#"{"f:a":"#.repeat(LEVELS) + "{}" + &"}".repeat(LEVELS);
    let body = object.to_string().replace(r#""NESTED""#, &fields);
    let count = body.matches(&fields).count();
    let request = request.body(body.into_bytes()).expect("a request");
    let client = lab.plane.client().await;
    let stored = client.request_text(request).await.expect("accepted");
    assert_eq!(stored.matches(&fields).count(), count, "{stored}");
}

async fn create(lab: &Lab, path: &str, version: &str, name: &str, mut object: Value) {
    merge(&mut object, nested(version));
    object["metadata"]["name"] = name.into();
    let request = http::Request::post(path).header("content-type", "application/json");
    send(lab, request, &object).await;
}

/// Returns a cluster in which 10.0.0.1 is leaked, and a load balancer has 10.2.0.0.
async fn lab_with_leak() -> Lab {
    let of_service = json!({"namespace": "ns", "service": "front", "type": "LoadBalancer"});
    let cluster = Cluster::new("v3.32.1")
        .node("a")
        .pool("pods", "10.0.0.0/24")
        .pod("runs", "a", "10.0.0.0")
        .block(
            "10.0.0.0/29",
            "a",
            &[of_pod("runs", "a"), of_pod("gone", "a")],
        )
        .pool("old", "10.1.0.0/24")
        .disabled()
        .pool("services", "10.2.0.0/24")
        .spec(json!({"allowedUses": ["LoadBalancer"]}))
        .block("10.2.0.0/29", "a", &[of_service]);
    lab(cluster.complete()).await
}

async fn add_tenant(lab: &Lab) {
    let service = json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
    create(lab, &format!("{CORE}/services"), "v1", "front", service).await;

    let pod = json!({"spec": {"nodeName": "a", "containers": [{"name": "c", "image": "i"}]}});
    create(lab, &format!("{CORE}/pods"), "v1", "waits", pod.clone()).await;

    let event = json!({"reason": "FailedCreatePodSandBox", "message": "sandbox-error",
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "waits"}});
    create(lab, &format!("{CORE}/events"), "v1", "waits", event).await;

    let labels = json!({"app": "a"});
    let mut template = pod;
    merge(&mut template, nested("v1"));
    merge(&mut template, annotated("ipv4pools", r#"["old"]"#));
    template["metadata"]["labels"] = labels.clone();
    let mut workload = json!({"spec": {"selector": {"matchLabels": labels}, "template": template}});
    let path = format!("{APPS}/deployments");
    create(lab, &path, "apps/v1", "web", workload.clone()).await;

    let mut claim = json!({"metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    merge(&mut claim, nested("v1"));
    workload["spec"]["volumeClaimTemplates"] = json!([claim]);
    let path = format!("{APPS}/statefulsets");
    create(lab, &path, "apps/v1", "db", workload).await;
}

/// Runs a command, which must not fail.
#[track_caller]
fn answer(args: &[&str]) -> Printed {
    let (out, notes, status) = run(args);
    assert!(matches!(status, Some(0 | 2)), "{args:?}: {out}{notes}");
    Printed(out)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn nested_managed_fields_of_a_tenant_stop_no_command() {
    let lab = lab_with_leak().await;
    add_tenant(&lab).await;
    let live = |args: &[&str]| answer(&[args, &["--kubeconfig", &lab.kubeconfig]].concat());
    live(&["doctor"]).omits(&["not checked"]);
    live(&["check"]).mentions(&["10.0.0.1"]);
    live(&["stuck", "-o", "json"]).mentions(&["waits", "sandbox-error"]);
    live(&["explain", "pod/ns/waits"]).mentions(&["waits"]);
    live(&["explain", "10.2.0.0"]).mentions(&["front"]);
    let workloads = ["deployment/web", "statefulset/db"];
    live(&["drain", "old"]).mentions(&workloads);

    let (_dir, directory) = folder();
    let dump = directory.join("dump.yaml").display().to_string();
    live(&["collect", &dump]);
    answer(&["drain", "old", "--from", &dump]).mentions(&workloads);

    let (text, released) = lab.released(&["release 10.0.0.1 --yes"]).await;
    assert_eq!(released, ["10.0.0.1"], "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn block_with_nested_managed_fields_is_never_written() {
    let lab = lab_with_leak().await;
    let path = format!("{BLOCKS}/10-0-0-0-29");
    let patch = http::Request::patch(&path).header("content-type", "application/merge-patch+json");
    send(&lab, patch, &nested("crd.projectcalico.org/v1")).await;
    let client = lab.plane.client().await;
    let stored = async || {
        let request = http::Request::get(&path).body(Vec::new());
        let text = client.request_text(request.expect("a request")).await;
        text.expect("exists")
    };
    let before = stored().await;

    let text = lab.session(&["release 10.0.0.1 --yes"]);
    assert!(text.contains("recursion limit"), "{text}");
    assert_eq!(stored().await, before, "{text}");
}
