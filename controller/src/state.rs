//! What the operator knows. Nothing in this module decides on an action.
//!
//! [`view`] is the cache of cluster objects, which only the updates of a feed change.
//! [`ledger`] is the operator's own memory between passes: observed leaks, timers and counters,
//! with the state of the [circuit breaker](brake), of [node departures](departures) and of the
//! [rate limit](rate). [`history`] is the part of it that the next leader inherits. [`policy`] and
//! [`opt_outs`] are the rules that a plan must respect.

pub(crate) mod background_read;
pub(crate) mod backlog;
pub mod brake;
pub mod conflicts;
pub mod decisions;
pub mod departures;
pub mod history;
pub mod ledger;
pub(crate) mod outstanding;
pub mod policy;
pub mod rate;
pub mod sources;
pub(crate) mod strangers;
pub(crate) mod tally;
pub mod unallocated;
pub(crate) mod unfinished;
pub mod view;

pub use ipam_inspect::opt_outs;
