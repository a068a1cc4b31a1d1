//! A mock on loopback that serves the objects of a cluster.

use axum::Router;
use http::StatusCode;
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::drain::drained;
use crate::support::cluster::text;
use crate::support::shell::{folder, run};

/// Returns the response of a server that has these objects.
pub fn response(cluster: &Cluster, path: &str) -> (StatusCode, String) {
    if path.starts_with("/apis/projectcalico.org") || path.contains("apiextensions") {
        let status = json!({"kind": "Status", "code": 404, "reason": "NotFound"});
        return (StatusCode::NOT_FOUND, status.to_string());
    }
    let is_listed = |object: &&Value| {
        let plural = format!("/{}s", text(&object["kind"]).to_lowercase());
        path.ends_with(&plural.replace("affinitys", "affinities"))
    };
    let mut items = Vec::from_iter(cluster.0.iter().filter(is_listed).cloned());
    for item in &mut items {
        item["metadata"]["resourceVersion"] = "1".into();
        item["metadata"]["uid"] = "1".into();
    }
    let list = json!({"metadata": {"resourceVersion": "1"}, "items": items});
    (StatusCode::OK, list.to_string())
}

/// Runs the program against a mock, and returns its output, its notes and its exit status.
pub async fn run_against(app: Router, args: &'static [&str]) -> (String, String, Option<i32>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let server = format!("http://{}", listener.local_addr().expect("bound"));
    let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": { "server": server }}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "users": [{"name": "u", "user": {}}]});
    let (_dir, path) = folder();
    let file = path.join("kubeconfig").display().to_string();
    std::fs::write(&file, config.to_string()).expect("written");
    let program = move || {
        let group = "--api-group=crd.projectcalico.org/v1";
        run(&[args, &[group, "--kubeconfig", &file]].concat())
    };
    tokio::select! {
        never = serve(listener, app, None, PortLimits::default()) => match never {},
        done = tokio::task::spawn_blocking(program) => done.expect("ends"),
    }
}

/// A cluster in which no pod waits for an address.
pub fn quiet() -> Cluster {
    let mut cluster = drained();
    cluster.0.retain(|o| o["metadata"]["name"] != "elsewhere");
    cluster
}
