//! Converts between the ledger and the [history](crate::state::history) that outlives a process.

use std::collections::{BTreeMap, BTreeSet};

use chrono::DateTime;
use ipam_accounting::Time;
use ipnet::IpNet;

use crate::clocks::Now;
use crate::plan::Action;
use crate::plan::brake::is_counted_by_brake;
use crate::state::brake::{Allowance, Brake, BrakeState, Inherited, PermitUse, Releases};
use crate::state::departures::digest;
use crate::state::history::{History, UsedAllowance};
use crate::state::ledger::Ledger;
use crate::state::opt_outs::ActiveOptOuts;
use crate::state::policy::Policy;
use crate::state::view::View;

/// Number of intervals into which the window of the circuit breaker is divided.
const INTERVALS: i64 = 60;
/// Maximum number of departures in a history, which must fit into an annotation.
const MAX_DEPARTURES: usize = 5000;

/// Returns the monotonic clock together with the API server's, on which all replicas agree.
fn with_server_time(policy: &Policy, now: Now) -> Now {
    let wall = policy.server_time(now).unwrap_or(now.wall);
    Now { wall, ..now }
}

/// Returns the seconds since 1970, rounded up to a multiple of `step` so that nothing leaves a
/// window early.
fn unix_seconds_rounded_up(at: Time, step: i64) -> u32 {
    let seconds = at.timestamp() + i64::from(at.timestamp_subsec_nanos() > 0);
    u32::try_from((seconds + step - 1) / step * step).unwrap_or(u32::MAX)
}

fn saturating_u32(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Records the history of the leader as it will be once `actions` are done.
pub(super) fn record(view: &View, ledger: &Ledger, actions: &[Action], policy: &Policy, now: Now) {
    let now = with_server_time(policy, now);
    let brake = &ledger.brake;
    let planned = count_planned_releases(view, ledger, actions);
    let next = Releases {
        at: now.steady,
        count: planned,
        permitted: brake.permitted_of(planned),
    };
    let all = || brake.released.iter().chain([&next]);
    ledger.journal.record(History {
        released: by_interval(all().map(|r| (r.at, r.count)), policy, now),
        permitted: by_interval(all().map(|r| (r.at, r.permitted)), policy, now),
        engaged: brake.state() == BrakeState::Engaged,
        allowance: used_permit(brake, planned),
        departed: recent_departures(ledger, now),
        pools: excluded_pools(view, policy),
    });
}

/// Returns how many of the addresses that `actions` release are counted by the circuit breaker.
fn count_planned_releases(view: &View, ledger: &Ledger, actions: &[Action]) -> u64 {
    let leaks = actions.iter().flat_map(|action| match action {
        Action::Release(members) => members.as_slice(),
        _ => &[],
    });
    leaks
        .filter_map(|leak| view.cache.slot(leak.at))
        .filter(|(_, slot)| is_counted_by_brake(view, ledger, slot))
        .count() as u64
}

/// Sums up numbers of releases by the end of the interval of their time.
fn by_interval(
    releases: impl Iterator<Item = (Time, u64)>,
    policy: &Policy,
    now: Now,
) -> BTreeMap<u32, u32> {
    let step = (policy.brake.window.num_seconds() / INTERVALS).max(1);
    let mut sums = BTreeMap::<u32, u32>::new();
    for (at, count) in releases.filter(|(_, count)| *count > 0) {
        let interval_end = unix_seconds_rounded_up(now.wall(at), step);
        let sum = sums.entry(interval_end).or_default();
        *sum = sum.saturating_add(saturating_u32(count));
    }
    sums
}

/// Returns the last permit. The `planned` releases count as used if they happen under it.
fn used_permit(brake: &Brake, planned: u64) -> Option<UsedAllowance> {
    let PermitUse { permit, released } = brake.permit_use?;
    Some(UsedAllowance {
        up_to: permit.up_to,
        until: permit.until.to_rfc3339(),
        used: saturating_u32(released + brake.permitted_of(planned)),
    })
}

/// Returns the times of recent departures, by the digest of the node's name.
fn recent_departures(ledger: &Ledger, now: Now) -> BTreeMap<u32, u32> {
    ledger
        .departures
        .recent()
        .into_iter()
        .take(MAX_DEPARTURES)
        .map(|(node, at)| (node, unix_seconds_rounded_up(now.wall(at), 1)))
        .collect()
}

/// Returns the last known CIDRs of the pools that the configuration excludes.
fn excluded_pools(view: &View, policy: &Policy) -> BTreeMap<String, IpNet> {
    let opt_outs = ActiveOptOuts::new(&view.cache, &view.annotated, &policy.opt_outs);
    opt_outs.configured_pools().collect()
}

/// Adds the excluded pools to the history. A leader does this even if it may not act, since a pool
/// can be replaced at any time, and is split only while the datastore is locked. It forgets none:
/// its view may be incomplete, and a mistake in the opt-outs may be the reason of a pause.
pub(super) fn remember_pools(view: &View, ledger: &Ledger, policy: &Policy) {
    let excluded = excluded_pools(view, policy);
    ledger.journal.change_pools(|pools| pools.extend(excluded));
}

/// Removes the pools that are no longer excluded from the history, which must have been recalled.
pub(super) fn forget_pools(view: &View, ledger: &Ledger, policy: &Policy) {
    let excluded = excluded_pools(view, policy);
    ledger
        .journal
        .change_pools(|pools| pools.retain(|name, _| excluded.contains_key(name)));
}

/// Takes over the history of earlier leaders, if it has changed or the ledger is new.
pub(super) fn recall(view: &mut View, ledger: &mut Ledger, policy: &Policy, now: Now) {
    let Some((generation, history)) = ledger.journal.newer_than(ledger.recalled) else {
        return;
    };
    ledger.recalled = Some(generation);
    let now = with_server_time(policy, now);
    let steady_time = |seconds: u32| {
        let at = Time::from_timestamp(seconds.into(), 0).unwrap_or(now.wall);
        now.steady(at).min(now.steady)
    };
    ledger.brake.released = history
        .released
        .into_iter()
        .map(|(at, count)| Releases {
            at: steady_time(at),
            count: count.into(),
            permitted: history
                .permitted
                .get(&at)
                .map_or(0, |n| count.min(*n).into()),
        })
        .collect();
    ledger.brake.inherited = Some(if history.engaged || !history.permitted.is_empty() {
        Inherited::Backlog
    } else {
        Inherited::Clear
    });
    if let Some(last) = ledger.brake.released.last() {
        ledger.bucket.set(0, last.at);
    }
    // A new ledger has no leak that is due, so there is nothing to hold back.
    if history.engaged && ledger.observed.is_some() {
        ledger.brake.state = BrakeState::Engaged;
    }
    ledger.brake.permit_use = history.allowance.and_then(|stored| {
        let until = DateTime::parse_from_rfc3339(&stored.until).ok()?.to_utc();
        let up_to = stored.up_to;
        Some(PermitUse {
            permit: Allowance { up_to, until },
            released: stored.used.into(),
        })
    });
    let departures = &mut ledger.departures;
    let alive: BTreeSet<u32> = departures.alive.iter().map(|name| digest(name)).collect();
    let departed = history
        .departed
        .into_iter()
        .filter(|(node, _)| !alive.contains(node));
    departures.inherited = departed.map(|(node, at)| (node, steady_time(at))).collect();
    for (name, cidr) in history.pools {
        view.annotated.recall_pool(name, cidr);
    }
}

#[cfg(test)]
mod tests;
