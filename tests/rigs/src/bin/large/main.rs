//! Runs the operator and `ipamctl` as processes on a real API server with 100 000 pods;
//! `tests/long/large` builds and starts this.

mod calico;
mod commands;
mod controllers;
mod install;
mod leaks;
mod observe;
mod reader;
mod run;
mod table;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser as _;
use ipam::MonotonicClock;
use ipam_client::Access;
use ipam_objects::ApiGroup;
use ipam_tests::say;

use crate::run::{LargeOptions, run};

fn main() -> ExitCode {
    let (clock, arguments): (_, Vec<String>) =
        (MonotonicClock::start(), std::env::args().skip(1).collect());
    if let [command, what, kubeconfig] = &arguments[..]
        && ["reader", "lists"].contains(&command.as_str())
    {
        let access = Access {
            kubeconfig: Some(PathBuf::from(kubeconfig)),
            context: None,
        };
        let group = if what == "v1" {
            ApiGroup::V1
        } else {
            ApiGroup::V3
        };
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let read = if command == "lists" {
            let paths = what.split(',').map(Into::into).collect();
            let bytes = runtime.block_on(reader::lists(access, paths));
            bytes.map(|bytes| bytes.to_string())
        } else {
            let report = runtime.block_on(reader::read(access, group, clock));
            report.map(|report| serde_json::to_string(&report).expect("JSON"))
        };
        match read {
            Ok(text) => say(text),
            Err(e) => {
                eprintln!("{e}");
                return ExitCode::FAILURE;
            }
        }
        return ExitCode::SUCCESS;
    }
    let (passed, failed) = run(&LargeOptions::parse());
    say(format!("\n{passed} passed, {failed} failed"));
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
