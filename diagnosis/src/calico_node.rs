//! The steps for calico-node, whose names depend on how Calico was installed.

use std::collections::BTreeSet;

use crate::fatal_reservation::FatalReservation;
use crate::step::first_steps;
use crate::{Command, Facts, Step, changes};

/// What a person must know before a restart.
const INTERRUPTION: &str = "a brief interruption of pod traffic is acceptable";

/// The DaemonSet of the Linux nodes.
pub(crate) struct DaemonSet {
    pub namespace: &'static str,
    /// Its name for kubectl.
    pub object: &'static str,
}

impl DaemonSet {
    pub(crate) fn new(facts: &Facts<'_>) -> Self {
        let cache = facts.cache;
        let mut names = cache.live_pods().map(|(pod, _)| cache.pod_name(pod));
        // The type of a cluster stays that of Canal after a migration.
        let is_canal =
            facts.calico.is_canal() && !names.any(|(_, name)| name.starts_with("calico-node-"));
        Self {
            namespace: if facts.calico.is_operator_managed() {
                "calico-system"
            } else {
                "kube-system"
            },
            object: if is_canal {
                "daemonset/canal"
            } else {
                "daemonset/calico-node"
            },
        }
    }

    pub(crate) fn roll_out(&self) -> [Command; 2] {
        changes::roll_out(self.namespace, self.object)
    }

    pub(crate) fn restart(&self) -> Step {
        let [restart, _] = self.roll_out();
        Step::run("restart calico-node", restart).after_checking(INTERRUPTION)
    }
}

/// Returns the steps that restart calico-node on nodes.
pub(crate) fn restart_calico<'n>(
    facts: &Facts<'_>,
    nodes: impl IntoIterator<Item = &'n str>,
    effect: &str,
) -> Vec<Step> {
    let nodes: BTreeSet<_> = nodes.into_iter().collect();
    if !nodes.is_empty()
        && let Some(reservation) = FatalReservation::find(facts)
    {
        return vec![reservation.instead_of("restart calico-node")];
    }
    first_steps(nodes.into_iter().map(|node| {
        Step::run(
            format!("restart calico-node on node {node}"),
            changes::restart_calico_node(node),
        )
        .after_checking(INTERRUPTION)
        .with_effect(effect)
    }))
}
