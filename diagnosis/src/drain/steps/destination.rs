//! The steps about the pools to which pods and tunnels move.

use ipam_accounting::plural::quantity;

use super::super::room::Elsewhere;
use super::{Plan, Stage, step};
use crate::Remedies;

impl Plan<'_> {
    /// Returns the steps that must precede all others, if pods would get no address or a wrong one.
    pub(super) fn prepare_destination(&self, room: &Elsewhere) -> Vec<Stage> {
        let mut steps = Vec::new();
        let remedies = Remedies::new(&self.input.facts);
        for finding in &room.findings {
            let advice = Vec::from_iter(remedies.steps_for(finding).into_iter().map(|s| s.text));
            let description = format!(
                "Pool {} {} ({}). First {}.",
                finding.object.name, finding.message, finding.kind.name(), advice.join("; ")
            );
            steps.push(step(description, []));
        }
        if room.shortfalls.is_empty() {
            steps.extend(self.redirect_to_target(room));
        } else {
            steps.push(self.make_room());
        }
        steps
    }

    fn make_room(&self) -> Stage {
        let place = if self.pool.is_managed {
            " to spec.calicoNetwork.ipPools of the Installation"
        } else {
            ""
        };
        let description = format!(
            "Make room first: add a pool{place} that selects the same nodes and has the same \
             encapsulation, NAT and allowed uses. A pool for pods belongs within the cluster CIDR \
             of Kubernetes. `ipamctl simulate --help` shows how to try such changes."
        );
        step(description, [])
    }

    /// Returns a step if pods would move to another pool than the one that the user has named.
    fn redirect_to_target(&self, room: &Elsewhere) -> Option<Stage> {
        let target = &self.pool.target.as_ref()?.name;
        let others = room.pods.iter().filter(|(name, _)| *name != target);
        let count: usize = others.clone().map(|(_, n)| n).sum();
        let pods = quantity(count, "pod", "pods");
        let names = Vec::from_iter(others.map(|(name, _)| name.as_str())).join(", ");
        let description = format!(
            "{pods} would move to {names} instead of {target}, because a node takes the first pool \
             with room that selects it. Change the selectors of the pools, name {target} in an \
             annotation of the namespaces, or leave out --to."
        );
        (count > 0).then(|| step(description, []))
    }

    /// Returns a warning if pods would move to a pool that treats their traffic differently.
    pub(super) fn warn_of_differences(&self, room: &Elsewhere) -> Option<Stage> {
        let differs = |name: &String| {
            let settings = self.pool.differences(name).join(" and ");
            (!settings.is_empty()).then(|| format!("{name} has another {settings}"))
        };
        let all = Vec::from_iter(room.pods.keys().filter_map(differs)).join(", ");
        let description = format!(
            "Pods that move may lose their connectivity: {all}. Unless that is intended, correct \
             it before you go on."
        );
        (!all.is_empty()).then(|| step(description, []))
    }
}
