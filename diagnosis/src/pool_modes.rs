//! Pools that use one encapsulation mode, and do not state the other.

use ipam::Row;
use ipam::model::PoolKind;
use ipam::pools::Family;
use ipam_accounting::plural::quantity;
use ipam_objects::wire::Encapsulation;

use crate::step::MAX_COMMANDS;
use crate::{Affected, Area, Facts, Problem, ProblemKind, Severity, Step, changes};

/// What such pools can cause.
pub(crate) const HARM: &str =
    "Felix may exit at every start, which cuts the pods of its node off the network";

/// A pool that lacks a mode.
pub(crate) struct Incomplete<'a> {
    pub pool: &'a str,
    field: &'static str,
}

impl<'a> Incomplete<'a> {
    fn new(row: &'a Row<PoolKind>) -> Option<Self> {
        Some(Self {
            pool: &row.key,
            field: Encapsulation::read(row)?.missing_mode?,
        })
    }

    /// Returns the step that patches the stored object. The Tigera operator does not revert the
    /// patch, which leaves the encapsulation as it is.
    fn patch(&self, facts: &Facts<'_>) -> Step {
        let Self { pool, field } = self;
        Step::run(
            format!("set `{field}: Never` in pool {pool}"),
            changes::set_field(&facts.pool_object(pool), field, "Never".into()),
        )
    }
}

/// Returns the steps that patch the first of these pools.
pub(crate) fn patches(facts: &Facts<'_>, pools: &[Incomplete<'_>]) -> Vec<Step> {
    pools
        .iter()
        .take(MAX_COMMANDS)
        .map(|pool| pool.patch(facts))
        .collect()
}

/// Returns the note on such pools. It needs nobody, because a setting of Felix or a later version
/// of Calico can make them harmless.
pub(crate) fn note(facts: &Facts<'_>) -> Option<Problem> {
    let pools: Vec<_> = facts.pools.iter().filter_map(Incomplete::new).collect();
    if pools.is_empty() {
        return None;
    }
    let mut steps = patches(facts, &pools);
    if steps.len() < pools.len() {
        steps.push(Step::ask_doctor(
            "then check again to get the steps for the other pools",
        ));
    }
    let count = quantity(pools.len(), "pool lacks", "pools lack");
    Some(Problem {
        needs_person: false,
        affected: Affected::of(pools.iter().map(|incomplete| incomplete.pool)),
        evidence: vec![
            format!(
                "unless another pool with the same encapsulation and IP family states both, {HARM}"
            ),
            "Calico's API server and calicoctl show both modes even if one is not stored".into(),
        ],
        steps,
        ..Problem::new(
            ProblemKind::PoolLacksMode,
            Area::Pools,
            Severity::Risk,
            format!("{count} ipipMode or vxlanMode"),
        )
        .with_detail("Felix may fail to start")
    })
}

/// Returns the other pools with the encapsulation and the family of a pool, if all of them lack a
/// mode. Felix also counts disabled pools.
pub(crate) fn left_without<'a>(facts: &Facts<'a>, deleted: &Row<PoolKind>) -> Vec<Incomplete<'a>> {
    let family = |row: &Row<PoolKind>| row.value.cidr.clone().ok().map(Family::of);
    let own = Encapsulation::read(deleted).unwrap_or_default();
    let is_shared = |other: Encapsulation| own.ipip && other.ipip || own.vxlan && other.vxlan;
    facts
        .pools
        .iter()
        .filter(|row| row.key != deleted.key && !row.value.deleting)
        .filter(|row| family(row) == family(deleted))
        .filter(|row| Encapsulation::read(row).is_some_and(is_shared))
        .map(Incomplete::new)
        .collect::<Option<_>>()
        .unwrap_or_default()
}
