//! Replaces the operator of a script by a new process.

use chrono::TimeDelta;
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::Completeness;
use ipam_objects::Update;
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_operator::operator::Operator;
use ipam_operator::state::sources::MemFeed;
use ipam_operator::state::view::View;

use super::World;

/// Returns an empty view of a live cluster, in which all kinds are synced.
pub(super) fn synced_view(completeness: &Completeness) -> View {
    let mut view = View::live();
    view.apply(&Update::Completeness(completeness.clone()));
    for kind in ResourceKind::ALL {
        view.apply(&Update::Sync(kind, SyncState::Full));
    }
    view
}

impl World {
    /// Starts a process that knows only the current objects, and the history in the Lease.
    pub(super) fn restart(&mut self) {
        let mut view = synced_view(&self.completeness);
        for (at, update) in self.told.iter().enumerate() {
            // A deleted node takes its annotations with it.
            let is_gone = |name: &String| {
                let mut later = self.told[at..].iter();
                later.any(|u| matches!(u, Update::Node(node, Lookup::Absent) if node == name))
            };
            if !matches!(update, Update::OptOut(ResourceKind::Node, name, _) if is_gone(name)) {
                view.apply(update);
            }
        }
        let history = self.operator.ledger.journal.history();
        self.operator = Operator::new(view, &self.config);
        self.operator.set_skew(Some(TimeDelta::zero()));
        self.operator.ledger.journal.inherit(history);
        self.feed = MemFeed::new(&self.store);
    }
}
