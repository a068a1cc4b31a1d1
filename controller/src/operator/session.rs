//! Operates on a loaded dump, in real time or as a fast-forward simulation.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::audit::{AnyFinding, AuditSnapshot};
use ipam::model::BlockKind;
use ipam::{Clock, Kind as _, StoreError};
use ipam_accounting::{Time, VerdictKind, judge};
use ipam_diagnosis::Target;
use ipam_dump::{CompleteKind, Dump, DumpError, load};
use ipam_inspect::adoption::FindingReview;
use ipam_inspect::client::like_calico;
use ipam_inspect::named_pools::NamedPools;
use ipam_objects::networks::networks_in_files;
use ipam_objects::text::to_rfc3339;

use crate::clocks::{Now, SimClock};
use crate::config::OperatorConfig;
use crate::execute::event::ActionEvent;
use crate::execute::index_repair::IndexRepair;
use crate::execute::recheck::NoRecheck;
use crate::observe::diagnosis::Known;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::PassSummary;
use crate::operator::Operator;
use crate::operator::context::RunContext;
use crate::operator::timeline::{BreakerHold, Document, HeldLeak, Remaining, Summary};
use crate::state::sources::{MemFeed, is_row};
use crate::state::view::View;

/// Maximum simulated duration of a run.
const A_DAY: TimeDelta = TimeDelta::hours(24);
/// Maximum number of passes without progress of the clock; more indicate an endless loop.
const PASSES_AT_ONCE: u32 = 10_000;

/// A loaded dump with an operator that works on it.
pub struct Session {
    /// The dump.
    pub dump: Dump,
    /// The operator that works on the dump.
    pub operator: Operator,
    feed: MemFeed,
}

impl Session {
    /// Loads dumps.
    ///
    /// # Errors
    /// Fails if the input cannot be used at all.
    pub fn load(
        files: &[PathBuf],
        complete: &[CompleteKind],
        config: &OperatorConfig,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Self, DumpError> {
        let mut view = View::new();
        let dump = load(
            files,
            complete,
            &mut |update| {
                if !is_row(&update) {
                    view.apply(&update)
                }
            },
            progress,
        )?;
        view.cache.set_services(dump.services.clone());
        view.named_pools = NamedPools::of(&dump.requests);
        view.named_pools.namespace_labels = dump.namespaces.values().cloned().collect();
        let calico = view.capabilities().clone();
        networks_in_files(&dump.requests).inform(&calico, &mut view.hints);
        view.group = dump.group;
        view.missing = dump.missing;
        let feed = MemFeed::of(&dump);
        Ok(Self {
            dump,
            operator: Operator::new(view, config),
            feed,
        })
    }

    /// Returns whether the files have no object, and do not say that their cluster has none.
    pub fn is_empty(&self) -> bool {
        self.dump.counts.is_empty() && !self.dump.is_complete(BlockKind::NAME)
    }

    /// Corrects all later findings about addresses by what only their pods say, as `ipamctl` does.
    ///
    /// # Errors
    /// The files cannot be read again.
    pub fn review_findings(&mut self, now: Time) -> Result<(), StoreError> {
        let Self { operator, feed, .. } = self;
        operator
            .drain(feed)
            .expect("an in-memory store is never invalidated");
        let time = operator.policy().server_time(Now::both(now));
        operator.view.cache.set_time(time);
        let findings = self.findings(now);
        let view = &mut self.operator.view;
        let review = FindingReview::new(&findings, &view.cache, view.missing, &view.scope());
        view.reviewed_dump = block_on(review.read(&self.dump.store, &self.dump, &findings))?;
        Ok(())
    }

    /// Returns the current inconsistencies.
    pub fn findings(&self, now: Time) -> Vec<AnyFinding> {
        let snapshot = block_on(AuditSnapshot::read(
            &self.dump.store,
            self.dump.bad.clone(),
            self.dump.missing,
        ))
        .expect("an in-memory store can be read");
        self.operator.view.findings(&snapshot, now)
    }

    /// Returns the leaked addresses that are kept, sorted by address.
    pub fn held(&self) -> Vec<HeldLeak> {
        let cache = &self.operator.view.cache;
        let mut held: Vec<HeldLeak> = self
            .operator
            .ledger
            .leaks()
            .filter_map(|(cidr, ordinal, entry)| {
                let (_, block) = cache.block_of(cidr)?;
                let slot = block.slot(ordinal)?;
                Some(HeldLeak {
                    ip: block.ip(slot),
                    handle: slot.handle().map(|h| cache.handle_text(h).into()),
                    why: entry.held?.reason(),
                })
            })
            .collect();
        held.sort_by_key(|h| h.ip);
        held
    }

    /// Returns the number of addresses by verdict.
    pub fn verdicts(&self) -> BTreeMap<&'static str, u64> {
        let cache = &self.operator.view.cache;
        let mut counts = BTreeMap::new();
        for (_, block) in cache.blocks() {
            for slot in &block.slots {
                *counts
                    .entry(judge(&cache.allocation(block, slot), cache).kind().as_str())
                    .or_default() += 1;
            }
            if block.cooling > 0 {
                *counts.entry(VerdictKind::Cooling.as_str()).or_default() +=
                    u64::from(block.cooling);
            }
        }
        counts
    }

    /// Runs a simulation whose clock jumps to each next due action, until nothing is due.
    pub fn fast_forward(&mut self, start: Time) -> Document {
        let clock = Arc::new(SimClock::new(start));
        let ipam = like_calico(self.dump.store.clone(), clock.clone());
        let mut events = Vec::<ActionEvent>::new();
        let mut summary = Summary {
            simulated: true,
            start: to_rfc3339(start),
            ..Summary::default()
        };
        let mut passes = 0;
        loop {
            let now = clock.now();
            let done =
                block_on(
                    self.operator
                        .step(&ipam, &NoRecheck, &mut self.feed, Now::both(now)),
                )
                .expect("an in-memory store is never invalidated");
            let did = !done.events.is_empty();
            events.extend(done.events);
            summary
                .failures
                .extend(done.failures.into_iter().map(|f| f.text));
            summary.failures.extend(
                done.refusals
                    .into_iter()
                    .filter(|(r, _)| r.is_by_recheck())
                    .map(|(_, why)| why),
            );
            summary.not_ready = done.not_ready.map(|why| why.to_string());
            passes += 1;
            if did && passes < PASSES_AT_ONCE {
                continue;
            }
            match done.next_due {
                Some(due) if due > start + A_DAY => {
                    summary.stopped = true;
                    break;
                }
                Some(due) if due > now => clock.set(due),
                _ => break,
            }
            passes = 0;
        }
        self.document(events, summary, clock.now())
    }

    fn document(&self, events: Vec<ActionEvent>, mut summary: Summary, now: Time) -> Document {
        let findings = self.findings(now);
        events
            .iter()
            .for_each(|e| *summary.actions.entry(e.action.as_str()).or_default() += 1);
        summary.mode = self.operator.policy().mode;
        summary.end = to_rfc3339(now);
        summary.verdicts = self.verdicts();
        for finding in &findings {
            *summary.findings.entry(finding.kind.name()).or_default() += 1;
        }
        summary.blocks = self.operator.view.cache.blocks().count() as u64;
        let found = findings.iter().map(AnyFinding::fields).collect();

        let policy = self.operator.policy();
        let now = Now::both(now);
        let recent = VecDeque::new();
        let mut audit = IndexRepair::default();
        audit.replace(findings, now);
        let state = StateSnapshot {
            index_repair: &audit,
            ..self.operator.snapshot(&policy, now, &recent)
        };
        let known = Known::of(&state, &PassSummary::default());
        let mut problems = known.diagnosis().map_or(Vec::new(), |d| d.problems);
        problems.retain(|problem| problem.needs_person);
        summary.breaker = BreakerHold::of(&state, &known.facts());
        let remaining = Remaining::new(&state, &events);
        let mut held = [self.held(), remaining.braked.clone()].concat();
        held.sort_by_key(|leak| leak.ip);
        Document {
            events,
            held,
            findings: found,
            problems,
            summary,
            remaining,
            target: Target::default(),
        }
    }

    /// Runs in real time until a stop is requested.
    pub async fn real_time(&mut self, context: &mut RunContext) {
        let ipam = like_calico(self.dump.store.clone(), context.clocks);
        let Self { operator, feed, .. } = self;
        operator.passes(&ipam, &NoRecheck, feed, context).await;
    }
}
