//! The command `stuck`: lists the pods that wait for an address, grouped by their cause.

use std::collections::BTreeMap;

use clap::Args;
use ipam_accounting::facts::STARTING_SECONDS;
use ipam_accounting::inventory::Trust;
use ipam_accounting::plural::quantity;
use ipam_diagnosis::{Target, Waiting, WaitingPod};
use ipam_inspect::{EVERY_SERVICE, Kinds};

use crate::Error;
use crate::args::{CommonArgs, NamespaceArgs};
use crate::output::{CommandResult, Screen};
use crate::snapshot::{About, Leaks, Loaded, NotJudged, OF_ASSIGNMENTS, Order, Read};
use crate::steps::steps_text;
pub(crate) use crate::waiting::StuckPod;
use crate::waiting::find;

/// Maximum number of pods that are named for a cause.
const MAX_NAMED_PODS: usize = 8;

/// Arguments of `stuck`.
#[derive(Debug, Args)]
pub struct StuckArgs {
    /// Which pods to show.
    #[command(flatten)]
    pub scope: NamespaceArgs,

    /// What is read, how it is judged, and how the result is printed.
    #[command(flatten)]
    pub common: CommonArgs,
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
            (0, 0, None) => "No pods are waiting for an IP address.".into(),
            (0, 0, Some(_)) => {
                "None of the pods that were read are waiting for an IP address.".into()
            }
            (0, ..) => format!("No pod has been waiting for {STARTING_SECONDS} seconds or longer."),
            (pods, ..) => format!(
                "{} for an IP address.",
                quantity(pods, "pod is waiting", "pods are waiting")
            ),
        };
        parts.push(screen.fold(&(total + &self.about_young_pods()), 0));
        parts.join("\n")
    }

    fn about_young_pods(&self) -> String {
        if self.young.is_empty() {
            return String::new();
        }
        let pods = quantity(self.young.len(), "newer pod has", "newer pods have");
        let mut refused = self.young.iter().filter(|pod| pod.is_shortage);
        let Some(first) = refused.next() else {
            return format!(" {pods} no address yet and may still be starting.");
        };
        // Not `doctor`, which refers to this command while pods wait.
        let name = format!("pod/{}/{}", first.namespace, first.name);
        format!(
            " {pods} no address yet. IPAM cannot assign an address to {}. For details, \
             run `{}`.",
            quantity(1 + refused.count(), "newer pod", "newer pods"),
            ipam_diagnosis::Command::ipamctl("explain --full")
                .value(name)
                .line(&self.target)
        )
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
            out += &screen.fold(&format!("and {others} more (add -o wide to list them)"), 0);
        }
        let is_shared = pods.iter().all(|pod| pod.reason == first.reason);
        let reason = if is_shared {
            &first.reason
        } else {
            &group.summary
        };
        out += &screen.fold(&format!("Reason: {reason}"), 2);
        if let Some(event) = WaitingPod::sample_event(pods) {
            out += &screen.fold(&event, 2);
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
pub(crate) fn run(args: &StuckArgs) -> Result<CommandResult, Error> {
    let requesters = Kinds::PODS.with(Kinds::NODES).with(Kinds::NAMESPACES);
    // No step may let a pod get the address of a Service.
    let kinds = OF_ASSIGNMENTS.with(requesters).with(EVERY_SERVICE);
    let read = Read {
        kinds,
        about: About::Everything,
        order: Order::Any,
        leaks: Leaks::Unconfirmed,
    };
    let mut loaded = Loaded::read(args.common.input(), read)?;
    let now = args.common.now();
    loaded.cache.set_time(Some(now));
    let events = loaded.pod_events()?;
    loaded.use_collection_time(args.common.judging.now);
    if loaded.has_waiting_pods() {
        loaded.note_collection(events.as_ref());
        loaded.prepare_advice()?;
    }
    loaded.note_unknown(&args.scope);
    loaded.note_scope();
    let waiting = find(&loaded, now, events, |_, _, _| true)?;
    let selected = waiting.pods.iter();
    let selected = selected.filter(|pod| args.scope.selects(Some(&pod.namespace)));
    let (stuck, young) = selected.partition(|pod| pod.is_stuck);
    let listing = Listing {
        waiting: &waiting,
        stuck,
        young,
        target: args.common.source.target(),
    };
    let pods = listing.stuck.iter();
    let pods = Vec::from_iter(pods.map(|pod| StuckPod::new(&waiting, pod, &listing.target)));
    let unseen = unseen_pods(&loaded, &args.scope);
    let result = CommandResult {
        text: args
            .common
            .output
            .render(&pods, |screen| listing.text(&unseen, screen))?,
        problems: pods.iter().any(|pod| pod.shortage || pod.leaks),
    };
    Ok(unseen.append_to(result, &args.common.output))
}
