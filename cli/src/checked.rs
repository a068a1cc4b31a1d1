//! Allocations with their verdicts, and findings: what `check` shows, and other commands act on.

mod allocations;
mod filter;
mod item;
pub(crate) mod report;
mod uncertain;

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::AnyFinding;
use ipam_accounting::facts::Attrs;
use ipam_accounting::{Verdict, VerdictKind};
use ipam_inspect::release_rules::AnyLeakState;
use schemars::JsonSchema;
use serde::Serialize;

pub(crate) use self::allocations::each_allocation;
pub(crate) use self::allocations::{Suspects, Verdicts, each_allocation_of, each_suspect};
pub(crate) use self::filter::FilterArgs;
pub use self::item::CheckItem;
pub(crate) use self::uncertain::UncertainOwners;
use crate::output::{as_optional_text, as_text};

/// An allocated address with its verdict.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CheckedAllocation {
    /// The address.
    pub ip: IpAddr,
    /// CIDR of the block.
    pub block: String,
    /// Name of the block's pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Node that the owner attributes name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Handle id as stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// Owner: `namespace/pod`, `vm:namespace/name`, `service:namespace/name`, or the value of the
    /// attribute `type`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Attributes of the active owner as stored.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: Attrs,
    /// Attributes of the alternate owner, to which a migrating virtual machine moves.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub alternate: Attrs,
    /// Verdict: `in-use`, `cooling`, `leaked` or `unknown`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub verdict: VerdictKind,
    /// Name of the rule that led to the verdict; docs/reference/rules.md explains the rules.
    pub rule: &'static str,
    /// Reason for the verdict.
    pub why: String,
    /// State of the leak: `opted-out`, `handle-held`, `node-not-ready`, `kept`, `with-node`,
    /// `grace`, `gc-off` or `due`; docs/reference/metrics.md explains the states. Missing if the
    /// address is not leaked.
    #[serde(
        skip_serializing_if = "Option::is_none",
        serialize_with = "as_optional_text"
    )]
    #[schemars(with = "Option<String>")]
    pub state: Option<AnyLeakState>,
    /// Whether the address is leaked, and must be kept however long one waits.
    #[serde(skip)]
    pub is_kept: bool,
    /// The verdict with its reason.
    #[serde(skip)]
    pub judged: Verdict,
}

/// Number of addresses by verdict and by reason, and of findings by kind.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct CheckSummary {
    /// Number of addresses by verdict.
    pub verdicts: BTreeMap<&'static str, u64>,
    /// Number of leaked and unknown addresses by rule.
    pub rules: BTreeMap<&'static str, u64>,
    /// Number of findings by kind.
    pub findings: BTreeMap<&'static str, usize>,
    /// What could not be judged, because objects are missing or cannot be decoded. Missing if the
    /// check is complete.
    #[serde(rename = "notJudged", default, skip_serializing_if = "Vec::is_empty")]
    pub not_judged: Vec<String>,
}

impl CheckSummary {
    pub(crate) fn count_findings(&mut self, findings: &[AnyFinding]) {
        for finding in findings {
            *self.findings.entry(finding.kind.name()).or_default() += 1;
        }
    }

    pub(crate) fn count(&mut self, a: &CheckedAllocation) {
        *self.verdicts.entry(a.verdict.as_str()).or_default() += 1;
        if is_shown(a) {
            *self.rules.entry(a.rule).or_default() += 1;
        }
    }
}

/// Returns whether an address is shown without `--show-all-ips`.
pub(crate) fn is_shown(a: &CheckedAllocation) -> bool {
    matches!(a.verdict, VerdictKind::Leaked | VerdictKind::Unknown)
}
