//! A real control plane for tests: etcd and kube-apiserver on loopback, with RBAC and the resource
//! definitions of one API group.
//!
//! The processes end with the test process, however it ends: a shell kills them when its standard
//! input closes.

use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use backon::{ConstantBuilder, Retryable};
use ipam_client::{Access, Connection};
use ipam_objects::ApiGroup;
use ipam_objects::wire::stored_kinds;
use kube::Client;
use serde::Deserialize as _;
use serde_json::{Value, json};
use tempfile::TempDir;

pub use self::balancer::Balancer;
pub use self::process::{Process, Slow};
pub use self::requests::{create, create_namespace, get, merge_patch, remove, replace};
pub use self::snapshot::snapshot;
pub use self::versions::Versions;
use crate::repo;
pub use crate::tools::tool;

mod balancer;
mod process;
mod requests;
mod snapshot;
mod versions;

/// Interval and maximum number of readiness checks.
const EVERY: Duration = Duration::from_millis(100);
const TIMES: usize = 600;

/// A change of this file outdates the snapshots.
const SOURCE: &str = include_str!("control_plane.rs");

/// API path of the definitions.
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Records only requests of service accounts.
const AUDIT_POLICY: &str = r#"{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
"rules": [{"level": "Metadata", "userGroups": ["system:serviceaccounts"]}, {"level": "None"}]}"#;

/// A running control plane.
pub struct ControlPlane {
    dir: TempDir,
    ports: [u16; 3],
    etcd: Option<Process>,
    server: Option<Process>,
    /// Additional arguments of the API server. Each replaces the usual one of its flag.
    further: Vec<String>,
    versions: Versions,
    /// API group whose definitions are installed.
    pub group: ApiGroup,
}

/// Runs helm without the environment of the user.
///
/// # Errors
/// The output of helm, if helm fails.
pub fn helm(args: &[&str]) -> Result<String, String> {
    let home = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(tool("helm"));
    for folder in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"] {
        command.env(folder, home.path());
    }
    let done = command
        .args(args)
        .current_dir(repo("."))
        .output()
        .expect("helm runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if done.status.success() {
        Ok(text(&done.stdout))
    } else {
        Err(text(&done.stderr))
    }
}

/// Ports below the ephemeral range of the system, so that no outgoing connection takes a port
/// between its choice and its use.
const PORTS: std::ops::Range<u16> = 10_000..32_000;

/// Returns unused TCP ports on loopback, which no other test gets while this process runs.
pub fn free_ports() -> [u16; 3] {
    // The UDP port of the same number is the reservation. It also holds while a server restarts.
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let reserve = |port| {
        let reservation = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()?;
        RESERVED.lock().expect("not poisoned").push(reservation);
        Some(port)
    };
    // Each process starts elsewhere, away from the clients of a test that has just ended.
    let first = std::process::id().wrapping_mul(251) as usize % PORTS.len();
    let mut ports = PORTS.skip(first).chain(PORTS).filter_map(reserve);
    std::array::from_fn(|_| ports.next().expect("a free port"))
}

impl ControlPlane {
    /// Starts a control plane, and waits until it serves the definitions of `group` and KubeVirt.
    /// Most of the work is done only once: the control plane starts from a snapshot.
    pub async fn start(group: ApiGroup) -> Self {
        Self::start_with(group, &[]).await
    }

    /// Does the same as [`Self::start`], with additional arguments of the API server.
    pub async fn start_with(group: ApiGroup, further: &[&str]) -> Self {
        let mut storage = further.to_vec();
        storage.retain(|argument| argument.starts_with("--storage-"));
        let sources = [
            include_str!("../data/crds/kubevirt.yaml"),
            SOURCE,
            &storage.concat(),
        ];
        let create = async {
            let plane = Self::servers(group, &storage).await;
            plane.define_all().await;
            plane
        };
        let data = snapshot("defined", group, &sources, create).await;
        let plane = Self::over(group, &data, further).await;
        let client = plane.client().await;
        let all: Value = client.request(get(DEFINITIONS)).await.expect("definitions");
        for definition in all["items"].as_array().expect("a list") {
            served(&client, definition).await;
        }
        plane
    }

    /// Does the same as [`Self::start_with`], with the API server on a given port, and without a
    /// snapshot.
    pub async fn start_on(port: u16, group: ApiGroup, further: &[&str]) -> Self {
        let mut plane = Self::new(group, further);
        plane.ports[2] = port;
        plane.write_files();
        plane.start_etcd();
        plane.start_server();
        plane.ready().await;
        plane.define_all().await;
        plane
    }

    async fn define_all(&self) {
        let set = if self.group == ApiGroup::V1 {
            "v1"
        } else {
            "v3"
        };
        let older = |crd: &mut Value| crate::calico::downgrade(crd, &crate::calico::selected());
        self.define(&format!("tests/data/crds/{set}.yaml"), older)
            .await;
        self.define("tests/data/crds/kubevirt.yaml", |_| {}).await;
    }

    /// Deletes the definition of a kind, by its name such as `ipamblocks.crd.projectcalico.org`.
    pub async fn undefine(&self, name: &str) {
        remove(&self.client().await, &format!("{DEFINITIONS}/{name}")).await;
    }

    /// Starts a control plane without definitions.
    pub async fn bare(group: ApiGroup) -> Self {
        let data = snapshot("bare", group, &[SOURCE], Self::servers(group, &[])).await;
        Self::over(group, &data, &[]).await
    }

    async fn servers(group: ApiGroup, further: &[&str]) -> Self {
        let mut plane = Self::new(group, further);
        plane.start_etcd();
        plane.start_server();
        plane.ready().await;
        plane
    }

    /// Starts a control plane on a copy of the etcd data in `data`, with additional arguments of
    /// the API server.
    pub async fn over(group: ApiGroup, data: &Path, further: &[&str]) -> Self {
        let mut plane = Self::new(group, further);
        snapshot::copy(data, &plane.etcd_data());
        plane.write_certificate();
        plane.start_etcd();
        plane.start_server();
        plane.ready().await;
        plane
    }

    fn new(group: ApiGroup, further: &[&str]) -> Self {
        let dir = tempfile::Builder::new()
            .prefix("ipam-test-")
            .tempdir()
            .expect("a folder");
        let further = further
            .iter()
            .map(|argument| (*argument).to_owned())
            .collect();
        let plane = Self {
            dir,
            ports: free_ports(),
            etcd: None,
            server: None,
            further,
            versions: Versions::default(),
            group,
        };
        plane.write_files();
        plane
    }

    /// Returns the folder with the data of etcd.
    pub fn etcd_data(&self) -> PathBuf {
        self.file("etcd")
    }

    /// Returns the path of a file in the folder of the control plane.
    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write_files(&self) {
        let key = rcgen::KeyPair::generate().expect("a key");
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"insecure-skip-tls-verify": true,
                "disable-compression": true,
                "server": format!("https://127.0.0.1:{}", self.ports[2])}}],
            "users": [{"name": "admin", "user": {"tokenFile": self.file("token")}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        });
        for (name, text) in [
            ("sa.key", key.serialize_pem()),
            ("sa.pub", key.public_key_pem()),
            ("tokens.csv",
                "first,admin,admin,\"system:masters\"\nsecond,admin,admin,\"system:masters\"\nnobody,nobody,nobody\n".into()),
            ("token", "first".into()),
            ("audit.yaml", AUDIT_POLICY.into()),
            ("kubeconfig", config.to_string()),
        ] {
            std::fs::write(self.file(name), text).expect("written");
        }
    }

    /// The API server would generate two RSA keys, which also make each handshake slower.
    fn write_certificate(&self) {
        let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]);
        let pair = pair.expect("a certificate");
        let key = pair.signing_key.serialize_pem();
        std::fs::create_dir(self.file("certs")).expect("made");
        std::fs::write(self.file("certs/apiserver.crt"), pair.cert.pem()).expect("written");
        std::fs::write(self.file("certs/apiserver.key"), key).expect("written");
    }

    /// Starts etcd again on the same data, after [`Self::stop_etcd`].
    pub fn start_etcd(&mut self) {
        let [client, peer, _] = self.ports.map(|p| format!("http://127.0.0.1:{p}"));
        let args = [
            format!("--data-dir={}", self.file("etcd").display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
            "--unsafe-no-fsync".into(),
            // The history of large clusters exceeds the default limit of 2 GB.
            "--quota-backend-bytes=8000000000".into(),
            "--log-level=error".into(),
        ];
        let etcd = self.versions.etcd();
        self.etcd = Some(Process::start(&etcd, &args, &self.file("etcd.log")));
    }

    /// Kills etcd.
    pub fn stop_etcd(&mut self) {
        self.etcd = None;
    }

    /// Returns a client of the JSON interface of etcd.
    pub fn etcd_client(&self) -> Client {
        let address = format!("http://127.0.0.1:{}", self.ports[0]);
        Client::try_from(kube::Config::new(address.parse().expect("an address"))).expect("a client")
    }

    /// Compacts and defragments etcd. The API server must not run meanwhile.
    pub async fn compact(&self) {
        let etcd = self.etcd_client();
        let ask = async |path: &str, body: Value| create(&etcd, path, &body).await;
        let now = ask("/v3/kv/range", json!({ "key": "AA==" })).await;
        ask(
            "/v3/kv/compaction",
            json!({ "revision": now["header"]["revision"], "physical": true }),
        )
        .await;
        ask("/v3/maintenance/defragment", json!({})).await;
    }

    /// Starts the API server again on the same port, after [`Self::stop_server`].
    pub fn start_server(&mut self) {
        let key = |name: &str| self.file(name).display().to_string();
        let mut args = vec![
            format!("--etcd-servers=http://127.0.0.1:{}", self.ports[0]),
            format!("--secure-port={}", self.ports[2]),
            format!("--cert-dir={}", key("certs")),
            format!("--token-auth-file={}", key("tokens.csv")),
            format!("--service-account-key-file={}", key("sa.pub")),
            format!("--service-account-signing-key-file={}", key("sa.key")),
            "--service-account-issuer=https://test.invalid".into(),
            "--bind-address=127.0.0.1".into(),
            // Nobody connects to it. Without it, the API server needs a default route.
            "--advertise-address=192.0.2.1".into(),
            "--authorization-mode=RBAC".into(),
            "--disable-admission-plugins=ServiceAccount".into(),
            "--endpoint-reconciler-type=none".into(),
            "--service-cluster-ip-range=198.18.0.0/24".into(),
            format!("--audit-policy-file={}", key("audit.yaml")),
            format!("--audit-log-path={}", key("audit.log")),
        ];
        let flag = |argument: &String| argument.split('=').next().map(str::to_owned);
        args.retain(|own| self.further.iter().all(|other| flag(other) != flag(own)));
        args.extend_from_slice(&self.further);
        self.server = Some(Process::start(
            &self.versions.server(),
            &args,
            &self.file("server.log"),
        ));
    }

    /// Kills the API server.
    pub fn stop_server(&mut self) {
        self.server = None;
    }

    /// Lets the API server run a fifth of the time.
    pub fn slow_server(&self) -> Slow {
        self.server.as_ref().expect("runs").slow()
    }

    /// Lets etcd run a fifth of the time.
    pub fn slow_etcd(&self) -> Slow {
        self.etcd.as_ref().expect("runs").slow()
    }

    /// Stops the API server until the returned value is dropped.
    pub fn freeze_server(&self) -> Slow {
        self.server.as_ref().expect("runs").freeze()
    }

    /// Stops etcd until the returned value is dropped.
    pub fn freeze_etcd(&self) -> Slow {
        self.etcd.as_ref().expect("runs").freeze()
    }

    /// Waits until the API server is ready.
    pub async fn ready(&self) {
        let ask = || async { self.client().await.request_text(get("/readyz")).await };
        if let Err(e) = ask
            .retry(
                ConstantBuilder::default()
                    .with_delay(EVERY)
                    .with_max_times(TIMES),
            )
            .await
        {
            let log = std::fs::read_to_string(self.file("server.log")).unwrap_or_default();
            panic!(
                "the API server is not ready: {e}\n{}",
                log.lines().rev().take(20).collect::<Vec<_>>().join("\n")
            );
        }
    }

    /// Returns the access of an administrator.
    pub fn access(&self) -> Access {
        Access {
            kubeconfig: Some(self.file("kubeconfig")),
            context: None,
        }
    }

    /// Returns the access of the holder of a token; `nobody` has no permissions.
    pub fn access_as(&self, token: &str) -> Access {
        let number = self.dir.path().read_dir().map_or(0, Iterator::count);
        let text = std::fs::read_to_string(self.file("kubeconfig")).expect("written at the start");
        let mut config: Value = serde_json::from_str(&text).expect("JSON");
        config["users"][0]["user"] = json!({ "token": token });
        let path = self.file(&format!("kubeconfig.{number}"));
        std::fs::write(&path, config.to_string()).expect("written");
        Access {
            kubeconfig: Some(path),
            context: None,
        }
    }

    /// Returns a token of a service account that is valid for a week.
    pub async fn token_of(&self, namespace: &str, account: &str) -> String {
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"expirationSeconds": 604_800}});
        let answer = create(&self.client().await, &path, &request).await;
        answer["status"]["token"]
            .as_str()
            .expect("a token")
            .to_owned()
    }

    /// Returns a call of kubectl by an administrator of the control plane.
    pub fn kubectl(&self) -> Command {
        let mut kubectl = Command::new(tool("kubectl"));
        kubectl.env("KUBECONFIG", self.file("kubeconfig"));
        kubectl.env("KUBECACHEDIR", self.file("kubectl-cache"));
        kubectl
    }

    /// Runs helm on the control plane; panics if helm fails.
    pub fn helm(&self, args: &[&str]) -> String {
        let kubeconfig = self.file("kubeconfig").display().to_string();
        helm(&[&["--kubeconfig", &kubeconfig][..], args].concat())
            .unwrap_or_else(|e| panic!("helm {args:?}: {e}"))
    }

    /// Returns the requests of service accounts since the start: verb, group, resource and response
    /// status.
    pub fn audited(&self) -> Vec<(String, String, String, u64)> {
        let text = std::fs::read_to_string(self.file("audit.log")).unwrap_or_default();
        let entry = |line: &str| {
            let event: Value = serde_json::from_str(line).ok()?;
            let about = &event["objectRef"];
            let part = |v: &Value| v.as_str().unwrap_or_default().to_owned();
            Some((
                part(&event["verb"]),
                part(&about["apiGroup"]),
                part(&about["resource"]),
                event["responseStatus"]["code"].as_u64().unwrap_or(0),
            ))
        };
        text.lines().filter_map(entry).collect()
    }

    /// Replaces etcd by an empty one, and installs the definitions again.
    pub async fn replace_etcd(&mut self) {
        self.stop_server();
        self.stop_etcd();
        std::fs::remove_dir_all(self.file("etcd")).expect("removed");
        self.start_etcd();
        self.start_server();
        self.ready().await;
        self.define_all().await;
    }

    /// Returns the file with the administrator's token. `first` and `second` are accepted; `nobody`
    /// has no permissions.
    pub fn token_file(&self) -> PathBuf {
        self.file("token")
    }

    /// Returns a new connection of an administrator.
    pub async fn connection(&self) -> Connection {
        Connection::new(self.access()).await.expect("a client")
    }

    /// Returns a new client of an administrator.
    pub async fn client(&self) -> Client {
        self.connection().await.client()
    }

    /// Creates the definitions of a file, each changed by `change`, and waits until they are
    /// served.
    pub async fn define(&self, file: &str, change: impl Fn(&mut Value)) {
        let text = std::fs::read_to_string(repo(file)).expect("definitions");
        let client = self.client().await;
        for document in yaml_serde::Deserializer::from_str(&text) {
            let mut crd = Value::deserialize(document).expect("a definition");
            change(&mut crd);
            create(&client, DEFINITIONS, &crd).await;
            served(&client, &crd).await;
        }
    }

    /// Deletes every object of the group.
    pub async fn clear(&self) {
        let client = self.client().await;
        for (_, plural) in stored_kinds(self.group) {
            let path = format!("/apis/{}/{plural}", self.group.api_version());
            remove(&client, &path).await;
        }
    }
}

/// Waits until a defined kind is served.
async fn served(client: &Client, definition: &Value) {
    let spec = &definition["spec"];
    let part = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let path = format!(
        "/apis/{}/{}/{}",
        part(&spec["group"]),
        part(&spec["versions"][0]["name"]),
        part(&spec["names"]["plural"])
    );
    let ask = || async { client.request_text(get(&path)).await };
    let retries = ConstantBuilder::default()
        .with_delay(EVERY)
        .with_max_times(TIMES);
    ask.retry(retries).await.expect("served");
}

/// Returns the API path for objects of this `apiVersion`, kind and namespace.
fn place(object: &Value) -> String {
    let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let (version, kind) = (text(&object["apiVersion"]), text(&object["kind"]));
    let plural = match kind.as_str() {
        "BlockAffinity" => "blockaffinities".into(),
        kind => format!("{}s", kind.to_lowercase()),
    };
    let root = if version == "v1" {
        "/api/v1".to_owned()
    } else {
        format!("/apis/{version}")
    };
    match object["metadata"]["namespace"].as_str() {
        Some(namespace) => format!("{root}/namespaces/{namespace}/{plural}"),
        None => format!("{root}/{plural}"),
    }
}

impl ControlPlane {
    /// Creates every object of a dump with its status; returns the stored objects in the order of
    /// the dump.
    pub async fn fill(&self, file: &str) -> Vec<Value> {
        self.fill_with(file, |_| {}).await
    }

    /// Does the same as [`Self::fill`], with a change to each object.
    pub async fn fill_with(&self, file: &str, change: impl Fn(&mut Value)) -> Vec<Value> {
        let text = std::fs::read_to_string(repo(file)).expect("a dump");
        let dump: Value = yaml_serde::from_str(&text).expect("YAML");
        let mut items = dump["items"].as_array().expect("a list").clone();
        // Namespaces must exist before their objects.
        items.sort_by_key(|object| object["kind"] != "Namespace");
        items.iter_mut().for_each(change);
        let client = self.client().await;
        let mut stored = Vec::new();
        for mut object in items {
            let path = place(&object);
            let name = object["metadata"]["name"]
                .as_str()
                .expect("a name")
                .to_owned();
            for field in [
                "resourceVersion",
                "uid",
                "creationTimestamp",
                "generation",
                "managedFields",
            ] {
                object["metadata"]
                    .as_object_mut()
                    .expect("metadata")
                    .remove(field);
            }
            if object["kind"] == "Namespace"
                && client
                    .request_text(get(&format!("{path}/{name}")))
                    .await
                    .is_ok()
            {
                continue;
            }
            let mut there = create(&client, &path, &object).await;
            if ["Pod", "Node"].contains(&object["kind"].as_str().unwrap_or_default()) {
                there["status"] = object["status"].clone();
                there = replace(&client, &format!("{path}/{name}/status"), &there).await;
            }
            stored.push(there);
        }
        stored
    }
}
