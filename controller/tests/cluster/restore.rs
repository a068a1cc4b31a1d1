//! Pods run on addresses that IPAM calls free: after a restore of etcd, and after blocks were
//! deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use axum::http::Method;
use ipam_metrics::further::{ADOPTED, RELISTS, USED_UNALLOCATED};
use ipam_objects::ApiGroup;
use ipam_tests::cluster::agents::path;
use ipam_tests::cluster::checker::Limits;
use ipam_tests::cluster::view::{ObservedAddress, ObservedBlock, Pod};
use ipam_tests::cluster::{BeforeRestore, TestCluster};
use ipam_tests::crash::assert_no_crash;
use ipam_tests::large::probe::ask;
use serde_json::{Value, json};

use crate::ALONE;

const OPERATOR: &str = env!("CARGO_BIN_EXE_ipam-operator");

/// The checker objects to every address in use that is free, so these tests judge by themselves.
const LIMITS: Limits = Limits {
    reclaim: Duration::MAX,
    recovery: Duration::MAX,
    assign: Duration::MAX,
};

const VALUES: [&str; 4] = [
    "--set",
    "replicaCount=1,config.mode=enforce,config.gc.leakGracePeriod=3s",
    "--set-string",
    "nodeSelector.ipam-tests/scenario=system",
];

/// An allocation, as its block states it.
#[derive(Debug, PartialEq)]
struct Allocation {
    owner: String,
    handle: String,
    /// The node that has the block.
    host: Option<String>,
}

/// Starts a cluster whose blocks have eight addresses.
async fn start(group: ApiGroup) -> TestCluster {
    let cluster = TestCluster::start(group, Path::new(OPERATOR), LIMITS).await;
    cluster.add_pool("v4", "10.0.0.0/16@29", "").await;
    cluster.add_pool("v6", "fd00:10::/112@125", "").await;
    cluster
}

/// Adds a namespace and a node of this name, on which the pods of the namespace run.
async fn add_site(cluster: &TestCluster, name: &str) {
    cluster.add_node(name, "a", name).await;
    let namespace = json!({ "metadata": { "name": name } });
    let namespaces = "/api/v1/namespaces";
    cluster.send(Method::POST, namespaces, namespace).await;
}

fn deployments(site: &str) -> String {
    format!("/apis/apps/v1/namespaces/{site}/deployments")
}

/// Creates a Deployment, given as `namespace/name`, and waits until its pods run.
async fn deploy(cluster: &TestCluster, name: &str, replicas: usize) {
    let (site, app) = name.split_once('/').expect("namespace/name");
    let labels = json!({ "app": app });
    let pod = json!({ "nodeSelector": { "ipam-tests/scenario": site },
        "containers": [{ "name": "x", "image": "x" }], "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 1 });
    let object = json!({ "metadata": { "name": app }, "spec": { "replicas": replicas,
        "selector": { "matchLabels": labels },
        "template": { "metadata": { "labels": labels }, "spec": pod } } });
    cluster.send(Method::POST, &deployments(site), object).await;
    until_running(cluster, name, replicas).await;
}

/// Waits until exactly `count` pods begin with `prefix`, and each runs with the addresses of its
/// sandbox.
async fn until_running(cluster: &TestCluster, prefix: &str, count: usize) {
    let run = async || {
        let used = used(cluster, prefix);
        let is_current =
            |pod: &Pod| pod.running && pod.status.iter().all(|ip| used.contains_key(ip));
        let checker = cluster.checker();
        checker.pods(prefix, |_| true) == count
            && checker.pods(prefix, is_current) == count
            && cluster.agents().networks(prefix).len() == count
    };
    let what = format!("{count} pods of {prefix} run");
    cluster.until(&what, run).await;
}

/// Returns the pods that begin with `prefix` by the addresses that their sandboxes really have.
fn used(cluster: &TestCluster, prefix: &str) -> BTreeMap<IpAddr, Vec<String>> {
    let mut used = BTreeMap::<IpAddr, Vec<String>>::new();
    for (pod, network) in cluster.agents().sandboxes() {
        for ip in network.addresses().filter(|_| pod.starts_with(prefix)) {
            used.entry(ip).or_default().push(pod.clone());
        }
    }
    used
}

fn pods(cluster: &TestCluster, prefix: &str) -> BTreeSet<String> {
    used(cluster, prefix).into_values().flatten().collect()
}

fn doubled(cluster: &TestCluster) -> Vec<IpAddr> {
    let mut used = used(cluster, "");
    used.retain(|_, pods| pods.len() > 1);
    used.into_keys().collect()
}

async fn list(cluster: &TestCluster, path: &str) -> Vec<Value> {
    let list = cluster.read(path).await;
    list["items"].as_array().expect("a list").clone()
}

fn of_calico(cluster: &TestCluster, plural: &str) -> String {
    format!("/apis/{}/{plural}", cluster.group.api_version())
}

async fn allocations(cluster: &TestCluster) -> BTreeMap<IpAddr, Allocation> {
    let mut all = BTreeMap::new();
    let blocks = list(cluster, &of_calico(cluster, "ipamblocks")).await;
    for block in blocks.iter().filter_map(ObservedBlock::decode) {
        for (ip, slot) in block.slots {
            if let ObservedAddress::Used { handle, owner } = slot {
                let host = block.host.clone();
                let allocation = Allocation {
                    owner,
                    handle,
                    host,
                };
                all.insert(ip, allocation);
            }
        }
    }
    all
}

/// Runs `ipamctl` as an administrator, and returns its exit status and output.
async fn ipamctl(cluster: &TestCluster, args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(Path::new(OPERATOR).with_file_name("ipamctl"));
    command.args(args).arg("--kubeconfig");
    command.arg(cluster.plane.read().await.file("kubeconfig"));
    let done = tokio::task::spawn_blocking(move || command.output()).await;
    let done = done.expect("ends");
    let done = done.expect("cargo test --workspace builds ipamctl, too");
    assert_no_crash(&done);
    let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    (done.status.code(), text)
}

/// Checks that `doctor` advises an adoption, and adopts.
async fn adopt_as_advised(cluster: &TestCluster) {
    let (code, text) = ipamctl(cluster, &["doctor"]).await;
    assert!(code == Some(2) && text.contains("ipamctl adopt"), "{text}");
    let (earlier, _) = text.split_once("ipamctl adopt").expect("is advised");
    assert!(!earlier.contains("ipamctl unlock"), "{text}");
    let (code, text) = ipamctl(cluster, &["adopt", "--yes"]).await;
    assert_eq!(code, Some(0), "{text}");
}

async fn assert_healthy(cluster: &TestCluster) {
    let (code, text) = ipamctl(cluster, &["doctor"]).await;
    assert_eq!(code, Some(0), "{text}");
}

/// Ends all pods of a namespace, and waits until none of their addresses is allocated.
async fn end_pods(cluster: &TestCluster, site: &str) {
    let all = deployments(site);
    cluster.send(Method::DELETE, &all, json!({})).await;
    let prefix = format!("{site}/");
    until_running(cluster, &prefix, 0).await;
    let are_free = async || {
        let all = allocations(cluster).await;
        !all.values().any(|left| left.owner.starts_with(&prefix))
    };
    cluster.until("the addresses are free", are_free).await;
}

async fn until_metrics(cluster: &TestCluster, unallocated: f64, adopted: f64) {
    let names = [USED_UNALLOCATED.name, ADOPTED.name];
    let want = [Some(unallocated), Some(adopted)];
    let are_shown = async || cluster.operators().metrics(names) == Some(want);
    let what = format!("{unallocated} addresses are unallocated, and {adopted} adopted");
    cluster.until(&what, are_shown).await;
}

/// Waits until exactly the pods `site/db-*` have an event with this reason.
async fn until_events(cluster: &TestCluster, site: &str, reason: &str) {
    let path = format!("/api/v1/namespaces/{site}/events?fieldSelector=reason={reason}");
    let wanted = pods(cluster, &format!("{site}/db"));
    let are_sent = async || {
        let pod = |event: &Value| {
            let name = event["involvedObject"]["name"].as_str().expect("a name");
            format!("{site}/{name}")
        };
        BTreeSet::from_iter(list(cluster, &path).await.iter().map(pod)) == wanted
    };
    cluster.until(&format!("events {reason}"), are_sent).await;
}

/// Lets a Deployment replace its only pod, and returns the name of the earlier one.
async fn replace_pod(cluster: &TestCluster, name: &str) -> BTreeSet<String> {
    let replaced = pods(cluster, name);
    for pod in &replaced {
        cluster.send(Method::DELETE, &path(pod), json!({})).await;
    }
    let is_replaced = async || pods(cluster, name).difference(&replaced).count() == 1;
    cluster.until("there is a new pod", is_replaced).await;
    until_running(cluster, name, 1).await;
    replaced
}

async fn restart_sandboxes(cluster: &TestCluster, prefix: &str) {
    for pod in pods(cluster, prefix) {
        let restarted = cluster.agents().restart_sandbox(&pod).await;
        restarted.expect("a new sandbox");
    }
}

/// How etcd is restored.
#[derive(Clone, Copy)]
enum Restore {
    /// With the revision of the backup.
    Plain,
    /// With the command of the runbook, which raises the revision.
    AsInRunbook,
}

/// Backs up etcd, replaces the pod `site/web-*`, restarts the sandboxes of the two pods `site/db-*`,
/// and restores the backup. Returns the four addresses of the latter, which are now free in IPAM,
/// and the next that their node assigns. The pod that returns gets those of its successor, which is
/// gone; the operator does not adopt under a lock, and could not prevent it from taking others.
async fn roll_back(
    cluster: &mut TestCluster,
    site: &str,
    how: Restore,
) -> BTreeMap<IpAddr, Vec<String>> {
    let web = format!("{site}/web");
    let db = format!("{site}/db");
    add_site(cluster, site).await;
    deploy(cluster, &web, 1).await;
    deploy(cluster, &db, 2).await;
    let backup = match how {
        Restore::Plain => cluster.plane.get_mut().back_up(),
        Restore::AsInRunbook => cluster.plane.get_mut().save_snapshot().await,
    };

    let replaced = replace_pod(cluster, &web).await;
    restart_sandboxes(cluster, &db).await;

    let before = cluster.restore(backup.path()).await;
    cluster.resume(before).await;
    let has_returned = async || pods(cluster, &web) == replaced;
    cluster.until("web has its old pod", has_returned).await;
    until_running(cluster, &web, 1).await;
    for pod in pods(cluster, &db) {
        let pod = Pod::decode(&cluster.read(&path(&pod)).await);
        assert!(pod.annotated.is_disjoint(&pod.status), "{pod:?}");
    }
    let lost = used(cluster, &db);
    assert_eq!(lost.len(), 4);
    lost
}

/// Checks that the addresses are recorded for their pods.
async fn assert_adopted(cluster: &TestCluster, site: &str, lost: &BTreeMap<IpAddr, Vec<String>>) {
    let allocated = allocations(cluster).await;
    for (ip, pods) in lost {
        let pod = cluster.read(&path(&pods[0])).await;
        let uid = pod["metadata"]["uid"].as_str().expect("a UID");
        let wanted = Allocation {
            owner: pods[0].clone(),
            handle: format!("adopted.{uid}"),
            host: Some(site.into()),
        };
        assert_eq!(allocated.get(ip), Some(&wanted), "{ip}");
    }
}

/// Checks that the addresses are recorded for their pods, that new pods do not get them, and that
/// they are freed when their pods end.
async fn assert_protected(cluster: &TestCluster, site: &str, lost: &BTreeMap<IpAddr, Vec<String>>) {
    // These pods need more addresses than the blocks have left.
    deploy(cluster, &format!("{site}/later"), 6).await;
    assert_eq!(doubled(cluster), [] as [IpAddr; 0]);
    assert_adopted(cluster, site, lost).await;
    // The pod that has returned has a new sandbox, so the addresses of its first one are leaked.
    let web = format!("{site}/web");
    let are_released = async || {
        let all = allocations(cluster).await;
        all.values().filter(|a| a.owner.starts_with(&web)).count() == 2
    };
    cluster.until("the leaks are released", are_released).await;
    assert_healthy(cluster).await;
    end_pods(cluster, site).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn after_a_restore_of_etcd_only_adoption_keeps_addresses_from_being_doubled() {
    let _alone = ALONE.lock().await;
    let mut cluster = start(ApiGroup::V1).await;
    cluster.add_node("system", "a", "system").await;
    cluster.install(&VALUES, false).await;
    cluster.until_a_replica_leads().await;

    // By default, the operator only reports the addresses, and the next pod gets two of them.
    let lost = roll_back(&mut cluster, "manual", Restore::Plain).await;
    until_metrics(&cluster, 4.0, 0.0).await;
    until_events(&cluster, "manual", "AddressNotAllocated").await;
    deploy(&cluster, "manual/next", 1).await;
    let taken: Vec<IpAddr> = used(&cluster, "manual/next").into_keys().collect();
    assert_eq!(doubled(&cluster), taken);
    let next = format!("{}/next", deployments("manual"));
    cluster.send(Method::DELETE, &next, json!({})).await;
    until_running(&cluster, "manual/next", 0).await;

    adopt_as_advised(&cluster).await;
    until_metrics(&cluster, 0.0, 0.0).await;
    assert_protected(&cluster, "manual", &lost).await;

    let adopting = [&VALUES[..], &["--set", "config.gc.adopt=true"]].concat();
    cluster.helm("upgrade", &adopting).await;
    let lost = roll_back(&mut cluster, "automatic", Restore::Plain).await;
    until_metrics(&cluster, 0.0, 4.0).await;
    until_events(&cluster, "automatic", "AddressAdopted").await;
    assert_protected(&cluster, "automatic", &lost).await;
}

/// Returns for which reasons the operator has listed the blocks.
fn reasons_for_lists_of_blocks(cluster: &TestCluster) -> BTreeSet<String> {
    let (port, _) = cluster.operators().leader().expect("a leader");
    let (_, metrics) = ask(port, "/metrics").expect("metrics");
    let series = format!("{}{{kind=\"block\",reason=\"", RELISTS.name);
    let counts = metrics
        .lines()
        .filter_map(|line| line.strip_prefix(&series));
    let counts = counts.filter_map(|rest| rest.split_once("\"} "));
    let counted = counts.filter(|(_, count)| *count != "0");
    counted.map(|(reason, _)| reason.to_owned()).collect()
}

/// The watches of Calico's components end in the same way as those of the operator.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn after_a_restore_with_a_raised_revision_watches_expire_and_only_leaks_are_released() {
    let _alone = ALONE.lock().await;
    let mut cluster = start(ApiGroup::V1).await;
    cluster.add_node("system", "a", "system").await;
    cluster.install(&VALUES, false).await;
    cluster.until_a_replica_leads().await;

    let lost = roll_back(&mut cluster, "raised", Restore::AsInRunbook).await;
    until_metrics(&cluster, 4.0, 0.0).await;
    let reasons = reasons_for_lists_of_blocks(&cluster);
    assert!(reasons.contains("expired"), "{reasons:?}");
    assert!(!reasons.contains("revision-back"), "{reasons:?}");

    adopt_as_advised(&cluster).await;
    until_metrics(&cluster, 0.0, 0.0).await;
    assert_protected(&cluster, "raised", &lost).await;
}

/// Returns the commands of the runbook up to `unlock`, in the order of its numbered steps.
fn commands_of_runbook() -> Vec<&'static str> {
    let runbooks = include_str!("../../../docs/runbooks.md");
    let (_, runbook) = runbooks
        .split_once("\n## After a restore of etcd\n")
        .expect("a runbook");
    let (_, steps) = runbook.split_once("\n1. ").expect("a first step");
    // A command is either a line of a code block, or a code span.
    let pieces = steps.split(['\n', '`']).map(str::trim);
    let mut commands = Vec::from_iter(pieces.filter_map(|text| text.strip_prefix("ipamctl ")));
    let unlock = commands.iter().position(|command| *command == "unlock");
    commands.truncate(unlock.expect("the runbook unlocks") + 1);
    commands
}

/// Restores a backup after which `site/db-*` got a new sandbox, and then `site/web-*` was replaced.
/// The next addresses of the node are now those of the former, and the latter returns to ask for them.
async fn restore_with_returning_pod(cluster: &mut TestCluster, site: &str) -> BeforeRestore {
    let web = format!("{site}/web");
    let db = format!("{site}/db");
    add_site(cluster, site).await;
    deploy(cluster, &web, 1).await;
    deploy(cluster, &db, 1).await;
    let backup = cluster.plane.get_mut().save_snapshot().await;
    restart_sandboxes(cluster, &db).await;
    replace_pod(cluster, &web).await;
    cluster.restore(backup.path()).await
}

/// Waits until the only pod of a Deployment has asked for an address in vain.
async fn until_refused(cluster: &TestCluster, name: &str) {
    let is_refused = async || {
        cluster.checker().pods(name, |pod| pod.stuck) == 1
            && cluster.agents().networks(name).is_empty()
    };
    cluster.until("the pod gets no address", is_refused).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_lock_of_the_runbook_keeps_a_returning_pod_off_addresses_in_use() {
    let _alone = ALONE.lock().await;
    let mut cluster = start(ApiGroup::V1).await;
    // The runbook repeats `adopt` for nodes that report late, and `doctor` for the addresses that
    // `adopt` refuses. This cluster has neither.
    let steps = ["lock", "doctor", "adopt", "adopt", "doctor", "unlock"];
    assert_eq!(commands_of_runbook(), steps);

    let before = restore_with_returning_pod(&mut cluster, "locked").await;
    let (code, text) = ipamctl(&cluster, &["lock"]).await;
    assert_eq!(code, Some(0), "{text}");
    cluster.resume(before).await;
    until_refused(&cluster, "locked/web").await;
    let lost = used(&cluster, "locked/db");
    assert_eq!(lost.len(), 2);
    adopt_as_advised(&cluster).await;
    assert_adopted(&cluster, "locked", &lost).await;
    assert_eq!(used(&cluster, "locked/"), lost, "the pod still waits");
    let (code, text) = ipamctl(&cluster, &["unlock"]).await;
    assert_eq!(code, Some(0), "{text}");
    until_running(&cluster, "locked/web", 1).await;
    assert_eq!(doubled(&cluster), [] as [IpAddr; 0]);

    // Without the lock, the pod has taken the addresses before anybody can adopt them.
    let before = restore_with_returning_pod(&mut cluster, "open").await;
    let successor = pods(&cluster, "open/web");
    cluster.resume(before).await;
    let has_returned = async || pods(&cluster, "open/web").difference(&successor).count() == 1;
    cluster.until("web has its old pod", has_returned).await;
    let lost: Vec<IpAddr> = used(&cluster, "open/db").into_keys().collect();
    assert_eq!(lost.len(), 2);
    assert_eq!(doubled(&cluster), lost);
}

/// Returns the `spec` of each handle and affinity, by the name of its object.
async fn indexes(cluster: &TestCluster) -> BTreeMap<String, Value> {
    let mut specs = BTreeMap::new();
    for plural in ["ipamhandles", "blockaffinities"] {
        for object in list(cluster, &of_calico(cluster, plural)).await {
            let name = format!("{plural}/{}", object["metadata"]["name"]);
            specs.insert(name, object["spec"].clone());
        }
    }
    specs
}

async fn deleted_blocks_return(group: ApiGroup) {
    let _alone = ALONE.lock().await;
    let cluster = start(group).await;
    // The first node needs two blocks of each family.
    for (site, replicas) in [("large", 9), ("small", 2)] {
        add_site(&cluster, site).await;
        deploy(&cluster, &format!("{site}/web"), replicas).await;
    }
    let allocated = allocations(&cluster).await;
    assert_eq!(allocated.len(), 2 * 11 + 2, "of pods and of tunnels");
    let indexed = indexes(&cluster).await;

    let blocks = of_calico(&cluster, "ipamblocks");
    cluster.send(Method::DELETE, &blocks, json!({})).await;
    assert_eq!(allocations(&cluster).await, BTreeMap::new());
    adopt_as_advised(&cluster).await;
    assert_eq!(allocations(&cluster).await, allocated);
    assert_eq!(indexes(&cluster).await, indexed);
    assert_healthy(&cluster).await;

    deploy(&cluster, "small/later", 7).await;
    assert_eq!(doubled(&cluster), [] as [IpAddr; 0]);
    // No operator runs, so only the plugin frees addresses.
    end_pods(&cluster, "small").await;
    let mut kept = allocated;
    kept.retain(|_, allocation| !allocation.owner.starts_with("small/"));
    assert_eq!(allocations(&cluster).await, kept);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn deleted_blocks_return_with_their_owners_handles_and_affinities_v1() {
    deleted_blocks_return(ApiGroup::V1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn deleted_blocks_return_with_their_owners_handles_and_affinities_v3() {
    deleted_blocks_return(ApiGroup::V3).await;
}
