//! A snapshot of the operator's state, for reports and queries.

use std::collections::VecDeque;

use chrono::TimeDelta;
use ipam_accounting::inventory::{CachedBlock, Slot};

use crate::clocks::Now;
use crate::execute::event::ActionEvent;
use crate::execute::index_repair::IndexRepair;
use crate::observe::gauges::Gauges;
use crate::state::ledger::{LeakEntry, Ledger};
use crate::state::policy::Policy;
use crate::state::view::View;

/// The state of the operator at one moment.
#[derive(Clone, Copy)]
pub struct StateSnapshot<'a> {
    /// Cached cluster state.
    pub view: &'a View,
    /// Timers and other state that the operator remembers between passes.
    pub ledger: &'a Ledger,
    /// Effective policy.
    pub policy: &'a Policy,
    /// Whether the leak grace period is 0 although the operator's configuration does not say so.
    pub inherits_zero_grace: bool,
    /// Whether `gc.indexRepair` is `repair`.
    pub repairs_index: bool,
    /// Whether `gc.adopt` is set.
    pub adopts: bool,
    /// Assigned share from which a pool is marked as nearly full.
    pub nearly_full: f64,
    /// Number of addresses below which a node is low on room.
    pub low_room: u64,
    /// Current time.
    pub now: Now,
    /// The API server's clock minus the local clock; `None` if unknown, or on a dump.
    pub skew: Option<TimeDelta>,
    /// State of audits and index repair.
    pub index_repair: &'a IndexRepair,
    /// Recent actions, newest first.
    pub recent: &'a VecDeque<ActionEvent>,
}

impl<'a> StateSnapshot<'a> {
    /// Returns the gauges of this state.
    pub fn gauges(&self) -> Gauges<'a> {
        Gauges::new(self.view, self.ledger, self.policy, self.now)
    }

    /// Returns the known leaks with their allocations, in no particular order.
    pub(crate) fn leaked(&self) -> impl Iterator<Item = (&CachedBlock, &Slot, &LeakEntry)> {
        self.ledger.leaks().filter_map(|(cidr, ordinal, entry)| {
            let (_, block) = self.view.cache.block_of(cidr)?;
            Some((block, block.slot(ordinal)?, entry))
        })
    }
}
