//! Whether the watch of a kind delivers each change as it happens.
//!
//! A kind stays synced through a short failure, after which its changes arrive late or only as a
//! list. That does not matter to a decision, but it does to a record of when something changed.

use std::sync::PoisonError;

use ipam::Time;

use crate::connection::Connection;

/// What has happened to the watch of a kind. It changes before the events that it concerns are
/// delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Continuity {
    /// When the watch last gave a sign of life, by the local clock. A list is none: it shows the
    /// state of its start, however long it takes.
    pub heard: Option<Time>,
    /// Number of failures so far, including lost events.
    pub breaks: u64,
    /// Number of lost events so far. Nothing shows when they were lost.
    pub losses: u64,
    /// Whether the watch has not caught up since its last failure.
    pub is_broken: bool,
}

impl Continuity {
    /// Records a failure.
    pub fn interrupt(&mut self) {
        self.breaks += 1;
        self.is_broken = true;
    }

    /// Records that an event has turned out to be lost.
    pub fn lose_event(&mut self) {
        self.losses += 1;
        self.interrupt();
    }

    /// Records that the watch has caught up.
    pub fn mend(&mut self) {
        self.is_broken = false;
    }
}

/// Returns the continuity of the watch of a kind, such as `IPAMBlock`.
pub fn of(connection: &Connection, kind: &'static str) -> Continuity {
    change(connection, kind, |watch| *watch)
}

pub(crate) fn change<T>(
    connection: &Connection,
    kind: &'static str,
    change: impl FnOnce(&mut Continuity) -> T,
) -> T {
    let kinds = connection.traffic().continuity.lock();
    let mut kinds = kinds.unwrap_or_else(PoisonError::into_inner);
    change(kinds.entry(kind).or_default())
}
