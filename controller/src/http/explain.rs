//! Explains the state of an address and what will happen to it (`/explain`).

use std::net::IpAddr;

use ipam_accounting::explain::Explanation;
use ipam_accounting::schedule::Wait;
use ipam_inspect::explained;
use ipam_inspect::release_rules::{AnyLeakState, Obstacle};
use ipam_objects::text::to_rfc3339;
use serde_json::{Value, json};

use crate::observe::snapshot::StateSnapshot;
use crate::state::opt_outs::ActiveOptOuts;

/// Returns what is known about an address, what its release waits for, and what would change this.
pub fn explain(state: &StateSnapshot<'_>, ip: IpAddr) -> Value {
    let StateSnapshot {
        view,
        ledger,
        policy,
        now,
        ..
    } = *state;
    let explanation = Explanation::of(&view.cache, ip);
    let mut out = explained(&explanation);
    if let Err(why) = view.gate() {
        out["notDeciding"] = why.to_string().into();
    }
    let Some(a) = &explanation.allocation else {
        return out;
    };
    let Some((block, slot)) = view.cache.slot(a.at) else {
        return out;
    };
    if let Some(because) =
        ActiveOptOuts::new(&view.cache, &view.annotated, &policy.opt_outs).allocation(block, slot)
    {
        out["optedOut"] = json!({ "by": because.as_str() });
    }
    let Some(entry) = ledger.leak(block.cidr, slot.ordinal) else {
        return out;
    };
    let leak_state = state.gauges().state(block, slot, entry);
    out["state"] = leak_state.as_str().into();
    out["since"] = to_rfc3339(now.wall(entry.since)).into();
    out["waitsFor"] = waits_for(entry.wait).into();
    // While the node is not ready, the grace period stands still.
    if !matches!(entry.held, Some(Obstacle::NodeNotReady(_)))
        && leak_state != AnyLeakState::Kept
        && let Some(due) = policy.limits.due(entry.wait, entry.since)
    {
        out["due"] = to_rfc3339(now.wall(due)).into();
    }
    if let Some(by) = entry.held {
        out["held"] = by.reason().into();
    }
    out
}

fn waits_for(wait: Wait) -> &'static str {
    match wait {
        Wait::Now => "nothing, because the node has departed",
        Wait::Grace => "the leak grace period",
        Wait::VmGrace => "the leak grace period of VMs",
        Wait::WithNode => "the release of all other addresses of the departed node",
    }
}
