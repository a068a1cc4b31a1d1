//! Tries remedies for a shortage on a copy of the IPAM objects.

use std::net::IpAddr;

use futures::executor::block_on;
use ipam::capacity::Capacity;
use ipam::model::{Config, Pool};
use ipam_accounting::Time;
use ipnet::IpNet;

use super::{Need, Shortage};
use crate::Facts;

/// Changes of the cluster that are tried together.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// Addresses that are released.
    pub released: Vec<IpAddr>,
    /// Whether the cooldown of all released addresses has ended.
    pub has_cooled: bool,
    /// Another IPAM configuration.
    pub config: Option<Config>,
    /// A pool that is added or replaced, with its name.
    pub pool: Option<(String, Pool)>,
    /// A pool that is added to each list of named pools.
    pub also_named: Option<IpNet>,
}

/// What the pods of a shortage get. A greater result is a better one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outcome {
    /// Waiting pods that get an address.
    pub started: usize,
    /// Needs for which there is room afterwards.
    pub with_room: usize,
}

impl Outcome {
    /// Returns the result if all pods start, and there is room for the next ones.
    pub fn best(shortage: &Shortage) -> Self {
        Self {
            started: shortage.needs.values().sum(),
            with_room: shortage.needs.len(),
        }
    }
}

/// Returns the objects that the trials for a shortage need, if they enable no pool. `planned` is the
/// range of a pool that they may add.
pub(super) fn excerpt(
    facts: &Facts<'_>,
    capacity: &Capacity,
    shortage: &Shortage,
    planned: Option<IpNet>,
) -> Capacity {
    let needs = shortage.needs.keys();
    let requests = needs.map(|need| (need.request(facts), need.family, need.labels(facts)));
    capacity.excerpt(&Vec::from_iter(requests), planned.as_slice())
}

/// Makes the changes in a copy, and assigns the addresses of the waiting pods in it.
pub(super) fn try_out(
    facts: &Facts<'_>,
    capacity: &Capacity,
    shortage: &Shortage,
    changes: &Changes,
) -> Outcome {
    let cooldown = facts.config.map(Config::cooldown).unwrap_or_default();
    let now = match facts.now.checked_add_signed(cooldown + cooldown) {
        Some(later) if changes.has_cooled => later,
        _ => facts.now,
    };
    let mut capacity = capacity.clone();
    capacity.free(changes.released.iter().copied(), now);
    if let Some(config) = &changes.config {
        capacity = capacity.with_config(config.clone());
    }
    if let Some((name, pool)) = &changes.pool {
        capacity.put_pool(name, pool.clone());
    }
    let changed = |need: &Need| {
        let mut need = need.clone();
        if !need.named.is_empty() {
            need.named.extend(changes.also_named);
        }
        need
    };
    let needs = Vec::from_iter(shortage.needs.iter().map(|(need, n)| (changed(need), *n)));
    let mut outcome = Outcome::default();
    if needs.iter().any(|(_, pods)| *pods > 0) {
        let mut simulation = capacity.simulation(now);
        for (need, pods) in needs.iter().filter(|(_, pods)| *pods > 0) {
            let request = need.request(facts);
            let labels = need.labels(facts);
            let placed = block_on(simulation.assign(&request, need.family, &labels, *pods));
            outcome.started += placed.ips.len();
        }
        capacity = simulation.finish();
    }
    let with_room = needs
        .iter()
        .filter(|(need, _)| has_room(facts, &mut capacity, need, now));
    outcome.with_room = with_room.count();
    outcome
}

/// Returns whether one more pod with a need gets an address.
pub(super) fn has_room(facts: &Facts<'_>, capacity: &mut Capacity, need: &Need, now: Time) -> bool {
    let request = need.request(facts);
    let room = capacity.room(&request, need.family, need.labels(facts), 1, now);
    room.shortage.is_none()
}
