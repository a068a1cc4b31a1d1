//! `repair` on a datastore that is not locked, with an injected clock.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use clap::Parser as _;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{create, get, replace};
use ipamctl::command_line::{Cli, Command};
use ipamctl::repair::{Timer, run_with};
use ipamctl::snapshot::ClusterClient;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::support::lab::Lab;

const V1: &str = "/apis/crd.projectcalico.org/v1";
const ORPHAN: &str = "k8s-pod-network.dead0000";

/// A clock on which every step of a repair takes 61 seconds.
struct Script<'a> {
    now: Cell<Duration>,
    waited: Cell<Option<Duration>>,
    /// What happens between the two audits, and after the second one.
    during: &'a dyn Fn(),
    after: Cell<Option<&'a dyn Fn()>>,
}

impl Timer for Script<'_> {
    fn elapsed(&self) -> Duration {
        assert!(self.waited.get().is_some());
        self.after.take().into_iter().for_each(|change| change());
        self.now.replace(self.now.get() + Duration::from_secs(61))
    }

    fn pause(&self, _: &ClusterClient, time: Duration) {
        self.waited.set(Some(time));
        (self.during)();
    }
}

/// Returns the names of all blocks, affinities and handles.
async fn objects(lab: &Lab) -> BTreeSet<String> {
    let (client, mut names) = (lab.plane.client().await, BTreeSet::new());
    for plural in ["ipamblocks", "blockaffinities", "ipamhandles"] {
        let list = client
            .request::<Value>(get(&format!("{V1}/{plural}")))
            .await;
        let list = list.expect("listed");
        let items = list["items"].as_array().expect("a list").iter();
        names.extend(items.map(|o| o["metadata"]["name"].as_str().expect("a name").to_owned()));
    }
    names
}

/// Runs a repair, and requires that it waits for 15 minutes and deletes nothing before. Returns its
/// output or error, and the objects that it has deleted.
async fn repair(
    lab: &Lab,
    options: &[&str],
    during: impl AsyncFn() + Sync,
    after: impl AsyncFn() + Sync,
) -> (String, Vec<String>) {
    let (before, runtime) = (objects(lab).await, Handle::current());
    let run = || {
        let words = [
            "ipamctl",
            "repair",
            "--yes",
            "--kubeconfig",
            &lab.kubeconfig,
        ];
        let cli = Cli::parse_from([&words, options].concat());
        let Command::Repair(args) = cli.command else {
            unreachable!("the command is repair")
        };
        let during = || {
            assert_eq!(runtime.block_on(objects(lab)), before);
            runtime.block_on(during());
        };
        let after = || runtime.block_on(after());
        let script = Script {
            now: Cell::default(),
            waited: Cell::default(),
            during: &during,
            after: Cell::new(Some(&after)),
        };
        let done = run_with(&args, &script);
        assert_eq!(script.waited.get(), Some(Duration::from_secs(15 * 60)));
        done.map_or_else(|e| e.to_string(), |result| result.text)
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "the command starts a runtime of its own"
    )]
    let text = std::thread::scope(|scope| scope.spawn(run).join()).expect("runs");
    let left = objects(lab).await;
    (text, before.difference(&left).cloned().collect())
}

async fn empty_block(lab: &Lab, first: &str) {
    let block = json!({"apiVersion": "crd.projectcalico.org/v1", "kind": "IPAMBlock",
        "metadata": {"name": format!("{}-26", first.replace('.', "-"))},
        "spec": {"cidr": format!("{first}/26"), "allocations": vec![Value::Null; 64],
            "unallocated": Vec::from_iter(0..64), "attributes": [], "strictAffinity": false}});
    create(
        &lab.plane.client().await,
        &format!("{V1}/ipamblocks"),
        &block,
    )
    .await;
}

async fn pod_reports(lab: &Lab, ip: &str) {
    let (client, name) = (lab.plane.client().await, ip.replace('.', "-"));
    let path = "/api/v1/namespaces/default/pods";
    let pod = json!({"metadata": {"name": name},
        "spec": {"nodeName": "node-a", "containers": [{"name": "c", "image": "i"}]}});
    let mut pod = create(&client, path, &pod).await;
    pod["status"] = json!({"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}]});
    replace(&client, &format!("{path}/{name}/status"), &pod).await;
}

async fn annotate(lab: &Lab, path: &str, key: &str, value: Option<&str>) {
    lab.patch(path, json!({"metadata": {"annotations": {key: value}}}))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn repair_without_a_lock_is_as_careful_as_the_operator() {
    let lab = Lab::new(ApiGroup::V1).await;
    let allocated = lab.allocated().await;
    for first in ["10.48.62.0", "10.48.62.64", "10.48.62.128"] {
        empty_block(&lab, first).await;
    }
    let key = "ipam-operator/do-not-release";
    let opt_out = async |value| annotate(&lab, "/api/v1/nodes/node-c", key, value).await;
    let information = format!("{V1}/clusterinformations/default");

    // A lock may be that of a migration, and another GUID is another cluster.
    for (spec, why) in [
        (json!({"datastoreReady": false}), "was locked"),
        (json!({"clusterGUID": "other"}), "was replaced"),
    ] {
        let change = async || lab.patch(&information, json!({ "spec": spec })).await;
        let (text, gone) = repair(&lab, &[], change, async || {}).await;
        assert!(text.contains(why) && gone.is_empty(), "{text} {gone:?}");
        lab.patch(&information, json!({"spec": {"datastoreReady": true}}))
            .await;
    }

    let during = async || {
        let handle = format!("{V1}/ipamhandles/{ORPHAN}");
        annotate(&lab, &handle, "written", Some("again")).await;
        opt_out(Some("true")).await;
        pod_reports(&lab, "10.48.62.1").await;
        empty_block(&lab, "10.48.62.192").await;
    };
    let after = async || pod_reports(&lab, "10.48.62.65").await;
    let (text, gone) = repair(&lab, &[], during, after).await;
    let repaired = [
        "10-48-62-128-26",
        "k8s-pod-network.dead0001",
        "node-b-10-48-61-0-26",
    ];
    assert_eq!(gone, repaired, "{text}");

    // The opt-out is newer than the second audit. `--force` alone shortens no wait.
    opt_out(None).await;
    let after = async || opt_out(Some("true")).await;
    let (text, gone) = repair(&lab, &["--force"], async || {}, after).await;
    assert_eq!(gone, ["10-48-62-192-26", ORPHAN], "{text}");
    assert!(objects(&lab).await.contains("node-c-10-48-60-0-26"));
    assert_eq!(lab.allocated().await, allocated);

    opt_out(None).await;
    let text = lab.session(&["repair --yes --wait 1m"]);
    assert!(text.contains("Set --wait to at least 15m"), "{text}");
    let text = lab.session(&["repair --yes --wait 0s --force"]);
    assert!(text.contains("warning: the datastore is not"), "{text}");
    assert!(!objects(&lab).await.contains("node-c-10-48-60-0-26"));
}

/// Returns the minutes for which `repair` waits without the option `--wait`.
fn default_wait(lab: &Lab) -> u64 {
    let cli = Cli::parse_from([
        "ipamctl",
        "repair",
        "--yes",
        "--kubeconfig",
        &lab.kubeconfig,
    ]);
    let Command::Repair(args) = cli.command else {
        unreachable!("the command is repair")
    };
    let run = || {
        let script = Script {
            now: Cell::default(),
            waited: Cell::default(),
            during: &|| {},
            after: Cell::new(None),
        };
        run_with(&args, &script).expect("repaired");
        script.waited.get().expect("waited").as_secs() / 60
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "the command starts a runtime of its own"
    )]
    let minutes = std::thread::scope(|scope| scope.spawn(run).join());
    minutes.expect("runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn help_names_the_wait_with_and_without_a_lock() {
    let lab = Lab::new(ApiGroup::V1).await;
    let unlocked = default_wait(&lab);
    empty_block(&lab, "10.48.62.0").await;
    lab.session(&["lock"]);
    let locked = default_wait(&lab);

    let (help, _, _) = crate::support::shell::run(&["repair", "--help"]);
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for statement in [
        format!("[default: {locked}m]"),
        format!("is not locked, the command waits at least {unlocked}m"),
    ] {
        assert!(help.contains(&statement), "{statement}: {help}");
    }
}
