//! Log lines, metrics and events of audits and repairs.

use std::collections::BTreeSet;

use ipam::ErrorClass;
use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind};
use ipam::error::chain;
use ipam_metrics::Samples;
use ipam_metrics::further as series;

use super::Observer;
use crate::execute::event::ActionKind;
use crate::execute::index_repair::{IndexRepair, Repairs};
use crate::execute::report::Failure;
use crate::observe::events::{self, EventReason, Regarding};
use crate::observe::log;
use crate::observe::snapshot::StateSnapshot;
use crate::state::conflicts;

impl Observer {
    /// Reports a finished audit. Each kind of finding in `new` is logged with its number of
    /// findings and some examples.
    pub fn observe_audit(&mut self, index_repair: &IndexRepair, new: &BTreeSet<AnyFindingKind>) {
        // The next pass publishes all findings, and not only the conflicts.
        self.counted = None;
        for kind in new.iter().copied() {
            let found: Vec<&AnyFinding> =
                index_repair.findings().filter(|f| f.kind == kind).collect();
            match (kind, found.first()) {
                (AnyFindingKind::Basic(FindingKind::OtherIpam), Some(f)) => {
                    tracing::info!(detail = f.message, "found pods outside of Calico's IPAM");
                }
                (_, Some(f)) if !is_inconsistency(kind) => {
                    tracing::info!(kind = kind.name(), count = found.len(), example = %f.object,
                        detail = f.message, "audit found nodes worth a look");
                }
                _ => log::found(kind, &found),
            }
        }
        // A standby sends no events about the cluster. A replica that becomes the leader sends
        // events for all findings that exist at that time.
        if self.was_active == Some(true) {
            self.announce(index_repair, new);
        }
    }

    /// Reports conflicts that were confirmed between two audits.
    pub(crate) fn observe_conflicts(&mut self, new: &[AnyFinding]) {
        for kind in conflicts::KINDS.map(AnyFindingKind::Basic) {
            let found: Vec<&AnyFinding> = new.iter().filter(|f| f.kind == kind).collect();
            if found.is_empty() {
                continue;
            }
            log::found(kind, &found);
            if self.was_active == Some(true) {
                self.announce_conflicts(kind, &found);
            }
        }
    }

    /// Sends events about the findings of these kinds.
    pub(super) fn announce(
        &mut self,
        index_repair: &IndexRepair,
        kinds: &BTreeSet<AnyFindingKind>,
    ) {
        let mut counts = Vec::new();
        for kind in kinds.iter().copied().filter(|k| is_inconsistency(*k)) {
            let found: Vec<&AnyFinding> =
                index_repair.findings().filter(|f| f.kind == kind).collect();
            self.announce_conflicts(kind, &found);
            counts.push(format!("{} {}", found.len(), kind.name()));
        }
        if !counts.is_empty() {
            let text = format!(
                "The consistency check found problems: {}",
                counts.join(", ")
            );
            self.events
                .say(Regarding::Own, EventReason::InconsistencyFound, true, text);
        }
    }

    /// Sends events about pods that report an address which is not allocated to them. At most as
    /// many events are created as the event budget allows.
    fn announce_conflicts(&mut self, kind: AnyFindingKind, found: &[&AnyFinding]) {
        use AnyFindingKind::{Basic, ServiceAddressUsed};
        let reason = match kind {
            Basic(
                FindingKind::UsedByOther | FindingKind::UsedTwice | FindingKind::NodeAddressUsed,
            )
            | ServiceAddressUsed => EventReason::AddressConflict,
            Basic(FindingKind::UsedUnallocated | FindingKind::UsedUnreserved) => {
                EventReason::AddressNotAllocated
            }
            _ => return,
        };
        for f in found.iter().take(events::AT_ONCE) {
            for (namespace, name) in &f.pods {
                self.events.say(
                    Regarding::Pod(namespace.clone(), name.clone()),
                    reason,
                    true,
                    format!("{} {}", f.object, f.message),
                );
            }
        }
    }

    /// Reports the objects that were repaired, and those that could not be.
    pub fn observe_repairs(&mut self, repairs: &Repairs) {
        let failures = repairs.failed.iter().map(|(finding, e)| {
            let text = format!("{} {}: {}", finding.kind.name(), finding.object, chain(e));
            Failure {
                action: ActionKind::Repair,
                class: e.class(),
                text,
            }
        });
        let failures: Vec<Failure> = failures.collect();
        if !repairs.done.is_empty() {
            self.refused_writes.record_success(ActionKind::Repair);
        }
        self.observe_failures(&failures);
        for f in &repairs.done {
            tracing::info!(
                action = ActionKind::Repair.as_str(),
                kind = f.kind.name(),
                object = %f.object,
                detail = f.message,
                "repaired inconsistent object"
            );
            *self.counters.repairs.entry(f.kind).or_default() += 1;
            self.events.count(
                Regarding::Own,
                EventReason::IndexRepaired,
                ActionKind::Repair,
                f.kind.name(),
                f.object.to_string(),
            );
        }
    }

    /// Reports a failed audit.
    pub fn observe_failed_audit(&mut self, class: ErrorClass, error: &str) {
        tracing::warn!(error, "audit failed, retrying");
        self.counters.failure(ActionKind::Audit, class);
    }
}

/// Returns whether findings of a kind are worth a warning. The others describe a cluster that works.
fn is_inconsistency(kind: AnyFindingKind) -> bool {
    use AnyFindingKind::{Basic, NodeBorrows, NodeNotReady};
    !matches!(
        kind,
        Basic(FindingKind::OtherIpam) | NodeBorrows | NodeNotReady
    )
}

/// Returns the number of conflicts, by kind. A 0 is exported only once it has been checked.
pub(super) fn conflicts(state: &StateSnapshot<'_>) -> Samples {
    let mut out = Samples::default();
    let index_repair = state.index_repair;
    let watched = &state.view.conflicts;
    let is_checked = if index_repair.at.is_some() {
        !watched.read.is_failing()
    } else {
        // With audits, all kinds of findings appear together after the first one.
        index_repair.is_off && watched.is_checked()
    };
    for kind in conflicts::KINDS.map(AnyFindingKind::Basic) {
        let n = index_repair.findings().filter(|f| f.kind == kind).count();
        if n > 0 || is_checked {
            let labels = [kind.name(), &kind.severity().to_string()];
            out.count(&series::FINDINGS, &labels, n as u64);
        }
    }
    out
}

/// Returns the number of the other findings of the last audit, by kind. That it is uncertain who
/// assigns the addresses needs no audit.
pub(super) fn findings(state: &StateSnapshot<'_>) -> Samples {
    let mut out = Samples::default();
    let index_repair = state.index_repair;
    if let Some(at) = index_repair.at {
        out.set(&series::LAST_AUDIT, &[], at.timestamp() as f64);
    }
    let conflict_kinds = conflicts::KINDS.map(AnyFindingKind::Basic);
    for kind in AnyFindingKind::all().filter(|kind| !conflict_kinds.contains(kind)) {
        let n = if kind == AnyFindingKind::AssignerUnknown {
            usize::from(state.view.scope().assigner().is_none())
        } else {
            index_repair.findings().filter(|f| f.kind == kind).count()
        };
        if n > 0 || index_repair.at.is_some() {
            let labels = [kind.name(), &kind.severity().to_string()];
            out.count(&series::FINDINGS, &labels, n as u64);
        }
    }
    out
}
