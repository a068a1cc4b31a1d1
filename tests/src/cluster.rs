//! A cluster with real controllers and without containers.
//!
//! The API server, the controller manager and the scheduler are those of Kubernetes.
//! [`agents`] simulate the nodes: they assign addresses with the library as a network plugin does,
//! and inject its [`faults`]. The Helm chart is installed, and [`operators`] runs the operator's
//! program for each pod of its Deployment. Meanwhile, [`checker`] checks every write to etcd.
//!
//! [`scenario`] runs the texts below `controller/tests/cluster/scenarios`.

pub mod agents;
pub mod checker;
pub mod disruptions;
mod failure;
pub mod faults;
pub mod load;
pub mod machines;
pub mod operators;
pub mod plugin;
mod restore;
pub mod scenario;
mod settings;
pub mod soak;
pub mod stalls;
mod taints;
pub mod view;
pub mod writes;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agents::Agents;
use checker::{Checker, Limits, Reclaimed};
use http::Method;
use ipam::MonotonicClock;
use ipam_client::{Connection, KubeStore};
use ipam_objects::ApiGroup;
use kube::Client;
use operators::{NAME, NAMESPACE, Operators, ProcessUsage};
use plugin::Plugin;
use serde_json::{Value, json};
use tokio::sync::{OnceCell, RwLock};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::interval;
use writes::Write;

pub use self::failure::logs_in;
pub use self::restore::BeforeRestore;
use crate::control_plane::{ControlPlane, Process, create, free_ports, helm, tool};
use crate::proxy::{Overdue, Proxy};
use crate::{repo, say};

/// Interval at which waiting pods and the operator's processes are checked.
const TICK: Duration = Duration::from_millis(200);
/// Maximum time for which a step waits for its condition.
const DEADLINE: Duration = Duration::from_secs(180);

/// Everything that observes the writes of the cluster.
struct Observers {
    clock: MonotonicClock,
    agents: Arc<Agents>,
    /// The steps of the agents, which must not be cut short when a restore ends the observation.
    steps: Mutex<JoinSet<()>>,
    checker: Mutex<Checker>,
    operators: Mutex<Operators>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Observers {
    fn apply(&self, write: &Write) {
        lock(&self.checker).apply(self.clock.elapsed(), write);
        lock(&self.operators).apply(write);
        let mut steps = lock(&self.steps);
        self.agents.apply(write, &mut steps);
        while let Some(ended) = steps.try_join_next() {
            ended.expect("no agent panics");
        }
    }

    /// Applies the writes `first`, and then those of etcd from `revision` on.
    async fn follow(self: Arc<Self>, etcd: Client, first: Vec<Write>, mut revision: u64) {
        let mut ticks = interval(TICK);
        first.iter().for_each(|write| self.apply(write));
        loop {
            ticks.tick().await;
            writes::follow(&etcd, &mut revision, |write| self.apply(&write)).await;
        }
    }

    async fn tick(self: Arc<Self>) {
        let mut ticks = interval(TICK);
        loop {
            ticks.tick().await;
            lock(&self.checker).tick(self.clock.elapsed());
            lock(&self.operators).tick();
        }
    }
}

/// A running cluster.
pub struct TestCluster {
    /// The API server and etcd; locked for writing while the API server restarts.
    pub plane: RwLock<ControlPlane>,
    /// Client of an administrator.
    pub client: Client,
    /// API group of Calico's kinds.
    pub group: ApiGroup,
    observers: Arc<Observers>,
    /// The folder with the logs of the control plane.
    logs: PathBuf,
    /// Between the operator and the API server, if a scenario interrupts requests of the operator.
    proxy: OnceCell<Proxy>,
    /// Ends with the cluster.
    _tasks: JoinSet<()>,
    /// The tasks that observe the cluster. If one of them panics, the checker sees nothing any
    /// more.
    observing: [AbortHandle; 2],
    /// The controllers of Kubernetes.
    _controllers: Vec<Process>,
}

impl TestCluster {
    /// Starts a cluster without nodes and pools. `program` is the operator's binary.
    pub async fn start(group: ApiGroup, program: &Path, limits: Limits) -> Self {
        let mut cluster = Self::without_controllers(group, program, limits).await;
        cluster._controllers = controllers(cluster.plane.get_mut());
        cluster
    }

    /// Does the same as [`Self::start`], without the controllers of Kubernetes: nothing
    /// creates or schedules pods.
    pub async fn without_controllers(group: ApiGroup, program: &Path, limits: Limits) -> Self {
        failure::remember_panics();
        let further = [
            "--storage-media-type=application/json",
            "--default-unreachable-toleration-seconds=1",
        ];
        let plane = ControlPlane::start_with(group, &further).await;
        let connection = plane.connection().await;
        let client = connection.client();
        let plugin = Plugin::new(KubeStore::new(connection, group), 1);
        let observers = Arc::new(Observers {
            clock: MonotonicClock::start(),
            agents: Arc::new(Agents::new(client.clone(), plugin)),
            steps: Mutex::default(),
            checker: Mutex::new(Checker::new(limits)),
            operators: Mutex::new(Operators::new(program)),
        });
        create_settings(&client, group).await;
        let etcd = plane.etcd_client();
        let (existing, revision) = writes::current(&etcd).await;
        let mut tasks = JoinSet::new();
        let observing = [
            tasks.spawn(observers.clone().follow(etcd, existing, revision + 1)),
            tasks.spawn(observers.clone().tick()),
        ];
        Self {
            _controllers: Vec::new(),
            logs: plane.file(""),
            plane: RwLock::new(plane),
            client,
            group,
            observers,
            proxy: OnceCell::new(),
            _tasks: tasks,
            observing,
        }
    }

    /// Returns the simulated nodes.
    pub fn agents(&self) -> &Agents {
        &self.observers.agents
    }

    /// Returns the checker.
    pub fn checker(&self) -> MutexGuard<'_, Checker> {
        lock(&self.observers.checker)
    }

    /// Returns the operator's containers.
    pub fn operators(&self) -> MutexGuard<'_, Operators> {
        lock(&self.observers.operators)
    }

    /// Adds a node with labels.
    pub async fn add_node(&self, name: &str, zone: &str, owner: &str) {
        let labels = json!({ "kubernetes.io/hostname": name, "kubernetes.io/os": "linux",
            "kubernetes.io/arch": "amd64",
            "topology.kubernetes.io/zone": zone,
            "ipam-tests/scenario": owner });
        let node = json!({ "apiVersion": "v1", "kind": "Node",
            "metadata": { "name": name, "labels": labels } });
        self.send(Method::POST, "/api/v1/nodes", node).await;
    }

    /// Adds a pool such as `10.0.0.0/16@26`. With an owner, only pods on the nodes of this scenario
    /// use it.
    pub async fn add_pool(&self, name: &str, pool: &str, owner: &str) {
        let (cidr, size) = pool.split_once('@').expect("CIDR@block size");
        let size: u8 = size.parse().expect("a number");
        let (selector, uses) = if owner.is_empty() {
            ("all()".into(), json!(["Workload", "Tunnel"]))
        } else {
            (
                format!("ipam-tests/scenario == '{owner}'"),
                json!(["Workload"]),
            )
        };
        let spec = json!({ "cidr": cidr, "blockSize": size, "nodeSelector": selector,
            "allowedUses": uses });
        let version = self.group.api_version();
        let pool = json!({ "apiVersion": version, "kind": "IPPool",
            "metadata": { "name": name }, "spec": spec });
        self.send(Method::POST, &format!("/apis/{version}/ippools"), pool)
            .await;
    }

    /// Runs helm with the chart: `install` or `upgrade`, and the values.
    pub async fn helm(&self, command: &str, values: &[&str]) {
        let chart = repo("charts/ipam-operator").display().to_string();
        let plane = self.plane.read().await;
        let access = format!("--kubeconfig={}", plane.file("kubeconfig").display());
        let fixed = [command, NAME, &chart, &access, "--namespace", NAMESPACE];
        let args: Vec<_> = fixed
            .iter()
            .chain(values)
            .map(ToString::to_string)
            .collect();
        // All scenarios share one task, and would miss short states while it is blocked.
        let run = move || helm(&args.iter().map(String::as_str).collect::<Vec<_>>());
        let done = tokio::task::spawn_blocking(run).await.expect("helm runs");
        done.unwrap_or_else(|e| panic!("helm {command} {values:?}: {e}"));
    }

    /// Installs the operator. With `proxied`, its requests pass a proxy, so that a scenario can
    /// interrupt them, and the checker learns when the control plane keeps the operator waiting.
    pub async fn install(&self, values: &[&str], proxied: bool) {
        self.helm("install", &[&["--create-namespace"], values].concat())
            .await;
        let plane = self.plane.read().await;
        let mut access = plane.access_as(&plane.token_of(NAMESPACE, NAME).await);
        if proxied {
            let connection = Connection::new(access).await.expect("a client");
            let start = || self.start_proxy(connection.client());
            access = self.proxy.get_or_init(start).await.access();
        }
        self.operators().allow(access.kubeconfig.expect("a file"));
    }

    async fn start_proxy(&self, client: Client) -> Proxy {
        let proxy = Proxy::start_secure(client).await;
        let observers = self.observers.clone();
        proxy.report_overdue(move |change| {
            let stalls = &mut lock(&observers.checker).stalls;
            match change {
                Overdue::Began => stalls.begin(observers.clock.elapsed()),
                Overdue::Ended => stalls.end(observers.clock.elapsed()),
            }
        });
        proxy
    }

    /// Removes the operator and its Lease, so that another one can be installed.
    pub async fn uninstall(&self) {
        let uninstall = ["uninstall", NAME, "--namespace", NAMESPACE];
        self.plane.read().await.helm(&uninstall);
        self.operators().forbid();
        let has_ended = async || self.checker().pods(&format!("{NAMESPACE}/"), |_| true) == 0;
        self.until("the operator has ended", has_ended).await;
        let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases");
        self.send(Method::DELETE, &leases, json!({})).await;
    }

    /// Returns the proxy between the operator and the API server.
    ///
    /// # Panics
    /// The operator was installed without a proxy.
    pub fn proxy(&self) -> &Proxy {
        self.proxy.get().expect("a proxy")
    }

    /// Starts a second collector of leaks, which knows nothing of the first one. Returns its process
    /// and its port for metrics and probes.
    pub async fn collector(&self) -> (Process, u16) {
        let plane = self.plane.read().await;
        let [port, admin, _] = free_ports();
        let args = [
            "run".into(),
            format!("--kubeconfig={}", plane.file("kubeconfig").display()),
            format!("--listen=127.0.0.1:{port}"),
            format!("--admin-listen=127.0.0.1:{admin}"),
            "--leader-elect=false".into(),
            "--mode=enforce".into(),
            "--leak-grace-period=2s".into(),
        ];
        let program = self.operators().program().to_owned();
        let process = Process::start(&program, &args, &plane.file("collector.log"));
        (process, port)
    }

    /// Waits for a condition.
    ///
    /// # Panics
    /// The condition does not hold in time.
    pub async fn until(&self, what: &str, mut holds: impl AsyncFnMut() -> bool) {
        let (started, mut ticks) = (MonotonicClock::start(), interval(TICK));
        while !holds().await {
            ticks.tick().await;
            self.assert_observed();
            if started.elapsed() >= DEADLINE {
                let mut found = self.checker().errors();
                found.extend(self.agents().unused_faults());
                panic!("{what}: not within {DEADLINE:?}: {found:#?}");
            }
        }
    }

    /// Waits until a replica of the operator acts.
    pub async fn until_a_replica_leads(&self) {
        let leads = async || self.operators().active_page().is_some();
        self.until("a replica leads", leads).await;
    }

    fn assert_observed(&self) {
        let observed = self.observing.iter().all(|task| !task.is_finished());
        assert!(observed, "the observation of the cluster has panicked");
    }

    /// Reads an object, but not while the API server restarts.
    ///
    /// # Panics
    /// The request fails.
    pub async fn read(&self, path: &str) -> Value {
        let _serving = self.plane.read().await;
        self.get(path)
            .await
            .unwrap_or_else(|| panic!("{path} cannot be read"))
    }

    /// Sends a GET request; returns the response, or `None` if the request fails.
    pub async fn get(&self, path: &str) -> Option<Value> {
        self.client
            .request(crate::control_plane::get(path))
            .await
            .ok()
    }

    /// Sends another request, but not while the API server restarts.
    ///
    /// # Panics
    /// The request fails.
    pub async fn send(&self, method: Method, path: &str, body: Value) {
        let kind = match method {
            Method::PATCH => "application/merge-patch+json",
            _ => "application/json",
        };
        let request = http::Request::builder().method(&method).uri(path);
        let request = request
            .header("content-type", kind)
            .body(body.to_string().into_bytes());
        let _serving = self.plane.read().await;
        let done = self.client.request_text(request.expect("a request")).await;
        done.unwrap_or_else(|e| panic!("{method} {path}: {e}\n{body}"));
    }

    /// Waits until the cluster is at rest and nothing is wrong in it. Returns what is still wrong
    /// after the deadline, or what was wrong at any time.
    pub async fn rest(&self) -> Vec<String> {
        let (started, mut ticks) = (MonotonicClock::start(), interval(TICK));
        let (mut restarted, mut before) = (false, Vec::new());
        loop {
            ticks.tick().await;
            self.assert_observed();
            let (wrong, indexes, errors) = {
                let checker = self.checker();
                (checker.finish(), checker.wrong_indexes(), checker.errors())
            };
            if wrong.is_empty() || !errors.is_empty() || started.elapsed() >= DEADLINE {
                return wrong;
            }
            // A new process of the operator audits handles and affinities at once, the others every
            // hour. A release that is not complete yet needs no repair.
            let remain = wrong.len() == indexes.len() && indexes == before;
            if remain && !std::mem::replace(&mut restarted, true) {
                say(format!("to be repaired: {indexes:#?}"));
                self.operators().restart("-TERM");
            }
            before = indexes;
        }
    }

    /// Asserts that the cluster comes to rest, and prints how long it took to reclaim leaks.
    ///
    /// # Panics
    /// Something was wrong at any time, or is still wrong.
    pub async fn settle(&self) {
        let mut wrong = self.rest().await;
        wrong.extend(self.agents().unused_faults());
        assert!(wrong.is_empty(), "{wrong:#?}");
        let ProcessUsage { starts, peak_mib } = self.operators().usage();
        let peak_mib = peak_mib.expect("the memory of an operator was read");
        let checker = self.checker();
        let times = |disturbed: bool, time: fn(&Reclaimed) -> Duration| {
            let leaks = checker.reclaimed();
            let leaks = leaks.filter(|leak| leak.after_disturbance.is_some() == disturbed);
            distribution(leaks.map(time).collect())
        };
        let recovery = checker
            .reclaimed()
            .filter_map(|leak| leak.after_disturbance.filter(|time| *time < leak.took));
        say(format!(
            "{}: {} leaks reclaimed; {starts} starts of the operator, {peak_mib:.0} MiB at most\n\
             by the operator alone, before its first disturbance: {}\n\
             the same without its waits for the control plane: {}\n\
             by the operator alone, afterwards: {}\n\
             those that a disturbance delayed, counted from the last one: {}",
            self.group,
            checker.leaks("").1,
            times(false, |leak| leak.took),
            times(false, |leak| leak.own_delay),
            times(true, |leak| leak.took),
            distribution(recovery.collect()),
        ));
    }
}

/// Describes how many times there are, and how long they are.
fn distribution(mut times: Vec<Duration>) -> String {
    times.sort();
    let [half, most, all] = [50, 90, 100].map(|percent| percentile(&times, percent));
    let count = times.len();
    format!("{count}, half within {half:.1} s, 90 % within {most:.1} s, all within {all:.1} s")
}

/// Returns the time in seconds that a share of the sorted times does not exceed.
fn percentile(times: &[Duration], percent: usize) -> f64 {
    let time = times.get(percent * times.len().saturating_sub(1) / 100);
    time.copied().unwrap_or_default().as_secs_f64()
}

/// Creates the cluster-wide settings of Calico, with a short cooldown of released addresses.
async fn create_settings(client: &Client, group: ApiGroup) {
    let version = group.api_version();
    let (kind, plural) = match group {
        ApiGroup::V1 => ("IPAMConfig", "ipamconfigs"),
        ApiGroup::V3 => ("IPAMConfiguration", "ipamconfigurations"),
    };
    let ipam =
        json!({ "autoAllocateBlocks": true, "strictAffinity": false, "ipCooldownSeconds": 2 });
    for (kind, plural, spec) in [
        (
            "ClusterInformation",
            "clusterinformations",
            json!({ "datastoreReady": true }),
        ),
        (kind, plural, ipam),
    ] {
        let object = json!({ "apiVersion": version, "kind": kind,
            "metadata": { "name": "default" }, "spec": spec });
        create(client, &format!("/apis/{version}/{plural}"), &object).await;
    }
}

/// Starts the controller manager and the scheduler.
fn controllers(plane: &ControlPlane) -> Vec<Process> {
    let file = |name: &str| plane.file(name).display().to_string();
    let common = [
        format!("--kubeconfig={}", file("kubeconfig")),
        "--kube-api-qps=500".into(),
        "--kube-api-burst=1000".into(),
        "--leader-elect=false".into(),
        "--secure-port=0".into(),
    ];
    let start = |name: &str, own: &[String]| {
        let args = [&common, own].concat();
        Process::start(&tool(name), &args, &plane.file(&format!("{name}.log")))
    };
    let of_manager = [
        format!("--service-account-private-key-file={}", file("sa.key")),
        "--controllers=*,-ttl,-bootstrap-signer-controller".into(),
        // Nodes have no leases, and stay ready until a scenario marks them as unreachable.
        "--node-monitor-grace-period=8760h".into(),
        "--node-eviction-rate=10".into(),
    ];
    vec![
        start("kube-controller-manager", &of_manager),
        start("kube-scheduler", &[]),
    ]
}
