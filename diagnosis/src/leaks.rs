//! What will happen to the leaks of a cluster, and what a user must do about them.

mod calico;
mod fate;
mod permit;
mod problems;
pub(crate) mod unready;
mod young;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::OnceLock;

use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::AllocRef;
use ipam_accounting::judge::Unknown;
use ipam_accounting::schedule::{GracePeriods, Wait};
use ipam_accounting::{Inventory, Time, Verdict};
use ipam_inspect::brake;
use ipam_inspect::brake::Counted;
use ipam_inspect::by_unit::ByUnit;
use ipam_inspect::departures::mass_departure;
use ipam_inspect::recheck::YoungUnits;
use ipam_inspect::release_rules::{Decision, Judged, Obstacle, ReleaseRules};
use ipam_objects::update::ControllerSettings;

use self::calico::CalicoController;
use self::young::Young;
use crate::step::capitalized;
use crate::{
    Breaker, Command, Health, Lock, OperatorPresence, OperatorState, ReleaseGuard, Step, Target,
    changes,
};

pub use self::fate::Fate;

/// Reasons for `unknown` that better input would remove. The others lie in the cluster itself.
pub const LACKS_OWNER: [Unknown; 4] = [
    Unknown::PodUnsure,
    Unknown::PodUnclear,
    Unknown::NodeUnsure,
    Unknown::VmUnsure,
];

/// A leaked address.
#[derive(Clone, Copy, Debug)]
pub struct Leak {
    /// Its allocation.
    pub at: AllocRef,
    /// The address.
    pub ip: IpAddr,
    /// What keeps it, if anything does.
    pub obstacle: Option<Obstacle>,
    /// What happens to it if nobody acts.
    pub fate: Fate,
    /// What would happen to it if the operator worked, in enforce mode and without a pause.
    pub fate_if_enforced: Fate,
    /// The time from which `ipamctl` releases it, if that lies in the future.
    pub young_until: Option<Time>,
    /// Whether Calico's controller releases it although the operator or `ipamctl` holds it back.
    pub is_released_despite_hold: bool,
    /// Whether that ends once the releases of the controller are switched off.
    is_kept_by_switch_off: bool,
    /// Whether its node has left in a mass departure.
    has_left_en_masse: bool,
}

impl Leak {
    /// Returns whether [`Forecast::release_all`] releases it.
    pub fn can_be_released(&self) -> bool {
        self.obstacle.is_none() && !self.has_left_en_masse
    }

    /// Returns the node that keeps it because it is not ready.
    pub fn unready_node(&self) -> Option<NodeId> {
        match self.obstacle? {
            Obstacle::NodeNotReady(node) => Some(node),
            _ => None,
        }
    }
}

/// The leaks of a cluster, each with its fate. That depends on all of them, because of the circuit
/// breaker, so the cache must have the whole cluster.
#[derive(Clone, Debug)]
pub struct Forecast<'a> {
    operator: &'a OperatorPresence,
    /// Sorted by allocation.
    leaks: Vec<Leak>,
    /// Indices of the leaks, by the name of their pool.
    by_pool: OnceLock<BTreeMap<String, Vec<usize>>>,
    /// The names of the nodes that keep leaks because they are not ready.
    unready: BTreeMap<NodeId, String>,
    /// The young ones among the leaks that can be released.
    young: Option<Young>,
    has_invalid_config: bool,
    guard: ReleaseGuard,
    now: Time,
    breaker: Option<Counted>,
    uncertain: usize,
}

impl<'a> Forecast<'a> {
    /// Judges all allocations.
    pub fn new(
        cache: &Inventory,
        rules: ReleaseRules<'_>,
        operator: &'a OperatorPresence,
        now: Time,
    ) -> Self {
        let (found, uncertain) = find_leaks(cache, rules, now);
        let open = found.iter().filter(|leak| leak.obstacle.is_none());
        let breaker = breaker_hold(cache, open.map(|leak| leak.at), operator, now);
        let enforcing = OperatorPresence::Present(OperatorState {
            enforces: true,
            paused: false,
            health: Health::Working,
            conditions_unread: None,
            ..operator.state().cloned().unwrap_or_default()
        });
        let holds = breaker.is_some();
        let fate_under =
            |leak: &Found, operator: &OperatorPresence| match leak.fate(operator, holds, now) {
                fate
                @ (Fate::Released | Fate::UnreadOperator | Fate::NodeNotReady | Fate::Kept) => fate,
                _ if leak.has_left_en_masse => Fate::MassDeparture,
                fate => fate,
            };
        let mut young = YoungUnits::default();
        let leaks = found.into_iter().map(|leak| Leak {
            at: leak.at,
            ip: leak.ip,
            obstacle: leak.obstacle,
            fate: fate_under(&leak, operator),
            fate_if_enforced: fate_under(&leak, &enforcing),
            young_until: young.until(cache, leak.at).filter(|until| now < *until),
            is_released_despite_hold: false,
            is_kept_by_switch_off: false,
            has_left_en_masse: leak.has_left_en_masse,
        });
        let mut leaks: Vec<_> = leaks.collect();
        leaks.sort_by_key(|leak| leak.at);
        let unready = leaks.iter().filter_map(Leak::unready_node);
        let unready = unready.map(|node| (node, cache.node_text(node).into()));
        Self {
            operator,
            unready: unready.collect(),
            young: Young::among(leaks.iter().filter(|leak| leak.can_be_released())),
            has_invalid_config: false,
            guard: ReleaseGuard::new(Lock::Unknown, operator, false),
            now,
            leaks,
            by_pool: OnceLock::new(),
            breaker,
            uncertain,
        }
    }

    /// Records whether the IPAM configuration is invalid, in which case `ipamctl` releases nothing.
    #[must_use]
    pub fn with_invalid_config(mut self, is_invalid: bool) -> Self {
        self.has_invalid_config = is_invalid;
        self
    }

    /// Records the circumstances that forbid a release, or call for a warning.
    #[must_use]
    pub fn with_guard(mut self, guard: ReleaseGuard) -> Self {
        self.guard = guard;
        self
    }

    /// Adds what Calico's own controller does, if it runs. `cache` and `now` are those of
    /// [`Self::new`].
    #[must_use]
    pub fn with_calico(
        mut self,
        cache: &Inventory,
        settings: Option<ControllerSettings>,
        now: Time,
    ) -> Self {
        if !self.leaks.is_empty()
            && let Some(controller) = CalicoController::find(cache, settings, now)
        {
            let operator = self.operator.state();
            for leak in &mut self.leaks {
                let age = operator.and_then(|state| state.leak_ages.get(&leak.ip));
                controller.revise(leak, age.copied());
            }
        }
        self
    }

    /// Returns all leaks.
    pub fn leaks(&self) -> &[Leak] {
        &self.leaks
    }

    /// Returns the leaks in these pools that a user can release. `cache` is that of [`Self::new`].
    pub(crate) fn releasable_in(&self, cache: &Inventory, pools: &[String]) -> Vec<&Leak> {
        let mut leaks = self.leaks_in(cache, pools);
        leaks.retain(|leak| leak.can_be_released());
        leaks
    }

    /// Returns all leaks in these pools. `cache` is that of [`Self::new`].
    pub(crate) fn leaks_in(&self, cache: &Inventory, pools: &[String]) -> Vec<&Leak> {
        let by_pool = self.by_pool.get_or_init(|| {
            let mut by_pool = BTreeMap::<String, Vec<usize>>::new();
            for (index, leak) in self.leaks.iter().enumerate() {
                if let Some(block) = cache.block(leak.at.block) {
                    by_pool
                        .entry(cache.pool_text(block.cidr).into())
                        .or_default()
                        .push(index);
                }
            }
            by_pool
        });
        let pools = pools.iter().collect::<BTreeSet<_>>().into_iter();
        let indices = pools.filter_map(|pool| by_pool.get(pool)).flatten();
        indices.map(|index| &self.leaks[*index]).collect()
    }

    /// Returns the number of addresses whose owner could not be read, and that may be leaked.
    pub(crate) fn uncertain(&self) -> usize {
        self.uncertain
    }

    /// Returns the leak of an allocation; `None` if it is not leaked.
    pub fn leak(&self, at: AllocRef) -> Option<&Leak> {
        let index = self.leaks.binary_search_by_key(&at, |leak| leak.at);
        self.leaks.get(index.ok()?)
    }

    /// Returns the numbers on which the circuit breaker holds back releases, or would in enforce
    /// mode. Without a known operator, its default limit applies.
    pub fn breaker(&self) -> Option<Counted> {
        self.breaker
    }

    /// Returns the step that releases all leaks that can be released. `release` is the command for
    /// that, and `text` describes it.
    pub fn release(&self, text: impl Into<String>, release: Command) -> Step {
        self.release_step(text.into(), self.young, release)
    }

    /// Does the same for a command that selects only these leaks.
    pub fn release_of(&self, text: impl Into<String>, leaks: &[&Leak], release: Command) -> Step {
        self.release_step(text.into(), Young::among(leaks.iter().copied()), release)
    }

    /// Builds every step that releases leaks, with all that the command or a person needs first.
    fn release_step(&self, text: String, young: Option<Young>, release: Command) -> Step {
        let text = match young {
            Some(young) => young.qualify(&text),
            None => text,
        };
        let mut step = Step::run(text, release).with_subject("The release");
        if self.has_invalid_config {
            step = step.after_checking("the IPAM configuration is valid again");
        }
        if let Some(counted) = self.breaker {
            step = step.after_checking(self.breaker_condition(counted));
        }
        self.guard.apply(step)
    }

    /// Returns what a person must make sure of before overriding the circuit breaker.
    fn breaker_condition(&self, counted: Counted) -> String {
        format!(
            "the pods that owned these addresses no longer exist. After an etcd restore, a pod can \
             be missing from the API but still running. {}",
            capitalized(&why_breaker_holds(counted, self.operator))
        )
    }

    /// Returns the command that releases all leaks, to which filters can be added.
    pub fn release_all() -> Command {
        changes::release().words("--all-leaked")
    }

    /// Returns what a user should do about all leaks with this fate.
    pub fn steps(&self, fate: Fate) -> Vec<Step> {
        let leaks = self.leaks.iter().filter(|leak| leak.fate == fate);
        self.steps_for(fate, &leaks.collect::<Vec<_>>())
    }

    /// Returns what a user should do about some leaks with this fate; nothing if the operator does
    /// it.
    pub fn steps_for(&self, fate: Fate, leaks: &[&Leak]) -> Vec<Step> {
        self.steps_with(fate, leaks, &Self::release_all())
    }

    /// Does the same with a command that releases only these addresses.
    pub fn steps_for_addresses(&self, fate: Fate, leaks: &[&Leak]) -> Vec<Step> {
        let command = changes::release().values(leaks.iter().map(|leak| leak.ip));
        self.steps_with(fate, leaks, &command)
    }

    /// Does the same with this command, such as [`Self::release_all`] with filters.
    pub fn steps_with(&self, fate: Fate, leaks: &[&Leak], command: &Command) -> Vec<Step> {
        let them = if leaks.len() == 1 {
            "the leaked address"
        } else {
            "the leaked addresses"
        };
        let release_step = |text: String| self.release_of(text, leaks, command.clone());
        let release = |remark: &str| vec![release_step(format!("release {them}{remark}"))];
        let mut steps = match fate {
            Fate::Released | Fate::UnreadOperator => Vec::new(),
            Fate::Calico => release(" if you cannot wait"),
            Fate::CalicoAgeUnknown => vec![
                Step::say(calico::CHECK_AGAIN),
                release_step(format!(
                    "if a leak remains or you cannot wait, release {them}"
                )),
            ],
            Fate::NodeNotReady => unready::steps(&self.unready_nodes(leaks)),
            Fate::Kept => vec![Step::run(
                "see what prevents each release",
                Command::ipamctl("check --only leaked --limit 0 -o wide"),
            )],
            Fate::MassDeparture => vec![self.release_of_departed(leaks, command)],
            // A permit covers all leaks, so it is no step for a selection of them.
            Fate::Breaker if *command != Self::release_all() => release(
                ". To let the operator release all leaks instead, run `ipamctl doctor` for the \
                 steps",
            ),
            Fate::Breaker => match self.permit() {
                Some(permit) => vec![permit],
                None => release(""),
            },
            Fate::UnknownOperatorBreaker => release(
                ". Alternatively, set `brake.allow` to permit the operator to release all leaks",
            ),
            Fate::Audit if self.breaker.is_none() => {
                release(", which the operator does only with `mode: enforce`")
            }
            _ => release(""),
        };
        if leaks.iter().any(|leak| leak.is_kept_by_switch_off) {
            // The repair of a node ends the danger, and changes no setting.
            let at = if fate == Fate::NodeNotReady {
                steps.len()
            } else {
                0
            };
            steps.insert(at, calico::switch_off(self.operator));
        }
        steps
    }

    /// Returns the step for leaks of a mass departure, which only a list of addresses releases.
    fn release_of_departed(&self, leaks: &[&Leak], command: &Command) -> Step {
        let are_gone = "the machines no longer exist. Pods can keep running after their Node \
            object is deleted";
        if command.argv.starts_with(&Self::release_all().argv) {
            let list = Step::run(
                "list the addresses, and then pass them to the `release` command",
                Command::ipamctl("check --only departed -o name"),
            );
            return self.guard.before_release(list.after_checking(are_gone));
        }
        let text = "release the addresses that the deleted node left behind";
        let release = self.release_of(text, leaks, command.clone());
        if release.command.is_some() {
            release.after_checking(are_gone)
        } else {
            release
        }
    }

    /// Returns the names of the nodes that keep these leaks because they are not ready.
    fn unready_nodes(&self, leaks: &[&Leak]) -> BTreeSet<&str> {
        let nodes = leaks.iter().filter_map(|leak| leak.unready_node());
        let names = nodes.filter_map(|node| self.unready.get(&node));
        names.map(String::as_str).collect()
    }

    /// Returns the fate and the steps as one text.
    pub fn advice(&self, fate: Fate, target: &Target) -> String {
        match Step::joined(&self.steps(fate), target).as_str() {
            "" => fate.reason().into(),
            steps => format!("{}. {}", fate.reason(), capitalized(steps)),
        }
    }
}

/// A leak whose fate is not known yet.
struct Found {
    at: AllocRef,
    ip: IpAddr,
    obstacle: Option<Obstacle>,
    wait: Wait,
    is_counted_by_breaker: bool,
    has_left_en_masse: bool,
}

impl Found {
    fn fate(&self, operator: &OperatorPresence, breaker_holds: bool, now: Time) -> Fate {
        let is_held = breaker_holds && self.is_counted_by_breaker;
        let state = match operator {
            _ if matches!(self.obstacle, Some(Obstacle::NodeNotReady(_))) => {
                return Fate::NodeNotReady;
            }
            _ if self.obstacle.is_some() => return Fate::Kept,
            OperatorPresence::Unknown(_) | OperatorPresence::Several(_) if is_held => {
                return Fate::UnknownOperatorBreaker;
            }
            OperatorPresence::Unknown(_) | OperatorPresence::Several(_) => {
                return Fate::UnknownOperator;
            }
            OperatorPresence::Absent => return Fate::NoOperator,
            OperatorPresence::Present(state) => state,
        };
        if !state.enforces {
            Fate::Audit
        } else if state.paused {
            Fate::Paused
        } else if matches!(state.health, Health::Stopped(_)) {
            Fate::Stopped
        } else if self.wait != Wait::WithNode && state.grace.due(self.wait, now).is_none() {
            Fate::NoGracePeriod
        } else if is_held {
            Fate::Breaker
        } else if !state.is_read() {
            Fate::UnreadOperator
        } else {
            Fate::Released
        }
    }
}

/// Returns the leaks, and the number of addresses whose owner could not be read.
fn find_leaks(cache: &Inventory, rules: ReleaseRules<'_>, now: Time) -> (Vec<Found>, usize) {
    let mut judged = Judged::default();
    let mut obstacle_of = |unit: &[AllocRef]| {
        let member = |block: &_, slot: &_| cache.member(block, slot, now);
        match rules.decide(unit, member, &GracePeriods::default(), &mut judged) {
            Decision::Kept(obstacle) => Some(obstacle),
            Decision::NotLeaked | Decision::Open { .. } => None,
        }
    };
    let is_alias = |node| cache.aliased_node(node).is_some();
    let departed = mass_departure(cache);
    let mut obstacles = ByUnit::default();
    let mut found = Vec::new();
    let mut uncertain = 0;
    for (id, block) in cache.blocks() {
        for slot in &block.slots {
            let member = cache.member(block, slot, now);
            if matches!(member.verdict, Verdict::Unknown(why) if LACKS_OWNER.contains(&why)) {
                uncertain += 1;
            }
            if member.verdict.leak().is_none() {
                continue;
            }
            let at = AllocRef {
                block: id,
                ordinal: slot.ordinal,
            };
            found.push(Found {
                at,
                ip: block.ip(slot),
                obstacle: obstacles.get_or_find(cache, at, &mut obstacle_of),
                wait: member.wait,
                is_counted_by_breaker: brake::is_counted(cache, slot, is_alias),
                has_left_en_masse: slot.node().is_some_and(|node| departed.contains(&node)),
            });
        }
    }
    (found, uncertain)
}

/// Says why the circuit breaker holds back releases with these numbers.
fn why_breaker_holds(counted: Counted, operator: &OperatorPresence) -> String {
    let limit = operator.state().map(|state| state.breaker.limit);
    let limit = limit.unwrap_or_default();
    if counted.trips(&limit) {
        brake::total_and_limit(counted, &limit)
    } else {
        brake::with_past_releases(
            "the circuit breaker is still engaged".into(),
            counted.released,
        )
    }
}

/// Returns the numbers on which the circuit breaker holds back the release of these leaks.
fn breaker_hold(
    cache: &Inventory,
    leaks: impl Iterator<Item = AllocRef>,
    operator: &OperatorPresence,
    now: Time,
) -> Option<Counted> {
    let mut breakers: Vec<_> = operator
        .states()
        .iter()
        .map(|state| state.breaker)
        .collect();
    if breakers.is_empty() {
        breakers.push(Breaker::default());
    }
    let forecast = Counted::forecast(cache, leaks);
    breakers.into_iter().find_map(|breaker| {
        let counted = Counted {
            released: breaker.released,
            ..forecast
        };
        let is_engaged = breaker.engaged.is_some() && counted.due > 0;
        (is_engaged || counted.holds(&breaker.limit, breaker.allow, now)).then_some(counted)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_the_circuit_breaker_has_all_numbers_that_exceed_its_limit() {
        let why = |due, total, released| {
            let counted = Counted {
                due,
                total,
                released,
            };
            why_breaker_holds(counted, &OperatorPresence::Absent)
        };
        let numbers = |text: String| -> Vec<u32> {
            text.split(|c: char| !c.is_ascii_digit())
                .filter_map(|word| word.parse().ok())
                .collect()
        };
        assert_eq!(numbers(why(150, 182, 0)), [150, 182, 50]);
        assert_eq!(numbers(why(1, 33, 150)), [151, 183, 50, 150]);
        assert_eq!(numbers(why(1, 33, 0)), [0; 0]);
    }
}
