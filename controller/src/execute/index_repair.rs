//! Audits of blocks, handles and affinities: the findings of the last audit, and the repair of
//! those that may be repaired.
//!
//! Half-deleted affinities and empty blocks are removed even if findings are only reported, because
//! that finishes a release which has begun. No watch shows them, so no pass can do it.
//!
//! # Why audits are not incremental
//!
//! Handles are not watched. There may be a million, and only audits, undecodable blocks and large
//! releases need their list. So every audit lists all handles, as JSON. The alternatives
//! were measured on a real API server:
//!
//! * An audit that lists only metadata, and reads the handles that have changed, would still cost
//!   the server 62 % of the CPU time. Every replica would also have to keep all handles between
//!   audits, which is about 100 MB for a million by calculation.
//! * A watch cannot start at the revision of the last audit: the server replayed 80 changes, but
//!   not 240.
//!
//! Instead, a standby audits less often than the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use chrono::TimeDelta;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ipam::audit::{AnyFinding, AnyFindingKind, AuditSnapshot, Finding, FindingKind, SubjectRow};
use ipam::model::BlockKind;
use ipam::repair::Repaired;
use ipam::store::Table;
use ipam::{Block, BlockCidr, Clock, Datastore, Error, Ipam, Owner, StoreError};
use ipam_accounting::{Inventory, Time};
use ipam_inspect::empty_blocks::keeps_all_blocks;

use crate::clocks::Now;
use crate::config::IndexRepairMode;
use crate::execute::cancellation::Cancellation;
use crate::execute::guard::{ExecutionGuard, Refusal};
use crate::state::conflicts::address_of;
use crate::state::opt_outs::{ActiveOptOuts, OptOutKind};
use crate::state::policy::Policy;
use crate::state::sources::UpdateSource;
use crate::state::view::View;

/// Time in seconds after which repairs are interrupted for the next pass.
const REPAIR_SECONDS: f64 = 5.0;

/// The findings of the last audit, and their repair.
#[derive(Debug, Default)]
pub struct IndexRepair {
    /// Findings of the last audit and the current conflicts, each with the time since which it has
    /// been observed at an unchanged revision.
    findings: BTreeMap<AnyFinding, Time>,
    /// Half-deleted blocks that must stay. They are judged again after the next audit.
    kept: BTreeSet<AnyFinding>,
    /// Wall-clock time at which the last audit ended; `None` before the first one.
    pub at: Option<Time>,
    /// Whether the configuration has switched audits off.
    pub(crate) is_off: bool,
    /// Whether the last attempt to read the objects has failed.
    pub(crate) has_failed: bool,
    /// Monotonic time at which the next audit is due; `None` means at once.
    next: Option<Time>,
    /// Whether the next audit is a retry, which must not be early.
    is_retry: bool,
}

/// The result of a round of repairs.
#[derive(Debug, Default)]
pub struct Repairs {
    /// Findings that were repaired.
    pub done: Vec<Finding>,
    /// Number of findings whose objects had changed since the audit.
    pub stale: usize,
    /// Repairs that failed, each with its error.
    pub failed: Vec<(Finding, Error)>,
    /// Whether due repairs were left for the next pass. This is not a failure.
    pub unfinished: bool,
}

impl IndexRepair {
    /// Returns the findings of the last audit. The conflicts among them are kept current.
    pub fn findings(&self) -> impl Iterator<Item = &AnyFinding> {
        self.findings.keys()
    }

    /// Returns whether a finding is known.
    pub(crate) fn has(&self, finding: &AnyFinding) -> bool {
        self.findings.contains_key(finding)
    }

    /// Returns whether a finding is about a handle, and was confirmed before at the same revision.
    pub(crate) fn has_confirmed_handle(&self, finding: &AnyFinding) -> bool {
        let row = finding.subject.as_ref().map(|subject| &subject.row);
        matches!(row, Some(SubjectRow::Handle(..))) && self.has(finding)
    }

    /// Returns the conflicts at the addresses for which `is_wanted` is true.
    pub(crate) fn conflicts(&self, is_wanted: impl Fn(IpAddr) -> bool) -> Vec<AnyFinding> {
        self.findings()
            .filter(|finding| address_of(finding).is_some_and(&is_wanted))
            .cloned()
            .collect()
    }

    /// Replaces all conflicts by those among `found`. Returns the new ones.
    pub(crate) fn replace_conflicts(
        &mut self,
        mut found: Vec<AnyFinding>,
        now: Time,
    ) -> Vec<AnyFinding> {
        found.retain(|finding| address_of(finding).is_some());
        let new = found.iter().filter(|f| !self.has(f)).cloned().collect();
        self.findings
            .retain(|finding, _| address_of(finding).is_none());
        self.findings.extend(found.into_iter().map(|f| (f, now)));
        new
    }

    /// Returns whether an audit is due.
    pub fn due(&self, now: Time) -> bool {
        self.next.is_none_or(|next| next <= now)
    }

    /// Makes an audit due at once, except if something has failed and a retry is scheduled: a busy
    /// API server may also be why the leader changes often.
    pub fn expire(&mut self) {
        if !self.is_retry {
            self.next = None;
        }
    }

    /// Lets the first audit wait until `until`, unless a time is already set.
    pub(crate) fn delay_first(&mut self, until: Time) {
        self.next.get_or_insert(until);
    }

    /// Schedules a retry at `until`, because an audit or a repair has failed.
    pub fn postpone(&mut self, until: Time) {
        self.next = Some(until);
        self.is_retry = true;
    }

    /// Extends the wait of every finding by a time in which nothing could be observed.
    pub(crate) fn skip_unobserved(&mut self, gap: TimeDelta) {
        self.findings.values_mut().for_each(|since| *since += gap);
    }

    /// Reads the objects that an audit needs from a store, and the undecodable objects from the
    /// source that watches the store.
    pub fn read<S: Datastore>(
        store: S,
        source: &impl UpdateSource,
    ) -> BoxFuture<'static, Result<AuditSnapshot, StoreError>> {
        let bad = source.bad();
        let missing = source.missing();
        async move { AuditSnapshot::read(&store, bad, missing).await }.boxed()
    }

    /// Audits a snapshot and replaces the findings. Returns the kinds of findings that the previous
    /// audit did not report.
    pub fn observe(
        &mut self,
        snapshot: &AuditSnapshot,
        view: &View,
        now: Now,
    ) -> BTreeSet<AnyFindingKind> {
        self.replace(view.findings(snapshot, now.wall), now)
    }

    /// Replaces the findings, and returns the kinds that the previous audit did not report.
    pub(crate) fn replace(&mut self, found: Vec<AnyFinding>, now: Now) -> BTreeSet<AnyFindingKind> {
        let before: BTreeSet<AnyFindingKind> = self.findings.keys().map(|f| f.kind).collect();
        let known = std::mem::take(&mut self.findings);
        let since = |f: &AnyFinding| known.get(f).copied().unwrap_or(now.steady);
        self.findings = found
            .into_iter()
            .map(|f| (since(&f), f))
            .map(|(since, f)| (f, since))
            .collect();
        self.kept.clear();
        self.at = Some(now.wall);
        self.has_failed = false;
        self.findings
            .keys()
            .map(|f| f.kind)
            .filter(|kind| !before.contains(kind))
            .collect()
    }

    /// Schedules the next audit: after the interval, or earlier if a repairable finding reaches the
    /// end of its grace period.
    pub fn schedule(
        &mut self,
        interval: TimeDelta,
        repair: IndexRepairMode,
        policy: &Policy,
        now: Time,
    ) {
        let waits = self
            .findings
            .iter()
            .filter(|(f, _)| is_repaired(f, repair))
            .map(|(_, since)| *since + policy.limits.grace)
            .filter(|at| *at > now);
        self.next = waits.chain([now + interval]).min();
        self.is_retry = false;
    }

    /// Returns the findings to repair: those that were observed for a grace period at an unchanged
    /// revision and are not opted out.
    pub fn due_repairs(
        &self,
        view: &View,
        repair: IndexRepairMode,
        policy: &Policy,
        now: Time,
    ) -> Vec<Finding> {
        let grace = policy.limits.grace;
        if !policy.writes() || grace <= TimeDelta::zero() {
            return Vec::new();
        }
        let opt_outs = ActiveOptOuts::new(&view.cache, &view.annotated, &policy.opt_outs);
        let old = self
            .findings
            .iter()
            .filter(|(f, since)| is_repaired(f, repair) && now - **since >= grace)
            .filter(|(f, _)| !self.kept.contains(f));
        let old = old.filter_map(|(f, _)| f.to_basic());
        old.filter(|f| !opt_outs.keeps(f) && !is_release_held(f, &view.cache))
            .collect()
    }

    /// Repairs findings for a few seconds, and leaves the rest for the next pass. Findings that
    /// were repaired, or whose objects have changed, are removed. `must_keep` judges half-deleted
    /// blocks, whose content is not known before.
    pub async fn repair<S: Datastore, C: Clock>(
        &mut self,
        due: Vec<Finding>,
        must_keep: impl Fn(&Block) -> bool,
        ipam: &Ipam<S, C>,
        guard: &impl ExecutionGuard,
        now: Time,
    ) -> Repairs {
        let mut repairs = Repairs::default();
        let start = guard.seconds();
        for finding in due {
            guard.beat();
            if guard.halt().is_some() || guard.seconds() - start >= REPAIR_SECONDS {
                repairs.unfinished = true;
                break;
            }
            let deleted = finding.deleted_block().or(half_deleted_block(&finding));
            if deleted.is_some_and(|block| !guard.reported(block).is_empty()) {
                continue;
            }
            let key = AnyFinding::from(finding.clone());
            let stop = Cancellation::default();
            let ipam = stop.over(ipam);
            match stop
                .watch(
                    guard,
                    |why| why == Refusal::NotLeader,
                    repair_unless_kept(&ipam, &finding, &must_keep),
                )
                .await
            {
                Err(e) if stop.stopped(&e).is_some() => {}
                Ok(Repaired::Done) => {
                    self.findings.remove(&key);
                    repairs.done.push(finding);
                }
                Ok(Repaired::Stale) => {
                    self.findings.remove(&key);
                    repairs.stale += 1;
                }
                Ok(Repaired::NoRule) if half_deleted_block(&finding).is_some() => {
                    self.kept.insert(key);
                }
                // These findings wait for another grace period.
                Ok(Repaired::NoRule) => {
                    self.findings.insert(key, now);
                }
                Err(e) => {
                    self.findings.insert(key, now);
                    repairs.failed.push((finding, e));
                }
            }
        }
        repairs
    }
}

/// Returns whether findings like this one are repaired in a mode.
fn is_repaired(finding: &AnyFinding, mode: IndexRepairMode) -> bool {
    let Some(subject) = &finding.subject else {
        return false;
    };
    match mode {
        IndexRepairMode::Repair => true,
        IndexRepairMode::Report => {
            finding.kind.basic() == Some(FindingKind::HalfDeleted)
                && !matches!(subject.row, SubjectRow::Handle(..))
        }
        IndexRepairMode::Off => false,
    }
}

/// Returns the object of a finding about a half-deleted one.
fn half_deleted(finding: &Finding) -> Option<&SubjectRow> {
    let subject = finding.subject.as_ref()?;
    (finding.kind == FindingKind::HalfDeleted).then_some(&subject.row)
}

fn half_deleted_block(finding: &Finding) -> Option<BlockCidr> {
    match half_deleted(finding)? {
        SubjectRow::Block(cidr) => Some(*cidr),
        SubjectRow::Affinity(..) | SubjectRow::Handle(..) => None,
    }
}

/// Returns whether a half-deleted block or affinity stays for a reason that keeps empty blocks.
fn is_release_held(finding: &Finding, cache: &Inventory) -> bool {
    match half_deleted(finding) {
        Some(SubjectRow::Affinity(Owner::Host(node), _)) if keeps_all_blocks(cache, node) => true,
        Some(SubjectRow::Affinity(_, cidr) | SubjectRow::Block(cidr)) => {
            cache.holds.block(cidr.net())
        }
        Some(SubjectRow::Handle(..)) | None => false,
    }
}

/// Returns whether a half-deleted block stays because of its content or its node.
pub(crate) fn keeps_half_deleted(
    block: &Block,
    view: &View,
    mode: IndexRepairMode,
    policy: &Policy,
) -> bool {
    let opt_outs = ActiveOptOuts::new(&view.cache, &view.annotated, &policy.opt_outs);
    let is_kept_by_node = match block.owner() {
        Some(Owner::Host(node)) => {
            keeps_all_blocks(&view.cache, &node) || opt_outs.object(OptOutKind::Node, &node)
        }
        _ => false,
    };
    is_kept_by_node || (mode != IndexRepairMode::Repair && !block.is_empty())
}

/// Repairs a finding. The repair requires the revision of the finding, so it cannot delete another
/// state of a half-deleted block than the one that `must_keep` has judged.
async fn repair_unless_kept<S: Datastore, C: Clock>(
    ipam: &Ipam<S, C>,
    finding: &Finding,
    must_keep: impl Fn(&Block) -> bool,
) -> Result<Repaired, Error> {
    if let Some(cidr) = half_deleted_block(finding) {
        let row = Table::<BlockKind>::half_deleted_row(ipam.store(), &cidr).await?;
        if row.is_some_and(|row| must_keep(&row.value)) {
            return Ok(Repaired::NoRule);
        }
    }
    ipam.repair(finding).await
}

#[cfg(test)]
mod tests;
