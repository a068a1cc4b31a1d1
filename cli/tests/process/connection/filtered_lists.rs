//! A proxy removes pods from lists, and refuses to show them by name.

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use http::StatusCode;
use http::header::{ACCEPT, CONTENT_TYPE};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};
use tokio::task::{JoinSet, spawn_blocking};

use crate::support::lab::{Lab, lab};
use crate::support::printed::Printed;
use crate::support::proxy::{Server, serve};
use crate::support::shell::{folder, name, run};
use crate::support::wording::wording;

/// Namespace `ns` has the leak 10.0.0.7, and `sys` has more running pods than are read by name.
fn cluster() -> Cluster {
    let hidden = (1..=5).fold(Cluster::default(), |all, n| {
        all.used(&format!("10.0.{n}.0/29"), "a", 8)
    });
    let hidden = json!(hidden.0).to_string().replace(r#""ns""#, r#""sys""#);
    let mut cluster = Cluster::new("v3.32.1")
        .core("Namespace", "sys")
        .node("a")
        .pool("p", "10.0.0.0/16")
        .leaking("10.0.0.0/29", "a", 1);
    cluster
        .0
        .extend(serde_json::from_str::<Vec<Value>>(&hidden).expect("JSON"));
    cluster.complete()
}

/// Runs a command behind a proxy that hides `sys`, and refuses paths with this part.
async fn behind_proxy(lab: &Lab, refused: &'static str, line: String) -> String {
    let server = Server::of(lab).await;
    let answer = async move |mut request: Request| {
        if request.uri().path().contains(refused) {
            return StatusCode::FORBIDDEN.into_response();
        }
        if request.uri().path() != "/api/v1/pods" {
            return server.forward(request).await;
        }
        request.headers_mut().remove(ACCEPT);
        let body = to_bytes(server.forward(request).await.into_body(), usize::MAX).await;
        let mut list: Value = serde_json::from_slice(&body.expect("a body")).expect("JSON");
        list["items"]
            .as_array_mut()
            .expect("a list")
            .retain(|pod| pod["metadata"]["namespace"] != "sys");
        ([(CONTENT_TYPE, "application/json")], list.to_string()).into_response()
    };
    let mut tasks = JoinSet::new();
    let kubeconfig = serve(Router::new().fallback(answer), &mut tasks).await;
    let program = move || {
        run(&Vec::from_iter(
            line.split(' ').chain(["--kubeconfig", name(&kubeconfig)]),
        ))
    };
    let (out, notes, _) = spawn_blocking(program).await.expect("ends");
    out + &notes
}

/// Removes a report, and returns the addresses that calicoctl would release from it.
fn unused_in(report: &str) -> Vec<String> {
    let text = std::fs::read_to_string(report).expect("written");
    std::fs::remove_file(report).expect("removed");
    let report: Value = serde_json::from_str(&text).expect("JSON");
    let all = report["allocations"].as_object().expect("a map").iter();
    all.filter(|(_, entries)| entries[0]["inUse"] != true)
        .map(|(ip, _)| ip.clone())
        .collect()
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_pod_that_may_not_be_read_is_not_gone() {
    let wording = wording!();
    let lab = lab(cluster()).await;
    let (_folder, path) = folder();
    let [report, dump] =
        ["report.json", "dump.yaml"].map(|file| path.join(file).display().to_string());
    behind_proxy(&lab, "nothing", format!("check --report {report}")).await;
    assert!(unused_in(&report).contains(&"10.0.0.7".into()));
    let only_sys = "/namespaces/sys/pods/";
    for refused in [only_sys, "/pods/"] {
        let checked =
            behind_proxy(&lab, refused, format!("check --limit 1 --report {report}")).await;
        wording.add(&checked);
        assert!(unused_in(&report).is_empty());
        wording.add(&behind_proxy(&lab, refused, format!("collect {dump}")).await);
        run(&["check", "--from", &dump, "--report", &report]);
        assert!(unused_in(&report).is_empty());
    }
    let planned = behind_proxy(&lab, only_sys, "release --all-leaked --dry-run".into()).await;
    Printed(planned)
        .mentions(&["10.0.0.7"])
        .omits(&["10.0.1.0"]);
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_refusal_counts_although_another_pod_of_the_namespace_is_gone() {
    let owners =
        ["app-gone", "dns"].map(|pod| json!({"namespace": "sys", "pod": pod, "node": "a"}));
    let cluster = Cluster::new("v3.32.1")
        .core("Namespace", "sys")
        .node("a")
        .pool("p", "10.0.0.0/16")
        .leaking("10.0.0.0/29", "a", 1)
        .block("10.0.1.0/29", "a", &owners)
        .pod("dns", "a", "10.0.1.1")
        .with(json!({"metadata": {"namespace": "sys"}}));
    let lab = lab(cluster.complete()).await;
    let (_folder, path) = folder();
    let report = path.join("report.json").display().to_string();
    behind_proxy(&lab, "/pods/dns", format!("check --report {report}")).await;
    assert_eq!(unused_in(&report), ["10.0.0.7"]);
}
