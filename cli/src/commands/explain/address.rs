//! The explanation of one address, and its text.

use std::net::IpAddr;

use ipam_accounting::VerdictKind;
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Fate, Step, Target};
use ipam_inspect::release_rules::AnyLeakState;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::{Item, Screen, as_optional_text, as_text, is_zero};

/// Another address that is released only together with the explained one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct RelatedAddress {
    /// The address.
    pub ip: IpAddr,
    /// Verdict on the address.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub verdict: VerdictKind,
    /// Reason for the verdict.
    pub why: &'static str,
}

/// State of an address, with the evidence for it.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ExplainedAddress {
    /// The address.
    pub ip: IpAddr,
    /// `in-use`, `leaked`, `unknown`, `cooling` or `not-allocated`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub verdict: VerdictKind,
    /// Name of the rule that led to the verdict; docs/reference/rules.md explains the rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<&'static str>,
    /// Reason for the verdict.
    pub why: String,
    /// CIDR of the block.
    pub block: Option<String>,
    /// Owner of the block.
    pub block_owner: Option<String>,
    /// Name of the pool.
    pub pool: Option<String>,
    /// Handle of the allocation.
    pub handle: Option<String>,
    /// Sequence number of the allocation.
    pub seq: Option<i64>,
    /// Owner of the allocation.
    pub owner: Option<String>,
    /// Since when the owner has the address; missing if the allocation does not record it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Node of the allocation.
    pub node: Option<String>,
    /// Pods, nodes and Services that use the address although it is not allocated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub used_by: Vec<String>,
    /// Facts that were examined.
    pub evidence: Vec<String>,
    /// Other addresses of the same handle.
    pub others_of_handle: Vec<RelatedAddress>,
    /// Addresses of other handles of the same pod sandbox.
    pub others_of_sandbox: Vec<RelatedAddress>,
    /// Number of addresses that these two lists leave out, because there are more than 16.
    #[serde(skip_serializing_if = "is_zero")]
    pub others_omitted: usize,
    /// State of the leak, as in the output of `check`; missing if the address is not leaked.
    #[serde(
        skip_serializing_if = "Option::is_none",
        serialize_with = "as_optional_text"
    )]
    #[schemars(with = "Option<String>")]
    pub state: Option<AnyLeakState>,
    /// The opt-out that keeps the leak; missing if there is none, or if the address is not leaked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opted_out: Option<OptedOut>,
    /// When the address is released, or why it is not, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// What to do about a leak, or about a use without an allocation of one's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// The same as steps, from which the text prints commands that can be pasted.
    #[serde(skip)]
    pub(super) steps: Vec<Step>,
    /// What happens to the leak if nobody acts.
    #[serde(skip)]
    pub(super) fate: Option<Fate>,
    /// What would change the verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub would_change: Option<&'static str>,
    /// Why the address cannot or must not be assigned; empty if it is free.
    pub obstacles: Vec<String>,
    /// Whether IPAM would assign the address, be it in use or not.
    #[serde(skip)]
    pub(super) is_assignable: bool,
    /// Pods, as `namespace/name`, for which IPAM has no address, and that could receive this one if
    /// it were free. At most ten pods are named, and only if a single address is explained.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_pods: Vec<String>,
}

/// An opt-out that keeps a leak.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct OptedOut {
    /// `pool`, `namespace`, `node` or `cidr`.
    pub by: &'static str,
    /// The address that it covers: the leak itself, or another address of its handle or sandbox.
    pub ip: IpAddr,
}

impl Item for ExplainedAddress {
    const KIND: &'static str = "Explanation";

    fn name(&self) -> String {
        format!("ip/{}", self.ip)
    }
}

impl ExplainedAddress {
    /// Returns an explanation that has only a verdict.
    pub(super) fn new(ip: IpAddr, verdict: VerdictKind, why: String) -> Self {
        Self {
            ip,
            verdict,
            rule: None,
            why,
            block: None,
            block_owner: None,
            pool: None,
            handle: None,
            seq: None,
            owner: None,
            since: None,
            node: None,
            used_by: Vec::new(),
            evidence: Vec::new(),
            others_of_handle: Vec::new(),
            others_of_sandbox: Vec::new(),
            others_omitted: 0,
            state: None,
            opted_out: None,
            release: None,
            remedy: None,
            steps: Vec::new(),
            fate: None,
            would_change: None,
            obstacles: Vec::new(),
            is_assignable: false,
            waiting_pods: Vec::new(),
        }
    }

    /// Sets the remedy.
    pub(super) fn advise(&mut self, steps: Vec<Step>, target: &Target) {
        self.remedy = (!steps.is_empty()).then(|| Step::joined(&steps, target));
        self.steps = steps;
    }

    /// Formats the explanation, without the remedy.
    pub(super) fn text(&self, screen: &Screen) -> String {
        let mut out = String::new();
        let mut line = |label: &str, text: &str| out += &field(screen, label, text);
        let or_none = |text: &Option<String>| text.clone().unwrap_or_else(|| "none".into());
        line("Address:", &self.ip.to_string());
        if let Some(block) = &self.block {
            let owner = or_none(&self.block_owner);
            line("Block:", &format!("{block} (owner: {owner})"));
        }
        line("Pool:", &or_none(&self.pool));
        if let Some(seq) = self.seq {
            line("Handle:", &or_none(&self.handle));
            line("Sequence:", &seq.to_string());
            line("Owner:", &or_none(&self.owner));
            line("Since:", self.since.as_deref().unwrap_or("not recorded"));
            line("Node:", &or_none(&self.node));
        }
        let rule = self
            .rule
            .map_or_else(String::new, |rule| format!(" (rule {rule})"));
        let verdict = if self.used_by.is_empty() {
            format!("{}, because {}", self.verdict, self.why)
        } else {
            format!("{}, but {}", self.verdict, self.why)
        };
        line("Verdict:", &format!("{verdict}{rule}"));
        for (i, fact) in self.evidence.iter().enumerate() {
            line(if i == 0 { "Evidence:" } else { "" }, fact);
        }
        for (label, others) in [
            ("Same handle:", &self.others_of_handle),
            ("Same sandbox:", &self.others_of_sandbox),
        ] {
            for (i, other) in others.iter().enumerate() {
                let text = format!("{} is {}, because {}", other.ip, other.verdict, other.why);
                line(if i == 0 { label } else { "" }, &text);
            }
        }
        if self.others_omitted > 0 {
            let is_first = self.others_of_handle.is_empty() && self.others_of_sandbox.is_empty();
            let more = quantity(self.others_omitted, "more address", "more addresses");
            line(if is_first { "Same handle:" } else { "" }, &more);
        }
        if let Some(release) = &self.release {
            line("Release:", release);
        }
        if let Some(OptedOut { by, ip }) = &self.opted_out {
            line("Opt-out:", &format!("a {by} opt-out covers {ip}"));
        }
        if let Some(changes) = self.would_change {
            line("Changes if:", changes);
        }
        if self.seq.is_none() {
            let can = match (self.is_assignable, self.used_by.is_empty()) {
                (true, true) => "yes",
                (true, false) => "yes, although it is in use",
                (false, _) => "no",
            };
            line("Assignable:", can);
            for reason in &self.obstacles {
                line("", reason);
            }
        }
        for (i, pod) in self.waiting_pods.iter().enumerate() {
            line(if i == 0 { "Waiting pods:" } else { "" }, pod);
        }
        out
    }
}

/// Width of the labels.
const LABEL: usize = 14;

/// Formats a labelled text; continuation lines are indented.
pub(super) fn field(screen: &Screen, label: &str, text: &str) -> String {
    let folded = screen.fold(text, LABEL);
    format!("{label:LABEL$}{}", &folded[LABEL..])
}
