//! Tests that start their own API servers, in one binary.

mod calico;
mod cluster_watcher;
mod contract;
mod control_planes;
#[path = "../common/findings.rs"]
mod findings;
mod hammer;
mod kind_watcher;
mod live;
mod mass_release;
mod network;
mod same_findings;
mod scenarios;
