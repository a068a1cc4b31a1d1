//! A real API server with 100 000 pods, and the means to measure the processes that read it.

mod details;
mod fill;
mod fixture;
pub mod objects;

pub use fixture::{Detail, fixture};
pub use ipam_million::{probe, process, report};
