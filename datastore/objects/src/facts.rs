//! Extraction of the facts that are kept of pods, nodes, VMs and VM instances.

mod condition;
mod host;
mod network;
pub mod protobuf;
mod pruned;
mod volumes;

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;

use chrono::{DateTime, TimeDelta, Utc};
use ipam_accounting::facts::{
    Finished, NodeFacts, PodFacts, SandboxFacts, TunnelAddr, UnixSeconds, VmiFacts,
};
use ipam_accounting::reserved::parse_padded_cidr;
use ipnet::IpNet;
use serde::de::value::MapAccessDeserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use self::condition::Condition;
use self::volumes::DataVolumes;
use crate::opt_out::{OptOut, StrayKey};
use crate::requests::{FLOATING, NO_IPAM};
use crate::workloads::{TEMPLATE_HASH, Workload};

pub(crate) use host::is_read_node_label;
pub use network::{PodNetwork, Teardown};
pub use pruned::pruned;

/// The fields of pods, nodes, VMs and VM instances that are used. All other fields are skipped
/// while decoding.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CoreObject {
    /// `apiVersion`.
    #[serde(default)]
    pub api_version: Option<String>,
    /// `kind`.
    #[serde(default)]
    pub kind: Option<String>,
    /// `metadata`.
    #[serde(default, deserialize_with = "fields")]
    pub metadata: Option<Metadata>,
    #[serde(default, deserialize_with = "fields")]
    spec: Option<Spec>,
    #[serde(default, deserialize_with = "fields")]
    status: Option<Status>,
}

/// Decodes the fields of a part. A list is an error: serde would assign its values to the fields in
/// their order, and a pod that cannot be decoded would seem to have no address.
pub(crate) fn fields<'de, T, D>(part: D) -> Result<Option<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    struct Fields<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Fields<T> {
        type Value = Option<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
            T::deserialize(MapAccessDeserializer::new(map)).map(Some)
        }
    }

    part.deserialize_any(Fields(PhantomData))
}

/// The fields of an object's metadata that are used.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// `name`.
    #[serde(default)]
    pub name: Option<String>,
    /// `namespace`.
    #[serde(default)]
    pub namespace: Option<String>,
    /// `uid`.
    #[serde(default)]
    pub uid: Option<String>,
    /// `resourceVersion`.
    #[serde(default)]
    pub resource_version: Option<String>,
    #[serde(default)]
    labels: Option<BTreeMap<String, String>>,
    #[serde(default)]
    annotations: Option<BTreeMap<String, String>>,
    #[serde(default)]
    creation_timestamp: Option<String>,
    #[serde(default)]
    deletion_timestamp: Option<String>,
    #[serde(default)]
    owner_references: Option<Vec<OwnerReference>>,
}

#[derive(Debug, Deserialize)]
struct OwnerReference {
    #[serde(default, rename = "apiVersion")]
    api_version: Option<String>,
    #[serde(default)]
    kind: Option<String>,
    #[serde(default)]
    name: Option<String>,
    #[serde(default)]
    controller: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[serde(default)]
    node_name: Option<String>,
    #[serde(default)]
    host_network: Option<bool>,
    #[serde(default)]
    volumes: DataVolumes,
    #[serde(default, rename = "podCIDRs")]
    pod_cidrs: Option<Vec<String>>,
    #[serde(default, rename = "podCIDR")]
    pod_cidr: Option<String>,
    #[serde(default)]
    taints: Option<Vec<Taint>>,
}

#[derive(Debug, Deserialize)]
struct Taint {
    #[serde(default)]
    key: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    #[serde(default)]
    phase: Option<String>,
    #[serde(default, rename = "podIP")]
    pod_ip: Option<String>,
    #[serde(default, rename = "podIPs")]
    pod_ips: Option<Vec<PodIp>>,
    #[serde(default)]
    container_statuses: Option<Vec<ContainerStatus>>,
    #[serde(default)]
    init_container_statuses: Option<Vec<ContainerStatus>>,
    #[serde(default)]
    ephemeral_container_statuses: Option<Vec<ContainerStatus>>,
    #[serde(default)]
    addresses: Option<Vec<NodeAddress>>,
    /// Any value, because no verdict depends on it: a node must not become undecodable for it.
    #[serde(default)]
    allocatable: Option<serde_json::Value>,
    #[serde(default)]
    conditions: Option<Vec<Condition>>,
}

#[derive(Debug, Deserialize)]
struct NodeAddress {
    #[serde(default, rename = "type")]
    kind: Option<String>,
    #[serde(default)]
    address: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ContainerStatus {
    #[serde(default)]
    state: Option<ContainerState>,
    #[serde(default)]
    last_state: Option<LastState>,
}

#[derive(Debug, Deserialize)]
struct ContainerState {
    #[serde(default)]
    running: Option<IgnoredAny>,
    #[serde(default)]
    terminated: Option<Terminated>,
}

#[derive(Debug, Deserialize)]
struct LastState {
    #[serde(default)]
    terminated: Option<Terminated>,
}

#[derive(Debug, Deserialize)]
struct Terminated {
    #[serde(default, rename = "finishedAt")]
    finished_at: Option<String>,
}

#[derive(Debug, Deserialize)]
struct PodIp {
    #[serde(default)]
    ip: Option<String>,
}

#[derive(Deserialize)]
struct NetworkStatus {
    #[serde(default)]
    ips: Vec<String>,
}

const POD_IP: &str = "cni.projectcalico.org/podIP";
const POD_IPS: &str = "cni.projectcalico.org/podIPs";
const AWS_IPS: &str = "vpc.amazonaws.com/pod-ips";
pub(crate) const NETWORK_STATUS: &str = "k8s.v1.cni.cncf.io/network-status";
pub(crate) const NETWORKS_STATUS: &str = "k8s.v1.cni.cncf.io/networks-status";
/// Annotation of a pod that asks for secondary networks.
pub const NETWORKS: &str = "k8s.v1.cni.cncf.io/networks";
const CONTAINER_ID: &str = "cni.projectcalico.org/containerID";
const MIRROR: &str = "kubernetes.io/config.mirror";
const SOURCES: &str = "cni.projectcalico.org/allowedSourcePrefixes";
const MIGRATION: &str = "projectcalico.org/node-network-during-migration";
pub(crate) const NODE_LABELS: &str = "projectcalico.org/labels";
/// Annotations in which nodes report the tunnel addresses of
/// [`TUNNEL_TYPES`](ipam_accounting::facts::TUNNEL_TYPES), in the same order.
pub const TUNNELS: [&str; 5] = [
    "projectcalico.org/IPv4IPIPTunnelAddr",
    "projectcalico.org/IPv4VXLANTunnelAddr",
    "projectcalico.org/IPv6VXLANTunnelAddr",
    "projectcalico.org/IPv4WireguardInterfaceAddr",
    "projectcalico.org/IPv6WireguardInterfaceAddr",
];

/// Time after the deletion timestamp of a pod before the pod can count as finished: updates of the
/// pod's annotations and status may arrive late.
const AFTER_DELETION: TimeDelta = TimeDelta::minutes(1);

/// Maximum number of addresses that are read of a pod. Further ones count as a part that cannot be
/// decoded. Users can write annotations, and addresses are compared with each other.
const MAX_ADDRESSES: usize = 256;

/// Length of the longest container id that a handle can contain.
const MAX_CONTAINER_ID: usize = 64;

/// Returns whether the value of the annotation [`NETWORKS`] names any network.
pub(crate) fn asks_for_networks(value: &str) -> bool {
    !["", "[]", "null"].contains(&value.trim())
}

fn non_empty(field: &Option<String>) -> Option<&str> {
    field.as_deref().filter(|s| !s.is_empty())
}

impl CoreObject {
    pub(crate) fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata
            .as_ref()?
            .annotations
            .as_ref()?
            .get(key)
            .map(String::as_str)
    }

    /// Extracts the facts of a pod. Addresses are collected from all sources, not only from the
    /// first that has any: an additional address can only keep an allocation in use.
    pub fn pod(&self) -> PodFacts<String> {
        let spec = self.spec.as_ref();
        let status = self.status.as_ref();
        let mut facts = PodFacts {
            node: spec.and_then(|s| non_empty(&s.node_name)).map(Into::into),
            host_network: spec.and_then(|s| s.host_network).unwrap_or(false),
            finished: self.finished(),
            created: self
                .metadata
                .as_ref()
                .and_then(|m| UnixSeconds::parse(non_empty(&m.creation_timestamp)?)),
            // Dumps of earlier versions have the owner, but not the annotation.
            mirror: self.annotation(MIRROR).is_some() || self.is_owned_by("Node"),
            ..PodFacts::default()
        };
        facts.finished_from = if facts.finished.is_none() {
            self.finished_from()
        } else {
            None
        };
        let listed = status
            .and_then(|s| s.pod_ips.as_ref())
            .into_iter()
            .flatten()
            .filter_map(|i| non_empty(&i.ip));
        let reported: Vec<&str> = listed
            .chain(status.and_then(|s| non_empty(&s.pod_ip)))
            .collect();
        facts.reported = !reported.is_empty();
        // A pod without a node has no network. A restored pod has the annotations of its original.
        if facts.node.is_none() && !facts.reported {
            return facts;
        }
        if facts.vouches() {
            facts.sandbox = self.sandbox();
        }
        let annotated = [POD_IPS, POD_IP, AWS_IPS]
            .into_iter()
            .filter_map(|key| self.annotation(key))
            .flat_map(|list| list.split(','));
        for entry in reported
            .into_iter()
            .chain(annotated)
            .map(str::trim)
            .filter(|e| !e.is_empty())
        {
            match address(entry) {
                Some(ip) => add_address(&mut facts, ip),
                None => facts.unclear = true,
            }
        }
        facts.primary = u16::try_from(facts.ips.len()).unwrap_or(u16::MAX);
        for key in [NETWORK_STATUS, NETWORKS_STATUS] {
            self.add_secondary_addresses(key, &mut facts);
        }
        facts.unclear |= self.has_unreadable_annotations(!facts.ips.is_empty());
        facts
    }

    /// Extracts the facts about the sandbox of a pod.
    fn sandbox(&self) -> Option<Box<SandboxFacts>> {
        let phase = self.status.as_ref().and_then(|s| s.phase.as_deref());
        let starting = phase == Some("Pending") && !self.runs();
        // Multus can omit networks and addresses from its status, so the status cannot prove that
        // an address is unused.
        let networks_unreported = self.annotation(NETWORKS).is_some_and(asks_for_networks);
        let container = self
            .annotation(CONTAINER_ID)
            .filter(|id| id.len() <= MAX_CONTAINER_ID);
        let bypasses_ipam = self.annotation(NO_IPAM).is_some_and(|v| !v.is_empty());
        (starting || networks_unreported || bypasses_ipam).then(|| {
            Box::new(SandboxFacts {
                container: container.map(Into::into),
                starting,
                networks_unreported,
                bypasses_ipam,
            })
        })
    }

    /// Returns the addresses that Multus reports for all interfaces, as far as they can be decoded.
    fn multus_addresses(&self) -> Vec<IpAddr> {
        let texts = [NETWORK_STATUS, NETWORKS_STATUS].map(|key| self.annotation(key));
        let decode = |text| serde_json::from_str::<Vec<NetworkStatus>>(text).unwrap_or_default();
        let networks = texts.into_iter().flatten().flat_map(decode);
        let listed = networks.flat_map(|network| network.ips);
        listed.filter_map(|ip| address(&ip)).collect()
    }

    fn finished(&self) -> Option<Finished> {
        match self.status.as_ref().and_then(|s| s.phase.as_deref()) {
            Some("Succeeded" | "Completed") => Some(Finished::Succeeded),
            Some("Failed") => Some(Finished::Failed),
            _ => None,
        }
    }

    /// Returns the time from which a pod that is being deleted counts as finished.
    ///
    /// The deletion timestamp includes the termination grace period and may lie in the future. An
    /// annotation that reports the network as removed may be a late write for an older sandbox, so
    /// the pod counts as finished only if no container is running either.
    fn finished_from(&self) -> Option<DateTime<Utc>> {
        let until = deleted_until(self)?;
        (!self.runs()).then_some(until)
    }

    /// Returns whether the kubelet tries to set up a sandbox for a pod with these facts: the status
    /// shows no address, or the plugin has removed the network and nothing runs.
    pub(crate) fn needs_sandbox(&self, facts: &PodFacts<String>) -> bool {
        // The kubelet may never fill in the status of a mirror pod.
        let has_address = facts.reported || facts.mirror && !facts.ips.is_empty();
        facts.node.is_some()
            && facts.vouches()
            && !self.is_deleted()
            && (!has_address || self.annotation(POD_IP) == Some(""))
            && !self.runs()
    }

    /// Returns whether any container of the pod is running according to its status.
    fn runs(&self) -> bool {
        let mut states = self.containers().filter_map(|c| c.state.as_ref());
        states.any(|state| state.running.is_some())
    }

    /// Returns the statuses of all containers of a pod.
    fn containers(&self) -> impl Iterator<Item = &ContainerStatus> {
        let lists = self.status.iter().flat_map(|status| {
            [
                &status.container_statuses,
                &status.init_container_statuses,
                &status.ephemeral_container_statuses,
            ]
        });
        lists.flatten().flatten()
    }

    /// Adds the addresses of secondary interfaces, which Multus reports in an annotation.
    fn add_secondary_addresses(&self, key: &str, facts: &mut PodFacts<String>) {
        let Some(text) = self.annotation(key).filter(|t| !t.trim().is_empty()) else {
            return;
        };
        let Ok(networks) = serde_json::from_str::<Vec<NetworkStatus>>(text) else {
            facts.unclear = true;
            return;
        };
        for ip in networks.iter().flat_map(|n| &n.ips) {
            match address(ip) {
                Some(ip) => add_address(facts, ip),
                None => facts.unclear = true,
            }
        }
    }

    fn has_unreadable_annotations(&self, has_address: bool) -> bool {
        let floating = has_address
            && self
                .annotation(FLOATING)
                .is_some_and(|t| serde_json::from_str::<Vec<String>>(t).is_err());
        let sources = self.annotation(SOURCES).filter(|t| !t.is_empty());
        floating || sources.is_some_and(|t| serde_json::from_str::<Vec<IpNet>>(t).is_err())
    }

    /// Extracts the facts of a node.
    pub fn node(&self) -> NodeFacts {
        let mut facts = NodeFacts {
            migrating: self.label(MIGRATION).is_some_and(|v| v != "calico"),
            host: self.host(),
            ..NodeFacts::default()
        };
        for (tunnel, key) in (0u8..).zip(TUNNELS) {
            let Some(text) = self
                .annotation(key)
                .map(str::trim)
                .filter(|text| !text.is_empty())
            else {
                continue;
            };
            match address(text) {
                Some(ip) => facts.tunnels.push(TunnelAddr { tunnel, ip }),
                None => facts.unclear = true,
            }
        }
        facts
    }

    /// Returns the labels of a node as node selectors see them: the labels that Calico stores in an
    /// annotation, overridden by the labels of the object.
    pub fn node_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.hidden_labels().unwrap_or_default();
        labels.extend(
            self.metadata
                .as_ref()
                .and_then(|m| m.labels.clone())
                .unwrap_or_default(),
        );
        labels
    }

    fn hidden_labels(&self) -> Option<BTreeMap<String, String>> {
        serde_json::from_str(self.annotation(NODE_LABELS)?).ok()
    }

    fn label(&self, key: &str) -> Option<String> {
        let own = self
            .metadata
            .as_ref()
            .and_then(|m| m.labels.as_ref())
            .and_then(|labels| labels.get(key))
            .cloned();
        own.or_else(|| self.hidden_labels()?.remove(key))
    }

    /// Returns the opt-out annotation of the object, if it has one.
    pub fn opt_out(&self) -> Option<OptOut> {
        OptOut::of(|key| self.annotation(key).map(str::to_owned))
    }

    /// Extracts the facts of a VM instance.
    pub fn vmi(&self) -> VmiFacts {
        VmiFacts {
            owned_by_vm: self.is_owned_by("VirtualMachine"),
        }
    }

    /// Returns whether the object is being deleted.
    pub(crate) fn is_deleted(&self) -> bool {
        (self.metadata.iter()).any(|m| m.deletion_timestamp.is_some())
    }

    /// Returns the workload that controls a pod.
    pub(crate) fn workload(&self) -> Option<Workload> {
        let metadata = self.metadata.as_ref()?;
        let mut owners = metadata.owner_references.iter().flatten();
        // Dumps of earlier versions have only the kind of each owner.
        let owner = owners.find(|o| o.controller == Some(true) || non_empty(&o.name).is_none())?;
        let [version, kind, name] = [&owner.api_version, &owner.kind, &owner.name]
            .map(|f| non_empty(f).unwrap_or_default());
        let hash = metadata.labels.as_ref().and_then(|l| l.get(TEMPLATE_HASH));
        Some(Workload::new(version, kind, name).of_pod(hash.map(String::as_str)))
    }

    fn is_owned_by(&self, kind: &str) -> bool {
        let owners = self.metadata.iter().flat_map(|m| m.owner_references.iter());
        owners.flatten().any(|o| o.kind.as_deref() == Some(kind))
    }
}

/// Returns the time by which a pod should be gone that is being deleted, and whose network has
/// been removed.
pub fn deleted_until(pod: &CoreObject) -> Option<DateTime<Utc>> {
    let deleted =
        DateTime::parse_from_rfc3339(non_empty(&pod.metadata.as_ref()?.deletion_timestamp)?)
            .ok()?;
    if !lacks_network(pod) {
        return None;
    }
    deleted.to_utc().checked_add_signed(AFTER_DELETION)
}

/// Returns whether the annotations of a pod say that its network has been removed.
pub fn lacks_network(pod: &CoreObject) -> bool {
    // All annotations must be empty: one that still names an address may be the newer one.
    let names_none = [POD_IP, POD_IPS, AWS_IPS]
        .into_iter()
        .all(|key| pod.annotation(key).is_none_or(str::is_empty));
    names_none
        && [POD_IP, AWS_IPS]
            .into_iter()
            .any(|key| pod.annotation(key) == Some(""))
}

/// Returns the keys that look like an opt-out, but have no effect.
pub fn stray_keys_of_object(object: &CoreObject, can_opt_out: bool) -> Vec<StrayKey> {
    let metadata = object.metadata.as_ref();
    let labels = metadata.iter().flat_map(|m| &m.labels);
    let annotations = metadata.iter().flat_map(|m| &m.annotations);
    StrayKey::among(
        can_opt_out,
        labels.flat_map(BTreeMap::keys),
        annotations.flat_map(BTreeMap::keys),
    )
}

/// Parses an address or a CIDR. Of a CIDR the address is taken: `10.0.0.9/24` yields 10.0.0.9. An
/// IPv4-mapped IPv6 address yields its IPv4 form, as in Calico.
pub fn address(entry: &str) -> Option<IpAddr> {
    let of_cidr = || parse_padded_cidr(entry).map(|n| n.addr());
    // The parser of CIDRs is slow, and Calico annotates every pod with one of a single address.
    let bare = entry.strip_suffix("/32").unwrap_or(entry);
    let ip: IpAddr = bare.parse().ok().or_else(of_cidr)?;
    Some(ip.to_canonical())
}

/// Returns the status of secondary networks without the names of the networks. A text that cannot
/// be decoded becomes another one that cannot.
pub(crate) fn without_names(status: &str) -> String {
    if status.trim().is_empty() {
        return String::new();
    }
    match serde_json::from_str::<Vec<NetworkStatus>>(status) {
        Ok(networks) => {
            let networks = networks.iter().map(|n| serde_json::json!({ "ips": n.ips }));
            serde_json::Value::from_iter(networks).to_string()
        }
        Err(_) => "invalid".into(),
    }
}

fn add_address(facts: &mut PodFacts<String>, ip: IpAddr) {
    if facts.ips.len() == MAX_ADDRESSES {
        facts.unclear = true;
    } else if !facts.ips.contains(&ip) {
        facts.ips.push(ip);
    }
}

#[cfg(test)]
mod tests;
