//! Runs audits beside the passes, and repairs what they find.
//!
//! Every audit lists all handles, because an incremental audit would save little. A list of their
//! metadata alone costs the API server 62 % of the whole list, and every replica
//! would have to keep all handles between audits, about 100 MB for a million. A watch cannot start at
//! the last audit either, because the server replays only the latest changes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use chrono::TimeDelta;
use futures::{FutureExt as _, TryFutureExt as _};
use ipam::audit::{AnyFinding, AssignerHints, AuditSnapshot, Severity};
use ipam::error::chain;
use ipam::{Block, Clock, Datastore, ErrorClass, Ipam, StoreError};
use ipam_accounting::Time;
use ipam_client::KubeStore;
use ipam_client::networks::default_network;
use ipam_inspect::adoption::FindingReview;
use ipam_inspect::confirm::Suspects;
use ipam_inspect::named_pools::NamedPools;
use ipam_objects::networks::Networks;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::clocks::Now;
use crate::config::IndexRepairMode;
use crate::execute::guard::ExecutionGuard;
use crate::execute::index_repair::{IndexRepair, Repairs, keeps_half_deleted};
use crate::observe::Observer;
use crate::operator::Operator;
use crate::operator::context::RunContext;
use crate::operator::interrupts::Interrupts;
use crate::state::conflicts::address_of;
use crate::state::sources::UpdateSource;
use crate::threads::{self, ThreadError};

/// Delay before an audit that could not be read is retried.
const AUDIT_RETRY: TimeDelta = TimeDelta::minutes(5);

/// The same for the first read of the hints, which is cheap, and for which an adoption waits.
const HINTS_RETRY: TimeDelta = TimeDelta::seconds(30);

/// Longest delay before a retry. Together with [`AUDIT_TIMEOUT`] it is less than an hour, in which
/// the alert about failing audits must see a failure.
const LONGEST_AUDIT_RETRY: TimeDelta = TimeDelta::minutes(20);

/// A standby waits this many intervals between its audits, and at most [`LONGEST_STANDBY_INTERVAL`].
const STANDBY_INTERVALS: i32 = 6;
const LONGEST_STANDBY_INTERVAL: TimeDelta = TimeDelta::hours(24);

/// The first audit of a standby waits for this fraction of the interval: a minute by default.
/// Replicas start together, and their audits would otherwise always coincide.
const STANDBY_DELAY_DIVISOR: i32 = 60;

/// Deadline for reading the objects of an audit.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// What the thread of an audit has done.
#[derive(Debug)]
pub(super) enum AuditStep {
    /// Only what shows who assigns the addresses was read.
    Hints(AssignerHints),
    /// The rows were read from memory.
    Read(Box<AuditSnapshot>),
    /// The rows, the namespaces and `calico-config` of this cluster were read.
    ReadLive(Box<AuditSnapshot>, NamedPools, Networks, Box<KubeStore>),
    /// The objects of the findings were read again.
    Confirmed {
        /// The findings that this read has confirmed.
        new: Vec<AnyFinding>,
        /// The findings that an earlier audit has confirmed.
        known: Vec<AnyFinding>,
    },
}

/// Reads the objects of the findings again, and returns the findings that still hold. `age` is the
/// time for which they have been known.
pub(super) async fn confirm_findings(
    suspects: Suspects,
    review: FindingReview,
    cluster: KubeStore,
    age: Duration,
) -> Result<Vec<AnyFinding>, StoreError> {
    let confirmed = suspects.confirm(&cluster, age).await?;
    tracing::debug!(dropped = confirmed.changed, "confirmed the findings");
    let findings = confirmed.all_findings;
    let reviewed = review.read(&cluster, &cluster, &findings).await?;
    Ok(reviewed.correct(findings))
}

impl Operator {
    /// Handles the end of a reading.
    pub(super) fn audit_read(
        &mut self,
        read: Result<Result<Result<AuditStep, StoreError>, Elapsed>, ThreadError>,
        context: &mut RunContext,
    ) {
        let unavailable = |why| Err((ErrorClass::Unavailable, why));
        let read = match read {
            Ok(Ok(read)) => read.map_err(|e| (e.class(), chain(&e))),
            Ok(Err(_)) => {
                let minutes = AUDIT_TIMEOUT.as_secs() / 60;
                unavailable(format!("IPAM objects not read within {minutes} min"))
            }
            Err(e) => unavailable(chain(&e)),
        };
        self.audited(read, context);
    }

    pub(super) fn audited(
        &mut self,
        read: Result<AuditStep, (ErrorClass, String)>,
        context: &mut RunContext,
    ) {
        context.observer.status.step("auditing");
        let now = context.clocks.both();
        match read {
            Ok(AuditStep::Hints(hints)) => self.learn_hints(hints, now.steady),
            Ok(AuditStep::Read(snapshot)) => {
                self.observe_audit(&snapshot, now, &mut context.observer)
            }
            Ok(AuditStep::ReadLive(snapshot, named_pools, networks, cluster)) => {
                self.view.named_pools = named_pools;
                let calico = self.view.capabilities().clone();
                networks.inform(&calico, &mut self.view.hints);
                self.learn_handles(&snapshot);
                // Each watch lags by another time, so the cache shows no single moment either.
                // A lasting finding about a handle is not read again: with many of them, that would
                // take a second list of all handles. Its repair reads the handle anyway.
                let (known, found): (Vec<_>, Vec<_>) = self
                    .view
                    .findings(&snapshot, now.wall)
                    .into_iter()
                    .partition(|finding| self.index_repair.has_confirmed_handle(finding));
                let cache = &self.view.cache;
                let review =
                    FindingReview::new(&found, cache, snapshot.missing, &self.view.scope());
                let suspects = Suspects::of_any(found, cache, &snapshot.pools, now.wall);
                let confirm = confirm_findings(suspects, review, *cluster, Duration::ZERO);
                let step = confirm.map_ok(|new| AuditStep::Confirmed { new, known });
                self.start_audit_step(step, context);
            }
            Ok(AuditStep::Confirmed { new, mut known }) => {
                // Some may have been repaired during the read.
                known.retain(|finding| self.index_repair.has_confirmed_handle(finding));
                self.observe_findings([known, new].concat(), now, &mut context.observer);
            }
            Err((class, error)) => {
                context.observer.observe_failed_audit(class, &error);
                self.index_repair.has_failed = true;
                let delay = self.retry_delay(class);
                self.index_repair.postpone(now.steady + delay);
            }
        }
    }

    /// Returns the delay after a failed audit. It doubles while the API server is unavailable,
    /// because the audits themselves may be what overloads it.
    fn retry_delay(&mut self, class: ErrorClass) -> TimeDelta {
        if self.awaits_hints {
            return HINTS_RETRY;
        }
        if class != ErrorClass::Unavailable {
            return AUDIT_RETRY;
        }
        let delay = self.audit_backoff.map_or(AUDIT_RETRY, |last| last * 2);
        let delay = delay.min(LONGEST_AUDIT_RETRY);
        self.audit_backoff = Some(delay);
        delay
    }

    /// Returns the time from one audit to the next. A new leader audits at once, so a standby needs
    /// its findings only until then, and for its status page. It checks errors as often as a leader:
    /// they raise alerts, and their remedies restart pods.
    fn audit_interval(&self) -> TimeDelta {
        let interval = self.config.audit_interval;
        let mut findings = self.index_repair.findings();
        if self.active || findings.any(|f| f.kind.severity() == Severity::Error) {
            return interval;
        }
        (interval * STANDBY_INTERVALS).min(LONGEST_STANDBY_INTERVAL)
    }

    /// Replaces the findings by those of an audit, and schedules the next one.
    pub fn observe_audit(&mut self, snapshot: &AuditSnapshot, now: Now, observer: &mut Observer) {
        self.learn_handles(snapshot);
        self.observe_findings(self.view.findings(snapshot, now.wall), now, observer);
    }

    /// Keeps what the handles show about who assigns the addresses. No watch reports them.
    fn learn_handles(&mut self, snapshot: &AuditSnapshot) {
        self.view.hints = self.view.hints.with_handles_of(snapshot);
        self.follow_assigner();
    }

    fn observe_findings(&mut self, mut found: Vec<AnyFinding>, now: Now, observer: &mut Observer) {
        // A conflict that began while the audit ran must not vanish until its next read.
        if self.view.is_trusted() {
            self.end_conflicts(Vec::new(), now.steady);
        }
        let audited: BTreeSet<IpAddr> = found.iter().filter_map(address_of).collect();
        let view = &mut self.view;
        view.strangers
            .confirm_findings(&found, &view.cache, now.steady);
        found.extend(self.index_repair.conflicts(|ip| !audited.contains(&ip)));
        view.strangers.keep_conflicts(&mut found, &view.cache);
        let mut conflicts: Vec<AnyFinding> = found
            .iter()
            .filter(|f| address_of(f).is_some() && !self.index_repair.has(f))
            .cloned()
            .collect();
        let new = self.index_repair.replace(found, now);
        // The audit reports the kinds that are new.
        conflicts.retain(|finding| !new.contains(&finding.kind));
        observer.observe_conflicts(&conflicts);
        self.audit_backoff = None;
        self.index_repair.schedule(
            self.audit_interval(),
            self.config.index_repair,
            &self.policy(),
            now.steady,
        );
        observer.observe_audit(&self.index_repair, &new);
    }

    /// Runs a step on a thread of its own: reading all blocks, handles and affinities of a large
    /// cluster takes much processor time.
    fn start_audit_step(
        &mut self,
        step: impl Future<Output = Result<AuditStep, StoreError>> + Send + 'static,
        context: &mut RunContext,
    ) {
        match threads::spawn_on_runtime("audit", move || timeout(AUDIT_TIMEOUT, step)) {
            Ok(reading) => self.audit = Some(reading),
            Err(e) => self.audited(Err((ErrorClass::Unavailable, chain(&e))), context),
        }
    }

    /// Starts an audit if one is due, and makes the repairs that are due. A standby audits too,
    /// though less often, so that a change of leadership does not hide lasting findings.
    ///
    /// Returns whether due repairs were left for the next pass.
    pub(super) async fn audit_and_repair<S: Datastore, C: Clock>(
        &mut self,
        ipam: &Ipam<S, C>,
        source: &mut impl UpdateSource,
        context: &mut RunContext,
    ) -> bool {
        let now = context.clocks.both();
        let wanted = self.config.index_repair != IndexRepairMode::Off;
        if !self.active {
            let delay = self.config.audit_interval / STANDBY_DELAY_DIVISOR;
            self.index_repair.delay_first(now.steady + delay);
        }
        let is_due = self.audit.is_none() && self.index_repair.due(now.steady);
        if is_due
            && (self.awaits_hints || !wanted)
            && let Some(cluster) = source.cluster()
        {
            self.start_audit_step(self.read_hints(cluster), context);
        } else if is_due && wanted {
            let store = ipam.store().clone();
            let step = match source.cluster() {
                Some(cluster) => {
                    let bad = source.bad();
                    let missing = source.missing();
                    let calico = self.view.capabilities().clone();
                    async move {
                        let named_pools = NamedPools::read(&cluster, &calico).await?;
                        let networks = default_network(&cluster, &calico).await?;
                        let snapshot = AuditSnapshot::read_once(&store, bad, missing).await?;
                        Ok(AuditStep::ReadLive(
                            snapshot.into(),
                            named_pools,
                            networks,
                            cluster.into(),
                        ))
                    }
                    .boxed()
                }
                None => IndexRepair::read(store, &*source)
                    .map_ok(|snapshot| AuditStep::Read(snapshot.into()))
                    .boxed(),
            };
            self.start_audit_step(step, context);
        }
        let repairs = self
            .repair_findings(ipam, source, &context.guard(), now.steady)
            .await;
        context.observer.observe_repairs(&repairs);
        repairs.unfinished
    }

    /// Makes the repairs that are due.
    pub async fn repair_findings<S: Datastore, C: Clock>(
        &mut self,
        ipam: &Ipam<S, C>,
        source: &mut impl UpdateSource,
        guard: &impl ExecutionGuard,
        now: Time,
    ) -> Repairs {
        let mode = self.config.index_repair;
        let policy = self.policy();
        let due = self
            .index_repair
            .due_repairs(&self.view, mode, &policy, now);
        if due.is_empty() {
            return Repairs::default();
        }
        guard.step("repairing");
        let ipam = ipam.with_cooldown_collection(self.clocks_agree());
        let interrupts =
            Interrupts::new(guard, &self.view, source).with_every_state(self.tenancies.is_some());
        let must_keep = |block: &Block| keeps_half_deleted(block, &self.view, mode, &policy);
        let repairs = self
            .index_repair
            .repair(due, must_keep, &ipam, &interrupts, now)
            .await;
        interrupts
            .into_updates()
            .iter()
            .for_each(|update| self.apply(update));
        // Rows that failed to be repaired, or that changed in the meantime, are audited again soon.
        if repairs.stale > 0 {
            self.index_repair
                .postpone(now + policy.limits.grace.min(AUDIT_RETRY));
        } else if !repairs.failed.is_empty() {
            self.index_repair.postpone(now + AUDIT_RETRY);
        }
        repairs
    }
}

#[cfg(test)]
mod tests;
