//! The command `explain`: shows the state of an address, pod, VM, node or handle, the evidence for
//! it, and what would change it.

mod address;
mod objects;
mod obstacles;
mod reading;
mod target;

use clap::Args;
use ipam_inspect::Kinds;
use ipam_objects::text::namespace_name;

pub use self::address::{ExplainedAddress, RelatedAddress};
pub use self::target::ExplainTarget;
pub(crate) use self::target::TargetName;
use crate::Error;
use crate::args::{GracePeriodArgs, InputArgs};
use crate::commands::stuck::{StuckPod, waiting, waiting_for};
use crate::compat;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, OutputArgs, OutputFormat};
use crate::snapshot::{About, FullArgs, Leaks, Loaded, Need, Order, Question, Read, Source};

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// What to explain: an IP address, a pod (`namespace/name`), a virtual machine
    /// (`vm:namespace/name`), or the name of a node or handle. A prefix such as `pods/`, `node/`
    /// or `handle/` selects the kind if a name is ambiguous.
    #[arg(value_name = "ADDRESS|POD|NODE|HANDLE")]
    pub target: String,

    /// Namespace of the pod, if the target is the name of a pod without its namespace.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Search all namespaces for the pod. This is the default.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub all_namespaces: bool,

    /// How much of a cluster is read.
    #[command(flatten)]
    pub full: FullArgs,

    /// Options for verdicts and grace periods.
    #[command(flatten)]
    pub judging: GracePeriodArgs,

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

/// Runs the command.
///
/// # Errors
/// There is no such object, or the objects cannot be loaded.
pub fn run(args: &ExplainArgs) -> Result<CommandResult, Error> {
    let name = TargetName::parse(&args.target, args.namespace.as_deref());
    name.reject_malformed_address()?;
    let mut loaded = load(args, &name)?;
    args.opt_outs.apply(&mut loaded)?.warn();
    let limits = args.judging.limits();
    let target = name.find(&loaded)?;
    let mut items: Vec<ExplainedAddress> = target
        .addresses(&loaded)
        .into_iter()
        .map(|ip| ExplainedAddress::new(&loaded, ip, &limits, args.judging.now()))
        .collect();
    let cache = &loaded.cache;
    let now = args.judging.now();
    let named = args.source.target();
    let pods: Vec<StuckPod> = match &target {
        ExplainTarget::Pod(pod) => {
            waiting(&loaded, now, &named, |name, _| name == cache.pod_text(*pod))?
        }
        ExplainTarget::Node(node) => waiting(&loaded, now, &named, |_, name| {
            name == cache.node_text(*node)
        })?,
        _ => Vec::new(),
    };
    if let (ExplainTarget::Address(ip), Some(item)) = (&target, items.first_mut())
        && !loaded.is_narrow()
    {
        item.waiting_pods = waiting_for(&loaded, *ip, now)?;
    }
    if let ExplainTarget::Address(ip) = target
        && args.output.output == OutputFormat::Json
    {
        let json = compat::explanation(&items, &loaded, ip, &limits, args.judging.now())?;
        return Ok(CommandResult::done(json));
    }
    let text = args.output.render(&items, |screen| {
        objects::text(&loaded, &target, &items, &pods, screen)
    })?;
    Ok(CommandResult::done(text))
}

/// Loads as many objects as the explanation of a target needs.
fn load(args: &ExplainArgs, name: &TargetName<'_>) -> Result<Loaded, Error> {
    // A script does not read the note on what is left out, and takes a short list for a whole one.
    let is_text = matches!(args.output.output, OutputFormat::Table | OutputFormat::Wide);
    let full = args.full.full || !is_text;
    let need = |loaded: &Loaded| match name.find(loaded) {
        Ok(target) => reading::need(loaded, &target),
        Err(_) => Need::Everything,
    };
    let question = reading::subject(name).map(|subject| Question {
        subject,
        need: &need,
        full: Some(FullArgs { full }),
        judging: &args.judging,
    });
    let read = Read {
        kinds: Kinds::VERDICTS,
        about: question.as_ref().map_or(About::Everything, About::One),
        order: Order::Any,
        leaks: Leaks::Confirmed,
    };
    let mut loaded = Loaded::read(Source::input(&args.source, &args.judging.complete), read)?;
    loaded.cache.set_time(Some(args.judging.now()));
    Ok(loaded)
}
