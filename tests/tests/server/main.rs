//! Tests that start their own API servers, in one binary.

mod calico;
mod cluster_watcher;
mod contract;
mod control_planes;
#[path = "../common/findings.rs"]
mod findings;
mod hammer;
mod kind_watcher;
mod lean_rows;
mod like_calico;
mod live;
mod mass_release;
mod network;
#[path = "../common/recorded/mod.rs"]
mod recorded;
mod same_findings;
mod scenarios;
