//! When blocks and departed nodes are checked again.

use imbl::OrdSet;
use ipam_accounting::Time;
use ipam_accounting::facts::NodeId;
use ipnet::IpNet;

use super::SharedMap;

/// What is checked again when a timer expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TimerKey {
    /// A block.
    Block(IpNet),
    /// A departed node.
    Node(NodeId),
}

/// Timers, at most one per key.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    by_time: OrdSet<(Time, TimerKey)>,
    by_key: SharedMap<TimerKey, Time>,
}

impl Timers {
    /// Sets the timer of `subject` to `at`, unless an earlier time is set already.
    pub fn lower(&mut self, subject: TimerKey, at: Time) {
        match self.by_key.get(&subject) {
            Some(before) if *before <= at => return,
            Some(before) => drop(self.by_time.remove(&(*before, subject))),
            None => {}
        }
        self.by_key.insert(subject, at);
        self.by_time.insert((at, subject));
    }

    /// Removes the timer of `subject`.
    pub fn clear(&mut self, subject: TimerKey) {
        if let Some(at) = self.by_key.remove(&subject) {
            self.by_time.remove(&(at, subject));
        }
    }

    /// Removes and returns the keys whose timers have expired. A timer expires at exactly its time,
    /// not after it.
    pub fn take_due(&mut self, now: Time) -> Vec<TimerKey> {
        let mut due = Vec::new();
        while let Some(&(at, subject)) = self.by_time.get_min() {
            if at > now {
                break;
            }
            self.clear(subject);
            due.push(subject);
        }
        due
    }

    /// Returns the time at which the next timer expires, if any.
    pub fn next(&self) -> Option<Time> {
        self.by_time.get_min().map(|(at, _)| *at)
    }
}
