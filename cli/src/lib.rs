//! Implementation of `ipamctl`, which inspects and repairs the IP address management of a cluster,
//! live or from files.
//!
//! ```
//! use clap::Parser as _;
//!
//! let file = "../examples/leaky-cluster.yaml";
//! let cli = ipamctl::command::Cli::parse_from(["ipamctl", "show", "--from", file]);
//! assert_eq!(ipamctl::run(&cli), std::process::ExitCode::SUCCESS);
//! ```
//!
//! Every command has a module of its name, with its arguments and a function that returns an
//! [`CommandResult`]. All commands share these modules:
//!
//! | module | content |
//! |---|---|
//! | [`command`] | the list of commands |
//! | [`args`] | arguments that several commands share |
//! | [`snapshot`] | the connection to a cluster, and loading of objects |
//! | [`opt_outs`] | the opt-outs of the operator's configuration |
//! | [`output`] | tables, JSON and YAML |
//! | [`progress`], [`watch`] | progress on standard error, and repetition of a command |
//! | [`schema`] | the JSON schema of all results |
//! | `compat` | arguments and JSON of release 251a9ad |

pub mod args;
pub mod check;
pub mod collect;
pub mod command;
#[doc(hidden)]
pub mod compat;
pub mod completion;
pub mod configure;
pub mod diff;
pub mod explain;
mod files;
pub mod lock;
pub mod opt_outs;
pub mod output;
pub mod progress;
pub mod release;
pub mod repair;
pub mod schema;
pub mod show;
pub mod snapshot;
pub mod split;
pub mod status;
pub mod stuck;
pub mod top;
pub mod version;
pub mod watch;

use std::process::ExitCode;

use clap::CommandFactory as _;

use crate::command::{Cli, Command};
use crate::output::{CommandResult, note, print};

/// Why a command could not run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input files cannot be used.
    #[error(transparent)]
    Dump(#[from] ipam_datastore::DumpError),
    /// The input files contain no IPAM objects.
    #[error(
        "the files contain no IPAM objects of Calico: write them with `ipamctl collect`, or include \
         the output of `kubectl get ippools,ipamblocks,ipamhandles,blockaffinities -o yaml`"
    )]
    NoIpam,
    /// There is no kubeconfig.
    #[error("no kubeconfig found: name one with --kubeconfig")]
    NoKubeconfig,
    /// There is no kubeconfig, and no file is named.
    #[error("no kubeconfig found: name one with --kubeconfig, or read a file with --from")]
    NoInput,
    /// The API server at this address does not respond as expected.
    #[error("{0}")]
    Server(String, #[source] ipam_datastore::live::ConnectError),
    /// The cluster cannot be reached.
    #[error(transparent)]
    Connect(#[from] ipam_datastore::live::ConnectError),
    /// The API server refused a request.
    #[error(transparent)]
    Store(#[from] ipam::StoreError),
    /// An IPAM operation failed.
    #[error(transparent)]
    Ipam(#[from] ipam::Error),
    /// The cluster has no `ClusterInformation`.
    #[error("the ClusterInformation object does not exist, so Calico is not set up completely")]
    NoClusterInformation,
    /// The async runtime cannot be started.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
    /// The argument is not an IP address.
    #[error("invalid IP address specified: {0}")]
    Address(String),
    /// There is no object of this name.
    #[error("{0} was not found")]
    NotFound(String),
    /// A request is invalid, or a condition for it does not hold. Nothing was written.
    #[error("{0}")]
    Refused(String),
    /// Standard input is not a terminal, so a question cannot be answered.
    #[error("standard input is not a terminal: confirm the command with --yes")]
    Unconfirmed,
    /// A report cannot be decoded.
    #[error("{0} is not a report of `ipamctl check` or `calicoctl ipam check`")]
    Report(String, #[source] serde_json::Error),
    /// A file cannot be read or written.
    #[error("{0}")]
    File(String, #[source] std::io::Error),
    /// The output cannot be written.
    #[error("failed to write the output")]
    Output(#[source] std::io::Error),
    /// The output cannot be written as JSON.
    #[error("failed to write the output as JSON")]
    Json(#[from] serde_json::Error),
    /// The output cannot be written as YAML.
    #[error("failed to write the output as YAML")]
    Yaml(#[from] yaml_serde::Error),
}

/// Exit status if the command could not run.
pub const FAILED: u8 = 1;
/// Exit status if the command found problems, or refused a part of the request.
pub const PROBLEMS: u8 = 2;

/// Runs a command and returns its result.
fn outcome(cli: &Cli) -> Result<CommandResult, Error> {
    compat::selected()?;
    match &cli.command {
        Command::Check(args) => compat::check(args),
        Command::Collect(args) => collect::run(args),
        Command::Completion(args) => Ok(completion::run(args, Cli::command())),
        Command::Configure(args) => configure::run(args),
        Command::Diff(args) => diff::run(args),
        Command::Explain(args) => explain::run(args),
        Command::Lock(args) => lock::lock(args),
        Command::Man(args) => completion::man(args, Cli::command()),
        Command::Release(args) => release::run(args),
        Command::Repair(args) => repair::run(args),
        Command::Show(args) => show::run(args),
        Command::Split(args) => split::run(args),
        Command::Status(args) => status::run(args),
        Command::Stuck(args) => stuck::run(args),
        Command::Top(args) => top::run(args),
        Command::Unlock(args) => lock::unlock(args),
        Command::Version(args) => version::run(args),
    }
}

/// Runs a command and returns its exit status. Prints an error to standard error.
pub fn run(cli: &Cli) -> ExitCode {
    let done = outcome(cli).and_then(|outcome| {
        print(&outcome.text)?;
        Ok(outcome.problems)
    });
    match done {
        Ok(false) => ExitCode::SUCCESS,
        Ok(true) => PROBLEMS.into(),
        Err(e) => {
            note(format_args!("ipamctl: {}", ipam::error::chain(&e)));
            FAILED.into()
        }
    }
}
