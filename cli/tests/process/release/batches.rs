//! `release` with several batches: what it reads between them, and what that keeps.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use axum::extract::Request;
use http::Method;
use ipam_objects::opt_out::DO_NOT_RELEASE;
use ipam_tests::control_plane::create;
use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::fixtures::{not_ready, of_pod};
use crate::support::lab::{Lab, lab};
use crate::support::proxy::{Treatment, while_held};
use crate::support::shell::{ipamctl, result};

const CALICO: &str = "/apis/crd.projectcalico.org/v1";
const PODS: &str = "/api/v1/namespaces/ns/pods";
/// The block that only the first batch writes, and the one that only the second does.
const OF_FIRST_BATCH: &str = "ipamblocks/10-1-0-0-29";
const OF_SECOND_BATCH: &str = "ipamblocks/10-1-3-0-29";

/// A cluster with 1005 leaks, which are three batches: 10.1.0.0 to 10.1.3.231 are the first two,
/// and 10.2.0.0 to 10.2.0.3 and 10.3.0.0 the third. A pod runs on 10.2.0.8.
fn leaky() -> Cluster {
    let mut cluster = Cluster::new("v3.32.0")
        .pool("first", "10.1.0.0/22")
        .pool("second", "10.2.0.0/24")
        .pool("third", "10.3.0.0/24")
        .node("a")
        .node("b");
    let owners = vec![of_pod("gone", "a"); 8];
    for block in 0..125 {
        let cidr = format!("10.1.{}.{}/29", block / 32, block % 32 * 8);
        cluster = cluster.block(&cidr, "a", &owners);
    }
    let mut of_team = of_pod("gone", "a");
    of_team["namespace"] = "team".into();
    let last = ["w", "x", "y"].map(|pod| of_pod(pod, "a"));
    cluster
        .core("Namespace", "team")
        .block("10.2.0.0/29", "a", &[&last[..], &[of_team]].concat())
        .block("10.3.0.0/29", "a", &[of_pod("z", "a")])
        .used("10.2.0.8/29", "b", 1)
}

/// What a release has printed, read and left.
struct Done {
    notes: String,
    /// How often all blocks were listed.
    reads: usize,
    allocated: Vec<String>,
}

/// Releases all leaks as if a read took a minute, and runs `meanwhile` while the batch that writes
/// `block` is held. Requests are forbidden if `refuses` accepts their URI.
async fn release(
    lab: &Lab,
    refuses: fn(&str) -> bool,
    block: &'static str,
    meanwhile: impl Future<Output = ()>,
) -> Done {
    let reads = Arc::new(AtomicUsize::new(0));
    let counted = reads.clone();
    let treat = move |request: &Request| {
        let uri = request.uri().to_string();
        if refuses(&uri) {
            return Treatment::Forbid;
        }
        if uri.ends_with("ipamblocks?limit=100") {
            counted.fetch_add(1, SeqCst);
        }
        if request.method() == Method::PUT && uri.contains(block) {
            return Treatment::Hold;
        }
        Treatment::Forward
    };
    let program = |kubeconfig: &str| {
        let all = ["release", "--all-leaked", "--yes", "--second-read-after=0s"];
        let mut command = ipamctl(&all);
        command.args(["--kubeconfig", kubeconfig, "--assume-read-takes=1m"]);
        result(&command.output().expect("runs"))
    };
    let (_, notes, status) = while_held(lab, treat, program, meanwhile).await;
    assert_eq!(status, Some(0), "{notes}");
    let allocated = lab.allocated().await;
    Done {
        notes,
        reads: reads.load(SeqCst),
        allocated: allocated.iter().map(ToString::to_string).collect(),
    }
}

/// Makes changes that no recheck of an owner shows, and that keep 10.2.0.0, 10.2.0.1 and 10.2.0.3.
async fn keep_three(lab: &Lab) {
    let pod = json!({"metadata": {"name": "other"},
        "spec": {"nodeName": "b", "containers": [{"name": "c", "image": "i"}]}});
    create(&lab.plane.client().await, PODS, &pod).await;
    let status = json!({"status": {"phase": "Running", "podIP": "10.2.0.0"}});
    lab.patch(&format!("{PODS}/other/status"), status).await;
    let tunnel = json!({"projectcalico.org/IPv4VXLANTunnelAddr": "10.2.0.1"});
    let node = json!({"metadata": {"annotations": tunnel}});
    lab.patch("/api/v1/nodes/b", node).await;
    opt_out(lab, "/api/v1/namespaces/team").await;
}

async fn opt_out(lab: &Lab, path: &str) {
    let patch = json!({"metadata": {"annotations": {DO_NOT_RELEASE: "true"}}});
    lab.patch(path, patch).await;
}

const WITH_THREE_KEPT: [&str; 4] = ["10.2.0.0", "10.2.0.1", "10.2.0.3", "10.2.0.8"];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn changes_between_batches_keep_addresses_without_a_further_read() {
    let lab = lab(leaky()).await;
    let done = release(&lab, |_| false, OF_SECOND_BATCH, keep_three(&lab)).await;
    assert_eq!(done.allocated, WITH_THREE_KEPT, "{}", done.notes);
    assert_eq!(done.reads, 2, "{}", done.notes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_node_that_falls_silent_between_batches_keeps_its_leaks() {
    let lab = lab(leaky()).await;
    let silence = lab.patch("/api/v1/nodes/a/status", not_ready());
    let done = release(&lab, |_| false, OF_SECOND_BATCH, silence).await;
    let third_batch = ["10.2.0.0", "10.2.0.1", "10.2.0.2", "10.2.0.3"];
    let kept = [&third_batch[..], &["10.2.0.8", "10.3.0.0"]].concat();
    assert_eq!(done.allocated, kept, "{}", done.notes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_user_who_may_not_watch_reads_the_cluster_for_each_batch() {
    let lab = lab(leaky()).await;
    let is_watch = |uri: &str| uri.contains("watch=1");
    let done = release(&lab, is_watch, OF_SECOND_BATCH, keep_three(&lab)).await;
    assert_eq!(done.allocated, WITH_THREE_KEPT, "{}", done.notes);
    assert_eq!(done.reads, 4, "{}", done.notes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_note_says_that_an_unknown_revision_causes_further_reads() {
    let lab = lab(leaky()).await;
    let is_for_revision = |uri: &str| uri.ends_with("/blockaffinities?limit=1");
    let done = release(&lab, is_for_revision, OF_SECOND_BATCH, keep_three(&lab)).await;
    let notes = done.notes.matches("reading the whole cluster again");
    assert_eq!(notes.count(), 1, "{}", done.notes);
    assert_eq!(done.allocated, WITH_THREE_KEPT, "{}", done.notes);
    assert_eq!(done.reads, 4, "{}", done.notes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_changed_pool_causes_one_further_read() {
    let lab = lab(leaky()).await;
    let pool = format!("{CALICO}/ippools/third");
    let done = release(&lab, |_| false, OF_FIRST_BATCH, opt_out(&lab, &pool)).await;
    assert_eq!(done.allocated, ["10.2.0.8", "10.3.0.0"], "{}", done.notes);
    assert_eq!(done.reads, 3, "{}", done.notes);
}
