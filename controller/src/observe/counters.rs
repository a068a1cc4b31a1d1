//! Counters and histograms of this process.

use std::collections::BTreeMap;

use ipam::ErrorClass;
use ipam::audit::FindingKind;
use ipam_accounting::Time;
use ipam_client::traffic::{BUCKETS, Durations};
use ipam_metrics::Samples;
use ipam_metrics::further as series;

use crate::execute::event::ActionKind;
use crate::execute::guard::Refusal;
use crate::execute::report::PassReport;
use crate::state::ledger::Totals;

/// Result of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PassResult {
    /// No action has failed.
    Ok,
    /// A gate was closed.
    NotReady,
    /// At least one action has failed.
    Failed,
}

impl PassResult {
    /// All results.
    pub const ALL: [Self; 3] = [Self::Ok, Self::NotReady, Self::Failed];

    /// Returns the value of the metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::NotReady => "not-ready",
            Self::Failed => "failed",
        }
    }
}

/// Counters and histograms that this process accumulates between scrapes.
#[derive(Debug, Default)]
pub struct ProcessMetrics {
    passes: BTreeMap<PassResult, u64>,
    refusals: BTreeMap<Refusal, u64>,
    failures: BTreeMap<(ActionKind, ErrorClass), u64>,
    /// Number of repaired index objects, by kind of finding.
    pub repairs: BTreeMap<FindingKind, u64>,
    /// Number of adopted addresses.
    pub adopted: u64,
    /// Duration of passes, by phase.
    pub durations: BTreeMap<&'static str, Durations>,
    /// Time at which the last pass without failures ended, by the wall clock.
    pub last_ok: Option<Time>,
}

impl ProcessMetrics {
    /// Records the results of a pass.
    pub fn pass(&mut self, done: &PassReport, wall: Time) {
        let result = if done.not_ready.is_some() {
            PassResult::NotReady
        } else if done.failures.is_empty() {
            PassResult::Ok
        } else {
            PassResult::Failed
        };
        *self.passes.entry(result).or_default() += 1;
        if done.not_ready.is_none() {
            let (plan, execute) = done.took;
            self.record_duration("plan", plan);
            if let Some(seconds) = execute {
                self.record_duration("execute", seconds);
            }
        }
        if result == PassResult::Ok {
            self.last_ok = Some(wall);
        }
        for (refusal, _) in &done.refusals {
            *self.refusals.entry(*refusal).or_default() += 1;
        }
        for failure in &done.failures {
            self.failure(failure.action, failure.class);
        }
    }

    /// Counts a failure.
    pub fn failure(&mut self, action: ActionKind, class: ErrorClass) {
        *self.failures.entry((action, class)).or_default() += 1;
    }

    /// Records the duration of a phase of a pass.
    fn record_duration(&mut self, phase: &'static str, seconds: f64) {
        self.durations.entry(phase).or_default().add(seconds);
    }

    /// Returns the samples of all metrics.
    pub fn samples(&self, totals: &Totals, active: bool) -> Samples {
        let mut out = Samples::default();
        for result in PassResult::ALL {
            out.count(
                &series::PASSES,
                &[result.as_str()],
                self.passes.get(&result).copied().unwrap_or(0),
            );
        }
        for (phase, d) in &self.durations {
            out.histogram(
                &series::PASS_SECONDS,
                &[phase],
                &BUCKETS,
                &d.counts,
                d.count,
                d.sum,
            );
        }
        if active && let Some(at) = self.last_ok {
            out.set(&series::LAST_PASS, &[], at.timestamp() as f64);
        }
        self.count_actions(totals, &mut out);
        out
    }

    /// Adds the counters of refused, failed and completed actions.
    fn count_actions(&self, totals: &Totals, out: &mut Samples) {
        for refusal in Refusal::ALL {
            out.count(
                &series::REFUSALS,
                &[refusal.as_str()],
                self.refusals.get(&refusal).copied().unwrap_or(0),
            );
        }
        for action in ActionKind::ALL {
            for class in ErrorClass::ALL
                .into_iter()
                .filter(|class| *class != ErrorClass::Cancelled)
            {
                let n = self.failures.get(&(action, class)).copied().unwrap_or(0);
                out.count(&series::FAILURES, &[action.as_str(), class.as_str()], n);
            }
        }
        for ((pool, rule), n) in &totals.by_rule {
            out.count(&series::RECLAIMED, &[pool, rule], *n);
        }
        for (pool, n) in &totals.collected {
            out.count(&series::COLLECTED, &[pool], *n);
        }
        for (pool, n) in &totals.blocks_freed {
            out.count(&series::FREED, &[pool], *n);
        }
        out.count(&series::CLEANED, &[], totals.nodes_cleaned);
        out.count(&series::ADOPTED, &[], self.adopted);
        for kind in FindingKind::ALL {
            out.count(
                &series::REPAIRS,
                &[kind.name()],
                self.repairs.get(kind).copied().unwrap_or(0),
            );
        }
    }
}
