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

use crate::support::fixtures::of_pod;
use crate::support::lab::{Lab, lab};
use crate::support::proxy::{Server, serve};
use crate::support::shell::{folder, name, run, words};
use crate::support::wording::wording;

/// Part of the paths by which the pods of the hidden namespace are read.
const ONLY_SYS: &str = "/namespaces/sys/pods/";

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
    run_behind_proxy(lab, refused, line).await.0
}

/// Does the same, and also returns the exit status.
async fn run_behind_proxy(lab: &Lab, refused: &'static str, line: String) -> (String, Option<i32>) {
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
    let (out, notes, status) = spawn_blocking(program).await.expect("ends");
    (out + &notes, status)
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
    for refused in [ONLY_SYS, "/pods/"] {
        let checked =
            behind_proxy(&lab, refused, format!("check --limit 1 --report {report}")).await;
        wording.add(&checked);
        assert!(unused_in(&report).is_empty());
        wording.add(&behind_proxy(&lab, refused, format!("collect {dump}")).await);
        run(&["check", "--from", &dump, "--report", &report]);
        assert!(unused_in(&report).is_empty());
    }
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn nothing_is_released_while_a_namespace_is_hidden() {
    let lab = lab(cluster().block("10.0.9.0/29", "gone", &[])).await;
    let (_folder, path) = folder();
    let report = path.join("report.json").display().to_string();
    lab.session(&[&format!("check --report {report}")]);
    let before = lab.allocated().await;
    for form in [
        "10.0.0.7",
        "10.0.0.7 --force",
        "10.0.0.7 --unowned",
        "--all-leaked --second-read-after 0s",
        "--empty-blocks",
        &format!("--from-report {report} --force"),
    ] {
        let (_, status) = run_behind_proxy(&lab, ONLY_SYS, format!("release --yes {form}")).await;
        assert_eq!(status, Some(1), "{form}");
        assert_eq!(lab.allocated().await, before, "{form}");
    }
    let (said, gone) = lab
        .released(&["release --yes --all-leaked --second-read-after 0s"])
        .await;
    assert_eq!(gone, ["10.0.0.7"], "{said}");
}

/// The pool is full, and a pod waits for an address.
#[tokio::test]
#[ignore = "needs tests/tools"]
async fn no_command_suggests_a_release_while_a_namespace_is_hidden() {
    let hidden = json!({"namespace": "sys", "pod": "dns", "node": "a"});
    let cluster = Cluster::new("v3.32.1")
        .core("Namespace", "sys")
        .node("a")
        .pool("p", "10.0.0.0/29")
        .leaking("10.0.0.0/29", "a", 1)
        .waiting("web", "a")
        .pool("spare", "10.2.0.0/24")
        .disabled()
        .pool("old", "10.1.0.0/28")
        .disabled()
        .block("10.1.0.0/29", "a", &[hidden, of_pod("gone", "a")])
        .pod("dns", "a", "10.1.0.0")
        .with(json!({"metadata": {"namespace": "sys"}}))
        .block("10.1.0.8/29", "deleted", &[]);
    let lab = lab(cluster.complete()).await;
    let compare = async |command: &str| {
        let complete = words(&lab.session(&[command]));
        assert!(complete.contains("ipamctl release"), "{complete}");
        let filtered = words(&behind_proxy(&lab, ONLY_SYS, command.into()).await);
        assert!(!filtered.contains("ipamctl release"), "{filtered}");
    };
    for command in [
        "doctor -o wide",
        "check",
        "room",
        "explain 10.0.0.7",
        "explain node/deleted",
    ] {
        compare(command).await;
    }
    // A drain suggests a release only once the other pools have free addresses.
    let spare = "/apis/crd.projectcalico.org/v1/ippools/spare";
    lab.patch(spare, json!({"spec": {"disabled": false}})).await;
    compare("drain old").await;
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
