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
  2  The command found problems, or refused part of the request.";

/// Inspects and repairs the IP address management of a Calico cluster.
#[derive(Debug, Parser)]
#[command(name = "ipamctl", version = version_and_revision())]
#[command(after_help = EXIT, max_term_width = 100)]
pub struct Cli {
    /// Command to run.
    #[command(subcommand)]
    pub command: Command,

    /// Accepted for compatibility with calicoctl. Has no effect.
    #[arg(long, global = true, hide = true)]
    pub allow_version_mismatch: bool,
}

/// Commands of `ipamctl`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Check whether IPAM is healthy, and suggest fixes. Run this first.
    Doctor(DoctorArgs),
    /// Show the utilization of pools, blocks or nodes, or the owner of an address.
    Show(ShowArgs),
    /// Find leaked addresses and inconsistent IPAM objects.
    Check(CheckArgs),
    /// Explain the state of an address, pod, node or handle.
    Explain(ExplainArgs),
    /// Show the past owners of an address, or the past addresses of a pod or node.
    History(HistoryArgs),
    /// List pods that have been waiting a minute for an IP address or report a failure, grouped by
    /// cause.
    Stuck(StuckArgs),
    /// Show how many more pods can get an address on each node, and what the limit is.
    Room(RoomArgs),
    /// Show which nodes, namespaces or pools use the most addresses.
    Top(TopArgs),
    /// Simulate adding nodes or pods or changing pools, or size a new pool.
    Simulate(Box<SimulateArgs>),
    /// Show what still uses a pool, how to migrate off it, and whether it can be deleted.
    Drain(DrainArgs),
    /// Compare the allocations of two dumps, or of a dump and the cluster.
    Diff(DiffArgs),
    /// Release leaked addresses, or the empty blocks of deleted nodes.
    Release(ReleaseArgs),
    /// Restore the missing allocations of addresses that pods and tunnels are using.
    Adopt(AdoptArgs),
    /// Repair handles and block affinities that do not match the blocks.
    Repair(RepairArgs),
    /// Change the IPAM configuration.
    Configure(ConfigureArgs),
    /// Split a pool into smaller pools.
    Split(SplitArgs),
    /// Lock the datastore, which stops new pods and policy updates on every node.
    Lock(LockArgs),
    /// Unlock the datastore, and show who locked it and why.
    Unlock(UnlockArgs),
    /// Show the state of the operator in this cluster.
    Status(StatusArgs),
    /// Write the cluster's IPAM objects to a dump file for use with `--from`.
    Collect(CollectArgs),
    /// Show the versions of ipamctl, the operator, Calico and the API server.
    Version(VersionArgs),
    /// Print a completion script for a shell.
    Completion(CompletionArgs),
    /// Write a man page for each command.
    #[command(hide = true)]
    Man(ManArgs),
}
