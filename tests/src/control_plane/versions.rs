//! Control planes of other versions than those in tests/tools/go.mod.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use ipam_objects::ApiGroup;
use serde_json::Value;

use super::{ControlPlane, tool};
use crate::repo;

/// The programs of a control plane.
#[derive(Clone, Copy, Debug, Default)]
pub struct Versions {
    /// Version of Kubernetes on conda-forge; `None` for the newest.
    pub kubernetes: Option<&'static str>,
    /// Whether etcd is of version 3.4, whose watches cannot be asked for their progress.
    pub old_etcd: bool,
}

fn installed(arguments: &[&str], program: &str) -> PathBuf {
    let mut install = Command::new(repo("tests/tools/install"));
    let done = install.args(arguments).stderr(Stdio::inherit()).output();
    let done = done.expect("tests/tools/install runs");
    assert!(done.status.success(), "installing {arguments:?} failed");
    PathBuf::from(String::from_utf8_lossy(&done.stdout).trim()).join(program)
}

impl Versions {
    pub(super) fn server(self) -> PathBuf {
        let name = "kube-apiserver";
        match self.kubernetes {
            Some(version) => installed(&["--conda", &format!("kubernetes-server={version}")], name),
            None => tool(name),
        }
    }

    pub(super) fn etcd(self) -> PathBuf {
        if self.old_etcd {
            installed(&["--old-etcd"], "etcd")
        } else {
            tool("etcd")
        }
    }

    /// Starts a control plane with the definitions of the v1 group, without KubeVirt.
    pub async fn start(self, further: &[&str]) -> ControlPlane {
        let mut plane = ControlPlane::new(ApiGroup::V1, further);
        plane.versions = self;
        plane.start_etcd();
        plane.start_server();
        plane.ready().await;
        plane.define("tests/data/crds/v1.yaml", without_rules).await;
        plane
    }
}

/// Removes the validation rules of a definition. Older servers lack some of their functions.
fn without_rules(part: &mut Value) {
    match part {
        Value::Object(fields) => {
            fields.remove("x-kubernetes-validations");
            fields.values_mut().for_each(without_rules);
        }
        Value::Array(items) => items.iter_mut().for_each(without_rules),
        _ => {}
    }
}
