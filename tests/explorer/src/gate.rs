//! A store that parks every call until the explorer decides how the call ends.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use ipam::mem::StoredKind;
use ipam::model::{AffinityKind, AffinitySelection, BlockKind};
use ipam::store::{Kind as _, Row};
use ipam::{BlockCidr, HandleId, MemStore, Owner};

use super::ledger::{Ledger, hash};

mod gated;

pub use self::gated::Gated;

/// Way in which a parked call ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ending {
    /// The store answers normally.
    Done,
    /// The read fails, as after an error 503 or a timeout.
    ReadFails,
    /// The write is lost.
    LostBefore,
    /// The write is executed, and the reply is lost.
    LostAfter,
    /// There is no reply, and the write is executed later.
    LandsLate,
    /// The reply shows an earlier state of the rows, by index.
    Old(usize),
    /// The client crashes, and all its calls end.
    Crash,
}

/// One decision of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Choice {
    /// Ends a parked call, given by client and position, in this way.
    Call(usize, usize, Ending),
    /// Executes the delayed write at this position.
    Land(usize),
}

impl Choice {
    /// Returns the client whose call the decision ends.
    pub(super) fn actor(self) -> Option<usize> {
        match self {
            Choice::Call(actor, ..) => Some(actor),
            Choice::Land(_) => None,
        }
    }

    /// Returns whether the decision is a fault. An outdated reply is none, because caches
    /// always lag behind.
    pub fn is_fault(&self) -> bool {
        !matches!(
            self,
            Choice::Call(_, _, Ending::Done | Ending::Old(_)) | Choice::Land(_)
        )
    }
}

/// `0`: the first parked call of client 0 succeeds; `1.2a`: the reply to the third call of client 1
/// is lost; `L0`: a delayed write is executed.
impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (actor, call, ending) = match self {
            Choice::Land(n) => return write!(f, "L{n}"),
            Choice::Call(actor, call, ending) => (actor, call, ending),
        };
        write!(f, "{actor}")?;
        if *call > 0 {
            write!(f, ".{call}")?;
        }
        match ending {
            Ending::Done => Ok(()),
            Ending::ReadFails => write!(f, "f"),
            Ending::LostBefore => write!(f, "b"),
            Ending::LostAfter => write!(f, "a"),
            Ending::LandsLate => write!(f, "l"),
            Ending::Crash => write!(f, "c"),
            Ending::Old(n) => write!(f, "o{n}"),
        }
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a decision");
        let number = |t: &str| t.parse::<usize>().map_err(|_| wrong());
        if let Some(n) = text.strip_prefix('L') {
            return Ok(Choice::Land(number(n)?));
        }
        let at = text
            .find(|c: char| c.is_ascii_alphabetic())
            .unwrap_or(text.len());
        let (who, how) = text.split_at(at);
        let (actor, call) = who.split_once('.').unwrap_or((who, "0"));
        let ending = match how {
            "" => Ending::Done,
            "f" => Ending::ReadFails,
            "b" => Ending::LostBefore,
            "a" => Ending::LostAfter,
            "l" => Ending::LandsLate,
            "c" => Ending::Crash,
            _ => Ending::Old(number(how.strip_prefix('o').ok_or_else(wrong)?)?),
        };
        Ok(Choice::Call(number(actor)?, number(call)?, ending))
    }
}

/// A parked call.
#[derive(Clone, Debug)]
pub(super) struct Parked {
    /// Number of the call, counted by client.
    pub(super) id: u64,
    ending: Option<Ending>,
    waker: Option<Waker>,
    /// Whether the call may write.
    pub(super) writes: bool,
    /// Rows that the call concerns.
    pub(super) rows: RowSet,
    /// Affinities of which the reply may show an earlier state.
    cached: RowSet,
}

/// Sets of rows of the explored store, one bit each: the blocks, the affinities of `a` and `b`, and
/// the handles.
pub(super) type RowSet = u16;
/// The block.
pub(super) const B: RowSet = 1;
/// The affinity of `a`.
pub(super) const AA: RowSet = 2;
/// The affinity of `b`.
pub(super) const AB: RowSet = 4;
/// The IPv6 block.
pub(super) const B6: RowSet = 512;
/// Pods and nodes, which are not in the store.
pub(super) const OBJECTS: RowSet = 1024;
const HANDLES: [&str; 6] = ["s", "h1", "h2", "h3", "h4", "h5"];

/// Returns the row of a handle.
pub(super) fn handle(name: &str) -> RowSet {
    HANDLES
        .iter()
        .position(|h| *h == name)
        .map_or(RowSet::MAX, |at| 8 << at)
}

/// Returns the rows of a key or of a selection.
fn rows_of(key: &dyn std::any::Any) -> RowSet {
    let host = |owner: &Owner| if owner.name() == "a" { AA } else { AB };
    if let Some(block) = key.downcast_ref::<BlockCidr>() {
        if block.net().addr().is_ipv4() { B } else { B6 }
    } else if let Some((owner, _)) = key.downcast_ref::<(Owner, BlockCidr)>() {
        host(owner)
    } else if let Some(id) = key.downcast_ref::<HandleId>() {
        handle(id.as_str())
    } else if let Some(AffinitySelection::Of(owner)) = key.downcast_ref::<AffinitySelection>() {
        host(owner)
    } else if key.is::<AffinitySelection>() {
        AA | AB
    } else {
        RowSet::MAX
    }
}

/// Returns the rows of a list. A client ignores the IPv6 block unless it `touches` this block.
fn rows_of_list<K: StoredKind>(select: &K::Select, touches: RowSet) -> RowSet {
    match K::NAME {
        name if name == BlockKind::NAME => B | (B6 & touches),
        name if name == AffinityKind::NAME => rows_of(select),
        _ => HANDLES.iter().fold(0, |all, h| all | handle(h)),
    }
}

/// Executes a write, and returns whether the write succeeded.
type Landing = Box<dyn FnOnce(&MemStore, &mut Ledger) -> bool + Send>;

/// A write that takes effect later.
struct Late {
    /// Hash of the request.
    what: u64,
    rows: RowSet,
    land: Landing,
}

struct Inner {
    parked: Vec<Vec<Parked>>,
    calls: Vec<u64>,
    /// Hash of all replies by client. With the client's program, the hash determines the client's
    /// state.
    replies: Vec<u64>,
    late: Vec<Late>,
    ledger: Ledger,
    /// Number of writes that failed because their row had changed.
    lost_races: usize,
    /// Successful writes in order: client and rows.
    written: Vec<(usize, RowSet)>,
    /// Whether cached lists may be outdated.
    caches_lag: bool,
}

impl Inner {
    /// Returns the earlier states of these affinities, as versions of the existing rows, each with
    /// the index of one such state. Leaves out those that look like the current state.
    fn outdated(&self, rows: RowSet) -> BTreeMap<Vec<u64>, usize> {
        if rows == 0 {
            return BTreeMap::new();
        }
        let versions = |state: &Vec<Row<AffinityKind>>| -> Vec<u64> {
            let chosen = state.iter().filter(|row| rows_of(&row.key) & rows != 0);
            chosen.map(|row| self.ledger.of(row)).collect()
        };
        let states = self.ledger.affinities();
        let mut outdated: BTreeMap<_, _> = states.iter().map(versions).zip(0..).collect();
        let current = states.last().map(versions);
        outdated.retain(|versions, _| Some(versions) != current.as_ref());
        outdated
    }
}

/// State that the clients of one schedule share.
#[derive(Clone)]
pub(super) struct Gate {
    inner: Arc<Mutex<Inner>>,
}

impl Gate {
    /// Creates the shared state of `actors` clients over a store. `caches_lag` is whether cached
    /// lists may be outdated.
    pub(super) fn new(store: &MemStore, actors: usize, caches_lag: bool) -> Self {
        let inner = Inner {
            parked: vec![Vec::new(); actors],
            calls: vec![0; actors],
            replies: vec![0; actors],
            late: Vec::new(),
            ledger: Ledger::new(store),
            lost_races: 0,
            written: Vec::new(),
            caches_lag,
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the parked calls of a client.
    pub(super) fn parked(&self, actor: usize) -> Vec<Parked> {
        self.lock().parked[actor]
            .iter()
            .filter(|p| p.ending.is_none())
            .cloned()
            .collect()
    }

    /// Returns the earlier states that the reply to a call can show.
    pub(super) fn outdated(&self, call: &Parked) -> Vec<usize> {
        self.lock().outdated(call.cached).into_values().collect()
    }

    /// Returns the rows of each delayed write.
    pub(super) fn late(&self) -> Vec<RowSet> {
        self.lock().late.iter().map(|late| late.rows).collect()
    }

    /// Returns whether a client has made a call.
    pub(super) fn began(&self, actor: usize) -> bool {
        self.lock().replies[actor] != 0
    }

    pub(super) fn lost_races(&self) -> usize {
        self.lock().lost_races
    }

    /// Returns the first wrong change of an affinity.
    pub(super) fn wrong(&self) -> Option<String> {
        self.lock().ledger.wrong().cloned()
    }

    pub(super) fn grant(&self, actor: usize, call: usize, ending: Ending) {
        let waker = self.lock().parked[actor]
            .iter_mut()
            .filter(|p| p.ending.is_none())
            .nth(call)
            .and_then(|p| {
                p.ending = Some(ending);
                p.waker.take()
            });
        waker.inspect(Waker::wake_by_ref);
    }

    /// Forgets the calls of a client that has ended, so that another one can take its place.
    pub(super) fn reset(&self, actor: usize) {
        let mut inner = self.lock();
        inner.parked[actor].clear();
        (inner.calls[actor], inner.replies[actor]) = (0, 0);
    }

    /// Returns a hash that identifies this version of a row.
    pub(super) fn version<K: StoredKind>(&self, row: &Row<K>) -> u64 {
        self.lock().ledger.of(row)
    }

    pub(super) fn land(&self, place: usize, store: &MemStore) {
        let mut inner = self.lock();
        let late = inner.late.remove(place);
        if (late.land)(store, &mut inner.ledger) {
            inner.written.push((usize::MAX, late.rows));
        }
    }

    /// Returns the number of successful writes.
    pub(super) fn writes(&self) -> usize {
        self.lock().written.len()
    }

    /// Returns whether another client has written one of these rows after the first `since` writes.
    pub(super) fn disturbed(&self, actor: usize, rows: RowSet, since: usize) -> bool {
        self.lock().written[since..]
            .iter()
            .any(|(by, written)| *by != actor && written & rows != 0)
    }

    /// Returns a hash of the store, its delayed writes, and what the parked lists can show.
    pub(super) fn state(&self) -> u64 {
        let inner = self.lock();
        let late: Vec<u64> = inner.late.iter().map(|late| late.what).collect();
        let parked = inner.parked.iter().flatten();
        let cached = parked.fold(0, |rows, call| rows | call.cached);
        let outdated: Vec<Vec<u64>> = inner.outdated(cached).into_keys().collect();
        hash((inner.ledger.contents(), late, outdated))
    }

    /// Returns a hash of the contents of the store.
    pub(super) fn contents(&self) -> u64 {
        self.lock().ledger.contents()
    }

    pub(super) fn replies(&self, actor: usize) -> u64 {
        self.lock().replies[actor]
    }
}
