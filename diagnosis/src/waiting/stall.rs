//! Pods whose sandbox the kubelet retries without progress.
//!
//! A plugin that hangs causes only timeouts. If the plugin fails to remove a sandbox, the kubelet
//! makes no new attempt and repeats only `SandboxChanged`.

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_inspect::pod_events::Series;
use ipam_objects::pod_events::SandboxEvent;

use crate::Facts;
use crate::message::{is_bare_timeout, lacks_calico_node, refers_to_plugin};
use crate::pending::Pod;

/// Time after which an Event has stopped. The kubelet writes a repeating one every five minutes.
const MAX_SILENCE: TimeDelta = TimeDelta::minutes(15);

/// Number of occurrences from which an Event counts as repeating.
const MIN_REPEATS: u64 = 3;

/// Time for which an Event may repeat harmlessly, such as while calico-node starts after a reboot.
pub(crate) const MIN_DURATION: TimeDelta = TimeDelta::minutes(3);

/// Returns whether an Event that last occurred at this time may still repeat.
pub(crate) fn is_recent(facts: &Facts<'_>, last: Option<Time>) -> bool {
    last.is_some_and(|at| facts.observed_at() - at < MAX_SILENCE)
}

/// Returns the Events which show that a network step of a pod keeps failing.
pub(crate) fn stalls<'a>(facts: &Facts<'a>, pod: &Pod<'_>) -> Vec<&'a Series> {
    let events = facts.requests.and_then(|requests| requests.events);
    let history = events.and_then(|events| events.get(pod.namespace, pod.name));
    let all = history.map_or(&[][..], |history| &history.series);
    let mut recent: Vec<_> = all.iter().filter(|s| is_recent(facts, s.last)).collect();
    let mut failures = recent.clone();
    failures.retain(|series| series.kind == SandboxEvent::SandboxFailed);
    recent.retain(|series| match series.kind {
        SandboxEvent::SandboxFailed => is_bare_timeout(&series.message),
        SandboxEvent::KillFailed => is_of_network(&series.message),
        // Only Calico's IPAM shows whether each new sandbox gets an address.
        SandboxEvent::SandboxChanged => {
            facts.scope.of_node(pod.node).is_none()
                && !failures.iter().any(|failure| excuses(pod, failure, series))
        }
    });
    recent.retain(|series| repeats_without_progress(facts, pod, series));
    recent
}

fn is_of_network(error: &str) -> bool {
    refers_to_plugin(error) || is_bare_timeout(error)
}

/// Returns whether a failure explains the retries of a pod without a fault of the network.
fn excuses(pod: &Pod<'_>, failure: &Series, retries: &Series) -> bool {
    let is_expected = pod.is_node_joining && lacks_calico_node(&failure.message);
    let is_concurrent = failure.last >= retries.first;
    is_expected || (is_concurrent && !is_of_network(&failure.message))
}

fn repeats_without_progress(facts: &Facts<'_>, pod: &Pod<'_>, series: &Series) -> bool {
    let progress = pod.facts.created.max(pod.last_allocated(facts.cache));
    let since = series.first.max(progress.and_then(|at| at.time()));
    let span = since.zip(series.last);
    series.count >= MIN_REPEATS && span.is_none_or(|(since, last)| last - since >= MIN_DURATION)
}
