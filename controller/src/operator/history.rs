//! Converts between the ledger and the [history](crate::state::history) that outlives a process.

use std::collections::{BTreeMap, BTreeSet};

use chrono::DateTime;
use ipam_accounting::Time;
use ipnet::IpNet;

use crate::clocks::Now;
use crate::plan::Action;
use crate::plan::brake::counts;
use crate::state::brake::{Allowance, BrakeState};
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
fn by_server(policy: &Policy, now: Now) -> Now {
    let wall = policy.server_time(now).unwrap_or(now.wall);
    Now { wall, ..now }
}

/// Records the history of the leader as it will be once `actions` are done.
pub(super) fn record(view: &View, ledger: &Ledger, actions: &[Action], policy: &Policy, now: Now) {
    let now = by_server(policy, now);
    // Times are rounded up, so that nothing leaves a window early.
    let stamp = |at: Time, step: i64| {
        let at = now.wall(at);
        let seconds = at.timestamp() + i64::from(at.timestamp_subsec_nanos() > 0);
        u32::try_from((seconds + step - 1) / step * step).unwrap_or(u32::MAX)
    };
    let small = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
    let leaks = actions.iter().flat_map(|action| match action {
        Action::Release(members) => members.as_slice(),
        _ => &[],
    });
    let slots = leaks.filter_map(|leak| view.cache.slot(leak.at));
    let planned = slots.filter(|(_, slot)| counts(view, ledger, slot)).count() as u64;
    let brake = &ledger.brake;
    let mut released = BTreeMap::<u32, u32>::new();
    let step = (policy.brake.window.num_seconds() / INTERVALS).max(1);
    let next = (planned > 0).then_some((now.steady, planned));
    for (at, count) in brake.released.iter().copied().chain(next) {
        let sum = released.entry(stamp(at, step)).or_default();
        *sum = sum.saturating_add(small(count));
    }
    let is_allowed = matches!(brake.state(), BrakeState::Allowed(_));
    let departures = ledger.departures.recent().into_iter().take(MAX_DEPARTURES);
    ledger.journal.record(History {
        released,
        engaged: brake.state() == BrakeState::Engaged,
        allowance: brake.used.map(|(allowance, used)| UsedAllowance {
            up_to: allowance.up_to,
            until: allowance.until.to_rfc3339(),
            used: small(used + if is_allowed { planned } else { 0 }),
        }),
        departed: departures.map(|(node, at)| (node, stamp(at, 1))).collect(),
        pools: excluded_pools(view, policy),
    });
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
    let now = by_server(policy, now);
    let time = |seconds: u32| {
        let at = Time::from_timestamp(seconds.into(), 0).unwrap_or(now.wall);
        now.steady(at).min(now.steady)
    };
    let released = history.released.into_iter();
    ledger.brake.released = released.map(|(at, n)| (time(at), n.into())).collect();
    if let Some((last, _)) = ledger.brake.released.last() {
        ledger.bucket.set(0, *last);
    }
    // A new ledger has no leak that is due, so there is nothing to hold back.
    if history.engaged && ledger.observed.is_some() {
        ledger.brake.state = BrakeState::Engaged;
    }
    ledger.brake.used = history.allowance.and_then(|stored| {
        let until = DateTime::parse_from_rfc3339(&stored.until).ok()?.to_utc();
        let up_to = stored.up_to;
        Some((Allowance { up_to, until }, stored.used.into()))
    });
    let departures = &mut ledger.departures;
    let alive: BTreeSet<u32> = departures.alive.iter().map(|name| digest(name)).collect();
    let departed = history
        .departed
        .into_iter()
        .filter(|(node, _)| !alive.contains(node));
    departures.inherited = departed.map(|(node, at)| (node, time(at))).collect();
    for (name, cidr) in history.pools {
        view.annotated.recall_pool(name, cidr);
    }
}
