//! Keeps configurations, permissions and scripts for version 251a9ad working.
//!
//! Most of this always applies. Where a name has another meaning today, the old meaning applies
//! only if the configuration key `compatibility` selects it.

mod lease;

use std::net::IpAddr;

use ipam_accounting::explain::Explanation;
use ipam_metrics::Samples;
use ipam_metrics::further::{self as series, SeriesDefinition};
use serde_json::Value;

pub(crate) use self::lease::{LeaseWriter, lease_grace, lease_grace_warning};
use crate::config::Values;
use crate::execute::event::ActionKind;
use crate::state::policy::Mode;

/// The version whose meaning of a name applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Compatibility {
    #[default]
    Current,
    Version251a9ad,
}

/// Labels whose values had other names in version 251a9ad.
const RENAMED_LABELS: [(&SeriesDefinition, &str); 8] = [
    (&series::LEAKS, "state"),
    (&series::RECLAIMED, "reason"),
    (&series::REFUSALS, "reason"),
    (&series::HELD_HANDLES, "reason"),
    (&series::DEPARTED, "state"),
    (&series::FAILURES, "class"),
    (&series::PASSES, "result"),
    (&series::RELISTS, "reason"),
];

/// Returns the name that version 251a9ad had for a value of a label. Newer values keep their name.
fn old_value<'a>(label: &str, value: &'a str) -> &'a str {
    match value {
        "invalid" | "not-found" | "conflict" if label == "class" => "refused",
        "gc-off" => "gc_off",
        "handle-held" => "handle_held",
        "in-use" => "in_use",
        "not-leader" => "not_leader",
        "not-ready" => "not_ready",
        "opted-out" => "opted_out",
        "pod-finished" | "pod-network-gone" => "pod_finished",
        "pod-gone" => "pod_gone",
        "pod-has-other-address" => "pod_other_address",
        "pod-on-other-node" => "pod_other_node",
        "pod-unscheduled" => "pod_unscheduled",
        "revision-back" => "revision_back",
        "tunnel-of-departed-node" => "node_gone",
        "unknown-outcome" => "unknown_outcome",
        "vm-gone" => "vm_gone",
        "with-node" => "with_node",
        _ => value,
    }
}

impl Compatibility {
    pub(crate) fn from_values(values: &Values) -> Self {
        match values.get("compatibility").0.as_str() {
            Some("251a9ad") => Self::Version251a9ad,
            _ => Self::Current,
        }
    }

    /// Gives samples the label values of the version.
    pub(crate) fn relabel(self, samples: &mut Samples) {
        if self == Self::Version251a9ad {
            for (series, label) in RENAMED_LABELS {
                samples.relabel(series, label, |value| old_value(label, value));
            }
        }
    }

    /// Gives the response of `/explain` the values of the version.
    pub(crate) fn explanation(
        self,
        cache: &ipam_accounting::Inventory,
        ip: IpAddr,
        mut out: Value,
    ) -> Value {
        if self == Self::Version251a9ad {
            ipam_inspect::restore_251a9ad(&Explanation::of(cache, ip), &mut out);
            if let Some(Value::String(state)) = out.get_mut("state") {
                *state = old_value("state", state).to_owned();
            }
        }
        out
    }
}

/// Returns the line of `/readyz` with which version 251a9ad named the role of a replica.
pub(crate) fn role_line(leader: bool) -> &'static str {
    if leader { "active\n" } else { "passive\n" }
}

/// Returns the message with which version 251a9ad logged an action.
pub(crate) fn legacy_message(action: ActionKind, mode: Mode) -> &'static str {
    match (action, mode) {
        (ActionKind::ReleaseAddress, Mode::Enforce) => "address released",
        (ActionKind::ReleaseAddress, Mode::Audit) => "address would be released",
        (ActionKind::CollectCold, Mode::Enforce) => "cooled addresses freed",
        (ActionKind::CollectCold, Mode::Audit) => "cooled addresses would be freed",
        (ActionKind::ReleaseBlock, Mode::Enforce) => "block given back",
        (ActionKind::ReleaseBlock, Mode::Audit) => "block would be given back",
        (_, Mode::Enforce) => "departed node cleaned up",
        (_, Mode::Audit) => "departed node would be cleaned up",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_were_one_are_added_up_and_other_labels_are_kept() {
        let mut samples = Samples::default();
        for (series, labels, n) in [
            (&series::RECLAIMED, &["in-use", "pod-finished"][..], 2_u64),
            (&series::RECLAIMED, &["in-use", "pod-network-gone"], 3),
            (&series::RECLAIMED, &["other", "pod-network-gone"], 7),
            (&series::RECLAIMED, &["other", "pod-recreated"], 1),
            (&series::FAILURES, &["release-address", "conflict"], 1),
            (&series::FAILURES, &["release-address", "invalid"], 2),
            (&series::FAILURES, &["release-address", "not-found"], 4),
            (&series::REFUSALS, &["conflict"], 9),
            (&series::RELISTS, &["pod", "revision-back"], 1),
        ] {
            samples.count(series, labels, n);
        }
        let before = samples.clone();
        Compatibility::Current.relabel(&mut samples);
        assert_eq!(samples, before);
        Compatibility::Version251a9ad.relabel(&mut samples);
        let text = samples.text();
        let lines: Vec<&str> = text.lines().filter(|l| !l.starts_with('#')).collect();
        assert_eq!(
            lines,
            [
                r#"ipam_gc_failures_total{action="release-address",class="refused"} 7"#,
                r#"ipam_gc_reclamations_total{ippool="in-use",reason="pod_finished"} 5"#,
                r#"ipam_gc_reclamations_total{ippool="other",reason="pod-recreated"} 1"#,
                r#"ipam_gc_reclamations_total{ippool="other",reason="pod_finished"} 7"#,
                r#"ipam_gc_refusals_total{reason="conflict"} 9"#,
                r#"ipam_operator_watch_relists_total{kind="pod",reason="revision_back"} 1"#,
            ]
        );
    }
}
