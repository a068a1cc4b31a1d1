//! Explores the schedules of the operator on a simulated cluster.
//!
//! The real operator runs on the store of [`gate`](super::gate). Between its requests, pods and
//! nodes come and go, a simulated CNI plugin assigns and releases addresses, watches lag behind,
//! requests fail, replicas restart, and the lease changes hands.
//!
//! Kubelets can fall silent and return, and watches can break. Index repair and the freeing of
//! cooled addresses are not explored.
//!
//! After each step, the simulation checks by its own knowledge that every address of a running pod
//! is allocated to this pod, that no excluded address was released, and that a replica writes only
//! with the lease and with complete lists. A restarted replica must spare the nodes that were absent
//! at its start for a grace period. At the end of each schedule, the disturbances end, and every
//! leak must be reclaimed. No affinity or handle of a released block or address may remain either.
//!
//! # Assumptions
//!
//! The rules hold only under the assumptions of the operator. Watches and passes lag by less than
//! half a grace period. A kubelet needs less than that to end the containers of a pod that was deleted
//! by force, but only while it works: a silent one ends nothing, for any length of time. No container
//! runs on a node that was deleted on purpose, or declared to be switched off.

mod cluster;
mod events;
mod replica;
mod scenarios;
mod start;
mod world;

pub use self::scenarios::Scenario;
use self::scenarios::Setup;
use self::start::Start;
use self::world::{Step, World};
use super::Explored;
use super::search::{Schedule, search};

/// Formats decisions for [`replay()`].
fn text(decisions: &[Step]) -> String {
    let decisions: Vec<_> = decisions.iter().map(|step| format!("{step:?}")).collect();
    decisions.join("; ")
}

/// Explores every schedule of a scenario.
pub fn explore(scenario: Scenario) -> Explored {
    let start = Start::new(Setup::of(scenario));
    search(|| World::new(&start), text)
}

/// Explores a scenario with replicas that inherit no history, and trust the absence of nodes at
/// once after a restart.
pub fn explore_forgetful(scenario: Scenario) -> Explored {
    let start = Start::new(Setup {
        forgetful: true,
        ..Setup::of(scenario)
    });
    search(|| World::new(&start), text)
}

/// Runs a printed schedule of a scenario again and checks its result.
///
/// # Errors
/// A decision is not possible, or the schedule breaks a rule.
pub fn replay(scenario: Scenario, schedule: &str) -> Result<(), String> {
    let start = Start::new(Setup::of(scenario));
    let mut world = World::new(&start);
    for decision in schedule.split("; ").filter(|d| !d.is_empty()) {
        let mut choices = world.choices().into_iter();
        let step = choices.find(|step| format!("{step:?}") == decision);
        world.step(step.ok_or_else(|| format!("{decision} is not possible"))?);
        world.wrong().map_or(Ok(()), Err)?;
    }
    world.finish(&mut Vec::new())
}

/// Returns the decisions among which a random schedule chooses next. Disturbances are rare, and the
/// operator runs more often than the cluster changes.
fn likely(choices: Vec<Step>, random: &mut fastrand::Rng) -> Vec<Step> {
    let choices = choices.into_iter().filter(|step| *step != Step::Rest);
    let (rare, plain): (Vec<Step>, Vec<Step>) = choices.partition(|step| step.disturbs());
    let (events, passes): (Vec<Step>, Vec<Step>) = plain
        .into_iter()
        .partition(|step| matches!(step, Step::Event(_)));
    let groups = [(rare, 32), (events, 3), (passes, 1)].into_iter();
    let mut groups = groups.filter(|(steps, _)| !steps.is_empty()).peekable();
    while let Some((steps, one_in)) = groups.next() {
        if groups.peek().is_none() || random.u8(..one_in) == 0 {
            return steps;
        }
    }
    Vec::new()
}

/// Runs a random schedule of a larger cluster with several disturbances. `number` determines the
/// cluster and the schedule. Returns the number of actions that the operator has completed.
///
/// # Errors
/// The schedule that broke a rule, and the rule.
pub fn wander(number: u64) -> Result<usize, (String, String)> {
    let mut random = fastrand::Rng::with_seed(number);
    let start = Start::new(Setup::random(&mut random));
    let (mut world, mut decisions) = (World::new(&start), Vec::new());
    loop {
        let steps = likely(world.choices(), &mut random);
        let wrong = if steps.is_empty() {
            world.finish(&mut decisions).err()
        } else {
            let step = steps[random.usize(..steps.len())];
            world.step(step);
            decisions.push(step);
            world.wrong()
        };
        match wrong {
            Some(why) => return Err((text(&decisions), why)),
            None if steps.is_empty() => return Ok(world.actions),
            None => {}
        }
    }
}
