//! The commands of `ipamctl`.

use clap::{Parser, Subcommand};
use ipam_objects::program::version_and_revision;

use crate::commands::adopt::AdoptArgs;
use crate::commands::check::CheckArgs;
use crate::commands::collect::CollectArgs;
use crate::commands::completion::{CompletionArgs, ManArgs};
use crate::commands::configure::ConfigureArgs;
use crate::commands::diff::DiffArgs;
use crate::commands::doctor::DoctorArgs;
use crate::commands::drain::DrainArgs;
use crate::commands::explain::ExplainArgs;
use crate::commands::history::HistoryArgs;
use crate::commands::lock::{LockArgs, UnlockArgs};
use crate::commands::release::ReleaseArgs;
use crate::commands::repair::RepairArgs;
use crate::commands::room::RoomArgs;
use crate::commands::show::ShowArgs;
use crate::commands::simulate::SimulateArgs;
use crate::commands::split::SplitArgs;
use crate::commands::status::StatusArgs;
use crate::commands::stuck::StuckArgs;
use crate::commands::top::TopArgs;
use crate::commands::version::VersionArgs;

/// Exit statuses that all commands have in common.
const EXIT: &str = "\
Exit status:
  0  The command succeeded and found no problem.
  1  The command failed, or its arguments are invalid.
  2  The command found problems, or refused a part of the request.";

/// Inspects and repairs the IP address management of a Calico cluster.
#[derive(Debug, Parser)]
#[command(name = "ipamctl", version = version_and_revision())]
#[command(after_help = EXIT, max_term_width = 100)]
pub struct Cli {
    /// Command to run.
    #[command(subcommand)]
    pub command: Command,

    /// Accepted for compatibility with calicoctl, without effect.
    #[arg(long, global = true, hide = true)]
    pub allow_version_mismatch: bool,
}

/// Commands of `ipamctl`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Say whether IPAM is healthy, and what to do next. Run this first.
    Doctor(DoctorArgs),
    /// Show the utilization of pools, blocks or nodes, or the owner of an address.
    Show(ShowArgs),
    /// Find leaked addresses and inconsistent IPAM objects.
    Check(CheckArgs),
    /// Explain the state of an address, pod, node or handle, and what would change the state.
    Explain(ExplainArgs),
    /// Show who had an address at a past time, or which addresses a pod or node had.
    History(HistoryArgs),
    /// List pods that have waited a minute for an address or report a failure, by cause.
    Stuck(StuckArgs),
    /// Show how many more pods get an address on each node, and what limits that.
    Room(RoomArgs),
    /// Show which nodes, namespaces or pools use the most addresses.
    Top(TopArgs),
    /// Show what more nodes, more pods or other pools would do, or size a new pool.
    Simulate(Box<SimulateArgs>),
    /// Show what still uses a pool, how to move it, and whether the pool can be deleted.
    Drain(DrainArgs),
    /// Show the differences between two dumps, or between a dump and the cluster.
    Diff(DiffArgs),
    /// Release leaked addresses, or the empty blocks of deleted nodes.
    Release(ReleaseArgs),
    /// Allocate addresses again that pods and tunnels use, but that IPAM calls free.
    Adopt(AdoptArgs),
    /// Repair handles and affinities that contradict the blocks.
    Repair(RepairArgs),
    /// Change the IPAM configuration.
    Configure(ConfigureArgs),
    /// Split a pool into smaller pools.
    Split(SplitArgs),
    /// Lock the datastore: Calico assigns and releases no addresses of pods until it is unlocked.
    Lock(LockArgs),
    /// Unlock the datastore, and show who had locked it and why.
    Unlock(UnlockArgs),
    /// Show the state of the operator in this cluster.
    Status(StatusArgs),
    /// Write the IPAM objects of the cluster to a file that `--from` reads.
    Collect(CollectArgs),
    /// Show the versions of this program, the operator, Calico and the API server.
    Version(VersionArgs),
    /// Print a completion script for a shell.
    Completion(CompletionArgs),
    /// Write manual pages.
    #[command(hide = true)]
    Man(ManArgs),
}
