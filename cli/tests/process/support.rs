//! What the tests of several commands share.

pub mod cluster;
pub mod diagnosed;
pub mod fixtures;
pub mod kubelet;
pub mod lab;
pub mod mock;
pub mod printed;
pub mod proxy;
pub mod roles;
pub mod sandbox_errors;
pub mod schema;
pub mod served;
pub mod shell;
pub mod simulated;
pub mod wording;
