//! `release` and what leads to it keep what the operator keeps: tunnel addresses of nodes that may
//! still run, young allocations, and the addresses of an excluded pool that was replaced.

mod all_leaked;
mod batches;
mod cooldown;
mod empty_blocks;
mod interrupted;
mod unready_nodes;

use axum::Router;
use axum::extract::Request;
use chrono::TimeDelta;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::Time;
use ipam_tests::control_plane::{create, create_namespace, remove};
use ipam_tests::lab::cluster::Cluster;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::task::JoinSet;

use crate::support::cluster::on_dump;
use crate::support::fixtures::{config, of_pod, of_tunnel, two_pools};
use crate::support::lab::{Lab, lab};
use crate::support::proxy::{Server, serve};
use crate::support::roles::authorized;
use crate::support::shell::{name, session, words};

const POOLS: &str = "/apis/crd.projectcalico.org/v1/ippools";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/ops/leases";

/// Adds the deleted Nodes `busy`, whose pod still runs, and `dead`, each with a tunnel address.
fn with_deleted_nodes(cluster: Cluster) -> Cluster {
    let busy = [of_tunnel("busy"), of_pod("web", "busy")];
    let dead = [of_tunnel("dead"), of_pod("gone", "dead")];
    cluster
        .pod("web", "busy", "10.1.0.1")
        .block("10.1.0.0/29", "busy", &busy)
        .block("10.1.0.8/29", "dead", &dead)
}

/// Returns the addresses that a report lists as unused.
fn unused(cluster: &Cluster, further: &[&str]) -> Vec<String> {
    let file = NamedTempFile::new().expect("a file");
    on_dump(
        cluster,
        &[&["check", "--report", name(&file)], further].concat(),
    );
    let report = ipamctl::check::read_report(file.path()).expect("a report");
    let entries = report.allocations.into_values().flatten();
    entries.filter(|a| !a.in_use).map(|a| a.ip).collect()
}

#[test]
fn reports_and_names_leave_out_the_tunnel_of_a_node_whose_pod_runs() {
    let cluster = with_deleted_nodes(two_pools());
    assert_eq!(unused(&cluster, &[]), ["10.1.0.8", "10.1.0.9"]);
    let (names, notes) = on_dump(&cluster, &["check", "--only", "leaked", "-o", "name"]);
    assert_eq!(names, "ip/10.1.0.8\nip/10.1.0.9\n");
    assert!(notes.contains("omitted 1 leaked address"), "{notes}");
    let (text, _) = on_dump(&cluster, &["explain", "10.1.0.0"]);
    let why = "not currently, because 10.1.0.1 of the same node is or may be in use";
    assert!(words(&text).contains(why), "{text}");
}

#[test]
fn reports_leave_out_the_tunnel_of_a_node_that_is_opted_out_in_part_or_in_quarantine() {
    let cluster =
        with_deleted_nodes(two_pools()).block("10.1.0.16/29", "other", &[of_tunnel("other")]);
    let file = config("optOut: {cidrs: [10.1.0.9]}");
    assert_eq!(unused(&cluster, &["--config", name(&file)]), ["10.1.0.16"]);
    let undecodable = json!({"cidr": "10.1.0.64/29", "node": "dead", "state": 7});
    let cluster = cluster.calico("BlockAffinity", "dead-10-1-0-64-29", undecodable);
    assert_eq!(unused(&cluster, &[]), ["10.1.0.16", "10.1.0.9"]);
}

#[test]
fn drain_prints_no_release_of_what_must_be_kept() {
    let cluster = with_deleted_nodes(two_pools());
    let (text, _) = on_dump(&cluster, &["drain", "legacy", "--skip-templates"]);
    let commands = |word: &str| -> Vec<&str> {
        let lines = text.lines().map(str::trim);
        lines.filter(|line| line.starts_with(word)).collect()
    };
    assert_eq!(
        commands("ipamctl release"),
        ["ipamctl release 10.1.0.8 10.1.0.9"],
        "{text}"
    );
    assert_eq!(
        commands("ipamctl explain"),
        ["ipamctl explain 10.1.0.0"],
        "{text}"
    );
}

#[test]
fn an_entry_without_its_object_says_what_it_keeps() {
    let owner = json!({"namespace": "old", "pod": "appliance", "node": "b"});
    let cluster = two_pools().block("10.3.0.0/29", "b", &[owner]);
    let both = "1 address (10.3.0.0) and 1 block (10.3.0.0/29)";
    for (entry, want) in [
        (
            "nodes: [b]",
            format!(
                "note: optOut.nodes: \"b\" matches no existing node, but still protects {both}."
            ),
        ),
        (
            "namespaces: [old]",
            "namespace, but still protects 1 address (10.3.0.0).".into(),
        ),
        (
            "cidrs: [10.3.0.0/30]",
            "all pools, but still protects 1 address (10.3.0.0).".into(),
        ),
        (
            "pools: [typo]",
            format!(
                "is unknown, so the entry protects everything outside the pools, which is {both}."
            ),
        ),
        (
            "nodes: [c]",
            "warning: optOut.nodes: \"c\" matches no existing node\n".into(),
        ),
    ] {
        let file = config(&format!("optOut: {{{entry}}}"));
        let (_, notes) = on_dump(&cluster, &["check", "--config", name(&file)]);
        assert!(notes.contains(&want), "{want}: {notes}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_tunnel_address_is_released_once_no_pod_of_its_node_runs() {
    let lab = lab(with_deleted_nodes(two_pools())).await;
    let (text, gone) = lab.released(&["release --yes 10.1.0.0 10.1.0.8"]).await;
    assert_eq!(gone, ["10.1.0.8"], "{text}");
    assert!(text.contains("10.1.0.1 of the same node"), "{text}");

    let client = lab.plane.client().await;
    remove(
        &client,
        "/api/v1/namespaces/ns/pods/web?gracePeriodSeconds=0",
    )
    .await;
    let (text, gone) = lab.released(&["release --yes 10.1.0.0"]).await;
    assert_eq!(gone, ["10.1.0.0"], "{text}");

    let invalid = json!({"spec": {"autoAllocateBlocks": false}});
    lab.patch(
        "/apis/crd.projectcalico.org/v1/ipamconfigs/default",
        invalid,
    )
    .await;
    let text = words(&lab.session(&["release --dry-run 10.1.0.9"]));
    assert!(
        text.contains("refused ns/gone the IPAM configuration is invalid"),
        "{text}"
    );
}

/// Serves the API of the lab with responses that are dated `now`. Returns a kubeconfig.
async fn server_at(lab: &Lab, now: Time, tasks: &mut JoinSet<()>) -> NamedTempFile {
    let server = Server::of(lab).await;
    let dated = async move |request: Request| {
        let mut answer = server.forward(request).await;
        let date = now.to_rfc2822().parse().expect("a header");
        answer.headers_mut().insert(http::header::DATE, date);
        answer
    };
    serve(Router::new().fallback(dated), tasks).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn the_age_of_an_allocation_is_measured_by_the_clock_of_the_server() {
    let now = SystemClock.now() - TimeDelta::hours(1);
    let allocated = |minutes_ago: i64| {
        let at = now - TimeDelta::minutes(minutes_ago);
        let mut owner = of_pod("p-10.2.0.0", "a");
        owner["timestamp"] = at.format("%F %T +0000 UTC").to_string().into();
        owner
    };
    let lab = lab(two_pools().block("10.1.0.0/29", "a", &[allocated(1), allocated(11)])).await;
    let mut tasks = JoinSet::new();
    let kubeconfig = server_at(&lab, now, &mut tasks).await;
    let before = lab.allocated().await;
    let release = ["release --yes 10.1.0.0 10.1.0.1"];
    let text = session(&release, &["--kubeconfig", name(&kubeconfig)], None);
    let after = lab.allocated().await;
    let gone: Vec<String> = before.difference(&after).map(ToString::to_string).collect();
    assert_eq!(gone, ["10.1.0.1"], "{text}");
    assert!(text.contains("allocated less than 10 min ago"), "{text}");
}

fn with_leaks(cluster: Cluster) -> Cluster {
    cluster
        .block("10.1.0.0/29", "a", &[of_pod("appliance", "a")])
        .block("10.2.0.8/29", "a", &[of_pod("x", "a"), of_pod("y", "a")])
}

/// Creates a Lease whose history has the form of version 6dc34e5.
async fn remember(lab: &Lab, lease: &str, cidr: &str) {
    let history = format!(r#"{{"released":{{"60":2}},"pools":{{"legacy":"{cidr}"}}}}"#);
    let metadata = json!({"name": lease, "annotations": {"ipam-operator/history": history}});
    let client = lab.plane.client().await;
    create(&client, LEASES, &json!({"metadata": metadata})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_replaced_pool_stays_excluded_by_the_cidr_in_the_lease() {
    let lab = lab(with_leaks(two_pools())).await;
    let client = lab.plane.client().await;
    create_namespace(&client, "ops").await;
    remember(&lab, "gc", "10.1.0.0/24").await;
    remove(&client, &format!("{POOLS}/legacy")).await;
    let renamed = Cluster(Vec::new()).pool("renamed", "10.1.0.0/24");
    create(&client, POOLS, &renamed.0[0]).await;
    let file = config("optOut: {pools: [legacy]}");
    let release = |ips: &str| format!("release --yes --config {} 10.1.0.0 {ips}", name(&file));
    let (text, gone) = lab.released(&[&release("10.2.0.8")]).await;
    assert_eq!(gone, ["10.2.0.8"], "{text}");
    assert!(
        text.contains("but still protects 1 address (10.1.0.0)"),
        "{text}"
    );

    remember(&lab, "stale", "10.9.0.0/24").await;
    let (text, gone) = lab.released(&[&release("10.2.0.9")]).await;
    assert!(
        gone.is_empty() && text.contains("different CIDRs"),
        "{text}"
    );
    remove(&client, &format!("{LEASES}/stale")).await;

    // The account of the operator may get its own Lease, and list none.
    let install = "install gc charts/ipam-operator -n ops --set nameOverride=gc,replicaCount=0 \
                   --set config.leaderElection.leaseName=gc,config.optOut.pools={legacy} \
                   --set-json rbac.extraRules=[{\"apiGroups\":[\"\",\"apps\"],\
                   \"resources\":[\"configmaps\",\"deployments\"],\"verbs\":[\"get\",\"list\"]}]";
    lab.plane.helm(&Vec::from_iter(install.split_whitespace()));
    authorized(&lab.plane, "system:serviceaccount:ops:gc").await;
    let access = lab.plane.access_as(&lab.plane.token_of("ops", "gc").await);
    let kubeconfig = access.kubeconfig.expect("a file").display().to_string();
    let dry_run = ["release --dry-run --no-headers 10.1.0.0 10.2.0.9"];
    let text = words(&session(&dry_run, &["--kubeconfig", &kubeconfig], None));
    assert!(text.contains("ip/10.1.0.0 refused"), "{text}");
    assert!(text.contains("ip/10.2.0.9 would-release"), "{text}");
    let text = lab.session(&["split new 2 --dry-run"]);
    assert!(
        text.contains("would be split") && !text.contains("optOut"),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn split_warns_of_an_opt_out_which_still_covers_the_parts() {
    let lab = lab(with_leaks(two_pools())).await;
    let old = config("optOut: {pools: [legacy]}");
    let split = format!("split legacy 2 --config {}", name(&old));
    let text = lab.session(&["lock", &split, "unlock"]);
    let (_, advice) = text.split_once("add the new pools (").expect(&text);
    let (parts, _) = advice.split_once(") to optOut.pools").expect(&text);
    assert_eq!(parts, "split-legacy-0, split-legacy-1");

    let advised = config(&format!("optOut: {{pools: [{parts}]}}"));
    for (file, other) in [(&old, "10.2.0.8"), (&advised, "10.2.0.9")] {
        let release = format!("release --yes 10.1.0.0 {other} --config {}", name(file));
        let (text, gone) = lab.released(&[&release]).await;
        assert_eq!(gone, [other], "{text}");
    }
}
