//! The pods that wait for an address, as `stuck` and `explain` show them.

use std::net::IpAddr;

use ipam::model::NodeKind;
use ipam::pools::{Family, PoolRequest, Use, enabled, qualify_borrowed};
use ipam_accounting::Time;
use ipam_accounting::inventory::BlockOwner;
use ipam_diagnosis::{Step, Target, Waiting, WaitingPod};
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_inspect::pod_events::PodEvents;
use ipam_objects::requests::PodRequest;
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::datastore_lock::locked_by;
use crate::known::Known;
use crate::output::Item;
use crate::snapshot::Loaded;

/// Maximum number of pods that are named for an address.
const MAX_NAMED_PODS: usize = 10;
/// The `reason` of a pod for which IPAM has room. Scripts compare it, so only the text says more.
const HAS_ROOM: &str = "IPAM has free addresses for the pod, so it waits for something else";

/// A pod that waits for an address.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct StuckPod {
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
    pub(crate) fn new(waiting: &Waiting, pod: &WaitingPod, target: &Target) -> Self {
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
    pub(crate) fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.pod)
    }
}

/// Tries the waiting pods that `select` accepts.
pub(crate) fn find(
    loaded: &Loaded,
    now: Time,
    events: Option<PodEvents>,
    select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
) -> Result<Waiting, Error> {
    if !Waiting::has_pods(&loaded.cache, &loaded.dump, &select) {
        return Ok(Waiting::default());
    }
    let known = Known::of(loaded, now).with_requests(events)?;
    Ok(Waiting::find(&known.facts(), select))
}

/// Finds the pods that wait for an address, sorted by name, each with the reason as of `now`.
/// `select` is called with the name of a pod, as `namespace/name`, and its node.
///
/// # Errors
/// The blocks cannot be read.
pub(crate) fn waiting(
    loaded: &Loaded,
    now: Time,
    target: &Target,
    select: impl Fn(&str, &str) -> bool,
) -> Result<Vec<StuckPod>, Error> {
    let select = |pod: &str, node: &str, _: Option<&PodRequest>| select(pod, node);
    // A narrow read makes no list of the whole cluster, and many users may not list Events.
    let needs_events =
        !loaded.is_narrow() && Waiting::has_pods(&loaded.cache, &loaded.dump, select);
    let events = if needs_events {
        let events = loaded.pod_events().unwrap_or_default();
        loaded.note_collection(events.as_ref());
        events
    } else {
        None
    };
    let waiting = find(loaded, now, events, select)?;
    let describe = |pod: &WaitingPod| {
        let mut stuck = StuckPod::new(&waiting, pod, target);
        if pod.is_shortage {
            stuck.remedy = Step::joined(&loaded.safe_steps(waiting.steps(pod)), target);
        }
        stuck
    };
    Ok(waiting.pods.iter().map(describe).collect())
}

/// Returns pods for which IPAM has no address, and that could receive this one if it were free.
///
/// # Errors
/// The blocks cannot be read.
pub(crate) fn waiting_for(loaded: &Loaded, ip: IpAddr, now: Time) -> Result<Vec<String>, Error> {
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
    let pods = find(loaded, now, None, could_receive)?.pods;
    let pods = pods.iter().filter(|pod| pod.is_shortage);
    let names = pods.map(|pod| format!("{}/{}", pod.namespace, pod.name));
    Ok(names.take(MAX_NAMED_PODS).collect())
}
