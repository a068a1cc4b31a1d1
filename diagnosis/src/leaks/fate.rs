//! What happens to a leak if nobody acts.

/// What happens to a leak if nobody acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// The operator releases it.
    Released,
    /// The operator is set to release it, but its state could not be read.
    UnreadOperator,
    /// Calico's controller is going to release it, and is not late yet.
    Calico,
    /// Calico's controller should release it, but may have failed to for a long time.
    CalicoAgeUnknown,
    /// Calico's controller should have released it, because the operator has seen it for too long.
    CalicoLate,
    /// The operator's circuit breaker holds it back, or will.
    Breaker,
    /// The operator keeps it, because its grace period is 0.
    NoGracePeriod,
    /// The operator is in audit mode.
    Audit,
    /// The operator is paused.
    Paused,
    /// The operator does not work.
    Stopped,
    /// No operator is installed.
    NoOperator,
    /// It is unknown whether there is an operator.
    UnknownOperator,
    /// The same, but the circuit breaker of an operator would by default hold it back.
    UnknownOperatorBreaker,
    /// No operator releases it, and so many nodes are gone with its own that `release
    /// --all-leaked` does not either.
    MassDeparture,
    /// Its node is not ready, which keeps it from the operator and from `ipamctl`.
    NodeNotReady,
    /// Another obstacle keeps it from the operator and from `ipamctl`.
    Kept,
}

impl Fate {
    /// Returns what happens and why, as a clause that fits one leak as well as many.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Released => "the operator releases leaks after their grace period",
            Self::UnreadOperator => {
                "the operator is configured to release leaks, but its state could not be read"
            }
            Self::Calico => "calico-kube-controllers releases leaks after its grace period",
            Self::CalicoAgeUnknown => {
                "calico-kube-controllers is running and should release leaks after its grace \
                 period, but the age of the leaks is unknown"
            }
            Self::CalicoLate => {
                "calico-kube-controllers may be failing, as it has not released leaks that are \
                 older than twice its grace period"
            }
            Self::Breaker => "the operator's circuit breaker is holding back releases",
            Self::NoGracePeriod => {
                "the operator's leak grace period is 0, which turns off releases on existing nodes"
            }
            Self::Audit => "the operator is in audit mode and does not release addresses",
            Self::Paused => "the operator is paused and does not release addresses",
            Self::Stopped => "the operator is stopped or failing and does not release addresses",
            Self::NoOperator => "no operator is installed to release leaks automatically",
            Self::UnknownOperator => {
                "the operator releases leaks only if it is running in enforce mode"
            }
            Self::UnknownOperatorBreaker => {
                "with default settings, the operator's circuit breaker would hold back this many \
                 releases even in enforce mode"
            }
            Self::MassDeparture => {
                "an unusually large number of nodes were deleted, possibly by mistake"
            }
            Self::NodeNotReady => {
                "a leak is kept while its node is not ready, since containers there may still be \
                 running"
            }
            Self::Kept => "a safety rule or an opt-out prevents the release",
        }
    }

    /// Returns whether the operator is set to release the leak, and nothing is known against that.
    pub(crate) fn is_left_to_operator(self) -> bool {
        matches!(self, Self::Released | Self::UnreadOperator)
    }
}
