//! Explores every schedule of every pair of operations, from every initial state.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use ipam_explorer::ops::Op;
use ipam_explorer::seeds::Seed;
use ipam_explorer::{Explored, FaultLimit, explore, random_schedules, wander};
use ipam_tests::say;

type Job = (Seed, Vec<Op>, FaultLimit);

/// Explores all jobs on all cores and returns the results in the order of the jobs.
#[expect(clippy::disallowed_methods, reason = "one thread for each core")]
fn explore_all(jobs: &[Job]) -> Vec<Explored> {
    let (next, done) = (
        AtomicUsize::new(0),
        Mutex::new(vec![Explored::default(); jobs.len()]),
    );
    let work = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some((seed, ops, faults)) = jobs.get(at) else {
                return;
            };
            let explored = explore(*seed, ops, *faults);
            done.lock().unwrap_or_else(PoisonError::into_inner)[at] = explored;
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(work);
        }
    });
    done.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Prints the size of the explored state space and fails on violations.
fn report(what: &str, groups: &[Vec<Op>], seeds: &[Seed], faults: FaultLimit) {
    let jobs: Vec<Job> = groups
        .iter()
        .flat_map(|g| seeds.iter().map(|s| (*s, g.clone(), faults)))
        .collect();
    let done = explore_all(&jobs);
    for (group, explored) in groups.iter().zip(done.chunks(seeds.len())) {
        let (schedules, states) = sum(explored);
        say(format_args!(
            "{group:?}: {schedules} schedules, {states} states"
        ));
    }
    let violations: Vec<_> = done.iter().filter_map(|e| e.violation.as_ref()).collect();
    for (schedule, why) in violations.iter().take(20) {
        say(format_args!("{schedule}\n    {why}"));
    }
    let (schedules, states) = sum(&done);
    let (groups, seeds, wrong) = (groups.len(), seeds.len(), violations.len());
    say(format_args!(
        "{groups} {what} on {seeds} seeds: {schedules} schedules, {states} states, {wrong} \
         violations"
    ));
    assert!(violations.is_empty(), "{wrong} violations");
}

fn sum(explored: &[Explored]) -> (usize, usize) {
    explored
        .iter()
        .fold((0, 0), |(a, b), e| (a + e.schedules, b + e.states))
}

fn pairs(all: &[Op]) -> Vec<Vec<Op>> {
    (0..all.len())
        .flat_map(|a| (a..all.len()).map(move |b| vec![all[a], all[b]]))
        .collect()
}

/// Returns the operations that need neither an IPv6 block nor an almost full pool, nor a lost
/// allocation.
fn single_family() -> Vec<Op> {
    let all = Op::ALL.iter().copied().filter(|op| !op.adopts());
    all.filter(|op| !matches!(op, Op::AssignBoth | Op::ReleaseSecond) && !op.is_all_or_nothing())
        .collect()
}

#[test]
#[ignore = "takes minutes"]
fn every_pair_with_up_to_one_fault_keeps_the_invariants() {
    // Failed reads double the number of schedules, and end most operations in the same way whatever
    // is stored.
    let reads_fail = [Seed::Nothing, Seed::Free, Seed::Used, Seed::Orphan];
    let seeds = Seed::ALL.iter().copied();
    let seeds = seeds.filter(|seed| seed.concerned().is_none() && !reads_fail.contains(seed));
    let pairs = pairs(&single_family());
    report("pairs", &pairs, &reads_fail, FaultLimit::One);
    report(
        "pairs",
        &pairs,
        &seeds.collect::<Vec<_>>(),
        FaultLimit::OneWrite,
    );
}

/// Pairs are explored with failed reads only from some seeds. A failed read must not look like a
/// full pool or a missing object from any of them.
#[test]
fn every_operation_reports_a_failed_read_that_changes_its_answer() {
    let alone: Vec<_> = single_family().into_iter().map(|op| vec![op]).collect();
    let seeds = Seed::ALL.iter().copied();
    let seeds: Vec<_> = seeds.filter(|seed| seed.concerned().is_none()).collect();
    report("single operations", &alone, &seeds, FaultLimit::One);
}

/// Explores the operations that meet an undecodable object, a limit on claims or a second family.
#[test]
#[ignore = "needs optimisation"]
fn special_seeds_keep_the_invariants() {
    for seed in Seed::ALL {
        if let Some(ops) = seed.concerned() {
            let what = format!("pairs from {seed:?}");
            report(&what, &pairs(ops), &[*seed], FaultLimit::One);
        }
    }
}

/// Explores a request that gets one of two addresses and frees it again. Meanwhile, other clients
/// may release this address, and assign it to the same handle or to another one.
#[test]
#[ignore = "needs optimisation"]
fn an_incomplete_request_frees_only_its_own_allocations() {
    let others = single_family().into_iter().chain([Op::TwoOrNone]);
    let pairs: Vec<_> = others.map(|op| vec![Op::TwoOrNone, op]).collect();
    report("incomplete pairs", &pairs, &[Seed::Last], FaultLimit::One);
    let triples = [Op::AssignA, Op::AssignB, Op::AssignMore]
        .map(|op| vec![Op::TwoOrNone, Op::ReleaseHandle, op]);
    report(
        "incomplete triples",
        &triples,
        &[Seed::LastOfOthers],
        FaultLimit::None,
    );
}

/// Explores an adoption while a plugin assigns addresses, the sandbox is deleted, a release that was
/// decided before the loss arrives, the block changes its owner, or a second adoption runs.
#[test]
#[ignore = "needs optimisation"]
fn an_adoption_keeps_the_invariants() {
    use Op::{Adopt, AdoptAndUndo, AssignA, AssignB, Release, ReleaseAffinity, ReleaseHandle};
    let others = [
        AssignA,
        AssignB,
        ReleaseHandle,
        Release,
        ReleaseAffinity,
        Adopt,
    ];
    let mut pairs = others.map(|op| vec![Adopt, op]).to_vec();
    pairs.push(vec![AdoptAndUndo, ReleaseHandle]);
    let seeds = [Seed::Lost, Seed::Nothing, Seed::Free];
    report("pairs with an adoption", &pairs, &seeds, FaultLimit::One);
    pairs.push(vec![AdoptAndUndo, AssignA]);
    let seeds = [
        Seed::Lost,
        Seed::LastOfOthers,
        Seed::HalfDeletedBlock,
        Seed::Unowned,
    ];
    report("pairs with an adoption", &pairs, &seeds, FaultLimit::None);
    let triple = [vec![AdoptAndUndo, AssignA, ReleaseHandle]];
    report(
        "triples with an adoption",
        &triple,
        &[Seed::Lost],
        FaultLimit::None,
    );
}

/// Explores three concurrent operations without faults. All of them write the same block.
#[test]
#[ignore = "run by tests/long/explorer"]
fn every_triple_keeps_the_invariants() {
    let all = &single_family()[..];
    let triples = (0..all.len()).flat_map(|a| {
        (a + 1..all.len())
            .flat_map(move |b| (b + 1..all.len()).map(move |c| vec![all[a], all[b], all[c]]))
    });
    let (many, triples): (Vec<_>, Vec<_>) = triples.partition(|ops| too_many_orders(ops));
    report(
        "triples",
        &triples,
        &[Seed::Last, Seed::Used, Seed::Orphan],
        FaultLimit::None,
    );
    report(
        "triples with many orders",
        &many,
        &[Seed::Last],
        FaultLimit::None,
    );
}

/// Explores two active operators that run the same operation, concurrently with every possible
/// third operation. The test of all pairs also explores pairs of these operations with a fault.
#[test]
#[ignore = "run by tests/long/explorer"]
fn two_concurrent_operators_keep_the_invariants() {
    let of_an_operator = [
        Op::Release,
        Op::ReleaseAffinity,
        Op::ReleaseHost,
        Op::Collect,
    ];
    let groups: Vec<Vec<Op>> = of_an_operator
        .into_iter()
        .flat_map(|op| {
            single_family()
                .into_iter()
                .map(move |other| vec![op, op, other])
        })
        .collect();
    report(
        "pairs of operators with a third",
        &groups,
        &[Seed::Last, Seed::Used],
        FaultLimit::None,
    );
}

/// Returns whether a group combines `Reuse` (a release followed by an assignment) with two
/// operations that need an address or the block. Where the block becomes empty in between, such a
/// group has hundreds of thousands of states. It is explored exhaustively only where the block does
/// not become empty, and otherwise by random schedules.
fn too_many_orders(ops: &[Op]) -> bool {
    use Op::{AssignA, AssignB, AssignIp, AssignMore, AssignOne, ClaimA, ClaimB, EnsureB, Reuse};
    let wants = [
        AssignA, AssignB, AssignMore, AssignOne, AssignIp, ClaimA, ClaimB, EnsureB,
    ];
    ops.contains(&Reuse) && ops.iter().filter(|op| wants.contains(op)).count() == 2
}

/// Explores random schedules with a fault. `EXPLORER_WALKS` sets their number, and `EXPLORER_FROM`
/// the random seed of the first.
#[test]
#[ignore = "needs optimisation"]
fn random_schedules_with_faults_keep_the_invariants() {
    for n in random_schedules(2000) {
        let mut random = fastrand::Rng::with_seed(n);
        let seed = Seed::ALL[random.usize(..Seed::ALL.len())];
        let ops = match seed {
            Seed::Dual | Seed::DualLast | Seed::DualFull => {
                seed.concerned().unwrap_or_default().to_vec()
            }
            _ => single_family(),
        };
        let ops = [(); 3].map(|()| ops[random.usize(..ops.len())]);
        if let Err((schedule, why)) = wander(seed, &ops, n) {
            panic!("number {n}: {schedule}\n    {why}");
        }
    }
}
