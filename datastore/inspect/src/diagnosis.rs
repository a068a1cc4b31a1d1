//! Says whether the IPAM of a cluster is healthy, what is wrong, and what to do about it.
//!
//! [`diagnose`] does no input or output, so `ipamctl` and the status page give the same advice, for
//! a cluster and for a dump.
//!
//! | module | content |
//! |---|---|
//! | `facts`, `operator`, `lock` | the input: [`Facts`], [`Operator`] and [`Lock`] |
//! | `problem`, `step`, `figures` | the output: [`Diagnosis`], [`Problem`], [`Step`] and [`Command`] |
//! | `leaks` | [`Forecast`]: what will happen to the leaks |
//! | `findings` | [`Remedies`]: the causes of findings, and their steps |
//! | `unprotected` | addresses that are in use without an allocation |
//! | `waiting` | [`Waiting`]: why pods have no address |
//! | `room`, `naming`, `new_pool` | who lacks room, and which remedy helps in a trial |

mod facts;
mod figures;
mod findings;
mod leaks;
mod lock;
mod naming;
mod new_pool;
mod operator;
mod problem;
mod room;
mod step;
mod unprotected;
mod waiting;

use ipam::capacity::Survey;
use ipam_accounting::plural::quantity;

pub use self::facts::{Facts, Gap, Requests};
use self::figures::Figures;
pub use self::findings::{FindingGroup, Remedies, end_borrowing};
pub use self::leaks::{Fate, Forecast, LACKS_OWNER, Leak};
pub use self::lock::{Lock, Unlock};
pub use self::operator::{Breaker, Condition, Health, Operator, OperatorState};
pub use self::problem::{Affected, Area, Diagnosis, Line, Problem, Severity, Status, Verdict};
use self::room::Shortages;
pub use self::room::room_steps;
pub use self::step::{Command, Step, Target};
pub use self::waiting::{Group, STUCK_AFTER_SECONDS, Waiting, WaitingPod};

/// Diagnoses a cluster. `survey` counts the room of its nodes; without one, it is made from the
/// requests of `facts`, or else the room is not checked.
pub fn diagnose(facts: &Facts<'_>, survey: Option<Survey>) -> Diagnosis {
    let forecast = facts.forecast();
    let mut gaps = facts.all_gaps(&forecast);
    let mut figures = Figures::new(facts, &forecast);
    let survey = survey.or_else(|| Some(facts.requests?.capacity.survey(facts.now)));
    let mut problems = match survey {
        Some(survey) => {
            let mut shortages = Shortages::survey(facts, survey);
            let problems = about_room(facts, &forecast, &mut shortages, &mut figures, &mut gaps);
            figures.full_nodes = shortages.full_nodes();
            problems
        }
        None => {
            let areas = [Area::Pools, Area::Pods, Area::Nodes];
            gaps.extend(areas.map(|area| Gap::new(area, "the room of the nodes is unknown")));
            Vec::from_iter(facts.lock.problem())
        }
    };
    let are_leaks_released = problems.iter().any(|p| p.concerns(Area::Leaks));
    problems.extend(forecast.problems(are_leaks_released));
    problems.extend(findings::problems(facts));
    problems.extend(unprotected::problems(facts));
    problems.extend(facts.operator.problems());
    Diagnosis::new(problems, &gaps, |area, all| figures.text(area, all))
}

/// Returns the problems of the waiting pods, the lock and the room.
fn about_room(
    facts: &Facts<'_>,
    forecast: &Forecast<'_>,
    shortages: &mut Shortages<'_>,
    figures: &mut Figures<'_>,
    gaps: &mut Vec<Gap>,
) -> Vec<Problem> {
    if facts.requests.is_none() {
        let stuck = waiting::stuck_by_cache(facts);
        figures.stuck_pods = stuck.len();
        let unexplained = stuck
            .into_iter()
            .filter(|(node, pod)| !shortages.add_pod_on(*node, pod));
        if let count @ 1.. = unexplained.count() {
            let pods = quantity(count, "pod has", "pods have");
            let why = format!("{pods} no address; `ipamctl doctor` finds out why");
            gaps.push(Gap::new(Area::Pods, why));
        }
    }
    let waiting = Waiting::all(facts, forecast, shortages);
    let stuck = waiting.pods.iter().filter(|pod| pod.is_stuck).count();
    figures.stuck_pods += stuck;
    figures.starting_pods = waiting.pods.len() - stuck;
    let mut problems = waiting.problems();
    problems.extend(shortages.low_nodes());
    problems
}
