//! The time for which the operator has seen each leak. No object records that time, and a diagnosis
//! needs it to tell whether calico-kube-controllers is late with a release.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;

use crate::observe::snapshot::StateSnapshot;

/// Maximum number of leaks whose ages are reported, which limits the size of a response.
const MAX_LEAKS: usize = 50_000;

/// Returns the time since the operator first saw each leak.
pub(crate) fn leak_ages(state: &StateSnapshot<'_>) -> BTreeMap<IpAddr, TimeDelta> {
    state
        .leaked()
        .take(MAX_LEAKS)
        .map(|(block, slot, entry)| (block.ip(slot), state.now.steady - entry.since))
        .collect()
}
