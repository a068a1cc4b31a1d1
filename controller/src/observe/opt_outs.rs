//! Reports opt-outs that may protect less or more than their authors intended, each once.

use std::collections::BTreeSet;

use ipam_objects::update::ResourceKind;

use crate::observe::events::{EventAggregator, EventReason, Regarding};
use crate::observe::snapshot::StateSnapshot;
use crate::state::opt_outs::{ActiveOptOuts, KeepingEntry, OptOutEffects, OptOutWarning};

/// Problems of opt-outs that were already reported.
#[derive(Debug, Default)]
pub(super) struct OptOutReporter {
    suspension: Option<String>,
    warnings: BTreeSet<OptOutWarning>,
    keeping: Vec<KeepingEntry>,
}

impl OptOutReporter {
    /// Reports why the configuration file suspends all writes, if the reason is new.
    pub(super) fn report_suspension(&mut self, why: Option<String>, events: &mut EventAggregator) {
        if why != self.suspension
            && let Some(why) = &why
        {
            tracing::error!(%why, "opt-outs may be incomplete, suspending releases and repairs");
            let text = format!("Nothing is released until the configuration is corrected: {why}");
            events.say(Regarding::Own, EventReason::ConfigUnsafe, true, text);
        }
        self.suspension = why;
    }

    /// Reports what opt-outs that match no object do, if that is new. All kinds must be synced.
    pub(super) fn report_effects(
        &mut self,
        state: &StateSnapshot<'_>,
        events: &mut EventAggregator,
    ) {
        let view = state.view;
        let opt_outs = ActiveOptOuts::new(&view.cache, &view.annotated, &state.policy.opt_outs);
        let effects = OptOutEffects::judge(&view.review, &opt_outs);
        self.report_ineffective(effects.ineffective, events);
        self.report_keeping(effects.keeping, events);
    }

    fn report_keeping(&mut self, now: Vec<KeepingEntry>, events: &mut EventAggregator) {
        // The text is not compared, because it changes with every allocation.
        let is_new = |entry: &&KeepingEntry| {
            let mut known = self.keeping.iter();
            !known.any(|known| known.entry == entry.entry && known.is_certain == entry.is_certain)
        };
        let new: Vec<&KeepingEntry> = now.iter().filter(is_new).collect();
        for entry in &new {
            if entry.is_certain {
                tracing::info!(why = %entry.text, "opt-out applies without its object");
            } else {
                tracing::warn!(why = %entry.text, "opt-out may keep more than intended");
            }
        }
        if !new.is_empty() {
            let texts: Vec<&str> = now.iter().map(|entry| entry.text.as_str()).collect();
            let text = format!("Opt-out without its object: {}", texts.join("; "));
            let is_warning = now.iter().any(|entry| !entry.is_certain);
            events.say(
                Regarding::Own,
                EventReason::OptOutWithoutObject,
                is_warning,
                text,
            );
        }
        self.keeping = now;
    }

    fn report_ineffective(&mut self, now: Vec<OptOutWarning>, events: &mut EventAggregator) {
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
