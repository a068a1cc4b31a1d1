//! What must hold before any step suggests `ipamctl release`, whatever the step releases.

use crate::{Command, Lock, OperatorPresence, Step, runbooks};

/// The circumstances that forbid a release, or call for a warning.
#[derive(Clone, Debug)]
pub struct ReleaseGuard {
    lock: Lock,
    has_hidden_pods: bool,
    is_operator_stopped: bool,
    is_operator_paused: bool,
}

impl ReleaseGuard {
    /// Collects the circumstances. `has_hidden_pods` tells that a proxy hides the pods of a
    /// namespace from the user.
    pub fn new(lock: Lock, operator: &OperatorPresence, has_hidden_pods: bool) -> Self {
        let states = operator.states();
        Self {
            lock,
            has_hidden_pods,
            is_operator_stopped: states.iter().any(|state| state.is_scaled_down),
            is_operator_paused: states.iter().any(|state| state.paused),
        }
    }

    /// Returns whether no release may be suggested at all.
    pub(crate) fn forbids_releases(&self) -> bool {
        self.has_hidden_pods || self.lock.may_be_of_migration()
    }

    /// Adds the warnings to a step that releases, or replaces the step if its command must not run.
    /// Other steps are returned unchanged.
    pub fn apply(&self, step: Step) -> Step {
        let step = self.lock.permitting(step);
        if step.command.as_ref().is_some_and(Command::releases) {
            self.before_release(step)
        } else {
            step
        }
    }

    /// Does the same for a step that leads to a release in another way than by its own command.
    pub(crate) fn before_release(&self, step: Step) -> Step {
        if self.has_hidden_pods {
            Step::see(
                "do not release addresses as this user, because pods that are hidden from you may \
                 be using them. Repeat this check as a user who can read all pods",
                runbooks::FILTERED_LISTS,
            )
        } else if self.is_operator_stopped {
            step.after_checking(
                "the reason for stopping the operator was not a wrong release. This command \
                 applies the same rules as the operator, and has no circuit breaker",
            )
        } else if self.is_operator_paused {
            step.after_checking("the reason for pausing the operator no longer applies")
        } else {
            step
        }
    }
}
