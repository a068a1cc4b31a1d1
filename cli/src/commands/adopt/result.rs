//! The result of `adopt`, as text and as JSON.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::error::chain;
use ipam::{BlockCidr, ErrorClass};
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Affected, Step, Target, steps_without_restart};
use ipam_inspect::adoption::{Adopted, Case, Outcome, Report, Survey};
use schemars::JsonSchema;
use serde::Serialize;

use super::AdoptArgs;
use crate::Error;
use crate::output::{CommandResult, Item, Screen, TextTable, WIDE, folded, text as column};
use crate::snapshot::NotJudged;
use crate::steps::steps_text;

/// What happened to an address or block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AdoptionStatus {
    /// The address is allocated to its user now, or the block exists again with its affinity.
    Adopted,
    /// A dry run would adopt it.
    WouldAdopt,
    /// It can be adopted; shown before the confirmation.
    Unallocated,
    /// It cannot be adopted, and stays a problem.
    Refused,
    /// It needs no adoption any more.
    Changed,
    /// It was adopted and released again, because its user ended meanwhile.
    Undone,
    /// A write failed.
    Failed,
}

impl AdoptionStatus {
    /// Returns the status as in all outputs.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Adopted => "adopted",
            Self::WouldAdopt => "would-adopt",
            Self::Unallocated => "unallocated",
            Self::Refused => "refused",
            Self::Changed => "changed",
            Self::Undone => "undone",
            Self::Failed => "failed",
        }
    }
}

/// Result for an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AdoptionResult {
    /// The address.
    pub address: IpAddr,
    /// What happened.
    pub result: AdoptionStatus,
    /// Why it happened.
    pub reason: String,
    /// Who reports the address, each as `pod NAMESPACE/NAME` or `node NAME`.
    pub users: Vec<String>,
    /// The nodes of the users.
    pub nodes: Vec<String>,
    /// The handle under which the address is adopted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// Why the address is refused: `held-by-other`, `reported-twice`, `bypasses-ipam`,
    /// `foreign-node`, `other-plugin`, `virtual-machine`, `stale-annotation`, `stale-status`,
    /// `not-in-status`, `not-running`, `fixed-address` or `tunnel-handle-taken`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<&'static str>,
    /// The users that must be restarted, because the address is refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restart: Vec<String>,
}

impl Item for AdoptionResult {
    const KIND: &'static str = "Adoption";

    fn name(&self) -> String {
        format!("ip/{}", self.address)
    }
}

impl AdoptionResult {
    fn new(case: &Case, result: AdoptionStatus, reason: impl Into<String>) -> Self {
        let nodes = BTreeSet::from_iter(case.users.iter().map(|user| user.node.clone()));
        Self {
            address: case.ip,
            result,
            reason: reason.into(),
            users: case.users.iter().map(ToString::to_string).collect(),
            nodes: nodes.into_iter().collect(),
            handle: None,
            obstacle: None,
            restart: Vec::new(),
        }
    }

    /// Returns the row of a case that gets this status if it is adoptable.
    fn decided(case: &Case, status: AdoptionStatus) -> Self {
        if let Some(reason) = case.reason() {
            return Self {
                obstacle: case.obstacle.map(|obstacle| obstacle.name()),
                restart: case.to_restart().map(ToString::to_string).collect(),
                ..Self::new(case, AdoptionStatus::Refused, reason)
            };
        }
        let reason = match case.lost_block {
            Some(_) => "its block is lost",
            None => "not allocated",
        };
        Self {
            handle: case.handle.clone(),
            ..Self::new(case, status, reason)
        }
    }

    fn of(Adopted { case, outcome }: &Adopted) -> Self {
        use AdoptionStatus::{Changed, Failed, Undone};
        match outcome {
            Outcome::Adopted | Outcome::NotAdopted => Self::decided(case, AdoptionStatus::Adopted),
            Outcome::Changed => Self::new(case, Changed, "allocated or given up in the meantime"),
            Outcome::Undone => Self::new(case, Undone, "given up during the adoption"),
            Outcome::Failed(e) if e.class() == ErrorClass::UnknownOutcome => {
                Self::new(case, Failed, format!("may have been adopted: {}", chain(e)))
            }
            Outcome::Failed(e) => Self::new(case, Failed, chain(e)),
        }
    }
}

/// Result for a lost block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct RestoredBlock {
    /// CIDR of the block.
    pub cidr: String,
    /// What happened.
    pub result: AdoptionStatus,
    /// Its node; missing until the block is written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Why its affinity could not be written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl RestoredBlock {
    fn sentence(&self) -> String {
        let cidr = &self.cidr;
        match (&self.node, &self.error) {
            (Some(node), None) => format!("Block {cidr} is restored for node {node}."),
            (Some(node), Some(why)) => format!(
                "Block {cidr} exists again, but no node routes to it, because the affinity of node \
                 {node} was not written: {why}."
            ),
            (None, _) => format!("Block {cidr} will be restored with its affinity."),
        }
    }
}

/// What to do about addresses that were refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct RestartStep {
    /// What to do.
    pub description: String,
    /// A command for a POSIX shell that does it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// What `adopt` says beside the addresses.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AdoptionSummary {
    /// The lost blocks that are restored.
    pub blocks: Vec<RestoredBlock>,
    /// What ends the refused addresses, once the others are adopted.
    pub steps: Vec<RestartStep>,
    /// Number of addresses in use without an allocation that the filters have left out.
    pub left_out: usize,
    /// What could not be judged, because objects are missing or cannot be decoded. Missing if the
    /// result is complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_judged: Vec<String>,
}

/// Returns the steps for the refused addresses. This command reads too little to try a restart.
fn steps_for(cases: &[Case]) -> Vec<Step> {
    let mut steps = steps_without_restart(cases);
    let users = BTreeSet::from_iter(
        cases
            .iter()
            .flat_map(Case::to_restart)
            .map(ToString::to_string),
    );
    if !users.is_empty() {
        steps.push(Step::ask_doctor(format!(
            "find out how to get a new address for {}",
            Affected::of(users).phrase(5)
        )));
    }
    steps
}

/// The rows of a plan or of an adoption.
pub(super) struct Results {
    rows: Vec<AdoptionResult>,
    blocks: Vec<RestoredBlock>,
    steps: Vec<Step>,
    left_out: usize,
}

impl Results {
    /// Returns the lost blocks that are restored, or would be.
    pub(super) fn restored_blocks(&self) -> impl Iterator<Item = ipam::IpNet> {
        let blocks = self.blocks.iter();
        blocks.filter_map(|block| block.cidr.parse().ok())
    }

    /// Returns what an adoption would do. Adoptable addresses get `status`.
    pub(super) fn of_plan(
        plan: &Survey,
        is_selected: impl Fn(&Case) -> bool,
        status: AdoptionStatus,
    ) -> Self {
        let cases = plan.selected(is_selected);
        let adoptable = cases.iter().filter(|case| case.obstacle.is_none());
        let mut blocks = BTreeSet::from_iter(adoptable.filter_map(|case| case.lost_block));
        blocks.extend(plan.unfinished());
        let block = |cidr: BlockCidr| RestoredBlock {
            cidr: cidr.to_string(),
            result: status,
            node: None,
            error: None,
        };
        let row = |case| AdoptionResult::decided(case, status);
        Self {
            rows: cases.iter().map(row).collect(),
            blocks: blocks.into_iter().map(block).collect(),
            steps: steps_for(&cases),
            left_out: plan.left_out(&cases),
        }
    }

    pub(super) fn of_report(report: Report) -> Self {
        let mut blocks = Vec::new();
        for block in report.blocks {
            blocks.push(RestoredBlock {
                cidr: block.cidr.to_string(),
                result: match block.error {
                    Some(_) => AdoptionStatus::Failed,
                    None => AdoptionStatus::Adopted,
                },
                node: Some(block.node),
                error: block.error.map(|e| chain(&e)),
            });
        }
        let all = report.addresses.iter();
        let refused = all.filter(|row| row.outcome == Outcome::NotAdopted);
        Self {
            rows: report.addresses.iter().map(AdoptionResult::of).collect(),
            blocks,
            steps: steps_for(&Vec::from_iter(refused.map(|row| row.case.clone()))),
            left_out: report.left_out,
        }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.rows.iter().map(|row| row.address)
    }

    pub(super) fn count(&self, status: AdoptionStatus) -> usize {
        self.rows.iter().filter(|row| row.result == status).count()
    }

    /// Returns whether a plan has anything to write.
    pub(super) fn has_writes(&self) -> bool {
        !self.blocks.is_empty() || self.count(AdoptionStatus::Refused) < self.rows.len()
    }

    fn has_failures(&self) -> bool {
        self.count(AdoptionStatus::Failed) > 0 || self.blocks.iter().any(|b| b.error.is_some())
    }

    /// Formats the addresses and the blocks.
    pub(super) fn list(&self, screen: &Screen) -> String {
        let mut table = TextTable::new([
            folded("ADDRESS", 0),
            column("RESULT", 0),
            folded("USED BY", 0),
            column("NODE", 2),
            column("HANDLE", WIDE),
            folded("REASON", 1),
        ]);
        for row in &self.rows {
            table.row([
                row.address.to_string(),
                row.result.as_str().into(),
                row.users.join(", "),
                row.nodes.join(", "),
                row.handle.clone().unwrap_or_default(),
                row.reason.clone(),
            ]);
        }
        let mut text = String::new();
        if !table.is_empty() {
            text = table.render(screen) + "\n";
        }
        for block in &self.blocks {
            text += &screen.fold(&block.sentence(), 0);
        }
        text
    }

    /// Returns the sentences with the totals.
    fn totals(&self, is_dry_run: bool) -> String {
        let refused = self.count(AdoptionStatus::Refused);
        let mut text = if self.rows.is_empty() && self.blocks.is_empty() {
            "Nothing to adopt.".into()
        } else if is_dry_run {
            let count = self.count(AdoptionStatus::WouldAdopt);
            format!(
                "Dry run: {count} would be adopted, and {refused} refused. Nothing was changed."
            )
        } else {
            let count = self.count(AdoptionStatus::Adopted);
            format!("Adopted: {count}. Refused: {refused}.")
        };
        if self.has_failures() {
            text += " Some writes failed. Fix the cause and run the command again.";
        }
        if self.left_out > 0 {
            let count = quantity(self.left_out, "address that is", "addresses that are");
            text += &format!(" The filters exclude {count} in use without an allocation.");
        }
        text
    }

    fn restarts(&self, screen: &Screen, target: &Target) -> String {
        if self.steps.is_empty() {
            return String::new();
        }
        let remaining = self.count(AdoptionStatus::WouldAdopt) + self.left_out;
        let heading = if remaining > 0 || self.has_failures() {
            "After all other addresses are adopted, fix the refused addresses:"
        } else {
            "To fix the refused addresses:"
        };
        let steps = steps_text(&self.steps, target, 2, screen);
        format!("\n{}{steps}", screen.fold(heading, 0))
    }

    pub(super) fn render(
        &self,
        args: &AdoptArgs,
        not_judged: NotJudged,
    ) -> Result<CommandResult, Error> {
        let target = args.assigner.pass_on(args.source.target());
        let step = |step: &Step| RestartStep {
            description: step.instruction(),
            command: step.command.as_ref().map(|command| command.line(&target)),
        };
        let summary = AdoptionSummary {
            blocks: self.blocks.clone(),
            steps: self.steps.iter().map(step).collect(),
            left_out: self.left_out,
            not_judged: not_judged.0.clone(),
        };
        let text = |screen: &Screen| {
            let totals = screen.fold(&self.totals(args.write.dry_run), 0);
            self.list(screen) + &totals + &self.restarts(screen, &target)
        };
        let result = CommandResult {
            text: args.output.render_with(&self.rows, Some(&summary), text)?,
            problems: self.has_failures() || self.count(AdoptionStatus::Refused) > 0,
        };
        Ok(not_judged.append_to(result, &args.output))
    }
}
