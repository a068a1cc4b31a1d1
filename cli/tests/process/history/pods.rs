//! `history` reads the logs of the operator's pods, through a real API server.

use std::path::Path;

use axum::Router;
use axum::http::{StatusCode, Uri};
use chrono::TimeDelta;
use ipam::{Clock as _, SystemClock, Time};
use ipam_objects::ApiGroup;
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::http::tls::Certificate;
use ipam_tests::control_plane::{ControlPlane, create, create_namespace, replace};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::{JoinSet, block_in_place};

use super::{answer, ended, line, log, marker};
use crate::support::shell::run;

/// Returns what a kubelet has of the logs. The beginning of the current one is rotated away, and it
/// gets another marker only after it was read once.
fn container_log(uri: &Uri, start: Time) -> (StatusCode, String) {
    let ago = |minutes| start - TimeDelta::minutes(minutes);
    let query = uri.query().unwrap_or_default();
    let text = match uri.path() {
        "/containerLogs/ipam/operator-0/ipam-operator" if query.contains("previous=true") => {
            let old = ended("10.0.0.1", "shop/old", ago(60), ago(50));
            log(1, [marker(ago(55)), old, marker(ago(45))])
        }
        "/containerLogs/ipam/operator-0/ipam-operator" if query.contains("sinceSeconds=") => {
            line(2, 102, marker(SystemClock.now()))
        }
        "/containerLogs/ipam/operator-0/ipam-operator" => {
            line(2, 100, marker(ago(20))) + &line(2, 101, marker(start))
        }
        _ => return (StatusCode::INTERNAL_SERVER_ERROR, "no such log".into()),
    };
    (StatusCode::OK, text)
}

/// Starts a kubelet, and returns its port on loopback.
async fn kubelet(folder: &Path, start: Time, tasks: &mut JoinSet<()>) -> u16 {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let files = (folder.join("cert.pem"), folder.join("key.pem"));
    std::fs::write(&files.0, pair.cert.pem()).expect("written");
    std::fs::write(&files.1, pair.signing_key.serialize_pem()).expect("written");
    let (tls, _) = Certificate::new(files).followed().expect("valid");
    let app = Router::new().fallback(move |uri: Uri| async move { container_log(&uri, start) });
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let limits = PortLimits::default();
    tasks.spawn(async move { match serve(listener, app, Some(tls), limits).await {} });
    port
}

async fn create_operator(plane: &ControlPlane, namespace: &str, name: &str) {
    let client = &plane.client().await;
    let labels = json!({"app.kubernetes.io/name": "ipam-operator"});
    let containers = ["sidecar", "ipam-operator"].map(|name| json!({"name": name, "image": "x"}));
    let pod = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": labels},
        "spec": {"nodeName": "n1", "containers": containers}});
    let pods = format!("/api/v1/namespaces/{namespace}/pods");
    let mut pod = create(client, &pods, &pod).await;
    pod["status"]["containerStatuses"] = json!([{"name": "ipam-operator", "image": "x",
        "imageID": "x", "ready": true, "restartCount": 1, "state": {"running": {}}}]);
    replace(client, &format!("{pods}/{name}/status"), &pod).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn current_and_previous_logs_are_read_and_the_next_marker_is_awaited() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let client = plane.client().await;
    let version = plane.group.api_version();
    let pool = json!({"apiVersion": version, "kind": "IPPool",
        "metadata": {"name": "default"}, "spec": {"cidr": "10.0.0.0/24"}});
    create(&client, &format!("/apis/{version}/ippools"), &pool).await;
    let (folder, mut tasks) = (tempfile::tempdir().expect("a folder"), JoinSet::new());
    let start = SystemClock.now();
    let port = kubelet(folder.path(), start, &mut tasks).await;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}});
    let mut node = create(&client, "/api/v1/nodes", &node).await;
    node["status"] = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
    replace(&client, "/api/v1/nodes/n1/status", &node).await;
    create_namespace(&client, "ipam").await;
    create_operator(&plane, "ipam", "operator-0").await;
    create_operator(&plane, "ipam", "operator-1").await;

    let kubeconfig = plane.file("kubeconfig").display().to_string();
    let ask = |minutes_ago: i64, further: &[&str]| {
        let time = (start - TimeDelta::minutes(minutes_ago)).to_rfc3339();
        let question = ["history", "10.0.0.1", "--at", &time, "-o", "json"];
        block_in_place(|| run(&[&question, further, &["--kubeconfig", &kubeconfig]].concat()))
    };
    let (stdout, notes, code) = ask(10, &[]);
    assert_eq!(
        (answer(&stdout).0.as_str(), code),
        ("nobody", Some(0)),
        "{stdout}{notes}"
    );
    for note in [
        "note: the log of ipam/operator-1 cannot be read",
        "note: read the logs of ipam/operator-0\n",
        "note: waiting up to",
    ] {
        assert!(notes.contains(note), "{notes}");
    }
    let (stdout, _, code) = ask(30, &[]);
    let (word, reason) = answer(&stdout);
    assert_eq!((word.as_str(), code), ("unknown", Some(2)));
    assert!(reason.contains("due to log rotation"), "{reason}");

    create_namespace(&client, "tenant").await;
    create_operator(&plane, "tenant", "imitation").await;
    let (_, error, code) = ask(55, &[]);
    assert!(
        code == Some(1) && error.contains("(ipam, tenant)"),
        "{error}"
    );
    let (stdout, ..) = ask(55, &["--operator-namespace", "ipam"]);
    assert_eq!(answer(&stdout).0, "owner shop/old");
}
