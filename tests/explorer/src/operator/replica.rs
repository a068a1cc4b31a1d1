//! A replica of the operator: the real operator, with watches that may lag behind.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use chrono::TimeDelta;
use ipam::store::RowEvent;
use ipam::{Ipam, MemStore, Time};
use ipam_accounting::inventory::{Completeness, Trust};
use ipam_client::Invalidated;
use ipam_objects::Update;
use ipam_objects::update::{ResourceKind, SyncState};
use ipam_operator::clocks::{Now, SimClock};
use ipam_operator::config::OperatorConfig;
use ipam_operator::execute::guard::{ExecutionGuard, Refusal};
use ipam_operator::execute::report::PassReport;
use ipam_operator::operator::Operator;
use ipam_operator::state::history::Journal;
use ipam_operator::state::ledger::Ledger;
use ipam_operator::state::sources::UpdateSource;
use ipam_operator::state::view::View;

use super::cluster::{Cluster, Server};
use super::events::Node;
use crate::gate::{Gate, Gated, RowSet};
use crate::ledger::hash;

/// Kinds whose watches are independent of each other. The watches of blocks and affinities are
/// treated as one.
pub(super) const WATCHES: [&[ResourceKind]; 3] = [
    &[ResourceKind::Block, ResourceKind::Affinity],
    &[ResourceKind::Pod],
    &[ResourceKind::Node],
];

/// Returns the watch that delivers an update; `None` if the kind does not change.
fn watch_of(update: &Update) -> Option<usize> {
    match update {
        Update::Block(_) | Update::Affinity(_) => Some(0),
        Update::Pod(..) => Some(1),
        Update::Node(..) | Update::OptOut(ResourceKind::Node, ..) => Some(2),
        _ => None,
    }
}

/// An update with hashes of its object and of the state that it shows.
#[derive(Clone)]
pub(super) struct Noted {
    object: u64,
    content: u64,
    /// `None`: the list of the kind is complete.
    update: Option<Update>,
}

impl Noted {
    pub(super) fn new(update: Update, gate: &Gate) -> Self {
        let (object, content) = match &update {
            Update::Block(RowEvent::Put(row)) => (hash(row.key), gate.version(row)),
            Update::Block(RowEvent::Gone(cidr)) => (hash(cidr), 0),
            Update::Affinity(RowEvent::Put(row)) => (hash(&row.key), gate.version(row)),
            Update::Affinity(RowEvent::Gone(key)) => (hash(key), 0),
            Update::Pod(_, name, facts) => (hash(("pod", name)), hash(facts)),
            Update::Node(name, facts) => (hash(("node", name)), hash(facts)),
            Update::OptOut(kind, name, says) => {
                (hash((kind.as_str(), name, "opt-out")), hash(says.is_some()))
            }
            other => (hash(format!("{other:?}")), 1),
        };
        Self {
            object,
            content,
            update: Some(update),
        }
    }

    fn synced(watch: usize) -> Self {
        Self {
            object: hash(("synced", watch)),
            content: 1,
            update: None,
        }
    }
}

/// What a replica exchanges with its surroundings.
#[derive(Default)]
struct Exchange {
    /// Updates that have arrived.
    inbox: Vec<Update>,
    leads: bool,
    /// Time of the pass that begins next.
    begin: Option<Now>,
    /// Result of the pass that has ended.
    ended: Option<(PassReport, Ledger)>,
}

#[derive(Clone, Default)]
struct Link(Arc<Mutex<Exchange>>);

impl Link {
    fn lock(&self) -> MutexGuard<'_, Exchange> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ExecutionGuard for Link {
    fn halt(&self) -> Option<Refusal> {
        (!self.lock().leads).then_some(Refusal::NotLeader)
    }
}

impl UpdateSource for Link {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        let inbox = std::mem::take(&mut self.lock().inbox);
        let any = !inbox.is_empty();
        inbox.into_iter().for_each(sink);
        Ok(any)
    }

    async fn ready(&mut self) {
        std::future::pending().await
    }

    fn skew(&self) -> Option<TimeDelta> {
        Some(TimeDelta::zero())
    }
}

/// Runs a pass whenever one is requested, as the main loop does.
async fn passes(
    mut operator: Operator,
    ipam: Ipam<Gated, Arc<SimClock>>,
    server: Server,
    link: Link,
) {
    let mut source = link.clone();
    loop {
        let now = std::future::poll_fn(|_| {
            let begin = link.lock().begin.take();
            begin.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        let leads = link.lock().leads;
        operator.set_active(leads);
        operator.set_skew(source.skew());
        let done = operator
            .guarded_step(&ipam, &server, &mut source, now, &link)
            .await
            .expect("the cached state stays valid");
        link.lock().ended = Some((done, operator.ledger.clone()));
    }
}

/// A process of the operator.
pub(super) struct Replica {
    run: Pin<Box<dyn Future<Output = ()>>>,
    link: Link,
    /// Number of the replica as a client of the store.
    actor: usize,
    /// Updates that each watch has yet to deliver.
    pending: [VecDeque<Noted>; WATCHES.len()],
    pub(super) synced: [bool; WATCHES.len()],
    completeness: Completeness,
    /// State of each object as delivered, and a hash of all of them.
    known: BTreeMap<u64, u64>,
    view: u64,
    /// Hash of the updates that no pass has taken into account.
    news: u64,
    /// `view` and `news` at the beginning of the pass.
    basis: (u64, u64),
    /// Whether all lists were complete at the beginning of the pass.
    pub(super) complete: bool,
    /// Whether a pass is running.
    pub(super) busy: bool,
    /// State after the last pass.
    ledger: Ledger,
    memory: OnceCell<u64>,
    /// Whether the next pass follows at once.
    again: bool,
    pub(super) due: Option<Time>,
    /// Number of the last request that was checked.
    checked: u64,
    /// Nodes that have existed since the beginning of the pass, and must keep a block.
    pub(super) present: BTreeSet<Node>,
    pub(super) journal: Journal,
    /// Whether the process has restarted, and has yet to run a pass with complete lists.
    pub(super) blind: bool,
    /// Addresses of the nodes that were absent at that pass, and the end of their grace period.
    pub(super) spared: Vec<(IpAddr, Node, Time)>,
}

impl Replica {
    /// Starts a process whose watches have yet to deliver the lists `all`. `settings` are the
    /// updates of kinds that do not change. A process that has `observed` the cluster until some
    /// time has seen every earlier departure.
    pub(super) fn start(
        actor: usize,
        (store, gate): (&MemStore, &Gate),
        (cluster, clock): (&Cluster, &Arc<SimClock>),
        (config, settings): (&OperatorConfig, &[Update]),
        (all, observed): (Vec<Noted>, Option<Time>),
    ) -> Self {
        gate.reset(actor);
        let requests = Gated::new(gate.clone(), store.clone(), actor, RowSet::MAX);
        let (link, server) = (Link::default(), cluster.server(requests.clone()));
        link.lock().inbox = settings.to_vec();
        let mut operator = Operator::new(View::live(), config);
        operator.ledger.observed = observed;
        let journal = operator.ledger.journal.clone();
        let ipam = Ipam::new(requests, clock.clone());
        let mut new = Self {
            run: Box::pin(passes(operator, ipam, server, link.clone())),
            link,
            actor,
            pending: Default::default(),
            synced: [false; WATCHES.len()],
            completeness: Completeness {
                vms: true,
                vmis: true,
                not_if_empty: true,
                ..Completeness::default()
            },
            known: BTreeMap::new(),
            view: 0,
            news: 1,
            basis: (0, 0),
            complete: false,
            busy: false,
            ledger: Ledger::default(),
            memory: OnceCell::new(),
            again: false,
            due: None,
            checked: 0,
            present: BTreeSet::new(),
            journal,
            blind: false,
            spared: Vec::new(),
        };
        all.into_iter().for_each(|noted| new.expect(noted));
        for (watch, pending) in new.pending.iter_mut().enumerate() {
            pending.push_back(Noted::synced(watch));
        }
        new
    }

    /// Adds an update that a watch will deliver.
    pub(super) fn expect(&mut self, noted: Noted) {
        match noted.update.as_ref().and_then(watch_of) {
            Some(watch) => self.pending[watch].push_back(noted),
            None => self.receive(noted, 0),
        }
    }

    /// Returns the watches that have updates to deliver, one bit each.
    pub(super) fn lagging(&self) -> u8 {
        let lagging = self
            .pending
            .iter()
            .enumerate()
            .filter(|(_, p)| !p.is_empty());
        lagging.fold(0, |all, (watch, _)| all | 1 << watch)
    }

    /// Delivers the pending updates of a watch. Before the end of an initial list, a pass may see
    /// the objects of the list.
    pub(super) fn deliver(&mut self, watch: usize) {
        let ends_list = |noted: &Noted| noted.update.is_none();
        let mut first = true;
        while let Some(noted) = self.pending[watch].pop_front_if(|noted| first || !ends_list(noted))
        {
            self.receive(noted, watch);
            first = false;
        }
    }

    /// Delivers the pending updates of all watches.
    pub(super) fn deliver_all(&mut self) {
        (0..WATCHES.len()).for_each(|watch| self.deliver(watch));
    }

    fn receive(&mut self, noted: Noted, watch: usize) {
        let Noted {
            object,
            content,
            update,
        } = noted;
        self.note(object, content);
        match update {
            Some(update) => self.link.lock().inbox.push(update),
            None => self.sync(watch, &SyncState::Full),
        }
    }

    fn note(&mut self, object: u64, content: u64) {
        let mark = |content: u64| hash((object, content));
        let before = self.known.insert(object, content).map_or(0, mark);
        self.view = self.view.wrapping_sub(before).wrapping_add(mark(content));
        self.news = self.news.wrapping_add(mark(content) | 1);
    }

    fn sync(&mut self, watch: usize, state: &SyncState) {
        let full = *state == SyncState::Full;
        match watch {
            0 => self.completeness.affinities = full,
            1 => self.completeness.pods = if full { Trust::Full } else { Trust::Nothing },
            _ => self.completeness.nodes = full,
        }
        let kinds = WATCHES[watch].iter();
        let inbox = &mut self.link.lock().inbox;
        inbox.extend(kinds.map(|kind| Update::Sync(*kind, state.clone())));
        inbox.push(Update::Completeness(self.completeness.clone()));
        self.synced[watch] = full;
    }

    /// Breaks a watch, which lists all objects again.
    pub(super) fn lose_watch(&mut self, watch: usize) {
        self.sync(watch, &SyncState::NotSynced("the watch was lost".into()));
        let synced = Noted::synced(watch);
        self.note(synced.object, 0);
        self.pending[watch].push_back(synced);
    }

    pub(super) fn set_leader(&mut self, leads: bool) {
        let before = std::mem::replace(&mut self.link.lock().leads, leads);
        self.again |= before != leads;
    }

    /// Returns whether the main loop would begin a pass now although nothing new has arrived.
    pub(super) fn wants_pass(&self, now: Time) -> bool {
        self.again || self.news != 0 || self.due.is_some_and(|due| due <= now)
    }

    /// Begins a pass, and [continues](Self::poll) it.
    pub(super) fn begin(&mut self, now: Time, gate: &Gate) -> usize {
        self.basis = (self.view, self.news);
        self.complete = self.synced.iter().all(|synced| *synced);
        (self.busy, self.again, self.news) = (true, false, 0);
        self.link.lock().begin = Some(Now::both(now));
        self.poll(gate)
    }

    /// Continues a pass until its next request or its end. Returns the number of actions that the
    /// pass has completed, once it has ended.
    pub(super) fn poll(&mut self, gate: &Gate) -> usize {
        let polled = self
            .run
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
        assert!(polled.is_pending(), "a replica never ends");
        let Some((report, ledger)) = self.link.lock().ended.take() else {
            return 0;
        };
        if report.not_ready.is_some() {
            self.news = self.news.wrapping_add(self.basis.1);
        }
        self.again |= !report.events.is_empty() || report.is_outdated();
        (self.busy, self.due, self.checked) = (false, report.next_due, 0);
        (self.ledger, self.memory) = (ledger, OnceCell::new());
        gate.reset(self.actor);
        report.events.len()
    }

    /// Returns whether the replica has sent a write since the last call.
    pub(super) fn sent_write(&mut self, gate: &Gate) -> bool {
        let calls = gate.parked(self.actor);
        let new = calls.iter().filter(|call| call.id > self.checked);
        let writes = new.clone().any(|call| call.writes);
        self.checked = new.map(|call| call.id).max().unwrap_or(self.checked);
        writes
    }

    /// Returns a hash of the state.
    pub(super) fn state(&self, gate: &Gate) -> u64 {
        let memory = self.memory.get_or_init(|| {
            let mut ledger = self.ledger.clone();
            // Counters do not influence decisions.
            (ledger.reclaimed, ledger.done, ledger.examined) = Default::default();
            hash(format!("{ledger:?}"))
        });
        let pending = |noted: &Noted| (noted.object, noted.content);
        let pending = self
            .pending
            .iter()
            .map(|p| p.iter().map(pending).collect::<Vec<_>>());
        let pass = self.busy.then(|| {
            (
                self.basis,
                self.complete,
                &self.present,
                gate.replies(self.actor),
            )
        });
        hash((
            memory,
            pending.collect::<Vec<_>>(),
            (self.view, self.news, self.again, self.due, self.synced),
            (self.journal.history(), self.blind, &self.spared),
            pass,
        ))
    }
}
