//! The rule of the circuit breaker, by which the operator holds back releases and every forecast
//! of a release knows that it will.

use std::collections::HashMap;

use chrono::{DateTime, SubsecRound as _, TimeDelta, Utc};
use ipam_accounting::facts::{NodeId, OwnerClass};
use ipam_accounting::inventory::{AllocRef, Slot};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipam_objects::text::to_rfc3339;

/// Threshold of the circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limit {
    /// Share of the allocations that may be released within the window, from 0 to 1; 1 disables the
    /// circuit breaker.
    pub share: f64,
    /// Minimum number of affected addresses before the circuit breaker can engage.
    pub addresses: u64,
    /// Sliding window over which past releases count towards the limit.
    pub window: TimeDelta,
}

impl Default for Limit {
    /// Half of the allocations, at least 100 addresses, within one hour.
    fn default() -> Self {
        Self {
            share: 0.5,
            addresses: 100,
            window: TimeDelta::hours(1),
        }
    }
}

/// Permission to release addresses although the circuit breaker would engage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// Maximum number of addresses.
    pub up_to: u64,
    /// End of the permission, by the wall clock.
    pub until: Time,
}

/// Numbers on which the circuit breaker decides. Only addresses of pods and VMs whose nodes are not
/// known to have departed are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// Leaks whose wait is over.
    pub due: u64,
    /// Allocated addresses. 0 if there are too few leaks for the circuit breaker to engage.
    pub total: u64,
    /// Addresses released within the window.
    pub released: u64,
}

impl Counted {
    /// Returns the numbers that the circuit breaker will see when the waits of `leaks` are over.
    /// These must be the leaks that nothing else keeps.
    pub fn forecast(cache: &Inventory, leaks: impl IntoIterator<Item = AllocRef>) -> Self {
        let mut aliases = HashMap::new();
        let mut counts = |slot: &&Slot| {
            is_counted(cache, slot, |node| {
                let is_alias = || cache.aliased_node(node).is_some();
                *aliases.entry(node).or_insert_with(is_alias)
            })
        };
        let leaked = leaks.into_iter().filter_map(|at| Some(cache.slot(at)?.1));
        let all = cache.blocks().flat_map(|(_, block)| block.slots.iter());
        Self {
            due: leaked.filter(&mut counts).count() as u64,
            total: all.filter(counts).count() as u64,
            released: 0,
        }
    }

    /// Returns whether the limit is exceeded.
    pub fn trips(&self, limit: &Limit) -> bool {
        let affected = self.due + self.released;
        self.due > 0
            && affected >= limit.addresses
            && affected as f64 > limit.share * (self.total + self.released) as f64
    }

    /// Returns whether releases are held back: the limit is exceeded, and no allowance that is
    /// valid at `now` covers them all.
    pub fn holds(&self, limit: &Limit, allow: Option<Allowance>, now: Time) -> bool {
        let is_permitted = allow.is_some_and(|allow| now < allow.until && self.due <= allow.up_to);
        self.trips(limit) && !is_permitted
    }

    /// Returns the share of the allocations that would be released, including those released within
    /// the window.
    pub fn share(&self) -> f64 {
        let allocations = self.total + self.released;
        if allocations == 0 {
            0.0
        } else {
            (self.due + self.released) as f64 / allocations as f64
        }
    }
}

/// Describes the total that the circuit breaker compares with its limit, without a final full stop.
pub fn total_and_limit(counted: Counted, limit: &Limit) -> String {
    let affected = counted.due + counted.released;
    let total = counted.total + counted.released;
    let window = match limit.window.num_minutes().max(1) {
        60 => "an hour".into(),
        minutes => format!("{minutes} min"),
    };
    // Without rounding, 0.07 would become 7.000000000000001.
    let percent = (limit.share * 1e6).round() / 1e4;
    let text = format!(
        "{affected} of {total} pod and VM addresses would be released within {window}. The limit \
         (brake.maxShare) is {percent}%"
    );
    with_past_releases(text, counted.released)
}

/// Adds to a description of the circuit breaker how many of the counted addresses are gone, because
/// these may need a recovery. Neither text has a final full stop.
pub fn with_past_releases(text: String, released: u64) -> String {
    match released {
        0 => text,
        _ => {
            format!("{text}. The operator has already released {released} of the counted addresses")
        }
    }
}

/// Returns whether the circuit breaker counts an allocation: the owner must be a pod or VM whose
/// node is not known to have departed. `is_alias` says whether an absent node is only another name
/// of an existing one.
pub fn is_counted(cache: &Inventory, slot: &Slot, is_alias: impl FnOnce(NodeId) -> bool) -> bool {
    let has_departed = |node| cache.node(node).is_absent() && !is_alias(node);
    matches!(slot.class(), OwnerClass::Pod(_) | OwnerClass::Vm(_))
        && !slot.node().is_some_and(has_departed)
}

/// Returns the setting of the operator that permits the release of a number of addresses for an
/// hour although the circuit breaker is engaged.
pub fn brake_allowance(addresses: u64, now: DateTime<Utc>) -> String {
    let until = end_of_allowance(now);
    format!("brake: {{allow: {{upTo: {addresses}, until: \"{until}\"}}}}")
}

/// The largest `brake.allow.upTo`.
const MAX_ALLOWANCE: u64 = 1_000_000;

/// How to use [`proposed_permit`], as sentences without a final full stop.
pub const PROPOSAL: &str = "In your values file, put the following line under `brake` in the \
    existing `config`, replacing any `allow`, and apply the file. The permit lasts one hour, and \
    includes a margin for new leaks";

/// Returns the line of YAML that permits the `due` releases.
///
/// The line omits its parents `config` and `brake`. If a values file has a key twice, Helm silently
/// discards all settings under the first one.
pub fn proposed_permit(due: u64, now: DateTime<Utc>) -> String {
    let margin = due.div_ceil(20).max(5);
    let up_to = due.saturating_add(margin).min(MAX_ALLOWANCE);
    let until = end_of_allowance(now);
    format!("allow: {{upTo: {up_to}, until: \"{until}\"}}")
}

fn end_of_allowance(now: DateTime<Utc>) -> String {
    to_rfc3339((now + TimeDelta::hours(1)).trunc_subsecs(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_allowance_for_all_releases_lifts_the_limit() {
        let now = Time::UNIX_EPOCH;
        let holds = |due, total, allow: Option<(u64, i64)>| {
            let allow = allow.map(|(up_to, seconds)| Allowance {
                up_to,
                until: now + TimeDelta::seconds(seconds),
            });
            let released = 0;
            let counted = Counted {
                due,
                total,
                released,
            };
            counted.holds(&Limit::default(), allow, now)
        };
        assert!(holds(100, 199, None));
        assert!(!holds(100, 200, None), "exactly half");
        assert!(!holds(99, 99, None), "too few");
        assert!(!holds(100, 199, Some((100, 1))));
        assert!(holds(100, 199, Some((99, 1))), "too small");
        assert!(holds(100, 199, Some((100, 0))), "expired");
    }

    #[test]
    fn past_releases_alone_do_not_exceed_the_limit() {
        for (due, trips) in [(0, false), (1, true)] {
            let counted = Counted {
                due,
                total: 10,
                released: 100,
            };
            assert_eq!(counted.trips(&Limit::default()), trips, "{due}");
        }
    }

    #[test]
    fn the_total_includes_the_earlier_releases() {
        let counted = Counted {
            due: 113,
            total: 148,
            released: 148,
        };
        let limit = Limit {
            share: 0.07,
            ..Limit::default()
        };
        let text = total_and_limit(counted, &limit);
        assert!(
            text.starts_with("261 of 296 ") && text.contains(" 7%."),
            "{text}"
        );
        assert!(text.contains("already released 148 "), "{text}");
    }

    #[test]
    fn a_proposed_permit_has_a_margin_and_is_valid() {
        for (due, up_to) in [(1, 6), (100, 105), (234, 246), (u64::MAX, 1_000_000)] {
            let values = proposed_permit(due, Time::UNIX_EPOCH);
            assert!(values.contains(&format!("upTo: {up_to},")), "{values}");
        }
    }

    #[test]
    fn the_suggested_allowance_lasts_an_hour() {
        let now = "2026-01-01T10:00:00.5Z".parse().expect("a time");
        assert_eq!(
            brake_allowance(812, now),
            r#"brake: {allow: {upTo: 812, until: "2026-01-01T11:00:00Z"}}"#
        );
    }
}
