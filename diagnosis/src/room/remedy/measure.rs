//! The measures that may end a shortage, and the cluster after them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::pools::{Family, PoolState};
use ipam_accounting::plural::quantity;
use ipnet::IpNet;

use super::{Claimants, Growth, Side};
use crate::fatal_reservation::FatalReservation;
use crate::room::Lack;
use crate::room::outcome::Outcome;
use crate::trial::{Change, NewPool, Refusal, Setting, Trial};
use crate::{Facts, Step, changes, runbooks};

/// Maximum number of disabled pools that are tried.
const MAX_DISABLED: usize = 8;

/// Something that gives pods room.
#[derive(Clone, Debug)]
pub(super) enum Measure {
    Release(Vec<IpAddr>),
    FreeBlocks(Vec<IpNet>),
    Configure(Setting),
    Enable(String),
    /// The pool is also added to each list of named pools.
    AddPool(NewPool),
}

impl Measure {
    pub(super) fn change(&self) -> Change {
        match self.clone() {
            Self::Release(ips) => Change::Release(ips),
            Self::FreeBlocks(blocks) => Change::FreeBlocks(blocks),
            Self::Configure(setting) => Change::Configure(setting),
            Self::Enable(pool) => Change::Enable(pool),
            Self::AddPool(pool) => Change::AddPool(pool),
        }
    }
}

/// The cluster after some measures.
#[derive(Clone)]
pub(super) struct Draft<'a> {
    pub trial: Trial<'a>,
    /// Whether all leaks are released.
    pub has_released: bool,
    /// The families in which a pool was added or enabled.
    pub with_further_pool: BTreeSet<Family>,
    /// The pools that were added to each list of named pools.
    also_named: Vec<IpNet>,
    claimants: Claimants<'a>,
}

/// A measure that has passed its trial.
pub(super) struct Stage<'a> {
    pub measure: Measure,
    /// The cluster after it.
    pub draft: Draft<'a>,
    steps: Vec<Step>,
    /// The steps that name its pool.
    naming: Result<Vec<Step>, FatalReservation>,
}

impl Stage<'_> {
    pub(super) fn frees_blocks(&self) -> bool {
        matches!(self.measure, Measure::FreeBlocks(_))
    }

    pub(super) fn recreates_pool(&self) -> bool {
        matches!(&self.measure, Measure::AddPool(pool) if pool.is_deleted_one())
    }

    /// Returns the steps that a release needs first, followed by the release.
    pub(super) fn ending_with(&self, release: Vec<Step>) -> Vec<Step> {
        [self.steps.clone(), release].concat()
    }

    /// Returns its steps. `achieves` is a clause that follows "this".
    pub(super) fn steps(&self, achieves: &str) -> Vec<Step> {
        if let Measure::FreeBlocks(blocks) = &self.measure {
            let blocks = quantity(blocks.len(), "empty block", "empty blocks");
            let text = format!("release the {blocks} left by deleted nodes");
            return self.ending_with(vec![
                Step::run(text, changes::release_empty_blocks()).with_effect(achieves),
            ]);
        }
        let mut naming = match &self.naming {
            Ok(steps) => steps.clone(),
            Err(reservation) => return vec![reservation.instead_of("extend the list of pools")],
        };
        let Some(last) = naming.last_mut() else {
            return Step::achieving(self.steps.clone(), achieves);
        };
        last.effect = Some(achieves.into());
        let added = Step::achieving(self.steps.clone(), "helps only after the next step");
        [added, naming].concat()
    }
}

impl<'a> Draft<'a> {
    pub(super) fn new(trial: Trial<'a>, claimants: Claimants<'a>) -> Self {
        Self {
            trial,
            has_released: false,
            with_further_pool: BTreeSet::new(),
            also_named: Vec::new(),
            claimants,
        }
    }

    /// Returns the cluster after a change for which no step is given.
    pub(super) fn after(&self, change: Change) -> Self {
        Self {
            trial: self.trial.after(change),
            ..self.clone()
        }
    }

    /// Returns what the pods of a side get of one family, or of all that they need.
    pub(super) fn outcome(
        &self,
        facts: &Facts<'_>,
        side: Side<'_>,
        family: Option<Family>,
    ) -> Outcome {
        let queue = side.shortage.queue(family, &self.also_named);
        if facts.can_simulate() {
            Outcome::simulated(facts, &self.trial, &queue)
        } else {
            Outcome::counted(facts, &self.trial, &queue, side.key.lack == Lack::Full)
        }
    }

    /// Takes measures for a side, one after the other.
    pub(super) fn attempt(
        &self,
        facts: &Facts<'_>,
        side: Side<'_>,
        measures: Vec<Measure>,
    ) -> Result<Vec<Stage<'a>>, Refusal> {
        let mut stages = Vec::new();
        let mut draft = self.clone();
        let family = side.key.family;
        for measure in measures {
            let mut naming = Ok(Vec::new());
            match &measure {
                Measure::Release(_) => draft.has_released = true,
                Measure::FreeBlocks(_) | Measure::Configure(_) => {}
                Measure::Enable(_) => draft.with_further_pool.extend([family]),
                Measure::AddPool(pool) => {
                    draft.with_further_pool.insert(family);
                    draft.also_named.push(pool.cidr);
                    let with_pool =
                        |old: &[String]| [old, std::slice::from_ref(&pool.name)].concat();
                    naming = side.shortage.namings.steps(facts, family, with_pool);
                }
            }
            let mut steps = draft.trial.take_with_room(measure.change())?;
            // People request a pool to fix the addresses of a workload, which another pool changes.
            if matches!(measure, Measure::AddPool(_))
                && side.shortage.namings.has_annotation()
                && let Some(first) = steps.first_mut()
            {
                let condition = format!(
                    "these pods are allowed to have addresses outside the pool that they request, \
                     and that no existing pool will do (see {})",
                    runbooks::REQUESTED_POOL
                );
                first.conditions.insert(0, condition);
            }
            stages.push(Stage {
                steps,
                draft: draft.clone(),
                measure,
                naming,
            });
        }
        Ok(stages)
    }

    /// Returns the changes of pools and settings that may help a side, the least intrusive first.
    pub(super) fn candidates(&self, facts: &Facts<'_>, side: Side<'_>) -> Vec<Vec<Measure>> {
        let pool = self.new_pool(facts, side);
        let mut all = Vec::new();
        match side.key.lack {
            Lack::SingleBlock => return all,
            Lack::NoPool | Lack::Unselected => {
                let disabled = disabled_pools(facts, side.key.family).into_iter();
                all.extend(disabled.map(|name| vec![Measure::Enable(name)]));
            }
            _ => {}
        }
        let growth = Growth {
            lack: side.key.lack.clone(),
            limit: self.claimants.block_limit(facts, &pool, side),
            pool,
        };
        all.extend(growth.candidates(&self.trial));
        all
    }

    /// Returns a pool like those of a side, with room for all its [`Claimants`].
    pub(super) fn new_pool(&self, facts: &Facts<'_>, side: Side<'_>) -> NewPool {
        let key = side.key;
        let mut like = key.pools.clone();
        if key.lack == Lack::Unselected {
            let blocks = side.blocks_of_closed_pools(facts);
            let has_one = |cidr: &IpNet| blocks.iter().any(|block| cidr.contains(block));
            let closed = facts
                .pools
                .iter()
                .filter(|row| row.value.cidr.as_ref().is_ok_and(has_one));
            like.extend(closed.map(|row| row.key.clone()));
        }
        let pool = NewPool::like(&self.trial, key.family, &like);
        self.claimants.size(pool, side)
    }
}

/// Returns the names of disabled pools, first those that have blocks.
fn disabled_pools(facts: &Facts<'_>, family: Family) -> Vec<String> {
    let mut pools = Vec::new();
    for row in facts.pools {
        if let Ok(cidr) = row.value.cidr
            && Family::of(cidr) == family
            && PoolState::of(facts.pools, &row.key) == PoolState::Disabled
        {
            pools.push((!facts.has_blocks(cidr), row.key.clone()));
        }
    }
    pools.sort();
    let names = pools.into_iter().map(|(_, name)| name);
    names.take(MAX_DISABLED).collect()
}
