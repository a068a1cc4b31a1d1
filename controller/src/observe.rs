//! Reports what the operator does, and what it knows: log lines, Kubernetes events, metrics,
//! conditions and the status page's data. Nothing here changes the state of the operator.

mod adoptions;
mod audits;
pub mod census;
pub(crate) mod changes;
pub mod cluster_names;
pub mod conditions;
pub mod counters;
pub(crate) mod current_findings;
mod decisions;
pub mod departed;
pub mod dependencies;
pub(crate) mod diagnosis;
pub mod events;
pub mod gauges;
pub(crate) mod leak_ages;
pub(crate) mod log;
mod opt_outs;
mod publish;
mod refused_writes;
pub mod room;
pub(crate) mod sender;
pub mod snapshot;
pub mod status;
pub mod tenancy_log;
mod transitions;
pub mod usage;
mod without_pool;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chrono::TimeDelta;
use ipam::Clock as _;
use ipam_accounting::Time;
use ipam_metrics::further as series;
use ipam_metrics::{AtScrape, MetricsPage, Samples};
use ipam_objects::update::ResourceKind;
use tokio::sync::mpsc;

use crate::clocks::RealClocks;
use crate::config::file::FollowedConfig;
use crate::config::{EventSettings, OperatorConfig};
use crate::execute::report::{Failure, PassReport};
use crate::observe::census::Census;
use crate::observe::conditions::{ConditionType, Conditions};
use crate::observe::counters::ProcessMetrics;
use crate::observe::dependencies::Dependencies;
use crate::observe::events::{EventAggregator, EventReason, PendingEvent, Regarding};
use crate::observe::opt_outs::OptOutReporter;
use crate::observe::refused_writes::RefusedWrites;
use crate::observe::room::{RoomReporter, Rooms};
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::{PassSummary, Status};
use crate::observe::tenancy_log::TenancyLog;
use crate::observe::transitions::TransitionTracker;
use crate::observe::usage::usage;
use crate::state::ledger::Totals;
use crate::state::sources::UpdateSource;

/// Interval at which the expensive gauges of the cluster are computed.
const GAUGE_INTERVAL: TimeDelta = TimeDelta::seconds(5);

/// Number of addresses for which a survey of all pods and allocations is put off by a second, so
/// that surveys take the same share of the time in every large cluster.
const SURVEYED_PER_SECOND: u64 = 40_000;

/// A period in which at least one gate is closed.
#[derive(Clone, Copy)]
struct ClosedGate {
    /// Start of the period, by the steady clock.
    since: Time,
    /// Whether an event was sent for it.
    is_reported: bool,
}

/// Reports the results of passes and audits.
pub struct Observer {
    clocks: RealClocks,
    /// Status served by the probes and the status page.
    pub status: Status,
    /// Metrics page.
    pub page: MetricsPage,
    /// Counters and histograms of this process.
    pub counters: ProcessMetrics,
    /// The writes that the API server currently refuses.
    pub(crate) refused_writes: RefusedWrites,
    events: EventAggregator,
    event_settings: EventSettings,
    queue: mpsc::Sender<PendingEvent>,
    /// Events for which the queue had no room.
    dropped: u64,
    /// Events that were accepted for sending and could not be sent.
    pub unsent: Arc<AtomicU64>,
    /// Takes the lines of tenancies; `None` if they are not logged.
    pub tenancy_log: Option<TenancyLog>,
    conditions: Conditions,
    simulated: bool,
    /// Gauges of the cluster from the last pass with open gates.
    cluster: Samples,
    totals: Totals,
    /// `None` while all gates are open.
    closed: Option<ClosedGate>,
    /// Kind of the last logged reason for a closed gate.
    closed_by: Option<std::mem::Discriminant<crate::state::view::NotReady>>,
    /// Whether all gates have been open before.
    was_ready: bool,
    transitions: TransitionTracker,
    opt_outs: OptOutReporter,
    room: RoomReporter,
    was_active: Option<bool>,
    /// When the expensive gauges of the cluster were last computed.
    counted: Option<Time>,
    census: Census,
    /// Gauges from the last survey.
    rooms: Samples,
    /// When the next survey is due, unless the gauges of the cluster were withdrawn.
    next_survey: Time,
}

impl Observer {
    /// Creates an observer for a run that has not begun. Kubernetes events are passed to `queue`; a
    /// simulation sends none.
    pub fn new(
        clocks: RealClocks,
        status: Status,
        config: &OperatorConfig,
        queue: mpsc::Sender<PendingEvent>,
        simulated: bool,
    ) -> Self {
        let page = MetricsPage::default();
        page.show_zeros(config.zeros);
        Self {
            clocks,
            status,
            page,
            counters: ProcessMetrics::default(),
            refused_writes: RefusedWrites::default(),
            events: EventAggregator::new(config.events.interval),
            event_settings: config.events,
            queue,
            dropped: 0,
            unsent: Arc::default(),
            tenancy_log: None,
            conditions: Conditions::default(),
            simulated,
            cluster: Samples::default(),
            totals: Totals::default(),
            closed: None,
            closed_by: None,
            was_ready: false,
            transitions: TransitionTracker::default(),
            opt_outs: OptOutReporter::default(),
            room: RoomReporter::default(),
            was_active: None,
            counted: None,
            census: Census::default(),
            rooms: Samples::default(),
            next_survey: Time::MIN_UTC,
        }
    }

    /// Adds remote dependencies to the status and the metrics, and hides the gauges of the cluster
    /// from the moment at which leadership is lost. Both are evaluated at every scrape and probe,
    /// so that they are correct even while the loop is busy or hangs.
    pub fn depend_on(&mut self, dependencies: Dependencies) {
        self.status.dependencies = dependencies.clone();
        let status = self.status.clone();
        let clocks = self.clocks;
        self.page.ask_at_scrape(move || {
            let passive = !status.is_leader();
            let mut samples = dependencies.samples(clocks.now());
            if passive {
                samples.count(&series::LEADER, &[], 0_u64);
            }
            AtScrape { passive, samples }
        });
    }

    /// Reports that the state of the cluster is unknown: the process is not ready, no kind is
    /// synced, and the gauges of the cluster are removed.
    pub fn lose_cluster(&mut self, why: &str) {
        self.page.withdraw();
        self.cluster = Samples::default();
        self.counted = None;
        let mut out = self.page.further().for_standby();
        let synced = ConditionType::Synced;
        // Alerts and dashboards need these series even if no pass has published them yet.
        out.set(&series::BUILD, &publish::build_labels(), 1.0);
        for kind in ResourceKind::ALL {
            out.count(&series::SYNCED, &[kind.as_str()], 0_u64);
        }
        out.count(&series::LEADER, &[], self.status.is_leader());
        out.count(&series::CONDITION, &[synced.as_str()], 0_u64);
        self.page.publish_further(out);
        self.conditions.set(synced, false, why, self.clocks.now());
        self.status.unready(why);
        if let Some(report) = self.status.report() {
            self.status.set(PassSummary {
                conditions: self.conditions.clone(),
                ..(*report).clone()
            });
        }
    }

    /// Reports an invalid configuration file.
    pub fn config_rejected(&mut self, why: &str) {
        tracing::error!(%why, "invalid configuration file, keeping the previous values");
        let text = format!("Invalid configuration file, keeping the previous values: {why}");
        self.events
            .say(Regarding::Own, EventReason::ConfigRejected, true, text);
    }

    /// Reports a new configuration, with the keys that changed and those whose change needs a
    /// restart.
    pub fn config_changed(
        &mut self,
        old: &OperatorConfig,
        new: &OperatorConfig,
        changed: &[&str],
        restart: &[&str],
    ) {
        let mut say = |reason, warning, text| {
            self.events.say(Regarding::Own, reason, warning, text);
        };
        if !restart.is_empty() {
            tracing::warn!(keys = ?restart, "configuration changes need a restart");
            let text = format!(
                "Changes that take effect after a restart: {}",
                restart.join(", ")
            );
            say(EventReason::ConfigNeedsRestart, true, text);
        }
        if !changed.is_empty() {
            let text = format!(
                "Reloaded the configuration, changed keys: {}",
                changed.join(", ")
            );
            say(EventReason::ConfigReloaded, false, text);
        }
        if new.mode != old.mode {
            let text = format!("The mode has changed to {}", new.mode.as_str());
            say(EventReason::ModeChanged, false, text);
        }
        if new.paused && !old.paused {
            let text = "Releases and repairs are suspended".into();
            say(EventReason::ReleasesPaused, false, text);
        } else if old.paused && !new.paused {
            let text = "Releases and repairs continue".into();
            say(EventReason::ReleasesUnpaused, false, text);
        }
        self.page.show_zeros(new.zeros);
        self.events.set_interval(new.events.interval);
        self.event_settings = new.events;
        // The new configuration may no longer need the permission that was missing. If it does, the
        // next refused request reports that again.
        self.refused_writes = RefusedWrites::default();
    }

    /// Publishes the results of a pass as log lines, events, metrics and status.
    pub fn observe(
        &mut self,
        state: &StateSnapshot<'_>,
        pass: &PassReport,
        source: &impl UpdateSource,
        config_file: &FollowedConfig,
    ) {
        let policy = state.policy;
        let now = state.now;
        for event in &pass.events {
            log::action(event, self.simulated);
        }
        log::failures(&pass.failures);
        log::refusals(&pass.refusals);
        self.counters.pass(pass, now.wall);
        self.refused_writes.record_pass(pass, now.steady);
        let became_active = policy.active && self.was_active != Some(true);
        self.set_active(policy.active);
        if became_active {
            let kinds = state.index_repair.findings().map(|f| f.kind).collect();
            self.announce(state.index_repair, &kinds);
            self.announce_unallocated(state.view.unallocated.confirmed());
        }
        self.observe_contradictions(&pass.contradictions);
        self.set_conditions(state, pass, config_file, became_active);
        self.opt_outs
            .report_suspension(config_file.suspension(), &mut self.events);
        self.events.add_pass(pass, policy.mode);
        if !policy.active || pass.not_ready.is_some() {
            self.census = Census::default();
        }
        if !policy.active {
            self.page.withdraw();
            // A replica that leads again must not export what it counted the last time.
            self.cluster = Samples::default();
            self.counted = None;
        } else if pass.not_ready.is_none() {
            self.census.update(&state.gauges());
            self.page
                .publish(usage(state.view, state.ledger, &self.census));
            // These gauges are expensive, and scrapes are rarer than passes.
            if self
                .counted
                .is_none_or(|at| now.steady - at >= GAUGE_INTERVAL)
            {
                self.count_cluster(state);
                self.counted = Some(now.steady);
            }
        }
        self.totals.clone_from(&state.ledger.done);
        self.publish(state, pass, source, config_file);
        self.set_status(state, pass, source, config_file);
        self.send(now.steady);
    }

    /// Logs and counts failures outside of a pass.
    pub(crate) fn observe_failures(&mut self, failures: &[Failure]) {
        log::failures(failures);
        for failure in failures {
            self.counters.failure(failure.action, failure.class);
            self.refused_writes.record_failure(failure);
        }
    }

    /// Computes the gauges of the cluster, and reports the states that begin.
    fn count_cluster(&mut self, state: &StateSnapshot<'_>) {
        let gauges = state.gauges().with_departed_of(&mut self.census);
        let ipam_config = state.view.gate().unwrap_or_default();
        self.cluster = gauges.samples(&ipam_config, &self.census);
        let nearly_full = self.event_settings.nearly_full;
        self.transitions.report(
            &gauges,
            &self.census,
            &ipam_config,
            nearly_full,
            &mut self.events,
        );
        self.cluster.extend(audits::findings(state));
        if self.counted.is_none() || state.now.steady >= self.next_survey {
            self.survey(state);
        }
        self.cluster.extend(self.rooms.clone());
    }

    /// Reports what only a look at all pods or allocations shows.
    fn survey(&mut self, state: &StateSnapshot<'_>) {
        let pause = state.ledger.tally.sum().total / SURVEYED_PER_SECOND;
        self.next_survey = state.now.steady + Duration::from_secs(pause);
        self.opt_outs.report_effects(state, &mut self.events);
        self.rooms = Samples::default();
        if let Some(rooms) = Rooms::count(state) {
            self.rooms = rooms.samples();
            self.room.report(&rooms, &mut self.events);
        }
    }

    fn set_active(&mut self, active: bool) {
        if self.was_active.is_some_and(|before| before != active) {
            self.events.clear();
            if active && let Some(closed) = &mut self.closed {
                // The new leader sends the events about a closed gate that a standby does not send.
                closed.is_reported = false;
            }
            if active {
                let text = "This replica has acquired leadership";
                self.events
                    .say(Regarding::Lease, EventReason::BecameLeader, false, text);
            } else {
                let text = "This replica has lost leadership";
                self.events
                    .say(Regarding::Lease, EventReason::StoppedLeading, false, text);
            }
        }
        self.was_active = Some(active);
    }

    /// Sends the events that are due. Events for which the queue has no room are dropped and
    /// counted.
    fn send(&mut self, now: Time) {
        let active = self.was_active == Some(true);
        let enabled = self.event_settings.enabled && !self.simulated;
        for event in self.events.take(now) {
            if enabled
                && (active || event.reason.is_of_any_replica())
                && self.queue.try_send(event).is_err()
            {
                self.dropped += 1;
            }
        }
    }

    /// Returns the number of events that were not sent.
    fn lost_events(&self) -> u64 {
        self.events.dropped + self.dropped + self.unsent.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod zero_grace_tests;
