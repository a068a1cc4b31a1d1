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
                "the operator is set to release leaks, but it is unknown whether it does"
            }
            Self::Calico => "Calico's own controller releases leaks after its grace period",
            Self::CalicoAgeUnknown => {
                "Calico's own controller should release leaks, but their age is unknown, so it \
                 may be failing"
            }
            Self::CalicoLate => {
                "calico-kube-controllers has left leaks for more than twice its grace period, so \
                 it may be failing"
            }
            Self::Breaker => "the operator's circuit breaker holds back releases",
            Self::NoGracePeriod => "with a leak grace period of 0, the operator keeps leaks",
            Self::Audit => "the operator is in audit mode, and releases nothing",
            Self::Paused => "the operator is paused, and releases nothing",
            Self::Stopped => "the operator is stopped or fails, and releases nothing",
            Self::NoOperator => "no operator is installed that would release leaks",
            Self::UnknownOperator => "leaks stay unless an operator runs in enforce mode",
            Self::UnknownOperatorBreaker => {
                "even in enforce mode, an operator's circuit breaker holds back so many releases"
            }
            Self::MassDeparture => "so many nodes are gone that it may be a mistake",
            Self::NodeNotReady => {
                "a node that is not ready keeps its leaks, as their containers may still run"
            }
            Self::Kept => "a rule or an opt-out forbids the release",
        }
    }

    /// Returns whether the operator is set to release the leak, and nothing is known against that.
    pub(crate) fn is_left_to_operator(self) -> bool {
        matches!(self, Self::Released | Self::UnreadOperator)
    }
}
