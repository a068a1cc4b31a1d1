//! The permit for the releases that the circuit breaker holds back.
//!
//! A permit comes before a release with `ipamctl`. After such a release, the circuit breaker still
//! counts the earlier releases of the operator, so the next single leak can engage it again.

use ipam_accounting::plural::quantity;
use ipam_inspect::brake::proposed_values;

use super::Forecast;
use crate::changes::{self, KEEP_IN_VALUES_FILE};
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
        let values = proposed_values(counted.due, self.now);
        let namespace = self
            .operator
            .state()
            .map(|state| state.namespace.as_str())
            .filter(|namespace| !namespace.is_empty());
        let text = format!(
            "permit the operator to release {leaks}. Fill in your Helm release and its installed \
             chart. {KEEP_IN_VALUES_FILE}. Without the chart, or with GitOps, see {}",
            runbooks::PERMIT
        );
        let step = Step::run(text, changes::permit(None, namespace, &values));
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
