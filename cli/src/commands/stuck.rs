//! The command `stuck`: lists pods that wait for an address, each with the reason.
//!
//! The reason is found by assigning an address to the pod in a copy of the IPAM objects, by the
//! same rules as in a cluster. Nothing is written to the cluster.

mod cause;
mod trial;

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use clap::Args;
use ipam::model::NodeKind;
use ipam::pools::{Family, PoolRequest, Use, qualify};
use ipam_accounting::facts::{Lookup, UnixSeconds};
use ipam_accounting::inventory::{BlockOwner, Trust};
use ipam_accounting::{Evidence as _, Time};
use ipam_inspect::Kinds;
use ipam_inspect::sandboxes::sandbox_failures;
use ipam_objects::requests::PodRequest;
use ipam_objects::text::quoted;
use schemars::JsonSchema;
use serde::Serialize;

use self::cause::{Cause, describe};
use self::trial::{Trial, Waiting};
pub(crate) use self::trial::{locked_by, named_pools};
use crate::Error;
use crate::args::{GracePeriodArgs, InputArgs, NamespaceArgs};
use crate::output::{CommandResult, Item, OutputArgs, Screen};
use crate::snapshot::{About, Leaks, Loaded, NotJudged, OF_ASSIGNMENTS, Order, Read, Source};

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
    #[serde(skip)]
    created: Option<UnixSeconds>,
    /// Whether failed attempts to start the pod have left addresses behind.
    #[serde(skip)]
    pub(crate) leaks: bool,
}

impl Item for StuckPod {
    const KIND: &'static str = "StuckPod";

    fn name(&self) -> String {
        format!("pod/{}/{}", self.namespace, self.pod)
    }
}

/// Time for which a pod may be without an address before it counts as stuck, unless an event
/// reports a failure earlier.
const STUCK_AFTER: TimeDelta = TimeDelta::minutes(1);

impl StuckPod {
    /// Returns the namespace and name of the pod.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.pod)
    }

    fn is_old(&self, now: Time) -> bool {
        let age = self.created.zip(UnixSeconds::of(now));
        age.is_none_or(|(created, now)| i64::from(now.since(created)) >= STUCK_AFTER.num_seconds())
    }
}

/// Returns the cause for a pod whose sandbox fails again and again. `next` is the cause that the
/// next attempt would meet.
fn failing_sandbox(pod: &Waiting<'_>, attempts: usize, next: Cause) -> Cause {
    let target = quoted(&format!("pod/{}/{}", pod.namespace, pod.name));
    let further = if next.is_shortage {
        format!("; the next attempt gets no address: {}", next.reason)
    } else {
        String::new()
    };
    Cause {
        reason: format!(
            "its sandbox fails repeatedly, and {attempts} attempts still hold their addresses{further}"
        ),
        remedy: format!(
            "find the cause in the events of the pod with `{}`; `ipamctl explain {target}` shows \
             which addresses can be released",
            describe(pod)
        ),
        ..next
    }
}

/// Finds the pods that wait for an address, sorted by name, each with the reason as of `now`.
/// `select` is called with the name of a pod, as `namespace/name`, its node, and its request if that
/// is valid. Each reason is found when the iterator reaches the pod.
///
/// # Errors
/// The blocks cannot be read.
pub fn waiting<'a>(
    loaded: &'a Loaded,
    now: Time,
    select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
) -> Result<impl Iterator<Item = StuckPod> + 'a, Error> {
    let cache = &loaded.cache;
    let requests = &loaded.dump.requests;
    let pods = requests.waiting().filter_map(|(namespace, name)| {
        let id = cache.pod_id(namespace, name)?;
        let Lookup::Seen(facts) = cache.pod(id) else {
            return None;
        };
        let node = facts.node?;
        let request = requests.of(namespace, name);
        let is_selected = select(
            cache.pod_text(id),
            cache.node_text(node),
            request.as_ref().ok(),
        );
        is_selected.then_some(Waiting {
            id,
            namespace,
            name,
            node,
            facts,
            request,
        })
    });
    let pods: Vec<Waiting<'a>> = pods.collect();
    let mut trial = if pods.is_empty() {
        None
    } else {
        Some(Trial::new(loaded, now)?)
    };
    Ok(pods.into_iter().filter_map(move |pod| {
        let attempts = cache.start_attempts(pod.id);
        let mut cause = trial.as_mut()?.cause(&pod, attempts);
        if attempts > 1 {
            cause = failing_sandbox(&pod, attempts, cause);
        }
        Some(StuckPod {
            namespace: pod.namespace.into(),
            pod: pod.name.into(),
            node: cache.node_text(pod.node).into(),
            shortage: cause.is_shortage,
            reason: cause.reason,
            remedy: cause.remedy,
            event: None,
            created: pod.facts.created,
            leaks: attempts > 1,
        })
    }))
}

/// Maximum number of pods that are named for an address.
const MAX_NAMED_PODS: usize = 10;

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
    let could_receive = |pod: &str, node: &str, request: Option<&PodRequest>| {
        let at = usize::from(ip.is_ipv6());
        let requested = match request {
            Some(PodRequest::Fixed(addresses)) => return addresses.contains(&ip),
            Some(PodRequest::Any { pools, families }) if families.is_none_or(|f| f[at]) => {
                &pools[at]
            }
            _ => return false,
        };
        let Ok(named) = named_pools(&pools, requested) else {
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
        let is_in_its_pools = qualify(&pools, &request)
            .is_ok_and(|found| found.pools.iter().any(|pool| pool.cidr.contains(&ip)));
        let mut blocks = loaded.cache.blocks_with(ip);
        is_in_its_pools && blocks.all(|(_, block)| may_use(block.owner))
    };
    let pods = waiting(loaded, now, could_receive)?.filter(|pod| pod.shortage);
    Ok(pods
        .take(MAX_NAMED_PODS)
        .map(|pod| pod.full_name())
        .collect())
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

fn text(pods: &[StuckPod], unseen: &NotJudged, screen: &Screen) -> String {
    if pods.is_empty() {
        return match unseen.sentence() {
            None => "No pod waits for an address.\n".into(),
            Some(_) => "No pod that was read waits for an address.\n".into(),
        };
    }
    let mut parts = Vec::new();
    for pod in pods {
        let StuckPod {
            namespace,
            pod: name,
            node,
            reason,
            remedy,
            event,
            ..
        } = pod;
        let mut part = screen.fold(&format!("{namespace}/{name} on node {node}"), 0);
        part += &screen.fold(&format!("Reason: {reason}"), 2);
        part += &screen.fold(&format!("Remedy: {remedy}"), 2);
        if let Some(event) = event {
            part += &screen.fold(&format!("Event: {event}"), 2);
        }
        parts.push(part);
    }
    parts.join("\n")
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
    let failures = match &loaded.cluster {
        Some(cluster) => cluster.wait(sandbox_failures(&cluster.store))?,
        None => Vec::new(),
    };
    let mut events = BTreeMap::new();
    for failure in failures {
        let pod = format!("{}/{}", failure.namespace, failure.pod);
        events.insert(pod, failure.message);
    }
    loaded.note_unknown(&args.scope);
    loaded.note_scope();
    let pods: Vec<StuckPod> = waiting(&loaded, now, |_, _, _| true)?
        .map(|pod| StuckPod {
            event: events.remove(&pod.full_name()),
            ..pod
        })
        .filter(|pod| pod.event.is_some() || pod.is_old(now))
        .filter(|pod| args.scope.selects(Some(&pod.namespace)))
        .collect();
    let unseen = unseen_pods(&loaded, &args.scope);
    let result = CommandResult {
        text: args
            .output
            .render(&pods, |screen| text(&pods, &unseen, screen))?,
        problems: pods.iter().any(|pod| pod.shortage || pod.leaks),
    };
    Ok(unseen.append_to(result, &args.output))
}
