//! The command `simulate`: shows what changes would do to a cluster, or which pool and block size
//! a planned one needs.
//!
//! The addresses are assigned in a copy of the IPAM objects, by the same rules as in a cluster.
//! Nothing is written to the cluster.

mod args;
mod calculator;
mod changes;
mod cluster;
mod creation;
mod figures;
mod plan;
mod planned_pool;

pub(crate) use self::args::SimulateArgs;
pub(crate) use self::calculator::BlockSizePlan;
pub(crate) use self::cluster::{SimulatedPool, SimulationSummary};
pub(crate) use self::plan::PoolSizePlan;
use crate::Error;
use crate::output::CommandResult;

fn refused<T>(why: impl Into<String>) -> Result<T, Error> {
    Err(Error::Refused(why.into()))
}

/// Runs the command.
///
/// # Errors
/// The arguments contradict each other or the cluster, or the objects cannot be loaded.
pub(crate) fn run(args: &SimulateArgs) -> Result<CommandResult, Error> {
    match args.cidr {
        Some(cidr) => calculator::run(args, cidr.trunc()),
        None if args.new_cluster || args.has_only_a_plan() => plan::run(args),
        None => cluster::run(args),
    }
}
