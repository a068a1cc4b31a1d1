//! Explores every order of the store calls of several concurrent clients, with faults.
//!
//! Clients share nothing but the store, so they can interleave only at store calls. [`gate::Gated`]
//! parks every call; [`explore()`] decides which parked call continues and how it ends, depth first
//! over all decisions. States that were seen before are skipped: two orders of calls that commute
//! lead to the same state. At the end of each schedule, [`oracle`] checks the result. A failing
//! schedule is printed as `seed/op+op/decisions`, which [`replay()`] runs again.
//!
//! A call can succeed, return an outdated list, fail, lose its write or its reply, take effect
//! late, or crash its client. To limit the number of schedules, independent calls run first, and
//! the clients take turns after three lost races, or after two if there are three clients.
//!
//! [`operator`] explores the operator in the same way, with changes of the cluster, late watches
//! and the loss of leadership.
//!
//! `EXPLORER_WALKS=n` and `EXPLORER_FROM=n` choose the random schedules of both explorers.
//! Run them with `tests/tools/nextest`, because a plain `cargo test` ignores them.

mod answers;
pub mod faults;
mod fixtures;
pub mod gate;
mod ledger;
mod model;
pub mod operator;
pub mod ops;
pub mod oracle;
mod search;
pub mod seeds;
mod state;
mod stored;
mod world;

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt;
use std::ops::Range;

use gate::Choice;
// Schedules spend much of their time allocating small values.
use ipam_jemalloc as _;
use ipam_tests::say;
use ops::Op;
use search::{Schedule, search};
use seeds::Seed;
use state::Transitions;
use world::World;

pub use world::FaultLimit;

/// Returns the number of lost races in one schedule after which its clients run one after the
/// other. Each client retries up to a hundred times, and two clients that keep overtaking each
/// other show nothing new. The limit is lower for three clients, which have many more orders.
fn most_lost_races(clients: usize) -> usize {
    if clients > 2 { 2 } else { 3 }
}

/// Number of calls after which a schedule counts as endless.
const ENDLESS: usize = 2000;

/// Result of an exploration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explored {
    /// Number of schedules that ran to their end.
    pub schedules: usize,
    /// Number of distinct states.
    pub states: usize,
    /// First schedule that broke a rule, and the rule.
    pub violation: Option<(String, String)>,
}

/// Formats a schedule for [`replay()`].
fn text(seed: Seed, ops: &[Op], decisions: &[Choice]) -> String {
    let ops: Vec<_> = ops.iter().map(|o| format!("{o:?}")).collect();
    let decisions: Vec<_> = decisions.iter().map(ToString::to_string).collect();
    format!("{seed:?}/{}/{}", ops.join("+"), decisions.join(","))
}

/// A group of clients, which run one after the other once they have lost many races.
struct Clients<'a> {
    world: World<'a>,
    /// Contents of stores that index repair is known to repair.
    clean: &'a RefCell<HashSet<u64>>,
    /// Known effects of decisions; `None` if every decision is to be executed.
    transitions: Option<&'a RefCell<Transitions>>,
}

impl Schedule for Clients<'_> {
    type Choice = Choice;

    fn wrong(&mut self) -> Option<String> {
        self.world.check().err()
    }

    fn state(&self) -> u64 {
        self.world.state().id()
    }

    fn choices(&self) -> Vec<Choice> {
        if self.world.lost_races() < most_lost_races(self.world.ops.len()) {
            self.world.choices()
        } else {
            Vec::new()
        }
    }

    fn step(&mut self, choice: Choice) {
        self.world.execute(choice);
    }

    fn try_step(&mut self, choice: Choice) {
        let before = self.world.state();
        self.step(choice);
        if let Some(known) = self.transitions {
            known
                .borrow_mut()
                .record(&before, choice, self.world.state());
        }
    }

    fn remove_known(&self, choices: &mut Vec<Choice>, seen: &HashSet<u64>) {
        if let Some(known) = self.transitions {
            let (known, state) = (known.borrow(), self.world.state());
            choices.retain(|c| {
                known
                    .predict(&state, *c)
                    .is_none_or(|id| !seen.contains(&id))
            });
        }
    }

    fn finish(&mut self, decisions: &mut Vec<Choice>) -> Result<(), String> {
        finish(&mut self.world, decisions)?;
        oracle::judge(&self.world, &mut self.clean.borrow_mut())
    }
}

/// Explores every schedule of the operations on a store.
pub fn explore(seed: Seed, ops: &[Op], faults: FaultLimit) -> Explored {
    explore_with(seed, ops, faults, Some(&RefCell::default()))
}

fn explore_with(
    seed: Seed,
    ops: &[Op],
    faults: FaultLimit,
    transitions: Option<&RefCell<Transitions>>,
) -> Explored {
    let (rows, clean) = (seeds::rows(seed), RefCell::default());
    let start = || Clients {
        world: World::new(&rows, ops, faults),
        clean: &clean,
        transitions,
    };
    search(start, |decisions| text(seed, ops, decisions))
}

/// Runs each client to its end, one after the other.
fn finish(world: &mut World<'_>, decisions: &mut Vec<Choice>) -> Result<(), String> {
    for _ in 0..ENDLESS {
        let Some(first) = world.choices().first().copied() else {
            return Ok(());
        };
        decisions.push(first);
        world.step(first)?;
    }
    Err("the clients do not finish".into())
}

/// Runs a printed schedule again and checks its result.
///
/// # Errors
/// The text is not a schedule, or the schedule breaks a rule.
pub fn replay(schedule: &str) -> Result<(), String> {
    let mut parts = schedule.splitn(3, '/');
    let mut part = || parts.next().ok_or("a schedule is seed/op+op/decisions");
    let (seed, ops, decisions) = (part()?, part()?, part()?);
    let seed = Seed::ALL
        .iter()
        .find(|s| format!("{s:?}") == seed)
        .ok_or("no such seed")?;
    let op = |name: &str| Op::ALL.iter().find(|o| format!("{o:?}") == name).copied();
    let ops: Vec<Op> = ops
        .split('+')
        .map(op)
        .collect::<Option<_>>()
        .ok_or("no such operation")?;
    let rows = seeds::rows(*seed);
    let mut world = World::new(&rows, &ops, FaultLimit::One);
    for decision in decisions.split(',').filter(|d| !d.is_empty()) {
        world.step(decision.parse()?)?;
    }
    finish(&mut world, &mut Vec::new())?;
    oracle::judge(&world, &mut HashSet::new())
}

/// Runs a random schedule with at most one fault, which `number` determines. Covers longer
/// schedules than the exhaustive exploration can.
///
/// # Errors
/// The schedule that broke a rule, and the rule.
pub fn wander(seed: Seed, ops: &[Op], number: u64) -> Result<(), (String, String)> {
    let rows = seeds::rows(seed);
    let mut world = World::new(&rows, ops, FaultLimit::One);
    // `number` alone determines the schedule.
    let mut random = fastrand::Rng::with_seed(number);
    let mut decisions = Vec::new();
    loop {
        let choices = world.choices();
        let plain: Vec<Choice> = choices.iter().copied().filter(|c| !c.is_fault()).collect();
        let pick = if random.u8(..8) > 0 { &plain } else { &choices };
        let checked = if let Some(choice) = random.choice(pick) {
            decisions.push(*choice);
            world.step(*choice)
        } else {
            oracle::judge(&world, &mut HashSet::new())
        };
        if checked.is_err() || choices.is_empty() {
            return checked.map_err(|why| (text(seed, ops, &decisions), why));
        }
    }
}

/// Returns the numbers of the random schedules to run, and prints them. The environment variable
/// `EXPLORER_WALKS` sets how many there are instead of `count`, and `EXPLORER_FROM` the first one.
pub fn random_schedules(count: u64) -> Range<u64> {
    let number = |name: &str, default: u64| {
        let set = std::env::var(name).ok().and_then(|n| n.parse().ok());
        set.unwrap_or(default)
    };
    let from = number("EXPLORER_FROM", 1);
    let numbers = from..from + number("EXPLORER_WALKS", count);
    say(format_args!(
        "random schedules {} to {}",
        from,
        numbers.end - 1
    ));
    numbers
}

impl fmt::Display for Explored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} schedules, {} states", self.schedules, self.states)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs optimisation"]
    fn known_transitions_hide_no_state() {
        use Op::{AssignA, AssignB, Move, Release, ReleaseHost};
        for (seed, ops, faults) in [
            (Seed::Free, &[AssignA, ReleaseHost][..], FaultLimit::One),
            (Seed::Nothing, &[AssignB, AssignB], FaultLimit::One),
            (Seed::Last, &[AssignB, Release, Move], FaultLimit::None),
        ] {
            let executed = explore_with(seed, ops, faults, None);
            assert_eq!(explore(seed, ops, faults), executed, "{seed:?} {ops:?}");
        }
    }
}
