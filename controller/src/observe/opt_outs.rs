//! Reports opt-outs that protect less than their authors intended, each once.

use std::collections::BTreeSet;

use ipam_datastore::update::ResourceKind;

use crate::observe::events::{EventAggregator, EventReason, Regarding};
use crate::observe::snapshot::StateSnapshot;
use crate::state::opt_outs::OptOutWarning;

/// Problems of opt-outs that were already reported.
#[derive(Debug, Default)]
pub(super) struct OptOutReporter {
    suspension: Option<String>,
    warnings: BTreeSet<OptOutWarning>,
}

impl OptOutReporter {
    /// Reports why the configuration file suspends all writes, if the reason is new.
    pub(super) fn suspension(&mut self, why: Option<String>, events: &mut EventAggregator) {
        if let Some(why) = why.as_ref().filter(|_| why != self.suspension) {
            tracing::error!(%why, "opt-outs may be incomplete, suspending releases and repairs");
            let text = format!("Nothing is released until the configuration is corrected: {why}");
            events.say(Regarding::Own, EventReason::ConfigUnsafe, true, text);
        }
        self.suspension = why;
    }

    /// Reports new opt-outs without effect. All kinds must be synced.
    pub(super) fn warnings(&mut self, state: &StateSnapshot<'_>, events: &mut EventAggregator) {
        let now = state.view.review.warnings(&state.policy.opt_outs);
        let is_new = |warning: &OptOutWarning| !self.warnings.contains(warning);
        for warning in now.iter().filter(|warning| is_new(warning)) {
            tracing::warn!(why = %warning.text, "opt-out has no effect");
            // An event replaces a pending one about the same object, so each has all its warnings.
            let about = regarding(warning);
            let same = now.iter().filter(|other| regarding(other) == about);
            let texts: Vec<&str> = same.map(|other| other.text.as_str()).collect();
            let text = format!("Opt-out without effect: {}", texts.join("; "));
            events.say(about, EventReason::OptOutIneffective, true, text);
        }
        self.warnings = now.into_iter().collect();
    }
}

fn regarding(warning: &OptOutWarning) -> Regarding {
    match warning.object.clone() {
        Some((ResourceKind::Pool, name)) => Regarding::Pool(name),
        Some((ResourceKind::Node, name)) => Regarding::Node(name),
        Some((ResourceKind::Namespace, name)) => Regarding::Namespace(name),
        Some((ResourceKind::Pod, name)) => {
            let (namespace, name) = name.split_once('/').unwrap_or_default();
            Regarding::Pod(namespace.into(), name.into())
        }
        _ => Regarding::Own,
    }
}
