//! Publishes metrics and status after a pass.

use ipam::audit::FindingKind;
use ipam_accounting::judge::Leak;
use ipam_metrics::Samples;
use ipam_metrics::further as series;
use ipam_objects::text::to_rfc3339;
use ipam_objects::update::{ResourceKind, SyncState};
use serde_json::{Value, json};

use super::{Observer, adoptions, audits, decisions};
use crate::compat::Compatibility;
use crate::config::file::FollowedConfig;
use crate::config::show;
use crate::execute::event::ActionKind;
use crate::execute::report::PassReport;
use crate::observe::cluster_names::ClusterNames;
use crate::observe::conditions::ConditionType;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::PassSummary;
use crate::state::brake::BrakeState;
use crate::state::policy::Mode;
use crate::state::sources::{UpdateSource, bad_by_kind};
use crate::state::view::{Gate, View};

/// Version and revision of this program.
pub(super) fn build_labels() -> [&'static str; 2] {
    use ipam_objects::program;
    [program::VERSION, program::revision()]
}

impl Observer {
    pub(super) fn publish(
        &mut self,
        state: &StateSnapshot<'_>,
        pass: &PassReport,
        source: &impl UpdateSource,
        config_file: &FollowedConfig,
    ) {
        let active = state.policy.active;
        let mut out = if active {
            self.cluster.clone()
        } else {
            Samples::default()
        };
        // Unlike the other gauges of the cluster, these must not wait for open gates.
        if active {
            out.extend(adoptions::samples(state.view));
            out.extend(audits::conflicts(state));
        }
        // A standby exports the counters too, because Prometheus ignores the first value of each.
        out.extend(decisions::samples(state.ledger.decisions.counts));
        init_pool_counters(state.view, &mut out);
        out.extend(self.counters.samples(&self.totals, active));
        out.extend(source.samples());
        out.set(&series::BUILD, &build_labels(), 1.0);
        out.count(&series::LEADER, &[], active);
        for mode in [Mode::Enforce, Mode::Audit] {
            out.count(&series::MODE, &[mode.as_str()], state.policy.mode == mode);
        }
        for condition in ConditionType::ALL {
            let holds = self.conditions.holds(*condition);
            out.count(&series::CONDITION, &[condition.as_str()], holds);
        }
        count_waiting_actions(pass, &mut out);
        count_kinds(state.view, source, &mut out);
        out.count(&series::RELOADED, &[], config_file.rejected.is_none());
        let reloaded_at = config_file.taken.timestamp() as f64;
        out.set(&series::RELOADED_AT, &[], reloaded_at);
        if let Some(skew) = state.skew {
            out.set(&series::SKEW, &[], skew.as_seconds_f64());
        }
        out.count(&series::DROPPED, &[], self.lost_events());
        let lines = self.tenancy_log.as_ref().map_or(0, |log| log.dropped());
        out.count(&series::TENANCY_LINES_DROPPED, &[], lines);
        Compatibility::from_values(&config_file.values).relabel(&mut out);
        self.page
            .publish_further(if active { out } else { out.for_standby() });
    }

    pub(super) fn set_status(
        &mut self,
        state: &StateSnapshot<'_>,
        pass: &PassReport,
        source: &impl UpdateSource,
        config_file: &FollowedConfig,
    ) {
        let view = state.view;
        let policy = state.policy;
        let why_not_synced = |kind: &ResourceKind| match view.sync(*kind) {
            Some(SyncState::NotServed) if kind.optional() => None,
            _ => view.lacks(*kind),
        };
        let mut findings = state.index_repair.findings();
        let other_ipam = findings.find(|f| f.kind.basic() == Some(FindingKind::OtherIpam));
        self.status.set(PassSummary {
            note: other_ipam.map(|finding| finding.message.clone()),
            mode: Some(policy.mode),
            simulated: !view.is_live(),
            paused: policy.paused,
            active: policy.active,
            leader: String::new(),
            cluster: ClusterNames::default(),
            guid: view.guid().unwrap_or_default().into(),
            namespace: view
                .me
                .as_ref()
                .map(|me| me.namespace.clone())
                .unwrap_or_default(),
            finished: if pass.not_ready.is_none() {
                Some(state.now.wall)
            } else {
                self.status.report().and_then(|before| before.finished)
            },
            conditions: self.conditions.clone(),
            kinds: view
                .required()
                .iter()
                .map(|kind| (kind.as_str().to_owned(), why_not_synced(kind)))
                .collect(),
            gates: Gate::ALL
                .into_iter()
                .map(|gate| (gate.into(), view.at(gate).err().map(|e| e.to_string())))
                .collect(),
            unready: pass
                .not_ready
                .as_ref()
                .filter(|why| why.unready())
                .map(ToString::to_string),
            brake: brake_json(state),
            audit_record: decisions::json(state.ledger.decisions.counts),
            next_due: pass.next_due,
            queue: source.queue(),
            config: show::list(&show::lines(&config_file.values, view.settings())),
        });
    }
}

/// Adds the number of actions of each kind that are held back.
fn count_waiting_actions(pass: &PassReport, out: &mut Samples) {
    for action in ActionKind::OF_A_PASS {
        // Only releases are held back by the circuit breaker or the rate limit.
        let waiting = if action == ActionKind::ReleaseAddress {
            pass.waiting
        } else {
            0
        };
        out.count(&series::WAITING, &[action.as_str()], waiting);
    }
}

/// Adds for each kind whether it is synced, and how many of its objects cannot be decoded.
fn count_kinds(view: &View, source: &impl UpdateSource, out: &mut Samples) {
    for kind in view.required() {
        let is_synced = view.lacks(*kind).is_none();
        out.count(&series::SYNCED, &[kind.as_str()], is_synced);
        out.count(&series::BAD_OBJECTS, &[kind.as_str()], 0_u64);
    }
    for (kind, n) in bad_by_kind(&source.bad()) {
        out.count(&series::BAD_OBJECTS, &[kind], n);
    }
}

/// Returns the state of the circuit breaker as JSON.
fn brake_json(state: &StateSnapshot<'_>) -> Value {
    let brake = &state.ledger.brake;
    let policy = state.policy;
    let name = match brake.state() {
        BrakeState::Clear => "Clear",
        BrakeState::Engaged => "Engaged",
        BrakeState::Allowed(_) => "Allowed",
    };
    let left = match brake.state() {
        BrakeState::Allowed(left) => Some(left),
        BrakeState::Clear | BrakeState::Engaged => None,
    };
    let allow = policy
        .allow
        .map(|a| json!({ "upTo": a.up_to, "until": to_rfc3339(a.until), "left": left }));
    json!({
        "state": name,
        "due": brake.counted.due,
        "total": brake.counted.total,
        "window": brake.counted.released,
        "limit": policy.brake.share,
        "allow": allow,
    })
}

/// Initialises the counters of each pool with 0, so that the first increment is visible as an
/// increase.
fn init_pool_counters(view: &View, out: &mut Samples) {
    for pool in view.pools() {
        for leak in Leak::ALL {
            out.set(&series::RECLAIMED, &[&pool.key, leak.rule()], 0.0);
        }
        out.set(&series::COLLECTED, &[&pool.key], 0.0);
        out.set(&series::FREED, &[&pool.key], 0.0);
    }
}
