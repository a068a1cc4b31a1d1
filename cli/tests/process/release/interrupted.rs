//! `release` after a signal: it finishes the blocks that it has written, and begins no other.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};

use axum::extract::Request;
use http::Method;
use ipam::model::HandleKind;
use ipam::{Freshness, Table};
use ipam_tests::control_plane::get;
use ipam_tests::crash::assert_no_crash;
use ipam_tests::lab::cluster::Cluster;
use serde_json::Value;
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::support::cluster::text;
use crate::support::fixtures::of_pod;
use crate::support::lab::{Lab, lab};
use crate::support::proxy::{Treatment, while_held_unless_ended};
use crate::support::shell::ipamctl;

const CALICO: &str = "/apis/crd.projectcalico.org/v1";
const ALL_LEAKED: [&str; 2] = ["--all-leaked", "--second-read-after=0s"];
/// More blocks than the library writes at once.
const BLOCKS: usize = 24;

/// Runs `release`, and sends it signals while the first request of a kind is held.
async fn interrupted(
    lab: &Lab,
    options: &'static [&'static str],
    (method, resource): (Method, &'static str),
    signals: &[i32],
) -> Output {
    let is_first = AtomicBool::new(true);
    let treat = move |request: &Request| {
        let is_wanted = request.method() == method && request.uri().path().contains(resource);
        if is_wanted && is_first.swap(false, SeqCst) {
            Treatment::Hold
        } else {
            Treatment::Forward
        }
    };
    let pid = Arc::new(AtomicU32::new(0));
    let started = pid.clone();
    let program = move |kubeconfig: &str| {
        let mut command = ipamctl(&["release", "--yes", "-o", "json", "--kubeconfig", kubeconfig]);
        command
            .args(options)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let child = command.spawn().expect("runs");
        started.store(child.id(), SeqCst);
        child.wait_with_output().expect("ends")
    };
    let send = async {
        for signal in signals {
            let kill = format!("kill -{signal} {}", pid.load(SeqCst));
            let status = Command::new("sh").args(["-c", &kill]).status();
            assert!(status.expect("runs").success());
        }
    };
    let (output, was_resumed) = while_held_unless_ended(lab, treat, program, send).await;
    let has_ended_at_once = output.status.signal().is_some() && output.stdout.is_empty();
    assert!(was_resumed || has_ended_at_once, "{output:?}");
    assert_no_crash(&output);
    output
}

async fn list(lab: &Lab, path: &str) -> Vec<Value> {
    let list: Value = lab
        .plane
        .client()
        .await
        .request(get(path))
        .await
        .expect("listed");
    list["items"].as_array().expect("a list").clone()
}

/// Returns the names of the objects that the Events of `ipamctl` list.
async fn recorded(lab: &Lab) -> Vec<String> {
    let events = list(lab, "/api/v1/events?fieldSelector=reason%3DReleasedByUser").await;
    let mut names: Vec<String> = events
        .iter()
        .filter_map(|event| text(&event["message"]).split_once("ipamctl: "))
        .flat_map(|(_, names)| names.split(", "))
        .filter_map(|entry| Some(entry.split(' ').next()?.to_owned()))
        .collect();
    names.sort();
    names
}

/// Returns the names of the objects that have a result.
fn reported(output: &Output, result: &str) -> Vec<String> {
    let list: Value = serde_json::from_slice(&output.stdout).expect("results");
    let items = list["items"].as_array().expect("a list");
    items
        .iter()
        .filter(|item| item["result"] == result)
        .filter_map(|item| Some(text(&item["object"]).split_once('/')?.1.to_owned()))
        .collect()
}

/// Returns a cluster with a leak in each of many blocks, and a pod on 10.1.1.0.
fn leaky() -> Cluster {
    let mut cluster = Cluster::new("v3.32.0").pool("p", "10.1.0.0/23").node("a");
    for block in 0..BLOCKS {
        let cidr = format!("10.1.0.{}/29", 8 * block);
        cluster = cluster.block(&cidr, "a", &[of_pod("gone", "a")]);
    }
    cluster.used("10.1.1.0/29", "a", 1).complete()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_signal_leaves_a_record_and_no_orphan_handle() {
    let lab = lab(leaky()).await;
    let first_block = (Method::PUT, "ipamblocks/10-1-0-0-29");
    let output = interrupted(&lab, &ALL_LEAKED, first_block, &[SIGINT]).await;
    assert_eq!(output.status.signal(), Some(SIGINT), "{output:?}");

    let released = reported(&output, "released");
    let mut kept = reported(&output, "failed");
    assert_eq!(released.len() + kept.len(), BLOCKS);
    assert!(released.contains(&"10.1.0.0".into()), "{released:?}");
    // The library begins the 17th block only when the first is written.
    let unwritten = (16..BLOCKS).map(|block| format!("10.1.0.{}", 8 * block));
    assert!(
        unwritten.into_iter().all(|ip| kept.contains(&ip)),
        "{kept:?}"
    );
    assert_eq!(recorded(&lab).await, released);

    kept.push("10.1.1.0".into());
    let mut allocated: Vec<_> = lab
        .allocated()
        .await
        .iter()
        .map(ToString::to_string)
        .collect();
    allocated.sort();
    assert_eq!(allocated, kept);
    let handles = Table::<HandleKind>::list(&lab.store, &(), Freshness::Latest).await;
    assert_eq!(handles.expect("listed").rows.len(), kept.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_signal_before_the_first_write_and_a_second_signal_end_the_release_at_once() {
    let lab = lab(leaky()).await;
    let last_read = (Method::GET, "ipamblocks/10-1-0-");
    let output = interrupted(&lab, &["10.1.0.0"], last_read, &[SIGTERM]).await;
    assert_eq!(
        (output.status.signal(), output.stdout.len()),
        (Some(SIGTERM), 0)
    );
    assert_eq!(lab.allocated().await.len(), BLOCKS + 1);

    let write = (Method::PUT, "ipamblocks");
    let output = interrupted(&lab, &["10.1.0.0"], write, &[SIGINT, SIGTERM]).await;
    assert!(output.status.signal().is_some(), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_signal_stops_the_release_of_empty_blocks_after_the_current_one() {
    let cluster = Cluster::new("v3.32.0")
        .pool("p", "10.1.0.0/24")
        .node("a")
        .used("10.1.0.64/29", "a", 1)
        .block("10.1.0.0/29", "gone", &[])
        .block("10.1.0.16/29", "gone", &[])
        .block("10.1.0.24/29", "gone", &[]);
    let lab = lab(cluster).await;
    let cidrs = async |resource: &str| -> Vec<String> {
        let objects = list(&lab, &format!("{CALICO}/{resource}")).await;
        let mut cidrs: Vec<String> = objects
            .iter()
            .map(|o| text(&o["spec"]["cidr"]).into())
            .collect();
        cidrs.sort();
        cidrs
    };
    let deletion = (Method::DELETE, "ipamblocks");
    let output = interrupted(&lab, &["--empty-blocks"], deletion, &[SIGTERM]).await;
    assert_eq!(output.status.signal(), Some(SIGTERM), "{output:?}");
    assert_eq!(reported(&output, "released"), ["10-1-0-0-29"]);
    assert_eq!(recorded(&lab).await, ["10-1-0-0-29"]);
    let left = ["10.1.0.16/29", "10.1.0.24/29", "10.1.0.64/29"];
    assert_eq!(cidrs("ipamblocks").await, left);
    assert_eq!(cidrs("blockaffinities").await, left);

    // The mark on an affinity precedes the write of its block, and the next run takes it up.
    let mark = (Method::PUT, "blockaffinities");
    let output = interrupted(&lab, &["--empty-blocks"], mark, &[SIGINT]).await;
    assert_eq!(
        reported(&output, "failed"),
        ["10-1-0-16-29", "10-1-0-24-29"]
    );
    assert_eq!(cidrs("ipamblocks").await, left);
    lab.session(&["release --empty-blocks --yes"]);
    assert_eq!(cidrs("ipamblocks").await, ["10.1.0.64/29"]);
    assert_eq!(cidrs("blockaffinities").await, ["10.1.0.64/29"]);
}
