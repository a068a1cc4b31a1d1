//! Confirms addresses that are in use without an allocation, and adopts them, beside the passes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::{Datastore, StoreError, SystemClock};
use ipam_accounting::Time;
use ipam_inspect::adoption;
use ipam_inspect::adoption::{Case, Report, Survey, Users};
use ipam_inspect::client::like_calico;

use crate::execute::cancellation::Cancellation;
use crate::execute::report::Failure;
use crate::observe::Observer;
use crate::operator::Operator;
use crate::operator::context::RunContext;
use crate::state::sources::UpdateSource;
use crate::threads;
use crate::threads::{OwnThread, ThreadError};

/// Shortest time between two reviews of the suspects.
const REVIEW_INTERVAL: TimeDelta = TimeDelta::seconds(4);

/// Pause before the blocks of an adoption are looked at again.
const RETRY: TimeDelta = TimeDelta::minutes(1);

/// What the thread has done.
#[derive(Debug)]
pub(super) enum AdoptionStep {
    /// These addresses were read again, with this result.
    Read(Vec<IpAddr>, Result<Survey, StoreError>),
    /// Addresses were adopted.
    Adopted(Result<Report, ipam::Error>),
}

/// The second read or the adoption that runs, and when the next may start.
#[derive(Debug, Default)]
pub(super) struct AdoptionWork {
    pub(super) thread: Option<OwnThread<AdoptionStep>>,
    /// Whether the thread writes.
    is_writing: bool,
    /// Whether adoption was permitted after the last pass.
    was_permitted: bool,
    next_review: Option<Time>,
    /// When to look for blocks that an interrupted adoption has left without an affinity. Their
    /// addresses are allocated, so no suspect leads to them.
    finish_at: Option<Time>,
}

/// Addresses that the operator is to adopt.
#[derive(Debug)]
pub struct DueAdoption {
    /// All addresses without an allocation, because a lost block returns with all of its own.
    pub survey: Survey,
    /// Those that a second read has just confirmed.
    pub wanted: BTreeSet<IpAddr>,
}

fn addresses(cases: &[Case]) -> impl Iterator<Item = IpAddr> {
    cases.iter().map(|case| case.ip)
}

/// Returns whether a restored block may lack its affinity after a step. No report proves the
/// opposite: it does not name a block whose creation has an unknown outcome.
fn may_leave_blocks_unfinished(step: &Result<AdoptionStep, ThreadError>) -> bool {
    !matches!(step, Ok(AdoptionStep::Read(_, Ok(_))))
}

impl Operator {
    fn may_adopt(&self) -> bool {
        let is_informed = !self.awaits_hints || self.config.assigned_by.is_some();
        let is_decided = is_informed && self.assigner.is_some();
        self.config.adopt && is_decided && self.view.gate().is_ok() && self.policy().writes()
    }

    fn survey(&self, ips: impl Iterator<Item = IpAddr>) -> Survey {
        adoption::survey_of(&self.view.cache, self.view.missing, &self.view.scope(), ips)
    }

    /// Returns the addresses that are due for a second read, as the cache shows them.
    pub fn due_suspects(&mut self, now: Time) -> Option<Survey> {
        if !self.view.is_trusted() {
            return None;
        }
        let is_permitted = self.may_adopt();
        let was_permitted = std::mem::replace(&mut self.adoption.was_permitted, is_permitted);
        if is_permitted && !was_permitted {
            self.view.unallocated.expire();
            self.adoption.finish_at = Some(now);
        }
        let finishes = self.adoption.finish_at.take_if(|at| *at <= now).is_some();
        let due = self.view.review_unallocated(now);
        if due.is_empty() && !finishes {
            return None;
        }
        self.follow_assigner();
        let mut survey = self.survey(due.iter().copied());
        survey
            .cases
            .retain(|case| case.is_unprotected() || case.is_in_doubt());
        let kept: BTreeSet<IpAddr> = addresses(&survey.cases).collect();
        let harmless = due.into_iter().filter(|ip| !kept.contains(ip));
        self.dismiss(harmless);
        let is_due = !survey.cases.is_empty() || (finishes && survey.has_work());
        is_due.then_some(survey)
    }

    /// Records and reports that a second read of the addresses `read` has found `confirmed`.
    /// Returns what is to be adopted.
    pub fn observe_suspects(
        &mut self,
        read: &[IpAddr],
        confirmed: &Survey,
        observer: &mut Observer,
    ) -> Option<DueAdoption> {
        // The read may have been due only to a pod that it has refuted.
        let view = &self.view;
        let mut cases = confirmed.cases.clone();
        cases.retain(|case| {
            view.unallocated.is_adoptable(case.ip)
                || view
                    .strangers
                    .has_settled(case.ip, &case.pods(), &view.cache)
        });
        let new = self.view.unallocated.record(read, &cases);
        observer.observe_unallocated(&new);
        self.record_strangers(read, &cases);
        self.dismiss_foreign(read);
        if !self.may_adopt() {
            return None;
        }
        let mut settled = confirmed.clone();
        settled
            .cases
            .retain(|case| self.view.unallocated.is_adoptable(case.ip));
        settled.has_work().then(|| DueAdoption {
            survey: self.survey(self.view.unallocated.suspects()),
            wanted: addresses(&settled.cases).collect(),
        })
    }

    /// Records who really uses the addresses `read`. Some may have been allocated during the read.
    fn record_strangers(&mut self, read: &[IpAddr], cases: &[Case]) {
        let view = &mut self.view;
        for ip in read {
            // A read drops an address whose allocation has changed, whoever uses it.
            if view.unallocated.is_unchanged_since_read(*ip) {
                view.strangers.refute(*ip);
            }
        }
        for case in cases {
            if case.is_unprotected() {
                view.strangers.confirm(case.ip, &case.pods(), &view.cache);
            }
        }
    }

    /// Stops following addresses that need no allocation.
    fn dismiss(&mut self, ips: impl Iterator<Item = IpAddr>) {
        for ip in ips {
            self.view.unallocated.dismiss(ip);
            self.view.strangers.dismiss(ip);
        }
    }

    /// Stops following the addresses on foreign nodes that a read has not shown to be Calico's.
    fn dismiss_foreign(&mut self, read: &[IpAddr]) {
        let mut unconfirmed = BTreeSet::from_iter(read.iter().copied());
        for case in self.view.unallocated.confirmed() {
            unconfirmed.remove(&case.ip);
        }
        if unconfirmed.is_empty() {
            return;
        }
        let mut survey = self.survey(unconfirmed.into_iter());
        survey
            .cases
            .retain(|case| case.holder.is_none() && !case.is_unprotected());
        self.dismiss(addresses(&survey.cases));
    }

    /// Ends an adoption that is no longer permitted. The next one completes what it has begun.
    pub(super) fn end_forbidden_adoption(&mut self) {
        if self.adoption.is_writing && !self.may_adopt() {
            self.adoption = AdoptionWork::default();
        }
    }

    /// Starts a second read if one is due.
    pub(super) fn watch_unallocated(
        &mut self,
        source: &impl UpdateSource,
        context: &mut RunContext,
    ) {
        self.end_forbidden_adoption();
        let now = context.clocks.both().steady;
        let is_early = self.adoption.next_review.is_some_and(|next| now < next);
        if is_early || self.adoption.thread.is_some() || !self.view.is_trusted() {
            return;
        }
        self.adoption.next_review = Some(now + REVIEW_INTERVAL);
        let Some(mut survey) = self.due_suspects(now) else {
            return;
        };
        let read: Vec<IpAddr> = addresses(&survey.cases).collect();
        let Some(cluster) = source.cluster() else {
            // A dump cannot be read again, and has no pod that an adoption would protect.
            let reviewed = |case: Case| self.view.reviewed_dump.case_or(case.ip, || Some(case));
            survey.cases = survey.cases.into_iter().filter_map(reviewed).collect();
            self.observe_suspects(&read, &survey, &mut context.observer);
            return;
        };
        let confirm = async move {
            AdoptionStep::Read(read, adoption::confirm(&cluster, &cluster, survey).await)
        };
        self.start_adoption_step(confirm, context);
    }

    /// Handles the end of the thread.
    pub(super) fn adoption_step_done(
        &mut self,
        step: Result<AdoptionStep, ThreadError>,
        source: &impl UpdateSource,
        context: &mut RunContext,
    ) {
        self.adoption.thread = None;
        self.adoption.is_writing = false;
        let now = context.clocks.both().steady;
        if may_leave_blocks_unfinished(&step) {
            self.adoption.finish_at = Some(now + RETRY);
        }
        let observer = &mut context.observer;
        match step {
            Ok(AdoptionStep::Read(read, Ok(confirmed))) => {
                let due = self.observe_suspects(&read, &confirmed, observer);
                if let (Some(due), Some(cluster)) = (due, source.cluster()) {
                    self.start_adoption(due, cluster.clone(), cluster, context);
                }
            }
            Ok(AdoptionStep::Adopted(Ok(report))) => observer.observe_adoptions(&report),
            Ok(AdoptionStep::Read(read, Err(e))) => {
                self.view.unallocated.read.fail(read, now);
                let failure = Failure::unconfirmed("unallocated addresses", e.class(), &e);
                observer.observe_failures(&[failure]);
            }
            // An adoption fails as a whole only in the reads before its first write.
            Ok(AdoptionStep::Adopted(Err(e))) => {
                let failure = Failure::unconfirmed("the addresses to adopt", e.class(), &e);
                observer.observe_failures(&[failure]);
            }
            Err(e) => observer.observe_failed_adoption(&e),
        }
    }

    fn start_adoption(
        &mut self,
        due: DueAdoption,
        store: impl Datastore,
        users: impl Users + Send + 'static,
        context: &mut RunContext,
    ) {
        let ipam = like_calico(store, SystemClock).with_in_flight(self.config.max_in_flight);
        // The main loop may be busy when leadership ends, so the thread checks that itself.
        let leadership = context.observer.status.clone();
        let adopt = async move {
            let stop = Cancellation::default();
            let ipam = stop.over(&ipam);
            let is_wanted = |case: &Case| due.wanted.contains(&case.ip);
            let work = adoption::adopt(&ipam, &users, due.survey, &is_wanted);
            AdoptionStep::Adopted(stop.watch(&leadership, |_| true, work).await)
        };
        self.start_adoption_step(adopt, context);
        self.adoption.is_writing = self.adoption.thread.is_some();
    }

    fn start_adoption_step(
        &mut self,
        step: impl Future<Output = AdoptionStep> + Send + 'static,
        context: &mut RunContext,
    ) {
        match threads::spawn_on_runtime("adoption", move || step) {
            Ok(thread) => self.adoption.thread = Some(thread),
            Err(e) => context.observer.observe_failed_adoption(&e),
        }
    }
}

#[cfg(test)]
mod tests;
