//! The command `repair`: corrects handles and affinities that contradict the blocks.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::TimeDelta;
use clap::Args;
use ipam::audit::{Finding, ObjectName};
use ipam::error::chain;
use ipam::repair::Repaired;
use ipam::{Clock as _, MonotonicClock};
use ipam_accounting::plural::quantity;
use ipam_inspect::client::like_calico;
use ipam_objects::text::duration;
use schemars::JsonSchema;
use serde::Serialize;

use self::basis::Basis;
use crate::Error;
use crate::args::{ClusterArgs, Given, WriteArgs};
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, Item, OutputArgs, Screen, as_text, name_of, note, note_lines};
use crate::snapshot::{ClusterClient, Loaded, Read, Source};
use crate::user::confirmed;
use crate::watch::pause;

mod basis;

/// Maximum age of the pods, the opt-outs and the state of the datastore when a repair is made.
const MAX_AGE: Duration = Duration::from_secs(60);
/// The same for the deletion of a block, whose addresses another node may then assign.
const MAX_AGE_FOR_BLOCKS: Duration = Duration::from_secs(2);

/// Arguments of `repair`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
The command corrects handle counts and block affinities to match the blocks, and deletes objects \
that no block needs. It never changes allocated addresses. An allocation in progress can look like \
an inconsistency, so the command checks twice and repairs only objects that did not change in \
between. No lock is required.")]
pub struct RepairArgs {
    /// Which options are on the command line.
    #[command(flatten)]
    pub given: Given,

    /// Time between the two checks. If the datastore is not locked, the command waits at least 15m,
    /// unless you pass both a shorter time and --force.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1m")]
    pub wait: TimeDelta,

    /// Allow a --wait below 15m without a lock, and continue even if the operator's opt-outs are
    /// invalid or unreadable.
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

/// Returns a result with the same status for each finding.
fn with_status(findings: &[Finding], status: RepairStatus) -> Vec<RepairResult> {
    let row = |finding: &Finding| result(finding, status, &finding.message);
    findings.iter().map(row).collect()
}

/// Returns the findings that can be repaired and whose objects are not opted out.
fn repairable(loaded: &Loaded) -> Result<Vec<Finding>, Error> {
    let opt_outs = loaded.active_opt_outs();
    let mut findings = loaded.findings(loaded.clock().now())?;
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

/// The passage of time during a repair, which tests replace.
#[doc(hidden)]
pub trait Timer {
    /// Returns the time since a fixed moment.
    fn elapsed(&self) -> Duration;
    /// Lets a time pass.
    fn pause(&self, cluster: &ClusterClient, time: Duration);
}

impl Timer for MonotonicClock {
    fn elapsed(&self) -> Duration {
        MonotonicClock::elapsed(self)
    }

    fn pause(&self, cluster: &ClusterClient, time: Duration) {
        cluster.wait(pause(time));
    }
}

/// Runs the command.
///
/// # Errors
/// The cluster cannot be read, or the repair cannot be confirmed.
pub fn run(args: &RepairArgs) -> Result<CommandResult, Error> {
    run_with(args, &MonotonicClock::start())
}

/// Does the same as [`run`], with the time of `timer`.
///
/// # Errors
/// Those of [`run`].
#[doc(hidden)]
pub fn run_with(args: &RepairArgs, timer: &dyn Timer) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect_to_write(&args.cluster, args.write.dry_run)?;
    let mut loaded = Loaded::read(Source::connected(cluster), Read::ALL_UNCONFIRMED)?;
    let problems = args.opt_outs.apply(&mut loaded)?;
    let warning = adoption_warning(args, &loaded)?;
    let mut found = repairable(&loaded)?;
    problems.accept(args.force || args.write.dry_run || found.is_empty())?;
    // Blocks come first, so that they share a reading of the pods.
    found.sort_by_key(|finding| finding.deleted_block().is_none());
    if args.write.dry_run || found.is_empty() {
        let result = render_results(args, &with_status(&found, RepairStatus::WouldRepair))?;
        let result = result.with_warning(warning, &args.output);
        let not_judged = loaded.not_judged(crate::snapshot::NotJudged::AUDITED);
        return Ok(not_judged.append_to(result, &args.output));
    }
    // The warning is urgent, and the wait is long.
    warning.into_iter().for_each(note);
    let basis = Basis::new(&loaded, args)?;
    let wait = basis.wait(args)?;
    if !args.write.yes && !ask_to_repair(args, &found)? {
        return Ok(CommandResult::done("Nothing was repaired.\n"));
    }
    timer.pause(cluster_of(&loaded)?, wait);
    let loaded = basis.read_again(loaded, args)?;
    // A finding is equal only if its object has not changed.
    let second = repairable(&loaded)?.into_iter().collect();
    let audits = Audits {
        first: &found,
        second,
    };
    let mut results = Vec::new();
    if let Err(e) = repair_all(args, timer, &basis, loaded, &audits, &mut results) {
        let why = format!("not attempted: {}", chain(&e));
        let rest = found[results.len()..].iter();
        results.extend(rest.map(|finding| result(finding, RepairStatus::Failed, &why)));
    }
    render_results(args, &results)
}

/// Returns the warning about addresses in use without an allocation, which a repair does not help.
fn adoption_warning(args: &RepairArgs, loaded: &Loaded) -> Result<Option<String>, Error> {
    let cases = loaded.unprotected()?;
    let warning = Loaded::unprotected_sentence(&cases, &args.cluster.target());
    Ok(warning.map(|text| {
        text + " A repair does not change allocations. If a lost block is still in use, its \
                handles and affinity are kept."
    }))
}

/// Shows what is to be repaired, and returns whether the user agrees.
fn ask_to_repair(args: &RepairArgs, found: &[Finding]) -> Result<bool, Error> {
    let rows = with_status(found, RepairStatus::Inconsistent);
    note_lines(&list(&rows, &Screen::of(&args.output)));
    let objects = quantity(found.len(), "object", "objects");
    confirmed(&format!("Repair {objects}?"))
}

/// The repairable findings before and after the wait.
struct Audits<'a> {
    /// In the order of the repairs.
    first: &'a [Finding],
    second: BTreeSet<Finding>,
}

fn cluster_of(loaded: &Loaded) -> Result<&ClusterClient, Error> {
    loaded.cluster.as_ref().ok_or(Error::NoKubeconfig)
}

/// Repairs the findings of the first audit that the second one has confirmed, and adds a result for
/// each finding. Ends at an error that concerns all of them.
fn repair_all(
    args: &RepairArgs,
    timer: &dyn Timer,
    basis: &Basis,
    mut loaded: Loaded,
    audits: &Audits<'_>,
    results: &mut Vec<RepairResult>,
) -> Result<(), Error> {
    let audited = timer.elapsed();
    // The pods of the second audit are older than the audit, which can take minutes.
    let mut read_at = None;
    for finding in audits.first {
        let changed = |why| result(finding, RepairStatus::Changed, why);
        let why_stale = "the object has changed or is correct now";
        if !audits.second.contains(finding) {
            results.push(changed(why_stale));
            continue;
        }
        let age = |since| timer.elapsed().saturating_sub(since);
        let is_recent = match finding.deleted_block() {
            Some(_) => read_at.is_some_and(|at| age(at) <= MAX_AGE_FOR_BLOCKS),
            None => age(read_at.unwrap_or(audited)) <= MAX_AGE,
        };
        if !is_recent {
            loaded = basis.read_again(loaded, args)?;
            read_at = Some(timer.elapsed());
        }
        if loaded.active_opt_outs().keeps(finding) {
            results.push(changed("the object is in use or opted out now"));
            continue;
        }
        let cluster = cluster_of(&loaded)?;
        let ipam = like_calico(cluster.store.clone(), loaded.clock());
        results.push(match cluster.wait(ipam.repair(finding)) {
            Ok(Repaired::Done) => result(finding, RepairStatus::Repaired, &finding.message),
            Ok(Repaired::Stale | Repaired::NoRule) => changed(why_stale),
            Err(e) => result(finding, RepairStatus::Failed, chain(&e)),
        });
    }
    Ok(())
}

fn render_results(args: &RepairArgs, results: &[RepairResult]) -> Result<CommandResult, Error> {
    Ok(CommandResult {
        text: args
            .output
            .render(results, |screen| text(results, screen))?,
        problems: results.iter().any(|row| row.result == RepairStatus::Failed),
    })
}
