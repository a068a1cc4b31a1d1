//! Says whether the IPAM of a cluster is healthy, what is wrong, and what to do about it.
//!
//! [`diagnose`] does no input or output, so `ipamctl` and the status page give the same advice, for
//! a cluster and for a dump. This crate has no stable interface.
//!
//! The modules, in the order in which they build on each other:
//!
//! | module | content |
//! |---|---|
//! | `step`, `runbooks`, `problem` | the output: [`Step`], the closed list of [`changes`], [`Problem`] with its [`ProblemKind`], and [`Diagnosis`] |
//! | `lock`, `operator`, `release_guard`, `leaks`, `facts` | the input: [`Facts`], with the [`Forecast`] of the leaks |
//! | `calico_node`, `rollout`, `machines` | what steps must know of calico-node, workloads and virtual machines |
//! | `message`, `pending` | the pods without an address, and the errors of their plugins |
//! | `naming`, `need`, [`placement`] | what a pod asks of the pools, and its assignment in a copy |
//! | `trial` | the check of every step that changes pools, reservations or settings |
//! | `pool_modes`, `cut_off` | the states of pools that can stop the traffic of running pods |
//! | `unlocking` | the steps that lift the datastore lock |
//! | `room`, `balancers` | who lacks room, and which remedy helps |
//! | `waiting`, `room_advice` | [`Waiting`]: why pods have no address; [`RoomAdvice`] for other commands |
//! | `teardown` | the pods whose sandboxes cannot be removed |
//! | `restarts` | the steps that give running pods and tunnels new addresses |
//! | `assigner`, `unprotected`, `findings` | [`Remedies`]: the causes of findings, and their steps |
//! | `symptoms`, `figures` | which problems have the same cause, and the lines of a diagnosis |
//! | [`drain`] | how to move everything out of a pool |

#![warn(unreachable_pub)]

mod assigner;
mod balancers;
mod calico_node;
mod cut_off;
pub mod drain;
mod facts;
mod fatal_reservation;
mod figures;
mod findings;
mod leaks;
mod lock;
mod machines;
mod message;
mod naming;
mod need;
mod operator;
mod pending;
pub mod placement;
mod pool_modes;
mod problem;
mod release_guard;
mod restarts;
mod rollout;
mod room;
mod room_advice;
mod runbooks;
mod step;
mod symptoms;
mod teardown;
mod trial;
mod unlocking;
mod unprotected;
mod waiting;

use std::borrow::Cow;
use std::collections::BTreeSet;

pub use ipam_inspect::installed::{Breaker, Condition, Health, IdleLeader, OperatorState, Overdue};

use self::balancers::Balancers;
use self::cut_off::LostTunnels;
pub use self::cut_off::{needed_vxlan_tunnels, used_without_pool};
pub use self::facts::{Facts, Requests};
use self::figures::Figures;
pub use self::findings::{FindingGroup, Remedies};
pub use self::leaks::{Fate, Forecast, LACKS_OWNER, Leak};
pub use self::lock::{Lock, Unlock};
pub use self::machines::stranded_machines;
pub use self::message::quotes_event;
pub use self::need::{Need, PodNeeds};
pub use self::operator::OperatorPresence;
pub use self::problem::{
    Affected, Area, ClusterVerdict, Diagnosis, Gap, Line, Problem, ProblemKind, Severity, Status,
    with_short_ids,
};
pub use self::release_guard::ReleaseGuard;
use self::room::{Lack, Shortages};
pub use self::room_advice::RoomAdvice;
pub use self::runbooks::COOLDOWN as COOLDOWN_RUNBOOK;
pub use self::step::{Command, Step, Target, capitalized, changes};
pub use self::trial::{Refusal, creation_steps, default_pool, model_of};
pub use self::unprotected::{adopt_or_doctor, steps_without_restart};
pub use self::waiting::{Group, Waiting, WaitingPod};

/// Diagnoses a cluster.
pub fn diagnose(facts: &Facts<'_>) -> Diagnosis {
    diagnose_with(facts, &facts.forecast())
}

/// Does the same for a caller that has the forecast of `facts`, which takes a full scan.
pub fn diagnose_with(facts: &Facts<'_>, forecast: &Forecast<'_>) -> Diagnosis {
    let mut gaps = facts.all_gaps(forecast);
    let mut figures = Figures::new(facts, forecast);
    let mut findings = Cow::from(facts.findings.unwrap_or_default());
    let mut problems = Vec::new();
    let mut short_pools = BTreeSet::<String>::new();
    let mut without_pool = BTreeSet::new();
    let mut waiting = Waiting::default();
    if let Some(mut shortages) = Shortages::survey(facts) {
        waiting = Waiting::all(facts, forecast, &mut shortages);
        figures.count(&waiting, &shortages);
        gaps.extend(waiting.gap(facts));
        problems.extend(waiting.problems());
        problems.extend(shortages.low_nodes());
        short_pools.extend(shortages.all.keys().flat_map(|key| key.pools.clone()));
        without_pool.extend(
            shortages
                .all
                .keys()
                .filter(|key| key.lack == Lack::NoPool)
                .map(|key| key.family),
        );
        findings = symptoms::unexplained(facts, &shortages, &waiting);
    } else {
        let areas = [Area::Pools, Area::Pods, Area::Nodes];
        gaps.extend(areas.map(|area| Gap::new(area, "the IP capacity of the nodes is unknown")));
        problems.extend(unlocking::problem(facts));
    }
    problems.extend(teardown::problem(facts));
    let balancers = Balancers::survey(facts);
    gaps.extend(balancers.gap());
    problems.extend(balancers.problems());
    let is_missed = |leak: &Leak| {
        let block = facts.cache.block(leak.at.block);
        block.is_some_and(|block| short_pools.contains(facts.cache.pool_text(block.cidr)))
    };
    let of_leaks = forecast.problems(&mut problems, is_missed);
    problems.extend(of_leaks);
    problems.extend(assigner::problem(facts));
    problems.extend(unusual_config(facts));
    problems.extend(pool_modes::note(facts));
    // The problem of a family without any enabled pool mentions its tunnels.
    for family in placement::FAMILIES
        .into_iter()
        .filter(|family| !without_pool.contains(family))
    {
        problems.extend(
            LostTunnels::find(facts, family)
                .iter()
                .map(|lost| lost.problem(facts)),
        );
    }
    problems.extend(findings::problems(&Facts {
        findings: Some(&findings),
        ..*facts
    }));
    problems.extend(facts.operator.problems(facts));
    symptoms::join_pods_of_operator(facts.operator, &waiting, &mut problems);
    symptoms::join_breaker(facts, &mut problems);
    symptoms::join_pods_of_broken_nodes(&mut problems);
    symptoms::join_missing_pools(facts, &mut problems);
    Diagnosis::new(problems, &gaps, |area, all| figures.of_area(area, all))
}

/// Returns the note on a configuration that works, although no client would write it.
fn unusual_config(facts: &Facts<'_>) -> Option<Problem> {
    let config = facts.config?;
    let cause = "maxBlocksPerHost is set without strictAffinity";
    let step = "no action is needed. Calico's tools do not allow this combination, but Calico \
        still assigns addresses with it";
    (config.validate().is_err() && config.validate_stored().is_ok()).then(|| Problem {
        needs_person: false,
        steps: vec![Step::say(step)],
        ..Problem::new(
            ProblemKind::LimitWithoutStrictAffinity,
            Area::Pools,
            Severity::Bookkeeping,
            cause,
        )
    })
}
