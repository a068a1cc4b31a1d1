//! Confirms the address conflicts that the cache shows, beside the passes.
//!
//! The rules and the confirmation are those of the audit, and the result joins the findings of the
//! last audit. No release depends on it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use chrono::TimeDelta;
use ipam::audit::AnyFinding;
use ipam::{ErrorClass, StoreError};
use ipam_accounting::Time;
use ipam_client::KubeStore;
use ipam_inspect::adoption::{FindingReview, MAX_READ_BY_NAME, SETTLED};
use ipam_inspect::confirm::Suspects;
use tokio::time::timeout;

use crate::execute::report::Failure;
use crate::observe::Observer;
use crate::operator::Operator;
use crate::operator::audits::confirm_findings;
use crate::operator::context::RunContext;
use crate::state::conflicts::{ConflictsByAddress, address_of};
use crate::state::sources::UpdateSource;
use crate::state::strangers::is_allocated;
use crate::threads::{self, OwnThread, ThreadError};

/// Shortest time between two reviews. Each starts at most one batch, which limits the requests.
const REVIEW_INTERVAL: TimeDelta = TimeDelta::seconds(2);

/// Deadline for reading the objects of a batch.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of addresses in a batch. Each may need two blocks and two nodes.
const MAX_ADDRESSES: usize = MAX_READ_BY_NAME / 2;

/// Why the objects of a batch were not read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("no answer within {} s", READ_TIMEOUT.as_secs())]
    Timeout,
    #[error(transparent)]
    Thread(#[from] ThreadError),
}

/// The findings that the read of a batch has confirmed.
type ReadResult = Result<Vec<AnyFinding>, ReadError>;

/// The read that runs, and when the next may start.
#[derive(Debug, Default)]
pub(super) struct ConflictWork {
    pub(super) thread: Option<OwnThread<ReadResult>>,
    /// The findings whose objects the thread reads.
    batch: ConflictsByAddress,
    next_review: Option<Time>,
}

/// Returns the first of the `due` conflicts, as many as can be confirmed without a list of pods.
fn first_batch(due: Vec<IpAddr>, mut shown: ConflictsByAddress) -> ConflictsByAddress {
    let mut batch = ConflictsByAddress::new();
    let mut pods = 0;
    for ip in due.into_iter().take(MAX_ADDRESSES) {
        let findings = shown.remove(&ip).unwrap_or_default();
        pods += findings.iter().map(|f| f.pods.len()).max().unwrap_or(0);
        if pods > MAX_READ_BY_NAME && !batch.is_empty() {
            break;
        }
        batch.insert(ip, findings);
    }
    batch
}

impl Operator {
    /// Ends the conflicts whose cause has ended, and returns the next batch to confirm.
    pub fn due_conflicts(&mut self, now: Time) -> ConflictsByAddress {
        if !self.view.is_trusted() {
            return ConflictsByAddress::new();
        }
        let view = &mut self.view;
        let settled = view.conflicts.review(&view.cache, &mut view.strangers, now);
        let shown = self.end_conflicts(settled, now);
        let due = self.view.conflicts.due(&shown, &self.view.strangers, now);
        first_batch(due, shown)
    }

    /// Ends the conflicts that the cache no longer shows, unless their stranger is still there. Returns
    /// what the cache shows about the addresses of the remaining conflicts, and about `others`.
    pub(super) fn end_conflicts(&mut self, others: Vec<IpAddr>, now: Time) -> ConflictsByAddress {
        let known = self.index_repair.findings().filter_map(address_of);
        let ips: BTreeSet<IpAddr> = known.chain(others).collect();
        let shown = self.view.conflicts_at(&ips);
        for ip in ips {
            // The rules accept its users, for example because another IPAM serves them.
            if !shown.contains_key(&ip) && is_allocated(&self.view.cache, ip) {
                self.view.strangers.dismiss(ip);
            }
        }
        let remaining = self.index_repair.conflicts(|ip| shown.contains_key(&ip));
        self.set_conflicts(remaining, now);
        shown
    }

    /// Replaces the conflicts by these and those of the confirmed strangers. Returns the new ones.
    fn set_conflicts(&mut self, mut conflicts: Vec<AnyFinding>, now: Time) -> Vec<AnyFinding> {
        self.view
            .strangers
            .keep_conflicts(&mut conflicts, &self.view.cache);
        self.index_repair.replace_conflicts(conflicts, now)
    }

    /// Records and reports that a read of the objects of `batch` has confirmed these findings.
    pub fn observe_conflicts(
        &mut self,
        batch: ConflictsByAddress,
        confirmed: Vec<AnyFinding>,
        now: Time,
        observer: &mut Observer,
    ) {
        let view = &mut self.view;
        for (ip, shown) in view.conflicts_at(&batch.keys().copied().collect()) {
            // Otherwise, the read may have dropped a finding only because the second user has left.
            if batch.get(&ip) == Some(&shown) && is_allocated(&view.cache, ip) {
                view.strangers.refute(ip);
            }
        }
        view.strangers
            .confirm_findings(&confirmed, &view.cache, now);
        let mut conflicts = self.index_repair.conflicts(|ip| !batch.contains_key(&ip));
        conflicts.extend(confirmed);
        let new = self.set_conflicts(conflicts, now);
        self.view.conflicts.record_read(batch, now);
        observer.observe_conflicts(&new);
    }

    /// Starts the read of a batch if one is due.
    pub(super) fn watch_conflicts(&mut self, source: &impl UpdateSource, context: &mut RunContext) {
        let now = context.clocks.both();
        let work = &mut self.conflicts;
        if work.next_review.is_some_and(|next| now.steady < next) {
            return;
        }
        work.next_review = Some(now.steady + REVIEW_INTERVAL);
        let batch = self.due_conflicts(now.steady);
        if batch.is_empty() || self.conflicts.thread.is_some() {
            return;
        }
        let findings = batch.values().flatten().cloned().collect();
        let Some(cluster) = source.cluster() else {
            // A dump cannot be read again.
            return self.observe_conflicts(batch, findings, now.steady, &mut context.observer);
        };
        let read = self.confirm_conflicts(findings, cluster, now.wall);
        let read = || async {
            timeout(READ_TIMEOUT, read)
                .await
                .unwrap_or(Err(ReadError::Timeout))
        };
        self.conflicts.batch = batch;
        match threads::spawn_on_runtime("conflicts", read) {
            Ok(thread) => self.conflicts.thread = Some(thread),
            Err(e) => self.conflicts_read(Err(e), context),
        }
    }

    /// Returns the read that confirms the findings of a batch.
    fn confirm_conflicts(
        &self,
        findings: Vec<AnyFinding>,
        cluster: KubeStore,
        now: Time,
    ) -> impl Future<Output = ReadResult> + use<> {
        // An address with more pods than can be read by name is alone in its batch. Some of its pods
        // prove the conflict, and the review, which would list all pods, is left out.
        let is_crowded = findings.iter().any(|f| f.pods.len() > MAX_READ_BY_NAME);
        let mut sample = findings.clone();
        for finding in &mut sample {
            finding.pods.truncate(MAX_READ_BY_NAME);
        }
        let view = &self.view;
        let review = if is_crowded {
            FindingReview::default()
        } else {
            FindingReview::new(&findings, &view.cache, view.missing, &view.scope())
        };
        let pools: Vec<_> = view.pools().cloned().collect();
        let suspects = Suspects::of_settled(sample, &view.cache, &pools, now);
        async move {
            // The candidates have settled, so one read is enough.
            let confirmed = confirm_findings(suspects, review, cluster, SETTLED).await?;
            if is_crowded && !confirmed.is_empty() {
                return Ok(findings);
            }
            Ok(confirmed)
        }
    }

    /// Handles the end of the thread.
    pub(super) fn conflicts_read(
        &mut self,
        read: Result<ReadResult, ThreadError>,
        context: &mut RunContext,
    ) {
        let now = context.clocks.both().steady;
        self.conflicts.thread = None;
        let batch = std::mem::take(&mut self.conflicts.batch);
        match read.unwrap_or_else(|e| Err(e.into())) {
            Ok(confirmed) => self.observe_conflicts(batch, confirmed, now, &mut context.observer),
            Err(e) => {
                let class = match &e {
                    ReadError::Store(e) => e.class(),
                    ReadError::Timeout | ReadError::Thread(_) => ErrorClass::Unavailable,
                };
                let failure = Failure::unconfirmed("address conflicts", class, &e);
                context.observer.observe_failures(&[failure]);
                self.view.conflicts.record_failure(&batch, now);
            }
        }
    }
}

#[cfg(test)]
mod tests;
