//! The writes that the API server currently refuses, from which `WritesPermitted` follows.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use ipam::ErrorClass;
use ipam_accounting::Time;

use crate::execute::event::ActionKind;
use crate::execute::report::{Failure, PassReport};

/// Time after which a refused release is forgotten, because somebody else may have made it. This is
/// twice the longest backoff, so a lasting refusal recurs earlier.
const RELEASE_LIFETIME: TimeDelta = TimeDelta::minutes(10);

#[derive(Debug)]
struct RefusedWrite {
    message: String,
    /// Monotonic time at which the refusal ends even without a success.
    expires: Option<Time>,
}

/// The last refusal of each kind of action, until an action of this kind succeeds.
#[derive(Debug, Default)]
pub(crate) struct RefusedWrites(BTreeMap<ActionKind, RefusedWrite>);

impl RefusedWrites {
    /// Records the results of a pass at the monotonic time `now`.
    pub(super) fn record_pass(&mut self, pass: &PassReport, now: Time) {
        self.0
            .retain(|_, refused| refused.expires.is_none_or(|end| now < end));
        for event in &pass.events {
            self.record_success(event.action);
        }
        for (action, message) in &pass.refused_writes {
            let refused = RefusedWrite {
                message: message.clone(),
                expires: Some(now + RELEASE_LIFETIME),
            };
            self.0.insert(*action, refused);
        }
    }

    /// Records a failure outside of a pass. A refused repair or adoption does not expire, because
    /// the next attempt may come much later.
    pub(super) fn record_failure(&mut self, failure: &Failure) {
        if failure.class == ErrorClass::Forbidden && failure.action.writes() {
            let refused = RefusedWrite {
                message: failure.text.clone(),
                expires: None,
            };
            self.0.insert(failure.action, refused);
        }
    }

    pub(super) fn record_success(&mut self, action: ActionKind) {
        self.0.remove(&action);
    }

    /// Returns the description of each refusal, with the server's message.
    pub(crate) fn messages(&self) -> Vec<&str> {
        self.0
            .values()
            .map(|refused| refused.message.as_str())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execute::event::ActionEvent;
    use crate::plan::Action;

    const START: Time = Time::UNIX_EPOCH;

    fn after_refused_cleanup() -> RefusedWrites {
        let mut refused = RefusedWrites::default();
        let pass = PassReport {
            refused_writes: [(ActionKind::ReleaseHost, "no cleanup".into())].into(),
            ..PassReport::default()
        };
        refused.record_pass(&pass, START);
        refused
    }

    #[test]
    fn a_refusal_is_reported_until_the_same_action_succeeds() {
        let mut refused = after_refused_cleanup();
        let done = |action: &Action| PassReport {
            events: vec![ActionEvent::of(START, action)],
            ..PassReport::default()
        };
        let block = "10.0.0.0/26".parse().expect("a CIDR");
        refused.record_pass(&done(&Action::CollectCold(block)), START);
        assert_eq!(refused.messages(), ["no cleanup"]);
        refused.record_pass(&done(&Action::ReleaseHost("a".into())), START);
        assert_eq!(refused.messages(), [""; 0]);
    }

    #[test]
    fn only_a_refused_release_expires() {
        let mut refused = after_refused_cleanup();
        refused.record_failure(&Failure {
            action: ActionKind::Repair,
            class: ErrorClass::Forbidden,
            text: "no repair".into(),
        });
        refused.record_pass(&PassReport::default(), START + TimeDelta::days(1));
        assert_eq!(refused.messages(), ["no repair"]);
    }
}
