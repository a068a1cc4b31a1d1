//! The steps about the pools to which pods and tunnels move.

use std::collections::BTreeMap;

use ipam::audit::AnyFinding;
use ipam::capacity::by_name::serves_only_by_name;
use ipam::pools::{Enabled, Family, enabled};
use ipam_accounting::plural::quantity;

use super::super::pool::Destination;
use super::super::room::{Elsewhere, elsewhere};
use super::{Plan, Stage, step};
use crate::need::Need;
use crate::placement::Host;
use crate::room::{Growth, Key, Lack};
use crate::trial::{NewPool, Trial, model_of};
use crate::{Command, Remedies, Step, runbooks};

/// Why the other pools cannot take all that has to move.
#[derive(Clone, Copy)]
enum Shortage {
    /// Addresses are missing for this use, which the drained pool does not allow.
    OfUse(&'static str),
    NoOtherPool(Family),
    TooFewAddresses,
}

/// Steps that have added addresses in a simulation.
struct TriedGrowth {
    steps: Vec<Step>,
    /// The new pool that annotations and load balancers must request.
    target: Option<Destination>,
    is_enough: bool,
}

/// Describes a shortage and the steps against it. `growth` is `None` if no steps help.
fn growth_stage(shortage: Shortage, growth: Option<TriedGrowth>) -> Stage {
    let why = match shortage {
        Shortage::OfUse(purpose) => format!("First add IP capacity for {purpose} addresses."),
        Shortage::NoOtherPool(family) => format!(
            "First add IP capacity, because there is no other enabled IPv{} pool.",
            family.number()
        ),
        Shortage::TooFewAddresses => "First add IP capacity.".into(),
    };
    let Some(growth) = growth else {
        let text = "add a pool with different settings, because a copy of the existing pool \
                    would not help";
        return Stage::from_steps(&why, &[Step::see(text, runbooks::ADD_POOL)], "");
    };
    let achieves = if growth.is_enough {
        "provides enough addresses for everything that has to move"
    } else {
        "is not enough on its own"
    };
    let next = growth
        .target
        .map(|target| go_on_with(&target.name))
        .unwrap_or_default();
    Stage::from_steps(&why, &Step::achieving(growth.steps, achieves), &next)
}

fn go_on_with(pool: &str) -> String {
    format!(
        "Add --to {pool} when you run this command again, so that the annotations are changed to \
         request that pool."
    )
}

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
            let findings = group
                .findings
                .iter()
                .map(describe)
                .collect::<Vec<_>>()
                .join(" ");
            steps.push(Stage::from_steps(&findings, &group.steps, ""));
        }
        steps.extend(self.protect_addresses(room));
        if room.shortfalls.is_empty() {
            steps.extend(self.redirect_to_target(room));
        } else {
            steps.push(self.make_room(room));
        }
        steps
    }

    /// Returns the step that gives addresses to all that has to move.
    fn make_room(&self, room: &Elsewhere) -> Stage {
        let family = self.pool.family();
        let missing = room.missing(family);
        if missing.is_empty() {
            let description = "First add IP capacity for the other address family. A replacement \
                pod needs an IPv4 and an IPv6 address, and would not get both.";
            return step(description, [Command::ipamctl("doctor")]);
        }
        let mut others = enabled(self.input.facts.pools, family);
        others.retain(|other| other.name != self.pool.name);
        if let Some(copy) = self.sufficient_copy(&others) {
            return step(go_on_with(&copy.name), []);
        }
        let shortage = self.shortage(room, &others);
        let model = match shortage {
            Shortage::OfUse(purpose) => others
                .iter()
                .find(|other| other.pool.allows(purpose) && !serves_only_by_name(&other.pool)),
            Shortage::NoOtherPool(_) | Shortage::TooFewAddresses => None,
        };
        let model = model.map_or(&self.pool.name, |other| &other.name);
        growth_stage(shortage, self.best_growth(model, &missing))
    }

    /// Returns a copy of the drained pool that has enough addresses, but serves only pods that
    /// request it.
    fn sufficient_copy<'p>(&self, others: &'p [Enabled]) -> Option<&'p Enabled> {
        if self.pool.target.is_some() {
            return None;
        }
        others
            .iter()
            .filter(|other| serves_only_by_name(&other.pool))
            .find(|other| {
                let is_copy = model_of(self.input.facts.pools, &other.name, self.pool.family())
                    .is_some_and(|model| model.key == self.pool.name);
                let target = Destination {
                    name: other.name.clone(),
                    cidr: other.cidr,
                };
                is_copy && self.missing_after(self.trial, Some(target)) == 0
            })
    }

    fn shortage(&self, room: &Elsewhere, others: &[Enabled]) -> Shortage {
        let other_use = room
            .shortfalls
            .iter()
            .map(|shortfall| shortfall.purpose)
            .find(|purpose| !self.pool.row.value.allows(purpose));
        match other_use {
            Some(purpose) => Shortage::OfUse(purpose),
            None if others.is_empty() => Shortage::NoOtherPool(self.pool.family()),
            None => Shortage::TooFewAddresses,
        }
    }

    /// Returns the first steps after which nothing is `missing`, or else the steps that help most.
    fn best_growth(&self, model: &str, missing: &BTreeMap<&str, usize>) -> Option<TriedGrowth> {
        // Only annotations and load balancers follow a target.
        let needs_target = self.residents.moves.load_balancers > 0
            || self
                .residents
                .all
                .iter()
                .any(|resident| resident.names_pool);
        let mut best = None;
        let mut to_beat = missing.values().sum();
        for (steps, trial) in self.growth(model, missing).attempts(self.trial) {
            let mut targets = vec![None];
            if needs_target {
                targets.extend(trial.new_pools().map(|pool| {
                    Some(Destination {
                        name: pool.name.clone(),
                        cidr: pool.cidr,
                    })
                }));
            }
            for target in targets {
                let left = self.missing_after(&trial, target.clone());
                if left < to_beat {
                    best = Some(TriedGrowth {
                        steps: steps.clone(),
                        target,
                        is_enough: left == 0,
                    });
                    to_beat = left;
                }
                if left == 0 {
                    return best;
                }
            }
        }
        best
    }

    /// Returns what may give these nodes their `missing` addresses, with a pool like `model`.
    fn growth(&self, model: &str, missing: &BTreeMap<&str, usize>) -> Growth {
        let facts = &self.input.facts;
        let family = self.pool.family();
        let need = Need::new(facts.pools, family, Default::default(), &[]);
        let mut survey = self.trial.after(self.pool.disabling()).survey();
        let pools = enabled(facts.pools, family);
        let bits = pools
            .iter()
            .map(|p| family.bits().saturating_sub(p.pool.block_size))
            .min();
        let limit = self.trial.config().block_limit();
        let mut growth = Growth {
            lack: Lack::Full,
            pool: NewPool::like(self.trial, family, &[model.to_owned()])
                .for_nodes(missing.values().copied(), 0),
            limit: limit.saturating_mul(2),
        };
        let mut moving = BTreeMap::<_, u128>::new();
        for ((node, _), count) in &self.residents.moves.pods {
            *moving.entry(*node).or_default() += *count as u128;
        }
        for (name, count) in missing {
            let Some(node) = facts.cache.node_id(name) else {
                continue;
            };
            let room = need.room(&mut survey, &Host::of(facts.cache, node));
            // A limit that leaves an address to spare is not the cause of the shortage.
            if room.total() <= moving.get(&node).copied().unwrap_or_default()
                && let lack @ (Lack::BlockLimit | Lack::NoNewBlocks) =
                    Key::of(facts, node, &need, &room).lack
            {
                growth.lack = lack;
            }
            let blocks = count.div_ceil(1 << bits.unwrap_or_default().min(16));
            growth.limit = growth
                .limit
                .max(limit.max(room.blocks as u32).saturating_add(blocks as u32));
        }
        growth
    }

    /// Returns how many addresses the move lacks after a trial, perhaps with another target.
    fn missing_after(&self, trial: &Trial<'_>, target: Option<Destination>) -> usize {
        let other = target.map(|target| self.pool.towards(target, trial.copy().pool_rows()));
        let pool = other.as_ref().unwrap_or(self.pool);
        let refusal = trial.clone().take(pool.disabling()).err();
        let room = elsewhere(
            self.input,
            pool,
            &self.residents.moves,
            trial,
            refusal.as_ref(),
        );
        room.map_or(0, |room| room.missing(pool.family()).values().sum())
    }

    /// Returns a step if pods would move to another pool than the one that the user has named.
    fn redirect_to_target(&self, room: &Elsewhere) -> Option<Stage> {
        let target = &self.pool.target.as_ref()?.name;
        let others = room.pods.iter().filter(|(name, _)| *name != target);
        let count: usize = others.clone().map(|(_, n)| n).sum();
        let pods = quantity(count, "pod", "pods");
        let names = others
            .map(|(name, _)| name.as_str())
            .collect::<Vec<_>>()
            .join(", ");
        let description = format!(
            "{pods} would move to {names} instead of {target}, because a node uses the first \
             matching pool that has free addresses. Change the pool selectors (see {}), request \
             {target} in a namespace annotation, or omit --to.",
            runbooks::CHANGE_POOL
        );
        (count > 0).then(|| step(description, []))
    }

    /// Returns a warning if pods would move to a pool that treats their traffic differently.
    pub(super) fn warn_of_differences(&self, room: &Elsewhere) -> Option<Stage> {
        let differs = |name: &String| {
            let settings = self.pool.differences(name).join(" and ");
            (!settings.is_empty())
                .then(|| format!("Pool {name} differs from this pool in {settings}."))
        };
        let all = room
            .pods
            .keys()
            .filter_map(differs)
            .collect::<Vec<_>>()
            .join(" ");
        let description = format!(
            "Pods that move may lose connectivity. {all} Unless the difference is intended, \
             correct it before you continue."
        );
        (!all.is_empty()).then(|| step(description, []))
    }
}
