//! Restores etcd from a backup, while the simulated nodes and the operator keep running.

use std::path::Path;

use serde_json::json;

use super::writes::{self, Write};
use super::{TestCluster, controllers};
use crate::control_plane::create;

/// Number of writes by which a cluster has moved on when it is restored. A real one renews its
/// leases that often within minutes.
const LATER_WRITES: usize = 2000;

/// The objects as the kubelets knew them before a restore.
#[must_use = "the cluster stands still until it resumes"]
pub struct BeforeRestore(Vec<Write>);

impl TestCluster {
    /// [Restores](crate::control_plane::ControlPlane::restore) a backup, and restarts the API server.
    /// The kubelets and the controllers notice nothing until they [resume](Self::resume).
    ///
    /// # Panics
    /// A request fails.
    pub async fn restore(&mut self, backup: &Path) -> BeforeRestore {
        self._controllers.clear();
        self.observing[0].abort();
        let plane = self.plane.get_mut();
        let etcd = plane.etcd_client();
        for _ in 0..LATER_WRITES {
            create(&etcd, "/v3/kv/put", &json!({ "key": "AQ==" })).await;
        }
        let (before, _) = writes::current(&etcd).await;
        plane.restore(backup).await;
        BeforeRestore(before)
    }

    /// Restarts the controllers after a restore. The kubelets end the pods that are unknown, start
    /// those that have returned, and report the addresses of the others in their status.
    ///
    /// # Panics
    /// A request fails.
    pub async fn resume(&mut self, BeforeRestore(before): BeforeRestore) {
        let plane = self.plane.get_mut();
        let etcd = plane.etcd_client();
        let (after, revision) = writes::current(&etcd).await;
        let running = self.observers.agents.sandboxes();
        for (pod, _) in running {
            let reported = self.observers.agents.report_status(&pod).await;
            reported.expect("the status is written");
        }
        let changes = differences(&before, &after);
        let follow = self.observers.clone().follow(etcd, changes, revision + 1);
        self.observing[0] = self._tasks.spawn(follow);
        self._controllers = controllers(plane);
    }
}

/// Returns the writes that turn one set of objects into another.
fn differences(before: &[Write], after: &[Write]) -> Vec<Write> {
    let uid = |write: &Write| Some(write.object.as_ref()?["metadata"]["uid"].clone());
    let mut writes = Vec::new();
    for old in before {
        if !after.iter().any(|new| uid(new) == uid(old)) {
            let object = None;
            writes.push(Write {
                object,
                ..old.clone()
            });
        }
    }
    for new in after {
        if !before.iter().any(|old| old.object == new.object) {
            writes.push(new.clone());
        }
    }
    writes
}
