//! Log lines, events, metrics and status of the record of audit mode.

use ipam_accounting::inventory::Reporter;
use ipam_metrics::Samples;
use ipam_metrics::further as series;
use serde_json::{Value, json};

use super::Observer;
use crate::observe::events::{self, EventReason, Regarding};
use crate::observe::status::seconds;
use crate::state::decisions::{Contradiction, DecisionCounts};

impl Observer {
    /// Logs each contradicted decision, and sends as many events as the event budget allows.
    pub(super) fn observe_contradictions(&mut self, contradictions: &[Contradiction]) {
        for contradiction in contradictions {
            tracing::warn!(
                ip = %contradiction.ip,
                handle = contradiction.handle.as_deref(),
                reporter = %contradiction.reporter,
                "audit decision contradicted"
            );
        }
        for Contradiction { ip, reporter, .. } in contradictions.iter().take(events::AT_ONCE) {
            let regarding = match reporter {
                Reporter::Pod(pod) => {
                    let (namespace, name) = pod.split_once('/').unwrap_or_default();
                    Regarding::Pod(namespace.into(), name.into())
                }
                Reporter::Node(node) => Regarding::Node(node.clone()),
            };
            let text = format!(
                "In enforce mode, the operator would have released {ip}, but {reporter} uses that \
                 address. Find the cause before you switch to enforce mode"
            );
            let reason = EventReason::AuditDecisionContradicted;
            self.events.say(regarding, reason, true, text);
        }
    }
}

/// Returns the counters of the record.
pub(super) fn samples(counts: DecisionCounts) -> Samples {
    let mut out = Samples::default();
    out.count(&series::AUDIT_DECISIONS, &[], counts.decided);
    out.count(&series::AUDIT_RELEASED, &[], counts.released_elsewhere);
    out.count(&series::AUDIT_CONTRADICTED, &[], counts.contradicted);
    out
}

/// Returns the record as JSON, or `null` if this process has never acted in audit mode.
pub(super) fn json(counts: DecisionCounts) -> Value {
    let Some(since) = counts.since else {
        return Value::Null;
    };
    json!({
        "since": seconds(since),
        "decisions": counts.decided,
        "releasedElsewhere": counts.released_elsewhere,
        "contradicted": counts.contradicted,
    })
}
