//! The chart and `ipamctl` on real kubelets; `tests/long/nodes` prepares and starts this program.
//!
//! `nodes list [SCENARIO...]` prints the names of the scenarios, and `nodes run SCENARIO WORK LOGS`
//! runs one. If containerd starts the program, it is the [IPAM plugin](plugin).

mod cluster;
mod node;
mod oracle;
mod plugin;
mod scenarios;
mod user;
mod workloads;

use std::path::Path;
use std::process::ExitCode;

use ipam_tests::say;

use self::cluster::Cluster;
use self::scenarios::{SCENARIOS, Scenario};

fn find(name: &str) -> Option<Scenario> {
    let found = SCENARIOS.into_iter().find(|(other, _)| *other == name);
    found.map(|(_, scenario)| scenario)
}

async fn run(scenario: Scenario, work: &Path, logs: &Path) -> ExitCode {
    let mut cluster = Cluster::start(work, logs).await;
    scenario(&mut cluster).await;
    let faults = cluster.faults();
    for fault in &faults {
        say(format!("FAULT: {fault}"));
    }
    if faults.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    if let Ok(command) = std::env::var("CNI_COMMAND") {
        return plugin::answer(&command).await;
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["list", ref selected @ ..] => ipam_rigs::list(&SCENARIOS.map(|(name, _)| name), selected),
        ["run", name, work, logs] => {
            let scenario = find(name).expect("a scenario");
            run(scenario, Path::new(work), Path::new(logs)).await
        }
        _ => {
            eprintln!("this program is a part of tests/long/nodes");
            ExitCode::FAILURE
        }
    }
}
