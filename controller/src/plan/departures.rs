//! Detects mass departures of nodes. Many nodes that disappear at once are more likely a mistake
//! than a fact, so their addresses wait for the grace period instead of being released immediately.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use ipam_accounting::facts::{Lookup, NodeId};
use ipam_accounting::inventory::Slot;
use ipam_accounting::{Evidence as _, Time};
use ipnet::IpNet;
use rustc_hash::FxHashSet;

use super::Planner;
use crate::state::departures::{DepartureLimit, Departures};

impl Planner<'_> {
    /// Records which of these nodes exist and which have departed.
    pub(super) fn record_departures(&mut self, nodes: &FxHashSet<NodeId>) {
        let cache = &self.view.cache;
        let is_first = self.ledger.observed.is_none();
        let was_blind = self.view.is_live() && (is_first || self.ledger.interrupted);
        let departures = &mut self.ledger.departures;
        // Sorted by name, so that the result does not depend on internal ids.
        let mut by_name = BTreeMap::new();
        for node in nodes {
            by_name.insert(cache.node_text(*node), *node);
        }
        for (name, node) in by_name {
            match cache.node(node) {
                Lookup::Seen(()) => {
                    departures.record_present(name, cache.owned_blocks(node).next().is_some())
                }
                Lookup::Absent => {
                    if cache.aliased_node(node).is_some() {
                        departures.aliases.insert(name.into());
                    } else if is_first && cache.owned_blocks(node).next().is_some() {
                        // A node that is absent from the start counts as having departed now.
                        departures.alive.insert(name.into());
                    }
                    departures.record_departed(name, self.now);
                    if self.view.left_opted_out(name) || departures.aliases.contains(name) {
                        departures.hold(name, self.now);
                    } else if was_blind {
                        departures.hold_unobserved(name, self.now);
                    }
                }
                Lookup::Unsure => {}
            }
        }
        if departures.forgotten != cache.forgotten_nodes() {
            departures.forgotten = cache.forgotten_nodes();
            self.ledger.examined += departures.alive.len() as u64;
            departures.forget(|name| cache.node_id(name).is_some());
        }
        departures.detect_mass_departure(&self.policy.departed, self.now);
    }

    /// Returns whether the node of an allocation departed in a way that may be a mistake.
    pub(super) fn is_suspect_departure(&mut self, block: IpNet, slot: &Slot) -> bool {
        let Some(name) = slot.node().map(|node| self.view.cache.node_text(node)) else {
            return false;
        };
        let departures = &self.ledger.departures;
        let grace = self.policy.limits.grace;
        // Without a grace period, a leak has no wait of its own that could end.
        match departures.wait_ends(name, grace) {
            Some(end) if grace <= TimeDelta::zero() => {
                if self.now < end {
                    self.wake_block(block, end);
                }
                self.now < end
            }
            _ => departures.waits(name).is_some(),
        }
    }
}

impl Departures {
    /// Updates whether a mass departure is in progress. If so, the departed nodes become subject to
    /// the grace period.
    pub(crate) fn detect_mass_departure(&mut self, limit: &DepartureLimit, now: Time) {
        self.departed
            .retain(|departure| departure.at > now - limit.window);
        self.inherited.retain(|_, at| *at > now - limit.window);
        self.is_mass_departure = limit.is_exceeded(self.recent().len(), self.alive.len());
        if self.is_mass_departure {
            for departure in &self.departed {
                self.suspect
                    .entry(departure.node.clone())
                    .or_insert(departure.at);
            }
        }
    }
}
