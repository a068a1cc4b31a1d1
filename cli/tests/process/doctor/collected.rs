//! A dump of `collect` gets the diagnosis of its cluster.
//!
//! The server is a mock whose clock is a day behind, so each dump is a day old when it is read.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};

use axum::Router;
use chrono::{SubsecRound as _, TimeDelta};
use http::header::DATE;
use http::{StatusCode, Uri};
use ipam::{Clock as _, SystemClock};
use ipam_accounting::Time;
use ipam_objects::text::to_rfc3339;
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::text;
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::roomy;
use crate::support::sandbox_errors::{NO_DATASTORE, POOL_FULL, of_calico};
use crate::support::served::{response, run_against};
use crate::support::shell::{name, run};
use crate::support::wording::wording;

const COLLECT: &[&str] = &["collect", "-"];
const PSEUDONYMIZE: &[&str] = &["collect", "-", "--pseudonymize"];
const DOCTOR: &[&str] = &["doctor", "-o", "json"];
const FAILED: &str = "FailedCreatePodSandBox";
const TIME: &str = "ipam-operator/collected-at";
const EVENTS: &str = "ipam-operator/events";
/// A pod of [`roomy`] that has an address.
const RUNNING: &str = "p-10.0.0.0";

static YESTERDAY: LazyLock<Time> =
    LazyLock::new(|| SystemClock.now().trunc_subsecs(0) - TimeDelta::days(1));

/// Returns a time by the clock of the server.
fn minutes_ago(minutes: i64) -> String {
    to_rfc3339(*YESTERDAY - TimeDelta::minutes(minutes))
}

fn waiting_for(minutes: i64) -> Cluster {
    let created = json!({"metadata": {"creationTimestamp": minutes_ago(minutes)}});
    roomy().waiting("w", "a").with(created)
}

fn stopping() -> Cluster {
    let deleted = json!({"metadata": {"deletionTimestamp": minutes_ago(30)}});
    roomy().change("Pod", deleted)
}

/// Adds an Event that has repeated for half an hour.
fn repeating(cluster: Cluster, pod: &str, reason: &str, message: &str) -> Cluster {
    cluster.core("Event", reason).with(json!({
        "metadata": {"namespace": "ns"}, "source": {"host": "secret"},
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": pod},
        "reason": reason, "message": message, "count": 40,
        "firstTimestamp": minutes_ago(30), "lastTimestamp": minutes_ago(0)}))
}

fn stalled() -> Cluster {
    repeating(waiting_for(60), "w", "SandboxChanged", "")
}

#[derive(Clone)]
struct Server {
    cluster: Cluster,
    refuses_events: bool,
    event_lists: Arc<AtomicUsize>,
}

impl Server {
    fn new(cluster: &Cluster) -> Self {
        Self {
            cluster: cluster.complete(),
            refuses_events: false,
            event_lists: Arc::default(),
        }
    }

    fn answer(&self, path: &str) -> (StatusCode, String) {
        if path == "/api/v1/events" {
            self.event_lists.fetch_add(1, Relaxed);
            if self.refuses_events {
                let status = json!({"kind": "Status", "message": "events is forbidden"});
                return (StatusCode::FORBIDDEN, status.to_string());
            }
        }
        response(&self.cluster, path)
    }

    async fn run(&self, args: &'static [&str]) -> (String, String, Option<i32>) {
        let server = self.clone();
        let app = Router::new().fallback(move |uri: Uri| async move {
            let (status, body) = server.answer(uri.path());
            (status, [(DATE, YESTERDAY.to_rfc2822())], body)
        });
        run_against(app, args).await
    }

    /// Returns the dump and the notes.
    async fn collect(&self, args: &'static [&str]) -> (Value, String) {
        let (dump, notes, status) = self.run(args).await;
        assert_eq!(status, Some(0), "{notes}");
        (serde_json::from_str(&dump).expect("JSON"), notes)
    }
}

fn read(dump: &Value, args: &[&str]) -> (String, String, Option<i32>) {
    let file = ipam_tests::dumps::file(&dump.to_string());
    run(&[args, &["--from", name(&file)]].concat())
}

fn diagnosed((output, notes, status): (String, String, Option<i32>)) -> Diagnosed {
    let list: Value = serde_json::from_str(&output).unwrap_or_else(|_| panic!("{notes}"));
    Diagnosed {
        item: list["items"][0].clone(),
        status: status.expect("not killed"),
    }
}

/// Asserts the problems of a cluster and of its dump, and returns the dump.
async fn assert_problems(cluster: Cluster, kinds: &[&str]) -> Value {
    let server = Server::new(&cluster);
    let live = diagnosed(server.run(DOCTOR).await);
    live.needs(kinds);
    let (dump, _) = server.collect(COLLECT).await;
    let with_notes: Vec<_> = live.problems().iter().map(|p| text(&p["kind"])).collect();
    diagnosed(read(&dump, DOCTOR))
        .needs(kinds)
        .reports(&with_notes);
    dump
}

#[tokio::test]
async fn waiting_pods_keep_their_verdict() {
    assert_problems(stalled(), &["sandbox-fails"]).await;
    let failing = repeating(waiting_for(60), "w", FAILED, &of_calico(NO_DATASTORE));
    assert_problems(failing, &["sandbox-fails"]).await;
    let ended = json!({"lastTimestamp": minutes_ago(20)});
    assert_problems(stalled().with(ended.clone()), &[]).await;
    let series = json!({"count": 1, "series": {"count": 9, "lastObservedTime": minutes_ago(1)}});
    assert_problems(stalled().with(ended).with(series), &["sandbox-fails"]).await;
    assert_problems(repeating(waiting_for(60), "w", "FailedMount", ""), &[]).await;
    assert_problems(waiting_for(0), &[]).await;
}

#[tokio::test]
async fn stopping_pods_keep_their_verdict() {
    let killing = |error: &str| repeating(stopping(), RUNNING, "FailedKillPod", error);
    assert_problems(killing(&of_calico("EOF")), &["sandbox-not-removed"]).await;
    assert_problems(killing("failed to kill container"), &[]).await;
}

#[tokio::test]
async fn a_cooldown_does_not_end_in_a_dump() {
    let block = json!({"attributes": [{"releasedAt": minutes_ago(1)}],
        "allocations": vec![0; 8], "unallocated": []});
    let cluster = Cluster::new("v3.33.0")
        .change("IPAMConfig", json!({"spec": {"ipCooldownSeconds": 600}}))
        .pool("p", "10.0.0.0/28")
        .node("a")
        .used("10.0.0.0/29", "a", 8)
        .block("10.0.0.8/29", "a", &[])
        .spec(block)
        .waiting("w", "a");
    let cooling = assert_problems(cluster, &[]).await;
    diagnosed(read(&cooling, DOCTOR)).reports(&["pool-full"]);
}

#[tokio::test]
async fn hooks_other_pods_and_the_configuration_of_multus_are_not_saved() {
    let error = of_calico(POOL_FULL);
    for message in [
        format!("{error}\n': StdinData: {{\"token\":\"secret\"}}"),
        format!("{error}: StdinData: {{\"token\":\"secret\"}}"),
        format!("'&{{Path: StdinData:[115 101 99]}} ERRORED: {error}': StdinData: secret"),
        format!("{error} StdinData:[115 101 99"),
    ] {
        let cluster = repeating(stopping().waiting("w", "a"), "w", FAILED, &message);
        let cluster = repeating(cluster, RUNNING, "FailedPreStopHook", "login -p secret");
        let cluster = repeating(cluster, "p-10.0.0.1", FAILED, "secret");
        let dump = assert_problems(cluster, &["ipam-error-despite-room"]).await;
        assert_eq!(dump["metadata"]["annotations"][EVENTS], "1");
        for private in ["secret", "115 101"] {
            assert!(!dump.to_string().contains(private), "{dump}");
        }
    }
}

#[tokio::test]
async fn events_are_listed_once_and_only_if_needed() {
    for (cluster, args, lists, count) in [
        (roomy(), COLLECT, 0, None),
        (stopping(), COLLECT, 1, Some("0")),
        (stalled(), COLLECT, 1, Some("1")),
        (stalled(), PSEUDONYMIZE, 0, None),
    ] {
        let server = Server::new(&cluster);
        let (dump, _) = server.collect(args).await;
        assert_eq!(server.event_lists.load(Relaxed), lists);
        assert_eq!(dump["metadata"]["annotations"][EVENTS].as_str(), count);
    }
}

#[tokio::test]
async fn missing_events_are_mentioned_and_clear_no_pod() {
    let wording = wording!();
    for args in [COLLECT, PSEUDONYMIZE] {
        for (cluster, kinds) in [
            (stalled(), &["waits-unexplained"][..]),
            (stopping(), &[]),
            (roomy(), &[]),
        ] {
            let server = Server {
                refuses_events: true,
                ..Server::new(&cluster)
            };
            let (dump, of_collect) = server.collect(args).await;
            let (output, of_doctor, status) = read(&dump, DOCTOR);
            let notes: Vec<_> = of_collect
                .lines()
                .chain(of_doctor.lines())
                .filter(|line| line.contains("Events"))
                .collect();
            wording.add(&notes.join("\n"));
            diagnosed((output, of_doctor, status)).needs(kinds);
        }
    }
}

#[tokio::test]
async fn removed_events_count_as_not_read() {
    let (mut dump, _) = Server::new(&stalled()).collect(COLLECT).await;
    let items = dump["items"].as_array_mut().expect("a list");
    items.retain(|object| object["kind"] != "Event");
    diagnosed(read(&dump, DOCTOR)).needs(&["waits-unexplained"]);
    for command in ["show", "room", "check"] {
        let (_, notes, _) = read(&dump, &[command]);
        assert_eq!(notes, "", "{command}");
    }
}

#[tokio::test]
async fn the_time_of_the_dump_is_shown_and_now_overrides_it() {
    let (dump, _) = Server::new(&stalled()).collect(COLLECT).await;
    let time = dump["metadata"]["annotations"][TIME]
        .as_str()
        .expect("a time");
    for command in [&["doctor"][..], &["stuck"], &["explain", "pod/ns/w"]] {
        let (output, notes, _) = read(&dump, command);
        assert!(output.contains("SandboxChanged"), "{output}");
        assert!(notes.contains(time), "{notes}");
    }
    let later = to_rfc3339(*YESTERDAY + TimeDelta::hours(1));
    diagnosed(read(&dump, &[DOCTOR, &["--now", &later]].concat())).needs(&[]);
}

#[tokio::test]
async fn an_invalid_annotation_is_an_error() {
    let (original, _) = Server::new(&roomy()).collect(COLLECT).await;
    for key in [TIME, EVENTS] {
        let mut dump = original.clone();
        dump["metadata"]["annotations"][key] = "-1".into();
        let (_, error, status) = read(&dump, DOCTOR);
        assert_eq!(status, Some(1));
        assert!(error.contains(key), "{error}");
    }
}

#[tokio::test]
async fn a_saved_copy_keeps_the_verdict() {
    for (cluster, kinds) in [(stalled(), &["sandbox-fails"][..]), (waiting_for(60), &[])] {
        let (dump, _) = Server::new(&cluster).collect(COLLECT).await;
        let original = ipam_tests::dumps::file(&dump.to_string());
        let loaded = ipam_dump::load(&[original.path().into()], &[], &mut drop, &mut drop);
        let copy = ipam_tests::dumps::file("");
        ipam_dump::save(&loaded.expect("a dump"), copy.path()).expect("saved");
        diagnosed(run(&[DOCTOR, &["--from", name(&copy)]].concat())).needs(kinds);
    }
}
