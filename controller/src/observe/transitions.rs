//! Sends one event when a lasting state begins: a full pool, a departed node that is kept, a node
//! at its block limit, a handle that is not released, or an invalid opt-out annotation.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use ipam::model::Config;
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::plural::quantity;
use ipam_accounting::schedule::HeldBy;
use ipam_inspect::release_rules::Obstacle;
use ipam_objects::opt_out::DO_NOT_RELEASE;

use crate::observe::census::Census;
use crate::observe::departed::DepartedState;
use crate::observe::events::{EventAggregator, EventReason, Regarding};
use crate::observe::gauges::{FAMILIES, Gauges};
use crate::state::opt_outs::OptOutKind;

/// Time for which a leaked handle must be held before an event is sent.
const HELD_HANDLE_EVENT: TimeDelta = TimeDelta::hours(1);
/// Hysteresis: share of a pool by which its usage must fall below the threshold before the pool
/// counts as recovered.
const RECOVERY_MARGIN: f64 = 0.05;

/// States for which an event was already sent.
#[derive(Debug, Default)]
pub(super) struct TransitionTracker {
    /// Last reported state of each pool.
    pools: BTreeMap<String, EventReason>,
    /// Why each departed node is kept.
    nodes: BTreeMap<String, &'static str>,
    at_block_limit: BTreeSet<NodeAtLimit>,
    handles: BTreeSet<String>,
    unclear: BTreeSet<UnclearOptOut>,
}

/// A node that cannot claim another block of one IP version.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NodeAtLimit {
    name: String,
    version: &'static str,
}

/// An opt-out annotation that is neither true nor false.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UnclearOptOut {
    kind: OptOutKind,
    /// Name of the annotated object.
    name: String,
    value: String,
}

impl TransitionTracker {
    pub(super) fn report(
        &mut self,
        gauges: &Gauges<'_>,
        census: &Census,
        config: &Config,
        nearly_full: f64,
        events: &mut EventAggregator,
    ) {
        self.report_pools(gauges, nearly_full, events);
        self.report_kept_nodes(gauges, events);
        self.report_block_limits(gauges, config, events);
        self.report_held_handles(gauges, census, events);
        self.report_unclear_opt_outs(gauges, events);
    }

    /// Sends an event when an opt-out annotation is neither true nor false.
    fn report_unclear_opt_outs(&mut self, gauges: &Gauges<'_>, events: &mut EventAggregator) {
        let mut now = BTreeSet::new();
        for (kind, name, opt_out) in gauges.view.annotated.all() {
            if !opt_out.valid() {
                now.insert(UnclearOptOut {
                    kind,
                    name: name.to_owned(),
                    value: opt_out.value.clone(),
                });
            }
        }
        for UnclearOptOut { kind, name, value } in now.difference(&self.unclear) {
            let about = match kind {
                OptOutKind::Pool => Regarding::Pool(name.clone()),
                OptOutKind::Node => Regarding::Node(name.clone()),
                OptOutKind::Namespace | OptOutKind::Cidr => Regarding::Namespace(name.clone()),
            };
            events.say(
                about,
                EventReason::OptOutInvalid,
                true,
                format!(
                    "The annotation {DO_NOT_RELEASE} is {value:?}, which is neither true nor \
                     false, and is treated as true"
                ),
            );
        }
        self.unclear = now;
    }

    /// Sends an event when a pool becomes full or nearly full, or has recovered.
    fn report_pools(&mut self, gauges: &Gauges<'_>, threshold: f64, events: &mut EventAggregator) {
        for (name, _, counts) in gauges.pool_counts().iter().copied() {
            let Some(fill) = counts.fill() else { continue };
            let before = self
                .pools
                .get(name)
                .copied()
                .unwrap_or(EventReason::PoolRecovered);
            let state = if counts.available == 0 {
                EventReason::PoolFull
            } else if fill >= threshold {
                EventReason::PoolNearlyFull
            } else if fill < threshold - RECOVERY_MARGIN {
                EventReason::PoolRecovered
            } else {
                before
            };
            if state != before {
                let percent = (fill * 100.0).floor();
                // These allocations include leaked addresses.
                let usable = counts.usable();
                let allocated = counts.in_use;
                let cooling = counts.cooling;
                let text = format!(
                    "{percent} % of {usable} usable addresses are assigned \
                     ({allocated} allocated, {cooling} in cooldown)"
                );
                events.say(
                    Regarding::Pool(name.into()),
                    state,
                    state != EventReason::PoolRecovered,
                    text,
                );
                self.pools.insert(name.into(), state);
            }
        }
    }

    /// Sends an event when a departed node is not cleaned up, with the reason.
    fn report_kept_nodes(&mut self, gauges: &Gauges<'_>, events: &mut EventAggregator) {
        let cache = &gauges.view.cache;
        let mut now = BTreeMap::new();
        for (node, state) in gauges.departed().iter().copied() {
            let why = match state {
                DepartedState::InUse => "an address is in use",
                DepartedState::Unknown => "an address may be in use",
                DepartedState::OptedOut => "an address or block is excluded from releases",
                DepartedState::Cooling => "released addresses are in their cooldown",
                DepartedState::Due
                | DepartedState::Grace
                | DepartedState::Audit
                | DepartedState::Paused => continue,
            };
            now.insert(cache.node_text(node).to_owned(), why);
        }
        for (node, why) in &now {
            if self.nodes.get(node) != Some(why) {
                events.say(
                    Regarding::Node(node.clone()),
                    EventReason::NodeKept,
                    false,
                    format!("The deleted node is not cleaned up yet, because {why}"),
                );
            }
        }
        self.nodes = now;
    }

    /// Sends an event when a node has reached its block limit.
    fn report_block_limits(
        &mut self,
        gauges: &Gauges<'_>,
        config: &Config,
        events: &mut EventAggregator,
    ) {
        let mut now = BTreeSet::new();
        for (family, version) in FAMILIES {
            for (node, held) in gauges.at_limit(config, family) {
                let name = gauges.view.cache.node_text(node).to_owned();
                let at_limit = NodeAtLimit { name, version };
                if !self.at_block_limit.contains(&at_limit) {
                    let blocks = quantity(
                        held,
                        &format!("IPv{version} block"),
                        &format!("IPv{version} blocks"),
                    );
                    events.say(
                        Regarding::Node(at_limit.name.clone()),
                        EventReason::BlockLimitReached,
                        true,
                        format!("The node has {blocks} and cannot claim another one"),
                    );
                }
                now.insert(at_limit);
            }
        }
        self.at_block_limit = now;
    }

    /// Sends an event when a part of a handle is leaked but has been held for an hour.
    fn report_held_handles(
        &mut self,
        gauges: &Gauges<'_>,
        census: &Census,
        events: &mut EventAggregator,
    ) {
        let cache = &gauges.view.cache;
        let mut now = BTreeSet::new();
        let leaks_of = |cidr| gauges.ledger.leaks_of(cidr).map(move |leak| (cidr, leak));
        for (cidr, (ordinal, entry)) in census.blocks_with_held_handles().flat_map(leaks_of) {
            let is_held_for_long = gauges.now.steady - entry.since >= HELD_HANDLE_EVENT
                && matches!(
                    entry.held,
                    Some(Obstacle::Unit(HeldBy::InUse | HeldBy::Unknown))
                );
            if !is_held_for_long {
                continue;
            }
            let Some((block, slot)) = cache
                .block_of(cidr)
                .and_then(|(_, b)| Some((b, b.slot(ordinal)?)))
            else {
                continue;
            };
            let Some(handle) = slot.handle() else {
                continue;
            };
            let text = cache.handle_text(handle).to_owned();
            if !self.handles.contains(&text) && !now.contains(&text) {
                let pod = match slot.class() {
                    OwnerClass::Pod(pod) => Some(cache.pod_name(pod)),
                    _ => None,
                };
                let about = match (pod, slot.node()) {
                    (Some((namespace, pod)), _) => Regarding::Pod(namespace.into(), pod.into()),
                    (None, Some(node)) => Regarding::Node(cache.node_text(node).into()),
                    _ => continue,
                };
                let why = entry.held.map(Obstacle::reason).unwrap_or_default();
                events.say(
                    about,
                    EventReason::HandleHeld,
                    true,
                    format!(
                        "Leaked address {} of handle {text} is kept: {why}",
                        block.ip(slot)
                    ),
                );
            }
            now.insert(text);
        }
        self.handles = now;
    }
}
