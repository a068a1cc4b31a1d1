//! What the main loop keeps when the cached cluster state is discarded: clocks, configuration,
//! leadership and the observer.

use std::collections::VecDeque;
use std::sync::Arc;

use ipam_accounting::Time;
use tokio::sync::{Notify, mpsc};

use crate::clocks::RealClocks;
use crate::compat::Compatibility;
use crate::config::file::FollowedConfig;
use crate::config::{OperatorConfig, Reload, Remark};
use crate::execute::event::ActionEvent;
use crate::execute::guard::{ExecutionGuard, Refusal};
use crate::leadership::Leadership;
use crate::observe::Observer;
use crate::observe::events::PendingEvent;
use crate::observe::status::{StateQuery, Status};

/// Changes the log level or filter.
pub type SetLog = Box<dyn Fn(&str) + Send>;

/// Everything that outlives a session on a cluster.
pub struct RunContext {
    /// Monotonic and wall clock.
    pub clocks: RealClocks,
    /// Configuration in force.
    pub config: OperatorConfig,
    /// The configuration file, which may change at any time.
    pub config_file: FollowedConfig,
    /// Leadership of this replica.
    pub leadership: Leadership,
    /// State queries to the main loop.
    pub questions: mpsc::Receiver<StateQuery>,
    /// Wakes the main loop for a shutdown.
    pub stop: Arc<Notify>,
    /// Recent actions, newest first.
    pub recent: VecDeque<ActionEvent>,
    /// Reports what the operator does.
    pub observer: Observer,
    set_log: SetLog,
}

impl RunContext {
    /// Creates the context of a run that has not begun. Kubernetes events are sent to `events`; a
    /// simulation sends none.
    pub fn new(
        clocks: RealClocks,
        (config_file, config): (FollowedConfig, OperatorConfig),
        leadership: Leadership,
        events: mpsc::Sender<PendingEvent>,
        simulated: bool,
        set_log: SetLog,
    ) -> Self {
        let (mut status, questions) = Status::new(clocks, leadership.clone());
        status.cluster.configured.clone_from(&config.cluster_name);
        status.set_compatibility(Compatibility::from_values(&config_file.values));
        Self {
            clocks,
            observer: Observer::new(clocks, status, &config, events, simulated),
            config,
            config_file,
            leadership,
            questions,
            stop: Arc::default(),
            recent: VecDeque::new(),
            set_log,
        }
    }

    /// Returns the guard for the pass that is about to run.
    pub(super) fn guard(&self) -> LoopGuard<'_> {
        LoopGuard {
            status: &self.observer.status,
            config_file: &self.config_file,
            now: self.clocks.both().wall,
        }
    }

    /// Reloads the configuration file if it has changed. Returns whether a new configuration is in
    /// force.
    pub fn reload(&mut self, now: Time) -> bool {
        let was_paused = self.config_file.is_paused();
        match self.config_file.look(now) {
            Reload::Same => {}
            Reload::Rejected(why) => self.observer.config_rejected(&why),
            Reload::Taken(config, changed, restart) => {
                tracing::info!(?changed, "reloaded configuration");
                for (key, note) in &self.config_file.values.notes {
                    match note {
                        Remark::Overridden(_) => {
                            tracing::warn!(key, %note, "configuration key has no effect")
                        }
                        Remark::Unwise(_) => tracing::warn!(key, %note, "configuration warning"),
                        Remark::NeedsRestart => {}
                    }
                }
                self.observer
                    .config_changed(&self.config, &config, &changed, &restart);
                let compatibility = Compatibility::from_values(&self.config_file.values);
                self.observer.status.set_compatibility(compatibility);
                (self.set_log)(&config.log_level);
                self.config = *config;
                return true;
            }
        }
        // A rejected file suspends all writes if its opt-outs are not in force.
        let has_changed = self.config_file.is_paused() != was_paused;
        if has_changed {
            self.config.paused = !was_paused;
        }
        has_changed
    }
}

/// Interrupts a pass on shutdown, on loss of leadership, and when the configuration file has
/// changed.
pub(crate) struct LoopGuard<'a> {
    pub(super) status: &'a Status,
    pub(super) config_file: &'a FollowedConfig,
    pub(super) now: Time,
}

impl ExecutionGuard for LoopGuard<'_> {
    fn beat(&self) {
        self.status.beat();
    }

    fn step(&self, name: &'static str) {
        self.status.step(name);
    }

    fn seconds(&self) -> f64 {
        self.status.seconds()
    }

    fn halt(&self) -> Option<Refusal> {
        self.status.halt().or_else(|| {
            self.config_file
                .has_changed(self.now)
                .then_some(Refusal::Outdated)
        })
    }

    fn leads(&self) -> bool {
        self.status.leads()
    }
}
