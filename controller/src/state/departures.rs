//! Detects mass departures of nodes. Many nodes that disappear at once are more likely a mistake
//! than a fact, so their addresses wait for the grace period instead of being released immediately.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use imbl::{HashMap, HashSet};
use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;
pub use ipam_inspect::departures::DepartureLimit;

/// The departure of one node.
#[derive(Clone, Debug)]
pub(crate) struct Departure {
    pub(crate) at: Time,
    pub(crate) node: Box<str>,
}

/// The node for which the plugin has another name.
#[derive(Clone, Debug)]
pub(crate) struct RealNode {
    pub(crate) name: Box<str>,
    /// Whether it kept its leaks in the last pass, because it was not ready.
    pub(crate) keeps_leaks: bool,
}

/// Nodes that own blocks and were seen alive, and those of them that departed.
#[derive(Clone, Debug, Default)]
pub struct Departures {
    pub(crate) alive: HashSet<Box<str>>,
    /// Departures within the window that this process has seen.
    pub(crate) departed: Vec<Departure>,
    /// Nodes whose departure is suspect, with the time of departure: they departed together with
    /// many others or unobserved, were opted out, or may be another name of an existing node. Their
    /// addresses wait for the grace period.
    pub(crate) suspect: BTreeMap<Box<str>, Time>,
    /// Those of `suspect` whose departure this process could not observe.
    pub(crate) unobserved: HashSet<Box<str>>,
    /// Those of `suspect` that are the plugin's name for an existing node.
    pub(crate) aliases: HashSet<Box<str>>,
    /// Nodes by the name that the plugin has for them. Only their pods prove that name, and all of
    /// those may be deleted by force.
    pub(crate) real_nodes: HashMap<Box<str>, RealNode>,
    /// Recent departures that earlier leaders have seen, by [`digest`] of the name.
    pub(crate) inherited: BTreeMap<u32, Time>,
    pub(crate) is_mass_departure: bool,
    /// Number of nodes that the cache had forgotten when the names above were last checked.
    pub(crate) forgotten: u64,
}

/// Returns a short stand-in for the name of a node, so that thousands of them fit into a Lease.
pub(crate) fn digest(name: &str) -> u32 {
    // FNV-1a, because the value must be the same in every process and version.
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    name.bytes().fold(0x811c_9dc5, step)
}

impl Departures {
    /// Records that a node exists.
    pub(crate) fn record_present(&mut self, name: &str, owns_blocks: bool) {
        self.suspect.remove(name);
        self.unobserved.remove(name);
        self.aliases.remove(name);
        self.real_nodes.remove(name);
        self.inherited.remove(&digest(name));
        self.departed.retain(|departure| *departure.node != *name);
        if owns_blocks {
            self.alive.insert(name.into());
        } else {
            self.alive.remove(name);
        }
    }

    /// Records that a node has departed.
    pub(crate) fn record_departed(&mut self, name: &str, now: Time) {
        if let Some(node) = self.alive.remove(name) {
            self.departed.push(Departure { at: now, node });
        }
    }

    /// Forgets nodes that have no object, allocation, block or affinity any more.
    pub(crate) fn forget(&mut self, known: impl Fn(&str) -> bool) {
        self.alive.retain(|name| known(name));
        self.suspect.retain(|name, _| known(name));
        self.unobserved.retain(|name| known(name));
        self.aliases.retain(|name| known(name));
        self.real_nodes.retain(|name, _| known(name));
    }

    /// Makes the addresses of a node wait that departed at an unknown time, and possibly together
    /// with many others.
    pub(crate) fn hold_unobserved(&mut self, name: &str, now: Time) {
        if !self.suspect.contains_key(name) {
            self.hold(name, now);
            self.unobserved.insert(name.into());
        }
    }

    /// Returns the departures within the window, by [`digest`] of the name.
    pub(crate) fn recent(&self) -> BTreeMap<u32, Time> {
        let mut all = self.inherited.clone();
        for departure in &self.departed {
            all.insert(digest(&departure.node), departure.at);
        }
        all
    }

    /// Returns when the wait of a suspect departure ends; `None` if nothing ends it, because the
    /// grace period is 0. An unobserved departure waits for the default period then.
    pub(crate) fn wait_ends(&self, name: &str, grace: TimeDelta) -> Option<Time> {
        let grace = if grace > TimeDelta::zero() {
            Some(grace)
        } else {
            let default = GracePeriods::default().grace;
            self.unobserved.contains(name).then_some(default)
        };
        self.waits(name)?.checked_add_signed(grace?)
    }

    /// Makes the addresses of a departed node wait for the grace period.
    pub(crate) fn hold(&mut self, name: &str, now: Time) {
        self.suspect.entry(name.into()).or_insert(now);
    }

    /// Returns whether a mass departure is in progress.
    pub fn many(&self) -> bool {
        self.is_mass_departure
    }

    /// Returns the time since which a node waits whose departure is suspect; `None` for any other
    /// node.
    pub fn waits(&self, name: &str) -> Option<Time> {
        self.suspect.get(name).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgotten_nodes_do_not_count() {
        let at = |s| Time::UNIX_EPOCH + TimeDelta::seconds(s);
        let mut departures = Departures::default();
        for name in ["a", "b", "c", "d", "e", "f"] {
            departures.record_present(name, true);
        }
        departures.record_departed("f", at(0));
        departures.suspect.insert("f".into(), at(0));
        departures.forget(|name| ["a", "b", "c"].contains(&name));
        assert_eq!(departures.waits("f"), None);
        departures.detect_mass_departure(&DepartureLimit::default(), at(1000));
        for name in ["a", "b"] {
            departures.record_departed(name, at(1000));
        }
        departures.detect_mass_departure(&DepartureLimit::default(), at(1000));
        assert!(departures.many(), "two of the three remaining nodes");
        assert_eq!(departures.waits("a"), Some(at(1000)));
    }

    #[test]
    fn returning_node_withdraws_only_its_own_departure() {
        let at = Time::UNIX_EPOCH;
        let mut departures = Departures::default();
        for name in ["a", "b", "c", "d", "e"] {
            departures.record_present(name, true);
        }
        let mut gone = |names: &[&str]| {
            names
                .iter()
                .for_each(|name| departures.record_departed(name, at));
            departures.detect_mass_departure(&DepartureLimit::default(), at);
            let many = departures.many();
            departures.record_present("a", true);
            many
        };
        assert!(!gone(&["a", "b"]), "two of five");
        assert!(!gone(&["c"]), "`b` and `c`");
        assert!(gone(&["d"]), "three of five");
    }
}
