//! Records of executed and simulated actions, as text for people and as JSON for programs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam_diagnosis::{Problem, Target};
use serde::Serialize;

pub use self::remaining::{BreakerHold, Remaining};
use crate::execute::event::ActionEvent;
use crate::state::policy::Mode;

mod remaining;
mod summary;
mod text;

/// A leaked address that is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HeldLeak {
    /// The address.
    pub ip: IpAddr,
    /// Handle of the address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// Reason why the address is kept.
    pub why: String,
}

/// Result of a simulated run.
#[derive(Clone, Debug, Serialize)]
pub struct Document {
    /// Actions in chronological order.
    pub events: Vec<ActionEvent>,
    /// Leaked addresses that were kept.
    pub held: Vec<HeldLeak>,
    /// Inconsistencies at the end.
    pub findings: Vec<BTreeMap<&'static str, String>>,
    /// What needs a person at the end, with the steps that help.
    pub problems: Vec<Problem>,
    /// Totals.
    pub summary: Summary,
    /// Why addresses are still leaked; only the text shows this.
    #[serde(skip)]
    pub remaining: Remaining,
    /// The files that the commands in the text name.
    #[serde(skip)]
    pub target: Target,
}

/// Totals of a simulated run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Summary {
    /// Whether the run was a simulation, which changes no cluster.
    pub simulated: bool,
    /// Operating mode.
    pub mode: Mode,
    /// Simulated time at the start.
    pub start: String,
    /// Simulated time at the end.
    pub end: String,
    /// Number of events by action.
    pub actions: BTreeMap<&'static str, u64>,
    /// Number of addresses by verdict at the end.
    pub verdicts: BTreeMap<&'static str, u64>,
    /// Number of findings by kind at the end.
    pub findings: BTreeMap<&'static str, usize>,
    /// Number of blocks at the end.
    pub blocks: u64,
    /// Set if the circuit breaker holds back releases, or would in enforce mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub breaker: Option<BreakerHold>,
    /// Reason why no action was possible; `None` if the operator was ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<String>,
    /// Whether the run was stopped after one simulated day although actions were still due.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// Actions that failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
}
