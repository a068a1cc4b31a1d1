//! Finds allocations that are kept although something is wrong with their pods.

use std::collections::BTreeSet;

use ipam_accounting::facts::{PodFacts, PodId};
use ipam_accounting::{Evidence as _, Inventory};

use super::finding::{Finding, FindingKind, ObjectName};

/// Number of sandboxes from which a pod is reported. Two occur whenever a sandbox is replaced.
const MANY_SANDBOXES: usize = 3;

/// Adds findings about pods whose sandboxes keep failing, and about misnamed nodes.
pub(super) fn check_pods(cluster: &Inventory, findings: &mut BTreeSet<Finding>) {
    let named = |pod: PodId| {
        let (namespace, name) = cluster.pod_name(pod);
        vec![(namespace.to_owned(), name.to_owned())]
    };
    for (pod, _) in cluster.live_pods() {
        let attempts = cluster.start_attempts(pod);
        if attempts >= MANY_SANDBOXES {
            let object = ObjectName::new("Pod", cluster.pod_text(pod));
            let message = format!("has not started, but has addresses from {attempts} sandboxes");
            findings.insert(
                Finding::new(FindingKind::SandboxesLeft, object, message).with_pods(named(pod)),
            );
        }
    }
    let absent = cluster
        .concerned_nodes()
        .filter(|node| cluster.node(*node).is_absent());
    for node in absent {
        let may_use = |ip, facts: &PodFacts| !facts.reported || facts.ips.contains(&ip);
        if let Some((pod, other)) = cluster.runs_elsewhere(node, may_use) {
            let object = ObjectName::new("Node", cluster.node_text(node));
            let message = format!(
                "does not exist, but an allocation for pod {} refers to it. The pod is on node {}",
                cluster.pod_text(pod),
                cluster.node_text(other)
            );
            findings.insert(
                Finding::new(FindingKind::NodeNameUnknown, object, message).with_pods(named(pod)),
            );
        }
    }
}
