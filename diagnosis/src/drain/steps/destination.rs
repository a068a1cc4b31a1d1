//! The steps about the pools to which pods and tunnels move.

use std::collections::BTreeMap;

use ipam::audit::AnyFinding;
use ipam::pools::{Family, Use, enabled};
use ipam_accounting::plural::quantity;

use super::super::room::Elsewhere;
use super::{Plan, Stage, step};
use crate::trial::{Change, NewPool, serves_only_by_name};
use crate::{Affected, Command, Remedies};

impl Plan<'_> {
    /// Returns the steps that must precede all others, if pods would get no address or a wrong one.
    pub(super) fn prepare_destination(&self, room: &Elsewhere) -> Vec<Stage> {
        let mut steps = Vec::new();
        let remedies = Remedies::new(&self.input.facts);
        for group in remedies.groups(&room.findings) {
            let describe = |finding: &&AnyFinding| {
                let kind = finding.kind.name();
                format!("Pool {} {} ({kind}).", finding.object.name, finding.message)
            };
            let findings = Vec::from_iter(group.findings.iter().map(describe)).join(" ");
            steps.push(Stage::of(&findings, &group.steps, ""));
        }
        if !room.unprotected.is_empty() {
            let description = format!(
                "A pod that moves could get an address that is in use without an allocation: {}. \
                 Protect such addresses first.",
                Affected::of(&room.unprotected).phrase(3)
            );
            steps.push(step(description, [Command::ipamctl("adopt")]));
        }
        if room.shortfalls.is_empty() {
            steps.extend(self.redirect_to_target(room));
        } else {
            steps.push(self.make_room(room));
        }
        steps
    }

    /// Returns the step that adds a pool like the drained one, for all that has to move.
    fn make_room(&self, room: &Elsewhere) -> Stage {
        let family = self.pool.family();
        let name = if family == Family::V4 { "IPv4" } else { "IPv6" };
        let mut missing = BTreeMap::<&str, usize>::new();
        for shortfall in room.shortfalls.iter().filter(|s| s.family == name) {
            *missing.entry(&shortfall.node).or_default() += shortfall.missing;
        }
        if missing.is_empty() {
            let description =
                "Make room first: a new pod would get no address of the other family.";
            return step(description, [Command::ipamctl("doctor")]);
        }
        let lacks = |purpose: &Use| {
            let mut shortfalls = room.shortfalls.iter();
            shortfalls.any(|s| s.family == name && s.purpose == purpose.as_str())
        };
        let mut lacking = [Use::Workload, Use::Tunnel, Use::LoadBalancer]
            .into_iter()
            .filter(lacks);
        if let Some(purpose) = lacking.find(|purpose| !self.pool.allows(*purpose)) {
            return self.make_room_for(purpose, missing.into_values());
        }
        let mut pools = enabled(self.input.facts.pools, family).into_iter();
        let why = if pools.any(|other| other.name != self.pool.name) {
            "Make room first.".into()
        } else {
            format!("Make room first: there is no other enabled {name} pool.")
        };
        let mut trial = self.closed.clone();
        let pool = NewPool::like(&trial, family, std::slice::from_ref(&self.pool.name));
        let pool = pool.for_nodes(missing.into_values(), 0);
        let mut naming = String::new();
        if serves_only_by_name(&pool.pool) {
            let new = &pool.name;
            naming = format!(
                "Like the drained pool, it serves only pods that name it, so go on with --to {new}. \
                 If other pods are to use it, give it another name than {new}."
            );
        }
        let steps = trial.advise(Change::AddPool(pool), "the move needs");
        Stage::of(&why, &steps, &naming)
    }

    /// Returns the step that makes room for a use which a pool like the drained one would not allow.
    /// `missing` has the numbers of addresses by node.
    fn make_room_for(&self, purpose: Use, missing: impl Iterator<Item = usize>) -> Stage {
        let family = self.pool.family();
        let name = purpose.as_str();
        let mut pools = enabled(self.input.facts.pools, family).into_iter();
        let model =
            pools.find(|other| other.pool.allows(purpose) && !serves_only_by_name(&other.pool));
        let Some(model) = model else {
            let description = format!(
                "Make room first: no pool assigns addresses for the use {name}, not even the \
                 drained one. Add {name} to the allowedUses of another IPv{} pool, or create such \
                 a pool.",
                family.number()
            );
            return step(description, []);
        };
        let mut trial = self.closed.clone();
        let pool = NewPool::like(&trial, family, &[model.name]).for_nodes(missing, 0);
        let steps = trial.advise(Change::AddPool(pool), "the move needs");
        Stage::of(&format!("Make room for the use {name} first."), &steps, "")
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
