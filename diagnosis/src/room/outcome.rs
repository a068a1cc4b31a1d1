//! What the pods of a shortage get after the changes of a trial.

use std::collections::BTreeMap;

use ipam::capacity::Capacity;
use ipam_accounting::facts::NodeId;
use ipam_accounting::inventory::BlockOwner;

use crate::Facts;
use crate::need::{Need, PodNeeds};
use crate::placement::{Host, Placement};
use crate::trial::Trial;

/// What some pods get. A greater result is a better one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outcome {
    /// Waiting pods that get all of their addresses.
    pub started: usize,
    /// Kinds of pods for which there is room afterwards.
    pub with_room: usize,
}

/// Kinds of pods, each with the number of those that wait.
pub(super) type Queue = BTreeMap<PodNeeds, usize>;

impl Outcome {
    /// Returns the result if all pods start, and there is room for the next ones.
    pub(super) fn best(queue: &Queue) -> Self {
        Self {
            started: queue.values().sum(),
            with_room: queue.len(),
        }
    }

    /// Assigns the addresses of the waiting pods in a copy.
    pub(super) fn simulated(facts: &Facts<'_>, trial: &Trial<'_>, queue: &Queue) -> Self {
        let mut capacity = trial.copy_for(queue.keys());
        let mut outcome = Self::default();
        // calico-node asks again by itself, so its tunnel takes the first address that becomes free.
        let mut tunnels = BTreeMap::new();
        for PodNeeds { node, needs } in queue.keys() {
            let waiting = needs.iter().filter(|need| {
                !need.is_of_tunnel()
                    && trial
                        .waiting_tunnels()
                        .nodes
                        .contains(&(*node, need.family))
            });
            tunnels.extend(waiting.map(|need| ((*node, need.family), need)));
        }
        if !tunnels.is_empty() || queue.values().any(|count| *count > 0) {
            let mut placement = Placement::new(capacity, Default::default(), trial.now());
            for ((node, _), need) in tunnels {
                placement.pods(&Host::of(facts.cache, node), std::slice::from_ref(need), 1);
            }
            for (pods, count) in queue.iter().filter(|(_, count)| **count > 0) {
                let host = Host::of(facts.cache, pods.node);
                outcome.started += placement.pods(&host, &pods.needs, *count).count;
            }
            capacity = placement.finish().capacity;
        }
        for PodNeeds { node, needs } in queue.keys() {
            let host = Host::of(facts.cache, *node);
            let has_room = |need| has_room(&mut capacity, trial, &host, need);
            outcome.with_room += usize::from(needs.iter().all(has_room));
        }
        outcome
    }

    /// Counts the room instead, for a caller whose copy cannot assign. `is_shared` says that all
    /// nodes can use all free addresses.
    pub(super) fn counted(
        facts: &Facts<'_>,
        trial: &Trial<'_>,
        queue: &Queue,
        is_shared: bool,
    ) -> Self {
        let mut survey = trial.copy_for(queue.keys()).survey(trial.now());
        let mut released = BTreeMap::<Option<NodeId>, u128>::new();
        for (_, block, _) in trial
            .unreserved(trial.released())
            .filter(|ip| !trial.has_users_in(&[(*ip).into()]))
            .flat_map(|ip| facts.cache.allocations_at(ip))
        {
            match block.owner {
                _ if is_shared => *released.entry(None).or_default() += 1,
                BlockOwner::Host(node) => *released.entry(Some(node)).or_default() += 1,
                BlockOwner::Virtual | BlockOwner::Nobody => {}
            }
        }
        let mut outcome = Self::default();
        for (PodNeeds { node, needs }, count) in queue {
            let host = Host::of(facts.cache, *node);
            let rooms = needs
                .iter()
                .map(|need| need.room(&mut survey, &host).total());
            let gained = released.get(&(!is_shared).then_some(*node));
            let taken = if is_shared { outcome.started } else { 0 };
            let room = rooms.min().unwrap_or(0) + gained.unwrap_or(&0);
            let room = usize::try_from(room)
                .unwrap_or(usize::MAX)
                .saturating_sub(taken);
            outcome.started += room.min(*count);
            outcome.with_room += usize::from(room > *count);
        }
        outcome
    }
}

/// Returns whether the next pods of a queue also get an address of the other family, where they need
/// one. The queue of a shortage for which no pod waits has only its own family.
pub(super) fn has_room_in_other_family(
    facts: &Facts<'_>,
    trial: &Trial<'_>,
    queue: &Queue,
) -> bool {
    let mut others = Queue::new();
    for PodNeeds { node, needs } in queue.keys() {
        if let [own] = &needs[..]
            && let Some(other) = trial.other_need(*node, own.family)
        {
            let needs = vec![other.clone()];
            others.insert(PodNeeds { node: *node, needs }, 0);
        }
    }
    if others.is_empty() {
        return true;
    }
    let mut capacity = trial.copy_for(others.keys());
    others.keys().all(|PodNeeds { node, needs }| {
        let host = Host::of(facts.cache, *node);
        needs
            .iter()
            .all(|need| has_room(&mut capacity, trial, &host, need))
    })
}

/// Returns whether one more pod with a need gets an address.
pub(super) fn has_room(
    capacity: &mut Capacity,
    trial: &Trial<'_>,
    host: &Host,
    need: &Need,
) -> bool {
    let labels = host.labels.clone();
    let room = capacity.room(&need.request(host), need.family, labels, 1, trial.now());
    need.mistake().is_none() && room.shortage.is_none()
}
