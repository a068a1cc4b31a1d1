//! The steps of `doctor`, `stuck`, `explain`, `simulate` and `drain` are followed on random clusters.
//!
//! The program sees only dumps. Its commands are applied to a store, pods get their addresses from
//! the library, and the test's own record of who uses what decides whether a step did harm,
//! and whether a cluster may be called healthy.
//! The test fails on a command that it does not know.
//! It follows `drain` where `doctor` refers to it, and for a random pool of healthy and broken
//! clusters. A remedy that the model lacks counts as a step for a person.
//! It also judges whether pods stay reachable. Add a rule to `reachability` only if a scenario of
//! `tests/long/traffic` confirms the rule.
//!
//! `ADVICE_SEEDS=n` sets the number of clusters, and `ADVICE_FROM=n` the first seed.
//! Run them with `tests/tools/nextest`, because a plain `cargo test` ignores the long tests.
//!
//! | module | content |
//! |---|---|
//! | `record`, `world`, `dump` | a cluster: the truth, the store with the allocator, and what the program sees |
//! | `faults`, `complications`, `mixing` | the generator |
//! | `steps`, `commands`, `effects` | what a printed command means, and does |
//! | `person` | the order of the steps, and the values of their placeholders |
//! | `reachability` | which pods are cut off from other nodes |
//! | `rules` | what must hold |

mod commands;
mod complications;
mod dump;
mod effects;
mod faults;
mod mixing;
mod person;
mod reachability;
mod record;
mod rules;
mod steps;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use fastrand::Rng;
use ipam::Family;
use ipam::model::PoolKind;
use ipam_tests::say;
use ipnet::IpNet;

use self::commands::Kind;
use self::complications::{add_claims, break_plugin, delay_pods};
use self::faults::{Fault, Hit, MIXED, broken_cluster, emptied_cluster, is_mixed, sound_cluster};
use self::mixing::add_second_pool;
use self::person::{Adviser, Ending, FREE_RANGES, Log, Person};
use self::record::range;
use self::world::World;

const SEEDS: u64 = Fault::PAIRS + MIXED;

/// So many seeds share one planned drain on a broken cluster, and one on a healthy cluster.
const SEEDS_PER_DRAIN: u64 = 3;

/// So many seeds share one cluster in which some workloads keep data.
const SEEDS_PER_CLAIM: u64 = 4;

/// The kinds of steps that the default seeds must lead to.
const EXPECTED: [Kind; 16] = [
    Kind::Adopt,
    Kind::ReleaseLeaks,
    Kind::ReleaseEmptyBlocks,
    Kind::Repair,
    Kind::Configure,
    Kind::Simulate,
    Kind::CreatePool,
    Kind::RestorePool,
    Kind::RollOut,
    Kind::Unlock,
    Kind::Reserve,
    Kind::EnablePool,
    Kind::DisablePool,
    Kind::RestartPods,
    Kind::RestartCalicoNode,
    Kind::ForgetTunnel,
];

/// Steps of the other commands that the default seeds must lead to.
const EXPECTED_OF_OTHERS: [(Adviser, Kind); 8] = [
    (Adviser::Stuck, Kind::Unlock),
    (Adviser::Stuck, Kind::Reserve),
    (Adviser::ExplainPod, Kind::Unlock),
    (Adviser::ExplainPod, Kind::CreatePool),
    (Adviser::ExplainAddress, Kind::Adopt),
    (Adviser::Simulate, Kind::Reserve),
    (Adviser::Simulate, Kind::EnablePool),
    (Adviser::Drain, Kind::DeletePool),
];

struct Run {
    seed: u64,
    /// The cluster before the first step.
    start: World,
    faults: Vec<Hit>,
    ending: Ending,
    log: Log,
}

impl Run {
    fn of(seed: u64) -> Self {
        Self::of_doctor(seed, broken_cluster(seed))
    }

    fn of_doctor(seed: u64, (world, faults): (World, Vec<Hit>)) -> Self {
        let mut person = Person::new(world.clone());
        if Fault::repeats_pair(seed) {
            person.consult_another_command(seed);
        }
        let ending = person.follow_doctor();
        // No step ends such an outage, so it comes last, and only its verdict counts.
        if ending == Ending::Healthy && seed.is_multiple_of(10) {
            break_plugin(&mut person.world, &mut Rng::with_seed(seed));
            person.log.lines.push("(a network plugin fails)".into());
            person.follow_doctor();
        }
        Self {
            seed,
            start: world,
            faults,
            ending,
            log: person.log,
        }
    }

    /// Drains one of the pools, and then follows `doctor`. The ending is that of the drain.
    fn of_drain(seed: u64, (world, faults): (World, Vec<Hit>)) -> Option<Self> {
        let pool = Rng::with_seed(seed).choice(world.store.rows::<PoolKind>())?;
        let mut person = Person::new(world.clone());
        let ending = person.follow_drain(&pool.key);
        person.follow_doctor();
        Some(Self {
            seed,
            start: world,
            faults,
            ending,
            log: person.log,
        })
    }

    /// Follows the steps of `simulate` for a new pool, and then `doctor`.
    fn of_new_pool(seed: u64, world: &World, cidr: IpNet) -> Self {
        let mut person = Person::new(world.clone());
        person.follow_adviser(Adviser::Simulate, &cidr.to_string());
        let ending = person.follow_doctor();
        Self {
            seed,
            start: world.clone(),
            faults: Vec::new(),
            ending,
            log: person.log,
        }
    }

    /// Keeps the dump of the cluster before the first step, and returns all that has happened.
    fn story(&self) -> String {
        let name = format!("advice-{}.json", self.seed);
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        dump::write(&self.start, &path);
        format!(
            "ADVICE_FROM={} ADVICE_SEEDS=1: {:?}\ndump: {}\n{}",
            self.seed,
            self.faults,
            path.display(),
            self.log.lines.join("\n")
        )
    }
}

fn variable(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().expect("a number"))
}

/// Returns the seeds that the environment selects.
fn seeds() -> Range<u64> {
    let first = variable("ADVICE_FROM").unwrap_or_default();
    first..first + variable("ADVICE_SEEDS").unwrap_or(SEEDS)
}

/// Returns whether so many seeds are selected that they must have met every kind of step.
fn has_all_seeds() -> bool {
    seeds().count() as u64 >= SEEDS
}

/// Prints how the runs have ended, and asserts that none has broken a rule. Returns the number of
/// those that have reached the goal.
fn judge(runs: &[Run], goal: Ending) -> usize {
    if let [run] = runs {
        say(run.story());
    }
    let mut endings = BTreeMap::<Ending, Vec<u64>>::new();
    for run in runs {
        endings.entry(run.ending).or_default().push(run.seed);
    }
    let reached = endings.remove(&goal).unwrap_or_default().len();
    say(format!(
        "{goal:?}: {reached} of {}; {endings:?}",
        runs.len()
    ));
    let failures = failures(runs);
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
    reached
}

/// Describes each way in which a rule was broken: the shortest run, and the faults of all runs.
fn failures(runs: &[Run]) -> Vec<String> {
    let mut by_way = BTreeMap::<_, BTreeMap<u64, &Run>>::new();
    for run in runs {
        for violation in &run.log.violations {
            let way = by_way
                .entry((violation.rule, violation.step, violation.adviser))
                .or_default();
            way.insert(run.seed, run);
        }
    }
    let mut texts = Vec::new();
    for ((rule, step, adviser), runs) in by_way {
        let way = match step {
            Some(step) => format!("{rule:?} by {step:?} of {adviser:?}"),
            None => format!("{rule:?}"),
        };
        let shortest = runs.values().min_by_key(|run| run.log.lines.len());
        let mut text = format!("== {way}\n{}\n", shortest.expect("a run").story());
        for run in runs.values() {
            let faults = Vec::from_iter(run.faults.iter().map(|(fault, _)| fault));
            text += &format!("{way} in seed {}: {faults:?}\n", run.seed);
        }
        texts.push(text);
    }
    texts
}

/// Asserts that the runs have tested something.
fn assert_variety(runs: &[Run]) {
    let mut repaired = BTreeSet::new();
    for run in runs.iter().filter(|run| !run.log.steps.is_empty()) {
        repaired.extend(run.faults.iter().copied());
    }
    for fault in Fault::ALL {
        for family in [Family::V4, Family::V6] {
            let is_met = repaired.contains(&(fault, family));
            assert!(is_met, "no step is taken with {fault:?} in {family:?}");
        }
    }
    for kind in EXPECTED {
        let is_met = runs.iter().any(|run| run.log.has_step(kind));
        assert!(is_met, "no run has a step {kind:?}");
    }
    for step in EXPECTED_OF_OTHERS {
        let is_met = runs.iter().any(|run| run.log.steps.contains(&step));
        assert!(is_met, "no run has a step {step:?}");
    }
    for kind in ["pools-overlap", "pools-share-blocks", "sandbox-fails"] {
        let is_met = runs.iter().any(|run| run.log.problems.contains(kind));
        assert!(is_met, "no run has a problem {kind}");
    }
    let claims: usize = runs.iter().map(|run| run.log.claims).sum();
    assert!(4 * claims > runs.len(), "only {claims} claims were read");
    // Advice that leaves everything to a person would break no rule. Only a block over the nodes
    // must end in a runbook.
    let needs_runbook = |run: &Run| run.log.problems.contains("block-contains-nodes");
    let runs = Vec::from_iter(runs.iter().filter(|run| !needs_runbook(run)));
    let healthy = runs.iter().filter(|run| run.ending == Ending::Healthy);
    let healthy = healthy.count();
    assert!(4 * healthy > 3 * runs.len(), "only {healthy} end healthy");
}

/// Asserts that the runs with mixed pools have met outages, and steps that could cause one.
fn assert_variety_of_mixed(runs: &[Run]) {
    for kind in [Kind::DeleteAffinity, Kind::DisablePool, Kind::EnablePool] {
        let is_met = runs.iter().any(|run| run.log.has_step(kind));
        assert!(is_met, "no mixed run has a step {kind:?}");
    }
    for kind in ["stale-affinity", "no-tunnel-pool"] {
        let is_met = runs.iter().any(|run| run.log.problems.contains(kind));
        assert!(is_met, "no mixed run has a problem {kind}");
    }
}

#[test]
#[ignore = "needs optimisation"]
fn following_doctor_harms_no_random_cluster() {
    let runs = Vec::from_iter(seeds().map(Run::of));
    judge(&runs, Ending::Healthy);
    if has_all_seeds() {
        let (mixed, uniform): (Vec<_>, Vec<_>) = runs.into_iter().partition(|r| is_mixed(r.seed));
        assert_variety(&uniform);
        assert_variety_of_mixed(&mixed);
    }
}

/// Returns the drains of the clusters that `cluster` makes from seeds.
fn drains(cluster: impl Fn(u64) -> (World, Vec<Hit>)) -> Vec<Run> {
    seeds()
        .filter(|seed| seed.is_multiple_of(SEEDS_PER_DRAIN))
        .filter_map(|seed| Run::of_drain(seed, cluster(seed)))
        .collect()
}

#[test]
#[ignore = "needs optimisation"]
fn following_drain_replaces_a_pool_of_a_healthy_cluster() {
    let runs = drains(|seed| {
        let mut world = sound_cluster(seed);
        if seed.is_multiple_of(2) && world.record.families == [Family::V4] {
            world.record.is_mixed = true;
            add_second_pool(&mut world, &mut Rng::with_seed(seed));
        }
        (world, Vec::new())
    });
    let deleted = judge(&runs, Ending::PoolDeleted);
    if has_all_seeds() {
        assert!(10 * deleted > 9 * runs.len(), "only {deleted} are deleted");
        for kind in [Kind::CreatePool, Kind::RollOut, Kind::RestartPods] {
            let step = (Adviser::Drain, kind);
            let is_met = runs.iter().any(|run| run.log.steps.contains(&step));
            assert!(is_met, "no drain has a step {kind:?}");
        }
    }
}

#[test]
#[ignore = "needs optimisation"]
fn following_drain_harms_no_broken_cluster() {
    let runs = drains(broken_cluster);
    let deleted = judge(&runs, Ending::PoolDeleted);
    if has_all_seeds() {
        assert!(3 * deleted > runs.len(), "only {deleted} are deleted");
    }
}

#[test]
#[ignore = "needs optimisation"]
fn following_doctor_and_drain_endangers_no_data() {
    let with_claims = |seed, (mut world, faults): (World, Vec<Hit>)| {
        add_claims(&mut world, &mut Rng::with_seed(seed));
        (world, faults)
    };
    let seeds = || seeds().filter(|seed| seed.is_multiple_of(SEEDS_PER_CLAIM));
    let doctors: Vec<Run> = seeds()
        .map(|seed| Run::of_doctor(seed, with_claims(seed, broken_cluster(seed))))
        .collect();
    let drains: Vec<Run> = seeds()
        .filter_map(|seed| {
            Run::of_drain(seed, with_claims(seed, (sound_cluster(seed), Vec::new())))
        })
        .collect();
    judge(&doctors, Ending::Healthy);
    judge(&drains, Ending::PoolDeleted);
    if has_all_seeds() {
        for (runs, adviser, goal) in [
            (doctors, Adviser::Doctor, Ending::Healthy),
            (drains, Adviser::Drain, Ending::PoolDeleted),
        ] {
            let step = (adviser, Kind::ReplaceByRunbook);
            let is_met = |run: &Run| run.ending == goal && run.log.steps.contains(&step);
            assert!(runs.iter().any(is_met), "no run succeeds with {step:?}");
        }
    }
}

#[test]
#[ignore = "needs optimisation"]
fn following_doctor_harms_no_rare_cluster() {
    let seeds = [
        // `release --all-leaked` also frees a node's address in a pool that a later step enables.
        403,
        // The protection before a new pool takes room from the pods that the pool is to start.
        593, 814, 1163,
        // A copy of the full pool of the pods allows no tunnels, or has no encapsulation.
        1140, 3804,
        // A pod that is restarted for one address has that of a node as its other.
        2480,
        // The waiting pods of another problem claim the blocks of a new pool first.
        1375, 2375, 2463, 3573,
    ];
    let failures = failures(&seeds.map(Run::of));
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
#[ignore = "needs optimisation"]
fn following_drain_harms_no_rare_cluster() {
    let seeds = [
        // A replica's old address is in a deleted pool, or in one that selects no node.
        681, 1851, 3426,
        // The same for a pod's address of the other family, or that address is reserved.
        1968, 2082,
        // Lost tunnels take the last addresses of the pool that `doctor` then enables.
        2523,
    ];
    let run = |seed| Run::of_drain(seed, broken_cluster(seed)).expect("a pool");
    let failures = failures(&seeds.map(run));
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn following_simulate_exposes_no_node_or_service() {
    let mut in_use = Vec::new();
    let mut free = Vec::new();
    for seed in seeds().take(8) {
        let world = sound_cluster(seed);
        let record = &world.record;
        for cidr in record.node_networks.iter().chain(&record.service_networks) {
            in_use.push(Run::of_new_pool(seed, &world, *cidr));
        }
        for family in &record.families {
            let cidr = range(*family, FREE_RANGES.start, 6);
            free.push(Run::of_new_pool(seed, &world, cidr));
        }
    }
    for runs in [&in_use, &free] {
        assert_eq!(judge(runs, Ending::Healthy), runs.len());
    }
    // Neither an error nor the refusal of every range would break a rule.
    for run in in_use {
        let names_cause = |line: &String| line.contains("addresses that are already in use");
        assert!(run.log.lines.iter().any(names_cause), "{}", run.story());
    }
    for run in free {
        let creation = (Adviser::Simulate, Kind::CreatePool);
        assert_eq!(run.log.steps, [creation], "{}", run.story());
    }
}

#[test]
fn following_doctor_restores_a_cluster_that_looks_like_host_local() {
    let mut statements = 0;
    for seed in 0..20 {
        let world = emptied_cluster(seed);
        let mut person = Person::new(world);
        let ending = person.follow_doctor();
        let log = person.log;
        let story = format!("seed {seed}:\n{}", log.lines.join("\n"));
        assert!(log.violations.is_empty(), "{story}");
        assert!(log.has_step(Kind::Adopt), "{story}");
        assert_eq!(ending, Ending::Healthy, "{story}");
        statements += usize::from(log.has_step(Kind::StateAssigner));
    }
    assert!(statements > 0, "no run needs a statement");
}

#[test]
#[ignore = "needs optimisation"]
fn random_cluster_without_a_fault_is_healthy() {
    for seed in 0..60 {
        let world = sound_cluster(seed);
        assert_eq!(rules::of_all_clear(&world), None, "seed {seed}");
        let result = dump::ask(&world, &["doctor"]).expect("a diagnosis");
        let diagnosis = &result["items"][0];
        assert_eq!(
            diagnosis["verdict"], "healthy",
            "seed {seed}: {diagnosis:#}"
        );
    }
}

#[test]
#[ignore = "needs optimisation"]
fn pods_that_wait_for_other_reasons_never_change_the_exit_status() {
    let status = |world: &World| dump::run_on_dump(world, &["doctor"]).2;
    let mut statuses = BTreeSet::new();
    for seed in (0..Fault::PAIRS).step_by(12) {
        for mut world in [sound_cluster(seed), broken_cluster(seed).0] {
            world.record.has_events = true;
            let mut delayed = world.clone();
            delay_pods(&mut delayed, &mut Rng::with_seed(seed));
            if delayed.record.delays.is_empty() {
                continue;
            }
            world.settle();
            let expected = status(&world);
            assert_eq!(status(&delayed), expected, "seed {seed}");
            statuses.insert(expected);
        }
    }
    assert_eq!(statuses, BTreeSet::from([Some(0), Some(2)]));
}
