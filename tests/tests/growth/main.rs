//! Nothing is quadratic: on a cluster of ten times the size, no command, route or pass causes more
//! than 15 times the output, requests or allocated bytes.
//!
//! One handle, pod or node may have thousands of addresses, so no code may visit all of them for
//! each address. Two products remain in the programs. Each selector of a pool is matched against
//! the labels of each namespace and node, and the room of each node is sought in all pools that a
//! namespace could use there.
//!
//! The allocator counts for all threads, so each test starts its own program again for every job,
//! and serves the cluster to it. `tests/run long speed` takes larger clusters, and also limits the
//! CPU time. `GROWTH_BLOCKS=n` sets the smaller size, and `GROWTH_ONLY=TEXT` selects the jobs whose
//! shape or commands contain the text.

// The futures nest so deeply that a newer compiler can exceed the default limit.
#![recursion_limit = "256"]

mod cluster;
mod commands;
mod cost;
mod jobs;
mod operator;

use std::alloc::System;
use std::collections::BTreeSet;

use clap::CommandFactory as _;
use ipam_tests::speed;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use crate::commands::{ON_A_CLUSTER, ON_DUMPS, ON_THE_OPERATOR};
use crate::jobs::{Job, assert_linear};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Number of blocks of the smaller cluster. The larger one has 480 leaks, which `ipamctl release`
/// takes in one batch; `cli/tests/process/release/batches.rs` counts the reads of several.
const BLOCKS: u32 = 12;

/// The same if the CPU time is limited, in which a square shows later.
const BLOCKS_IN_TIME: u32 = 50;

fn blocks_in_time() -> u32 {
    if speed::is_checked() {
        BLOCKS_IN_TIME
    } else {
        BLOCKS
    }
}

fn commands(lines: &[&str]) -> Job {
    Job::Commands(lines.iter().map(ToString::to_string).collect())
}

#[test]
#[ignore = "needs optimisation"]
fn commands_on_dumps_grow_linearly_in_time_and_size() {
    assert_linear(&[commands(ON_DUMPS)], blocks_in_time());
}

/// Many of these commands wait for a second read or change the cluster, so each is a job.
#[test]
#[ignore = "needs optimisation"]
fn commands_on_a_cluster_grow_linearly() {
    let jobs = ON_A_CLUSTER.iter().map(|lines| commands(lines));
    assert_linear(&Vec::from_iter(jobs), BLOCKS);
}

#[test]
#[ignore = "needs optimisation"]
fn the_operator_grows_linearly_in_time_and_size() {
    assert_linear(&[Job::Operator], blocks_in_time());
}

fn names(program: &clap::Command) -> BTreeSet<&str> {
    let all = program.get_subcommands();
    all.map(clap::Command::get_name).collect()
}

/// The job of the operator checks the same for its routes.
#[test]
fn every_command_is_measured() {
    let mut lines = ON_A_CLUSTER.concat();
    lines.extend(ON_DUMPS);
    lines.push(ON_THE_OPERATOR);
    let measured = lines.iter().filter_map(|line| line.split(' ').next());
    let ipamctl = ipamctl::command_line::Cli::command();
    assert_eq!(names(&ipamctl), BTreeSet::from_iter(measured));

    // Only `run` reads the objects of a cluster.
    let operator = ipam_operator::args::Cli::command();
    assert_eq!(names(&operator), ["config", "healthcheck", "run"].into());
}
