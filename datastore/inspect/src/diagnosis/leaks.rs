//! What will happen to the leaks of a cluster, and what a user must do about them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam_accounting::inventory::AllocRef;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::{GracePeriods, HeldBy, Wait};
use ipam_accounting::{Inventory, Time};

use super::{Affected, Area, Command, Health, Operator, Problem, Severity, Step};
use crate::brake::{self, Counted};
use crate::release_rules::{Decision, Obstacle, ReleaseRules};

/// What happens to a leak if nobody acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// The operator releases it.
    Released,
    /// The operator's circuit breaker holds it back, or will.
    Breaker,
    /// The operator keeps it, because its grace period is 0.
    NoGracePeriod,
    /// The operator is in audit mode.
    Audit,
    /// The operator is paused.
    Paused,
    /// The operator does not work.
    Stopped,
    /// No operator is installed.
    NoOperator,
    /// It is unknown whether there is an operator.
    UnknownOperator,
    /// The same, but the circuit breaker of an operator would by default hold it back.
    UnknownOperatorBreaker,
    /// An [`Obstacle`] keeps it from the operator and from `ipamctl`.
    Kept,
}

impl Fate {
    /// Returns what happens and why, as a clause that fits one leak as well as many.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Released => "the operator releases leaks after their grace period",
            Self::Breaker => "the operator's circuit breaker holds back so many releases",
            Self::NoGracePeriod => "with a leak grace period of 0, the operator keeps leaks",
            Self::Audit => "the operator is in audit mode, and releases nothing",
            Self::Paused => "the operator is paused, and releases nothing",
            Self::Stopped => "the operator does not work, and releases nothing",
            Self::NoOperator => "no operator is installed that would release leaks",
            Self::UnknownOperator => "leaks stay unless an operator runs in enforce mode",
            Self::UnknownOperatorBreaker => {
                "even in enforce mode, an operator's circuit breaker holds back so many releases"
            }
            Self::Kept => "something keeps the address from every release",
        }
    }
}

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
}

/// The leaks of a cluster, each with its fate. That depends on all of them, because of the circuit
/// breaker, so the cache must have the whole cluster.
#[derive(Clone, Debug)]
pub struct Forecast<'a> {
    operator: &'a Operator,
    /// Sorted by allocation.
    leaks: Vec<Leak>,
    breaker: Option<Counted>,
}

impl<'a> Forecast<'a> {
    /// Judges all allocations.
    pub fn new(
        cache: &Inventory,
        rules: ReleaseRules<'_>,
        operator: &'a Operator,
        now: Time,
    ) -> Self {
        let found = find_leaks(cache, rules, now);
        let open = found.iter().filter(|leak| leak.obstacle.is_none());
        let breaker = breaker_hold(cache, open.map(|leak| leak.at), operator, now);
        let leaks = found.into_iter().map(|leak| Leak {
            at: leak.at,
            ip: leak.ip,
            obstacle: leak.obstacle,
            fate: leak.fate(operator, breaker.is_some(), now),
        });
        let mut leaks = Vec::from_iter(leaks);
        leaks.sort_by_key(|leak| leak.at);
        Self {
            operator,
            leaks,
            breaker,
        }
    }

    /// Returns all leaks.
    pub fn leaks(&self) -> &[Leak] {
        &self.leaks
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

    /// Returns the step that releases leaks now. `release` is the command that selects them, such as
    /// [`Self::release_all`], and `text` says what it achieves.
    pub fn release(&self, text: impl Into<String>, release: Command) -> Step {
        let step = Step::run(text, release);
        let is_paused = self.operator.state().is_some_and(|state| state.paused);
        match self.breaker {
            Some(Counted { due, total, .. }) => step.after_checking(format!(
                "their pods are really gone, and not just missing after a restore: {due} of \
                 {total} addresses is enough for the circuit breaker"
            )),
            None if is_paused => step.after_checking("the reason for the operator's pause is over"),
            None => step,
        }
    }

    /// Returns the command that releases all leaks, to which filters can be added.
    pub fn release_all() -> Command {
        Command::ipamctl("release --all-leaked")
    }

    /// Returns what a user should do about leaks with this fate; nothing if the operator does it.
    pub fn steps(&self, fate: Fate) -> Vec<Step> {
        let release = |text| vec![self.release(text, Self::release_all())];
        match fate {
            Fate::Released => Vec::new(),
            Fate::Kept => vec![Step::run(
                "see what keeps each of them",
                Command::ipamctl("check --only leaked"),
            )],
            Fate::Breaker | Fate::UnknownOperatorBreaker => {
                release("release them, or permit the operator to with `brake.allow`")
            }
            Fate::Audit if self.breaker.is_none() => {
                release("release them, or set the operator's `mode` to `enforce`")
            }
            _ => release("release them"),
        }
    }

    /// Returns the fate and the steps as one clause.
    pub fn advice(&self, fate: Fate, target: &super::Target) -> String {
        match Step::joined(&self.steps(fate), target).as_str() {
            "" => fate.reason().into(),
            steps => format!("{}; {steps}", fate.reason()),
        }
    }

    /// Returns one problem for each fate.
    pub(super) fn problems(&self, _cache: &Inventory) -> Vec<Problem> {
        let mut by_fate = BTreeMap::<Fate, Vec<&Leak>>::new();
        for leak in &self.leaks {
            by_fate.entry(leak.fate).or_default().push(leak);
        }
        let problems = by_fate.into_iter();
        problems
            .map(|(fate, leaks)| self.problem(fate, leaks))
            .collect()
    }

    fn problem(&self, fate: Fate, mut leaks: Vec<&Leak>) -> Problem {
        leaks.sort_by_key(|leak| leak.ip);
        let are_leaked = quantity(leaks.len(), "address is leaked", "addresses are leaked");
        let cause = format!("{are_leaked}: {}", fate.reason());
        let is_excluded = |leak: &&Leak| {
            matches!(
                leak.obstacle,
                Some(Obstacle::Unit(HeldBy::OptedOut) | Obstacle::NodeOptedOut)
            )
        };
        Problem {
            needs_person: fate != Fate::Released && !leaks.iter().all(is_excluded),
            affected: Affected::of(leaks.iter().map(|leak| leak.ip)),
            steps: self.steps(fate),
            ..Problem::new("leaks", Area::Leaks, Severity::Leak, cause)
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
}

impl Found {
    fn fate(&self, operator: &Operator, breaker_holds: bool, now: Time) -> Fate {
        let is_held = breaker_holds && self.is_counted_by_breaker;
        let state = match operator {
            _ if self.obstacle.is_some() => return Fate::Kept,
            Operator::Unknown(_) if is_held => return Fate::UnknownOperatorBreaker,
            Operator::Unknown(_) => return Fate::UnknownOperator,
            Operator::Absent => return Fate::NoOperator,
            Operator::Present(state) => state,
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
        } else {
            Fate::Released
        }
    }
}

fn find_leaks(cache: &Inventory, rules: ReleaseRules<'_>, now: Time) -> Vec<Found> {
    let obstacle_at = |at: AllocRef| {
        let member = |block: &_, slot: &_| cache.member(block, slot, now);
        match rules.decide(&cache.release_unit(at), member, &GracePeriods::default()) {
            Decision::Kept(obstacle) => Some(obstacle),
            Decision::NotLeaked | Decision::Open { .. } => None,
        }
    };
    let is_alias = |node| cache.aliased_node(node).is_some();
    // A handle may have thousands of addresses.
    let mut by_handle = BTreeMap::new();
    let mut found = Vec::new();
    for (id, block) in cache.blocks() {
        for slot in &block.slots {
            let member = cache.member(block, slot, now);
            if member.verdict.leak().is_none() {
                continue;
            }
            let at = AllocRef {
                block: id,
                ordinal: slot.ordinal,
            };
            let obstacle = match slot.handle() {
                Some(handle) => *by_handle.entry(handle).or_insert_with(|| obstacle_at(at)),
                None => obstacle_at(at),
            };
            found.push(Found {
                at,
                ip: block.ip(slot),
                obstacle,
                wait: member.wait,
                is_counted_by_breaker: brake::is_counted(cache, slot, is_alias),
            });
        }
    }
    found
}

/// Returns the numbers on which the circuit breaker holds back the release of these leaks.
fn breaker_hold(
    cache: &Inventory,
    leaks: impl Iterator<Item = AllocRef>,
    operator: &Operator,
    now: Time,
) -> Option<Counted> {
    let breaker = operator.state().map(|state| state.breaker);
    let breaker = breaker.unwrap_or_default();
    let counted = Counted {
        released: breaker.released,
        ..Counted::forecast(cache, leaks)
    };
    let is_engaged = breaker.engaged.is_some() && counted.due > 0;
    (is_engaged || counted.holds(&breaker.limit, breaker.allow, now)).then_some(counted)
}
