//! Tests that a healthy cluster has no problems while pods start and end all the time, and that
//! real ones are still found: by `ipamctl check`, in the dump of `ipamctl collect`, and by the audit
//! of the operator.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures::future::join_all;
use ipam::{AutoAssign, Ipam, SystemClock, Use};
use ipam_client::KubeStore;
use ipam_metrics::further::{FINDINGS, LAST_AUDIT};
use ipam_objects::ApiGroup;
use ipam_tests::cluster::plugin::{Network, Plugin};
use ipam_tests::control_plane::{ControlPlane, create, remove};
use ipam_tests::crash::assert_no_crash;
use kube::Client;
use kube::api::{Patch, PatchParams};
use kube::core::Request;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::{Running, get, operator};

const NODES: [&str; 3] = ["a", "b", "c"];
const PODS: &str = "/api/v1/namespaces/default/pods";
/// Maximum number of runs of a command until one has met a change.
const RUNS: usize = 60;

/// The kubelets and network plugins of the nodes. They lose no call.
struct Nodes {
    client: Client,
    plugin: Plugin,
    ended: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Nodes {
    async fn patch(&self, pod: &str, patch: Value) {
        let request = Request::new(PODS);
        let (how, patch) = (PatchParams::default(), Patch::Merge(patch));
        let request = request.patch_subresource("status", pod, &how, &patch);
        let done = self.client.request_text(request.expect("a request")).await;
        done.expect("patched");
    }

    /// Writes the addresses of a pod to its annotations, as the plugin does.
    async fn annotate(&self, pod: &str, ips: &[String]) {
        let annotations = json!({"cni.projectcalico.org/podIPs": ips.join(","),
            "cni.projectcalico.org/podIP": ips.first().map_or("", String::as_str)});
        let patch = json!({"metadata": {"annotations": annotations}});
        self.patch(pod, patch).await;
    }

    async fn create(&self, name: &str, node: &str) -> Value {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
            "spec": {"nodeName": node, "containers": [{"name": "x", "image": "x"}]}});
        create(&self.client, PODS, &pod).await
    }

    async fn report(&self, pod: &str, ips: &[String]) {
        let container = json!({"name": "x", "image": "x", "imageID": "x", "ready": true,
            "restartCount": 0, "state": {"running": {}}});
        let all = Value::from_iter(ips.iter().map(|ip| json!({ "ip": ip })));
        let status = json!({"phase": "Running", "podIP": ips[0], "podIPs": all,
            "containerStatuses": [container]});
        self.patch(pod, json!({ "status": status })).await;
    }

    async fn start(&self, name: &str, node: &str) -> Network {
        let pod = self.create(name, node).await;
        let key = format!("default/{name}");
        let network = self.plugin.add(&key, &pod, None).await.expect("assigned");
        self.annotate(name, &network.ips).await;
        let ips: Vec<String> = network.addresses().map(|ip| ip.to_string()).collect();
        self.report(name, &ips).await;
        network
    }

    /// Starts and ends pods, one after the other: by a deletion, by force, and as those of a Job.
    async fn churn(&self, node: &str) {
        for n in (0..).take_while(|_| !self.is_stopped.load(Relaxed)) {
            let name = format!("{node}-{n}");
            let network = self.start(&name, node).await;
            let delete = async |grace: u32| {
                let path = format!("{PODS}/{name}?gracePeriodSeconds={grace}");
                remove(&self.client, &path).await;
            };
            let (is_forced, is_job) = (n % 3 == 1, n % 3 == 2);
            if !is_job {
                delete(if is_forced { 0 } else { 30 }).await;
            }
            if !is_forced {
                self.annotate(&name, &[]).await;
            }
            let released = self.plugin.release(&network.handle).await;
            released.expect("released");
            if is_job {
                let status = json!({"status": {"phase": "Succeeded"}});
                self.patch(&name, status).await;
            }
            if !is_forced {
                delete(0).await;
            }
            self.ended.fetch_add(1, Relaxed);
        }
    }
}

fn ipamctl(args: &[&str]) -> Output {
    let program = Path::new(env!("CARGO_BIN_EXE_ipam-operator")).with_file_name("ipamctl");
    let done = Command::new(program).args(args).output();
    let done = done.expect("cargo test --workspace builds ipamctl, too");
    assert_no_crash(&done);
    done
}

fn notes(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into()
}

/// Runs `check`, asserts its problems, and returns its notes.
fn check(source: [&str; 2], want: &[String]) -> String {
    let done = ipamctl(&["check", "-o", "json", source[0], source[1]]);
    let result: Value = serde_json::from_slice(&done.stdout).unwrap_or_else(|_| panic!("{done:?}"));
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let line = |item: &Value| format!("{} {}", text(&item["kind"]), text(&item["object"]));
    let items = result["items"].as_array().expect("a list");
    assert_eq!(Vec::from_iter(items.iter().map(line)), want, "{source:?}");
    let status = if want.is_empty() { 0 } else { 2 };
    assert_eq!(done.status.code(), Some(status));
    notes(&done)
}

/// Runs `collect`, asserts the problems of its dump, and returns its notes.
fn collect(kubeconfig: &str, want: &[String]) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("dump.json").display().to_string();
    let done = ipamctl(&["collect", &file, "--kubeconfig", kubeconfig]);
    assert!(done.status.success(), "{done:?}");
    assert_eq!(check(["--from", &file], want), "", "the dump is complete");
    notes(&done)
}

/// Runs a command at least `times` times, and until it has left out something that had changed.
fn repeat(times: usize, command: impl Fn() -> String) {
    let mut has_met_change = false;
    for run in 1..=RUNS {
        let notes = command();
        let count = notes.matches("could not be confirmed by reading").count();
        assert!(count <= 1 && notes.lines().count() == count, "{notes}");
        has_met_change |= count == 1;
        if has_met_change && run >= times {
            return;
        }
    }
    panic!("no run has met a change");
}

/// Returns the series of the findings of an operator's first audit that are not zero.
async fn first_audit(kubeconfig: &str) -> Vec<String> {
    let listen = ["--listen", "127.0.0.1:0", "--mode", "audit"];
    let mut running = Running::start(operator(&["run", "--kubeconfig", kubeconfig]).args(listen));
    let (address, mut ticks) = (
        running.address(),
        tokio::time::interval(Duration::from_millis(100)),
    );
    for _ in 0..1200 {
        ticks.tick().await;
        let (_, page) = get(&address, "/metrics").expect("answers");
        if page.lines().any(|line| line.starts_with(LAST_AUDIT.name)) {
            let series = format!("{}{{", FINDINGS.name);
            let found = |line: &&str| line.starts_with(&series) && !line.ends_with(" 0");
            return page.lines().filter(found).map(Into::into).collect();
        }
    }
    panic!("no audit has ended");
}

/// Runs the three programs side by side, each several times.
async fn look(kubeconfig: &str, times: usize, problems: &[String], findings: &[&str]) {
    let own = || (kubeconfig.to_owned(), problems.to_vec());
    let (file, want) = own();
    let checks =
        spawn_blocking(move || repeat(2 * times, || check(["--kubeconfig", &file], &want)));
    let (file, want) = own();
    let dumps = spawn_blocking(move || repeat(2 * times, || collect(&file, &want)));
    for _ in 0..times {
        // It blocks, which on this task would stop the nodes in the middle of their calls.
        let (file, runtime) = (kubeconfig.to_owned(), Handle::current());
        let audit = spawn_blocking(move || runtime.block_on(first_audit(&file)));
        assert_eq!(audit.await.expect("an audit ends"), findings);
    }
    checks.await.expect("check finds what it should");
    dumps.await.expect("the dumps show what they should");
}

async fn install(client: &Client) {
    let pool = |cidr: &str, selector: &str| json!({"cidr": cidr, "nodeSelector": selector});
    let information = json!({"datastoreReady": true, "clusterGUID": "churn"});
    for (kind, name, spec) in [
        ("ClusterInformation", "default", information),
        ("IPPool", "v4", pool("10.1.0.0/16", "all()")),
        ("IPPool", "v6", pool("fd00::/112", "all()")),
        ("IPPool", "spare", pool("10.2.0.0/16", "!all()")),
    ] {
        let version = ApiGroup::V1.api_version();
        let path = format!("/apis/{version}/{}s", kind.to_lowercase());
        let object =
            json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
        create(client, &path, &object).await;
    }
    for name in NODES {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}});
        create(client, "/api/v1/nodes", &node).await;
    }
}

/// Plants a leak in a block that changes all the time, and a finding. Returns both.
async fn plant(nodes: &Nodes, store: KubeStore) -> Vec<String> {
    let owner = [
        ("namespace", "default"),
        ("pod", "lost"),
        ("node", NODES[0]),
    ];
    let owner = owner.map(|(key, value)| (key.into(), value.into()));
    let request = AutoAssign::new(NODES[0], Use::Workload).v4(1);
    let request = request.handle("lost").attrs(owner.into());
    let got = Ipam::new(store, SystemClock).auto_assign(&request).await;
    let leaked = got.expect("assigned").v4.expect("requested").ips[0].addr();
    nodes.create("stray", NODES[0]).await;
    nodes.report("stray", &["10.2.0.7".into()]).await;
    let finding = "used-unallocated IP/10.2.0.7".into();
    vec![format!("leaked IP/{leaked}"), finding]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn busy_cluster_has_exactly_its_real_problems() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let store = KubeStore::new(plane.connection().await, plane.group);
    let nodes = Nodes {
        client: plane.client().await,
        plugin: Plugin::new(store.clone(), 1),
        ended: AtomicUsize::new(0),
        is_stopped: AtomicBool::new(false),
    };
    install(&nodes.client).await;
    nodes.start("stable", NODES[0]).await;
    let kubeconfig = plane.access().kubeconfig.expect("a file");
    let kubeconfig = kubeconfig.display().to_string();
    let looks = async {
        look(&kubeconfig, 4, &[], &[]).await;
        let (planted, ended) = (plant(&nodes, store).await, nodes.ended.load(Relaxed));
        let series = r#"ipam_findings{kind="used-unallocated",severity="error"} 1"#;
        look(&kubeconfig, 1, &planted, &[series]).await;
        assert!(ended > 0 && nodes.ended.load(Relaxed) > ended);
        nodes.is_stopped.store(true, Relaxed);
    };
    tokio::join!(looks, join_all(NODES.map(|node| nodes.churn(node))));
}
