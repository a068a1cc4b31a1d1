//! A control plane and two real nodes on a bridge, in the namespaces of this process.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::Method;
use ipam_objects::ApiGroup;
use ipam_rigs::{assert_isolated, ip, until};
use ipam_tests::control_plane::{ControlPlane, Process, create, create_namespace, get, tool};
use ipam_tests::terminal::Terminal;
use ipnet::Ipv4Net;
use kube::Client;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::node::Node;
use crate::oracle::Oracle;
use crate::workloads::NAMESPACE;

pub const CALICO: &str = "/apis/crd.projectcalico.org/v1";
/// Contains all pools.
pub const POD_NETWORK: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);
/// The link that connects the nodes with the control plane.
pub const BRIDGE: &str = "nodes";
/// The address of the Service `kubernetes`. The API server listens on it, so pods need no proxy.
const API_SERVER: &str = "198.18.0.1";

/// What the log `pods.log` has of each change of a pod.
const POD_COLUMNS: &str = "NAME:.metadata.name,NODE:.spec.nodeName,PHASE:.status.phase,\
    IP:.status.podIP,ANNOTATED:.metadata.annotations.cni\\.projectcalico\\.org/podIP,\
    WAITING:.status.containerStatuses[0].state.waiting.reason,\
    CONDITIONS:.status.conditions[?(@.status==\"True\")].type,DELETED:.metadata.deletionTimestamp";

pub struct Cluster {
    pub oracle: Arc<Oracle>,
    pub terminal: Terminal,
    pub client: Client,
    pub nodes: [Node; 2],
    /// A DEL is lost if its arguments contain a line of this file.
    pub lost_dels: PathBuf,
    logs: PathBuf,
    watching: JoinSet<()>,
    _programs: [Process; 3],
    pub plane: ControlPlane,
}

impl Cluster {
    /// Starts a cluster without pools, and waits until its nodes are ready.
    pub async fn start(work: &Path, logs: &Path) -> Self {
        create_the_network();
        let further = [
            "--bind-address=0.0.0.0",
            &format!("--advertise-address={API_SERVER}"),
            "--kubelet-preferred-address-types=InternalIP",
            // Pods get the tokens of their service accounts.
            "--disable-admission-plugins=",
        ];
        let plane = ControlPlane::start_on(443, ApiGroup::V1, &further).await;
        let client = plane.client().await;
        let kubeconfig = std::fs::read_to_string(plane.file("kubeconfig")).expect("readable");
        let of_nodes = kubeconfig.replace("127.0.0.1", API_SERVER);
        std::fs::write(work.join("run/kubeconfig"), of_nodes).expect("written");
        let lost_dels = work.join("run/lost-dels");
        std::fs::write(&lost_dels, "").expect("written");

        let nodes = [1, 2].map(|number| Node::start(number, work, logs));
        let oracle = Oracle::new(client.clone(), nodes.iter().map(Node::root).collect());
        let mut watching = JoinSet::new();
        watching.spawn(oracle.clone().watch());
        let cluster = Self {
            oracle,
            terminal: Terminal::new(&work.join("bin/ipamctl"), &kubeconfig),
            client,
            nodes,
            lost_dels,
            logs: logs.into(),
            watching,
            _programs: start_programs(&plane, logs),
            plane,
        };
        create_namespace(&cluster.client, NAMESPACE).await;
        let information = json!({"datastoreReady": true, "calicoVersion": "v3.32.1",
            "clusterType": "k8s,kdd", "clusterGUID": "5f1d3c0a9b7e4d268c4f0e1a2b3c4d5e"});
        cluster
            .create_calico("ClusterInformation", "default", information)
            .await;
        for node in &cluster.nodes {
            cluster.until_ready(node, true).await;
        }
        cluster
    }

    async fn create_calico(&self, kind: &str, name: &str, spec: Value) {
        let object = json!({"apiVersion": ApiGroup::V1.api_version(), "kind": kind,
            "metadata": { "name": name }, "spec": spec});
        let path = format!("{CALICO}/{}s", kind.to_lowercase());
        create(&self.client, &path, &object).await;
    }

    /// Adds the only pool, with blocks of four addresses.
    pub async fn add_pool(&self, addresses: u32) {
        let cidr = format!("10.244.0.0/{}", 32 - addresses.ilog2());
        let spec = json!({"cidr": cidr, "blockSize": 30, "nodeSelector": "all()",
            "allowedUses": ["Workload", "Tunnel"]});
        self.create_calico("IPPool", "default-ipv4", spec).await;
    }

    /// Waits until Kubernetes has marked a node as ready, or as not ready.
    pub async fn until_ready(&self, node: &Node, ready: bool) {
        let is_marked = async || {
            node.assert_alive();
            let object = self.get(&format!("/api/v1/nodes/{}", node.name)).await;
            let conditions = object["status"]["conditions"].as_array();
            let found = conditions.and_then(|all| all.iter().find(|one| one["type"] == "Ready"));
            found.is_some_and(|condition| (condition["status"] == "True") == ready)
        };
        let state = if ready { "ready" } else { "not ready" };
        until(&format!("{} is {state}", node.name), is_marked).await;
    }

    /// Returns an object or a list; null if it does not exist.
    pub async fn get(&self, path: &str) -> Value {
        match self.client.request(get(path)).await {
            Ok(object) => object,
            Err(kube::Error::Api(status)) if status.code == 404 => Value::Null,
            Err(other) => panic!("reading {path}: {other}"),
        }
    }

    /// Changes an object with a merge patch.
    pub async fn patch(&self, path: &str, change: Value) {
        let request = http::Request::builder()
            .method(Method::PATCH)
            .uri(path)
            .header("content-type", "application/merge-patch+json")
            .body(change.to_string().into_bytes());
        let done = self.client.request_text(request.expect("a request")).await;
        done.unwrap_or_else(|e| panic!("changing {path}: {e}"));
    }

    /// Records a fault unless a condition holds. The scenario goes on.
    pub fn expect(&self, holds: bool, otherwise: &str) {
        if !holds {
            self.oracle.record(otherwise.into());
        }
    }

    /// Returns all that was wrong at any time.
    pub fn faults(&mut self) -> BTreeSet<String> {
        let has_ended = self.watching.try_join_next().is_some();
        assert!(!has_ended, "the oracle has panicked");
        self.oracle.faults()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let server = self.plane.file("server.log");
        drop(std::fs::copy(server, self.logs.join("kube-apiserver.log")));
        let Ok(state) = std::fs::File::create(self.logs.join("end.log")) else {
            return;
        };
        let mut kubectl = self.plane.kubectl();
        kubectl
            .args(["get", "nodes,pods,leases,events", "-A", "-o", "wide"])
            .arg("--request-timeout=30s")
            .stdout(state);
        drop(kubectl.status());
    }
}

fn create_the_network() {
    assert_isolated();
    ip("link set lo up");
    ip(&format!("address add {API_SERVER}/32 dev lo"));
    // Without an address of its own, the bridge would change it whenever a node leaves.
    ip(&format!(
        "link add {BRIDGE} address 02:00:00:00:00:ff up type bridge"
    ));
    ip(&format!("address add 172.30.0.1/24 dev {BRIDGE}"));
    ip(&format!("route add {POD_NETWORK} dev {BRIDGE}"));
    // An address can move to the other node, so the bridge soon asks again who has it.
    ip(&format!(
        "ntable change name arp_cache dev {BRIDGE} base_reachable 2000 delay_probe 1000"
    ));
}

/// Starts the controller manager, the scheduler, and the log of the pods.
fn start_programs(plane: &ControlPlane, logs: &Path) -> [Process; 3] {
    let file = |name: &str| plane.file(name).display().to_string();
    let start = |program: &str, log: &str, own: &[&str]| {
        let mut arguments = vec![format!("--kubeconfig={}", file("kubeconfig"))];
        arguments.extend(own.iter().map(ToString::to_string));
        Process::start(&tool(program), &arguments, &logs.join(log))
    };
    let scheduler = ["--leader-elect=false", "--secure-port=0"];
    let manager = [
        "--leader-elect=false",
        "--secure-port=0",
        &format!("--service-account-private-key-file={}", file("sa.key")),
        &format!("--root-ca-file={}", file("certs/apiserver.crt")),
        // The default is a folder of the machine, which the program would create.
        &format!("--flex-volume-plugin-dir={}", file("volumes")),
        "--node-monitor-grace-period=30s",
    ];
    let watch = [
        "get",
        "pods",
        "--all-namespaces",
        "--watch",
        &format!("--cache-dir={}", file("cache")),
        &format!("--output=custom-columns={POD_COLUMNS}"),
    ];
    [
        start("kube-controller-manager", "controllers.log", &manager),
        start("kube-scheduler", "scheduler.log", &scheduler),
        start("kubectl", "pods.log", &watch),
    ]
}
