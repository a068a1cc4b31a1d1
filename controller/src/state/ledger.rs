//! State kept between passes. All timers and time stamps are kept here.
//!
//! The large parts are persistent maps: a clone shares them, so planning on a clone costs only as
//! much as it changes.

mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use chrono::TimeDelta;
use imbl::shared_ptr::DefaultSharedPtr;
use imbl::{GenericHashMap, OrdMap, OrdSet};
use ipam::KnownHandles;
use ipam_accounting::Time;
use ipam_accounting::facts::{EntryFingerprint, NodeId, UnixSeconds};
use ipam_accounting::inventory::{BlockOwner, CachedBlock, NO_POOL, Slot, UNKNOWN_NODE};
use ipam_accounting::judge::Leak;
use ipam_accounting::schedule::Wait;
use ipam_inspect::release_rules::Obstacle;
use ipnet::IpNet;
use rustc_hash::FxBuildHasher;

pub use self::timers::{TimerKey, Timers};
use crate::state::backlog::Backlog;
use crate::state::brake::Brake;
use crate::state::decisions::Decisions;
use crate::state::departures::Departures;
use crate::state::history::Journal;
use crate::state::outstanding::Outstanding;
use crate::state::rate::Bucket;
use crate::state::tally::Tally;
use crate::state::unfinished::UnfinishedHandles;
use crate::state::view::View;

/// A map whose clones share their content.
pub(super) type SharedMap<K, V> = GenericHashMap<K, V, FxBuildHasher, DefaultSharedPtr>;

/// A leak that has been observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeakEntry {
    /// Sequence number of the allocation.
    pub seq: i64,
    /// Fingerprint of the allocation's attributes. Any change means that this is another
    /// allocation.
    entry: EntryFingerprint,
    /// Monotonic time at which the leak was first observed, plus the time that does not count.
    pub since: Time,
    /// Monotonic time since which the wait stands still, because the node is not ready.
    suspended: Option<Time>,
    /// Reason of the leak.
    pub leak: Leak,
    /// Creation time of the pod that had the owner's name when the wait began, if there was one.
    pod_created: Option<UnixSeconds>,
    /// Condition that the release must wait for.
    pub wait: Wait,
    /// Reason why the leak is kept, if any.
    pub held: Option<Obstacle>,
}

/// A leak as it is judged in the current pass.
#[derive(Clone, Copy, Debug)]
pub struct SeenLeak {
    /// Reason of the leak.
    pub leak: Leak,
    /// Creation time of the pod that has the owner's name, if there is one.
    pub pod_created: Option<UnixSeconds>,
    /// Condition that the release must wait for.
    pub wait: Wait,
    /// Whether the wait stands still, because the node is not ready.
    pub is_suspended: bool,
}

impl SeenLeak {
    /// Returns whether a pod is starting that the wait of `known` did not cover from its beginning.
    fn has_new_pod(&self, known: &LeakEntry) -> bool {
        // The attempts of one pod to start alternate between these rules.
        let is_starting = |leak| matches!(leak, Leak::PodRecreated | Leak::SandboxReplaced);
        if self.leak == Leak::PodRecreated && !is_starting(known.leak) {
            return true;
        }
        is_starting(self.leak) && self.pod_created != known.pod_created
    }
}

/// An empty block that has been observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EmptyBlock {
    /// Monotonic time at which the block was first observed to be empty.
    pub since: Time,
    /// Sequence number of the block, unchanged since then.
    pub seq: i64,
}

/// The object of an action.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Target {
    /// A block.
    Block(IpNet),
    /// The affinity of a node for a block that does not exist or has another owner.
    Row(Box<str>, IpNet),
    /// The remaining affinities of a departed node.
    Host(Box<str>),
}

/// Sort key of an action in a plan: kind, departed node (else empty), whether the action is about
/// the node itself, and block, if any.
pub type Order = (u8, String, bool, Option<IpNet>);

#[derive(Clone, Debug)]
struct Acted {
    revision: Box<str>,
    until: Time,
    /// Number of consecutive failures.
    failures: u32,
}

/// An action on a block that audit mode reports instead of executing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreviewedAction {
    /// Release of the address with this ordinal.
    Address(u16),
    /// Collection of cooled addresses.
    Collection,
    /// Release of the block, or of an affinity without a block, for this node.
    Block(String),
}

/// Reported actions by block, each with the sequence number at that time.
type Shown = SharedMap<IpNet, BTreeMap<PreviewedAction, i64>>;

fn keep_shown_of(shown: &mut Shown, block: IpNet, keep: impl Fn(&PreviewedAction) -> bool) {
    if let Some(actions) = shown.get_mut(&block) {
        actions.retain(|shown, _| keep(shown));
        if actions.is_empty() {
            shown.remove(&block);
        }
    }
}

/// Lets tests count how often a leak is looked at.
fn visit() {
    #[cfg(test)]
    tests::VISITS.set(tests::VISITS.get() + 1);
}

/// Time for which a block or an affinity is not touched again unless the watch shows the last
/// write.
const SETTLE: TimeDelta = TimeDelta::seconds(30);
/// Longest backoff after a failed action.
const LONGEST_RETRY: Duration = Duration::from_secs(300);
/// Backoff after the first failure.
const FIRST_RETRY: Duration = Duration::from_secs(2);

/// State that is kept between passes.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    leaks: SharedMap<IpNet, BTreeMap<u16, LeakEntry>>,
    /// Spare empty blocks of nodes that own further blocks.
    pub empties: OrdMap<IpNet, EmptyBlock>,
    /// Timers of blocks and nodes.
    pub timers: Timers,
    /// Actions on blocks. They are kept apart from the others, which every pass visits.
    written: SharedMap<Target, Acted>,
    /// Actions on affinities and nodes.
    acted: SharedMap<Target, Acted>,
    /// Actions that audit mode has reported on the addresses of each block.
    shown: Shown,
    /// Releases of blocks that it has reported. They are kept apart, because every pass visits them.
    shown_releases: Shown,
    /// Where the next pass resumes, if the last one had no time for all of its actions.
    pub resume: Option<Order>,
    /// Token bucket of the rate limit.
    pub bucket: Bucket,
    /// Releases that wait for the rate limit.
    pub(crate) backlog: Backlog,
    /// Handles that are released next.
    pub handles: Arc<KnownHandles>,
    /// Handles whose counts are still to be lowered.
    pub(crate) unfinished: Arc<UnfinishedHandles>,
    /// State of the circuit breaker.
    pub brake: Brake,
    /// Leaks that the circuit breaker still expects to be released.
    pub(crate) outstanding: Outstanding,
    /// The record of audit mode.
    pub decisions: Arc<Decisions>,
    /// Numbers of the circuit breaker. Every change of `leaks` or `written` outdates its block here.
    pub(crate) tally: Tally,
    /// Blocks and departed nodes whose gauges may have changed since they were last published;
    /// `None` stands for all.
    touched: Option<OrdSet<TimerKey>>,
    /// Number of times that the planner has looked at an allocation or node: a measure of its work.
    pub examined: u64,
    /// Recent departures of nodes.
    pub departures: Departures,
    /// Monotonic time of the last pass that was planned; `None` before the first one.
    pub observed: Option<Time>,
    /// Whether a gate has been closed since then.
    pub(crate) interrupted: bool,
    /// The history that this process shares with other leaders.
    pub journal: Journal,
    /// Generation of the history that was last taken over from the journal.
    pub(crate) recalled: Option<u64>,
    /// Number of released addresses, by pool and node.
    pub reclaimed: Arc<BTreeMap<(String, String), u64>>,
    /// Departed nodes that were cleaned up but are still in the cache.
    pub cleaned: BTreeSet<NodeId>,
    /// Totals since the start.
    pub done: Arc<Totals>,
}

/// Totals since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Number of released addresses, by pool and by the rule that found the leak.
    pub by_rule: BTreeMap<(String, &'static str), u64>,
    /// Number of collected addresses, by pool.
    pub collected: BTreeMap<String, u64>,
    /// Number of released blocks, by pool.
    pub blocks_freed: BTreeMap<String, u64>,
    /// Number of departed nodes that were cleaned up.
    pub nodes_cleaned: u64,
}

/// Returns the backoff after a number of consecutive failures: 2 s, doubled with each failure.
pub(super) fn retry_after(failures: u32) -> TimeDelta {
    let pauses = ExponentialBuilder::default()
        .with_min_delay(FIRST_RETRY)
        .with_max_delay(LONGEST_RETRY)
        .without_max_times();
    let pause = pauses
        .build()
        .nth(failures.saturating_sub(1).min(20) as usize);
    TimeDelta::from_std(pause.unwrap_or(LONGEST_RETRY)).unwrap_or(TimeDelta::MAX)
}

impl Ledger {
    /// Records that the leaks of a block or the actions on it may have changed.
    fn outdate(&mut self, block: IpNet) {
        self.tally.outdate(block);
        self.touch(TimerKey::Block(block));
    }

    /// Records that the gauges of a block or a departed node may have changed.
    pub(crate) fn touch(&mut self, subject: TimerKey) {
        if let Some(touched) = &mut self.touched {
            touched.insert(subject);
        }
    }

    /// Returns what was touched since [`Self::published`]; `None` stands for everything.
    pub(crate) fn touched(&self) -> Option<impl Iterator<Item = TimerKey>> {
        Some(self.touched.as_ref()?.iter().copied())
    }

    /// Records that the observer has seen this state.
    pub(crate) fn published(&mut self) {
        self.touched = Some(OrdSet::new());
    }

    /// Records a leak, and returns the time since which it has been observed. The time is kept only
    /// for the same allocation. It restarts when a new pod takes the name of the owner, because the
    /// new pod gets the whole grace period to report its addresses. Time for which the wait was
    /// suspended is left out once it continues.
    pub fn see_leak(
        &mut self,
        block: &CachedBlock,
        slot: &Slot,
        seen: SeenLeak,
        now: Time,
    ) -> Time {
        let SeenLeak {
            leak,
            pod_created,
            wait,
            is_suspended,
        } = seen;
        self.outdate(block.cidr);
        let entries = self.leaks.entry(block.cidr).or_default();
        let known = entries
            .get(&slot.ordinal)
            .filter(|e| e.seq == slot.seq && e.entry == slot.entry);
        let (mut since, mut suspended, pod_created) = match known {
            Some(known) if !seen.has_new_pod(known) => {
                (known.since, known.suspended, known.pod_created)
            }
            _ => (now, None, pod_created),
        };
        if is_suspended {
            suspended.get_or_insert(now);
        } else if let Some(from) = suspended.take() {
            since += now - from.max(since);
        }
        let held = known.and_then(|known| known.held);
        entries.insert(
            slot.ordinal,
            LeakEntry {
                seq: slot.seq,
                entry: slot.entry,
                since,
                suspended,
                leak,
                pod_created,
                wait,
                held,
            },
        );
        since
    }

    /// Returns the time since the last pass that was planned, if a gate has been closed in between.
    pub(crate) fn unobserved(&self, now: Time) -> Option<TimeDelta> {
        if !self.interrupted {
            return None;
        }
        Some(now - self.observed?)
    }

    /// Extends every wait by the time behind a closed gate, which is not observation. The waits do
    /// not start again, because a watch that relists often would then prevent every release.
    pub(crate) fn skip_unobserved(&mut self, now: Time) {
        let Some(gap) = self.unobserved(now) else {
            return;
        };
        self.tally = Tally::default();
        self.touched = None;
        for (_, entries) in self.leaks.iter_mut() {
            for entry in entries.values_mut() {
                entry.since += gap;
                entry.suspended = entry.suspended.map(|from| from + gap);
            }
        }
        let later = |(cidr, empty): (&IpNet, &EmptyBlock)| {
            let since = empty.since + gap;
            (*cidr, EmptyBlock { since, ..*empty })
        };
        self.empties = self.empties.iter().map(later).collect();
        for since in self.departures.suspect.values_mut() {
            *since += gap;
        }
    }

    /// Returns the recorded leak of an address, if any.
    pub fn leak(&self, block: IpNet, ordinal: u16) -> Option<&LeakEntry> {
        visit();
        self.leaks.get(&block)?.get(&ordinal)
    }

    /// Forgets which actions audit mode has reported.
    pub fn forget_shown(&mut self) {
        self.shown.clear();
        self.shown_releases.clear();
    }

    /// Begins the wait of a leak again at `since`.
    pub(crate) fn restart_leak(&mut self, block: IpNet, ordinal: u16, since: Time) {
        if let Some(entry) = self.leaks.get_mut(&block).and_then(|e| e.get_mut(&ordinal)) {
            entry.since = since;
            self.outdate(block);
        }
    }

    /// Records why a leak is kept.
    pub fn set_held(&mut self, block: IpNet, ordinal: u16, held: Option<Obstacle>) {
        if let Some(entry) = self.leaks.get_mut(&block).and_then(|e| e.get_mut(&ordinal)) {
            entry.held = held;
            self.outdate(block);
        }
    }

    /// Forgets the leaks of a block except those with the ordinals `still`, which must be sorted.
    pub fn keep_leaks(&mut self, block: IpNet, still: &[u16]) {
        keep_shown_of(&mut self.shown, block, |shown| match shown {
            PreviewedAction::Address(ordinal) => still.binary_search(ordinal).is_ok(),
            PreviewedAction::Collection | PreviewedAction::Block(_) => true,
        });
        if let Some(entries) = self.leaks.get_mut(&block) {
            entries.retain(|o, _| still.binary_search(o).is_ok());
            if entries.is_empty() {
                self.leaks.remove(&block);
            }
            self.outdate(block);
        }
    }

    /// Returns the number of recorded leaks in a block.
    pub fn leaks_in(&self, block: IpNet) -> usize {
        self.leaks.get(&block).map_or(0, BTreeMap::len)
    }

    /// Returns the recorded leaks of a block, with their ordinals.
    pub(crate) fn leaks_of(&self, block: IpNet) -> impl Iterator<Item = (u16, &LeakEntry)> {
        let entries = self.leaks.get(&block).into_iter().flatten();
        let entries = entries.inspect(|_| visit());
        entries.map(|(ordinal, entry)| (*ordinal, entry))
    }

    /// Returns the blocks in which a leak is recorded, in no particular order.
    pub(crate) fn blocks_with_leaks(&self) -> impl Iterator<Item = IpNet> {
        self.leaks.keys().copied()
    }

    /// Returns whether any leak is recorded in a block.
    pub fn has_leaks(&self, block: IpNet) -> bool {
        self.leaks.contains_key(&block)
    }

    /// Returns all recorded leaks, in no particular order.
    pub fn leaks(&self) -> impl Iterator<Item = (IpNet, u16, &LeakEntry)> {
        self.leaks
            .iter()
            .flat_map(|(cidr, entries)| entries.iter().map(|(o, e)| (*cidr, *o, e)))
            .inspect(|_| visit())
    }

    /// Forgets everything about a block that does not exist any more.
    pub fn forget(&mut self, block: IpNet) {
        self.leaks.remove(&block);
        self.backlog.remove_block(block);
        self.outdate(block);
        self.empties.remove(&block);
        self.written.remove(&Target::Block(block));
        self.shown.remove(&block);
        self.shown_releases.remove(&block);
        self.timers.clear(TimerKey::Block(block));
    }

    /// Returns the time until which a target must not be touched, because an action was tried at
    /// this very revision; `None` if the target may be acted on.
    pub fn acted_on(&self, target: &Target, revision: &str, now: Time) -> Option<Time> {
        let acts = match target {
            Target::Block(_) => &self.written,
            _ => &self.acted,
        };
        acts.get(target)
            .filter(|a| *a.revision == *revision && now < a.until)
            .map(|a| a.until)
    }

    /// Records an action on a target at this revision. A failed action is retried with backoff.
    /// `wakes`, if given, is checked when the target may be acted on again.
    pub fn act(
        &mut self,
        target: Target,
        revision: &str,
        now: Time,
        worked: bool,
        wakes: Option<TimerKey>,
    ) {
        let acts = match target {
            Target::Block(block) => {
                self.outdate(block);
                &mut self.written
            }
            _ => &mut self.acted,
        };
        let failures = if worked {
            0
        } else {
            acts.get(&target).map_or(0, |before| before.failures) + 1
        };
        let pause = if worked {
            SETTLE
        } else {
            retry_after(failures)
        };
        let until = now + pause;
        acts.insert(
            target,
            Acted {
                revision: revision.into(),
                until,
                failures,
            },
        );
        if let Some(subject) = wakes {
            self.timers.lower(subject, until);
        }
    }

    /// Forgets old actions on affinities and nodes. Actions on blocks are forgotten with the block.
    pub fn forget_acts(&mut self, now: Time) {
        let longest = TimeDelta::from_std(LONGEST_RETRY).unwrap_or(TimeDelta::MAX);
        self.acted.retain(|_, acted| now <= acted.until + longest);
    }

    /// Records that audit mode reports an action. Returns whether the action was not yet reported
    /// at this sequence number.
    pub fn show(&mut self, block: IpNet, what: PreviewedAction, seq: i64) -> bool {
        let shown = match what {
            PreviewedAction::Block(_) => &mut self.shown_releases,
            _ => &mut self.shown,
        };
        shown.entry(block).or_default().insert(what, seq) != Some(seq)
    }

    /// Returns whether audit mode has reported an action at this sequence number.
    pub fn was_shown(&self, block: IpNet, what: &PreviewedAction, seq: i64) -> bool {
        let shown = match what {
            PreviewedAction::Block(_) => &self.shown_releases,
            _ => &self.shown,
        };
        shown.get(&block).and_then(|shown| shown.get(what)) == Some(&seq)
    }

    /// Returns the number of reported actions that are recorded.
    pub fn shown(&self) -> usize {
        let blocks = self.shown.values().chain(self.shown_releases.values());
        blocks.map(BTreeMap::len).sum()
    }

    /// Forgets the reported actions for nodes that have neither the block nor an affinity for it
    /// any more.
    pub fn prune_shown(&mut self, view: &View) {
        let concerned = |block: IpNet, node: &str| {
            view.cache.node_id(node).is_some_and(|node| {
                view.cache.row_state(node, block).is_some()
                    || view
                        .cache
                        .block_of(block)
                        .is_some_and(|(_, b)| b.owner == BlockOwner::Host(node))
            })
        };
        let blocks: Vec<IpNet> = self.shown_releases.keys().copied().collect();
        for block in blocks {
            keep_shown_of(
                &mut self.shown_releases,
                block,
                |shown| matches!(shown, PreviewedAction::Block(node) if concerned(block, node)),
            );
        }
    }

    /// Removes the counters of pools and nodes that do not exist any more.
    pub fn prune_counters(&mut self, view: &View) {
        let cache = &view.cache;
        let tracker = &view.cache.tracker;
        let pools: BTreeSet<&str> = tracker.pools().map(|(name, ..)| name).collect();
        let has_pool = |pool: &str| pool == NO_POOL || pools.contains(pool);
        let has_node = |name: &str| {
            name == UNKNOWN_NODE
                || cache
                    .node_id(name)
                    .is_some_and(|n| cache.node_facts(n).is_some() || cache.concerns(n))
        };
        Arc::make_mut(&mut self.reclaimed)
            .retain(|(pool, node), _| has_pool(pool) && has_node(node));
        let done = Arc::make_mut(&mut self.done);
        done.by_rule.retain(|(pool, _), _| has_pool(pool));
        done.collected.retain(|pool, _| has_pool(pool));
        done.blocks_freed.retain(|pool, _| has_pool(pool));
    }
}

#[cfg(test)]
pub(crate) mod tests;
