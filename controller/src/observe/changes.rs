//! Sets the conditions after a pass, and reports their changes in events and log lines.

use chrono::TimeDelta;
use ipam_accounting::inventory::EmptyKinds;
use ipam_accounting::plural::quantity;
use ipam_inspect::brake::total_and_limit;
use ipam_objects::text::to_rfc3339;

use super::{ClosedGate, Observer};
use crate::clocks::Now;
use crate::config::file::FollowedConfig;
use crate::execute::report::PassReport;
use crate::observe::conditions::ConditionType;
use crate::observe::events::{EventReason, Regarding};
use crate::observe::snapshot::StateSnapshot;
use crate::state::brake::BrakeState;
use crate::state::policy::Mode;
use crate::state::view::{Gate, NotReady};

/// Time for which a gate must be closed before an event is sent.
const CLOSED_GATE_EVENT: TimeDelta = TimeDelta::seconds(60);

/// Consequence of clocks that are not synchronised, for the message of the condition `ClockInStep`.
const NOT_FREED: &str = ", so addresses are not freed when their cooldown ends";

/// Message of the condition `OtherCollectorActive` while Calico has no leak grace period.
const CLEANS_UP_NODES: &str = "calico-kube-controllers has no leak grace period, but unless its \
    node controller is disabled, it still releases the addresses and blocks of a deleted node \
    immediately. It ignores the operator's audit mode, pause, circuit breaker and opt-outs, and \
    does not wait after a mass deletion of nodes. See docs/migration.md";

/// Consequence of an inherited leak grace period of 0, and the remedy.
const RECLAIMING_DISABLED: &str = "leaked addresses are released only on deleted nodes, because \
    the operator inherits a leak grace period of 0 from Calico's KubeControllersConfiguration. \
    To release leaks on all nodes, set gc.leakGracePeriod to 15m in the operator's configuration. \
    To keep the current behavior, set it to 0s";

/// The status that a condition is to have, and its message.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Assessment {
    pub(crate) status: bool,
    pub(crate) message: String,
}

impl Observer {
    /// Sets all conditions, and reports those that change. A standby sends no events about the
    /// cluster, so a replica that has just become the leader also reports what holds already.
    pub(super) fn set_conditions(
        &mut self,
        state: &StateSnapshot<'_>,
        pass: &PassReport,
        config_file: &FollowedConfig,
        became_active: bool,
    ) {
        let now = state.now;
        let mut set =
            |name, status, message: String| self.conditions.set(name, status, message, now.wall);
        for gate in Gate::ALL {
            match state.view.at(gate) {
                Ok(()) => set(gate.into(), true, String::new()),
                Err(why) => set(gate.into(), false, why.to_string()),
            };
        }
        let rejected = config_problem(config_file).or_else(|| inherited_config_problem(state));
        set(
            ConditionType::ConfigAccepted,
            rejected.is_none(),
            rejected.unwrap_or_default(),
        );
        let waiting = config_file.awaiting_restart();
        set(
            ConditionType::ConfigNeedsRestart,
            !waiting.is_empty(),
            format!(
                "the change to {} takes effect only after a restart",
                waiting.join(", ")
            ),
        );
        let clocks = clock_skew(state.policy.in_step, state.skew);
        set(ConditionType::ClockInStep, clocks.status, clocks.message);
        let empty = empty_kinds(state.view.cache.empty_kinds());
        set(ConditionType::EmptyKind, empty.status, empty.message);
        let refused = self.refused_writes.messages();
        set(
            ConditionType::WritesPermitted,
            refused.is_empty(),
            refused.join("; "),
        );
        set(
            ConditionType::Paused,
            state.policy.paused,
            pause_message(config_file),
        );
        for why in refused {
            self.events.say(
                Regarding::Own,
                EventReason::WritesForbidden,
                true,
                why.to_owned(),
            );
        }
        self.conditions.put(
            ConditionType::DependenciesResponding,
            self.status.dependencies.condition(now.wall),
        );
        self.report_brake(state, pass);
        self.report_mass_departure(state, became_active);
        self.report_other_collector(state, became_active);
        self.report_zero_grace(state, became_active);
        self.report_gate(pass, now);
    }

    /// Reports an inherited leak grace period of 0. It is also the way to switch off Calico's
    /// collector, so it does not show that the user wants no collector at all.
    fn report_zero_grace(&mut self, state: &StateSnapshot<'_>, became_active: bool) {
        let has_changed = self.conditions.set(
            ConditionType::ReclaimingDisabled,
            state.inherits_zero_grace,
            RECLAIMING_DISABLED,
            state.now.wall,
        );
        if state.inherits_zero_grace && (has_changed || became_active) {
            tracing::warn!(why = RECLAIMING_DISABLED, "reclaiming is disabled");
            self.events.say(
                Regarding::Controllers,
                EventReason::ReclaimingDisabled,
                true,
                format!("Reclaiming is disabled: {RECLAIMING_DISABLED}"),
            );
        }
    }

    /// Sets the conditions of the circuit breaker, and reports a change of its state.
    fn report_brake(&mut self, state: &StateSnapshot<'_>, pass: &PassReport) {
        let numbers = total_and_limit(state.ledger.brake.counted, &state.policy.brake);
        let brake = state.ledger.brake.state();
        let engaged_changed = self.conditions.set(
            ConditionType::BrakeEngaged,
            brake == BrakeState::Engaged,
            format!("the circuit breaker is holding back releases on existing nodes. {numbers}"),
            state.now.wall,
        );
        let allowed_changed = self.conditions.set(
            ConditionType::BrakeAllowed,
            matches!(brake, BrakeState::Allowed(_)),
            format!("brake.allow permits some releases despite the circuit breaker. {numbers}"),
            state.now.wall,
        );
        if (engaged_changed || allowed_changed) && pass.not_ready.is_none() {
            self.announce_brake(brake, &numbers);
        }
    }

    /// Sets the condition `MassDeparture`, and sends an event when it begins.
    fn report_mass_departure(&mut self, state: &StateSnapshot<'_>, became_active: bool) {
        let is_mass_departure = state.ledger.departures.many();
        let has_changed = self.conditions.set(
            ConditionType::MassDeparture,
            is_mass_departure,
            "many nodes were deleted recently, so their addresses are released only after the \
             leak grace period",
            state.now.wall,
        );
        if is_mass_departure && (has_changed || became_active) {
            self.events.say(
                Regarding::Own,
                EventReason::MassDeparture,
                true,
                "Many nodes were deleted recently, so their addresses are released only after the \
                 leak grace period",
            );
        }
    }

    /// Sets the condition `OtherCollectorActive`, and sends an event when it begins.
    fn report_other_collector(&mut self, state: &StateSnapshot<'_>, became_active: bool) {
        let settings = state.view.settings();
        let is_collecting = settings.is_some_and(|s| s.other_collector);
        let enforces = state.policy.mode == Mode::Enforce;
        // `ipamctl` recognises `CLEANS_UP_NODES` by the words "deleted node", so avoid them here.
        let message = if enforces {
            "calico-kube-controllers is also configured to release leaked addresses, and its \
             rules are less strict. To finish the migration, see docs/migration.md"
        } else {
            "calico-kube-controllers is configured to release leaked addresses, which is expected \
             while the operator is in audit mode"
        };
        let has_changed = self.conditions.set(
            ConditionType::OtherCollectorActive,
            is_collecting,
            message,
            state.now.wall,
        );
        if settings.is_some_and(|s| s.has_no_grace()) {
            self.conditions
                .explain(ConditionType::OtherCollectorActive, CLEANS_UP_NODES);
        }
        if is_collecting && (has_changed || became_active) {
            self.events.say(
                Regarding::Controllers,
                EventReason::OtherCollectorActive,
                enforces,
                message,
            );
        }
    }

    /// Logs a new state of the circuit breaker, and sends its event.
    fn announce_brake(&mut self, brake: BrakeState, text: &str) {
        match brake {
            BrakeState::Engaged => {
                tracing::warn!(
                    what = text,
                    "circuit breaker engaged, stopping releases; to permit them, set brake.allow"
                );
                let how = "If the leaks are real, permit their release with brake.allow";
                let text = format!("Releases of leaked addresses are stopped: {text}. {how}");
                self.events
                    .say(Regarding::Own, EventReason::ReleaseBraked, true, text);
            }
            BrakeState::Allowed(n) => {
                tracing::warn!(
                    what = text,
                    left = n,
                    "circuit breaker engaged, brake.allow permits some releases"
                );
                self.events.say(
                    Regarding::Own,
                    EventReason::ReleaseAllowed,
                    false,
                    format!(
                        "brake.allow permits {}: {text}",
                        quantity(n, "more release", "more releases")
                    ),
                );
            }
            BrakeState::Clear if self.was_ready => {
                tracing::info!("circuit breaker disengaged");
                let text = "The circuit breaker has disengaged, and releases continue";
                self.events
                    .say(Regarding::Own, EventReason::ReleaseResumed, false, text);
            }
            BrakeState::Clear => {}
        }
    }

    /// Logs why a gate is closed, whenever the kind of the reason changes. Returns whether it has.
    fn log_gate(&mut self, not_ready: Option<&NotReady>) -> bool {
        let kind = not_ready.map(std::mem::discriminant);
        let changed = std::mem::replace(&mut self.closed_by, kind) != kind;
        if !changed {
            return false;
        }
        match not_ready {
            Some(why @ NotReady::DatastoreLocked) => {
                tracing::warn!(%why, "datastore locked, skipping pass");
            }
            Some(why) => tracing::warn!(%why, "not ready, skipping pass"),
            None => {}
        }
        changed
    }

    /// Logs a closed gate at once, and sends an event only if the gate stays closed.
    fn report_gate(&mut self, pass: &PassReport, now: Now) {
        let reason_changed = self.log_gate(pass.not_ready.as_ref());
        match &pass.not_ready {
            Some(why) => self.report_closed_gate(why, reason_changed, now),
            None => self.report_open_gates(),
        }
    }

    fn report_open_gates(&mut self) {
        let closed = self.closed.take();
        if closed.is_some() || !self.was_ready {
            tracing::info!("became ready");
        }
        if closed.is_some_and(|closed| closed.is_reported) {
            let text = "The operator is ready again";
            self.events
                .say(Regarding::Own, EventReason::GateOpened, false, text);
        }
        self.was_ready = true;
    }

    fn report_closed_gate(&mut self, why: &NotReady, reason_changed: bool, now: Now) {
        let Some(closed) = &mut self.closed else {
            self.closed = Some(ClosedGate {
                since: now.steady,
                is_reported: false,
            });
            return;
        };
        let was_reported = closed.is_reported;
        let is_news = reason_changed || !was_reported;
        if !is_news || now.steady - closed.since < CLOSED_GATE_EVENT {
            return;
        }
        closed.is_reported = true;
        let since = to_rfc3339(now.wall(closed.since));
        let text = format!("Not ready since {since}, nothing is released: {why}");
        let mut warn = |regarding, reason| self.events.say(regarding, reason, true, &text);
        if !was_reported {
            warn(Regarding::Own, EventReason::GateClosed);
        }
        match why {
            NotReady::DatastoreLocked => warn(Regarding::Cluster, EventReason::DatastoreLocked),
            NotReady::ConfigInvalid(_) => {
                warn(Regarding::IpamConfig, EventReason::IPAMConfigInvalid)
            }
            _ => {}
        }
    }
}

/// Returns the message of the condition `Paused`.
fn pause_message(config_file: &FollowedConfig) -> String {
    let until = match config_file.suspension() {
        Some(_) => " until the configuration file is corrected",
        None => "",
    };
    format!("releases and repairs are suspended{until}")
}

/// Returns what is wrong with the configuration file.
fn config_problem(config_file: &FollowedConfig) -> Option<String> {
    let suspension = config_file.suspension();
    let suspension = suspension.map(|why| format!("nothing is released: {why}"));
    let all = config_file.rejected.iter().cloned().chain(suspension);
    all.reduce(|first, second| format!("{first}; {second}"))
}

/// Returns what is wrong with the settings that the operator inherits from Calico.
fn inherited_config_problem(state: &StateSnapshot<'_>) -> Option<String> {
    let problem = "leakGracePeriod in KubeControllersConfiguration is not a valid duration, and \
        is treated as 0s unless gc.leakGracePeriod is set";
    state.view.settings()?.unclear.then(|| problem.into())
}

/// Returns whether the list of a kind is empty although allocations refer to objects of that kind,
/// and a message that explains the consequence.
pub(super) fn empty_kinds(empty: EmptyKinds) -> Assessment {
    let which = match (empty.pods, empty.nodes) {
        (false, false) => return Assessment::default(),
        (true, false) => "pods",
        (false, true) => "nodes",
        (true, true) => "pods and nodes",
    };
    let message = format!(
        "the list of {which} is empty although addresses are allocated to {which}. The operator \
         keeps these addresses as long as the list is empty"
    );
    Assessment {
        status: true,
        message,
    }
}

/// Returns whether the clocks agree, and a message that explains the result.
pub(crate) fn clock_skew(clocks_agree: bool, skew: Option<TimeDelta>) -> Assessment {
    let message = match skew {
        Some(skew) => {
            let by = skew.as_seconds_f64();
            let what = if clocks_agree { "" } else { NOT_FREED };
            format!("the API server's clock differs from the local clock by {by:+.1} s{what}")
        }
        None if clocks_agree => String::new(),
        None => format!("the API server's time is not known yet{NOT_FREED}"),
    };
    Assessment {
        status: clocks_agree,
        message,
    }
}
