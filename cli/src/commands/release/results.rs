//! What `release` reports about each address, handle and block.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Serialize;

use super::candidates::Candidate;
use crate::output::{Item, Screen, TextTable, folded, text as column};

/// What happened to an address, handle or block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ReleaseStatus {
    /// The object was released.
    Released,
    /// A dry run would release the object.
    WouldRelease,
    /// The object is leaked; shown before the confirmation.
    Leaked,
    /// The address was not assigned any more.
    NotAssigned,
    /// The object was kept, because it is not leaked or has changed.
    Refused,
    /// The release failed.
    Failed,
}

impl ReleaseStatus {
    /// Returns the status as in all outputs.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::WouldRelease => "would-release",
            Self::Leaked => "leaked",
            Self::NotAssigned => "not-assigned",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

/// Result for an address, handle or block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct ReleaseResult {
    /// The address, handle or block, such as `ip/10.0.0.1`, `ipamhandle/ID` or
    /// `ipamblock/10-0-0-0-26`.
    pub object: String,
    /// What happened.
    pub result: ReleaseStatus,
    /// Evidence for a release, or the reason why the object was kept.
    pub reason: String,
    /// Owner that the allocation names, or the node of a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Node that the allocation names, if it was to be released.
    #[serde(skip)]
    pub(super) node: Option<String>,
    /// Whether the address was refused for a reason that needs nobody's attention.
    #[serde(skip)]
    pub(super) is_routine: bool,
}

impl Item for ReleaseResult {
    const KIND: &'static str = "Release";

    fn name(&self) -> String {
        self.object.clone()
    }
}

impl ReleaseResult {
    pub(super) fn new(ip: IpAddr, result: ReleaseStatus, reason: impl Into<String>) -> Self {
        Self::of_object(format!("ip/{ip}"), result, reason)
    }

    pub(super) fn of_object(
        object: String,
        result: ReleaseStatus,
        reason: impl Into<String>,
    ) -> Self {
        Self {
            object,
            result,
            reason: reason.into(),
            owner: None,
            node: None,
            is_routine: false,
        }
    }

    pub(super) fn for_candidate(
        candidate: &Candidate,
        result: ReleaseStatus,
        reason: impl Into<String>,
    ) -> Self {
        Self {
            owner: candidate.owner.clone(),
            node: candidate.node.clone(),
            ..Self::new(candidate.ip, result, reason)
        }
    }

    /// Returns whether the exit status reports this result. A user who names an address expects
    /// its release; one who asks for all leaks expects that some are kept, or end by themselves.
    pub(super) fn is_problem(&self, was_named: bool) -> bool {
        match self.result {
            ReleaseStatus::Released | ReleaseStatus::WouldRelease | ReleaseStatus::Leaked => false,
            ReleaseStatus::NotAssigned => was_named,
            ReleaseStatus::Refused => was_named || !self.is_routine,
            ReleaseStatus::Failed => true,
        }
    }
}

pub(super) fn table(rows: &[ReleaseResult], screen: &Screen) -> String {
    // A person approves this list, so long names are folded, and never shortened or left out.
    let mut table = TextTable::new([
        folded("OBJECT", 0),
        column("RESULT", 0),
        folded("OWNER", 0),
        folded("REASON", 1),
    ]);
    for row in rows {
        table.row([
            row.object.clone(),
            row.result.as_str().into(),
            row.owner.clone().unwrap_or_default(),
            row.reason.clone(),
        ]);
    }
    table.render(screen)
}

pub(super) fn text(rows: &[ReleaseResult], screen: &Screen) -> String {
    let count = |result: ReleaseStatus| rows.iter().filter(|row| row.result == result).count();
    let planned = count(ReleaseStatus::WouldRelease);
    let last = if planned > 0 {
        format!("Dry run: {planned} would be released. Nothing was changed.\n")
    } else {
        let released = count(ReleaseStatus::Released);
        format!("Released: {released}. Kept: {}.\n", rows.len() - released)
    };
    if rows.is_empty() {
        return last;
    }
    format!("{}\n{last}", table(rows, screen))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_owners_and_reasons_are_complete_at_80_columns() {
        let owner = "monitoring/kube-prometheus-stack-operator-7d9c6bb8f4-5xkqz";
        let reason = "its pod does not exist";
        let handle = format!("ipamhandle/k8s-pod-network.{}", "0123abcd".repeat(8));
        let mut screen = Screen::of(&crate::output::OutputArgs::default());
        screen.width = Some(80);
        for object in [
            "ip/10.9.0.21",
            "ip/fd00:1234:5678:9abc:def0:1234:5678:9abc",
            handle.as_str(),
        ] {
            let row = ReleaseResult {
                owner: Some(owner.into()),
                ..ReleaseResult::of_object(object.into(), ReleaseStatus::WouldRelease, reason)
            };
            let text = table(&[row], &screen);
            assert!(text.lines().all(|line| line.len() <= 80), "{text}");
            let start = |header: &str| text.find(header).expect("a header");
            let cell = |from: usize, to: usize| -> String {
                let rows = text.lines().skip(1);
                rows.flat_map(|line| line.chars().take(to).skip(from))
                    .filter(|character| *character != ' ')
                    .collect()
            };
            assert_eq!(cell(0, start("RESULT")), object, "{text}");
            assert_eq!(cell(start("OWNER"), start("REASON")), owner, "{text}");
            assert_eq!(cell(start("REASON"), 80), reason.replace(' ', ""), "{text}");
        }
    }
}
