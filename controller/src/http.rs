//! The HTTP ports of the operator. All handlers are read-only.
//!
//! [`serve`] runs the ports while the main loop works. [`admin`] has the routes: metrics and probes
//! on one port, the [status page](page) and [explanations](explain) of single addresses on another.

pub mod admin;
pub mod explain;
pub(crate) mod healthcheck;
pub mod page;
pub mod ports;
pub mod serve;
pub mod tls;
