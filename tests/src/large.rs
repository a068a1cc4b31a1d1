//! The operator and `ipamctl` as processes, on a real API server with 100 000 pods.
//!
//! [`run`] compares their time and CPU usage with those of a plain reader of the same kinds on the
//! same server, and with those of an earlier release, and prints a table of checks.
//! `tests/large` builds and runs it.

mod commands;
mod fill;
mod fixture;
mod install;
mod objects;
pub(crate) mod observe;
pub mod probe;
pub mod process;
pub mod reader;
pub(crate) mod report;
mod run;

pub use fixture::fixture;
pub use run::{LargeOptions, run};
