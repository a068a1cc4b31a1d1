//! The chart, installed on an API server, and the container that it describes.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use ipam_client::Access;
use ipam_tests::control_plane::{ControlPlane, create, get, replace};
use ipam_tests::large::objects;
use ipam_tests::repo;
use kube::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

const NAMESPACE: &str = "ipam-system";
const NAME: &str = "ipam-operator";

/// The chart, installed in enforce mode, and otherwise with its default values.
pub struct LargeRelease {
    /// Access of the operator's service account to the API server.
    pub access: Access,
    /// Default number of replicas.
    pub replicas: u64,
    args: Vec<String>,
    /// Folder with the files of the config map.
    folder: TempDir,
}

fn pod_name(replica: u64) -> String {
    format!("{NAME}-{replica}")
}

async fn create_pod(client: &Client, name: &str) {
    let pods = format!("/api/v1/namespaces/{NAMESPACE}/pods");
    let spec = json!({ "nodeName": objects::node_name(0), "hostNetwork": true,
        "containers": [{ "name": "x", "image": "x" }], "automountServiceAccountToken": false });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name,
        "namespace": NAMESPACE }, "spec": spec });
    let mut pod = create(client, &pods, &pod).await;
    pod["status"] =
        json!({ "phase": "Running", "podIP": "192.0.2.1", "podIPs": [{ "ip": "192.0.2.1" }] });
    replace(client, &format!("{pods}/{name}/status"), &pod).await;
}

impl LargeRelease {
    /// Installs the chart, and creates the pods that a deployment controller would create.
    pub async fn new(plane: &ControlPlane) -> Self {
        let chart = repo("charts/ipam-operator").display().to_string();
        plane.helm(&[
            "install",
            NAME,
            &chart,
            "--namespace",
            NAMESPACE,
            "--create-namespace",
            "--set",
            "config.mode=enforce",
        ]);
        let client = plane.client().await;
        let object = async |path: &str| -> Value {
            client
                .request(get(path))
                .await
                .expect("the chart created it")
        };
        let map = object(&format!("/api/v1/namespaces/{NAMESPACE}/configmaps/{NAME}")).await;
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in map["data"].as_object().expect("data") {
            std::fs::write(folder.path().join(name), text.as_str().expect("text"))
                .expect("written");
        }
        let deployment = object(&format!(
            "/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{NAME}"
        ))
        .await;
        let args = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
            .as_array()
            .expect("args")
            .clone();
        let mounted = folder.path().display().to_string();
        let args = args
            .iter()
            .map(|a| {
                a.as_str()
                    .expect("text")
                    .replace("/etc/ipam-operator", &mounted)
            })
            .collect();

        let replicas = deployment["spec"]["replicas"].as_u64().expect("replicas");
        for replica in 0..replicas {
            create_pod(&client, &pod_name(replica)).await;
        }
        let access = plane.access_as(&plane.token_of(NAMESPACE, NAME).await);
        Self {
            access,
            replicas,
            args,
            folder,
        }
    }

    /// Starts the program of the container as a kubelet would, with probes and metrics on `port`
    /// and with its log in a file.
    pub fn start(
        &self,
        program: &Path,
        replica: u64,
        flags: &[&str],
        port: u16,
        log: &Path,
    ) -> Child {
        let log = std::fs::File::create(log).expect("a log");
        let mut command = Command::new(program);
        command
            .args(&self.args)
            .args(flags)
            .arg("--kubeconfig")
            .arg(self.access.kubeconfig.as_ref().expect("a file"));
        command.args([
            "--listen",
            &format!("127.0.0.1:{port}"),
            "--admin-listen",
            "127.0.0.1:0",
        ]);
        command
            .env("POD_NAME", pod_name(replica))
            .env("POD_NAMESPACE", NAMESPACE)
            .env("POD_UID", "00000000-0000-0000-0000-000000000000");
        command
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        command
            .spawn()
            .unwrap_or_else(|e| panic!("starting {}: {e}", program.display()))
    }
}
