//! Random clusters, whose true owners are noted each second, against all that recorders, damaged
//! logs and the join make of them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use fastrand::Rng;
use ipam_accounting::inventory::Quarantine;
use ipam_client::continuity::Continuity;

use super::*;

const SECONDS: i64 = 900;
/// Changes end earlier, so that markers can confirm the last state.
const LAST_CHANGE: i64 = 840;
const ADDRESSES: usize = 4;

type Entries = Vec<Option<(Attribute, i64)>>;

fn cidr() -> BlockCidr {
    "10.0.0.0/30".parse().expect("a block")
}

/// The only block of the cluster in one second.
#[derive(Clone, PartialEq)]
struct Stored {
    entries: Entries,
    is_decodable: bool,
}

impl Stored {
    fn updates(&self) -> [Update; 2] {
        let mut holds = Quarantine::default();
        if !self.is_decodable {
            holds.blocks.insert(cidr().net());
        }
        let update = if self.is_decodable && self.entries.iter().any(Option::is_some) {
            block(cidr(), &self.entries)
        } else {
            Update::Block(RowEvent::Gone(cidr()))
        };
        [update, Update::Quarantine(holds)]
    }

    fn pod(&self, ordinal: usize) -> Option<String> {
        let (entry, _) = self.entries[ordinal].as_ref()?;
        Some(format!("ns/{}", entry.active["pod"]))
    }
}

/// Returns the state of each second. The first address changes often, and the last one hardly ever.
fn truth(random: &mut Rng, has_faults: bool) -> Vec<Stored> {
    let mut stored = Stored {
        entries: vec![None; ADDRESSES],
        is_decodable: true,
    };
    let mut states = Vec::new();
    for second in 0..SECONDS {
        for (ordinal, period) in [15, 60, 200, 600].into_iter().enumerate() {
            if second > LAST_CHANGE || random.u32(..period) > 0 {
                continue;
            }
            let name = format!("{ordinal}-{second}");
            let timestamp = (random.u32(..8) > 0).then(|| at(second));
            stored.entries[ordinal] = match (stored.entries[ordinal].take(), random.u32(..8)) {
                (None, _) | (_, 0) => Some((entry(&name, &name, timestamp), second)),
                (Some((mut moved, _)), 1) => {
                    moved.handle = Some(name);
                    Some((moved, second))
                }
                (Some((mut same, seq)), 2) => {
                    same.alternate.insert("pod".into(), name);
                    Some((same, seq))
                }
                _ => None,
            };
        }
        if has_faults && random.u32(..if stored.is_decodable { 1500 } else { 40 }) == 0 {
            stored.is_decodable ^= true;
        }
        states.push(stored.clone());
    }
    states
}

/// A process of the operator.
struct Replica {
    recorder: Recorder,
    cache: Inventory,
    watch: Continuity,
    /// States that the watch has not delivered yet.
    waiting: VecDeque<Stored>,
    /// States that it has delivered, and that the main loop has not applied yet.
    queue: VecDeque<Stored>,
    /// The watch is dead from the start of this range, fails in its middle, and works at its end.
    /// One in three only stalls, and never fails.
    outage: std::ops::Range<i64>,
    /// The main loop is busy until this second.
    busy_until: i64,
    is_log_full: Arc<AtomicBool>,
}

impl Replica {
    fn start(random: &mut Rng, second: i64, stored: &Stored, log: Arc<Mutex<Vec<String>>>) -> Self {
        let is_log_full = Arc::<AtomicBool>::default();
        let is_full = is_log_full.clone();
        let sink = move |line: Line| {
            if !is_full.load(Relaxed) {
                log.lock().expect("free").push(format!("{line}\n"));
            }
            !is_full.load(Relaxed)
        };
        Self {
            recorder: Recorder::new(random.u64(..), at(second), Box::new(sink)),
            cache: Inventory::new(),
            watch: Continuity::default(),
            waiting: [stored.clone()].into(),
            queue: VecDeque::new(),
            outage: 0..0,
            busy_until: 0,
            is_log_full,
        }
    }

    fn state(&self, second: i64) -> WatchState {
        WatchState {
            now: at(second),
            watch: self.watch,
        }
    }

    fn disturb(&mut self, random: &mut Rng, second: i64) {
        match random.u32(..600) {
            0..3 if second > self.outage.end + 1 => {
                self.outage = second..second + random.i64(2..60)
            }
            3..6 => self.busy_until = second + random.i64(1..20),
            6 => self.is_log_full.store(true, Relaxed),
            7..30 => self.is_log_full.store(false, Relaxed),
            _ => {}
        }
    }

    fn step(&mut self, random: &mut Rng, second: i64) {
        let is_dead = self.outage.contains(&second);
        let fails = self.outage.start % 3 != 0;
        if is_dead && fails && second == self.outage.start.midpoint(self.outage.end) {
            self.watch.interrupt();
        }
        // A list shows only the last state.
        if self.watch.is_broken && second == self.outage.end && random.bool() {
            self.waiting.drain(..self.waiting.len().saturating_sub(1));
        }
        if !is_dead && second > self.outage.end {
            self.watch.mend();
        }
        if !is_dead && (!self.waiting.is_empty() || second % 30 == 0) {
            self.watch.heard = Some(at(second));
            self.queue.append(&mut self.waiting);
        }
        if second < self.busy_until {
            return;
        }
        let state = self.state(second);
        while let Some(stored) = self.queue.pop_front() {
            for update in stored.updates() {
                let at_stake = Recorder::at_stake(&self.cache, &update);
                update.apply(&mut self.cache);
                self.recorder.applied(at_stake, &self.cache, state);
            }
            self.recorder.look(&self.cache, "guid", state, false);
        }
        self.recorder.look(&self.cache, "guid", state, true);
    }
}

/// Returns the lines of one replica and of the processes that replace it.
fn observe(random: &mut Rng, truth: &[Stored], has_faults: bool) -> Vec<String> {
    let log = Arc::<Mutex<Vec<String>>>::default();
    let mut running: Option<Replica> = None;
    for (second, stored) in (0..).zip(truth) {
        let Some(replica) = &mut running else {
            if !has_faults || random.u32(..20) == 0 {
                let mut replica = Replica::start(random, second, stored, log.clone());
                replica.step(random, second);
                running = Some(replica);
            }
            continue;
        };
        if *stored != truth[second as usize - 1] {
            replica.waiting.push_back(stored.clone());
        }
        if has_faults {
            replica.disturb(random, second);
        }
        replica.step(random, second);
        let can_stop = second >= replica.busy_until;
        if let Some(ended) = running.take_if(|_| has_faults && random.u32(..400) == 0)
            && can_stop
            && random.bool()
        {
            let state = ended.state(second);
            ended.recorder.stop(state);
        }
    }
    log.lock().expect("free").clone()
}

/// Loses lines as rotation, an export, a filter or a full disk does.
fn damage(random: &mut Rng, lines: &mut Vec<String>) {
    let place = random.usize(..=lines.len());
    match random.u32(..8) {
        0 => drop(lines.drain(..place)),
        1 => lines.truncate(place),
        2 => lines.retain(|line| !line.contains("address=") || line.contains("=10.0.0.1 ")),
        3 => lines.retain(|line| line.contains("address=")),
        4 => lines.retain(|_| random.u32(..30) > 0),
        _ => {}
    }
}

/// Asks about every address in every third second. Returns how often each answer was given.
fn run(seed: u64, has_faults: bool) -> BTreeMap<&'static str, usize> {
    let random = &mut Rng::with_seed(seed);
    let truth = truth(random, has_faults);
    let mut lines = Vec::new();
    for _ in 0..random.u32(1..3) {
        let mut own = observe(random, &truth, has_faults);
        if has_faults {
            damage(random, &mut own);
        }
        lines.extend(own);
    }
    lines.extend_from_within(..lines.len() / 2);
    random.shuffle(&mut lines);

    let is_old = has_faults && random.bool();
    let dumped = if is_old {
        random.i64(0..SECONDS)
    } else {
        LAST_CHANGE
    };
    let stored = &truth[dumped as usize];
    let mut cache = Inventory::new();
    stored.updates().iter().for_each(|u| u.apply(&mut cache));
    let present = Present {
        cache: &cache,
        earliest: at(dumped),
        latest: at(dumped),
        is_complete: stored.is_decodable,
    };
    let present = (!has_faults || random.u32(..5) > 0).then_some(present);

    let mut counts = BTreeMap::new();
    for ordinal in 0..ADDRESSES {
        let ip = cidr().ip(ordinal as u32).expect("an address");
        let mut reader = LogReader::new(Subject::Address(ip), Some("guid"));
        reader.feed(lines.concat().as_bytes());
        let history = History::join(&reader, present);
        for second in (0..LAST_CHANGE).step_by(3) {
            let real = truth[second as usize].pod(ordinal);
            let possible = history.spans.iter().filter(|s| s.may_hold(at(second)));
            let is_named = possible
                .clone()
                .any(|s| Some(&s.tenancy.owner) == real.as_ref());
            let answer = history.answer(at(second));
            let (name, is_right) = match answer {
                Answer::Owner => ("owner", is_named && possible.count() == 1),
                Answer::Nobody => ("nobody", real.is_none()),
                Answer::Candidates { or_nobody } => {
                    ("candidates", is_named || (or_nobody && real.is_none()))
                }
                Answer::Unknown(_) => ("unknown", has_faults),
            };
            assert!(
                is_right,
                "seed {seed}: {ip} at {} was {real:?}, not {answer:?}: {history:?}",
                at(second)
            );
            *counts.entry(name).or_default() += 1;
        }
    }
    counts
}

/// Returns the share of each answer in percent, over many clusters.
fn shares(clusters: u64, has_faults: bool) -> BTreeMap<&'static str, usize> {
    let mut all: BTreeMap<&str, usize> = BTreeMap::new();
    for (name, count) in (0..clusters).flat_map(|seed| run(seed, has_faults)) {
        *all.entry(name).or_default() += count;
    }
    let total: usize = all.values().sum();
    all.values_mut()
        .for_each(|count| *count = 100 * *count / total);
    ipam_lab::say(format_args!("answers in percent: {all:?}"));
    all
}

#[test]
#[ignore = "needs optimisation"]
fn without_a_fault_every_answer_is_known_and_right() {
    let shares = shares(40, false);
    assert!(shares["owner"] > 30 && shares["nobody"] > 30);
}

#[test]
#[ignore = "needs optimisation"]
fn whatever_fails_or_is_lost_no_answer_is_wrong() {
    let shares = shares(600, true);
    // An answer that is always "unknown" would never be wrong either.
    assert!(shares["owner"] >= 10 && shares["nobody"] >= 3);
}
