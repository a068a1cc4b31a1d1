//! The rollout of a workload, which is the only way in which a step ends several pods.

use ipam_objects::workloads::Workload;

use crate::{Step, changes};

/// Returns whether `kubectl rollout restart` replaces the pods of a workload.
pub(crate) fn rolls(workload: &Workload) -> bool {
    let kinds = ["Deployment", "StatefulSet", "DaemonSet"];
    kinds.into_iter().any(|kind| workload.is("apps", kind))
}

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
