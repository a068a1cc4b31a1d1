//! Records of executed actions.

use std::fmt::Write as _;
use std::net::IpAddr;

use ipam_accounting::Time;
use ipam_objects::text::to_rfc3339;
use serde::Serialize;

use crate::plan::{Action, Observed};

/// Kind of an action, by which logs, metrics and events name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActionKind {
    /// Releases a leaked address.
    ReleaseAddress,
    /// Frees the addresses of a block whose cooldown is over.
    CollectCold,
    /// Releases an empty block.
    ReleaseBlock,
    /// Finishes the cleanup of a departed node.
    ReleaseHost,
    /// Repairs a handle or an affinity.
    Repair,
    /// Runs the consistency check, which has nothing to do with audit mode.
    Audit,
    /// Allocates addresses that are in use without an allocation.
    Adopt,
    /// Reads objects again, to confirm an unallocated address, a conflict, or that a decision of audit
    /// mode was wrong.
    Confirm,
}

impl ActionKind {
    /// Actions of a pass.
    pub const OF_A_PASS: [Self; 4] = [
        Self::ReleaseAddress,
        Self::CollectCold,
        Self::ReleaseBlock,
        Self::ReleaseHost,
    ];

    /// All kinds.
    pub const ALL: [Self; 8] = [
        Self::ReleaseAddress,
        Self::CollectCold,
        Self::ReleaseBlock,
        Self::ReleaseHost,
        Self::Repair,
        Self::Audit,
        Self::Adopt,
        Self::Confirm,
    ];

    /// Returns whether actions of this kind change the cluster.
    pub fn writes(self) -> bool {
        !matches!(self, Self::Audit | Self::Confirm)
    }

    /// Returns the name of the kind.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ReleaseAddress => "release-address",
            Self::CollectCold => "collect-cold",
            Self::ReleaseBlock => "release-block",
            Self::ReleaseHost => "release-host",
            Self::Repair => "repair",
            Self::Audit => "audit",
            Self::Adopt => "adopt",
            Self::Confirm => "confirm",
        }
    }

    /// Returns what was done, or what would be done.
    pub fn sentence(self, would: bool) -> &'static str {
        match (self, would) {
            (Self::ReleaseAddress, false) => "released address",
            (Self::ReleaseAddress, true) => "would release address",
            (Self::CollectCold, false) => "freed addresses after cooldown",
            (Self::CollectCold, true) => "would free addresses after cooldown",
            (Self::ReleaseBlock, false) => "released block affinity",
            (Self::ReleaseBlock, true) => "would release block affinity",
            (_, false) => "cleaned up departed node",
            (_, true) => "would clean up departed node",
        }
    }
}

impl Serialize for ActionKind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// An action that was executed, or would be in audit mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ActionEvent {
    /// Time of the action.
    #[serde(serialize_with = "rfc3339")]
    pub at: Time,
    /// Kind of the action.
    pub action: ActionKind,
    /// Block concerned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block: Option<String>,
    /// Address concerned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
    /// Addresses that became available.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ips: Vec<IpAddr>,
    /// Handle of the address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// Node concerned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Owner of the address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Rule by which the address is leaked, as `docs/reference/rules.md` lists it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<&'static str>,
    /// Reason for the action.
    pub why: &'static str,
    /// Whether the action is only shown, in audit mode.
    #[serde(skip)]
    pub preview: bool,
    /// Whether only an affinity is deleted, and no block of its node.
    #[serde(skip)]
    pub is_only_affinity: bool,
    /// Further details for the log.
    #[serde(skip)]
    pub trail: Option<ReleaseDetails>,
}

/// Details that the log records about the release of an address, as an audit trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseDetails {
    /// Sequence number of the allocation.
    pub seq: i64,
    /// Pool of the address.
    pub pool: String,
    /// Time at which the leak was first observed.
    pub since: Option<Time>,
    /// Result of the recheck immediately before the release.
    pub evidence: String,
}

fn rfc3339<S: serde::Serializer>(t: &Time, s: S) -> Result<S::Ok, S::Error> {
    s.serialize_str(&to_rfc3339(*t))
}

impl ActionEvent {
    /// Creates the event of an executed action; a release has one event per address.
    pub fn of(at: Time, action: &Action) -> Self {
        let event = |action, why| ActionEvent {
            at,
            action,
            block: None,
            ip: None,
            ips: Vec::new(),
            handle: None,
            node: None,
            owner: None,
            rule: None,
            why,
            preview: false,
            is_only_affinity: false,
            trail: None,
        };
        match action {
            Action::Release(members) => {
                let m = &members[0];
                ActionEvent {
                    block: Some(m.block.to_string()),
                    ip: Some(m.ip),
                    handle: m.handle.clone(),
                    node: m.node.clone(),
                    owner: m.owner.clone(),
                    rule: Some(m.leak.rule()),
                    ..event(ActionKind::ReleaseAddress, m.leak.reason())
                }
            }
            Action::CollectCold(block) => ActionEvent {
                block: Some(block.to_string()),
                ..event(ActionKind::CollectCold, "cooldown has ended")
            },
            Action::ReleaseBlock {
                node,
                block,
                observed,
                departed,
            } => {
                let why = match (departed, observed) {
                    (false, Observed::EmptyBlock { .. }) => {
                        "empty for the leak grace period, and the node has another block"
                    }
                    (false, Observed::RowOnly { .. }) => "left behind by an interrupted release",
                    (true, Observed::EmptyBlock { .. }) => "empty, and the node was deleted",
                    (true, Observed::RowOnly { .. }) => {
                        "affinity without a block, and the node was deleted"
                    }
                };
                ActionEvent {
                    block: Some(block.to_string()),
                    node: Some(node.clone()),
                    is_only_affinity: matches!(observed, Observed::RowOnly { .. }),
                    ..event(ActionKind::ReleaseBlock, why)
                }
            }
            Action::ReleaseHost(node) => ActionEvent {
                node: Some(node.clone()),
                ..event(
                    ActionKind::ReleaseHost,
                    "the node was deleted, and all its blocks are released",
                )
            },
        }
    }

    /// Adds the details for the log.
    pub fn with(self, trail: ReleaseDetails) -> Self {
        Self {
            trail: Some(trail),
            ..self
        }
    }

    /// Describes an action that was refused or has failed. The second column is constant, and stays
    /// for those who parse the log.
    pub fn line(&self) -> String {
        let subject = match (&self.ip, &self.block, &self.node) {
            (Some(ip), _, _) => ip.to_string(),
            (None, Some(block), _) => block.clone(),
            (None, None, node) => node.clone().unwrap_or_default(),
        };
        let mut line = format!(
            "{}       +0s  {:15}  {subject:22}",
            to_rfc3339(self.at),
            self.action.as_str()
        );
        let owner = self.owner.as_deref().map(|o| format!("{o}: "));
        let node = self
            .node
            .as_deref()
            .filter(|_| self.ip.is_some() || self.block.is_some());
        let _ = write!(line, "  {}{}", owner.unwrap_or_default(), self.why);
        if let Some(node) = node {
            let _ = write!(line, " (node {node})");
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_node_once() {
        let block = Action::ReleaseBlock {
            node: "a".into(),
            block: "10.0.0.0/30".parse().expect("a block"),
            observed: Observed::EmptyBlock { seq: 1 },
            departed: true,
        };
        let line = |action| ActionEvent::of(Time::UNIX_EPOCH, &action).line();
        assert_eq!(
            line(block),
            "1970-01-01T00:00:00Z       +0s  release-block    10.0.0.0/30             \
             empty, and the node was deleted (node a)"
        );
        assert_eq!(
            line(Action::ReleaseHost("a".into())),
            "1970-01-01T00:00:00Z       +0s  release-host     a                       \
             the node was deleted, and all its blocks are released"
        );
    }
}
