//! Why addresses are still leaked at the end of a simulation.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::Time;
use ipam_accounting::schedule::LeakState;

use crate::clocks::Now;
use crate::execute::event::ActionEvent;
use crate::observe::gauges::Gauges;
use crate::operator::Operator;
use crate::state::brake::{BrakeState, Counted, Limit};
use crate::state::policy::Mode;

/// The leaks that a simulation has left.
#[derive(Clone, Debug)]
pub struct Remaining {
    /// Number of leaked addresses in each state.
    pub(super) by_state: BTreeMap<LeakState, u64>,
    /// Set if the circuit breaker is engaged, or would engage on a change to enforce mode.
    pub(super) breaker: Option<ExceededLimit>,
}

/// The limit of the circuit breaker, and the numbers that exceed it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExceededLimit {
    pub(super) limit: Limit,
    pub(super) counted: Counted,
}

impl Remaining {
    /// Examines an operator whose simulation has ended with these events.
    pub(crate) fn new(operator: &Operator, events: &[ActionEvent], now: Time) -> Self {
        let policy = operator.policy();
        let gauges = Gauges::new(&operator.view, &operator.ledger, &policy, Now::both(now));
        let previews = events.iter().filter(|event| event.preview);
        let previewed: BTreeSet<_> = previews.filter_map(|event| event.ip).collect();
        let mut by_state = BTreeMap::new();
        for (cidr, ordinal, entry) in operator.ledger.leaks() {
            if let Some((_, block)) = operator.view.cache.block_of(cidr)
                && let Some(slot) = block.slot(ordinal)
            {
                // A tunnel address waits for the rest of its node, which only the mode keeps.
                let state = if previewed.contains(&block.ip(slot)) {
                    LeakState::Audit
                } else {
                    gauges.state(block, slot, entry)
                };
                *by_state.entry(state).or_default() += 1;
            }
        }
        let brake = &operator.ledger.brake;
        let holds_back = match policy.mode {
            Mode::Enforce => brake.state() == BrakeState::Engaged,
            Mode::Audit => brake.counted.holds(&policy.brake, policy.allow, now),
        };
        let breaker = holds_back.then_some(ExceededLimit {
            limit: policy.brake,
            counted: brake.counted,
        });
        Self { by_state, breaker }
    }
}
