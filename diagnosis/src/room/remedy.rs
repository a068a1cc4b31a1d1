//! Chooses the remedy for a shortage: the least intrusive measures that are enough in a trial.
//!
//! A pod starts only with an address of each family, so the remedy also ends the shortages that the
//! same pods meet in the other family.

mod claimants;
mod fixed;
mod growth;
mod known;
mod measure;
mod unused;
mod wording;

use std::collections::BTreeSet;

use ipam::pools::{Family, enabled, pool_for};
use ipam_inspect::client::has_cooldown;
use ipam_objects::text::one_line;
use ipnet::IpNet;

use self::measure::{Draft, Measure, Stage};
use self::unused::{Unused, may_be_leaked, without_owner};

use super::outcome::{Outcome, has_room_in_other_family};
use super::shortage::Usage;
use super::{Key, Lack, Shortage};
use crate::trial::{Change, Setting, Trial};
use crate::{Facts, Forecast, Step, cut_off, runbooks, teardown};

pub(super) use self::claimants::Claimants;
pub(crate) use self::fixed::require_strict_affinity;
pub(crate) use self::growth::Growth;
pub(super) use self::unused::DesertedBlocks;
pub(crate) use self::wording::Achievement;

/// What to do about a shortage.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    pub steps: Vec<Step>,
    pub evidence: Vec<String>,
    /// Whether no pod suffers until the operator or the end of a cooldown has made room.
    pub ends_by_itself: bool,
    /// Whether pods use addresses of a deleted or disabled pool that have no allocation.
    pub has_unprotected: bool,
    /// The shortages of the other family that the steps end as well.
    pub covers: Vec<Key>,
}

/// A shortage in one family.
#[derive(Clone, Copy)]
pub(crate) struct Side<'a> {
    pub key: &'a Key,
    pub shortage: &'a Shortage,
}

impl Side<'_> {
    /// Returns the blocks of deleted or disabled pools that its nodes use or own.
    fn blocks_of_closed_pools(self, facts: &Facts<'_>) -> BTreeSet<IpNet> {
        let family = self.key.family;
        let open = enabled(facts.pools, family);
        let mut blocks = BTreeSet::new();
        for pods in self.shortage.needs.keys() {
            blocks.extend(facts.cache.owned_blocks(pods.node).map(|(cidr, _)| cidr));
            blocks.extend(
                facts
                    .cache
                    .allocations_of(pods.node)
                    .map(|(_, block, _)| block.cidr),
            );
        }
        blocks.retain(|block| {
            Family::of(*block) == family && pool_for(block.addr(), &open).is_none()
        });
        blocks
    }
}

struct Planner<'a> {
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    own: Side<'a>,
    /// What can be released in the pools of all sides.
    unused: Unused<'a>,
    /// The cluster after the steps so far.
    draft: Draft<'a>,
    /// Number of the waiting pods that start by then; `None` once no trial can tell.
    started: Option<usize>,
    plan: Plan,
}

/// Returns what to do about a shortage.
pub(super) fn plan<'a>(
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    trial: &Trial<'a>,
    deserted: &'a DesertedBlocks,
    claimants: Claimants<'a>,
    own: Side<'a>,
) -> Plan {
    let draft = Draft::new(trial.clone(), claimants);
    if let Some(steps) = fixed::for_refusal(facts, &draft, own) {
        return Plan {
            steps,
            ..Plan::default()
        };
    }
    let mut planner = Planner {
        facts,
        forecast,
        own,
        unused: Unused::default(),
        started: Some(draft.outcome(facts, own, None).started),
        draft,
        plan: Plan::default(),
    };
    let mut sides = vec![own];
    for (key, shortage) in &own.shortage.others {
        let other = Side { key, shortage };
        if !planner.judge(&planner.draft, &[other]).is_enough {
            sides.push(other);
        }
    }
    let pools: Vec<_> = sides
        .iter()
        .flat_map(|side| side.key.pools.clone())
        .collect();
    planner.unused = Unused::in_pools(facts, forecast, deserted, trial, &pools);
    planner.plan(&sides, &pools);
    planner.plan
}

/// What a draft achieves for some sides, each in its own family.
#[derive(Clone, Copy)]
struct Judgement {
    outcome: Outcome,
    /// Whether all pods start, and there is room for the next ones.
    is_best: bool,
    /// Whether, beyond that, no pool is left nearly full.
    is_enough: bool,
}

impl<'a> Planner<'a> {
    fn plan(&mut self, sides: &[Side<'a>], pools: &[String]) {
        for Side { key, shortage } in &sides[1..] {
            let summary = shortage.summary(self.facts, key);
            let version = key.family.number();
            let evidence =
                format!("the same pods also need an IPv{version} address, and {summary}");
            self.plan.evidence.push(evidence);
            self.plan.covers.push((*key).clone());
        }
        if self.cooldown_suffices(sides) {
            self.plan.ends_by_itself = has_cooldown(self.facts.calico);
            self.plan.steps.push(if self.plan.ends_by_itself {
                wording::wait_for_cooldown(self.draft.trial.config().cooldown_seconds)
            } else {
                Step::see(wording::END_COOLDOWNS, runbooks::COOLDOWN)
            });
            return;
        }
        if self.own.key.lack == Lack::Full {
            self.plan.evidence.extend(without_owner(self.facts, pools));
        }
        if self.reclaim(sides) || self.asks_for_whole_dump(sides, pools) {
            return;
        }
        let mut is_untouched = self.plan.steps.is_empty();
        if self.blames_reservation() || self.blames_held_leaks(sides, pools) {
            return;
        }
        let terminating = teardown::before_adding_capacity(self.facts, pools);
        self.plan.steps.extend(terminating);
        self.name_spare_blocks(sides);
        for side in sides {
            if is_untouched || !self.judge(&self.draft, &[*side]).is_enough {
                self.add_room(*side);
                is_untouched = false;
            }
        }
    }

    fn judge(&self, draft: &Draft<'_>, sides: &[Side<'_>]) -> Judgement {
        let mut all = Judgement {
            outcome: Outcome::default(),
            is_best: true,
            is_enough: true,
        };
        for side in sides {
            let family = side.key.family;
            let outcome = draft.outcome(self.facts, *side, Some(family));
            all.outcome.started += outcome.started;
            all.outcome.with_room += outcome.with_room;
            all.is_best &= outcome == Outcome::best(&side.shortage.queue(Some(family), &[]));
            all.is_enough &= all.is_best && self.has_reserve(draft, *side);
        }
        all
    }

    fn has_reserve(&self, draft: &Draft<'_>, side: Side<'_>) -> bool {
        let mut free = side.shortage.usage.free;
        if draft.has_released {
            let leaks = self
                .forecast
                .releasable_in(self.facts.cache, &side.key.pools);
            let usable = draft.trial.unreserved(leaks.iter().map(|leak| leak.ip));
            free = free.saturating_add(usable.count() as u128);
        }
        let after = Usage {
            free: free.saturating_sub(side.shortage.pods.len() as u128),
            ..side.shortage.usage
        };
        draft.with_further_pool.contains(&side.key.family) || !after.is_nearly_full()
    }

    fn cooldown_suffices(&self, sides: &[Side<'_>]) -> bool {
        sides.iter().any(|side| side.shortage.usage.cooling > 0)
            && !self.judge(&self.draft, sides).is_best
            && self.judge(&self.draft.after(Change::Cool), sides).is_best
    }

    /// Releases what nobody uses, if that helps. Returns whether it is enough.
    fn reclaim(&mut self, sides: &[Side<'a>]) -> bool {
        let candidates = self.unused.candidates();
        let mut is_enough = false;
        let mut frees_blocks = false;
        if !candidates.is_empty() && !self.facts.lock.may_be_of_migration() {
            let mut to_beat = self.judge(&self.draft, sides).outcome;
            // While pods wait, room for others is no help.
            if !self.own.shortage.pods.is_empty() {
                to_beat.with_room = usize::MAX;
            }
            if let Some((stages, judgement)) = self.choose(candidates, sides, to_beat) {
                is_enough = judgement.is_enough;
                frees_blocks = stages.iter().any(Stage::frees_blocks);
                self.commit(stages);
            }
        }
        let releases = self.draft.has_released;
        let evidence = self.unused.evidence(releases, frees_blocks);
        self.plan.evidence.extend(evidence);
        let leaks = &self.unused.leaks;
        let operator = self.facts.operator.state();
        let by_operator = (!releases || leaks.iter().all(|l| l.fate.is_left_to_operator()))
            && (!frees_blocks || operator.is_some_and(|state| state.writes() && state.is_read()))
            && self.draft.trial.reservations().next().is_none();
        self.plan.ends_by_itself = is_enough && by_operator && !self.own.shortage.has_stuck_pod;
        is_enough
    }

    /// Ends the plan if a dump cannot show whether leaks take the room that a new pool would add.
    fn asks_for_whole_dump(&mut self, sides: &[Side<'_>], pools: &[String]) -> bool {
        let ips = may_be_leaked(self.facts, self.forecast, pools);
        let count = ips.len();
        if ips.is_empty() {
            return false;
        }
        let now = self.judge(&self.draft, sides);
        let hoped = self.judge(&self.draft.after(Change::Release(ips)), sides);
        if hoped.outcome <= now.outcome && self.own.key.lack != Lack::Full {
            return false;
        }
        self.plan.steps.push(wording::ask_for_whole_dump(count));
        true
    }

    /// Changes the pools or the configuration for one side.
    fn add_room(&mut self, side: Side<'a>) {
        if let Some(steps) = fixed::for_refusal(self.facts, &self.draft, side) {
            self.plan.steps.extend(steps);
            return;
        }
        let before = self.judge(&self.draft, &[side]).outcome;
        let candidates = self.draft.candidates(self.facts, side);
        let Some((stages, _)) = self.choose(candidates, &[side], before) else {
            self.plan.steps.push(fixed::last_resort(self.facts, side));
            return;
        };
        if stages.iter().any(Stage::recreates_pool) {
            self.note_unprotected(side);
        } else if matches!(side.key.lack, Lack::NoPool | Lack::Unselected) {
            self.note_unprotected(side);
            // Another pool would not bring back the routes of the running pods.
            self.plan
                .steps
                .extend(cut_off::restoration(self.facts, side.key.family));
        }
        if self.borrowing_suffices(side) {
            self.plan.evidence.push(wording::BORROWING_HELPS.into());
        }
        self.commit(stages);
    }

    /// Returns the first measures that are enough, or else those that help most. Notes the refusals.
    fn choose(
        &mut self,
        candidates: Vec<Vec<Measure>>,
        sides: &[Side<'a>],
        mut to_beat: Outcome,
    ) -> Option<(Vec<Stage<'a>>, Judgement)> {
        let mut best = None;
        for measures in candidates {
            let stages = match self.draft.attempt(self.facts, sides[0], measures) {
                Ok(stages) => stages,
                Err(refusal) => {
                    let why = one_line(&refusal.to_string()).into_owned();
                    if !self.plan.evidence.contains(&why) {
                        self.plan.evidence.push(why);
                    }
                    continue;
                }
            };
            let judgement = self.judge(&stages.last()?.draft, sides);
            if judgement.is_enough {
                return Some((stages, judgement));
            }
            if judgement.outcome > to_beat {
                to_beat = judgement.outcome;
                best = Some((stages, judgement));
            }
        }
        best
    }

    /// Adds the steps of measures to the plan, each with what it has achieved in the trial.
    fn commit(&mut self, stages: Vec<Stage<'a>>) {
        let count = stages.len();
        for (number, stage) in (1..).zip(stages) {
            if stage.recreates_pool() || self.may_serve_only_tunnels(&stage.measure) {
                self.started = None;
            }
            let achievement = self.achievement(&stage.draft, number == count);
            let achieves = achievement.clause(self.facts.can_simulate());
            let mut steps = match &stage.measure {
                Measure::Release(_) => stage.ending_with(wording::release_leaks(
                    self.forecast,
                    self.unused.leaks.len(),
                    self.draft.trial.config().cooldown_seconds,
                    &achieves,
                )),
                _ => {
                    let guard = self.facts.release_guard();
                    let steps = stage.steps(&achieves).into_iter();
                    steps.map(|step| guard.apply(step)).collect()
                }
            };
            if let Achievement::StartsPods { started, .. } = achievement
                && let Some(last) = steps.last_mut()
                && last.effect.is_some()
            {
                last.starts_pods = Some(started);
            }
            self.plan.steps.extend(steps);
            self.draft = stage.draft;
        }
    }

    /// Returns whether a measure enables a nearly full pool, in which lost tunnels come first.
    fn may_serve_only_tunnels(&self, measure: &Measure) -> bool {
        let Measure::Enable(pool) = measure else {
            return false;
        };
        let mut key = self.own.key.clone();
        key.pools = vec![pool.clone()];
        key.usage(self.facts).is_nearly_full()
            && !cut_off::LostTunnels::find(self.facts, key.family).is_empty()
    }

    /// Returns what the latest measure of a draft achieves.
    fn achievement(&mut self, draft: &Draft<'_>, is_last: bool) -> Achievement {
        let Some(before) = self.started else {
            return Achievement::RestoresPool;
        };
        let waiting = self.own.shortage.pods.len();
        let mut draft = draft.clone();
        if waiting > 0 && draft.trial.new_pools().next().is_some() {
            draft.trial = draft.trial.protected();
        }
        let outcome = draft.outcome(self.facts, self.own, None);
        self.started = Some(outcome.started);
        if waiting > 0 && outcome.started > before {
            return Achievement::StartsPods {
                started: outcome.started,
                waiting,
            };
        }
        let queue = self.own.shortage.queue(None, &[]);
        let best = Outcome::best(&queue);
        let is_of_tunnels = queue
            .keys()
            .flat_map(|pods| &pods.needs)
            .all(|need| need.is_of_tunnel());
        if is_of_tunnels && outcome.started == best.started {
            Achievement::ServesTunnels
        } else if outcome == best && has_room_in_other_family(self.facts, &draft.trial, &queue) {
            Achievement::MakesRoom
        } else if is_last {
            Achievement::NotEnough
        } else {
            Achievement::PreparesNext
        }
    }

    /// Warns of the addresses that a deleted or disabled pool would hand out again.
    fn note_unprotected(&mut self, side: Side<'_>) {
        let ips = self.draft.trial.unallocated_outside_pools(side.key.family);
        let Some(first) = ips.first() else {
            return;
        };
        self.plan.has_unprotected = true;
        self.plan
            .evidence
            .insert(0, wording::unprotected_addresses(ips.len(), *first));
    }

    /// Returns whether switching strict affinity off is an alternative to another pool.
    fn borrowing_suffices(&self, side: Side<'_>) -> bool {
        let lax = Setting::StrictAffinity(false);
        if side.key.lack != Lack::StrictAffinity
            || lax
                .applied_to(self.draft.trial.config())
                .validate()
                .is_err()
        {
            return false;
        }
        let mut draft = self.draft.clone();
        draft.trial.take(Change::Configure(lax)).is_ok() && self.judge(&draft, &[side]).is_enough
    }
}
