//! Says whether the IPAM of a cluster is healthy, what is wrong, and what to do about it.
//!
//! [`diagnose`] does no input or output, so `ipamctl` and the status page give the same advice, for
//! a cluster and for a dump.
//!
//! | module | content |
//! |---|---|
//! | `facts`, `operator` | the input: [`Facts`] and [`Operator`] |
//! | `problem`, `step` | the output: [`Diagnosis`], [`Problem`], [`Step`] and [`Command`] |
//! | `leaks` | [`Forecast`]: what will happen to the leaks |

mod facts;
mod leaks;
mod operator;
mod problem;
mod step;

use ipam::capacity::Survey;

pub use self::facts::{Facts, Gap, Lock, Requests, Unlock};
pub use self::leaks::{Fate, Forecast, Leak};
pub use self::operator::{Breaker, Condition, Health, Operator, OperatorState};
pub use self::problem::{Affected, Area, Diagnosis, Line, Problem, Severity, Status, Verdict};
pub use self::step::{Command, Step, Target};

/// Diagnoses a cluster. `survey` counts the room of its nodes; `None` if that is unknown.
pub fn diagnose(facts: &Facts<'_>, _survey: Option<Survey>) -> Diagnosis {
    let forecast = facts.forecast();
    let mut problems = Vec::new();
    problems.extend(forecast.problems(facts.cache));
    Diagnosis::new(problems, facts.gaps, |_| String::new())
}
