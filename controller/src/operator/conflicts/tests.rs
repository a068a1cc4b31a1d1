//! What the confirmation of conflicts reads from a cluster, and what it concludes.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{StatusCode, Uri};
use ipam_accounting::facts::{Lookup, NodeFacts};
use ipam_objects::{ApiGroup, Update};
use serde_json::{Value, json};

use super::*;
use crate::operator::tests::{Loop, QUIET};
use crate::testing::Server;

/// An operator whose API server has no blocks, and the pods that a function returns for a name.
struct Run {
    test: Loop,
    _server: Server,
    paths: Arc<Mutex<Vec<String>>>,
}

/// Returns a running pod. Its name ends with the last number of its address.
fn running(name: &str) -> Value {
    let number = name.rsplit('-').next().expect("a number");
    json!({"kind": "Pod",
        "metadata": {"namespace": "ns", "name": name, "uid": name, "resourceVersion": "1"},
        "spec": {"nodeName": "a"},
        "status": {"phase": "Running", "podIP": format!("10.0.0.{number}"),
            "containerStatuses": [{"state": {"running": {}}}]}})
}

/// Returns a pod. If its name starts with `u0`, its status is left over from before a reboot.
fn rebooted(name: &str) -> Value {
    let mut pod = running(name);
    if name.starts_with("u0") {
        pod["metadata"]["annotations"] = json!({"cni.projectcalico.org/podIPs": "10.0.0.99/32"});
        pod["status"]["containerStatuses"] = json!([{"state": {"waiting": {}}}]);
        pod["status"]["conditions"] =
            json!([{"type": "PodReadyToStartContainers", "status": "False"}]);
    }
    pod
}

/// Returns a cluster in which `users` pods report each of `count` addresses from 10.0.0.10 on.
fn conflicts(count: usize, users: usize) -> String {
    let mut script = format!("{QUIET}\n");
    for number in 10..10 + count {
        for user in 0..users {
            let _ = writeln!(script, "pod ns/u{user}-{number} on a ips 10.0.0.{number}");
        }
    }
    script
}

impl Run {
    async fn new(script: &str, pod: fn(&str) -> Option<Value>) -> Self {
        let paths = Arc::<Mutex<Vec<String>>>::default();
        let requested = paths.clone();
        let answer = move |uri: Uri| {
            let path = uri.path().replace("%2D", "-");
            requested.lock().unwrap().push(path.clone());
            let missing = json!({"kind": "Status", "reason": "NotFound", "code": 404,
                "details": {"name": "x"}});
            let response = match path.split_once("/pods/").map(|(_, name)| pod(name)) {
                Some(Some(pod)) => (StatusCode::OK, pod.to_string()),
                Some(None) => (StatusCode::FORBIDDEN, String::new()),
                None => (StatusCode::NOT_FOUND, missing.to_string()),
            };
            std::future::ready(response)
        };
        let server = Server::start(Router::new().fallback(answer)).await;
        let mut test = Loop::new(script, |_| {});
        test.feed.cluster = Some(KubeStore::new(server.connection().await, ApiGroup::V1));
        let mut run = Self {
            test,
            _server: server,
            paths,
        };
        assert_eq!(run.after(0).await, [""; 0], "nothing has settled");
        run
    }

    /// Reviews the conflicts after some seconds, and returns the paths that were requested.
    async fn after(&mut self, seconds: i64) -> Vec<String> {
        self.test.later(TimeDelta::seconds(seconds));
        let Loop {
            operator,
            feed,
            context,
            ..
        } = &mut self.test;
        operator.watch_conflicts(feed, context);
        if let Some(thread) = operator.conflicts.thread.take() {
            operator.conflicts_read(thread.await, context);
        }
        std::mem::take(&mut self.paths.lock().unwrap())
    }

    fn delete(&mut self, pod: &str) {
        let gone = Update::Pod("ns".into(), pod.into(), Lookup::Absent);
        self.test.operator.view.apply(&gone);
    }

    fn found(&self) -> Vec<String> {
        let findings = self.test.operator.index_repair.findings();
        findings
            .map(|f| format!("{} {}", f.kind.name(), f.object.name))
            .collect()
    }
}

fn has_list(paths: &[String]) -> bool {
    let is_by_name = |path: &String| {
        ["/pods/", "/nodes/", "/ipamblocks/"]
            .iter()
            .any(|kind| path.contains(kind))
    };
    !paths.iter().all(is_by_name)
}

#[tokio::test]
async fn a_cluster_without_a_conflict_causes_no_request() {
    let elsewhere = "pod ns/x on a ips 192.168.0.5\npod ns/y on a ips 192.168.0.5";
    let mut run = Run::new(&format!("{QUIET}\n{elsewhere}"), |_| None).await;
    assert_eq!(run.after(3600).await, [""; 0]);
    assert!(run.test.operator.view.conflicts.is_checked());
}

#[tokio::test]
async fn reads_back_off_and_a_conflict_ends_without_one() {
    let mut run = Run::new(&conflicts(1, 2), |name| Some(running(name))).await;
    let mut reads = Vec::new();
    for step in 1..=32 {
        if !run.after(7).await.is_empty() {
            reads.push(step * 7);
        }
    }
    assert_eq!(reads.len(), 4, "{reads:?}");
    assert_eq!(reads[0], 21);
    assert!(reads[3] >= 168, "{reads:?}");
    assert_eq!(run.found(), ["used-twice 10.0.0.10"]);

    run.delete("u0-10");
    run.delete("u1-10");
    assert_eq!(run.after(3).await, [""; 0]);
    assert_eq!(run.found(), [""; 0]);
}

#[tokio::test]
async fn many_conflicts_are_confirmed_in_batches_without_a_list() {
    let mut run = Run::new(&conflicts(40, 2), |name| Some(running(name))).await;
    for (seconds, count) in [(21, 16), (3, 32), (3, 40)] {
        let paths = run.after(seconds).await;
        assert!(!has_list(&paths), "{paths:?}");
        assert_eq!(run.found().len(), count);
    }
}

#[tokio::test]
async fn an_address_of_many_pods_is_confirmed_without_a_list() {
    let mut run = Run::new(&conflicts(1, 50), |name| Some(running(name))).await;
    let paths = run.after(21).await;
    assert!(!has_list(&paths), "{paths:?}");
    let findings = run.test.operator.index_repair.findings();
    assert_eq!(findings.map(|f| f.pods.len()).collect::<Vec<_>>(), [50]);
}

#[tokio::test]
async fn the_stale_status_of_a_pod_after_a_reboot_is_no_conflict() {
    let mut run = Run::new(&conflicts(1, 2), |name| Some(rebooted(name))).await;
    assert!(!run.after(21).await.is_empty());
    assert_eq!(run.found(), [""; 0]);
}

#[tokio::test]
async fn the_address_of_a_node_that_a_pod_uses_is_a_conflict() {
    let mut run = Run::new(&conflicts(1, 1), |name| Some(running(name))).await;
    let mut node = NodeFacts::default();
    node.host.addresses.push("10.0.0.10".parse().unwrap());
    let update = Update::Node("b".into(), Lookup::Seen(node));
    run.test.operator.view.apply(&update);
    run.after(3).await;
    run.after(21).await;
    assert_eq!(run.found(), ["node-address-used 10.0.0.10"]);
}

#[tokio::test]
async fn a_failed_read_is_reported_and_repeated_and_gives_no_all_clear() {
    let log = crate::testing::Log::default();
    let _installed = log.install();
    let mut run = Run::new(&conflicts(1, 2), |_| None).await;
    assert!(!run.after(21).await.is_empty());
    assert_eq!(log.lines("cannot confirm address conflicts").len(), 1);
    assert!(!run.after(21).await.is_empty());
    assert!(!run.test.operator.view.conflicts.is_checked());
    assert!(run.test.shows_failed_read());

    let permitted = Run::new(QUIET, |name| Some(running(name))).await;
    run.test
        .feed
        .cluster
        .clone_from(&permitted.test.feed.cluster);
    run.after(31).await;
    assert_eq!(run.found(), ["used-twice 10.0.0.10"]);
    assert!(!run.test.shows_failed_read());
}

#[tokio::test]
async fn a_conflict_outlasts_the_owner_only_for_a_pod_that_really_uses_the_address() {
    for (stranger, expected) in [("u0-10", &[][..]), ("u1-10", &["used-twice 10.0.0.10"])] {
        let script = format!(
            "{QUIET}\nblock 10.0.0.8/30 a .2=h:ns/job-10@a\n\
             pod ns/job-10 on a ips 10.0.0.10\npod ns/{stranger} on a ips 10.0.0.10"
        );
        let mut run = Run::new(&script, |name| Some(rebooted(name))).await;
        assert!(!run.after(21).await.is_empty());
        assert_eq!(run.found(), expected);
        run.delete("job-10");
        assert!(!run.after(21).await.is_empty());
        assert_eq!(run.found(), expected);
    }
}
