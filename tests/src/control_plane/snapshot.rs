//! Copies of the data of etcd: backups, and data that is created once, kept in the cache of the
//! tests' programs, and copied for each control plane.

use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use ipam_objects::ApiGroup;
use tempfile::TempDir;

use super::{ControlPlane, tool};
use crate::repo;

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

    /// Restarts etcd on a [backup](Self::back_up), and the API server with it.
    pub async fn restore(&mut self, backup: &Path) {
        self.stop_server();
        self.stop_etcd();
        std::fs::remove_dir_all(self.etcd_data()).expect("removed");
        copy(&backup.join("etcd"), &self.etcd_data());
        self.start_etcd();
        self.start_server();
        self.ready().await;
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
