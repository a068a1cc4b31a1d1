//! What the operator writes, and when.
//!
//! An update of a block does not say when it happened, so an end lies between two times: when the
//! cache was last known to be up to date, and when the update was applied. A quiet watch cannot be
//! told from a stalled one, so only a sign of life shows that the cache is up to date.

use std::collections::VecDeque;

use chrono::TimeDelta;
use ipam::store::RowEvent;
use ipam_accounting::inventory::{BlockFacts, Slot};
use ipam_accounting::{Inventory, Time};
use ipam_client::continuity::Continuity;
use ipam_objects::Update;
use ipnet::IpNet;

use super::{Ended, Event, Line, LineId, Marker, MarkerKind, Tenancy, cut, pool_of};

/// Time after a sign of life within which a watch is taken to deliver all earlier changes.
const LAG: TimeDelta = TimeDelta::seconds(2);
/// Shortest time between two looks that are remembered.
const LOOK_INTERVAL: TimeDelta = TimeDelta::milliseconds(250);
/// Shortest time between two periodic markers.
const MARKER_INTERVAL: TimeDelta = TimeDelta::seconds(10);
/// Number of undecodable blocks above which a marker applies to no address.
const MOST_UNREAD: usize = 32;

/// Takes a line without waiting. Returns whether it had room.
pub type Sink = Box<dyn FnMut(Line) -> bool + Send + Sync>;

/// The watch of the blocks at one time.
#[derive(Clone, Copy, Debug)]
pub struct WatchState {
    /// The time.
    pub now: Time,
    /// What has happened to the watch, by the same clock.
    pub watch: Continuity,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    Observing,
    Interrupted,
}

/// Writes the lines of one cache. It keeps nothing about single addresses.
pub struct Recorder {
    sink: Sink,
    /// ID of the last line.
    id: LineId,
    /// Number of dropped lines that no marker has reported.
    dropped: u64,
    cluster: String,
    phase: Phase,
    /// The watch with the failures that have been dealt with.
    watch: Continuity,
    since: Time,
    /// Times within the last [`LAG`] at which no update was waiting.
    looks: VecDeque<WatchState>,
    /// The same as `through`, but earlier while the cache may lack a lost event.
    last_seen: Time,
    /// The cache has all changes up to this time, at which the watch gave a sign of life.
    through: Time,
    /// Time of the last marker.
    marked: Time,
    /// Whether `through` has advanced since then.
    has_advanced: bool,
    unread: Vec<IpNet>,
    /// Tenancies of blocks that have just left the cache. Only the quarantine, which follows, shows
    /// whether such a block was deleted or cannot be decoded any more.
    vanished: Vec<Ended>,
}

impl Recorder {
    /// Creates the recorder of a cache that is still empty. `observer` must be random.
    pub fn new(observer: u64, now: Time, sink: Sink) -> Self {
        Self {
            sink,
            id: LineId {
                observer,
                number: 0,
            },
            dropped: 0,
            cluster: String::new(),
            phase: Phase::Starting,
            watch: Continuity::default(),
            since: now,
            looks: VecDeque::new(),
            last_seen: now,
            through: now,
            marked: now,
            has_advanced: false,
            unread: Vec::new(),
            vanished: Vec::new(),
        }
    }

    /// Returns the tenancies that an update may end, with their pools. Call this before the update is
    /// applied, and [`Self::applied`] afterwards.
    pub fn at_stake(cache: &Inventory, update: &Update) -> Vec<(Tenancy, String)> {
        let (cidr, facts) = match update {
            Update::Block(RowEvent::Put(row)) => (row.key, Some(row.value.facts(""))),
            Update::Block(RowEvent::Gone(cidr)) => (*cidr, None),
            _ => return Vec::new(),
        };
        let Some((_, block)) = cache.block_of(cidr.net()) else {
            return Vec::new();
        };
        let slots = block.slots.iter();
        let changed = slots.filter(|slot| !facts.as_ref().is_some_and(|new| keeps(new, slot)));
        changed
            .map(|slot| (Tenancy::of(cache, block, slot), pool_of(cache, block)))
            .collect()
    }

    /// Writes a line for each tenancy at stake that the cache no longer has.
    pub fn applied(
        &mut self,
        at_stake: Vec<(Tenancy, String)>,
        cache: &Inventory,
        state: WatchState,
    ) {
        self.notice_failures(state);
        if self.phase == Phase::Starting {
            return;
        }
        for (tenancy, pool) in at_stake {
            let ip = tenancy.ip;
            let mut present = cache.allocations_at(ip);
            if present.any(|(_, block, slot)| Tenancy::of(cache, block, slot) == tenancy) {
                continue;
            }
            let ended = Ended {
                tenancy,
                pool,
                last_seen: self.last_seen.min(state.now),
                until: state.now,
            };
            if cache.blocks_with(ip).next().is_some() {
                self.write(Event::Ended(ended));
            } else {
                self.vanished.push(ended);
            }
        }
    }

    /// Writes what is due after a batch of updates, about once a second or more often. `before` is
    /// the state before the batch was taken from the watches. `is_current` says that blocks, pools
    /// and the `cluster` are listed, and that no update is waiting.
    pub fn look(&mut self, cache: &Inventory, cluster: &str, before: WatchState, is_current: bool) {
        let is_unbroken = self.notice_failures(before);
        self.note_unread(cache, before.now);
        if is_unbroken && is_current {
            if self.phase != Phase::Observing {
                self.phase = Phase::Observing;
                self.since = before.now;
                self.cluster = cut(cluster);
                self.mark(MarkerKind::Began, before.now);
            }
            self.advance(before);
        }
        if self.dropped > 0 {
            self.mark(MarkerKind::Gap, before.now);
        } else if self.has_advanced && (before.now - self.marked).abs() >= MARKER_INTERVAL {
            self.mark(MarkerKind::Observing, before.now);
        }
    }

    /// Writes the last marker.
    pub fn stop(mut self, state: WatchState) {
        self.notice_failures(state);
        self.mark(MarkerKind::Stopped, state.now);
    }

    /// Ends the observed period if the watch has failed. Returns whether it has worked since the
    /// last call.
    fn notice_failures(&mut self, WatchState { now, watch }: WatchState) -> bool {
        if !watch.is_broken && watch.breaks == self.watch.breaks {
            return true;
        }
        self.looks.clear();
        if watch.losses > self.watch.losses {
            self.last_seen = self.last_seen.min(self.since);
        }
        if watch.breaks > self.watch.breaks {
            self.watch = watch;
        }
        if self.phase == Phase::Observing {
            self.phase = Phase::Interrupted;
            self.mark(MarkerKind::Interrupted, now);
        }
        false
    }

    /// Writes the tenancies of deleted blocks, and a marker if other blocks are undecodable now.
    fn note_unread(&mut self, cache: &Inventory, now: Time) {
        let unread = unread_blocks(cache);
        for ended in std::mem::take(&mut self.vanished) {
            if !unread.iter().any(|cidr| cidr.contains(&ended.tenancy.ip)) {
                self.write(Event::Ended(ended));
            }
        }
        if unread != self.unread {
            self.unread = unread;
            self.mark(MarkerKind::Observing, now);
        }
    }

    /// Trusts a look only after [`LAG`], and only at another look. The first look after the process
    /// was suspended may come before the watch has read what is waiting for it.
    fn advance(&mut self, look: WatchState) {
        while let Some(old) = self.looks.pop_front_if(|old| look.now - old.now >= LAG) {
            if let Some(heard) = old.watch.heard
                && heard > self.through
            {
                self.through = heard;
                self.has_advanced = true;
            }
            self.last_seen = self.through;
        }
        let is_due = |last: &WatchState| look.now - last.now >= LOOK_INTERVAL;
        if self.looks.back().is_none_or(is_due) {
            self.looks.push_back(look);
        }
    }

    fn mark(&mut self, kind: MarkerKind, at: Time) {
        if self.phase == Phase::Starting {
            return;
        }
        let is_gap = kind == MarkerKind::Gap;
        let marker = Event::Marker(Marker {
            kind,
            at,
            since: self.since,
            through: self.through,
            dropped: if is_gap { self.dropped } else { 0 },
            unread: self.unread.clone(),
        });
        self.marked = at;
        self.has_advanced = false;
        if !is_gap {
            self.write(marker);
        } else if self.offer(marker) {
            self.dropped = 0;
        }
    }

    fn write(&mut self, event: Event) {
        if !self.offer(event) {
            self.dropped += 1;
        }
    }

    fn offer(&mut self, event: Event) -> bool {
        self.id.number += 1;
        (self.sink)(Line {
            event,
            cluster: self.cluster.clone(),
            id: self.id,
        })
    }
}

/// Returns whether the new state of a block has an allocation unchanged.
fn keeps(block: &BlockFacts<'_>, slot: &Slot) -> bool {
    let allocated = &block.allocated;
    let Ok(at) = allocated.binary_search_by_key(&slot.ordinal, |(ordinal, ..)| *ordinal) else {
        return false;
    };
    let (_, index, seq) = allocated[at];
    let entry = block.entries.get(index as usize);
    seq == slot.seq && entry.is_some_and(|entry| entry.fingerprint == slot.entry)
}

/// Returns the ranges of the blocks that cannot be decoded.
fn unread_blocks(cache: &Inventory) -> Vec<IpNet> {
    let held = cache.holds.blocks.iter().copied();
    let unread = held.filter(|cidr| cache.block_of(*cidr).is_none());
    let unread: Vec<IpNet> = unread.take(MOST_UNREAD + 1).collect();
    if cache.holds.all_blocks || unread.len() > MOST_UNREAD {
        return vec![IpNet::V4(Default::default()), IpNet::V6(Default::default())];
    }
    unread
}
