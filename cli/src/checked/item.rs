//! An allocation or finding as an item of a result.

use std::sync::Arc;

use ipam::audit::{AnyFinding, ObjectName, Severity};
use ipam_accounting::VerdictKind;
use ipam_diagnosis::{Facts, Remedies};
use schemars::JsonSchema;
use serde::Serialize;

use super::CheckedAllocation;
use crate::output::{Item, as_text, name_of};

/// A problem that `check` found, or an address without one.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub struct CheckItem {
    /// `leaked`, `unknown`, `in-use` or `cooling` for an address, otherwise the kind of the finding.
    pub kind: &'static str,
    /// `error`, `warning` or `info`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub severity: Severity,
    /// Object concerned, as `Kind/name`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub object: ObjectName,
    /// Description of the problem.
    pub message: String,
    /// What can be done about the problem.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub advice: Arc<str>,
    /// The allocation, if the problem concerns an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allocation: Option<CheckedAllocation>,
}

impl Item for CheckItem {
    const KIND: &'static str = "Problem";

    fn name(&self) -> String {
        name_of(&self.object)
    }
}

impl CheckItem {
    pub(crate) fn from_allocation(a: CheckedAllocation) -> Self {
        Self {
            kind: a.verdict.as_str(),
            severity: if a.verdict == VerdictKind::Leaked {
                Severity::Warning
            } else {
                Severity::Info
            },
            object: ObjectName::of_address(a.ip),
            message: a.why.clone(),
            advice: Arc::default(),
            allocation: Some(a),
        }
    }

    /// Describes findings about pools that are only planned, so their advice has no commands.
    pub(crate) fn of_planned(facts: &Facts<'_>, findings: &[AnyFinding]) -> Vec<Self> {
        let remedies = Remedies::new(facts);
        let problem = |finding| {
            let steps = remedies.steps_for(finding).into_iter();
            Self::of_finding(
                finding,
                &Vec::from_iter(steps.map(|step| step.text)).join("; "),
            )
        };
        findings.iter().map(problem).collect()
    }

    pub(crate) fn of_finding(finding: &AnyFinding, advice: &str) -> Self {
        Self {
            kind: finding.kind.name(),
            severity: finding.kind.severity(),
            object: finding.object.clone(),
            message: finding.message.clone(),
            advice: advice.into(),
            allocation: None,
        }
    }
}
