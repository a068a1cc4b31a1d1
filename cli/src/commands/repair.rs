//! The command `repair`: corrects handles and affinities that contradict the blocks.

use std::time::Duration;

use chrono::TimeDelta;
use clap::Args;
use ipam::audit::{Finding, ObjectName};
use ipam::error::chain;
use ipam::repair::Repaired;
use ipam::{Clock as _, Ipam, SystemClock};
use ipam_accounting::plural::quantity;
use ipam_datastore::text::duration;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::interval;

use crate::Error;
use crate::args::{ClusterArgs, WriteArgs};
use crate::commands::lock::require_lock;
use crate::commands::release::confirmed;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, Item, OutputArgs, Screen, as_text, name_of, note};
use crate::snapshot::{ClusterClient, Loaded, read};

/// Arguments of `repair`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Blocks are the source of truth: the command corrects the counts of handles and the affinities to \
     match them, and removes objects that no block needs. Allocated addresses are never changed. An \
     allocation that is just being made looks like an inconsistency. The datastore must therefore \
     be locked, and only objects that do not change during the waiting time are repaired. Run \
     `ipamctl lock` before, and `ipamctl unlock` after the repair.")]
pub struct RepairArgs {
    /// Time for which an inconsistency must persist before the repair.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1m")]
    pub wait: TimeDelta,

    /// Repair although the datastore is not locked, so that Calico may change the objects at the same
    /// time, or although the opt-outs of an installed operator are invalid or cannot be read.
    #[arg(long)]
    pub force: bool,

    /// Further opt-outs.
    #[command(flatten)]
    pub opt_outs: OptOutArgs,

    /// Confirmation.
    #[command(flatten)]
    pub write: WriteArgs,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// What happened to an inconsistent object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RepairStatus {
    /// The object was repaired.
    Repaired,
    /// A dry run would repair the object.
    WouldRepair,
    /// The object is inconsistent; shown before the confirmation.
    Inconsistent,
    /// The object has changed, or is correct now.
    Changed,
    /// The repair failed.
    Failed,
}

impl RepairStatus {
    /// Returns the status as in all outputs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Repaired => "repaired",
            Self::WouldRepair => "would-repair",
            Self::Inconsistent => "inconsistent",
            Self::Changed => "changed",
            Self::Failed => "failed",
        }
    }
}

/// Result of the repair of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RepairResult {
    /// Object concerned, as `Kind/name`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub object: ObjectName,
    /// Kind of the finding.
    pub kind: &'static str,
    /// What happened.
    pub result: RepairStatus,
    /// Description of the finding, or the error.
    pub message: String,
}

impl Item for RepairResult {
    const KIND: &'static str = "Repair";

    fn name(&self) -> String {
        name_of(&self.object)
    }
}

fn result(finding: &Finding, result: RepairStatus, message: impl Into<String>) -> RepairResult {
    RepairResult {
        object: finding.object.clone(),
        kind: finding.kind.name(),
        result,
        message: message.into(),
    }
}

/// Returns the findings that can be repaired and whose objects are not opted out.
fn repairable(loaded: &Loaded) -> Result<Vec<Finding>, Error> {
    let opt_outs = loaded.active_opt_outs();
    let mut findings = loaded.findings(SystemClock.now())?;
    findings.retain(|finding| finding.subject.is_some() && !opt_outs.keeps(finding));
    Ok(findings)
}

/// Formats one finding after the other, as `check` does: names of handles are too long for a table.
fn list(rows: &[RepairResult], screen: &Screen) -> String {
    let line = |row: &RepairResult| {
        let RepairResult {
            object,
            kind,
            result,
            message,
        } = row;
        let result = result.as_str();
        screen.fold(&format!("{result}: {kind}: {object}: {message}"), 0)
    };
    rows.iter().map(line).collect()
}

fn text(rows: &[RepairResult], screen: &Screen) -> String {
    if rows.is_empty() {
        return "Nothing to repair.\n".into();
    }
    list(rows, screen)
}

/// Runs the command.
///
/// # Errors
/// The cluster cannot be read, or the repair cannot be confirmed.
pub fn run(args: &RepairArgs) -> Result<CommandResult, Error> {
    let mut loaded = read(ClusterClient::connect(&args.cluster)?)?;
    let problems = args.opt_outs.apply(&mut loaded)?;
    let mut found = repairable(&loaded)?;
    problems.accept(args.force || args.write.dry_run || found.is_empty())?;
    // Blocks are deleted first, while the addresses that pods report are known from a moment ago.
    found.sort_by_key(|finding| finding.deleted_block().is_none());
    let of =
        |word| -> Vec<RepairResult> { found.iter().map(|f| result(f, word, &f.message)).collect() };
    if args.write.dry_run || found.is_empty() {
        return finish(args, &of(RepairStatus::WouldRepair));
    }
    require_lock(&loaded, args.force)?;
    if !args.write.yes {
        note(list(
            &of(RepairStatus::Inconsistent),
            &Screen::of(&args.output),
        ));
        if !confirmed(&format!(
            "Repair {}?",
            quantity(found.len(), "object", "objects")
        ))? {
            return Ok(CommandResult::done("Nothing was repaired.\n"));
        }
    }
    let cluster = loaded.cluster.ok_or(Error::NoKubeconfig)?;
    cluster.wait(pause(args.wait.to_std().unwrap_or_default()));
    // Objects are read again: a finding is equal only if its object has not changed.
    let mut loaded = read(cluster)?;
    let problems = args.opt_outs.apply(&mut loaded)?;
    problems.require_complete(args.force)?;
    require_lock(&loaded, args.force)?;
    let still = repairable(&loaded)?;
    let cluster = loaded.cluster.as_ref().ok_or(Error::NoKubeconfig)?;
    let ipam = Ipam::new(cluster.store.clone(), SystemClock);
    let results: Vec<RepairResult> = found
        .iter()
        .map(|finding| {
            if !still.contains(finding) {
                return result(
                    finding,
                    RepairStatus::Changed,
                    "the object has changed or is correct now",
                );
            }
            match cluster.wait(ipam.repair(finding)) {
                Ok(Repaired::Done) => result(finding, RepairStatus::Repaired, &finding.message),
                Ok(Repaired::Stale | Repaired::NoRule) => result(
                    finding,
                    RepairStatus::Changed,
                    "the object has changed or is correct now",
                ),
                Err(e) => result(finding, RepairStatus::Failed, chain(&e)),
            }
        })
        .collect();
    finish(args, &results)
}

fn finish(args: &RepairArgs, results: &[RepairResult]) -> Result<CommandResult, Error> {
    Ok(CommandResult {
        text: args
            .output
            .render(results, |screen| text(results, screen))?,
        problems: results.iter().any(|row| row.result == RepairStatus::Failed),
    })
}

/// Waits between two audits.
async fn pause(duration: Duration) {
    if !duration.is_zero() {
        let mut ticks = interval(duration);
        ticks.tick().await;
        ticks.tick().await;
    }
}
