//! The main loop: applies updates, runs passes and audits, and reports the results. [`cluster`] runs
//! it on a cluster, and [`session`] on a dump.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use chrono::TimeDelta;
use ipam::audit::Assigner;
use ipam::{Clock, Datastore, Ipam, StoreError};
use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;
use ipam_client::Invalidated;
use tokio::time::error::Elapsed;

use crate::clocks::{Now, agrees, pause};
use crate::config::{IndexRepairMode, OperatorConfig};
use crate::execute::event::ActionEvent;
use crate::execute::guard::{ExecutionGuard, NoopGuard};
use crate::execute::handles::{abandon, finish_handles};
use crate::execute::index_repair::IndexRepair;
use crate::execute::recheck::Recheck;
use crate::execute::report::PassReport;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::StateQuery;
use crate::operator::adoption::AdoptionWork;
use crate::operator::conflicts::ConflictWork;
use crate::operator::context::RunContext;
use crate::operator::interrupts::Interrupts;
use crate::operator::pass::Pass;
use crate::operator::tenancies::Tenancies;
use crate::state::ledger::Ledger;
use crate::state::policy::Policy;
use crate::state::sources::UpdateSource;
use crate::state::view::{Gate, View};
use crate::threads::{OwnThread, ThreadError};

pub mod adoption;
mod assigner;
mod audits;
pub mod cluster;
mod conflicts;
pub mod context;
mod decisions;
mod history;
mod interrupts;
pub mod pass;
pub mod session;
mod tenancies;
pub mod timeline;

/// Longest time between two heartbeats of the main loop.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(5);
/// Changes that arrive within this time are handled in one pass.
const DEBOUNCE: Duration = Duration::from_millis(250);
/// Pause before the watch queue is drained again. It avoids one wake-up per object, and is too
/// short for the queue to fill up.
const DRAIN_PAUSE: Duration = Duration::from_millis(5);
/// Interval at which an idle loop notes that no change is waiting, if it records tenancies. A sign
/// of life of the watch counts only after that.
const IDLE_LOOK: Duration = Duration::from_secs(1);
/// Maximum number of recent actions that are kept for display.
const MAX_RECENT: usize = 500;
/// Pause after a pass that was outdated before it wrote anything, so that frequent changes do not
/// keep the loop and the API server busy.
const OUTDATED_PAUSE: TimeDelta = TimeDelta::seconds(1);

/// An audit's objects, while they are read on a thread of their own.
type AuditReading = OwnThread<Result<Result<audits::AuditStep, StoreError>, Elapsed>>;

/// Why [`Operator::passes`] returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The cached state is invalid: all objects must be listed again.
    Invalidated(Invalidated),
    /// A shutdown was requested.
    Stopped,
}

/// The cached cluster state, the state kept between passes, and the configuration.
pub struct Operator {
    /// Cache of cluster objects.
    pub view: View,
    /// State kept between passes.
    pub ledger: Ledger,
    /// Findings of the last audit, and their repair.
    pub index_repair: IndexRepair,
    config: OperatorConfig,
    /// Whether this replica is the leader and acts.
    pub active: bool,
    /// The API server's clock minus the local clock; `None` if unknown.
    skew: Option<TimeDelta>,
    audit: Option<AuditReading>,
    /// Last delay after an audit that found the API server unavailable, until an audit succeeds.
    audit_backoff: Option<TimeDelta>,
    tenancies: Option<Tenancies>,
    adoption: AdoptionWork,
    conflicts: ConflictWork,
    /// Who assigned the addresses of pods when that was last decided; `None` if it was uncertain.
    assigner: Option<Assigner>,
    /// Whether `calico-config` has yet to be asked for.
    awaits_hints: bool,
}

impl Operator {
    /// Creates an operator without any state from earlier passes.
    pub fn new(view: View, config: &OperatorConfig) -> Self {
        let mut new = Self {
            view,
            ledger: Ledger::default(),
            index_repair: IndexRepair::default(),
            config: config.clone(),
            active: true,
            skew: None,
            audit: None,
            audit_backoff: None,
            tenancies: None,
            adoption: AdoptionWork::default(),
            conflicts: ConflictWork::default(),
            assigner: Some(Assigner::Calico),
            awaits_hints: false,
        };
        new.view.cluster_guid.clone_from(&config.cluster_guid);
        new.index_repair.is_off = config.index_repair == IndexRepairMode::Off;
        new.view.hints.stated = config.assigned_by;
        new
    }

    /// Applies a new configuration. Timers keep running. A change of the mode clears the record of
    /// previewed actions, so that audit mode reports them again.
    pub fn apply_config(&mut self, config: &OperatorConfig) {
        if self.config.mode != config.mode {
            self.ledger.forget_shown();
        }
        if self.index_repair.is_off {
            self.index_repair.expire();
        }
        self.index_repair.is_off = config.index_repair == IndexRepairMode::Off;
        self.config = config.clone();
        self.view.cluster_guid.clone_from(&config.cluster_guid);
        if self.view.hints.stated != config.assigned_by {
            self.view.hints.stated = config.assigned_by;
            self.follow_assigner();
            self.index_repair.expire();
        }
        self.view.cache.mark_all();
    }

    /// Sets whether this replica acts. Timers keep running. A new leader audits at once, because
    /// the previous one may have crashed in the middle of a release.
    pub fn set_active(&mut self, active: bool) {
        if active != self.active {
            self.active = active;
            if active {
                self.index_repair.expire();
                self.ledger.recalled = None;
            }
            self.ledger.brake.clear();
            self.view.cache.mark_all();
        }
    }

    /// Sets the difference between the API server's clock and the local clock. When this changes
    /// whether the clocks count as synchronised, all blocks are checked again: addresses whose
    /// cooldown is over may have become collectable.
    pub fn set_skew(&mut self, skew: Option<TimeDelta>) {
        let before = self.clocks_agree();
        self.skew = skew;
        if self.clocks_agree() != before {
            self.view.cache.mark_all();
        }
    }

    /// Returns whether the local clock is known to agree with the API server's. Always true for a
    /// dump, which has no other clock.
    fn clocks_agree(&self) -> bool {
        agrees(self.skew) || (self.skew.is_none() && !self.view.is_live())
    }

    /// Returns the current policy. The leak grace period is that of the operator's configuration,
    /// else that of the cluster's `KubeControllersConfiguration`, else the default.
    pub fn policy(&self) -> Policy {
        let from_cluster = self
            .view
            .settings()
            .map(|s| s.leak_grace.unwrap_or(TimeDelta::zero()));
        let grace = self
            .config
            .leak_grace
            .or(from_cluster)
            .unwrap_or(GracePeriods::default().grace);
        Policy {
            active: self.active,
            paused: self.config.paused,
            in_step: self.clocks_agree(),
            // Timestamps in a dump are compared with the local clock.
            server_ahead: self.skew.or((!self.view.is_live()).then(TimeDelta::zero)),
            mode: self.config.mode,
            limits: GracePeriods {
                grace,
                vm_floor: self.config.vm_floor,
            },
            brake: self.config.brake,
            allow: self.config.allow,
            departed: self.config.departed,
            rate: self.config.rate,
            opt_outs: self.config.opt_outs.clone(),
        }
    }

    /// Applies the pending updates and runs one pass that is not interrupted by a shutdown, a loss
    /// of leadership or a configuration change.
    ///
    /// # Errors
    /// The cached state is invalid: all objects must be listed again.
    pub async fn step<S: Datastore, C: Clock>(
        &mut self,
        ipam: &Ipam<S, C>,
        recheck: &impl Recheck,
        source: &mut impl UpdateSource,
        now: Now,
    ) -> Result<PassReport, Invalidated> {
        self.guarded_step(ipam, recheck, source, now, &NoopGuard)
            .await
    }

    /// Applies the pending updates and runs one pass that `guard` can interrupt.
    ///
    /// # Errors
    /// The cached state is invalid: all objects must be listed again.
    pub async fn guarded_step<S: Datastore, C: Clock>(
        &mut self,
        ipam: &Ipam<S, C>,
        recheck: &impl Recheck,
        source: &mut impl UpdateSource,
        now: Now,
        guard: &impl ExecutionGuard,
    ) -> Result<PassReport, Invalidated> {
        self.drain(source)?;
        self.ledger.interrupted |= self.view.take_relisted();
        if let Some(gap) = self.ledger.unobserved(now.steady)
            && self.view.gate().is_ok()
        {
            self.index_repair.skip_unobserved(gap);
        }
        let policy = self.policy();
        let interrupts =
            Interrupts::new(guard, &self.view, source).with_every_state(self.tenancies.is_some());
        let pass = Pass {
            view: &mut self.view,
            ledger: &mut self.ledger,
            ipam,
            recheck,
            guard: &interrupts,
        };
        let done = pass.run(&policy, now).await;
        for update in interrupts.into_updates() {
            self.apply(&update);
        }
        // An invalidated cache is reported by the next step: the results of this pass must be
        // published first.
        drop(self.drain(source));
        Ok(done)
    }

    fn drain(&mut self, source: &mut impl UpdateSource) -> Result<bool, Invalidated> {
        let before = self.watch_state();
        let any = source.drain(&mut |update| self.apply(&update))?;
        self.look(before, source);
        Ok(any)
    }

    /// Runs passes until the cached state becomes invalid or a shutdown is requested.
    pub async fn passes<S: Datastore, C: Clock>(
        &mut self,
        ipam: &Ipam<S, C>,
        recheck: &impl Recheck,
        source: &mut impl UpdateSource,
        context: &mut RunContext,
    ) -> Ended {
        let mut last_scan = context.clocks.both().steady;
        loop {
            context.observer.status.step("draining");
            if context.observer.status.stopping() {
                self.finish_last_handles(ipam, context).await;
                return Ended::Stopped;
            }
            let now = context.clocks.both();
            if context.reload(now.wall) {
                self.apply_config(&context.config);
            }
            self.set_active(context.leadership.active());
            self.set_skew(source.skew());
            self.end_forbidden_adoption();
            if now.steady >= last_scan + self.full_scan_interval() {
                self.view.cache.mark_all();
                self.view.unallocated.mark_all();
                self.view.conflicts.mark_all();
                last_scan = now.steady;
            }
            let done = match self
                .guarded_step(ipam, recheck, source, now, &context.guard())
                .await
            {
                Ok(done) => done,
                Err(cause) => return Ended::Invalidated(cause),
            };
            context.observer.status.step("publishing");
            self.watch_unallocated(source, context);
            self.watch_conflicts(source, context);
            self.report(context, source, &done, now);
            let unfinished =
                done.not_ready.is_none() && self.audit_and_repair(ipam, source, context).await;
            // After a pass that did something, or that left repairs unfinished, the next one
            // follows at once. State queries and finished audits are still handled in between.
            let due = if unfinished || !done.events.is_empty() {
                Some(now.steady)
            } else if done.is_outdated() {
                Some(context.clocks.both().steady + OUTDATED_PAUSE)
            } else {
                done.next_due
            };
            self.wait(source, context, due).await;
        }
    }

    /// Makes a last attempt for each unfinished handle, because no other process knows them.
    async fn finish_last_handles<S: Datastore, C: Clock>(
        &mut self,
        ipam: &Ipam<S, C>,
        context: &RunContext,
    ) {
        if self.policy().writes() && self.view.gate().is_ok() {
            let now = context.clocks.both().steady;
            let unfinished = Arc::make_mut(&mut self.ledger.unfinished);
            unfinished.make_due(now);
            finish_handles(unfinished, ipam, &context.guard(), now).await;
        }
        for handle in self.ledger.unfinished.ids() {
            abandon(handle, "the replica is shutting down");
        }
    }

    /// Waits until the next pass is due: because of a change, a timer, a change of leadership or a
    /// shutdown. Answers state queries in the meantime, one at a time, so that they do not delay
    /// anything else.
    async fn wait(
        &mut self,
        source: &mut impl UpdateSource,
        context: &mut RunContext,
        due: Option<Time>,
    ) {
        context.observer.status.step("waiting");
        let now = context.clocks.both().steady;
        let due = due.map_or(HEARTBEAT, |due| {
            (due - now).to_std().unwrap_or(Duration::ZERO)
        });
        let mut due = pin!(pause(due.min(HEARTBEAT)));
        loop {
            let audit = result_of(&mut self.audit);
            let adoption = result_of(&mut self.adoption.thread);
            let conflicts = result_of(&mut self.conflicts.thread);
            tokio::select! {
                () = source.ready() => return self.gather(source, context, due).await,
                () = &mut due => return,
                () = context.leadership.changed() => return,
                () = context.stop.notified() => return,
                Some(query) = context.questions.recv() => self.answer(context, query),
                () = pause(IDLE_LOOK), if self.tenancies.is_some() => {
                    self.look(self.watch_state(), source);
                }
                read = audit => {
                    self.audit = None;
                    return self.audit_read(read, context);
                }
                step = adoption => return self.adoption_step_done(step, source, context),
                read = conflicts => return self.conflicts_read(read, context),
            }
        }
    }

    /// Applies updates until `due` at the latest. Once all kinds are synced, this ends after the
    /// debounce interval, so that changes that arrive together are planned together. Before that
    /// nothing can be planned, and updates are applied without pause.
    async fn gather(
        &mut self,
        source: &mut impl UpdateSource,
        context: &mut RunContext,
        mut due: Pin<&mut impl Future<Output = ()>>,
    ) {
        context
            .observer
            .status
            .step(if self.view.at(Gate::Synced).is_ok() {
                "gathering"
            } else {
                "synchronising"
            });
        let mut together = pin!(pause(DEBOUNCE));
        // An invalidated cache is reported by the next step.
        while self.drain(source).is_ok() {
            let known = self.view.at(Gate::Synced).is_ok();
            tokio::select! {
                () = async {
                    source.ready().await;
                    pause(DRAIN_PAUSE).await;
                } => context.observer.status.beat(),
                () = &mut together, if known => return,
                () = &mut due => return,
                () = context.leadership.changed() => return,
                () = context.stop.notified() => return,
                Some(query) = context.questions.recv() => self.answer(context, query),
            }
        }
    }

    /// Answers a state query.
    fn answer(&self, context: &RunContext, query: StateQuery) {
        query(&self.snapshot(&self.policy(), context.clocks.both(), &context.recent));
    }

    /// Returns the state at this moment, for reports and queries.
    pub fn snapshot<'a>(
        &'a self,
        policy: &'a Policy,
        now: Now,
        recent: &'a VecDeque<ActionEvent>,
    ) -> StateSnapshot<'a> {
        let Self {
            view,
            ledger,
            index_repair,
            skew,
            config,
            ..
        } = self;
        StateSnapshot {
            view,
            ledger,
            policy,
            inherits_zero_grace: config.leak_grace.is_none()
                && policy.limits.grace <= TimeDelta::zero(),
            repairs_index: config.index_repair == IndexRepairMode::Repair,
            adopts: config.adopt,
            nearly_full: config.events.nearly_full,
            low_room: config.low_room,
            now,
            skew: *skew,
            index_repair,
            recent,
        }
    }

    /// Reports the results of a pass.
    pub fn report(
        &mut self,
        context: &mut RunContext,
        source: &impl UpdateSource,
        pass: &PassReport,
        now: Now,
    ) {
        if pass.not_ready.is_none() {
            self.ledger.prune_counters(&self.view);
        }
        let new = &pass.events[pass.events.len().saturating_sub(MAX_RECENT)..];
        new.iter()
            .for_each(|event| context.recent.push_front(event.clone()));
        context.recent.truncate(MAX_RECENT);
        let policy = self.policy();
        let state = self.snapshot(&policy, now, &context.recent);
        context
            .observer
            .observe(&state, pass, source, &context.config_file);
        self.ledger.published();
    }

    /// Returns the interval between full scans: as configured, else half the grace period, at most
    /// 15 minutes; 5 minutes if there is no grace period.
    fn full_scan_interval(&self) -> TimeDelta {
        let grace = self.policy().limits.grace;
        self.config.full_scan.unwrap_or_else(|| {
            if grace <= TimeDelta::zero() {
                TimeDelta::minutes(5)
            } else {
                (grace / 2).clamp(TimeDelta::seconds(1), TimeDelta::minutes(15))
            }
        })
    }
}

/// Waits for the result of a thread; forever if there is none.
async fn result_of<T>(thread: &mut Option<OwnThread<T>>) -> Result<T, ThreadError> {
    match thread {
        Some(thread) => thread.await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
pub(crate) mod tests;
