//! `release --all-leaked`, and the Events of every release.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use http::StatusCode;
use ipam::MonotonicClock;
use ipam_tests::control_plane::{create, get, remove};
use ipam_tests::crash::has_crashed;
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::support::cluster::text;
use crate::support::fixtures::{of_pod, of_tunnel, two_pools};
use crate::support::lab::{Lab, lab};
use crate::support::proxy::{Server, hold, serve, while_held};
use crate::support::shell::{ipamctl, name, result, run, session, words};
use crate::support::simulated::refuses;

const ALL: &str = "release --all-leaked --yes --second-read-after 0s";
const BLOCKS: &str = "/apis/crd.projectcalico.org/v1/ipamblocks";

/// A cluster with the leaks 10.1.0.0 to 10.1.0.3 on node `a`, and 10.2.0.8 on node `b`. A pod runs
/// on 10.2.0.0.
fn leaky() -> Cluster {
    let of_a = ["w", "x", "y", "z"].map(|pod| of_pod(pod, "a"));
    two_pools()
        .node("b")
        .block("10.1.0.0/29", "a", &of_a)
        .block("10.2.0.8/29", "b", &[of_pod("v", "b")])
}

async fn allocated(lab: &Lab) -> Vec<String> {
    let all = lab.allocated().await;
    all.iter().map(ToString::to_string).collect()
}

/// Returns the events of `ipamctl` as `object: text`.
async fn events(lab: &Lab) -> Vec<String> {
    let path = "/api/v1/events?fieldSelector=reason%3DReleasedByUser";
    let client = lab.plane.client().await;
    let list: Value = client.request(get(path)).await.expect("listed");
    let describe = |event: &Value| {
        let about = &event["involvedObject"];
        assert!(about["uid"].is_string() || about["kind"] != "Node");
        format!("{}: {}", text(&about["name"]), text(&event["message"]))
    };
    let items = list["items"].as_array().expect("a list");
    items.iter().map(describe).collect()
}

/// Releases all leaks, and runs `meanwhile` between the two reads.
async fn with_change(lab: &Lab, meanwhile: impl Future<Output = ()>) -> String {
    let release = |kubeconfig: &str| session(&[ALL], &["--kubeconfig", kubeconfig], None);
    words(&while_held(lab, hold(BLOCKS, 1), release, meanwhile).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn filters_select_the_leaks_and_each_release_leaves_an_event() {
    let lab = lab(leaky()).await;
    for (options, want) in [
        ("--all-leaked --dry-run", "5 would be released"),
        ("--all-leaked", "Add --yes to confirm"),
        ("--all-leaked --yes --node typo", "node typo was not found"),
        ("--all-leaked -n default", "no leaked address"),
        ("--all-leaked --kind vm-gone", "no leaked address"),
    ] {
        let (text, gone) = lab.released(&[&format!("release {options}")]).await;
        assert!(gone.is_empty() && text.contains(want), "{text}");
    }
    let (text, gone) = lab.released(&[&format!("{ALL} --pool new")]).await;
    assert_eq!(gone, ["10.2.0.8"], "{text}");
    let (text, gone) = lab.released(&["release --yes 10.1.0.0"]).await;
    assert_eq!(gone, ["10.1.0.0"], "{text}");
    let (text, gone) = lab.released(&[&format!("{ALL} --node a"), ALL]).await;
    assert_eq!(gone, ["10.1.0.1", "10.1.0.2", "10.1.0.3"], "{text}");
    assert_eq!(text.matches("[exit status 0]").count(), 2, "{text}");
    assert_eq!(allocated(&lab).await, ["10.2.0.0"]);
    assert_eq!(
        events(&lab).await,
        [
            "a: alice released 1 address with ipamctl: 10.1.0.0 (ns/w)",
            "a: alice released 3 addresses with ipamctl: 10.1.0.1 (ns/x), 10.1.0.2 (ns/y), \
             10.1.0.3 (ns/z)",
            "b: alice released 1 address with ipamctl: 10.2.0.8 (ns/v)",
        ]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn only_an_allocation_that_both_reads_call_leaked_is_released() {
    let lab = lab(leaky()).await;
    let client = lab.plane.client().await;
    let pods = "/api/v1/namespaces/ns/pods";
    let changes = async {
        // A pod of another name reports 10.1.0.0, which only a list of all pods shows.
        let pod = json!({"metadata": {"name": "other"},
            "spec": {"nodeName": "b", "containers": [{"name": "c", "image": "i"}]}});
        create(&client, pods, &pod).await;
        let status = json!({"status": {"phase": "Running", "podIP": "10.1.0.0"}});
        lab.patch(&format!("{pods}/other/status"), status).await;
        // 10.1.0.1 is allocated again, to a pod of the same name that is gone, too.
        let again = json!({"spec": {"sequenceNumberForAllocation": {"1": 77}}});
        lab.patch(&format!("{BLOCKS}/10-1-0-0-29"), again).await;
        // 10.2.0.0 leaks only now.
        remove(&client, &format!("{pods}/p-10.2.0.0?gracePeriodSeconds=0")).await;
    };
    let text = with_change(&lab, changes).await;
    let kept = ["10.1.0.0", "10.1.0.1", "10.2.0.0"];
    assert_eq!(allocated(&lab).await, kept, "{text}");
    assert!(
        text.contains("ns/x the address was allocated again"),
        "{text}"
    );
    assert!(text.contains("Released: 3. Kept: 2."), "{text}");
    assert!(text.contains("[exit status 0]"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn nothing_of_a_mass_departure_is_released_unless_it_is_named() {
    let cluster = two_pools()
        .node("b")
        .block("10.1.0.0/29", "a", &[of_pod("w", "a")])
        .block("10.1.0.8/29", "b", &[of_pod("x", "b")])
        .block("10.1.0.16/29", "c", &[of_pod("y", "c"), of_tunnel("c")])
        .block("10.1.0.24/29", "d", &[of_pod("z", "d")]);
    let lab = lab(cluster).await;
    let half = lab.session(&["release --all-leaked --dry-run"]);
    assert!(half.contains("5 would be released"), "{half}");

    let client = lab.plane.client().await;
    let text = with_change(&lab, remove(&client, "/api/v1/nodes/b")).await;
    let departed = ["10.1.0.8", "10.1.0.16", "10.1.0.17", "10.1.0.24"];
    let kept = [&departed[..], &["10.2.0.0"]].concat();
    assert_eq!(allocated(&lab).await, kept, "{text}");
    assert!(text.contains("one of 3 that are missing"), "{text}");

    let (text, gone) = lab.released(&[ALL]).await;
    assert!(
        gone.is_empty() && text.contains("[exit status 2]"),
        "{text}"
    );
    let advised = text.split('`').nth(1).expect(&text);
    let listing = lab.session(&[advised.trim_start_matches("ipamctl ")]);
    let names = listing.lines().filter(|line| line.starts_with("ip/"));
    let release = format!("release --yes {}", Vec::from_iter(names).join(" "));
    let (text, gone) = lab.released(&[&release]).await;
    assert_eq!(gone, departed, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_wait_is_shown_and_kept() {
    let lab = lab(leaky()).await;
    let args = [
        "release",
        "--all-leaked",
        "--yes",
        "--kubeconfig",
        &lab.kubeconfig,
    ];
    let mut program = ipamctl(&args).stderr(Stdio::piped()).spawn().expect("runs");
    let notes = BufReader::new(program.stderr.take().expect("piped"));
    let seconds = notes.lines().map_while(Result::ok).find_map(|line| {
        assert!(!has_crashed(None, &line), "{line}");
        let (seconds, _) = line.strip_prefix("note: waiting ")?.split_once(' ')?;
        seconds.parse::<u32>().ok()
    });
    program.kill().expect("still waits");
    program.wait().expect("ends");
    assert!(matches!(seconds, Some(100..=120)), "{seconds:?}");
    assert_eq!(allocated(&lab).await.len(), 6);

    let clock = MonotonicClock::start();
    let shorter = ipamctl(&args)
        .env("IPAMCTL_SECOND_READ_AFTER", "5s")
        .output();
    let (out, err, _) = result(&shorter.expect("runs"));
    assert!(clock.elapsed() >= Duration::from_secs(5), "{err}");
    assert!(err.contains("from two minutes to 5 s"), "{err}");
    assert_eq!(allocated(&lab).await, ["10.2.0.0"], "{out}{err}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_refused_event_is_one_note() {
    let lab = lab(leaky()).await;
    let server = Server::of(&lab).await;
    let without_events = async move |request: Request| {
        if !request.uri().path().ends_with("/events") {
            return server.forward(request).await;
        }
        let status = json!({"kind": "Status", "code": 403, "reason": "Forbidden",
            "message": "events are forbidden"});
        (StatusCode::FORBIDDEN, status.to_string()).into_response()
    };
    let mut tasks = JoinSet::new();
    let kubeconfig = serve(Router::new().fallback(without_events), &mut tasks).await;
    let text = session(&[ALL], &["--kubeconfig", name(&kubeconfig)], None);
    assert_eq!(allocated(&lab).await, ["10.2.0.0"], "{text}");
    let notes = text
        .lines()
        .filter(|line| line.contains("could not record"));
    assert!(
        matches!(Vec::from_iter(notes)[..], [note] if note.contains("events are forbidden")),
        "{text}"
    );
    assert!(text.contains("[exit status 0]"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn addresses_that_cannot_be_judged_are_no_clean_result() {
    let lab = lab(leaky()).await;
    let only_pod = "/api/v1/namespaces/ns/pods/p-10.2.0.0?gracePeriodSeconds=0";
    remove(&lab.plane.client().await, only_pod).await;
    for (options, addresses) in [
        ("--yes", "6 addresses"),
        ("--dry-run", "6 addresses"),
        ("--yes --node b -o json", "1 address"),
    ] {
        let (text, gone) = lab
            .released(&[&format!("release --all-leaked {options}")])
            .await;
        let want = format!("Not evaluated: {addresses} with an uncertain owner.");
        assert!(gone.is_empty() && text.contains(&want), "{text}");
        assert!(text.contains("[exit status 2]"), "{text}");
    }
}

#[test]
fn a_filter_is_never_ignored() {
    refuses(
        None,
        &[
            ("release 10.0.0.1 --node a", "cannot be used with"),
            ("release --from-report r -n ns", "cannot be used with"),
            ("release 10.0.0.1 --all-leaked", "cannot be used with"),
            ("release --all-leaked --unowned", "cannot be used with"),
            ("release --empty-blocks --node a", "cannot be used with"),
            ("release --empty-blocks --all-leaked", "cannot be used with"),
            ("release --empty-blocks 10.0.0.1", "cannot be used with"),
            ("release --pool p", "--all-leaked"),
        ],
    );
}

#[test]
fn release_without_an_address_points_to_the_option() {
    for args in [
        &["release"][..],
        &["release", "--all"],
        &["release", "--yes"],
    ] {
        let (_, err, code) = run(args);
        assert!(code == Some(1) && err.contains("--all-leaked"), "{err}");
    }
}
