//! A control plane and two nodes with Calico's programs on a bridge. This process acts as their
//! kubelets. Each node and each pod is a network namespace with its name.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use ipam_objects::ApiGroup;
use ipam_rigs::{assert_isolated, ip, until};
use ipam_tests::control_plane::{ControlPlane, Process};
use ipam_tests::repo;
use ipam_tests::terminal::Terminal;
use ipnet::IpNet;
use serde_json::{Value, json};

pub const NODES: [&str; 2] = ["n1", "n2"];
/// The address of the API server on the bridge, which has no route to the pods.
pub const BRIDGE: &str = "172.31.0.1";
/// The range of the pool `main`.
pub const MAIN: &str = "10.70.0.0/24";
const FELIX: &str = "calico-felix";

/// How the nodes route the traffic of pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    Vxlan,
    DualStackVxlan,
    /// No encapsulation, and a mesh of confd and BIRD.
    Bgp,
}

impl Network {
    /// Returns the network of a scenario.
    pub fn for_scenario(name: &str) -> Self {
        if name.starts_with("bgp-") {
            Self::Bgp
        } else if name.ends_with("dual-stack") {
            Self::DualStackVxlan
        } else {
            Self::Vxlan
        }
    }

    /// Returns the programs of a node that write its routes.
    pub fn routing_programs(self) -> &'static [&'static str] {
        match self {
            Self::Vxlan | Self::DualStackVxlan => &[FELIX],
            Self::Bgp => &[FELIX, "confd", "bird"],
        }
    }
}

pub struct Folders {
    pub calico: PathBuf,
    /// Has `ipamctl` and `ipam-operator`.
    pub programs: PathBuf,
    pub logs: PathBuf,
}

pub struct Pod {
    pub node: &'static str,
    pub ips: Vec<IpAddr>,
}

pub struct Cluster {
    pub terminal: Terminal,
    pub pods: BTreeMap<String, Pod>,
    pub folders: Folders,
    pub kubeconfig: String,
    pub network: Network,
    agents: Vec<Process>,
    _plane: ControlPlane,
}

/// Returns a VXLAN pool as Calico's clients store it.
pub fn pool(name: &str, cidr: &str) -> Value {
    let size = if cidr.contains(':') { 125 } else { 29 };
    let spec = json!({"cidr": cidr, "blockSize": size, "vxlanMode": "Always", "ipipMode": "Never",
        "natOutgoing": true, "nodeSelector": "all()", "allowedUses": ["Workload", "Tunnel"]});
    calico("IPPool", name, spec)
}

fn calico(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": ApiGroup::V1.api_version(), "kind": kind, "metadata": {"name": name}, "spec": spec})
}

impl Cluster {
    /// Starts a cluster with the pool `main`, perhaps `main-v6`, and a pod on each node.
    pub async fn start(folders: Folders, network: Network) -> Self {
        assert_isolated();
        ip("link set lo up");
        ip("link add hub address 02:00:00:00:00:01 up type bridge");
        ip(&format!("address add {BRIDGE}/24 dev hub"));
        let further = [
            "--bind-address=0.0.0.0",
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
        ];
        let plane = ControlPlane::start_on(6443, ApiGroup::V1, &further).await;
        let access = plane.access_as("first").kubeconfig.expect("a file");
        let text = std::fs::read_to_string(&access).expect("readable");
        std::fs::write(&access, text.replace("127.0.0.1", BRIDGE)).expect("written");
        let mut cluster = Self {
            terminal: Terminal::new(&folders.programs.join("ipamctl"), &text),
            pods: BTreeMap::new(),
            folders,
            kubeconfig: access.display().to_string(),
            network,
            agents: Vec::new(),
            _plane: plane,
        };
        cluster.install_calico().await;
        for (number, node) in (11..).zip(NODES) {
            cluster.add_node(node, number).await;
            cluster.add_pod(&format!("first-{node}"), node, None).await;
        }
        cluster
    }

    fn is_dual_stack(&self) -> bool {
        self.network == Network::DualStackVxlan
    }

    /// Runs a script that must succeed, and returns its output.
    pub async fn shell(&self, script: &str) -> String {
        let ended = self.terminal.shell(&format!("set -e\n{script}")).await;
        assert_eq!(ended.status, 0, "{script}: {ended:?}");
        ended.output
    }

    pub async fn create(&self, object: &Value) {
        self.shell(&format!("echo '{object}' | kubectl create -f -"))
            .await;
    }

    async fn install_calico(&self) {
        let crds = self.folders.calico.join("crds");
        self.shell(&format!(
            "for folder in /run /var/lib /var/log; do mount -t tmpfs none $folder; done
             kubectl delete crd --all
             kubectl create -f '{}'
             kubectl wait crd --all --for condition=Established --timeout 5m",
            crds.display()
        ))
        .await;
        let information = json!({"datastoreReady": true, "calicoVersion": "v3.32.1",
            "clusterType": "k8s,kdd", "clusterGUID": "5f1d3c0a"});
        self.create(&calico("ClusterInformation", "default", information))
            .await;
        let mut main = pool("main", MAIN);
        if self.network == Network::Bgp {
            main["spec"]["vxlanMode"] = "Never".into();
        }
        self.create(&main).await;
        if self.is_dual_stack() {
            self.create(&pool("main-v6", "fd70::/120")).await;
        }
    }

    async fn add_node(&mut self, node: &str, number: u8) {
        let address = format!("172.31.0.{number}");
        let mut annotations = json!({"projectcalico.org/IPv4Address": format!("{address}/24")});
        ip(&format!("netns add {node}"));
        ip(&format!(
            "link add to-{node} up master hub type veth peer name eth0 netns {node}"
        ));
        ip(&format!("-n {node} link set lo up"));
        ip(&format!("-n {node} link set eth0 up"));
        ip(&format!("-n {node} address add {address}/24 dev eth0"));
        ip(&format!("-n {node} route add default via {BRIDGE}"));
        if self.is_dual_stack() {
            let address = format!("fd31::{number}/64");
            ip(&format!("-n {node} address add {address} dev eth0 nodad"));
            annotations["projectcalico.org/IPv6Address"] = address.into();
        }
        self.create(&json!({"apiVersion": "v1", "kind": "Node",
            "metadata": {"name": node, "annotations": annotations},
            "status": {"addresses": [{"type": "InternalIP", "address": address}],
                "conditions": [{"type": "Ready", "status": "True"}]}}))
            .await;
        self.start_agent(node, "tunnel-allocator", &[]);
        if self.network == Network::Bgp {
            self.start_bgp(node).await;
        } else {
            let read = format!("kubectl get node {node} -o json");
            let has_tunnel = async || self.shell(&read).await.contains("VXLANTunnelAddr");
            until(&format!("{node} has a tunnel address"), has_tunnel).await;
        }
        self.start_agent(node, FELIX, &[]);
    }

    /// Starts confd with its own copy of the templates for IPv4, and BIRD with what confd writes.
    async fn start_bgp(&mut self, node: &str) {
        let folder = self.folders.logs.join(format!("{node}-confd"));
        let folder = folder.display().to_string();
        self.shell(&format!(
            r#"cp -rL '{calico}/confd-templates' '{folder}'
               cd '{folder}'
               mkdir -p config
               rm conf.d/bird6*
               sed -i -e 's|/etc/calico/confd|{folder}|' -e 's|"bird -p|"{calico}/bird -p|' \
                 -e 's|sv hup bird|kill -HUP $(tail -n1 {starts})|' conf.d/*"#,
            calico = self.folders.calico.display(),
            starts = self.starts_file(node, "bird").display(),
        ))
        .await;
        self.start_agent(node, "confd", &[&folder]);
        let config = format!("{folder}/config/bird.cfg");
        let options = ["-R", "-d", "-s", "/run/bird.ctl", "-c", &config];
        self.start_agent(node, "bird", &options);
    }

    /// Returns the file that has the process id of each start of a program.
    pub fn starts_file(&self, node: &str, program: &str) -> PathBuf {
        self.folders.logs.join(format!("{node}-{program}.starts"))
    }

    fn start_agent(&mut self, node: &str, program: &str, options: &[&str]) {
        let starts = self.starts_file(node, program);
        let mut arguments = vec![
            "netns".into(),
            "exec".into(),
            node.into(),
            repo("tests/rigs/traffic/agent").display().to_string(),
            node.into(),
            starts.display().to_string(),
            self.folders.calico.join(program).display().to_string(),
        ];
        arguments.extend(options.iter().map(ToString::to_string));
        let environment = [
            ("KUBECONFIG".into(), self.kubeconfig.clone()),
            ("DUAL_STACK".into(), self.is_dual_stack().to_string()),
        ];
        let log = starts.with_extension("log");
        self.agents.push(Process::start_with(
            Path::new("ip"),
            &arguments,
            &environment,
            &log,
        ));
    }

    async fn call_plugin(&self, command: &str, pod: &str, node: &str) -> String {
        let config = json!({"cniVersion": "0.3.1", "name": "k8s-pod-network", "type": "calico",
            "datastore_type": "kubernetes", "calico_api_group": ApiGroup::V1.api_version(),
            "nodename": node, "nodename_file_optional": true, "mtu": 1400, "log_level": "error",
            "policy": {"type": "k8s"}, "kubernetes": {"kubeconfig": self.kubeconfig},
            "ipam": {"type": "calico-ipam", "assign_ipv6": self.is_dual_stack().to_string()}});
        self.shell(&format!(
            "export CNI_COMMAND={command} CNI_PATH='{}' CNI_NETNS=/run/netns/{pod} CNI_IFNAME=eth0
             export CNI_CONTAINERID=$(echo {pod} | sha256sum | cut -c-64)
             export CNI_ARGS='IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME={pod}'
             echo '{config}' | ip netns exec {node} \"$CNI_PATH/calico\"",
            self.folders.calico.display()
        ))
        .await
    }

    /// Starts a pod, with any address or a certain one.
    pub async fn add_pod(&mut self, name: &str, node: &'static str, address: Option<&str>) {
        let request =
            address.map(|ip| json!({"cni.projectcalico.org/ipAddrs": json!([ip]).to_string()}));
        self.create(&json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "annotations": request},
            "spec": {"nodeName": node, "containers": [{"name": "a", "image": "a"}]}}))
            .await;
        ip(&format!("netns add {name}"));
        let result = self.call_plugin("ADD", name, node).await;
        let result: Value = serde_json::from_str(&result).expect("JSON");
        let ips: Vec<IpAddr> = result["ips"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|entry| serde_json::from_value::<IpNet>(entry["address"].clone()))
            .map(|net| net.expect("an address").addr())
            .collect();
        assert_eq!(ips.len(), 1 + usize::from(self.is_dual_stack()), "{result}");
        let entries: Vec<Value> = ips.iter().map(|ip| json!({"ip": ip})).collect();
        let running = json!({"metadata": {"annotations": {"cni.projectcalico.org/ipAddrs": null}},
            "status": {"phase": "Running", "podIP": ips[0], "podIPs": entries}});
        self.shell(&format!(
            "kubectl patch pod {name} --subresource status --type merge -p '{running}'"
        ))
        .await;
        self.pods.insert(name.into(), Pod { node, ips });
    }

    /// Removes a pod without calling the plugin, which leaks its addresses.
    pub async fn lose_pod(&mut self, name: &str) {
        self.pods.remove(name);
        self.shell(&format!("kubectl delete pod {name} --force"))
            .await;
        ip(&format!("netns delete {name}"));
    }

    pub async fn remove_pod(&mut self, name: &str) {
        self.call_plugin("DEL", name, self.pods[name].node).await;
        self.lose_pod(name).await;
    }

    pub async fn replace_pod(&mut self, name: &str) {
        let node = self.pods[name].node;
        self.remove_pod(name).await;
        self.add_pod(&format!("next-{name}"), node, None).await;
    }
}
