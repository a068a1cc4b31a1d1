//! The operator of Calico's IP address management: releases leaked addresses and unused blocks.
//!
//! ```
//! // What would the operator do on this cluster within a day?
//! use ipam_operator::execute::event::ActionKind;
//! use ipam_operator::operator::session::Session;
//!
//! let files = ["../examples/leaky-cluster.yaml".into()];
//! let mut session = Session::load(&files, &[], &Default::default(), &mut |_| {})?;
//! let start = "2026-11-29T20:35:20Z".parse()?;
//! let document = session.fast_forward(start);
//! assert!(document.events.iter().any(|event| event.action == ActionKind::ReleaseAddress));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The modules use each other only in one direction, from the bottom of this table to the top:
//!
//! | module | purpose |
//! |---|---|
//! | [`clocks`], [`threads`] | time, and dedicated threads |
//! | [`state`] | what the operator knows: the cache of cluster objects, and its own memory |
//! | [`config`], [`args`] | the configuration and the command line |
//! | [`plan`](mod@plan) | decides which actions are due; has no side effects |
//! | [`execute`] | performs the actions, with a live recheck before each release |
//! | `compat` | what version 251a9ad offered; `config` uses it for the timing of the Lease |
//! | [`leadership`] | leader election |
//! | [`observe`] | reports through logs, events, metrics and conditions |
//! | `own_pod` | notices that the operator's pod is being deleted |
//! | [`operator`] | the main loop, on a cluster or on a dump |
//! | [`http`] | metrics, probes, explanations and the status page |
//! | `program` | the commands, which [`run`] starts |

// The futures of the main loop nest more deeply than an optimised build allows by default.
#![recursion_limit = "256"]
#![warn(unreachable_pub)]

pub mod args;
pub mod clocks;
mod compat;
pub mod config;
pub mod execute;
pub mod http;
pub mod leadership;
pub mod observe;
pub mod operator;
mod own_pod;
pub mod plan;
mod program;
pub mod state;
pub mod threads;

#[cfg(test)]
mod testing;

pub use self::program::run;
