//! The result of a pass.

use std::collections::BTreeMap;

use ipam::ErrorClass;
use ipam::error::chain;
use ipam_accounting::Time;

use crate::execute::event::{ActionEvent, ActionKind};
use crate::execute::guard::Refusal;
use crate::state::decisions::Contradiction;
use crate::state::view::NotReady;

/// A failed action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Kind of the action.
    pub action: ActionKind,
    /// Class of the error.
    pub class: ErrorClass,
    /// Description of the action and of the error.
    pub text: String,
}

impl Failure {
    /// Creates the failure of a read that was to confirm `what`.
    pub(crate) fn unconfirmed(
        what: &str,
        class: ErrorClass,
        error: &dyn std::error::Error,
    ) -> Self {
        Self {
            action: ActionKind::Confirm,
            class,
            text: format!("cannot confirm {what}: {}", chain(error)),
        }
    }
}

/// The result of a pass.
#[derive(Debug, Default)]
pub struct PassReport {
    /// Actions that were done, or that were reported in audit mode.
    pub events: Vec<ActionEvent>,
    /// Actions that were refused, each with its reason and a description.
    pub refusals: Vec<(Refusal, String)>,
    /// Actions that failed.
    pub failures: Vec<Failure>,
    /// The last failure of each kind of release that the API server refused.
    pub refused_writes: BTreeMap<ActionKind, String>,
    /// Decisions of audit mode that turned out to be wrong.
    pub contradictions: Vec<Contradiction>,
    /// Monotonic time at which the next pass is due, if any.
    pub next_due: Option<Time>,
    /// The closed gate, if the pass was skipped.
    pub not_ready: Option<NotReady>,
    /// Number of addresses whose release is held back by the circuit breaker or the rate limit.
    pub waiting: u64,
    /// Duration of planning and, if there was anything to do, of execution, in seconds.
    pub took: (f64, Option<f64>),
}

impl PassReport {
    /// Returns whether the pass ended early because something that the plan depended on had
    /// changed.
    pub fn is_outdated(&self) -> bool {
        self.refusals
            .iter()
            .any(|(why, _)| *why == Refusal::Outdated)
    }
}
