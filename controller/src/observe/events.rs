//! Aggregates Kubernetes events, limits their rate and formats their text. The `sender` module
//! delivers them.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_client::events::LONGEST_NOTE;

use crate::execute::event::ActionKind;
use crate::execute::report::PassReport;
use crate::state::policy::Mode;

/// Maximum number of addresses or blocks that an event names.
const MOST_NAMED: usize = 5;
/// Maximum burst of events.
pub(crate) const AT_ONCE: usize = 50;
/// Number of events per second that may follow a burst.
const PER_SECOND: f64 = 5.0;

macro_rules! reasons {
    ($($reason:ident $about:literal $meaning:literal;)*) => {
        /// Reason of a Kubernetes event.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum EventReason {
            $(#[doc = concat!($meaning, ".")] $reason,)*
        }

        impl EventReason {
            /// All reasons.
            pub const ALL: &[Self] = &[$(Self::$reason),*];

            /// Returns the reason as it appears in the event.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$reason => stringify!($reason)),* }
            }

            /// Returns the kind of object that events with this reason are about.
            pub fn about(self) -> &'static str {
                match self { $(Self::$reason => $about),* }
            }

            /// Returns what an event with this reason means.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$reason => $meaning),* }
            }
        }
    };
}

reasons! {
    AddressesReclaimed "Node, otherwise IPPool"
        "Leaked addresses were released. The message lists the count for each rule";
    AddressesWouldBeReclaimed "Node, otherwise IPPool"
        "Leaked addresses would have been released in enforce mode";
    AuditDecisionContradicted "Pod, otherwise Node"
        "The pod or node uses an address that the operator would have released in enforce mode";
    BlocksFreed "Node"
        "The node's empty blocks were released";
    NodeCleaned "Node"
        "All blocks and addresses of a deleted node were released";
    NodeKept "Node"
        "A deleted node still has blocks or addresses";
    HandleHeld "Pod, otherwise Node"
        "An address has been leaked for an hour, but is kept because another address of its \
         handle is in use";
    PoolNearlyFull "IPPool"
        "The pool's utilization has exceeded `events.poolNearlyFull`";
    PoolFull "IPPool"
        "The pool has no free addresses";
    PoolRecovered "IPPool"
        "The pool has free addresses again";
    BlockLimitReached "Node"
        "The node has reached the limit of blocks per node";
    NodeLowOnRoom "Node"
        "The node can get fewer than `metrics.lowRoom` addresses and has more free pod slots than \
         addresses, or it competes for the last blocks";
    NodeWithoutRoom "Node"
        "The node has no address left for a new pod";
    AddressConflict "Pod"
        "The pod's address is allocated to another owner, or is also reported by another pod or \
         node";
    AddressNotAllocated "Pod, otherwise Node"
        "The pod or the node's tunnel uses an address that is not allocated";
    AddressAdopted "Pod, otherwise Node"
        "The operator restored a missing allocation because `gc.adopt` is enabled";
    InconsistencyFound "the operator's pod"
        "A consistency check found new kinds of inconsistencies";
    IndexRepaired "the operator's pod, or Node"
        "Handles, affinities or half-deleted blocks were repaired";
    ReleaseBraked "the operator's pod"
        "The circuit breaker has engaged and is holding back releases on existing nodes";
    ReleaseAllowed "the operator's pod"
        "`brake.allow` permits some releases despite the circuit breaker";
    ReleaseResumed "the operator's pod"
        "The circuit breaker has disengaged";
    MassDeparture "the operator's pod"
        "Many nodes were deleted recently, so the leak grace period applies to their addresses";
    GateClosed "the operator's pod"
        "The operator has not been ready for a minute and is not releasing anything";
    GateOpened "the operator's pod"
        "The operator is ready again";
    DatastoreLocked "ClusterInformation"
        "Calico's datastore is locked (`datastoreReady` is false)";
    IPAMConfigInvalid "the IPAM configuration"
        "The IPAM configuration is invalid";
    ConfigRejected "the operator's pod"
        "The configuration file is invalid, so the previous values remain in effect";
    ConfigUnsafe "the operator's pod"
        "Releases are suspended because a configuration error might disable an opt-out";
    ConfigNeedsRestart "the operator's pod"
        "A configuration change requires a restart to take effect";
    ConfigReloaded "the operator's pod"
        "The configuration file was reloaded";
    ReleasesPaused "the operator's pod"
        "Releases and repairs are suspended because of `paused` or an invalid opt-out";
    ReleasesUnpaused "the operator's pod"
        "Releases and repairs have resumed";
    ModeChanged "the operator's pod"
        "The mode changed to enforce or audit";
    WritesForbidden "the operator's pod"
        "The API server has refused a write";
    OptOutInvalid "the annotated object"
        "The opt-out annotation is neither true nor false, and is treated as true";
    OptOutIneffective "the labelled or annotated object, otherwise the operator's pod"
        "A configured opt-out matches nothing, or a label or annotation resembles an opt-out but \
         has no effect";
    OptOutWithoutObject "the operator's pod"
        "A configured opt-out refers to an object that does not exist, but still protects \
         addresses or blocks";
    OtherCollectorActive "KubeControllersConfiguration"
        "`calico-kube-controllers` is also configured to release leaked addresses";
    ReclaimingDisabled "KubeControllersConfiguration"
        "The operator inherits a leak grace period of 0 from Calico, so it releases leaked \
         addresses only on deleted nodes";
    BecameLeader "Lease"
        "This replica has acquired leadership";
    StoppedLeading "Lease"
        "This replica has lost leadership";
}

impl EventReason {
    /// Returns whether a standby sends events with this reason as well.
    pub fn is_of_any_replica(self) -> bool {
        matches!(
            self,
            Self::BecameLeader
                | Self::StoppedLeading
                | Self::GateClosed
                | Self::GateOpened
                | Self::ConfigRejected
                | Self::ConfigUnsafe
                | Self::ConfigNeedsRestart
                | Self::ConfigReloaded
        )
    }
}

/// The object that an event is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Regarding {
    /// The operator's own pod.
    Own,
    /// A node, by name.
    Node(String),
    /// A pool, by name.
    Pool(String),
    /// A namespace, by name.
    Namespace(String),
    /// A pod, by namespace and name.
    Pod(String, String),
    /// The `ClusterInformation`.
    Cluster,
    /// The IPAM configuration.
    IpamConfig,
    /// The `KubeControllersConfiguration`.
    Controllers,
    /// The Lease for leader election.
    Lease,
}

/// An event that is ready to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingEvent {
    /// Object that the event is about.
    pub regarding: Regarding,
    /// Reason of the event.
    pub reason: EventReason,
    /// Whether the type is `Warning` instead of `Normal`.
    pub warning: bool,
    /// Action that was taken; `None` if the event reports an observation.
    pub action: Option<ActionKind>,
    /// Human-readable note.
    pub text: String,
}

/// Occurrences that are combined into one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct AggregatedEvent {
    warning: bool,
    action: Option<ActionKind>,
    /// Number of occurrences, by description.
    counts: BTreeMap<String, u64>,
    named: Vec<String>,
    text: Option<String>,
}

/// Aggregates occurrences into events and emits the events at a limited rate.
#[derive(Debug)]
pub struct EventAggregator {
    interval: TimeDelta,
    pending: BTreeMap<(Regarding, EventReason), AggregatedEvent>,
    sent: BTreeMap<(Regarding, EventReason), Time>,
    /// Number of events that the rate limit still allowed at `refilled_at`.
    tokens: f64,
    refilled_at: Option<Time>,
    /// Number of events that were discarded because of the rate limit.
    pub dropped: u64,
}

impl EventAggregator {
    /// Creates an aggregator that emits at most one event per reason and object in each `interval`.
    pub fn new(interval: TimeDelta) -> Self {
        Self {
            interval,
            pending: BTreeMap::new(),
            sent: BTreeMap::new(),
            tokens: AT_ONCE as f64,
            refilled_at: None,
            dropped: 0,
        }
    }

    /// Changes the minimum interval between events with the same reason and object.
    pub fn set_interval(&mut self, interval: TimeDelta) {
        self.interval = interval;
    }

    /// Counts an occurrence: `what` describes its kind, `named` is the address or block concerned.
    pub fn count(
        &mut self,
        regarding: Regarding,
        reason: EventReason,
        action: ActionKind,
        what: &str,
        named: String,
    ) {
        let aggregate = self.pending.entry((regarding, reason)).or_default();
        aggregate.action = Some(action);
        *aggregate.counts.entry(what.into()).or_default() += 1;
        if aggregate.named.len() < MOST_NAMED {
            aggregate.named.push(named);
        }
    }

    /// Records a message. A later message with the same reason and object replaces one that is
    /// still pending.
    pub fn say(
        &mut self,
        regarding: Regarding,
        reason: EventReason,
        warning: bool,
        text: impl Into<String>,
    ) {
        let aggregate = self.pending.entry((regarding, reason)).or_default();
        aggregate.warning = warning;
        aggregate.action = None;
        aggregate.text = Some(text.into());
    }

    /// Returns the events that may be sent now.
    pub fn take(&mut self, now: Time) -> Vec<PendingEvent> {
        self.refill_tokens(now);
        self.sent.retain(|_, at| now - *at < self.interval);
        let due: Vec<(Regarding, EventReason)> = self
            .pending
            .keys()
            .filter(|key| !self.sent.contains_key(key))
            .cloned()
            .collect();
        let mut events = Vec::new();
        for key in due {
            let Some(aggregate) = self.pending.remove(&key) else {
                continue;
            };
            self.sent.insert(key.clone(), now);
            if self.tokens < 1.0 {
                self.dropped += 1;
                continue;
            }
            self.tokens -= 1.0;
            let (regarding, reason) = key;
            let text = aggregate
                .text
                .clone()
                .unwrap_or_else(|| summarise(reason, &aggregate));
            events.push(PendingEvent {
                regarding,
                reason,
                warning: aggregate.warning,
                action: aggregate.action,
                text: truncate_note(text),
            });
        }
        events
    }

    fn refill_tokens(&mut self, now: Time) {
        if let Some(before) = self.refilled_at.replace(now) {
            let gained = (now - before).as_seconds_f64().max(0.0) * PER_SECOND;
            self.tokens = (self.tokens + gained).min(AT_ONCE as f64);
        }
    }

    /// Returns the time at which the next pending event may be sent.
    pub fn next(&self) -> Option<Time> {
        self.pending
            .keys()
            .filter_map(|key| self.sent.get(key))
            .map(|at| *at + self.interval)
            .min()
    }

    /// Discards pending events about the cluster, and the intervals since earlier events, because
    /// leadership has changed: a standby collects events about the cluster without sending them.
    pub fn clear(&mut self) {
        self.pending
            .retain(|(_, reason), _| reason.is_of_any_replica());
        self.sent.clear();
    }

    /// Adds the actions of a pass.
    pub fn add_pass(&mut self, pass: &PassReport, mode: Mode) {
        for e in &pass.events {
            let node = e.node.clone().map(Regarding::Node);
            match (e.action, &e.trail, mode) {
                (ActionKind::ReleaseAddress, Some(trail), _) => {
                    let about = node.unwrap_or_else(|| Regarding::Pool(trail.pool.clone()));
                    let reason = match mode {
                        Mode::Enforce => EventReason::AddressesReclaimed,
                        Mode::Audit => EventReason::AddressesWouldBeReclaimed,
                    };
                    let ip = e.ip.map(|ip| ip.to_string()).unwrap_or_default();
                    self.count(about, reason, e.action, e.rule.unwrap_or_default(), ip);
                }
                (ActionKind::ReleaseBlock, _, Mode::Enforce) => {
                    let Some(node) = node else { continue };
                    let block = e.block.clone().unwrap_or_default();
                    if e.is_only_affinity {
                        let reason = EventReason::IndexRepaired;
                        self.count(node, reason, e.action, "leftover affinity", block);
                    } else {
                        self.count(node, EventReason::BlocksFreed, e.action, "empty", block);
                    }
                }
                (ActionKind::ReleaseHost, _, Mode::Enforce) => {
                    let Some(node) = node else { continue };
                    let text = "Released all of the deleted node's blocks";
                    self.say(node, EventReason::NodeCleaned, false, text);
                }
                _ => {}
            }
        }
    }
}

/// Returns the note of an event that counts occurrences.
fn summarise(reason: EventReason, aggregate: &AggregatedEvent) -> String {
    let all: u64 = aggregate.counts.values().sum();
    let more = all - aggregate.named.len() as u64;
    let mut named = aggregate.named.join(", ");
    if more > 0 {
        named += &format!(" and {more} more");
    }
    let counts: Vec<String> = aggregate
        .counts
        .iter()
        .map(|(what, n)| format!("{n} {what}"))
        .collect();
    let s = if all == 1 { "" } else { "s" };
    let es = if all == 1 { "" } else { "es" };
    match reason {
        EventReason::AddressesReclaimed => {
            format!(
                "Released {all} leaked address{es} ({}): {named}",
                counts.join(", ")
            )
        }
        EventReason::AddressesWouldBeReclaimed => {
            format!(
                "Audit mode: would release {all} leaked address{es} ({}): {named}",
                counts.join(", ")
            )
        }
        EventReason::BlocksFreed => format!("Released {all} empty block{s}: {named}"),
        EventReason::IndexRepaired => {
            format!(
                "Repaired {all} inconsistent object{s} ({}): {named}",
                counts.join(", ")
            )
        }
        _ => format!("{}: {named}", counts.join(", ")),
    }
}

/// Truncates a text to the maximum length of a note, at a word boundary.
fn truncate_note(text: String) -> String {
    if text.len() <= LONGEST_NOTE {
        return text;
    }
    const END: &str = " …";
    let mut at = LONGEST_NOTE - END.len();
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    let head = &text[..at];
    format!(
        "{}{END}",
        head.rsplit_once(' ').map_or(head, |(head, _)| head)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(s: i64) -> Time {
        Time::UNIX_EPOCH + TimeDelta::seconds(s)
    }

    fn leak(aggregator: &mut EventAggregator, node: &str, i: u32) {
        let rule = if i.is_multiple_of(6) {
            "pod-has-other-address"
        } else {
            "pod-gone"
        };
        aggregator.count(
            Regarding::Node(node.into()),
            EventReason::AddressesReclaimed,
            ActionKind::ReleaseAddress,
            rule,
            format!("10.48.0.{i}"),
        );
    }

    #[test]
    fn events_of_a_node_are_aggregated_per_interval() {
        let mut aggregator = EventAggregator::new(TimeDelta::minutes(5));
        (0..12).for_each(|i| leak(&mut aggregator, "a", i));
        let events = aggregator.take(at(0));
        assert_eq!(events.len(), 1);
        assert_eq!(
            events[0].text,
            "Released 12 leaked addresses (10 pod-gone, 2 pod-has-other-address): 10.48.0.0, \
             10.48.0.1, 10.48.0.2, 10.48.0.3, 10.48.0.4 and 7 more"
        );
        leak(&mut aggregator, "a", 1);
        leak(&mut aggregator, "b", 1);
        assert_eq!(
            aggregator.take(at(299)).len(),
            1,
            "only the event of the other node"
        );
        assert_eq!(aggregator.next(), Some(at(300)));
        leak(&mut aggregator, "a", 2);
        let events = aggregator.take(at(300));
        assert_eq!(
            events[0].text,
            "Released 2 leaked addresses (2 pod-gone): 10.48.0.1, 10.48.0.2"
        );
        assert_eq!(aggregator.take(at(700)), []);
    }

    #[test]
    fn events_above_the_rate_limit_are_dropped_and_counted() {
        let mut aggregator = EventAggregator::new(TimeDelta::minutes(5));
        (0..60).for_each(|i| leak(&mut aggregator, &format!("n{i:02}"), 1));
        assert_eq!((aggregator.take(at(0)).len(), aggregator.dropped), (50, 10));
        (0..60).for_each(|i| leak(&mut aggregator, &format!("m{i:02}"), 1));
        assert_eq!(
            (aggregator.take(at(2)).len(), aggregator.dropped),
            (10, 60),
            "five per second"
        );
    }

    #[test]
    fn long_notes_are_truncated_between_words() {
        let mut aggregator = EventAggregator::new(TimeDelta::minutes(1));
        aggregator.say(
            Regarding::Own,
            EventReason::GateClosed,
            true,
            "é word".repeat(400),
        );
        let text = &aggregator.take(at(0))[0].text;
        assert!(
            text.len() <= LONGEST_NOTE && text.ends_with(" …"),
            "{} {text}",
            text.len()
        );
    }
}
