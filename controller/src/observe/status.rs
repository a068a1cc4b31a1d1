//! Status of the main loop: liveness, conditions, gates and circuit breaker.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use chrono::{SubsecRound as _, TimeDelta};
use ipam::Clock as _;
use ipam_accounting::Time;
use ipam_objects::text::to_rfc3339;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::clocks::RealClocks;
use crate::compat::{self, Compatibility};
use crate::execute::guard::{ExecutionGuard, Refusal};
use crate::leadership::Leadership;
use crate::observe::cluster_names::ClusterNames;
use crate::observe::conditions::{Condition, ConditionType, Conditions};
use crate::observe::dependencies::Dependencies;
use crate::observe::snapshot::StateSnapshot;
use crate::state::policy::Mode;

/// Time without a heartbeat after which the main loop counts as stalled.
const STALL_TIMEOUT: TimeDelta = TimeDelta::seconds(120);

/// Timeout for a query to the main loop.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Summary of the last pass.
#[derive(Clone, Debug, Default)]
pub struct PassSummary {
    /// Operating mode; `None` before the first pass.
    pub mode: Option<Mode>,
    /// Whether the operator runs on a dump instead of a cluster.
    pub simulated: bool,
    /// Whether all writes are suspended.
    pub paused: bool,
    /// Whether this replica may act.
    pub active: bool,
    /// Name of the leader's pod; empty if unknown.
    pub leader: String,
    /// Namespace of the operator's own pod; empty outside of a cluster.
    pub namespace: String,
    /// Names of the cluster.
    pub cluster: ClusterNames,
    /// GUID of the cluster; empty if unknown.
    pub guid: String,
    /// Time of the last pass, by the wall clock. Iterations that skip the pass do not count.
    pub finished: Option<Time>,
    /// Status of every condition.
    pub conditions: Conditions,
    /// Kinds of objects, each with the reason why its cache is not synced; `None` if it is.
    pub kinds: Vec<(String, Option<String>)>,
    /// Gates, each with the reason why it is closed; `None` if it is open.
    pub gates: Vec<(ConditionType, Option<String>)>,
    /// Reason why this process is not ready; `None` if it is.
    pub unready: Option<String>,
    /// Which pods do not get their addresses from Calico's IPAM, according to the last audit.
    pub note: Option<String>,
    /// State of the circuit breaker.
    pub brake: Value,
    /// The record of audit mode.
    pub audit_record: Value,
    /// Time at which the next action is due.
    pub next_due: Option<Time>,
    /// Number of queued watch updates, and capacity of the queue.
    pub queue: (usize, usize),
    /// Effective configuration.
    pub config: Value,
}

/// Formats a time without fractions of a second.
pub(crate) fn seconds(at: Time) -> String {
    to_rfc3339(at.trunc_subsecs(0))
}

/// A query that the main loop runs on a snapshot of its state. The query sends its own response.
pub type StateQuery = Box<dyn FnOnce(&StateSnapshot<'_>) + Send>;

/// What the main loop is doing.
#[derive(Clone, Copy, Debug)]
struct Step {
    name: &'static str,
    since: Time,
}

#[derive(Debug, Default)]
struct Inner {
    beat: Option<Time>,
    step: Option<Step>,
    stopping: bool,
    report: Option<Arc<PassSummary>>,
    compatibility: Compatibility,
}

/// Status of the main loop. Clones share the state.
#[derive(Clone, Debug)]
pub struct Status {
    inner: Arc<Mutex<Inner>>,
    /// Queries to the main loop.
    questions: mpsc::Sender<StateQuery>,
    clocks: RealClocks,
    leadership: Leadership,
    /// Names of the cluster, which are known before the first pass.
    pub cluster: ClusterNames,
    /// Remote dependencies. They are evaluated on demand, because the main loop may hang on one of
    /// them.
    pub dependencies: Dependencies,
}

impl Status {
    /// Creates an empty status, and the receiver of the queries.
    pub fn new(clocks: RealClocks, leadership: Leadership) -> (Self, mpsc::Receiver<StateQuery>) {
        let (questions, asked) = mpsc::channel(16);
        (
            Self {
                inner: Arc::default(),
                questions,
                clocks,
                leadership,
                cluster: ClusterNames::default(),
                dependencies: Dependencies::default(),
            },
            asked,
        )
    }

    fn with<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        change(&mut self.inner.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Stores the summary of a pass.
    pub fn set(&self, report: PassSummary) {
        // The previous summary is dropped after the lock is released, because probes wait for the
        // lock.
        drop(self.with(|inner| inner.report.replace(Arc::new(report))));
    }

    /// Returns the summary of the last pass.
    pub fn report(&self) -> Option<Arc<PassSummary>> {
        self.with(|inner| inner.report.clone())
    }

    /// Marks the process as not ready, before the first pass or between two sessions on a cluster.
    pub fn unready(&self, why: &str) {
        let before = self.report().map(|r| (*r).clone()).unwrap_or_default();
        self.set(PassSummary {
            unready: Some(why.into()),
            kinds: Vec::new(),
            gates: Vec::new(),
            ..before
        });
    }

    /// Returns whether this replica is the leader at this moment.
    pub fn is_leader(&self) -> bool {
        self.leadership.active()
    }

    pub(crate) fn compatibility(&self) -> Compatibility {
        self.with(|inner| inner.compatibility)
    }

    pub(crate) fn set_compatibility(&self, compatibility: Compatibility) {
        self.with(|inner| inner.compatibility = compatibility);
    }

    /// Returns why the process is not ready after a pass. A replica that can never become the
    /// leader must not replace one that works.
    fn why_unready(&self, report: &PassSummary) -> Option<String> {
        report.unready.clone().or_else(|| self.leadership.denied())
    }

    /// Requests a stop: no new action is started.
    pub fn stop(&self) {
        self.with(|inner| inner.stopping = true);
    }

    /// Returns whether a stop was requested.
    pub fn stopping(&self) -> bool {
        self.with(|inner| inner.stopping)
    }

    /// Returns whether the main loop makes progress, with a text that names its current step and
    /// how long the step has been running.
    pub fn health(&self) -> (bool, String) {
        self.health_at(self.clocks.both().steady)
    }

    fn health_at(&self, now: Time) -> (bool, String) {
        let stalled = self.stalled(now);
        let text = stalled.clone().unwrap_or_else(|| "ok".into());
        (stalled.is_none(), format!("{text}\n{}", self.step_at(now)))
    }

    /// Returns a message if the main loop has made no progress for too long. A loop that has not
    /// started yet is not stalled.
    fn stalled(&self, now: Time) -> Option<String> {
        let silent = self
            .with(|inner| inner.beat)
            .map(|beat| now - beat)
            .filter(|silent| *silent >= STALL_TIMEOUT)?;
        Some(format!("main loop stalled for {} s", silent.num_seconds()))
    }

    /// Returns the current step of the main loop as a line such as `step=planning
    /// running_for=0.3s`.
    pub fn current_step(&self) -> String {
        self.step_at(self.clocks.both().steady)
    }

    fn step_at(&self, now: Time) -> String {
        let Some(Step { name, since }) = self.with(|inner| inner.step) else {
            return "step=starting\n".into();
        };
        format!(
            "step={name} running_for={:.1}s\n",
            (now - since).as_seconds_f64()
        )
    }

    /// Returns whether the process is ready, with a text that explains why: one line per kind and
    /// one per gate.
    pub fn ready(&self) -> (bool, String) {
        if self.stopping() {
            return (false, "not ready: shutting down\n".into());
        }
        if let Some(stalled) = self.stalled(self.clocks.both().steady) {
            return (
                false,
                format!("not ready: {stalled}\n{}", self.current_step()),
            );
        }
        let Some(report) = self.report() else {
            return (false, self.text_before_first_pass());
        };
        let unready = self.why_unready(&report);
        let headline = match &unready {
            Some(why) => format!("not ready: {why}\n"),
            None => "ok\n".to_owned(),
        };
        (
            unready.is_none(),
            headline + &self.readiness_details(&report),
        )
    }

    fn text_before_first_pass(&self) -> String {
        let mut text = "not ready: the first pass has not finished\n".to_owned();
        let responding = self.dependencies.condition(self.clocks.now());
        if !responding.status {
            let name = ConditionType::DependenciesResponding.as_str();
            text += &format!("{name}: {}\n", responding.message);
        }
        text
    }

    /// Returns lines for the kinds, the gates, the role and the other conditions that are not normal.
    fn readiness_details(&self, report: &PassSummary) -> String {
        let mut text = String::new();
        for (kind, problem) in &report.kinds {
            text += &match problem {
                None => format!("{kind} ok\n"),
                Some(why) => format!("{kind} not synced: {why}\n"),
            };
        }
        for (gate, problem) in &report.gates {
            text += &match problem {
                None => format!("{} open\n", gate.as_str()),
                Some(why) => format!("{} closed: {why}\n", gate.as_str()),
            };
        }
        text += compat::role_line(report.active);
        text += if report.active {
            "leader\n"
        } else {
            "standby\n"
        };
        for (kind, condition) in self.conditions(report).bad() {
            let is_gate = report.gates.iter().any(|(gate, _)| *gate == kind);
            if !is_gate {
                text += &format!("{}: {}\n", kind.as_str(), condition.message);
            }
        }
        text
    }

    /// Returns the complete status as JSON.
    pub fn json(&self) -> Value {
        let report = self.report().unwrap_or_default();
        let condition = |(kind, c): (ConditionType, &Condition)| {
            let status = if c.status { "True" } else { "False" };
            let reason = if c.status == kind.normal() {
                "AsExpected"
            } else {
                "NotGood"
            };
            json!({ "type": kind.as_str(), "status": status, "reason": reason,
                "message": c.text(kind), "since": seconds(c.since) })
        };
        json!({
            "mode": report.mode.map_or("", Mode::as_str),
            "paused": report.paused,
            "unready": self.why_unready(&report),
            "leader": self.leadership.active(),
            "leaderPod": self.leadership.pod(),
            "version": env!("CARGO_PKG_VERSION"),
            "revision": ipam_objects::program::revision(),
            "clusterGUID": report.guid,
            "lastPass": report.finished.map(seconds),
            "conditions": self.conditions(&report).all().map(condition).collect::<Vec<_>>(),
            "note": report.note,
            "brake": report.brake,
            "auditRecord": report.audit_record,
            "nextDue": report.next_due.map(seconds),
            "queue": { "depth": report.queue.0, "capacity": report.queue.1 },
        })
    }

    /// Returns the summary of the last pass, with the names of the cluster, and with the conditions
    /// and the leader as they are now.
    pub fn summary(&self) -> PassSummary {
        let mut summary = self.report().map(|r| (*r).clone()).unwrap_or_default();
        summary.conditions = self.conditions(&summary);
        summary.unready = self.why_unready(&summary);
        summary.active = self.leadership.active();
        summary.leader = self.leadership.pod();
        summary.cluster.clone_from(&self.cluster);
        summary
    }

    /// Returns the conditions of a summary, updated with those that are evaluated on demand.
    fn conditions(&self, report: &PassSummary) -> Conditions {
        let mut conditions = report.conditions.clone();
        conditions.put(
            ConditionType::DependenciesResponding,
            self.dependencies.condition(self.clocks.now()),
        );
        conditions
    }

    /// Runs a query in the main loop; `None` if the loop does not answer in time.
    pub async fn ask<T: Send + 'static>(
        &self,
        query: impl FnOnce(&StateSnapshot<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        let question: StateQuery = Box::new(move |state| {
            // The client may have disconnected in the meantime.
            if !answer.is_closed() {
                drop(answer.send(query(state)));
            }
        });
        self.questions.try_send(question).ok()?;
        timeout(QUERY_TIMEOUT, answered).await.ok()?.ok()
    }
}

impl ExecutionGuard for Status {
    fn beat(&self) {
        let now = self.clocks.both().steady;
        self.with(|inner| inner.beat = Some(now));
    }

    fn step(&self, name: &'static str) {
        let now = self.clocks.both().steady;
        self.with(|inner| {
            inner.beat = Some(now);
            inner.step = Some(Step { name, since: now });
        });
    }

    fn seconds(&self) -> f64 {
        (self.clocks.both().steady - Time::UNIX_EPOCH).as_seconds_f64()
    }

    fn halt(&self) -> Option<Refusal> {
        (self.stopping() || !self.leadership.active()).then_some(Refusal::NotLeader)
    }

    fn leads(&self) -> bool {
        self.leadership.active()
    }
}

#[cfg(test)]
mod tests {
    use ipam_client::Dependency;

    use super::*;

    impl Status {
        /// Returns whether the main loop has ever reported progress.
        pub(crate) fn has_beaten(&self) -> bool {
            self.with(|inner| inner.beat.is_some())
        }
    }

    fn status() -> Status {
        let clocks = RealClocks::starting_at(None);
        Status::new(clocks, Leadership::alone(clocks)).0
    }

    #[test]
    fn loop_without_progress_for_two_minutes_is_unhealthy() {
        let status = status();
        let now = status.clocks.both().steady;
        assert_eq!(
            status.health_at(now + TimeDelta::hours(1)),
            (true, "ok\nstep=starting\n".into()),
            "the loop has not started"
        );
        status.step("planning");
        let beat = status.with(|inner| inner.beat).expect("beaten");
        let after = |seconds| status.health_at(beat + TimeDelta::seconds(seconds));
        assert_eq!(
            after(119),
            (true, "ok\nstep=planning running_for=119.0s\n".into())
        );
        assert_eq!(
            after(134),
            (
                false,
                "main loop stalled for 134 s\nstep=planning running_for=134.0s\n".into()
            )
        );
        status.with(|inner| inner.beat = Some(beat + TimeDelta::seconds(60)));
        assert_eq!(
            after(134),
            (true, "ok\nstep=planning running_for=134.0s\n".into()),
            "a long step with progress is healthy"
        );
        status.with(|inner| inner.beat = Some(beat - TimeDelta::seconds(120)));
        assert!(!status.ready().0, "a stalled loop is not ready either");
    }

    /// Unresponsive dependencies are shown even before the first pass and while the main loop
    /// hangs, but do not affect readiness.
    #[test]
    fn probes_show_unresponsive_dependencies() {
        let mut status = status();
        status.dependencies =
            Dependencies::new(|| vec![(Dependency::Lease, Duration::from_secs(21))]);
        let line = "DependenciesResponding: dependency `lease` has had no successful request \
            for 21 s (limit 15 s)\n";
        assert_eq!(
            status.ready(),
            (
                false,
                format!("not ready: the first pass has not finished\n{line}")
            )
        );
        status.set(PassSummary::default());
        assert_eq!(
            status.ready(),
            (true, format!("ok\npassive\nstandby\n{line}"))
        );
        let shown = status.json()["conditions"]
            .as_array()
            .and_then(|all| all.first().cloned())
            .expect("a condition");
        assert_eq!(
            (&shown["type"], &shown["status"], &shown["reason"]),
            (
                &json!("DependenciesResponding"),
                &json!("False"),
                &json!("NotGood")
            )
        );
    }

    #[test]
    fn conditions_and_gates_are_shown_without_affecting_readiness() {
        let status = status();
        assert_eq!(
            status.ready(),
            (false, "not ready: the first pass has not finished\n".into())
        );
        let mut conditions = Conditions::default();
        conditions.set(
            ConditionType::Paused,
            true,
            "releases and repairs are suspended",
            Time::UNIX_EPOCH,
        );
        conditions.set(ConditionType::ConfigAccepted, true, "", Time::UNIX_EPOCH);
        let kinds = vec![("block".into(), None), ("pod".into(), Some("403".into()))];
        let gates = vec![(
            ConditionType::DatastoreReady,
            Some("the datastore is locked".into()),
        )];
        status.set(PassSummary {
            conditions,
            kinds,
            gates,
            ..PassSummary::default()
        });
        let text = "ok\nblock ok\npod not synced: 403\nDatastoreReady closed: the datastore is \
                    locked\npassive\nstandby\nPaused: releases and repairs are suspended\n";
        assert_eq!(status.ready(), (true, text.into()));
        status.unready("cached state invalidated, resynchronising");
        assert!(!status.ready().0);
        status.stop();
        assert_eq!(status.ready(), (false, "not ready: shutting down\n".into()));
        assert_eq!(
            status.halt(),
            Some(Refusal::NotLeader),
            "no action is started during shutdown"
        );
    }
}
