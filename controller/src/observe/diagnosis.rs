//! The diagnosis of the cluster, from the cache and the last audit. It takes about as long as a few
//! full scans, so it is made only when somebody asks.

use std::collections::BTreeSet;

use ipam::Row;
use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, IpamScope, ObjectName};
use ipam::capacity::Capacity;
use ipam::model::{Config, PoolKind};
use ipam_accounting::inventory::Trust;
use ipam_diagnosis::{
    Area, Breaker, Condition, Diagnosis, Facts, Fate, Forecast, Gap, Health, Lock,
    OperatorPresence, OperatorState, Unlock, diagnose_with,
};
use ipam_inspect::adoption::Reviewed;
use ipam_inspect::client::{config_in_force, has_cooldown};
use ipam_objects::ApiGroup;

use crate::observe::current_findings::current_findings;
use crate::observe::leak_ages::leak_ages;
use crate::observe::snapshot::StateSnapshot;
use crate::observe::status::PassSummary;
use crate::state::brake::BrakeState;
use crate::state::opt_outs::ActiveOptOuts;
use crate::state::policy::Mode;
use crate::state::view::{Gate, NotReady, View};

/// The state of the operator, and what [`Facts`] borrows beside it.
pub(crate) struct Known<'a> {
    state: StateSnapshot<'a>,
    pools: Vec<Row<PoolKind>>,
    config: Option<Config>,
    scope: IpamScope,
    lock: Lock,
    operator: OperatorPresence,
    /// `None` while nothing was checked.
    findings: Option<Vec<AnyFinding>>,
    reviewed: Reviewed,
    gaps: Vec<Gap>,
    /// Counts the room, but cannot assign addresses.
    capacity: Option<Capacity>,
}

/// What becomes of the leaks if the operator writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outlook {
    /// Number of leaks that it releases when their waits are over.
    pub released: usize,
    /// Number of leaks that the circuit breaker holds back.
    pub braked: usize,
}

impl<'a> Known<'a> {
    /// Collects what is known.
    pub(crate) fn of(state: &StateSnapshot<'a>, report: &PassSummary) -> Self {
        let view = state.view;
        let calico = view.capabilities();
        Self {
            state: *state,
            pools: view.pools().cloned().collect(),
            config: view
                .known_config()
                .map(|stored| config_in_force(stored, calico)),
            scope: view.scope(),
            lock: lock(view),
            operator: OperatorPresence::Present(operator_state(state, report)),
            findings: findings(state),
            reviewed: view.unallocated.confirmed().cloned().collect(),
            gaps: gaps(view).into_iter().chain(failed_reads(state)).collect(),
            capacity: view
                .survey(state.now.wall)
                .map(|survey| survey.into_capacity().freeing_cooled(has_cooldown(calico))),
        }
    }

    /// Returns the input of a diagnosis. The cache lacks what waiting pods request.
    pub(crate) fn facts(&self) -> Facts<'_> {
        let StateSnapshot {
            view, policy, now, ..
        } = self.state;
        Facts {
            cache: &view.cache,
            now: policy.server_time(now).unwrap_or(now.wall),
            pools: &self.pools,
            config: self.config.as_ref(),
            calico: view.capabilities(),
            calico_controller: view.settings(),
            group: view.group.unwrap_or(ApiGroup::V1),
            scope: &self.scope,
            has_hidden_pods: false,
            opt_outs: ActiveOptOuts::new(&view.cache, &view.annotated, &policy.opt_outs),
            lock: &self.lock,
            operator: &self.operator,
            findings: self.findings.as_deref(),
            reviewed: Some(&self.reviewed),
            capacity: self.capacity.as_ref(),
            requests: None,
            gaps: &self.gaps,
        }
    }

    /// Diagnoses the cluster.
    ///
    /// # Errors
    /// The cache may be incomplete or outdated.
    pub(crate) fn diagnosis(&self) -> Result<Diagnosis, NotReady> {
        self.diagnosis_with(&self.facts().forecast())
    }

    /// Does the same with the forecast of [`Self::facts`].
    ///
    /// # Errors
    /// The cache may be incomplete or outdated.
    pub(crate) fn diagnosis_with(&self, forecast: &Forecast<'_>) -> Result<Diagnosis, NotReady> {
        let view = self.state.view;
        view.at(Gate::ApiGroupStable)?;
        view.at(Gate::Synced)?;
        Ok(diagnose_with(&self.facts(), forecast))
    }
}

impl Outlook {
    /// Returns what becomes of the leaks in enforce mode and without a pause.
    pub(crate) fn of(forecast: &Forecast<'_>) -> Self {
        let count = |fate: Fate| {
            let leaks = forecast.leaks().iter();
            leaks.filter(|leak| leak.fate_if_enforced == fate).count()
        };
        Self {
            released: count(Fate::Released),
            braked: count(Fate::Breaker),
        }
    }
}

/// Returns the areas that depend on kinds of which the cache may lack objects.
fn gaps(view: &View) -> Vec<Gap> {
    use Area::{Conflicts, Leaks, Nodes, Pods, Pools};

    let complete = view.cache.completeness();
    let empty = view.cache.empty_kinds();
    let missing = view.missing;
    let mut gaps = Vec::new();
    let mut add = |may_lack: bool, kind: &str, areas: &[Area]| {
        if may_lack {
            let gap = |area: &Area| Gap::new(*area, format!("{kind} may be missing"));
            gaps.extend(areas.iter().map(gap));
        }
    };
    let lacks_pods = complete.pods != Trust::Full || empty.pods;
    add(lacks_pods, "pods", &[Pods, Conflicts, Leaks]);
    add(!complete.nodes || empty.nodes, "nodes", &[Nodes, Leaks]);
    add(missing.blocks, "blocks", &[Pools, Conflicts, Leaks, Nodes]);
    add(missing.pools, "pools", &[Pools, Nodes]);
    add(missing.handles, "handles", &[Conflicts]);
    add(missing.affinities, "block affinities", &[Conflicts]);
    gaps
}

/// Returns the areas whose state is uncertain, because a read has failed.
fn failed_reads(state: &StateSnapshot<'_>) -> Vec<Gap> {
    let unconfirmed = |area, what: &str| {
        let why = format!("{what} cannot be confirmed, because its objects cannot be read");
        Gap::new(area, why)
    };
    let mut gaps = Vec::new();
    if state.view.conflicts.read.is_failing() {
        gaps.push(unconfirmed(Area::Conflicts, "a possible conflict"));
    }
    if state.view.unallocated.read.is_failing() {
        gaps.push(unconfirmed(Area::Conflicts, "an unallocated address"));
    }
    if state.ledger.decisions.read.is_failing() {
        gaps.push(unconfirmed(Area::Leaks, "a decision of audit mode"));
    }
    if state.index_repair.has_failed {
        gaps.push(Gap::new(
            Area::Conflicts,
            "the last consistency check failed",
        ));
    }
    gaps
}

/// Returns the findings of the last audit, with the current unallocated addresses and conflicts.
fn findings(state: &StateSnapshot<'_>) -> Option<Vec<AnyFinding>> {
    let audit = state.index_repair;
    let cache = &state.view.cache;
    let kind = AnyFindingKind::Basic(FindingKind::UsedUnallocated);
    let mut all: Vec<_> = current_findings(state).cloned().collect();
    // An address may have changed hands since the last review.
    state.view.strangers.keep_conflicts(&mut all, cache);
    let audited: BTreeSet<_> = current_findings(state)
        .map(|f| (f.kind, &f.object))
        .collect();
    for case in state.view.unallocated.confirmed() {
        let object = ObjectName::of_address(case.ip);
        if !audited.contains(&(kind, &object)) {
            let message = "in use, not allocated".into();
            all.push(AnyFinding::new(kind, object, message));
        }
    }
    (audit.at.is_some() || !all.is_empty()).then_some(all)
}

fn lock(view: &View) -> Lock {
    let Some(Ok(cluster)) = view.cluster() else {
        return Lock::Unknown;
    };
    if cluster.ready != Some(false) {
        return Lock::Open;
    }
    // Only `ipamctl lock` gives a reason.
    let unlock = if view.lock_reason.is_none() && view.capabilities().can_migrate() {
        Unlock::Unsure
    } else {
        Unlock::Safe
    };
    Lock::Locked {
        origin: Lock::origin(&view.lock_reason),
        unlock,
    }
}

fn operator_state(state: &StateSnapshot<'_>, report: &PassSummary) -> OperatorState {
    let policy = state.policy;
    let brake = &state.ledger.brake;
    let abnormal = report.conditions.bad().map(|(kind, condition)| Condition {
        name: kind.as_str().into(),
        is_true: condition.status,
        message: condition.message.clone(),
    });
    let conditions = Vec::from_iter(abnormal);
    let health = if policy.active {
        Health::of_leader(report.unready.as_deref(), &conditions)
    } else {
        Health::Unverified("this replica is a standby".into())
    };
    OperatorState {
        namespace: report.namespace.clone(),
        enforces: policy.mode == Mode::Enforce,
        paused: policy.paused,
        grace: policy.limits,
        breaker: Breaker {
            limit: policy.brake,
            allow: policy.allow.map(|allow| brake.rest_of(allow)),
            engaged: (brake.state() == BrakeState::Engaged).then_some(brake.counted),
            released: brake.counted.released,
        },
        repairs_index: state.repairs_index,
        adopts: state.adopts,
        health,
        conditions,
        leak_ages: leak_ages(state),
        ..OperatorState::default()
    }
}
