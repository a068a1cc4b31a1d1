//! Calico's own programs, which the user supplies.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use ipam_client::Access;
use ipam_tests::control_plane::ControlPlane;
use serde_json::json;

/// The service account of the controller, in the namespace `default`.
const ACCOUNT: &str = "calico-kube-controllers";

/// A folder with `kube-controllers`, `calicoctl` and `crds`.
pub struct Calico {
    folder: PathBuf,
    access: Access,
}

fn kubectl(plane: &ControlPlane, words: &str, last: &str) {
    let done = plane
        .kubectl()
        .args(words.split(' '))
        .arg(last)
        .output()
        .expect("kubectl runs");
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "kubectl {words} {last}: {errors}");
}

impl Calico {
    /// Replaces the definitions of the tests with Calico's, and creates a service account, so that
    /// the API server authorises, queues and logs the requests of both controllers alike.
    pub async fn install(plane: &ControlPlane, folder: &Path) -> Self {
        let routes = std::fs::read_to_string("/proc/net/route").expect("the routes");
        assert!(
            routes.lines().nth(1).is_none(),
            "Calico's controller listens on all interfaces: run it through tests/long/large"
        );
        let crds = folder.join("crds").display().to_string();
        kubectl(plane, "apply --server-side --force-conflicts -f", &crds);
        kubectl(plane, "wait --for=condition=Established -f", &crds);
        kubectl(plane, "create serviceaccount", ACCOUNT);
        kubectl(
            plane,
            "create clusterrolebinding calico --clusterrole=cluster-admin --serviceaccount",
            &format!("default:{ACCOUNT}"),
        );
        Self {
            folder: folder.to_owned(),
            access: plane.access_as(&plane.token_of("default", ACCOUNT).await),
        }
    }

    /// Returns a command that knows no other cluster than that of `access`.
    pub fn command(&self, program: &str, access: &Access) -> Command {
        let mut command = Command::new(self.folder.join(program));
        command
            .env_clear()
            .env("DATASTORE_TYPE", "kubernetes")
            .env("KUBECONFIG", access.kubeconfig.as_ref().expect("a file"))
            .stdin(Stdio::null());
        command
    }

    /// Starts the node controller, which contains the garbage collector.
    pub fn start(&self, plane: &ControlPlane, log: &Path) -> Child {
        let log = File::create(log).expect("a log");
        self.command("kube-controllers", &self.access)
            .env("ENABLED_CONTROLLERS", "node")
            .arg("--status-file")
            .arg(plane.file("calico-status.json"))
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn()
            .expect("kube-controllers starts")
    }
}

/// Sets the port of Calico's metrics, and the grace period, which the operator inherits.
pub fn configure(plane: &ControlPlane, port: u16, grace: &str) {
    let patch = json!({ "spec": {
        "prometheusMetricsPort": port,
        "controllers": {
            "node": { "leakGracePeriod": grace },
            // It would wait for a DaemonSet of calico-node.
            "policyMigration": { "enabled": "Disabled" },
        },
    } });
    let words = "patch kubecontrollersconfigurations default --type=merge --patch";
    kubectl(plane, words, &patch.to_string());
}
