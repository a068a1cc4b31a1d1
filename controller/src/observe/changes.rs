//! Sets the conditions after a pass, and reports their changes in events and log lines.

use chrono::TimeDelta;
use ipam_accounting::inventory::EmptyKinds;
use ipam_accounting::plural::quantity;
use ipam_objects::text::to_rfc3339;

use super::Observer;
use crate::clocks::Now;
use crate::config::file::FollowedConfig;
use crate::execute::report::PassReport;
use crate::observe::conditions::ConditionType;
use crate::observe::events::{EventReason, Regarding};
use crate::observe::snapshot::StateSnapshot;
use crate::state::brake::BrakeState;
use crate::state::view::{Gate, NotReady};

/// Time for which a gate must be closed before an event is sent.
const CLOSED_GATE_EVENT: TimeDelta = TimeDelta::seconds(60);

/// Consequence of clocks that are not synchronised, for the message of the condition `ClockInStep`.
const NOT_FREED: &str = ": addresses whose cooldown has ended are not freed";

/// Message of the condition `OtherCollectorActive` while Calico has no leak grace period.
const CLEANS_UP_NODES: &str = "Calico's kube-controllers has no leak grace period, but unless its \
    node controller is disabled, it still releases the addresses and blocks of a deleted node at \
    once, despite the audit mode, pause, circuit breaker, opt-outs and the wait after a mass \
    departure; see docs/migration.md";

/// Consequence of an inherited leak grace period of 0, and the remedy.
const RECLAIMING_DISABLED: &str = "leaked addresses are released only on deleted nodes, because \
    the operator inherits a leak grace period of 0 from Calico's KubeControllersConfiguration; \
    set gc.leakGracePeriod in the operator's configuration to 15m to release the others too, or \
    to 0s to keep them";

impl Observer {
    /// Sets all conditions, and reports those that change.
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
            let at = state.view.at(gate);
            set(
                gate.into(),
                at.is_ok(),
                at.err().map(|e| e.to_string()).unwrap_or_default(),
            );
        }
        let settings = state.view.settings();
        let unclear = settings.is_some_and(|s| s.unclear).then_some(
            "leakGracePeriod in KubeControllersConfiguration is not a valid duration, \
                 and counts as 0s unless gc.leakGracePeriod is set",
        );
        let rejected = config_problem(config_file).or_else(|| unclear.map(Into::into));
        set(
            ConditionType::ConfigAccepted,
            rejected.is_none(),
            rejected.unwrap_or_default(),
        );
        let (clocks_agree, clocks) = clock_skew(state.policy.in_step, state.skew);
        set(ConditionType::ClockInStep, clocks_agree, clocks);
        let (empty, kinds) = empty_kinds(state.view.cache.empty_kinds());
        set(ConditionType::EmptyKind, empty, kinds);
        let forbidden: Vec<String> = self.counters.forbidden.values().cloned().collect();
        set(
            ConditionType::WritesPermitted,
            forbidden.is_empty(),
            forbidden.join("; "),
        );
        set(
            ConditionType::Paused,
            state.policy.paused,
            pause_message(config_file),
        );
        for why in self.counters.forbidden.values() {
            self.events.say(
                Regarding::Own,
                EventReason::WritesForbidden,
                true,
                why.clone(),
            );
        }
        self.conditions.put(
            ConditionType::DependenciesResponding,
            self.status.dependencies.condition(now.wall),
        );
        self.report_dangers(state, pass, became_active);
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

    /// Conditions that hold releases back or make them unsafe. An event is sent when such a
    /// condition begins.
    fn report_dangers(
        &mut self,
        state: &StateSnapshot<'_>,
        pass: &PassReport,
        became_active: bool,
    ) {
        let mut set = |name, status, message: String| {
            self.conditions.set(name, status, message, state.now.wall)
        };
        let counted = state.ledger.brake.counted;
        let text = format!(
            "of {} of pods and VMs, {} due for release; \
             {} released within brake.window, and brake.maxShare is {}",
            quantity(counted.total, "address", "addresses"),
            quantity(counted.due, "is", "are"),
            quantity(counted.released, "was", "were"),
            state.policy.brake.share
        );
        let brake = state.ledger.brake.state();
        let engaged = set(
            ConditionType::BrakeEngaged,
            brake == BrakeState::Engaged,
            format!("releases of leaked addresses are stopped: {text}"),
        );
        let allowed = set(
            ConditionType::BrakeAllowed,
            matches!(brake, BrakeState::Allowed(_)),
            format!("brake.allow permits some releases: {text}"),
        );
        let mass = set(
            ConditionType::MassDeparture,
            state.ledger.departures.many(),
            "many nodes disappeared at once: their addresses wait for the leak grace period".into(),
        );
        let other = state.view.settings().is_some_and(|s| s.other_collector);
        let both = set(
            ConditionType::OtherCollectorActive,
            other,
            "Calico's kube-controllers is configured to release leaked addresses as well, \
             with less strict rules; to switch this off, see docs/migration.md"
                .into(),
        );
        if state.view.settings().is_some_and(|s| s.has_no_grace()) {
            self.conditions
                .explain(ConditionType::OtherCollectorActive, CLEANS_UP_NODES);
        }
        if (engaged || allowed) && pass.not_ready.is_none() {
            self.report_brake(brake, &text);
        }
        // A standby sends no events about the cluster, so a new leader sends those of what holds
        // already.
        if (mass || became_active) && state.ledger.departures.many() {
            self.events.say(
                Regarding::Own,
                EventReason::MassDeparture,
                true,
                "Many nodes disappeared at once: their addresses wait for the leak grace period",
            );
        }
        if (both || became_active) && other {
            self.events.say(
                Regarding::Controllers,
                EventReason::OtherCollectorActive,
                true,
                "Calico's kube-controllers is configured to release leaked addresses as well; \
                 to switch this off, see docs/migration.md",
            );
        }
    }

    fn report_brake(&mut self, brake: BrakeState, text: &str) {
        match brake {
            BrakeState::Engaged => {
                tracing::warn!(
                    what = text,
                    "circuit breaker engaged, stopping releases; to permit them, set brake.allow"
                );
                let how = "If they are correct, permit them with brake.allow in the configuration";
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
        let changed = self.log_gate(pass.not_ready.as_ref());
        match (&pass.not_ready, self.closed) {
            (None, closed) => {
                if closed.is_some() || !self.was_ready {
                    tracing::info!("became ready");
                }
                if closed.is_some_and(|(_, told)| told) {
                    self.events.say(
                        Regarding::Own,
                        EventReason::GateOpened,
                        false,
                        "The operator is ready again",
                    );
                }
                self.closed = None;
                self.was_ready = true;
            }
            (Some(_), None) => self.closed = Some((now.steady, false)),
            (Some(why), Some((since, told)))
                if (changed || !told) && now.steady - since >= CLOSED_GATE_EVENT =>
            {
                self.closed = Some((since, true));
                let since = to_rfc3339(now.wall(since));
                let text = format!("Not ready since {since}, nothing is released: {why}");
                if !told {
                    self.events
                        .say(Regarding::Own, EventReason::GateClosed, true, text.clone());
                }
                match why {
                    NotReady::DatastoreLocked => self.events.say(
                        Regarding::Cluster,
                        EventReason::DatastoreLocked,
                        true,
                        text,
                    ),
                    NotReady::ConfigInvalid(_) => self.events.say(
                        Regarding::IpamConfig,
                        EventReason::IPAMConfigInvalid,
                        true,
                        text,
                    ),
                    _ => {}
                }
            }
            (Some(_), Some(_)) => {}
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

/// Returns whether the list of a kind is empty although allocations refer to objects of that kind,
/// and a message that explains the consequence.
pub(super) fn empty_kinds(empty: EmptyKinds) -> (bool, String) {
    let which = match (empty.pods, empty.nodes) {
        (false, false) => return (false, String::new()),
        (true, false) => "pods",
        (false, true) => "nodes",
        (true, true) => "pods and nodes",
    };
    let text = format!(
        "the list of {which} is empty although addresses are allocated to {which}: \
         these addresses are kept until the list has an entry"
    );
    (true, text)
}

/// Returns whether the clocks agree, and a message that explains the result.
pub(crate) fn clock_skew(clocks_agree: bool, skew: Option<TimeDelta>) -> (bool, String) {
    let text = match skew {
        Some(skew) => {
            let by = skew.as_seconds_f64();
            let what = if clocks_agree { "" } else { NOT_FREED };
            format!("the API server's clock differs from the local clock by {by:+.1} s{what}")
        }
        None if clocks_agree => String::new(),
        None => format!("the API server's time is not known yet{NOT_FREED}"),
    };
    (clocks_agree, text)
}
