//! Applies the [recheck](ipam_inspect::recheck) to the releases of a plan.

use chrono::TimeDelta;
use ipam_accounting::{Inventory, Verdict};
pub use ipam_inspect::recheck::{ClusterRecheck, LiveNode, NoRecheck, Recheck, WholeNode};
use ipam_inspect::recheck::{LiveEvidence, Objection, Terms};

use crate::execute::guard::Refusal;
use crate::plan::Leaked;

/// Returns why a leak must not be released, or `None` if `fresh` confirms the release.
pub(crate) fn refusal(
    cache: &Inventory,
    fresh: &LiveEvidence<'_>,
    leak: &Leaked,
    cooldown: TimeDelta,
) -> Option<Refusal> {
    let Some((block, slot)) = cache.slot(leak.at) else {
        return Some(Refusal::Stale);
    };
    if slot.seq != leak.seq || slot.entry != leak.entry || block.ip(slot) != leak.ip {
        return Some(Refusal::Stale);
    }
    let terms = Terms {
        scheduled: true,
        unowned: false,
        cooldown,
    };
    let refusal = match fresh.objection(leak.at, leak.wait, terms)? {
        Objection::NotLeaked(Verdict::Unknown(_)) | Objection::Young => Refusal::Unknown,
        Objection::NotLeaked(_) | Objection::FreesUsed => Refusal::InUse,
        Objection::OptedOut => Refusal::OptedOut,
        Objection::NodePresent if fresh.unready_node_at(leak.ip).is_some() => Refusal::NodeNotReady,
        Objection::NodePresent => Refusal::NodePresent,
    };
    Some(refusal)
}

#[cfg(test)]
mod tests;
