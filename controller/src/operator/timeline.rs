//! Records of executed and simulated actions, as text for people and as JSON for programs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam_accounting::Time;
use ipam_accounting::plural::quantity;
use serde::Serialize;

use crate::execute::event::ActionEvent;
use crate::observe::log::escape_controls;
use crate::state::policy::Mode;

/// A leaked address that is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HeldLeak {
    /// The address.
    pub ip: IpAddr,
    /// Handle of the address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// Reason why the address is kept.
    pub why: &'static str,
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
    /// Totals.
    pub summary: Summary,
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

impl Document {
    /// Formats the timeline and the totals as text.
    pub fn text(&self, source: &str, start: Time) -> String {
        let would = match self.summary.mode {
            Mode::Enforce => "",
            Mode::Audit => " in audit mode",
        };
        let mut out = format!("Simulation on {source}{would}: no cluster is changed.\n\n");
        let mut line = |text: &str| out.extend([&escape_controls(text), "\n"]);
        for event in &self.events {
            line(&event.line(start));
        }
        line("");
        let counts = |map: &BTreeMap<&'static str, u64>| {
            map.iter()
                .map(|(k, n)| format!("{n} {k}"))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let s = &self.summary;
        if s.actions.is_empty() {
            line("Would do:  none");
        } else {
            line(&format!("Would do:  {}", counts(&s.actions)));
        }
        let (end, verdicts, blocks) = (&s.end, counts(&s.verdicts), s.blocks);
        line(&format!(
            "State at {end}: {verdicts} in {}",
            quantity(blocks, "block", "blocks")
        ));
        if let Some(why) = &s.not_ready {
            line(&format!("Not ready: {why}"));
        }
        if s.stopped {
            line("Stopped after 24 h of simulated time; further actions are due.");
        }
        for failure in &s.failures {
            line(&format!("Failed:    {failure}"));
        }
        for held in &self.held {
            let handle = held.handle.as_deref().unwrap_or("no handle");
            line(&format!("Held:      {} of {handle}: {}", held.ip, held.why));
        }
        for f in &self.findings {
            line(&format!(
                "Finding:   {} ({}) {}: {}",
                f["kind"], f["severity"], f["object"], f["message"]
            ));
        }
        out
    }
}
