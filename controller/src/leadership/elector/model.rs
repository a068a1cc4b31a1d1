//! Model test: electors over a simulated API server with skewed clocks, stalled processes, delayed
//! and lost messages, stale reads, equal identities and restarts.
//!
//! Invariants: two processes never act at the same real time, and one process acts soon while the
//! server works. Deliberate faults in the rules show that the model detects violations.
//!
//! `ELECTION_RUNS=n` sets the number of random runs, and `ELECTION_FROM=n` the first seed.

mod chance;
mod runs;

use chrono::TimeDelta;

use super::*;
use chance::{Chance, Exhaustive, Fate, Random};

const DURATION: Duration = Duration::from_secs(10);
/// Time within which a process must act while the server works: requests in flight arrive, the
/// Lease expires, and a few requests follow.
const SOON: Duration = Duration::from_secs(9 + 10 + 4);

/// A deliberate fault in the rules, to show that the model detects the violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    ComparesWallClocks,
    CountsFromReceipt,
    NoResourceVersion,
    NoAnswerIsARenewal,
    AReadIsARenewal,
    ComparesOnlyIdentities,
    ActsLongerThanTheLease,
    CreatesAndActs,
    UnseenRenewalCounts,
    ActsWhileReleasing,
    OldChangeOfTheRecord,
}

const FAULTS: [Fault; 11] = [
    Fault::ComparesWallClocks,
    Fault::CountsFromReceipt,
    Fault::NoResourceVersion,
    Fault::NoAnswerIsARenewal,
    Fault::AReadIsARenewal,
    Fault::ComparesOnlyIdentities,
    Fault::ActsLongerThanTheLease,
    Fault::CreatesAndActs,
    Fault::UnseenRenewalCounts,
    Fault::ActsWhileReleasing,
    Fault::OldChangeOfTheRecord,
];

#[derive(Clone, Copy, Debug)]
enum Operation {
    Read,
    Write(LeaseChange),
}

/// An event of a process or of the server.
#[derive(Clone, Debug)]
enum Event {
    Wake,
    /// A request arrives at the server. `draft` is the record of a write. The response is sent
    /// unless it is lost.
    Arrives {
        call: Operation,
        draft: Option<Record>,
        fate: Fate,
    },
    Answered {
        call: Operation,
        answer: Result<Option<Record>, ()>,
    },
    TimedOut,
}

/// A simulated process. The numbers `life` and `request` identify events of an earlier run or
/// request, which are ignored.
struct Process {
    elector: Elector,
    identity: String,
    life: u64,
    request: u64,
    sent: Duration,
    call: Operation,
    stalled_until: Duration,
    /// Start of the local clock, and its speed in thousandths of real time.
    clock: (Duration, u32),
    wall: TimeDelta,
    /// Whether the wall clock is stopped.
    stopped: bool,
}

impl Process {
    fn local(&self, real: Duration) -> Duration {
        self.clock.0 + real * self.clock.1 / 1000
    }

    fn real(&self, local: Duration) -> Duration {
        local.saturating_sub(self.clock.0) * 1000 / self.clock.1
    }

    fn wall(&self, real: Duration) -> Time {
        let real = if self.stopped { Duration::ZERO } else { real };
        Time::UNIX_EPOCH
            + TimeDelta::days(20_000)
            + self.wall
            + TimeDelta::from_std(real).expect("short")
    }
}

struct World<'a, C: Chance> {
    chance: &'a mut C,
    fault: Option<Fault>,
    now: Duration,
    calm: bool,
    queue: std::collections::BTreeMap<(Duration, u64), (usize, u64, u64, Event)>,
    events: u64,
    processes: Vec<Process>,
    stored: Option<Record>,
    before: Option<Record>,
    versions: u64,
    /// Time since which no process acts; `None` while one does.
    idle_since: Option<Duration>,
    /// Log of all events; `None` if disabled.
    log: Option<Vec<String>>,
}

impl<'a, C: Chance> World<'a, C> {
    fn new(chance: &'a mut C, fault: Option<Fault>, identities: &[&str], exists: bool) -> Self {
        let mut world = Self {
            chance,
            fault,
            now: Duration::ZERO,
            calm: false,
            queue: Default::default(),
            events: 0,
            processes: Vec::new(),
            stored: None,
            before: None,
            versions: 0,
            idle_since: Some(Duration::ZERO),
            log: None,
        };
        if exists {
            let free = Elector::new(String::new(), world.timing(), 1)
                .draft(LeaseChange::Create, Time::UNIX_EPOCH);
            world.store(Record {
                uid: "first".into(),
                ..free
            });
        }
        for identity in identities {
            let process = world.process((*identity).into(), 0);
            world.processes.push(process);
            let start = Duration::from_millis(world.chance.below(2000));
            world.schedule(start, world.processes.len() - 1, Event::Wake);
        }
        world
    }

    fn timing(&self) -> Timing {
        let timing = Timing::new(DURATION, Duration::from_secs(4));
        if self.fault == Some(Fault::ActsLongerThanTheLease) {
            Timing {
                renew_deadline: DURATION + Duration::from_secs(2),
                ..timing
            }
        } else {
            timing
        }
    }

    fn process(&mut self, identity: String, life: u64) -> Process {
        // Clock skew and drift exceed those of real computers.
        let clock = (
            Duration::from_secs(self.chance.below(100_000)),
            950 + self.chance.below(101) as u32,
        );
        let wall = TimeDelta::seconds([0, 5, -5, 3600, -3600][self.chance.below(5) as usize]);
        let seed = self.chance.below(1 << 40);
        let stopped = self.chance.below(6) == 0;
        Process {
            elector: Elector::new(identity.clone(), self.timing(), seed),
            identity,
            life,
            request: 0,
            sent: Duration::ZERO,
            call: Operation::Read,
            stalled_until: Duration::ZERO,
            clock,
            wall,
            stopped,
        }
    }

    fn schedule(&mut self, at: Duration, i: usize, event: Event) {
        self.events += 1;
        let p = &self.processes[i];
        self.queue
            .insert((at, self.events), (i, p.life, p.request, event));
    }

    fn store(&mut self, record: Record) {
        self.versions += 1;
        self.before = self.stored.replace(Record {
            version: self.versions.to_string(),
            ..record
        });
    }

    /// Runs the simulation until `end`. Returns an error that describes the events if an invariant
    /// is violated.
    fn run(&mut self, end: Duration) -> Result<(), String> {
        while let Some((&(at, n), _)) = self.queue.first_key_value() {
            if at > end {
                break;
            }
            let (i, life, request, event) = self.queue.remove(&(at, n)).expect("found");
            self.now = self.now.max(at);
            let to_process = !matches!(event, Event::Arrives { .. });
            if to_process && (self.processes[i].life, self.processes[i].request) != (life, request)
            {
                continue;
            }
            if to_process && self.processes[i].stalled_until > at {
                // A response that has arrived during the stall is handled before the timeout.
                let later = self.processes[i].stalled_until
                    + Duration::from_millis(u64::from(matches!(event, Event::TimedOut)));
                self.queue.insert((later, n), (i, life, request, event));
                continue;
            }
            if let Some(log) = &mut self.log {
                log.push(format!("{:?} process {i}: {event:?}", self.now));
            }
            self.handle(i, (life, request), event);
            self.check()?;
        }
        self.now = end;
        self.check()
    }

    /// Checks that at most one process acts, and records since when none does.
    fn check(&mut self) -> Result<(), String> {
        let acts = |p: &Process| p.real(p.elector.until()) > self.now;
        let active: Vec<usize> = (0..self.processes.len())
            .filter(|i| acts(&self.processes[*i]))
            .collect();
        if active.len() > 1 {
            return Err(self.error(&format!("{active:?} act at {:?}", self.now)));
        }
        match active.first() {
            Some(_) => self.idle_since = None,
            None => {
                self.idle_since.get_or_insert(self.now);
            }
        }
        Ok(())
    }

    fn error(&self, what: &str) -> String {
        let log = self.log.as_deref().unwrap_or_default();
        format!("{what}\n{}", log[log.len().saturating_sub(60)..].join("\n"))
    }

    fn handle(&mut self, i: usize, sender: (u64, u64), event: Event) {
        match event {
            Event::Wake => self.step(i),
            Event::Arrives { call, draft, fate } => self.arrives(i, sender, call, (draft, fate)),
            Event::Answered { call, answer } => {
                self.answered(i, call, answer);
                self.step(i);
            }
            Event::TimedOut => {
                let p = &mut self.processes[i];
                p.elector.failed(p.sent);
                if self.fault == Some(Fault::NoAnswerIsARenewal)
                    && matches!(p.call, Operation::Write(LeaseChange::Renew))
                {
                    p.elector.until = p.sent + p.elector.timing.renew_deadline;
                }
                self.step(i);
            }
        }
    }

    fn step(&mut self, i: usize) {
        let now = self.now;
        let p = &mut self.processes[i];
        p.request += 1;
        let local = p.local(now);
        let call = match p.elector.step(local) {
            Step::Wait(until) => {
                let wake = p.real(until).max(now) + Duration::from_millis(1);
                return self.schedule(wake, i, Event::Wake);
            }
            Step::Done => return self.restart(i, Duration::from_secs(1)),
            Step::Read => Operation::Read,
            Step::Write(change) => Operation::Write(change),
        };
        p.sent = local;
        p.call = call;
        let mut draft = if let Operation::Write(change) = call {
            Some(p.elector.draft(change, p.wall(now)))
        } else {
            None
        };
        if let (Some(Fault::UnseenRenewalCounts), Some(draft)) = (self.fault, &mut draft) {
            // While the wall clock is stopped, all renewals carry the same time.
            draft.renewed = Some(p.wall(now));
        }
        let limit = p.elector.limit(local);
        let fate = if self.calm {
            Fate::Prompt
        } else {
            self.chance.fate()
        };
        let slowest = if self.calm { 50 } else { 1200 };
        let mut arrives = now + Duration::from_millis(1 + self.chance.below(slowest));
        match fate {
            Fate::LateRequest => arrives += Duration::from_secs(8),
            Fate::SlowSend => {
                self.processes[i].stalled_until = now + Duration::from_secs(9);
                arrives += Duration::from_secs(9);
            }
            _ => {}
        }
        self.schedule(now + limit, i, Event::TimedOut);
        if fate != Fate::LostRequest {
            self.schedule(arrives, i, Event::Arrives { call, draft, fate });
        }
        match fate {
            Fate::Restart => self.restart(i, Duration::from_millis(500)),
            Fate::Stop => {
                let kept = self.processes[i].elector.until();
                self.processes[i].elector.stop();
                if self.fault == Some(Fault::ActsWhileReleasing) {
                    self.processes[i].elector.until = kept;
                }
                self.step(i);
            }
            _ => {}
        }
    }

    /// Restarts a process with the same identity.
    fn restart(&mut self, i: usize, after: Duration) {
        let identity = self.processes[i].identity.clone();
        let life = self.processes[i].life + 1;
        self.processes[i] = self.process(identity, life);
        self.schedule(self.now + after, i, Event::Wake);
    }

    fn arrives(
        &mut self,
        i: usize,
        (life, request): (u64, u64),
        call: Operation,
        (draft, fate): (Option<Record>, Fate),
    ) {
        match fate {
            Fate::Deleted => self.before = self.stored.take(),
            Fate::Touched => {
                if let Some(record) = self.stored.clone() {
                    self.store(record);
                }
            }
            _ => {}
        }
        let answer = match (call, draft) {
            (Operation::Write(change), Some(draft)) => self.write(change, draft),
            _ if fate == Fate::OldRead => Ok(self.before.clone()),
            _ => Ok(self.stored.clone()),
        };
        if fate == Fate::LostReply {
            return;
        }
        let slowest = if self.calm { 50 } else { 700 };
        let back = self.now + Duration::from_millis(1 + self.chance.below(slowest));
        let p = &self.processes[i];
        if fate == Fate::SlowReply && (p.life, p.request) == (life, request) {
            self.processes[i].stalled_until = self.now + Duration::from_secs(9);
        }
        self.events += 1;
        self.queue.insert(
            (back, self.events),
            (i, life, request, Event::Answered { call, answer }),
        );
    }

    /// Executes a write as the API server does.
    fn write(&mut self, change: LeaseChange, draft: Record) -> Result<Option<Record>, ()> {
        match (&self.stored, change) {
            (None, LeaseChange::Create) => {
                let uid = format!("u{}", self.versions + 1);
                self.store(Record { uid, ..draft });
            }
            (None, _) | (Some(_), LeaseChange::Create) => return Err(()),
            (Some(stored), _) => {
                let same = (&stored.uid, &stored.version) == (&draft.uid, &draft.version);
                if !same && self.fault != Some(Fault::NoResourceVersion) {
                    return Err(());
                }
                let next = Record {
                    version: stored.version.clone(),
                    uid: stored.uid.clone(),
                    ..draft
                };
                // A write without changes creates no new resource version.
                if *stored != next {
                    self.store(next);
                }
            }
        }
        Ok(self.stored.clone())
    }

    fn answered(&mut self, i: usize, call: Operation, answer: Result<Option<Record>, ()>) {
        let fault = self.fault;
        let now = self.now;
        let p = &mut self.processes[i];
        let local = p.local(now);
        let deadline = p.elector.timing.renew_deadline;
        match (call, answer) {
            (_, Err(())) | (Operation::Write(_), Ok(None)) => p.elector.failed(p.sent),
            (Operation::Write(change), Ok(Some(record))) => {
                let unseen = p
                    .elector
                    .seen()
                    .is_some_and(|seen| seen.version == record.version);
                let sent = if fault == Some(Fault::CountsFromReceipt) {
                    local
                } else {
                    p.sent
                };
                p.elector.written(sent, local, change, record);
                match fault {
                    Some(Fault::CreatesAndActs) if change == LeaseChange::Create => {
                        p.elector.until = p.sent + deadline
                    }
                    Some(Fault::UnseenRenewalCounts) if unseen && change == LeaseChange::Renew => {
                        p.elector.until = p.sent + deadline
                    }
                    _ => {}
                }
            }
            (Operation::Read, Ok(mut record)) => {
                let own = record.as_ref().is_some_and(|r| r.holder == p.identity);
                match (fault, &mut record) {
                    (Some(Fault::ComparesWallClocks), Some(r)) if !own => {
                        let ends = r.renewed.expect("always")
                            + TimeDelta::from_std(r.duration).expect("short");
                        if p.wall(now) > ends {
                            r.holder.clear();
                        }
                    }
                    (Some(Fault::ComparesOnlyIdentities), Some(r)) if own => {
                        p.elector.term = Some(Term {
                            uid: r.uid.clone(),
                            transitions: r.transitions,
                            from: Duration::ZERO,
                            acted: true,
                        });
                    }
                    _ => {}
                }
                let since = p.elector.seen.as_ref().map(|s| s.since);
                p.elector.read(local, record);
                if let (Some(Fault::OldChangeOfTheRecord), Some(since), Some(seen)) =
                    (fault, since, &mut p.elector.seen)
                {
                    seen.since = since;
                }
                if fault == Some(Fault::AReadIsARenewal) && own && p.elector.term.is_some() {
                    p.elector.until = local + deadline;
                }
            }
        }
    }
}

/// Simulates a disturbed period, followed by an undisturbed one in which a process must act.
fn episode(
    chance: &mut impl Chance,
    fault: Option<Fault>,
    (identities, exists): (&[&str], bool),
    log: bool,
) -> Result<u64, String> {
    let mut world = World::new(chance, fault, identities, exists);
    world.log = log.then(Vec::new);
    let disturbed = world.chance.length();
    world.run(disturbed)?;
    world.calm = true;
    world.processes.iter_mut().for_each(|p| p.stopped = false);
    world.run(disturbed + SOON)?;
    match world.idle_since {
        Some(since) => Err(world.error(&format!("no process acts since {since:?}"))),
        None => Ok(world.events),
    }
}
