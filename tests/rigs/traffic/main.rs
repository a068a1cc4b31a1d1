//! Printed advice beside Calico's Felix and BIRD; `tests/long/traffic` prepares and starts this program.

mod cluster;
mod pings;
mod scenarios;

use std::process::ExitCode;

use self::cluster::{Cluster, Folders, Network};
use self::scenarios::SCENARIOS;

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["list", ref selected @ ..] => ipam_rigs::list(&SCENARIOS.map(|(name, _)| name), selected),
        ["run", name, calico, programs, logs] => {
            let found = SCENARIOS.into_iter().find(|(other, _)| *other == name);
            let (_, scenario) = found.expect("a scenario");
            let folders = Folders {
                calico: calico.into(),
                programs: programs.into(),
                logs: logs.into(),
            };
            let mut cluster = Cluster::start(folders, Network::for_scenario(name)).await;
            cluster.until_traffic_flows().await;
            scenario(&mut cluster).await;
            cluster.restart_routing().await;
            ExitCode::SUCCESS
        }
        _ => {
            eprintln!("this program is a part of tests/long/traffic");
            ExitCode::FAILURE
        }
    }
}
