//! The scenarios, with their limits and goals.

mod commands;
mod leaks;
mod operator;
mod slow;
mod start;

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::{Parser, ValueEnum};
use tempfile::TempDir;

use crate::cluster::ADDRESSES_PER_NODE;
use crate::report::Checks;
use crate::server::{Limits, Server};

/// Largest number of addresses for which there are names and blocks.
const MOST_ADDRESSES: u32 = 3_000_000;
/// Megabytes of a mebibyte.
const MB_PER_MIB: f64 = 1.048_576;
/// Peak memory in MB: the limit of the operator, and the goal of `doctor`.
const PEAK_MB: f64 = 750.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// At each size: the two readers, with which the operator is compared.
    Readers,
    /// At each size: the operator starts, reclaims leaks, audits and lists again.
    Operator,
    /// At the first and the last size: the operator's start while no pod changes.
    Quiet,
    /// At the last size: the plain reader, the operator's start and its first audit, at the pace of a real server.
    Paced,
    /// At the last size: the operator while a tenth of the addresses wait as leaks, and without.
    Leaks,
    /// At a size of its own: a list that is cut, and whose pages outlast the history.
    Slow,
    /// At the last size: the commands doctor and check, if --ipamctl is given.
    Ipamctl,
}

/// What is measured.
#[derive(Clone, Debug, Parser)]
pub struct Options {
    /// Path of the operator. It inherits the variables that begin with IPAM_ or _RJEM_.
    #[arg(long)]
    operator: PathBuf,
    /// Path of ipamctl.
    #[arg(long)]
    ipamctl: Option<PathBuf>,
    /// The scenarios. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Scenario>,
    /// Numbers of addresses, in ascending order. A node has 200.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = size)]
    sizes: Vec<u32>,
    /// Leak grace period in seconds, where leaks are reclaimed.
    #[arg(long, default_value_t = 5)]
    grace: u32,
    /// Seconds for which a settled operator is observed.
    #[arg(long, default_value_t = 12.0)]
    observe: f64,
    /// Seconds after which a wait is given up.
    #[arg(long, default_value_t = 240.0)]
    give_up: f64,
    /// Folder that keeps the logs of the programs. Default: a temporary one.
    #[arg(long)]
    logs: Option<PathBuf>,
    #[command(flatten)]
    limits: Limits,
}

fn size(text: &str) -> io::Result<u32> {
    let is_valid =
        |size: &u32| (1..=MOST_ADDRESSES).contains(size) && size.is_multiple_of(ADDRESSES_PER_NODE);
    let rule = format!("must be a multiple of {ADDRESSES_PER_NODE}, up to {MOST_ADDRESSES}");
    text.parse()
        .ok()
        .filter(is_valid)
        .ok_or_else(|| io::Error::other(rule))
}

impl Options {
    fn wants(&self, scenario: Scenario) -> bool {
        self.only.is_empty() || self.only.contains(&scenario)
    }

    fn largest(&self) -> u32 {
        *self.sizes.last().expect("the option needs a value")
    }
}

/// Runs the scenarios. The readers run as the command `read` of the current program.
pub fn run(options: &Options) -> Checks {
    let mut checks = Checks::new("On the test API server");
    let mut audited_after = None;
    if options.wants(Scenario::Readers) || options.wants(Scenario::Operator) {
        audited_after = attempt("operator", &mut checks, |checks| {
            start::run(options, checks)
        })
        .flatten();
    }
    if options.wants(Scenario::Quiet) {
        attempt("quiet", &mut checks, |checks| start::quiet(options, checks));
    }
    if options.wants(Scenario::Paced) {
        attempt("paced", &mut checks, |checks| start::paced(options, checks));
    }
    if options.wants(Scenario::Leaks) {
        attempt("leaks", &mut checks, |checks| leaks::run(options, checks));
    }
    if options.wants(Scenario::Slow) {
        attempt("slow", &mut checks, |checks| slow::run(options, checks));
    }
    if options.wants(Scenario::Ipamctl) {
        attempt("ipamctl", &mut checks, |checks| {
            commands::run(options, audited_after, checks)
        });
    }
    checks
}

/// Runs a scenario. One that does not reach its end has a wrong result.
fn attempt<T>(
    name: &str,
    checks: &mut Checks,
    scenario: impl FnOnce(&mut Checks) -> io::Result<T>,
) -> Option<T> {
    let result = scenario(checks);
    if let Err(e) = &result {
        checks.is(format!("scenario {name}"), e.to_string(), "runs to its end");
    }
    result.ok()
}

/// A server, and the files of the programs that use it.
struct Stage<'a> {
    options: &'a Options,
    /// Begins the rows of the table, and the names of the logs.
    name: String,
    server: Server,
    folder: TempDir,
}

impl<'a> Stage<'a> {
    fn new(options: &'a Options, name: impl ToString, server: Server) -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("kubeconfig"), server.kubeconfig())?;
        if let Some(logs) = &options.logs {
            std::fs::create_dir_all(logs)?;
        }
        let name = name.to_string();
        Ok(Self {
            options,
            name,
            server,
            folder,
        })
    }

    /// Returns the text of a row of the table.
    fn row(&self, what: &str) -> String {
        format!("{}: {what}", self.name)
    }

    /// Returns the path of the log of a program.
    fn log(&self, program: &str) -> PathBuf {
        let folder = self.options.logs.as_deref().unwrap_or(self.folder.path());
        folder.join(format!("{}-{program}.log", self.name.replace(' ', "-")))
    }

    /// Returns a command that knows no other server or proxy, and whose output goes to a log.
    fn command(&self, program: &Path, log: &str) -> io::Result<Command> {
        let log = std::fs::File::create(self.log(log))?;
        let inherited = std::env::vars_os().filter(|(name, _)| {
            let name = name.to_string_lossy();
            name.starts_with("IPAM_") || name.starts_with("_RJEM_")
        });
        let mut command = Command::new(program);
        command
            .env_clear()
            .envs(inherited)
            .env("KUBECONFIG", self.folder.path().join("kubeconfig"))
            .env("HOME", self.folder.path())
            .env("NO_COLOR", "1")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(command)
    }

    /// Runs a scenario, and adds the verdict of the server's oracle, also if the scenario fails.
    fn judging_writes<T>(
        &self,
        checks: &mut Checks,
        scenario: impl FnOnce(&mut Checks) -> io::Result<T>,
    ) -> io::Result<T> {
        let result = scenario(checks);
        let violations = self.server.outcome().violations;
        let found = match violations.first() {
            Some(first) => format!("{}, such as: {first}", violations.len()),
            None => "none".into(),
        };
        checks.is(
            self.row("writes other than the release of a leak"),
            found,
            "none",
        );
        result
    }
}

/// Pauses between two looks at a process.
#[expect(
    clippy::disallowed_methods,
    reason = "another process can only be polled"
)]
fn pause() {
    std::thread::sleep(Duration::from_millis(25));
}
