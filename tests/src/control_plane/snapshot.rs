//! Copies of the data of etcd: backups, and data that is created once, kept in the cache of the
//! tests' programs, and copied for each control plane.

use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use data_encoding::BASE64;
use ipam_objects::ApiGroup;
use serde_json::Value;
use tempfile::TempDir;

use super::{ControlPlane, tool};
use crate::repo;

/// Name of the snapshot in the runbook.
const SNAPSHOT: &str = "snapshot.db";

/// Copies a folder with the data of etcd, most of which is space that etcd has reserved.
pub(super) fn copy(data: &Path, to: &Path) {
    let done = Command::new("cp")
        .args(["-a", "--reflink=auto", "--sparse=always"])
        .args([data, to])
        .status()
        .expect("cp runs");
    assert!(done.success(), "copying {} failed", data.display());
}

impl ControlPlane {
    /// Returns a folder with the data of etcd at this moment, like the snapshot of a volume.
    pub fn back_up(&self) -> TempDir {
        let backup = tempfile::tempdir().expect("a folder");
        let _frozen = self.freeze_etcd();
        copy(&self.etcd_data(), &backup.path().join("etcd"));
        backup
    }

    /// Returns a folder with a snapshot of etcd, as `etcdctl snapshot save` writes it.
    pub async fn save_snapshot(&self) -> TempDir {
        let request = http::Request::post("/v3/maintenance/snapshot").body(b"{}".to_vec());
        let etcd = self.etcd_client();
        let parts = etcd.request_text(request.expect("a request")).await;
        let mut bytes = Vec::new();
        for part in parts.expect("a snapshot").lines() {
            let part: Value = serde_json::from_str(part).expect("JSON");
            let blob = part["result"]["blob"].as_str().expect("data");
            bytes.extend(BASE64.decode(blob.as_bytes()).expect("base64"));
        }
        let backup = tempfile::tempdir().expect("a folder");
        std::fs::write(backup.path().join(SNAPSHOT), bytes).expect("written");
        backup
    }

    /// Restarts etcd on a backup, and the API server with it. A [snapshot](Self::save_snapshot) is
    /// restored as the runbook says; a [copy of the data](Self::back_up) keeps its old revision.
    pub async fn restore(&mut self, backup: &Path) {
        self.stop_server();
        self.stop_etcd();
        std::fs::remove_dir_all(self.etcd_data()).expect("removed");
        if backup.join(SNAPSHOT).exists() {
            self.restore_as_in_runbook(backup);
        } else {
            copy(&backup.join("etcd"), &self.etcd_data());
        }
        self.start_etcd();
        self.start_server();
        self.ready().await;
    }

    fn restore_as_in_runbook(&self, backup: &Path) {
        let runbooks = std::fs::read_to_string(repo("docs/runbooks.md")).expect("found");
        let mut quoted = runbooks.split('`');
        let arguments = quoted.find_map(|text| text.strip_prefix("etcdutl "));
        let peer = format!("http://127.0.0.1:{}", self.ports[1]);
        let done = Command::new(tool("etcdutl"))
            .args(arguments.expect("the runbook has the command").split(' '))
            .arg(format!("--data-dir={}", self.etcd_data().display()))
            .arg(format!("--initial-cluster=default={peer}"))
            .arg(format!("--initial-advertise-peer-urls={peer}"))
            .current_dir(backup)
            .output()
            .expect("etcdutl runs");
        let errors = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{errors}");
    }
}

/// Returns a hash of everything that determines the data: texts of the program that creates the
/// data, the programs of the control plane, and the definitions.
fn version(group: ApiGroup, sources: &[&str]) -> u64 {
    let mut hasher = DefaultHasher::new();
    sources.iter().for_each(|text| text.hash(&mut hasher));
    // The target of the link names the version.
    let server = tool("kube-apiserver").canonicalize().expect("installed");
    server.hash(&mut hasher);
    for set in ["v1", "v3"] {
        std::fs::read(repo(&format!("tests/data/crds/{set}.yaml")))
            .expect("definitions")
            .hash(&mut hasher);
    }
    (crate::calico::selected(), include_str!("../calico.rs")).hash(&mut hasher);
    group.api_version().hash(&mut hasher);
    hasher.finish()
}

/// Returns a folder with the data of the control plane that `create` starts and fills. Runs
/// `create` only if the cache does not have the data. `sources` are the texts that determine the
/// data, besides the programs and the definitions of Calico's kinds.
pub async fn snapshot(
    name: &str,
    group: ApiGroup,
    sources: &[&str],
    create: impl Future<Output = ControlPlane>,
) -> PathBuf {
    let cache = tool("etcd")
        .ancestors()
        .nth(2)
        .expect("a folder of programs in a cache")
        .to_path_buf();
    let kept = cache.join(format!("{name}-{:016x}", version(group, sources)));
    // Other tests that need the same data wait for it.
    let lock = File::create(kept.with_extension("lock")).expect("created");
    lock.lock().expect("locked");
    if !kept.exists() {
        let mut plane = create.await;
        plane.stop_server();
        plane.compact().await;
        plane.stop_etcd();
        let part = tempfile::Builder::new()
            .prefix(&format!("{name}-part-"))
            .tempdir_in(&cache)
            .expect("a folder in the cache");
        copy(&plane.etcd_data(), &part.path().join("etcd"));
        std::fs::rename(part.path(), &kept).expect("renamed");
    }
    kept.join("etcd")
}
