//! Compares the answers of `ipamctl history` with the record of the network plugin, while pods start
//! and end all the time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use axum::http::Method;
use chrono::TimeDelta;
use fastrand::Rng;
use futures::future::join_all;
use ipam::{Clock as _, SystemClock, Time};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_objects::text::to_rfc3339;
use ipam_tests::cluster::logs_in;
use ipam_tests::cluster::plugin::Plugin;
use ipam_tests::control_plane::{ControlPlane, Process, create};
use ipam_tests::crash::{assert_no_crash, assert_no_crash_in_logs, has_crashed};
use ipam_tests::large::process::signal;
use ipam_tests::proxy::{LastingFault, Proxy, Spoil};
use ipam_tests::say;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::block_in_place;
use tokio::time::interval;

const NODE: &str = "n";
/// Longest lives of the pods that run side by side, in tenths of a second.
const LIVES: [u64; 8] = [5, 20, 80, 80, 120, 120, 200, 400];
const QUESTIONS: usize = 300;

/// What the plugin has done with an address. Each change happened during its call.
struct Record {
    ip: IpAddr,
    pod: String,
    add: [Time; 2],
    /// The end of time until the call.
    del: [Time; 2],
}

struct Scene {
    plane: ControlPlane,
    plugin: Plugin,
    records: Mutex<Vec<Record>>,
    pods: AtomicU64,
    /// Held for reading during each call of the plugin.
    calls: tokio::sync::RwLock<()>,
    logs: TempDir,
}

impl Drop for Scene {
    fn drop(&mut self) {
        assert_no_crash_in_logs(logs_in(self.logs.path()));
    }
}

async fn pass(tenths: u64) {
    let mut ticks = interval(Duration::from_millis(100));
    for _ in 0..=tenths {
        ticks.tick().await;
    }
}

fn ipamctl(args: &[&str]) -> std::process::Output {
    let program = Path::new(env!("CARGO_BIN_EXE_ipam-operator")).with_file_name("ipamctl");
    let done = block_in_place(|| Command::new(program).args(args).output());
    let done = done.expect("cargo test --workspace builds ipamctl, too");
    assert_no_crash(&done);
    done
}

impl Scene {
    /// The pool of IPv4 is small, so that each address has many owners. Those of IPv6 stay free for
    /// longer than the uncertainty of an end, so that some answers are "nobody".
    async fn new() -> Self {
        let plane = ControlPlane::start(ApiGroup::V1).await;
        let client = plane.client().await;
        let version = plane.group.api_version();
        let information = json!({"datastoreReady": true, "clusterGUID": "guid"});
        for (kind, name, spec) in [
            ("ClusterInformation", "default", information),
            (
                "IPPool",
                "v4",
                json!({"cidr": "10.1.0.0/28", "blockSize": 28}),
            ),
            (
                "IPPool",
                "v6",
                json!({"cidr": "fd00::/122", "blockSize": 122}),
            ),
        ] {
            let path = format!("/apis/{version}/{}s", kind.to_lowercase());
            let metadata = json!({ "name": name });
            let object =
                json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec});
            create(&client, &path, &object).await;
        }
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": NODE}});
        create(&client, "/api/v1/nodes", &node).await;
        Self {
            plugin: Plugin::new(KubeStore::new(plane.connection().await, plane.group), 1),
            plane,
            records: Mutex::default(),
            pods: AtomicU64::new(0),
            calls: tokio::sync::RwLock::default(),
            logs: tempfile::tempdir().expect("a folder"),
        }
    }

    /// Starts and ends pods one after the other, for ever.
    async fn churn(&self, longest: u64) {
        loop {
            let number = self.pods.fetch_add(1, Relaxed);
            let pod = format!("default/pod-{number}");
            let call = self.calls.read().await;
            let before = SystemClock.now();
            let object = json!({"spec": {"nodeName": NODE}});
            let network = self
                .plugin
                .add(&pod, &object, None)
                .await
                .expect("assigned");
            let add = [before, SystemClock.now()];
            let records = network.addresses().map(|ip| Record {
                ip,
                pod: pod.clone(),
                add,
                del: [Time::MAX_UTC; 2],
            });
            self.records.lock().expect("free").extend(records);
            drop(call);

            pass(Rng::with_seed(number).u64(longest / 2..longest)).await;
            let _call = self.calls.read().await;
            let before = SystemClock.now();
            self.plugin
                .release(&network.handle)
                .await
                .expect("released");
            let mut records = self.records.lock().expect("free");
            let own = records.iter_mut().filter(|record| record.pod == pod);
            own.for_each(|record| record.del = [before, SystemClock.now()]);
        }
    }

    fn log(&self, name: &str) -> PathBuf {
        self.logs.path().join(format!("{name}.log"))
    }

    /// Starts a replica, and waits until it observes.
    async fn start(&self, name: &str, kubeconfig: &Path, further: &[&str]) -> Process {
        let fixed = "run --mode=audit --log-tenancies=true --listen=127.0.0.1:0 \
                     --admin-listen=127.0.0.1:0 --lease-namespace=default --lease-duration=6s";
        let words = fixed.split_whitespace().chain(further.iter().copied());
        let mut args: Vec<String> = words.map(Into::into).collect();
        args.push(format!("--kubeconfig={}", kubeconfig.display()));
        let program = Path::new(env!("CARGO_BIN_EXE_ipam-operator"));
        let process = Process::start(program, &args, &self.log(name));
        self.until(name, |log| log.contains("tenancy=began")).await;
        process
    }

    async fn until(&self, name: &str, holds: impl Fn(&str) -> bool) {
        let read = || std::fs::read_to_string(self.log(name)).expect("a log");
        for _ in 0..900 {
            let log = read();
            assert!(!has_crashed(None, &log), "{log}");
            if holds(&log) {
                return;
            }
            pass(2).await;
        }
        panic!("not within three minutes: {}", read());
    }

    /// Dumps the cluster between two calls of the plugin, and waits until a replica has confirmed
    /// that time. Returns the time.
    async fn dump(&self, file: &str, replica: &str) -> Time {
        let no_calls = self.calls.write().await;
        let kubeconfig = self.plane.file("kubeconfig").display().to_string();
        let done = ipamctl(&["collect", file, "--kubeconfig", &kubeconfig]);
        assert!(done.status.success(), "{done:?}");
        let dumped = SystemClock.now();
        drop(no_calls);
        let is_confirmed = |log: &str| {
            let last = log.rsplit_once("through=");
            let through = last.and_then(|(_, rest)| rest.split(' ').next()?.parse::<Time>().ok());
            through > Some(dumped + TimeDelta::seconds(3))
        };
        self.until(replica, is_confirmed).await;
        dumped
    }

    /// Asks about random addresses at random times since `start`, and asserts that no answer is
    /// wrong. Returns how often each was given, and the causes of the gaps.
    async fn ask(&self, start: Time, replica: &str) -> BTreeMap<String, usize> {
        let file = self
            .plane
            .file(&format!("{replica}.json"))
            .display()
            .to_string();
        let dumped = self.dump(&file, replica).await;
        let _no_calls = self.calls.write().await;
        let records = self.records.lock().expect("free");
        let logs = self.logs.path().display().to_string();
        let mut random = Rng::with_seed(1);
        let mut counts = BTreeMap::new();
        for _ in 0..QUESTIONS {
            let ip = records[random.usize(..records.len())].ip;
            let offset = random.i64(0..(dumped - start).num_milliseconds());
            let time = start + TimeDelta::milliseconds(offset);
            let question = format!(
                "history {ip} --at {} --from {file} --dumped-at {} --logs {logs} -o json",
                to_rfc3339(time),
                to_rfc3339(dumped)
            );
            let done = ipamctl(&Vec::from_iter(question.split(' ')));
            let result: Value =
                serde_json::from_slice(&done.stdout).unwrap_or_else(|_| panic!("{done:?}"));
            let own = Vec::from_iter(records.iter().filter(|record| record.ip == ip));
            assert!(is_right(&result, &own, time), "{question}: {result:#}");
            let summary = &result["summary"];
            let gaps = summary["gaps"].as_array().expect("a list").iter();
            for word in gaps.map(|gap| &gap["cause"]).chain([&summary["answer"]]) {
                let word = word.as_str().expect("a word");
                *counts.entry(word.to_owned()).or_default() += 1;
            }
        }
        say(format!("{counts:?}"));
        counts
    }
}

/// Returns whether an answer agrees with the records of its address.
fn is_right(result: &Value, records: &[&Record], time: Time) -> bool {
    let items = result["items"].as_array().expect("a list");
    let is_named = |record: &Record| items.iter().any(|item| item["owner"] == record.pod);
    let is_possible = |record: &Record| (record.add[0]..=record.del[1]).contains(&time);
    let is_certain = |record: &Record| (record.add[1]..=record.del[0]).contains(&time);
    let names_possible = records.iter().any(|r| is_named(r) && is_possible(r));
    let omits_certain = records.iter().any(|r| !is_named(r) && is_certain(r));
    match result["summary"]["answer"].as_str().expect("an answer") {
        "owner" => items.len() == 1 && names_possible && !omits_certain,
        "candidates" => names_possible && !omits_certain,
        "nobody" => items.is_empty() && !omits_certain,
        "candidates-or-nobody" => !omits_certain,
        other => other == "unknown",
    }
}

async fn disrupt_and_ask(scene: &Scene, proxy: &Proxy) {
    let direct = scene.plane.file("kubeconfig");
    let proxied = proxy.access().kubeconfig.expect("a file");
    let leads = |log: &str| log.contains("acquired leadership");
    let first = scene.start("first", &direct, &[]).await;
    scene.until("first", leads).await;
    let start = SystemClock.now();
    let second = scene
        .start("second", &proxied, &["--log-format=json"])
        .await;
    pass(200).await;
    let calm = scene.ask(start, "first").await;
    assert!(!calm.contains_key("unknown"), "{calm:?}");
    assert!(calm["owner"] >= 5 && calm["nobody"] >= 5, "{calm:?}");

    let start = SystemClock.now();
    drop(first);
    scene.until("second", leads).await;

    // The watch of the blocks goes silent, and then finds its revision expired.
    proxy.disturb(Some(LastingFault {
        concerns: |_, path| path.contains("/ipamblocks?timeoutSeconds"),
        one_of: 1,
        spoil: Spoil::Silent,
    }));
    pass(60).await;
    proxy.spoil(Method::GET, "/ipamblocks?timeoutSeconds", Spoil::Event(410));
    proxy.disturb(None);
    let has_relisted = |log: &str| {
        let after = log.rsplit_once("relisting").map_or("", |(_, rest)| rest);
        proxy.done() && after.contains("tenancy=began") && after.contains("tenancy=observing")
    };
    scene.until("second", has_relisted).await;

    drop(second);
    pass(50).await;
    let third = scene.start("third", &direct, &["--log-level=off"]).await;
    pass(200).await;
    let disrupted = scene.ask(start, "third").await;
    for word in ["owner", "nobody", "unknown", "interrupted", "not-observed"] {
        assert!(disrupted.contains_key(word), "{word}: {disrupted:?}");
    }
    signal(third.id().expect("runs"), "-TERM");
    scene
        .until("third", |log| log.contains("tenancy=stopped"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn no_answer_is_wrong_through_a_failover_a_relist_and_a_kill() {
    let scene = Scene::new().await;
    let proxy = Proxy::start(scene.plane.client().await).await;
    tokio::select! {
        () = Box::pin(disrupt_and_ask(&scene, &proxy)) => {}
        _ = join_all(LIVES.map(|longest| scene.churn(longest))) => {}
    }
}
