//! Measures how the operator recovers from faults, on a cluster with a few pods.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use data_encoding::BASE64;
use futures::future::join_all;
use http::Method;
use ipam::MonotonicClock;
use ipam_objects::ApiGroup;
use serde_json::{Value, json};
use tokio::task::block_in_place;
use tokio::time::interval;

use super::{Disruption, Reaction, Stage};
use crate::cluster::checker::Limits;
use crate::cluster::faults::PluginFault;
use crate::cluster::operators::{NAME, NAMESPACE};
use crate::cluster::{TICK, TestCluster};
use crate::large::probe::ask;
use crate::{repo, say, speed};

const LIMITS: Limits = Limits {
    reclaim: Duration::from_secs(600),
    recovery: Duration::from_secs(600),
    assign: Duration::from_secs(150),
};
const VALUES: [&str; 12] = [
    "--set",
    "replicaCount=1",
    "--set",
    "config.mode=enforce",
    "--set",
    "config.gc.leakGracePeriod=1s",
    "--set",
    "config.brake.maxShare=1",
    "--set",
    "config.leaderElection.leaseDuration=5s",
    "--set",
    "config.leaderElection.grace=1s",
];
/// Time within which the operator must react to a fault, unless the fault lasts longer.
const REACTION: Duration = Duration::from_secs(60);
const NODE: &str = "node";
const PODS: &str = "pods";

/// Starts a cluster with a node and a replica of the operator. `program` is its binary.
pub async fn start(group: ApiGroup, program: &Path) -> TestCluster {
    let cluster = TestCluster::without_controllers(group, program, LIMITS).await;
    cluster.add_pool("v4", "10.0.0.0/16@26", "").await;
    cluster.add_pool("v6", "fd00:10::/112@122", "").await;
    cluster.add_node(NODE, "a", "").await;
    let library = cluster.plane.read().await.file("clock.so");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library)
        .arg(repo("tests/src/cluster/disruptions/clock.c"))
        .status()
        .expect("cc runs");
    assert!(built.success());
    cluster.operators().preload(&library);
    cluster.install(&VALUES, true).await;

    let deployment = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{NAME}");
    let mut pod = cluster.read(&deployment).await["spec"]["template"].take();
    pod["metadata"]["name"] = format!("{NAME}-0").into();
    run_pod(&cluster, NAMESPACE, pod).await;
    let namespace = json!({ "metadata": { "name": PODS } });
    let path = "/api/v1/namespaces";
    cluster.send(Method::POST, path, namespace).await;
    // The network plugin is not called at the end of these pods.
    let leaks = format!("{PODS}/leak");
    cluster.agents().inject(PluginFault::DelLost, 100, &leaks);
    cluster
}

/// Creates a pod and waits until it runs.
async fn run_pod(cluster: &TestCluster, namespace: &str, mut pod: Value) {
    let pods = format!("/api/v1/namespaces/{namespace}/pods");
    let name = pod["metadata"]["name"].as_str().expect("a name").to_owned();
    pod["spec"]["nodeName"] = NODE.into();
    cluster.send(Method::POST, &pods, pod).await;
    let path = format!("{pods}/{name}");
    let runs =
        async || cluster.get(&path).await.unwrap_or_default()["status"]["phase"] == "Running";
    cluster
        .until(&format!("{namespace}/{name} runs"), runs)
        .await;
}

async fn run_pods(cluster: &TestCluster, names: &[String]) {
    let pod = |name| {
        json!({ "metadata": { "name": name }, "spec": { "containers": [{ "name": "x",
            "image": "x" }], "automountServiceAccountToken": false } })
    };
    let run = |name| run_pod(cluster, PODS, pod(name));
    join_all(names.iter().map(run)).await;
}

/// Deletes a pod in etcd, whose address is then leaked. This needs no API server. Returns whether
/// etcd has responded.
async fn leak(stage: &Stage<'_>, pod: &str) -> bool {
    let key = BASE64.encode(format!("/registry/pods/{PODS}/{pod}").as_bytes());
    let range = json!({ "key": key }).to_string().into_bytes();
    let request = http::Request::post("/v3/kv/deleterange").body(range);
    let done = stage.etcd.request_text(request.expect("a request")).await;
    let deleted = done.is_ok_and(|text| text.contains("\"deleted\""));
    if deleted {
        // Until then, the cluster would appear to have no leaks.
        let seen = async || stage.cluster.checker().leaks(&format!("{PODS}/{pod}")) != (0, 0);
        stage.cluster.until("the checker sees the leak", seen).await;
    }
    deleted
}

/// Returns whether a replica leads, is ready, and no address is leaked.
fn is_right(cluster: &TestCluster) -> bool {
    let (open, _) = cluster.checker().leaks("");
    open == 0
        && block_in_place(|| {
            let operators = cluster.operators();
            let ready = |(port, _)| matches!(ask(port, "/readyz"), Ok((200, _)));
            operators.active_page().is_some() && operators.leader().is_some_and(ready)
        })
}

/// Lets a fault last for `seconds`, and longer until the operator has shown the expected reactions.
/// Meanwhile, the operator must respond to its liveness probe.
async fn last(
    cluster: &TestCluster,
    name: &str,
    seconds: u64,
    mut missing: Vec<(Reaction, usize)>,
) {
    let (clock, mut ticks) = (MonotonicClock::start(), interval(TICK));
    let planned = Duration::from_secs(seconds);
    while clock.elapsed() < planned || !missing.is_empty() {
        missing.retain(|(reaction, before)| count(cluster, *reaction) <= *before);
        let in_time = clock.elapsed() < planned.max(speed::limit(REACTION)) || missing.is_empty();
        assert!(in_time, "{name}: no {missing:?}");
        ticks.tick().await;
        for (_, port) in cluster.operators().replicas() {
            let (code, text) = block_in_place(|| ask(port, "/healthz")).expect("a response");
            assert_eq!(code, 200, "{text}");
        }
    }
}

/// Returns how often the operator shows a reaction.
fn count(cluster: &TestCluster, reaction: Reaction) -> usize {
    match reaction {
        Reaction::Logs(text) | Reaction::LogsLater(text) => {
            cluster.operators().lines_with(text).len()
        }
        Reaction::Exports(text) => {
            let replicas = cluster.operators().replicas();
            let page = |(_, port)| block_in_place(|| ask(port, "/metrics")).ok();
            let pages = replicas.into_iter().filter_map(page);
            pages.map(|(_, page)| page.matches(text).count()).sum()
        }
        Reaction::Reclaims => usize::from(cluster.checker().leaks("").0 == 0),
        // This reaction is checked at the end of the fault.
        Reaction::Keeps => 1,
    }
}

/// Returns the expected reactions to a fault that is about to begin, each with the count that the
/// operator must exceed.
fn expected(cluster: &TestCluster, fault: &Disruption, seconds: u64) -> Vec<(Reaction, usize)> {
    let with_count = |&reaction| match reaction {
        Reaction::LogsLater(_) if seconds < fault.lasts.1 => None,
        Reaction::Logs(_) | Reaction::LogsLater(_) => Some((reaction, count(cluster, reaction))),
        _ => Some((reaction, 0)),
    };
    fault.reactions.iter().filter_map(with_count).collect()
}

/// Injects a fault while addresses leak before, during and after it. Returns the number of seconds
/// until everything was right again, and the highest number of requests within a second.
async fn inject(
    stage: &mut Stage<'_>,
    number: usize,
    fault: &Disruption,
    seconds: u64,
) -> (f64, u32) {
    let cluster = stage.cluster;
    let names = ["kept", "leak-before", "leak-during", "leak-after"];
    let [kept, before, during, after] = names.map(|name| format!("{name}-{number}"));
    run_pods(
        cluster,
        &[kept, before.clone(), during.clone(), after.clone()],
    )
    .await;
    cluster.proxy().peak_rate();
    let reactions = expected(cluster, fault, seconds);
    assert!(leak(stage, &before).await);
    for step in fault.start {
        stage.perform(*step).await;
    }
    let leaked = leak(stage, &during).await;
    last(cluster, fault.name, seconds, reactions).await;
    if fault.reactions.contains(&Reaction::Keeps) {
        let leaks = cluster.checker().leaks(&format!("{PODS}/{during}"));
        assert_eq!(leaks, (2, 0), "{}: kept and released addresses", fault.name);
    }
    for step in fault.end {
        stage.perform(*step).await;
    }
    let clock = MonotonicClock::start();
    assert!(leak(stage, &after).await && (leaked || leak(stage, &during).await));
    let right = async || is_right(cluster);
    cluster.until(fault.name, right).await;
    cluster.checker().restore(false);
    (clock.elapsed().as_secs_f64(), cluster.proxy().peak_rate())
}

/// Injects faults one after the other, and prints a table of the measurements. `complete` selects
/// how long they last.
///
/// # Panics
/// An address in use was released or assigned again, or the operator has not recovered within the
/// limits.
pub async fn run(cluster: &TestCluster, faults: &[&Disruption], complete: bool) {
    let mut stage = Stage::new(cluster, true).await;
    let mut wrong = Vec::new();
    cluster
        .until("the operator works", async || is_right(cluster))
        .await;
    for (number, fault) in faults.iter().enumerate() {
        let lasts = if complete {
            fault.lasts.1
        } else {
            fault.lasts.0
        };
        let (seconds, requests) = inject(&mut stage, number, fault, lasts).await;
        let line = format!(
            "| {} | at least {lasts} s | {seconds:.1} s | {requests} |",
            fault.name
        );
        say(&line);
        let limit = speed::limit(Duration::from_secs(fault.recovery));
        if seconds > limit.as_secs_f64() || requests > fault.requests {
            wrong.push(line);
        }
    }
    wrong.extend(cluster.checker().errors());
    assert!(wrong.is_empty(), "{wrong:#?}");
}
