//! A machine with containerd and a kubelet, and what really runs on it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use ipam_rigs::{ip, until};
use ipam_tests::control_plane::Process;
use ipam_tests::repo;
use serde_json::Value;

use crate::cluster::{BRIDGE, POD_NETWORK};

/// The folder in which containerd has a folder for each container that it runs.
const TASKS: &str = "run/containerd/io.containerd.runtime.v2.task/k8s.io";

/// A running sandbox with an address of the pods' network on an interface.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sandbox {
    /// `namespace/name` of its pod, according to containerd.
    pub pod: String,
    pub ip: IpAddr,
    pub id: String,
}

pub struct Node {
    pub name: String,
    /// Arguments of the script `boot`.
    arguments: Vec<String>,
    logs: PathBuf,
    /// `None` while the machine is off.
    process: Option<Process>,
}

/// The file system of a node as its processes see it, from any task and across reboots.
#[derive(Clone)]
pub struct Root {
    pid_file: PathBuf,
}

impl Node {
    /// Switches a new machine on.
    pub fn start(number: u8, work: &Path, logs: &Path) -> Self {
        let folders = [work, logs].map(|folder| folder.display().to_string());
        let mut node = Self {
            name: format!("n{number}"),
            arguments: [&[number.to_string()], &folders[..]].concat(),
            logs: logs.into(),
            process: None,
        };
        node.switch_on();
        node
    }

    fn log(&self) -> PathBuf {
        self.logs.join(format!("{}-boot.log", self.name))
    }

    pub fn switch_on(&mut self) {
        let boot = repo("tests/rigs/nodes/boot");
        self.process = Some(Process::start(&boot, &self.arguments, &self.log()));
    }

    /// Ends all processes at once, as a power cut does. Only the disk remains.
    pub async fn switch_off(&mut self) {
        std::fs::write(self.file("run/power.off"), "").expect("written");
        let process = self.process.take().expect("is on");
        let is_off = async || process.has_ended();
        until(&format!("{} is off", self.name), is_off).await;
    }

    /// # Panics
    /// The machine has stopped by itself.
    pub fn assert_alive(&self) {
        if self.process.as_ref().is_some_and(Process::has_ended) {
            let log = std::fs::read_to_string(self.log()).unwrap_or_default();
            panic!("{} cannot run on this machine:\n{log}", self.name);
        }
    }

    pub fn root(&self) -> Root {
        let pid_file = self.log().with_extension("pid");
        Root { pid_file }
    }

    fn file(&self, path: &str) -> PathBuf {
        self.root().path().expect("is on").join(path)
    }

    /// Kills the kubelet. The containers go on running.
    pub async fn stop_kubelet(&self) {
        let ended = self.file("run/kubelet.ended");
        drop(std::fs::remove_file(&ended));
        std::fs::write(self.file("run/kubelet.off"), "").expect("written");
        until("a kubelet has ended", async || ended.exists()).await;
    }

    pub fn start_kubelet(&self) {
        std::fs::remove_file(self.file("run/kubelet.off")).expect("was stopped");
    }

    /// Cuts the node and its pods off from the control plane.
    pub fn disconnect(&self) {
        ip(&format!("link set {} nomaster", self.name));
    }

    pub fn connect(&self) {
        ip(&format!("link set {} master {BRIDGE}", self.name));
    }
}

impl Root {
    fn path(&self) -> Option<PathBuf> {
        let pid = std::fs::read_to_string(&self.pid_file).ok()?;
        let pid: u32 = pid.trim().parse().ok()?;
        let root = PathBuf::from(format!("/proc/{pid}/root"));
        // Early in a boot, /run is still that of the machine, which may have a containerd, too.
        root.join("run/cni/bin/calico-ipam")
            .exists()
            .then_some(root)
    }

    /// Returns the sandboxes that run now. Only containerd and the kernel are asked.
    pub fn sandboxes(&self) -> BTreeSet<Sandbox> {
        let Some(root) = self.path() else {
            return BTreeSet::new();
        };
        let tasks = std::fs::read_dir(root.join(TASKS)).into_iter().flatten();
        let sandbox = |task: std::fs::DirEntry| read_sandbox(&root, &task.path());
        tasks.flatten().filter_map(sandbox).collect()
    }
}

/// Returns `None` if the task is no sandbox, does not run, or uses the network of its node.
fn read_sandbox(root: &Path, task: &Path) -> Option<Sandbox> {
    let read = |path: PathBuf| std::fs::read_to_string(path).ok();
    let spec: Value = serde_json::from_str(&read(task.join("config.json"))?).ok()?;
    let about = |key: &str| spec["annotations"][format!("io.kubernetes.cri.{key}")].as_str();
    if about("container-type")? != "sandbox" {
        return None;
    }
    let pid = read(task.join("init.pid"))?;
    let routes = read(root.join(format!("proc/{pid}/net/fib_trie")))?;
    let addresses = local_addresses(&routes);
    // With `ptp`, a node has the pods' gateway, which is in their network, too.
    if addresses
        .iter()
        .any(|ip| ip.octets().starts_with(&[172, 30]))
    {
        return None;
    }
    let ip = addresses.into_iter().find(|ip| POD_NETWORK.contains(ip))?;
    Some(Sandbox {
        pod: format!("{}/{}", about("sandbox-namespace")?, about("sandbox-name")?),
        ip: ip.into(),
        id: about("sandbox-id")?.into(),
    })
}

/// Returns the addresses on the interfaces of a network namespace, from the kernel's list of its
/// routes. There, a line with an address is followed by one line for each route to it.
fn local_addresses(routes: &str) -> Vec<Ipv4Addr> {
    let mut local = Vec::new();
    let mut last = None;
    for line in routes.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse::<Ipv4Addr>().ok();
        } else if line == "/32 host LOCAL" {
            local.extend(last);
        }
    }
    local
}
