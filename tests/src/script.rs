//! Interpreter of the text cases below `tests/cases`, in memory.
//!
//! `tests/cases/README.md` describes the commands.

mod adoption;
mod events;
mod given;
mod live;
pub mod on_server;
mod restart;

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::audit::{AnyFinding, AuditSnapshot, MissingKinds};
use ipam::model::{ClusterInfo, ClusterKind};
use ipam::{Clock, MemStore};
use ipam_accounting::Time;
use ipam_accounting::inventory::Completeness;
use ipam_inspect::client::like_calico;
use ipam_objects::Update;
use ipam_objects::text::go_duration;
use ipam_operator::clocks::{Now, SimClock};
use ipam_operator::config::{IndexRepairMode, OperatorConfig};
use ipam_operator::execute::event::ActionEvent;
use ipam_operator::execute::guard::NoopGuard;
use ipam_operator::execute::index_repair::Repairs;
use ipam_operator::execute::report::PassReport;
use ipam_operator::http::explain::explain;
use ipam_operator::observe::Observer;
use ipam_operator::operator::Operator;
use ipam_operator::state::sources::{MemFeed, UpdateSource as _};

use self::live::Live;
use self::restart::synced_view;
use crate::faulty::Faulty;
use crate::{files, repo};

pub use ipam_lab::start;

/// The wall clock of a script.
struct Wall(Arc<SimClock>, TimeDelta);

impl Clock for Wall {
    fn now(&self) -> Time {
        self.0.now() + self.1
    }
}

/// A cluster in memory with an operator on it.
pub struct World {
    /// The store.
    pub store: MemStore,
    /// The operator, whose cache follows a live cluster.
    pub operator: Operator,
    /// Configuration of the operator.
    config: OperatorConfig,
    faulty: Faulty,
    clock: Arc<SimClock>,
    feed: MemFeed,
    completeness: Completeness,
    live: Live,
    events: Vec<ActionEvent>,
    failures: Vec<String>,
    /// Number of passes since the last `expect passes`.
    passes: usize,
    not_ready: Option<String>,
    repaired: Vec<String>,
    due: Option<Time>,
    observed: events::ObservedEvents,
    /// Offset of the wall clock from the steady clock.
    wall_ahead: TimeDelta,
    next_row: u64,
    /// Updates of objects that are not in the store, which a new process lists again.
    told: Vec<Update>,
    /// Updates to write to a server; `None` if they are applied to the view directly.
    outbox: Option<Vec<Update>>,
}

impl Default for World {
    fn default() -> Self {
        let store = MemStore::new();
        let feed = MemFeed::new(&store);
        let faulty = Faulty::new(store.clone());
        let completeness = Completeness {
            pods: ipam_accounting::inventory::Trust::Full,
            nodes: true,
            vms: true,
            vmis: true,
            affinities: true,
            not_if_empty: false,
        };
        let view = synced_view(&completeness);
        let config = OperatorConfig {
            index_repair: IndexRepairMode::Report,
            ..OperatorConfig::default()
        };
        let mut operator = Operator::new(view, &config);
        operator.set_skew(Some(TimeDelta::zero()));
        // A case begins with an operator that was already running; `restart` starts a new one.
        operator.ledger.observed = Some(start());
        let mut new = Self {
            store,
            faulty,
            operator,
            config,
            clock: Arc::new(SimClock::new(start())),
            feed,
            wall_ahead: TimeDelta::zero(),
            passes: 0,
            completeness,
            live: Live::default(),
            events: Vec::new(),
            failures: Vec::new(),
            not_ready: None,
            repaired: Vec::new(),
            due: None,
            observed: events::ObservedEvents::default(),
            next_row: 0,
            told: Vec::new(),
            outbox: None,
        };
        new.put::<ClusterKind>(
            (),
            ClusterInfo {
                guid: "g".into(),
                ready: Some(true),
            },
        );
        new
    }
}

/// Returns the name and the text of every case below a folder of the repository. The name is the
/// path of the file below that folder, with the number of the case in the file.
///
/// # Panics
/// The folder cannot be read or has no cases.
pub fn cases(folder: &str) -> Vec<(String, String)> {
    let root = repo(folder);
    let mut cases = Vec::new();
    for (file, text) in files(folder, &["txt"]) {
        let path = file
            .strip_prefix(&root)
            .expect("below the folder")
            .display();
        // A line of equals signs separates the cases of a file.
        for (i, case) in text.split("\n====\n").enumerate() {
            cases.push((format!("{path} case {}", i + 1), case.to_owned()));
        }
    }
    cases
}

/// Runs a script.
///
/// # Errors
/// The first command that does not hold, with its line number.
pub fn run(script: &str) -> Result<(), String> {
    let mut world = World::default();
    world.say(script)?;
    world.end()
}

/// Returns the commands of a script with their line numbers.
fn lines(script: &str) -> impl Iterator<Item = (usize, &str)> {
    let said = script
        .lines()
        .map(|line| line.split(" # ").next().unwrap_or(line).trim());
    (1..)
        .zip(said)
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

impl World {
    fn line(&mut self, line: &str) -> Result<(), String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["step"] => self.step(),
            ["wait", d] => {
                let now = self.clock.now() + duration(d)?;
                self.clock.set(now);
                self.step();
            }
            ["audit"] => self.audit(),
            ["notice"] => return self.notice(),
            ["restart"] => self.restart(),
            ["full-scan"] => self.operator.view.cache.mark_all(),
            ["expect", rest @ ..] => return self.expect(rest),
            ["config-file", ..] => {
                if let Some(config) = self
                    .observed
                    .configure(line.trim_start_matches("config-file").trim())
                {
                    self.config = config;
                    self.apply_config();
                }
            }
            // In memory, the recheck has no server on which something could change.
            ["meanwhile", ..] => return Err("only on a server".into()),
            _ => return self.given(&words),
        }
        Ok(())
    }

    /// Runs the commands of a script.
    ///
    /// # Errors
    /// The first command that does not hold, with its line number.
    pub fn say(&mut self, script: &str) -> Result<(), String> {
        lines(script).try_for_each(|(number, line)| {
            self.line(line)
                .map_err(|e| format!("line {number}: {line}\n  {e}"))
        })
    }

    /// Discards the recorded actions, refusals and failures.
    pub fn forget_events(&mut self) {
        (self.events, self.failures) = (Vec::new(), Vec::new());
    }

    /// Checks that the script expected every action, refusal and failure, and that every staged
    /// fault has occurred.
    fn end(&mut self) -> Result<(), String> {
        self.expect_events("nothing")
            .map_err(|got| format!("at the end: {got}"))?;
        let failures: BTreeSet<String> = std::mem::take(&mut self.failures).into_iter().collect();
        if !failures.is_empty() {
            return Err(format!("at the end, refused or failed: {failures:?}"));
        }
        if !self.repaired.is_empty() {
            return Err(format!("at the end, repaired: {:?}", self.repaired));
        }
        self.observed
            .end()
            .map_err(|got| format!("at the end: {got}"))?;
        let mut never = self.faulty.never();
        let unread = self.live.unread.get_mut().expect("no test has panicked");
        never.extend(unread.iter().map(|object| format!("recheck of {object}")));
        if never.is_empty() {
            Ok(())
        } else {
            Err(format!("never happened: {never:?}"))
        }
    }

    /// Applies the current configuration to the operator.
    fn apply_config(&mut self) {
        self.operator.apply_config(&self.config);
    }

    /// Records the results of a round of repairs.
    fn record_repairs(&mut self, repairs: &Repairs) {
        self.observed.context.observer.observe_repairs(repairs);
        let failed = repairs.failed.iter();
        self.failures
            .extend(failed.map(|(f, e)| format!("repair {}: {e}", f.object)));
        if repairs.stale > 0 {
            self.failures
                .push(format!("stale: {} repairs", repairs.stale));
        }
        let done = repairs.done.iter();
        self.repaired
            .extend(done.map(|f| format!("{} {}", f.kind.name(), f.object)));
    }

    /// Returns the time of the steady clock.
    pub fn now(&self) -> Time {
        self.clock.now()
    }

    /// Returns the observer, with the status and the metrics that the operator serves.
    pub fn observer(&mut self) -> &mut Observer {
        &mut self.observed.context.observer
    }

    /// Returns the wall clock.
    fn wall(&self) -> Wall {
        Wall(self.clock.clone(), self.wall_ahead)
    }

    /// Returns the time of both clocks.
    fn both(&self) -> Now {
        Now {
            steady: self.clock.now(),
            wall: self.clock.now() + self.wall_ahead,
        }
    }

    /// Runs an audit, and makes the repairs that are due.
    fn audit(&mut self) {
        let ipam = like_calico(self.faulty.clone(), self.wall());
        let now = self.both();
        let Self {
            operator,
            feed,
            observed,
            ..
        } = self;
        feed.drain(&mut |update| operator.view.apply(&update))
            .expect("memory feeds never restart");
        let snapshot = block_on(AuditSnapshot::read(
            &self.store,
            Vec::new(),
            MissingKinds::default(),
        ))
        .expect("memory can be read");
        let observer = &mut observed.context.observer;
        operator.observe_audit(&snapshot, now, observer);
        let repairs = block_on(operator.repair_findings(&ipam, feed, &NoopGuard, now.steady));
        self.record_repairs(&repairs);
    }

    /// Runs passes without moving the clock until one does nothing.
    pub fn step(&mut self) {
        let ipam = like_calico(self.faulty.clone(), self.wall());
        let now = self.both();
        for _ in 0..100 {
            let Self {
                operator,
                feed,
                live,
                ..
            } = self;
            let done = block_on(operator.step(&ipam, live, feed, now))
                .expect("memory feeds never restart");
            if self.passed(done, now) {
                return;
            }
        }
        panic!("a hundred passes at one moment");
    }

    /// Records the results of a pass; returns whether the pass did nothing.
    fn passed(&mut self, done: PassReport, now: Now) -> bool {
        // A pass that ended early is repeated immediately.
        let quiet = done.events.is_empty() && !done.is_outdated();
        self.passes += 1;
        self.operator
            .report(&mut self.observed.context, &self.feed, &done, now);
        self.events.extend(done.events);
        self.failures
            .extend(done.failures.into_iter().map(|f| f.text));
        let refusals = done.refusals.into_iter();
        self.failures
            .extend(refusals.map(|(refusal, why)| format!("{}: {why}", refusal.as_str())));
        self.not_ready = done.not_ready.as_ref().map(ToString::to_string);
        if done.not_ready.is_none() {
            self.due = done.next_due;
        }
        quiet
    }

    /// Checks that exactly these subjects were refused since the last check, for this kind of
    /// reason.
    fn refused(&mut self, want: &[&str], reason: impl Fn(&str) -> bool) -> Result<(), String> {
        let failures: BTreeSet<String> = std::mem::take(&mut self.failures).into_iter().collect();
        let found = |subject: &&str| failures.iter().any(|f| names(f, subject) && reason(f));
        if failures.len() == want.len() && want.iter().all(found) {
            Ok(())
        } else {
            Err(format!("{failures:?}"))
        }
    }

    fn expect(&mut self, words: &[&str]) -> Result<(), String> {
        match words {
            ["leaks", want @ ..] => same(want, self.leaks(|_| true)),
            ["held", want @ ..] => same(want, self.leaks(|held| held)),
            ["blocks", want @ ..] => same(
                want,
                self.store
                    .rows::<ipam::model::BlockKind>()
                    .iter()
                    .map(|r| r.key.to_string()),
            ),
            ["rows", want @ ..] => same(
                want,
                self.store
                    .rows::<ipam::model::AffinityKind>()
                    .iter()
                    .map(|r| format!("{}/{}", r.key.0.name(), r.key.1)),
            ),
            ["due", "never"] => match self.due {
                None => Ok(()),
                Some(due) => Err(format!("due in {}", due - self.now())),
            },
            ["due", d] => {
                let want = self.now() + duration(d)?;
                if self.due == Some(want) {
                    Ok(())
                } else {
                    Err(format!("due in {:?}", self.due.map(|t| t - self.now())))
                }
            }
            ["refused", want @ ..] => self.refused(want, |why| why.contains("recheck")),
            ["conflict", want @ ..] => self.refused(want, |why| {
                why.starts_with("stale: ") || why.starts_with("conflict: ")
            }),
            ["metric", name, value] => {
                let text = self.observer().page.text();
                let line = format!("{name} {value}");
                if text.lines().any(|l| l == line) {
                    Ok(())
                } else {
                    Err(similar(&text, name))
                }
            }
            ["no", name] => {
                let text = self.observer().page.text();
                match text
                    .lines()
                    .find(|l| !l.starts_with('#') && l.contains(name))
                {
                    None => Ok(()),
                    Some(line) => Err(line.into()),
                }
            }
            ["gate", why @ ..] => {
                let (want, got) = (
                    why.join(" "),
                    self.not_ready.clone().unwrap_or_else(|| "open".into()),
                );
                if got.contains(&want) {
                    Ok(())
                } else {
                    Err(got)
                }
            }
            ["findings", want @ ..] => {
                same(want, self.findings().map(|f| f.kind.name().to_owned()))
            }
            ["finding", want @ ..] => {
                let found: Vec<String> = self
                    .findings()
                    .map(|f| format!("{} {} {}", f.kind.name(), f.object, f.message))
                    .collect();
                if found.contains(&want.join(" ")) {
                    Ok(())
                } else {
                    Err(format!("there are\n    {}", found.join("\n    ")))
                }
            }
            ["repaired", want @ ..] => {
                let got = std::mem::take(&mut self.repaired);
                same(&[&want.join(" ")], [got.join(" , ")])
            }
            ["explain", ip, key, want @ ..] => {
                let ip = ip.parse().map_err(|_| format!("{ip} is no address"))?;
                let (policy, recent) = (self.operator.policy(), VecDeque::new());
                let all = explain(&self.operator.snapshot(&policy, self.both(), &recent), ip);
                let got = &all[*key];
                let text = got.as_str().map_or_else(|| got.to_string(), str::to_owned);
                if text == want.join(" ") {
                    Ok(())
                } else {
                    Err(format!("{all:#}"))
                }
            }
            ["event", reason, about @ ..] => self.observed.expect(reason, &about.join(" ")),
            ["passes", n] => {
                let passes = std::mem::take(&mut self.passes);
                if passes.to_string() == *n {
                    Ok(())
                } else {
                    Err(format!("{passes}"))
                }
            }
            ["failed", n] => {
                let failures: BTreeSet<String> =
                    std::mem::take(&mut self.failures).into_iter().collect();
                if failures.len().to_string() == *n {
                    Ok(())
                } else {
                    Err(format!("{failures:?}"))
                }
            }
            ["lists", n] => {
                let lists: u64 = self
                    .store
                    .requests()
                    .into_iter()
                    .filter(|((verb, _), _)| *verb == ipam::mem::Verb::List)
                    .map(|(_, n)| n)
                    .sum();
                if lists.to_string() == *n {
                    Ok(())
                } else {
                    Err(format!("{lists}"))
                }
            }
            ["nothing-written"] => {
                if self.store.only_read() {
                    Ok(())
                } else {
                    Err(format!("{:?}", self.store.requests()))
                }
            }
            events => self.expect_events(&events.join(" ")),
        }
    }

    /// Returns the findings of the last audit, except those about markers.
    fn findings(&self) -> impl Iterator<Item = &AnyFinding> {
        self.operator
            .index_repair
            .findings()
            .filter(|f| !f.pods.iter().any(on_server::is_marker))
    }

    fn expect_events(&mut self, text: &str) -> Result<(), String> {
        let mut want = Vec::new();
        for part in text.split(';').map(str::trim).filter(|p| *p != "nothing") {
            let mut words = part.split_whitespace();
            let action = match words.next().unwrap_or_default() {
                "release" => "release-address",
                other => other,
            };
            want.extend(words.map(|w| format!("{action} {w}")));
        }
        let got = std::mem::take(&mut self.events).into_iter().map(|e| {
            let subject =
                e.ip.map(|ip| ip.to_string())
                    .or(e.block.clone())
                    .or(e.node.clone());
            format!("{} {}", e.action.as_str(), subject.unwrap_or_default())
        });
        let want: Vec<&str> = want.iter().map(String::as_str).collect();
        same(&want, got)
    }

    fn leaks(&self, want: impl Fn(bool) -> bool) -> Vec<String> {
        let ip = |cidr, ordinal: u16| -> Option<IpAddr> {
            ipam_accounting::set::addr_at(cidr, ordinal.into())
        };
        let leaks = self
            .operator
            .ledger
            .leaks()
            .filter(|(_, _, e)| want(e.held.is_some()));
        leaks
            .filter_map(|(cidr, ordinal, _)| Some(ip(cidr, ordinal)?.to_string()))
            .collect()
    }
}

/// Returns whether the text of a refusal names an address or a block.
fn names(text: &str, subject: &str) -> bool {
    text.split_whitespace().any(|word| word == subject)
}

fn duration(text: &str) -> Result<TimeDelta, String> {
    go_duration(text).ok_or_else(|| format!("{text} is no duration"))
}

fn same(want: &[&str], got: impl IntoIterator<Item = String>) -> Result<(), String> {
    let mut got: Vec<String> = got.into_iter().collect();
    let mut want: Vec<&str> = want.to_vec();
    got.sort();
    want.sort_unstable();
    if got == want {
        Ok(())
    } else {
        Err(format!(
            "got {}",
            if got.is_empty() {
                "nothing".into()
            } else {
                got.join(", ")
            }
        ))
    }
}

fn similar(text: &str, name: &str) -> String {
    let family = name.split('{').next().unwrap_or(name);
    let lines: Vec<&str> = text.lines().filter(|l| l.starts_with(family)).collect();
    format!("the page has\n    {}", lines.join("\n    "))
}
