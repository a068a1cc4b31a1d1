//! What a pod says about its current sandbox, with the status and the annotations kept apart.

use std::net::IpAddr;

use chrono::{DateTime, Utc};
use ipam_accounting::facts::PodFacts;

use super::{CONTAINER_ID, CoreObject, POD_IP, POD_IPS, Status, address, lacks_network, non_empty};
use crate::requests::ADDRESSES;
use crate::workloads::Workload;

/// Type of the condition by which the kubelet says whether the sandbox of a pod runs.
pub(super) const SANDBOX_READY: &str = "PodReadyToStartContainers";

/// What an adoption needs to know of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodNetwork {
    /// The facts that a cache keeps.
    pub facts: PodFacts<String>,
    /// `metadata.uid`.
    pub uid: Option<String>,
    /// `metadata.creationTimestamp`.
    pub created: Option<DateTime<Utc>>,
    /// The controller of the pod.
    pub workload: Option<Workload>,
    /// The addresses in the status, which the kubelet writes again after a restore.
    pub status: Vec<IpAddr>,
    /// The addresses in Calico's annotations, which are written once for each sandbox.
    pub annotated: Vec<IpAddr>,
    /// The container id in Calico's annotation.
    pub container: Option<String>,
    /// Whether a container runs.
    pub runs: bool,
    /// Whether the kubelet found no running sandbox when it wrote the status.
    pub was_sandbox_down: bool,
    /// When the last container ended, if one has.
    last_end: Option<DateTime<Utc>>,
    /// Whether the annotations say that the plugin has removed the network.
    pub lacks_network: bool,
    /// Whether the pod is being deleted.
    pub is_deleted: bool,
    /// Whether the pod runs a virtual machine.
    pub is_of_vm: bool,
    /// Whether an annotation asks IPAM for certain addresses.
    pub has_fixed_addresses: bool,
    /// The addresses that Multus reports, if Calico's plugin has left no annotation. It writes its own
    /// before Multus does, so no restore of etcd brings back only those of Multus.
    pub of_other_plugins: Vec<IpAddr>,
}

impl PodNetwork {
    /// Reads a pod whose facts are known.
    pub fn new(pod: &CoreObject, facts: PodFacts<String>) -> Self {
        let metadata = pod.metadata.as_ref();
        let created = metadata.and_then(|m| non_empty(&m.creation_timestamp));
        let status = pod.status.as_ref();
        let listed = status.iter().flat_map(|s| &s.pod_ips).flatten();
        let listed = listed.filter_map(|entry| non_empty(&entry.ip));
        let single = status.and_then(|s| non_empty(&s.pod_ip));
        let annotations = [POD_IPS, POD_IP].map(|key| pod.annotation(key));
        let annotated = annotations.into_iter().flatten();
        let of_calico = [POD_IP, POD_IPS, CONTAINER_ID].map(|key| pod.annotation(key));
        let of_other_plugins = if of_calico.iter().all(Option::is_none) {
            pod.multus_addresses()
        } else {
            Vec::new()
        };
        Self {
            facts,
            of_other_plugins,
            uid: metadata.and_then(|m| non_empty(&m.uid)).map(Into::into),
            created: created.and_then(|text| text.parse().ok()),
            workload: pod.workload(),
            status: addresses(listed.chain(single)),
            annotated: addresses(annotated.flat_map(|list| list.split(','))),
            container: pod.annotation(CONTAINER_ID).map(Into::into),
            runs: pod.runs() || status.is_some_and(has_only_a_running_phase),
            was_sandbox_down: status.is_some_and(has_no_ready_sandbox),
            last_end: last_end(pod),
            lacks_network: lacks_network(pod),
            is_deleted: pod.is_deleted(),
            is_of_vm: pod.is_owned_by("VirtualMachineInstance"),
            has_fixed_addresses: pod.annotation(ADDRESSES).is_some_and(|v| !v.is_empty()),
        }
    }

    /// Returns whether the pod may have a sandbox. The annotations alone do not prove its end,
    /// because a restore may have rolled them back.
    pub fn has_sandbox(&self) -> bool {
        let has_ended = self.lacks_network && (self.is_deleted || !self.runs);
        self.facts.vouches() && !has_ended
    }

    /// Returns whether the kubelet reports neither a sandbox nor an address. The annotations then
    /// prove no use: a backup or a copied manifest has those of another pod.
    pub fn awaits_sandbox(&self) -> bool {
        // The kubelet may never update the status of a mirror pod.
        self.was_sandbox_down && !self.facts.reported && !self.runs && !self.facts.mirror
    }

    /// Returns whether the status has an address only from a sandbox that was replaced. The kubelet
    /// writes the status before it creates a sandbox, and again only after it has pulled the images.
    ///
    /// The status could also be the newer one: a restore of etcd rolls back the annotations, and the
    /// containers of a running sandbox may have crashed. So the kubelet must say that it found no
    /// sandbox, which from Kubernetes 1.36 it takes back before it pulls. Or the annotated address
    /// must have been `allocated` to the pod since its last container ended; one that a restore has
    /// brought back is older.
    pub fn has_left(&self, ip: IpAddr, allocated: Option<DateTime<Utc>>) -> bool {
        let has_moved = !self.annotated.is_empty() && !self.annotated.contains(&ip);
        // Both times are those of the node, in whole seconds.
        let is_sandbox_new = (allocated.zip(self.last_end)).is_some_and(|(at, end)| at >= end);
        let is_status_older = self.was_sandbox_down || is_sandbox_new;
        is_status_older && !self.runs && self.status.contains(&ip) && has_moved
    }

    /// Returns the container id of the sandbox that the status describes, if the annotations are of
    /// that sandbox.
    pub fn current_container(&self) -> Option<&str> {
        let agrees = self.status.iter().all(|ip| self.annotated.contains(ip));
        if agrees && !self.status.is_empty() {
            self.container.as_deref()
        } else {
            None
        }
    }
}

/// Returns whether a status is that of a running pod whose containers a dump has left out. The
/// kubelet always lists them.
fn has_only_a_running_phase(status: &Status) -> bool {
    status.container_statuses.is_none() && status.phase.as_deref() == Some("Running")
}

fn last_end(pod: &CoreObject) -> Option<DateTime<Utc>> {
    let ends = pod.containers().flat_map(|container| {
        let current = container.state.iter().flat_map(|s| &s.terminated);
        current.chain(container.last_state.iter().flat_map(|s| &s.terminated))
    });
    let times = ends.filter_map(|end| non_empty(&end.finished_at)?.parse().ok());
    times.max()
}

/// Why the kubelet has to remove the sandbox of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Teardown {
    /// The pod is being deleted, and should be gone by this time.
    Terminating(DateTime<Utc>),
    /// The sandbox has died, but the status still shows its address.
    DeadSandbox,
}

impl Teardown {
    /// Reads a pod; `None` if it has no sandbox to remove, or already waits for a new one.
    pub(crate) fn new(pod: &CoreObject, facts: &PodFacts<String>) -> Option<Self> {
        if let Some(deadline) = non_empty(&pod.metadata.as_ref()?.deletion_timestamp) {
            return deadline.parse().ok().map(Self::Terminating);
        }
        let is_dead = !pod.runs() && pod.status.as_ref().is_some_and(has_no_ready_sandbox);
        (is_dead && !pod.needs_sandbox(facts)).then_some(Self::DeadSandbox)
    }
}

fn has_no_ready_sandbox(status: &Status) -> bool {
    let mut conditions = status.conditions.iter().flatten();
    conditions.any(|c| c.kind == SANDBOX_READY && (c.status == "False" || c.status == false))
}

fn addresses<'a>(entries: impl Iterator<Item = &'a str>) -> Vec<IpAddr> {
    let mut all: Vec<IpAddr> = entries.filter_map(|entry| address(entry.trim())).collect();
    all.sort_unstable();
    all.dedup();
    all
}
