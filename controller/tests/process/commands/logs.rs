//! Runs each `kubectl logs` of the runbooks, the alerts and the chart's notes while one replica is
//! broken. kubectl and the API server are real, and the test answers in place of the kubelets.

use std::collections::BTreeSet;
use std::path::Path;

use axum::Router;
use axum::http::{StatusCode, Uri};
use ipam_monitoring::rules::ALERTS;
use ipam_objects::ApiGroup;
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::http::tls::Certificate;
use ipam_tests::control_plane::{ControlPlane, create, free_ports, remove, replace};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::{JoinSet, block_in_place};

use super::incidents::{RUNBOOKS, blocks_below, output};
use super::{INSTALL, Shell, inline_commands, repo};

const PODS: &str = "/api/v1/namespaces/ipam-operator/pods";
const LEADER: &str = "leader";
/// Last line of the container that crashed.
const PANIC: &str = "thread 'main' panicked";
/// Part of each line of the leader's log.
const FROM_LEADER: &str = "written by the leader";
/// kubectl asks the pods in a random order, which usually starts with the first name.
const RUNS: usize = 3;

/// State of the replica beside the leader. Each name sorts before that of the leader.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Broken {
    Creating,
    Crashing,
    DeadNode,
}

impl Broken {
    fn pod(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// Returns the leader's log. Without `--tail=-1`, kubectl returns only its last ten lines.
fn leader_log() -> Vec<String> {
    let wanted = [
        "released address",
        "action refused",
        "action failed",
        "audit failed",
        "audit decision contradicted",
        "leader election step failed",
    ];
    let messages = wanted.into_iter().chain(["other"; 10]);
    messages
        .map(|message| format!("{message}, {FROM_LEADER}\n"))
        .collect()
}

/// Answers a request for a log as a kubelet does.
fn container_log(uri: &Uri) -> (StatusCode, String) {
    let query = uri.query().unwrap_or_default();
    let is_previous = query.contains("previous=true");
    let pod = uri.path().split('/').nth(3).unwrap_or_default();
    if pod == Broken::Crashing.pod() {
        return (StatusCode::OK, format!("{PANIC}\n"));
    }
    if pod != LEADER || is_previous {
        return (StatusCode::BAD_REQUEST, "no such container".into());
    }
    let lines = leader_log();
    let tail = query
        .split('&')
        .find_map(|pair| pair.strip_prefix("tailLines=")?.parse().ok());
    let skipped = tail.map_or(0, |tail| lines.len().saturating_sub(tail));
    (StatusCode::OK, lines[skipped..].concat())
}

/// Starts a kubelet, and returns its port on loopback.
async fn start_kubelet(directory: &Path, tasks: &mut JoinSet<()>) -> u16 {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let files = (directory.join("cert.pem"), directory.join("key.pem"));
    std::fs::write(&files.0, pair.cert.pem()).expect("written");
    std::fs::write(&files.1, pair.signing_key.serialize_pem()).expect("written");
    let (tls, _) = Certificate::new(files).followed().expect("valid");
    let app = Router::new().fallback(|uri: Uri| async move { container_log(&uri) });
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let limits = PortLimits::default();
    tasks.spawn(async move { match serve(listener, app, Some(tls), limits).await {} });
    port
}

async fn create_node(plane: &ControlPlane, name: &str, kubelet_port: u16) {
    let client = plane.client().await;
    let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name } });
    let mut node = create(&client, "/api/v1/nodes", &node).await;
    node["status"] = json!({
        "addresses": [{ "type": "InternalIP", "address": "127.0.0.1" }],
        "daemonEndpoints": { "kubeletEndpoint": { "Port": kubelet_port } },
    });
    replace(&client, &format!("/api/v1/nodes/{name}/status"), &node).await;
}

/// Creates a pod of the chart's Deployment. Only the leader is ready.
async fn create_replica(plane: &ControlPlane, name: &str, node: &str) {
    let client = plane.client().await;
    let labels = json!({
        "app.kubernetes.io/name": "ipam-operator",
        "app.kubernetes.io/instance": "ipam-operator",
    });
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": name, "labels": labels },
        "spec": { "nodeName": node, "containers": [{ "name": "ipam-operator", "image": "x" }] },
    });
    let mut pod = create(&client, PODS, &pod).await;
    let ready = if name == LEADER { "True" } else { "False" };
    pod["status"] = json!({
        "phase": "Running",
        "conditions": [{ "type": "Ready", "status": ready }],
    });
    replace(&client, &format!("{PODS}/{name}/status"), &pod).await;
}

/// Returns the commands that read logs, in the blocks and in the prose of a text.
fn log_commands(text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| line.trim_start_matches([' ', '$']));
    let lines = lines.filter(|line| line.starts_with("kubectl "));
    let commands = lines.map(str::to_owned).chain(inline_commands(text));
    commands
        .filter(|command| command.contains(" logs "))
        .collect()
}

/// Returns what a command prints or saves, whatever its exit status.
fn printed_or_saved(shell: &Shell, command: &str) -> String {
    let script = format!("rm -f operator.log\n{command} || true\ncat operator.log || true");
    output(shell, &script)
}

/// Returns the commands that miss the log for which they are written.
fn failing(shell: &Shell, commands: &BTreeSet<String>, broken: Broken) -> Vec<String> {
    let mut failing = Vec::new();
    for command in commands {
        let wanted = if !command.contains("--previous") {
            FROM_LEADER
        } else if broken == Broken::Crashing {
            PANIC
        } else {
            continue;
        };
        if !(0..RUNS).all(|_| printed_or_saved(shell, command).contains(wanted)) {
            failing.push(format!("{broken:?}: {command}"));
        }
    }
    failing
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn log_commands_work_while_a_replica_is_broken() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let shell = Shell::new(&plane);
    let notes = block_in_place(|| output(&shell, INSTALL));
    let runbooks = std::fs::read_to_string(repo(RUNBOOKS)).expect("found");
    let alerts = ALERTS.iter().map(|alert| alert.description);
    let texts = alerts.chain([notes.as_str(), runbooks.as_str()]);
    let commands: BTreeSet<String> = texts.flat_map(log_commands).collect();
    assert!(commands.len() > 5, "{commands:#?}");

    let mut tasks = JoinSet::new();
    let port = start_kubelet(shell.folder.path(), &mut tasks).await;
    create_node(&plane, "alive", port).await;
    create_node(&plane, "dead", free_ports()[0]).await;
    create_replica(&plane, LEADER, "alive").await;
    let mut failed = Vec::new();
    for (broken, node) in [
        (Broken::Creating, "alive"),
        (Broken::DeadNode, "dead"),
        (Broken::Crashing, "alive"),
    ] {
        create_replica(&plane, &broken.pod(), node).await;
        failed.extend(block_in_place(|| failing(&shell, &commands, broken)));
        let path = format!("{PODS}/{}?gracePeriodSeconds=0", broken.pod());
        remove(&plane.client().await, &path).await;
    }
    assert_eq!(failed, [""; 0]);

    // Someone who pastes the steps again after the pods are gone must not lose the saved log.
    let save = log_commands(&blocks_below(RUNBOOKS, "After a wrong release")[0]).join("\n");
    block_in_place(|| output(&shell, &format!("rm -f operator.log\n{save}")));
    let path = format!("{PODS}/{LEADER}?gracePeriodSeconds=0");
    remove(&plane.client().await, &path).await;
    let saved = block_in_place(|| output(&shell, &format!("{save}\ncat operator.log")));
    assert!(saved.contains("released address"), "{saved}");
}
