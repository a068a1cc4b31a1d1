//! The operator and `ipamctl` as processes, on a real API server with 100 000 pods.
//!
//! [`run`] compares their time and CPU usage with those of a plain reader of the same kinds on the
//! same server, and with those of an earlier release, and prints a table of checks.
//! `tests/long/large` builds and runs it.

mod commands;
mod details;
mod fill;
mod fixture;
mod install;
mod objects;
mod observe;
pub mod reader;
mod run;

pub use fixture::{Detail, fixture};
pub(crate) use ipam_million::report;
pub use ipam_million::{probe, process};
pub use run::{LargeOptions, run};
