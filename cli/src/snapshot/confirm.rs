//! Audits of the loaded objects, and the second read that confirms what a cluster seems to show.
//!
//! If the second read disproves a leak, the loaded copy of the cluster is corrected: it gets the
//! current owner, or loses the allocation. So a command only chooses whether the second read takes
//! place.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::audit::{AnyFinding, AuditSnapshot, Finding, FindingKind};
use ipam::{Clock as _, StoreError, SystemClock};
use ipam_accounting::Time;
use ipam_accounting::plural::quantity;
use ipam_dump::with_owners_only_of;
use ipam_inspect::adoption::FindingReview;
use ipam_inspect::all_findings;
use ipam_inspect::confirm::Suspects;
use ipam_inspect::named_pools::NamedPools;

use super::Loaded;
use crate::output::note;
use crate::progress::Progress;

/// Prints a note about the leaks and findings that a second read did not confirm. `effect` is
/// its end.
pub(crate) fn note_changed(changed: usize, effect: &str) {
    if changed > 0 {
        note(format_args!(
            "note: omitted {} that could not be confirmed by reading the objects again. This is \
             normal while pods are starting and stopping{effect}",
            quantity(changed, "problem", "problems")
        ));
    }
}

/// Returns the findings that a repair or report can use.
pub(crate) fn basic_findings(all: &[AnyFinding]) -> Vec<Finding> {
    all.iter().filter_map(AnyFinding::to_basic).collect()
}

impl Loaded {
    /// Audits the objects. The findings of a cluster are confirmed by reading their objects again,
    /// so that changes during the first read are not reported.
    ///
    /// # Errors
    /// The objects cannot be read.
    pub fn findings(&self, now: Time) -> Result<Vec<Finding>, StoreError> {
        Ok(basic_findings(&self.confirmed_findings(now)?))
    }

    /// Does the same as [`Self::findings`] for findings of all kinds.
    pub(crate) fn confirmed_findings(&self, now: Time) -> Result<Vec<AnyFinding>, StoreError> {
        let findings = self.audit(now)?;
        let Some(cluster) = &self.cluster else {
            return self.reviewed(findings);
        };
        let _progress = Progress::new("confirming problems");
        let suspects = self.suspects(findings);
        let confirmed = cluster.wait(suspects.confirm(&cluster.store, self.dump.age()))?;
        note_changed(confirmed.changed, "");
        self.reviewed(confirmed.all_findings)
    }

    /// Corrects the findings about addresses by what only their pods say.
    fn reviewed(&self, findings: Vec<AnyFinding>) -> Result<Vec<AnyFinding>, StoreError> {
        let review = FindingReview::new(&findings, &self.cache, self.dump.missing, &self.scope());
        let rows = self.rows();
        let reviewed = match &self.cluster {
            Some(cluster) => cluster.wait(review.read(&rows, &cluster.store, &findings))?,
            None => block_on(review.read(&rows, &self.dump, &findings))?,
        };
        let findings = reviewed.correct(findings);
        self.reviewed.get_or_init(|| reviewed);
        Ok(findings)
    }

    /// Returns the findings of the objects as they were read.
    fn audit(&self, now: Time) -> Result<Vec<AnyFinding>, StoreError> {
        let _progress = Progress::new("checking the IPAM objects");
        let bad = self.dump.bad.clone();
        let missing = self.dump.missing;
        // An audit learns the owners of addresses from the cache.
        let rows = with_owners_only_of(self.rows(), BTreeSet::new());
        let snapshot = block_on(AuditSnapshot::read_once(&rows, bad, missing))?;
        let calico = self.capabilities();
        let config = self.known_config();
        let named = NamedPools::of(&self.dump.requests);
        let hints = self.hints();
        let mut findings = all_findings(&snapshot, &self.cache, &named, calico, hints, config, now);
        let is_unallocated = |f: &AnyFinding| f.kind.basic() == Some(FindingKind::UsedUnallocated);
        if findings.iter().any(is_unallocated) {
            let unallocated = findings.iter().filter(|f| is_unallocated(f));
            let ips = unallocated.filter_map(|f| f.object.name.parse().ok());
            let ended = self.of_ended_sandboxes(ips)?;
            let has_ended = |ip: IpAddr| ended.contains(&ip);
            findings.retain(|f| !(is_unallocated(f) && f.object.name.parse().is_ok_and(has_ended)));
        }
        self.audited.get_or_init(|| snapshot.into_capacity());
        Ok(findings)
    }

    /// Audits the objects as of `now`. One second read confirms both the leaks and the findings of
    /// a cluster. It takes its full time `for_report`, because calicoctl releases what a report
    /// lists without another check.
    pub(crate) fn audit_and_confirm(
        &mut self,
        now: Time,
        for_report: bool,
    ) -> Result<Vec<AnyFinding>, StoreError> {
        self.cache.set_time(Some(now));
        let findings = self.audit(now)?;
        let findings = self.confirm(findings, for_report)?;
        self.reviewed(findings)
    }

    /// Confirms the leaks of a cluster. The other leaks are no longer in the objects.
    pub(crate) fn confirm_leaks(&mut self) -> Result<(), StoreError> {
        self.confirm(Vec::new(), false).map(drop)
    }

    /// Confirms the leaks of a cluster together with these findings, and returns the confirmed
    /// findings. Waits as on a busy cluster if `is_patient`.
    fn confirm(
        &mut self,
        findings: Vec<AnyFinding>,
        is_patient: bool,
    ) -> Result<Vec<AnyFinding>, StoreError> {
        let Some(cluster) = &self.cluster else {
            return Ok(findings);
        };
        let progress = Progress::new("confirming problems");
        let suspects = self.suspects(findings).patient(is_patient);
        let age = self.dump.age();
        let objects = (&mut self.dump, &mut self.cache);
        let confirmed = cluster.wait(suspects.confirm_with_leaks(&cluster.store, objects, age))?;
        drop(progress);
        note_changed(confirmed.changed, "");
        Ok(confirmed.all_findings)
    }

    fn suspects(&self, findings: Vec<AnyFinding>) -> Suspects {
        Suspects::of_any(findings, &self.cache, &self.pools(), SystemClock.now())
    }
}
