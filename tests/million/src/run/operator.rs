//! An operator process.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::Child;

use ipam::MonotonicClock;

use super::{MB_PER_MIB, Stage, pause};
use crate::probe::ask;
use crate::process::{cpu_of_threads, cpu_seconds, memory};

/// Seconds between two scrapes during a wait. They cost the operator much more than a probe.
const SCRAPE_EVERY: f64 = 1.0;

/// A running operator in enforce mode. It is killed when this is dropped.
pub struct Operator {
    child: Child,
    clock: MonotonicClock,
    log: PathBuf,
    port: u16,
    give_up: f64,
    /// Seconds for which `/readyz` has failed during waits, after its first success.
    unready: f64,
    /// The CPU seconds of each thread of an audit, as last seen during a wait.
    audit_threads: BTreeMap<String, f64>,
}

impl Operator {
    /// Starts the operator with further flags, and waits until it is ready.
    pub fn start(stage: &Stage<'_>, flags: &[&str]) -> io::Result<Self> {
        let mut command = stage.command(&stage.options.operator, "operator")?;
        command.args(["run", "--mode=enforce", "--lease-namespace=default"]);
        command
            .args(["--listen=127.0.0.1:0", "--admin-listen="])
            .args(flags);
        let mut operator = Self {
            clock: MonotonicClock::start(),
            child: command.spawn()?,
            log: stage.log("operator"),
            port: 0,
            give_up: stage.options.give_up,
            unready: 0.0,
            audit_threads: BTreeMap::new(),
        };
        let pid = operator.child.id();
        println!(
            "{}: the operator has the pid {pid}; {}",
            stage.name,
            operator.log.display()
        );
        operator.poll("listening", |operator| {
            operator.port = operator.logged_port().unwrap_or_default();
            operator.port != 0
        })?;
        operator.poll("ready", |operator| operator.is_ready())?;
        Ok(operator)
    }

    fn logged_port(&self) -> Option<u16> {
        let log = std::fs::read_to_string(&self.log).ok()?;
        let (_, rest) = log.split_once("address=127.0.0.1:")?;
        rest.split_once(char::is_whitespace)?.0.parse().ok()
    }

    pub fn is_ready(&self) -> bool {
        matches!(ask(self.port, "/readyz"), Ok((200, _)))
    }

    /// Returns the seconds since the start.
    pub fn seconds(&self) -> f64 {
        self.clock.elapsed().as_secs_f64()
    }

    /// Returns the CPU seconds since the start.
    pub fn cpu(&self) -> f64 {
        cpu_seconds(&self.child.id().to_string()).expect("a child stays until it is awaited")
    }

    /// Returns the CPU seconds of the audits so far, without those of their connections.
    pub fn audit_cpu(&self) -> f64 {
        self.audit_threads.values().sum()
    }

    /// Returns the peak of the resident memory in MB.
    pub fn peak(&self) -> io::Result<f64> {
        let memory = memory(self.child.id()).ok_or_else(|| self.failure("has ended"))?;
        Ok(memory.peak * MB_PER_MIB)
    }

    pub fn scrape(&self) -> io::Result<String> {
        match ask(self.port, "/metrics")? {
            (200, page) => Ok(page),
            (code, _) => Err(self.failure(&format!("answers a scrape with {code}"))),
        }
    }

    /// Returns for how many seconds the operator was not ready since the last call.
    pub fn take_unready(&mut self) -> f64 {
        std::mem::take(&mut self.unready)
    }

    /// Waits for a condition, and notes meanwhile whether the operator is ready.
    pub fn wait(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) -> io::Result<()> {
        let mut last = self.seconds();
        self.poll(what, |operator| {
            let now = operator.seconds();
            if !operator.is_ready() {
                operator.unready += now - last;
            }
            last = now;
            holds(operator)
        })
    }

    /// Waits until the metrics meet a condition.
    pub fn wait_for_metrics(&mut self, what: &str, holds: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut due = 0.0;
        self.wait(what, |operator| {
            if operator.seconds() < due {
                return false;
            }
            due = operator.seconds() + SCRAPE_EVERY;
            operator.scrape().is_ok_and(|page| holds(&page))
        })
    }

    /// Lets some seconds pass.
    pub fn observe(&mut self, seconds: f64) -> io::Result<()> {
        let end = self.seconds() + seconds;
        self.wait("observed", |operator| operator.seconds() >= end)
    }

    fn poll(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) -> io::Result<()> {
        let deadline = self.seconds() + self.give_up;
        while !holds(self) {
            if let Some(status) = self.child.try_wait()? {
                return Err(self.failure(&format!("has ended with {status}")));
            }
            if self.seconds() > deadline {
                return Err(self.failure(&format!("is not {what} within {} s", self.give_up)));
            }
            self.audit_threads
                .extend(cpu_of_threads(self.child.id(), "audit"));
            pause();
        }
        Ok(())
    }

    /// Prints the end of the log, and returns an error.
    fn failure(&self, what: &str) -> io::Error {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        println!("{}", lines[lines.len().saturating_sub(20)..].join("\n"));
        io::Error::other(format!("the operator {what}"))
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
