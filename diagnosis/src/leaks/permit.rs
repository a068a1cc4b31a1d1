//! The permit for the releases that the circuit breaker holds back.
//!
//! A permit comes before a release with `ipamctl`. After such a release, the circuit breaker still
//! counts the earlier releases of the operator, so the next single leak can engage it again.

use ipam_accounting::plural::quantity;
use ipam_inspect::brake::{PROPOSAL, proposed_permit};

use super::Forecast;
use crate::{Step, runbooks};

impl Forecast<'_> {
    /// Returns the step that permits the releases; `None` if the circuit breaker holds none back,
    /// or if a permit would release nothing or must not be suggested.
    pub(super) fn permit(&self) -> Option<Step> {
        let counted = self.breaker?;
        if self.guard.forbids_releases() || self.has_invalid_config {
            return None;
        }
        let leaks = quantity(counted.due, "leak", "leaks");
        let text = format!("permit the operator to release {leaks}. {PROPOSAL}");
        let step = Step {
            yaml: Some(proposed_permit(counted.due, self.now)),
            ..Step::see(text, runbooks::PERMIT)
        };
        Some(step.after_checking(self.breaker_condition(counted)))
    }

    /// Does the same only if the leader has reported that its circuit breaker is engaged, and if
    /// nothing else keeps the operator from writing.
    pub(crate) fn permit_if_engaged(&self) -> Option<Step> {
        let state = self.operator.state()?;
        if state.breaker.engaged.is_some() && state.writes() && !state.is_scaled_down {
            self.permit()
        } else {
            None
        }
    }
}
