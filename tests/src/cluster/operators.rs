//! The containers of the operator: a process for each pod of its Deployment, with the arguments,
//! files, identity and memory limit of the pod.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ipam::Time;
use ipam_metrics::further::LEADER;
use serde_json::Value;
use tempfile::TempDir;

use super::failure::logs_in;
use super::view::Pod;
use super::writes::{Write, WrittenKind};
use crate::control_plane::{Process, free_ports};
use crate::large::probe::{ask, sum, sum_if_present};
use crate::large::process::{memory, signal};

/// Namespace of the operator.
pub const NAMESPACE: &str = "ipam-system";
/// Name of the Helm release, and of the objects of the chart.
pub const NAME: &str = "ipam-operator";
/// Number of ticks after which a crashed process is started again. The other replica takes over in
/// the meantime.
const RESTART: u32 = 15;
/// Folder in which the chart mounts the configuration.
const MOUNT: &str = "/etc/ipam-operator";

/// Highest resource usage of all processes.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessUsage {
    /// Peak resident memory of a process in MiB; `None` if it was never read.
    pub peak_mib: Option<f64>,
    /// Number of starts.
    pub starts: usize,
}

struct Container {
    pod: Arc<Value>,
    process: Option<Process>,
    /// Number of ticks until the process is started again after a crash.
    pause: u32,
    ports: [u16; 3],
    /// Whether the test has told the process to end.
    signalled: bool,
    /// The log of the last process.
    log: PathBuf,
}

impl Container {
    /// Returns whether the process has seen the deletion of its pod, which it may do before the test.
    fn has_seen_its_deletion(&self) -> bool {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        log.contains("the pod of this replica is being deleted")
    }

    fn pod_name(&self) -> &str {
        self.pod["metadata"]["name"].as_str().expect("a name")
    }
}

/// All containers of the operator.
pub struct Operators {
    program: PathBuf,
    folder: TempDir,
    kubeconfig: Option<PathBuf>,
    containers: BTreeMap<String, Container>,
    stopping: Vec<Process>,
    leader: String,
    usage: ProcessUsage,
    /// Additional environment variables of the processes.
    variables: Vec<(String, String)>,
    /// Whether the disk is full to which new processes write their log.
    pub(super) disk_full: bool,
}

impl Operators {
    /// Creates the containers' environment. Nothing runs before the chart is installed.
    pub fn new(program: &Path) -> Self {
        Self {
            program: program.into(),
            folder: tempfile::tempdir().expect("a folder"),
            kubeconfig: None,
            containers: BTreeMap::new(),
            stopping: Vec::new(),
            leader: String::new(),
            usage: ProcessUsage::default(),
            variables: Vec::new(),
            disk_full: false,
        }
    }

    /// Starts all processes with a library that adds an offset to their wall clock.
    pub fn preload(&mut self, library: &Path) {
        let variable = |name: &str, path: &Path| (name.into(), path.display().to_string());
        self.variables = vec![
            variable("LD_PRELOAD", library),
            variable("CLOCK_OFFSET", &self.clock_offset()),
        ];
    }

    /// Returns the path of the file with the offset in seconds.
    pub fn clock_offset(&self) -> PathBuf {
        self.folder.path().join("clock-offset")
    }

    /// Returns the path of the operator's binary.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Sets the access of the operator's service account.
    pub fn allow(&mut self, kubeconfig: PathBuf) {
        self.kubeconfig = Some(kubeconfig);
    }

    /// Forgets that access: no process starts until there is a new one.
    pub fn forbid(&mut self) {
        self.kubeconfig = None;
    }

    /// Reacts to a write of a pod, the configuration or the Lease.
    pub fn apply(&mut self, write: &Write) {
        let object = write.object.as_ref();
        match write.kind {
            WrittenKind::ConfigMap if write.name == NAME => {
                let files = object.and_then(|map| map["data"].as_object());
                for (name, text) in files.into_iter().flatten() {
                    let path = self.folder.path().join(name);
                    std::fs::write(path, text.as_str().expect("text")).expect("written");
                }
            }
            WrittenKind::Lease if write.name == NAME => {
                let holder = object.and_then(|lease| lease["spec"]["holderIdentity"].as_str());
                self.leader = holder.unwrap_or_default().into();
            }
            WrittenKind::Pod => self.pod(&write.name, object),
            _ => {}
        }
    }

    fn pod(&mut self, name: &str, object: Option<&Value>) {
        let Some(name) = name.strip_prefix(&format!("{NAMESPACE}/{NAME}-")) else {
            return;
        };
        let running = object.filter(|object| {
            let pod = Pod::decode(object);
            pod.running && !pod.deleting
        });
        let Some(pod) = running else {
            if let Some(process) = self.containers.remove(name).and_then(|c| c.process) {
                process.id().into_iter().for_each(|id| signal(id, "-TERM"));
                self.stopping.push(process);
            }
            return;
        };
        let pod = Arc::new(pod.clone());
        let container = self
            .containers
            .entry(name.into())
            .or_insert_with(|| Container {
                pod: pod.clone(),
                process: None,
                pause: 0,
                ports: free_ports(),
                signalled: false,
                log: PathBuf::new(),
            });
        container.pod = pod;
    }

    /// Forgets the processes that have ended. A restart must not hide a crash of the operator.
    fn remove_ended(&mut self) {
        self.stopping.retain(|process| !process.has_ended());
        let mut crashed = false;
        for container in self.containers.values_mut() {
            let ended = container.process.take_if(|process| process.has_ended());
            crashed |=
                ended.is_some() && !container.signalled && !container.has_seen_its_deletion();
        }
        assert!(!crashed, "the operator has ended by itself");
    }

    /// Starts the containers that do not run, and measures the others. Must be called regularly.
    ///
    /// # Panics
    /// A container exceeds its memory limit, or has ended by itself.
    pub fn tick(&mut self) {
        self.remove_ended();
        let Some(kubeconfig) = &self.kubeconfig else {
            return;
        };
        for (name, container) in &mut self.containers {
            if let Some(process) = &container.process {
                // The process may just have ended.
                let Some(used) = process.id().and_then(memory).map(|memory| memory.peak) else {
                    continue;
                };
                let limit = limit_mib(&container.pod);
                assert!(
                    used < limit,
                    "{name} needs {used} MiB, and its limit is {limit} MiB"
                );
                self.usage.peak_mib = Some(self.usage.peak_mib.map_or(used, |peak| peak.max(used)));
                continue;
            }
            if container.pause > 0 {
                container.pause -= 1;
                continue;
            }
            self.usage.starts += 1;
            let mut log = self
                .folder
                .path()
                .join(format!("{name}.{}.log", self.usage.starts));
            // Reading `/dev/full` would never end, so the container keeps the name without the link.
            container.log.clone_from(&log);
            if self.disk_full {
                log.set_extension("full");
                std::os::unix::fs::symlink("/dev/full", &log).expect("linked");
            }
            let spec = &container.pod["spec"]["containers"][0];
            let mut args = arguments(spec, self.folder.path());
            args.extend(["--kubeconfig".into(), kubeconfig.display().to_string()]);
            for (flag, port) in ["--listen", "--admin-listen"].iter().zip(container.ports) {
                args.extend([(*flag).into(), format!("127.0.0.1:{port}")]);
            }
            let mut environment = environment(spec, &container.pod);
            environment.extend_from_slice(&self.variables);
            let process = Process::start_with(&self.program, &args, &environment, &log);
            container.process = Some(process);
            container.signalled = false;
        }
    }

    /// Kills the process of the leader, like a crash. Returns whether there was one.
    pub fn kill_leader(&mut self) -> bool {
        let leads = |c: &&mut Container| self.leader.starts_with(c.pod_name());
        let Some(leader) = self.containers.values_mut().find(leads) else {
            return false;
        };
        let killed = leader.process.take().is_some();
        if killed {
            leader.pause = RESTART;
        }
        killed
    }

    /// Ends all processes with a signal such as `-TERM`, so that new ones start in their place.
    pub fn restart(&mut self, how: &str) {
        for container in self.containers.values_mut() {
            if let Some(id) = container.process.as_ref().and_then(Process::id) {
                container.signalled = true;
                signal(id, how);
            }
        }
    }

    fn leading(&self) -> Option<&Container> {
        let leads = |container: &&Container| self.leader.starts_with(container.pod_name());
        self.containers.values().find(leads)
    }

    /// Returns the ports for metrics and for the status page of the leader.
    pub fn leader(&self) -> Option<(u16, u16)> {
        self.leading().map(|c| (c.ports[0], c.ports[1]))
    }

    /// Returns the admin port of a pod, which is given by its name without the namespace.
    pub fn admin_port(&self, pod: &str) -> Option<u16> {
        let mut containers = self.containers.values();
        containers.find(|c| c.pod_name() == pod).map(|c| c.ports[1])
    }

    /// Returns the port for the status page of the leader; `None` while no replica acts.
    pub fn active_page(&self) -> Option<u16> {
        let (metrics, page) = self.leader()?;
        let (_, text) = ask(metrics, "/metrics").ok()?;
        (sum(&text, LEADER.name) > 0.0).then_some(page)
    }

    /// If a leader answers, returns the sum of each of these metrics that it exports.
    pub fn metrics<const N: usize>(&self, names: [&str; N]) -> Option<[Option<f64>; N]> {
        let (_, text) = ask(self.leader()?.0, "/metrics").ok()?;
        Some(names.map(|name| sum_if_present(&text, name)))
    }

    /// Returns the process id and the port for metrics of each replica that runs.
    pub fn replicas(&self) -> Vec<(u32, u16)> {
        let all = self.containers.values();
        all.filter_map(|c| Some((c.process.as_ref()?.id()?, c.ports[0])))
            .collect()
    }

    /// Returns the names of the pods whose process runs.
    pub fn pods(&self) -> Vec<String> {
        let running = self.containers.values().filter(|c| c.process.is_some());
        running.map(|c| c.pod_name().to_owned()).collect()
    }

    /// Returns the highest resource usage.
    pub fn usage(&self) -> ProcessUsage {
        self.usage
    }

    /// Returns the path and the text of the log of each process.
    pub(super) fn read_logs(&self) -> impl Iterator<Item = (PathBuf, String)> {
        logs_in(self.folder.path())
    }

    /// Returns the lines of the logs of all processes that contain a text.
    pub fn lines_with(&self, text: &str) -> Vec<String> {
        let logs: String = self.read_logs().map(|(_, log)| log).collect();
        logs.lines()
            .filter(|line| line.contains(text))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the end of the log of each process.
    pub fn logs(&self) -> String {
        let mut all = String::new();
        for (path, text) in self.read_logs() {
            let skipped = text.lines().count().saturating_sub(10);
            all += &format!("\n== the end of {}\n", path.display());
            text.lines()
                .skip(skipped)
                .for_each(|line| all += &format!("{line}\n"));
        }
        all
    }

    /// Returns the addresses that the operator has released, each with the time since when it knew
    /// the leak, from the log.
    pub fn released(&self) -> Vec<(IpAddr, Time)> {
        let entry = |line: &str| {
            let line: Value = serde_json::from_str(line).ok()?;
            let ip = line["ip"].as_str()?.parse().ok()?;
            let since = line["since"].as_str()?.parse().ok()?;
            (line["message"] == "released address").then_some((ip, since))
        };
        let logs = self.read_logs();
        logs.flat_map(|(_, text)| text.lines().filter_map(entry).collect::<Vec<_>>())
            .collect()
    }
}

fn arguments(container: &Value, folder: &Path) -> Vec<String> {
    let folder = folder.display().to_string();
    let args = container["args"].as_array().expect("arguments").iter();
    args.map(|a| a.as_str().expect("text").replace(MOUNT, &folder))
        .collect()
}

fn environment(container: &Value, pod: &Value) -> Vec<(String, String)> {
    let variables = container["env"].as_array().expect("variables").iter();
    let value = |variable: &Value| {
        let field = variable["valueFrom"]["fieldRef"]["fieldPath"].as_str()?;
        let pointer = format!("/{}", field.replace('.', "/"));
        let text = pod.pointer(&pointer)?.as_str()?;
        Some((variable["name"].as_str()?.to_owned(), text.to_owned()))
    };
    variables
        .map(|v| value(v).expect("a field of the pod"))
        .collect()
}

/// Returns the memory limit of a pod in MiB.
fn limit_mib(pod: &Value) -> f64 {
    let text = pod["spec"]["containers"][0]["resources"]["limits"]["memory"].as_str();
    let (number, unit) = text
        .expect("a limit")
        .split_at(text.expect("a limit").len() - 2);
    let number: f64 = number.parse().expect("a number");
    match unit {
        "Mi" => number,
        "Gi" => number * 1024.0,
        _ => panic!("the unit {unit} is not known"),
    }
}
