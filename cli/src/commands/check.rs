//! The command `check`: judges every allocated address and audits the IPAM objects.

mod names;
mod remedies;
mod text;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use ipam::audit::{AnyFinding, Severity};
use ipam::model::BlockKind;
use ipam::{Clock as _, Row};
use ipam_accounting::schedule::GracePeriods;
use ipam_accounting::{Time, VerdictKind};
use ipam_diagnosis::{Facts, Lock, Target};
use ipam_inspect::{EVERY_SERVICE, Kinds};
use ipam_objects::text::integer;
use serde::Serialize;

use self::remedies::{AddressRemedy, Adviser, FindingRemedy};
use crate::Error;
use crate::args::CommonArgs;
use crate::assigner::AssignerArgs;
pub use crate::checked::report::{Report, read_report};
pub use crate::checked::{CheckItem, CheckSummary, CheckedAllocation};
use crate::checked::{
    FilterArgs, Suspects, UncertainOwners, each_allocation, each_suspect, is_shown, report,
};
use crate::known::Known;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, OutputFormat};
use crate::snapshot::{About, Leaks, Loaded, NotJudged, Order, Read, basic_findings};
use crate::watch::{WatchArgs, watched};

/// Arguments of `check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Which problems to show.
    #[command(flatten)]
    pub filter: FilterArgs,

    /// Show all allocated addresses, including those without a problem.
    #[arg(long)]
    pub show_all_ips: bool,

    /// Maximum number of rows in each list, or 0 for no limit. Default: 10 on a terminal, otherwise
    /// no limit.
    #[arg(long, value_name = "N", value_parser = integer::<usize>)]
    pub limit: Option<usize>,

    /// Accepted for compatibility with calicoctl: addresses with a problem are always shown.
    #[arg(long, hide = true)]
    pub show_problem_ips: bool,

    /// Also write a report of all addresses to this file, in the format of `calicoctl ipam check
    /// -o`. Both ipamctl and calicoctl can release addresses from the report.
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,

    /// Who assigns the addresses.
    #[command(flatten)]
    pub assigner: AssignerArgs,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs<OptOutArgs>,

    /// Repetition.
    #[command(flatten)]
    pub watch: WatchArgs,
}

/// Result of a check.
#[derive(Debug, Serialize)]
pub struct CheckReport {
    /// All allocated addresses, in address order.
    pub allocations: Vec<CheckedAllocation>,
    /// Inconsistencies that the audit found.
    pub findings: Vec<BTreeMap<&'static str, String>>,
    /// Number of addresses by verdict, and of findings by kind.
    pub summary: CheckSummary,
    /// Whether an address is leaked or a finding is a problem.
    #[serde(skip)]
    pub problems: bool,
}

/// Checks the loaded objects as of `now`.
///
/// # Errors
/// The objects of a cluster cannot be read again for the audit.
pub fn check(loaded: &mut Loaded, limits: &GracePeriods, now: Time) -> Result<CheckReport, Error> {
    loaded.cache.set_time(Some(now));
    let findings = loaded.confirmed_findings(now)?;
    let mut allocations = Vec::new();
    let mut summary = CheckSummary::default();
    each_allocation(loaded, limits, now, |_, _, checked| {
        summary.count(&checked);
        allocations.push(checked);
    })?;
    allocations.sort_by_key(|a: &CheckedAllocation| a.ip);
    summary.count_findings(&findings);
    let problems = summary.verdicts.contains_key(VerdictKind::Leaked.as_str())
        || findings.iter().any(|f| f.kind.severity() > Severity::Info);
    Ok(CheckReport {
        allocations,
        findings: findings.iter().map(AnyFinding::fields).collect(),
        summary,
        problems,
    })
}

impl CheckArgs {
    /// Returns the options that a suggested command needs to judge the same objects in the same way.
    fn target(&self) -> Target {
        let target = self.common.opt_outs.target(&self.common.source);
        self.assigner.pass_on(target)
    }
}

/// Runs the command.
///
/// # Errors
/// The objects cannot be loaded, or the report cannot be written.
pub fn run(args: &CheckArgs) -> Result<CommandResult, Error> {
    watched(&args.watch, || {
        let checked = checked(args)?;
        let listed = names::listed(args, &checked);
        let summary = &checked.summary;
        let text = args
            .common
            .output
            .render_with(&listed, Some(summary), |screen| {
                text::Layout::new(screen, &args.target(), args.limit).text(&checked)
            })?;
        let problems = checked.has_problems();
        Ok(CommandResult { text, problems })
    })
}

/// The result of a check, and what it is based on.
pub(crate) struct Checked {
    pub loaded: Loaded,
    /// The findings that the filters select.
    pub findings: Vec<AnyFinding>,
    pub now: Time,
    pub problems: Vec<CheckItem>,
    pub summary: CheckSummary,
    not_judged: NotJudged,
    /// Number of addresses by verdict, whatever verdicts the filters select.
    totals: BTreeMap<&'static str, u64>,
    address_remedies: Vec<AddressRemedy>,
    finding_remedies: Vec<FindingRemedy>,
    is_locked: bool,
    /// Number of pods that have waited for an address for longer than a start takes.
    waiting_pods: usize,
}

impl Checked {
    /// Returns whether the exit status reports problems.
    pub(crate) fn has_problems(&self) -> bool {
        text::count(&self.problems) > 0
    }
}

/// Checks the objects once.
pub(crate) fn checked(args: &CheckArgs) -> Result<Checked, Error> {
    // The leaks are confirmed below, in one second read with the findings.
    let read = Read {
        kinds: Kinds::ALL.with(EVERY_SERVICE),
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Unconfirmed,
    };
    let mut loaded = Loaded::read(args.common.input(), read)?;
    loaded.state_assigner(args.assigner.stated(args.common.opt_outs.config.as_deref()));
    let now = args
        .common
        .judging
        .now
        .unwrap_or_else(|| loaded.clock().now());
    let findings = loaded.audit_and_confirm(now, args.report.is_some())?;
    args.filter.require_known(&loaded)?;
    let opt_outs = args.common.opt_outs.apply(&mut loaded)?;
    if args.report.is_some() {
        opt_outs.note_for_report();
    }
    opt_outs.warn();
    let limits = args.common.judging.limits();
    if let Some(path) = &args.report {
        let findings = basic_findings(&findings);
        report::write(
            &loaded,
            &findings,
            &limits,
            now,
            path,
            &args.common.source.files(),
        )?;
        report::warn_of_absent_nodes(&loaded);
    }
    let mut problems = Vec::new();
    let mut summary = CheckSummary::default();
    let needs_all = args.show_all_ips || !args.filter.is_empty();
    let suspects = (!needs_all).then(|| Suspects::find(&loaded, now, &mut summary));
    let mut uncertain = UncertainOwners::new(&args.filter);
    let place = args.filter.by_place();
    let mut totals = summary.verdicts.clone();
    let take = |_: &Row<BlockKind>, _: u32, checked: CheckedAllocation| {
        if place.selects(&loaded, &checked) {
            *totals.entry(checked.verdict.as_str()).or_default() += 1;
        }
        uncertain.count(&loaded, &checked);
        if args.filter.selects(&loaded, &checked) {
            summary.count(&checked);
            if is_shown(&checked) || args.show_all_ips {
                problems.push(CheckItem::from_allocation(checked));
            }
        }
    };
    match &suspects {
        Some(suspects) => each_suspect(&loaded, suspects, &limits, now, take)?,
        None => each_allocation(&loaded, &limits, now, take)?,
    }
    problems.sort_by_key(|p| p.allocation.as_ref().map(|a| a.ip));
    let is_selected = |finding: &&AnyFinding| args.filter.selects_finding(&loaded, finding);
    let selected: Vec<AnyFinding> = findings.iter().filter(is_selected).cloned().collect();
    summary.count_findings(&selected);
    let not_judged = uncertain.not_judged(&loaded);
    summary.not_judged.clone_from(&not_judged.0);

    let has_leaks = summary.verdicts.contains_key(VerdictKind::Leaked.as_str());
    if (has_leaks || !selected.is_empty()) && args.common.output.output != OutputFormat::Name {
        loaded.prepare_advice()?;
    }
    loaded.use_collection_time(args.common.judging.now);
    let mut known = Known::of(&loaded, now);
    if !selected.is_empty() {
        known = known.with_requests(loaded.pod_events().unwrap_or_default())?;
    }
    let facts = Facts {
        findings: Some(&findings),
        ..known.facts()
    };
    let adviser = Adviser {
        facts,
        filter: &args.filter,
        target: &args.target(),
    };
    let address_remedies = adviser.advise_addresses(&mut problems);
    let finding_remedies = adviser.advise_findings(&selected, &mut problems);
    let is_locked = matches!(facts.lock, Lock::Locked { .. });
    let of_calico = loaded
        .waiting_pods()
        .filter(|pod| facts.scope.of_node(pod.node).is_none());
    let observed_at = loaded.collected_at.unwrap_or(now);
    let waiting_pods = of_calico.filter(|pod| pod.hangs(observed_at)).count();
    Ok(Checked {
        loaded,
        findings: selected,
        now,
        problems,
        summary,
        not_judged,
        totals,
        address_remedies,
        finding_remedies,
        is_locked,
        waiting_pods,
    })
}
