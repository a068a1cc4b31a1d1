//! Replaces pods for a long time while random faults occur, and checks that the operator needs no
//! more memory, file descriptors, threads and tasks at the end than at the beginning.

use std::collections::BTreeMap;
use std::time::Duration;

use ipam::MonotonicClock;
use ipam_metrics::further::TASKS;
use tokio::task::block_in_place;
use tokio::time::interval;

use super::TestCluster;
use super::disruptions::{DISRUPTIONS, Disruption, Stage, Step};
use super::scenario::Scenario;
use crate::large::probe::{ask, sum};
use crate::large::process::{descriptors, memory};
use crate::say;

const PODS: usize = 16;
/// Time for which pods are replaced and faults occur. Afterwards, the operator has to reclaim all
/// leaks before the next round begins.
const ROUND: Duration = Duration::from_secs(60);
/// Interval between two measurements.
const SAMPLE: Duration = Duration::from_secs(1);
/// Permitted growth of resident memory in MiB, of file descriptors, of threads and of tasks. Each
/// connection has a task, too.
const GROWTH: Sample = [12.0, 16.0, 4.0, 32.0];
/// Time after which an API server closes an idle connection.
const IDLE: Duration = Duration::from_secs(90);

/// Resident memory in MiB, file descriptors, threads and tasks of a process.
type Sample = [f64; 4];

/// Returns whether other programs than the operator can continue after a fault, and the processes
/// of the operator survive it.
fn is_harmless(fault: &&Disruption) -> bool {
    !fault.start.iter().any(|step| {
        matches!(
            step,
            Step::DeleteBlocks | Step::WallClock(_) | Step::Disk(_) | Step::KillOperator
        )
    })
}

/// Returns the median of each measured value.
fn median(samples: &[Sample]) -> Sample {
    std::array::from_fn(|n| {
        let mut values: Vec<f64> = samples.iter().map(|sample| sample[n]).collect();
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied().unwrap_or_default()
    })
}

/// Measures a process; returns `None` while it does not watch the cluster.
fn sample(id: u32, port: u16) -> Option<Sample> {
    let (memory, open) = memory(id).zip(descriptors(id))?;
    let (_, page) = block_in_place(|| ask(port, "/metrics")).ok()?;
    let tasks = sum(&page, TASKS.name);
    (tasks > 0.0).then_some([memory.resident, open as f64, memory.threads as f64, tasks])
}

/// Measures every process of the operator until `end`; returns the samples by process ID.
async fn measure(
    cluster: &TestCluster,
    clock: MonotonicClock,
    end: Duration,
) -> BTreeMap<u32, Vec<Sample>> {
    let (mut samples, mut ticks) = (BTreeMap::<u32, Vec<Sample>>::new(), interval(SAMPLE));
    while clock.elapsed() < end {
        ticks.tick().await;
        let replicas = cluster.operators().replicas();
        for (id, port) in replicas {
            samples.entry(id).or_default().extend(sample(id, port));
        }
    }
    samples
}

/// Injects random faults until `end`, with a pause as long as the fault after each; returns their
/// number.
async fn disturb(
    stage: &mut Stage<'_>,
    random: &mut fastrand::Rng,
    clock: MonotonicClock,
    end: Duration,
) -> usize {
    let faults: Vec<_> = DISRUPTIONS.iter().filter(is_harmless).collect();
    let (mut injected, mut ticks) = (0, interval(Duration::from_secs(3)));
    ticks.tick().await;
    while clock.elapsed() < end {
        let fault = faults[random.usize(..faults.len())];
        let seconds = clock.elapsed().as_secs_f64();
        say(format!("{seconds:.0} s: {}", fault.name));
        for step in fault.start {
            stage.perform(*step).await;
        }
        ticks.tick().await;
        for step in fault.end {
            stage.perform(*step).await;
        }
        ticks.tick().await;
        injected += 1;
    }
    injected
}

/// Replaces the pods of a Deployment again and again until `end`; returns their number.
async fn churn(load: &mut Scenario<'_>, clock: MonotonicClock, end: Duration) -> usize {
    let mut replaced = 0;
    while clock.elapsed() < end {
        load.run(&format!("rollout web\nrunning web {PODS}")).await;
        replaced += PODS;
    }
    replaced
}

/// Replaces pods and injects faults until `end`; returns their numbers.
async fn rounds(
    cluster: &TestCluster,
    load: &mut Scenario<'_>,
    seed: u64,
    clock: MonotonicClock,
    end: Duration,
) -> (usize, usize) {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut stage = Stage::new(cluster, false).await;
    let (mut replaced, mut injected) = (0, 0);
    while clock.elapsed() < end {
        let pause = end.min(clock.elapsed() + ROUND);
        let (pods, faults) = futures::join!(
            churn(load, clock, pause),
            disturb(&mut stage, &mut random, clock, pause)
        );
        (replaced, injected) = (replaced + pods, injected + faults);
        let clean = async || cluster.checker().leaks("").0 == 0;
        cluster.until("all leaks are reclaimed", clean).await;
    }
    (replaced, injected)
}

/// Runs the load and the faults, which `seed` determines. The operator must be installed with a
/// proxy.
///
/// # Panics
/// The needs of the operator have grown, or the checker has found an error.
pub async fn run(cluster: &TestCluster, lasts: Duration, seed: u64) {
    // In a shorter run, the connections of a single burst of requests would look like growth.
    if lasts > 10 * IDLE {
        cluster.proxy().close_idle_after(IDLE);
    }
    let mut load = Scenario::new(cluster, "soak").await;
    load.run(&format!(
        "nodes 2\ndeployment web {PODS}\nrunning web {PODS}\nfault del-lost 50%"
    ))
    .await;
    cluster.until_a_replica_leads().await;
    say(format!("SOAK_SEED={seed}"));
    let clock = MonotonicClock::start();
    let (samples, (replaced, injected)) = futures::join!(
        measure(cluster, clock, lasts),
        rounds(cluster, &mut load, seed, clock, lasts)
    );
    say(format!(
        "{replaced} pods replaced and {injected} faults in {:.0} s",
        clock.elapsed().as_secs_f64()
    ));
    let mut grown = Vec::new();
    for (id, samples) in samples {
        // The first quarter fills caches and pools of connections.
        let quarter = samples.len() / 4;
        assert!(quarter > 0, "process {id} was not measured");
        let (first, last) = (&samples[quarter..2 * quarter], &samples[3 * quarter..]);
        let (before, after) = (median(first), median(last));
        let line = format!(
            "process {id}: [MiB, file descriptors, threads, tasks] from {before:.0?} to {after:.0?}"
        );
        say(&line);
        if (0..GROWTH.len()).any(|n| after[n] > before[n] + GROWTH[n]) {
            grown.push(line);
        }
    }
    assert!(grown.is_empty(), "{grown:#?}");
    cluster.settle().await;
}
