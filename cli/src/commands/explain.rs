//! The command `explain`: shows the state of an address, pod, VM, node or handle, the evidence for
//! it, and what would change it.

mod address;
mod explainer;
mod objects;
mod obstacles;
mod outlook;
mod reading;

use std::collections::BTreeSet;
use std::net::IpAddr;

use clap::Args;
use ipam_accounting::Time;
use ipam_inspect::{EVERY_SERVICE, Kinds};
use ipam_objects::text::namespace_name;

pub(crate) use self::address::ExplainedAddress;
use self::explainer::Explainer;
use self::outlook::Outlook;
use crate::Error;
use crate::args::CommonArgs;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, OutputFormat};
use crate::snapshot::{About, FullArgs, Leaks, Loaded, Need, Order, Question, Read};
pub(crate) use crate::target::ExplainTarget;
use crate::target::TargetName;
use crate::waiting::{StuckPod, waiting, waiting_for};
use crate::{as_of, compat};

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// An IP address, a pod (`namespace/name`), a virtual machine (`vm:namespace/name`), a node or
    /// a handle. If a name is ambiguous, add a prefix such as `pods/`, `node/` or `handle/`.
    #[arg(value_name = "ADDRESS|POD|NODE|HANDLE")]
    pub target: String,

    /// Namespace of the pod, if you specify only the pod's name.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Search all namespaces for the pod. This is the default.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub all_namespaces: bool,

    /// How much of a cluster is read.
    #[command(flatten)]
    pub full: FullArgs,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs<OptOutArgs>,
}

/// Runs the command.
///
/// # Errors
/// There is no such object, or the objects cannot be loaded.
pub(crate) fn run(args: &ExplainArgs) -> Result<CommandResult, Error> {
    let name = TargetName::parse(&args.target, args.namespace.as_deref());
    name.reject_malformed_address()?;
    let mut loaded = load(args, &name)?;
    args.common.opt_outs.apply(&mut loaded)?.warn();
    // A narrow read finds nothing to advise on, unless a pod waits.
    if !loaded.is_narrow() || loaded.has_waiting_pods() {
        loaded.prepare_advice()?;
    }
    let limits = args.common.judging.limits();
    let target = name.find(&loaded)?;
    let subject = subject_of_history(&loaded, &target);
    as_of::warn_if_newer(
        &loaded,
        &args.common.judging,
        subject,
        &args.common.source.target(),
    );
    let mut items = explain_addresses(args, &loaded, &target)?;
    let cache = &loaded.cache;
    let now = args.common.now();
    let named = args.common.opt_outs.target(&args.common.source);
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
        && args.common.output.output == OutputFormat::Json
    {
        let json = compat::explanation(&items, &loaded, ip, &limits, args.common.now())?;
        return Ok(CommandResult::done(json));
    }
    let text = args.common.output.render(&items, |screen| {
        objects::text(&loaded, &target, &items, &pods, &named, screen)
            + &objects::remedies(&items, &named, screen)
    })?;
    Ok(CommandResult::done(text))
}

/// Explains the addresses of a target, and those that it uses without an allocation.
fn explain_addresses(
    args: &ExplainArgs,
    loaded: &Loaded,
    target: &ExplainTarget,
) -> Result<Vec<ExplainedAddress>, Error> {
    let cache = &loaded.cache;
    let mut ips = target.addresses(loaded);
    let unallocated = loaded.unallocated_among(|case| match target {
        ExplainTarget::Node(node) => loaded.concerns_node(case, cache.node_text(*node)),
        _ => ips.contains(&case.ip),
    })?;
    let unprotected = unallocated.iter().filter(|case| case.is_unprotected());
    ips.extend(unprotected.map(|case| case.ip));
    let operator = loaded.operator.as_ref().filter(|_| has_leak(loaded, &ips));
    let limits = args.common.judging.limits();
    let now = args.common.now();
    let explainer = Explainer {
        loaded,
        limits,
        now,
        outlook: operator.map(|o| Outlook::new(loaded, o, limits, target, now)),
        users: &loaded.users_of(ips.iter().copied())?,
        unallocated: &loaded.steps_by_address(&unallocated, now)?,
        target: &args.common.opt_outs.target(&args.common.source),
    };
    let mut items = explainer.all(&ips);
    for shared in loaded.used_by_others(ips.iter().copied(), now)? {
        // The items are sorted by address.
        if let Ok(at) = items.binary_search_by_key(&shared.ip, |item| item.ip)
            && items[at].steps.is_empty()
        {
            items[at].advise(shared.steps, explainer.target);
        }
    }
    Ok(items)
}

fn has_leak(loaded: &Loaded, ips: &BTreeSet<IpAddr>) -> bool {
    let cache = &loaded.cache;
    let mut allocations = ips.iter().flat_map(|ip| cache.allocations_at(*ip));
    allocations.any(|(_, block, slot)| {
        let member = cache.member(block, slot, Time::UNIX_EPOCH);
        member.verdict.leak().is_some()
    })
}

/// Returns the argument with which `history` answers for a target, if it can.
fn subject_of_history(loaded: &Loaded, target: &ExplainTarget) -> Option<String> {
    match target {
        ExplainTarget::Address(ip) => Some(ip.to_string()),
        ExplainTarget::Pod(pod) => Some(loaded.cache.pod_text(*pod).into()),
        ExplainTarget::Node(node) => Some(format!("node/{}", loaded.cache.node_text(*node))),
        ExplainTarget::Vm(_) | ExplainTarget::Handle(_) => None,
    }
}

/// Loads as many objects as the explanation of a target needs.
fn load(args: &ExplainArgs, name: &TargetName<'_>) -> Result<Loaded, Error> {
    // A script does not read the note on what is left out, and takes a short list for a whole one.
    let is_text = matches!(
        args.common.output.output,
        OutputFormat::Table | OutputFormat::Wide
    );
    let full = args.full.full || !is_text;
    let need = |loaded: &Loaded| match name.find(loaded) {
        Ok(target) => reading::need(loaded, &target),
        Err(_) => Need::Everything,
    };
    let question = reading::subject(name).map(|subject| Question {
        subject,
        need: &need,
        full: Some(FullArgs { full }),
        judging: &args.common.judging,
    });
    let read = Read {
        kinds: Kinds::VERDICTS.with(EVERY_SERVICE),
        about: question.as_ref().map_or(About::Everything, About::One),
        order: Order::Any,
        leaks: Leaks::Confirmed,
    };
    let mut loaded = Loaded::read(args.common.input(), read)?;
    loaded.cache.set_time(Some(args.common.now()));
    loaded.use_collection_time(args.common.judging.now);
    Ok(loaded)
}
