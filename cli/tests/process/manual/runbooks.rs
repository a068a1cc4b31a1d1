//! Runs the commands of the runbooks, each in the situation that its alert reports, and compares
//! the output with the document. What `doctor` and `status` say of the operator in these situations
//! is in a golden file. The examples in `docs/ipamctl.md` run last, because they change the
//! cluster.
//!
//! The API server has the objects of an example cluster. Pods of it stand for the replicas of
//! the operator: the API server forwards their ports to the state of a simulated operator.

use std::fmt::Write as _;
use std::fs::{File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;
use std::time::Duration;

use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, BlockKind, ClusterKind, Config, ConfigKind, HandleKind, PoolKind};
use ipam::{ErrorClass, StoreError, Table};
use ipam_client::{Connection, Dependency, KubeStore};
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_objects::{ApiGroup, Update};
use ipam_operator::observe::dependencies::Dependencies;
use ipam_tests::control_plane::{
    ControlPlane, create, create_namespace, get, remove, replace, tool,
};
use ipam_tests::crash::assert_no_crash;
use ipam_tests::golden::golden;
use ipam_tests::script::World;
use serde_json::{Value, json};
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::support::kubelet;
use crate::support::sandbox_errors::{BLOCK_LIMIT, of_calico};
use crate::support::shell::repo;

/// Time that replaces the times in the output.
const TIME: &str = "2026-01-15T10:00:00Z";
/// Time that replaces the end of a permission for an hour.
const HOUR_LATER: &str = "2026-01-15T11:00:00Z";

/// Path that the chart gives to the configuration file.
const CONFIG: &str = "/etc/ipam-operator/config.yaml";
/// Answer of an API server to a write without permission, in JSON.
const FORBIDDEN: &str = concat!(
    r#"User \"system:serviceaccount:ipam-operator:ipam-operator\" "#,
    r#"cannot update resource \"ipamblocks\""#
);

/// Pods of the operator, and their nodes.
const REPLICAS: [(&str, &str); 2] = [
    ("ipam-operator/ipam-operator-7d9c6bb8f4-5xkqz", "worker-1"),
    ("ipam-operator/ipam-operator-7d9c6bb8f4-m8w2t", "worker-2"),
];

/// Commands that lead to the situation of an alert, as in `tests/cases`.
const SITUATIONS: [(&str, &str); 15] = [
    ("IPAMConfigInvalid", "config broken"),
    ("IPAMDatastoreLocked", "datastore locked"),
    (
        "IPAMLeaksNotReclaimed",
        "live pod batch/import-11 on worker-3 ips 10.48.0.43\nwait 15m",
    ),
    (
        "IPAMMassDeparture",
        "departed 0.5 2 10m\nnode worker-1 gone\nnode worker-2 gone",
    ),
    ("IPAMOperatorClockSkew", "skew 45s"),
    ("IPAMOperatorClusterCheckFailed", "guid other"),
    ("IPAMOperatorConfigRejected", "config-file modus: audit"),
    (
        "IPAMOperatorListEmpty",
        "trust empty no\nnode worker-1 gone\nnode worker-2 gone\nnode worker-3 gone",
    ),
    ("IPAMOperatorPaused", "paused yes"),
    (
        "IPAMOperatorReleasesFailing",
        "fail block 10.48.0.32/28 conflict\nwait 15m",
    ),
    (
        "IPAMOperatorStale",
        "fail block 10.48.0.32/28 conflict\nwait 15m",
    ),
    (
        "IPAMOperatorWritesForbidden",
        "fail block 10.48.0.32/28 forbidden\nwait 15m",
    ),
    ("IPAMOtherCollectorActive", "controllers 15m"),
    ("IPAMReclaimingDisabled", "controllers 0s"),
    ("IPAMReleasesBraked", "brake 0.05 4 1h\nwait 15m"),
];

/// Further alerts, whose situations [`operator`] and [`replicas`] create.
const OTHER_SITUATIONS: [&str; 4] = [
    "IPAMOperatorAPIGroupUnstable",
    "IPAMOperatorDependencySilent",
    "IPAMOperatorLeaderless",
    "IPAMOperatorNotSynced",
];

/// Returns the commands that create the example cluster. Its only enabled pool is full: 43 of the
/// addresses are in use by pods, 6 are leaked, and the others are in their cooldown. One pod uses
/// the address of another pod. The node `worker-4` was deleted.
fn cluster() -> String {
    let mut script =
        "blocks-per-node 1\npool default-ipv4 10.48.0.0/26 size 28\npool batch 10.49.0.0/24 disabled\n\
                      node worker-1\nnode worker-2\nnode worker-3\n"
            .to_owned();
    let mut pods = "pod shop/search-0 on worker-2 ips 10.48.0.3\n".to_owned();
    for block in 0..4 {
        let _ = write!(
            script,
            "block 10.48.0.{}/28 worker-{}",
            block * 16,
            block + 1
        );
        for at in 0..16 {
            let (name, runs) = match (block, at) {
                (0 | 1, _) => (format!("shop/web-{}", block * 16 + at), true),
                (2, 0..10) => (format!("shop/cart-{at}"), true),
                // The pod has a second address, which it does not use.
                (2, 10) => ("shop/cart-0".into(), false),
                (2, _) => (format!("batch/import-{at}"), false),
                (_, 0) => ("shop/db-0".into(), true),
                _ => {
                    let _ = write!(script, " .{at}~60s");
                    continue;
                }
            };
            let handle = name.replace('/', "-");
            let _ = write!(
                script,
                " .{at}=k8s-pod-network.{handle}:{name}@worker-{}",
                block + 1
            );
            if runs {
                let (node, ip) = (block % 3 + 1, block * 16 + at);
                let _ = writeln!(pods, "pod {name} on worker-{node} ips 10.48.0.{ip}");
            }
        }
        script.push('\n');
    }
    // A client crashed and left a handle behind, whose block was deleted since.
    script += "block 10.49.0.0/28 worker-1 .0=k8s-pod-network.batch-old:batch/old@worker-1\n\
               handles\nblock 10.49.0.0/28 gone\nrow worker-1 10.49.0.0/28 gone\n";
    script + &pods
}

/// Returns the state of a replica of the operator in the situation of an alert, as JSON.
fn operator(alert: &str, leads: bool) -> String {
    let mut world = World::default();
    let active = if leads { "yes" } else { "no" };
    let situation = SITUATIONS.iter().find(|(name, _)| *name == alert);
    let script = situation.map_or("", |(_, script)| script);
    // The log names each address whose release fails, so only one is leaked.
    let used = if script.starts_with("fail ") {
        44..48
    } else {
        0..0
    };
    let used: String = used
        .map(|ip| {
            format!(
                "pod batch/import-{} on worker-3 ips 10.48.0.{ip}\n",
                ip - 32
            )
        })
        .collect();
    world
        .say(&format!(
            "active {active}\n{}{used}step\n{script}\nstep",
            cluster()
        ))
        .unwrap_or_else(|e| panic!("{alert}: {e}"));
    let forbidden = |resource: &str| {
        let user = "system:serviceaccount:ipam-operator:ipam-operator";
        StoreError::Forbidden(format!(
            "User \"{user}\" cannot list resource \"{resource}\""
        ))
    };
    match alert {
        "IPAMOperatorNotSynced" | "IPAMOperatorNoClusterSeries" => {
            let state = SyncState::NotSynced(forbidden("pods").to_string());
            let update = Update::Sync(ResourceKind::Pod, state);
            world.operator.view.apply(&update);
        }
        "IPAMOperatorAPIGroupUnstable" => {
            let update = Update::OtherGroup(Some(ApiGroup::V3));
            world.operator.view.apply(&update);
        }
        "IPAMOperatorAuditsFailing" => {
            let error = forbidden("blockaffinities").to_string();
            let observer = world.observer();
            observer.observe_failed_audit(ErrorClass::Forbidden, &error);
        }
        "IPAMOperatorDependencySilent" => {
            let silent = || vec![(Dependency::Watch("Pod"), Duration::from_secs(240))];
            world.observer().status.dependencies = Dependencies::new(silent);
        }
        _ => {}
    }
    world.step();
    let mut status = world.observer().status.json();
    status["leader"] = leads.into();
    let status = status
        .to_string()
        .replace("fault of the test case", FORBIDDEN);
    // The configuration file of the simulation has a random name of six characters.
    let file = format!("{}/.tmp", std::env::temp_dir().display());
    match status.split_once(&file) {
        Some((before, after)) => format!("{before}{CONFIG}{}", &after[6..]),
        None => status,
    }
}

/// Returns for each replica whether it leads in the situation of an alert. A second replica exists
/// only if the alert is about replicas.
fn replicas(alert: &str) -> &'static [bool] {
    match alert {
        "IPAMOperatorLeaderless" => &[false, false],
        "IPAMOperatorTwoLeaders" => &[true, true],
        "IPAMOperatorAbsent" | "IPAMOperatorReplicaDown" | "IPAMOperatorRestarting" => {
            &[true, false]
        }
        _ => &[true],
    }
}

/// Returns the state of the container of a replica in the situation of an alert.
fn container(alert: &str, replica: usize) -> Value {
    let (waiting, restarts) = match (alert, replica) {
        ("IPAMOperatorAbsent", _) => (Some("ImagePullBackOff"), 0),
        ("IPAMOperatorReplicaDown", 1) => (Some("CrashLoopBackOff"), 4),
        ("IPAMOperatorRestarting", 0) => (None, 7),
        _ => (None, 0),
    };
    let state = match waiting {
        Some(reason) => json!({ "waiting": { "reason": reason } }),
        None => json!({ "running": {} }),
    };
    json!({ "name": "ipam-operator", "image": "", "imageID": "", "ready": waiting.is_none(),
        "restartCount": restarts, "state": state })
}

/// An API server with the objects of the example, and a folder with the programs.
struct Example {
    plane: ControlPlane,
    /// Shared by all requests, because each new connection costs a TLS handshake.
    connection: Connection,
    folder: tempfile::TempDir,
}

impl Example {
    async fn start() -> Self {
        let plane = ControlPlane::start(ApiGroup::V1).await;
        let folder = tempfile::tempdir().expect("a folder");
        symlink(env!("CARGO_BIN_EXE_ipamctl"), folder.path().join("ipamctl")).expect("linked");
        let kubectl = folder.path().join("kubectl");
        // No kubelet has logs of the pods.
        let script = format!(
            "#!/bin/bash\n[[ \" $* \" == *' logs '* ]] && exec cat log\nexec {} \"$@\"\n",
            tool("kubectl").display()
        );
        std::fs::write(&kubectl, script).expect("written");
        std::fs::set_permissions(kubectl, Permissions::from_mode(0o755)).expect("may be run");
        let connection = plane.connection().await;
        let example = Self {
            plane,
            connection,
            folder,
        };
        example.fill().await;
        example
    }

    async fn fill(&self) {
        let store = KubeStore::new(self.plane.connection().await, ApiGroup::V1);
        let (mut world, script) = (World::default(), cluster());
        world.say(&script).unwrap_or_else(|e| panic!("{e}"));
        copy::<ClusterKind>(&world, &store).await;
        let config = Config {
            strict_affinity: true,
            max_blocks_per_host: 1,
            cooldown_seconds: 1200,
            ..Config::default()
        };
        let created = Table::<ConfigKind>::create(&store, &(), config).await;
        created.expect("created");
        copy::<PoolKind>(&world, &store).await;
        copy::<BlockKind>(&world, &store).await;
        copy::<AffinityKind>(&world, &store).await;
        copy::<HandleKind>(&world, &store).await;
        for namespace in ["shop", "batch", "ipam-operator"] {
            create_namespace(&self.connection.client(), namespace).await;
        }
        let workload = json!({ "name": "x", "image": "x" });
        for line in script.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["node", name] => {
                    let node = json!({ "apiVersion": "v1", "kind": "Node",
                        "metadata": { "name": name } });
                    create(&self.connection.client(), "/api/v1/nodes", &node).await;
                }
                ["pod", pod, "on", node, "ips", ip] => {
                    let status =
                        json!({ "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }] });
                    self.create_pod(pod, node, &status, &workload).await;
                }
                _ => {}
            }
        }
        let pending = json!({ "phase": "Pending" });
        self.create_pod("shop/web-32", "worker-1", &pending, &workload)
            .await;
        let event = json!({ "apiVersion": "v1", "kind": "Event", "type": "Warning",
            "metadata": { "name": "web-32.1" }, "reason": "FailedCreatePodSandBox",
            "message": of_calico(BLOCK_LIMIT),
            "involvedObject": { "kind": "Pod", "namespace": "shop", "name": "web-32" } });
        create(
            &self.connection.client(),
            "/api/v1/namespaces/shop/events",
            &event,
        )
        .await;
    }

    async fn create_pod(&self, pod: &str, node: &str, status: &Value, container: &Value) {
        let (namespace, name) = pod.split_once('/').expect("a namespace");
        let labels = json!({ "app.kubernetes.io/name": namespace });
        let object = json!({ "apiVersion": "v1", "kind": "Pod",
            "metadata": { "name": name, "labels": labels }, "spec": { "nodeName": node,
            "hostNetwork": namespace == "ipam-operator",
            "containers": [container] } });
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        create(&self.connection.client(), &path, &object).await;
        self.set_status(&format!("{path}/{name}"), status).await;
    }

    async fn set_status(&self, path: &str, status: &Value) {
        let object = self.connection.client().request::<Value>(get(path)).await;
        let mut object = object.expect("exists");
        object["status"] = status.clone();
        replace(
            &self.connection.client(),
            &format!("{path}/status"),
            &object,
        )
        .await;
    }

    /// Starts the replicas of the operator in the situation of an alert.
    async fn start_operator(&self, alert: &str) {
        for (n, ((pod, node), leads)) in REPLICAS.into_iter().zip(replicas(alert)).enumerate() {
            let status = {
                let log = self.folder.path().join("log");
                let log = File::options().create(true).append(true).open(log);
                // The chart selects this format.
                let format = tracing_subscriber::fmt().json().flatten_event(true);
                let log = format.with_writer(log.expect("a file"));
                let _logging = log.finish().set_default();
                operator(alert, *leads)
            };
            let answer = move |asked_pod: &str, path: &str| {
                assert_eq!(asked_pod, pod);
                match path.split('?').next() {
                    Some("/status") => Some(status.clone()),
                    // No release is overdue.
                    Some("/explain") => Some(json!({ "state": "grace" }).to_string()),
                    _ => None,
                }
            };
            let port = kubelet::start_with(answer).await;
            let kubelet = json!({ "addresses": [{ "type": "InternalIP", "address": "127.0.0.1" }],
                "daemonEndpoints": { "kubeletEndpoint": { "Port": port } } });
            let path = format!("/api/v1/nodes/{node}");
            self.set_status(&path, &kubelet).await;
            let status = json!({ "phase": "Running", "containerStatuses": [container(alert, n)] });
            // There is no Lease, so replicas that elect a leader have none.
            let args = json!(["run", format!("--leader-elect={}", !leads)]);
            let spec = json!({ "name": "ipam-operator", "image": "x", "args": args });
            self.create_pod(pod, node, &status, &spec).await;
        }
    }

    async fn stop_operator(&self, alert: &str) {
        for ((pod, _), _) in REPLICAS.iter().zip(replicas(alert)) {
            let pod = pod.replace('/', "/pods/");
            // No kubelet confirms the end of the pod.
            let path = format!("/api/v1/namespaces/{pod}?gracePeriodSeconds=0");
            remove(&self.connection.client(), &path).await;
        }
        std::fs::remove_file(self.folder.path().join("log")).expect("removed");
    }

    /// Runs a command as in a terminal with 120 columns, and returns its output.
    fn run(&self, command: &str) -> String {
        let path = std::env::var("PATH").unwrap_or_default();
        let kubeconfig = self.plane.access().kubeconfig.expect("a file");
        let done = Command::new("bash")
            .args(["-c", command])
            .current_dir(self.folder.path())
            .env("PATH", format!("{}:{path}", self.folder.path().display()))
            .env("KUBECONFIG", kubeconfig)
            .env("COLUMNS", "120")
            .env("NO_COLOR", "1")
            .env("USER", "alice")
            .output()
            .expect("bash runs");
        assert_no_crash(&done);
        let text = String::from_utf8([done.stdout, done.stderr].concat()).expect("text");
        assert!(!text.is_empty(), "{command} prints nothing");
        assert_ne!(done.status.code(), Some(1), "{command} fails: {text}");
        // `check` mentions the pod only once it is a minute old.
        let text = text.replace(
            " Also, 1 pod is waiting for an IP address. Run `ipamctl doctor`.",
            "",
        );
        with_fixed_time(&String::from_iter(
            text.lines().map(|line| format!("{line}\n")),
        ))
    }
}

/// Stores the objects of a kind on a server.
async fn copy<K: StoredKind>(world: &World, store: &KubeStore)
where
    KubeStore: Table<K>,
{
    for row in world.store.rows::<K>() {
        let created = Table::<K>::create(store, &row.key, row.value).await;
        created.expect("created");
    }
}

/// Replaces all times, which differ between two runs.
fn with_fixed_time(text: &str) -> String {
    let words = text.split_inclusive([' ', '"', '=', '\n']);
    let fixed = words.map(|word| match word.split_once('Z') {
        Some((time, rest)) if time.as_bytes().get(10) == Some(&b'T') => format!("{TIME}{rest}"),
        _ => word.to_owned(),
    });
    let until = |time| format!("until: \"{time}");
    let fixed: String = fixed.collect();
    fixed.replace(&until(TIME), &until(HOUR_LATER))
}

/// Replaces the address of the API server, whose port differs in each run.
fn with_fixed_server(text: &str) -> String {
    let Some((before, rest)) = text.split_once("the cluster is https://127.0.0.1:") else {
        return text.to_owned();
    };
    let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    format!("{before}the cluster is https://api.example:6443{after}")
}

/// Returns a document in which the output of each command is what the command prints now.
async fn with_current_output(example: &Example, path: &str) -> String {
    let text = std::fs::read_to_string(repo(path)).expect("found");
    let mut parts = text.split("```console\n$ ");
    let mut made = parts.next().expect("an introduction").to_owned();
    for part in parts {
        let (command, rest) = part.split_once('\n').expect("a command");
        let (_, after) = rest.split_once("```").expect("an end");
        let section = made.rsplit("\n## ").next().and_then(|s| s.lines().next());
        let alert = section.unwrap_or_default().to_owned();
        example.start_operator(&alert).await;
        let output = with_fixed_server(&example.run(command));
        let output = crate::support::shell::with_fixed_revision(&output);
        example.stop_operator(&alert).await;
        made += &format!("```console\n$ {command}\n{output}```{after}");
    }
    made
}

/// Returns what `doctor` and `status` say of the operator in the situation of each alert.
async fn operator_in_each_situation(example: &Example) -> String {
    let doctor = r"ipamctl doctor -o wide | grep -E '^(Operator|Problem [0-9]+: .*(operator|clock|Dependency))'";
    let status = r"ipamctl status | sed -n '/^REPLICA/,$p'";
    let alerts = SITUATIONS.map(|(alert, _)| alert);
    let mut made = String::new();
    for alert in alerts.into_iter().chain(OTHER_SITUATIONS) {
        example.start_operator(alert).await;
        let _ = writeln!(
            made,
            "# {alert}\n{}{}",
            example.run(doctor),
            example.run(status)
        );
        example.stop_operator(alert).await;
    }
    made
}

/// Runs the searches of the log whose output the runbooks omit. Each must find a line.
async fn search_logs(example: &Example) {
    let text = std::fs::read_to_string(repo("docs/runbooks.md")).expect("found");
    let mut count = 0;
    for section in text.split("\n## ") {
        let alert = section.lines().next().expect("a heading");
        let searches = section
            .lines()
            .filter(|line| line.starts_with("kubectl ") && line.contains("| grep "));
        for command in searches {
            example.start_operator(alert).await;
            example.run(command);
            example.stop_operator(alert).await;
            count += 1;
        }
    }
    assert!(count >= 3, "{count}");
}

// While the test waits for a command, a worker runs the kubelets.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn documents_show_what_their_commands_print() {
    let example = Example::start().await;
    let situations = operator_in_each_situation(&example).await;
    search_logs(&example).await;
    let mut made = vec![("cli/tests/golden/live/alerts.txt", situations)];
    for path in ["docs/runbooks.md", "docs/ipamctl.md"] {
        made.push((path, with_current_output(&example, path).await));
    }
    golden(made);
}
