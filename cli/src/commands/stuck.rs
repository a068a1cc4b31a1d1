//! The command `stuck`: lists the pods that wait for an address, grouped by their cause.

use std::collections::BTreeMap;
use std::net::IpAddr;

use clap::Args;
use ipam::model::NodeKind;
use ipam::pools::{Family, PoolRequest, Use, enabled, qualify_borrowed};
use ipam_accounting::Time;
use ipam_accounting::facts::STARTING_SECONDS;
use ipam_accounting::inventory::{BlockOwner, Trust};
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Operator, Step, Target, Waiting, WaitingPod};
use ipam_inspect::Kinds;
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_inspect::sandboxes::SandboxFailure;
use ipam_objects::requests::PodRequest;
use schemars::JsonSchema;
use serde::Serialize;

use crate::args::{GracePeriodArgs, InputArgs, NamespaceArgs};
use crate::commands::doctor::steps_text;
use crate::commands::lock::locked_by;
use crate::known::Known;
use crate::opt_outs::OptOutArgs;
use crate::output::{CommandResult, Item, OutputArgs, Screen};
use crate::snapshot::{About, Leaks, Loaded, NotJudged, OF_ASSIGNMENTS, Order, Read, Source};
use crate::{Error, operator_state};

/// Maximum number of pods that are named for an address, and for a cause.
const MAX_NAMED_PODS: usize = 10;
/// The `reason` of a pod for which IPAM has room. Scripts compare it, so only the text says more.
const HAS_ROOM: &str = "IPAM has free addresses for the pod, so it waits for something else";

/// Arguments of `stuck`.
#[derive(Debug, Args)]
pub struct StuckArgs {
    /// Which pods to show.
    #[command(flatten)]
    pub scope: NamespaceArgs,

    /// Options for verdicts and grace periods.
    #[command(flatten)]
    pub judging: GracePeriodArgs,

    /// Source of the objects.
    #[command(flatten)]
    pub source: InputArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// A pod that waits for an address.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct StuckPod {
    /// Namespace of the pod.
    pub namespace: String,
    /// Name of the pod.
    pub pod: String,
    /// Node of the pod.
    pub node: String,
    /// Whether IPAM has no address for the pod, or refuses its request. Otherwise, the pod waits
    /// for something else.
    pub shortage: bool,
    /// What the assignment of an address reports.
    pub reason: String,
    /// What can be done about the reason.
    pub remedy: String,
    /// Last event of the kubelet about the pod's sandbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Whether failed attempts to start the pod have left addresses behind.
    #[serde(skip)]
    pub(crate) leaks: bool,
    /// The reason for people, with what the node and the Events of the pod say.
    #[serde(skip)]
    pub(crate) explanation: String,
}

impl Item for StuckPod {
    const KIND: &'static str = "StuckPod";

    fn name(&self) -> String {
        format!("pod/{}/{}", self.namespace, self.pod)
    }
}

impl StuckPod {
    fn new(waiting: &Waiting, pod: &WaitingPod, target: &Target) -> Self {
        Self {
            namespace: pod.namespace.clone(),
            pod: pod.name.clone(),
            node: pod.node.clone(),
            shortage: pod.is_shortage,
            reason: if pod.has_room { HAS_ROOM } else { &pod.reason }.into(),
            remedy: Step::joined(waiting.steps(pod), target),
            event: pod.event.clone(),
            leaks: pod.has_left_addresses,
            explanation: pod.reason.clone(),
        }
    }

    /// Returns the namespace and name of the pod.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.pod)
    }
}

/// Tries the waiting pods that `select` accepts. `operator` is called only if there is one.
fn find(
    loaded: &Loaded,
    now: Time,
    events: Option<Vec<SandboxFailure>>,
    operator: impl FnOnce() -> Operator,
    select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
) -> Result<Waiting, Error> {
    if !Waiting::has_pods(&loaded.cache, &loaded.dump, &select) {
        return Ok(Waiting::default());
    }
    let known = Known::of(loaded, now, operator()).with_requests(events)?;
    Ok(Waiting::find(&known.facts(), select))
}

/// Finds the pods that wait for an address, sorted by name, each with the reason as of `now`.
/// `select` is called with the name of a pod, as `namespace/name`, and its node.
///
/// # Errors
/// The blocks cannot be read.
pub fn waiting(
    loaded: &Loaded,
    now: Time,
    target: &Target,
    select: impl Fn(&str, &str) -> bool,
) -> Result<Vec<StuckPod>, Error> {
    let operator = || operator_state::read(loaded, None);
    let events = loaded.sandbox_failures_in_files();
    let waiting = find(loaded, now, events, operator, |pod, node, _| {
        select(pod, node)
    })?;
    let pods = waiting.pods.iter();
    Ok(pods
        .map(|pod| StuckPod::new(&waiting, pod, target))
        .collect())
}

/// Returns pods for which IPAM has no address, and that could receive this one if it were free.
///
/// # Errors
/// The blocks cannot be read.
pub fn waiting_for(loaded: &Loaded, ip: IpAddr, now: Time) -> Result<Vec<String>, Error> {
    if locked_by(loaded).is_some() {
        return Ok(Vec::new());
    }
    let pools = loaded.pools();
    let strict = loaded.config().strict_affinity;
    let family = Family::of_ip(ip);
    let enabled = enabled(&pools, family);
    let could_receive = |pod: &str, node: &str, request: Option<&PodRequest>| {
        let at = usize::from(ip.is_ipv6());
        let requested = match request {
            Some(PodRequest::Fixed(addresses)) => return addresses.contains(&ip),
            Some(PodRequest::Any { pools, families }) if families.is_none_or(|f| f[at]) => {
                &pools[at]
            }
            _ => return false,
        };
        let Ok(named) = cidrs_of_pools(&pools, requested) else {
            return false;
        };
        let (namespace, _) = pod.split_once('/').unwrap_or_default();
        let labels = loaded.dump.store.peek::<NodeKind>(&node.to_owned());
        let labels = labels.map(|(row, _)| row.value.labels).unwrap_or_default();
        let request = PoolRequest {
            family,
            intended_use: Use::Workload.as_str(),
            named: &named,
            host: node,
            node: &labels,
            namespace: loaded.dump.namespaces.get(namespace),
            reserve: None,
        };
        let may_use = |owner| match owner {
            BlockOwner::Host(owner) => !strict || loaded.cache.node_text(owner) == node,
            BlockOwner::Virtual => false,
            BlockOwner::Nobody => true,
        };
        let is_in_its_pools = qualify_borrowed(&pools, &enabled, &request, |_, _| {})
            .is_ok_and(|found| found.iter().any(|pool| pool.cidr.contains(&ip)));
        let mut blocks = loaded.cache.blocks_with(ip);
        is_in_its_pools && blocks.all(|(_, block)| may_use(block.owner))
    };
    // No remedy is shown, so the operator plays no part.
    let operator = || Operator::Unknown(String::new());
    let pods = find(loaded, now, None, operator, could_receive)?.pods;
    let pods = pods.iter().filter(|pod| pod.is_shortage);
    let names = pods.map(|pod| format!("{}/{}", pod.namespace, pod.name));
    Ok(names.take(MAX_NAMED_PODS).collect())
}

/// Returns which pods may wait without being listed. The reason of a listed pod names its own doubts.
fn unseen_pods(loaded: &Loaded, scope: &NamespaceArgs) -> NotJudged {
    let has_namespace = matches!(&loaded.dump.completeness.pods,
        Trust::Namespace(only) if scope.namespace.as_ref() == Some(only));
    if has_namespace && loaded.dump.bad.is_empty() {
        return NotJudged::default();
    }
    loaded.not_judged(&["Pod"])
}

/// The waiting pods of the selected namespaces.
struct Listing<'a> {
    waiting: &'a Waiting,
    stuck: Vec<&'a WaitingPod>,
    /// Those that may just be starting.
    young: Vec<&'a WaitingPod>,
    target: Target,
}

impl Listing<'_> {
    fn text(&self, unseen: &NotJudged, screen: &Screen) -> String {
        let mut by_group = BTreeMap::<usize, Vec<&WaitingPod>>::new();
        for pod in &self.stuck {
            by_group.entry(pod.group).or_default().push(pod);
        }
        let groups = by_group.values().map(|pods| self.group(pods, screen));
        let mut parts = Vec::from_iter(groups);
        let total = match (self.stuck.len(), self.young.len(), unseen.sentence()) {
            (0, 0, None) => "No pod waits for an address.".into(),
            (0, 0, Some(_)) => "No pod that was read waits for an address.".into(),
            (0, ..) => format!("No pod has waited for {STARTING_SECONDS} s yet."),
            (pods, ..) => format!(
                "{} for an address, with {}.",
                quantity(pods, "pod waits", "pods wait"),
                quantity(by_group.len(), "cause", "causes")
            ),
        };
        parts.push(screen.fold(&(total + &self.about_young_pods()), 0));
        parts.join("\n")
    }

    fn about_young_pods(&self) -> String {
        if self.young.is_empty() {
            return String::new();
        }
        let pods = quantity(self.young.len(), "younger pod has", "younger pods have");
        match self.young.iter().filter(|pod| pod.is_shortage).count() {
            0 => format!(" Not listed: {pods} no address, and may just be starting."),
            short => format!(
                " Not listed: {pods} no address, and IPAM refuses {short}: see `{}`.",
                ipam_diagnosis::Command::ipamctl("doctor").line(&self.target)
            ),
        }
    }

    /// Formats the pods that have one cause.
    fn group(&self, pods: &[&WaitingPod], screen: &Screen) -> String {
        let [first, ..] = pods else {
            return String::new();
        };
        let group = &self.waiting.groups[first.group];
        let named = if screen.is_wide() {
            pods.len()
        } else {
            MAX_NAMED_PODS
        };
        let mut out = String::new();
        for pod in pods.iter().take(named) {
            let line = format!("{}/{} on node {}", pod.namespace, pod.name, pod.node);
            out += &screen.fold(&line, 0);
        }
        if let others @ 1.. = pods.len().saturating_sub(named) {
            out += &screen.fold(&format!("and {others} more, which -o wide lists"), 0);
        }
        let is_shared = pods.iter().all(|pod| pod.reason == first.reason);
        let reason = if is_shared {
            &first.reason
        } else {
            &group.summary
        };
        out += &screen.fold(&format!("Reason: {reason}"), 2);
        if let Some(event) = pods.iter().find_map(|pod| pod.event.as_ref()) {
            out += &screen.fold(&format!("Event: {event}"), 2);
        }
        for note in &group.notes {
            out += &screen.fold(&format!("Note: {note}"), 2);
        }
        out + &steps_text(self.waiting.steps(first), &self.target, 2, screen)
    }
}

/// Runs the command.
///
/// # Errors
/// The objects or events cannot be read.
pub fn run(args: &StuckArgs) -> Result<CommandResult, Error> {
    let requesters = Kinds::PODS.with(Kinds::NODES).with(Kinds::NAMESPACES);
    let kinds = OF_ASSIGNMENTS.with(requesters);
    let read = Read {
        kinds,
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Unconfirmed,
    };
    let mut loaded = Loaded::read(Source::input(&args.source, &args.judging.complete), read)?;
    let now = args.judging.now();
    loaded.cache.set_time(Some(now));
    let events = loaded.sandbox_failures()?;
    if loaded.has_waiting_pods() {
        loaded.read_cni_configs();
        // A release frees no address that is opted out. `check` warns of mistakes in opt-outs.
        drop(OptOutArgs::default().apply(&mut loaded)?);
    }
    loaded.note_unknown(&args.scope);
    loaded.note_scope();
    let operator = || operator_state::read(&loaded, None);
    let waiting = find(&loaded, now, events, operator, |_, _, _| true)?;
    let selected = waiting.pods.iter();
    let selected = selected.filter(|pod| args.scope.selects(Some(&pod.namespace)));
    let (stuck, young) = selected.partition(|pod| pod.is_stuck);
    let listing = Listing {
        waiting: &waiting,
        stuck,
        young,
        target: args.source.target(),
    };
    let pods = listing.stuck.iter();
    let pods = Vec::from_iter(pods.map(|pod| StuckPod::new(&waiting, pod, &listing.target)));
    let unseen = unseen_pods(&loaded, &args.scope);
    let result = CommandResult {
        text: args
            .output
            .render(&pods, |screen| listing.text(&unseen, screen))?,
        problems: pods.iter().any(|pod| pod.shortage || pod.leaks),
    };
    Ok(unseen.append_to(result, &args.output))
}
