//! The leaks that the circuit breaker still expects to be released.
//!
//! A leak can stop being due for a moment: its node is not ready, an opt-out keeps it, or its
//! verdict is uncertain. The circuit breaker must not take that for the end of a backlog. So a leak
//! stays outstanding until its allocation ends, or until something is known to use the address.

use std::collections::BTreeMap;

use ipam_accounting::inventory::Slot;
use ipam_accounting::judge::InUse;
use ipam_accounting::{Time, Verdict};
use ipnet::IpNet;

use crate::state::ledger::SharedMap;

/// An allocation that is leaked, or that may still turn out to be.
#[derive(Clone, Copy, Debug)]
struct OutstandingLeak {
    seq: i64,
    /// When the leak was last due, for this leader or possibly for an earlier one.
    last_due: Option<Time>,
}

/// The outstanding leaks, by block and ordinal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outstanding {
    by_block: SharedMap<IpNet, BTreeMap<u16, OutstandingLeak>>,
}

/// Returns whether a verdict shows that an address is in use. Uncertain verdicts do not.
pub(crate) fn is_proven_in_use(verdict: Verdict) -> bool {
    matches!(verdict, Verdict::InUse(why) if why != InUse::NotReportedYet)
}

impl Outstanding {
    /// Updates a block from the verdicts on those of its allocations that are not proven in use.
    pub(crate) fn update(&mut self, block: IpNet, unproven: &[(&Slot, Verdict)]) {
        if unproven.is_empty() && !self.by_block.contains_key(&block) {
            return;
        }
        let before = self.by_block.remove(&block).unwrap_or_default();
        let mut leaks = BTreeMap::new();
        for (slot, verdict) in unproven {
            let known = before.get(&slot.ordinal);
            if let Some(known) = known.filter(|known| known.seq == slot.seq) {
                leaks.insert(slot.ordinal, *known);
            } else if verdict.leak().is_some() {
                let new = OutstandingLeak {
                    seq: slot.seq,
                    last_due: None,
                };
                leaks.insert(slot.ordinal, new);
            }
        }
        if !leaks.is_empty() {
            self.by_block.insert(block, leaks);
        }
    }

    /// Records that an allocation is due at `now`.
    pub(crate) fn mark_due(&mut self, block: IpNet, slot: &Slot, now: Time) {
        let leak = OutstandingLeak {
            seq: slot.seq,
            last_due: Some(now),
        };
        let leaks = self.by_block.entry(block).or_default();
        leaks.insert(slot.ordinal, leak);
    }

    /// Forgets a block that does not exist any more.
    pub(crate) fn remove_block(&mut self, block: IpNet) {
        self.by_block.remove(&block);
    }

    /// Returns the block and the ordinal of each leak that has been due, and when it last was.
    pub(crate) fn once_due(&self) -> impl Iterator<Item = (IpNet, u16, Time)> {
        self.by_block.iter().flat_map(|(block, leaks)| {
            leaks
                .iter()
                .filter_map(|(ordinal, leak)| Some((*block, *ordinal, leak.last_due?)))
        })
    }

    /// Returns the block and the ordinal of each outstanding leak.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (IpNet, u16)> {
        self.by_block
            .iter()
            .flat_map(|(block, leaks)| leaks.keys().map(|ordinal| (*block, *ordinal)))
    }
}
