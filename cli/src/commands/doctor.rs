//! The command `doctor`: says whether IPAM is healthy, and what to do next.

mod contexts;
mod gaps;
mod report;
mod text;

use chrono::{DateTime, Utc};
use clap::{ArgAction, Args};
use ipam::Clock as _;
use ipam_diagnosis::{ClusterVerdict, Diagnosis, Facts, Target, diagnose_with};
use ipam_dump::CompleteKind;
use ipam_inspect::pod_events::PodEvents;
use ipam_inspect::{EVERY_SERVICE, Kinds};
use ipam_objects::text::time;

use self::contexts::Contexts;
use self::gaps::gaps;
pub(crate) use self::report::DiagnosedCluster;
use crate::args::InputArgs;
use crate::assigner::AssignerArgs;
use crate::known::Known;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, OutputArgs, note};
use crate::progress::Progress;
use crate::snapshot::{About, Leaks, Loaded, Order, Read, Source};
use crate::{Error, operator_state};

/// Arguments of `doctor`.
#[derive(Debug, Args)]
#[command(mut_arg("context", |arg| arg.action(ArgAction::Append).help(
    "Kubeconfig context to use. Repeat the option to compare clusters. Default: the current \
     context")))]
pub struct DoctorArgs {
    /// All values of `--context`.
    #[command(flatten)]
    pub contexts: Contexts,

    /// Check and compare all clusters in the kubeconfig.
    #[arg(long, conflicts_with_all = ["context", "from", "assigned_by"])]
    pub all_contexts: bool,

    /// Assume that the dump contains every object of this kind, so that a missing object counts as
    /// deleted. Kinds: Pod, Node, VirtualMachine, VirtualMachineInstance.
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub complete: Vec<CompleteKind>,

    /// Time to use as the current time, in RFC 3339 format. Default: now, but waiting pods in a
    /// dump from `collect` are diagnosed as of the time of that dump.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub now: Option<DateTime<Utc>>,

    /// Who assigns the addresses.
    #[command(flatten)]
    pub assigner: AssignerArgs,

    /// Further opt-outs.
    #[command(flatten)]
    pub opt_outs: OptOutArgs,

    /// Source of the objects.
    #[command(flatten)]
    pub source: InputArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

impl DoctorArgs {
    /// Returns the options that a suggested command needs to judge `source` in the same way.
    fn target(&self, source: &InputArgs) -> Target {
        self.assigner.pass_on(self.opt_outs.target(source))
    }
}

/// Runs the command.
///
/// # Errors
/// The only cluster or the files cannot be read.
pub(crate) fn run(args: &DoctorArgs) -> Result<CommandResult, Error> {
    if args.all_contexts || args.contexts.are_several() {
        return contexts::run(args);
    }
    let (name, diagnosis) = examine(args, &args.source)?;
    let target = args.target(&args.source);
    let item = DiagnosedCluster::new(name, &diagnosis, &target);
    Ok(CommandResult {
        text: args
            .output
            .render(&[item], |screen| text::screen(&diagnosis, &target, screen))?,
        problems: diagnosis.verdict != ClusterVerdict::Healthy,
    })
}

/// Reads a cluster as `check` does, and diagnoses it. Also returns the name of its context.
fn examine(args: &DoctorArgs, source: &InputArgs) -> Result<(String, Diagnosis), Error> {
    // The leaks are confirmed below, in one second read with the findings.
    let read = Read {
        kinds: Kinds::ALL.with(EVERY_SERVICE),
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Unconfirmed,
    };
    let mut loaded = Loaded::read(Source::input(source, &args.complete), read)?;
    loaded.state_assigner(args.assigner.assigned_by);
    args.opt_outs.apply(&mut loaded)?.warn();
    // Also where the objects leave no doubt: a wrong statement switches the operator's checks off.
    loaded.state_assigner(loaded.stated_by_operator());
    let now = args.now.unwrap_or_else(|| loaded.clock().now());
    let findings = loaded.audit_and_confirm(now, false)?;
    loaded.prepare_advice()?;
    // Many users may not list Events.
    let events = loaded.pod_events_with_teardowns().unwrap_or_else(|error| {
        note(format_args!(
            "note: pod sandbox failures may go unnoticed, because Events cannot be read: {error}"
        ));
        None
    });
    loaded.use_collection_time(args.now);
    if PodEvents::are_needed(&loaded.dump.requests) {
        loaded.note_collection(events.as_ref());
    }
    let _progress = Progress::new("simulating fixes");
    let known = Known::of(&loaded, now).with_requests(events)?;
    let mut facts = known.facts();
    let mut forecast = facts.forecast();
    let operator = operator_state::with_overdue(&loaded, facts.operator, &forecast);
    if operator != *facts.operator {
        facts.operator = &operator;
        forecast = facts.forecast();
    }
    let facts = Facts {
        findings: Some(&findings),
        gaps: &gaps(&loaded, &operator, &forecast),
        ..facts
    };
    let connection = loaded.cluster.as_ref().map(|c| c.store.connection());
    let name = connection.map(|connection| connection.endpoint().context.clone());
    Ok((name.unwrap_or_default(), diagnose_with(&facts, &forecast)))
}
