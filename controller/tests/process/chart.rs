//! Tests the chart on a real API server: the installed operator works with exactly the permissions
//! that the chart grants, with both API groups and in every mode.

mod image;
mod mode;
mod notes;
mod own_pod;
mod releases;
mod replicas;
mod stop;
mod values;

mod roles;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::Method;
use ipam_client::{Access, Connection};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, get as get_request, remove, replace};
use ipam_tests::proxy::{Proxy, Spoil};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::live::start_cluster;
use super::{Running, get, operator};

const CHART: &str = "charts/ipam-operator";
const NAMESPACE: &str = "ops";
const NAME: &str = "ipam-operator";

/// An installation by `helm install`, whose containers the tests run in place of a kubelet.
pub struct Installed {
    pub plane: ControlPlane,
    access: Access,
    folder: TempDir,
}

impl Installed {
    /// Installs the chart in enforce mode on a cluster with the objects of a file.
    pub async fn new(group: ApiGroup, file: &str, values: &[&str]) -> Self {
        let plane = start_cluster(group, file).await;
        plane.helm(
            &[
                &[
                    "install",
                    NAME,
                    CHART,
                    "--namespace",
                    NAMESPACE,
                    "--create-namespace",
                    "--set",
                    "config.mode=enforce",
                ][..],
                values,
            ]
            .concat(),
        );
        let access = plane.access_as(&plane.token_of(NAMESPACE, NAME).await);
        Self {
            plane,
            access,
            folder: tempfile::tempdir().expect("a folder"),
        }
    }

    /// Upgrades the release with other values, in enforce mode unless they set another one.
    pub fn upgrade(&self, values: &[&str]) {
        self.plane.helm(
            &[
                &[
                    "upgrade",
                    NAME,
                    CHART,
                    "--namespace",
                    NAMESPACE,
                    "--reset-values",
                    "--set",
                    "config.mode=enforce",
                ][..],
                values,
            ]
            .concat(),
        );
    }

    pub async fn object(&self, path: &str) -> Value {
        self.plane
            .client()
            .await
            .request(get_request(path))
            .await
            .expect("found")
    }

    /// Writes the config map to a directory, as a kubelet mounts it.
    pub async fn mount(&self) {
        let map = self
            .object(&format!("/api/v1/namespaces/{NAMESPACE}/configmaps/{NAME}"))
            .await;
        for (name, text) in map["data"].as_object().expect("data") {
            std::fs::write(self.folder.path().join(name), text.as_str().expect("text"))
                .expect("written");
        }
    }

    /// Creates the object of a pod of the deployment.
    pub async fn pod(&self, name: &str) {
        self.pod_at(name, "192.168.77.7").await;
    }

    /// Creates the object of a pod that reports this address.
    pub async fn pod_at(&self, name: &str, ip: &str) {
        let client = self.plane.client().await;
        let pods = format!("/api/v1/namespaces/{NAMESPACE}/pods");
        let spec = json!({ "nodeName": "node-a", "containers": [{ "name": "x", "image": "x" }],
            "automountServiceAccountToken": false });
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name,
            "namespace": NAMESPACE }, "spec": spec });
        let mut pod = create(&client, &pods, &pod).await;
        pod["status"] = json!({ "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }] });
        replace(&client, &format!("{pods}/{name}/status"), &pod).await;
    }

    /// Starts the container of a pod with its arguments, environment and service account. With
    /// `proxy`, the container connects through it.
    pub async fn start(&self, pod: &str, proxy: Option<&Proxy>) -> Running {
        self.start_with(pod, proxy, &[]).await
    }

    /// Starts the container of a pod with additional arguments.
    async fn start_with(&self, pod: &str, proxy: Option<&Proxy>, more: &[&str]) -> Running {
        Running::start(self.command(pod, proxy).await.args(more))
    }

    /// Runs the container of a pod until it exits; returns its exit code and standard error.
    pub async fn run_to_exit(&self, pod: &str) -> (Option<i32>, String) {
        let done = self.command(pod, None).await.output().expect("runs");
        (
            done.status.code(),
            String::from_utf8_lossy(&done.stderr).into_owned(),
        )
    }

    async fn command(&self, pod: &str, proxy: Option<&Proxy>) -> std::process::Command {
        self.mount().await;
        let deployment = self
            .object(&format!(
                "/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{NAME}"
            ))
            .await;
        let container = &deployment["spec"]["template"]["spec"]["containers"][0];
        let folder = self.folder.path().display().to_string();
        let args: Vec<String> = container["args"]
            .as_array()
            .expect("args")
            .iter()
            .map(|a| {
                a.as_str()
                    .expect("text")
                    .replace("/etc/ipam-operator", &folder)
            })
            .collect();
        let kubeconfig = proxy
            .map_or_else(|| self.access.clone(), Proxy::access)
            .kubeconfig
            .expect("a file");
        let mut command = operator(&[]);
        command
            .args(args)
            .arg("--kubeconfig")
            .arg(kubeconfig)
            .args(["--listen", "127.0.0.1:0", "--log-format", "text"]);
        command.env_remove("IPAM_OPERATOR_LEADER_ELECT");
        let own = self
            .object(&format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}"))
            .await;
        let fields = BTreeMap::from([
            ("metadata.name", &own["metadata"]["name"]),
            ("metadata.namespace", &own["metadata"]["namespace"]),
            ("metadata.uid", &own["metadata"]["uid"]),
        ]);
        for variable in container["env"].as_array().expect("env") {
            let field = variable["valueFrom"]["fieldRef"]["fieldPath"]
                .as_str()
                .expect("a field");
            command.env(
                variable["name"].as_str().expect("a name"),
                fields[field].as_str().expect("text"),
            );
        }
        command
    }

    async fn proxy(&self) -> Proxy {
        Proxy::start(
            Connection::new(self.access.clone())
                .await
                .expect("a client")
                .client(),
        )
        .await
    }

    /// Returns the permissions that the chart grants for an API group: verb, group, resource.
    async fn granted(&self, group: ApiGroup) -> BTreeSet<(String, String, String)> {
        let ours = group.api_version().split('/').next().expect("a group");
        let role = self
            .object(&format!(
                "/apis/rbac.authorization.k8s.io/v1/clusterroles/{NAME}"
            ))
            .await;
        let lease = self
            .object(&format!(
                "/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/roles/{NAME}"
            ))
            .await;
        let mut granted = BTreeSet::new();
        for rule in [&role["rules"], &lease["rules"]]
            .into_iter()
            .flat_map(|r| r.as_array().expect("rules"))
        {
            let texts = |name: &str| {
                rule[name]
                    .as_array()
                    .expect("a list")
                    .iter()
                    .map(|v| v.as_str().expect("text").to_owned())
                    .collect::<Vec<_>>()
            };
            for of in texts("apiGroups")
                .iter()
                .filter(|g| !g.contains("projectcalico.org") || *g == ours)
            {
                for resource in texts("resources") {
                    // The IPAM configuration has another resource name in the other API group.
                    let foreign = if group == ApiGroup::V1 {
                        "ipamconfigurations"
                    } else {
                        "ipamconfigs"
                    };
                    if resource != foreign {
                        granted.extend(
                            texts("verbs")
                                .into_iter()
                                .map(|verb| (verb, of.clone(), resource.clone())),
                        );
                    }
                }
            }
        }
        granted
    }
}

pub async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let mut every = tokio::time::interval(Duration::from_millis(100));
    for _ in 0..600 {
        if holds().await {
            return;
        }
        every.tick().await;
    }
    panic!("timeout after one minute: {what}");
}

fn page_has(address: &str, line: &str) -> bool {
    get(address, "/metrics").is_some_and(|(_, page)| page.lines().any(|l| l == line))
}

const QUICK: [&str; 6] = [
    "--set",
    "config.gc.leakGracePeriod=2s",
    "--set",
    "config.gc.vmGracePeriod=2s",
    "--set-json",
    "config.events.poolNearlyFull=0.5",
];

/// Creates index objects that contradict the blocks: some to be repaired, and a handle whose counts
/// are lowered without reaching zero.
async fn create_inconsistencies(installed: &Installed, group: ApiGroup) {
    let client = installed.plane.client().await;
    let root = format!("/apis/{}", group.api_version());
    let blocks: Value = client
        .request(get_request(&format!("{root}/ipamblocks")))
        .await
        .expect("blocks");
    let affinities: Value = client
        .request(get_request(&format!("{root}/blockaffinities")))
        .await
        .expect("affinities");
    let handles: Value = client
        .request(get_request(&format!("{root}/ipamhandles")))
        .await
        .expect("handles");
    // A block loses its affinity, an allocation loses its handle, and another handle counts too
    // many addresses.
    let affinity = affinities["items"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|a| a["spec"]["cidr"] == "10.48.7.0/26");
    let name = |o: &Value| o["metadata"]["name"].as_str().expect("a name").to_owned();
    remove(
        &client,
        &format!("{root}/blockaffinities/{}", name(affinity.expect("one"))),
    )
    .await;
    let used = |id: &str| {
        blocks["items"].as_array().expect("a list").iter().any(|b| {
            b["spec"]["attributes"]
                .to_string()
                .contains(&format!("\"{id}\""))
        })
    };
    let mut in_use = handles["items"]
        .as_array()
        .expect("a list")
        .iter()
        .filter(|h| used(h["spec"]["handleID"].as_str().unwrap_or_default()));
    let gone = in_use.next().expect("one");
    remove(&client, &format!("{root}/ipamhandles/{}", name(gone))).await;
}

/// Creates a pool of which three quarters are allocated to unknown owners, and a pod that reports
/// one of these addresses, to cause events about a pool and a pod.
async fn create_full_pool_and_conflict(installed: &Installed, group: ApiGroup) {
    let client = installed.plane.client().await;
    let (version, root) = (
        group.api_version(),
        format!("/apis/{}", group.api_version()),
    );
    let pool = json!({ "cidr": "10.99.0.0/30", "blockSize": 30, "nodeSelector": "all()",
        "allowedUses": ["Workload"], "assignmentMode": "Automatic" });
    create(
        &client,
        &format!("{root}/ippools"),
        &json!({ "apiVersion": version, "kind": "IPPool", "metadata": { "name": "tiny" },
            "spec": pool }),
    )
    .await;
    let spec = json!({
        "cidr": "10.99.0.0/30", "affinity": "host:node-a", "allocations": [0, 0, 0, null],
            "unallocated": [3], "strictAffinity": false,
        "attributes": [{ "handle_id": "unknown", "secondary": { "node": "node-a", "pod": "kept",
            "namespace": "shop" } }],
        "deleted": false, "sequenceNumber": 1,
    });
    create(
        &client,
        &format!("{root}/ipamblocks"),
        &json!({ "apiVersion": version, "kind": "IPAMBlock", "metadata": {
            "name": "10-99-0-0-30" }, "spec": spec }),
    )
    .await;
    for i in 0..3 {
        installed
            .pod_at(&format!("twin-{i}"), &format!("10.99.0.{i}"))
            .await;
    }
}

/// Raises the count in the handle of a leak, so that the release lowers the count and keeps the
/// object.
async fn raise_handle_count(installed: &Installed, group: ApiGroup, handle: &str) {
    let client = installed.plane.client().await;
    let root = format!("/apis/{}/ipamhandles", group.api_version());
    let handles: Value = client.request(get_request(&root)).await.expect("handles");
    let mut row = handles["items"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|h| {
            h["spec"]["handleID"]
                .as_str()
                .is_some_and(|id| id.ends_with(handle))
        })
        .expect("found")
        .clone();
    for count in row["spec"]["block"]
        .as_object_mut()
        .expect("counts")
        .values_mut()
    {
        *count = (count.as_i64().expect("a number") + 5).into();
    }
    let path = format!(
        "{root}/{}",
        row["metadata"]["name"].as_str().expect("a name")
    );
    replace(&client, &path, &row).await;
}

async fn check_permissions(group: ApiGroup, file: &str) {
    let installed = Installed::new(
        group,
        file,
        &[&QUICK[..], &["--set", "config.mode=audit"]].concat(),
    )
    .await;
    let plane = &installed.plane;
    installed.pod("ipam-0").await;
    create_inconsistencies(&installed, group).await;
    create_full_pool_and_conflict(&installed, group).await;
    raise_handle_count(&installed, group, "abc02b").await;
    let mut asked = 0;
    for (mode, values) in [
        ("audit", &["--set", "config.mode=audit"][..]),
        ("enforce", &[]),
        ("repair", &["--set", "config.gc.indexRepair=repair"]),
        ("adopt", &["--set", "config.gc.adopt=true"]),
    ] {
        if mode == "adopt" {
            // No block contains this address.
            installed.pod_at("lost", "10.48.33.7").await;
            pose_as_tigera_operator(plane).await;
        }
        installed.upgrade(&[&QUICK[..], values].concat());
        let mut running = installed.start("ipam-0", None).await;
        let address = running.address();
        let wanted = match mode {
            "audit" => "ipam_gc_leaks{ippool=\"default-v4\",state=\"audit\"} ",
            "adopt" => "ipam_gc_adoptions_total ",
            _ => "ipam_gc_nodes_cleaned_total ",
        };
        let value = |name: &str| {
            let (_, page) = get(&address, "/metrics")?;
            page.lines()
                .find_map(|l| l.strip_prefix(name)?.parse::<f64>().ok())
        };
        match mode {
            "repair" => {
                until("a missing handle is created", async || {
                    value("ipam_gc_repairs_total{kind=\"handle-missing\"} ")
                        .is_some_and(|n| n > 0.0)
                })
                .await;
                until("a missing affinity is created", async || {
                    value("ipam_gc_repairs_total{kind=\"block-without-affinity\"} ")
                        .is_some_and(|n| n > 0.0)
                })
                .await;
            }
            _ => until(mode, async || value(wanted).is_some_and(|n| n > 0.0)).await,
        }
        if mode != "audit" {
            until("no release is due", async || {
                value("ipam_gc_leaks{ippool=\"default-v4\",state=\"due\"} ")
                    .is_some_and(|n| n == 0.0)
            })
            .await;
        }
        until("an audit has finished", async || {
            value("ipam_findings_last_audit_timestamp_seconds ").is_some()
        })
        .await;
        until("events are sent", async || {
            // The operator reads the objects that events are about: pools for events of the
            // planner, pods for events of the audit.
            let all = plane.audited();
            let got = |what| {
                all[asked..].iter().any(|(verb, _, resource, _)| {
                    (verb.as_str(), resource.as_str()) == ("get", what)
                })
            };
            got("ippools") && got("pods")
        })
        .await;
        running.stop("-TERM");

        let all = plane.audited();
        let refused: Vec<_> = all[asked..]
            .iter()
            .filter(|(.., code)| *code == 403)
            .collect();
        assert!(refused.is_empty(), "{mode}: {refused:#?}");
        // Permissions that were used in an earlier mode stay marked as used.
        let used: BTreeSet<_> = all
            .iter()
            .map(|(verb, group, resource, _)| (verb.clone(), group.clone(), resource.clone()))
            .collect();
        let granted = installed.granted(group).await;
        let unused: Vec<_> = granted
            .iter()
            .filter(|right| !used.contains(*right))
            .filter(|(.., resource)| resource != "installations" || mode == "adopt")
            .collect();
        assert!(unused.is_empty(), "{mode}: granted but unused: {unused:?}");
        asked = all.len();
    }
    check_events(&installed).await;
    plane.helm(&["uninstall", NAME, "--namespace", NAMESPACE]);
    let roles = installed
        .plane
        .client()
        .await
        .request_text(get_request(&format!(
            "/apis/rbac.authorization.k8s.io/v1/clusterroles/{NAME}"
        )))
        .await;
    assert!(roles.is_err(), "the permissions are removed");
}

async fn check_events(installed: &Installed) {
    let events = installed
        .object("/apis/events.k8s.io/v1/namespaces/default/events")
        .await;
    let of = |reason: &str| {
        events["items"]
            .as_array()
            .expect("a list")
            .iter()
            .find(|e| e["reason"] == reason && e["regarding"]["kind"] == "Node")
            .cloned()
    };
    let event = of("AddressesReclaimed").unwrap_or_else(|| panic!("{events:#}"));
    assert_eq!(
        (&event["reportingController"], &event["reportingInstance"]),
        (&json!("ipam-operator"), &json!("ipam-0"))
    );
    assert!(
        event["note"]
            .as_str()
            .is_some_and(|n| n.starts_with("Released ")),
        "{event:#}"
    );
    let node = event["regarding"]["name"].as_str().expect("a node");
    let nodes = installed.object("/api/v1/nodes").await;
    let uid = nodes["items"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|n| n["metadata"]["name"] == node)
        .map(|n| n["metadata"]["uid"].clone());
    assert_eq!(
        event["regarding"]["uid"],
        uid.unwrap_or_default(),
        "the UID of the node, or none if the node has departed"
    );
    assert!(
        of("AddressesWouldBeReclaimed").is_some(),
        "event of audit mode"
    );
    let own = installed
        .object(&format!(
            "/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events"
        ))
        .await;
    assert!(
        own["items"].as_array().is_some_and(|all| all
            .iter()
            .any(|e| e["reason"] == "BecameLeader" && e["regarding"]["kind"] == "Lease")),
        "{own:#}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn chart_grants_exactly_the_needed_permissions_v1() {
    check_permissions(ApiGroup::V1, "examples/leaky-cluster.yaml").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn chart_grants_exactly_the_needed_permissions_v3() {
    check_permissions(ApiGroup::V3, "examples/leaky-cluster.v3.yaml").await;
}

const LEADER: &str = "ipam_operator_leader 1";
const STANDBY: &str = "ipam_operator_leader 0";

/// Only in such a cluster is the Installation read.
async fn pose_as_tigera_operator(plane: &ControlPlane) {
    let client = plane.client().await;
    let path = format!(
        "/apis/{}/clusterinformations/default",
        plane.group.api_version()
    );
    let mut information: Value = client.request(get_request(&path)).await.expect("exists");
    information["spec"]["clusterType"] = "k8s,kdd,operator".into();
    replace(&client, &path, &information).await;
}
