//! Chooses the remedy for a shortage. One that does not help in a trial is not given.

mod fixed;

use std::collections::BTreeSet;

use ipam::capacity::Capacity;
use ipam::model::{Allocatable, Config, ConfigKind, Pool};
use ipam::pools::{Family, PoolState};
use ipam_accounting::inventory::BlockOwner;
use ipam_accounting::plural::quantity;
use ipam_objects::wire::Wire as _;
use ipnet::IpNet;

use super::bench::{Changes, Outcome, excerpt, try_out};
use super::shortage::Usage;
use super::{Key, Lack, Shortage};
use crate::new_pool::NewPool;
use crate::unprotected::before_enabling;
use crate::{Command, Facts, Fate, Forecast, Leak, Step};

/// What to do about a shortage.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    pub evidence: Vec<String>,
    /// Whether a step releases all leaks.
    pub releases: bool,
    /// Whether no pod suffers until the operator or the end of a cooldown has made room.
    pub ends_by_itself: bool,
}

/// A change of the pools or the configuration.
#[derive(Clone, Debug)]
enum Measure {
    RaiseBlockLimit(u32),
    PermitNewBlocks,
    Enable(String),
    AddPool,
}

struct Planner<'a> {
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    key: &'a Key,
    shortage: &'a Shortage,
    config: Config,
    new_pool: NewPool<'a>,
    /// The objects on which remedies are tried; `None` if they are only estimated.
    capacity: Option<Capacity>,
    /// The leaks in the pools that a user can release.
    leaks: Vec<&'a Leak>,
}

/// Returns what to do about a shortage.
pub(super) fn plan<'a>(
    facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    key: &'a Key,
    shortage: &'a Shortage,
) -> Plan {
    if let Some(steps) = fixed::for_refusal(facts, key, shortage) {
        return Plan {
            steps,
            ..Plan::default()
        };
    }
    let new_pool = new_pool(facts, key, shortage);
    let planned = new_pool.for_trial().map(|(cidr, _)| cidr);
    let capacity = facts.requests.map(|requests| match key.lack {
        // Whether a pool can be enabled depends on the others.
        Lack::NoPool => requests.capacity.clone(),
        _ => excerpt(facts, requests.capacity, shortage, planned),
    });
    let planner = Planner {
        facts,
        forecast,
        key,
        shortage,
        config: facts.config.cloned().unwrap_or_default(),
        new_pool,
        capacity,
        leaks: forecast.releasable_in(facts.cache, &key.pools),
    };
    planner.plan()
}

/// Returns a pool with room for the waiting pods, a block for each node, and a quarter more
/// addresses if the present ones are nearly used up.
fn new_pool<'a>(facts: &Facts<'a>, key: &Key, shortage: &Shortage) -> NewPool<'a> {
    let pool = NewPool::new(facts, key.family, &key.pools);
    let per_block = pool.block_addresses();
    // Windows keeps four addresses of its block, and a tunnel takes one.
    let blocks_for = |pods: &usize| (*pods as u128 + 5).div_ceil(per_block);
    let for_nodes = shortage.needs.values().map(blocks_for).sum::<u128>();
    let usage = shortage.usage;
    let for_growth = if usage.is_nearly_full() {
        (usage.usable / 4 + shortage.pods.len() as u128).div_ceil(per_block)
    } else {
        0
    };
    pool.with_blocks(for_nodes.max(for_growth))
}

impl Planner<'_> {
    fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let mut changes = Changes::default();
        let mut outcome = self.outcome(&changes);
        if self.cooldown_suffices(outcome) {
            let seconds = self.config.cooldown_seconds;
            let text = format!("wait up to {seconds} s: released addresses are in their cooldown");
            plan.steps.push(Step::say(text));
            plan.ends_by_itself = true;
            return plan;
        }
        if let Some((released, after)) = self.try_release(outcome) {
            plan.steps.push(self.release(outcome, after));
            plan.releases = true;
            changes = released;
            outcome = after;
        }
        plan.evidence.extend(self.about_leaks(plan.releases));
        if plan.releases && self.is_enough(&changes, outcome) {
            let by_operator = self.leaks.iter().all(|leak| leak.fate == Fate::Released);
            plan.ends_by_itself = by_operator && !self.shortage.has_stuck_pod;
            return plan;
        }
        match self.best_measures(&changes, outcome) {
            Some((measures, after)) => {
                let achieves = self.achievement(outcome, after);
                let last = measures.len() - 1;
                for (at, measure) in measures.iter().enumerate() {
                    let achieves = if at == last {
                        &achieves
                    } else {
                        "the next step needs"
                    };
                    plan.steps.extend(self.steps(measure, achieves));
                }
                plan.evidence.extend(self.about_borrowing(&changes));
            }
            None => plan
                .steps
                .push(fixed::last_resort(self.facts, self.key, self.shortage)),
        }
        plan
    }

    fn cooldown_suffices(&self, before: Outcome) -> bool {
        let cooled = Changes {
            has_cooled: true,
            ..Changes::default()
        };
        let best = Outcome::best(self.shortage);
        self.config.cooldown_seconds > 0 && before < best && self.outcome(&cooled) == best
    }

    /// Returns the release of the leaks and its outcome, if that helps.
    fn try_release(&self, before: Outcome) -> Option<(Changes, Outcome)> {
        if self.leaks.is_empty() {
            return None;
        }
        let changes = Changes {
            released: self.leaks.iter().map(|leak| leak.ip).collect(),
            ..Changes::default()
        };
        let after = self.outcome(&changes);
        let helps = if self.shortage.pods.is_empty() {
            after > before
        } else {
            after.started > before.started
        };
        (helps || self.is_enough(&changes, after)).then_some((changes, after))
    }

    fn outcome(&self, changes: &Changes) -> Outcome {
        match &self.capacity {
            Some(capacity) => try_out(self.facts, capacity, self.shortage, changes),
            None => self.estimate(changes),
        }
    }

    /// Counts what changes achieve, for a caller that has no copy for a trial.
    fn estimate(&self, changes: &Changes) -> Outcome {
        let best = Outcome::best(self.shortage);
        let limit = changes.config.as_ref().map_or(0, |c| c.max_blocks_per_host);
        let held = self.shortage.blocks_at_limit;
        let may_claim = held == 0 || limit as usize > held;
        if may_claim && (changes.config.is_some() || changes.pool.is_some()) {
            return best;
        }
        let nodes = BTreeSet::from_iter(self.shortage.needs.keys().map(|need| need.node));
        let is_within_reach = |leak: &&&Leak| {
            let owner = self.facts.cache.block(leak.at.block).map(|b| b.owner);
            self.key.lack == Lack::Full
                || matches!(owner, Some(BlockOwner::Host(node)) if nodes.contains(&node))
        };
        let mut free = usize::try_from(self.shortage.room.total()).unwrap_or(usize::MAX);
        if !changes.released.is_empty() {
            free = free.saturating_add(self.leaks.iter().filter(is_within_reach).count());
        }
        Outcome {
            started: free.min(best.started),
            with_room: if free > best.started {
                best.with_room
            } else {
                0
            },
        }
    }

    /// Returns whether all pods start, and nothing is left that needs a person.
    fn is_enough(&self, changes: &Changes, outcome: Outcome) -> bool {
        let usage = self.shortage.usage;
        let free = usage.free.saturating_add(changes.released.len() as u128);
        let after = Usage {
            free: free.saturating_sub(self.shortage.pods.len() as u128),
            ..usage
        };
        let has_reserve = changes.pool.is_some() || !after.is_nearly_full();
        outcome == Outcome::best(self.shortage) && has_reserve
    }

    /// Returns the combinations of measures that may help, the least intrusive first.
    fn candidates(&self) -> Vec<Vec<Measure>> {
        let alone_or_with_pool =
            |measure: Measure| vec![vec![measure.clone()], vec![Measure::AddPool, measure]];
        match self.key.lack {
            Lack::BlockLimit => alone_or_with_pool(Measure::RaiseBlockLimit(self.higher_limit())),
            Lack::NoNewBlocks => alone_or_with_pool(Measure::PermitNewBlocks),
            Lack::NoPool => {
                let disabled = self.disabled_pools().take(3);
                let enable = disabled.map(|name| vec![Measure::Enable(name.into())]);
                enable.chain([vec![Measure::AddPool]]).collect()
            }
            // A node that has used up its pools may be at its limit of blocks as well.
            Lack::Full | Lack::StrictAffinity => vec![
                vec![Measure::AddPool],
                vec![
                    Measure::AddPool,
                    Measure::RaiseBlockLimit(self.higher_limit()),
                ],
            ],
            _ => Vec::new(),
        }
    }

    /// Returns a limit of blocks that is at least twice as high, and has room for the waiting pods
    /// beside the blocks that their nodes have.
    fn higher_limit(&self) -> u32 {
        let limit = self.shortage.room.block_limit;
        let blocks =
            (self.shortage.pods.len() as u128 + 1).div_ceil(self.new_pool.block_addresses());
        let held = (self.shortage.blocks_at_limit as u128).max(limit.into());
        let needed = u32::try_from(held + blocks).unwrap_or(u32::MAX);
        needed.max(limit.saturating_mul(2))
    }

    fn disabled_pools(&self) -> impl Iterator<Item = &str> {
        let pools = self.facts.pools;
        let of_family = |cidr: &IpNet| Family::of(*cidr) == self.key.family;
        pools
            .iter()
            .filter(move |row| row.value.cidr.as_ref().is_ok_and(of_family))
            .filter(|row| PoolState::of(pools, &row.key) == PoolState::Disabled)
            .map(|row| row.key.as_str())
    }

    /// Returns the first measures that are enough, or else those that help most.
    fn best_measures(&self, base: &Changes, before: Outcome) -> Option<(Vec<Measure>, Outcome)> {
        let mut best = None;
        let mut to_beat = before;
        for measures in self.candidates() {
            let changes = measures
                .iter()
                .fold(base.clone(), |all, m| self.apply(all, m));
            let after = self.outcome(&changes);
            if self.is_enough(&changes, after) {
                return Some((measures, after));
            }
            if after > to_beat {
                to_beat = after;
                best = Some((measures, after));
            }
        }
        best
    }

    fn apply(&self, mut changes: Changes, measure: &Measure) -> Changes {
        let config = self.config.clone();
        match measure {
            Measure::RaiseBlockLimit(limit) => {
                changes.config = Some(Config {
                    strict_affinity: true,
                    max_blocks_per_host: *limit,
                    ..config
                });
            }
            Measure::PermitNewBlocks => {
                changes.config = Some(Config {
                    auto_allocate_blocks: true,
                    ..config
                });
            }
            Measure::Enable(name) => {
                let row = self.facts.pools.iter().find(|row| row.key == *name);
                let enabled = row.map(|row| Pool {
                    disabled: false,
                    allocatable: Allocatable::Unstated,
                    ..row.value.clone()
                });
                changes.pool = enabled.map(|pool| (name.clone(), pool));
            }
            Measure::AddPool => {
                if let Some((cidr, pool)) = self.new_pool.for_trial() {
                    changes.pool = Some((self.new_pool.name.clone(), pool));
                    changes.also_named = Some(cidr);
                }
            }
        }
        changes
    }

    /// Returns what a remedy achieves, as a clause that follows "which".
    fn achievement(&self, before: Outcome, after: Outcome) -> String {
        let waiting = self.shortage.pods.len();
        let is_tried = self.facts.requests.is_some();
        let starts = if is_tried { "starts" } else { "should start" };
        if waiting == 0 || after.started == before.started {
            return format!(
                "{} room for further pods",
                if is_tried { "makes" } else { "should make" }
            );
        }
        match (waiting, waiting.saturating_sub(after.started)) {
            (1, _) => format!("{starts} the pod"),
            (2, 0) => format!("{starts} both pods"),
            (_, 0) => format!("{starts} all {waiting} pods"),
            _ => format!("{starts} {} of the {waiting} pods", after.started),
        }
    }

    fn release(&self, before: Outcome, after: Outcome) -> Step {
        let leaks = match self.leaks.len() {
            1 => "leak".into(),
            count => format!("{count} leaks"),
        };
        let mut text = format!(
            "release the {leaks}, which {}",
            self.achievement(before, after)
        );
        if self.config.cooldown_seconds > 0 {
            text += &format!(" after a cooldown of {} s", self.config.cooldown_seconds);
        }
        self.forecast.release(text, Forecast::release_all())
    }

    fn about_leaks(&self, releases: bool) -> Option<String> {
        let leaked = quantity(self.leaks.len(), "address is", "addresses are");
        let fate = self.leaks.iter().map(|leak| leak.fate).max();
        match fate {
            Some(fate) if releases => Some(format!("{leaked} leaked: {}", fate.reason())),
            Some(_) => Some(format!(
                "{leaked} leaked, but a release would not be enough"
            )),
            None => None,
        }
    }

    /// Names the alternative to a further pool, if it works.
    fn about_borrowing(&self, base: &Changes) -> Option<String> {
        let cache = self.facts.cache;
        let mut nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
        if self.key.lack != Lack::StrictAffinity || nodes.any(|node| node.host.windows) {
            return None;
        }
        let lax = Config {
            strict_affinity: false,
            ..self.config.clone()
        };
        lax.validate().ok()?;
        let changes = Changes {
            config: Some(lax),
            ..base.clone()
        };
        self.is_enough(&changes, self.outcome(&changes))
            .then(|| "switching strict affinity off would do as well, if nothing needs it".into())
    }

    fn steps(&self, measure: &Measure, achieves: &str) -> Vec<Step> {
        let facts = self.facts;
        match measure {
            Measure::RaiseBlockLimit(limit) => {
                let text = format!("raise the limit, which {achieves}");
                let command = Command::ipamctl("configure --max-blocks-per-host").value(limit);
                if self.config.strict_affinity {
                    return vec![Step::run(text, command)];
                }
                let step = Step::run(text, command.words("--strict-affinity true"));
                vec![step.after_checking(
                    "no node needs to borrow addresses: a limit requires strict affinity",
                )]
            }
            Measure::PermitNewBlocks => {
                let object = format!(
                    "{}/default",
                    facts.resource(ConfigKind::plural(facts.group))
                );
                let command = patch(&object, r#"{"spec":{"autoAllocateBlocks":true}}"#);
                vec![Step::run(
                    format!("permit new blocks, which {achieves}"),
                    command,
                )]
            }
            Measure::Enable(name) => {
                let object = format!("{}/{name}", facts.resource("ippools"));
                let command = patch(&object, r#"{"spec":{"disabled":false}}"#);
                let step = Step::run(format!("enable it, which {achieves}"), command);
                let mut steps = Vec::from_iter(before_enabling(facts, name));
                steps.push(step.after_checking(format!(
                    "pool {name} is not being drained, or else add another pool"
                )));
                steps
            }
            Measure::AddPool => {
                let name = std::slice::from_ref(&self.new_pool.name);
                let namings = &self.shortage.namings;
                let mut named = namings.steps(self.key.family, |old| [old, name].concat());
                let Some(last) = named.last_mut() else {
                    return vec![self.new_pool.step(facts, achieves)];
                };
                last.text += &format!("; that {achieves}");
                let add = self.new_pool.step(facts, "has no effect until it is named");
                [vec![add], named].concat()
            }
        }
    }
}

fn patch(object: &str, patch: &str) -> Command {
    let command = Command::kubectl("patch").value(object);
    command.words("--type merge -p").value(patch)
}
