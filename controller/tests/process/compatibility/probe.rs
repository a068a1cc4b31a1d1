//! Runs probes against the programs. `tests/compat/inputs/probes.txt` describes their syntax.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{self, ControlPlane};
use serde_json::{Value, json};

use super::facts::Facts;
use super::{history, tenancies};
use crate::{Running, TIMEOUT, get, request};

const NOW: &str = "--now=2026-11-29T20:35:20Z";
pub const LISTEN: &str = "--listen 127.0.0.1:0 --admin-listen 127.0.0.1:0";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/ipam/leases";

/// The two programs, on the files of one release.
pub struct Programs {
    binaries: PathBuf,
    source: PathBuf,
    release: PathBuf,
    scratch: tempfile::TempDir,
    variables: Vec<(String, String)>,
    /// The running operator, with the addresses of its port for metrics and its admin port.
    operator: Option<(Running, [String; 2])>,
    cluster: Option<(ControlPlane, &'static str)>,
}

#[derive(Default)]
pub struct Output {
    pub status: String,
    pub text: String,
    pub log: String,
}

impl Programs {
    /// `source` is the repository from which the programs in the folder `binaries` were built.
    pub fn new(binaries: &Path, source: &Path, release: &Path) -> Self {
        let scratch = tempfile::tempdir().expect("a folder");
        let none = scratch.path().join("none").display().to_string();
        let setting = std::fs::read_to_string(release.join("variables.txt")).unwrap_or_default();
        let variables = [("HOME", none.as_str()), ("KUBECONFIG", &none)]
            .into_iter()
            .chain(setting.lines().filter_map(|line| line.split_once('=')))
            .map(|(name, value)| (name.into(), value.into()));
        Self {
            binaries: binaries.into(),
            source: source.into(),
            release: release.into(),
            variables: variables.collect(),
            scratch,
            operator: None,
            cluster: None,
        }
    }

    /// Gives the following probes the files of another release. The operator and its cluster stay.
    pub fn use_files_of(&mut self, release: PathBuf) {
        self.release = release;
    }

    /// Starts an operator on the release's dump.
    pub async fn on_dump(mut self) -> Self {
        self.start("--mode audit --load cluster.yaml NOW").await;
        self
    }

    /// Starts a cluster with the objects of the release's dump and its Lease, if it has been
    /// recorded, and waits until an operator in the pod `pod` has become the leader.
    pub async fn on_cluster(mut self, pod: &'static str) -> Self {
        let recorded = std::fs::read_to_string(self.release.join("lease.json")).ok();
        let lease = recorded.map(|text| serde_json::from_str(&text).expect("JSON"));
        self.start_cluster(pod, lease).await;
        self.start("--mode audit").await;
        self
    }

    /// Starts a cluster with the objects of the release's dump, and a pod for the operator.
    pub async fn start_cluster(&mut self, pod: &'static str, lease: Option<Value>) {
        let plane = ControlPlane::start(ApiGroup::V1).await;
        let dump = self.release.join("cluster.yaml");
        plane.fill(&dump.display().to_string()).await;
        let client = plane.client().await;
        control_plane::create_namespace(&client, "ipam").await;
        // The operator is ready only if it finds its own pod and node.
        let containers = json!([{ "name": "operator", "image": "operator" }]);
        let spec = json!({ "nodeName": "node-a", "hostNetwork": true, "containers": containers });
        let own =
            json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": pod }, "spec": spec });
        control_plane::create(&client, "/api/v1/namespaces/ipam/pods", &own).await;
        if let Some(mut lease) = lease {
            lease["metadata"]["resourceVersion"].take();
            control_plane::create(&client, LEASES, &lease).await;
        }
        self.cluster = Some((plane, pod));
        let kubeconfig = self.kubeconfig().display().to_string();
        self.variables.extend([
            ("KUBECONFIG".into(), kubeconfig),
            ("POD_NAMESPACE".into(), "ipam".into()),
            ("POD_NAME".into(), pod.into()),
        ]);
    }

    pub async fn client(&self) -> kube::Client {
        let (plane, _) = self.cluster.as_ref().expect("a cluster");
        plane.client().await
    }

    pub fn kubeconfig(&self) -> PathBuf {
        let (plane, _) = self.cluster.as_ref().expect("a cluster");
        plane.access().kubeconfig.expect("a file")
    }

    /// Starts an operator, and waits until it leads.
    pub async fn start(&mut self, arguments: &str) {
        let line = format!("ipam-operator run {LISTEN} {arguments}");
        let mut running = Running::start(&mut self.command(&line));
        let ports = [running.address(), running.address()];
        // Only a leader has these metrics, after its first pass and its first audit.
        let awaited = ["\nipam_gc_leaks{", "\nipam_findings{"];
        let mut every = tokio::time::interval(Duration::from_millis(100));
        let waited = ipam::MonotonicClock::start();
        loop {
            let (_, page) = get(&ports[0], "/metrics").unwrap_or_default();
            if awaited.iter().all(|metric| page.contains(metric)) {
                break;
            }
            assert!(
                waited.elapsed() < TIMEOUT / 2,
                "the operator must lead and export {awaited:?}: {:#?}",
                running.lines.try_iter().collect::<Vec<_>>()
            );
            every.tick().await;
        }
        self.operator = Some((running, ports));
    }

    /// Returns the only Lease of the operator's namespace.
    pub async fn lease(&self) -> Value {
        let client = self.client().await;
        let list = client.request::<Value>(control_plane::get(LEASES)).await;
        let mut list = list.expect("listed");
        assert!(
            list["items"][1].is_null(),
            "the operator uses another Lease: {list}"
        );
        list["items"][0].take()
    }

    fn port(&self, name: &str) -> &str {
        let (_, ports) = self.operator.as_ref().expect("an operator");
        &ports[usize::from(name == "ADMIN")]
    }

    pub fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace().peekable();
        let variables: Vec<_> = std::iter::from_fn(|| words.next_if(|w| w.contains('='))).collect();
        let program = self.binaries.join(words.next().expect("a program"));
        assert!(
            program.exists(),
            "run with --workspace, which builds {program:?}"
        );
        let mut command = Command::new(program);
        command
            .current_dir(&self.release)
            .stdin(Stdio::null())
            .env_clear()
            .envs(self.variables.clone())
            .envs(variables.iter().filter_map(|v| v.split_once('=')));
        while let Some(word) = words.next() {
            match word {
                "NOW" => command.arg(NOW),
                "OUT" => command.arg(self.scratch.path().join("out")),
                "REPORT" => command.arg(self.report()),
                "ADMIN" => command.arg(self.port(word)),
                "READYZ" => command.arg(format!("http://{}/readyz", self.port("METRICS"))),
                "<" => {
                    let file = self.release.join(words.next().expect("a file"));
                    command.stdin(std::fs::File::open(file).expect("found"))
                }
                _ => command.arg(word),
            };
        }
        command
    }

    /// Returns a copy of the release's report that names the present lock of the datastore. A report
    /// is valid only for the lock under which it was written, which was on another API server.
    fn report(&self) -> PathBuf {
        const LOCK: &str = "clusterInformationRevision";
        let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
        let mut report = parse(&super::read(self.release.join("report.json")));
        report[LOCK] = parse(&self.run("ipamctl check --report OUT").text)[LOCK].take();
        let copy = self.scratch.path().join("report.json");
        std::fs::write(&copy, report.to_string()).expect("written");
        copy
    }

    /// Runs a command line. If it writes the file `OUT`, that file counts as its output.
    pub fn run(&self, line: &str) -> Output {
        let done = self.command(line).output().expect("runs");
        ipam_tests::crash::assert_no_crash(&done);
        let out = self.scratch.path().join("out");
        let text = std::fs::read(&out).unwrap_or(done.stdout);
        drop(std::fs::remove_file(out));
        Output {
            status: done.status.to_string(),
            text: String::from_utf8_lossy(&text).into(),
            log: String::from_utf8_lossy(&done.stderr).into(),
        }
    }

    /// Runs an operator until its JSON log has a line for each of the actions, and returns the log.
    fn log_until(&self, actions: &str, line: &str) -> String {
        let running = Running::start(&mut self.command(&format!("{line} {LISTEN}")));
        let mut log = String::new();
        let is_logged = |log: &str, action| log.contains(&format!(r#""action":"{action}""#));
        let deadline = ipam::MonotonicClock::start();
        while !actions.split(',').all(|action| is_logged(&log, action))
            && let Some(left) = TIMEOUT.checked_sub(deadline.elapsed())
            && let Ok(line) = running.lines.recv_timeout(left)
        {
            log.extend([&line, "\n"]);
        }
        log
    }

    fn get(&self, port: &str, path: &str, accept: &str) -> Output {
        let response = request(self.port(port), "GET", path, accept, "localhost");
        let (head, text) = response.unwrap_or_default();
        let code = head.split(' ').nth(1).unwrap_or("none");
        let kind = head.lines().find_map(|l| l.strip_prefix("content-type: "));
        let kind = kind
            .and_then(|k| k.split(';').next())
            .filter(|_| code == "200");
        Output {
            status: format!("response: {code} {}", kind.unwrap_or_default()),
            text,
            log: String::new(),
        }
    }

    /// Reads a file of the source. The probes name the pages of the reference by their first path.
    fn file(&self, path: &str) -> String {
        let read = |path: &str| std::fs::read_to_string(self.source.join(path));
        read(&path.replace("docs/", "docs/reference/"))
            .or_else(|_| read(path))
            .unwrap_or_default()
    }

    pub async fn output(&self, source: &str) -> Output {
        let text = match source.split(' ').collect::<Vec<_>>()[..] {
            ["GET", port, path] => return self.get(port, path, "*/*"),
            ["GET", port, path, accept] => return self.get(port, path, accept),
            ["FILE", path] => self.file(path),
            ["UNTIL", actions, ref line @ ..] => self.log_until(actions, &line.join(" ")),
            ["LEASE"] => self.lease().await["spec"].to_string(),
            ["HISTORY"] => {
                let programs = Self::new(&self.binaries, &self.source, &self.release);
                format!("{:#}\n", history::lease_with_history(programs).await)
            }
            ["TENANCIES", format] => {
                let programs = Self::new(&self.binaries, &self.source, &self.release);
                tenancies::logged(programs, format).await
            }
            _ => return self.run(source),
        };
        Output {
            text,
            ..Output::default()
        }
    }

    /// Returns what determines the result of a probe: its words, and the files that it may read.
    /// Releases share their equal files through links.
    pub fn inputs(&self, probe: &str) -> Vec<PathBuf> {
        // On a cluster, any other probe may depend on the Lease with which it has started.
        const SHARED: [&str; 6] = ["show", "stuck", "room", "top", "adopt", "configure"];
        let words = probe.split([' ', '=', ',']);
        let is_own = self.cluster.is_some() && !words.clone().any(|word| SHARED.contains(&word));
        let resolve = |word| {
            self.release
                .join(word)
                .canonicalize()
                .unwrap_or(PathBuf::from(word))
        };
        words
            .map(|word| {
                if word == "REPORT" {
                    "report.json"
                } else {
                    word
                }
            })
            .chain(["cluster.yaml", "variables.txt"])
            .map(resolve)
            .chain(is_own.then(|| self.scratch.path().into()))
            .collect()
    }

    /// Returns the facts of a probe, and the first line of an error that the program has printed.
    pub async fn observe(&self, probe: &str) -> (Facts, String) {
        let (what, source) = probe.split_once(' ').expect("a probe");
        let Output { status, text, log } = self.output(source).await;
        let json = || {
            let parsed = serde_json::from_str(&text).or_else(|_| yaml_serde::from_str(&text));
            parsed.unwrap_or(Value::Null)
        };
        let is_metric = |row: &[&str]| ["gauge", "counter", "histogram"].contains(&row[1]);
        let mut facts = Facts::default();
        match what {
            "status" => {}
            "fields" => facts.json("$", &json(), false),
            "values" => facts.json("$", &json(), true),
            "lines" => text
                .lines()
                .filter(|l| !l.contains('='))
                .for_each(|l| facts.add(l)),
            "flags" => facts.flags(&text),
            "keys" => facts.configuration(&json()),
            "schema" => facts.schema("$", &json(), &json()),
            "metrics" => facts.metrics(&text),
            "audit-trail" => facts.audit_trail(&text),
            "alerts" => facts.alerts(&text),
            "metric-table" => facts.table(&text, is_metric, 3),
            "event-table" => {
                facts.table(&text, |row| row[0][1..].starts_with(char::is_uppercase), 1)
            }
            "holder" => {
                let (_, pod) = self.cluster.as_ref().expect("a cluster");
                let holder = json()["holderIdentity"].take();
                let holder = holder.as_str().unwrap_or_default();
                if holder.starts_with(pod) {
                    facts.add("holderIdentity starts with the name of the pod");
                }
                if holder == *pod {
                    facts.add("holderIdentity equals the name of the pod");
                }
            }
            _ => panic!("unknown probe: {probe}"),
        }
        facts.add(status.trim());
        facts.promised.remove("");
        let error = log
            .lines()
            .find(|line| line.to_lowercase().starts_with("error"));
        (facts, error.unwrap_or_default().into())
    }

    /// Returns whether a command accepts a flag in a form that its help no longer shows.
    pub fn accepts_hidden(&self, probe: &str, form: &str) -> bool {
        let command = probe
            .strip_prefix("flags ")
            .and_then(|p| p.strip_suffix(" --help"));
        let Some(command) = command.filter(|_| form.starts_with('-') && !form.contains(": "))
        else {
            return false;
        };
        // With `--help`, the command only parses its arguments.
        let Output { status, log, .. } = self.run(&format!("{command} {form} --help"));
        status.ends_with(": 0") || log.contains("invalid value 'VALUE'")
    }
}
