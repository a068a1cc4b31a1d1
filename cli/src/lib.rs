//! Implementation of `ipamctl`, which inspects and repairs the IP address management of a cluster,
//! live or from files.
//!
//! ```
//! use clap::Parser as _;
//!
//! let file = "../examples/leaky-cluster.yaml";
//! let cli = ipamctl::command_line::Cli::parse_from(["ipamctl", "show", "--from", file]);
//! assert_eq!(ipamctl::run(&cli), std::process::ExitCode::SUCCESS);
//! ```
//!
//! Every command has a module of its name in `commands`, with its arguments and a function that
//! returns a [`CommandResult`]. All commands share these modules:
//!
//! | module | content |
//! |---|---|
//! | [`command_line`] | the list of commands |
//! | [`help`] | the groups and examples of the help |
//! | [`args`] | arguments that several commands share |
//! | `assigner` | what the user states about who assigns the addresses |
//! | [`snapshot`] | the connection to a cluster, and loading of objects |
//! | `datastore_lock` | who has locked the datastore, and whether it may be unlocked |
//! | `write_guard` | the API group to which a command may write |
//! | `opt_outs` | the opt-outs of the operator's configuration |
//! | `operator_state` | whether the operator is installed, and what it does |
//! | `releasable` | what keeps a leaked address, and the clock of the API server |
//! | `known` | the loaded objects as the input of a diagnosis |
//! | `checked` | allocations with their verdicts, findings, filters for both, and reports |
//! | `target`, `settings` | the object that a user asks about, and the IPAM configuration as rows |
//! | `waiting` | the pods that wait for an address |
//! | `pool_users` | what uses or names a pool |
//! | `steps` | problems and their steps as text |
//! | `user` | the name of the user, and confirmations |
//! | `signals` | the orderly end of a release on SIGINT and SIGTERM |
//! | [`output`] | tables, JSON and YAML |
//! | `progress`, `watch` | progress on standard error, and repetition of a command |
//! | [`schema`] | the JSON schema of all results |
//! | `compat` | arguments and JSON of earlier versions |

#![warn(unreachable_pub)]

pub mod args;
mod as_of;
mod assigner;
mod checked;
pub mod command_line;
mod commands;
#[doc(hidden)]
pub mod compat;
mod datastore_lock;
mod error;
mod files;
pub mod help;
mod known;
mod leading;
mod operator_state;
mod opt_outs;
pub mod output;
mod pool_users;
mod progress;
mod releasable;
pub mod schema;
mod settings;
mod signals;
pub mod snapshot;
mod steps;
mod target;
mod user;
mod waiting;
mod watch;
mod write_guard;

use std::process::ExitCode;

use clap::CommandFactory as _;
use ipam_objects::text::one_line;

use crate::command_line::{Cli, Command};
use crate::commands::{
    adopt, collect, completion, configure, diff, doctor, drain, explain, history, lock, release,
    room, simulate, split, status, stuck, top, version,
};
pub use crate::commands::{check, repair, show};
pub use crate::error::Error;
use crate::output::{CommandResult, note_lines, print};
use crate::snapshot::without_calico;

/// Exit status if the command could not run.
pub const FAILED: u8 = 1;
/// Exit status if the command found problems, or refused a part of the request.
pub const PROBLEMS: u8 = 2;

/// Runs a command and returns its result.
fn outcome(cli: &Cli) -> Result<CommandResult, Error> {
    compat::selected()?;
    match &cli.command {
        Command::Adopt(args) => adopt::run(args),
        Command::Check(args) => {
            without_calico::<check::CheckItem>(compat::check(args), &args.common.output)
        }
        Command::Collect(args) => collect::run(args),
        Command::Completion(args) => Ok(completion::run(args, Cli::command())),
        Command::Configure(args) => configure::run(args),
        Command::Diff(args) => diff::run(args),
        Command::Doctor(args) => doctor::run(args),
        Command::Drain(args) => drain::run(args),
        Command::Explain(args) => explain::run(args),
        Command::History(args) => history::run(args),
        Command::Lock(args) => lock::lock(args),
        Command::Man(args) => completion::man(args, help::with_help(Cli::command(), "ipamctl")),
        Command::Release(args) => release::run(args),
        Command::Repair(args) => repair::run(args),
        Command::Room(args) => {
            without_calico::<room::RoomOfNode>(room::run(args), &args.common.output)
        }
        Command::Show(args) => show::run(args),
        Command::Simulate(args) => simulate::run(args),
        Command::Split(args) => split::run(args),
        Command::Status(args) => status::run(args),
        Command::Stuck(args) => {
            without_calico::<stuck::StuckPod>(stuck::run(args), &args.common.output)
        }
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
    let status = match done {
        Ok(false) => ExitCode::SUCCESS,
        Ok(true) => PROBLEMS.into(),
        Err(e) => {
            // Further lines are indented, so that none passes for a message of this program.
            let text = ipam::error::chain(&e);
            let lines: Vec<_> = text.lines().map(one_line).collect();
            note_lines(&format!("ipamctl: {}", lines.join("\n  ")));
            FAILED.into()
        }
    };
    signals::die_if_interrupted();
    status
}
