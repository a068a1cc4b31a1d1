//! The operator and `ipamctl` as processes, on a test API server with a million addresses.
//!
//! A real API server does not hold that many objects on a small machine, so [`server`] generates
//! them. [`run`] compares the operator with a [`reader`] of the same lists, and prints a table of
//! results, limits and goals. `tests/long/million` builds and runs it.
//!
//! The other large tests use this server and this [`generator`], too, and the measurements of
//! `ipam-tests` use [`probe`], [`process`] and [`report`].

mod cluster;
pub mod generator;
mod objects;
pub mod probe;
pub mod process;
pub mod reader;
pub mod report;
pub mod run;
pub mod server;
