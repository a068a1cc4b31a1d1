//! The rollout of a workload, which is the only way in which a step ends several pods.

use std::collections::BTreeSet;

use ipam_objects::requests::{PodRequests, keeps_data};
use ipam_objects::workloads::Workload;

use crate::machines::VmPod;
use crate::{Step, changes};

/// Returns whether `kubectl rollout restart` replaces the pods of a workload.
pub(crate) fn rolls(workload: &Workload) -> bool {
    let kinds = ["Deployment", "StatefulSet", "DaemonSet"];
    kinds.into_iter().any(|kind| workload.is("apps", kind))
}

/// Returns whether a pod keeps data. Virtual machines are left out, because they have their own
/// runbook.
pub(crate) fn needs_data_runbook(
    requests: &PodRequests,
    namespace: &str,
    pod: &str,
    controller: Option<&Workload>,
) -> bool {
    keeps_data(requests, namespace, pod) && VmPod::classify(pod, controller).is_none()
}

/// The Deployments and StatefulSets that have a pod which keeps data.
///
/// No command may roll them out. A rollout waits only until a pod is ready, and so can stop one
/// member of a storage system or database while another is down or still recovering.
pub(crate) struct DataWorkloads<'a>(BTreeSet<(&'a str, &'a Workload)>);

impl<'a> DataWorkloads<'a> {
    pub(crate) fn new(requests: &'a PodRequests) -> Self {
        let mut all = BTreeSet::new();
        for (group, mut pods) in requests.groups() {
            if let Some(workload) = &group.workload
                && (workload.is("apps", "Deployment") || workload.is("apps", "StatefulSet"))
                && pods.any(|pod| keeps_data(requests, &group.namespace, pod))
            {
                all.insert((group.namespace.as_str(), workload));
            }
        }
        Self(all)
    }

    pub(crate) fn contains(&self, namespace: &str, workload: &Workload) -> bool {
        self.0.contains(&(namespace, workload))
    }

    /// Returns whether a command may roll out a workload.
    pub(crate) fn permit_rollout(&self, namespace: &str, workload: &Workload) -> bool {
        rolls(workload) && !self.contains(namespace, workload)
    }
}

/// What a person must make sure of before a pod that keeps data is replaced. The pod itself may be
/// the broken member, which only its replacement repairs.
pub(crate) const STORAGE_HEALTH: &str = "the rest of the storage system or database is healthy, \
    unless this pod is already cut off from it";

/// What a person must know first. Neither strategies nor disruption budgets are read.
pub(crate) const STRATEGY: &str = "the update strategy is acceptable. Unlike RollingUpdate, \
    Recreate stops all replicas at the same time, and OnDelete does not restart any. A rollout \
    bypasses disruption budgets";

/// Returns the steps that restart a workload, and wait for that.
pub(crate) fn steps(namespace: &str, workload: &Workload, effect: &str) -> [Step; 2] {
    let [restart, wait] = changes::roll_out(namespace, &changes::object_of(workload));
    let text = format!("restart {} {namespace}/{}", workload.kind, workload.name);
    [
        Step::run(text, restart)
            .after_checking(STRATEGY)
            .with_effect(effect),
        Step::run("wait until the new pods are ready", wait),
    ]
}
