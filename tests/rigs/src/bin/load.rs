//! Runs the operator on a large cluster with real controllers whose pods are replaced all the time;
//! `tests/long/load` builds and starts this.

// The futures nest so deeply that a newer compiler can exceed the default limit.
#![recursion_limit = "256"]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ipam_objects::ApiGroup;
use ipam_tests::cluster::load::{LoadOptions, run};
use ipam_tests::say;

/// Replaces pods of a large simulated cluster, while some calls of the network plugin are lost.
#[derive(Parser)]
struct Arguments {
    /// Path of the operator's binary.
    operator: PathBuf,
    /// API group of Calico's objects: v1 or v3.
    #[arg(long, default_value = "v1", value_parser = ["v1", "v3"])]
    group: String,
    /// Number of nodes.
    #[arg(long, default_value_t = 500)]
    nodes: usize,
    /// Number of pods, a multiple of 200.
    #[arg(long, default_value_t = 10_000)]
    pods: usize,
    /// Minutes for which pods are replaced.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Share of the lost calls in percent.
    #[arg(long, default_value_t = 2)]
    lost: usize,
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let options = LoadOptions {
        operator: arguments.operator,
        group: if arguments.group == "v3" {
            ApiGroup::V3
        } else {
            ApiGroup::V1
        },
        nodes: arguments.nodes,
        pods: arguments.pods,
        duration: Duration::from_secs(60 * arguments.minutes),
        grace_period: Duration::from_secs(30),
        lost: arguments.lost,
    };
    let (passed, failed) = run(&options).await;
    say(format!("\n{passed} passed, {failed} failed"));
    ExitCode::from(u8::from(failed > 0))
}
