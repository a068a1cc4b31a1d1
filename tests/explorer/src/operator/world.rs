//! One schedule: the cluster, the replicas of the operator and their progress.

use std::sync::Arc;

use chrono::TimeDelta;
use ipam::model::{AffinityKind, BlockKind};
use ipam::store::RowEvent;
use ipam::{MemStore, Owner, Time};
use ipam_objects::Update;
use ipam_operator::clocks::SimClock;
use ipam_operator::state::history::History;
use ipam_operator::state::sources::{MemFeed, UpdateSource as _};

use super::cluster::Cluster;
use super::events::Event;
use super::replica::{Noted, Replica, WATCHES};
use super::scenarios::Disturbance;
use super::start::{HALF_GRACE, Start};
use crate::fixtures::now;
use crate::gate::{Ending, Gate, Parked};
use crate::ledger::hash;
use crate::search::Schedule;

/// Number of waits after which every leak must have been reclaimed.
const MOST_WAITS: usize = 50;
/// Number of steps after which the replicas must have nothing left to do at one moment.
const ENDLESS: usize = 2000;

/// One decision of a schedule. Replicas are given by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The cluster changes.
    Event(Event),
    /// Some watches of a replica, one bit each, deliver their updates, and a pass begins.
    Pass(usize, u8),
    /// All watches of a replica deliver their updates during a pass.
    Deliver(usize),
    /// A request of a pass ends, given by position.
    Call(usize, usize, Ending),
    /// A delayed write takes effect, given by position.
    Land(usize),
    /// A replica gets the lease, or nobody has it.
    Lease(Option<usize>),
    /// A replica restarts.
    Restart(usize),
    /// A watch of a replica breaks.
    LoseWatch(usize, usize),
    /// Half a grace period passes.
    Wait,
    /// The cluster does not change any more.
    Rest,
}

impl Step {
    /// Returns whether the operator is disturbed.
    pub(super) fn disturbs(self) -> bool {
        match self {
            Self::Call(_, _, ending) => ending != Ending::Done,
            Self::Lease(_) | Self::Restart(_) | Self::LoseWatch(..) => true,
            _ => false,
        }
    }
}

/// A schedule under way.
pub(super) struct World<'a> {
    start: &'a Start,
    store: MemStore,
    gate: Gate,
    clock: Arc<SimClock>,
    /// Changes of the store that the watches have not noticed.
    changes: MemFeed,
    cluster: Cluster,
    /// Events that have not happened.
    events: Vec<Event>,
    /// Number of actions that the operator has completed.
    pub(super) actions: usize,
    replicas: Vec<Replica>,
    /// The replica that has the lease.
    lease: Option<usize>,
    /// The replica that has the lease, or had it last.
    leader: usize,
    time: Time,
    /// Number of halves of a grace period that have passed.
    tick: u32,
    /// Number of disturbances that may still happen.
    disturbances: u32,
    /// Number of events so far. Each takes a millisecond.
    moments: i64,
    /// Number of writes that were checked.
    writes: usize,
    wrong: Option<String>,
}

impl<'a> World<'a> {
    pub(super) fn new(start: &'a Start) -> Self {
        let (store, setup) = (start.store(), &start.setup);
        let gate = Gate::new(&store, setup.replicas + 1, false);
        let clock = Arc::new(SimClock::new(now()));
        let access = (&store, &gate);
        let state = start.state.clone();
        let cluster = Cluster::new(state, access, setup.replicas, &clock, start.size());
        let mut changes = MemFeed::new(&store);
        changes.drain(&mut drop).expect("memory stays valid");
        let mut world = Self {
            start,
            store,
            gate,
            clock,
            changes,
            cluster,
            events: setup.events.clone(),
            actions: 0,
            replicas: Vec::new(),
            lease: Some(0),
            leader: 0,
            time: now(),
            tick: 0,
            disturbances: setup.most_disturbances,
            moments: 0,
            writes: 0,
            wrong: None,
        };
        for number in 0..setup.replicas {
            let mut replica = world.replica(number, Some(now()));
            // First the objects, then the end of the list.
            replica.deliver_all();
            replica.deliver_all();
            replica.set_leader(number == 0);
            world.replicas.push(replica);
        }
        for number in (0..setup.replicas).filter(|_| setup.warm) {
            world.step(Step::Pass(number, 0));
            assert!(!world.replicas[number].busy, "there is nothing to release");
        }
        world
    }

    /// Starts a process of the operator.
    fn replica(&self, number: usize, observed: Option<Time>) -> Replica {
        let objects = self.cluster.state().objects.clone();
        let blocks = self.store.rows::<BlockKind>().into_iter();
        let affinities = self.store.rows::<AffinityKind>().into_iter();
        let all = blocks
            .map(|row| Update::Block(RowEvent::Put(row)))
            .chain(affinities.map(|row| Update::Affinity(RowEvent::Put(row))))
            .chain(objects.updates(&objects))
            .filter(|update| self.start.decodes(update));
        Replica::start(
            number,
            (&self.store, &self.gate),
            (&self.cluster, &self.clock),
            (&self.start.config, &self.start.settings),
            (
                all.map(|update| Noted::new(update, &self.gate)).collect(),
                observed,
            ),
        )
    }

    fn may(&self, disturbance: Disturbance) -> bool {
        self.disturbances > 0 && self.start.setup.disturbances.contains(&disturbance)
    }

    /// Returns the ways in which a request can end.
    fn endings(&self, replica: usize, at: usize, call: &Parked) -> Vec<Step> {
        let mut endings = vec![Ending::Done];
        if call.writes && self.may(Disturbance::Write) {
            endings.extend([Ending::LostBefore, Ending::LostAfter, Ending::LandsLate]);
        }
        if !call.writes && self.may(Disturbance::Read) {
            endings.push(Ending::ReadFails);
        }
        let steps = endings.into_iter();
        steps
            .map(|ending| Step::Call(replica, at, ending))
            .collect()
    }

    /// Returns the passes that a replica may begin. The passes of a standby write nothing, so its
    /// watches never lag.
    fn passes(&self, number: usize) -> Vec<Step> {
        let replica = &self.replicas[number];
        let (lagging, wants) = (replica.lagging(), replica.wants_pass(self.time));
        if lagging == 0 && !wants {
            return Vec::new();
        }
        if self.lease != Some(number) {
            return vec![Step::Pass(number, lagging)];
        }
        let subsets = (0..=lagging).rev().filter(|some| some & !lagging == 0);
        let useful = subsets.filter(|some| *some != 0 || wants);
        useful.map(|some| Step::Pass(number, some)).collect()
    }

    fn others(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let busy = self.replicas.iter().any(|r| r.busy);
        let requests = (0..self.replicas.len()).flat_map(|r| self.gate.parked(r));
        let writing = requests.into_iter().any(|c| c.writes) || !self.gate.late().is_empty();
        let mut events: Vec<Event> = Vec::new();
        let held = self.cluster.held();
        for event in &self.events {
            if !events.contains(event) && self.cluster.allows(*event, &held, busy, writing) {
                events.push(*event);
            }
        }
        let settled = |r: &Replica| !r.busy && r.lagging() == 0 && !r.wants_pass(self.time);
        if self.lease.is_some() && self.replicas.iter().all(settled) {
            // Watches and passes lag by less than half a grace period.
            let waits = self.tick < self.start.setup.waits;
            if waits && self.cluster.may_wait(self.tick, self.start.setup.patience) {
                steps.push(Step::Wait);
            }
            steps.extend((!events.is_empty()).then_some(Step::Rest));
        }
        steps.extend(events.into_iter().map(Step::Event));
        steps.extend((0..self.gate.late().len()).map(Step::Land));
        steps
    }

    /// Returns the disturbances that do not concern a single request.
    fn disturbances(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let numbers = 0..self.replicas.len();
        match self.lease {
            None if self.replicas.iter().any(|r| r.busy) => {}
            None => steps.extend(numbers.clone().map(|r| Step::Lease(Some(r)))),
            Some(_) if !self.may(Disturbance::Lease) => {}
            Some(_) if numbers.len() == 1 => steps.push(Step::Lease(None)),
            Some(holder) => {
                let others = numbers.clone().filter(|r| *r != holder);
                steps.extend(others.map(|r| Step::Lease(Some(r))));
            }
        }
        for number in numbers {
            let replica = &self.replicas[number];
            let writes = self.gate.parked(number).iter().any(|call| call.writes);
            // A restart after a read equals one before the pass.
            if self.may(Disturbance::Restart) && (!replica.busy || writes) {
                steps.push(Step::Restart(number));
            }
            if self.may(Disturbance::Watch) {
                let synced = (0..WATCHES.len()).filter(|watch| replica.synced[*watch]);
                steps.extend(synced.map(|watch| Step::LoseWatch(number, watch)));
            }
        }
        steps
    }

    /// Returns the only replica that runs a pass, and a request that commutes with everything that
    /// can still happen.
    fn commuting(&self) -> Option<(usize, usize)> {
        let mut busy = (0..self.replicas.len()).filter(|r| self.replicas[*r].busy);
        let (only, None) = (busy.next()?, busy.next()) else {
            return None;
        };
        let events = self.events.iter().map(|event| event.rows());
        let all = events
            .chain(self.gate.late())
            .fold(0, |all, rows| all | rows);
        let alone = self.lease.is_none_or(|holder| holder == only);
        let calls = self.gate.parked(only);
        let at = calls.iter().position(|call| call.rows & all == 0);
        Some((only, at.filter(|_| alone)?))
    }

    fn event(&mut self, event: Event) {
        if let Some(at) = self.events.iter().position(|e| *e == event) {
            self.events.remove(at);
        }
        self.moments += 1;
        self.set_clock();
        let updates = self.cluster.apply(event, self.tick);
        self.publish(updates);
        for replica in &mut self.replicas {
            if let Event::Depart(node) = event {
                replica.present.remove(&node);
            }
            match event {
                Event::Join(back) => replica.spared.retain(|(_, node, _)| *node != back),
                Event::Restore => replica.spared.clear(),
                _ => {}
            }
            if event.is_seen_at_once() {
                replica.deliver_all();
            }
        }
    }

    fn set_clock(&self) {
        self.clock
            .set(self.time + TimeDelta::milliseconds(self.moments));
    }

    /// Hands updates to the watches of every replica.
    fn publish(&mut self, updates: Vec<Update>) {
        for update in updates {
            if self.start.decodes(&update) {
                let noted = Noted::new(update, &self.gate);
                self.replicas
                    .iter_mut()
                    .for_each(|r| r.expect(noted.clone()));
            }
        }
    }

    fn begin(&mut self, number: usize, watches: u8) {
        let replica = &mut self.replicas[number];
        let chosen = (0..WATCHES.len()).filter(|watch| watches & 1 << watch != 0);
        chosen.for_each(|watch| replica.deliver(watch));
        replica.present = self.cluster.settled_nodes();
        if replica.synced.iter().all(|synced| *synced)
            && std::mem::take(&mut replica.blind)
            && replica.lagging() == 0
        {
            let (absent, end) = (self.cluster.of_absent_nodes(), self.time + HALF_GRACE * 2);
            replica.spared = absent.iter().map(|(ip, node)| (*ip, *node, end)).collect();
        }
        self.actions += replica.begin(self.time, &self.gate);
    }

    /// Hands the history of the last leader to a replica, as the Lease does.
    fn inherit(&self, number: usize, history: History) {
        if !self.start.setup.forgetful {
            self.replicas[number].journal.inherit(history);
        }
    }

    fn restart(&mut self, number: usize) {
        if number == self.leader {
            self.cluster.excuse_handles();
        }
        let history = self.replicas[self.leader].journal.history();
        let observed = self.start.setup.forgetful.then_some(self.time);
        self.replicas[number] = self.replica(number, observed);
        self.replicas[number].blind = true;
        if observed.is_some() {
            // A pass before the lists are complete would make the replica wait after all.
            self.replicas[number].deliver_all();
            self.replicas[number].deliver_all();
        }
        self.inherit(number, history);
        self.replicas[number].set_leader(self.lease == Some(number));
    }

    fn set_lease(&mut self, holder: Option<usize>) {
        if self.lease.is_some() {
            self.cluster.excuse_handles();
        }
        if let Some(number) = holder {
            self.inherit(number, self.replicas[self.leader].journal.history());
            self.leader = number;
        }
        self.lease = holder;
        for (number, replica) in self.replicas.iter_mut().enumerate() {
            replica.set_leader(holder == Some(number));
        }
    }

    /// Checks the rules after a step, which may have been a step of a replica.
    fn check(&mut self, by: Option<usize>) -> Result<(), String> {
        let mut updates = Vec::new();
        if self.gate.writes() != self.writes {
            self.writes = self.gate.writes();
            let changes = self.changes.drain(&mut |update| updates.push(update));
            changes.expect("memory stays valid");
        }
        if let Some(number) = by {
            self.check_nodes(number, &updates)?;
        }
        if !updates.is_empty() {
            self.publish(updates);
            self.cluster.check()?;
            self.check_restarted(by)?;
        }
        for (number, replica) in self.replicas.iter_mut().enumerate() {
            if !replica.sent_write(&self.gate) {
                continue;
            }
            if self.lease != Some(number) {
                return Err("a replica writes without the lease".into());
            }
            if !replica.complete {
                return Err("a replica writes although a watch is not synced".into());
            }
        }
        Ok(())
    }

    /// Checks that a restart makes a replica more careful, never less: it cannot know why a node is
    /// absent at its first pass, so it releases no address of that node for a grace period.
    fn check_restarted(&mut self, by: Option<usize>) -> Result<(), String> {
        for (number, replica) in self.replicas.iter_mut().enumerate() {
            if replica.spared.is_empty() {
                continue;
            }
            let left = self.cluster.of_absent_nodes();
            let spared = &mut replica.spared;
            for (ip, _, end) in spared.extract_if(.., |(ip, node, _)| !left.contains(&(*ip, *node)))
            {
                if by == Some(number) && self.time < end {
                    return Err(format!(
                        "{ip} was released within a grace period of a restart"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that no node that exists has lost its last block to a pass.
    fn check_nodes(&self, number: usize, updates: &[Update]) -> Result<(), String> {
        for update in updates {
            let Update::Affinity(RowEvent::Gone((owner, _))) = update else {
                continue;
            };
            let exists = |name: &str| {
                let mut present = self.replicas[number].present.iter();
                present.any(|node| *name == node.to_string())
            };
            let rows = self.store.rows::<AffinityKind>();
            if let Owner::Host(name) = owner
                && exists(name)
                && rows.iter().all(|row| row.key.0 != *owner)
            {
                return Err(format!("the last block of node {name} was released"));
            }
        }
        Ok(())
    }

    /// Returns the next step of an undisturbed cluster; `None` if nothing is left to do at this
    /// moment.
    fn next(&self) -> Option<Step> {
        if !self.gate.late().is_empty() {
            return Some(Step::Land(0));
        }
        let number = (0..self.replicas.len()).find(|r| {
            let replica = &self.replicas[*r];
            replica.busy || replica.lagging() != 0 || replica.wants_pass(self.time)
        })?;
        let replica = &self.replicas[number];
        Some(if replica.busy {
            Step::Call(number, 0, Ending::Done)
        } else {
            Step::Pass(number, replica.lagging())
        })
    }

    /// Runs all replicas until nothing is left to do at this moment.
    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..ENDLESS {
            match (self.wrong.take(), self.next()) {
                (Some(wrong), _) => return Err(wrong),
                (None, None) => return Ok(()),
                (None, Some(step)) => self.step(step),
            }
        }
        Err("the replicas do not come to rest".into())
    }
}

impl Schedule for World<'_> {
    type Choice = Step;

    fn wrong(&mut self) -> Option<String> {
        self.wrong.take()
    }

    fn state(&self) -> u64 {
        let replicas: Vec<u64> = self.replicas.iter().map(|r| r.state(&self.gate)).collect();
        hash((
            self.gate.state(),
            &*self.cluster.state(),
            &self.events,
            (self.lease, self.leader, self.tick, self.disturbances),
            replicas,
        ))
    }

    fn choices(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        if let Some((replica, at)) = self.commuting() {
            steps.extend(self.endings(replica, at, &self.gate.parked(replica)[at]));
        } else {
            for number in 0..self.replicas.len() {
                if self.replicas[number].busy {
                    let calls = self.gate.parked(number);
                    let calls = calls.iter().enumerate();
                    steps.extend(calls.flat_map(|(at, call)| self.endings(number, at, call)));
                    if self.replicas[number].lagging() != 0 {
                        steps.push(Step::Deliver(number));
                    }
                } else {
                    steps.extend(self.passes(number));
                }
            }
            steps.extend(self.others());
        }
        steps.extend(self.disturbances());
        steps
    }

    fn step(&mut self, step: Step) {
        let mut by = None;
        let before = self.lease;
        match step {
            Step::Event(event) => self.event(event),
            Step::Pass(number, watches) => {
                by = Some(number);
                self.begin(number, watches);
            }
            Step::Call(number, at, ending) => {
                by = Some(number);
                self.gate.grant(number, at, ending);
                self.actions += self.replicas[number].poll(&self.gate);
            }
            Step::Deliver(number) => self.replicas[number].deliver_all(),
            Step::Land(at) => self.gate.land(at, &self.store),
            Step::Lease(holder) => self.set_lease(holder),
            Step::Restart(number) => self.restart(number),
            Step::LoseWatch(number, watch) => self.replicas[number].lose_watch(watch),
            Step::Wait => {
                self.cluster.wait();
                (self.tick, self.time) = (self.tick + 1, self.time + HALF_GRACE);
                self.set_clock();
            }
            Step::Rest => self.events.clear(),
        }
        let disturbs = step.disturbs() && !(before.is_none() && matches!(step, Step::Lease(_)));
        self.disturbances = self.disturbances.saturating_sub(u32::from(disturbs));
        let wrong = self.check(by).err();
        self.wrong = self.wrong.take().or(wrong);
    }

    /// Ends all disturbances, and checks that every leak is reclaimed in time, and that nothing is
    /// left of a release.
    fn finish(&mut self, _: &mut Vec<Step>) -> Result<(), String> {
        for event in self.cluster.endings() {
            self.step(Step::Event(event));
        }
        if self.lease.is_none() {
            self.set_lease(Some(0));
        }
        for _ in 0..MOST_WAITS {
            self.settle()?;
            let Some(leak) = self.cluster.leak().or_else(|| self.cluster.leftover()) else {
                return Ok(());
            };
            let leader = self.lease.unwrap_or_default();
            let Some(due) = self.replicas[leader].due else {
                return Err(format!("{leak} is not reclaimed, and nothing is due"));
            };
            self.time = due.max(self.time);
            self.set_clock();
        }
        Err("the leaks are not reclaimed in time".into())
    }
}
