//! Pods that get no sandbox, although no Event reports an error.
//!
//! The absence of `FailedCreatePodSandBox` does not show that the network works. If the plugin also
//! fails to remove a sandbox, the kubelet makes no new attempt and repeats only `SandboxChanged`.
//! Events also expire, by default after an hour.
//!
//! A pod is reported in two cases:
//!
//! * `SandboxChanged` has occurred at least three times over at least three minutes, most recently
//!   within the last 15 minutes. The exceptions are a later Event about an image or a volume, and a
//!   new address that the pod has had for five minutes.
//! * The pod has had no sandbox for 15 minutes. The exceptions are a node that is not ready, an Event
//!   that shows another cause, and an address that the plugin assigned during the wait.

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_inspect::pod_events::{Series, StartHistory};
use ipam_objects::requests::{SandboxWait, sandbox_wait};

use crate::pending::Pod;
use crate::{Facts, Requests};

/// Time without a sandbox after which a pod needs an explanation. An Event that has not recurred for
/// as long has stopped: the kubelet writes a repeating Event about every five minutes.
pub(super) const MAX_WAIT: TimeDelta = TimeDelta::minutes(15);

/// Number of occurrences from which `SandboxChanged` counts as repeating.
const MIN_REPEATS: u64 = 3;

/// Time for which `SandboxChanged` may repeat after a reboot, while calico-node starts.
const REBOOT: TimeDelta = TimeDelta::minutes(3);

/// Time by which the Event of a controller may precede the kubelet's first status of a pod.
const EVENT_LEAD: TimeDelta = TimeDelta::minutes(1);

/// The evidence that a pod gets no sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stall {
    /// `SandboxChanged` keeps repeating.
    SandboxKeepsChanging,
    /// The pod has had no sandbox for [`MAX_WAIT`], and nothing shows why.
    Unexplained,
}

impl Stall {
    /// Returns the evidence about a pod. There is none if Events were not read, or if Calico's IPAM
    /// does not serve the pod.
    pub(super) fn find(facts: &Facts<'_>, requests: Requests<'_>, pod: &Pod<'_>) -> Option<Self> {
        let events = requests.events?;
        if facts.scope.of_node(pod.node).is_some() {
            return None;
        }
        let no_events = StartHistory::default();
        let history = events.get(pod.namespace, pod.name).unwrap_or(&no_events);
        let wait = sandbox_wait(&requests.dump.requests, pod.namespace, pod.name)?;
        if keeps_changing(facts, pod, history) {
            Some(Self::SandboxKeepsChanging)
        } else if is_unexplained(facts, pod, history, wait) {
            Some(Self::Unexplained)
        } else {
            None
        }
    }
}

fn keeps_changing(facts: &Facts<'_>, pod: &Pod<'_>, history: &StartHistory) -> bool {
    let Some(Series {
        count,
        first,
        last: Some(last),
    }) = history.sandbox_changed
    else {
        return false;
    };
    let is_repeating = count >= MIN_REPEATS && first.is_none_or(|first| last - first >= REBOOT);
    let has_moved_on = history.other_step.is_some_and(|s| s.last > Some(last));
    is_repeating
        && facts.now - last < MAX_WAIT
        && !has_moved_on
        && !pod.has_outlasted(Some(last), facts)
}

fn is_unexplained(
    facts: &Facts<'_>,
    pod: &Pod<'_>,
    history: &StartHistory,
    wait: SandboxWait,
) -> bool {
    let Some(since) = wait.since.and_then(|since| since.time()) else {
        return false;
    };
    let node = facts.cache.node_facts(pod.node);
    let is_node_unready = node.is_some_and(|node| node.host.is_not_ready);
    let is_current = |step: Series| step.last.is_none_or(|last| since - last <= EVENT_LEAD);
    facts.now - since >= MAX_WAIT
        && !wait.is_sandbox_ready
        && !has_new_address(facts, pod, since)
        && !is_node_unready
        && !history.other_step.is_some_and(is_current)
}

/// Returns whether the plugin has set up a sandbox during the wait. The kubelet reports that only
/// after it has pulled the images. After a reboot, the address is that of the old sandbox.
fn has_new_address(facts: &Facts<'_>, pod: &Pod<'_>, since: Time) -> bool {
    let ips = pod.facts.ips.iter();
    ips.filter_map(|ip| pod.allocation(facts.cache, *ip))
        .any(|slot| pod.is_first_start() || slot.recorded().is_some_and(|at| at >= since))
}
