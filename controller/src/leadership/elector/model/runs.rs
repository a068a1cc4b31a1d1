//! Runs the model: at random, exhaustively, and with injected faults.

use super::*;

fn random(seed: u64, fault: Option<Fault>, log: bool) -> Result<u64, String> {
    let mut chance = Random::new(seed);
    let identities: &[&str] = [
        &["a", "b"][..],
        &["a", "a"],
        &["a", "b", "c"],
        &["a", "a", "b"],
    ][chance.below(4) as usize];
    let exists = chance.below(2) == 0;
    episode(&mut chance, fault, (identities, exists), log)
}

/// Reads a number from an environment variable, which permits longer runs.
fn number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(default)
}

#[test]
fn random_runs_never_have_two_leaders_and_soon_have_one() {
    let from = number("ELECTION_FROM", 1);
    let runs = number("ELECTION_RUNS", 1500);
    let mut events = 0;
    for seed in from..from + runs {
        events += random(seed, None, false).unwrap_or_else(|_| {
            panic!(
                "seed {seed}: {}",
                random(seed, None, true).expect_err("fails")
            )
        });
    }
    println!("seeds {from} to {}: {events} events", from + runs - 1);
}

#[test]
#[ignore = "needs optimisation"]
fn all_combinations_of_a_few_failures_keep_one_leader() {
    for (identities, exists) in [(["a", "b"], true), (["a", "a"], true), (["a", "b"], false)] {
        let mut chance = Exhaustive {
            path: Vec::new(),
            at: 0,
            budget: number("ELECTION_DISTURBED", 2) as usize,
            used: 0,
        };
        let mut runs = 0;
        loop {
            runs += 1;
            if episode(&mut chance, None, (&identities, exists), false).is_err() {
                chance.at = 0;
                chance.used = 0;
                let why =
                    episode(&mut chance, None, (&identities, exists), true).expect_err("fails");
                panic!("{identities:?} {exists} {:?}: {why}", chance.path);
            }
            if !chance.advance() {
                break;
            }
        }
        println!(
            "{identities:?}, Lease {}: {runs} runs",
            if exists { "exists" } else { "absent" }
        );
    }
}

#[test]
fn model_detects_every_injected_fault() {
    for fault in FAULTS {
        let found = (1..3000).find_map(|seed| {
            random(seed, Some(fault), false)
                .err()
                .filter(|why| why.contains(" act at "))
                .map(|why| (seed, why))
        });
        let (seed, _) = found.unwrap_or_else(|| panic!("{fault:?} is not detected"));
        println!("{fault:?}: detected with seed {seed}");
    }
}
