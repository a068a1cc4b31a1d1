//! Why addresses are still leaked at the end of a simulation.

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::schedule::LeakState;
use ipam_diagnosis::{Facts, Fate, Step};
use ipam_inspect::release_rules::AnyLeakState;
use serde::Serialize;

use super::HeldLeak;
use crate::execute::event::ActionEvent;
use crate::observe::snapshot::StateSnapshot;
use crate::plan::brake::is_counted_by_brake;
use crate::state::brake::BrakeState;
use crate::state::policy::Mode;

/// The leaks that a simulation has left.
#[derive(Clone, Debug)]
pub struct Remaining {
    /// Number of leaked addresses in each state.
    pub(super) by_state: BTreeMap<AnyLeakState, u64>,
    /// The addresses that the circuit breaker holds back, or would in enforce mode.
    pub(crate) braked: Vec<HeldLeak>,
}

/// The releases that the circuit breaker holds back, and the numbers that exceed its limit.
#[derive(Clone, Debug, Serialize)]
pub struct BreakerHold {
    /// Number of addresses that it holds back.
    pub held: u64,
    /// Number of addresses that were released within its window.
    pub released: u64,
    /// Number of allocated addresses of pods and VMs.
    pub total: u64,
    /// The value of `brake.maxShare`.
    pub limit: f64,
    /// What to do about it on a cluster.
    pub steps: Vec<Step>,
}

impl Remaining {
    /// Examines an operator whose simulation has ended with these events.
    pub(crate) fn new(state: &StateSnapshot<'_>, events: &[ActionEvent]) -> Self {
        let cache = &state.view.cache;
        let gauges = state.gauges();
        let breaker_holds = breaker_holds(state);
        let why = match state.policy.mode {
            Mode::Enforce => "the circuit breaker holds back its release",
            Mode::Audit => "in enforce mode, the circuit breaker would hold back its release",
        };
        let previews = events.iter().filter(|event| event.preview);
        let previewed: BTreeSet<_> = previews.filter_map(|event| event.ip).collect();
        let mut by_state = BTreeMap::new();
        let mut braked = Vec::new();
        for (block, slot, entry) in state.leaked() {
            let ip = block.ip(slot);
            // A tunnel address waits for the rest of its node, which only the mode keeps.
            let leak_state = if previewed.contains(&ip) {
                LeakState::Audit.into()
            } else {
                gauges.state(block, slot, entry)
            };
            *by_state.entry(leak_state).or_default() += 1;
            if breaker_holds
                && matches!(
                    leak_state.basic(),
                    Some(LeakState::Audit | LeakState::Brake)
                )
                && is_counted_by_brake(state.view, state.ledger, slot)
            {
                let handle = slot.handle().map(|h| cache.handle_text(h).into());
                braked.push(HeldLeak {
                    ip,
                    handle,
                    why: why.into(),
                });
            }
        }
        Self { by_state, braked }
    }
}

impl BreakerHold {
    /// Returns what the circuit breaker holds back at the end of a simulation.
    pub(crate) fn of(state: &StateSnapshot<'_>, facts: &Facts<'_>) -> Option<Self> {
        let counted = state.ledger.brake.counted;
        breaker_holds(state).then(|| Self {
            held: counted.due,
            released: counted.released,
            total: counted.total,
            limit: state.policy.brake.share,
            steps: facts.forecast().steps(Fate::Breaker),
        })
    }
}

/// Returns whether the circuit breaker is engaged, or would engage on a change to enforce mode.
fn breaker_holds(state: &StateSnapshot<'_>) -> bool {
    let brake = &state.ledger.brake;
    let policy = state.policy;
    match policy.mode {
        Mode::Enforce => brake.state() == BrakeState::Engaged,
        Mode::Audit => (brake.counted).holds(&policy.brake, policy.allow, state.now.wall),
    }
}
